/* Moves the metric samples that were stored below feature version 4 out of the log store (ADR
 * 0137). Each node does this for its own files, copies included.
 *
 *   SAMPLES_PRESENT --the metric store makes a block--> SAMPLES_COPIED --rewrite--> SAMPLES_NONE
 *
 * A crash repeats a step, and duplicate samples are harmless. The empty file "migrated" says that
 * no part has samples. Without it, a start must assume that all parts have some. */
#include "logstore/logstore_priv.h"
#include "part/part_purge.h"

#define MARKER_FILE "migrated"

void logstore_begin_migration(struct logstore *metric_store, struct logstore *log_store)
{
    metric_store->compaction.log_store = log_store;
    log_store->migration.is_on = true;
}

void migration_set_samples(struct logstore *store, struct stored_log_file *unit,
                           enum log_file_samples samples)
{
    size_t *counts = store->migration.counts;
    counts[unit->samples] -= unit->samples != SAMPLES_NONE ? 1 : 0;
    counts[samples] += samples != SAMPLES_NONE ? 1 : 0;
    unit->samples = samples;
}

/* ---- on a worker thread, or at startup ------------------------------------------------------- */

bool migration_marker_exists(struct disk *disk)
{
    struct disk_file *file = NULL;
    struct err_note ignored;
    const bool exists = disk_open(disk, MARKER_FILE, &file, &ignored) == ERR_OK;
    disk_close(file);
    return exists;
}

enum err migration_create_marker(struct log_file_task *task)
{
    TRY(err_ignore(disk_create(task->disk, MARKER_FILE, &task->file, &task->note), ERR_EXISTS));
    return disk_sync_dir(task->disk, &task->note);
}

enum err migration_remove_marker(struct log_file_task *task)
{
    const enum err err = disk_remove(task->disk, MARKER_FILE, &task->note);
    return err == ERR_OK ? disk_sync_dir(task->disk, &task->note) : err_ignore(err, ERR_NOT_FOUND);
}

struct sample_search {
    struct part_scan scan;
    bool has_samples;
};

static bool note_metric_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    CONTAINER_OF(scan, struct sample_search, scan)->has_samples |=
        labels_get(stream->labels, LABEL_METRIC).len > 0;
    return false;
}

enum err migration_part_has_samples(struct log_file_task *task, struct disk_file *part,
                                    bool *ret_has)
{
    struct sample_search self = {.scan = {.stream = note_metric_stream}};
    TRY(files_scan_part(task, part, &self.scan));
    *ret_has = self.has_samples;
    return ERR_OK;
}

static bool is_log_stream(struct part_stream_keep_predicate *choice, struct bytes labels)
{
    (void)choice;
    return labels_get(labels, LABEL_METRIC).len == 0;
}

enum err migration_strip_part(struct log_file_task *task, struct disk_file *part)
{
    struct part_stream_keep_predicate choice = {is_log_stream};
    TRY(files_create(task->disk, task->key, FILE_OF_DRAFT, &task->file, &task->note));
    return part_rewrite_with_chosen_streams(part, &choice, task->file, &task->job.progress,
                                            &task->note);
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static bool is_ready_to_copy(const struct logstore *store, const struct stored_log_file *unit)
{
    return unit->samples == SAMPLES_PRESENT && unit->retry_at <= store->now;
}

/* A follower must get the part with its samples, because the part replaces its segment. */
static bool is_ready_to_strip(const struct logstore *store, const struct stored_log_file *unit)
{
    return unit->samples == SAMPLES_COPIED && unit->readers == 0 &&
           !segment_placement_may_replace_a_copy(&store->view, &unit->placement);
}

/* Returns the first intact and idle part from `*cursor` on that is ready, and moves the cursor
 * there. After the last unit, the search continues with the first. */
static struct stored_log_file *
find_ready_part(const struct logstore *store, struct log_file_id *cursor,
                bool (*is_ready)(const struct logstore *store, const struct stored_log_file *unit))
{
    const size_t first = log_files_lower_bound(store, *cursor);
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[(first + i) % store->unit_count];
        const struct log_file_replica copy = unit->placement.local;
        if (copy.is_sealed && !copy.is_damaged && !log_file_is_busy(unit) &&
            is_ready(store, unit)) {
            *cursor = unit->placement.key;
            return unit;
        }
    }
    return NULL;
}

const struct stored_log_file *migration_next_part_to_copy(struct logstore *store)
{
    struct migration_state *state = &store->migration;
    return state->counts[SAMPLES_PRESENT] > 0
               ? find_ready_part(store, &state->copy_cursor, is_ready_to_copy)
               : NULL;
}

void migration_finish_copy(struct logstore *store, struct merge_source part, bool had_samples)
{
    struct stored_log_file *unit = log_files_find(store, part.key);
    /* Otherwise the part was deleted, or replaced by a longer copy. */
    if (unit->placement.local.is_present && unit->placement.local.covers == part.covers) {
        migration_set_samples(store, unit, had_samples ? SAMPLES_COPIED : SAMPLES_NONE);
    }
    logstore_wake(store);
}

void migration_strip_next_part(struct logstore *store)
{
    struct migration_state *state = &store->migration;
    if (state->counts[SAMPLES_COPIED] == 0 || store->now < state->strip_at) {
        return;
    }
    struct stored_log_file *unit = find_ready_part(store, &state->strip_cursor, is_ready_to_strip);
    if (unit != NULL) {
        log_file_queue_task(store, unit, UNIT_TASK_STRIP);
    } else {
        state->strip_at = store->now + LOGSTORE_ROUND / 2;
    }
}

/* After a failure the samples stay in the part, where no query reads them. */
void migration_finish_strip(struct logstore *store, const struct log_file_task *task)
{
    if (task->is_renamed) {
        log_file_set_summary(store, task->unit, task->info);
    }
    if (task->err != ERR_OK && !store->is_stopping) {
        logstore_report_disk_error(store, &task->note);
        log_file_suspect_corruption(store, task->unit);
    }
    migration_set_samples(store, task->unit, SAMPLES_NONE);
    log_file_queue_placement_check(store, task->unit);
}

bool migration_wants_marker(const struct logstore *store)
{
    const struct migration_state *state = &store->migration;
    return state->is_on && !state->is_marked &&
           state->counts[SAMPLES_PRESENT] + state->counts[SAMPLES_COPIED] == 0 &&
           store->disk != NULL && store->now >= state->mark_at;
}
