/* Checks what a verb does against its grant. See backup_grant.h. */
#include "backup_grant/backup_grant.h"

#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "loop/loop.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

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

/* The output of a backup names all volumes, and has the errors of other projects' commands. */
static int back_up_silently(struct offsite_command_context *o)
{
    const int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    const int output = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    const int errors = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    const bool is_silent = output >= 0 && errors >= 0 && fflush(stdout) == 0 &&
                           dup2(null, STDOUT_FILENO) >= 0 && dup2(null, STDERR_FILENO) >= 0;
    const int cause = errno;
    if (is_silent) {
        (void)offsite_back_up_to_location(o); /* the records of the volumes have the result */
        (void)fflush(stdout);
    }
    (void)dup2(output, STDOUT_FILENO);
    (void)dup2(errors, STDERR_FILENO);
    (void)close(null);
    (void)close(output);
    (void)close(errors);
    return is_silent ? CLIENT_OK
                     : client_fail(o->client, CLIENT_FAILED, "cannot redirect the output: %s",
                                   strerrordesc_np(cause));
}

/* Returns false if the volume should have got a new copy, and has not. */
static bool report_volume(const json_t *volume, uint64_t started_ms)
{
    const char *name = client_text(volume, "name");
    const json_t *backup = json_object_get(volume, "backup");
    if (cli_fleet_field_is(backup, "state", "skipped")) {
        offsite_print("volume %s: left out because of backup.skip or preview", name);
    } else if (cli_fleet_time_field(backup, "time") >= started_ms) {
        offsite_print("volume %s: stored in backup %s%s", name, client_text(backup, "id"),
                      offsite_consistency_warning(backup));
    } else if (cli_fleet_field_is(volume, "state", "creating")) {
        offsite_print("volume %s: left out because it has no data yet", name);
    } else {
        offsite_print("volume %s: not stored", name);
        return false;
    }
    return true;
}

int backup_grant_back_up(struct offsite_command_context *o)
{
    const uint64_t started_ms = loop_wall_clock();
    json_t *listing = NULL;
    size_t failures = 0;
    /* Without a schedule, no backup would ever expire. */
    if (!cli_fleet_field_is_truthy(o->repository, "schedule")) {
        return client_next(client_fail(o->client, CLIENT_FAILED, "no backups are scheduled"),
                           "an administrator must run flotilla backups schedule");
    }
    offsite_print("Taking a backup. Only the volumes that your token controls are reported.");
    CLIENT_TRY(back_up_silently(o));
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &listing));
    JSON_IN_FOREACH (volume, json_object_get(listing, "volumes")) {
        failures += backup_grant_has_volume(client_text(volume, "name")) &&
                    !report_volume(volume, started_ms);
    }
    return failures == 0
               ? CLIENT_OK
               : client_next(client_fail(o->client, CLIENT_FAILED,
                                         "the backup lacks a new copy of %zu of your volumes",
                                         failures),
                             "try the service's backup commands with flotilla exec; with an "
                             "administrator's token, flotilla backups now prints the cause");
}
