/* flotilla settings: the replicated settings. */
#include "cluster_cli/cluster_cli.h"
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "setting/setting_create.h"
#include "json/json_out.h"

enum {
    BODY_MAX = 6 * SETTING_VALUE_MAX + 64
};

static const char TARGET[] = "/v1/flotilla/settings";

/* A setting is a number or a text. */
static void value_cell(struct grid *grid, const json_t *row, const char *key)
{
    if (json_is_string(json_object_get(row, key))) {
        grid_cell(grid, "%s", client_text(row, key));
    } else {
        grid_cell(grid, "%llu", (unsigned long long)client_number(row, key));
    }
}

int cli_settings_ls(const struct cli_call *call)
{
    static const char *const HEADINGS[] = {"SETTING", "VALUE", "DEFAULT", "DESCRIPTION"};
    struct cli_work work;
    json_t *table = NULL;
    int code = cli_begin(call, 0, 0, &work);
    if (work.ended) {
        return code;
    }
    code = client_json(&work.client, bytes_of_str(TARGET), &table);
    const json_t *rows = json_object_get(table, "settings");
    if (code == CLIENT_OK && work.options.json) {
        code = client_print_json(&work.client, rows);
    } else if (code == CLIENT_OK) {
        struct grid grid;
        grid_init(&grid, 4, HEADINGS);
        for (size_t i = 0; i < json_array_size(rows); i++) {
            const json_t *row = json_array_get(rows, i);
            grid_cell(&grid, "%s", client_text(row, "name"));
            value_cell(&grid, row, "value");
            value_cell(&grid, row, "default");
            grid_cell(&grid, "%s", client_text(row, "help"));
        }
        code = cli_print_grid(&work, &grid);
    }
    json_decref(table);
    return code;
}

/* Returns the value of the named setting if it is a number of replicas and can be read, or 0. */
static uint64_t read_replica_count(const struct cli_work *work)
{
    const char *name = work->words.at[0];
    json_t *table = NULL;
    struct http_reply reply = {.status = 0};
    struct err_note note = {{0}};
    uint64_t count = 0;
    if (strcmp(name, setting_info(SETTING_GROUP_REPLICAS)->name) != 0 &&
        strcmp(name, setting_info(SETTING_QUEUE_MIN_REPLICAS)->name) != 0) {
        return 0;
    }
    if (client_try(&work->client, HTTP1_METHOD_GET, bytes_of_str(TARGET), bytes_of(NULL, 0), &reply,
                   &note) == ERR_OK &&
        client_parse(buf_bytes(&reply.body), &table) == ERR_OK) {
        JSON_IN_FOREACH (row, json_object_get(table, "settings")) {
            count =
                strcmp(client_text(row, "name"), name) == 0 ? client_number(row, "value") : count;
        }
    }
    json_decref(table);
    http_reply_done(&reply);
    return count;
}

static int change(const struct cli_call *call, enum http1_method method, size_t words)
{
    struct cli_work work;
    char target[CLIENT_TARGET_MAX];
    struct buf body;
    int code = cli_begin(call, words, words, &work);
    if (work.ended) {
        return code;
    }
    code = cli_target(&work, "/v1/flotilla/settings/", work.words.at[0], "", target);
    if (code != CLIENT_OK) {
        return code;
    }
    if (method == HTTP1_METHOD_DELETE &&
        bytes_eq_str(bytes_of_str(work.words.at[0]), CLUSTER_CA_SETTING)) {
        CLIENT_TRY(cli_confirm(
            &work,
            "Replace the cluster's CA, and disconnect every context and client that trusts it?"));
    }
    buf_init(&body, BODY_MAX);
    if (words > 1) {
        struct json_out out;
        json_out_init(&out, &body, false);
        json_out_object(&out);
        json_out_field_str(&out, "value", work.words.at[1]);
        json_out_object_end(&out);
    }
    const uint64_t before = read_replica_count(&work);
    code = client_do(&work.client, method, bytes_of_str(target), buf_bytes(&body));
    const uint64_t after = read_replica_count(&work);
    if (after > 0 && after < before) {
        (void)client_fail(
            &work.client, CLIENT_OK,
            "warning: %s drops from %llu to %llu, so data survives fewer node failures",
            work.words.at[0], (unsigned long long)before, (unsigned long long)after);
    }
    buf_done(&body);
    return code;
}

int cli_settings_set(const struct cli_call *call)
{
    return change(call, HTTP1_METHOD_PUT, 2);
}

int cli_settings_reset(const struct cli_call *call)
{
    return change(call, HTTP1_METHOD_DELETE, 1);
}
