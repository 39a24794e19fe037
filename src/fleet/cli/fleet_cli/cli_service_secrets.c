/* Implements `flotilla secret set`, `list` and `remove`, which manage the secrets of deployed
 * services. */
#include "cli_common/cli_project.h"
#include "file/file.h"
#include "file/password_prompt.h"
#include "fleet_cli/fleet_cli.h"
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "manifest/manifest_project.h"
#include "secret_store/secret_store.h"

#include <stdio.h>
#include <unistd.h>

enum {
    PATH_TEXT_MAX = SECRET_STORE_PATH_MAX + 2 /* a truncated path is still too long */
};

/* Reads the secret's value from a file, a terminal prompt or standard input. If standard input is a
 * single line, its line ending is removed, as a shell would do. */
static int read_secret_value(const struct cli_work *work, struct buf *value)
{
    const char *file = fleet_options(work)->file;
    struct err_note note = {{0}};
    enum err err = ERR_OK;
    if (file != NULL) {
        err = file_read(file, value, &note);
    } else if (isatty(STDIN_FILENO) == 1) {
        err = typed_read("Value: ", value);
    } else {
        err = file_read_fd(STDIN_FILENO, value, &note);
        if (value->len > 0 && bytes_find(buf_bytes(value), '\n') == value->len - 1) {
            value->len -= value->len > 1 && value->data[value->len - 2] == '\r' ? 2 : 1;
        }
    }
    if (err == ERR_FULL || err == ERR_TOO_LARGE) {
        (void)err_note_set(&note, err, "the value exceeds the limit of %d bytes for a secret",
                           SECRET_STORE_VALUE_MAX);
    }
    if (err != ERR_OK) {
        return client_fail(&work->client, CLIENT_FAILED, "%s: %s",
                           file != NULL ? file : "standard input",
                           note.text[0] != '\0' ? note.text : err_text(err));
    }
    return CLIENT_OK;
}

static int print_secret_set_result(const struct cli_work *work, const json_t *answer)
{
    const json_t *services = json_object_get(answer, "services");
    int code = work->options.json ? client_print_json(&work->client, answer) : CLIENT_OK;
    cli_fleet_print(work, "%s: version %u%s", client_text(answer, "path"),
                    cli_fleet_uint_field(answer, "version"),
                    json_is_true(json_object_get(answer, "changed")) ? ""
                                                                     : " already has this value");
    JSON_IN_FOREACH (row, services) {
        const char *name = client_text(row, "service");
        if (cli_fleet_uint_field(row, "release") > 0) {
            cli_fleet_print(
                work, "%s: rolling out release %u with the new value; see flotilla releases %s",
                name, cli_fleet_uint_field(row, "release"), name);
        } else {
            code = client_fail(&work->client, CLIENT_FAILED,
                               "cannot redeploy %s with the new value: %s", name,
                               client_text(row, "error"));
        }
    }
    return code;
}

static int select_project(const struct cli_work *work)
{
    CLIENT_TRY(cli_fleet_select_project(work));
    const char *project = fleet_options(work)->project;
    const char *fault =
        project != NULL ? manifest_validate_project_name(bytes_of_str(project)) : NULL;
    return fault != NULL ? cli_usage(work->call, "--project: %s", fault) : CLIENT_OK;
}

static bool is_in_folder(const char *path, struct bytes folder)
{
    return bytes_has_prefix(bytes_of_str(path), folder) && path[folder.len] == '/';
}

/* Writes the path of the secret that the first argument names. */
static int resolve_secret_path(const struct cli_work *work, char path[PATH_TEXT_MAX])
{
    CLIENT_TRY(select_project(work));
    const struct cli_scope scope = {fleet_options(work)->project, fleet_options(work)->env};
    (void)snprintf(path, PATH_TEXT_MAX, "%s", cli_resolve_secret(work, scope, work->words.at[0]));
    return secret_store_path_is_valid(bytes_of_str(path))
               ? CLIENT_OK
               : cli_usage(work->call, SECRET_STORE_PATH_RULE);
}

/* Fetches the secrets of the selected project, or all. The caller owns the array. */
static int fetch_secrets(const struct cli_work *work, json_t **ret_secrets)
{
    char text[MANIFEST_NAME_MAX];
    const char *project = fleet_options(work)->project;
    json_t *answer = NULL;
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL(CLI_FLEET_SECRETS), &answer));
    const json_t *all = json_object_get(answer, "secrets");
    *ret_secrets = json_array();
    for (size_t i = 0; i < json_array_size(all); i++) {
        if (project == NULL || is_in_folder(client_text(json_array_get(all, i), "path"),
                                            manifest_project_label(bytes_of_str(project), text))) {
            (void)json_array_append(*ret_secrets, json_array_get(all, i));
        }
    }
    json_decref(answer);
    return CLIENT_OK;
}

int cli_secret_set(const struct cli_work *work)
{
    char target[CLIENT_TARGET_MAX];
    struct buf value;
    json_t *answer = NULL;
    char path[PATH_TEXT_MAX];
    CLIENT_TRY(resolve_secret_path(work, path));
    CLIENT_TRY(cli_target(work, CLI_FLEET_SECRETS "/", path, "", target));
    buf_init(&value, SECRET_STORE_VALUE_MAX);
    int code = read_secret_value(work, &value);
    if (code == CLIENT_OK) {
        code = client_ask_json(&work->client, HTTP1_METHOD_PUT, bytes_of_str(target),
                               buf_bytes(&value), &answer);
    }
    if (code == CLIENT_OK) {
        code = print_secret_set_result(work, answer);
    }
    json_decref(answer);
    buf_done(&value);
    return code;
}

static int delete_secret(const struct cli_work *work, const char *path)
{
    char target[CLIENT_TARGET_MAX];
    CLIENT_TRY(cli_target(work, CLI_FLEET_SECRETS "/", path, "", target));
    CLIENT_TRY(
        client_do(&work->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
    cli_report_removal(work, "Removed secret %s and all its versions", path);
    return CLIENT_OK;
}

int cli_secret_remove(const struct cli_work *work)
{
    char path[PATH_TEXT_MAX];
    CLIENT_TRY(resolve_secret_path(work, path));
    CLIENT_TRY(cli_confirm(work, "Remove secret %s and all its versions?", path));
    return delete_secret(work, path);
}

int cli_secret_remove_all(const struct cli_work *work)
{
    json_t *secrets = NULL;
    int code = fetch_secrets(work, &secrets);
    JSON_IN_FOREACH (secret, secrets) {
        code = code == CLIENT_OK ? delete_secret(work, client_text(secret, "path")) : code;
    }
    json_decref(secrets);
    return code;
}

static void add_secret_rows(struct grid *grid, const json_t *secret)
{
    const json_t *versions = json_object_get(secret, "versions");
    for (size_t i = json_array_size(versions); i > 0; i--) {
        const json_t *version = json_array_get(versions, i - 1);
        grid_cell(grid, "%s", client_text(secret, "path"));
        grid_cell(grid, "%u", cli_fleet_uint_field(version, "version"));
        grid_cell(grid, "%s", client_text(version, "made"));
        grid_cell(grid, "%s", client_text(version, "who"));
        grid_cell(grid, "%s", client_text(version, "fault"));
    }
}

static int print_secrets(const struct cli_work *work, const json_t *secrets)
{
    static const char *const HEADINGS[] = {"SECRET", "VERSION", "CREATED", "BY", "ERROR"};
    struct grid grid;
    grid_init(&grid, COUNT_OF(HEADINGS), HEADINGS);
    for (size_t i = 0; i < json_array_size(secrets); i++) {
        add_secret_rows(&grid, json_array_get(secrets, i));
    }
    return cli_print_grid(work, &grid);
}

int cli_secret_list(const struct cli_work *work)
{
    json_t *secrets = NULL;
    CLIENT_TRY(select_project(work));
    CLIENT_TRY(fetch_secrets(work, &secrets));
    const int code = work->options.json ? client_print_json(&work->client, secrets)
                                        : print_secrets(work, secrets);
    json_decref(secrets);
    return code;
}
