/* Puts the helper programs of a preset into a project for the time of a build. They are in the
 * directory .flotilla, which also receives their output. Both functions print their errors, and
 * return an exit code. */
#ifndef UPLOAD_UPLOAD_HELPERS_H
#define UPLOAD_UPLOAD_HELPERS_H

#include "client/client.h"
#include "service_file/preset.h"

/* Fails if `dir` has a .flotilla that no deployment has written, since its files may be edited. */
int upload_helpers_write(const struct client *client, const char *dir,
                         const struct preset_use *preset);
/* Removes .flotilla from `dir`, if a deployment has written it. A failure is only a warning. */
int upload_helpers_remove(const struct client *client, const char *dir,
                          const struct preset_use *preset);

#endif
