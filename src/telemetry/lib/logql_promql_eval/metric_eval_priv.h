/* Private declarations of the metric query evaluator.
 *
 * The expression tree is evaluated one step at a time on a stack of samples: each operation
 * replaces the vectors on top of the stack with its result. Only the leaves and the final result
 * therefore need memory proportional to the number of steps. Label sets are interned, and the set
 * that an operation derives from another set is cached. The first error is kept, and all vectors
 * are empty from then on. */
#ifndef LOGQL_PROMQL_EVAL_METRIC_EVAL_PRIV_H
#define LOGQL_PROMQL_EVAL_METRIC_EVAL_PRIV_H

#include "lines/labels.h"
#include "list/list.h"
#include "logql_promql_eval/metric_eval.h"
#include "logql_promql_parser/ql_expr.h"

#include <math.h>

enum {
    METRIC_EVAL_LABELS_MAX = 1024 * 1024, /* maximum bytes of a derived label set */
    METRIC_EVAL_REPLACES_MAX = 64
};

/* Which aggregate of its values a leaf needs. */
enum metric_eval_statistic {
    METRIC_EVAL_COUNT,
    METRIC_EVAL_SUM,
    METRIC_EVAL_VARIANCE,
    METRIC_EVAL_MIN,
    METRIC_EVAL_MAX,
    METRIC_EVAL_FIRST,
    METRIC_EVAL_LAST,
    /* With these two, each value arrives in a separate cell (METRIC_EVAL_OWN_CELL). */
    METRIC_EVAL_VALUES,
    METRIC_EVAL_POINTS
};

struct interned_labels {
    struct map_node node;
    struct bytes labels;
    /* Scratch data for one operation. `index` and `is_matched` are valid only for the operation
     * that set `stamp`. */
    uint64_t stamp;
    size_t index;
    bool is_matched;
    size_t series; /* 1-based index in the result; 0 if the set is not in the result */
};

struct vector_item {
    struct interned_labels *set;
    struct interned_labels *group; /* the item's group in the current operation */
    double value;
};

/* A view of part of the evaluation stack. It becomes invalid when the stack grows. */
struct instant_vector {
    struct vector_item *at;
    size_t count;
};

/* A compensated sum. `rest` holds the accumulated rounding error, so the order of the terms hardly
 * affects the result. */
struct compensated_sum {
    double sum;
    double rest;
};

/* One element of a series' data. Depending on the leaf, it holds the merged cells of one time
 * slice, one distinct value within a slice, or one point. */
struct series_point_or_aggregate {
    int64_t key; /* the slice number, or the timestamp of a point */

    union {
        double count;
        double value;
    };

    union {
        /* the sum; for a point, its contribution relative to the previous point */
        struct compensated_sum total;
        int64_t time;

        struct {
            double mean;
            double squares;
        };

        struct {
            uint32_t weight; /* number of occurrences of the value */
            uint32_t rank;   /* position among all elements when sorted by value */
            /* These two fields are indexed by rank: in elements[r], `ranked` is the index of the
             * element with rank r, and `tree` is node r of a Fenwick tree over the weights in the
             * window. */
            uint32_t ranked;
            uint32_t tree;
        };
    };
};

/* Linear predictor for a sequence of integers: the next is expected to be last + stride, modulo
 * 2^64. */
struct linear_predictor {
    uint64_t last;
    uint64_t stride;
};

/* A compressed sequence of points. It is written, rewound, and then read to the end, which empties
 * it. A zeroed struct is an empty pack. */
struct compressed_points {
    struct buf bytes;
    size_t read;
    size_t count; /* number of unread points */
    struct linear_predictor time;
    struct linear_predictor value;
};

/* The data of one series of one leaf. The elements in [low, high) are in the current window. Each
 * element before `middle` has been merged with all later elements up to `middle`, and `back` is the
 * merge of the elements from `middle` on. The window therefore slides in constant time per element,
 * without ever subtracting. Points stay compressed in `pack`, and exist as elements only from just
 * before they enter the window until soon after they leave it. */
struct selector_series_data {
    struct map_node node;
    struct interned_labels *set;
    /* compressed points; NULL unless the leaf needs individual points */
    struct compressed_points *pack;
    struct series_point_or_aggregate *elements;
    uint32_t count;
    uint32_t capacity;
    uint32_t low;
    uint32_t middle;
    uint32_t high;
    struct series_point_or_aggregate back;
};

/* An entry in a leaf's list of series. Most series have data in only a few windows, and `next_key`
 * lets a step skip a series without reading its data. */
struct series_list_entry {
    struct selector_series_data *series;
    int64_t next_key; /* a window that ends before this key has no data for the series */
};

/* The series of one leaf or subquery. */
struct series_table {
    struct metric_eval_range_selector leaf;
    const struct ql_expr *expr;
    struct map by_set;
    /* the samples of one series usually arrive in a row */
    struct selector_series_data *last_put;
    /* sorted by labels after the last metric_eval_add_slice_to_leaf */
    struct series_list_entry *sorted;
};

/* A subquery is evaluated on its own grid before the expression around it. Its results then serve
 * as the samples of `table`, like those of a leaf. */
struct subquery {
    struct series_table table;
    struct metric_eval_step_times grid;
    size_t first_leaf; /* the leaves in [first_leaf, end_leaf) are inside the subquery */
    size_t end_leaf;
};

/* One metric query in its three phases: planned by metric_eval_new, filled with cells by
 * metric_eval_add_slice_to_leaf, and computed by metric_eval_compute_result. */
struct metric_evaluation {
    const struct ql_expr *root;
    struct metric_eval_step_times whole_grid;
    /* of the query or subquery that is being planned or computed */
    struct metric_eval_step_times grid;
    int64_t steps;
    struct series_table leaves[METRIC_EVAL_LEAVES_MAX];
    size_t leaf_count;
    struct subquery subqueries[METRIC_EVAL_SUBQUERIES_MAX]; /* inner subqueries come first */
    size_t subquery_count;

    struct {
        const struct ql_expr *expr;
        struct regex_go *regex;
    } replaces[METRIC_EVAL_REPLACES_MAX];

    size_t replace_count;
    bool is_sorted; /* the query specifies the order of the result */

    size_t memory_max;
    /* sorting and merging failed to free space, so later metric_eval_add_slice_to_leaf calls fail
     * at once */
    bool is_full;
    size_t arrays_bytes; /* total size of the arrays allocated with metric_eval_resize_array */
    struct arena arena;
    struct hash_seed seed;
    struct map sets;
    struct map derived;
    struct interned_labels no_labels;
    struct buf list;    /* array of struct label for the set being built */
    struct buf value;   /* value of one label of the set being built */
    struct buf encoded; /* encoding of the set being built */

    enum err err;
    struct err_note note;
    struct progress *progress;
    int64_t step; /* index of the step being computed */
    uint64_t stamp;
    struct vector_item *stack;
    size_t top;
    size_t stack_capacity;
    struct metric_eval_series *series;
    size_t series_count;
    size_t series_capacity;
    /* the points of each series; each array grows in powers of two */
    struct metric_eval_point **points;
};

/* Callback that appends to `evaluation->list` the labels that an operation derives from `labels`
 * and, if it has two inputs, `other`. */
typedef void metric_eval_labels_fn(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                   struct bytes labels, struct bytes other);

static inline int64_t metric_eval_step_time(const struct metric_evaluation *evaluation)
{
    return evaluation->grid.start + evaluation->step * evaluation->grid.step;
}

static inline void metric_eval_set_step_times(struct metric_evaluation *evaluation,
                                              struct metric_eval_step_times grid)
{
    evaluation->grid = grid;
    evaluation->steps = (grid.end - grid.start) / grid.step + 1;
    evaluation->step = 0;
}

/* True if a == b for doubles, so false if either is NaN. */
static inline bool metric_eval_doubles_equal(double a, double b)
{
    return a <= b && a >= b;
}

/* Compares two doubles in a total order, in which NaN is the smallest and -0 is less than 0. */
static inline int metric_eval_compare_doubles(double a, double b)
{
    if (isnan(a) || isnan(b)) {
        return (isnan(b) != 0) - (isnan(a) != 0);
    }
    return a < b ? -1 : a > b ? 1 : (signbit(b) != 0) - (signbit(a) != 0);
}

static inline int metric_eval_compare_points(int64_t time, double value, int64_t other_time,
                                             double other)
{
    return time != other_time ? (time < other_time ? -1 : 1)
                              : metric_eval_compare_doubles(value, other);
}

/* Returns the mean of the cell's values. The result is exact if all values are equal. */
static inline double slice_aggregate_mean(const struct time_slice_aggregate *cell)
{
    return metric_eval_doubles_equal(cell->min, cell->max) ? cell->min
                                                           : cell->sum / (double)cell->count;
}

/* metric_eval_min and metric_eval_max ignore a NaN argument, unless both arguments are NaN. */
static inline double metric_eval_min(double a, double b)
{
    return isnan(a) || (!isnan(b) && metric_eval_compare_doubles(b, a) < 0) ? b : a;
}

static inline double metric_eval_max(double a, double b)
{
    return metric_eval_compare_doubles(b, a) > 0 ? b : a;
}

/* Adds `value` to the sum using Neumaier's compensated summation. */
static inline void compensated_add(struct compensated_sum *to, double value)
{
    double sum = to->sum + value;
    if (isfinite(sum)) {
        to->rest += fabs(to->sum) >= fabs(value) ? to->sum - sum + value : value - sum + to->sum;
    }
    to->sum = sum;
}

static inline double compensated_total(struct compensated_sum total)
{
    return total.sum + total.rest;
}

/* ---- metric_eval.c --------------------------------------------------------------------------- */

/* Returns false if the evaluation has failed or been canceled. */
bool metric_eval_may_continue(struct metric_evaluation *evaluation);
/* True if `bytes` more fit within the memory limit. Otherwise fails the evaluation and returns
 * false. */
bool metric_eval_check_memory(struct metric_evaluation *evaluation, size_t bytes);
/* Resizes an array and accounts for it in the evaluation's memory use. The caller must check the
 * memory limit first. */
void *metric_eval_resize_array(struct metric_evaluation *evaluation, void *array, size_t old_bytes,
                               size_t bytes);
/* Allocates zeroed memory owned by the evaluation. Returns NULL if the evaluation has failed. */
void *metric_eval_alloc(struct metric_evaluation *evaluation, size_t bytes);
/* Fails the evaluation with ERR_BAD_INPUT. The error message is `message` followed by the labels
 * of `set`. */
void metric_eval_fail_with_labels(struct metric_evaluation *evaluation, const char *message,
                                  const struct interned_labels *set);
/* Ensures that the stack can hold `count` more items. Returns false if the evaluation has
 * failed. */
bool metric_eval_reserve_stack(struct metric_evaluation *evaluation, size_t count);
void metric_eval_push_vector_item(struct metric_evaluation *evaluation, struct interned_labels *set,
                                  double value);
/* Returns the stack items from index `base` to the top, as a vector. */
struct instant_vector metric_eval_vector_on_stack(const struct metric_evaluation *evaluation,
                                                  size_t base);
/* Evaluates `expr` at the current step and pushes the resulting vector. A scalar is pushed as one
 * item. */
void metric_eval_evaluate_to_stack(struct metric_evaluation *evaluation,
                                   const struct ql_expr *expr);
/* Evaluates a scalar expression at the current step. Returns 1, the default for an omitted
 * parameter, if `expr` is NULL. */
double metric_eval_evaluate_scalar(struct metric_evaluation *evaluation,
                                   const struct ql_expr *expr);
/* Evaluates `expr` at the current step on an empty stack, as the result of a query or subquery. */
struct instant_vector metric_eval_evaluate_step(struct metric_evaluation *evaluation,
                                                const struct ql_expr *expr);
/* Returns the series of a range function: those of its leaf or of its subquery. */
const struct series_table *metric_eval_series_table(const struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr);
/* Fails the evaluation with `message` if two items of the vector have the same label
 * set. */
void metric_eval_check_unique_labels(struct metric_evaluation *evaluation,
                                     struct instant_vector vector, const char *message);

/* ---- metric_eval_labels.c -------------------------------------------------------------------- */

/* Returns the interned label set equal to `labels`, or NULL if there is none yet. */
struct interned_labels *metric_eval_find_labels(struct metric_evaluation *evaluation,
                                                struct bytes labels);
/* metric_eval_intern_labels interns a label set. metric_eval_derive_labels returns the set that
 * `make` builds from `set` and `other`, and caches it. Both return the empty set on failure. */
struct interned_labels *metric_eval_intern_labels(struct metric_evaluation *evaluation,
                                                  struct bytes labels);
struct interned_labels *metric_eval_derive_labels(struct metric_evaluation *evaluation,
                                                  metric_eval_labels_fn *make,
                                                  const struct ql_expr *expr,
                                                  const struct interned_labels *set,
                                                  const struct interned_labels *other);
/* Adds a label to the set being built; call this from an metric_eval_labels_fn. If a name is added
 * twice, the first value is used. */
void metric_eval_add_label(struct metric_evaluation *evaluation, struct bytes name,
                           struct bytes value);
/* Fails the evaluation if `err`, the result of writing to one of the buffers used to build a label
 * set, is an error. */
void metric_eval_fail_if_labels_too_long(struct metric_evaluation *evaluation, enum err err);
bool metric_eval_names_include(const struct ql_matcher *names, struct bytes name);
/* Compares two label sets label by label, first by name and then by value. */
int metric_eval_compare_labels(struct bytes a, struct bytes b);
/* Returns the labels of `set` that remain after applying the grouping (by/without) of `expr`. */
struct interned_labels *metric_eval_grouping_labels(struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr,
                                                    const struct interned_labels *set);
/* Removes the metric name from each item of `vector`, the result of `expr`, if the query is
 * PromQL. */
void metric_eval_drop_metric_names(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                   struct instant_vector vector);
/* Implements absent() on the vector at stack index `base`. An empty vector is replaced with one
 * item of value 1, labeled from the selector's equality matchers. Any other vector becomes
 * empty. */
void metric_eval_absent(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                        size_t base);

/* ---- metric_eval_relabel.c ------------------------------------------------------------------- */

/* Validates the destination label of label_replace, label_join or count_values, and compiles the
 * regular expression of label_replace. */
ERR_CHECKED enum err metric_eval_plan_relabel(struct metric_evaluation *evaluation,
                                              const struct ql_expr *expr, struct err_note *note);
void metric_eval_relabel(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                         struct instant_vector vector);

/* ---- metric_eval_cell.c ---------------------------------------------------------------------- */

/* Returns the time slice like metric_eval_slice_for_aggregate, but never returns
 * METRIC_EVAL_OWN_CELL. */
int64_t metric_eval_time_slice(const struct metric_eval_range_selector *leaf, int64_t time);

/* ---- metric_eval_series.c -------------------------------------------------------------------- */

/* Merges the element `other` into `to`. The key of `to` is unchanged. */
void metric_eval_merge_elements(enum metric_eval_statistic needs,
                                struct series_point_or_aggregate *to,
                                const struct series_point_or_aggregate *other);
/* Sorts the series' elements, and merges elements with the same key where the leaf allows it. */
void metric_eval_compact_series(const struct series_table *leaf,
                                struct selector_series_data *series);

/* Like metric_eval_add_slice_to_leaf, for a leaf or a subquery. */
ERR_CHECKED enum err metric_eval_add_slice_to_table(struct metric_evaluation *evaluation,
                                                    struct series_table *table, struct bytes series,
                                                    int64_t slice,
                                                    const struct time_slice_aggregate *cell);
/* Resizes the series' array to `capacity` elements. The caller must check the memory limit
 * first. */
void metric_eval_resize_series(struct metric_evaluation *evaluation,
                               struct selector_series_data *series, size_t capacity);

/* ---- metric_eval_points.c -------------------------------------------------------------------- */

/* Returns how many bytes the pack will grow by when the next point is added. The caller must check
 * that amount against the memory limit. */
size_t metric_eval_pack_extra_bytes_needed(const struct compressed_points *pack);
void metric_eval_pack_point(struct metric_evaluation *evaluation, struct compressed_points *pack,
                            struct metric_eval_point point);
void metric_eval_pack_rewind(struct compressed_points *pack);
struct metric_eval_point metric_eval_unpack_point(struct compressed_points *pack);

/* ---- metric_eval_range.c --------------------------------------------------------------------- */

/* Sorts and indexes a leaf's series for evaluation. Call this once, after the last
 * metric_eval_add_slice_to_leaf. */
void metric_eval_prepare_leaf(struct metric_evaluation *evaluation, struct series_table *leaf);
void metric_eval_range_function(struct metric_evaluation *evaluation, const struct ql_expr *expr);

/* ---- metric_eval_subquery.c ------------------------------------------------------------------ */

/* Computes the grid of a subquery whose results are needed for the windows of `leaf`. Returns
 * ERR_TOO_LARGE and sets `note` if it has too many steps. */
ERR_CHECKED enum err metric_eval_subquery_step_times(const struct metric_eval_range_selector *leaf,
                                                     int64_t interval,
                                                     struct metric_eval_step_times *ret_grid,
                                                     struct err_note *note);
/* Evaluates all subqueries. Call this once, after the leaves are prepared. */
void metric_eval_run_subqueries(struct metric_evaluation *evaluation);

/* ---- metric_eval_aggregate.c ----------------------------------------------------------------- */

/* Locates the quantile `q` among `count` sorted values: it is the fraction `*ret_value` of the way
 * from the value at `*ret_index` to the next value. If `q` is not in [0, 1], returns false and sets
 * `*ret_value` to the query result (an infinity or NaN). */
bool metric_eval_locate_quantile(double q, size_t count, size_t *ret_index, double *ret_value);
/* Sorts a vector by value. NaN comes last in both directions. */
void metric_eval_sort_vector(struct instant_vector vector, bool is_descending);
void metric_eval_aggregate(struct metric_evaluation *evaluation, const struct ql_expr *expr);
/* Replaces the histogram buckets on the stack, from index `base` on, with the quantile `q` of each
 * histogram. */
void metric_eval_bucket_quantiles(struct metric_evaluation *evaluation, size_t base, double q);

/* ---- metric_eval_binary.c, metric_eval_functions.c ------------------------------------------- */

void metric_eval_binary(struct metric_evaluation *evaluation, const struct ql_expr *expr);
void metric_eval_instant_function(struct metric_evaluation *evaluation, const struct ql_expr *expr);

#endif
