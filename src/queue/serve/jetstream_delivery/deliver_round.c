/* Implements a round: one batch of messages that a JetStream consumer's dispatcher delivers. Its
 * phases:
 *
 *   PROPOSED one operation is proposed per pull that gets a share, or one for a push consumer
 *   GRANTED  the log has chosen the messages; their timestamps and pending counts are looked up
 *   SENDING  the payloads are read and sent, one read at a time
 *
 * A consumer with an in-memory cursor takes its messages directly from the tables and starts in
 * SENDING. The cursor advances only when a message has been sent, so nothing has to be returned. */
#include "jetstream_delivery/deliver_priv.h"
#include "level/level.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

enum {
    ROUND_RECIPIENTS_MAX = 64,
    CURSOR_ROUND_MAX = 256,
    /* total round capacity per edge; beyond it, new rounds are limited to ROUND_SMALL messages */
    EDGE_ROUND_CAPACITY = 256 * 1024,
    ROUND_SMALL = 16,
    READERS_MAX = 32, /* most concurrent payload reads per edge */
    /* with at most this many readers, a blocked round keeps its payloads in memory */
    READERS_KEEP_PAYLOADS = 8,
    HEADERS_ONLY_GUESS = 256
};

struct message_in_delivery_round {
    struct consumer_delivery delivery;
    uint64_t time_ns;
    uint64_t pending;
    uint8_t recipient;
};

enum round_phase {
    ROUND_PROPOSED,
    ROUND_GRANTED,
    ROUND_SENDING
};

/* One batch of deliveries: its recipients, its messages and the read of their payloads. */
struct delivery_round {
    struct consumer_dispatcher *dispatcher;
    uint64_t number;
    enum round_phase phase;
    uint32_t recipient_count;
    uint32_t completed_ops;

    struct round_recipient {
        struct waiting_pull *pull; /* NULL for a push consumer */
        bool is_too_small;         /* the next message exceeds the pull's remaining bytes */
        bool is_rejecting;
    } recipients[ROUND_RECIPIENTS_MAX];

    uint64_t cursor_end; /* sequence up to which an in-memory cursor has searched */
    uint64_t last_sent;  /* stream sequence of the last message sent */
    struct payloads_read read;
    uint32_t read_from; /* index in `messages` of the first item of `read` */
    bool has_read;
    bool is_reading;
    uint32_t capacity;
    uint32_t count;
    uint32_t sent;
    struct message_in_delivery_round messages[];
};

struct delivery_op_context {
    uint64_t number;
    struct consumer_ref ref;
};

/* ---- read slots ------------------------------------------------------------------------------ */

bool acquire_payload_read_slot(struct consumer_dispatcher *dispatcher)
{
    struct thread_delivery_state *deliver = dispatcher_delivery_state(dispatcher);
    if (deliver->readers >= READERS_MAX) {
        dispatcher_join_wait_list(dispatcher, &deliver->read_slot_waiters);
        return false;
    }
    deliver->readers++;
    return true;
}

/* A woken waiter may not use its slot, so the last reader wakes all waiters. */
void release_payload_read_slot(struct thread_delivery_state *deliver)
{
    if (--deliver->readers == 0) {
        dispatchers_wake_all(&deliver->read_slot_waiters);
    } else if (!list_empty(&deliver->read_slot_waiters)) {
        dispatcher_wake(CONTAINER_OF(list_pop_front(&deliver->read_slot_waiters),
                                     struct consumer_dispatcher, waits));
    }
}

/* ---- beginning and end ----------------------------------------------------------------------- */

static struct delivery_round *round_new(struct consumer_dispatcher *dispatcher, uint32_t capacity)
{
    struct thread_delivery_state *deliver = dispatcher_delivery_state(dispatcher);
    struct delivery_round *round = mem_alloc(sizeof(*round) + capacity * sizeof(*round->messages));
    round->dispatcher = dispatcher;
    round->number = ++deliver->next_round;
    round->capacity = capacity;
    deliver->round_capacity += capacity;
    dispatcher->round = round;
    return round;
}

static void round_end_payload_read(struct delivery_round *round)
{
    if (round->has_read) {
        payloads_read_end(&round->read);
        mem_free(round->read.items);
        round->has_read = false;
        round->is_reading = false;
        release_payload_read_slot(dispatcher_delivery_state(round->dispatcher));
    }
}

static void return_for_redelivery(struct js_thread_state *edge, const struct consumer_ref *ref,
                                  const struct consumer_delivery *delivery)
{
    propose_without_callback(edge, ref,
                             (struct consumer_op){.kind = CONSUMER_OP_RETURN,
                                                  .seq = delivery->seq,
                                                  .consumer_seq = delivery->consumer_seq});
}

void round_end(struct consumer_dispatcher *dispatcher)
{
    struct delivery_round *round = dispatcher->round;
    if (round == NULL) {
        return;
    }
    const struct consumer_ref ref = dispatcher_consumer_ref(dispatcher);
    if (dispatcher->settings.sender_acks && round->last_sent != 0) {
        propose_without_callback(
            dispatcher_edge(dispatcher), &ref,
            (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = round->last_sent});
    }
    for (uint32_t i = round->sent; i < round->count && !dispatcher->settings.is_cursor; i++) {
        return_for_redelivery(dispatcher_edge(dispatcher), &ref, &round->messages[i].delivery);
    }
    round_end_payload_read(round);
    dispatcher->round = NULL;
    dispatcher->rounds_ended++;
    for (uint32_t i = 0; i < round->recipient_count; i++) {
        if (round->recipients[i].pull != NULL) {
            pull_leave_round(round->recipients[i].pull, round->recipients[i].is_too_small);
        }
    }
    dispatcher_delivery_state(dispatcher)->round_capacity -= round->capacity;
    mem_free(round);
}

/* ---- proposing deliveries -------------------------------------------------------------------- */

/* Records that a byte limit stopped the delivery. For a push consumer, the message that did not fit
 * is sent alone in the next round. */
static void round_note_byte_limit_hit(struct delivery_round *round,
                                      struct round_recipient *recipient,
                                      enum consumer_delivery_stop_reason stop)
{
    if (stop == CONSUMER_STOP_BYTES && recipient->pull != NULL) {
        recipient->is_too_small = true;
    } else if (stop == CONSUMER_STOP_BYTES && round->count == 0) {
        round->dispatcher->last_size = UINT64_MAX;
    }
}

static void publish_max_deliver_advisory(struct js_thread_state *edge,
                                         const struct consumer_ref *ref,
                                         const struct consumer_delivery *delivery)
{
    const struct js_cached_stream *stream = js_stream_by_id(edge, ref->stream);
    if (stream != NULL) {
        advisory_publish_delivery(
            edge, ADVISORY_MAX_DELIVERIES,
            &(struct advisory_delivered_msg_info){.stream = stream->name,
                                                  .consumer = bytes_of(ref->name, ref->name_len),
                                                  .seq = delivery->seq,
                                                  .deliveries = delivery->deliveries});
    }
}

static void round_on_delivery_applied(struct js_thread_state *edge,
                                      const struct js_op_outcome *outcome)
{
    const struct delivery_op_context *note = (const void *)outcome->note.data;
    struct consumer_dispatcher *dispatcher = dispatcher_find_by_ref(edge, &note->ref);
    struct delivery_round *round =
        dispatcher != NULL && dispatcher->round != NULL && dispatcher->round->number == note->number
            ? dispatcher->round
            : NULL;
    struct consumer_op_result result = {0};
    struct consumer_delivery delivery;
    bool is_done =
        decode_consumer_result(outcome, &result) == ERR_OK && result.verdict == CONSUMER_DONE;
    bool is_empty = true;
    while (is_done && consumer_result_next_delivery(&result, &delivery)) {
        is_empty = false;
        if (delivery.consumer_seq == 0) {
            publish_max_deliver_advisory(edge, &note->ref, &delivery);
        } else if (round == NULL || round->count == round->capacity) {
            return_for_redelivery(edge, &note->ref, &delivery);
        } else {
            round->messages[round->count++] = (struct message_in_delivery_round){
                .delivery = delivery, .recipient = (uint8_t)round->completed_ops};
        }
    }
    if (round == NULL) {
        return;
    }
    if (!is_done) {
        dispatcher_back_off(dispatcher);
    } else {
        round_note_byte_limit_hit(round, &round->recipients[round->completed_ops],
                                  (enum consumer_delivery_stop_reason)result.value);
    }
    /* Nothing was delivered, possibly because the log entry's clock lags behind the local clock. A
     * message that is due here will be due there shortly, so retry after a brief delay. */
    if (is_done && is_empty && round->completed_ops == 0 && result.value != CONSUMER_STOP_SCAN &&
        result.value != CONSUMER_STOP_BYTES) {
        dispatcher->not_before = loop_now(edge->loop) + CLK_MS(5);
    }
    if (++round->completed_ops == round->recipient_count) {
        round->phase = ROUND_GRANTED;
        dispatcher_wake(dispatcher);
    }
}

static uint32_t count_digits(uint64_t number)
{
    char text[TEXT_U64_MAX];
    return (uint32_t)text_u64(number, text).len;
}

/* Returns the estimated length of a message's ack subject, which counts against byte limits in
 * addition to the message. */
static uint32_t estimate_ack_subject_len(const struct consumer_dispatcher *dispatcher,
                                         const struct stream_and_consumer_snapshot *snapshot)
{
    return (uint32_t)(sizeof("$JS.ACK.") - 1) + dispatcher->watcher->name_len +
           dispatcher->name_len + (ACK_NUMBERS + 1) + 1 +
           count_digits(dispatcher->position.seq + 1) +
           count_digits(dispatcher->position.consumer_seq + 1) +
           count_digits(CLK_MS(snapshot->now_ms)) +
           count_digits(snapshot->pending > 0 ? snapshot->pending - 1 : 0);
}

static struct round_recipient *round_add_recipient(struct delivery_round *round,
                                                   struct waiting_pull *pull)
{
    if (pull != NULL) {
        pull->in_round = true;
        list_move_to_tail(&round->dispatcher->pulls, &pull->link);
    }
    round->recipients[round->recipient_count] = (struct round_recipient){.pull = pull};
    return &round->recipients[round->recipient_count++];
}

static bool round_propose_delivery(struct delivery_round *round, struct waiting_pull *pull,
                                   struct consumer_op op)
{
    const struct delivery_op_context note = {round->number,
                                             dispatcher_consumer_ref(round->dispatcher)};
    op.kind = CONSUMER_OP_DELIVER;
    op.gap = round->dispatcher->gap;
    op.is_level_4 = node_level(dispatcher_edge(round->dispatcher)->node) >= LEVEL_FOURTH;
    if (propose_consumer_op(dispatcher_edge(round->dispatcher), &note.ref, op,
                            round_on_delivery_applied, bytes_of(&note, sizeof(note))) != ERR_OK) {
        return false;
    }
    (void)round_add_recipient(round, pull);
    return true;
}

static void round_end_if_no_recipient(struct consumer_dispatcher *dispatcher)
{
    if (dispatcher->round->recipient_count == 0) {
        round_end(dispatcher);
        dispatcher_back_off(dispatcher);
    }
}

void round_expire_msgs_at_max_deliver(struct consumer_dispatcher *dispatcher)
{
    (void)round_propose_delivery(round_new(dispatcher, 0), NULL, (struct consumer_op){.count = 0});
    round_end_if_no_recipient(dispatcher);
}

/* Returns the count and byte limits for the next recipient, with at most `most` messages. With
 * headers_only, the tables do not know the delivered sizes, so the byte limit is checked when each
 * message is sent. */
static struct consumer_op
recipient_count_and_byte_limits(const struct consumer_dispatcher *dispatcher,
                                const struct waiting_pull *pull, uint64_t most, uint64_t allowance)
{
    uint64_t count = pull != NULL ? min_u64(most, pull->remaining.count) : most;
    uint64_t bytes = allowance;
    if (pull != NULL && (pull->remaining.flags & PULL_HAS_BYTES) != 0) {
        bytes = pull->remaining.bytes;
    }
    if (bytes == UINT64_MAX) {
        bytes = 0;
    } else if (dispatcher->settings.headers_only) {
        count = min_u64(count, 1 + bytes / HEADERS_ONLY_GUESS);
        bytes = 0;
    } else if (pull == NULL && dispatcher->last_size >= bytes) {
        count = 1;
        bytes = 0;
    }
    return (struct consumer_op){.count = (uint32_t)count, .bytes = bytes};
}

static struct waiting_pull *first_waiting_pull(struct consumer_dispatcher *dispatcher)
{
    return list_empty(&dispatcher->pulls)
               ? NULL
               : CONTAINER_OF(dispatcher->pulls.next, struct waiting_pull, link);
}

/* Divides the available messages among the waiting pulls, longest-waiting first, and proposes the
 * deliveries. */
static void round_propose_deliveries(struct consumer_dispatcher *dispatcher,
                                     const struct stream_and_consumer_snapshot *snapshot,
                                     uint64_t most, uint64_t allowance)
{
    const struct consumer_ack_pending_status *status = &snapshot->status;
    uint64_t recipients =
        dispatcher->push != NULL ? 1 : min_u64(dispatcher->selected_pulls, ROUND_RECIPIENTS_MAX);
    uint64_t fresh = status->is_full ? 0 : snapshot->pending;
    uint64_t limit = snapshot->consumer.config.max_ack_pending;
    if (snapshot->consumer.config.acks != CONSUMER_ACKS_NONE && limit > status->ack_pending) {
        fresh = min_u64(fresh, limit - status->ack_pending);
    }
    /* The number of messages due for redelivery is unknown, so assume that any unacknowledged
     * message may be due. */
    uint64_t left = recipients == 1 ? fresh + status->ack_pending + ROUND_SMALL
                    : fresh > 0     ? fresh
                                    : status->ack_pending + 1;
    left = min_u64(left, most);
    if (recipients == 1 && dispatcher->push == NULL) {
        left = min_u64(left, first_waiting_pull(dispatcher)->remaining.count);
    }
    struct delivery_round *round = round_new(dispatcher, (uint32_t)left);
    for (; recipients > 0 && left > 0; recipients--) {
        struct waiting_pull *pull = first_waiting_pull(dispatcher);
        struct consumer_op op = recipient_count_and_byte_limits(
            dispatcher, pull, (left + recipients - 1) / recipients, allowance);
        op.overhead = estimate_ack_subject_len(dispatcher, snapshot);
        op.seq = snapshot->consumer.none_after;
        if (!round_propose_delivery(round, pull, op)) {
            break;
        }
        left -= op.count;
    }
    round_end_if_no_recipient(dispatcher);
}

/* ---- reading the tables ---------------------------------------------------------------------- */

/* Looks up the timestamps of the round's messages. A deleted message keeps timestamp 0; its payload
 * will not be found either. */
static enum err round_find_timestamps(struct delivery_round *round,
                                      const struct stream_and_consumer_snapshot *snapshot)
{
    enum {
        NEAR = 32
    };
    struct stream_cursor cursor;
    struct stream_msg_meta item = {0};
    for (uint32_t i = 0; i < round->count; i++) {
        uint64_t seq = round->messages[i].delivery.seq;
        enum err err = ERR_OK;
        if (item.sequence == 0 || seq < item.sequence || seq > item.sequence + NEAR) {
            stream_cursor_init(&cursor, snapshot->txn, &snapshot->stream,
                               &(struct stream_message_filter){.from = seq});
            item.sequence = 0;
        }
        while (err == ERR_OK && item.sequence < seq) {
            err = stream_cursor_next(&cursor, &item);
        }
        if (err == ERR_NOT_FOUND) {
            item.sequence = 0;
        } else if (err != ERR_OK) {
            return err;
        }
        round->messages[i].time_ns = item.sequence == seq ? item.time_ns : 0;
    }
    round->phase = ROUND_SENDING;
    return ERR_OK;
}

bool round_awaits_metadata_read(const struct delivery_round *round)
{
    return round->phase == ROUND_GRANTED;
}

enum err round_load_metadata(struct consumer_dispatcher *dispatcher,
                             const struct stream_and_consumer_snapshot *snapshot)
{
    struct delivery_round *round = dispatcher->round;
    uint64_t pending = 0;
    if (round->count > 0) {
        TRY(dispatcher_count_pending(dispatcher, snapshot, &pending));
    }
    for (uint32_t i = round->count; i-- > 0;) {
        round->messages[i].pending = pending;
        pending += round->messages[i].delivery.deliveries == 1;
    }
    return round_find_timestamps(round, snapshot);
}

static enum err round_begin_from_cursor(struct consumer_dispatcher *dispatcher,
                                        const struct stream_and_consumer_snapshot *snapshot,
                                        uint64_t most, uint64_t allowance)
{
    struct consumer_delivery deliveries[CURSOR_ROUND_MAX];
    struct waiting_pull *pull = first_waiting_pull(dispatcher);
    most = min_u64(min_u64(most, CURSOR_ROUND_MAX), snapshot->pending);
    struct consumer_op share = recipient_count_and_byte_limits(dispatcher, pull, most, allowance);
    struct consumer_position cursor = dispatcher->position;
    struct consumer_unreplicated_fetch take = {.count = share.count,
                                               .overhead =
                                                   estimate_ack_subject_len(dispatcher, snapshot),
                                               .bytes = share.bytes,
                                               .deliveries = deliveries};
    TRY(consumer_fetch_without_raft(snapshot->txn, &snapshot->consumer, &cursor, &take));
    if (take.taken == 0 && take.stop == CONSUMER_STOP_END) {
        /* The pending count said that messages exist, which only a stale count may get wrong. */
        return dispatcher->tally->is_stale ? ERR_INCOMPLETE : ERR_CORRUPT;
    }
    const uint64_t pending = take.stop == CONSUMER_STOP_END ? take.taken : snapshot->pending;
    struct delivery_round *round = round_new(dispatcher, take.taken);
    for (; round->count < take.taken; round->count++) {
        round->messages[round->count] = (struct message_in_delivery_round){
            .delivery = deliveries[round->count], .pending = pending - round->count - 1};
    }
    round->cursor_end = cursor.seq;
    round_note_byte_limit_hit(round, round_add_recipient(round, pull), take.stop);
    enum err err = round_find_timestamps(round, snapshot);
    if (err != ERR_OK) {
        round_end(dispatcher);
    }
    return err;
}

/* Implements replay_policy "original": lowers `*most` to the number of upcoming messages that are
 * due now. If none is due, the dispatcher is woken when the first one is. */
static enum err limit_to_replay_rate(struct consumer_dispatcher *dispatcher,
                                     const struct stream_and_consumer_snapshot *snapshot,
                                     uint64_t *most)
{
    struct consumer_delivery next[ROUND_RECIPIENTS_MAX];
    struct consumer_position cursor = dispatcher->position;
    struct consumer_unreplicated_fetch take = {.count = ROUND_RECIPIENTS_MAX, .deliveries = next};
    enum err err = consumer_fetch_without_raft(snapshot->txn, &snapshot->consumer, &cursor, &take);
    uint32_t due = 0;
    for (; err == ERR_OK && dispatcher->replayed_ns != 0 && due < take.taken; due++) {
        struct stream_msg_meta item = {0};
        err = stream_msg_meta_get(snapshot->txn, &snapshot->stream, next[due].seq, &item);
        uint64_t gap =
            item.time_ns > dispatcher->replayed_ns ? item.time_ns - dispatcher->replayed_ns : 0;
        clk_ns at = clk_add_saturating(dispatcher->replayed_at, gap);
        if (at > snapshot->now && next[due].seq <= dispatcher->replay_upto) {
            dispatcher_wake_at(dispatcher, at);
            *most = min_u64(*most, due);
            return err;
        }
    }
    *most = min_u64(*most, due > 0 ? due : 1);
    return err;
}

enum err round_begin(struct consumer_dispatcher *dispatcher,
                     const struct stream_and_consumer_snapshot *snapshot, uint64_t most)
{
    uint64_t allowance = dispatcher->push != NULL ? push_sendable_bytes(dispatcher) : UINT64_MAX;
    most = min_u64(most, dispatcher_delivery_state(dispatcher)->round_capacity < EDGE_ROUND_CAPACITY
                             ? CONSUMER_BATCH_MAX
                             : ROUND_SMALL);
    uint64_t limit = snapshot->consumer.config.max_ack_pending;
    /* If the home edge fails, the round's messages stay unacknowledged until ack_wait. Use at most
     * half of max_ack_pending, so that other messages can still be delivered. */
    if (snapshot->consumer.config.acks != CONSUMER_ACKS_NONE && limit > 0) {
        most = min_u64(most, limit - limit / 2);
    }
    if (dispatcher->position.seq < dispatcher->replay_upto) {
        TRY(limit_to_replay_rate(dispatcher, snapshot, &most));
    }
    if (allowance == 0 || most == 0) {
        return ERR_OK;
    }
    if (dispatcher->settings.is_cursor) {
        return round_begin_from_cursor(dispatcher, snapshot, most, allowance);
    }
    round_propose_deliveries(dispatcher, snapshot, most, allowance);
    return ERR_OK;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Returns the message's headers with those that headers_only and a pin add. */
static struct bytes build_delivered_headers(const struct consumer_dispatcher *dispatcher,
                                            const struct stream_message *message,
                                            const char *pin_id)
{
    struct thread_delivery_state *deliver = dispatcher_delivery_state(dispatcher);
    const struct bytes pin_header = BYTES_LITERAL("Nats-Pin-Id");
    if (!dispatcher->settings.headers_only && pin_id[0] == '\0') {
        return message->headers;
    }
    buf_recycle(&deliver->headers, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(&deliver->headers);
    natsmsg_header_begin(&w, 0, "");
    natsmsg_header_copy(&w, message->headers, pin_id[0] != '\0' ? pin_header : (struct bytes){0});
    if (dispatcher->settings.headers_only) {
        natsmsg_header_write_number(&w, BYTES_LITERAL("Nats-Msg-Size"), message->data.len);
    }
    if (pin_id[0] != '\0') {
        natsmsg_header_write_field(&w, pin_header, bytes_of_str(pin_id));
    }
    natsmsg_header_end(&w);
    CHECK(w.err == ERR_OK);
    return buf_bytes(&deliver->headers);
}

static void round_record_sent(struct delivery_round *round,
                              const struct message_in_delivery_round *outgoing, uint64_t size)
{
    struct consumer_dispatcher *dispatcher = round->dispatcher;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    metric_add(&edge->counts.delivered, 1);
    metric_add(&edge->counts.redelivered, outgoing->delivery.deliveries > 1);
    round->last_sent = outgoing->delivery.seq;
    dispatcher->last_size = size;
    dispatcher->replayed_ns = outgoing->time_ns;
    dispatcher->replayed_at = loop_now(edge->loop);
    dispatcher->sent_position.consumer_seq = outgoing->delivery.consumer_seq;
    dispatcher->sent_position.seq = outgoing->delivery.seq > dispatcher->sent_position.seq
                                        ? outgoing->delivery.seq
                                        : dispatcher->sent_position.seq;
    if (dispatcher->settings.is_cursor) {
        dispatcher->position = (struct consumer_position){
            .consumer_seq = outgoing->delivery.consumer_seq,
            .seq = outgoing->delivery.seq,
            .time_ms = js_group_cluster_time_ms(dispatcher->watcher->home->home)};
    }
}

static enum send_result round_send_to_recipient(struct delivery_round *round,
                                                struct message_in_delivery_round *outgoing,
                                                const struct stream_message *message)
{
    struct consumer_dispatcher *dispatcher = round->dispatcher;
    struct round_recipient *recipient = &round->recipients[outgoing->recipient];
    uint8_t reply[ACK_SUBJECT_MAX];
    if (dispatcher->settings.is_cursor) {
        outgoing->delivery.consumer_seq = dispatcher->position.consumer_seq + 1;
    }
    const uint64_t numbers[ACK_NUMBERS] = {
        outgoing->delivery.deliveries, outgoing->delivery.seq, outgoing->delivery.consumer_seq,
        js_group_time_to_wall_ns(dispatcher->watcher->home->home, outgoing->time_ns),
        outgoing->pending};
    const char *pin_id = recipient->pull != NULL ? recipient->pull->remaining.priority.pin_id : "";
    const struct js_msg msg = {message->subject, ack_subject_build(dispatcher, numbers, reply),
                               build_delivered_headers(dispatcher, message, pin_id),
                               dispatcher->settings.headers_only ? (struct bytes){0}
                                                                 : message->data};
    if (recipient->pull != NULL && !recipient->is_rejecting &&
        !message_fits_pull_byte_limit(&recipient->pull->remaining, &msg)) {
        recipient->is_too_small = true;
        recipient->is_rejecting = true;
    }
    enum send_result result = recipient->is_rejecting   ? SEND_REJECTED
                              : recipient->pull != NULL ? pull_send_message(recipient->pull, &msg)
                                                        : push_send_message(dispatcher, &msg);
    if (result == SEND_DONE) {
        round_record_sent(round, outgoing, delivery_size(&msg));
    }
    return result;
}

/* Sends one message of the round. Returns false if the round cannot continue now. If a recipient
 * refuses a message, the round ends, so that later messages do not overtake it. */
static bool round_decode_and_send_message(struct delivery_round *round,
                                          const struct payloads_read_item *item)
{
    struct consumer_dispatcher *dispatcher = round->dispatcher;
    struct stream_message message;
    if (item->err == ERR_NOT_FOUND) {
        return true;
    }
    if (item->err != ERR_OK || !stream_message_decode(item->message, &message)) {
        round_end_payload_read(round);
        dispatcher_back_off(dispatcher);
        return false;
    }
    enum send_result result =
        round_send_to_recipient(round, &round->messages[round->sent], &message);
    if (result == SEND_REJECTED) {
        round_end(dispatcher);
        dispatcher_wake(dispatcher);
    } else if (result == SEND_RETRY_LATER &&
               dispatcher_delivery_state(dispatcher)->readers > READERS_KEEP_PAYLOADS) {
        round_end_payload_read(round);
    }
    return result == SEND_DONE;
}

static void round_on_payloads_read(struct payloads_read *read)
{
    struct delivery_round *round = CONTAINER_OF(read, struct delivery_round, read);
    round->is_reading = false;
    dispatcher_wake(round->dispatcher);
}

static void round_read_payloads(struct delivery_round *round)
{
    struct consumer_dispatcher *dispatcher = round->dispatcher;
    uint32_t count = round->count - round->sent;
    round->read =
        (struct payloads_read){.group = dispatcher->watcher->home->home->group,
                               .stream = dispatcher->watcher->id,
                               .born = dispatcher->born,
                               .items = mem_alloc_array(count, sizeof(*round->read.items)),
                               .count = count,
                               .done = round_on_payloads_read};
    for (uint32_t i = 0; i < count; i++) {
        round->read.items[i].seq = round->messages[round->sent + i].delivery.seq;
    }
    round->read_from = round->sent;
    round->has_read = true;
    round->is_reading = !payloads_read(dispatcher_edge(dispatcher)->node_edge, &round->read);
}

void round_send_messages(struct consumer_dispatcher *dispatcher)
{
    struct delivery_round *round = dispatcher->round;
    if (round == NULL || round->phase != ROUND_SENDING) {
        return;
    }
    if (!round->has_read && round->sent < round->count) {
        if (!acquire_payload_read_slot(dispatcher)) {
            return;
        }
        round_read_payloads(round);
    }
    if (round->is_reading) {
        return;
    }
    for (; round->has_read && round->sent < round->read_from + round->read.got; round->sent++) {
        if (!round_decode_and_send_message(round,
                                           &round->read.items[round->sent - round->read_from])) {
            return;
        }
    }
    round_end_payload_read(round);
    if (round->sent == round->count) {
        if (dispatcher->settings.is_cursor) {
            dispatcher->position.seq = round->cursor_end;
        }
        round_end(dispatcher);
    }
    dispatcher_wake(dispatcher);
}
