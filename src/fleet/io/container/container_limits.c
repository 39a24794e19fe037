/* Applies a container's resource limits and cgroup limits. Sources: setrlimit(2), cgroups(7). */
#include "container/container_priv.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

enum {
    FILES_BY_DEFAULT = 65536,
    RUNTIME_MEMORY_BYTES = 48 * 1024 * 1024, /* enough for the runtime's process in the container */
    EXEC_WAIT_MS = 10000,
    RUNTIME_FREE_WAIT_MS = 1000
};

/* ---- resource limits ------------------------------------------------------------------------- */

/* Raises the caller's hard limit to `wanted` if that is possible, and returns the hard limit. */
static uint64_t raise_hard_limit(size_t which, uint64_t wanted)
{
    struct rlimit own = {0, 0};
    (void)getrlimit((__rlimit_resource_t)which, &own);
    const struct rlimit raised = {own.rlim_cur, wanted};
    return wanted > own.rlim_max && setrlimit((__rlimit_resource_t)which, &raised) == 0
               ? wanted
               : own.rlim_max;
}

static enum err resolve_rlimit(const struct container *container, size_t which,
                               struct rlimit wanted, struct container_rlimit *limits,
                               struct err_note *note)
{
    const char *name = MANIFEST_ULIMIT_NAMES[which];
    const uint64_t most = raise_hard_limit(which, wanted.rlim_max);
    if (wanted.rlim_max == MANIFEST_UNLIMITED && !container->spec->has_exact_limits) {
        wanted.rlim_max = most;
        wanted.rlim_cur = wanted.rlim_cur == MANIFEST_UNLIMITED ? most : wanted.rlim_cur;
    }
    const uint64_t highest = max_u64(wanted.rlim_cur, wanted.rlim_max);
    if (highest > most) {
        char value[32] = "unlimited";
        if (highest != MANIFEST_UNLIMITED) {
            (void)snprintf(value, sizeof(value), "%" PRIu64, highest);
        }
        return err_note_set(
            note, ERR_TOO_LARGE,
            "the limit %s=%s is above this node's hard limit of %" PRIu64
            ": lower it in container.ulimits, or raise Limit%s in the server's unit",
            name, value, most, name);
    }
    limits[which] = (struct container_rlimit){true, wanted};
    return ERR_OK;
}

/* Parses "NAME=LIMIT" or "NAME=SOFT:HARD". Returns false if the text is invalid. */
static bool parse_rlimit(struct bytes text, size_t *ret_which, struct rlimit *ret_limit)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(text, '=');
    uint64_t cur_limit = 0;
    uint64_t max_limit = 0;
    const bool ok = manifest_parse_ulimit(pair.second, &cur_limit, &max_limit);
    *ret_which = manifest_find_ulimit(pair.first);
    *ret_limit = (struct rlimit){cur_limit, max_limit};
    return ok && *ret_which < MANIFEST_ULIMITS;
}

enum err container_resolve_rlimits(const struct container *container,
                                   struct container_rlimit ret_limits[MANIFEST_ULIMITS],
                                   struct err_note *note)
{
    struct rlimit limit = {0, 0};
    size_t which = 0;
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    const uint64_t files =
        container->files > 0 ? container->files : min_u64(limit.rlim_max, FILES_BY_DEFAULT);
    memset(ret_limits, 0, MANIFEST_ULIMITS * sizeof(*ret_limits));
    TRY(resolve_rlimit(container, RLIMIT_NOFILE, (struct rlimit){files, files}, ret_limits, note));
    const uint64_t memory = container->limits->memory;
    if (memory > 0 && !cgroup_has_controller(container->cgroup, CGROUP_MEMORY)) {
        limit = (struct rlimit){memory, memory};
        TRY(resolve_rlimit(container, RLIMIT_DATA, limit, ret_limits, note));
    }
    for (struct bytes list = container->spec->ulimits, text;
         container_next_list_item(&list, &text);) {
        if (!parse_rlimit(text, &which, &limit)) {
            return err_note_set(note, ERR_BAD_INPUT, "invalid ulimit %.*s", BYTES_PRINT(text));
        }
        TRY(resolve_rlimit(container, which, limit, ret_limits, note));
    }
    return ERR_OK;
}

void container_warn_of_lowered_rlimits(const struct container *container)
{
    struct rlimit wanted = {0, 0};
    size_t which = 0;
    for (struct bytes list = container->spec->ulimits, text;
         container_next_list_item(&list, &text) && parse_rlimit(text, &which, &wanted);) {
        const uint64_t most = raise_hard_limit(which, 0);
        if (wanted.rlim_max > most) {
            (void)dprintf(STDERR_FILENO,
                          "flotilla: warning: the limit %s is %" PRIu64
                          " instead of unlimited: raise Limit%s in the server's unit\n",
                          MANIFEST_ULIMIT_NAMES[which], most, MANIFEST_ULIMIT_NAMES[which]);
        }
    }
}

/* ---- cgroup limits --------------------------------------------------------------------------- */

/* The runtime's own memory and threads must not count against the container's limits. A larger
 * memory limit applies early, because programs such as Java read it as soon as they start. */
bool container_apply_early_limits(const struct container *container)
{
    struct cgroup_limits early = *container->limits;
    early.pids = 0;
    early.memory = early.memory < RUNTIME_MEMORY_BYTES ? 0 : early.memory;
    return cgroup_apply_limits(container->cgroup, &early);
}

struct stat container_stat_executable(pid_t pid)
{
    char path[32];
    struct stat status;
    (void)snprintf(path, sizeof(path), "/proc/%d/exe", (int)pid);
    return stat(path, &status) == 0 ? status : (struct stat){0};
}

/* During an exec, /proc shows the new program before the kernel has freed the old one's memory. A
 * limit below the current use would be rejected (version 1) or kill the container (version 2). */
static void wait_until_runtime_is_freed(const struct container *container)
{
    const uint64_t limit = container->limits->memory;
    if (limit == 0 || limit >= RUNTIME_MEMORY_BYTES) {
        return;
    }
    /* The program already runs, so it must not be unlimited meanwhile. The caller applies the
     * limits again, and reports a failure. */
    struct cgroup_limits interim = *container->limits;
    interim.memory = RUNTIME_MEMORY_BYTES;
    (void)cgroup_apply_limits(container->cgroup, &interim);
    for (int waited_ms = 0;
         waited_ms < RUNTIME_FREE_WAIT_MS && cgroup_memory_usage(container->cgroup) >= limit;
         waited_ms++) {
        (void)poll(NULL, 0, 1);
    }
}

enum err container_apply_final_limits(const struct container *container, pid_t init,
                                      const struct stat *runtime, struct err_note *note)
{
    for (int waited_ms = 0; runtime->st_ino != 0 && waited_ms < EXEC_WAIT_MS; waited_ms++) {
        const struct stat now = container_stat_executable(init);
        if (now.st_ino != runtime->st_ino || now.st_dev != runtime->st_dev) {
            break;
        }
        (void)poll(NULL, 0, 1);
    }
    wait_until_runtime_is_freed(container);
    if (cgroup_apply_limits(container->cgroup, container->limits)) {
        return ERR_OK;
    }
    /* Version 1 rejects a limit below the current use. */
    return errno == EBUSY ? err_note_set(note, ERR_IO,
                                         "the container uses more than limit.memory as soon as it "
                                         "starts: raise the limit")
                          : container_errno_error(note, "set the cgroup limits");
}
