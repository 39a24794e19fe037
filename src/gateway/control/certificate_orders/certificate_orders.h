/* Orders and renews a certificate for every exact host of a route, once the gateway's
 * configuration has a `certificates` section (ADR 0076).
 *
 *   scan (worker thread) -> commit the next try -> ACME order -> commit the certificate or error
 *
 * Invariants:
 *   1. Only the leader begins an order, and only after it has committed the time of the next try by
 *      compare-and-set. A new leader therefore continues the backoff, and a stale one orders
 *      nothing.
 *   2. A failure never removes or changes a stored certificate.
 *   3. Private keys enter the log only in encrypted form. */
#ifndef CERTIFICATE_ORDERS_CERTIFICATE_ORDERS_H
#define CERTIFICATE_ORDERS_CERTIFICATE_ORDERS_H

#include "certificate_keys/certificate_keys.h"

struct certificate_orders;

/* Starts the controller. `keys` is borrowed until it has stopped. May return ERR_FULL. */
ERR_CHECKED enum err certificate_orders_start(struct node *node, struct certificate_keys *keys,
                                              struct certificate_orders **ret_orders);
/* Stops and frees the controller, then calls `on_stopped` on the controller thread. */
void certificate_orders_stop(struct certificate_orders *orders, void (*on_stopped)(void *self),
                             void *self);

#endif
