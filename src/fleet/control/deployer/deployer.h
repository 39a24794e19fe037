/* The deployer runs on the leader, where it builds plans with rollout.h and proposes them to Raft.
 *
 * It runs on the controller thread. A service is evaluated as soon as its stored state, autoscaling
 * recommendation or canary verdict changes, and at the time that its last plan requested. All
 * services are evaluated when nodes change or become unreachable. At most one plan is in progress
 * at a time. No periodic timer runs while nothing is deployed, or on a node that is not the
 * leader. */
#ifndef DEPLOYER_DEPLOYER_H
#define DEPLOYER_DEPLOYER_H

#include "node/node.h"

struct deployer;
struct load_report;
struct search_service;

/* Starts the deployer; may be called from any thread. `reporter` and `searches` are borrowed until
 * the on_stopped callback of deployer_stop. May return ERR_FULL. */
ERR_CHECKED enum err deployer_start(struct node *node, struct load_report *reporter,
                                    struct search_service *searches,
                                    struct deployer **ret_deployer);
/* Stops the deployer. `on_stopped` is called on the controller thread; the deployer is then no
 * longer valid. */
void deployer_stop(struct deployer *deployer, void (*on_stopped)(void *self), void *self);

#endif
