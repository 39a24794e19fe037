/* Rewrites the URLs and cookie paths in an instance's response headers to the form that clients
 * use.
 *
 * An application that is exposed under a different path or host than it assumes would send its
 * clients to internal URLs. The gateway therefore reverses the route's request rewrite in Location,
 * Content-Location, Refresh and cookie paths. With `strip: /old`:
 *
 *   From the instance             To the client
 *   /docs/                        /old/docs/
 *   http://10.0.0.7:9000/docs/    /old/docs/                       the instance itself
 *   https://shop.example/docs/    https://shop.example/old/docs/   the host the client requested
 *   https://elsewhere.example/    unchanged
 *
 * A path that already has the prefix is unchanged: it comes from an application that reads
 * X-Forwarded-Prefix. A cookie for "/" still covers the whole host unless the route sets
 * `own_cookies`, because a login there may be meant for the whole site.
 *
 * Sources: RFC 3986 section 4.2, RFC 9110 sections 8.7 and 10.2.2, RFC 6265 section 5.2.4; for
 * Refresh https://html.spec.whatwg.org, "shared declarative refresh steps". */
#include "proxy_headers/rewrite_location.h"

#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "text/text.h"
#include "traffic/traffic_table.h"
#include "upstream/endpoint.h"
#include "upstream/names.h"
#include "upstream/service.h"

/* A rewritten header value: the new host and path, and the unchanged text before and after them. */
struct rewritten_value {
    struct bytes before;
    struct bytes host; /* scheme and host; empty if the URL has no host */
    struct route_target path;
    struct bytes after;
};

/* Returns the route's rewrite that must be reversed in responses, or NULL if responses are
 * forwarded unchanged. */
static const struct route_rewrite *get_reversible_route_rewrite(const struct gw_exchange *ex)
{
    const struct traffic_rule *rule = ex->match.rule;
    return rule != NULL && !rule->route.rewrite.one_way ? &rule->route.rewrite : NULL;
}

static bool has_prefix_nocase(struct bytes text, struct bytes with)
{
    return text.len >= with.len && bytes_eq_nocase(bytes_of(text.data, with.len), with);
}

/* ---- URLs ------------------------------------------------------------------------------------ */

/* The parsed form of "host" or "host:port". */
struct host_port {
    struct bytes host;
    uint16_t port;
};

/* Splits an authority into host and port. `port` is the scheme's default port. */
static struct host_port parse_host_port(struct bytes authority, uint16_t port)
{
    size_t bracket = bytes_find(authority, ']');
    size_t from = bracket < authority.len ? bracket : 0;
    size_t colon = from + bytes_find(bytes_from(authority, from), ':');
    uint64_t number = port;
    if (colon + 1 < authority.len &&
        text_parse_u64(bytes_from(authority, colon + 1), &number) != ERR_OK) {
        number = 0;
    }
    return (struct host_port){bytes_of(authority.data, colon),
                              number <= UINT16_MAX ? (uint16_t)number : 0};
}

static bool matches_authority(struct host_port address, struct bytes authority, uint16_t port)
{
    struct host_port other = parse_host_port(authority, port);
    return other.host.len > 0 && address.port == other.port &&
           bytes_eq_nocase(address.host, other.host);
}

/* Returns whether `address` refers to the instance: by its IP address, by its host name, or by
 * the host to which the route rewrites requests. */
static bool is_instance_address(const struct gw_exchange *ex, struct host_port address,
                                uint16_t port)
{
    struct net_addr addr;
    return (net_addr_make(address.host, address.port, &addr) == ERR_OK &&
            gw_endpoint_has_address(ex->endpoint, &addr)) ||
           gw_service_has_host(ex->service, address.host, address.port) ||
           matches_authority(address, get_reversible_route_rewrite(ex)->host, port);
}

/* Removes the scheme and host from `*reference`, and stores in `ret_host` the scheme and host that
 * the client should see, if any. Returns false if the URL points to another site or is relative to
 * the request's path. */
static bool strip_url_origin(const struct gw_exchange *ex, struct bytes *reference,
                             struct bytes *ret_host)
{
    bool tls = has_prefix_nocase(*reference, BYTES_LITERAL("https:"));
    size_t scheme = tls ? 6 : has_prefix_nocase(*reference, BYTES_LITERAL("http:")) ? 5 : 0;
    struct bytes rest = bytes_from(*reference, scheme);
    *ret_host = (struct bytes){NULL, 0};
    if (!bytes_has_prefix(rest, BYTES_LITERAL("//"))) {
        return scheme == 0 && bytes_has_prefix(rest, BYTES_LITERAL("/"));
    }
    size_t end = 2;
    while (end < rest.len && memchr("/?#", rest.data[end], 3) == NULL) {
        end++;
    }
    uint16_t port = tls ? 443 : 80;
    struct host_port address = parse_host_port(bytes_of(rest.data + 2, end - 2), port);
    bool clients = matches_authority(address, ex->named_host, port) ||
                   matches_authority(address, ex->host, port);
    if (clients) {
        *ret_host = bytes_of(reference->data, scheme + end);
    }
    *reference = bytes_from(rest, end);
    return clients || is_instance_address(ex, address, port);
}

/* Fills `edit` with the client-facing form of the URL `reference`. Returns false if the URL stays
 * unchanged. */
static bool rewrite_url(const struct gw_exchange *ex, struct bytes reference,
                        struct rewritten_value *edit)
{
    struct bytes rest = reference;
    if (!strip_url_origin(ex, &rest, &edit->host)) {
        return false;
    }
    bool is_cut = rest.data != reference.data && edit->host.len == 0;
    size_t len = 0;
    while (len < rest.len && rest.data[len] != '?' && rest.data[len] != '#') {
        len++;
    }
    struct bytes path = len > 0 ? bytes_of(rest.data, len) : BYTES_LITERAL("/");
    edit->path = route_old_path(&get_reversible_route_rewrite(ex)->path, ex->match.place, path);
    edit->after = bytes_from(rest, len);
    struct bytes begin = edit->path.head.len > 0 ? edit->path.head : edit->path.rest;
    if (edit->host.len == 0 && bytes_has_prefix(begin, BYTES_LITERAL("//"))) {
        edit->host = BYTES_LITERAL("/."); /* a leading "//" would be read as a host */
    }
    return is_cut || edit->path.head.data != path.data;
}

/* Rewrites the URL in a Refresh value such as "5; url=/docs/". Returns false if the value stays
 * unchanged. */
static bool rewrite_refresh(const struct gw_exchange *ex, struct bytes value,
                            struct rewritten_value *edit)
{
    size_t url = bytes_find(value, '=') + 1;
    if (url < 4 || url > value.len ||
        !has_prefix_nocase(bytes_from(value, url - 4), BYTES_LITERAL("url="))) {
        return false;
    }
    edit->before = bytes_of(value.data, url);
    return rewrite_url(ex, bytes_from(value, url), edit);
}

/* --- cookies --- */

static struct bytes trim_spaces(struct bytes text)
{
    while (text.len > 0 && text.data[0] == ' ') {
        text = bytes_from(text, 1);
    }
    while (text.len > 0 && text.data[text.len - 1] == ' ') {
        text.len--;
    }
    return text;
}

/* Rewrites the Path attribute of a Set-Cookie value; if there are several, the last one counts.
 * Returns false if the value stays unchanged. */
static bool rewrite_cookie_path(const struct gw_exchange *ex, struct bytes value,
                                struct rewritten_value *edit)
{
    struct bytes path = {NULL, 0};
    size_t at = bytes_find(value, ';');
    while (at < value.len) {
        struct bytes attribute = bytes_from(value, at + 1);
        attribute.len = bytes_find(attribute, ';');
        at += 1 + attribute.len;
        size_t equals = bytes_find(attribute, '=');
        if (equals < attribute.len &&
            bytes_eq_nocase(trim_spaces(bytes_of(attribute.data, equals)), BYTES_LITERAL("path"))) {
            path = trim_spaces(bytes_from(attribute, equals + 1));
        }
    }
    bool all = bytes_eq_str(path, "/");
    if (!bytes_has_prefix(path, BYTES_LITERAL("/")) ||
        (all && !get_reversible_route_rewrite(ex)->own_cookies)) {
        return false;
    }
    edit->before = bytes_of(value.data, (size_t)(path.data - value.data));
    edit->path = route_old_path(&get_reversible_route_rewrite(ex)->path, ex->match.place, path);
    if (all && edit->path.head.len > 1) {
        edit->path.rest.len = 0; /* a cookie for "/old/" would not match "/old" */
    }
    edit->after = bytes_from(value, edit->before.len + path.len);
    return edit->path.head.data != path.data;
}

/* ---- rewriting a response -------------------------------------------------------------------- */

static bool rewrite_header(const struct gw_exchange *ex, const struct http1_field *field,
                           const uint8_t *data, struct rewritten_value *edit)
{
    struct bytes name = http1_span_bytes(field->name, data);
    struct bytes value = http1_span_bytes(field->value, data);
    *edit = (struct rewritten_value){.before = {NULL, 0}};
    if (field->id == HTTP1_HEADER_SET_COOKIE) {
        return rewrite_cookie_path(ex, value, edit);
    }
    if (field->id == HTTP1_HEADER_LOCATION ||
        bytes_eq_nocase(name, BYTES_LITERAL("Content-Location"))) {
        return rewrite_url(ex, value, edit);
    }
    return bytes_eq_nocase(name, BYTES_LITERAL("Refresh")) && rewrite_refresh(ex, value, edit);
}

/* Returns whether the response may need rewriting. This is a quick filter: most responses have no
 * Location, and most routes rewrite nothing. */
static bool may_need_rewrite(const struct gw_exchange *ex, const struct http1_head *head)
{
    const struct route_rewrite *rewrite = get_reversible_route_rewrite(ex);
    return rewrite != NULL &&
           (http1_head_has(head, HTTP1_HEADER_LOCATION) || rewrite->host.len > 0 ||
            rewrite->path.strip.len > 0 || rewrite->path.prefix.len > 0);
}

size_t gw_rewrite_location_max(const struct gw_exchange *ex, const struct http1_head *head)
{
    return may_need_rewrite(ex, head)
               ? head->field_count * (ex->match.place->path.len + sizeof("/.: \r\n"))
               : 0;
}

void gw_rewrite_location_put(const struct gw_exchange *ex, struct pen *pen,
                             const struct http1_head *head, const uint8_t *data,
                             struct http1_field_set *drop)
{
    for (size_t i = 0; i < head->field_count && may_need_rewrite(ex, head); i++) {
        struct rewritten_value edit;
        if (http1_field_set_has(drop, i) || !rewrite_header(ex, &head->fields[i], data, &edit)) {
            continue;
        }
        http1_field_set_add(drop, i);
        pen_put(pen, http1_span_bytes(head->fields[i].name, data));
        PEN_PUT(pen, ": ");
        pen_put(pen, edit.before);
        pen_put(pen, edit.host);
        pen_put(pen, edit.path.head);
        pen_put(pen, edit.path.rest);
        pen_line(pen, edit.after, (struct bytes){NULL, 0});
    }
}
