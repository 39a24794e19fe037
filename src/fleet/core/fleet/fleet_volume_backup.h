/* Records each volume's last good backup, and the last verification of a backup (ADR 0178).
 *
 * Each result is one setting, which needs feature level 5 and is replaced as a whole:
 *
 *   version u8 = 1 | time varint | node varint | flags u8 | backup blob | result blob | detail blob
 *
 * The result of archiving, which needs feature level 6, continues with the varints first, last and
 * position.
 *
 * A volume's name can be longer than that of a setting, so the setting is named by a hash. */
#ifndef FLEET_FLEET_VOLUME_BACKUP_H
#define FLEET_FLEET_VOLUME_BACKUP_H

#include "setting/setting.h"

#define FLEET_BACKUP_SETTING_PREFIX SETTING_OF_CLUSTER "volume."

enum {
    FLEET_BACKUP_TEXT_MAX = 300, /* longer texts are cut */
    FLEET_BACKUP_COMMAND_MAX = 2 * SETTING_VALUE_MAX
};

enum fleet_backup_result_kind {
    FLEET_BACKUP_TAKEN,
    FLEET_BACKUP_VERIFIED,
    FLEET_BACKUP_ARCHIVED /* the last attempt to archive the write-ahead log (ADR 0209) */
};

struct fleet_backup_result {
    clk_ms time_ms;         /* wall clock time; 0 if there is no result */
    uint32_t node;          /* the node that stores the backup; 0 for an off-site repository */
    bool is_consistent;     /* false for an archive without a recent base backup */
    bool is_short_of_space; /* older backups were deleted early to make space */
    struct bytes backup;    /* the backup's ID, or the archive's current chain */
    struct bytes result;    /* of a verification: "passed", "failed" or "not_verified" */
    struct bytes detail;    /* where the backup is, or why the work has not succeeded */
    /* The oldest and the newest time that the archive can restore; 0 if there is none. */
    clk_ms first_ms;
    clk_ms last_ms;
    uint64_t position; /* the end of the archived log as of `last_ms` */
    /* The archive's newest gap is between these times; 0 if there is none. */
    clk_ms gap_start_ms;
    clk_ms gap_end_ms;
};

/* Encodes the body of the SETTING_CMD_PUT that stores a result. */
ERR_CHECKED enum err fleet_backup_result_encode(enum fleet_backup_result_kind kind,
                                                struct bytes volume,
                                                const struct fleet_backup_result *result,
                                                struct buf *to);
/* Encodes the body of the SETTING_CMD_REMOVE that deletes a result. */
ERR_CHECKED enum err fleet_backup_result_remove_encode(enum fleet_backup_result_kind kind,
                                                       struct bytes volume, struct buf *to);
/* Reads a result, whose slices are borrowed from the transaction. A result from before `since_ms`
 * belongs to an earlier volume with this name, and is ignored. */
ERR_CHECKED enum err fleet_backup_result_get(struct table_txn *txn,
                                             enum fleet_backup_result_kind kind,
                                             struct bytes volume, clk_ms since_ms,
                                             struct fleet_backup_result *ret_result);

/* How a backup protects its volume. Where several states apply, the first one counts. */
enum fleet_backup_state {
    FLEET_BACKUP_NONE,
    FLEET_BACKUP_NODE_REMOVED, /* the node that stores the backup has left the cluster */
    FLEET_BACKUP_SAME_NODE,    /* the backup is on the volume's own node */
    FLEET_BACKUP_SEPARATE
};

/* Returns the state of `taken`, the last backup of a volume that is on the node `home`. */
ERR_CHECKED enum err fleet_backup_state_get(struct table_txn *txn,
                                            const struct fleet_backup_result *taken, uint32_t home,
                                            enum fleet_backup_state *ret_state);
/* True if a service of the volume has `backup.skip`, and so has every other one that writes to it.
 * `claims` is an array of struct fleet_service_volume_claim. */
bool fleet_volume_skips_backup(struct bytes claims, struct bytes volume);

#endif
