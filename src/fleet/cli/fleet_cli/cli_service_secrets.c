/* Implements `flotilla secret set`, `list` and `remove`, which manage the secrets of deployed
 * services. */
#include "file/file.h"
#include "file/password_prompt.h"
#include "fleet_cli/fleet_cli.h"
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "secret_store/secret_store.h"

#include <stdio.h>
#include <unistd.h>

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

/* Builds the request target for the secret that the first argument names. */
static int build_secret_url_path(const struct cli_work *work, char *target)
{
    return secret_store_path_is_valid(bytes_of_str(work->words.at[0]))
               ? cli_target(work, CLI_FLEET_SECRETS "/", work->words.at[0], "", target)
               : cli_usage(work->call, SECRET_STORE_PATH_RULE);
}

int cli_secret_set(const struct cli_work *work)
{
    char target[CLIENT_TARGET_MAX];
    struct buf value;
    json_t *answer = NULL;
    CLIENT_TRY(build_secret_url_path(work, target));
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

int cli_secret_remove(const struct cli_work *work)
{
    char target[CLIENT_TARGET_MAX];
    const char *path = work->words.at[0];
    CLIENT_TRY(build_secret_url_path(work, target));
    CLIENT_TRY(cli_confirm(work, "Remove secret %s and all its versions?", path));
    CLIENT_TRY(
        client_do(&work->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
    cli_report_removal(work, "Removed secret %s and all its versions", path);
    return CLIENT_OK;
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
    return cli_show(work, CLI_FLEET_SECRETS, "secrets", print_secrets);
}
