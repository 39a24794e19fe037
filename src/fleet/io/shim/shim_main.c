/* The main loop of a shim, and its communication with the server. See runner_priv.h.
 *
 * A shim serves only the server that connected most recently, and never blocks on that server. The
 * shim exits when a connection closes and its spool file has been deleted, when no server could
 * find its socket any more, or on SIGTERM. Before exiting it stops its processes and sends no
 * further status, so a server that still wants the instance sees it as lost. */
#include "network/router.h"
#include "shim/runner_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define HANG_SIGNAL          (SIGRTMIN + 1)
#define HANG_LIMIT           CLK_S(15)
#define HANG_FORGOTTEN_AFTER CLK_S(600)
#define TICK_LATE_AFTER      CLK_MS(1250)

enum {
    MESSAGES_AT_ONCE = 64,
    SOCKET_CHECK_MS = 500 /* interval for checking the socket file while no server is connected */
};

enum {
    POLL_SIGNALS,
    POLL_TIMER,
    POLL_LISTENER,
    POLL_SERVER,
    POLL_NOTIFY,
    POLL_STREAMS,
    POLL_PROBES = POLL_STREAMS + RUNNER_STREAMS,
    POLLS = POLL_PROBES + SHIM_PROBES
};

/* The state of the shim process: its instance, and its connection to the server. */
struct shim_process {
    struct instance_runner runner;
    uid_t owner;
    int signals;
    int timer;
    clk_ns due;
    int listener;
    /* path of the listening socket when a server last connected; "" if unknown */
    char listener_path[PATH_MAX + SHIM_NAME_MAX + 8];
    struct stat listener_file;
    int server; /* connection to the server; -1 if none */
    uint64_t reported_end;
    bool has_had_server;
    bool is_leaving;
    bool is_hang_unreported;
};

/* ---- the hang watch -------------------------------------------------------------------------- */

/* No other process could become the instance's parent, so a shim that hangs starts its loop again
 * in place (ADR 0191). A timer ticks each second during one turn of the loop. */
static struct {
    sigjmp_buf restart;
    timer_t timer;
    bool has_timer;
    volatile sig_atomic_t ticks; /* of this turn; -1 if the watch is off */
    /* Only the signal handler uses the remaining fields. */
    struct rusage usage;
    clk_ns ticked_at;
    clk_ns stalled;
    clk_ns restarted_at;
    unsigned doublings;
} hang = {.ticks = -1};

static void set_hang_timer(time_t seconds)
{
    (void)timer_settime(hang.timer, 0, &(struct itimerspec){.it_value = {seconds, 0}}, NULL);
}

static clk_ns cpu_time_of(const struct rusage *usage)
{
    return CLK_S(usage->ru_utime.tv_sec + usage->ru_stime.tv_sec) +
           CLK_US(usage->ru_utime.tv_usec + usage->ru_stime.tv_usec);
}

/* Counts sleep and CPU time. A wait for a disk transfers blocks or delays the tick, a paused
 * machine delays the tick, and a process that waits for a CPU has not slept. */
static void on_hang_tick(int signal)
{
    struct rusage usage = {0};
    (void)signal;
    if (hang.ticks < 0) {
        return;
    }
    const clk_ns now = shim_time_since_boot();
    (void)getrusage(RUSAGE_SELF, &usage);
    const bool has_slept =
        usage.ru_nvcsw != hang.usage.ru_nvcsw && usage.ru_inblock == hang.usage.ru_inblock &&
        usage.ru_oublock == hang.usage.ru_oublock && now < hang.ticked_at + TICK_LATE_AFTER;
    const clk_ns used = min_u64(cpu_time_of(&usage) - cpu_time_of(&hang.usage), CLK_S(1));
    hang.stalled = hang.ticks++ == 0 ? 0 : hang.stalled + (has_slept ? CLK_S(1) : used);
    hang.usage = usage;
    hang.ticked_at = now;
    if (hang.ticks == 1 && now > hang.restarted_at + HANG_FORGOTTEN_AFTER) {
        hang.doublings = 0;
    }
    if (hang.stalled >= HANG_LIMIT << hang.doublings) {
        hang.doublings++;
        hang.restarted_at = now;
        siglongjmp(hang.restart, 1);
    }
    set_hang_timer(1);
}

static void open_hang_watch(void)
{
    const struct sigaction action = {.sa_handler = on_hang_tick, .sa_flags = SA_RESTART};
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = HANG_SIGNAL};
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, HANG_SIGNAL);
    hang.has_timer = sigaction(HANG_SIGNAL, &action, NULL) == 0 &&
                     sigprocmask(SIG_UNBLOCK, &signals, NULL) == 0 &&
                     timer_create(CLOCK_MONOTONIC, &event, &hang.timer) == 0;
}

void shim_watch_for_hang(bool is_on)
{
    if (hang.has_timer) {
        hang.ticks = is_on ? 0 : -1;
        set_hang_timer(is_on ? 1 : 0);
    }
}

/* ---- the loop -------------------------------------------------------------------------------- */

static void begin_shutdown(struct shim_process *self)
{
    self->is_leaving = true;
    self->runner.control.stop = true;
}

static void on_server_disconnected(struct shim_process *self)
{
    struct stat spool;
    wire_close_fd(&self->server);
    if (fstat(self->runner.spool.fd, &spool) == 0 && spool.st_nlink == 0) {
        begin_shutdown(self);
    }
}

/* Records the path and inode of the shim's socket file. The socket was bound through a path in
 * /proc, so its real path is derived from the working directory, which contains the file. */
static void record_socket_path(struct shim_process *self)
{
    struct sockaddr_un addr = {0};
    socklen_t len = sizeof(addr) - 1;
    char dir[PATH_MAX];
    const char *name = getsockname(self->listener, (struct sockaddr *)&addr, &len) == 0
                           ? strrchr(addr.sun_path, '/')
                           : NULL;
    if (name == NULL || getcwd(dir, sizeof(dir)) == NULL ||
        snprintf(self->listener_path, sizeof(self->listener_path), "%s%s", dir, name) >=
            (int)sizeof(self->listener_path) ||
        lstat(self->listener_path, &self->listener_file) != 0) {
        self->listener_path[0] = '\0';
    }
}

/* True if no server can reach the shim's socket any more, because the data directory was deleted,
 * moved or replaced. Other lstat errors may be temporary and do not count. */
static bool is_socket_file_gone(const struct shim_process *self)
{
    struct stat file;
    if (self->listener_path[0] == '\0') {
        return false;
    }
    if (lstat(self->listener_path, &file) != 0) {
        return errno == ENOENT || errno == ENOTDIR;
    }
    return file.st_dev != self->listener_file.st_dev || file.st_ino != self->listener_file.st_ino;
}

static void accept_server(struct shim_process *self)
{
    struct instance_runner *runner = &self->runner;
    int fd = accept4(self->listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0 || !wire_peer_is_user_or_root(fd, self->owner)) {
        wire_close_fd(&fd);
        return;
    }
    /* Reapply the limits, because restarting the server may have required disabling the cgroup
     * controllers (ADR 0051). */
    if (self->has_had_server && runner->status.state < SHIM_ENDED) {
        if (cgroup_oom_kills(&runner->context.cgroup) < runner->oom_kills) {
            runner->oom_kills = 0; /* disabling the controllers reset the counter */
        }
        enum err err = instance_context_apply_limits(&runner->context, NULL);
        (void)err; /* on failure the instance keeps its current limits */
        runner->memory_check_at = 0;
    }
    wire_close_fd(&self->server);
    self->server = fd;
    self->has_had_server = true;
    record_socket_path(self);
    runner->control.read = 0;
    runner->is_unreported = true;
    for (int i = 0; i < SHIM_PROBES; i++) {
        runner->probes[i].serial = 0; /* matches no request of the new server */
    }
}

static void receive_server_messages(struct shim_process *self)
{
    uint8_t packet[WIRE_PACKET_MAX];
    struct wire_message message;
    enum err err = ERR_OK;
    for (int i = 0; i < MESSAGES_AT_ONCE && err == ERR_OK; i++) {
        struct wire_passed_fds fds = {.count = 0};
        err = wire_receive(self->server, packet, &message, &fds);
        if (err == ERR_OK && message.kind == WIRE_CONTROL) {
            runner_apply_server_request(&self->runner, &message.control);
        } else if (err == ERR_OK && message.kind == WIRE_PROBE) {
            runner_start_probe(&self->runner, &message.probe);
        } else if (err == ERR_OK && message.kind == WIRE_EXEC && fds.count == 1) {
            runner_start_exec_session(&self->runner, fds.fds[0]);
        } else if (err == ERR_OK && message.kind == WIRE_CAPTURE && fds.count == 1) {
            stray_start_capture(&self->runner, &message.capture, fds.fds[0]);
        }
        wire_fds_close(&fds);
    }
    if (err == ERR_CLOSED) {
        on_server_disconnected(self);
    }
}

static enum err send_status_if_changed(struct shim_process *self)
{
    struct instance_runner *runner = &self->runner;
    const struct spool *spool = &runner->spool;
    bool has_read_all =
        runner->control.read >= self->reported_end || spool->acknowledged >= self->reported_end;
    if (!runner->is_unreported && !(has_read_all && spool->end > self->reported_end)) {
        return ERR_OK;
    }
    struct wire_message message = {.kind = WIRE_STATUS,
                                   .status = {runner->status, runner->context.missing_features}};
    struct shim_status *status = &message.status.status;
    status->spooled = spool->end;
    status->acknowledged = spool->acknowledged;
    status->dropped = spool->dropped;
    status->is_traffic_recognized = runner->context.is_traffic_recognized;
    status->stray_databases = buf_bytes(&runner->stray.databases);
    status->stray_files = buf_bytes(&runner->stray.files);
    if (status->pid == 0) {
        status->text = output_tail_get(&runner->text);
    }
    TRY(wire_send(self->server, &message, NULL));
    runner->is_unreported = false;
    self->reported_end = spool->end;
    return ERR_OK;
}

/* Sends the pending status and probe results to the server. Returns false if the socket buffer was
 * too full to take them all. */
static bool send_pending_reports(struct shim_process *self)
{
    if (self->server < 0 || self->is_leaving) {
        return true;
    }
    enum err err = send_status_if_changed(self);
    if (err == ERR_OK && self->is_hang_unreported) {
        err = wire_send(self->server, &(struct wire_message){.kind = WIRE_INSPECT}, NULL);
        self->is_hang_unreported = err != ERR_OK;
    }
    for (uint32_t i = 0; i < SHIM_PROBES && err == ERR_OK; i++) {
        struct running_probe *probe = &self->runner.probes[i];
        const struct wire_message message = {.kind = WIRE_PROBED,
                                             .probe = {.probe = i,
                                                       .serial = probe->serial,
                                                       .passed = probe->passed,
                                                       .text = output_tail_get(&probe->text)}};
        err = probe->is_unreported ? wire_send(self->server, &message, NULL) : ERR_OK;
        probe->is_unreported = err != ERR_OK;
    }
    return err != ERR_FULL;
}

static void handle_signals(struct shim_process *self)
{
    struct signalfd_siginfo info;
    while (read(self->signals, &info, sizeof(info)) > 0) {
        if (info.ssi_signo == SIGTERM) {
            begin_shutdown(self);
        }
    }
    runner_reap_children(&self->runner);
}

static void poll_and_dispatch(struct shim_process *self, bool wants_to_send)
{
    struct instance_runner *runner = &self->runner;
    struct pollfd polls[POLLS] = {{self->signals, POLLIN, 0},
                                  {self->timer, POLLIN, 0},
                                  {self->listener, POLLIN, 0},
                                  {self->server, wants_to_send ? POLLIN | POLLOUT : POLLIN, 0},
                                  {runner->notify, POLLIN, 0}};
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        polls[POLL_STREAMS + i] = (struct pollfd){runner->streams[i].pipe[0], POLLIN, 0};
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        polls[POLL_PROBES + i] = (struct pollfd){runner->probes[i].pipe[0], POLLIN, 0};
    }
    shim_watch_for_hang(false);
    (void)poll(polls, POLLS, self->server < 0 ? SOCKET_CHECK_MS : -1);
    shim_watch_for_hang(runner->main.pid != 0);
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        if (polls[POLL_STREAMS + i].revents != 0) {
            runner_read_output(&runner->streams[i]);
        }
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        if (polls[POLL_PROBES + i].revents != 0) {
            runner_read_probe_output(&runner->probes[i]);
        }
    }
    if (polls[POLL_NOTIFY].revents != 0) {
        runner_read_notify(runner);
    }
    if (polls[POLL_SIGNALS].revents != 0) {
        handle_signals(self);
    }
    if (polls[POLL_SERVER].revents != 0) {
        receive_server_messages(self);
    }
    if (polls[POLL_LISTENER].revents != 0) {
        accept_server(self);
    }
    if (self->server < 0 && is_socket_file_gone(self)) {
        begin_shutdown(self);
    }
}

/* Replaces `fd` by a descriptor of the same directory in the shim's mount namespace, if its path
 * leads there. A server that has taken over may run in another namespace than the spawner, and the
 * kernel rejects directories of other namespaces as sources of mounts. */
static void reopen_in_own_namespace(int fd)
{
    const struct open_how how = {
        .flags = (unsigned)((fcntl(fd, F_GETFL) & O_PATH) | O_DIRECTORY | O_CLOEXEC),
        .resolve = RESOLVE_NO_SYMLINKS};
    char link[32];
    char path[PATH_MAX] = "";
    struct stat given;
    struct stat found;
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    int own = readlink(link, path, sizeof(path) - 1) > 0
                  ? (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof(how))
                  : -1;
    if (own >= 0 && fstat(fd, &given) == 0 && fstat(own, &found) == 0 &&
        given.st_dev == found.st_dev && given.st_ino == found.st_ino) {
        (void)dup3(own, fd, O_CLOEXEC);
    }
    wire_close_fd(&own);
}

/* Not inlined, so that no variable shares a frame with sigsetjmp. */
__attribute__((noinline)) static void run_turn(struct shim_process *self)
{
    clk_ns due = runner_step(&self->runner);
    if (self->is_leaving && self->runner.status.state >= SHIM_ENDED) {
        _exit(0);
    }
    if (due != self->due) {
        self->due = due;
        runner_set_timer(self->timer, due);
    }
    poll_and_dispatch(self, !send_pending_reports(self));
}

void shim_main(const struct spawner_user_and_runtime_options *privileges, const char *tag,
               struct wire_passed_fds *fds)
{
    static struct shim_process self;
    struct rlimit core = {0, 0};
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    (void)sigaddset(&signals, SIGTERM);
    self = (struct shim_process){.owner = privileges->owner,
                                 .signals = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC),
                                 .timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC),
                                 .due = CLK_NEVER,
                                 .listener = fds->fds[WIRE_FD_LISTENER],
                                 .server = -1};
    (void)getrlimit(RLIMIT_CORE, &core);
    core.rlim_cur = 0; /* a core dump would contain the secrets */
    reopen_in_own_namespace(fds->fds[WIRE_FD_HOME]);
    reopen_in_own_namespace(fds->fds[WIRE_FD_DIR]);
    /* The shims' directory becomes the working directory. A shim that runs as root never uses a
     * path relative to it. */
    if (self.signals < 0 || self.timer < 0 || setsid() < 0 || setrlimit(RLIMIT_CORE, &core) != 0 ||
        prctl(PR_SET_CHILD_SUBREAPER, 1) != 0 || fchdir(fds->fds[WIRE_FD_HOME]) != 0) {
        _exit(1);
    }
    router_hold_keepalive_lock();
    runner_init(&self.runner, privileges, tag, fds);
    wire_close_fd(&fds->fds[WIRE_FD_SPEC]);
    wire_close_fd(&fds->fds[WIRE_FD_HOME]);
    open_hang_watch();
    if (sigsetjmp(hang.restart, 1) != 0) {
        shim_watch_for_hang(true);
        self.is_hang_unreported = true;
        wire_close_fd(&self.server); /* the server connects again, and repeats its requests */
        runner_recover_from_hang(&self.runner);
    }
    for (;;) {
        run_turn(&self);
    }
}
