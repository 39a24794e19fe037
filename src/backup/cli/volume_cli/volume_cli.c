/* Defines the `flotilla volume` commands. */
#include "volume_cli/volume_cli.h"

#include "cli_common/cli_project.h"
#include "cluster_cli/cluster_cli.h"
#include "fleet_cli/cli_volume.h"

/* clang-format off */
#define AT(field) offsetof(struct fleet_cli_options, field)
#define FLAG_PROJECT CLI_FLAG_PROJECT(fleet_cli_options, "Project that the volumes belong to")
#define CLI_FLAGS_VOLUME                                                                           \
    FLAG_PROJECT,                                                                                  \
    {"secret-file", FLAG_TEXT, "FILE", "Cluster secret, for remote access without a token",        \
     offsetof(struct cli_options, secret_file)},                                                   \
    CLI_FLAGS_COMMON
static const struct flag FLAGS_LIST[] = {CLI_FLAG_STALE, FLAG_PROJECT, CLI_FLAGS_COMMON};
static const struct flag FLAGS_BACKUP[] = {
    {"stop", FLAG_SWITCH, NULL, "Stop the volume's services during the backup, to make it consistent", AT(stop)},
    {"force", FLAG_SWITCH, NULL, "Copy the files while services use them; not safe for a database", AT(force)},
    CLI_FLAGS_VOLUME};
static const struct flag FLAGS_RESTORE[] = {
    {"node", FLAG_TEXT, "NODE", "Restore on this node (default: the volume's node)", AT(node)},
    CLI_FLAG_YES, CLI_FLAGS_VOLUME};
static const struct flag FLAGS_MOVE[] = {
    {"no-copy", FLAG_SWITCH, NULL, "Use the directory that NODE already has, as after its machine has joined again", AT(no_copy)},
    CLI_FLAG_YES, CLI_FLAGS_VOLUME};
static const struct flag FLAGS_CAPTURE[] = {
    {"force", FLAG_SWITCH, NULL, "Continue even if uploads outside DIRECTORY would be lost", AT(force)},
    CLI_FLAG_YES, CLI_FLAGS_VOLUME};
static const struct flag FLAGS_REMOVE[] = {
    {"purge", FLAG_SWITCH, NULL, "Delete the data at once, together with the kept data of earlier restores", AT(purge)},
    CLI_FLAG_YES, CLI_FLAGS_VOLUME};

static const struct cli_command COMMANDS[] = {
    {"volume ls", "", "List volumes with their nodes and services", "",
     "  flotilla volume ls\n",
     FLAGS_OF(FLAGS_LIST), CLI_ACTION(cli_volume_list, 0, 0), .only_reads = true},
    {"volume backup", "VOLUME FILE", "Save the contents of a volume as a tar archive",
     "FILE appears only when the archive is complete; - writes to standard output. A volume that is in\n"
     "use requires --stop or --force.\n",
     "  flotilla volume backup pgdata pgdata.tar --stop\n"
     "  flotilla volume backup uploads - --force | zstd > uploads.tar.zst\n",
     FLAGS_OF(FLAGS_BACKUP), CLI_PRIVILEGED_ACTION(volume_copy_to_archive, 2, 2)},
    {"volume restore", "VOLUME FILE", "Replace the contents of a volume with a tar archive",
     "Stops the volume's services, and starts them again afterwards. The volume changes only if the\n"
     "whole archive is valid. FILE is uncompressed; - reads standard input. Asks for confirmation on a\n"
     "terminal.\n",
     "  flotilla volume restore pgdata pgdata.tar\n"
     "  zstd -dc uploads.tar.zst | flotilla volume restore uploads - --node n2\n",
     FLAGS_OF(FLAGS_RESTORE), CLI_PRIVILEGED_ACTION(volume_copy_from_archive, 2, 2)},
    {"volume move", "VOLUME... NODE", "Move volumes and their services to another node",
     "Stops the services, copies the data through this command, and starts the services on NODE. The\n"
     "old copy is deleted only when the new copy is complete. Name all volumes of a service together.\n"
     "Asks for confirmation on a terminal.\n",
     "  flotilla volume move pgdata n2\n",
     FLAGS_OF(FLAGS_MOVE), CLI_PRIVILEGED_ACTION(volume_copy_to_node, 2, CLI_VOLUMES_MOVED_MAX + 1)},
    {"volume capture", "SERVICE|INSTANCE VOLUME [DIRECTORY]", "Copy an instance's data from outside its volumes into a new volume",
     "Pauses the instance, and copies the databases that flotilla status reports, or all of DIRECTORY.\n"
     "The instance then stays down, so that no write is lost, until you deploy a release with the volume.\n"
     "The command prints what to add to the service file. If the copy fails, the instance resumes. Asks\n"
     "for confirmation on a terminal.\n",
     "  flotilla volume capture shop data\n"
     "  flotilla volume capture wiki-3 data /app/storage\n",
     FLAGS_OF(FLAGS_CAPTURE), CLI_PRIVILEGED_ACTION(volume_capture, 2, 3)},
    {"volume rm", "VOLUME", "Delete a volume and all its data",
     "Fails unless the volume's services are stopped or removed. Asks for confirmation on a terminal.\n"
     "The node keeps the data of a named volume for 7 days, space permitting; see flotilla backups undo.\n",
     "  flotilla volume rm pgdata\n"
     "  flotilla volume rm scratch --purge\n",
     FLAGS_OF(FLAGS_REMOVE), CLI_PRIVILEGED_ACTION(cli_volume_remove, 1, 1)},
};

static const struct cli_topic TOPIC = {"volumes", "Volumes",
    "A volume is a directory on one node that outlasts instances, releases and services. Volumes are\n"
    "not replicated; flotilla backups status shows their copies. A service lists its volumes in its\n"
    "service file, as in \"volumes: [data]\", and always runs on their node. Changing or copying a volume\n"
    "requires the same permission as deploying.\n",
    CLI_ROWS(COMMANDS)};

static const struct cli_names NAMES[] = {
    {"VOLUME", "volume", "flotilla volume ls", CLI_VOLUMES "?stale", "volumes", .field = "name"},
    {"NODE", "volume", CLI_NAMES_OF_MEMBERS},
};

/* clang-format on */

const struct cli_table VOLUME_CLI = {
    .topics = {&TOPIC}, CLI_OPTIONS(fleet_cli_options, .common = {0}), CLI_NAMES(NAMES)};
