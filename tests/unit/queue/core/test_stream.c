/* Tests of core/stream that test_stream_model.c cannot make: the directory, refusals, work that
 * takes more than one entry, copies, restores, and the bytes. */
#include "stream/stream.h"

#include "app_machine/app_machine.h"
#include "consumer/consumer.h"
#include "restore/restore.h"
#include "restore/restore_rows.h"
#include "stream/stream_origin.h"
#include "stream_test.h"

#include <stdio.h>

enum {
    ID = STREAM_TEST_ID,
    OTHER = ID + 1,
    MANY = 60000 /* messages: more than one entry takes away */
};

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

static void assert_refused(struct stream_op_result result, uint16_t error, const char *text)
{
    char got[300] = "";
    assert_int_equal(bytes_to_cstr(result.more, got, sizeof(got)), ERR_OK);
    assert_string_equal(got, text);
    assert_int_equal(result.error, error);
}

/* ---- the directory --------------------------------------------------------------------------- */

static struct stream_op_result run_directory_command(struct world *w, uint16_t kind,
                                                     enum err encoded)
{
    struct stream_op_result result = {.error = 0};
    assert_int_equal(encoded, ERR_OK);
    assert_int_equal(world_run(w, kind), ERR_OK);
    struct reader reply = reader_of(w->result.reply);
    assert_true(stream_result_next(&reply, &result));
    return result;
}

static struct stream_op_result create(struct world *w, struct stream_config config)
{
    return run_directory_command(w, STREAM_CMD_CREATE, stream_create_encode(&config, 2, &w->body));
}

static struct stream_op_result create_on(struct world *w, const char *name, const char *subjects)
{
    return create(w, (struct stream_config){.name = str(name), .subjects = str(subjects)});
}

static struct stream_op_result update(struct world *w, struct stream_config config)
{
    return run_directory_command(w, STREAM_CMD_UPDATE, stream_update_encode(&config, &w->body));
}

static struct stream_op_result mark_deleting(struct world *w, const char *name)
{
    return run_directory_command(w, STREAM_CMD_DELETE, stream_delete_encode(str(name), &w->body));
}

static struct stream_op_result remove_dir_entry(struct world *w, const char *name, uint64_t id)
{
    return run_directory_command(w, STREAM_CMD_FORGET,
                                 stream_remove_entry_encode(str(name), id, &w->body));
}

static struct stream_dir_entry entry_of(struct world *w, const char *name)
{
    struct stream_dir_entry entry = {.id = 0};
    assert_int_equal(stream_directory_get(&w->txn, str(name), &entry), ERR_OK);
    return entry;
}

static uint32_t entries_in(struct world *w, uint32_t group)
{
    uint32_t count = 0;
    assert_int_equal(stream_directory_count(&w->txn, group, &count), ERR_OK);
    return count;
}

static void a_stream_is_created_once_and_its_id_never_comes_back(void **state)
{
    struct world *w = *state;
    assert_int_equal(create_on(w, "A", "").error, STREAM_E_UNAVAILABLE);
    assert_int_equal(stream_test_group(w), 2);
    assert_true(create_on(w, "A", "").flag);
    assert_int_equal(world_changes_of(w, TABLE_STREAM_NAMES, str("A")), 1);
    struct stream_dir_entry entry = entry_of(w, "A");
    assert_true(bytes_eq_str(entry.config.subjects, "A"));
    assert_int_equal(entry.config.duplicate_window_ns, CLK_S(120));
    struct stream_op_result again = create_on(w, "A", "A");
    assert_true(again.error == 0 && !again.flag && again.value == entry.id);
    assert_int_equal(create_on(w, "A", "b").error, STREAM_E_NAME_IN_USE);
    assert_int_equal(remove_dir_entry(w, "A", entry.id).error, STREAM_E_GENERAL);

    assert_true(mark_deleting(w, "A").flag);
    assert_false(mark_deleting(w, "A").flag);
    assert_int_equal(create_on(w, "A", "").error, STREAM_E_UNAVAILABLE);
    assert_true(create_on(w, "B", "A").flag);
    assert_int_equal(entries_in(w, 2), 2);
    assert_int_equal(remove_dir_entry(w, "A", entry.id).error, 0);
    assert_int_equal(entries_in(w, 0), 1);
    assert_int_equal(mark_deleting(w, "A").error, STREAM_E_NOT_FOUND);
    assert_true(create_on(w, "A", "a").value > entry.id);
    assert_int_equal(remove_dir_entry(w, "A", entry.id).error, 0);
    assert_false(entry_of(w, "A").deleting);
}

static void no_two_streams_take_one_subject(void **state)
{
    static const char *const rivals[] = {">",     "*.*.*", "a.>",   "a.b.c", "a.*.c", "x.k.z",
                                         "x.*.*", "t.u.v", "t.u.*", "k.end", "k.*",   "q a.b.c"};
    struct world *w = *state;
    (void)stream_test_group(w);
    assert_true(create_on(w, "A", "a.b.c x.*.z t.u.> *.end").flag);
    for (size_t i = 0; i < sizeof(rivals) / sizeof(rivals[0]); i++) {
        assert_int_equal(create_on(w, "B", rivals[i]).error, STREAM_E_OVERLAP);
    }
    assert_true(create_on(w, "B", "a.b a.b.cc a.b.c.> x.*.y t").flag);
    assert_int_equal(
        update(w, (struct stream_config){.name = str("A"), .subjects = str("t")}).error,
        STREAM_E_OVERLAP);
    assert_true(update(w, (struct stream_config){.name = str("A"), .subjects = str("t.u")}).flag);
    assert_true(create_on(w, "C", "a.b.c").flag);
    assert_int_equal(create_on(w, "D", "*.u").error, STREAM_E_OVERLAP);
}

/* With so many subjects: the name, a number, and the tail; an update if there is such a stream. */
static struct stream_op_result put_many(struct world *w, const char *name, int count,
                                        const char *tail)
{
    struct buf list;
    struct stream_dir_entry entry;
    buf_init(&list, STREAM_SUBJECTS_BYTES);
    for (int i = 0; i < count; i++) {
        assert_int_equal(buf_printf(&list, "%s%s.%d%s", i > 0 ? " " : "", name, i, tail), ERR_OK);
    }
    struct stream_config config = {.name = str(name), .subjects = buf_bytes(&list)};
    bool is_there = stream_directory_get(&w->txn, config.name, &entry) == ERR_OK;
    struct stream_op_result result = is_there ? update(w, config) : create(w, config);
    buf_done(&list);
    return result;
}

/* Tests the limit STREAM_COUNT_MAX. */
static void a_cluster_has_a_limited_number_of_streams(void **state)
{
    struct world *w = *state;
    (void)stream_test_group(w);
    for (int i = 0; i < STREAM_COUNT_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "S%05d", i);
        assert_true(create_on(w, name, name).flag);
    }
    assert_int_equal(create_on(w, "more", "more").error, STREAM_E_STREAMS_LIMIT);
}

static void all_streams_together_are_bounded_in_bytes(void **state)
{
    struct world *w = *state;
    char tail[4000] = ".*";
    for (size_t at = 2; at + 2 < sizeof(tail); at += 2) {
        memcpy(tail + at, ".a", 2);
    }
    (void)stream_test_group(w);
    for (int i = 0; i < 35; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "S%d", i);
        assert_true(put_many(w, name, 16, tail).flag);
    }
    assert_refused(put_many(w, "T", 16, tail), STREAM_E_MEMORY,
                   "insufficient memory resources available");
    assert_true(put_many(w, "T", 1, "").flag);
    assert_int_equal(put_many(w, "T", 16, tail).error, STREAM_E_MEMORY);
    assert_int_equal(remove_dir_entry(w, "S0", mark_deleting(w, "S0").value).error, 0);
    assert_true(put_many(w, "T", 16, tail).flag);
}

static void a_stream_is_compared_with_a_limited_number_of_subjects(void **state)
{
    struct world *w = *state;
    struct buf list;
    (void)stream_test_group(w);
    assert_true(put_many(w, "A", 600, "").flag);
    buf_init(&list, STREAM_SUBJECTS_BYTES);
    for (int i = 0; i < 500; i++) {
        assert_int_equal(buf_printf(&list, "%sA.*.%d", i > 0 ? " " : "", i), ERR_OK);
    }
    struct stream_config config = {.name = str("B"), .subjects = buf_bytes(&list)};
    assert_int_equal(create(w, config).error, STREAM_E_RESOURCES);

    assert_int_equal(remove_dir_entry(w, "A", mark_deleting(w, "A").value).error, 0);
    assert_int_equal(buf_printf(&list, " A.*.x"), ERR_OK);
    config.subjects = buf_bytes(&list);
    assert_true(create(w, config).flag);
    config.max_messages = 1; /* its own subjects are not compared again */
    assert_true(update(w, config).flag);
    buf_done(&list);
}

static void invalid_configurations_get_the_errors_that_clients_expect(void **state)
{
    struct world *w = *state;

    const struct {
        struct stream_config config;
        const char *text;
    } cases[] = {
        {{.subjects = str("b b")}, "duplicate subjects detected"},
        {{.subjects = str("b.* b.c")}, "subject \"b.*\" overlaps with \"b.c\""},
        {{.subjects = str("$JS.API.x")}, "subjects overlap with jetstream api"},
        {{.subjects = str("b..")}, "invalid subject"},
        {{.max_age_ns = 1000}, "max age needs to be >= 100ms"},
        {{.max_age_ns = CLK_S(1), .duplicate_window_ns = CLK_S(2)},
         "duplicates window can not be larger then max age"},
        {{.sealed = true}, "stream configuration for create can not be sealed"},
        {{.replicas = 6}, "maximum replicas is 5"},
        {{.deny_purge = true, .allow_rollup = true}, "roll-ups require the purge permission"},
        {{.first_sequence = UINT64_MAX}, "first sequence is too high"},
    };

    (void)stream_test_group(w);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct stream_config config = cases[i].config;
        config.name = str("B");
        assert_refused(create(w, config), STREAM_E_CONFIG, cases[i].text);
    }
    assert_int_equal(create_on(w, "a.b", "c").error, STREAM_E_CONFIG);
    assert_int_equal(create_on(w, "", "c").error, STREAM_E_CONFIG);
    assert_int_equal(entries_in(w, 0), 0);
}

static void a_sealed_stream_cannot_be_unsealed(void **state)
{
    struct world *w = *state;
    struct stream_config config = {.name = str("A"), .max_age_ns = CLK_S(5)};
    (void)stream_test_group(w);
    assert_true(create(w, config).flag);
    assert_false(update(w, config).flag);
    config.retention = STREAM_INTEREST;
    assert_int_equal(update(w, config).error, STREAM_E_CONFIG);
    config.retention = STREAM_LIMITS;
    config.sealed = true;
    assert_true(update(w, config).flag);
    struct stream_dir_entry entry = entry_of(w, "A");
    assert_true(entry.version > 1 && entry.config.max_age_ns == 0 && entry.config.deny_purge);
    config.max_messages = 1;
    assert_int_equal(update(w, config).error, STREAM_E_CONFIG);
    config.sealed = false;
    assert_refused(update(w, config), STREAM_E_CONFIG,
                   "stream configuration update can not unseal a sealed stream");
}

static void a_stream_and_its_dead_letters_get_one_group(void **state)
{
    struct world *w = *state;
    const struct stream_config stream = {.name = str("A")};
    const struct stream_config dead = {.name = str("A-dead")};
    (void)stream_test_group(w);
    uint32_t other = stream_test_group(w);
    uint64_t id = create(w, stream).value;
    assert_true(
        run_directory_command(w, STREAM_CMD_CREATE, stream_create_encode(&dead, other, &w->body))
            .flag);
    assert_true(mark_deleting(w, "A").flag);
    (void)remove_dir_entry(w, "A", id);
    assert_true(
        run_directory_command(w, STREAM_CMD_CREATE, stream_create_encode(&stream, other, &w->body))
            .flag);
    assert_int_equal(entries_in(w, 2), 2);
    assert_true(mark_deleting(w, "A").flag && mark_deleting(w, "A-dead").flag);
    (void)remove_dir_entry(w, "A", entry_of(w, "A").id);
    assert_true(
        run_directory_command(w, STREAM_CMD_CREATE, stream_create_encode(&stream, other, &w->body))
            .flag);
    assert_int_equal(entry_of(w, "A").group, other);
}

/* ---- operations ------------------------------------------------------------------------------ */

static struct stream_publish publish_on_subject(const char *subject)
{
    return (struct stream_publish){.message = {.subject = str(subject), .data = str("data")}};
}

static struct stream_op_result publish_with(struct world *w, const char *name, const char *value)
{
    struct stream_publish publish = publish_on_subject("s.0");
    stream_publish_parse_header(&publish, str(name), str(value));
    return stream_test_publish(w, ID, &publish);
}

static struct stream_op_result erase(struct world *w, uint64_t sequence)
{
    struct stream_op_batch batch;
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_delete_msg(&batch, ID, sequence), ERR_OK);
    return stream_test_run_one_op(w, &batch);
}

/* To its end; *ret_steps may be NULL. */
static struct stream_op_result purge(struct world *w, struct stream_purge_options what,
                                     uint32_t *ret_steps)
{
    struct stream_op_batch batch;
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_purge(&batch, ID, &what), ERR_OK);
    for (uint32_t steps = 1;; steps++) {
        struct stream_op_result result = stream_test_run_one_op(w, &batch);
        if (!result.again) {
            *(ret_steps != NULL ? ret_steps : &steps) = steps;
            return result;
        }
        stream_batch_init(&batch);
        assert_int_equal(stream_batch_add_op(&batch, STREAM_OP_PURGE, ID, result.more), ERR_OK);
    }
}

static void headers_are_conditions(void **state)
{
    struct world *w = *state;
    assert_int_equal(publish_with(w, "A", "b").error, STREAM_E_NOT_FOUND);
    stream_test_configure(w, ID, (struct stream_config){.first_sequence = 10});
    assert_int_equal(publish_with(w, "Nats-Msg-Id", "one").value, 10);
    assert_true(publish_with(w, "Nats-Msg-Id", "one").flag);
    assert_int_equal(w->change_count, 0);
    assert_refused(publish_with(w, "Nats-Expected-Last-Msg-Id", "two"), STREAM_E_WRONG_MSG_ID,
                   "wrong last msg ID: one");
    assert_refused(publish_with(w, "Nats-Expected-Stream", "T"), STREAM_E_WRONG_STREAM,
                   "expected stream does not match");
    assert_refused(publish_with(w, "Nats-Expected-Last-Sequence", "ten"), STREAM_E_WRONG_SEQUENCE,
                   "wrong last sequence: 10");
    assert_refused(publish_with(w, "Nats-Expected-Last-Subject-Sequence", "0"),
                   STREAM_E_WRONG_SEQUENCE, "wrong last sequence: 10");
    assert_refused(publish_with(w, "Nats-Rollup", "sub"), STREAM_E_ROLLUP_FAILED,
                   "rollup not permitted");
    assert_int_equal(publish_with(w, "Nats-Expected-Stream", "S").value, 11);
    stream_test_configure(w, ID, (struct stream_config){.allow_rollup = true});
    assert_int_equal(publish_with(w, "Nats-Rollup", "some").error, STREAM_E_ROLLUP_FAILED);
    assert_int_equal(publish_with(w, "Nats-Rollup", "ALL").value, 12);
    assert_int_equal(stream_test_get(w, ID).messages, 1);
}

static void the_stream_configuration_rejects_forbidden_operations(void **state)
{
    struct world *w = *state;
    struct stream_publish spaced = publish_on_subject("a b");
    stream_test_configure(w, ID, (struct stream_config){.max_message_size = 3});
    assert_int_equal(publish_with(w, "", "").error, STREAM_E_MESSAGE_SIZE);
    assert_int_equal(stream_test_publish(w, ID, &spaced).error, STREAM_E_BAD_REQUEST);
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 36});
    assert_refused(publish_with(w, "", ""), STREAM_E_STORE_FAILED, "maximum bytes exceeded");
    stream_test_configure(w, ID, (struct stream_config){.deny_delete = true, .deny_purge = true});
    assert_int_equal(publish_with(w, "", "").value, 1);
    assert_int_equal(stream_test_get(w, ID).bytes, 37);
    assert_int_equal(erase(w, 1).error, STREAM_E_DELETE_FAILED);
    assert_int_equal(purge(w, (struct stream_purge_options){.keep = 0}, NULL).error,
                     STREAM_E_PURGE_FAILED);
    stream_test_configure(w, ID, (struct stream_config){.sealed = true});
    assert_int_equal(publish_with(w, "", "").error, STREAM_E_SEALED);
    assert_int_equal(erase(w, 1).error, STREAM_E_SEALED);
    assert_int_equal(purge(w, (struct stream_purge_options){.keep = 0}, NULL).error,
                     STREAM_E_SEALED);
}

static void late_configurations_change_nothing(void **state)
{
    struct world *w = *state;
    struct stream_dir_entry old = {
        .id = ID, .version = 1, .config = {.name = str("S"), .sealed = true}};
    struct stream_op_batch batch;
    stream_test_fill(w, ID, 1, 1);
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_configure(&batch, &old), ERR_OK);
    assert_false(stream_test_run_one_op(w, &batch).flag);
    assert_int_equal(publish_with(w, "", "").value, 1);
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_drop(&batch, ID), ERR_OK);
    assert_true(stream_test_run_one_op(w, &batch).flag);
    assert_true(w->change_count == 1 && w->changes[0].deleted);
    (void)stream_test_run_ticks(w);
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_configure(&batch, &old), ERR_OK);
    assert_int_equal(stream_test_run_one_op(w, &batch).error, STREAM_E_NOT_FOUND);
}

static void a_batch_writes_few_rows_and_reports_once(void **state)
{
    struct world *w = *state;
    stream_test_configure(w, ID, (struct stream_config){.max_messages = 1280});
    stream_test_fill(w, ID, STREAM_BATCH_OPS, 2);
    assert_int_equal(w->change_count, 1);
    assert_int_equal(w->changes[0].what, STREAM_CHANGE_STORED | STREAM_CHANGE_REMOVED);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), 1 + 11 + 2 * 2);
}

static void a_full_batch_takes_nothing_more_and_a_broken_one_does_nothing(void **state)
{
    struct world *w = *state;
    struct stream_op_batch batch;
    struct stream_publish publish = publish_on_subject("a");
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    stream_batch_init(&batch);
    for (uint32_t i = 0; i < STREAM_BATCH_OPS; i++) {
        assert_int_equal(stream_batch_add_publish(&batch, ID, &publish), ERR_OK);
    }
    size_t len = batch.body.len;
    assert_int_equal(stream_batch_add_maintenance(&batch), ERR_FULL);
    publish.message.data.len = STREAM_MESSAGE_MAX + 1;
    assert_int_equal(stream_batch_add_publish(&batch, ID, &publish), ERR_TOO_LARGE);
    assert_int_equal(batch.body.len, len);
    assert_int_equal(buf_append(&w->body, bytes_of(batch.body.data, len - 1)), ERR_OK);
    assert_int_equal(world_run(w, STREAM_CMD_BATCH), ERR_BAD_INPUT);
    assert_int_equal(stream_test_get(w, ID).last, 0);
    stream_batch_done(&batch);
}

/* ---- work of more than one entry ------------------------------------------------------------- */

static void long_purges_go_in_steps(void **state)
{
    struct world *w = *state;
    uint32_t steps = 0;
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    stream_test_fill(w, ID, 3 * MANY, 3);
    assert_int_equal(purge(w, (struct stream_purge_options){str("s.1"), 0, 5}, &steps).value,
                     MANY - 5);
    assert_true(steps > 1);
    assert_int_equal(purge(w, (struct stream_purge_options){str("s.*"), 0, MANY}, &steps).value,
                     MANY + 5);
    assert_true(steps > 1);
    assert_int_equal(stream_test_get(w, ID).messages, MANY);
    assert_int_equal(purge(w, (struct stream_purge_options){str("s.>"), 0, 0}, &steps).value, MANY);
    assert_int_equal(steps, 1);
    assert_int_equal(stream_test_get(w, ID).first, 3 * MANY + 1);
    assert_true(stream_test_run_ticks(w) > 0);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), 1);
    assert_int_equal(purge(w, (struct stream_purge_options){.below = 1000000}, NULL).value, 0);
    assert_int_equal(publish_with(w, "", "").value, 1000000);
}

static void ticks_finish_the_removals_that_new_limits_require(void **state)
{
    struct world *w = *state;
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    stream_test_fill(w, ID, 2 * MANY, 2);
    stream_test_configure(w, ID, (struct stream_config){.max_messages = MANY});
    assert_true(stream_test_run_ticks(w) > 0);
    assert_int_equal(stream_test_get(w, ID).first, MANY + 1);
    stream_test_configure(w, ID, (struct stream_config){.max_per_subject = 3});
    assert_true(stream_test_run_ticks(w) > 0);
    assert_int_equal(stream_test_get(w, ID).first, 2 * MANY - 5);
    assert_int_equal(stream_test_get(w, ID).messages, 6);
}

static void old_messages_and_ids_go_by_ticks(void **state)
{
    struct world *w = *state;
    clk_ms due_ms = 0;
    stream_test_configure(
        w, ID, (struct stream_config){.max_age_ns = CLK_S(9), .duplicate_window_ns = CLK_S(2)});
    stream_test_fill(w, ID, MANY, 1);
    assert_int_equal(stream_next_tick_time(&w->txn, &due_ms), ERR_OK);
    assert_in_range(due_ms - w->time_ms, 9000, 9060);
    w->time_ms += 1000;
    assert_int_equal(publish_with(w, "Nats-Msg-Id", "one").value, MANY + 1);
    w->time_ms += 8500;
    assert_true(stream_test_run_ticks(w) > 1);
    assert_int_equal(stream_test_get(w, ID).messages, 1);
    w->time_ms += 2000;
    (void)stream_test_run_ticks(w);
    assert_int_equal(stream_next_tick_time(&w->txn, &due_ms), ERR_OK);
    assert_int_equal(due_ms, UINT64_MAX);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), 2); /* its entry and last id */
}

static void the_longest_subjects_are_kept_apart(void **state)
{
    struct world *w = *state;
    static char subject[STREAM_SUBJECT_MAX + 1];
    stream_test_configure(w, ID, (struct stream_config){.max_per_subject = 1});
    memset(subject, 'x', STREAM_SUBJECT_MAX);
    for (int i = 0; i < 40; i++) {
        subject[STREAM_SUBJECT_MAX - 1] = (char)('a' + i % 20);
        struct stream_publish publish = publish_on_subject(subject);
        assert_int_equal(stream_test_publish(w, ID, &publish).error, 0);
    }
    assert_int_equal(stream_test_get(w, ID).subjects, 20);
    assert_int_equal(purge(w, (struct stream_purge_options){.filter = str(subject)}, NULL).value,
                     1);
    assert_int_equal(purge(w, (struct stream_purge_options){.keep = 0}, NULL).value, 19);
    (void)stream_test_run_ticks(w);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), 1);
}

static void more_subjects_than_an_entry_holds_are_all_counted(void **state)
{
    struct world *w = *state;
    stream_test_configure(w, ID, (struct stream_config){.max_messages = 3000});
    stream_test_fill(w, ID, 3 * STREAM_BATCH_OPS, 5000);
    assert_int_equal(stream_test_get(w, ID).subjects, 3000);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), 1 + 25 + 2 * 3000);
}

/* ---- copies and moves ------------------------------------------------------------------------ */

static void copies_keep_sequence_and_time_until_the_stream_has_its_own(void **state)
{
    struct world *w = *state;
    struct stream_publish copy = publish_on_subject("a");
    stream_test_configure(w, ID, (struct stream_config){.retention = STREAM_INTEREST});
    copy.copy_sequence = UINT64_C(1) << 40;
    copy.copy_time_ns = 12345;
    assert_int_equal(stream_test_publish(w, ID, &copy).value, copy.copy_sequence);
    assert_true(stream_test_publish(w, ID, &copy).flag);
    struct stream stream = stream_test_get(w, ID);
    assert_true(stream.first == copy.copy_sequence && stream.first_ns == 12345);
    copy.copy_sequence += 1000;
    copy.expects_last = true;
    assert_int_equal(stream_test_publish(w, ID, &copy).error, STREAM_E_WRONG_SEQUENCE);
    copy.expects_last = false;
    assert_int_equal(publish_with(w, "", "").value, stream.last + 1);
    assert_refused(stream_test_publish(w, ID, &copy), STREAM_E_WRONG_SEQUENCE,
                   "the stream has messages of its own");
}

static void a_message_that_is_moved_is_in_one_stream(void **state)
{
    struct world *w = *state;
    struct stream_publish move = publish_on_subject("a");
    stream_test_configure(w, ID, (struct stream_config){.max_messages = 1, .discard_new = true});
    stream_test_configure(w, OTHER, (struct stream_config){.max_bytes = 0});
    stream_test_fill(w, OTHER, 3, 1);
    move.move_from_stream = OTHER;
    move.move_from_seq = 2;
    assert_int_equal(stream_test_publish(w, ID, &move).value, 1);
    assert_int_equal(stream_test_publish(w, ID, &move).error, STREAM_E_SEQUENCE_NOT_FOUND);
    move.move_from_seq = 3;
    assert_int_equal(stream_test_publish(w, ID, &move).error, STREAM_E_STORE_FAILED);
    assert_int_equal(stream_test_publish(w, OTHER, &move).error, STREAM_E_BAD_REQUEST);
    assert_int_equal(stream_test_get(w, OTHER).messages, 2);
}

/* ---- restores -------------------------------------------------------------------------------- */

/* Of all rows but number `without` (from 1; 0: none is left out). */
static void rows_of(struct world *from, struct restore_rows *rows, size_t without)
{
    const struct table_backend *backend = table_mem_backend();
    struct bytes key;
    struct bytes value;
    restore_rows_init(rows, &APP_MACHINE);
    enum err err = backend->seek(from->mem, 0, bytes_of(NULL, 0), &key, &value);
    for (size_t count = 0; err == ERR_OK; err = backend->next(from->mem, 0, &key, &value)) {
        enum table_id table;
        assert_int_equal(table_split_stored(key, value, &table, &key, &value), ERR_OK);
        if (table >= TABLE_STREAM_NAMES && ++count != without) {
            assert_int_equal(restore_rows_add(rows, table, key, value), ERR_OK);
        }
    }
}

/* False: a row was refused. */
static bool restore(struct world *w, struct restore_rows *rows)
{
    assert_int_equal(restore_begin_encode(1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_BEGIN), ERR_OK);
    assert_int_equal(restore_rows_encode(1, 0, buf_bytes(&rows->commands), &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_ROWS), ERR_OK);
    assert_int_equal(world_changes(w, TABLE_STREAMS), 0);
    restore_rows_done(rows);
    assert_int_equal(restore_commit_encode(1, 1, &w->body), ERR_OK);
    return world_run(w, RESTORE_CMD_COMMIT) == ERR_OK;
}

/* With gaps, ids, an old row generation, a dropped stream and one that is being deleted. */
static void fill_streams_for_restore(struct world *w)
{
    struct stream_op_batch batch;
    (void)stream_test_group(w);
    assert_true(create_on(w, "A", "a.*").flag);
    assert_true(create_on(w, "B", "b").flag);
    assert_true(mark_deleting(w, "B").flag);
    assert_true(create_on(w, "C", "b").flag);
    stream_test_configure(w, OTHER, (struct stream_config){.max_bytes = 0});
    stream_test_fill(w, OTHER, 20, 2);
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_drop(&batch, OTHER), ERR_OK);
    assert_true(stream_test_run_one_op(w, &batch).flag);
    stream_test_configure(w, ID, (struct stream_config){.max_age_ns = CLK_S(200)});
    stream_test_fill(w, ID, 50, 2);
    assert_int_equal(purge(w, (struct stream_purge_options){.keep = 0}, NULL).value, 50);
    stream_test_fill(w, ID, 300, 3);
    assert_int_equal(purge(w, (struct stream_purge_options){str("s.1"), 0, 2}, NULL).value, 98);
    assert_int_equal(publish_with(w, "Nats-Msg-Id", "one").value, 351);
}

static uint64_t born_of_message;

static void record_message(struct apply_sink *self, const struct apply_message *message)
{
    (void)self;
    assert_true(message->stream == ID && message->seq == 351);
    born_of_message = message->born;
}

static void a_restore_brings_streams_with_their_messages(void **state)
{
    static const char stored[] = "\3\0\0\0s.0data";
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_rows rows;
    fill_streams_for_restore(from);
    rows_of(from, &rows, 0);
    assert_int_equal(restore_rows_add_message(&rows, ID, 351, bytes_of(stored, sizeof(stored) - 1)),
                     ERR_OK);
    w->sink.message = record_message;
    assert_true(restore(w, &rows));
    w->sink.message = NULL;
    struct stream was = stream_test_get(from, ID);
    struct stream is = stream_test_get(w, ID);
    assert_true(is.born != was.born && is.born == born_of_message);
    assert_true(is.messages == was.messages && is.bytes == was.bytes && is.first == was.first);
    assert_true(is.last == was.last && is.first_ns == was.first_ns && is.subjects == 3);
    assert_true(publish_with(w, "Nats-Msg-Id", "one").flag);
    assert_int_equal(publish_with(w, "Nats-Expected-Last-Msg-Id", "one").value, 352);
    assert_int_equal(purge(w, (struct stream_purge_options){.filter = str("s.1")}, NULL).value, 2);

    (void)stream_test_group(w);
    assert_int_equal(entries_in(w, 2), 3);
    assert_int_equal(create_on(w, "D", "a.b").error, STREAM_E_OVERLAP);
    assert_true(create_on(w, "D", "d").value > entry_of(from, "C").id);
    w->time_ms += 201000;
    (void)stream_test_run_ticks(w);
    assert_int_equal(stream_test_get(w, ID).messages, 0);
    world_free(from);
}

/* ---- delete markers -------------------------------------------------------------------------- */

static void put_key(struct world *w, const char *subject, const char *headers)
{
    const struct stream_publish publish = {
        .message = {.subject = str(subject), .headers = str(headers)}};
    assert_int_equal(stream_test_publish(w, ID, &publish).error, 0);
}

/* Lets time pass, and checks the stream's first and last sequence numbers and its size. */
static void expect_after(struct world *w, clk_ms ms, uint64_t first, uint64_t last,
                         uint64_t messages)
{
    w->time_ms += ms;
    (void)stream_test_run_ticks(w);
    const struct stream stream = stream_test_get(w, ID);
    assert_int_equal(stream.first, first);
    assert_int_equal(stream.last, last);
    assert_int_equal(stream.messages, messages);
}

static void only_a_subjects_last_message_leaves_a_marker(void **state)
{
    struct world *w = *state;
    stream_test_configure(
        w, ID, (struct stream_config){.max_age_ns = CLK_S(100), .marker_ttl_ns = CLK_S(10)});
    put_key(w, "a", "");
    put_key(w, "b", "");
    put_key(w, "purged", "NATS/1.0\r\nKV-Operation: PURGE\r\n\r\n");
    expect_after(w, 50000, 1, 3, 3);
    put_key(w, "a", "");
    expect_after(w, 51000, 4, 5, 2); /* a marker for b */
    expect_after(w, 8000, 4, 5, 2);
    expect_after(w, 3000, 4, 5, 1);
    expect_after(w, 40000, 6, 6, 1); /* a marker for a */
    expect_after(w, 11000, 7, 6, 0);
}

static void a_marker_outlives_max_age_and_a_restore(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_rows rows;
    stream_test_configure(
        from, ID, (struct stream_config){.max_age_ns = CLK_S(10), .marker_ttl_ns = CLK_S(100)});
    put_key(from, "a", "");
    put_key(from, "b", "");
    expect_after(from, 11000, 3, 4, 2);
    rows_of(from, &rows, 0);
    w->time_ms = from->time_ms;
    assert_true(restore(w, &rows));
    world_free(from);
    expect_after(w, 50000, 3, 4, 2);
    put_key(w, "b", "");
    expect_after(w, 11000, 3, 6, 2); /* the new marker of b has replaced the old one */
    expect_after(w, 40000, 6, 6, 1);
    expect_after(w, 61000, 7, 6, 0);
}

static void markers_for_many_keys_take_several_ticks(void **state)
{
    enum {
        KEYS = 5000
    };
    struct world *w = *state;
    stream_test_configure(w, ID, (struct stream_config){.max_age_ns = CLK_S(100)});
    stream_test_fill(w, ID, KEYS, KEYS);
    stream_test_configure(
        w, ID, (struct stream_config){.max_age_ns = CLK_S(100), .marker_ttl_ns = CLK_S(100)});
    w->time_ms += 101000;
    assert_in_range(stream_test_run_ticks(w), 5, 100);
    expect_after(w, 0, KEYS + 1, KEYS + KEYS, KEYS);
    expect_after(w, 101000, KEYS + KEYS + 1, KEYS + KEYS, 0);
}

static void a_marker_that_does_not_fit_evicts_nothing(void **state)
{
    struct world *w = *state;
    stream_test_configure(w, ID,
                          (struct stream_config){.max_age_ns = CLK_S(100),
                                                 .marker_ttl_ns = CLK_S(100),
                                                 .max_bytes = 120,
                                                 .discard_new = true});
    put_key(w, "a", "");
    expect_after(w, 50000, 1, 1, 1);
    put_key(w, "b", "");
    expect_after(w, 51000, 2, 2, 1);
}

/* ---- per-message TTLs ------------------------------------------------------------------------ */

static uint16_t put_with_ttl(struct world *w, const char *subject, const char *ttl)
{
    struct stream_publish publish = publish_on_subject(subject);
    stream_publish_parse_header(&publish, str("Nats-TTL"), str(ttl));
    assert_false(publish.has_invalid_ttl);
    return stream_test_publish(w, ID, &publish).error;
}

/* Frees `from`, and makes `w` its restored copy. */
static void move_by_restore(struct world *from, struct world *w)
{
    struct restore_rows rows;
    rows_of(from, &rows, 0);
    w->time_ms = from->time_ms;
    assert_true(restore(w, &rows));
    world_free(from);
}

static void messages_expire_by_their_own_ttl_also_after_a_restore(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    stream_test_configure(from, ID, (struct stream_config){.max_bytes = 0});
    assert_int_equal(put_with_ttl(from, "a", "5"), STREAM_E_TTL_DISABLED);
    stream_test_configure(from, ID,
                          (struct stream_config){.allow_msg_ttl = true, .max_age_ns = CLK_S(200)});
    assert_int_equal(put_with_ttl(from, "a", "never") + put_with_ttl(from, "a", "1h") +
                         put_with_ttl(from, "a", "20") + put_with_ttl(from, "b", "10s"),
                     0);
    put_key(from, "c", "");
    expect_after(from, 9000, 1, 5, 5);
    move_by_restore(from, w);
    expect_after(w, 2000, 1, 5, 4);
    expect_after(w, 10000, 1, 5, 3);
    expect_after(w, 180000, 1, 5, 1); /* max_age spares only "never" */
    expect_after(w, 4000000, 1, 5, 1);
}

static void a_ttl_leaves_a_marker_only_for_an_emptied_subject(void **state)
{
    struct world *w = *state;
    stream_test_configure(
        w, ID, (struct stream_config){.max_age_ns = CLK_S(100), .marker_ttl_ns = CLK_S(10)});
    assert_int_equal(
        put_with_ttl(w, "a", "never") + put_with_ttl(w, "a", "2") + put_with_ttl(w, "b", "2"), 0);
    put_key(w, "c", "");
    expect_after(w, 3000, 1, 5, 3); /* a marker for b */
    expect_after(w, 11000, 1, 5, 2);
    expect_after(w, 90000, 1, 6, 2); /* a marker for c */
    expect_after(w, 11000, 1, 6, 1);
}

static void a_replaced_or_purged_message_takes_its_ttl_along(void **state)
{
    struct world *w = *state;
    stream_test_configure(w, ID,
                          (struct stream_config){.allow_msg_ttl = true, .max_per_subject = 1});
    put_key(w, "a", "");
    const size_t rows = stream_test_count_rows(w, TABLE_STREAM_PARTS);
    assert_int_equal(put_with_ttl(w, "a", "5"), 0);
    put_key(w, "a", "");
    expect_after(w, 6000, 3, 3, 1);
    assert_int_equal(stream_test_count_rows(w, TABLE_STREAM_PARTS), rows);
    stream_test_fill(w, ID, 20, 20);
    assert_int_equal(put_with_ttl(w, "a", "5"), 0);
    assert_int_equal(purge(w, (struct stream_purge_options){.keep = 0}, NULL).value, 21);
    assert_int_equal(put_with_ttl(w, "a", "10"), 0);
    expect_after(w, 6000, 25, 25, 1);
    expect_after(w, 6000, 26, 25, 0);
}

static void creating_an_older_stream_again_allows_ttls(void **state)
{
    struct world *w = *state;
    struct stream_config config = {.name = str("A")};
    (void)stream_test_group(w);
    assert_true(create(w, config).flag);
    config.allow_msg_ttl = config.is_level_4 = true;
    const struct stream_op_result result = create(w, config);
    assert_true(result.error == 0 && !result.flag && entry_of(w, "A").config.allow_msg_ttl);
    config.allow_msg_ttl = false;
    assert_refused(update(w, config), STREAM_E_CONFIG, "message TTL status can not be disabled");
}

static void a_backup_with_a_missing_row_is_rejected_or_gives_valid_streams(void **state)
{
    struct world *from = *state;
    size_t refused = 0;
    fill_streams_for_restore(from);
    for (size_t without = 1; without <= 5 + stream_test_count_rows(from, TABLE_STREAM_PARTS);
         without++) {
        struct world *w = world_new();
        struct restore_rows rows;
        rows_of(from, &rows, without);
        refused += restore(w, &rows) ? 0 : 1;
        (void)publish_with(w, "Nats-Expected-Last-Msg-Id", "one");
        (void)purge(w, (struct stream_purge_options){str("s.*"), 0, 1}, NULL);
        w->time_ms += 201000;
        (void)stream_test_run_ticks(w);
        world_free(w);
    }
    assert_int_equal(refused, 4); /* the stream's row, and the names of its three subjects */
}

static struct consumer_op_result consume(struct world *w, struct consumer_op op)
{
    struct stream_op_batch batch;
    struct consumer_op_result result = {.verdict = CONSUMER_NOT_FOUND};
    op.name = str("c");
    stream_batch_init(&batch);
    assert_int_equal(consumer_write_batch_op(&batch, ID, &op), ERR_OK);
    struct stream_op_result got = stream_test_run_one_op(w, &batch);
    assert_true(got.error != 0 || consumer_result_decode(got.more, &result) == ERR_OK);
    return result;
}

/* ---- holds ----------------------------------------------------------------------------------- */

static uint16_t apply_hold(struct world *w, struct stream_hold hold)
{
    struct stream_op_batch batch;
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_hold(&batch, ID, &hold), ERR_OK);
    return stream_test_run_one_op(w, &batch).error;
}

static void a_work_queue_keeps_a_message_until_it_is_copied_and_acknowledged(void **state)
{
    const struct consumer_config config = {
        .name = str("c"), .filters = str("job"), .acks = CONSUMER_ACKS_EXPLICIT};
    struct stream_hold hold = {.target = OTHER, .version = 1, .settings.filter = str("job out")};
    struct world *w = *state;
    struct world *from = world_new();
    stream_test_configure(from, ID, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    assert_int_equal(apply_hold(from, hold), 0);
    move_by_restore(from, w);
    put_key(w, "job", "");
    put_key(w, "out", "");
    put_key(w, "job", "");
    put_key(w, "not.copied", "");
    (void)consume(w, (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = 2});
    (void)consume(w, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 1});
    expect_after(w, 0, 1, 4, 4);
    hold.position = 4;
    hold.epoch = 9;
    assert_int_equal(apply_hold(w, hold), STREAM_E_UNAVAILABLE);
    hold.epoch = 0;
    assert_int_equal(apply_hold(w, hold), 0);
    expect_after(w, 0, 3, 4, 2);
    (void)consume(w, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 3});
    hold.is_removed = true;
    assert_int_equal(apply_hold(w, hold), 0);
    expect_after(w, 0, 4, 4, 1);
}

static void a_removed_hold_releases_only_the_acknowledged_messages(void **state)
{
    const struct consumer_config config = {
        .name = str("c"), .acks = CONSUMER_ACKS_EXPLICIT, .max_deliver = 1};
    struct stream_hold hold = {.target = OTHER, .version = 1};
    struct world *w = *state;
    struct world *from = world_new();
    stream_test_configure(from, ID, (struct stream_config){.retention = STREAM_WORK_QUEUE});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    assert_int_equal(apply_hold(from, hold), 0);
    stream_test_fill(from, ID, 3, 1);
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = 2});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 1});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_NAK, .seq = 2});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = 1});
    move_by_restore(from, w);
    expect_after(w, 0, 1, 3, 3);
    hold.is_removed = true;
    assert_int_equal(apply_hold(w, hold), 0);
    expect_after(w, 0, 2, 3, 2); /* message 2 has reached max_deliver */
}

static void a_hold_is_interest_until_a_current_operation_removes_it(void **state)
{
    struct stream_hold hold = {.target = OTHER, .version = 5, .settings.start_sequence = 2};
    struct world *w = *state;
    stream_test_configure(w, ID, (struct stream_config){.retention = STREAM_INTEREST});
    assert_int_equal(apply_hold(w, hold), 0);
    stream_test_fill(w, ID, 4, 1);
    expect_after(w, 0, 2, 4, 3);
    hold.position = 2;
    assert_int_equal(apply_hold(w, hold), 0);
    hold.is_removed = true;
    hold.version = 4;
    assert_int_equal(apply_hold(w, hold), 0);
    expect_after(w, 0, 3, 4, 2);
    hold.version = 5;
    assert_int_equal(apply_hold(w, hold), 0);
    expect_after(w, 0, 5, 4, 0);
}

static void consumers_come_back_whole_or_not_at_all(void **state)
{
    const struct consumer_config config = {.name = str("c"),
                                           .filters = str("s.0"),
                                           .is_durable = true,
                                           .acks = CONSUMER_ACKS_EXPLICIT,
                                           .ack_wait_ns = CLK_S(1),
                                           .max_waiting = 1};
    const struct consumer_op deliver = {.kind = CONSUMER_OP_DELIVER, .count = 200};
    struct world *from = *state;
    size_t refused = 0;
    stream_test_configure(from, ID, (struct stream_config){.retention = STREAM_INTEREST});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    stream_test_fill(from, ID, 300, 1);
    (void)consume(from, deliver);
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 2});
    size_t before = 1 + stream_test_count_rows(from, TABLE_STREAM_PARTS);
    size_t count = stream_test_count_rows(from, TABLE_CONSUMERS);
    for (size_t without = before + 1; without <= before + count + 1; without++) {
        struct world *w = world_new();
        struct restore_rows rows;
        rows_of(from, &rows, without);
        refused += restore(w, &rows) ? 0 : 1;
        (void)stream_test_run_ticks(w);
        w->time_ms += 2000;
        struct consumer_op_result result = consume(w, deliver);
        struct consumer_delivery got = {0};
        for (uint64_t seq = 1; without > before + count && seq <= 201; seq += seq == 1 ? 2 : 1) {
            assert_true(consumer_result_next_delivery(&result, &got));
            assert_true(got.seq == seq && got.deliveries == (seq <= 200 ? 2 : 1));
        }
        assert_true(without <= before + count ||
                    stream_test_count_rows(w, TABLE_CONSUMERS) == count);
        (void)publish_with(w, "", "");
        (void)consume(w, (struct consumer_op){.kind = CONSUMER_OP_DELETE});
        world_free(w);
    }
    assert_int_equal(refused, 2); /* its state, and its configuration */
}

static void pages_that_wait_for_a_tick_do_not_come_back(void **state)
{
    const struct consumer_config config = {.name = str("c"), .acks = CONSUMER_ACKS_ALL};
    const struct consumer_op deliver = {.kind = CONSUMER_OP_DELIVER, .count = 1000};
    struct world *from = *state;
    stream_test_configure(from, ID, (struct stream_config){.max_bytes = 0});
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    stream_test_fill(from, ID, 10000, 1);
    for (int i = 0; i < 10; i++) {
        (void)consume(from, deliver);
    }
    (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_ACK, .seq = 9990});
    assert_true(stream_test_count_rows(from, TABLE_CONSUMERS) > 10);
    for (int is_deleted = 0; is_deleted < 2; is_deleted++) {
        struct world *w = world_new();
        struct restore_rows rows;
        struct consumer_delivery got = {0};
        rows_of(from, &rows, 0);
        assert_true(restore(w, &rows));
        w->time_ms = from->time_ms + 60000;
        struct consumer_op_result result = consume(w, deliver);
        assert_true(is_deleted ||
                    (consumer_result_next_delivery(&result, &got) && got.seq == 9991));
        world_free(w);
        (void)consume(from, (struct consumer_op){.kind = CONSUMER_OP_DELETE});
    }
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static void batches_replies_and_rows_have_golden_bytes(void **state)
{
    static const uint8_t body[] = {1, 1, 7, 12, 0,   0,   0,   4,   1,  'i',
                                   1, 0, 0, 0,  'a', 'd', 'a', 't', 'a'};
    static const uint8_t reply[] = {0, 1};
    struct world *w = *state;
    struct stream_publish publish = publish_on_subject("a");
    struct stream_op_batch batch;
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    publish.msg_id = str("i");
    stream_batch_init(&batch);
    assert_int_equal(stream_batch_add_publish(&batch, ID, &publish), ERR_OK);
    assert_true(bytes_eq(buf_bytes(&batch.body), bytes_of(body, sizeof(body))));
    (void)stream_test_run_one_op(w, &batch);
    assert_true(bytes_eq(w->result.reply, bytes_of(reply, sizeof(reply))));
    world_free(w);
    w = *state = world_new();
    fill_streams_for_restore(w);
    assert_int_equal(world_digest(w).low, UINT64_C(0x84b8f092884e6e78));
}

/* ---- mirrors and sources --------------------------------------------------------------------- */

static void configure_source(struct world *w, const char *name)
{
    struct buf origins;
    buf_init(&origins, STREAM_ORIGINS_BYTES);
    struct writer list = writer_of(&origins);
    stream_origin_write(&list, &(struct stream_mirror_or_source){.name = str(name)});
    stream_test_configure(w, ID, (struct stream_config){.origins = buf_bytes(&origins)});
    buf_done(&origins);
}

/* Relays the message that follows `after` in the origin with this ID and history. */
static struct stream_op_result relay_in(struct world *w, uint64_t origin, uint64_t after,
                                        const struct stream_restore_epoch_list *history)
{
    struct stream_dir_entry entry;
    struct stream_op_batch batch;
    struct buf messages;
    assert_int_equal(stream_get_dir_entry(&w->txn, ID, &entry), ERR_OK);
    stream_batch_init(&batch);
    buf_init(&messages, STREAM_BATCH_BYTES);
    struct writer to = writer_of(&messages);
    stream_relay_append_message(
        &to, &(struct stream_publish){.message.subject = str("a"), .copy_sequence = after + 1});
    const struct stream_copy_from_source_op relay = {.version = entry.version,
                                                     .origin = origin,
                                                     .after = after,
                                                     .upto = after + 1,
                                                     .history = *history,
                                                     .messages = buf_bytes(&messages)};
    assert_int_equal(stream_batch_add_relay(&batch, ID, &relay), ERR_OK);
    struct stream_op_result result = stream_test_run_one_op(w, &batch);
    stream_batch_done(&batch);
    buf_done(&messages);
    return result;
}

static struct stream_op_result relay_one(struct world *w, uint64_t origin, uint64_t after)
{
    return relay_in(w, origin, after,
                    &(struct stream_restore_epoch_list){.count = 1, .epochs = {{.id = 1}}});
}

static void a_position_moves_back_to_where_the_histories_diverge(void **state)
{
    static const struct {
        struct stream_restore_epoch_list history;
        uint64_t position;
    } CASES[] = {
        {{.count = 2, .epochs = {{1, 0}, {2, 5}}}, 9},
        {{.count = 2, .epochs = {{2, 5}, {3, 20}}}, 9},
        {{.count = 3, .epochs = {{1, 0}, {2, 5}, {3, 7}}}, 7},
        {{.count = 2, .epochs = {{1, 0}, {3, 8}}}, 5},
        {{.count = 2, .epochs = {{1, 0}, {3, 4}}}, 4},
        {{.count = 1, .epochs = {{3, 8}}}, 0},
    };
    struct world *w = *state;
    configure_source(w, "A");
    for (uint64_t after = 0; after < 9; after++) {
        assert_true(relay_in(w, OTHER, after, &CASES[0].history).flag);
    }
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_int_equal(relay_in(w, OTHER, 100, &CASES[i].history).value, CASES[i].position);
    }
}

static void recover_offline(struct world *w)
{
    const struct machine_command command = {
        .kind = MACHINE_CMD_CANCELED,
        .proposer = {.node = MACHINE_OFFLINE, .incarnation = w->index + 1, .sequence = 1}};
    struct buf encoded;
    buf_init(&encoded, MACHINE_COMMAND_MAX);
    assert_int_equal(machine_command_encode(&APP_MACHINE, &command, &encoded), ERR_OK);
    assert_int_equal(world_apply_raw(w, buf_bytes(&encoded)), ERR_OK);
    buf_done(&encoded);
}

static void each_recovery_starts_an_epoch_and_the_newest_are_kept(void **state)
{
    struct world *w = *state;
    struct stream_restore_epoch_list history;
    stream_test_configure(w, ID, (struct stream_config){.max_bytes = 0});
    for (uint64_t epoch = 1; epoch <= STREAM_EPOCHS_MAX + 2; epoch++) {
        struct stream_op_batch batch;
        recover_offline(w);
        assert_int_equal(stream_history_get(&w->txn, ID, &history), ERR_OK);
        assert_int_equal(stream_current_epoch(&history), 0);
        stream_test_fill(w, ID, 1, 1);
        stream_batch_init(&batch);
        assert_int_equal(stream_batch_add_set_epoch(&batch, ID, epoch), ERR_OK);
        assert_int_equal(stream_test_run_one_op(w, &batch).error, 0);
        stream_batch_done(&batch);
    }
    assert_int_equal(stream_history_get(&w->txn, ID, &history), ERR_OK);
    assert_int_equal(history.count, STREAM_EPOCHS_MAX);
    assert_true(history.epochs[0].id == 3 && history.epochs[0].start == 2);
    assert_int_equal(stream_current_epoch(&history), STREAM_EPOCHS_MAX + 2);
}

static void repeated_and_late_relay_operations_copy_nothing(void **state)
{
    struct world *w = *state;
    configure_source(w, "A");
    assert_true(relay_one(w, OTHER, 0).flag);
    struct stream_op_result repeated = relay_one(w, OTHER, 0);
    assert_true(!repeated.flag && repeated.value == 1);
    assert_false(relay_one(w, OTHER, 2).flag);
    assert_true(relay_one(w, OTHER + 1, 0).flag); /* the origin was created again */
    assert_int_equal(relay_one(w, OTHER, 1).error, STREAM_E_UNAVAILABLE);
    assert_int_equal(stream_test_get(w, ID).messages, 2);
}

static void the_positions_of_removed_sources_are_bounded(void **state)
{
    struct world *w = *state;
    for (unsigned i = 0; i < 5 * STREAM_ORIGINS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "A%u", i);
        configure_source(w, name);
        assert_true(relay_one(w, OTHER, 0).flag);
    }
    assert_in_range(stream_test_count_rows(w, TABLE_STREAM_PARTS), 4 * STREAM_ORIGINS_MAX,
                    4 * STREAM_ORIGINS_MAX + 32);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(a_stream_is_created_once_and_its_id_never_comes_back),
        WORLD_TEST(no_two_streams_take_one_subject),
        WORLD_TEST(a_cluster_has_a_limited_number_of_streams),
        WORLD_TEST(all_streams_together_are_bounded_in_bytes),
        WORLD_TEST(a_stream_is_compared_with_a_limited_number_of_subjects),
        WORLD_TEST(invalid_configurations_get_the_errors_that_clients_expect),
        WORLD_TEST(a_sealed_stream_cannot_be_unsealed),
        WORLD_TEST(a_stream_and_its_dead_letters_get_one_group),
        WORLD_TEST(headers_are_conditions),
        WORLD_TEST(the_stream_configuration_rejects_forbidden_operations),
        WORLD_TEST(late_configurations_change_nothing),
        WORLD_TEST(a_batch_writes_few_rows_and_reports_once),
        WORLD_TEST(a_full_batch_takes_nothing_more_and_a_broken_one_does_nothing),
        WORLD_TEST(long_purges_go_in_steps),
        WORLD_TEST(ticks_finish_the_removals_that_new_limits_require),
        WORLD_TEST(old_messages_and_ids_go_by_ticks),
        WORLD_TEST(the_longest_subjects_are_kept_apart),
        WORLD_TEST(more_subjects_than_an_entry_holds_are_all_counted),
        WORLD_TEST(copies_keep_sequence_and_time_until_the_stream_has_its_own),
        WORLD_TEST(a_position_moves_back_to_where_the_histories_diverge),
        WORLD_TEST(each_recovery_starts_an_epoch_and_the_newest_are_kept),
        WORLD_TEST(repeated_and_late_relay_operations_copy_nothing),
        WORLD_TEST(the_positions_of_removed_sources_are_bounded),
        WORLD_TEST(a_message_that_is_moved_is_in_one_stream),
        WORLD_TEST(a_restore_brings_streams_with_their_messages),
        WORLD_TEST(only_a_subjects_last_message_leaves_a_marker),
        WORLD_TEST(a_marker_outlives_max_age_and_a_restore),
        WORLD_TEST(markers_for_many_keys_take_several_ticks),
        WORLD_TEST(a_marker_that_does_not_fit_evicts_nothing),
        WORLD_TEST(a_backup_with_a_missing_row_is_rejected_or_gives_valid_streams),
        WORLD_TEST(messages_expire_by_their_own_ttl_also_after_a_restore),
        WORLD_TEST(a_ttl_leaves_a_marker_only_for_an_emptied_subject),
        WORLD_TEST(a_replaced_or_purged_message_takes_its_ttl_along),
        WORLD_TEST(creating_an_older_stream_again_allows_ttls),
        WORLD_TEST(a_work_queue_keeps_a_message_until_it_is_copied_and_acknowledged),
        WORLD_TEST(a_removed_hold_releases_only_the_acknowledged_messages),
        WORLD_TEST(a_hold_is_interest_until_a_current_operation_removes_it),
        WORLD_TEST(consumers_come_back_whole_or_not_at_all),
        WORLD_TEST(pages_that_wait_for_a_tick_do_not_come_back),
        WORLD_TEST(batches_replies_and_rows_have_golden_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
