/* The `flotilla offsite` commands (ADR 0120). The subsystem `backup` implements them. This module
 * adds what the restore of a cluster must know about this machine's installation. */
#ifndef OFFSITE_CLI_OFFSITE_CLI_H
#define OFFSITE_CLI_OFFSITE_CLI_H

#include "cli_common/cli_command.h"
#include "offsite/offsite.h"

extern const struct cli_table OFFSITE_CLI;

int offsite_restore(struct offsite_command_context *o);

#endif
