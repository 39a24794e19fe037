/* Health: HTTP and TCP probes.
 *
 *   timer -> [look-up of a name] -> GET or connect -> verdict -> timer
 *
 * HTTP: 2xx is passing, 429 is warning, everything else and every failure is critical, as Consul
 * has it. A page that has moved on its server is looked for where it is now. The answer's first
 * bytes are kept as the check's output. Services register before they listen: a critical check that
 * has not passed here yet is asked again after 1 s, 2 s, 4 s, ... up to its interval. */
#include "check/check.h"
#include "health/health_priv.h"
#include "mem/mem.h"
#include "text/text.h"

#include <stdio.h>
#include <string.h>

enum {
    TEXT_MAX = OUTPUT_KEPT + REGISTRY_URL_MAX * 2, /* an answer, and what stands before it */
    HTTP_PORT = 80,
    HTTPS_PORT = 443,
    MOVES_MAX = 10,
    PAUSE_MIN_MS = 100 /* whatever interval is registered */
};

#define LOOKUP_VALID   CLK_S(30)
#define FIRST_AGAIN_MS UINT64_C(1000)

/* ---- what to probe --------------------------------------------------------------------------- */

static char *join(struct bytes a, struct bytes b)
{
    char *text = mem_alloc(a.len + b.len + 1);
    memcpy(text, a.data, a.len);
    memcpy(text + a.len, b.data, b.len);
    return text;
}

static char *path_of(const struct registry_url *url)
{
    bool slash = bytes_has_prefix(url->path, BYTES_LITERAL("/"));
    return join(slash ? BYTES_LITERAL("") : BYTES_LITERAL("/"), url->path);
}

/* ":5000" is a port of this machine, as Consul has it. */
static bool split_host_port(struct bytes text, char host[HOST_MAX], uint16_t *ret_port)
{
    if (text_read_host_port(text, host, HOST_MAX, ret_port) != ERR_OK) {
        return false;
    }
    if (host[0] == '\0') {
        memcpy(host, "localhost", sizeof("localhost"));
    }
    return true;
}

/* False: there is no host that can be looked up. */
static bool split_authority(const struct registry_url *url, char host[HOST_MAX], uint16_t *ret_port)
{
    *ret_port = url->tls ? HTTPS_PORT : HTTP_PORT;
    return split_host_port(url->authority, host, ret_port) ||
           bytes_to_cstr(url->authority, host, HOST_MAX) == ERR_OK;
}

static bool take_target(struct probe_target *target, const struct registry_url *url)
{
    target->path = path_of(url);
    target->host_field = mem_dup_bytes(url->authority);
    target->tls = url->tls;
    return split_authority(url, target->host, &target->port);
}

static void take_method(struct owned *owned, struct bytes name)
{
    owned->method = http1_method_of(name);
    bool usable = owned->method != HTTP1_METHOD_OTHER && owned->method != HTTP1_METHOD_CONNECT;
    if (!usable || bytes_to_cstr(name, owned->method_name, sizeof(owned->method_name)) != ERR_OK) {
        owned->method = HTTP1_METHOD_GET;
        memcpy(owned->method_name, "GET", sizeof("GET"));
    }
}

static void add_field(struct owned *owned, struct bytes name, struct bytes value)
{
    owned->fields[owned->field_count++] = (struct http_field){
        bytes_of(mem_dup_bytes(name), name.len), bytes_of(mem_dup_bytes(value), value.len)};
}

/* What the check says of Host takes the place of the URL's; how long the request is, is the
 * client's own word (RFC 9112: a second Host, or another length, makes a request malformed). */
static void copy_fields(struct owned *owned, const struct registry_check_def *def)
{
    struct registry_list list = def->headers;
    struct registry_pair pair;
    owned->fields = mem_alloc_array(list.count + 1, sizeof(*owned->fields)); /* + login */
    while (registry_pair_next(&list, &pair)) {
        enum http1_header header = http1_header_of(pair.key);
        if (header == HTTP1_HEADER_HOST) {
            mem_free(owned->target.host_field);
            owned->target.host_field = mem_dup_bytes(pair.value);
        } else if (header != HTTP1_HEADER_CONTENT_LENGTH &&
                   header != HTTP1_HEADER_TRANSFER_ENCODING) {
            add_field(owned, pair.key, pair.value);
        }
    }
}

/* Basic authentication (RFC 7617 section 2), unless the check's own headers have another. False:
 * the login is malformed. */
static bool add_login(struct owned *owned, struct bytes login)
{
    bool needed = login.len > 0;
    for (size_t i = 0; i < owned->field_count; i++) {
        needed = needed && http1_header_of(owned->fields[i].name) != HTTP1_HEADER_AUTHORIZATION;
    }
    if (!needed) {
        return true;
    }
    struct buf value;
    buf_init(&value, (size_t)REGISTRY_URL_MAX * 2);
    enum err err = http_basic_of(login, &value);
    if (err == ERR_OK) {
        add_field(owned, BYTES_LITERAL("Authorization"), buf_bytes(&value));
    }
    buf_done(&value);
    return err == ERR_OK;
}

static bool setup_http(struct owned *owned, const struct registry_check_def *def)
{
    struct registry_url url;
    take_method(owned, def->method);
    if (!registry_url_split(def->http, &url)) {
        owned->url = mem_dup_bytes(def->http);
        return false;
    }
    struct buf shown; /* people read it in the output */
    buf_init(&shown, (size_t)REGISTRY_URL_MAX * 8);
    owned->url = mem_dup_bytes(registry_url_shown(def->http, &shown));
    buf_done(&shown);
    bool good = take_target(&owned->target, &url);
    copy_fields(owned, def);
    owned->body = mem_dup_bytes(def->body);
    owned->body_len = def->body.len;
    owned->stays = def->stays;
    return add_login(owned, url.login) && good;
}

void health_probe_setup(struct owned *owned, const struct registry_check *check)
{
    bool good = false;
    if (check->type == REGISTRY_CHECK_HTTP) {
        good = setup_http(owned, &check->def);
    } else if (check->type == REGISTRY_CHECK_TCP) {
        owned->url = mem_dup_bytes(check->def.tcp);
        owned->target.tls = check->def.tcp_tls;
        good = split_host_port(check->def.tcp, owned->target.host, &owned->target.port);
    }
    struct bytes name = check->def.tls_name;
    owned->target.tls_name = mem_dup_bytes(name.len > 0 ? name : bytes_of_str(owned->target.host));
    owned->tls_any = check->def.tls_any;
    owned->says_local = text_is_this_machine(registry_probed_host(check));
    if (!good) {
        owned->target.host[0] = '\0';
    }
}

void health_probe_free(struct owned *owned)
{
    for (size_t i = 0; i < owned->field_count; i++) {
        /* The slices were duplicated by copy_fields. */
        mem_free((void *)(uintptr_t)owned->fields[i].name.data);
        mem_free((void *)(uintptr_t)owned->fields[i].value.data);
    }
    mem_free(owned->fields);
    owned->fields = NULL;
    owned->field_count = 0;
    mem_free(owned->body);
    owned->body = NULL;
    mem_free(owned->target.tls_name);
    mem_free(owned->target.path);
    mem_free(owned->target.host_field);
    owned->target = (struct probe_target){.path = NULL};
    mem_free(owned->url);
    owned->url = NULL;
}

/* ---- the verdict ----------------------------------------------------------------------------- */

static void on_probe_time(struct loop_timer *timer)
{
    health_probe_start(CONTAINER_OF(timer, struct owned, timer));
}

/* Thresholds hold a new status back until it came often enough in a row; a warning may come
 * first. */
static bool threshold_reached(struct owned *owned, enum registry_status *status)
{
    if (*status == REGISTRY_CRITICAL) {
        owned->successes = 0;
        owned->failures++;
        if (owned->failures >= owned->failures_needed) {
            return true;
        }
        *status = REGISTRY_WARNING;
        return owned->warning_after > 0 && owned->failures >= owned->warning_after;
    }
    owned->failures = 0;
    owned->has_passed = true;
    owned->successes++;
    return owned->successes >= owned->success_needed;
}

/* Not sooner while its status is a good one: failures in a row would then pass their threshold
 * before their time. */
static clk_ns pause_after(const struct owned *owned)
{
    uint64_t pause_ms = owned->interval_ms > PAUSE_MIN_MS ? owned->interval_ms : PAUSE_MIN_MS;
    if (!owned->has_passed && owned->status == REGISTRY_CRITICAL) {
        uint64_t soon_ms = FIRST_AGAIN_MS;
        for (uint32_t i = 1; i < owned->failures && soon_ms < pause_ms; i++) {
            soon_ms *= 2;
        }
        pause_ms = soon_ms < pause_ms ? soon_ms : pause_ms;
    }
    return CLK_MS(pause_ms);
}

static void finish(struct owned *owned, enum registry_status status, const char *text)
{
    owned->probing = false;
    mem_free(owned->moved_to);
    owned->moved_to = NULL;
    if (!owned->gone) {
        struct loop *loop = owned->health->loop;
        if (threshold_reached(owned, &status)) {
            (void)health_verdict(owned, status, bytes_of_str(text), NULL, NULL);
        }
        loop_timer_set(loop, &owned->timer, loop_now(loop) + pause_after(owned), on_probe_time);
    }
    health_release(owned);
}

void health_probe_again(struct owned *owned)
{
    bool is_probed = owned->type == REGISTRY_CHECK_HTTP || owned->type == REGISTRY_CHECK_TCP;
    bool is_soon = !owned->has_passed && owned->failures < 2;
    owned->has_passed = false;
    if (!is_probed || is_soon || owned->status != REGISTRY_CRITICAL) {
        return;
    }
    owned->failures = 0;
    if (!owned->probing) {
        struct loop *loop = owned->health->loop;
        loop_timer_set(loop, &owned->timer, loop_now(loop) + pause_after(owned), on_probe_time);
    }
}

/* Why there is no session of TLS with one who was there; "": that is not why it failed. */
static const char *refusal_of(const struct owned *owned)
{
    return owned->type == REGISTRY_CHECK_HTTP ? owned->fetch.refusal : owned->refusal;
}

static const char *failure_text(const struct owned *owned, enum err err)
{
    const char *refusal = refusal_of(owned);
    return refusal[0] != '\0'     ? refusal
           : err == ERR_TIMEOUT   ? "no answer in time"
           : err == ERR_NOT_FOUND ? "the host's name has no address"
           : err == ERR_BAD_INPUT && owned->target.host[0] != '\0'
               ? "the answer is not correct HTTP"
               : err_text(err);
}

static void finish_failed(struct owned *owned, enum err err)
{
    char text[TEXT_MAX];
    const char *verb = owned->type == REGISTRY_CHECK_HTTP ? "HTTP" : "TCP connect";
    (void)snprintf(text, sizeof(text), "%s %s: %s", verb, owned->url, failure_text(owned, err));
    finish(owned, REGISTRY_CRITICAL, text);
}

/* ---- HTTP ------------------------------------------------------------------------------------ */

static void fetch_page(struct owned *owned, enum http1_method method, const char *path);

/* Whether it names the server by its address, or as Host did, with the port or without. */
static bool is_asked(const struct probe_target *target, const struct registry_url *url)
{
    char host[HOST_MAX];
    uint16_t port;
    return bytes_eq_str(url->authority, target->host_field) ||
           (split_authority(url, host, &port) && port == target->port &&
            (strcmp(host, target->host) == 0 || strcmp(host, target->host_field) == 0));
}

/* Where a Location leads on the server that was asked (RFC 3986 section 5.2; dot segments are left
 * to the server). To be freed; NULL: it leads elsewhere, or there is none. */
static char *path_here(const struct owned *owned, struct bytes location)
{
    struct registry_url url;
    struct bytes page =
        bytes_of_str(owned->moved_to != NULL ? owned->moved_to : owned->target.path);
    if (registry_url_split(location, &url)) {
        bool here =
            url.login.len == 0 && url.tls == owned->target.tls && is_asked(&owned->target, &url);
        return here ? path_of(&url) : NULL;
    }
    location.len = bytes_find(location, '#');
    struct bytes path = bytes_of(location.data, bytes_find(location, '?'));
    bool has_scheme = bytes_find(path, ':') < bytes_find(path, '/');
    if (location.len == 0 || has_scheme || bytes_has_prefix(path, BYTES_LITERAL("//"))) {
        return NULL;
    }
    page.len = bytes_has_prefix(path, BYTES_LITERAL("/")) ? 0 : bytes_find(page, '?');
    while (path.len > 0 && page.len > 0 && page.data[page.len - 1] != '/') {
        page.len--;
    }
    return join(page, location);
}

/* False: the answer is no redirect, or leads elsewhere, or is one too many. */
static bool follow(struct owned *owned)
{
    const struct http_fetch *fetch = &owned->fetch;
    uint16_t status = fetch->status;
    bool moved = (status >= 301 && status <= 303) || status == 307 || status == 308;
    if (!moved || owned->stays || owned->gone || owned->moves == MOVES_MAX) {
        return false;
    }
    char *moved_to = path_here(owned, http_fetch_header(fetch, BYTES_LITERAL("Location")));
    if (moved_to == NULL) {
        return false;
    }
    /* RFC 9110 section 15.4: only 307 and 308 keep the method; a HEAD stays one. */
    bool keeps = status >= 307 || fetch->method == HTTP1_METHOD_HEAD;
    mem_free(owned->moved_to);
    owned->moved_to = moved_to;
    owned->moves++;
    fetch_page(owned, keeps ? fetch->method : HTTP1_METHOD_GET, moved_to);
    return true;
}

static void probe(struct owned *owned);

/* Nobody has answered there. True: the probe goes on at the other address. */
static bool try_elsewhere(struct owned *owned, enum err err)
{
    struct probe_target *target = &owned->target;
    if (err == ERR_TIMEOUT || err == ERR_FULL || err == ERR_CANCELED || owned->gone ||
        owned->moves > 0 || target->other.len == 0 || target->elsewhere ||
        refusal_of(owned)[0] != '\0') {
        return false;
    }
    const struct net_addr before = target->addr;
    target->addr = target->other;
    target->other = before;
    target->elsewhere = true;
    probe(owned);
    return true;
}

static void on_answer(struct http_fetch *fetch, enum err err)
{
    struct owned *owned = CONTAINER_OF(fetch, struct owned, fetch);
    if (err != ERR_OK) {
        if (fetch->connected || !try_elsewhere(owned, err)) {
            finish_failed(owned, err);
        }
        return;
    }
    if (follow(owned)) {
        return;
    }
    char text[TEXT_MAX];
    struct bytes body = fetch->answer;
    (void)snprintf(text, sizeof(text), "HTTP %s %s: %u %.*s Output: %.*s", owned->method_name,
                   owned->url, fetch->status, BYTES_PRINT(http1_status_phrase(fetch->status)),
                   BYTES_PRINT(body));
    enum registry_status status = REGISTRY_CRITICAL;
    if (fetch->status >= 200 && fetch->status < 300) {
        status = REGISTRY_PASSING;
    } else if (fetch->status == 429) {
        status = REGISTRY_WARNING;
    }
    finish(owned, status, text);
}

static void fetch_page(struct owned *owned, enum http1_method method, const char *path)
{
    clk_ns now = loop_now(owned->health->loop);
    bool has_body = method == owned->method; /* not where a redirect has made it a GET */
    owned->fetch = (struct http_fetch){
        .addr = owned->target.addr,
        .method = method,
        .target = bytes_of_str(path),
        .host = bytes_of_str(owned->target.host_field),
        .fields = owned->fields,
        .field_count = owned->field_count,
        .body = bytes_of(owned->body, has_body ? owned->body_len : 0),
        .timeout = owned->answer_by > now ? owned->answer_by - now : 1,
        .body_max = OUTPUT_KEPT,
        .cut_body = true,
        .fresh = owned->target.tls,
        .tls = owned->target.tls ? owned->health->trust : NULL,
        .server_name = bytes_of_str(owned->target.tls_name),
        .unverified = owned->tls_any,
        .on_done = on_answer,
    };
    http_fetch_start(&owned->health->client, &owned->fetch);
}

/* ---- TCP ------------------------------------------------------------------------------------- */

static void on_conn_closed(struct conn *conn)
{
    struct owned *owned = CONTAINER_OF(conn, struct owned, conn);
    if (owned->connect_result != ERR_OK) {
        if (!try_elsewhere(owned, owned->connect_result)) {
            finish_failed(owned, owned->connect_result);
        }
        return;
    }
    char text[TEXT_MAX];
    (void)snprintf(text, sizeof(text), "TCP connect %s: Success", owned->url);
    finish(owned, REGISTRY_PASSING, text);
}

static void on_connect(struct conn *conn, enum err err)
{
    struct owned *owned = CONTAINER_OF(conn, struct owned, conn);
    owned->connect_result = err;
    if (conn_tls(conn) != NULL) {
        (void)snprintf(owned->refusal, sizeof(owned->refusal), "%s", tls_reason(conn_tls(conn)));
    }
    if (!conn_is_closing(conn)) {
        conn_close(conn, on_conn_closed);
    }
}

static void connect_to(struct owned *owned)
{
    const struct probe_target *target = &owned->target;
    struct tls *tls = NULL;
    owned->refusal[0] = '\0';
    owned->conn = (struct conn){.on_recv = NULL};
    if (target->tls && tls_dial(owned->health->trust, bytes_of_str(target->tls_name),
                                owned->tls_any, &tls) != ERR_OK) {
        (void)snprintf(owned->refusal, sizeof(owned->refusal), "no certificate has such a name");
        finish_failed(owned, ERR_BAD_INPUT);
        return;
    }
    conn_connect(&owned->conn, owned->health->loop, &target->addr, tls, CLK_MS(owned->timeout_ms),
                 on_connect);
}

/* ---- one probe ------------------------------------------------------------------------------- */

/* A check that says it is local comes only from a node of the same machine. Of other names only a
 * look-up shows that they lead to the loopback: the wrong one, unless all nodes share it. */
static bool is_wrong_machine(const struct owned *owned)
{
    const struct node_cfg *cfg = node_config(owned->health->node);
    return owned->node != cfg->id && !owned->says_local &&
           net_addr_is_loopback(&owned->target.addr) &&
           !text_is_this_machine(text_host_of(bytes_of_str(cfg->peer_addr)));
}

static void probe(struct owned *owned)
{
    if (is_wrong_machine(owned)) {
        finish(owned, REGISTRY_CRITICAL, "The node that runs this check is not seen by the others");
    } else if (owned->type == REGISTRY_CHECK_HTTP) {
        owned->moves = 0;
        owned->answer_by = loop_now(owned->health->loop) + CLK_MS(owned->timeout_ms);
        fetch_page(owned, owned->method, owned->target.path);
    } else {
        connect_to(owned);
    }
}

static void on_found(struct names_ask *ask, enum err err, const struct names_found *found)
{
    struct owned *owned = CONTAINER_OF(ask, struct owned, lookup);
    struct probe_target *target = &owned->target;
    if (owned->gone || err != ERR_OK) {
        finish_failed(owned, err);
        return;
    }
    clk_ns valid = found->valid < LOOKUP_VALID ? found->valid : LOOKUP_VALID;
    target->addr = net_addr_with_port(&found->addrs[0], target->port);
    target->other = net_addr_with_port(&found->other, target->port);
    target->known_until = loop_now(owned->health->loop) + valid;
    probe(owned);
}

static void look_up(struct owned *owned)
{
    struct health *health = owned->health;
    if (health->names == NULL) {
        health->names = names_new(health->loop);
    }
    names_look_up(health->names, owned->target.host, &owned->lookup, on_found);
}

void health_probe_start(struct owned *owned)
{
    CHECK(!owned->gone && !owned->probing);
    owned->probing = true;
    owned->under_way++;
    struct probe_target *target = &owned->target;
    const struct bytes host = bytes_of_str(target->host);
    target->elsewhere = false;
    if (target->host[0] == '\0') {
        finish_failed(owned, ERR_BAD_INPUT);
        return;
    }
    if (net_addr_make(host, target->port, &target->addr) == ERR_OK) {
        target->other = net_addr_other(host, target->port);
        probe(owned);
        return;
    }
    if (loop_now(owned->health->loop) < target->known_until) {
        probe(owned);
    } else {
        look_up(owned);
    }
}

void health_probe_cancel(struct owned *owned)
{
    if (!owned->probing) {
        return;
    }
    if (owned->type == REGISTRY_CHECK_HTTP && owned->fetch.client != NULL) {
        http_fetch_cancel(&owned->fetch);
    } else if (owned->type == REGISTRY_CHECK_TCP && owned->conn.tcp.loop != NULL &&
               !conn_is_closing(&owned->conn)) {
        owned->connect_result = ERR_CANCELED;
        conn_close(&owned->conn, on_conn_closed);
    }
}
