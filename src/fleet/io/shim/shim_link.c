/* Manages the server's connections to the shims and to the spawner. See client_priv.h.
 *
 * A shim counts as dead when its socket refuses a connection, not when an existing connection
 * closes. It is reported as SHIM_LOST once the spawner has cleaned up after it. Functions invoke
 * callbacks as their last action, because a callback may free the shim that it is given. */
#include "shim/client_priv.h"
#include "shim/runner_priv.h"

#include "manifest/manifest.h"
#include "mem/mem.h"
#include "network/router.h"
#include "process/watchdog.h"
#include "shim/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    /* a second cleanup attempt is allowed because the spawner may have died with the shim */
    CLEANUPS_MAX = 2,
    ROUTER_WAITING_MAX = 8
};

#define PAUSE_FIRST CLK_MS(1)
#define PAUSE_LAST  CLK_MS(250)

/* A connection to a shim or to the spawner. It outlives its owner until the event loop has released
 * `watch`. */
struct shim_connection {
    struct loop_watch watch;
    struct shim_manager *shims;
    struct shim *shim; /* NULL for the connection to the spawner */
    int fd;
    bool is_dropped;
    bool has_failed; /* true once `watch` has reported an error */
};

static void on_link_ready(struct loop_watch *watch, enum err err);

/* Creates a connection and starts watching `fd`. Takes ownership of `fd`. */
static struct shim_connection *link_new(struct shim_manager *shims, struct shim *shim, int fd)
{
    struct shim_connection *link = mem_alloc(sizeof(*link));
    *link = (struct shim_connection){.shims = shims, .shim = shim, .fd = fd};
    shims->links++;
    loop_watch_start(shims->cfg.loop, &link->watch, fd, on_link_ready);
    return link;
}

void link_close(struct shim_connection **link)
{
    if (*link != NULL) {
        (*link)->is_dropped = true;
        if (!(*link)->has_failed) {
            loop_watch_stop(&(*link)->watch);
        }
        *link = NULL;
    }
}

static void report_warning_or_finish_closing(struct loop_call *call)
{
    struct shim_manager *shims = CONTAINER_OF(call, struct shim_manager, call);
    void (*on_closed)(void *self) = shims->on_closed;
    void *self = shims->cfg.self;
    if (on_closed == NULL) {
        shims->cfg.on_warning(self);
    } else if (shims->links == 0) {
        wire_close_fd(&shims->dir);
        mem_free(shims->path);
        mem_free(shims);
        on_closed(self);
    }
}

void link_defer_manager_callback(struct shim_manager *shims)
{
    loop_defer(shims->cfg.loop, &shims->call, report_warning_or_finish_closing);
}

/* ---- the spawner ----------------------------------------------------------------------------- */

static void on_spawner_gone(struct shim_manager *shims)
{
    link_close(&shims->spawner);
    spawner_handle_exit(shims->cfg.spawner);
    link_defer_manager_callback(shims);
}

enum err link_connect_spawner(struct shim_manager *shims, struct err_note *note)
{
    enum err err = spawner_ensure_running(shims->cfg.spawner, note);
    if (err == ERR_OK && shims->spawner == NULL) {
        int copy = fcntl(shims->cfg.spawner->fd, F_DUPFD_CLOEXEC, 0);
        if (copy < 0) {
            return err_note_set(note, ERR_FULL, "cannot connect to the spawner: %s",
                                strerrordesc_np(errno));
        }
        shims->spawner = link_new(shims, NULL, copy);
    }
    return err;
}

/* Sends the pending START or CLEANUP request to the spawner. If no spawner can be started, closes
 * the request's descriptors, which looks as if the process that should have received them had
 * died. */
static enum err send_spawner_request(struct shim *shim)
{
    struct shim_manager *shims = shim->shims;
    const struct wire_message message = {.kind = shim->cleanups > 0 ? WIRE_CLEANUP : WIRE_START,
                                         .name = shim_name(shim)};
    enum err err = link_connect_spawner(shims, NULL) != ERR_OK
                       ? ERR_OK
                       : wire_send(shims->cfg.spawner->fd, &message, &shim->request);
    if (err == ERR_OK) {
        wire_fds_close(&shim->request);
    } else if (err == ERR_CLOSED) {
        on_spawner_gone(shims);
    }
    return err;
}

void shims_start_inspection(struct shim_manager *shims, const char *data_dir, const char *hung)
{
    struct spawner *spawner = shims->cfg.spawner;
    const struct wire_message message = {
        .kind = WIRE_INSPECT,
        .inspection = {.part = bytes_of_str(hung), .is_supervised = watchdog_is_supervised()}};
    int pair[2];
    if (link_connect_spawner(shims, NULL) != ERR_OK ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return;
    }
    struct wire_passed_fds fds = {{pair[1], open(data_dir, O_PATH | O_DIRECTORY | O_CLOEXEC)}, 2};
    spawner->inspection = pair[0];
    if (wire_send(spawner->fd, &message, &fds) != ERR_OK) {
        wire_close_fd(&spawner->inspection);
    }
    wire_fds_close(&fds);
}

/* ---- the router ------------------------------------------------------------------------------ */

static int connect_to_router(const struct sockaddr_un *addr)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && (connect(fd, (const struct sockaddr *)addr, sizeof(*addr)) != 0 ||
                    setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &(int){1}, sizeof(int)) != 0)) {
        wire_close_fd(&fd);
    }
    return fd;
}

static int start_router(struct shim_manager *shims, const struct sockaddr_un *addr)
{
    int listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    const bool listens = listener >= 0 && fchmod(listener, 0600) == 0 &&
                         bind(listener, (const struct sockaddr *)addr, sizeof(*addr)) == 0 &&
                         listen(listener, ROUTER_WAITING_MAX) == 0;
    int fd = listens ? connect_to_router(addr) : -1;
    if (fd >= 0 && (link_connect_spawner(shims, NULL) != ERR_OK ||
                    wire_send(shims->cfg.spawner->fd, &(struct wire_message){.kind = WIRE_ROUTER},
                              &(struct wire_passed_fds){{listener, shims->dir}, 2}) != ERR_OK)) {
        wire_close_fd(&fd);
    }
    wire_close_fd(&listener);
    return fd;
}

int shims_router_connect(struct shim_manager *shims, bool is_needed)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    if (shims->dir < 0 && is_needed) {
        (void)mkdir(shims->path, 0700);
        shims->dir = open(shims->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    }
    if (shims->dir < 0) {
        return -1;
    }
    (void)snprintf(addr.sun_path, sizeof(addr.sun_path), "/proc/self/fd/%d/" ROUTER_SOCKET_FILE,
                   shims->dir);
    const int fd = connect_to_router(&addr);
    if (fd >= 0) {
        return fd;
    }
    (void)unlinkat(shims->dir, ROUTER_SOCKET_FILE, 0);
    return is_needed || faccessat(shims->dir, ROUTER_TABLE_FILE, F_OK, 0) == 0 ||
                   faccessat(shims->dir, ROUTER_TUNNEL_FILE, F_OK, 0) == 0
               ? start_router(shims, &addr)
               : -1;
}

bool shims_router_can_be_upgraded(const struct shim_manager *shims, pid_t pid)
{
    const struct spawner *spawner = shims->cfg.spawner;
    return !spawner->is_inherited && !spawner_has_lost_root(spawner) &&
           !router_runs_own_binary(shims->dir, pid);
}

bool shims_router_supports_backstop(const struct shim_manager *shims, pid_t pid)
{
    return router_supports_backstop(shims->dir, pid);
}

/* ---- dead shims ------------------------------------------------------------------------------ */

static void mark_shim_lost(struct shim *shim)
{
    struct shim_status *status = &shim->status;
    struct spool spool;
    int fd = shim_open_file_with_suffix(shim, CLIENT_SPOOL, O_RDONLY);
    if (fd >= 0 && spool_load(&spool, fd) && spool.end > status->acknowledged) {
        status->spooled = spool.end;
        status->acknowledged =
            spool.acknowledged > status->acknowledged ? spool.acknowledged : status->acknowledged;
    }
    wire_close_fd(&fd);
    /* If the instance had already reached a final state, that state is kept. */
    status->state = status->state >= SHIM_ENDED ? status->state : SHIM_LOST;
    status->pid = 0;
    status->shim_pid = 0;
    status->ready = false;
    shim->is_cleaned_up = true;
    shim->has_status_change = true;
}

static enum err begin_dead_shim_cleanup(struct shim *shim)
{
    int pair[2];
    int spool = shim_open_file_with_suffix(shim, CLIENT_SPOOL, O_RDONLY);
    if ((spool < 0 && errno == ENOENT) || shim->cleanups == CLEANUPS_MAX) {
        wire_close_fd(&spool);
        mark_shim_lost(shim);
        return ERR_OK;
    }
    int home = fcntl(shim->shims->dir, F_DUPFD_CLOEXEC, 0);
    if (spool < 0 || home < 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
        wire_close_fd(&home);
        wire_close_fd(&spool);
        return ERR_FULL;
    }
    shim->cleanups++;
    shim->request = (struct wire_passed_fds){{pair[1], spool, home}, 3};
    shim->link = link_new(shim->shims, shim, pair[0]);
    return ERR_OK;
}

/* ---- connecting and sending ------------------------------------------------------------------ */

bool link_connect(struct shim *shim)
{
    struct sockaddr_un addr;
    shim_socket_address(shim, &addr);
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return false;
    }
    bool is_there = connect(fd, (const struct sockaddr *)&addr, sizeof(addr)) == 0;
    if (!is_there || !wire_peer_is_user_or_root(fd, geteuid())) {
        int cause = is_there ? ECONNREFUSED : errno;
        (void)close(fd);
        errno = cause;
        return false;
    }
    shim->link = link_new(shim->shims, shim, fd);
    return true;
}

static enum err send_pending_control_and_probes(struct shim *shim)
{
    struct wire_message message = {.kind = WIRE_CONTROL, .control = shim->control};
    message.control.node_memory = shim->shims->cfg.node_memory;
    enum err err = shim->is_control_dirty ? wire_send(shim->link->fd, &message, NULL) : ERR_OK;
    shim->is_control_dirty = err != ERR_OK;
    for (int i = 0; i < SHIM_PROBES && err == ERR_OK; i++) {
        struct pending_probe_command *pending = &shim->probes[i];
        message = (struct wire_message){.kind = WIRE_PROBE, .probe = pending->probe};
        if (pending->command != NULL && !pending->is_sent) {
            err = wire_send(shim->link->fd, &message, NULL);
            pending->is_sent = err == ERR_OK;
        }
    }
    return err;
}

static enum err send_socket(struct shim *shim, const struct wire_message *message, int socket)
{
    return shim->link == NULL || shim->cleanups > 0
               ? ERR_CLOSED
               : wire_send(shim->link->fd, message, &(struct wire_passed_fds){{socket}, 1});
}

enum err shim_send_exec_socket(struct shim *shim, int socket)
{
    return send_socket(shim, &(struct wire_message){.kind = WIRE_EXEC}, socket);
}

enum err shim_send_capture_socket(struct shim *shim, struct bytes volume, struct bytes directory,
                                  int socket)
{
    const struct wire_message message = {.kind = WIRE_CAPTURE, .capture = {volume, directory}};
    return send_socket(shim, &message, socket);
}

bool shim_ping(struct shim *shim)
{
    return stall_ping(&shim->stall,
                      shim->link != NULL && shim->cleanups == 0 ? shim->link->fd : -1);
}

struct stall_counter *shim_stall_counter(struct shim *shim)
{
    return &shim->stall;
}

bool shim_is_run_to_end(const struct shim *shim)
{
    return shim->control.stop || shim->control.fail == shim->status.starts;
}

static void on_shim_io_timer(struct loop_timer *timer)
{
    struct shim *shim = CONTAINER_OF(timer, struct shim, timer);
    enum err err = ERR_OK;
    if (shim->link == NULL && !shim->is_cleaned_up && (shim->cleanups > 0 || !link_connect(shim))) {
        bool is_dead = shim->cleanups > 0 || errno == ECONNREFUSED || errno == ENOENT;
        err = is_dead ? begin_dead_shim_cleanup(shim) : ERR_FULL;
    }
    if (err == ERR_OK && shim->request.count > 0) {
        err = send_spawner_request(shim);
    }
    if (err == ERR_OK && shim->link != NULL && shim->cleanups == 0) {
        err = send_pending_control_and_probes(shim);
    }
    if (err != ERR_OK) {
        link_schedule_retry(shim);
    }
    if (shim->has_status_change) {
        shim->has_status_change = false;
        shim->shims->cfg.on_change(shim->shims->cfg.self, shim);
    }
}

void link_schedule_io(struct shim *shim)
{
    loop_timer_set(shim->shims->cfg.loop, &shim->timer, 0, on_shim_io_timer);
}

void link_schedule_retry(struct shim *shim)
{
    struct loop *loop = shim->shims->cfg.loop;
    loop_timer_after(loop, &shim->timer, shim->pause, on_shim_io_timer);
    shim->pause =
        shim->pause < PAUSE_LAST ? shim->pause + shim->pause / 2 + PAUSE_FIRST : PAUSE_LAST;
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* Locks a $STATE_DIRECTORY that an older spawner created in /var/tmp. A directory in use cannot be
 * moved without losing writes, so it stays there until its instance ends. The lock protects it from
 * systemd-tmpfiles, which skips a locked directory and all its contents (tmpfiles.d(5), "Age"). */
static void lock_legacy_state_directory(struct shim *shim)
{
    char tag[WIRE_TAG_MAX];
    char path[sizeof(WIRE_TEMPORARY_STATE) + WIRE_TAG_MAX];
    struct stat status;
    int spool = shim_open_file_with_suffix(shim, CLIENT_SPOOL, O_PATH);
    if (spool >= 0 && fstat(spool, &status) == 0) {
        wire_format_instance_tag(shim_name(shim), &status, tag);
        (void)snprintf(path, sizeof(path), WIRE_TEMPORARY_STATE "/%s", tag);
        shim->state_lock = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    }
    if (shim->state_lock >= 0) {
        (void)flock(shim->state_lock, LOCK_SH | LOCK_NB);
    }
    wire_close_fd(&spool);
}

struct shim_origin shim_find_origin(const struct shim *shim)
{
    char tag[WIRE_TAG_MAX];
    char path[64 + WIRE_TAG_MAX];
    struct stat status;
    struct shim_origin origin = {.uid = geteuid()};
    int spool = shim_open_file_with_suffix(shim, CLIENT_SPOOL, O_PATH);
    const bool has_spool = spool >= 0 && fstat(spool, &status) == 0;
    wire_close_fd(&spool);
    if (!has_spool) {
        return origin;
    }
    wire_format_instance_tag(shim_name(shim), &status, tag);
    /* Only a root spawner changes the user, and only root can create this directory. */
    (void)snprintf(path, sizeof(path), RUNNER_SERVICES_DIR "/%s", tag);
    if (lstat(path, &status) == 0) {
        origin.uid = status.st_uid;
    }
    if (fstat(shim->shims->dir, &status) == 0) {
        (void)snprintf(path, sizeof(path), RUNNER_CGROUP_FORMAT "/%s", (uintmax_t)status.st_dev,
                       (uintmax_t)status.st_ino, tag);
        origin.cgroup = cgroup_find_id("/proc", path);
    }
    origin.cgroup = origin.cgroup != 0 ? origin.cgroup : cgroup_find_id("/proc", tag);
    return origin;
}

/* Copies the texts out of the received packet. */
static void keep_status_texts(struct shim *shim)
{
    struct shim_status *status = &shim->status;
    struct bytes *texts[] = {&status->text, &status->stray_databases, &status->stray_files,
                             &status->captured_volume};
    const size_t limits[] = {SHIM_TEXT_MAX, SHIM_TEXT_MAX, SHIM_TEXT_MAX, MANIFEST_NAME_MAX};
    buf_done(&shim->text);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        texts[i]->len = texts[i]->len <= limits[i] ? texts[i]->len : 0;
        CHECK_OK(buf_append(&shim->text, *texts[i]));
    }
    for (size_t i = 0, at = 0; i < COUNT_OF(texts); at += texts[i++]->len) {
        texts[i]->data = texts[i]->len > 0 ? shim->text.data + at : (const uint8_t *)"";
    }
}

static void handle_shim_status(struct shim *shim, const struct wire_status_message *received)
{
    struct shim_manager *shims = shim->shims;
    struct shim_status *status = &shim->status;
    if (status->state == SHIM_OPENING && shim->state_lock < 0) {
        lock_legacy_state_directory(shim);
    }
    *status = received->status;
    /* After a downgrade, a shim can be newer than the server and report values that the server does
     * not know. */
    status->state = status->state <= SHIM_LOST ? status->state : SHIM_RUNNING;
    status->cause = status->cause <= SHIM_LEASE_OVER ? status->cause : SHIM_SIGNALED;
    if (shim->control.acknowledged > status->acknowledged) {
        status->acknowledged = shim->control.acknowledged;
    }
    keep_status_texts(shim);
    shim->pause = 0;
    uint32_t *missing = shim->is_found ? &shim->missing_features : &shims->missing_features;
    if ((received->missing_features & ~*missing) != 0) {
        *missing |= received->missing_features;
        link_defer_manager_callback(shims);
    }
    shims->cfg.on_change(shims->cfg.self, shim);
}

static void handle_probe_result(struct shim *shim, const struct wire_probe_message *received)
{
    struct pending_probe_command *pending =
        received->probe < SHIM_PROBES ? &shim->probes[received->probe] : NULL;
    if (pending != NULL && pending->command != NULL && received->serial == pending->probe.serial) {
        mem_free(pending->command);
        pending->command = NULL;
        const struct shim_probe_result probed = {received->probe, received->passed, received->text};
        shim->shims->cfg.on_probed(shim->shims->cfg.self, shim, &probed);
    }
}

static void close_link_and_schedule_retry(struct shim *shim)
{
    link_close(&shim->link);
    shim->is_control_dirty = true;
    for (int i = 0; i < SHIM_PROBES; i++) {
        /* resend the probe: the request or its response may have been lost */
        shim->probes[i].is_sent = false;
    }
    link_schedule_retry(shim);
}

static void receive_messages(struct shim_connection *link)
{
    uint8_t packet[WIRE_PACKET_MAX];
    struct wire_message message;
    while (!link->is_dropped) {
        struct shim *shim = link->shim;
        enum err err = wire_receive(link->fd, packet, &message, NULL);
        if (err == ERR_INCOMPLETE) {
            return;
        }
        if (shim == NULL) {
            on_spawner_gone(link->shims);
        } else if (err != ERR_OK) {
            close_link_and_schedule_retry(shim);
        } else if (message.kind == WIRE_CLEANUP) {
            mark_shim_lost(shim);
            close_link_and_schedule_retry(shim);
        } else if (message.kind == WIRE_STATUS) {
            handle_shim_status(shim, &message.status);
        } else if (message.kind == WIRE_PROBED) {
            handle_probe_result(shim, &message.probe);
        } else if (message.kind == WIRE_INSPECT) { /* the shim has recovered from a hang */
            char part[WATCHDOG_PART_BYTES];
            (void)snprintf(part, sizeof(part), "%s%.*s", SPAWNER_SHIM_TITLE,
                           BYTES_PRINT(shim_name(shim)));
            watchdog_report(part, WATCHDOG_REPLACED);
        }
    }
}

static void on_link_ready(struct loop_watch *watch, enum err err)
{
    struct shim_connection *link = CONTAINER_OF(watch, struct shim_connection, watch);
    struct shim_manager *shims = link->shims;
    if (err == ERR_OK) {
        receive_messages(link);
        return;
    }
    link->has_failed = true;
    if (!link->is_dropped && link->shim != NULL) {
        close_link_and_schedule_retry(link->shim);
    } else if (!link->is_dropped) {
        link_close(&shims->spawner);
    }
    (void)close(link->fd);
    mem_free(link);
    shims->links--;
    if (shims->on_closed != NULL) {
        link_defer_manager_callback(shims);
    }
}
