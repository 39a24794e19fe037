/* Declares the parser's state and its tokenizer.
 *
 * The parser uses recursive descent with one token of lookahead. It keeps the first error, and from
 * then on behaves as if the input had ended. Every loop therefore terminates, and only the entry
 * points need to check for errors. */
#ifndef LOGQL_PROMQL_PARSER_QL_PARSER_PRIV_H
#define LOGQL_PROMQL_PARSER_QL_PARSER_PRIV_H

#include "logql_promql_parser/ql_expr.h"

enum logql_word {
    LOGQL_WORD_END,
    LOGQL_WORD_NAME,
    LOGQL_WORD_NUMBER, /* includes a unit suffix, as in 5m */
    LOGQL_WORD_STRING,
    LOGQL_WORD_SIGN /* an operator, a bracket, a flag, or any other character */
};

struct logql_parser {
    struct bytes text;
    enum logql_dialect dialect;
    const struct logql_host *host;
    struct arena *arena;
    struct err_note *note;
    enum err err;
    struct err_note sentence; /* message buffer for LOGQL_FAIL */
    enum logql_word kind;
    struct bytes word; /* current token, as written in the query */
    size_t at;         /* offset of the current token in `text` */
    unsigned nesting;

    /* Dummy nodes that LOGQL_MAKE returns after a failure, instead of NULL. */
    struct {
        struct logql_expr expr;
        struct logql_grouping grouping;
        struct logql_log log;
        struct logql_stage stage;
        struct logql_cond cond;
        struct logql_assign assign;
        struct logql_operand operand;
        struct logql_matcher matcher;
    } spare;
};

/* ---- ql_lexer.c ------------------------------------------------------------------------------ */

void logql_begin(struct logql_parser *p, struct bytes text, enum logql_dialect dialect,
                 struct arena *arena, struct err_note *note);
void logql_advance(struct logql_parser *p);
/* Moves the parser back to the token at offset `at`, which it must have visited before. */
void logql_return(struct logql_parser *p, size_t at);
/* Records a parse error at offset `at`, with a printf-style message. */
#define LOGQL_FAIL(p, err, at, ...)                                                                \
    logql_fail(p, err_note_set(&(p)->sentence, err, __VA_ARGS__), at)
void logql_fail(struct logql_parser *p, enum err err, size_t at);
/* Records a parse error saying that `expected` was expected instead of the current token. */
void logql_miss(struct logql_parser *p, const char *expected);
/* Allocates a zeroed node like the member `type` of `spare`. Never returns NULL. */
#define LOGQL_MAKE(p, type) logql_make(p, &(p)->spare.type, sizeof((p)->spare.type))
void *logql_make(struct logql_parser *p, void *spare, size_t size) __attribute__((returns_nonnull));
/* True if the current token is the keyword (case-insensitive) or operator `word`. */
bool logql_sees(const struct logql_parser *p, const char *word);
/* Consumes the current token and returns true if the token is `word` (case-insensitive). */
bool logql_takes(struct logql_parser *p, const char *word);
void logql_expect(struct logql_parser *p, const char *word);
/* Call logql_enter and logql_leave around each recursive step, to limit the nesting depth.
 * logql_enter returns false if parsing has failed. */
bool logql_enter(struct logql_parser *p);
void logql_leave(struct logql_parser *p);
void logql_limit_depth(struct logql_parser *p, unsigned depth);
/* These two consume a name or a string literal and return a copy allocated in the arena. */
struct bytes logql_name(struct logql_parser *p, const char *expected);
struct bytes logql_string(struct logql_parser *p);

/* ---- ql_number.c ----------------------------------------------------------------------------- */

/* Parses a duration in the LOGQL_DURATION syntax into nanoseconds. `has_days` also allows days,
 * weeks and years, which are valid in query text. */
bool logql_read_duration(struct bytes text, bool has_days, int64_t *ret_ns);

/* ---- ql_selector_stages.c -------------------------------------------------------------------- */

/* Parses a parenthesized list of label names, such as (a, b). */
const struct logql_matcher *logql_names(struct logql_parser *p);
const struct logql_matcher *logql_selector(struct logql_parser *p);
/* Parses all following pipeline stages into `log`. Returns true if they include an unwrap stage. */
bool logql_stages(struct logql_parser *p, struct logql_log *log);

#endif
