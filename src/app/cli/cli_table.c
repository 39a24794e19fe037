/* The commands that have no table of their own, with their help. */
#include "cli/cli_table.h"

#include "cli/cli_config.h"
#include "cli/cli_priv.h"
#include "cli/cli_zk.h"
#include "config/config.h"
#include "dev/dev.h"

/* clang-format off */
static const struct flag FLAGS_COMMON[] = {CLI_FLAGS_COMMON};
static const struct flag FLAGS_TOP[] = {
    {"once", FLAG_SWITCH, NULL, "one look, over a second", offsetof(struct cli_options, once)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_LEVEL[] = {
    {"raise", FLAG_SWITCH, NULL, "to the highest that all nodes know, now",
     offsetof(struct cli_options, raise)},
    {"keep", FLAG_SWITCH, NULL, "it does not rise by itself", offsetof(struct cli_options, keep)},
    {"auto", FLAG_SWITCH, NULL, "it does again", offsetof(struct cli_options, automatic)},
    CLI_FLAGS_COMMON};
#define FLAG_SAVE                                                                                  \
    {"save", FLAG_TEXT, "FILE", "write the secret to this new file, mode 600, and do not print it",\
     offsetof(struct cli_options, file)}
#define FLAG_POLICY                                                                                \
    {"policy", FLAG_TEXTS, "NAME", "it may what this policy says; may be given several times",     \
     offsetof(struct cli_options, policies)}
#define FLAG_GRANTS                                                                                \
    {"service", FLAG_TEXTS, "NAME", "it may what an instance of this service needs",               \
     offsetof(struct cli_options, services)},                                                      \
    {"node", FLAG_TEXTS, "NAME", "it may what an agent on this machine needs",                     \
     offsetof(struct cli_options, nodes)},                                                         \
    {"note", FLAG_TEXT, "TEXT", "what it is for", offsetof(struct cli_options, note)}
static const struct flag FLAGS_ACCESS_INIT[] = {
    FLAG_SAVE,
    {"allow", FLAG_SWITCH, NULL, "what no rule speaks of stays allowed, until access default deny",
     offsetof(struct cli_options, allow)},
    {"secret-file", FLAG_TEXT, "FILE", "the cluster's secret: from another machine, or when all"
     " tokens are lost", offsetof(struct cli_options, secret_file)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_TOKEN_ADD[] = {
    FLAG_POLICY,
    {"role", FLAG_TEXTS, "NAME", "and what this role says", offsetof(struct cli_options, roles)},
    FLAG_GRANTS,
    {"ttl", FLAG_TEXT, "TIME", "it ends by itself, such as 12h", offsetof(struct cli_options, since)},
    {"certificate", FLAG_TEXT, "NAME", "for who shows a certificate with this name, not a secret",
     offsetof(struct cli_options, certificate)},
    FLAG_SAVE, CLI_FLAGS_COMMON};
static const struct flag FLAGS_ROLE_PUT[] = {FLAG_POLICY, FLAG_GRANTS, CLI_FLAGS_COMMON};
static const struct flag FLAGS_POLICY_PUT[] = {
    {"note", FLAG_TEXT, "TEXT", "what it is for", offsetof(struct cli_options, note)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_RULE[] = {
    {"for", FLAG_TEXT, "TIME", "a series fires when it has been found for so long (default 0)",
     offsetof(struct cli_options, since)},
    {"every", FLAG_TEXT, "TIME", "between two looks (default 15s)",
     offsetof(struct cli_options, every)},
    {"webhook", FLAG_TEXT, "URL", "gets what fires and what is resolved, by POST",
     offsetof(struct cli_options, webhook)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_SECRET_SET[] = {
    {"from-file", FLAG_TEXT, "FILE", "its bytes, as they are", offsetof(struct cli_options, file)},
    CLI_FLAGS_FLEET};
static const struct flag FLAGS_SECRETS[] = {CLI_FLAGS_FLEET};
static const struct flag FLAGS_READ[] = {CLI_FLAG_STALE, CLI_FLAGS_COMMON};
static const struct flag FLAGS_PUT[] = {
    {"flags", FLAG_NUMBER, "N", "a number kept with the value (default 0)",
     offsetof(struct cli_options, flags)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_CAS[] = {
    {"index", FLAG_NUMBER, "N", "ModifyIndex that the key must have; 0: it must not be there",
     offsetof(struct cli_options, index)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_DELETE[] = {
    {"recurse", FLAG_SWITCH, NULL, "all keys with this prefix",
     offsetof(struct cli_options, recurse)},
    {"index", FLAG_NUMBER, "N", "only if the key has this ModifyIndex",
     offsetof(struct cli_options, index)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_WATCH[] = {
    {"recurse", FLAG_SWITCH, NULL, "all keys with this prefix, also when it does not end in /",
     offsetof(struct cli_options, recurse)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_ROUTE_ADD[] = {
    {"service", FLAG_TEXT, "NAME", "the service that answers, or several: a=90,b=10 (required)",
     offsetof(struct cli_options, service)},
    {"host", FLAG_TEXT, "HOST,...", "shop.example.com, '*.example.com' or '*' (default '*')",
     offsetof(struct cli_options, host)},
    {"path", FLAG_TEXT, "/PREFIX", "path elements at the beginning (default /)",
     offsetof(struct cli_options, path)},
    {"id", FLAG_TEXT, "ID", "name of the route (default made of host and path)",
     offsetof(struct cli_options, id)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_SHARE[] = {
    {"keep", FLAG_TEXT, "consul|zookeeper", "where the two differ, the other one becomes its copy",
     offsetof(struct cli_options, side)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_CONFIG_HISTORY[] = {
    {"limit", FLAG_NUMBER, "N", "so many versions, up to 1000 (default 20)",
     offsetof(struct cli_options, limit)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_RELEASE[] = {
    {"label", FLAG_TEXT, "TAG|NAME=VALUE", "of the instances: a tag, or in their metadata (required)",
     offsetof(struct cli_options, label)},
    {"service", FLAG_TEXT, "NAME", "only instances of this service count",
     offsetof(struct cli_options, service)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_FILE[] = {
    {"f", FLAG_TEXT, "FILE", "the gateway's file, YAML or JSON; -: standard input (required)",
     offsetof(struct cli_options, file)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_CHANGES[] = {
    {"since", FLAG_TEXT, "TIME", "how long ago, such as 30s, 10m or 2h (default 10m)",
     offsetof(struct cli_options, since)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_APPLY[] = {
    {"f", FLAG_TEXT, "FILE", "the gateway's file, YAML or JSON; -: standard input (required)",
     offsetof(struct cli_options, file)},
    {"note", FLAG_TEXT, "TEXT", "why, for the history (default: the file's name)",
     offsetof(struct cli_options, note)},
    {"if-version", FLAG_TEXT, "N", "only if this is the newest version",
     offsetof(struct cli_options, if_version)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_EXPLAIN[] = {
    {"H", FLAG_TEXTS, "'NAME: VALUE'", "a header of the request; may be given several times",
     offsetof(struct cli_options, headers)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_MEMBERS_ADD[] = {
    {"worker", FLAG_SWITCH, NULL, "it shall not vote", offsetof(struct cli_options, worker)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_UPGRADE[] = {
    {"data", FLAG_TEXT, "DIR", "data directory of a running node (required)",
     offsetof(struct cli_files_options, data)}};
static const struct flag FLAGS_WAL_DUMP[] = {
    {"data", FLAG_TEXT, "DIR", "data directory of a node (required)",
     offsetof(struct cli_files_options, data)},
    {"group", FLAG_NUMBER, "N", "records of this group only",
     offsetof(struct cli_files_options, group)},
    {"from", FLAG_NUMBER, "INDEX", "entries, truncations and snapshot marks from this index on",
     offsetof(struct cli_files_options, from)},
    {"to", FLAG_NUMBER, "INDEX", "and up to this index", offsetof(struct cli_files_options, to)},
    {"limit", FLAG_NUMBER, "N", "print at most N records; all are checked",
     offsetof(struct cli_files_options, limit)},
    {"payload", FLAG_SWITCH, NULL, "print what the records contain",
     offsetof(struct cli_files_options, payload)},
    {"json", FLAG_SWITCH, NULL, "print JSON, one object per line",
     offsetof(struct cli_files_options, json)}};
static const struct flag FLAGS_SNAPSHOT_INSPECT[] = {
    {"rows", FLAG_SWITCH, NULL, "list the keys", offsetof(struct cli_files_options, rows)},
    {"prefix", FLAG_TEXT, "P", "only keys that begin so (with --rows)",
     offsetof(struct cli_files_options, prefix)},
    {"limit", FLAG_NUMBER, "N", "list at most N keys of a file (default 1000)",
     offsetof(struct cli_files_options, limit)},
    {"json", FLAG_SWITCH, NULL, "print JSON, one object per line",
     offsetof(struct cli_files_options, json)}};
static const struct flag FLAGS_SNAPSHOT_SAVE[] = {
    {"timeout", FLAG_SECONDS, "SECONDS", "for the whole transfer (default 3600)",
     offsetof(struct cli_options, timeout_s)},
    {"addr", FLAG_TEXT, "[https://]HOST:PORT", "node to ask (default FLOTILLA_ADDR, then 127.0.0.1:8500)",
     offsetof(struct cli_options, addr)},
    CLI_FLAG_TOKEN, CLI_FLAG_STALE};
static const struct flag FLAGS_SNAPSHOT_RESTORE[] = {
    {"addr", FLAG_TEXT, "[https://]HOST:PORT", "any node of the running cluster that is to have this state",
     offsetof(struct cli_recover_options, addr)},
    {"timeout", FLAG_SECONDS, "SECONDS", "with --addr: for all of it (default 3600)",
     offsetof(struct cli_recover_options, timeout_s)},
    {"secret-file", FLAG_TEXT, "FILE", "the cluster's secret: with deployed services, from another"
     " machine", offsetof(struct cli_recover_options, secret_file)},
    {"data", FLAG_TEXT, "DIR", "for a new cluster: an empty or new directory, the node's data",
     offsetof(struct cli_recover_options, data)},
    {"id", FLAG_NUMBER, "N", "with --data: number of the node, 1 to 255",
     offsetof(struct cli_recover_options, id)}};
static const struct flag FLAGS_RECOVER[] = {
    {"data", FLAG_TEXT, "DIR", "data directory of the surviving node (required)",
     offsetof(struct cli_recover_options, data)},
    {"i-accept-data-loss", FLAG_SWITCH, NULL, "do it; without this it only reports",
     offsetof(struct cli_recover_options, accept)}};

#define FLAGS_ZK                                                                                   \
    {"zookeeper", FLAG_TEXT, "HOST:PORT,...",                                                      \
     "servers, ours or ZooKeeper's (default FLOTILLA_ZOOKEEPER, then 127.0.0.1:2181)",             \
     offsetof(struct cli_zk_options, servers)},                                                    \
    {"auth", FLAG_TEXT, "USER", "who asks, for access lists of the scheme digest: the password is" \
     " asked for (USER:PASSWORD is seen by all users of this machine)",                            \
     offsetof(struct cli_zk_options, auth.text)},                                                  \
    {"auth-file", FLAG_TEXT, "FILE", "the same: a line USER:PASSWORD (default"                     \
     " FLOTILLA_ZOOKEEPER_AUTH)", offsetof(struct cli_zk_options, auth.file)},                     \
    {"timeout", FLAG_SECONDS, "SECONDS", "wait at most so long (default 15)",                       \
     offsetof(struct cli_zk_options, timeout_s)}
#define FLAG_ZK_JSON {"json", FLAG_SWITCH, NULL, "print JSON", offsetof(struct cli_zk_options, json)}
#define FLAG_ZK_RECURSE(help) {"r", FLAG_SWITCH, NULL, help, offsetof(struct cli_zk_options, recurse)}
#define FLAG_ZK_VERSION                                                                            \
    {"version", FLAG_NUMBER, "N", "only if the node has this version",                             \
     offsetof(struct cli_zk_options, version)}
static const struct flag FLAGS_ZK_LS[] = {
    FLAG_ZK_RECURSE("all nodes below it, by their paths"), FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_READ[] = {FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_SET[] = {FLAG_ZK_VERSION, FLAGS_ZK};
static const struct flag FLAGS_ZK_RM[] = {
    FLAG_ZK_RECURSE("everything below it, too"), FLAG_ZK_VERSION, FLAGS_ZK};
static const struct flag FLAGS_ZK_ACL[] = {
    FLAG_ZK_RECURSE("of everything below it, too"), FLAG_ZK_VERSION, FLAGS_ZK, FLAG_ZK_JSON};
static const struct flag FLAGS_ZK_CREATE[] = {
    {"ephemeral", FLAG_SWITCH, NULL, "it is there until this command is stopped",
     offsetof(struct cli_zk_options, ephemeral)},
    {"sequential", FLAG_SWITCH, NULL, "a number is added to its name",
     offsetof(struct cli_zk_options, sequential)},
    {"container", FLAG_SWITCH, NULL, "it goes when its last child has gone",
     offsetof(struct cli_zk_options, container)},
    {"ttl", FLAG_MS, "MS", "it goes when nobody changed it for so long and it has no children",
     offsetof(struct cli_zk_options, ttl_ms)},
    {"parents", FLAG_SWITCH, NULL, "make the nodes above it that are not there",
     offsetof(struct cli_zk_options, parents)},
    {"acl", FLAG_TEXT, "ACL", "who may do what (default world:anyone:cdrwa)",
     offsetof(struct cli_zk_options, acl)},
    FLAGS_ZK};

#define FLAG_MOVE_ADDR                                                                             \
    {"addr", FLAG_TEXT, "[https://]HOST:PORT", "any node of ours (default FLOTILLA_ADDR, then"               \
     " 127.0.0.1:8500)", offsetof(struct cli_move_options, addr)}
#define FLAG_MOVE_AUTH_FILE                                                                        \
    {"auth-file", FLAG_TEXT, "FILE", "the same: a line USER:PASSWORD (default"                     \
     " FLOTILLA_ZOOKEEPER_AUTH)", offsetof(struct cli_move_options, auth.file)}
static const struct flag FLAGS_IMPORT[] = {
    {"from", FLAG_TEXT, "HOST:PORT,...", "servers of the ensemble, where clients connect (required)",
     offsetof(struct cli_move_options, ensemble)},
    FLAG_MOVE_ADDR,
    {"path", FLAG_TEXT, "PATH", "only this node and what is below it (default /)",
     offsetof(struct cli_move_options, path)},
    {"auth", FLAG_TEXT, "USER", "who asks, best super: what is hidden cannot be copied; the password"
     " is asked for", offsetof(struct cli_move_options, auth.text)},
    FLAG_MOVE_AUTH_FILE,
    {"kinds", FLAG_TEXT, "FILE", "dataDir/version-2/snapshot.* of one of its servers: which nodes are"
     " containers or have a time to live", offsetof(struct cli_move_options, kinds)},
    {"delete", FLAG_SWITCH, NULL, "delete what is here and not there, also what clients have made here",
     offsetof(struct cli_move_options, delete)},
    {"quiet", FLAG_SWITCH, NULL, "do not list the ephemeral nodes that are left out",
     offsetof(struct cli_move_options, quiet)},
    {"timeout", FLAG_SECONDS, "SECONDS", "wait at most so long for an answer (default 15)",
     offsetof(struct cli_move_options, timeout_s)}};
static const struct flag FLAGS_EXPORT[] = {
    {"to", FLAG_TEXT, "HOST:PORT,...", "servers of the ensemble, where clients connect (required)",
     offsetof(struct cli_move_options, ensemble)},
    FLAG_MOVE_ADDR,
    {"path", FLAG_TEXT, "PATH", "only this node and what is below it (default /)",
     offsetof(struct cli_move_options, path)},
    {"auth", FLAG_TEXT, "USER", "who writes there, best super; the password is asked for",
     offsetof(struct cli_move_options, auth.text)},
    FLAG_MOVE_AUTH_FILE,
    {"quiet", FLAG_SWITCH, NULL, "do not list the ephemeral nodes that are left out",
     offsetof(struct cli_move_options, quiet)},
    {"timeout", FLAG_SECONDS, "SECONDS", "wait at most so long for an answer (default 15)",
     offsetof(struct cli_move_options, timeout_s)}};

static const struct flag FLAGS_IMPORT_REGISTRY[] = {
    {"follow", FLAG_SWITCH, NULL, "go on until Ctrl-C: what comes, changes and goes there does so here",
     offsetof(struct cli_options, follow)},
    CLI_FLAGS_COMMON};

#define NO_FLAGS &(const struct flag_table){NULL, 0}

static const struct cli_command COMMANDS[] = {
    {"dev", "[FILE...]", "run a cluster of real nodes on this machine",
     "Every node is a process of its own, with its files in DIR/nK/: its data, flotilla.pid,\n"
     "flotilla.log, access.log (of the gateway).\n"
     "Node k listens on the base ports + 10*(k-1): 8500 HTTP API and Consul API, 8080 gateway,\n"
     "2181 ZooKeeper, 8761 Eureka, 3100 Loki, 5514 syslog, 8300 other nodes.\n"
     "Each FILE is deployed after the start, as by flotilla deploy. Services run on when a node\n"
     "dies, and end with flotilla dev, however that ends; with --data they come back with it.\n"
     "Ctrl-C stops everything in order; a node that dies is started again.\n"
     "SIGHUP replaces the nodes' processes by new ones, one after the other, and no request fails: after\n"
     "a build they run the new program.\n",
     "  flotilla dev --nodes 3 --demo\n"
     "  flotilla dev --nodes 1 shop/flotilla.yaml       the file that a cluster runs, too\n"
     "  flotilla dev --nodes 3 --data ./cluster         keeps the data\n"
     "  flotilla dev --nodes 3 --demo --exit-after 20   takes the tour by itself; 0: all held\n"
     "  kill -9 $(cat ./cluster/n1/flotilla.pid)        what it is made to survive\n",
     &DEV_FLAGS, cli_dev},
    {"dev cut", "NODE...", "part the nodes of a running flotilla dev from the others",
     "The two sides hear nothing of each other, as with a cut cable; clients still reach all nodes.\n"
     "Cuts add up, and hold for nodes that are started again.\n",
     "  flotilla dev cut n3\n"
     "  flotilla dev cut n1 n2 --port-base 9000\n",
     &DEV_CUT_FLAGS, cli_dev_cut},
    {"dev heal", "", "end all cuts of a running flotilla dev",
     "The nodes find each other within a second or two.\n",
     "  flotilla dev heal\n",
     &DEV_CUT_FLAGS, cli_dev_heal},
    {"server", "--data DIR", "run one node",
     "Stops in order on SIGTERM and SIGINT; kill -9 is safe too. SIGHUP opens the access log\n"
     "anew, and reads the secret and the certificate again. Exit codes: 0 stopped as asked; 1 could\n"
     "not start, or stopped by itself (a failed or full disk); 2 wrong settings.\n",
     "  flotilla server --data /var/lib/flotilla\n"
     "  flotilla server --config node1.yaml --log-level debug\n"
     "  flotilla server --id 1 --data ./n1 \\\n"
     "      --peers 1=127.0.0.1:8300,2=127.0.0.1:8310,3=127.0.0.1:8320\n"
     "  flotilla server --data /var/lib/flotilla --join 10.0.0.1:8300 \\\n"
     "      --peer-listen 10.0.0.4:8300 --secret-file /etc/flotilla/secret   one more, empty directory\n"
     "\n"
     "  node1.yaml:   id: 1\n"
     "                data: /var/lib/flotilla\n"
     "                peers: [1=127.0.0.1:8300, 2=127.0.0.1:8310, 3=127.0.0.1:8320]\n",
     &CONFIG_FLAGS, cli_server},
    {"upgrade", "--data DIR", "replace a running server by this program, without a pause",
     "The server starts this program with its own arguments and gives it its sockets and its data.\n"
     "No request fails: the gateway goes on meanwhile, and connections that are in use have 30 s\n"
     "(--drain) to end. Returns when the new process serves; when it cannot, the old one goes on.\n",
     "  flotilla upgrade --data /var/lib/flotilla               after a new version was installed\n"
     "  /opt/flotilla-next/flotilla upgrade --data ./n1         that program from now on\n",
     FLAGS_OF(FLAGS_UPGRADE), cli_upgrade},
    {"status", "", "who leads, and how every node is",
     "Asks every member itself. LAG is how many committed entries the node has not applied yet.\n"
     "Exit code 1 when nobody leads.\n",
     "  flotilla status\n"
     "  flotilla status --json --addr 127.0.0.1:8510\n",
     FLAGS_OF(FLAGS_COMMON), cli_status},
    {"top", "", "what goes through the gateways now, by service, instance and route",
     "Of all nodes together, anew each second; one table with --once, or when the output is no terminal.\n"
     "ERR/S: answers with 5xx; of instances also what they did not answer.\n",
     "  flotilla top\n"
     "  flotilla top --once --json\n",
     FLAGS_OF(FLAGS_TOP), cli_top},
    {"members ls", "", "who belongs to the cluster, and its part in it",
     "ROLE is what the node is now, WISH what it shall be; the leader makes the one follow the other,\n"
     "a step at a time. LAG is how many entries it is behind, roughly; 0: as good as none.\n",
     "  flotilla members ls\n"
     "  flotilla members ls --json\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_ls},
    {"members add", "ID", "take a member back that was removed",
     "With the data that it has, and as what it was: a worker gets no vote (flotilla members promote\n"
     "gives it one). A new node joins by itself: flotilla server --join HOST:PORT (the peer port of\n"
     "any member) with an empty data directory.\n",
     "  flotilla members add 4\n"
     "  flotilla members add 4 --worker\n",
     FLAGS_OF(FLAGS_MEMBERS_ADD), cli_members_add},
    {"members remove", "NODE", "let a member go, dead or alive",
     "NODE: its name or id. Refused when the voters that stay would have no living majority. Waits\n"
     "until it has gone (at most --timeout); then stop it, and wipe its directory before it joins\n"
     "again. Exit code 1 when it has not gone yet; the wish stays (undo: flotilla members add).\n",
     "  flotilla members remove n4\n"
     "  flotilla members remove 4 --timeout 60\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_remove},
    {"members promote", "NODE", "let a worker vote",
     "It votes as soon as it has the log, and when the number of voters stays odd, at most 5.\n",
     "  flotilla members promote n4\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_promote},
    {"members demote", "NODE", "make a voter a worker: it keeps the data and serves, without a vote",
     "",
     "  flotilla members demote n4\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_demote},
    {"members transfer", "[NODE]", "make another voter lead",
     "Without NODE the best one. No request fails by it: nobody waits for an election timeout.\n",
     "  flotilla members transfer\n"
     "  flotilla members transfer n2\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_transfer},
    {"members level", "[--raise | --keep | --auto]", "which commands the cluster uses, and when newer ones",
     "After an upgrade it goes on with what the old programs know, so that you can go back; an hour\n"
     "after the last node was replaced it rises by itself. Then old programs are refused.\n",
     "  flotilla members level\n"
     "  flotilla members level --raise\n",
     FLAGS_OF(FLAGS_LEVEL), cli_members_level},
    {"members", "", "the same as members ls", "",
     "  flotilla members\n",
     FLAGS_OF(FLAGS_COMMON), cli_members_ls},
    {"groups ls", "", "the data groups, where they are, and who leads them",
     "CHANGES: replicas that come (+) and go (-). The cluster spreads them evenly by itself.\n",
     "  flotilla groups ls\n"
     "  flotilla groups ls --json\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_ls},
    {"groups add", "[N]", "make N more groups (default 1)",
     "Waits until all serve.\n",
     "  flotilla groups add 8\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_add},
    {"groups remove", "GROUP", "remove a group with all that is in it, for good", "",
     "  flotilla groups remove 5\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_remove},
    {"groups move", "GROUP FROM TO", "move a replica from one node to another",
     "FROM, TO: names or ids. When that leaves the nodes uneven, another group moves the other way.\n",
     "  flotilla groups move 5 n1 n4\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_move},
    {"groups lead", "GROUP NODE", "let another replica lead a group",
     "NODE: its name or id.\n",
     "  flotilla groups lead 5 n2\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_lead},
    {"groups size", "GROUP N", "let a group have N replicas: 1, 3 or 5, or 0 for as many as the others",
     "",
     "  flotilla groups size 5 1\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_size},
    {"groups", "", "the same as groups ls", "",
     "  flotilla groups\n",
     FLAGS_OF(FLAGS_COMMON), cli_groups_ls},
    {"rules ls", "", "rules about logs and metrics, and what fires",
     "As the node that is asked sees them: the three with the lowest ids look.\n",
     "  flotilla rules ls\n",
     FLAGS_OF(FLAGS_COMMON), cli_rules_ls},
    {"rules set", "NAME QUERY", "a query in LogQL or PromQL that should find nothing",
     "What it finds shows in flotilla status, and goes to the webhook. See docs/logs.md.\n",
     "  flotilla rules set down 'up == 0' --for 1m --webhook https://chat.example/hooks/abc\n"
     "  flotilla rules set errors 'sum(rate({service_name=\"shop\"} |= \"error\" [5m])) > 1'\n",
     FLAGS_OF(FLAGS_RULE), cli_rules_set},
    {"rules rm", "NAME", "remove a rule", "",
     "  flotilla rules rm down\n",
     FLAGS_OF(FLAGS_COMMON), cli_rules_rm},
    {"settings ls", "", "what can be set for the whole cluster", "",
     "  flotilla settings ls\n",
     FLAGS_OF(FLAGS_COMMON), cli_settings_ls},
    {"settings set", "NAME VALUE", "change a setting, for the whole cluster at once", "",
     "  flotilla settings set groups.patience_ms 60000\n",
     FLAGS_OF(FLAGS_COMMON), cli_settings_set},
    {"settings reset", "NAME", "back to the default", "",
     "  flotilla settings reset groups.patience_ms\n",
     FLAGS_OF(FLAGS_COMMON), cli_settings_reset},
    {"access init", "", "ask callers for tokens from now on, and make the first one",
     "That one may do everything. Programs that show none are refused then, unless --allow.\n",
     "  flotilla access init --save root.token\n"
     "  export FLOTILLA_TOKEN=$(cat root.token)\n",
     FLAGS_OF(FLAGS_ACCESS_INIT), cli_access_init},
    {"access default", "allow|deny", "what holds where no policy speaks", "",
     "  flotilla access default deny\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_default},
    {"access token ls", "", "all tokens, without their secrets", "",
     "  flotilla access token ls\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_tokens},
    {"access token add", "", "make a token", "",
     "  flotilla access token add --policy shop --note 'the shop' --save shop.token\n"
     "  flotilla access token add --service web --ttl 12h\n",
     FLAGS_OF(FLAGS_TOKEN_ADD), cli_access_token_add},
    {"access token rm", "ID", "end a token, at once", "",
     "  flotilla access token rm 7b1c4f0e-5d0a-4a52-9c2e-0d6a1f1f9a11\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_token_rm},
    {"access policy ls", "", "all policies", "",
     "  flotilla access policy ls\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_policies},
    {"access policy show", "NAME", "print a policy's rules", "",
     "  flotilla access policy show shop\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_policy_show},
    {"access policy put", "NAME RULES", "make a policy, or change it",
     "RULES: as Consul's, in HCL or JSON; @FILE; -: standard input.\n",
     "  flotilla access policy put shop 'key_prefix \"shop/\" { policy = \"write\" }'\n",
     FLAGS_OF(FLAGS_POLICY_PUT), cli_access_policy_put},
    {"access policy rm", "NAME", "remove a policy from all that have it", "",
     "  flotilla access policy rm shop\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_policy_rm},
    {"access role ls", "", "all roles: policies that belong together", "",
     "  flotilla access role ls\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_roles},
    {"access role put", "NAME", "make a role, or change it", "",
     "  flotilla access role put operators --policy shop --policy gateway\n",
     FLAGS_OF(FLAGS_ROLE_PUT), cli_access_role_put},
    {"access role rm", "NAME", "remove a role", "",
     "  flotilla access role rm operators\n",
     FLAGS_OF(FLAGS_COMMON), cli_access_role_rm},
    {"kv get", "KEY", "print a value",
     "Exit code 1 when there is no such key. With --json its row: Value is base64.\n",
     "  flotilla kv get greeting\n"
     "  flotilla kv get config/db --json\n"
     "  flotilla kv get greeting --stale        from this node, even without a leader\n",
     FLAGS_OF(FLAGS_READ), cli_kv_get},
    {"kv put", "KEY VALUE", "write a value; done means on the disks of a majority",
     "VALUE: a word, - for standard input, @FILE for a file.\n",
     "  flotilla kv put greeting hello\n"
     "  flotilla kv put config/db @db.json --flags 7\n"
     "  date | flotilla kv put now -\n",
     FLAGS_OF(FLAGS_PUT), cli_kv_put},
    {"kv cas", "KEY VALUE", "write a value if nobody did meanwhile",
     "Exit code 1 when the key has another index; then nothing was written.\n",
     "  flotilla kv cas lock me --index 0       only if there is no such key\n"
     "  flotilla kv get lock --json             ModifyIndex, say 17\n"
     "  flotilla kv cas lock you --index 17\n",
     FLAGS_OF(FLAGS_CAS), cli_kv_cas},
    {"kv delete", "KEY", "delete a key, or all under a prefix",
     "Deleting what is not there is a success.\n",
     "  flotilla kv delete greeting\n"
     "  flotilla kv delete config/ --recurse\n",
     FLAGS_OF(FLAGS_DELETE), cli_kv_delete},
    {"kv ls", "[PREFIX]", "list keys", "",
     "  flotilla kv ls\n"
     "  flotilla kv ls config/ --json\n",
     FLAGS_OF(FLAGS_READ), cli_kv_ls},
    {"kv watch", "[KEY]", "print what is there, then each change",
     "KEY/ and nothing mean all keys below. It goes on when the server was away.\n",
     "  flotilla kv watch config/db\n"
     "  flotilla kv watch config/ --json | jq -r .key\n",
     FLAGS_OF(FLAGS_WATCH), cli_kv_watch},
    {"kv export", "[PREFIX]", "print keys as \"consul kv export\" does", "",
     "  flotilla kv export > all.json\n"
     "  flotilla kv export config/ | consul kv import -\n",
     FLAGS_OF(FLAGS_READ), cli_kv_export},
    {"kv import", "FILE", "write the keys of such a file; -: standard input",
     "Nothing is written when the file is wrong. Keys that it does not name stay.\n",
     "  flotilla kv import all.json\n"
     "  consul kv export | flotilla kv import -\n",
     FLAGS_OF(FLAGS_COMMON), cli_kv_import},
    {"services", "[NAME]", "services and their instances", "",
     "  flotilla services\n"
     "  flotilla services hello                 its instances, and what failing checks say\n",
     FLAGS_OF(FLAGS_READ), cli_services},
    {"service mode", "NAME ap|cp|default", "whether a service is registered without a majority, too",
     "ap: every node takes registrations, also one that is cut off, and all agree a moment later.\n"
     "cp: a majority takes them, and all agree at once. default: Eureka's are AP, Consul's CP.\n"
     "Znodes are always CP. Instances stay while the mode changes. See docs/consistency.md.\n",
     "  flotilla service mode orders ap\n",
     FLAGS_OF(FLAGS_COMMON), cli_service_mode},
    {"service history", "NAME", "who changed what of a service, and when",
     "As the node that is asked has seen it, also when it is cut off. What happened while it was away,\n"
     "others know: --addr. See docs/services.md.\n",
     "  flotilla service history orders\n",
     FLAGS_OF(FLAGS_COMMON), cli_service_history},
    {"service", "NAME", "each instance: who registered it, its checks, why it is not served",
     "Of a service that is called mode or history: flotilla service -- history\n",
     "  flotilla service orders\n",
     FLAGS_OF(FLAGS_READ), cli_service},
    {"config ls", "", "prefixes that are both keys and znodes, and open releases", "",
     "  flotilla config ls\n",
     FLAGS_OF(FLAGS_READ), cli_config_ls},
    {"config share", "PREFIX", "make a folder of Consul's keys and of ZooKeeper's nodes one",
     "From then on a write through either protocol is in both, and in the history. Where the two differ\n"
     "now, that is listed and nothing is done, until --keep names a side. See docs/configuration.md.\n",
     "  flotilla config share config/\n"
     "  flotilla config share config/ --keep consul\n",
     FLAGS_OF(FLAGS_SHARE), cli_config_share},
    {"config unshare", "PREFIX", "end that: both keep what they have", "",
     "  flotilla config unshare config/\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_unshare},
    {"config set", "PREFIX NAME=VALUE...", "write several shared keys as one change",
     "VALUE @FILE: what the file has; -: standard input.\n",
     "  flotilla config set config/orders/ db/pool=20 db/url=jdbc:postgresql://db2/orders\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_set},
    {"config history", "[PREFIX]", "changes of shared keys: when, who, through what",
     "PREFIX, here and for diff and rollback: all keys that begin so.\n",
     "  flotilla config history config/orders/\n",
     FLAGS_OF(FLAGS_CONFIG_HISTORY), cli_config_history},
    {"config diff", "PREFIX [VERSION [VERSION]]", "what differs between two versions",
     "With one: between that and now. With none: what the last change did.\n",
     "  flotilla config diff config/orders/\n"
     "  flotilla config diff config/orders/ 12 15\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_diff},
    {"config rollback", "PREFIX [VERSION]", "make shared keys what they were in a version",
     "Without VERSION: before their last change. It is one change, which can be taken back in turn.\n",
     "  flotilla config rollback config/orders/\n"
     "  flotilla config rollback config/orders/ 12\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_rollback},
    {"config release", "PREFIX NAME=VALUE... --label LABEL", "other values for some instances first",
     "Who reads from the address of an instance with that label gets these values, through Consul's\n"
     "protocol and ZooKeeper's. The keys must be there. Again with the same PREFIX: replaces the values.\n",
     "  flotilla config release config/orders/ db/pool=50 --label canary --service orders\n"
     "  flotilla config release config/orders/ data=@orders.yaml --label track=beta\n",
     FLAGS_OF(FLAGS_RELEASE), cli_config_release},
    {"config promote", "PREFIX", "end a release: its values are everybody's", "",
     "  flotilla config promote config/orders/\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_promote},
    {"config withdraw", "PREFIX", "end a release: its readers have everybody's values again", "",
     "  flotilla config withdraw config/orders/\n",
     FLAGS_OF(FLAGS_COMMON), cli_config_withdraw},
    {"route add", "--service NAME", "send requests of a host and path to a service",
     "Takes effect on all gateways within milliseconds. The most exact host wins, then the longest\n"
     "path. The same host and path again, or the same id, replaces the route.\n",
     "  flotilla route add --host '*' --path / --service hello\n"
     "  flotilla route add --host shop.example.com --path /api --service cart --id cart\n",
     FLAGS_OF(FLAGS_ROUTE_ADD), cli_route_add},
    {"route rm", "ID", "remove a route", "",
     "  flotilla route rm cart\n",
     FLAGS_OF(FLAGS_COMMON), cli_route_rm},
    {"route ls", "", "list the routes", "",
     "  flotilla route ls\n",
     FLAGS_OF(FLAGS_READ), cli_route_ls},
    {"route explain", "METHOD URL", "what would happen to a request at the gateway, and why",
     "Nothing is sent. Which routes were looked at, who would get it, how the instances are, and what\n"
     "would refuse it: as the asked node's gateway has it at this moment. Exit code 1: refused.\n",
     "  flotilla route explain GET http://shop.example/api/orders\n"
     "  flotilla route explain POST /api/orders -H 'X-Canary: yes' -H 'Host: shop.example'\n",
     FLAGS_OF(FLAGS_EXPLAIN), cli_route_explain},
    {"breakers", "", "services and instances that fail, and those that are left alone for it",
     "One line for each node that has something to say, all threads of its gateway together; FAILED of\n"
     "so many requests in ten seconds. LEFT: until the first one is let through again. --json: each\n"
     "thread (\"edge\") by itself.\n",
     "  flotilla breakers\n",
     FLAGS_OF(FLAGS_COMMON), cli_breakers},
    {"breaker open", "SERVICE [INSTANCE]", "send a service, or an instance, no requests",
     "INSTANCE: its id or HOST:PORT. Holds for all gateways, also when they start again, until the\n"
     "next order: breaker auto lets the gateways judge again.\n",
     "  flotilla breaker open orders\n"
     "  flotilla breaker open orders 10.0.0.7:8080\n",
     FLAGS_OF(FLAGS_COMMON), cli_breaker_open},
    {"breaker close", "SERVICE [INSTANCE]", "send it requests, however many fail", "",
     "  flotilla breaker close orders\n",
     FLAGS_OF(FLAGS_COMMON), cli_breaker_close},
    {"breaker auto", "SERVICE [INSTANCE]", "let the gateways judge again", "",
     "  flotilla breaker auto orders\n",
     FLAGS_OF(FLAGS_COMMON), cli_breaker_auto},
    {"apply", "-f FILE", "make a file the gateway's configuration, for the whole cluster at once",
     "The file is the whole truth: routes and services that are not in it go. Prints what changes.\n"
     "Nothing changes when anything in it is wrong. Its form: docs/gateway.md.\n",
     "  flotilla apply -f gateway.yaml\n"
     "  flotilla gateway | sed 's/orders-1/orders-2/' | flotilla apply -f - --note 'new orders'\n",
     FLAGS_OF(FLAGS_APPLY), cli_apply},
    {"diff", "-f FILE", "what apply would change", "",
     "  flotilla diff -f gateway.yaml\n",
     FLAGS_OF(FLAGS_FILE), cli_diff},
    {"gateway", "", "print the gateway's configuration as a file, for apply", "",
     "  flotilla gateway > gateway.yaml\n",
     FLAGS_OF(FLAGS_READ), cli_gateway},
    {"changes", "", "what has changed: services, instances, members, leaders, routes, settings",
     "As the node that is asked has seen it; it keeps 2048 changes, also over a restart.\n"
     "What happened while it was away, others know: --addr.\n",
     "  flotilla changes\n"
     "  flotilla changes --since 2h --json\n",
     FLAGS_OF(FLAGS_CHANGES), cli_changes},
    {"history", "", "versions of the gateway's configuration: when, who, why, what", "",
     "  flotilla history\n",
     FLAGS_OF(FLAGS_COMMON), cli_history},
    {"wal dump", "--data DIR", "print and check a node's write-ahead log",
     "Reads only: no lock, no repair. What it calls damaged is what the node would find at its next\n"
     "start (docs/disk-format.md). Of a running node the newest records may be missing. Filters\n"
     "choose what is printed; everything is read, and damage is always said. With --json: objects\n"
     "of type directory, record, damage, torn or end, group, total.\n"
     "Exit codes: 0 whole, or only torn at its end; 1 damaged or unreadable; 2 wrong command line.\n",
     "  flotilla wal dump --data /var/lib/flotilla --limit 0     only the verdict and the summary\n"
     "  flotilla wal dump --data ./n1 --group 1 --from 100 --to 120 --payload\n"
     "  flotilla wal dump --data ./n1 --json | grep '\"command\":\"kv_put\"'\n",
     FLAGS_OF(FLAGS_WAL_DUMP), cli_wal_dump},
    {"snapshot inspect", "FILE_OR_DIR", "check snapshot files and show what is in them",
     "FILE_OR_DIR: a snapshot file, a directory of such files, or a node's data directory. Reads\n"
     "only, and every byte: checksums, order, counts, digest. With --json: objects of type\n"
     "snapshot, table, row, damage, passed_over, total.\n"
     "Exit codes: 0 whole; 1 damaged, unreadable or not there; 2 wrong command line.\n",
     "  flotilla snapshot inspect /var/lib/flotilla\n"
     "  flotilla snapshot inspect ./n1/snapshots --rows --prefix config/ --limit 50\n"
     "  flotilla snapshot inspect ./n1 --json | grep '\"type\":\"table\"'\n",
     FLAGS_OF(FLAGS_SNAPSHOT_INSPECT), cli_snapshot_inspect},
    {"secret new", "[FILE]", "make the cluster's secret: 256 random bits",
     "Into FILE (new, mode 600; its directory is made, too), or to standard output. Whoever has the\n"
     "secret is a node of the cluster: it is generated, never thought up; pass-phrases are refused.\n",
     "  flotilla secret new /etc/flotilla/secret\n"
     "  flotilla server --data /var/lib/flotilla --secret-file /etc/flotilla/secret ...\n",
     NO_FLAGS, cli_secret_new},
    {"secret rotate", "FILE add|switch|drop", "take one step of replacing the cluster's secret",
     "add: a new secret in line 2, accepted by whoever has the file. switch: it becomes line 1, the\n"
     "one that nodes dial with. drop: line 2, now the old one, goes (before the switch: the rotation\n"
     "is called off). After each step the file is copied to every node and every server gets SIGHUP;\n"
     "no connection is refused on the way. The file is replaced at once or not at all.\n",
     "  flotilla secret rotate /etc/flotilla/secret add\n"
     "  flotilla secret rotate /etc/flotilla/secret switch\n"
     "  flotilla secret rotate /etc/flotilla/secret drop\n",
     NO_FLAGS, cli_secret_rotate},
    {"secret set", "PATH", "seal a value for services, and deploy those again that name it",
     "The value is asked for, or read from standard input; a single line is taken without its end.\n"
     "It does not wait for the rollouts. Exit code 1 also when a service could not be deployed.\n",
     "  flotilla secret set shop/db < password.txt\n"
     "  flotilla secret set shop/key --from-file key.pem\n",
     FLAGS_OF(FLAGS_SECRET_SET), cli_secret_set},
    {"secret list", "", "the secrets of services and their versions, without values", "",
     "  flotilla secret list\n",
     FLAGS_OF(FLAGS_SECRETS), cli_secret_list},
    {"secret remove", "PATH", "remove all versions of a secret that no kept release names", "",
     "  flotilla secret remove shop/db\n",
     FLAGS_OF(FLAGS_SECRETS), cli_secret_remove},
    {"snapshot save", "FILE", "back the cluster's state up to a file",
     "From any node, while everybody works. Holds every write that was acknowledged before the\n"
     "command began; with --stale what the node knows, even without a leader. FILE gets its name\n"
     "when it is whole, verified and on the disk.\n"
     "It holds key-values, ZooKeeper's nodes, services, checks, routes, settings and members, and what\n"
     "is in data groups.\n"
     "Exit codes: 0 done; 1 failed, no FILE; 2 wrong command line; 3 the server did not answer.\n",
     "  flotilla snapshot save backup.snap\n"
     "  flotilla snapshot save /backup/$(date +%F).snap --addr 127.0.0.1:8510\n"
     "  flotilla snapshot inspect backup.snap\n",
     FLAGS_OF(FLAGS_SNAPSHOT_SAVE), cli_snapshot_save},
    {"snapshot restore", "FILE --addr HOST:PORT | --data DIR --id N",
     "make a backup the state: of a running cluster, or of a new one",
     "--addr: while everybody works. Key-values, ZooKeeper's nodes, services, checks, routes and\n"
     "settings become the backup's at once, on all nodes, and before that each data group does; the\n"
     "members stay. Until all of it was verified nothing changes.\n"
     "--data: offline. Makes the data directory of the only voter of a new cluster. Start it with\n"
     "flotilla server --data DIR --id N; the others join with empty directories. Nodes of the old\n"
     "cluster are refused. See docs/recovery.md, \"Backup and restore\".\n"
     "Exit codes: 0 done; 1 refused or failed; 2 wrong command line; 3 the server did not answer:\n"
     "then it may still happen.\n",
     "  flotilla snapshot restore backup.snap --addr 127.0.0.1:8500\n"
     "  flotilla snapshot restore backup.snap --data /var/lib/flotilla --id 1\n",
     FLAGS_OF(FLAGS_SNAPSHOT_RESTORE), cli_snapshot_restore},
    {"recover", "--data DIR", "go on with one survivor when the majority is lost for good",
     "Offline: the node must be stopped. Without --i-accept-data-loss nothing is changed and the\n"
     "exit code is 1: read what may be lost. Of several survivors take the one with the highest\n"
     "term of its last entry, then the latest last entry. The node becomes the only voter of a new\n"
     "cluster with its data; nodes of the old one are refused until their directories are wiped\n"
     "(docs/recovery.md, \"Disaster recovery\").\n"
     "Exit codes: 0 recovered; 1 only reported, or refused; 2 wrong command line.\n",
     "  flotilla recover --data /var/lib/flotilla\n"
     "  flotilla recover --data /var/lib/flotilla --i-accept-data-loss\n",
     FLAGS_OF(FLAGS_RECOVER), cli_recover},
    {"zk ls", "[PATH]", "list the children of a ZooKeeper node", "",
     "  flotilla zk ls\n"
     "  flotilla zk ls /services -r\n",
     FLAGS_OF(FLAGS_ZK_LS), cli_zk_ls},
    {"zk get", "PATH", "print a node's data", "With --json its fields, too; value is base64.\n",
     "  flotilla zk get /config/db\n"
     "  flotilla zk get /config/db --zookeeper zk1:2181,zk2:2181\n",
     FLAGS_OF(FLAGS_ZK_READ), cli_zk_get},
    {"zk set", "PATH VALUE", "change a node's data",
     "VALUE: a word, - for standard input, @FILE for a file.\n",
     "  flotilla zk set /config/db @db.json\n"
     "  flotilla zk set /config/db new --version 3\n",
     FLAGS_OF(FLAGS_ZK_SET), cli_zk_set},
    {"zk create", "PATH [VALUE]", "make a node, and print its path",
     "VALUE as of zk set. ACL: SCHEME:ID:PERMS,... with the letters c create, d delete, r read,\n"
     "w write, a admin.\n",
     "  flotilla zk create /config/db/host 10.0.0.7 --parents\n"
     "  flotilla zk create /locks/job- --sequential --ephemeral      until Ctrl-C\n"
     "  flotilla zk create /private x --auth me --acl auth::cdrwa\n",
     FLAGS_OF(FLAGS_ZK_CREATE), cli_zk_create},
    {"zk rm", "PATH", "delete a node", "",
     "  flotilla zk rm /config/db/host\n"
     "  flotilla zk rm /config -r\n",
     FLAGS_OF(FLAGS_ZK_RM), cli_zk_rm},
    {"zk stat", "PATH", "when a node was made and changed, its versions, size and owner", "",
     "  flotilla zk stat /config/db\n",
     FLAGS_OF(FLAGS_ZK_READ), cli_zk_stat},
    {"zk watch", "PATH", "print what happens to a node and below it, until Ctrl-C",
     "A line for each change: created, deleted or changed, and the path. The node need not be there.\n"
     "When the server goes, it finds another one, and says on standard error that it did.\n",
     "  flotilla zk watch /services\n"
     "  flotilla zk watch / --json\n",
     FLAGS_OF(FLAGS_ZK_READ), cli_zk_watch},
    {"zk acl", "PATH [ACL]", "print who may do what with a node, or change it",
     "ACL: SCHEME:ID:PERMS,... with the letters c create, d delete, r read, w write, a admin.\n",
     "  flotilla zk acl /config\n"
     "  flotilla zk acl /config world:anyone:r,auth::cdrwa --auth me -r\n",
     FLAGS_OF(FLAGS_ZK_ACL), cli_zk_acl},
    {"import consul", "URL|SNAPSHOT", "copy keys, services, policies and tokens of a Consul here",
     "From a running one, with CONSUL_HTTP_TOKEN, or from a file of consul snapshot save. What is here\n"
     "by the same name is replaced. --follow looks every second, and removes what it has copied when\n"
     "that goes there. Nothing is written there. See docs/consul-agent.md.\n",
     "  flotilla import consul backup.snap\n"
     "  flotilla import consul http://consul1:8500 --follow\n",
     FLAGS_OF(FLAGS_IMPORT_REGISTRY), cli_import_consul},
    {"import eureka", "URL", "copy the instances of a running Eureka here",
     "URL is what its clients have as defaultZone; its login may also be FLOTILLA_EUREKA_AUTH, as\n"
     "USER:PASSWORD. An instance stays for one lease, unless its client changes over in that time, or\n"
     "--follow renews it: that looks every 5 seconds, more often when leases are short. Nothing is\n"
     "written there. See docs/protocols/eureka.md.\n",
     "  flotilla import eureka http://eureka1:8761/eureka\n"
     "  flotilla import eureka http://eureka1:8761/eureka --follow\n",
     FLAGS_OF(FLAGS_IMPORT_REGISTRY), cli_import_eureka},
    {"zookeeper import", "--from HOST:PORT,...", "copy the tree of a running ZooKeeper ensemble here",
     "Data, access lists, versions, times and zxids, so that its clients can change over. Ephemeral\n"
     "nodes belong to their clients and are listed. What is here by the same path is replaced, nothing\n"
     "is deleted: run it again for what has changed. See docs/protocols/zookeeper.md.\n",
     "  flotilla zookeeper import --from zk1:2181,zk2:2181,zk3:2181 --auth-file super\n"
     "  flotilla zookeeper import --from zk1:2181 --path /config --addr 127.0.0.1:8510\n",
     FLAGS_OF(FLAGS_IMPORT), cli_zookeeper_import},
    {"zookeeper export", "--to HOST:PORT,...", "copy our tree to a running ZooKeeper ensemble",
     "Data, access lists, containers and times to live; versions and zxids are the ensemble's own.\n"
     "What is there by the same path is replaced, nothing is deleted.\n",
     "  flotilla zookeeper export --to zk1:2181,zk2:2181,zk3:2181 --auth-file super\n",
     FLAGS_OF(FLAGS_EXPORT), cli_zookeeper_export},
    {"zookeeper", "[-Dname=value ...] ZOO.CFG", "run one node in place of a ZooKeeper server",
     "In the foreground; stops in order on SIGTERM. Reads the file and dataDir/myid as they are, keeps\n"
     "its data in dataDir/flotilla, and says which settings it does not honour. The HTTP API and the\n"
     "gateway are on loopback, 6319 and 5899 above clientPort. Nodes on several machines need a\n"
     "cluster secret in dataDir/flotilla.secret. -Dflotilla.NAME=VALUE: a setting of flotilla server.\n"
     "Flags of the Java machine are passed over, so a start script may call this in place of java.\n",
     "  flotilla zookeeper /etc/zookeeper/conf/zoo.cfg\n"
     "  flotilla zookeeper -Dflotilla.http=127.0.0.1:8500 zoo.cfg\n"
     "  flotilla secret new /var/lib/zookeeper/flotilla.secret       then copy it to the others\n",
     NO_FLAGS, cli_zookeeper},
    {"nats-server", "", "run one node in place of a nats-server",
     "Takes nats-server's flags (-p, -a, -m, -js, -sd, -c, -t, --cluster, --routes, --signal, ...) and\n"
     "its file; so does this program by a link called nats-server. What has no meaning here is named in\n"
     "one warning. --flotilla NAME=VALUE: a setting of flotilla server. Servers on several machines need\n"
     "a cluster secret in STORE_DIR/flotilla.secret. See docs/nats-server.md.\n",
     "  flotilla nats-server -js -sd /var/lib/nats -m 8222\n"
     "  flotilla nats-server -t -c /etc/nats-server.conf\n",
     NO_FLAGS, cli_nats_server},
    {"consul agent", "", "run one node, or an agent, in place of Consul's",
     "Takes Consul's flags and its files, HCL and JSON, and those of flotilla server beside them. What\n"
     "has no meaning here is named in one warning. SIGHUP and consul reload read services and checks\n"
     "again. Servers on several machines need a cluster secret in DATA-DIR/flotilla.secret. See\n"
     "docs/consul-agent.md.\n",
     "  flotilla consul agent -dev\n"
     "  flotilla consul agent -config-dir /etc/consul.d\n"
     "  flotilla consul agent -server -bootstrap-expect 3 -retry-join 10.0.0.1 -data-dir /opt/consul\n",
     NO_FLAGS, cli_consul_agent},
    {"consul validate", "FILE|FOLDER ...", "say what flotilla consul agent would make of Consul's files",
     "Its flags may stand beside them. Nothing is started. Exit code 1: it would not start.\n",
     "  flotilla consul validate /etc/consul.d\n",
     NO_FLAGS, cli_consul_validate},
    {"consul version", "", "print the version of Consul's API that is spoken, as Consul does",
     "For scripts that ask before they start an agent. -format=json: as JSON.\n",
     "  flotilla consul version\n",
     NO_FLAGS, cli_consul_version},
    {"version", "", "print the version", "",
     "  flotilla version\n",
     FLAGS_OF(FLAGS_COMMON), cli_version},
};

/* clang-format on */

const struct cli_command *const CLI_GENERAL = COMMANDS;
const size_t CLI_GENERAL_COMMANDS = sizeof(COMMANDS) / sizeof(COMMANDS[0]);
