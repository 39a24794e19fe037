/* Parses JSON request bodies within limits, and extracts an object's fields as described by a
 * table.
 *
 * This is the only code among the HTTP frontends that uses jansson.
 *
 * Field names are compared as in Consul's API: case is ignored, and snake_case equals PascalCase.
 * If a field appears in several spellings, the last in jansson's order wins. null counts as a
 * missing field. Fields that are not in the table are ignored, as in Consul, except by
 * web_json_fields_only, which rejects them. */
#ifndef WEB_WEB_JSON_H
#define WEB_WEB_JSON_H

#include "bytes/bytes.h"
#include "err/err.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

enum {
    /* Limit (count): The nesting levels of JSON in a request to the HTTP API. */
    WEB_JSON_DEPTH_MAX = 16
};

enum web_type {
    WEB_STRING, /* struct bytes, borrowed from the JSON tree */
    WEB_BOOL,   /* bool */
    WEB_COUNT,  /* uint32_t, a whole number >= 0 */
    WEB_PORT,   /* uint16_t */
    /* uint64_t in ms, rounded up; parsed from a string like "10s" or from nanoseconds as Go writes
     * them */
    WEB_DURATION,
    WEB_OBJECT, /* const json_t * */
    WEB_ARRAY,  /* const json_t * */
    WEB_ANY     /* const json_t * */
};

struct web_field {
    const char *name; /* lower case, without underscores */
    enum web_type type;
    void *to; /* destination; written only if the field is present */
};

/* Parses one JSON value with optional white space, nested at most WEB_JSON_DEPTH_MAX deep. The
 * caller owns `*ret_root` (json_decref). On failure returns ERR_BAD_INPUT with a note such as "line
 * 1: ...". */
ERR_CHECKED enum err web_json_parse(struct bytes text, json_t **ret_root, struct err_note *note);
/* Extracts the listed fields from a JSON object. On a wrong value, returns ERR_BAD_INPUT with a
 * note that names the field and the expected type. */
ERR_CHECKED enum err web_json_fields(const json_t *object, const struct web_field *fields,
                                     size_t count, struct err_note *note);
/* Like web_json_fields, but returns ERR_BAD_INPUT for a field that is not listed, so that
 * misspelled names are reported. */
ERR_CHECKED enum err web_json_fields_only(const json_t *object, const struct web_field *fields,
                                          size_t count, struct err_note *note);
/* Returns the text of a JSON string, borrowed from `string`. */
struct bytes web_json_text(const json_t *string);

#endif
