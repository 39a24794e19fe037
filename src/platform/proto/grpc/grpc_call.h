/* Reads and writes the header fields that describe a gRPC call: its content type, its timeout and
 * its status.
 *
 * Sources: "gRPC over HTTP2" and "HTTP to gRPC Status Code Mapping" of the gRPC project. */
#ifndef GRPC_GRPC_CALL_H
#define GRPC_GRPC_CALL_H

#include "bytes/bytes.h"

enum grpc_status {
    GRPC_OK,
    GRPC_CANCELLED,
    GRPC_UNKNOWN,
    GRPC_INVALID_ARGUMENT,
    GRPC_DEADLINE_EXCEEDED,
    GRPC_NOT_FOUND,
    GRPC_ALREADY_EXISTS,
    GRPC_PERMISSION_DENIED,
    GRPC_RESOURCE_EXHAUSTED,
    GRPC_FAILED_PRECONDITION,
    GRPC_ABORTED,
    GRPC_OUT_OF_RANGE,
    GRPC_UNIMPLEMENTED,
    GRPC_INTERNAL,
    GRPC_UNAVAILABLE,
    GRPC_DATA_LOSS,
    GRPC_UNAUTHENTICATED,
    GRPC_STATUS_COUNT
};

enum {
    GRPC_TIMEOUT_MAX = 9 /* eight digits and a unit */
};

/* True for application/grpc, with or without a suffix such as "+proto". gRPC-Web is another
 * protocol and does not count. */
bool grpc_is_content_type(struct bytes type);

/* Parses the value of grpc-status. A value that is no known status means GRPC_UNKNOWN. */
enum grpc_status grpc_status_read(struct bytes text);
/* Returns the HTTP status that means the same as `status`. */
uint16_t grpc_status_to_http(enum grpc_status status);
/* Returns the gRPC status for a request that a proxy rejects with this HTTP status. */
enum grpc_status grpc_status_from_http(uint16_t status);

/* Parses the value of grpc-timeout, such as "250m", into microseconds, rounded up. Returns false if
 * the value is malformed. */
bool grpc_timeout_read(struct bytes text, uint64_t *ret_us);
/* Formats a timeout for grpc-timeout, rounded up to a unit in which it fits. The result points into
 * `dest`. */
struct bytes grpc_timeout_write(uint64_t us, char dest[GRPC_TIMEOUT_MAX]);

#endif
