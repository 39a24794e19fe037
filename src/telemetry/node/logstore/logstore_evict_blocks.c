/* Keeps the metric store within its disk limit by evicting the blocks with the oldest samples (ADR
 * 0137).
 *
 * A segment is many times larger than the block that it will become, so segments never cause an
 * eviction: they are sealed early instead, and puts wait for that. Compaction causes none either,
 * because the space for one merged block is kept free. */
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "text/text.h"

void eviction_record_lost_samples(struct logstore *store, const struct stored_log_file *unit)
{
    struct logstore_evictions *list = &store->eviction.list;
    struct logstore_sender_eviction *all = &list->senders[0];
    const clk_ms now_ms = store->env.cluster_ms(store->env.self);
    const int64_t newest = unit->placement.local.newest;
    /* The times of a corrupt segment are unknown. */
    const int64_t until = newest == INT64_MAX ? (int64_t)CLK_MS(now_ms) : newest;
    char text[25];
    all->until = until > all->until ? until : all->until;
    all->at_ms = now_ms;
    list->count = 1;
    store->eviction.is_unsaved = true;
    text_utc((uint64_t)all->until / CLK_MS(1), text);
    log_event(LOG_METRICS_EVICTED, "until=%s limit_mib=%llu", text,
              (unsigned long long)(store->limit >> 20));
}

/* Returns the block to evict if the blocks take too much space, or else NULL. */
static struct stored_log_file *find_excess_block(const struct logstore *store)
{
    const uint64_t block_bytes_max = compaction_block_bytes_max(store);
    const uint64_t allowed = store->limit - (2 * block_bytes_max);
    const uint64_t used = store->used - store->leaving - store->segment_bytes;
    const bool has_too_many = store->held > store->files_max;
    if (used <= allowed && !has_too_many) {
        return NULL;
    }
    /* If the wall clock has jumped, only the order of arrival shows which block is the oldest. */
    const bool is_by_time = store->env.aging(store->env.self) == LOGSTORE_BY_LINES;
    struct stored_log_file *oldest = NULL;
    uint64_t merged_bytes = 0;
    for (size_t i = 0; i < store->unit_count; i++) {
        struct stored_log_file *unit = store->units[i];
        if (compaction_find_merged_block(store, unit) != NULL) {
            merged_bytes += unit->bytes;
        } else if (unit->placement.local.is_sealed &&
                   (oldest == NULL || (is_by_time && unit->placement.local.newest <
                                                         oldest->placement.local.newest))) {
            oldest = unit;
        }
    }
    return used - min_u64(merged_bytes, block_bytes_max) > allowed || has_too_many ? oldest : NULL;
}

void eviction_free_block_space(struct logstore *store)
{
    for (struct stored_log_file *unit = find_excess_block(store);
         unit != NULL && !log_file_is_busy(unit); unit = find_excess_block(store)) {
        log_file_evict(store, unit);
    }
    if (store->segment_bytes == 0 || store->used - store->leaving < store->limit) {
        return;
    }
    store->open.is_ending = true;
    size_t from = 0;
    if (!logstore_has_no_space(store)) {
        (void)eviction_seal_segments(store);
    } else { /* There is no space to seal anything. */
        (void)eviction_remove_oldest_file(store, &from);
    }
}
