/* Remembers Consul agents that have left. Their external nodes are deleted, but the member list
 * still shows them for a while.
 *
 * The txn module writes these rows, and the catalog copies them. They are not included in backups.
 *
 * Rows of TABLE_NODES:
 *   'l' | name, lower case   -> time u64 | the node's row without lists, as modified on leaving */
#ifndef EXTERNAL_NODE_EXTERNAL_NODE_DEPARTED_H
#define EXTERNAL_NODE_EXTERNAL_NODE_DEPARTED_H

#include "external_node/external_node.h"

#define EXTERNAL_NODE_LEFT_LETTER 'l'

enum {
    EXTERNAL_NODE_LEFT_MAX = 512,               /* beyond this many, the oldest record is dropped */
    EXTERNAL_NODE_LEFT_MS = 24 * 60 * 60 * 1000 /* Consul's tombstone timeout */
};

/* Sets `*ret_is` if the external node belongs to an agent, that is, if it reports its liveness
 * through a TTL check. */
ERR_CHECKED enum err external_node_is_agent(struct table_txn *txn, uint32_t node, bool *ret_is);

/* Records that an agent has left. Call it before the node is removed. Reports a change of
 * TABLE_NODES. Returns ERR_NOT_FOUND if the node does not exist, and the errors of apply_put. */
ERR_CHECKED enum err external_node_record_departure(struct apply *a, uint32_t node);
/* Deletes the record that the agent with this name has left. Does nothing if there is no record. */
ERR_CHECKED enum err external_node_clear_departure(struct apply *a, struct bytes name);

/* Finds an agent that left within the last EXTERNAL_NODE_LEFT_MS and whose name is not in use
 * again. The result has the state MEMBER_LEFT. Can return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err external_node_find_departed(struct table_txn *txn, struct bytes name,
                                                 clk_ms now_ms, struct member *ret_member);
/* Visits, in name order, all departed agents that external_node_find_departed would find. */
ERR_CHECKED enum err external_node_left_each(struct table_txn *txn, clk_ms now_ms,
                                             member_visit_fn *visit, void *context);

#endif
