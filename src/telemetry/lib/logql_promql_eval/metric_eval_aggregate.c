/* Evaluates aggregations and histogram quantiles over groups of series at one step. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

enum {
    DECIMAL_TEXT_MAX = 400 /* any double without an exponent */
};

/* Reorders the stack items from `base` on so that the items of each group are adjacent. The order
 * within a group is preserved. */
static struct instant_vector order_by_group(struct metric_evaluation *evaluation, size_t base)
{
    if (!metric_eval_reserve_stack(evaluation, evaluation->top - base)) {
        evaluation->top = base;
    }
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, base);
    struct vector_item *gathered = vector.at + vector.count;
    uint64_t counted = ++evaluation->stamp;
    uint64_t placed = ++evaluation->stamp;
    for (size_t i = 0; i < vector.count; i++) {
        struct interned_labels *group = vector.at[i].group;
        group->index = group->stamp == counted ? group->index + 1 : 1;
        group->stamp = counted;
    }
    for (size_t i = 0, taken = 0; i < vector.count; i++) {
        struct interned_labels *group = vector.at[i].group;
        if (group->stamp == counted) {
            size_t count = group->index;
            group->index = taken;
            group->stamp = placed;
            taken += count;
        }
        gathered[group->index++] = vector.at[i];
    }
    memcpy(vector.at, gathered, vector.count * sizeof(*gathered));
    return vector;
}

/* Removes and returns the first group of a vector that order_by_group has ordered. */
static struct instant_vector next_group(struct instant_vector *rest)
{
    struct instant_vector group = {rest->at, 1};
    while (group.count < rest->count && group.at[group.count].group == group.at->group) {
        group.count++;
    }
    *rest = (struct instant_vector){rest->at + group.count, rest->count - group.count};
    return group;
}

/* ---- sorting --------------------------------------------------------------------------------- */

int metric_eval_compare_items(const struct vector_item *one, const struct vector_item *other,
                              bool is_descending)
{
    int order = metric_eval_compare_doubles(one->value, other->value);
    if (order == 0) {
        return metric_eval_compare_labels(one->set->labels, other->set->labels);
    }
    return is_descending || isnan(one->value) || isnan(other->value) ? -order : order;
}

static int compare_items_by_value(const void *a, const void *b, void *context)
{
    return metric_eval_compare_items(a, b, *(const bool *)context);
}

void metric_eval_sort_vector(struct instant_vector vector, bool is_descending)
{
    qsort_r(vector.at, vector.count, sizeof(*vector.at), compare_items_by_value, &is_descending);
}

/* Moves the first `k` items in sort order to the front of the vector, sorted. Whenever there are 2
 * * k candidates, they are sorted and cut down to k; later items that rank after the k-th candidate
 * are skipped. */
static size_t select_top_k(struct instant_vector vector, size_t k, bool is_descending)
{
    struct instant_vector best = {vector.at, 0};
    bool is_cut = false;
    for (size_t i = 0; i < vector.count && k > 0; i++) {
        if (!is_cut || compare_items_by_value(&vector.at[i], &best.at[k - 1], &is_descending) < 0) {
            best.at[best.count++] = vector.at[i];
        }
        if (best.count == 2 * k) {
            metric_eval_sort_vector(best, is_descending);
            best.count = k;
            is_cut = true;
        }
    }
    metric_eval_sort_vector(best, is_descending);
    return k;
}

bool metric_eval_locate_quantile(double q, size_t count, size_t *ret_index, double *ret_value)
{
    if (!(q >= 0 && q <= 1)) {
        *ret_value = q * HUGE_VAL;
        return false;
    }
    double place = q * (double)(count - 1);
    *ret_index = (size_t)place;
    *ret_value = place - floor(place);
    return true;
}

/* ---- aggregations ---------------------------------------------------------------------------- */

static double quantile_of_group(struct metric_evaluation *evaluation, struct instant_vector group,
                                double q)
{
    size_t index = 0;
    double share = 0;
    struct ranked_value *entries = metric_eval_reserve_ranks(evaluation, group.count);
    if (entries == NULL || !metric_eval_locate_quantile(q, group.count, &index, &share)) {
        return share;
    }
    for (size_t i = 0; i < group.count; i++) {
        entries[i] = (struct ranked_value){metric_eval_sort_key(group.at[i].value), i};
    }
    const struct ranked_value *sorted = metric_eval_sort_ranks(entries, group.count);
    const double below = group.at[sorted[index].index].value;
    return share > 0 ? below * (1 - share) + group.at[sorted[index + 1].index].value * share
                     : below;
}

/* Aggregates one group in place. Stores the resulting items at the start of the group and returns
 * their number. */
static size_t aggregate_group(struct metric_evaluation *evaluation, enum ql_aggregation aggregation,
                              struct instant_vector group, double parameter)
{
    if (aggregation == QL_AGGREGATE_TOPK || aggregation == QL_AGGREGATE_BOTTOMK) {
        return select_top_k(group, (size_t)fmin(fmax(parameter, 0), (double)group.count),
                            aggregation == QL_AGGREGATE_TOPK);
    }
    const double value = aggregation == QL_AGGREGATE_QUANTILE
                             ? quantile_of_group(evaluation, group, parameter)
                             : metric_eval_accumulate_vector(aggregation, group);
    *group.at = (struct vector_item){.set = group.at->group, .value = value};
    return 1;
}

/* Formats a value with the fewest digits and without an exponent, as count_values does in
 * Prometheus. */
static struct bytes format_plain_decimal(double value, char dest[DECIMAL_TEXT_MAX])
{
    char scratch[REAL_TEXT_MAX];
    const struct bytes text = real_format(value, scratch);
    const size_t exponent_at = bytes_find(text, 'e');
    if (exponent_at == text.len) {
        return bytes_of(memcpy(dest, text.data, text.len), text.len);
    }
    const long exponent = strtol(scratch + exponent_at + 1, NULL, 10);
    const size_t sign = value < 0;
    size_t len = sign + (exponent < 0 ? (size_t)(1 - exponent) : 0);
    memset(dest, '0', DECIMAL_TEXT_MAX);
    dest[0] = sign > 0 ? '-' : '0';
    dest[sign + 1] = exponent < 0 ? '.' : '0';
    for (size_t i = sign; i < exponent_at; i++) {
        if (scratch[i] != '.') {
            dest[len++] = scratch[i];
        }
    }
    return bytes_of(dest, exponent < 0 ? len : sign + (size_t)exponent + 1);
}

static void derive_label_union(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                               struct bytes labels, struct bytes other)
{
    (void)expr;
    for (struct label label; labels_next(&other, &label) || labels_next(&labels, &label);) {
        metric_eval_add_label(evaluation, label.name, label.value);
    }
}

struct interned_labels *metric_eval_count_values_group(struct metric_evaluation *evaluation,
                                                       const struct ql_expr *expr,
                                                       struct interned_labels *group, double value)
{
    char text[DECIMAL_TEXT_MAX];
    struct label label = {expr->texts->text, format_plain_decimal(value, text)};
    buf_clear(&evaluation->encoded);
    metric_eval_fail_if_labels_too_long(evaluation, labels_encode(&label, 1, &evaluation->encoded));
    const struct interned_labels *added =
        metric_eval_find_or_intern_labels(evaluation, buf_bytes(&evaluation->encoded));
    group = metric_eval_derive_labels(evaluation, derive_label_union, NULL, group, added);
    return expr->grouping->is_without ? metric_eval_grouping_labels(evaluation, expr, group)
                                      : group;
}

void metric_eval_aggregate(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    size_t base = evaluation->top;
    double parameter = metric_eval_evaluate_scalar(evaluation, expr->parameters[0]);
    if (isnan(parameter) && expr->aggregation != QL_AGGREGATE_QUANTILE) {
        evaluation->err = err_note_set(&evaluation->note, ERR_BAD_INPUT,
                                       "topk and bottomk take a number of series, not NaN");
    }
    metric_eval_evaluate_to_stack(evaluation, expr->input);
    struct instant_vector rest = metric_eval_vector_on_stack(evaluation, base);
    for (size_t i = 0; i < rest.count; i++) {
        rest.at[i].group = metric_eval_grouping_labels(evaluation, expr, rest.at[i].set);
        if (expr->aggregation == QL_AGGREGATE_COUNT_VALUES) {
            rest.at[i].group = metric_eval_count_values_group(evaluation, expr, rest.at[i].group,
                                                              rest.at[i].value);
        }
    }
    rest = order_by_group(evaluation, base);
    for (evaluation->top = base; rest.count > 0;) {
        struct instant_vector group = next_group(&rest);
        size_t count = aggregate_group(evaluation, expr->aggregation, group, parameter);
        memmove(evaluation->stack + evaluation->top, group.at, count * sizeof(*group.at));
        evaluation->top += count;
    }
}

/* ---- histograms ------------------------------------------------------------------------------ */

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

/* Sorts histogram buckets by bound and merges buckets with equal bounds. A count that is below the
 * previous count, or differs from it only by rounding error, is set to the previous count. */
static struct instant_vector normalize_buckets(struct instant_vector buckets)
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
    for (size_t i = 1; i < count; i++) {
        double before = at[i - 1].value;
        if (at[i].value - before < 1e-12 * (fabs(at[i].value) + fabs(before))) {
            at[i].value = before;
        }
    }
    return (struct instant_vector){at, count};
}

/* Estimates the quantile `q` of a histogram. Assumes that values are evenly distributed within a
 * bucket, and that the first bucket starts at 0. */
static double quantile_of_buckets(struct instant_vector buckets, double q)
{
    if (!(q >= 0 && q <= 1)) {
        return q * HUGE_VAL;
    }
    buckets = normalize_buckets(buckets);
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

void metric_eval_bucket_quantiles(struct metric_evaluation *evaluation, size_t base, double q)
{
    struct instant_vector rest = metric_eval_vector_on_stack(evaluation, base);
    evaluation->top = base;
    for (size_t i = 0; i < rest.count; i++) {
        if (!isnan(bound_of_bucket(&rest.at[i]))) {
            rest.at[i].group = metric_eval_derive_labels(evaluation, derive_labels_without_le, NULL,
                                                         rest.at[i].set, NULL);
            evaluation->stack[evaluation->top++] = rest.at[i];
        }
    }
    rest = order_by_group(evaluation, base);
    for (evaluation->top = base; rest.count > 0;) {
        struct instant_vector buckets = next_group(&rest);
        double value = quantile_of_buckets(buckets, q);
        evaluation->stack[evaluation->top++] =
            (struct vector_item){.set = buckets.at->group, .value = value};
    }
}
