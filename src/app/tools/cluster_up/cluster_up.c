/* Defines the commands that manage machines over ssh, with their flags and help. */
#include "cluster_up/cluster_up.h"

#include "cluster_up/up_priv.h"

/* clang-format off */
#define AT(field) offsetof(struct up_options, field)
#define FLAGS_SSH                                                                                  \
    {"ssh-option", FLAG_TEXTS, "NAME=VALUE", "Option for ssh, such as IdentityFile=key; repeatable", AT(ssh_options)}, \
    {"timeout", FLAG_SECONDS, "DURATION", "How long to wait for a node to become healthy (default 2m)", AT(common.timeout_s)}
#define FLAGS_SHARED                                                                               \
    {"from", FLAG_TEXTS, "PATH", "Package, static binary or directory of them; repeatable (default: those of this installation)", AT(from)}, \
    FLAGS_SSH
#define FLAGS_NEW_MACHINE                                                                          \
    {"network", FLAG_TEXT, "ADDR/BITS", "Network for traffic between the nodes (default: a private one that works, or else the public addresses)", AT(network)}, \
    {"no-runtimes", FLAG_SWITCH, NULL, "Do not install Python's venv, Java and Node.js", AT(no_runtimes)}, \
    {"no-firewall-check", FLAG_SWITCH, NULL, "Do not test connections, and use each machine's first private address", AT(no_firewall_check)}
#define FLAGS_REMOVAL                                                                              \
    {"name", FLAG_TEXT, "NAME", "Context of the cluster (default: the current one)", AT(name)}, \
    {"abandon-data", FLAG_SWITCH, NULL, "Continue although the machine has the only copy of volumes or streams", AT(abandon_data)}

static const struct flag FLAGS_UP[] = {
    {"alerts", FLAG_TEXT, "URL", "Webhook, chat or Alertmanager URL that receives alerts, or @FILE", AT(alerts)},
    {"backup", FLAG_TEXT, "REPOSITORY", "Location for nightly off-site backups, with credentials as for flotilla backups init; with --restore, also the ID of a backup", AT(backup)},
    {"backup-ssh-key", FLAG_TEXT, "FILE", "Private key for an SFTP repository", AT(ssh_key)},
    {"backup-known-hosts", FLAG_TEXT, "FILE", "Host keys of the SFTP server", AT(known_hosts)},
    {"restore", FLAG_TEXT, "KEYFILE", "Restore a lost cluster on these machines, from the newest off-site backup", AT(restore)},
    {"cluster", FLAG_TEXT, "ID", "With --restore, the cluster to restore from a shared repository", AT(cluster)},
    {"email", FLAG_TEXT, "ADDRESS", "Contact address for the CA of the gateway's certificates", AT(email)},
    {"console", FLAG_TEXT, "HOST", "Serve the console and git on this public host name, and print a link for the first admin", AT(console)},
    {"admin", FLAG_TEXT, "NAME", "Name of that admin (default: the address of --email, or admin)", AT(admin)},
    {"acme-directory", FLAG_TEXT, "URL", "ACME directory of that CA (default: Let's Encrypt)", AT(acme_directory)},
    {"acme-ca", FLAG_TEXT, "FILE", "CA certificates of a private ACME server", AT(acme_ca)},
    {"name", FLAG_TEXT, "NAME", "Name of the context (default: the first machine's host name)", AT(name)},
    FLAGS_NEW_MACHINE,
    {"open-service-ports", FLAG_SWITCH, NULL, "Do not close the ports of deployed services to machines outside the cluster", AT(open_service_ports)},
    {"encrypt", FLAG_SWITCH, NULL, "Move the service traffic of an existing cluster into a WireGuard tunnel, after testing it", AT(encrypt)},
    {"no-encryption", FLAG_SWITCH, NULL, "Do not encrypt the service traffic of a new cluster", AT(no_encryption)},
    FLAGS_SHARED, CLI_FLAG_YES};
static const struct flag FLAGS_UPGRADE[] = {
    {"dry-run", FLAG_SWITCH, NULL, "Only check the cluster's health, and print its upgrade notes", AT(dry_run)}, FLAGS_SHARED};
static const struct flag FLAGS_REPLACE[] = {FLAGS_REMOVAL, FLAGS_NEW_MACHINE, FLAGS_SHARED, CLI_FLAG_YES};
static const struct flag FLAGS_REMOVE[] = {FLAGS_REMOVAL, FLAGS_SSH, CLI_FLAG_YES};
#define FLAG_CONFIG {"config", FLAG_TEXT, "FILE", "Server configuration file (default /etc/flotilla/flotilla.yaml)", offsetof(struct up_node_options, config)}
static const struct flag FLAGS_CONFIGURE[] = {FLAG_CONFIG};
static const struct flag FLAGS_INSPECT[] = {
    FLAG_CONFIG, {"json", FLAG_SWITCH, NULL, "Print errors as JSON too", offsetof(struct up_node_options, json)}};

static const struct cli_command COMMANDS[] = {
    {"cluster up", "[MACHINE...]", "Set up a secured cluster over ssh, or add machines to it",
     "MACHINE is [USER@]HOST[:PORT], an ssh alias, or localhost. It needs systemd, and root or sudo. The\n"
     "command checks systems, ports, clocks and firewalls before it changes anything. It then installs\n"
     "Flotilla, joins the nodes, turns on tokens, TLS, WireGuard, the public gateway, automatic certificates\n"
     "and backups, and saves a context. Automatic certificates accept the CA's terms of service.\n"
     "Run it again to resume, to add machines, or to get a context on another computer. Without MACHINE,\n"
     "it uses the machines of the current context. It asks before it changes a cluster that is in use,\n"
     "and before a flag replaces a setting of a cluster that was created at feature version 5 or later.\n",
     "  flotilla cluster up root@a root@b root@c --alerts https://hooks.slack.com/services/...\n"
     "  flotilla cluster up root@a root@b root@c root@d          add a machine\n"
     "  flotilla cluster up root@x root@y root@z --restore backup.key\n",
     FLAGS_OF(FLAGS_UP), .run = up_run_up},
    {"cluster upgrade", "[MACHINE...]", "Upgrade a cluster over ssh, one node at a time",
     "Installs the version of this command, or that of --from, without downtime. The command prints\n"
     "the upgrade notes that apply to the cluster, takes a backup, waits for a healthy cluster before and\n"
     "after each node, and stops at the first problem.\n"
     "Without MACHINE, it uses the machines that flotilla cluster up has saved in the current context.\n",
     "  flotilla cluster upgrade --dry-run\n"
     "  flotilla cluster upgrade\n"
     "  flotilla cluster upgrade root@a root@b root@c --from flotilla_0.4.0_amd64.deb\n",
     FLAGS_OF(FLAGS_UPGRADE), .run = up_run_upgrade},
    {"cluster replace", "OLD NEW", "Replace a running or dead machine over ssh",
     "OLD is a machine of the current context, or the name of a node. NEW is a machine as for cluster up;\n"
     "it can be OLD after a new installation. The command adds NEW with the cluster's version, moves the\n"
     "volumes of a running OLD to it, and then removes OLD as cluster rm does. Run it again to resume.\n",
     "  flotilla cluster replace root@c root@d\n"
     "  flotilla cluster replace n3 root@d\n",
     FLAGS_OF(FLAGS_REPLACE), .run = up_run_replace},
    {"cluster remove", "MACHINE", "Remove a running or dead machine over ssh",
     "MACHINE is a machine of the current context, or the name of a node. The command moves its instances,\n"
     "vote and replicas to the other nodes, stops Flotilla on it, and updates the firewalls and your\n"
     "contexts. It changes nothing if the cluster would lose its quorum or the only copy of a volume.\n"
     "Asks for confirmation on a terminal. Run it again to resume.\n",
     "  flotilla cluster rm root@d\n"
     "  flotilla cluster rm n4 --yes\n",
     FLAGS_OF(FLAGS_REMOVE), .run = up_run_remove},
    {"cluster inspect", "", "Print this machine's ports and cluster ID as JSON",
     "Run this command as root. flotilla cluster up runs it on each machine.\n",
     "  flotilla cluster inspect\n",
     FLAGS_OF(FLAGS_INSPECT), .run = up_run_inspect},
    {"cluster configure", "KEY VALUE...", "Change this machine's configuration and reload its node",
     "Run this command as root. The keys are the flags of flotilla server. Comments and other settings\n"
     "are kept. If the server rejects the change, the file is restored.\n",
     "  flotilla cluster configure public true http-tls :8501\n",
     FLAGS_OF(FLAGS_CONFIGURE), .run = up_run_configure},
};

static const struct cli_topic TOPIC = {"cluster", CLI_ROWS(COMMANDS)};

const struct cli_table CLUSTER_UP_CLI = {.topics = {&TOPIC}};
/* clang-format on */
