/* What the tests of streams share; see stream_test.h. */
#include "stream_test.h"

#include "group/group.h"
#include "member/member.h"

#include <stdio.h>

struct reader stream_test_run(struct world *w, struct stream_op_batch *batch)
{
    assert_int_equal(buf_append(&w->body, buf_bytes(&batch->body)), ERR_OK);
    assert_int_equal(world_run(w, STREAM_CMD_BATCH), ERR_OK);
    stream_batch_clear(batch);
    return reader_of(w->result.reply);
}

struct stream_op_result stream_test_run_one_op(struct world *w, struct stream_op_batch *batch)
{
    struct reader reply = stream_test_run(w, batch);
    struct stream_op_result result = {.error = 0};
    assert_true(stream_result_next(&reply, &result));
    assert_int_equal(reader_left(&reply), 0);
    stream_batch_done(batch);
    return result;
}

void stream_test_configure(struct world *w, uint64_t id, struct stream_config config)
{
    struct stream_op_batch batch;
    struct stream_dir_entry entry = {
        .id = id, .group = 2, .version = w->index + 1, .config = config};
    entry.config.name = BYTES_LITERAL("S");
    entry.config.duplicate_window_ns += config.duplicate_window_ns == 0 ? CLK_S(120) : 0;
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_configure(&batch, &entry), ERR_OK);
    assert_true(stream_test_run_one_op(w, &batch).flag);
}

struct stream_op_result stream_test_publish(struct world *w, uint64_t id,
                                            const struct stream_publish *publish)
{
    struct stream_op_batch batch;
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_publish(&batch, id, publish), ERR_OK);
    return stream_test_run_one_op(w, &batch);
}

void stream_test_fill(struct world *w, uint64_t id, uint32_t count, uint32_t subjects)
{
    struct stream_op_batch batch;
    stream_batch_init(&batch);
    for (uint32_t i = 0; i < count; i++) {
        char subject[16];
        (void)snprintf(subject, sizeof(subject), "s.%u", i % subjects);
        struct stream_publish publish = {
            .message = {.subject = bytes_of_str(subject), .data = BYTES_LITERAL("data")}};
        assert_int_equal(stream_batch_add_publish(&batch, id, &publish), ERR_OK);
        if (batch.count == STREAM_BATCH_OPS || i + 1 == count) {
            (void)stream_test_run(w, &batch);
        }
    }
    stream_batch_done(&batch);
}

uint32_t stream_test_run_ticks(struct world *w)
{
    for (uint32_t ticks = 0;; ticks++) {
        struct stream_op_batch batch;
        clk_ms due_ms = 0;
        assert_int_equal(stream_next_tick_time(&w->txn, &due_ms), ERR_OK);
        if (due_ms > w->time_ms) {
            return ticks;
        }
        assert_true(ticks < 10000);
        stream_batch_init(&batch);
        assert_int_equal(stream_batch_add_maintenance(&batch), ERR_OK);
        assert_int_equal(stream_test_run_one_op(w, &batch).error, 0);
    }
}

struct stream stream_test_get(struct world *w, uint64_t id)
{
    struct stream stream = {.id = 0};
    assert_int_equal(stream_get(&w->txn, id, &stream), ERR_OK);
    return stream;
}

uint32_t stream_test_group(struct world *w)
{
    struct member m = {.node = 1, .state = MEMBER_ALIVE, .name = BYTES_LITERAL("n1")};
    assert_int_equal(member_put_encode(&m, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    assert_int_equal(group_add_encode(1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_OK);
    assert_int_equal(group_create_encode(7, &m.node, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_CREATE), ERR_OK);
    struct group_observed seen = {.group = (raft_group_id)w->result.result.value,
                                  .config_index = 1,
                                  .term = 1,
                                  .leader = 1,
                                  .member_count = 1,
                                  .members = {{.node = 1, .role = RAFT_VOTER, .storage_id = 7}}};
    assert_int_equal(group_observed_encode(&seen, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_OBSERVED), ERR_OK);
    return seen.group;
}

static enum err count_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    ++*(size_t *)context;
    return ERR_OK;
}

size_t stream_test_count_rows(struct world *w, enum table_id table)
{
    size_t count = 0;
    assert_int_equal(table_each(&w->txn, table, bytes_of(NULL, 0), count_row, &count), ERR_OK);
    return count;
}
