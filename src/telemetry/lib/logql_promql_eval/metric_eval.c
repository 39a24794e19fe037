/* Plans a metric query, tracks its memory use, runs its steps and collects the result. */
#include "logql_promql_eval/metric_eval.h"

#include "logql_promql_eval/metric_eval_priv.h"
#include "regex/regex_go.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    CHUNK_BYTES = 16 * 1024,
    BUCKET_BYTES = 2 * sizeof(void *), /* maximum hash map overhead per entry */
    SHOWN_LABELS_MAX = 100
};

/* ---- the plan -------------------------------------------------------------------------------- */

static enum metric_eval_statistic statistic_for_range_function(const struct ql_expr *expr)
{
    static const uint8_t needs[] = {
        [QL_RANGE_COUNT] = METRIC_EVAL_COUNT,     [QL_RANGE_BYTES] = METRIC_EVAL_SUM,
        [QL_RANGE_BYTES_RATE] = METRIC_EVAL_SUM,  [QL_RANGE_SUM] = METRIC_EVAL_SUM,
        [QL_RANGE_SUM_RATE] = METRIC_EVAL_SUM,    [QL_RANGE_AVG] = METRIC_EVAL_SUM,
        [QL_RANGE_MIN] = METRIC_EVAL_MIN,         [QL_RANGE_MAX] = METRIC_EVAL_MAX,
        [QL_RANGE_STDDEV] = METRIC_EVAL_VARIANCE, [QL_RANGE_STDVAR] = METRIC_EVAL_VARIANCE,
        [QL_RANGE_FIRST] = METRIC_EVAL_FIRST,     [QL_RANGE_LAST] = METRIC_EVAL_LAST,
        [QL_RANGE_LAST_TIME] = METRIC_EVAL_LAST,  [QL_RANGE_PRESENT] = METRIC_EVAL_COUNT,
        [QL_RANGE_ABSENT] = METRIC_EVAL_COUNT,    [QL_RANGE_QUANTILE] = METRIC_EVAL_VALUES};
    if (expr->window == QL_RANGE_SUM_RATE && !expr->is_unwrapped) {
        return METRIC_EVAL_COUNT;
    }
    return expr->window < sizeof(needs) ? (enum metric_eval_statistic)needs[expr->window]
                                        : METRIC_EVAL_POINTS;
}

static enum logql_pipeline_output_kind
pipeline_output_for_range_function(const struct ql_expr *expr)
{
    if (expr->is_selector || expr->window == QL_RANGE_LAST_TIME) {
        return LOGQL_PIPELINE_LATEST;
    }
    if (expr->is_unwrapped || expr->dialect == QL_DIALECT_PROMQL) {
        return LOGQL_PIPELINE_VALUE;
    }
    bool is_bytes = expr->window == QL_RANGE_BYTES || expr->window == QL_RANGE_BYTES_RATE;
    return is_bytes ? LOGQL_PIPELINE_BYTES : LOGQL_PIPELINE_COUNT;
}

/* True if `grouping` names the label that `log` unwraps. A series does not have that label unless
 * the leaf's own grouping names it. */
static bool groups_by_unwrapped_label(const struct ql_grouping *grouping,
                                      const struct ql_log_query *log)
{
    const struct logql_stage *stage = log->stages;
    while (stage != NULL && stage->kind != LOGQL_UNWRAP) {
        stage = stage->next;
    }
    return stage != NULL && metric_eval_names_include(grouping->names, stage->text);
}

/* Returns the grouping to apply at a leaf, or NULL to keep all labels. The grouping of an enclosing
 * sum, min or max can be pushed down to the leaf, because a sum of sums is the total sum, and
 * likewise for min and max. */
static const struct ql_grouping *grouping_pushed_down_to_leaf(const struct ql_expr *expr,
                                                              const struct ql_expr *parent)
{
    static const struct ql_grouping one_series = {.is_without = false};
    if (expr->window == QL_RANGE_ABSENT) {
        return &one_series;
    }
    if (expr->grouping != NULL || expr->dialect != QL_DIALECT_LOGQL || parent == NULL ||
        parent->kind != QL_AGGREGATE) {
        return expr->grouping;
    }
    if (parent->aggregation == QL_AGGREGATE_SUM) {
        return expr->window <= QL_RANGE_SUM_RATE ? parent->grouping : NULL;
    }
    bool is_alike = (parent->aggregation == QL_AGGREGATE_MIN && expr->window == QL_RANGE_MIN) ||
                    (parent->aggregation == QL_AGGREGATE_MAX && expr->window == QL_RANGE_MAX);
    return is_alike && !groups_by_unwrapped_label(parent->grouping, &expr->log) ? parent->grouping
                                                                                : NULL;
}

/* Returns the times at which a range function's windows end, before its offset is applied. */
static struct metric_eval_step_times window_end_times(const struct metric_evaluation *evaluation,
                                                      const struct ql_expr *expr)
{
    const int64_t time = expr->at_modifier == QL_AT_START ? evaluation->whole_grid.start
                         : expr->at_modifier == QL_AT_END ? evaluation->whole_grid.end
                                                          : expr->at_time;
    return expr->at_modifier == QL_AT_NONE ? evaluation->grid
                                           : (struct metric_eval_step_times){time, time, 1};
}

static enum err plan_range_function(const struct metric_evaluation *evaluation,
                                    const struct ql_expr *expr, const struct ql_expr *parent,
                                    struct series_table *ret_table, struct err_note *note)
{
    if (expr->window == QL_RANGE_RAW && evaluation->grid.start != evaluation->grid.end) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a range needs a function like rate() around it, or an instant query");
    }
    const struct metric_eval_step_times grid = window_end_times(evaluation, expr);
    struct metric_eval_range_selector leaf = {.log = &expr->log,
                                              .goal = pipeline_output_for_range_function(expr),
                                              .grouping =
                                                  grouping_pushed_down_to_leaf(expr, parent),
                                              .range = expr->range,
                                              .step = grid.step,
                                              .steps = (grid.end - grid.start) / grid.step + 1,
                                              .needs = statistic_for_range_function(expr)};
    int64_t last = grid.start + (leaf.steps - 1) * grid.step;
    int64_t span = 0;
    if (__builtin_sub_overflow(last, expr->offset, &leaf.to) ||
        __builtin_add_overflow(last - grid.start, expr->range, &span) ||
        __builtin_sub_overflow(leaf.to, span - 1, &leaf.from)) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "a range or an offset is too large: use a shorter duration in [...] or after offset");
    }
    *ret_table = (struct series_table){.leaf = leaf, .expr = expr};
    return ERR_OK;
}

static enum err plan_leaf(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                          const struct ql_expr *parent, struct err_note *note)
{
    if (evaluation->leaf_count == METRIC_EVAL_LEAVES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can have at most %d selectors: split it",
                            METRIC_EVAL_LEAVES_MAX);
    }
    TRY(plan_range_function(evaluation, expr, parent, &evaluation->leaves[evaluation->leaf_count],
                            note));
    evaluation->leaf_count++;
    return ERR_OK;
}

static enum err plan_expr(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                          const struct ql_expr *parent, struct err_note *note);

static enum err plan_subquery(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                              struct err_note *note)
{
    const struct metric_eval_step_times outer = evaluation->grid;
    struct subquery subquery = {.grid = outer, .first_leaf = evaluation->leaf_count};
    TRY(plan_range_function(evaluation, expr, NULL, &subquery.table, note));
    TRY(metric_eval_subquery_step_times(&subquery.table.leaf, expr->interval, &subquery.grid,
                                        note));
    metric_eval_set_step_times(evaluation, subquery.grid);
    TRY(plan_expr(evaluation, expr->input, expr, note));
    metric_eval_set_step_times(evaluation, outer);
    if (evaluation->subquery_count == METRIC_EVAL_SUBQUERIES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can have at most %d subqueries: split it",
                            METRIC_EVAL_SUBQUERIES_MAX);
    }
    subquery.end_leaf = evaluation->leaf_count;
    evaluation->subqueries[evaluation->subquery_count++] = subquery;
    return ERR_OK;
}

static enum err plan_expr(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                          const struct ql_expr *parent, struct err_note *note)
{
    const bool is_subquery = expr->kind == QL_RANGE && expr->input != NULL;
    if (is_subquery) {
        TRY(plan_subquery(evaluation, expr, note));
    } else if (expr->kind == QL_RANGE) {
        TRY(plan_leaf(evaluation, expr, parent, note));
    } else if (expr->texts != NULL) {
        TRY(metric_eval_plan_relabel(evaluation, expr, note));
    } else if (expr->kind == QL_CALL) {
        evaluation->is_sorted |= expr->call == QL_CALL_SORT || expr->call == QL_CALL_SORT_DESC;
    } else if (expr->kind == QL_AGGREGATE && expr->dialect == QL_DIALECT_PROMQL && parent == NULL) {
        evaluation->is_sorted =
            expr->aggregation == QL_AGGREGATE_TOPK || expr->aggregation == QL_AGGREGATE_BOTTOMK;
    }
    const struct ql_expr *children[] = {is_subquery ? NULL : expr->input, expr->right,
                                        expr->parameters[0], expr->parameters[1]};
    for (size_t i = 0; i < 4; i++) {
        if (children[i] != NULL) {
            TRY(plan_expr(evaluation, children[i], expr, note));
        }
    }
    return ERR_OK;
}

enum err metric_eval_new(const struct ql_expr *expr, struct metric_eval_step_times grid,
                         size_t memory_max, struct hash_seed seed,
                         struct metric_evaluation **ret_evaluation, struct err_note *note)
{
    int64_t span = 0;
    if (__builtin_sub_overflow(grid.end, grid.start, &span) || span < 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the end must not be before the start");
    }
    grid.step = span == 0 ? 1 : grid.step;
    if (grid.step <= 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the step must be longer than 0");
    }
    if (span / grid.step > METRIC_EVAL_STEPS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a query can have at most %d steps: use a longer step",
                            METRIC_EVAL_STEPS_MAX);
    }
    struct metric_evaluation *evaluation = mem_alloc(sizeof(*evaluation));
    evaluation->root = expr;
    evaluation->whole_grid = grid;
    metric_eval_set_step_times(evaluation, grid);
    evaluation->memory_max = memory_max;
    evaluation->seed = seed;
    arena_init(&evaluation->arena, CHUNK_BYTES, memory_max);
    buf_init(&evaluation->list, METRIC_EVAL_LABELS_MAX);
    buf_init(&evaluation->value, METRIC_EVAL_LABELS_MAX);
    buf_init(&evaluation->encoded, METRIC_EVAL_LABELS_MAX);
    enum err err = plan_expr(evaluation, expr, NULL, note);
    if (err != ERR_OK) {
        metric_eval_free(evaluation);
        return err;
    }
    *ret_evaluation = evaluation;
    return ERR_OK;
}

static void free_series_table(struct series_table *table)
{
    MAP_FOREACH (node, &table->by_set) {
        struct selector_series_data *series = CONTAINER_OF(node, struct selector_series_data, node);
        mem_free(series->elements);
        buf_done(series->pack != NULL ? &series->pack->bytes : NULL);
    }
    map_done(&table->by_set);
}

void metric_eval_free(struct metric_evaluation *evaluation)
{
    if (evaluation == NULL) {
        return;
    }
    for (size_t i = 0; i < evaluation->leaf_count; i++) {
        free_series_table(&evaluation->leaves[i]);
    }
    for (size_t i = 0; i < evaluation->subquery_count; i++) {
        free_series_table(&evaluation->subqueries[i].table);
    }
    for (size_t i = 0; i < evaluation->series_count; i++) {
        mem_free(evaluation->points[i]);
    }
    for (size_t i = 0; i < evaluation->replace_count; i++) {
        regex_go_free(evaluation->replaces[i].regex);
    }
    mem_free(evaluation->points);
    mem_free(evaluation->series);
    mem_free(evaluation->stack);
    map_done(&evaluation->sets);
    map_done(&evaluation->derived);
    buf_done(&evaluation->list);
    buf_done(&evaluation->value);
    buf_done(&evaluation->encoded);
    arena_done(&evaluation->arena);
    mem_free(evaluation);
}

const struct metric_eval_range_selector *
metric_eval_get_leaf(const struct metric_evaluation *evaluation, size_t number)
{
    return number < evaluation->leaf_count ? &evaluation->leaves[number].leaf : NULL;
}

const struct series_table *metric_eval_series_table(const struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr)
{
    for (size_t i = 0;; i++) {
        const struct series_table *table =
            expr->input != NULL ? &evaluation->subqueries[i].table : &evaluation->leaves[i];
        if (table->expr == expr) {
            return table;
        }
    }
}

/* ---- memory and failure ---------------------------------------------------------------------- */

size_t metric_eval_memory(const struct metric_evaluation *evaluation)
{
    return sizeof(*evaluation) + evaluation->arena.used + evaluation->arrays_bytes +
           evaluation->list.cap + evaluation->value.cap + evaluation->encoded.cap;
}

bool metric_eval_may_continue(struct metric_evaluation *evaluation)
{
    if (evaluation->err == ERR_OK && evaluation->progress != NULL &&
        progress_is_canceled(evaluation->progress)) {
        evaluation->err = ERR_CANCELED;
    }
    return evaluation->err == ERR_OK;
}

bool metric_eval_check_memory(struct metric_evaluation *evaluation, size_t bytes)
{
    if (evaluation->err == ERR_OK &&
        metric_eval_memory(evaluation) + bytes > evaluation->memory_max) {
        evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                       "the query produces too many series or points: wrap it in "
                                       "sum by (...) or topk, or use a longer step");
    }
    return evaluation->err == ERR_OK;
}

void *metric_eval_resize_array(struct metric_evaluation *evaluation, void *array, size_t old_bytes,
                               size_t bytes)
{
    evaluation->arrays_bytes += bytes - old_bytes;
    return mem_resize(array, bytes);
}

void *metric_eval_alloc(struct metric_evaluation *evaluation, size_t bytes)
{
    if (!metric_eval_check_memory(evaluation, bytes + BUCKET_BYTES)) {
        return NULL;
    }
    void *memory = arena_alloc(&evaluation->arena, bytes);
    CHECK(memory != NULL);
    evaluation->arrays_bytes += BUCKET_BYTES;
    return memset(memory, 0, bytes);
}

void metric_eval_fail_with_labels(struct metric_evaluation *evaluation, const char *message,
                                  const struct interned_labels *set)
{
    if (evaluation->err != ERR_OK) {
        return;
    }
    buf_clear(&evaluation->encoded);
    enum err err = labels_print(set->labels, &evaluation->encoded);
    struct bytes text = err == ERR_OK ? buf_bytes(&evaluation->encoded) : BYTES_LITERAL("");
    size_t len = 0;
    for (size_t letter = 1; letter > 0 && len < text.len && len < SHOWN_LABELS_MAX; len += letter) {
        letter = text_shown_len(bytes_from(text, len));
    }
    evaluation->err = err_note_set(&evaluation->note, ERR_BAD_INPUT, "%s: %.*s", message,
                                   BYTES_PRINT(bytes_of(text.data, len)));
}

/* ---- the stack ------------------------------------------------------------------------------- */

bool metric_eval_reserve_stack(struct metric_evaluation *evaluation, size_t count)
{
    size_t needed = evaluation->top + count;
    if (needed > evaluation->stack_capacity) {
        size_t old_bytes = evaluation->stack_capacity * sizeof(struct vector_item);
        size_t capacity = needed + needed / 4 + 16;
        size_t bytes = capacity * sizeof(struct vector_item);
        if (metric_eval_check_memory(evaluation, bytes - old_bytes)) {
            evaluation->stack =
                metric_eval_resize_array(evaluation, evaluation->stack, old_bytes, bytes);
            evaluation->stack_capacity = capacity;
        }
    }
    return evaluation->err == ERR_OK;
}

void metric_eval_push_vector_item(struct metric_evaluation *evaluation, struct interned_labels *set,
                                  double value)
{
    if (metric_eval_reserve_stack(evaluation, 1)) {
        evaluation->stack[evaluation->top++] = (struct vector_item){.set = set, .value = value};
    }
}

struct instant_vector metric_eval_vector_on_stack(const struct metric_evaluation *evaluation,
                                                  size_t base)
{
    return (struct instant_vector){evaluation->stack + base, evaluation->top - base};
}

void metric_eval_evaluate_to_stack(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    size_t base = evaluation->top;
    if (!metric_eval_may_continue(evaluation)) {
        return;
    }
    switch (expr->kind) {
    case QL_LITERAL:
        metric_eval_push_vector_item(evaluation, &evaluation->no_labels, expr->number);
        break;
    case QL_RANGE:
        metric_eval_range_function(evaluation, expr);
        break;
    case QL_AGGREGATE:
        metric_eval_aggregate(evaluation, expr);
        break;
    case QL_BINARY:
        metric_eval_binary(evaluation, expr);
        break;
    case QL_CALL:
        metric_eval_instant_function(evaluation, expr);
        break;
    }
    evaluation->top = evaluation->err == ERR_OK ? evaluation->top : base;
}

double metric_eval_evaluate_scalar(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    if (expr == NULL) {
        return 1;
    }
    metric_eval_evaluate_to_stack(evaluation, expr);
    return evaluation->err == ERR_OK ? evaluation->stack[--evaluation->top].value : 0;
}

void metric_eval_check_unique_labels(struct metric_evaluation *evaluation,
                                     struct instant_vector vector, const char *message)
{
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < vector.count; i++) {
        if (vector.at[i].set->stamp == stamp) {
            metric_eval_fail_with_labels(evaluation, message, vector.at[i].set);
        }
        vector.at[i].set->stamp = stamp;
    }
}

struct instant_vector metric_eval_evaluate_step(struct metric_evaluation *evaluation,
                                                const struct ql_expr *expr)
{
    evaluation->top = 0;
    metric_eval_evaluate_to_stack(evaluation, expr);
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, 0);
    metric_eval_check_unique_labels(
        evaluation, vector,
        "two series in the result have the same labels; wrap them in sum "
        "by (...), or keep a label that distinguishes them");
    return vector;
}

/* ---- the result ------------------------------------------------------------------------------ */

static bool add_result_series(struct metric_evaluation *evaluation, struct interned_labels *set)
{
    size_t count = evaluation->series_count;
    if (count == evaluation->series_capacity) {
        const size_t size = sizeof(struct metric_eval_series);
        size_t capacity = count + count / 2 + 4;
        if (!metric_eval_check_memory(evaluation, (capacity - count) * (size + sizeof(void *)))) {
            return false;
        }
        evaluation->series =
            metric_eval_resize_array(evaluation, evaluation->series, count * size, capacity * size);
        evaluation->points = metric_eval_resize_array(
            evaluation, evaluation->points, count * sizeof(void *), capacity * sizeof(void *));
        evaluation->series_capacity = capacity;
    }
    evaluation->series[count] = (struct metric_eval_series){.labels = set->labels};
    evaluation->points[count] = NULL;
    set->series = ++evaluation->series_count;
    return true;
}

/* Appends a point to the result series of `set`. `left` is the maximum number of points still to
 * come, including this point. */
static void add_result_point(struct metric_evaluation *evaluation, struct interned_labels *set,
                             struct metric_eval_point point, size_t left)
{
    if (evaluation->err != ERR_OK || (set->series == 0 && !add_result_series(evaluation, set))) {
        return;
    }
    struct metric_eval_series *series = &evaluation->series[set->series - 1];
    struct metric_eval_point **points = &evaluation->points[set->series - 1];
    size_t count = series->count;
    if ((count & (count - 1)) == 0) {
        size_t more = count == 0 ? 1 : count < left ? count : left;
        if (!metric_eval_check_memory(evaluation, more * sizeof(point))) {
            return;
        }
        *points = metric_eval_resize_array(evaluation, *points, count * sizeof(point),
                                           (count + more) * sizeof(point));
        series->points = *points;
    }
    (*points)[series->count++] = point;
}

static void collect_raw_samples(struct metric_evaluation *evaluation)
{
    const struct series_table *leaf = metric_eval_series_table(evaluation, evaluation->root);
    for (size_t i = 0; i < leaf->by_set.count && metric_eval_may_continue(evaluation); i++) {
        const struct selector_series_data *series = leaf->sorted[i].series;
        for (size_t left = series->pack->count; left > 0; left--) {
            add_result_point(evaluation, series->set, metric_eval_unpack_point(series->pack), left);
        }
    }
}

static void evaluate_all_steps(struct metric_evaluation *evaluation)
{
    for (; evaluation->step < evaluation->steps && evaluation->err == ERR_OK; evaluation->step++) {
        struct instant_vector vector = metric_eval_evaluate_step(evaluation, evaluation->root);
        for (size_t i = 0; i < vector.count; i++) {
            struct metric_eval_point point = {metric_eval_step_time(evaluation),
                                              vector.at[i].value};
            add_result_point(evaluation, vector.at[i].set, point,
                             (size_t)(evaluation->steps - evaluation->step));
        }
    }
}

static int compare_result_series(const void *a, const void *b)
{
    return metric_eval_compare_labels(((const struct metric_eval_series *)a)->labels,
                                      ((const struct metric_eval_series *)b)->labels);
}

enum err metric_eval_compute_result(struct metric_evaluation *evaluation, struct progress *progress,
                                    struct metric_eval_result *ret_result, struct err_note *note)
{
    CHECK(evaluation->stack == NULL);
    const struct ql_expr *root = evaluation->root;
    bool is_raw = root->kind == QL_RANGE && root->window == QL_RANGE_RAW;
    evaluation->progress = progress;
    (void)metric_eval_reserve_stack(evaluation, 1);
    for (size_t i = 0; i < evaluation->leaf_count; i++) {
        metric_eval_prepare_leaf(evaluation, &evaluation->leaves[i]);
    }
    evaluation->is_full = false;
    metric_eval_run_subqueries(evaluation);
    (is_raw ? collect_raw_samples : evaluate_all_steps)(evaluation);
    if (evaluation->err != ERR_OK) {
        return err_note_set(note, evaluation->err, "%s", evaluation->note.text);
    }
    if (evaluation->series_count > 1 && (!evaluation->is_sorted || evaluation->steps > 1)) {
        qsort(evaluation->series, evaluation->series_count, sizeof(*evaluation->series),
              compare_result_series);
    }
    *ret_result = (struct metric_eval_result){.is_scalar = root->is_scalar,
                                              .is_matrix = is_raw,
                                              .series = evaluation->series,
                                              .count = evaluation->series_count};
    return ERR_OK;
}

struct bytes metric_eval_format_number(double value, char dest[METRIC_EVAL_NUMBER_MAX])
{
    bool is_count =
        !signbit(value) && value < 0x1p64 && metric_eval_doubles_equal(value, trunc(value));
    return is_count ? text_u64((uint64_t)value, dest) : real_format(value, dest);
}
