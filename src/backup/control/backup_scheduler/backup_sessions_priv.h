/* Serves the tunnels BACKUP_COMMAND_TUNNEL, BACKUP_COPIES_TUNNEL (backup_record.h) and
 * TUNNEL_BACKUP_GRANTED.
 *
 * Each tunnel leads to a child process of this program, which validates the arguments. The child
 * outlives its tunnel, so that a restore continues after its operator has disconnected. */
#ifndef BACKUP_SCHEDULER_BACKUP_SESSIONS_PRIV_H
#define BACKUP_SCHEDULER_BACKUP_SESSIONS_PRIV_H

#include "backup_scheduler/backup_scheduler.h"
#include "controller/controller.h"

struct backup_sessions {
    struct tunnel_handler commands;
    struct tunnel_handler granted;
    struct tunnel_handler copies;
    struct controller *controller;
    const struct backup_scheduler_cfg *cfg;
    void (*on_idle)(struct controller *controller); /* called after each child has exited */
    struct list running;
    size_t count;
    /* When the last successful `flotilla backups now` began. The scheduler clears this. */
    clk_ms manual_backup_ms;
};

void backup_sessions_open(struct backup_sessions *sessions, struct controller *controller,
                          const struct backup_scheduler_cfg *cfg,
                          void (*on_idle)(struct controller *controller));
/* Closes the tunnels and kills the children. */
void backup_sessions_close(struct backup_sessions *sessions);

#endif
