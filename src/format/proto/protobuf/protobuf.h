/* Reads and writes the Protocol Buffers wire format. Fields are read in place, one at a time (ADR
 * 0049).
 *
 * Source: "Encoding" in the Protocol Buffers documentation.
 *
 *   message = { tag varint | value }      tag = number * 8 + type
 *
 * Decoders compare whole tags, so a field with an unexpected wire type is treated as unknown.
 * Groups are rejected as malformed, and packed repeated fields are not supported. */
#ifndef PROTOBUF_PROTOBUF_H
#define PROTOBUF_PROTOBUF_H

#include "bytes/bytes.h"

/* Each macro gives the tag for a field number with one wire type. */
#define PROTOBUF_VARINT(number)  ((number)*8u)
#define PROTOBUF_FIXED64(number) ((number)*8u + 1)
#define PROTOBUF_BYTES(number)   ((number)*8u + 2) /* also used for strings and nested messages */
#define PROTOBUF_FIXED32(number) ((number)*8u + 5)

struct protobuf_field {
    uint64_t tag;
    uint64_t number;    /* value of a varint or fixed-width field */
    struct bytes bytes; /* value of a length-delimited field; borrowed from the message */
};

/* Reads the next field. Returns false at the end of the message, or if the field is malformed; in
 * that case the reader is marked as failed. */
bool protobuf_next_field(struct reader *message, struct protobuf_field *ret_field);
/* Finds the last field with this tag, since later occurrences override earlier ones. Zeroes
 * `*ret_field` if there is none. Returns false if the message is malformed. */
bool protobuf_find_field(struct bytes message, uint64_t tag, struct protobuf_field *ret_field);
/* Writes a field using the wire type in its tag. PROTOBUF_FIXED32 is not supported. */
void protobuf_write_field(struct writer *to, struct protobuf_field field);

#endif
