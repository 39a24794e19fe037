/* Encodes gRPC health check requests and decodes their responses. */
#include "grpc/grpc_health.h"

#include "protobuf/protobuf.h"

enum err grpc_health_encode_request(struct bytes service, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, 0);
    write_u32(&w, 0);
    if (service.len > 0) {
        protobuf_write_field(&w,
                             (struct protobuf_field){.tag = PROTOBUF_BYTES(1), .bytes = service});
    }
    if (w.err == ERR_OK) {
        put_u32_be(to->data + 1, (uint32_t)(to->len - GRPC_MESSAGE_HEAD));
    }
    return w.err;
}

/* A status with the default value, UNKNOWN, is omitted from the message. Unknown fields are
 * skipped. */
enum err grpc_health_decode_response(struct bytes message, uint64_t *ret_status)
{
    struct grpc_message read;
    if (!grpc_message_read(message, &read) || read.is_compressed) {
        return ERR_BAD_INPUT;
    }
    struct protobuf_field status;
    if (!protobuf_find_field(read.bytes, PROTOBUF_VARINT(1), &status)) {
        return ERR_BAD_INPUT;
    }
    *ret_status = status.number;
    return ERR_OK;
}
