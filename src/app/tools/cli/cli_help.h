/* Declarations shared by the code for help, man pages and shell completion. All three are generated
 * from the tables of commands, flags, reason codes and service file keys. */
#ifndef CLI_CLI_HELP_H
#define CLI_CLI_HELP_H

#include "cli/cli_table.h"

#define CLI_PURPOSE "a microservice platform in a single binary"

enum {
    CLI_HELP_MAX = 1024 * 1024
};

struct cli_help_command_flags {
    const char *man;
};

/* ---- cli_help.c ------------------------------------------------------------------------------ */

/* Writes a help topic's text and table, but not its list of commands. */
void cli_write_topic(struct writer *w, const struct cli_topic *topic);
/* Appends the help for what `argv` names: a topic, a command, a command family or a reason code.
 * With no arguments, appends the overview. Returns false if the name is unknown. */
bool cli_write_help(struct writer *w, int argc, char **argv);
/* Prints the writer's contents and frees its buffer. */
int cli_print_and_free_writer(struct writer *w);
/* Prints the help for what `argv` names. If the name is unknown, suggests a similar name and
 * returns CLIENT_USAGE. */
int cli_print_help(int argc, char **argv);
/* Prints the help of the command that is being run. */
int cli_print_command_help(const struct cli_call *call);
int cli_help_command(const struct cli_call *call);

/* ---- cli_main.c ------------------------------------------------------------------------------ */

/* Returns the number of elements at the start of `argv` that are global flags or their values.
 * Global flags, such as --addr, may precede the command's name. */
int cli_count_global_flags(int argc, char **argv);
/* Moves the first `flags` elements of `argv` behind the `name_argc` elements that follow them. */
void cli_move_global_flags(char **argv, int flags, int name_argc);

/* ---- cli_man.c ------------------------------------------------------------------------------- */

/* Writes the man pages to the man1/ and man5/ subdirectories of `folder`. */
int cli_write_man(const struct cli_call *call, const char *folder);

/* ---- cli_complete.c, cli_completion_scripts.c ------------------------------------------------ */

enum {
    CLI_LINE_WORDS_MAX = 64,
    CLI_LINE_MAX = 4096
};

/* A command line split into words as a shell would split it, with quotes and backslashes removed.
 * Nothing is expanded. The last word is empty if the line ends in a space. */
struct cli_split {
    char text[CLI_LINE_MAX];
    char *argv[CLI_LINE_WORDS_MAX];
    int argc;
};

/* Splits `line` into words. Returns false if the line is too long or has too many words. */
bool cli_split_line(struct bytes line, struct cli_split *ret_split);
int cli_print_completion_candidates(const struct cli_call *call);
int cli_completion_script(const struct cli_call *call);

#endif
