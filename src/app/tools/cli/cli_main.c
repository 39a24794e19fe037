/* Finds the command that the program's arguments name, and runs it. */
#include "backups_cli/backups_cli.h"
#include "cli/cli.h"
#include "cli/cli_help.h"
#include "cli_common/cli_common.h"
#include "mem/mem.h"
#include "project_cli/project_cli.h"

#include <stdio.h>
#include <string.h>

enum {
    ARGUMENTS_CHUNK = 4096,
    ARGUMENTS_BYTES_MAX = 256 * 1024 * 1024 /* more than the system's longest command line needs */
};

/* The flags that may precede the command's name. They are passed on to the command, which parses
 * them and rejects those that it does not have. */
/* clang-format off */
static const struct flag GLOBAL_ROWS[] = {
    CLI_FLAGS_COMMON, CLI_FLAG_STALE, CLI_FLAG_YES,
    {"secret-file", FLAG_TEXT, "FILE", "", offsetof(struct cli_options, secret_file)}};
/* clang-format on */
static const struct flag_table GLOBAL_FLAGS = FLAG_TABLE(GLOBAL_ROWS);

int cli_count_global_flags(int argc, char **argv)
{
    int count = 0;
    while (count < argc) {
        const struct flag_of_go given = flags_go_split(argv[count]);
        char name[FLAGS_SHOWN_MAX];
        const bool is_flag =
            given.has_dash && bytes_to_cstr(given.name, name, sizeof(name)) == ERR_OK;
        const struct flag *flag = is_flag ? flags_find(GLOBAL_FLAGS, name, NULL) : NULL;
        const int taken = flag != NULL && flag->kind != FLAG_SWITCH && given.value == NULL ? 2 : 1;
        if (flag == NULL || count + taken > argc) {
            break;
        }
        count += taken;
    }
    return count;
}

void cli_move_global_flags(char **argv, int flags, int name_argc)
{
    for (int i = 0; i < name_argc; i++) {
        char *word = argv[flags + i];
        memmove(argv + i + 1, argv + i, (size_t)flags * sizeof(*argv));
        argv[i] = word;
    }
}

/* Reports `argv[0]`, which starts with a dash but is not a complete global flag. */
static int report_misplaced_flag(char **argv)
{
    struct cli_options options = {.json = false};
    struct flag_words args;
    struct err_note note = {{0}};
    struct arena arena;
    arena_init(&arena, ARGUMENTS_CHUNK, ARGUMENTS_BYTES_MAX);
    const enum err err =
        flags_read(GLOBAL_FLAGS, (struct flag_args){1, argv, &arena}, &options, &args, &note);
    arena_done(&arena);
    (void)fprintf(stderr, "flotilla: %s\n", err != ERR_OK ? note.text : "a command is required");
    return client_next(CLIENT_USAGE,
                       "put the command first and its own flags after it; see flotilla help");
}

static int report_unknown_command(int argc, char **argv)
{
    char family[CLI_NAME_MAX];
    char meant[CLI_NAME_MAX];
    const int name_argc = cli_find_family(argc, argv, family);
    const char *blank = name_argc > 0 ? " " : "";
    (void)fprintf(stderr, "flotilla: unknown command \"%s%s%s\"", family, blank, argv[name_argc]);
    if (cli_guess_command(argc, argv, meant)) {
        (void)fprintf(stderr, ": did you mean \"%s\"?", meant);
    }
    (void)fputc('\n', stderr);
    for (size_t i = 0; cli_topic_at(i) != NULL; i++) {
        if (strcmp(cli_topic_at(i)->name, argv[0]) == 0) {
            return client_next(CLIENT_USAGE, "flotilla help %s", argv[0]);
        }
    }
    return client_next(CLIENT_USAGE, "flotilla help%s%s", blank, family);
}

/* Reports a surplus argument. It may be a mistyped subcommand: "members lst" is parsed as "members"
 * with one argument. */
static int report_extra_argument(const struct cli_call *call, const char *word)
{
    char line[CLI_LINE_MAX];
    char meant[CLI_NAME_MAX];
    struct cli_split split;
    (void)snprintf(line, sizeof(line), "%s %.40s", call->command->name, word);
    if (cli_split_line(bytes_of_str(line), &split) &&
        cli_guess_command(split.argc, split.argv, meant)) {
        return cli_usage(call, "unexpected argument \"%s\": did you mean \"%s\"?", word, meant);
    }
    return cli_usage(call, "unexpected argument \"%s\"", word);
}

/* Runs `command`, whose name is the first `name_argc` elements of `argv`. */
static int run_command(const struct cli_command *command, int name_argc, int argc, char **argv)
{
    static const struct cli_help_callbacks PROGRAM = {
        cli_print_command_help,          report_extra_argument,  cli_find_reason,
        project_cli_belongs_to_namesake, project_cli_find_owner, backups_take_now};
    const struct cli_table *table = cli_table_of(command);
    const char *name = cli_name_as_typed(command, name_argc, argv);
    char title[2 * CLI_NAME_MAX];
    (void)snprintf(title, sizeof(title), "flotilla %s", name);
    void *options =
        mem_alloc(table->defaults != NULL ? table->options_size : sizeof(struct cli_options));
    if (table->defaults != NULL) {
        memcpy(options, table->defaults, table->options_size);
    }
    struct arena arena;
    arena_init(&arena, ARGUMENTS_CHUNK, ARGUMENTS_BYTES_MAX);
    struct cli_view view = {.project = NULL};
    const struct cli_call call = {&PROGRAM,
                                  command,
                                  title,
                                  argc - name_argc,
                                  argv + name_argc,
                                  options,
                                  cli_listing_command_for(command),
                                  &arena,
                                  &view};
    const int code = command->run(&call);
    json_decref(view.services);
    arena_done(&arena);
    mem_free(options);
    return code;
}

static bool is_help_argument(const char *word)
{
    return strcmp(word, "help") == 0 || strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

/* True if the word after the command's name is meant as a subcommand, as in "gateway route". In
 * "logs deletions", it is the name of a service, unless a request for help follows. */
static bool is_followed_by_subcommand(const struct cli_command *command, int name_argc, int argc,
                                      char **argv)
{
    char family[CLI_NAME_MAX];
    const int family_argc = cli_find_family(argc, argv, family);
    if (command->args[0] != '\0') {
        return family_argc > name_argc && family_argc < argc && is_help_argument(argv[family_argc]);
    }
    return family_argc > name_argc ||
           (family_argc == name_argc && argc == name_argc + 2 && argv[name_argc][0] != '-' &&
            is_help_argument(argv[argc - 1]));
}

/* Runs the command at the start of `argv`. `flags` elements with global flags precede `argv`. */
static int dispatch_command(int flags, int argc, char **argv)
{
    static char help[] = "help";
    static char version[] = "version";
    if (strcmp(argv[0], "--version") == 0 || strcmp(argv[0], "-v") == 0) {
        argv[0] = version;
    } else if (is_help_argument(argv[0])) {
        argv[0] = help;
        flags = 0; /* a shell alias may put them before every command */
    } else if (argv[0][0] == '-') {
        cli_detect_json_flag("flotilla", argc + flags, argv - flags);
        return report_misplaced_flag(argv);
    }
    int name_argc = 0;
    const struct cli_command *command = cli_find_command(argc, argv, &name_argc);
    if (command != NULL && !is_followed_by_subcommand(command, name_argc, argc, argv)) {
        cli_move_global_flags(argv - flags, flags, name_argc);
        return run_command(command, name_argc, argc + flags, argv - flags);
    }
    char family[CLI_NAME_MAX];
    name_argc = cli_find_family(argc, argv, family);
    if (name_argc == argc || is_help_argument(argv[name_argc])) {
        int code = cli_print_help(name_argc, argv);
        return name_argc < argc ? code : CLIENT_USAGE;
    }
    cli_detect_json_flag("flotilla", argc + flags, argv - flags);
    return report_unknown_command(argc, argv);
}

int cli_main(int argc, char **argv)
{
    /* When started through a link named nats-server, run that command. An upgrade starts the
     * program with both the link name and the command name. */
    char *called = argc > 0 ? basename(argv[0]) : NULL;
    if (called != NULL && strcmp(called, "nats-server") == 0 &&
        (argc == 1 || strcmp(argv[1], called) != 0)) {
        argv[0] = called;
    } else {
        argc--;
        argv++;
    }
    const int flags = cli_count_global_flags(argc, argv);
    if (argc <= flags) {
        (void)cli_print_help(0, argv);
        return CLIENT_USAGE;
    }
    return dispatch_command(flags, argc - flags, argv + flags);
}
