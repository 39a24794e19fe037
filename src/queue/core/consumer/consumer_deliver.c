/* Implements the DELIVER operation, which decides which messages a consumer is sent next.
 *
 * Pending messages are handled first, in stream order. Messages that were removed or have used up
 * their deliveries are finished; messages that are due or no longer held back are sent. New
 * messages follow, as far as the limits allow. */
#include "consumer/consumer_priv.h"

#include "map/map.h"
#include "subject/subject.h"

#define DEFAULT_WAIT_NS CLK_S(30)

/* Once the deliveries in one Raft entry have cost DELIVERY_BUDGET, only cheap DELIVER operations
 * run, and the others must be retried. The first operation in an entry always runs. */
enum {
    DELIVERY_BUDGET = 50000,
    CHEAP_BUDGET = 200,
    CHEAP_SEARCH_ROWS = 8
};

/* The state of one DELIVER operation, with what is left of its limits. */
struct delivery_batch {
    struct apply *a;
    struct consumer_cache_slot *slot;
    struct consumer_op_result_builder *outcome;
    uint32_t overhead;
    uint32_t count_left;
    uint32_t give_ups_left;
    uint64_t bytes_left;
    uint64_t in_flight;
    uint64_t held;
    /* the next message exceeds the byte limit, and later messages may not overtake it */
    bool is_too_large;
    bool is_truncated; /* the result has no space for all messages that must be abandoned */
    struct consumer_pending_scan scan;
};

clk_ms consumer_ack_deadline(const struct consumer_config *config, uint64_t deliveries,
                             clk_ms now_ms)
{
    uint64_t wait_ns = config->ack_wait_ns == 0 ? DEFAULT_WAIT_NS : config->ack_wait_ns;
    if (config->backoff_count > 0 && deliveries > 0) {
        uint64_t step = deliveries < config->backoff_count ? deliveries : config->backoff_count;
        wait_ns = config->backoff_ns[step - 1];
    }
    return now_ms + wait_ns / CLK_MS(1) + (wait_ns % CLK_MS(1) != 0);
}

static bool batch_has_capacity(const struct delivery_batch *d)
{
    return d->count_left > 0 && !d->is_too_large && !d->is_truncated;
}

static bool below_max_ack_pending(const struct delivery_batch *d)
{
    return d->in_flight < consumer_max_in_flight(&d->slot->consumer);
}

/* Records a delivery of the message. Returns false if the message exceeds the remaining byte
 * limit. */
static bool record_delivery_if_bytes_fit(struct delivery_batch *d,
                                         const struct stream_msg_meta *item,
                                         struct consumer_unacked_msg_entry *entry)
{
    if (!consumer_deduct_byte_budget(item, d->overhead, &d->bytes_left)) {
        d->is_too_large = true;
        return false;
    }
    struct consumer *consumer = &d->slot->consumer;
    consumer->delivered.time_ms = d->a->time_ms;
    entry->consumer_seq = ++consumer->delivered.consumer_seq;
    entry->deliveries++;
    entry->state = CONSUMER_IN_FLIGHT;
    entry->due_ms = consumer_ack_deadline(&consumer->config, entry->deliveries, d->a->time_ms);
    d->count_left--;
    d->outcome->deliveries[d->outcome->count++] =
        (struct consumer_delivery){entry->seq, entry->consumer_seq, entry->deliveries};
    return true;
}

static enum err deliver_pending_entry(struct delivery_batch *d,
                                      struct consumer_unacked_msg_entry *entry)
{
    struct stream_msg_meta item;
    bool was_held = entry->state == CONSUMER_HELD;
    enum err err = stream_peek_message_meta(d->slot->handle, entry->seq, &item, NULL);
    if (err == ERR_NOT_FOUND) {
        entry->state = CONSUMER_ENDED;
        return ERR_OK;
    }
    if (err == ERR_OK && record_delivery_if_bytes_fit(d, &item, entry) && was_held) {
        d->held--;
        d->in_flight++;
    }
    return err;
}

static enum err redeliver_or_drop_pending_msg(struct delivery_batch *d,
                                              struct consumer_unacked_msg_entry *entry)
{
    enum consumer_pending_msg_action action;
    TRY(consumer_choose_pending_action(&d->scan, entry, &action));
    bool is_next = action == CONSUMER_ACTION_REDELIVER ||
                   (action == CONSUMER_ACTION_RELEASE && below_max_ack_pending(d));
    enum err err = ERR_OK;
    if (is_next && batch_has_capacity(d)) {
        err = deliver_pending_entry(d, entry);
    } else if (action == CONSUMER_ACTION_DROP) {
        entry->state = CONSUMER_ENDED;
    } else if (action == CONSUMER_ACTION_GIVE_UP && d->give_ups_left > 0) {
        d->give_ups_left--;
        d->outcome->deliveries[d->outcome->count++] =
            (struct consumer_delivery){entry->seq, 0, entry->deliveries};
        entry->state = CONSUMER_ENDED;
    } else {
        d->is_truncated |= action == CONSUMER_ACTION_GIVE_UP;
        return ERR_OK;
    }
    d->slot->page.is_dirty = true;
    d->slot->is_dirty = true;
    return err;
}

static enum err redeliver_or_drop_pending_msgs(struct delivery_batch *d)
{
    const struct consumer *consumer = &d->slot->consumer;
    struct consumer_pending_page *page = &d->slot->page;
    struct consumer_pending_page_header head;
    enum err err = consumer_page_header_seek(d->a->txn, consumer, 0, &head);
    while (err == ERR_OK) {
        if (consumer_page_needs_scan(&d->scan, &head)) {
            err = consumer_page_read(&head, page);
            for (uint32_t i = 0; err == ERR_OK && i < page->count; i++) {
                err = redeliver_or_drop_pending_msg(d, &page->entries[i]);
            }
            if (err == ERR_OK) {
                err = consumer_page_store_if_dirty(d->a, consumer, page);
            }
        }
        if (err == ERR_OK) {
            err = consumer_page_header_next(d->a->txn, consumer, &head);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Hashes the subject tokens selected by `key_tokens` into a nonzero ordering key. The seed is fixed
 * because all replicas must agree. A publisher that forges collisions only makes its own messages
 * wait for each other. */
static uint32_t hash_ordering_key(struct bytes subject, uint64_t key_tokens)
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

static enum err deliver_new_message(struct delivery_batch *d, const struct stream_msg_meta *item)
{
    struct consumer *consumer = &d->slot->consumer;
    struct consumer_unacked_msg_entry entry = {.seq = item->sequence,
                                               .consumer_seq = consumer->delivered.consumer_seq,
                                               .first_consumer_seq =
                                                   consumer->delivered.consumer_seq + 1,
                                               .due_ms = d->a->time_ms,
                                               .state = CONSUMER_HELD};
    if (consumer->config.key_tokens != 0) {
        struct bytes subject;
        enum err err = stream_subject_name(d->a->txn, d->scan.stream, item->subject, &subject);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        entry.key = hash_ordering_key(subject, consumer->config.key_tokens);
    }
    bool is_held = entry.key != 0 && !consumer_ordering_keys_add(&d->scan.keys, entry.key);
    if (!is_held && !record_delivery_if_bytes_fit(d, item, &entry)) {
        return ERR_OK;
    }
    consumer->delivered.seq = item->sequence;
    consumer->taken++;
    if (consumer->config.acks == CONSUMER_ACKS_NONE && !consumer->sender_acks) {
        return ERR_OK;
    }
    d->held += is_held;
    d->in_flight += !is_held;
    return consumer_page_append(d->a, consumer, &d->slot->page, &entry);
}

static enum err deliver_new_messages(struct delivery_batch *d, struct stream_cursor *search,
                                     enum consumer_delivery_stop_reason *ret_stop)
{
    struct consumer *consumer = &d->slot->consumer;
    while (batch_has_capacity(d)) {
        if (!below_max_ack_pending(d) || d->held >= CONSUMER_HELD_MAX) {
            *ret_stop = CONSUMER_STOP_PENDING;
            return ERR_OK;
        }
        struct stream_msg_meta item;
        enum err err = stream_cursor_next(search, &item);
        if (err != ERR_OK) {
            return consumer_advance_to_cursor_stop(search, err, &consumer->delivered, ret_stop);
        }
        TRY(deliver_new_message(d, &item));
    }
    *ret_stop = d->is_too_large   ? CONSUMER_STOP_BYTES
                : d->is_truncated ? CONSUMER_STOP_SCAN
                                  : CONSUMER_STOP_COUNT;
    return ERR_OK;
}

/* Initializes the state of a DELIVER operation. The number of deliveries is limited by the space
 * left in the reply, which all operations of the Raft entry share. */
static void init_delivery_batch(struct delivery_batch *d, struct consumer_apply_ctx *ctx,
                                struct consumer_cache_slot *slot, const struct consumer_op *op)
{
    size_t half = (stream_result_bytes_left(slot->handle) / CONSUMER_DELIVERY_BYTES - 1) / 2;
    uint32_t most = half < CONSUMER_BATCH_MAX ? (uint32_t)half : CONSUMER_BATCH_MAX;
    d->a = ctx->a;
    d->slot = slot;
    d->outcome = ctx->outcome;
    d->overhead = op->overhead;
    d->count_left = op->count < most ? op->count : most;
    d->give_ups_left = most;
    d->bytes_left = op->bytes == 0 ? UINT64_MAX : op->bytes;
    d->is_too_large = false;
    d->is_truncated = false;
    consumer_pending_scan_init(&d->scan, ctx->a->txn, stream_handle_state(slot->handle),
                               &slot->consumer, ctx->a->time_ms);
}

enum err consumer_deliver(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot,
                          const struct consumer_op *op)
{
    struct consumer *consumer = &slot->consumer;
    const struct stream *stream = stream_handle_state(slot->handle);
    bool has_time = ctx->delivery_cost < DELIVERY_BUDGET;
    struct consumer_pending_scan_result summary;
    consumer->is_below_level_4 = !op->is_level_4;
    enum err err = stream_flush_cache(slot->handle);
    if (err == ERR_OK) {
        err = consumer_page_store_if_dirty(ctx->a, consumer, &slot->page);
    }
    if (err == ERR_OK) {
        err = consumer_summarize_pending(ctx->a->txn, stream, consumer, ctx->a->time_ms,
                                         has_time ? UINT64_MAX : CHEAP_BUDGET, &summary);
    }
    if (err != ERR_OK) {
        ctx->outcome->value = CONSUMER_STOP_SCAN;
        return err == ERR_INCOMPLETE ? ERR_OK : err;
    }
    struct delivery_batch d;
    init_delivery_batch(&d, ctx, slot, op);
    d.in_flight = summary.status.ack_pending;
    d.held = summary.status.held;
    if (summary.has_removed || summary.has_redelivery || summary.status.can_give_up ||
        consumer->config.key_tokens != 0) {
        err = redeliver_or_drop_pending_msgs(&d);
    }
    uint64_t seq_before = consumer->delivered.seq;
    if (op->gap.upto <= stream->last) {
        consumer->delivered.seq =
            consumer_skip_unmatched_range(&op->gap, consumer->version, seq_before);
    }
    enum consumer_delivery_stop_reason stop = CONSUMER_STOP_COUNT;
    struct stream_cursor search;
    consumer_init_stream_cursor(&search, ctx->a->txn, stream, consumer, consumer->delivered.seq,
                                op->seq);
    uint32_t rows = has_time ? search.budget : CHEAP_SEARCH_ROWS;
    search.budget = rows;
    if (err == ERR_OK) {
        err = deliver_new_messages(&d, &search, &stop);
    }
    ctx->delivery_cost += summary.cost + (uint64_t)(rows - search.budget) * CONSUMER_ROW_COST;
    consumer_pending_scan_done(&d.scan);
    slot->is_dirty |= consumer->delivered.seq != seq_before ||
                      consumer->interior_removals != stream->interior_removals;
    consumer->interior_removals = stream->interior_removals;
    ctx->outcome->value = stop;
    return err;
}
