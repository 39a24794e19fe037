/* Chooses the blocks to merge next. See block_merge.h. */
#include "segment_placement/block_merge.h"

#include <stdlib.h>

/* The least size of a merge, in percent of its largest source. */
enum {
    GROWTH_PERCENT = 500,
    FINAL_GROWTH_PERCENT = 125 /* in a window that has ended */
};

static int merge_candidate_cmp(const void *a, const void *b)
{
    const struct merge_candidate *one = a;
    const struct merge_candidate *other = b;
    if (one->newest != other->newest) {
        return one->newest < other->newest ? -1 : 1;
    }
    return segment_placement_key_cmp(one->key, other->key);
}

static bool is_cheaper_merge(struct merge_run run, struct merge_run best)
{
    return best.count == 0 || run.bytes * (best.count - 1) < best.bytes * (run.count - 1);
}

/* Replaces `*best` if one of the runs that start at `first` and end before `end` is cheaper. */
static void try_runs_from(const struct merge_candidate *candidates, size_t first, size_t end,
                          uint64_t growth_percent, uint64_t bytes_max, struct merge_run *best)
{
    struct merge_run run = {.first = first};
    uint64_t largest = 0;
    for (size_t at = first; at < end && run.count < BLOCK_MERGE_SOURCES_MAX; at++) {
        run.count++;
        run.bytes += candidates[at].bytes;
        if (run.bytes > bytes_max) {
            return;
        }
        largest = candidates[at].bytes > largest ? candidates[at].bytes : largest;
        if (run.count > 1 && run.bytes * 100 >= largest * growth_percent &&
            is_cheaper_merge(run, *best)) {
            *best = run;
        }
    }
}

struct merge_run block_merge_choose(struct merge_candidate *candidates, size_t count,
                                    const struct merge_policy *policy)
{
    struct merge_run best = {0};
    qsort(candidates, count, sizeof(*candidates), merge_candidate_cmp);
    for (size_t begin = 0, end = 0; begin < count; begin = end) {
        const int64_t window = candidates[begin].newest / policy->window;
        bool is_final = window < policy->now / policy->window;
        for (; end < count && candidates[end].newest / policy->window == window; end++) {
            is_final = is_final && !candidates[end].is_recent;
        }
        for (size_t first = begin; first < end; first++) {
            try_runs_from(candidates, first, end, is_final ? FINAL_GROWTH_PERCENT : GROWTH_PERCENT,
                          policy->bytes_max, &best);
        }
    }
    return best;
}
