/* Handles syslog connections over plain TCP and TLS (RFC 6587, RFC 5425).
 *
 * A connection is either being read, or paused with data that the queue has not accepted. It
 * therefore buffers at most one message plus one read chunk of the event loop. A connection that
 * has ended is kept until all its data is in the queue. */
#include "clk/clk_now.h"
#include "syslog/syslog_priv.h"
#include "token_cache/token_cache_certificate.h"
#include "token_cache/token_cache_service.h"

#include "loop/inflow.h"
#include "mem/mem.h"

#include <unistd.h>

/* Idle timeouts of a connection: SYSLOG_IDLE normally, SYSLOG_EVICT_IDLE when a new connection
 * needs its slot, and SYSLOG_SHUTDOWN_IDLE during shutdown. */
#define SYSLOG_IDLE          CLK_S(3600)
#define SYSLOG_EVICT_IDLE    CLK_S(10)
#define SYSLOG_SHUTDOWN_IDLE CLK_MS(100)

enum {
    SYSLOG_CONNS_MAX = 512,
    /* limit on connections that were evicted for new connections but are not closed yet */
    SYSLOG_EVICTED_MAX = 32,
    SYSLOG_KEEPALIVE_S = 120,
    SYSLOG_IN_MAX = 1024 * 1024 /* input buffer limit, far above one message plus one read chunk */
};

struct syslog_conn {
    struct syslog *frontend;
    /* link in the `reading` or `waiting` list, until the connection has ended and is drained */
    struct list link;
    struct conn conn;
    struct syslogmsg_framer framer;
    struct buf in;
    struct inflow inflow;
    clk_ns last_read_at;
    struct net_addr peer;
    char host[NET_IP_TEXT_MAX];
    bool has_ended; /* true if no more data is read from the connection */
    bool is_done;   /* true if the sender has closed the connection */
};

static void on_syslog_conn_closed(struct conn *closed)
{
    struct syslog_conn *conn = CONTAINER_OF(closed, struct syslog_conn, conn);
    struct syslog *frontend = conn->frontend;
    buf_done(&conn->in);
    mem_free(conn);
    metric_gauge_set(&frontend->connections, --frontend->conn_count);
    syslog_schedule_processing(frontend);
}

/* Returns the deployed service that has opened the connection, unless it has presented the
 * certificate of a token. Otherwise returns an empty text. */
static struct bytes find_sending_service(const struct syslog_conn *conn)
{
    struct node_edge *edge = conn->frontend->edge;
    const struct access_holder *who =
        conn->in.len > 0 &&
                token_cache_by_certificate(token_cache_table_unconfirmed(edge),
                                           conn_tls(&conn->conn), clk_cluster_ms()) == NULL
            ? token_cache_service_of_connection(edge, &conn->conn)
            : NULL;
    return who != NULL ? who->service : BYTES_LITERAL("");
}

/* Moves a connection's buffered messages into the queue, or drops them if the sender is not
 * authorized. Returns false if the connection has to wait. */
static bool enqueue_buffered_messages(struct syslog_conn *conn)
{
    struct syslog *frontend = conn->frontend;
    const struct tls *tls = conn_tls(&conn->conn);
    const enum err err = syslog_authorize(frontend, &conn->conn);
    if (err == ERR_NO_LEADER && frontend->stop_by == 0) {
        return false;
    }
    conn->has_ended |= err != ERR_OK;
    if (err == ERR_OK && conn->in.len > 0) {
        syslog_predict_denial(frontend, tls, &conn->peer);
    }
    const struct bytes host = bytes_of_str(conn->host);
    const struct bytes service = find_sending_service(conn);
    struct bytes rest = buf_bytes(&conn->in);
    struct bytes message;
    bool has_capacity = true;
    while ((has_capacity = err != ERR_OK || frontend->queue.len < SYSLOG_TCP_QUEUE_LIMIT) &&
           syslogmsg_next_frame(&conn->framer, &rest, conn->has_ended, &message)) {
        if (err == ERR_DENIED) {
            syslog_count_denied(frontend, conn->host);
        } else if (err != ERR_OK) {
            syslog_count_and_log_dropped(frontend, SYSLOG_NOT_STORED, 1, conn->host,
                                         "the node is stopping and has not loaded the ACL tokens");
        } else {
            metric_add(&frontend->counts[tls != NULL ? SYSLOG_BY_TLS : SYSLOG_BY_TCP], 1);
            syslog_queue_add(frontend, service, host, message, conn->framer.is_truncated);
        }
    }
    buf_consume(&conn->in, conn->in.len - rest.len);
    return has_capacity;
}

static void on_syslog_recv(struct conn *from, enum err err, struct bytes data);
static void close_idle_conns(struct loop_timer *timer);

/* Processes a connection's buffered data, and then pauses, closes or continues to read the
 * connection. Returns false if the connection is paused. */
static bool consume_input_and_update_conn(struct syslog_conn *conn)
{
    struct syslog *frontend = conn->frontend;
    if (list_linked(&conn->link)) {
        list_remove(&conn->link);
    }
    const size_t before = conn->in.len;
    const bool waits = conn->in.len > 0 && !enqueue_buffered_messages(conn);
    if (waits || conn->has_ended || conn->in.len < before) {
        inflow_release(&conn->inflow);
    }
    if (waits) {
        conn_recv_stop(&conn->conn);
        list_push_back(&frontend->waiting, &conn->link);
        return false;
    }
    if (conn->has_ended) {
        /* Reset the connection unless the sender closed it. After a reset the sender's next write
         * fails; after a normal close that write would seem to succeed. */
        (conn->is_done ? conn_close : conn_abort)(&conn->conn, on_syslog_conn_closed);
        return true;
    }
    if (conn->in.len == 0) {
        buf_recycle(&conn->in, 0);
    }
    inflow_update(&conn->inflow, conn->in.len, 0);
    conn->last_read_at = loop_now(frontend->loop);
    list_push_back(&frontend->reading, &conn->link);
    conn_recv_start(&conn->conn, on_syslog_recv);
    if (!loop_timer_is_set(&frontend->idle_timer)) {
        loop_timer_set(frontend->loop, &frontend->idle_timer, 0, close_idle_conns);
    }
    return true;
}

static void end_syslog_conn(struct syslog_conn *conn)
{
    conn->has_ended = true;
    (void)consume_input_and_update_conn(conn);
    syslog_schedule_processing(conn->frontend);
}

/* Ends an evicted connection. Any partial message is stored, as when the sender closes the
 * connection. */
static void on_syslog_evict(struct inflow *inflow)
{
    end_syslog_conn(CONTAINER_OF(inflow, struct syslog_conn, inflow));
}

/* Syslog messages are small, so a connection never waits for a memory reservation. */
static const struct inflow_ops SYSLOG_INFLOW = {.evict = on_syslog_evict,
                                                .patience = INFLOW_PATIENCE};

static void on_syslog_recv(struct conn *from, enum err err, struct bytes data)
{
    struct syslog_conn *conn = CONTAINER_OF(from, struct syslog_conn, conn);
    const struct tls *tls = conn_tls(from);
    if (err != ERR_OK && tls != NULL && !tls_is_open(tls) && tls_reason(tls)[0] != '\0') {
        struct err_note note;
        (void)err_note_set(&note, err, "%s: %s", conn->host, tls_reason(tls));
        syslog_count_and_log_dropped(conn->frontend, SYSLOG_TLS_FAILED, 1, conn->host, note.text);
    }
    conn->is_done = data.len == 0;
    conn->has_ended = conn->is_done || buf_append(&conn->in, data) != ERR_OK;
    if (!consume_input_and_update_conn(conn)) {
        syslog_schedule_processing(conn->frontend);
    }
}

void syslog_conns_resume(struct syslog *frontend)
{
    while (!list_empty(&frontend->waiting) && frontend->queue.len < SYSLOG_TCP_QUEUE_LIMIT &&
           consume_input_and_update_conn(
               CONTAINER_OF(frontend->waiting.next, struct syslog_conn, link))) {
    }
}

/* ---- idle connections ------------------------------------------------------------------------ */

/* Returns the connection that has been idle longest, or NULL if no connection is being read. */
static struct syslog_conn *longest_idle_conn(const struct syslog *frontend)
{
    return list_empty(&frontend->reading)
               ? NULL
               : CONTAINER_OF(frontend->reading.next, struct syslog_conn, link);
}

static void close_idle_conns(struct loop_timer *timer)
{
    struct syslog *frontend = CONTAINER_OF(timer, struct syslog, idle_timer);
    const clk_ns now = loop_now(frontend->loop);
    const clk_ns idle_timeout = frontend->stop_by == 0    ? SYSLOG_IDLE
                                : now < frontend->stop_by ? SYSLOG_SHUTDOWN_IDLE
                                                          : 0;
    for (struct syslog_conn *conn; (conn = longest_idle_conn(frontend)) != NULL;) {
        if (now < conn->last_read_at + idle_timeout) {
            loop_timer_set(frontend->loop, timer, conn->last_read_at + idle_timeout,
                           close_idle_conns);
            return;
        }
        end_syslog_conn(conn);
    }
}

/* Half-closes all connections. A sender that checks the connection before writing, as rsyslog does,
 * then keeps its next message for a new connection. Data that was already sent is still read. */
void syslog_conns_half_close(struct syslog *frontend)
{
    struct list *const lists[] = {&frontend->reading, &frontend->waiting};
    for (size_t i = 0; i < 2; i++) {
        LIST_FOREACH_ENTRY (struct syslog_conn, conn, lists[i], link) {
            conn->last_read_at = loop_now(frontend->loop);
            conn_shutdown(&conn->conn);
        }
    }
    loop_timer_set(frontend->loop, &frontend->idle_timer, 0, close_idle_conns);
}

static bool admit_conn_evicting_idle(struct syslog *frontend)
{
    if (frontend->conn_count < SYSLOG_CONNS_MAX) {
        return true;
    }
    struct syslog_conn *other = longest_idle_conn(frontend);
    if (frontend->conn_count == SYSLOG_CONNS_MAX + SYSLOG_EVICTED_MAX || other == NULL ||
        loop_now(frontend->loop) < other->last_read_at + SYSLOG_EVICT_IDLE) {
        syslog_count_and_log_dropped(
            frontend, SYSLOG_TOO_MANY, 1, NULL,
            "all 512 connections are in use: send to several nodes, or through a relay");
        return false;
    }
    end_syslog_conn(other);
    return true;
}

void syslog_on_accept(struct tcp_listener *listener, int fd)
{
    const struct syslog_listener *at = CONTAINER_OF(listener, struct syslog_listener, tcp);
    struct syslog *frontend = at->frontend;
    if (!admit_conn_evicting_idle(frontend)) {
        (void)close(fd);
        return;
    }
    struct syslog_conn *conn = mem_alloc(sizeof(*conn));
    struct net_addr peer;
    /* This fails if the peer has already disconnected, but its data can still be read. */
    if (net_peer_addr(fd, &peer) == ERR_OK) {
        conn->peer = peer;
        (void)net_ip_format(&peer, conn->host);
    }
    conn->frontend = frontend;
    list_init(&conn->link);
    buf_init(&conn->in, SYSLOG_IN_MAX);
    inflow_init(&conn->inflow, frontend->loop, &SYSLOG_INFLOW);
    metric_gauge_set(&frontend->connections, ++frontend->conn_count);
    net_set_keepalive(fd, SYSLOG_KEEPALIVE_S);
    conn_open(&conn->conn, frontend->loop, fd, at->tls != NULL ? tls_new(at->tls, false) : NULL);
    if (frontend->stop_by != 0) {
        conn_shutdown(&conn->conn);
    }
    (void)consume_input_and_update_conn(conn);
}
