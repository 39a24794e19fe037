/* Provides one interface for plain TCP connections and TLS connections.
 *
 * All frontends and our own clients use this module, which is built on tcp.h and tls.h. Each conn_*
 * function behaves like the tcp_* function of the same name, and the invariants in tcp.h apply. To
 * listen, use tcp_listen.
 *
 * A plain connection costs only one pointer check more than the tcp_* functions. With TLS:
 *   - conn_open and conn_connect take a session, and the handshake starts automatically. on_connect
 *     is called when the handshake is done, and the connect timeout includes it. conn_open sets no
 *     time limit; its caller must do that.
 *   - Data is encrypted only when it can be sent. A slow peer costs up to 256 KiB, and an idle peer
 *     costs nothing.
 *   - A failed handshake is reported to on_connect or on_recv, with the error code from tls_read.
 *     tls_reason(conn_tls(conn)) describes the cause. If the peer disconnects without ending its
 *     TLS session, that is also an error (ERR_CLOSED), because its data may have been truncated in
 *     transit (RFC 8446, section 6.1). */
#ifndef CONN_CONN_H
#define CONN_CONN_H

#include "loop/tcp.h"
#include "tls/tls.h"

struct conn;
struct conn_tls_state;

typedef void (*conn_connect_fn)(struct conn *conn, enum err err);
typedef void (*conn_recv_fn)(struct conn *conn, enum err err, struct bytes data);
typedef void (*conn_closed_fn)(struct conn *conn);

/* A plain or TLS connection, embedded in the caller's object. All members are private. */
struct conn {
    struct tcp_conn tcp;
    struct conn_tls_state *tls_state; /* TLS state; NULL for a plain connection */
    conn_recv_fn on_recv;
    conn_connect_fn on_connect;
    conn_closed_fn on_closed;
};

/* Like tcp_open and tcp_connect. `tls` is the TLS session to use, which the connection then owns,
 * or NULL for a plain connection. */
void conn_open(struct conn *conn, struct loop *loop, int fd, struct tls *tls);
void conn_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                  struct tls *tls, clk_ns timeout, conn_connect_fn on_connect);

/* Upgrades a plain connection to TLS, for example after a PROXY protocol header or for STARTTLS.
 * The connection must be receiving and have no unsent data. `rest` holds bytes that were already
 * received and belong to the handshake; they are copied. May be called inside on_recv. */
void conn_start_tls(struct conn *conn, struct tls *tls, struct bytes rest);

void conn_recv_start(struct conn *conn, conn_recv_fn on_recv);
void conn_recv_stop(struct conn *conn);
void conn_recv_awaits_more(struct conn *conn);
/* Like tcp_recv_keep, but always returns NULL with TLS. After NULL, the caller must copy the
 * bytes. */
struct tcp_chunk *conn_recv_keep(struct conn *conn);

void conn_send(struct conn *conn, struct tcp_send_req *req, struct iovec *iov, int count,
               void (*on_sent)(struct tcp_send_req *req, enum err err));
/* Ensures that no TLS record contains bytes of two application messages. This is for peers that
 * only poll their socket, and do not check for data that their TLS library has already decrypted.
 * `first_len` returns the length of the first message in the data to send, from 1 to plain.len.
 * Does nothing without TLS. */
void conn_keep_apart(struct conn *conn, size_t (*first_len)(struct bytes plain));

size_t conn_tls_unsent(const struct conn *conn); /* private */

static inline size_t conn_unsent(const struct conn *conn)
{
    return tcp_unsent(&conn->tcp) + (conn->tls_state == NULL ? 0 : conn_tls_unsent(conn));
}

bool conn_is_taken(struct conn *conn);
void conn_shutdown(struct conn *conn);

void conn_close(struct conn *conn, conn_closed_fn on_closed);
void conn_abort(struct conn *conn, conn_closed_fn on_closed);
bool conn_is_closing(const struct conn *conn);

ERR_CHECKED enum err conn_peer_addr(const struct conn *conn, struct net_addr *ret_addr);
ERR_CHECKED enum err conn_local_addr(const struct conn *conn, struct net_addr *ret_addr);
/* Returns the TLS session, or NULL for a plain connection. Use it to get the names in the peer's
 * certificate, the negotiated protocol, or the reason for a failure. It is valid until
 * on_closed. */
const struct tls *conn_tls(const struct conn *conn);

#endif
