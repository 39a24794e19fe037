/* Determines which nodes are on the machine that has a given address or name.
 *
 * An application registers some address of its machine, but usually reaches the node there over
 * loopback. The member table has at most two addresses per node, and only loopback addresses by
 * default. So every node broadcasts all addresses and names of its machine while a release is
 * open. */
#ifndef CONFIG_RELEASE_CONFIG_RELEASE_MACHINE_H
#define CONFIG_RELEASE_CONFIG_RELEASE_MACHINE_H

#include "member/member.h"
#include "node/node.h"

/* Updates this node's broadcast, or ends it if `is_needed` is false. `sent` holds the previous
 * broadcast. */
void config_release_announce_machine(struct node_edge *edge, bool is_needed, struct buf *sent);
/* Returns a number that changes when any node's broadcast changes. */
uint64_t config_release_machines_digest(struct node_edge *edge);
/* Sets `ret_has[id]` for each node whose machine has `host`. Returns the number of such nodes. */
size_t config_release_find_machine(struct node_edge *edge, struct bytes host,
                                   bool ret_has[MEMBER_COUNT_MAX + 1]);

#endif
