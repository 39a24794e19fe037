/* Fuzz target of queries: any text, in either language, is refused with a sentence or is evaluated,
 * whatever cells other nodes send. The input: a query; behind a zero byte cells, each a byte for
 * its leaf and series, one for its time, and what slice_aggregate_decode takes. */
#include "logql_promql_eval/metric_eval.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SECOND INT64_C(1000000000)

enum {
    MEMORY_MAX = 256 * 1024
};

static const char *const sets[] = {"\10__name__\1m\1a\1x\2le\0011",
                                   "\10__name__\1m\1a\1x\2le\4+Inf", "\10__name__\1n\1a\1y", ""};

static void put_plain_cells(struct metric_evaluation *evaluation)
{
    const struct metric_eval_range_selector *leaf = NULL;
    for (size_t number = 0; (leaf = metric_eval_get_leaf(evaluation, number)) != NULL; number++) {
        for (int64_t i = 0; i < 24; i++) {
            int64_t time = i * 7 % 24 * 5 * SECOND;
            int64_t slice = metric_eval_slice_for_aggregate(leaf, time);
            struct time_slice_aggregate cell = {0};
            slice_aggregate_add_value(&cell, time, (double)(i % 5));
            CHECK(slice == -1 ||
                  metric_eval_add_slice_to_leaf(evaluation, number, bytes_of_str(sets[i % 3]),
                                                slice, &cell) != ERR_BAD_INPUT);
        }
    }
}

static void put_any_cells(struct metric_evaluation *evaluation, struct bytes cells)
{
    for (struct reader from = reader_of(cells); reader_left(&from) > 0;) {
        uint8_t choice = read_u8(&from);
        const struct metric_eval_range_selector *leaf =
            metric_eval_get_leaf(evaluation, choice & 3);
        if (leaf == NULL) {
            continue;
        }
        int64_t slice = (int64_t)read_u8(&from) + METRIC_EVAL_OWN_CELL;
        struct bytes set = choice < 128 ? bytes_of_str(sets[choice / 4 % 4]) : read_blob(&from, 64);
        struct time_slice_aggregate cell;
        slice_aggregate_decode(leaf, &from, &cell);
        enum err err = metric_eval_add_slice_to_leaf(evaluation, choice & 3, set, slice, &cell);
        CHECK(err == ERR_OK || err == ERR_BAD_INPUT || err == ERR_FULL);
    }
}

static void check_result(const struct metric_eval_result *result)
{
    CHECK(!result->is_scalar || result->count == 1);
    for (size_t i = 0; i < result->count; i++) {
        const struct metric_eval_series *series = &result->series[i];
        char digits[METRIC_EVAL_NUMBER_MAX];
        CHECK(series->count > 0);
        CHECK(metric_eval_format_number(series->points->value, digits).len < sizeof(digits));
        for (size_t at = 1; at < series->count; at++) {
            CHECK(series->points[at - 1].time < series->points[at].time);
        }
    }
}

static enum err evaluate(const struct ql_expr *expr, int64_t start, struct bytes cells,
                         struct err_note *note)
{
    struct metric_evaluation *evaluation = NULL;
    struct progress progress = {0};
    struct metric_eval_result result;
    enum err err =
        metric_eval_new(expr, (struct metric_eval_step_times){start, 100 * SECOND, 20 * SECOND},
                        MEMORY_MAX, (struct hash_seed){0}, &evaluation, note);
    if (err != ERR_OK) {
        return err;
    }
    put_plain_cells(evaluation);
    put_any_cells(evaluation, cells);
    err = metric_eval_compute_result(evaluation, &progress, &result, note);
    if (err == ERR_OK) {
        check_result(&result);
    }
    metric_eval_free(evaluation);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes all = bytes_of(data, size);
    struct bytes text = bytes_of(data, bytes_find(all, 0));
    struct bytes cells = bytes_from(all, text.len + (text.len < size));
    for (unsigned dialect = QL_DIALECT_LOGQL; dialect <= QL_DIALECT_PROMQL; dialect++) {
        struct arena arena;
        struct err_note note = {{0}};
        struct ql_query query = {0};
        arena_init(&arena, 4096, MEMORY_MAX);
        enum err err = ql_parse(text, (enum ql_dialect)dialect, &arena, &query, &note);
        if (query.expr != NULL) {
            err = evaluate(query.expr, size % 4 == 0 ? 100 * SECOND : 0, cells, &note);
        }
        CHECK((err == ERR_OK) == (note.text[0] == '\0'));
        arena_done(&arena);
    }
    return 0;
}
