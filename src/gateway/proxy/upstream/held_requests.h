/* Holds requests: makes them wait until a deployed service has its first healthy instance. */
#ifndef UPSTREAM_HELD_REQUESTS_H
#define UPSTREAM_HELD_REQUESTS_H

#include <stdbool.h>

struct gw_exchange;
struct gw_service;

/* Returns whether the request must wait: no instance is healthy, or earlier held requests are still
 * waiting. */
bool gw_held_is_due(const struct gw_exchange *ex);
/* Adds the request to its service's list of held requests, or rejects it if the list is full. The
 * request must have neither an instance nor a slot in the service's limits. */
void gw_held_begin(struct gw_exchange *ex);
/* Removes the request from its service's list of held requests. */
void gw_held_end(struct gw_exchange *ex);
void gw_held_timed_out(struct gw_exchange *ex);
/* Returns the service's oldest held request, or NULL if no request is waiting. */
struct gw_exchange *gw_held_oldest(const struct gw_service *service);

#endif
