/* gRPC's health service; see grpc_health.h. */
#include "grpc/grpc_health.h"

enum {
    TAG_TEXT_1 = 0x0a, /* protobuf: field 1, with a length */
    TAG_NUMBER_1 = 0x08
};

enum err grpc_health_write(struct bytes service, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, 0);
    write_u32(&w, 0);
    if (service.len > 0) {
        write_u8(&w, TAG_TEXT_1);
        write_blob(&w, service);
    }
    if (w.err == ERR_OK) {
        put_u32_be(to->data + 1, (uint32_t)(to->len - GRPC_MESSAGE_HEAD));
    }
    return w.err;
}

/* A field that has its default, UNKNOWN, is left out; fields that come later are passed over. */
enum err grpc_health_read(struct bytes message, uint64_t *ret_status)
{
    static const uint8_t fixed_sizes[8] = {[1] = 8, [5] = 4};
    if (message.len < GRPC_MESSAGE_HEAD || message.data[0] != 0 ||
        get_u32_be(message.data + 1) != message.len - GRPC_MESSAGE_HEAD) {
        return ERR_BAD_INPUT;
    }
    struct reader r = reader_of(bytes_from(message, GRPC_MESSAGE_HEAD));
    uint64_t status = 0;
    while (reader_left(&r) > 0) {
        uint64_t tag = read_varint(&r);
        if (tag % 8 == 0) {
            uint64_t value = read_varint(&r);
            status = tag == TAG_NUMBER_1 ? value : status;
        } else if (tag % 8 == 2) {
            (void)read_blob(&r, message.len);
        } else if (fixed_sizes[tag % 8] > 0) {
            (void)read_raw(&r, fixed_sizes[tag % 8]);
        } else {
            return ERR_BAD_INPUT;
        }
    }
    if (!reader_ok(&r)) {
        return ERR_BAD_INPUT;
    }
    *ret_status = status;
    return ERR_OK;
}
