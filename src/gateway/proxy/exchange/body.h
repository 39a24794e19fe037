/* Enforces the limits on a request body and reports its progress. The body bytes arrive through
 * proxy_state/events.h. */
#ifndef EXCHANGE_BODY_H
#define EXCHANGE_BODY_H

#include "http1/http1_head.h"

struct gw_exchange;

/* Returns whether the declared Content-Length is within the route's body size limit. Also sets that
 * limit for a chunked body, which is checked as it arrives. */
bool gw_body_fits(struct gw_exchange *ex, const struct http1_head *head);
/* True if the request body is incomplete and the gateway is waiting for the client, rather than
 * applying back-pressure. */
bool gw_exchange_awaits_body(const struct gw_exchange *ex);
/* Counts `used` received body bytes, and restarts the body timeout if they arrive at `body_rate` or
 * faster. */
void gw_body_record_progress(struct gw_exchange *ex, size_t used);
/* Rejects the request because its body does not fit in the node's memory budget. */
void gw_body_reject_out_of_memory(struct gw_exchange *ex);

#endif
