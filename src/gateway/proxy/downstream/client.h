/* Handles a client connection to the gateway: HTTP/1 with one request at a time, or HTTP/2
 * (http2.h).
 *
 * Connection states (PREFACE is used only when a load balancer sends the PROXY protocol):
 *
 *   PREFACE --> HEAD
 *   HEAD --head complete or rejected--> PROXY --response done--+--> HEAD    keep-alive
 *                                                              +--> DRAIN
 *                                                              +--> LINGER
 *   HEAD --HTTP/2 connection preface--> HTTP2
 *   any --> CLOSING --> freed
 *
 * DRAIN discards the rest of a small request body and then returns to HEAD. In LINGER, FIN has been
 * sent and further input is discarded. */
#ifndef DOWNSTREAM_CLIENT_H
#define DOWNSTREAM_CLIENT_H

#include "conn/conn.h"
#include "proxy_io/downstream.h"

struct gateway_edge;
struct gw_http2_session;

enum {
    /* Number of connections beyond `clients_max` that still get an error response. Further
     * connections are closed without a response. */
    GW_OVER_CLIENTS = 256
};

enum gw_client_state {
    GW_PREFACE,
    GW_HEAD,
    GW_PROXY,
    GW_DRAIN,
    GW_LINGER,
    GW_HTTP2,
    GW_CLOSING
};

/* A client connection. It belongs to one edge thread, and frees itself when it has closed. */
struct gw_client {
    struct conn net;
    struct gateway_edge *edge;
    struct gw_peer peer;
    struct gw_downstream request;   /* the current request */
    struct gw_http2_session *http2; /* the HTTP/2 session in state GW_HTTP2; otherwise NULL */
    struct list link;               /* in edge->clients */
    struct loop_timer timer;
    struct loop_call deferred;
    clk_ns timer_at;
    clk_ns since;         /* when the state was entered, or the head's first byte arrived */
    clk_ns last_input_at; /* GW_LINGER: when the last byte arrived, or lingering began */
    clk_ns write_since;
    clk_ns last_read_at; /* when the client was last seen reading; see gw_client_has_read_since */
    size_t unsent_seen;
    struct buf ahead;  /* received bytes that are not yet processed */
    uint8_t state;     /* enum gw_client_state */
    bool is_public;    /* accepted by a public listener, where loopback is not local */
    uint16_t tcp_port; /* the TCP port that accepted the connection; 0 for HTTP */
    bool feeding;
    bool has_http1_request; /* an HTTP/1 request has begun on this connection */
};

void gw_client_open(struct gateway_edge *edge, int fd, bool by_tls, bool is_public);
/* Takes over a connection to a TCP port, whose bytes are relayed without being parsed. */
void gw_client_open_tcp(struct gateway_edge *edge, int fd, uint16_t port);
void gw_client_close_idle(struct gw_client *client);
/* Aborts the requests in progress and closes the connection. */
void gw_client_stop(struct gw_client *client);

/* ---- functions for the HTTP/2 code (http2.h) ------------------------------------------------- */

/* Returns a flow (an output stream) that sends to the client. */
struct gw_flow gw_client_response_writer(struct gw_client *client);
/* Returns whether the client has read any bytes after the time `since`. Unlike conn_is_taken, this
 * may be polled by several callers independently. */
bool gw_client_has_read_since(struct gw_client *client, clk_ns since);
/* Schedules the connection for processing, after a change that may let it make progress. */
void gw_client_schedule_io(struct gw_client *client);

#endif
