/* Implements the HTTP check of the prober.
 *
 * As in Consul, 2xx is passing, 429 is warning, and every other status or failure is critical.
 * Redirects are followed to any host. A check's output is visible to other users, so a service must
 * not be able to read other hosts through it: the body that another host returns is not shown.
 * Headers that hold a secret are sent neither to another host nor, after HTTPS, without TLS. */
#include "check/check.h"
#include "http1/http1_trace.h"
#include "mem/mem.h"
#include "prober/prober_exchange.h"
#include "text/text.h"

#include <stdio.h>

enum {
    REDIRECTS_MAX = 10,
    OWN_FIELDS = 5, /* added by the prober: Authorization, User-Agent, Accept, traceparent, b3 */
    TARGET_MAX = 64 * 1024,
    METHOD_MAX = 16
};

/* The bytes that a request target has without an escape, in addition to the unreserved ones. */
#define TARGET_KEEPS "!\"$%&'()*+,/:;<=>?@[\\]^`{|}"
/* As in Go, a path has fewer of them. */
#define PATH_KEEPS "!$%&'()*+,/:;=@[]"

struct http_attempt {
    struct probe *probe;
    struct probe_http_request request; /* its `fields` are stored directly after this struct */
    struct probe_exchange exchange;
    char method[METHOD_MAX];
    struct bytes first_method;
    struct bytes first_host; /* the Host header of the first request */
    struct buf target;
    struct buf login;
    struct buf authority; /* of the latest redirect */
    uint32_t redirects;
    bool has_left_host;
    bool is_resolving;

    /* The other host that a redirect has led to, and its addresses. */
    char host[PROBE_HOST_MAX];
    uint16_t port;
    struct resolver_lookup lookup;
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    size_t addr_count;
    size_t addrs_tried;
};

static void free_attempt_buffers(struct http_attempt *attempt)
{
    buf_done(&attempt->target);
    buf_done(&attempt->login);
    buf_done(&attempt->authority);
}

static void fail_http_attempt(struct http_attempt *attempt, const char *why)
{
    free_attempt_buffers(attempt);
    probe_fail(attempt->probe, why);
}

/* Truncates the request target to its first `kept` bytes, and appends `more` with escapes. */
static enum err set_target(struct http_attempt *attempt, size_t kept, struct bytes more)
{
    const size_t query_at = bytes_find(more, '?');
    attempt->target.len = kept;
    if (kept == 0 && !bytes_has_prefix(more, BYTES_LITERAL("/"))) {
        TRY(buf_append(&attempt->target, BYTES_LITERAL("/")));
    }
    TRY(text_percent_encode(bytes_of(more.data, query_at), PATH_KEEPS, &attempt->target));
    return text_percent_encode(bytes_from(more, query_at), TARGET_KEEPS, &attempt->target);
}

/* ---- the request ----------------------------------------------------------------------------- */

static void add_default_header(struct probe_http_request *request, struct bytes name,
                               struct bytes value)
{
    for (size_t i = 0; i < request->field_count; i++) {
        if (bytes_eq_nocase(request->fields[i].name, name)) {
            return;
        }
    }
    request->fields[request->field_count++] = (struct http_field){name, value};
}

/* Sends the credentials of a URL as Basic authentication (RFC 7617 section 2), unless the request
 * has an Authorization header. */
static enum err add_login(struct http_attempt *attempt, struct bytes login)
{
    if (login.len > 0 && attempt->login.len == 0) {
        TRY(http_basic_of(login, &attempt->login));
        add_default_header(&attempt->request, BYTES_LITERAL("Authorization"),
                           buf_bytes(&attempt->login));
    }
    return ERR_OK;
}

/* Builds the request headers. A Host header in the check replaces the URL's host. Headers about the
 * length and the connection are dropped, since the exchange sets them. */
static void build_request_headers(struct probe_http_request *request, struct registry_list list)
{
    struct registry_pair pair;
    while (registry_pair_next(&list, &pair)) {
        const enum http1_header header = http1_header_of(pair.key);
        const struct bytes value = text_trim(pair.value);
        if (header == HTTP1_HEADER_HOST) {
            request->host = value.len > 0 ? value : request->host;
        } else if (header != HTTP1_HEADER_CONTENT_LENGTH &&
                   header != HTTP1_HEADER_TRANSFER_ENCODING && header != HTTP1_HEADER_CONNECTION &&
                   header != HTTP1_HEADER_KEEP_ALIVE) {
            request->fields[request->field_count++] = (struct http_field){pair.key, value};
        }
    }
    add_default_header(request, BYTES_LITERAL("User-Agent"), BYTES_LITERAL(PROBE_USER_AGENT));
    add_default_header(request, BYTES_LITERAL("Accept"), BYTES_LITERAL("text/plain, text/*, */*"));
    add_default_header(request, BYTES_LITERAL("traceparent"),
                       BYTES_LITERAL(HTTP1_PROBE_TRACEPARENT));
    add_default_header(request, BYTES_LITERAL("b3"), BYTES_LITERAL(HTTP1_PROBE_B3));
}

/* Returns the method to send. A standard method may be written in any case. */
static struct bytes choose_method(struct bytes given, char upper[METHOD_MAX])
{
    const size_t len = min_u64(given.len, METHOD_MAX);
    for (size_t i = 0; i < len; i++) {
        const uint8_t letter = given.data[i];
        upper[i] = (char)(letter >= 'a' && letter <= 'z' ? letter - 'a' + 'A' : letter);
    }
    if (http1_method_of(bytes_of(upper, len)) != HTTP1_METHOD_OTHER) {
        return bytes_of(upper, len);
    }
    return given.len > 0 ? given : BYTES_LITERAL("GET");
}

static void on_http_response(struct probe_exchange *exchange);

static void send_http_request(struct http_attempt *attempt)
{
    struct probe *probe = attempt->probe;
    struct probe_http_request *request = &attempt->request;
    const clk_ns now = loop_now(probe->prober->loop);
    const clk_ns left = request->deadline > now ? request->deadline - now : 0;
    request->target = buf_bytes(&attempt->target);
    request->response_max = probe_output_max(probe);
    request->connect_timeout =
        attempt->redirects == 0
            ? probe_connect_timeout(probe)
            : http_connect_share(left, attempt->addr_count - attempt->addrs_tried);
    if (!probe_exchange_start(&attempt->exchange, probe, request, on_http_response)) {
        fail_http_attempt(attempt, "the TLS server name is invalid");
    }
}

static void start_http_attempt(struct probe *probe)
{
    const struct registry_check_def *def = &probe->def;
    struct text_url url;
    const bool is_url = text_url_split(def->http, &url);
    CHECK(is_url); /* Without a valid URL the probe would have no host. */
    const size_t fields_size = (def->headers.count + OWN_FIELDS) * sizeof(struct http_field);
    struct http_attempt *attempt = mem_alloc(sizeof(*attempt) + fields_size);
    probe->attempt = attempt;
    attempt->probe = probe;
    attempt->first_method = choose_method(def->method, attempt->method);
    attempt->request = (struct probe_http_request){.addr = probe->addr,
                                                   .tls = url.tls,
                                                   .tls_name = probe_tls_name(probe),
                                                   .method = attempt->first_method,
                                                   .host = url.authority,
                                                   .fields = (struct http_field *)(attempt + 1),
                                                   .body = def->body,
                                                   .deadline = loop_now(probe->prober->loop) +
                                                               CLK_MS(def->timeout_ms)};
    buf_init(&attempt->target, TARGET_MAX);
    buf_init(&attempt->login, TARGET_MAX);
    buf_init(&attempt->authority, TARGET_MAX);
    build_request_headers(&attempt->request, def->headers);
    attempt->first_host = attempt->request.host;
    if (set_target(attempt, 0, url.path) != ERR_OK || add_login(attempt, url.userinfo) != ERR_OK) {
        fail_http_attempt(attempt, "the credentials in the URL are malformed");
        return;
    }
    send_http_request(attempt);
}

/* ---- redirects ------------------------------------------------------------------------------- */

static void send_to_next_address(struct http_attempt *attempt)
{
    const char *not_here = attempt->probe->cfg.not_here;
    attempt->request.addr = attempt->addrs[attempt->addrs_tried++];
    if (not_here != NULL && net_addr_is_loopback(&attempt->request.addr)) {
        fail_http_attempt(attempt, not_here);
    } else {
        send_http_request(attempt);
    }
}

static void on_redirect_resolved(struct resolver_lookup *lookup, enum err err,
                                 const struct resolver_result *found)
{
    struct http_attempt *attempt = CONTAINER_OF(lookup, struct http_attempt, lookup);
    attempt->is_resolving = false;
    if (attempt->probe->is_stopped || err != ERR_OK) {
        fail_http_attempt(attempt, "the host name of a redirect did not resolve");
        return;
    }
    attempt->addr_count = resolver_interleave_addr_families(found, attempt->port, attempt->addrs);
    send_to_next_address(attempt);
}

static void send_to_other_host(struct http_attempt *attempt)
{
    const struct bytes host = bytes_of_str(attempt->host);
    attempt->addrs_tried = 0;
    if (net_addr_make(host, attempt->port, &attempt->addrs[0]) == ERR_OK) {
        attempt->addrs[1] = net_addr_other(host, attempt->port);
        attempt->addr_count = attempt->addrs[1].len > 0 ? 2 : 1;
        send_to_next_address(attempt);
    } else {
        attempt->is_resolving = true;
        resolver_start_lookup(prober_resolver(attempt->probe->prober), attempt->host,
                              &attempt->lookup, on_redirect_resolved);
    }
}

static void drop_secret_headers(struct http_attempt *attempt)
{
    struct probe_http_request *request = &attempt->request;
    size_t kept = 0;
    for (size_t i = 0; i < request->field_count; i++) {
        if (!registry_name_is_secret(request->fields[i].name)) {
            request->fields[kept++] = request->fields[i];
        }
    }
    request->field_count = kept;
    buf_clear(&attempt->login);
}

/* Points the request at the URL of a redirect. The probed host and the host in the check's Host
 * header stay at the probed address. Sets `attempt->host` for any other host, and clears it
 * otherwise. */
static enum err redirect_to_url(struct http_attempt *attempt, const struct text_url *url)
{
    struct probe *probe = attempt->probe;
    struct probe_http_request *request = &attempt->request;
    if (url->tls == request->tls && bytes_eq(url->authority, request->host)) {
        TRY(add_login(attempt, url->userinfo));
        return set_target(attempt, 0, url->path);
    }
    if (!probe_split_authority(url, attempt->host, &attempt->port) || attempt->host[0] == '\0') {
        return ERR_BAD_INPUT;
    }
    const struct bytes name = bytes_of_str(attempt->host);
    const bool is_own = bytes_eq_nocase(name, bytes_of_str(probe->host)) ||
                        bytes_eq_nocase(name, text_host_of(attempt->first_host));
    if (!is_own || (request->tls && !url->tls)) {
        drop_secret_headers(attempt);
    }
    if (is_own && attempt->port == probe->port) {
        request->host = attempt->first_host;
    } else {
        buf_clear(&attempt->authority);
        TRY(buf_append(&attempt->authority, url->authority));
        request->host = buf_bytes(&attempt->authority);
    }
    request->tls = url->tls;
    request->tls_name = is_own || probe->def.tls_name.len > 0 ? probe_tls_name(probe) : name;
    request->addr = net_addr_with_port(&probe->addr, attempt->port);
    attempt->addr_count = attempt->addrs_tried = 0;
    attempt->has_left_host = attempt->has_left_host || !is_own;
    if (is_own) {
        attempt->host[0] = '\0';
    }
    TRY(add_login(attempt, url->userinfo));
    return set_target(attempt, 0, url->path);
}

/* Removes "." and ".." segments from the path of the target (RFC 3986 section 5.2.4). */
static void remove_dot_segments(struct buf *target)
{
    const size_t end = bytes_find(buf_bytes(target), '?');
    size_t len = 0;
    for (size_t at = 0; at < end;) {
        struct bytes segment = bytes_of(target->data + at + 1, end - at - 1);
        segment.len = bytes_find(segment, '/');
        const bool is_parent = bytes_eq_str(segment, "..");
        const bool is_dots = is_parent || bytes_eq_str(segment, ".");
        while (is_parent && len > 0 && target->data[--len] != '/') {
        }
        const bool is_last = at + 1 + segment.len == end;
        const size_t kept = is_dots ? (size_t)is_last : 1 + segment.len;
        memmove(target->data + len, target->data + at, kept);
        len += kept;
        at += 1 + segment.len;
    }
    memmove(target->data + len, target->data + end, target->len - end);
    target->len -= end - len;
}

/* Splits a Location that has an authority: its scheme is in any case, or missing. */
static bool split_location(struct bytes location, bool tls, struct buf *scratch,
                           struct text_url *ret_url)
{
    const size_t slash = bytes_find(location, '/');
    const struct bytes scheme = bytes_of(location.data, slash);
    const bool is_https = slash == 0 ? tls : bytes_eq_nocase(scheme, BYTES_LITERAL("https:"));
    if (slash > 0 && !is_https && !bytes_eq_nocase(scheme, BYTES_LITERAL("http:"))) {
        return false;
    }
    return buf_printf(scratch, "%s:%.*s", is_https ? "https" : "http",
                      BYTES_PRINT(bytes_from(location, slash))) == ERR_OK &&
           text_url_split(buf_bytes(scratch), ret_url);
}

/* Resolves a Location without an authority against the current target (RFC 3986 section 5.2). */
static enum err redirect_to_path(struct http_attempt *attempt, struct bytes location)
{
    location.len = bytes_find(location, '#');
    const struct bytes path = bytes_of(location.data, bytes_find(location, '?'));
    if (location.len == 0 || bytes_find(path, ':') < bytes_find(path, '/')) {
        return ERR_BAD_INPUT;
    }
    const struct bytes from = buf_bytes(&attempt->target);
    size_t kept = bytes_has_prefix(path, BYTES_LITERAL("/")) ? 0 : bytes_find(from, '?');
    while (path.len > 0 && kept > 0 && from.data[kept - 1] != '/') {
        kept--;
    }
    return set_target(attempt, kept, location);
}

/* Changes the request as a redirect says. Returns false if the response is not a redirect, the
 * redirect must not be followed, or REDIRECTS_MAX has been reached. */
static bool apply_redirect(struct http_attempt *attempt, const struct probe_response *response)
{
    const uint16_t status = response->status;
    const bool moved = (status >= 301 && status <= 303) || status == 307 || status == 308;
    if (!moved || attempt->probe->def.stays || attempt->probe->is_stopped ||
        attempt->redirects == REDIRECTS_MAX || response->location.len == 0) {
        return false;
    }
    struct text_url url;
    struct buf scratch;
    buf_init(&scratch, TARGET_MAX);
    const struct bytes location = buf_bytes(&response->location);
    const enum err err = split_location(location, attempt->request.tls, &scratch, &url)
                             ? redirect_to_url(attempt, &url)
                             : redirect_to_path(attempt, location);
    buf_done(&scratch);
    if (err != ERR_OK) {
        return false;
    }
    remove_dot_segments(&attempt->target);
    /* RFC 9110 section 15.4: only 307 and 308 keep the method, but HEAD always stays HEAD. */
    if (status < 307 && !bytes_eq_str(attempt->request.method, "HEAD")) {
        attempt->request.method = BYTES_LITERAL("GET");
        attempt->request.body.len = 0;
    }
    attempt->redirects++;
    return true;
}

/* ---- the response ---------------------------------------------------------------------------- */

static void evaluate_http_response(struct http_attempt *attempt, struct probe_response *response)
{
    const uint16_t code = response->status;
    const struct bytes body = attempt->has_left_host
                                  ? BYTES_LITERAL("(not shown after a redirect to another host)")
                                  : buf_bytes(&response->body);
    char text[PROBE_TEXT_MAX];
    struct buf buffer;
    const struct bytes shown = probe_redacted_target(attempt->probe, &buffer);
    (void)snprintf(text, sizeof(text), "HTTP %.*s %.*s: %u %.*s Output: %.*s",
                   BYTES_PRINT(attempt->first_method), BYTES_PRINT(shown), code,
                   BYTES_PRINT(http1_status_phrase(code)), BYTES_PRINT(body));
    buf_done(&buffer);
    probe_response_done(response);
    free_attempt_buffers(attempt);
    enum registry_status status = code == 429 ? REGISTRY_WARNING : REGISTRY_CRITICAL;
    status = code / 100 == 2 ? REGISTRY_PASSING : status;
    probe_finish_attempt(attempt->probe, status, bytes_of_str(text));
}

static const char *exchange_failure_text(const struct probe_exchange *exchange)
{
    if (exchange->refusal[0] != '\0') {
        return exchange->refusal;
    }
    if (exchange->connected && exchange->err == ERR_UNSUPPORTED) {
        return "the check's Method or Header is not valid HTTP";
    }
    if (exchange->err == ERR_TOO_LARGE) {
        return "the response headers exceed 10 MiB";
    }
    return exchange->err == ERR_BAD_INPUT ? "the response is not valid HTTP"
                                          : probe_error_text(exchange->err);
}

static void on_http_response(struct probe_exchange *exchange)
{
    struct http_attempt *attempt = CONTAINER_OF(exchange, struct http_attempt, exchange);
    const bool has_response = exchange->response.has_head;
    if (has_response && !apply_redirect(attempt, &exchange->response)) {
        evaluate_http_response(attempt, &exchange->response);
        return;
    }
    probe_response_done(&exchange->response);
    if (has_response && attempt->host[0] != '\0' && attempt->addr_count == 0) {
        send_to_other_host(attempt);
    } else if (has_response) {
        send_http_request(attempt);
    } else if (!exchange->connected && attempt->redirects == 0) {
        free_attempt_buffers(attempt);
        probe_try_next_address_or_fail(attempt->probe, exchange->err, exchange->refusal);
    } else if (!exchange->connected && attempt->addrs_tried < attempt->addr_count &&
               !attempt->probe->is_stopped) {
        send_to_next_address(attempt);
    } else {
        fail_http_attempt(attempt, exchange_failure_text(exchange));
    }
}

static void cancel_http_attempt(struct probe *probe)
{
    struct http_attempt *attempt = probe->attempt;
    if (!attempt->is_resolving) { /* A lookup cannot be canceled; it ends the attempt later. */
        probe_exchange_end(&attempt->exchange, ERR_CANCELED);
    }
}

const struct probe_type_ops PROBE_HTTP = {"HTTP", start_http_attempt, cancel_http_attempt};
