/* Defines the client side of one request, independent of the HTTP version: an HTTP/1 connection
 * (client.h) or one HTTP/2 stream. This interface is all that an exchange (a request and its
 * response) knows about its client.
 *
 *   wire --> protocol --> proxy_state/events.h --> exchange --> struct gw_client_protocol_ops -->
 *   wire */
#ifndef PROXY_IO_DOWNSTREAM_H
#define PROXY_IO_DOWNSTREAM_H

#include "clk/clk.h"
#include "http1/http1_body.h"
#include "net/net.h"
#include "proxy_io/out.h"

struct conn;
struct gateway_edge;
struct gw_downstream;
struct gw_exchange;
struct gw_identity;
struct gw_partial;
struct tls;

/* What the router has said about a connection from one service to another (ADR 0175). */
struct gw_call {
    /* The caller has used the service's name or port, and expects the service itself. Its requests
     * therefore pass unchanged and without timeouts. False for $NAME_URL. */
    bool is_direct;
    bool is_http2;
    struct bytes service;
    struct bytes caller;
    uint8_t names[];
};

/* Properties of the peer of a client connection, shared by all requests on that connection. */
struct gw_peer {
    bool busy;                /* the connection exceeds `clients_max` */
    bool inside;              /* the peer may address services by name */
    bool ends_tls;            /* the peer is a proxy whose X-Forwarded-Proto is trusted */
    bool trusted;             /* the peer is a proxy that is trusted to report client addresses */
    bool hides_client;        /* `ip` may be the address of a proxy, or is not an address */
    bool from_proxy_protocol; /* `ip` is from a PROXY protocol header */
    bool by_tls;              /* the connection uses TLS */
    bool identified;          /* `certificate` has been looked up */
    struct gw_identity *certificate; /* the verified client certificate, or NULL */
    const struct tls *session;       /* set together with `identified` */
    struct gw_call *call;            /* NULL if a listener has accepted the connection */
    const struct conn *conn;
    char ip[NET_IP_TEXT_MAX];
};

static inline bool gw_peer_calls_directly(const struct gw_peer *peer)
{
    return peer->call != NULL && peer->call->is_direct;
}

/* The operations that an exchange needs from the client's protocol (HTTP/1 or HTTP/2). */
struct gw_client_protocol_ops {
    /* Returns the flow (output stream) to which the response is written. */
    struct gw_flow (*flow)(struct gw_downstream *downstream);
    /* Called when the whole response is in the send queue and the exchange has ended. */
    void (*answered)(struct gw_downstream *downstream, bool keep_alive);
    /* Called when the exchange has ended with a truncated response, and only a reset can show the
     * truncation to the client. */
    void (*abort)(struct gw_downstream *downstream);
    /* Schedules the client for processing after its buffers, request body or deadline have
     * changed. */
    void (*wake)(struct gw_downstream *downstream);
    /* Half-closes a tunnel: nothing more will be sent to the client. */
    void (*finish)(struct gw_downstream *downstream);
    /* Returns the number of bytes queued for the client. */
    size_t (*unsent)(const struct gw_downstream *downstream);
    /* Returns whether the client has read any queued bytes since the last call. */
    bool (*is_taken)(struct gw_downstream *downstream);
    /* Returns whether request body bytes have been received but not yet processed. */
    bool (*has_more)(const struct gw_downstream *downstream);
};

struct gw_downstream {
    const struct gw_client_protocol_ops *protocol;
    struct gateway_edge *edge;
    const struct gw_peer *peer;
    struct gw_exchange *exchange; /* NULL if no request is in progress */
    struct gw_partial *partial;   /* a partly received head or trailer section */
    struct http1_body body;       /* parser state of the request body */
    clk_ns since;                 /* when the request's first byte arrived */
    clk_ns keepalive_timeout;     /* from the policy of the last request's service */
    bool grpc;                    /* the request is a gRPC call */
    bool ended;                   /* the client has finished sending */
    bool recv_stopped;            /* receiving is paused (back-pressure) */
};

static inline struct gw_flow gw_downstream_flow(struct gw_downstream *downstream)
{
    return downstream->protocol->flow(downstream);
}

static inline void gw_downstream_answered(struct gw_downstream *downstream, bool keep_alive)
{
    downstream->protocol->answered(downstream, keep_alive);
}

static inline void gw_downstream_abort(struct gw_downstream *downstream)
{
    downstream->protocol->abort(downstream);
}

static inline void gw_downstream_wake(struct gw_downstream *downstream)
{
    downstream->protocol->wake(downstream);
}

static inline void gw_downstream_finish(struct gw_downstream *downstream)
{
    downstream->protocol->finish(downstream);
}

static inline size_t gw_downstream_unsent(const struct gw_downstream *downstream)
{
    return downstream->protocol->unsent(downstream);
}

static inline bool gw_downstream_is_taken(struct gw_downstream *downstream)
{
    return downstream->protocol->is_taken(downstream);
}

static inline bool gw_downstream_has_input(const struct gw_downstream *downstream)
{
    return downstream->protocol->has_more(downstream);
}

#endif
