/* Schedules the removal of deleted log lines from this node's files (ADR 0082).
 *
 * Each node purges its own copies. A pass visits all units, and starts a task for each part that
 * has not been checked against the current deletions. It does so only while no other task waits.
 * Nothing about this is stored, so a node checks its parts again after a restart. A segment is
 * purged once it has become a part. */
#include "logstore/logstore_priv.h"

#define PURGE_RETRY CLK_S(30)

void logstore_set_deletions(struct logstore *store, struct bytes list)
{
    struct purge_state *purging = &store->purging;
    const struct bytes known = buf_bytes(&purging->list);
    if (bytes_eq(list, known)) {
        return;
    }
    *purging = (struct purge_state){.list = purging->list,
                                    .generation = purging->generation + 1,
                                    .done_until = purging->done_until};
    struct deletion_request deletion;
    for (struct bytes rest = list; deletion_next(&rest, &deletion);) {
        purging->newest = max_u64(purging->newest, deletion.created);
        /* Concurrent requests can be committed in another order than they were created. */
        if (deletion.created <= purging->done_until && !deletion_list_has(known, &deletion)) {
            purging->done_until = deletion.created - 1;
        }
    }
    buf_clear(&purging->list);
    CHECK_OK(buf_append(&purging->list, list));
    logstore_wake(store);
}

clk_ms logstore_purged_until(const struct logstore *store)
{
    return store->purging.done_until;
}

bool log_file_awaits_purge(const struct logstore *store, const struct stored_log_file *unit)
{
    return unit->placement.local.is_present && unit->purged != store->purging.generation &&
           deletion_list_overlaps(buf_bytes(&store->purging.list), unit->oldest,
                                  unit->placement.local.newest);
}

void purge_mark_pass_failed(struct logstore *store)
{
    store->purging.is_incomplete = true;
    store->purging.has_failed = true;
}

void purge_next_part(struct logstore *store)
{
    struct purge_state *purging = &store->purging;
    if (purging->list.len == 0 || store->now < purging->pass_at) {
        return;
    }
    for (size_t at = log_files_lower_bound(store, purging->cursor); at < store->unit_count; at++) {
        struct stored_log_file *unit = store->units[at];
        if (segment_placement_key_cmp(unit->placement.key, purging->cursor) == 0) {
            continue;
        }
        if (!log_file_awaits_purge(store, unit)) {
            unit->purged = unit->placement.local.is_sealed ? purging->generation : unit->purged;
        } else if (!unit->placement.local.is_sealed) {
            /* A later segment has only the lines that arrived after the requests. */
            purging->is_incomplete |=
                unit->placement.key.number >> LOGSTORE_TIME_SHIFT <= purging->newest;
        } else if (log_file_is_busy(unit)) {
            purging->is_incomplete = true;
        } else {
            purging->cursor = unit->placement.key;
            log_file_queue_task(store, unit, UNIT_TASK_PURGE);
            return;
        }
    }
    purging->done_until = purging->is_incomplete ? purging->done_until : purging->newest;
    purging->pass_at = store->now + (purging->has_failed ? PURGE_RETRY : LOGSTORE_ROUND / 2);
    purging->cursor = (struct log_file_id){0};
    purging->is_incomplete = purging->has_failed = false;
}
