/* The table of commands: areas, each in its file cli_area_NAME.c, in the order of the help.
 *
 * Place: app/cli. A new command is a row in the file of its area, and nothing else lists it. */
#ifndef CLI_CLI_TABLE_H
#define CLI_CLI_TABLE_H

#include "cli/cli.h"

#define CLI_ROWS(rows) rows, sizeof(rows) / sizeof((rows)[0])

struct cli_area {
    const char *name; /* as in `flotilla help NAME` */
    const char *title;
    const struct cli_command *commands; /* those with the same first word stand together */
    size_t count;
};

extern const struct cli_area CLI_AREA_NODE;
extern const struct cli_area CLI_AREA_CLUSTER;
extern const struct cli_area CLI_AREA_DEPLOY;
extern const struct cli_area CLI_AREA_SERVICES;
extern const struct cli_area CLI_AREA_GATEWAY;
extern const struct cli_area CLI_AREA_QUEUE;
extern const struct cli_area CLI_AREA_LOGS;
extern const struct cli_area CLI_AREA_KEYS;
extern const struct cli_area CLI_AREA_TOKENS;
extern const struct cli_area CLI_AREA_BACKUP;
extern const struct cli_area CLI_AREA_MOVING;

size_t cli_command_count(void);
/* number < cli_command_count(). */
const struct cli_command *cli_command_at(size_t number);

#endif
