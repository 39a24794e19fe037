/* Declares the payload functions that the node and its controllers use. Frontends need only
 * payloads.h.
 *
 * The Raft log contains every message until a snapshot replaces it (ADR 0046). New payloads
 * therefore stay in an in-memory buffer, the tail, and are written to block files late, and only if
 * they are still live. Block files are synced only before a snapshot or a clean-shutdown mark.
 *
 * Invariants:
 *   1. A message leaves the tail only when it is in a block file, the stream's rows no longer need
 *      it, or the disk is nearly full and a quorum of other voters has it (ADR 0115).
 *   2. The tail is bounded: at PAYLOADS_TAIL_MAX the apply thread writes it out itself. The apply
 *      thread never syncs.
 *   3. A message that the rows do not know yet counts as needed, so a state that lags behind or is
 *      being loaded causes no deletions.
 *   4. After a start, a snapshot from another node, a restore or corruption, a replica's payloads
 *      are compared with its rows, and missing payloads are fetched. This needs no record of
 *      earlier attempts. */
#ifndef PAYLOADS_PAYLOADS_NODE_H
#define PAYLOADS_PAYLOADS_NODE_H

#include "node/node.h"

enum {
    /* bytes of the newest messages that are kept in memory */
    PAYLOADS_TAIL_BYTES = 16 * 1024 * 1024,
    /* hard limit of the in-memory buffer; one apply transaction may overshoot it */
    PAYLOADS_TAIL_MAX = 64 * 1024 * 1024
};

/* ---- lifecycle ------------------------------------------------------------------------------- */

/* Opens the payload store. Call it before the node's threads start. Returns the errors of
 * disk_loop_open and blocks_truncate. */
ERR_CHECKED enum err payloads_open(const struct payloads_cfg *cfg, struct payloads **ret_payloads,
                                   struct err_note *note);
/* Registers an edge thread. Call it for each edge thread before that thread runs. */
void payloads_register_edge(struct payloads *payloads, struct node_edge *edge);
/* Unregisters an edge thread and waits for its jobs. Call it on that thread or after the thread has
 * ended, and before the store is closed. May be called more than once. */
void payloads_unregister_edge(struct payloads *payloads, struct node_edge *edge);
/* Closes the block directory without writing anything. All edge threads must have left and the
 * apply thread must have ended. payloads_close and payloads_free accept NULL. */
void payloads_close(struct payloads *payloads);
void payloads_free(struct payloads *payloads);

/* Records, while the node is stopped, that the Raft log in `data_dir` may have lost entries that
 * were already applied. The next start removes from the block files all messages that its state
 * does not have. Returns disk errors. */
ERR_CHECKED enum err payloads_doubt(const char *data_dir, struct err_note *note);
/* Works like payloads_doubt on a running node: records that the group's state is wrong, and was
 * still correct at Raft index `trusted_index`. Group 0 means that any group's state may be wrong,
 * but the snapshot files are correct. This call blocks, and logs any failure. */
void payloads_mark_diverged(struct payloads *payloads, raft_group_id group,
                            raft_index trusted_index);
/* True if payloads_mark_diverged was called for this group, which only a restart can repair.
 * Callable from any thread. */
bool payloads_are_diverged(struct payloads *payloads, raft_group_id group);

/* ---- the apply thread ------------------------------------------------------------------------ */

/* Copies a message into the in-memory buffer (the tail). Call it inside the store's open write
 * transaction. */
void payloads_buffer_message(struct payloads *payloads, raft_group_id group,
                             const struct apply_message *message);
/* Writes the in-memory buffer (the tail) to disk if it is full. Call it between transactions.
 * Returns ERR_NO_SPACE, ERR_IO or ERR_FULL if the buffer is full and cannot be written. */
ERR_CHECKED enum err payloads_flush_if_full(struct payloads *payloads, struct err_note *note);
/* Declares that the rows of `group` are being loaded from a snapshot, until the next call. Pass 0
 * when no group is being loaded. */
void payloads_mark_snapshot_loading(struct payloads *payloads, raft_group_id group);
/* Schedules a comparison of the group's payloads with its rows, which fetches missing payloads
 * (invariant 4). Call it when the rows have been replaced. Callable from any thread. */
void payloads_schedule_repair(struct payloads *payloads, raft_group_id group);
/* Discards the group's payloads, after its replica has stopped and its rows have been deleted. */
void payloads_drop_group(struct payloads *payloads, raft_group_id group);

/* ---- any thread ------------------------------------------------------------------------------ */

/* Makes all live messages that the group (0 means every group) has applied so far durable. This
 * call blocks. After ERR_NO_SPACE, ERR_IO or ERR_FULL, retry later. After ERR_POISONED, the node
 * must stop. */
ERR_CHECKED enum err payloads_sync(struct payloads *payloads, raft_group_id group,
                                   struct err_note *note);
/* Sets whether the disk budget for messages is exhausted. While it is, no payloads are fetched in
 * the background, and new payloads are left to the other voters where those form a quorum. */
void payloads_set_disk_low(struct payloads *payloads, bool is_disk_low);
/* Adds the scrub statistics of the block files to `status`, which covers the Raft log and the
 * snapshots. */
void payloads_add_scrub_stats(const struct payloads *payloads, struct node_scrub_status *status);

/* ---- the controller thread ------------------------------------------------------------------- */

/* True if this node's replica of the group has applied Raft entry `index` and has no streams. */
bool payloads_group_is_empty(struct node_edge *controller_thread, raft_group_id group,
                             raft_index index);
/* True if the replica on `node` (which may be this node) has applied Raft entry `index` and has
 * synced every message that any replica has. `index` must be greater than 0.
 *
 * For another node, each call sends a request and uses the response to an earlier request. A
 * response is used by one call only, in the same or the next round (see
 * payloads_expire_replica_checks), and only while its connection lasts. It therefore never applies
 * to a different disk or a restarted process. */
bool payloads_peer_has_all_messages(struct node_edge *controller_thread, raft_node_id node,
                                    raft_group_id group, raft_index index);
void payloads_expire_replica_checks(struct node_edge *controller_thread);

/* The node's hooks into the payload store, for node_cfg.payloads. */
extern const struct payloads_hooks PAYLOADS_HOOKS;

#endif
