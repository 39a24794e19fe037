/* The callbacks through which the cluster subsystem reaches the replicated state of other
 * subsystems.
 *
 * Restores, garbage collection, admission and the member controller span subsystems that the
 * cluster may not include. Each of those subsystems sets the callbacks that concern it and leaves
 * the others NULL. Callbacks run in the order of the state machine's table. Like apply functions
 * they must be deterministic, and their errors are those of the table functions unless stated
 * otherwise.
 *
 * Several subsystems may set gc, expected_row, encode_start, encode_row, keep and keep_pending.
 * Each of the other callbacks may be set by one subsystem only, because its callers use a single
 * result. */
#ifndef MACHINE_HOOKS_MACHINE_HOOKS_H
#define MACHINE_HOOKS_MACHINE_HOOKS_H

#include "machine/machine_table.h"

enum {
    MACHINE_GC_RANKS = 8
};

/* A source of garbage (gc.h). */
struct machine_gc_hooks {
    /* Reports whether there is garbage to collect. */
    enum err (*is_wanted)(struct table_txn *txn, bool *ret_wanted);
    /* Collects garbage until none is left or the allowance is used up. */
    enum err (*collect)(struct apply *a, struct table_allowance *left);
};

struct restore_rows;

struct machine_hooks {
    /* Indexed by rank. A garbage collection step runs the sources of all subsystems in order of
     * rank, so the rank of a released source must not change. */
    struct machine_gc_hooks gc[MACHINE_GC_RANKS];

    /* ---- prefetching (store_write_prefetch) ---- */

    /* Names the row that a command is expected to change, or returns false. The result is only a
     * hint, and the body has not been validated. */
    bool (*expected_row)(uint16_t kind, struct bytes body, enum table_id *ret_table,
                         struct bytes *ret_key);

    /* ---- converting a backup to commands (restore_rows.h) ---- */

    /* The next two callbacks encode a command in rows->body and set *ret_kind. They leave *ret_kind
     * at 0 if no command is needed. Errors: ERR_CORRUPT, ERR_FULL. */
    /* Called before the backup's data, once rows->applied is known. */
    enum err (*encode_start)(struct restore_rows *rows, uint16_t *ret_kind);
    /* Called for each row of the backup. It must ignore the tables of other subsystems. */
    enum err (*encode_row)(struct restore_rows *rows, enum table_id table, struct bytes key,
                           struct bytes value, uint16_t *ret_kind);
    /* Encodes the command of kind `message_kind`, which restores a stream message. That command
     * writes no row, and is the only one in a restore that reaches the apply sink. */
    enum err (*encode_message)(uint64_t stream, uint64_t sequence, struct bytes stored,
                               struct buf *to);
    uint16_t message_kind;

    /* ---- committing a restore (restore.h) ---- */

    /* Copies data that survives a restore to the staging side, before the sides are swapped.
     * `spares_members` is true for RESTORE_CMD_COMMIT_SPARING. */
    enum err (*keep)(struct apply *a, bool spares_members);
    /* Copies unfinished work to the staging side, after all `keep` hooks. Only the commits of
     * feature level 4 call it. */
    enum err (*keep_pending)(struct apply *a);
    /* Applies the `pieces` pieces that were staged for RESTORE_CMD_MERGE to the live state, and
     * counts the items that it skipped. It may instead reject the command. */
    enum err (*merge)(struct apply *a, uint64_t pieces, uint64_t *ret_left_out);

    /* ---- admission (admit.h) ---- */

    /* Reports whether a service has ever been deployed. */
    enum err (*has_deployed)(struct table_txn *txn, bool *ret_has);

    /* ---- the member controller (members.h) ---- */

    /* Counts the streams that are stored in a data group. */
    enum err (*count_streams)(struct table_txn *txn, uint32_t group, uint32_t *ret_count);
    /* Finds the node with the lowest id above `node` that runs health checks. Returns ERR_NOT_FOUND
     * if there is none. */
    enum err (*check_owner_after)(struct table_txn *txn, uint32_t node, uint32_t *ret_owner);
    /* True if `node` runs health checks, or if that cannot be determined. */
    bool (*owns_checks)(struct table_txn *txn, uint32_t node);
    /* Encodes the command that moves the health checks of node `from` to node `to`. */
    enum err (*encode_reassign)(uint32_t from, uint32_t to, struct buf *body, uint16_t *ret_kind);
};

/* Runs the following statement with `var` set to the hooks of each subsystem that has set the
 * callback `member`. To stop early, use `return`: `break` only skips to the next subsystem. */
#define MACHINE_HOOKS_FOREACH(var, table, member)                                                  \
    for (const struct machine_subsystem_commands *const *hooks_at = (table)->subsystems;           \
         *hooks_at != NULL; hooks_at++)                                                            \
        for (const struct machine_hooks *var = (*hooks_at)->hooks;                                 \
             (var) != NULL && (var)->member != NULL; (var) = NULL)

#endif
