/* Connections: bytes in, frames out of them, answers back, closing.
 *
 * Frames are dealt with where they arrived, without a copy; what cannot be taken yet is kept in
 * conn->in. All answers of a turn leave in one send. */
#include "zookeeper/zk_priv.h"

#include <unistd.h>

enum {
    KEEPALIVE_S = 60 /* for clients without a lease */
};

/* Of the reads of one client, then others have their turn: some look at the whole tree. */
#define READS_TIME CLK_MS(10)

static void conn_on_recv(struct conn *net, enum err err, struct bytes data);
static void conn_work(struct loop_call *call);
static void conn_on_name(void *self, enum tls_name kind, struct bytes name);

/* ---- answers --------------------------------------------------------------------------------- */

static struct zk_out *out_get(struct zk_edge *edge)
{
    struct list *link = list_pop_front(&edge->free_outs);
    if (link != NULL) {
        edge->free_out_count--;
        return CONTAINER_OF(link, struct zk_out, link);
    }
    struct zk_out *out = mem_alloc(sizeof(*out));
    buf_init(&out->bytes, ZK_OUT_MAX);
    return out;
}

static void out_put(struct zk_edge *edge, struct zk_out *out)
{
    if (edge->free_out_count == ZK_OUTS_CACHED) {
        buf_done(&out->bytes);
        mem_free(out);
        return;
    }
    buf_recycle(&out->bytes, ZK_OUT_KEEP);
    list_push_back(&edge->free_outs, &out->link);
    edge->free_out_count++;
}

struct buf *zk_conn_out(struct zk_conn *conn)
{
    if (conn->out == NULL) {
        conn->out = out_get(conn->edge);
        conn->out->conn = conn;
    }
    if (!list_linked(&conn->dirty)) {
        list_push_back(&conn->edge->dirty, &conn->dirty);
    }
    return &conn->out->bytes;
}

size_t zk_conn_unsent(const struct zk_conn *conn)
{
    return conn_unsent(&conn->net) + (conn->out == NULL ? 0 : conn->out->bytes.len);
}

static void conn_on_sent(struct tcp_send_req *req, enum err err)
{
    struct zk_out *out = CONTAINER_OF(req, struct zk_out, req);
    struct zk_conn *conn = out->conn;
    conn->sending = NULL;
    out_put(conn->edge, out);
    if (conn->state == ZK_CLOSING) {
        return;
    }
    if (err != ERR_OK) {
        zk_conn_close(conn);
    } else if (conn->out != NULL || conn->state == ZK_ENDING) {
        (void)zk_conn_out(conn); /* what comes next has waited for this */
    } else if (conn->waits) {
        zk_conn_wake(conn);
    }
}

/* All is said: the client shall close, so that nothing of it gets lost. */
static void conn_hang_up(struct zk_conn *conn)
{
    if (conn->peer_ended) {
        zk_conn_close(conn);
    } else {
        conn_shutdown(&conn->net);
    }
}

void zk_conn_flush(struct zk_conn *conn)
{
    struct zk_out *out = conn->out;
    /* When changes were lost, answers were written behind them: who saw their zxids would believe
     * that it had missed nothing before. */
    if (conn->sending != NULL || conn->failed) {
        return;
    }
    if (out == NULL || out->bytes.len == 0) {
        if (conn->state == ZK_ENDING && conn->tour == NULL) {
            conn_hang_up(conn);
        }
        return;
    }
    conn->out = NULL;
    conn->sending = out;
    out->iov = (struct iovec){out->bytes.data, out->bytes.len};
    conn_send(&conn->net, &out->req, &out->iov, 1, conn_on_sent);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Bytes that are being dealt with. */
struct feed {
    struct node_reading reading;
    struct zk_conn *conn;
    struct bytes data;
    size_t used;
    enum zk_step step;
};

/* False: it is not complete, or none will come. */
static bool next_frame(struct feed *feed, struct bytes *ret_frame)
{
    struct zk_conn *conn = feed->conn;
    struct bytes rest = bytes_from(feed->data, feed->used);
    if (rest.len < JUTE_LENGTH_BYTES) {
        return false;
    }
    uint32_t len = get_u32_be(rest.data);
    if (len > (conn->state == ZK_HELLO ? ZK_HELLO_MAX : JUTE_FRAME_MAX)) {
        if (conn->state != ZK_HELLO) {
            zk_log_limit(conn, ZK_LIMIT_REQUEST);
        }
        if (conn->state != ZK_HELLO || !zk_word(conn, rest.data)) {
            zk_conn_fail(conn);
        }
        return false;
    }
    if (rest.len - JUTE_LENGTH_BYTES < len) {
        return false;
    }
    *ret_frame = bytes_of(rest.data + JUTE_LENGTH_BYTES, len);
    return true;
}

static enum zk_step take_frame(struct zk_conn *conn, struct bytes frame,
                               const struct node_snapshot *snapshot)
{
    if (conn->state == ZK_HELLO) {
        if (zk_awaits_services(conn)) {
            return ZK_WAITS;
        }
        zk_hello_frame(conn, frame);
        return ZK_DONE;
    }
    if (conn->state == ZK_OPENING || conn->reading_on || zk_conn_unsent(conn) > ZK_UNSENT_MAX) {
        return ZK_WAITS;
    }
    return zk_request(conn, frame, snapshot);
}

static bool takes_frames(const struct zk_conn *conn)
{
    return !conn->failed && !conn->closes && conn->state < ZK_ENDING;
}

static enum zk_step take_frames(struct feed *feed, const struct node_snapshot *snapshot)
{
    struct zk_conn *conn = feed->conn;
    struct bytes frame;
    clk_ns until = snapshot == NULL ? CLK_NEVER : loop_clock() + READS_TIME;
    while (takes_frames(conn) && next_frame(feed, &frame)) {
        enum zk_step step = take_frame(conn, frame, snapshot);
        if (step != ZK_DONE) {
            return step;
        }
        feed->used += JUTE_LENGTH_BYTES + frame.len;
        if (snapshot != NULL && loop_clock() > until) {
            zk_conn_starve(conn);
            return ZK_WAITS;
        }
    }
    return ZK_DONE;
}

static void on_snapshot(struct node_reading *reading, enum err err,
                        const struct node_snapshot *snapshot)
{
    struct feed *feed = CONTAINER_OF(reading, struct feed, reading);
    if (err == ERR_OK) {
        /* A client gets a watch event before any response that shows the change. */
        node_deliver_changes(feed->conn->edge->node, snapshot);
        feed->step = take_frames(feed, snapshot);
    } else {
        zk_conn_starve(feed->conn);
    }
}

/* The requests that have waited for it are the first in conn->in. Those behind came later: what
 * others were told meanwhile, this snapshot may not show. */
static void on_fresh(struct node_reading *reading, enum err err,
                     const struct node_snapshot *snapshot)
{
    struct zk_conn *conn = CONTAINER_OF(reading, struct zk_conn, reading);
    conn->reading_on = false;
    if (err != ERR_OK) {
        zk_conn_fail(conn);
        return;
    }
    struct feed feed = {.conn = conn, .data = bytes_of(conn->in.data, conn->asked)};
    (void)take_frames(&feed, snapshot);
    buf_consume(&conn->in, feed.used);
    zk_conn_wake(conn);
}

static enum zk_step read_snapshot(struct feed *feed)
{
    const struct node_call call = {.principal = BYTES_LITERAL("anonymous")};
    struct zk_conn *conn = feed->conn;
    if (!conn->edge->fresh_reads || conn->read_only) {
        feed->step = ZK_WAITS;
        enum err err = node_read(conn->edge->node, &call, NODE_STALE, &feed->reading);
        CHECK(err == ERR_OK); /* a stale one has called back */
        return feed->step;
    }
    conn->reading = (struct node_reading){.done = on_fresh};
    conn->asked = feed->data.len - feed->used;
    if (node_read(conn->edge->node, &call, NODE_CONSISTENT, &conn->reading) == ERR_OK) {
        conn->reading_on = true;
    } else {
        zk_conn_fail(conn);
    }
    return ZK_WAITS;
}

/* Deals with as many requests as may be now; returns how many bytes that were. */
static size_t conn_take(struct zk_conn *conn, struct bytes data)
{
    struct feed feed = {.reading = {.done = on_snapshot}, .conn = conn, .data = data};
    feed.step = take_frames(&feed, NULL);
    if (feed.step == ZK_NEEDS_SNAPSHOT) {
        feed.step = read_snapshot(&feed);
    }
    conn->waits = feed.step == ZK_WAITS;
    return takes_frames(conn) ? feed.used : data.len;
}

/* Keeps what is left, and stops the client when that becomes much. */
static void conn_settle(struct zk_conn *conn)
{
    if (conn->state == ZK_CLOSING) {
        return;
    }
    if (conn->in.len == 0) {
        buf_recycle(&conn->in, 0);
    }
    size_t frame = conn->in.len < JUTE_LENGTH_BYTES ? 0 : get_u32_be(conn->in.data);
    inflow_update(&conn->inflow, conn->waits ? 0 : conn->in.len, JUTE_LENGTH_BYTES + frame);
    bool stop = conn->waits ? conn->in.len >= ZK_IN_STOP : inflow_waits(&conn->inflow);
    if (stop != conn->recv_stopped) {
        conn->recv_stopped = stop;
        if (stop) {
            conn_recv_stop(&conn->net);
        } else {
            conn_recv_start(&conn->net, conn_on_recv);
        }
    }
}

static void conn_take_kept(struct zk_conn *conn)
{
    if (conn->in.len == 0 || conn->waits) {
        return;
    }
    size_t used = conn_take(conn, buf_bytes(&conn->in));
    buf_consume(&conn->in, used);
    if (used > 0) {
        inflow_release(&conn->inflow);
        zk_session_heard(conn); /* a request is a sign of life, however long it had to wait */
    }
}

static void conn_on_end(struct zk_conn *conn)
{
    conn->peer_ended = true;
    bool silent = zk_conn_unsent(conn) == 0 && conn->tour == NULL;
    if (conn->state != ZK_ENDING || silent) {
        zk_conn_close(conn);
    }
}

static void conn_take_bytes(struct zk_conn *conn, struct bytes data)
{
    if (data.len == 0) {
        conn_on_end(conn);
        return;
    }
    zk_session_heard(conn);
    bool kept = conn->in.len > 0 || conn->waits;
    if (buf_append(&conn->in, kept ? data : bytes_from(data, conn_take(conn, data))) != ERR_OK) {
        zk_conn_close(conn);
        return;
    }
    if (kept) {
        conn_take_kept(conn);
    }
    conn_settle(conn);
}

static void conn_on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct zk_conn *conn = CONTAINER_OF(net, struct zk_conn, net);
    if (err != ERR_OK) {
        zk_conn_close(conn);
        return;
    }
    if (!conn->named && conn_tls(net) != NULL) {
        conn->named = true;
        tls_names(conn_tls(net), conn_on_name, conn);
    }
    conn_take_bytes(conn, data);
}

static void conn_work(struct loop_call *call)
{
    struct zk_conn *conn = CONTAINER_OF(call, struct zk_conn, work);
    if (conn->failed) {
        zk_conn_close(conn);
        return;
    }
    if (conn->state == ZK_OPENING) {
        zk_hello_finish(conn);
    }
    conn->waits = false;
    conn_take_kept(conn);
    conn_settle(conn);
}

void zk_conn_wake(struct zk_conn *conn)
{
    if (conn->state != ZK_CLOSING) {
        loop_defer(conn->edge->loop, &conn->work, conn_work);
    }
}

void zk_conn_starve(struct zk_conn *conn)
{
    struct zk_edge *edge = conn->edge;
    if (!list_linked(&conn->starved)) {
        list_push_back(&edge->starved, &conn->starved);
    }
}

/* ---- TLS ------------------------------------------------------------------------------------- */

/* Who has shown a certificate is {"x509", its subject}. */
static void conn_on_name(void *self, enum tls_name kind, struct bytes name)
{
    if (kind == TLS_NAME_SUBJECT) {
        (void)zk_ids_add(self, &(struct tree_id){BYTES_LITERAL("x509"), name});
    }
    zk_token_named(self, name);
}

/* The first answer or event of what is to leave; a word's text is one, too. */
static size_t first_frame_len(struct bytes plain)
{
    uint64_t len = plain.len < JUTE_LENGTH_BYTES ? 0 : get_u32_be(plain.data);
    return len + JUTE_LENGTH_BYTES < plain.len ? (size_t)len + JUTE_LENGTH_BYTES : plain.len;
}

/* ---- life ------------------------------------------------------------------------------------ */

void zk_conn_fail(struct zk_conn *conn)
{
    conn->failed = true;
    zk_conn_wake(conn);
}

static void conn_on_timer(struct loop_timer *timer)
{
    zk_conn_close(CONTAINER_OF(timer, struct zk_conn, timer));
}

void zk_conn_end(struct zk_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    if (conn->state >= ZK_ENDING) {
        return; /* its time runs, whatever still comes */
    }
    conn->state = ZK_ENDING;
    (void)zk_conn_out(conn); /* looks at it at the end of the turn */
    loop_timer_set(loop, &conn->timer, loop_now(loop) + ZK_LINGER, conn_on_timer);
}

static void conn_on_resume(struct inflow *inflow)
{
    zk_conn_wake(CONTAINER_OF(inflow, struct zk_conn, inflow));
}

static void conn_on_evict(struct inflow *inflow)
{
    zk_conn_close(CONTAINER_OF(inflow, struct zk_conn, inflow));
}

static const struct inflow_ops CONN_INFLOW = {
    .resume = conn_on_resume, .evict = conn_on_evict, .patience = INFLOW_PATIENCE};

void zk_conn_open(struct zk_edge *edge, int fd, struct tls_context *tls)
{
    struct net_addr peer = {0};
    char ip[NET_IP_TEXT_MAX];
    if (net_peer_addr(fd, &peer) != ERR_OK ||
        !zk_admit(edge->zookeeper, net_ip_format(&peer, ip))) {
        metric_add(&edge->metrics.refused, 1);
        (void)close(fd);
        return;
    }
    net_set_keepalive(fd, KEEPALIVE_S);
    struct zk_conn *conn = pool_get(&edge->conn_pool);
    CHECK(conn != NULL);
    *conn = (struct zk_conn){.edge = edge, .state = ZK_HELLO};
    memcpy(conn->ip, ip, sizeof(ip));
    list_init(&conn->dirty);
    list_init(&conn->starved);
    list_init(&conn->work.link);
    list_init(&conn->writes);
    list_init(&conn->services.link);
    buf_init(&conn->in, ZK_IN_MAX);
    inflow_init(&conn->inflow, edge->loop, &CONN_INFLOW);
    list_push_back(&edge->conns, &conn->link);
    edge->conn_count++;
    metric_add(&edge->metrics.accepted, 1);
    metric_gauge_set(&edge->metrics.connections, edge->conn_count);
    conn_open(&conn->net, edge->loop, fd, tls == NULL ? NULL : tls_new(tls, false));
    /* kazoo waits for its socket, which does not tell of what the library has decrypted already. */
    conn_keep_apart(&conn->net, first_frame_len);
    conn_recv_start(&conn->net, conn_on_recv);
    loop_timer_set(edge->loop, &conn->timer, loop_now(edge->loop) + edge->limits->hello_timeout,
                   conn_on_timer);
}

static void conn_on_closed(struct conn *net)
{
    struct zk_conn *conn = CONTAINER_OF(net, struct zk_conn, net);
    struct zk_edge *edge = conn->edge;
    CHECK(conn->sending == NULL);
    zk_admit_leave(edge->zookeeper, conn->ip);
    denial_memo_release(edge->node, &conn->denials);
    list_remove(&conn->link);
    edge->conn_count--;
    metric_gauge_set(&edge->metrics.connections, edge->conn_count);
    pool_put(&edge->conn_pool, conn);
    zk_edge_check_end(edge);
}

void zk_conn_close(struct zk_conn *conn)
{
    struct zk_edge *edge = conn->edge;
    if (conn->state == ZK_CLOSING) {
        return;
    }
    conn->state = ZK_CLOSING;
    loop_timer_cancel(edge->loop, &conn->timer);
    loop_call_cancel(&conn->work);
    inflow_release(&conn->inflow);
    list_remove(&conn->dirty);
    list_remove(&conn->starved);
    if (conn->reading_on) {
        node_read_cancel(edge->node, &conn->reading);
    }
    buf_done(&conn->sync_path); /* also of one that has failed */
    token_cache_cancel_wait(&conn->services);
    zk_tour_leave(conn);
    zk_hello_leave(conn);
    zk_writes_drop(conn);
    zk_watches_drop(conn);
    zk_session_leave(conn);
    zk_ids_free(conn->ids);
    mem_free(conn->sasl);
    if (conn->out != NULL) {
        out_put(edge, conn->out);
    }
    buf_done(&conn->in);
    conn_close(&conn->net, conn_on_closed);
}
