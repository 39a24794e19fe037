/* Implements `flotilla help`: the overview, and the help for a topic, a command, a command family
 * or a reason code. */
#include "cli/cli_help.h"

#include "cli_common/cli_common.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>

enum {
    COMMAND_COLUMN = 28,
    TOPICS_COLUMN = 4,
    FLAG_HELP_COLUMN = 32
};

static const char BEGINNING[] =
    "Flotilla is " CLI_PURPOSE ".\n"
    "\n"
    "Usage: flotilla [--context NAME] [--json] COMMAND [ARGUMENTS] [FLAGS]\n"
    "\n"
    "Everyday commands:\n"
    "  cluster up HOST...                Set up a secured cluster over ssh\n"
    "  init                              Write a service file for the project in this directory\n"
    "  deploy                            Deploy it, and wait until it is ready\n"
    "  status                            Show the services, streams, problems and nodes\n"
    "  ps                                List the instances of deployed services\n"
    "  logs SERVICE                      Show a service's logs\n"
    "  why SERVICE                       Explain a service's state\n"
    "  exec SERVICE -- COMMAND           Run a command in an instance\n"
    "  app scale SERVICE COUNT           Set the number of instances\n"
    "  rollback SERVICE                  Return to the previous release\n"
    "  secret set NAME                   Store a secret for services\n"
    "  ui                                Open the web console\n";

static const char MORE_HELP[] =
    "  flotilla help start               Learn how to deploy your first service\n"
    "  flotilla help TOPIC               Explain a topic and its commands\n"
    "  flotilla COMMAND --help           Show a command's flags and examples\n"
    "  flotilla help REASON              Explain an error's reason code, such as no_leader\n"
    "  flotilla help all                 List all commands\n"
    "  flotilla --version                Print the version\n";

static void write_top_level_commands(struct writer *w)
{
    char names[4 * CLI_HELP_COLUMNS] = "";
    struct bytes word;
    for (size_t next = 0; (word = cli_next_word("", &next)).len > 0;) {
        const size_t len = strlen(names);
        (void)snprintf(names + len, sizeof(names) - len, "%.*s ", BYTES_PRINT(word));
    }
    cli_write_help_row(w, "", TOPICS_COLUMN, names);
}

static void write_overview(struct writer *w)
{
    char names[4 * CLI_HELP_COLUMNS] = "";
    const struct cli_topic *topic = NULL;
    for (size_t i = 0; (topic = cli_topic_at(i)) != NULL; i++) {
        const size_t len = strlen(names);
        (void)snprintf(names + len, sizeof(names) - len, "%s ", topic->name);
    }
    CLI_WRITE(w, "%s\nAll commands:\n", BEGINNING);
    write_top_level_commands(w);
    CLI_WRITE(w, "\nMore help:\n%s\nTopics:\n", MORE_HELP);
    cli_write_help_row(w, "", TOPICS_COLUMN, names);
}

static void write_command_row(struct writer *w, const struct cli_command *command)
{
    cli_write_help_row(w, cli_presented_name(command), COMMAND_COLUMN, command->about);
}

static void write_topic_commands(struct writer *w, const struct cli_topic *area)
{
    struct cli_command_list list;
    cli_list_commands(area, &list);
    for (size_t i = 0; i < list.count; i++) {
        write_command_row(w, list.at[i]);
    }
}

static void write_all_commands(struct writer *w)
{
    const struct cli_topic *topic = NULL;
    for (size_t i = 0; (topic = cli_topic_at(i)) != NULL; i++) {
        if (topic->count > 0) {
            CLI_WRITE(w, "%s (flotilla help %s):\n", topic->title, topic->name);
            write_topic_commands(w, topic);
            CLI_WRITE(w, "\n");
        }
    }
    CLI_WRITE(w, "For flags and examples, run: flotilla COMMAND --help\n");
}

static void write_subcommand_list(struct writer *w, const char *name)
{
    struct cli_family family;
    cli_list_family(name, &family);
    CLI_WRITE(w, "Commands:\n");
    for (size_t i = 0; i < family.count; i++) {
        write_command_row(w, family.commands[i]);
    }
    CLI_WRITE(w, "\nFor flags and examples, run: flotilla COMMAND --help\n");
}

static void write_command_help(struct writer *w, const struct cli_command *command)
{
    const struct flag_table flags = flags_built(*command->flags);
    CLI_WRITE(w, "%s\n\nUsage: flotilla %s%s%s%s\n%s%s%s", command->about,
              cli_presented_name(command), command->args[0] == '\0' ? "" : " ", command->args,
              flags.count > 0 ? " [FLAGS]" : "", command->more[0] == '\0' ? "" : "\n",
              command->more, flags.count > 0 ? "\nFlags:\n" : "");
    for (size_t i = 0; i < flags.count; i++) {
        char left[FLAGS_SHOWN_MAX];
        if (flags.flags[i].kind != FLAG_HIDDEN) {
            flags_show(&flags.flags[i], left);
            cli_write_help_row(w, left, FLAG_HELP_COLUMN, flags.flags[i].help);
        }
    }
    CLI_WRITE(w, "\nExamples:\n%s", command->examples);
}

/* Writes the help for a command. If it has subcommands, as "logs" does, also lists them. */
static void write_help_with_subcommands(struct writer *w, const struct cli_command *command)
{
    size_t next = 0;
    write_command_help(w, command);
    if (cli_next_word(command->name, &next).len > 0) {
        CLI_WRITE(w, "\n");
        write_subcommand_list(w, command->name);
    }
}

void cli_write_topic(struct writer *w, const struct cli_topic *topic)
{
    CLI_WRITE(w, "%s", topic->text);
    if (topic->write_table != NULL) {
        topic->write_table(w);
    }
}

/* Returns the help topic that `argv` names, or NULL. A hyphenated name such as "exit-codes" may be
 * given as two words. */
static const struct cli_topic *find_topic(int argc, char **argv)
{
    char name[CLI_NAME_MAX];
    const struct cli_topic *topic = NULL;
    (void)snprintf(name, sizeof(name), "%s%s%s", argv[0], argc > 1 ? "-" : "",
                   argc > 1 ? argv[1] : "");
    if (strcmp(name, "moving") == 0) { /* the released name of this topic */
        return &CLI_AREA_MIGRATION;
    }
    for (size_t i = 0; argc <= 2 && (topic = cli_any_topic_at(i)) != NULL; i++) {
        if (text_same_name(bytes_of_str(name), bytes_of_str(topic->name))) {
            break;
        }
    }
    return topic;
}

/* Lists the commands that begin with the topic's name, but that another topic explains. */
static void write_family_outside_topic(struct writer *w, const struct cli_topic *topic)
{
    struct cli_command_list own;
    struct cli_family family;
    cli_list_commands(topic, &own);
    cli_list_family(topic->name, &family);
    for (size_t i = 0; i < family.count; i++) {
        size_t k = 0;
        while (k < own.count && own.at[k] != family.commands[i]) {
            k++;
        }
        if (k == own.count) {
            write_command_row(w, family.commands[i]);
        }
    }
}

/* Writes a topic's title, text and commands. `namesake` is the command with the same name as the
 * topic, or NULL. */
static void write_whole_topic(struct writer *w, const struct cli_topic *topic,
                              const struct cli_command *namesake)
{
    CLI_WRITE(w, "%s\n\n", topic->title);
    cli_write_topic(w, topic);
    if (topic->count > 0) {
        CLI_WRITE(w, "\n"
                     "Commands (for flags and examples, run flotilla COMMAND --help):\n");
        write_topic_commands(w, topic);
        write_family_outside_topic(w, topic);
    }
    if (namesake != NULL && topic->count == 0) {
        CLI_WRITE(w,
                  "\n"
                  "For the command with the same name, run: flotilla %s --help\n",
                  cli_presented_name(namesake));
    } else if (namesake != NULL) {
        CLI_WRITE(w, "\nflotilla %s: ", cli_presented_name(namesake));
        write_command_help(w, namesake);
    }
}

static bool write_error_code_help(struct writer *w, const char *code)
{
    struct error_help remedy;
    if (!cli_find_reason(bytes_of_str(code), &remedy)) {
        return false;
    }
    CLI_WRITE(w,
              "Reason code %s\n"
              "\n",
              remedy.code);
    cli_write_help_row(w, "Cause:", 10, remedy.means);
    cli_write_help_row(w, "Next:", 10, remedy.next);
    return true;
}

bool cli_write_help(struct writer *w, int argc, char **argv)
{
    char family[CLI_NAME_MAX];
    int name_argc = 0;
    const struct cli_command *command = cli_find_command(argc, argv, &name_argc);
    const int family_argc = cli_find_family(argc, argv, family);
    /* A further word may be an argument, but not after a command that has only subcommands. */
    const bool names_command =
        command != NULL && family_argc <= name_argc &&
        (name_argc == argc || family_argc < name_argc || command->args[0] != '\0');
    if (argc == 0) {
        write_overview(w);
    } else if (find_topic(argc, argv) != NULL) {
        write_whole_topic(w, find_topic(argc, argv),
                          name_argc == argc && cli_is_listed(command) ? command : NULL);
    } else if (names_command) {
        write_help_with_subcommands(w, command);
    } else if (family_argc == argc) {
        write_subcommand_list(w, family);
    } else if (argc == 1 && strcmp(argv[0], "all") == 0) {
        write_all_commands(w);
    } else {
        return argc == 1 && write_error_code_help(w, argv[0]);
    }
    return true;
}

int cli_print_and_free_writer(struct writer *w)
{
    const struct client client = {.command = "flotilla"};
    int code = w->err == ERR_OK ? client_print(&client, buf_bytes(w->to))
                                : client_fail(&client, CLIENT_FAILED, "%s", err_text(w->err));
    buf_done(w->to);
    return code;
}

int cli_print_command_help(const struct cli_call *call)
{
    struct buf text;
    struct writer w = writer_of(&text);
    buf_init(&text, CLI_HELP_MAX);
    write_help_with_subcommands(&w, call->command);
    return cli_print_and_free_writer(&w);
}

struct help_suggestion {
    struct bytes given;
    const char *name; /* closest name so far; NULL if none is similar */
    unsigned distance;
};

static void consider_suggestion(struct help_suggestion *guess, const char *name)
{
    unsigned distance = text_distance(guess->given, bytes_of_str(name));
    if (distance < guess->distance && text_resembles(guess->given, bytes_of_str(name))) {
        guess->name = name;
        guess->distance = distance;
    }
}

static int report_unknown_help_topic(int argc, char **argv)
{
    char command[CLI_NAME_MAX];
    char family[CLI_NAME_MAX];
    struct error_help remedy;
    const int name_argc = cli_find_family(argc, argv, family);
    struct help_suggestion guess = {bytes_of_str(argv[0]), NULL, UINT_MAX};
    for (size_t i = 0; name_argc == 0 && cli_topic_at(i) != NULL; i++) {
        consider_suggestion(&guess, cli_topic_at(i)->name);
    }
    if (cli_guess_command(argc, argv, command) && (guess.name == NULL || argc > 1)) {
        guess = (struct help_suggestion){guess.given, command, 0};
    }
    for (size_t i = 0; name_argc == 0 && cli_reason_at(i, &remedy); i++) {
        consider_suggestion(&guess, remedy.code);
    }
    const char *blank = name_argc > 0 ? " " : "";
    (void)fprintf(stderr, "flotilla help: unknown command, topic or reason code \"%s%s%s\"", family,
                  blank, argv[name_argc]);
    if (guess.name != NULL) {
        (void)fprintf(stderr, ": did you mean \"%s\"?", guess.name);
    }
    (void)fputc('\n', stderr);
    return client_next(CLIENT_USAGE, "flotilla help%s%s", blank, family);
}

int cli_print_help(int argc, char **argv)
{
    struct buf text;
    struct writer w = writer_of(&text);
    buf_init(&text, CLI_HELP_MAX);
    bool is_known = cli_write_help(&w, argc, argv);
    int code = cli_print_and_free_writer(&w);
    return is_known ? code : report_unknown_help_topic(argc, argv);
}

int cli_help_command(const struct cli_call *call)
{
    struct cli_help_command_flags options = {NULL};
    struct flag_words args;
    int code = CLIENT_OK;
    int count = 0;
    /* Stop at the first flag: flags after a command's name belong to that command, not to
     * `help`. */
    while (count < call->argc && call->argv[count][0] != '-') {
        count++;
    }
    if (count == 0 && !cli_read(call, &options, 0, 0, &args, &code)) {
        return code;
    }
    return options.man != NULL ? cli_write_man(call, options.man)
                               : cli_print_help(count, call->argv);
}
