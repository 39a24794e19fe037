/* Serves DNS over TCP. Clients may pipeline queries, and each response is sent as soon as it is
 * ready. Source: RFC 7766.
 *
 * Each connection's buffers are bounded, and the buffers of all connections together are limited to
 * HELD_MAX. Above that limit, connections that use more than their share are closed, longest idle
 * first. */
#include "dns/dns_priv.h"

#include "mem/mem.h"

#include <unistd.h>

/* A connection is closed after this long without a complete query, or with responses that the
 * client does not read. */
#define IDLE_TIME CLK_S(10)

enum {
    CONNS_MAX = 256,
    HELD_MAX = 8 * 1024 * 1024, /* maximum bytes in the buffers of all connections */
    KERNEL_HELD = 128 * 1024,   /* maximum unsent bytes in the kernel per connection */
    PREFIX = 2,                 /* size of the length prefix of a message */
    QUESTION_MAX = UDP_RECV_MAX,
    WAITING_MAX = 8,           /* reading pauses when this many queries are pending */
    UNSENT_ENOUGH = 16 * 1024, /* reading pauses when this many response bytes are queued */
    IN_MAX = 1024 * 1024,      /* far more than one chunk read by the event loop plus one query */
    OUT_MAX = UNSENT_ENOUGH + (WAITING_MAX + 1) * (PREFIX + DNSMSG_MESSAGE_MAX)
};

struct dns_conn {
    struct dns_thread_state *edge;
    struct list link;
    struct tcp_conn tcp;
    struct udp_peer_and_local_address path;
    struct loop_timer idle;
    struct loop_call work;
    struct buf in;
    struct buf out;     /* responses queued behind `sending` */
    struct buf sending; /* responses being sent; empty if no send is in progress */
    struct tcp_send_req send;
    struct iovec iov;
    size_t held; /* this connection's buffer bytes as counted in the edge's `conn_bytes` */
    uint32_t waiting;
    bool has_ended; /* true if the client will send no more queries */
    bool is_closed;
};

static void free_conn_if_done(struct dns_conn *conn)
{
    struct dns_thread_state *edge = conn->edge;
    if (conn->is_closed && conn->waiting == 0) {
        loop_call_cancel(&conn->work);
        buf_done(&conn->in);
        buf_done(&conn->out);
        buf_done(&conn->sending);
        mem_free(conn);
        dns_thread_state_unref(edge);
    }
}

static void on_dns_conn_closed(struct tcp_conn *tcp)
{
    struct dns_conn *conn = CONTAINER_OF(tcp, struct dns_conn, tcp);
    conn->is_closed = true;
    free_conn_if_done(conn);
}

static void close_dns_conn(struct dns_conn *conn)
{
    struct dns_thread_state *edge = conn->edge;
    if (list_linked(&conn->link)) {
        list_remove(&conn->link);
        metric_gauge_set(&edge->stats.connections, --edge->conn_count);
        edge->conn_bytes -= conn->held;
        buf_done(&conn->in);
        buf_done(&conn->out);
        loop_timer_cancel(edge->loop, &conn->idle);
        /* Abort if a send is in progress, so that the kernel discards data that the client is not
         * reading. */
        (conn->sending.len > 0 ? tcp_abort : tcp_close)(&conn->tcp, on_dns_conn_closed);
    }
}

void dns_conns_close(struct dns_thread_state *edge)
{
    while (!list_empty(&edge->conns)) {
        close_dns_conn(CONTAINER_OF(edge->conns.next, struct dns_conn, link));
    }
}

static void on_dns_conn_idle(struct loop_timer *timer)
{
    close_dns_conn(CONTAINER_OF(timer, struct dns_conn, idle));
}

static void reset_idle_timer(struct dns_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    list_move_to_tail(&conn->edge->conns, &conn->link);
    loop_timer_after(loop, &conn->idle, IDLE_TIME, on_dns_conn_idle);
}

/* Updates the buffer accounting for `conn`, and closes other oversized connections while the total
 * exceeds HELD_MAX. Never closes `conn`, which may be in the middle of processing its queries. */
static void enforce_buffer_limit(struct dns_conn *conn)
{
    struct dns_thread_state *edge = conn->edge;
    edge->conn_bytes -= conn->held;
    conn->held = conn->in.cap + conn->out.cap + conn->sending.cap;
    edge->conn_bytes += conn->held;
    for (struct list *link = edge->conns.next;
         edge->conn_bytes > HELD_MAX && link != &edge->conns;) {
        struct dns_conn *other = CONTAINER_OF(link, struct dns_conn, link);
        link = link->next;
        if (other != conn && other->held > HELD_MAX / CONNS_MAX) {
            metric_add(&edge->stats.outcomes[DNS_DROPPED], 1);
            close_dns_conn(other);
        }
    }
}

/* ---- responses ------------------------------------------------------------------------------- */

uint8_t *dns_conn_response_buffer(struct dns_conn *conn)
{
    return conn->edge->message;
}

void dns_conn_send(struct dns_conn *conn, size_t len)
{
    if (!list_linked(&conn->link)) {
        return; /* the connection closed while its query was pending */
    }
    struct writer w = writer_of(&conn->out);
    write_u16(&w, __builtin_bswap16((uint16_t)len));
    write_raw(&w, bytes_of(conn->edge->message, len));
    CHECK(w.err == ERR_OK); /* OUT_MAX covers every response that can be pending */
    enforce_buffer_limit(conn);
}

static bool can_accept_queries(const struct dns_conn *conn)
{
    return conn->out.len < UNSENT_ENOUGH && conn->waiting < WAITING_MAX;
}

static void answer_buffered_queries(void *self)
{
    struct dns_conn *conn = self;
    struct bytes rest = buf_bytes(&conn->in);
    while (can_accept_queries(conn) && rest.len >= PREFIX) {
        size_t len = dnsmsg_get_u16(rest.data);
        if (len <= QUESTION_MAX && rest.len < PREFIX + len) {
            break;
        }
        struct dns_request request = {
            .edge = conn->edge, .conn = conn, .path = conn->path, .max = DNSMSG_MESSAGE_MAX};
        enum dnsmsg_rcode code = DNSMSG_NOERROR;
        if (len > QUESTION_MAX ||
            !dnsmsg_read_query(bytes_of(rest.data + PREFIX, len), &request.query, &code)) {
            metric_add(&conn->edge->stats.outcomes[DNS_DROPPED], 1);
            conn->has_ended = true;
            rest.len = 0;
            break;
        }
        (void)dns_request_classify_source(&request);
        dns_respond(&request, bytes_of(rest.data + PREFIX, len), code);
        rest = bytes_from(rest, PREFIX + len);
    }
    if (rest.len < conn->in.len) {
        buf_consume(&conn->in, conn->in.len - rest.len);
        reset_idle_timer(conn);
    }
}

static void answer_queries_and_flush(struct loop_call *call);

static void on_dns_conn_sent(struct tcp_send_req *req, enum err err)
{
    struct dns_conn *conn = CONTAINER_OF(req, struct dns_conn, send);
    buf_recycle(&conn->sending, DNSMSG_PLAIN_MAX);
    if (err != ERR_OK) {
        close_dns_conn(conn);
    }
    loop_defer(conn->edge->loop, &conn->work, answer_queries_and_flush);
}

static void on_dns_conn_recv(struct tcp_conn *tcp, enum err err, struct bytes data)
{
    struct dns_conn *conn = CONTAINER_OF(tcp, struct dns_conn, tcp);
    if (err != ERR_OK || buf_append(&conn->in, data) != ERR_OK) {
        close_dns_conn(conn);
        return;
    }
    conn->has_ended = conn->has_ended || data.len == 0;
    if (data.len == PREFIX) {
        tcp_recv_awaits_more(tcp);
    }
    answer_queries_and_flush(&conn->work);
}

static void answer_queries_and_flush(struct loop_call *call)
{
    struct dns_conn *conn = CONTAINER_OF(call, struct dns_conn, work);
    if (!list_linked(&conn->link)) {
        return;
    }
    if (conn->in.len > 0) {
        dns_zone_with_snapshot(&conn->edge->zone, answer_buffered_queries, conn);
    }
    bool wants_more = can_accept_queries(conn) && !conn->has_ended;
    if (conn->sending.len == 0 && conn->out.len > 0) {
        struct buf empty = conn->sending;
        conn->sending = conn->out;
        conn->out = empty;
        conn->iov = (struct iovec){conn->sending.data, conn->sending.len};
        tcp_send(&conn->tcp, &conn->send, &conn->iov, 1, on_dns_conn_sent);
    }
    if (conn->in.len == 0) {
        buf_recycle(&conn->in, DNSMSG_PLAIN_MAX);
    }
    enforce_buffer_limit(conn);
    if (conn->has_ended && conn->sending.len == 0 && conn->waiting == 0) {
        close_dns_conn(conn);
    } else if (wants_more) {
        tcp_recv_start(&conn->tcp, on_dns_conn_recv);
    } else {
        tcp_recv_stop(&conn->tcp);
    }
}

void dns_conn_add_pending_query(struct dns_conn *conn)
{
    conn->waiting++;
}

void dns_conn_end_pending_query(struct dns_conn *conn)
{
    conn->waiting--;
    loop_defer(conn->edge->loop, &conn->work, answer_queries_and_flush);
    free_conn_if_done(conn);
}

/* Accepts a TCP connection. At the connection limit, first closes the connection that has been idle
 * longest (RFC 7766 section 6.2.3). */
void dns_on_accept(struct tcp_listener *listener, int fd)
{
    struct dns_thread_state *edge = CONTAINER_OF(listener, struct dns_thread_state, listener);
    struct udp_peer_and_local_address path;
    if (net_peer_addr(fd, &path.peer) != ERR_OK || net_local_addr(fd, &path.local) != ERR_OK) {
        (void)close(fd);
        return;
    }
    if (edge->conn_count == CONNS_MAX) {
        close_dns_conn(CONTAINER_OF(edge->conns.next, struct dns_conn, link));
    }
    struct dns_conn *conn = mem_alloc(sizeof(*conn));
    conn->edge = edge;
    conn->path = path;
    list_init(&conn->link);
    buf_init(&conn->in, IN_MAX);
    buf_init(&conn->out, OUT_MAX);
    buf_init(&conn->sending, OUT_MAX);
    edge->open++;
    metric_gauge_set(&edge->stats.connections, ++edge->conn_count);
    reset_idle_timer(conn);
    net_bound_unsent(fd, KERNEL_HELD);
    tcp_open(&conn->tcp, edge->loop, fd);
    tcp_recv_start(&conn->tcp, on_dns_conn_recv);
}
