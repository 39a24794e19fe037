/* Schedules the log store's blocking operations ("tasks") as background jobs. Tasks run one at a
 * time in the order in which they were queued, except that tasks that free disk space go first.
 *
 * While a unit has a task, no other operation may use the unit. */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

/* how long the memory for sealing is kept for the next segment */
#define SEAL_MEMORY_KEPT CLK_S(3)

void log_file_queue_task(struct logstore *store, struct stored_log_file *unit,
                         enum log_file_task_kind kind)
{
    CHECK(unit->task == UNIT_TASK_NONE);
    unit->task = kind;
    list_remove(&unit->link);
    (kind == UNIT_TASK_REMOVE ? list_push_front : list_push_back)(&store->tasks, &unit->link);
    logstore_wake(store);
}

static void handle_task_success(struct logstore *store, const struct log_file_task *task,
                                struct stored_log_file *unit)
{
    if (task->kind == UNIT_TASK_REMOVE) {
        store->leaving -= unit->bytes;
        log_file_set_summary(store, unit, (struct log_file_content_summary){0});
    } else if (task->kind != UNIT_TASK_DISCARD_DRAFT) {
        log_file_set_summary(store, unit, task->info);
    }
    if (task->kind == UNIT_TASK_SEAL) {
        store->counts.seals++;
        store->sealed_at = store->now;
        store->compaction.is_due = true;
    }
    if (task->kind != UNIT_TASK_CHECK && task->kind != UNIT_TASK_DISCARD_DRAFT) {
        unit->placement.is_fresh = task->kind == UNIT_TASK_SEAL;
        unit->recent_until = compaction_recent_until(store);
    }
    unit->checks_left = task->kind == UNIT_TASK_DISCARD_DRAFT ? unit->checks_left : 0;
    log_file_queue_placement_check(store, unit);
}

/* Applies the result of UNIT_TASK_PURGE. A renamed file has replaced the part even if the task then
 * failed. */
static void apply_purge_result(struct logstore *store, const struct log_file_task *task,
                               struct stored_log_file *unit)
{
    if (task->is_renamed) {
        log_file_set_summary(store, unit, task->info);
    }
    if (task->err == ERR_OK) {
        unit->purged = task->generation;
    } else if (!store->is_stopping) {
        purge_mark_pass_failed(store);
        logstore_report_disk_error(store, &task->note);
    }
    if (task->err == ERR_CORRUPT) {
        log_file_suspect_corruption(store, unit);
    }
    log_file_queue_placement_check(store, unit);
}

static void handle_task_failure(struct logstore *store, const struct log_file_task *task,
                                struct stored_log_file *unit)
{
    struct log_file_content_summary info = log_file_get_summary(unit);
    const bool was_damaged = info.copy.is_damaged;
    const bool is_out_of_resources = task->err == ERR_NO_SPACE || task->err == ERR_FULL;
    const bool has_lost_part = task->is_renamed && info.copy.is_sealed;
    if (has_lost_part) {
        /* The renamed file has replaced the old part, at least until a power failure. */
        info = task->info;
    }
    if (has_lost_part ||
        (!is_out_of_resources && (task->kind == UNIT_TASK_SEAL || task->kind == UNIT_TASK_CHECK))) {
        /* The mark stays until another node's copy replaces the file, or a retry succeeds. */
        info.copy.is_damaged = true;
        if (task->err == ERR_CORRUPT || !info.copy.is_sealed) {
            unit->checks_left = 0;
        } else if (has_lost_part || !was_damaged) {
            unit->checks_left = LOGSTORE_CHECKS;
        } else if (unit->checks_left > 0) {
            unit->checks_left--;
        }
        log_file_set_summary(store, unit, info);
    }
    if (task->kind == UNIT_TASK_REMOVE || task->kind == UNIT_TASK_DISCARD_DRAFT) {
        unit->task = task->kind;
        list_push_back(&store->tasks, &unit->link);
        store->eviction.is_unsaved |= task->evictions != NULL;
    } else if (is_out_of_resources || !was_damaged) {
        /* Otherwise the periodic sweep evaluates the unit again. */
        log_file_queue_placement_check(store, unit);
    }
    if (task->err == ERR_NO_SPACE) {
        logstore_suspend_writes(store, task->err, &task->note);
    } else {
        logstore_report_disk_error(store, &task->note);
    }
    store->tasks_resume_at = store->now + LOGSTORE_ROUND;
}

static void on_task_done(struct job *job)
{
    struct log_file_task *task = CONTAINER_OF(job, struct log_file_task, job);
    struct logstore *store = task->store;
    struct stored_log_file *unit = task->unit;
    if (task->err != ERR_OK) {
        file_list_fail_task(store, task);
    }
    if (task->kind == UNIT_TASK_SAVE_FILE_LIST) { /* A long list is saved less often. */
        store->file_list.save_at = store->now + LOGSTORE_PAUSE + CLK_MS(store->held);
    } else if (task->kind == UNIT_TASK_MARK_MIGRATED) {
        store->migration.is_marked = task->err == ERR_OK;
        store->migration.mark_at = store->now + LOGSTORE_RETRY;
    } else if (task->kind == UNIT_TASK_SAVE_LOSSES) {
        if (task->err != ERR_OK) {
            logstore_report_disk_error(store, &task->note);
            store->losses.is_unsaved = true;
            store->losses.save_at = store->now + LOGSTORE_PAUSE;
        }
    } else if (unit == NULL && task->err == ERR_OK) {
        store->disk = task->disk;
        store->compaction.is_due = true;
    } else if (unit == NULL) {
        logstore_suspend_writes(store, task->err, &task->note);
    } else {
        unit->task = UNIT_TASK_NONE;
        unit->installed = task->err;
        log_file_set_temp_file_bytes(store, unit, 0);
        unit->purged = task->is_renamed ? 0 : unit->purged;
        if (task->adds_samples) {
            store->migration.is_marked = false;
            migration_set_samples(store, unit, SAMPLES_PRESENT);
        }
        if (task->kind == UNIT_TASK_MEASURE || task->kind == UNIT_TASK_EVICT) {
            eviction_finish_task(store, task);
        } else if (task->kind == UNIT_TASK_PURGE) {
            apply_purge_result(store, task, unit);
        } else if (task->kind == UNIT_TASK_STRIP) {
            migration_finish_strip(store, task);
        } else if (task->err == ERR_OK) {
            handle_task_success(store, task, unit);
        } else if (!store->is_stopping) {
            handle_task_failure(store, task, unit);
        }
    }
    store->wants_disk = false;
    task->kind = UNIT_TASK_NONE;
    logstore_wake(store);
}

/* `unit` is NULL for a task that concerns the directory. */
static void start_task(struct logstore *store, struct stored_log_file *unit,
                       enum log_file_task_kind kind)
{
    struct log_file_task *task = &store->task;
    buf_done(&task->deletions);
    buf_done(&task->losses);
    buf_done(&task->file_list);
    mem_free(task->shares.list);
    mem_free(task->evictions);
    *task = (struct log_file_task){
        .job = {.work = files_run_task, .done = on_task_done, .rank = JOB_SEAL},
        .store = store,
        .kind = kind,
        .unit = unit,
        .disk = store->disk};
    if (unit != NULL) {
        task->key = unit->placement.key;
        task->info = log_file_get_summary(unit);
        task->file = unit->file;
        task->adds_samples = kind == UNIT_TASK_SEAL && unit->samples != SAMPLES_NONE;
    }
    if (task->kind == UNIT_TASK_PURGE) {
        buf_init(&task->deletions, DELETION_LIST_BYTES_MAX);
        CHECK_OK(buf_append(&task->deletions, buf_bytes(&store->purging.list)));
        task->generation = store->purging.generation;
    }
    if (task->kind == UNIT_TASK_SAVE_LOSSES) {
        losses_encode(&store->losses, &task->losses);
    }
    if (task->kind == UNIT_TASK_EVICT) {
        eviction_choose_senders_for_part(store, task);
    }
    if (task->kind == UNIT_TASK_REMOVE && store->eviction.is_unsaved) {
        task->evictions = mem_alloc(sizeof(*task->evictions));
        *task->evictions = store->eviction.list;
    }
    file_list_begin_task(store, task);
    if (store->env.run(store->env.self, &task->job) != ERR_OK) {
        file_list_fail_task(store, task);
        task->kind = UNIT_TASK_NONE; /* A later call of logstore_run_pending_work retries. */
        task->file = NULL;
    } else if (kind == UNIT_TASK_SAVE_LOSSES) {
        store->losses.is_unsaved = false;
    } else if (unit != NULL) {
        list_remove(&unit->link);
        unit->file = NULL;
        unit->has_draft = false;
        store->eviction.is_unsaved = store->eviction.is_unsaved && task->evictions == NULL;
    }
}

static void scrub_next_part(struct logstore *store)
{
    for (size_t at = log_files_lower_bound(store, store->scrubbed); at < store->unit_count; at++) {
        struct stored_log_file *unit = store->units[at];
        if (unit->placement.local.is_sealed && !log_file_is_busy(unit) &&
            segment_placement_key_cmp(unit->placement.key, store->scrubbed) > 0) {
            store->scrubbed = unit->placement.key;
            store->scrub_at = store->now +
                              CLK_MS(unit->bytes * 1000 / store->cfg.scrub_bytes_per_s) +
                              LOGSTORE_ROUND / 2;
            log_file_queue_task(store, unit, UNIT_TASK_CHECK);
            return;
        }
    }
    store->scrubbed = (struct log_file_id){0};
    store->scrub_at = store->now + store->cfg.scrub_every;
}

void log_file_tasks_start_next(struct logstore *store)
{
    if (store->task.kind == UNIT_TASK_NONE && store->now >= store->sealed_at + SEAL_MEMORY_KEPT) {
        buf_done(&store->seal_memory);
    }
    if (store->task.kind == UNIT_TASK_NONE && file_list_is_due(store)) {
        start_task(store, NULL, UNIT_TASK_SAVE_FILE_LIST);
    }
    if (store->task.kind != UNIT_TASK_NONE || store->is_stopping) {
        return;
    }
    if (store->losses.is_unsaved && store->now >= store->losses.save_at) {
        start_task(store, NULL, UNIT_TASK_SAVE_LOSSES);
        return;
    }
    if (store->now < store->tasks_resume_at) {
        return;
    }
    if (list_empty(&store->tasks)) {
        purge_next_part(store);
    }
    if (list_empty(&store->tasks)) {
        migration_strip_next_part(store);
    }
    if (list_empty(&store->tasks) && store->cfg.scrub_bytes_per_s > 0 &&
        store->now >= store->scrub_at) {
        scrub_next_part(store);
    }
    if (store->wants_disk) {
        start_task(store, NULL, UNIT_TASK_CREATE_DIR);
    } else if (migration_wants_marker(store)) {
        start_task(store, NULL, UNIT_TASK_MARK_MIGRATED);
    } else if (!list_empty(&store->tasks)) {
        struct stored_log_file *unit =
            CONTAINER_OF(store->tasks.next, struct stored_log_file, link);
        start_task(store, unit, unit->task);
    }
}
