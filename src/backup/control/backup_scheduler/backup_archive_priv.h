/* Keeps the archiver of write-ahead logs running on the leader, and reports the databases whose
 * archive is behind (ADR 0209). */
#ifndef BACKUP_SCHEDULER_BACKUP_ARCHIVE_PRIV_H
#define BACKUP_SCHEDULER_BACKUP_ARCHIVE_PRIV_H

#include "backup_scheduler/backup_scheduler.h"
#include "controller/controller.h"
#include "problem_monitor/problem_monitor.h"
#include "process/capture.h"

/* The owner sets the first three fields, and all others to zero. */
struct backup_archive {
    struct controller *controller;
    const struct backup_scheduler_cfg *cfg;
    void (*on_idle)(struct controller *controller); /* called after the child has exited */
    bool is_running;
    struct captured_process child;
    clk_ms configured_ms; /* identifies the schedule that the child has */
    clk_ns scan_at;
};

/* Starts or kills the archiver. Call it every second. */
void backup_archive_tick(struct backup_archive *archive);
void backup_archive_cancel(struct backup_archive *archive);
/* Adds the problems of archives to the struct problem_list `found`. */
ERR_CHECKED enum err backup_archive_find_problems(void *found, struct table_txn *txn);

#endif
