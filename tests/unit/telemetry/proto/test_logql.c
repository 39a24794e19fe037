/* The parser of LogQL and PromQL: trees, refusals, limits, numbers. */
#include "logql_promql_parser/ql_expr.h"
#include "test.h"

#include <math.h>

#define COUNT(table) (sizeof(table) / sizeof((table)[0]))
#define SAY(...)     assert_int_equal(buf_printf(&printed, __VA_ARGS__), ERR_OK)

struct row {
    const char *query;
    const char *expected;
};

static struct buf printed;
static const char *const compares[] = {"=", "!=", "=~", "!~", ">", ">=", "<", "<="};
static const char *const units[] = {"", "n", "s", "B", "ip"};

static void print_matchers(const struct ql_matcher *m, bool has_values)
{
    for (; m != NULL; m = m->next) {
        SAY("%.*s", BYTES_PRINT(m->name));
        if (has_values && !m->is_bare) {
            SAY("%s%.*s", compares[m->op], BYTES_PRINT(m->value));
        }
        SAY("%s", m->next != NULL ? "," : "");
    }
}

static void print_cond(const struct logql_label_filter *c)
{
    if (c->left != NULL) {
        SAY("(");
        print_cond(c->left);
        SAY("%s", c->is_or ? " or " : " and ");
        print_cond(c->right);
        SAY(")");
    } else if (c->unit == QL_TEXT || c->unit == QL_IP) {
        SAY("%.*s%s%s'%.*s'", BYTES_PRINT(c->name), compares[c->op], units[c->unit],
            BYTES_PRINT(c->text));
    } else {
        SAY("%.*s%s%g%s", BYTES_PRINT(c->name), compares[c->op], c->number, units[c->unit]);
    }
}

static void print_log(const struct ql_log_query *log)
{
    static const char *const kinds[] = {"has",     "re",     "fits",   "json", "logfmt",
                                        "pattern", "regexp", "unpack", "if",   "line",
                                        "label",   "plain",  "drop",   "keep", "unwrap"};
    SAY("{");
    print_matchers(log->matchers, true);
    SAY("}");
    for (const struct logql_stage *s = log->stages; s != NULL; s = s->next) {
        SAY(" %s%s%s%s%s:", s->is_negated ? "!" : "", kinds[s->kind], s->is_strict ? "+strict" : "",
            s->keeps_empty ? "+empty" : "", units[s->unit]);
        if (s->text.len > 0) {
            SAY("%.*s", BYTES_PRINT(s->text));
        }
        for (const struct ql_line_filter_alternative *o = s->operands; o != NULL; o = o->next) {
            SAY("%s'%.*s'", o->is_ip ? "ip" : "", BYTES_PRINT(o->text));
        }
        for (const struct logql_assignment *a = s->assigns; a != NULL; a = a->next) {
            SAY("%.*s%s%.*s;", BYTES_PRINT(a->name), a->is_rename ? "<" : "=",
                BYTES_PRINT(a->text));
        }
        if (s->cond != NULL) {
            print_cond(s->cond);
        }
        print_matchers(s->matchers, true);
    }
}

/* Which function it is, the evaluator's tests show. */
static void print_expr(const struct ql_expr *e)
{
    static const char *const signs[] = {"or", "and", "unless", "==", "!=", ">", ">=", "<",     "<=",
                                        "</", ">/",  "+",      "-",  "*",  "/", "%",  "atan2", "^"};
    static const char *const kinds[] = {"", "window", "fold", "", "call"};
    if (e->kind == QL_LITERAL) {
        SAY("%g", e->number);
        return;
    }
    SAY("(%s%s", e->kind == QL_BINARY ? signs[e->binary] : kinds[e->kind], e->is_bool ? "?" : "");
    if (e->grouping != NULL && (e->kind != QL_BINARY || e->grouping->names != NULL)) {
        SAY(" %s:", e->grouping->is_without ? "without" : "by");
        print_matchers(e->grouping->names, false);
    }
    if (e->many != QL_MANY_NONE) {
        SAY(" %s:", e->many == QL_MANY_LEFT ? "left" : "right");
        print_matchers(e->included, false);
    }
    const struct ql_expr *children[] = {e->input, e->right, e->parameters[0], e->parameters[1]};
    for (size_t i = 0; i < COUNT(children); i++) {
        if (children[i] != NULL) {
            SAY(" ");
            print_expr(children[i]);
        }
    }
    for (const struct ql_line_filter_alternative *o = e->texts; o != NULL; o = o->next) {
        SAY(" '%.*s'", BYTES_PRINT(o->text));
    }
    if (e->kind == QL_RANGE) {
        SAY(" %g@%g ", (double)e->range / 1e9, (double)e->offset / 1e9);
        print_log(&e->log);
    }
    SAY(")");
}

/* The tree or the note is in `said`. */
static enum err parse(struct bytes text, enum ql_dialect dialect, size_t memory)
{
    struct arena arena;
    struct err_note note = {{0}};
    struct ql_query query;
    arena_init(&arena, 4096, memory);
    buf_clear(&printed);
    enum err err = ql_parse(text, dialect, &arena, &query, &note);
    if (err != ERR_OK) {
        SAY("%s", note.text);
    } else if (query.log != NULL) {
        print_log(query.log);
    } else {
        print_expr(query.expr);
    }
    SAY("%c", 0);
    arena_done(&arena);
    return err;
}

static void check_trees(const struct row *rows, size_t count, enum ql_dialect dialect)
{
    for (size_t i = 0; i < count; i++) {
        struct bytes text = bytes_of_str(rows[i].query);
        enum err err = ERR_TOO_LARGE;
        for (size_t memory = 16; err == ERR_TOO_LARGE; memory += 16) {
            err = parse(text, dialect, memory);
        }
        assert_string_equal((const char *)printed.data, rows[i].expected);
        for (size_t len = 0; len < text.len; len++) {
            err = parse(bytes_of(text.data, len), dialect, 1 << 20);
            assert_true(err == ERR_OK || err == ERR_BAD_INPUT);
        }
    }
}

static void check_refusals(const struct row *rows, size_t count, enum ql_dialect dialect)
{
    for (size_t i = 0; i < count; i++) {
        enum err err = parse(bytes_of_str(rows[i].query), dialect, 1 << 20);
        if (err != ERR_BAD_INPUT || strstr((const char *)printed.data, rows[i].expected) == NULL) {
            fail_msg("%s: %s", rows[i].query, (const char *)printed.data);
        }
    }
}

/* clang-format off */
static const struct row trees_of_lines[] = {
    {"{a=\"1\", b!=`\\d`,c=~\"\\\\.\\x41\\101\\u00e9\\\"\",d!~\"\"}", "{a=1,b!=\\d,c=~\\.AA\xc3\xa9\",d!~}"},
    {"# all\n(({a=\"#\"} # of it\n |= \"x\"))", "{a=#} has:'x'"},
    {"{a=``} |= `x` or ip(`::1`) != `y` or `z` |~ `r` !~ `s` |> `<_>` !> `p`",
     "{a=} has:'x'ip'::1' !has:'y''z' re:'r' !re:'s' fits:'<_>' !fits:'p'"},
    {"{a=``} | json | JSON a, b=`c.d` != `x` | unpack", "{a=} json: json:a=a;b=c.d; !has:'x' unpack:"},
    {"{a=``} | logfmt --keep-empty --strict a | logfmt", "{a=} logfmt+strict+empty:a=a; logfmt:"},
    {"{a=``} | pattern `<a>` | regexp `r` | decolorize", "{a=} pattern:<a> regexp:r plain:"},
    {"{a=``} | line_format `t` | label_format a=b, c=`t`", "{a=} line:t label:a<b;c=t;"},
    {"{a=``} | drop a, b=~`x` | keep c", "{a=} drop:a,b=~x keep:c"},
    {"{a=``} | a>1m30s | b<=1.5KiB | c==-2e3 | d=1d | e!=ip(`::`) | f>-5ms | rate=`x`",
     "{a=} if:a>90s if:b<=1536B if:c=-2000n if:d=86400s if:e!=ip'::' if:f>-0.005s if:rate='x'"},
    {"{a=``,} | a>20kb", "{a=} if:a>20000B"},
    {"{a=``} | a=1 or b=2 and c=3", "{a=} if:(a=1n or (b=2n and c=3n))"},
    {"{a=``} | a=1 and b=2 or c=3", "{a=} if:((a=1n and b=2n) or c=3n)"},
    {"{a=``} | a=1, b=2 or c=3", "{a=} if:(a=1n and (b=2n or c=3n))"},
    {"{a=``} | (a=1 or b=2) c=3", "{a=} if:((a=1n or b=2n) and c=3n)"},
    {"{a=``} | a=1 or b=2 or c=3 or d=4", "{a=} if:((a=1n or b=2n) or (c=3n or d=4n))"},
    {"rate({a=``} |= `x` [5m])", "(window 300@0 {a=} has:'x')"},
    {"rate({a=``}[1h] offset -1w |= `x`)", "(window 3600@-604800 {a=} has:'x')"},
    {"rate((({a=``} | unwrap bytes(bytes) | b=``)[1s] offset 1s))", "(window 1@1 {a=} unwrapB:bytes if:b='')"},
    {"quantile_over_time(.5, {a=``} | unwrap duration [1s]) by (a, b)", "(window by:a,b 0.5 1@0 {a=} unwrapn:duration)"},
    {"SUM BY (a) (vector(1)) / topk(2, vector(1)) without ()", "(/ (fold by:a (call 1)) (fold without: (call 1) 2))"},
    {"label_replace(vector(1), `a`, `b`, `c`, `d`)", "(call (call 1) 'a' 'b' 'c' 'd')"},
    {"1 - 2 - 3 * 4 % 5 ^ 6 ^ 7", "(- (- 1 2) (% (* 3 4) (^ 5 (^ 6 7))))"},
    {"-2^2 > 1--1e+1", "(>? (^ (call 2) 2) (- 1 (call 10)))"},
    {"vector(1) or vector(2) unless vector(3) < 4", "(or (call 1) (unless (call 2) (< (call 3) 4)))"},
    {"vector(1) > bool ignoring (a) group_right (b) vector(2)", "(>? without:a right:b (call 1) (call 2))"},
};

static const struct row trees_of_samples[] = {
    {"job:up:sum", "(window 300@0 {__name__=job:up:sum})"},
    {"up{a='b',}[90] offset 1m", "(window 90@60 {__name__=up,a=b})"},
    {"{'a.b', \"c.d\"='e'}", "(window 300@0 {__name__=a.b,c.d=e})"},
    {"sum + rate", "(+ (window 300@0 {__name__=sum}) (window 300@0 {__name__=rate}))"},
    {"-2^-2 * +Inf - 1m", "(- (* (call (^ 2 (call 2))) inf) 60)"},
    {"predict_linear((a[1m]), 2*3)", "(window (* 2 3) 60@0 {__name__=a})"},
    {"round(vector(time())) / on(a) group_left round(vector(1), 2)",
     "(/ by:a left: (call (call (call))) (call (call 1) 2))"},
    {"label_join(vector(1), 'a', 'b', 'c', 'd')", "(call (call 1) 'a' 'b' 'c' 'd')"},
};

static const struct row wrong_lines[] = {
    {"", "line 1, col 1: expected a selector"},
    {"{}", "needs a matcher"},
    {"{a=\"\xc3\xa9\"\n  b}", "line 2, col 3: expected , or }, found b"},
    {"{a=\"\xc3\xa9\" b}", "col 8"},
    {"{a=\"\xc3\"}", "invalid UTF-8"},
    {"{a=\"b}", "col 4: this string has no closing \""},
    {"{a=~\"\\d\"}", "col 6: invalid escape"},
    {"{a=\"\\ud800\"}", "invalid escape"},
    {"{a=\"\\777\"}", "invalid escape"},
    {"{a=b}", "expected a string in quotes, found b"},
    {"{a}", "expected =, !="},
    {"{a=``} \x1b", "found a control character"},
    {"{a=``} | jsno", "did you mean json?"},
    {"{a=``} | logfmt --lax", "--strict or --keep-empty"},
    {"{a=``} | a > `1`", "expected a number"},
    {"{a=``} | a == `1`", "expected a number"},
    {"{a=``} | a =~ 1", "expected a string"},
    {"{a=``} |~ ip(`::`)", "ip() can only be used with"},
    {"{a=``} | label_format a=b, a=c", "does not already set"},
    {"{a=``} | unwrap a", "need a function"},
    {"{a=``}[5m]", "need a function"},
    {"sum({a=``})", "a function like rate() around"},
    {"rate({a=``})", "a range like [5m], found )"},
    {"rate({a=``}[5])", "a duration like 5m"},
    {"rate({a=``}[0s])", "longer than 0"},
    {"rate({a=``} | json [5m] | json)", "expected ), found |"},
    {"rate({a=``} | unwrap a | json [5m])", "only label filters"},
    {"rate({a=``} | unwrap size(a) [5m])", "bytes, duration or"},
    {"rate({a=``}[5m]) by (a)", "rate does not support grouping"},
    {"count_over_time({a=``} | unwrap a [5m])", "remove unwrap"},
    {"max_over_time({a=``}[5m])", "add | unwrap"},
    {"count_overtime({a=``}[5m])", "the closest match is count_over_time"},
    {"approx_topk(1, vector(1))", "approx_topk is not supported: use topk"},
    {"variants(vector(1)) of ({a=``}[1m])", "variants is not supported"},
    {"topk(1.5, vector(1))", "a whole number"},
    {"topk(vector(1))", "expected a number, found vector"},
    {"sum(1)", "found a number"},
    {"sum by (a) (vector(1)) by (b)", "found by"},
    {"1 and vector(1)", "series on both sides"},
    {"-vector(1)", "a number after the sign"},
    {"0x10", "a decimal number"},
};

static const struct row wrong_samples[] = {
    {"max_over_time(rate(a[1m])[5m])", "for a subquery, write"},
    {"rate(a[5m:0s])", "step of a subquery must be longer"},
    {"rate(a[5m:x])", "a duration like 5m, found x"},
    {"rate(a[5m][5m:])", "a range needs a function"},
    {"rate(time()[5m:])", "a subquery needs series"},
    {"a[5m:] + 1", "a range needs a function"},
    {"a @ b", "start() or end(), found b"},
    {"a @ 1 @ 2", "found @"},
    {"a @ 1e30", "a duration"},
    {"sum(a) @ 1", "found @"},
    {"count_values(a, b)", "a string in quotes"},
    {"rate(a)", "a selector with a range"},
    {"a[5m] + 1", "col 1: a range needs a function"},
    {"sum(a[5m])", "a range needs a function"},
    {"1 > 2", "needs bool"},
    {"a + bool b", "only be used with comparisons"},
    {"a or on() group_left b", "many-to-many"},
    {"a + on(b) 1", "no labels to match"},
    {"clamp(a, 1)", "one more argument"},
    {"topk(a, b)", "expected a number, found series"},
    {"max_over_time(a[1m]) by (b)", "not support grouping"},
    {"a{b:c='d'}", "the name of a label"},
    {"a |= 'b'", "an operator, or the end"},
};

/* clang-format on */

static void queries_have_their_trees_in_any_arena(void **state)
{
    (void)state;
    check_trees(trees_of_lines, COUNT(trees_of_lines), QL_DIALECT_LOGQL);
    check_trees(trees_of_samples, COUNT(trees_of_samples), QL_DIALECT_PROMQL);
}

static void refusals_say_what_is_wrong_where(void **state)
{
    (void)state;
    check_refusals(wrong_lines, COUNT(wrong_lines), QL_DIALECT_LOGQL);
    check_refusals(wrong_samples, COUNT(wrong_samples), QL_DIALECT_PROMQL);
}

static void what_is_repeated_has_a_limit(void **state)
{
    static const struct {
        const char *head;
        const char *repeated;
        const char *tail;
        size_t times;
        enum err err;
    } rows[] = {
        {"", "1+", "1", 63, ERR_OK},
        {"", "1+", "1", 64, ERR_TOO_LARGE},
        {"", "1^", "1", 30000, ERR_TOO_LARGE},
        {"", "(", "1", 60000, ERR_TOO_LARGE},
        {"", "sum(", "1", 10000, ERR_TOO_LARGE},
        {"{a=``}|", "(", "", 60000, ERR_TOO_LARGE},
        {"{a=``}|", "a=1,", "a=1", 10000, ERR_TOO_LARGE},
        {"{a=``}|", "a=1 or ", "a=1", 9000, ERR_OK},
        {"{a=``}", "|json", "", LOGQL_STAGES_MAX, ERR_OK},
        {"{a=``}", "|json", "", LOGQL_STAGES_MAX + 1, ERR_TOO_LARGE},
        {"{", "a=``,", "}", QL_LIST_MAX + 1, ERR_TOO_LARGE},
        {"1", " ", "", QL_TEXT_MAX, ERR_TOO_LARGE},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        struct buf text;
        buf_init(&text, 2 * (size_t)QL_TEXT_MAX);
        struct writer to = writer_of(&text);
        write_raw(&to, bytes_of_str(rows[i].head));
        for (size_t n = 0; n < rows[i].times; n++) {
            write_raw(&to, bytes_of_str(rows[i].repeated));
        }
        write_raw(&to, bytes_of_str(rows[i].tail));
        assert_int_equal(parse(buf_bytes(&text), QL_DIALECT_LOGQL, 1 << 24), rows[i].err);
        buf_done(&text);
    }
}

static void a_selector_alone_may_be_empty(void **state)
{
    (void)state;
    struct arena arena;
    struct ql_log_query log;
    arena_init(&arena, 4096, 4096);
    assert_int_equal(ql_parse_selector(BYTES_LITERAL("{ }"), QL_DIALECT_LOGQL, &arena, &log, NULL),
                     ERR_OK);
    assert_null(log.matchers);
    assert_int_equal(
        ql_parse_selector(BYTES_LITERAL("up[5m]"), QL_DIALECT_PROMQL, &arena, &log, NULL),
        ERR_BAD_INPUT);
    arena_done(&arena);
}

static void values_are_read_as_go_writes_them(void **state)
{
    /* clang-format off */
    static const struct {
        enum ql_value_unit unit;
        const char *text;
        double number;
    } good[] = {
        {QL_NUMBER, "0.3", 0.3}, {QL_NUMBER, "-.5", -0.5}, {QL_NUMBER, "+5.", 5},
        {QL_NUMBER, "1.5E-3", 1.5e-3}, {QL_NUMBER, "0.30000000000000004", 0.1 + 0.2},
        {QL_NUMBER, "-Inf", -HUGE_VAL}, {QL_NUMBER, "NaN", (double)NAN},
        {QL_DURATION, "0", 0}, {QL_DURATION, "1m30.5s", 90.5}, {QL_DURATION, "-1.5h", -5400},
        {QL_DURATION, "250\xc2\xb5s", 250e-6}, {QL_DURATION, "1.9ns", 1e-9},
        {QL_BYTES, "1.5 kB", 1500}, {QL_BYTES, "2kib", 2048}, {QL_BYTES, "1.5B", 1},
        {QL_BYTES, "2,048", 2048}, {QL_BYTES, "1Gi", 1 << 30},
    }, bad[] = {
        {QL_NUMBER, "", 0}, {QL_NUMBER, ".", 0}, {QL_NUMBER, "1e", 0}, {QL_NUMBER, " 1", 0},
        {QL_NUMBER, "1e999", 0}, {QL_NUMBER, "0x10", 0}, {QL_NUMBER, "--1", 0},
        {QL_DURATION, "", 0}, {QL_DURATION, "5", 0}, {QL_DURATION, "1d", 0},
        {QL_DURATION, "s", 0}, {QL_DURATION, "3000000h", 0}, {QL_DURATION, "1sec", 0},
        {QL_BYTES, "", 0}, {QL_BYTES, "kB", 0}, {QL_BYTES, "1XB", 0}, {QL_BYTES, "-1", 0},
        {QL_BYTES, "16EiB", 0},
    };

    /* clang-format on */
    (void)state;
    double number = 0;
    for (size_t i = 0; i < COUNT(good); i++) {
        assert_true(ql_read_number(bytes_of_str(good[i].text), good[i].unit, &number));
        assert_memory_equal(&number, &good[i].number, sizeof(number));
    }
    for (size_t i = 0; i < COUNT(bad); i++) {
        assert_false(ql_read_number(bytes_of_str(bad[i].text), bad[i].unit, &number));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(queries_have_their_trees_in_any_arena),
        cmocka_unit_test(refusals_say_what_is_wrong_where),
        cmocka_unit_test(what_is_repeated_has_a_limit),
        cmocka_unit_test(a_selector_alone_may_be_empty),
        cmocka_unit_test(values_are_read_as_go_writes_them),
    };
    buf_init(&printed, 1 << 20);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    buf_done(&printed);
    return failed;
}
