/* Defines the commands of the nacos subsystem, with their flags and help texts. */
#include "nacos_cli/nacos_cli.h"

#include "cli_common/cli_project.h"

/* clang-format off */
#define AT(field) offsetof(struct nacos_cli_options, field)
static const struct flag FLAGS_IMPORT[] = {
    {"namespace", FLAG_TEXT, "ID", "Namespace that the clients use: its ID, not its name (default public; for a dump or a copy, all)", AT(tenant)},
    {"group", FLAG_TEXT, "NAME", "Group of the files that are directly in the folder (default DEFAULT_GROUP)", AT(group)},
    {"from-env", FLAG_TEXT, "NAME", "Copy the documents of this environment of the project, in place of FILE", AT(from_env)},
    {"from-shared", FLAG_SWITCH, NULL, "Copy the documents that services without isolation read, in place of FILE", AT(from_shared)},
    CLI_FLAG_PROJECT(nacos_cli_options, "Isolated project that reads the documents (default: that of ./flotilla.yaml, if it is isolated)"),
    {"on-conflict", FLAG_TEXT, "abort|skip|overwrite", "What to do if a document exists and differs (default abort)", AT(on_conflict)},
    {"dry-run", FLAG_SWITCH, NULL, "Only list what would be copied", AT(dry_run)},
    CLI_FLAGS_COMMON};

static const struct cli_command COMMANDS[] = {
    {"import nacos", "[FILE]", "Import Nacos configuration from an export, an SQL dump or a folder",
     "FILE is the zip file of one namespace, a MySQL dump with the table config_info, or a folder of\n"
     "documents. The command lists each document, and reads all of them back. If a document cannot be\n"
     "imported, the command names it, copies the others and exits with code 1. Documents that are not\n"
     "in FILE are kept. See docs/migration/nacos.md.\n",
     "  flotilla import nacos nacos_config_export.zip --dry-run\n"
     "  flotilla import nacos dev.zip --namespace dev --on-conflict overwrite\n"
     "  flotilla import nacos test.zip --project shop --env staging\n"
     "  flotilla import nacos sql/ry_config.sql\n"
     "  flotilla import nacos --from-env production --env staging\n",
     FLAGS_OF(FLAGS_IMPORT), CLI_ACTION(cli_import_nacos, 0, 1)},
};

static const struct cli_topic TOPIC_MIGRATION = {"migration", CLI_ROWS(COMMANDS)};

/* clang-format on */

const struct cli_table NACOS_CLI = {.topics = {&TOPIC_MIGRATION},
                                    CLI_OPTIONS(nacos_cli_options, .on_conflict = "abort")};
