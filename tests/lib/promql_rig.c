/* Runs a PromQL query over samples in memory. See promql_rig.h. */
#include "promql_rig.h"

#include "array_cursor.h"
#include "native_histogram/native_histogram.h"
#include "telemetry_http/telemetry_http.h"

#include <stdlib.h>

enum {
    RUN_SAMPLES = 7,
    PIECE_BYTES = 100
};

/* The samples as series in the order of a cursor. */
struct series_list {
    struct arena arena;
    struct array_series *series;
    size_t count;
};

static int compare_lines(const void *a, const void *b)
{
    const struct logql_rig_line *one = *(const struct logql_rig_line *const *)a;
    const struct logql_rig_line *other = *(const struct logql_rig_line *const *)b;
    const int order = bytes_cmp(one->labels, other->labels);
    if (order != 0 || one->line.time == other->line.time) {
        return order != 0 ? order : (one < other) - (one > other);
    }
    return one->line.time < other->line.time ? -1 : 1;
}

static void *allocate(struct series_list *list, size_t count, size_t size)
{
    void *memory = arena_alloc(&list->arena, (count + 1) * size);
    CHECK(memory != NULL);
    return memory;
}

static void collect_series(const struct logql_rig *rig, struct series_list *list)
{
    const struct logql_rig_line **sorted = allocate(list, rig->count, sizeof(void *));
    int64_t *times = allocate(list, rig->count, sizeof(*times));
    double *values = allocate(list, rig->count, sizeof(*values));
    struct bytes *texts = allocate(list, rig->count, sizeof(*texts));
    list->series = allocate(list, rig->count, sizeof(*list->series));
    for (size_t i = 0; i < rig->count; i++) {
        sorted[i] = &rig->lines[i];
    }
    qsort(sorted, rig->count, sizeof(void *), compare_lines);
    for (size_t i = 0, at = 0; i < rig->count; i++) {
        const struct log_entry *line = &sorted[i]->line;
        if (i == 0 || !bytes_eq(sorted[i]->labels, sorted[i - 1]->labels)) {
            list->series[list->count++] = (struct array_series){
                sorted[i]->labels, {.times = times + at, .values = values + at}};
        } else if (line->time == sorted[i - 1]->line.time) {
            continue;
        }
        struct sample_run *run = &list->series[list->count - 1].samples;
        times[at] = line->time;
        values[at] = 0;
        texts[at] = (struct bytes){0};
        if (sample_is_native_histogram(line->text)) {
            texts[at] = line->text;
            run->histograms = texts + at - run->count;
        } else {
            CHECK(ql_read_sample_value(line->text, &values[at]));
        }
        at++;
        run->count++;
    }
}

/* Gives the matching series to the two evaluations in turn. */
static enum err read_leaf(const struct series_list *list, struct metric_evaluation *nodes[2],
                          size_t number, struct err_note *note)
{
    const struct metric_eval_range_selector *leaf = metric_eval_get_leaf(nodes[0], number);
    struct logql_pipeline *pipeline = NULL;
    struct progress progress = {0};
    enum err err = logql_pipeline_new(leaf->log, leaf->goal, NULL, &pipeline, note);
    for (size_t i = 0, matches = 0; err == ERR_OK && i < list->count; i++) {
        struct array_cursor cursor = array_cursor_of(&list->series[i], 1, RUN_SAMPLES);
        if (logql_pipeline_selects_stream(pipeline, list->series[i].labels)) {
            err = metric_eval_read_series(nodes[++matches % 2], number, &cursor.cursor, &progress,
                                          note);
        }
    }
    logql_pipeline_free(pipeline);
    return err;
}

static void write_annotations(struct json_out *out, const char *key, unsigned annotations)
{
    if (annotations != 0) {
        json_out_field_array(out, key);
        telemetry_write_annotations(out, annotations);
        json_out_array_end(out);
    }
}

static void write_response(const struct metric_eval_result *result, bool is_instant, struct buf *to)
{
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_key(&out, "data");
    json_out_object(&out);
    telemetry_write_series(&out, result, is_instant && !result->is_matrix);
    json_out_object_end(&out);
    write_annotations(&out, "warnings", result->annotations & METRIC_EVAL_WARNINGS);
    write_annotations(&out, "infos", result->annotations & ~METRIC_EVAL_WARNINGS);
    json_out_object_end(&out);
    CHECK(out.err == ERR_OK);
}

static enum err evaluate(const struct logql_rig *rig, const struct series_list *list,
                         struct metric_evaluation *nodes[2], struct buf *to, struct err_note *note)
{
    struct progress progress = {0};
    struct metric_eval_result result = {0};
    for (size_t i = 0; metric_eval_get_leaf(nodes[0], i) != NULL; i++) {
        TRY(read_leaf(list, nodes, i, note));
    }
    TRY(transfer_partial_result(nodes[1], nodes[0], PIECE_BYTES, note));
    TRY(metric_eval_compute_result(nodes[0], &progress, &result, note));
    write_response(&result, rig->grid.start == rig->grid.end, to);
    return ERR_OK;
}

enum err promql_rig_query(const struct logql_rig *rig, struct bytes query, struct buf *to)
{
    struct series_list list = {0};
    struct err_note note = {{0}};
    struct ql_query tree = {0};
    struct metric_evaluation *nodes[2] = {0};
    arena_init(&list.arena, 4096, SIZE_MAX / 2);
    collect_series(rig, &list);
    enum err err = ql_parse(query, QL_DIALECT_PROMQL, &list.arena, &tree, &note);
    for (size_t i = 0; i < COUNT_OF(nodes) && err == ERR_OK; i++) {
        err = metric_eval_new(tree.expr, rig->grid, rig->memory_max, (struct hash_seed){i, 1},
                              &nodes[i], &note);
    }
    err = err == ERR_OK ? evaluate(rig, &list, nodes, to, &note) : err;
    if (err != ERR_OK) {
        CHECK_OK(buf_printf(to, "%s", note.text));
    }
    metric_eval_free(nodes[0]);
    metric_eval_free(nodes[1]);
    arena_done(&list.arena);
    return err;
}
