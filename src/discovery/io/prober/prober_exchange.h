/* Sends one request of an HTTP check on a new connection, and reads the response.
 *
 * As in Consul, the connection is never reused: an idle connection would block a server that has
 * one thread, and would keep passing after the server has closed its listener. With TLS, the server
 * chooses between HTTP/1.1 and HTTP/2. */
#ifndef PROBER_PROBER_EXCHANGE_H
#define PROBER_PROBER_EXCHANGE_H

#include "prober/prober_priv.h"
#include "prober/prober_response.h"

/* A request. Its slices must stay valid until the exchange has ended. */
struct probe_http_request {
    struct net_addr addr;
    bool tls;
    struct bytes tls_name;
    struct bytes method;
    struct bytes target;
    struct bytes host;
    struct http_field *fields;
    size_t field_count;
    struct bytes body;
    clk_ns connect_timeout;
    clk_ns deadline;
};

struct probe_exchange {
    struct probe_response response; /* usable if `response.has_head`, even after an error */
    enum err err;                   /* why there is no response */
    bool connected;
    char refusal[TLS_REASON_MAX]; /* why TLS failed; otherwise "" */

    /* Private. */
    struct probe *probe;
    const struct probe_http_request *request;
    void (*on_done)(struct probe_exchange *exchange);
    struct conn conn;
    struct loop_timer timer;
    struct tcp_send_req send;
    struct iovec iov;
    struct buf out;
    nghttp2_session *session; /* NULL with HTTP/1.1 */
    struct buf body;          /* HTTP/2: the part of the request body not yet sent */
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
