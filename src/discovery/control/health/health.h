/* The health controller: runs the checks that this node owns, and maintains their TTL leases.
 *
 * Frontends call it through node_lease_renew and node_checks_again (node.h).
 *
 *   checks in the catalog --> owned checks --> prober, or an alias --> result --> AP store
 *   node_lease_renew, at any node -----------------------------------> result --> AP store
 *
 * Invariants:
 *   1. A heartbeat that changes nothing causes no log entry and no write to the AP store.
 *   2. A check that is taken over from a dead owner keeps its status until this node has a result
 *      for it. A lease that is taken over restarts with its full duration.
 *   3. At feature level 1, results are proposed to the Raft log instead, and leases are kept in
 *      their owner's memory. A proposal names the owner and the epoch, so the former owner's
 *      proposals are rejected after a takeover.
 *
 * Docker checks and Windows service checks are deliberately not supported. */
#ifndef HEALTH_HEALTH_H
#define HEALTH_HEALTH_H

#include "registry/registry.h"

struct health;
struct node;
struct tls_context;

enum {
    HEALTH_CHECKS_MAX = 65536,  /* checks that one node can own */
    HEALTH_RENEWALS_MAX = 65536 /* renewals in progress at other nodes */
};

/* The callback that approves a script's command line before it is run, on a node with
 * `scripts_of_files` set. It is called on the controller thread. */
struct health_files {
    bool (*have_script)(struct health_files *files, struct registry_list args);
};

/* Starts the health controller on the controller thread. The caller owns the result. `trust` comes
 * from tls_context_trust and is used for checks over TLS. `files` is NULL unless `scripts_of_files`
 * is set. Both must stay valid until the on_stopped callback of health_stop. Can return
 * ERR_FULL. */
ERR_CHECKED enum err health_start(struct node *node, struct tls_context *trust,
                                  struct health_files *files, struct health **ret_health);
/* Stops all probes and timers, and frees `health`. Then calls `on_stopped` on the controller
 * thread. */
void health_stop(struct health *health, void (*on_stopped)(void *self), void *self);

#endif
