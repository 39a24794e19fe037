/* The command `flotilla import nacos`. */
#ifndef NACOS_CLI_NACOS_CLI_H
#define NACOS_CLI_NACOS_CLI_H

#include "cli_common/cli_common.h"
#include "kv_cli/cli_kv_rows.h"
#include "nacos_export/nacos_export.h"

/* The commands of this subsystem. */
extern const struct cli_table NACOS_CLI;

/* The flag values of this subsystem's commands. */
struct nacos_cli_options {
    struct cli_options common;
    const char *tenant; /* NULL unless it is given */
    const char *group;
    const char *from_env;
    const char *project;
    const char *env;
    const char *on_conflict;
    bool from_shared;
    bool dry_run;
};

/* These two fill `export`, print any error, and return the exit code. The first reads an archive, a
 * dump or a folder, and the second the documents below the key `root`. */
int cli_nacos_read_path(const struct cli_work *work, const char *path, struct nacos_export *export);
int cli_nacos_read_keys(const struct cli_work *work, struct bytes root,
                        struct nacos_export *export);
/* Visits the keys with this prefix. Prints any error, and returns the exit code. */
int cli_nacos_each_key(const struct cli_work *work, struct bytes prefix, cli_kv_row_fn *visit,
                       void *context);

int cli_import_nacos(const struct cli_work *work);

#endif
