/* Evaluates the query functions that are not aggregations, such as abs, clamp and the date
 * functions. */
#include "logql_promql_eval/metric_eval_priv.h"
#include "text/text.h"

#include <stdlib.h>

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

/* Returns the date or time component that `call` selects, in UTC. Returns NaN if the Unix time
 * `seconds` is outside the years 1970 to 9999. */
static double part_of_date(enum ql_instant_function call, double seconds)
{
    if (!(seconds >= 0 && seconds < 253402300800.0)) {
        return (double)NAN;
    }
    if (call == QL_CALL_DAY_OF_WEEK) {
        return (double)(((uint64_t)seconds / 86400 + 4) % 7); /* 1970-01-01 was a Thursday */
    }
    static const uint8_t places[] = {[QL_CALL_YEAR] = 0,
                                     [QL_CALL_MONTH] = 5,
                                     [QL_CALL_DAY_OF_MONTH] = 8,
                                     [QL_CALL_HOUR] = 11,
                                     [QL_CALL_MINUTE] = 14};
    char date[sizeof("1970-01-01T00:00:00.000Z")];
    text_utc((uint64_t)seconds * 1000, date);
    return (double)strtol(date + places[call], NULL, 10);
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
                                              [QL_CALL_SGN] = sign_of_value};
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

bool metric_eval_is_pointwise_function(const struct ql_expr *expr)
{
    return expr->call <= QL_CALL_TIMESTAMP || expr->call >= QL_CALL_MINUTE;
}

void metric_eval_apply_function_to_row(const struct series_stage *stage, struct series_row *row)
{
    const enum ql_instant_function call = stage->expr->call;
    for (uint32_t i = 0; i < row->count; i++) {
        const uint32_t step = row->first + i;
        const double parameters[2] = {stage_parameter(stage, 0, step),
                                      stage_parameter(stage, 1, step)};
        if (call == QL_CALL_CLAMP && parameters[0] > parameters[1]) {
            row->values[i] = row_no_value();
        } else if (row_has_value(row, i)) {
            row->values[i] = apply_instant_function(call, row->values[i], parameters,
                                                    stage_step_time(stage, step));
        }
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
                                                            : part_of_date(call, now));
        return;
    }
    size_t base = evaluation->top;
    metric_eval_evaluate_to_stack(evaluation, expr->input);
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, base);
    if (call == QL_CALL_SCALAR) {
        evaluation->top = base;
        metric_eval_push_vector_item(evaluation, &evaluation->no_labels,
                                     vector.count == 1 ? vector.at->value : (double)NAN);
    } else if (call == QL_CALL_ABSENT) {
        metric_eval_absent(evaluation, expr->input->is_selector ? expr->input : expr, base);
    } else if (call == QL_CALL_HISTOGRAM_QUANTILE) {
        metric_eval_bucket_quantiles(evaluation, base, parameters[0]);
        metric_eval_drop_metric_names(evaluation, expr,
                                      metric_eval_vector_on_stack(evaluation, base));
    } else if (expr->texts != NULL) {
        metric_eval_relabel(evaluation, expr, vector);
    } else if (call == QL_CALL_SORT || call == QL_CALL_SORT_DESC) {
        metric_eval_sort_vector(vector, call == QL_CALL_SORT_DESC);
    } else if (call == QL_CALL_CLAMP && parameters[0] > parameters[1]) {
        evaluation->top = base;
    } else {
        for (size_t i = 0; i < vector.count; i++) {
            vector.at[i].value = apply_instant_function(call, vector.at[i].value, parameters,
                                                        metric_eval_step_time(evaluation));
        }
        metric_eval_drop_metric_names(evaluation, expr, vector);
    }
}
