/* Defines the commands of the help area "backup" (backup and repair), with their flags and help
 * texts. */
#include "app_machine/app_machine.h"
#include "cli/cli_priv.h"
#include "cli/cli_table.h"
#include "state_backup/cli_backup.h"

static int verify_snapshot(const struct cli_call *call)
{
    return cli_snapshot_verify(call, &APP_MACHINE);
}

/* clang-format off */
static const struct flag FLAGS_WAL_DUMP[] = {
    {"data", FLAG_TEXT, "DIR", "Data directory of the node (required)",
     offsetof(struct cli_files_options, data)},
    {"group", FLAG_NUMBER, "N", "Print only the records of this Raft group",
     offsetof(struct cli_files_options, group)},
    {"from", FLAG_NUMBER, "INDEX",
     "First index of entries, truncations and snapshot marks to print",
     offsetof(struct cli_files_options, from)},
    {"to", FLAG_NUMBER, "INDEX", "Last index to print", offsetof(struct cli_files_options, to)},
    {"limit", FLAG_NUMBER, "N", "Print at most N records; all are still verified",
     offsetof(struct cli_files_options, limit)},
    {"payload", FLAG_SWITCH, NULL, "Print the contents of each record",
     offsetof(struct cli_files_options, payload)},
    {"json", FLAG_SWITCH, NULL, "Print JSON, one object per line",
     offsetof(struct cli_files_options, json)}};
static const struct flag FLAGS_SNAPSHOT_INSPECT[] = {
    {"rows", FLAG_SWITCH, NULL, "List the keys", offsetof(struct cli_files_options, rows)},
    {"prefix", FLAG_TEXT, "P", "List only keys with this prefix (requires --rows)",
     offsetof(struct cli_files_options, prefix)},
    {"limit", FLAG_NUMBER, "N", "List at most N keys per file (default 1000)",
     offsetof(struct cli_files_options, limit)},
    {"json", FLAG_SWITCH, NULL, "Print JSON, one object per line",
     offsetof(struct cli_files_options, json)}};
static const struct flag FLAGS_BACKUP[] = {
    {"keep", FLAG_NUMBER, "N", "Number of backups to keep, including the new one (default 7, or as many as DIR has)",
     offsetof(struct cli_backup_options, keep)},
    {"timeout", FLAG_SECONDS, "DURATION", "Timeout for the whole transfer (default 1h)",
     offsetof(struct cli_backup_options, timeout_s)},
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]",
     "Node to connect to (default FLOTILLA_ADDR, then 127.0.0.1:8500)",
     offsetof(struct cli_backup_options, addr)},
    CLI_FLAG_TOKEN_OF(cli_backup_options),
    {"secret-file", FLAG_TEXT, "FILE",
     "Cluster secret; without ACLs, required to save release archives from another machine",
     offsetof(struct cli_backup_options, secret_file)}};
static const struct flag FLAGS_SNAPSHOT_SAVE[] = {
    {"timeout", FLAG_SECONDS, "DURATION", "Timeout for the whole transfer (default 1h)",
     offsetof(struct cli_options, timeout_s)},
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]",
     "Node to connect to (default FLOTILLA_ADDR, then 127.0.0.1:8500)",
     offsetof(struct cli_options, addr)},
    CLI_FLAG_TOKEN, CLI_FLAG_STALE};
static const struct flag FLAGS_SNAPSHOT_RESTORE[] = {
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]", "Any node of the running cluster to restore into",
     offsetof(struct cli_recover_options, addr)},
    {"timeout", FLAG_SECONDS, "DURATION",
     "Timeout for the whole restore, with --addr (default 3600)",
     offsetof(struct cli_recover_options, timeout_s)},
    {"yes", FLAG_SWITCH, NULL, "Do not ask for confirmation (short: -y)",
     offsetof(struct cli_recover_options, yes)},
    FLAG_ALIAS("y", "yes"),
    CLI_FLAG_TOKEN_OF(cli_recover_options),
    {"secret-file", FLAG_TEXT, "FILE",
     "Cluster secret; required to restore deployed services from another machine",
     offsetof(struct cli_recover_options, secret_file)},
    {"data", FLAG_TEXT, "DIR", "Empty or new data directory for the first node of a new cluster",
     offsetof(struct cli_recover_options, data)},
    {"id", FLAG_NUMBER, "N", "ID of the node, 1 to 255 (with --data)",
     offsetof(struct cli_recover_options, id)}};
static const struct flag FLAGS_RECOVER[] = {
    {"data", FLAG_TEXT, "DIR", "Data directory of the surviving node (required)",
     offsetof(struct cli_recover_options, data)},
    {"i-accept-data-loss", FLAG_SWITCH, NULL, "Perform the recovery; the default is a dry run",
     offsetof(struct cli_recover_options, accept)}};

static const struct cli_command COMMANDS[] = {
    {"backup", "DIR", "Write a dated backup to a directory and delete the oldest ones",
     "Writes DIR/flotilla-YYYYMMDDTHHMMSSZ.snap in the same way as cluster snapshot save, and copies\n"
     "new release archives and images to DIR/archives. Older backups, and the archives that only they\n"
     "need, are deleted after the new one is complete, verified and on disk. The Debian package runs this\n"
     "command daily for /var/backups/flotilla; systemctl start flotilla-backup runs it immediately.\n"
     "Root and the node's user need no token when they connect locally through a loopback address.\n"
     "A backup does not contain logs, AP instances, volumes or the nodes' own files: their\n"
     "configuration, certificates and cluster secret. Service secrets cannot be decrypted without the\n"
     "cluster secret, so keep a copy of it.\n"
     "Exit codes: 0 success; 1 failed or incomplete; 2 usage error; 3 the server did not respond.\n",
     "  flotilla cluster backup /var/backups/flotilla\n"
     "  flotilla cluster backup /mnt/backups --keep 30 --addr 10.0.0.1:8500 --token-file root.token\n",
     FLAGS_OF(FLAGS_BACKUP), .run = cli_backup},
    {"snapshot save", "FILE", "Save a backup of the cluster's state to a file",
     "Takes the backup from any node, without downtime. The backup contains every write that was\n"
     "acknowledged before the command started. With --stale it contains the node's local state, which\n"
     "works even without a leader. FILE appears only when it is complete, verified and on disk.\n"
     "The backup contains key/value data, znodes, services, checks, routes, settings, members and the\n"
     "contents of the data groups. Use flotilla cluster backup to include release archives and images.\n"
     "Exit codes: 0 success; 1 failure (FILE is not written); 2 usage error; 3 the server did not\n"
     "respond.\n",
     "  flotilla cluster snapshot save backup.snap\n"
     "  flotilla cluster snapshot save /backup/$(date +%F).snap --addr 127.0.0.1:8510\n"
     "  flotilla cluster snapshot inspect backup.snap\n",
     FLAGS_OF(FLAGS_SNAPSHOT_SAVE), .run = cli_snapshot_save},
    {"snapshot restore", "FILE --addr HOST:PORT | --data DIR --id N",
     "Restore a backup into a running cluster or a new one",
     "With --addr, the restore is online. Each data group is restored first. Then key/value data,\n"
     "znodes, services, checks, routes and settings are replaced atomically on all nodes. Membership\n"
     "is not changed. Nothing changes until the whole backup has been verified.\n"
     "With --data, the restore is offline and creates the data directory for the only voter of a new\n"
     "cluster. Start that node with flotilla server --data DIR --id N, and join the other nodes with\n"
     "empty directories. The new cluster rejects nodes of the old one. The backup's services and jobs\n"
     "start with the node. Both kinds of restore take release archives and images from the folder\n"
     "archives beside FILE.\n"
     "See \"Backup and restore\" in docs/guides/recovery.md.\n"
     "Exit codes: 0 success; 1 rejected or failed; 2 usage error; 3 the server did not respond (the\n"
     "restore may still take effect).\n",
     "  flotilla cluster snapshot restore backup.snap --addr 127.0.0.1:8500\n"
     "  flotilla cluster snapshot restore backup.snap --data /var/lib/flotilla --id 1\n",
     FLAGS_OF(FLAGS_SNAPSHOT_RESTORE), .run = cli_snapshot_restore},
    {"snapshot verify", "FILE_OR_DIR", "Test that a backup can be restored, without starting anything",
     "For a directory of flotilla cluster backup, the command tests the newest backup. It verifies all\n"
     "checksums and stream messages, loads the state into a temporary directory (TMPDIR, by default\n"
     "/var/tmp), and checks the release archives and images that the state names. It contacts no node\n"
     "and starts no service or job.\n"
     "Exit codes: 0 restorable; 1 corrupt, incomplete or unreadable; 2 usage error.\n",
     "  flotilla cluster snapshot verify /var/backups/flotilla\n"
     "  flotilla cluster snapshot verify backups/flotilla-20260101T000000Z.snap\n",
     NO_FLAGS, .run = verify_snapshot},
    {"snapshot inspect", "FILE_OR_DIR", "Verify snapshot files and show their contents",
     "FILE_OR_DIR is a snapshot file, a directory of snapshot files, or a node's data directory. The\n"
     "command changes nothing. It reads every byte and verifies checksums, order, counts and the\n"
     "digest. A file that the running node deletes meanwhile is skipped, and its successor is read.\n"
     "With --json it prints objects of type snapshot, table, row, damage, passed_over and total.\n"
     "Exit codes: 0 intact; 1 corrupt, unreadable or missing; 2 usage error.\n",
     "  flotilla cluster snapshot inspect /var/lib/flotilla\n"
     "  flotilla cluster snapshot inspect ./n1/snapshots --rows --prefix config/ --limit 50\n"
     "  flotilla cluster snapshot inspect ./n1 --json | grep '\"type\":\"table\"'\n",
     FLAGS_OF(FLAGS_SNAPSHOT_INSPECT), .run = cli_snapshot_inspect},
    {"recover", "--data DIR", "Recover from one surviving node after permanent loss of quorum",
     "Stop the node first. Without --i-accept-data-loss the command changes nothing, reports what may\n"
     "be lost, and exits with code 1. If several nodes survive, choose the one whose last entry has\n"
     "the highest term, and then the highest index. The node keeps its data and becomes the only voter\n"
     "of a new cluster, which rejects nodes of the old cluster until their data directories are wiped.\n"
     "See \"Disaster recovery\" in docs/guides/recovery.md.\n"
     "Exit codes: 0 recovered; 1 dry run or rejected; 2 usage error.\n",
     "  flotilla node recover --data /var/lib/flotilla\n"
     "  flotilla node recover --data /var/lib/flotilla --i-accept-data-loss\n",
     FLAGS_OF(FLAGS_RECOVER), .run = cli_recover},
    {"wal dump", "--data DIR", "Print and verify a node's write-ahead log",
     "The command takes no lock and repairs nothing. It reports the same corruption that the node\n"
     "would find at its next start (docs/internals/disk-format.md). If the node is running, the newest\n"
     "records may be missing. Filters only select what is printed: the whole log is read, and\n"
     "corruption is always reported.\n"
     "With --json it prints objects of type directory, record, damage, torn or end, group and total.\n"
     "Exit codes: 0 intact, or only the last write is torn; 1 corrupt or unreadable; 2 usage error.\n",
     "  flotilla node wal dump --data /var/lib/flotilla --limit 0     only the verdict and the summary\n"
     "  flotilla node wal dump --data ./n1 --group 1 --from 100 --to 120 --payload\n"
     "  flotilla node wal dump --data ./n1 --json | grep '\"command\":\"kv_put\"'\n",
     FLAGS_OF(FLAGS_WAL_DUMP), .run = cli_wal_dump},
};

static const char TEXT[] =
    "For backups and their restore, see flotilla help backups. The commands below work on the files of\n"
    "the cluster's state. A node with a corrupt disk is repaired automatically by the other nodes. Use\n"
    "flotilla node recover only when quorum is permanently lost. Every night, the package saves the state\n"
    "to /var/backups/flotilla. To restore such a file, run flotilla cluster snapshot restore.\n"
    "  flotilla node recover --data /var/lib/flotilla   show what a recovery from this node may lose\n";
/* clang-format on */

const struct cli_topic CLI_AREA_BACKUP = {"backup", "Disaster recovery", TEXT, CLI_ROWS(COMMANDS)};
