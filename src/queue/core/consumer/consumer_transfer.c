/* Lists a consumer's pending messages for a backup, and applies CONSUMER_OP_IMPORT. */
#include "consumer/consumer_transfer.h"

#include "consumer/consumer_priv.h"

enum {
    SAVED_HELD = 1,
    SAVED_TERMINATED = 2
};

static struct consumer_saved_msg saved_msg_of_entry(const struct consumer_config *config,
                                                    const struct consumer_unacked_msg_entry *entry)
{
    const clk_ms wait_ms = consumer_ack_deadline(config, entry->deliveries, 0);
    return (struct consumer_saved_msg){.seq = entry->seq,
                                       .consumer_seq = entry->first_consumer_seq,
                                       .deliveries = entry->deliveries,
                                       .sent_ms = entry->due_ms - min_u64(entry->due_ms, wait_ms),
                                       .key = entry->key,
                                       .is_held = entry->state == CONSUMER_HELD,
                                       .is_terminated = entry->state == CONSUMER_TERMINATED};
}

enum err consumer_each_saved_msg(struct table_txn *view, const struct consumer *consumer,
                                 consumer_saved_msg_fn *visit, void *context)
{
    struct consumer_pending_page_header head;
    struct consumer_pending_page page;
    enum err err = consumer_page_header_seek(view, consumer, 0, &head);
    for (; err == ERR_OK; err = consumer_page_header_next(view, consumer, &head)) {
        TRY(consumer_page_read(&head, &page));
        for (uint32_t i = 0; i < page.count; i++) {
            const struct consumer_saved_msg msg =
                saved_msg_of_entry(&consumer->config, &page.entries[i]);
            TRY(visit(context, &msg));
        }
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

void consumer_saved_msg_write(struct writer *w, const struct consumer_saved_msg *msg)
{
    write_varint(w, msg->seq);
    write_varint(w, msg->consumer_seq);
    write_varint(w, msg->deliveries);
    write_varint(w, msg->sent_ms);
    write_varint(w, msg->key);
    write_u8(w, (msg->is_held ? SAVED_HELD : 0) | (msg->is_terminated ? SAVED_TERMINATED : 0));
}

/* Decodes the next saved message into `entry`, which holds the previous one. Returns false if the
 * message is malformed, out of order, or beyond the position of `op`. */
static bool read_saved_entry(struct reader *r, const struct consumer_config *config,
                             const struct consumer_op *op, struct consumer_unacked_msg_entry *entry)
{
    const uint64_t previous = entry->seq;
    entry->seq = read_varint(r);
    const uint64_t consumer_seq = min_u64(read_varint(r), op->consumer_seq + 1);
    entry->first_consumer_seq = max_u64(max_u64(entry->first_consumer_seq, consumer_seq), 1);
    entry->consumer_seq = entry->first_consumer_seq;
    entry->deliveries = min_u64(read_varint(r), UINT32_MAX);
    const clk_ms sent_ms = min_u64(read_varint(r), INT64_MAX / CLK_MS(1));
    entry->due_ms = consumer_ack_deadline(config, entry->deliveries, sent_ms);
    const uint32_t key = (uint32_t)read_varint(r);
    const uint8_t flags = read_u8(r);
    entry->key = config->key_tokens != 0 ? key : 0;
    entry->state = (flags & SAVED_TERMINATED) != 0 ? CONSUMER_TERMINATED : CONSUMER_IN_FLIGHT;
    if ((flags & SAVED_HELD) != 0 && entry->key != 0) {
        entry->state = CONSUMER_HELD;
    }
    return reader_ok(r) && entry->seq > previous && entry->seq < op->seq;
}

static bool is_saved_list_valid(const struct consumer_config *config, const struct consumer_op *op)
{
    struct consumer_unacked_msg_entry entry = {.seq = 0};
    for (struct reader r = reader_of(op->saved); reader_left(&r) > 0;) {
        if (!read_saved_entry(&r, config, op, &entry)) {
            return false;
        }
    }
    return true;
}

/* Makes the saved messages pending, except those that the stream no longer has. */
static enum err append_saved_entries(struct consumer_apply_ctx *ctx,
                                     struct consumer_cache_slot *slot, const struct consumer_op *op)
{
    struct consumer *consumer = &slot->consumer;
    struct consumer_unacked_msg_entry entry = {.seq = 0};
    struct reader r = reader_of(op->saved);
    while (reader_left(&r) > 0 && read_saved_entry(&r, &consumer->config, op, &entry)) {
        struct stream_msg_meta item;
        const enum err err = stream_peek_message_meta(slot->handle, entry.seq, &item, NULL);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err != ERR_OK) {
            continue;
        }
        if (entry.seq <= consumer->floor.seq) {
            consumer->floor = (struct consumer_position){
                .consumer_seq = entry.first_consumer_seq - 1, .seq = entry.seq - 1};
        }
        consumer->delivered.time_ms = ctx->a->time_ms; /* the position cannot be set again */
        TRY(consumer_page_append(ctx->a, consumer, &slot->page, &entry));
    }
    return ERR_OK;
}

enum err consumer_import(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot,
                         const struct consumer_op *op)
{
    struct consumer *consumer = &slot->consumer;
    if (!is_saved_list_valid(&consumer->config, op)) {
        ctx->outcome->verdict = CONSUMER_MALFORMED;
        return ERR_OK;
    }
    TRY(consumer_set_position(ctx, slot, op));
    if (ctx->outcome->verdict != CONSUMER_DONE) {
        return ERR_OK;
    }
    consumer->pause_until_ns = op->pause_until_ns;
    const bool awaits_acks = consumer->config.acks != CONSUMER_ACKS_NONE || consumer->sender_acks;
    if (awaits_acks) {
        TRY(append_saved_entries(ctx, slot, op));
    }
    if (consumer->floor.consumer_seq == 0) {
        consumer->floor.seq = 0; /* as in a consumer that has finished no message yet */
    }
    return ERR_OK;
}
