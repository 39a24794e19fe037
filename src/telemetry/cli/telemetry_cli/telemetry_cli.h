/* Declares what the commands for logs, traces and alerts share: parsing times and responses, and
 * printing log lines. */
#ifndef TELEMETRY_CLI_TELEMETRY_CLI_H
#define TELEMETRY_CLI_TELEMETRY_CLI_H

#include "cli_common/cli_common.h"
#include "json_in/json_in.h"

/* one millisecond in ns, the unit of all times in this header */
#define CLI_LOGS_MS INT64_C(1000000)

/* Parses the value of --since or --until, which is an age or an RFC 3339 timestamp. */
int cli_logs_read_time(const struct cli_call *call, const char *flag, const char *text, int64_t now,
                       int64_t *ret_time);

/* One log line. The JSON pointers are borrowed from the query response. */
struct cli_log_line {
    int64_t time;
    size_t place; /* position in the response, to order lines with equal times */
    const json_t *stream;
    const json_t *value; /* JSON array: [timestamp, text, labels by category] */
};

/* Parses JSON whose strings may contain NUL bytes. Returns NULL if `text` is not valid JSON. The
 * caller owns the result. */
json_t *cli_logs_parse_json(struct bytes text);
/* Writes `text` with control characters (except tab) and invalid UTF-8 escaped, for example as \n
 * or \x1b. */
void cli_logs_write_escaped(struct writer *to, struct bytes text);
/* Like cli_logs_write_escaped, but keeps line breaks. Each further line is indented, so that it
 * cannot be mistaken for another entry. */
void cli_logs_write_indented(struct writer *to, struct bytes text, size_t indent);
/* True if standard output is a terminal and colours are enabled. */
bool cli_logs_should_use_colour(void);
/* Prints each warning of a query response as one line on standard error. */
void cli_logs_print_warnings(const struct cli_work *work, const json_t *answer);
/* Collects the log lines of a JSON array of Loki streams, sorted oldest first. The caller frees the
 * result with mem_free. */
struct cli_log_line *cli_logs_collect_lines(const json_t *streams, bool backward,
                                            size_t *ret_count);
int cli_logs_print(const struct cli_work *work, const struct cli_log_line *lines, size_t count);

#endif
