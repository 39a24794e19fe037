/* Output helpers for the commands that inspect a node's files. Output goes to standard output line
 * by line, either as text or as one JSON object per line, so a log of any length is printed in
 * bounded memory. */
#ifndef CLI_COMMON_CLI_DUMP_H
#define CLI_COMMON_CLI_DUMP_H

#include "cli_common/cli_command.h"
#include "raft/raft.h"
#include "json/json_out.h"

enum {
    CLI_MEMBERS_TEXT_MAX = RAFT_MEMBERS_MAX * sizeof(", learner 4294967295"),
    CLI_SHOWN_MAX = 256 /* buffer size for escaped text, including the terminating NUL */
};

struct cli_dump {
    const struct cli_call *call;
    bool json;
    bool failed; /* a write to standard output has failed */
    struct buf line;
    struct json_out out;
};

void cli_dump_init(struct cli_dump *dump, const struct cli_call *call, bool json);
/* Flushes the output and frees the buffers of `dump`. Returns `code`, or CLIENT_FAILED if some
 * output could not be written. */
int cli_dump_done(struct cli_dump *dump, int code);
/* Prints human-readable text. Does nothing with --json. */
void cli_dump_text(struct cli_dump *dump, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* cli_dump_object starts a JSON object of the given type; add its fields through `dump->out`.
 * cli_dump_object_end closes the object and ends the output line. */
void cli_dump_object(struct cli_dump *dump, const char *type);
void cli_dump_object_end(struct cli_dump *dump);
/* Prints raw bytes as rows of 16, indented: offset, hexadecimal, ASCII. */
void cli_dump_bytes(struct cli_dump *dump, struct bytes raw);
/* Prints a one-line error message on standard error and returns CLIENT_FAILED. */
int cli_dump_fail(const struct cli_dump *dump, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Formats raw bytes for display and returns `dest`. Unprintable bytes and backslashes become \xNN.
 * Text that does not fit is truncated with "...". */
const char *cli_dump_shown(struct bytes raw, char dest[CLI_SHOWN_MAX]);
/* Formats the members of a Raft configuration, for example "1 2 3, learner 4". */
struct raft_config;
const char *cli_dump_members(const struct raft_config *config, char dest[CLI_MEMBERS_TEXT_MAX]);
/* Writes the members of a Raft configuration to `dump->out` as a JSON array. */
void cli_dump_members_json(struct cli_dump *dump, const struct raft_config *config);
/* Adds a field to the open JSON object, with the 64-bit ID `value` as 16 hexadecimal digits. */
void cli_dump_hex(struct cli_dump *dump, const char *key, uint64_t value);

#endif
