/* Reports this machine's operating system, uptime, processors, memory and disk space. */
#ifndef PROCESS_MACHINE_H
#define PROCESS_MACHINE_H

#include <stdint.h>
#include <sys/utsname.h>

struct machine_resources {
    struct utsname system;
    uint64_t uptime_s;
    uint64_t processors; /* number of online processors */
    uint64_t cpu_ms;     /* time since boot for which the processors were busy, summed */
    uint64_t memory_bytes;
    uint64_t memory_free_bytes;
    uint64_t memory_available_bytes; /* free, or reclaimable without swapping */
    uint64_t memory_used_bytes;      /* the rest of `memory_bytes` */
    uint64_t disk_bytes;
    uint64_t disk_free_bytes;
    uint64_t inodes;
    uint64_t inodes_free;
};

/* Fills `*ret_machine`. The disk figures are for the file system that contains `directory`. Unknown
 * values are 0. */
void process_machine_resources(const char *directory, struct machine_resources *ret_machine);

/* Returns the lowest memory limit of a cgroup and its ancestors in bytes, or UINT64_MAX if there is
 * none. `cgroups` is the path of a file like /proc/self/cgroup, and `mount` is a directory like
 * /sys/fs/cgroup. */
uint64_t process_cgroup_memory_limit(const char *cgroups, const char *mount);

#endif
