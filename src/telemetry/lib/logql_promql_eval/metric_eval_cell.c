/* Maps timestamps to time slices, and builds and serializes the cells (per-slice aggregates) on the
 * nodes that store the lines.
 *
 * A slice is a time interval within which no step's window begins or ends. Its number is the count
 * of windows that have begun plus the count that have ended. There are therefore at most twice as
 * many slices as steps, however long the range is. */
#include "logql_promql_eval/metric_eval_priv.h"

int64_t metric_eval_time_slice(const struct metric_eval_range_selector *leaf, int64_t time)
{
    if (time < leaf->from || time > leaf->to) {
        return -1;
    }
    int64_t since = time - leaf->from;
    int64_t begun = since / leaf->step < leaf->steps ? since / leaf->step + 1 : leaf->steps;
    int64_t ended = since < leaf->range ? 0 : (since - leaf->range) / leaf->step + 1;
    return begun > ended ? begun + ended : -1;
}

int64_t metric_eval_slice_for_aggregate(const struct metric_eval_range_selector *leaf, int64_t time)
{
    int64_t slice = metric_eval_time_slice(leaf, time);
    return slice >= 0 && leaf->needs >= METRIC_EVAL_VALUES ? METRIC_EVAL_OWN_CELL : slice;
}

bool metric_eval_leaf_needs_times(const struct metric_eval_range_selector *leaf, int64_t from,
                                  int64_t to)
{
    from = from > leaf->from ? from : leaf->from;
    to = to < leaf->to ? to : leaf->to;
    /* If `from` is between two windows, the next window must begin by `to`. */
    return from <= to && (metric_eval_time_slice(leaf, from) >= 0 ||
                          (from - leaf->from) / leaf->step < (to - leaf->from) / leaf->step);
}

void slice_aggregate_add_value(struct time_slice_aggregate *cell, int64_t time, double value)
{
    if (cell->count == 0) {
        *cell = (struct time_slice_aggregate){.count = 1,
                                              .sum = value,
                                              .squares = isfinite(value) ? 0 : (double)NAN,
                                              .min = value,
                                              .max = value,
                                              .first = value,
                                              .last = value,
                                              .first_time = time,
                                              .last_time = time};
        return;
    }
    /* Update the variance with Welford's algorithm, which avoids subtracting large squares. */
    double distance = value - slice_aggregate_mean(cell);
    double count = (double)cell->count++;
    cell->squares += distance * distance * count / (count + 1);
    struct compensated_sum total = {cell->sum, cell->rest};
    compensated_add(&total, value);
    cell->sum = total.sum;
    cell->rest = total.rest;
    cell->min = metric_eval_min(cell->min, value);
    cell->max = metric_eval_max(cell->max, value);
    if (metric_eval_compare_points(time, value, cell->first_time, cell->first) < 0) {
        cell->first_time = time;
        cell->first = value;
    }
    if (metric_eval_compare_points(time, value, cell->last_time, cell->last) > 0) {
        cell->last_time = time;
        cell->last = value;
    }
}

/* For each enum metric_eval_statistic, the offsets of the cell fields that are serialized after the
 * count. Each field takes 8 bytes. */
static const uint8_t cell_fields[][5] = {
    [METRIC_EVAL_COUNT] = {0},
    [METRIC_EVAL_SUM] = {offsetof(struct time_slice_aggregate, sum),
                         offsetof(struct time_slice_aggregate, rest)},
    [METRIC_EVAL_VARIANCE] = {offsetof(struct time_slice_aggregate, sum),
                              offsetof(struct time_slice_aggregate, squares),
                              offsetof(struct time_slice_aggregate, min),
                              offsetof(struct time_slice_aggregate, max)},
    [METRIC_EVAL_MIN] = {offsetof(struct time_slice_aggregate, min)},
    [METRIC_EVAL_MAX] = {offsetof(struct time_slice_aggregate, max)},
    [METRIC_EVAL_FIRST] = {offsetof(struct time_slice_aggregate, first_time),
                           offsetof(struct time_slice_aggregate, first)},
    [METRIC_EVAL_LAST] = {offsetof(struct time_slice_aggregate, last_time),
                          offsetof(struct time_slice_aggregate, last)},
    [METRIC_EVAL_VALUES] = {offsetof(struct time_slice_aggregate, last_time),
                            offsetof(struct time_slice_aggregate, last)},
    [METRIC_EVAL_POINTS] = {offsetof(struct time_slice_aggregate, last_time),
                            offsetof(struct time_slice_aggregate, last)},
};

_Static_assert(offsetof(struct time_slice_aggregate, count) == 0, "0 ends a list of fields");

void slice_aggregate_encode(const struct metric_eval_range_selector *leaf,
                            const struct time_slice_aggregate *cell, struct writer *to)
{
    write_varint(to, cell->count);
    for (const uint8_t *field = cell_fields[leaf->needs]; *field != 0; field++) {
        write_u64(to, get_u64((const uint8_t *)cell + *field));
    }
}

void slice_aggregate_decode(const struct metric_eval_range_selector *leaf, struct reader *from,
                            struct time_slice_aggregate *ret_cell)
{
    *ret_cell = (struct time_slice_aggregate){.count = read_varint(from)};
    for (const uint8_t *field = cell_fields[leaf->needs]; *field != 0; field++) {
        put_u64((uint8_t *)ret_cell + *field, read_u64(from));
    }
}
