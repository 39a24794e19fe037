/* Defines the reverse proxy of one event loop: all gateway state that one edge thread owns.
 *
 * The proxy knows nothing about the cluster. Its tables are set through functions: gateway_tables.c
 * fills them from the node's state, and tests and benchmarks fill them directly. The listener,
 * tables, connection pools, buffers, counters and log belong to one loop and its thread. There are
 * no locks, no sharing and, after warm-up, no allocation per request.
 *
 * Invariants:
 *   1. A request goes upstream only after its whole head was parsed and routed. The head is rebuilt
 *      from the parsed parts and the body is re-framed; the same holds for the response.
 *   2. A request is sent a second time only if no byte of its body was consumed from the client and
 *      the first instance cannot have acted on it, or if acting twice is harmless (RFC 9110 section
 *      9.2.2).
 *   3. HTTP/1 responses are sent in request order: a connection has one request in progress.
 *   4. The memory of a connection is bounded: one head, and a limited part of a body per direction.
 *      An idle connection holds no buffer. */
#ifndef PROXY_STATE_EDGE_H
#define PROXY_STATE_EDGE_H

#include "counts/counts.h"
#include "http1/http1.h"
#include "loop/loop.h"
#include "net/net.h"

struct conn;
struct gateway_edge;
struct gateway_log;
struct gateway_series;
struct handover;
struct metrics_set;
struct tls_context;
struct traffic_table;

/* Timeouts and limits for a whole edge thread. Times are in nanoseconds of the loop's clock. */
struct gateway_limits {
    clk_ns body_timeout;       /* maximum time without body progress, in either direction */
    clk_ns tunnel_timeout;     /* maximum time without a byte on a WebSocket, in either direction */
    clk_ns header_timeout;     /* maximum time from a head's first byte to its end */
    clk_ns continue_timeout;   /* wait for an instance to send 100 (Continue) */
    clk_ns keep_alive_timeout; /* maximum idle time of a client connection */
    clk_ns upstream_idle_timeout; /* maximum idle time of a pooled upstream connection */
    /* When a client keeps sending after its final response: the time without input after which the
     * connection is closed. */
    clk_ns linger_timeout;
    clk_ns linger_max;      /* maximum total time to discard input before closing */
    clk_ns drain_timeout;   /* time for requests in progress to finish at shutdown */
    uint32_t clients_max;   /* client connections; further clients are rejected with `overload` */
    uint32_t upstreams_max; /* connections per endpoint */
    /* connections to all endpoints together, including idle connections */
    uint32_t upstreams_all_max;
    uint32_t upstreams_idle_max; /* connections per endpoint that may stay idle for over a second */
    uint32_t buffers_max;        /* 16 KiB send buffers, for all connections together */
    /* Memory budget in bytes for partly received heads, buffered request bodies and copies of
     * bodies. It applies per node, not per edge thread. */
    size_t held_max;
    struct http1_limits http1;
};

extern const struct gateway_limits GATEWAY_LIMITS_DEFAULT;

/* How the gateway treats its peers. Each list is NULL, or a borrowed text that net_set_parse
 * accepts. */
struct gateway_trusted_peers {
    const char *proxies; /* peers whose connections begin with the PROXY protocol */
    /* Peers whose X-Forwarded-Proto header is trusted. They never count as local clients. */
    const char *tls_proxies;
    /* Proxies that are trusted for all forwarding headers, including the client address. They never
     * count as local clients. */
    const char *trusted;
    const char *callers; /* clients that may address services by name, besides loopback */
    /* The TLS listener requires a client certificate, so plain HTTP must not bypass it. */
    bool need_certificates;
};

/* Decides whether the client on `conn`, which may address services by name, may call `service`. */
struct gateway_call_check {
    bool (*allows)(void *self, const struct conn *conn, struct bytes service); /* NULL allows all */
    /* Returns true if `allows` may not recognize the client yet. The request then waits until the
     * next call of gw_auth_resume_callers. NULL only if `allows` is. */
    bool (*must_wait)(void *self, const struct conn *conn);
    void *self;
};

struct gateway_edge_cfg {
    struct loop *loop;                   /* borrowed until gateway_edge_free */
    const struct gateway_limits *limits; /* copied; NULL selects the defaults */
    struct gateway_log *log;             /* the access log, borrowed; NULL for no log */
    /* The node's shared metric series, borrowed. If NULL, the edge thread creates its own. */
    struct gateway_series *series;
    /* Bytes that all edge threads count against `held_max`; borrowed. NULL if this is the only edge
     * thread. */
    _Atomic size_t *node_held;
    uint32_t number; /* number of this edge thread, used as a metric label */
    struct gateway_trusted_peers peers;
    bool is_public; /* the TLS listener treats loopback clients like the public listener does */
    /* Path prefix of the form "/.KEY/". Clients that may address services by name can put the
     * service name after this prefix. Borrowed; empty disables the feature. */
    struct bytes naming_path;
    struct gateway_call_check call_check;
    /* TLS context for upstream connections, from tls_context_trust; borrowed. NULL if no service
     * uses TLS. */
    struct tls_context *trust;
    /* Number of edge threads on the node; 0 means 1. Limits are per node, and each edge thread gets
     * an equal part. */
    uint32_t edges;
    bool learning; /* the tables are incomplete until gateway_edge_learned() is called */
};

/* Creates the proxy for one loop; the caller owns it. Call on the loop's thread, or before the
 * loop's first iteration. */
struct gateway_edge *gateway_edge_new(const struct gateway_edge_cfg *cfg);
/* Frees the proxy. Call after `on_stopped`, or if the proxy never listened. Accepts NULL. */
void gateway_edge_free(struct gateway_edge *edge);

/* Opens the plain HTTP listener; call at most once. Set `reuse_port` if several edge threads share
 * the address. Returns the errors of tcp_listen. */
ERR_CHECKED enum err gateway_edge_listen(struct gateway_edge *edge, const struct net_addr *addr,
                                         bool reuse_port, struct err_note *note);
/* Opens a second plain listener, which several edge threads may share. Its loopback clients cannot
 * address services by name, because they may be tunnels that carry outside requests. */
ERR_CHECKED enum err gateway_edge_listen_public(struct gateway_edge *edge,
                                                const struct net_addr *addr, struct err_note *note);
/* Opens the TLS listener. `tls` is borrowed until gateway_edge_free. */
ERR_CHECKED enum err gateway_edge_listen_tls(struct gateway_edge *edge, const struct net_addr *addr,
                                             struct tls_context *tls, bool reuse_port,
                                             struct err_note *note);
/* Takes over a connection from one service to another, which the router has accepted. */
void gateway_edge_accept_call(struct gateway_edge *edge, const struct handover *handover);
/* Returns the address to which the plain listener is bound. */
struct net_addr gateway_edge_addr(const struct gateway_edge *edge);

/* Stops accepting connections, lets requests in progress finish (for at most `drain_timeout`), and
 * closes everything. `on_stopped` is called last and may free `edge`. Call only once. */
void gateway_edge_stop(struct gateway_edge *edge, void (*on_stopped)(void *self), void *self);
/* Stops like gateway_edge_stop, for the case that another process has taken over the address. No
 * client should find that a connection it has just used is closed. Idle clients therefore stay
 * connected until their next response tells them to close, but for at most 5 s. After `patience`,
 * all remaining connections are closed. */
void gateway_edge_retire(struct gateway_edge *edge, clk_ns patience, void (*on_stopped)(void *self),
                         void *self);
/* Exempts the calls between services that are in progress from `patience`. Call it before
 * gateway_edge_retire. */
void gateway_edge_await_calls(struct gateway_edge *edge);

/* --- tables --- */

/* Describes an instance of a service. An instance with neither an address nor a host name cannot
 * receive requests; it is only counted as unusable. */
struct gateway_endpoint_def {
    struct bytes id; /* the instance keeps its connections while its ID and address are unchanged */
    uint32_t apart;  /* distinguishes instances that have the same ID */
    struct net_addr addr;
    /* Alternative address, tried when connecting to `addr` fails, and preferred from then on if it
     * works. Empty if there is no alternative. */
    struct net_addr other;
    struct bytes host; /* host name to resolve and keep up to date; if empty, `addr` is used */
    uint16_t port;     /* the port to use with `host` */
    bool down;         /* health checks fail: the instance stays known but gets no requests */
    uint32_t weight;   /* for BALANCE_WEIGHTED; 0 means 1 */
    bool speaks_h2;    /* the instance gets HTTP/2, whatever the policy says */
    bool accepts_grpc; /* the instance gets gRPC requests over HTTP/2, whatever the policy says */
    bool speaks_tls;   /* HTTP requests use TLS, unless the policy turns TLS off */
    /* The name that the certificate must match if `host` is empty. If this is empty too, the
     * certificate must match the address. */
    struct bytes tls_name;
    uint32_t release; /* release number if the service is deployed; otherwise 0 */
    /* If a deployed process has registered this instance itself: the gateway_deployed_key of its
     * deployed instance. Otherwise 0. */
    uint64_t deployed_key;
};

/* A reference-counted routing table that several edge threads share. */
struct gateway_table {
    struct traffic_table *traffic;
    struct gateway_tls_hosts *hosts; /* owned; NULL if no host has a certificate or waits for one */
    _Atomic uint32_t refs;           /* held by edge threads */
};

/* Wraps `traffic` and takes ownership of it. `refs` is the initial reference count. */
struct gateway_table *gateway_table_new(struct traffic_table *traffic, uint32_t refs);
/* Drops a reference, and frees the table with the last reference. May be called on any thread.
 * Accepts NULL. */
void gateway_table_unref(struct gateway_table *table);
/* Installs a new routing table, taking over one of its references. Requests that are already routed
 * are not affected. */
void gateway_edge_set_table(struct gateway_edge *edge, struct gateway_table *table);
/* Returns the newest routing table, which is valid until the next table is set. */
const struct traffic_table *gateway_edge_traffic(const struct gateway_edge *edge);
/* Replaces the endpoints of a service; the definitions are copied. `name` must be in lower case.
 * Requests in progress to removed endpoints run to completion. If there are no endpoints, requests
 * are rejected with `no_endpoint`. */
void gateway_edge_set_service(struct gateway_edge *edge, struct bytes name,
                              const struct gateway_endpoint_def *endpoints, size_t count);
/* Adds or updates one instance of a service. The other instances are unchanged and do not add to
 * the cost of the call. */
void gateway_edge_set_instance(struct gateway_edge *edge, struct bytes name,
                               const struct gateway_endpoint_def *def);
/* Removes one instance of a service. Does nothing if the instance is unknown. */
void gateway_edge_drop_instance(struct gateway_edge *edge, struct bytes name, struct bytes id,
                                uint32_t apart);
/* Returns how many instances of the service cannot receive requests because they lack a usable
 * address or port. */
size_t gateway_edge_unusable(struct gateway_edge *edge, struct bytes name);
/* Records whether the instances that the service uses are only a last resort. */
void gateway_edge_set_last_resort(struct gateway_edge *edge, struct bytes name,
                                  bool is_last_resort);
/* Returns whether the service is deployed, and has either no instance in use or a last resort. */
bool gateway_edge_lacks_healthy(struct gateway_edge *edge, struct bytes name);
/* Removes a service that is no longer registered; does nothing if it is unknown. A deployed service
 * stays known, without instances. */
void gateway_edge_drop_service(struct gateway_edge *edge, struct bytes name);
/* Drops every service for which `keep` returns false. */
void gateway_edge_sweep_services(struct gateway_edge *edge,
                                 bool (*keep)(void *context, struct bytes name), void *context);

/* --- deployed services --- */

/* The timeouts that a release sets in its service file; 0 leaves a timeout to the policy. */
struct gateway_release_timeouts {
    clk_ns timeout;
    clk_ns try_timeout;
    clk_ns idle_timeout;
    clk_ns tunnel_timeout;
    clk_ns body_timeout;
};

/* The gateway settings of a service that the fleet (the deployment subsystem) runs. */
struct gateway_deployed_service_settings {
    /* The instances of release `weighted` get `share` thousandths of the requests, and all other
     * instances get the rest. If one side has no healthy instance, the other side gets its share.
     * If `weighted` is 0, all instances are treated alike. */
    uint32_t weighted;
    uint32_t share;
    /* The release on trial. While another release has a healthy instance, failures of this release
     * do not count toward the service's circuit breaker. */
    uint32_t candidate;
    /* While no instance is healthy, up to `held` requests wait on the node, each for at most
     * `hold`. */
    uint32_t held;
    clk_ns hold;
    bool is_sticky; /* a browser stays with the candidate, or with the other releases */
    bool is_static; /* a static site: a file that one release lacks is requested from another */
    bool is_second_edition; /* of the newest release's service file */
    bool has_timeouts;      /* false if `timeouts` is all zeroes */
    /* The timeouts of the stable release and of the candidate. The longer of the two applies. */
    struct gateway_release_timeouts timeouts[2];
};

/* Marks the service as deployed, which makes it known even if it is not registered. `deployment` is
 * copied. */
void gateway_edge_set_deployment(struct gateway_edge *edge, struct bytes name,
                                 const struct gateway_deployed_service_settings *deployment);
/* Clears the deployment of every service for which `keep` returns false. These services stay known
 * until they are dropped. */
void gateway_edge_sweep_deployments(struct gateway_edge *edge,
                                    bool (*keep)(void *context, struct bytes name), void *context);
/* Sets the callback that reports that a request is held (waiting for a service's first instance);
 * gateway_edge_collect_counts gives the details. `wake` is called at most once a second per service
 * while that service has no healthy instance. If `wake` is NULL, as it is initially and after a
 * stop, no new instance can be expected and requests are not held. */
void gateway_edge_set_waker(struct gateway_edge *edge, void (*wake)(void *self), void *self);
/* Returns whether any request is waiting for the first instance of a deployed service. */
bool gateway_edge_holds(const struct gateway_edge *edge);
/* Calls `visit` with the request counts since the last call, for each release that had any
 * activity. */
void gateway_edge_collect_counts(struct gateway_edge *edge, counts_visit_fn *visit, void *context);
/* Returns whether a deployed instance with this ID is still in the tables or still has a request in
 * progress. */
bool gateway_edge_uses_instance(const struct gateway_edge *edge, struct bytes id);
/* Reports the instances that have responded, or have become overdue, since the last call. */
void gateway_edge_collect_activity(struct gateway_edge *edge, instance_activity_fn *visit,
                                   void *context);

/* ---- sharing state with other edge threads --------------------------------------------------- */

enum {
    GATEWAY_NODES_MAX = 256, /* exclusive upper bounds for node numbers and edge thread numbers */
    GATEWAY_EDGES_MAX = 16
};

/* The kinds of state that edge threads broadcast to each other. */
enum gateway_topic {
    GATEWAY_ON_BREAKERS,
    GATEWAY_ON_RATES
};

/* The interface through which an edge thread broadcasts its circuit breaker and rate limit state.
 * The other edge threads receive the state through gateway_edge_hear. */
struct gateway_voice {
    void *self;
    /* Publishes `value` under `key`, replacing the previous value. An empty value withdraws the
     * key. Both slices are borrowed. */
    void (*say)(void *self, enum gateway_topic topic, struct bytes key, struct bytes value);
    uint32_t node; /* `node` and `edge` identify the sending edge thread */
    uint32_t edge;
};

/* Sets the broadcast interface, which is copied. Call before the first request. If `voice->say` is
 * NULL, broadcasting stops. */
void gateway_edge_set_voice(struct gateway_edge *edge, const struct gateway_voice *voice);

struct gateway_word {
    enum gateway_topic topic;
    uint32_t node;
    uint32_t edge;
    struct bytes key;
    struct bytes value;
    clk_ns age; /* time since the value was published */
};

/* Delivers the current broadcasts of the other edge threads. Call gateway_edge_hear for each value,
 * grouped by node, and then gateway_edge_heard once. */
void gateway_edge_hear(struct gateway_edge *edge, const struct gateway_word *word);
void gateway_edge_heard(struct gateway_edge *edge);

/* Marks the tables as complete. Until this call, requests for an unknown route, service or endpoint
 * are rejected with `starting`. */
void gateway_edge_learned(struct gateway_edge *edge);

/* ---- statistics ------------------------------------------------------------------------------ */

/* Statistics of one edge thread. The counters run from its start. */
struct gateway_stats {
    uint64_t requests;
    uint64_t refused; /* requests that the gateway rejected or aborted */
    uint64_t retries;
    uint64_t connects;
    uint64_t reuses;
    size_t clients;   /* open client connections */
    size_t upstreams; /* open upstream connections */
    size_t upstreams_idle;
    size_t buffers; /* send buffers in use */
    size_t buffers_peak;
    size_t held; /* buffered bytes; see gateway_limits.held_max */
};

struct gateway_stats gateway_edge_stats(const struct gateway_edge *edge);
/* Adds the edge thread's metrics to `set`, including its metric series if they are not shared with
 * the node. The metrics live as long as `edge`. */
void gateway_edge_add_metrics(struct gateway_edge *edge, struct metrics_set *set);

#endif
