/* The evaluator: tables of queries over a few lines and samples, windows against plain loops, and
 * its limits. The scripts of Loki and Prometheus are run by tests/witness/logql_witness.py. */
#include "heap_bytes.h"
#include "lines/labels.h"
#include "lines/sample.h"
#include "logql_rig.h"
#include "rnd/rnd.h"
#include "test.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define COUNT(table) (sizeof(table) / sizeof((table)[0]))
#define SECOND       INT64_C(1000000000)

enum {
    LINES_MAX = 256,
    MEMORY = 1024 * 1024
};

struct row {
    const char *query;
    const char *expected; /* rows end with ';'. Behind a '!', a part of the refusal */
};

static struct arena arena;
static struct buf printed;
static struct logql_rig_line lines[LINES_MAX];
static size_t line_count;

static int begin(void **state)
{
    (void)state;
    arena_init(&arena, 4096, MEMORY);
    buf_init(&printed, MEMORY);
    line_count = 0;
    return 0;
}

static int end(void **state)
{
    (void)state;
    arena_done(&arena);
    buf_done(&printed);
    return 0;
}

static struct bytes kept(struct bytes text)
{
    return bytes_of(arena_dup(&arena, text), text.len);
}

static struct bytes set_of(const char *selector)
{
    struct ql_log_query log;
    assert_int_equal(
        ql_parse_selector(bytes_of_str(selector), QL_DIALECT_PROMQL, &arena, &log, NULL), ERR_OK);
    struct label list[8];
    size_t count = 0;
    for (const struct ql_matcher *m = log.matchers; m != NULL; m = m->next) {
        list[count++] = (struct label){m->name, m->value};
    }
    buf_clear(&printed);
    assert_int_equal(labels_encode(list, count, &printed), ERR_OK);
    return kept(buf_bytes(&printed));
}

static void add(struct bytes labels, int64_t time, struct bytes text)
{
    assert_true(line_count < LINES_MAX);
    lines[line_count++] = (struct logql_rig_line){labels, {.time = time, .text = kept(text)}};
}

/* A line for each word, at 10 s, 20 s and so on; none for "_". */
static void load(const char *selector, const char *text)
{
    struct bytes labels = set_of(selector);
    struct bytes rest = bytes_of_str(text);
    for (int64_t time = 10 * SECOND; rest.len > 0; time += 10 * SECOND) {
        struct bytes word = bytes_of(rest.data, bytes_find(rest, ' '));
        if (!bytes_eq_str(word, "_")) {
            add(labels, time, word);
        }
        rest = bytes_from(rest, word.len + (word.len < rest.len));
    }
}

/* Without the level that every line has. */
static const char *run_query(struct logql_rig rig, const char *query)
{
    rig.lines = lines;
    rig.count = line_count;
    rig.memory_max = MEMORY;
    buf_clear(&printed);
    assert_int_equal(buf_printf(&printed, "!"), ERR_OK);
    bool is_refused = logql_rig_query(&rig, bytes_of_str(query), &printed) != ERR_OK;
    assert_int_equal(buf_printf(&printed, "%c", 0), ERR_OK);
    char *text = (char *)printed.data + !is_refused;
    static const char level[] = ", detected_level=\"unknown\"";
    for (char *at = NULL; (at = strstr(text, level)) != NULL;) {
        memmove(at, at + strlen(level), strlen(at + strlen(level)) + 1);
    }
    for (char *at = text; *at != '\0'; at++) {
        *at = *at == '\n' ? ';' : *at == '"' ? '\'' : *at;
    }
    return text;
}

static void check(const struct row *rows, size_t count, struct logql_rig rig)
{
    for (size_t i = 0; i < 2 * count; i++) {
        const struct row *row = &rows[i / 2];
        rig.is_backward = i % 2 == 1;
        const char *text = run_query(rig, row->query);
        if (row->expected[0] == '!' ? text[0] != '!' || strstr(text, row->expected + 1) == NULL
                                    : strcmp(text, row->expected) != 0) {
            fail_msg("%s gives %s", row->query, text);
        }
    }
}

#define A     "{app=`a`}"
#define V     "{app=`a`} | logfmt | unwrap v"
#define ALL   "count_over_time({app=~`.+`}[20s])"
#define BY(x) "sum by (" x ") (" ALL ")"

/* clang-format off */
static const struct row of_lines[] = {
    {"vector(1) + vector(1)", "{} 20:2 40:2;"},
    {"2 ^ 3 ^ 0 > 1", "scalar 20:1 40:1;"},
    {"vector(1) / 0", "{} 20:NaN 40:NaN;"},
    {"count_over_time(" A "[10s])", "{app='a', az='x'} 20:1 40:1;"},
    {"count_over_time(" A "[10001ms])", "{app='a', az='x'} 20:2 40:2;"},
    {"rate(" A "[20s] offset 20s)", "{app='a', az='x'} 40:0.1;"},
    {"bytes_over_time(" A "[1h])", "{app='a', az='x'} 20:6 40:12;"},
    {"bytes_rate(" A "[20s])", "{app='a', az='x'} 20:0.3 40:0.3;"},
    {"rate(" V "[20s])", "{app='a', az='x'} 20:0.3 40:0.5;"},
    {"rate_counter(" V "[10s])", "{app='a', az='x'} 20:0 40:0;"},
    {"rate_counter(" V "[20s])", "{app='a', az='x'} 20:0.25 40:0.4;"},
    {"stddev_over_time(" V "[20s]) by ()", "{} 20:2 40:3;"},
    {"first_over_time({app=~`.+`} | logfmt | unwrap v [20s]) by (az)", "{az='x'} 20:1 40:2;{az='y'} 40:7;"},
    {"last_over_time({app=~`.+`} | logfmt | unwrap v [20s]) by (az)", "{az='x'} 20:9 40:8;{az='y'} 40:7;"},
    {"absent_over_time({app=`c`, az=~`.`}[20s])", "{app='c'} 20:1;"},
    {BY("az"), "{az='x'} 20:4 40:2;{az='y'} 40:1;"},
    {"max by (v) (max_over_time(" V "[20s]))", "{} 20:5 40:8;"},
    {"avg(" ALL ")", "{} 20:2 40:1.5;"},
    {"count without (app, detected_level) (" ALL ")", "{az='x'} 20:2 40:1;{az='y'} 40:1;"},
    {"stdvar(" ALL ")", "{} 20:0 40:0.25;"},
    {"bottomk(1, " BY("app") ")", "{app='a'} 20:2;{app='c'} 40:1;"},
    {"1 < " BY("az"), "{az='x'} 20:4 40:2;"},
    {BY("az") " > bool 2", "{az='x'} 20:1 40:0;{az='y'} 40:0;"},
    {BY("app") " / on () group_left sum(" ALL ") == 0.5", "{app='a'} 20:0.5;{app='b'} 20:0.5;"},
    {"vector(9) - ignoring (az) group_right " BY("az"), "{az='x'} 20:5 40:7;{az='y'} 40:8;"},
    {BY("app") " * on (app) group_left (az) " BY("app, az") " < 2", "{app='c', az='y'} 40:1;"},
    {"sum(count_over_time({app=`c`}[20s])) or vector(0)", "{} 20:0 40:1;"},
    {BY("app") " unless on (app) count_over_time(" A "[1m])", "{app='b'} 20:2;{app='c'} 40:1;"},
    {BY("app") " and on (app) count_over_time(" A "[1m])", "{app='a'} 20:2 40:2;"},
    {BY("app") " + on () vector(1)", "!use group_left"},
    {"vector(1) + on () " BY("app"), "!on the right side are in the same match group"},
    {BY("app") " + on () group_left (app) vector(1)", "!two matches have the same labels"},
    {"label_replace(" BY("az") ", `to`, `$1-${n}$$$9$`, `az`, `(?P<n>y)`)", "{az='x'} 20:4 40:2;{az='y', to='y-y$$'} 40:1;"},
    {"sum(label_replace(" BY("app") ", `app`, ``, ``, ``))", "{} 20:4 40:3;"},
    {"label_replace(" BY("app") ", `app`, `z`, ``, ``)", "!have the same labels"},
    {"label_replace(vector(1), `a`, ``, ``, `(`)", "!the regular expression of label_replace"},
    {"label_replace(vector(1), ``, ``, ``, ``)", "!must have a non-empty UTF-8 name"},
    {"rate(" A "[290y] offset 290y)", "!offset is too large"},
};

static const struct row of_samples[] = {
    {"c", "{__name__='c'} 45:10;"},
    {"c offset 10s", "{__name__='c'} 45:40;"},
    {"c offset -294s", "{__name__='c'} 45:10;"},
    {"c offset -295s", ""},
    {"c[25s]", "{__name__='c'} 30:40 40:10;"},
    {"timestamp(c) - timestamp(-c) * time()", "{} 45:-1985;"},
    {"increase(c[40s])", "{} 45:40;"},
    {"rate(c[40s])", "{} 45:1;"},
    {"rate(c[10s])", ""},
    {"increase(c[30s] offset 15s)", "{} 45:30;"},
    {"increase(c[1h] offset -1m)", "{} 45:40;"},
    {"irate(d[1m])", "{} 45:0.2;"},
    {"delta(c[20s])", "{} 45:-60;"},
    {"irate(c[1m]) + idelta(c[1m])", "{} 45:-29;"},
    {"changes(c[1m]) * 10 + resets(c[1m])", "{} 45:31;"},
    {"deriv(c[20s])", "{} 45:-3;"},
    {"predict_linear(c[20s] offset 10s, 5)", "{} 45:60;"},
    {"present_over_time(c[1m]) + count_over_time(c[1m])", "{} 45:5;"},
    {"last_over_time(c[1m]) > 1", "{__name__='c'} 45:10;"},
    {"sort(g)", "{__name__='g', i='2'} 45:-1.5;{__name__='g', i='1'} 45:4;{__name__='g', i='3'} 45:NaN;"},
    {"topk(1 + 1, -g)", "{i='2'} 45:1.5;{i='1'} 45:-4;"},
    {"topk(NaN, g)", "!not NaN"},
    {"max(g) + min(g) + group(g)", "{} 45:3.5;"},
    {"quantile(0.75, g)", "{} 45:1.25;"},
    {"quantile(2, g)", "{} 45:+Inf;"},
    {"round(g < 0) + ceil(g) + floor(g) + abs(g) + sgn(g)", "{i='2'} 45:-3.5;"},
    {"round(c / 3, 0.1)", "{} 45:3.3;"},
    {"log10(c) + log2(sqrt(c + 6)) + ln(exp(c - 10))", "{} 45:3;"},
    {"clamp(g, 0, 1)", "{i='1'} 45:1;{i='2'} 45:0;{i='3'} 45:NaN;"},
    {"clamp(g, 1, 0)", ""},
    {"clamp_min(c, 11) + clamp_max(c, 1)", "{} 45:12;"},
    {"c / 0", "{} 45:+Inf;"},
    {"year() + month() + day_of_month() + day_of_week() + hour() + minute()", "{} 45:1976;"},
    {"hour(c * 170000000) * 100 + minute(c * 170000000)", "{} 45:2213;"},
    {"day_of_week(g)", "{i='1'} 45:4;{i='2'} 45:3;{i='3'} 45:NaN;"},
    {"scalar(c) % 4", "scalar 45:2;"},
    {"scalar(g)", "scalar 45:NaN;"},
    {"absent(no{a='1', b='2', b='3'})", "{a='1'} 45:1;"},
    {"absent(c) or absent(-no{a='1'})", "{} 45:1;"},
    {"label_join(g > 0, 'j', '-', 'i', 'no', '__name__')", "{__name__='g', i='1', j='1--g'} 45:4;"},
    {"histogram_quantile(0.125, h)", "{} 45:0.5;"},
    {"histogram_quantile(0.5, h)", "{} 45:2;"},
    {"histogram_quantile(0.99, h)", "{} 45:3;"},
    {"histogram_quantile(0.5, h{le!='+Inf'})", "{} 45:NaN;"},
    {"histogram_quantile(0.5, g)", ""},
};

/* clang-format on */

static void lines_give_what_logql_says(void **state)
{
    (void)state;
    load("{app='a', az='x'}", "v=1 v=5 v=2 v=8");
    load("{app='b', az='x'}", "v=3 v=9");
    load("{app='c', az='y'}", "_ _ v=7");
    check(of_lines, COUNT(of_lines),
          (struct logql_rig){.grid = {20 * SECOND, 59 * SECOND, 20 * SECOND}});
}

static void samples_give_what_promql_says(void **state)
{
    (void)state;
    load("c", "20 30 40 10");
    load("d", "1 2");
    load("d", "_ 3");
    load("g{i='1'}", "4");
    load("g{i='2'}", "-1.5");
    load("g{i='3'}", "NaN");
    load("h{le='1'}", "2");
    load("h{le='3'}", "6");
    load("h{le='+Inf'}", "8");
    struct logql_rig rig = {.dialect = QL_DIALECT_PROMQL, .grid = {45 * SECOND, 45 * SECOND, 0}};
    check(of_samples, COUNT(of_samples), rig);
    rig.grid = (struct metric_eval_step_times){0, SECOND, SECOND};
    check(&(struct row){"c[1m]", "!or an instant query"}, 1, rig);
}

static void subqueries_and_fixed_times_give_what_promql_says(void **state)
{
    static const struct row rows[] = {
        {"sum_over_time(c[15s:5s])", "{} 25:80 45:60;"},
        {"count_over_time(c[1m:])", ""},
        {"count_over_time(vector(1)[3s:10s])", ""},
        {"count_over_time(vector(1)[2m:])", "{} 25:2 45:2;"},
        {"max_over_time(rate(c[20s])[20s : 10s] offset 10s)", "{} 45:1;"},
        {"last_over_time(min_over_time(c[20s:10s])[10s:10s])", "{} 25:20 45:10;"},
        {"quantile_over_time(0.5, (c * 2)[30s:10s])", "{} 25:50 45:60;"},
        {"changes(c[30s:5s]) + resets(c[30s:5s])", "{} 25:1 45:3;"},
        {"absent_over_time(c{a='b'}[20s:10s])", "{} 25:1 45:1;"},
        {"c @ 30", "{__name__='c'} 25:40 45:40;"},
        {"c @ start() - c offset 10s @ end()", "{} 25:-10 45:-10;"},
        {"timestamp(c @ 35 offset 10s)", "{} 25:20 45:20;"},
        {"delta(c[30s] @ 30)", "{} 25:30 45:30;"},
        {"predict_linear(c[30s] @ 30, 0)", "{} 25:35 45:55;"},
        {"sum_over_time((c @ end())[20s:10s] @ -100)", "{} 25:20 45:20;"},
        {"max_over_time(c[60d:1s])", "!at most 5000000 steps"},
        {"max_over_time(label_replace(g, 'i', '', 'i', '.*')[20s:10s])", "!the same labels"},
        {"count_over_time(count_values('v', vector(time()))[1d:1s])", "!memory limit"},
    };
    (void)state;
    load("c", "20 30 40 10");
    load("g{i='1'}", "1");
    load("g{i='2'}", "1");
    struct logql_rig rig = {.dialect = QL_DIALECT_PROMQL,
                            .grid = {25 * SECOND, 45 * SECOND, 20 * SECOND}};
    check(rows, COUNT(rows), rig);
    rig.grid.start = rig.grid.end;
    check(&(struct row){"(-c)[20s:10s]", "{} 30:-40 40:-10;"}, 1, rig);
}

static void count_values_makes_a_label_of_each_value(void **state)
{
    static const struct row rows[] = {
        {"count_values('v', m)", "{v='-0.00000015'} 10:1;{v='2'} 10:2;{v='NaN'} 10:1;"},
        {"count_values by (j) ('v', m > 0)", "{j='a', v='2'} 10:1;{j='b', v='2'} 10:1;"},
        {"count_values('i', m > 0) without (j)", "{i='2'} 10:2;"},
        {"count_values('v', vector(-1.5e21))", "{v='-1500000000000000000000'} 10:1;"},
        {"count_values('v', vector(1e-5) * 1)", "{v='0.00001'} 10:1;"},
        {"count_values('', m)", "!non-empty UTF-8 name"},
    };
    (void)state;
    load("m{i='1', j='a'}", "2");
    load("m{i='2', j='b'}", "2");
    load("m{i='3', j='b'}", "-1.5e-7");
    load("m{i='4', j='b'}", "NaN");
    check(rows, COUNT(rows),
          (struct logql_rig){.dialect = QL_DIALECT_PROMQL, .grid = {10 * SECOND, 10 * SECOND, 0}});
}

static void a_staleness_marker_ends_a_series_and_is_no_sample(void **state)
{
    static const struct row rows[] = {
        {"m", "{__name__='m'} 20:3 50:0.1 60:0.1;"},
        {"timestamp(m)", "{} 20:20 50:50 60:50;"},
        {"absent(m)", "{} 30:1 40:1;"},
        {"last_over_time(m[25s])", "{__name__='m'} 20:3 30:3 40:3 50:0.1 60:0.1;"},
        {"count_over_time(m[1m])", "{} 20:2 30:2 40:2 50:3 60:3;"},
        {"changes(m[1m])", "{} 20:1 30:1 40:1 50:2 60:2;"},
    };
    (void)state;
    uint8_t binary[SAMPLE_BYTES];
    load("m", "1 3");
    add(set_of("m"), 30 * SECOND, sample_encode(sample_from_bits(SAMPLE_STALE_BITS), binary));
    add(set_of("m"), 50 * SECOND, sample_encode(sample_from_bits(SAMPLE_STALE_BITS), binary));
    add(set_of("m"), 50 * SECOND, sample_encode(0.1, binary));
    check(rows, COUNT(rows),
          (struct logql_rig){.dialect = QL_DIALECT_PROMQL,
                             .grid = {20 * SECOND, 60 * SECOND, 10 * SECOND}});
}

static void topk_finds_the_best_wherever_they_are(void **state)
{
    static const struct row rows[] = {
        {"topk(3, +m * 1)", "{i='n'} 10:19;{i='g'} 10:18;{i='t'} 10:17;"},
        {"bottomk(2, m % 10)", "{i='a'} 10:0;{i='k'} 10:0;"},
        {"count(topk(Inf, m)) + count(bottomk(11.9, m))", "{} 10:31;"},
        {"topk(0.5, m) or topk(-1, m)", ""},
    };
    (void)state;
    for (int i = 0; i < 20; i++) {
        char selector[16];
        char value[16];
        (void)snprintf(selector, sizeof(selector), "m{i='%c'}", 'a' + i * 7 % 20);
        (void)snprintf(value, sizeof(value), "%d", i);
        load(selector, value);
    }
    check(rows, COUNT(rows),
          (struct logql_rig){.dialect = QL_DIALECT_PROMQL, .grid = {10 * SECOND, 10 * SECOND, 0}});
}

static void a_huge_value_leaves_no_trace_behind_its_window(void **state)
{
    static const struct row rows[] = {
        {"sum_over_time(m[20s])", "{} 20:+Inf 30:+Inf 40:1e+30 50:3 60:5;"},
        {"sum_over_time(n[1m])", "{} 20:1e+30 30:1 40:1 50:1 60:1;"},
        {"stdvar_over_time(k[1m])", "{} 20:0 30:0 40:0 50:0 60:0;"},
    };
    (void)state;
    load("m", "1 +Inf 1e30 1 2 3");
    load("n", "1e30 1 -1e30");
    load("k", "0.1 0.1 0.1 0.1 0.1 0.1");
    check(rows, COUNT(rows),
          (struct logql_rig){.dialect = QL_DIALECT_PROMQL,
                             .grid = {20 * SECOND, 60 * SECOND, 10 * SECOND}});
}

/* ---- windows against plain loops ------------------------------------------------------------- */

static const char *const windows[] = {
    "count_over_time(", "sum_over_time(",    "min_over_time(",
    "max_over_time(",   "first_over_time(",  "last_over_time(",
    "changes(",         "stdvar_over_time(", "quantile_over_time(0.25, "};

static int by_value(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double compute_naively(size_t window, double *values, size_t count)
{
    double n = (double)count;
    double sum = 0;
    double squares = 0;
    double changes = 0;
    for (size_t i = 0; i < count; i++) {
        sum += values[i];
        squares += values[i] * values[i];
        changes += i > 0 && by_value(&values[i - 1], &values[i]) != 0;
    }
    double first = values[0];
    double last = values[count - 1];
    qsort(values, count, sizeof(*values), by_value);
    const double *below = &values[(count - 1) / 4];
    double quantile =
        count == 1 ? *below : *below + (below[1] - *below) * (double)((count - 1) % 4) / 4;
    const double all[] = {n,       sum,  values[0], values[count - 1],
                          first,   last, changes,   squares / n - sum * sum / n / n,
                          quantile};
    return all[window];
}

/* Times are in seconds here, and index the values; a negative value is none. */
static void check_window(size_t window, const double *values, struct logql_rig rig, int range)
{
    char query[64];
    (void)snprintf(query, sizeof(query), "%sm[%ds]) + 0", windows[window], range);
    const char *text = run_query(rig, query);
    text += *text != '\0' ? strlen("{}") : 0;
    for (int64_t now = rig.grid.start / SECOND; now <= rig.grid.end / SECOND;
         now += rig.grid.step / SECOND) {
        double seen[LINES_MAX];
        size_t count = 0;
        for (int64_t time = now >= range ? now - range + 1 : 0; time <= now; time++) {
            seen[count] = values[time];
            count += values[time] >= 0;
        }
        if (count > 0) {
            char *rest = NULL;
            assert_int_equal(strtol(text, &rest, 10), now);
            assert_true(fabs(strtod(rest + 1, &rest) - compute_naively(window, seen, count)) <
                        1e-9);
            text = rest;
        }
    }
    assert_true(strlen(text) <= 1);
}

static void windows_slide_to_what_plain_loops_find(void **state)
{
    (void)state;
    struct rnd rnd;
    rnd_init(&rnd, 1);
    struct bytes labels = set_of("m");
    for (unsigned round = 0; round < 60; round++) {
        double values[100];
        line_count = 0;
        for (size_t i = 0; i < COUNT(values); i++) {
            size_t time = i * 37 % COUNT(values);
            uint8_t digit = (uint8_t)('0' + rnd_u64(&rnd) % 10);
            values[time] = rnd_u64(&rnd) % (1 + round % 5) == 0 ? digit - '0' : -1;
            if (values[time] >= 0) {
                add(labels, (int64_t)time * SECOND, bytes_of(&digit, 1));
            }
        }
        struct logql_rig rig = {.dialect = QL_DIALECT_PROMQL, .is_backward = round % 2 == 1};
        rig.grid =
            (struct metric_eval_step_times){(int64_t)(rnd_u64(&rnd) % 50) * SECOND, 99 * SECOND,
                                            (int64_t)(1 + rnd_u64(&rnd) % 12) * SECOND};
        int range = (int)(1 + rnd_u64(&rnd) % (round % 3 == 0 ? 120 : 15));
        for (size_t window = 0; window < COUNT(windows); window++) {
            check_window(window, values, rig, range);
        }
    }
}

/* ---- the plan, and limits -------------------------------------------------------------------- */

static enum err plan(const char *query, struct metric_eval_step_times grid,
                     struct metric_evaluation **ret_evaluation)
{
    struct ql_query tree;
    assert_int_equal(ql_parse(bytes_of_str(query), QL_DIALECT_LOGQL, &arena, &tree, NULL), ERR_OK);
    return metric_eval_new(tree.expr, grid, MEMORY, (struct hash_seed){0}, ret_evaluation, NULL);
}

static struct metric_evaluation *planned(const char *query)
{
    struct metric_evaluation *evaluation = NULL;
    assert_int_equal(
        plan(query, (struct metric_eval_step_times){0, 999 * SECOND, SECOND}, &evaluation), ERR_OK);
    return evaluation;
}

static enum err finish(struct metric_evaluation *evaluation, bool is_canceled)
{
    struct progress progress = {.canceled = is_canceled};
    struct metric_eval_result result;
    enum err err = metric_eval_compute_result(evaluation, &progress, &result, NULL);
    assert_true(metric_eval_memory(evaluation) <= MEMORY + 1024);
    metric_eval_free(evaluation);
    return err;
}

static void a_grouping_goes_down_only_where_that_is_exact(void **state)
{
    static const struct {
        const char *query;
        bool is_pushed;
    } rows[] = {
        {"sum by (a) (rate(" A "[1m]))", true},
        {"sum without (a) (sum_over_time(" V "[1m]))", true},
        {"min(min_over_time(" V "[1m]))", true},
        {"max(min_over_time(" V "[1m]))", false},
        {"sum(avg_over_time(" V "[1m]))", false},
        {"sum(rate_counter(" V "[1m]))", false},
        {"sum(rate(" A "[1m]) > 1)", false},
        {"count(rate(" A "[1m]))", false},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        struct metric_evaluation *evaluation = planned(rows[i].query);
        assert_int_equal(metric_eval_get_leaf(evaluation, 0)->grouping != NULL, rows[i].is_pushed);
        assert_null(metric_eval_get_leaf(evaluation, 1));
        metric_eval_free(evaluation);
    }
}

static void invalid_grids_are_rejected(void **state)
{
    (void)state;
    struct metric_evaluation *none = NULL;
    assert_int_equal(plan("1", (struct metric_eval_step_times){1, 0, 1}, &none), ERR_BAD_INPUT);
    assert_int_equal(plan("1", (struct metric_eval_step_times){0, 1, 0}, &none), ERR_BAD_INPUT);
    assert_int_equal(plan("1", (struct metric_eval_step_times){INT64_MIN, INT64_MAX, 1}, &none),
                     ERR_BAD_INPUT);
}

static void what_no_node_would_send_is_refused(void **state)
{
    (void)state;
    struct metric_evaluation *evaluation = planned("rate(" A "[1s]) + rate_counter(" V "[1s])");
    const struct bytes good = set_of("{a='b'}");
    const struct time_slice_aggregate one = {.count = 1};
    assert_int_equal(metric_eval_add_slice_to_leaf(evaluation, 0, good, 1999, &one), ERR_OK);
    assert_int_equal(metric_eval_add_slice_to_leaf(evaluation, 1, good, METRIC_EVAL_OWN_CELL, &one),
                     ERR_OK);

    const enum err errs[] = {
        metric_eval_add_slice_to_leaf(evaluation, 2, good, 1, &one),
        metric_eval_add_slice_to_leaf(evaluation, 0, good, 2000, &one),
        metric_eval_add_slice_to_leaf(evaluation, 0, good, METRIC_EVAL_OWN_CELL, &one),
        metric_eval_add_slice_to_leaf(evaluation, 0, good, 1, &(struct time_slice_aggregate){0}),
        metric_eval_add_slice_to_leaf(evaluation, 1, good, 1, &one),
        metric_eval_add_slice_to_leaf(
            evaluation, 1, good, METRIC_EVAL_OWN_CELL,
            &(struct time_slice_aggregate){.count = 1, .last_time = INT64_MIN}),
        metric_eval_add_slice_to_leaf(evaluation, 0, bytes_of(good.data, good.len - 1), 1, &one),
        metric_eval_add_slice_to_leaf(evaluation, 0, BYTES_LITERAL("\1b\1x\1a\1x"), 1, &one),
    };

    for (size_t i = 0; i < COUNT(errs); i++) {
        assert_int_equal(errs[i], ERR_BAD_INPUT);
    }
    assert_int_equal(finish(evaluation, true), ERR_CANCELED);
}

static enum err put_numbered(struct metric_evaluation *evaluation, uint32_t series, int64_t time)
{
    uint8_t labels[7] = {1, 'a', 4};
    put_u32(labels + 3, series);
    struct time_slice_aggregate cell = {0};
    slice_aggregate_add_value(&cell, time, 1);
    return metric_eval_add_slice_to_leaf(
        evaluation, 0, bytes_of(labels, sizeof(labels)),
        metric_eval_slice_for_aggregate(metric_eval_get_leaf(evaluation, 0), time), &cell);
}

static void the_edges_of_windows_are_exact_to_a_nanosecond(void **state)
{
    (void)state;
    for (int64_t i = 0; i < 49; i++) {
        const int64_t range = 1 + i / 7;
        char query[64];
        (void)snprintf(query, sizeof(query), "count_over_time(" A "[%dns])", (int)range);
        struct metric_evaluation *evaluation = NULL;
        assert_int_equal(
            plan(query, (struct metric_eval_step_times){10, 30, 1 + i % 7}, &evaluation), ERR_OK);
        for (int64_t time = 0; time < 40; time++) {
            if (metric_eval_slice_for_aggregate(metric_eval_get_leaf(evaluation, 0), time) != -1) {
                assert_int_equal(put_numbered(evaluation, 0, time), ERR_OK);
            }
        }
        struct metric_eval_result result;
        assert_int_equal(
            metric_eval_compute_result(evaluation, &(struct progress){0}, &result, NULL), ERR_OK);
        assert_int_equal(result.series->count, 20 / (1 + i % 7) + 1);
        for (size_t at = 0; at < result.series->count; at++) {
            assert_int_equal((int64_t)result.series->points[at].value, range);
        }
        metric_eval_free(evaluation);
    }
}

static void memory_follows_slices_and_has_a_limit(void **state)
{
    (void)state;
    struct metric_evaluation *evaluation = planned("quantile_over_time(0.5, " V "[1h])");
    for (int64_t i = 0; i < 50000; i++) {
        assert_int_equal(put_numbered(evaluation, 0, i * 7 % 1000 * SECOND), ERR_OK);
    }
    assert_int_equal(finish(evaluation, false), ERR_OK);
    for (int is_summed = 0; is_summed < 2; is_summed++) {
        evaluation = planned(is_summed ? "count(rate(" A "[100s]))" : "rate(" A "[100s])");
        uint32_t series = 0;
        while (put_numbered(evaluation, series, 0) == ERR_OK) {
            series++;
        }
        assert_in_range(series, 1000, 10000);
        assert_int_equal(finish(evaluation, false), ERR_FULL);
    }
}

static void rare_lines_in_a_long_range_take_little_memory(void **state)
{
    (void)state;
    struct metric_evaluation *evaluation = planned("count(sum by (a) (rate(" A "[1h])))");
    for (uint32_t series = 0; series < 1000; series++) {
        assert_int_equal(put_numbered(evaluation, series, series * SECOND), ERR_OK);
    }
    assert_int_equal(finish(evaluation, false), ERR_OK);
}

/* ---- many samples ---------------------------------------------------------------------------- */

enum {
    DAY_S = 86400,
    SCRAPE_S = 15,
    DAY_SERIES = 21 /* are to MEMORY as 1,000 are to the 48 MiB of a search */
};

static struct metric_evaluation *planned_for_samples(const char *query,
                                                     struct metric_eval_step_times grid)
{
    struct ql_query tree;
    struct metric_evaluation *evaluation = NULL;
    assert_int_equal(ql_parse(bytes_of_str(query), QL_DIALECT_PROMQL, &arena, &tree, NULL), ERR_OK);
    assert_int_equal(
        metric_eval_new(tree.expr, grid, MEMORY, (struct hash_seed){0}, &evaluation, NULL), ERR_OK);
    return evaluation;
}

static enum err put_sample(struct metric_evaluation *evaluation, uint8_t series, int64_t time,
                           double value)
{
    const uint8_t labels[] = {1, 'a', 1, series};
    struct time_slice_aggregate cell = {0};
    slice_aggregate_add_value(&cell, time, value);
    return metric_eval_add_slice_to_leaf(evaluation, 0, bytes_of(labels, sizeof(labels)),
                                         METRIC_EVAL_OWN_CELL, &cell);
}

/* Hours come the newest first, that one backward. Scrapes are up to 9 ms late, and each counter
 * rises by 1,000 a second. */
static void put_a_day(struct metric_evaluation *evaluation)
{
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (int64_t hour = 23; hour >= 0; hour--) {
        for (int64_t second = 0; second < 3600; second += SCRAPE_S) {
            int64_t due = hour * 3600 + (hour == 23 ? 3600 - SCRAPE_S - second : second);
            for (uint8_t series = 0; series < (uint8_t)DAY_SERIES; series++) {
                int64_t ms = due * 1000 + (int64_t)rnd_range(&rnd, 1, 9);
                assert_int_equal(put_sample(evaluation, series, ms * 1000000, (double)ms + 1e9),
                                 ERR_OK);
            }
        }
    }
}

static void a_day_of_counters_takes_three_bytes_for_a_sample(void **state)
{
    static const struct {
        const char *query;
        int64_t start_s;
        double value;
    } rows[] = {{"avg(rate(x[5m]))", 300, 1000}, {"avg(increase(x[1d]))", DAY_S, 1000.0 * DAY_S}};

    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        const struct metric_eval_step_times grid = {rows[i].start_s * SECOND, DAY_S * SECOND,
                                                    60 * SECOND};
        struct metric_evaluation *evaluation = planned_for_samples(rows[i].query, grid);
        const size_t before = heap_bytes();
        put_a_day(evaluation);
        assert_in_range(metric_eval_memory(evaluation), 0, 3 * DAY_SERIES * DAY_S / SCRAPE_S);
        struct metric_eval_result result;
        assert_int_equal(
            metric_eval_compute_result(evaluation, &(struct progress){0}, &result, NULL), ERR_OK);
        assert_in_range(heap_bytes() - before, 0, MEMORY / 2);
        assert_int_equal(result.series->count, (DAY_S - rows[i].start_s) / 60 + 1);
        for (size_t at = 0; at < result.series->count; at++) {
            assert_true(fabs(result.series->points[at].value / rows[i].value - 1) < 1e-12);
        }
        metric_eval_free(evaluation);
    }
}

static void samples_come_back_bit_for_bit_from_any_order(void **state)
{
    static const double values[] = {0,      -0.0,    0x1p53 - 1, 1 - 0x1p53, 0x1p53 - 1, 0.1, 7,
                                    0x1p53, -0x1p63, 5e-324,     INFINITY,   NAN,        -3};
    const int64_t apart = INT64_C(300000000000500000); /* every other is no whole ms */
    (void)state;
    struct metric_evaluation *evaluation =
        planned_for_samples("x[200y]", (struct metric_eval_step_times){13 * apart, 13 * apart, 1});
    for (size_t i = 0; i < 2 * COUNT(values); i++) {
        size_t at = i * 5 % COUNT(values);
        assert_int_equal(put_sample(evaluation, 0, (int64_t)at * apart, values[at]), ERR_OK);
    }
    struct metric_eval_result result;
    assert_int_equal(metric_eval_compute_result(evaluation, &(struct progress){0}, &result, NULL),
                     ERR_OK);
    assert_int_equal(result.series->count, COUNT(values));
    for (size_t at = 0; at < COUNT(values); at++) {
        assert_int_equal(result.series->points[at].time, (int64_t)at * apart);
        assert_memory_equal(&result.series->points[at].value, &values[at], sizeof(double));
    }
    metric_eval_free(evaluation);
}

static void too_many_samples_fail_the_evaluation(void **state)
{
    (void)state;
    const struct metric_eval_step_times grid = {(DAY_S - 1) * SECOND, DAY_S * SECOND, SECOND};
    struct metric_evaluation *evaluation = planned_for_samples("rate(x[1d])", grid);
    int64_t count = 0;
    while (put_sample(evaluation, 0, count, 0.5) == ERR_OK) {
        count++;
    }
    assert_in_range(count, MEMORY / 32, MEMORY / 16);
    assert_int_equal(finish(evaluation, false), ERR_FULL);
}

static void numbers_are_short_and_read_back_the_same(void **state)
{
    static const char *const texts[] = {"0",     "-0",  "-17", "0.1", "1000000000000000000",
                                        "1e+21", "NaN", "+Inf"};
    (void)state;
    for (size_t i = 0; i < COUNT(texts); i++) {
        char digits[METRIC_EVAL_NUMBER_MAX];
        struct bytes text = metric_eval_format_number(strtod(texts[i], NULL), digits);
        if (!bytes_eq_str(text, texts[i])) {
            fail_msg("%s is %.*s", texts[i], BYTES_PRINT(text));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(lines_give_what_logql_says, begin, end),
        cmocka_unit_test_setup_teardown(samples_give_what_promql_says, begin, end),
        cmocka_unit_test_setup_teardown(subqueries_and_fixed_times_give_what_promql_says, begin,
                                        end),
        cmocka_unit_test_setup_teardown(count_values_makes_a_label_of_each_value, begin, end),
        cmocka_unit_test_setup_teardown(a_staleness_marker_ends_a_series_and_is_no_sample, begin,
                                        end),
        cmocka_unit_test_setup_teardown(topk_finds_the_best_wherever_they_are, begin, end),
        cmocka_unit_test_setup_teardown(a_huge_value_leaves_no_trace_behind_its_window, begin, end),
        cmocka_unit_test_setup_teardown(windows_slide_to_what_plain_loops_find, begin, end),
        cmocka_unit_test_setup_teardown(a_grouping_goes_down_only_where_that_is_exact, begin, end),
        cmocka_unit_test_setup_teardown(invalid_grids_are_rejected, begin, end),
        cmocka_unit_test_setup_teardown(what_no_node_would_send_is_refused, begin, end),
        cmocka_unit_test_setup_teardown(the_edges_of_windows_are_exact_to_a_nanosecond, begin, end),
        cmocka_unit_test_setup_teardown(memory_follows_slices_and_has_a_limit, begin, end),
        cmocka_unit_test_setup_teardown(rare_lines_in_a_long_range_take_little_memory, begin, end),
        cmocka_unit_test_setup_teardown(a_day_of_counters_takes_three_bytes_for_a_sample, begin,
                                        end),
        cmocka_unit_test_setup_teardown(samples_come_back_bit_for_bit_from_any_order, begin, end),
        cmocka_unit_test_setup_teardown(too_many_samples_fail_the_evaluation, begin, end),
        cmocka_unit_test(numbers_are_short_and_read_back_the_same),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
