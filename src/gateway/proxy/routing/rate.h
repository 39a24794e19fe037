/* Enforces the rate limits of routes, and shares their usage between edge threads. */
#ifndef ROUTING_RATE_H
#define ROUTING_RATE_H

#include "http1/http1_head.h"

struct gateway_edge;
struct gw_exchange;

/* Returns true if the request is within the rate limit of `ex->match.rule`. Otherwise rejects the
 * request and returns false. */
bool gw_rate_allows(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* The same for the rate limit of `ex->guard`. */
bool gw_guard_rate_allows(struct gw_exchange *ex, const struct http1_head *head,
                          const uint8_t *data);
void gw_rates_done(struct gateway_edge *edge);

#endif
