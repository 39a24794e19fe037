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
    MAPPING_REST,
    /* The remaining kinds cut one token, and need feature level 4. */
    MAPPING_LEFT,
    MAPPING_RIGHT,
    MAPPING_SPLIT,
    MAPPING_SPLIT_FROM_LEFT,
    MAPPING_SPLIT_FROM_RIGHT,
    MAPPING_SLICE_FROM_LEFT,
    MAPPING_SLICE_FROM_RIGHT
};

struct mapping_token {
    enum mapping_token_kind kind;
    uint64_t partitions;
    uint64_t size;          /* of a piece that is cut off */
    struct bytes delimiter; /* for MAPPING_SPLIT */
    size_t count;
    uint64_t stars[MAPPING_STARS_MAX]; /* wildcard numbers, starting at 1 */
};

/* What the wildcards have matched. */
struct wildcard_captures {
    size_t count;
    struct bytes stars[MAPPING_STARS_MAX];
    struct bytes rest;
};

/* Parses a function that cuts a token. `list` holds its two arguments. */
static struct mapping_token parse_cutting_function(struct bytes name, struct bytes list)
{
    static const struct {
        const char *name;
        enum mapping_token_kind kind;
    } FUNCTIONS[] = {{"left", MAPPING_LEFT},
                     {"right", MAPPING_RIGHT},
                     {"split", MAPPING_SPLIT},
                     {"splitFromLeft", MAPPING_SPLIT_FROM_LEFT},
                     {"splitFromRight", MAPPING_SPLIT_FROM_RIGHT},
                     {"sliceFromLeft", MAPPING_SLICE_FROM_LEFT},
                     {"sliceFromRight", MAPPING_SLICE_FROM_RIGHT}};
    struct mapping_token token = {.kind = MAPPING_BAD, .count = 1};
    struct bytes star;
    struct bytes extra;
    if (!text_next_item(&list, &star) || text_parse_u64(star, &token.stars[0]) != ERR_OK ||
        !text_next_item(&list, &token.delimiter) || text_next_item(&list, &extra)) {
        return token;
    }
    const bool has_size = text_parse_u64(token.delimiter, &token.size) == ERR_OK;
    for (size_t i = 0; i < COUNT_OF(FUNCTIONS); i++) {
        if (bytes_eq_nocase(name, bytes_of_str(FUNCTIONS[i].name)) &&
            (FUNCTIONS[i].kind == MAPPING_SPLIT ? token.delimiter.len > 0 : has_size)) {
            token.kind = FUNCTIONS[i].kind;
        }
    }
    return token;
}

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
    if (!is_partition && !bytes_eq_nocase(name, BYTES_LITERAL("wildcard"))) {
        return parse_cutting_function(name, list);
    }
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
    } else if (!is_partition && token.count == 1) {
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

bool js_mapping_is_valid(const struct js_subject_mapping *mapping, bool is_level_4)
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
        if (token.kind == MAPPING_BAD || has_rest || (token.kind >= MAPPING_LEFT && !is_level_4)) {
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
    return has_rest == (match.rest.len > 0) &&
           (is_level_4 || used == (UINT64_C(1) << match.count) - 1);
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

/* Appends a token to the subject in `w`, unless the token is empty. */
static void write_token(struct writer *w, struct bytes token)
{
    write_raw(w, bytes_of(".", w->to->len > 0 && token.len > 0 ? 1 : 0));
    write_raw(w, token);
}

static void write_split_token(struct writer *w, struct bytes text, struct bytes delimiter)
{
    const size_t before = w->to->len;
    size_t from = 0;
    for (size_t at = 0; at < text.len;) {
        if (bytes_has_prefix(bytes_from(text, at), delimiter)) {
            write_token(w, bytes_of(text.data + from, at - from));
            at += delimiter.len;
            from = at;
        } else {
            at++;
        }
    }
    write_token(w, bytes_from(text, from));
    if (w->to->len == before) {
        write_token(w, text); /* the token has only delimiters */
    }
}

/* Appends the pieces of `text`. A token that is too short to cut stays whole, and so does a token
 * whose pieces could be wildcards. */
static void write_cut_token(struct writer *w, const struct mapping_token *token, struct bytes text)
{
    const enum mapping_token_kind kind = token->kind;
    const size_t size = (size_t)min_u64(token->size, text.len);
    if (bytes_find(text, '*') < text.len || bytes_find(text, '>') < text.len ||
        (kind != MAPPING_SPLIT && (size == 0 || size == text.len))) {
        write_token(w, text);
    } else if (kind == MAPPING_SPLIT) {
        write_split_token(w, text, token->delimiter);
    } else if (kind == MAPPING_LEFT || kind == MAPPING_RIGHT) {
        write_token(w, bytes_of(text.data + (kind == MAPPING_LEFT ? 0 : text.len - size), size));
    } else if (kind == MAPPING_SPLIT_FROM_LEFT || kind == MAPPING_SPLIT_FROM_RIGHT) {
        const size_t cut = kind == MAPPING_SPLIT_FROM_LEFT ? size : text.len - size;
        write_token(w, bytes_of(text.data, cut));
        write_token(w, bytes_from(text, cut));
    } else {
        size_t at = kind == MAPPING_SLICE_FROM_LEFT ? 0 : text.len % size;
        write_token(w, bytes_of(text.data, at));
        for (; at < text.len; at += size) {
            write_token(w, bytes_of(text.data + at, min_u64(size, text.len - at)));
        }
    }
}

/* Builds a subject in `dest` from the template `to`. If `match` is NULL, the variable tokens become
 * wildcards. */
static struct bytes expand_mapping_template(struct bytes to, const struct wildcard_captures *match,
                                            uint8_t *dest)
{
    struct bytes text;
    struct buf subject = {.data = dest, .cap = JS_MAPPING_MAX, .max = JS_MAPPING_MAX};
    struct writer w = writer_of(&subject);
    while (subject_next_token(&to, &text)) {
        const struct mapping_token token = parse_mapping_token(text);
        char digits[TEXT_U64_MAX];
        if (match == NULL && token.kind >= MAPPING_SPLIT) {
            write_token(&w, BYTES_LITERAL(">")); /* the number of tokens varies */
            break;
        }
        if (match != NULL && token.kind >= MAPPING_LEFT) {
            write_cut_token(&w, &token, match->stars[token.stars[0] - 1]);
            continue;
        }
        if (match == NULL) {
            text = token.count > 0 ? BYTES_LITERAL("*") : text;
        } else if (token.kind == MAPPING_STAR) {
            text = match->stars[token.stars[0] - 1];
        } else if (token.kind == MAPPING_PARTITION) {
            text = text_u64(compute_partition(&token, match), digits);
        } else if (token.kind == MAPPING_REST) {
            text = match->rest;
        }
        if (text.data == NULL) {
            return bytes_of(NULL, 0);
        }
        write_token(&w, text);
    }
    return w.err == ERR_OK ? buf_bytes(&subject) : bytes_of(NULL, 0);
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
