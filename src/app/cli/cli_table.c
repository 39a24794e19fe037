/* The areas' tables of commands as one. */
#include "cli/cli_table.h"

static const struct cli_area *const AREAS[] = {
    &CLI_AREA_NODE,    &CLI_AREA_CLUSTER, &CLI_AREA_DEPLOY, &CLI_AREA_SERVICES,
    &CLI_AREA_GATEWAY, &CLI_AREA_QUEUE,   &CLI_AREA_LOGS,   &CLI_AREA_KEYS,
    &CLI_AREA_TOKENS,  &CLI_AREA_BACKUP,  &CLI_AREA_MOVING,
};

size_t cli_command_count(void)
{
    size_t count = 0;
    for (size_t i = 0; i < sizeof(AREAS) / sizeof(AREAS[0]); i++) {
        count += AREAS[i]->count;
    }
    return count;
}

const struct cli_command *cli_command_at(size_t number)
{
    CHECK(number < cli_command_count());
    const struct cli_area *const *area = AREAS;
    for (; number >= (*area)->count; area++) {
        number -= (*area)->count;
    }
    return &(*area)->commands[number];
}
