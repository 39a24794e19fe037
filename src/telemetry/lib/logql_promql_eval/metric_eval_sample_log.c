/* Computes range functions over native histograms, and over anchored and smoothed selectors.
 *
 * The floats of a series take the usual path. From its first histogram on, all samples are also
 * logged here, after the latest float before that histogram. A window that has both types therefore
 * has both types in the log. The usual path is not used for anchored and smoothed selectors.
 *
 * Source: the Prometheus manual, "Functions" and "Querying basics", and its test scripts. */
#include "logql_promql_eval/metric_eval_priv.h"

struct logged_sample {
    int64_t time;
    double value;    /* of a histogram, its count */
    size_t text_end; /* the offset in the log's texts; a text that no window needs is dropped */
    bool is_histogram;
    bool is_gauge;
    /* The sample differs from the previous sample (for the function changes), or follows a counter
     * reset (for other functions). */
    bool is_event;
};

/* The samples in [low, high) are those of one step, whose window ends at `end`. */
struct log_window {
    struct metric_evaluation *evaluation;
    const struct ql_expr *expr;
    const struct logged_sample *samples;
    size_t low;
    size_t high;
    size_t histograms; /* their number in the window */
    int64_t end;
};

/* A sum of samples with weights. The histogram is in `evaluation->histograms.left`. */
struct weighted_sum {
    size_t terms;
    double value;
    bool is_incompatible;
};

static struct logged_sample *logged_samples(const struct sample_log *log, size_t *ret_count)
{
    *ret_count = log->entries.len / sizeof(struct logged_sample);
    return (void *)log->entries.data;
}

static bool is_counter_function(enum ql_range_function function)
{
    return function == QL_RANGE_RATE || function == QL_RANGE_INCREASE || function == QL_RANGE_IRATE;
}

static bool is_float_event(enum ql_range_function function, double before, double value)
{
    return function == QL_RANGE_CHANGES
               ? !metric_eval_doubles_equal(before, value) && !(isnan(before) && isnan(value))
               : value < before;
}

/* ---- logging --------------------------------------------------------------------------------- */

/* Reads the fields of a histogram's entry, and compares it with the previous sample. */
static void inspect_histogram(struct metric_evaluation *evaluation, struct bytes text,
                              const struct logged_sample *previous, struct logged_sample *sample)
{
    struct metric_eval_histograms *histograms = &evaluation->histograms;
    const struct owned_histogram before = histograms->log.latest;
    histograms->log.latest = histograms->right;
    histograms->right = before;
    struct native_histogram *now =
        metric_eval_load_histogram_text(evaluation, text, &histograms->log.latest);
    sample->value = now->count;
    sample->is_gauge = now->reset_hint == NATIVE_HISTOGRAM_GAUGE;
    if (evaluation->range.stage->expr->input != NULL) {
        /* A subquery may repeat a sample, and would repeat its reset too. */
        now->reset_hint = NATIVE_HISTOGRAM_RESET_UNKNOWN;
    }
    if (previous != NULL && previous->is_histogram) {
        sample->is_event = evaluation->range.stage->expr->window == QL_RANGE_CHANGES
                               ? !histogram_equals(&before.data, now)
                               : histogram_is_reset(&before.data, now);
    }
}

/* Most functions read only the histograms at the edges of windows and before resets. Drops the text
 * of the latest entry if `next` shows that the entry is neither. */
static void drop_unneeded_text(const struct series_stage *stage, struct sample_log *log,
                               const struct logged_sample *next)
{
    const enum ql_range_function function = stage->expr->window;
    size_t count = 0;
    struct logged_sample *samples = logged_samples(log, &count);
    if (count >= 2 && !next->is_event && stage->expr->extension == QL_EXTENSION_NONE &&
        function != QL_RANGE_SUM && function != QL_RANGE_AVG && function != QL_RANGE_IRATE &&
        function != QL_RANGE_IDELTA &&
        metric_eval_time_slice(&stage->windows, samples[count - 2].time) ==
            metric_eval_time_slice(&stage->windows, next->time) &&
        metric_eval_time_slice(&stage->windows, next->time) ==
            metric_eval_time_slice(&stage->windows, samples[count - 1].time)) {
        log->texts.len = samples[count - 1].text_end = samples[count - 2].text_end;
    }
}

static void log_sample(struct metric_evaluation *evaluation, int64_t time, double value,
                       struct bytes text)
{
    struct sample_log *log = &evaluation->histograms.log;
    const struct series_stage *stage = evaluation->range.stage;
    size_t count = 0;
    const struct logged_sample *samples = logged_samples(log, &count);
    const struct logged_sample *previous = count > 0 ? &samples[count - 1] : NULL;
    struct logged_sample sample = {.time = time, .value = value, .is_histogram = text.len > 0};
    if (previous != NULL) {
        sample.is_event =
            previous->is_histogram != sample.is_histogram ||
            (!sample.is_histogram && is_float_event(stage->expr->window, previous->value, value));
    }
    if (sample.is_histogram && stage->windows.needs == METRIC_EVAL_POINTS) {
        inspect_histogram(evaluation, text, previous, &sample);
    }
    drop_unneeded_text(stage, log, &sample);
    if (metric_eval_append_to_array(evaluation, &log->texts, text)) {
        sample.text_end = log->texts.len;
        (void)metric_eval_append_to_array(evaluation, &log->entries,
                                          bytes_of(&sample, sizeof(sample)));
    }
}

void metric_eval_clear_sample_log(struct sample_log *log)
{
    buf_clear(&log->entries);
    buf_clear(&log->texts);
    log->has_float = false;
}

void metric_eval_log_samples(struct metric_evaluation *evaluation, struct sample_run run)
{
    struct sample_log *log = &evaluation->histograms.log;
    const struct bytes none = {0};
    if (log->entries.len == 0 && run.histograms == NULL &&
        evaluation->range.stage->expr->extension == QL_EXTENSION_NONE) {
        log->has_float = true;
        log->float_time = run.times[run.count - 1];
        log->float_value = run.values[run.count - 1];
        return;
    }
    if (log->has_float) {
        log_sample(evaluation, log->float_time, log->float_value, none);
        log->has_float = false;
    }
    for (size_t i = 0; i < run.count && evaluation->err == ERR_OK; i++) {
        log_sample(evaluation, run.times[i], run.values[i],
                   run.histograms != NULL ? run.histograms[i] : none);
    }
}

/* ---- sums of samples ------------------------------------------------------------------------- */

static struct bytes text_of_sample(const struct log_window *window, size_t at)
{
    const size_t start = at > 0 ? window->samples[at - 1].text_end : 0;
    return bytes_of(window->evaluation->histograms.log.texts.data + start,
                    window->samples[at].text_end - start);
}

static double value_of_sample(const struct log_window *window, size_t at)
{
    return window->samples[at].is_histogram
               ? metric_eval_new_histogram_text(window->evaluation, text_of_sample(window, at))
               : window->samples[at].value;
}

static void add_term(const struct log_window *window, struct weighted_sum *sum, size_t at,
                     double weight)
{
    struct metric_evaluation *evaluation = window->evaluation;
    if (!window->samples[at].is_histogram) {
        sum->value += window->samples[at].value * weight;
        return;
    }
    const bool is_first = sum->terms++ == 0;
    struct native_histogram *term = metric_eval_load_histogram_text(
        evaluation, text_of_sample(window, at),
        is_first ? &evaluation->histograms.left : &evaluation->histograms.right);
    if (window->expr->window != QL_RANGE_SUM && window->expr->window != QL_RANGE_AVG) {
        /* A hint about the previous sample does not describe the result. */
        term->reset_hint =
            window->expr->window == QL_RANGE_SMOOTHED && !window->samples[at].is_gauge
                ? NATIVE_HISTOGRAM_RESET_UNKNOWN
                : NATIVE_HISTOGRAM_GAUGE;
    }
    if (is_first) {
        histogram_scale(term, weight, 1);
    } else if (!metric_eval_add_histogram(evaluation, &evaluation->histograms.left, term, weight)) {
        sum->is_incompatible = true;
    }
}

/* Returns the sum times `factor`, divided by `divisor`. */
static double finish_sum(const struct log_window *window, const struct weighted_sum *sum,
                         double factor, double divisor)
{
    struct native_histogram *total = &window->evaluation->histograms.left.data;
    if (sum->terms == 0 || sum->is_incompatible) {
        return sum->is_incompatible ? row_no_value() : sum->value * factor / divisor;
    }
    histogram_scale(total, factor, divisor);
    return metric_eval_new_histogram(window->evaluation, total);
}

static double reject_mixed_types(const struct log_window *window)
{
    metric_eval_annotate(window->evaluation, METRIC_EVAL_WARN_FLOATS_AND_HISTOGRAMS);
    return row_no_value();
}

/* Warns if the histograms in [first, last] are not of the kind that the function expects. */
static void check_histogram_kinds(const struct log_window *window, size_t first, size_t last)
{
    const bool needs_counter = is_counter_function(window->expr->window);
    for (size_t i = first; i <= last; i++) {
        if (window->samples[i].is_histogram && window->samples[i].is_gauge == needs_counter &&
            (needs_counter || i == first || i == last)) {
            metric_eval_annotate(window->evaluation, needs_counter ? METRIC_EVAL_WARN_NOT_COUNTER
                                                                   : METRIC_EVAL_WARN_NOT_GAUGE);
        }
    }
}

/* Adds the samples before the counter resets in (first, last]. */
static void add_values_before_resets(const struct log_window *window, struct weighted_sum *sum,
                                     size_t first, size_t last)
{
    for (size_t i = first + 1; is_counter_function(window->expr->window) && i <= last; i++) {
        if (window->samples[i].is_event) {
            add_term(window, sum, i - 1, 1);
        }
    }
}

/* ---- windows with histograms ----------------------------------------------------------------- */

/* Returns the rise from the sample `first` to the window's last sample. */
static struct weighted_sum rise_since(const struct log_window *window, size_t first)
{
    const size_t last = window->high - 1;
    struct weighted_sum sum = {0};
    check_histogram_kinds(window, first, last);
    add_term(window, &sum, last, 1);
    /* A sample just before a reset cancels out, so its layout does not matter. */
    if (!is_counter_function(window->expr->window) || !window->samples[first + 1].is_event) {
        add_term(window, &sum, first, -1);
    }
    add_values_before_resets(window, &sum, first + 1, last);
    return sum;
}

static double rate_or_delta(const struct log_window *window)
{
    if (window->high - window->low < 2) {
        return row_no_value();
    }
    const struct logged_sample *first = &window->samples[window->low];
    const struct weighted_sum sum = rise_since(window, window->low);
    const struct sampled_span span = {.first_time = first->time,
                                      .last_time = window->samples[window->high - 1].time,
                                      .intervals = window->high - window->low - 1,
                                      .first_value = first->value,
                                      .rise = window->evaluation->histograms.left.data.count};
    return finish_sum(window, &sum, metric_eval_extrapolation(window->expr, &span, window->end), 1);
}

static double irate_or_idelta(const struct log_window *window, double of_floats)
{
    const struct logged_sample *last = &window->samples[window->high - 1];
    if (window->high - window->low < 2 || (!last->is_histogram && !last[-1].is_histogram)) {
        return of_floats;
    }
    if (last->is_histogram != last[-1].is_histogram) {
        return reject_mixed_types(window);
    }
    const struct weighted_sum sum = rise_since(window, window->high - 2);
    return finish_sum(
        window, &sum, 1,
        window->expr->window == QL_RANGE_IRATE ? ql_ns_to_seconds(last->time - last[-1].time) : 1);
}

static double sum_or_mean(const struct log_window *window)
{
    const bool is_mean = window->expr->window == QL_RANGE_AVG;
    const double scale = is_mean ? METRIC_EVAL_MEAN_SCALE : 1;
    struct weighted_sum sum = {0};
    for (size_t i = window->low; i < window->high; i++) {
        add_term(window, &sum, i, scale);
    }
    return finish_sum(window, &sum, 1, is_mean ? (double)sum.terms * scale : 1);
}

/* `of_floats` counts the events between floats as if no histograms lay between them. */
static double changes_or_resets(const struct log_window *window, double of_floats)
{
    double events = sample_is_staleness_marker(of_floats) ? 0 : of_floats;
    const struct logged_sample *latest_float = NULL;
    for (size_t i = window->low; i < window->high; i++) {
        const struct logged_sample *sample = &window->samples[i];
        if (i > window->low && (sample->is_histogram || sample[-1].is_histogram)) {
            events += sample->is_event;
            events -= !sample->is_histogram && latest_float != NULL &&
                      is_float_event(window->expr->window, latest_float->value, sample->value);
        }
        latest_float = sample->is_histogram ? latest_float : sample;
    }
    return events;
}

/* Returns the value of a window that has histograms. `of_floats` is the value for its floats. */
static double value_with_histograms(const struct log_window *window, double of_floats)
{
    const enum ql_range_function function = window->expr->window;
    const bool has_floats = window->histograms < window->high - window->low;
    const size_t edge = function == QL_RANGE_FIRST ? window->low : window->high - 1;
    if (function == QL_RANGE_FIRST || function == QL_RANGE_LAST || function == QL_RANGE_LAST_TIME) {
        return !window->samples[edge].is_histogram ? of_floats
               : function == QL_RANGE_LAST_TIME    ? ql_ns_to_seconds(window->samples[edge].time)
                                                   : value_of_sample(window, edge);
    }
    if (function == QL_RANGE_COUNT) {
        return (double)window->histograms + (has_floats ? of_floats : 0);
    }
    if (function == QL_RANGE_PRESENT || function == QL_RANGE_ABSENT) {
        return 1;
    }
    if (function == QL_RANGE_SUM || function == QL_RANGE_AVG) {
        return has_floats ? reject_mixed_types(window) : sum_or_mean(window);
    }
    if (function == QL_RANGE_RATE || function == QL_RANGE_INCREASE || function == QL_RANGE_DELTA) {
        return has_floats ? reject_mixed_types(window) : rate_or_delta(window);
    }
    if (function == QL_RANGE_IRATE || function == QL_RANGE_IDELTA) {
        return irate_or_idelta(window, of_floats);
    }
    if (function == QL_RANGE_CHANGES || function == QL_RANGE_RESETS) {
        return changes_or_resets(window, of_floats);
    }
    if (has_floats) {
        metric_eval_annotate(window->evaluation, METRIC_EVAL_INFO_HISTOGRAM_IGNORED);
    }
    return of_floats;
}

/* ---- anchored and smoothed selectors --------------------------------------------------------- */

/* Returns the range as written in the query, without the lookback that was added to it. */
static struct metric_eval_step_times written_range(const struct ql_expr *expr, int64_t window_end)
{
    const int64_t ahead = expr->extension == QL_EXTENSION_SMOOTHED ? QL_LOOKBACK_NS : 0;
    return (struct metric_eval_step_times){.start = window_end - expr->range + QL_LOOKBACK_NS,
                                           .end = window_end - ahead};
}

/* Adds `sign` times the value at `time`, which lies between the samples `at` and `at + 1`. A
 * counter that was reset between them is taken to have started from 0. */
static void add_interpolated(const struct log_window *window, struct weighted_sum *sum, size_t at,
                             int64_t time, double sign)
{
    const struct logged_sample *before = &window->samples[at];
    const double share = (double)(time - before->time) / (double)(before[1].time - before->time);
    const bool is_counter = window->expr->window == QL_RANGE_SMOOTHED
                                ? before->is_histogram && !(before->is_gauge && before[1].is_gauge)
                                : is_counter_function(window->expr->window);
    if (is_counter && before[1].is_event && window->expr->window != QL_RANGE_SMOOTHED) {
        add_term(window, sum, at + 1, sign * share);
    } else if (before->is_histogram) {
        add_term(window, sum, at + 1, sign * share);
        add_term(window, sum, at, is_counter && before[1].is_event ? 0 : sign * (1 - share));
    } else {
        sum->value += sign * (before->value + (before[1].value - before->value) * share);
    }
}

/* Computes rate, increase or delta from the values at both ends of `range`. `first` is the last
 * sample at or before its start, and `last` the first at or after its end, as far as they exist. */
static double extended_rise(const struct log_window *window, struct metric_eval_step_times range,
                            size_t first, size_t last)
{
    const bool is_smoothed = window->expr->extension == QL_EXTENSION_SMOOTHED;
    const bool interpolates_start = is_smoothed && window->samples[first].time < range.start;
    struct weighted_sum sum = {0};
    check_histogram_kinds(window, first, last);
    if (window->samples[last].time > range.end) {
        add_interpolated(window, &sum, last - 1, range.end, 1);
    } else {
        add_term(window, &sum, last, 1);
    }
    if (interpolates_start) {
        add_interpolated(window, &sum, first, range.start, -1);
    } else {
        add_term(window, &sum, first, -1);
    }
    add_values_before_resets(window, &sum, interpolates_start ? first + 1 : first, last);
    return finish_sum(
        window, &sum, 1,
        window->expr->window == QL_RANGE_RATE ? ql_ns_to_seconds(range.end - range.start) : 1);
}

static double extended_value(const struct log_window *window)
{
    const enum ql_range_function function = window->expr->window;
    const struct logged_sample *samples = window->samples;
    const struct metric_eval_step_times range = written_range(window->expr, window->end);
    size_t first = window->low;
    while (first + 1 < window->high && samples[first + 1].time <= range.start) {
        first++;
    }
    size_t last = first;
    double events = 0;
    while (last + 1 < window->high && samples[last].time < range.end) {
        events += samples[++last].is_event;
    }
    if (function == QL_RANGE_CHANGES || function == QL_RANGE_RESETS) {
        return samples[last].time > range.start ? events : row_no_value();
    }
    if (window->histograms > 0 && window->histograms < window->high - window->low) {
        return reject_mixed_types(window);
    }
    if (samples[first].time > range.end) {
        return row_no_value();
    }
    if (function != QL_RANGE_SMOOTHED) {
        return samples[last].time > range.start ? extended_rise(window, range, first, last)
                                                : row_no_value();
    }
    if (first == last) {
        return value_of_sample(window, first);
    }
    struct weighted_sum sum = {0};
    add_interpolated(window, &sum, first, range.end, 1);
    return finish_sum(window, &sum, 1, 1);
}

/* Returns the point at an edge of an extended range, given the samples around it. */
static struct metric_eval_point edge_point(const struct ql_expr *expr, int64_t time,
                                           const struct series_point_or_aggregate *before,
                                           const struct series_point_or_aggregate *after)
{
    if (expr->extension == QL_EXTENSION_ANCHORED || time <= before->key || time >= after->key) {
        return (struct metric_eval_point){time, time < after->key ? before->value : after->value};
    }
    const double share = (double)(time - before->key) / (double)(after->key - before->key);
    return (struct metric_eval_point){time, before->value + (after->value - before->value) * share};
}

void metric_eval_add_extended_range(struct metric_evaluation *evaluation,
                                    const struct series_table *table,
                                    const struct selector_series_data *series)
{
    const struct metric_eval_step_times range = written_range(table->expr, table->leaf.to);
    const struct series_point_or_aggregate *points = series->elements;
    if (metric_eval_has_histograms(&evaluation->histograms)) {
        metric_eval_fail_with_labels(
            evaluation,
            "an anchored or smoothed range of native histograms needs a function like rate()",
            series->set);
    }
    if (series->count == 0 || points[series->count - 1].key <= range.start) {
        return;
    }
    uint32_t at = 0;
    while (points[at].key <= range.start) {
        at++;
    }
    const size_t left = (size_t)series->count + 2;
    metric_eval_add_result_point(
        evaluation, series->set,
        edge_point(table->expr, range.start, &points[at > 0 ? at - 1 : 0], &points[at]), left);
    for (; at < series->count && points[at].key < range.end; at++) {
        metric_eval_add_result_point(evaluation, series->set,
                                     (struct metric_eval_point){points[at].key, points[at].value},
                                     left);
    }
    metric_eval_add_result_point(evaluation, series->set,
                                 edge_point(table->expr, range.end, &points[at > 0 ? at - 1 : 0],
                                            &points[at < series->count ? at : at - 1]),
                                 left);
}

/* ---- all steps ------------------------------------------------------------------------------- */

/* Extends the row to all steps. */
static void fill_row(struct series_row *row, uint32_t steps)
{
    memmove(row->values + row->first, row->values, row->count * sizeof(double));
    for (uint32_t step = 0; step < steps; step++) {
        if (step - row->first >= row->count) {
            row->values[step] = row_no_value();
        }
    }
    row->first = 0;
    row->count = steps;
}

void metric_eval_apply_sample_log(struct metric_evaluation *evaluation)
{
    const struct series_stage *stage = evaluation->range.stage;
    struct series_row *row = &evaluation->range.row;
    size_t count = 0;
    struct log_window window = {.evaluation = evaluation,
                                .expr = stage->expr,
                                .samples = logged_samples(&evaluation->histograms.log, &count)};
    if (count == 0) {
        return;
    }
    fill_row(row, stage->steps);
    /* With the @ modifier, all steps have the same window. */
    const int64_t stride = stage->expr->at_modifier == QL_AT_NONE ? stage->windows.step : 0;
    for (uint32_t step = 0; step < stage->steps && metric_eval_may_continue(evaluation); step++) {
        const int64_t start = stage->windows.from + step * stride;
        window.end = start + (stage->windows.range - 1);
        while (window.high < count && window.samples[window.high].time <= window.end) {
            window.histograms += window.samples[window.high++].is_histogram ? 1 : 0;
        }
        while (window.low < window.high && window.samples[window.low].time < start) {
            window.histograms -= window.samples[window.low++].is_histogram ? 1 : 0;
        }
        if (stage->expr->extension != QL_EXTENSION_NONE && window.low < window.high) {
            row->values[step] = extended_value(&window);
        } else if (window.histograms > 0) {
            row->values[step] = value_with_histograms(&window, row->values[step]);
        }
    }
}
