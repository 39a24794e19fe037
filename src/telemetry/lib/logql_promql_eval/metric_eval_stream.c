/* Passes one series at a time through the stages of a table. The series come from a cursor, or from
 * the cells that the table has collected. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

enum {
    BATCH_SAMPLES = 256
};

/* Collects single samples into runs for the current range function. */
struct sample_batch {
    int64_t times[BATCH_SAMPLES];
    double values[BATCH_SAMPLES];
    size_t count;
};

static void flush_batch(struct metric_evaluation *evaluation, struct sample_batch *batch)
{
    struct bytes texts[BATCH_SAMPLES];
    struct sample_run run = {.times = batch->times, .values = batch->values, .count = batch->count};
    for (size_t i = 0; metric_eval_has_histograms(&evaluation->histograms) && i < run.count; i++) {
        texts[i] = metric_eval_histogram_text(&evaluation->histograms, run.values[i]);
        run.histograms = texts[i].len > 0 ? texts : run.histograms;
    }
    metric_eval_range_add(evaluation, run);
    batch->count = 0;
}

static void add_to_batch(struct metric_evaluation *evaluation, struct sample_batch *batch,
                         int64_t time, double value)
{
    batch->times[batch->count] = time;
    batch->values[batch->count++] = value;
    if (batch->count == BATCH_SAMPLES) {
        flush_batch(evaluation, batch);
    }
}

/* ---- stages ---------------------------------------------------------------------------------- */

/* Returns the value of a scalar at each step of the stage. Returns NULL if `expr` is NULL or the
 * evaluation has failed. */
static double *evaluate_operand(struct metric_evaluation *evaluation,
                                const struct series_stage *stage, const struct ql_expr *expr)
{
    double *values =
        expr != NULL ? metric_eval_alloc(evaluation, stage->steps * sizeof(*values)) : NULL;
    if (values == NULL || !metric_eval_reserve_stack(evaluation, 1)) {
        return NULL;
    }
    metric_eval_set_step_times(evaluation, stage->grid);
    for (evaluation->top = 0; evaluation->step < evaluation->steps; evaluation->step++) {
        values[evaluation->step] = metric_eval_evaluate_scalar(evaluation, expr);
    }
    return values;
}

/* Allocates the rows of the table's stages and computes their operands. */
static void prepare_stages(struct metric_evaluation *evaluation, struct series_table *table)
{
    for (struct series_stage *stage = &table->stages; stage != NULL; stage = stage->next) {
        const struct ql_expr *expr = stage->expr;
        if (expr->kind == QL_BINARY) {
            stage->parameters[0] = evaluate_operand(
                evaluation, stage, expr->right->is_scalar ? expr->right : expr->input);
            continue;
        }
        for (size_t i = 0; i < COUNT_OF(stage->parameters); i++) {
            stage->parameters[i] = evaluate_operand(evaluation, stage, expr->parameters[i]);
        }
        if (expr->kind == QL_RANGE) {
            stage->values = metric_eval_alloc(evaluation, stage->steps * sizeof(double));
        }
        for (uint32_t step = 0;
             expr->kind == QL_RANGE && expr->window == QL_RANGE_QUANTILE && step < stage->steps;
             step++) {
            metric_eval_check_quantile(evaluation, stage_parameter(stage, 0, step));
        }
    }
}

static void begin_first_stage(struct metric_evaluation *evaluation, struct series_table *table)
{
    if (table->stages.values == NULL) {
        prepare_stages(evaluation, table);
    }
    metric_eval_release_histograms(evaluation);
    metric_eval_range_begin(evaluation, &table->stages);
}

/* Computes the range function of a subquery from `row`, the result of the stage `inner`. */
static struct series_row apply_subquery(struct metric_evaluation *evaluation,
                                        const struct series_stage *inner, struct series_row row)
{
    const struct series_stage *stage = inner->next;
    struct sample_batch batch;
    batch.count = 0;
    metric_eval_range_begin(evaluation, stage);
    /* If no multiple of the interval is in range, the grid has a step that does not count. */
    if (inner->grid.start % stage->expr->interval == 0) {
        for (uint32_t i = 0; i < row.count; i++) {
            if (row_has_value(&row, i)) {
                add_to_batch(evaluation, &batch, stage_step_time(inner, row.first + i),
                             row.values[i]);
            }
        }
    }
    flush_batch(evaluation, &batch);
    metric_eval_range_end(evaluation);
    return evaluation->range.row;
}

/* Passes the row of the first stage through the other stages, and adds it to the table. */
static void finish_row(struct metric_evaluation *evaluation, struct series_table *table,
                       struct bytes labels)
{
    struct series_row row = evaluation->range.row;
    for (const struct series_stage *inner = &table->stages;
         inner->next != NULL && row.count > 0 && evaluation->err == ERR_OK; inner = inner->next) {
        if (inner->next->expr->kind == QL_RANGE) {
            row = apply_subquery(evaluation, inner, row);
        } else if (inner->next->expr->kind == QL_BINARY) {
            metric_eval_apply_operator_to_row(evaluation, inner->next, &row);
        } else {
            metric_eval_apply_function_to_row(evaluation, inner->next, &row);
        }
    }
    if (evaluation->err == ERR_OK) {
        metric_eval_add_row(evaluation, table, labels, row);
    }
}

/* ---- series from cursors --------------------------------------------------------------------- */

void metric_eval_begin_series(struct metric_evaluation *evaluation, struct series_table *table)
{
    if (!table->keeps_samples) {
        begin_first_stage(evaluation, table);
    }
}

static void keep_samples(struct metric_evaluation *evaluation, struct series_table *table,
                         struct bytes labels, struct sample_run run)
{
    for (size_t i = 0; i < run.count && evaluation->err == ERR_OK; i++) {
        const bool is_histogram = run.histograms != NULL && run.histograms[i].len > 0;
        const struct time_slice_aggregate cell = {
            .count = 1,
            .last = is_histogram ? metric_eval_keep_histogram_text(evaluation, run.histograms[i])
                                 : run.values[i],
            .last_time = run.times[i]};
        /* A sample between two windows is rejected, and is not needed. */
        enum err err =
            metric_eval_add_slice_to_table(evaluation, table, labels, METRIC_EVAL_OWN_CELL, &cell);
        CHECK(err == ERR_BAD_INPUT || err == evaluation->err);
    }
}

void metric_eval_add_samples(struct metric_evaluation *evaluation, struct series_table *table,
                             struct bytes labels, struct sample_run run)
{
    size_t from = 0;
    while (from < run.count && run.times[from] < table->leaf.from) {
        from++;
    }
    while (run.count > from && run.times[run.count - 1] > table->leaf.to) {
        run.count--;
    }
    static const double plain_nan = (double)NAN;
    /* Only a selector without a range sees staleness markers. */
    const bool keeps_markers = table->leaf.goal == LOGQL_PIPELINE_LATEST;
    while (from < run.count) {
        size_t to = from;
        while (to < run.count && !isnan(run.values[to])) {
            to++;
        }
        struct sample_run part = {.times = run.times + from,
                                  .values = run.values + from,
                                  .histograms =
                                      run.histograms != NULL ? run.histograms + from : NULL,
                                  .count = (size_t)max_u64(to - from, 1)};
        from += part.count;
        if (sample_is_staleness_marker(*part.values)) {
            part.count = keeps_markers ? 1 : 0;
        } else if (isnan(*part.values)) {
            /* The bits of a stored NaN could be those of a handle. */
            part.values = &plain_nan;
        }
        if (table->keeps_samples) {
            keep_samples(evaluation, table, labels, part);
        } else {
            metric_eval_range_add(evaluation, part);
        }
    }
}

void metric_eval_end_series(struct metric_evaluation *evaluation, struct series_table *table,
                            struct bytes labels)
{
    if (!table->keeps_samples) {
        metric_eval_range_end(evaluation);
        finish_row(evaluation, table, labels);
    }
}

static enum err read_samples(struct metric_evaluation *evaluation, struct series_table *table,
                             struct series_cursor *cursor, struct bytes labels)
{
    metric_eval_begin_series(evaluation, table);
    while (metric_eval_may_continue(evaluation)) {
        struct sample_run run = {0};
        TRY(cursor->next_samples(cursor, &run));
        if (run.count == 0) {
            metric_eval_end_series(evaluation, table, labels);
            break;
        }
        metric_eval_add_samples(evaluation, table, labels, run);
    }
    return ERR_OK;
}

static enum err read_all_series(struct metric_evaluation *evaluation, struct series_table *table,
                                struct series_cursor *cursor)
{
    while (metric_eval_may_continue(evaluation)) {
        struct bytes labels = {0};
        TRY(cursor->next_series(cursor, &labels));
        if (labels.len == 0) {
            break;
        }
        TRY(read_samples(evaluation, table, cursor, labels));
    }
    return ERR_OK;
}

struct source_merge_plan metric_eval_plan_source_merge(const struct metric_evaluation *evaluation,
                                                       size_t leaf)
{
    const struct series_table *table = evaluation->leaves[leaf];
    const enum ql_range_function function = table->expr->window;
    return (struct source_merge_plan){.from = table->leaf.from,
                                      .to = table->leaf.to,
                                      .needs_growth = table->expr->extension == QL_EXTENSION_NONE &&
                                                      (function == QL_RANGE_RATE ||
                                                       function == QL_RANGE_INCREASE ||
                                                       function == QL_RANGE_IRATE),
                                      .range = table->leaf.range,
                                      .step = table->leaf.step,
                                      .steps = table->leaf.steps};
}

enum err metric_eval_read_series(struct metric_evaluation *evaluation, size_t leaf,
                                 struct series_cursor *cursor, struct progress *progress,
                                 struct err_note *note)
{
    CHECK(!evaluation->is_closed && leaf < evaluation->leaf_count);
    evaluation->progress = progress;
    const enum err err = read_all_series(evaluation, evaluation->leaves[leaf], cursor);
    evaluation->progress = NULL;
    if (err != ERR_OK) {
        evaluation->err = err;
        evaluation->note = cursor->note;
    }
    return metric_eval_get_error(evaluation, note);
}

/* ---- series from cells ----------------------------------------------------------------------- */

/* Turns the packed points of a series into elements. */
static void unpack_series(struct metric_evaluation *evaluation, struct selector_series_data *series)
{
    struct compressed_points *pack = series->pack;
    if (pack->count == 0 ||
        !metric_eval_check_memory(evaluation, pack->count * sizeof(*series->elements))) {
        return;
    }
    metric_eval_resize_series(evaluation, series, pack->count);
    metric_eval_pack_rewind(pack);
    while (pack->count > 0) {
        const struct metric_eval_point point = metric_eval_unpack_point(pack);
        series->elements[series->count++] =
            (struct series_point_or_aggregate){.key = point.time, .value = point.value};
    }
    evaluation->arrays_bytes -= pack->bytes.cap;
    buf_done(&pack->bytes);
}

static void compute_row_of_points(struct metric_evaluation *evaluation,
                                  const struct selector_series_data *series)
{
    struct sample_batch batch;
    batch.count = 0;
    for (uint32_t i = 0; i < series->count; i++) {
        add_to_batch(evaluation, &batch, series->elements[i].key, series->elements[i].value);
    }
    flush_batch(evaluation, &batch);
    metric_eval_range_end(evaluation);
}

static void convert_series(struct metric_evaluation *evaluation, struct series_table *table,
                           struct selector_series_data *series)
{
    if (series->pack != NULL) {
        unpack_series(evaluation, series);
    }
    metric_eval_compact_series(table, series);
    if (table->expr->window == QL_RANGE_RAW && table->expr->extension != QL_EXTENSION_NONE) {
        metric_eval_add_extended_range(evaluation, table, series);
        return;
    }
    if (table->expr->window == QL_RANGE_RAW) {
        for (uint32_t i = 0; i < series->count; i++) {
            const struct metric_eval_point point = {series->elements[i].key,
                                                    series->elements[i].value};
            metric_eval_add_result_point(evaluation, series->set, point, series->count - i);
        }
        return;
    }
    begin_first_stage(evaluation, table);
    if (series->pack != NULL) {
        compute_row_of_points(evaluation, series);
    } else if (evaluation->err == ERR_OK) {
        metric_eval_range_of_slices(evaluation, series);
    }
    finish_row(evaluation, table, series->set->labels);
}

static int compare_series_by_labels(const void *a, const void *b)
{
    return bytes_cmp((*(struct selector_series_data *const *)a)->set->labels,
                     (*(struct selector_series_data *const *)b)->set->labels);
}

void metric_eval_convert_cells(struct metric_evaluation *evaluation, struct series_table *table)
{
    const size_t bytes = table->by_set.count * sizeof(struct selector_series_data *);
    struct selector_series_data **sorted =
        bytes > 0 ? metric_eval_grow_array(evaluation, NULL, 0, bytes) : NULL;
    if (sorted == NULL) {
        return;
    }
    size_t count = 0;
    MAP_FOREACH (node, &table->by_set) {
        sorted[count++] = CONTAINER_OF(node, struct selector_series_data, node);
    }
    /* In the order of a cursor, rounding does not depend on the seed of the map. */
    qsort(sorted, count, sizeof(struct selector_series_data *), compare_series_by_labels);
    for (size_t i = 0; i < count && metric_eval_may_continue(evaluation); i++) {
        struct selector_series_data *series = sorted[i];
        convert_series(evaluation, table, series);
        metric_eval_free_array(evaluation, series->elements,
                               series->capacity * sizeof(*series->elements));
        series->elements = NULL;
    }
    metric_eval_free_array(evaluation, sorted, bytes);
}
