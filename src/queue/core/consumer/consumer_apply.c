/* Implements the stream module's hooks, which apply consumer operations within a Raft entry.
 *
 * The most recently used consumers are cached, each with one page of pending messages, so that a
 * batch of acknowledgements writes a row once instead of once per acknowledgement. */
#include "consumer/consumer_priv.h"

#include "mem/mem.h"

struct consumer_slot *consumer_slot_of(struct consumer_work *work, uint64_t stream,
                                       struct bytes name)
{
    for (size_t i = 0; i < CONSUMER_SLOTS && work->slots[i] != NULL; i++) {
        struct consumer_slot *slot = work->slots[i];
        if (slot->open != NULL && slot->consumer.stream == stream &&
            bytes_eq(slot->consumer.config.name, name)) {
            return slot;
        }
    }
    return NULL;
}

static enum err settle_slot(struct apply *a, struct consumer_slot *slot)
{
    struct consumer *consumer = &slot->consumer;
    struct consumer_head head = {0};
    enum err err = consumer_page_store(a, consumer, &slot->page);
    if (err == ERR_OK) {
        err = consumer_head_seek(a->txn, consumer, 0, &head);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct consumer_position first = {.consumer_seq = head.first_consumer_seq,
                                      .seq = head.first_seq};
    consumer->floor = consumer_floor(consumer, err == ERR_OK ? &first : NULL, a->time_ms);
    return consumer_state_put(a, consumer);
}

enum err consumer_slot_close(struct consumer_work *work, struct consumer_slot *slot)
{
    bool has_changed = slot->open != NULL && slot->is_dirty;
    slot->open = NULL;
    return has_changed ? settle_slot(work->a, slot) : ERR_OK;
}

/* Returns a free slot, or else the least recently used slot. */
static struct consumer_slot *choose_slot(struct consumer_work *work)
{
    size_t oldest = 0;
    for (size_t i = 0; i < CONSUMER_SLOTS; i++) {
        if (work->slots[i] == NULL) {
            work->slots[i] = mem_alloc(sizeof(*work->slots[i]));
            buf_init(&work->slots[i]->config_row, CONSUMER_CONFIG_MAX);
        }
        if (work->slots[i]->open == NULL) {
            return work->slots[i];
        }
        oldest = work->slots[i]->used < work->slots[oldest]->used ? i : oldest;
    }
    return work->slots[oldest];
}

static enum err load_slot(struct consumer_work *work, struct stream_open *open, struct bytes name,
                          struct consumer_slot *slot)
{
    uint64_t stream = stream_state(open)->id;
    struct bytes row = {0};
    TRY(consumer_slot_close(work, slot));
    TRY(consumer_state_get(work->a->txn, stream, name, &slot->consumer));
    TRY(consumer_config_row(work->a->txn, stream, name, &row));
    buf_clear(&slot->config_row);
    if (buf_append(&slot->config_row, row) != ERR_OK ||
        !consumer_config_read(buf_bytes(&slot->config_row), &slot->consumer.config)) {
        return ERR_CORRUPT;
    }
    slot->open = open;
    slot->is_dirty = false;
    slot->page.top = 0;
    slot->page.count = 0;
    slot->page.is_dirty = false;
    return ERR_OK;
}

enum err consumer_slot_open(struct consumer_work *work, struct stream_open *open, struct bytes name,
                            struct consumer_slot **ret_slot)
{
    struct consumer_slot *slot = consumer_slot_of(work, stream_state(open)->id, name);
    if (slot == NULL) {
        slot = choose_slot(work);
        TRY(load_slot(work, open, name, slot));
    }
    slot->used = ++work->uses;
    *ret_slot = slot;
    return ERR_OK;
}

static enum err operate_on_named(struct consumer_work *work, struct stream_open *open,
                                 const struct consumer_op *op)
{
    struct consumer_slot *slot;
    enum err err = consumer_slot_open(work, open, op->name, &slot);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && op->id != 0 && op->id != slot->consumer.id)) {
        work->outcome->verdict = CONSUMER_NOT_FOUND;
        return ERR_OK;
    }
    TRY(err);
    if (op->kind == CONSUMER_OP_DELETE) {
        return consumer_delete(work, slot);
    }
    if (op->kind == CONSUMER_OP_MOVE) {
        return consumer_move(work, slot, op);
    }
    if (op->kind == CONSUMER_OP_PAUSE) {
        slot->consumer.pause_until_ns = op->pause_until_ns;
        slot->is_dirty = true;
        return ERR_OK;
    }
    if (op->kind == CONSUMER_OP_DELIVER &&
        consumer_pause_left_ns(&slot->consumer, work->a->time_ms) > 0) {
        /* The delivery was proposed before its sender knew of the pause. */
        struct consumer_op none = *op;
        none.count = 0;
        return consumer_deliver(work, slot, &none);
    }
    return op->kind == CONSUMER_OP_DELIVER ? consumer_deliver(work, slot, op)
                                           : consumer_answer(work, slot, op);
}

static enum err operate_on_consumer(void *self, struct stream_open *open, uint8_t number,
                                    struct bytes body, struct stream_result *result)
{
    struct consumer_work *work = self;
    if (work->outcome == NULL) {
        work->outcome = mem_resize(NULL, sizeof(*work->outcome));
    }
    buf_clear(&work->result);
    work->outcome->again = false;
    work->outcome->verdict = CONSUMER_DONE;
    work->outcome->value = 0;
    work->outcome->sampled_ms = 0;
    work->outcome->count = 0;
    struct consumer_op op;
    struct bytes config_row = {0};
    enum err err = ERR_OK;
    if (!consumer_op_read(number, body, &op, &config_row)) {
        work->outcome->verdict = CONSUMER_MALFORMED;
    } else if ((op.kind == CONSUMER_OP_PUT || op.kind == CONSUMER_OP_DELETE) &&
               work->arranged >= CONSUMER_ARRANGING_ROWS) {
        work->outcome->again = true;
    } else if (op.kind == CONSUMER_OP_PUT) {
        err = consumer_put(work, open, &op, config_row);
    } else {
        err = operate_on_named(work, open, &op);
    }
    result->again = work->outcome->again;
    if (err == ERR_OK && !result->again) {
        err = consumer_result_write(work->outcome, &work->result);
    }
    result->more = buf_bytes(&work->result);
    return err;
}

static enum err close_all_slots(void *self)
{
    struct consumer_work *work = self;
    for (size_t i = 0; i < CONSUMER_SLOTS && work->slots[i] != NULL; i++) {
        TRY(consumer_slot_close(work, work->slots[i]));
    }
    return ERR_OK;
}

enum err consumer_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    const struct stream_hooks hooks = {.operate = operate_on_consumer,
                                       .needs = consumer_needs,
                                       .finish = close_all_slots,
                                       .again = consumer_again};
    struct consumer_work work = {.a = a};
    buf_init(&work.result, (size_t)2 * CONSUMER_CONFIG_MAX);
    enum err err = stream_apply(a, kind, body, &hooks, &work);
    for (size_t i = 0; i < CONSUMER_SLOTS && work.slots[i] != NULL; i++) {
        buf_done(&work.slots[i]->config_row);
        mem_free(work.slots[i]);
    }
    mem_free(work.outcome);
    buf_done(&work.result);
    return err;
}
