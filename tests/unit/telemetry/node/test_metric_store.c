/* One node's metric store and log store on disks in memory: sealing, merging, eviction, retention
 * and migration. The simulator (tests/sim/logs) covers replication. */
#include "log/log.h"
#include "logstore/logstore_disk.h"
#include "mem/mem.h"
#include "mem_disk.h"
#include "segment/segment.h"
#include "series_block/series_reader.h"
#include "test.h"

#include <fcntl.h>
#include <stdio.h>

#define START_MS     UINT64_C(1800000000000)
#define RETENTION_MS UINT64_C(3600000000)

enum {
    QUIET_S = 20,
    SAMPLES_IN_PUT = 50
};

struct rig_store {
    struct mem_disk *disk;
    struct logstore *store;
    struct job *task;
    struct job *merge;
};

static struct {
    struct rig_store logs;
    struct rig_store metrics;
    clk_ns now;
    clk_ms clock_jump_ms;
    enum logstore_age_basis aging;
    uint64_t seed;
    bool is_woken;
    bool holds_merges;
    int jobs_left; /* until settle runs no more jobs; negative for no limit */
    int64_t last_time;
    enum err outcome;
} rig;

static clk_ns rig_now(void *self)
{
    (void)self;
    return rig.now;
}

static clk_ms rig_cluster_ms(void *self)
{
    (void)self;
    return START_MS + rig.clock_jump_ms + (rig.now / CLK_MS(1));
}

static enum logstore_age_basis rig_aging(void *self)
{
    (void)self;
    return rig.aging;
}

static void rig_wake(void *self)
{
    (void)self;
    rig.is_woken = true;
}

static enum err rig_run(void *self, struct job *job)
{
    struct rig_store *of = self;
    *(job->rank == JOB_COMPACT ? &of->merge : &of->task) = job;
    return ERR_OK;
}

static enum err rig_make_disk(void *self, struct disk **ret_disk, struct err_note *note)
{
    (void)note;
    *ret_disk = mem_disk_base(((struct rig_store *)self)->disk);
    return ERR_OK;
}

static void start_store(struct rig_store *of)
{
    const struct logstore_cfg cfg = {.node = 1,
                                     .storage_id = 7,
                                     .seed = rig.seed++,
                                     .retention_ms = RETENTION_MS,
                                     .segment_bytes = 2000,
                                     .piece_bytes = 1000,
                                     .segment_age = CLK_S(3600),
                                     .holds_metrics = of == &rig.metrics,
                                     .quiet_period = CLK_S(QUIET_S),
                                     .block_bytes = 1 << 20};
    const struct logstore_env env = {of,   rig_now, rig_cluster_ms, rig_aging,     rig_wake,
                                     NULL, rig_run, rig_make_disk,  rig_cluster_ms};
    struct err_note note;
    of->task = of->merge = NULL;
    assert_int_equal(logstore_new(&cfg, &env, mem_disk_base(of->disk), &of->store, &note), ERR_OK);
    logstore_set_members(of->store, NULL, 0);
}

static void restart(void)
{
    logstore_free(rig.logs.store);
    logstore_free(rig.metrics.store);
    mem_disk_crash(rig.logs.disk, MEM_DISK_LOST);
    mem_disk_crash(rig.metrics.disk, MEM_DISK_LOST);
    start_store(&rig.logs);
    start_store(&rig.metrics);
    rig.jobs_left = -1;
}

static void run_job(struct job **slot)
{
    struct job *job = *slot;
    if (job != NULL && rig.jobs_left != 0) {
        rig.jobs_left--;
        *slot = NULL;
        job->work(job);
        job->done(job);
    }
}

static void step_store(struct rig_store *of)
{
    (void)logstore_run_pending_work(of->store);
    assert_true(mem_disk_drain(of->disk, 100));
    run_job(&of->task);
    if (!rig.holds_merges) {
        run_job(&of->merge);
    }
}

static void settle(void)
{
    do {
        rig.is_woken = false;
        step_store(&rig.logs);
        step_store(&rig.metrics);
    } while (rig.is_woken);
}

static void pass_seconds(int seconds)
{
    for (int i = 0; i < seconds; i++) {
        rig.now += CLK_S(1);
        settle();
    }
}

static void on_put_done(struct logstore_put_request *put, enum err err)
{
    (void)put;
    rig.outcome = err;
}

/* Stores SAMPLES_IN_PUT further samples of one series. The log store gets a log line as well. */
static void put_samples(struct rig_store *into)
{
    struct label series = {LABEL_METRIC, BYTES_LITERAL("orders")};
    struct label stream = {LABEL_SERVICE, BYTES_LITERAL("shop")};
    struct batch_writer writer;
    struct buf record;
    buf_init(&record, SEGMENT_RECORD_MAX);
    struct writer head = writer_of(&record);
    (void)writer_take(&head, SEGMENT_HEAD_BYTES);
    batch_writer_init(&writer, &record);
    batch_begin_series(&writer, &series, 1);
    for (int i = 0; i < SAMPLES_IN_PUT; i++) {
        rig.last_time += (int64_t)CLK_MS(1);
        batch_add_sample(&writer, rig.last_time, 1.0 / (double)(rig.last_time % 1009 + 1));
    }
    if (into == &rig.logs) {
        batch_begin_stream(&writer, &stream, 1);
        batch_add_line(&writer, rig.last_time, BYTES_LITERAL("paid"), NULL, 0);
    }
    segment_record_finish(record.data, record.len, bytes_of(NULL, 0));
    struct logstore_put_request put = {.record = buf_bytes(&record), .done = on_put_done};
    rig.outcome = ERR_TIMEOUT;
    logstore_put(into->store, &put);
    settle();
    assert_int_equal(rig.outcome, ERR_OK);
    buf_done(&record);
}

static void put_many(struct rig_store *into, int count)
{
    for (int i = 0; i < count; i++) {
        put_samples(into);
    }
}

/* The files that a query has pinned: first those of the metric store, then of the log store. */
struct query {
    struct logstore_file_info *units[2];
    size_t counts[2];
};

static struct query begin_query(void)
{
    struct query query;
    query.units[0] = logstore_pin_sample_files(rig.metrics.store, 0, INT64_MAX, &query.counts[0]);
    query.units[1] = logstore_pin_sample_files(rig.logs.store, 0, INT64_MAX, &query.counts[1]);
    return query;
}

static size_t count_samples(struct series_reader *reader)
{
    struct series_cursor *cursor = NULL;
    struct err_note note;
    struct bytes labels;
    size_t count = 0;
    assert_int_equal(series_reader_start(reader, &cursor, &note), ERR_OK);
    assert_int_equal(cursor->next_series(cursor, &labels), ERR_OK);
    for (struct sample_run run = {.count = labels.len}; run.count > 0; count += run.count) {
        assert_int_equal(cursor->next_samples(cursor, &run), ERR_OK);
    }
    return count;
}

/* Returns the number of puts whose samples the query finds. */
static size_t end_query(struct query query)
{
    struct disk_file *files[100];
    size_t opened = 0;
    struct series_reader *reader = NULL;
    struct err_note note;
    CHECK_OK(series_reader_new(&(struct series_selection){.to = INT64_MAX}, &reader, &note));
    for (size_t k = 0; k < 2; k++) {
        struct logstore *store = k == 0 ? rig.metrics.store : rig.logs.store;
        const enum series_file_kind sealed = k == 0 ? SERIES_FILE_BLOCK : SERIES_FILE_PART;
        for (size_t i = 0; i < query.counts[k]; i++) {
            struct part_or_segment_file file;
            assert_int_equal(logstore_open_log_file(store, &query.units[k][i], &file, &note),
                             ERR_OK);
            const struct series_file added = {
                file.file, file.is_sealed ? sealed : SERIES_FILE_SEGMENT, file.size};
            assert_int_equal(series_reader_add(reader, &added, &note), ERR_OK);
            assert_true(opened < COUNT_OF(files));
            files[opened++] = file.file;
            logstore_unpin_file(store, &query.units[k][i]);
        }
        mem_free(query.units[k]);
    }
    const size_t count = count_samples(reader);
    series_reader_free(reader);
    while (opened > 0) {
        disk_close(files[--opened]);
    }
    assert_int_equal(count % SAMPLES_IN_PUT, 0);
    return count / SAMPLES_IN_PUT;
}

static size_t stored_puts(void)
{
    return end_query(begin_query());
}

static size_t files_on_disk(const struct rig_store *of)
{
    size_t count = 0;
    while (mem_disk_name(of->disk, count) != NULL) {
        count++;
    }
    return count;
}

static struct logstore_counts metric_counts(void)
{
    return logstore_get_counters(rig.metrics.store);
}

static int set_up(void **state)
{
    (void)state;
    memset(&rig, 0, sizeof(rig));
    rig.jobs_left = -1;
    rig.last_time = (int64_t)CLK_MS(START_MS);
    rig.logs.disk = mem_disk_new(1);
    rig.metrics.disk = mem_disk_new(2);
    start_store(&rig.logs);
    start_store(&rig.metrics);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    logstore_free(rig.logs.store);
    logstore_free(rig.metrics.store);
    mem_disk_free(rig.logs.disk);
    mem_disk_free(rig.metrics.disk);
    return 0;
}

/* ---- sealing and merging --------------------------------------------------------------------- */

static void a_segment_is_sealed_when_it_has_gone_quiet(void **state)
{
    (void)state;
    put_samples(&rig.metrics);
    pass_seconds((2 * QUIET_S) - 1);
    assert_int_equal(metric_counts().seals, 0);
    pass_seconds(1);
    assert_int_equal(metric_counts().seals, 1);
}

static void sealing_continues_during_a_merge(void **state)
{
    (void)state;
    rig.holds_merges = true;
    put_many(&rig.metrics, 60);
    assert_non_null(rig.metrics.merge);
    assert_int_equal(metric_counts().seals, 30);
    rig.holds_merges = false;
    settle();
    assert_in_range(files_on_disk(&rig.metrics), 1, 5);
    assert_int_equal(stored_puts(), 60);
}

static void a_merge_waits_for_disk_space_and_claims_it(void **state)
{
    (void)state;
    logstore_set_free_bytes(rig.metrics.store, 100);
    put_many(&rig.metrics, 20);
    assert_int_equal(metric_counts().merges, 0);
    const uint64_t wanted =
        logstore_claimed_bytes(rig.metrics.store) - logstore_used_bytes(rig.metrics.store);
    assert_true(wanted > 100);
    logstore_set_free_bytes(rig.metrics.store, wanted);
    pass_seconds(1);
    assert_int_equal(metric_counts().merges, 1);
}

static void a_running_query_keeps_the_sources_of_a_merge(void **state)
{
    (void)state;
    put_many(&rig.metrics, 6);
    const struct query query = begin_query();
    put_many(&rig.metrics, 8);
    assert_int_equal(metric_counts().merges, 1);
    assert_int_equal(end_query(query), 6);
    settle();
    assert_int_equal(files_on_disk(&rig.metrics), logstore_status(rig.metrics.store).units);
}

static void sources_that_a_crash_leaves_are_dropped_without_another_merge(void **state)
{
    (void)state;
    logstore_set_free_bytes(rig.metrics.store, 0);
    put_many(&rig.metrics, 12);
    logstore_set_free_bytes(rig.metrics.store, UINT64_MAX);
    rig.jobs_left = 1;
    pass_seconds(1);
    restart();
    assert_int_equal(files_on_disk(&rig.metrics), 7);
    pass_seconds(2);
    assert_int_equal(files_on_disk(&rig.metrics), 1);
    assert_int_equal(metric_counts().merges, 0);
    assert_int_equal(stored_puts(), 12);
}

static void a_missing_block_is_listed_only_for_its_own_times(void **state)
{
    (void)state;
    size_t count = 0;
    put_many(&rig.metrics, 2);
    struct logstore_file_info *units =
        logstore_list_files_in_range(rig.metrics.store, 0, INT64_MAX, &count);
    const struct logstore_file_info intact = units[0];
    mem_free(units);
    assert_true(mem_disk_forget(rig.metrics.disk, mem_disk_name(rig.metrics.disk, 0)));
    assert_true(logstore_report_corrupt(rig.metrics.store, &intact));
    settle();
    assert_int_equal(logstore_status(rig.metrics.store).damaged, 1);
    units = logstore_list_files_in_range(rig.metrics.store, 0, INT64_MAX, &count);
    assert_int_equal(units[0].oldest, intact.oldest);
    assert_int_equal(units[0].newest, intact.newest);
    mem_free(units);
}

/* ---- eviction and retention ------------------------------------------------------------------ */

static void the_oldest_samples_are_evicted_and_remembered(void **state)
{
    (void)state;
    const int64_t start = rig.last_time;
    logstore_set_disk_limit(rig.metrics.store, 16000);
    put_many(&rig.metrics, 60);
    const int64_t until = logstore_evictions(rig.metrics.store)->senders[0].until;
    const int64_t evicted_puts = (until - start) / (int64_t)CLK_MS(SAMPLES_IN_PUT);
    assert_in_range(evicted_puts, 1, 50);
    assert_int_equal(stored_puts(), 60 - evicted_puts);
    assert_true(logstore_used_bytes(rig.metrics.store) <= 16000);
    restart();
    assert_int_equal(logstore_evictions(rig.metrics.store)->senders[0].until, until);
}

static void an_eviction_from_a_full_disk_is_remembered(void **state)
{
    (void)state;
    put_many(&rig.metrics, 2);
    mem_disk_space(rig.metrics.disk, mem_disk_used(rig.metrics.disk));
    logstore_set_disk_limit(rig.metrics.store, 0);
    settle();
    restart();
    assert_int_equal(logstore_evictions(rig.metrics.store)->senders[0].until, rig.last_time);
}

static void files_that_the_store_has_deleted_are_not_missed_after_a_crash(void **state)
{
    (void)state;
    struct logstore_time_range lost;
    struct err_note note;
    for (int jobs = 0; jobs < 12; jobs++) {
        mem_disk_space(rig.metrics.disk, UINT64_MAX);
        logstore_keep_file_list(rig.metrics.store);
        put_many(&rig.metrics, 10);
        pass_seconds(6);
        if (jobs % 2 == 1) {
            mem_disk_space(rig.metrics.disk, mem_disk_used(rig.metrics.disk));
        }
        rig.jobs_left = jobs / 2;
        logstore_set_disk_limit(rig.metrics.store, 0);
        settle();
        assert_int_equal(disk_sync_dir(mem_disk_base(rig.metrics.disk), &note), ERR_OK);
        restart();
        assert_int_equal(logstore_lost_ranges(rig.metrics.store, &lost, 1), 0);
    }
}

static void a_burst_of_unsealed_samples_evicts_nothing(void **state)
{
    (void)state;
    put_many(&rig.metrics, 3);
    const uint64_t used = logstore_used_bytes(rig.metrics.store);
    logstore_set_disk_limit(rig.metrics.store, used);
    pass_seconds(1);
    assert_true(logstore_used_bytes(rig.metrics.store) < used);
    assert_int_equal(stored_puts(), 3);
}

static void samples_expire_only_by_a_confirmed_clock(void **state)
{
    (void)state;
    put_many(&rig.metrics, 14);
    rig.aging = LOGSTORE_NO_EXPIRY;
    rig.clock_jump_ms = 2 * RETENTION_MS;
    pass_seconds(130);
    assert_int_equal(stored_puts(), 14);
    rig.aging = LOGSTORE_BY_LINES;
    pass_seconds(61);
    assert_int_equal(files_on_disk(&rig.metrics), 0);
}

/* ---- migration ------------------------------------------------------------------------------- */

struct line_count {
    struct part_scan scan;
    uint64_t lines;
};

static bool count_log_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    assert_int_equal(labels_get(stream->labels, LABEL_METRIC).len, 0);
    CONTAINER_OF(scan, struct line_count, scan)->lines += stream->lines;
    return false;
}

/* Fails if the log store still has a sample. */
static uint64_t stored_log_lines(void)
{
    struct line_count self = {.scan = {.to = INT64_MAX, .stream = count_log_stream}};
    struct part_reader *reader = part_reader_new();
    struct err_note note;
    size_t count = 0;
    struct logstore_file_info *units =
        logstore_list_files_in_range(rig.logs.store, 0, INT64_MAX, &count);
    for (size_t i = 0; i < count; i++) {
        struct part_or_segment_file file;
        assert_int_equal(logstore_open_log_file(rig.logs.store, &units[i], &file, &note), ERR_OK);
        assert_int_equal(part_scan(reader, &file, &self.scan, &note), ERR_OK);
        disk_close(file.file);
    }
    mem_free(units);
    part_reader_free(reader);
    return self.lines;
}

static void migrate(void)
{
    logstore_begin_migration(rig.metrics.store, rig.logs.store);
    pass_seconds(4);
}

static size_t log_files_to_query(void)
{
    const struct query query = begin_query();
    (void)end_query(query);
    return query.counts[1];
}

static void a_crash_at_any_step_of_the_migration_loses_nothing(void **state)
{
    for (int jobs = 0, left = 0; left == 0; jobs++) {
        put_many(&rig.logs, 5);
        rig.jobs_left = jobs;
        migrate();
        left = rig.jobs_left;
        assert_int_equal(stored_puts(), 5);
        restart();
        assert_int_equal(stored_puts(), 5);
        migrate();
        assert_int_equal(log_files_to_query(), 0);
        assert_int_equal(stored_puts(), 5);
        assert_int_equal(stored_log_lines(), 5);
        (void)tear_down(state);
        (void)set_up(state);
    }
}

static void a_running_query_keeps_the_samples_of_its_parts(void **state)
{
    (void)state;
    put_many(&rig.logs, 5);
    const struct query query = begin_query();
    migrate();
    assert_int_equal(log_files_to_query(), 0);
    assert_int_equal(end_query(query), 5);
    pass_seconds(1);
    assert_int_equal(stored_log_lines(), 5);
}

static void a_finished_migration_is_remembered_until_more_samples_arrive(void **state)
{
    (void)state;
    put_many(&rig.logs, 5);
    migrate();
    restart();
    assert_int_equal(log_files_to_query(), 0);
    put_many(&rig.logs, 5);
    restart();
    assert_int_equal(stored_puts(), 10);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void a_deleted_corrupt_block_is_reported_until_it_would_have_expired(void **state)
{
    (void)state;
    struct logstore_time_range lost;
    struct err_note note;
    char name[DISK_NAME_MAX];
    put_samples(&rig.metrics);
    restart();
    settle();
    size_t count = 0;
    struct logstore_file_info *block =
        logstore_list_files_in_range(rig.metrics.store, 0, INT64_MAX, &count);
    (void)snprintf(name, sizeof(name), "%s", mem_disk_name(rig.metrics.disk, 0));
    assert_true(mem_disk_flip(rig.metrics.disk, name, block->size / 2, 0));
    assert_true(logstore_report_corrupt(rig.metrics.store, block));
    settle();
    restart();
    settle();
    assert_int_equal(logstore_status(rig.metrics.store).damaged, 1);
    assert_int_equal(logstore_lost_ranges(rig.metrics.store, &lost, 1), 0);

    assert_int_equal(disk_remove(mem_disk_base(rig.metrics.disk), name, &note), ERR_OK);
    assert_int_equal(disk_sync_dir(mem_disk_base(rig.metrics.disk), &note), ERR_OK);
    restart();
    settle();
    assert_int_equal(logstore_lost_ranges(rig.metrics.store, &lost, 1), 1);
    assert_true(lost.oldest == block->oldest && lost.newest == block->newest);
    mem_free(block);

    rig.now += 2 * CLK_MS(RETENTION_MS);
    pass_seconds(62);
    assert_int_equal(logstore_lost_ranges(rig.metrics.store, &lost, 1), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_segment_is_sealed_when_it_has_gone_quiet),
        CASE(sealing_continues_during_a_merge),
        CASE(a_merge_waits_for_disk_space_and_claims_it),
        CASE(a_running_query_keeps_the_sources_of_a_merge),
        CASE(sources_that_a_crash_leaves_are_dropped_without_another_merge),
        CASE(a_missing_block_is_listed_only_for_its_own_times),
        CASE(the_oldest_samples_are_evicted_and_remembered),
        CASE(an_eviction_from_a_full_disk_is_remembered),
        CASE(files_that_the_store_has_deleted_are_not_missed_after_a_crash),
        CASE(a_burst_of_unsealed_samples_evicts_nothing),
        CASE(samples_expire_only_by_a_confirmed_clock),
        CASE(a_deleted_corrupt_block_is_reported_until_it_would_have_expired),
        CASE(a_crash_at_any_step_of_the_migration_loses_nothing),
        CASE(a_running_query_keeps_the_samples_of_its_parts),
        CASE(a_finished_migration_is_remembered_until_more_samples_arrive),
    };
    log_init(open("/dev/null", O_WRONLY | O_CLOEXEC), LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
