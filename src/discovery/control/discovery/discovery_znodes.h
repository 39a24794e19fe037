/* Deletes the ephemeral znodes with which a process has registered itself.
 *
 * Curator and Dubbo create such a znode again only after a reconnection, and both ignore that it is
 * missing when they shut down. */
#ifndef DISCOVERY_DISCOVERY_ZNODES_H
#define DISCOVERY_DISCOVERY_ZNODES_H

#include "registry/registry.h"

/* Appends what identifies the znodes of a catalog instance to `list`. Does nothing if the instance
 * has no ephemeral znode. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err discovery_znodes_add(const struct registry_instance *instance,
                                          struct buf *list);

/* Receives the service or the Dubbo interface under which a znode is listed. */
typedef void discovery_znode_name_fn(void *context, struct bytes name);

/* Writes the body of a command that deletes the znodes of `list`, and sets `*ret_kind`. `txn` is a
 * transaction of the replicated state. If `to` cannot hold all deletions, the command has a part of
 * them. Returns ERR_NOT_FOUND if none of the znodes exists. */
ERR_CHECKED enum err discovery_znodes_encode_deletion(struct table_txn *txn, struct bytes list,
                                                      discovery_znode_name_fn *visit, void *context,
                                                      struct buf *to, uint16_t *ret_kind);

#endif
