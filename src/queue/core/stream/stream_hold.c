/* Keeps the messages of a work queue or interest stream until its mirrors and sources have copied
 * them (see struct stream_hold).
 *
 *   row:        target | version | position | the origin's settings, as in the configuration
 *   operation:  the row | epoch | is_removed u8 */
#include "stream/stream_priv.h"

enum {
    HOLD_CHECK_COST = 4
};

void stream_hold_write(struct writer *w, const struct stream_hold *hold)
{
    write_varint(w, hold->target);
    write_varint(w, hold->version);
    write_varint(w, hold->position);
    stream_origin_write(w, &hold->settings);
}

/* Removes an encoded hold from the front of *rest. Returns false if it is malformed. */
static bool take_hold(struct bytes *rest, struct stream_hold *ret_hold)
{
    struct reader r = reader_of(*rest);
    *ret_hold = (struct stream_hold){.target = read_varint(&r)};
    ret_hold->version = read_varint(&r);
    ret_hold->position = read_varint(&r);
    *rest = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && ret_hold->position <= 2 * STREAM_SEQUENCE_MAX &&
           stream_origin_next(rest, &ret_hold->settings);
}

static bool hold_row_decode(struct bytes value, struct stream_hold *ret_hold)
{
    return take_hold(&value, ret_hold) && value.len == 0;
}

static struct bytes hold_key(struct stream_row_key *key, uint64_t id,
                             const struct stream_hold *hold)
{
    stream_key_begin_with_id(key, id, STREAM_OWN_HOLD);
    stream_key_add_u64(key, hold->target);
    stream_key_add_bytes(key, hold->settings.filter);
    stream_key_add_bytes(key, BYTES_LITERAL("\n"));
    return stream_key_add_bytes(key, hold->settings.destinations);
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct hold_visitor {
    stream_hold_fn *visit;
    void *context;
};

static enum err decode_and_visit_hold(void *context, struct bytes key, struct bytes value)
{
    const struct hold_visitor *visitor = context;
    struct stream_hold hold;
    (void)key;
    return hold_row_decode(value, &hold) ? visitor->visit(visitor->context, &hold) : ERR_CORRUPT;
}

enum err stream_hold_each(struct table_txn *txn, uint64_t id, stream_hold_fn *visit, void *context)
{
    struct stream_row_key key;
    return table_each(txn, TABLE_STREAM_PARTS, stream_key_begin_with_id(&key, id, STREAM_OWN_HOLD),
                      decode_and_visit_hold, &(struct hold_visitor){visit, context});
}

struct copy_state_query {
    struct stream_apply_ctx *ctx;
    const struct stream_msg_meta *item;
    struct bytes subject;
    enum stream_copy_state state;
};

static enum err compare_message_with_hold(void *context, const struct stream_hold *hold)
{
    struct copy_state_query *query = context;
    const struct stream_mirror_or_source *settings = &hold->settings;
    const bool has_started = settings->start_sequence > 0
                                 ? query->item->sequence >= settings->start_sequence
                                 : query->item->time_ns >= settings->start_time_ns;
    query->ctx->budget -= HOLD_CHECK_COST;
    if (has_started && stream_filters_match(settings->filter, query->subject)) {
        query->state =
            query->item->sequence > hold->position ? STREAM_COPY_AWAITED : STREAM_COPY_DONE;
    }
    return query->state == STREAM_COPY_AWAITED ? ERR_EXISTS : ERR_OK;
}

enum err stream_get_copy_state(struct stream_opened_for_apply *handle,
                               const struct stream_msg_meta *item, struct bytes subject,
                               enum stream_copy_state *ret_state)
{
    struct copy_state_query query = {handle->ctx, item, subject, STREAM_COPY_UNWANTED};
    if (handle->row.holds > 0) {
        TRY(err_ignore(stream_hold_each(handle->ctx->a->txn, handle->row.stream.id,
                                        compare_message_with_hold, &query),
                       ERR_EXISTS));
    }
    *ret_state = query.state;
    return ERR_OK;
}

/* ---- acknowledged messages of a work queue --------------------------------------------------- */

static struct bytes acked_key(struct stream_row_key *key, const struct stream *stream,
                              uint64_t sequence)
{
    stream_key_begin_with_generation(key, stream, STREAM_GEN_ACKED);
    return stream_key_add_u64(key, sequence);
}

enum err stream_acked_contains(struct stream_opened_for_apply *handle, uint64_t sequence,
                               bool *ret_is_acked)
{
    struct stream_row_key key;
    struct bytes value;
    enum err err = ERR_NOT_FOUND;
    if (handle->row.acked > 0) {
        handle->ctx->budget -= STREAM_COST_READ;
        err = table_get(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                        acked_key(&key, &handle->row.stream, sequence), &value);
    }
    *ret_is_acked = err == ERR_OK;
    return err_ignore(err, ERR_NOT_FOUND);
}

enum err stream_acked_add(struct stream_opened_for_apply *handle, uint64_t sequence)
{
    struct stream_row_key key;
    bool is_acked = false;
    TRY(stream_acked_contains(handle, sequence, &is_acked));
    handle->row.acked += is_acked ? 0 : 1;
    stream_mark_dirty(handle, 0);
    return table_put(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                     acked_key(&key, &handle->row.stream, sequence), bytes_of(NULL, 0));
}

enum err stream_acked_remove(struct stream_opened_for_apply *handle, uint64_t sequence)
{
    struct stream_row_key key;
    bool is_acked = false;
    TRY(stream_acked_contains(handle, sequence, &is_acked));
    if (!is_acked) {
        return ERR_OK;
    }
    handle->row.acked--;
    handle->ctx->budget -= STREAM_COST_ROW;
    return table_delete(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                        acked_key(&key, &handle->row.stream, sequence));
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Reads the stored hold with the key of `hold`. Returns ERR_NOT_FOUND if there is none. */
static enum err get_stored_hold(struct stream_opened_for_apply *handle,
                                const struct stream_hold *hold, struct stream_hold *ret_stored)
{
    struct stream_row_key key;
    struct bytes value;
    TRY(table_get(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                  hold_key(&key, handle->row.stream.id, hold), &value));
    return hold_row_decode(value, ret_stored) ? ERR_OK : ERR_CORRUPT;
}

static enum err store_hold(struct stream_opened_for_apply *handle, const struct stream_hold *hold,
                           bool is_new)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_row_key key;
    struct bytes where = hold_key(&key, handle->row.stream.id, hold);
    stream_mark_dirty(handle, 0);
    if (hold->is_removed) {
        handle->row.holds--;
        return table_delete(ctx->a->txn, TABLE_STREAM_PARTS, where);
    }
    struct writer w = writer_of_cleared_buf(&ctx->row);
    stream_hold_write(&w, hold);
    TRY(w.err);
    handle->row.holds += is_new ? 1 : 0;
    return table_put(ctx->a->txn, TABLE_STREAM_PARTS, where, buf_bytes(&ctx->row));
}

static bool hold_op_decode(struct bytes body, struct stream_hold *ret_hold)
{
    if (!take_hold(&body, ret_hold)) {
        return false;
    }
    struct reader r = reader_of(body);
    ret_hold->epoch = read_varint(&r);
    ret_hold->is_removed = read_u8(&r) != 0;
    return apply_body_whole(&r);
}

enum err stream_hold_apply(struct stream_opened_for_apply *handle, struct bytes body,
                           struct stream_op_result *result)
{
    struct stream_hold hold;
    struct stream_hold old = {.target = 0};
    struct stream_restore_epoch_list history;
    if (!hold_op_decode(body, &hold) || handle->config.retention == STREAM_LIMITS) {
        return stream_reject_malformed(result);
    }
    TRY(stream_history_get(handle->ctx->a->txn, handle->row.stream.id, &history));
    if (hold.position > 0 && !hold.is_removed && hold.epoch != stream_current_epoch(&history)) {
        return stream_reject_busy(result); /* a restore has assigned these numbers again */
    }
    enum err err = get_stored_hold(handle, &hold, &old);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (hold.version < old.version || (hold.is_removed && err == ERR_NOT_FOUND)) {
        return ERR_OK;
    }
    if (old.position > 0 && hold.version == old.version) {
        hold.settings.start_sequence = old.settings.start_sequence;
    }
    hold.position = max_u64(hold.position, old.position);
    TRY(store_hold(handle, &hold, err == ERR_NOT_FOUND));
    return stream_recheck_interest(handle, old.position + 1,
                                   hold.is_removed ? UINT64_MAX : hold.position);
}

enum err stream_hold_restore(struct stream_opened_for_apply *handle, struct bytes value)
{
    struct stream_hold hold;
    struct stream_hold old;
    if (!hold_row_decode(value, &hold)) {
        return ERR_BAD_INPUT;
    }
    enum err err = get_stored_hold(handle, &hold, &old);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK ? ERR_BAD_INPUT : err;
    }
    return store_hold(handle, &hold, true);
}
