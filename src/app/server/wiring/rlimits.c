/* Raises and checks the resource limits of the process before it starts its threads. */
#include "wiring/rlimits.h"

#include "check/check.h"
#include "mutex/mutex.h"
#include "net/fd_share.h"
#include "node/node.h"
#include "process/process.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define KIB ((rlim_t)1024)
#define MIB (KIB * KIB)

enum {
    FILES_MIN = 256,
    THREAD_STACK_BYTES = 8 * 1024 * 1024,
    /* Threads other than the edge threads: 20 workers, core, apply, controller, and helpers. */
    SERVER_THREADS = 29,
    SERVER_HEAP_BYTES = 128 * 1024 * 1024,
    AGENT_THREADS = 2,
    AGENT_HEAP_BYTES = 64 * 1024 * 1024
};

static const struct {
    unsigned resource;
    bool is_for_agents;
    rlim_t least;
    rlim_t unit; /* the unit in which ulimit shows this limit */
    const char *what;
    const char *how;
} MINIMUMS[] = {
    /* clang-format off */
    {RLIMIT_NOFILE, true,  FILES_MIN,  1,   "open files",           "ulimit -n, or LimitNOFILE="},
    {RLIMIT_STACK,  true,  512 * KIB,  KIB, "KiB of stack",         "ulimit -s, or LimitSTACK="},
    {RLIMIT_AS,     false, 1024 * MIB, KIB, "KiB of address space", "ulimit -v, or LimitAS="},
    {RLIMIT_FSIZE,  false, 1024 * MIB, KIB, "KiB per file",         "ulimit -f, or LimitFSIZE="},
    /* clang-format on */
};

static enum err check_minimum_limits(enum rlimits_process_kind role, struct err_note *note)
{
    for (size_t i = 0; i < COUNT_OF(MINIMUMS); i++) {
        struct rlimit limit;
        if ((role == RLIMITS_SERVER || MINIMUMS[i].is_for_agents) &&
            getrlimit(MINIMUMS[i].resource, &limit) == 0 && limit.rlim_cur < MINIMUMS[i].least) {
            return err_note_set(
                note, ERR_FULL,
                "the process is limited to %llu %s and needs at least %llu: raise %s in its unit",
                (unsigned long long)(limit.rlim_cur / MINIMUMS[i].unit), MINIMUMS[i].what,
                (unsigned long long)(MINIMUMS[i].least / MINIMUMS[i].unit), MINIMUMS[i].how);
        }
    }
    return ERR_OK;
}

void rlimits_require_stack(void)
{
    struct rlimit stack;
    if (getrlimit(RLIMIT_STACK, &stack) != 0 || stack.rlim_cur >= THREAD_STACK_BYTES) {
        return;
    }
    stack.rlim_cur = stack.rlim_max < THREAD_STACK_BYTES ? stack.rlim_max : THREAD_STACK_BYTES;
    (void)setrlimit(RLIMIT_STACK, &stack); /* a server checks the result in check_minimum_limits */
    if (stack.rlim_cur < 64 * KIB) {
        /* Avoid fprintf, which on an unbuffered stream may need more stack than is available. */
        (void)fputs("flotilla: cannot start: the stack is limited to less than 64 KiB: raise "
                    "ulimit -s, or LimitSTACK= in the unit\n",
                    stderr);
        _exit(1);
    }
}

static void set_thread_stack_size(void)
{
    pthread_attr_t attributes;
    check_resource(pthread_attr_init(&attributes), "set the stack size");
    check_resource(pthread_attr_setstacksize(&attributes, THREAD_STACK_BYTES),
                   "set the stack size");
    check_resource(pthread_setattr_default_np(&attributes), "set the stack size");
    (void)pthread_attr_destroy(&attributes);
}

static void *probe_thread_main(void *gate)
{
    mutex_lock(gate);
    mutex_unlock(gate);
    return NULL;
}

/* Tries to create `count` threads at the same time, and returns how many could be created. */
static size_t probe_thread_limit(size_t count, int *ret_errno)
{
    pthread_t threads[SERVER_THREADS + NODE_EDGES_MAX];
    pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;
    size_t started = 0;
    mutex_lock(&gate);
    while (started < count &&
           (*ret_errno = pthread_create(&threads[started], NULL, probe_thread_main, &gate)) == 0) {
        started++;
    }
    mutex_unlock(&gate);
    for (size_t i = 0; i < started; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    return started;
}

/* Tests that `bytes` of memory can be reserved. A server can use only half of a limited address
 * space, because the store's memory map takes up to the other half. */
static enum err probe_memory_limit(enum rlimits_process_kind role, size_t bytes,
                                   struct err_note *note)
{
    struct rlimit space = {.rlim_cur = RLIM_INFINITY};
    (void)getrlimit(RLIMIT_AS, &space);
    if (role == RLIMITS_SERVER && bytes > space.rlim_cur / 2) {
        return err_note_set(
            note, ERR_FULL,
            "the process is limited to %llu KiB of address space and needs at least "
            "%llu: raise ulimit -v, or LimitAS= in its unit",
            (unsigned long long)(space.rlim_cur / KIB), (unsigned long long)(2 * bytes / KIB));
    }
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED) {
        return err_note_set(note, ERR_FULL,
                            "reserving %zu MiB for heap and thread stacks failed (%s): raise "
                            "ulimit -d and ulimit -v, or LimitDATA= and LimitAS= in its unit",
                            (size_t)(bytes / MIB), strerrordesc_np(errno));
    }
    (void)munmap(memory, bytes);
    return ERR_OK;
}

static size_t threads_needed(enum rlimits_process_kind role)
{
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    if (role == RLIMITS_AGENT) {
        return AGENT_THREADS;
    }
    return SERVER_THREADS + (cores > 0 && cores < NODE_EDGES_MAX ? (size_t)cores : NODE_EDGES_MAX);
}

enum err rlimits_prepare(enum rlimits_process_kind role, struct err_note *note)
{
    size_t threads = threads_needed(role);
    size_t heap = role == RLIMITS_SERVER ? SERVER_HEAP_BYTES : AGENT_HEAP_BYTES;
    int cause = 0;
    (void)signal(SIGXFSZ, SIG_IGN); /* a write beyond ulimit -f fails with EFBIG instead */
    process_lift_files();
    (void)fd_shares_set_limits(1);
    set_thread_stack_size();
    enum err err = check_minimum_limits(role, note);
    if (err == ERR_OK) {
        err = probe_memory_limit(role, heap + threads * THREAD_STACK_BYTES, note);
    }
    size_t started = err == ERR_OK ? probe_thread_limit(threads, &cause) : threads;
    if (started < threads) {
        return err_note_set(note, ERR_FULL,
                            "only %zu of %zu threads could be created (%s): raise ulimit -u, "
                            "TasksMax= and LimitNPROC= in its unit, or the container's pids limit",
                            started, threads, strerrordesc_np(cause));
    }
    return err;
}
