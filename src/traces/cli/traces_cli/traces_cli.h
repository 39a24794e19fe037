/* Declares the commands that read traces and the service map. */
#ifndef TRACES_CLI_TRACES_CLI_H
#define TRACES_CLI_TRACES_CLI_H

#include "cli_common/cli_common.h"
#include "json_in/json_in.h"

extern const struct cli_table TRACES_CLI;

enum {
    TRACES_CLI_DURATION_MAX = 32
};

/* Formats a duration with three significant digits, as in "250us" or "1.25s". Returns `dest`. */
const char *traces_cli_format_duration(uint64_t us, char dest[TRACES_CLI_DURATION_MAX]);
/* Prints a trace as a waterfall, with its log lines between the spans. */
int traces_cli_print_waterfall(const struct cli_work *work, const json_t *trace,
                               bool with_attributes);

#endif
