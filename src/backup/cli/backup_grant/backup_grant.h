/* Confines a verb of `flotilla backups` that runs on a node for a token without acl = write
 * (ADR 0212).
 *
 * The verb has the node's own token and the repository's password. Its *grant* lists the volumes
 * and services that the API has found the caller's token to control (TUNNEL_BACKUP_GRANTED).
 * Without a grant, every check passes. The functions return exit codes, as in offsite.h. */
#ifndef BACKUP_GRANT_BACKUP_GRANT_H
#define BACKUP_GRANT_BACKUP_GRANT_H

#include "offsite/offsite.h"

bool backup_grant_is_active(void);
bool backup_grant_has_volume(const char *name);

/* Removes the other projects from the lists of services and volumes that the command reads from now
 * on, so that no error shows whether a name exists there. */
int backup_grant_hide_other_projects(struct offsite_command_context *o);

/* In these functions, `listing` is a response of CLI_VOLUMES. */

/* Fails if `*project`, the selected project, has no granted volume. Without a selected project,
 * takes it from the first argument, so that no name is looked up among all projects. */
int backup_grant_select_project(const struct offsite_command_context *o, const json_t *listing,
                                const char **project);
int backup_grant_check_volume(const struct offsite_command_context *o, const char *name);
/* Also fails unless the service uses a granted volume, because its name may have been reused. */
int backup_grant_check_service(const struct offsite_command_context *o, const json_t *listing,
                               const char *name);
/* Fails unless `part` has data of `volume`, or of an earlier volume of the same project and
 * cluster. Backups know a volume by its name, which another project may have had. `id` is the
 * part's backup in the repository of `o`. Passes if `part` is NULL. */
int backup_grant_check_part(struct offsite_command_context *o, const json_t *volume,
                            const json_t *part, const char *id);

/* The verb `now`: takes a partial backup (offsite.h) of the granted volumes. */
int backup_grant_back_up(struct offsite_command_context *o);

#endif
