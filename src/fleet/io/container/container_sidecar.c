/* Finds the container whose network a sidecar shares, and a container's listeners. See container.h.
 *
 * The server names only a process, and is not trusted. So the namespaces must be those of a
 * grandchild of that process that has the user IDs of a container. Source: proc(5). */
#include "container/container_priv.h"

#include "bytes/buf_local.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/pidfd.h>
#include <unistd.h>

enum {
    SOCKET_TABLE_BYTES = 4096
};

typedef bool process_test_fn(pid_t pid, struct buf *scratch);

static bool has_exited(int pidfd)
{
    return pidfd < 0 || poll(&(struct pollfd){pidfd, POLLIN, 0}, 1, 0) > 0;
}

/* Returns a child of the single-threaded process `parent` that passes the test, or 0. */
static pid_t find_child(pid_t parent, process_test_fn *passes)
{
    char name[48];
    struct buf children;
    struct buf scratch;
    pid_t found = 0;
    buf_init(&children, CONTAINER_PROC_FILE_MAX);
    buf_init(&scratch, CONTAINER_PROC_FILE_MAX);
    (void)snprintf(name, sizeof(name), "task/%d/children", (int)parent);
    struct manifest_text_pair at = {
        .second = bytes_of_str(container_read_proc_file(parent, name, &children))};
    while (found == 0 && at.second.len > 0) {
        uint64_t pid = 0;
        at = manifest_split_at_separator(at.second, ' ');
        if (text_parse_u64(at.first, &pid) == ERR_OK && passes((pid_t)pid, &scratch)) {
            found = (pid_t)pid;
        }
    }
    buf_done(&children);
    buf_done(&scratch);
    return found;
}

static bool is_monitor(pid_t pid, struct buf *scratch)
{
    return strcmp(container_read_proc_file(pid, "comm", scratch), CONTAINER_MONITOR_NAME "\n") == 0;
}

static bool is_connected_container(pid_t pid, struct buf *scratch)
{
    char *end = NULL;
    const unsigned long inner =
        strtoul(container_read_proc_file(pid, "uid_map", scratch), &end, 10);
    return inner == 0 && strtoul(end, NULL, 10) == MANIFEST_CONTAINER_ID_BASE &&
           strstr(container_read_proc_file(pid, "net/route", scratch), "\neth0") != NULL;
}

static void replace_descriptor(int *fd, int next)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = next;
}

static int open_namespace(pid_t pid, const char *kind)
{
    char path[48];
    (void)snprintf(path, sizeof(path), "/proc/%d/ns/%s", (int)pid, kind);
    return pid > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
}

enum err container_open_primary(struct container *container, struct err_note *note)
{
    const pid_t shim = (pid_t)container->spec->network_pid;
    container->primary = (struct container_primary){-1, -1, -1, -1};
    if (shim == 0) {
        return ERR_OK;
    }
    if (access("/proc/thread-self/children", R_OK) != 0) {
        return err_note_set(note, ERR_UNSUPPORTED,
                            "sidecars need a kernel with CONFIG_PROC_CHILDREN: use another node");
    }
    container->primary.shim = pidfd_open(shim, 0);
    return container->primary.shim >= 0 || errno == ESRCH
               ? ERR_OK
               : container_errno_error(note, "find the instance in sidecar_of");
}

enum err container_find_primary(struct container *container)
{
    struct container_primary *primary = &container->primary;
    const pid_t monitor = find_child((pid_t)container->spec->network_pid, is_monitor);
    const pid_t init = monitor > 0 ? find_child(monitor, is_connected_container) : 0;
    replace_descriptor(&primary->init, init > 0 ? pidfd_open(init, 0) : -1);
    replace_descriptor(&primary->user_namespace, open_namespace(init, "user"));
    replace_descriptor(&primary->network_namespace, open_namespace(init, "net"));
    /* These checks come last, because the PID of a process that has exited may be used again. */
    const bool is_found = primary->user_namespace >= 0 && primary->network_namespace >= 0 &&
                          find_child(monitor, is_connected_container) == init &&
                          !has_exited(primary->init);
    if (has_exited(primary->shim)) {
        return ERR_CLOSED;
    }
    return is_found ? ERR_OK : ERR_INCOMPLETE;
}

bool container_has_lost_primary(const struct container *container)
{
    return container->spec->network_pid != 0 && has_exited(container->primary.init);
}

/* Listeners come first in a table of sockets, so its beginning is enough. An address is printed as
 * little-endian words. */
static bool lists_listener(pid_t pid, const char *table)
{
    char path[48];
    char text[SOCKET_TABLE_BYTES + 1] = "";
    (void)snprintf(path, sizeof(path), "/proc/%d/net/%s", (int)pid, table);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const bool has_text = read(fd, text, SOCKET_TABLE_BYTES) > 0;
    (void)close(fd);
    for (char *rest = text, *line; has_text && (line = strsep(&rest, "\n")) != NULL;) {
        if (strstr(line, ":0000 0A ") != NULL && strstr(line, "00007F:") == NULL &&
            strstr(line, " 00000000000000000000000001000000:") == NULL) {
            return true;
        }
    }
    return false;
}

bool container_has_listener(pid_t monitor)
{
    const pid_t init = find_child(monitor, is_connected_container);
    return init > 0 && (lists_listener(init, "tcp") || lists_listener(init, "tcp6"));
}

/* A connection within the container counts as both an active and a passive open, and one that is
 * refused as an active open and a failed attempt. Source: RFC 4022. */
bool container_has_had_client(pid_t monitor)
{
    enum {
        ACTIVE_OPENS = 4,
        PASSIVE_OPENS,
        ATTEMPT_FAILS,
        COUNTERS
    };

    long long counters[COUNTERS] = {0};
    BUF_LOCAL(text, CONTAINER_PROC_FILE_MAX);
    const pid_t init = find_child(monitor, is_connected_container);
    char *at = strstr(container_read_proc_file(init, "net/snmp", &text), "\nTcp: 1 ");
    for (size_t i = 0; i < COUNTERS && at != NULL; i++) {
        counters[i] = strtoll(i == 0 ? at + strlen("\nTcp:") : at, &at, 10);
    }
    return counters[PASSIVE_OPENS] + counters[ATTEMPT_FAILS] > counters[ACTIVE_OPENS];
}

int container_open_root(pid_t monitor)
{
    char path[48];
    (void)snprintf(path, sizeof(path), "/proc/%d/root",
                   (int)find_child(monitor, is_connected_container));
    return open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
}
