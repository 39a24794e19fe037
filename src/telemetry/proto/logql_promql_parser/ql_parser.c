/* Parses and type-checks metric queries, and contains the parser's entry points. */
#include "logql_promql_parser/ql_parser.h"

#include "logql_promql_parser/ql_parser_priv.h"
#include "text/text.h"

/* the default step of a subquery; Prometheus uses its default evaluation_interval */
#define INTERVAL_NS (60 * INT64_C(1000000000))

/* Flags that describe a query function: the dialects that have it, and how it may be used. */
enum {
    IN_LOGQL = 1 << QL_DIALECT_LOGQL,
    IN_PROMQL = 1 << QL_DIALECT_PROMQL,
    IN_BOTH = IN_LOGQL | IN_PROMQL,
    MAY_UNWRAP = 4,
    MUST_UNWRAP = 8 | MAY_UNWRAP,
    MAY_GROUP = 16, /* a LogQL range function that accepts by/without */
    OF_VALUES = MUST_UNWRAP | MAY_GROUP,
    MAKES_SCALAR = 32,
    IS_NEWER = 64, /* unknown below feature level 4 */
    IN_NEWER_PROMQL = IN_PROMQL | IS_NEWER
};

/* The query functions. `arguments` has one character per argument: v = vector, r = range, s =
 * scalar, t = string, o = optional scalar, w = optional vector, * = any number of strings. */
static const struct query_function {
    char name[20];
    char arguments[6];
    unsigned flags;
    enum ql_expr_kind kind;
    unsigned op;
} query_functions[] = {
    {"count_over_time", "r", IN_BOTH, QL_RANGE, QL_RANGE_COUNT},
    {"rate", "r", IN_LOGQL | MAY_UNWRAP, QL_RANGE, QL_RANGE_SUM_RATE},
    {"bytes_over_time", "r", IN_LOGQL, QL_RANGE, QL_RANGE_BYTES},
    {"bytes_rate", "r", IN_LOGQL, QL_RANGE, QL_RANGE_BYTES_RATE},
    {"rate_counter", "r", IN_LOGQL | MUST_UNWRAP, QL_RANGE, QL_RANGE_RATE},
    {"sum_over_time", "r", IN_BOTH | MUST_UNWRAP, QL_RANGE, QL_RANGE_SUM},
    {"avg_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_AVG},
    {"min_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_MIN},
    {"max_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_MAX},
    {"stddev_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_STDDEV},
    {"stdvar_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_STDVAR},
    {"first_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_FIRST},
    {"last_over_time", "r", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_LAST},
    {"quantile_over_time", "sr", IN_BOTH | OF_VALUES, QL_RANGE, QL_RANGE_QUANTILE},
    {"absent_over_time", "r", IN_BOTH | MAY_UNWRAP, QL_RANGE, QL_RANGE_ABSENT},
    {"present_over_time", "r", IN_PROMQL, QL_RANGE, QL_RANGE_PRESENT},
    {"rate", "r", IN_PROMQL, QL_RANGE, QL_RANGE_RATE},
    {"increase", "r", IN_PROMQL, QL_RANGE, QL_RANGE_INCREASE},
    {"delta", "r", IN_PROMQL, QL_RANGE, QL_RANGE_DELTA},
    {"irate", "r", IN_PROMQL, QL_RANGE, QL_RANGE_IRATE},
    {"idelta", "r", IN_PROMQL, QL_RANGE, QL_RANGE_IDELTA},
    {"deriv", "r", IN_PROMQL, QL_RANGE, QL_RANGE_DERIV},
    {"predict_linear", "rs", IN_PROMQL, QL_RANGE, QL_RANGE_PREDICT},
    {"changes", "r", IN_PROMQL, QL_RANGE, QL_RANGE_CHANGES},
    {"resets", "r", IN_PROMQL, QL_RANGE, QL_RANGE_RESETS},
    {"sum", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_SUM},
    {"avg", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_AVG},
    {"min", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_MIN},
    {"max", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_MAX},
    {"count", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_COUNT},
    {"count_values", "tv", IN_PROMQL, QL_AGGREGATE, QL_AGGREGATE_COUNT_VALUES},
    {"group", "v", IN_PROMQL, QL_AGGREGATE, QL_AGGREGATE_GROUP},
    {"stddev", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_STDDEV},
    {"stdvar", "v", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_STDVAR},
    {"quantile", "sv", IN_PROMQL, QL_AGGREGATE, QL_AGGREGATE_QUANTILE},
    {"topk", "sv", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_TOPK},
    {"bottomk", "sv", IN_BOTH, QL_AGGREGATE, QL_AGGREGATE_BOTTOMK},
    {"abs", "v", IN_PROMQL, QL_CALL, QL_CALL_ABS},
    {"ceil", "v", IN_PROMQL, QL_CALL, QL_CALL_CEIL},
    {"floor", "v", IN_PROMQL, QL_CALL, QL_CALL_FLOOR},
    {"round", "vo", IN_PROMQL, QL_CALL, QL_CALL_ROUND},
    {"sqrt", "v", IN_PROMQL, QL_CALL, QL_CALL_SQRT},
    {"exp", "v", IN_PROMQL, QL_CALL, QL_CALL_EXP},
    {"ln", "v", IN_PROMQL, QL_CALL, QL_CALL_LN},
    {"log2", "v", IN_PROMQL, QL_CALL, QL_CALL_LOG2},
    {"log10", "v", IN_PROMQL, QL_CALL, QL_CALL_LOG10},
    {"sgn", "v", IN_PROMQL, QL_CALL, QL_CALL_SGN},
    {"sin", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_SIN},
    {"cos", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_COS},
    {"tan", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_TAN},
    {"asin", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ASIN},
    {"acos", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ACOS},
    {"atan", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ATAN},
    {"sinh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_SINH},
    {"cosh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_COSH},
    {"tanh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_TANH},
    {"asinh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ASINH},
    {"acosh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ACOSH},
    {"atanh", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_ATANH},
    {"deg", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_DEG},
    {"rad", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_RAD},
    {"pi", "", IN_NEWER_PROMQL | MAKES_SCALAR, QL_CALL, QL_CALL_PI},
    {"clamp", "vss", IN_PROMQL, QL_CALL, QL_CALL_CLAMP},
    {"clamp_min", "vs", IN_PROMQL, QL_CALL, QL_CALL_CLAMP_MIN},
    {"clamp_max", "vs", IN_PROMQL, QL_CALL, QL_CALL_CLAMP_MAX},
    {"timestamp", "v", IN_PROMQL, QL_CALL, QL_CALL_TIMESTAMP},
    {"time", "", IN_PROMQL | MAKES_SCALAR, QL_CALL, QL_CALL_TIME},
    {"vector", "s", IN_BOTH, QL_CALL, QL_CALL_VECTOR},
    {"scalar", "v", IN_PROMQL | MAKES_SCALAR, QL_CALL, QL_CALL_SCALAR},
    {"absent", "v", IN_PROMQL, QL_CALL, QL_CALL_ABSENT},
    {"histogram_quantile", "sv", IN_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_QUANTILE},
    {"histogram_fraction", "ssv", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_FRACTION},
    {"histogram_count", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_COUNT},
    {"histogram_sum", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_SUM},
    {"histogram_avg", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_AVG},
    {"histogram_stddev", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_STDDEV},
    {"histogram_stdvar", "v", IN_NEWER_PROMQL, QL_CALL, QL_CALL_HISTOGRAM_STDVAR},
    {"label_replace", "vtttt", IN_BOTH, QL_CALL, QL_CALL_LABEL_REPLACE},
    {"label_join", "vtt*", IN_PROMQL, QL_CALL, QL_CALL_LABEL_JOIN},
    {"sort", "v", IN_BOTH, QL_CALL, QL_CALL_SORT},
    {"sort_desc", "v", IN_BOTH, QL_CALL, QL_CALL_SORT_DESC},
    {"minute", "w", IN_PROMQL, QL_CALL, QL_CALL_MINUTE},
    {"hour", "w", IN_PROMQL, QL_CALL, QL_CALL_HOUR},
    {"day_of_week", "w", IN_PROMQL, QL_CALL, QL_CALL_DAY_OF_WEEK},
    {"day_of_month", "w", IN_PROMQL, QL_CALL, QL_CALL_DAY_OF_MONTH},
    {"day_of_year", "w", IN_NEWER_PROMQL, QL_CALL, QL_CALL_DAY_OF_YEAR},
    {"days_in_month", "w", IN_NEWER_PROMQL, QL_CALL, QL_CALL_DAYS_IN_MONTH},
    {"month", "w", IN_PROMQL, QL_CALL, QL_CALL_MONTH},
    {"year", "w", IN_PROMQL, QL_CALL, QL_CALL_YEAR},
};

/* Binary operators and their precedence (higher binds tighter), indexed by enum ql_binary_op. */
static const struct {
    char sign[7];
    uint8_t precedence;
} query_operators[] = {{"or", 1}, {"and", 2}, {"unless", 2}, {"==", 3}, {"!=", 3},    {">", 3},
                       {">=", 3}, {"<", 3},   {"<=", 3},     {"</", 3}, {">/", 3},    {"+", 4},
                       {"-", 4},  {"*", 5},   {"/", 5},      {"%", 5},  {"atan2", 5}, {"^", 6}};

static const struct ql_grouping by_no_label = {.is_without = false};
static const struct ql_grouping by_all_labels = {.is_without = true};

static struct ql_expr *parse_binary_expr(struct ql_parser *p, unsigned precedence);

struct ql_expr *ql_new_expr(struct ql_parser *p, enum ql_expr_kind kind, unsigned op)
{
    struct ql_expr *expr = QL_NEW_NODE(p, expr);
    *expr = (struct ql_expr){.dialect = p->dialect, .kind = kind, .op = op, .depth = 1};
    expr->log.dialect = p->dialect;
    expr->log.host = p->host;
    return expr;
}

static bool is_range_without_function(const struct ql_expr *expr)
{
    return expr->kind == QL_RANGE && expr->window == QL_RANGE_RAW;
}

const struct ql_expr *ql_adopt_operand(struct ql_parser *p, struct ql_expr *parent,
                                       const struct ql_expr *child, size_t at)
{
    if (is_range_without_function(child)) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "a range needs a function like rate() around it here");
    }
    if (child->is_string) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "expected series or a number, found a string");
    }
    parent->depth = child->depth >= parent->depth ? child->depth + 1 : parent->depth;
    ql_fail_if_too_deep(p, parent->depth);
    return child;
}

/* ---- selectors with their ranges ------------------------------------------------------------- */

/* The colon of a subquery is scanned as the start of a name, such as ":1m". */
static bool token_is_colon(const struct ql_parser *p)
{
    return bytes_has_prefix(p->token, BYTES_LITERAL(":"));
}

/* True if the current token, a "[", starts a subquery rather than a range. */
static bool token_starts_subquery(struct ql_parser *p)
{
    size_t at = p->at;
    do {
        ql_next_token(p);
    } while (p->kind != QL_TOKEN_END && !token_is_colon(p) && !ql_token_is(p, "]") &&
             !ql_token_is(p, "["));
    bool is_subquery = token_is_colon(p);
    ql_seek_token(p, at);
    return is_subquery;
}

/* Parses [range:step] and its modifiers. `input`, which starts at offset `at`, precedes them. */
static struct ql_expr *parse_subquery(struct ql_parser *p, const struct ql_expr *input, size_t at)
{
    struct ql_expr *expr = ql_new_expr(p, QL_RANGE, QL_RANGE_RAW);
    if (input->is_scalar) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "a subquery needs series, found a number: try vector()");
    }
    expr->input = ql_adopt_operand(p, expr, input, at);
    ql_expect(p, "[");
    ql_parse_range_length(p, expr);
    if (!token_is_colon(p)) {
        QL_FAIL(p, ERR_BAD_INPUT, p->at,
                "a range must directly follow a selector; for a subquery, write [5m:1m] or [5m:]");
    }
    ql_seek_token(p, p->at + 1);
    expr->interval = INTERVAL_NS;
    if (!ql_token_is(p, "]")) {
        ql_parse_subquery_step(p, expr);
    }
    ql_expect(p, "]");
    ql_parse_time_modifiers(p, expr);
    return expr;
}

static const struct ql_matcher *parse_query_selector(struct ql_parser *p)
{
    size_t at = p->at;
    const struct ql_matcher *matchers = ql_parse_matchers(p);
    if (matchers == NULL) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "a selector needs a matcher, like {service_name=~\".+\"}");
    }
    return matchers;
}

static size_t skip_open_parentheses(struct ql_parser *p)
{
    size_t count = 0;
    while (ql_accept(p, "(")) {
        count++;
    }
    return count;
}

/* Parses a log query with a range. The range may come before or after the stages. Enclosing
 * parentheses may close before or after the range. */
static void parse_logql_range(struct ql_parser *p, struct ql_expr *expr)
{
    size_t open = skip_open_parentheses(p);
    expr->log.matchers = parse_query_selector(p);
    expr->is_unwrapped = logql_parse_stages(p, &expr->log);
    while (open > 0 && ql_accept(p, ")")) {
        open--;
    }
    if (!ql_accept(p, "[")) {
        ql_fail_expected(p, "a stage, or a range like [5m]");
    }
    ql_parse_range_length(p, expr);
    ql_expect(p, "]");
    ql_parse_time_modifiers(p, expr);
    if (expr->log.stages == NULL) {
        expr->is_unwrapped = logql_parse_stages(p, &expr->log);
    }
    for (; open > 0; open--) {
        ql_expect(p, ")");
    }
}

static struct ql_expr *parse_promql_selector(struct ql_parser *p)
{
    struct ql_expr *expr = ql_new_expr(p, QL_RANGE, QL_RANGE_RAW);
    expr->log.matchers = parse_query_selector(p);
    if (ql_token_is(p, "[") && !token_starts_subquery(p)) {
        ql_next_token(p);
        ql_parse_range_length(p, expr);
        ql_expect(p, "]");
    } else {
        expr->window = QL_RANGE_LAST;
        expr->is_selector = true;
        expr->range = QL_LOOKBACK_NS;
    }
    ql_parse_time_modifiers(p, expr);
    return expr;
}

static void parse_promql_range(struct ql_parser *p, struct ql_expr *expr)
{
    size_t at = p->at;
    const struct ql_expr *range = parse_binary_expr(p, 1);
    if (!is_range_without_function(range)) {
        QL_FAIL(p, ERR_BAD_INPUT, at,
                "expected a selector with a range, like requests[5m], or a subquery");
    }
    const bool is_rate = expr->window >= QL_RANGE_RATE && expr->window <= QL_RANGE_DELTA;
    if (range->extension == QL_EXTENSION_SMOOTHED && !is_rate) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "smoothed works only with rate, increase and delta");
    } else if (range->extension == QL_EXTENSION_ANCHORED && !is_rate &&
               expr->window != QL_RANGE_CHANGES && expr->window != QL_RANGE_RESETS) {
        QL_FAIL(p, ERR_BAD_INPUT, at,
                "anchored works only with rate, increase, delta, changes and resets");
    }
    expr->extension = range->extension;
    expr->log = range->log;
    expr->range = range->range;
    expr->offset = range->offset;
    expr->at_modifier = range->at_modifier;
    expr->at_time = range->at_time;
    expr->input = range->input;
    expr->interval = range->interval;
    expr->range_expr = range->range_expr;
    expr->offset_expr = range->offset_expr;
    expr->interval_expr = range->interval_expr;
    expr->depth = range->depth > expr->depth ? range->depth : expr->depth;
}

/* ---- functions ------------------------------------------------------------------------------- */

static bool token_starts_grouping(const struct ql_parser *p)
{
    return ql_token_is(p, "by") || ql_token_is(p, "without");
}

/* Parses a grouping clause. The current token must be `by`, `without`, `on` or `ignoring`. */
static const struct ql_grouping *parse_grouping(struct ql_parser *p)
{
    struct ql_grouping *grouping = QL_NEW_NODE(p, grouping);
    grouping->is_without = ql_token_is(p, "without") || ql_token_is(p, "ignoring");
    ql_next_token(p);
    grouping->names = ql_parse_label_names(p);
    return grouping;
}

/* Returns the function that the current token names. If the dialect has no such function, records a
 * parse error and returns NULL. */
static const struct query_function *find_query_function(struct ql_parser *p)
{
    const struct query_function *nearest = NULL;
    unsigned least = UINT32_MAX;
    for (size_t i = 0; i < COUNT_OF(query_functions); i++) {
        const struct query_function *function = &query_functions[i];
        if ((function->flags & (1U << p->dialect)) != 0 && ql_token_is(p, function->name)) {
            return function;
        }
    }
    for (size_t i = 0; i < COUNT_OF(query_functions); i++) {
        const struct query_function *function = &query_functions[i];
        unsigned distance = text_distance(p->token, bytes_of_str(function->name));
        if ((function->flags & (1U << p->dialect)) != 0 && distance < least) {
            nearest = function;
            least = distance;
        }
    }
    CHECK(nearest != NULL);
    if (ql_token_is(p, "variants")) {
        QL_FAIL(p, ERR_BAD_INPUT, p->at, "variants is not supported: send one query for each");
    } else if (ql_token_is(p, "approx_topk")) {
        QL_FAIL(p, ERR_BAD_INPUT, p->at, "approx_topk is not supported: use topk");
    } else {
        QL_FAIL(
            p, ERR_BAD_INPUT, p->at, "the function %.*s is not supported; the closest match is %s",
            p->token.len < 40 ? (int)p->token.len : 40, (const char *)p->token.data, nearest->name);
    }
    return NULL;
}

static const struct ql_expr *parse_typed_argument(struct ql_parser *p, struct ql_expr *parent,
                                                  bool is_scalar)
{
    size_t at = p->at;
    if (is_scalar && p->dialect == QL_DIALECT_LOGQL && p->kind != QL_TOKEN_NUMBER) {
        ql_fail_expected(p, "a number");
    }
    const struct ql_expr *child = ql_adopt_operand(p, parent, parse_binary_expr(p, 1), at);
    if (child->is_scalar != is_scalar) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "expected %s",
                is_scalar ? "a number, found series" : "series, found a number: try vector()");
    }
    return child;
}

/* PromQL allows parentheses around a string. */
static struct bytes parse_string_argument(struct ql_parser *p)
{
    size_t open = p->dialect == QL_DIALECT_PROMQL ? skip_open_parentheses(p) : 0;
    p->has_newer_syntax |= open > 0;
    const struct bytes text = ql_parse_string(p);
    for (; open > 0; open--) {
        ql_expect(p, ")");
    }
    return text;
}

static void parse_call_arguments(struct ql_parser *p, const char *types, struct ql_expr *expr)
{
    const struct ql_line_filter_alternative **text_link = &expr->texts;
    size_t scalars = 0;
    size_t count = 0;
    ql_expect(p, "(");
    for (const char *type = types; *type != '\0' && p->err == ERR_OK; type += *type != '*') {
        if (((*type == 'o' || *type == '*') && !ql_token_is(p, ",")) ||
            (*type == 'w' && ql_token_is(p, ")"))) {
            break;
        }
        if (count++ > 0 && !ql_accept(p, ",")) {
            ql_fail_expected(p, "a comma and one more argument");
        }
        if (*type == 'v' || *type == 'w') {
            expr->input = parse_typed_argument(p, expr, false);
        } else if (*type == 's' || *type == 'o') {
            expr->parameters[scalars++] = parse_typed_argument(p, expr, true);
        } else if (*type == 'r') {
            (p->dialect == QL_DIALECT_LOGQL ? parse_logql_range : parse_promql_range)(p, expr);
        } else {
            struct ql_line_filter_alternative *text = QL_NEW_NODE(p, operand);
            text->text = parse_string_argument(p);
            *text_link = text;
            text_link = &text->next;
        }
    }
    ql_expect(p, ")");
}

static void check_logql_call(struct ql_parser *p, const struct query_function *function,
                             const struct ql_expr *expr, size_t at)
{
    const char *name = function->name;
    if (expr->is_unwrapped && (function->flags & MAY_UNWRAP) == 0) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s operates on log lines, not values: remove unwrap", name);
    }
    if (!expr->is_unwrapped && (function->flags & MUST_UNWRAP) == MUST_UNWRAP) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s operates on values: add | unwrap and a label", name);
    }
    const struct ql_expr *k = expr->kind == QL_AGGREGATE ? expr->parameters[0] : NULL;
    if (k != NULL && (k->kind != QL_LITERAL || k->number < 1 || k->number > 1e18 ||
                      k->number > (double)(int64_t)k->number)) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s requires a whole number above 0", name);
    }
}

static struct ql_expr *parse_function_or_aggregation(struct ql_parser *p)
{
    size_t at = p->at;
    const struct query_function *function = find_query_function(p);
    if (function == NULL) {
        return ql_new_expr(p, QL_LITERAL, 0);
    }
    ql_next_token(p);
    struct ql_expr *expr = ql_new_expr(p, function->kind, function->op);
    expr->is_scalar = (function->flags & MAKES_SCALAR) != 0;
    p->has_newer_syntax |= (function->flags & IS_NEWER) != 0;
    bool is_aggregation = function->kind == QL_AGGREGATE;
    if (is_aggregation) {
        expr->grouping = token_starts_grouping(p) ? parse_grouping(p) : &by_no_label;
    }
    parse_call_arguments(p, function->arguments, expr);
    if (token_starts_grouping(p) && (!is_aggregation || expr->grouping == &by_no_label)) {
        if (!is_aggregation &&
            (p->dialect != QL_DIALECT_LOGQL || (function->flags & MAY_GROUP) == 0)) {
            QL_FAIL(p, ERR_BAD_INPUT, p->at,
                    "%s does not support grouping: wrap it in sum by (...)", function->name);
        }
        expr->grouping = parse_grouping(p);
    }
    if (p->dialect == QL_DIALECT_LOGQL && p->err == ERR_OK) {
        check_logql_call(p, function, expr, at);
    }
    if (expr->input != NULL && expr->kind == QL_CALL && expr->call == QL_CALL_TIMESTAMP &&
        expr->input->is_selector) {
        *expr = *expr->input;
        expr->window = QL_RANGE_LAST_TIME;
        expr->is_selector = false;
    }
    return expr;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* True if the current token, a name, starts a function call: it is followed by "(", `by` or
 * `without`. */
static bool token_starts_call(struct ql_parser *p)
{
    size_t at = p->at;
    ql_next_token(p);
    bool is_call = ql_token_is(p, "(") || token_starts_grouping(p);
    ql_seek_token(p, at);
    return is_call;
}

struct ql_expr *ql_parse_number_literal(struct ql_parser *p)
{
    bool is_promql = p->dialect == QL_DIALECT_PROMQL;
    double number = 0;
    int64_t ns = 0;
    if (p->kind != QL_TOKEN_NUMBER &&
        !(is_promql && (ql_token_is(p, "nan") || ql_token_is(p, "inf")))) {
        return NULL;
    }
    if (is_promql && ql_read_duration(p->token, true, &ns)) {
        number = ql_ns_to_seconds(ns);
    } else if (is_promql ? !ql_read_promql_number(p, &number)
                         : !ql_read_number(p->token, QL_NUMBER, &number)) {
        ql_fail_expected(p, "a decimal number");
    }
    ql_next_token(p);
    struct ql_expr *expr = ql_new_expr(p, QL_LITERAL, 0);
    expr->is_scalar = true;
    expr->number = number;
    return expr;
}

/* Parses an operand with a leading + or -. In LogQL the sign is part of the number, so -2 ^ 2 is 4;
 * in PromQL the result is -4. */
static struct ql_expr *parse_signed_operand(struct ql_parser *p)
{
    bool is_minus = ql_token_is(p, "-");
    bool is_logql = p->dialect == QL_DIALECT_LOGQL;
    ql_next_token(p);
    size_t at = p->at;
    if (is_logql && p->kind != QL_TOKEN_NUMBER) {
        ql_fail_expected(p, "a number after the sign");
    }
    unsigned precedence = query_operators[QL_BINARY_POWER].precedence;
    struct ql_expr *operand = parse_binary_expr(p, precedence + is_logql);
    if (!is_minus && !operand->is_string) {
        return operand;
    }
    struct ql_expr *expr = ql_new_expr(p, QL_CALL, QL_CALL_NEGATE);
    expr->is_scalar = operand->is_scalar;
    expr->input = ql_adopt_operand(p, expr, operand, at);
    return expr;
}

static struct ql_expr *parse_query_operand(struct ql_parser *p)
{
    struct ql_expr *expr = ql_parse_number_literal(p);
    if (expr != NULL) {
        return expr;
    }
    size_t at = p->at;
    bool is_name = p->kind == QL_TOKEN_NAME;
    if (ql_token_is(p, "-") || ql_token_is(p, "+")) {
        expr = parse_signed_operand(p);
    } else if (ql_accept(p, "(")) {
        expr = parse_binary_expr(p, 1);
        ql_expect(p, ")");
    } else if (p->dialect == QL_DIALECT_PROMQL && p->kind == QL_TOKEN_STRING) {
        expr = ql_new_expr(p, QL_LITERAL, 0);
        expr->is_scalar = expr->is_string = p->has_newer_syntax = true;
        expr->string = ql_parse_string(p);
    } else if (is_name && token_starts_call(p)) {
        expr = parse_function_or_aggregation(p);
    } else if (p->dialect == QL_DIALECT_PROMQL && (is_name || ql_token_is(p, "{"))) {
        expr = parse_promql_selector(p);
    } else {
        ql_fail_expected(p, p->dialect == QL_DIALECT_PROMQL ? "a metric, a function or a number"
                            : ql_token_is(p, "{")
                                ? "a function like rate() around the selector"
                                : "a selector like {app=\"web\"}, a function or a number");
        expr = ql_new_expr(p, QL_LITERAL, 0);
    }
    return p->dialect == QL_DIALECT_PROMQL && ql_token_is(p, "[") ? parse_subquery(p, expr, at)
                                                                  : expr;
}

static void parse_vector_matching(struct ql_parser *p, struct ql_expr *expr)
{
    if (ql_token_is(p, "bool") && p->dialect == QL_DIALECT_PROMQL &&
        !ql_is_comparison(expr->binary)) {
        QL_FAIL(p, ERR_BAD_INPUT, p->at, "bool can only be used with comparisons");
    }
    expr->is_bool = ql_accept(p, "bool") && ql_is_comparison(expr->binary);
    expr->grouping = &by_all_labels;
    if (!ql_token_is(p, "on") && !ql_token_is(p, "ignoring")) {
        return;
    }
    expr->grouping = parse_grouping(p);
    if (ql_token_is(p, "group_left") || ql_token_is(p, "group_right")) {
        if (p->dialect == QL_DIALECT_PROMQL && ql_is_set_operator(expr->binary)) {
            QL_FAIL(p, ERR_BAD_INPUT, p->at,
                    "and, or and unless do not allow grouping: they always match many-to-many");
        }
        expr->many = ql_token_is(p, "group_left") ? QL_MANY_LEFT : QL_MANY_RIGHT;
        ql_next_token(p);
        expr->included = ql_token_is(p, "(") ? ql_parse_label_names(p) : NULL;
    }
}

static void check_operands(struct ql_parser *p, struct ql_expr *expr, size_t at)
{
    bool has_scalar = expr->input->is_scalar || expr->right->is_scalar;
    expr->is_scalar = expr->input->is_scalar && expr->right->is_scalar;
    if (has_scalar && ql_is_set_operator(expr->binary)) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s requires series on both sides: try vector()",
                query_operators[expr->binary].sign);
    }
    if (has_scalar && p->dialect == QL_DIALECT_PROMQL && expr->grouping->names != NULL) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "a number has no labels to match");
    }
    if (expr->is_scalar && ql_is_trim_operator(expr->binary)) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s requires native histograms on its left side",
                query_operators[expr->binary].sign);
    }
    if (expr->is_scalar && ql_is_comparison(expr->binary) && !expr->is_bool) {
        if (p->dialect == QL_DIALECT_PROMQL) {
            QL_FAIL(p, ERR_BAD_INPUT, at, "a comparison of two numbers needs bool");
        }
        expr->is_bool = true;
    }
}

unsigned ql_find_operator(const struct ql_parser *p, unsigned precedence)
{
    unsigned op = 0;
    while (op <= QL_BINARY_POWER && (!ql_token_is(p, query_operators[op].sign) ||
                                     query_operators[op].precedence < precedence ||
                                     (op == QL_BINARY_ATAN2 && p->dialect != QL_DIALECT_PROMQL))) {
        op++;
    }
    return op;
}

unsigned ql_right_operand_precedence(enum ql_binary_op binary)
{
    return query_operators[binary].precedence + (binary != QL_BINARY_POWER ? 1U : 0U);
}

/* Parses an expression whose binary operators all have a precedence of at least `precedence`. */
static struct ql_expr *parse_binary_expr(struct ql_parser *p, unsigned precedence)
{
    size_t left_at = p->at;
    struct ql_expr *left =
        ql_enter_nesting(p) ? parse_query_operand(p) : ql_new_expr(p, QL_LITERAL, 0);
    for (;;) {
        const unsigned op = ql_find_operator(p, precedence);
        if (op > QL_BINARY_POWER) {
            break;
        }
        size_t at = p->at;
        ql_next_token(p);
        struct ql_expr *expr = ql_new_expr(p, QL_BINARY, op);
        p->has_newer_syntax |= expr->binary == QL_BINARY_ATAN2 || ql_is_trim_operator(expr->binary);
        expr->input = ql_adopt_operand(p, expr, left, left_at);
        parse_vector_matching(p, expr);
        size_t right_at = p->at;
        expr->right = ql_adopt_operand(
            p, expr, parse_binary_expr(p, ql_right_operand_precedence(expr->binary)), right_at);
        if (p->err == ERR_OK) {
            check_operands(p, expr, at);
        }
        left = expr;
    }
    ql_leave_nesting(p);
    return left;
}

/* Parses the query as a log query (one that returns log lines). If it is a metric query, rewinds
 * the parser to the start and returns NULL. */
static const struct ql_log_query *try_parse_log_query(struct ql_parser *p)
{
    size_t open = skip_open_parentheses(p);
    if (p->dialect != QL_DIALECT_LOGQL || !ql_token_is(p, "{")) {
        ql_seek_token(p, 0);
        return NULL;
    }
    struct ql_log_query *log = QL_NEW_NODE(p, log);
    log->host = p->host;
    log->matchers = parse_query_selector(p);
    if (logql_parse_stages(p, log) || ql_token_is(p, "[")) {
        QL_FAIL(p, ERR_BAD_INPUT, 0, "unwrap and ranges need a function like rate() around them");
    }
    for (; open > 0; open--) {
        ql_expect(p, ")");
    }
    return log;
}

enum err ql_parse(struct bytes text, enum ql_dialect dialect, struct arena *arena,
                  struct ql_query *ret_query, struct err_note *note)
{
    return ql_parse_with_time_source(NULL, text, dialect, arena, ret_query, note);
}

static struct ql_query parse_whole_query(struct ql_parser *p)
{
    struct ql_query query = {.log = try_parse_log_query(p)};
    if (query.log == NULL) {
        query.expr = parse_binary_expr(p, 1);
    }
    if (p->kind != QL_TOKEN_END) {
        ql_fail_expected(p, query.log != NULL ? "a stage like |= \"text\" or | json, or the end"
                                              : "an operator, or the end");
    }
    query.has_newer_syntax = p->has_newer_syntax;
    return query;
}

enum err ql_parse_with_time_source(const struct ql_clock_and_zone_provider *host, struct bytes text,
                                   enum ql_dialect dialect, struct arena *arena,
                                   struct ql_query *ret_query, struct err_note *note)
{
    struct ql_parser p;
    ql_parser_init(&p, text, dialect, arena, note);
    p.host = host;
    const struct ql_query query = parse_whole_query(&p);
    if (p.err == ERR_OK) {
        *ret_query = query;
    }
    return p.err;
}

static const struct ql_matcher *parse_whole_selector(struct ql_parser *p)
{
    const struct ql_matcher *matchers = ql_parse_matchers(p);
    if (p->kind != QL_TOKEN_END) {
        ql_fail_expected(p, "the end of the selector");
    }
    return matchers;
}

enum err ql_parse_selector(struct bytes text, enum ql_dialect dialect, struct arena *arena,
                           struct ql_log_query *ret_log, struct err_note *note)
{
    struct ql_parser p;
    ql_parser_init(&p, text, dialect, arena, note);
    const struct ql_matcher *matchers = parse_whole_selector(&p);
    if (p.err == ERR_OK) {
        *ret_log = (struct ql_log_query){.dialect = dialect, .matchers = matchers};
    }
    return p.err;
}

enum err ql_rewrite_selectors(const struct ql_rewrite *rewrite, struct bytes text,
                              enum ql_dialect dialect, struct buf *to, struct err_note *note)
{
    struct arena arena;
    struct ql_parser p;
    arena_init(&arena, 4096, (size_t)16 * QL_TEXT_MAX);
    ql_parser_init(&p, text, dialect, &arena, note);
    p.rewrite = rewrite;
    p.rewritten = writer_of(to);
    if (rewrite->is_selector) {
        (void)parse_whole_selector(&p);
    } else {
        (void)parse_whole_query(&p);
    }
    arena_done(&arena);
    TRY(p.err);
    write_raw(&p.rewritten, bytes_from(text, p.copied));
    return p.rewritten.err == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE, "the query has too many selectors");
}
