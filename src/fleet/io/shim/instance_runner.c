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
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#define PRIMARY_POLL CLK_MS(50) /* how often a sidecar checks whether its primary runs */
#define GUARD_PAUSE  CLK_S(5)   /* after a hang, which a guard may have caused */

enum {
    READ_BYTES = 12 * 1024,
    NOTICE_BYTES = 4096, /* maximum size of an sd_notify message, as in systemd */
    NOTICES_AT_ONCE = 64
};

static void enter_state(struct instance_runner *runner, enum shim_state state)
{
    runner->status.state = state;
    runner->is_unreported = true;
}

static bool is_container(const struct instance_runner *runner)
{
    return container_spec_is_set(&runner->context.spec.container);
}

static bool is_sidecar(const struct instance_runner *runner)
{
    return runner->context.spec.container.network_pid != 0;
}

/* ---- output ---------------------------------------------------------------------------------- */

static void spool_output_entry(struct stack_trace_joiner *entries, struct bytes text,
                               uint64_t unix_ns)
{
    struct output_stream *stream = CONTAINER_OF(entries, struct output_stream, entries);
    struct instance_runner *runner = stream->runner;
    const bool is_stdout = stream == runner->streams;
    /* Keeps the spool in the order of arrival. */
    if (!runner->is_releasing_output) {
        runner->is_releasing_output = true;
        stack_trace_release_before(&runner->streams[is_stdout ? SHIM_STDERR : SHIM_STDOUT].entries,
                                   unix_ns);
        runner->is_releasing_output = false;
    }
    spool_add_line(&runner->spool, is_stdout ? SHIM_STDOUT : SHIM_STDERR, text, unix_ns);
}

static void spool_output_line(struct line_splitter *lines, struct bytes text)
{
    struct output_stream *stream = CONTAINER_OF(lines, struct output_stream, lines);
    struct instance_runner *runner = stream->runner;
    stream->read_at.unix_ns = spool_next_timestamp(&runner->spool);
    stack_trace_feed(&stream->entries, text, stream->read_at);
    output_tail_append(&runner->text, text);
}

/* Spools all lines that are held for joining. */
static void finish_output_entries(struct instance_runner *runner)
{
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        stack_trace_finish(&runner->streams[i].entries);
    }
    spool_flush(&runner->spool);
}

/* Reads only the output that is in the pipe now, so that a process that writes continuously cannot
 * keep the shim in this loop. */
static void read_output(int fd, struct line_splitter *lines)
{
    uint8_t bytes[READ_BYTES];
    int left = 0;
    (void)ioctl(fd, FIONREAD, &left);
    for (ssize_t got = 0; left > 0 && (got = read(fd, bytes, sizeof(bytes))) > 0;) {
        line_splitter_feed(lines, bytes_of(bytes, (size_t)got));
        left -= (int)got;
    }
}

void runner_read_output(struct output_stream *stream)
{
    stream->read_at.at = shim_time_since_boot();
    read_output(stream->pipe[0], &stream->lines);
    spool_flush(&stream->runner->spool);
}

/* Spools the lines that have waited long enough for the rest of a stack trace. Returns the next
 * deadline. */
static clk_ns step_output(struct instance_runner *runner, clk_ns now)
{
    clk_ns due = CLK_NEVER;
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        struct output_stream *stream = &runner->streams[i];
        if (stack_trace_deadline(&stream->entries) <= now) {
            runner_read_output(stream); /* in case the shim was late, and not the process */
            stack_trace_expire(&stream->entries, now);
            spool_flush(&runner->spool);
        }
        due = min_u64(due, stack_trace_deadline(&stream->entries));
    }
    return due;
}

/* Creates an output pipe. The instance's user is made its owner, so that the program can open
 * /dev/stdout. In a container, every user may do that. */
static bool open_output_pipe(const struct instance_runner *runner, int ends[2])
{
    return pipe2(ends, O_CLOEXEC) == 0 && fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 &&
           fchown(ends[1], runner->context.user.uid, (gid_t)-1) == 0 &&
           (!is_container(runner) || fchmod(ends[1], 0666) == 0);
}

/* ---- probes ---------------------------------------------------------------------------------- */

static void on_probe_line(struct line_splitter *lines, struct bytes text)
{
    output_tail_append(&CONTAINER_OF(lines, struct running_probe, lines)->text, text);
}

void runner_read_probe_output(struct running_probe *probe)
{
    read_output(probe->pipe[0], &probe->lines);
}

/* Kills a probe and resets its state. The probe's processes are reaped later, like orphans. */
static void cancel_probe(struct running_probe *probe)
{
    if (probe->pipe[0] >= 0) {
        launch_kill_group(&probe->process);
        runner_read_probe_output(probe);
        line_splitter_finish(&probe->lines);
    }
    wire_close_fd(&probe->pipe[0]);
    wire_close_fd(&probe->pipe[1]);
    probe->process = (struct launched_process){.lifeline = {-1, -1}};
    probe->until = CLK_NEVER;
    probe->is_unreported = false;
}

/* Ends a probe and records its result. `why` is appended to the probe's output; it is NULL if no
 * explanation is needed. */
static void end_probe(struct running_probe *probe, bool passed, const char *why)
{
    cancel_probe(probe);
    if (why != NULL) {
        output_tail_append(&probe->text, bytes_of_str(why));
    }
    probe->passed = passed;
    probe->is_unreported = true;
}

/* Earlier values stay masked, because the running process still has them. */
static void mask_in_output(struct instance_runner *runner, struct bytes value)
{
    struct shim_spec *spec = &runner->context.spec;
    struct shim_env_variable *all = mem_alloc_array(spec->variable_count + 1, sizeof(*all));
    memcpy(all, spec->variables, spec->variable_count * sizeof(*all));
    all[spec->variable_count++] = (struct shim_env_variable){
        BYTES_LITERAL(""), bytes_of(mem_dup_bytes(value), value.len), SHIM_MASK};
    spec->variables = all;
    redactor_done(&runner->redactor);
    redactor_init(&runner->redactor, all, spec->variable_count);
}

static void update_variables(struct instance_runner *runner, struct bytes encoded)
{
    for (struct reader r = reader_of(encoded); reader_left(&r) > 0;) {
        const bool is_secret = read_u8(&r) != SHIM_PLAIN;
        const struct bytes name = read_blob(&r, encoded.len);
        const struct bytes value = read_blob(&r, encoded.len);
        if (!reader_ok(&r) || runner->context.container.variables == NULL) {
            return;
        }
        if (container_monitor_set_variable(&runner->context, name, value) && is_secret) {
            mask_in_output(runner, value);
        }
    }
}

void runner_start_probe(struct instance_runner *runner, const struct wire_probe_message *wanted)
{
    update_variables(runner, wanted->variables);
    if (wanted->probe >= SHIM_PROBES || runner->status.state != SHIM_RUNNING ||
        wanted->run != runner->status.starts) {
        return;
    }
    struct running_probe *probe = &runner->probes[wanted->probe];
    struct err_note note = {"cannot create a pipe"};
    cancel_probe(probe);
    buf_clear(&probe->text);
    probe->serial = wanted->serial;
    probe->until = clk_add_saturating(shim_time_since_boot(), wanted->timeout);
    bool has_pipe = open_output_pipe(runner, probe->pipe);
    const struct launch_options launch = {.command = wanted->text,
                                          .output = {probe->pipe[1], probe->pipe[1]},
                                          .lease_timer = -1,
                                          .has_own_pids = runner->main.has_own_pids};
    if (!has_pipe || launch_process(&runner->context, &launch, &probe->process, &note) != ERR_OK) {
        end_probe(probe, false, note.text);
    }
}

static void on_probe_ended(struct running_probe *probe, const siginfo_t *info)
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
static bool open_notify_socket(struct instance_runner *runner)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    socklen_t len = sizeof(addr);
    int on = 1;
    runner->notify = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (runner->notify < 0 ||
        setsockopt(runner->notify, SOL_SOCKET, SO_PASSCRED, &on, sizeof(on)) != 0 ||
        bind(runner->notify, (struct sockaddr *)&addr, sizeof(sa_family_t)) != 0 ||
        getsockname(runner->notify, (struct sockaddr *)&addr, &len) != 0) {
        return false;
    }
    (void)snprintf(runner->context.notify, sizeof(runner->context.notify), "@%.8s",
                   addr.sun_path + 1);
    return true;
}

static void feed_watchdog(struct instance_runner *runner)
{
    const struct shim_spec *spec = &runner->context.spec;
    bool watches = spec->watchdog > 0 && (!spec->notify || runner->status.ready);
    runner->watchdog_at =
        watches ? clk_add_saturating(shim_time_since_boot(), spec->watchdog) : CLK_NEVER;
}

static void handle_sd_notify(struct instance_runner *runner, char *notice)
{
    for (const char *line = strsep(&notice, "\n"); line != NULL; line = strsep(&notice, "\n")) {
        if (strcmp(line, "READY=1") == 0 && !runner->status.ready) {
            runner->status.ready = true;
            runner->is_unreported = true;
            feed_watchdog(runner);
        } else if (strcmp(line, "WATCHDOG=1") == 0) {
            feed_watchdog(runner);
        }
    }
}

void runner_read_notify(struct instance_runner *runner)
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
        ssize_t got = recvmsg(runner->notify, &head, 0);
        if (got < 0) {
            return;
        }
        notice[got] = '\0';
        memcpy(&who, control.bytes + CMSG_LEN(0), sizeof(who));
        if (control.head.cmsg_type == SCM_CREDENTIALS && runner->status.state == SHIM_RUNNING &&
            (who.uid == runner->context.user.uid || who.uid == geteuid())) {
            handle_sd_notify(runner, notice);
        }
    }
}

/* ---- leases ---------------------------------------------------------------------------------- */

/* Returns the time at which the lease expires, after which no process of the instance may run. */
static clk_ns lease_end(const struct instance_runner *runner)
{
    clk_ns lease = runner->context.spec.lease;
    clk_ns from = runner->control.lease_from;
    return lease == 0 ? CLK_NEVER : from == 0 ? 0 : clk_add_saturating(from, lease);
}

/* Returns the time at which the instance gets its stop signal because its lease is about to
 * expire. */
static clk_ns lease_stop_time(const struct instance_runner *runner)
{
    clk_ns end = lease_end(runner);
    const struct shim_spec *spec = &runner->context.spec;
    return end == 0 ? 0 : end - min_u64(spec->grace, spec->lease / 2);
}

void runner_set_timer(int timer, clk_ns at)
{
    struct itimerspec when = {{0, 0}, {0, 0}};
    if (at != CLK_NEVER) {
        when.it_value = (struct timespec){(time_t)(at / CLK_S(1)), (long)(at % CLK_S(1)) | 1};
    }
    (void)timerfd_settime(timer, TFD_TIMER_ABSTIME, &when, NULL);
}

void runner_apply_server_request(struct instance_runner *runner,
                                 const struct wire_control_request *control)
{
    struct wire_control_request *own = &runner->control;
    own->stop = own->stop || control->stop;
    own->fail = control->fail;
    own->cause = control->cause;
    own->read = control->read;
    if (control->lease_from > own->lease_from && runner->lease_timer >= 0) {
        clk_ns old_end = lease_end(runner);
        own->lease_from = control->lease_from;
        runner_set_timer(runner->lease_timer, lease_end(runner));
        runner->was_overdue = runner->was_overdue || shim_time_since_boot() >= old_end;
    }
    if (control->status_request > own->status_request) {
        own->status_request = control->status_request;
        runner->status.answered = shim_time_since_boot();
        runner->is_unreported = true;
    }
    if (control->measure > own->measure) {
        own->measure = control->measure;
        runner_measure_usage(runner);
    }
    if (control->node_memory != runner->context.spec.node_memory &&
        runner->status.state < SHIM_ENDED) {
        runner->context.spec.node_memory = control->node_memory;
        enum err err = instance_context_apply_limits(&runner->context, NULL);
        (void)err; /* on failure the instance keeps its current limits */
    }
    stray_note_readiness(runner, control);
    spool_acknowledge(&runner->spool, control->acknowledged);
}

/* ---- runs ------------------------------------------------------------------------------------ */

static void clean_up_and_enter_final_state(struct instance_runner *runner, enum shim_state state)
{
    runner_measure_usage(runner);
    runner->status.memory = 0;
    file_tree_close(&runner->disk.walk);
    file_tree_close(&runner->stray.scan.walk);
    shared_growth_close(&runner->disk.shared);
    cgroup_close(&runner->context.cgroup);
    cgroup_close(&runner->context.services_cgroup);
    (void)launch_leave_pid_namespace();
    instance_clean_up(runner->context.tag);
    volumes_detach(&runner->context);
    wire_fds_close(&runner->context.mount_fds);
    wire_close_fd(&runner->context.dir);
    layers_close(&runner->context.container.layers);
    for (size_t i = 0; i < runner->context.spec.socket_count; i++) {
        (void)close(runner->context.spec.sockets[i].fd);
    }
    enter_state(runner, state);
}

static void give_up_instance(struct instance_runner *runner, const char *why)
{
    buf_clear(&runner->text);
    output_tail_append(&runner->text, bytes_of_str(why));
    clean_up_and_enter_final_state(runner, SHIM_GIVEN_UP);
}

/* Adds a line to the instance's output, where its owner looks for the cause of an exit. */
static void add_notice_to_output(struct instance_runner *runner, const char *text)
{
    char line[sizeof("flotilla: ") + ERR_NOTE_MAX];
    (void)snprintf(line, sizeof(line), "flotilla: %s", text);
    finish_output_entries(runner);
    spool_output_line(&runner->streams[SHIM_STDERR].lines, bytes_of_str(line));
    finish_output_entries(runner);
}

/* Gives up on an instance that has no processes, and deletes all its files but its volumes. */
static void evict_instance(struct instance_runner *runner)
{
    (void)launch_leave_pid_namespace();
    state_remove_temporary_files(&runner->context.user);
    runner->status.is_evicted = true;
    clean_up_and_enter_final_state(runner, SHIM_GIVEN_UP);
    int home = open(".", FILE_TREE_DIR_FLAGS);
    disk_guard_free_spare_file_if_low(home);
    wire_close_fd(&home);
    add_notice_to_output(runner, runner->eviction.text);
    buf_clear(&runner->text);
    output_tail_append(&runner->text, bytes_of_str(runner->eviction.text));
}

static void start_run(struct instance_runner *runner)
{
    struct shim_status *status = &runner->status;
    struct err_note note;
    if (disk_guard_check_before_start(&runner->disk, &runner->context, &runner->eviction) !=
        ERR_OK) {
        evict_instance(runner);
        return;
    }
    const struct launch_options launch = {
        .command = runner->context.spec.command,
        .output = {runner->streams[0].pipe[1], runner->streams[1].pipe[1]},
        .is_main = true,
        .lease_timer = runner->lease_timer};
    stray_begin_run(runner);
    runner->was_overdue = false;
    runner->oom_kills = cgroup_oom_kills(&runner->context.cgroup);
    runner->memory_generation = cgroup_memory_generation(&runner->context.cgroup);
    const enum err err =
        is_container(runner)
            ? container_monitor_start(&runner->context, &launch, &runner->main, &note)
            : launch_process(&runner->context, &launch, &runner->main, &note);
    if (err != ERR_OK) {
        if (is_sidecar(runner) && container_has_lost_primary(&runner->context.container)) {
            enter_state(runner, SHIM_UNLEASED);
        } else if (shim_time_since_boot() < lease_end(runner)) {
            give_up_instance(runner, note.text);
        } else { /* the lease expired, so the warden process aborted the start */
            enter_state(runner, SHIM_UNLEASED);
        }
        return;
    }
    buf_clear(&runner->text);
    runner->cause = SHIM_NOT_ENDED;
    runner->is_killed = false;
    status->pid = (uint32_t)runner->main.pid;
    status->starts++;
    status->has_listener = false;
    status->started = shim_time_since_boot();
    feed_watchdog(runner);
    enter_state(runner, SHIM_RUNNING);
}

static void signal_group(const struct instance_runner *runner, int signal)
{
    if (runner->main.group > 0) {
        (void)kill(-runner->main.group, signal);
    }
}

static void enter_stopping_state(struct instance_runner *runner)
{
    for (int i = 0; i < SHIM_PROBES; i++) {
        cancel_probe(&runner->probes[i]);
    }
    wire_close_fd(&runner->sessions[0]);
    wire_close_fd(&runner->sessions[1]);
    if (runner->stray.capture != 0) {
        (void)kill(runner->stray.capture, SIGKILL);
    }
    runner->status.ready = false;
    enter_state(runner, SHIM_STOPPING);
}

static void stop_run(struct instance_runner *runner, enum shim_exit_cause cause, clk_ns now)
{
    int signal = runner->context.spec.stop_signal;
    enter_stopping_state(runner);
    runner->cause = cause;
    runner->until = clk_add_saturating(now, runner->context.spec.grace);
    runner->main.is_direct = launch_has_replaced_shell(&runner->main);
    if (runner->main.is_direct || getpgid(runner->main.pid) != runner->main.group) {
        (void)kill(runner->main.pid, signal);
    }
    if (!runner->main.is_direct) {
        signal_group(runner, signal);
    }
    signal_group(runner, SIGCONT);
}

/* Kills the instance's remaining processes. Without a cgroup only the shim's direct children are
 * killed; their children are then reparented to the shim and killed by the next call. */
static void kill_remaining_processes(const struct instance_runner *runner)
{
    if (!cgroup_kill(&runner->context.cgroup)) {
        launch_kill_children(NULL);
    }
}

static void kill_run(struct instance_runner *runner)
{
    runner->is_killed = true;
    launch_kill_group(&runner->main);
}

/* Handles the exit of the main process. Called before the process is reaped, while its process
 * group ID is still valid. */
static void on_main_process_exit(struct instance_runner *runner, const siginfo_t *info)
{
    struct shim_status *status = &runner->status;
    bool exited = info->si_code == CLD_EXITED;
    bool failed = !exited || info->si_status != 0;
    shim_watch_for_hang(false); /* a cleanup or a start cannot be abandoned midway */
    status->exit_code = (uint32_t)info->si_status;
    status->cause = exited ? SHIM_EXITED : SHIM_SIGNALED;
    if (runner->cause != SHIM_NOT_ENDED) {
        status->cause = runner->cause;
    } else if (is_sidecar(runner) && container_has_lost_primary(&runner->context.container)) {
        status->cause = SHIM_LEASE_OVER;
    } else if ((is_container(runner) ? failed : !exited) &&
               (runner->was_overdue || shim_time_since_boot() >= lease_end(runner))) {
        status->cause = SHIM_LEASE_OVER;
    } else if (failed && cgroup_oom_kills(&runner->context.cgroup) > runner->oom_kills) {
        status->cause = SHIM_OUT_OF_MEMORY;
    }
    if (status->state == SHIM_RUNNING) {
        enter_stopping_state(runner);
        kill_run(runner);
    } else if (runner->main.is_direct) {
        signal_group(runner, runner->context.spec.stop_signal);
    }
    launch_stop_lease_watchdog(&runner->main);
    runner->main.pid = 0;
}

static void on_run_finished(struct instance_runner *runner)
{
    const struct shim_spec *spec = &runner->context.spec;
    struct shim_status *status = &runner->status;
    launch_kill_group(&runner->main);
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        runner_read_output(&runner->streams[i]);
        line_splitter_finish(&runner->streams[i].lines);
    }
    finish_output_entries(runner);
    runner_read_notify(runner);
    status->pid = 0;
    if (runner->eviction.text[0] != '\0') {
        evict_instance(runner);
        return;
    }
    if (status->captured_volume.len > 0 && !runner->control.stop) {
        buf_clear(&runner->text);
        add_notice_to_output(runner, "the data was copied into a volume: deploy a release with it");
        status->cause = SHIM_NOT_ENDED;
        runner->until = CLK_NEVER;
        enter_state(runner, SHIM_BACKING_OFF);
        return;
    }
    bool succeeded = status->cause == SHIM_EXITED && status->exit_code == 0;
    if (runner->control.stop || spec->when == SHIM_NEVER ||
        (spec->when == SHIM_ON_FAILURE && succeeded)) {
        clean_up_and_enter_final_state(runner, SHIM_ENDED);
        return;
    }
    if (status->cause == SHIM_LEASE_OVER) {
        enter_state(runner, SHIM_UNLEASED);
        return;
    }
    runner->until = backoff_next_restart(&runner->backoff, spec->budget, status->started,
                                         shim_time_since_boot(), &runner->rnd);
    if (runner->until == CLK_NEVER) {
        clean_up_and_enter_final_state(runner, SHIM_GIVEN_UP);
        return;
    }
    status->restarts++;
    enter_state(runner, SHIM_BACKING_OFF);
}

static void stop_run_at_once(struct instance_runner *runner, enum shim_exit_cause cause)
{
    enter_stopping_state(runner);
    runner->cause = cause;
    runner->until = 0;
}

void runner_reap_children(struct instance_runner *runner)
{
    siginfo_t info = {0};
    int rc = 0;
    while ((rc = waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT)) == 0 && info.si_pid != 0) {
        if (info.si_pid == runner->main.pid) {
            on_main_process_exit(runner, &info);
        }
        for (int i = 0; i < SHIM_PROBES; i++) {
            if (info.si_pid == runner->probes[i].process.pid) {
                on_probe_ended(&runner->probes[i], &info);
            }
        }
        if (info.si_pid == runner->stray.capture) {
            feed_watchdog(runner);
            if (stray_end_capture(runner, info.si_code == CLD_EXITED && info.si_status == 0)) {
                stop_run_at_once(runner, SHIM_NOT_ENDED);
            }
        }
        runner->main.group = info.si_pid == runner->main.group ? 0 : runner->main.group;
        (void)waitpid(info.si_pid, NULL, 0);
    }
    if (runner->status.state == SHIM_STOPPING && rc != 0) {
        on_run_finished(runner);
    } else if (runner->status.state == SHIM_STOPPING && runner->is_killed) {
        kill_remaining_processes(runner);
    }
}

/* Kills the run without a grace period if it endangers the node. Returns the next deadline. */
static clk_ns check_disk_and_memory_guards(struct instance_runner *runner, clk_ns now)
{
    struct err_note note;
    mount_namespace_restore_hosts_file(&runner->context);
    if (disk_guard_step(&runner->disk, &runner->context, &runner->eviction) != ERR_OK) {
        stop_run_at_once(runner, SHIM_NOT_ENDED);
    } else if (now >= runner->memory_check_at &&
               memory_guard_check(&runner->context, &runner->memory_check_at, &note) != ERR_OK) {
        add_notice_to_output(runner, note.text);
        stop_run_at_once(runner, SHIM_OUT_OF_MEMORY);
    }
    return min_u64(runner->disk.check_at, runner->memory_check_at);
}

static clk_ns step_running(struct instance_runner *runner, clk_ns now)
{
    clk_ns timeout = runner->context.spec.timeout;
    clk_ns due = timeout > 0 ? clk_add_saturating(runner->status.started, timeout) : CLK_NEVER;
    due = min_u64(due, runner->status.is_frozen ? CLK_NEVER : runner->watchdog_at);
    const bool has_lost_primary =
        is_sidecar(runner) && container_has_lost_primary(&runner->context.container);
    if (runner->control.stop) {
        stop_run(runner, SHIM_NOT_ENDED, now);
    } else if (has_lost_primary || runner->was_overdue || now >= lease_stop_time(runner)) {
        stop_run(runner, SHIM_LEASE_OVER, now);
    } else if (runner->control.fail == runner->status.starts) {
        stop_run(runner, runner->control.cause, now);
    } else if (now >= due) {
        stop_run(runner, SHIM_TIMED_OUT, now);
    } else {
        due = min_u64(due, stray_step(runner));
        due = min_u64(due, check_disk_and_memory_guards(runner, now));
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        if (now >= runner->probes[i].until) {
            end_probe(&runner->probes[i], false, "the probe timed out");
        }
        due = min_u64(due, runner->probes[i].until);
    }
    return min_u64(due, is_sidecar(runner) ? now + PRIMARY_POLL : lease_stop_time(runner));
}

static clk_ns step_stopping(struct instance_runner *runner, clk_ns now)
{
    clk_ns due = min_u64(runner->until, lease_end(runner));
    if (!runner->is_killed && now >= due) {
        kill_run(runner);
        kill_remaining_processes(runner);
    }
    return runner->is_killed ? CLK_NEVER : due;
}

/* Starts a sidecar once its primary runs. Returns the next deadline. */
static clk_ns start_beside_primary(struct instance_runner *runner, clk_ns now)
{
    const enum err err = container_find_primary(&runner->context.container);
    if (err == ERR_OK) {
        start_run(runner);
    } else if (err == ERR_CLOSED) {
        runner->status.cause = SHIM_LEASE_OVER;
        clean_up_and_enter_final_state(runner, SHIM_ENDED);
    } else if (runner->status.state != SHIM_UNLEASED) {
        enter_state(runner, SHIM_UNLEASED);
    }
    return now + PRIMARY_POLL;
}

/* Advances the state machine while the instance has no processes. Returns the next deadline. */
static clk_ns step_without_processes(struct instance_runner *runner, clk_ns now)
{
    if (runner->control.stop) {
        clean_up_and_enter_final_state(runner, SHIM_ENDED);
    } else if (runner->status.state == SHIM_BACKING_OFF && now < runner->until) {
        return runner->until;
    } else if (is_sidecar(runner)) {
        return start_beside_primary(runner, now);
    } else if (now < lease_stop_time(runner)) {
        start_run(runner);
    } else if (runner->status.state != SHIM_UNLEASED) {
        enter_state(runner, SHIM_UNLEASED);
    }
    return CLK_NEVER;
}

clk_ns runner_step(struct instance_runner *runner)
{
    enum shim_state state = SHIM_OPENING;
    clk_ns due = CLK_NEVER;
    do {
        state = runner->status.state;
        due = state >= SHIM_ENDED      ? CLK_NEVER
              : state == SHIM_RUNNING  ? step_running(runner, shim_time_since_boot())
              : state == SHIM_STOPPING ? step_stopping(runner, shim_time_since_boot())
                                       : step_without_processes(runner, shim_time_since_boot());
    } while (state != runner->status.state);
    return min_u64(due, step_output(runner, shim_time_since_boot()));
}

/* The old buffers are not freed, because their pointers may be stale. */
void runner_recover_from_hang(struct instance_runner *runner)
{
    launch_cancel_abandoned();
    buf_init(&runner->text, LINES_TAIL_CAPACITY);
    buf_init(&runner->spool.batch, runner->spool.batch.max);
    runner->is_releasing_output = false;
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        struct output_stream *stream = &runner->streams[i];
        line_splitter_init(&stream->lines, &runner->redactor, spool_output_line);
        stream->lines.hidden = runner->redactor.longest; /* the pipe may begin within a secret */
        stack_trace_init(&stream->entries, SHIM_LINE_MAX, spool_output_entry);
    }
    for (int i = 0; i < SHIM_PROBES; i++) {
        line_splitter_init(&runner->probes[i].lines, &runner->redactor, on_probe_line);
        buf_init(&runner->probes[i].text, LINES_TAIL_CAPACITY);
        cancel_probe(&runner->probes[i]);
    }
    file_tree_close(&runner->disk.walk);
    memset(runner->disk.without_own_files, 0, sizeof(runner->disk.without_own_files));
    runner->disk.is_measuring = false;
    runner->disk.check_at = shim_time_since_boot() + GUARD_PAUSE;
    runner->memory_check_at = runner->disk.check_at;
    feed_watchdog(runner);
    add_notice_to_output(runner, "the shim hung and was restarted; output may be missing here");
    runner_reap_children(runner);
}

void runner_init(struct instance_runner *runner,
                 const struct spawner_user_and_runtime_options *privileges, const char *tag,
                 const struct wire_passed_fds *fds)
{
    const struct shim_spec *spec = &runner->context.spec;
    struct err_note note = {{0}};
    uint64_t seed = 0;
    *runner = (struct instance_runner){
        .status = {.shim_pid = (uint32_t)getpid(), .can_exec = true, .can_exec_as = true},
        .sessions = {-1, -1},
        .notify = -1,
        .lease_timer = -1};
    process_random(&seed, sizeof(seed));
    rnd_init(&runner->rnd, seed);
    buf_init(&runner->text, LINES_TAIL_CAPACITY);
    (void)snprintf(runner->context.tag, sizeof(runner->context.tag), "%s", tag);
    enum err err = instance_context_init(&runner->context, privileges, fds, &note);
    spool_init(&runner->spool, fds->fds[WIRE_FD_SPOOL], spec->spool_bytes);
    redactor_init(&runner->redactor, spec->variables, spec->variable_count);
    for (int i = 0; i < SHIM_PROBES; i++) {
        runner->probes[i] = (struct running_probe){.pipe = {-1, -1}, .until = CLK_NEVER};
        line_splitter_init(&runner->probes[i].lines, &runner->redactor, on_probe_line);
        buf_init(&runner->probes[i].text, LINES_TAIL_CAPACITY);
    }
    bool ok = err == ERR_OK;
    for (int i = 0; i < RUNNER_STREAMS; i++) {
        runner->streams[i] = (struct output_stream){.runner = runner, .pipe = {-1, -1}};
        line_splitter_init(&runner->streams[i].lines, &runner->redactor, spool_output_line);
        stack_trace_init(&runner->streams[i].entries, SHIM_LINE_MAX, spool_output_entry);
        ok = ok && open_output_pipe(runner, runner->streams[i].pipe);
    }
    ok = ok && ((!spec->notify && spec->watchdog == 0) || open_notify_socket(runner));
    if (ok && spec->lease > 0) {
        runner->lease_timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
        ok = runner->lease_timer >= 0;
    }
    if (!ok && err == ERR_OK) {
        (void)err_note_set(&note, ERR_FULL, "the shim cannot open a file descriptor: %s",
                           strerrordesc_np(errno));
    }
    if (!ok) {
        give_up_instance(runner, note.text);
    }
}
