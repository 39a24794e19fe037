/* core/stream and core/consumer: what one entry may cost, in rows, and what all may weigh. */
#include "consumer_rig.h"

#include <stdio.h>

#define NAME BYTES_LITERAL("c")

enum {
    FAR = 12000,        /* ranges */
    SEARCH_READS = 9000 /* of an entry, at most */
};

static struct consumer_config worker_config(const char *name, const char *filters)
{
    return (struct consumer_config){.name = bytes_of_str(name),
                                    .filters = bytes_of_str(filters),
                                    .is_durable = true,
                                    .acks = CONSUMER_ACKS_EXPLICIT};
}

static void add_put(struct rig *r, const struct consumer_config *config)
{
    rig_add(r, &(struct consumer_op){.kind = CONSUMER_OP_PUT, .config = config});
}

/* As rig_run; what is to come again is the next batch. Returns how many that are. */
static uint32_t run_step(struct rig *r, uint64_t reads_max)
{
    struct stream_op_batch ran = r->batch;
    stream_batch_init(&r->batch);
    assert_int_equal(buf_append(&r->batch.body, buf_bytes(&ran.body)), ERR_OK);
    rig_run(r);
    assert_in_range(rig_cost.reads, 1, reads_max);
    for (struct reader all = stream_batch_reader(&ran); reader_left(&all) > 0;) {
        struct stream_operation operation = stream_operation_read(&all);
        struct stream_op_result result = rig_stream_result(r);
        assert_true(!result.again ||
                    stream_batch_add_continuation(&r->batch, &operation, &result) == ERR_OK);
    }
    stream_batch_done(&ran);
    return r->batch.count;
}

static void run_steps(struct rig *r, uint64_t reads_max)
{
    for (int steps = 0; run_step(r, reads_max) > 0; steps++) {
        assert_true(steps < 100);
    }
}

/* Each message in a range of its own. */
static void publish_apart(struct rig *r, const char *subject, uint64_t count)
{
    uint64_t last = rig_state(r, RIG_STREAM).last;
    for (uint64_t i = 1; i <= count; i++) {
        struct stream_publish publish = {.message.subject = bytes_of_str(subject),
                                         .copy_sequence = last + i * STREAM_RANGE};
        assert_int_equal(stream_batch_add_publish(&r->batch, RIG_STREAM, &publish), ERR_OK);
        if (i % 4000 == 0 || i == count) {
            rig_run(r);
        }
    }
}

static void publish_subjects(struct rig *r, uint32_t count, uint32_t subjects)
{
    for (uint32_t i = 1; i <= count; i++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "s.%05u.x", i % subjects);
        rig_publish(r, subject, 1);
        if (i % 4000 == 0 || i == count) {
            rig_run(r);
        }
    }
}

static struct stream_subject_info subject_of(struct rig *r, const char *name)
{
    struct stream stream = rig_state(r, RIG_STREAM);
    struct stream_subject_info subject = {.last = 0};
    assert_int_equal(stream_subject_get(&r->txn, &stream, bytes_of_str(name), &subject), ERR_OK);
    return subject;
}

/* Two messages of "s.a", those of others, and its last one, which is returned. */
static uint64_t publish_far_last(struct rig *r)
{
    publish_apart(r, "s.a", 2);
    publish_apart(r, "s.b", FAR);
    publish_apart(r, "s.a", 1);
    return rig_state(r, RIG_STREAM).last;
}

static void the_message_before_a_deleted_last_is_searched_in_steps_and_once(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    uint64_t last = publish_far_last(r);
    assert_int_equal(stream_batch_add_delete_msg(&r->batch, RIG_STREAM, last), ERR_OK);
    assert_int_equal(run_step(r, SEARCH_READS), 1);
    assert_int_equal(subject_of(r, "s.a").last, last);
    run_steps(r, SEARCH_READS);
    assert_int_equal(subject_of(r, "s.a").last, 2 * STREAM_RANGE);

    publish_apart(r, "s.a", 2);
    assert_int_equal(stream_batch_add_delete_msg(&r->batch, RIG_STREAM, last + 2 * STREAM_RANGE),
                     ERR_OK);
    assert_int_equal(stream_batch_add_delete_msg(&r->batch, RIG_STREAM, last + STREAM_RANGE),
                     ERR_OK);
    assert_int_equal(run_step(r, 100), 0);
    assert_int_equal(subject_of(r, "s.a").last, 2 * STREAM_RANGE);
}

static void ack_far_last(struct rig *r, enum stream_retention retention)
{
    struct consumer_config config = worker_config("c", "s.a");
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = retention});
    rig_put(r, &config);
    uint64_t last = publish_far_last(r);
    while (rig_consumer_status(r, NAME).ack_pending < 3) {
        rig_do(r, &(struct consumer_op){.kind = CONSUMER_OP_DELIVER, .name = NAME, .count = 3});
    }
    rig_add(r, &(struct consumer_op){.kind = CONSUMER_OP_ACK, .name = NAME, .seq = last});
    run_steps(r, SEARCH_READS);
    assert_int_equal(rig_consumer_status(r, NAME).ack_pending, 2);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, FAR + 2);
    assert_int_equal(subject_of(r, "s.a").last, 2 * STREAM_RANGE);
}

static void an_ack_in_a_work_queue_comes_again_for_that_search(void **state)
{
    ack_far_last(*state, STREAM_WORK_QUEUE);
}

static void under_interest_ticks_do_that_search(void **state)
{
    ack_far_last(*state, STREAM_INTEREST);
}

static void the_oldest_of_a_subject_is_searched_by_ticks(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_far_last(r);
    publish_apart(r, "s.a", FAR);
    rig_stream(r, RIG_STREAM, (struct stream_config){.max_per_subject = FAR});
    assert_in_range(rig_cost.reads, 1, SEARCH_READS);
    assert_int_equal(rig_state(r, RIG_STREAM).messages, 2 * FAR);
    assert_true(subject_of(r, "s.a").first > (uint64_t)(FAR + 3) * STREAM_RANGE);
}

static void purges_share_the_time_of_an_entry(void **state)
{
    struct rig *r = *state;
    const struct stream_purge_options purge = {.filter = BYTES_LITERAL("s.*.y")};
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_apart(r, "s.a", 200);
    for (int i = 0; i < 200; i++) {
        assert_int_equal(stream_batch_add_purge(&r->batch, RIG_STREAM, &purge), ERR_OK);
    }
    run_steps(r, SEARCH_READS);
}

static void a_start_at_the_last_is_searched_in_steps_and_misses_nothing(void **state)
{
    struct rig *r = *state;
    struct consumer_config configs[] = {worker_config("c", "s.*.y s.*.x"),
                                        worker_config("none", "s.*.z")};
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_subjects(r, 9000, 10000);
    rig_publish(r, "s.other", 1);
    for (size_t i = 0; i < 2; i++) {
        configs[i].start = CONSUMER_START_LAST;
        add_put(r, &configs[i]);
    }
    assert_int_equal(run_step(r, 2 * SEARCH_READS), 2);
    rig_publish(r, "s.0.z", 1);
    assert_int_equal(run_step(r, 2 * SEARCH_READS), 1);
    run_steps(r, SEARCH_READS);
    assert_int_equal(rig_consumer(r, NAME).delivered.seq, 8999);
    assert_int_equal(rig_consumer(r, configs[1].name).delivered.seq, 9001);
}

static void a_get_of_the_last_ends_though_that_is_replaced_between_all_steps(void **state)
{
    struct rig *r = *state;
    struct stream_last_message_search search = {.found = 0};
    struct stream_msg_meta item;
    enum err err = ERR_INCOMPLETE;
    rig_stream(r, RIG_STREAM, (struct stream_config){.max_per_subject = 1});
    publish_subjects(r, 15, 100);
    for (int step = 0; step < 2; step++) {
        assert_int_equal(err, ERR_INCOMPLETE);
        publish_subjects(r, 1, 1);
        struct stream stream = rig_state(r, RIG_STREAM);
        search.rows = 10;
        err = stream_get_last_msg(&r->txn, &stream, BYTES_LITERAL("s.*.x"), &search, &item);
    }
    assert_int_equal(err, ERR_OK);
    assert_int_equal(item.sequence, 17);
}

static void costly_consumers_are_made_by_several_entries(void **state)
{
    struct rig *r = *state;
    uint64_t total = 0;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_subjects(r, 2000, 1000);
    for (int i = 0; i < 30; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "%d", i);
        struct consumer_config config = worker_config(name, "s.*.x");
        config.start = CONSUMER_START_LAST_PER_SUBJECT;
        add_put(r, &config);
    }
    run_steps(r, 40000);
    assert_int_equal(consumer_count_in_stream(&r->txn, RIG_STREAM, &total), ERR_OK);
    assert_int_equal(total, 30);
}

static uint64_t count_of(struct rig *r, struct stream_message_filter choice, uint64_t reads_max)
{
    struct stream stream = rig_state(r, RIG_STREAM);
    uint64_t count = 0;
    rig_cost.reads = 0;
    assert_int_equal(stream_count_messages(&r->txn, &stream, &choice, &count), ERR_OK);
    assert_in_range(rig_cost.reads, 1, reads_max);
    return count;
}

static void a_count_reads_each_subject_once_and_no_row_for_a_message(void **state)
{
    struct rig *r = *state;
    struct stream_message_filter choice = {.filters = BYTES_LITERAL("s.*.x"), .from = 2501};
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    publish_subjects(r, 12000, 1000);
    assert_int_equal(count_of(r, choice, 1030), 9500);
    choice.from = 9501;
    assert_int_equal(count_of(r, choice, 1030), 2500);
    /* A watch of a bucket in which ten keys have been put since it began. */
    assert_int_equal(count_of(r, (struct stream_message_filter){.lasts_to = 11990}, 1030), 1000);
}

static enum err count_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    ++*(size_t *)context;
    return ERR_OK;
}

static void acks_of_all_leave_their_pages_to_ticks(void **state)
{
    struct rig *r = *state;
    const char *const names[] = {"a", "b", "c", "d"};
    size_t rows = 0;
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_INTEREST});
    for (size_t i = 0; i < 4; i++) {
        struct consumer_config config = worker_config(names[i], "");
        config.acks = CONSUMER_ACKS_ALL;
        rig_put(r, &config);
    }
    publish_subjects(r, 8000, 1);
    for (size_t i = 0; i < (size_t)4 * 8; i++) {
        rig_do(r, &(struct consumer_op){.kind = CONSUMER_OP_DELIVER,
                                        .name = bytes_of_str(names[i % 4]),
                                        .count = 1000});
    }
    for (size_t i = 0; i < 4; i++) {
        rig_add(r, &(struct consumer_op){
                       .kind = CONSUMER_OP_ACK, .name = bytes_of_str(names[i]), .seq = 7900 + i});
    }
    rig_run(r);
    assert_in_range(rig_cost.consumer_writes, 1, 80);
    for (size_t i = 0; i < 4; i++) {
        struct consumer_ack_pending_status status = rig_consumer_status(r, bytes_of_str(names[i]));
        assert_int_equal(rig_result(r).verdict, CONSUMER_DONE);
        assert_int_equal(status.ack_pending, 100 - i);
        assert_int_equal(status.floor.seq, 7900 + i);
    }
    assert_int_equal(rig_state(r, RIG_STREAM).first, 7901);
    assert_int_equal(table_each(&r->txn, TABLE_CONSUMERS, (struct bytes){0}, count_row, &rows),
                     ERR_OK);
    assert_int_equal(rows, 1 + 4 * 5); /* state, configuration, filter and two pages */
}

/* With so many filters: the head, and a number. */
static enum consumer_result_code put_many(struct rig *r, const char *name, const char *head,
                                          int from, int count)
{
    struct buf filters;
    struct consumer_config config = worker_config(name, "");
    buf_init(&filters, STREAM_SUBJECTS_BYTES);
    for (int i = 0; i < count; i++) {
        assert_int_equal(buf_printf(&filters, "%s%s.%d", i > 0 ? " " : "", head, from + i), ERR_OK);
    }
    config.filters = buf_bytes(&filters);
    enum consumer_result_code verdict = rig_put(r, &config).verdict;
    buf_done(&filters);
    return verdict;
}

static void a_worker_is_compared_with_a_limited_number_of_filters(void **state)
{
    struct rig *r = *state;
    const char *const names[] = {"a", "b", "c", "d"};
    rig_stream(r, RIG_STREAM, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    for (int i = 0; i < 4; i++) {
        assert_int_equal(put_many(r, names[i], "s.a", 256 * i, 256), CONSUMER_CREATED);
    }
    assert_int_equal(put_many(r, "e", "s.*", 2000, 256), CONSUMER_QUEUE_CROWDED);
    assert_in_range(rig_cost.reads, 1, STREAM_COMPARED_MAX + 2000);
    assert_int_equal(put_many(r, "e", "s.*", 2000, 2), CONSUMER_CREATED);
}

static void publishes_that_check_every_consumer_are_eventually_rejected(void **state)
{
    struct rig *r = *state;
    struct stream_op_result result = {.error = 0};
    rig_stream(r, RIG_STREAM,
               (struct stream_config){.retention = STREAM_INTEREST, .max_messages = 2});
    put_many(r, "c", "s.*", 0, 256);
    publish_subjects(r, 2100, 1);
    while (stream_result_next(&r->results, &result)) {
    }
    assert_int_equal(result.error, STREAM_E_UNAVAILABLE);
    assert_in_range(rig_state(r, RIG_STREAM).last, 1000, 2000);
}

/* Returns how many there is room for. */
static int fill_with_heavy_consumers(struct rig *r, const char *head)
{
    for (int count = 0;; count++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "%02d", count);
        enum consumer_result_code verdict = put_many(r, name, head, 0, 16);
        if (verdict == CONSUMER_TOO_HEAVY) {
            return count;
        }
        assert_true(count < 50 && (verdict == CONSUMER_CREATED || verdict == CONSUMER_DONE));
    }
}

static void the_consumers_of_a_group_are_bounded_in_bytes(void **state)
{
    struct rig *r = *state;
    char head[4000] = "s";
    for (size_t at = 1; at + 2 < sizeof(head); at += 2) {
        memcpy(head + at, ".a", 2);
    }
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    assert_int_equal(put_many(r, "c", "s", 0, 1), CONSUMER_CREATED);
    assert_int_equal(fill_with_heavy_consumers(r, head), 35);
    assert_int_equal(put_many(r, "c", head, 0, 16), CONSUMER_TOO_HEAVY);
    rig_do(r, &(struct consumer_op){.kind = CONSUMER_OP_DELETE, .name = BYTES_LITERAL("00")});
    assert_int_equal(put_many(r, "c", head, 0, 16), CONSUMER_DONE);

    assert_int_equal(stream_batch_add_drop(&r->batch, RIG_STREAM), ERR_OK);
    rig_run(r);
    r->now_ms += 2 * 60 * 60 * 1000;
    assert_int_equal(stream_batch_add_maintenance(&r->batch), ERR_OK);
    rig_run(r);
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    assert_int_equal(fill_with_heavy_consumers(r, head), 35);
}

/* Tests the limit CONSUMER_PER_STREAM_MAX. */
static void a_stream_has_a_limited_number_of_consumers(void **state)
{
    struct rig *r = *state;
    char name[16];
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    for (int i = 1; i < CONSUMER_PER_STREAM_MAX; i++) {
        (void)snprintf(name, sizeof(name), "%06d", i);
        const struct consumer_config config = worker_config(name, "");
        add_put(r, &config);
        if (i % 100 == 0 || i == CONSUMER_PER_STREAM_MAX - 1) {
            run_steps(r, UINT32_MAX);
        }
    }
    assert_int_equal(put_many(r, "last", "s", 0, 1), CONSUMER_CREATED);
    assert_int_equal(put_many(r, "more", "s", 0, 1), CONSUMER_TOO_MANY);
}

/* Tests the limit CONSUMER_PENDING_MAX. */
static void unacknowledged_messages_are_limited_without_max_ack_pending(void **state)
{
    struct rig *r = *state;
    const struct consumer_config config = {
        .name = NAME, .acks = CONSUMER_ACKS_EXPLICIT, .ack_wait_ns = CLK_S(3600)};
    struct consumer_op pull = {
        .kind = CONSUMER_OP_DELIVER, .name = NAME, .count = CONSUMER_BATCH_MAX};
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    (void)rig_do(r, &(struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    publish_subjects(r, CONSUMER_PENDING_MAX + 1, 1);
    for (int i = 0; i < CONSUMER_PENDING_MAX / CONSUMER_BATCH_MAX; i++) {
        if (i == CONSUMER_PENDING_LEVEL_3 / CONSUMER_BATCH_MAX) {
            assert_int_equal(rig_do(r, &pull).value, CONSUMER_STOP_PENDING);
            pull.is_level_4 = true;
        }
        assert_int_equal(rig_do(r, &pull).value, CONSUMER_STOP_COUNT);
    }
    assert_int_equal(rig_do(r, &pull).value, CONSUMER_STOP_PENDING);
    assert_int_equal(rig_consumer_status(r, NAME).ack_pending, CONSUMER_PENDING_MAX);
    r->now_ms += 7200000;
    assert_int_equal(rig_do(r, &pull).value, CONSUMER_STOP_COUNT);
    assert_int_equal(rig_consumer_status(r, NAME).ack_pending, CONSUMER_PENDING_MAX);
}

static enum err count_level_4_row(void *context, struct bytes key, struct bytes value)
{
    *(int *)context += consumer_row_needs_level_4(TABLE_CONSUMERS, key, value);
    return ERR_OK;
}

static void only_a_consumer_with_long_lists_needs_level_4_to_be_restored(void **state)
{
    struct rig *r = *state;
    rig_stream(r, RIG_STREAM, (struct stream_config){0});
    for (int more = 0; more < 2; more++) {
        int rows = 0;
        struct consumer_config config = worker_config("backoff", "");
        config.backoff_count = (uint32_t)(CONSUMER_BACKOFF_LEVEL_3 + more);
        (void)rig_put(r, &config);
        (void)put_many(r, "filters", "s", 0, CONSUMER_FILTERS_LEVEL_3 + more);
        assert_int_equal(
            table_each(&r->txn, TABLE_CONSUMERS, (struct bytes){0}, count_level_4_row, &rows),
            ERR_OK);
        assert_int_equal(rows, 2 * more);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(the_message_before_a_deleted_last_is_searched_in_steps_and_once),
        RIG_TEST(an_ack_in_a_work_queue_comes_again_for_that_search),
        RIG_TEST(under_interest_ticks_do_that_search),
        RIG_TEST(the_oldest_of_a_subject_is_searched_by_ticks),
        RIG_TEST(purges_share_the_time_of_an_entry),
        RIG_TEST(a_start_at_the_last_is_searched_in_steps_and_misses_nothing),
        RIG_TEST(a_get_of_the_last_ends_though_that_is_replaced_between_all_steps),
        RIG_TEST(costly_consumers_are_made_by_several_entries),
        RIG_TEST(a_count_reads_each_subject_once_and_no_row_for_a_message),
        RIG_TEST(acks_of_all_leave_their_pages_to_ticks),
        RIG_TEST(a_worker_is_compared_with_a_limited_number_of_filters),
        RIG_TEST(publishes_that_check_every_consumer_are_eventually_rejected),
        RIG_TEST(the_consumers_of_a_group_are_bounded_in_bytes),
        RIG_TEST(a_stream_has_a_limited_number_of_consumers),
        RIG_TEST(unacknowledged_messages_are_limited_without_max_ack_pending),
        RIG_TEST(only_a_consumer_with_long_lists_needs_level_4_to_be_restored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
