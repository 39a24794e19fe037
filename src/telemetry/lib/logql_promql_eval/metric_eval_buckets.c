/* Evaluates histogram_quantile and histogram_fraction at one step. Their input is the buckets of
 * classic histograms, which are series with the label "le", and native histograms. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

/* Returns a histogram bucket's upper bound (its "le" label), or NaN if the item is not a bucket. */
static double bound_of_bucket(const struct vector_item *item)
{
    struct interned_labels *set = item->set;
    if (!set->has_bound &&
        !ql_read_number(labels_get(set->labels, BYTES_LITERAL("le")), QL_NUMBER, &set->bound)) {
        set->bound = (double)NAN;
    }
    set->has_bound = true;
    return set->bound;
}

static int compare_bucket_bounds(const void *a, const void *b)
{
    return metric_eval_compare_doubles(bound_of_bucket(a), bound_of_bucket(b));
}

/* Sorts histogram buckets by bound and merges buckets with equal bounds. */
static struct instant_vector sort_and_merge_buckets(struct instant_vector buckets)
{
    struct vector_item *at = buckets.at;
    qsort(at, buckets.count, sizeof(*at), compare_bucket_bounds);
    size_t count = 1;
    for (size_t i = 1; i < buckets.count; i++) {
        if (compare_bucket_bounds(&at[count - 1], &at[i]) == 0) {
            at[count - 1].value += at[i].value;
        } else {
            at[count++] = at[i];
        }
    }
    return (struct instant_vector){at, count};
}

/* Sets a count that is below the previous count, or differs from it only by rounding error, to the
 * previous count. */
static void make_monotonic(struct metric_evaluation *evaluation, struct instant_vector buckets)
{
    struct vector_item *at = buckets.at;
    for (size_t i = 1; i < buckets.count; i++) {
        const double before = at[i - 1].value;
        const double tolerance = 1e-12 * (fabs(at[i].value) + fabs(before));
        if (before - at[i].value > tolerance) {
            metric_eval_annotate(evaluation, METRIC_EVAL_INFO_NOT_MONOTONIC);
        }
        if (at[i].value - before < tolerance) {
            at[i].value = before;
        }
    }
}

/* Estimates the quantile `q` of a histogram. Assumes that values are evenly distributed within a
 * bucket, and that the first bucket starts at 0. */
static double quantile_of_buckets(struct metric_evaluation *evaluation,
                                  struct instant_vector buckets, double q)
{
    if (!(q >= 0 && q <= 1)) {
        return q * HUGE_VAL;
    }
    make_monotonic(evaluation, buckets);
    const struct vector_item *last = &buckets.at[buckets.count - 1];
    if (buckets.count < 2 || bound_of_bucket(last) < HUGE_VAL ||
        metric_eval_doubles_equal(last->value, 0)) {
        return (double)NAN;
    }
    double rank = q * last->value;
    const struct vector_item *bucket = buckets.at;
    while (bucket < last && !(bucket->value >= rank)) {
        bucket++;
    }
    double upper = bound_of_bucket(bucket);
    if (bucket == buckets.at) {
        return upper <= 0 ? upper : upper * (rank / bucket->value);
    }
    double lower = bound_of_bucket(bucket - 1);
    double share = (rank - bucket[-1].value) / (bucket->value - bucket[-1].value);
    return bucket == last ? lower : lower + (upper - lower) * share;
}

static void derive_labels_without_le(struct metric_evaluation *evaluation,
                                     const struct ql_expr *expr, struct bytes labels,
                                     struct bytes other)
{
    (void)expr;
    (void)other;
    for (struct label label; labels_next(&labels, &label);) {
        if (!bytes_eq_str(label.name, "le")) {
            metric_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

/* Returns the number of observations below `value`, in buckets that are sorted and merged. */
static double rank_in_buckets(struct instant_vector buckets, double value)
{
    double lower = bound_of_bucket(buckets.at) <= 0 ? -HUGE_VAL : 0;
    double rank = 0;
    for (size_t i = 0; i < buckets.count && value > lower; i++) {
        const double upper = bound_of_bucket(&buckets.at[i]);
        const double count = buckets.at[i].value;
        if (value < upper) {
            return isinf(lower) ? count : rank + (count - rank) * (value - lower) / (upper - lower);
        }
        lower = upper;
        rank = count;
    }
    return rank;
}

static double fraction_of_buckets(struct instant_vector buckets, double lower, double upper)
{
    const struct vector_item *last = &buckets.at[buckets.count - 1];
    if (bound_of_bucket(last) < HUGE_VAL || metric_eval_doubles_equal(last->value, 0) ||
        isnan(lower) || isnan(upper)) {
        return (double)NAN;
    }
    return lower >= upper ? 0
                          : (fmin(rank_in_buckets(buckets, upper), last->value) -
                             fmin(rank_in_buckets(buckets, lower), last->value)) /
                                last->value;
}

/* Computes the result for the buckets of one classic histogram, or for one native histogram.
 * Returns false if the group has both. */
static bool estimate_for_group(struct metric_evaluation *evaluation, enum ql_instant_function call,
                               struct instant_vector group, const double parameters[2],
                               double *ret_value)
{
    if (group.count == 1 && metric_eval_is_histogram(group.at->value)) {
        *ret_value = metric_eval_histogram_function(evaluation, call, group.at->value, parameters);
        return true;
    }
    if (metric_eval_remove_histograms(&group)) {
        metric_eval_annotate(evaluation, METRIC_EVAL_WARN_CLASSIC_AND_NATIVE);
        return false;
    }
    group = sort_and_merge_buckets(group);
    *ret_value = call == QL_CALL_HISTOGRAM_QUANTILE
                     ? quantile_of_buckets(evaluation, group, parameters[0])
                     : fraction_of_buckets(group, parameters[0], parameters[1]);
    return true;
}

void metric_eval_estimate_from_buckets(struct metric_evaluation *evaluation,
                                       enum ql_instant_function call, size_t base,
                                       const double parameters[2])
{
    struct instant_vector rest = metric_eval_vector_on_stack(evaluation, base);
    evaluation->top = base;
    if (call == QL_CALL_HISTOGRAM_QUANTILE) {
        metric_eval_check_quantile(evaluation, parameters[0]);
    }
    for (size_t i = 0; i < rest.count; i++) {
        struct vector_item item = rest.at[i];
        if (metric_eval_is_histogram(item.value)) {
            item.group = item.set;
        } else if (!isnan(bound_of_bucket(&item))) {
            item.group = metric_eval_derive_labels(evaluation, derive_labels_without_le, NULL,
                                                   item.set, NULL);
        } else {
            metric_eval_annotate(evaluation, METRIC_EVAL_WARN_BUCKET_LABEL);
            continue;
        }
        evaluation->stack[evaluation->top++] = item;
    }
    rest = metric_eval_order_by_group(evaluation, base);
    for (evaluation->top = base; rest.count > 0;) {
        const struct instant_vector group = metric_eval_next_group(&rest);
        struct vector_item result = {.set = group.at->group};
        if (estimate_for_group(evaluation, call, group, parameters, &result.value)) {
            evaluation->stack[evaluation->top++] = result;
        }
    }
}
