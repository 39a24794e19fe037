/* Defines an entry of the gateway's access log, and renders it as a line of JSON.
 *
 * Stored entries are rendered when they are read (request_pack.h), so the rendering is part of the
 * disk format: a change here also changes the lines that are already stored. */
#ifndef REQUEST_PACK_REQUEST_LINE_H
#define REQUEST_PACK_REQUEST_LINE_H

#include "bytes/bytes.h"

enum request_text_field {
    REQUEST_ID,
    REQUEST_CLIENT,
    REQUEST_METHOD,
    REQUEST_HOST,
    REQUEST_PATH,
    REQUEST_REASON,
    REQUEST_SUBJECT, /* left out of the line if empty */
    REQUEST_ROUTE,
    REQUEST_SERVICE,
    REQUEST_ENDPOINT,
    REQUEST_BREAKER, /* left out of the line if empty */
    REQUEST_TEXTS
};

enum request_number_field {
    REQUEST_STATUS,
    REQUEST_GRPC_STATUS, /* left out of the line without REQUEST_HAS_GRPC_STATUS */
    REQUEST_ATTEMPTS,
    REQUEST_DURATION_US,
    REQUEST_FIRST_BYTE_US,
    REQUEST_UPSTREAM_US,
    REQUEST_BYTES_IN,
    REQUEST_BYTES_OUT,
    REQUEST_NUMBERS
};

enum request_log_flag {
    REQUEST_HAS_TRACE = 1,  /* `trace_id` and `span_id` are set */
    REQUEST_HAS_PARENT = 2, /* `parent_id` is set */
    REQUEST_IS_SAMPLED = 4,
    REQUEST_HAS_GRPC_STATUS = 8,
    REQUEST_ID_IS_TRACE_ID = 16 /* the line shows the trace ID instead of the text REQUEST_ID */
};

enum {
    REQUEST_TRACE_ID_BYTES = 16,
    REQUEST_SPAN_ID_BYTES = 8,
    REQUEST_TEXTS_BYTES_MAX = 9 * 1024, /* limit on all texts of an entry together */
    REQUEST_LINE_BYTES_MAX = REQUEST_TEXTS_BYTES_MAX + 1024,
    REQUEST_SHAPES = 32
};

struct request_entry {
    uint64_t time_ms; /* Unix time */
    /* Borrowed, and escaped as the contents of a JSON string. */
    struct bytes texts[REQUEST_TEXTS];
    uint64_t numbers[REQUEST_NUMBERS];
    uint8_t trace_id[REQUEST_TRACE_ID_BYTES];
    uint8_t span_id[REQUEST_SPAN_ID_BYTES];
    uint8_t parent_id[REQUEST_SPAN_ID_BYTES];
    unsigned flags; /* enum request_log_flag */
};

/* These two convert between an ID of `size` bytes, a multiple of 4, and its 2 * `size` lower-case
 * hexadecimal digits. Other characters give an arbitrary ID. */
void request_id_from_hex(const void *digits, size_t size, uint8_t *id);
void request_id_to_hex(const uint8_t *id, size_t size, uint8_t *digits);

/* Writes the entry's line, without a line feed, to `buffer`, and returns the line. */
struct bytes request_line_render(const struct request_entry *entry,
                                 uint8_t buffer[REQUEST_LINE_BYTES_MAX]);
/* Returns the length of the entry's line without rendering it. */
size_t request_line_json_size(const struct request_entry *entry);
/* Returns a number below REQUEST_SHAPES. Lines with the same number differ only in the values of
 * their strings and numbers. */
unsigned request_line_optional_field_mask(const struct request_entry *entry);

#endif
