/* Decides how the cluster ends a restore whose command has died (ADR 0193). The same holds for an
 * undo, a move and a copy to or from an archive.
 *
 * Such a command locks its volumes on up to three nodes (restore_locks.h). Each node keeps a record
 * of its locks in a setting, which no other reachable node writes:
 *
 *   version u8 = 1 | cluster ID u64 | held names blob | released names blob
 *
 * A volume is *abandoned* if some record names it, and no reachable node holds it. The leader then
 * removes the volume's loader, discards its unfinished directory, and starts the services that the
 * command has stopped. They get the old data, or the new data if the switch has taken place.
 *
 * Invariants:
 *   1. A lock is granted only after it has been recorded, so no crash loses it.
 *   2. A name leaves a record only after it has been recorded as released. The node has then
 *      applied everything that the command did while it had the lock.
 *   3. A service that an operator has stopped stays stopped, and so does one with a locked volume.
 *   4. A cluster that was restored from a backup ignores the records in that backup, because its
 *      own restore stops services and fills directories without locks.
 *
 * In a list of names, each name ends with a zero byte. */
#ifndef RESTORE_RECOVERY_RESTORE_RECOVERY_H
#define RESTORE_RECOVERY_RESTORE_RECOVERY_H

#include "manifest/manifest.h"
#include "setting/setting.h"

/* The prefix of the temporary service that loads a dump. */
#define RESTORE_LOADER_PREFIX "restoring-"

enum {
    RESTORE_STEP_MAX = 2 * SETTING_LARGE_MAX + 1024
};

/* A command to propose. The caller zeroes it, and initializes `body` with RESTORE_STEP_MAX. */
struct restore_step {
    uint16_t kind; /* 0 if there is nothing to propose */
    struct buf body;
    char started_service[MANIFEST_NAME_MAX + 1]; /* "" unless the command starts a service */
};

/* What a node knows besides the tables. */
struct restore_view {
    uint64_t cluster;
    uint32_t node;
    bool (*is_lost)(const struct restore_view *view, uint32_t node); /* only on the leader */
};

/* True if the two lists have a name in common. */
bool restore_names_overlap(struct bytes names, struct bytes others);

/* Plans the next change of the node's own record, whose locks have the names `held`. Sets
 * `*ret_is_recorded` if the record has those names already. ERR_TOO_LARGE: they do not fit. */
ERR_CHECKED enum err restore_plan_lock_record(struct table_txn *txn,
                                              const struct restore_view *view, struct bytes held,
                                              struct restore_step *step, bool *ret_is_recorded);
/* Plans the leader's next step for the abandoned volumes. When none is left, removes the records of
 * lost nodes. */
ERR_CHECKED enum err restore_plan_recovery(struct table_txn *txn, const struct restore_view *view,
                                           struct restore_step *step);

#endif
