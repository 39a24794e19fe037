/* Decides where a verb of `flotilla backups` runs. */
#include "backups_cli/backups_cli.h"

int backups_run_action(const struct cli_call *call)
{
    return cli_run_action_with_node_key(call);
}

int backups_run_verb(const struct cli_work *work, int (*body)(struct offsite_command_context *o))
{
    const struct offsite_options *options = work->own;
    return offsite_run_with_key_file(work, options->key, body);
}
