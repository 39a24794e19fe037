/* Describes the fields of configuration objects with schemas. Each struct has one table that gives,
 * for each field, its name in files, its number in stored rows, its offset in memory and its valid
 * values. That table drives parsing files, writing responses, storing and loading.
 *
 * Used by the route, policy and manifest modules. The doc module parses files with the same tables.
 *
 * A row is the serialized form of an object. It contains the fields that are set, ordered by field
 * number, each at most once:
 *   {number u8 | length u16 | value} ...
 *   A value of 65,535 bytes or more has the length 0xffff, followed by its length as a u32.
 *   TEXT: its bytes | numbers, FLAG, TIME (in ms), CHOICE, SET: varint | TEXTS: blobs
 *   MAP: {name blob | text blob, or varint} ... | PART: the fields of the nested struct
 * In a MAP of PARTs each text is a row of the field's `part`, which the owner loads and validates.
 * Loading a row leaves the fields that it does not set unchanged, so one row can be loaded over
 * another.
 *
 * To raise a limit of a released field, keep the released value in `was_items` or `was_most`:
 *   {..., .items = ROUTE_MATCH_MAX, .was_items = 16}
 *   {..., .most = ROUTE_VALUE_MAX, .was_most = 2048}
 * shape_load and doc_row accept the larger values at every feature level. Below SHAPE_LARGE_LEVEL,
 * shape_newer and shape_check_level report them, and also a row above SHAPE_WAS_BYTES_MAX. Call one
 * of the two before proposing a row, and when applying a command of a released version. */
#ifndef SHAPE_SHAPE_H
#define SHAPE_SHAPE_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "mem/mem.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct json_out;

enum {
    /* Limit (bytes): All settings of one service, one route, or the gateway's defaults, encoded. */
    SHAPE_BYTES_MAX = 1024 * 1024,
    SHAPE_WAS_BYTES_MAX = 60 * 1024, /* the same below SHAPE_LARGE_LEVEL */
    /* the feature level from which `was_items`, `was_most`, `was_key_bytes` and SHAPE_WAS_BYTES_MAX
     * do not apply */
    SHAPE_LARGE_LEVEL = 4,
    SHAPE_HIDDEN_BYTES_MAX = 8 * SHAPE_BYTES_MAX /* enough for the result of shape_hide */
};

enum shape_field_type {
    SHAPE_TEXT,   /* a string, held as struct bytes */
    SHAPE_FLAG,   /* bool; written in files as true/false, yes/no or on/off */
    SHAPE_COUNT,  /* a whole number, held as uint32_t */
    SHAPE_SHARE,  /* a fraction such as "20%" or "0.2"; uint32_t in thousandths */
    SHAPE_AMOUNT, /* a number such as "2", "0.5" or "500m"; uint32_t in thousandths */
    SHAPE_SIZE,   /* a size such as "64KiB" or "10m"; uint64_t in bytes */
    /* a duration such as "250ms" or "1m30s"; clk_ns in whole milliseconds; "none" gives
     * CLK_NEVER */
    SHAPE_TIME,
    SHAPE_CHOICE, /* one of the field's `names`; uint8_t index */
    SHAPE_SET,    /* a list of the field's `names`; uint32_t with one bit per name */
    SHAPE_TEXTS,  /* a list of strings, or a single string; struct shape_list */
    SHAPE_MAP,    /* names mapped to strings, counts or fractions; struct shape_list */
    SHAPE_PART    /* a nested struct */
};

/* How the case of a string is normalized when it is parsed. */
enum shape_letter_case {
    SHAPE_AS_IS,
    SHAPE_LOWER,      /* convert ASCII letters to lower case */
    SHAPE_LOWER_HOST, /* convert to lower case up to the first "/" */
    SHAPE_CASED       /* keep the case, and allow map keys that differ only in case */
};

/* What shape_hide hides of a string, of a list of strings, or of the strings in a map. A value that
 * is "secret:PATH" is never hidden. */
enum shape_privacy {
    SHAPE_PUBLIC,
    SHAPE_PRIVATE,          /* the value, unless it is the wildcard "*" */
    SHAPE_PRIVATE_VARIABLE, /* the value; its placeholder is SHAPE_HIDDEN_VARIABLE */
    SHAPE_PRIVATE_QUERY     /* the query string of a URL or a path */
};

#define SHAPE_HIDDEN_VARIABLE BYTES_LITERAL("***")

struct shape_item {
    struct bytes name;
    struct bytes text;
    uint32_t number;
};

struct shape_list {
    const struct shape_item *at;
    uint32_t count;
};

struct shape;
/* Validates a field's text. Returns an error message, or NULL if the text is valid. */
typedef const char *shape_fault_fn(struct bytes text);

struct shape_field {
    const char *name;
    /* if set, the standard name of the field in files and error messages. Files may still use
     * `name`, and output keeps `name`, because older versions know no other. */
    const char *renamed;
    uint8_t number;  /* field number in stored rows; ascending in the table and never reused */
    uint8_t kind;    /* enum shape_field_type */
    uint8_t of;      /* for a MAP, the kind of its values: TEXT, COUNT, SHARE or PART */
    uint8_t form;    /* enum shape_letter_case, applied to strings or to the keys of a MAP */
    uint8_t privacy; /* enum shape_privacy */
    /* minimum cluster feature level at which a row may have this field; 0 for any level */
    uint8_t level;
    uint32_t at; /* offset of the field in the struct */
    /* for a PART, offset of a bool in the struct that is true if the part is set; 0 if there is no
     * such bool */
    uint32_t given;
    uint64_t least;
    /* maximum value (in ms for TIME), or maximum length of a string in bytes; 0 means the limit of
     * the type */
    uint64_t most;
    uint64_t was_most;  /* if not 0, replaces `most` below SHAPE_LARGE_LEVEL */
    uint32_t items;     /* maximum number of items in a TEXTS or MAP field */
    uint32_t was_items; /* if not 0, replaces `items` below SHAPE_LARGE_LEVEL */
    /* if not 0, the maximum length of a MAP's keys below SHAPE_LARGE_LEVEL, in bytes */
    uint32_t was_key_bytes;
    /* for a MAP of numbers, the default for a key written without a value; 0 if a value is
     * required. In a MAP of PARTs, 1 gives such a key an empty row. */
    uint32_t alone;
    const char *const *names; /* allowed values of a CHOICE or SET; NULL-terminated */
    const struct shape *part;
    shape_fault_fn *fault; /* validator for strings, or for the keys of a MAP */
    /* for TEXTS whose validation was relaxed at feature level `level`, the stricter validator that
     * applies below that level */
    shape_fault_fn *was_fault;
    shape_fault_fn *text_fault; /* validator for the values of a MAP of strings */
};

struct shape {
    const struct shape_field *fields;
    size_t count;
};

#define SHAPE_OF(rows) {rows, COUNT_OF(rows)}

/* Reads the next field of a serialized row. Returns false at the end of the row, or if the row is
 * truncated or has an unknown field number; in those two cases `r` is marked as failed. */
bool shape_next(const struct shape *shape, struct reader *r, const struct shape_field **ret_field,
                struct bytes *ret_value);
/* Finds the value of `field` in a serialized row. Returns false if the row does not set it. */
bool shape_find(const struct shape *shape, struct bytes row, const struct shape_field *field,
                struct bytes *ret_value);
/* Validates a serialized row and copies the fields that it sets into `object`. Strings point into
 * the row, and lists are allocated in the arena. Returns ERR_BAD_INPUT if the row is invalid, or
 * ERR_FULL if the arena is full. */
ERR_CHECKED enum err shape_load(const struct shape *shape, struct bytes row, struct arena *arena,
                                void *object);
/* Serializes `object` and appends the row to `to`. Omits values that a row cannot represent, such
 * as empty strings and out-of-range numbers. Returns ERR_FULL if the row does not fit. */
ERR_CHECKED enum err shape_store(const struct shape *shape, const void *object, struct buf *to);
/* Appends the header of a field. The caller appends the value, and then calls shape_field_end with
 * the returned offset. Errors are recorded in `w`. */
size_t shape_field_begin(const struct shape_field *field, struct writer *w);
void shape_field_end(size_t value_offset, struct writer *w);
/* Returns the first field of a valid row, at any depth, that a cluster at feature level `level`
 * does not support, or NULL if it supports the row. If only the size of the row is unsupported,
 * returns its largest field. */
const struct shape_field *shape_newer(const struct shape *shape, struct bytes row, uint32_t level);
/* Returns ERR_UNSUPPORTED if shape_newer finds a field. The note names the field, the limit if one
 * is exceeded, and the feature version that is required. */
ERR_CHECKED enum err shape_check_level(const struct shape *shape, struct bytes row, uint32_t level,
                                       struct err_note *note);
/* Appends a copy of a valid row, to be shown, in which placeholders replace the private values. A
 * placeholder says whether the row `other` has another value there. Returns ERR_FULL if `to` is
 * full. */
ERR_CHECKED enum err shape_hide(const struct shape *shape, struct bytes row, struct bytes other,
                                struct buf *to);
/* True if `text` ends in a placeholder of shape_hide other than SHAPE_HIDDEN_VARIABLE, which can
 * also be a real value. */
bool shape_is_placeholder(struct bytes text);
/* Returns the name of the field for error messages and hints. */
const char *shape_standard_name(const struct shape_field *field);
/* True if `number` is within the field's allowed range. */
bool shape_fits(const struct shape_field *field, uint64_t number);

/* ---- conversion from and to text ------------------------------------------------------------- */

/* Parses `text` as a number of the given kind (SHARE, SIZE and so on; TIME is in ms). If the text
 * is malformed, returns ERR_BAD_INPUT, and `*ret_why` is the rest of an error message that starts
 * with the text. Returns ERR_TOO_LARGE if the number is outside the field's range;
 * shape_show_number can format the limits. */
ERR_CHECKED enum err shape_number(const struct shape_field *field, uint8_t kind, struct bytes text,
                                  uint64_t *ret_number, const char **ret_why);
/* Writes `number` in the text form that a field of this kind has in files. */
void shape_show_number(const struct shape_field *field, uint8_t kind, uint64_t number,
                       struct json_out *out);
/* Writes the fields of a valid row into the JSON object that is currently open in `out`. */
void shape_show(const struct shape *shape, struct bytes row, struct json_out *out);
/* Writes the serialized value of one field of a valid row as JSON. */
void shape_show_value(const struct shape_field *field, struct bytes value, struct json_out *out);

#endif
