/* Implements the `logfmt` parser stage. It accepts key=value, key="text with JSON escapes", and a
 * key without a value. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include "bytes/word.h"
#include "json/json_scan.h"

/* Tests eight bytes at once. Returns 0 if no byte of `word` is below `limit`; otherwise the lowest
 * set bit of the result is in the first such byte. */
static inline uint64_t mask_bytes_below(uint64_t word, uint8_t limit)
{
    return (word - EACH_BYTE(limit)) & ~word & EACH_BYTE(0x80);
}

/* Returns the offset of the next space, control character, '=' or '"', or `text.len` if there is
 * none. */
static inline size_t find_unquoted_end(struct bytes text, size_t at)
{
    for (; at + sizeof(uint64_t) <= text.len; at += sizeof(uint64_t)) {
        uint64_t word = get_u64(text.data + at);
        uint64_t ends = mask_bytes_below(word, ' ' + 1) |
                        mask_bytes_below(word ^ EACH_BYTE('='), 1) |
                        mask_bytes_below(word ^ EACH_BYTE('"'), 1);
        if (ends != 0) {
            return at + (size_t)__builtin_ctzll(ends) / 8;
        }
    }
    while (at < text.len && text.data[at] > ' ' && text.data[at] != '=' && text.data[at] != '"') {
        at++;
    }
    return at;
}

/* Returns the offset of the next quote or backslash, or `text.len` if there is none. */
static inline size_t find_quote_or_backslash(struct bytes text, size_t at)
{
    for (; at + sizeof(uint64_t) <= text.len; at += sizeof(uint64_t)) {
        uint64_t word = get_u64(text.data + at);
        uint64_t ends = mask_bytes_below(word ^ EACH_BYTE('\\'), 1) |
                        mask_bytes_below(word ^ EACH_BYTE('"'), 1);
        if (ends != 0) {
            return at + (size_t)__builtin_ctzll(ends) / 8;
        }
    }
    while (at < text.len && text.data[at] != '\\' && text.data[at] != '"') {
        at++;
    }
    return at;
}

static void skip_malformed_pair(struct logfmt_scan *scan, size_t at, const char *error)
{
    scan->error = error;
    scan->error_at = at;
    while (at < scan->text.len && scan->text.data[at] > ' ') {
        at++;
    }
    scan->at = at;
}

static void scan_quoted_value(struct logfmt_scan *scan, size_t start)
{
    struct bytes text = scan->text;
    size_t at = find_quote_or_backslash(text, start);
    while (at + 1 < text.len && text.data[at] == '\\') {
        scan->has_escapes = true;
        at = find_quote_or_backslash(text, at + 2);
    }
    if (at == text.len || text.data[at] != '"') {
        skip_malformed_pair(scan, text.len, "unterminated quoted value");
        return;
    }
    scan->value = bytes_of(text.data + start, at - start);
    scan->at = at + 1;
}

bool logfmt_next(struct logfmt_scan *scan)
{
    struct bytes text = scan->text;
    size_t start = scan->at;
    while (start < text.len && text.data[start] <= ' ') {
        start++;
    }
    if (start == text.len) {
        return false;
    }
    size_t at = find_unquoted_end(text, start);
    scan->key = bytes_of(text.data + start, at - start);
    scan->value = bytes_of(NULL, 0);
    scan->has_escapes = false;
    scan->error = NULL;
    if (at > start && at < text.len && text.data[at] == '=') {
        start = at + 1;
        if (start < text.len && text.data[start] == '"') {
            scan_quoted_value(scan, start + 1);
            return true;
        }
        at = find_unquoted_end(text, start);
        scan->value = bytes_of(text.data + start, at - start);
    }
    scan->at = at;
    if (at < text.len && text.data[at] > ' ') {
        skip_malformed_pair(scan, at, text.data[at] == '=' ? "unexpected '='" : "unexpected '\"'");
    }
    return true;
}

/* Returns the text with ' in place of each \', which logfmt allows and JSON does not. */
static struct bytes unescape_apostrophes(struct bytes text, struct line_fields *fields)
{
    uint8_t *copy = bytes_find(text, '\'') < text.len ? fields_alloc(fields, text.len) : NULL;
    size_t len = 0;
    if (copy == NULL) {
        return text;
    }
    for (size_t at = 0; at < text.len; at++) {
        if (text.data[at] == '\\' && at + 1 < text.len && text.data[++at] != '\'') {
            copy[len++] = '\\';
        }
        copy[len++] = text.data[at];
    }
    return bytes_of(copy, len);
}

/* Decodes the escape sequences in the current value. If one is invalid, sets `scan->error` and
 * returns false. */
static bool unescape_value(struct logfmt_scan *scan, struct line_fields *fields)
{
    if (scan->has_escapes) {
        struct bytes quoted =
            unescape_apostrophes(bytes_of(scan->value.data - 1, scan->value.len + 2), fields);
        uint8_t *scratch = fields_alloc(fields, quoted.len);
        struct json_scan string =
            json_scan_of(bytes_of(quoted.data, scratch ? quoted.len : 0), scratch);
        scan->value = json_scan_string(&string);
        scan->has_escapes = false;
        scan->error = string.failed ? "invalid quoted value" : NULL;
        scan->error_at = scan->at;
    }
    return scan->error == NULL;
}

/* Advances to the next well-formed pair; returns false at the end. In strict mode, a malformed pair
 * sets __error__ and ends the parsing. */
static inline bool next_valid_pair(const struct pipeline_step *step, struct logfmt_scan *scan,
                                   struct line_fields *fields)
{
    while (logfmt_next(scan)) {
        bool is_strict = step->stage->is_strict;
        if (scan->error == NULL && (!is_strict || unescape_value(scan, fields))) {
            return true;
        }
        if (is_strict) {
            fields_set_error(fields, "LogfmtParserErr", "logfmt syntax error at pos %zu : %s",
                             scan->error_at + 1, scan->error);
            return false;
        }
    }
    return false;
}

static bool run_logfmt(const struct pipeline_step *step, struct line_fields *fields)
{
    struct logfmt_scan scan = {.text = fields->text};
    while (!fields_all_needed_are_parsed(fields) && next_valid_pair(step, &scan, fields)) {
        uint16_t field = scan.value.len > 0 || step->stage->keeps_empty
                             ? fields_resolve_extracted_key(fields, bytes_of(NULL, 0), scan.key)
                             : FIELD_NONE;
        if (field != FIELD_NONE && unescape_value(&scan, fields)) {
            fields_set(fields, field, scan.value);
        }
    }
    return true;
}

struct logfmt_extraction {
    struct bytes key; /* the key to extract, sanitized like a label name */
    uint16_t field;
};

static bool run_logfmt_by_name(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct logfmt_extraction *wanted = step->data;
    bool is_found[PLAN_ASSIGNS_MAX] = {false};
    for (size_t i = 0; i < step->count; i++) {
        if (fields->list[wanted[i].field].source == FIELD_UNSET) {
            fields_set(fields, wanted[i].field, bytes_of(NULL, 0));
        }
    }
    struct logfmt_scan scan = {.text = fields->text};
    size_t left = step->count;
    while ((left > 0 || step->stage->is_strict) && next_valid_pair(step, &scan, fields)) {
        uint8_t scratch[FIELD_NAME_MAX];
        struct bytes key = bytes_of(scratch, fields_sanitize_key(scan.key, scratch, 0));
        for (size_t i = 0; i < step->count && key.len <= FIELD_NAME_MAX; i++) {
            if (!is_found[i] && bytes_eq(key, wanted[i].key) && unescape_value(&scan, fields)) {
                fields_set(fields, fields_add_suffix_if_name_taken(fields, wanted[i].field),
                           scan.value);
                is_found[i] = true;
                left--;
            }
        }
    }
    return true;
}

void prepare_logfmt_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->count = step_count_assignments(plan, step);
    struct logfmt_extraction *wanted = step->data = plan_alloc(plan, step->count * sizeof(*wanted));
    step->run = step->count > 0 ? run_logfmt_by_name : run_logfmt;
    plan->labels_are_made = true;
    for (const struct logql_assignment *each = step->stage->assigns; each != NULL;
         each = each->next) {
        uint8_t scratch[FIELD_NAME_MAX];
        size_t len = fields_sanitize_key(each->text, scratch, 0);
        if (len == 0 || len > FIELD_NAME_MAX) {
            plan_fail(plan, "logfmt %.*s: a key must be 1 to %d bytes long",
                      BYTES_PRINT(each->name), FIELD_NAME_MAX - 1);
            return;
        }
        wanted->key = bytes_of(memcpy(plan_alloc(plan, len), scratch, len), len);
        wanted++->field = plan_declare_field(plan, each->name);
    }
}
