/* The spawner's part in watching for hangs (ADR 0191). The server cannot signal the
 * processes of root, so the spawner does that for it, for the node's own helper processes only.
 *
 * A server without root could not replace a root spawner. Such a spawner therefore keeps a *spare*:
 * a child that holds the same socket, and becomes the spawner when its parent exits or hangs. */
#include "netplan/netplan.h"
#include "network/router.h"
#include "process/stall.h"
#include "process/watchdog.h"
#include "shim/runner_priv.h"
#include "shim/spawner.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define SPAWNER_LIMIT CLK_S(15)

enum {
    PING_EVERY_MS = 1000,
    STOPPED_CHECKS = 3,
    SPARE_INSPECTIONS = 4,
    ANCESTORS_MAX = 3,
    COMM_BYTES = 17
};

/* The names in /proc/PID/comm are cut to 15 bytes. */
static const char *const HELPERS[] = {"flotilla-shim",    "flotilla-warden", CONTAINER_MONITOR_NAME,
                                      "flotilla-exec",    "flotilla-static", "flotilla-volume",
                                      "flotilla-layer",   ROUTER_NAME,       "flotilla-filter",
                                      "flotilla-monitor", SPAWNER_WIREGUARD};

static struct {
    pid_t spare;
    int spare_socket;
    uint32_t silent_inspections; /* since the spare's last ping */
    /* an incident of the spawner or its spare that the server does not know yet, or NULL */
    const char *unreported;
    enum watchdog_outcome outcome;
    /* These fields come from the latest INSPECT request. */
    int data_dir;
    pid_t server;
    int server_handle; /* a pidfd; -1 if the server is not supervised */
    struct stall_counter server_stall;
} watch = {.spare_socket = -1, .data_dir = -1, .server_handle = -1};

/* ---- the node's helper processes ------------------------------------------------------------- */

/* Returns the process's entry of HELPERS, or NULL. */
static const char *helper_name_of(pid_t pid)
{
    char comm[COMM_BYTES];
    comm[strcspn(stall_read_task_file(pid, "comm", comm, sizeof(comm)), "\n")] = '\0';
    for (size_t i = 0; i < COUNT_OF(HELPERS); i++) {
        if (strncmp(comm, HELPERS[i], COMM_BYTES - 2) == 0) {
            return HELPERS[i];
        }
    }
    return NULL;
}

static bool is_same_file(pid_t pid, const char *link, const struct stat *file)
{
    char path[64];
    struct stat found;
    (void)snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, link);
    return stat(path, &found) == 0 && found.st_dev == file->st_dev && found.st_ino == file->st_ino;
}

/* Helpers outlive their spawner and their server. Shims and routers then still work in the shims'
 * directory, and a monitor has it open as descriptor 4. */
static bool belongs_to_node(pid_t pid, uid_t owner)
{
    struct stat shims;
    const bool has_shims =
        fstatat(watch.data_dir, "shims", &shims, AT_SYMLINK_NOFOLLOW) == 0 && shims.st_uid == owner;
    for (int i = 0; i < ANCESTORS_MAX && helper_name_of(pid) != NULL; i++) {
        if (has_shims && (is_same_file(pid, "cwd", &shims) || is_same_file(pid, "fd/4", &shims))) {
            return true;
        }
        pid = stall_read_task(pid).parent;
    }
    return pid == getpid() || pid == watch.server;
}

static bool provides_tunnel(pid_t pid)
{
    char args[128] = "";
    struct stat network;
    (void)stall_read_task_file(pid, "cmdline", args, sizeof(args) - 1);
    return strcmp(args + strlen(args) + 1, NETPLAN_TUNNEL_LINK_NAME) == 0 &&
           stat("/proc/self/ns/net", &network) == 0 && is_same_file(pid, "ns/net", &network);
}

/* True if the process or a child of it waits for a disk, or a child has work to do. */
static bool is_only_slow(pid_t pid)
{
    char children[256];
    char *rest = children;
    bool is_slow = stall_read_task(pid).state == 'D';
    (void)stall_read_task_file(pid, "children", children, sizeof(children));
    for (pid_t child; !is_slow && (child = (pid_t)strtol(rest, &rest, 10)) > 0;) {
        const char state = stall_read_task(child).state;
        is_slow = state == 'D' || state == 'R';
    }
    return is_slow;
}

static void send_incident(int reply, const char *part, enum watchdog_outcome outcome)
{
    const struct wire_message message = {
        .kind = WIRE_INSPECT, .inspection = {.part = bytes_of_str(part), .outcome = outcome}};
    const enum err err = wire_send(reply, &message, NULL);
    (void)err; /* a failure means that the server has exited */
}

/* Resumes the process if it is a stopped helper, which keeps its instance or its connections alive.
 * Kills it if it is the helper that the server has found to hang. */
static void inspect_process(pid_t pid, uid_t owner, struct bytes hung, int reply)
{
    char title[sizeof(SPAWNER_SHIM_TITLE) + SHIM_NAME_MAX];
    char part[COMM_BYTES + sizeof(title)];
    const char *name = helper_name_of(pid);
    const bool is_stopped = name != NULL && stall_read_task(pid).state == 'T';
    if (name == NULL || (!is_stopped && hung.len == 0)) {
        return;
    }
    int handle = pidfd_open(pid, 0);
    (void)stall_read_task_file(pid, "cmdline", title, sizeof(title));
    const bool has_instance = strncmp(title, SPAWNER_SHIM_TITLE, strlen(SPAWNER_SHIM_TITLE)) == 0;
    (void)snprintf(part, sizeof(part), "%s%s", name,
                   has_instance ? title + strlen(SPAWNER_SHIM_TITLE) - 1 : "");
    if ((is_stopped || (bytes_eq_str(hung, part) && (has_instance || !is_only_slow(pid)))) &&
        (strcmp(name, SPAWNER_WIREGUARD) == 0 ? provides_tunnel(pid)
                                              : belongs_to_node(pid, owner)) &&
        pidfd_send_signal(handle, is_stopped ? SIGCONT : SIGKILL, NULL, 0) == 0) {
        send_incident(reply, part, is_stopped ? WATCHDOG_RESUMED : WATCHDOG_REPLACED);
    }
    wire_close_fd(&handle);
}

/* ---- the spare ------------------------------------------------------------------------------- */

void spawner_watch_end_spare(void)
{
    siginfo_t info;
    /* The PID may belong to another process once the spare has been reaped. */
    if (watch.spare > 0 &&
        waitid(P_PID, (id_t)watch.spare, &info, WEXITED | WNOHANG | WNOWAIT) == 0) {
        (void)kill(watch.spare, SIGKILL);
    }
    watch.spare = 0;
    wire_close_fd(&watch.spare_socket);
}

static void replace_spare(enum watchdog_outcome outcome)
{
    spawner_watch_end_spare();
    watch.unreported = SPAWNER_SPARE_NAME;
    watch.outcome = outcome;
}

/* Runs in the spare, and returns when the spawner has exited or has been killed. */
static enum watchdog_outcome wait_for_spawner_failure(pid_t spawner, int socket)
{
    struct stall_counter counter = {0};
    clk_ns stalled = 0;
    clk_ns cpu = 0;
    /* Each message of the server resumes the spare, in case both processes were stopped. */
    (void)fcntl(SPAWNER_FD, F_SETSIG, SIGCONT);
    (void)fcntl(SPAWNER_FD, F_SETOWN, getpid());
    (void)fcntl(SPAWNER_FD, F_SETFL, O_NONBLOCK | O_ASYNC);
    while (poll(&(struct pollfd){socket, POLLIN, 0}, 1, PING_EVERY_MS) <= 0 &&
           getppid() == spawner) {
        const bool has_read = stall_ping(&counter, socket);
        stalled = has_read ? 0 : stalled + stall_measure(spawner, CLK_MS(PING_EVERY_MS), &cpu);
        if (stalled >= SPAWNER_LIMIT || (!has_read && stall_read_task(spawner).state == 'T')) {
            (void)kill(spawner, SIGKILL);
            return WATCHDOG_REPLACED;
        }
    }
    return WATCHDOG_EXITED;
}

bool spawner_watch_keep_spare(void (*on_forked)(void))
{
    int pair[2];
    const pid_t spawner = getpid();
    if (watch.spare > 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return false;
    }
    watch.silent_inspections = 0;
    watch.spare_socket = pair[0];
    watch.spare = fork();
    if (watch.spare <= 0) {
        wire_close_fd(&watch.spare_socket);
    }
    if (watch.spare == 0) {
        on_forked();
        watch.outcome = wait_for_spawner_failure(spawner, pair[1]);
        watch.unreported = SPAWNER_NAME;
    }
    wire_close_fd(&pair[1]);
    return watch.spare == 0;
}

bool spawner_watch_is_spare(pid_t child)
{
    return child == watch.spare;
}

/* ---- the server ------------------------------------------------------------------------------ */

/* systemd's watchdog cannot tell a stopped server from a paused machine, so its timeout is long.
 * This check restarts the server before the cluster gives up the node's instances. */
static void kill_server_if_stopped(void)
{
    if (watch.server_handle >= 0 &&
        stall_count(&watch.server_stall, stall_read_task(watch.server).state != 'T',
                    STOPPED_CHECKS)) {
        const int rc = symlinkat(WATCHDOG_RECORD_OF_SERVER, watch.data_dir, WATCHDOG_RECORD);
        (void)rc; /* without the record, only the system log shows the restart */
        (void)pidfd_send_signal(watch.server_handle, SIGKILL, NULL, 0);
        wire_close_fd(&watch.server_handle);
    }
}

void spawner_watch_wait(int signals)
{
    struct pollfd polls[] = {
        {watch.spare_socket, POLLIN, 0}, {SPAWNER_FD, POLLIN, 0}, {signals, POLLIN, 0}};
    siginfo_t info = {0};
    (void)poll(polls, COUNT_OF(polls), -1);
    if (watch.spare > 0 && waitid(P_PID, (id_t)watch.spare, &info, WSTOPPED | WNOHANG) == 0 &&
        info.si_pid != 0) {
        replace_spare(WATCHDOG_REPLACED);
    } else if (polls[0].revents != 0 && recv(watch.spare_socket, &(char){0}, 1, 0) != 1) {
        replace_spare(WATCHDOG_EXITED);
    } else if (polls[0].revents != 0) {
        watch.silent_inspections = 0;
        kill_server_if_stopped();
    }
}

void spawner_watch_inspect(uid_t owner, const struct wire_inspection *request, int reply,
                           int data_dir)
{
    struct stat status;
    struct ucred server;
    if (fstat(data_dir, &status) != 0 || (status.st_uid != owner && geteuid() != owner) ||
        getsockopt(reply, SOL_SOCKET, SO_PEERCRED, &server, &(socklen_t){sizeof(server)}) != 0 ||
        server.uid != owner) {
        return;
    }
    wire_close_fd(&watch.data_dir);
    wire_close_fd(&watch.server_handle);
    watch.data_dir = fcntl(data_dir, F_DUPFD_CLOEXEC, 0);
    watch.server = server.pid;
    watch.server_handle = request->is_supervised ? pidfd_open(server.pid, 0) : -1;
    if (watch.spare > 0 && stall_read_task(watch.spare).state != 'D' &&
        ++watch.silent_inspections > SPARE_INSPECTIONS) {
        replace_spare(WATCHDOG_REPLACED);
    }
    if (watch.unreported != NULL) {
        send_incident(reply, watch.unreported, watch.outcome);
        watch.unreported = NULL;
    }
    DIR *proc = opendir("/proc");
    for (pid_t pid; (pid = launch_next_pid(proc)) > 0;) {
        inspect_process(pid, owner, request->part, reply);
    }
}

void spawner_watch_close(void)
{
    wire_close_fd(&watch.spare_socket);
    wire_close_fd(&watch.data_dir);
    wire_close_fd(&watch.server_handle);
}
