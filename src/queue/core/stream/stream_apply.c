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

size_t stream_reply_room(const struct stream_open *open)
{
    const struct buf *reply = open->work->a->reply;
    size_t kept = (size_t)(STREAM_BATCH_OPS - open->work->ops) * RESULT_BYTES;
    return reply->max - reply->len - kept + STREAM_TEXT_MAX;
}

enum err stream_weigh_consumer(struct stream_open *open, uint64_t before, uint64_t after)
{
    enum err err = stream_weigh_in_group(open->work->a->txn, before, after);
    if (err == ERR_OK && after != before) {
        open->row.weight += after - before;
        stream_note(open, 0);
    }
    return err;
}

/* ---- creating and dropping streams ----------------------------------------------------------- */

static struct bytes dropped_key(struct stream_key *key, uint64_t id)
{
    stream_key_part(key, STREAM_PART_DROPPED);
    return stream_key_u64(key, id);
}

/* Returns ERR_OK if the stream was dropped recently, and ERR_NOT_FOUND if it was not. */
static enum err was_dropped(struct table_txn *txn, uint64_t id)
{
    struct stream_key key;
    struct bytes row;
    return table_get(txn, TABLE_STREAM_PARTS, dropped_key(&key, id), &row);
}

static struct stream_open *make_stream(struct stream_work *work, const struct stream_entry *entry)
{
    struct stream_row row = {.stream = {.id = entry->id, .born = work->a->index},
                             .due_ms = UINT64_MAX};
    struct stream_open *open = stream_open_new(work, &row);
    stream_skip_to(open, max_u64(entry->config.first_sequence, 1) - 1);
    return open;
}

static enum err configure_stream(struct stream_work *work, uint64_t id, struct bytes body,
                                 struct stream_result *result)
{
    struct stream_entry entry;
    struct stream_open *open = NULL;
    if (!stream_entry_decode(body, &entry) || entry.id != id || entry.version == 0) {
        return stream_refuse_malformed(result);
    }
    enum err err = stream_open_get(work, id, &open);
    if (err == ERR_NOT_FOUND) {
        err = was_dropped(work->a->txn, id);
        if (err != ERR_NOT_FOUND || entry.deleting) {
            return err == ERR_OK || err == ERR_NOT_FOUND ? stream_refuse_missing(result) : err;
        }
        open = make_stream(work, &entry);
    } else if (err != ERR_OK || entry.version <= open->version) {
        return err;
    } else if (entry.config.in_memory != open->config.in_memory) {
        /* The storage type cannot change, because the existing byte count depends on it. */
        return stream_refuse_malformed(result);
    }
    uint64_t most = open->config.max_per_subject;
    if (entry.config.max_per_subject > 0 && (most == 0 || entry.config.max_per_subject < most)) {
        open->row.sweep = 1;
    }
    if (entry.config.max_age_ns != open->config.max_age_ns ||
        entry.config.marker_ttl_ns != open->config.marker_ttl_ns) {
        open->row.aged = open->row.aged_ns = 0;
    }
    struct stream_key key;
    stream_open_configure(open, &entry);
    stream_note(open, STREAM_CHANGE_CONFIGURED);
    result->flag = true;
    TRY(table_put(work->a->txn, TABLE_STREAM_PARTS, stream_key_own(&key, id, STREAM_OWN_ENTRY),
                  body));
    return stream_catch_up(open);
}

static enum err discard_stream(struct stream_open *open)
{
    struct apply *a = open->work->a;
    struct stream_key key;
    enum err err = open->work->hooks->finish(open->work->self);
    stream_open_forget(open);
    open->gone = true;
    struct bytes entry = stream_key_own(&key, open->row.stream.id, STREAM_OWN_ENTRY);
    struct bytes own = bytes_of(entry.data, entry.len - 1);
    struct bytes id = bytes_from(own, 1);
    if (err == ERR_OK) {
        err = stream_weigh_in_group(a->txn, open->row.weight, 0);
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

static enum err drop_stream(struct stream_work *work, uint64_t id, struct stream_result *result)
{
    struct table_txn *txn = work->a->txn;
    struct stream_open *open = NULL;
    struct stream_key key;
    enum err err = was_dropped(txn, id);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = stream_open_get(work, id, &open);
    result->flag = err == ERR_OK;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK) {
        TRY(discard_stream(open));
    }
    TRY(table_put(txn, TABLE_STREAM_PARTS, dropped_key(&key, id), bytes_of(NULL, 0)));
    clk_ms due_ms = result->flag ? open->row.due_ms : UINT64_MAX;
    return stream_due_move(txn, id, due_ms, work->a->time_ms + DROPPED_MS);
}

static enum err close_stream(struct stream_open *open)
{
    struct stream_work *work = open->work;
    struct stream_key key;
    if (open->gone || !open->dirty) {
        return ERR_OK;
    }
    struct bytes last_id = stream_key_own(&key, open->row.stream.id, STREAM_OWN_LAST_ID);
    struct bytes id = bytes_of(last_id.data + 1, sizeof(uint64_t));
    enum err err = stream_flush(open);
    if (err == ERR_OK) {
        err = stream_schedule(open, false);
    }
    if (err == ERR_OK && open->has_new_id) {
        err = table_put(work->a->txn, TABLE_STREAM_PARTS, last_id, buf_bytes(&open->last_id));
    }
    buf_clear(&work->row);
    struct writer w = {&work->row, err};
    stream_row_encode(&open->row, &w);
    err = w.err;
    if (err == ERR_OK) {
        err = table_put(work->a->txn, TABLE_STREAMS, id, buf_bytes(w.to));
    }
    apply_report(work->a,
                 &(struct apply_change){.table = TABLE_STREAMS, .what = open->changes, .key = id});
    return err;
}

void stream_work_begin(struct stream_work *work, struct apply *a, const struct stream_hooks *hooks,
                       void *self)
{
    *work = (struct stream_work){.a = a,
                                 .hooks = hooks,
                                 .self = self,
                                 .now_ns = a->time_ms * STREAM_NS_PER_MS,
                                 .effort = STREAM_EFFORT};
    list_init(&work->opened);
    buf_init(&work->row, TABLE_KEY_MAX);
    buf_init(&work->text, STREAM_TEXT_MAX + STREAM_SUBJECT_MAX);
    buf_init(&work->letter, STREAM_STORED_MAX);
}

enum err stream_work_end(struct stream_work *work, enum err err)
{
    LIST_FOREACH_ENTRY_SAFE (struct stream_open, open, &work->opened, link) {
        if (err == ERR_OK) {
            err = close_stream(open);
        }
        stream_open_free(open);
    }
    if (err == ERR_OK) {
        err = stream_garbage_collect(work);
    }
    map_done(&work->by_id);
    buf_done(&work->row);
    buf_done(&work->text);
    buf_done(&work->letter);
    return err;
}

/* ---- applying a batch ------------------------------------------------------------------------ */

static bool batch_is_sound(struct reader r)
{
    uint32_t count = 0;
    for (; reader_left(&r) > 0; count++) {
        (void)stream_operation_read(&r);
    }
    return reader_ok(&r) && count > 0 && count <= STREAM_BATCH_OPS;
}

static enum err operate_on(struct stream_open *open, const struct stream_operation *o,
                           struct stream_result *result)
{
    const struct stream_work *work = open->work;
    switch (o->op) {
    case STREAM_OP_PUBLISH:
        return stream_publish_apply(open, o->body, result);
    case STREAM_OP_PURGE:
        return stream_purge_apply(open, o->body, result);
    case STREAM_OP_ERASE:
        return stream_erase_apply(open, o->body, result);
    case STREAM_OP_RELAY:
        return stream_relay_apply(open, o->body, result);
    case STREAM_OP_EPOCH:
        return stream_epoch_apply(open, o->body, result);
    case STREAM_OP_SKIP:
        return stream_skip_apply(open, o->body, result);
    default:
        return o->op >= STREAM_OP_CONSUMER
                   ? work->hooks->operate(work->self, open, o->op, o->body, result)
                   : stream_refuse_malformed(result);
    }
}

static enum err run_operation(struct stream_work *work, const struct stream_operation *o,
                              struct stream_result *result)
{
    struct stream_open *open = NULL;
    if (o->op == STREAM_OP_CONFIGURE) {
        return configure_stream(work, o->stream, o->body, result);
    }
    if (o->op == STREAM_OP_TICK || o->op == STREAM_OP_DROP) {
        if (o->body.len > 0 || (o->stream == 0) != (o->op == STREAM_OP_TICK)) {
            return stream_refuse_malformed(result);
        }
        return o->op == STREAM_OP_TICK ? stream_tick_apply(work, result)
                                       : drop_stream(work, o->stream, result);
    }
    enum err err = stream_open_get(work, o->stream, &open);
    if (err == ERR_NOT_FOUND) {
        return stream_refuse_missing(result);
    }
    TRY(err);
    return operate_on(open, o, result);
}

static enum err run_batch(struct stream_work *work, struct reader *r)
{
    struct writer reply = writer_of(work->a->reply);
    for (; reply.err == ERR_OK && reader_left(r) > 0; work->ops++) {
        struct stream_operation o = stream_operation_read(r);
        struct stream_result result = {.error = 0};
        reply.err = run_operation(work, &o, &result);
        stream_result_write(&reply, &result);
    }
    work->a->result->value = work->ops;
    TRY(reply.err);
    return work->hooks->finish(work->self);
}

static enum err apply_batch(struct apply *a, struct reader *r, const struct stream_hooks *hooks,
                            void *self)
{
    if (!batch_is_sound(*r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the batch of operations on streams is malformed");
    }
    struct stream_work work;
    stream_work_begin(&work, a, hooks, self);
    return stream_work_end(&work, run_batch(&work, r));
}

enum err stream_apply(struct apply *a, uint16_t kind, struct bytes body,
                      const struct stream_hooks *hooks, void *self)
{
    struct reader r;
    bool known = kind >= STREAM_CMD_CREATE && kind <= STREAM_CMD_MESSAGE_AGAIN;
    const uint8_t newest = kind == STREAM_CMD_AGAIN ? LEVEL_FOURTH : APPLY_BODY_VERSION;
    uint8_t version = 0;
    if (!known) {
        return ERR_UNSUPPORTED;
    }
    TRY(apply_body_open_up_to(newest, body, &r, &version));
    if (kind >= STREAM_CMD_AGAIN) {
        return stream_again_apply(a, kind, &r, hooks, self);
    }
    return kind == STREAM_CMD_BATCH ? apply_batch(a, &r, hooks, self)
                                    : stream_directory_apply(a, kind, &r);
}
