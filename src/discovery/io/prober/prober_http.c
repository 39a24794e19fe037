/* Implements the HTTP check of the prober.
 *
 * As in Consul, 2xx is passing, 429 is warning, and every other status or failure is critical.
 * Redirects are followed only to the same host. A check's output is visible to other users, so a
 * service must not be able to direct the prober to other hosts that the prober can reach. */
#include "check/check.h"
#include "mem/mem.h"
#include "prober/prober_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    REDIRECTS_MAX = 10,
    OWN_FIELDS = 3, /* headers that the prober adds: Authorization, User-Agent, Accept */
    LOGIN_MAX = REGISTRY_URL_MAX * 3 / 2 + 8 /* "Basic " plus the credentials in base64 */
};

struct http_attempt {
    struct probe *probe;
    struct http_fetch fetch;
    struct http_field *fields; /* stored directly after this struct */
    size_t field_count;
    struct bytes host_field;
    enum http1_method method; /* the method in the check's definition */
    struct net_addr addr;
    bool tls;
    struct buf path;
    struct buf login;
    struct buf redirect_host;
    clk_ns deadline; /* deadline for all requests of the attempt, including redirects */
    uint32_t redirects;
};

static void free_attempt_buffers(struct http_attempt *attempt)
{
    buf_done(&attempt->path);
    buf_done(&attempt->login);
    buf_done(&attempt->redirect_host);
}

/* Truncates the request path to its first `kept` bytes, and appends `more`. */
static enum err truncate_and_append_path(struct http_attempt *attempt, size_t kept,
                                         struct bytes more)
{
    attempt->path.len = kept;
    bool lacks_slash = kept == 0 && !bytes_has_prefix(more, BYTES_LITERAL("/"));
    if (lacks_slash) {
        TRY(buf_append(&attempt->path, BYTES_LITERAL("/")));
    }
    return buf_append(&attempt->path, more);
}

/* ---- the request ----------------------------------------------------------------------------- */

static void add_default_header(struct http_attempt *attempt, struct bytes name, struct bytes value)
{
    for (size_t i = 0; i < attempt->field_count; i++) {
        if (bytes_eq_nocase(attempt->fields[i].name, name)) {
            return;
        }
    }
    attempt->fields[attempt->field_count++] = (struct http_field){name, value};
}

/* Builds the request headers. A Host header in the check replaces the URL's host. Content-Length
 * and Transfer-Encoding are dropped, since the HTTP client sets the length (RFC 9112: a second Host
 * or a wrong length makes a request malformed). Credentials from the URL are sent as Basic
 * authentication (RFC 7617 section 2). */
static enum err build_request_headers(struct http_attempt *attempt, struct registry_list list,
                                      struct bytes login)
{
    struct registry_pair pair;
    while (registry_pair_next(&list, &pair)) {
        enum http1_header header = http1_header_of(pair.key);
        if (header == HTTP1_HEADER_HOST) {
            attempt->host_field = pair.value;
        } else if (header != HTTP1_HEADER_CONTENT_LENGTH &&
                   header != HTTP1_HEADER_TRANSFER_ENCODING) {
            attempt->fields[attempt->field_count++] = (struct http_field){pair.key, pair.value};
        }
    }
    add_default_header(attempt, BYTES_LITERAL("User-Agent"), BYTES_LITERAL(PROBE_USER_AGENT));
    add_default_header(attempt, BYTES_LITERAL("Accept"), BYTES_LITERAL("text/plain, text/*, */*"));
    enum err err = login.len > 0 ? http_basic_of(login, &attempt->login) : ERR_OK;
    if (err == ERR_OK && login.len > 0) {
        add_default_header(attempt, BYTES_LITERAL("Authorization"), buf_bytes(&attempt->login));
    }
    return err;
}

static void on_http_response(struct http_fetch *fetch, enum err err);

static void send_http_request(struct http_attempt *attempt, enum http1_method method)
{
    struct probe *probe = attempt->probe;
    clk_ns now = loop_now(probe->prober->loop);
    /* false after a redirect has changed the method to GET */
    bool has_body = method == attempt->method;
    attempt->fetch = (struct http_fetch){
        .addr = attempt->addr,
        .method = method,
        .target = buf_bytes(&attempt->path),
        .host = attempt->host_field,
        .fields = attempt->fields,
        .field_count = attempt->field_count,
        .body = bytes_of(probe->def.body.data, has_body ? probe->def.body.len : 0),
        .connect_timeout = attempt->redirects == 0 ? probe_connect_timeout(probe) : 0,
        .timeout = attempt->deadline > now ? attempt->deadline - now : 1,
        .body_max = probe_output_max(probe),
        .cut_body = true,
        .fresh = attempt->tls,
        .tls = attempt->tls ? probe->prober->trust : NULL,
        .server_name = probe_tls_name(probe),
        .unverified = probe->def.tls_any,
        .on_done = on_http_response,
    };
    http_fetch_start(&probe->prober->client, &attempt->fetch);
}

static void start_http_attempt(struct probe *probe)
{
    const struct registry_check_def *def = &probe->def;
    struct text_url url;
    bool is_url = text_url_split(def->http, &url);
    CHECK(is_url); /* Without a valid URL the probe would have no host. */
    size_t fields_size = (def->headers.count + OWN_FIELDS) * sizeof(struct http_field);
    struct http_attempt *attempt = mem_alloc(sizeof(*attempt) + fields_size);
    probe->attempt = attempt;
    attempt->probe = probe;
    attempt->fields = (struct http_field *)(attempt + 1);
    attempt->host_field = url.authority;
    attempt->addr = probe->addr;
    attempt->tls = url.tls;
    attempt->deadline = loop_now(probe->prober->loop) + CLK_MS(def->timeout_ms);
    attempt->method = http1_method_of(def->method);
    if (attempt->method == HTTP1_METHOD_OTHER || attempt->method == HTTP1_METHOD_CONNECT) {
        attempt->method = HTTP1_METHOD_GET;
    }
    buf_init(&attempt->path, (size_t)REGISTRY_URL_MAX * 4);
    buf_init(&attempt->login, LOGIN_MAX);
    buf_init(&attempt->redirect_host, REGISTRY_URL_MAX);
    if (truncate_and_append_path(attempt, 0, url.path) != ERR_OK ||
        build_request_headers(attempt, def->headers, url.userinfo) != ERR_OK) {
        free_attempt_buffers(attempt);
        probe_fail(probe, "the credentials in the URL are malformed");
        return;
    }
    send_http_request(attempt, attempt->method);
}

/* ---- redirects ------------------------------------------------------------------------------- */

/* Points the request at the absolute URL of a redirect. Returns false if that is not allowed, in
 * particular if the URL's host matches neither the probed host nor the Host header. */
static bool redirect_to_absolute_url(struct http_attempt *attempt, const struct text_url *url)
{
    char host[PROBE_HOST_MAX];
    uint16_t port;
    if (url->userinfo.len > 0 || !probe_split_authority(url, host, &port)) {
        return false;
    }
    if (url->tls != attempt->tls || !bytes_eq(url->authority, attempt->host_field)) {
        struct bytes name = bytes_of_str(host);
        /* Never go from HTTPS to HTTP: the secrets in the definition were meant for an
         * authenticated server. */
        bool goes_plain = attempt->tls && !url->tls;
        if (goes_plain || (!bytes_eq_nocase(name, bytes_of_str(attempt->probe->host)) &&
                           !bytes_eq_nocase(name, text_host_of(attempt->host_field)))) {
            return false;
        }
        if (port != net_addr_port(&attempt->addr)) {
            buf_clear(&attempt->redirect_host);
            if (buf_append(&attempt->redirect_host, url->authority) != ERR_OK) {
                return false;
            }
            attempt->host_field = buf_bytes(&attempt->redirect_host);
        }
        attempt->addr = net_addr_with_port(&attempt->addr, port);
        attempt->tls = url->tls;
    }
    return truncate_and_append_path(attempt, 0, url->path) == ERR_OK;
}

/* Resolves a redirect's Location against the current URL (RFC 3986 section 5.2); dot segments are
 * left to the server. Returns false if the location is empty or leads to another host. */
static bool redirect_to_location(struct http_attempt *attempt, struct bytes location)
{
    struct text_url url;
    if (text_url_split(location, &url)) {
        return redirect_to_absolute_url(attempt, &url);
    }
    location.len = bytes_find(location, '#');
    struct bytes path = bytes_of(location.data, bytes_find(location, '?'));
    bool has_scheme = bytes_find(path, ':') < bytes_find(path, '/');
    if (location.len == 0 || has_scheme || bytes_has_prefix(path, BYTES_LITERAL("//"))) {
        return false;
    }
    struct bytes from = buf_bytes(&attempt->path);
    size_t kept = bytes_has_prefix(path, BYTES_LITERAL("/")) ? 0 : bytes_find(from, '?');
    while (path.len > 0 && kept > 0 && from.data[kept - 1] != '/') {
        kept--;
    }
    return truncate_and_append_path(attempt, kept, location) == ERR_OK;
}

/* Follows a redirect. Returns false if the response is not a redirect, the redirect must not be
 * followed, or REDIRECTS_MAX has been reached. */
static bool follow_redirect(struct http_attempt *attempt)
{
    const struct http_fetch *fetch = &attempt->fetch;
    uint16_t status = fetch->status;
    bool moved = (status >= 301 && status <= 303) || status == 307 || status == 308;
    if (!moved || attempt->probe->def.stays || attempt->probe->is_stopped ||
        attempt->redirects == REDIRECTS_MAX ||
        !redirect_to_location(attempt, http_fetch_header(fetch, BYTES_LITERAL("Location")))) {
        return false;
    }
    /* RFC 9110 section 15.4: only 307 and 308 keep the method, but HEAD always stays HEAD. */
    bool keeps = status >= 307 || fetch->method == HTTP1_METHOD_HEAD;
    attempt->redirects++;
    send_http_request(attempt, keeps ? fetch->method : HTTP1_METHOD_GET);
    return true;
}

/* ---- the response ---------------------------------------------------------------------------- */

static void evaluate_http_response(struct http_attempt *attempt)
{
    const struct http_fetch *fetch = &attempt->fetch;
    char text[PROBE_TEXT_MAX];
    struct buf buffer;
    struct bytes shown = probe_redacted_target(attempt->probe, &buffer);
    (void)snprintf(text, sizeof(text), "HTTP %.*s %.*s: %u %.*s Output: %.*s",
                   BYTES_PRINT(http1_method_token(attempt->method)), BYTES_PRINT(shown),
                   fetch->status, BYTES_PRINT(http1_status_phrase(fetch->status)),
                   BYTES_PRINT(fetch->answer));
    buf_done(&buffer);
    enum registry_status status = fetch->status / 100 == 2 ? REGISTRY_PASSING
                                  : fetch->status == 429   ? REGISTRY_WARNING
                                                           : REGISTRY_CRITICAL;
    probe_finish_attempt(attempt->probe, status, bytes_of_str(text));
}

static void on_http_response(struct http_fetch *fetch, enum err err)
{
    struct http_attempt *attempt = CONTAINER_OF(fetch, struct http_attempt, fetch);
    if (err == ERR_OK && follow_redirect(attempt)) {
        return;
    }
    free_attempt_buffers(attempt);
    if (err == ERR_OK) {
        evaluate_http_response(attempt);
    } else if (!fetch->connected && attempt->redirects == 0) {
        probe_try_next_address_or_fail(attempt->probe, err, fetch->refusal);
    } else {
        probe_fail(attempt->probe, fetch->refusal[0] != '\0' ? fetch->refusal
                                   : err == ERR_BAD_INPUT    ? "the response is not valid HTTP"
                                                             : probe_error_text(err));
    }
}

static void cancel_http_attempt(struct probe *probe)
{
    struct http_attempt *attempt = probe->attempt;
    http_fetch_cancel(&attempt->fetch);
}

const struct probe_type_ops PROBE_HTTP = {"HTTP", start_http_attempt, cancel_http_attempt};
