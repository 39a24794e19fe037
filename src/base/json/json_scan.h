/* Scans JSON (RFC 8259) value by value, without building a tree. It is used where the cost per byte
 * matters: for log push requests, and for log lines that a query parses. All other JSON is parsed
 * by json_in.h.
 *
 * The caller requests the structure that it expects, and reads or skips each value:
 *
 *   json_scan_object(&scan);
 *   while (json_scan_key(&scan, &key)) { json_scan_string(&scan) or json_scan_skip(&scan) or ... }
 *
 * After the first failure nothing is left to read and all results are empty, so loops terminate and
 * one check at the end is enough. A copy of a scanner continues from the same position.
 *
 * Strings are not checked for control characters or invalid UTF-8, and escapes in skipped strings
 * are not validated. An unpaired surrogate is read as U+FFFD. */
#ifndef JSON_JSON_SCAN_H
#define JSON_JSON_SCAN_H

#include "bytes/bytes.h"

enum {
    JSON_SCAN_DEPTH_MAX = 128 /* maximum nesting of objects and arrays; deeper input fails */
};

enum json_scan_kind {
    JSON_SCAN_NONE, /* no valid value starts at this position */
    JSON_SCAN_OBJECT,
    JSON_SCAN_ARRAY,
    JSON_SCAN_STRING,
    JSON_SCAN_NUMBER,
    JSON_SCAN_BOOL,
    JSON_SCAN_NULL
};

struct json_scan {
    struct bytes text;
    size_t at; /* current offset in `text`; after a failure, the offset of the error */
    /* Scratch space where the next string with escapes is decoded. A caller that no longer needs
     * the strings decoded since some point may reset this pointer to its value at that point, so
     * that less memory is touched. */
    uint8_t *scratch;
    uint8_t depth;
    bool is_first; /* the next value is the first in its object or array */
    bool failed;
};

/* Returns a scanner for `text`. `scratch` must be as large as the text. Scanned
 * strings point into either `text` or `scratch`. */
static inline struct json_scan json_scan_of(struct bytes text, uint8_t *scratch)
{
    return (struct json_scan){.text = text, .scratch = scratch};
}

/* Returns the kind of the next value, judged by its first character, without consuming the
 * value. */
enum json_scan_kind json_scan_peek(struct json_scan *scan);
/* Enter the object or array that is the next value. The scan fails if that value is of another
 * kind. */
void json_scan_object(struct json_scan *scan);
void json_scan_array(struct json_scan *scan);
/* Return whether the current object or array has another value. If not, they consume its closing
 * bracket. */
bool json_scan_key(struct json_scan *scan, struct bytes *ret_key);
bool json_scan_item(struct json_scan *scan);
/* Consumes the next value, which must be a string, and returns its unescaped text. */
struct bytes json_scan_string(struct json_scan *scan);
/* Consumes the next value, of any kind, and returns its source text unchanged. */
struct bytes json_scan_skip(struct json_scan *scan);
/* Consumes the next value. Returns the unescaped text for a string, an empty slice for null, and
 * the source text for any other value. */
struct bytes json_scan_text(struct json_scan *scan);
/* Marks the scan as failed. Call it to reject a value that is valid JSON but unusable. */
void json_scan_fail(struct json_scan *scan);
/* Returns true if the scan has not failed and only white space remains. Otherwise marks the scan as
 * failed. */
bool json_scan_end(struct json_scan *scan);

#endif
