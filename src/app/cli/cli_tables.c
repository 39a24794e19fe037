/* The tables of commands as one. */
#include "cli/cli_fleet.h"
#include "cli/cli_logs.h"
#include "cli/cli_queue.h"
#include "cli/cli_table.h"

size_t cli_command_count(void)
{
    return CLI_GENERAL_COMMANDS + CLI_QUEUE_COMMANDS + CLI_LOGS_COMMANDS + CLI_FLEET_COMMANDS;
}

const struct cli_command *cli_command_at(size_t number)
{
    const struct {
        const struct cli_command *at;
        size_t count;
    } tables[] = {{CLI_GENERAL, CLI_GENERAL_COMMANDS - 1},
                  {CLI_QUEUE, CLI_QUEUE_COMMANDS},
                  {CLI_LOGS, CLI_LOGS_COMMANDS},
                  {CLI_FLEET, CLI_FLEET_COMMANDS}};

    CHECK(number < cli_command_count());
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        if (number < tables[i].count) {
            return &tables[i].at[number];
        }
        number -= tables[i].count;
    }
    return &CLI_GENERAL[CLI_GENERAL_COMMANDS - 1];
}
