/* Locks volumes for a command that stops their services (restore_locks.h).
 *
 * The command waits for the others that concern its volumes. If the command dies, its locks end,
 * and the cluster starts the services again.
 *
 * A command holds a lock on each of the first reachable members, so the lock outlasts the failure
 * of a node. All commands take the members in one order, and cannot deadlock. */
#ifndef VOLUME_LOCK_VOLUME_LOCK_H
#define VOLUME_LOCK_VOLUME_LOCK_H

#include "tunnel_client/tunnel_client.h"

enum {
    VOLUME_LOCK_NODES = 3,
    VOLUME_LOCK_WAIT_S = 900
};

/* Set it to zero before use. */
struct volume_lock {
    struct tunnel_client *tunnels[VOLUME_LOCK_NODES];
};

/* Locks the volumes that are keys of `targets`. `listing` is the response of CLI_VOLUMES. Prints
 * any error, and returns an exit code. Call volume_lock_release in either case. */
int volume_lock_acquire(struct volume_lock *lock, const struct client *client,
                        const json_t *listing, const json_t *targets, uint64_t wait_s);
void volume_lock_release(struct volume_lock *lock);

#endif
