/* Defines CHECK, an assertion that stays enabled in release builds.
 *
 * Use it only for programmer errors (a broken invariant, misuse of an interface), never for input
 * from the network, a disk or a user. A failed check prints the file, line and condition to
 * standard error and aborts. A node is designed to survive kill -9, but not to keep running with
 * broken state.
 *
 * Running out of memory or threads is not a programmer error. Where a caller cannot handle it,
 * check_resource() ends the process with an error message and exit status 1. */
#ifndef CHECK_CHECK_H
#define CHECK_CHECK_H

#include <stdbool.h>

#define CHECK(condition)                                                                           \
    (__builtin_expect(!(condition), 0) ? check_failed(__FILE__, __LINE__, #condition) : (void)0)

/* Evaluates an expression of type enum err, and checks that its value is ERR_OK. */
#define CHECK_OK(...) CHECK((__VA_ARGS__) == ERR_OK)

/* Marks code that must never be reached; aborts if it is. */
#define CHECK_UNREACHABLE() check_failed(__FILE__, __LINE__, "unreachable")

/* Prints the failed condition and its location, then aborts. */
_Noreturn void check_failed(const char *file, int line, const char *condition);

enum {
    CHECK_TEXT_MAX = 512
};

/* For a handler of SIGABRT: returns the line that check_failed has printed, or "". */
const char *check_last_failure(void);

/* Returns if errno_value is 0. Otherwise reports that `action` ("create a thread") failed, with the
 * cause and the limits of the process, and exits. */
void check_resource(int errno_value, const char *action);
/* Like check_resource, for a library call that can fail only for lack of memory: reports the
 * failure and exits unless `has_succeeded`. */
void check_allocated(bool has_succeeded);
/* Records that startup is complete. From now on, fatal resource errors say "cannot continue"
 * instead of "cannot start". */
void check_note_started(void);

#endif
