/* Maintains the table of units (log segments and parts), carries out the plans that
 * segment_placement.h makes for them, and accounts for their disk space.
 *
 * A unit is evaluated whenever something about it changes. All units are evaluated when a member's
 * status changes, and once a minute to check their age. */
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

enum {
    EVALUATIONS_PER_STEP = 1024
};

size_t log_files_lower_bound(const struct logstore *store, struct log_file_id key)
{
    size_t low = 0;
    size_t high = store->unit_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (segment_placement_key_cmp(store->units[middle]->placement.key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct stored_log_file *log_files_find(const struct logstore *store, struct log_file_id key)
{
    size_t at = log_files_lower_bound(store, key);
    bool is_it = at < store->unit_count &&
                 segment_placement_key_cmp(store->units[at]->placement.key, key) == 0;
    return is_it ? store->units[at] : NULL;
}

struct stored_log_file *log_files_get_or_create(struct logstore *store, struct log_file_id key)
{
    struct stored_log_file *unit = log_files_find(store, key);
    if (unit != NULL) {
        return unit;
    }
    if (store->unit_count == store->unit_cap) {
        store->unit_cap = store->unit_cap * 2 + 16;
        store->units = mem_resize(store->units, store->unit_cap * sizeof(struct stored_log_file *));
    }
    size_t at = log_files_lower_bound(store, key);
    memmove(store->units + at + 1, store->units + at,
            (store->unit_count++ - at) * sizeof(struct stored_log_file *));
    unit = store->units[at] = mem_alloc(sizeof(*unit));
    unit->placement.key = key;
    list_push_back(&store->to_evaluate, &unit->link);
    return unit;
}

static void free_stored_log_file(struct stored_log_file *unit)
{
    disk_close(unit->file);
    mem_free(unit->placement.holders);
    mem_free(unit->shares.list);
    mem_free(unit);
}

static void drop_log_file_from_table(struct logstore *store, struct stored_log_file *unit)
{
    size_t at = log_files_lower_bound(store, unit->placement.key);
    memmove(store->units + at, store->units + at + 1,
            (--store->unit_count - at) * sizeof(struct stored_log_file *));
    free_stored_log_file(unit);
}

void log_files_free(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        free_stored_log_file(store->units[i]);
    }
    mem_free(store->units);
}

/* ---- changes --------------------------------------------------------------------------------- */

bool log_file_is_busy(const struct stored_log_file *unit)
{
    return unit->is_streamed || unit->task != UNIT_TASK_NONE;
}

struct log_file_content_summary log_file_get_summary(const struct stored_log_file *unit)
{
    return (struct log_file_content_summary){
        .copy = unit->placement.local, .oldest = unit->oldest, .bytes = unit->bytes};
}

static bool replicas_have_same_flags(struct log_file_replica a, struct log_file_replica b)
{
    return a.is_present == b.is_present && a.is_sealed == b.is_sealed && a.is_open == b.is_open &&
           a.is_damaged == b.is_damaged && a.is_retired == b.is_retired;
}

static bool waits_for_seal(const struct logstore *store, const struct stored_log_file *unit)
{
    const struct log_file_replica local_copy = unit->placement.local;
    return unit->placement.key.origin == store->cfg.storage_id && local_copy.is_present &&
           !local_copy.is_sealed && !local_copy.is_damaged;
}

static uint64_t bytes_of_segment(const struct stored_log_file *unit)
{
    return unit->placement.local.is_present && !unit->placement.local.is_sealed ? unit->bytes : 0;
}

void log_file_set_summary(struct logstore *store, struct stored_log_file *unit,
                          struct log_file_content_summary info)
{
    const struct log_file_replica was = unit->placement.local;
    eviction_track_log_file_change(store, unit, info);
    store->unsealed -= waits_for_seal(store, unit);
    store->held = store->held - was.is_present + info.copy.is_present;
    store->used = store->used - unit->bytes + info.bytes;
    store->segment_bytes -= bytes_of_segment(unit);
    unit->placement.local = info.copy;
    unit->oldest = info.oldest;
    unit->bytes = info.bytes;
    unit->merged_into = was.covers == info.copy.covers ? unit->merged_into : 0;
    store->segment_bytes += bytes_of_segment(unit);
    store->unsealed += waits_for_seal(store, unit);
    losses_track_local_file(store, unit, was);
    if (info.copy.is_damaged && !was.is_damaged) {
        log_event(LOG_LOGS_DAMAGED, "unit=%016llx-%016llx directory=%s",
                  (unsigned long long)unit->placement.key.number,
                  (unsigned long long)unit->placement.key.origin,
                  store->cfg.holds_metrics ? "logs/metrics" : "logs");
    }
    /* A segment's growth is not reported here: the peers are notified when writing to the segment
     * ends. */
    if (!replicas_have_same_flags(was, info.copy) ||
        (was.covers != info.copy.covers && info.copy.is_sealed)) {
        inventory_announce_change(store, unit->placement.key);
        log_file_queue_placement_check(store, unit);
    }
}

void log_file_set_temp_file_bytes(struct logstore *store, struct stored_log_file *unit,
                                  uint64_t bytes)
{
    store->used = store->used - unit->draft_bytes + bytes;
    unit->draft_bytes = bytes;
}

void log_file_set_remote_replica(struct logstore *store, struct stored_log_file *unit,
                                 raft_node_id node, struct log_file_replica copy)
{
    struct log_file_replica_set *placement = &unit->placement;
    const struct log_file_replica was = segment_placement_replica_on_node(placement, node);
    if (replicas_have_same_flags(was, copy) && was.covers == copy.covers) {
        return;
    }
    uint32_t at = 0;
    while (at < placement->holder_count && placement->holders[at].node != node) {
        at++;
    }
    if (copy.is_present && at == placement->holder_count) {
        placement->holders =
            mem_resize(placement->holders, ++placement->holder_count * sizeof(*placement->holders));
    }
    if (copy.is_present) {
        placement->holders[at] = (struct log_file_remote_replica){node, copy};
    } else if (at < placement->holder_count) {
        placement->holders[at] = placement->holders[--placement->holder_count];
    }
    log_file_queue_placement_check(store, unit);
}

void log_file_suspect_corruption(struct logstore *store, struct stored_log_file *unit)
{
    struct log_file_content_summary info = log_file_get_summary(unit);
    if (!info.copy.is_present || info.copy.is_damaged) {
        return;
    }
    if (info.copy.is_sealed) {
        unit->checks_left = 1;
        log_file_queue_placement_check(store, unit);
    } else { /* Sealing the segment will show whether it is really corrupt. */
        info.copy.is_damaged = true;
        log_file_set_summary(store, unit, info);
    }
}

void log_file_queue_removal(struct logstore *store, struct stored_log_file *unit)
{
    log_file_set_summary(store, unit, (struct log_file_content_summary){.bytes = unit->bytes});
    migration_set_samples(store, unit, SAMPLES_NONE);
    store->leaving += unit->bytes;
    log_file_queue_task(store, unit, UNIT_TASK_REMOVE);
    if (unit->readers > 0) {
        list_remove(&unit->link);
    }
}

void log_file_unpin(struct logstore *store, struct stored_log_file *unit)
{
    CHECK(unit != NULL && unit->readers > 0);
    if (--unit->readers == 0 && unit->task == UNIT_TASK_REMOVE) {
        list_push_front(&store->tasks, &unit->link);
        logstore_wake(store);
    }
}

void log_file_end_writing(struct logstore *store, struct stored_log_file *unit)
{
    struct log_file_content_summary info = log_file_get_summary(unit);
    unit->is_streamed = false;
    info.copy.is_open = false;
    log_file_set_summary(store, unit, info);
    inventory_announce_change(store, unit->placement.key);
    log_file_queue_placement_check(store, unit);
    if (unit->file == NULL || unit->task != UNIT_TASK_NONE) {
        return;
    }
    if (!info.copy.is_present) {
        log_file_queue_removal(store, unit);
    } else if (unit->has_draft) {
        log_file_queue_task(store, unit, UNIT_TASK_DISCARD_DRAFT);
    } else {
        disk_close(unit->file);
        unit->file = NULL;
    }
}

/* ---- disk space ------------------------------------------------------------------------------ */

void log_files_raise_eviction_floor(struct logstore *store, uint64_t number, uint64_t bytes)
{
    struct segment_placement_node *self = &store->view.self;
    if (self->floor == 0 && !store->cfg.holds_metrics) {
        log_event(LOG_LOGS_CROWDED, "used_mib=%llu limit_mib=%llu",
                  (unsigned long long)(store->used >> 20),
                  (unsigned long long)(store->limit >> 20));
    }
    self->floor = number > self->floor ? number : self->floor;
    store->largest_evicted = bytes > store->largest_evicted ? bytes : store->largest_evicted;
}

void log_file_evict_listed(struct logstore *store, struct stored_log_file *unit)
{
    log_files_raise_eviction_floor(store, unit->placement.key.number, unit->bytes);
    store->counts.evictions++;
    log_file_queue_removal(store, unit);
}

void log_file_evict(struct logstore *store, struct stored_log_file *unit)
{
    (store->cfg.holds_metrics ? eviction_record_lost_samples : eviction_record_lost_lines)(store,
                                                                                           unit);
    log_file_evict_listed(store, unit);
}

static void reset_eviction_floor_if_space(struct logstore *store)
{
    /* Resetting the floor lets other nodes send evicted units back. Do so only with enough free
     * space that the units are not evicted again immediately. */
    if (!store->is_disk_full && store->used + store->largest_evicted < store->limit / 2 &&
        store->held < store->files_max / 2) {
        store->view.self.floor = 0;
        store->largest_evicted = 0;
    }
}

bool logstore_has_no_space(const struct logstore *store)
{
    return store->is_disk_full || store->limit == 0;
}

enum err logstore_check_writable(const struct logstore *store)
{
    if (store->is_stopping) {
        return ERR_STOPPING;
    }
    if (store->refuses == ERR_OK && (store->lacks_inodes || logstore_has_no_space(store))) {
        return ERR_NO_SPACE;
    }
    if (store->refuses != ERR_OK || store->used < store->limit) {
        return store->refuses;
    }
    bool is_made = store->task.kind != UNIT_TASK_NONE || !list_empty(&store->tasks) ||
                   store->leaving > 0 || (store->cfg.holds_metrics && store->segment_bytes > 0);
    return is_made ? ERR_FULL : ERR_NO_SPACE;
}

/* ---- evaluating units ------------------------------------------------------------------------ */

void log_file_queue_placement_check(struct logstore *store, struct stored_log_file *unit)
{
    store->copies.is_outdated |= unit != store->open.unit || !unit->is_streamed;
    /* Otherwise the unit is queued when its background job ends. */
    if (unit->task == UNIT_TASK_NONE) {
        list_move_to_tail(&store->to_evaluate, &unit->link);
    }
}

void log_files_recheck_all_placements(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        log_file_queue_placement_check(store, store->units[i]);
    }
}

static enum segment_placement_action choose_placement_action(const struct logstore *store,
                                                             const struct stored_log_file *unit)
{
    const struct stored_log_file *block = compaction_find_merged_block(store, unit);
    if (block == NULL && !unit->placement.local.is_retired) {
        return segment_placement_plan(&store->view, &unit->placement).action;
    }
    return segment_placement_plan_merged(&store->view, &unit->placement,
                                         block != NULL ? &block->placement : NULL);
}

static void apply_placement_plan(struct logstore *store, struct stored_log_file *unit)
{
    if (log_file_is_busy(unit)) {
        return;
    }
    if (!unit->placement.local.is_present) {
        if (unit->offers == 0 && (unit->placement.key.origin != store->cfg.storage_id ||
                                  unit->placement.holder_count == 0)) {
            drop_log_file_from_table(store, unit);
        }
        return;
    }
    const enum segment_placement_action act = choose_placement_action(store, unit);
    if (act == SEGMENT_PLACEMENT_DROP) {
        log_file_queue_removal(store, unit);
    } else if (act == SEGMENT_PLACEMENT_RETIRE) {
        struct log_file_content_summary info = log_file_get_summary(unit);
        info.copy.is_retired = true;
        log_file_set_summary(store, unit, info);
    } else if (act == SEGMENT_PLACEMENT_SEAL) {
        log_file_queue_task(store, unit, UNIT_TASK_SEAL);
    } else if (unit->checks_left > 0) {
        log_file_queue_task(store, unit, UNIT_TASK_CHECK);
    } else if (act == SEGMENT_PLACEMENT_SEND && unit->placement.is_fresh) {
        /* A newly sealed part goes first, because the follower keeps the segment until the part
         * arrives. */
        list_push_front(&store->to_send, &unit->link);
    } else if (act == SEGMENT_PLACEMENT_SEND) {
        list_push_back(&store->to_send, &unit->link);
    }
}

void log_files_run_eviction_and_placement(struct logstore *store)
{
    (store->cfg.holds_metrics ? eviction_free_block_space : eviction_free_space_if_needed)(store);
    reset_eviction_floor_if_space(store);
    for (int i = 0; i < EVALUATIONS_PER_STEP && !list_empty(&store->to_evaluate); i++) {
        apply_placement_plan(
            store, CONTAINER_OF(list_pop_front(&store->to_evaluate), struct stored_log_file, link));
    }
}
