/* Evaluates a metric query (see ql_parser.h): computes the result series from the values of log
 * lines or samples.
 *
 * A *leaf* is a selector with a range. Each node that stores lines aggregates their values into
 * *cells*, one per series and time slice. This module merges the cells from all nodes, in any
 * order, and computes the rest of the query.
 *
 *   lines --> pipeline --> metric_eval_slice_for_aggregate, slice_aggregate_add_value ...
 *   metric_eval_add_slice_to_leaf --> metric_eval_compute_result
 *
 * This module makes no system calls. Only one thread may use an evaluation at a time, but any
 * thread may read its leaves. */
#ifndef LOGQL_PROMQL_EVAL_METRIC_EVAL_H
#define LOGQL_PROMQL_EVAL_METRIC_EVAL_H

#include "logql_pipeline/logql_pipeline.h"
#include "map/map.h"
#include "progress/progress.h"
#include "text/real.h"

enum {
    METRIC_EVAL_STEPS_MAX = 11000,
    METRIC_EVAL_LEAVES_MAX = 32,
    METRIC_EVAL_SUBQUERIES_MAX = 16,
    METRIC_EVAL_SUBQUERY_STEPS_MAX = 100000
};

struct metric_evaluation;

/* The evaluation times in ns: start, start + step, ... up to end. An instant query has start ==
 * end. */
struct metric_eval_step_times {
    int64_t start;
    int64_t end;
    int64_t step;
};

struct metric_eval_range_selector {
    const struct ql_log_query *log;
    enum logql_pipeline_output_kind goal;
    /* The labels that a series keeps, or NULL for all. These are as few as the result needs: the
     * grouping of a sum around the leaf is already applied here. */
    const struct ql_grouping *grouping;
    int64_t from; /* `from` and `to` are the time range of the relevant lines, both inclusive */
    int64_t to;
    /* The fields below are private to the evaluator. */
    int64_t range;
    int64_t step;
    int64_t steps;
    unsigned needs;
};

/* An aggregate of the values of one series in one time slice. Each step's window contains either
 * all of these values or none. A zeroed cell is empty. Among values with the same timestamp, the
 * smallest counts as first and the largest as last. */
struct time_slice_aggregate {
    uint64_t count;
    double sum;
    double rest;    /* accumulated rounding error of `sum` */
    double squares; /* sum of squared deviations from the mean */
    double min;
    double max;
    double first;
    double last;
    int64_t first_time;
    int64_t last_time;
};

/* metric_eval_slice_for_aggregate returns the number (>= 0) of the time slice that contains `time`,
 * or -1 if no step's window contains it. It returns METRIC_EVAL_OWN_CELL if the leaf needs each
 * value in a separate cell. */
#define METRIC_EVAL_OWN_CELL INT64_C(-2)
int64_t metric_eval_slice_for_aggregate(const struct metric_eval_range_selector *leaf,
                                        int64_t time);
void slice_aggregate_add_value(struct time_slice_aggregate *cell, int64_t time, double value);
/* These two serialize and deserialize a cell. Only the fields that the leaf needs are included. */
void slice_aggregate_encode(const struct metric_eval_range_selector *leaf,
                            const struct time_slice_aggregate *cell, struct writer *to);
void slice_aggregate_decode(const struct metric_eval_range_selector *leaf, struct reader *from,
                            struct time_slice_aggregate *ret_cell);

struct metric_eval_point {
    int64_t time;
    double value;
};

struct metric_eval_series {
    struct bytes labels; /* label set, encoded as in labels.h */
    const struct metric_eval_point *points;
    size_t count; /* number of points, at least 1 */
};

/* The result of a query. Its memory is owned by the evaluation. */
struct metric_eval_result {
    bool is_scalar; /* the result is a scalar, given as one series without labels */
    bool is_matrix; /* an instant query returned the raw samples of a range */
    /* sorted by labels, unless the query specifies an order */
    const struct metric_eval_series *series;
    size_t count;
};

/* Creates an evaluation. `expr` must outlive it. On failure, sets `note` and returns ERR_BAD_INPUT,
 * or ERR_TOO_LARGE if there are too many steps, leaves or subqueries. */
ERR_CHECKED enum err metric_eval_new(const struct ql_expr *expr, struct metric_eval_step_times grid,
                                     size_t memory_max, struct hash_seed seed,
                                     struct metric_evaluation **ret_evaluation,
                                     struct err_note *note);
/* Frees the evaluation. Accepts NULL. */
void metric_eval_free(struct metric_evaluation *evaluation);
/* Returns the number of bytes that the evaluation currently uses. */
size_t metric_eval_memory(const struct metric_evaluation *evaluation);
/* Returns the leaf with this index, or NULL if the index is past the last leaf. The same query and
 * grid produce the same leaves on every node. */
const struct metric_eval_range_selector *
metric_eval_get_leaf(const struct metric_evaluation *evaluation, size_t number);
/* Adds a cell to a leaf. `series` is copied, and `slice` is the value that
 * metric_eval_slice_for_aggregate returned. Returns ERR_FULL once half of the memory limit is used;
 * the evaluation can still be finished with the cells added so far. Returns ERR_BAD_INPUT if the
 * slice does not exist or `series` is not a valid label set. */
ERR_CHECKED enum err metric_eval_add_slice_to_leaf(struct metric_evaluation *evaluation,
                                                   size_t leaf, struct bytes series, int64_t slice,
                                                   const struct time_slice_aggregate *cell);
/* Computes the result; call this only once. Returns ERR_BAD_INPUT if the series cannot be matched
 * as the query requires, or ERR_FULL if the memory limit is reached; both set `note`. May also
 * return ERR_CANCELED. */
ERR_CHECKED enum err metric_eval_compute_result(struct metric_evaluation *evaluation,
                                                struct progress *progress,
                                                struct metric_eval_result *ret_result,
                                                struct err_note *note);

enum {
    METRIC_EVAL_NUMBER_MAX = REAL_TEXT_MAX
};

/* Formats a number like real_format, but non-negative integers take a fast path and never get an
 * exponent. */
struct bytes metric_eval_format_number(double value, char dest[METRIC_EVAL_NUMBER_MAX]);

#endif
