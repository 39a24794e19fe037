/* Creates the evaluation of a metric query, tracks its memory use, runs its steps and collects the
 * result. */
#include "logql_promql_eval/metric_eval.h"

#include "logql_promql_eval/metric_eval_priv.h"
#include "regex/regex_go.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    CHUNK_BYTES = 16 * 1024,
    BUCKET_BYTES = 2 * sizeof(void *), /* maximum hash map overhead per entry */
    MALLOC_BYTES = 16,                 /* typical overhead of an allocation */
    SHOWN_LABELS_MAX = 100
};

static const char SAME_LABELS_MESSAGE[] =
    "two series in the result have the same labels; wrap them in sum by (...), or keep a label "
    "that distinguishes them";

/* ---- creating and freeing -------------------------------------------------------------------- */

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
    buf_init(&evaluation->nameless, METRIC_EVAL_LABELS_MAX);
    enum err err = metric_eval_plan(evaluation, note);
    if (err != ERR_OK) {
        metric_eval_free(evaluation);
        return err;
    }
    *ret_evaluation = evaluation;
    return ERR_OK;
}

static void free_series_table(struct metric_evaluation *evaluation, struct series_table *table)
{
    MAP_FOREACH (node, &table->by_set) {
        struct selector_series_data *series = CONTAINER_OF(node, struct selector_series_data, node);
        mem_free(series->elements);
        buf_done(series->pack != NULL ? &series->pack->bytes : NULL);
    }
    map_done(&table->by_set);
    metric_eval_free_rows(evaluation, table);
}

void metric_eval_free(struct metric_evaluation *evaluation)
{
    if (evaluation == NULL) {
        return;
    }
    for (struct series_table *table = evaluation->first_table; table != NULL; table = table->next) {
        free_series_table(evaluation, table);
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
    mem_free(evaluation->ranks);
    mem_free(evaluation->range.slices.elements);
    mem_free(evaluation->range.points.times);
    mem_free(evaluation->range.points.values);
    metric_eval_histograms_done(&evaluation->histograms);
    map_done(&evaluation->tables);
    map_done(&evaluation->sets);
    map_done(&evaluation->derived);
    buf_done(&evaluation->list);
    buf_done(&evaluation->value);
    buf_done(&evaluation->encoded);
    buf_done(&evaluation->nameless);
    arena_done(&evaluation->arena);
    mem_free(evaluation);
}

const struct metric_eval_range_selector *
metric_eval_get_leaf(const struct metric_evaluation *evaluation, size_t number)
{
    return number < evaluation->leaf_count ? &evaluation->leaves[number]->leaf : NULL;
}

/* ---- memory and failure ---------------------------------------------------------------------- */

size_t metric_eval_memory(const struct metric_evaluation *evaluation)
{
    return sizeof(*evaluation) + evaluation->arena.used + evaluation->arrays_bytes +
           evaluation->list.cap + evaluation->value.cap + evaluation->encoded.cap +
           evaluation->nameless.cap;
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
        evaluation->err = err_note_set(
            &evaluation->note, ERR_FULL,
            "the query needs more than its memory limit of %zu MiB: select fewer series, aggregate "
            "them with sum by (...) or topk, or use a longer step or a shorter time range",
            evaluation->memory_max >> 20);
    }
    return evaluation->err == ERR_OK;
}

void *metric_eval_resize_array(struct metric_evaluation *evaluation, void *array, size_t old_bytes,
                               size_t bytes)
{
    evaluation->arrays_bytes += bytes - old_bytes + (array == NULL ? MALLOC_BYTES : 0);
    return mem_resize(array, bytes);
}

void *metric_eval_grow_array(struct metric_evaluation *evaluation, void *array, size_t old_bytes,
                             size_t bytes)
{
    return metric_eval_check_memory(evaluation, bytes - old_bytes + MALLOC_BYTES)
               ? metric_eval_resize_array(evaluation, array, old_bytes, bytes)
               : NULL;
}

void metric_eval_free_array(struct metric_evaluation *evaluation, void *array, size_t bytes)
{
    evaluation->arrays_bytes -= array != NULL ? bytes + MALLOC_BYTES : 0;
    mem_free(array);
}

enum err metric_eval_get_error(const struct metric_evaluation *evaluation, struct err_note *note)
{
    return evaluation->err == ERR_OK
               ? ERR_OK
               : err_note_set(note, evaluation->err, "%s", evaluation->note.text);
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
    if (evaluation->top < evaluation->stack_capacity || metric_eval_reserve_stack(evaluation, 1)) {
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
    struct series_table *table = metric_eval_find_table(evaluation, expr);
    if (table != NULL) {
        metric_eval_push_rows(evaluation, table);
    } else if (expr->kind == QL_LITERAL) {
        metric_eval_push_vector_item(evaluation, &evaluation->no_labels, expr->number);
    } else if (expr->kind == QL_AGGREGATE) {
        metric_eval_aggregate(evaluation, expr);
    } else if (expr->kind == QL_BINARY) {
        metric_eval_binary(evaluation, expr);
    } else {
        CHECK(expr->kind == QL_CALL);
        metric_eval_instant_function(evaluation, expr);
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
    metric_eval_release_histograms(evaluation);
    metric_eval_evaluate_to_stack(evaluation, expr);
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, 0);
    metric_eval_check_unique_labels(evaluation, vector, SAME_LABELS_MESSAGE);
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
    set->series = (uint32_t)++evaluation->series_count;
    return true;
}

void metric_eval_add_result_point(struct metric_evaluation *evaluation, struct interned_labels *set,
                                  struct metric_eval_point point, size_t left)
{
    if (evaluation->err != ERR_OK || (set->series == 0 && !add_result_series(evaluation, set))) {
        return;
    }
    CHECK(evaluation->series != NULL);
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
    point.value = metric_eval_keep_value(evaluation, point.value);
    (*points)[series->count++] = point;
}

/* Moves the rows of the root's table to the result one by one, so that both do not exist in full at
 * the same time. */
static void move_rows_to_result(struct metric_evaluation *evaluation, struct series_table *table)
{
    for (size_t i = 0; i < table->row_count && metric_eval_may_continue(evaluation); i++) {
        struct stored_row *row = &table->rows[i];
        const struct metric_eval_series *earlier =
            row->set->series > 0 ? &evaluation->series[row->set->series - 1] : NULL;
        if (earlier != NULL && earlier->points[earlier->count - 1].time >=
                                   stage_step_time(table->last_stage, row->first)) {
            metric_eval_fail_with_labels(evaluation, SAME_LABELS_MESSAGE, row->set);
        }
        for (uint32_t at = 0; at < row->count; at++) {
            const uint32_t step = row->first + at;
            const struct metric_eval_point point = {stage_step_time(table->last_stage, step),
                                                    stored_row_value(row, at)};
            if (!sample_is_staleness_marker(point.value)) {
                metric_eval_add_result_point(evaluation, row->set, point,
                                             table->last_stage->steps - step);
            }
        }
        metric_eval_free_row(evaluation, row);
    }
}

static void evaluate_all_steps(struct metric_evaluation *evaluation)
{
    for (; evaluation->step < evaluation->steps && evaluation->err == ERR_OK; evaluation->step++) {
        struct instant_vector vector = metric_eval_evaluate_step(evaluation, evaluation->root);
        for (size_t i = 0; i < vector.count; i++) {
            struct metric_eval_point point = {metric_eval_step_time(evaluation),
                                              vector.at[i].value};
            metric_eval_add_result_point(evaluation, vector.at[i].set, point,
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
    CHECK(!evaluation->is_closed);
    evaluation->is_closed = true;
    const struct ql_expr *root = evaluation->root;
    bool is_raw = root->kind == QL_RANGE && root->window == QL_RANGE_RAW;
    evaluation->progress = progress;
    (void)metric_eval_reserve_stack(evaluation, 1);
    for (struct series_table *table = evaluation->first_table;
         table != NULL && metric_eval_may_continue(evaluation); table = table->next) {
        if (table->expr->input != NULL) {
            metric_eval_run_subquery(evaluation, table);
        }
        metric_eval_convert_cells(evaluation, table);
        metric_eval_convert_groups(evaluation, table);
        metric_eval_sort_rows(evaluation, table);
    }
    metric_eval_set_step_times(evaluation, evaluation->whole_grid);
    struct series_table *table = metric_eval_find_table(evaluation, root);
    if (table != NULL && !table->drops_name_on_stack && table->expr->window != QL_RANGE_ABSENT) {
        move_rows_to_result(evaluation, table);
    } else {
        evaluate_all_steps(evaluation);
    }
    TRY(metric_eval_get_error(evaluation, note));
    if (evaluation->series_count > 1 && (!evaluation->is_sorted || evaluation->steps > 1)) {
        qsort(evaluation->series, evaluation->series_count, sizeof(*evaluation->series),
              compare_result_series);
    }
    *ret_result = (struct metric_eval_result){
        .is_scalar = root->is_scalar,
        .is_matrix = is_raw,
        .is_string = root->is_string,
        .string = root->string,
        .annotations = evaluation->annotations,
        .histograms =
            metric_eval_has_histograms(&evaluation->histograms) ? &evaluation->histograms : NULL,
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
