/* Counts requests, errors and latency for each release of a deployed service, in the format of the
 * counts module. */
#ifndef UPSTREAM_RELEASE_METER_H
#define UPSTREAM_RELEASE_METER_H

#include "breaker/breaker.h"

struct gw_exchange;
struct gw_service;

/* Counts a new request to a deployed service as in flight, not yet assigned to a release. */
void gw_meter_come(struct gw_exchange *ex);
/* These three functions require an exchange that has a meter. gw_meter_move counts the request as
 * in flight at `release` from now on, gw_meter_attempt counts an attempt's result, and
 * gw_meter_leave ends the in-flight count. */
void gw_meter_move(struct gw_exchange *ex, uint32_t release);
void gw_meter_attempt(struct gw_exchange *ex, enum breaker_result result, clk_ns took);
void gw_meter_leave(struct gw_exchange *ex);
/* Counts an error against a release because a circuit breaker kept a request from it, or because
 * one of its responses broke off. */
void gw_meter_blame(struct gw_service *service, uint32_t release);
/* Frees the service's meters. No exchange may still use them. */
void gw_meters_free(struct gw_service *service);

#endif
