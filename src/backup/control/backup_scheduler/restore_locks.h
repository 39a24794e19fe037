/* Locks that keep two restores or moves of one volume apart, wherever their commands run. The locks
 * also show whether such a command is still alive (restore_recovery.h).
 *
 * The argument of a RESTORE_LOCK_TUNNEL is names of volumes, each of which ends with a zero byte.
 * If another tunnel holds any of them, the stream ends at once. Otherwise the node tries to record
 * the lock, and sends its verdict as one byte. A granted lock lasts until its tunnel is closed. */
#ifndef BACKUP_SCHEDULER_RESTORE_LOCKS_H
#define BACKUP_SCHEDULER_RESTORE_LOCKS_H

#include "controller/controller.h"
#include "restore_recovery/restore_recovery.h"
#include "tunnel/tunnel.h"

#define RESTORE_LOCK_TUNNEL "restore-lock"

enum restore_lock_verdict {
    RESTORE_LOCK_GRANTED,
    RESTORE_LOCK_NOT_RECORDED /* for example, because the node has no leader */
};

/* All fields are private. */
struct restore_locks {
    struct tunnel_handler handler;
    struct controller *controller;
    struct tunnel_controller *tunnels;
    struct list held;
    struct loop_timer timer;
    struct node_proposal proposal;
    bool is_proposing;
    struct restore_step step;
    struct restore_view view;
    clk_ns leads_since; /* on the suspicion clock; 0 if this node is not the leader */
};

void restore_locks_open(struct restore_locks *locks, struct controller *controller,
                        struct tunnel_controller *tunnels);
/* Updates this node's record, and on the leader, recovers abandoned volumes. Call it every second.
 */
void restore_locks_tick(struct restore_locks *locks);
/* Releases all locks. */
void restore_locks_close(struct restore_locks *locks);

#endif
