/* Implements `flotilla backups verify`, which proves that backups can be restored (ADR 0178). */
#ifndef BACKUP_VERIFY_BACKUP_VERIFY_H
#define BACKUP_VERIFY_BACKUP_VERIFY_H

#include "offsite/offsite.h"

/* Verifies and records the newest backup of each volume that the arguments name, directly or by its
 * service. Without arguments, verifies all volumes that have a backup. Fails unless all pass. */
int backup_verify_volumes(struct offsite_command_context *o);

#endif
