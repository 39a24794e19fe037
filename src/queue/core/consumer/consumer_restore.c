/* Rebuilds the state of consumers from the rows of a backup. This is the `restore_row` hook of the
 * stream module.
 *
 * Rows arrive in key order. A consumer's state is saved in a temporary row until its configuration
 * arrives. The consumer count and the filter index are recomputed, and pending messages are
 * appended again, so no backup can produce inconsistent rows. The temporary rows are:
 *
 *   'a' name    the state
 *   'b' id be   the highest pending sequence u64 | name */
#include "consumer/consumer_priv.h"

enum {
    STAGING_STATE = 'a',
    STAGING_NAME = 'b',
    ID_BYTES = sizeof(uint64_t)
};

#define POSITION_MAX (UINT64_C(1) << 63)

static struct bytes staging_key_by_id(struct consumer_row_key *key, const struct consumer *consumer)
{
    uint8_t id[ID_BYTES];
    put_u64_be(id, consumer->id);
    return consumer_make_key(key, consumer->stream, STAGING_NAME, bytes_of(id, sizeof(id)));
}

static enum err stage_highest_pending_seq(struct apply *a, const struct consumer *consumer,
                                          struct bytes name, uint64_t highest)
{
    struct consumer_row_key key;
    struct writer w = writer_of_cleared_buf(a->record);
    write_u64(&w, highest);
    write_raw(&w, name);
    TRY(w.err);
    return table_put(a->txn, TABLE_CONSUMERS, staging_key_by_id(&key, consumer),
                     buf_bytes(a->record));
}

static enum err add_to_consumer_totals(struct apply *a, uint64_t stream, uint64_t more, uint64_t id)
{
    struct consumer_count_and_last_id totals = {0};
    if (id >= POSITION_MAX) {
        return ERR_CORRUPT;
    }
    TRY(consumer_totals_get(a->txn, stream, &totals));
    totals.count += more;
    totals.last_id = id > totals.last_id ? id : totals.last_id;
    return consumer_totals_put(a, stream, &totals);
}

/* Checks that no row has this key. Returns ERR_EXISTS if such a row exists. */
static enum err check_row_absent(struct table_txn *txn, struct bytes key)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_CONSUMERS, key, &row);
    return err == ERR_OK ? ERR_EXISTS : (err == ERR_NOT_FOUND ? ERR_OK : err);
}

static enum err restore_staged_state(struct apply *a, struct bytes name, struct consumer *consumer)
{
    struct consumer_row_key key;
    struct bytes row = {0};
    uint64_t stream = consumer->stream;
    TRY(table_get(a->txn, TABLE_CONSUMERS, consumer_make_key(&key, stream, STAGING_STATE, name),
                  &row));
    buf_clear(a->record);
    TRY(buf_append(a->record, row));
    struct bytes place = consumer_make_key(&key, stream, CONSUMER_ROW_STATE, name);
    TRY(check_row_absent(a->txn, place));
    TRY(table_put(a->txn, TABLE_CONSUMERS, place, buf_bytes(a->record)));
    TRY(consumer_state_get(a->txn, stream, name, consumer));
    return check_row_absent(a->txn, staging_key_by_id(&key, consumer));
}

static enum err restore_consumer(struct consumer_apply_ctx *ctx,
                                 struct stream_opened_for_apply *handle, struct bytes key,
                                 struct bytes config_row)
{
    struct apply *a = ctx->a;
    struct consumer consumer = {.stream = stream_handle_state(handle)->id};
    struct bytes name = bytes_from(key, CONSUMER_KEY_HEAD);
    TRY(restore_staged_state(a, name, &consumer));
    if (config_row.len > CONSUMER_CONFIG_MAX ||
        !consumer_config_read(config_row, &consumer.config) ||
        !consumer_config_is_valid(&consumer.config) || !bytes_eq(consumer.config.name, name) ||
        consumer.delivered.seq >= POSITION_MAX || consumer.pages_from > consumer.delivered.seq) {
        return ERR_CORRUPT;
    }
    TRY(table_put(a->txn, TABLE_CONSUMERS, key, config_row));
    TRY(stream_charge_consumer_memory(handle, 0, consumer_memory_cost(&consumer.config)));
    if (stream_handle_config(handle)->retention != STREAM_LIMITS) {
        TRY(consumer_filter_index_add(ctx, &consumer));
    }
    TRY(add_to_consumer_totals(a, consumer.stream, 1, consumer.id));
    return stage_highest_pending_seq(a, &consumer, name, 0);
}

static enum err restore_unacked_messages(struct apply *a, const struct consumer *consumer,
                                         const struct consumer_pending_page *old, uint64_t *highest)
{
    struct consumer_pending_page page = {.top = 0};
    for (uint32_t i = 0; i < old->count; i++) {
        const struct consumer_unacked_msg_entry *entry = &old->entries[i];
        bool fits = entry->seq > *highest && entry->seq >= consumer->pages_from &&
                    entry->seq <= consumer->delivered.seq && entry->state != CONSUMER_ENDED;
        *highest = entry->seq;
        if (!fits) {
            return ERR_CORRUPT;
        }
        TRY(consumer_page_append(a, consumer, &page, entry));
    }
    return consumer_page_store_if_dirty(a, consumer, &page);
}

static enum err restore_pending_page(struct apply *a, uint64_t stream, struct bytes key,
                                     struct bytes value)
{
    struct consumer consumer = {.stream = stream};
    struct consumer_pending_page_header head;
    struct consumer_pending_page old;
    struct consumer_row_key key_buffer;
    struct bytes noted = {0};
    TRY(consumer_page_header_read(key, value, &head));
    TRY(consumer_page_read(&head, &old));
    consumer.id = get_u64_be(key.data + CONSUMER_KEY_HEAD);
    TRY(table_get(a->txn, TABLE_CONSUMERS, staging_key_by_id(&key_buffer, &consumer), &noted));
    uint64_t highest = get_u64(noted.data);
    struct bytes name = bytes_from(
        consumer_make_key(&key_buffer, stream, STAGING_STATE, bytes_from(noted, ID_BYTES)),
        CONSUMER_KEY_HEAD);
    TRY(consumer_state_get(a->txn, stream, name, &consumer));
    if (head.top >= consumer.pages_from) {
        TRY(restore_unacked_messages(a, &consumer, &old, &highest));
    }
    return stage_highest_pending_seq(a, &consumer, name, highest);
}

static enum err stage_state_row(struct apply *a, struct stream_opened_for_apply *handle,
                                struct bytes name, struct bytes value)
{
    struct consumer_row_key key;
    uint64_t stream = stream_handle_state(handle)->id;
    TRY(stream_discard_consumer_rows(handle, STAGING_STATE));
    TRY(stream_discard_consumer_rows(handle, STAGING_NAME));
    return table_put(a->txn, TABLE_CONSUMERS, consumer_make_key(&key, stream, STAGING_STATE, name),
                     value);
}

static enum err restore_totals_row(struct apply *a, uint64_t stream, struct bytes value)
{
    struct consumer_count_and_last_id totals;
    return consumer_totals_read(value, &totals)
               ? add_to_consumer_totals(a, stream, 0, totals.last_id)
               : ERR_CORRUPT;
}

static enum err restore_row_by_kind(struct consumer_apply_ctx *ctx,
                                    struct stream_opened_for_apply *handle, struct bytes key,
                                    struct bytes value)
{
    struct apply *a = ctx->a;
    switch (key.data[CONSUMER_KEY_HEAD - 1]) {
    case CONSUMER_ROW_STATE:
        return stage_state_row(a, handle, bytes_from(key, CONSUMER_KEY_HEAD), value);
    case CONSUMER_ROW_CONFIG:
        return restore_consumer(ctx, handle, key, value);
    case CONSUMER_ROW_TOTALS:
        return restore_totals_row(a, stream_handle_state(handle)->id, value);
    case CONSUMER_ROW_PAGE:
        return restore_pending_page(a, stream_handle_state(handle)->id, key, value);
    case CONSUMER_ROW_FILTER:
    case STAGING_STATE:
    case STAGING_NAME:
        return ERR_OK;
    default:
        return ERR_CORRUPT;
    }
}

enum err consumer_restore_row(void *self, struct stream_opened_for_apply *handle, struct bytes key,
                              struct bytes value)
{
    enum err err = key.len <= CONSUMER_KEY_HEAD + CONSUMER_NAME_MAX
                       ? restore_row_by_kind(self, handle, key, value)
                       : ERR_CORRUPT;
    /* Everything read here came from the backup, so these errors mean that the backup is
     * invalid. */
    return err == ERR_CORRUPT || err == ERR_NOT_FOUND || err == ERR_EXISTS ? ERR_BAD_INPUT : err;
}
