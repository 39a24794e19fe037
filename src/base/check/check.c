/* The end of a process whose state is broken.
 *
 * Place: base. Uses nothing that allocates or locks: the failure may be anywhere. */
#include "check/check.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

static const char *_Atomic last_failure = "";

const char *check_last_failure(void)
{
    return last_failure;
}

void check_failed(const char *file, int line, const char *condition)
{
    char text[CHECK_TEXT_MAX];
    int length = snprintf(text, sizeof(text), "%s:%d: check failed: %s\n", file, line, condition);
    last_failure = text;
    if (length >= (int)sizeof(text)) {
        length = (int)sizeof(text) - 1;
    }
    if (length > 0 && write(STDERR_FILENO, text, (size_t)length) < 0) {
        /* Nobody is left to be told. */
    }
    abort();
}

static _Atomic bool has_started;

void check_note_started(void)
{
    has_started = true;
}

static const char *limit_text(unsigned resource, rlim_t unit, char dest[24])
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) {
        return "unlimited";
    }
    (void)snprintf(dest, 24, "%llu", (unsigned long long)(limit.rlim_cur / unit));
    return dest;
}

void check_resource(int errno_value, const char *action)
{
    if (errno_value == 0) {
        return;
    }
    char limits[3][24];
    char text[512];
    int length = snprintf(
        text, sizeof(text),
        "flotilla: cannot %s: failed to %.100s: %s. Raise the limits of the process (ulimit -v %s, "
        "ulimit -d %s, ulimit -u %s) or of its control group (MemoryMax=, TasksMax=).\n",
        has_started ? "continue" : "start", action, strerrordesc_np(errno_value),
        limit_text(RLIMIT_AS, 1024, limits[0]), limit_text(RLIMIT_DATA, 1024, limits[1]),
        limit_text(RLIMIT_NPROC, 1, limits[2]));
    if (length > 0 && write(STDERR_FILENO, text, (size_t)length) < 0) {
        /* Nobody is left to be told. */
    }
    _exit(1);
}

void check_allocated(bool has_succeeded)
{
    check_resource(has_succeeded ? 0 : ENOMEM, "allocate memory");
}
