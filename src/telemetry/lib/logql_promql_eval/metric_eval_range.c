/* Evaluates range functions, such as rate and sum_over_time, by sliding a window over the elements
 * of each series.
 *
 * The cost of a step is proportional to the elements that enter and leave the window. Only linear
 * regression reads the whole window.
 *
 * Sources: the manuals of Loki and Prometheus, and their test scripts for the extrapolation. */
#include "lines/sample.h"
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

/* The window of one leaf (a selector with a range) at one evaluation step. */
struct range_window {
    const struct ql_expr *expr;
    enum metric_eval_statistic needs;
    int64_t end;       /* last timestamp in the window */
    double lead;       /* seconds from `end` to the time of the step */
    int64_t first_key; /* `first_key` and `last_key` bound the keys of the elements in the window */
    int64_t last_key;
    int64_t next_start; /* first timestamp in the next step's window */
    double parameter;
};

/* ---- before the first step ------------------------------------------------------------------- */

static int compare_series_by_labels(const void *a, const void *b)
{
    return metric_eval_compare_labels(((const struct series_list_entry *)a)->series->set->labels,
                                      ((const struct series_list_entry *)b)->series->set->labels);
}

static int compare_elements_by_value(const void *a, const void *b, void *context)
{
    const struct series_point_or_aggregate *elements = context;
    return metric_eval_compare_doubles(elements[*(const uint32_t *)a].value,
                                       elements[*(const uint32_t *)b].value);
}

static void rank_elements_by_value(struct selector_series_data *series)
{
    uint32_t *order = mem_alloc_array(series->count, sizeof(*order));
    for (uint32_t i = 0; i < series->count; i++) {
        order[i] = i;
    }
    qsort_r(order, series->count, sizeof(*order), compare_elements_by_value, series->elements);
    for (uint32_t rank = 0; rank < series->count; rank++) {
        series->elements[order[rank]].rank = rank;
        series->elements[rank].ranked = order[rank];
    }
    mem_free(order);
}

/* Sorts a series' points by unpacking, sorting and repacking them, so that only one series at a
 * time is uncompressed. */
static void sort_points(struct metric_evaluation *evaluation, const struct series_table *leaf,
                        struct selector_series_data *series)
{
    struct compressed_points *pack = series->pack;
    if (pack->count == 0 ||
        !metric_eval_check_memory(evaluation, pack->count * sizeof(*series->elements))) {
        return;
    }
    metric_eval_resize_series(evaluation, series, pack->count);
    metric_eval_pack_rewind(pack);
    while (pack->count > 0) {
        struct metric_eval_point point = metric_eval_unpack_point(pack);
        series->elements[series->count++] =
            (struct series_point_or_aggregate){.key = point.time, .value = point.value};
    }
    metric_eval_compact_series(leaf, series);
    for (uint32_t i = 0;
         i < series->count &&
         metric_eval_check_memory(evaluation, metric_eval_pack_extra_bytes_needed(pack));
         i++) {
        const struct series_point_or_aggregate *element = &series->elements[i];
        metric_eval_pack_point(evaluation, pack,
                               (struct metric_eval_point){element->key, element->value});
    }
    metric_eval_pack_rewind(pack);
    series->count = 0;
    metric_eval_resize_series(evaluation, series, 1);
}

void metric_eval_prepare_leaf(struct metric_evaluation *evaluation, struct series_table *leaf)
{
    leaf->sorted = metric_eval_alloc(evaluation, (leaf->by_set.count + 1) * sizeof(*leaf->sorted));
    size_t count = 0;
    MAP_FOREACH (node, &leaf->by_set) {
        if (!metric_eval_may_continue(evaluation)) {
            return;
        }
        struct selector_series_data *series = CONTAINER_OF(node, struct selector_series_data, node);
        leaf->sorted[count++] = (struct series_list_entry){series, INT64_MIN};
        metric_eval_compact_series(leaf, series);
        if (leaf->leaf.needs == METRIC_EVAL_VALUES) {
            rank_elements_by_value(series);
        } else if (leaf->leaf.needs == METRIC_EVAL_POINTS) {
            sort_points(evaluation, leaf, series);
        }
    }
    if (count > 1) {
        qsort(leaf->sorted, count, sizeof(*leaf->sorted), compare_series_by_labels);
    }
}

/* ---- sliding the window ---------------------------------------------------------------------- */

/* Adds `weight` at `rank` in the series' Fenwick tree. The addition is modulo 2^32, so a negated
 * weight subtracts. */
static void fenwick_add(struct selector_series_data *series, uint32_t rank, uint32_t weight)
{
    for (; rank < series->count; rank |= rank + 1) {
        series->elements[rank].tree += weight;
    }
}

static void slide_window(struct selector_series_data *series, const struct range_window *step)
{
    struct series_point_or_aggregate *elements = series->elements;
    for (; series->high < series->count && elements[series->high].key <= step->last_key;
         series->high++) {
        const struct series_point_or_aggregate *element = &elements[series->high];
        if (step->needs == METRIC_EVAL_VALUES) {
            fenwick_add(series, element->rank, element->weight);
        }
        if (series->high == series->middle) {
            series->back = *element;
        } else {
            metric_eval_merge_elements(step->needs, &series->back, element);
        }
    }
    for (; series->low < series->high && elements[series->low].key < step->first_key;
         series->low++) {
        if (step->needs == METRIC_EVAL_VALUES) {
            fenwick_add(series, elements[series->low].rank, -elements[series->low].weight);
            series->back.weight -= elements[series->low].weight;
        }
    }
}

/* Returns the merge of the window's elements from index `from` on. `from` must never decrease
 * between calls. */
static struct series_point_or_aggregate
aggregate_window_elements(struct selector_series_data *series, enum metric_eval_statistic needs,
                          uint32_t from)
{
    if (from > series->middle) {
        for (uint32_t i = series->high - 1; i > from; i--) {
            metric_eval_merge_elements(needs, &series->elements[i - 1], &series->elements[i]);
        }
        series->middle = series->high;
    }
    if (from == series->middle) {
        return series->back;
    }
    struct series_point_or_aggregate all = series->elements[from];
    if (series->middle < series->high) {
        metric_eval_merge_elements(needs, &all, &series->back);
    }
    return all;
}

/* ---- quantiles ------------------------------------------------------------------------------- */

/* Returns the value at the 0-based position `before` among the window's values in ascending
 * order. */
static double nth_smallest_value(const struct selector_series_data *series, size_t before)
{
    uint32_t rank = 0;
    for (uint32_t bit = 1U << (31 - __builtin_clz(series->count)); bit > 0; bit /= 2) {
        if (rank + bit < series->count && series->elements[rank + bit - 1].tree <= before) {
            rank += bit;
            before -= series->elements[rank - 1].tree;
        }
    }
    return series->elements[series->elements[rank].ranked].value;
}

static double quantile_of_window(const struct selector_series_data *series, double q)
{
    size_t index = 0;
    double share = 0;
    if (!metric_eval_locate_quantile(q, series->back.weight, &index, &share)) {
        return share;
    }
    double below = nth_smallest_value(series, index);
    return share > 0 ? below * (1 - share) + nth_smallest_value(series, index + 1) * share : below;
}

/* ---- points ---------------------------------------------------------------------------------- */

/* Returns what a point with `value` contributes when the previous point, `before`, is in the same
 * window: 1 for a change or a reset that is counted, or the amount lost in a counter reset. */
static double change_or_reset_amount(enum ql_range_function window, double before, double value)
{
    if (window == QL_RANGE_CHANGES) {
        return !metric_eval_doubles_equal(before, value) && !(isnan(before) && isnan(value));
    }
    if (window == QL_RANGE_DELTA || !(value < before)) {
        return 0;
    }
    return window == QL_RANGE_RESETS ? 1 : before;
}

/* Discards the elements before index `from`, and resizes the array so that a few more fit. Returns
 * false if the evaluation has failed. */
static bool discard_points_before(struct metric_evaluation *evaluation,
                                  struct selector_series_data *series, uint32_t from)
{
    const size_t size = sizeof(*series->elements);
    series->count -= from;
    series->low = 0;
    series->middle = series->middle > from ? series->middle - from : 0;
    series->high -= from;
    memmove(series->elements, series->elements + from, series->count * size);
    size_t more = series->count / 4 + 2;
    size_t capacity = series->count + (more < series->pack->count ? more : series->pack->count + 1);
    if (capacity > series->capacity &&
        !metric_eval_check_memory(evaluation, (capacity - series->capacity) * size)) {
        return false;
    }
    metric_eval_resize_series(evaluation, series, capacity);
    return true;
}

/* Unpacks the points up to the end of this step's window, plus one more, which shows when the
 * series has data again. */
static void unpack_points(struct metric_evaluation *evaluation, struct selector_series_data *series,
                          const struct range_window *step)
{
    while (series->pack->count > 0 &&
           (series->count == 0 || series->elements[series->count - 1].key <= step->last_key)) {
        if (series->count == series->capacity &&
            !discard_points_before(evaluation, series, series->low)) {
            return;
        }
        struct metric_eval_point point = metric_eval_unpack_point(series->pack);
        struct series_point_or_aggregate *element = &series->elements[series->count++];
        *element = (struct series_point_or_aggregate){.key = point.time, .value = point.value};
        if (element > series->elements) {
            element->total.sum =
                change_or_reset_amount(step->expr->window, element[-1].value, point.value);
        }
    }
}

/* Computes rate, increase or delta: the rise from the first to the last point, extrapolated to the
 * edges of the window. Where the series appears to begin or end, extrapolates by only half the
 * average interval between points. A counter is never extrapolated below 0. */
static double extrapolated_rate_or_delta(struct selector_series_data *series,
                                         const struct range_window *step)
{
    const struct series_point_or_aggregate *first = &series->elements[series->low];
    const struct series_point_or_aggregate *last = &series->elements[series->high - 1];
    double covered = ql_ns_to_seconds(last->key - first->key);
    double range = ql_ns_to_seconds(step->expr->range);
    double rise = last->value - first->value +
                  compensated_total(
                      aggregate_window_elements(series, METRIC_EVAL_POINTS, series->low + 1).total);
    double distance = covered / (double)(last - first);
    double before = ql_ns_to_seconds(step->expr->range - (step->end - first->key));
    double behind = ql_ns_to_seconds(step->end - last->key);
    before = before < distance * 1.1 ? before : distance / 2;
    behind = behind < distance * 1.1 ? behind : distance / 2;
    if (step->expr->window != QL_RANGE_DELTA && rise > 0 && first->value >= 0) {
        before = fmin(before, covered * (first->value / rise));
    }
    double factor = (before + covered + behind) / covered;
    return rise * (step->expr->window == QL_RANGE_RATE ? factor / range : factor);
}

/* Computes deriv or predict_linear by least-squares linear regression over the window's points. */
static double eval_deriv_or_predict_linear(const struct selector_series_data *series,
                                           const struct range_window *step)
{
    const struct series_point_or_aggregate *first = &series->elements[series->low];
    double count = 0;
    double mean_time = 0;
    double mean_value = 0;
    double spread = 0;
    double together = 0;
    for (const struct series_point_or_aggregate *point = first;
         point < &series->elements[series->high]; point++) {
        double time = ql_ns_to_seconds(point->key - step->end);
        double distance = time - mean_time;
        count++;
        mean_time += distance / count;
        mean_value += (point->value - mean_value) / count;
        spread += distance * (time - mean_time);
        together += distance * (point->value - mean_value);
    }
    double slope = together / spread;
    double ahead = step->lead + step->parameter - mean_time;
    return step->expr->window == QL_RANGE_DERIV ? slope : mean_value + slope * ahead;
}

/* Computes a range function that needs individual points. Returns false if the window has too few
 * points for a result. */
static bool eval_range_function_on_points(struct selector_series_data *series,
                                          const struct range_window *step, double *ret_value)
{
    enum ql_range_function window = step->expr->window;
    const struct series_point_or_aggregate *last = &series->elements[series->high - 1];
    bool counts = window == QL_RANGE_CHANGES || window == QL_RANGE_RESETS;
    if (last->key == series->elements[series->low].key) {
        *ret_value = 0;
        return counts || step->expr->dialect == QL_DIALECT_LOGQL;
    }
    double rise = last->value - last[-1].value;
    if (counts) {
        *ret_value =
            aggregate_window_elements(series, METRIC_EVAL_POINTS, series->low + 1).total.sum;
    } else if (window == QL_RANGE_IDELTA) {
        *ret_value = rise;
    } else if (window == QL_RANGE_IRATE) {
        *ret_value = (rise < 0 ? last->value : rise) / ql_ns_to_seconds(last->key - last[-1].key);
    } else if (window == QL_RANGE_DERIV || window == QL_RANGE_PREDICT) {
        *ret_value = eval_deriv_or_predict_linear(series, step);
    } else {
        *ret_value = extrapolated_rate_or_delta(series, step);
    }
    return true;
}

/* Pushes the range function's value for one series. If the next window shares no points with this
 * window, frees the points at once, so an instant query has only one series unpacked at a time. */
static void push_range_result_from_points(struct metric_evaluation *evaluation,
                                          struct selector_series_data *series,
                                          const struct range_window *step)
{
    double value = 0;
    if (eval_range_function_on_points(series, step, &value)) {
        metric_eval_push_vector_item(evaluation, series->set, value);
    }
    if (series->elements[series->high - 1].key < step->next_start) {
        (void)discard_points_before(evaluation, series, series->high);
    }
}

/* ---- evaluating a step ----------------------------------------------------------------------- */

static double eval_range_function_on_slices(struct selector_series_data *series,
                                            const struct range_window *step)
{
    enum ql_range_function window = step->expr->window;
    struct series_point_or_aggregate all =
        aggregate_window_elements(series, step->needs, series->low);
    if (step->needs == METRIC_EVAL_VARIANCE) {
        double variance = all.squares / all.count;
        return window == QL_RANGE_STDDEV ? sqrt(variance) : variance;
    }
    if (step->needs != METRIC_EVAL_COUNT && step->needs != METRIC_EVAL_SUM) {
        return window == QL_RANGE_LAST_TIME ? ql_ns_to_seconds(all.time) : all.value;
    }
    double sum = compensated_total(all.total);
    if (window == QL_RANGE_SUM_RATE || window == QL_RANGE_BYTES_RATE) {
        return sum / ql_ns_to_seconds(step->expr->range);
    }
    return window == QL_RANGE_AVG ? sum / all.count : window == QL_RANGE_PRESENT ? 1 : sum;
}

/* True if the last value in the window is a staleness marker. Only selectors without a range get
 * markers. A marker is a NaN, so a number with the same timestamp counts as later. */
static bool series_is_stale(struct selector_series_data *series, const struct range_window *step)
{
    return step->needs == METRIC_EVAL_LAST &&
           sample_is_staleness_marker(
               aggregate_window_elements(series, step->needs, series->low).value);
}

static struct range_window current_window_of_leaf(struct metric_evaluation *evaluation,
                                                  const struct series_table *table)
{
    const struct metric_eval_range_selector *leaf = &table->leaf;
    /* With the @ modifier, every step has the same window, so its points are kept. */
    int64_t stride = table->expr->at_modifier == QL_AT_NONE ? leaf->step : 0;
    int64_t start = leaf->from + evaluation->step * stride;
    int64_t end = start + (leaf->range - 1);
    double lead = stride > 0
                      ? ql_ns_to_seconds(table->expr->offset)
                      : ql_ns_to_seconds(metric_eval_step_time(evaluation)) - ql_ns_to_seconds(end);
    bool is_by_time = leaf->needs == METRIC_EVAL_POINTS;
    bool is_last = evaluation->step + 1 == evaluation->steps;
    return (struct range_window){
        .expr = table->expr,
        .needs = leaf->needs,
        .end = end,
        .lead = lead,
        .first_key = is_by_time ? start : metric_eval_time_slice(leaf, start),
        .last_key = is_by_time ? end : metric_eval_time_slice(leaf, end),
        .next_start = is_last ? INT64_MAX : start + stride,
        .parameter = metric_eval_evaluate_scalar(evaluation, table->expr->parameters[0])};
}

void metric_eval_range_function(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    const struct series_table *leaf = metric_eval_series_table(evaluation, expr);
    const struct range_window step = current_window_of_leaf(evaluation, leaf);
    size_t base = evaluation->top;
    for (size_t i = 0; i < leaf->by_set.count; i++) {
        struct series_list_entry *listed = &leaf->sorted[i];
        if (listed->next_key > step.last_key || !metric_eval_may_continue(evaluation)) {
            continue;
        }
        struct selector_series_data *series = listed->series;
        if (step.needs == METRIC_EVAL_POINTS) {
            unpack_points(evaluation, series, &step);
        }
        slide_window(series, &step);
        if (series->low == series->high) {
            listed->next_key =
                series->high < series->count ? series->elements[series->high].key : INT64_MAX;
            continue;
        }
        if (step.needs == METRIC_EVAL_VALUES) {
            metric_eval_push_vector_item(evaluation, series->set,
                                         quantile_of_window(series, step.parameter));
        } else if (step.needs == METRIC_EVAL_POINTS) {
            push_range_result_from_points(evaluation, series, &step);
        } else if (!series_is_stale(series, &step)) {
            metric_eval_push_vector_item(evaluation, series->set,
                                         eval_range_function_on_slices(series, &step));
        }
    }
    if (expr->window == QL_RANGE_ABSENT) {
        metric_eval_absent(evaluation, expr, base);
    } else if (expr->window != QL_RANGE_FIRST && expr->window != QL_RANGE_LAST) {
        metric_eval_drop_metric_names(evaluation, expr,
                                      metric_eval_vector_on_stack(evaluation, base));
    }
}
