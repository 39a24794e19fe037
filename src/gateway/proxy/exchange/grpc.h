/* Applies the rules of gRPC to an exchange: its deadline, and its status in place of the HTTP
 * status. */
#ifndef EXCHANGE_GRPC_H
#define EXCHANGE_GRPC_H

#include "clk/clk.h"
#include "http1/http1_head.h"
#include "proxy_state/reason.h"

struct gw_exchange;

/* A server sends the response head of a stream only with its first message. A call that has waited
 * this long for a head therefore stops counting toward the default concurrency limits. */
#define GW_GRPC_LONG_LIVED_AFTER CLK_S(1)

/* Reads the call's deadline from its request head. */
void gw_grpc_note(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* True if the deadline that the client has set is over, or so close that the instance may have
 * seen it pass. */
bool gw_grpc_is_expired(const struct gw_exchange *ex);
/* Returns when the call expires or becomes long-lived, whichever is first, or CLK_NEVER. */
clk_ns gw_grpc_due(const struct gw_exchange *ex);
/* Counts an expired call against its release if the instance has not responded to it at all. No
 * breaker counts it, because the client has chosen the deadline. */
void gw_grpc_note_expiry(struct gw_exchange *ex);
/* Returns the reason for a call that its client has cancelled. A cancellation at the call's
 * deadline counts as an expiry. */
enum gateway_reason gw_grpc_note_cancel(struct gw_exchange *ex);
/* True if the response is a trailers-only UNAVAILABLE, and the call's route sets `retries`. */
bool gw_grpc_may_retry(const struct gw_exchange *ex, const struct http1_head *head,
                       const uint8_t *data);
/* Returns the HTTP status by which the breakers evaluate the attempt, given the status of its
 * response head. Returns 0 if there is no result yet, or if the client's own deadline has ended the
 * call. */
uint16_t gw_grpc_verdict(const struct gw_exchange *ex, uint16_t status);
/* Ends a response that has begun with trailers that report `reason`. Returns false if there is no
 * buffer for them. */
bool gw_grpc_put_failure(struct gw_exchange *ex, enum gateway_reason reason);

#endif
