/* Buffers a request body of unknown length, so that the instance receives a Content-Length. */
#ifndef EXCHANGE_BODY_BUFFER_H
#define EXCHANGE_BODY_BUFFER_H

#include "http1/http1_head.h"

struct gw_exchange;

/* Decides whether a chunked request is buffered, and sets `ex->buffering`. Call once the service is
 * known. */
void gw_buffer_decide(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* Enters GW_BUFFERING. gw_exchange_enter is called again when buffering ends. */
void gw_buffer_begin(struct gw_exchange *ex);
/* Takes body bytes in GW_BUFFERING, and returns how many it consumed. May end the exchange. */
size_t gw_buffer_append_body(struct gw_exchange *ex, struct bytes data);
/* Handles the deadline of GW_BUFFERING: streams the body, or rejects the request. */
void gw_buffer_timed_out(struct gw_exchange *ex);
/* Returns the largest request body that the exchange accepts, or 0 if it has no limit. */
uint64_t gw_body_limit(const struct gw_exchange *ex);

#endif
