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
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

enum {
    ROUND_ASKS_MAX = 64,
    ROUND_OF_CURSOR = 256,
    /* total round capacity per edge; beyond it, new rounds are limited to ROUND_SMALL messages */
    PARCELS_MAX = 256 * 1024,
    ROUND_SMALL = 16,
    READERS_MAX = 32, /* most concurrent payload reads per edge */
    /* with at most this many readers, a blocked round keeps its payloads in memory */
    READERS_PATIENT = 8,
    HEADERS_ONLY_GUESS = 256
};

struct parcel {
    struct consumer_delivery delivery;
    uint64_t time_ns;
    uint64_t pending;
    uint8_t ask;
};

enum round_phase {
    ROUND_ASKED,
    ROUND_GRANTED,
    ROUND_SENDING
};

/* One batch of deliveries: its recipients, its messages and the read of their payloads. */
struct round {
    struct outlet *outlet;
    uint64_t number;
    enum round_phase phase;
    uint32_t ask_count;
    uint32_t answered;

    struct round_ask {
        struct pull *pull; /* NULL for a push consumer */
        bool is_too_small; /* the next message exceeds the pull's remaining bytes */
        bool is_refusing;
    } asks[ROUND_ASKS_MAX];

    uint64_t cursor_end; /* sequence up to which an in-memory cursor has searched */
    uint64_t last_sent;  /* stream sequence of the last message sent */
    struct payloads_read read;
    uint32_t read_from; /* index in `messages` of the first item of `read` */
    bool has_read;
    bool is_reading;
    uint32_t room;
    uint32_t count;
    uint32_t sent;
    struct parcel parcels[];
};

struct round_note {
    uint64_t number;
    struct address address;
};

/* ---- read slots ------------------------------------------------------------------------------ */

bool reader_enter(struct outlet *outlet)
{
    struct deliver *deliver = outlet_deliver(outlet);
    if (deliver->readers >= READERS_MAX) {
        outlet_wait_in(outlet, &deliver->unread);
        return false;
    }
    deliver->readers++;
    return true;
}

/* A woken waiter may not use its slot, so the last reader wakes all waiters. */
void reader_leave(struct deliver *deliver)
{
    if (--deliver->readers == 0) {
        outlets_wake(&deliver->unread);
    } else if (!list_empty(&deliver->unread)) {
        outlet_wake(CONTAINER_OF(list_pop_front(&deliver->unread), struct outlet, waits));
    }
}

/* ---- beginning and end ----------------------------------------------------------------------- */

static struct round *round_new(struct outlet *outlet, uint32_t room)
{
    struct deliver *deliver = outlet_deliver(outlet);
    struct round *round = mem_alloc(sizeof(*round) + room * sizeof(*round->parcels));
    round->outlet = outlet;
    round->number = ++deliver->next_round;
    round->room = room;
    deliver->parcels += room;
    outlet->round = round;
    return round;
}

static void round_end_read(struct round *round)
{
    if (round->has_read) {
        payloads_read_end(&round->read);
        mem_free(round->read.items);
        round->has_read = false;
        round->is_reading = false;
        reader_leave(outlet_deliver(round->outlet));
    }
}

static void delivery_give_back(struct js_edge *edge, const struct address *address,
                               const struct consumer_delivery *delivery)
{
    address_tell(edge, address,
                 (struct consumer_op){.kind = CONSUMER_OP_RETURN,
                                      .seq = delivery->seq,
                                      .consumer_seq = delivery->consumer_seq});
}

void round_drop(struct outlet *outlet)
{
    struct round *round = outlet->round;
    if (round == NULL) {
        return;
    }
    const struct address address = address_of(outlet);
    if (outlet->rules.sender_acks && round->last_sent != 0) {
        address_tell(outlet_edge(outlet), &address,
                     (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = round->last_sent});
    }
    for (uint32_t i = round->sent; i < round->count && !outlet->rules.is_cursor; i++) {
        delivery_give_back(outlet_edge(outlet), &address, &round->parcels[i].delivery);
    }
    round_end_read(round);
    outlet->round = NULL;
    outlet->rounds_ended++;
    for (uint32_t i = 0; i < round->ask_count; i++) {
        if (round->asks[i].pull != NULL) {
            pull_leave_round(round->asks[i].pull, round->asks[i].is_too_small);
        }
    }
    outlet_deliver(outlet)->parcels -= round->room;
    mem_free(round);
}

/* ---- proposing deliveries -------------------------------------------------------------------- */

/* Records that a byte limit stopped the delivery. For a push consumer, the message that did not fit
 * is sent alone in the next round. */
static void round_note_stop(struct round *round, struct round_ask *ask,
                            enum consumer_stop_reason stop)
{
    if (stop == CONSUMER_STOP_BYTES && ask->pull != NULL) {
        ask->is_too_small = true;
    } else if (stop == CONSUMER_STOP_BYTES && round->count == 0) {
        round->outlet->last_size = UINT64_MAX;
    }
}

static void round_tell_given_up(struct js_edge *edge, const struct address *address,
                                const struct consumer_delivery *delivery)
{
    const struct js_stream *stream = js_stream_of(edge, address->stream);
    if (stream != NULL) {
        advisory_delivery(
            edge, ADVISORY_MAX_DELIVERIES,
            &(struct advisory_delivery){.stream = stream->name,
                                        .consumer = bytes_of(address->name, address->name_len),
                                        .seq = delivery->seq,
                                        .deliveries = delivery->deliveries});
    }
}

static void round_on_granted(struct js_edge *edge, const struct js_outcome *outcome)
{
    const struct round_note *note = (const void *)outcome->note.data;
    struct outlet *outlet = outlet_at(edge, &note->address);
    struct round *round =
        outlet != NULL && outlet->round != NULL && outlet->round->number == note->number
            ? outlet->round
            : NULL;
    struct consumer_result result = {0};
    struct consumer_delivery delivery;
    bool is_done = outcome_result(outcome, &result) == ERR_OK && result.verdict == CONSUMER_DONE;
    bool is_empty = true;
    while (is_done && consumer_result_next(&result, &delivery)) {
        is_empty = false;
        if (delivery.consumer_seq == 0) {
            round_tell_given_up(edge, &note->address, &delivery);
        } else if (round == NULL || round->count == round->room) {
            delivery_give_back(edge, &note->address, &delivery);
        } else {
            round->parcels[round->count++] =
                (struct parcel){.delivery = delivery, .ask = (uint8_t)round->answered};
        }
    }
    if (round == NULL) {
        return;
    }
    if (!is_done) {
        outlet_pause(outlet);
    } else {
        round_note_stop(round, &round->asks[round->answered],
                        (enum consumer_stop_reason)result.value);
    }
    /* Nothing was delivered, possibly because the log entry's clock lags behind the local clock. A
     * message that is due here will be due there shortly, so retry after a brief delay. */
    if (is_done && is_empty && round->answered == 0 && result.value != CONSUMER_STOP_SCAN &&
        result.value != CONSUMER_STOP_BYTES) {
        outlet->not_before = loop_now(edge->loop) + CLK_MS(5);
    }
    if (++round->answered == round->ask_count) {
        round->phase = ROUND_GRANTED;
        outlet_wake(outlet);
    }
}

static uint32_t digits_of(uint64_t number)
{
    char text[TEXT_U64_MAX];
    return (uint32_t)text_u64(number, text).len;
}

/* Returns the estimated length of a message's ack subject, which counts against byte limits in
 * addition to the message. */
static uint32_t round_overhead(const struct outlet *outlet, const struct sight *sight)
{
    return (uint32_t)(sizeof("$JS.ACK.") - 1) + outlet->feed->name_len + outlet->name_len +
           (ACK_NUMBERS + 1) + 1 + digits_of(outlet->position.seq + 1) +
           digits_of(outlet->position.consumer_seq + 1) + digits_of(CLK_MS(sight->now_ms)) +
           digits_of(sight->pending > 0 ? sight->pending - 1 : 0);
}

static struct round_ask *round_add_ask(struct round *round, struct pull *pull)
{
    if (pull != NULL) {
        pull->in_round = true;
        list_move_back(&round->outlet->pulls, &pull->link);
    }
    round->asks[round->ask_count] = (struct round_ask){.pull = pull};
    return &round->asks[round->ask_count++];
}

static bool round_ask_log(struct round *round, struct pull *pull, struct consumer_op op)
{
    const struct round_note note = {round->number, address_of(round->outlet)};
    op.kind = CONSUMER_OP_DELIVER;
    op.gap = round->outlet->gap;
    if (address_propose(outlet_edge(round->outlet), &note.address, op, round_on_granted,
                        bytes_of(&note, sizeof(note))) != ERR_OK) {
        return false;
    }
    (void)round_add_ask(round, pull);
    return true;
}

static void round_drop_if_unasked(struct outlet *outlet)
{
    if (outlet->round->ask_count == 0) {
        round_drop(outlet);
        outlet_pause(outlet);
    }
}

void round_give_up(struct outlet *outlet)
{
    (void)round_ask_log(round_new(outlet, 0), NULL, (struct consumer_op){.count = 0});
    round_drop_if_unasked(outlet);
}

/* Returns the count and byte limits for the next recipient, with at most `most` messages. With
 * headers_only, the tables do not know the delivered sizes, so the byte limit is checked when each
 * message is sent. */
static struct consumer_op round_share(const struct outlet *outlet, const struct pull *pull,
                                      uint64_t most, uint64_t allowance)
{
    uint64_t count = pull != NULL ? min_u64(most, pull->wish.count) : most;
    uint64_t bytes = allowance;
    if (pull != NULL && (pull->wish.flags & PULL_HAS_BYTES) != 0) {
        bytes = pull->wish.bytes;
    }
    if (bytes == UINT64_MAX) {
        bytes = 0;
    } else if (outlet->rules.headers_only) {
        count = min_u64(count, 1 + bytes / HEADERS_ONLY_GUESS);
        bytes = 0;
    } else if (pull == NULL && outlet->last_size >= bytes) {
        count = 1;
        bytes = 0;
    }
    return (struct consumer_op){.count = (uint32_t)count, .bytes = bytes};
}

static struct pull *round_next_pull(struct outlet *outlet)
{
    return list_empty(&outlet->pulls) ? NULL : CONTAINER_OF(outlet->pulls.next, struct pull, link);
}

/* Divides the available messages among the waiting pulls, longest-waiting first, and proposes the
 * deliveries. */
static void round_ask_all(struct outlet *outlet, const struct sight *sight, uint64_t most,
                          uint64_t allowance)
{
    const struct consumer_status *outlook = &sight->outlook;
    uint64_t takers = outlet->push != NULL ? 1 : min_u64(outlet->pull_count, ROUND_ASKS_MAX);
    uint64_t fresh = outlook->is_full ? 0 : sight->pending;
    uint64_t limit = sight->consumer.config.max_ack_pending;
    if (sight->consumer.config.acks != CONSUMER_ACKS_NONE && limit > outlook->ack_pending) {
        fresh = min_u64(fresh, limit - outlook->ack_pending);
    }
    /* The number of messages due for redelivery is unknown, so assume that any unacknowledged
     * message may be due. */
    uint64_t left = takers == 1 ? fresh + outlook->ack_pending + ROUND_SMALL
                    : fresh > 0 ? fresh
                                : outlook->ack_pending + 1;
    left = min_u64(left, most);
    if (takers == 1 && outlet->push == NULL) {
        left = min_u64(left, round_next_pull(outlet)->wish.count);
    }
    struct round *round = round_new(outlet, (uint32_t)left);
    for (; takers > 0 && left > 0; takers--) {
        struct pull *pull = round_next_pull(outlet);
        struct consumer_op op = round_share(outlet, pull, (left + takers - 1) / takers, allowance);
        op.overhead = round_overhead(outlet, sight);
        op.seq = sight->consumer.none_after;
        if (!round_ask_log(round, pull, op)) {
            break;
        }
        left -= op.count;
    }
    round_drop_if_unasked(outlet);
}

/* ---- reading the tables ---------------------------------------------------------------------- */

/* Looks up the timestamps of the round's messages. A deleted message keeps timestamp 0; its payload
 * will not be found either. */
static enum err round_find_times(struct round *round, const struct sight *sight)
{
    enum {
        NEAR = 32
    };
    struct stream_cursor cursor;
    struct stream_item item = {0};
    for (uint32_t i = 0; i < round->count; i++) {
        uint64_t seq = round->parcels[i].delivery.seq;
        enum err err = ERR_OK;
        if (item.sequence == 0 || seq < item.sequence || seq > item.sequence + NEAR) {
            stream_cursor_init(&cursor, sight->txn, &sight->stream,
                               &(struct stream_choice){.from = seq});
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
        round->parcels[i].time_ns = item.sequence == seq ? item.time_ns : 0;
    }
    round->phase = ROUND_SENDING;
    return ERR_OK;
}

bool round_wants_sight(const struct round *round)
{
    return round->phase == ROUND_GRANTED;
}

enum err round_see(struct outlet *outlet, const struct sight *sight)
{
    struct round *round = outlet->round;
    uint64_t pending = 0;
    if (round->count > 0) {
        TRY(outlet_count(outlet, sight, &pending));
    }
    for (uint32_t i = round->count; i-- > 0;) {
        round->parcels[i].pending = pending;
        pending += round->parcels[i].delivery.deliveries == 1;
    }
    return round_find_times(round, sight);
}

static enum err round_take(struct outlet *outlet, const struct sight *sight, uint64_t most,
                           uint64_t allowance)
{
    struct consumer_delivery deliveries[ROUND_OF_CURSOR];
    struct pull *pull = round_next_pull(outlet);
    most = min_u64(min_u64(most, ROUND_OF_CURSOR), sight->pending);
    struct consumer_op share = round_share(outlet, pull, most, allowance);
    struct consumer_position cursor = outlet->position;
    struct consumer_fetch take = {.count = share.count,
                                  .overhead = round_overhead(outlet, sight),
                                  .bytes = share.bytes,
                                  .deliveries = deliveries};
    TRY(consumer_cursor_fetch(sight->txn, &sight->consumer, &cursor, &take));
    if (take.taken == 0 && take.stop == CONSUMER_STOP_END) {
        /* The pending count said that messages exist, which only a stale count may get wrong. */
        return outlet->tally->is_stale ? ERR_INCOMPLETE : ERR_CORRUPT;
    }
    const uint64_t pending = take.stop == CONSUMER_STOP_END ? take.taken : sight->pending;
    struct round *round = round_new(outlet, take.taken);
    for (; round->count < take.taken; round->count++) {
        round->parcels[round->count] = (struct parcel){.delivery = deliveries[round->count],
                                                       .pending = pending - round->count - 1};
    }
    round->cursor_end = cursor.seq;
    round_note_stop(round, round_add_ask(round, pull), take.stop);
    enum err err = round_find_times(round, sight);
    if (err != ERR_OK) {
        round_drop(outlet);
    }
    return err;
}

/* Implements replay_policy "original": lowers `*most` to the number of upcoming messages that are
 * due now. If none is due, the dispatcher is woken when the first one is. */
static enum err round_pace(struct outlet *outlet, const struct sight *sight, uint64_t *most)
{
    struct consumer_delivery next[ROUND_ASKS_MAX];
    struct consumer_position cursor = outlet->position;
    struct consumer_fetch take = {.count = ROUND_ASKS_MAX, .deliveries = next};
    enum err err = consumer_cursor_fetch(sight->txn, &sight->consumer, &cursor, &take);
    uint32_t ripe = 0;
    for (; err == ERR_OK && outlet->replayed_ns != 0 && ripe < take.taken; ripe++) {
        struct stream_item item = {0};
        err = stream_item_get(sight->txn, &sight->stream, next[ripe].seq, &item);
        uint64_t gap = item.time_ns > outlet->replayed_ns ? item.time_ns - outlet->replayed_ns : 0;
        clk_ns at = clk_after(outlet->replayed_at, gap);
        if (at > sight->now && next[ripe].seq <= outlet->replay_upto) {
            outlet_wake_at(outlet, at);
            *most = min_u64(*most, ripe);
            return err;
        }
    }
    *most = min_u64(*most, ripe > 0 ? ripe : 1);
    return err;
}

enum err round_begin(struct outlet *outlet, const struct sight *sight)
{
    uint64_t allowance = outlet->push != NULL ? push_allowance(outlet) : UINT64_MAX;
    uint64_t most =
        outlet_deliver(outlet)->parcels < PARCELS_MAX ? CONSUMER_BATCH_MAX : ROUND_SMALL;
    uint64_t limit = sight->consumer.config.max_ack_pending;
    /* If the home edge fails, the round's messages stay unacknowledged until ack_wait. Use at most
     * half of max_ack_pending, so that other messages can still be delivered. */
    if (sight->consumer.config.acks != CONSUMER_ACKS_NONE && limit > 0) {
        most = min_u64(most, limit - limit / 2);
    }
    if (outlet->position.seq < outlet->replay_upto) {
        TRY(round_pace(outlet, sight, &most));
    }
    if (allowance == 0 || most == 0) {
        return ERR_OK;
    }
    if (outlet->rules.is_cursor) {
        return round_take(outlet, sight, most, allowance);
    }
    round_ask_all(outlet, sight, most, allowance);
    return ERR_OK;
}

/* ---- sending --------------------------------------------------------------------------------- */

static struct bytes headers_with_size(struct deliver *deliver, const struct stream_message *message)
{
    buf_recycle(&deliver->headers, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(&deliver->headers);
    natsmsg_header_begin(&w, 0, "");
    natsmsg_header_copy(&w, message->headers, (struct bytes){0});
    natsmsg_header_number(&w, BYTES_LITERAL("Nats-Msg-Size"), message->data.len);
    natsmsg_header_end(&w);
    CHECK(w.err == ERR_OK);
    return buf_bytes(&deliver->headers);
}

static void round_count_sent(struct round *round, const struct parcel *parcel, uint64_t size)
{
    struct outlet *outlet = round->outlet;
    struct js_edge *edge = outlet_edge(outlet);
    metric_add(&edge->counts.delivered, 1);
    metric_add(&edge->counts.redelivered, parcel->delivery.deliveries > 1);
    round->last_sent = parcel->delivery.seq;
    outlet->last_size = size;
    outlet->replayed_ns = parcel->time_ns;
    outlet->replayed_at = loop_now(edge->loop);
    outlet->told.consumer_seq = parcel->delivery.consumer_seq;
    outlet->told.seq =
        parcel->delivery.seq > outlet->told.seq ? parcel->delivery.seq : outlet->told.seq;
    if (outlet->rules.is_cursor) {
        outlet->position =
            (struct consumer_position){.consumer_seq = parcel->delivery.consumer_seq,
                                       .seq = parcel->delivery.seq,
                                       .time_ms = js_home_now_ms(outlet->feed->home->home)};
    }
}

static enum handed round_hand(struct round *round, struct parcel *parcel,
                              const struct stream_message *message)
{
    struct outlet *outlet = round->outlet;
    struct round_ask *ask = &round->asks[parcel->ask];
    uint8_t reply[ACK_SUBJECT_MAX];
    if (outlet->rules.is_cursor) {
        parcel->delivery.consumer_seq = outlet->position.consumer_seq + 1;
    }
    const uint64_t numbers[ACK_NUMBERS] = {
        parcel->delivery.deliveries, parcel->delivery.seq, parcel->delivery.consumer_seq,
        js_home_date_ns(outlet->feed->home->home, parcel->time_ns), parcel->pending};
    struct js_msg msg = {message->subject, ack_subject(outlet, numbers, reply), message->headers,
                         message->data};
    if (outlet->rules.headers_only) {
        msg.headers = headers_with_size(outlet_deliver(outlet), message);
        msg.data = (struct bytes){0};
    }
    if (ask->pull != NULL && !ask->is_refusing && !wish_has_room(&ask->pull->wish, &msg)) {
        ask->is_too_small = true;
        ask->is_refusing = true;
    }
    enum handed handed = ask->is_refusing    ? HANDED_BACK
                         : ask->pull != NULL ? pull_hand(ask->pull, &msg)
                                             : push_hand(outlet, &msg);
    if (handed == HANDED_OVER) {
        round_count_sent(round, parcel, wish_size(&msg));
    }
    return handed;
}

/* Sends one message of the round. Returns false if the round cannot continue now. If a recipient
 * refuses a message, the round ends, so that later messages do not overtake it. */
static bool round_send_item(struct round *round, const struct payloads_item *item)
{
    struct outlet *outlet = round->outlet;
    struct stream_message message;
    if (item->err == ERR_NOT_FOUND) {
        return true;
    }
    if (item->err != ERR_OK || !stream_message_decode(item->message, &message)) {
        round_end_read(round);
        outlet_pause(outlet);
        return false;
    }
    enum handed handed = round_hand(round, &round->parcels[round->sent], &message);
    if (handed == HANDED_BACK) {
        round_drop(outlet);
        outlet_wake(outlet);
    } else if (handed == HANDED_LATER && outlet_deliver(outlet)->readers > READERS_PATIENT) {
        round_end_read(round);
    }
    return handed == HANDED_OVER;
}

static void round_on_read(struct payloads_read *read)
{
    struct round *round = CONTAINER_OF(read, struct round, read);
    round->is_reading = false;
    outlet_wake(round->outlet);
}

static void round_read(struct round *round)
{
    struct outlet *outlet = round->outlet;
    uint32_t count = round->count - round->sent;
    round->read =
        (struct payloads_read){.group = outlet->feed->home->home->group,
                               .stream = outlet->feed->id,
                               .born = outlet->born,
                               .items = mem_alloc_array(count, sizeof(*round->read.items)),
                               .count = count,
                               .done = round_on_read};
    for (uint32_t i = 0; i < count; i++) {
        round->read.items[i].seq = round->parcels[round->sent + i].delivery.seq;
    }
    round->read_from = round->sent;
    round->has_read = true;
    round->is_reading = !payloads_read(outlet_edge(outlet)->node_edge, &round->read);
}

void round_send(struct outlet *outlet)
{
    struct round *round = outlet->round;
    if (round == NULL || round->phase != ROUND_SENDING) {
        return;
    }
    if (!round->has_read && round->sent < round->count) {
        if (!reader_enter(outlet)) {
            return;
        }
        round_read(round);
    }
    if (round->is_reading) {
        return;
    }
    for (; round->has_read && round->sent < round->read_from + round->read.got; round->sent++) {
        if (!round_send_item(round, &round->read.items[round->sent - round->read_from])) {
            return;
        }
    }
    round_end_read(round);
    if (round->sent == round->count) {
        if (outlet->rules.is_cursor) {
            outlet->position.seq = round->cursor_end;
        }
        round_drop(outlet);
    }
    outlet_wake(outlet);
}
