/* Implements the `flotilla git` commands, which set up `git push` and show its builds. */
#include "bytes/buf_local.h"
#include "cli_common/cli_common.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_member.h"
#include "manifest/manifest_project.h"
#include "project_cli/project_cli.h"
#include "push_record/push_record.h"
#include "text/text.h"

#include <stdio.h>

#define GIT_PROJECTS   "/v1/fleet/git"
#define BUILD_SETTINGS "/v1/fleet/build-settings"

enum {
    TARGET_SIZE = 256,
    FOLLOW_WAIT_S = 5
};

struct git_options {
    struct cli_options common; /* must be the first member */
    const char *host;
    const char *database;
    const char *branches;
    const char *file;
    const char *image;
};

/* Writes the path of the project in the first argument, and of the build in the second. */
static int format_target(const struct cli_work *work, const char *suffix, char dest[TARGET_SIZE])
{
    const char *project = work->words.at[0];
    const char *number = work->words.count > 1 ? work->words.at[1] : NULL;
    const char *fault = manifest_validate_project_name(bytes_of_str(project));
    uint64_t parsed = 0;
    if (fault != NULL) {
        return cli_usage(work->call, "PROJECT: %s", fault);
    }
    if (number != NULL && text_parse_u64(bytes_of_str(number), &parsed) != ERR_OK) {
        return cli_usage(work->call, "invalid build number \"%s\"", number);
    }
    (void)snprintf(dest, TARGET_SIZE, GIT_PROJECTS "/%s%s%.20s%s", project,
                   number != NULL ? "/builds/" : "", number != NULL ? number : "", suffix);
    return CLIENT_OK;
}

/* An empty value removes the setting. */
static void apply_flag(json_t *settings, const char *key, const char *value)
{
    if (value != NULL && value[0] == '\0') {
        (void)json_object_del(settings, key);
    } else if (value != NULL) {
        (void)json_object_set_new(settings, key, json_string(value));
    }
}

static int apply_branches(const struct cli_work *work, json_t *settings, const char *given)
{
    struct bytes rest = bytes_of_str(given);
    (void)json_object_del(settings, "branches");
    for (struct bytes rule; text_next_item(&rest, &rule);) {
        const size_t equals = bytes_find(rule, '=');
        if (equals == rule.len) {
            return cli_usage(work->call, "--branches: expected BRANCH=ENVIRONMENT, not \"%.*s\"",
                             BYTES_PRINT(rule));
        }
        (void)json_object_setn_new(json_member_get_or_add(settings, "branches", json_object),
                                   (const char *)rule.data, equals,
                                   json_sprintf("%.*s", BYTES_PRINT(bytes_from(rule, equals + 1))));
    }
    return CLIENT_OK;
}

static int print_push_address(const struct cli_work *work, const char *target)
{
    struct client node;
    struct err_note note = {{0}};
    json_t *project = NULL;
    const enum err err = client_pin(&work->client, &node, &note);
    CLIENT_TRY(err == ERR_OK ? CLIENT_OK : client_unanswered(&work->client, err, &note));
    CLIENT_TRY(client_json(&node, bytes_of_str(target), &project));
    const char *console = client_text(project, "console_host");
    const char *host = console[0] != '\0' ? console : node.addr_text;
    const char *scheme = console[0] != '\0' ? "https://" : "http://";
    if (work->options.json) {
        (void)client_print_json(&work->client, project);
    } else {
        (void)printf("The project %s accepts pushes. In its repository, run:\n"
                     "  git remote add flotilla %s%s%s\n  git push flotilla main\n"
                     "Git asks for a user name, which can be any, and a token as the password.\n",
                     work->words.at[0], strstr(host, "://") != NULL ? "" : scheme, host,
                     client_text(project, "path"));
    }
    json_decref(project);
    return CLIENT_OK;
}

/* Reads the settings first, so that a flag changes only its own. */
static int create_project(const struct cli_work *work)
{
    const struct git_options *options = work->own;
    char target[TARGET_SIZE];
    json_t *all = NULL;
    BUF_LOCAL(body, SIZE_MAX);
    CLIENT_TRY(format_target(work, "", target));
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL(GIT_PROJECTS), &all));
    json_t *settings = json_object();
    JSON_IN_FOREACH (project, json_object_get(all, "projects")) {
        if (strcmp(client_text(project, "name"), work->words.at[0]) == 0) {
            (void)json_object_update(settings, json_object_get(project, "settings"));
        }
    }
    apply_flag(settings, "host", options->host);
    apply_flag(settings, "database", options->database);
    apply_flag(settings, "file", options->file);
    apply_flag(settings, "image", options->image);
    const int code =
        options->branches != NULL ? apply_branches(work, settings, options->branches) : CLIENT_OK;
    check_allocated(json_in_write(settings, &body) == ERR_OK);
    json_decref(settings);
    json_decref(all);
    CLIENT_TRY(code);
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_PUT, bytes_of_str(target), buf_bytes(&body)));
    return print_push_address(work, target);
}

static void write_host_cell(struct grid *grid, const json_t *row, const char *key)
{
    cli_text_cell(grid, json_object_get(row, "settings"), key);
}

static int print_projects(const struct cli_work *work, const json_t *rows)
{
    static const struct cli_column COLUMNS[] = {{"PROJECT", "name", cli_text_cell},
                                                {"PATH", "path", cli_text_cell},
                                                {"HOST", "host", write_host_cell}};
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rows);
}

static int list_projects(const struct cli_work *work)
{
    return cli_show(work, GIT_PROJECTS, "projects", print_projects);
}

static int remove_project(const struct cli_work *work)
{
    char target[TARGET_SIZE];
    json_t *project = NULL;
    CLIENT_TRY(format_target(work, "", target));
    CLIENT_TRY(client_json(&work->client, bytes_of_str(target), &project));
    json_decref(project);
    CLIENT_TRY(
        cli_confirm(work, "Delete the push settings and the builds of %s?", work->words.at[0]));
    CLIENT_TRY(
        client_do(&work->client, HTTP1_METHOD_DELETE, bytes_of_str(target), BYTES_LITERAL("")));
    cli_report_removal(work, "%s no longer accepts pushes. Its services keep running.",
                       work->words.at[0]);
    return CLIENT_OK;
}

/* ---- builds ---------------------------------------------------------------------------------- */

static int print_builds(const struct cli_work *work, const json_t *rows)
{
    static const struct cli_column COLUMNS[] = {
        {"BUILD", "number", cli_field_cell},   {"STATE", "state", cli_text_cell},
        {"BRANCH", "branch", cli_text_cell},   {"ENVIRONMENT", "environment", cli_text_cell},
        {"STARTED", "started", cli_text_cell}, {"BY", "who", cli_text_cell}};
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rows);
}

/* Any deployer of the environment can write the output, so it is made safe again. */
static int print_output(const struct cli_work *work, const json_t *build)
{
    if (client_number(build, "omitted") > 0) {
        (void)printf("[%llu bytes of output are no longer stored]\n",
                     (unsigned long long)client_number(build, "omitted"));
    }
    return client_print_value(&work->client, json_member_text(build, "output"));
}

static int follow_build(const struct cli_work *work)
{
    char query[TARGET_SIZE / 2] = "";
    char target[TARGET_SIZE];
    struct client client = work->client;
    client.timeout_s += FOLLOW_WAIT_S;
    for (bool is_running = true; is_running;) {
        json_t *build = NULL;
        CLIENT_TRY(format_target(work, query, target));
        CLIENT_TRY(client_json(&client, bytes_of_str(target), &build));
        const char *state = client_text(build, "state");
        int code = client_text(build, "output")[0] != '\0' ? print_output(work, build) : CLIENT_OK;
        is_running = json_member_is_true(build, "running");
        if (!is_running && strcmp(state, PUSH_STATE_NAMES[PUSH_SUCCEEDED]) != 0) {
            code = client_fail(&client, CLIENT_FAILED, "the build's state is \"%.16s\"", state);
        }
        (void)snprintf(query, sizeof(query), "?from=%llu&index=%llu&wait=%ds",
                       (unsigned long long)client_number(build, "next"),
                       (unsigned long long)client_number(build, "index"), FOLLOW_WAIT_S);
        json_decref(build);
        CLIENT_TRY(code);
    }
    return CLIENT_OK;
}

static int show_builds(const struct cli_work *work)
{
    char target[TARGET_SIZE];
    const bool is_one = work->words.count > 1;
    CLIENT_TRY(format_target(work, is_one ? "" : "/builds", target));
    return is_one && !work->options.json
               ? follow_build(work)
               : cli_show(work, target, is_one ? NULL : "builds", print_builds);
}

static int cancel_build(const struct cli_work *work)
{
    char target[TARGET_SIZE];
    CLIENT_TRY(format_target(work, "?state=canceled", target));
    CLIENT_TRY(
        client_do(&work->client, HTTP1_METHOD_POST, bytes_of_str(target), BYTES_LITERAL("")));
    cli_report_removal(work, "Canceled build %s of %s", work->words.at[1], work->words.at[0]);
    return CLIENT_OK;
}

static int print_settings(const struct cli_work *work, const json_t *settings)
{
    return client_print_json(&work->client, settings);
}

static int show_or_replace_settings(const struct cli_work *work)
{
    BUF_LOCAL(text, 2 * (size_t)PUSH_SETTINGS_MAX);
    if (work->words.count > 0) {
        CLIENT_TRY(cli_read_value(work, work->words.at[0], &text));
        CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_PUT, BYTES_LITERAL(BUILD_SETTINGS),
                             buf_bytes(&text)));
    }
    return cli_show(work, BUILD_SETTINGS, NULL, print_settings);
}

/* clang-format off */
#define AT(field) offsetof(struct git_options, field)
static const struct flag FLAGS[] = {CLI_FLAGS_FLEET};
static const struct flag FLAGS_REMOVE[] = {CLI_FLAG_YES, CLI_FLAGS_FLEET};
static const struct flag FLAGS_CREATE[] = {
    {"host", FLAG_TEXT, "NAME", "Serve a repository without a service file at this host, and its previews below it", AT(host)},
    {"database", FLAG_TEXT, "NAME:VERSION", "Give a repository without a service file this database, such as postgres:17", AT(database)},
    {"branches", FLAG_TEXT, "BRANCH=ENV,...", "Deploy these branches to these environments (default main=production,master=production,*=pr-*)", AT(branches)},
    {"file", FLAG_TEXT, "PATH", "Use this service file of the repository (default flotilla.yaml)", AT(file)},
    {"image", FLAG_TEXT, "IMAGE", "Run the commands of \"prepare\" in this image (default: one for their language)", AT(image)},
    CLI_FLAGS_FLEET};

static const struct cli_command COMMANDS[] = {
    {"git create", "PROJECT", "Let a project accept git push, and print its address",
     "Run the command again to change a setting. An empty value restores the default.\n",
     "  flotilla git init shop --host shop.example.com\n"
     "  flotilla git init shop --branches 'main=staging,release=production,*=pr-*'\n",
     FLAGS_OF(FLAGS_CREATE), CLI_PRIVILEGED_ACTION(create_project, 1, 1)},
    {"git ls", "", "List the projects that accept git push", "", "  flotilla git ls --json\n",
     FLAGS_OF(FLAGS), CLI_ACTION(list_projects, 0, 0)},
    {"git rm", "PROJECT", "Stop accepting pushes for a project",
     "Deletes its push settings and the records of its builds. Its services keep running.\n",
     "  flotilla git rm shop\n",
     FLAGS_OF(FLAGS_REMOVE), CLI_PRIVILEGED_ACTION(remove_project, 1, 1)},
    {"git builds", "PROJECT [NUMBER]", "List a project's builds, or follow the output of one",
     "With NUMBER, exits with code 1 unless the build succeeds.\n",
     "  flotilla git builds shop\n"
     "  flotilla git builds shop 7\n",
     FLAGS_OF(FLAGS), CLI_ACTION(show_builds, 1, 2)},
    {"git cancel", "PROJECT NUMBER", "Stop a build before its deployment begins", "",
     "  flotilla git cancel shop 7\n",
     FLAGS_OF(FLAGS), CLI_PRIVILEGED_ACTION(cancel_build, 2, 2)},
    {"git settings", "[JSON|@FILE|-]", "Show or replace the mirrors, proxies and limits of all builds",
     "The settings are one JSON object, with the keys variables, files, registries, images, allow, cpu,\n"
     "memory, disk, time, push_size, parallel and cgroups. Every build can read them.\n",
     "  flotilla git settings\n"
     "  flotilla git settings @builds.json\n",
     FLAGS_OF(FLAGS), CLI_PRIVILEGED_ACTION(show_or_replace_settings, 0, 1)},
};

static const struct cli_topic TOPIC = {"deploy", CLI_ROWS(COMMANDS)};
/* clang-format on */

const struct cli_table PROJECT_GIT_CLI = {.topics = {&TOPIC},
                                          CLI_OPTIONS(git_options, .common = {0})};
