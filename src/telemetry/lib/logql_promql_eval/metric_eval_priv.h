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
    LOGQL_EVAL_LABELS_MAX = 1024 * 1024, /* maximum bytes of a derived label set */
    LOGQL_EVAL_REPLACES_MAX = 64
};

/* Which aggregate of its values a leaf needs. */
enum logql_eval_needs {
    LOGQL_EVAL_COUNT,
    LOGQL_EVAL_SUM,
    LOGQL_EVAL_SPREAD,
    LOGQL_EVAL_MIN,
    LOGQL_EVAL_MAX,
    LOGQL_EVAL_FIRST,
    LOGQL_EVAL_LAST,
    /* With these two, each value arrives in a separate cell (LOGQL_EVAL_ALONE). */
    LOGQL_EVAL_VALUES,
    LOGQL_EVAL_POINTS
};

struct label_set {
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
    struct label_set *set;
    struct label_set *group; /* the item's group in the current operation */
    double value;
};

/* A view of part of the evaluation stack. It becomes invalid when the stack grows. */
struct vector {
    struct vector_item *at;
    size_t count;
};

/* A compensated sum. `rest` holds the accumulated rounding error, so the order of the terms hardly
 * affects the result. */
struct exact_sum {
    double sum;
    double rest;
};

/* One element of a series' data. Depending on the leaf, it holds the merged cells of one time
 * slice, one distinct value within a slice, or one point. */
struct track_piece {
    int64_t key; /* the slice number, or the timestamp of a point */

    union {
        double count;
        double value;
    };

    union {
        /* the sum; for a point, its contribution relative to the previous point */
        struct exact_sum total;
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
struct trend {
    uint64_t last;
    uint64_t stride;
};

/* A compressed sequence of points. It is written, rewound, and then read to the end, which empties
 * it. A zeroed struct is an empty pack. */
struct point_pack {
    struct buf bytes;
    size_t read;
    size_t count; /* number of unread points */
    struct trend time;
    struct trend value;
};

/* The data of one series of one leaf. The elements in [low, high) are in the current window. Each
 * element before `middle` has been merged with all later elements up to `middle`, and `back` is the
 * merge of the elements from `middle` on. The window therefore slides in constant time per element,
 * without ever subtracting. Points stay compressed in `pack`, and exist as elements only from just
 * before they enter the window until soon after they leave it. */
struct track {
    struct map_node node;
    struct label_set *set;
    struct point_pack *pack; /* compressed points; NULL unless the leaf needs individual points */
    struct track_piece *pieces;
    uint32_t count;
    uint32_t room;
    uint32_t low;
    uint32_t middle;
    uint32_t high;
    struct track_piece back;
};

/* An entry in a leaf's list of series. Most series have data in only a few windows, and `next_key`
 * lets a step skip a series without reading its data. */
struct listed_track {
    struct track *track;
    int64_t next_key; /* a window that ends before this key has no data for the series */
};

/* The series of one leaf or subquery. */
struct leaf_tracks {
    struct logql_eval_leaf leaf;
    const struct logql_expr *expr;
    struct map by_set;
    struct track *last_put;      /* the samples of one series usually arrive in a row */
    struct listed_track *tracks; /* sorted by labels after the last logql_eval_put */
};

/* A subquery is evaluated on its own grid before the expression around it. Its results then serve
 * as the samples of `table`, like those of a leaf. */
struct subquery {
    struct leaf_tracks tracks;
    struct logql_eval_grid grid;
    size_t first_leaf; /* the leaves in [first_leaf, end_leaf) are inside the subquery */
    size_t end_leaf;
};

/* One metric query in its three phases: planned by logql_eval_new, filled with cells by
 * logql_eval_put, and computed by logql_eval_finish. */
struct evaluation {
    const struct logql_expr *root;
    struct logql_eval_grid whole_grid;
    struct logql_eval_grid grid; /* of the query or subquery that is being planned or computed */
    int64_t steps;
    struct leaf_tracks leaves[LOGQL_EVAL_LEAVES_MAX];
    size_t leaf_count;
    struct subquery subqueries[LOGQL_EVAL_SUBQUERIES_MAX]; /* inner subqueries come first */
    size_t subquery_count;

    struct {
        const struct logql_expr *expr;
        struct regex_go *regex;
    } replaces[LOGQL_EVAL_REPLACES_MAX];

    size_t replace_count;
    bool is_sorted; /* the query specifies the order of the result */

    size_t memory_max;
    /* sorting and merging failed to free space, so later logql_eval_put calls fail at once */
    bool is_full;
    size_t arrays_bytes; /* total size of the arrays allocated with logql_eval_resize */
    struct arena arena;
    struct hash_seed seed;
    struct map sets;
    struct map derived;
    struct label_set no_labels;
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
    size_t stack_room;
    struct logql_eval_series *series;
    size_t series_count;
    size_t series_room;
    /* the points of each series; each array grows in powers of two */
    struct logql_eval_point **points;
};

/* Callback that appends to `evaluation->list` the labels that an operation derives from `labels`
 * and, if it has two inputs, `other`. */
typedef void logql_eval_labels_fn(struct evaluation *evaluation, const struct logql_expr *expr,
                                  struct bytes labels, struct bytes other);

static inline int64_t logql_eval_now(const struct evaluation *evaluation)
{
    return evaluation->grid.start + evaluation->step * evaluation->grid.step;
}

static inline void logql_eval_use_grid(struct evaluation *evaluation, struct logql_eval_grid grid)
{
    evaluation->grid = grid;
    evaluation->steps = (grid.end - grid.start) / grid.step + 1;
    evaluation->step = 0;
}

/* True if a == b for doubles, so false if either is NaN. */
static inline bool logql_eval_equal(double a, double b)
{
    return a <= b && a >= b;
}

/* Compares two doubles in a total order, in which NaN is the smallest and -0 is less than 0. */
static inline int logql_eval_order(double a, double b)
{
    if (isnan(a) || isnan(b)) {
        return (isnan(b) != 0) - (isnan(a) != 0);
    }
    return a < b ? -1 : a > b ? 1 : (signbit(b) != 0) - (signbit(a) != 0);
}

static inline int logql_eval_order_points(int64_t time, double value, int64_t other_time,
                                          double other)
{
    return time != other_time ? (time < other_time ? -1 : 1) : logql_eval_order(value, other);
}

/* Returns the mean of the cell's values. The result is exact if all values are equal. */
static inline double logql_eval_cell_mean(const struct cell *cell)
{
    return logql_eval_equal(cell->min, cell->max) ? cell->min : cell->sum / (double)cell->count;
}

/* logql_eval_min and logql_eval_max ignore a NaN argument, unless both arguments are NaN. */
static inline double logql_eval_min(double a, double b)
{
    return isnan(a) || (!isnan(b) && logql_eval_order(b, a) < 0) ? b : a;
}

static inline double logql_eval_max(double a, double b)
{
    return logql_eval_order(b, a) > 0 ? b : a;
}

/* Adds `value` to the sum using Neumaier's compensated summation. */
static inline void exact_add(struct exact_sum *to, double value)
{
    double sum = to->sum + value;
    if (isfinite(sum)) {
        to->rest += fabs(to->sum) >= fabs(value) ? to->sum - sum + value : value - sum + to->sum;
    }
    to->sum = sum;
}

static inline double exact_value(struct exact_sum total)
{
    return total.sum + total.rest;
}

/* ---- metric_eval.c --------------------------------------------------------------------------- */

/* Returns false if the evaluation has failed or been canceled. */
bool logql_eval_goes_on(struct evaluation *evaluation);
/* True if `bytes` more fit within the memory limit. Otherwise fails the evaluation and returns
 * false. */
bool logql_eval_has_room(struct evaluation *evaluation, size_t bytes);
/* Resizes an array and accounts for it in the evaluation's memory use. The caller must check the
 * memory limit first. */
void *logql_eval_resize(struct evaluation *evaluation, void *array, size_t old_bytes, size_t bytes);
/* Allocates zeroed memory owned by the evaluation. Returns NULL if the evaluation has failed. */
void *logql_eval_alloc(struct evaluation *evaluation, size_t bytes);
/* Fails the evaluation with ERR_BAD_INPUT. The error message is `message` followed by the labels
 * of `set`. */
void logql_eval_refuse(struct evaluation *evaluation, const char *sentence,
                       const struct label_set *set);
/* Ensures that the stack can hold `count` more items. Returns false if the evaluation has
 * failed. */
bool logql_eval_reserve(struct evaluation *evaluation, size_t count);
void logql_eval_push(struct evaluation *evaluation, struct label_set *set, double value);
/* Returns the stack items from index `base` to the top, as a vector. */
struct vector logql_eval_top(const struct evaluation *evaluation, size_t base);
/* Evaluates `expr` at the current step and pushes the resulting vector. A scalar is pushed as one
 * item. */
void logql_eval_vector(struct evaluation *evaluation, const struct logql_expr *expr);
/* Evaluates a scalar expression at the current step. Returns 1, the default for an omitted
 * parameter, if `expr` is NULL. */
double logql_eval_scalar(struct evaluation *evaluation, const struct logql_expr *expr);
/* Evaluates `expr` at the current step on an empty stack, as the result of a query or subquery. */
struct vector logql_eval_result_of(struct evaluation *evaluation, const struct logql_expr *expr);
/* Returns the series of a range function: those of its leaf or of its subquery. */
const struct leaf_tracks *logql_eval_tracks_of(const struct evaluation *evaluation,
                                               const struct logql_expr *expr);
/* Fails the evaluation with `message` if two items of the vector have the same label
 * set. */
void logql_eval_check_unique(struct evaluation *evaluation, struct vector vector,
                             const char *sentence);

/* ---- metric_eval_labels.c -------------------------------------------------------------------- */

/* Returns the interned label set equal to `labels`, or NULL if there is none yet. */
struct label_set *logql_eval_find_set(struct evaluation *evaluation, struct bytes labels);
/* logql_eval_add_set interns a label set. logql_eval_derive returns the set that `make` builds from
 * `set` and `other`, and caches it. Both return the empty set on failure. */
struct label_set *logql_eval_add_set(struct evaluation *evaluation, struct bytes labels);
struct label_set *logql_eval_derive(struct evaluation *evaluation, logql_eval_labels_fn *make,
                                    const struct logql_expr *expr, const struct label_set *set,
                                    const struct label_set *other);
/* Adds a label to the set being built; call this from an logql_eval_labels_fn. If a name is added
 * twice, the first value is used. */
void logql_eval_add_label(struct evaluation *evaluation, struct bytes name, struct bytes value);
/* Fails the evaluation if `err`, the result of writing to one of the buffers used to build a label
 * set, is an error. */
void logql_eval_check_labels(struct evaluation *evaluation, enum err err);
bool logql_eval_is_named(const struct logql_matcher *names, struct bytes name);
/* Compares two label sets label by label, first by name and then by value. */
int logql_eval_compare_labels(struct bytes a, struct bytes b);
/* Returns the labels of `set` that remain after applying the grouping (by/without) of `expr`. */
struct label_set *logql_eval_group_of(struct evaluation *evaluation, const struct logql_expr *expr,
                                      const struct label_set *set);
/* Removes the metric name from each item of `vector`, the result of `expr`, if the query is
 * PromQL. */
void logql_eval_drop_names(struct evaluation *evaluation, const struct logql_expr *expr,
                           struct vector vector);
/* Implements absent() on the vector at stack index `base`. An empty vector is replaced with one
 * item of value 1, labeled from the selector's equality matchers. Any other vector becomes
 * empty. */
void logql_eval_absent(struct evaluation *evaluation, const struct logql_expr *expr, size_t base);

/* ---- metric_eval_relabel.c ------------------------------------------------------------------- */

/* Validates the destination label of label_replace, label_join or count_values, and compiles the
 * regular expression of label_replace. */
ERR_CHECKED enum err logql_eval_plan_relabel(struct evaluation *evaluation,
                                             const struct logql_expr *expr, struct err_note *note);
void logql_eval_relabel(struct evaluation *evaluation, const struct logql_expr *expr,
                        struct vector vector);

/* ---- metric_eval_cell.c ---------------------------------------------------------------------- */

/* Returns the time slice like logql_eval_slice, but never returns LOGQL_EVAL_ALONE. */
int64_t logql_eval_slice_of(const struct logql_eval_leaf *leaf, int64_t time);

/* ---- metric_eval_series.c -------------------------------------------------------------------- */

/* Merges the element `other` into `to`. The key of `to` is unchanged. */
void logql_eval_merge(enum logql_eval_needs needs, struct track_piece *to,
                      const struct track_piece *other);
/* Sorts the series' elements, and merges elements with the same key where the leaf allows it. */
void logql_eval_tidy(const struct leaf_tracks *leaf, struct track *track);

/* Like logql_eval_put, for a leaf or a subquery. */
ERR_CHECKED enum err logql_eval_put_into(struct evaluation *evaluation, struct leaf_tracks *tracks,
                                         struct bytes series, int64_t slice,
                                         const struct cell *cell);
/* Resizes the series' array to `capacity` elements. The caller must check the memory limit
 * first. */
void logql_eval_set_room(struct evaluation *evaluation, struct track *track, size_t room);

/* ---- metric_eval_points.c -------------------------------------------------------------------- */

/* Returns how many bytes the pack will grow by when the next point is added. The caller must check
 * that amount against the memory limit. */
size_t logql_eval_pack_growth(const struct point_pack *pack);
void logql_eval_pack(struct evaluation *evaluation, struct point_pack *pack,
                     struct logql_eval_point point);
void logql_eval_pack_rewind(struct point_pack *pack);
struct logql_eval_point logql_eval_unpack(struct point_pack *pack);

/* ---- metric_eval_range.c --------------------------------------------------------------------- */

/* Sorts and indexes a leaf's series for evaluation. Call this once, after the last
 * logql_eval_put. */
void logql_eval_prepare(struct evaluation *evaluation, struct leaf_tracks *leaf);
void logql_eval_window(struct evaluation *evaluation, const struct logql_expr *expr);

/* ---- metric_eval_subquery.c ------------------------------------------------------------------ */

/* Computes the grid of a subquery whose results are needed for the windows of `leaf`. Returns
 * ERR_TOO_LARGE and sets `note` if it has too many steps. */
ERR_CHECKED enum err logql_eval_subquery_grid(const struct logql_eval_leaf *leaf, int64_t interval,
                                              struct logql_eval_grid *ret_grid,
                                              struct err_note *note);
/* Evaluates all subqueries. Call this once, after the leaves are prepared. */
void logql_eval_subqueries(struct evaluation *evaluation);

/* ---- metric_eval_aggregate.c ----------------------------------------------------------------- */

/* Locates the quantile `q` among `count` sorted values: it is the fraction `*ret_value` of the way
 * from the value at `*ret_index` to the next value. If `q` is not in [0, 1], returns false and sets
 * `*ret_value` to the query result (an infinity or NaN). */
bool logql_eval_place_quantile(double q, size_t count, size_t *ret_index, double *ret_value);
/* Sorts a vector by value. NaN comes last in both directions. */
void logql_eval_sort(struct vector vector, bool is_descending);
void logql_eval_fold(struct evaluation *evaluation, const struct logql_expr *expr);
/* Replaces the histogram buckets on the stack, from index `base` on, with the quantile `q` of each
 * histogram. */
void logql_eval_histogram(struct evaluation *evaluation, size_t base, double q);

/* ---- metric_eval_binary.c, metric_eval_functions.c ------------------------------------------- */

void logql_eval_binary(struct evaluation *evaluation, const struct logql_expr *expr);
void logql_eval_call(struct evaluation *evaluation, const struct logql_expr *expr);

#endif
