/* Judges how well the volumes are protected, from their records (fleet_volume_backup.h). */
#ifndef BACKUP_SCHEDULER_BACKUP_VOLUMES_PRIV_H
#define BACKUP_SCHEDULER_BACKUP_VOLUMES_PRIV_H

#include "backup_record/backup_record.h"
#include "problem_monitor/problem_monitor.h"

/* The input and the results of backup_volumes_survey. */
struct backup_volume_survey {
    clk_ms oldest_recent_ms;    /* a backup from before this time is not recent */
    struct problem_list *found; /* gets the problems; may be NULL */
    size_t volume_count;
    /* Identifies the volumes that have no backup on another machine, together with the live
     * members. It is 0 if there is no such volume. */
    uint32_t unprotected_hash;
};

ERR_CHECKED enum err backup_volumes_survey(struct table_txn *txn,
                                           struct backup_volume_survey *survey);

#endif
