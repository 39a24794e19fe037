/* Implements the stream module's hooks, which apply consumer operations within a Raft entry.
 *
 * The most recently used consumers are cached, each with one page of pending messages, so that a
 * batch of acknowledgements writes a row once instead of once per acknowledgement. */
#include "consumer/consumer_priv.h"

#include "mem/mem.h"

struct consumer_cache_slot *consumer_cache_find(struct consumer_apply_ctx *ctx, uint64_t stream,
                                                struct bytes name)
{
    for (size_t i = 0; i < CONSUMER_SLOTS && ctx->slots[i] != NULL; i++) {
        struct consumer_cache_slot *slot = ctx->slots[i];
        if (slot->handle != NULL && slot->consumer.stream == stream &&
            bytes_eq(slot->consumer.config.name, name)) {
            return slot;
        }
    }
    return NULL;
}

static enum err flush_cache_slot(struct apply *a, struct consumer_cache_slot *slot)
{
    struct consumer *consumer = &slot->consumer;
    struct consumer_pending_page_header head = {0};
    enum err err = consumer_page_store_if_dirty(a, consumer, &slot->page);
    if (err == ERR_OK) {
        err = consumer_page_header_seek(a->txn, consumer, 0, &head);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct consumer_position first = {.consumer_seq = head.first_consumer_seq,
                                      .seq = head.first_seq};
    consumer->floor = consumer_ack_floor(consumer, err == ERR_OK ? &first : NULL, a->time_ms);
    return consumer_state_put(a, consumer);
}

enum err consumer_cache_flush_and_evict(struct consumer_apply_ctx *ctx,
                                        struct consumer_cache_slot *slot)
{
    bool has_changed = slot->handle != NULL && slot->is_dirty;
    slot->handle = NULL;
    return has_changed ? flush_cache_slot(ctx->a, slot) : ERR_OK;
}

/* Returns a free slot, or else the least recently used slot. */
static struct consumer_cache_slot *choose_slot_to_reuse(struct consumer_apply_ctx *ctx)
{
    size_t oldest = 0;
    for (size_t i = 0; i < CONSUMER_SLOTS; i++) {
        if (ctx->slots[i] == NULL) {
            ctx->slots[i] = mem_alloc(sizeof(*ctx->slots[i]));
            buf_init(&ctx->slots[i]->config_row, CONSUMER_CONFIG_MAX);
        }
        if (ctx->slots[i]->handle == NULL) {
            return ctx->slots[i];
        }
        oldest = ctx->slots[i]->used < ctx->slots[oldest]->used ? i : oldest;
    }
    return ctx->slots[oldest];
}

static enum err load_consumer_into_cache(struct consumer_apply_ctx *ctx,
                                         struct stream_opened_for_apply *handle, struct bytes name,
                                         struct consumer_cache_slot *slot)
{
    uint64_t stream = stream_handle_state(handle)->id;
    struct bytes row = {0};
    TRY(consumer_cache_flush_and_evict(ctx, slot));
    TRY(consumer_state_get(ctx->a->txn, stream, name, &slot->consumer));
    TRY(consumer_get_config_row(ctx->a->txn, stream, name, &row));
    buf_clear(&slot->config_row);
    if (buf_append(&slot->config_row, row) != ERR_OK ||
        !consumer_config_read(buf_bytes(&slot->config_row), &slot->consumer.config)) {
        return ERR_CORRUPT;
    }
    slot->handle = handle;
    slot->is_dirty = false;
    slot->page.top = 0;
    slot->page.count = 0;
    slot->page.is_dirty = false;
    return ERR_OK;
}

enum err consumer_cache_load(struct consumer_apply_ctx *ctx, struct stream_opened_for_apply *handle,
                             struct bytes name, struct consumer_cache_slot **ret_slot)
{
    struct consumer_cache_slot *slot =
        consumer_cache_find(ctx, stream_handle_state(handle)->id, name);
    if (slot == NULL) {
        slot = choose_slot_to_reuse(ctx);
        TRY(load_consumer_into_cache(ctx, handle, name, slot));
    }
    slot->used = ++ctx->uses;
    *ret_slot = slot;
    return ERR_OK;
}

static enum err dispatch_consumer_op(struct consumer_apply_ctx *ctx,
                                     struct stream_opened_for_apply *handle,
                                     const struct consumer_op *op)
{
    struct consumer_cache_slot *slot;
    enum err err = consumer_cache_load(ctx, handle, op->name, &slot);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && op->id != 0 && op->id != slot->consumer.id)) {
        ctx->outcome->verdict = CONSUMER_NOT_FOUND;
        return ERR_OK;
    }
    TRY(err);
    if (op->kind == CONSUMER_OP_DELETE) {
        return consumer_delete(ctx, slot);
    }
    if (op->kind == CONSUMER_OP_MOVE) {
        return consumer_set_position(ctx, slot, op);
    }
    if (op->kind == CONSUMER_OP_IMPORT) {
        return consumer_import(ctx, slot, op);
    }
    if (op->kind == CONSUMER_OP_PAUSE) {
        slot->consumer.pause_until_ns = op->pause_until_ns;
        slot->is_dirty = true;
        return ERR_OK;
    }
    if (op->kind == CONSUMER_OP_DELIVER &&
        consumer_pause_left_ns(&slot->consumer, ctx->a->time_ms) > 0) {
        /* The delivery was proposed before its sender knew of the pause. */
        struct consumer_op none = *op;
        none.count = 0;
        return consumer_deliver(ctx, slot, &none);
    }
    return op->kind == CONSUMER_OP_DELIVER ? consumer_deliver(ctx, slot, op)
                                           : consumer_apply_ack(ctx, slot, op);
}

static enum err apply_consumer_op(void *self, struct stream_opened_for_apply *handle,
                                  uint8_t number, struct bytes body,
                                  struct stream_op_result *result)
{
    struct consumer_apply_ctx *ctx = self;
    if (ctx->outcome == NULL) {
        ctx->outcome = mem_resize(NULL, sizeof(*ctx->outcome));
    }
    buf_clear(&ctx->result);
    ctx->outcome->again = false;
    ctx->outcome->verdict = CONSUMER_DONE;
    ctx->outcome->value = 0;
    ctx->outcome->sampled_ms = 0;
    ctx->outcome->count = 0;
    struct consumer_op op;
    struct bytes config_row = {0};
    enum err err = ERR_OK;
    if (!consumer_op_read(number, body, &op, &config_row)) {
        ctx->outcome->verdict = CONSUMER_MALFORMED;
    } else if ((op.kind == CONSUMER_OP_PUT || op.kind == CONSUMER_OP_DELETE) &&
               ctx->admin_rows >= CONSUMER_ADMIN_ROWS) {
        ctx->outcome->again = true;
    } else if (op.kind == CONSUMER_OP_PUT) {
        err = consumer_create_or_update(ctx, handle, &op, config_row);
    } else {
        err = dispatch_consumer_op(ctx, handle, &op);
    }
    result->again = ctx->outcome->again;
    if (err == ERR_OK && !result->again) {
        err = consumer_result_write(ctx->outcome, &ctx->result);
    }
    result->more = buf_bytes(&ctx->result);
    return err;
}

static enum err flush_all_cached_consumers(void *self)
{
    struct consumer_apply_ctx *ctx = self;
    for (size_t i = 0; i < CONSUMER_SLOTS && ctx->slots[i] != NULL; i++) {
        TRY(consumer_cache_flush_and_evict(ctx, ctx->slots[i]));
    }
    return ERR_OK;
}

enum err consumer_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    const struct stream_consumer_hooks hooks = {.operate = apply_consumer_op,
                                                .needs = consumer_any_needs_message,
                                                .finish = flush_all_cached_consumers,
                                                .restore_row = consumer_restore_row,
                                                .retention_changed = consumer_adapt_to_retention};
    struct consumer_apply_ctx ctx = {.a = a};
    buf_init(&ctx.result, (size_t)2 * CONSUMER_CONFIG_MAX);
    enum err err = stream_apply(a, kind, body, &hooks, &ctx);
    for (size_t i = 0; i < CONSUMER_SLOTS && ctx.slots[i] != NULL; i++) {
        buf_done(&ctx.slots[i]->config_row);
        mem_free(ctx.slots[i]);
    }
    mem_free(ctx.outcome);
    buf_done(&ctx.result);
    return err;
}
