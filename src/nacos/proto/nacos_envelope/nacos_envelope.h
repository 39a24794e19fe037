/* Reads and writes the protobuf envelope of Nacos's gRPC messages. Its body is JSON text.
 *
 *   Payload  = { 2: Metadata, 3: Any }       Any = { 2: body }
 *   Metadata = { 3: type, 7: header ... }    header = { 1: name, 2: value }
 *
 * Source: nacos_grpc_service.proto of Nacos. */
#ifndef NACOS_ENVELOPE_NACOS_ENVELOPE_H
#define NACOS_ENVELOPE_NACOS_ENVELOPE_H

#include "bytes/bytes.h"

/* The slices are borrowed from the message. */
struct nacos_envelope {
    struct bytes type; /* such as "InstanceRequest"; never empty */
    struct bytes metadata;
    struct bytes body;
};

/* Fails with ERR_BAD_INPUT and a note that names the malformed or missing part. */
ERR_CHECKED enum err nacos_envelope_read(struct bytes message, struct nacos_envelope *ret_envelope,
                                         struct err_note *note);
/* Returns the value of the last header with this name, ignoring case, or {NULL, 0}. */
struct bytes nacos_envelope_header(const struct nacos_envelope *envelope, struct bytes name);
/* Appends an envelope without headers. */
void nacos_envelope_write(struct writer *to, struct bytes type, struct bytes body);

#endif
