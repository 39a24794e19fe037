/* Measures stalls through /proc and through the queues of sockets. See stall.h. */
#include "process/stall.h"

#include "bytes/bytes.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    /* the numbers of the fields of the file `stat` */
    STAT_PARENT = 4,
    STAT_USER_TIME = 14,
    STAT_SYSTEM_TIME = 15,
    STAT_NICE = 19,
    CHECKS_TO_FORGET = 300
};

static atomic_int adopted_procfs = AT_FDCWD;

void stall_adopt_procfs(int fd)
{
    int unset = AT_FDCWD;
    if (!atomic_compare_exchange_strong(&adopted_procfs, &unset, fd)) {
        (void)close(fd);
    }
}

int stall_open_task_file(pid_t task, const char *name)
{
    char path[64];
    const int procfs = atomic_load(&adopted_procfs);
    (void)snprintf(path, sizeof(path), "%s%d/task/%d/%s", procfs == AT_FDCWD ? "/proc/" : "",
                   (int)task, (int)task, name);
    return openat(procfs, path, O_RDONLY | O_CLOEXEC);
}

const char *stall_read_task_file(pid_t task, const char *name, char *dest, size_t size)
{
    const int fd = stall_open_task_file(task, name);
    dest[0] = '\0';
    if (fd >= 0) {
        const ssize_t len = read(fd, dest, size - 1);
        dest[len > 0 ? len : 0] = '\0';
        (void)close(fd);
    }
    return dest;
}

struct stall_task stall_read_task(pid_t task)
{
    char text[512];
    long long fields[STAT_NICE + 1] = {0};
    (void)stall_read_task_file(task, "stat", text, sizeof(text));
    char *name_end = strrchr(text, ')');
    if (name_end == NULL || strlen(name_end) < strlen(") S")) {
        return (struct stall_task){0};
    }
    char *rest = name_end + strlen(") S");
    for (int i = STAT_PARENT; i <= STAT_NICE; i++) {
        fields[i] = strtoll(rest, &rest, 10);
    }
    const uint64_t ticks = (uint64_t)(fields[STAT_USER_TIME] + fields[STAT_SYSTEM_TIME]);
    return (struct stall_task){.state = name_end[2],
                               .parent = (pid_t)fields[STAT_PARENT],
                               .has_low_priority = fields[STAT_NICE] > 0,
                               .cpu = ticks * (CLK_S(1) / (uint64_t)sysconf(_SC_CLK_TCK))};
}

/* A task sleeps in these calls on FUSE, or when the disk of the system log is slow. */
static bool is_in_file_call(pid_t task)
{
    char text[16];
    const long call = strtol(stall_read_task_file(task, "syscall", text, sizeof(text)), NULL, 10);
    return call == SYS_write || call == SYS_writev || call == SYS_pwrite64 || call == SYS_pwritev ||
           call == SYS_pread64 || call == SYS_fsync || call == SYS_fdatasync || call == SYS_msync;
}

clk_ns stall_measure(pid_t task, clk_ns period, clk_ns *cpu)
{
    const struct stall_task now = stall_read_task(task);
    const clk_ns used = now.cpu - *cpu;
    *cpu = now.cpu;
    if (now.state == 0 || now.state == 'D' || (now.state == 'S' && is_in_file_call(task))) {
        return 0;
    }
    return now.state == 'R' ? min_u64(used, period) : period;
}

bool stall_ping(struct stall_counter *counter, int fd)
{
    int unread = 0;
    if (fd < 0 || ioctl(fd, SIOCOUTQ, &unread) != 0) {
        return true;
    }
    const bool has_read = unread == 0 || unread < counter->unread_bytes;
    const bool is_sent = send(fd, "", 1, MSG_DONTWAIT | MSG_NOSIGNAL) == 1;
    counter->unread_bytes = unread + (is_sent ? 1 : 0);
    return has_read;
}

bool stall_count(struct stall_counter *counter, bool has_progress, uint32_t limit)
{
    if (!has_progress) {
        return ++counter->failed >= (uint64_t)limit << counter->doublings;
    }
    if (counter->failed >= (uint64_t)limit << counter->doublings) {
        counter->doublings++;
        counter->passed = 0;
    } else if (++counter->passed == CHECKS_TO_FORGET) {
        counter->doublings = 0;
    }
    counter->failed = 0;
    return false;
}
