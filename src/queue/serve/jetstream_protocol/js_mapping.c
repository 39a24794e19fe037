/* Validates and applies the subject mappings used by `republish` and `subject_transform`. */
#include "jetstream_protocol/js_mapping.h"

#include "subject/subject.h"
#include "text/text.h"

enum {
    /* Limit (count): The `*` wildcards in the `src` of a subject transform or of `republish`. */
    MAPPING_STARS_MAX = 32
};

enum mapping_token_kind {
    MAPPING_BAD,
    MAPPING_TEXT,
    MAPPING_STAR,
    MAPPING_PARTITION,
    MAPPING_REST
};

struct mapping_token {
    enum mapping_token_kind kind;
    uint64_t partitions;
    size_t count;
    uint64_t stars[MAPPING_STARS_MAX]; /* wildcard numbers, starting at 1 */
};

/* What the wildcards have matched. */
struct wildcard_captures {
    size_t count;
    struct bytes stars[MAPPING_STARS_MAX];
    struct bytes rest;
};

/* Parses a mapping function call of the form "name(1, 2)". */
static struct mapping_token parse_mapping_function(struct bytes call)
{
    struct mapping_token token = {.kind = MAPPING_BAD};
    size_t open = bytes_find(call, '(');
    if (open == call.len || call.data[call.len - 1] != ')') {
        return token;
    }
    struct bytes name = text_trim(bytes_of(call.data, open));
    struct bytes list = bytes_of(call.data + open + 1, call.len - open - 2);
    struct bytes item;
    bool is_partition = bytes_eq_nocase(name, BYTES_LITERAL("partition"));
    if (is_partition &&
        (!text_next_item(&list, &item) || text_parse_u64(item, &token.partitions) != ERR_OK ||
         token.partitions == 0)) {
        return token;
    }
    while (text_next_item(&list, &item)) {
        if (token.count == MAPPING_STARS_MAX ||
            text_parse_u64(item, &token.stars[token.count++]) != ERR_OK) {
            return token;
        }
    }
    if (is_partition && token.count > 0) {
        token.kind = MAPPING_PARTITION;
    } else if (bytes_eq_nocase(name, BYTES_LITERAL("wildcard")) && token.count == 1) {
        token.kind = MAPPING_STAR;
    }
    return token;
}

static struct mapping_token parse_mapping_token(struct bytes text)
{
    struct mapping_token token = {.kind = subject_is_literal(text) ? MAPPING_TEXT : MAPPING_BAD};
    if (bytes_eq_str(text, ">")) {
        token.kind = MAPPING_REST;
    } else if (text.len > 4 && bytes_has_prefix(text, BYTES_LITERAL("{{")) &&
               bytes_eq_str(bytes_from(text, text.len - 2), "}}")) {
        return parse_mapping_function(text_trim(bytes_of(text.data + 2, text.len - 4)));
    } else if (bytes_has_prefix(text, BYTES_LITERAL("$")) &&
               text_parse_u64(bytes_from(text, 1), &token.stars[0]) == ERR_OK) {
        token.kind = MAPPING_STAR;
        token.count = 1;
    }
    return token;
}

/* Captures what each wildcard matches; `filter` must match `subject`. Returns false if the filter
 * has too many `*` wildcards. */
static bool capture_wildcards(struct bytes filter, struct bytes subject,
                              struct wildcard_captures *match)
{
    struct bytes wanted;
    struct bytes token;
    *match = (struct wildcard_captures){.count = 0};
    while (subject_next_token(&filter, &wanted)) {
        if (bytes_eq_str(wanted, ">")) {
            match->rest = subject;
        } else if (subject_next_token(&subject, &token) && bytes_eq_str(wanted, "*")) {
            if (match->count == MAPPING_STARS_MAX) {
                return false;
            }
            match->stars[match->count++] = token;
        }
    }
    return true;
}

bool js_mapping_is_too_large(const struct js_subject_mapping *mapping)
{
    struct bytes token;
    size_t stars = 0;
    for (struct bytes rest = mapping->from; subject_next_token(&rest, &token);) {
        stars += bytes_eq_str(token, "*");
    }
    return stars > MAPPING_STARS_MAX || mapping->from.len > JS_MAPPING_MAX ||
           mapping->to.len > JS_MAPPING_MAX;
}

bool js_mapping_is_valid(const struct js_subject_mapping *mapping)
{
    struct wildcard_captures match;
    struct bytes to = mapping->to;
    struct bytes text;
    uint64_t used = 0;
    bool has_rest = false;
    if (!subject_is_filter(mapping->from) || js_mapping_is_too_large(mapping) || to.len == 0 ||
        to.data[to.len - 1] == '.' || !capture_wildcards(mapping->from, mapping->from, &match)) {
        return false;
    }
    while (subject_next_token(&to, &text)) {
        const struct mapping_token token = parse_mapping_token(text);
        if (token.kind == MAPPING_BAD || has_rest) {
            return false;
        }
        has_rest = token.kind == MAPPING_REST;
        for (size_t i = 0; i < token.count; i++) {
            if (token.stars[i] == 0 || token.stars[i] > match.count) {
                return false;
            }
            used |= UINT64_C(1) << (token.stars[i] - 1);
        }
    }
    return has_rest == (match.rest.len > 0) && used == (UINT64_C(1) << match.count) - 1;
}

static uint64_t compute_partition(const struct mapping_token *token,
                                  const struct wildcard_captures *match)
{
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < token->count; i++) {
        struct bytes star = match->stars[token->stars[i] - 1];
        for (size_t at = 0; at < star.len; at++) {
            hash = (hash ^ star.data[at]) * 16777619u;
        }
    }
    return hash % token->partitions;
}

/* Builds a subject in `dest` from the template `to`. If `match` is NULL, the variable tokens become
 * wildcards. */
static struct bytes expand_mapping_template(struct bytes to, const struct wildcard_captures *match,
                                            uint8_t *dest)
{
    struct bytes text;
    size_t len = 0;
    while (subject_next_token(&to, &text)) {
        const struct mapping_token token = parse_mapping_token(text);
        char digits[TEXT_U64_MAX];
        if (match == NULL) {
            text = token.count > 0 ? BYTES_LITERAL("*") : text;
        } else if (token.kind == MAPPING_STAR) {
            text = match->stars[token.stars[0] - 1];
        } else if (token.kind == MAPPING_PARTITION) {
            text = text_u64(compute_partition(&token, match), digits);
        } else if (token.kind == MAPPING_REST) {
            text = match->rest;
        }
        size_t dot = len > 0 ? 1 : 0;
        if (text.data == NULL || len + dot + text.len > JS_MAPPING_MAX) {
            return bytes_of(NULL, 0);
        }
        memset(dest + len, '.', dot);
        memcpy(dest + len + dot, text.data, text.len);
        len += dot + text.len;
    }
    return bytes_of(dest, len);
}

struct bytes js_mapping_output_filter(const struct js_subject_mapping *mapping,
                                      uint8_t dest[JS_MAPPING_MAX])
{
    return expand_mapping_template(mapping->to, NULL, dest);
}

struct bytes js_mapping_apply(const struct js_subject_mapping *mapping, struct bytes subject,
                              uint8_t dest[JS_MAPPING_MAX])
{
    struct wildcard_captures match;
    if (!subject_matches(mapping->from, subject) ||
        !capture_wildcards(mapping->from, subject, &match)) {
        return bytes_of(NULL, 0);
    }
    return expand_mapping_template(mapping->to, &match, dest);
}
