/* Sends one request of a check on a new connection, and reads the response.
 *
 * As in Consul, the connection is never reused: an idle connection would block a server that has
 * one thread, and would keep passing after the server has closed its listener. */
#ifndef PROBER_PROBER_EXCHANGE_H
#define PROBER_PROBER_EXCHANGE_H

#include "prober/prober_priv.h"
#include "prober/prober_response.h"

#include <nghttp2/nghttp2.h>

struct probe_exchange;

enum probe_request_kind {
    PROBE_REQUEST_HTTP, /* HTTP/1.1; with TLS, the server may choose HTTP/2 */
    PROBE_REQUEST_GRPC, /* always HTTP/2 */
    PROBE_REQUEST_PING  /* an HTTP/2 PING frame; its acknowledgement sets `response.is_done` */
};

/* A request. Its slices must stay valid until the exchange has ended. */
struct probe_http_request {
    enum probe_request_kind kind;
    struct net_addr addr;
    bool tls;
    struct bytes tls_name;
    struct bytes method;
    struct bytes target;
    struct bytes host;
    struct http_field *fields;
    size_t field_count;
    struct bytes body;
    size_t response_max; /* bytes kept of the response's body */
    /* If not NULL, gets the headers and trailers of an HTTP/2 response, in place of `response`. */
    void (*on_field)(struct probe_exchange *exchange, struct bytes name, struct bytes value);
    clk_ns connect_timeout;
    clk_ns deadline;
};

struct probe_exchange {
    struct probe_response response; /* usable if `response.has_head`, even after an error */
    enum err err;                   /* why there is no response */
    bool connected;
    char refusal[TLS_REASON_MAX]; /* why TLS failed; otherwise "" */
    uint32_t reset_code;          /* HTTP/2: the error code with which the stream was closed */
    bool is_session_over;         /* HTTP/2: the session has ended, for example with GOAWAY */
    struct probe *probe;

    /* Private. */
    const struct probe_http_request *request;
    void (*on_done)(struct probe_exchange *exchange);
    struct conn conn;
    struct loop_timer timer;
    struct tcp_send_req send;
    struct iovec iov;
    struct buf out;
    nghttp2_session *session; /* NULL with HTTP/1.1 */
    struct bytes unsent;      /* HTTP/2: the part of the request body not yet sent */
    bool is_sending;
    bool is_ending;
};

/* Starts an exchange. `on_done` is called once, from the loop, after the connection has closed; it
 * must call probe_response_done. Returns false, and starts nothing, if the TLS name is invalid. */
bool probe_exchange_start(struct probe_exchange *exchange, struct probe *probe,
                          const struct probe_http_request *request,
                          void (*on_done)(struct probe_exchange *exchange));
/* Ends the exchange with `err`. Only the first call has an effect. */
void probe_exchange_end(struct probe_exchange *exchange, enum err err);

#endif
