/* Prepares a command line for `sh -c` so that the program replaces the shell where that is safe.
 *
 * A stop signal then reaches the program and not its children, so a server such as Celery or
 * Gunicorn can let its workers finish. Source: POSIX, Shell Command Language, 2.9. */
#ifndef SHELL_COMMAND_SHELL_COMMAND_H
#define SHELL_COMMAND_SHELL_COMMAND_H

#include "bytes/bytes.h"

enum shell_exec_mode {
    /* the command line has a background command or a trap, or does not end with a program */
    SHELL_STAYS,
    SHELL_IS_REPLACED,     /* the command line is one simple command */
    SHELL_MAY_BE_REPLACED, /* the last command of a list replaces the shell, if it is reached */
};

/* Appends the script for `command` and a terminating zero to `script`, which must have space for
 * SHELL_SCRIPT_BYTES(command.len). */
enum shell_exec_mode shell_command_build_script(struct bytes command, struct buf *script);

#define SHELL_SCRIPT_BYTES(command_len) (2 * (size_t)(command_len) + 64)

#endif
