/* Declares the command `flotilla import compose`. */
#ifndef COMPOSE_COMPOSE_COMMAND_H
#define COMPOSE_COMPOSE_COMMAND_H

#include "cli_common/cli_common.h"

/* The part of the help topic "migration" that has the command. */
extern const struct cli_topic COMPOSE_TOPIC_MIGRATION;

#endif
