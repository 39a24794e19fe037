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

static int compare_items_by_value(const void *a, const void *b, void *context)
{
    const struct vector_item *one = a;
    const struct vector_item *other = b;
    int order = metric_eval_compare_doubles(one->value, other->value);
    if (order == 0) {
        return metric_eval_compare_labels(one->set->labels, other->set->labels);
    }
    return *(const bool *)context || isnan(one->value) || isnan(other->value) ? -order : order;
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

static double quantile_of_group(struct instant_vector group, double q)
{
    size_t index = 0;
    double share = 0;
    if (!metric_eval_locate_quantile(q, group.count, &index, &share)) {
        return share;
    }
    metric_eval_sort_vector(group, true);
    const struct vector_item *below = &group.at[group.count - 1 - index];
    return share > 0 ? below->value * (1 - share) + below[-1].value * share : below->value;
}

static double sum_of_group(struct instant_vector group, double divisor)
{
    struct compensated_sum total = {0};
    for (size_t i = 0; i < group.count; i++) {
        compensated_add(&total, group.at[i].value / divisor);
    }
    return compensated_total(total);
}

static double mean_of_group(struct instant_vector group)
{
    double sum = sum_of_group(group, 1);
    return isfinite(sum) ? sum / (double)group.count : sum_of_group(group, (double)group.count);
}

static double variance_of_group(struct instant_vector group)
{
    double mean = 0;
    double squares = 0;
    for (size_t i = 0; i < group.count; i++) {
        double distance = group.at[i].value - mean;
        mean += distance / (double)(i + 1);
        squares += distance * (group.at[i].value - mean);
    }
    return squares / (double)group.count;
}

static double extreme_of_group(struct instant_vector group, double (*choose)(double, double))
{
    double value = group.at->value;
    for (size_t i = 1; i < group.count; i++) {
        value = choose(value, group.at[i].value);
    }
    return value;
}

/* Aggregates one group in place. Stores the resulting items at the start of the group and returns
 * their number. */
static size_t aggregate_group(enum ql_aggregation aggregation, struct instant_vector group,
                              double parameter)
{
    double value = 1;
    switch (aggregation) {
    case QL_AGGREGATE_SUM:
        value = sum_of_group(group, 1);
        break;
    case QL_AGGREGATE_AVG:
        value = mean_of_group(group);
        break;
    case QL_AGGREGATE_MIN:
        value = extreme_of_group(group, metric_eval_min);
        break;
    case QL_AGGREGATE_MAX:
        value = extreme_of_group(group, metric_eval_max);
        break;
    case QL_AGGREGATE_COUNT:
    case QL_AGGREGATE_COUNT_VALUES:
        value = (double)group.count;
        break;
    case QL_AGGREGATE_GROUP:
        break;
    case QL_AGGREGATE_STDDEV:
        value = sqrt(variance_of_group(group));
        break;
    case QL_AGGREGATE_STDVAR:
        value = variance_of_group(group);
        break;
    case QL_AGGREGATE_QUANTILE:
        value = quantile_of_group(group, parameter);
        break;
    case QL_AGGREGATE_TOPK:
    case QL_AGGREGATE_BOTTOMK:
        return select_top_k(group, (size_t)fmin(fmax(parameter, 0), (double)group.count),
                            aggregation == QL_AGGREGATE_TOPK);
    }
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

/* Returns the group of an item for count_values: its usual group, with its value as a label. */
static struct interned_labels *count_values_group_of_item(struct metric_evaluation *evaluation,
                                                          const struct ql_expr *expr,
                                                          const struct vector_item *item)
{
    char text[DECIMAL_TEXT_MAX];
    struct label label = {expr->texts->text, format_plain_decimal(item->value, text)};
    buf_clear(&evaluation->encoded);
    metric_eval_fail_if_labels_too_long(evaluation, labels_encode(&label, 1, &evaluation->encoded));
    struct interned_labels *value =
        metric_eval_find_labels(evaluation, buf_bytes(&evaluation->encoded));
    value = value != NULL ? value
                          : metric_eval_intern_labels(evaluation, buf_bytes(&evaluation->encoded));
    struct interned_labels *group =
        metric_eval_derive_labels(evaluation, derive_label_union, NULL, item->group, value);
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
            rest.at[i].group = count_values_group_of_item(evaluation, expr, &rest.at[i]);
        }
    }
    rest = order_by_group(evaluation, base);
    for (evaluation->top = base; rest.count > 0;) {
        struct instant_vector group = next_group(&rest);
        size_t count = aggregate_group(expr->aggregation, group, parameter);
        memmove(evaluation->stack + evaluation->top, group.at, count * sizeof(*group.at));
        evaluation->top += count;
    }
}

/* ---- histograms ------------------------------------------------------------------------------ */

/* Returns a histogram bucket's upper bound (its "le" label), or NaN if the item is not a bucket. */
static double bound_of_bucket(const struct vector_item *item)
{
    double bound = 0;
    struct bytes text = labels_get(item->set->labels, BYTES_LITERAL("le"));
    return ql_read_number(text, QL_NUMBER, &bound) ? bound : (double)NAN;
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
