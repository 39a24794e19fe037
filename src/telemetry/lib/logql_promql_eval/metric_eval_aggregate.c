/* Evaluates aggregations over groups of series at one step. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

enum {
    DECIMAL_TEXT_MAX = 400 /* any double without an exponent */
};

struct instant_vector metric_eval_order_by_group(struct metric_evaluation *evaluation, size_t base)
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

struct instant_vector metric_eval_next_group(struct instant_vector *rest)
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
    if (metric_eval_has_histograms(&evaluation->histograms) &&
        metric_eval_aggregate_histograms(evaluation, aggregation, &group)) {
        return group.count;
    }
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
    if (metric_eval_is_histogram(value)) {
        buf_clear(&evaluation->value);
        metric_eval_fail_if_labels_too_long(
            evaluation, metric_eval_print_histogram(evaluation, value, &evaluation->value));
        label.value = buf_bytes(&evaluation->value);
    }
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
    if (expr->aggregation == QL_AGGREGATE_QUANTILE) {
        metric_eval_check_quantile(evaluation, parameter);
    }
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
    rest = metric_eval_order_by_group(evaluation, base);
    for (evaluation->top = base; rest.count > 0;) {
        struct instant_vector group = metric_eval_next_group(&rest);
        size_t count = aggregate_group(evaluation, expr->aggregation, group, parameter);
        memmove(evaluation->stack + evaluation->top, group.at, count * sizeof(*group.at));
        evaluation->top += count;
    }
}
