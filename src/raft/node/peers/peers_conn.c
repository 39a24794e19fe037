/* One connection between nodes: frames out, frames in, and its end.
 *
 * Place: node/peers. Sending: frames are copied once, into the buffer that is being filled, while
 * the other buffer is with the loop; so everything that came up during one write leaves in the
 * next. Receiving: a frame that lies whole in the received chunk is delivered from there; only one
 * that is cut by the chunk's end is put together in conn->in. */
#include "peers/peers_priv.h"

#include "check/check.h"
#include "crc/crc32c.h"
#include "log/log.h"
#include "mem/mem.h"

static void on_recv(struct tcp_conn *tcp, enum err err, struct bytes data);

static struct peers_conn *conn_of(struct tcp_conn *tcp)
{
    return CONTAINER_OF(tcp, struct peers_conn, tcp);
}

struct peers_conn *peers_conn_new(struct peers *peers)
{
    struct peers_conn *conn = mem_alloc(sizeof(*conn));
    conn->peers = peers;
    /* TLS adds to what is queued; its part is bounded by PEERS_SEAL_BYTES. */
    size_t most = peers->queue_bytes_max + tls_wire_bytes(PEERS_SEAL_BYTES);
    buf_init(&conn->out[0], most);
    buf_init(&conn->out[1], most);
    buf_init(&conn->in, (size_t)peers->frame_bytes_max + PEERS_HEAD_BYTES);
    conn->heard_at = loop_now(peers->loop);
    list_push_back(&peers->conns, &conn->link_all);
    list_push_back(&peers->busy, &conn->link_busy);
    return conn;
}

/* ---- the end --------------------------------------------------------------------------------- */

void peers_conn_free(struct peers_conn *conn)
{
    struct peers *peers = conn->peers;
    CHECK(conn->closing && !conn->sending);
    list_remove(&conn->link_all);
    list_remove(&conn->link_busy);
    buf_done(&conn->out[0]);
    buf_done(&conn->out[1]);
    buf_done(&conn->in);
    tls_free(conn->tls);
    mem_free(conn->lane);
    mem_free(conn);
    peers_maybe_closed(peers);
}

static void on_closed(struct tcp_conn *tcp)
{
    peers_conn_free(conn_of(tcp));
}

void peers_conn_drop(struct peers_conn *conn, const char *reason)
{
    if (conn->closing) {
        return;
    }
    conn->closing = true;
    loop_timer_cancel(conn->peers->loop, &conn->timer);
    tcp_close(&conn->tcp, on_closed);
    struct peers_link *link = conn->link;
    if (link != NULL) {
        CHECK(link->conn == conn);
        conn->link = NULL;
        link->conn = NULL;
        peers_link_lost(link, reason);
        return;
    }
    if (conn->partner != NULL) {
        peers_relay_unpair(conn);
    }
    if (conn->state == PEERS_RELAYING) {
        return;
    }
    CHECK(conn->peers->stranger_count > 0);
    conn->peers->stranger_count--;
    if (conn->asker != NULL) {
        peers_join_lost(conn, reason);
    } else if (conn->state == PEERS_GREETING && !conn->probe && !conn->hung_up) {
        peers_log_stranger(conn->peers, conn->from, reason);
    }
}

static void on_timer(struct loop_timer *timer)
{
    struct peers_conn *conn = CONTAINER_OF(timer, struct peers_conn, timer);
    bool shaking = conn->tls != NULL && !tls_is_open(conn->tls);
    if (conn->link != NULL && conn->link->channel == PEERS_LOG) {
        conn->link->peer->mute = true;
    }
    peers_conn_drop(conn, shaking ? "the TLS handshake timed out"
                          : conn->state == PEERS_JOINING
                              ? "the join request timed out"
                              : "timed out waiting for the peer's hello");
}

void peers_conn_start(struct peers_conn *conn)
{
    struct loop *loop = conn->peers->loop;
    conn->state = PEERS_GREETING;
    conn->heard_at = loop_now(loop);
    loop_timer_set(loop, &conn->timer, loop_now(loop) + CLK_MS(PEERS_HELLO_TIMEOUT_MS), on_timer);
    tcp_recv_start(&conn->tcp, on_recv);
    peers_secure_begin(conn);
}

void peers_conn_wait(struct peers_conn *conn, clk_ns limit)
{
    struct loop *loop = conn->peers->loop;
    loop_timer_set(loop, &conn->timer, loop_now(loop) + limit, on_timer);
}

/* What waits leaves, then our end of the connection is closed. */
static void send_last(struct peers_conn *conn)
{
    peers_conn_flush(conn);
    if (conn->closing || conn->out[conn->filling].len > 0) {
        return;
    }
    peers_secure_end(conn);
    peers_conn_flush(conn);
    if (!conn->closing && !peers_secure_has_more(conn)) {
        tcp_shutdown(&conn->tcp);
    }
}

void peers_conn_last_word(struct peers_conn *conn, uint8_t kind, struct bytes body)
{
    struct loop *loop = conn->peers->loop;
    CHECK(conn->link == NULL && conn->state != PEERS_REFUSING && !conn->closing);
    if (conn->partner != NULL) {
        peers_relay_unpair(conn);
    }
    conn->state = PEERS_REFUSING;
    if (peers_secure_can_say(conn)) {
        (void)peers_conn_queue(conn, kind, body);
    } else {
        buf_clear(&conn->out[conn->filling]); /* our hello: it will not be heard */
        conn->sealed = 0;
    }
    send_last(conn);
    loop_timer_set(loop, &conn->timer, loop_now(loop) + CLK_MS(PEERS_REFUSE_TIMEOUT_MS), on_timer);
    tcp_recv_start(&conn->tcp, on_recv); /* it may have rested */
}

void peers_conn_refuse(struct peers_conn *conn, const char *reason)
{
    struct peers_link *link = conn->link;
    conn->link = NULL;
    if (link != NULL) {
        link->conn = NULL;
        conn->peers->stranger_count++;
    }
    peers_conn_last_word(conn, PEERS_FRAME_REFUSE, bytes_of_str(reason));
    if (link != NULL) {
        peers_link_lost(link, reason);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static void mark_busy(struct peers_conn *conn)
{
    if (!list_linked(&conn->link_busy)) {
        list_push_back(&conn->peers->busy, &conn->link_busy);
    }
}

static bool has_output(const struct peers_conn *conn)
{
    return conn->out[conn->filling].len > 0 || peers_secure_has_more(conn);
}

bool peers_conn_queue(struct peers_conn *conn, uint8_t kind, struct bytes body)
{
    CHECK(body.len <= conn->peers->frame_bytes_max);
    struct buf *out = &conn->out[conn->filling];
    size_t size = PEERS_HEAD_BYTES + body.len;
    size_t waiting = out->len - conn->sealed + conn->out[1 - conn->filling].len;
    if (size + waiting > conn->peers->queue_bytes_max || buf_reserve(out, size) != ERR_OK) {
        return false;
    }
    uint8_t *head = out->data + out->len;
    put_u32(head, (uint32_t)body.len);
    head[4] = kind;
    put_u32(head + 5, crc32c(crc32c(0, head, 5), body.data, body.len));
    if (body.len > 0) {
        memcpy(head + PEERS_HEAD_BYTES, body.data, body.len);
    }
    out->len += size;
    mark_busy(conn);
    conn->sent_at = loop_now(conn->peers->loop);
    return true;
}

static void on_sent(struct tcp_send_req *req, enum err err)
{
    struct peers_conn *conn = CONTAINER_OF(req, struct peers_conn, req);
    struct buf *sent = &conn->out[1 - conn->filling];
    CHECK(conn->sending);
    conn->sending = false;
    if (err == ERR_OK && conn->link != NULL) {
        conn->link->peer->status.sent_bytes += sent->len;
    }
    buf_recycle(sent, PEERS_KEEP_BYTES);
    if (err != ERR_OK) {
        conn->hung_up = true;
        peers_conn_drop(conn, err_text(err));
    } else if (conn->state == PEERS_REFUSING) {
        send_last(conn);
    } else if (conn->state == PEERS_LEAVING) {
        peers_lane_leave(conn);
    } else if (conn->state == PEERS_RELAYING) {
        peers_relay_sent(conn);
    } else if (conn->tls != NULL) {
        peers_conn_flush(conn); /* the turn's end knows those with a link only */
    }
}

void peers_conn_flush(struct peers_conn *conn)
{
    struct buf *out = &conn->out[conn->filling];
    if (conn->sending || conn->closing || !has_output(conn) || conn->state == PEERS_CONNECTING) {
        return;
    }
    if (conn->state == PEERS_OPEN && conn->link != NULL &&
        peers_are_cut(conn->peers->sides, conn->peers->self, conn->link->peer->id)) {
        return;
    }
    if (conn->tls != NULL) {
        out = peers_secure_seal(conn);
    } else {
        conn->filling = 1 - conn->filling;
    }
    if (conn->closing || out->len == 0) {
        return; /* the handshake is not done: frames wait */
    }
    conn->sending = true;
    conn->iov = (struct iovec){.iov_base = out->data, .iov_len = out->len};
    tcp_send(&conn->tcp, &conn->req, &conn->iov, 1, on_sent);
}

void peers_flush_busy(struct peers *peers)
{
    LIST_FOREACH_ENTRY_SAFE (struct peers_conn, conn, &peers->busy, link_busy) {
        if (conn->link != NULL && conn->link->channel < PEERS_CHANNEL_COUNT) {
            peers_conn_flush(conn);
        }
        if (!has_output(conn)) {
            list_remove(&conn->link_busy);
        }
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* Length and kind of a frame whose head is here. False: such a frame may not come now. */
static bool head_is_allowed(struct peers_conn *conn, const uint8_t *head)
{
    uint32_t len = get_u32(head);
    if (conn->state == PEERS_OPEN) {
        if (len > conn->peers->frame_bytes_max) {
            peers_conn_drop(conn, "received a frame over the size limit");
            return false;
        }
        return true;
    }
    uint8_t kind = head[4];
    if (conn->asker != NULL) {
        bool answer = kind == PEERS_FRAME_JOINED || kind == PEERS_FRAME_REFUSE;
        if (len > PEERS_JOINED_BYTES_MAX || !answer) {
            peers_conn_drop(conn, "the response is not from a Flotilla node");
            return false;
        }
        return true;
    }
    bool known = kind == PEERS_FRAME_HELLO ||
                 kind == (conn->dialled ? PEERS_FRAME_REFUSE : PEERS_FRAME_JOIN) ||
                 (kind == PEERS_FRAME_RELAY && (!conn->dialled || conn->awaits_relay));
    bool silent = conn->state == PEERS_JOINING || conn->state == PEERS_LEAVING ||
                  conn->state == PEERS_RELAY_PENDING;
    if (silent || len > PEERS_HELLO_BYTES_MAX || !known) {
        peers_conn_drop(conn, "the received data is not the hello of a Flotilla node");
        return false;
    }
    return true;
}

static void on_rested(struct loop_timer *timer)
{
    struct peers_conn *conn = CONTAINER_OF(timer, struct peers_conn, timer);
    tcp_recv_start(&conn->tcp, on_recv);
}

/* Each frame of news costs every edge something. Who floods this node with them loses those that
 * are too many, as news may be lost, and is read from so slowly that looking at them costs next to
 * nothing. */
static bool is_too_much_news(struct peers_conn *conn)
{
    struct loop *loop = conn->peers->loop;
    clk_ns now = loop_now(loop);
    if (now - conn->news_since >= CLK_S(1)) {
        conn->news_since = now;
        conn->news = 0;
    }
    conn->news++;
    if (conn->news <= PEERS_NEWS_MAX) {
        return false;
    }
    if (conn->news == PEERS_NEWS_MAX + 1) {
        log_event(LOG_PEER_SLOWED, "node=%u", conn->link->peer->id);
    }
    if (!loop_timer_is_set(&conn->timer)) {
        tcp_recv_stop(&conn->tcp);
        loop_timer_set(loop, &conn->timer, now + CLK_MS(PEERS_REST_MS), on_rested);
    }
    return true;
}

static void open_frame(struct peers_conn *conn, uint8_t kind, struct bytes body)
{
    struct peers *peers = conn->peers;
    struct peers_peer *peer = conn->link->peer;
    peer->status.last_heard = loop_now(peers->loop);
    if (kind == PEERS_FRAME_ALIVE || (kind == PEERS_FRAME_NEWS && is_too_much_news(conn))) {
        return;
    }
    if (kind == PEERS_FRAME_REFUSE) {
        peers_refused(conn, body);
        return;
    }
    if (kind == PEERS_FRAME_RELAY_QUERY || kind == PEERS_FRAME_RELAY_OFFER) {
        peers_detour_frame(conn, kind, body);
        return;
    }
    if (kind == PEERS_FRAME_HELLO || kind == PEERS_FRAME_JOIN || kind == PEERS_FRAME_JOINED ||
        kind == PEERS_FRAME_RELAY) {
        peers_conn_drop(conn, "received a second hello");
        return;
    }
    enum err err = peers->env.frame(peers->env.self, peer->id, conn->link->channel, kind, body);
    if (err != ERR_OK) {
        peers_conn_drop(conn, err == ERR_CLOSED ? "reconnecting to exchange cluster IDs"
                                                : "received a malformed frame");
    }
}

static void whole_frame(struct peers_conn *conn, const uint8_t *frame, size_t size)
{
    struct bytes body = bytes_of(frame + PEERS_HEAD_BYTES, size - PEERS_HEAD_BYTES);
    uint32_t crc = crc32c(crc32c(0, frame, 5), body.data, body.len);
    if (crc != get_u32(frame + 5)) {
        peers_conn_drop(conn, "received a frame with a wrong checksum");
        return;
    }
    uint8_t kind = frame[4];
    if (conn->state == PEERS_OPEN) {
        open_frame(conn, kind, body);
    } else if (conn->asker != NULL) {
        peers_join_answered(conn, kind, body);
    } else if (conn->awaits_relay) {
        peers_relay_response(conn, kind);
    } else if (kind == PEERS_FRAME_RELAY) {
        peers_relay_accept(conn, body);
    } else if (conn->probe) {
        peers_search_rejected(conn, body);
        peers_conn_drop(conn, "the peer has responded");
    } else if (kind == PEERS_FRAME_HELLO && conn->peers->self == 0) {
        peers_conn_drop(conn, "this node is not part of a cluster yet"); /* see peers_lobby.h */
    } else if (kind == PEERS_FRAME_HELLO) {
        peers_hello_receive(conn, body);
    } else if (kind == PEERS_FRAME_JOIN) {
        peers_join_receive(conn, body);
    } else {
        peers_refused(conn, body);
    }
}

/* Bytes of the frame that begins here, as far as one can know: at least a head. */
static size_t frame_size(const uint8_t *data, size_t len)
{
    return len < PEERS_HEAD_BYTES ? PEERS_HEAD_BYTES : PEERS_HEAD_BYTES + (size_t)get_u32(data);
}

/* Adds to the frame in conn->in; returns what is left of the data. */
static struct bytes take_partial(struct peers_conn *conn, struct bytes data)
{
    struct buf *in = &conn->in;
    size_t size = frame_size(in->data, in->len);
    size_t part = size - in->len < data.len ? size - in->len : data.len;
    enum err err = buf_reserve(in, size - in->len);
    CHECK(err == ERR_OK); /* its length was allowed */
    err = buf_append(in, bytes_of(data.data, part));
    CHECK(err == ERR_OK);
    bool head_came = size == PEERS_HEAD_BYTES && in->len == size;
    if (head_came && !head_is_allowed(conn, in->data)) {
        return data;
    }
    if (in->len >= PEERS_HEAD_BYTES && in->len == frame_size(in->data, in->len)) {
        whole_frame(conn, in->data, in->len);
        buf_recycle(in, PEERS_KEEP_BYTES);
    }
    return bytes_from(data, part);
}

/* Takes a frame, or the beginning of one, from the data; returns what is left. */
static struct bytes take_frame(struct peers_conn *conn, struct bytes data)
{
    if (conn->in.len > 0 || data.len < PEERS_HEAD_BYTES) {
        return take_partial(conn, data);
    }
    if (!head_is_allowed(conn, data.data)) {
        return data;
    }
    size_t size = frame_size(data.data, data.len);
    if (size <= data.len) {
        whole_frame(conn, data.data, size);
        return bytes_from(data, size);
    }
    enum err err = buf_reserve(&conn->in, size);
    CHECK(err == ERR_OK);
    err = buf_append(&conn->in, data);
    CHECK(err == ERR_OK);
    return bytes_from(data, data.len);
}

static void on_recv(struct tcp_conn *tcp, enum err err, struct bytes data)
{
    struct peers_conn *conn = conn_of(tcp);
    if (err != ERR_OK || data.len == 0) {
        conn->hung_up = true;
        peers_conn_drop(conn, err != ERR_OK ? err_text(err) : "the peer closed the connection");
        return;
    }
    conn->heard_at = loop_now(conn->peers->loop);
    if (conn->link != NULL) {
        conn->link->peer->status.received_bytes += data.len;
    }
    if (conn->tls != NULL) {
        if (conn->state != PEERS_REFUSING) {
            mark_busy(conn); /* TLS may respond to a record */
            peers_secure_receive(conn, data);
        }
    } else if (!peers_secure_meets_tls(conn, data)) {
        peers_conn_take(conn, data);
    }
}

void peers_conn_take(struct peers_conn *conn, struct bytes data)
{
    while (data.len > 0 && !conn->closing && conn->state != PEERS_REFUSING) {
        data = take_frame(conn, data);
    }
}
