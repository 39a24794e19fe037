/* The verbs `flotilla backups restore`, `undo` and `get`, and `flotilla offsite restore-volume`.
 * The functions return exit codes, as in offsite.h. */
#ifndef VOLUME_RESTORE_VOLUME_RESTORE_H
#define VOLUME_RESTORE_VOLUME_RESTORE_H

#include "offsite/offsite.h"

int volume_restore_released_command(struct offsite_command_context *o);
int volume_restore_verb(struct offsite_command_context *o);
int volume_restore_undo(const struct cli_work *work);
int volume_restore_load(const struct cli_work *work);
int volume_restore_get(struct offsite_command_context *o);
/* Adds the names of the volumes that the command's arguments stand for as keys to `names`. */
int volume_restore_resolve_arguments(struct offsite_command_context *o, json_t *names);
/* Returns the service that loads the dump `part` of `volume`, or NULL if the part is no dump. The
 * service that took the dump may have been renamed, and its name may now be another project's. */
const char *volume_restore_service_of_dump(struct offsite_command_context *o, const json_t *volume,
                                           const json_t *part);

#endif
