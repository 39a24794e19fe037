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
#include <unistd.h>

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
    POLL_PROBES = POLL_STREAMS + LIFE_STREAMS,
    POLLS = POLL_PROBES + SHIM_PROBES
};

/* The state of the shim process: its instance, and its connection to the server. */
struct shim_self {
    struct life life;
    uid_t owner;
    int signals;
    int timer;
    clk_ns due;
    int listener;
    /* path of the listening socket when a server last connected; "" if unknown */
    char listener_path[PATH_MAX + SHIM_NAME_MAX + 8];
    struct stat listener_file;
    int server; /* connection to the server; -1 if none */
    uint64_t told_end;
    bool has_had_server;
    bool is_leaving;
};

static void begin_leaving(struct shim_self *self)
{
    self->is_leaving = true;
    self->life.wishes.stop = true;
}

static void lose_server(struct shim_self *self)
{
    struct stat spool;
    wire_close(&self->server);
    if (fstat(self->life.spool.fd, &spool) == 0 && spool.st_nlink == 0) {
        begin_leaving(self);
    }
}

/* Records the path and inode of the shim's socket file. The socket was bound through a path in
 * /proc, so its real path is derived from the working directory, which contains the file. */
static void locate_socket(struct shim_self *self)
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
static bool is_unreachable(const struct shim_self *self)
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

static void admit_server(struct shim_self *self)
{
    struct life *life = &self->life;
    int fd = accept4(self->listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0 || !wire_peer_is(fd, self->owner)) {
        wire_close(&fd);
        return;
    }
    /* Reapply the limits, because restarting the server may have required disabling the cgroup
     * controllers (ADR 0051). */
    if (self->has_had_server && life->status.state < SHIM_ENDED) {
        if (cgroup_oom_kills(&life->setting.cgroup) < life->oom_kills) {
            life->oom_kills = 0; /* disabling the controllers reset the counter */
        }
        enum err err = setting_limit(&life->setting, NULL);
        (void)err; /* on failure the instance keeps its current limits */
    }
    wire_close(&self->server);
    self->server = fd;
    self->has_had_server = true;
    locate_socket(self);
    life->wishes.read = 0;
    life->is_untold = true;
    for (int i = 0; i < SHIM_PROBES; i++) {
        life->probes[i].serial = 0; /* matches no request of the new server */
    }
}

static void hear_server(struct shim_self *self)
{
    uint8_t packet[WIRE_PACKET_MAX];
    struct wire_message message;
    enum err err = ERR_OK;
    for (int i = 0; i < MESSAGES_AT_ONCE && err == ERR_OK; i++) {
        struct wire_fds fds = {.count = 0};
        err = wire_receive(self->server, packet, &message, &fds);
        if (err == ERR_OK && message.kind == WIRE_WISHES) {
            life_wish(&self->life, &message.wishes);
        } else if (err == ERR_OK && message.kind == WIRE_PROBE) {
            life_probe(&self->life, &message.probe);
        } else if (err == ERR_OK && message.kind == WIRE_EXEC && fds.count == 1) {
            life_exec(&self->life, fds.fds[0]);
        }
        wire_fds_close(&fds);
    }
    if (err == ERR_CLOSED) {
        lose_server(self);
    }
}

static enum err tell_status(struct shim_self *self)
{
    struct life *life = &self->life;
    const struct spool *spool = &life->spool;
    bool has_read_all =
        life->wishes.read >= self->told_end || spool->acknowledged >= self->told_end;
    if (!life->is_untold && !(has_read_all && spool->end > self->told_end)) {
        return ERR_OK;
    }
    struct wire_message message = {.kind = WIRE_STATUS,
                                   .status = {life->status, life->setting.lacks}};
    struct shim_status *status = &message.status.status;
    status->spooled = spool->end;
    status->acknowledged = spool->acknowledged;
    status->dropped = spool->dropped;
    if (status->pid == 0) {
        status->text = lines_last(&life->text);
    }
    TRY(wire_send(self->server, &message, NULL));
    life->is_untold = false;
    self->told_end = spool->end;
    return ERR_OK;
}

/* Sends the pending status and probe results to the server. Returns false if the socket buffer was
 * too full to take them all. */
static bool tell_server(struct shim_self *self)
{
    if (self->server < 0 || self->is_leaving) {
        return true;
    }
    enum err err = tell_status(self);
    for (uint32_t i = 0; i < SHIM_PROBES && err == ERR_OK; i++) {
        struct life_probe *probe = &self->life.probes[i];
        const struct wire_message message = {.kind = WIRE_PROBED,
                                             .probe = {.probe = i,
                                                       .serial = probe->serial,
                                                       .passed = probe->passed,
                                                       .text = lines_last(&probe->text)}};
        err = probe->is_untold ? wire_send(self->server, &message, NULL) : ERR_OK;
        probe->is_untold = err != ERR_OK;
    }
    return err != ERR_FULL;
}

static void hear_signals(struct shim_self *self)
{
    struct signalfd_siginfo info;
    while (read(self->signals, &info, sizeof(info)) > 0) {
        if (info.ssi_signo == SIGTERM) {
            begin_leaving(self);
        }
    }
    life_reap(&self->life);
}

static void wait_for_work(struct shim_self *self, bool wants_room)
{
    struct life *life = &self->life;
    struct pollfd polls[POLLS] = {{self->signals, POLLIN, 0},
                                  {self->timer, POLLIN, 0},
                                  {self->listener, POLLIN, 0},
                                  {self->server, wants_room ? POLLIN | POLLOUT : POLLIN, 0},
                                  {life->notify, POLLIN, 0}};
    for (int i = 0; i < LIFE_STREAMS; i++) {
        polls[POLL_STREAMS + i] = (struct pollfd){life->streams[i].pipe[0], POLLIN, 0};
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        polls[POLL_PROBES + i] = (struct pollfd){life->probes[i].pipe[0], POLLIN, 0};
    }
    (void)poll(polls, POLLS, self->server < 0 ? SOCKET_CHECK_MS : -1);
    for (int i = 0; i < LIFE_STREAMS; i++) {
        if (polls[POLL_STREAMS + i].revents != 0) {
            life_read_stream(&life->streams[i]);
        }
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        if (polls[POLL_PROBES + i].revents != 0) {
            life_read_probe(&life->probes[i]);
        }
    }
    if (polls[POLL_NOTIFY].revents != 0) {
        life_read_notify(life);
    }
    if (polls[POLL_SIGNALS].revents != 0) {
        hear_signals(self);
    }
    if (polls[POLL_SERVER].revents != 0) {
        hear_server(self);
    }
    if (polls[POLL_LISTENER].revents != 0) {
        admit_server(self);
    }
    if (self->server < 0 && is_unreachable(self)) {
        begin_leaving(self);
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
    wire_close(&own);
}

void shim_main(const struct life_rights *rights, const char *tag, struct wire_fds *fds)
{
    static struct shim_self self;
    struct rlimit core = {0, 0};
    sigset_t heard;
    (void)sigemptyset(&heard);
    (void)sigaddset(&heard, SIGCHLD);
    (void)sigaddset(&heard, SIGTERM);
    self = (struct shim_self){.owner = rights->owner,
                              .signals = signalfd(-1, &heard, SFD_NONBLOCK | SFD_CLOEXEC),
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
    life_init(&self.life, rights, tag, fds);
    wire_close(&fds->fds[WIRE_FD_SPEC]);
    wire_close(&fds->fds[WIRE_FD_HOME]);
    for (;;) {
        clk_ns due = life_step(&self.life);
        if (self.is_leaving && self.life.status.state >= SHIM_ENDED) {
            _exit(0);
        }
        if (due != self.due) {
            self.due = due;
            life_set_timer(self.timer, due);
        }
        wait_for_work(&self, !tell_server(&self));
    }
}
