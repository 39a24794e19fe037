/* Implements the Max-Forwards header, which limits how many proxies a request may pass. */
#ifndef PROXY_HEADERS_MAX_FORWARDS_H
#define PROXY_HEADERS_MAX_FORWARDS_H

#include "http1/http1_head.h"

struct gw_exchange;
struct pen;

/* gw_hops_end responds to the request and returns true if Max-Forwards has reached 0. gw_hops_put
 * writes the decremented header for the next hop, in place of the client's. Both return false if no
 * Max-Forwards applies to the request. */
bool gw_hops_end(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
bool gw_hops_put(struct pen *pen, const struct http1_head *head, const uint8_t *data);

#endif
