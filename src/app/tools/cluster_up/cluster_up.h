/* The commands `flotilla cluster up`, `upgrade`, `replace` and `remove`, which manage machines
 * over ssh (ADR 0146). */
#ifndef CLUSTER_UP_CLUSTER_UP_H
#define CLUSTER_UP_CLUSTER_UP_H

#include "cli_common/cli_command.h"

extern const struct cli_table CLUSTER_UP_CLI;
/* The text of machine.sh, which tools/embed.py embeds. */
extern const struct bytes CLUSTER_UP_SCRIPT;

#endif
