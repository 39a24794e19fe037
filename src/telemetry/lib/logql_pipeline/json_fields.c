/* Implements the `json` and `unpack` parser stages. As in Loki, text after the line's JSON object
 * is ignored. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include "text/text.h"
#include "json/json_scan.h"

#define JSON_ERROR "JSONParserErr"

static struct json_scan scan_of_line(struct fields *fields)
{
    uint8_t *room = fields_scan_room(fields);
    return json_scan_of(fields->text, room);
}

static void line_is_no_json(struct fields *fields, const struct json_scan *scan)
{
    /* The message omits the error position, because each distinct message would create a separate
     * stream. */
    fields_fail(fields, JSON_ERROR, "%s",
                scan->depth == 0 ? "the line is not a JSON object"
                                 : "the line contains invalid JSON");
}

static bool run_json(const struct step *step, struct fields *fields)
{
    (void)step;
    if (fields_suffice(fields)) {
        return true;
    }
    uint8_t prefix[FIELD_NAME_MAX];
    uint16_t prefix_len[JSON_SCAN_DEPTH_MAX + 1];
    struct json_scan scan = scan_of_line(fields);
    json_scan_object(&scan);
    prefix_len[1] = 0;
    while (scan.depth > 0 && !scan.failed && !fields_suffice(fields)) {
        struct bytes key;
        if (!json_scan_key(&scan, &key)) {
            continue;
        }
        enum json_scan_kind kind = json_scan_peek(&scan);
        size_t len = prefix_len[scan.depth];
        uint16_t field = FIELD_NONE;
        if (kind == JSON_SCAN_OBJECT) {
            len = fields_clean(key, prefix, len);
        } else if (kind != JSON_SCAN_ARRAY && kind != JSON_SCAN_NULL) {
            field = fields_for_key(fields, bytes_of(prefix, len), key);
        }
        if (kind == JSON_SCAN_OBJECT && len <= FIELD_NAME_MAX) {
            json_scan_object(&scan);
            prefix_len[scan.depth] = (uint16_t)len;
        } else if (field == FIELD_NONE) {
            (void)json_scan_skip(&scan);
        } else {
            struct bytes value = fields_keep_scanned(fields, json_scan_text(&scan));
            fields_set(fields, scan.failed ? FIELD_NONE : field, value);
        }
    }
    if (scan.failed) {
        line_is_no_json(fields, &scan);
    }
    return true;
}

/* ---- json with path expressions -------------------------------------------------------------- */

/* One step of a JSON path: .key, ["key"] or [index]. */
struct json_turn {
    struct bytes key;
    uint64_t index;
    bool is_index;
    struct json_turn *next;
};

struct wanted_path {
    struct json_turn *turns;
    uint16_t field;
};

static bool take_json_turn(struct json_scan *scan, const struct json_turn *turn)
{
    if (json_scan_peek(scan) != (turn->is_index ? JSON_SCAN_ARRAY : JSON_SCAN_OBJECT)) {
        return false;
    }
    if (turn->is_index) {
        json_scan_array(scan);
        for (uint64_t index = 0; json_scan_item(scan); index++) {
            if (index == turn->index) {
                return true;
            }
            (void)json_scan_skip(scan);
        }
        return false;
    }
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key); (void)json_scan_skip(scan)) {
        if (bytes_eq(key, turn->key)) {
            return true;
        }
    }
    return false;
}

/* Extracts labels by JSON path. Sets __error__ only if the line does not even start like JSON. A
 * path that is not found yields an empty value. */
static bool run_json_by_path(const struct step *step, struct fields *fields)
{
    const struct wanted_path *wanted = step->own;
    const struct json_scan start = scan_of_line(fields);
    if (start.text.len == 0) {
        return true;
    }
    if (start.text.data[0] != '{' && start.text.data[0] != '[' && start.text.data[0] != '"') {
        line_is_no_json(fields, &start);
        return true;
    }
    for (size_t i = 0; i < step->count; i++) {
        struct json_scan scan = start;
        const struct json_turn *turn = wanted[i].turns;
        while (turn != NULL && take_json_turn(&scan, turn)) {
            turn = turn->next;
        }
        if (turn == NULL) {
            struct bytes value = fields_keep_scanned(fields, json_scan_text(&scan));
            fields_set(fields, fields_beside(fields, wanted[i].field), value);
        } else if (fields->list[wanted[i].field].source == FIELD_UNSET) {
            fields_set(fields, wanted[i].field, bytes_of(NULL, 0));
        }
    }
    return true;
}

/* Parses and removes the first step of `*path`, which must not be empty. Returns false if the step
 * is malformed. */
static bool read_json_turn(struct bytes *path, bool is_first, struct json_turn *turn)
{
    size_t len = 0;
    if (bytes_has_prefix(*path, BYTES_LITERAL("[\""))) {
        turn->key = bytes_from(*path, 2);
        turn->key.len = offset_in_text(turn->key, BYTES_LITERAL("\"]"));
        len = turn->key.len == SIZE_MAX ? 0 : turn->key.len + 4;
    } else if (path->data[0] == '[') {
        size_t end = bytes_find(*path, ']');
        turn->is_index = end < path->len &&
                         text_parse_u64(bytes_of(path->data + 1, end - 1), &turn->index) == ERR_OK;
        len = turn->is_index ? end + 1 : 0;
    } else if (is_first || path->data[0] == '.') {
        turn->key = bytes_from(*path, is_first ? 0 : 1);
        turn->key.len = bytes_find(turn->key, '.');
        turn->key.len = bytes_find(turn->key, '[');
        bool is_name = turn->key.len > 0 && bytes_find(turn->key, ']') == turn->key.len &&
                       bytes_find(turn->key, '"') == turn->key.len;
        len = is_name ? turn->key.len + !is_first : 0;
    }
    *path = bytes_from(*path, len);
    return len > 0;
}

static struct json_turn *read_json_path(struct plan *plan, struct bytes text)
{
    struct json_turn before = {.next = NULL};
    struct json_turn *last = &before;
    struct bytes path = text_trim(text);
    size_t depth = 0;
    do {
        last = last->next = plan_take(plan, sizeof(*last));
        if (path.len == 0 || !read_json_turn(&path, depth == 0, last) ||
            ++depth > JSON_SCAN_DEPTH_MAX) {
            plan_refuse(plan, "json: `%.*s` is not a path such as a.b[0][\"c d\"]",
                        BYTES_PRINT(text));
            break;
        }
    } while (path.len > 0);
    return before.next;
}

void step_json(struct plan *plan, struct step *step)
{
    step->count = step_count_assigns(plan, step);
    struct wanted_path *wanted = step->own = plan_take(plan, step->count * sizeof(*wanted));
    step->run = step->count > 0 ? run_json_by_path : run_json;
    plan->labels_are_made = true;
    for (const struct logql_assign *each = step->stage->assigns; each != NULL; each = each->next) {
        wanted->turns = read_json_path(plan, each->text);
        wanted++->field = plan_field(plan, each->name);
    }
}

/* ---- unpack ---------------------------------------------------------------------------------- */

/* Iterates over the string members of a JSON object, and returns true if the object is valid and
 * has an "_entry" member. If `to_set` is not NULL (the second pass), also stores "_entry" as the
 * line's text and the other members as labels. */
static bool pass_packed(struct json_scan *scan, struct fields *to_set)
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
            to_set->text = fields_keep_scanned(to_set, value);
        } else if (to_set != NULL) {
            fields_set(to_set, fields_for_key(to_set, bytes_of(NULL, 0), key),
                       fields_keep_scanned(to_set, value));
        }
    }
    return is_packed && !scan->failed;
}

static bool run_unpack(const struct step *step, struct fields *fields)
{
    (void)step;
    struct json_scan first = scan_of_line(fields);
    struct json_scan second = first;
    if (pass_packed(&first, NULL)) {
        (void)pass_packed(&second, fields);
    } else if (first.failed && second.text.len > 0) {
        line_is_no_json(fields, &first);
    }
    return true;
}

void step_unpack(struct plan *plan, struct step *step)
{
    step->run = run_unpack;
    plan->labels_are_made = true;
    plan->text_is_changed = true;
}
