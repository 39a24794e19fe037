/* Sends a request to an instance of its service, and retries failed attempts. */
#ifndef EXCHANGE_ATTEMPT_H
#define EXCHANGE_ATTEMPT_H

#include "http1/http1_head.h"
#include "proxy_state/reason.h"

struct gw_exchange;

/* Starts a request whose service is known. The request is sent at once, made to wait, or
 * rejected. */
void gw_exchange_enter(struct gw_exchange *ex);
/* Handles a failed attempt: retries the request, sends an error response, or aborts a response that
 * has already begun. */
void gw_exchange_fail(struct gw_exchange *ex, enum gateway_reason reason, const char *detail);
/* Evaluates the instance's response head before any of it is forwarded. Returns true if the
 * response is to be discarded; the caller then calls gw_exchange_repeat. */
bool gw_exchange_judge(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* Reports the result of a gRPC call whose status was not known at its response head. `status` is
 * the equivalent HTTP status, or 0 for no result. */
void gw_exchange_judge_call(struct gw_exchange *ex, uint16_t status);
void gw_exchange_repeat(struct gw_exchange *ex);
/* Returns whether `reason` means that an instance has failed. */
bool gw_reason_is_upstreams(enum gateway_reason reason);

#endif
