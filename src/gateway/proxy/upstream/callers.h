/* Keeps the metric series of a service's callers on one edge thread, for the service map.
 *
 * A deployed service names itself in the URLs that it gets for `needs`. The name is not verified,
 * and is used only for counting. */
#ifndef UPSTREAM_CALLERS_H
#define UPSTREAM_CALLERS_H

#include "proxy_series/series.h"

struct gw_service;

/* Numbers of callers. Named callers follow these three. */
enum {
    GW_CALLER_UNKNOWN, /* a program that addressed the service by name without naming itself */
    GW_CALLER_USER,    /* a request that matched a route */
    GW_CALLER_OTHER,   /* all named callers for which there is no room */
    GW_CALLERS_MAX = 35
};

/* Returns the number of the caller `name`, which is valid for as long as the service exists. A name
 * that no deployed service can have is GW_CALLER_UNKNOWN. */
uint8_t gw_caller_number(struct gw_service *service, struct bytes name);
struct gw_tally *gw_caller_tally(struct gw_service *service, uint8_t number);
void gw_callers_drop(struct gw_service *service);

#endif
