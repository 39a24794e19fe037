/* Reads and writes the header block of a NATS message: its status line and its fields.
 *
 * The module is pure. A header block precedes the data in HPUB and HMSG:
 *
 *     NATS/1.0[ CODE[ description]] CRLF   { Name: value CRLF }   CRLF
 *
 * A server forwards header blocks unchanged, so the readers accept any bytes and never fail: they
 * skip lines that are not fields. Names keep their case and may be repeated. All results point into
 * the block. An empty slice represents a message without headers.
 *
 * Sources: NATS ADR-4 (message headers), ADR-7 (status codes). */
#ifndef NATSMSG_NATSMSG_HEADER_H
#define NATSMSG_NATSMSG_HEADER_H

#include "bytes/bytes.h"

/* Header block of the response to a request whose subject has no subscribers. */
#define NATSMSG_NO_RESPONDERS BYTES_LITERAL("NATS/1.0 503\r\n\r\n")

struct natsmsg_header_pair {
    struct bytes name;
    struct bytes value; /* without surrounding white space */
};

/* Returns the status code (100 to 999) in the block's first line, or 0 if there is none. Stores the
 * description, which may be empty, unless ret_description is NULL. */
unsigned natsmsg_header_status(struct bytes block, struct bytes *ret_description);

/* Iterates over the header fields in order. Set `*at` to 0 before the first call and do not change
 * it afterwards. Returns false at the end. */
bool natsmsg_header_next_field(struct bytes block, size_t *at,
                               struct natsmsg_header_pair *ret_field);
/* Finds the value of the first field with exactly this name. Returns false if there is no such
 * field. */
bool natsmsg_find_field(struct bytes block, struct bytes name, struct bytes *ret_value);

/* To write a header block, call natsmsg_header_begin, add the fields, then call natsmsg_header_end.
 * A CR or LF in a description, name or value is written as a space, which prevents header
 * injection. */

/* Writes the first line of a header block. `code` is 100 to 999, or 0 for a block without a status.
 * `description` may be "". */
void natsmsg_header_begin(struct writer *w, unsigned code, const char *description);
void natsmsg_header_write_field(struct writer *w, struct bytes name, struct bytes value);
void natsmsg_header_write_number(struct writer *w, struct bytes name, uint64_t value);
/* Copies the fields of `block`, except those whose names start with `except`. An empty `except`
 * copies all fields. */
void natsmsg_header_copy(struct writer *w, struct bytes block, struct bytes except);
void natsmsg_header_end(struct writer *w);

#endif
