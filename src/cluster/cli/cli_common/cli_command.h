/* The table in which a subsystem describes its part of the command line.
 *
 * Each subsystem defines one `struct cli_table` in SUBSYSTEM_cli.c. To add a command or a flag, add
 * a row there. Dispatch, help, man pages and shell completion are generated from the rows. */
#ifndef CLI_COMMON_CLI_COMMAND_H
#define CLI_COMMON_CLI_COMMAND_H

#include "client/client.h"
#include "error_help/error_help.h"
#include "flags/flags.h"

struct cli_call;
struct cli_work;

/* The kind of thing that a command's first argument names, or that the command lists. */
enum cli_subject {
    CLI_ABOUT_CLUSTER, /* or the command selects its project itself */
    CLI_ABOUT_PROJECT,
    CLI_ABOUT_SERVICE,
    CLI_ABOUT_ROUTE,
    CLI_ABOUT_HOST,
    CLI_ABOUT_STREAM,
    CLI_ABOUT_SUBJECT,
    CLI_ABOUT_KEY
};

/* The part of the cluster that a command covers. cli_enter_project fills it. */
struct cli_view {
    const char *project; /* NULL: the whole cluster */
    /* The entries of /v1/fleet/services of all projects, or NULL. For commands about routes and
     * hosts, each entry also has its "routes". */
    json_t *services;
    /* For a command that runs with more permissions than its caller has: cli_fetch_services lists
     * only the services whose project is a key of this object. Borrowed; NULL for all. */
    const json_t *visible_projects;
};

/* The operations that need the tables of all subsystems. The main program implements them. */
struct cli_help_callbacks {
    /* Prints the command's help. */
    int (*help)(const struct cli_call *call);
    /* Reports the surplus argument `word` as a usage error, and suggests a similar command. */
    int (*reject_word)(const struct cli_call *call, const char *word);
    /* Looks up the explanation of a reason code. Returns false if the code is unknown. */
    bool (*find_reason)(struct bytes code, struct error_help *ret_help);
    /* True if the project's services come from a namesake of this directory, and none from here. */
    bool (*belongs_to_namesake)(const struct client *client, const char *project);
    /* Returns the project that owns a thing, "" for a service without a project, or NULL. The
     * result is borrowed from `view`. `*ret_is_used` says whether its project uses the thing. */
    const char *(*find_owner)(const struct cli_view *view, enum cli_subject subject,
                              const char *name, bool *ret_is_used);
    /* Does what `flotilla backups now` does, with the client of `work`. Returns an exit code. */
    int (*back_up)(const struct cli_work *work);
};

/* The arguments passed to a command's `run` function. */
struct cli_call {
    const struct cli_help_callbacks *program;
    const struct cli_command *command;
    const char *title; /* full command name for messages: "flotilla kv get" */
    int argc;          /* arguments after the command's name */
    char **argv;
    void *options;         /* a writable copy of the `defaults` in the command's table */
    const char *listed_by; /* command that lists the valid first arguments, or NULL */
    struct arena *arena;   /* holds the lists of parsed arguments until the command ends */
    struct cli_view *view;
};

struct cli_command {
    const char *name;  /* command name of up to three words, such as "kv get" */
    const char *args;  /* argument synopsis, shown after the name in the usage line */
    const char *about; /* one-line summary */
    const char *more;  /* detailed help; each line ends in a newline; may be empty */
    const char *examples;
    const struct flag_table *flags;
    int (*run)(const struct cli_call *call);
    /* For rows that use CLI_ACTION: `run` parses `min_args` to `max_args` positional arguments,
     * opens the API client, and then calls `action`. */
    int (*action)(const struct cli_work *work);
    size_t min_args;
    size_t max_args;
    /* Other names of the command, separated by "|", or NULL: `.aliases = "apply"` on the row
     * "gateway apply". Command lists, man pages and completion omit them. An alias must not be the
     * name of another command. */
    const char *aliases;
    enum cli_subject subject; /* if set, cli_begin calls cli_enter_project */
    bool only_reads; /* for commands with --env: skips the checks that protect other projects */
};

/* A topic of `flotilla help NAME`, and the commands listed under it. In all help texts, a line that
 * starts with a space is preformatted; other lines are prose. A topic without a title only adds its
 * commands to the topic of the same name in another table, which must have commands too. */
struct cli_topic {
    const char *name;
    const char *title;
    const char *text;
    void (*write_table)(struct writer *w); /* writes a table after the text; may be NULL */
    const struct cli_command *commands;    /* commands with the same first word must be adjacent */
    size_t count;
};

/* A kind of object that commands take as an argument, such as a stream or a route. Shell completion
 * and the hints in "not found" errors use it. The first matching row of a table applies. */
struct cli_names {
    const char *placeholder; /* as in the usage line, such as "STREAM" */
    /* prefix of the commands that the row applies to; NULL: all in this table; "": all in any
     * table */
    const char *family;
    const char *listed_by; /* the command that lists the objects */
    const char *target;    /* API path that lists the objects, or NULL */
    const char *rows;      /* response field with the array; NULL if the response is the array */
    const char *field;     /* field with the name; NULL if the keys of the response are the names */
    /* If not NULL, appends the names to `found`. `server` is the value of the table's
     * `server_flag`, or NULL. */
    void (*fetch)(const struct cli_work *work, const char *server, json_t *found);
};

enum {
    CLI_NAME_MAX = 64, /* size of a command or family name, including the NUL */
    CLI_TABLE_TOPICS_MAX = 12,
    CLI_HELP_COLUMNS = 100
};

struct cli_table {
    const struct cli_topic *topics[CLI_TABLE_TOPICS_MAX]; /* unused entries are NULL */
    /* The struct that cli_begin fills, with its default values. It starts with a `struct
     * cli_options`. NULL if the subsystem has no further flags. */
    const void *defaults;
    size_t options_size;
    const struct cli_names *names;
    size_t name_count;
    const char *server_flag;          /* flag that selects a server in place of --addr, or NULL */
    const struct error_help *reasons; /* reason codes that only this subsystem reports */
    size_t reason_count;
};

#define CLI_ROWS(rows)    .commands = (rows), .count = COUNT_OF(rows)
#define CLI_NAMES(rows)   .names = (rows), .name_count = COUNT_OF(rows)
#define CLI_REASONS(rows) .reasons = (rows), .reason_count = COUNT_OF(rows)
#define CLI_OPTIONS(type, ...)                                                                     \
    .defaults = &(const struct type){__VA_ARGS__}, .options_size = sizeof(struct type)

/* Prints the command's help and returns CLIENT_OK. For commands that parse their own flags. */
int cli_help(const struct cli_call *call);
/* Reports a usage error: prints the command's title and the formatted message on standard error,
 * followed by a hint to run the command with --help. Returns CLIENT_USAGE. */
int cli_usage(const struct cli_call *call, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Appends formatted text to the writer `w`, unless an earlier write to it has failed. */
#define CLI_WRITE(w, ...)                                                                          \
    do {                                                                                           \
        if ((w)->err == ERR_OK) {                                                                  \
            (w)->err = buf_printf((w)->to, __VA_ARGS__);                                           \
        }                                                                                          \
    } while (0)

/* Writes one row of a two-column table: `left`, and then `text`, which starts at `column` and is
 * wrapped to fit a terminal. */
void cli_write_help_row(struct writer *w, const char *left, size_t column, const char *text);

#endif
