/* Chooses the instance for a request of the gateway's own: a mirrored copy, or forward auth. */
#ifndef UPSTREAM_INTERNAL_REQUEST_H
#define UPSTREAM_INTERNAL_REQUEST_H

#include "bytes/bytes.h"

struct gateway_edge;
struct http_fetch;

/* Sets the address and the TLS settings of `fetch` for a random healthy instance of the service
 * `name`. Circuit breakers and limits do not apply. The fetch must be started before the tables
 * change. Returns false if the service has no healthy instance that speaks HTTP/1.1. */
bool gw_side_call_aim(struct gateway_edge *edge, struct bytes name, struct http_fetch *fetch);

#endif
