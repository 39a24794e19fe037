/* Defines the commands of the zookeeper subsystem, with their flags and help texts. */
#include "zookeeper_cli/zookeeper_cli.h"

#include "cli_common/cli_project.h"

/* clang-format off */
#define FLAGS_ZK                                                                                   \
    {"zookeeper", FLAG_TEXT, "HOST:PORT,...",                                                      \
     "Flotilla or ZooKeeper servers (default FLOTILLA_ZOOKEEPER, the context, or 127.0.0.1:2181)", \
     offsetof(struct cli_zk_options, servers)},                                                    \
    {"auth", FLAG_TEXT, "USER", "User for digest authentication; prompts for the password"         \
     " (USER:PASSWORD is visible to all users of this machine)",                                   \
     offsetof(struct cli_zk_options, auth.text)},                                                  \
    {"auth-file", FLAG_TEXT, "FILE", "File with a line USER:PASSWORD (default"                     \
     " FLOTILLA_ZOOKEEPER_AUTH)", offsetof(struct cli_zk_options, auth.file)},                     \
    CLI_FLAG_PROJECT(cli_zk_options, "Project that the command applies to, or '*' for all"),       \
    CLI_FLAG_TOKEN_OF(cli_zk_options),                                                             \
    {"timeout", FLAG_SECONDS, "DURATION", "Maximum time to wait (default 15s)",                       \
     offsetof(struct cli_zk_options, timeout_s)}
#define FLAG_ZK_JSON {"json", FLAG_SWITCH, NULL, "Print JSON", offsetof(struct cli_zk_options, json)}
#define FLAG_ZK_RECURSE(help) {"r", FLAG_SWITCH, NULL, help, offsetof(struct cli_zk_options, recurse)}
#define FLAG_ZK_VERSION                                                                            \
    {"version", FLAG_NUMBER, "N", "Proceed only if the znode has this version",                             \
     offsetof(struct cli_zk_options, version)}
static const struct flag FLAGS_ZK_LS[] = {
    FLAG_ZK_RECURSE("List all descendants with their full paths"), FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_READ[] = {FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_SET[] = {FLAG_ZK_VERSION, FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_RM[] = {
    FLAG_ZK_RECURSE("Delete all descendants too"), FLAG_ZK_VERSION,
    {"yes", FLAG_SWITCH, NULL, "Do not ask for confirmation (short: -y)",
     offsetof(struct cli_zk_options, yes)},
    FLAG_ALIAS("y", "yes"), FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_ACL[] = {
    FLAG_ZK_RECURSE("Include all descendants"), FLAG_ZK_VERSION, FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_CREATE[] = {
    {"ephemeral", FLAG_SWITCH, NULL, "Keep the znode only until this command exits",
     offsetof(struct cli_zk_options, ephemeral)},
    {"sequential", FLAG_SWITCH, NULL, "Append a sequence number to the name",
     offsetof(struct cli_zk_options, sequential)},
    {"container", FLAG_SWITCH, NULL, "Delete the znode when its last child is deleted",
     offsetof(struct cli_zk_options, container)},
    {"ttl", FLAG_MS, "DURATION", "Delete the znode if it has no children and is unchanged for this long"
     " (a number without a unit is in milliseconds)",
     offsetof(struct cli_zk_options, ttl_ms)},
    {"parents", FLAG_SWITCH, NULL, "Create missing parent znodes",
     offsetof(struct cli_zk_options, parents)},
    {"acl", FLAG_TEXT, "ACL", "ACL of the new znode (default world:anyone:cdrwa)",
     offsetof(struct cli_zk_options, acl)},
    FLAGS_ZK, FLAG_ZK_JSON};
#define FLAG_MOVE_ADDR                                                                             \
    {"addr", FLAG_TEXT, "[https://]HOST[:PORT]", "Flotilla node to connect to (default"              \
     " FLOTILLA_ADDR, then 127.0.0.1:8500)", offsetof(struct cli_move_options, addr)}
#define FLAG_MOVE_AUTH_FILE                                                                        \
    {"auth-file", FLAG_TEXT, "FILE", "File with a line USER:PASSWORD (default"                     \
     " FLOTILLA_ZOOKEEPER_AUTH)", offsetof(struct cli_move_options, auth.file)}
static const struct flag FLAGS_IMPORT[] = {
    {"from", FLAG_TEXT, "HOST:PORT,...", "Client addresses of the ensemble's servers (required)",
     offsetof(struct cli_move_options, ensemble)},
    FLAG_MOVE_ADDR, CLI_FLAG_TOKEN_OF(cli_move_options),
    {"path", FLAG_TEXT, "PATH", "Copy only this znode and its descendants (default /)",
     offsetof(struct cli_move_options, path)},
    {"auth", FLAG_TEXT, "USER", "User at the source, ideally super, since unreadable znodes cannot"
     " be copied; prompts for the password", offsetof(struct cli_move_options, auth.text)},
    FLAG_MOVE_AUTH_FILE,
    {"kinds", FLAG_TEXT, "FILE", "A server's dataDir/version-2/snapshot.* file, used to identify"
     " container and TTL znodes", offsetof(struct cli_move_options, kinds)},
    {"delete", FLAG_SWITCH, NULL, "Delete znodes that are not at the source, including those that clients created here",
     offsetof(struct cli_move_options, delete)},
    {"quiet", FLAG_SWITCH, NULL, "Do not list the skipped ephemeral znodes",
     offsetof(struct cli_move_options, quiet)},
    {"timeout", FLAG_SECONDS, "DURATION", "Maximum time to wait for a response (default 15s)",
     offsetof(struct cli_move_options, timeout_s)}};
static const struct flag FLAGS_EXPORT[] = {
    {"to", FLAG_TEXT, "HOST:PORT,...", "Client addresses of the ensemble's servers (required)",
     offsetof(struct cli_move_options, ensemble)},
    FLAG_MOVE_ADDR, CLI_FLAG_TOKEN_OF(cli_move_options),
    {"path", FLAG_TEXT, "PATH", "Copy only this znode and its descendants (default /)",
     offsetof(struct cli_move_options, path)},
    {"auth", FLAG_TEXT, "USER", "User at the destination, ideally super; prompts for the password",
     offsetof(struct cli_move_options, auth.text)},
    FLAG_MOVE_AUTH_FILE,
    {"quiet", FLAG_SWITCH, NULL, "Do not list the skipped ephemeral znodes",
     offsetof(struct cli_move_options, quiet)},
    {"timeout", FLAG_SECONDS, "DURATION", "Maximum time to wait for a response (default 15s)",
     offsetof(struct cli_move_options, timeout_s)}};

static const struct cli_command KEYS_COMMANDS[] = {
    {"zk ls", "[PATH]", "List the children of a znode", "",
     "  flotilla kv zk ls\n"
     "  flotilla kv zk ls /services -r\n",
     FLAGS_OF(FLAGS_ZK_LS), .run = cli_zk_ls, .only_reads = true},
    {"zk get", "PATH", "Print the data of a znode", "--json also prints the znode's metadata, with the value in base64.\n",
     "  flotilla kv zk get /config/db\n"
     "  flotilla kv zk get /config/db --zookeeper zk1:2181,zk2:2181\n",
     FLAGS_OF(FLAGS_ZK_READ), .run = cli_zk_get, .only_reads = true},
    {"zk set", "PATH VALUE", "Set the data of a znode",
     "VALUE is a literal string, - for standard input, or @FILE for a file.\n",
     "  flotilla kv zk set /config/db @db.json\n"
     "  flotilla kv zk set /config/db new --version 3\n",
     FLAGS_OF(FLAGS_ZK_SET), .run = cli_zk_set},
    {"zk create", "PATH [VALUE]", "Create a znode and print its path",
     "VALUE is a literal string, - for standard input, or @FILE for a file. An ACL has the form\n"
     "SCHEME:ID:PERMS,... with the permissions c (create), d (delete), r (read), w (write) and a\n"
     "(admin).\n",
     "  flotilla kv zk add /config/db/host 10.0.0.7 --parents\n"
     "  flotilla kv zk add /locks/job- --sequential --ephemeral      until Ctrl-C\n"
     "  flotilla kv zk add /private x --auth me --acl auth::cdrwa\n",
     FLAGS_OF(FLAGS_ZK_CREATE), .run = cli_zk_create},
    {"zk rm", "PATH", "Delete a znode",
     "With -r, the command asks for confirmation on a terminal, and reports the number of deleted\n"
     "znodes on standard error.\n",
     "  flotilla kv zk rm /config/db/host\n"
     "  flotilla kv zk rm /config -r\n",
     FLAGS_OF(FLAGS_ZK_RM), .run = cli_zk_rm},
    {"zk stat", "PATH", "Show a znode's timestamps, versions, size and owner", "",
     "  flotilla kv zk stat /config/db\n",
     FLAGS_OF(FLAGS_ZK_READ), .run = cli_zk_stat, .only_reads = true},
    {"zk watch", "PATH", "Watch a znode and its descendants until Ctrl-C",
     "Prints one line per change: created, deleted or changed, followed by the path. The znode does\n"
     "not have to exist. If the connection is lost, the command reconnects and reports this on\n"
     "standard error.\n",
     "  flotilla kv zk watch /services\n"
     "  flotilla kv zk watch / --json\n",
     FLAGS_OF(FLAGS_ZK_READ), .run = cli_zk_watch, .only_reads = true},
    {"zk acl", "PATH [ACL]", "Show or set the ACL of a znode",
     "An ACL has the form SCHEME:ID:PERMS,... with the permissions c (create), d (delete), r (read), w\n"
     "(write) and a (admin).\n",
     "  flotilla kv zk acl /config\n"
     "  flotilla kv zk acl /config world:anyone:r,auth::cdrwa --auth me -r\n",
     FLAGS_OF(FLAGS_ZK_ACL), .run = cli_zk_acl},
};

static const struct cli_topic TOPIC_KEYS = {"keys", CLI_ROWS(KEYS_COMMANDS)};

static const struct cli_command IMPORT_COMMANDS[] = {
    {"zookeeper import", "--from HOST:PORT,...", "Import the tree of a running ZooKeeper ensemble",
     "Copies data, ACLs, versions, timestamps and zxids, so that clients can switch to Flotilla.\n"
     "Ephemeral znodes belong to their sessions; they are listed but not copied. Existing znodes with\n"
     "the same path are replaced, and nothing is deleted without --delete. Repeat the import to copy\n"
     "later changes. See docs/reference/zookeeper.md.\n",
     "  flotilla import zookeeper --from zk1:2181,zk2:2181,zk3:2181 --auth-file super\n"
     "  flotilla import zookeeper --from zk1:2181 --path /config --addr 127.0.0.1:8510\n",
     FLAGS_OF(FLAGS_IMPORT), .run = cli_zookeeper_import},
    {"zookeeper export", "--to HOST:PORT,...", "Export the znode tree to a running ZooKeeper ensemble",
     "Copies data, ACLs, containers and TTLs. The ensemble assigns its own versions and zxids.\n"
     "Existing znodes with the same path are replaced, and nothing is deleted.\n",
     "  flotilla kv zk export --to zk1:2181,zk2:2181,zk3:2181 --auth-file super\n",
     FLAGS_OF(FLAGS_EXPORT), .run = cli_zookeeper_export},
};

static const struct cli_topic TOPIC_MIGRATION = {"migration", CLI_ROWS(IMPORT_COMMANDS)};

static const struct error_help REASONS[] = {
    {ERROR_HELP_OF_FRONTEND, "other_port", "this operation is available only on the HTTP API port", "flotilla help ports"},
};

/* clang-format on */

const struct cli_table ZOOKEEPER_CLI = {.topics = {&TOPIC_KEYS, &TOPIC_MIGRATION},
                                        CLI_REASONS(REASONS)};
