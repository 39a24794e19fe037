/* Computes the range functions that need individual points, such as rate, for one series.
 *
 * Points are collected in two arrays. When these are full, the windows that are complete are
 * computed and their points discarded, so memory is proportional to the range and not to the time
 * span of the query. The cost of a step is proportional to the points that enter and leave the
 * window. The whole window is read only for linear regression, and when a counter reset leaves it.
 *
 * Sources: the manuals of Loki and Prometheus, and their test scripts for the extrapolation. */
#include "logql_promql_eval/metric_eval_priv.h"

/* ---- the functions --------------------------------------------------------------------------- */

/* The rise is extrapolated to the edges of the window. Where the series appears to begin or end, it
 * is extrapolated by only half the average interval between points. A counter is never extrapolated
 * below 0. */
double metric_eval_extrapolation(const struct ql_expr *expr, const struct sampled_span *span,
                                 int64_t end)
{
    const double covered = ql_ns_to_seconds(span->last_time - span->first_time);
    const double distance = covered / (double)span->intervals;
    double before = ql_ns_to_seconds(expr->range - (end - span->first_time));
    double behind = ql_ns_to_seconds(end - span->last_time);
    before = before < distance * 1.1 ? before : distance / 2;
    behind = behind < distance * 1.1 ? behind : distance / 2;
    if (expr->window != QL_RANGE_DELTA && span->rise > 0 && span->first_value >= 0) {
        const double until_zero = covered * (span->first_value / span->rise);
        before = until_zero < before ? until_zero : before;
    }
    const double factor = (before + covered + behind) / covered;
    return expr->window == QL_RANGE_RATE ? factor / ql_ns_to_seconds(expr->range) : factor;
}

static double extrapolated_rate_or_delta(const struct point_window *window,
                                         const struct ql_expr *expr, int64_t end)
{
    const size_t first = window->low;
    const size_t last = window->high - 1;
    const struct sampled_span span = {.first_time = window->times[first],
                                      .last_time = window->times[last],
                                      .intervals = last - first,
                                      .first_value = window->values[first],
                                      .rise = window->values[last] - window->values[first] +
                                              window->lost};
    return span.rise * metric_eval_extrapolation(expr, &span, end);
}

/* Computes deriv or predict_linear by least-squares linear regression over the window's points.
 * Times and values are taken relative to the first point, so a constant series has the slope 0. */
static double deriv_or_predict_linear(const struct point_window *window,
                                      const struct series_stage *stage, int64_t end)
{
    const int64_t first_time = window->times[window->low];
    const double first_value = window->values[window->low];
    const double count = (double)(window->high - window->low);
    double mean_time = 0;
    double mean_value = 0;
    for (size_t i = window->low; i < window->high; i++) {
        mean_time += (double)(window->times[i] - first_time);
        mean_value += window->values[i] - first_value;
    }
    mean_time /= count;
    mean_value /= count;
    double spread = 0;
    double together = 0;
    for (size_t i = window->low; i < window->high; i++) {
        const double distance = ((double)(window->times[i] - first_time) - mean_time) / 1e9;
        spread += distance * distance;
        together += distance * (window->values[i] - first_value - mean_value);
    }
    const double slope = together / spread;
    if (stage->expr->window == QL_RANGE_DERIV) {
        return slope;
    }
    const double lead =
        stage->expr->at_modifier == QL_AT_NONE
            ? ql_ns_to_seconds(stage->expr->offset)
            : ql_ns_to_seconds(stage_step_time(stage, window->step)) - ql_ns_to_seconds(end);
    const double ahead = ((double)(end - first_time) - mean_time) / 1e9 + lead +
                         stage_parameter(stage, 0, window->step);
    return first_value + mean_value + slope * ahead;
}

/* Returns the value of the range function for a window that is not empty and ends at `end`, or a
 * staleness marker if the window has too few points. */
static double value_of_points(const struct point_window *window, const struct series_stage *stage,
                              int64_t end)
{
    const enum ql_range_function function = stage->expr->window;
    const size_t last = window->high - 1;
    if (function == QL_RANGE_CHANGES || function == QL_RANGE_RESETS) {
        return (double)window->events;
    }
    if (window->times[last] == window->times[window->low]) {
        return stage->expr->dialect == QL_DIALECT_LOGQL ? 0 : row_no_value();
    }
    const double rise = window->values[last] - window->values[last - 1];
    if (function == QL_RANGE_IDELTA) {
        return rise;
    }
    if (function == QL_RANGE_IRATE) {
        return (rise < 0 ? window->values[last] : rise) /
               ql_ns_to_seconds(window->times[last] - window->times[last - 1]);
    }
    if (function == QL_RANGE_DERIV || function == QL_RANGE_PREDICT) {
        return deriv_or_predict_linear(window, stage, end);
    }
    return extrapolated_rate_or_delta(window, stage->expr, end);
}

/* ---- sliding the window ---------------------------------------------------------------------- */

/* Returns the number of events between the points in [from, to): changes for the function changes,
 * and counter resets for the functions of counters. Adds the value before each reset to `*lost`. */
static size_t count_events(enum ql_range_function function, const double *values, size_t from,
                           size_t to, double *lost)
{
    size_t events = 0;
    if (function == QL_RANGE_CHANGES) {
        for (size_t i = from + 1; i < to; i++) {
            events += !metric_eval_doubles_equal(values[i - 1], values[i]) &&
                      !(isnan(values[i - 1]) && isnan(values[i]));
        }
    } else if (function == QL_RANGE_RATE || function == QL_RANGE_INCREASE ||
               function == QL_RANGE_RESETS) {
        for (size_t i = from + 1; i < to; i++) {
            if (values[i] < values[i - 1]) {
                events++;
                *lost += values[i - 1];
            }
        }
    }
    return events;
}

/* Moves the window to the points from `start` to `end`. */
static void slide_points(struct point_window *window, enum ql_range_function function,
                         int64_t start, int64_t end)
{
    const bool keeps_points =
        window->low < window->high && window->times[window->high - 1] >= start;
    size_t low = keeps_points ? window->low : window->high;
    while (low < window->count && window->times[low] < start) {
        low++;
    }
    size_t high = keeps_points ? window->high : low;
    while (high < window->count && window->times[high] <= end) {
        high++;
    }
    double unused = 0;
    const size_t gone = keeps_points && window->events > 0
                            ? count_events(function, window->values, window->low, low + 1, &unused)
                            : 0;
    /* Subtracting from `lost` would leave the rounding error of a huge value behind. */
    const bool restarts =
        !keeps_points || (gone > 0 && function != QL_RANGE_CHANGES && function != QL_RANGE_RESETS);
    window->events = restarts ? 0 : window->events - gone;
    window->lost = restarts ? 0 : window->lost;
    window->events += count_events(function, window->values, restarts ? low : window->high - 1,
                                   high, &window->lost);
    window->low = low;
    window->high = high;
}

/* Computes the steps whose windows end before the last point, or all steps if `is_final`. */
static void compute_steps(struct metric_evaluation *evaluation, bool is_final)
{
    struct point_window *window = &evaluation->range.points;
    const struct series_stage *stage = evaluation->range.stage;
    /* With the @ modifier, all steps have the same window. */
    const int64_t stride = stage->expr->at_modifier == QL_AT_NONE ? stage->windows.step : 0;
    for (; window->step < stage->steps && window->low < window->count; window->step++) {
        const int64_t start = stage->windows.from + window->step * stride;
        const int64_t end = start + (stage->windows.range - 1);
        if ((!is_final && end >= window->times[window->count - 1]) ||
            (window->step % 16 == 0 && !metric_eval_may_continue(evaluation))) {
            return;
        }
        slide_points(window, stage->expr->window, start, end);
        if (window->low < window->high) {
            row_append(&evaluation->range.row, window->step, value_of_points(window, stage, end));
        } else if (window->high < window->count) {
            /* Skip the windows that end before the next point. */
            window->step +=
                (uint32_t)((window->times[window->high] - end - 1) / stage->windows.step);
        }
    }
}

/* Discards the points before the window, and makes space for at least `more` points. */
static bool make_space(struct metric_evaluation *evaluation, size_t more)
{
    struct point_window *window = &evaluation->range.points;
    if (window->low > 0) {
        window->count -= window->low;
        window->high -= window->low;
        memmove(window->times, window->times + window->low, window->count * sizeof(int64_t));
        memmove(window->values, window->values + window->low, window->count * sizeof(double));
        window->low = 0;
    }
    const size_t capacity = (window->count + more) + (window->count + more) / 2;
    if (capacity > window->capacity) {
        const size_t old_bytes = window->capacity * sizeof(double);
        const size_t bytes = capacity * sizeof(double);
        if (!metric_eval_check_memory(evaluation, 2 * (bytes - old_bytes))) {
            return false;
        }
        window->times = metric_eval_resize_array(evaluation, window->times, old_bytes, bytes);
        window->values = metric_eval_resize_array(evaluation, window->values, old_bytes, bytes);
        window->capacity = capacity;
    }
    return true;
}

void metric_eval_points_add(struct metric_evaluation *evaluation, struct sample_run run)
{
    struct point_window *window = &evaluation->range.points;
    if (window->count + run.count > window->capacity) {
        compute_steps(evaluation, false);
        if (!make_space(evaluation, run.count)) {
            return;
        }
    }
    memcpy(window->times + window->count, run.times, run.count * sizeof(*run.times));
    memcpy(window->values + window->count, run.values, run.count * sizeof(*run.values));
    window->count += run.count;
}

void metric_eval_points_end(struct metric_evaluation *evaluation)
{
    compute_steps(evaluation, true);
}
