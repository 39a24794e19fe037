/* Applies acknowledgements and the other operations on in-flight messages (NAK, PROGRESS, TERM,
 * RETURN and DEAD_LETTER).
 *
 * Each operation may arrive late or twice. It has no effect if the message is no longer in
 * flight. */
#include "consumer/consumer_priv.h"

#define DELAY_MAX_MS (UINT64_MAX / CLK_MS(1))

enum {
    DEAD_LETTER_RETRY_MS = 5000,
    ACKED_PAGES = 64 /* pages that one Raft entry processes individually for cumulative acks */
};

static enum err finish_pending_message(struct consumer_cache_slot *slot,
                                       struct consumer_unacked_msg_entry *entry)
{
    entry->state = CONSUMER_ENDED;
    slot->page.is_dirty = true;
    slot->is_dirty = true;
    return stream_remove_acked_if_unneeded(slot->handle, entry->seq);
}

static void record_ack_outcome(struct consumer_apply_ctx *ctx, const struct consumer_config *config,
                               const struct consumer_unacked_msg_entry *entry)
{
    ctx->outcome->verdict = CONSUMER_DONE;
    ctx->outcome->value = entry->deliveries;
    ctx->outcome->sampled_ms = 0;
    if (entry->consumer_seq % 100 < config->sample_percent) {
        clk_ms fresh_deadline_ms =
            consumer_ack_deadline(config, entry->deliveries, ctx->a->time_ms);
        ctx->outcome->sampled_ms =
            1 + (fresh_deadline_ms > entry->due_ms ? fresh_deadline_ms - entry->due_ms : 0);
    }
}

/* Acknowledges all pages below `below` without reading them. Later ticks delete the pages and check
 * whether other consumers still need their messages. */
static enum err ack_pending_pages_below_seq(struct consumer_apply_ctx *ctx,
                                            struct consumer_cache_slot *slot, uint64_t first,
                                            uint64_t below)
{
    ctx->outcome->verdict = CONSUMER_DONE;
    slot->page.top = 0;
    slot->page.count = 0;
    slot->is_dirty = true;
    TRY(consumer_pages_discard_below(slot->handle, &slot->consumer, below));
    return stream_recheck_interest(slot->handle, first, below);
}

static enum err ack_page_entries_up_to_seq(struct consumer_apply_ctx *ctx,
                                           struct consumer_cache_slot *slot,
                                           const struct consumer_pending_page_header *head,
                                           uint64_t seq)
{
    struct consumer_pending_page *page = &slot->page;
    enum err err = consumer_page_read(head, page);
    for (uint32_t i = 0; err == ERR_OK && i < page->count && page->entries[i].seq <= seq; i++) {
        record_ack_outcome(ctx, &slot->consumer.config, &page->entries[i]);
        err = finish_pending_message(slot, &page->entries[i]);
    }
    return err;
}

/* Applies a cumulative ack up to `seq`, page by page from the oldest. Releasing a message queries
 * this consumer only about that same message, so the cached page is not replaced during the
 * loop. */
static enum err ack_up_to(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot,
                          uint64_t seq)
{
    struct apply *a = ctx->a;
    seq = seq < slot->consumer.delivered.seq ? seq : slot->consumer.delivered.seq;
    for (;;) {
        struct consumer_pending_page_header head;
        enum err err = consumer_page_store_if_dirty(a, &slot->consumer, &slot->page);
        if (err == ERR_OK) {
            err = consumer_page_header_seek(a->txn, &slot->consumer, 0, &head);
        }
        if (err != ERR_OK || head.first_seq > seq) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (head.top < seq && ctx->pages_acked++ >= ACKED_PAGES) {
            TRY(ack_pending_pages_below_seq(ctx, slot, head.first_seq, seq));
        } else {
            TRY(ack_page_entries_up_to_seq(ctx, slot, &head, seq));
        }
    }
}

static enum err store_dead_letter(struct consumer_cache_slot *slot,
                                  const struct consumer_dead_letter *letter, bool *ret_stored)
{
    struct stream_opened_for_apply *target;
    struct stream_op_result result = {0};
    struct stream_publish publish = {.message = {letter->subject, letter->headers, letter->data}};
    enum err err = stream_open_sibling_stream(slot->handle, letter->stream, &target);
    if (err == ERR_OK) {
        err = stream_store_message(target, &publish, &result);
    }
    *ret_stored = err == ERR_OK && result.error == 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err move_message_to_dead_letters(struct consumer_apply_ctx *ctx,
                                             struct consumer_cache_slot *slot,
                                             const struct consumer_op *op)
{
    bool is_safe = true;
    struct consumer_unacked_msg_entry *entry = NULL;
    if (op->letter.stream != 0) {
        TRY(store_dead_letter(slot, &op->letter, &is_safe));
    }
    /* Look up the entry after storing the dead letter: storing may have queried this consumer about
     * another message and replaced its cached page. */
    TRY(consumer_find_pending_entry(ctx->a->txn, ctx->a, &slot->consumer, &slot->page, op->seq,
                                    &entry));
    if (is_safe) {
        return finish_pending_message(slot, entry);
    }
    if (!consumer_retries_exhausted(&slot->consumer, entry)) {
        entry->state = CONSUMER_TERMINATED;
    }
    entry->due_ms = ctx->a->time_ms + DEAD_LETTER_RETRY_MS;
    slot->page.is_dirty = true;
    slot->is_dirty = true;
    ctx->outcome->verdict = CONSUMER_DEAD_LETTER_REJECTED;
    return ERR_OK;
}

/* Updates a pending message for a PROGRESS, TERM, RETURN or NAK. Returns false if the operation
 * refers to an earlier delivery, or the message is waiting to be dead-lettered. */
static bool update_redelivery_deadline(const struct consumer *consumer,
                                       struct consumer_unacked_msg_entry *entry,
                                       const struct consumer_op *op, clk_ms now_ms)
{
    bool is_newest = op->consumer_seq == 0 || op->consumer_seq == entry->consumer_seq;
    if (entry->state != CONSUMER_IN_FLIGHT || entry->deliveries == 0) {
        return false;
    }
    if (op->kind == CONSUMER_OP_PROGRESS) {
        entry->due_ms = consumer_ack_deadline(&consumer->config, entry->deliveries, now_ms);
    } else if (op->kind == CONSUMER_OP_TERM) {
        entry->state = CONSUMER_TERMINATED;
        entry->due_ms = now_ms;
    } else if (!is_newest) {
        return false;
    } else if (op->kind == CONSUMER_OP_RETURN) {
        entry->deliveries--;
        entry->due_ms = now_ms;
    } else {
        uint64_t delay_ms = op->delay_ms < DELAY_MAX_MS ? op->delay_ms : DELAY_MAX_MS;
        entry->due_ms = now_ms + (consumer_retries_exhausted(consumer, entry) ? 0 : delay_ms);
    }
    return true;
}

enum err consumer_apply_ack(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot,
                            const struct consumer_op *op)
{
    const struct consumer *consumer = &slot->consumer;
    ctx->outcome->verdict = CONSUMER_NOT_PENDING;
    bool is_ack = op->kind == CONSUMER_OP_ACK || op->kind == CONSUMER_OP_ACK_LIVE;
    bool is_done = is_ack || op->kind == CONSUMER_OP_TERM;
    if (is_done && consumer->config.acks != CONSUMER_ACKS_EXPLICIT) {
        return ack_up_to(ctx, slot, op->seq);
    }
    struct consumer_unacked_msg_entry *entry;
    enum err err =
        consumer_find_pending_entry(ctx->a->txn, ctx->a, consumer, &slot->page, op->seq, &entry);
    if (err != ERR_OK || entry->state == CONSUMER_HELD ||
        (op->kind == CONSUMER_OP_ACK_LIVE && entry->state == CONSUMER_TERMINATED &&
         consumer->config.dead != CONSUMER_DEAD_NONE)) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    record_ack_outcome(ctx, &consumer->config, entry);
    bool keeps_dead = consumer->config.dead != CONSUMER_DEAD_NONE;
    bool is_dead_letter = op->kind == CONSUMER_OP_DEAD_LETTER;
    if (is_dead_letter || is_ack || (op->kind == CONSUMER_OP_TERM && !keeps_dead)) {
        err = stream_search_ahead_for_ack_removal(slot->handle, op->seq);
        ctx->outcome->again = err == ERR_INCOMPLETE;
        if (err != ERR_OK) {
            return ctx->outcome->again ? ERR_OK : err;
        }
        return is_dead_letter ? move_message_to_dead_letters(ctx, slot, op)
                              : finish_pending_message(slot, entry);
    }
    if (!update_redelivery_deadline(consumer, entry, op, ctx->a->time_ms)) {
        ctx->outcome->verdict = CONSUMER_NOT_PENDING;
        return ERR_OK;
    }
    slot->page.is_dirty = true;
    slot->is_dirty = true;
    return ERR_OK;
}
