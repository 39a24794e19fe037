/* Defines the proxy state of one edge thread: the clients, connections, tables and counters of one
 * loop.
 *
 * Only the proxy's own modules access this state; other code uses edge.h. The main types:
 *
 *   gw_client    a client connection; with HTTP/1, at most one exchange at a time
 *   gw_exchange  one request and its response, from the complete request head to the response end
 *   gw_upstream  a connection to an endpoint; serves one exchange, or is idle in a pool
 *   gw_endpoint  a service instance as the gateway sees it; reference-counted
 *   gw_service   a service and its current endpoints; reference-counted
 *   gw_out, gw_flow   outgoing bytes */
#ifndef PROXY_STATE_STATE_H
#define PROXY_STATE_STATE_H

#include "breaker/breaker.h"
#include "http/http_client.h"
#include "http1/http1_head.h"
#include "http1/http1_write.h"
#include "limit/limit.h"
#include "list/list.h"
#include "map/ip_set.h"
#include "map/map.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "proxy_state/edge.h"
#include "proxy_state/reason.h"
#include "proxy_state/upcalls.h"

struct gateway_ports;
struct gateway_readiness;
struct auth_set;
struct gateway_series;
struct gw_auth_thread_state;
struct gw_page;
struct gw_rate_ear;
struct gw_http2_request_head;
struct gw_table;
struct gw_tally;
struct loop;
struct resolver;
struct tls_context;

/* The access log of one edge thread. */
struct gw_log {
    struct gateway_log *to; /* the shared log; NULL if logging is off */
    struct gw_page *page;   /* the page being filled, or NULL */
    struct loop_timer timer;
    struct buf quoted; /* the escaped texts of the current entry */
};

/* The metrics of one edge thread. */
struct gw_metrics {
    struct metric_counter requests;
    struct metric_counter reasons[GATEWAY_REASON_COUNT];
    struct metric_counter malformed[HTTP1_REASON_COUNT];
    struct metric_counter bytes_in;
    struct metric_counter bytes_out;
    struct metric_counter retries;
    struct metric_counter connects;
    struct metric_counter reuses;
    /* indexed by scope, kind of change and cause */
    struct metric_counter breaker_changes[2][BREAKER_CAPPED][BREAKER_CAUSES];
    struct metric_counter ejections_refused;
    struct metric_counter probes[2]; /* breaker probes: [0] failed, [1] successful */
    struct metric_counter panics;
    struct metric_counter retries_spent;
    struct metric_counter mirrored;
    struct metric_counter mirrors_lost;
    struct metric_gauge clients;
    struct metric_gauge upstreams;
    struct metric_gauge upstreams_idle;
    struct metric_entry *entries;
    char (*labels)[80];
};

/* The proxy of one edge thread. */
struct gateway_edge {
    struct loop *loop;
    struct gateway_limits limits;
    uint32_t number;
    struct ip_set proxies;
    struct ip_set tls_proxies;
    struct ip_set trusted;
    struct ip_set trusted_addresses; /* the entries of `trusted` that are not networks */
    struct ip_set callers;
    bool needs_certificates; /* see struct gateway_trusted_peers */
    struct bytes naming_path;
    struct gateway_call_check call_check;
    struct list unknown_callers; /* each struct gw_auth_waiter that waits for `call_check` */
    size_t auth_waits;           /* number of all struct gw_auth_waiter */
    uint32_t edges;              /* number of edge threads on the node */
    struct http1_head head;      /* scratch space for heads that arrive in one piece, as most do */
    uint8_t path[HTTP1_START_LINE_MAX]; /* scratch space for normalizing a request's path */
    struct gw_table *table;
    const struct auth_set *auth_set;   /* the authentication policies of `table` */
    bool has_guards;                   /* a route of `table` is protected */
    struct gw_auth_thread_state *auth; /* NULL until there is a policy */
    clk_ns keepalive_timeout;          /* idle timeout of a client that has sent no request yet */
    clk_ns header_timeout;
    uint32_t hsts_s; /* max-age of Strict-Transport-Security; 0 for no such header */
    struct map services;
    struct map released;       /* every struct gw_endpoint of a deployed process, even if removed */
    struct list counting;      /* each struct gw_service that has per-release counters */
    struct map names;          /* struct gw_resolved_host */
    struct resolver *resolver; /* NULL until the first host name lookup */
    struct hash_seed seed;
    struct list clients;
    struct list upstreams;
    struct list idle;
    struct list multiplexes; /* HTTP/2 connections to instances */
    size_t client_count;
    size_t call_count; /* the clients that are calls between services; they have their own limit */
    size_t stream_count; /* open HTTP/2 streams */
    size_t upstream_count;
    size_t idle_count;
    struct pool client_pool;
    struct pool exchange_pool;
    struct pool upstream_pool;
    struct pool out_pool;
    struct pool small_pool;
    struct pool h2_blocks[4]; /* memory for HTTP/2 sessions, by size; see proxy_io/h2.c */
    /* kept with its buffers for the next request, or NULL */
    struct gw_http2_request_head *h2_spare_head;
    /* `limits.http1` for gRPC calls and direct calls, whose header names may contain underscores */
    struct http1_limits grpc_limits;
    size_t outs;
    size_t outs_peak;
    size_t held;        /* buffered bytes; see gw_hold */
    size_t held_shared; /* the part of `held` that is included in node_held */
    /* bytes buffered by all edge threads; NULL if this is the only one */
    _Atomic size_t *node_held;
    size_t gzips; /* number of responses being compressed */
    struct http_client copier;
    struct list copies; /* mirrored requests in progress */
    size_t copy_count;
    bool copier_open; /* `copier` has yet to finish closing during shutdown */
    struct loop_timer sweep;
    struct loop_timer drain;
    struct loop_call end;
    struct tcp_listener listener;
    struct tcp_listener public_listener;
    struct tcp_listener secure;
    struct gateway_ports *node_ports; /* NULL until gateway_edge_listen_tcp */
    struct list ports;                /* struct gw_tcp_port */
    size_t ports_open;                /* TCP ports whose sockets are open or closing */
    struct loop_timer ports_retry;
    struct tls_context *tls;   /* TLS context for clients of the `secure` listener */
    struct tls_context *trust; /* TLS context for upstream connections */
    bool listener_open;
    bool public_open;
    bool secure_open;
    bool is_public;     /* see gateway_edge_cfg */
    clk_ns drain_until; /* when a retired edge closes its remaining connections */
    bool stopping;
    bool learning;     /* the tables are still incomplete after startup */
    bool patient;      /* stopping, but idle clients may stay for a while */
    bool awaits_calls; /* stopping, but calls between services may take as long as they need */
    uint8_t date[HTTP1_DATE_LEN];
    uint64_t date_s;
    struct gateway_voice voice; /* broadcasts to other edge threads; disabled if `say` is NULL */
    struct list telling;        /* each struct gw_breaker that has state to broadcast */
    struct list hearing;
    struct loop_timer tell;
    uint32_t looks;           /* number of completed passes over other edge threads' broadcasts */
    struct limit_table rates; /* rate limit buckets, allocated on first use */
    clk_ns rates_told;
    /* last rate broadcast received, indexed by node and edge thread */
    struct gw_rate_ear *rate_ears;
    struct gw_log log;
    struct gw_metrics metrics;
    struct gateway_series *series;
    /* equals `series` if this edge thread owns it; otherwise NULL */
    struct gateway_series *own_series;
    struct gw_tally *tally; /* counters for all requests */
    struct loop_timer look; /* updates the gauges once a second */
    uint64_t requests_seen; /* request count at the last gauge update */
    uint64_t errors_seen;
    /* called when a request waits for an instance; NULL disables waiting */
    void (*wake)(void *self);
    void *wake_self;
    void (*on_stopped)(void *self);
    void *on_stopped_self;
    struct gateway_readiness *readiness; /* shared by the node's threads; NULL without a node */
};

#endif
