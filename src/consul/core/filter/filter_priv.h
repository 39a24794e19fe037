/* Declares the compiled form of a filter, and the helpers that parse its strings and numbers. */
#ifndef FILTER_FILTER_PRIV_H
#define FILTER_FILTER_PRIV_H

#include "filter/filter.h"

enum filter_op {
    FILTER_OP_EQUAL,
    FILTER_OP_IN,
    FILTER_OP_EMPTY,
    FILTER_OP_MATCHES
};

struct filter_comparison {
    enum filter_op op;
    bool negated; /* "!=", "not in" etc.; differs from a leading "not" (rule 1 in filter.h) */
    uint8_t path_len;
    struct bytes path[FILTER_PATH_MAX];
    struct bytes value;
    int64_t number; /* `value` parsed, if the selected field is a number */
    bool flag;      /* `value` parsed, if the selected field is a boolean */
    struct regex *regex;
};

/* A node of the expression tree: either a match, or a list of terms joined by "and" or "or". */
struct filter_expression_node {
    struct filter_comparison *match;
    struct filter_expression_node *first;
    struct filter_expression_node *next;
    bool any;
    bool inverted;
};

struct filter {
    struct filter_cfg cfg;
    struct filter_expression_node root;
    uint8_t *scratch; /* buffer for unescaping a string of the row */
    size_t scratch_size;
};

/* Returns the type of the record's field `name`, or NULL if there is no such field. */
const struct filter_type *filter_field_type(const struct filter_type *record, struct bytes name);

static inline bool filter_is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* Returns the offset of the closing quote of the string whose opening quote is at `at`, or
 * `text.len` if the string is unterminated. */
size_t filter_string_end(struct bytes text, size_t at);
/* Unescapes the contents of a double-quoted string by Go's rules, which cover all escapes that
 * json_out writes. `dest` must hold `text.len` bytes. Returns false for a malformed escape or a raw
 * newline. */
bool filter_unescape(struct bytes text, uint8_t *dest, struct bytes *ret_text);
/* Parses an integer like Go's strconv.ParseInt with base 0: the digits may follow a sign and a
 * prefix 0x, 0b, 0o or 0. Errors: ERR_BAD_INPUT, ERR_TOO_LARGE. */
ERR_CHECKED enum err filter_parse_integer(struct bytes text, int64_t *ret_number);

#endif
