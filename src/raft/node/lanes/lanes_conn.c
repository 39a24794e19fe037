/* Implements a lane's connection to another node. The peers module has already established it and
 * identified the other side (struct peers_lane).
 *
 * Frame on the wire (integers little-endian), at most 16 KiB so that it is one TLS record:
 *
 *   offset size
 *        0    4 length of the body
 *        4    4 crc32c of the four bytes before and of the body
 *        8      body: messages, or slices of messages
 *
 * Each message or slice in the body:
 *
 *   offset size
 *        0    4 length of the data after these eight bytes
 *        4    1 kind
 *        5    1 destination edge thread
 *        6    1 sending edge thread
 *        7    1 flags: 1 = the message continues in the next slice of this kind
 *        8      the data
 *
 * A message of the kind LANES_INTERNAL grants flow-control credit. It holds a kind (u8) and the
 * total bytes of that kind consumed from this connection so far (u64). An empty frame is a
 * keepalive.
 *
 * Small messages are copied once, directly into the frames that are sent at the end of the loop
 * turn, or when the previous write has completed. Each such write also carries one slice per kind
 * of the long messages, or LOGS_SLICES of log files. */
#include "lanes/lanes_priv.h"

#include "check/check.h"
#include "conn/conn.h"
#include "crc/crc32c.h"
#include "log/log.h"
#include "mem/mem.h"

#include <unistd.h>

enum {
    FRAME_HEAD = 8,
    FRAME_MAX = 16 * 1024,
    HEAD = 8, /* size of a message's header */
    SLICE = FRAME_MAX - FRAME_HEAD - HEAD,
    LOGS_SLICES = 4, /* slices per write of logs and metrics, whose cost per byte matters most */
    MORE = 1,
    CREDIT_BYTES = 9,
    KEEP = 64 * 1024,           /* larger buffers are freed when they become empty */
    OUT_MAX = 256 * 1024 * 1024 /* more than all windows together */
};

#define KEEPALIVE_INTERVAL CLK_S(1)
#define SILENCE_TIMEOUT    CLK_S(5)

/* A queued message that is sent in slices, or that waits behind such a message. */
struct fragmented_outgoing_message {
    struct list link;
    uint8_t to;
    size_t len;
    size_t sent;
    uint8_t data[];
};

/* The flow-control state of one message kind on one connection. */
struct flow_control {
    uint64_t sent;   /* total bytes sent, including message headers */
    uint64_t credit; /* bytes of `sent` that the other side has consumed */
    bool refused;
    struct list sliced;
    uint64_t consumed; /* total bytes received and consumed */
    uint64_t reported; /* the value of `consumed` last reported to the other side */
    struct buf parts;  /* the slices received so far of an incomplete message */
};

/* One connection of an edge thread to another node, owned by that thread. It is open, then
 * `closing` until the loop releases the socket, then `closed` until the loss has been reported. */
struct lanes_conn {
    struct conn net;
    struct list link;
    struct list busy; /* in lanes->busy while there may be data or credit to send */
    struct lanes *lanes;
    struct peers_lane lane;
    bool closing;
    bool closed;
    bool sending;
    bool awaits_first_frame; /* must not send until the other side has sent its first frame */
    bool has_frame;          /* `out` has an unfinished frame, starting at frame_at */
    size_t frame_at;
    struct buf out;
    struct buf wire; /* the data that the event loop is sending */
    struct iovec iov;
    struct tcp_send_req req;
    struct buf in; /* a partly received frame */
    clk_ns received_at;
    clk_ns sent_at;
    struct flow_control flows[LANES_KINDS];
};

/* ---- closing --------------------------------------------------------------------------------- */

/* Frees a closed connection. Returns false if the `lost` callback could not report the loss; the
 * call must then be retried later. */
static bool free_conn(struct lanes_conn *conn)
{
    struct lanes *lanes = conn->lanes;
    if (conn->lane.dialled && !lanes->closing &&
        !lanes->cfg.lost(lanes->cfg.self, conn->lane.node, conn->lane.ticket)) {
        return false;
    }
    for (int i = 0; i < LANES_KINDS; i++) {
        struct list *link = NULL;
        while ((link = list_pop_front(&conn->flows[i].sliced)) != NULL) {
            mem_free(CONTAINER_OF(link, struct fragmented_outgoing_message, link));
        }
        buf_done(&conn->flows[i].parts);
    }
    buf_done(&conn->out);
    buf_done(&conn->wire);
    buf_done(&conn->in);
    list_remove(&conn->link);
    list_remove(&conn->busy);
    mem_free(conn);
    lanes_finish_close_if_idle(lanes);
    return true;
}

static void on_closed(struct conn *net)
{
    struct lanes_conn *conn = CONTAINER_OF(net, struct lanes_conn, net);
    CHECK(conn->closing && !conn->sending);
    conn->closed = true;
    (void)free_conn(conn);
}

static void close_lane(struct lanes_conn *conn)
{
    if (conn->closing) {
        return;
    }
    struct lanes *lanes = conn->lanes;
    conn->closing = true;
    conn_close(&conn->net, on_closed);
    if (lanes->to[conn->lane.node] == conn) {
        lanes->to[conn->lane.node] = NULL;
        lanes_notify_lost(lanes, conn->lane.node);
    }
}

static void fail_lane(struct lanes_conn *conn, const char *reason)
{
    log_event(LOG_LANE_FAILED, "node=%u lane=%u reason=%s", conn->lane.node, conn->lane.number,
              reason);
    close_lane(conn);
}

/* ---- sending --------------------------------------------------------------------------------- */

static void mark_conn_for_flush(struct lanes_conn *conn)
{
    if (!list_linked(&conn->busy)) {
        list_push_back(&conn->lanes->busy, &conn->busy);
    }
}

static void begin_frame(struct lanes_conn *conn)
{
    CHECK_OK(buf_reserve(&conn->out, FRAME_HEAD));
    mark_conn_for_flush(conn);
    conn->has_frame = true;
    conn->frame_at = conn->out.len;
    conn->out.len += FRAME_HEAD;
}

static void end_frame(struct lanes_conn *conn)
{
    if (conn->has_frame) {
        uint8_t *head = conn->out.data + conn->frame_at;
        size_t len = conn->out.len - conn->frame_at - FRAME_HEAD;
        put_u32(head, (uint32_t)len);
        put_u32(head + 4, crc32c(crc32c(0, head, 4), head + FRAME_HEAD, len));
        conn->has_frame = false;
    }
}

struct message_header {
    uint8_t kind;
    uint8_t to;
    uint8_t flags;
};

static void append_message(struct lanes_conn *conn, struct message_header head, struct bytes body)
{
    size_t need = HEAD + body.len;
    if (conn->has_frame && conn->out.len - conn->frame_at + need > FRAME_MAX) {
        end_frame(conn);
    }
    if (!conn->has_frame) {
        begin_frame(conn);
    }
    /* the flow-control windows keep `out` below its limit */
    CHECK_OK(buf_reserve(&conn->out, need));
    uint8_t *at = conn->out.data + conn->out.len;
    put_u32(at, (uint32_t)body.len);
    at[4] = head.kind;
    at[5] = head.to;
    at[6] = (uint8_t)conn->lanes->cfg.edge;
    at[7] = head.flags;
    bytes_copy(at + HEAD, body);
    conn->out.len += need;
}

enum err lanes_conn_send(struct lanes_conn *conn, uint32_t to, enum lanes_message_kind kind,
                         struct bytes body)
{
    struct flow_control *flow = &conn->flows[kind];
    const struct lanes_message_kind_limits *row = lanes_limits_of_message_kind(kind);
    if (row->level > conn->lane.level) {
        return ERR_UNSUPPORTED;
    }
    if (flow->sent - flow->credit + HEAD + body.len > row->window) {
        flow->refused = true;
        return ERR_FULL;
    }
    flow->sent += HEAD + body.len;
    mark_conn_for_flush(conn);
    /* the lanes' end-of-turn hook may already have run in this turn */
    lanes_schedule_turn(conn->lanes);
    if (body.len <= SLICE && list_empty(&flow->sliced)) {
        append_message(conn, (struct message_header){.kind = (uint8_t)kind, .to = (uint8_t)to},
                       body);
        return ERR_OK;
    }
    struct fragmented_outgoing_message *message = mem_resize(NULL, sizeof(*message) + body.len);
    *message = (struct fragmented_outgoing_message){.to = (uint8_t)to, .len = body.len};
    bytes_copy(message->data, body);
    list_push_back(&flow->sliced, &message->link);
    return ERR_OK;
}

/* Appends up to `budget` bytes of the first queued message of this kind. Returns the number of
 * bytes appended. */
static size_t append_next_slice(struct lanes_conn *conn, uint8_t kind, size_t budget)
{
    struct list *queue = &conn->flows[kind].sliced;
    struct fragmented_outgoing_message *message =
        CONTAINER_OF(queue->next, struct fragmented_outgoing_message, link);
    size_t left = message->len - message->sent;
    struct bytes part = bytes_of(message->data + message->sent, left < budget ? left : budget);
    bool more = part.len < left;
    append_message(conn, (struct message_header){kind, message->to, more ? MORE : 0}, part);
    message->sent += part.len;
    if (!more) {
        list_remove(&message->link);
        mem_free(message);
    }
    return part.len;
}

/* Appends a limited number of queued slices per kind, so that the next turn's messages wait no
 * longer than that. */
static void append_large_message_slices(struct lanes_conn *conn)
{
    for (uint8_t kind = LANES_INTERNAL + 1; kind < (uint8_t)LANES_KINDS; kind++) {
        size_t budget = kind == LANES_LOGS || kind == LANES_METRICS ? LOGS_SLICES * SLICE : SLICE;
        while (budget > 0 && !list_empty(&conn->flows[kind].sliced)) {
            size_t used = append_next_slice(conn, kind, min_u64(budget, SLICE));
            budget -= used + HEAD < budget ? used + HEAD : budget;
        }
    }
}

/* Grants credit for each kind once a quarter of its window has been consumed. Grants none while
 * received messages still wait for an edge thread of this node. */
static void append_flow_control_credit(struct lanes_conn *conn)
{
    for (uint8_t kind = LANES_INTERNAL + 1;
         kind < LANES_KINDS && !lanes_have_queued_messages(conn->lanes); kind++) {
        struct flow_control *flow = &conn->flows[kind];
        if (flow->consumed - flow->reported >= lanes_limits_of_message_kind(kind)->window / 4) {
            uint8_t body[CREDIT_BYTES];
            body[0] = kind;
            put_u64(body + 1, flow->consumed);
            append_message(conn, (struct message_header){.kind = LANES_INTERNAL},
                           bytes_of(body, sizeof(body)));
            flow->reported = flow->consumed;
        }
    }
}

static void on_sent(struct tcp_send_req *req, enum err err)
{
    struct lanes_conn *conn = CONTAINER_OF(req, struct lanes_conn, req);
    conn->sending = false;
    buf_recycle(&conn->wire, KEEP);
    if (err != ERR_OK) {
        close_lane(conn);
    }
}

static void start_write(struct lanes_conn *conn)
{
    conn->sending = true;
    conn->sent_at = loop_now(conn->lanes->cfg.loop);
    conn->iov = (struct iovec){.iov_base = conn->wire.data, .iov_len = conn->wire.len};
    conn_send(&conn->net, &conn->req, &conn->iov, 1, on_sent);
}

static void flush_lane(struct lanes_conn *conn)
{
    const struct lanes_cfg *cfg = &conn->lanes->cfg;
    if (conn->closing || conn->sending || conn->awaits_first_frame ||
        peers_are_cut(cfg->sides, cfg->node, conn->lane.node)) {
        return;
    }
    append_flow_control_credit(conn);
    append_large_message_slices(conn);
    if (conn->out.len == 0) {
        if (!lanes_have_queued_messages(conn->lanes)) {
            list_remove(&conn->busy);
        }
        return;
    }
    end_frame(conn);
    struct buf empty = conn->wire;
    conn->wire = conn->out;
    conn->out = empty;
    start_write(conn);
}

void lanes_conns_flush(struct lanes *lanes)
{
    LIST_FOREACH_SAFE (link, after, &lanes->busy) {
        flush_lane(CONTAINER_OF(link, struct lanes_conn, busy));
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

static bool handle_credit(struct lanes_conn *conn, struct bytes body)
{
    if (body.len != CREDIT_BYTES || body.data[0] <= LANES_INTERNAL || body.data[0] >= LANES_KINDS) {
        return false;
    }
    uint8_t kind = body.data[0];
    struct flow_control *flow = &conn->flows[kind];
    uint64_t credit = get_u64(body.data + 1);
    if (credit < flow->credit || credit > flow->sent) {
        return false;
    }
    flow->credit = credit;
    if (flow->refused &&
        flow->sent - flow->credit <= lanes_limits_of_message_kind(kind)->window / 2) {
        flow->refused = false;
        lanes_notify_writable(conn->lanes, conn->lane.node, 1u << kind);
    }
    return true;
}

static bool reassemble_and_route_message(struct lanes_conn *conn, const uint8_t *head,
                                         struct bytes body)
{
    uint8_t kind = head[4];
    if (kind == LANES_INTERNAL) {
        return handle_credit(conn, body);
    }
    if (kind >= LANES_KINDS) {
        return false;
    }
    struct flow_control *flow = &conn->flows[kind];
    const struct lanes_message_kind_limits *row = lanes_limits_of_message_kind(kind);
    struct buf *parts = &flow->parts;
    if (body.len > row->max - parts->len) {
        return false;
    }
    bool more = (head[7] & MORE) != 0;
    if (more || parts->len > 0) {
        CHECK_OK(buf_append(parts, body));
        body = buf_bytes(parts);
    }
    if (more) {
        return true;
    }
    flow->consumed += HEAD + body.len;
    mark_conn_for_flush(conn);
    bool allowed = flow->consumed - flow->reported <= row->window;
    if (allowed) {
        const struct lanes_record_header from = {
            .node = conn->lane.node, .from = head[6], .kind = kind};
        lanes_route_received(conn->lanes, head[5], &from, body);
    }
    buf_recycle(parts, 0);
    return allowed;
}

/* Verifies the checksum of a complete frame and delivers its messages. */
static void handle_frame(struct lanes_conn *conn, const uint8_t *frame, size_t len)
{
    struct reader in = reader_of(bytes_of(frame + FRAME_HEAD, len));
    if (crc32c(crc32c(0, frame, 4), frame + FRAME_HEAD, len) != get_u32(frame + 4)) {
        fail_lane(conn, "received a frame with a wrong checksum");
        return;
    }
    while (reader_left(&in) > 0 && !conn->closing) {
        const uint8_t *head = reader_take(&in, HEAD);
        struct bytes body = read_raw(&in, head != NULL ? get_u32(head) : 0);
        if (!reader_ok(&in) || !reassemble_and_route_message(conn, head, body)) {
            fail_lane(conn, "received a malformed message, or too many messages are in flight");
            return;
        }
    }
}

/* Returns the size of the frame that starts at `data`, or FRAME_HEAD if its header is still
 * incomplete. Returns 0 if the length is invalid. */
static size_t frame_size(const uint8_t *data, size_t len)
{
    if (len < FRAME_HEAD) {
        return FRAME_HEAD;
    }
    uint32_t body = get_u32(data);
    return body <= FRAME_MAX - FRAME_HEAD ? FRAME_HEAD + (size_t)body : 0;
}

static struct bytes consume_input(struct lanes_conn *conn, struct bytes data)
{
    struct buf *in = &conn->in;
    bool partial = in->len > 0;
    size_t size = partial ? frame_size(in->data, in->len) : frame_size(data.data, data.len);
    if (size == 0) {
        fail_lane(conn, "received a frame over the size limit");
        return data;
    }
    if (!partial && data.len >= FRAME_HEAD && size <= data.len) {
        handle_frame(conn, data.data, size - FRAME_HEAD);
        return bytes_from(data, size);
    }
    size_t part = size - in->len < data.len ? size - in->len : data.len;
    CHECK_OK(buf_append(in, bytes_of(data.data, part)));
    if (in->len >= FRAME_HEAD && in->len == frame_size(in->data, in->len)) {
        handle_frame(conn, in->data, in->len - FRAME_HEAD);
        buf_clear(in);
    }
    return bytes_from(data, part);
}

static void on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct lanes_conn *conn = CONTAINER_OF(net, struct lanes_conn, net);
    if (err != ERR_OK || data.len == 0) {
        close_lane(conn);
        return;
    }
    conn->received_at = loop_now(conn->lanes->cfg.loop);
    conn->awaits_first_frame = false;
    while (data.len > 0 && !conn->closing) {
        data = consume_input(conn, data);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void lanes_conns_tick(struct lanes *lanes)
{
    clk_ns now = loop_now(lanes->cfg.loop);
    LIST_FOREACH_ENTRY_SAFE (struct lanes_conn, conn, &lanes->conns, link) {
        if (conn->closed) {
            (void)free_conn(conn);
        } else if (!conn->closing && now - conn->received_at >= SILENCE_TIMEOUT) {
            fail_lane(conn, "no heartbeat for 5 s");
        } else if (conn->out.len == 0 && now - conn->sent_at >= KEEPALIVE_INTERVAL / 4 * 3) {
            begin_frame(conn);
        }
    }
}

/* Closes any older connection for the same node and lane number. That connection is dead, although
 * this node has not noticed yet. */
static void close_older_lanes(struct lanes *lanes, const struct peers_lane *lane)
{
    LIST_FOREACH_ENTRY_SAFE (struct lanes_conn, conn, &lanes->conns, link) {
        if (conn->lane.node == lane->node && conn->lane.number == lane->number) {
            close_lane(conn);
        }
    }
}

void lanes_take(struct lanes *lanes, const struct peers_lane *lane)
{
    if (lanes->closing) {
        peers_lane_free(lane);
        return;
    }
    close_older_lanes(lanes, lane);
    struct lanes_conn *conn = mem_alloc(sizeof(*conn));
    clk_ns now = loop_now(lanes->cfg.loop);
    conn->lanes = lanes;
    conn->lane = *lane;
    conn->lane.first = (struct bytes){0};
    conn->received_at = now;
    conn->sent_at = now;
    buf_init(&conn->out, OUT_MAX);
    buf_init(&conn->wire, OUT_MAX);
    buf_init(&conn->in, FRAME_MAX);
    for (enum lanes_message_kind kind = 0; kind < LANES_KINDS; kind++) {
        list_init(&conn->flows[kind].sliced);
        buf_init(&conn->flows[kind].parts, lanes_limits_of_message_kind(kind)->max);
    }
    list_push_back(&lanes->conns, &conn->link);
    list_push_back(&lanes->busy, &conn->busy);
    conn_open(&conn->net, lanes->cfg.loop, lane->fd, lane->tls);
    conn_recv_start(&conn->net, on_recv);
    if (lane->number == lanes->cfg.edge) {
        lanes->to[lane->node] = conn;
    }
    conn->awaits_first_frame = !lane->dialled;
    if (conn->awaits_first_frame) {
        CHECK_OK(buf_append(&conn->wire, lane->first));
        start_write(conn);
    } else {
        begin_frame(conn); /* the other side waits for a first frame before it sends */
        lanes_schedule_turn(lanes);
    }
    if (lanes->to[lane->node] == conn) {
        lanes_notify_connected(lanes, lane->node);
    }
}

void lanes_drop(struct lanes *lanes, raft_node_id node)
{
    LIST_FOREACH_ENTRY_SAFE (struct lanes_conn, conn, &lanes->conns, link) {
        if (conn->lane.node == node) {
            close_lane(conn);
        }
    }
}

void lanes_conns_close(struct lanes *lanes)
{
    LIST_FOREACH_ENTRY_SAFE (struct lanes_conn, conn, &lanes->conns, link) {
        if (conn->closed) {
            (void)free_conn(conn);
        } else {
            close_lane(conn);
        }
    }
}
