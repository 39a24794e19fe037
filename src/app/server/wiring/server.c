/* The process around a node: signals, its claim on the data directory, waiting for a reason to
 * stop, and the hand-over to the next process.
 *
 * The hand-over, here and in the next process (upgrade.h has the words, ADR 0014 the reasons):
 *
 *   this one                                    the next one
 *   serves                                      asks, waits
 *   closes its data; the gateway goes on        opens the data, listens on the same sockets
 *   lets the gateway's connections end, ends    serves
 *
 * When the next one ends before it serves, this one becomes its own next one: new parts open the
 * data and listen, the old ones' connections end. When that fails too, the old gateway goes on, and
 * whoever asks next gets the sockets. */
#include "wiring/server.h"

#include "check/check.h"
#include "cleanup/orphans.h"
#include "client/client.h"
#include "gateway/gateway_feed.h"
#include "journal/journal.h"
#include "loop/loop.h"
#include "loop/loop_progress.h"
#include "net/net.h"
#include "network/router.h"
#include "process/process.h"
#include "process/watchdog.h"
#include "shim/shim.h"
#include "shim/spawner.h"
#include "supervisor/supervisor.h"
#include "wiring/components.h"
#include "wiring/pressure.h"
#include "wiring/quiet.h"
#include "wiring/rlimits.h"
#include "wiring/upgrade.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    RUNS_MAX = 10, /* a state that is wrong again and again is for a person to look at */
    STARTS_MAX = 3
};

const char SERVER_VERSION[] = FLOTILLA_VERSION;

struct server {
    const struct server_plan *plan;
    struct spawner *spawner;
    struct loop *loop; /* of the main thread */
    struct process_signals signals;
    bool signals_closed;
    struct quiet quiet;
    struct pressure pressure;
    struct process_lock pid_file;
    int access_log_fd;        /* -1: none */
    struct journal *journal;  /* one for old and new parts */
    struct components *parts; /* NULL: the data directory is closed */
    bool stopping;            /* as asked */

    /* The next process. */
    struct upgrade_listener door;
    bool door_closed;
    int next;                /* its connection; -1: nobody has asked */
    struct loop_watch heard; /* of the one that has got the directory */
    bool has_spoken;         /* or has ended */
    bool unwatched;
    struct process child; /* the one that this process has started */
    bool child_runs;
    int asker;              /* who wanted it, and waits for an answer; -1: nobody */
    struct components *old; /* their gateway still has connections, the rest has ended */
    pthread_t retiring;
    bool retires;                /* old ends on that thread */
    int sockets[NET_HANDED_MAX]; /* copies of those that the parts before listened on */
    size_t socket_count;
    int previous_pid; /* of the gateway that the next parts replace; 0: none */

    pthread_mutex_t lock; /* guards what follows: the core thread writes it */
    bool failed;
    enum err failure;
    char failure_text[ERR_NOTE_MAX];
};

/* ---- reasons to stop ------------------------------------------------------------------------- */

static void on_fatal(void *self, enum err why, const char *text)
{
    struct server *server = self;
    (void)pthread_mutex_lock(&server->lock);
    server->failed = true;
    server->failure = why;
    (void)snprintf(server->failure_text, sizeof(server->failure_text), "%s", text);
    (void)pthread_mutex_unlock(&server->lock);
    loop_stop(server->loop);
}

static bool has_failed(struct server *server)
{
    (void)pthread_mutex_lock(&server->lock);
    bool failed = server->failed;
    (void)pthread_mutex_unlock(&server->lock);
    return failed;
}

static enum err open_access_log(const struct server *server, int *ret_fd, struct err_note *note)
{
    const char *path = server->plan->gateway.access_log;
    *ret_fd = -1;
    if (path == NULL) {
        return ERR_OK;
    }
    *ret_fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (*ret_fd >= 0) {
        return ERR_OK;
    }
    int cause = errno;
    return err_note_set(note, err_from_errno(cause), "--access-log %s: %s", path,
                        strerrordesc_np(cause));
}

/* The edges go on writing to the same descriptor number, now the new file's. */
static void reopen_access_log(struct server *server)
{
    struct err_note note = {{0}};
    int fd = -1;
    if (server->access_log_fd < 0) {
        return;
    }
    if (open_access_log(server, &fd, &note) != ERR_OK) {
        log_event(LOG_ACCESS_LOG_FAILED, "detail=%s", note.text);
        return;
    }
    (void)dup3(fd, server->access_log_fd, O_CLOEXEC);
    (void)close(fd);
}

/* Any thread. */
static void on_drained(void *self)
{
    (void)self;
    process_tell_stop();
}

static void on_machine_shutdown(int signal)
{
    supervisor_set_shutting_down(signal == SIGPWR);
}

static void on_signal(struct process_signals *signals, int signal)
{
    struct server *server = CONTAINER_OF(signals, struct server, signals);
    if (signal == SIGUSR2 && server->parts != NULL) {
        log_event(LOG_NATS_LAME_DUCK, "ms=%llu",
                  (unsigned long long)server->plan->queue.nats.limits.lame_duck_ms);
        components_drain(server->parts, on_drained, server);
        return;
    }
    if (signal != SIGHUP && signal != SIGUSR1) {
        server->stopping = true;
        loop_stop(server->loop);
        return;
    }
    if (server->plan->owner != NULL) {
        server->plan->owner->hang_up(server->plan->owner);
    }
    reopen_access_log(server);
    if (server->parts != NULL) {
        components_reload(server->parts);
    }
    if (server->plan->cluster.guest != NULL) {
        server->plan->cluster.guest->hang_up(server->plan->cluster.guest);
    }
}

/* ---- starting the next process --------------------------------------------------------------- */

static void answer(struct server *server, enum upgrade_word word, const char *text)
{
    if (server->asker >= 0) {
        upgrade_say(server->asker, word, text);
        (void)close(server->asker);
        server->asker = -1;
    }
}

static void on_child_ended(struct process *process, int exit_code, int signal)
{
    struct server *server = CONTAINER_OF(process, struct server, child);
    (void)exit_code; /* its parent is told */
    (void)signal;
    server->child_runs = false;
    answer(server, UPGRADE_REFUSED, "the new process exited: check its log");
}

static enum err start_next(struct server *server, const char *program, struct err_note *note)
{
    const struct server_plan *plan = server->plan;
    int bound_to = 0; /* PR_SET_PDEATHSIG */
    if (server->child_runs) {
        return err_note_set(note, ERR_EXISTS, "an upgrade is already in progress");
    }
    if (getpid() == 1) {
        return err_note_set(note, ERR_CONFLICT,
                            "the server is PID 1, so its container would stop with it");
    }
    if (prctl(PR_GET_PDEATHSIG, &bound_to) == 0 && bound_to != 0) {
        return err_note_set(note, ERR_CONFLICT,
                            "the server is tied to its parent process %d, which must start the new "
                            "server with --take-over (flotilla dev does so on SIGHUP)",
                            (int)getppid());
    }
    const char **argv = mem_alloc_array((size_t)plan->again.argc + 5, sizeof(*argv));
    argv[0] = program;
    argv[1] = plan->again.command;
    argv[2] = plan->again.word;
    size_t count = plan->again.word != NULL ? 3 : 2;
    argv[count++] = plan->again.take_over;
    for (int i = 0; i < plan->again.argc; i++) {
        if (strcmp(plan->again.argv[i], plan->again.take_over) != 0) {
            argv[count++] = plan->again.argv[i];
        }
    }
    /* Whoever supervises this process hears when that one ends, also while this one drains. */
    const struct process_spec spec = {.argv = argv, .beside = true};
    enum err err = process_spawn(&server->child, server->loop, &spec, on_child_ended, note);
    server->child_runs = err == ERR_OK;
    mem_free(argv);
    return err;
}

static void on_message(struct upgrade_listener *door, int fd, const struct upgrade_message *message)
{
    struct server *server = CONTAINER_OF(door, struct server, door);
    struct err_note note = {{0}};
    if (message->word == UPGRADE_TAKE_OVER && server->next < 0) {
        server->next = fd;
        loop_stop(server->loop);
        return;
    }
    if (message->word == UPGRADE_START) {
        if (start_next(server, message->text, &note) == ERR_OK) {
            server->asker = fd;
            return;
        }
        upgrade_say(fd, UPGRADE_REFUSED, note.text);
    }
    (void)close(fd);
}

/* ---- starting -------------------------------------------------------------------------------- */

/* The directory and this process's claim on it, readable by people; the node takes a lock too. */
static enum err claim_directory(struct server *server, struct err_note *note)
{
    const char *dir = server->plan->cluster.node.data_dir;
    if (mkdir(dir, 0700) != 0 && errno != EEXIST) {
        int cause = errno;
        return err_note_set(note, err_from_errno(cause), "--data %s: %s", dir,
                            strerrordesc_np(cause));
    }
    char path[sizeof(server->plan->cluster.node.data_dir) + 16];
    (void)snprintf(path, sizeof(path), "%s/flotilla.pid", dir);
    enum err err = process_lock_take(&server->pid_file, path, note);
    return err == ERR_OK ? err : err_note_wrap(note, err, "--data %s", dir);
}

/* From the ports to the parts. Sockets that were handed over and are not used go. ret_again:
 * between the probe and the door another process was quicker, which the next probe sees. */
static enum err try_parts(struct server *server, bool *ret_again, struct err_note *note)
{
    struct server_plan *plan = mem_alloc(sizeof(*plan));
    *plan = *server->plan; /* what is in use now may be free the next time */
    plan->cluster.previous_pid = server->previous_pid;
    const struct components_cfg cfg = {.plan = plan,
                                       .access_log_fd = server->access_log_fd,
                                       .journal = server->journal,
                                       .spawner = server->spawner,
                                       .on_fatal = on_fatal,
                                       .self = server};
    enum err err = listeners_probe(CONFIG_SUBSYSTEMS, plan, &plan->cluster, note);
    if (err == ERR_OK) {
        err = claim_directory(server, note);
    }
    *ret_again = false;
    if (err == ERR_OK) {
        err = components_start(&cfg, &server->parts, note);
        *ret_again = err == ERR_IN_USE;
    }
    if (err != ERR_OK) {
        process_lock_release(&server->pid_file);
    }
    net_drop_handed();
    mem_free(plan);
    return err;
}

static enum err start_parts(struct server *server, struct err_note *note)
{
    bool again = false;
    enum err err = try_parts(server, &again, note);
    for (int i = 1; i < STARTS_MAX && again; i++) {
        *note = (struct err_note){{0}};
        err = try_parts(server, &again, note);
    }
    return err;
}

/* Asks the process that runs on the directory for it. ret_before: -1 when there is none. */
static enum err take_over(struct server *server, int *ret_before, struct err_note *note)
{
    const struct server_plan *plan = server->plan;
    struct upgrade_message message;
    *ret_before = -1;
    if (!plan->cluster.take_over) {
        return ERR_OK;
    }
    struct spawner *spawner = server->spawner;
    if (!spawner_has_root(spawner)) {
        spawner_adopt(spawner, upgrade_request_spawner(plan->cluster.node.data_dir, spawner->users,
                                                       spawner->runtime));
    }
    int before = -1;
    enum err err = upgrade_connect(plan->cluster.node.data_dir, &before, note);
    if (err != ERR_OK) {
        *note = (struct err_note){{0}};
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    upgrade_say(before, UPGRADE_TAKE_OVER, "");
    if (upgrade_hear(before, &message) != ERR_OK || message.word != UPGRADE_FREE) {
        (void)close(before);
        return err_note_set(note, ERR_CLOSED,
                            "--data %s: the running server did not hand over the directory",
                            plan->cluster.node.data_dir);
    }
    spawner_inherit(spawner, message.spawner);
    server->previous_pid = upgrade_peer(before);
    *ret_before = before;
    return ERR_OK;
}

static enum err start(struct server *server, struct err_note *note)
{
    struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    int before = -1;
    enum err err = loop_new(&cfg, &server->loop, note);
    if (err == ERR_OK) {
        err = process_signals_start(&server->signals, server->loop, on_signal);
        server->signals_closed = err != ERR_OK;
        quiet_start(&server->quiet, server->loop);
        pressure_start(&server->pressure, server->loop, 1);
    }
    if (err == ERR_OK) {
        err = open_access_log(server, &server->access_log_fd, note);
    }
    if (err == ERR_OK) {
        err = take_over(server, &before, note);
    }
    const int feed = before >= 0 ? gateway_feed_create(server->plan->cluster.drain) : -1;
    if (err == ERR_OK) {
        err = start_parts(server, note);
    }
    if (err == ERR_OK) {
        err = upgrade_door_open(&server->door, server->loop, server->plan->cluster.node.data_dir,
                                on_message, note);
        server->door_closed = err != ERR_OK;
    }
    if (before >= 0) {
        if (err == ERR_OK) {
            upgrade_say_serving(before, watchdog_is_supervised() ? UPGRADE_HAS_WATCHDOG : "", feed);
        }
        (void)close(before);
    }
    if (feed >= 0) {
        (void)close(feed);
    }
    return err;
}

/* ---- handing over ---------------------------------------------------------------------------- */

static void *retire(void *self)
{
    struct server *server = self;
    components_retire(server->old, server->plan->cluster.drain,
                      false); /* the next upgrade waits for this */
    gateway_feed_set_source(-1);
    return NULL;
}

static void finish_retiring(struct server *server)
{
    if (server->retires) {
        (void)pthread_join(server->retiring, NULL);
        server->retires = false;
        server->old = NULL;
    }
}

static void drop_sockets(struct server *server)
{
    while (server->socket_count > 0) {
        (void)close(server->sockets[--server->socket_count]);
    }
}

static void let_go(struct server *server)
{
    finish_retiring(server);
    server->socket_count = net_copy_listeners(server->sockets);
    components_let_go(server->parts);
    server->old = server->parts;
    server->parts = NULL;
    process_lock_release(&server->pid_file);
}

/* The next process has failed: this one opens the data again. */
static void take_back(struct server *server)
{
    struct err_note note = {{0}};
    for (size_t i = 0; i < server->socket_count; i++) {
        int copy = fcntl(server->sockets[i], F_DUPFD_CLOEXEC, 0);
        if (copy >= 0) {
            net_hand(copy);
        }
    }
    server->previous_pid = getpid();
    gateway_feed_set_source(gateway_feed_create(server->plan->cluster.drain));
    if (start_parts(server, &note) != ERR_OK) {
        log_event(LOG_UPGRADE_STUCK, "detail=%s", note.text);
        return;
    }
    drop_sockets(server);
    check_resource(pthread_create(&server->retiring, NULL, retire, server), "create a thread");
    server->retires = true;
}

static void on_heard(struct loop_watch *watch, enum err err)
{
    struct server *server = CONTAINER_OF(watch, struct server, heard);
    CHECK(err == ERR_OK || err == ERR_CANCELED); /* a socket can always be watched */
    server->has_spoken = true;
    server->unwatched = err != ERR_OK;
    loop_stop(server->loop);
}

/* What the next process says when it has started. It may hang, and this one must still hear that it
 * is to stop: then false. */
static bool hear_next(struct server *server, int next, struct upgrade_message *ret_message)
{
    server->has_spoken = false;
    server->unwatched = false;
    loop_watch_start(server->loop, &server->heard, next, on_heard);
    while (!server->has_spoken && !server->stopping) {
        loop_run(server->loop);
    }
    bool spoke = server->has_spoken;
    loop_watch_stop(&server->heard);
    while (!server->unwatched) {
        loop_turn(server->loop, CLK_NEVER);
    }
    if (!spoke || upgrade_hear(next, ret_message) != ERR_OK) {
        ret_message->word = UPGRADE_REFUSED;
    }
    return spoke;
}

/* Another process wants the directory. False: this one is done, because that one has it or because
 * it was told to stop. */
static bool hand_over(struct server *server)
{
    struct upgrade_message message = {0};
    int next = server->next;
    int pid = upgrade_peer(next);
    server->next = -1;
    if (server->parts != NULL) {
        let_go(server);
    }
    log_event(LOG_UPGRADE_BEGUN, "pid=%d", pid);
    upgrade_say_free(next, server->sockets, server->socket_count, server->spawner->fd);
    watchdog_set_successor(pid);
    bool spoke = hear_next(server, next, &message);
    watchdog_set_successor(0);
    (void)close(next);
    if (!spoke) {
        return false;
    }
    if (message.word != UPGRADE_SERVING) {
        log_event(LOG_UPGRADE_FAILED, "pid=%d", pid);
        take_back(server);
        return true;
    }
    watchdog_hand_over(strcmp(message.text, UPGRADE_HAS_WATCHDOG) == 0 ? pid : 0);
    log_event(LOG_UPGRADE_DONE, "pid=%d", pid);
    char text[64];
    (void)snprintf(text, sizeof(text), "process %d has taken over from %d", pid, (int)getpid());
    answer(server, UPGRADE_STARTED, text);
    drop_sockets(server);
    gateway_feed_set_source(message.feed);
    components_retire(server->old, server->plan->cluster.drain, true);
    server->old = NULL;
    return false;
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void on_signals_closed(struct process_signals *signals)
{
    CONTAINER_OF(signals, struct server, signals)->signals_closed = true;
}

static void on_door_closed(struct upgrade_listener *door)
{
    CONTAINER_OF(door, struct server, door)->door_closed = true;
}

static void stop_loop(struct server *server)
{
    if (server->loop == NULL) {
        return;
    }
    if (!server->signals_closed) {
        process_signals_stop(&server->signals, on_signals_closed);
    }
    if (!server->door_closed) {
        upgrade_door_close(&server->door, on_door_closed);
    }
    if (server->child_runs) {
        process_forget(&server->child);
    }
    quiet_stop(&server->quiet);
    pressure_stop(&server->pressure);
    while (!server->signals_closed || !server->door_closed || server->child_runs) {
        loop_turn(server->loop, CLK_NEVER);
    }
    loop_free(server->loop);
}

static void stop(struct server *server)
{
    if (server->parts != NULL) {
        components_stop(server->parts, server->failed);
        process_lock_release(&server->pid_file);
    }
    finish_retiring(server);
    if (server->old != NULL) {
        components_stop(server->old, false);
    }
    journal_free(server->journal);
    drop_sockets(server);
    if (server->next >= 0) {
        (void)close(server->next);
    }
    if (server->access_log_fd >= 0) {
        (void)close(server->access_log_fd);
    }
    stop_loop(server);
}

static bool lacks_inodes(const char *dir)
{
    const fsfilcnt_t needed_to_start = 16;
    struct statvfs disk;
    return statvfs(dir, &disk) == 0 && disk.f_files > 0 && disk.f_favail < needed_to_start;
}

static void tell_why_not_started(const struct server_plan *plan, enum err err,
                                 const struct err_note *note)
{
    (void)fprintf(stderr, "flotilla server: cannot start: %s\n",
                  note->text[0] == '\0' ? err_text(err) : note->text);
    if (err == ERR_IN_USE) {
        (void)client_next(1, "flotilla status, if a node is already running; a second node needs "
                             "its own --data and ports: flotilla help ports");
    } else if (err == ERR_DENIED && strstr(note->text, plan->cluster.node.data_dir) != NULL) {
        (void)client_next(1,
                          "run it with sudo or as the directory's owner (ls -ld %s), or set --data "
                          "to a directory that you own",
                          plan->cluster.node.data_dir);
    } else if (err == ERR_NO_SPACE && lacks_inodes(plan->cluster.node.data_dir)) {
        (void)client_next(1, "delete files on that disk, which has run out of inodes (df -i %s)",
                          plan->cluster.node.data_dir);
    }
}

/* From start to stop; true: once more, because the state is to be built anew. */
static bool run_once(const struct server_plan *plan, struct spawner *spawner, int *ret_status)
{
    struct server server = {.plan = plan,
                            .spawner = spawner,
                            .signals_closed = true,
                            .door_closed = true,
                            .pid_file = {.fd = -1},
                            .access_log_fd = -1,
                            .journal = journal_new(),
                            .next = -1,
                            .asker = -1,
                            .lock = PTHREAD_MUTEX_INITIALIZER};
    struct err_note note = {{0}};
    enum err err = start(&server, &note);
    check_note_started();
    if (err == ERR_OK) {
        watchdog_arm();
    }
    if (err == ERR_OK && plan->owner != NULL) {
        plan->owner->serves(plan->owner);
    }
    for (bool on = err == ERR_OK; on;) {
        loop_run(server.loop);
        on = !server.stopping && !has_failed(&server);
        if (on && server.next >= 0) {
            on = hand_over(&server);
        }
    }
    stop(&server);
    *ret_status = 1;
    if (err != ERR_OK) {
        tell_why_not_started(plan, err, &note);
        return false;
    }
    if (server.failed) {
        (void)fprintf(stderr, "flotilla server: stopped after a fatal error: %s: %s\n",
                      plan->cluster.node.data_dir,
                      server.failure_text[0] == '\0' ? err_text(server.failure)
                                                     : server.failure_text);
        return server.failure == ERR_DIVERGED;
    }
    *ret_status = 0;
    return false;
}

/* The systemd unit requests this in place of NoNewPrivileges=, which would also apply to the
 * spawner and its containers. A server that stays root has nothing to gain, and starts its spawner
 * later. Call this while the process has one thread. */
static enum err forbid_new_privileges_on_request(struct err_note *note)
{
    return geteuid() == 0 || getenv("FLOTILLA_NO_NEW_PRIVILEGES") == NULL ||
                   prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
               ? ERR_OK
               : err_note_set(note, ERR_IO, "cannot set no_new_privs: %s", strerrordesc_np(errno));
}

int server_run(const struct server_plan *plan)
{
    int status = 1;
    struct err_note note = {{0}};
    struct spawner spawner;
    log_init(STDERR_FILENO, plan->cluster.log_level);
    mem_share_heap();
    orphans_stop(&plan->cluster.node);
    router_restore_tunnel(plan->cluster.node.data_dir);
    spawner_init(&spawner, plan->fleet.run_as);
    spawner.runtime = plan->fleet.runtime;
    if (spawner_keep_root(&spawner, plan->cluster.node.data_dir, &note) != ERR_OK ||
        process_become_owner(plan->cluster.node.data_dir, PROCESS_KEEP_PORTS, &note) != ERR_OK ||
        forbid_new_privileges_on_request(&note) != ERR_OK ||
        rlimits_prepare(RLIMITS_SERVER, &note) != ERR_OK) {
        (void)fprintf(stderr, "flotilla server: cannot start: %s\n", note.text);
        return status;
    }
    shims_release_spare_space(plan->cluster.node.data_dir);
    process_signals_block();
    const struct sigaction on_power = {.sa_handler = on_machine_shutdown, .sa_flags = SA_RESTART};
    (void)sigaction(SIGPWR, &on_power, NULL);
    (void)sigaction(SIGURG, &on_power, NULL);
    loop_progress_name_thread("main thread", false);
    if (!plan->cluster.take_over) {
        watchdog_arm();
    }
    watchdog_start(plan->cluster.node.data_dir);
    for (int run = 0; run < RUNS_MAX && run_once(plan, &spawner, &status); run++) {
    }
    watchdog_stop();
    spawner_done(&spawner);
    return status;
}
