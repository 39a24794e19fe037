/* Runs `flotilla backups verify` on the leader when a volume is due, reports the results as
 * problems, and removes the scratch copies that a verification has left behind (ADR 0178).
 *
 * All decisions follow from the volumes' records, so a new leader simply starts over. */
#ifndef BACKUP_SCHEDULER_BACKUP_DRILL_PRIV_H
#define BACKUP_SCHEDULER_BACKUP_DRILL_PRIV_H

#include "backup_scheduler/backup_scheduler.h"
#include "controller/controller.h"
#include "problem_monitor/problem_monitor.h"
#include "process/capture.h"

/* The owner sets the first three fields, and all others to zero. */
struct backup_drill {
    struct controller *controller;
    const struct backup_scheduler_cfg *cfg;
    void (*on_idle)(struct controller *controller); /* called after the child has exited */
    bool is_running;
    struct captured_process child;
    clk_ns scan_at;
    clk_ns paused_until;
    clk_ns first_due; /* when volumes without any result are due; 0 if there are none */
};

/* Does the work that is due. Call it every second. */
void backup_drill_tick(struct backup_drill *drill);
/* Kills a verification in progress. */
void backup_drill_cancel(struct backup_drill *drill);
/* Adds the problems of verifications to the struct problem_list `found`. */
ERR_CHECKED enum err backup_drill_find_problems(void *found, struct table_txn *txn);

#endif
