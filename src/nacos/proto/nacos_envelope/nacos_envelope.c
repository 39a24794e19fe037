/* Reads and writes the envelope of Nacos's gRPC messages. */
#include "nacos_envelope/nacos_envelope.h"

#include "protobuf/protobuf.h"

enum {
    PAYLOAD_METADATA = PROTOBUF_BYTES(2),
    PAYLOAD_ANY = PROTOBUF_BYTES(3),
    ANY_BODY = PROTOBUF_BYTES(2),
    METADATA_TYPE = PROTOBUF_BYTES(3),
    METADATA_HEADER = PROTOBUF_BYTES(7),
    HEADER_NAME = PROTOBUF_BYTES(1),
    HEADER_VALUE = PROTOBUF_BYTES(2)
};

/* An absent field gives an empty slice. Returns false if the message is malformed. */
static bool find_bytes(struct bytes message, uint64_t tag, struct bytes *ret_value)
{
    struct protobuf_field field;
    if (!protobuf_find_field(message, tag, &field)) {
        return false;
    }
    *ret_value = field.bytes;
    return true;
}

enum err nacos_envelope_read(struct bytes message, struct nacos_envelope *ret_envelope,
                             struct err_note *note)
{
    struct nacos_envelope envelope;
    struct bytes any;
    if (!find_bytes(message, PAYLOAD_METADATA, &envelope.metadata) ||
        !find_bytes(message, PAYLOAD_ANY, &any) || !find_bytes(any, ANY_BODY, &envelope.body) ||
        !find_bytes(envelope.metadata, METADATA_TYPE, &envelope.type)) {
        return err_note_set(note, ERR_BAD_INPUT, "the message is not a valid protobuf Payload");
    }
    if (envelope.type.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the message's metadata has no type");
    }
    *ret_envelope = envelope;
    return ERR_OK;
}

struct bytes nacos_envelope_header(const struct nacos_envelope *envelope, struct bytes name)
{
    struct bytes found = {NULL, 0};
    struct reader metadata = reader_of(envelope->metadata);
    for (struct protobuf_field field; protobuf_next_field(&metadata, &field);) {
        struct bytes key;
        struct bytes value;
        if (field.tag == METADATA_HEADER && find_bytes(field.bytes, HEADER_NAME, &key) &&
            bytes_eq_nocase(key, name) && find_bytes(field.bytes, HEADER_VALUE, &value)) {
            found = value;
        }
    }
    return found;
}

/* Writes a message of one field as a field of the enclosing message. */
static void write_nested(struct writer *to, uint64_t outer_tag, uint64_t inner_tag,
                         struct bytes value)
{
    size_t length_bytes = 1;
    for (size_t rest = value.len >> 7; rest > 0; rest >>= 7) {
        length_bytes++;
    }
    write_varint(to, outer_tag);
    write_varint(to, 1 + length_bytes + value.len);
    protobuf_write_field(to, (struct protobuf_field){.tag = inner_tag, .bytes = value});
}

void nacos_envelope_write(struct writer *to, struct bytes type, struct bytes body)
{
    write_nested(to, PAYLOAD_METADATA, METADATA_TYPE, type);
    write_nested(to, PAYLOAD_ANY, ANY_BODY, body);
}
