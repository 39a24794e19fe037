/* Declarations shared by the source files of `flotilla logs`, which is a client of the Loki API on
 * the node's HTTP port.
 *
 * Log lines and labels are untrusted input, so they must be escaped before they are printed to a
 * terminal. */
#ifndef LOGS_CLI_LOGS_CLI_H
#define LOGS_CLI_LOGS_CLI_H

#include "cli_common/cli_common.h"
#include "json_in/json_in.h"

/* The commands, help topics and reason codes of this subsystem. */
extern const struct cli_table LOGS_CLI;

/* The flag values of this subsystem's commands. */
struct logs_cli_options {
    struct cli_options common;
    const char *since; /* --since, or --for of a rule or a silence */
    const char *until;
    const char *level;
    const char *every;
    const char *webhook;
    const char *receiver;
    const char *alertname;
    const char *format;
    const char *signing_secret;
    const char *comment;
    struct flag_texts labels;
    struct flag_texts annotations;
    const char *trace;
    const char *step;
    struct flag_texts greps;
    uint64_t limit; /* CLI_NOT_GIVEN without --limit or --tail */
    bool all;
    bool once;
    bool promql;
};

static inline struct logs_cli_options *logs_options(const struct cli_work *work)
{
    return work->own;
}

/* one millisecond in ns, the unit of all times in this header */
#define CLI_LOGS_MS INT64_C(1000000)

/* Parses the value of --since or --until, which is an age or an RFC 3339 timestamp. */
int cli_logs_read_time(const struct cli_call *call, const char *flag, const char *text, int64_t now,
                       int64_t *ret_time);
int cli_deletions_add(const struct cli_work *work);
int cli_deletions_ls(const struct cli_work *work);
int cli_deletions_rm(const struct cli_work *work);
int cli_logs_lines(const struct cli_call *call);
int cli_logs_query(const struct cli_call *call);
/* Appends a line for each alerting rule that is firing or failing. `rows` are the per-node results
 * collected by `flotilla status`. */
ERR_CHECKED enum err cli_rules_add_unwell(const json_t *rows, struct buf *to);

/* One log line. The JSON pointers are borrowed from the query response. */
struct cli_line {
    int64_t time;
    size_t place; /* position in the response, to order lines with equal times */
    const json_t *stream;
    const json_t *value; /* JSON array: [timestamp, text, labels by category] */
};

/* ---- cli_logs_show.c ------------------------------------------------------------------------- */

/* Parses JSON whose strings may contain NUL bytes. Returns NULL if `text` is not valid JSON. The
 * caller owns the result. */
json_t *cli_logs_parse(struct bytes text);
/* Writes `text` with control characters (except tab) and invalid UTF-8 escaped, for example as \n
 * or \x1b. */
void cli_logs_write_shown(struct writer *to, struct bytes text);
/* True if standard output is a terminal and colours are enabled. */
bool cli_logs_have_colour(void);
/* Prints each warning of a query response as one line on standard error. */
void cli_logs_warn(const struct cli_work *work, const json_t *answer);
/* Collects the log lines of a JSON array of Loki streams, sorted oldest first. The caller frees the
 * result with mem_free. */
struct cli_line *cli_logs_gather(const json_t *streams, bool backward, size_t *ret_count);
int cli_logs_print(const struct cli_work *work, const struct cli_line *lines, size_t count);

/* ---- cli_logs_plot.c ------------------------------------------------------------------------- */

/* Returns the number of time steps that fit in a plot, based on the terminal width. */
int64_t cli_logs_plot_steps(void);
/* Prints a query result of type "matrix" (time series) as a text plot. */
int cli_logs_plot(const struct cli_work *work, const json_t *result, int64_t start, int64_t end);
/* Prints a query result of type "vector" or "scalar" as a table. */
int cli_logs_table(const struct cli_work *work, const json_t *result);

/* ---- cli_logs_follow.c ----------------------------------------------------------------------- */

struct cli_follow;

/* Creates the state for following log lines from the time `start` onward. The caller frees it with
 * mem_free. */
struct cli_follow *cli_follow_new(int64_t start);
/* Records that `lines` have been printed, so that they are not printed again. */
void cli_follow_note(struct cli_follow *follow, const struct cli_line *lines, size_t count);
/* Prints new log lines as they arrive, until printing fails or a node rejects the query. */
int cli_follow_run(struct cli_follow *follow, const struct cli_work *work, struct bytes query);

#endif
