/* Orders and renews a certificate for the hosts of the routes, once the gateway's
 * configuration has a `certificates` section (ADR 0075, ADR 0106).
 *
 *   scan (worker thread) -> commit the next try -> ACME order -> commit the certificate or error
 *
 * Invariants:
 *   1. The leader runs the HTTP-01 orders, and the nodes that have a DNS command run the DNS-01
 *      orders. A node begins an order only after it has committed the time of the next try by
 *      compare-and-set. Another node therefore continues the backoff, and a stale node orders
 *      nothing.
 *   2. A failure never removes or changes a stored certificate.
 *   3. Private keys enter the log only in encrypted form. */
#ifndef CERTIFICATE_ORDERS_CERTIFICATE_ORDERS_H
#define CERTIFICATE_ORDERS_CERTIFICATE_ORDERS_H

#include "certificate_keys/certificate_keys.h"
#include "node_hooks/secret_source.h"

struct certificate_order_controller;

/* How this node publishes the records of DNS-01 challenges. */
struct certificate_dns_challenge_cfg {
    const char *command; /* absolute path of a program; NULL if the node has none */
    uint64_t timeout_s;  /* of one run */
    uint64_t wait_s;     /* between publishing a record and its validation */
};

/* True if the deployed service belongs to a preview. Any thread may call it. */
typedef bool certificate_preview_fn(struct table_txn *txn, struct bytes service);

/* Starts the controller. The arguments are borrowed until it has stopped. May return ERR_FULL. */
ERR_CHECKED enum err certificate_orders_start(struct node *node,
                                              struct certificate_key_encryptor *keys,
                                              const struct secret_source *secrets,
                                              const struct certificate_dns_challenge_cfg *dns,
                                              certificate_preview_fn *is_preview,
                                              struct certificate_order_controller **ret_orders);
/* Stops and frees the controller, then calls `on_stopped` on the controller thread. */
void certificate_orders_stop(struct certificate_order_controller *orders,
                             void (*on_stopped)(void *self), void *self);

#endif
