/* Reports the crash of a process: a failed CHECK or a fatal signal, and a sanitizer's finding.
 *
 * The report of a crash is one line on standard error. Helpers such as the spawner and the shims
 * have /dev/null there, so their line goes to the system log. If the environment variable
 * CRASH_FILE_VARIABLE names an existing file, every report is appended to that file instead of the
 * system log. The tests use the file to notice a crash of any process (tests/lib/crashes.py). */
#ifndef PROCESS_CRASH_H
#define PROCESS_CRASH_H

#include <signal.h>
#include <stdbool.h>

/* The name does not begin with FLOTILLA_, because child processes do not get those variables. */
#define CRASH_FILE_VARIABLE "CRASH_REPORT_FILE"

/* Call this first in main. Forked children inherit the reporting. The process still ends by its
 * signal, so core dumps and exit statuses do not change. */
void crash_install_handlers(void);

/* True for the signals that a crash raises, such as SIGSEGV. */
bool crash_is_signal(int signal_number);

/* Like sigfillset, but leaves out the signals of a crash. Use it for masks that stay in place: the
 * kernel kills a thread that faults with such a signal blocked, without running any handler. */
void crash_fill_blockable_signals(sigset_t *set);

#endif
