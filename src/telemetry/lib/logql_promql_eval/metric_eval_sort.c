/* Sorts numbers for quantiles. This merge sort compares integer keys without calls or branches,
 * which makes it several times faster than qsort. */
#include "logql_promql_eval/metric_eval_priv.h"

struct ranked_value *metric_eval_reserve_ranks(struct metric_evaluation *evaluation, size_t count)
{
    const size_t bytes = 2 * count * sizeof(struct ranked_value);
    if (bytes > evaluation->ranks_bytes) {
        struct ranked_value *ranks =
            metric_eval_grow_array(evaluation, evaluation->ranks, evaluation->ranks_bytes, bytes);
        if (ranks == NULL) {
            return NULL;
        }
        evaluation->ranks = ranks;
        evaluation->ranks_bytes = bytes;
    }
    return evaluation->ranks;
}

/* Merges the sorted ranges [0, middle) and [middle, count) of `from`. */
static void merge_ranks(const struct ranked_value *from, size_t middle, size_t count,
                        struct ranked_value *to)
{
    size_t left = 0;
    size_t right = middle;
    while (left < middle && right < count) {
        const size_t takes_right = from[right].key < from[left].key;
        *to++ = from[takes_right != 0 ? right : left];
        right += takes_right;
        left += 1 - takes_right;
    }
    while (left < middle) {
        *to++ = from[left++];
    }
    while (right < count) {
        *to++ = from[right++];
    }
}

const struct ranked_value *metric_eval_sort_ranks(struct ranked_value *entries, size_t count)
{
    struct ranked_value *other = entries + count;
    for (size_t run = 1; run < count; run *= 2) {
        for (size_t at = 0; at < count; at += 2 * run) {
            merge_ranks(entries + at, min_u64(run, count - at), min_u64(2 * run, count - at),
                        other + at);
        }
        struct ranked_value *merged = other;
        other = entries;
        entries = merged;
    }
    return entries;
}
