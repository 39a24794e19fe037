/* Buffers and sends a NATS client's output, and handles slow consumers.
 *
 * Deliveries write into blocks, which are sent together at the end of the loop turn. An idle
 * connection has no blocks; the more output is pending, the larger the next block is. All limits
 * are checked only when a block is allocated, so a message that fits into the last block costs one
 * comparison.
 *
 * A client with much pending output pauses its publishers on all nodes as long as it keeps reading.
 * Otherwise a burst that is faster than the client would disconnect it. If the client reads nothing
 * for HOLD_TICK, or too little for a second, its publishers resume until twice as much is pending.
 * At the pending limit the client is disconnected. */
#include "nats/nats_priv.h"
#include "nats/nats_websocket.h"

#define HOLD_TICK CLK_MS(100)
#define HOLD_MAX  CLK_S(1)

enum {
    SEND_BYTES = 1024 * 1024, /* most bytes in one send, unless a single message is larger */
    HOLD_ABOVE = 2 * 1024 * 1024,
    DEADLINE_CHECKS = 4
};

static const struct {
    size_t bytes; /* block size, including struct nats_output_block */
    size_t kept;  /* free blocks that each edge thread keeps for reuse */
} SIZES[NATS_BLOCK_SIZES] = {{1024, 256}, {8 * 1024, 64}, {64 * 1024, 96}};

struct nats_output_block {
    struct list link;
    struct nats_conn *conn;
    struct tcp_send_req req;
    struct iovec iov[2];
    bool is_framed;
    uint8_t frame[WEBSOCKET_HEAD_MAX]; /* WebSocket frame header, if is_framed */
    size_t bytes;                      /* allocated size, including this struct */
    size_t len;
    uint8_t data[];
};

void nats_output_init_edge(struct nats_thread_state *edge)
{
    /* The memory limit must leave enough space to receive and send a message of the maximum
     * size. */
    size_t least = 4 * (edge->limits->payload_max + SIZES[NATS_BLOCK_SIZES - 1].bytes);
    size_t share = edge->limits->memory_max / edge->nats->count;
    edge->memory_max = share > least ? share : least;
    for (size_t i = 0; i < NATS_BLOCK_SIZES; i++) {
        pool_init(&edge->blocks[i], SIZES[i].bytes, SIZE_MAX, SIZES[i].kept);
    }
}

static size_t publisher_pause_threshold_bytes(const struct nats_conn *conn)
{
    size_t half = conn->edge->limits->pending_max / 2;
    return half < HOLD_ABOVE ? half : HOLD_ABOVE;
}

void nats_output_init_conn(struct nats_conn *conn)
{
    list_init(&conn->out.blocks);
    conn->out.hold_above = publisher_pause_threshold_bytes(conn);
}

/* ---- memory ---------------------------------------------------------------------------------- */

static struct nats_conn *find_largest_connection(struct nats_thread_state *edge)
{
    struct nats_conn *most = NULL;
    LIST_FOREACH_ENTRY (struct nats_conn, conn, &edge->conns, link) {
        most = most == NULL || conn->memory > most->memory ? conn : most;
    }
    CHECK(most != NULL && most->memory > 0);
    return most;
}

bool nats_charge_memory_and_evict(struct nats_conn *conn, size_t more)
{
    struct nats_thread_state *edge = conn->edge;
    /* A closing connection counts as 0, because its memory is freed within one or two loop
     * turns. */
    size_t memory = conn->state == NATS_CLOSING ? 0 : conn->out.memory + conn->in.cap + more;
    edge->memory = edge->memory - conn->memory + memory;
    conn->memory = memory;
    while (more > 0 && edge->memory > edge->memory_max) {
        nats_conn_abort(find_largest_connection(edge), NATS_END_MEMORY);
    }
    return conn->state != NATS_CLOSING;
}

static void free_block(struct nats_output_block *block)
{
    struct nats_conn *conn = block->conn;
    conn->out.memory -= block->bytes;
    conn->out.queued -= block->len;
    for (size_t i = 0; i < NATS_BLOCK_SIZES; i++) {
        if (block->bytes == SIZES[i].bytes) {
            pool_put(&conn->edge->blocks[i], block);
            return;
        }
    }
    mem_free(block);
}

static struct nats_output_block *last_block(const struct nats_conn_output_buffer *out)
{
    return CONTAINER_OF(out->blocks.prev, struct nats_output_block, link);
}

size_t nats_output_pending_bytes(const struct nats_conn *conn)
{
    const struct nats_conn_output_buffer *out = &conn->out;
    return out->queued + (out->at == NULL ? 0 : (size_t)(out->at - last_block(out)->data));
}

static void close_last_block(struct nats_conn_output_buffer *out)
{
    if (out->at != NULL) {
        struct nats_output_block *block = last_block(out);
        block->len = (size_t)(out->at - block->data);
        out->queued += block->len;
        out->at = out->end = NULL;
    }
}

/* ---- pausing publishers ---------------------------------------------------------------------- */

static void resume_publishers(struct nats_conn *conn)
{
    if (loop_timer_is_set(&conn->out.hold)) {
        loop_timer_cancel(conn->edge->loop, &conn->out.hold);
        broker_resume_publishers(conn->edge->broker, &conn->out.gate);
    }
}

/* Returns how long the client has read nothing. Completed sends are no measure: the kernel may
 * accept no new data for a long time while the client reads what is already buffered. */
static clk_ns time_without_progress(struct nats_conn *conn)
{
    clk_ns now = loop_now(conn->edge->loop);
    if (conn_is_taken(&conn->net)) {
        conn->out.moved_at = now;
    }
    return now - conn->out.moved_at;
}

static void on_publisher_pause_tick(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, out.hold);
    clk_ns now = loop_now(conn->edge->loop);
    if (time_without_progress(conn) < HOLD_TICK && now - conn->out.held_since < HOLD_MAX) {
        loop_timer_set(conn->edge->loop, timer, now + HOLD_TICK, on_publisher_pause_tick);
        return;
    }
    conn->out.hold_above *= 2;
    broker_resume_publishers(conn->edge->broker, &conn->out.gate);
}

static void pause_publisher(struct nats_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    if (!loop_timer_is_set(&conn->out.hold)) {
        conn->out.held_since = loop_now(loop);
        loop_timer_after(loop, &conn->out.hold, HOLD_TICK, on_publisher_pause_tick);
    }
    broker_pause_publisher_or_peer(conn->edge->broker, &conn->out.gate);
}

/* ---- writing --------------------------------------------------------------------------------- */

uint8_t *nats_output_grow(struct nats_conn *conn, size_t len)
{
    struct nats_thread_state *edge = conn->edge;
    struct nats_conn_output_buffer *out = &conn->out;
    if (conn->state >= NATS_LEAVING) {
        return NULL;
    }
    close_last_block(out);
    if (out->queued > 0 && out->queued + len > edge->limits->pending_max) {
        nats_conn_abort(conn, NATS_END_PENDING);
        return NULL;
    }
    size_t bytes = sizeof(struct nats_output_block) + len;
    size_t size = 0;
    while (size + 1 < NATS_BLOCK_SIZES && SIZES[size].bytes < bytes + 2 * out->queued) {
        size++;
    }
    bytes = bytes > SIZES[size].bytes ? bytes : SIZES[size].bytes;
    if (!nats_charge_memory_and_evict(conn, bytes)) {
        return NULL;
    }
    struct nats_output_block *block =
        bytes == SIZES[size].bytes ? pool_get(&edge->blocks[size]) : mem_resize(NULL, bytes);
    *block = (struct nats_output_block){
        .conn = conn, .is_framed = nats_websocket_is_upgraded(conn), .bytes = bytes};
    list_push_back(&out->blocks, &block->link);
    out->memory += bytes;
    out->at = block->data;
    out->end = (uint8_t *)block + bytes;
    nats_conn_mark_dirty(conn);
    if (out->queued > out->hold_above) {
        pause_publisher(conn);
    }
    return out->at;
}

void nats_send(struct nats_conn *conn, struct bytes text)
{
    uint8_t *at = nats_output_reserve(conn, text.len);
    if (at != NULL) {
        memcpy(at, text.data, text.len);
        conn->out.at = at + text.len;
    }
}

void nats_send_without_ws_framing(struct nats_conn *conn, struct bytes text)
{
    uint8_t *at = nats_output_grow(conn, text.len);
    if (at != NULL) {
        memcpy(at, text.data, text.len);
        conn->out.at = at + text.len;
        last_block(&conn->out)->is_framed = false;
        close_last_block(&conn->out);
    }
}

void nats_send_error(struct nats_conn *conn, struct bytes text)
{
    size_t capacity = text.len + sizeof("-ERR ''\r\n");
    struct buf line = {
        .data = nats_output_reserve(conn, capacity), .cap = capacity, .max = capacity};
    if (line.data != NULL) {
        struct writer w = writer_of(&line);
        natsmsg_write(&w, &(struct natsmsg_op){.verb = NATSMSG_ERR, .data = text});
        conn->out.at += line.len;
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static void on_write_deadline(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, out.deadline);
    struct loop *loop = conn->edge->loop;
    clk_ns timeout = CLK_MS(conn->edge->limits->write_ms);
    if (conn->out.sending == 0) {
        return;
    }
    if (time_without_progress(conn) >= timeout) {
        nats_conn_abort(conn, NATS_END_DEADLINE);
    } else {
        loop_timer_after(loop, timer, timeout / DEADLINE_CHECKS, on_write_deadline);
    }
}

static void on_block_sent(struct tcp_send_req *req, enum err err)
{
    struct nats_output_block *block = CONTAINER_OF(req, struct nats_output_block, req);
    struct nats_conn *conn = block->conn;
    struct nats_conn_output_buffer *out = &conn->out;
    free_block(block);
    out->sending--;
    if (err != ERR_OK) {
        nats_conn_abort(conn, NATS_END_WRITE);
    }
    if (!nats_charge_memory_and_evict(conn, 0)) {
        return;
    }
    out->moved_at = loop_now(conn->edge->loop);
    size_t first = publisher_pause_threshold_bytes(conn);
    if (out->queued + first / 2 <= out->hold_above) {
        resume_publishers(conn);
    }
    if (out->queued == 0) {
        out->hold_above = first;
    }
    bool continues =
        !list_empty(&out->blocks) || conn->state == NATS_LEAVING || conn->may_start_tls;
    if (out->sending == 0 && continues) {
        nats_conn_mark_dirty(conn);
    }
}

void nats_output_flush(struct nats_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    struct nats_conn_output_buffer *out = &conn->out;
    if (out->sending > 0 || list_empty(&out->blocks)) {
        return;
    }
    for (size_t bytes = 0; bytes < SEND_BYTES && !list_empty(&out->blocks);) {
        struct nats_output_block *block =
            CONTAINER_OF(out->blocks.next, struct nats_output_block, link);
        if (block == last_block(out)) {
            close_last_block(out);
        }
        list_remove(&block->link);
        bytes += block->len;
        int count = 0;
        if (block->is_framed) {
            size_t len = websocket_write_head(WEBSOCKET_BINARY, block->len, block->frame);
            block->iov[count++] = (struct iovec){block->frame, len};
        }
        block->iov[count++] = (struct iovec){block->data, block->len};
        out->sending++;
        conn_send(&conn->net, &block->req, block->iov, count, on_block_sent);
    }
    out->moved_at = loop_now(loop);
    conn->stats.active_ms = loop_wall_ms(loop);
    if (!loop_timer_is_set(&out->deadline)) {
        clk_ns interval = CLK_MS(conn->edge->limits->write_ms) / DEADLINE_CHECKS;
        loop_timer_after(loop, &out->deadline, interval, on_write_deadline);
    }
}

void nats_output_stop(struct nats_conn *conn, bool drop)
{
    struct list *link = NULL;
    close_last_block(&conn->out);
    resume_publishers(conn);
    if (drop) {
        loop_timer_cancel(conn->edge->loop, &conn->out.deadline);
    }
    while (drop && (link = list_pop_front(&conn->out.blocks)) != NULL) {
        free_block(CONTAINER_OF(link, struct nats_output_block, link));
    }
}
