/* Computes the range functions that can combine aggregates, such as sum_over_time, for one series.
 *
 * Samples are first reduced to one element per time slice (metric_eval_cell.c), which is also what
 * cells become. A window then slides over the elements. The cost of a step is proportional to the
 * elements that enter and leave the window, however long the range is.
 *
 * Sources: the manuals of Loki and Prometheus. */
#include "logql_promql_eval/metric_eval_priv.h"

/* The elements in [low, high) are in the window. Each element before `middle` has been merged with
 * all later elements up to `middle`, and `back` is the merge of the elements from `middle` on. The
 * window therefore slides in constant time per element, without ever subtracting. */
struct slice_window {
    enum metric_eval_statistic needs;
    struct series_point_or_aggregate *elements;
    uint32_t count;
    uint32_t low;
    uint32_t middle;
    uint32_t high;
    struct series_point_or_aggregate back;
};

/* ---- from samples to slices ------------------------------------------------------------------ */

/* Returns the aggregate of the samples in [from, to), which must not be empty. */
static struct series_point_or_aggregate
aggregate_samples(const struct metric_eval_range_selector *windows, const struct sample_run *run,
                  size_t from, size_t to)
{
    struct series_point_or_aggregate all = {.count = (double)(to - from)};
    const double *values = run->values;
    if (windows->needs == METRIC_EVAL_COUNT) {
        all.total.sum = all.count;
    } else if (windows->needs == METRIC_EVAL_SUM) {
        for (size_t i = from; i < to; i++) {
            compensated_add(&all.total, values[i] * windows->scale);
        }
    } else if (windows->needs == METRIC_EVAL_VARIANCE) {
        for (size_t i = from; i < to; i++) {
            const double distance = values[i] - all.mean;
            all.mean += distance / (double)(i - from + 1);
            all.squares += distance * (values[i] - all.mean);
        }
    } else if (windows->needs == METRIC_EVAL_MIN) {
        all.value = values[from];
        for (size_t i = from + 1; i < to; i++) {
            all.value = values[i] > all.value ? all.value : metric_eval_min(all.value, values[i]);
        }
    } else if (windows->needs == METRIC_EVAL_MAX) {
        all.value = values[from];
        for (size_t i = from + 1; i < to; i++) {
            all.value = values[i] < all.value ? all.value : metric_eval_max(all.value, values[i]);
        }
    } else {
        const size_t at = windows->needs == METRIC_EVAL_FIRST ? from : to - 1;
        all.value = values[at];
        all.time = run->times[at];
    }
    return all;
}

static bool reserve_slices(struct metric_evaluation *evaluation, size_t more)
{
    struct selector_series_data *slices = &evaluation->range.slices;
    const size_t needed = slices->count + more;
    if (needed > slices->capacity) {
        const size_t capacity = needed + needed / 2;
        if (!metric_eval_check_memory(evaluation,
                                      (capacity - slices->capacity) * sizeof(*slices->elements))) {
            return false;
        }
        metric_eval_resize_series(evaluation, slices, capacity);
    }
    return true;
}

/* Adds the samples in [from, to) to the slice `key`. There must be space for an element for each
 * sample. */
static void add_to_slice(struct range_state *state, int64_t key, const struct sample_run *run,
                         size_t from, size_t to)
{
    const struct metric_eval_range_selector *windows = &state->stage->windows;
    struct selector_series_data *slices = &state->slices;
    if (windows->needs == METRIC_EVAL_VALUES) {
        for (size_t i = from; i < to; i++) {
            slices->elements[slices->count++] = (struct series_point_or_aggregate){
                .key = key, .value = run->values[i], .weight = 1};
        }
        return;
    }
    struct series_point_or_aggregate *element = &slices->elements[slices->count];
    *element = aggregate_samples(windows, run, from, to);
    element->key = key;
    if (slices->count > 0 && element[-1].key == key) {
        metric_eval_merge_elements((enum metric_eval_statistic)windows->needs, element - 1,
                                   element);
    } else {
        slices->count++;
    }
}

static void add_samples_to_slices(struct metric_evaluation *evaluation, struct sample_run run)
{
    const struct metric_eval_range_selector *windows = &evaluation->range.stage->windows;
    const size_t most = windows->needs == METRIC_EVAL_VALUES
                            ? run.count
                            : min_u64(run.count, 2 * (uint64_t)windows->steps);
    if (!reserve_slices(evaluation, most)) {
        return;
    }
    for (size_t from = 0, to = 0; from < run.count; from = to) {
        const int64_t since = run.times[from] - windows->from;
        const int64_t started = since / windows->step;
        const int64_t begun = started < windows->steps ? started + 1 : windows->steps;
        const int64_t ended =
            since < windows->range ? 0 : (since - windows->range) / windows->step + 1;
        /* The slice lasts until the next window ends or begins. */
        int64_t length = ended * windows->step + windows->range;
        if (begun < windows->steps && begun * windows->step < length) {
            length = begun * windows->step;
        }
        const int64_t last_time = windows->from + (length - 1);
        while (to < run.count && run.times[to] <= last_time) {
            to++;
        }
        if (begun > ended) {
            add_to_slice(&evaluation->range, begun + ended, &run, from, to);
        }
    }
}

/* ---- quantiles ------------------------------------------------------------------------------- */

/* Returns false if the evaluation has failed. */
static bool rank_elements_by_value(struct metric_evaluation *evaluation,
                                   struct slice_window *window)
{
    struct ranked_value *entries = metric_eval_reserve_ranks(evaluation, window->count);
    if (entries == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < window->count; i++) {
        entries[i] = (struct ranked_value){metric_eval_sort_key(window->elements[i].value), i};
    }
    const struct ranked_value *sorted = metric_eval_sort_ranks(entries, window->count);
    for (uint32_t rank = 0; rank < window->count; rank++) {
        window->elements[sorted[rank].index].rank = rank;
        window->elements[rank].ranked = (uint32_t)sorted[rank].index;
    }
    return true;
}

/* Adds `weight` at `rank` in the Fenwick tree. The addition is modulo 2^32, so a negated weight
 * subtracts. */
static void fenwick_add(struct slice_window *window, uint32_t rank, uint32_t weight)
{
    window->back.weight += weight;
    for (; rank < window->count; rank |= rank + 1) {
        window->elements[rank].tree += weight;
    }
}

/* Returns the value at the 0-based position `before` among the window's values in ascending
 * order. */
static double nth_smallest_value(const struct slice_window *window, size_t before)
{
    uint32_t rank = 0;
    for (uint32_t bit = 1U << (31 - __builtin_clz(window->count)); bit > 0; bit /= 2) {
        if (rank + bit < window->count && window->elements[rank + bit - 1].tree <= before) {
            rank += bit;
            before -= window->elements[rank - 1].tree;
        }
    }
    return window->elements[window->elements[rank].ranked].value;
}

static double quantile_of_window(const struct slice_window *window, double q)
{
    size_t index = 0;
    double share = 0;
    if (!metric_eval_locate_quantile(q, window->back.weight, &index, &share)) {
        return share;
    }
    double below = nth_smallest_value(window, index);
    return share > 0 ? below * (1 - share) + nth_smallest_value(window, index + 1) * share : below;
}

/* ---- sliding the window ---------------------------------------------------------------------- */

static void slide_window(struct slice_window *window, int64_t first_key, int64_t last_key)
{
    const struct series_point_or_aggregate *elements = window->elements;
    for (; window->high < window->count && elements[window->high].key <= last_key; window->high++) {
        const struct series_point_or_aggregate *element = &elements[window->high];
        if (window->needs == METRIC_EVAL_VALUES) {
            fenwick_add(window, element->rank, element->weight);
        } else if (window->high == window->middle) {
            window->back = *element;
        } else if (window->needs < METRIC_EVAL_FIRST) {
            metric_eval_merge_elements(window->needs, &window->back, element);
        }
    }
    for (; window->low < window->high && elements[window->low].key < first_key; window->low++) {
        if (window->needs == METRIC_EVAL_VALUES) {
            fenwick_add(window, elements[window->low].rank, -elements[window->low].weight);
        }
    }
}

/* Returns the merge of the window's elements. */
static struct series_point_or_aggregate aggregate_window(struct slice_window *window)
{
    if (window->low > window->middle) {
        for (uint32_t i = window->high - 1; i > window->low; i--) {
            metric_eval_merge_elements(window->needs, &window->elements[i - 1],
                                       &window->elements[i]);
        }
        window->middle = window->high;
    }
    if (window->low == window->middle) {
        return window->back;
    }
    struct series_point_or_aggregate all = window->elements[window->low];
    if (window->middle < window->high) {
        metric_eval_merge_elements(window->needs, &all, &window->back);
    }
    return all;
}

/* Returns the value of the range function for a window that is not empty. Only a selector without a
 * range gets staleness markers, and it has no value if the last sample is one. */
static double value_of_window(struct slice_window *window, const struct series_stage *stage,
                              uint32_t step)
{
    const enum ql_range_function function = stage->expr->window;
    if (window->needs == METRIC_EVAL_LAST) {
        const struct series_point_or_aggregate *last = &window->elements[window->high - 1];
        return function == QL_RANGE_LAST_TIME && !sample_is_staleness_marker(last->value)
                   ? ql_ns_to_seconds(last->time)
                   : last->value;
    }
    if (window->needs == METRIC_EVAL_FIRST) {
        return window->elements[window->low].value;
    }
    if (window->needs == METRIC_EVAL_VALUES) {
        return quantile_of_window(window, stage_parameter(stage, 0, step));
    }
    const struct series_point_or_aggregate all = aggregate_window(window);
    if (window->needs == METRIC_EVAL_VARIANCE) {
        const double variance = all.squares / all.count;
        return function == QL_RANGE_STDDEV ? sqrt(variance) : variance;
    }
    if (window->needs == METRIC_EVAL_MIN || window->needs == METRIC_EVAL_MAX) {
        return all.value;
    }
    const double sum = compensated_total(all.total);
    if (function == QL_RANGE_SUM_RATE || function == QL_RANGE_BYTES_RATE) {
        return sum / ql_ns_to_seconds(stage->windows.range);
    }
    if (function == QL_RANGE_AVG) {
        return sum / all.count / stage->windows.scale;
    }
    return function == QL_RANGE_PRESENT ? 1 : sum;
}

void metric_eval_range_of_slices(struct metric_evaluation *evaluation,
                                 struct selector_series_data *series)
{
    const struct series_stage *stage = evaluation->range.stage;
    const int64_t windows = stage->windows.steps;
    struct slice_window window = {.needs = (enum metric_eval_statistic)stage->windows.needs,
                                  .elements = series->elements,
                                  .count = series->count};
    if (window.count == 0 ||
        (window.needs == METRIC_EVAL_VALUES && !rank_elements_by_value(evaluation, &window))) {
        return;
    }
    /* the number of windows that begin during one window, including that window */
    const int64_t overlap = (int64_t)min_u64(
        (uint64_t)((stage->windows.range - 1) / stage->windows.step + 1), (uint64_t)windows);
    for (int64_t step = 0; step < stage->steps && window.low < window.count; step++) {
        /* With the @ modifier, all steps have the same window. */
        const int64_t i = step < windows ? step : 0;
        const int64_t ended_before = i < overlap ? 0 : i - overlap + 1;
        const int64_t begun_by_end = i + overlap < windows ? i + overlap : windows;
        slide_window(&window, i + 1 + ended_before, begun_by_end + i);
        if (window.low < window.high) {
            row_append(&evaluation->range.row, (uint32_t)step,
                       value_of_window(&window, stage, (uint32_t)step));
        } else if (window.high < window.count) {
            /* Skip empty windows. The last slice of a window advances by at most 2 per step. */
            step += (window.elements[window.high].key - (begun_by_end + i) - 1) / 2;
        }
    }
}

/* ---- one series ------------------------------------------------------------------------------ */

void metric_eval_range_begin(struct metric_evaluation *evaluation, const struct series_stage *stage)
{
    struct range_state *state = &evaluation->range;
    state->stage = stage;
    state->row = (struct series_row){.values = stage->values};
    state->slices.count = 0;
    metric_eval_clear_sample_log(&evaluation->histograms.log);
    state->points = (struct point_window){.times = state->points.times,
                                          .values = state->points.values,
                                          .capacity = state->points.capacity};
}

static void add_floats(struct metric_evaluation *evaluation, struct sample_run run)
{
    if (evaluation->range.stage->windows.needs == METRIC_EVAL_POINTS) {
        metric_eval_points_add(evaluation, run);
    } else {
        add_samples_to_slices(evaluation, run);
    }
}

void metric_eval_range_add(struct metric_evaluation *evaluation, struct sample_run run)
{
    if (run.count == 0 || evaluation->err != ERR_OK) {
        return;
    }
    metric_eval_log_samples(evaluation, run);
    if (evaluation->range.stage->expr->extension != QL_EXTENSION_NONE) {
        return;
    }
    for (size_t from = 0; from < run.count && evaluation->err == ERR_OK;) {
        size_t to = run.histograms == NULL ? run.count : from;
        while (to < run.count && run.histograms[to].len == 0) {
            to++;
        }
        if (to > from) {
            add_floats(evaluation, (struct sample_run){.times = run.times + from,
                                                       .values = run.values + from,
                                                       .count = to - from});
        }
        from = to + 1;
    }
}

void metric_eval_range_end(struct metric_evaluation *evaluation)
{
    if (evaluation->err != ERR_OK) {
        return;
    }
    if (evaluation->range.stage->windows.needs == METRIC_EVAL_POINTS) {
        metric_eval_points_end(evaluation);
    } else {
        metric_eval_range_of_slices(evaluation, &evaluation->range.slices);
    }
    metric_eval_apply_sample_log(evaluation);
}
