/* core/consumer: its rules one by one, and what it costs. Random stories: test_consumer_model.c. */
#include "consumer_rig.h"
#include "rnd/rnd.h"

#include <stdio.h>

#define NAME BYTES_LITERAL("c")

static struct consumer_config worker_config(const char *name, const char *filters)
{
    return (struct consumer_config){.name = bytes_of_str(name),
                                    .filters = bytes_of_str(filters),
                                    .is_durable = true,
                                    .acks = CONSUMER_ACKS_EXPLICIT,
                                    .ack_wait_ns = CLK_S(1)};
}

static enum consumer_result_code put_worker(struct rig *r, const char *name, const char *filters)
{
    struct consumer_config config = worker_config(name, filters);
    return rig_put(r, &config).verdict;
}

static void publish_many(struct rig *r, const char *subject, int count)
{
    for (int i = 0; i < count; i++) {
        rig_publish(r, subject, 10);
        if (i % 1000 == 999 || i == count - 1) {
            rig_run(r);
        }
    }
}

static struct consumer_op_result pull(struct rig *r, uint32_t count)
{
    return rig_do(r,
                  &(struct consumer_op){.kind = CONSUMER_OP_DELIVER, .name = NAME, .count = count});
}

static enum consumer_result_code apply_ack_op(struct rig *r, enum consumer_op_kind kind,
                                              uint64_t seq)
{
    return rig_do(r, &(struct consumer_op){.kind = kind, .name = NAME, .seq = seq}).verdict;
}

/* "1 3x2 !4": sequences; x: so often delivered; !: given up. */
static void expect_pull(struct rig *r, uint32_t count, const char *expected)
{
    struct consumer_op_result result = pull(r, count);
    struct consumer_delivery d;
    struct buf text;
    buf_init(&text, 1024);
    while (consumer_result_next_delivery(&result, &d)) {
        assert_int_equal(buf_printf(&text, "%s%s%d", text.len > 0 ? " " : "",
                                    d.consumer_seq == 0 ? "!" : "", (int)d.seq),
                         ERR_OK);
        assert_int_equal(d.deliveries > 1 ? buf_printf(&text, "x%d", (int)d.deliveries) : ERR_OK,
                         ERR_OK);
    }
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    assert_string_equal((const char *)text.data, expected);
    buf_done(&text);
}

static enum err count_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    ++*(size_t *)context;
    return ERR_OK;
}

static size_t consumer_rows(struct rig *r)
{
    size_t rows = 0;
    assert_int_equal(table_each(&r->txn, TABLE_CONSUMERS, (struct bytes){0}, count_row, &rows),
                     ERR_OK);
    return rows;
}

/* The gaps here are lies, which shows when they are believed. */
static void a_gap_is_passed_from_inside_and_with_the_same_filters(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    assert_int_equal(put_worker(r, "c", "s.*"), CONSUMER_CREATED);
    publish_many(r, "s.a", 9);
    const struct consumer_unmatched_seq_range gaps[] = {
        {2, 0, 5}, {1, 1, 5}, {1, 0, 10}, {1, 0, 5}, {1, 0, 3}};
    const uint64_t ends[] = {0, 0, 0, 5, 5};
    for (size_t i = 0; i < sizeof(gaps) / sizeof(gaps[0]); i++) {
        (void)rig_do(
            r, &(struct consumer_op){.kind = CONSUMER_OP_DELIVER, .name = NAME, .gap = gaps[i]});
        assert_int_equal(rig_consumer(r, NAME).delivered.seq, ends[i]);
    }
    expect_pull(r, 1, "6");
}

static void create_and_update_mean_what_they_say(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.max_consumers = 1});
    struct consumer_config config = worker_config("c", "");
    struct consumer_op op = {
        .kind = CONSUMER_OP_PUT, .config = &config, .put = CONSUMER_PUT_UPDATE};
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_NOT_FOUND);
    op.put = CONSUMER_PUT_CREATE;
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_CREATED);
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_DONE);
    assert_int_equal(rig_cost.consumer_writes, 0);
    config.max_deliver = 3;
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_EXISTS);
    assert_int_equal(rig_put(r, &config).verdict, CONSUMER_DONE);
    assert_int_equal(rig_consumer(r, NAME).config.max_deliver, 3);
    config.key_tokens = 1;
    struct consumer_op_result result = rig_put(r, &config);
    assert_int_equal(result.verdict, CONSUMER_FIXED);
    assert_int_equal(result.value, CONSUMER_FIXED_KEYS);
    assert_int_equal(put_worker(r, "other", ""), CONSUMER_TOO_MANY);
    assert_int_equal(put_worker(r, "c", "s..a"), CONSUMER_MALFORMED);
}

static void an_operation_for_a_deleted_consumer_spares_its_namesake(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    put_worker(r, "c", "");
    struct consumer_op op = {
        .kind = CONSUMER_OP_DELETE, .name = NAME, .id = rig_consumer(r, NAME).id};
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_DONE);
    put_worker(r, "c", "");
    assert_int_equal(rig_do(r, &op).verdict, CONSUMER_NOT_FOUND);
}

static void a_work_queue_gives_a_subject_to_one_consumer(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    struct consumer_config config = worker_config("c", "s.a s.b.*");
    config.acks = CONSUMER_ACKS_ALL;
    assert_int_equal(rig_put(r, &config).verdict, CONSUMER_QUEUE_NEEDS_ACKS);
    config.acks = CONSUMER_ACKS_EXPLICIT;
    config.start = CONSUMER_START_NEW;
    assert_int_equal(rig_put(r, &config).verdict, CONSUMER_QUEUE_NEEDS_ALL);
    assert_int_equal(put_worker(r, "c", "s.a s.b.*"), CONSUMER_CREATED);
    assert_int_equal(put_worker(r, "d", ""), CONSUMER_QUEUE_UNFILTERED);
    assert_int_equal(put_worker(r, "d", "s.*.x"), CONSUMER_QUEUE_OVERLAP);
    assert_int_equal(put_worker(r, "c", "s.a s.b"), CONSUMER_DONE);
    assert_int_equal(put_worker(r, "d", "s.*.x"), CONSUMER_CREATED);
}

static void the_ack_floor_follows_the_oldest_message_in_flight(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_many(r, "s.other", 2);
    publish_many(r, "s.a", 3);
    put_worker(r, "c", "s.a");
    expect_pull(r, 5, "3 4 5");
    apply_ack_op(r, CONSUMER_OP_ACK, 4);
    assert_int_equal(rig_consumer_status(r, NAME).floor.seq, 0);
    apply_ack_op(r, CONSUMER_OP_ACK, 3);
    assert_int_equal(rig_consumer_status(r, NAME).floor.seq, 4);
    assert_int_equal(rig_consumer_status(r, NAME).floor.consumer_seq, 2);
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_ACK, 3), CONSUMER_NOT_PENDING);
}

static void a_start_by_time_begins_with_the_first_that_is_not_older(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_many(r, "s.a", 2);
    r->now_ms += 10;
    publish_many(r, "s.a", 1);
    struct consumer_config config = worker_config("c", "");
    config.start = CONSUMER_START_TIME;
    config.start_time_ns = CLK_MS(r->now_ms);
    rig_put(r, &config);
    expect_pull(r, 5, "3");
}

static void back_off_spaces_deliveries_until_the_last(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    struct consumer_config config = worker_config("c", "");
    config.max_deliver = 3;
    config.backoff_count = 2;
    config.backoff_ns[0] = CLK_MS(10);
    config.backoff_ns[1] = CLK_MS(50);
    rig_put(r, &config);
    publish_many(r, "s.a", 1);
    expect_pull(r, 1, "1");
    r->now_ms += 9;
    expect_pull(r, 1, "");
    r->now_ms += 1;
    expect_pull(r, 1, "1x2");
    assert_int_equal(rig_consumer_status(r, NAME).due_ms, r->now_ms + 50);
    r->now_ms += 50;
    expect_pull(r, 1, "1x3");
    r->now_ms += 50;
    expect_pull(r, 0, "!1x3");
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 1);
}

static void a_full_dead_letter_stream_loses_no_message(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    rig_stream(r, RIG_DEAD, (struct stream_config){.max_messages = 1, .discard_new = true});
    struct consumer_config config = worker_config("c", "");
    config.dead = CONSUMER_DEAD_STREAM;
    rig_put(r, &config);
    publish_many(r, "s.a", 2);
    expect_pull(r, 2, "1 2");
    struct consumer_op dead_letter = {
        .kind = CONSUMER_OP_DEAD_LETTER,
        .name = NAME,
        .seq = 1,
        .letter = {.stream = RIG_DEAD, .subject = BYTES_LITERAL("dead.c")}};
    assert_int_equal(rig_do(r, &dead_letter).verdict, CONSUMER_DONE);
    assert_int_equal(rig_do(r, &dead_letter).verdict, CONSUMER_NOT_PENDING);
    dead_letter.seq = 2;
    assert_int_equal(rig_do(r, &dead_letter).verdict, CONSUMER_DEAD_LETTER_REJECTED);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 1);
    assert_false(rig_consumer_status(r, NAME).has_dead_letter);
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_ACK_LIVE, 2), CONSUMER_NOT_PENDING);

    r->now_ms = rig_consumer_status(r, NAME).due_ms;
    expect_pull(r, 2, "");
    struct consumer consumer = rig_consumer(r, NAME);
    struct consumer_pending_msg dying;
    assert_int_equal(consumer_next_dead_letter(&r->txn, &consumer, r->now_ms, 0, &dying), ERR_OK);
    assert_int_equal(dying.cause, CONSUMER_CAUSE_TERMINATED);
    rig_stream(r, RIG_DEAD, (struct stream_config){0});
    assert_int_equal(rig_do(r, &dead_letter).verdict, CONSUMER_DONE);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 0);
    assert_int_equal(rig_state(r, RIG_DEAD).messages, 2);
}

static void a_busy_key_holds_up_its_own_messages_only(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    struct consumer_config config = worker_config("c", "");
    config.key_tokens = UINT64_MAX;
    config.max_ack_pending = 2;
    rig_put(r, &config);
    publish_many(r, "s.a", 1000);
    publish_many(r, "s.b", 1);
    expect_pull(r, 9, "1 1001");
    apply_ack_op(r, CONSUMER_OP_NAK, 1);
    expect_pull(r, 9, "1x2");
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_ACK, 2), CONSUMER_NOT_PENDING);
    apply_ack_op(r, CONSUMER_OP_ACK, 1);
    expect_pull(r, 9, "2");

    publish_many(r, "s.a", CONSUMER_HELD_MAX);
    apply_ack_op(r, CONSUMER_OP_ACK, 1001);
    assert_int_equal(pull(r, 9).value, CONSUMER_STOP_PENDING);
    assert_int_equal(rig_consumer_status(r, NAME).held, CONSUMER_HELD_MAX);
    assert_false(rig_consumer_status(r, NAME).can_deliver);
}

static void the_position_can_be_set_until_the_first_delivery(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    put_worker(r, "c", "");
    publish_many(r, "s.a", 5);
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_MOVE, 5), CONSUMER_DONE);
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_MOVE, 4), CONSUMER_DONE);
    expect_pull(r, 9, "4 5");
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_MOVE, 1), CONSUMER_EXISTS);
}

static void nothing_is_left_of_deleted_consumers_and_streams(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    put_worker(r, "c", "s.a s.b.*");
    publish_many(r, "s.a", 500);
    pull(r, 500);
    apply_ack_op(r, CONSUMER_OP_DELETE, 0);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 0);
    assert_int_equal(consumer_rows(r), 1);

    put_worker(r, "c", "");
    publish_many(r, "s.a", 5);
    rig_add(r, &(struct consumer_op){.kind = CONSUMER_OP_DELIVER, .name = NAME, .count = 5});
    assert_int_equal(stream_batch_add_drop(&r->batch, RIG_STREAM), ERR_OK);
    assert_int_equal(stream_batch_add_maintenance(&r->batch), ERR_OK);
    rig_run(r);
    assert_int_equal(consumer_rows(r), 0);
}

static void operations_cut_short_or_unknown_are_refused(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    struct consumer_config config = worker_config("c", "s.a");
    struct stream_op_batch whole;
    stream_batch_init(&whole);
    for (unsigned kind = 0; kind <= CONSUMER_OP_IMPORT + 1; kind++) {
        struct consumer_op op = {
            .kind = (enum consumer_op_kind)kind, .name = NAME, .config = &config};
        stream_batch_clear(&whole);
        assert_int_equal(consumer_write_batch_op(&whole, RIG_STREAM, &op), ERR_OK);
        struct bytes body = bytes_from(buf_bytes(&whole.body), 7); /* behind the batch's heads */
        size_t cuts = body.len + (kind == 0 || kind > CONSUMER_OP_IMPORT);
        for (size_t len = 0; len < cuts; len++) {
            uint8_t number = (uint8_t)(STREAM_OP_CONSUMER + kind);
            assert_int_equal(
                stream_batch_add_op(&r->batch, number, RIG_STREAM, bytes_of(body.data, len)),
                ERR_OK);
            rig_run(r);
            assert_int_equal(rig_result(r).verdict, CONSUMER_MALFORMED);
        }
    }
    stream_batch_done(&whole);
}

static uint64_t odd_number(struct rnd *rnd)
{
    static const uint64_t odd[] = {0, 1, INT64_MAX, UINT64_MAX, UINT64_MAX - 1, UINT32_MAX};
    return rnd_below(rnd, 3) == 0 ? odd[rnd_below(rnd, 6)] : rnd_below(rnd, 40);
}

static void add_odd_operation(struct rig *r, struct rnd *rnd)
{
    struct consumer_config config = worker_config("c", rnd_below(rnd, 2) == 0 ? "" : "s.* s.a");
    config.start = (enum consumer_deliver_policy)rnd_below(rnd, 6);
    config.acks =
        rnd_below(rnd, 2) == 0 ? config.acks : (enum consumer_ack_policy)rnd_below(rnd, 2);
    config.dead = (enum consumer_dead_letter_mode)rnd_below(rnd, 2);
    config.start_seq = odd_number(rnd);
    config.start_time_ns = odd_number(rnd);
    config.ack_wait_ns = odd_number(rnd);
    config.max_deliver = odd_number(rnd);
    config.max_ack_pending = odd_number(rnd);
    config.key_tokens = rnd_below(rnd, 2) * odd_number(rnd);
    struct consumer_op op = {
        .name = NAME, .config = &config, .letter.subject = BYTES_LITERAL("s.a")};
    op.kind = (enum consumer_op_kind)rnd_range(rnd, CONSUMER_OP_PUT, CONSUMER_OP_IMPORT);
    op.kind =
        op.kind == CONSUMER_OP_DELETE && rnd_below(rnd, 8) > 0 ? CONSUMER_OP_DELIVER : op.kind;
    op.seq = odd_number(rnd);
    op.consumer_seq = rnd_below(rnd, 2) * odd_number(rnd);
    op.delay_ms = odd_number(rnd);
    op.count = (uint32_t)rnd_below(rnd, 20);
    op.bytes = rnd_below(rnd, 2) * odd_number(rnd);
    op.letter.stream = rnd_below(rnd, 3);
    size_t body_at = r->batch.body.len + 7;
    rig_add(r, &op);
    if (rnd_below(rnd, 8) == 0) {
        r->batch.body.data[rnd_range(rnd, body_at, r->batch.body.len - 1)] = (uint8_t)rnd_u64(rnd);
    }
}

static void no_operation_however_odd_stops_the_node(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 150; seed++) {
        struct rig *r = rig_new();
        struct rnd rnd;
        rnd_init(&rnd, seed);
        rig_stream(r, RIG_STREAM,
                   (struct stream_config){.retention = (enum stream_retention)(seed % 3),
                                          .max_messages = seed % 2 * 9});
        for (int entry = 0; entry < 40; entry++) {
            rig_publish(r, entry % 2 == 0 ? "s.a" : "s.b", 1);
            for (int i = 0; i < 8; i++) {
                add_odd_operation(r, &rnd);
            }
            rig_run(r);
            r->now_ms++;
        }
        rig_free(r);
    }
}

static void ten_thousand_consumers_cost_a_publish_no_more_than_one(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    put_worker(r, "c", "s.c.*");
    publish_many(r, "s.c.x", 1);
    publish_many(r, "s.c.x", 10);
    struct rig_cost alone = rig_cost;
    for (int i = 0; i < 10000; i++) {
        char filter[32];
        (void)snprintf(filter, sizeof(filter), "s.%05d.*", i);
        struct consumer_config config = worker_config(filter, filter);
        rig_add(r, &(struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
        if (i % 1000 == 999) {
            rig_run(r);
        }
    }
    publish_many(r, "s.c.x", 10);
    assert_int_equal(rig_cost.reads, alone.reads);
    assert_int_equal(rig_cost.writes, alone.writes);
    assert_int_equal(rig_cost.consumer_writes, 0);
}

static void a_batch_writes_each_row_once(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    put_worker(r, "c", "");
    publish_many(r, "s.a", 1000);
    pull(r, 1000);
    assert_int_equal(rig_cost.consumer_writes, 8 + 1);
    assert_in_range(rig_cost.consumer_bytes, 1, 6500);
    for (uint64_t seq = 1; seq <= 1000; seq++) {
        rig_add(r, &(struct consumer_op){.kind = CONSUMER_OP_ACK, .name = NAME, .seq = seq});
    }
    rig_run(r);
    assert_int_equal(rig_cost.consumer_writes, 8 + 1);
    assert_int_equal(rig_consumer_status(r, NAME).floor.seq, 1000);
}

static void a_paused_consumer_delivers_nothing_until_its_deadline(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    put_worker(r, "c", "");
    publish_many(r, "s.a", 1);
    const struct consumer_op pause = {
        .kind = CONSUMER_OP_PAUSE, .name = NAME, .pause_until_ns = CLK_MS(r->now_ms + 5000)};
    assert_int_equal(rig_do(r, &pause).verdict, CONSUMER_DONE);
    put_worker(r, "c", "s.a"); /* an update keeps the pause */
    expect_pull(r, 1, "");
    r->now_ms += 5000;
    expect_pull(r, 1, "1");
}

static void a_count_cache_does_not_count_a_backlog_twice(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    put_worker(r, "c", "s.*.x");
    publish_many(r, "s.other", 10000);
    publish_many(r, "s.a.x", 10000);
    struct consumer_num_pending_cache tally = {0};
    for (uint64_t round = 1; round <= 3; round++) {
        pull(r, 1);
        apply_ack_op(r, CONSUMER_OP_ACK, 10000 + round);
        publish_many(r, "s.b.x", 2);
        struct consumer consumer = rig_consumer(r, NAME);
        uint64_t count;
        rig_cost.reads = 0;
        assert_int_equal(
            consumer_count_pending(&r->txn, &consumer, consumer.delivered.seq, &tally, &count),
            ERR_OK);
        assert_int_equal(count, 10000 + round);
        assert_true(round == 1 || rig_cost.reads < 12);
    }
}

static void a_count_over_many_subjects_takes_steps_and_ends_in_a_busy_stream(void **state)
{
    enum {
        KEYS = 20000
    };
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.max_per_subject = 1});
    put_worker(r, "c", "s.*.1");
    for (uint32_t i = 1; i <= KEYS; i++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "s.%u.%u", i, i % 2);
        rig_publish(r, subject, 1);
        if (i % 1000 == 0) {
            rig_run(r);
        }
    }
    struct consumer_num_pending_cache tally = {0};
    for (int pass = 0; pass < 2; pass++) {
        uint64_t count = 0;
        uint32_t steps = 0;
        enum err err = ERR_INCOMPLETE;
        for (; err == ERR_INCOMPLETE && steps < 100; steps++) {
            publish_many(r, "s.2.0", 1); /* replaces a message */
            const struct consumer consumer = rig_consumer(r, NAME);
            rig_cost.reads = 0;
            err = consumer_count_pending(&r->txn, &consumer, 0, &tally, &count);
            assert_in_range(rig_cost.reads, 1, STREAM_STEP_ROWS + STREAM_STEP_ROWS / 2);
            assert_in_range(count, KEYS / 2, pass == 0 ? KEYS + 100 : KEYS / 2);
        }
        assert_in_range(steps, 5, 20);
        assert_int_equal(count, KEYS / 2);
    }
}

static void a_consumer_with_few_subjects_does_not_pass_over_the_others(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    put_worker(r, "c", "s.mine.* s.ours.>");
    publish_many(r, "s.other", 10000);
    assert_false(rig_consumer_status(r, NAME).can_deliver);
    publish_many(r, "s.mine.x", 1);
    publish_many(r, "s.other", 10000);
    expect_pull(r, 2, "10001");
    assert_in_range(rig_cost.reads, 1, 30);
    assert_int_equal(rig_consumer(r, NAME).delivered.seq, 20001);
}

enum {
    CROWD = 1000
};

/* The operation for each of "0000", "0001", ..., as one entry. */
static void apply_op_to_all_consumers(struct rig *r, int count, struct consumer_op op,
                                      const char *filters)
{
    for (int i = 0; i < count; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "%04d", i);
        struct consumer_config config = worker_config(name, filters);
        op.name = config.name;
        op.config = &config;
        rig_add(r, &op);
    }
    rig_run(r);
}

static void acks_of_many_consumers_on_one_filter_do_not_check_them_all(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    apply_op_to_all_consumers(r, CROWD, (struct consumer_op){.kind = CONSUMER_OP_PUT}, "s.a");
    publish_many(r, "s.a", 1);
    apply_op_to_all_consumers(r, CROWD,
                              (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = 1}, "");
    apply_op_to_all_consumers(r, CROWD - 1, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 1},
                              "");
    assert_in_range(rig_cost.reads, 1, 20 * CROWD);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 1);
    apply_op_to_all_consumers(r, CROWD, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 1},
                              "");
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 0);
}

static void ticks_finish_what_one_ack_of_all_lets_go(void **state)
{
    struct rig *r = *state;
    struct consumer_config config = worker_config("c", "s.a");
    config.acks = CONSUMER_ACKS_ALL;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    rig_put(r, &config);
    publish_many(r, "s.a", 1000);
    pull(r, 1000);
    config = worker_config("behind", "s.a");
    config.start = CONSUMER_START_SEQUENCE;
    config.start_seq = 901;
    rig_put(r, &config);
    for (int i = 0; i < 200; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "new%d", i);
        config = worker_config(name, "s.a");
        config.start = CONSUMER_START_NEW;
        rig_put(r, &config);
    }
    assert_int_equal(apply_ack_op(r, CONSUMER_OP_ACK, 1000), CONSUMER_DONE);
    assert_in_range(rig_cost.reads, 1, 50000);
    assert_int_equal(rig_consumer_status(r, NAME).ack_pending, 0);
    assert_int_equal(rig_state(r, RIG_STREAM).first, 901);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 100);
}

static void ticks_check_the_interest_that_an_entry_has_no_budget_for(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    apply_op_to_all_consumers(r, CROWD, (struct consumer_op){.kind = CONSUMER_OP_PUT}, "s.*.x");
    for (int i = 1; i <= 300; i++) {
        rig_publish(r, i % 100 == 0 ? "s.a.x" : "s.a.y", 1);
    }
    rig_run(r);
    assert_in_range(rig_cost.reads, 1, 150000);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 3);
    assert_int_equal(rig_state(r, RIG_STREAM).last, 300);
}

static void a_message_without_interest_evicts_nothing(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM,
               (struct stream_config){.retention = STREAM_INTEREST, .max_messages = 2});
    apply_op_to_all_consumers(r, CROWD, (struct consumer_op){.kind = CONSUMER_OP_PUT}, "s.*.x");
    rig_publish(r, "s.a.x", 1);
    publish_many(r, "s.a.y", 150);
    assert_int_equal(rig_state(r, RIG_STREAM).first, 1);
}

static void a_new_worker_is_compared_with_its_neighbours_only(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    for (int i = 0; i < 200; i++) {
        char filter[16];
        (void)snprintf(filter, sizeof(filter), "s.%d.*", i);
        assert_int_equal(put_worker(r, filter, filter), CONSUMER_CREATED);
    }
    assert_in_range(rig_cost.reads, 1, 30);
    assert_int_equal(put_worker(r, "c", "s.7.a"), CONSUMER_QUEUE_OVERLAP);
    assert_int_equal(put_worker(r, "c", "s.7.>"), CONSUMER_QUEUE_OVERLAP);
    assert_int_equal(put_worker(r, "c", "s.x *.199.a"), CONSUMER_QUEUE_OVERLAP);
    assert_int_equal(put_worker(r, "c", "s.7 s.7.a.b *.200.a"), CONSUMER_CREATED);
    assert_int_equal(put_worker(r, "d", "s.200.a"), CONSUMER_QUEUE_OVERLAP);
}

static void costly_pulls_must_be_retried_and_cheap_ones_pass(void **state)
{
    struct rig *r = *state;
    struct consumer_config config = worker_config("c", "");
    config.key_tokens = UINT64_MAX;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    rig_put(r, &config);
    put_worker(r, "cheap", "");
    publish_many(r, "s.a", CONSUMER_HELD_MAX);
    expect_pull(r, 2, "1");
    struct consumer_op op = {.kind = CONSUMER_OP_DELIVER, .name = NAME, .count = 1};
    for (int i = 0; i < 100; i++) {
        rig_add(r, &op);
    }
    op.name = BYTES_LITERAL("cheap");
    rig_add(r, &op);
    rig_run(r);
    assert_int_equal(rig_result(r).value, CONSUMER_STOP_END);
    for (int i = 1; i < 99; i++) {
        (void)rig_result(r);
    }
    assert_int_equal(rig_result(r).value, CONSUMER_STOP_SCAN);
    assert_int_equal(rig_result(r).value, CONSUMER_STOP_COUNT);
}

static void subjects_that_all_need_a_search_for_their_oldest_take_turns(void **state)
{
    struct rig *r = *state;
    uint64_t most_reads = 0;
    rig_stream(r, RIG_STREAM, (struct stream_config){.max_per_subject = 70});
    for (int round = 0; round < 140; round++) {
        for (int i = 0; i < 500; i++) {
            char subject[16];
            (void)snprintf(subject, sizeof(subject), "s.%d", i);
            rig_publish(r, subject, 1);
        }
        rig_run(r);
        most_reads = rig_cost.reads > most_reads ? rig_cost.reads : most_reads;
    }
    assert_in_range(most_reads, 1, 30000);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 70 * 500);
    assert_int_equal(rig_state(r, RIG_STREAM).first, 70 * 500 + 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(create_and_update_mean_what_they_say),
        RIG_TEST(a_gap_is_passed_from_inside_and_with_the_same_filters),
        RIG_TEST(an_operation_for_a_deleted_consumer_spares_its_namesake),
        RIG_TEST(a_work_queue_gives_a_subject_to_one_consumer),
        RIG_TEST(the_ack_floor_follows_the_oldest_message_in_flight),
        RIG_TEST(a_start_by_time_begins_with_the_first_that_is_not_older),
        RIG_TEST(back_off_spaces_deliveries_until_the_last),
        RIG_TEST(a_full_dead_letter_stream_loses_no_message),
        RIG_TEST(a_busy_key_holds_up_its_own_messages_only),
        RIG_TEST(the_position_can_be_set_until_the_first_delivery),
        RIG_TEST(nothing_is_left_of_deleted_consumers_and_streams),
        RIG_TEST(operations_cut_short_or_unknown_are_refused),
        cmocka_unit_test(no_operation_however_odd_stops_the_node),
        RIG_TEST(ten_thousand_consumers_cost_a_publish_no_more_than_one),
        RIG_TEST(a_consumer_with_few_subjects_does_not_pass_over_the_others),
        RIG_TEST(a_batch_writes_each_row_once),
        RIG_TEST(a_paused_consumer_delivers_nothing_until_its_deadline),
        RIG_TEST(a_count_cache_does_not_count_a_backlog_twice),
        RIG_TEST(a_count_over_many_subjects_takes_steps_and_ends_in_a_busy_stream),
        RIG_TEST(acks_of_many_consumers_on_one_filter_do_not_check_them_all),
        RIG_TEST(ticks_finish_what_one_ack_of_all_lets_go),
        RIG_TEST(ticks_check_the_interest_that_an_entry_has_no_budget_for),
        RIG_TEST(a_message_without_interest_evicts_nothing),
        RIG_TEST(a_new_worker_is_compared_with_its_neighbours_only),
        RIG_TEST(costly_pulls_must_be_retried_and_cheap_ones_pass),
        RIG_TEST(subjects_that_all_need_a_search_for_their_oldest_take_turns),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
