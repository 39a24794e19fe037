/* Keeps the log store within its disk limit by evicting the oldest data of the largest sender
 * (ADR 0115).
 *
 * Once half of the limit is used, each part is measured. When space is short, the oldest part of
 * the largest sender is rewritten without that sender, or deleted if nothing else remains. Each
 * node does this for its own files, copies included. One such task is pending at a time.
 *
 * A part whose rewrite fails is kept, and the sender's next part is taken. If the sender has only
 * corrupt parts, the readable lines of the other senders are salvaged. If the disk stays too full
 * for any rewrite, the parts that have no other sender go first, and then a part is rewritten from
 * memory after its file has been deleted (ADR 0181). */
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

enum {
    /* Eviction keeps 1/HEADROOM_PART of the disk limit free, up to HEADROOM_BYTES_MAX, so that
     * writes do not have to wait for deletions. */
    HEADROOM_PART = 8,
    HEADROOM_BYTES_MAX = 128 * 1024 * 1024,
    /* A sender's eviction is logged again after this much time without one. */
    EVENT_PAUSE_MS = 10 * 60 * 1000,
    /* Retries, one per round, to measure a part or to rewrite it on a full disk. Also the
     * retries, one per LOGSTORE_RETRY, to read any of a corrupt part. */
    RETRIES_MAX = 10
};

/* The disk space that one sender uses in all measured parts. */
struct sender_total_disk_usage {
    struct map_node by_id;
    uint32_t id;
    uint64_t bytes; /* never 0 */
};

/* ---- accounts -------------------------------------------------------------------------------- */

static bool usage_has_id(const struct map_node *node, const void *id)
{
    return CONTAINER_OF_CONST(node, struct sender_total_disk_usage, by_id)->id ==
           *(const uint32_t *)id;
}

static struct sender_total_disk_usage *find_usage(const struct eviction_state *state, uint32_t id)
{
    struct map_node *node = map_find(&state->senders, hash_u64(id), usage_has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct sender_total_disk_usage, by_id);
}

static void add_part_usage_to_senders(struct eviction_state *state, struct stored_log_file *unit,
                                      struct part_disk_usage_by_sender shares)
{
    for (uint32_t i = 0; i < shares.count; i++) {
        struct sender_total_disk_usage *usage = find_usage(state, shares.list[i].id);
        if (usage == NULL) {
            usage = mem_alloc(sizeof(*usage));
            usage->id = shares.list[i].id;
            map_insert(&state->senders, &usage->by_id, hash_u64(usage->id));
        }
        usage->bytes += shares.list[i].bytes;
    }
    unit->shares = shares;
    state->unmeasured--;
}

static void subtract_part_usage_from_senders(struct eviction_state *state,
                                             struct stored_log_file *unit)
{
    for (uint32_t i = 0; i < unit->shares.count; i++) {
        struct sender_total_disk_usage *usage = find_usage(state, unit->shares.list[i].id);
        CHECK(usage != NULL);
        usage->bytes -= unit->shares.list[i].bytes;
        if (usage->bytes == 0) {
            map_remove(&state->senders, &usage->by_id);
            mem_free(usage);
        }
    }
    state->unmeasured += unit->shares.list != NULL ? 1 : 0;
    mem_free(unit->shares.list);
    unit->shares = (struct part_disk_usage_by_sender){0};
}

void eviction_track_log_file_change(struct logstore *store, struct stored_log_file *unit,
                                    struct log_file_content_summary info)
{
    struct eviction_state *state = &store->eviction;
    const bool was_sealed = unit->placement.local.is_sealed;
    if (was_sealed == info.copy.is_sealed && unit->bytes == info.bytes) {
        return;
    }
    subtract_part_usage_from_senders(state, unit);
    if (was_sealed) {
        state->unmeasured--;
        state->sealed_bytes -= unit->bytes;
    }
    if (info.copy.is_sealed) {
        state->unmeasured++;
        state->sealed_bytes += info.bytes;
    }
}

void eviction_free(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        subtract_part_usage_from_senders(&store->eviction, store->units[i]);
    }
    map_done(&store->eviction.senders);
    mem_free(store->task.shares.list);
    mem_free(store->task.evictions);
}

/* ---- tasks ----------------------------------------------------------------------------------- */

static void queue_eviction_task(struct logstore *store, struct stored_log_file *unit,
                                enum log_file_task_kind kind, bool is_urgent)
{
    store->eviction.has_task = true;
    log_file_queue_task(store, unit, kind);
    if (is_urgent) {
        list_remove(&unit->link);
        list_push_front(&store->tasks, &unit->link);
    }
}

/* Returns the oldest part that has lines of the sender and may be rewritten at time `at`, or
 * NULL. */
static struct stored_log_file *find_oldest_part_of_sender(const struct logstore *store, uint32_t id,
                                                          clk_ns at)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        if (unit->retry_at <= at && sender_usage_find(unit->shares, id) != NULL) {
            return unit;
        }
    }
    return NULL;
}

/* Senders of at least half the largest size go together, so that a part is not rewritten once for
 * each of many similar senders. No sender loses this part while it has an older one. */
void eviction_choose_senders_for_part(struct logstore *store, struct log_file_task *task)
{
    struct eviction_state *state = &store->eviction;
    state->lost_until = 0;
    task->salvages = state->salvages;
    task->has_replica = task->unit->placement.holder_count > 0;
    task->removes_first = state->rewrites_without_space == RETRIES_MAX && task->unit->readers == 0;
    const struct part_disk_usage_by_sender shares = task->unit->shares;
    task->evictions = mem_alloc(sizeof(*task->evictions));
    *task->evictions = state->list;
    task->started_ms = store->env.cluster_ms(store->env.self);
    task->shares.list = mem_alloc_array(shares.count, sizeof(*shares.list));
    task->shares.count = shares.count;
    for (uint32_t i = 0; i < shares.count; i++) {
        const uint32_t id = shares.list[i].id;
        const struct sender_total_disk_usage *usage = find_usage(state, id);
        CHECK(usage != NULL);
        const bool is_evicted = id == state->largest ||
                                (usage->bytes >= state->largest_bytes / 2 &&
                                 find_oldest_part_of_sender(store, id, CLK_NEVER) == task->unit);
        task->shares.list[i] =
            (struct sender_part_disk_usage){id, is_evicted ? 0 : shares.list[i].bytes};
    }
}

static void apply_measured_sender_usage(struct logstore *store, struct log_file_task *task)
{
    struct stored_log_file *unit = task->unit;
    if (task->shares.count == 0) { /* The part is empty or unreadable. */
        mem_free(task->shares.list);
        task->shares =
            (struct part_disk_usage_by_sender){mem_alloc(sizeof(struct sender_part_disk_usage)), 1};
        task->shares.list[0].bytes = (uint32_t)min_u64(unit->bytes + 1, UINT32_MAX);
    }
    store->eviction.failed_measurements = 0;
    add_part_usage_to_senders(&store->eviction, unit, task->shares);
    task->shares = (struct part_disk_usage_by_sender){0};
    log_file_queue_placement_check(store, unit);
}

/* Logs the senders whose eviction has begun. A full list forgets senders, so it would repeat its
 * events for each part: then only the largest sender is logged. */
static void log_and_store_new_evictions(struct logstore *store,
                                        const struct logstore_evictions *list)
{
    struct eviction_state *state = &store->eviction;
    for (uint32_t i = 0; i < list->count; i++) {
        const struct bytes labels = bytes_of(list->senders[i].labels, list->senders[i].labels_len);
        const uint32_t id = sender_id(labels);
        const struct logstore_sender_eviction *before = evictions_find(&state->list, id);
        const struct sender_total_disk_usage *usage = find_usage(state, id);
        if (usage == NULL ||
            (state->list.count == LOGSTORE_EVICTIONS_MAX && id != state->largest) ||
            (before != NULL && list->senders[i].at_ms <= before->at_ms + EVENT_PAUSE_MS)) {
            continue;
        }
        const struct sender_service_and_data_type sender = sender_from_labels(labels);
        log_event(LOG_LOGS_EVICTED, "signal=%s used_mib=%llu limit_mib=%llu sender=%.*s",
                  sender.signal, (unsigned long long)(usage->bytes >> 20),
                  (unsigned long long)(store->limit >> 20), BYTES_PRINT(sender.name.value));
    }
    state->list = *list;
    if (state->lost_until != 0) { /* The task has worked on a copy of the list. */
        evictions_add(&state->list, SENDER_ALL, state->lost_until,
                      store->env.cluster_ms(store->env.self));
    }
}

void eviction_record_lost_lines(struct logstore *store, const struct stored_log_file *unit)
{
    struct eviction_state *state = &store->eviction;
    const clk_ms now_ms = store->env.cluster_ms(store->env.self);
    /* The times of a corrupt file may be unknown. */
    const int64_t until = (int64_t)min_u64((uint64_t)unit->placement.local.newest, CLK_MS(now_ms));
    state->lost_until = until > state->lost_until ? until : state->lost_until;
    evictions_add(&state->list, SENDER_ALL, until, now_ms);
    state->is_unsaved = true;
}

/* Returns false if the part has nothing that could be salvaged. */
static bool schedule_salvage_retry(struct logstore *store, const struct log_file_task *task)
{
    struct eviction_state *state = &store->eviction;
    if (task->is_unreadable && (task->err == ERR_CORRUPT || task->err == ERR_NOT_FOUND ||
                                state->failed_salvages++ == RETRIES_MAX)) {
        return false;
    }
    state->salvage_at = store->now + LOGSTORE_RETRY;
    return true;
}

/* Schedules another attempt of a task that has failed without changing the part. Returns false if
 * the task must not be repeated. */
static bool schedule_retry(struct logstore *store, const struct log_file_task *task)
{
    struct eviction_state *state = &store->eviction;
    if (task->err == ERR_FULL) { /* The process has no free file descriptor. */
        store->tasks_resume_at = store->now + LOGSTORE_ROUND;
    } else if (task->kind == UNIT_TASK_MEASURE) {
        if (task->err == ERR_CORRUPT || state->failed_measurements == RETRIES_MAX) {
            return false;
        }
        state->failed_measurements++;
        store->tasks_resume_at = store->now + LOGSTORE_ROUND;
    } else if (task->err == ERR_NO_SPACE) {
        const bool begins_last_resort = state->rewrites_without_space == RETRIES_MAX - 1;
        state->rewrites_without_space += state->rewrites_without_space < RETRIES_MAX ? 1 : 0;
        store->tasks_resume_at = store->now + (begins_last_resort ? 0 : LOGSTORE_ROUND);
    } else if (task->salvages) {
        if (!schedule_salvage_retry(store, task)) {
            return false;
        }
    } else {
        task->unit->retry_at = store->now + LOGSTORE_RETRY;
        log_file_suspect_corruption(store, task->unit);
    }
    log_file_queue_placement_check(store, task->unit);
    return true;
}

void eviction_finish_task(struct logstore *store, struct log_file_task *task)
{
    struct stored_log_file *unit = task->unit;
    store->eviction.has_task = false;
    if (store->is_stopping) {
        return;
    }
    if (task->err != ERR_OK) {
        logstore_report_disk_error(store, &task->note);
    }
    if (task->err != ERR_OK && !task->is_renamed && !task->is_removed &&
        schedule_retry(store, task)) {
        return;
    }
    if (task->kind == UNIT_TASK_MEASURE) {
        apply_measured_sender_usage(store, task);
        return;
    }
    log_and_store_new_evictions(store, task->evictions);
    struct eviction_state *state = &store->eviction;
    state->failed_salvages = task->salvages ? 0 : state->failed_salvages;
    /* Space has been freed, so an ordinary rewrite gets another chance. */
    state->rewrites_without_space =
        task->is_renamed && !task->is_removed
            ? 0
            : (uint32_t)min_u64(state->rewrites_without_space, RETRIES_MAX - 1);
    if (!task->is_renamed) { /* Nothing else is in the part, or the rest is lost. */
        state->is_unsaved = true;
        (task->err != ERR_OK || task->salvages ? log_file_evict : log_file_evict_listed)(store,
                                                                                         unit);
        return;
    }
    store->counts.evictions++;
    unit->retry_at = 0;
    subtract_part_usage_from_senders(&store->eviction, unit);
    log_file_set_summary(store, unit, task->info);
    log_file_queue_placement_check(store, unit);
}

/* ---- choosing the next step ------------------------------------------------------------------ */

static bool is_short_of_space(const struct logstore *store)
{
    const uint64_t headroom = min_u64(store->limit / HEADROOM_PART, HEADROOM_BYTES_MAX);
    return store->used - store->leaving > store->limit - headroom;
}

/* True if deleting single senders cannot help: there are too many files, or no space at all. */
static bool must_evict_whole_files(const struct logstore *store)
{
    return store->held > store->files_max ||
           (logstore_has_no_space(store) && is_short_of_space(store));
}

bool eviction_remove_oldest_file(struct logstore *store, size_t *from)
{
    for (; *from < store->unit_count; ++*from) {
        struct stored_log_file *unit = store->units[*from];
        if (!unit->placement.local.is_present || unit->is_streamed) {
            continue;
        }
        if (unit->task != UNIT_TASK_NONE) {
            return false; /* Wait for this unit's task instead of evicting a newer unit. */
        }
        log_file_evict(store, unit);
        return true;
    }
    return false;
}

/* Returns false if no part can be measured now. */
static bool measure_senders_of_next_part(struct logstore *store)
{
    struct eviction_state *state = &store->eviction;
    const size_t first = log_files_lower_bound(store, state->cursor);
    for (size_t i = 0; state->unmeasured > 0 && i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[(first + i) % store->unit_count];
        if (unit->placement.local.is_sealed && unit->shares.list == NULL &&
            !log_file_is_busy(unit)) {
            state->cursor = unit->placement.key;
            queue_eviction_task(store, unit, UNIT_TASK_MEASURE, is_short_of_space(store));
            return true;
        }
    }
    return false;
}

bool eviction_seal_segments(struct logstore *store)
{
    if (store->refuses != ERR_OK) {
        return false;
    }
    if (store->task.kind != UNIT_TASK_NONE || !list_empty(&store->tasks)) {
        return true;
    }
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        const struct log_file_replica copy = unit->placement.local;
        if (!copy.is_present || copy.is_sealed || log_file_is_busy(unit)) {
            continue;
        }
        if (copy.is_damaged && unit->has_tried_seal) {
            log_file_evict(store, unit);
        } else { /* Sealing keeps the intact lines of a corrupt segment. */
            unit->has_tried_seal = copy.is_damaged;
            log_file_queue_task(store, unit, UNIT_TASK_SEAL);
        }
        return true;
    }
    return incoming_transfers_reject_segments(store);
}

/* Returns the sender's oldest part that is known to be corrupt, or NULL. */
static struct stored_log_file *find_corrupt_part(const struct logstore *store, uint32_t id)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        if (unit->placement.local.is_damaged && unit->checks_left == 0 &&
            sender_usage_find(unit->shares, id) != NULL) {
            return unit;
        }
    }
    return NULL;
}

/* Returns the oldest part that has no other sender, and so needs no rewrite, or NULL. */
static struct stored_log_file *find_unshared_part(const struct logstore *store, uint32_t id)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        if (unit->retry_at <= store->now && unit->shares.count == 1 &&
            unit->shares.list[0].id == id) {
            return unit;
        }
    }
    return NULL;
}

/* Returns false if no part is measured. */
static bool evict_oldest_of_largest_sender(struct logstore *store)
{
    struct eviction_state *state = &store->eviction;
    state->largest_bytes = 0;
    MAP_FOREACH (node, &state->senders) {
        const struct sender_total_disk_usage *usage =
            CONTAINER_OF(node, struct sender_total_disk_usage, by_id);
        if (usage->bytes > state->largest_bytes) {
            state->largest = usage->id;
            state->largest_bytes = usage->bytes;
        }
    }
    struct stored_log_file *unit = state->rewrites_without_space == RETRIES_MAX
                                       ? find_unshared_part(store, state->largest)
                                       : NULL;
    unit = unit != NULL ? unit : find_oldest_part_of_sender(store, state->largest, store->now);
    state->salvages = unit == NULL;
    if (state->salvages && store->now >= state->salvage_at) {
        unit = find_corrupt_part(store, state->largest);
    }
    if (unit != NULL && !log_file_is_busy(unit)) {
        queue_eviction_task(store, unit, UNIT_TASK_EVICT, true);
    }
    return state->largest_bytes > 0;
}

void eviction_free_space_if_needed(struct logstore *store)
{
    struct eviction_state *state = &store->eviction;
    size_t from = 0;
    if (!is_short_of_space(store)) {
        state->rewrites_without_space = 0;
    }
    while (must_evict_whole_files(store)) {
        if (!eviction_remove_oldest_file(store, &from)) {
            return;
        }
    }
    if (state->has_task || store->used <= store->limit / 2 || measure_senders_of_next_part(store) ||
        !is_short_of_space(store)) {
        return;
    }
    /* While most of the space is in segments, the largest sender is not known. */
    const uint64_t unsealed_bytes = store->used - store->leaving - state->sealed_bytes;
    if (unsealed_bytes > store->limit / 2 && eviction_seal_segments(store)) {
        return;
    }
    if (!evict_oldest_of_largest_sender(store)) {
        (void)eviction_remove_oldest_file(store, &from);
    }
}
