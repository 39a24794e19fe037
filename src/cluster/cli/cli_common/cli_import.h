/* Code shared by the `flotilla import` commands, which copy data from other systems. It runs the
 * import in rounds (full passes over the source), prints a summary of each round, and implements
 * --follow. */
#ifndef CLI_COMMON_CLI_IMPORT_H
#define CLI_COMMON_CLI_IMPORT_H

#include "cli_common/cli_common.h"

/* clang-format off */
#define CLI_FLAGS_IMPORT                                                                           \
    {"follow", FLAG_SWITCH, NULL, "Keep copying additions, changes and deletions until Ctrl-C",    \
     offsetof(struct cli_options, follow)},                                                        \
    CLI_FLAGS_COMMON

/* clang-format on */

struct cli_import {
    struct cli_work work;
    const char *item_name; /* name of the items in the summary, such as "instances" */
    const char *json_key;  /* key of their count in the JSON summary */
    /* Runs one import round and stores its results in `round`. On failure, `note` describes the
     * error. */
    enum err (*run_round)(struct cli_import *import, struct err_note *note);

    struct cli_import_round {
        size_t found;
        size_t copied;
        size_t removed;
        size_t skipped;
        /* skip the pause: an item is known to be missing at the destination */
        bool skips_pause;
        uint64_t pause_ms; /* delay before the next round */
    } round;
};

/* Runs one import round, or with --follow repeats rounds indefinitely. Returns the exit code. */
int cli_import_run(struct cli_import *import);
/* Reports that the item `what` was not imported, and counts it as skipped. `what` and `why` may
 * contain arbitrary bytes; they are escaped for display. */
void cli_import_report_skipped(struct cli_import *import, struct bytes what, struct bytes why);

#endif
