/* Dispatches each connection call either directly to TCP or to the TLS layer. */
#include "conn/conn.h"

#include "conn/conn_priv.h"

static struct conn *conn_from_tcp(struct tcp_conn *tcp)
{
    return CONTAINER_OF(tcp, struct conn, tcp);
}

/* ---- callbacks from TCP ---------------------------------------------------------------------- */

static void plain_on_connect(struct tcp_conn *tcp, enum err err)
{
    struct conn *conn = conn_from_tcp(tcp);
    conn->on_connect(conn, err);
}

static void plain_on_recv(struct tcp_conn *tcp, enum err err, struct bytes data)
{
    struct conn *conn = conn_from_tcp(tcp);
    conn->on_recv(conn, err, data);
}

static void plain_on_closed(struct tcp_conn *tcp)
{
    struct conn *conn = conn_from_tcp(tcp);
    if (conn->tls_state != NULL) {
        conn_tls_free(conn);
    }
    conn->on_closed(conn);
}

/* ---- public functions ------------------------------------------------------------------------ */

void conn_open(struct conn *conn, struct loop *loop, int fd, struct tls *tls)
{
    conn->tls_state = NULL;
    tcp_open(&conn->tcp, loop, fd);
    if (tls != NULL) {
        conn_tls_open(conn, tls);
    }
}

void conn_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                  struct tls *tls, clk_ns timeout, conn_connect_fn on_connect)
{
    conn->tls_state = NULL;
    conn->on_connect = on_connect;
    if (tls != NULL) {
        conn_tls_connect(conn, loop, addr, tls, timeout);
    } else {
        tcp_connect(&conn->tcp, loop, addr, timeout, plain_on_connect);
    }
}

void conn_start_tls(struct conn *conn, struct tls *tls, struct bytes rest)
{
    CHECK(conn->tls_state == NULL && tcp_unsent(&conn->tcp) == 0);
    conn_tls_upgrade(conn, tls, rest);
}

void conn_recv_start(struct conn *conn, conn_recv_fn on_recv)
{
    conn->on_recv = on_recv;
    if (conn->tls_state != NULL) {
        conn_tls_recv_start(conn);
    } else {
        tcp_recv_start(&conn->tcp, plain_on_recv);
    }
}

void conn_recv_stop(struct conn *conn)
{
    if (conn->tls_state != NULL) {
        conn_tls_recv_stop(conn);
    } else {
        tcp_recv_stop(&conn->tcp);
    }
}

void conn_recv_awaits_more(struct conn *conn)
{
    if (conn->tls_state != NULL) {
        conn_tls_recv_awaits_more(conn);
    } else {
        tcp_recv_awaits_more(&conn->tcp);
    }
}

struct tcp_chunk *conn_recv_keep(struct conn *conn)
{
    return conn->tls_state != NULL ? NULL : tcp_recv_keep(&conn->tcp);
}

void conn_send(struct conn *conn, struct tcp_send_req *req, struct iovec *iov, int count,
               void (*on_sent)(struct tcp_send_req *req, enum err err))
{
    if (conn->tls_state == NULL) {
        tcp_send(&conn->tcp, req, iov, count, on_sent);
        return;
    }
    CHECK(on_sent != NULL && count > 0 && count <= TCP_IOV_MAX && list_is_idle(&req->link));
    *req = (struct tcp_send_req){.iov = iov, .iov_count = count, .on_sent = on_sent};
    for (int i = 0; i < count; i++) {
        req->left += iov[i].iov_len;
    }
    conn_tls_send(conn, req);
}

void conn_keep_apart(struct conn *conn, size_t (*first_len)(struct bytes plain))
{
    if (conn->tls_state != NULL) {
        conn_tls_set_record_splitter(conn, first_len);
    }
}

bool conn_is_taken(struct conn *conn)
{
    return tcp_is_taken(&conn->tcp);
}

void conn_shutdown(struct conn *conn)
{
    if (conn->tls_state != NULL) {
        conn_tls_shutdown(conn);
    } else {
        tcp_shutdown(&conn->tcp);
    }
}

void conn_close(struct conn *conn, conn_closed_fn on_closed)
{
    conn->on_closed = on_closed;
    if (conn->tls_state != NULL) {
        conn_tls_prepare_close(conn, true);
    }
    tcp_close(&conn->tcp, plain_on_closed);
}

void conn_abort(struct conn *conn, conn_closed_fn on_closed)
{
    conn->on_closed = on_closed;
    if (conn->tls_state != NULL) {
        conn_tls_prepare_close(conn, false);
    }
    tcp_abort(&conn->tcp, plain_on_closed);
}

bool conn_is_closing(const struct conn *conn)
{
    return tcp_is_closing(&conn->tcp);
}

enum err conn_peer_addr(const struct conn *conn, struct net_addr *ret_addr)
{
    return tcp_peer_addr(&conn->tcp, ret_addr);
}

enum err conn_local_addr(const struct conn *conn, struct net_addr *ret_addr)
{
    return tcp_local_addr(&conn->tcp, ret_addr);
}

const struct tls *conn_tls(const struct conn *conn)
{
    return conn->tls_state == NULL ? NULL : conn_tls_session(conn);
}
