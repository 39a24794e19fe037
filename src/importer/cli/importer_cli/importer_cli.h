/* Declares the table of the commands `flotilla init`, `add` and `import compose`. */
#ifndef IMPORTER_CLI_IMPORTER_CLI_H
#define IMPORTER_CLI_IMPORTER_CLI_H

#include "cli_common/cli_command.h"

extern const struct cli_table IMPORTER_CLI;

#endif
