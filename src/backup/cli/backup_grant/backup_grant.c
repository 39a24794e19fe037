/* Checks what a verb does against its grant. See backup_grant.h. */
#include "backup_grant/backup_grant.h"

#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"

#include <stdlib.h>

static const char *const LISTS[] = {"volumes", CLI_KEPT_VOLUMES};

bool backup_grant_is_active(void)
{
    return getenv(BACKUP_GRANT_VARIABLE) != NULL;
}

static bool has_item(struct bytes prefix, const char *name)
{
    const char *grant = getenv(BACKUP_GRANT_VARIABLE);
    struct bytes items = bytes_of_str(grant != NULL ? grant : "");
    for (struct bytes item; text_next_item(&items, &item);) {
        if (bytes_has_prefix(item, prefix) && bytes_eq_str(bytes_from(item, prefix.len), name)) {
            return true;
        }
    }
    return grant == NULL;
}

bool backup_grant_has_volume(const char *name)
{
    return has_item(BYTES_LITERAL("volume:"), name);
}

static int deny(const struct offsite_command_context *o, const char *kind, const char *name)
{
    return client_fail(o->client, CLIENT_FAILED,
                       "Permission denied: the token does not control the %s %s, or that %s does "
                       "not exist",
                       kind, name, kind);
}

static bool is_used_by(const json_t *volume, const char *service)
{
    JSON_IN_FOREACH (user, json_object_get(volume, "services")) {
        if (cli_fleet_field_is(user, "name", service)) {
            return true;
        }
    }
    return false;
}

/* ---- the project ----------------------------------------------------------------------------- */

static bool is_used_by_granted_service(const json_t *volume)
{
    JSON_IN_FOREACH (user, json_object_get(volume, "services")) {
        if (has_item(BYTES_LITERAL("service:"), client_text(user, "name"))) {
            return true;
        }
    }
    return false;
}

/* A borrowed volume stays, so that the restore of its service does not silently leave it out. */
static void hide_volumes(const struct offsite_command_context *o, json_t *listing)
{
    for (size_t i = 0; i < COUNT_OF(LISTS); i++) {
        json_t *volumes = json_object_get(listing, LISTS[i]);
        for (size_t k = json_array_size(volumes); k > 0; k--) {
            const json_t *volume = json_array_get(volumes, k - 1);
            if (json_object_get(o->work->call->view->visible_projects,
                                client_text(volume, "project")) == NULL &&
                !is_used_by_granted_service(volume)) {
                (void)json_array_remove(volumes, k - 1);
            }
        }
    }
}

int backup_grant_hide_other_projects(struct offsite_command_context *o)
{
    json_t *listing = NULL;
    if (!backup_grant_is_active()) {
        return CLIENT_OK;
    }
    json_t *projects = offsite_keep_json_until_exit(o, json_object());
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &listing));
    for (size_t i = 0; i < COUNT_OF(LISTS); i++) {
        JSON_IN_FOREACH (volume, json_object_get(listing, LISTS[i])) {
            if (backup_grant_has_volume(client_text(volume, "name"))) {
                (void)json_object_set(projects, client_text(volume, "project"), json_true());
            }
        }
    }
    o->work->call->view->visible_projects = projects;
    o->filter_volumes = hide_volumes;
    return CLIENT_OK;
}

/* A bare name of a project's service does not count, because several projects may have it. */
static bool is_named_by(const json_t *volume, const char *argument)
{
    const char *project = client_text(volume, "project");
    return cli_fleet_field_is(volume, "name", argument) ||
           (argument[0] == '/' && is_used_by(volume, argument + 1)) ||
           (project[0] != '\0' ? bytes_eq_str(bytes_of(argument, strcspn(argument, "/")), project)
                               : is_used_by(volume, argument));
}

int backup_grant_select_project(const struct offsite_command_context *o, const json_t *listing,
                                const char **project)
{
    const char *only = NULL;
    bool has_several = false;
    if (!backup_grant_is_active() || (*project == NULL && o->arg_count == 0)) {
        return CLIENT_OK;
    }
    for (size_t i = 0; i < COUNT_OF(LISTS); i++) {
        JSON_IN_FOREACH (volume, json_object_get(listing, LISTS[i])) {
            const char *owner = client_text(volume, "project");
            if (!backup_grant_has_volume(client_text(volume, "name"))) {
                continue;
            }
            if (*project != NULL ? strcmp(*project, owner) == 0 : is_named_by(volume, o->args[0])) {
                *project = owner[0] != '\0' ? owner : NULL;
                return CLIENT_OK;
            }
            has_several = has_several || (only != NULL && strcmp(only, owner) != 0);
            only = owner;
        }
    }
    if (*project != NULL || only == NULL) {
        return client_fail(
            o->client, CLIENT_FAILED, "Permission denied: the token controls no volume%s%s",
            *project != NULL ? " of the project " : "", *project != NULL ? *project : "");
    }
    *project = only[0] != '\0' ? only : NULL;
    return has_several ? cli_usage(o->work->call,
                                   "the token controls the volumes of several projects: name one "
                                   "with --project, or write PROJECT/SERVICE")
                       : CLIENT_OK;
}

/* ---- volumes, services and parts ------------------------------------------------------------- */

int backup_grant_check_volume(const struct offsite_command_context *o, const char *name)
{
    return backup_grant_has_volume(name) ? CLIENT_OK : deny(o, "volume", name);
}

int backup_grant_check_service(const struct offsite_command_context *o, const json_t *listing,
                               const char *name)
{
    bool uses_volume = !backup_grant_is_active();
    for (size_t i = 0; i < COUNT_OF(LISTS); i++) {
        JSON_IN_FOREACH (volume, json_object_get(listing, LISTS[i])) {
            uses_volume = uses_volume || (is_used_by(volume, name) &&
                                          backup_grant_has_volume(client_text(volume, "name")));
        }
    }
    return uses_volume && has_item(BYTES_LITERAL("service:"), name) ? CLIENT_OK
                                                                    : deny(o, "service", name);
}

/* Clusters that share a repository may have projects with the same name. */
static bool is_backup_of_this_cluster(struct offsite_command_context *o, const char *id)
{
    json_t *status = NULL;
    json_t *backups = NULL;
    if (offsite_is_cluster_location(o)) {
        return true;
    }
    (void)offsite_api_get_json(o, OFFSITE_STATUS, &status);
    (void)offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups);
    JSON_IN_FOREACH (backup, status != NULL ? backups : NULL) {
        if (strncmp(client_text(backup, "id"), id, OFFSITE_ID_LEN) == 0) {
            return offsite_belongs_to(backup, client_text(status, "cluster_id"));
        }
    }
    return false;
}

static bool is_own_part(struct offsite_command_context *o, const json_t *volume, const json_t *part,
                        const char *id)
{
    if (json_object_get(part, "replay") != NULL) { /* the archive has no owner, but only times */
        return cli_fleet_time_field(part, "time") >= cli_fleet_time_field(volume, "made");
    }
    return cli_fleet_field_is(part, "made", client_text(volume, "made")) ||
           (cli_fleet_field_is_truthy(volume, "project") &&
            cli_fleet_field_is(part, "project", client_text(volume, "project")) &&
            is_backup_of_this_cluster(o, id));
}

int backup_grant_check_part(struct offsite_command_context *o, const json_t *volume,
                            const json_t *part, const char *id)
{
    if (!backup_grant_is_active() || part == NULL ||
        (volume != NULL && is_own_part(o, volume, part, id))) {
        return CLIENT_OK;
    }
    return client_fail(o->client, CLIENT_FAILED,
                       "Permission denied: that backup is of an earlier volume named %s, which may "
                       "have had another owner; using it requires acl:write",
                       client_text(volume, "name"));
}

/* ---- taking a backup ------------------------------------------------------------------------- */

static void add_to_partial_backup(struct offsite_command_context *o,
                                  struct offsite_partial *partial, const json_t *volume)
{
    const char *project = offsite_sprintf(o, "(%s)", client_text(volume, "project"));
    (void)json_object_set(partial->volumes, client_text(volume, "name"), json_true());
    if (strstr(partial->owner, project) == NULL) {
        partial->owner = offsite_sprintf(o, "%s%s", partial->owner, project);
    }
    JSON_IN_FOREACH (user, json_object_get(volume, "services")) {
        if (has_item(BYTES_LITERAL("service:"), client_text(user, "name"))) {
            (void)json_object_set(partial->services, client_text(user, "name"), json_true());
        }
    }
}

int backup_grant_back_up(struct offsite_command_context *o)
{
    struct offsite_partial partial = {"", offsite_keep_json_until_exit(o, json_object()),
                                      offsite_keep_json_until_exit(o, json_object())};
    struct offsite_command_context confined = *o;
    json_t *listing = NULL;
    /* Without a schedule, no backup would ever expire. */
    if (!cli_fleet_field_is_truthy(o->repository, "schedule")) {
        return client_next(client_fail(o->client, CLIENT_FAILED, "no backups are scheduled"),
                           "an administrator must run flotilla backups schedule");
    }
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &listing));
    JSON_IN_FOREACH (volume, json_object_get(listing, "volumes")) {
        if (backup_grant_has_volume(client_text(volume, "name"))) {
            add_to_partial_backup(o, &partial, volume);
        }
    }
    if (json_object_size(partial.volumes) == 0) {
        return client_fail(o->client, CLIENT_FAILED, "the token controls no volume to back up");
    }
    confined.partial = &partial;
    confined.volume_names = partial.volumes;
    return offsite_back_up_to_location(&confined);
}
