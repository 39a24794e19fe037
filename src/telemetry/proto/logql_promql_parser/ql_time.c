/* Parses durations, and the modifiers that move or widen the window of a selector or subquery.
 *
 * A PromQL duration may be an expression such as 5m * 2 or max_of(step(), 1m). */
#include "logql_promql_parser/ql_parser_priv.h"

/* ---- durations ------------------------------------------------------------------------------- */

static int64_t parse_duration(struct ql_parser *p)
{
    int64_t ns = 0;
    double seconds = 0;
    if (p->dialect == QL_DIALECT_PROMQL && p->kind == QL_TOKEN_NUMBER &&
        ql_read_promql_number(p, &seconds) && seconds < 9e9) {
        ns = (int64_t)(seconds * 1e3 + 0.5) * 1000000;
    } else if (!ql_read_duration(p->token, true, &ns)) {
        ql_fail_expected(p, "a duration like 5m");
    }
    ql_next_token(p);
    return ns;
}

static const struct ql_expr *parse_duration_expr(struct ql_parser *p, unsigned precedence);

/* Parses step(), range(), min_of(a, b) or max_of(a, b). Returns NULL for any other token. */
static const struct ql_expr *parse_duration_call(struct ql_parser *p)
{
    static const char names[][7] = {"step", "range", "min_of", "max_of"};
    for (unsigned i = 0; i < COUNT_OF(names); i++) {
        if (!ql_accept(p, names[i])) {
            continue;
        }
        struct ql_expr *expr = ql_new_expr(p, QL_CALL, QL_CALL_STEP + i);
        ql_expect(p, "(");
        if (expr->call == QL_CALL_MIN_OF || expr->call == QL_CALL_MAX_OF) {
            const size_t at = p->at;
            expr->input = ql_adopt_operand(p, expr, parse_duration_expr(p, 1), at);
            ql_expect(p, ",");
            expr->right = ql_adopt_operand(p, expr, parse_duration_expr(p, 1), at);
        }
        ql_expect(p, ")");
        return expr;
    }
    return NULL;
}

/* `precedence` is the lowest precedence of the operators that bind more tightly than a sign. */
static const struct ql_expr *parse_duration_operand(struct ql_parser *p, unsigned precedence)
{
    const size_t at = p->at;
    if (ql_accept(p, "+")) {
        return parse_duration_expr(p, precedence);
    }
    if (ql_accept(p, "-")) {
        struct ql_expr *negated = ql_new_expr(p, QL_CALL, QL_CALL_NEGATE);
        negated->input = ql_adopt_operand(p, negated, parse_duration_expr(p, precedence), at);
        return negated;
    }
    if (ql_accept(p, "(")) {
        const struct ql_expr *inner = parse_duration_expr(p, 1);
        ql_expect(p, ")");
        return inner;
    }
    const struct ql_expr *expr =
        p->kind == QL_TOKEN_NUMBER ? ql_parse_number_literal(p) : parse_duration_call(p);
    if (expr == NULL) {
        ql_fail_expected(p, "a duration like 5m");
        return ql_new_expr(p, QL_LITERAL, 0);
    }
    return expr;
}

static bool is_duration_operator(unsigned op)
{
    return op >= QL_BINARY_ADD && op <= QL_BINARY_POWER && op != QL_BINARY_ATAN2;
}

/* Parses a duration whose binary operators all have a precedence of at least `precedence`. */
static const struct ql_expr *parse_duration_expr(struct ql_parser *p, unsigned precedence)
{
    p->has_newer_syntax = true;
    const unsigned power = ql_right_operand_precedence(QL_BINARY_POWER);
    const size_t at = p->at;
    const struct ql_expr *left =
        ql_enter_nesting(p) ? parse_duration_operand(p, precedence > power ? precedence : power)
                            : ql_new_expr(p, QL_LITERAL, 0);
    while (is_duration_operator(ql_find_operator(p, precedence))) {
        struct ql_expr *expr = ql_new_expr(p, QL_BINARY, ql_find_operator(p, precedence));
        const unsigned tighter = ql_right_operand_precedence(expr->binary);
        ql_next_token(p);
        expr->input = ql_adopt_operand(p, expr, left, at);
        expr->right = ql_adopt_operand(p, expr, parse_duration_expr(p, tighter), at);
        left = expr;
    }
    ql_leave_nesting(p);
    return left;
}

/* True if the current token starts an expression rather than a single duration. */
static bool token_starts_duration_expr(struct ql_parser *p)
{
    if (p->dialect != QL_DIALECT_PROMQL || p->kind != QL_TOKEN_NUMBER) {
        return p->dialect == QL_DIALECT_PROMQL;
    }
    const size_t at = p->at;
    ql_next_token(p);
    const bool has_operator = is_duration_operator(ql_find_operator(p, 1));
    ql_seek_token(p, at);
    return has_operator;
}

/* Parses a duration that must be longer than 0 into `*ret_ns` or `*ret_expr`. */
static void parse_length(struct ql_parser *p, const char *subject, int64_t *ret_ns,
                         const struct ql_expr **ret_expr)
{
    const size_t at = p->at;
    if (token_starts_duration_expr(p)) {
        *ret_expr = parse_duration_expr(p, 1);
        return;
    }
    *ret_ns = parse_duration(p);
    if (*ret_ns == 0) {
        QL_FAIL(p, ERR_BAD_INPUT, at, "%s must be longer than 0", subject);
    }
}

void ql_parse_range_length(struct ql_parser *p, struct ql_expr *expr)
{
    parse_length(p, "a range", &expr->range, &expr->range_expr);
}

void ql_parse_subquery_step(struct ql_parser *p, struct ql_expr *expr)
{
    parse_length(p, "the step of a subquery", &expr->interval, &expr->interval_expr);
}

/* ---- modifiers ------------------------------------------------------------------------------- */

/* Parses the argument of the @ modifier: a Unix time in seconds, start() or end(). */
static void parse_at_modifier(struct ql_parser *p, struct ql_expr *expr)
{
    if (ql_token_is(p, "start") || ql_token_is(p, "end")) {
        expr->at_modifier = ql_token_is(p, "start") ? QL_AT_START : QL_AT_END;
        ql_next_token(p);
        ql_expect(p, "(");
        ql_expect(p, ")");
        return;
    }
    bool is_negative = !ql_accept(p, "+") && ql_accept(p, "-");
    if (p->kind != QL_TOKEN_NUMBER) {
        ql_fail_expected(p, "a Unix time in seconds, start() or end()");
    }
    int64_t ns = parse_duration(p);
    expr->at_modifier = QL_AT_TIME;
    expr->at_time = is_negative ? -ns : ns;
}

/* An operator after the offset belongs to the query: x offset 1m * 2 doubles x. */
static void parse_offset(struct ql_parser *p, struct ql_expr *expr)
{
    const size_t at = p->at;
    const bool is_ahead = ql_accept(p, "-");
    if (p->dialect == QL_DIALECT_PROMQL && p->kind != QL_TOKEN_NUMBER) {
        ql_seek_token(p, at);
        expr->offset_expr = parse_duration_expr(p, UINT8_MAX);
    } else {
        const int64_t ns = parse_duration(p);
        expr->offset = is_ahead ? -ns : ns;
    }
}

static void parse_extension(struct ql_parser *p, struct ql_expr *expr)
{
    p->has_newer_syntax = true;
    if (expr->input != NULL) {
        QL_FAIL(p, ERR_BAD_INPUT, p->at,
                "anchored and smoothed apply to selectors, not subqueries");
    }
    if (!expr->is_selector) {
        expr->extension =
            ql_token_is(p, "anchored") ? QL_EXTENSION_ANCHORED : QL_EXTENSION_SMOOTHED;
    } else if (ql_token_is(p, "smoothed")) {
        expr->extension = QL_EXTENSION_SMOOTHED;
        expr->window = QL_RANGE_SMOOTHED;
        expr->is_selector = false;
        expr->range = 0;
    }
    ql_next_token(p);
}

void ql_parse_time_modifiers(struct ql_parser *p, struct ql_expr *expr)
{
    const bool is_promql = p->dialect == QL_DIALECT_PROMQL;
    for (bool has_offset = false;;) {
        if (!has_offset && ql_accept(p, "offset")) {
            parse_offset(p, expr);
            has_offset = true;
        } else if (is_promql && expr->at_modifier == QL_AT_NONE && ql_accept(p, "@")) {
            parse_at_modifier(p, expr);
        } else if (is_promql && expr->extension == QL_EXTENSION_NONE &&
                   (ql_token_is(p, "anchored") || ql_token_is(p, "smoothed"))) {
            parse_extension(p, expr);
        } else {
            return;
        }
    }
}
