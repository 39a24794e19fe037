/* Reads the resource usage of this process and the resources of the machine. Source: proc(5). */
#include "process/process.h"

#include "file/file.h"
#include "process/machine.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

enum {
    PROC_BYTES_MAX = 8192,
    /* position of the start time in /proc/self/stat, counted after the process name (field 22
     * overall) */
    START_FIELD = 20
};

/* Finds a line such as "Name: 123 kB" in `status` and returns its value in bytes, or 0 if the line
 * is missing. */
static uint64_t parse_kib_field_bytes(struct bytes status, const char *name)
{
    const uint8_t *at = memmem(status.data, status.len, name, strlen(name));
    struct bytes rest = at == NULL ? (struct bytes){NULL, 0}
                                   : bytes_from(status, (size_t)(at - status.data) + strlen(name));
    uint64_t kib = 0;
    rest.len = bytes_find(rest, 'k');
    return text_parse_u64(text_trim(rest), &kib) == ERR_OK ? kib * 1024 : 0;
}

/* Returns the process's start time from the text of /proc/self/stat, in clock ticks since boot. */
static uint64_t parse_start_ticks(struct bytes stat)
{
    uint64_t ticks = 0;
    const uint8_t *name_end = memrchr(stat.data, ')', stat.len);
    struct bytes rest = name_end == NULL ? (struct bytes){NULL, 0}
                                         : bytes_from(stat, (size_t)(name_end - stat.data) + 1);
    for (int i = 0; i < START_FIELD && rest.len > 0; i++) {
        size_t blank = bytes_find(rest, ' ');
        rest = bytes_from(rest, blank < rest.len ? blank + 1 : blank);
    }
    rest.len = bytes_find(rest, ' ');
    return text_parse_u64(rest, &ticks) == ERR_OK ? ticks : 0;
}

static uint64_t read_clock_ms(clockid_t clock)
{
    struct timespec now = {0};
    (void)clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static uint64_t timeval_to_ms(const struct timeval *time)
{
    return (uint64_t)time->tv_sec * 1000 + (uint64_t)time->tv_usec / 1000;
}

void process_usage_get(struct process_usage *ret_usage)
{
    struct buf text;
    struct rusage usage = {0};
    buf_init(&text, PROC_BYTES_MAX);
    *ret_usage = (struct process_usage){.resident_bytes = 0};
    if (file_read("/proc/self/status", &text, NULL) == ERR_OK) {
        struct bytes status = buf_bytes(&text);
        ret_usage->resident_bytes = parse_kib_field_bytes(status, "VmRSS:");
        ret_usage->private_bytes =
            parse_kib_field_bytes(status, "RssAnon:") + parse_kib_field_bytes(status, "RssShmem:");
    }
    buf_clear(&text);
    if (file_read("/proc/self/stat", &text, NULL) == ERR_OK) {
        uint64_t after_boot =
            parse_start_ticks(buf_bytes(&text)) * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
        ret_usage->start_ms =
            read_clock_ms(CLOCK_REALTIME) - read_clock_ms(CLOCK_BOOTTIME) + after_boot;
    }
    buf_done(&text);
    if (getrusage(RUSAGE_SELF, &usage) == 0) {
        ret_usage->cpu_ms = timeval_to_ms(&usage.ru_utime) + timeval_to_ms(&usage.ru_stime);
    }
}

/* Returns the busy time from the first line of /proc/stat, "cpu  user nice system idle iowait irq
 * softirq ...". The rest of that file can be large, and is not read. */
static uint64_t machine_cpu_ms(void)
{
    static const bool IS_BUSY[] = {true, true, true, false, false, true, true};
    char line[256] = "";
    uint64_t ticks = 0;
    FILE *file = fopen("/proc/stat", "re");
    if (file == NULL) {
        return 0;
    }
    char *at = fgets(line, sizeof(line), file) != NULL ? strchr(line, ' ') : NULL;
    (void)fclose(file);
    for (size_t i = 0; at != NULL && i < COUNT_OF(IS_BUSY); i++) {
        const uint64_t number = strtoull(at, &at, 10);
        ticks += IS_BUSY[i] ? number : 0;
    }
    return ticks * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
}

void process_machine_resources(const char *directory, struct machine_resources *ret_machine)
{
    struct buf text;
    struct statvfs disk;
    long processors = sysconf(_SC_NPROCESSORS_ONLN);
    *ret_machine =
        (struct machine_resources){.uptime_s = read_clock_ms(CLOCK_BOOTTIME) / 1000,
                                   .cpu_ms = machine_cpu_ms(),
                                   .processors = processors > 0 ? (uint64_t)processors : 0};
    (void)uname(&ret_machine->system);
    buf_init(&text, PROC_BYTES_MAX);
    if (file_read("/proc/meminfo", &text, NULL) == ERR_OK) {
        ret_machine->memory_bytes = parse_kib_field_bytes(buf_bytes(&text), "MemTotal:");
        ret_machine->memory_free_bytes = parse_kib_field_bytes(buf_bytes(&text), "MemFree:");
        ret_machine->memory_available_bytes =
            parse_kib_field_bytes(buf_bytes(&text), "MemAvailable:");
    }
    buf_done(&text);
    ret_machine->memory_used_bytes =
        ret_machine->memory_bytes -
        min_u64(ret_machine->memory_available_bytes, ret_machine->memory_bytes);
    if (statvfs(directory, &disk) == 0) {
        ret_machine->disk_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
        ret_machine->disk_free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
        ret_machine->inodes = disk.f_files;
        ret_machine->inodes_free = disk.f_ffree;
    }
}

/* Returns the lowest number in the file `name` of a cgroup and its ancestors. Missing directories
 * are skipped, because a container may have its own cgroup mounted as the root. */
static uint64_t lowest_cgroup_limit(const char *mount, const char *hierarchy, struct bytes cgroup,
                                    const char *name)
{
    uint64_t lowest = UINT64_MAX;
    struct buf text;
    buf_init(&text, PROC_BYTES_MAX);
    for (size_t len = 0; len <= cgroup.len; len++) {
        if (len < cgroup.len && cgroup.data[len] != '/') {
            continue;
        }
        char path[PATH_MAX];
        uint64_t limit = 0;
        (void)snprintf(path, sizeof(path), "%s%s%.*s/%s", mount, hierarchy, (int)len,
                       (const char *)cgroup.data, name);
        buf_clear(&text);
        if (file_read(path, &text, NULL) == ERR_OK &&
            text_parse_u64(text_trim(buf_bytes(&text)), &limit) == ERR_OK) {
            lowest = min_u64(lowest, limit);
        }
    }
    buf_done(&text);
    return lowest;
}

uint64_t process_cgroup_memory_limit(const char *cgroups, const char *mount)
{
    uint64_t lowest = UINT64_MAX;
    struct buf text;
    buf_init(&text, PROC_BYTES_MAX);
    struct bytes rest =
        file_read(cgroups, &text, NULL) == ERR_OK ? buf_bytes(&text) : BYTES_LITERAL("");
    while (rest.len > 0) {
        struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        rest = bytes_from(rest, min_u64(line.len + 1, rest.len));
        line = bytes_from(line, bytes_find(line, ':'));
        const struct bytes cgroup = bytes_from(line, bytes_find(line, '/'));
        if (bytes_has_prefix(line, BYTES_LITERAL("::"))) {
            lowest = min_u64(lowest, lowest_cgroup_limit(mount, "", cgroup, "memory.max"));
        } else if (bytes_has_prefix(line, BYTES_LITERAL(":memory:"))) {
            lowest = min_u64(
                lowest, lowest_cgroup_limit(mount, "/memory", cgroup, "memory.limit_in_bytes"));
        }
    }
    buf_done(&text);
    return lowest;
}
