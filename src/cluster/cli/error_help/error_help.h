/* Explains the reason codes of errors: what each code means and what to do next.
 *
 * It is used by `flotilla help REASON` and by the CLI's error messages. This module covers the
 * codes of err.h and of the HTTP/1 parser. Each subsystem lists its own codes in its `struct
 * cli_table`. */
#ifndef ERROR_HELP_ERROR_HELP_H
#define ERROR_HELP_ERROR_HELP_H

#include "bytes/bytes.h"

/* Next steps that several reason codes share. */
#define ERROR_HELP_LATER "try again; if the problem persists, run flotilla status"

#define ERROR_HELP_OWN_LOG                                                                         \
    "see the node's log for the cause, and flotilla status for the state of the other nodes"

#define ERROR_HELP_THE_REQUEST "fix the client, because the same request will always be rejected"

enum error_help_origin {
    ERROR_HELP_OF_NODE,
    ERROR_HELP_OF_FRONTEND,
    ERROR_HELP_OF_GATEWAY,
    ERROR_HELP_OF_HTTP,
    ERROR_HELP_KIND_COUNT
};

/* The explanation of one reason code. The strings stay valid forever. */
struct error_help {
    enum error_help_origin kind;
    const char *code;
    const char *means;
    const char *next;
};

/* Gets the explanation at position `number`, with all explanations ordered by kind. Returns false
 * past the last one. */
bool error_help_at(size_t number, struct error_help *ret_help);
/* Looks up the explanation of a reason code. Returns false if the code is unknown. */
bool error_help_find(struct bytes code, struct error_help *ret_help);

#endif
