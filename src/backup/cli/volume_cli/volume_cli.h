/* The `flotilla volume` commands. The subsystem `fleet` lists and deletes volumes, and this module
 * copies their data. */
#ifndef VOLUME_CLI_VOLUME_CLI_H
#define VOLUME_CLI_VOLUME_CLI_H

#include "cli_common/cli_command.h"

extern const struct cli_table VOLUME_CLI;

/* The commands `volume backup`, `volume restore` and `volume move`. */
int volume_copy_to_archive(const struct cli_work *work);
int volume_copy_from_archive(const struct cli_work *work);
int volume_copy_to_node(const struct cli_work *work);
/* The command `volume capture`. */
int volume_capture(const struct cli_work *work);

#endif
