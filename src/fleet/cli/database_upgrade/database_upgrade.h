/* Prepares a PostgreSQL recipe for another major version, or for a change of "ha" (ADR 0208).
 *
 * The running server shuts out its clients, and writes a dump into its volume. The next release
 * builds its own files from that dump. The clients stay shut out only while a child of this process
 * keeps a command running in the instance, so an interrupted deployment leaves a working server. */
#ifndef DATABASE_UPGRADE_DATABASE_UPGRADE_H
#define DATABASE_UPGRADE_DATABASE_UPGRADE_H

#include "client/client.h"

#include <sys/types.h>

/* Returns an exit code when the dump is complete, or when none is needed. `service` is the API's
 * description of the running service. `version` is the major version of the new image, and may be
 * empty. A service without a ready instance is an error only if it `must_run`. `*ret_child` is 0
 * if there is nothing to end. */
int database_upgrade_begin(const struct client *client, const json_t *service, const char *version,
                           bool must_run, pid_t *ret_child);
/* Call this after the deployment, whatever its result. If the old server still runs, it admits its
 * clients again. Accepts 0. */
void database_upgrade_end(pid_t child);

#endif
