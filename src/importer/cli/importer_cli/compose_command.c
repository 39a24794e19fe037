/* Implements `flotilla import compose`: runs Docker Compose, translates its output, and writes the
 * service file. */
#include "importer_cli/compose_command.h"

#include "compose/compose.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "mem/mem.h"
#include "process/program.h"
#include "project_init/project_rules.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVICE_FILE "flotilla.yaml"

enum {
    FIXED_ARGS_MAX = 10 /* of Compose's command line: program, project, command, and NULL */
};

struct import_options {
    struct flag_texts profiles;
    struct flag_texts env_files;
    struct compose_choices choices;
    const char *project;
    bool force;
    bool dry_run;
};

struct command_line {
    const char **at;
    size_t count;
};

static void add_repeated_flag(struct command_line *line, const char *flag, const char *const *args,
                              size_t count)
{
    for (size_t i = 0; i < count; i++) {
        line->at[line->count++] = flag;
        line->at[line->count++] = args[i];
    }
}

/* Runs `line` with the further arguments `tail`, and appends its standard output to `output`.
 * Returns true if the program exited with code 0. */
static bool run_and_capture_output(struct command_line line, const char *const *tail, bool is_quiet,
                                   struct buf *output)
{
    do {
        line.at[line.count++] = *tail;
    } while (*tail++ != NULL);
    const struct program_options compose = {.argv = line.at,
                                            .errors = is_quiet ? PROGRAM_DEV_NULL : PROGRAM_INHERIT,
                                            .inherits_descriptors = true};
    return program_run(compose, NULL, output, NULL) == ERR_OK;
}

/* Compose omits the services of inactive profiles from its output, so they are named here. */
static void warn_of_inactive_profiles(struct command_line line,
                                      const struct import_options *options)
{
    struct buf names;
    buf_init(&names, COMPOSE_BYTES_MAX);
    const bool ok =
        run_and_capture_output(line, (const char *[]){"config", "--profiles", NULL}, true, &names);
    for (struct bytes rest = buf_bytes(&names); ok && rest.len > 0;) {
        const struct bytes name = bytes_of(rest.data, bytes_find(rest, '\n'));
        bool is_active = name.len == 0;
        for (size_t i = 0; i < options->profiles.count; i++) {
            is_active = is_active || bytes_eq_str(name, options->profiles.at[i]) ||
                        strcmp(options->profiles.at[i], "*") == 0;
        }
        text_hide_controls(names.data + (name.data - names.data), name.len);
        if (!is_active) {
            (void)fprintf(stderr,
                          "The services of the profile \"%.*s\" are imported only if you activate "
                          "it with --profile.\n",
                          BYTES_PRINT(name));
        }
        rest = bytes_from(rest, min_u64(name.len + 1, rest.len));
    }
    buf_done(&names);
}

static int run_compose_config(const struct client *client, const struct flag_words *files,
                              const struct import_options *options, struct command_line line,
                              struct buf *config)
{
    static const char *const VERSION[] = {"version", NULL};
    line.at[0] = "docker";
    line.at[1] = "compose";
    line.count = 2;
    if (!run_and_capture_output(line, VERSION, true, config)) {
        line.at[0] = "docker-compose";
        line.count = 1;
        if (!run_and_capture_output(line, VERSION, true, config)) {
            return client_next(
                client_fail(client, CLIENT_FAILED,
                            "Docker Compose is not installed: neither \"docker compose\" nor "
                            "\"docker-compose\" runs"),
                "install Compose 2 or later, which needs no Docker engine for this "
                "(https://docs.docker.com/compose/install/), or run \"docker compose config "
                "--format json > project.json\" on another machine and import project.json");
        }
    }
    buf_clear(config);
    add_repeated_flag(&line, "--project-name", &options->project, options->project != NULL);
    add_repeated_flag(&line, "--file", files->at, files->count);
    add_repeated_flag(&line, "--profile", options->profiles.at, options->profiles.count);
    add_repeated_flag(&line, "--env-file", options->env_files.at, options->env_files.count);
    if (!run_and_capture_output(line, (const char *[]){"config", "--format", "json", NULL}, false,
                                config)) {
        if (config->len == COMPOSE_BYTES_MAX) {
            return client_fail(client, CLIENT_FAILED,
                               "the project exceeds the limit of %d bytes as JSON: use smaller "
                               "port ranges, or split the project",
                               COMPOSE_BYTES_MAX);
        }
        return client_next(
            client_fail(client, CLIENT_FAILED, "Compose could not read the project"),
            "correct the error above; run the command in the project's directory, with Compose 2 "
            "or later");
    }
    warn_of_inactive_profiles(line, options);
    return CLIENT_OK;
}

static int run_compose(const struct client *client, const struct flag_words *files,
                       const struct import_options *options, struct buf *config)
{
    const size_t flags = files->count + options->profiles.count + options->env_files.count;
    void *args = mem_alloc_array(2 * flags + FIXED_ARGS_MAX, sizeof(char *));
    const int code =
        run_compose_config(client, files, options, (struct command_line){args, 0}, config);
    mem_free(args);
    return code;
}

static int read_or_generate_compose_config(const struct cli_call *call, const struct client *client,
                                           const struct flag_words *files,
                                           const struct import_options *options, struct buf *config)
{
    struct err_note note = {{0}};
    const char *first = files->count > 0 ? files->at[0] : "";
    const bool is_input = strcmp(first, "-") == 0;
    if (!is_input && fnmatch("*.json", first, FNM_CASEFOLD) != 0) {
        return run_compose(client, files, options, config);
    }
    if (files->count > 1 || options->project != NULL ||
        options->profiles.count + options->env_files.count > 0) {
        return cli_usage(call, "JSON input is complete: pass further files, --project-name, "
                               "--profile and --env-file to docker compose config instead");
    }
    const enum err err =
        is_input ? file_read_fd(STDIN_FILENO, config, &note) : file_read(first, config, &note);
    if (err != ERR_OK) {
        return client_fail(client, CLIENT_FAILED, "cannot read %s: %s",
                           is_input ? "the input" : first, note.text);
    }
    return CLIENT_OK;
}

static int write_file(const struct client *client, const char *path, struct bytes text, mode_t mode,
                      bool force)
{
    struct err_note note = {{0}};
    const struct file_options options = {.durability = FILE_SYNCED, .mode = mode};
    const enum err err =
        force ? file_replace(path, text, options, &note) : file_create(path, text, options, &note);
    if (err == ERR_OK) {
        return CLIENT_OK;
    }
    return client_next(client_fail(client, CLIENT_FAILED, "%s", note.text),
                       err == ERR_EXISTS && !force
                           ? "pass --force to replace it, or --dry-run to print the result"
                           : "check that the directory is writable");
}

static int write_files(const struct client *client, const struct compose_result *result, bool force)
{
    const char *path;
    const json_t *content;
    int code = write_file(client, SERVICE_FILE, buf_bytes(&result->file),
                          result->has_passwords ? 0600 : 0666, force);
    json_object_foreach(result->files, path, content)
    {
        if (code == CLIENT_OK) {
            (void)mkdir(COMPOSE_FILES_DIR, 0777); /* write_file reports a failure */
            code = write_file(client, path, json_in_text(content), 0666, force);
        }
    }
    if (code == CLIENT_OK) {
        (void)printf("Created " SERVICE_FILE " with %zu service%s.\n", result->imported,
                     result->imported == 1 ? "" : "s");
        (void)fflush(stdout);
        code = client_print(client, buf_bytes(&result->report));
    }
    return code;
}

static int translate_and_write_project(const struct client *client,
                                       const struct import_options *options, struct bytes config)
{
    struct compose_result result;
    struct err_note note = {{0}};
    char dir[PATH_MAX];
    if (getcwd(dir, sizeof(dir)) == NULL) {
        return client_fail(client, CLIENT_FAILED, "cannot determine the current directory: %s",
                           strerrordesc_np(errno));
    }
    /* Compose builds its paths from $PWD, which may lead through symbolic links. */
    char *logical = get_current_dir_name();
    const char *home = getenv("HOME");
    int code = CLIENT_OK;
    const enum err err =
        compose_translate(config, logical != NULL ? logical : dir, home != NULL ? home : "/",
                          options->choices, &result, &note);
    if (err != ERR_OK) {
        text_hide_controls((uint8_t *)note.text, strlen(note.text));
        code =
            client_next(client_fail(client, CLIENT_FAILED, "cannot import: %s", note.text),
                        err == ERR_NOT_FOUND
                            ? "pass --dry-run instead to see the services and which can be replaced"
                            : "check the output of docker compose config --format json");
    } else if (options->dry_run) {
        code = client_print(client, buf_bytes(&result.file));
    } else {
        code = result.imported > 0 ? write_files(client, &result, options->force)
                                   : client_print(client, buf_bytes(&result.report));
    }
    if (code == CLIENT_OK && result.imported == 0) {
        code = client_next(
            client_fail(client, CLIENT_FAILED, "no service can be imported, so no file is written"),
            "correct the services that the report names, and import again");
    } else if (code == CLIENT_OK && result.rejected > 0) {
        code =
            client_next(client_fail(client, CLIENT_FAILED,
                                    "services rejected and written as comments: %zu; imported: %zu",
                                    result.rejected, result.imported),
                        "correct the rejected services and import again with --force, or run "
                        "flotilla deploy without them");
    } else if (code == CLIENT_OK && !options->dry_run) {
        code = client_print(client, BYTES_LITERAL("\nNext: flotilla deploy\n"));
    }
    compose_result_done(&result);
    mem_free(logical);
    return code;
}

static json_t *plan_databases(json_t *config)
{
    return project_rules_run(NULL, "compose_import", config);
}

static int import_compose(const struct cli_call *call)
{
    const struct client client = {.command = call->title};
    struct import_options options = {.choices.plan_databases = plan_databases};
    struct flag_words files;
    struct buf config;
    int code = CLIENT_OK;
    if (!cli_read(call, &options, 0, FLAGS_ANY_COUNT, &files, &code)) {
        return code;
    }
    buf_init(&config, COMPOSE_BYTES_MAX);
    code = read_or_generate_compose_config(call, &client, &files, &options, &config);
    if (code == CLIENT_OK) {
        code = translate_and_write_project(&client, &options, buf_bytes(&config));
    }
    buf_done(&config);
    return code;
}

/* clang-format off */
#define AT(field) offsetof(struct import_options, field)
static const struct flag FLAGS_IMPORT_COMPOSE[] = {
    {"project", FLAG_TEXT, "NAME", "Name of the project (default: as in Compose, usually the directory's name; short: -p)", AT(project)},
    FLAG_ALIAS("p", "project"), FLAG_ALIAS("project-name", "project"),
    {"profile", FLAG_TEXTS, "NAME", "Also import the services of this profile (repeatable)", AT(profiles)},
    {"env-file", FLAG_TEXTS, "FILE", "Read variables from this file instead of .env (repeatable)", AT(env_files)},
    {"replace", FLAG_TEXTS, "SERVICE", "Use Flotilla instead of this Eureka, Consul, Nacos, Zipkin, Jaeger, Prometheus or database service; \"all\" selects those without an obstacle, but no database (repeatable)", AT(choices.replace)},
    {"route", FLAG_TEXTS, "SERVICE[=HOST]", "Serve this service's main port through the gateway instead of publishing it (repeatable)", AT(choices.routes)},
    {"force", FLAG_SWITCH, NULL, "Replace an existing flotilla.yaml", AT(force)},
    {"dry-run", FLAG_SWITCH, NULL, "Print the service file instead of writing it", AT(dry_run)},
};

static const struct cli_command IMPORT_COMPOSE[] = {
    {"import compose", "[FILE...]", "Create a service file from a Docker Compose project",
     "Runs docker compose config, writes flotilla.yaml in the current directory, and reports every\n"
     "key that is changed or not imported. Needs Compose 2 or later, but no Docker engine and no\n"
     "cluster. Each FILE is a compose file. A FILE that ends in .json, or - for standard input, is the\n"
     "output of docker compose config --format json. See docs/migration/docker-compose.md.\n"
     "Exit codes: 0 all services imported; 1 failed, or a service was rejected.\n",
     "  flotilla import compose && flotilla deploy\n"
     "  flotilla import compose compose.yaml compose.prod.yaml --force\n",
     FLAGS_OF(FLAGS_IMPORT_COMPOSE), .run = import_compose},
};
/* clang-format on */

const struct cli_topic COMPOSE_TOPIC_MIGRATION = {"migration", CLI_ROWS(IMPORT_COMPOSE)};
