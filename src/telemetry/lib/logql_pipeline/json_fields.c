/* Implements the `json` and `unpack` parser stages. As in Loki, text after the line's JSON object
 * is ignored. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include "text/text.h"
#include "json/json_scan.h"

#define JSON_ERROR "JSONParserErr"

static struct json_scan json_scanner_for_line(struct line_fields *fields)
{
    uint8_t *scratch = fields_json_scratch(fields);
    return json_scan_of(fields->text, scratch);
}

static void set_json_parser_error(struct line_fields *fields, const struct json_scan *scan)
{
    /* The message omits the error position, because each distinct message would create a separate
     * stream. */
    fields_set_error(fields, JSON_ERROR, "%s",
                     scan->depth == 0 ? "the line is not a JSON object"
                                      : "the line contains invalid JSON");
}

static bool run_json(const struct pipeline_step *step, struct line_fields *fields)
{
    (void)step;
    if (fields_all_needed_are_parsed(fields)) {
        return true;
    }
    uint8_t prefix[FIELD_NAME_MAX];
    uint16_t prefix_len[JSON_SCAN_DEPTH_MAX + 1];
    struct json_scan scan = json_scanner_for_line(fields);
    json_scan_object(&scan);
    prefix_len[1] = 0;
    while (scan.depth > 0 && !scan.failed && !fields_all_needed_are_parsed(fields)) {
        struct bytes key;
        if (!json_scan_key(&scan, &key)) {
            continue;
        }
        enum json_scan_kind kind = json_scan_peek(&scan);
        size_t len = prefix_len[scan.depth];
        uint16_t field = FIELD_NONE;
        if (kind == JSON_SCAN_OBJECT) {
            len = fields_sanitize_key(key, prefix, len);
        } else if (kind != JSON_SCAN_ARRAY && kind != JSON_SCAN_NULL) {
            field = fields_resolve_extracted_key(fields, bytes_of(prefix, len), key);
        }
        if (kind == JSON_SCAN_OBJECT && len <= FIELD_NAME_MAX) {
            json_scan_object(&scan);
            prefix_len[scan.depth] = (uint16_t)len;
        } else if (field == FIELD_NONE) {
            (void)json_scan_skip(&scan);
        } else {
            struct bytes value = fields_copy_if_scratch(fields, json_scan_text(&scan));
            fields_set(fields, scan.failed ? FIELD_NONE : field, value);
        }
    }
    if (scan.failed) {
        set_json_parser_error(fields, &scan);
    }
    return true;
}

/* ---- json with path expressions -------------------------------------------------------------- */

/* One step of a JSON path: .key, ["key"] or [index]. */
struct json_path_step {
    struct bytes key;
    uint64_t index;
    bool is_index;
    struct json_path_step *next;
};

struct json_extraction {
    struct json_path_step *steps;
    uint16_t field;
};

static bool follow_json_path_step(struct json_scan *scan, const struct json_path_step *path_step)
{
    if (json_scan_peek(scan) != (path_step->is_index ? JSON_SCAN_ARRAY : JSON_SCAN_OBJECT)) {
        return false;
    }
    if (path_step->is_index) {
        json_scan_array(scan);
        for (uint64_t index = 0; json_scan_item(scan); index++) {
            if (index == path_step->index) {
                return true;
            }
            (void)json_scan_skip(scan);
        }
        return false;
    }
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key); (void)json_scan_skip(scan)) {
        if (bytes_eq(key, path_step->key)) {
            return true;
        }
    }
    return false;
}

/* Extracts labels by JSON path. Sets __error__ only if the line does not even start like JSON. A
 * path that is not found yields an empty value. */
static bool run_json_by_path(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct json_extraction *wanted = step->data;
    const struct json_scan start = json_scanner_for_line(fields);
    if (start.text.len == 0) {
        return true;
    }
    if (start.text.data[0] != '{' && start.text.data[0] != '[' && start.text.data[0] != '"') {
        set_json_parser_error(fields, &start);
        return true;
    }
    for (size_t i = 0; i < step->count; i++) {
        struct json_scan scan = start;
        const struct json_path_step *path_step = wanted[i].steps;
        while (path_step != NULL && follow_json_path_step(&scan, path_step)) {
            path_step = path_step->next;
        }
        if (path_step == NULL) {
            struct bytes value = fields_copy_if_scratch(fields, json_scan_text(&scan));
            fields_set(fields, fields_add_suffix_if_name_taken(fields, wanted[i].field), value);
        } else if (fields->list[wanted[i].field].source == FIELD_UNSET) {
            fields_set(fields, wanted[i].field, bytes_of(NULL, 0));
        }
    }
    return true;
}

/* Parses and removes the first step of `*path`, which must not be empty. Returns false if the step
 * is malformed. */
static bool parse_json_path_step(struct bytes *path, bool is_first,
                                 struct json_path_step *path_step)
{
    size_t len = 0;
    if (bytes_has_prefix(*path, BYTES_LITERAL("[\""))) {
        path_step->key = bytes_from(*path, 2);
        path_step->key.len = offset_in_text(path_step->key, BYTES_LITERAL("\"]"));
        len = path_step->key.len == SIZE_MAX ? 0 : path_step->key.len + 4;
    } else if (path->data[0] == '[') {
        size_t end = bytes_find(*path, ']');
        path_step->is_index = end < path->len && text_parse_u64(bytes_of(path->data + 1, end - 1),
                                                                &path_step->index) == ERR_OK;
        len = path_step->is_index ? end + 1 : 0;
    } else if (is_first || path->data[0] == '.') {
        path_step->key = bytes_from(*path, is_first ? 0 : 1);
        path_step->key.len = bytes_find(path_step->key, '.');
        path_step->key.len = bytes_find(path_step->key, '[');
        bool is_name = path_step->key.len > 0 &&
                       bytes_find(path_step->key, ']') == path_step->key.len &&
                       bytes_find(path_step->key, '"') == path_step->key.len;
        len = is_name ? path_step->key.len + !is_first : 0;
    }
    *path = bytes_from(*path, len);
    return len > 0;
}

static struct json_path_step *read_json_path(struct pipeline_compile_context *plan,
                                             struct bytes text)
{
    struct json_path_step before = {.next = NULL};
    struct json_path_step *last = &before;
    struct bytes path = text_trim(text);
    size_t depth = 0;
    do {
        last = last->next = plan_alloc(plan, sizeof(*last));
        if (path.len == 0 || !parse_json_path_step(&path, depth == 0, last) ||
            ++depth > JSON_SCAN_DEPTH_MAX) {
            plan_fail(plan, "json: `%.*s` is not a path such as a.b[0][\"c d\"]",
                      BYTES_PRINT(text));
            break;
        }
    } while (path.len > 0);
    return before.next;
}

void prepare_json_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->count = step_count_assignments(plan, step);
    struct json_extraction *wanted = step->data = plan_alloc(plan, step->count * sizeof(*wanted));
    step->run = step->count > 0 ? run_json_by_path : run_json;
    plan->labels_are_made = true;
    for (const struct logql_assignment *each = step->stage->assigns; each != NULL;
         each = each->next) {
        wanted->steps = read_json_path(plan, each->text);
        wanted++->field = plan_declare_field(plan, each->name);
    }
}

/* ---- unpack ---------------------------------------------------------------------------------- */

/* Iterates over the string members of a JSON object, and returns true if the object is valid and
 * has an "_entry" member. If `to_set` is not NULL (the second pass), also stores "_entry" as the
 * line's text and the other members as labels. */
static bool validate_or_unpack_object(struct json_scan *scan, struct line_fields *to_set)
{
    bool is_packed = false;
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        if (json_scan_peek(scan) != JSON_SCAN_STRING) {
            (void)json_scan_skip(scan);
            continue;
        }
        struct bytes value = json_scan_string(scan);
        bool is_entry = bytes_eq_str(key, "_entry");
        is_packed |= is_entry;
        if (to_set != NULL && is_entry) {
            to_set->text = fields_copy_if_scratch(to_set, value);
        } else if (to_set != NULL) {
            fields_set(to_set, fields_resolve_extracted_key(to_set, bytes_of(NULL, 0), key),
                       fields_copy_if_scratch(to_set, value));
        }
    }
    return is_packed && !scan->failed;
}

static bool run_unpack(const struct pipeline_step *step, struct line_fields *fields)
{
    (void)step;
    struct json_scan first = json_scanner_for_line(fields);
    struct json_scan second = first;
    if (validate_or_unpack_object(&first, NULL)) {
        (void)validate_or_unpack_object(&second, fields);
    } else if (first.failed && second.text.len > 0) {
        set_json_parser_error(fields, &first);
    }
    return true;
}

void prepare_unpack_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->run = run_unpack;
    plan->labels_are_made = true;
    plan->text_is_changed = true;
}
