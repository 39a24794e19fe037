/* The `flotilla backups` commands (ADR 0178). */
#ifndef BACKUPS_CLI_BACKUPS_CLI_H
#define BACKUPS_CLI_BACKUPS_CLI_H

#include "cli_common/cli_command.h"
#include "offsite/offsite.h"

extern const struct cli_table BACKUPS_CLI;

/* The `run` function of the verbs that may run on a node. A node rejects all other commands. */
int backups_run_action(const struct cli_call *call);
/* Runs the body of a verb: on this machine with the repository of --key, or else on a node with the
 * stored schedule. All positional arguments belong to the verb.
 *
 * A body must not treat an argument as the name of a file, because it may run on a node for a
 * remote caller. It writes data to standard output, which --output redirects on the caller's
 * machine. */
int backups_run_verb(const struct cli_work *work, int (*body)(struct offsite_command_context *o));

#endif
