/* The state machine that starts, stops and restarts an instance inside its shim. See runner_priv.h,
 * and the states in shim.h.
 *
 * The shim is a subreaper, so a run is over when the shim has no children left. If the shell has
 * exec'd the program, a stop signals only the program, so that it can shut down its workers
 * cleanly; the rest of the process group is signalled after the program exits. If the shell is
 * still running, the whole group is signalled at once. When the main process exits on its own, the
 * remaining processes are killed. */
#include "shim/runner_priv.h"

#include "process/process.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    READ_BYTES = 12 * 1024,
    NOTICE_BYTES = 4096, /* maximum size of an sd_notify message, as in systemd */
    NOTICES_AT_ONCE = 64
};

static void enter_state(struct life *life, enum shim_state state)
{
    life->status.state = state;
    life->is_untold = true;
}

static bool is_container(const struct life *life)
{
    return container_spec_is_set(&life->setting.spec.container);
}

/* ---- output ---------------------------------------------------------------------------------- */

static void on_stream_line(struct lines *lines, struct bytes text)
{
    struct life_stream *stream = CONTAINER_OF(lines, struct life_stream, lines);
    struct life *life = stream->life;
    spool_add(&life->spool, stream == life->streams ? SHIM_STDOUT : SHIM_STDERR, text);
    lines_keep_last(&life->text, text);
}

/* Reads only the output that is in the pipe now, so that a process that writes continuously cannot
 * keep the shim in this loop. */
static void read_output(int fd, struct lines *lines)
{
    uint8_t bytes[READ_BYTES];
    int left = 0;
    (void)ioctl(fd, FIONREAD, &left);
    for (ssize_t got = 0; left > 0 && (got = read(fd, bytes, sizeof(bytes))) > 0;) {
        lines_feed(lines, bytes_of(bytes, (size_t)got));
        left -= (int)got;
    }
}

void life_read_stream(struct life_stream *stream)
{
    read_output(stream->pipe[0], &stream->lines);
    spool_flush(&stream->life->spool);
}

/* Creates an output pipe. The instance's user is made its owner, so that the program can open
 * /dev/stdout. In a container, every user may do that. */
static bool open_output(const struct life *life, int ends[2])
{
    return pipe2(ends, O_CLOEXEC) == 0 && fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 &&
           fchown(ends[1], life->setting.user.uid, (gid_t)-1) == 0 &&
           (!is_container(life) || fchmod(ends[1], 0666) == 0);
}

/* ---- probes ---------------------------------------------------------------------------------- */

static void on_probe_line(struct lines *lines, struct bytes text)
{
    lines_keep_last(&CONTAINER_OF(lines, struct life_probe, lines)->text, text);
}

void life_read_probe(struct life_probe *probe)
{
    read_output(probe->pipe[0], &probe->lines);
}

/* Kills a probe and resets its state. The probe's processes are reaped later, like orphans. */
static void drop_probe(struct life_probe *probe)
{
    if (probe->pipe[0] >= 0) {
        launch_cut(&probe->process);
        life_read_probe(probe);
        lines_finish(&probe->lines);
    }
    wire_close(&probe->pipe[0]);
    wire_close(&probe->pipe[1]);
    probe->process = (struct launched){.lifeline = {-1, -1}};
    probe->until = CLK_NEVER;
    probe->is_untold = false;
}

/* Ends a probe and records its result. `why` is appended to the probe's output; it is NULL if no
 * explanation is needed. */
static void end_probe(struct life_probe *probe, bool passed, const char *why)
{
    drop_probe(probe);
    if (why != NULL) {
        lines_keep_last(&probe->text, bytes_of_str(why));
    }
    probe->passed = passed;
    probe->is_untold = true;
}

void life_probe(struct life *life, const struct wire_probe *wanted)
{
    if (wanted->probe >= SHIM_PROBES || life->status.state != SHIM_RUNNING ||
        wanted->run != life->status.starts) {
        return;
    }
    struct life_probe *probe = &life->probes[wanted->probe];
    struct err_note note = {"cannot create a pipe"};
    drop_probe(probe);
    buf_clear(&probe->text);
    probe->serial = wanted->serial;
    probe->until = clk_after(shim_clock(), wanted->timeout);
    bool has_pipe = open_output(life, probe->pipe);
    const struct launch launch = {.command = wanted->text,
                                  .output = {probe->pipe[1], probe->pipe[1]},
                                  .lease_timer = -1,
                                  .has_own_pids = life->main.has_own_pids};
    if (!has_pipe || launch_start(&life->setting, &launch, &probe->process, &note) != ERR_OK) {
        end_probe(probe, false, note.text);
    }
}

static void on_probe_ended(struct life_probe *probe, const siginfo_t *info)
{
    char why[32];
    bool exited = info->si_code == CLD_EXITED;
    bool passed = exited && info->si_status == 0;
    (void)snprintf(why, sizeof(why), "%s %d", exited ? "exit code" : "signal", info->si_status);
    end_probe(probe, passed, passed ? NULL : why);
}

/* ---- sd_notify ------------------------------------------------------------------------------- */

/* Opens the sd_notify socket. The kernel assigns it an abstract name, which is reachable from every
 * mount namespace. */
static bool open_notify(struct life *life)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    socklen_t len = sizeof(addr);
    int on = 1;
    life->notify = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (life->notify < 0 ||
        setsockopt(life->notify, SOL_SOCKET, SO_PASSCRED, &on, sizeof(on)) != 0 ||
        bind(life->notify, (struct sockaddr *)&addr, sizeof(sa_family_t)) != 0 ||
        getsockname(life->notify, (struct sockaddr *)&addr, &len) != 0) {
        return false;
    }
    (void)snprintf(life->setting.notify, sizeof(life->setting.notify), "@%.8s", addr.sun_path + 1);
    return true;
}

static void feed_watchdog(struct life *life)
{
    const struct shim_spec *spec = &life->setting.spec;
    bool watches = spec->watchdog > 0 && (!spec->notify || life->status.ready);
    life->barks = watches ? clk_after(shim_clock(), spec->watchdog) : CLK_NEVER;
}

static void hear_notice(struct life *life, char *notice)
{
    for (const char *line = strsep(&notice, "\n"); line != NULL; line = strsep(&notice, "\n")) {
        if (strcmp(line, "READY=1") == 0 && !life->status.ready) {
            life->status.ready = true;
            life->is_untold = true;
            feed_watchdog(life);
        } else if (strcmp(line, "WATCHDOG=1") == 0) {
            feed_watchdog(life);
        }
    }
}

void life_read_notify(struct life *life)
{
    for (int i = 0; i < NOTICES_AT_ONCE; i++) {
        /* The control buffer has no space for descriptors, so the kernel closes any that are sent.
         * A sender of BARRIER=1 waits for exactly that. */
        union {
            struct cmsghdr head;
            char bytes[CMSG_SPACE(sizeof(struct ucred))];
        } control = {0};

        char notice[NOTICE_BYTES + 1];
        struct iovec iov = {notice, NOTICE_BYTES};
        struct msghdr head = {.msg_iov = &iov,
                              .msg_iovlen = 1,
                              .msg_control = control.bytes,
                              .msg_controllen = sizeof(control.bytes)};
        struct ucred who;
        ssize_t got = recvmsg(life->notify, &head, 0);
        if (got < 0) {
            return;
        }
        notice[got] = '\0';
        memcpy(&who, control.bytes + CMSG_LEN(0), sizeof(who));
        if (control.head.cmsg_type == SCM_CREDENTIALS && life->status.state == SHIM_RUNNING &&
            (who.uid == life->setting.user.uid || who.uid == geteuid())) {
            hear_notice(life, notice);
        }
    }
}

/* ---- leases and usage ------------------------------------------------------------------------ */

/* Returns the time at which the lease expires, after which no process of the instance may run. */
static clk_ns lease_end(const struct life *life)
{
    clk_ns lease = life->setting.spec.lease;
    clk_ns from = life->wishes.lease_from;
    return lease == 0 ? CLK_NEVER : from == 0 ? 0 : clk_after(from, lease);
}

/* Returns the time at which the instance gets its stop signal because its lease is about to
 * expire. */
static clk_ns lease_warning(const struct life *life)
{
    clk_ns end = lease_end(life);
    const struct shim_spec *spec = &life->setting.spec;
    return end == 0 ? 0 : end - min_u64(spec->grace, spec->lease / 2);
}

void life_set_timer(int timer, clk_ns at)
{
    struct itimerspec when = {{0, 0}, {0, 0}};
    if (at != CLK_NEVER) {
        when.it_value = (struct timespec){(time_t)(at / CLK_S(1)), (long)(at % CLK_S(1)) | 1};
    }
    (void)timerfd_settime(timer, TFD_TIMER_ABSTIME, &when, NULL);
}

static void measure_life(struct life *life)
{
    const struct cgroup *group = &life->setting.cgroup;
    struct shim_status *status = &life->status;
    struct rusage reaped = {0};
    (void)getrusage(RUSAGE_CHILDREN, &reaped);
    clk_ns cpu = CLK_S(reaped.ru_utime.tv_sec + reaped.ru_stime.tv_sec) +
                 CLK_US(reaped.ru_utime.tv_usec + reaped.ru_stime.tv_usec);
    uint64_t memory = 0;
    if (!cgroup_has_controller(group, CGROUP_CPU_TIME) ||
        !cgroup_has_controller(group, CGROUP_MEMORY)) {
        launch_measure(life->main.group, &cpu, &memory);
    }
    cpu = cgroup_has_controller(group, CGROUP_CPU_TIME) ? cgroup_cpu_time(group) : cpu;
    status->cpu = cpu > status->cpu ? cpu : status->cpu;
    status->memory =
        cgroup_has_controller(group, CGROUP_MEMORY) ? cgroup_memory_usage(group) : memory;
    status->measured = shim_clock();
    life->is_untold = true;
}

void life_wish(struct life *life, const struct wire_wishes *wishes)
{
    struct wire_wishes *own = &life->wishes;
    own->stop = own->stop || wishes->stop;
    own->fail = wishes->fail;
    own->cause = wishes->cause;
    own->read = wishes->read;
    if (wishes->lease_from > own->lease_from && life->lease_timer >= 0) {
        clk_ns old_end = lease_end(life);
        own->lease_from = wishes->lease_from;
        life_set_timer(life->lease_timer, lease_end(life));
        life->was_overdue = life->was_overdue || shim_clock() >= old_end;
    }
    if (wishes->ask > own->ask) {
        own->ask = wishes->ask;
        life->status.answered = shim_clock();
        life->is_untold = true;
    }
    if (wishes->measure > own->measure) {
        own->measure = wishes->measure;
        measure_life(life);
    }
    spool_acknowledge(&life->spool, wishes->acknowledged);
}

/* ---- runs ------------------------------------------------------------------------------------ */

static void end_life(struct life *life, enum shim_state state)
{
    measure_life(life);
    life->status.memory = 0;
    cgroup_close(&life->setting.cgroup);
    (void)launch_leave_pids();
    setting_sweep(life->setting.tag);
    volumes_detach(&life->setting);
    wire_fds_close(&life->setting.view);
    wire_close(&life->setting.dir);
    layers_close(&life->setting.container.layers);
    for (size_t i = 0; i < life->setting.spec.socket_count; i++) {
        (void)close(life->setting.spec.sockets[i].fd);
    }
    enter_state(life, state);
}

static void give_life_up(struct life *life, const char *why)
{
    buf_clear(&life->text);
    lines_keep_last(&life->text, bytes_of_str(why));
    end_life(life, SHIM_GIVEN_UP);
}

static void start_run(struct life *life)
{
    struct shim_status *status = &life->status;
    struct err_note note;
    const struct launch launch = {.command = life->setting.spec.command,
                                  .output = {life->streams[0].pipe[1], life->streams[1].pipe[1]},
                                  .is_main = true,
                                  .lease_timer = life->lease_timer};
    life->was_overdue = false;
    life->oom_kills = cgroup_oom_kills(&life->setting.cgroup);
    const enum err err = is_container(life)
                             ? keeper_start(&life->setting, &launch, &life->main, &note)
                             : launch_start(&life->setting, &launch, &life->main, &note);
    if (err != ERR_OK) {
        if (shim_clock() < lease_end(life)) {
            give_life_up(life, note.text);
        } else { /* the lease expired, so the warden process aborted the start */
            enter_state(life, SHIM_UNLEASED);
        }
        return;
    }
    buf_clear(&life->text);
    life->cause = SHIM_NOT_ENDED;
    life->is_killed = false;
    status->pid = (uint32_t)life->main.pid;
    status->starts++;
    status->started = shim_clock();
    feed_watchdog(life);
    enter_state(life, SHIM_RUNNING);
}

static void signal_group(const struct life *life, int signal)
{
    if (life->main.group > 0) {
        (void)kill(-life->main.group, signal);
    }
}

static void leave_running(struct life *life)
{
    for (int i = 0; i < SHIM_PROBES; i++) {
        drop_probe(&life->probes[i]);
    }
    wire_close(&life->sessions[0]);
    wire_close(&life->sessions[1]);
    life->status.ready = false;
    enter_state(life, SHIM_STOPPING);
}

static void stop_run(struct life *life, enum shim_cause cause, clk_ns now)
{
    int signal = life->setting.spec.stop_signal;
    leave_running(life);
    life->cause = cause;
    life->until = clk_after(now, life->setting.spec.grace);
    life->main.is_direct = launch_is_direct(&life->main);
    if (life->main.is_direct || getpgid(life->main.pid) != life->main.group) {
        (void)kill(life->main.pid, signal);
    }
    if (!life->main.is_direct) {
        signal_group(life, signal);
    }
    signal_group(life, SIGCONT);
}

/* Kills the instance's remaining processes. Without a cgroup only the shim's direct children are
 * killed; their children are then reparented to the shim and killed by the next call. */
static void kill_the_rest(const struct life *life)
{
    if (!cgroup_kill(&life->setting.cgroup)) {
        launch_kill_children(NULL);
    }
}

static void kill_run(struct life *life)
{
    life->is_killed = true;
    launch_cut(&life->main);
}

/* Handles the exit of the main process. Called before the process is reaped, while its process
 * group ID is still valid. */
static void on_main_ended(struct life *life, const siginfo_t *info)
{
    struct shim_status *status = &life->status;
    bool exited = info->si_code == CLD_EXITED;
    bool failed = !exited || info->si_status != 0;
    status->exit_code = (uint32_t)info->si_status;
    status->cause = exited ? SHIM_EXITED : SHIM_SIGNALED;
    if (life->cause != SHIM_NOT_ENDED) {
        status->cause = life->cause;
    } else if ((is_container(life) ? failed : !exited) &&
               (life->was_overdue || shim_clock() >= lease_end(life))) {
        status->cause = SHIM_LEASE_OVER;
    } else if (failed && cgroup_oom_kills(&life->setting.cgroup) > life->oom_kills) {
        status->cause = SHIM_OUT_OF_MEMORY;
    }
    if (status->state == SHIM_RUNNING) {
        leave_running(life);
        kill_run(life);
    } else if (life->main.is_direct) {
        signal_group(life, life->setting.spec.stop_signal);
    }
    launch_dismiss(&life->main);
    life->main.pid = 0;
}

static void on_run_over(struct life *life)
{
    const struct shim_spec *spec = &life->setting.spec;
    struct shim_status *status = &life->status;
    launch_cut(&life->main);
    for (int i = 0; i < LIFE_STREAMS; i++) {
        read_output(life->streams[i].pipe[0], &life->streams[i].lines);
        lines_finish(&life->streams[i].lines);
    }
    spool_flush(&life->spool);
    life_read_notify(life);
    status->pid = 0;
    bool succeeded = status->cause == SHIM_EXITED && status->exit_code == 0;
    if (life->wishes.stop || spec->when == SHIM_NEVER ||
        (spec->when == SHIM_ON_FAILURE && succeeded)) {
        end_life(life, SHIM_ENDED);
        return;
    }
    if (status->cause == SHIM_LEASE_OVER) {
        enter_state(life, SHIM_UNLEASED);
        return;
    }
    life->until = backoff_next_restart(&life->backoff, spec->budget, status->started, shim_clock(),
                                       &life->rnd);
    if (life->until == CLK_NEVER) {
        end_life(life, SHIM_GIVEN_UP);
        return;
    }
    status->restarts++;
    enter_state(life, SHIM_BACKING_OFF);
}

void life_reap(struct life *life)
{
    siginfo_t info = {0};
    int rc = 0;
    while ((rc = waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT)) == 0 && info.si_pid != 0) {
        if (info.si_pid == life->main.pid) {
            on_main_ended(life, &info);
        }
        for (int i = 0; i < SHIM_PROBES; i++) {
            if (info.si_pid == life->probes[i].process.pid) {
                on_probe_ended(&life->probes[i], &info);
            }
        }
        life->main.group = info.si_pid == life->main.group ? 0 : life->main.group;
        (void)waitpid(info.si_pid, NULL, 0);
    }
    if (life->status.state == SHIM_STOPPING && rc != 0) {
        on_run_over(life);
    } else if (life->status.state == SHIM_STOPPING && life->is_killed) {
        kill_the_rest(life);
    }
}

static clk_ns step_running(struct life *life, clk_ns now)
{
    clk_ns timeout = life->setting.spec.timeout;
    clk_ns due = timeout > 0 ? clk_after(life->status.started, timeout) : CLK_NEVER;
    due = min_u64(due, life->barks);
    if (life->wishes.stop) {
        stop_run(life, SHIM_NOT_ENDED, now);
    } else if (life->was_overdue || now >= lease_warning(life)) {
        stop_run(life, SHIM_LEASE_OVER, now);
    } else if (life->wishes.fail == life->status.starts) {
        stop_run(life, life->wishes.cause, now);
    } else if (now >= due) {
        stop_run(life, SHIM_TIMED_OUT, now);
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        if (now >= life->probes[i].until) {
            end_probe(&life->probes[i], false, "the probe timed out");
        }
        due = min_u64(due, life->probes[i].until);
    }
    return min_u64(due, lease_warning(life));
}

static clk_ns step_stopping(struct life *life, clk_ns now)
{
    clk_ns due = min_u64(life->until, lease_end(life));
    if (!life->is_killed && now >= due) {
        kill_run(life);
        kill_the_rest(life);
    }
    return life->is_killed ? CLK_NEVER : due;
}

/* Advances the state machine while the instance has no processes. Returns the next deadline. */
static clk_ns step_waiting(struct life *life, clk_ns now)
{
    if (life->wishes.stop) {
        end_life(life, SHIM_ENDED);
    } else if (life->status.state == SHIM_BACKING_OFF && now < life->until) {
        return life->until;
    } else if (now < lease_warning(life)) {
        start_run(life);
    } else if (life->status.state != SHIM_UNLEASED) {
        enter_state(life, SHIM_UNLEASED);
    }
    return CLK_NEVER;
}

clk_ns life_step(struct life *life)
{
    enum shim_state state = SHIM_OPENING;
    clk_ns due = CLK_NEVER;
    do {
        state = life->status.state;
        due = state >= SHIM_ENDED      ? CLK_NEVER
              : state == SHIM_RUNNING  ? step_running(life, shim_clock())
              : state == SHIM_STOPPING ? step_stopping(life, shim_clock())
                                       : step_waiting(life, shim_clock());
    } while (state != life->status.state);
    return due;
}

void life_init(struct life *life, const struct life_rights *rights, const char *tag,
               const struct wire_fds *fds)
{
    const struct shim_spec *spec = &life->setting.spec;
    struct err_note note = {{0}};
    uint64_t seed = 0;
    *life = (struct life){.status = {.shim_pid = (uint32_t)getpid(), .can_exec = true},
                          .sessions = {-1, -1},
                          .notify = -1,
                          .lease_timer = -1};
    process_random(&seed, sizeof(seed));
    rnd_init(&life->rnd, seed);
    buf_init(&life->text, LINES_LAST_ROOM);
    (void)snprintf(life->setting.tag, sizeof(life->setting.tag), "%s", tag);
    enum err err = setting_make(&life->setting, rights, fds, &note);
    spool_init(&life->spool, fds->fds[WIRE_FD_SPOOL], spec->spool_bytes);
    mask_init(&life->mask, spec->variables, spec->variable_count);
    for (int i = 0; i < SHIM_PROBES; i++) {
        life->probes[i] = (struct life_probe){.pipe = {-1, -1}, .until = CLK_NEVER};
        lines_init(&life->probes[i].lines, &life->mask, on_probe_line);
        buf_init(&life->probes[i].text, LINES_LAST_ROOM);
    }
    bool ok = err == ERR_OK;
    for (int i = 0; i < LIFE_STREAMS; i++) {
        life->streams[i] = (struct life_stream){.life = life, .pipe = {-1, -1}};
        lines_init(&life->streams[i].lines, &life->mask, on_stream_line);
        ok = ok && open_output(life, life->streams[i].pipe);
    }
    ok = ok && ((!spec->notify && spec->watchdog == 0) || open_notify(life));
    if (ok && spec->lease > 0) {
        life->lease_timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
        ok = life->lease_timer >= 0;
    }
    if (!ok && err == ERR_OK) {
        (void)err_note_set(&note, ERR_FULL, "the shim cannot open a file descriptor: %s",
                           strerrordesc_np(errno));
    }
    if (!ok) {
        give_life_up(life, note.text);
    }
}
