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
    MOVES_MAX = 10,
    OWN_FIELDS = 3, /* headers that the prober adds: Authorization, User-Agent, Accept */
    LOGIN_MAX = REGISTRY_URL_MAX * 3 / 2 + 8 /* "Basic " plus the credentials in base64 */
};

struct page_asking {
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
    struct buf moved_host;
    clk_ns answer_by; /* deadline for all requests of the attempt, including redirects */
    uint32_t moves;
};

static void forget_page(struct page_asking *page)
{
    buf_done(&page->path);
    buf_done(&page->login);
    buf_done(&page->moved_host);
}

/* Truncates the request path to its first `kept` bytes, and appends `more`. */
static enum err set_path(struct page_asking *page, size_t kept, struct bytes more)
{
    page->path.len = kept;
    bool lacks_slash = kept == 0 && !bytes_has_prefix(more, BYTES_LITERAL("/"));
    if (lacks_slash) {
        TRY(buf_append(&page->path, BYTES_LITERAL("/")));
    }
    return buf_append(&page->path, more);
}

/* ---- the request ----------------------------------------------------------------------------- */

static void add_unless_given(struct page_asking *page, struct bytes name, struct bytes value)
{
    for (size_t i = 0; i < page->field_count; i++) {
        if (bytes_eq_nocase(page->fields[i].name, name)) {
            return;
        }
    }
    page->fields[page->field_count++] = (struct http_field){name, value};
}

/* Builds the request headers. A Host header in the check replaces the URL's host. Content-Length
 * and Transfer-Encoding are dropped, since the HTTP client sets the length (RFC 9112: a second Host
 * or a wrong length makes a request malformed). Credentials from the URL are sent as Basic
 * authentication (RFC 7617 section 2). */
static enum err take_fields(struct page_asking *page, struct registry_list list, struct bytes login)
{
    struct registry_pair pair;
    while (registry_pair_next(&list, &pair)) {
        enum http1_header header = http1_header_of(pair.key);
        if (header == HTTP1_HEADER_HOST) {
            page->host_field = pair.value;
        } else if (header != HTTP1_HEADER_CONTENT_LENGTH &&
                   header != HTTP1_HEADER_TRANSFER_ENCODING) {
            page->fields[page->field_count++] = (struct http_field){pair.key, pair.value};
        }
    }
    add_unless_given(page, BYTES_LITERAL("User-Agent"), BYTES_LITERAL(PROBE_USER_AGENT));
    add_unless_given(page, BYTES_LITERAL("Accept"), BYTES_LITERAL("text/plain, text/*, */*"));
    enum err err = login.len > 0 ? http_basic_of(login, &page->login) : ERR_OK;
    if (err == ERR_OK && login.len > 0) {
        add_unless_given(page, BYTES_LITERAL("Authorization"), buf_bytes(&page->login));
    }
    return err;
}

static void on_page(struct http_fetch *fetch, enum err err);

static void fetch_page(struct page_asking *page, enum http1_method method)
{
    struct probe *probe = page->probe;
    clk_ns now = loop_now(probe->prober->loop);
    /* false after a redirect has changed the method to GET */
    bool has_body = method == page->method;
    page->fetch = (struct http_fetch){
        .addr = page->addr,
        .method = method,
        .target = buf_bytes(&page->path),
        .host = page->host_field,
        .fields = page->fields,
        .field_count = page->field_count,
        .body = bytes_of(probe->def.body.data, has_body ? probe->def.body.len : 0),
        .connect_timeout = page->moves == 0 ? probe_connect_timeout(probe) : 0,
        .timeout = page->answer_by > now ? page->answer_by - now : 1,
        .body_max = probe_output_max(probe),
        .cut_body = true,
        .fresh = page->tls,
        .tls = page->tls ? probe->prober->trust : NULL,
        .server_name = probe_tls_name(probe),
        .unverified = probe->def.tls_any,
        .on_done = on_page,
    };
    http_fetch_start(&probe->prober->client, &page->fetch);
}

static void ask_page(struct probe *probe)
{
    const struct registry_check_def *def = &probe->def;
    struct text_url url;
    bool is_url = text_url_split(def->http, &url);
    CHECK(is_url); /* Without a valid URL the probe would have no host. */
    size_t fields_size = (def->headers.count + OWN_FIELDS) * sizeof(struct http_field);
    struct page_asking *page = mem_alloc(sizeof(*page) + fields_size);
    probe->asking = page;
    page->probe = probe;
    page->fields = (struct http_field *)(page + 1);
    page->host_field = url.authority;
    page->addr = probe->addr;
    page->tls = url.tls;
    page->answer_by = loop_now(probe->prober->loop) + CLK_MS(def->timeout_ms);
    page->method = http1_method_of(def->method);
    if (page->method == HTTP1_METHOD_OTHER || page->method == HTTP1_METHOD_CONNECT) {
        page->method = HTTP1_METHOD_GET;
    }
    buf_init(&page->path, (size_t)REGISTRY_URL_MAX * 4);
    buf_init(&page->login, LOGIN_MAX);
    buf_init(&page->moved_host, REGISTRY_URL_MAX);
    if (set_path(page, 0, url.path) != ERR_OK ||
        take_fields(page, def->headers, url.userinfo) != ERR_OK) {
        forget_page(page);
        probe_fail(probe, "the credentials in the URL are malformed");
        return;
    }
    fetch_page(page, page->method);
}

/* ---- redirects ------------------------------------------------------------------------------- */

/* Points the request at the absolute URL of a redirect. Returns false if that is not allowed, in
 * particular if the URL's host matches neither the probed host nor the Host header. */
static bool move_to_url(struct page_asking *page, const struct text_url *url)
{
    char host[PROBE_HOST_MAX];
    uint16_t port;
    if (url->userinfo.len > 0 || !probe_split_authority(url, host, &port)) {
        return false;
    }
    if (url->tls != page->tls || !bytes_eq(url->authority, page->host_field)) {
        struct bytes name = bytes_of_str(host);
        /* Never go from HTTPS to HTTP: the secrets in the definition were meant for an
         * authenticated server. */
        bool goes_plain = page->tls && !url->tls;
        if (goes_plain || (!bytes_eq_nocase(name, bytes_of_str(page->probe->host)) &&
                           !bytes_eq_nocase(name, text_host_of(page->host_field)))) {
            return false;
        }
        if (port != net_addr_port(&page->addr)) {
            buf_clear(&page->moved_host);
            if (buf_append(&page->moved_host, url->authority) != ERR_OK) {
                return false;
            }
            page->host_field = buf_bytes(&page->moved_host);
        }
        page->addr = net_addr_with_port(&page->addr, port);
        page->tls = url->tls;
    }
    return set_path(page, 0, url->path) == ERR_OK;
}

/* Resolves a redirect's Location against the current URL (RFC 3986 section 5.2); dot segments are
 * left to the server. Returns false if the location is empty or leads to another host. */
static bool move_to(struct page_asking *page, struct bytes location)
{
    struct text_url url;
    if (text_url_split(location, &url)) {
        return move_to_url(page, &url);
    }
    location.len = bytes_find(location, '#');
    struct bytes path = bytes_of(location.data, bytes_find(location, '?'));
    bool has_scheme = bytes_find(path, ':') < bytes_find(path, '/');
    if (location.len == 0 || has_scheme || bytes_has_prefix(path, BYTES_LITERAL("//"))) {
        return false;
    }
    struct bytes from = buf_bytes(&page->path);
    size_t kept = bytes_has_prefix(path, BYTES_LITERAL("/")) ? 0 : bytes_find(from, '?');
    while (path.len > 0 && kept > 0 && from.data[kept - 1] != '/') {
        kept--;
    }
    return set_path(page, kept, location) == ERR_OK;
}

/* Follows a redirect. Returns false if the response is not a redirect, the redirect must not be
 * followed, or MOVES_MAX has been reached. */
static bool follow_redirect(struct page_asking *page)
{
    const struct http_fetch *fetch = &page->fetch;
    uint16_t status = fetch->status;
    bool moved = (status >= 301 && status <= 303) || status == 307 || status == 308;
    if (!moved || page->probe->def.stays || page->probe->is_stopped || page->moves == MOVES_MAX ||
        !move_to(page, http_fetch_header(fetch, BYTES_LITERAL("Location")))) {
        return false;
    }
    /* RFC 9110 section 15.4: only 307 and 308 keep the method, but HEAD always stays HEAD. */
    bool keeps = status >= 307 || fetch->method == HTTP1_METHOD_HEAD;
    page->moves++;
    fetch_page(page, keeps ? fetch->method : HTTP1_METHOD_GET);
    return true;
}

/* ---- the response ---------------------------------------------------------------------------- */

static void judge_page(struct page_asking *page)
{
    const struct http_fetch *fetch = &page->fetch;
    char text[PROBE_TEXT_MAX];
    struct buf room;
    struct bytes shown = probe_shown(page->probe, &room);
    (void)snprintf(text, sizeof(text), "HTTP %.*s %.*s: %u %.*s Output: %.*s",
                   BYTES_PRINT(http1_method_token(page->method)), BYTES_PRINT(shown), fetch->status,
                   BYTES_PRINT(http1_status_phrase(fetch->status)), BYTES_PRINT(fetch->answer));
    buf_done(&room);
    enum registry_status status = fetch->status / 100 == 2 ? REGISTRY_PASSING
                                  : fetch->status == 429   ? REGISTRY_WARNING
                                                           : REGISTRY_CRITICAL;
    probe_end(page->probe, status, bytes_of_str(text));
}

static void on_page(struct http_fetch *fetch, enum err err)
{
    struct page_asking *page = CONTAINER_OF(fetch, struct page_asking, fetch);
    if (err == ERR_OK && follow_redirect(page)) {
        return;
    }
    forget_page(page);
    if (err == ERR_OK) {
        judge_page(page);
    } else if (!fetch->connected && page->moves == 0) {
        probe_unreached(page->probe, err, fetch->refusal);
    } else {
        probe_fail(page->probe, fetch->refusal[0] != '\0' ? fetch->refusal
                                : err == ERR_BAD_INPUT    ? "the response is not valid HTTP"
                                                          : probe_error_text(err));
    }
}

static void cancel_page(struct probe *probe)
{
    struct page_asking *page = probe->asking;
    http_fetch_cancel(&page->fetch);
}

const struct probe_kind PROBE_HTTP = {"HTTP", ask_page, cancel_page};
