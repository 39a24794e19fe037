/* Tests the streaming evaluation of PromQL: series from cursors, divided among several nodes, give
 * what a simple model computes. Also tests large inputs, limits and errors. */
#include "array_cursor.h"
#include "lines/labels.h"
#include "lines/sample.h"
#include "rnd/rnd.h"
#include "test.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define SECOND INT64_C(1000000000)
#define DAY    (86400 * SECOND)
#define NONE   sample_from_bits(SAMPLE_STALE_BITS)

enum {
    SERIES = 7,
    GROUPS = 2,
    NODES = 3,
    SECONDS = 600,
    LOOKBACK_S = 300,
    MEMORY = 1024 * 1024,
    ROUNDS = 1500
};

static struct arena arena;
static struct err_note note;

static int begin(void **state)
{
    (void)state;
    arena_init(&arena, 4096, 64 * (size_t)MEMORY);
    return 0;
}

static int end(void **state)
{
    (void)state;
    arena_done(&arena);
    return 0;
}

static enum err plan(const char *query, struct metric_eval_step_times grid, size_t memory_max,
                     struct metric_evaluation **ret_evaluation)
{
    struct ql_query tree = {0};
    if (ql_parse(bytes_of_str(query), QL_DIALECT_PROMQL, &arena, &tree, &note) != ERR_OK) {
        fail_msg("%s: %s", query, note.text);
    }
    return metric_eval_new(tree.expr, grid, memory_max, (struct hash_seed){0}, ret_evaluation,
                           &note);
}

static struct metric_evaluation *planned(const char *query, struct metric_eval_step_times grid,
                                         size_t memory_max)
{
    struct metric_evaluation *evaluation = NULL;
    assert_int_equal(plan(query, grid, memory_max, &evaluation), ERR_OK);
    return evaluation;
}

static enum err compute(struct metric_evaluation *evaluation, struct metric_eval_result *ret_result)
{
    return metric_eval_compute_result(evaluation, &(struct progress){0}, ret_result, &note);
}

/* ---- random series and queries --------------------------------------------------------------- */

enum function {
    SELECTOR,
    COUNT,
    SUM,
    AVG,
    MIN,
    MAX,
    STDVAR,
    LAST,
    MEDIAN,
    CHANGES,
    RESETS,
    INCREASE,
    IDELTA,
    DERIV,
    FUNCTIONS
};

enum aggregation {
    BY_SERIES,
    BY_SUM,
    BY_AVG,
    BY_MIN,
    BY_MAX,
    BY_COUNT,
    BY_STDVAR,
    BY_MEDIAN,
    BY_TOP_TWO,
    AGGREGATIONS
};

enum operation {
    NO_OPERATION,
    FILTER,
    SUBTRACT_FROM_TIME,
    CLAMP,
    OPERATIONS
};

/* Times are in seconds. */
struct window {
    enum function function;
    int range;
    int offset;
    int at; /* 0 if there is no @ modifier */
};

struct query {
    struct window leaf;
    enum operation operation;
    struct window subquery; /* SELECTOR if there is none */
    int interval;
    enum aggregation aggregation;
};

struct points {
    int times[2 * SECONDS];
    double values[2 * SECONDS];
    int count;
};

static double samples[SERIES][SECONDS];
static bool has_sample[SERIES][SECONDS];
static struct array_series stored[SERIES];

static int below(struct rnd *rnd, int limit)
{
    return (int)(rnd_u64(rnd) % (uint64_t)limit);
}

/* Each series is a counter with resets and staleness markers that exists for some of the time. */
static void make_series(struct rnd *rnd, int number)
{
    static int64_t times[SERIES][SECONDS];
    static double values[SERIES][SECONDS];
    static char labels[SERIES][32];
    const int first = below(rnd, SECONDS / 2);
    const int last = first + below(rnd, SECONDS);
    const int rarity = 1 + below(rnd, 3) * below(rnd, 20);
    size_t count = 0;
    double value = 0;
    for (int time = 0; time < SECONDS; time++) {
        value = below(rnd, 30) == 0 ? 0 : value + below(rnd, 4);
        has_sample[number][time] = time >= first && time <= last && below(rnd, rarity) == 0;
        samples[number][time] = below(rnd, 20) == 0 ? NONE : value;
        if (has_sample[number][time]) {
            times[number][count] = time * SECOND;
            values[number][count++] = samples[number][time];
        }
    }
    (void)snprintf(labels[number], sizeof(labels[number]), "\1A\1%d\10__name__\1m\1g\1%d", number,
                   number % GROUPS);
    stored[number] =
        (struct array_series){bytes_of_str(labels[number]),
                              {.times = times[number], .values = values[number], .count = count}};
}

static struct window random_window(struct rnd *rnd)
{
    struct window window = {.function = (enum function)below(rnd, FUNCTIONS)};
    window.range = 1 + below(rnd, below(rnd, 2) == 0 ? 30 : 400);
    window.range = window.function == SELECTOR ? LOOKBACK_S : window.range;
    window.offset = below(rnd, 3) == 0 ? below(rnd, 100) - 30 : 0;
    window.at = below(rnd, 8) == 0 ? 1 + below(rnd, SECONDS) : 0;
    return window;
}

static struct query random_query(struct rnd *rnd)
{
    struct query query = {.leaf = random_window(rnd)};
    query.operation = (enum operation)below(rnd, OPERATIONS);
    query.aggregation = (enum aggregation)below(rnd, AGGREGATIONS);
    query.interval = 5 + below(rnd, 40);
    /* These functions compare values, so their input must be free of rounding errors. */
    const enum function inner = query.leaf.function;
    const bool is_exact = inner != AVG && inner != STDVAR && inner != INCREASE && inner != DERIV;
    query.subquery = below(rnd, 3) == 0 && is_exact ? random_window(rnd) : (struct window){0};
    const enum function outer = query.subquery.function;
    if (query.aggregation == BY_TOP_TWO &&
        (!is_exact || outer == AVG || outer == STDVAR || outer == INCREASE || outer == DERIV)) {
        query.aggregation = BY_MAX;
    }
    return query;
}

static void print_modifiers(const struct window *window, struct buf *to)
{
    if (window->offset != 0) {
        CHECK_OK(buf_printf(to, " offset %ds", window->offset));
    }
    if (window->at != 0) {
        CHECK_OK(buf_printf(to, " @ %d", window->at));
    }
    CHECK_OK(buf_printf(to, ")"));
}

/* With `is_opaque`, a scalar that depends on series keeps the operations from being stages, and the
 * parameter of quantile_over_time from being known early. */
static void print_query(const struct query *query, bool is_opaque, struct buf *to)
{
    static const char *const functions[] = {"(",
                                            "count_over_time(",
                                            "sum_over_time(",
                                            "avg_over_time(",
                                            "min_over_time(",
                                            "max_over_time(",
                                            "stdvar_over_time(",
                                            "last_over_time(",
                                            "quantile_over_time(0.5",
                                            "changes(",
                                            "resets(",
                                            "increase(",
                                            "idelta(",
                                            "deriv("};
    static const char *const aggregations[] = {"(",
                                               "sum by (g) (",
                                               "avg without (A) (",
                                               "min by (g) (",
                                               "max by (g) (",
                                               "count by (g) (",
                                               "stdvar by (g) (",
                                               "quantile by (g) (0.5, ",
                                               "topk by (g) (2, "};
    static const char *const operations[][2] = {
        {"(", ")"}, {"(", " > 2.1234"}, {"(time() - ", ")"}, {"clamp(", ", 1, 20"}};
    const char *zero = is_opaque ? " + 0 * scalar(count(m) or vector(0))" : "";
    CHECK_OK(buf_printf(to, "%s%s", aggregations[query->aggregation],
                        functions[query->subquery.function]));
    if (query->subquery.function == MEDIAN) {
        CHECK_OK(buf_printf(to, "%s, ", zero));
    }
    CHECK_OK(
        buf_printf(to, "%s%s", operations[query->operation][0], functions[query->leaf.function]));
    if (query->leaf.function == MEDIAN) {
        CHECK_OK(buf_printf(to, "%s, ", zero));
    }
    CHECK_OK(query->leaf.function == SELECTOR ? buf_printf(to, "m")
                                              : buf_printf(to, "m[%ds]", query->leaf.range));
    print_modifiers(&query->leaf, to);
    CHECK_OK(buf_printf(to, "%s", operations[query->operation][1]));
    if (query->operation == FILTER || query->operation == CLAMP) {
        CHECK_OK(buf_printf(to, "%s)", zero));
    }
    if (query->subquery.function != SELECTOR) {
        CHECK_OK(buf_printf(to, "[%ds:%ds]", query->subquery.range, query->interval));
        print_modifiers(&query->subquery, to);
    }
    CHECK_OK(buf_printf(to, "%s)%c", query->subquery.function == SELECTOR ? ")" : "", 0));
}

/* ---- the model ------------------------------------------------------------------------------- */

static int compare_doubles(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Computes the functions that do not depend on time or order. Sorts the values. */
static double model_statistic(enum function function, double *values, int count)
{
    double sum = 0;
    double squares = 0;
    qsort(values, (size_t)count, sizeof(*values), compare_doubles);
    for (int i = 0; i < count; i++) {
        sum += values[i];
    }
    for (int i = 0; i < count; i++) {
        squares += pow(values[i] - sum / count, 2);
    }
    const double results[] = {[COUNT] = count,
                              [SUM] = sum,
                              [AVG] = sum / count,
                              [MIN] = values[0],
                              [MAX] = values[count - 1],
                              [STDVAR] = squares / count,
                              [MEDIAN] = (values[(count - 1) / 2] + values[count / 2]) / 2};
    return results[function];
}

static double model_increase(const struct points *in, int start, int end)
{
    const int last = in->count - 1;
    const double covered = in->times[last] - in->times[0];
    const double distance = covered / last;
    double rise = 0;
    for (int i = 1; i <= last; i++) {
        rise += in->values[i] - (in->values[i] < in->values[i - 1] ? 0 : in->values[i - 1]);
    }
    double before = in->times[0] - start < distance * 1.1 ? in->times[0] - start : distance / 2;
    double after = end - in->times[last] < distance * 1.1 ? end - in->times[last] : distance / 2;
    if (rise > 0 && in->values[0] >= 0) {
        before = fmin(before, covered * in->values[0] / rise);
    }
    return rise * (before + covered + after) / covered;
}

static double model_slope(const struct points *in)
{
    double together = 0;
    double spread = 0;
    for (int i = 0; i < in->count; i++) {
        for (int j = 0; j < i; j++) {
            together += (in->times[i] - in->times[j]) * (in->values[i] - in->values[j]);
            spread += (in->times[i] - in->times[j]) * (in->times[i] - in->times[j]);
        }
    }
    return together / spread;
}

static double model_function(const struct window *window, struct points *in, int end)
{
    const enum function function = window->function;
    if (in->count < (function >= INCREASE ? 2 : 1)) {
        return NONE;
    }
    if (function == SELECTOR || function == LAST) {
        return in->values[in->count - 1];
    }
    if (function == CHANGES || function == RESETS) {
        int events = 0;
        for (int i = 1; i < in->count; i++) {
            const int order = compare_doubles(&in->values[i], &in->values[i - 1]);
            events += function == CHANGES ? order != 0 : order < 0;
        }
        return events;
    }
    return function == INCREASE ? model_increase(in, end - window->range, end)
           : function == IDELTA ? in->values[in->count - 1] - in->values[in->count - 2]
           : function == DERIV  ? model_slope(in)
                                : model_statistic(function, in->values, in->count);
}

static void add_point(struct points *to, int time, double value, bool keeps_markers)
{
    if (keeps_markers || !sample_is_staleness_marker(value)) {
        to->times[to->count] = time;
        to->values[to->count++] = value;
    }
}

static int window_end(const struct window *window, int now)
{
    return (window->at != 0 ? window->at : now) - window->offset;
}

static double model_leaf(const struct query *query, int series, int now)
{
    static struct points in;
    const int last = window_end(&query->leaf, now);
    in.count = 0;
    for (int time = last - query->leaf.range + 1; time <= last; time++) {
        if (time >= 0 && time < SECONDS && has_sample[series][time]) {
            add_point(&in, time, samples[series][time], query->leaf.function == SELECTOR);
        }
    }
    const double value = model_function(&query->leaf, &in, last);
    const double results[] = {value, value > 2.1234 ? value : NONE, now - value,
                              fmin(fmax(value, 1), 20)};
    return sample_is_staleness_marker(value) ? NONE : results[query->operation];
}

static double model_series(const struct query *query, int series, int now)
{
    static struct points in;
    if (query->subquery.function == SELECTOR) {
        return model_leaf(query, series, now);
    }
    const int last = window_end(&query->subquery, now);
    in.count = 0;
    for (int time = last - query->subquery.range + 1; time <= last; time++) {
        if (time % query->interval == 0) {
            add_point(&in, time, model_leaf(query, series, time), false);
        }
    }
    return model_function(&query->subquery, &in, last);
}

static bool is_per_series(const struct query *query)
{
    return query->aggregation == BY_SERIES || query->aggregation == BY_TOP_TWO;
}

/* Computes the value of each series or group at one step. */
static void model_step(const struct query *query, int now, double expected[SERIES])
{
    static const enum function statistics[] = {SELECTOR, SUM, AVG, MIN, MAX, COUNT, STDVAR, MEDIAN};

    double values[SERIES];
    for (int i = 0; i < SERIES; i++) {
        values[i] = model_series(query, i, now);
    }
    for (int i = 0; i < SERIES; i++) {
        double group[SERIES];
        int count = 0;
        int better = 0;
        for (int other = i % GROUPS; other < SERIES; other += GROUPS) {
            group[count] = values[other];
            count += !sample_is_staleness_marker(values[other]);
            better += values[other] > values[i] || (values[other] >= values[i] && other < i);
        }
        if (is_per_series(query)) {
            expected[i] = query->aggregation == BY_TOP_TWO && better >= 2 ? NONE : values[i];
        } else {
            expected[i] = i < GROUPS && count > 0
                              ? model_statistic(statistics[query->aggregation], group, count)
                              : NONE;
        }
    }
}

static double result_at(const struct metric_eval_result *result, struct bytes name, int number,
                        int now)
{
    for (size_t i = 0; i < result->count; i++) {
        const struct metric_eval_series *series = &result->series[i];
        for (size_t at = 0;
             labels_get(series->labels, name).data[0] == '0' + number && at < series->count; at++) {
            if (series->points[at].time == now * SECOND) {
                return series->points[at].value;
            }
        }
    }
    return NONE;
}

static void check_result(const struct query *query, const char *text,
                         struct metric_eval_step_times grid,
                         const struct metric_eval_result *result)
{
    const struct bytes name = bytes_of_str(is_per_series(query) ? "A" : "g");
    for (int64_t time = grid.start; time <= grid.end; time += grid.step) {
        double expected[SERIES];
        const int now = (int)(time / SECOND);
        model_step(query, now, expected);
        for (int i = 0; i < SERIES; i++) {
            const double value = result_at(result, name, i, now);
            if (sample_to_bits(value) != sample_to_bits(expected[i]) &&
                !(fabs(value - expected[i]) <= 1e-9 * (1 + fabs(value)))) {
                fail_msg("%s at %d s: %d is %g, not %g", text, now, i, value, expected[i]);
            }
        }
    }
}

/* Each series is read by the coordinator or by one of the other nodes. */
static struct metric_evaluation *read_on_nodes(const char *text, struct metric_eval_step_times grid,
                                               struct rnd *rnd)
{
    struct metric_evaluation *nodes[NODES];
    for (int i = 0; i < NODES; i++) {
        nodes[i] = planned(text, grid, 4 * (size_t)MEMORY);
    }
    for (int i = 0; i < SERIES; i++) {
        struct metric_evaluation *node = nodes[below(rnd, NODES)];
        for (size_t leaf = 0; metric_eval_get_leaf(node, leaf) != NULL; leaf++) {
            struct array_cursor all = array_cursor_of(&stored[i], 1, 1 + (size_t)below(rnd, 50));
            assert_int_equal(metric_eval_read_series(node, leaf, &all.cursor, NULL, &note), ERR_OK);
        }
    }
    for (int i = 1; i < NODES; i++) {
        assert_int_equal(
            transfer_partial_result(nodes[i], nodes[0], 1 + (size_t)below(rnd, 500), &note),
            ERR_OK);
        metric_eval_free(nodes[i]);
    }
    return nodes[0];
}

static void series_on_several_nodes_give_what_a_model_computes(void **state)
{
    (void)state;
    struct rnd rnd;
    struct buf text;
    rnd_init(&rnd, 1);
    buf_init(&text, 1024);
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; round % 10 == 0 && i < SERIES; i++) {
            make_series(&rnd, i);
        }
        const struct query query = random_query(&rnd);
        struct metric_eval_step_times grid = {.start = below(&rnd, SECONDS) * SECOND};
        grid.step = (1 + below(&rnd, 60)) * SECOND;
        grid.end =
            grid.start + below(&rnd, query.subquery.function == SELECTOR ? 40 : 8) * grid.step;
        buf_clear(&text);
        print_query(&query, round % 4 == 0, &text);
        struct metric_evaluation *evaluation = read_on_nodes((char *)text.data, grid, &rnd);
        struct metric_eval_result result;
        assert_int_equal(compute(evaluation, &result), ERR_OK);
        check_result(&query, (char *)text.data, grid, &result);
        metric_eval_free(evaluation);
        arena_reset(&arena);
    }
    buf_done(&text);
}

/* ---- large inputs ---------------------------------------------------------------------------- */

/* Generates counters that rise by 1 per second. They have the labels g (the series' number modulo
 * 10) and i. */
struct counters {
    struct series_cursor cursor;
    uint32_t count;
    int64_t interval;
    int64_t end;
    uint32_t names; /* the number of metric names, besides the first, among which they alternate */
    uint32_t failing; /* if not 0, this series cannot be read */
    uint32_t number;
    int64_t time;
    uint8_t labels[22];
    int64_t times[256];
    double values[256];
};

static enum err next_counter(struct series_cursor *cursor, struct bytes *ret_labels)
{
    struct counters *self = CONTAINER_OF(cursor, struct counters, cursor);
    const uint32_t instance = self->number / (self->names + 1);
    bytes_copy(self->labels, BYTES_LITERAL("\10__name__\1m\1g\1_\1i\4"));
    self->labels[10] += (uint8_t)(self->number % (self->names + 1));
    self->labels[14] = (uint8_t)('0' + instance % 10);
    put_u32_be(self->labels + 18, instance);
    self->time = 0;
    *ret_labels = bytes_of(self->labels, self->number++ < self->count ? sizeof(self->labels) : 0);
    return ERR_OK;
}

static enum err next_counter_samples(struct series_cursor *cursor, struct sample_run *ret_run)
{
    struct counters *self = CONTAINER_OF(cursor, struct counters, cursor);
    if (self->number == self->failing) {
        return err_note_set(&cursor->note, ERR_CORRUPT, "a bad checksum");
    }
    size_t count = 0;
    for (; count < COUNT_OF(self->times) && self->time <= self->end; self->time += self->interval) {
        self->times[count] = self->time;
        self->values[count++] = (double)self->time / 1e9;
    }
    *ret_run = (struct sample_run){.times = self->times, .values = self->values, .count = count};
    return ERR_OK;
}

static enum err read_counters(struct metric_evaluation *evaluation, const struct counters *shape,
                              struct progress *progress)
{
    static struct counters counters;
    for (size_t leaf = 0; metric_eval_get_leaf(evaluation, leaf) != NULL; leaf++) {
        counters = *shape;
        counters.cursor = (struct series_cursor){.next_series = next_counter,
                                                 .next_samples = next_counter_samples};
        TRY(metric_eval_read_series(evaluation, leaf, &counters.cursor, progress, &note));
    }
    return ERR_OK;
}

struct large_case {
    const char *query;
    uint32_t series;
    int64_t interval;
    struct metric_eval_step_times grid;
    size_t mebibytes;
    size_t results;
    double value; /* of every point */
};

static void large_inputs_give_complete_results_in_little_memory(void **state)
{
    /* clang-format off */
    static const struct large_case cases[] = {
        {"sum(increase(m[28d]))", 8, 15 * SECOND, {28 * DAY, 28 * DAY, 1}, 5, 1, 8 * 28 * 86400},
        {"sum(rate(m[1d]))", 2, 60 * SECOND, {DAY, 396 * DAY, DAY / 2}, 1, 1, 2},
        {"count_over_time(m[5m])", 3, 60 * SECOND, {DAY, 8 * DAY, 60 * SECOND}, 2, 3, 5},
        {"avg(max_over_time(rate(m[5m])[30d:1m]))", 4, 60 * SECOND, {31 * DAY, 31 * DAY, 1}, 1, 1, 1},
        {"count(m)", 1000000, SECOND, {0, 0, 1}, 1, 1, 1e6},
        {"sum by (g) (abs(m) + 1)", 100000, SECOND, {0, 0, 1}, 1, 10, 1e4},
        {"1 - (absent(m) or vector(0))", 50000, SECOND, {0, 0, 1}, 1, 1, 1},
        {"count_values('v', m)", 50000, SECOND, {0, 0, 1}, 1, 1, 5e4},
        {"topk(3, m)", 50000, SECOND, {0, 0, 1}, 1, 3, 0},
        {"quantile(0.9, m)", 50000, SECOND, {0, 0, 1}, 9, 1, 0},
        {"m + on (i) m", 100000, SECOND, {0, 0, 1}, 96, 100000, 0},
    };
    /* clang-format on */
    (void)state;
    static struct counters counters;
    for (const struct large_case *each = cases; each < cases + COUNT_OF(cases); each++) {
        struct metric_evaluation *node = planned(each->query, each->grid, each->mebibytes * MEMORY);
        struct metric_evaluation *all = planned(each->query, each->grid, each->mebibytes * MEMORY);
        struct metric_eval_result result = {0};
        counters.count = each->series;
        counters.interval = each->interval;
        counters.end = each->grid.end;
        if (read_counters(node, &counters, NULL) != ERR_OK ||
            transfer_partial_result(node, all, 65536, &note) != ERR_OK ||
            compute(all, &result) != ERR_OK) {
            fail_msg("%s: %s", each->query, note.text);
        }
        assert_int_equal(result.count, each->results);
        for (const struct metric_eval_series *series = result.series;
             series < result.series + result.count; series++) {
            assert_int_equal(series->count,
                             (each->grid.end - each->grid.start) / each->grid.step + 1);
            for (size_t at = 0; at < series->count; at++) {
                assert_true(fabs(series->points[at].value - each->value) <= 1e-9 * each->value);
            }
        }
        metric_eval_free(node);
        metric_eval_free(all);
    }
}

/* ---- limits and errors ----------------------------------------------------------------------- */

static const struct metric_eval_step_times ONE_STEP = {SECOND, SECOND, 1};

/* Returns the error of reading the counters, after checking that the evaluation keeps it. */
static enum err error_of_reading(const char *query, const struct counters *counters,
                                 bool is_canceled)
{
    struct metric_evaluation *evaluation = planned(query, ONE_STEP, MEMORY);
    struct metric_eval_result result;
    const enum err err =
        read_counters(evaluation, counters, &(struct progress){.canceled = is_canceled});
    assert_int_equal(compute(evaluation, &result), err);
    metric_eval_free(evaluation);
    return err;
}

static void a_failure_never_leaves_a_shortened_result(void **state)
{
    static const struct counters many = {.count = 100000, .interval = SECOND};
    static const struct counters corrupt = {.count = 3, .interval = SECOND, .failing = 2};
    (void)state;
    assert_int_equal(error_of_reading("m", &many, false), ERR_FULL);
    assert_non_null(strstr(note.text, "memory limit of 1 MiB: select fewer series"));
    assert_int_equal(error_of_reading("m[1m]", &many, false), ERR_FULL);
    assert_int_equal(error_of_reading("sum by (i) (m)", &many, false), ERR_FULL);
    assert_int_equal(error_of_reading("sum(m)", &many, true), ERR_CANCELED);
    assert_int_equal(error_of_reading("sum(m)", &corrupt, false), ERR_CORRUPT);
    assert_string_equal(note.text, "a bad checksum");
}

static void series_that_differ_only_in_a_dropped_name_are_an_error(void **state)
{
    static const struct {
        const char *query;
        enum err err;
    } cases[] = {{"sum(rate({g='0'}[1m]))", ERR_BAD_INPUT},
                 {"sum(-{g='0'})", ERR_BAD_INPUT},
                 {"topk(1, {g='0'} * 2)", ERR_BAD_INPUT},
                 {"count(max_over_time({g='0'}[1m:1s]))", ERR_BAD_INPUT},
                 {"sum({g='0'} > 0)", ERR_OK},
                 {"sum(last_over_time({g='0'}[1m]))", ERR_OK}};

    static const struct counters two = {.count = 2, .interval = SECOND, .end = SECOND, .names = 1};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct metric_evaluation *evaluation = planned(cases[i].query, ONE_STEP, MEMORY);
        struct metric_eval_result result;
        assert_int_equal(read_counters(evaluation, &two, NULL), ERR_OK);
        assert_int_equal(compute(evaluation, &result), cases[i].err);
        metric_eval_free(evaluation);
    }
}

/* Returns the result of an aggregation of values that are each on a node of their own. */
static double aggregate_across_nodes(const char *query, const double *values, size_t count)
{
    static const int64_t time = SECOND;
    struct metric_evaluation *all = planned(query, ONE_STEP, MEMORY);
    for (size_t i = 0; i < count; i++) {
        const uint8_t labels[] = {1, 'i', 1, (uint8_t)i};
        const struct array_series series = {bytes_of(labels, sizeof(labels)),
                                            {.times = &time, .values = &values[i], .count = 1}};
        struct array_cursor one = array_cursor_of(&series, 1, 1);
        struct metric_evaluation *node = planned(query, ONE_STEP, MEMORY);
        assert_int_equal(metric_eval_read_series(node, 0, &one.cursor, NULL, &note), ERR_OK);
        assert_int_equal(transfer_partial_result(node, all, 1, &note), ERR_OK);
        metric_eval_free(node);
    }
    struct metric_eval_result result;
    assert_int_equal(compute(all, &result), ERR_OK);
    const double value = result.series->points->value;
    metric_eval_free(all);
    return value;
}

static void extreme_values_are_merged_as_in_prometheus(void **state)
{
    static const struct {
        const char *query;
        double values[4];
        double result;
    } cases[] = {{"sum(m)", {2, 1e100, 8, -1e100}, 10},
                 {"avg(m)", {1e308, 1e308, 1e308, 1e308}, 1e308},
                 {"sum(m)", {1, HUGE_VAL, 2, 3}, HUGE_VAL},
                 {"avg(m)", {1, HUGE_VAL, -HUGE_VAL, 3}, (double)NAN},
                 {"min(m)", {(double)NAN, 2, 1, (double)NAN}, 1},
                 {"max(m)", {(double)NAN, (double)NAN, (double)NAN, (double)NAN}, (double)NAN},
                 {"count(m)", {(double)NAN, 2, 1, (double)NAN}, 4},
                 {"stddev(m)", {1, HUGE_VAL, 2, 3}, (double)NAN},
                 {"bottomk(1, m)", {(double)NAN, 2, 1, (double)NAN}, 1}};

    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const double value = aggregate_across_nodes(cases[i].query, cases[i].values, 4);
        if (isnan(cases[i].result) ? !isnan(value)
                                   : sample_to_bits(value) != sample_to_bits(cases[i].result)) {
            fail_msg("case %zu, %s, is %g", i, cases[i].query, value);
        }
    }
}

static void a_malformed_partial_result_fails_the_evaluation(void **state)
{
    const struct bytes pieces[] = {
        BYTES_LITERAL("\1\0\0\1\0"),   /* no such leaf */
        BYTES_LITERAL("\0\1a\0\1\0"),  /* no label set */
        BYTES_LITERAL("\0\0\1\1\0"),   /* no such step */
        BYTES_LITERAL("\0\0\0\2\0\0"), /* too many steps */
        BYTES_LITERAL("\0\0\0\1\1"),   /* truncated */
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(pieces); i++) {
        struct metric_evaluation *evaluation = planned("sum(m)", ONE_STEP, MEMORY);
        struct metric_eval_result result;
        assert_int_equal(metric_eval_merge_partial(evaluation, BYTES_LITERAL("\0\0\0\1\0"), &note),
                         ERR_OK);
        assert_int_equal(metric_eval_merge_partial(evaluation, pieces[i], &note), ERR_MISMATCH);
        assert_int_equal(compute(evaluation, &result), ERR_MISMATCH);
        metric_eval_free(evaluation);
    }
}

static void a_leaf_needs_only_the_times_in_its_windows(void **state)
{
    (void)state;
    struct metric_evaluation *evaluation =
        planned("rate(m[2s])", (struct metric_eval_step_times){5 * SECOND, 15 * SECOND, 5 * SECOND},
                MEMORY);
    const struct metric_eval_range_selector *leaf = metric_eval_get_leaf(evaluation, 0);
    for (int64_t from = 0; from < 20; from++) {
        bool is_needed = false;
        for (int64_t to = from; to < 20; to++) {
            is_needed |= to >= 4 && to <= 15 && (to % 5 == 4 || to % 5 == 0);
            assert_int_equal(metric_eval_leaf_needs_times(leaf, from * SECOND, to * SECOND),
                             is_needed);
        }
    }
    metric_eval_free(evaluation);
}

static void print_sum_of_selectors(int count, struct buf *to)
{
    CHECK_OK(buf_printf(to, count == 1 ? "m" : "("));
    if (count > 1) {
        print_sum_of_selectors(count / 2, to);
        CHECK_OK(buf_printf(to, "+"));
        print_sum_of_selectors(count - count / 2, to);
        CHECK_OK(buf_printf(to, ")"));
    }
}

/* Tests the limit METRIC_EVAL_LEAVES_MAX. */
/* Tests the limit METRIC_EVAL_STEPS_MAX. */
/* Tests the limit METRIC_EVAL_SUBQUERY_STEPS_MAX. */
static void selectors_and_steps_have_limits(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text, 4096);
    for (int extra = 0; extra < 2; extra++) {
        const enum err expected = extra == 0 ? ERR_OK : ERR_TOO_LARGE;
        const struct metric_eval_step_times grid = {0, METRIC_EVAL_STEPS_MAX + extra, 1};
        struct metric_evaluation *evaluations[3] = {0};
        assert_int_equal(plan("m", grid, MEMORY, &evaluations[0]), expected);
        buf_clear(&text);
        print_sum_of_selectors(METRIC_EVAL_LEAVES_MAX + extra, &text);
        CHECK_OK(buf_printf(&text, "%c", 0));
        assert_int_equal(plan((char *)text.data, ONE_STEP, MEMORY, &evaluations[1]), expected);
        buf_clear(&text);
        CHECK_OK(buf_printf(&text, "rate(m[%ds:1s])%c", METRIC_EVAL_SUBQUERY_STEPS_MAX + extra, 0));
        assert_int_equal(plan((char *)text.data, ONE_STEP, MEMORY, &evaluations[2]), expected);
        for (size_t i = 0; i < COUNT_OF(evaluations); i++) {
            metric_eval_free(evaluations[i]);
        }
    }
    buf_done(&text);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(series_on_several_nodes_give_what_a_model_computes),
        TEST(large_inputs_give_complete_results_in_little_memory),
        TEST(a_failure_never_leaves_a_shortened_result),
        TEST(series_that_differ_only_in_a_dropped_name_are_an_error),
        TEST(extreme_values_are_merged_as_in_prometheus),
        TEST(a_malformed_partial_result_fails_the_evaluation),
        TEST(a_leaf_needs_only_the_times_in_its_windows),
        TEST(selectors_and_steps_have_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
