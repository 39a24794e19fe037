/* Checks the resource limits of the process (ulimit, systemd's Limit...= and TasksMax=, container
 * limits).
 *
 * A server or client agent checks the limits before it starts, so that it either has everything
 * that it needs or refuses to start and names the limit. */
#ifndef WIRING_RLIMITS_H
#define WIRING_RLIMITS_H

#include "err/err.h"

enum rlimits_process_kind {
    RLIMITS_SERVER,
    RLIMITS_AGENT
};

/* Raises the soft stack limit, and exits with a message if the stack is still too small to parse a
 * command line. Call it at the start of main(). */
void rlimits_require_stack(void);

/* Raises the limit on open files to the hard limit, makes thread stack sizes independent of ulimit
 * -s, and tests that the threads and memory that `role` needs are available. Call it before
 * creating any thread. Fails with ERR_FULL and a note that names the limit and what to do. */
ERR_CHECKED enum err rlimits_prepare(enum rlimits_process_kind role, struct err_note *note);

#endif
