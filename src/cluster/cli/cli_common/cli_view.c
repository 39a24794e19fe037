/* What commands that show tables and nodes have in common. */
#include "cli_common/cli_common.h"
#include "grid/grid.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int cli_print_grid(const struct cli_work *work, struct grid *grid)
{
    struct buf text;
    buf_init(&text, GRID_BYTES_MAX);
    int code = grid_print(grid, &text) == ERR_OK
                   ? client_print(&work->client, buf_bytes(&text))
                   : client_fail(&work->client, CLIENT_FAILED, "the table is too large to print");
    buf_done(&text);
    grid_done(grid);
    return code;
}

void cli_field_cell(struct grid *grid, const json_t *object, const char *key)
{
    const json_t *field = json_object_get(object, key);
    if (json_is_integer(field)) {
        grid_cell(grid, "%llu", (unsigned long long)json_integer_value(field));
    } else {
        grid_cell(grid, "%s", json_string_length(field) > 0 ? json_string_value(field) : "-");
    }
}

void cli_name_cell(struct grid *grid, const json_t *member)
{
    const char *name = client_text(member, "name");
    if (name[0] != '\0') {
        grid_cell(grid, "%s", name);
    } else {
        grid_cell(grid, "(%llu)", (unsigned long long)client_number(member, "id"));
    }
}

static bool runs_other_binary(const json_t *member, const json_t *other)
{
    return client_text(other, "version")[0] != '\0' &&
           strcmp(client_text(other, "state"), "left") != 0 &&
           (strcmp(client_text(member, "version"), client_text(other, "version")) != 0 ||
            strcmp(client_text(member, "commit"), client_text(other, "commit")) != 0);
}

void cli_version_cell(struct grid *grid, const json_t *member, const json_t *members)
{
    const char *commit = client_text(member, "commit");
    for (size_t i = 0; commit[0] != '\0' && i < json_array_size(members); i++) {
        if (runs_other_binary(member, json_array_get(members, i))) {
            grid_cell(grid, "%s+%s", client_text(member, "version"), commit);
            return;
        }
    }
    cli_field_cell(grid, member, "version");
}

void cli_state_cell(struct grid *grid, const json_t *member, bool led, bool answers)
{
    const char *state = client_text(member, "state");
    bool left = strcmp(state, "left") == 0;
    bool old = !led && !left && strcmp(state, "unknown") != 0;
    if (!led && answers && !left) {
        grid_cell(grid, "alive");
    } else {
        grid_cell(grid, "%s%s", strcmp(state, "unseen") == 0 ? "unreachable" : state,
                  old ? "?" : "");
    }
}

enum err cli_add_refused(const json_t *status, struct buf *to)
{
    const json_t *members = json_object_get(status, "members");
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(members) && err == ERR_OK; i++) {
        const json_t *member = json_array_get(members, i);
        const char *why = client_text(member, "refused");
        /* Somebody else may have come with the id of one who is connected, and be gone by now. */
        bool connected = json_is_true(json_object_get(member, "connected"));
        if (why[0] != '\0') {
            err = buf_printf(
                to, "%s %s node %llu: %s\n", client_text(json_object_get(status, "node"), "name"),
                connected ? "rejected a second connection from" : "has no connection to",
                (unsigned long long)client_number(member, "id"), why);
        }
    }
    return err;
}

const json_t *cli_row(const json_t *rows, const char *key, uint64_t number)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (client_number(row, key) == number) {
            return row;
        }
    }
    return NULL;
}

bool cli_was_removed(const json_t *status)
{
    uint64_t self = client_number(json_object_get(status, "node"), "id");
    const json_t *row = cli_row(json_object_get(status, "members"), "id", self);
    return strcmp(client_text(row, "state"), "left") == 0;
}

/* Before there is a cluster every founder is needed: each disk gets its place in it. */
static int not_begun(const struct cli_work *work, const json_t *status)
{
    uint64_t self = client_number(json_object_get(status, "node"), "id");
    const json_t *members = json_object_get(status, "members");
    struct buf missing;
    buf_init(&missing, GRID_BYTES_MAX);
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(members) && err == ERR_OK; i++) {
        const json_t *row = json_array_get(members, i);
        if (client_number(row, "id") != self && !json_is_true(json_object_get(row, "connected"))) {
            err = buf_printf(&missing, "%snode %llu at %s", missing.len > 0 ? ", " : "",
                             (unsigned long long)client_number(row, "id"),
                             client_text(row, "peer_address"));
        }
    }
    int code =
        client_fail(&work->client, CLIENT_FAILED,
                    "the cluster cannot bootstrap until all initial nodes are running%s%.*s",
                    missing.len > 0 ? "; waiting for " : "", BYTES_PRINT(buf_bytes(&missing)));
    buf_done(&missing);
    return client_next(code, "start flotilla server on each node; if a node is already running, "
                             "check its log for connection errors");
}

int cli_no_leader(const struct cli_work *work, const json_t *status)
{
    const char *cluster = client_text(status, "cluster_id");
    if (cluster[0] != '\0' && strtoull(cluster, NULL, 16) == 0) {
        return not_begun(work, status);
    }
    const bool removed = cli_was_removed(status);
    (void)client_fail(&work->client, CLIENT_FAILED, "no leader: %s",
                      removed ? "this node was removed from the cluster"
                              : "writes are unavailable until a quorum of voters is reachable");
    return client_next(CLIENT_FAILED, "%s",
                       removed ? "connect to another node with --addr HOST:PORT"
                               : "start the nodes that are down. If quorum is lost permanently, "
                                 "see flotilla help recover");
}

int cli_show(const struct cli_work *work, const char *target, const char *key,
             int (*print)(const struct cli_work *work, const json_t *rows))
{
    json_t *answer = NULL;
    int code = client_json(&work->client, bytes_of_str(target), &answer);
    if (code != CLIENT_OK) {
        return code;
    }
    const json_t *rows = key != NULL ? json_object_get(answer, key) : answer;
    code = work->options.json ? client_print_json(&work->client, rows) : print(work, rows);
    json_decref(answer);
    return code;
}
