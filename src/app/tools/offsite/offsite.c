/* Defines the `flotilla offsite` commands, and implements the short ones. */
#include "offsite/offsite.h"

#include "cron/cron.h"
#include "fleet_cli/fleet_cli.h"
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "local_node/local_node.h"
#include "offsite/offsite_priv.h"
#include "secret_store/secret_store.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#define SCHEDULE_TARGET  "/v1/fleet/secrets/" SECRET_STORE_BACKUP_PATH
#define SCHEDULE_DEFAULT "0 3 * * *"

static int prepare_and_run(struct offsite_command_context *o,
                           int (*body)(struct offsite_command_context *o))
{
    (void)signal(SIGPIPE, SIG_IGN);
    /* The children of the command connect as it does. */
    const char *context = o->work->options.context;
    check_allocated((o->client->fails_over
                         ? unsetenv("FLOTILLA_ADDR")
                         : setenv("FLOTILLA_ADDR", o->client->addr_text, 1)) == 0 &&
                    (context == NULL || setenv("FLOTILLA_CONTEXT", context, 1) == 0) &&
                    setenv("FLOTILLA_TOKEN", offsite_sprintf(o, "%s", client_token()), 1) == 0);
    CLIENT_TRY(offsite_make_temp_dir(o));
    if (body != offsite_init_repository) {
        CLIENT_TRY(offsite_load_repository_file(o, o->work->words.at[0]));
        CLIENT_TRY(offsite_write_ssh_files(o));
    }
    return body(o);
}

/* Runs a command whose first argument is a repository file. */
static int run_with_repository(const struct cli_work *work,
                               int (*body)(struct offsite_command_context *o))
{
    struct offsite_command_context o = {.work = work,
                                        .client = &work->client,
                                        .options = work->own,
                                        .owned = json_array(),
                                        .secret_file = work->options.secret_file};
    const int code = prepare_and_run(&o, body);
    offsite_remove_temp_dir(&o);
    json_decref(o.owned);
    return code;
}

/* ---- the schedule ---------------------------------------------------------------------------- */

int offsite_put_schedule(struct offsite_command_context *o, json_t *settings)
{
    static const char *const FIELDS[] = {"schedule", "keep", "logs"};
    json_t *value = offsite_keep_json_until_exit(o, json_deep_copy(o->repository));
    for (size_t i = 0; i < COUNT_OF(FIELDS); i++) {
        (void)json_object_set(value, FIELDS[i], json_object_get(settings, FIELDS[i]));
    }
    /* An unchanged value would not be stored again, and would therefore start no backup. */
    (void)json_object_set_new(value, "time", json_string(offsite_format_current_time(o)));
    CLIENT_TRY(client_do(o->client, HTTP1_METHOD_PUT, BYTES_LITERAL(SCHEDULE_TARGET),
                         offsite_json_text(o, value)));
    offsite_print("The cluster takes a backup now, and then on the schedule \"%s\" (UTC). It keeps "
                  "%u backups. See flotilla offsite status.",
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
        count += cli_fleet_field_is(status, "cluster_id", offsite_cluster_of(backup)) &&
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
    if (json_is_true(json_object_get(status, "logs")) &&
        !json_is_true(json_object_get(settings, "logs"))) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: backups no longer include logs, metrics and traces");
    }
    if (schedule[0] != '\0' && !cli_fleet_field_is(settings, "schedule", schedule)) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: the schedule \"%s\" is replaced, which changes the period that "
                          "the kept backups cover",
                          schedule);
    }
    if (repository[0] != '\0' && strcmp(repository, location) != 0) {
        (void)client_fail(o->client, CLIENT_OK, "warning: backups no longer go to %s", repository);
    }
}

/* Settings without a flag keep their values. */
static int set_schedule(struct offsite_command_context *o)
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
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    if (schedule == NULL) {
        schedule = client_text(status, "schedule");
    }
    const uint64_t retention = current_retention(status, backups);
    uint64_t keep = options->keep > 0 ? options->keep : client_number(status, "keep");
    if (keep == 0) {
        keep = max_u64(retention, OFFSITE_KEEP_DEFAULT);
    }
    const bool logs = has_logs_flag(o->work->call) ? options->logs
                                                   : json_is_true(json_object_get(status, "logs"));
    json_t *settings = offsite_keep_json_until_exit(
        o, json_pack("{s:s,s:I,s:b}", "schedule", schedule[0] != '\0' ? schedule : SCHEDULE_DEFAULT,
                     "keep", (json_int_t)min_u64(keep, UINT32_MAX), "logs", logs));
    warn_of_weaker_schedule(o, status, settings, retention);
    return offsite_put_schedule(o, settings);
}

static int run_unschedule(const struct cli_work *work)
{
    CLIENT_TRY(cli_confirm(work, "Stop taking off-site backups?"));
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_DELETE, BYTES_LITERAL(SCHEDULE_TARGET),
                         bytes_of(NULL, 0)));
    cli_report_removal(work, "Removed the schedule. The repository keeps its backups.");
    return CLIENT_OK;
}

static int print_status(const struct cli_work *work, const json_t *status)
{
    const char *succeeded = client_text(status, "succeeded");
    char age[TEXT_DURATION_MAX];
    (void)work;
    if (!json_is_true(json_object_get(status, "scheduled"))) {
        offsite_print("No off-site backups are scheduled; see flotilla help offsite.");
        return CLIENT_OK;
    }
    offsite_print("Repository:    %s", client_text(status, "repository"));
    offsite_print("Schedule:      %s (UTC), keeping %u backups, %s logs and metrics",
                  client_text(status, "schedule"), cli_fleet_uint_field(status, "keep"),
                  json_is_true(json_object_get(status, "logs")) ? "with" : "without");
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

static int run_status(const struct cli_work *work)
{
    return cli_show(work, OFFSITE_STATUS, NULL, print_status);
}

/* ---- listing and verifying ------------------------------------------------------------------- */

static int list_backups(struct offsite_command_context *o)
{
    static const char *const HEADINGS[] = {"BACKUP", "FINISHED", "STATE", "CLUSTER", "HOST"};
    json_t *backups = NULL;
    struct grid grid;
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    grid_init(&grid, COUNT_OF(HEADINGS), HEADINGS);
    JSON_IN_FOREACH (backup, backups) {
        grid_cell(&grid, "%s", client_text(backup, "short_id"));
        grid_cell(&grid, "%s", offsite_format_age(o, client_text(backup, "time")));
        grid_cell(&grid, "%s", offsite_has_tag(backup, "incomplete") ? "incomplete" : "complete");
        grid_cell(&grid, "%s", offsite_cluster_of(backup));
        grid_cell(&grid, "%s", client_text(backup, "hostname"));
    }
    return cli_print_grid(o->work, &grid);
}

static int verify_backup(struct offsite_command_context *o)
{
    json_t *index = NULL;
    const char *state = NULL;
    const char *id = NULL;
    CLIENT_TRY(offsite_choose_backup(o, NULL, &id));
    CLIENT_TRY(offsite_read_backup_index(o, id, &index));
    CLIENT_TRY(offsite_download_cluster_state(o, index, &state));
    struct offsite_child_process_spec child =
        offsite_flotilla_child_spec(o, OFFSITE_ARGS("snapshot", "verify", state), false);
    size_t failures = offsite_run_child(o, &child) != CLIENT_OK;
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
    return CLIENT_OK;
}

/* ---- the table ------------------------------------------------------------------------------- */

/* Runs a command that concerns only a repository or this machine, and so ignores the context. */
static int run_without_context(const struct cli_call *call)
{
    check_allocated(setenv("FLOTILLA_CONTEXT", CONTEXT_LOCAL, 1) == 0);
    return cli_run_action(call);
}

#define LOCAL_ACTION(...) CLI_ACTION_RUN_BY(run_without_context, __VA_ARGS__)
#define REPOSITORY_ACTION(name, body)                                                              \
    static int name(const struct cli_work *work)                                                   \
    {                                                                                              \
        return run_with_repository(work, body);                                                    \
    }
REPOSITORY_ACTION(run_init, offsite_init_repository)
REPOSITORY_ACTION(run_backup, offsite_backup)
REPOSITORY_ACTION(run_schedule, set_schedule)
REPOSITORY_ACTION(run_list, list_backups)
REPOSITORY_ACTION(run_verify, verify_backup)
REPOSITORY_ACTION(run_restore, offsite_restore)
REPOSITORY_ACTION(run_restore_volumes, offsite_restore_volumes)

/* clang-format off */
#define AT(field) offsetof(struct offsite_options, field)
#define FLAG_CONNECTION                                                                            \
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]",                                                   \
     "Node to connect to (default FLOTILLA_ADDR or 127.0.0.1:8500)", AT(common.addr)},             \
    CLI_FLAG_TOKEN
#define FLAG_SECRET {"secret-file", FLAG_TEXT, "FILE", "Cluster secret, for remote access without a token", AT(common.secret_file)}
#define FLAG_LOGS   {"logs", FLAG_SWITCH, NULL, "Include logs, metrics and traces", AT(logs)}
#define FLAG_BACKUP {"backup", FLAG_TEXT, "ID", "Use this backup instead of the newest one", AT(backup)}, \
                    {"cluster", FLAG_TEXT, "ID", "Use the newest backup of this cluster, in a shared repository", AT(cluster)}
#define FLAG_WAIT   {"wait", FLAG_SECONDS, "DURATION", "Longest wait for a node or a service (default 15m)", AT(wait_s)}

static const struct flag FLAGS_INIT[] = {
    {"ssh-key", FLAG_TEXT, "FILE", "Private key without a passphrase, for an SFTP repository", AT(ssh_key)},
    {"known-hosts", FLAG_TEXT, "FILE", "Host keys of the SFTP server, as ssh-keyscan prints them", AT(known_hosts)}};
static const struct flag FLAGS_BACKUP[] = {
    {"keep", FLAG_NUMBER, "N", "Delete all but the newest N complete backups (default: delete none)", AT(keep)},
    {"secret-file", FLAG_TEXT, "FILE", "Cluster secret to include (default /etc/flotilla/secret)", AT(cluster_secret)},
    {"idle-timeout", FLAG_SECONDS, "DURATION", "Skip a volume whose command has no output for this long (default 1h)", AT(idle_timeout_s)},
    FLAG_LOGS, FLAG_CONNECTION};
static const struct flag FLAGS_SCHEDULE[] = {
    {"cron", FLAG_TEXT, "SCHEDULE", "Times of the backups, in UTC (at first \"" SCHEDULE_DEFAULT "\")", AT(schedule)},
    {"keep", FLAG_NUMBER, "N", "Number of complete backups to keep (at first 14, or as many as exist)", AT(keep)},
    FLAG_LOGS, FLAG_SECRET, FLAG_CONNECTION};
static const struct flag FLAGS_UNSCHEDULE[] = {CLI_FLAG_YES, FLAG_SECRET, FLAG_CONNECTION};
static const struct flag FLAGS_STATUS[] = {CLI_FLAGS_COMMON};
static const struct flag FLAGS_VERIFY[] = {FLAG_BACKUP};
static const struct flag FLAGS_RESTORE[] = {
    {"nodes", FLAG_NUMBER, "N", "Wait until the cluster has N members, and spread the volumes over them (default 1)", AT(nodes)},
    {"peer-listen", FLAG_TEXT, "HOST[:PORT]", "Address at which other nodes reach this machine (default: its only address)", AT(peer_listen)},
    {"config", FLAG_TEXT, "FILE", "The server's configuration file (default " LOCAL_NODE_SETTINGS ")", AT(config)},
    FLAG_BACKUP, FLAG_WAIT, CLI_FLAG_YES};
static const struct flag FLAGS_RESTORE_VOLUME[] = {
    {"node", FLAG_TEXT, "NODE", "Restore on this node (default: the volume's node)", AT(node)},
    FLAG_BACKUP, FLAG_WAIT, CLI_FLAG_YES, FLAG_SECRET, FLAG_CONNECTION};

static const struct cli_command COMMANDS[] = {
    {"offsite init", "FILE LOCATION", "Create a repository, and write its password and credentials to a file",
     "LOCATION begins with sftp:, s3:, b2:, azure: or rest:, as for restic, or is an absolute path.\n"
     "Credentials are taken from restic's variables, such as AWS_ACCESS_KEY_ID, or RESTIC_REST_USERNAME\n"
     "and RESTIC_REST_PASSWORD. To use an existing repository, set RESTIC_PASSWORD. Keep a copy of FILE\n"
     "outside the cluster.\n",
     "  flotilla offsite init backup.key sftp:backup@vault:shop --ssh-key key --known-hosts hosts\n"
     "  flotilla offsite init backup.key s3:s3.amazonaws.com/shop-backups\n",
     FLAGS_OF(FLAGS_INIT), LOCAL_ACTION(run_init, 2, 2)},
    {"offsite schedule", "FILE", "Let the cluster take a backup now and then on a schedule",
     "The cluster stores FILE as an encrypted secret that no service can use. With ACLs, the command\n"
     "requires a token with acl = write and fleet = write. Every voter needs the package restic.\n"
     "Settings without a flag keep their values. --logs=false stops including logs.\n",
     "  flotilla offsite schedule backup.key\n"
     "  flotilla offsite schedule backup.key --cron @hourly --keep 72 --logs\n",
     FLAGS_OF(FLAGS_SCHEDULE), CLI_PRIVILEGED_ACTION(run_schedule, 1, 1)},
    {"offsite unschedule", "", "Stop the scheduled backups", "",
     "  flotilla offsite unschedule\n",
     FLAGS_OF(FLAGS_UNSCHEDULE), CLI_PRIVILEGED_ACTION(run_unschedule, 0, 0)},
    {"offsite status", "", "Show the schedule, and the progress or result of its last backup", "",
     "  flotilla offsite status\n",
     FLAGS_OF(FLAGS_STATUS), CLI_ACTION(run_status, 0, 0)},
    {"offsite backup", "FILE", "Take a complete backup now",
     "If a volume cannot be read, the backup keeps that volume's previous data, and the exit code is 1.\n",
     "  flotilla offsite backup backup.key\n",
     FLAGS_OF(FLAGS_BACKUP), CLI_PRIVILEGED_ACTION(run_backup, 0, 1)},
    {"offsite list", "FILE", "List the backups in a repository", "",
     "  flotilla offsite list backup.key\n",
     NO_FLAGS, LOCAL_ACTION(run_list, 1, 1)},
    {"offsite verify", "FILE", "Download and verify a backup without starting anything",
     "The command needs no cluster, and changes nothing in the repository.\n",
     "  flotilla offsite verify backup.key\n",
     FLAGS_OF(FLAGS_VERIFY), LOCAL_ACTION(run_verify, 1, 1)},
    {"offsite restore", "FILE", "Restore a lost cluster, starting on this empty machine",
     "Run it as root. It restores the state, starts the server, prints the command with which other\n"
     "machines join, restores the volumes, and starts the services and jobs. After a failure, run it\n"
     "again to resume. Asks for confirmation on a terminal.\n",
     "  flotilla offsite restore backup.key --nodes 3\n",
     FLAGS_OF(FLAGS_RESTORE), LOCAL_ACTION(run_restore, 1, 1)},
    {"offsite restore-volume", "FILE VOLUME...", "Restore volumes from the newest backup, on any node",
     "Prints the age of the data, stops the services, and starts them again afterwards. After a\n"
     "failure, the volumes keep their contents. Name all volumes of a service together. Asks for\n"
     "confirmation on a terminal. If a volume's node is unreachable, the command removes that node from\n"
     "the cluster, which requires that confirmation or --yes.\n",
     "  flotilla offsite restore-volume backup.key pgdata --node n2\n",
     FLAGS_OF(FLAGS_RESTORE_VOLUME), CLI_PRIVILEGED_ACTION(run_restore_volumes, 2, FLAGS_ANY_COUNT)},
};

static const struct cli_topic TOPIC = {"offsite", "Off-site backups",
    "An off-site backup has everything that brings a cluster back: the state, streams, release archives,\n"
    "images, volumes and the cluster secret. The program restic stores it encrypted and incrementally.\n"
    "FILE has the repository's password and credentials. It is the one thing that you must keep outside\n"
    "the cluster. Give each database the keys backup.dump and backup.restore in its service file.\n",
    CLI_ROWS(COMMANDS)};

const struct cli_table OFFSITE_CLI = {
    .topics = {&TOPIC},
    CLI_OPTIONS(offsite_options, .config = LOCAL_NODE_SETTINGS, .nodes = 1, .wait_s = 900, .idle_timeout_s = 3600)};

/* clang-format on */
