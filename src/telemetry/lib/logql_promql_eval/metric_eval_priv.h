/* Private declarations of the metric query evaluator.
 *
 * A query is evaluated in two parts. First, each series of a leaf passes on its own through a chain
 * of *stages*: the range function, and the operations around it that need no other series. The
 * resulting row goes into the leaf's *table*, which also applies the enclosing aggregation.
 *
 * The rest of the expression tree is evaluated one step at a time on a stack of samples: each
 * operation replaces the vectors on top of the stack with its result. Only the tables and the final
 * result therefore need memory proportional to the number of steps. Label sets are interned, and
 * the set that an operation derives from another set is cached. The first error is kept, and all
 * vectors are empty from then on. */
#ifndef LOGQL_PROMQL_EVAL_METRIC_EVAL_PRIV_H
#define LOGQL_PROMQL_EVAL_METRIC_EVAL_PRIV_H

#include "lines/labels.h"
#include "lines/sample.h"
#include "list/list.h"
#include "logql_promql_eval/metric_eval.h"
#include "logql_promql_eval/metric_eval_histogram_priv.h"
#include "logql_promql_parser/ql_expr.h"

#include <math.h>

enum {
    METRIC_EVAL_LABELS_MAX = 1024 * 1024, /* maximum bytes of a derived label set */
    METRIC_EVAL_REPLACES_MAX = 64
};

/* The terms of an average are multiplied by this power of two, so that their sum cannot overflow.
 * The multiplication is exact for all values above 1e-298. */
#define METRIC_EVAL_MEAN_SCALE 0x1p-32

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
    bool has_bound;  /* `bound` is set */
    uint32_t series; /* 1-based index in the result; 0 if the set is not in the result */
    double bound;    /* the number in the label "le", or NaN */
    /* the latest derivations from this set alone, and from this set and another */
    const struct derived_labels_cache_entry *recent[2];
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

/* The cells of one series of one table. */
struct selector_series_data {
    struct map_node node;
    struct interned_labels *set;
    /* compressed points; NULL unless the leaf needs individual points */
    struct compressed_points *pack;
    struct series_point_or_aggregate *elements;
    uint32_t count;
    uint32_t capacity;
};

/* The values of one series at the steps [first, first + count). A step without a value holds a
 * staleness marker. */
struct series_row {
    struct interned_labels *set; /* NULL until the row is stored in a table */
    uint32_t first;
    uint32_t count;
    double *values;
};

/* A row in a table. */
struct stored_row {
    struct interned_labels *set;
    uint32_t first;
    uint32_t count;
    double *values; /* NULL if every step has the value `constant` */
    double constant;
};

/* An operation that is applied to one series at a time: a range function, a function of one value,
 * or a binary operator with a scalar. */
struct series_stage {
    struct series_stage *next;
    const struct ql_expr *expr;
    struct metric_eval_step_times grid; /* the steps of the stage's result */
    uint32_t steps;
    double *parameters[2]; /* the scalar operands at each step; NULL if absent */
    /* The fields below are for a range function. */
    struct metric_eval_range_selector windows;
    double *values; /* space for the resulting row */
};

/* The state of an aggregation of one group at one step. A zeroed struct is empty. */
struct accumulator {
    uint64_t count;

    union {
        struct compensated_sum total;
        double extreme;

        struct {
            double mean;
            double squares; /* sum of squared deviations from the mean */
        };

        struct {
            /* For topk and bottomk: a heap of `count` items with the worst item at the root. */
            struct vector_item *heap;
            size_t heap_capacity;
        };
    };
};

/* The accumulators of one group at the steps [first, first + count). */
struct row_group {
    struct map_node node;
    struct row_group *next;
    struct interned_labels *set;
    uint32_t first;
    uint32_t count;
    struct accumulator *states;
};

/* What a table keeps of the rows that leave its last stage. */
enum table_output {
    TABLE_ROWS,       /* every row */
    TABLE_GROUP_ROWS, /* every row, with the labels of its group only; for quantile */
    TABLE_BEST_ROWS,  /* the best values of each group and step; for topk and bottomk */
    TABLE_GROUPS      /* the accumulators of each group */
};

/* The series of a leaf, or of a subquery that is not a stage of a leaf. Such a subquery is
 * evaluated on its own grid before the expression around it, and its results become cells. */
struct series_table {
    struct map_node node;      /* in the evaluation's map, by `top` */
    struct series_table *next; /* a table comes after the tables that it depends on */
    struct metric_eval_range_selector leaf;
    const struct ql_expr *expr; /* the range function */
    const struct ql_expr *top;  /* the expression whose values are in `rows` */
    struct metric_eval_step_times subquery_grid;

    struct map by_set; /* the cells, as struct selector_series_data */
    /* the samples of one series usually arrive in a row */
    struct selector_series_data *last_put;
    /* Samples from cursors are stored as cells too, because the query returns them, or because a
     * parameter of the range function depends on other series. */
    bool keeps_samples;

    struct series_stage stages;
    struct series_stage *last_stage;
    bool drops_name; /* a stage removes the metric name */
    /* The metric name is removed on the stack, where series that differ only in their names are
     * detected. */
    bool drops_name_on_stack;
    enum table_output output;
    const struct ql_expr *aggregate; /* NULL for TABLE_ROWS */

    struct map groups;
    struct map histogram_sums; /* of struct histogram_sum */
    struct row_group *first_group;
    struct row_group *last_group;
    /* On the stack, the rows are sorted by their first step. A row has ended and is freed if it is
     * before `rows_ended`, and has not begun if it is at `rows_begun` or later. */
    struct stored_row *rows;
    size_t row_count;
    size_t row_capacity;
    size_t rows_ended;
    size_t rows_begun;
};

/* The points of the current series that may still be in a window. */
struct point_window {
    int64_t *times;
    double *values;
    size_t count;
    size_t capacity;
    size_t low; /* the points in [low, high) are in the window */
    size_t high;
    uint32_t step; /* the next step to compute */
    size_t events; /* the number of changes, or of counter resets, in the window */
    double lost;   /* the sum of the values before the counter resets */
};

/* The range function that is being computed for one series. The arrays are reused. */
struct range_state {
    const struct series_stage *stage;
    struct series_row row;
    struct selector_series_data slices;
    struct point_window points;
};

/* How far metric_eval_encode_partial has come. */
struct partial_position {
    size_t leaf;
    bool has_begun_leaf;
    size_t row;
    const struct row_group *group;
    struct map_node *series;
    struct map_node *histogram_sum;
    uint32_t offset; /* within the row, the group or the series */
};

/* One metric query in its three phases: planned by metric_eval_new, filled with series, cells or
 * partial results, and computed by metric_eval_compute_result. */
struct metric_evaluation {
    const struct ql_expr *root;
    struct metric_eval_step_times whole_grid;
    /* of the query or subquery that is being planned or computed */
    struct metric_eval_step_times grid;
    int64_t steps;
    struct series_table *leaves[METRIC_EVAL_LEAVES_MAX];
    size_t leaf_count;
    struct map tables;
    struct series_table *first_table;
    struct series_table *last_table;
    struct range_state range;
    struct metric_eval_histograms histograms;
    unsigned annotations; /* a bit for each enum metric_eval_annotation */
    struct ranked_value *ranks;
    size_t ranks_bytes;
    struct partial_position encoded_to;
    bool is_closed; /* no more data may be added */

    struct {
        const struct ql_expr *expr;
        struct regex_go *regex;
    } replaces[METRIC_EVAL_REPLACES_MAX];

    size_t replace_count;
    bool is_sorted; /* the query specifies the order of the result */

    size_t memory_max;
    size_t arrays_bytes; /* total size of the arrays allocated with metric_eval_resize_array */
    struct arena arena;
    struct hash_seed seed;
    struct map sets;
    struct map derived;
    struct interned_labels no_labels;
    struct buf list;     /* array of struct label for the set being built */
    struct buf value;    /* value of one label of the set being built */
    struct buf encoded;  /* encoding of the set being built */
    struct buf nameless; /* the labels of the current series without its metric name */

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

/* True if the binary operation is a comparison that removes items and keeps the metric name. */
static inline bool is_filtering_comparison(const struct ql_expr *expr)
{
    return ql_is_comparison(expr->binary) && !expr->is_bool;
}

static inline bool binary_drops_name(const struct ql_expr *expr)
{
    return expr->dialect == QL_DIALECT_PROMQL && !is_filtering_comparison(expr) &&
           !ql_is_trim_operator(expr->binary);
}

/* True for the metric name, and for the labels that PromQL drops together with it. */
static inline bool metric_eval_is_metadata_label(struct bytes name)
{
    return name.len == LABEL_METRIC.len && name.data[0] == '_' &&
           (bytes_eq(name, LABEL_METRIC) || bytes_eq_str(name, "__type__") ||
            bytes_eq_str(name, "__unit__"));
}

static inline int64_t stage_step_time(const struct series_stage *stage, uint32_t step)
{
    return stage->grid.start + step * stage->grid.step;
}

/* Returns a scalar operand at a step, or 1, the default for an omitted parameter. */
static inline double stage_parameter(const struct series_stage *stage, size_t number, uint32_t step)
{
    return stage->parameters[number] != NULL ? stage->parameters[number][step] : 1;
}

static inline double row_no_value(void)
{
    return sample_from_bits(SAMPLE_STALE_BITS);
}

static inline bool row_has_value(const struct series_row *row, uint32_t index)
{
    return !sample_is_staleness_marker(row->values[index]);
}

/* Returns a staleness marker if the row has no value at this index. */
static inline double stored_row_value(const struct stored_row *row, uint32_t index)
{
    return row->values != NULL ? row->values[index] : row->constant;
}

/* Sets the value at `step`, which must be after the row's last step. */
static inline void row_append(struct series_row *row, uint32_t step, double value)
{
    row->first = row->count == 0 ? step : row->first;
    while (row->first + row->count < step) {
        row->values[row->count++] = row_no_value();
    }
    row->values[row->count++] = value;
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
/* Like metric_eval_resize_array, but checks the limit. Returns NULL, and leaves `array` unchanged,
 * if the evaluation has failed. */
void *metric_eval_grow_array(struct metric_evaluation *evaluation, void *array, size_t old_bytes,
                             size_t bytes);
void metric_eval_free_array(struct metric_evaluation *evaluation, void *array, size_t bytes);
/* Returns the evaluation's error, and copies its description to `note`. */
ERR_CHECKED enum err metric_eval_get_error(const struct metric_evaluation *evaluation,
                                           struct err_note *note);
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
/* Fails the evaluation with `message` if two items of the vector have the same label
 * set. */
void metric_eval_check_unique_labels(struct metric_evaluation *evaluation,
                                     struct instant_vector vector, const char *message);

/* Adds a point to the result. `left` is the maximum number of points still to come for the series,
 * including this point. */
void metric_eval_add_result_point(struct metric_evaluation *evaluation, struct interned_labels *set,
                                  struct metric_eval_point point, size_t left);

/* ---- metric_eval_duration.c ------------------------------------------------------------------ */

/* Replaces `*expr` with a tree in which all ranges, offsets and intervals are final. Changed nodes
 * are copies in `arena`. */
ERR_CHECKED enum err metric_eval_resolve_durations(struct arena *arena,
                                                   struct metric_eval_step_times grid,
                                                   const struct ql_expr **expr,
                                                   struct err_note *note);

/* ---- metric_eval_plan.c ---------------------------------------------------------------------- */

/* Creates the tables of the query. */
ERR_CHECKED enum err metric_eval_plan(struct metric_evaluation *evaluation, struct err_note *note);
/* Returns the table that has the values of `expr`, or NULL if `expr` is computed on the stack. */
struct series_table *metric_eval_find_table(const struct metric_evaluation *evaluation,
                                            const struct ql_expr *expr);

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
                                                  struct interned_labels *set,
                                                  const struct interned_labels *other);
/* Returns the interned set equal to `labels`, and interns it if there is none yet. */
struct interned_labels *metric_eval_find_or_intern_labels(struct metric_evaluation *evaluation,
                                                          struct bytes labels);
/* Like metric_eval_grouping_labels, for labels that need not be interned. Nothing is cached. */
struct interned_labels *metric_eval_group_of_labels(struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr,
                                                    struct bytes labels);
/* Returns `labels` without the metric name. The result is valid until the next call. */
struct bytes metric_eval_labels_without_name(struct metric_evaluation *evaluation,
                                             struct bytes labels);
bool metric_eval_is_label_set(struct bytes labels);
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
                                                    struct interned_labels *set);
/* Removes the metric name from each item of `vector`, the result of `expr`, if the query is
 * PromQL. Fails the evaluation if two items then have the same labels. */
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

/* ---- metric_eval_stream.c -------------------------------------------------------------------- */

/* These three add one series to a leaf. Samples must be in ascending order of time, and may be
 * staleness markers. Only one series can be open at a time. */
void metric_eval_begin_series(struct metric_evaluation *evaluation, struct series_table *table);
void metric_eval_add_samples(struct metric_evaluation *evaluation, struct series_table *table,
                             struct bytes labels, struct sample_run run);
void metric_eval_end_series(struct metric_evaluation *evaluation, struct series_table *table,
                            struct bytes labels);
/* Passes the table's cells through its stages and frees them. The raw samples of a range go to the
 * result instead. */
void metric_eval_convert_cells(struct metric_evaluation *evaluation, struct series_table *table);

/* ---- metric_eval_range.c, metric_eval_range_points.c ----------------------------------------- */

/* Starts to compute the range function of `stage` for one series, into `evaluation->range.row`. */
void metric_eval_range_begin(struct metric_evaluation *evaluation,
                             const struct series_stage *stage);
/* Adds samples, which must be in order of time and within the time range of the stage. */
void metric_eval_range_add(struct metric_evaluation *evaluation, struct sample_run run);
void metric_eval_range_end(struct metric_evaluation *evaluation);
/* Computes the row from a series' compacted slices, in place of the two functions above. Modifies
 * the elements. */
void metric_eval_range_of_slices(struct metric_evaluation *evaluation,
                                 struct selector_series_data *series);
/* These two implement metric_eval_range_add and metric_eval_range_end for METRIC_EVAL_POINTS. */
void metric_eval_points_add(struct metric_evaluation *evaluation, struct sample_run run);
void metric_eval_points_end(struct metric_evaluation *evaluation);

/* The samples of a window, as far as extrapolation needs them. */
struct sampled_span {
    int64_t first_time;
    int64_t last_time;
    size_t intervals; /* the number of samples minus 1 */
    double first_value;
    double rise;
};

/* Returns the factor that turns the rise into the result of rate, increase or delta for the window
 * that ends at `end`. */
double metric_eval_extrapolation(const struct ql_expr *expr, const struct sampled_span *span,
                                 int64_t end);

/* ---- metric_eval_rows.c ---------------------------------------------------------------------- */

/* Adds the row of the series `labels`, as it leaves the last stage, to the table's output. */
void metric_eval_add_row(struct metric_evaluation *evaluation, struct series_table *table,
                         struct bytes labels, struct series_row row);
/* Appends a copy of `row` to the table's rows. Long gaps and repetitions take no space. */
void metric_eval_store_row(struct metric_evaluation *evaluation, struct series_table *table,
                           struct series_row row);
/* Returns the accumulators of the group `set` for `count` (> 0) steps from `first` on, or NULL if
 * the evaluation has failed. They are valid until the next call. */
struct accumulator *metric_eval_group_states(struct metric_evaluation *evaluation,
                                             struct series_table *table,
                                             struct interned_labels *set, uint32_t first,
                                             uint32_t count);
/* Replaces the table's groups with rows of their results. */
void metric_eval_convert_groups(struct metric_evaluation *evaluation, struct series_table *table);
/* Sorts the rows for metric_eval_push_rows. Call this after the last row is stored. */
void metric_eval_sort_rows(const struct metric_evaluation *evaluation, struct series_table *table);
/* Pushes the table's values at the current step, which must not decrease between calls. */
void metric_eval_push_rows(struct metric_evaluation *evaluation, struct series_table *table);
void metric_eval_free_row(struct metric_evaluation *evaluation, struct stored_row *row);
void metric_eval_free_rows(struct metric_evaluation *evaluation, struct series_table *table);

/* ---- metric_eval_accumulator.c --------------------------------------------------------------- */

/* These three implement all aggregations except quantile, topk and bottomk. The first adds each
 * value of `row` to the accumulator with the same index. The result requires at least one value. */
void metric_eval_accumulate(enum ql_aggregation aggregation, struct accumulator *states,
                            const struct series_row *row);
void metric_eval_merge_accumulators(enum ql_aggregation aggregation, struct accumulator *to,
                                    const struct accumulator *other);
double metric_eval_accumulator_result(enum ql_aggregation aggregation,
                                      const struct accumulator *state);
/* Returns the result of such an aggregation for the items of one group. */
double metric_eval_accumulate_vector(enum ql_aggregation aggregation, struct instant_vector group);

/* ---- metric_eval_sort.c ---------------------------------------------------------------------- */

struct ranked_value {
    uint64_t key;
    size_t index;
};

/* Returns a key that orders values like metric_eval_compare_doubles. */
static inline uint64_t metric_eval_sort_key(double value)
{
    const uint64_t bits = sample_to_bits(value);
    return isnan(value) ? 0 : bits >> 63 != 0 ? ~bits : bits | UINT64_C(1) << 63;
}

/* Returns space for `count` entries and for sorting them, which is valid until the next call.
 * Returns NULL if the evaluation has failed. */
struct ranked_value *metric_eval_reserve_ranks(struct metric_evaluation *evaluation, size_t count);
/* Sorts the entries from metric_eval_reserve_ranks by key, and returns their new place. */
const struct ranked_value *metric_eval_sort_ranks(struct ranked_value *entries, size_t count);

/* ---- metric_eval_subquery.c ------------------------------------------------------------------ */

/* Computes the grid of a subquery whose results are needed for the windows of `leaf`. Returns
 * ERR_TOO_LARGE and sets `note` if it has too many steps. */
ERR_CHECKED enum err metric_eval_subquery_step_times(const struct metric_eval_range_selector *leaf,
                                                     int64_t interval,
                                                     struct metric_eval_step_times *ret_grid,
                                                     struct err_note *note);
/* Evaluates a subquery and adds its results to `table` as cells. The tables inside the subquery
 * must be finished. */
void metric_eval_run_subquery(struct metric_evaluation *evaluation, struct series_table *table);

/* ---- metric_eval_aggregate.c ----------------------------------------------------------------- */

/* Locates the quantile `q` among `count` sorted values: it is the fraction `*ret_value` of the way
 * from the value at `*ret_index` to the next value. If `q` is not in [0, 1], returns false and sets
 * `*ret_value` to the query result (an infinity or NaN). */
bool metric_eval_locate_quantile(double q, size_t count, size_t *ret_index, double *ret_value);
/* Compares two items in the order of metric_eval_sort_vector. Equal values are ordered by
 * labels. */
int metric_eval_compare_items(const struct vector_item *one, const struct vector_item *other,
                              bool is_descending);
/* Returns the group for count_values: the usual `group`, with `value` as a label. */
struct interned_labels *metric_eval_count_values_group(struct metric_evaluation *evaluation,
                                                       const struct ql_expr *expr,
                                                       struct interned_labels *group, double value);
/* Sorts a vector by value. NaN comes last in both directions. */
void metric_eval_sort_vector(struct instant_vector vector, bool is_descending);
void metric_eval_aggregate(struct metric_evaluation *evaluation, const struct ql_expr *expr);
/* Reorders the stack items from `base` on so that the items of each group are adjacent. The order
 * within a group is preserved. */
struct instant_vector metric_eval_order_by_group(struct metric_evaluation *evaluation, size_t base);
/* Removes and returns the first group of a vector that is ordered by group. */
struct instant_vector metric_eval_next_group(struct instant_vector *rest);

/* ---- metric_eval_binary.c, metric_eval_functions.c ------------------------------------------- */

/* Applies a binary operator to two floats. A comparison returns 1 or 0. In LogQL, division by 0
 * gives NaN. */
double metric_eval_apply_operator(const struct ql_expr *expr, double left, double right);
void metric_eval_binary(struct metric_evaluation *evaluation, const struct ql_expr *expr);
void metric_eval_instant_function(struct metric_evaluation *evaluation, const struct ql_expr *expr);
/* True if the function computes each value from one value of its input, and drops the name. */
bool metric_eval_is_pointwise_function(const struct ql_expr *expr);
/* These two apply a stage to a row in place. */
void metric_eval_apply_operator_to_row(struct metric_evaluation *evaluation,
                                       const struct series_stage *stage, struct series_row *row);
void metric_eval_apply_function_to_row(struct metric_evaluation *evaluation,
                                       const struct series_stage *stage, struct series_row *row);

#endif
