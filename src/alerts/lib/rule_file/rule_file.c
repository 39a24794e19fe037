/* Converts rule files to API requests. See rule_file.h. */
#include "rule_file/rule_file.h"

#include "alert_template/alert_template.h"
#include "doc/doc.h"
#include "map/map.h"
#include "text/text.h"
#include "json/json_out.h"

#include <ctype.h>
#include <stdio.h>

enum {
    RULE_FILE_TREE_MAX = 16 * RULE_FILE_BYTES_MAX,
    RULE_FILE_BODY_MAX = 256 * 1024,
    NAME_NUMBER_MAX = 5, /* bytes of the suffix that makes a name unique, such as "-2" */
    NAME_HASH_LEN = 8,
    KEY_SHOWN_MAX = 60
};

/* A rule that is being converted. */
struct rule_conversion {
    struct rule_file_reader *reader;
    const struct doc *group;
    const struct doc *rule;
    struct rule_file_location location;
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
            reader->problem(reader, (struct rule_file_location){value->name->line, title}, false,
                            why.text);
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
    const struct bytes kept = text_truncate(group, RULE_FILE_NAME_MAX / 3);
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

static bool is_name_taken(const struct rule_file_reader *reader, const char *name)
{
    for (size_t i = 0; i < reader->name_count; i++) {
        if (strcmp(reader->names[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* Chooses and reserves the name of a rule. */
static const char *reserve_rule_name(const struct rule_conversion *source)
{
    struct rule_file_reader *reader = source->reader;
    if (reader->names == NULL) {
        reader->names = mem_alloc_array(RULE_FILE_RULES_MAX, sizeof(*reader->names));
    }
    char *name = reader->names[reader->name_count];
    struct buf slug;
    buf_init(&slug, RULE_FILE_NAME_MAX - NAME_NUMBER_MAX);
    append_rule_slug(text_of_key(source->group, "name"), source->location.title, &slug);
    const struct bytes base = slug.len > 0 ? buf_bytes(&slug) : BYTES_LITERAL("rule");
    (void)snprintf(name, sizeof(*reader->names), "%.*s", BYTES_PRINT(base));
    for (unsigned number = 2; is_name_taken(reader, name); number++) {
        (void)snprintf(name, sizeof(*reader->names), "%.*s-%u", BYTES_PRINT(base), number);
    }
    reader->name_count++;
    buf_done(&slug);
    return name;
}

/* ---- rules ----------------------------------------------------------------------------------- */

/* Writes the duration `value`, if it is set, as the JSON field `field`. */
static enum err write_rule_duration(const struct doc *value, const char *field,
                                    struct json_out *out, struct err_note *note)
{
    uint64_t ms = 0;
    char text[TEXT_DURATION_MAX];
    if (is_unset(value)) {
        return ERR_OK;
    }
    if (value->kind != DOC_TEXT || text_read_time_ms(value->text, &ms) != ERR_OK) {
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
                                    false, why.text);
        } else if (is_valid) {
            json_out_key_bytes(out, pair->name->text);
            json_out_bytes(out, pair->text);
        }
    }
    return is_valid ? ERR_OK
                    : err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" must map names to strings",
                                   BYTES_PRINT(map->name->text));
}

static enum err write_rule_body(const struct rule_conversion *source, struct json_out *out,
                                struct err_note *note)
{
    json_out_object(out);
    json_out_field_bytes(out, "alertname", source->location.title);
    json_out_field_bytes(out, "query", text_of_key(source->rule, "expr"));
    json_out_field_bytes(out, "receiver", source->reader->receiver);
    TRY(write_rule_duration(doc_find(source->rule, "for"), "for", out, note));
    TRY(write_rule_duration(doc_find(source->group, "interval"), "every", out, note));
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

static void convert_rule(struct rule_file_reader *reader, const struct doc *group,
                         const struct doc *rule)
{
    static const char *const KEYS[] = {"alert", "expr", "for", "labels", "annotations", NULL};
    const struct bytes record = text_of_key(rule, "record");
    const struct rule_conversion source = {
        reader, group, rule, {rule->line, record.len > 0 ? record : text_of_key(rule, "alert")}};
    const char *why = record.len > 0 ? "recording rules are not supported"
                      : source.location.title.len == 0 || text_of_key(rule, "expr").len == 0
                          ? "a rule needs the keys \"alert\" and \"expr\""
                      : reader->name_count == RULE_FILE_RULES_MAX ? "there are too many rules"
                                                                  : NULL;
    if (why != NULL) {
        reader->problem(reader, source.location, true, why);
        return;
    }
    /* The name is reserved first, so that correcting a rule does not rename the later ones. */
    const char *name = reserve_rule_name(&source);
    struct err_note note = {""};
    struct json_out out;
    struct buf body;
    buf_init(&body, RULE_FILE_BODY_MAX);
    json_out_init(&out, &body, false);
    if (write_rule_body(&source, &out, &note) == ERR_OK) {
        report_ignored_keys(reader, rule, source.location.title, KEYS);
        reader->rule(reader, source.location, name, buf_bytes(&body));
    } else {
        reader->problem(reader, source.location, true, note.text);
    }
    buf_done(&body);
}

static void convert_rule_group(struct rule_file_reader *reader, const struct doc *group)
{
    static const char *const KEYS[] = {"name", "interval", "labels", "rules", NULL};
    const struct rule_file_location location = {group->line, text_of_key(group, "name")};
    const struct doc *rules = group->kind == DOC_MAP ? doc_find(group, "rules") : NULL;
    if (rules == NULL || (rules->kind != DOC_LIST && !is_unset(rules))) {
        reader->problem(reader, location, true, "a group needs the key \"rules\" with a list");
        return;
    }
    report_ignored_keys(reader, group, location.title, KEYS);
    for (const struct doc *rule = rules->first; rule != NULL; rule = rule->next) {
        convert_rule(reader, group, rule);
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
    for (const struct doc *group = groups->first; group != NULL; group = group->next) {
        convert_rule_group(reader, group);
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

void rule_file_reader_done(struct rule_file_reader *reader)
{
    mem_free(reader->names);
    reader->names = NULL;
    reader->name_count = 0;
}
