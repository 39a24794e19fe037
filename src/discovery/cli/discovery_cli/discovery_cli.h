/* The commands that show and manage registered services, and the import from Eureka. */
#ifndef DISCOVERY_CLI_DISCOVERY_CLI_H
#define DISCOVERY_CLI_DISCOVERY_CLI_H

#include "cli_common/cli_common.h"

/* The commands, help topics and reason codes of this subsystem. */
extern const struct cli_table DISCOVERY_CLI;

/* The flag values of this subsystem's commands. */
struct discovery_cli_options {
    struct cli_options common;
    const char *node;
};

int cli_import_eureka(const struct cli_work *work);
int cli_services(const struct cli_work *work);
int cli_service(const struct cli_work *work);
int cli_service_deregister(const struct cli_work *work);
int cli_service_history(const struct cli_work *work);
int cli_service_set_mode(const struct cli_work *work);

#endif
