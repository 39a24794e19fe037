/* Merges the blocks of the metric store into longer ones, and copies the samples of log parts into
 * blocks (ADR 0137). One such job runs at a time, beside the store's other tasks.
 *
 * A merged block is a new unit of this node, and is replicated like any other. Each source stays
 * linked to it until segment_placement_plan_merged drops the source. The block lists its sources,
 * so the links survive a restart. A source that returns from a node that was away is an ordinary
 * block again, whose samples the next merge finds to be duplicates.
 *
 *   sources = { key | covers u32 } */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "series_block/series_block.h"
#include "series_block/series_reader.h"

#define WINDOW_MAX CLK_S(31 * 24 * 3600)

enum {
    /* Retention deletes whole blocks, so a window is at most this part of the retention period. */
    WINDOWS_IN_RETENTION = 10,
    BLOCKS_IN_LIMIT = 16, /* likewise for eviction and the disk limit */
    CANDIDATES_MAX = 4096,
    RECENT_QUIET_PERIODS = 3,
    SOURCE_BYTES = 20,
    MERGED_COVERS = 1 /* all copies of a merged block are equal; no segment is this short */
};

uint64_t compaction_block_bytes_max(const struct logstore *store)
{
    return min_u64(store->cfg.block_bytes, store->limit / BLOCKS_IN_LIMIT);
}

uint64_t logstore_claimed_bytes(const struct logstore *store)
{
    return store->used + store->compaction.wanted_bytes;
}

void logstore_set_free_bytes(struct logstore *store, uint64_t bytes)
{
    store->compaction.free_bytes = bytes;
}

/* ---- links from sources to their block ------------------------------------------------------- */

static void link_source(struct logstore *store, struct merge_source source,
                        struct stored_log_file *block)
{
    struct stored_log_file *unit = log_files_find(store, source.key);
    if (unit != NULL && unit != block && unit->placement.local.is_sealed &&
        unit->placement.local.covers <= source.covers) {
        unit->merged_into = block->placement.key.number;
        block->has_sources = true;
        log_file_queue_placement_check(store, unit);
    }
}

/* After an error the sources stay unlinked, and are merged once more. */
static void load_links_of_block(struct logstore *store, struct stored_log_file *block,
                                struct buf *sources)
{
    struct disk_file *file = NULL;
    struct err_note ignored;
    if (files_open(store->disk, block->placement.key, FILE_OF_PART, &file, &ignored) == ERR_OK &&
        series_block_read_sources(file, sources, &ignored) == ERR_OK) {
        for (struct reader from = reader_of(buf_bytes(sources));
             reader_left(&from) >= SOURCE_BYTES;) {
            const struct log_file_id key = logstore_decode_file_id(&from);
            link_source(store, (struct merge_source){key, read_u32(&from)}, block);
        }
    }
    disk_close(file);
}

void compaction_load_links(struct logstore *store)
{
    struct buf sources;
    buf_init(&sources, (size_t)BLOCK_MERGE_SOURCES_MAX * SOURCE_BYTES);
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        if (unit->placement.key.origin == store->cfg.storage_id &&
            unit->placement.local.covers == MERGED_COVERS) {
            load_links_of_block(store, unit, &sources);
        }
    }
    buf_done(&sources);
}

struct stored_log_file *compaction_find_merged_block(const struct logstore *store,
                                                     const struct stored_log_file *source)
{
    struct stored_log_file *block =
        source->merged_into == 0
            ? NULL
            : log_files_find(store,
                             (struct log_file_id){source->merged_into, store->cfg.storage_id});
    const bool is_intact =
        block != NULL && block->placement.local.is_present && !block->placement.local.is_damaged;
    return is_intact ? block : NULL;
}

/* A source is evaluated in each round, because its plan depends on the copies of another unit. */
static void review_links(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        store->units[i]->has_sources = false;
    }
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        struct stored_log_file *block = compaction_find_merged_block(store, unit);
        if (unit->merged_into != 0) {
            log_file_queue_placement_check(store, unit);
        }
        if (block != NULL) {
            block->has_sources = true;
        } else {
            unit->merged_into = 0;
        }
    }
}

/* ---- on the worker thread -------------------------------------------------------------------- */

static enum err write_merged_block(struct compaction_state *state, struct series_cursor *cursor)
{
    struct log_file_task *task = &state->task;
    uint8_t memory[BLOCK_MERGE_SOURCES_MAX * SOURCE_BYTES];
    struct buf sources = {memory, 0, sizeof(memory), sizeof(memory)};
    struct writer to = writer_of(&sources);
    for (size_t i = 0; state->owner == task->store && i < state->count; i++) {
        logstore_encode_file_id(&to, state->sources[i].key);
        write_u32(&to, state->sources[i].covers);
    }
    TRY(files_create(task->disk, task->key, FILE_OF_DRAFT, &task->file, &task->note));
    const struct series_block_target target = {
        .file = task->file,
        .sources = buf_bytes(&sources),
        .segment_bytes = sources.len > 0 ? MERGED_COVERS : state->sources[0].covers,
        .progress = &task->job.progress};
    struct series_block_summary summary;
    TRY(series_block_write(cursor, &target, &summary, &task->note));
    return files_publish_draft(task);
}

/* Opens the sources into `files`, and writes the block unless the source is a part without
 * samples. */
static enum err merge_files(struct compaction_state *state, struct series_reader *reader,
                            struct disk_file **files)
{
    struct log_file_task *task = &state->task;
    const bool is_migration = state->owner != task->store;
    for (size_t i = 0; i < state->count; i++) {
        bool has_samples = true;
        state->failed = i;
        TRY(files_open(state->owner->disk, state->sources[i].key, FILE_OF_PART, &files[i],
                       &task->note));
        if (is_migration) {
            TRY(migration_part_has_samples(task, files[i], &has_samples));
        }
        if (!has_samples) {
            return ERR_OK;
        }
        const struct series_file file = {
            .file = files[i], .kind = is_migration ? SERIES_FILE_PART : SERIES_FILE_BLOCK};
        TRY(series_reader_add(reader, &file, &task->note));
    }
    struct series_cursor *cursor = NULL;
    state->failed = state->count;
    TRY(series_reader_start(reader, &cursor, &task->note));
    return write_merged_block(state, cursor);
}

static void run_merge_job(struct job *job)
{
    struct compaction_state *state = CONTAINER_OF(job, struct compaction_state, task.job);
    struct log_file_task *task = &state->task;
    const struct series_selection all = {.to = INT64_MAX, .progress = &job->progress};
    struct disk_file *files[BLOCK_MERGE_SOURCES_MAX] = {0};
    struct series_reader *reader = NULL;
    state->failed = state->count;
    task->err = series_reader_new(&all, &reader, &task->note);
    if (task->err != ERR_OK) {
        return;
    }
    task->err = merge_files(state, reader, files);
    const struct disk_file *failed = series_reader_failed_file(reader);
    for (size_t i = 0; failed != NULL && i < state->count; i++) {
        state->failed = files[i] == failed ? i : state->failed;
    }
    series_reader_free(reader);
    for (size_t i = 0; i < state->count; i++) {
        disk_close(files[i]);
    }
    files_close_draft(task);
}

/* ---- starting and ending a job --------------------------------------------------------------- */

static void handle_merge_failure(struct logstore *store)
{
    struct compaction_state *state = &store->compaction;
    const struct log_file_task *task = &state->task;
    if (task->is_renamed) { /* The file may not be durable. */
        log_file_queue_removal(store, task->unit);
    }
    state->resume_at = store->now + LOGSTORE_PAUSE;
    if (task->err == ERR_CANCELED) {
        return;
    }
    logstore_report_disk_error(store, &task->note);
    for (size_t i = 0; i < state->count; i++) {
        struct stored_log_file *source = log_files_find(state->owner, state->sources[i].key);
        source->retry_at = state->owner->now + LOGSTORE_RETRY;
        if (i == state->failed) {
            log_file_suspect_corruption(state->owner, source);
        }
    }
}

static void on_merge_job_done(struct job *job)
{
    struct compaction_state *state = CONTAINER_OF(job, struct compaction_state, task.job);
    struct log_file_task *task = &state->task;
    struct logstore *store = task->store;
    struct stored_log_file *block = task->unit;
    task->kind = block->task = UNIT_TASK_NONE;
    if (task->is_renamed) {
        log_file_set_summary(store, block, task->info);
    }
    if (task->err != ERR_OK) {
        handle_merge_failure(store);
    } else if (state->owner != store) {
        block->recent_until = compaction_recent_until(store);
        migration_finish_copy(state->owner, state->sources[0], task->is_renamed);
    } else {
        store->counts.merges++;
        store->counts.merged_bytes += block->bytes;
        block->placement.is_fresh = true;
        for (size_t i = 0; i < state->count; i++) {
            link_source(store, state->sources[i], block);
        }
    }
    for (size_t i = 0; i < state->count; i++) {
        log_file_unpin(state->owner, log_files_find(state->owner, state->sources[i].key));
    }
    log_file_queue_placement_check(store, block);
    state->wanted_bytes = 0;
    state->is_due = true;
    logstore_wake(store);
}

/* Starts to write the unit `key` from the sources that have been chosen, once there is space. */
static void start_merge_job(struct logstore *store, struct log_file_id key, uint64_t bytes)
{
    struct compaction_state *state = &store->compaction;
    const struct stored_log_file *existing = log_files_find(store, key);
    state->wanted_bytes = bytes;
    if (bytes > state->free_bytes || (existing != NULL && log_file_is_busy(existing))) {
        return;
    }
    state->task = (struct log_file_task){
        .job = {.work = run_merge_job, .done = on_merge_job_done, .rank = JOB_COMPACT},
        .store = store,
        .kind = UNIT_TASK_MERGE,
        .unit = log_files_get_or_create(store, key),
        .disk = store->disk,
        .key = key};
    if (store->env.run(store->env.self, &state->task.job) != ERR_OK) {
        state->task.kind = UNIT_TASK_NONE;
        return;
    }
    state->task.unit->task = UNIT_TASK_MERGE;
    list_remove(&state->task.unit->link);
    for (size_t i = 0; i < state->count; i++) {
        log_files_find(state->owner, state->sources[i].key)->readers++;
    }
}

/* ---- choosing the next job ------------------------------------------------------------------- */

clk_ns compaction_recent_until(const struct logstore *store)
{
    return store->now + (RECENT_QUIET_PERIODS * store->cfg.quiet_period);
}

/* Returns how much a job may write. Eviction leaves space for a block of the largest size. */
static uint64_t bytes_for_next_block(const struct logstore *store)
{
    const uint64_t block_bytes = compaction_block_bytes_max(store);
    const uint64_t taken = store->used - store->segment_bytes + block_bytes;
    return min_u64(block_bytes, store->limit > taken ? store->limit - taken : 0);
}

static bool is_merge_candidate(const struct logstore *store, const struct stored_log_file *unit)
{
    return unit->merged_into == 0 && !unit->has_sources && unit->checks_left == 0 &&
           unit->retry_at <= store->now && !unit->is_streamed &&
           segment_placement_may_merge(&store->view, &unit->placement);
}

/* Returns false if no blocks should be merged now. */
static bool merge_next_blocks(struct logstore *store)
{
    struct compaction_state *state = &store->compaction;
    const size_t capacity = min_u64(store->unit_count, CANDIDATES_MAX);
    struct merge_candidate *candidates = mem_alloc_array(capacity + 1, sizeof(*candidates));
    size_t count = 0;
    for (size_t i = store->unit_count; i-- > 0 && count < capacity;) {
        const struct stored_log_file *unit = store->units[i];
        if (is_merge_candidate(store, unit)) {
            candidates[count++] =
                (struct merge_candidate){.key = unit->placement.key,
                                         .newest = unit->placement.local.newest,
                                         .bytes = unit->bytes,
                                         .is_recent = store->now < unit->recent_until};
        }
    }
    const struct merge_policy policy = {
        .now = (int64_t)CLK_MS(store->env.cluster_ms(store->env.self)),
        .window =
            (int64_t)min_u64(CLK_MS(store->cfg.retention_ms) / WINDOWS_IN_RETENTION, WINDOW_MAX),
        .bytes_max = bytes_for_next_block(store)};
    const struct merge_run run = block_merge_choose(candidates, count, &policy);
    uint64_t last_number = 0;
    state->owner = store;
    state->count = run.count;
    for (size_t i = 0; i < run.count; i++) {
        const struct log_file_id key = candidates[run.first + i].key;
        state->sources[i] =
            (struct merge_source){key, log_files_find(store, key)->placement.local.covers};
        last_number = max_u64(last_number, key.number);
    }
    mem_free(candidates);
    if (run.count == 0) {
        return false;
    }
    /* The block is as old as its newest source, for retention and for eviction floors. */
    struct log_file_id key = {last_number + 1 +
                                  rnd_below(&store->rnd, UINT64_C(1) << LOGSTORE_TIME_SHIFT),
                              store->cfg.storage_id};
    while (log_files_find(store, key) != NULL) {
        key.number++;
    }
    start_merge_job(store, key, run.bytes);
    return true;
}

/* The block gets the key of its part, so the holders of a part make copies of the same unit. */
static void copy_next_log_part(struct logstore *store)
{
    struct compaction_state *state = &store->compaction;
    const struct stored_log_file *part = migration_next_part_to_copy(state->log_store);
    if (part == NULL) {
        return;
    }
    const struct stored_log_file *block = log_files_find(store, part->placement.key);
    state->owner = state->log_store;
    state->sources[0] = (struct merge_source){part->placement.key, part->placement.local.covers};
    state->count = 1;
    store->wants_disk = store->disk == NULL;
    if (block != NULL &&
        replica_covers_other_replica(block->placement.local, part->placement.local)) {
        migration_finish_copy(state->owner, state->sources[0], true);
        state->is_due = true;
        logstore_wake(store);
    } else if (store->disk != NULL) {
        start_merge_job(store, part->placement.key,
                        min_u64(part->bytes, compaction_block_bytes_max(store)));
    }
}

void compaction_advance(struct logstore *store, bool is_round)
{
    struct compaction_state *state = &store->compaction;
    const bool is_running = state->task.kind != UNIT_TASK_NONE;
    if (is_running && (store->is_stopping || store->is_disk_full ||
                       store->used - store->segment_bytes >= store->limit)) {
        progress_cancel(&state->task.job.progress);
    }
    if (!is_round && !state->is_due) {
        return;
    }
    state->is_due = false;
    review_links(store);
    if (is_running) {
        return;
    }
    state->wanted_bytes = 0;
    if (!store->knows_members || store->now < state->resume_at ||
        logstore_check_writable(store) != ERR_OK) {
        return;
    }
    if (!merge_next_blocks(store) && state->log_store != NULL) {
        copy_next_log_part(store);
    }
}
