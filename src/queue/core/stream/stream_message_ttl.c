/* Expires messages that have their own TTL, from the header Nats-TTL (NATS ADR-43).
 *
 * Invariant: a live message with a TTL has a row with its deadline, and stream_row.own_ttls counts
 * these rows. Unless the TTL is "never", a second row lists the message in the order of deadlines.
 * Both rows are deleted with the message. */
#include "stream/stream_priv.h"

#define NO_DEADLINE UINT64_MAX

static struct bytes ttl_key(struct stream_row_key *key, const struct stream *stream,
                            uint64_t sequence)
{
    stream_key_begin_with_generation(key, stream, STREAM_GEN_TTL);
    return stream_key_add_u64(key, sequence);
}

static struct bytes expiry_key(struct stream_row_key *key, const struct stream *stream,
                               clk_ms deadline_ms, uint64_t sequence)
{
    stream_key_begin_with_generation(key, stream, STREAM_GEN_EXPIRY);
    stream_key_add_u64(key, deadline_ms);
    return stream_key_add_u64(key, sequence);
}

static enum err put_deadline(struct stream_opened_for_apply *handle, uint64_t sequence,
                             clk_ms deadline_ms)
{
    struct stream_row *row = &handle->row;
    struct table_txn *txn = handle->ctx->a->txn;
    struct stream_row_key key;
    uint8_t value[sizeof(deadline_ms)];
    put_u64(value, deadline_ms);
    row->ttl_due_ms = row->own_ttls++ > 0 ? min_u64(row->ttl_due_ms, deadline_ms) : deadline_ms;
    stream_mark_dirty(handle, 0);
    TRY(table_put(txn, TABLE_STREAM_PARTS, ttl_key(&key, &row->stream, sequence),
                  bytes_of(value, sizeof(value))));
    return deadline_ms == NO_DEADLINE
               ? ERR_OK
               : table_put(txn, TABLE_STREAM_PARTS,
                           expiry_key(&key, &row->stream, deadline_ms, sequence),
                           bytes_of(NULL, 0));
}

/* Returns ERR_NOT_FOUND if the message has no TTL. */
static enum err get_deadline(struct stream_opened_for_apply *handle, uint64_t sequence,
                             clk_ms *ret_deadline_ms)
{
    struct stream_row_key key;
    struct bytes value;
    if (handle->row.own_ttls == 0) {
        return ERR_NOT_FOUND;
    }
    handle->ctx->budget -= STREAM_COST_READ;
    TRY(table_get(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                  ttl_key(&key, &handle->row.stream, sequence), &value));
    if (value.len != sizeof(*ret_deadline_ms)) {
        return ERR_CORRUPT;
    }
    *ret_deadline_ms = get_u64(value.data);
    return ERR_OK;
}

enum err stream_ttl_add(struct stream_opened_for_apply *handle, uint64_t ttl_s)
{
    const struct stream *stream = &handle->row.stream;
    const clk_ms stored_ms = stream->last_ns / STREAM_NS_PER_MS + 1;
    return put_deadline(handle, stream->last,
                        ttl_s == STREAM_TTL_NEVER ? NO_DEADLINE
                                                  : stored_ms + min_u64(ttl_s, UINT32_MAX) * 1000);
}

enum err stream_ttl_remove(struct stream_opened_for_apply *handle, uint64_t sequence)
{
    const struct stream *stream = &handle->row.stream;
    struct table_txn *txn = handle->ctx->a->txn;
    struct stream_row_key key;
    clk_ms deadline_ms = 0;
    enum err err = get_deadline(handle, sequence, &deadline_ms);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    handle->row.own_ttls--;
    handle->ctx->budget -= STREAM_COST_ROW;
    TRY(table_delete(txn, TABLE_STREAM_PARTS, ttl_key(&key, stream, sequence)));
    return deadline_ms == NO_DEADLINE
               ? ERR_OK
               : table_delete(txn, TABLE_STREAM_PARTS,
                              expiry_key(&key, stream, deadline_ms, sequence));
}

enum err stream_ttl_is_never(struct stream_opened_for_apply *handle, uint64_t sequence,
                             bool *ret_is_never)
{
    clk_ms deadline_ms = 0;
    TRY(err_ignore(get_deadline(handle, sequence, &deadline_ms), ERR_NOT_FOUND));
    *ret_is_never = deadline_ms == NO_DEADLINE;
    return ERR_OK;
}

clk_ms stream_ttl_next_deadline(const struct stream_opened_for_apply *handle)
{
    return handle->row.own_ttls > 0 && !handle->config.sealed ? handle->row.ttl_due_ms
                                                              : NO_DEADLINE;
}

/* Sets row.ttl_due_ms to the earliest deadline, and finds the message that has it. */
static __attribute__((noinline)) enum err
find_earliest_deadline(struct stream_opened_for_apply *handle, uint64_t *ret_sequence)
{
    struct stream_row_key key;
    struct bytes rest = {NULL, 0};
    struct bytes value;
    enum err err = stream_seek_row(
        handle->ctx->a->txn,
        stream_key_begin_with_generation(&key, &handle->row.stream, STREAM_GEN_EXPIRY),
        STREAM_GEN_BYTES, &rest, &value);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK && rest.len != 2 * sizeof(uint64_t)) {
        return ERR_CORRUPT;
    }
    handle->row.ttl_due_ms = err == ERR_OK ? get_u64_be(rest.data) : NO_DEADLINE;
    *ret_sequence = err == ERR_OK ? get_u64_be(rest.data + sizeof(uint64_t)) : 0;
    return ERR_OK;
}

enum err stream_ttl_expire(struct stream_opened_for_apply *handle)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    while (ctx->budget > 0 && stream_ttl_next_deadline(handle) <= ctx->a->time_ms) {
        struct stream_msg_meta item;
        uint64_t sequence = 0;
        TRY(find_earliest_deadline(handle, &sequence));
        if (handle->row.ttl_due_ms > ctx->a->time_ms) {
            break;
        }
        enum err err = stream_peek_message_meta(handle, sequence, &item, NULL);
        TRY(err == ERR_NOT_FOUND ? ERR_CORRUPT : err);
        err = stream_search_ahead_for_removal(handle, &item);
        if (err != ERR_OK) {
            return err_ignore(err, ERR_INCOMPLETE);
        }
        TRY(stream_remove_expired_message(handle, &item));
    }
    return ERR_OK;
}

enum err stream_ttl_restore(struct stream_opened_for_apply *handle, uint64_t sequence,
                            struct bytes value)
{
    struct stream_msg_meta item;
    clk_ms deadline_ms = 0;
    enum err err = get_deadline(handle, sequence, &deadline_ms);
    if (err != ERR_NOT_FOUND || value.len != sizeof(deadline_ms)) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err;
    }
    err = stream_peek_message_meta(handle, sequence, &item, NULL);
    TRY(err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err);
    return put_deadline(handle, sequence, get_u64(value.data));
}
