/* Defines the commands of the discovery subsystem, with their flags and help texts. */
#include "discovery_cli/discovery_cli.h"

#include "cli_common/cli_import.h"
#include "cli_common/cli_project.h"

/* clang-format off */
static const struct flag FLAGS_SCOPED[] = {CLI_FLAGS_SCOPED};
static const struct flag FLAGS_READ[] = {CLI_FLAG_STALE, CLI_FLAGS_SCOPED};
static const struct flag FLAGS_DEREGISTER[] = {
    {"node", FLAG_TEXT, "NODE", "Node of the instance, if several nodes use the same ID",
     offsetof(struct discovery_cli_options, node)},
    CLI_FLAG_YES, CLI_FLAGS_SCOPED};
static const struct flag FLAGS_IMPORT[] = {CLI_FLAGS_IMPORT};

static const struct cli_command SERVICES_COMMANDS[] = {
    {"services", "[NAME]", "List services, or the instances of one service", "",
     "  flotilla discovery ls\n"
     "  flotilla discovery ls hello             list instances and the output of failing checks\n",
     FLAGS_OF(FLAGS_READ), CLI_ACTION(cli_services, 0, 1), .subject = CLI_ABOUT_PROJECT, .only_reads = true},
    {"service mode", "NAME ap|cp|default", "Choose availability (AP) or consistency (CP) for a service",
     "In ap mode, every node accepts registrations, even during a network partition, and the nodes\n"
     "converge shortly afterwards. In cp mode, a registration requires a quorum and is consistent at\n"
     "once. By default, Eureka registrations are AP and Consul registrations are CP. Znodes are always\n"
     "CP. Instances stay registered while the mode changes. See docs/concepts/cap.md.\n",
     "  flotilla discovery mode orders ap\n",
     FLAGS_OF(FLAGS_SCOPED), CLI_ACTION(cli_service_set_mode, 2, 2), .subject = CLI_ABOUT_SERVICE},
    {"service deregister", "NAME [INSTANCE]", "Remove an instance and its checks from the registry",
     "INSTANCE is the instance ID, and may be omitted if the service has only one instance. The command\n"
     "applies to Consul and Eureka registrations, and asks for confirmation on a terminal. An\n"
     "application that is still running may register the instance again.\n",
     "  flotilla discovery rm orders orders-2\n"
     "  flotilla discovery rm orders web --node n2 --yes\n",
     FLAGS_OF(FLAGS_DEREGISTER), CLI_ACTION(cli_service_deregister, 1, 2), .subject = CLI_ABOUT_SERVICE},
    {"service history", "NAME", "List the changes to a service and its instances",
     "Shows the changes that the queried node has seen, even during a network partition. For changes\n"
     "made while that node was down, query another node with --addr. See docs/guides/services.md.\n",
     "  flotilla discovery history orders\n",
     FLAGS_OF(FLAGS_SCOPED), CLI_ACTION(cli_service_history, 1, 1), .subject = CLI_ABOUT_SERVICE, .only_reads = true},
    {"service", "NAME", "Show a service's instances, health checks and rotation status",
     "If a service has the name of a subcommand, put -- before it: flotilla discovery show -- history\n",
     "  flotilla discovery show orders\n",
     FLAGS_OF(FLAGS_READ), CLI_ACTION(cli_service, 1, 1), .subject = CLI_ABOUT_PROJECT, .only_reads = true},
};

static const struct cli_topic TOPIC_SERVICES = {"services", "Service discovery",
    "Flotilla has one service registry. An instance that registers through Consul, Eureka, Nacos or\n"
    "ZooKeeper, or that Flotilla deploys, is visible through all four protocols, to the gateway, and\n"
    "in DNS as NAME.service.consul. An instance is in rotation unless one of its health checks fails.\n"
    "To register an application that you run yourself:\n"
    "  curl -X PUT http://127.0.0.1:8500/v1/agent/service/register \\\n    -d '{\"Name\": \"files\", "
    "\"Port\": 9000, \"Check\": {\"TCP\": \"127.0.0.1:9000\", \"Interval\": \"2s\"}}'\n"
    "  flotilla discovery show files\n",
    CLI_ROWS(SERVICES_COMMANDS)};

static const struct cli_command IMPORT_COMMANDS[] = {
    {"import eureka", "URL", "Import the instances of a running Eureka server",
     "URL is the defaultZone of the Eureka clients. Give credentials in the URL or in\n"
     "FLOTILLA_EUREKA_AUTH, as USER:PASSWORD. An imported instance expires after two leases, unless its\n"
     "client switches to Flotilla or --follow renews it. --follow polls every 5 seconds, or more often\n"
     "if leases are short. The source is not modified. See docs/reference/eureka.md.\n",
     "  flotilla import eureka http://eureka1:8761/eureka\n"
     "  flotilla import eureka http://eureka1:8761/eureka --follow\n",
     FLAGS_OF(FLAGS_IMPORT), CLI_ACTION(cli_import_eureka, 1, 1)},
};

static const struct cli_topic TOPIC_MIGRATION = {"migration", CLI_ROWS(IMPORT_COMMANDS)};

static const struct cli_names NAMES[] = {
    {"SERVICE", "", "flotilla discovery ls", .target = "/v1/catalog/services?stale"},
    {"NAME", NULL, "flotilla discovery ls", .target = "/v1/catalog/services?stale"},
};

/* clang-format on */

const struct cli_table DISCOVERY_CLI = {.topics = {&TOPIC_SERVICES, &TOPIC_MIGRATION},
                                        CLI_OPTIONS(discovery_cli_options, .common = {0}),
                                        CLI_NAMES(NAMES)};
