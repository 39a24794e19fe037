/* Reports the progress of a long command on standard error.
 *
 * A thread prints a line about the current step after a few seconds and then at intervals, so a
 * command that blocks on one request still reports, and a short command prints nothing. There is
 * one report per process, which only the main thread may start and stop. */
#ifndef CLI_COMMON_CLI_PROGRESS_H
#define CLI_COMMON_CLI_PROGRESS_H

#include <stdint.h>

/* Starts reporting for the command `title`, which must stay valid until cli_progress_stop. Stop
 * the report before prompting the user, forking or calling process_become_owner. */
void cli_progress_start(const char *title);
/* Names the current step, such as "downloading data group 3", and resets its byte count.
 * `total_bytes` is 0 if it is unknown. */
void cli_progress_step(uint64_t total_bytes, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Counts bytes that the current step has processed. */
void cli_progress_add(uint64_t bytes);
/* Makes the reporting thread call `update` before each line, to name the current step. NULL ends
 * that, and waits for a call in progress. */
void cli_progress_poll(void (*update)(void *context), void *context);
/* Ends the report. Does nothing if none was started. */
void cli_progress_stop(void);

#endif
