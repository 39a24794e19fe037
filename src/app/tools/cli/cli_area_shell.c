/* Defines the commands of the help area "shell" (help and completion), with their flags and help
 * texts. */
#include "cli/cli_help.h"
#include "cli/cli_priv.h"

/* clang-format off */
static const struct flag FLAGS_HELP[] = {
    {"man", FLAG_TEXT, "DIR", "Write the man pages to DIR/man1 and DIR/man5",
     offsetof(struct cli_help_command_flags, man)}};

static const struct cli_command COMMANDS[] = {
    {"help", "[COMMAND...|TOPIC|REASON|all]", "Show help for a command, a topic or a reason code", "",
     "  flotilla help\n"
     "  flotilla help kv get\n"
     "  flotilla help ports\n"
     "  flotilla help no_leader\n"
     "  flotilla help --man ~/.local/share/man\n",
     FLAGS_OF(FLAGS_HELP), .run = cli_help_command},
    {"completion bash", "", "Print the completion script for bash", "",
     "  source <(flotilla completion bash)\n",
     NO_FLAGS, .run = cli_completion_script},
    {"completion zsh", "", "Print the completion script for zsh", "Run compinit before you load the script.\n",
     "  source <(flotilla completion zsh)\n",
     NO_FLAGS, .run = cli_completion_script},
    {"completion fish", "", "Print the completion script for fish", "",
     "  flotilla completion fish | source\n",
     NO_FLAGS, .run = cli_completion_script},
    {"completion next", "LINE", "List completions for a command line (used by the scripts)",
     "The first output line has the kind of path to complete (none, files or folders), a tab, and\n"
     "the partial word. Each further line has a candidate, a tab, and its description.\n",
     "  flotilla completion next 'flotilla kv '\n",
     NO_FLAGS, .run = cli_print_completion_candidates},
};

static const char TEXT[] =
    "The package installs man pages (man flotilla, man flotilla.yaml) and completion for bash, zsh\n"
    "and fish. Completion covers commands, flags, and the names of services, streams, routes and\n"
    "nodes. Names are fetched from the node at --addr or FLOTILLA_ADDR, with a one-second timeout.\n"
    "\n"
    "These conventions apply to all commands:\n"
    "  ls, list                  are interchangeable\n"
    "  rm, remove, delete, del   are interchangeable\n"
    "  30s, 5m, 2h, 7d           are durations\n"
    "\n"
    "The flags --addr, --token-file, --secret-file, --timeout, --json, --stale and --yes may also\n"
    "precede any command that has them:\n"
    "  flotilla --addr 10.0.0.2 --json status\n";
/* clang-format on */

const struct cli_topic CLI_AREA_SHELL = {"shell", "Help and completion", TEXT, CLI_ROWS(COMMANDS)};
