/* Detects browser requests, and checks their origin and the host name that they address. */
#include "web/web_browser.h"

#include "http/http_origin.h"
#include "net/net.h"
#include "text/text.h"

static bool is_browser(const struct http_request *request, struct bytes origin, struct bytes site)
{
    struct bytes agent =
        http1_head_value(request->head, request->head_data, HTTP1_HEADER_USER_AGENT);
    return origin.len > 0 || site.len > 0 ||
           (bytes_has_prefix(agent, BYTES_LITERAL("Mozilla/")) &&
            http_request_header(request, BYTES_LITERAL("Accept-Language")).len > 0);
}

static bool ends_with(struct bytes name, const char *end)
{
    struct bytes tail = bytes_of_str(end);
    return name.len > tail.len && bytes_eq_nocase(bytes_from(name, name.len - tail.len), tail);
}

/* True if `name` is an IP address, or a host name that only the local network or machine can have
 * assigned. */
static bool is_private_host(struct bytes name)
{
    struct net_addr addr;
    bool in_brackets = name.len > 2 && name.data[0] == '[';
    struct bytes host = in_brackets ? bytes_of(name.data + 1, name.len - 2) : name;
    return bytes_find(name, '.') == name.len || net_addr_make(host, 0, &addr) == ERR_OK ||
           ends_with(name, ".localhost") || ends_with(name, ".local") ||
           ends_with(name, ".internal") || ends_with(name, ".home.arpa");
}

/* Converts "https://name:port" to "name:port", dropping the scheme's default port. Returns an empty
 * slice unless the scheme is http or https. */
static struct bytes origin_authority(struct bytes origin)
{
    struct http_origin parts = http_origin_parse(origin);
    bool is_secure = bytes_eq_str(parts.scheme, "https");
    const char *port = is_secure ? ":443" : ":80";
    parts.authority.len -= ends_with(parts.authority, port) ? strlen(port) : 0;
    return is_secure || bytes_eq_str(parts.scheme, "http") ? parts.authority : bytes_of(NULL, 0);
}

/* True if `name` matches an entry of the `http_names` setting. An entry may be a URL, since
 * operators may copy it from a browser's address bar. */
static bool is_in_http_names(const struct web *web, struct bytes name)
{
    const char *names = node_config(web->node)->http_names;
    struct bytes rest = bytes_of_str(names == NULL ? "" : names);
    for (struct bytes one; names != NULL && text_next_item(&rest, &one);) {
        struct bytes authority = origin_authority(one);
        if (bytes_eq_str(one, "*") ||
            bytes_eq_nocase(http_authority_host(authority.len > 0 ? authority : one), name)) {
            return true;
        }
    }
    return false;
}

/* True if, according to the browser's headers, the request comes from a page of this API or from
 * the user's own navigation. */
static bool is_same_origin(const struct web *web, const struct http_request *request,
                           struct bytes origin, struct bytes site)
{
    if (origin.len > 0) {
        struct bytes host = http1_span_bytes(request->head->host, request->head_data);
        struct bytes authority = origin_authority(origin);
        return authority.len > 0 && (bytes_eq_nocase(authority, host) ||
                                     is_in_http_names(web, http_authority_host(authority)));
    }
    if (site.len == 0 || bytes_eq_str(site, "same-origin") || bytes_eq_str(site, "none")) {
        return true;
    }
    /* Allow a user to follow a link from another site: only that user sees the response. */
    bool reads = request->method == HTTP1_METHOD_GET || request->method == HTTP1_METHOD_HEAD;
    return reads &&
           bytes_eq_str(http_request_header(request, BYTES_LITERAL("Sec-Fetch-Mode")),
                        "navigate") &&
           bytes_eq_str(http_request_header(request, BYTES_LITERAL("Sec-Fetch-Dest")), "document");
}

bool web_refuse_browser(struct web_frontend *frontend, struct http_request *request)
{
    const struct web *web = frontend->web;
    struct bytes origin = http1_head_value(request->head, request->head_data, HTTP1_HEADER_ORIGIN);
    struct bytes site = http_request_header(request, BYTES_LITERAL("Sec-Fetch-Site"));
    if (!is_browser(request, origin, site)) {
        return false;
    }
    struct bytes name = http1_span_bytes(request->head->host_name, request->head_data);
    if (!is_private_host(name) && !is_in_http_names(web, name)) {
        web_refuse_status(frontend, request, 403, "foreign_host",
                          "browser requests for the host name \"%.*s\" are not allowed: if the "
                          "name is yours, start the server with --http-names %.*s",
                          BYTES_PRINT(name), BYTES_PRINT(name));
        return true;
    }
    if (!is_same_origin(web, request, origin, site)) {
        web_refuse_status(frontend, request, 403, "foreign_origin",
                          "cross-origin requests from %.*s are not allowed: if the site is yours, "
                          "add its name to the server's --http-names",
                          BYTES_PRINT(origin.len > 0 ? origin : site));
        return true;
    }
    return false;
}
