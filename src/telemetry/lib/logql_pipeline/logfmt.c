/* Implements the `logfmt` parser stage. It accepts key=value, key="text with JSON escapes", and a
 * key without a value. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include "bytes/word.h"
#include "json/json_scan.h"

/* Tests eight bytes at once. Returns 0 if no byte of `word` is below `limit`; otherwise the lowest
 * set bit of the result is in the first such byte. */
static inline uint64_t bytes_below(uint64_t word, uint8_t limit)
{
    return (word - EACH_BYTE(limit)) & ~word & EACH_BYTE(0x80);
}

/* Returns the offset of the next space, control character, '=' or '"', or `text.len` if there is
 * none. */
static inline size_t end_of_bare(struct bytes text, size_t at)
{
    for (; at + sizeof(uint64_t) <= text.len; at += sizeof(uint64_t)) {
        uint64_t word = get_u64(text.data + at);
        uint64_t ends = bytes_below(word, ' ' + 1) | bytes_below(word ^ EACH_BYTE('='), 1) |
                        bytes_below(word ^ EACH_BYTE('"'), 1);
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
static inline size_t end_of_quoted(struct bytes text, size_t at)
{
    for (; at + sizeof(uint64_t) <= text.len; at += sizeof(uint64_t)) {
        uint64_t word = get_u64(text.data + at);
        uint64_t ends =
            bytes_below(word ^ EACH_BYTE('\\'), 1) | bytes_below(word ^ EACH_BYTE('"'), 1);
        if (ends != 0) {
            return at + (size_t)__builtin_ctzll(ends) / 8;
        }
    }
    while (at < text.len && text.data[at] != '\\' && text.data[at] != '"') {
        at++;
    }
    return at;
}

static void pass_wrong_pair(struct logfmt_scan *scan, size_t at, const char *wrong)
{
    scan->wrong = wrong;
    scan->wrong_at = at;
    while (at < scan->text.len && scan->text.data[at] > ' ') {
        at++;
    }
    scan->at = at;
}

static void take_quoted_value(struct logfmt_scan *scan, size_t start)
{
    struct bytes text = scan->text;
    size_t at = end_of_quoted(text, start);
    while (at + 1 < text.len && text.data[at] == '\\') {
        scan->has_escapes = true;
        at = end_of_quoted(text, at + 2);
    }
    if (at == text.len || text.data[at] != '"') {
        pass_wrong_pair(scan, text.len, "unterminated quoted value");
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
    size_t at = end_of_bare(text, start);
    scan->key = bytes_of(text.data + start, at - start);
    scan->value = bytes_of(NULL, 0);
    scan->has_escapes = false;
    scan->wrong = NULL;
    if (at > start && at < text.len && text.data[at] == '=') {
        start = at + 1;
        if (start < text.len && text.data[start] == '"') {
            take_quoted_value(scan, start + 1);
            return true;
        }
        at = end_of_bare(text, start);
        scan->value = bytes_of(text.data + start, at - start);
    }
    scan->at = at;
    if (at < text.len && text.data[at] > ' ') {
        pass_wrong_pair(scan, at, text.data[at] == '=' ? "unexpected '='" : "unexpected '\"'");
    }
    return true;
}

/* Decodes the escape sequences in the current value. If one is invalid, sets `scan->error` and
 * returns false. */
static bool undo_value_escapes(struct logfmt_scan *scan, struct fields *fields)
{
    if (scan->has_escapes) {
        struct bytes quoted = bytes_of(scan->value.data - 1, scan->value.len + 2);
        uint8_t *room = fields_take(fields, quoted.len);
        struct json_scan string = json_scan_of(bytes_of(quoted.data, room ? quoted.len : 0), room);
        scan->value = json_scan_string(&string);
        scan->has_escapes = false;
        scan->wrong = string.failed ? "invalid quoted value" : NULL;
        scan->wrong_at = scan->at;
    }
    return scan->wrong == NULL;
}

/* Advances to the next well-formed pair; returns false at the end. In strict mode, a malformed pair
 * sets __error__ and ends the parsing. */
static inline bool next_sound_pair(const struct step *step, struct logfmt_scan *scan,
                                   struct fields *fields)
{
    while (logfmt_next(scan)) {
        bool is_strict = step->stage->is_strict;
        if (scan->wrong == NULL && (!is_strict || undo_value_escapes(scan, fields))) {
            return true;
        }
        if (is_strict) {
            fields_fail(fields, "LogfmtParserErr", "logfmt syntax error at pos %zu : %s",
                        scan->wrong_at + 1, scan->wrong);
            return false;
        }
    }
    return false;
}

static bool run_logfmt(const struct step *step, struct fields *fields)
{
    struct logfmt_scan scan = {.text = fields->text};
    while (!fields_suffice(fields) && next_sound_pair(step, &scan, fields)) {
        uint16_t field = scan.value.len > 0 || step->stage->keeps_empty
                             ? fields_for_key(fields, bytes_of(NULL, 0), scan.key)
                             : FIELD_NONE;
        if (field != FIELD_NONE && undo_value_escapes(&scan, fields)) {
            fields_set(fields, field, scan.value);
        }
    }
    return true;
}

struct wanted_key {
    struct bytes key; /* the key to extract, sanitized like a label name */
    uint16_t field;
};

static bool run_logfmt_by_name(const struct step *step, struct fields *fields)
{
    const struct wanted_key *wanted = step->own;
    bool is_found[PLAN_ASSIGNS_MAX] = {false};
    for (size_t i = 0; i < step->count; i++) {
        if (fields_beside(fields, wanted[i].field) == wanted[i].field) {
            fields_set(fields, wanted[i].field, bytes_of(NULL, 0));
        }
    }
    struct logfmt_scan scan = {.text = fields->text};
    size_t left = step->count;
    while ((left > 0 || step->stage->is_strict) && next_sound_pair(step, &scan, fields)) {
        uint8_t room[FIELD_NAME_MAX];
        struct bytes key = bytes_of(room, fields_clean(scan.key, room, 0));
        for (size_t i = 0; i < step->count && key.len <= FIELD_NAME_MAX; i++) {
            if (!is_found[i] && bytes_eq(key, wanted[i].key) && undo_value_escapes(&scan, fields)) {
                fields_set(fields, fields_beside(fields, wanted[i].field), scan.value);
                is_found[i] = true;
                left--;
            }
        }
    }
    return true;
}

void step_logfmt(struct plan *plan, struct step *step)
{
    step->count = step_count_assigns(plan, step);
    struct wanted_key *wanted = step->own = plan_take(plan, step->count * sizeof(*wanted));
    step->run = step->count > 0 ? run_logfmt_by_name : run_logfmt;
    plan->labels_are_made = true;
    for (const struct logql_assign *each = step->stage->assigns; each != NULL; each = each->next) {
        uint8_t room[FIELD_NAME_MAX];
        size_t len = fields_clean(each->text, room, 0);
        if (len == 0 || len > FIELD_NAME_MAX) {
            plan_refuse(plan, "logfmt %.*s: a key must be 1 to %d bytes long",
                        BYTES_PRINT(each->name), FIELD_NAME_MAX - 1);
            return;
        }
        wanted->key = bytes_of(memcpy(plan_take(plan, len), room, len), len);
        wanted++->field = plan_field(plan, each->name);
    }
}
