/* Fuzz target of pipelines: any stages are refused with a sentence, or take any line. What comes
 * out are sets of labels; the hints hold of a line that passes; and a label is the same when it is
 * the only one that is wanted. The input: stages; behind a zero byte a line. */
#include "logql_pipeline/logql_pipeline.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define STREAM   BYTES_LITERAL("\001a\001x\001h\001y")
#define METADATA BYTES_LITERAL("\001h\001m\001t\0017")

static void check_label_set(struct bytes labels)
{
    struct bytes before = {0};
    for (struct label label; labels_next(&labels, &label); before = label.name) {
        CHECK(label_name_is_valid(label.name));
        CHECK(label.value.len > 0);
        CHECK(bytes_cmp(before, label.name) < 0);
    }
    CHECK(labels.len == 0);
}

static void check_hints(struct part_search_hints hints, struct bytes text)
{
    for (size_t i = 0; i < hints.needle_count; i++) {
        CHECK(text.len > 0);
        CHECK(memmem(text.data, text.len, hints.needles[i].data, hints.needles[i].len) != NULL);
    }
    for (size_t i = 0; i < hints.label_count; i++) {
        CHECK(hints.labels[i].value.len == 1);
        CHECK(memchr("xym7", hints.labels[i].value.data[0], 4) != NULL);
    }
}

static void check_single_label_grouping(const struct ql_log_query *log,
                                        const struct log_entry *line, struct label label)
{
    const struct ql_matcher name = {.name = label.name};
    const struct ql_grouping grouping = {.names = &name};
    struct logql_pipeline *pipeline = NULL;
    struct logql_pipeline_result out = {.passes = false};
    if (logql_pipeline_new(log, LOGQL_PIPELINE_COUNT, &grouping, &pipeline, NULL) == ERR_OK &&
        logql_pipeline_run(pipeline, STREAM, line, &out, NULL) == ERR_OK) {
        CHECK(out.passes);
        CHECK(bytes_eq(labels_get(out.series, label.name), label.value));
    }
    logql_pipeline_free(pipeline);
}

static void run_and_check_pipeline(const struct ql_log_query *log, const struct log_entry *line)
{
    struct err_note note = {{0}};
    struct logql_pipeline *pipeline = NULL;
    struct logql_pipeline_result out = {.passes = false};
    enum err err = logql_pipeline_new(log, LOGQL_PIPELINE_LINES, NULL, &pipeline, &note);
    if (err == ERR_OK) {
        err = logql_pipeline_run(pipeline, STREAM, line, &out, &note);
    }
    CHECK(err == ERR_OK || note.text[0] != '\0');
    if (err == ERR_OK && out.passes) {
        check_label_set(out.stream);
        check_label_set(out.metadata);
        check_label_set(out.parsed);
        check_hints(logql_pipeline_scan_hints(pipeline), line->text);
        bool is_sound = labels_get(out.parsed, BYTES_LITERAL("__error__")).len == 0;
        struct label label;
        for (int i = 0; is_sound && i < 4 && labels_next(&out.parsed, &label); i++) {
            check_single_label_grouping(log, line, label);
        }
    }
    logql_pipeline_free(pipeline);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes all = bytes_of(data, size);
    struct bytes stages = bytes_of(data, bytes_find(all, 0));
    const struct log_entry line = {1700000000123456789,
                                   bytes_from(all, stages.len + (stages.len < size)), METADATA};
    struct buf text;
    struct arena arena;
    struct ql_query query;
    buf_init(&text, size + 16);
    arena_init(&arena, 4096, 4 * 1024 * 1024);
    CHECK(buf_append(&text, BYTES_LITERAL("{a=\"x\"}")) == ERR_OK);
    CHECK(buf_append(&text, stages) == ERR_OK);
    if (ql_parse(buf_bytes(&text), QL_DIALECT_LOGQL, &arena, &query, NULL) == ERR_OK &&
        query.log != NULL) {
        run_and_check_pipeline(query.log, &line);
    }
    arena_done(&arena);
    buf_done(&text);
    return 0;
}
