/* Implements the short commands of a repository: its schedule, its list and its verification. */
#include "offsite/offsite.h"

#include "client/client_origin.h"
#include "cron/cron.h"
#include "fleet_cli/fleet_cli.h"
#include "grid/grid.h"
#include "json_in/json_member.h"
#include "secret_store/secret_store.h"
#include "state_backup/cli_backup.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#define SCHEDULE_TARGET OFFSITE_SECRETS SECRET_STORE_BACKUP_PATH

/* Stands for the path of the repository file in a command that needs none. */
static const char NO_REPOSITORY[] = "";

static int prepare_and_run(struct offsite_command_context *o, const char *path,
                           int (*body)(struct offsite_command_context *o))
{
    (void)signal(SIGPIPE, SIG_IGN);
    if (path == NO_REPOSITORY) {
        return body(o);
    }
    o->key_file = path;
    CLIENT_TRY(offsite_make_temp_dir(o));
    if (body != offsite_init_repository) {
        CLIENT_TRY(offsite_load_repository_file(o, path));
        CLIENT_TRY(offsite_write_ssh_files(o));
    }
    if (offsite_is_cluster_location(o) && body != offsite_set_schedule &&
        body != offsite_init_repository && client_text(o->node, "copies_password")[0] == '\0') {
        return client_next(client_fail(o->client, CLIENT_FAILED, "no backups are scheduled"),
                           "run flotilla backups schedule, or pass --key FILE");
    }
    struct offsite_options *options = o->work->own;
    const char *secret = json_string_value(json_object_get(o->node, "secret_file"));
    if (options->cluster_secret == NULL) {
        options->cluster_secret = secret != NULL ? secret : options->common.secret_file;
    }
    return body(o);
}

static int run_in_new_context(const struct cli_work *work, const char *path, size_t first_arg,
                              int (*body)(struct offsite_command_context *o))
{
    struct offsite_command_context o = {.work = work,
                                        .client = &work->client,
                                        .options = work->own,
                                        .args = work->words.at + first_arg,
                                        .arg_count = work->words.count - first_arg,
                                        .is_confined = getenv(BACKUP_GRANT_VARIABLE) != NULL,
                                        .owned = json_array()};
    const int code = prepare_and_run(&o, path, body);
    offsite_remove_temp_dir(&o);
    json_decref(o.owned);
    return code;
}

int offsite_run_with_repository(const struct cli_work *work,
                                int (*body)(struct offsite_command_context *o))
{
    return run_in_new_context(work, work->words.at[0], work->words.count > 0, body);
}

int offsite_run_with_key_file(const struct cli_work *work, const char *path,
                              int (*body)(struct offsite_command_context *o))
{
    return run_in_new_context(work, path, 0, body);
}

int offsite_run_without_repository(const struct cli_work *work,
                                   int (*body)(struct offsite_command_context *o))
{
    return run_in_new_context(work, NO_REPOSITORY, 0, body);
}

/* ---- the schedule ---------------------------------------------------------------------------- */

int offsite_put_schedule(struct offsite_command_context *o, json_t *settings)
{
    static const char *const FIELDS[] = {"schedule", "keep", "logs"};
    json_t *value = offsite_keep_json_until_exit(o, json_deep_copy(o->repository));
    for (size_t i = 0; i < COUNT_OF(FIELDS); i++) {
        (void)json_object_set(value, FIELDS[i], json_object_get(settings, FIELDS[i]));
    }
    /* The cluster keeps only a few versions of the schedule, so each carries these forward. */
    (void)json_object_set(value, "earlier", o->earlier);
    /* An unchanged value would not be stored again, and would therefore start no backup. */
    (void)json_object_set_new(value, "time", json_string(offsite_format_current_time(o)));
    CLIENT_TRY(client_do(o->client, HTTP1_METHOD_PUT, BYTES_LITERAL(SCHEDULE_TARGET),
                         offsite_json_text(o, value)));
    if (offsite_is_cluster_location(o)) {
        offsite_print(
            "The cluster backs up each volume now, and then on the schedule \"%s\" (UTC), to "
            "another node if there is one. It keeps %u backups. See flotilla backups status.",
            client_text(value, "schedule"), cli_fleet_uint_field(value, "keep"));
        return CLIENT_OK;
    }
    offsite_print("The cluster takes a backup now, and then on the schedule \"%s\" (UTC). It keeps "
                  "%u backups. See flotilla backups status.",
                  client_text(value, "schedule"), cli_fleet_uint_field(value, "keep"));
    return CLIENT_OK;
}

/* A switch that is absent has the same value as --logs=false. */
static bool has_logs_flag(const struct cli_call *call)
{
    for (int i = 0; i < call->argc; i++) {
        const char *word = call->argv[i];
        if (word[0] == '-' && strncmp(word + strspn(word, "-"), "logs", strlen("logs")) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns how many backups the cluster keeps now: by its schedule, or else as many as the
 * repository has. */
static uint64_t current_retention(const json_t *status, const json_t *backups)
{
    uint64_t count = 0;
    JSON_IN_FOREACH (backup, backups) {
        count += offsite_belongs_to(backup, client_text(status, "cluster_id")) &&
                 !offsite_has_tag(backup, "incomplete");
    }
    return client_number(status, "keep") > 0 ? client_number(status, "keep") : count;
}

static void warn_of_weaker_schedule(const struct offsite_command_context *o, const json_t *status,
                                    const json_t *settings, uint64_t retention)
{
    const char *schedule = client_text(status, "schedule");
    const char *repository = client_text(status, "repository");
    char location[BACKUP_LOCATION_MAX];
    backup_location_redact(bytes_of_str(client_text(o->repository, "repository")), location);
    if (client_number(settings, "keep") < retention) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: the retention drops from %llu to %u backups, and the next "
                          "backup deletes the older ones",
                          (unsigned long long)retention, cli_fleet_uint_field(settings, "keep"));
    }
    if (json_member_is_true(status, "logs") && !json_member_is_true(settings, "logs")) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: backups no longer include logs, metrics and traces");
    }
    if (schedule[0] != '\0' && !cli_fleet_field_is(settings, "schedule", schedule)) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: the schedule \"%s\" is replaced, which changes the period that "
                          "the kept backups cover",
                          schedule);
    }
    if (strcmp(repository, BACKUP_CLUSTER_LOCATION) == 0 && !offsite_is_cluster_location(o)) {
        offsite_print("New backups go to the off-site repository. The copies on the nodes stay "
                      "until their retention ends.");
    } else if (repository[0] != '\0' && strcmp(repository, location) != 0) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: backups no longer go to %s. Its backups stay listed until "
                          "their retention ends, and are not deleted",
                          repository);
    }
}

/* The password is a secret of its own, so that the copies outlast a change of the schedule. */
static int use_cluster_location(struct offsite_command_context *o)
{
    if (o->node == NULL || (o->arg_count > 0 && strcmp(o->args[0], BACKUP_CLUSTER_LOCATION) != 0)) {
        return cli_usage(o->work->call, "specify either the location " BACKUP_CLUSTER_LOCATION
                                        " or --key with the file of an off-site repository");
    }
    o->repository =
        offsite_keep_json_until_exit(o, json_pack("{s:s}", "repository", BACKUP_CLUSTER_LOCATION));
    return client_text(o->node, "copies_password")[0] != '\0'
               ? CLIENT_OK
               : client_do(o->client, HTTP1_METHOD_PUT,
                           BYTES_LITERAL(OFFSITE_SECRETS SECRET_STORE_COPIES_PATH),
                           bytes_of_str(offsite_new_password(o)));
}

/* Settings without a flag keep their values. In a cluster from before feature level 5, `offsite
 * schedule` resets them, except for the retention, because that would delete backups. */
int offsite_set_schedule(struct offsite_command_context *o)
{
    const struct offsite_options *options = o->options;
    const char *schedule = options->schedule;
    const char *fault = schedule != NULL ? cron_validation_error(bytes_of_str(schedule)) : NULL;
    json_t *status = NULL;
    json_t *backups = NULL;
    if (fault != NULL) {
        return cli_usage(o->work->call, "--cron: %s", fault);
    }
    CLIENT_TRY(offsite_require_remote(o));
    /* A node without this route would store the credentials as an ordinary secret. */
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    CLIENT_TRY(o->arg_count > 0 || offsite_is_cluster_location(o)
                   ? use_cluster_location(o)
                   : offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    bool resets = false;
    CLIENT_TRY(options->is_offsite_command ? client_is_older_cluster(o->client, &resets)
                                           : CLIENT_OK);
    if (schedule == NULL) {
        schedule = resets ? "" : client_text(status, "schedule");
    }
    const uint64_t retention = current_retention(status, backups);
    uint64_t keep = options->keep > 0 ? options->keep : client_number(status, "keep");
    if (keep == 0) {
        keep = max_u64(retention, OFFSITE_KEEP_DEFAULT);
    }
    const bool logs = resets || has_logs_flag(o->work->call) ? options->logs
                                                             : json_member_is_true(status, "logs");
    json_t *settings = offsite_keep_json_until_exit(
        o, json_pack("{s:s,s:I,s:b}", "schedule",
                     schedule[0] != '\0' ? schedule : BACKUP_SCHEDULE_DEFAULT, "keep",
                     (json_int_t)min_u64(keep, UINT32_MAX), "logs", logs));
    if (resets && options->keep == 0 && keep != OFFSITE_KEEP_DEFAULT) {
        offsite_print("The retention stays, because only --keep changes it.");
    }
    warn_of_weaker_schedule(o, status, settings, retention);
    return offsite_put_schedule(o, settings);
}

int offsite_unschedule(const struct cli_work *work)
{
    CLIENT_TRY(cli_confirm(work, "Stop taking scheduled backups?"));
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_DELETE, BYTES_LITERAL(SCHEDULE_TARGET),
                         bytes_of(NULL, 0)));
    cli_report_removal(work, "Removed the schedule. The repository keeps its backups. Those that "
                             "are off-site now require --key FILE.");
    return CLIENT_OK;
}

int offsite_print_status(const struct cli_work *work, const json_t *status)
{
    const char *succeeded = client_text(status, "succeeded");
    char age[TEXT_DURATION_MAX];
    (void)work;
    if (!json_member_is_true(status, "scheduled")) {
        offsite_print("No off-site backups are scheduled; see flotilla help backups.");
        return CLIENT_OK;
    }
    offsite_print("Repository:    %s", client_text(status, "repository"));
    offsite_print("Schedule:      %s (UTC), keeping %u backups, %s logs and metrics",
                  client_text(status, "schedule"), cli_fleet_uint_field(status, "keep"),
                  json_member_is_true(status, "logs") ? "with" : "without");
    if (succeeded[0] != '\0') {
        offsite_print("Last success:  %s, %s ago", succeeded,
                      cli_fleet_format_age(cli_fleet_time_field(status, "succeeded"), age));
    } else {
        offsite_print("Last success:  none");
    }
    if (client_number(status, "node_id") != 0) {
        offsite_print("Running:       on node %u since %s", cli_fleet_uint_field(status, "node_id"),
                      client_text(status, "started"));
        offsite_print("Progress:      %s", client_text(status, "progress"));
    } else {
        offsite_print("Next backup:   %s", client_text(status, "next"));
    }
    if (client_text(status, "error")[0] != '\0') {
        offsite_print("The last backup has failed:\n%s", client_text(status, "error"));
    }
    return CLIENT_OK;
}

int offsite_show_status(const struct cli_work *work)
{
    return cli_show(work, OFFSITE_STATUS, NULL, offsite_print_status);
}

/* ---- listing and verifying ------------------------------------------------------------------- */

int offsite_list_backups(struct offsite_command_context *o)
{
    static const char *const HEADINGS[] = {"BACKUP", "FINISHED", "STATE", "CLUSTER", "HOST"};
    json_t *backups = NULL;
    struct grid grid;
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    grid_init(&grid, COUNT_OF(HEADINGS), HEADINGS);
    JSON_IN_FOREACH (backup, backups) {
        grid_cell(&grid, "%s", client_text(backup, "short_id"));
        grid_cell(&grid, "%s", offsite_format_age(o, client_text(backup, "time")));
        grid_cell(&grid, "%s", offsite_completeness_of(backup));
        grid_cell(&grid, "%s", offsite_cluster_of(backup));
        grid_cell(&grid, "%s", client_text(backup, "hostname"));
    }
    return cli_print_grid(o->work, &grid);
}

int offsite_verify_backup(struct offsite_command_context *o, const struct machine_table *machine)
{
    json_t *index = NULL;
    const char *state = NULL;
    const char *id = NULL;
    CLIENT_TRY(offsite_select_backup(o, NULL, NULL, 0, &id));
    CLIENT_TRY(offsite_read_backup_index(o, id, &index));
    CLIENT_TRY(offsite_download_cluster_state(o, index, &state));
    const int output = offsite_mute_output();
    size_t failures = cli_snapshot_verify_file(o->work->call, machine, state) != CLIENT_OK;
    offsite_unmute_output(output);
    failures += offsite_verify_parts(o, "volume", json_object_get(index, "volumes"));
    failures += offsite_verify_parts(o, "logs of", json_object_get(index, "logs"));
    if (failures > 0) {
        return client_fail(o->client, CLIENT_FAILED, "backup %s is corrupt or cannot be read", id);
    }
    if (client_text(index, "failed")[0] != '\0') {
        return client_fail(o->client, CLIENT_FAILED,
                           "backup %s is intact but incomplete: it has no new copy of %s", id,
                           client_text(index, "failed"));
    }
    offsite_print("Backup %s from %s is intact. Nothing was started.", id,
                  offsite_format_age(o, client_text(index, "time")));
    offsite_print("Only checksums were compared. flotilla backups verify also loads the dumps.");
    return CLIENT_OK;
}
