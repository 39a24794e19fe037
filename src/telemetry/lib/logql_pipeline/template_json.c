/* Implements the template functions fromJson and index, and access to the members of their results.
 * An object or array stays in its source form, and is scanned on each access. */
#include "logql_pipeline/template.h"

static struct json_scan json_scanner_for_text(struct bytes text, struct line_fields *fields)
{
    if (bytes_find(text, '\\') == text.len) {
        return json_scan_of(text, NULL); /* only escapes need scratch space */
    }
    uint8_t *scratch = fields_alloc(fields, text.len);
    return json_scan_of(scratch != NULL ? text : BYTES_LITERAL(""), scratch);
}

/* Consumes the next value. As in Go, every number becomes a double. */
static struct template_value read_json_value(struct json_scan *scan)
{
    const enum json_scan_kind kind = json_scan_peek(scan);
    struct template_value datum = datum_of_text(json_scan_text(scan));
    if (kind == JSON_SCAN_OBJECT || kind == JSON_SCAN_ARRAY) {
        datum.kind = DATUM_JSON;
    } else if (kind == JSON_SCAN_NUMBER) {
        datum = (struct template_value){.kind = DATUM_REAL, .real = datum_to_double(&datum)};
    } else if (kind == JSON_SCAN_BOOL) {
        datum = (struct template_value){.kind = DATUM_BOOL,
                                        .integer = bytes_eq_str(datum.text, "true")};
    }
    return scan->failed ? datum_of_text(BYTES_LITERAL("")) : datum;
}

struct template_value template_from_json(struct template_call *call)
{
    struct json_scan scan =
        json_scanner_for_text(datum_to_text(call->operands, call->fields), call->fields);
    const struct template_value datum = read_json_value(&scan);
    return json_scan_end(&scan) ? datum : datum_of_text(BYTES_LITERAL(""));
}

struct json_member_iterator json_members_of(const struct template_value *datum,
                                            struct line_fields *fields)
{
    const bool is_json = datum->kind == DATUM_JSON && fields_not_aborted_or_canceled(fields);
    struct json_member_iterator members = {
        .scan = json_scanner_for_text(is_json ? datum->text : BYTES_LITERAL(""), fields)};
    members.is_array = json_scan_peek(&members.scan) == JSON_SCAN_ARRAY;
    (members.is_array ? json_scan_array : json_scan_object)(&members.scan);
    return members;
}

bool json_members_next(struct json_member_iterator *members, struct template_value *ret_key,
                       struct template_value *ret_value)
{
    struct template_value key = {.kind = members->is_array ? DATUM_INTEGER : DATUM_TEXT,
                                 .integer = members->count};
    if (members->scan.failed || !(members->is_array ? json_scan_item(&members->scan)
                                                    : json_scan_key(&members->scan, &key.text))) {
        return false;
    }
    members->count++;
    *ret_key = key;
    *ret_value = read_json_value(&members->scan);
    return true;
}

struct template_value json_find_member(const struct template_value *datum,
                                       const struct template_value *key, struct line_fields *fields)
{
    struct json_member_iterator members = json_members_of(datum, fields);
    for (struct template_value each, value; json_members_next(&members, &each, &value);) {
        if (members.is_array ? key->kind != DATUM_TEXT && each.integer == datum_to_integer(key)
                             : key->kind == DATUM_TEXT && bytes_eq(each.text, key->text)) {
            return value;
        }
    }
    return datum_of_text(BYTES_LITERAL(""));
}

struct template_value template_index(struct template_call *call)
{
    struct template_value datum = call->operands[0];
    for (size_t i = 1; i < call->count; i++) {
        datum = json_find_member(&datum, &call->operands[i], call->fields);
    }
    return datum;
}
