/* Locks that keep two restores of one volume apart, wherever their commands run.
 *
 * The argument of a RESTORE_LOCK_TUNNEL is names of volumes, each of which ends with a zero byte.
 * If no other tunnel holds any of them, the node sends one byte, and the tunnel holds the names
 * until it is closed. Otherwise the stream ends at once. */
#ifndef BACKUP_SCHEDULER_RESTORE_LOCKS_H
#define BACKUP_SCHEDULER_RESTORE_LOCKS_H

#include "tunnel/tunnel.h"

#define RESTORE_LOCK_TUNNEL "restore-lock"

struct restore_locks {
    struct tunnel_handler handler; /* removing it releases all locks */
    struct list held;
};

void restore_locks_init(struct restore_locks *locks);

#endif
