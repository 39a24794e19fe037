/* The broker's protocol between edge threads, and pausing of clients that wait for other edges.
 *
 * A LANES_BROKER message is a batch of records. Each record is a type u8 followed by:
 *
 *   HELLO     edges u8, reply u8   `edges` is the number of edges on the sender's node. All of the
 *                                  sender's interests follow. If `reply` is set, the sender knows
 *                                  nothing about the receiver, which must send its own HELLO.
 *   INTEREST  count u32, filter length u16, queue length u16, filter, queue
 *                                  A count of 0 removes the interest.
 *   WHOLE                          Removes the interests that were not announced since HELLO.
 *   MARK      change u64           Requests a confirmation.
 *   SEEN      change u64           Confirms a MARK.
 *   MESSAGE   lengths: u16 of queue, subject, shown and reply, u32 of headers and data, u16 of the
 *             trail (struct broker_aim); then these seven fields; with a queue also not_to u64
 *   HOLD      length u16, subject  A subscriber is falling behind on this subject. Clients that
 *                                  publish to any matching interest of the sender must wait.
 *   GO                             Ends the wait, as does HELLO. A subscriber that is still
 *                                  behind causes another HOLD.
 *   PART      offset u32, total u32, the rest of the batch
 *                                  A piece of a MESSAGE record, after its type byte, that is too
 *                                  large for a lane. Sent to other nodes from feature level 3 on.
 *
 * An edge sends HELLO to edge 0 of a node when it opens or when a lane to that node comes up, and
 * to the node's other edges once it learns their number. An edge that loses a lane forgets that
 * node and starts over, so nothing is ever retransmitted. A MARK is ordered after everything sent
 * before it, so it also confirms messages. */
#include "broker/broker_priv.h"

#include "level/level.h"
#include "mem/mem.h"
#include "node/node.h"

enum record {
    RECORD_HELLO = 1,
    RECORD_INTEREST,
    RECORD_WHOLE,
    RECORD_MARK,
    RECORD_SEEN,
    RECORD_MESSAGE,
    RECORD_HOLD,
    RECORD_GO,
    RECORD_PART
};

enum {
    MESSAGE_HEAD = 18,   /* header bytes of a MESSAGE record after the type byte */
    BATCH_BYTES = 16000, /* lanes carry up to this size without allocating */
    UNSPLIT_MAX = 8 * 1024 * 1024 + 64 * 1024, /* largest payload that is sent in one piece */
    RECORD_MAX = BROKER_PAYLOAD_MAX + 1024 * 1024,
    PART_HEAD = 9, /* header bytes of a PART record, with the type byte */
    PART_BYTES = 1024 * 1024,
    /* above this many queued bytes of PART records, new large messages are dropped */
    BACKLOG_PARTS_DROP = 192 * 1024 * 1024,
    /* Thresholds for the bytes queued for one peer; the last two do not count PART records: */
    BACKLOG_WAIT = 256 * 1024,       /* above this, publishers are paused */
    BACKLOG_DROP = 64 * 1024 * 1024, /* above this, new messages are dropped */
    BACKLOG_MAX = 128 * 1024 * 1024 /* above this, the queue is discarded and HELLO is sent again */
};

#define PATIENCE   CLK_S(1)
#define CAUSE_TIME CLK_S(2) /* all barriers of a client end this long after its latest cause */

struct late_batch {
    struct list link;
    size_t len;
    uint8_t data[];
};

/* ---- clients that wait ----------------------------------------------------------------------- */

static void on_wake(struct loop_call *call);

static void wake_clients(struct broker *broker)
{
    if (!list_empty(&broker->waiting)) {
        loop_defer(broker->loop, &broker->wake, on_wake);
    }
}

static void on_patience_over(struct loop_timer *timer)
{
    wake_clients(CONTAINER_OF(timer, struct broker, patience));
}

/* Returns the latest change number that all responsive edges have confirmed. */
static uint64_t settled_change(struct broker *broker)
{
    uint64_t settled = broker->change;
    clk_ns now = loop_now(broker->loop);
    clk_ns first_asked = now;
    LIST_FOREACH_ENTRY (const struct broker_peer, peer, &broker->peers, link) {
        clk_ns asked_at = peer->seen < peer->marked ? peer->asked_at : now;
        if (peer->is_heard && peer->seen < broker->change && now - asked_at < PATIENCE) {
            settled = peer->seen < settled ? peer->seen : settled;
            first_asked = asked_at < first_asked ? asked_at : first_asked;
        }
    }
    if (settled < broker->change) {
        loop_timer_set(broker->loop, &broker->patience, first_asked + PATIENCE, on_patience_over);
    }
    return settled;
}

static bool is_kept_waiting(const struct broker_client *client, uint64_t settled)
{
    return client->change > settled ||
           (client->full != NULL && client->full->backlog_bytes > BACKLOG_WAIT / 2);
}

static void move_client(struct broker_client *client, struct list *to)
{
    broker_leave(client);
    list_push_back(to, &client->link);
}

static void on_wake(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, wake);
    uint64_t settled = settled_change(broker);
    struct list ready;
    list_init(&ready);
    LIST_FOREACH_ENTRY_SAFE (struct broker_client, client, &broker->waiting, link) {
        if (!is_kept_waiting(client, settled)) {
            move_client(client, &ready);
        }
    }
    LIST_DRAIN (struct broker_client, client, &ready, link) {
        client->resume(client);
    }
}

bool broker_wait(struct broker *broker, struct broker_client *client)
{
    CHECK(client->resume != NULL);
    if (client->is_held) {
        return true;
    }
    if (is_kept_waiting(client, settled_change(broker))) {
        move_client(client, &broker->waiting);
        return true;
    }
    client->may_wait = false;
    client->change = 0;
    client->full = NULL;
    return false;
}

void broker_leave(struct broker_client *client)
{
    if (client->link.next != NULL) {
        list_remove(&client->link);
    }
    client->is_held = false;
}

static void hold_client(struct broker_client *client, struct broker_gate *gate)
{
    if (gate->held.next == NULL) {
        list_init(&gate->held);
    }
    move_client(client, &gate->held);
    client->is_held = true;
    client->may_wait = true;
}

void broker_hold_here(struct broker *broker, struct broker_gate *gate)
{
    struct broker_client *client = broker->publisher;
    if (client != NULL && !client->is_held && client->resume != NULL) {
        hold_client(client, gate);
    }
}

void broker_set_source(struct broker *broker, struct broker_source *source)
{
    broker->source = source;
}

void broker_note_cause(struct broker *broker, uint64_t cause)
{
    CHECK(broker->publisher != NULL);
    broker->publisher->cause = cause;
    broker->publisher->cause_until = loop_now(broker->loop) + CAUSE_TIME;
}

bool broker_has_cause(const struct broker *broker, const struct broker_client *client)
{
    return broker->source != NULL && loop_now(broker->loop) < client->cause_until;
}

bool broker_barrier(struct broker *broker, struct broker_client *client, struct bytes subject)
{
    struct broker_gate *gate =
        broker->source->begin_barrier(broker->source, client->cause, subject, client->cause_until);
    if (gate != NULL) {
        hold_client(client, gate);
    }
    return gate != NULL;
}

static void open_gate(struct broker *broker, struct broker_gate *gate)
{
    while (gate->held.next != NULL && !list_empty(&gate->held)) {
        move_client(CONTAINER_OF(gate->held.next, struct broker_client, link), &broker->waiting);
        wake_clients(broker);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static void drop_backlog(struct broker_peer *peer)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&peer->backlog)) != NULL) {
        mem_free(CONTAINER_OF(link, struct late_batch, link));
    }
    peer->backlog_bytes = 0;
    peer->backlog_part_bytes = 0;
}

/* Sends a batch to the peer. Returns false if the lane is full. A missing lane counts as success:
 * lost() has already been called, and found() will resynchronize the peer. */
static bool hand_to_lane(struct broker *broker, const struct broker_peer *peer, struct bytes batch)
{
    return lanes_send(broker->lanes, peer->at, LANES_BROKER, batch) != ERR_FULL;
}

static void send_backlog(struct broker *broker, struct broker_peer *peer)
{
    LIST_FOREACH_SAFE (link, after, &peer->backlog) {
        struct late_batch *late = CONTAINER_OF(link, struct late_batch, link);
        if (!hand_to_lane(broker, peer, bytes_of(late->data, late->len))) {
            return;
        }
        peer->backlog_bytes -= late->len;
        peer->backlog_part_bytes -= late->data[0] == RECORD_PART ? late->len : 0;
        list_remove(link);
        mem_free(late);
    }
}

static void end_batch(struct broker *broker, struct broker_peer *peer)
{
    struct bytes batch = buf_bytes(&peer->batch);
    if (batch.len > 0 && (peer->backlog_bytes > 0 || !hand_to_lane(broker, peer, batch))) {
        struct late_batch *late = mem_resize(NULL, sizeof(*late) + batch.len);
        late->len = batch.len;
        memcpy(late->data, batch.data, batch.len);
        list_push_back(&peer->backlog, &late->link);
        peer->backlog_bytes += batch.len;
    }
    buf_recycle(&peer->batch, 4 * BATCH_BYTES);
}

/* Sends the peer's batch, which holds a single MESSAGE record, as PART records. */
static void end_batch_in_parts(struct broker *broker, struct broker_peer *peer)
{
    struct bytes record = bytes_from(buf_bytes(&peer->batch), 1);
    for (size_t offset = 0; offset < record.len; offset += PART_BYTES) {
        size_t len = record.len - offset < PART_BYTES ? record.len - offset : PART_BYTES;
        struct late_batch *late = mem_resize(NULL, sizeof(*late) + PART_HEAD + len);
        late->len = PART_HEAD + len;
        late->data[0] = RECORD_PART;
        put_u32(late->data + 1, (uint32_t)offset);
        put_u32(late->data + 5, (uint32_t)record.len);
        memcpy(late->data + PART_HEAD, record.data + offset, len);
        list_push_back(&peer->backlog, &late->link);
        peer->backlog_bytes += late->len;
        peer->backlog_part_bytes += late->len;
    }
    buf_recycle(&peer->batch, 4 * BATCH_BYTES);
    send_backlog(broker, peer);
}

static void on_flush(struct loop_call *call);

/* Appends a record of `type` to the peer's batch and returns space for its `len` payload bytes. */
static inline uint8_t *add_record(struct broker *broker, struct broker_peer *peer, enum record type,
                                  size_t len)
{
    if (peer->batch.len + 1 + len > BATCH_BYTES) {
        end_batch(broker, peer);
    }
    if (peer->batch.len == 0) {
        loop_defer(broker->loop, &broker->flush, on_flush);
    }
    struct writer out = writer_of(&peer->batch);
    uint8_t *at = writer_take(&out, 1 + len);
    CHECK(at != NULL);
    at[0] = (uint8_t)type;
    return at + 1;
}

static inline uint8_t *put_text(uint8_t *at, struct bytes text)
{
    bytes_copy(at, text);
    return at + text.len;
}

static void add_interest(struct broker *broker, struct broker_peer *peer,
                         const struct broker_interest *interest)
{
    struct bytes text =
        bytes_of(interest->text, (size_t)interest->filter_len + interest->queue_len);
    uint8_t *at = add_record(broker, peer, RECORD_INTEREST, 8 + text.len);
    put_u32(at, interest->queue_len > 0 || interest->sub_count == 0 ? interest->sub_count : 1);
    put_u16(at + 4, interest->filter_len);
    put_u16(at + 6, interest->queue_len);
    (void)put_text(at + 8, text);
}

static void greet(struct broker *broker, struct broker_peer *peer, bool asks)
{
    uint8_t *at = add_record(broker, peer, RECORD_HELLO, 2);
    at[0] = (uint8_t)broker->edge_count;
    at[1] = asks;
    LIST_FOREACH (link, &broker->own) {
        add_interest(broker, peer, CONTAINER_OF(link, struct broker_interest, link));
    }
    (void)add_record(broker, peer, RECORD_WHOLE, 0);
    peer->is_greeted = true;
    peer->marked = peer->seen; /* a MARK or its SEEN may have been lost */
}

static void on_flush(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, flush);
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->backlog_bytes - peer->backlog_part_bytes > BACKLOG_MAX) {
            drop_backlog(peer);
            buf_clear(&peer->batch);
            greet(broker, peer, true);
        }
        if (peer->is_greeted && peer->marked < broker->change) {
            peer->asked_at = peer->seen < peer->marked ? peer->asked_at : loop_now(broker->loop);
            peer->marked = broker->change;
            put_u64(add_record(broker, peer, RECORD_MARK, 8), peer->marked);
        }
        end_batch(broker, peer);
    }
}

void broker_flush(struct broker *broker, struct broker_client *client)
{
    if (client->has_passed) {
        client->has_passed = false;
        client->change = ++broker->change;
        client->may_wait = true;
        loop_defer(broker->loop, &broker->flush, on_flush);
    }
}

void broker_announce(struct broker *broker, const struct broker_interest *interest)
{
    broker->change++;
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->is_greeted) {
            add_interest(broker, peer, interest);
        }
    }
}

static bool can_pass(const struct broker *broker, const struct broker_peer *peer, size_t payload)
{
    if (payload <= UNSPLIT_MAX) {
        return peer->backlog_bytes - peer->backlog_part_bytes <= BACKLOG_DROP;
    }
    return payload <= BROKER_PAYLOAD_MAX && peer->backlog_part_bytes <= BACKLOG_PARTS_DROP &&
           (peer->at.node == broker->self.node || node_level(broker->node) >= LEVEL_THIRD);
}

void broker_pass(struct broker *broker, struct broker_peer *peer, const struct broker_msg *msg,
                 struct broker_aim aim)
{
    struct bytes queue = aim.queue;
    size_t payload = msg->headers.len + msg->data.len;
    struct broker_client *publisher = broker->publisher;
    if (publisher != NULL) {
        publisher->has_passed = true;
        if (peer->backlog_bytes > BACKLOG_WAIT || payload > UNSPLIT_MAX) {
            publisher->may_wait = true;
            publisher->full = peer;
        }
    }
    if (!can_pass(broker, peer, payload) ||
        (msg->subject.len | msg->shown.len | msg->reply.len) > UINT16_MAX) {
        metric_add(&broker->dropped, 1);
        return;
    }
    size_t names = queue.len + msg->subject.len + msg->shown.len + msg->reply.len;
    size_t tail = aim.trail.len + (queue.len > 0 ? sizeof(aim.not_to) : 0);
    uint8_t *at = add_record(broker, peer, RECORD_MESSAGE, MESSAGE_HEAD + names + payload + tail);
    put_u16(at, (uint16_t)queue.len);
    put_u16(at + 2, (uint16_t)msg->subject.len);
    put_u16(at + 4, (uint16_t)msg->shown.len);
    put_u16(at + 6, (uint16_t)msg->reply.len);
    put_u32(at + 8, (uint32_t)msg->headers.len);
    put_u32(at + 12, (uint32_t)msg->data.len);
    put_u16(at + 16, (uint16_t)aim.trail.len);
    at = put_text(put_text(at + MESSAGE_HEAD, queue), msg->subject);
    at = put_text(put_text(at, msg->shown), msg->reply);
    at = put_text(put_text(put_text(at, msg->headers), msg->data), aim.trail);
    if (queue.len > 0) {
        put_u64(at, aim.not_to);
    }
    if (payload > UNSPLIT_MAX) {
        end_batch_in_parts(broker, peer);
    }
    metric_add(&broker->passed, 1);
}

/* ---- pausing publishers on other edges ------------------------------------------------------- */

void broker_hold(struct broker *broker, struct broker_gate *gate)
{
    if (broker->sender == NULL || broker->depth > 1) {
        broker_hold_here(broker, gate);
        return;
    }
    uint8_t *at = add_record(broker, broker->sender, RECORD_HOLD, 2 + broker->sent.len);
    put_u16(at, (uint16_t)broker->sent.len);
    (void)put_text(at + 2, broker->sent);
    broker->sender->held_for = gate;
}

void broker_release(struct broker *broker, struct broker_gate *gate)
{
    open_gate(broker, gate);
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->held_for == gate) {
            peer->held_for = NULL;
            (void)add_record(broker, peer, RECORD_GO, 0);
        }
    }
}

static void take_hold(struct broker *broker, struct broker_peer *peer, struct reader *in)
{
    uint16_t len = read_u16(in);
    struct subject_found found = subject_tree_match(broker->tree, read_raw(in, len));
    for (size_t i = 0; i < found.count; i++) {
        struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        LIST_FOREACH_ENTRY (struct broker_claim, claim, &interest->claims, of_interest) {
            claim->hold = claim->peer == peer ? peer->hold : claim->hold;
        }
    }
}

static void end_hold(struct broker *broker, struct broker_peer *peer)
{
    peer->hold++;
    open_gate(broker, &peer->gate);
}

/* ---- peers ----------------------------------------------------------------------------------- */

static struct broker_peer *obtain_peer(struct broker *broker, struct lanes_at at)
{
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->at.node == at.node && peer->at.edge == at.edge) {
            return peer;
        }
    }
    struct broker_peer *peer = mem_alloc(sizeof(*peer));
    peer->at = at;
    peer->hold = 1;
    peer->marked = peer->seen = broker->first_change;
    list_init(&peer->claims);
    list_init(&peer->backlog);
    buf_init(&peer->batch, 1 + RECORD_MAX);
    buf_init(&peer->parts, RECORD_MAX);
    list_push_back(&broker->peers, &peer->link);
    return peer;
}

/* Sends HELLO to each of the node's first `edges` edges that has not been sent one yet. */
static void greet_node(struct broker *broker, raft_node_id node, uint32_t edges)
{
    for (uint32_t edge = 0; edge < edges; edge++) {
        if (node != broker->self.node || edge != broker->self.edge) {
            struct broker_peer *peer = obtain_peer(broker, (struct lanes_at){node, edge});
            if (!peer->is_greeted) {
                greet(broker, peer, true);
            }
        }
    }
}

static void forget_peer(struct broker *broker, struct broker_peer *peer)
{
    peer->is_heard = false;
    peer->is_greeted = false;
    peer->held_for = NULL;
    end_hold(broker, peer);
    peer->round++;
    broker_claims_sweep(broker, peer);
    drop_backlog(peer);
    buf_done(&peer->batch);
    buf_done(&peer->parts);
}

enum broker_reach broker_reach_of(struct broker *broker, uint32_t node)
{
    enum broker_reach reach = BROKER_UNKNOWN;
    LIST_FOREACH_ENTRY (const struct broker_peer, peer, &broker->peers, link) {
        if (peer->at.node == node && peer->is_heard) {
            return BROKER_CONNECTED;
        }
        reach = peer->at.node == node && peer->was_heard ? BROKER_LOST : reach;
    }
    return reach;
}

void broker_on_reach(struct broker *broker, void (*changed)(void *self), void *self)
{
    broker->on_reach = changed;
    broker->on_reach_self = self;
}

static void report_reach(const struct broker *broker)
{
    if (broker->on_reach != NULL) {
        broker->on_reach(broker->on_reach_self);
    }
}

static void on_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->at.node == node) {
            forget_peer(broker, peer);
        }
    }
    report_reach(broker);
    wake_clients(broker);
}

/* Sends HELLO to the node's edges again, because everything sent while the lane was down was
 * lost. */
static void on_lane_found(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->at.node == node && peer->is_greeted) {
            greet(broker, peer, true);
        }
    }
    greet_node(broker, node, 1);
}

static void on_lane_room(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer, peer, &broker->peers, link) {
        if (peer->at.node == node) {
            send_backlog(broker, peer);
        }
    }
    wake_clients(broker);
}

/* ---- receiving ------------------------------------------------------------------------------- */

static void take_hello(struct broker *broker, struct broker_peer *peer, struct reader *in)
{
    uint8_t edges = read_u8(in);
    bool asks = read_u8(in) != 0;
    if (!reader_ok(in) || edges > LANES_EDGES_MAX) {
        return;
    }
    peer->is_heard = true;
    peer->was_heard = true;
    report_reach(broker);
    end_hold(broker, peer); /* a GO record may have been lost */
    peer->round++;
    peer->marked = peer->seen; /* a SEEN record may have been lost */
    loop_defer(broker->loop, &broker->flush, on_flush);
    if (asks || !peer->is_greeted) {
        greet(broker, peer, false);
    }
    greet_node(broker, peer->at.node, edges);
}

static void take_interest(struct broker *broker, struct broker_peer *peer, struct reader *in)
{
    uint32_t count = read_u32(in);
    uint16_t filter_len = read_u16(in);
    uint16_t queue_len = read_u16(in);
    struct bytes filter = read_raw(in, filter_len);
    struct bytes queue = read_raw(in, queue_len);
    if (reader_ok(in) && peer->is_heard && subject_is_filter(filter)) {
        broker_claim_set(broker, peer, filter, queue, count);
    }
}

static inline struct bytes next_text(const uint8_t **at, size_t len)
{
    *at += len;
    return bytes_of(*at - len, len);
}

static void take_passed(struct broker *broker, struct broker_peer *peer, struct reader *in)
{
    const uint8_t *head = reader_take(in, MESSAGE_HEAD);
    if (head == NULL) {
        return;
    }
    size_t names =
        (size_t)get_u16(head) + get_u16(head + 2) + get_u16(head + 4) + get_u16(head + 6);
    const uint8_t *at =
        reader_take(in, names + get_u32(head + 8) + get_u32(head + 12) + get_u16(head + 16));
    if (at == NULL) {
        return;
    }
    struct bytes queue = next_text(&at, get_u16(head));
    struct broker_msg msg = {0};
    msg.subject = next_text(&at, get_u16(head + 2));
    msg.shown = next_text(&at, get_u16(head + 4));
    msg.reply = next_text(&at, get_u16(head + 6));
    msg.headers = next_text(&at, get_u32(head + 8));
    msg.data = next_text(&at, get_u32(head + 12));
    struct bytes trail = next_text(&at, get_u16(head + 16));
    uint64_t not_to = queue.len > 0 ? read_u64(in) : 0;
    broker->sender = peer;
    broker->sent = msg.subject;
    broker_arrived(broker, &msg, (struct broker_aim){queue, trail, not_to});
    broker->sender = NULL;
}

/* Collects the parts of a large message. A gap, left by a lost lane, discards the message. */
static void take_part(struct broker *broker, struct broker_peer *peer, struct reader *in)
{
    uint32_t offset = read_u32(in);
    uint32_t total = read_u32(in);
    struct bytes part = read_raw(in, reader_left(in));
    if (offset == 0) {
        buf_clear(&peer->parts);
    }
    if (!reader_ok(in) || offset != peer->parts.len || buf_append(&peer->parts, part) != ERR_OK) {
        buf_done(&peer->parts);
    } else if (peer->parts.len >= total) {
        struct reader whole = reader_of(buf_bytes(&peer->parts));
        take_passed(broker, peer, &whole);
        buf_done(&peer->parts);
    }
}

static void take_seen(struct broker *broker, struct broker_peer *peer, uint64_t change)
{
    if (change > peer->seen && change <= peer->marked) {
        peer->seen = change;
        peer->asked_at = loop_now(broker->loop);
        wake_clients(broker);
    }
}

static void on_batch(struct lanes_handler *handler, struct lanes_at from, struct bytes body)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    struct broker_peer *peer = obtain_peer(broker, from);
    struct reader in = reader_of(body);
    while (reader_left(&in) > 0) {
        switch (read_u8(&in)) {
        case RECORD_MESSAGE:
            take_passed(broker, peer, &in);
            break;
        case RECORD_PART:
            take_part(broker, peer, &in);
            break;
        case RECORD_HELLO:
            take_hello(broker, peer, &in);
            break;
        case RECORD_INTEREST:
            take_interest(broker, peer, &in);
            break;
        case RECORD_WHOLE:
            broker_claims_sweep(broker, peer);
            break;
        case RECORD_MARK:
            put_u64(add_record(broker, peer, RECORD_SEEN, 8), read_u64(&in));
            break;
        case RECORD_SEEN:
            take_seen(broker, peer, read_u64(&in));
            break;
        case RECORD_HOLD:
            take_hold(broker, peer, &in);
            break;
        case RECORD_GO:
            end_hold(broker, peer);
            break;
        default:
            return;
        }
    }
}

/* ---- opening and closing --------------------------------------------------------------------- */

void broker_peers_open(struct broker *broker)
{
    list_init(&broker->peers);
    list_init(&broker->waiting);
    broker->handler = (struct lanes_handler){
        .message = on_batch, .room = on_lane_room, .lost = on_lane_lost, .found = on_lane_found};
    lanes_handle(broker->lanes, LANES_BROKER, &broker->handler);
    greet_node(broker, broker->self.node, broker->edge_count);
    for (raft_node_id node = 1; node <= RAFT_NODE_ID_MAX; node++) {
        /* An empty batch has no effect, but sending it shows whether a lane to the node exists. */
        if (node != broker->self.node && lanes_send(broker->lanes, (struct lanes_at){node, 0},
                                                    LANES_BROKER, (struct bytes){0}) == ERR_OK) {
            greet_node(broker, node, 1);
        }
    }
}

void broker_peers_close(struct broker *broker)
{
    CHECK(list_empty(&broker->waiting));
    lanes_handle(broker->lanes, LANES_BROKER, NULL);
    LIST_DRAIN (struct broker_peer, peer, &broker->peers, link) {
        end_batch(broker, peer); /* announces that the last subscriptions have ended */
        forget_peer(broker, peer);
        mem_free(peer);
    }
    loop_call_cancel(&broker->flush);
    loop_call_cancel(&broker->wake);
    loop_timer_cancel(broker->loop, &broker->patience);
}
