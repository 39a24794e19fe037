/* Implements the DELIVER operation, which decides which messages a consumer is sent next.
 *
 * Pending messages are handled first, in stream order. Messages that were removed or have used up
 * their deliveries are finished; messages that are due or no longer held back are sent. New
 * messages follow, as far as the limits allow. */
#include "consumer/consumer_priv.h"

#include "map/map.h"
#include "subject/subject.h"

#define DEFAULT_WAIT_NS CLK_S(30)

/* Once the deliveries in one Raft entry have cost DEALING_EFFORT, only cheap DELIVER operations
 * run, and the others must be retried. The first operation in an entry always runs. */
enum {
    DEALING_EFFORT = 50000,
    CHEAP_EFFORT = 200,
    CHEAP_SEARCH_ROWS = 8
};

/* The state of one DELIVER operation, with what is left of its limits. */
struct dealing {
    struct apply *a;
    struct consumer_slot *slot;
    struct consumer_outcome *outcome;
    uint32_t overhead;
    uint32_t count_left;
    uint32_t give_ups_left;
    uint64_t bytes_left;
    uint64_t out;
    uint64_t held;
    /* the next message exceeds the byte limit, and later messages may not overtake it */
    bool is_too_large;
    bool is_cut; /* the result has no space for all messages that must be abandoned */
    struct consumer_judge judge;
};

clk_ms consumer_deadline(const struct consumer_config *config, uint64_t deliveries, clk_ms now_ms)
{
    uint64_t wait_ns = config->ack_wait_ns == 0 ? DEFAULT_WAIT_NS : config->ack_wait_ns;
    if (config->backoff_count > 0 && deliveries > 0) {
        uint64_t step = deliveries < config->backoff_count ? deliveries : config->backoff_count;
        wait_ns = config->backoff_ns[step - 1];
    }
    return now_ms + wait_ns / CLK_MS(1) + (wait_ns % CLK_MS(1) != 0);
}

static bool takes_more(const struct dealing *d)
{
    return d->count_left > 0 && !d->is_too_large && !d->is_cut;
}

static bool window_has_room(const struct dealing *d)
{
    return d->out < consumer_window(&d->slot->consumer);
}

/* Records a delivery of the message. Returns false if the message exceeds the remaining byte
 * limit. */
static bool hand_out(struct dealing *d, const struct stream_item *item,
                     struct consumer_entry *entry)
{
    if (!consumer_fits(item, d->overhead, &d->bytes_left)) {
        d->is_too_large = true;
        return false;
    }
    struct consumer *consumer = &d->slot->consumer;
    consumer->delivered.time_ms = d->a->time_ms;
    entry->consumer_seq = ++consumer->delivered.consumer_seq;
    entry->deliveries++;
    entry->state = CONSUMER_OUT;
    entry->due_ms = consumer_deadline(&consumer->config, entry->deliveries, d->a->time_ms);
    d->count_left--;
    d->outcome->deliveries[d->outcome->count++] =
        (struct consumer_delivery){entry->seq, entry->consumer_seq, entry->deliveries};
    return true;
}

static enum err deal_again(struct dealing *d, struct consumer_entry *entry)
{
    struct stream_item item;
    bool was_held = entry->state == CONSUMER_HELD;
    enum err err = stream_peek(d->slot->open, entry->seq, &item, NULL);
    if (err == ERR_NOT_FOUND) {
        entry->state = CONSUMER_ENDED;
        return ERR_OK;
    }
    if (err == ERR_OK && hand_out(d, &item, entry) && was_held) {
        d->held--;
        d->out++;
    }
    return err;
}

static enum err deal_pending(struct dealing *d, struct consumer_entry *entry)
{
    enum consumer_fate fate;
    TRY(consumer_judge(&d->judge, entry, &fate));
    bool is_next =
        fate == CONSUMER_FATE_AGAIN || (fate == CONSUMER_FATE_RELEASE && window_has_room(d));
    enum err err = ERR_OK;
    if (is_next && takes_more(d)) {
        err = deal_again(d, entry);
    } else if (fate == CONSUMER_FATE_GONE) {
        entry->state = CONSUMER_ENDED;
    } else if (fate == CONSUMER_FATE_GIVE_UP && d->give_ups_left > 0) {
        d->give_ups_left--;
        d->outcome->deliveries[d->outcome->count++] =
            (struct consumer_delivery){entry->seq, 0, entry->deliveries};
        entry->state = CONSUMER_ENDED;
    } else {
        d->is_cut |= fate == CONSUMER_FATE_GIVE_UP;
        return ERR_OK;
    }
    d->slot->page.is_dirty = true;
    d->slot->is_dirty = true;
    return err;
}

static enum err deal_pages(struct dealing *d)
{
    const struct consumer *consumer = &d->slot->consumer;
    struct consumer_page *page = &d->slot->page;
    struct consumer_head head;
    enum err err = consumer_head_seek(d->a->txn, consumer, 0, &head);
    while (err == ERR_OK) {
        if (consumer_judge_minds(&d->judge, &head)) {
            err = consumer_page_read(&head, page);
            for (uint32_t i = 0; err == ERR_OK && i < page->count; i++) {
                err = deal_pending(d, &page->entries[i]);
            }
            if (err == ERR_OK) {
                err = consumer_page_store(d->a, consumer, page);
            }
        }
        if (err == ERR_OK) {
            err = consumer_head_next(d->a->txn, consumer, &head);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Hashes the subject tokens selected by `key_tokens` into a nonzero ordering key. The seed is fixed
 * because all replicas must agree. A publisher that forges collisions only makes its own messages
 * wait for each other. */
static uint32_t key_of_subject(struct bytes subject, uint64_t key_tokens)
{
    struct hash_seed seed = {0};
    struct bytes token;
    if (key_tokens == UINT64_MAX) {
        seed.k0 = hash_bytes(seed, subject);
    } else {
        for (; key_tokens != 0 && subject_next_token(&subject, &token); key_tokens >>= 1) {
            seed.k0 = (key_tokens & 1) != 0 ? hash_bytes(seed, token) : seed.k0;
        }
    }
    return (uint32_t)seed.k0 == 0 ? 1 : (uint32_t)seed.k0;
}

static enum err deal_new(struct dealing *d, const struct stream_item *item)
{
    struct consumer *consumer = &d->slot->consumer;
    struct consumer_entry entry = {.seq = item->sequence,
                                   .consumer_seq = consumer->delivered.consumer_seq,
                                   .first_consumer_seq = consumer->delivered.consumer_seq + 1,
                                   .due_ms = d->a->time_ms,
                                   .state = CONSUMER_HELD};
    if (consumer->config.key_tokens != 0) {
        struct bytes subject;
        enum err err = stream_subject_name(d->a->txn, d->judge.stream, item->subject, &subject);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        entry.key = key_of_subject(subject, consumer->config.key_tokens);
    }
    bool is_held = entry.key != 0 && !consumer_keys_add(&d->judge.keys, entry.key);
    if (!is_held && !hand_out(d, item, &entry)) {
        return ERR_OK;
    }
    consumer->delivered.seq = item->sequence;
    consumer->taken++;
    if (consumer->config.acks == CONSUMER_ACKS_NONE && !consumer->sender_acks) {
        return ERR_OK;
    }
    d->held += is_held;
    d->out += !is_held;
    return consumer_page_append(d->a, consumer, &d->slot->page, &entry);
}

static enum err deal_news(struct dealing *d, struct stream_cursor *search,
                          enum consumer_stop *ret_stop)
{
    struct consumer *consumer = &d->slot->consumer;
    while (takes_more(d)) {
        if (!window_has_room(d) || d->held >= CONSUMER_HELD_MAX) {
            *ret_stop = CONSUMER_STOP_PENDING;
            return ERR_OK;
        }
        struct stream_item item;
        enum err err = stream_cursor_next(search, &item);
        if (err != ERR_OK) {
            return consumer_search_end(search, err, &consumer->delivered, ret_stop);
        }
        TRY(deal_new(d, &item));
    }
    *ret_stop = d->is_too_large ? CONSUMER_STOP_BYTES
                : d->is_cut     ? CONSUMER_STOP_SCAN
                                : CONSUMER_STOP_COUNT;
    return ERR_OK;
}

/* Initializes the state of a DELIVER operation. The number of deliveries is limited by the space
 * left in the reply, which all operations of the Raft entry share. */
static void begin_dealing(struct dealing *d, struct consumer_work *work, struct consumer_slot *slot,
                          const struct consumer_op *op)
{
    size_t half = (stream_reply_room(slot->open) / CONSUMER_DELIVERY_BYTES - 1) / 2;
    uint32_t most = half < CONSUMER_BATCH_MAX ? (uint32_t)half : CONSUMER_BATCH_MAX;
    d->a = work->a;
    d->slot = slot;
    d->outcome = work->outcome;
    d->overhead = op->overhead;
    d->count_left = op->count < most ? op->count : most;
    d->give_ups_left = most;
    d->bytes_left = op->bytes == 0 ? UINT64_MAX : op->bytes;
    d->is_too_large = false;
    d->is_cut = false;
    consumer_judge_init(&d->judge, work->a->txn, stream_state(slot->open), &slot->consumer,
                        work->a->time_ms);
}

enum err consumer_deliver(struct consumer_work *work, struct consumer_slot *slot,
                          const struct consumer_op *op)
{
    struct consumer *consumer = &slot->consumer;
    const struct stream *stream = stream_state(slot->open);
    bool has_time = work->dealt < DEALING_EFFORT;
    struct consumer_survey survey;
    enum err err = stream_flush(slot->open);
    if (err == ERR_OK) {
        err = consumer_page_store(work->a, consumer, &slot->page);
    }
    if (err == ERR_OK) {
        err = consumer_survey(work->a->txn, stream, consumer, work->a->time_ms,
                              has_time ? UINT64_MAX : CHEAP_EFFORT, &survey);
    }
    if (err != ERR_OK) {
        work->outcome->value = CONSUMER_STOP_SCAN;
        return err == ERR_INCOMPLETE ? ERR_OK : err;
    }
    struct dealing d;
    begin_dealing(&d, work, slot, op);
    d.out = survey.outlook.ack_pending;
    d.held = survey.outlook.held;
    if (survey.has_gone || survey.has_again || survey.outlook.can_give_up ||
        consumer->config.key_tokens != 0) {
        err = deal_pages(&d);
    }
    uint64_t seq_before = consumer->delivered.seq;
    if (op->gap.upto <= stream->last) {
        consumer->delivered.seq = consumer_gap_end(&op->gap, consumer->version, seq_before);
    }
    enum consumer_stop stop = CONSUMER_STOP_COUNT;
    struct stream_cursor search;
    consumer_search(&search, work->a->txn, stream, consumer, consumer->delivered.seq, op->seq);
    uint32_t rows = has_time ? search.effort : CHEAP_SEARCH_ROWS;
    search.effort = rows;
    if (err == ERR_OK) {
        err = deal_news(&d, &search, &stop);
    }
    work->dealt += survey.effort + (uint64_t)(rows - search.effort) * CONSUMER_ROW_EFFORT;
    consumer_judge_done(&d.judge);
    slot->is_dirty |= consumer->delivered.seq != seq_before || consumer->erased != stream->erased;
    consumer->erased = stream->erased;
    work->outcome->value = stop;
    return err;
}
