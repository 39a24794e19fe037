/* Declares the private interface between conn.c, which has the public functions, and conn_tls.c,
 * which implements them for TLS. */
#ifndef CONN_CONN_PRIV_H
#define CONN_CONN_PRIV_H

#include "conn/conn.h"

/* Each conn_tls_* function is the TLS version of the conn_* function with the same purpose. It is
 * used if conn->tls_state is set. */
void sealed_open(struct conn *conn, struct tls *tls);
void sealed_secure(struct conn *conn, struct tls *tls, struct bytes rest);
void sealed_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                    struct tls *tls, clk_ns timeout);
void sealed_recv_start(struct conn *conn);
void sealed_recv_stop(struct conn *conn);
void sealed_recv_awaits_more(struct conn *conn);
void sealed_send(struct conn *conn, struct tcp_send_req *req);
void sealed_keep_apart(struct conn *conn, size_t (*first_len)(struct bytes plain));
void sealed_shutdown(struct conn *conn);
const struct tls *sealed_tls(const struct conn *conn);

/* Prepares a TLS connection for closing; called before the TCP connection is closed. If
 * `sends_close_notify` is true, notifies the peer that no more data follows (close_notify). */
void sealed_end(struct conn *conn, bool politely);
/* Cancels the pending connect and sends, and frees the TLS state. Called after the TCP connection
 * has closed. */
void sealed_free(struct conn *conn);

#endif
