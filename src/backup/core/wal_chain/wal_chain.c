/* Follows the chains of an archive. See wal_chain.h. */
#include "wal_chain/wal_chain.h"

#include <stdlib.h>

#define HOUR_MS         (3600ULL * 1000)
#define LONG_REPLAY_MIN (1024ULL * 1024 * 1024)

enum {
    BASES_ALWAYS_KEPT = 8 /* a week of daily bases */
};

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* The longest of the pieces with one start comes first. */
static int compare_records(const void *left, const void *right)
{
    const struct wal_record *a = left;
    const struct wal_record *b = right;
    const int order = bytes_cmp(a->chain, b->chain);
    return order != 0           ? order
           : a->from != b->from ? compare_numbers(a->from, b->from)
                                : compare_numbers(b->to, a->to);
}

void wal_chain_sort(struct wal_catalog *catalog)
{
    if (catalog->count > 0) {
        qsort(catalog->at, catalog->count, sizeof(*catalog->at), compare_records);
    }
}

/* Follows the log from `plan->base` until a marker after `time_ms`, or until a gap. Sets the other
 * fields of the plan, whose `pieces` may be NULL, and returns the position that it has reached. */
static uint64_t follow_log(const struct wal_catalog *catalog, clk_ms time_ms, struct wal_plan *plan)
{
    const struct wal_record *base = plan->base;
    uint64_t reached = base->from;
    size_t count = 0;
    plan->stop = NULL;
    plan->count = 0;
    for (const struct wal_record *at = catalog->at; at < catalog->at + catalog->count; at++) {
        if (at->is_base || !bytes_eq(at->chain, base->chain) || at->from > reached) {
            continue;
        }
        if (at->to > reached) {
            reached = at->to;
            if (plan->pieces != NULL) {
                plan->pieces[count] = at;
            }
            count++;
        }
        if (at->marker >= base->to && (plan->stop == NULL || at->marker > plan->stop->marker)) {
            plan->stop = at;
            plan->count = count;
        }
        if (plan->stop != NULL && plan->stop->time_ms > time_ms) {
            break;
        }
    }
    return reached;
}

/* Returns the time of the last marker that `base` reaches, or 0. */
static clk_ms end_of(const struct wal_catalog *catalog, const struct wal_record *base)
{
    struct wal_plan plan = {.base = base};
    (void)follow_log(catalog, WAL_CHAIN_LATEST, &plan);
    return plan.stop != NULL ? plan.stop->time_ms : 0;
}

bool wal_chain_plan(const struct wal_catalog *catalog, clk_ms time_ms, struct wal_plan *plan)
{
    const bool is_latest = time_ms == WAL_CHAIN_LATEST;
    const struct wal_record *best = NULL;
    clk_ms best_end_ms = 0;
    for (const struct wal_record *at = catalog->at; at < catalog->at + catalog->count; at++) {
        const clk_ms end_ms = at->is_base && at->time_ms <= time_ms ? end_of(catalog, at) : 0;
        const bool is_newer = best == NULL || at->time_ms > best->time_ms;
        if (is_latest ? end_ms > best_end_ms || (end_ms > 0 && end_ms == best_end_ms && is_newer)
                      : end_ms > time_ms && is_newer) {
            best = at;
            best_end_ms = end_ms;
        }
    }
    if (best != NULL) {
        plan->base = best;
        (void)follow_log(catalog, time_ms, plan);
    }
    return best != NULL;
}

struct wal_neighbors wal_chain_find_neighbors(const struct wal_catalog *catalog, clk_ms time_ms)
{
    struct wal_neighbors found = {0};
    for (const struct wal_record *at = catalog->at; at < catalog->at + catalog->count; at++) {
        const clk_ms end_ms = at->is_base ? end_of(catalog, at) : 0;
        const clk_ms first_ms = (at->time_ms + 999) / 1000 * 1000;
        if (end_ms <= first_ms) {
            continue;
        }
        if (end_ms <= time_ms) {
            found.before_ms = max_u64(found.before_ms, (end_ms - 1) / 1000 * 1000);
        } else if (found.after_ms == 0 || first_ms < found.after_ms) {
            found.after_ms = first_ms;
        }
    }
    return found;
}

const struct wal_record *wal_chain_find_base(const struct wal_catalog *catalog,
                                             const struct wal_record *head)
{
    const struct wal_record *found = NULL;
    for (const struct wal_record *at = catalog->at; at < catalog->at + catalog->count; at++) {
        if (at->is_base && bytes_eq(at->chain, head->chain) &&
            follow_log(catalog, WAL_CHAIN_LATEST, &(struct wal_plan){.base = at}) >= head->to) {
            found = at;
        }
    }
    return found;
}

bool wal_chain_is_base_due(const struct wal_record *base, const struct wal_record *head)
{
    const clk_ms age_ms = head->time_ms - min_u64(base->time_ms, head->time_ms);
    const uint64_t replayed = head->to - min_u64(base->to, head->to);
    return age_ms >= WAL_CHAIN_DAY_MS ||
           (age_ms >= HOUR_MS && replayed > max_u64(base->size, LONG_REPLAY_MIN));
}

/* ---- retention ------------------------------------------------------------------------------- */

/* A base that no marker follows yet is kept by its age, and displaces no other. */
static bool keeps_base(const struct wal_catalog *catalog, const struct wal_record *base,
                       enum wal_retention retention, clk_ms oldest_ms)
{
    const clk_ms end_ms = end_of(catalog, base);
    size_t newer = 0;
    bool is_displaced = false;
    for (const struct wal_record *at = catalog->at; at < catalog->at + catalog->count; at++) {
        const clk_ms other_end_ms =
            at->is_base && at->time_ms > base->time_ms && newer < BASES_ALWAYS_KEPT
                ? end_of(catalog, at)
                : 0;
        newer += other_end_ms > 0;
        is_displaced = is_displaced || (at->is_base && at->time_ms > base->time_ms &&
                                        at->time_ms <= oldest_ms && end_of(catalog, at) >= end_ms);
    }
    if (retention == WAL_RETAIN_NEWEST) {
        return newer == 0;
    }
    return (retention == WAL_RETAIN_WHILE_USED && newer < BASES_ALWAYS_KEPT) ||
           (!is_displaced && max_u64(end_ms, base->time_ms) >= oldest_ms);
}

/* Returns where the oldest kept base of the chain begins, or UINT64_MAX. */
static uint64_t find_needed_start(const struct wal_record *first, const struct wal_record *end)
{
    for (const struct wal_record *at = first; at < end && bytes_eq(at->chain, first->chain); at++) {
        if (at->is_base && at->is_kept) {
            return at->from;
        }
    }
    return UINT64_MAX;
}

/* A piece stays for an hour after another one contains it, because a restore may be reading it. The
 * pieces of a chain without a base stay for a day, in which its first base can end. */
void wal_chain_retain(struct wal_catalog *catalog, enum wal_retention retention, clk_ms now_ms)
{
    const struct wal_record *end = catalog->at + catalog->count;
    const struct wal_record *longest = NULL; /* of the chain's earlier pieces with a marker */
    uint64_t needed = 0;
    for (struct wal_record *at = catalog->at; at < end; at++) {
        at->is_kept = at->is_base && keeps_base(catalog, at, retention,
                                                now_ms - min_u64(now_ms, WAL_CHAIN_KEEP_MS));
    }
    for (struct wal_record *at = catalog->at; at < end; at++) {
        if (at == catalog->at || !bytes_eq(at->chain, at[-1].chain)) {
            needed = find_needed_start(at, end);
            longest = NULL;
        }
        if (at->is_base) {
            continue;
        }
        const bool is_contained = longest != NULL && longest->to > at->to;
        const bool awaits_base = needed == UINT64_MAX && at->time_ms + WAL_CHAIN_DAY_MS > now_ms;
        at->is_kept =
            (at->to > needed || awaits_base) && (!is_contained || at->time_ms + HOUR_MS > now_ms);
        longest = at->marker > 0 && !is_contained ? at : longest;
    }
}
