/* Finds, lists and deletes volumes, as `flotilla volume ls` and `volume rm` do. */
#include "fleet_cli/cli_volume.h"

#include "cli_common/cli_project.h"
#include "grid/grid.h"
#include "json_in/json_member.h"
#include "manifest/manifest_project.h"

#include <stdio.h>

enum {
    BACKUP_DESCRIPTION_MAX = 512,
    BACKUPS_PRINTED_MAX = 10
};

const json_t *cli_volume_find(const json_t *answer, const char *name)
{
    const json_t *lists[] = {json_object_get(answer, "volumes"),
                             json_object_get(answer, CLI_ANONYMOUS_VOLUMES)};
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        JSON_IN_FOREACH (volume, lists[i]) {
            if (cli_fleet_field_is(volume, "name", name)) {
                return volume;
            }
        }
    }
    return NULL;
}

const json_t *cli_volume_find_kept(const json_t *answer, const char *name)
{
    const json_t *newest = NULL;
    JSON_IN_FOREACH (kept, json_object_get(answer, CLI_KEPT_VOLUMES)) {
        if (cli_fleet_field_is(kept, "name", name) &&
            client_number(kept, "group") >= client_number(newest, "group")) {
            newest = kept;
        }
    }
    return newest;
}

bool cli_volume_have_common_service(const json_t *volume, const json_t *other)
{
    JSON_IN_FOREACH (a, json_object_get(volume, "services")) {
        JSON_IN_FOREACH (b, json_object_get(other, "services")) {
            if (cli_fleet_field_is(a, "name", client_text(b, "name"))) {
                return true;
            }
        }
    }
    return false;
}

bool cli_volume_are_replicas(const json_t *a, const json_t *b)
{
    return cli_fleet_field_is_truthy(a, "replica_group") &&
           cli_fleet_field_is(b, "replica_group", client_text(a, "replica_group")) &&
           strcmp(client_text(a, "project"), client_text(b, "project")) == 0 &&
           !cli_fleet_field_is(b, "replica_member", client_text(a, "replica_member"));
}

int cli_volume_find_or_fail(const struct cli_work *work, const json_t *answer, const char *name,
                            const json_t **ret_volume)
{
    *ret_volume = cli_volume_find(answer, name);
    if (*ret_volume != NULL) {
        return CLIENT_OK;
    }
    (void)client_fail(&work->client, CLIENT_FAILED, "no such volume: \"%s\"", name);
    return client_next(CLIENT_FAILED, "flotilla volume ls lists the volumes");
}

/* Returns the name of a volume of `project` with the project's label. The result lasts until the
 * command ends. */
static const char *qualify_name(const struct cli_work *work, struct bytes project, const char *name)
{
    char label[MANIFEST_NAME_MAX];
    const size_t size = MANIFEST_NAME_MAX + strlen(name) + 2;
    char *text = arena_alloc(work->call->arena, size);
    check_allocated(text != NULL);
    (void)snprintf(text, size, "%.*s-%.*s", BYTES_PRINT(manifest_project_label(project, label)),
                   BYTES_PRINT(manifest_strip_project(project, bytes_of_str(name))));
    return text;
}

const json_t *cli_volume_find_live_or_kept(const json_t *answer, const char *name)
{
    const json_t *volume = cli_volume_find(answer, name);
    return volume != NULL ? volume : cli_volume_find_kept(answer, name);
}

const char *cli_volume_owner(const json_t *answer, const char *name)
{
    return json_string_value(
        json_object_get(cli_volume_find_live_or_kept(answer, name), "project"));
}

int cli_volume_resolve(const struct cli_work *work, const json_t *answer, const char *project,
                       const char **name)
{
    if (project == NULL) {
        return CLIENT_OK;
    }
    const char *qualified = qualify_name(work, bytes_of_str(project), *name);
    if (cli_volume_find_live_or_kept(answer, qualified) != NULL ||
        !cli_fleet_field_is(cli_volume_find(answer, *name), "project", project)) {
        *name = qualified;
    }
    return cli_check_owner(work, project, "volume", *name, cli_volume_owner(answer, *name));
}

int cli_volume_resolve_arguments(const struct cli_work *work, size_t count)
{
    json_t *answer = NULL;
    CLIENT_TRY(cli_fleet_select_project(work));
    const char *project = fleet_options(work)->project;
    int code = project != NULL ? cli_fleet_get(&work->client, CLI_VOLUMES, &answer) : CLIENT_OK;
    for (size_t i = 0; i < count && code == CLIENT_OK; i++) {
        code = cli_volume_resolve(work, answer, project, &work->words.at[i]);
        const json_t *volume = cli_volume_find_live_or_kept(answer, work->words.at[i]);
        if (code == CLIENT_OK &&
            volume != NULL) { /* these commands also spare a volume without a project */
            code = cli_check_owner(work, project, "volume", work->words.at[i],
                                   client_text(volume, "project"));
        }
    }
    json_decref(answer);
    return code;
}

/* Returns the selected project's volumes in the response's list `key`, or all, in a new array. */
static json_t *select_volumes(const struct cli_work *work, const json_t *answer, const char *key)
{
    const char *project = fleet_options(work)->project;
    const json_t *all = json_object_get(answer, key);
    json_t *volumes = json_array();
    for (size_t i = 0; i < json_array_size(all); i++) {
        if (project == NULL || cli_fleet_field_is(json_array_get(all, i), "project", project)) {
            (void)json_array_append(volumes, json_array_get(all, i));
        }
    }
    return volumes;
}

json_t *cli_volume_pinned_services(const struct cli_work *work, uint64_t node)
{
    json_t *answer = cli_fleet_try_get(&work->client, CLI_VOLUMES);
    json_t *tied = json_object();
    const json_t *volumes = json_object_get(answer, "volumes");
    JSON_IN_FOREACH (volume, volumes) {
        const json_t *services = json_object_get(volume, "services");
        if (client_number(volume, "node_id") != node) {
            continue;
        }
        (void)client_fail(&work->client, CLIENT_OK, "warning: volume %s stays on %s",
                          client_text(volume, "name"), client_text(volume, "node"));
        JSON_IN_FOREACH (service, services) {
            if (json_member_is_true(service, "enabled")) {
                (void)json_object_set(tied, client_text(service, "name"), json_true());
            }
        }
    }
    json_decref(answer);
    return tied;
}

static void add_services_cell(struct grid *grid, const json_t *volume, const char *key)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    const json_t *services = json_object_get(volume, key);
    JSON_IN_FOREACH (service, services) {
        const bool is_enabled = json_member_is_true(service, "enabled");
        CHECK_OK(buf_printf(&text, "%s%s%s", text.len > 0 ? ", " : "", client_text(service, "name"),
                            is_enabled ? "" : " (stopped)"));
    }
    grid_cell(grid, "%.*s", BYTES_PRINT(text.len > 0 ? buf_bytes(&text) : BYTES_LITERAL("-")));
    buf_done(&text);
}

static const char *describe_backup(const json_t *backup, char dest[BACKUP_DESCRIPTION_MAX])
{
    char age[TEXT_DURATION_MAX];
    const bool is_skipped = cli_fleet_field_is(backup, "state", "skipped");
    if (is_skipped || json_object_get(backup, "time") == NULL) {
        return is_skipped ? "skipped" : backup != NULL ? "none" : "unknown";
    }
    if (cli_fleet_field_is(backup, "state", "node_removed")) {
        return "none (its node was removed)";
    }
    (void)snprintf(dest, BACKUP_DESCRIPTION_MAX, "%s ago on %s%s, %s",
                   cli_fleet_format_age(cli_fleet_time_field(backup, "time"), age),
                   client_text(backup, "where"),
                   cli_fleet_field_is(backup, "state", "same_node") ? " (no second copy)" : "",
                   json_member_is_true(backup, "consistent") ? "consistent"
                                                             : "may be inconsistent");
    text_hide_controls((uint8_t *)dest, strlen(dest));
    return dest;
}

void cli_volume_backup_cell(struct grid *grid, const json_t *volume, const char *key)
{
    char text[BACKUP_DESCRIPTION_MAX];
    grid_cell(grid, "%s", describe_backup(json_object_get(volume, key), text));
}

void cli_volume_print_backups(const struct client *client)
{
    char text[BACKUP_DESCRIPTION_MAX];
    json_t *answer = cli_fleet_try_get(client, CLI_VOLUMES "?stale");
    const json_t *volumes = json_object_get(answer, "volumes");
    for (size_t i = 0; i < min_u64(json_array_size(volumes), BACKUPS_PRINTED_MAX); i++) {
        const json_t *volume = json_array_get(volumes, i);
        (void)printf("%sLast backup of volume %s: %s\n", i == 0 ? "\n" : "",
                     client_text(volume, "name"),
                     describe_backup(json_object_get(volume, "backup"), text));
    }
    if (json_array_size(volumes) > BACKUPS_PRINTED_MAX) {
        (void)printf("flotilla backups status shows all %zu volumes.\n", json_array_size(volumes));
    }
    json_decref(answer);
}

static int print_volumes(const struct cli_work *work, const json_t *volumes)
{
    static const struct cli_column COLUMNS[] = {
        {"VOLUME", "name", cli_field_cell},
        {"NODE", "node", cli_field_cell},
        {"STATE", "state", cli_field_cell},
        {"SERVICES", "services", add_services_cell},
        {"DIRECTORY", "directory", cli_field_cell},
        {"LAST BACKUP", "backup", cli_volume_backup_cell},
    };
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), volumes);
}

int cli_volume_list(const struct cli_work *work)
{
    static const struct cli_column ANONYMOUS[] = {
        {"ANONYMOUS VOLUME", "name", cli_field_cell},
        {"NODE", "node", cli_field_cell},
        {"STATE", "state", cli_field_cell},
        {"INSTANCE", "instance", cli_field_cell},
        {"PATH", "path", cli_field_cell},
        {"EXPIRES", "expires", cli_field_cell},
        {"LAST BACKUP", "backup", cli_volume_backup_cell},
    };
    static const struct cli_column KEPT[] = {
        {"KEPT DATA OF", "name", cli_field_cell},   {"NODE", "node", cli_field_cell},
        {"REPLACED", "made", cli_field_cell},       {"EXPIRES", "expires", cli_field_cell},
        {"DIRECTORY", "directory", cli_field_cell},
    };
    const char *target = work->options.stale ? CLI_VOLUMES "?stale" : CLI_VOLUMES;
    json_t *answer = NULL;
    CLIENT_TRY(cli_fleet_select_project(work));
    CLIENT_TRY(client_json(&work->client, bytes_of_str(target), &answer));
    json_t *named = select_volumes(work, answer, "volumes");
    json_t *anonymous = select_volumes(work, answer, CLI_ANONYMOUS_VOLUMES);
    int code =
        work->options.json ? client_print_json(&work->client, named) : print_volumes(work, named);
    if (code == CLIENT_OK && !work->options.json && json_array_size(anonymous) > 0) {
        (void)putchar('\n');
        code = cli_print_columns(work, ANONYMOUS, COUNT_OF(ANONYMOUS), anonymous);
    }
    json_t *kept = select_volumes(work, answer, CLI_KEPT_VOLUMES);
    if (code == CLIENT_OK && !work->options.json && json_array_size(kept) > 0) {
        (void)putchar('\n');
        code = cli_print_columns(work, KEPT, COUNT_OF(KEPT), kept);
    }
    json_decref(kept);
    json_decref(named);
    json_decref(anonymous);
    json_decref(answer);
    return code;
}

static int delete_volume(const struct cli_work *work, const json_t *volume, const char *query)
{
    char target[CLIENT_TARGET_MAX];
    const char *name = client_text(volume, "name");
    const char *node = client_text(volume, "node");
    const char *service = client_text(volume, "service"); /* only of an anonymous volume */
    char prefix[CLI_FLEET_PATH_MAX];
    (void)snprintf(prefix, sizeof(prefix), CLI_VOLUMES "/%s%s", service,
                   service[0] != '\0' ? "/" : "");
    CLIENT_TRY(cli_target(work, prefix, name, query, target));
    CLIENT_TRY(
        client_do(&work->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
    if (cli_fleet_field_is(volume, "state", "node_removed")) {
        cli_report_removal(work, "Removed volume %s; its directory %s stays on the removed node",
                           name, client_text(volume, "directory"));
    } else if (strcmp(query, "?keep") == 0) {
        cli_report_removal(work,
                           "Removed volume %s. %s keeps its data for 7 days, space permitting: "
                           "flotilla backups undo %s brings it back, and --purge deletes it now",
                           name, node, name);
    } else {
        cli_report_removal(work, "Removed volume %s; %s deletes its data", name, node);
    }
    return CLIENT_OK;
}

int cli_volume_remove(const struct cli_work *work)
{
    json_t *answer = NULL;
    const bool purges = fleet_options(work)->purge;
    CLIENT_TRY(cli_volume_resolve_arguments(work, 1));
    CLIENT_TRY(cli_fleet_get(&work->client, CLI_VOLUMES, &answer));
    const char *name = work->words.at[0];
    const json_t *volume =
        purges && cli_volume_find(answer, name) == NULL ? cli_volume_find_kept(answer, name) : NULL;
    int code = volume != NULL ? CLIENT_OK : cli_volume_find_or_fail(work, answer, name, &volume);
    if (code == CLIENT_OK) {
        code = cli_confirm(work, "Delete volume %s and all its data on %s?", name,
                           client_text(volume, "node"));
    }
    const bool keeps = !purges && json_object_get(answer, CLI_KEPT_VOLUMES) != NULL &&
                       json_object_get(volume, "path") == NULL &&
                       client_text(volume, "directory")[0] != '\0';
    code = code == CLIENT_OK ? delete_volume(work, volume,
                                             keeps    ? "?keep"
                                             : purges ? "?purge"
                                                      : "")
                             : code;
    json_decref(answer);
    return code;
}

bool cli_volume_project_has_anonymous(const struct cli_work *work)
{
    json_t *answer = cli_fleet_try_get(&work->client, CLI_VOLUMES);
    json_t *volumes = select_volumes(work, answer, CLI_ANONYMOUS_VOLUMES);
    const bool found = json_array_size(volumes) > 0;
    json_decref(volumes);
    json_decref(answer);
    return found;
}

int cli_volume_remove_all(const struct cli_work *work, const char *key)
{
    json_t *answer = NULL;
    CHECK(fleet_options(work)->project != NULL);
    int code = cli_fleet_get(&work->client, CLI_VOLUMES, &answer);
    json_t *volumes = select_volumes(work, answer, key);
    JSON_IN_FOREACH (volume, volumes) {
        /* One request deletes all kept data of a name. */
        const bool is_repeated =
            strcmp(key, CLI_KEPT_VOLUMES) == 0 &&
            volume != cli_volume_find_kept(answer, client_text(volume, "name"));
        code = code == CLIENT_OK && !is_repeated ? delete_volume(work, volume, "?purge") : code;
    }
    json_decref(volumes);
    json_decref(answer);
    return code;
}
