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

/* Implements `back_up` of struct cli_help_callbacks, for a command of another subsystem. */
int backups_take_now(const struct cli_work *work);

/* The word of a request which says that the caller's terminal can answer questions. */
#define BACKUPS_TERMINAL "terminal"

enum {
    BACKUPS_NO_RESTIC_EXIT = 127 /* the node has not started the verb */
};

/* Returns the flag that `word`, such as "--keep=3", names, or NULL. */
const struct flag *backups_find_flag(const struct cli_command *command, const char *word);
/* True for a flag that names a file or a node to connect to. Such flags never reach a node. */
bool backups_is_local_flag(const struct flag *flag);

/* True if a node runs the verb, such as "now", for a caller with a grant (backup_grant.h). */
bool backups_is_granted_verb(const char *verb);

/* Runs a helper process (backup_record.h) and exits, if the arguments ask for one. */
void backups_helper_main(int argc, char **argv);
/* The helper for BACKUP_COPIES_TUNNEL. `argv` is the data directory, the disk's reserve in bytes,
 * and the tunnel's words. It writes nothing to standard error, which is the tunnel too. */
int backups_serve_copies(int argc, char **argv);

/* In a project's directory, says that the command is not limited to that project. */
void backups_mention_all_projects(const struct cli_work *work);
int backups_show_status(const struct cli_work *work);
int backups_list(struct offsite_command_context *o);

#endif
