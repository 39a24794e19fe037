/* Serves this node's files of logs, metrics and traces to `flotilla offsite backup --logs`, as tar
 * archives in a tunnel. The tunnel's argument is a proof of the cluster secret, because permission
 * to deploy does not include reading all logs. One transfer runs at a time. */
#ifndef BACKUP_SCHEDULER_BACKUP_LOGS_PRIV_H
#define BACKUP_SCHEDULER_BACKUP_LOGS_PRIV_H

#include "controller/controller.h"
#include "process/process.h"
#include "tunnel/tunnel.h"

struct backup_log_archive_server {
    struct tunnel_handler handler;
    struct controller *controller;
    void (*on_idle)(struct controller *controller); /* called after each transfer's process ends */
    struct tunnel *tunnel;
    struct process process;
    bool is_running;
};

/* Fills in the handler, which the caller adds. Removing the handler kills a transfer. */
void backup_logs_init(struct backup_log_archive_server *logs, struct controller *controller,
                      void (*on_idle)(struct controller *controller));

#endif
