/* Declares the command `flotilla import compose`. */
#ifndef IMPORTER_CLI_COMPOSE_COMMAND_H
#define IMPORTER_CLI_COMPOSE_COMMAND_H

#include "cli_common/cli_common.h"

/* The part of the help topic "migration" that has the command. */
extern const struct cli_topic COMPOSE_TOPIC_MIGRATION;

#endif
