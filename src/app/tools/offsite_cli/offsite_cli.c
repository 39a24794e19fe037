/* Defines the `flotilla backups` commands that need no cluster, and the older `flotilla offsite`
 * commands, which the help does not list. */
#include "offsite_cli/offsite_cli.h"

#include "app_machine/app_machine.h"
#include "local_node/local_node.h"
#include "volume_restore/volume_restore.h"

#include <stdlib.h>

/* Runs a command that concerns only a repository or this machine, and so ignores the context. */
static int run_without_context(const struct cli_call *call)
{
    check_allocated(setenv("FLOTILLA_CONTEXT", CONTEXT_LOCAL, 1) == 0);
    return cli_run_action(call);
}

static int verify_backup(struct offsite_command_context *o)
{
    return offsite_verify_backup(o, &APP_MACHINE);
}

#define LOCAL_ACTION(...) CLI_ACTION_RUN_BY(run_without_context, __VA_ARGS__)
#define REPOSITORY_ACTION(name, body)                                                              \
    static int name(const struct cli_work *work)                                                   \
    {                                                                                              \
        return offsite_run_with_repository(work, body);                                            \
    }
REPOSITORY_ACTION(run_init, offsite_init_repository)
REPOSITORY_ACTION(run_backup, offsite_backup)
REPOSITORY_ACTION(run_schedule, offsite_set_schedule)
REPOSITORY_ACTION(run_list, offsite_list_backups)
REPOSITORY_ACTION(run_verify, verify_backup)
REPOSITORY_ACTION(run_restore, offsite_restore)
REPOSITORY_ACTION(run_restore_volumes, volume_restore_released_command)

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
    {"cron", FLAG_TEXT, "SCHEDULE", "Times of the backups, in UTC (at first \"" BACKUP_SCHEDULE_DEFAULT "\")", AT(schedule)},
    {"keep", FLAG_NUMBER, "N", "Number of complete backups to keep (at first 14, or as many as exist)", AT(keep)},
    FLAG_LOGS, FLAG_SECRET, FLAG_CONNECTION};
static const struct flag FLAGS_UNSCHEDULE[] = {CLI_FLAG_YES, FLAG_SECRET, FLAG_CONNECTION};
static const struct flag FLAGS_STATUS[] = {CLI_FLAGS_COMMON};
static const struct flag FLAGS_VERIFY[] = {FLAG_BACKUP};
static const struct flag FLAGS_RESTORE[] = {
    {"nodes", FLAG_NUMBER, "N", "Wait until the cluster has N members, and spread the volumes over them (default 1)", AT(nodes)},
    {"state-only", FLAG_SWITCH, NULL, "Stop before the volumes and services; run the command again without this flag to continue", AT(state_only)},
    {"peer-listen", FLAG_TEXT, "HOST[:PORT]", "Address at which other nodes reach this machine (default: its only address)", AT(peer_listen)},
    {"config", FLAG_TEXT, "FILE", "The server's configuration file (default " LOCAL_NODE_SETTINGS ")", AT(config)},
    FLAG_BACKUP, FLAG_WAIT, CLI_FLAG_YES};
static const struct flag FLAGS_RESTORE_VOLUME[] = {
    {"node", FLAG_TEXT, "NODE", "Restore on this node (default: the volume's node)", AT(node)},
    FLAG_BACKUP, FLAG_WAIT, CLI_FLAG_YES, FLAG_SECRET, FLAG_CONNECTION};

static const char ABOUT_INIT[] =
    "LOCATION begins with sftp:, s3:, b2:, azure: or rest:, as for restic, or is an absolute path.\n"
    "Credentials are taken from restic's variables, such as AWS_ACCESS_KEY_ID, or RESTIC_REST_USERNAME\n"
    "and RESTIC_REST_PASSWORD. To use an existing repository, set RESTIC_PASSWORD. Keep a copy of FILE\n"
    "outside the cluster.\n";
static const char ABOUT_RESTORE[] =
    "Run it as root. It restores the state, starts the server, prints the command with which other\n"
    "machines join, restores the volumes, and starts the services and jobs. After a failure, run it\n"
    "again to resume. Asks for confirmation on a terminal. flotilla cluster up --restore does all this\n"
    "from your own computer, and also secures the machines.\n";

static const struct cli_command BACKUPS_COMMANDS[] = {
    {"backups init", "FILE LOCATION", "Create an off-site repository, and write its key file",
     ABOUT_INIT,
     "  flotilla backups init backup.key sftp:backup@vault:shop --ssh-key key --known-hosts hosts\n"
     "  flotilla backups init backup.key s3:s3.amazonaws.com/shop-backups\n",
     FLAGS_OF(FLAGS_INIT), LOCAL_ACTION(run_init, 2, 2)},
    {"backups check", "FILE", "Compare the checksums of an off-site backup, without a cluster",
     "FILE is the repository's key file. The command downloads the whole backup, starts nothing, and\n"
     "changes nothing in the repository. flotilla backups verify also loads the dumps.\n",
     "  flotilla backups check backup.key\n",
     FLAGS_OF(FLAGS_VERIFY), LOCAL_ACTION(run_verify, 1, 1)},
    {"backups restore-cluster", "FILE", "Restore a lost cluster from its key file, starting on this empty machine",
     ABOUT_RESTORE,
     "  flotilla backups restore-cluster backup.key --nodes 3\n",
     FLAGS_OF(FLAGS_RESTORE), LOCAL_ACTION(run_restore, 1, 1)},
};

static const struct cli_command COMMANDS[] = {
    {"offsite init", "FILE LOCATION", "Create a repository, and write its password and credentials to a file",
     ABOUT_INIT,
     "  flotilla offsite init backup.key sftp:backup@vault:shop --ssh-key key --known-hosts hosts\n"
     "  flotilla offsite init backup.key s3:s3.amazonaws.com/shop-backups\n",
     FLAGS_OF(FLAGS_INIT), LOCAL_ACTION(run_init, 2, 2)},
    {"offsite schedule", "FILE", "Let the cluster take a backup now and then on a schedule",
     "The cluster stores FILE as an encrypted secret that no service can use. With ACLs, the command\n"
     "requires a token with acl = write and fleet = write. Every voter needs the package restic.\n"
     "Settings without a flag keep their values. --logs=false stops including logs. In a cluster from\n"
     "before feature version 5, --cron and --logs return to their defaults.\n",
     "  flotilla offsite schedule backup.key\n"
     "  flotilla offsite schedule backup.key --cron @hourly --keep 72 --logs\n",
     FLAGS_OF(FLAGS_SCHEDULE), CLI_PRIVILEGED_ACTION(run_schedule, 1, 1)},
    {"offsite unschedule", "", "Stop the scheduled backups", "",
     "  flotilla offsite unschedule\n",
     FLAGS_OF(FLAGS_UNSCHEDULE), CLI_PRIVILEGED_ACTION(offsite_unschedule, 0, 0)},
    {"offsite status", "", "Show the schedule, and the progress or result of its last backup", "",
     "  flotilla offsite status\n",
     FLAGS_OF(FLAGS_STATUS), CLI_ACTION(offsite_show_status, 0, 0)},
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
     ABOUT_RESTORE,
     "  flotilla offsite restore backup.key --nodes 3\n",
     FLAGS_OF(FLAGS_RESTORE), LOCAL_ACTION(run_restore, 1, 1)},
    {"offsite restore-volume", "FILE VOLUME...", "Restore volumes from the newest backup, on any node",
     "Prints the age of the data, stops the services, and starts them again afterwards. After a\n"
     "failure, the volumes keep their contents. Name all volumes of a service together. Asks for\n"
     "confirmation on a terminal. If a volume's node is unreachable, the command removes that node from\n"
     "the cluster, which requires that confirmation or --yes. Turn that node's machine off first.\n",
     "  flotilla offsite restore-volume backup.key pgdata --node n2\n",
     FLAGS_OF(FLAGS_RESTORE_VOLUME), CLI_PRIVILEGED_ACTION(run_restore_volumes, 2, FLAGS_ANY_COUNT)},
};

static const struct cli_topic BACKUPS_TOPIC = {"backups", CLI_ROWS(BACKUPS_COMMANDS)};

static const struct cli_topic TOPIC = {"offsite", "Off-site backups",
    "These older commands keep working. For the current ones, see flotilla help backups.\n"
    "An off-site backup has everything that brings a cluster back: the state, streams, release archives,\n"
    "images, volumes and the cluster secret. The program restic stores it encrypted and incrementally.\n"
    "FILE has the repository's password and credentials. It is the one thing that you must keep outside\n"
    "the cluster. Give each database the keys backup.dump and backup.restore in its service file.\n",
    CLI_ROWS(COMMANDS)};

const struct cli_table OFFSITE_CLI = {
    .topics = {&BACKUPS_TOPIC, &TOPIC},
    CLI_OPTIONS(offsite_options, .config = LOCAL_NODE_SETTINGS, .nodes = 1, .wait_s = 900, .idle_timeout_s = 3600, .is_offsite_command = true)};

/* clang-format on */
