/* CHECK: assertions that stay on in release builds.
 *
 * Place: base. For programmer errors only (a broken invariant, a misuse of an interface), never for
 * input from a network, a disk or a user. A failed check prints file, line and condition on
 * standard error and aborts: kill -9 is a normal event for a node, running on with broken state is
 * not.
 *
 * Running out of memory or threads is not a programmer error. Where a caller cannot handle it,
 * check_resource() ends the process with an error message and exit status 1. */
#ifndef CHECK_CHECK_H
#define CHECK_CHECK_H

#include <stdbool.h>

#define CHECK(condition)                                                                           \
    (__builtin_expect(!(condition), 0) ? check_failed(__FILE__, __LINE__, #condition) : (void)0)

/* For places that cannot be reached. */
#define CHECK_UNREACHABLE() check_failed(__FILE__, __LINE__, "unreachable")

/* Prints and aborts; never returns. */
_Noreturn void check_failed(const char *file, int line, const char *condition);

/* Returns if errno_value is 0. Otherwise reports that `action` ("create a thread") failed, with the
 * cause and the limits of the process, and exits. */
void check_resource(int errno_value, const char *action);
/* The same for a library call that fails only when it has no memory. */
void check_allocated(bool has_succeeded);
/* From now on these messages say "cannot continue" instead of "cannot start". */
void check_note_started(void);

#endif
