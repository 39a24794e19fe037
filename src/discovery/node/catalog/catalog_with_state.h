/* Reads the replicated state and the catalog together, for controllers that update the replicated
 * state from the catalog. */
#ifndef CATALOG_CATALOG_WITH_STATE_H
#define CATALOG_CATALOG_WITH_STATE_H

#include "node/node.h"

/* For this long after its start, a node may not know all instances yet. During that time,
 * controllers remove nothing from the replicated state merely because the catalog lacks it. */
#define CATALOG_SETTLING_TIME CLK_S(3)

typedef enum err catalog_with_state_fn(void *context, const struct node_snapshot *replicated,
                                       const struct node_snapshot *catalog);
/* Calls `fn` synchronously with this node's current snapshots of the replicated state and the
 * catalog. Returns the result of `fn`, or the node_read error that prevented the call. */
ERR_CHECKED enum err catalog_read_with_raft_state(struct node_edge *edge, catalog_with_state_fn *fn,
                                                  void *context);

#endif
