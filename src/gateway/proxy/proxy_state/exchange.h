/* Defines an exchange: one request and its response, from the complete request head to the end of
 * the response.
 *
 * Its phases:
 *
 *   ROUTING --> CONNECTING --> WAITING --response head--> ANSWERING --> freed
 *      |           ^   |          |
 *      +-> QUEUED -+   +----------+--> PAUSING --> CONNECTING   another attempt
 *      +-> HELD ---+                      +--> HELD             the last instance is gone
 *
 * A request with a body of unknown length may go from ROUTING to BUFFERING and back. */
#ifndef PROXY_STATE_EXCHANGE_H
#define PROXY_STATE_EXCHANGE_H

#include "breaker/breaker.h"
#include "grpc/grpc_call.h"
#include "http1/http1_body.h"
#include "limit/limit.h"
#include "net/net.h"
#include "proxy_state/upcalls.h"
#include "traffic/traffic_table.h"

struct gateway_edge;
struct gw_auth_waiter;
struct gw_downstream;
struct gw_endpoint;
struct gw_gzip;
struct gw_identity;
struct gw_kept;
struct gw_release_request_meter;
struct gw_out;
struct auth_set;
struct gw_partial;
struct gw_tcp_port;
struct gw_service;
struct gw_table;
struct gw_upstream;
struct http1_head;

/* The parts of a request that route matching uses. */
struct gw_asked {
    const struct http1_head *head;
    const uint8_t *data;
    struct bytes path; /* normalized */
    /* For a CORS preflight: assume that the real request has the headers that preflights do not
     * announce, such as Cookie. */
    bool guess;
    bool by_tls; /* the client used HTTPS */
    /* The conditions of routes never see identity headers, and see forwarding headers only from a
     * trusted proxy. */
    const struct auth_set *auth_set;
    bool sees_forwarding;
    bool sees_proto; /* X-Forwarded-Proto */
};

/* Records whether the client has been sent 100 (Continue), and by which party. */
enum gw_100_continue_state {
    GW_CONTINUED_NOT,
    GW_CONTINUED_BY_INSTANCE,
    GW_CONTINUED_BY_US
};

/* Which releases of a deployed service a browser's request belongs to during a rollout. */
enum gw_sticky_rollout_release {
    GW_AFFINITY_NONE,
    GW_AFFINITY_OLD,
    GW_AFFINITY_CANDIDATE
};

/* The contents of the cookie that keeps a browser with one release. */
struct gw_release_cookie {
    uint32_t candidate; /* the release being rolled out; 0 if there is no cookie */
    uint16_t bucket;    /* 0 to 999; the browser moves when the candidate's share exceeds it */
    /* enum gw_sticky_rollout_release: where the browser's last page came from */
    uint8_t affinity;
};

enum gw_phase {
    GW_ROUTING,
    GW_BUFFERING, /* reading a request body of unknown length before an instance is chosen */
    GW_QUEUED,    /* waiting for capacity at a busy service */
    GW_HELD,      /* waiting for the first instance of a deployed service */
    GW_PAUSING,   /* backing off before another attempt, or waiting for a probe */
    GW_CONNECTING,
    GW_WAITING,
    GW_ANSWERING
};

/* One request and its response. It belongs to the edge thread of its client connection. */
struct gw_exchange {
    struct gateway_edge *edge;
    struct gw_downstream *downstream;
    struct gw_upstream *upstream;
    struct gw_endpoint *endpoint; /* endpoint of the current or last attempt; holds a reference */
    struct gw_service *service;   /* holds a reference */
    /* service whose circuit breaker guards the request; holds a reference */
    struct gw_service *judge;
    /* routing table that `match` and `traffic` point into; holds a reference */
    struct gw_table *table;
    /* `match.rule` is NULL if the client addressed the service by name */
    struct traffic_match match;
    /* The route whose `auth` and address lists are applied, or NULL. It is not `match.rule` if the
     * request could reach a resource that another route protects. */
    const struct traffic_rule *guard;
    /* the policy that applies; set together with `service` */
    const struct traffic_service *traffic;
    struct gw_out *request;     /* the rebuilt request head, kept after it is sent */
    struct gw_partial *partial; /* a partly received response head */
    struct gw_gzip *gzip;       /* compressor of the response; NULL if not compressing */
    struct buf *copied;         /* the request body so far, for mirrors; NULL if not mirrored */
    uint32_t mirrors;           /* bit mask of the route's mirrors that get a copy */
    /* Per-release counters in which the request counts as in flight. NULL if the service is not
     * deployed. */
    struct gw_release_request_meter *meter;
    /* the TCP port whose limit counts this connection, or NULL */
    struct gw_tcp_port *port;
    struct gw_identity *identity;     /* what the route's policy has verified; holds a reference */
    struct gw_identity *awaited;      /* the result of a wait, until the request is routed again */
    struct gw_auth_waiter *auth_wait; /* NULL unless GW_ROUTING waits to know the client */
    struct bytes challenge; /* the value of WWW-Authenticate during a rejection, or empty */
    struct http1_body answer;
    clk_ns timeout; /* from the route or the policy; CLK_NEVER for no timeout */
    clk_ns try_timeout;
    clk_ns idle_timeout; /* 0 if not configured; see gw_idle_timeout */
    clk_ns tunnel_timeout;
    clk_ns body_timeout;
    clk_ns deadline;  /* when a gRPC call's grpc-timeout is over; 0 if it has none */
    clk_ns head_took; /* if `verdict_due`: how long the instance took to send its response head */
    uint32_t retries_max;
    uint32_t long_lived_seen; /* GW_QUEUED: value of gw_service.long_lived at the time `progress` */
    struct gw_kept *kept;     /* copy of the request body for retries, or NULL */
    uint64_t balance_key;     /* hash key for BALANCE_HASH */
    uint64_t stuck_to;        /* balance_node.id of the instance in the sticky cookie, or 0 */
    /* For a page load during a rollout, the browser's cookie. Its `affinity` is GW_AFFINITY_NONE if
     * the cookie is new. */
    struct gw_release_cookie page;
    /* The release to ask because another release of a static site has responded with 404; or 0. */
    uint32_t other_release;
    struct breaker_pass service_pass;
    struct breaker_pass endpoint_pass;
    struct bulkhead_wait wait;
    struct list probe_link; /* in endpoint->awaiting_probe; valid only if `awaits_probe` */
    clk_ns since;           /* when the request's first byte arrived */
    clk_ns progress;        /* time of the last progress; timeouts count from here */
    /* When a retry is due: the end of the backoff in GW_PAUSING, or the time for Retry-After if the
     * request was rate-limited. In GW_BUFFERING, when `buffer: auto` starts to stream. For a gRPC
     * call in GW_WAITING: when it becomes long-lived. For HTTP/1.1 in GW_WAITING: when the
     * instance's machine must have acknowledged the request. */
    clk_ns go_on_at;
    /* Deadline for waiting in GW_HELD; it is not extended if the request is held again. 0 if never
     * held. */
    clk_ns held_until;
    clk_ns held_for;      /* total time spent in GW_HELD, for any service */
    clk_ns answered;      /* when the instance's response head was forwarded; 0 before that */
    clk_ns upstream_time; /* time spent waiting for instances, over all attempts */
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t body_fresh; /* request body bytes received since `progress` */
    /* Request details for the access log. They point into the rebuilt request head once that
     * exists. */
    struct bytes method;
    struct bytes host;
    /* the host that the client requested, even if a proxy in front changed Host */
    struct bytes named_host;
    struct bytes path;
    struct bytes request_id;
    struct bytes trace_id;
    struct bytes service_name;
    struct bytes ip;         /* client address as text: the peer's address, or `forwarded_ip` */
    struct bytes none_match; /* If-None-Match; set only if the route compresses */
    /* Allowed CORS origin, pointing into the route's configuration. If empty, no origin is
     * allowed. */
    struct bytes origin;
    struct http1_limits body_limits; /* parser limits, used if the route sets `body_max` */
    const char *reason;              /* stable reason code of a rejection or abort, or NULL */
    uint16_t status;
    uint16_t attempts; /* attempts made so far */
    uint16_t detours;  /* attempts at further addresses of a host name; not counted as retries */
    uint8_t phase;     /* enum gw_phase */
    uint8_t affinity;  /* enum gw_sticky_rollout_release */
    uint8_t caller; /* for a request without a route: its number among the callers of `service` */
    /* retries so far, limited by `retries_max` and the service's retry budget */
    uint8_t retries_taken;
    uint8_t knocks;  /* connections refused by instances of a deployed service */
    uint8_t stalls;  /* GW_QUEUED: consecutive wait periods in which the service made no progress */
    uint8_t interim; /* 1xx responses received so far */
    /* Address family of the endpoint's alternative address if this attempt connects to that
     * address; otherwise 0. */
    uint8_t elsewhere;
    uint8_t buffering;     /* enum policy_body_buffering; set for chunked requests only */
    bool buffer_due;       /* the body is to be buffered before the request enters its service */
    bool retries_timeouts; /* see policy.retries_timeouts */
    uint8_t grpc_status;   /* enum grpc_status, if `has_grpc_status` */
    bool has_grpc_status;
    bool grpc;             /* the request is a gRPC call */
    bool multiplexed;      /* this attempt uses HTTP/2 */
    bool verdict_due;      /* the breakers get this attempt's result when the call ends */
    bool awaited_keys;     /* the request has waited for the keys of a token's issuer */
    bool awaited_caller;   /* the request has waited for the client to be recognized */
    bool rate_taken;       /* the request has been counted against the route's rate limit */
    bool guard_rate_taken; /* the same for the rate limit of `guard` */
    bool awaits_probe;     /* GW_PAUSING: `endpoint` is chosen, but is being probed */
    bool is_socket_io;     /* the request is balanced by BALANCE_CFG_SOCKET_IO */
    bool takes_detour;     /* the next attempt goes to the next address of the same host name */
    bool retries_spent;    /* a retry was needed, but the retry budget was exhausted */
    bool fallen;           /* the request was passed to the route's fallback service */
    bool entered;          /* counts toward the service's limit of requests in flight */
    bool long_lived;       /* the response is still open but no longer counts toward that limit */
    bool event_stream;     /* see gw_is_event_stream */
    bool keep_alive;       /* the client connection may be reused afterwards */
    bool http10;
    bool ip_unknown; /* `ip` may be a proxy's address, so it must not decide on access */
    bool inside;     /* the client may address services by name */
    bool is_direct;  /* see struct gw_call */
    bool by_tls;     /* the client used HTTPS */
    bool proxied;    /* the client uses the gateway as a forward proxy: it sent an absolute URL */
    bool head_only;  /* the method is HEAD */
    bool idempotent;
    bool expect_continue; /* the client may wait for 100 (Continue) before sending the body */
    uint8_t continued;    /* enum gw_100_continue_state */
    bool copy_cut;        /* the body was too large to copy for mirrors */
    bool te_trailers;     /* the client accepts trailers */
    bool takes_html;      /* the client accepts a custom error page; set only if there are any */
    bool takes_gzip;      /* the client accepts gzip, and the route enables it */
    bool gzip_varies;     /* the response depends on Accept-Encoding */
    bool gzip_said;       /* the response head announces gzip encoding */
    bool tcp;             /* a connection to a TCP port, not an HTTP request */
    bool upgrade;         /* the client requests a WebSocket */
    bool tunnel;          /* the WebSocket is established */
    bool chunked_request; /* the body is sent to the upstream in chunks */
    bool chunked_answer;  /* the body is sent to the client in chunks */
    /* closing the connection ends the response: HTTP/1.0 client and no length */
    bool close_marks_end;
    bool answer_keep_alive; /* the upstream connection may be reused afterwards */
    bool body_taken;        /* a byte of the request's body was consumed */
    bool lent; /* this attempt probes an ejected instance instead of the client's usual instance */
    bool reused;        /* this attempt runs on a pooled connection */
    bool head_unsent;   /* sending the request head failed before any of the body was consumed */
    bool send_failed;   /* a send to the upstream failed; the rest of the body is dropped */
    bool answer_begun;  /* a byte of the response head was forwarded */
    bool got_bytes;     /* the upstream has sent bytes in this attempt */
    bool trace_is_ours; /* the request had no trace, so the gateway started one */
    bool sampled;       /* the trace's "sampled" flag */
    uint16_t lot; /* random, below 1000; the request is in each logged or sampled share above it */
    char span_id[16];                   /* the gateway's own span, in hexadecimal */
    char parent_id[16];                 /* the client's span; unset if `trace_is_ours` */
    char id_text[32];                   /* storage for a generated request ID, trace ID, or both */
    char forwarded_ip[NET_IP_TEXT_MAX]; /* client address as reported by a trusted proxy */
};

static inline const struct balance_cfg *gw_exchange_balance(const struct gw_exchange *ex)
{
    return ex->is_socket_io ? &BALANCE_CFG_SOCKET_IO : &ex->traffic->policy.balance;
}

/* Returns the HTTP status that describes the result. A gRPC call has status 200 even if it has
 * failed. */
static inline uint16_t gw_exchange_outcome(const struct gw_exchange *ex)
{
    /* Any visitor can call an unknown method, but another service has lost one that it needs. */
    if (ex->has_grpc_status && ex->is_direct && ex->grpc_status == GRPC_UNIMPLEMENTED) {
        return 500;
    }
    return ex->has_grpc_status ? grpc_status_to_http(ex->grpc_status) : ex->status;
}

#endif
