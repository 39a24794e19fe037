/* Handles interim (1xx) responses. */
#ifndef EXCHANGE_INTERIM_H
#define EXCHANGE_INTERIM_H

#include "clk/clk.h"
#include "http1/http1_head.h"

struct gw_exchange;

/* Forwards a 1xx response head to the client. */
void gw_interim_pass(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* Sends 100 (Continue) to the client. */
void gw_interim_send_continue(struct gw_exchange *ex);
/* Sends 100 (Continue) if the client is waiting for it and the instance is not expected to send
 * it. */
void gw_interim_continue_if_due(struct gw_exchange *ex);
/* Returns when the gateway will send 100 (Continue) itself, or CLK_NEVER if the client is not
 * waiting for it. */
clk_ns gw_interim_deadline(const struct gw_exchange *ex);
/* Records whether the instance sends 100 (Continue). Call when the final response arrives. */
void gw_interim_learn(struct gw_exchange *ex);

#endif
