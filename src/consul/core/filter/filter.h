/* Implements Consul's filter expressions, which select rows of a response.
 *
 * This module knows no tables. An expression is type-checked against the row type and then
 * evaluated on the JSON of each row, so it sees exactly what the client would see.
 *
 *   any    = all { "or" all }
 *   all    = one { "and" one }
 *   one    = "not" one | "(" any ")" | match
 *   match  = selector ( "==" | "!=" | ["not"] "contains" | ["not"] "matches" ) value
 *          | selector "is" ["not"] "empty"  |  value ["not"] "in" selector
 *   selector = name { "." name | "[" string "]" }        value = selector | number | string
 *
 * Rules:
 *   1. If a selector passes through a list of records, the match is true if it is true for any of
 *      the records. This also applies to "!=" and the other negated operators.
 *   2. For a key that is missing from a map, "is empty" is true, and so is every negated operator
 *      except "is not empty".
 *   3. A field that is missing from a row, or is null, counts as "", 0, false or empty.
 *   4. Running time is bounded: parsing is linear, and evaluation has a budget of steps.
 *
 * Sources: Consul's HTTP API, "Filtering". Strings use Go's syntax ("String literals" in the Go
 * specification). */
#ifndef FILTER_FILTER_H
#define FILTER_FILTER_H

#include "mem/mem.h"

enum {
    /* Limit (count): The regular expressions in a filter. */
    FILTER_PATTERNS_MAX = 128,
    /* Limit (count): The levels of parentheses in a filter. */
    FILTER_DEPTH_MAX = 32,
    /* Limit (count): The components of a selector in a filter. */
    FILTER_PATH_MAX = 8
};

enum filter_value_kind {
    FILTER_TEXT,
    FILTER_NUMBER, /* an integer */
    FILTER_FLAG,
    FILTER_RECORD,
    FILTER_MAP,
    FILTER_LIST
};

struct filter_schema_field;

struct filter_type {
    enum filter_value_kind kind;
    /* a record's fields; ends with an entry whose name is NULL */
    const struct filter_schema_field *fields;
    /* type of a map's values, or of a list's items (strings or records) */
    const struct filter_type *of;
};

struct filter_schema_field {
    const char *name;
    const struct filter_type *type;
};

/* Regular expression functions, with the signatures of regex.h. The caller supplies them because
 * the core layer has no regex engine. */
struct regex;

struct filter_regex_ops {
    enum err (*compile)(struct bytes pattern, struct arena *arena, struct regex **ret_regex,
                        struct err_note *note);
    enum err (*search)(struct regex *regex, struct bytes text, uint64_t *steps, bool *ret_found);
};

struct filter_cfg {
    const struct filter_type *row;
    const struct filter_regex_ops *patterns;
    struct arena *arena; /* memory for the compiled filter and for evaluation */
};

struct filter;

/* Compiles a filter expression. The filter borrows `text` and everything that `cfg` points to.
 * Returns ERR_BAD_INPUT with Consul's error message in `note`, or ERR_FULL if the arena reaches its
 * limit. */
ERR_CHECKED enum err filter_compile(struct bytes text, const struct filter_cfg *cfg,
                                    struct filter **ret_filter, struct err_note *note);
/* Evaluates the filter on `row`, which must be one JSON value as written by json_out; for other
 * input the result is meaningless. Subtracts the cost from `*steps`; a step is about a nanosecond.
 * Returns ERR_TOO_LARGE if the steps run out, or ERR_FULL if the arena reaches its limit. */
ERR_CHECKED enum err filter_evaluate(struct filter *filter, struct bytes row, uint64_t *steps,
                                     bool *ret_fits);

/* Parses a boolean as filters and Go's strconv.ParseBool do, for example "1", "t" or "True".
 * Returns false if `text` is not a boolean. */
bool filter_truth(struct bytes text, bool *ret_truth);

#endif
