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
 *             trail (struct broker_forwarded_msg_recipients); then these seven fields; with a queue
 *             also not_to u64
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

enum peer_record_type {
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

#define CONFIRM_TIMEOUT CLK_S(1)
#define CAUSE_TIME      CLK_S(2) /* all barriers of a client end this long after its latest cause */

struct queued_batch {
    struct list link;
    size_t len;
    uint8_t data[];
};

/* ---- clients that wait ----------------------------------------------------------------------- */

static void resume_ready_clients(struct loop_call *call);

static void wake_clients(struct broker *broker)
{
    if (!list_empty(&broker->waiting)) {
        loop_defer(broker->loop, &broker->wake, resume_ready_clients);
    }
}

static void on_interest_ack_timeout(struct loop_timer *timer)
{
    wake_clients(CONTAINER_OF(timer, struct broker, confirm_timer));
}

/* Returns the latest change number that all responsive edges have confirmed. */
static uint64_t last_acked_subscription_change(struct broker *broker)
{
    uint64_t settled = broker->change;
    clk_ns now = loop_now(broker->loop);
    clk_ns first_marked = now;
    LIST_FOREACH_ENTRY (const struct broker_peer_thread, peer, &broker->peers, link) {
        clk_ns marked_at = peer->seen < peer->marked ? peer->marked_at : now;
        if (peer->is_connected && peer->seen < broker->change &&
            now - marked_at < CONFIRM_TIMEOUT) {
            settled = peer->seen < settled ? peer->seen : settled;
            first_marked = marked_at < first_marked ? marked_at : first_marked;
        }
    }
    if (settled < broker->change) {
        loop_timer_set(broker->loop, &broker->confirm_timer, first_marked + CONFIRM_TIMEOUT,
                       on_interest_ack_timeout);
    }
    return settled;
}

static bool client_must_keep_waiting(const struct broker_client *client, uint64_t settled)
{
    return client->change > settled ||
           (client->full != NULL && client->full->backlog_bytes > BACKLOG_WAIT / 2);
}

static void move_client_to_list(struct broker_client *client, struct list *to)
{
    broker_remove_from_wait_list(client);
    list_push_back(to, &client->link);
}

static void resume_ready_clients(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, wake);
    uint64_t settled = last_acked_subscription_change(broker);
    struct list ready;
    list_init(&ready);
    LIST_FOREACH_ENTRY_SAFE (struct broker_client, client, &broker->waiting, link) {
        if (!client_must_keep_waiting(client, settled)) {
            move_client_to_list(client, &ready);
        }
    }
    LIST_DRAIN (struct broker_client, client, &ready, link) {
        client->resume(client);
    }
}

bool broker_pause_client_if_needed(struct broker *broker, struct broker_client *client)
{
    CHECK(client->resume != NULL);
    if (client->is_held) {
        return true;
    }
    if (client_must_keep_waiting(client, last_acked_subscription_change(broker))) {
        move_client_to_list(client, &broker->waiting);
        return true;
    }
    client->may_wait = false;
    client->change = 0;
    client->full = NULL;
    return false;
}

void broker_remove_from_wait_list(struct broker_client *client)
{
    if (client->link.next != NULL) {
        list_remove(&client->link);
    }
    client->is_held = false;
}

static void pause_client(struct broker_client *client, struct broker_paused_publishers *gate)
{
    if (gate->held.next == NULL) {
        list_init(&gate->held);
    }
    move_client_to_list(client, &gate->held);
    client->is_held = true;
    client->may_wait = true;
}

void broker_pause_local_publisher(struct broker *broker, struct broker_paused_publishers *gate)
{
    struct broker_client *client = broker->publisher;
    if (client != NULL && !client->is_held && client->resume != NULL) {
        pause_client(client, gate);
    }
}

void broker_set_stream_lookup(struct broker *broker, broker_stream_subjects_fn *lookup, void *self)
{
    broker->stream_lookup = lookup;
    broker->stream_lookup_self = self;
}

struct bytes broker_stream_subjects(const struct broker *broker, struct bytes stream)
{
    return broker->stream_lookup != NULL ? broker->stream_lookup(broker->stream_lookup_self, stream)
                                         : bytes_of(NULL, 0);
}

void broker_set_barrier_hook(struct broker *broker, struct broker_delivery_barrier_hook *source)
{
    broker->source = source;
}

void broker_arm_publisher_barrier(struct broker *broker, uint64_t cause)
{
    CHECK(broker->publisher != NULL);
    broker->publisher->cause = cause;
    broker->publisher->cause_until = loop_now(broker->loop) + CAUSE_TIME;
}

bool broker_client_barrier_is_armed(const struct broker *broker, const struct broker_client *client)
{
    return broker->source != NULL && loop_now(broker->loop) < client->cause_until;
}

bool broker_wait_at_barrier(struct broker *broker, struct broker_client *client,
                            struct bytes subject)
{
    struct broker_paused_publishers *gate =
        broker->source->begin_barrier(broker->source, client->cause, subject, client->cause_until);
    if (gate != NULL) {
        pause_client(client, gate);
    }
    return gate != NULL;
}

static void move_paused_clients_to_wait_list(struct broker *broker,
                                             struct broker_paused_publishers *gate)
{
    while (gate->held.next != NULL && !list_empty(&gate->held)) {
        move_client_to_list(CONTAINER_OF(gate->held.next, struct broker_client, link),
                            &broker->waiting);
        wake_clients(broker);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static void drop_backlog(struct broker_peer_thread *peer)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&peer->backlog)) != NULL) {
        mem_free(CONTAINER_OF(link, struct queued_batch, link));
    }
    peer->backlog_bytes = 0;
    peer->backlog_part_bytes = 0;
}

/* Sends a batch to the peer. Returns false if the lane is full. A missing lane counts as success:
 * lost() has already been called, and found() will resynchronize the peer. */
static bool try_send_batch(struct broker *broker, const struct broker_peer_thread *peer,
                           struct bytes batch)
{
    return lanes_send(broker->lanes, peer->at, LANES_BROKER, batch) != ERR_FULL;
}

static void send_backlog(struct broker *broker, struct broker_peer_thread *peer)
{
    LIST_FOREACH_SAFE (link, after, &peer->backlog) {
        struct queued_batch *queued = CONTAINER_OF(link, struct queued_batch, link);
        if (!try_send_batch(broker, peer, bytes_of(queued->data, queued->len))) {
            return;
        }
        peer->backlog_bytes -= queued->len;
        peer->backlog_part_bytes -= queued->data[0] == RECORD_PART ? queued->len : 0;
        list_remove(link);
        mem_free(queued);
    }
}

static void flush_batch(struct broker *broker, struct broker_peer_thread *peer)
{
    struct bytes batch = buf_bytes(&peer->batch);
    if (batch.len > 0 && (peer->backlog_bytes > 0 || !try_send_batch(broker, peer, batch))) {
        struct queued_batch *queued = mem_resize(NULL, sizeof(*queued) + batch.len);
        *queued = (struct queued_batch){.len = batch.len};
        memcpy(queued->data, batch.data, batch.len);
        list_push_back(&peer->backlog, &queued->link);
        peer->backlog_bytes += batch.len;
    }
    buf_recycle(&peer->batch, 4 * BATCH_BYTES);
}

/* Sends the peer's batch, which holds a single MESSAGE record, as PART records. */
static void send_batch_in_parts(struct broker *broker, struct broker_peer_thread *peer)
{
    struct bytes record = bytes_from(buf_bytes(&peer->batch), 1);
    for (size_t offset = 0; offset < record.len; offset += PART_BYTES) {
        size_t len = record.len - offset < PART_BYTES ? record.len - offset : PART_BYTES;
        struct queued_batch *queued = mem_resize(NULL, sizeof(*queued) + PART_HEAD + len);
        *queued = (struct queued_batch){.len = PART_HEAD + len};
        queued->data[0] = RECORD_PART;
        put_u32(queued->data + 1, (uint32_t)offset);
        put_u32(queued->data + 5, (uint32_t)record.len);
        memcpy(queued->data + PART_HEAD, record.data + offset, len);
        list_push_back(&peer->backlog, &queued->link);
        peer->backlog_bytes += queued->len;
        peer->backlog_part_bytes += queued->len;
    }
    buf_recycle(&peer->batch, 4 * BATCH_BYTES);
    send_backlog(broker, peer);
}

static void flush_all_peers(struct loop_call *call);

/* Appends a record of `type` to the peer's batch and returns space for its `len` payload bytes. */
static inline uint8_t *reserve_record_in_peer_batch(struct broker *broker,
                                                    struct broker_peer_thread *peer,
                                                    enum peer_record_type type, size_t len)
{
    if (peer->batch.len + 1 + len > BATCH_BYTES) {
        flush_batch(broker, peer);
    }
    if (peer->batch.len == 0) {
        loop_defer(broker->loop, &broker->flush, flush_all_peers);
    }
    struct writer out = writer_of(&peer->batch);
    uint8_t *at = writer_take(&out, 1 + len);
    CHECK(at != NULL);
    at[0] = (uint8_t)type;
    return at + 1;
}

static inline uint8_t *copy_text_and_advance(uint8_t *at, struct bytes text)
{
    bytes_copy(at, text);
    return at + text.len;
}

static void add_interest_record(struct broker *broker, struct broker_peer_thread *peer,
                                const struct broker_interest *interest)
{
    struct bytes text =
        bytes_of(interest->text, (size_t)interest->filter_len + interest->queue_len);
    uint8_t *at = reserve_record_in_peer_batch(broker, peer, RECORD_INTEREST, 8 + text.len);
    put_u32(at, interest->queue_len > 0 || interest->sub_count == 0 ? interest->sub_count : 1);
    put_u16(at + 4, interest->filter_len);
    put_u16(at + 6, interest->queue_len);
    (void)copy_text_and_advance(at + 8, text);
}

static void send_hello_and_interests(struct broker *broker, struct broker_peer_thread *peer,
                                     bool wants_hello)
{
    uint8_t *at = reserve_record_in_peer_batch(broker, peer, RECORD_HELLO, 2);
    at[0] = (uint8_t)broker->edge_count;
    at[1] = wants_hello;
    LIST_FOREACH (link, &broker->own) {
        add_interest_record(broker, peer, CONTAINER_OF(link, struct broker_interest, link));
    }
    (void)reserve_record_in_peer_batch(broker, peer, RECORD_WHOLE, 0);
    peer->hello_sent = true;
    peer->marked = peer->seen; /* a MARK or its SEEN may have been lost */
}

static void flush_all_peers(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, flush);
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->backlog_bytes - peer->backlog_part_bytes > BACKLOG_MAX) {
            drop_backlog(peer);
            buf_clear(&peer->batch);
            send_hello_and_interests(broker, peer, true);
        }
        if (peer->hello_sent && peer->marked < broker->change) {
            peer->marked_at = peer->seen < peer->marked ? peer->marked_at : loop_now(broker->loop);
            peer->marked = broker->change;
            put_u64(reserve_record_in_peer_batch(broker, peer, RECORD_MARK, 8), peer->marked);
        }
        flush_batch(broker, peer);
    }
}

void broker_request_forward_acks(struct broker *broker, struct broker_client *client)
{
    if (client->has_forwarded) {
        client->has_forwarded = false;
        client->change = ++broker->change;
        client->may_wait = true;
        loop_defer(broker->loop, &broker->flush, flush_all_peers);
    }
}

void broker_announce_interest(struct broker *broker, const struct broker_interest *interest)
{
    broker->change++;
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->hello_sent) {
            add_interest_record(broker, peer, interest);
        }
    }
}

static bool peer_backlog_has_capacity(const struct broker *broker,
                                      const struct broker_peer_thread *peer, size_t payload)
{
    if (payload <= UNSPLIT_MAX) {
        return peer->backlog_bytes - peer->backlog_part_bytes <= BACKLOG_DROP;
    }
    return payload <= BROKER_PAYLOAD_MAX && peer->backlog_part_bytes <= BACKLOG_PARTS_DROP &&
           (peer->at.node == broker->self.node || node_level(broker->node) >= LEVEL_THIRD);
}

void broker_forward(struct broker *broker, struct broker_peer_thread *peer,
                    const struct broker_msg *msg, struct broker_forwarded_msg_recipients recipients)
{
    struct bytes queue = recipients.queue;
    size_t payload = msg->headers.len + msg->data.len;
    struct broker_client *publisher = broker->publisher;
    if (publisher != NULL) {
        publisher->has_forwarded = true;
        if (peer->backlog_bytes > BACKLOG_WAIT || payload > UNSPLIT_MAX) {
            publisher->may_wait = true;
            publisher->full = peer;
        }
    }
    if (!peer_backlog_has_capacity(broker, peer, payload) ||
        (msg->subject.len | msg->shown.len | msg->reply.len) > UINT16_MAX) {
        metric_add(&broker->dropped, 1);
        return;
    }
    size_t names = queue.len + msg->subject.len + msg->shown.len + msg->reply.len;
    size_t tail = recipients.trail.len + (queue.len > 0 ? sizeof(recipients.no_echo_tag) : 0);
    uint8_t *at = reserve_record_in_peer_batch(broker, peer, RECORD_MESSAGE,
                                               MESSAGE_HEAD + names + payload + tail);
    put_u16(at, (uint16_t)queue.len);
    put_u16(at + 2, (uint16_t)msg->subject.len);
    put_u16(at + 4, (uint16_t)msg->shown.len);
    put_u16(at + 6, (uint16_t)msg->reply.len);
    put_u32(at + 8, (uint32_t)msg->headers.len);
    put_u32(at + 12, (uint32_t)msg->data.len);
    put_u16(at + 16, (uint16_t)recipients.trail.len);
    at = copy_text_and_advance(copy_text_and_advance(at + MESSAGE_HEAD, queue), msg->subject);
    at = copy_text_and_advance(copy_text_and_advance(at, msg->shown), msg->reply);
    at = copy_text_and_advance(
        copy_text_and_advance(copy_text_and_advance(at, msg->headers), msg->data),
        recipients.trail);
    if (queue.len > 0) {
        put_u64(at, recipients.no_echo_tag);
    }
    if (payload > UNSPLIT_MAX) {
        send_batch_in_parts(broker, peer);
    }
    metric_add(&broker->forwarded, 1);
}

/* ---- pausing publishers on other edges ------------------------------------------------------- */

void broker_pause_publisher_or_peer(struct broker *broker, struct broker_paused_publishers *gate)
{
    if (broker->sender == NULL || broker->depth > 1) {
        broker_pause_local_publisher(broker, gate);
        return;
    }
    uint8_t *at =
        reserve_record_in_peer_batch(broker, broker->sender, RECORD_HOLD, 2 + broker->sent.len);
    put_u16(at, (uint16_t)broker->sent.len);
    (void)copy_text_and_advance(at + 2, broker->sent);
    broker->sender->held_for = gate;
}

void broker_resume_publishers(struct broker *broker, struct broker_paused_publishers *gate)
{
    move_paused_clients_to_wait_list(broker, gate);
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->held_for == gate) {
            peer->held_for = NULL;
            (void)reserve_record_in_peer_batch(broker, peer, RECORD_GO, 0);
        }
    }
}

static void on_pause_record(struct broker *broker, struct broker_peer_thread *peer,
                            struct reader *in)
{
    uint16_t len = read_u16(in);
    struct subject_match_list found = subject_tree_match(broker->tree, read_raw(in, len));
    for (size_t i = 0; i < found.count; i++) {
        struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        LIST_FOREACH_ENTRY (struct broker_remote_interest, remote, &interest->remotes,
                            of_interest) {
            remote->hold = remote->peer == peer ? peer->hold : remote->hold;
        }
    }
}

static void end_peer_pause(struct broker *broker, struct broker_peer_thread *peer)
{
    peer->hold++;
    move_paused_clients_to_wait_list(broker, &peer->gate);
}

/* ---- peers ----------------------------------------------------------------------------------- */

static struct broker_peer_thread *get_or_create_peer(struct broker *broker,
                                                     struct lanes_node_thread_address at)
{
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->at.node == at.node && peer->at.edge == at.edge) {
            return peer;
        }
    }
    struct broker_peer_thread *peer = mem_alloc(sizeof(*peer));
    peer->at = at;
    peer->hold = 1;
    peer->marked = peer->seen = broker->first_change;
    list_init(&peer->remotes);
    list_init(&peer->backlog);
    buf_init(&peer->batch, 1 + RECORD_MAX);
    buf_init(&peer->parts, RECORD_MAX);
    list_push_back(&broker->peers, &peer->link);
    return peer;
}

/* Sends HELLO to each of the node's first `edges` edges that has not been sent one yet. */
static void send_hello_to_node(struct broker *broker, raft_node_id node, uint32_t edges)
{
    for (uint32_t edge = 0; edge < edges; edge++) {
        if (node != broker->self.node || edge != broker->self.edge) {
            struct broker_peer_thread *peer =
                get_or_create_peer(broker, (struct lanes_node_thread_address){node, edge});
            if (!peer->hello_sent) {
                send_hello_and_interests(broker, peer, true);
            }
        }
    }
}

static void reset_peer(struct broker *broker, struct broker_peer_thread *peer)
{
    peer->is_connected = false;
    peer->hello_sent = false;
    peer->held_for = NULL;
    end_peer_pause(broker, peer);
    peer->round++;
    broker_drop_stale_interests(broker, peer);
    drop_backlog(peer);
    buf_done(&peer->batch);
    buf_done(&peer->parts);
}

enum broker_node_connection_state broker_node_link_state(struct broker *broker, uint32_t node)
{
    enum broker_node_connection_state reach = BROKER_UNKNOWN;
    LIST_FOREACH_ENTRY (const struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->at.node == node && peer->is_connected) {
            return BROKER_CONNECTED;
        }
        reach = peer->at.node == node && peer->was_connected ? BROKER_LOST : reach;
    }
    return reach;
}

void broker_watch_node_links(struct broker *broker, void (*changed)(void *self), void *self)
{
    broker->on_link_change = changed;
    broker->on_link_change_self = self;
}

static void notify_link_change(const struct broker *broker)
{
    if (broker->on_link_change != NULL) {
        broker->on_link_change(broker->on_link_change_self);
    }
}

static void on_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->at.node == node) {
            reset_peer(broker, peer);
        }
    }
    notify_link_change(broker);
    wake_clients(broker);
}

/* Sends HELLO to the node's edges again, because everything sent while the lane was down was
 * lost. */
static void on_lane_connected(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->at.node == node && peer->hello_sent) {
            send_hello_and_interests(broker, peer, true);
        }
    }
    send_hello_to_node(broker, node, 1);
}

static void on_lane_writable(struct lanes_handler *handler, raft_node_id node)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    LIST_FOREACH_ENTRY (struct broker_peer_thread, peer, &broker->peers, link) {
        if (peer->at.node == node) {
            send_backlog(broker, peer);
        }
    }
    wake_clients(broker);
}

/* ---- receiving ------------------------------------------------------------------------------- */

static void on_hello_record(struct broker *broker, struct broker_peer_thread *peer,
                            struct reader *in)
{
    uint8_t edges = read_u8(in);
    bool wants_hello = read_u8(in) != 0;
    if (!reader_ok(in) || edges > LANES_EDGES_MAX) {
        return;
    }
    peer->is_connected = true;
    peer->was_connected = true;
    notify_link_change(broker);
    end_peer_pause(broker, peer); /* a GO record may have been lost */
    peer->round++;
    peer->marked = peer->seen; /* a SEEN record may have been lost */
    loop_defer(broker->loop, &broker->flush, flush_all_peers);
    if (wants_hello || !peer->hello_sent) {
        send_hello_and_interests(broker, peer, false);
    }
    send_hello_to_node(broker, peer->at.node, edges);
}

static void on_interest_record(struct broker *broker, struct broker_peer_thread *peer,
                               struct reader *in)
{
    uint32_t count = read_u32(in);
    uint16_t filter_len = read_u16(in);
    uint16_t queue_len = read_u16(in);
    struct bytes filter = read_raw(in, filter_len);
    struct bytes queue = read_raw(in, queue_len);
    if (reader_ok(in) && peer->is_connected &&
        subject_is_filter(subject_strip_system_prefix(filter))) {
        broker_set_remote_interest(broker, peer, filter, queue, count);
    }
}

static inline struct bytes next_record_field(const uint8_t **at, size_t len)
{
    *at += len;
    return bytes_of(*at - len, len);
}

static void on_message_record(struct broker *broker, struct broker_peer_thread *peer,
                              struct reader *in)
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
    struct bytes queue = next_record_field(&at, get_u16(head));
    struct broker_msg msg = {0};
    msg.subject = next_record_field(&at, get_u16(head + 2));
    msg.shown = next_record_field(&at, get_u16(head + 4));
    msg.reply = next_record_field(&at, get_u16(head + 6));
    msg.headers = next_record_field(&at, get_u32(head + 8));
    msg.data = next_record_field(&at, get_u32(head + 12));
    struct bytes trail = next_record_field(&at, get_u16(head + 16));
    uint64_t not_to = queue.len > 0 ? read_u64(in) : 0;
    broker->sender = peer;
    broker->sent = msg.subject;
    broker_deliver_forwarded(broker, &msg,
                             (struct broker_forwarded_msg_recipients){queue, trail, not_to});
    broker->sender = NULL;
}

/* Collects the parts of a large message. A gap, left by a lost lane, discards the message. */
static void on_message_part_record(struct broker *broker, struct broker_peer_thread *peer,
                                   struct reader *in)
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
        on_message_record(broker, peer, &whole);
        buf_done(&peer->parts);
    }
}

static void on_interest_ack_record(struct broker *broker, struct broker_peer_thread *peer,
                                   uint64_t change)
{
    if (change > peer->seen && change <= peer->marked) {
        peer->seen = change;
        peer->marked_at = loop_now(broker->loop);
        wake_clients(broker);
    }
}

static void on_peer_batch(struct lanes_handler *handler, struct lanes_node_thread_address from,
                          struct bytes body)
{
    struct broker *broker = CONTAINER_OF(handler, struct broker, handler);
    struct broker_peer_thread *peer = get_or_create_peer(broker, from);
    struct reader in = reader_of(body);
    while (reader_left(&in) > 0) {
        switch (read_u8(&in)) {
        case RECORD_MESSAGE:
            on_message_record(broker, peer, &in);
            break;
        case RECORD_PART:
            on_message_part_record(broker, peer, &in);
            break;
        case RECORD_HELLO:
            on_hello_record(broker, peer, &in);
            break;
        case RECORD_INTEREST:
            on_interest_record(broker, peer, &in);
            break;
        case RECORD_WHOLE:
            broker_drop_stale_interests(broker, peer);
            break;
        case RECORD_MARK:
            put_u64(reserve_record_in_peer_batch(broker, peer, RECORD_SEEN, 8), read_u64(&in));
            break;
        case RECORD_SEEN:
            on_interest_ack_record(broker, peer, read_u64(&in));
            break;
        case RECORD_HOLD:
            on_pause_record(broker, peer, &in);
            break;
        case RECORD_GO:
            end_peer_pause(broker, peer);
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
    broker->handler = (struct lanes_handler){.message = on_peer_batch,
                                             .writable = on_lane_writable,
                                             .lost = on_lane_lost,
                                             .connected = on_lane_connected};
    lanes_set_handler(broker->lanes, LANES_BROKER, &broker->handler);
    send_hello_to_node(broker, broker->self.node, broker->edge_count);
    for (raft_node_id node = 1; node <= RAFT_NODE_ID_MAX; node++) {
        /* An empty batch has no effect, but sending it shows whether a lane to the node exists. */
        if (node != broker->self.node &&
            lanes_send(broker->lanes, (struct lanes_node_thread_address){node, 0}, LANES_BROKER,
                       (struct bytes){0}) == ERR_OK) {
            send_hello_to_node(broker, node, 1);
        }
    }
}

void broker_peers_close(struct broker *broker)
{
    CHECK(list_empty(&broker->waiting));
    lanes_set_handler(broker->lanes, LANES_BROKER, NULL);
    LIST_DRAIN (struct broker_peer_thread, peer, &broker->peers, link) {
        flush_batch(broker, peer); /* announces that the last subscriptions have ended */
        reset_peer(broker, peer);
        mem_free(peer);
    }
    loop_call_cancel(&broker->flush);
    loop_call_cancel(&broker->wake);
    loop_timer_cancel(broker->loop, &broker->confirm_timer);
}
