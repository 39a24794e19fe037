/* JSON read value by value, without a tree (RFC 8259), where each byte's cost counts: pushes of
 * lines, and lines that a query parses. All else is read by io/json.
 *
 * Place: base. The caller asks for what it expects, and takes or skips each value:
 *
 *   json_scan_object(&scan);
 *   while (json_scan_key(&scan, &key)) { json_scan_string(&scan) or json_scan_skip(&scan) or ... }
 *
 * After the first failure nothing is left to read and all results are empty, so loops end and one
 * look at the end is enough. A copy of a scan reads on from the same place.
 *
 * Absent: strings are not judged for controls and UTF-8, nor the escapes of skipped ones. Half a
 * pair of surrogates is read as U+FFFD. */
#ifndef JSON_JSON_SCAN_H
#define JSON_JSON_SCAN_H

#include "bytes/bytes.h"

enum {
    JSON_SCAN_DEPTH_MAX = 128 /* objects and arrays inside each other; one more fails */
};

enum json_scan_kind {
    JSON_SCAN_NONE, /* no value begins here */
    JSON_SCAN_OBJECT,
    JSON_SCAN_ARRAY,
    JSON_SCAN_STRING,
    JSON_SCAN_NUMBER,
    JSON_SCAN_BOOL,
    JSON_SCAN_NULL
};

struct json_scan {
    struct bytes text;
    size_t at; /* after a failure: where */
    /* Where the next string with escapes is put. Who needs those since some moment no more may set
     * it back to what it was then, and so touches less memory. */
    uint8_t *room;
    uint8_t depth;
    bool is_first; /* of its object or array, what comes next */
    bool failed;
};

/* room: as many bytes as the text has. Strings borrow from the one or the other. */
static inline struct json_scan json_scan_of(struct bytes text, uint8_t *room)
{
    return (struct json_scan){.text = text, .room = room};
}

/* What the next value is, by its first letter. */
enum json_scan_kind json_scan_peek(struct json_scan *scan);
/* Each enters the next value, and fails if that is of another kind. */
void json_scan_object(struct json_scan *scan);
void json_scan_array(struct json_scan *scan);
/* Whether one more value follows; if not, the object or array has been left. */
bool json_scan_key(struct json_scan *scan, struct bytes *ret_key);
bool json_scan_item(struct json_scan *scan);
/* Takes the next value, which must be a string: its text. */
struct bytes json_scan_string(struct json_scan *scan);
/* Takes the next value, of any kind: as it is written. */
struct bytes json_scan_skip(struct json_scan *scan);
/* The one for a string, the other for all else; empty for null. */
struct bytes json_scan_text(struct json_scan *scan);
/* For a caller that cannot use what it has met. */
void json_scan_fail(struct json_scan *scan);
/* Whether nothing has failed and only white space is left; fails otherwise. */
bool json_scan_end(struct json_scan *scan);

#endif
