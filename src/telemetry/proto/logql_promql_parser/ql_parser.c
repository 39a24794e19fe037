/* Parses and type-checks metric queries, and contains the parser's entry points. */
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/text.h"

#define LOOK_BACK_NS (300 * INT64_C(1000000000))
/* the default step of a subquery; Prometheus uses its default evaluation_interval */
#define INTERVAL_NS (60 * INT64_C(1000000000))

/* Flags that describe a query function: the dialects that have it, and how it may be used. */
enum {
    IN_LINES = 1 << LOGQL_OF_LINES,
    IN_SAMPLES = 1 << LOGQL_OF_SAMPLES,
    IN_BOTH = IN_LINES | IN_SAMPLES,
    MAY_UNWRAP = 4,
    MUST_UNWRAP = 8 | MAY_UNWRAP,
    MAY_GROUP = 16, /* a LogQL range function that accepts by/without */
    OF_VALUES = MUST_UNWRAP | MAY_GROUP,
    MAKES_SCALAR = 32
};

/* The query functions. `arguments` has one character per argument: v = vector, r = range, s =
 * scalar, t = string, o = optional scalar, w = optional vector, * = any number of strings. */
static const struct query_function {
    char name[20];
    char arguments[6];
    unsigned flags;
    enum logql_kind kind;
    unsigned op;
} query_functions[] = {
    {"count_over_time", "r", IN_BOTH, LOGQL_WINDOW, LOGQL_WINDOW_COUNT},
    {"rate", "r", IN_LINES | MAY_UNWRAP, LOGQL_WINDOW, LOGQL_WINDOW_SUM_RATE},
    {"bytes_over_time", "r", IN_LINES, LOGQL_WINDOW, LOGQL_WINDOW_BYTES},
    {"bytes_rate", "r", IN_LINES, LOGQL_WINDOW, LOGQL_WINDOW_BYTES_RATE},
    {"rate_counter", "r", IN_LINES | MUST_UNWRAP, LOGQL_WINDOW, LOGQL_WINDOW_RATE},
    {"sum_over_time", "r", IN_BOTH | MUST_UNWRAP, LOGQL_WINDOW, LOGQL_WINDOW_SUM},
    {"avg_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_AVG},
    {"min_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_MIN},
    {"max_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_MAX},
    {"stddev_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_STDDEV},
    {"stdvar_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_STDVAR},
    {"first_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_FIRST},
    {"last_over_time", "r", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_LAST},
    {"quantile_over_time", "sr", IN_BOTH | OF_VALUES, LOGQL_WINDOW, LOGQL_WINDOW_QUANTILE},
    {"absent_over_time", "r", IN_BOTH | MAY_UNWRAP, LOGQL_WINDOW, LOGQL_WINDOW_ABSENT},
    {"present_over_time", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_PRESENT},
    {"rate", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_RATE},
    {"increase", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_INCREASE},
    {"delta", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_DELTA},
    {"irate", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_IRATE},
    {"idelta", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_IDELTA},
    {"deriv", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_DERIV},
    {"predict_linear", "rs", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_PREDICT},
    {"changes", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_CHANGES},
    {"resets", "r", IN_SAMPLES, LOGQL_WINDOW, LOGQL_WINDOW_RESETS},
    {"sum", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_SUM},
    {"avg", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_AVG},
    {"min", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_MIN},
    {"max", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_MAX},
    {"count", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_COUNT},
    {"count_values", "tv", IN_SAMPLES, LOGQL_FOLD, LOGQL_FOLD_COUNT_VALUES},
    {"group", "v", IN_SAMPLES, LOGQL_FOLD, LOGQL_FOLD_GROUP},
    {"stddev", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_STDDEV},
    {"stdvar", "v", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_STDVAR},
    {"quantile", "sv", IN_SAMPLES, LOGQL_FOLD, LOGQL_FOLD_QUANTILE},
    {"topk", "sv", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_TOPK},
    {"bottomk", "sv", IN_BOTH, LOGQL_FOLD, LOGQL_FOLD_BOTTOMK},
    {"abs", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_ABS},
    {"ceil", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_CEIL},
    {"floor", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_FLOOR},
    {"round", "vo", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_ROUND},
    {"sqrt", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_SQRT},
    {"exp", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_EXP},
    {"ln", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_LN},
    {"log2", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_LOG2},
    {"log10", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_LOG10},
    {"sgn", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_SGN},
    {"clamp", "vss", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_CLAMP},
    {"clamp_min", "vs", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_CLAMP_MIN},
    {"clamp_max", "vs", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_CLAMP_MAX},
    {"timestamp", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_TIMESTAMP},
    {"time", "", IN_SAMPLES | MAKES_SCALAR, LOGQL_CALL, LOGQL_CALL_TIME},
    {"vector", "s", IN_BOTH, LOGQL_CALL, LOGQL_CALL_VECTOR},
    {"scalar", "v", IN_SAMPLES | MAKES_SCALAR, LOGQL_CALL, LOGQL_CALL_SCALAR},
    {"absent", "v", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_ABSENT},
    {"histogram_quantile", "sv", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_HISTOGRAM_QUANTILE},
    {"label_replace", "vtttt", IN_BOTH, LOGQL_CALL, LOGQL_CALL_LABEL_REPLACE},
    {"label_join", "vtt*", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_LABEL_JOIN},
    {"sort", "v", IN_BOTH, LOGQL_CALL, LOGQL_CALL_SORT},
    {"sort_desc", "v", IN_BOTH, LOGQL_CALL, LOGQL_CALL_SORT_DESC},
    {"minute", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_MINUTE},
    {"hour", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_HOUR},
    {"day_of_week", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_DAY_OF_WEEK},
    {"day_of_month", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_DAY_OF_MONTH},
    {"month", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_MONTH},
    {"year", "w", IN_SAMPLES, LOGQL_CALL, LOGQL_CALL_YEAR},
};

/* Binary operators and their precedence (higher binds tighter), indexed by enum logql_binary. */
static const struct {
    char sign[7];
    uint8_t binds;
} query_operators[] = {{"or", 1}, {"and", 2}, {"unless", 2}, {"==", 3}, {"!=", 3},
                       {">", 3},  {">=", 3},  {"<", 3},      {"<=", 3}, {"+", 4},
                       {"-", 4},  {"*", 5},   {"/", 5},      {"%", 5},  {"^", 6}};

static const struct logql_grouping by_no_label = {.is_without = false};
static const struct logql_grouping by_all_labels = {.is_without = true};

static struct logql_expr *parse_operations(struct logql_parser *p, unsigned binds);

static struct logql_expr *make_expr(struct logql_parser *p, enum logql_kind kind, unsigned op)
{
    struct logql_expr *expr = LOGQL_MAKE(p, expr);
    *expr = (struct logql_expr){.dialect = p->dialect, .kind = kind, .op = op, .depth = 1};
    expr->log.dialect = p->dialect;
    expr->log.host = p->host;
    return expr;
}

static bool is_raw_range(const struct logql_expr *expr)
{
    return expr->kind == LOGQL_WINDOW && expr->window == LOGQL_WINDOW_RAW;
}

/* Checks that `child` can be an operand of `parent`, updates the parent's depth, and returns
 * `child`. `at` is the child's offset in the query, for error messages. */
static const struct logql_expr *adopt_expr(struct logql_parser *p, struct logql_expr *parent,
                                           const struct logql_expr *child, size_t at)
{
    if (is_raw_range(child)) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a range needs a function like rate() around it here");
    }
    parent->depth = child->depth >= parent->depth ? child->depth + 1 : parent->depth;
    logql_limit_depth(p, parent->depth);
    return child;
}

/* ---- selectors with their ranges ------------------------------------------------------------- */

static int64_t parse_time_span(struct logql_parser *p)
{
    int64_t ns = 0;
    double seconds = 0;
    if (p->dialect == LOGQL_OF_SAMPLES && p->kind == LOGQL_WORD_NUMBER &&
        logql_read_number(p->word, LOGQL_NUMBER, &seconds) && seconds < 9e9) {
        ns = (int64_t)(seconds * 1e3 + 0.5) * 1000000;
    } else if (!logql_read_duration(p->word, true, &ns)) {
        logql_miss(p, "a duration like 5m");
    }
    logql_advance(p);
    return ns;
}

static int64_t parse_range_length(struct logql_parser *p)
{
    size_t at = p->at;
    int64_t ns = parse_time_span(p);
    if (ns == 0) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a range must be longer than 0");
    }
    return ns;
}

/* Parses the argument of the @ modifier: a Unix time in seconds, start() or end(). */
static void parse_pin(struct logql_parser *p, struct logql_expr *expr)
{
    if (logql_sees(p, "start") || logql_sees(p, "end")) {
        expr->pin = logql_sees(p, "start") ? LOGQL_PIN_START : LOGQL_PIN_END;
        logql_advance(p);
        logql_expect(p, "(");
        logql_expect(p, ")");
        return;
    }
    bool is_negative = !logql_takes(p, "+") && logql_takes(p, "-");
    if (p->kind != LOGQL_WORD_NUMBER) {
        logql_miss(p, "a Unix time in seconds, start() or end()");
    }
    int64_t ns = parse_time_span(p);
    expr->pin = LOGQL_PIN_TIME;
    expr->pin_time = is_negative ? -ns : ns;
}

/* Parses the modifiers `offset` and, in PromQL, @. They may come in either order. */
static void parse_time_modifiers(struct logql_parser *p, struct logql_expr *expr)
{
    bool may_pin = p->dialect == LOGQL_OF_SAMPLES;
    if (may_pin && logql_takes(p, "@")) {
        parse_pin(p, expr);
    }
    if (logql_takes(p, "offset")) {
        bool is_ahead = logql_takes(p, "-");
        int64_t ns = parse_time_span(p);
        expr->offset = is_ahead ? -ns : ns;
    }
    if (may_pin && expr->pin == LOGQL_PIN_NONE && logql_takes(p, "@")) {
        parse_pin(p, expr);
    }
}

/* The colon of a subquery is scanned as the start of a name, such as ":1m". */
static bool sees_colon(const struct logql_parser *p)
{
    return bytes_has_prefix(p->word, BYTES_LITERAL(":"));
}

/* True if the current token, a "[", starts a subquery rather than a range. */
static bool sees_subquery(struct logql_parser *p)
{
    size_t at = p->at;
    logql_advance(p);
    logql_advance(p);
    bool is_subquery = sees_colon(p);
    logql_return(p, at);
    return is_subquery;
}

/* Parses [range:step] and its modifiers. `input`, which starts at offset `at`, precedes them. */
static struct logql_expr *parse_subquery(struct logql_parser *p, const struct logql_expr *input,
                                         size_t at)
{
    struct logql_expr *expr = make_expr(p, LOGQL_WINDOW, LOGQL_WINDOW_RAW);
    if (input->is_scalar) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a subquery needs series, found a number: try vector()");
    }
    expr->input = adopt_expr(p, expr, input, at);
    logql_expect(p, "[");
    expr->range = parse_range_length(p);
    if (!sees_colon(p)) {
        LOGQL_FAIL(
            p, ERR_BAD_INPUT, p->at,
            "a range must directly follow a selector; for a subquery, write [5m:1m] or [5m:]");
    }
    logql_return(p, p->at + 1);
    size_t step_at = p->at;
    expr->interval = logql_sees(p, "]") ? INTERVAL_NS : parse_time_span(p);
    if (expr->interval == 0) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, step_at, "the step of a subquery must be longer than 0");
    }
    logql_expect(p, "]");
    parse_time_modifiers(p, expr);
    return expr;
}

static const struct logql_matcher *parse_query_selector(struct logql_parser *p)
{
    size_t at = p->at;
    const struct logql_matcher *matchers = logql_selector(p);
    if (matchers == NULL) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a selector needs a matcher, like {service_name=~\".+\"}");
    }
    return matchers;
}

static size_t count_openings(struct logql_parser *p)
{
    size_t count = 0;
    while (logql_takes(p, "(")) {
        count++;
    }
    return count;
}

/* Parses a log query with a range. The range may come before or after the stages. Enclosing
 * parentheses may close before or after the range. */
static void parse_range_of_lines(struct logql_parser *p, struct logql_expr *expr)
{
    size_t open = count_openings(p);
    expr->log.matchers = parse_query_selector(p);
    expr->is_unwrapped = logql_stages(p, &expr->log);
    while (open > 0 && logql_takes(p, ")")) {
        open--;
    }
    if (!logql_takes(p, "[")) {
        logql_miss(p, "a stage, or a range like [5m]");
    }
    expr->range = parse_range_length(p);
    logql_expect(p, "]");
    parse_time_modifiers(p, expr);
    if (expr->log.stages == NULL) {
        expr->is_unwrapped = logql_stages(p, &expr->log);
    }
    for (; open > 0; open--) {
        logql_expect(p, ")");
    }
}

static struct logql_expr *parse_samples_selector(struct logql_parser *p)
{
    struct logql_expr *expr = make_expr(p, LOGQL_WINDOW, LOGQL_WINDOW_RAW);
    expr->log.matchers = parse_query_selector(p);
    if (logql_sees(p, "[") && !sees_subquery(p)) {
        logql_advance(p);
        expr->range = parse_range_length(p);
        logql_expect(p, "]");
    } else {
        expr->window = LOGQL_WINDOW_LAST;
        expr->is_selector = true;
        expr->range = LOOK_BACK_NS;
    }
    parse_time_modifiers(p, expr);
    return expr;
}

static void parse_range_of_samples(struct logql_parser *p, struct logql_expr *expr)
{
    size_t at = p->at;
    const struct logql_expr *range = parse_operations(p, 1);
    if (!is_raw_range(range)) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at,
                   "expected a selector with a range, like requests[5m], or a subquery");
    }
    expr->log = range->log;
    expr->range = range->range;
    expr->offset = range->offset;
    expr->pin = range->pin;
    expr->pin_time = range->pin_time;
    expr->input = range->input;
    expr->interval = range->interval;
    expr->depth = range->depth > expr->depth ? range->depth : expr->depth;
}

/* ---- functions ------------------------------------------------------------------------------- */

static bool sees_grouping(const struct logql_parser *p)
{
    return logql_sees(p, "by") || logql_sees(p, "without");
}

/* Parses a grouping clause. The current token must be `by`, `without`, `on` or `ignoring`. */
static const struct logql_grouping *parse_grouping(struct logql_parser *p)
{
    struct logql_grouping *grouping = LOGQL_MAKE(p, grouping);
    grouping->is_without = logql_sees(p, "without") || logql_sees(p, "ignoring");
    logql_advance(p);
    grouping->names = logql_names(p);
    return grouping;
}

/* Returns the function that the current token names. If the dialect has no such function, records a
 * parse error and returns NULL. */
static const struct query_function *find_query_function(struct logql_parser *p)
{
    const struct query_function *nearest = NULL;
    unsigned least = UINT32_MAX;
    for (size_t i = 0; i < COUNT_OF(query_functions); i++) {
        const struct query_function *function = &query_functions[i];
        if ((function->flags & (1U << p->dialect)) != 0 && logql_sees(p, function->name)) {
            return function;
        }
    }
    for (size_t i = 0; i < COUNT_OF(query_functions); i++) {
        const struct query_function *function = &query_functions[i];
        unsigned distance = text_distance(p->word, bytes_of_str(function->name));
        if ((function->flags & (1U << p->dialect)) != 0 && distance < least) {
            nearest = function;
            least = distance;
        }
    }
    CHECK(nearest != NULL);
    if (logql_sees(p, "variants")) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, p->at, "variants is not supported: send one query for each");
    } else if (logql_sees(p, "approx_topk")) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, p->at, "approx_topk is not supported: use topk");
    } else {
        LOGQL_FAIL(
            p, ERR_BAD_INPUT, p->at, "the function %.*s is not supported; the closest match is %s",
            p->word.len < 40 ? (int)p->word.len : 40, (const char *)p->word.data, nearest->name);
    }
    return NULL;
}

static const struct logql_expr *parse_typed(struct logql_parser *p, struct logql_expr *parent,
                                            bool is_scalar)
{
    size_t at = p->at;
    if (is_scalar && p->dialect == LOGQL_OF_LINES && p->kind != LOGQL_WORD_NUMBER) {
        logql_miss(p, "a number");
    }
    const struct logql_expr *child = adopt_expr(p, parent, parse_operations(p, 1), at);
    if (child->is_scalar != is_scalar) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "expected %s",
                   is_scalar ? "a number, found series" : "series, found a number: try vector()");
    }
    return child;
}

static void parse_call_arguments(struct logql_parser *p, const char *types, struct logql_expr *expr)
{
    const struct logql_operand **text_link = &expr->texts;
    size_t scalars = 0;
    size_t count = 0;
    logql_expect(p, "(");
    for (const char *type = types; *type != '\0' && p->err == ERR_OK; type += *type != '*') {
        if (((*type == 'o' || *type == '*') && !logql_sees(p, ",")) ||
            (*type == 'w' && logql_sees(p, ")"))) {
            break;
        }
        if (count++ > 0 && !logql_takes(p, ",")) {
            logql_miss(p, "a comma and one more argument");
        }
        if (*type == 'v' || *type == 'w') {
            expr->input = parse_typed(p, expr, false);
        } else if (*type == 's' || *type == 'o') {
            expr->parameters[scalars++] = parse_typed(p, expr, true);
        } else if (*type == 'r') {
            (p->dialect == LOGQL_OF_LINES ? parse_range_of_lines : parse_range_of_samples)(p, expr);
        } else {
            struct logql_operand *text = LOGQL_MAKE(p, operand);
            text->text = logql_string(p);
            *text_link = text;
            text_link = &text->next;
        }
    }
    logql_expect(p, ")");
}

static void check_call_of_lines(struct logql_parser *p, const struct query_function *function,
                                const struct logql_expr *expr, size_t at)
{
    const char *name = function->name;
    if (expr->is_unwrapped && (function->flags & MAY_UNWRAP) == 0) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "%s operates on log lines, not values: remove unwrap",
                   name);
    }
    if (!expr->is_unwrapped && (function->flags & MUST_UNWRAP) == MUST_UNWRAP) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "%s operates on values: add | unwrap and a label", name);
    }
    const struct logql_expr *k = expr->kind == LOGQL_FOLD ? expr->parameters[0] : NULL;
    if (k != NULL && (k->kind != LOGQL_LITERAL || k->number < 1 || k->number > 1e18 ||
                      k->number > (double)(int64_t)k->number)) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "%s requires a whole number above 0", name);
    }
}

static struct logql_expr *parse_query_call(struct logql_parser *p)
{
    size_t at = p->at;
    const struct query_function *function = find_query_function(p);
    if (function == NULL) {
        return make_expr(p, LOGQL_LITERAL, 0);
    }
    logql_advance(p);
    struct logql_expr *expr = make_expr(p, function->kind, function->op);
    expr->is_scalar = (function->flags & MAKES_SCALAR) != 0;
    bool is_fold = function->kind == LOGQL_FOLD;
    if (is_fold) {
        expr->grouping = sees_grouping(p) ? parse_grouping(p) : &by_no_label;
    }
    parse_call_arguments(p, function->arguments, expr);
    if (sees_grouping(p) && (!is_fold || expr->grouping == &by_no_label)) {
        if (!is_fold && (p->dialect != LOGQL_OF_LINES || (function->flags & MAY_GROUP) == 0)) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, p->at,
                       "%s does not support grouping: wrap it in sum by (...)", function->name);
        }
        expr->grouping = parse_grouping(p);
    }
    if (p->dialect == LOGQL_OF_LINES && p->err == ERR_OK) {
        check_call_of_lines(p, function, expr, at);
    }
    if (expr->input != NULL && expr->kind == LOGQL_CALL && expr->call == LOGQL_CALL_TIMESTAMP &&
        expr->input->is_selector) {
        *expr = *expr->input;
        expr->window = LOGQL_WINDOW_LAST_TIME;
        expr->is_selector = false;
    }
    return expr;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* True if the current token, a name, starts a function call: it is followed by "(", `by` or
 * `without`. */
static bool sees_call(struct logql_parser *p)
{
    size_t at = p->at;
    logql_advance(p);
    bool is_call = logql_sees(p, "(") || sees_grouping(p);
    logql_return(p, at);
    return is_call;
}

/* Parses a number literal, or returns NULL if the current token is not a number. PromQL also
 * accepts NaN, Inf, and a duration, which is converted to seconds. */
static struct logql_expr *parse_query_literal(struct logql_parser *p)
{
    bool is_of_samples = p->dialect == LOGQL_OF_SAMPLES;
    double number = 0;
    int64_t ns = 0;
    if (p->kind != LOGQL_WORD_NUMBER &&
        !(is_of_samples && (logql_sees(p, "nan") || logql_sees(p, "inf")))) {
        return NULL;
    }
    if (is_of_samples && logql_read_duration(p->word, true, &ns)) {
        number = logql_seconds(ns);
    } else if (!logql_read_number(p->word, LOGQL_NUMBER, &number)) {
        logql_miss(p, "a decimal number");
    }
    logql_advance(p);
    struct logql_expr *expr = make_expr(p, LOGQL_LITERAL, 0);
    expr->is_scalar = true;
    expr->number = number;
    return expr;
}

/* Parses an operand with a leading + or -. In LogQL the sign is part of the number, so -2 ^ 2 is 4;
 * in PromQL the result is -4. */
static struct logql_expr *parse_signed(struct logql_parser *p)
{
    bool is_minus = logql_sees(p, "-");
    bool is_of_lines = p->dialect == LOGQL_OF_LINES;
    logql_advance(p);
    size_t at = p->at;
    if (is_of_lines && p->kind != LOGQL_WORD_NUMBER) {
        logql_miss(p, "a number after the sign");
    }
    unsigned binds = query_operators[LOGQL_BINARY_POWER].binds;
    struct logql_expr *operand = parse_operations(p, binds + is_of_lines);
    if (!is_minus) {
        return operand;
    }
    struct logql_expr *expr = make_expr(p, LOGQL_CALL, LOGQL_CALL_NEGATE);
    expr->is_scalar = operand->is_scalar;
    expr->input = adopt_expr(p, expr, operand, at);
    return expr;
}

static struct logql_expr *parse_query_operand(struct logql_parser *p)
{
    struct logql_expr *expr = parse_query_literal(p);
    if (expr != NULL) {
        return expr;
    }
    size_t at = p->at;
    bool is_name = p->kind == LOGQL_WORD_NAME;
    if (logql_sees(p, "-") || logql_sees(p, "+")) {
        expr = parse_signed(p);
    } else if (logql_takes(p, "(")) {
        expr = parse_operations(p, 1);
        logql_expect(p, ")");
    } else if (is_name && sees_call(p)) {
        expr = parse_query_call(p);
    } else if (p->dialect == LOGQL_OF_SAMPLES && (is_name || logql_sees(p, "{"))) {
        expr = parse_samples_selector(p);
    } else {
        logql_miss(p, p->dialect == LOGQL_OF_SAMPLES ? "a metric, a function or a number"
                      : logql_sees(p, "{")
                          ? "a function like rate() around the selector"
                          : "a selector like {app=\"web\"}, a function or a number");
        expr = make_expr(p, LOGQL_LITERAL, 0);
    }
    return p->dialect == LOGQL_OF_SAMPLES && logql_sees(p, "[") ? parse_subquery(p, expr, at)
                                                                : expr;
}

static void parse_matching(struct logql_parser *p, struct logql_expr *expr)
{
    if (logql_sees(p, "bool") && p->dialect == LOGQL_OF_SAMPLES &&
        !logql_is_comparison(expr->binary)) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, p->at, "bool can only be used with comparisons");
    }
    expr->is_bool = logql_takes(p, "bool") && logql_is_comparison(expr->binary);
    expr->grouping = &by_all_labels;
    if (!logql_sees(p, "on") && !logql_sees(p, "ignoring")) {
        return;
    }
    expr->grouping = parse_grouping(p);
    if (logql_sees(p, "group_left") || logql_sees(p, "group_right")) {
        if (p->dialect == LOGQL_OF_SAMPLES && logql_is_of_sets(expr->binary)) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, p->at,
                       "and, or and unless do not allow grouping: they always match many-to-many");
        }
        expr->many = logql_sees(p, "group_left") ? LOGQL_MANY_LEFT : LOGQL_MANY_RIGHT;
        logql_advance(p);
        expr->included = logql_sees(p, "(") ? logql_names(p) : NULL;
    }
}

static void check_operands(struct logql_parser *p, struct logql_expr *expr, size_t at)
{
    bool has_scalar = expr->input->is_scalar || expr->right->is_scalar;
    expr->is_scalar = expr->input->is_scalar && expr->right->is_scalar;
    if (has_scalar && logql_is_of_sets(expr->binary)) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "%s requires series on both sides: try vector()",
                   query_operators[expr->binary].sign);
    }
    if (has_scalar && p->dialect == LOGQL_OF_SAMPLES && expr->grouping->names != NULL) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a number has no labels to match");
    }
    if (expr->is_scalar && logql_is_comparison(expr->binary) && !expr->is_bool) {
        if (p->dialect == LOGQL_OF_SAMPLES) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, at, "a comparison of two numbers needs bool");
        }
        expr->is_bool = true;
    }
}

/* Parses an expression whose binary operators all have a precedence of at least `precedence`. */
static struct logql_expr *parse_operations(struct logql_parser *p, unsigned binds)
{
    size_t left_at = p->at;
    struct logql_expr *left =
        logql_enter(p) ? parse_query_operand(p) : make_expr(p, LOGQL_LITERAL, 0);
    for (;;) {
        unsigned op = 0;
        while (op <= LOGQL_BINARY_POWER && !logql_sees(p, query_operators[op].sign)) {
            op++;
        }
        if (op > LOGQL_BINARY_POWER || query_operators[op].binds < binds) {
            break;
        }
        size_t at = p->at;
        logql_advance(p);
        struct logql_expr *expr = make_expr(p, LOGQL_BINARY, op);
        expr->input = adopt_expr(p, expr, left, left_at);
        parse_matching(p, expr);
        size_t right_at = p->at;
        unsigned tighter = query_operators[op].binds + (op != LOGQL_BINARY_POWER ? 1U : 0U);
        expr->right = adopt_expr(p, expr, parse_operations(p, tighter), right_at);
        if (p->err == ERR_OK) {
            check_operands(p, expr, at);
        }
        left = expr;
    }
    logql_leave(p);
    return left;
}

/* Parses the query as a log query (one that returns log lines). If it is a metric query, rewinds
 * the parser to the start and returns NULL. */
static const struct logql_log *parse_query_for_lines(struct logql_parser *p)
{
    size_t open = count_openings(p);
    if (p->dialect != LOGQL_OF_LINES || !logql_sees(p, "{")) {
        logql_return(p, 0);
        return NULL;
    }
    struct logql_log *log = LOGQL_MAKE(p, log);
    log->host = p->host;
    log->matchers = parse_query_selector(p);
    if (logql_stages(p, log) || logql_sees(p, "[")) {
        LOGQL_FAIL(p, ERR_BAD_INPUT, 0,
                   "unwrap and ranges need a function like rate() around them");
    }
    for (; open > 0; open--) {
        logql_expect(p, ")");
    }
    return log;
}

enum err logql_parse(struct bytes text, enum logql_dialect dialect, struct arena *arena,
                     struct logql_query *ret_query, struct err_note *note)
{
    return logql_parse_on(NULL, text, dialect, arena, ret_query, note);
}

enum err logql_parse_on(const struct logql_host *host, struct bytes text,
                        enum logql_dialect dialect, struct arena *arena,
                        struct logql_query *ret_query, struct err_note *note)
{
    struct logql_parser p;
    logql_begin(&p, text, dialect, arena, note);
    p.host = host;
    struct logql_query query = {.log = parse_query_for_lines(&p)};
    if (query.log == NULL) {
        query.expr = parse_operations(&p, 1);
    }
    if (p.kind != LOGQL_WORD_END) {
        logql_miss(&p, query.log != NULL ? "a stage like |= \"text\" or | json, or the end"
                                         : "an operator, or the end");
    }
    if (p.err == ERR_OK) {
        *ret_query = query;
    }
    return p.err;
}

enum err logql_parse_selector(struct bytes text, enum logql_dialect dialect, struct arena *arena,
                              struct logql_log *ret_log, struct err_note *note)
{
    struct logql_parser p;
    logql_begin(&p, text, dialect, arena, note);
    const struct logql_matcher *matchers = logql_selector(&p);
    if (p.kind != LOGQL_WORD_END) {
        logql_miss(&p, "the end of the selector");
    }
    if (p.err == ERR_OK) {
        *ret_log = (struct logql_log){.dialect = dialect, .matchers = matchers};
    }
    return p.err;
}
