/* Evaluates a filter on the JSON text of a row, without building a tree. A JSON value is passed as
 * a slice from its first byte to the end of the row. An empty slice represents a missing value. */
#include "filter/filter_priv.h"

enum {
    ITEM_STEPS = 16
};

struct filter_evaluation {
    struct filter *filter;
    const struct filter_comparison *match;
    uint64_t steps;
    enum err err; /* the first error; nothing matches after an error */
};

static bool charge_evaluation_budget(struct filter_evaluation *j, uint64_t steps)
{
    if (j->err == ERR_OK && steps > j->steps) {
        j->err = ERR_TOO_LARGE;
    }
    j->steps -= j->err == ERR_OK ? steps : j->steps;
    return j->err == ERR_OK;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static bool is_json_separator(uint8_t c)
{
    return filter_is_space(c) || c == ',' || c == ':';
}

static struct bytes skip_json_separators(struct bytes json)
{
    size_t at = 0;
    while (at < json.len && is_json_separator(json.data[at])) {
        at++;
    }
    return bytes_from(json, at);
}

static bool starts_with_byte(struct bytes value, uint8_t c)
{
    return value.len > 0 && value.data[0] == c;
}

static size_t json_value_length(struct bytes value)
{
    size_t depth = 0;
    for (size_t at = 0; at < value.len; at++) {
        uint8_t c = value.data[at];
        bool closes = c == '}' || c == ']';
        if (depth == 0 && (closes || is_json_separator(c))) {
            return at;
        }
        depth += c == '{' || c == '[' ? 1 : 0;
        depth -= closes ? 1 : 0;
        at = c == '"' ? filter_string_end(value, at) : at;
    }
    return value.len;
}

/* Returns the position of the first item of an object or array. Returns an empty slice for any
 * other value. */
static struct bytes first_json_item(struct bytes value)
{
    bool has_items = starts_with_byte(value, '{') || starts_with_byte(value, '[');
    return has_items ? skip_json_separators(bytes_from(value, 1)) : bytes_of(NULL, 0);
}

static bool has_json_item(struct bytes items)
{
    return items.len > 0 && !starts_with_byte(items, '}') && !starts_with_byte(items, ']');
}

/* Skips the first element of `items` (an array item, a key or a value) and returns the rest. */
static struct bytes next_json_item(struct filter_evaluation *j, struct bytes items)
{
    size_t len = json_value_length(items);
    return charge_evaluation_budget(j, ITEM_STEPS + len)
               ? skip_json_separators(bytes_from(items, len))
               : bytes_of(NULL, 0);
}

/* Returns the unescaped text of a JSON string. The result is valid until the next call. */
static struct bytes decode_json_string(struct filter_evaluation *j, struct bytes value)
{
    struct filter *filter = j->filter;
    if (!starts_with_byte(value, '"')) {
        return bytes_of(NULL, 0);
    }
    struct bytes text = bytes_of(value.data + 1, filter_string_end(value, 0) - 1);
    if (!charge_evaluation_budget(j, ITEM_STEPS + text.len) || bytes_find(text, '\\') == text.len) {
        return text;
    }
    if (text.len > filter->scratch_size) {
        filter->scratch = arena_alloc(filter->cfg.arena, 2 * text.len);
        filter->scratch_size = filter->scratch == NULL ? 0 : 2 * text.len;
    }
    if (filter->scratch == NULL) {
        j->err = ERR_FULL;
        return text;
    }
    return filter_unescape(text, filter->scratch, &text) ? text : bytes_of(NULL, 0);
}

static struct bytes find_json_member(struct filter_evaluation *j, struct bytes object,
                                     struct bytes name)
{
    for (struct bytes items = first_json_item(object); has_json_item(items);
         items = next_json_item(j, items)) {
        bool is_it = bytes_eq(decode_json_string(j, items), name);
        items = next_json_item(j, items);
        if (is_it) {
            return items;
        }
    }
    return bytes_of(NULL, 0);
}

/* ---- matches --------------------------------------------------------------------------------- */

static bool contains_substring(struct filter_evaluation *j, struct bytes text, struct bytes part)
{
    for (size_t at = 0; part.len > 0 && at + part.len <= text.len; at++) {
        if (text.data[at] == part.data[0] &&
            charge_evaluation_budget(j, ITEM_STEPS + part.len / ITEM_STEPS) &&
            memcmp(text.data + at, part.data, part.len) == 0) {
            return true;
        }
    }
    return part.len == 0;
}

static bool string_matches(struct filter_evaluation *j, struct bytes text)
{
    const struct filter_comparison *match = j->match;
    bool found = false;
    switch (match->op) {
    case FILTER_OP_EQUAL:
        return bytes_eq(text, match->value);
    case FILTER_OP_IN:
        return contains_substring(j, text, match->value);
    case FILTER_OP_EMPTY:
        return text.len == 0;
    case FILTER_OP_MATCHES:
    default:
        if (j->err == ERR_OK) {
            j->err = j->filter->cfg.patterns->search(match->regex, text, &j->steps, &found);
        }
        return found;
    }
}

static bool list_contains_operand(struct filter_evaluation *j, struct bytes list)
{
    for (struct bytes items = first_json_item(list); has_json_item(items);
         items = next_json_item(j, items)) {
        if (bytes_eq(decode_json_string(j, items), j->match->value)) {
            return true;
        }
    }
    return false;
}

/* Evaluates the current match on the selected value, ignoring the match's negation. */
static bool value_matches(struct filter_evaluation *j, const struct filter_type *type,
                          struct bytes value)
{
    const struct filter_comparison *match = j->match;
    int64_t number = 0;
    if (type->kind == FILTER_TEXT) {
        return string_matches(j, decode_json_string(j, value));
    }
    if (type->kind == FILTER_FLAG) {
        return starts_with_byte(value, 't') == match->flag;
    }
    if (type->kind == FILTER_NUMBER) {
        bool is_there =
            filter_parse_integer(bytes_of(value.data, json_value_length(value)), &number) == ERR_OK;
        return (is_there ? number : 0) == match->number;
    }
    if (match->op == FILTER_OP_EMPTY) {
        return !has_json_item(first_json_item(value));
    }
    return type->kind == FILTER_MAP ? find_json_member(j, value, match->value).len > 0
                                    : list_contains_operand(j, value);
}

/* Follows the selector's path, starting at component `from`, and returns whether the match is true
 * for `value`. */
static bool selector_matches(struct filter_evaluation *j, size_t from,
                             const struct filter_type *type, struct bytes value)
{
    const struct filter_comparison *match = j->match;
    for (; from < match->path_len && type->kind != FILTER_LIST; from++) {
        value = find_json_member(j, value, match->path[from]);
        if (type->kind == FILTER_MAP && value.len == 0) {
            return (match->op == FILTER_OP_EMPTY) != match->negated;
        }
        type = type->kind == FILTER_MAP ? type->of : filter_field_type(type, match->path[from]);
    }
    if (from == match->path_len) {
        return value_matches(j, type, value) != match->negated;
    }
    for (struct bytes items = first_json_item(value); has_json_item(items);
         items = next_json_item(j, items)) {
        if (selector_matches(j, from, type->of, items)) {
            return true;
        }
    }
    return false;
}

static bool evaluate_term(struct filter_evaluation *j, const struct filter_expression_node *term,
                          struct bytes row)
{
    if (term->match != NULL) {
        j->match = term->match;
        return selector_matches(j, 0, j->filter->cfg.row, row) != term->inverted;
    }
    bool holds = !term->any;
    for (const struct filter_expression_node *part = term->first;
         part != NULL && holds != term->any && j->err == ERR_OK; part = part->next) {
        holds = evaluate_term(j, part, row);
    }
    return holds != term->inverted;
}

enum err filter_evaluate(struct filter *filter, struct bytes row, uint64_t *steps, bool *ret_fits)
{
    struct filter_evaluation j = {.filter = filter, .steps = *steps};
    bool fits = evaluate_term(&j, &filter->root, skip_json_separators(row));
    *steps = j.steps;
    if (j.err == ERR_OK) {
        *ret_fits = fits;
    }
    return j.err;
}
