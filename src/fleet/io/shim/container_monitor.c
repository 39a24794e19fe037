/* Runs an instance that is a container. See runner_priv.h and ADR 0067.
 *
 * The main process of each run is the container monitor, which ps shows as flotilla-keeper. It
 * starts the container, forwards signals to it, and exits with its status. The monitor is process 1
 * of a PID namespace that contains the runtime and the container, so the kernel kills both when the
 * monitor ends. The monitor ends with its shim, and when the lease expires; it is therefore also
 * the warden of an exclusive instance. */
#include "shim/runner_priv.h"

#include "manifest/manifest.h"
#include "process/crash.h"
#include "process/descriptors.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define DEFAULT_PATH "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

enum {
    DEFAULT_VARIABLES = 3,
    TRAP_BYTES_MAX = 64,
    EXIT_SIGNALED = 128 /* plus the signal's number, as in the shell */
};

/* ---- what all runs share --------------------------------------------------------------------- */

/* Appends NAME=VALUE to the NULL-terminated array, unless it has that name already. */
static void add_default_variable(char **variables, struct bytes name, struct bytes value)
{
    char *text = launch_format_variable(name, "", value);
    while (*variables != NULL && strncmp(*variables, text, name.len + 1) != 0) {
        variables++;
    }
    if (*variables == NULL) {
        *variables = text;
    } else {
        mem_free(text);
    }
}

enum err container_monitor_prepare(struct instance_context *context,
                                   const struct spawner_user_and_runtime_options *privileges,
                                   struct err_note *note)
{
    const struct shim_spec *spec = &context->spec;
    struct container *container = &context->container;
    if (geteuid() != 0 || !state_prepare_services_dir()) {
        return err_note_set(note, ERR_DENIED,
                            "containers need root, and write access to " RUNNER_SERVICES_DIR
                            ": restart the server as root");
    }
    context->user = (struct instance_user){.uid = MANIFEST_CONTAINER_ID_BASE,
                                           .gid = MANIFEST_CONTAINER_ID_BASE};
    *container = (struct container){
        .spec = &spec->container,
        .tag = context->tag,
        .runtime = privileges->runtime,
        .owner = privileges->owner,
        .home = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC),
        .dir = spec->dir.len > 0 ? context->dir : -1,
        .cgroup = &context->cgroup,
        .limits = &spec->limits,
        .files = spec->files,
        .network_slot = spec->is_scratch ? 0 : spec->network_slot,
        .variables = mem_alloc_array(
            spec->variable_count + spec->volume_count + DEFAULT_VARIABLES + 1, sizeof(char *)),
        .secrets = mem_alloc_array(spec->variable_count, sizeof(struct container_secret)),
        .volumes = mem_alloc_array(spec->volume_count, sizeof(struct container_volume)),
        .volume_count = spec->volume_count};
    char **variables = container->variables;
    size_t count = 0;
    for (const struct shim_env_variable *each = spec->variables;
         each < spec->variables + spec->variable_count; each++) {
        if (each->form == SHIM_MASK) {
            continue;
        }
        if (each->form != SHIM_FILE) {
            variables[count++] = launch_format_variable(each->name, "", each->value);
            continue;
        }
        if (!spec->container.has_no_secret_variables) {
            variables[count++] =
                launch_format_variable(each->name, CONTAINER_SECRETS "/", each->name);
        }
        container->secrets[container->secret_count++] =
            (struct container_secret){mem_dup_bytes(each->name), each->value};
    }
    for (size_t i = 0; i < spec->volume_count; i++) {
        const struct shim_volume *volume = &spec->volumes[i];
        container->volumes[i] =
            (struct container_volume){&context->volumes[i], volume->target, volume->subpath,
                                      volume->is_read_only, volume->skips_copy};
        add_default_variable(variables, volume->variable, volume->target);
    }
    add_default_variable(variables, BYTES_LITERAL("PATH"), BYTES_LITERAL(DEFAULT_PATH));
    add_default_variable(variables, BYTES_LITERAL("HOSTNAME"), spec->container.hostname);
    add_default_variable(variables, BYTES_LITERAL("STATE_DIRECTORY"),
                         BYTES_LITERAL(CONTAINER_STATE));
    return container_open(container, note);
}

bool container_monitor_set_variable(struct instance_context *context, struct bytes name,
                                    struct bytes value)
{
    char **variables = context->container.variables;
    char *text = launch_format_variable(name, "", value);
    size_t at = 0;
    while (variables[at] != NULL && strncmp(variables[at], text, name.len + 1) != 0) {
        at++;
    }
    const bool is_new = variables[at] == NULL || strcmp(variables[at], text) != 0;
    if (variables[at] == NULL) {
        context->container.variables = mem_alloc_array(at + 2, sizeof(*variables));
        memcpy(context->container.variables, variables, at * sizeof(*variables));
        mem_free(variables);
    }
    mem_free(context->container.variables[at]);
    context->container.variables[at] = text;
    return is_new;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Returns the words of the lists, in a NULL-terminated array that is never freed. */
static char **build_argv(const struct bytes *lists, size_t count)
{
    size_t max = 1;
    for (size_t i = 0; i < count; i++) {
        for (struct bytes list = lists[i], word; container_next_list_item(&list, &word);) {
            max++;
        }
    }
    char **argv = mem_alloc_array(max, sizeof(*argv));
    for (size_t i = 0, at = 0; i < count; i++) {
        for (struct bytes list = lists[i], word; container_next_list_item(&list, &word);) {
            argv[at++] = (char *)(uintptr_t)word.data;
        }
    }
    return argv;
}

/* Returns the arguments of a command: `before`, the shell with `script` or else `args`, and
 * `after`. */
static char **build_command_argv(struct bytes before, const char *script, struct bytes args,
                                 struct bytes after)
{
    const struct bytes by_shell[] = {before, BYTES_LITERAL("/bin/sh\0-c\0"),
                                     bytes_of(script, strlen(script) + 1),
                                     bytes_of("sh", after.len > 0 ? sizeof("sh") : 0), after};
    const struct bytes direct[] = {before, args, after};
    return script[0] != '\0' ? build_argv(by_shell, COUNT_OF(by_shell))
                             : build_argv(direct, COUNT_OF(direct));
}

/* Returns the script of the instance's command line, or "" if it has none. A container ends with
 * its first process, so a shell that stays must wait for its commands after the stop signal. */
static const char *build_main_script(const struct shim_spec *spec, bool *ret_is_direct)
{
    *ret_is_direct = true;
    const char *script =
        spec->command.len > 0 ? launch_build_shell_script(spec->command, ret_is_direct) : "";
    if (*ret_is_direct) {
        return script;
    }
    const size_t size = strlen(script) + TRAP_BYTES_MAX;
    char *trapping = mem_alloc(size);
    (void)snprintf(trapping, size, "trap 'wait; exit %u' %d; %s",
                   EXIT_SIGNALED + (unsigned)spec->stop_signal, spec->stop_signal, script);
    return trapping;
}

void container_monitor_exec(const struct instance_context *context,
                            const struct launch_options *launch)
{
    const struct bytes command = launch->command;
    const struct bytes none = {NULL, 0};
    const bool is_list = bytes_find(command, 0) < command.len;
    container_exec(
        &context->container, context->init, launch->user,
        launch->argv != NULL
            ? launch->argv
            : build_command_argv(none, is_list ? "" : mem_dup_bytes(command), command, none));
}

/* ---- the monitor ----------------------------------------------------------------------------- */

static _Noreturn void wait_for_container_or_lease_end(const struct container *container,
                                                      const struct container_start_options *run,
                                                      pid_t init)
{
    sigset_t all;
    crash_fill_blockable_signals(&all);
    struct pollfd polls[] = {{.fd = dup2(run->lease_timer, 0), .events = POLLIN},
                             {.events = POLLIN}};
    (void)descriptors_close_from(1);
    mem_give_back();
    polls[1].fd = signalfd(-1, &all, SFD_NONBLOCK);
    while (polls[1].fd >= 0 && (poll(polls, 2, -1) < 0 || polls[0].revents == 0)) {
        struct signalfd_siginfo info;
        int status = 0;
        while (read(polls[1].fd, &info, sizeof(info)) > 0) {
            if (info.ssi_signo != SIGCHLD && info.ssi_signo != SIGCONT) {
                container_signal(container, run, init, (int)info.ssi_signo);
            }
        }
        for (pid_t child = 0; (child = waitpid(-1, &status, WNOHANG)) > 0;) {
            if (child == init) {
                _exit(WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALED + WTERMSIG(status));
            }
        }
    }
    _exit(EXIT_SIGNALED + SIGKILL);
}

/* Makes the standard input a pipe that never ends, because the descriptor is also its writer. */
static bool open_endless_stdin(void)
{
    int ends[2];
    char path[32];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", ends[0]);
    const int both = open(path, O_RDWR | O_CLOEXEC);
    return both >= 0 && dup2(both, STDIN_FILENO) >= 0;
}

/* Starts the container, and sends the outcome to the shim as a PROBED message. If the shim died
 * before PR_SET_PDEATHSIG took effect, sending fails and the monitor exits. */
static _Noreturn void run_container_monitor(const struct instance_context *context,
                                            const struct launch_options *launch, int report)
{
    const struct shim_spec *spec = &context->spec;
    struct err_note note = {"the instance has no command"};
    bool is_direct = true;
    const char *script = build_main_script(spec, &is_direct);
    const struct container_start_options run = {build_command_argv(spec->container.entrypoint,
                                                                   script, spec->container.args,
                                                                   spec->parameters),
                                                !is_direct, launch->lease_timer};
    sigset_t all;
    pid_t init = 0;
    crash_fill_blockable_signals(&all);
    (void)prctl(PR_SET_NAME, CONTAINER_MONITOR_NAME);
    launch_reset_signals_and_oom_score(context);
    if (sigprocmask(SIG_SETMASK, &all, NULL) != 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 ||
        setpgid(0, 0) != 0 || dup2(launch->output[SHIM_STDOUT], STDOUT_FILENO) < 0 ||
        dup2(launch->output[SHIM_STDERR], STDERR_FILENO) < 0 ||
        (spec->container.has_open_stdin && !open_endless_stdin())) {
        _exit(1);
    }
    const bool ok =
        run.argv[0] != NULL && container_start(&context->container, &run, &init, &note) == ERR_OK;
    const struct wire_message message = {.kind = WIRE_PROBED,
                                         .probe = {.passed = ok, .text = bytes_of_str(note.text)}};
    const struct wire_passed_fds fds = {{ok ? pidfd_open(init, 0) : -1}, 1};
    if (wire_send(report, &message, ok ? &fds : NULL) != ERR_OK || !ok) {
        _exit(1);
    }
    wait_for_container_or_lease_end(&context->container, &run, init);
}

/* Waits for the monitor's report, and stores the pidfd of the container's process 1. */
static enum err receive_monitor_report(struct instance_context *context, int report,
                                       struct err_note *note)
{
    uint8_t packet[WIRE_PACKET_MAX];
    struct wire_message message;
    struct wire_passed_fds fds;
    while (poll(&(struct pollfd){report, POLLIN, 0}, 1, -1) < 0 && errno == EINTR) {
    }
    if (wire_receive(report, packet, &message, &fds) != ERR_OK) {
        return err_note_set(note, ERR_IO, "the process that starts the container was killed");
    }
    if (!message.probe.passed || fds.count == 0) {
        return err_note_set(note, ERR_IO, "%.*s", BYTES_PRINT(message.probe.text));
    }
    wire_close_fd(&context->init);
    context->init = fds.fds[0];
    return ERR_OK;
}

enum err container_monitor_start(struct instance_context *context,
                                 const struct launch_options *launch,
                                 struct launched_process *ret_launched, struct err_note *note)
{
    int pair[2] = {-1, -1};
    const pid_t monitor = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0 &&
                                  unshare(CLONE_NEWPID) == 0
                              ? fork()
                              : -1;
    if (monitor == 0) {
        wire_close_fd(&pair[0]);
        run_container_monitor(context, launch, pair[1]);
    }
    const int cause = errno;
    (void)launch_leave_pid_namespace();
    wire_close_fd(&pair[1]);
    const enum err err =
        monitor > 0 ? receive_monitor_report(context, pair[0], note)
                    : err_note_set(note, ERR_IO, "cannot create a process in a PID namespace: %s",
                                   strerrordesc_np(cause));
    wire_close_fd(&pair[0]);
    if (err == ERR_OK) {
        *ret_launched = (struct launched_process){
            .pid = monitor, .group = monitor, .lifeline = {-1, -1}, .is_direct = true};
    } else if (monitor > 0) {
        (void)kill(monitor, SIGKILL);
        (void)waitpid(monitor, NULL, 0);
    }
    return err;
}
