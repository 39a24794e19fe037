/* Applies binary operators, aggregations and functions to native histograms at one step.
 *
 * Source: the Prometheus manual, "Operators" and "Functions". */
#include "logql_promql_eval/metric_eval_priv.h"

bool metric_eval_remove_histograms(struct instant_vector *vector)
{
    const size_t count = vector->count;
    vector->count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!metric_eval_is_histogram(vector->at[i].value)) {
            vector->at[vector->count++] = vector->at[i];
        }
    }
    return vector->count < count;
}

/* ---- binary operators ------------------------------------------------------------------------ */

static bool combine_histograms(struct metric_evaluation *evaluation, enum ql_binary_op binary,
                               double left, double right, double *ret_value)
{
    struct owned_histogram *sum = &evaluation->histograms.left;
    metric_eval_load_histogram(evaluation, left, sum);
    const struct native_histogram *other =
        metric_eval_load_histogram(evaluation, right, &evaluation->histograms.right);
    if (binary == QL_BINARY_EQ || binary == QL_BINARY_NE) {
        *ret_value = histogram_equals(&sum->data, other) == (binary == QL_BINARY_EQ);
        return true;
    }
    if (!metric_eval_add_histogram(evaluation, sum, other, binary == QL_BINARY_ADD ? 1 : -1)) {
        return false;
    }
    if (binary == QL_BINARY_SUBTRACT) {
        sum->data.reset_hint = NATIVE_HISTOGRAM_GAUGE;
    }
    *ret_value = metric_eval_new_histogram(evaluation, &sum->data);
    return true;
}

static double scale_or_trim(struct metric_evaluation *evaluation, enum ql_binary_op binary,
                            double handle, double number)
{
    struct native_histogram *histogram =
        metric_eval_load_histogram(evaluation, handle, &evaluation->histograms.left);
    if (ql_is_trim_operator(binary)) {
        histogram_trim(histogram, number, binary == QL_BINARY_TRIM_UPPER);
    } else if (binary == QL_BINARY_MULTIPLY) {
        histogram_scale(histogram, number, 1);
    } else {
        histogram_scale(histogram, 1, number);
    }
    return metric_eval_new_histogram(evaluation, histogram);
}

bool metric_eval_histogram_operator(struct metric_evaluation *evaluation, enum ql_binary_op binary,
                                    double left, double right, double *ret_value)
{
    const bool is_left = metric_eval_is_histogram(left);
    const bool is_right = metric_eval_is_histogram(right);
    if (is_left && is_right &&
        (binary == QL_BINARY_ADD || binary == QL_BINARY_SUBTRACT || binary == QL_BINARY_EQ ||
         binary == QL_BINARY_NE)) {
        return combine_histograms(evaluation, binary, left, right, ret_value);
    }
    if (is_left != is_right &&
        (binary == QL_BINARY_MULTIPLY ||
         (is_left && (binary == QL_BINARY_DIVIDE || ql_is_trim_operator(binary))))) {
        *ret_value =
            scale_or_trim(evaluation, binary, is_left ? left : right, is_left ? right : left);
        return true;
    }
    metric_eval_annotate(evaluation, METRIC_EVAL_INFO_OPERAND_TYPES);
    return false;
}

/* ---- aggregations ---------------------------------------------------------------------------- */

/* Adds up a group that has only histograms. Returns false if they are incompatible. */
static bool sum_histograms(struct metric_evaluation *evaluation, struct instant_vector group,
                           bool is_mean, double *ret_value)
{
    const double scale = is_mean ? METRIC_EVAL_MEAN_SCALE : 1;
    struct owned_histogram *sum = &evaluation->histograms.left;
    histogram_scale(metric_eval_load_histogram(evaluation, group.at->value, sum), scale, 1);
    for (size_t i = 1; i < group.count; i++) {
        const struct native_histogram *other = metric_eval_load_histogram(
            evaluation, group.at[i].value, &evaluation->histograms.right);
        if (!metric_eval_add_histogram(evaluation, sum, other, scale)) {
            return false;
        }
    }
    histogram_scale(&sum->data, 1, is_mean ? (double)group.count * scale : 1);
    *ret_value = metric_eval_new_histogram(evaluation, &sum->data);
    return true;
}

bool metric_eval_aggregate_histograms(struct metric_evaluation *evaluation,
                                      enum ql_aggregation aggregation, struct instant_vector *group)
{
    size_t histograms = 0;
    for (size_t i = 0; i < group->count; i++) {
        histograms += metric_eval_is_histogram(group->at[i].value) ? 1 : 0;
    }
    if (histograms == 0 || metric_eval_only_counts(aggregation)) {
        return false;
    }
    if (aggregation != QL_AGGREGATE_SUM && aggregation != QL_AGGREGATE_AVG) {
        metric_eval_annotate(evaluation, METRIC_EVAL_INFO_HISTOGRAM_IGNORED);
        (void)metric_eval_remove_histograms(group);
        return group->count == 0;
    }
    double value = 0;
    if (histograms < group->count) {
        metric_eval_annotate(evaluation, METRIC_EVAL_WARN_FLOATS_AND_HISTOGRAMS);
        group->count = 0;
    } else {
        group->count =
            sum_histograms(evaluation, *group, aggregation == QL_AGGREGATE_AVG, &value) ? 1 : 0;
    }
    *group->at = (struct vector_item){.set = group->at->group, .value = value};
    return true;
}

enum err metric_eval_print_histogram(struct metric_evaluation *evaluation, double handle,
                                     struct buf *to)
{
    const struct native_histogram *histogram =
        metric_eval_load_histogram(evaluation, handle, &evaluation->histograms.left);
    char digits[3][REAL_TEXT_MAX];
    const struct bytes count = real_format(histogram->count, digits[0]);
    const struct bytes sum = real_format(histogram->sum, digits[1]);
    TRY(buf_printf(to, "{count:%.*s, sum:%.*s", BYTES_PRINT(count), BYTES_PRINT(sum)));
    for (size_t i = 0; i < histogram_interval_count(histogram); i++) {
        const struct histogram_interval interval = histogram_interval_at(histogram, i);
        const struct bytes lower = real_format(interval.lower, digits[0]);
        const struct bytes upper = real_format(interval.upper, digits[1]);
        const struct bytes size = real_format(interval.count, digits[2]);
        if (!metric_eval_doubles_equal(interval.count, 0)) {
            TRY(buf_printf(
                to, ", %c%.*s,%.*s%c:%.*s", interval.boundaries == HISTOGRAM_OPEN_LEFT ? '(' : '[',
                BYTES_PRINT(lower), BYTES_PRINT(upper),
                interval.boundaries == HISTOGRAM_OPEN_RIGHT ? ')' : ']', BYTES_PRINT(size)));
        }
    }
    return buf_append(to, BYTES_LITERAL("}"));
}

/* ---- functions ------------------------------------------------------------------------------- */

double metric_eval_histogram_function(struct metric_evaluation *evaluation,
                                      enum ql_instant_function call, double handle,
                                      const double parameters[2])
{
    const struct native_histogram *histogram =
        metric_eval_load_histogram(evaluation, handle, &evaluation->histograms.left);
    if (call == QL_CALL_HISTOGRAM_QUANTILE || call == QL_CALL_HISTOGRAM_FRACTION) {
        if (histogram_has_nan_observations(histogram)) {
            metric_eval_annotate(evaluation, METRIC_EVAL_INFO_NAN_OBSERVATIONS);
        }
        return call == QL_CALL_HISTOGRAM_QUANTILE
                   ? histogram_quantile(histogram, parameters[0])
                   : histogram_fraction(histogram, parameters[0], parameters[1]);
    }
    if (call == QL_CALL_HISTOGRAM_STDDEV || call == QL_CALL_HISTOGRAM_STDVAR) {
        const double variance = histogram_variance(histogram);
        return call == QL_CALL_HISTOGRAM_STDDEV ? sqrt(variance) : variance;
    }
    return call == QL_CALL_HISTOGRAM_COUNT ? histogram->count
           : call == QL_CALL_HISTOGRAM_SUM ? histogram->sum
                                           : histogram->sum / histogram->count;
}
