/* The life of the proxy on one loop: start, listening, stop.
 *
 * Place: proxy/edge. */
#include "proxy_state/edge.h"

#include "access_log/log.h"
#include "auth/auth.h"
#include "check/check.h"
#include "downstream/client.h"
#include "http1/http1_write.h"
#include "mem/mem.h"
#include "net/net_set.h"
#include "proxy_io/h2.h"
#include "proxy_io/out.h"
#include "proxy_listener/tcp_ports.h"
#include "proxy_metrics/metrics.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "routing/mirror.h"
#include "routing/rate.h"
#include "routing/route.h"
#include "tls/tls_peer.h"
#include "traffic/traffic_console.h"
#include "traffic/traffic_table.h"
#include "upstream/names.h"
#include "upstream/service.h"
#include "upstream/upstream.h"

const struct gateway_limits GATEWAY_LIMITS_DEFAULT = {
    .body_timeout = CLK_S(30),
    .tunnel_timeout = CLK_S(3600),
    .header_timeout = CLK_S(10),
    .continue_timeout = CLK_MS(250), /* curl sends the body unasked after 1 s */
    .keep_alive_timeout = CLK_S(60),
    .upstream_idle_timeout = CLK_S(60),
    .linger_timeout = CLK_S(2),
    .linger_max = CLK_S(30),
    .drain_timeout = CLK_S(10),
    .clients_max = 16384,
    .upstreams_max = 1024,
    .upstreams_all_max = 65536,
    .upstreams_idle_max = 32,
    .buffers_max = 32768,
    .held_max = (size_t)128 * 1024 * 1024,
    .http1 = {.body_max_bytes = UINT64_MAX,
              .start_line_max = HTTP1_START_LINE_MAX,
              .field_block_max = HTTP1_FIELD_BLOCK_MAX,
              .field_count_max = HTTP1_FIELD_COUNT_MAX,
              .chunk_line_max = HTTP1_CHUNK_LINE_MAX,
              .chunk_ext_max = HTTP1_CHUNK_EXT_MAX,
              .trailer_block_max = HTTP1_TRAILER_BLOCK_MAX,
              .underscore = HTTP1_UNDERSCORE_DROP},
};

enum {
    POOL_CACHED_MAX = 256
};

struct gateway_edge *gateway_edge_new(const struct gateway_edge_cfg *cfg)
{
    struct gateway_edge *edge = mem_alloc(sizeof(*edge));
    edge->loop = cfg->loop;
    edge->limits = cfg->limits != NULL ? *cfg->limits : GATEWAY_LIMITS_DEFAULT;
    edge->node_held = cfg->node_held;
    edge->number = cfg->number;
    struct err_note unused;
    CHECK_OK(net_set_parse(cfg->peers.proxies, &edge->proxies, &unused));
    CHECK_OK(net_set_parse(cfg->peers.tls_proxies, &edge->tls_proxies, &unused));
    CHECK_OK(net_set_parse(cfg->peers.trusted, &edge->trusted, &unused));
    edge->trusted_addresses = net_set_of_addresses(cfg->peers.trusted);
    CHECK_OK(net_set_parse(cfg->peers.callers, &edge->callers, &unused));
    edge->needs_certificates = cfg->peers.need_certificates;
    edge->is_public = cfg->is_public;
    edge->naming_path = cfg->naming_path;
    edge->call_check = cfg->call_check;
    edge->trust = cfg->trust;
    edge->edges = cfg->edges > 0 ? cfg->edges : 1;
    edge->learning = cfg->learning;
    edge->seed = (struct hash_seed){rnd_u64(loop_rnd(cfg->loop)), rnd_u64(loop_rnd(cfg->loop))};
    list_init(&edge->unknown_callers);
    list_init(&edge->clients);
    list_init(&edge->ports);
    list_init(&edge->upstreams);
    list_init(&edge->idle);
    list_init(&edge->multiplexes);
    gw_h2_init(edge);
    list_init(&edge->end.link);
    list_init(&edge->telling);
    list_init(&edge->hearing);
    list_init(&edge->counting);
    /* The clients of listeners and the calls between services each have that limit. */
    size_t clients = 2 * ((size_t)edge->limits.clients_max + GW_OVER_CLIENTS);
    pool_init(&edge->client_pool, sizeof(struct gw_client), clients, POOL_CACHED_MAX);
    pool_init(&edge->exchange_pool, sizeof(struct gw_exchange), 2 * clients, POOL_CACHED_MAX);
    pool_init(&edge->upstream_pool, sizeof(struct gw_upstream), edge->limits.upstreams_all_max,
              POOL_CACHED_MAX);
    pool_init(&edge->out_pool, sizeof(struct gw_out) + GW_OUT_BYTES, edge->limits.buffers_max,
              POOL_CACHED_MAX);
    /* An attempt that failed may still hold one of its own. */
    pool_init(&edge->small_pool, sizeof(struct gw_out) + GW_OUT_SMALL, 4 * clients,
              POOL_CACHED_MAX);
    gateway_edge_set_table(edge, gateway_table_new(traffic_table_new(), 1));
    gw_mirror_init(edge);
    gw_log_init(edge, cfg->log);
    gw_metrics_init(edge, cfg->series);
    return edge;
}

void gateway_edge_free(struct gateway_edge *edge)
{
    if (edge == NULL) {
        return;
    }
    CHECK(edge->client_count == 0 && edge->upstream_count == 0 && !edge->listener_open);
    CHECK(!edge->secure_open && !edge->public_open);
    CHECK(edge->outs == 0 && edge->held == 0);
    CHECK(edge->resolver == NULL && edge->auth == NULL);
    gw_ports_free(edge);
    gw_services_free(edge);
    map_done(&edge->released);
    map_done(&edge->names);
    gw_table_unref(edge->table);
    gw_rates_done(edge);
    gw_log_done(edge);
    gw_metrics_done(edge);
    pool_done(&edge->client_pool);
    pool_done(&edge->exchange_pool);
    pool_done(&edge->upstream_pool);
    pool_done(&edge->out_pool);
    pool_done(&edge->small_pool);
    gw_h2_done(edge);
    net_set_done(&edge->proxies);
    net_set_done(&edge->tls_proxies);
    net_set_done(&edge->trusted);
    net_set_done(&edge->trusted_addresses);
    net_set_done(&edge->callers);
    mem_free(edge);
}

static void edge_on_accept(struct tcp_listener *listener, int fd)
{
    gw_client_open(CONTAINER_OF(listener, struct gateway_edge, listener), fd, false, false);
}

static void edge_on_accept_public(struct tcp_listener *listener, int fd)
{
    gw_client_open(CONTAINER_OF(listener, struct gateway_edge, public_listener), fd, false, true);
}

static void edge_on_accept_tls(struct tcp_listener *listener, int fd)
{
    struct gateway_edge *edge = CONTAINER_OF(listener, struct gateway_edge, secure);
    gw_client_open(edge, fd, true, edge->is_public);
}

static bool is_listening(const struct gateway_edge *edge)
{
    return edge->listener_open || edge->public_open || edge->secure_open || edge->ports_open > 0;
}

/* Records the result of opening a listener. The first listener starts the metrics. */
static enum err note_opened(struct gateway_edge *edge, enum err err, bool *ret_open)
{
    if (err == ERR_OK && !is_listening(edge)) {
        gw_metrics_start(edge);
    }
    *ret_open = err == ERR_OK;
    return err;
}

enum err gateway_edge_listen(struct gateway_edge *edge, const struct net_addr *addr,
                             bool reuse_port, struct err_note *note)
{
    CHECK(!edge->listener_open && !edge->stopping);
    enum err err = tcp_listen(&edge->listener, edge->loop, addr, reuse_port, edge_on_accept, note);
    return note_opened(edge, err, &edge->listener_open);
}

enum err gateway_edge_listen_public(struct gateway_edge *edge, const struct net_addr *addr,
                                    struct err_note *note)
{
    CHECK(!edge->public_open && !edge->stopping);
    enum err err =
        tcp_listen(&edge->public_listener, edge->loop, addr, true, edge_on_accept_public, note);
    return note_opened(edge, err, &edge->public_open);
}

/* The console's host prefers HTTP/1.1, because it serves git. Over HTTP/2, some versions of libcurl
 * ask git for more of a large push after its end, and git then hangs (git/git#1608). */
static void edge_on_tls_hello(void *self, struct tls *tls, struct bytes name)
{
    const struct gateway_edge *edge = self;
    const struct traffic_rule *console = traffic_table_console(edge->table->traffic);
    if (console != NULL && bytes_eq_nocase(name, console->places->host)) {
        tls_offer(tls, BYTES_LITERAL("\x08http/1.1\x02h2"));
    }
    gw_auth_on_hello(self, tls, name);
}

enum err gateway_edge_listen_tls(struct gateway_edge *edge, const struct net_addr *addr,
                                 struct tls_context *tls, bool reuse_port, struct err_note *note)
{
    CHECK(!edge->secure_open && !edge->stopping);
    edge->tls = tls;
    tls_context_on_hello(tls, edge_on_tls_hello, edge);
    enum err err =
        tcp_listen(&edge->secure, edge->loop, addr, reuse_port, edge_on_accept_tls, note);
    return note_opened(edge, err, &edge->secure_open);
}

struct net_addr gateway_edge_addr(const struct gateway_edge *edge)
{
    CHECK(edge->listener_open);
    return tcp_listener_addr(&edge->listener);
}

/* --- stop --- */

#define RETIRED_IDLE_MAX CLK_S(5)

static void edge_end(struct loop_call *call)
{
    struct gateway_edge *edge = CONTAINER_OF(call, struct gateway_edge, end);
    loop_timer_cancel(edge->loop, &edge->sweep);
    loop_timer_cancel(edge->loop, &edge->tell);
    loop_timer_cancel(edge->loop, &edge->drain);
    gw_log_done(edge);
    gw_metrics_stop(edge);
    edge->on_stopped(edge->on_stopped_self);
}

void gw_edge_check_end(struct gateway_edge *edge)
{
    if (!edge->stopping || is_listening(edge) || edge->client_count > 0) {
        return;
    }
    gw_upstream_close_all_idle(edge); /* a patient stop has kept them for its last requests */
    gw_auth_close(edge);
    if (edge->upstream_count == 0 && !edge->copier_open && edge->resolver == NULL &&
        edge->auth == NULL) {
        loop_defer(edge->loop, &edge->end, edge_end);
    }
}

static void edge_on_listener_closed(struct tcp_listener *listener)
{
    struct gateway_edge *edge = CONTAINER_OF(listener, struct gateway_edge, listener);
    edge->listener_open = false;
    gw_edge_check_end(edge);
}

static void edge_on_public_closed(struct tcp_listener *listener)
{
    struct gateway_edge *edge = CONTAINER_OF(listener, struct gateway_edge, public_listener);
    edge->public_open = false;
    gw_edge_check_end(edge);
}

static void edge_on_secure_closed(struct tcp_listener *listener)
{
    struct gateway_edge *edge = CONTAINER_OF(listener, struct gateway_edge, secure);
    edge->secure_open = false;
    gw_edge_check_end(edge);
}

static void drain_over(struct loop_timer *timer)
{
    struct gateway_edge *edge = CONTAINER_OF(timer, struct gateway_edge, drain);
    edge->patient = false;
    LIST_FOREACH_ENTRY_SAFE (struct gw_client, client, &edge->clients, link) {
        if (edge->awaits_calls && client->peer.call != NULL) {
            gw_client_close_idle(client);
        } else {
            gw_client_stop(client);
        }
    }
}

/* The routes of a retired edge no longer change, so later requests belong to the new
 * process. Requests in progress keep the rest of the drain period. */
static void close_idle_clients(struct loop_timer *timer)
{
    struct gateway_edge *edge = CONTAINER_OF(timer, struct gateway_edge, drain);
    edge->patient = false;
    loop_timer_set(edge->loop, timer, edge->drain_until, drain_over);
    LIST_FOREACH_ENTRY_SAFE (struct gw_client, client, &edge->clients, link) {
        gw_client_close_idle(client);
    }
}

void gateway_edge_await_calls(struct gateway_edge *edge)
{
    edge->awaits_calls = true;
}

static void begin_stop(struct gateway_edge *edge, clk_ns patience, void (*on_stopped)(void *self),
                       void *self)
{
    CHECK(!edge->stopping && on_stopped != NULL);
    edge->stopping = true;
    edge->on_stopped = on_stopped;
    edge->on_stopped_self = self;
    loop_timer_set(edge->loop, &edge->drain, loop_now(edge->loop) + patience, drain_over);
    gateway_edge_set_waker(edge, NULL, NULL);
    gw_mirror_stop(edge);
    gw_names_stop(edge);
}

void gateway_edge_retire(struct gateway_edge *edge, clk_ns patience, void (*on_stopped)(void *self),
                         void *self)
{
    begin_stop(edge, patience, on_stopped, self);
    edge->patient = true;
    if (patience > RETIRED_IDLE_MAX) {
        edge->drain_until = loop_now(edge->loop) + patience;
        loop_timer_after(edge->loop, &edge->drain, RETIRED_IDLE_MAX, close_idle_clients);
    }
    gw_ports_stop(edge, true);
    if (edge->listener_open) {
        tcp_listener_yield(&edge->listener, edge_on_listener_closed);
    }
    if (edge->public_open) {
        tcp_listener_yield(&edge->public_listener, edge_on_public_closed);
    }
    if (edge->secure_open) {
        tcp_listener_yield(&edge->secure, edge_on_secure_closed);
    }
    gw_edge_check_end(edge);
}

void gateway_edge_stop(struct gateway_edge *edge, void (*on_stopped)(void *self), void *self)
{
    begin_stop(edge, edge->limits.drain_timeout, on_stopped, self);
    gw_ports_stop(edge, false);
    LIST_FOREACH_SAFE (link, after, &edge->clients) {
        gw_client_close_idle(CONTAINER_OF(link, struct gw_client, link));
    }
    gw_upstream_close_all_idle(edge);
    if (edge->listener_open) {
        tcp_listener_close(&edge->listener, edge_on_listener_closed);
    }
    if (edge->public_open) {
        tcp_listener_close(&edge->public_listener, edge_on_public_closed);
    }
    if (edge->secure_open) {
        tcp_listener_close(&edge->secure, edge_on_secure_closed);
    }
    gw_edge_check_end(edge);
}

void gateway_edge_learned(struct gateway_edge *edge)
{
    edge->learning = false;
}

/* --- clock --- */

struct bytes gw_edge_date(struct gateway_edge *edge)
{
    uint64_t now_s = loop_wall_ms(edge->loop) / 1000;
    if (edge->date_s != now_s) {
        edge->date_s = now_s;
        http1_format_date(now_s, edge->date);
    }
    return bytes_of(edge->date, sizeof(edge->date));
}
