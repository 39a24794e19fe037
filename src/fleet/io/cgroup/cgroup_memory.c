/* Measures the memory that all instances of a node share. See cgroup.h. */
#include "cgroup/cgroup_priv.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>

/* The memory that is left to the server and the system; at most a quarter of the total. */
#define RESERVED_BYTES (UINT64_C(512) << 20)
/* Version 1 shows a larger number for a group without a limit. */
#define LIMIT_BYTES_MAX (UINT64_C(1) << 60)

/* Returns 0 if the group has no limit. */
static uint64_t read_memory_limit(const char *dir, bool unified)
{
    const uint64_t bytes =
        cgroup_read_counter(dir, unified ? "memory.max" : "memory.limit_in_bytes", NULL);
    return bytes < LIMIT_BYTES_MAX ? bytes : 0;
}

static uint64_t read_unreclaimable(const char *dir, bool unified)
{
    return cgroup_read_counter(dir, "memory.stat", unified ? "anon" : "total_rss") +
           cgroup_read_counter(dir, "memory.stat", unified ? "shmem" : "total_shmem");
}

uint64_t cgroup_memory_for_services(const struct cgroup *parent, uint64_t machine_bytes)
{
    char dir[PATH_MAX] = "";
    uint64_t bytes = machine_bytes;
    if (cgroup_has_controller(parent, CGROUP_MEMORY)) {
        (void)snprintf(dir, sizeof(dir), "%s", parent->paths[CGROUP_MEMORY]);
    }
    for (char *slash = strrchr(dir, '/'); slash != NULL; slash = strrchr(dir, '/')) {
        *slash = '\0';
        const uint64_t limit = read_memory_limit(dir, parent->unified[CGROUP_MEMORY]);
        bytes = limit > 0 ? min_u64(bytes, limit) : bytes;
    }
    return bytes - min_u64(bytes / 4, RESERVED_BYTES);
}

uint64_t cgroup_unreclaimable_memory(const struct cgroup *group)
{
    return read_unreclaimable(group->paths[CGROUP_MEMORY], group->unified[CGROUP_MEMORY]);
}

uint64_t cgroup_max_unlimited_child_memory(const struct cgroup *parent)
{
    const char *dir = parent->paths[CGROUP_MEMORY];
    const bool unified = parent->unified[CGROUP_MEMORY];
    uint64_t largest = 0;
    DIR *children = dir != NULL ? opendir(dir) : NULL;
    if (children == NULL) {
        return 0;
    }
    for (const struct dirent *child = readdir(children); child != NULL; child = readdir(children)) {
        char path[PATH_MAX];
        if (child->d_type == DT_DIR && child->d_name[0] != '.' &&
            snprintf(path, sizeof(path), "%s/%s", dir, child->d_name) < PATH_MAX &&
            read_memory_limit(path, unified) == 0) {
            largest = max_u64(largest, read_unreclaimable(path, unified));
        }
    }
    (void)closedir(children);
    return largest;
}
