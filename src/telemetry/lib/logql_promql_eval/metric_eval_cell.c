/* Maps timestamps to time slices, and builds and serializes the cells (per-slice aggregates) on the
 * nodes that store the lines.
 *
 * A slice is a time interval within which no step's window begins or ends. Its number is the count
 * of windows that have begun plus the count that have ended. There are therefore at most twice as
 * many slices as steps, however long the range is. */
#include "logql_promql_eval/metric_eval_priv.h"

int64_t logql_eval_slice_of(const struct logql_eval_leaf *leaf, int64_t time)
{
    if (time < leaf->from || time > leaf->to) {
        return -1;
    }
    int64_t since = time - leaf->from;
    int64_t begun = since / leaf->step < leaf->steps ? since / leaf->step + 1 : leaf->steps;
    int64_t ended = since < leaf->range ? 0 : (since - leaf->range) / leaf->step + 1;
    return begun > ended ? begun + ended : -1;
}

int64_t logql_eval_slice(const struct logql_eval_leaf *leaf, int64_t time)
{
    int64_t slice = logql_eval_slice_of(leaf, time);
    return slice >= 0 && leaf->needs >= LOGQL_EVAL_VALUES ? LOGQL_EVAL_ALONE : slice;
}

void cell_add(struct cell *cell, int64_t time, double value)
{
    if (cell->count == 0) {
        *cell = (struct cell){.count = 1,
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
    double distance = value - logql_eval_cell_mean(cell);
    double count = (double)cell->count++;
    cell->squares += distance * distance * count / (count + 1);
    struct exact_sum total = {cell->sum, cell->rest};
    exact_add(&total, value);
    cell->sum = total.sum;
    cell->rest = total.rest;
    cell->min = logql_eval_min(cell->min, value);
    cell->max = logql_eval_max(cell->max, value);
    if (logql_eval_order_points(time, value, cell->first_time, cell->first) < 0) {
        cell->first_time = time;
        cell->first = value;
    }
    if (logql_eval_order_points(time, value, cell->last_time, cell->last) > 0) {
        cell->last_time = time;
        cell->last = value;
    }
}

/* For each enum logql_eval_needs, the offsets of the cell fields that are serialized after the
 * count. Each field takes 8 bytes. */
static const uint8_t cell_fields[][5] = {
    [LOGQL_EVAL_COUNT] = {0},
    [LOGQL_EVAL_SUM] = {offsetof(struct cell, sum), offsetof(struct cell, rest)},
    [LOGQL_EVAL_SPREAD] = {offsetof(struct cell, sum), offsetof(struct cell, squares),
                           offsetof(struct cell, min), offsetof(struct cell, max)},
    [LOGQL_EVAL_MIN] = {offsetof(struct cell, min)},
    [LOGQL_EVAL_MAX] = {offsetof(struct cell, max)},
    [LOGQL_EVAL_FIRST] = {offsetof(struct cell, first_time), offsetof(struct cell, first)},
    [LOGQL_EVAL_LAST] = {offsetof(struct cell, last_time), offsetof(struct cell, last)},
    [LOGQL_EVAL_VALUES] = {offsetof(struct cell, last_time), offsetof(struct cell, last)},
    [LOGQL_EVAL_POINTS] = {offsetof(struct cell, last_time), offsetof(struct cell, last)},
};

_Static_assert(offsetof(struct cell, count) == 0, "0 ends a list of fields");

void cell_write(const struct logql_eval_leaf *leaf, const struct cell *cell, struct writer *to)
{
    write_varint(to, cell->count);
    for (const uint8_t *field = cell_fields[leaf->needs]; *field != 0; field++) {
        write_u64(to, get_u64((const uint8_t *)cell + *field));
    }
}

void cell_read(const struct logql_eval_leaf *leaf, struct reader *from, struct cell *ret_cell)
{
    *ret_cell = (struct cell){.count = read_varint(from)};
    for (const uint8_t *field = cell_fields[leaf->needs]; *field != 0; field++) {
        put_u64((uint8_t *)ret_cell + *field, read_u64(from));
    }
}
