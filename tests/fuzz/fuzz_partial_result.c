/* Fuzzes the decoder of partial PromQL results: any piece is rejected with a message, or is merged
 * and evaluated. The first byte of the input selects the query, and the rest is the piece. */
#include "logql_promql_eval/metric_eval.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    MEMORY_MAX = 256 * 1024
};

static const char *const QUERIES[] = {"rate(m[1m])",
                                      "avg by (a) (m) / on (a) stddev by (a) (m)",
                                      "topk(2, m) or quantile(0.5, m)",
                                      "m[1m]",
                                      "predict_linear(m[1m], scalar(max(m)))",
                                      "quantile_over_time(scalar(m), m[1m])",
                                      "max_over_time(sum(rate({a='b'}[1m]))[1m:10s])",
                                      "absent_over_time(m[1m]) or count_values('v', m)",
                                      "histogram_quantile(0.5, sum by (le) (m))"};

static void check_result(const struct metric_eval_result *result)
{
    for (size_t i = 0; i < result->count; i++) {
        const struct metric_eval_series *series = &result->series[i];
        CHECK(series->count > 0);
        for (size_t at = 1; at < series->count; at++) {
            CHECK(series->points[at - 1].time < series->points[at].time);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const char *text = QUERIES[data[0] % COUNT_OF(QUERIES)];
    const int64_t step = INT64_C(10000000000);
    const bool is_raw = strcmp(text, "m[1m]") == 0;
    const struct metric_eval_step_times grid = {step, is_raw ? step : 20 * step, step};
    struct arena arena;
    struct ql_query query = {0};
    struct metric_evaluation *evaluation = NULL;
    struct metric_eval_result result = {0};
    struct err_note note = {0};
    arena_init(&arena, 4096, MEMORY_MAX);
    CHECK_OK(ql_parse(bytes_of_str(text), QL_DIALECT_PROMQL, &arena, &query, &note));
    CHECK_OK(
        metric_eval_new(query.expr, grid, MEMORY_MAX, (struct hash_seed){0}, &evaluation, &note));
    const enum err merged =
        metric_eval_merge_partial(evaluation, bytes_of(data + 1, size - 1), &note);
    const enum err err =
        metric_eval_compute_result(evaluation, &(struct progress){0}, &result, &note);
    CHECK(merged == ERR_OK || err == merged);
    CHECK((err == ERR_OK) == (note.text[0] == '\0'));
    check_result(&result);
    metric_eval_free(evaluation);
    arena_done(&arena);
    return 0;
}
