/* Streams and consumers in memory, changed by batches. See consumer_rig.h. */
#include "consumer_rig.h"

#include "mem/mem.h"

struct rig_cost rig_cost;

static void count_write(struct bytes key, size_t size)
{
    rig_cost.writes++;
    if (key.data[TABLE_GROUP_BYTES] == TABLE_CONSUMERS) {
        rig_cost.consumer_writes++;
        rig_cost.consumer_bytes += size;
    }
}

static enum err counted_get(void *self, struct bytes key, struct bytes *ret_value)
{
    rig_cost.reads++;
    return table_mem_backend()->get(self, key, ret_value);
}

static enum err counted_put(void *self, struct bytes key, struct bytes value)
{
    count_write(key, value.len);
    return table_mem_backend()->put(self, key, value);
}

static enum err counted_del(void *self, struct bytes key)
{
    count_write(key, 0);
    return table_mem_backend()->del(self, key);
}

static enum err counted_seek(void *self, int slot, struct bytes key, struct bytes *ret_key,
                             struct bytes *ret_value)
{
    rig_cost.reads++;
    return table_mem_backend()->seek(self, slot, key, ret_key, ret_value);
}

static enum err counted_next(void *self, int slot, struct bytes *ret_key, struct bytes *ret_value)
{
    rig_cost.reads++;
    return table_mem_backend()->next(self, slot, ret_key, ret_value);
}

struct rig *rig_new(void)
{
    struct rig *r = mem_alloc(sizeof(*r));
    r->counting =
        (struct table_backend){counted_get, counted_put, counted_del, counted_seek, counted_next};
    r->mem = table_mem_new();
    table_txn_init(&r->txn, &r->counting, r->mem, 2, false);
    r->now_ms = 1700000000000;
    stream_batch_init(&r->batch);
    buf_init(&r->record, TABLE_VALUE_MAX);
    buf_init(&r->reply, TABLE_VALUE_MAX);
    return r;
}

void rig_free(struct rig *r)
{
    stream_batch_done(&r->batch);
    buf_done(&r->record);
    buf_done(&r->reply);
    table_mem_free(r->mem);
    mem_free(r);
}

int rig_set_up(void **state)
{
    *state = rig_new();
    return 0;
}

int rig_tear_down(void **state)
{
    rig_free(*state);
    return 0;
}

void rig_publish(struct rig *r, const char *subject, size_t size)
{
    static const uint8_t data[256];
    struct stream_publish publish = {
        .message = {.subject = bytes_of_str(subject), .data = bytes_of(data, size)}};
    assert_int_equal(stream_batch_add_publish(&r->batch, RIG_STREAM, &publish), ERR_OK);
}

void rig_add(struct rig *r, const struct consumer_op *op)
{
    assert_int_equal(consumer_write_batch_op(&r->batch, RIG_STREAM, op), ERR_OK);
}

static void apply_batch(struct rig *r, struct buf *reply)
{
    struct apply_result result = {0};
    struct apply a = {.txn = &r->txn,
                      .index = ++r->index,
                      .time_ms = r->now_ms,
                      .record = &r->record,
                      .reply = reply,
                      .result = &result};
    buf_clear(reply);
    assert_int_equal(consumer_apply(&a, STREAM_CMD_BATCH, buf_bytes(&r->batch.body)), ERR_OK);
    assert_int_equal(result.err, ERR_OK);
    stream_batch_clear(&r->batch);
}

void rig_run(struct rig *r)
{
    rig_cost = (struct rig_cost){0};
    apply_batch(r, &r->reply);
    r->results = reader_of(buf_bytes(&r->reply));
    struct rig_cost cost = rig_cost;
    struct buf unread;
    buf_init(&unread, TABLE_VALUE_MAX);
    for (;;) {
        clk_ms due_ms;
        assert_int_equal(stream_next_tick_time(&r->txn, &due_ms), ERR_OK);
        if (due_ms > r->now_ms) {
            break;
        }
        assert_int_equal(stream_batch_add_maintenance(&r->batch), ERR_OK);
        apply_batch(r, &unread);
    }
    buf_done(&unread);
    rig_cost = cost;
}

struct stream_op_result rig_stream_result(struct rig *r)
{
    struct stream_op_result result;
    assert_true(stream_result_next(&r->results, &result));
    assert_int_equal(result.error, 0);
    return result;
}

struct consumer_op_result rig_result(struct rig *r)
{
    struct consumer_op_result result;
    assert_int_equal(consumer_result_decode(rig_stream_result(r).more, &result), ERR_OK);
    return result;
}

void rig_stream(struct rig *r, uint64_t id, struct stream_config config)
{
    config.name = id == RIG_STREAM ? BYTES_LITERAL("S") : BYTES_LITERAL("S-dead");
    config.subjects = id == RIG_STREAM ? BYTES_LITERAL("s.>") : BYTES_LITERAL("dead.>");
    config.replicas = 1;
    config.duplicate_window_ns = CLK_S(1);
    struct stream_dir_entry entry = {
        .id = id, .group = 2, .version = r->index + 1, .config = config};
    assert_int_equal(stream_batch_add_configure(&r->batch, &entry), ERR_OK);
    rig_run(r);
    assert_true(rig_stream_result(r).flag);
}

struct consumer_op_result rig_do(struct rig *r, const struct consumer_op *op)
{
    assert_int_equal(r->batch.count, 0);
    rig_add(r, op);
    rig_run(r);
    return rig_result(r);
}

struct consumer_op_result rig_put(struct rig *r, const struct consumer_config *config)
{
    return rig_do(r, &(struct consumer_op){.kind = CONSUMER_OP_PUT, .config = config});
}

struct stream rig_state(struct rig *r, uint64_t id)
{
    struct stream stream;
    assert_int_equal(stream_get(&r->txn, id, &stream), ERR_OK);
    return stream;
}

struct consumer rig_consumer(struct rig *r, struct bytes name)
{
    struct consumer consumer;
    assert_int_equal(consumer_get(&r->txn, RIG_STREAM, name, &consumer), ERR_OK);
    return consumer;
}

struct consumer_ack_pending_status rig_consumer_status(struct rig *r, struct bytes name)
{
    struct consumer consumer = rig_consumer(r, name);
    struct consumer_ack_pending_status status;
    assert_int_equal(consumer_get_status(&r->txn, &consumer, r->now_ms, &status), ERR_OK);
    return status;
}
