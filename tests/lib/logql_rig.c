/* A metric query over lines in memory. See logql_rig.h. */
#include "logql_rig.h"

#include "lines/labels.h"

#include <inttypes.h>

struct open_cell {
    struct metric_evaluation *evaluation;
    size_t leaf;
    struct buf series;
    int64_t slice;
    struct time_slice_aggregate cell;
};

static int64_t epoch(void)
{
    return 0;
}

static enum err find_no_zone(struct bytes name, struct buf *to)
{
    (void)name;
    (void)to;
    return ERR_NOT_FOUND;
}

static const struct ql_clock_and_zone_provider TIME_SOURCE = {epoch, find_no_zone};

static enum err put_cell(struct open_cell *open)
{
    if (open->cell.count == 0) {
        return ERR_OK;
    }
    const struct metric_eval_range_selector *leaf =
        metric_eval_get_leaf(open->evaluation, open->leaf);
    struct buf wire;
    buf_init(&wire, 128);
    struct writer to = writer_of(&wire);
    slice_aggregate_encode(leaf, &open->cell, &to);
    struct reader from = reader_of(buf_bytes(&wire));
    struct time_slice_aggregate cell;
    slice_aggregate_decode(leaf, &from, &cell);
    CHECK(to.err == ERR_OK && reader_ok(&from) && reader_left(&from) == 0);
    buf_done(&wire);
    open->cell = (struct time_slice_aggregate){0};
    return metric_eval_add_slice_to_leaf(open->evaluation, open->leaf, buf_bytes(&open->series),
                                         open->slice, &cell);
}

static enum err put_lines(const struct logql_rig *rig, struct logql_pipeline *pipeline,
                          struct open_cell *open, struct err_note *note)
{
    const struct metric_eval_range_selector *leaf =
        metric_eval_get_leaf(open->evaluation, open->leaf);
    enum err err = ERR_OK;
    for (size_t i = 0; i < rig->count && err == ERR_OK; i++) {
        const struct logql_rig_line *line = &rig->lines[rig->is_backward ? rig->count - 1 - i : i];
        int64_t slice = metric_eval_slice_for_aggregate(leaf, line->line.time);
        struct logql_pipeline_result out = {0};
        if (slice != -1 && logql_pipeline_selects_stream(pipeline, line->labels)) {
            err = logql_pipeline_run(pipeline, line->labels, &line->line, &out, note);
        }
        if (err != ERR_OK || !out.passes) {
            continue;
        }
        if (out.has_error) {
            return err_note_set(note, ERR_BAD_INPUT, "pipeline error: %.*s",
                                BYTES_PRINT(labels_get(out.series, BYTES_LITERAL("__error__"))));
        }
        if (rig->is_backward || slice == METRIC_EVAL_OWN_CELL || slice != open->slice ||
            !bytes_eq(out.series, buf_bytes(&open->series))) {
            err = put_cell(open);
            open->slice = slice;
            buf_clear(&open->series);
            CHECK(buf_append(&open->series, out.series) == ERR_OK);
        }
        slice_aggregate_add_value(&open->cell, line->line.time, out.value);
    }
    TRY(err);
    return put_cell(open);
}

static enum err put_leaves(const struct logql_rig *rig, struct metric_evaluation *evaluation,
                           struct err_note *note)
{
    const struct metric_eval_range_selector *leaf = NULL;
    enum err err = ERR_OK;
    for (size_t i = 0; err == ERR_OK && (leaf = metric_eval_get_leaf(evaluation, i)) != NULL; i++) {
        struct logql_pipeline *pipeline = NULL;
        struct open_cell open = {.evaluation = evaluation, .leaf = i};
        buf_init(&open.series, SIZE_MAX / 2);
        err = logql_pipeline_new(leaf->log, leaf->goal, leaf->grouping, &pipeline, note);
        if (err == ERR_OK) {
            err = put_lines(rig, pipeline, &open, note);
        }
        logql_pipeline_free(pipeline);
        buf_done(&open.series);
    }
    return err;
}

static void print_result(const struct metric_eval_result *result, struct buf *to)
{
    for (size_t i = 0; i < result->count; i++) {
        const struct metric_eval_series *series = &result->series[i];
        CHECK(series->count > 0);
        CHECK((result->is_scalar ? buf_printf(to, "scalar") : labels_print(series->labels, to)) ==
              ERR_OK);
        for (size_t at = 0; at < series->count; at++) {
            char digits[2][METRIC_EVAL_NUMBER_MAX];
            struct bytes time =
                metric_eval_format_number((double)series->points[at].time / 1e9, digits[0]);
            struct bytes value = metric_eval_format_number(series->points[at].value, digits[1]);
            CHECK(buf_printf(to, " %.*s:%.*s", BYTES_PRINT(time), BYTES_PRINT(value)) == ERR_OK);
        }
        CHECK(buf_printf(to, "\n") == ERR_OK);
    }
}

enum err logql_rig_query(const struct logql_rig *rig, struct bytes query, struct buf *to)
{
    struct arena arena;
    struct err_note note = {{0}};
    struct ql_query tree = {0};
    struct metric_evaluation *evaluation = NULL;
    struct progress progress = {0};
    struct metric_eval_result result = {0};
    arena_init(&arena, 4096, 4 * 1024 * 1024);
    enum err err =
        ql_parse_with_time_source(&TIME_SOURCE, query, rig->dialect, &arena, &tree, &note);
    if (err == ERR_OK) {
        err = tree.expr == NULL
                  ? err_note_set(&note, ERR_BAD_INPUT, "it asks for lines")
                  : metric_eval_new(tree.expr, rig->grid, rig->memory_max,
                                    (struct hash_seed){rig->is_backward, 1}, &evaluation, &note);
    }
    if (err == ERR_OK) {
        err = put_leaves(rig, evaluation, &note);
    }
    if (err == ERR_OK) {
        err = metric_eval_compute_result(evaluation, &progress, &result, &note);
    }
    if (err == ERR_OK) {
        print_result(&result, to);
    } else {
        CHECK(err == ERR_FULL || note.text[0] != '\0');
        CHECK(buf_printf(to, "%s", note.text) == ERR_OK);
    }
    metric_eval_free(evaluation);
    arena_done(&arena);
    return err;
}

static enum err print_line(int64_t time, const struct logql_pipeline_result *line, struct buf *to)
{
    TRY(buf_printf(to, "%" PRId64 " ", time));
    for (size_t i = 0; i < line->text.len; i++) {
        TRY(buf_printf(to, "%02x", line->text.data[i]));
    }
    TRY(buf_printf(to, " "));
    TRY(labels_print(line->stream, to));
    TRY(labels_print(line->metadata, to));
    TRY(labels_print(line->parsed, to));
    return buf_printf(to, "\n");
}

enum err logql_rig_select(const struct logql_rig *rig, struct bytes query, struct buf *to)
{
    struct arena arena;
    struct err_note note = {{0}};
    struct ql_query tree = {0};
    struct logql_pipeline *pipeline = NULL;
    arena_init(&arena, 4096, 4 * 1024 * 1024);
    enum err err =
        ql_parse_with_time_source(&TIME_SOURCE, query, QL_DIALECT_LOGQL, &arena, &tree, &note);
    if (err == ERR_OK) {
        err = tree.log == NULL
                  ? err_note_set(&note, ERR_BAD_INPUT, "it is a metric query")
                  : logql_pipeline_new(tree.log, LOGQL_PIPELINE_LINES, NULL, &pipeline, &note);
    }
    for (size_t i = 0; i < rig->count && err == ERR_OK; i++) {
        const struct logql_rig_line *line = &rig->lines[i];
        struct logql_pipeline_result out = {0};
        if (logql_pipeline_selects_stream(pipeline, line->labels)) {
            err = logql_pipeline_run(pipeline, line->labels, &line->line, &out, &note);
        }
        if (err == ERR_OK && out.passes) {
            err = print_line(line->line.time, &out, to);
        }
    }
    if (err != ERR_OK) {
        buf_clear(to);
        CHECK(buf_printf(to, "%s", note.text) == ERR_OK);
    }
    logql_pipeline_free(pipeline);
    arena_done(&arena);
    return err;
}
