/* Shares each node's list of evicted senders with all nodes, for query warnings and problems.
 *
 * A sender is one fact of the topic BROADCAST_EVICTED:
 *
 *   key   = abridged labels (sender.h)
 *   value = until i64 | at u64 */
#ifndef LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_EVICTIONS_H
#define LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_EVICTIONS_H

#include "logstore/logstore.h"
#include "node/node.h"
#include "problem/problem_list.h"

/* A struct logstore_sender_eviction of any node. */
struct reported_eviction {
    raft_node_id node;
    struct bytes labels; /* borrowed during the call */
    int64_t until;
    clk_ms at_ms;
};

typedef void eviction_visit_fn(void *context, const struct reported_eviction *eviction);

/* Broadcasts the evictions of `list` whose lines would still be within the retention period.
 * `broadcast` is the list of the previous call, and is updated. */
void evictions_broadcast(struct node_edge *edge, const struct logstore_evictions *list,
                         uint64_t retention_ms, struct logstore_evictions *broadcast);
/* Visits the evictions of all reachable nodes. Call it on the thread of `edge`. */
void evictions_each(struct node_edge *edge, eviction_visit_fn *visit, void *context);
/* Adds a problem for each sender whose recent data some node is evicting. */
void evictions_add_problems(struct node_edge *edge, struct problem_list *found);

#endif
