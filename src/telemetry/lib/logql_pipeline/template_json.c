/* Implements the template functions fromJson and index, and access to the members of their results.
 * An object or array stays in its source form, and is scanned on each access. */
#include "logql_pipeline/template.h"

static struct json_scan scan_of_text(struct bytes text, struct fields *fields)
{
    if (bytes_find(text, '\\') == text.len) {
        return json_scan_of(text, NULL); /* only escapes need scratch space */
    }
    uint8_t *room = fields_take(fields, text.len);
    return json_scan_of(room != NULL ? text : BYTES_LITERAL(""), room);
}

/* Consumes the next value. As in Go, every number becomes a double. */
static struct datum take_datum(struct json_scan *scan)
{
    const enum json_scan_kind kind = json_scan_peek(scan);
    struct datum datum = datum_of_text(json_scan_text(scan));
    if (kind == JSON_SCAN_OBJECT || kind == JSON_SCAN_ARRAY) {
        datum.kind = DATUM_JSON;
    } else if (kind == JSON_SCAN_NUMBER) {
        datum = (struct datum){.kind = DATUM_REAL, .real = datum_real(&datum)};
    } else if (kind == JSON_SCAN_BOOL) {
        datum = (struct datum){.kind = DATUM_FLAG, .whole = bytes_eq_str(datum.text, "true")};
    }
    return scan->failed ? datum_of_text(BYTES_LITERAL("")) : datum;
}

struct datum template_from_json(struct template_call *call)
{
    struct json_scan scan = scan_of_text(datum_text(call->operands, call->fields), call->fields);
    const struct datum datum = take_datum(&scan);
    return json_scan_end(&scan) ? datum : datum_of_text(BYTES_LITERAL(""));
}

struct json_members json_members_of(const struct datum *datum, struct fields *fields)
{
    const bool is_json = datum->kind == DATUM_JSON && fields_go_on(fields);
    struct json_members members = {
        .scan = scan_of_text(is_json ? datum->text : BYTES_LITERAL(""), fields)};
    members.is_array = json_scan_peek(&members.scan) == JSON_SCAN_ARRAY;
    (members.is_array ? json_scan_array : json_scan_object)(&members.scan);
    return members;
}

bool json_members_next(struct json_members *members, struct datum *ret_key, struct datum *ret_value)
{
    struct datum key = {.kind = members->is_array ? DATUM_WHOLE : DATUM_TEXT,
                        .whole = members->count};
    if (members->scan.failed || !(members->is_array ? json_scan_item(&members->scan)
                                                    : json_scan_key(&members->scan, &key.text))) {
        return false;
    }
    members->count++;
    *ret_key = key;
    *ret_value = take_datum(&members->scan);
    return true;
}

struct datum json_member(const struct datum *datum, const struct datum *key, struct fields *fields)
{
    struct json_members members = json_members_of(datum, fields);
    for (struct datum each, value; json_members_next(&members, &each, &value);) {
        if (members.is_array ? key->kind != DATUM_TEXT && each.whole == datum_whole(key)
                             : key->kind == DATUM_TEXT && bytes_eq(each.text, key->text)) {
            return value;
        }
    }
    return datum_of_text(BYTES_LITERAL(""));
}

struct datum template_index(struct template_call *call)
{
    struct datum datum = call->operands[0];
    for (size_t i = 1; i < call->count; i++) {
        datum = json_member(&datum, &call->operands[i], call->fields);
    }
    return datum;
}
