/* Reads and writes the prefix that precedes each message of a gRPC call.
 *
 *   message = is compressed u8 | length u32, big-endian | bytes
 *
 * Source: "gRPC over HTTP2" of the gRPC project. */
#ifndef GRPC_GRPC_MESSAGE_H
#define GRPC_GRPC_MESSAGE_H

#include "bytes/bytes.h"

enum {
    GRPC_MESSAGE_HEAD = 5
};

struct grpc_message {
    bool is_compressed; /* with the call's grpc-encoding */
    struct bytes bytes; /* borrowed from the input */
};

/* Reads all the data of a unary call. Returns false unless it is exactly one complete message. */
static inline bool grpc_message_read(struct bytes data, struct grpc_message *ret_message)
{
    if (data.len < GRPC_MESSAGE_HEAD || data.data[0] > 1 ||
        get_u32_be(data.data + 1) != data.len - GRPC_MESSAGE_HEAD) {
        return false;
    }
    *ret_message = (struct grpc_message){data.data[0] == 1, bytes_from(data, GRPC_MESSAGE_HEAD)};
    return true;
}

/* Appends `bytes` as an uncompressed message. */
static inline void grpc_message_write(struct writer *to, struct bytes bytes)
{
    uint8_t head[GRPC_MESSAGE_HEAD] = {0};
    put_u32_be(head + 1, (uint32_t)bytes.len);
    write_raw(to, bytes_of(head, sizeof(head)));
    write_raw(to, bytes);
}

#endif
