/* Evaluates the query functions that are not aggregations, such as abs, clamp and the date
 * functions. */
#include "logql_promql_eval/metric_eval_priv.h"

static double negate_value(double value)
{
    return -value;
}

static double sign_of_value(double value)
{
    return value < 0 ? -1 : value > 0 ? 1 : value;
}

/* Clamps `value` to [low, high]. Returns NaN if either bound is NaN. */
static double clamp_value(double value, double low, double high)
{
    return isnan(low) || isnan(high) ? (double)NAN
           : value < low             ? low
           : value > high            ? high
                                     : value;
}

static double degrees_of(double radians)
{
    return radians * (180 / M_PI);
}

static double radians_of(double degrees)
{
    return degrees * (M_PI / 180);
}

static int64_t floor_divide(int64_t a, int64_t b)
{
    return a / b - (a % b < 0 ? 1 : 0);
}

/* Returns the number of days from 1970 to the start of a year of the Gregorian calendar. */
static int64_t days_before_year(int64_t year)
{
    return (year - 1970) * 365 + floor_divide(year - 1969, 4) - floor_divide(year - 1901, 100) +
           floor_divide(year - 1601, 400);
}

/* Returns the component of the date that `call` selects. `days` counts from 1970. */
static int64_t part_of_calendar(enum ql_instant_function call, int64_t days)
{
    int64_t year = 1971 + floor_divide(days * 400, 146097); /* 400 years have 146,097 days */
    while (days_before_year(year) > days) {
        year--;
    }
    const int64_t day_of_year = days - days_before_year(year);
    const int64_t february = days_before_year(year + 1) - days_before_year(year) - 365 + 28;
    const int64_t lengths[] = {31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    int64_t month = 0;
    int64_t day = day_of_year;
    for (; month < 11 && day >= lengths[month]; month++) {
        day -= lengths[month];
    }
    return call == QL_CALL_YEAR            ? year
           : call == QL_CALL_MONTH         ? month + 1
           : call == QL_CALL_DAYS_IN_MONTH ? lengths[month]
           : call == QL_CALL_DAY_OF_YEAR   ? day_of_year + 1
                                           : day + 1;
}

/* Returns the date or time component that `call` selects, in UTC. Returns NaN if the Unix time
 * `seconds` is NaN or billions of years away. */
static double part_of_date(enum ql_instant_function call, double seconds)
{
    if (!(fabs(seconds) < 1e18)) {
        return (double)NAN;
    }
    const int64_t days = floor_divide((int64_t)seconds, 86400);
    const int64_t minutes = ((int64_t)seconds - days * 86400) / 60;
    const int64_t part = call == QL_CALL_MINUTE ? minutes % 60
                         : call == QL_CALL_HOUR ? minutes / 60
                         /* 1970-01-01 was a Thursday */
                         : call == QL_CALL_DAY_OF_WEEK ? (days % 7 + 11) % 7
                                                       : part_of_calendar(call, days);
    return (double)part;
}

static double apply_instant_function(enum ql_instant_function call, double value,
                                     const double parameters[2], int64_t now)
{
    static double (*const plain[])(double) = {[QL_CALL_NEGATE] = negate_value,
                                              [QL_CALL_ABS] = fabs,
                                              [QL_CALL_CEIL] = ceil,
                                              [QL_CALL_FLOOR] = floor,
                                              [QL_CALL_SQRT] = sqrt,
                                              [QL_CALL_EXP] = exp,
                                              [QL_CALL_LN] = log,
                                              [QL_CALL_LOG2] = log2,
                                              [QL_CALL_LOG10] = log10,
                                              [QL_CALL_SGN] = sign_of_value,
                                              [QL_CALL_SIN] = sin,
                                              [QL_CALL_COS] = cos,
                                              [QL_CALL_TAN] = tan,
                                              [QL_CALL_ASIN] = asin,
                                              [QL_CALL_ACOS] = acos,
                                              [QL_CALL_ATAN] = atan,
                                              [QL_CALL_SINH] = sinh,
                                              [QL_CALL_COSH] = cosh,
                                              [QL_CALL_TANH] = tanh,
                                              [QL_CALL_ASINH] = asinh,
                                              [QL_CALL_ACOSH] = acosh,
                                              [QL_CALL_ATANH] = atanh,
                                              [QL_CALL_DEG] = degrees_of,
                                              [QL_CALL_RAD] = radians_of};
    if (call >= QL_CALL_MINUTE) {
        return part_of_date(call, value);
    }
    if (call == QL_CALL_ROUND) {
        /* dividing by the inverse is more accurate: 3 / 10 is 0.3, but 3 * 0.1 is not */
        double inverse = 1 / parameters[0];
        return floor(value * inverse + 0.5) / inverse;
    }
    if (call == QL_CALL_CLAMP || call == QL_CALL_CLAMP_MIN) {
        return clamp_value(value, parameters[0], call == QL_CALL_CLAMP ? parameters[1] : HUGE_VAL);
    }
    if (call == QL_CALL_CLAMP_MAX) {
        return clamp_value(value, -HUGE_VAL, parameters[0]);
    }
    return call == QL_CALL_TIMESTAMP ? ql_ns_to_seconds(now) : plain[call](value);
}

static bool needs_histogram(enum ql_instant_function call)
{
    return call >= QL_CALL_HISTOGRAM_COUNT && call <= QL_CALL_HISTOGRAM_STDVAR;
}

bool metric_eval_is_pointwise_function(const struct ql_expr *expr)
{
    return expr->call <= QL_CALL_TIMESTAMP || expr->call >= QL_CALL_MINUTE ||
           needs_histogram(expr->call);
}

/* Applies a pointwise function to a float or histogram. Returns a staleness marker if there is no
 * result, as for a type that the function does not support. */
static double apply_to_value(struct metric_evaluation *evaluation, enum ql_instant_function call,
                             double value, const double parameters[2], int64_t now)
{
    if (!metric_eval_is_histogram(value) || call == QL_CALL_TIMESTAMP) {
        return needs_histogram(call) || (call == QL_CALL_CLAMP && parameters[0] > parameters[1])
                   ? row_no_value()
                   : apply_instant_function(call, value, parameters, now);
    }
    if (needs_histogram(call)) {
        return metric_eval_histogram_function(evaluation, call, value, parameters);
    }
    return call == QL_CALL_NEGATE &&
                   metric_eval_histogram_operator(evaluation, QL_BINARY_MULTIPLY, value, -1, &value)
               ? value
               : row_no_value();
}

void metric_eval_apply_function_to_row(struct metric_evaluation *evaluation,
                                       const struct series_stage *stage, struct series_row *row)
{
    for (uint32_t i = 0; i < row->count; i++) {
        const uint32_t step = row->first + i;
        const double parameters[2] = {stage_parameter(stage, 0, step),
                                      stage_parameter(stage, 1, step)};
        if (row_has_value(row, i)) {
            row->values[i] = apply_to_value(evaluation, stage->expr->call, row->values[i],
                                            parameters, stage_step_time(stage, step));
        }
    }
}

static void apply_to_each_item(struct metric_evaluation *evaluation, enum ql_instant_function call,
                               size_t base, const double parameters[2])
{
    const struct instant_vector vector = metric_eval_vector_on_stack(evaluation, base);
    evaluation->top = base;
    for (size_t i = 0; i < vector.count; i++) {
        struct vector_item item = vector.at[i];
        item.value = apply_to_value(evaluation, call, item.value, parameters,
                                    metric_eval_step_time(evaluation));
        if (!sample_is_staleness_marker(item.value)) {
            evaluation->stack[evaluation->top++] = item;
        }
    }
}

/* Applies scalar, sort or sort_desc, which all ignore histograms. */
static void apply_to_whole_vector(struct metric_evaluation *evaluation,
                                  enum ql_instant_function call, size_t base)
{
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, base);
    (void)metric_eval_remove_histograms(&vector);
    if (call == QL_CALL_SCALAR) {
        /* A stored NaN could turn into a marker or a handle if it is negated. */
        const bool is_number = vector.count == 1 && !isnan(vector.at->value);
        evaluation->top = base;
        metric_eval_push_vector_item(evaluation, &evaluation->no_labels,
                                     is_number ? vector.at->value : (double)NAN);
    } else {
        if (evaluation->whole_grid.start < evaluation->whole_grid.end &&
            evaluation->root->dialect == QL_DIALECT_PROMQL) {
            metric_eval_annotate(evaluation, METRIC_EVAL_WARN_SORT);
        }
        evaluation->top = base + vector.count;
        metric_eval_sort_vector(vector, call == QL_CALL_SORT_DESC);
    }
}

void metric_eval_instant_function(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    const enum ql_instant_function call = expr->call;
    double parameters[2];
    for (size_t i = 0; i < 2; i++) {
        parameters[i] = metric_eval_evaluate_scalar(evaluation, expr->parameters[i]);
    }
    if (expr->input == NULL) {
        double now = ql_ns_to_seconds(metric_eval_step_time(evaluation));
        metric_eval_push_vector_item(evaluation, &evaluation->no_labels,
                                     call == QL_CALL_VECTOR ? parameters[0]
                                     : call == QL_CALL_TIME ? now
                                     : call == QL_CALL_PI   ? M_PI
                                                            : part_of_date(call, now));
        return;
    }
    size_t base = evaluation->top;
    metric_eval_evaluate_to_stack(evaluation, expr->input);
    if (call == QL_CALL_ABSENT) {
        metric_eval_absent(evaluation, expr->input->is_selector ? expr->input : expr, base);
    } else if (expr->texts != NULL) {
        metric_eval_relabel(evaluation, expr, metric_eval_vector_on_stack(evaluation, base));
    } else if (call == QL_CALL_SCALAR || call == QL_CALL_SORT || call == QL_CALL_SORT_DESC) {
        apply_to_whole_vector(evaluation, call, base);
    } else {
        if (call == QL_CALL_HISTOGRAM_QUANTILE || call == QL_CALL_HISTOGRAM_FRACTION) {
            metric_eval_estimate_from_buckets(evaluation, call, base, parameters);
        } else {
            apply_to_each_item(evaluation, call, base, parameters);
        }
        metric_eval_drop_metric_names(evaluation, expr,
                                      metric_eval_vector_on_stack(evaluation, base));
    }
}
