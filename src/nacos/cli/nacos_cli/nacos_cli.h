/* The command `flotilla import nacos`. */
#ifndef NACOS_CLI_NACOS_CLI_H
#define NACOS_CLI_NACOS_CLI_H

#include "cli_common/cli_common.h"

/* The commands of this subsystem. */
extern const struct cli_table NACOS_CLI;

/* The flag values of this subsystem's commands. */
struct nacos_cli_options {
    struct cli_options common;
    const char *tenant;
    const char *project;
    const char *env;
    const char *on_conflict;
    bool dry_run;
};

int cli_import_nacos(const struct cli_work *work);

#endif
