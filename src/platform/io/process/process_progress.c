/* Reads the state of a process and of its sockets from /proc. See process_progress.h. */
#include "process/process_progress.h"

#include "process/stall.h"

#include <dirent.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    WRAPPERS_MAX = 8,
    THREADS_MAX = 2048, /* bounds the work of one scan */
    /* the fields of a row of net/tcp, if colons separate fields too */
    SOCKET_PORT = 2,
    SOCKET_STATE = 5,
    SOCKET_RECEIVE_QUEUE = 7,
    SOCKET_INODE = 13
};

/* Any other program may have paused its child on purpose. */
static bool is_wrapper(const char *comm)
{
    static const char *const NAMES[] = {"sh\n",   "ash\n",  "bash\n",
                                        "dash\n", "tini\n", "dumb-init\n"};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if (strcmp(comm, NAMES[i]) == 0) {
            return true;
        }
    }
    return false;
}

bool process_is_stopped(pid_t pid, pid_t *ret_program)
{
    bool is_wrapped = true;
    *ret_program = pid;
    for (int depth = 0; depth < WRAPPERS_MAX && pid > 0; depth++) {
        char text[32];
        char *rest = NULL;
        const char *comm = stall_read_task_file(pid, "comm", text, sizeof(text));
        const bool is_own = bytes_has_prefix(bytes_of_str(comm), BYTES_LITERAL("flotilla-"));
        if (!is_own && stall_read_task(pid).state == 'T') {
            return is_wrapped;
        }
        *ret_program = pid;
        is_wrapped = is_own || is_wrapper(comm);
        pid = (pid_t)strtol(stall_read_task_file(pid, "children", text, sizeof(text)), &rest, 10);
        pid = is_own || strtol(rest, NULL, 10) == 0 ? pid : 0;
    }
    return false;
}

struct thread_scan {
    uint32_t count;
    bool has_awake_thread;
    clk_ns cpu;
};

static void scan_threads(pid_t pid, int depth, struct thread_scan *scan)
{
    char text[1024];
    const int fd = depth < WRAPPERS_MAX ? stall_open_task_file(pid, "..") : -1;
    if (fd < 0) {
        return;
    }
    DIR *threads = fdopendir(fd);
    if (threads == NULL) {
        (void)close(fd);
        return;
    }
    for (const struct dirent *entry;
         scan->count < THREADS_MAX && (entry = readdir(threads)) != NULL;) {
        const pid_t thread = (pid_t)strtol(entry->d_name, NULL, 10);
        if (thread == 0) {
            continue;
        }
        const struct stall_task task = stall_read_task(thread);
        scan->count++;
        scan->has_awake_thread |= task.state == 'R' || task.state == 'D';
        scan->cpu += task.cpu;
        (void)stall_read_task_file(thread, "children", text, sizeof(text));
        char *rest = text;
        for (long child; (child = strtol(rest, &rest, 10)) > 0 && *rest == ' ';) {
            scan_threads((pid_t)child, depth + 1, scan);
        }
    }
    (void)closedir(threads);
}

clk_ns process_measure_starvation(pid_t pid, clk_ns period, clk_ns *cpu)
{
    struct thread_scan scan = {0};
    scan_threads(pid, 0, &scan);
    const clk_ns used = *cpu != 0 && scan.cpu > *cpu ? scan.cpu - *cpu : 0;
    const bool is_asleep = !scan.has_awake_thread && scan.count > 0 && scan.count < THREADS_MAX;
    *cpu = scan.cpu;
    return is_asleep ? 0 : period - min_u64(used, period);
}

static void read_sockets(pid_t pid, const char *table, uint16_t port, struct process_backlog *to)
{
    char line[256];
    struct writer w = writer_of(&to->abandoned);
    const int fd = stall_open_task_file(pid, table);
    if (fd < 0) {
        return;
    }
    FILE *file = fdopen(fd, "r");
    if (file == NULL) {
        (void)close(fd);
        return;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        uint64_t fields[SOCKET_INODE + 1];
        char *rest = line;
        for (size_t i = 0; i < COUNT_OF(fields); i++) {
            fields[i] = strtoull(rest + strspn(rest, ":"), &rest, 16);
        }
        const uint64_t state = fields[SOCKET_PORT] == port ? fields[SOCKET_STATE] : 0;
        if (state == TCP_LISTEN) {
            to->unaccepted += fields[SOCKET_RECEIVE_QUEUE];
        } else if (state == TCP_CLOSE_WAIT && fields[SOCKET_INODE] != 0) {
            write_u64(&w, fields[SOCKET_INODE]);
        } else if (state == TCP_ESTABLISHED && fields[SOCKET_RECEIVE_QUEUE] > 0 &&
                   fields[SOCKET_INODE] != 0 &&
                   (to->first_unread == 0 || fields[SOCKET_INODE] < to->first_unread)) {
            to->first_unread = fields[SOCKET_INODE];
        }
    }
    (void)fclose(file);
}

bool process_update_backlog(pid_t pid, uint16_t port, struct process_backlog *backlog)
{
    struct process_backlog now = {0};
    struct buf *before = &backlog->abandoned;
    buf_init(&now.abandoned, SIZE_MAX); /* bounded by the server's descriptors */
    read_sockets(pid, "net/tcp", port, &now);
    read_sockets(pid, "net/tcp6", port, &now);
    /* The kernel lists the remaining sockets in the same order. */
    size_t kept = 0;
    for (size_t at = 0; at < now.abandoned.len && kept < before->len; at += sizeof(uint64_t)) {
        if (get_u64(now.abandoned.data + at) == get_u64(before->data + kept)) {
            kept += sizeof(uint64_t);
        }
    }
    const bool has_worked = kept < before->len || now.unaccepted < backlog->unaccepted;
    buf_done(before);
    *backlog = now;
    return has_worked;
}

bool process_has_stopped_child(pid_t pid)
{
    char text[2048];
    char *rest = text;
    (void)stall_read_task_file(pid, "children", text, sizeof(text));
    for (long child; (child = strtol(rest, &rest, 10)) > 0 && *rest == ' ';) {
        if (stall_read_task((pid_t)child).state == 'T') {
            return true;
        }
    }
    return false;
}
