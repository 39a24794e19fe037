/* Declares the private interface between conn.c, which has the public functions, and conn_tls.c,
 * which implements them for TLS. */
#ifndef CONN_CONN_PRIV_H
#define CONN_CONN_PRIV_H

#include "conn/conn.h"

/* Each conn_tls_* function is the TLS version of the conn_* function with the same purpose. It is
 * used if conn->tls_state is set. */
void conn_tls_open(struct conn *conn, struct tls *tls);
void conn_tls_upgrade(struct conn *conn, struct tls *tls, struct bytes rest);
void conn_tls_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                      struct tls *tls, clk_ns timeout);
void conn_tls_recv_start(struct conn *conn);
void conn_tls_recv_stop(struct conn *conn);
void conn_tls_recv_awaits_more(struct conn *conn);
void conn_tls_send(struct conn *conn, struct tcp_send_req *req);
void conn_tls_set_record_splitter(struct conn *conn, size_t (*first_len)(struct bytes plain));
void conn_tls_shutdown(struct conn *conn);
const struct tls *conn_tls_session(const struct conn *conn);

/* Prepares a TLS connection for closing; called before the TCP connection is closed. If
 * `sends_close_notify` is true, notifies the peer that no more data follows (close_notify). */
void conn_tls_prepare_close(struct conn *conn, bool sends_close_notify);
/* Cancels the pending connect and sends, and frees the TLS state. Called after the TCP connection
 * has closed. */
void conn_tls_free(struct conn *conn);

#endif
