/* Chooses the data Raft group and the number of replicas of a JetStream stream. */
#ifndef JETSTREAM_RUNTIME_JS_PLACEMENT_H
#define JETSTREAM_RUNTIME_JS_PLACEMENT_H

#include "jetstream_runtime/js_edge.h"

/* Returns the number of replicas that a stream gets for the `requested` number, provided
 * that the cluster has enough nodes. */
uint32_t js_effective_replicas(const struct js_thread_state *edge, uint32_t requested);
/* Returns the target number of replicas of a group. */
uint32_t js_group_target_replicas(const struct js_thread_state *edge, const struct group *row);
/* Chooses the Raft group for a new stream, based on the replicated state in `txn`. Returns
 * ERR_NOT_FOUND if no group is suitable yet; a suitable group has then been requested, so retry
 * shortly. */
ERR_CHECKED enum err js_place_stream(struct js_thread_state *edge, struct table_txn *txn,
                                     const struct stream_config *config, raft_group_id *ret_group);

#endif
