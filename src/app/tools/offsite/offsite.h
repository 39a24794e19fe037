/* The `flotilla offsite` commands, which keep complete backups in a restic repository (ADR
 * 0120). */
#ifndef OFFSITE_OFFSITE_H
#define OFFSITE_OFFSITE_H

#include "cli_common/cli_command.h"

extern const struct cli_table OFFSITE_CLI;

#endif
