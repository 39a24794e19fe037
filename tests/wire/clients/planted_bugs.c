/* Commits the bug that its argument names, for tests/wire/app/crashes_test.py. Like the spawner, it
 * starts with all signals blocked and has no standard error. */
#include "check/check.h"
#include "mem/mem.h"
#include "process/crash.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

static volatile int shared = INT_MAX;
static char *volatile block;

static void *write_shared(void *unused)
{
    shared = 0;
    return unused;
}

static int recurse(const volatile char *caller) /* NOLINT(misc-no-recursion) */
{
    volatile char frame[1024] = {caller[0]};
    return shared == 0 ? 0 : recurse(frame) + frame[1];
}

int main(int argc, char **argv)
{
    sigset_t all;
    pthread_t thread;
    (void)sigfillset(&all);
    CHECK(argc == 2 && sigprocmask(SIG_SETMASK, &all, NULL) == 0);
    CHECK(freopen("/dev/null", "w", stderr) != NULL);
    crash_install_handlers();
    const char *bug = argv[1];
    CHECK(strcmp(bug, "check") != 0);
    block = mem_alloc_array(8, 1);
    if (strcmp(bug, "wild-pointer") == 0) {
        block = (char *)(uintptr_t)4096; /* NOLINT(performance-no-int-to-ptr) */
        block[0] = 1;
    } else if (strcmp(bug, "stack-overflow") == 0) {
        shared = recurse(bug);
    } else if (strcmp(bug, "heap-overflow") == 0) {
        block[8] = 1;
    } else if (strcmp(bug, "signed-overflow") == 0) {
        shared = shared + 1;
    } else if (strcmp(bug, "race") == 0 && pthread_create(&thread, NULL, write_shared, NULL) == 0) {
        shared = 1;
        (void)pthread_join(thread, NULL);
    }
    for (int i = 0; strcmp(bug, "leak") == 0 && i < 100; i++) {
        block = mem_alloc_array(8, 1);
    }
    mem_free(block);
    return 0;
}
