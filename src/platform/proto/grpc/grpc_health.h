/* Encodes the request and decodes the response of the gRPC health checking service.
 *
 * Sources: "gRPC over HTTP2" and "GRPC Health Checking Protocol" of the gRPC project; the Protocol
 * Buffers encoding.
 *
 *   request    0 | length u32, big-endian | field 1: the service's name
 *   response   0 | length u32             | field 1: the status
 *
 * Compressed messages are not supported. A server does not send them to a client that offers no
 * compression. */
#ifndef GRPC_GRPC_HEALTH_H
#define GRPC_GRPC_HEALTH_H

#include "err/err.h"
#include "grpc/grpc_message.h"

enum {
    GRPC_SERVING = 1
};

/* Writes a health check request to `to`, which must be empty. An empty `service` checks the server
 * as a whole. Returns ERR_FULL if the request does not fit. */
ERR_CHECKED enum err grpc_health_encode_request(struct bytes service, struct buf *to);
/* Reads the status from a health check response. `message` is all the response data of the call.
 * Returns ERR_BAD_INPUT unless it is exactly one complete message. */
ERR_CHECKED enum err grpc_health_decode_response(struct bytes message, uint64_t *ret_status);

#endif
