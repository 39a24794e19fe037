/* Declares the parser's state and its tokenizer.
 *
 * The parser uses recursive descent with one token of lookahead. It keeps the first error, and from
 * then on behaves as if the input had ended. Every loop therefore terminates, and only the entry
 * points need to check for errors. */
#ifndef LOGQL_PROMQL_PARSER_QL_PARSER_PRIV_H
#define LOGQL_PROMQL_PARSER_QL_PARSER_PRIV_H

#include "logql_promql_parser/ql_expr.h"
#include "logql_promql_parser/ql_rewrite.h"

enum ql_token_kind {
    QL_TOKEN_END,
    QL_TOKEN_NAME,
    QL_TOKEN_NUMBER, /* includes a unit suffix, as in 5m */
    QL_TOKEN_STRING,
    QL_TOKEN_SIGN /* an operator, a bracket, a flag, or any other character */
};

struct ql_parser {
    struct bytes text;
    enum ql_dialect dialect;
    const struct ql_clock_and_zone_provider *host;
    struct arena *arena;
    struct err_note *note;
    enum err err;
    struct err_note message; /* message buffer for QL_FAIL */
    enum ql_token_kind kind;
    struct bytes token; /* current token, as written in the query */
    size_t at;          /* offset of the current token in `text` */
    unsigned nesting;
    bool has_newer_syntax; /* see struct ql_query */
    /* For ql_rewrite_selectors: the text before offset `copied` has been written to `rewritten`. */
    const struct ql_rewrite *rewrite;
    struct writer rewritten;
    size_t copied;

    /* Dummy nodes that QL_NEW_NODE returns after a failure, instead of NULL. */
    struct {
        struct ql_expr expr;
        struct ql_grouping grouping;
        struct ql_log_query log;
        struct logql_stage stage;
        struct logql_label_filter cond;
        struct logql_assignment assign;
        struct ql_line_filter_alternative operand;
        struct ql_matcher matcher;
    } spare;
};

/* ---- ql_lexer.c ------------------------------------------------------------------------------ */

void ql_parser_init(struct ql_parser *p, struct bytes text, enum ql_dialect dialect,
                    struct arena *arena, struct err_note *note);
void ql_next_token(struct ql_parser *p);
/* Moves the parser back to the token at offset `at`, which it must have visited before. */
void ql_seek_token(struct ql_parser *p, size_t at);
/* Records a parse error at offset `at`, with a printf-style message. */
#define QL_FAIL(p, err, at, ...) ql_fail(p, err_note_set(&(p)->message, err, __VA_ARGS__), at)
void ql_fail(struct ql_parser *p, enum err err, size_t at);
/* Records a parse error saying that `expected` was expected instead of the current token. */
void ql_fail_expected(struct ql_parser *p, const char *expected);
/* Allocates a zeroed node like the member `type` of `spare`. Never returns NULL. */
#define QL_NEW_NODE(p, type) ql_new_node(p, &(p)->spare.type, sizeof((p)->spare.type))
void *ql_new_node(struct ql_parser *p, void *spare, size_t size) __attribute__((returns_nonnull));
/* True if the current token is the keyword (case-insensitive) or operator `word`. */
bool ql_token_is(const struct ql_parser *p, const char *word);
/* Consumes the current token and returns true if the token is `word` (case-insensitive). */
bool ql_accept(struct ql_parser *p, const char *word);
void ql_expect(struct ql_parser *p, const char *word);
/* Call ql_enter_nesting and ql_leave_nesting around each recursive step, to limit the nesting
 * depth. ql_enter_nesting returns false if parsing has failed. */
bool ql_enter_nesting(struct ql_parser *p);
void ql_leave_nesting(struct ql_parser *p);
void ql_fail_if_too_deep(struct ql_parser *p, unsigned depth);
/* These two consume a name or a string literal and return a copy allocated in the arena. */
struct bytes ql_parse_name(struct ql_parser *p, const char *expected);
struct bytes ql_parse_string(struct ql_parser *p);

/* ---- ql_number.c ----------------------------------------------------------------------------- */

/* Parses a duration in the QL_DURATION syntax into nanoseconds. `has_days` also allows days,
 * weeks and years, which are valid in query text. */
bool ql_read_duration(struct bytes text, bool has_days, int64_t *ret_ns);
/* Reads the current token as a PromQL number without a sign. It may also be hexadecimal or octal,
 * and may have underscores between its digits. */
bool ql_read_promql_number(struct ql_parser *p, double *ret_number);

/* ---- ql_parser.c ----------------------------------------------------------------------------- */

struct ql_expr *ql_new_expr(struct ql_parser *p, enum ql_expr_kind kind, unsigned op);
/* Checks that `child` can be an operand of `parent`, updates the parent's depth, and returns
 * `child`. `at` is the child's offset in the query, for error messages. */
const struct ql_expr *ql_adopt_operand(struct ql_parser *p, struct ql_expr *parent,
                                       const struct ql_expr *child, size_t at);
/* Parses a number literal, or returns NULL if the current token is not a number. PromQL also
 * accepts NaN, Inf, and a duration, which is converted to seconds. */
struct ql_expr *ql_parse_number_literal(struct ql_parser *p);
/* Returns the enum ql_binary_op of the current token if its precedence is at least `precedence`,
 * and a value above QL_BINARY_POWER otherwise. */
unsigned ql_find_operator(const struct ql_parser *p, unsigned precedence);
/* Returns the lowest precedence of the operators that the right operand of `binary` may contain. */
unsigned ql_right_operand_precedence(enum ql_binary_op binary);

/* ---- ql_time.c ------------------------------------------------------------------------------- */

/* These two parse the durations in [range:step] into `expr`. */
void ql_parse_range_length(struct ql_parser *p, struct ql_expr *expr);
void ql_parse_subquery_step(struct ql_parser *p, struct ql_expr *expr);
/* Parses `offset` and, in PromQL, the other modifiers. They may come in any order. */
void ql_parse_time_modifiers(struct ql_parser *p, struct ql_expr *expr);

/* ---- ql_selector_stages.c -------------------------------------------------------------------- */

/* Parses a parenthesized list of label names, such as (a, b). */
const struct ql_matcher *ql_parse_label_names(struct ql_parser *p);
const struct ql_matcher *ql_parse_matchers(struct ql_parser *p);
/* Parses all following pipeline stages into `log`. Returns true if they include an unwrap stage. */
bool logql_parse_stages(struct ql_parser *p, struct ql_log_query *log);

#endif
