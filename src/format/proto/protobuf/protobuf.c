/* Implements reading and writing of fields in the Protocol Buffers wire format. */
#include "protobuf/protobuf.h"

/* Reads a varint, with a fast path for one-byte values such as tags and most lengths. */
static inline uint64_t read_short_varint(struct reader *from)
{
    return from->at != from->end && *from->at < 0x80 ? *from->at++ : read_varint(from);
}

bool protobuf_next_field(struct reader *message, struct protobuf_field *ret_field)
{
    if (reader_left(message) == 0) {
        return false;
    }
    struct protobuf_field field = {.tag = read_short_varint(message)};
    switch (field.tag % 8) {
    case PROTOBUF_VARINT(0):
        field.number = read_short_varint(message);
        break;
    case PROTOBUF_FIXED64(0):
        field.number = read_u64(message);
        break;
    case PROTOBUF_BYTES(0):
        field.bytes.len = read_short_varint(message);
        field.bytes.data = reader_take(message, field.bytes.len);
        break;
    case PROTOBUF_FIXED32(0):
        field.number = read_u32(message);
        break;
    default:
        field.tag = 0;
    }
    if (field.tag < PROTOBUF_VARINT(1) || !reader_ok(message)) {
        *message = (struct reader){.failed = true};
        return false;
    }
    *ret_field = field;
    return true;
}

bool protobuf_find_field(struct bytes message, uint64_t tag, struct protobuf_field *ret_field)
{
    struct reader from = reader_of(message);
    *ret_field = (struct protobuf_field){0};
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == tag) {
            *ret_field = field;
        }
    }
    return reader_ok(&from);
}

struct protobuf_numbers protobuf_numbers_of(struct bytes message, uint64_t tag)
{
    return (struct protobuf_numbers){reader_of(message), reader_of(BYTES_LITERAL("")), tag};
}

bool protobuf_next_number(struct protobuf_numbers *numbers, uint64_t *ret_number)
{
    while (reader_ok(&numbers->packed) && reader_left(&numbers->packed) == 0) {
        struct protobuf_field field;
        if (!protobuf_next_field(&numbers->message, &field)) {
            return false;
        }
        if (field.tag == numbers->tag) {
            *ret_number = field.number;
            return true;
        }
        if (field.tag == PROTOBUF_BYTES(numbers->tag / 8)) {
            numbers->packed = reader_of(field.bytes);
        }
    }
    *ret_number =
        numbers->tag % 8 == 0 ? read_varint(&numbers->packed) : read_u64(&numbers->packed);
    return reader_ok(&numbers->packed);
}

bool protobuf_numbers_ok(const struct protobuf_numbers *numbers)
{
    return reader_ok(&numbers->message) && reader_ok(&numbers->packed);
}

void protobuf_write_field(struct writer *to, struct protobuf_field field)
{
    write_varint(to, field.tag);
    if (field.tag % 8 == PROTOBUF_BYTES(0)) {
        write_blob(to, field.bytes);
    } else if (field.tag % 8 == PROTOBUF_FIXED64(0)) {
        write_u64(to, field.number);
    } else {
        CHECK(field.tag % 8 == PROTOBUF_VARINT(0));
        write_varint(to, field.number);
    }
}
