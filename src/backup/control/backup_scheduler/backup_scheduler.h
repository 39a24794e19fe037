/* Takes the scheduled off-site backups, and reports those that fail or are overdue (ADR 0120).
 *
 * The leader claims a due backup in the record (backup_record.h), and then runs `flotilla offsite
 * backup` as a child process. That node records the result even if it has stopped leading. If the
 * node is lost or restarts, the backup counts as failed. */
#ifndef BACKUP_SCHEDULER_BACKUP_SCHEDULER_H
#define BACKUP_SCHEDULER_BACKUP_SCHEDULER_H

#include "backup_record/backup_record.h"
#include "json_in/json_member.h"
#include "net/net.h"
#include "node/node.h"
#include "secret_manager/secret_manager.h"
#include "tunnel/tunnel.h"

#include <jansson.h>

struct backup_scheduler;

struct backup_scheduler_cfg {
    struct secret_manager *secrets;
    struct tunnel_controller *tunnels;
    struct net_addr http; /* where this node's API listens */
};

ERR_CHECKED enum err backup_scheduler_start(struct node *node,
                                            const struct backup_scheduler_cfg *cfg,
                                            struct backup_scheduler **ret_scheduler);
/* Kills a backup in progress. */
void backup_scheduler_stop(struct backup_scheduler *scheduler, void (*on_stopped)(void *self),
                           void *self);

/* Decrypts the schedule: the repository file with the fields "schedule", "keep" and "logs". The
 * caller owns the result. Any thread may call this. Errors, explained in `note`: ERR_NOT_FOUND (no
 * backups are scheduled), ERR_BAD_INPUT, and those of secret_manager_decrypt. */
ERR_CHECKED enum err backup_schedule_get(struct secret_manager *secrets, struct table_txn *txn,
                                         json_t **ret_schedule, struct err_note *note);

/* The variables with which a child process uses this node's API and the stored schedule. The
 * schedule, which may be empty, has the further object "node" with "secret_file", "lock_file",
 * "copies_password" and "earlier", which has the last schedule of each former location. */
struct backup_variables {
    const char *list[4]; /* NAME=VALUE texts in `text`, and NULL */
    struct buf text;     /* the caller frees this, also after an error */
};

ERR_CHECKED enum err backup_variables_get(const struct node *node,
                                          const struct backup_scheduler_cfg *cfg,
                                          struct table_txn *txn,
                                          struct backup_variables *ret_variables,
                                          struct err_note *note);

#endif
