/* Applies a batch of stream operations one at a time, and creates and drops streams in a data
 * group. */
#include "stream/stream_apply.h"

#include "level/level.h"
#include "stream/stream_priv.h"

enum {
    RESULT_BYTES = STREAM_TEXT_MAX + 32, /* bytes reserved in the reply for each operation */
    /* How long a dropped stream is remembered, so that a delayed proposal cannot recreate it. */
    DROPPED_MS = 60 * 60 * 1000
};

size_t stream_result_bytes_left(const struct stream_opened_for_apply *handle)
{
    const struct buf *reply = handle->ctx->a->reply;
    size_t kept = (size_t)(STREAM_BATCH_OPS - handle->ctx->ops) * RESULT_BYTES;
    return reply->max - reply->len - kept + STREAM_TEXT_MAX;
}

enum err stream_charge_consumer_memory(struct stream_opened_for_apply *handle, uint64_t before,
                                       uint64_t after)
{
    enum err err = stream_update_group_memory(handle->ctx->a->txn, before, after);
    if (err == ERR_OK && after != before) {
        handle->row.weight += after - before;
        stream_mark_dirty(handle, 0);
    }
    return err;
}

/* ---- creating and dropping streams ----------------------------------------------------------- */

static struct bytes dropped_stream_key(struct stream_row_key *key, uint64_t id)
{
    stream_key_begin(key, STREAM_PART_DROPPED);
    return stream_key_add_u64(key, id);
}

/* Returns ERR_OK if the stream was dropped recently, and ERR_NOT_FOUND if it was not. */
static enum err was_dropped(struct table_txn *txn, uint64_t id)
{
    struct stream_row_key key;
    struct bytes row;
    return table_get(txn, TABLE_STREAM_PARTS, dropped_stream_key(&key, id), &row);
}

static struct stream_opened_for_apply *create_stream_in_group(struct stream_apply_ctx *ctx,
                                                              const struct stream_dir_entry *entry)
{
    struct stream_row row = {.stream = {.id = entry->id, .born = ctx->a->index},
                             .due_ms = UINT64_MAX};
    struct stream_opened_for_apply *handle = stream_handle_new(ctx, &row);
    stream_advance_last_seq(handle, max_u64(entry->config.first_sequence, 1) - 1);
    return handle;
}

static enum err configure_stream(struct stream_apply_ctx *ctx, uint64_t id, struct bytes body,
                                 struct stream_op_result *result)
{
    struct stream_dir_entry entry;
    struct stream_opened_for_apply *handle = NULL;
    if (!stream_dir_entry_decode(body, &entry) || entry.id != id || entry.version == 0) {
        return stream_reject_malformed(result);
    }
    enum err err = stream_handle_get(ctx, id, &handle);
    const bool changes_retention = err == ERR_OK && (entry.config.retention == STREAM_LIMITS) !=
                                                        (handle->config.retention == STREAM_LIMITS);
    if (err == ERR_NOT_FOUND) {
        err = was_dropped(ctx->a->txn, id);
        if (err != ERR_NOT_FOUND || entry.deleting) {
            return err == ERR_OK || err == ERR_NOT_FOUND ? stream_reject_not_found(result) : err;
        }
        handle = create_stream_in_group(ctx, &entry);
    } else if (err != ERR_OK || entry.version <= handle->version) {
        return err;
    } else if (entry.config.in_memory != handle->config.in_memory) {
        /* The storage type cannot change, because the existing byte count depends on it. */
        return stream_reject_malformed(result);
    }
    uint64_t most = handle->config.max_per_subject;
    if (entry.config.max_per_subject > 0 && (most == 0 || entry.config.max_per_subject < most)) {
        handle->row.sweep_subject = 1;
    }
    if (entry.config.max_age_ns != handle->config.max_age_ns ||
        entry.config.marker_ttl_ns != handle->config.marker_ttl_ns) {
        handle->row.aged = handle->row.aged_ns = 0;
        handle->row.outlived = handle->row.outlived_ns = 0;
    }
    struct stream_row_key key;
    stream_handle_configure(handle, &entry);
    stream_mark_dirty(handle, STREAM_CHANGE_CONFIGURED);
    result->flag = true;
    TRY(table_put(ctx->a->txn, TABLE_STREAM_PARTS,
                  stream_key_begin_with_id(&key, id, STREAM_OWN_ENTRY), body));
    if (changes_retention) {
        handle->row.recheck_from = handle->row.recheck_to = 0;
        TRY(ctx->hooks->retention_changed(ctx->self, handle));
    }
    return stream_run_pending_removals(handle);
}

static enum err delete_stream_rows(struct stream_opened_for_apply *handle)
{
    struct apply *a = handle->ctx->a;
    struct stream_row_key key;
    enum err err = handle->ctx->hooks->finish(handle->ctx->self);
    stream_handle_clear_cache(handle);
    handle->is_dropped = true;
    struct bytes entry = stream_key_begin_with_id(&key, handle->row.stream.id, STREAM_OWN_ENTRY);
    struct bytes own = bytes_of(entry.data, entry.len - 1);
    struct bytes id = bytes_from(own, 1);
    if (err == ERR_OK) {
        err = stream_update_group_memory(a->txn, handle->row.weight, 0);
    }
    if (err == ERR_OK) {
        err = table_delete(a->txn, TABLE_STREAM_PARTS, entry);
    }
    if (err == ERR_OK) {
        err = stream_garbage_add(a->txn, TABLE_STREAM_PARTS, own);
    }
    if (err == ERR_OK) {
        err = stream_garbage_add(a->txn, TABLE_CONSUMERS, id);
    }
    if (err == ERR_OK) {
        err = table_delete(a->txn, TABLE_STREAMS, id);
    }
    apply_report(a, &(struct apply_change){.table = TABLE_STREAMS, .deleted = true, .key = id});
    /* ERR_NOT_FOUND means that the stream was created in this Raft entry and has no row yet. */
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err drop_stream(struct stream_apply_ctx *ctx, uint64_t id,
                            struct stream_op_result *result)
{
    struct table_txn *txn = ctx->a->txn;
    struct stream_opened_for_apply *handle = NULL;
    struct stream_row_key key;
    enum err err = was_dropped(txn, id);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = stream_handle_get(ctx, id, &handle);
    result->flag = err == ERR_OK;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK) {
        TRY(delete_stream_rows(handle));
    }
    TRY(table_put(txn, TABLE_STREAM_PARTS, dropped_stream_key(&key, id), bytes_of(NULL, 0)));
    clk_ms due_ms = result->flag ? handle->row.due_ms : UINT64_MAX;
    return stream_reschedule_tick(txn, id, due_ms, ctx->a->time_ms + DROPPED_MS);
}

static enum err flush_stream_changes(struct stream_opened_for_apply *handle)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_row_key key;
    if (handle->is_dropped || !handle->dirty) {
        return ERR_OK;
    }
    struct bytes last_id =
        stream_key_begin_with_id(&key, handle->row.stream.id, STREAM_OWN_LAST_ID);
    struct bytes id = bytes_of(last_id.data + 1, sizeof(uint64_t));
    enum err err = stream_flush_cache(handle);
    if (err == ERR_OK) {
        err = stream_schedule_tick(handle, false);
    }
    if (err == ERR_OK && handle->has_new_id) {
        err = table_put(ctx->a->txn, TABLE_STREAM_PARTS, last_id, buf_bytes(&handle->last_id));
    }
    buf_clear(&ctx->row);
    struct writer w = {&ctx->row, err};
    stream_row_encode(&handle->row, &w);
    err = w.err;
    if (err == ERR_OK) {
        err = table_put(ctx->a->txn, TABLE_STREAMS, id, buf_bytes(w.to));
    }
    apply_report(
        ctx->a, &(struct apply_change){.table = TABLE_STREAMS, .what = handle->changes, .key = id});
    return err;
}

void stream_apply_begin(struct stream_apply_ctx *ctx, struct apply *a,
                        const struct stream_consumer_hooks *hooks, void *self)
{
    *ctx = (struct stream_apply_ctx){.a = a,
                                     .hooks = hooks,
                                     .self = self,
                                     .now_ns = a->time_ms * STREAM_NS_PER_MS,
                                     .budget = STREAM_BUDGET};
    list_init(&ctx->opened);
    buf_init(&ctx->row, TABLE_KEY_MAX);
    buf_init(&ctx->text, STREAM_TEXT_MAX + STREAM_SUBJECT_MAX);
    buf_init(&ctx->encoded_message, STREAM_STORED_MAX);
}

enum err stream_apply_end(struct stream_apply_ctx *ctx, enum err err)
{
    LIST_FOREACH_ENTRY_SAFE (struct stream_opened_for_apply, handle, &ctx->opened, link) {
        if (err == ERR_OK) {
            err = flush_stream_changes(handle);
        }
        stream_handle_free(handle);
    }
    if (err == ERR_OK) {
        err = stream_garbage_collect(ctx);
    }
    map_done(&ctx->by_id);
    buf_done(&ctx->row);
    buf_done(&ctx->text);
    buf_done(&ctx->encoded_message);
    return err;
}

/* ---- applying a batch ------------------------------------------------------------------------ */

static bool batch_is_well_formed(struct reader r)
{
    uint32_t count = 0;
    for (; reader_left(&r) > 0; count++) {
        (void)stream_operation_read(&r);
    }
    return reader_ok(&r) && count > 0 && count <= STREAM_BATCH_OPS;
}

static enum err dispatch_stream_op(struct stream_opened_for_apply *handle,
                                   const struct stream_operation *o,
                                   struct stream_op_result *result)
{
    const struct stream_apply_ctx *ctx = handle->ctx;
    switch (o->op) {
    case STREAM_OP_PUBLISH:
        return stream_publish_apply(handle, o->body, result);
    case STREAM_OP_PURGE:
        return stream_purge_apply(handle, o->body, result);
    case STREAM_OP_DELETE_MSG:
        return stream_delete_msg_apply(handle, o->body, result);
    case STREAM_OP_RELAY:
        return stream_relay_apply(handle, o->body, result);
    case STREAM_OP_EPOCH:
        return stream_set_epoch_apply(handle, o->body, result);
    case STREAM_OP_HOLD:
        return stream_hold_apply(handle, o->body, result);
    case STREAM_OP_SKIP:
        return stream_skip_to_seq_apply(handle, o->body, result);
    default:
        return o->op >= STREAM_OP_CONSUMER
                   ? ctx->hooks->operate(ctx->self, handle, o->op, o->body, result)
                   : stream_reject_malformed(result);
    }
}

static enum err run_operation(struct stream_apply_ctx *ctx, const struct stream_operation *o,
                              struct stream_op_result *result)
{
    struct stream_opened_for_apply *handle = NULL;
    if (o->op == STREAM_OP_CONFIGURE) {
        return configure_stream(ctx, o->stream, o->body, result);
    }
    if (o->op == STREAM_OP_TICK || o->op == STREAM_OP_DROP) {
        if (o->body.len > 0 || (o->stream == 0) != (o->op == STREAM_OP_TICK)) {
            return stream_reject_malformed(result);
        }
        return o->op == STREAM_OP_TICK ? stream_tick_apply(ctx, result)
                                       : drop_stream(ctx, o->stream, result);
    }
    enum err err = stream_handle_get(ctx, o->stream, &handle);
    if (err == ERR_NOT_FOUND) {
        return stream_reject_not_found(result);
    }
    TRY(err);
    return dispatch_stream_op(handle, o, result);
}

static enum err run_batch(struct stream_apply_ctx *ctx, struct reader *r)
{
    struct writer reply = writer_of(ctx->a->reply);
    for (; reply.err == ERR_OK && reader_left(r) > 0; ctx->ops++) {
        struct stream_operation o = stream_operation_read(r);
        struct stream_op_result result = {.error = 0};
        reply.err = run_operation(ctx, &o, &result);
        stream_result_write(&reply, &result);
    }
    ctx->a->result->value = ctx->ops;
    TRY(reply.err);
    return ctx->hooks->finish(ctx->self);
}

static enum err apply_batch(struct apply *a, struct reader *r,
                            const struct stream_consumer_hooks *hooks, void *self)
{
    if (!batch_is_well_formed(*r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the batch of operations on streams is malformed");
    }
    struct stream_apply_ctx ctx;
    stream_apply_begin(&ctx, a, hooks, self);
    return stream_apply_end(&ctx, run_batch(&ctx, r));
}

enum err stream_apply(struct apply *a, uint16_t kind, struct bytes body,
                      const struct stream_consumer_hooks *hooks, void *self)
{
    struct reader r;
    bool known = kind >= STREAM_CMD_CREATE && kind <= STREAM_CMD_IF_NEW;
    const bool has_version_4 = kind == STREAM_CMD_AGAIN || kind == STREAM_CMD_CREATE ||
                               kind == STREAM_CMD_UPDATE || kind == STREAM_CMD_IF_NEW;
    const uint8_t newest = has_version_4 ? LEVEL_FOURTH : APPLY_BODY_VERSION;
    uint8_t version = 0;
    if (!known) {
        return ERR_UNSUPPORTED;
    }
    TRY(apply_body_open_up_to(newest, body, &r, &version));
    if (kind == STREAM_CMD_AGAIN || kind == STREAM_CMD_RESTORE_MESSAGE) {
        return stream_restore_apply(a, kind, &r, hooks, self);
    }
    return kind == STREAM_CMD_BATCH ? apply_batch(a, &r, hooks, self)
                                    : stream_directory_apply(a, kind, version, &r);
}
