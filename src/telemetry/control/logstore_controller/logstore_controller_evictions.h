/* Shares each node's list of evicted senders with all nodes, for query warnings and problems.
 *
 * A sender is one fact of the topic BROADCAST_EVICTED:
 *
 *   key   = abridged labels (sender.h)
 *   value = until i64 | at u64
 *
 * The time ranges that a store has lost with deleted corrupt files are one fact without a key, of
 * the topic BROADCAST_LOST_LOGS or BROADCAST_LOST_METRICS:
 *
 *   value = { oldest i64 | newest i64 } */
#ifndef LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_EVICTIONS_H
#define LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_EVICTIONS_H

#include "broadcast/news.h"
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

void lost_ranges_broadcast(struct node_edge *edge, enum news_topic topic,
                           const struct logstore *store);
/* Returns a reachable node that has lost data within `times`, or 0. `*ret_lost` then spans all such
 * losses. */
raft_node_id lost_ranges_find(struct node_edge *edge, enum news_topic topic,
                              struct logstore_time_range times,
                              struct logstore_time_range *ret_lost);

#endif
