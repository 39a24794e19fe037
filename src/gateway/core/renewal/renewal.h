/* Decides how and when a certificate is ordered, retried, renewed and removed (ADR 0075).
 *
 * The schedule of a host is the `next_try_ms` of its row, in cluster time, so a step of the wall
 * clocks does not move it. The wall clock is compared only with the dates in certificates.
 *
 * Invariants:
 *   1. Unless an operator intervenes or its DNS records change, a failing host is tried at most
 *      five times in an hour, which is Let's Encrypt's limit for failed validations.
 *   2. A certificate is removed only if both clocks say that it has expired, or if its environment
 *      has been removed (renewal_routes.h). */
#ifndef RENEWAL_RENEWAL_H
#define RENEWAL_RENEWAL_H

#include "certificate/certificate.h"

struct route;

struct renewal_cluster_and_wall_time {
    clk_ms cluster_ms;
    clk_ms wall_ms;
};

/* True if `directory` is the URL of one of Let's Encrypt's ACME directories. */
bool renewal_is_lets_encrypt(struct bytes directory);
/* True if a CA can issue a certificate for `host`, which may be a wildcard. No CA does so for an IP
 * address or localhost. A public CA also rejects single labels and reserved domains such as
 * .internal. */
bool renewal_is_issuable_host_name(struct bytes host, bool is_public_ca);

/* True if the route serves `host` over HTTPS, or redirects its clients there. */
bool renewal_route_needs_certificate(const struct route *route, struct bytes host);

enum renewal_challenge_type {
    RENEWAL_NONE,
    RENEWAL_HTTP, /* by the leader */
    RENEWAL_DNS   /* by any node that has a DNS command */
};

struct renewal_decision_inputs {
    struct renewal_cluster_and_wall_time now;
    uint32_t level;       /* the cluster's feature level */
    bool is_all_by_dns;   /* `certificates.challenge` is "dns" */
    bool has_dns_command; /* this node has one */
};

/* A name and its row, which is zeroed if there is none. */
struct renewal_wildcard_certificate {
    bool is_routed;
    struct certificate row;
};

/* What decides how the routed host H, such as a.example, gets its certificate. */
struct renewal_host_and_wildcard_certs {
    struct certificate row; /* with the name H, and otherwise zeroed if there is none */
    struct renewal_wildcard_certificate covering; /* *.example */
    /* *.a.example, which has the same DNS challenge record as H */
    struct renewal_wildcard_certificate below;
};

enum renewal_challenge_type
renewal_choose_challenge_type(const struct renewal_decision_inputs *rules,
                              const struct renewal_host_and_wildcard_certs *host);
/* True while a node holds the row for an order. The claim of a DNS order clears the row's
 * reason. */
bool renewal_is_in_progress(const struct certificate *row, clk_ms cluster_ms);

/* Returns the delay after the given number of consecutive failures, which must not be 0. */
clk_ms renewal_backoff_ms(uint32_t failures);
/* Returns the cluster time at which to renew the certificate in `row`, which was just issued. */
clk_ms renewal_time_ms(const struct certificate *row, struct renewal_cluster_and_wall_time now);

/* Returns the cluster time at which to order a certificate for the row's host. `is_usable` is false
 * if the row's certificate is from another CA or its key cannot be decrypted. A failure from before
 * `settings_ms`, when the settings last changed, is retried at once. */
clk_ms renewal_next_attempt_time_ms(const struct certificate *row, bool is_usable,
                                    clk_ms settings_ms);
/* Returns the cluster time at which to remove a row whose host no longer needs a certificate. */
clk_ms renewal_certificate_removal_time_ms(const struct certificate *row,
                                           struct renewal_cluster_and_wall_time now);

#endif
