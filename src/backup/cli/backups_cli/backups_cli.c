/* Defines the `flotilla backups` commands. */
#include "backups_cli/backups_cli.h"

#include "backup_grant/backup_grant.h"
#include "backup_verify/backup_verify.h"
#include "cli_common/cli_project.h"
#include "volume_restore/volume_restore.h"

#include <unistd.h>

#define VERB(name, body)                                                                           \
    static int name(const struct cli_work *work)                                                   \
    {                                                                                              \
        return backups_run_verb(work, body);                                                       \
    }
#define VERB_ACTION(...) CLI_ACTION_RUN_BY(backups_run_action, __VA_ARGS__)

/* With --json, prints the results that `body` has collected. Its report goes to standard error. */
static int run_with_results(struct offsite_command_context *o,
                            int (*body)(struct offsite_command_context *o))
{
    if (!o->work->options.json) {
        return body(o);
    }
    o->results = offsite_keep_json_until_exit(o, json_array());
    const int output = offsite_mute_output();
    (void)dup2(STDERR_FILENO, STDOUT_FILENO);
    const int code = body(o);
    offsite_unmute_output(output);
    if (code == CLIENT_OK || json_array_size(o->results) > 0) {
        CLIENT_TRY(client_print_json(o->client, o->results));
    }
    return code;
}

static int back_up(struct offsite_command_context *o)
{
    return run_with_results(o, backup_grant_is_active() ? backup_grant_back_up
                                                        : offsite_back_up_to_location);
}

static int verify(struct offsite_command_context *o)
{
    return run_with_results(o, backup_verify_volumes);
}

VERB(run_list, backups_list)
VERB(run_now, back_up)
VERB(run_schedule, offsite_set_schedule)
VERB(run_verify, verify)
VERB(run_restore, volume_restore_verb)

static int run_unschedule(const struct cli_work *work)
{
    backups_mention_all_projects(work);
    return offsite_unschedule(work);
}

static int run_get(const struct cli_work *work)
{
    const char *output = ((const struct offsite_options *)work->own)->output;
    return (output == NULL || strcmp(output, "-") == 0) && isatty(STDOUT_FILENO) == 1
               ? cli_usage(work->call,
                           "the data needs a pipe or a file as standard output, or --output")
               : backups_run_verb(work, volume_restore_get);
}

/* clang-format off */
#define AT(field) offsetof(struct offsite_options, field)
#define FLAG_CONNECTION                                                                            \
    {"secret-file", FLAG_TEXT, "FILE", "Cluster secret, for remote access without a token", AT(common.secret_file)}, \
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]",                                                   \
     "Node to connect to (default FLOTILLA_ADDR or 127.0.0.1:8500)", AT(common.addr)},             \
    CLI_FLAG_TOKEN
/* The flags that every verb has. */
#define FLAGS_VERB                                                                                 \
    {"key", FLAG_TEXT, "FILE", "Run on this machine, with the repository in this key file", AT(key)}, \
    FLAG_CONNECTION
#define FLAG_JSON   {"json", FLAG_SWITCH, NULL, "Print JSON", AT(common.json)}
#define FLAG_OUTPUT {"output", FLAG_TEXT, "FILE", "Write to this new file instead of standard output", AT(output)}
#define FLAG_BACKUP {"backup", FLAG_TEXT, "ID", "Use this backup instead of the newest one", AT(backup)}, \
                    {"cluster", FLAG_TEXT, "ID", "Use the newest backup of this cluster, in a shared repository", AT(cluster)}
#define FLAG_WAIT   {"wait", FLAG_SECONDS, "DURATION", "Longest wait for a node or a service (default 15m)", AT(wait_s)}

static const struct flag FLAGS_STATUS[] = {CLI_FLAGS_SCOPED};
static const struct flag FLAGS_PLAIN[] = {FLAG_JSON, FLAGS_VERB};
static const struct flag FLAGS_UNSCHEDULE[] = {CLI_FLAG_YES, FLAG_CONNECTION};
static const struct flag FLAGS_SCHEDULE[] = {
    {"cron", FLAG_TEXT, "SCHEDULE", "Times of the backups, in UTC (at first \"" BACKUP_SCHEDULE_DEFAULT "\")", AT(schedule)},
    {"keep", FLAG_NUMBER, "N", "Number of complete backups to keep (at first 14, or as many as exist)", AT(keep)},
    {"logs", FLAG_SWITCH, NULL, "Include logs, metrics and traces", AT(logs)},
    FLAGS_VERB};

#define FLAG_PROJECT CLI_FLAG_PROJECT(offsite_options, "Project that the services and volumes belong to")
static const struct flag FLAGS_VERIFY[] = {FLAG_PROJECT, FLAG_BACKUP, FLAG_WAIT, FLAG_JSON, FLAGS_VERB};

static const struct flag FLAGS_RESTORE[] = {
    {"at", FLAG_TEXT, "TIME", "Restore PostgreSQL to this time, such as \"10 minutes ago\", \"2027-01-03 14:05 UTC\" or \"deployment 12\"", AT(at)},
    {"node", FLAG_TEXT, "NODE", "Restore on this node (default: the volume's node, or another one if that is lost)", AT(node)},
    {"lost", FLAG_SWITCH, NULL, "Restore all volumes whose node is unreachable or was removed", AT(lost)},
    {"old-machine-is-off", FLAG_SWITCH, NULL, "Confirm that the machine of the volume's lost node is turned off", AT(old_machine_is_off)},
    {"to", FLAG_TEXT, "SERVICE", "Replace the data of this other service, and leave the original alone", AT(to)},
    {"as", FLAG_TEXT, "NAME", "Create a volume, stream or secret with this name, and leave the original alone", AT(as)},
    {"stream", FLAG_TEXT, "NAME", "Restore this stream instead of volumes", AT(stream)},
    {"secret", FLAG_TEXT, "PATH", "Restore this secret instead of volumes", AT(secret)},
    FLAG_PROJECT, FLAG_BACKUP, FLAG_WAIT, CLI_FLAG_YES, FLAGS_VERB};
static const struct flag FLAGS_UNDO[] = {FLAG_PROJECT, FLAG_WAIT, CLI_FLAG_YES, FLAG_CONNECTION};
static const struct flag FLAGS_GET[] = {
    {"dump", FLAG_SWITCH, NULL, "Write the database's dump instead of files", AT(dump)},
    FLAG_OUTPUT, FLAG_PROJECT, FLAG_BACKUP, FLAGS_VERB};

static const struct cli_command COMMANDS[] = {
    {"backups status", "", "Show the schedule, and the last good backup of each volume", "",
     "  flotilla backups status\n",
     FLAGS_OF(FLAGS_STATUS), CLI_ACTION(backups_show_status, 0, 0), .subject = CLI_ABOUT_PROJECT, .only_reads = true},
    {"backups list", "", "List the backups", "",
     "  flotilla backups ls\n",
     FLAGS_OF(FLAGS_PLAIN), VERB_ACTION(run_list, 0, 0)},
    {"backups now", "", "Take a backup now, and wait for it",
     "If a volume cannot be read, the backup keeps that volume's previous data, and the exit code is 1.\n"
     "With a project's token, the backup has new copies only of the volumes of that project.\n",
     "  flotilla backups now\n",
     FLAGS_OF(FLAGS_PLAIN), VERB_ACTION(run_now, 0, 0)},
    {"backups schedule", "[cluster:]", "Turn on scheduled backups, or change their settings",
     "With --key, backups go to that off-site repository. With cluster:, or if nothing is scheduled,\n"
     "each volume is copied to another node. Settings without a flag keep their values.\n",
     "  flotilla backups schedule --key backup.key\n"
     "  flotilla backups schedule --cron @hourly --keep 72\n",
     FLAGS_OF(FLAGS_SCHEDULE), VERB_ACTION(run_schedule, 0, 1)},
    {"backups unschedule", "", "Stop the scheduled backups, and keep those that exist", "",
     "  flotilla backups unschedule\n",
     FLAGS_OF(FLAGS_UNSCHEDULE), CLI_PRIVILEGED_ACTION(run_unschedule, 0, 0)},

    {"backups verify", "[SERVICE|VOLUME...]", "Check that the newest backups can be restored",
     "A dump is loaded into a scratch copy of its service, which has no network. SQLite databases get an\n"
     "integrity check, and other files a checksum check. The exit code is 1 unless all volumes pass.\n",
     "  flotilla backups verify\n  flotilla backups verify db\n",
     FLAGS_OF(FLAGS_VERIFY), VERB_ACTION(run_verify, 0, FLAGS_ANY_COUNT)},

    {"backups restore", "[SERVICE|VOLUME...]", "Restore services, volumes, a stream or a secret from a backup",
     "A service stands for all its volumes. The command stops the services, replaces their data, and ends\n"
     "when they are ready again. If their node is lost, it removes that node and chooses another one.\n"
     "After an interruption, run it again. Asks for confirmation on a terminal.\n",
     "  flotilla backups restore db\n"
     "  flotilla backups restore db --at \"10 minutes ago\"\n"
     "  flotilla backups restore --lost\n"
     "  flotilla backups restore shop/db --to shop-staging/db\n"
     "  flotilla backups restore --stream ORDERS --as ORDERS_OLD\n",
     FLAGS_OF(FLAGS_RESTORE), VERB_ACTION(run_restore, 0, FLAGS_ANY_COUNT)},
    {"backups load", "DATABASE FILE", "Replace the data of a database with your own dump",
     "The file is the output of pg_dump (SQL or the custom format), of mysqldump for one database, or an RDB\n"
     "file of Redis, and may be compressed with gzip. The database is stopped while the dump loads, and keeps\n"
     "its data if that fails. Asks for confirmation on a terminal.\n",
     "  flotilla backups load db heroku.dump\n",
     FLAGS_OF(FLAGS_UNDO), CLI_PRIVILEGED_ACTION(volume_restore_load, 2, 2)},
    {"backups undo", "SERVICE|VOLUME", "Bring back the data that a restore or volume rm has replaced",
     "Includes all volumes that were restored together. The replaced data is kept in turn, so a second undo\n"
     "reverses the first. For older data, name its directory from flotilla volume ls. The command needs\n"
     "only the permission to deploy. Asks for confirmation on a terminal.\n",
     "  flotilla backups undo pgdata\n",
     FLAGS_OF(FLAGS_UNDO), CLI_PRIVILEGED_ACTION(volume_restore_undo, 1, 1)},
    {"backups get", "SERVICE|VOLUME [PATH]", "Write a file, a directory or a dump from a backup to standard output",
     "A file is written as it is. A directory, or without PATH the whole volume, is written as a tar archive.\n",
     "  flotilla backups get uploads avatars/7.png --output 7.png\n"
     "  flotilla backups get db --dump | less\n",
     FLAGS_OF(FLAGS_GET), VERB_ACTION(run_get, 1, 2)},
};

static const struct cli_topic TOPIC = {"backups", "Backups of volumes and databases",
    "A backup has the volumes and the cluster's state. The program restic stores it encrypted and\n"
    "incrementally, on another node of the cluster or off-site. Most commands run on a node, so your\n"
    "computer needs neither restic nor a key file. With ACLs, a token that may deploy a project can\n"
    "list, take, verify, restore and undo the backups of that project's volumes. The schedule,\n"
    "backups get and all other restores require acl = write, fleet = write and operator = read.\n",
    CLI_ROWS(COMMANDS)};

const struct cli_table BACKUPS_CLI = {
    .topics = {&TOPIC},
    CLI_OPTIONS(offsite_options, .wait_s = 900, .idle_timeout_s = 3600)};

/* clang-format on */
