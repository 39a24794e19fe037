/* Converts rule files to API requests. See rule_file.h. */
#include "rule_file/rule_file.h"

#include "alert_template/alert_template.h"
#include "doc/doc.h"
#include "logql_promql_parser/ql_parser.h"
#include "map/map.h"
#include "text/text.h"
#include "json/json_out.h"

#include <ctype.h>

enum {
    RULE_FILE_TREE_MAX = 16 * RULE_FILE_BYTES_MAX,
    RULE_FILE_BODY_MAX = 256 * 1024,
    QUERY_TREE_MAX = 4 * 1024 * 1024,
    GROUP_NAME_KEPT = 18, /* bytes of the group's name in a rule's name */
    NAME_HASH_LEN = 8,
    KEY_SHOWN_MAX = 60
};

/* A rule that is being converted. */
struct rule_conversion {
    struct rule_file_reader *reader;
    const struct doc *group;
    const struct doc *rule;
    struct rule_file_location location;
    uint32_t position;                /* in the file */
    enum rule_file_language fallback; /* for a query that is valid in both languages, or none */
};

static struct bytes text_of_key(const struct doc *map, const char *key)
{
    const struct doc *value = map->kind == DOC_MAP ? doc_find(map, key) : NULL;
    return value != NULL && value->kind == DOC_TEXT ? value->text : BYTES_LITERAL("");
}

static bool is_unset(const struct doc *value)
{
    return value == NULL || (value->kind == DOC_TEXT && value->text.len == 0);
}

/* Reports each key of `map` that is repeated or is not in `known`, which ends with NULL. */
static void report_ignored_keys(struct rule_file_reader *reader, const struct doc *map,
                                struct bytes title, const char *const *known)
{
    for (const struct doc *value = map->first; value != NULL; value = value->next) {
        const char *const *name = known;
        while (*name != NULL && !text_same_name(value->name->text, bytes_of_str(*name))) {
            name++;
        }
        if (*name == NULL || doc_find(map, *name) != value) {
            struct err_note why;
            (void)err_note_set(&why, ERR_OK, "the key \"%.*s\" is %s",
                               BYTES_PRINT(text_truncate(value->name->text, KEY_SHOWN_MAX)),
                               *name == NULL ? "not supported" : "repeated");
            reader->problem(reader, (struct rule_file_location){value->name->line, title},
                            RULE_FILE_IGNORED, why.text);
        }
    }
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Appends the words of `text` in lower case, separated by '-': "HighErrorRate" becomes
 * "high-error-rate". Stops when `to` is full. */
static void append_kebab_case(struct bytes text, struct writer *to)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t before = i > 0 ? text.data[i - 1] : ' ';
        if (!isalnum(text.data[i])) {
            continue;
        }
        if (to->to->len > 0 && (!isalnum(before) || (islower(before) && isupper(text.data[i])))) {
            write_u8(to, '-');
        }
        write_u8(to, isupper(text.data[i]) ? (uint8_t)(text.data[i] - 'A' + 'a') : text.data[i]);
    }
}

static bool is_ascii(struct bytes text)
{
    size_t len = 0;
    while (len < text.len && text.data[len] < 0x80) {
        len++;
    }
    return len == text.len;
}

/* Appends the words of a group's and an alert's name. Where words are lost, because they are too
 * long or not ASCII, a hash keeps the rule from replacing one that another import has created. */
static void append_rule_slug(struct bytes group, struct bytes alert, struct buf *slug)
{
    const struct bytes kept = text_truncate(group, GROUP_NAME_KEPT);
    struct writer to = writer_of(slug);
    append_kebab_case(kept, &to);
    append_kebab_case(alert, &to);
    if (to.err == ERR_OK && kept.len == group.len && is_ascii(group) && is_ascii(alert)) {
        return;
    }
    char hex[17];
    text_hex64(hash_bytes((struct hash_seed){hash_bytes((struct hash_seed){0}, group), 0}, alert),
               hex);
    slug->len = min_u64(slug->len, slug->max - NAME_HASH_LEN - 1);
    to = writer_of(slug);
    append_kebab_case(bytes_of(hex, NAME_HASH_LEN), &to);
}

static void make_rule_name(const struct rule_conversion *source, char dest[RULE_FILE_NAME_MAX + 1])
{
    struct buf slug;
    buf_init(&slug, RULE_FILE_NAME_MAX);
    append_rule_slug(text_of_key(source->group, "name"), source->location.title, &slug);
    CHECK_OK(bytes_to_cstr(slug.len > 0 ? buf_bytes(&slug) : BYTES_LITERAL("rule"), dest,
                           RULE_FILE_NAME_MAX + 1));
    buf_done(&slug);
}

/* ---- languages ------------------------------------------------------------------------------- */

static bool is_metric_query(struct bytes text, enum ql_dialect dialect)
{
    struct arena arena;
    struct ql_query query;
    struct err_note note = {""};
    arena_init(&arena, 4096, QUERY_TREE_MAX);
    const bool is_valid =
        ql_parse(text, dialect, &arena, &query, &note) == ERR_OK && query.expr != NULL;
    arena_done(&arena);
    return is_valid;
}

/* Returns the only language in which the rule's query is valid, or RULE_FILE_DETECT. */
static enum rule_file_language only_language_of(const struct doc *rule, bool *ret_is_valid)
{
    const bool is_promql = is_metric_query(text_of_key(rule, "expr"), QL_DIALECT_PROMQL);
    const bool is_logql = is_metric_query(text_of_key(rule, "expr"), QL_DIALECT_LOGQL);
    *ret_is_valid = is_promql || is_logql;
    return is_promql == is_logql ? RULE_FILE_DETECT
           : is_promql           ? RULE_FILE_PROMQL
                                 : RULE_FILE_LOGQL;
}

static const struct doc *first_rule_of(const struct doc *group)
{
    const struct doc *rules = group->kind == DOC_MAP ? doc_find(group, "rules") : NULL;
    return rules != NULL && rules->kind == DOC_LIST ? rules->first : NULL;
}

/* Returns the language of all those queries of a file that have only one, or RULE_FILE_DETECT. */
static enum rule_file_language common_language_of(const struct doc *groups)
{
    enum rule_file_language common = RULE_FILE_DETECT;
    for (const struct doc *group = groups->first; group != NULL; group = group->next) {
        for (const struct doc *rule = first_rule_of(group); rule != NULL; rule = rule->next) {
            bool is_valid = false;
            const enum rule_file_language own = only_language_of(rule, &is_valid);
            if (own != RULE_FILE_DETECT && common != RULE_FILE_DETECT && own != common) {
                return RULE_FILE_DETECT;
            }
            common = own != RULE_FILE_DETECT ? own : common;
        }
    }
    return common;
}

static enum err write_rule_language(const struct rule_conversion *source, struct json_out *out,
                                    struct err_note *note)
{
    struct rule_file_reader *reader = source->reader;
    bool is_valid = false;
    const enum rule_file_language only = only_language_of(source->rule, &is_valid);
    const enum rule_file_language known = reader->language != RULE_FILE_DETECT ? reader->language
                                          : only != RULE_FILE_DETECT           ? only
                                                                               : source->fallback;
    const bool is_logql = known == RULE_FILE_LOGQL;
    if (reader->is_for_third_level) { /* The node tries LogQL first. */
        const bool is_read_as_logql = only != RULE_FILE_PROMQL;
        return !is_valid || is_logql == is_read_as_logql
                   ? ERR_OK
                   : err_note_set(note, ERR_UNSUPPORTED,
                                  "below feature version 4, the query would be read as %s: upgrade "
                                  "all nodes, or check --language",
                                  is_read_as_logql ? "LogQL" : "PromQL");
    }
    if (known == RULE_FILE_DETECT && is_valid) {
        reader->problem(reader, source->location, RULE_FILE_ASSUMED,
                        "the query is read as PromQL: for a Loki rule, use --language logql");
    }
    if (known != RULE_FILE_DETECT || is_valid) {
        json_out_field_str(out, "language", is_logql ? "logql" : "promql");
    }
    return ERR_OK;
}

/* ---- rules ----------------------------------------------------------------------------------- */

/* Removes a number with this unit from the front of `*text`, and returns it. Returns 0 if there is
 * none. */
static uint64_t take_count_of_unit(struct bytes *text, uint8_t unit)
{
    const size_t len = text->len > 0 ? bytes_find(*text, unit) : 0;
    uint64_t count = 0;
    if (len == text->len || text_parse_u64(bytes_of(text->data, len), &count) != ERR_OK ||
        count > UINT16_MAX) {
        return 0;
    }
    *text = bytes_from(*text, len + 1);
    return count;
}

/* A duration in a rule file can begin with years and weeks. */
static enum err read_rule_duration(struct bytes text, uint64_t *ret_ms)
{
    uint64_t days = 365 * take_count_of_unit(&text, 'y');
    days += 7 * take_count_of_unit(&text, 'w');
    uint64_t rest_ms = 0;
    if (text.len > 0) {
        TRY(text_read_time_ms(text, &rest_ms));
    }
    return __builtin_add_overflow(days * 86400000, rest_ms, ret_ms) ? ERR_TOO_LARGE : ERR_OK;
}

/* Writes the duration `value`, if it is set, as the JSON field `field`. */
static enum err write_rule_duration(const struct doc *value, const char *field,
                                    struct json_out *out, struct err_note *note)
{
    uint64_t ms = 0;
    char text[TEXT_DURATION_MAX];
    if (is_unset(value)) {
        return ERR_OK;
    }
    if (value->kind != DOC_TEXT || read_rule_duration(value->text, &ms) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" must be a duration such as 5m",
                            BYTES_PRINT(value->name->text));
    }
    text_duration(ms, text);
    if (ms > 0) {
        json_out_field_str(out, field, text);
    }
    return ERR_OK;
}

/* Writes the entries of a mapping into an open JSON object. An annotation with an unsupported
 * template is omitted, because the alert is useful without it. */
static enum err write_label_mapping(const struct rule_conversion *source, const struct doc *map,
                                    bool are_annotations, struct json_out *out,
                                    struct err_note *note)
{
    if (is_unset(map)) {
        return ERR_OK;
    }
    bool is_valid = map->kind == DOC_MAP;
    for (const struct doc *pair = map->first; is_valid && pair != NULL; pair = pair->next) {
        struct err_note why = {""};
        is_valid = pair->kind == DOC_TEXT;
        if (is_valid && are_annotations && alert_template_check(pair->text, &why) != ERR_OK) {
            (void)err_note_wrap(&why, ERR_BAD_INPUT, "annotation %.*s",
                                BYTES_PRINT(text_truncate(pair->name->text, KEY_SHOWN_MAX)));
            source->reader->problem(source->reader,
                                    (struct rule_file_location){pair->line, source->location.title},
                                    RULE_FILE_IGNORED, why.text);
        } else if (is_valid) {
            json_out_key_bytes(out, pair->name->text);
            json_out_bytes(out, pair->text);
        }
    }
    return is_valid ? ERR_OK
                    : err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" must map names to strings",
                                   BYTES_PRINT(map->name->text));
}

/* Writes the fields that need feature level 4. */
static enum err write_group_and_options(const struct rule_conversion *source, struct json_out *out,
                                        struct err_note *note)
{
    const struct bytes limit = text_of_key(source->group, "limit");
    uint64_t number = 0;
    if (limit.len > 0 && (text_parse_u64(limit, &number) != ERR_OK || number > INT32_MAX)) {
        return err_note_set(note, ERR_BAD_INPUT, "\"limit\" must be a whole number");
    }
    json_out_field_u64(out, "limit", number);
    json_out_field_bytes(out, "file", source->reader->file);
    json_out_field_bytes(out, "group", text_of_key(source->group, "name"));
    json_out_field_u64(out, "position", source->position);
    TRY(write_rule_duration(doc_find(source->group, "query_offset"), "query_offset", out, note));
    return write_rule_duration(doc_find(source->rule, "keep_firing_for"), "keep_firing_for", out,
                               note);
}

static enum err write_rule_body(const struct rule_conversion *source, struct json_out *out,
                                struct err_note *note)
{
    json_out_object(out);
    json_out_field_bytes(out, text_of_key(source->rule, "record").len > 0 ? "record" : "alertname",
                         source->location.title);
    json_out_field_bytes(out, "query", text_of_key(source->rule, "expr"));
    json_out_field_bytes(out, "receiver", source->reader->receiver);
    TRY(write_rule_duration(doc_find(source->rule, "for"), "for", out, note));
    TRY(write_rule_duration(doc_find(source->group, "interval"), "every", out, note));
    if (!source->reader->is_for_third_level) {
        TRY(write_group_and_options(source, out, note));
    }
    TRY(write_rule_language(source, out, note));
    /* The last of two equal keys counts, so the rule's labels override the group's. */
    json_out_field_object(out, "labels");
    TRY(write_label_mapping(source, doc_find(source->group, "labels"), false, out, note));
    TRY(write_label_mapping(source, doc_find(source->rule, "labels"), false, out, note));
    json_out_object_end(out);
    json_out_field_object(out, "annotations");
    TRY(write_label_mapping(source, doc_find(source->rule, "annotations"), true, out, note));
    json_out_object_end(out);
    json_out_object_end(out);
    return out->err == ERR_OK ? ERR_OK : err_note_set(note, ERR_TOO_LARGE, "the rule is too large");
}

static void convert_rule(struct rule_conversion *source)
{
    /* The first key needs feature level 4. */
    static const char *const KEYS[] = {"keep_firing_for", "record",      "alert", "expr", "for",
                                       "labels",          "annotations", NULL};
    struct rule_file_reader *reader = source->reader;
    const struct bytes record = text_of_key(source->rule, "record");
    const struct bytes alert = text_of_key(source->rule, "alert");
    source->location =
        (struct rule_file_location){source->rule->line, record.len > 0 ? record : alert};
    const char *why =
        (record.len > 0) == (alert.len > 0) || text_of_key(source->rule, "expr").len == 0
            ? "a rule needs the key \"expr\", and either \"alert\" or \"record\""
        : record.len > 0 && reader->is_for_third_level ? "recording rules require feature version 4"
                                                       : NULL;
    if (why != NULL) {
        reader->problem(reader, source->location, RULE_FILE_SKIPPED, why);
        return;
    }
    char name[RULE_FILE_NAME_MAX + 1];
    struct err_note note = {""};
    struct json_out out;
    struct buf body;
    buf_init(&body, RULE_FILE_BODY_MAX);
    json_out_init(&out, &body, false);
    if (write_rule_body(source, &out, &note) == ERR_OK) {
        report_ignored_keys(reader, source->rule, source->location.title,
                            KEYS + (reader->is_for_third_level ? 1 : 0));
        make_rule_name(source, name);
        reader->rule(reader, source->location, name, buf_bytes(&body));
    } else {
        reader->problem(reader, source->location, RULE_FILE_SKIPPED, note.text);
    }
    buf_done(&body);
}

static void convert_rule_group(struct rule_conversion *source)
{
    /* The first two keys need feature level 4. */
    static const char *const KEYS[] = {"limit",  "query_offset", "name", "interval",
                                       "labels", "rules",        NULL};
    struct rule_file_reader *reader = source->reader;
    const struct doc *group = source->group;
    const struct rule_file_location location = {group->line, text_of_key(group, "name")};
    const struct doc *rules = group->kind == DOC_MAP ? doc_find(group, "rules") : NULL;
    if (rules == NULL || (rules->kind != DOC_LIST && !is_unset(rules))) {
        reader->problem(reader, location, RULE_FILE_SKIPPED,
                        "a group needs the key \"rules\" with a list");
        return;
    }
    report_ignored_keys(reader, group, location.title, KEYS + (reader->is_for_third_level ? 2 : 0));
    for (source->rule = rules->first; source->rule != NULL; source->rule = source->rule->next) {
        convert_rule(source);
        source->position++;
    }
}

static enum err convert_rule_groups(struct rule_file_reader *reader, const struct doc *root,
                                    struct err_note *note)
{
    static const char *const KEYS[] = {"groups", "namespace", NULL};
    if (root != NULL && bytes_eq_str(text_of_key(root, "kind"), "PrometheusRule")) {
        root = doc_find(root, "spec");
    }
    const struct doc *groups =
        root != NULL && root->kind == DOC_MAP ? doc_find(root, "groups") : NULL;
    if (groups == NULL || groups->kind != DOC_LIST) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "not a rule file: expected the key \"groups\" with a list");
    }
    report_ignored_keys(reader, root, BYTES_LITERAL(""), KEYS);
    struct rule_conversion source = {.reader = reader, .fallback = common_language_of(groups)};
    for (source.group = groups->first; source.group != NULL; source.group = source.group->next) {
        convert_rule_group(&source);
    }
    return ERR_OK;
}

enum err rule_file_read(struct rule_file_reader *reader, struct bytes file, struct err_note *note)
{
    const struct doc *root = NULL;
    struct arena arena;
    arena_init(&arena, 64 * 1024, RULE_FILE_TREE_MAX);
    enum err err = doc_parse_settings(file, &arena, &root, note);
    if (err == ERR_OK) {
        err = convert_rule_groups(reader, root, note);
    }
    arena_done(&arena);
    return err;
}
