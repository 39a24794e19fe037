/* Implements the tick, the periodic maintenance of streams. A tick expires old messages and message
 * IDs, continues deferred work, and deletes garbage rows.
 *
 * A stream with more work than one tick allows is rescheduled for that tick's time, behind the
 * other streams that are due. Streams are therefore served round-robin. */
#include "stream/stream_priv.h"

enum {
    AGE_STEP_MS = 50, /* messages that expire within this interval are removed together */
    GARBAGE_ROW_BYTES = 1024,
    GARBAGE_PREFIX_MAX = STREAM_GEN_BYTES
};

/* ---- garbage --------------------------------------------------------------------------------- */

static enum err queue_key_prefix_for_deletion(struct table_txn *txn, enum table_id table,
                                              struct bytes prefix, struct bytes below)
{
    struct stream_row_key key;
    uint8_t number = (uint8_t)table;
    stream_key_begin(&key, STREAM_PART_GARBAGE);
    stream_key_add_bytes(&key, bytes_of(&number, 1));
    return table_put(txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, prefix), below);
}

enum err stream_garbage_add(struct table_txn *txn, enum table_id table, struct bytes prefix)
{
    return queue_key_prefix_for_deletion(txn, table, prefix, bytes_of(NULL, 0));
}

enum err stream_discard_consumer_rows_below(struct stream_opened_for_apply *handle,
                                            struct bytes prefix, uint64_t below)
{
    uint8_t raw[sizeof(below)];
    CHECK(prefix.len <= GARBAGE_PREFIX_MAX);
    put_u64_be(raw, below);
    return queue_key_prefix_for_deletion(handle->ctx->a->txn, TABLE_CONSUMERS, prefix,
                                         bytes_of(raw, sizeof(raw)));
}

/* Deletes garbage rows under `prefix` while ctx->garbage_rows allows. Returns ERR_NOT_FOUND once
 * all of them are deleted. */
static enum err delete_garbage(struct stream_apply_ctx *ctx, enum table_id table,
                               struct bytes prefix, struct bytes below)
{
    struct table_scan scan;
    enum err err = table_scan(&scan, ctx->a->txn, table, prefix);
    while (err == ERR_OK && ctx->garbage_rows > 0) {
        if (below.len > 0 && bytes_cmp(bytes_from(scan.key, prefix.len), below) >= 0) {
            err = ERR_NOT_FOUND;
            break;
        }
        uint64_t weight = 1 + (scan.key.len + scan.value.len) / GARBAGE_ROW_BYTES;
        ctx->garbage_rows -= (uint32_t)min_u64(weight, ctx->garbage_rows);
        buf_clear(&ctx->row);
        err = buf_append(&ctx->row, scan.key);
        if (err == ERR_OK) {
            err = table_delete(ctx->a->txn, table, buf_bytes(&ctx->row));
        }
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err;
}

enum err stream_garbage_collect(struct stream_apply_ctx *ctx)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && ctx->garbage_rows > 0) {
        struct stream_row_key key;
        struct bytes rest;
        struct bytes value;
        err = stream_seek_row(ctx->a->txn, stream_key_begin(&key, STREAM_PART_GARBAGE), 1, &rest,
                              &value);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (rest.len < 2 || rest.len > 1 + GARBAGE_PREFIX_MAX || value.len > sizeof(uint64_t)) {
            return ERR_CORRUPT;
        }
        struct bytes note = stream_key_add_bytes(&key, rest);
        struct bytes below = bytes_from(stream_key_add_bytes(&key, value), note.len);
        err = delete_garbage(ctx, (enum table_id)note.data[1], bytes_from(note, 2), below);
        if (err == ERR_NOT_FOUND) {
            ctx->garbage_rows -= ctx->garbage_rows > 0 ? 1 : 0;
            err = table_delete(ctx->a->txn, TABLE_STREAM_PARTS, note);
        }
    }
    return err;
}

/* ---- scheduling ticks ------------------------------------------------------------------------ */

static struct bytes tick_schedule_key(struct stream_row_key *key, clk_ms due_ms, uint64_t id)
{
    stream_key_begin(key, STREAM_PART_DUE);
    stream_key_add_u64(key, due_ms);
    return stream_key_add_u64(key, id);
}

enum err stream_reschedule_tick(struct table_txn *txn, uint64_t id, clk_ms from_ms, clk_ms to_ms)
{
    struct stream_row_key key;
    enum err err = ERR_OK;
    if (from_ms != UINT64_MAX) {
        err = table_delete(txn, TABLE_STREAM_PARTS, tick_schedule_key(&key, from_ms, id));
    }
    if (err == ERR_OK && to_ms != UINT64_MAX) {
        err = table_put(txn, TABLE_STREAM_PARTS, tick_schedule_key(&key, to_ms, id),
                        bytes_of(NULL, 0));
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static clk_ms compute_tick_time(const struct stream_opened_for_apply *handle)
{
    const struct stream_row *row = &handle->row;
    clk_ms due_ms = stream_msg_ids_expiry(handle);
    if (row->sweep_subject > 0 || row->recheck_to > 0 || stream_is_over_limits(handle)) {
        return handle->ctx->a->time_ms;
    }
    clk_ms old_ms = 0;
    if (stream_has_mixed_lifetimes(handle)) {
        uint64_t due_ns = stream_next_expiry_ns(handle);
        old_ms = due_ns != UINT64_MAX ? due_ns / STREAM_NS_PER_MS + 1 : 0;
    } else if (row->stream.messages > 0 && handle->config.max_age_ns > 0) {
        old_ms = row->stream.first_ns / STREAM_NS_PER_MS +
                 handle->config.max_age_ns / STREAM_NS_PER_MS + 2;
    }
    const clk_ms ttl_ms = stream_ttl_next_deadline(handle);
    if (ttl_ms < UINT64_MAX - AGE_STEP_MS && (old_ms == 0 || ttl_ms < old_ms)) {
        old_ms = max_u64(ttl_ms, 1);
    }
    return old_ms > 0 ? min_u64(due_ms, (old_ms + AGE_STEP_MS - 1) / AGE_STEP_MS * AGE_STEP_MS)
                      : due_ms;
}

enum err stream_schedule_tick(struct stream_opened_for_apply *handle, bool exactly)
{
    clk_ms was_ms = handle->row.due_ms;
    clk_ms due_ms = compute_tick_time(handle);
    if (due_ms == was_ms || (due_ms > was_ms && !exactly)) {
        return ERR_OK;
    }
    handle->row.due_ms = due_ms;
    stream_mark_dirty(handle, 0);
    return stream_reschedule_tick(handle->ctx->a->txn, handle->row.stream.id, was_ms, due_ms);
}

/* Finds the stream with the earliest scheduled tick. Sets *ret_due_ms to UINT64_MAX if no tick is
 * scheduled. */
static enum err earliest_scheduled_tick(struct table_txn *txn, clk_ms *ret_due_ms, uint64_t *ret_id)
{
    struct stream_row_key key;
    struct bytes rest;
    struct bytes value;
    enum err err = stream_seek_row(txn, stream_key_begin(&key, STREAM_PART_DUE), 1, &rest, &value);
    if (err == ERR_OK && rest.len != 2 * sizeof(uint64_t)) {
        return ERR_CORRUPT;
    }
    *ret_due_ms = err == ERR_OK ? get_u64_be(rest.data) : UINT64_MAX;
    *ret_id = err == ERR_OK ? get_u64_be(rest.data + sizeof(uint64_t)) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err stream_next_tick_time(struct table_txn *txn, clk_ms *ret_due_ms)
{
    struct stream_row_key key;
    struct bytes rest;
    struct bytes value;
    uint64_t id = 0;
    enum err err =
        stream_seek_row(txn, stream_key_begin(&key, STREAM_PART_GARBAGE), 1, &rest, &value);
    if (err == ERR_OK) {
        *ret_due_ms = 0;
    }
    return err == ERR_NOT_FOUND ? earliest_scheduled_tick(txn, ret_due_ms, &id) : err;
}

/* ---- the tick -------------------------------------------------------------------------------- */

static enum err run_stream_maintenance(struct stream_apply_ctx *ctx, uint64_t id, clk_ms due_ms)
{
    struct stream_opened_for_apply *handle = NULL;
    enum err err = stream_handle_get(ctx, id, &handle);
    if (err == ERR_NOT_FOUND) {
        struct stream_row_key key;
        stream_key_begin(&key, STREAM_PART_DROPPED);
        TRY(table_delete(ctx->a->txn, TABLE_STREAM_PARTS, stream_key_add_u64(&key, id)));
        return stream_reschedule_tick(ctx->a->txn, id, due_ms, UINT64_MAX);
    }
    TRY(err);
    TRY(stream_rotate_msg_ids(handle));
    TRY(stream_run_pending_removals(handle));
    return stream_schedule_tick(handle, true);
}

enum err stream_tick_apply(struct stream_apply_ctx *ctx, struct stream_op_result *result)
{
    struct table_txn *txn = ctx->a->txn;
    clk_ms due_ms = 0;
    uint64_t id = 0;
    if (!ctx->ticked) {
        /* The tick gets its own work budget. Otherwise maintenance would starve in a group whose
         * Raft entries are full of publishes. */
        ctx->budget = STREAM_BUDGET;
        ctx->garbage_rows += STREAM_GARBAGE_ROWS;
        ctx->ticked = true;
    }
    TRY(earliest_scheduled_tick(txn, &due_ms, &id));
    while (id != 0 && due_ms <= ctx->a->time_ms && ctx->budget > 0) {
        TRY(run_stream_maintenance(ctx, id, due_ms));
        ctx->budget -= (int64_t)3 * STREAM_COST_ROW;
        TRY(earliest_scheduled_tick(txn, &due_ms, &id));
    }
    TRY(stream_garbage_collect(ctx));
    TRY(stream_next_tick_time(txn, &due_ms));
    result->flag = due_ms <= ctx->a->time_ms;
    return ERR_OK;
}
