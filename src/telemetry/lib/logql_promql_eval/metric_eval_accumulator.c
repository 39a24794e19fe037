/* Computes the aggregations whose state has a fixed size and can be merged, such as sum and avg.
 *
 * Sources: Welford, "Note on a method for calculating corrected sums of squares and products",
 * 1962; Chan, Golub and LeVeque, "Updating formulae and a pairwise algorithm", 1979. */
#include "logql_promql_eval/metric_eval_priv.h"

static inline void accumulate_value(enum ql_aggregation aggregation, struct accumulator *state,
                                    double value)
{
    const bool is_first = state->count++ == 0;
    if (aggregation == QL_AGGREGATE_SUM) {
        compensated_add(&state->total, value);
    } else if (aggregation == QL_AGGREGATE_AVG) {
        compensated_add(&state->total, value * METRIC_EVAL_MEAN_SCALE);
    } else if (aggregation == QL_AGGREGATE_MIN) {
        state->extreme = is_first ? value : metric_eval_min(state->extreme, value);
    } else if (aggregation == QL_AGGREGATE_MAX) {
        state->extreme = is_first ? value : metric_eval_max(state->extreme, value);
    } else if (aggregation == QL_AGGREGATE_STDDEV || aggregation == QL_AGGREGATE_STDVAR) {
        const double distance = value - state->mean;
        state->mean += distance / (double)state->count;
        state->squares += distance * (value - state->mean);
    }
}

void metric_eval_accumulate(enum ql_aggregation aggregation, struct accumulator *states,
                            const struct series_row *row)
{
    for (uint32_t i = 0; i < row->count; i++) {
        if (row_has_value(row, i)) {
            accumulate_value(aggregation, &states[i], row->values[i]);
        }
    }
}

double metric_eval_accumulate_vector(enum ql_aggregation aggregation, struct instant_vector group)
{
    struct accumulator state = {0};
    for (size_t i = 0; i < group.count; i++) {
        accumulate_value(aggregation, &state, group.at[i].value);
    }
    return metric_eval_accumulator_result(aggregation, &state);
}

void metric_eval_merge_accumulators(enum ql_aggregation aggregation, struct accumulator *to,
                                    const struct accumulator *other)
{
    if (to->count == 0 || other->count == 0) {
        *to = to->count == 0 && other->count > 0 ? *other : *to;
        return;
    }
    if (aggregation == QL_AGGREGATE_SUM || aggregation == QL_AGGREGATE_AVG) {
        compensated_add(&to->total, other->total.sum);
        to->total.rest += other->total.rest;
    } else if (aggregation == QL_AGGREGATE_MIN) {
        to->extreme = metric_eval_min(to->extreme, other->extreme);
    } else if (aggregation == QL_AGGREGATE_MAX) {
        to->extreme = metric_eval_max(to->extreme, other->extreme);
    } else if (aggregation == QL_AGGREGATE_STDDEV || aggregation == QL_AGGREGATE_STDVAR) {
        const double share = (double)other->count / ((double)to->count + (double)other->count);
        const double distance = other->mean - to->mean;
        to->squares += other->squares + distance * distance * (double)to->count * share;
        to->mean += distance * share;
    }
    to->count += other->count;
}

double metric_eval_accumulator_result(enum ql_aggregation aggregation,
                                      const struct accumulator *state)
{
    const double count = (double)state->count;
    switch (aggregation) {
    case QL_AGGREGATE_SUM:
        return compensated_total(state->total);
    case QL_AGGREGATE_AVG:
        return compensated_total(state->total) / count / METRIC_EVAL_MEAN_SCALE;
    case QL_AGGREGATE_MIN:
    case QL_AGGREGATE_MAX:
        return state->extreme;
    case QL_AGGREGATE_STDDEV:
        return sqrt(state->squares / count);
    case QL_AGGREGATE_STDVAR:
        return state->squares / count;
    case QL_AGGREGATE_COUNT:
    case QL_AGGREGATE_COUNT_VALUES:
        return count;
    case QL_AGGREGATE_GROUP:
    case QL_AGGREGATE_QUANTILE:
    case QL_AGGREGATE_TOPK:
    case QL_AGGREGATE_BOTTOMK:
        break;
    }
    CHECK(aggregation == QL_AGGREGATE_GROUP);
    return 1;
}
