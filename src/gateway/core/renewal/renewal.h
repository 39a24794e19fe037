/* Decides when a certificate is ordered, retried, renewed and removed (ADR 0076).
 *
 * The schedule of a host is the `next_try_ms` of its row, in cluster time, so a step of the wall
 * clocks does not move it. The wall clock is compared only with the dates in certificates.
 *
 * Invariants:
 *   1. Unless an operator intervenes, a failing host is tried at most five times in an hour, which
 *      is Let's Encrypt's limit for failed validations.
 *   2. A certificate is removed only if both clocks say that it has expired. */
#ifndef RENEWAL_RENEWAL_H
#define RENEWAL_RENEWAL_H

#include "certificate/certificate.h"

struct renewal_clocks {
    clk_ms cluster_ms;
    clk_ms wall_ms;
};

/* True if `directory` is the URL of one of Let's Encrypt's ACME directories. */
bool renewal_is_public_ca(struct bytes directory);
/* True if a CA can issue a certificate for `host`. No CA does so for an IP address, a wildcard or
 * localhost. A public CA also rejects single labels and reserved domains such as .internal. */
bool renewal_can_issue(struct bytes host, bool is_public_ca);

/* Returns the delay after the given number of consecutive failures, which must not be 0. */
clk_ms renewal_backoff_ms(uint32_t failures);
/* Returns the cluster time at which to renew the certificate in `row`, which was just issued. */
clk_ms renewal_time_ms(const struct certificate *row, struct renewal_clocks now);

/* Returns the cluster time at which to order a certificate for the row's host. `is_usable` is false
 * if the row's certificate is from another CA or its key cannot be decrypted. A failure from before
 * `settings_ms`, when the settings last changed, is retried at once. */
clk_ms renewal_due_ms(const struct certificate *row, bool is_usable, clk_ms settings_ms);
/* Returns the cluster time at which to remove a row whose host no longer needs a certificate. */
clk_ms renewal_removal_ms(const struct certificate *row, struct renewal_clocks now);

#endif
