/* Entry point of the command-line interface: looks up a command in the command table and runs it or
 * prints its help.
 *
 * `flotilla`, `flotilla help` and `flotilla COMMAND --help` print help to standard output and
 * succeed. An invalid command line is explained on standard error (exit code 2). */
#ifndef CLI_CLI_H
#define CLI_CLI_H

#include "cli_common/cli_command.h"

/* Runs the command that argv names; returns the program's exit code. */
int cli_main(int argc, char **argv);

#endif
