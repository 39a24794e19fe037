/* Reports the gateway's own errors to gRPC clients, which read grpc-status and not the HTTP status
 * or a body. */
#ifndef PROXY_HEADERS_GRPC_REFUSAL_H
#define PROXY_HEADERS_GRPC_REFUSAL_H

#include "proxy_headers/refuse.h"

struct buf;
struct gw_exchange;

enum {
    GW_GRPC_FIELDS_MAX = 2048
};

/* Appends the fields grpc-status and grpc-message, at most GW_GRPC_FIELDS_MAX bytes, to `to`, and
 * records the status in the exchange. A refusal without an HTTP status becomes UNAVAILABLE. */
void gw_grpc_refusal_fields(struct gw_exchange *ex, const struct gw_refusal *refusal,
                            struct buf *to);
/* Rejects a call with a trailers-only response, which also has the header lines in `fields`. */
void gw_grpc_refuse(struct gw_exchange *ex, const struct gw_refusal *refusal, struct bytes fields);

#endif
