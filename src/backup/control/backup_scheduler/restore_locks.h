/* Locks that keep two restores or moves of one volume apart, wherever their commands run. The locks
 * also show whether such a command is still alive (restore_recovery.h).
 *
 * The argument of a RESTORE_LOCK_TUNNEL is names of volumes, each of which ends with a zero byte.
 * If no other tunnel holds any of them, the node records the lock and sends one byte. The tunnel
 * then holds the names until it is closed. Otherwise the stream ends without a byte. */
#ifndef BACKUP_SCHEDULER_RESTORE_LOCKS_H
#define BACKUP_SCHEDULER_RESTORE_LOCKS_H

#include "controller/controller.h"
#include "restore_recovery/restore_recovery.h"
#include "tunnel/tunnel.h"

#define RESTORE_LOCK_TUNNEL "restore-lock"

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
    struct restore_node_view view;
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
