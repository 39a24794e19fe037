/* Starts an instance's processes (from fork to exec), runs the warden process that enforces a
 * lease, and finds processes. See runner_priv.h.
 *
 * The shim has one thread, so its forked child may call any function. The child reports a failure
 * through a pipe that a successful exec closes. */
#include "shim/runner_priv.h"

#include "file/file.h"
#include "mem/mem.h"
#include "process/crash.h"
#include "process/descriptors.h"
#include "process/stall.h"
#include "shell_command/shell_command.h"
#include "text/text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    FIRST_SOCKET = 3, /* first descriptor for inherited sockets: systemd's SD_LISTEN_FDS_START */
    FIRST_SPARE = FIRST_SOCKET + SHIM_SOCKETS_MAX,
    /* initial soft limit on open files; programs that use select(2) depend on this value */
    FILES_AT_FIRST = 1024,
    STAT_BYTES_MAX = 8192,
    FREEZE_ROUNDS = 500,
    FREEZE_ROUND_MS = 10,
    DESCENDANTS_BYTES_MAX = 64 * 1024, /* the PIDs of at least 8,000 processes, as text */
    /* field indexes in /proc/pid/stat, counted after the name: CPU times (fields 14 to 17) and RSS
     * (field 24) */
    STAT_TIMES = 11,
    STAT_TIMES_END = 15,
    STAT_PAGES = 21
};

/* differs from every signal that can be configured as a stop signal */
#define SIGNAL_DISMISS SIGRTMIN

#define WARDEN_NAME "flotilla-warden"

/* ---- in the child ---------------------------------------------------------------------------- */

struct child_process_setup {
    const struct instance_context *context;
    const struct launch_options *launch;
    const struct launched_process *launched;
    int errors;
};

static void exit_child_unless(const struct child_process_setup *child, bool ok, const char *what)
{
    if (!ok) {
        (void)dprintf(child->errors, "cannot %s: %s", what, strerrordesc_np(errno));
        _exit(127);
    }
}

static bool join_group_and_die_with_shim(const struct launched_process *launched, bool has_terminal)
{
    /* Inside the instance's own PID namespace, the group leader (the warden process) has PID 1. */
    pid_t group = launched->group > 0 && launched->has_own_pids ? 1 : launched->group;
    if (has_terminal ? setsid() < 0 : setpgid(0, group) != 0) {
        return false;
    }
    const struct f_owner_ex owner = {.type = F_OWNER_PGRP, .pid = getpgrp()};
    for (int i = 0; i < 2; i++) {
        int fd = launched->lifeline[i];
        if (fcntl(fd, F_SETOWN_EX, &owner) != 0 || fcntl(fd, F_SETSIG, SIGKILL) != 0 ||
            fcntl(fd, F_SETFL, O_ASYNC) != 0) {
            return false;
        }
    }
    return true;
}

/* Sets the OOM score adjustment, so that the instance does not inherit the server's protection from
 * the OOM killer, and instances without reserved memory are killed first. Without root, the value
 * cannot be lowered. */
static void reset_oom_score(const struct instance_context *context)
{
    const char *score = context->spec.limits.memory > 0 ? "0" : "1000";
    int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    ssize_t rc = write(fd, score, strlen(score));
    (void)rc;
    wire_close_fd(&fd);
}

static bool set_rlimits(const struct instance_context *context)
{
    struct rlimit files;
    uint64_t memory = context->spec.limits.memory;
    /* The memory limit uses RLIMIT_DATA, not RLIMIT_AS, because Java and Node reserve far more
     * address space than they use. */
    const struct rlimit data = {memory, memory};
    if (getrlimit(RLIMIT_NOFILE, &files) != 0) {
        return false;
    }
    files.rlim_cur = files.rlim_max < FILES_AT_FIRST ? files.rlim_max : FILES_AT_FIRST;
    if (context->spec.files > 0) {
        files = (struct rlimit){context->spec.files, context->spec.files};
    }
    return setrlimit(RLIMIT_NOFILE, &files) == 0 &&
           (memory == 0 || cgroup_has_controller(&context->cgroup, CGROUP_MEMORY) ||
            setrlimit(RLIMIT_DATA, &data) == 0 || errno == EPERM);
}

void launch_mount_own_proc(void)
{
    if (unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0) {
        (void)mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL);
    }
}

static bool become_user(const struct instance_user *user)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    if (geteuid() == 0 && user->uid != 0 &&
        (setgroups(user->group_count, user->groups) != 0 ||
         setresgid(user->gid, user->gid, user->gid) != 0 ||
         setresuid(user->uid, user->uid, user->uid) != 0)) {
        return false;
    }
    /* Drop all capabilities: the server keeps the capability to bind low ports, and the programs
     * that it executes inherit it. */
    return (user->uid == 0 || syscall(SYS_capset, &header, none) == 0) &&
           prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0;
}

/* Restores the default action of all signals and unblocks them. Uses the raw system call because
 * posix_spawn leaves libc's two internal signals ignored, and sigaction does not change those
 * two. The crash handlers stay until an exec. */
static void reset_signals(void)
{
    const uint64_t normal[8] = {0};
    sigset_t none;
    for (int signal = 1; signal < NSIG; signal++) {
        if (!crash_is_signal(signal)) {
            (void)syscall(SYS_rt_sigaction, signal, normal, NULL, NSIG / 8);
        }
    }
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
}

void launch_reset_signals_and_oom_score(const struct instance_context *context)
{
    reset_oom_score(context);
    reset_signals();
}

static bool arrange_descriptors(struct child_process_setup *child)
{
    const struct shim_spec *spec = &child->context->spec;
    int count = child->launch->is_main ? (int)spec->socket_count : 0;
    int spare[SHIM_SOCKETS_MAX];
    child->errors = fcntl(child->errors, F_DUPFD_CLOEXEC, FIRST_SPARE);
    bool ok = (child->launch->argv == NULL || dup2(child->launch->input, STDIN_FILENO) >= 0) &&
              dup2(child->launch->output[SHIM_STDOUT], STDOUT_FILENO) >= 0 &&
              dup2(child->launch->output[SHIM_STDERR], STDERR_FILENO) >= 0;
    for (int i = 0; i < count; i++) {
        spare[i] = fcntl(spec->sockets[i].fd, F_DUPFD_CLOEXEC, FIRST_SPARE);
    }
    for (int i = 0; i < count; i++) {
        ok = ok && dup2(spare[i], FIRST_SOCKET + i) >= 0 && fcntl(spare[i], F_SETFL, 0) == 0;
    }
    return ok && descriptors_cloexec_from(FIRST_SOCKET + count);
}

static bool set_numeric_variable(const char *name, uint64_t number)
{
    char digits[TEXT_U64_MAX];
    return setenv(name, mem_dup_bytes(text_u64(number, digits)), 1) == 0;
}

/* Sets the environment variables described in sd_listen_fds(3), sd_notify(3) and
 * sd_watchdog_enabled(3). */
static bool set_systemd_variables(const struct instance_context *context)
{
    const struct shim_spec *spec = &context->spec;
    const size_t size = spec->socket_count * (NAME_MAX + 1) + 1;
    char *names = mem_alloc(size);
    for (size_t i = 0, len = 0; i < spec->socket_count; i++) {
        len +=
            (size_t)snprintf(names + len, size - len, ":%.*s", BYTES_PRINT(spec->sockets[i].name));
    }
    return (spec->socket_count == 0 || (set_numeric_variable("LISTEN_FDS", spec->socket_count) &&
                                        set_numeric_variable("LISTEN_PID", (uint64_t)getpid()) &&
                                        setenv("LISTEN_FDNAMES", names + 1, 1) == 0)) &&
           (context->notify[0] == '\0' || setenv("NOTIFY_SOCKET", context->notify, 1) == 0) &&
           (spec->watchdog == 0 || set_numeric_variable("WATCHDOG_USEC", spec->watchdog / 1000));
}

char *launch_format_variable(struct bytes name, const char *prefix, struct bytes value)
{
    const size_t size = name.len + strlen(prefix) + value.len + sizeof("=");
    char *text = mem_alloc(size);
    (void)snprintf(text, size, "%.*s=%s%.*s", BYTES_PRINT(name), prefix, BYTES_PRINT(value));
    return text;
}

static bool set_up_environment(const struct instance_context *context, bool is_main)
{
    const struct instance_user *user = &context->user;
    const char *path = getenv("PATH");
    const char *const first[][2] = {{"PATH", path != NULL ? path : "/usr/local/bin:/usr/bin:/bin"},
                                    {"LANG", getenv("LANG")},
                                    {"TZ", getenv("TZ")},
                                    {CRASH_FILE_VARIABLE, getenv(CRASH_FILE_VARIABLE)},
                                    {"HOME", user->home != NULL ? user->home : context->state},
                                    {"STATE_DIRECTORY", context->state},
                                    {"USER", user->name},
                                    {"LOGNAME", user->name}};
    /* setenv would search the whole environment for each variable. */
    char **variables = mem_alloc_array(context->spec.variable_count + 1, sizeof(*variables));
    bool ok = true;
    for (size_t i = 0, count = 0; i < context->spec.variable_count; i++) {
        const struct shim_env_variable *variable = &context->spec.variables[i];
        char file[PATH_MAX];
        instance_secret_file_path(context, i, file, sizeof(file));
        const struct bytes value =
            variable->form == SHIM_FILE ? bytes_of_str(file) : variable->value;
        if (variable->form != SHIM_MASK) {
            variables[count++] = launch_format_variable(variable->name, "", value);
        }
    }
    environ = variables;
    for (size_t i = 0; i < COUNT_OF(first); i++) {
        ok = ok && (first[i][1] == NULL || setenv(first[i][0], first[i][1], 0) == 0);
    }
    return ok && volumes_set_env_variables(context) && (!is_main || set_systemd_variables(context));
}

const char *launch_build_shell_script(struct bytes command, bool *ret_is_direct)
{
    struct buf script;
    buf_init(&script, SHELL_SCRIPT_BYTES(command.len));
    *ret_is_direct = shell_command_build_script(text_trim(command), &script) != SHELL_STAYS;
    return (const char *)script.data;
}

static bool set_term_variable(const struct launch_options *launch)
{
    return (launch->terminal != NULL ? setenv("TERM", launch->terminal, 1) : unsetenv("TERM")) == 0;
}

/* Executes `script` with these positional parameters. Returns only on failure. */
static void exec_shell(const char *script, struct bytes parameters)
{
    const char *const first[] = {"sh", "-c", "--", script, "sh"};
    char **argv = mem_alloc_array(COUNT_OF(first) + parameters.len + 1, sizeof(*argv));
    size_t count = COUNT_OF(first);
    memcpy((void *)argv, first, sizeof(first));
    for (struct bytes word; container_next_list_item(&parameters, &word);) {
        argv[count++] = (char *)(uintptr_t)word.data;
    }
    (void)execv("/bin/sh", argv);
}

static _Noreturn void exec_program(const struct child_process_setup *child)
{
    const struct launch_options *launch = child->launch;
    if (launch->terminal == NULL || set_term_variable(launch)) {
        (void)execvp(launch->argv[0], launch->argv);
    }
    (void)dprintf(child->errors, "cannot run %s: %s", launch->argv[0], strerrordesc_np(errno));
    _exit(127);
}

static _Noreturn void set_up_and_exec_child(struct child_process_setup *child)
{
    const struct instance_context *context = child->context;
    const struct launch_options *launch = child->launch;
    bool is_direct = false;
    const char *script = launch_build_shell_script(child->launch->command, &is_direct);
    exit_child_unless(child,
                      join_group_and_die_with_shim(child->launched, launch->terminal != NULL),
                      "create a process group");
    exit_child_unless(child, launch->terminal == NULL || ioctl(launch->input, TIOCSCTTY, 0) == 0,
                      "attach the terminal");
    /* Fail if the lease has already expired. If it expires later, the warden process finds this
     * child in the process group and kills it. */
    errno = ETIME;
    exit_child_unless(child,
                      poll(&(struct pollfd){child->launch->lease_timer, POLLIN, 0}, 1, 0) == 0,
                      "start within the lease");
    exit_child_unless(child, cgroup_join(&context->cgroup), "join the cgroup");
    exit_child_unless(child, volumes_exist(context), "find the directory of a volume");
    reset_oom_score(context);
    if (container_spec_is_set(&context->spec.container)) {
        exit_child_unless(child, arrange_descriptors(child), "set up file descriptors");
        reset_signals();
        exit_child_unless(child, set_term_variable(launch), "set up the environment");
        container_monitor_exec(context, launch);
    }
    /* From here on, paths resolve in a file tree that the server's user can have modified. */
    exit_child_unless(child, mount_namespace_enter(context), "enter the working directory");
    if (child->launched->has_own_pids) {
        launch_mount_own_proc();
    }
    exit_child_unless(child, become_user(&context->user), "switch to the service's user");
    exit_child_unless(
        child, context->spec.dir.len > 0 || context->state == NULL || chdir(context->state) == 0,
        "enter $STATE_DIRECTORY");
    exit_child_unless(child, arrange_descriptors(child), "set up file descriptors");
    exit_child_unless(child, set_up_environment(context, child->launch->is_main),
                      "set up the environment");
    exit_child_unless(child, set_rlimits(context), "set resource limits");
    reset_signals();
    if (launch->argv != NULL) {
        exec_program(child);
    }
    exec_shell(script, child->launch->is_main ? context->spec.parameters : bytes_of(NULL, 0));
    exit_child_unless(child, false, "run /bin/sh");
    _exit(127);
}

/* ---- the warden ------------------------------------------------------------------------------ */

/* Runs the warden, a process that kills an exclusive instance when its lease expires or its shim
 * dies. The warden never accesses a disk, whereas the shim may hang on disk I/O. If the warden is
 * PID 1 of a namespace, its exit kills all processes in that namespace, even when the warden itself
 * is killed. */
static _Noreturn void run_lease_watchdog_process(const struct instance_context *context, int shim,
                                                 int lease_timer)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    (void)sigaddset(&signals, SIGNAL_DISMISS);
    (void)prctl(PR_SET_NAME, WARDEN_NAME);
    (void)setpgid(0, 0);
    struct pollfd polls[] = {{.fd = dup2(shim, 0), .events = POLLIN},
                             {.fd = dup2(lease_timer, 1), .events = POLLIN},
                             {.events = POLLIN}};
    (void)descriptors_close_from(2);
    polls[2].fd = signalfd(-1, &signals, SFD_NONBLOCK);
    bool is_dismissed = false;
    while (poll(polls, 3, -1) < 0 || (polls[0].revents == 0 && polls[1].revents == 0)) {
        struct signalfd_siginfo info;
        while (read(polls[2].fd, &info, sizeof(info)) > 0) {
            is_dismissed = is_dismissed || (int)info.ssi_signo == SIGNAL_DISMISS;
        }
        pid_t reaped = 1;
        while (reaped > 0) {
            reaped = waitpid(-1, NULL, WNOHANG);
        }
        if (is_dismissed && reaped < 0) {
            _exit(0);
        }
    }
    if (getpid() != 1) {
        (void)cgroup_kill(&context->cgroup);
        (void)kill(-getpid(), SIGKILL);
    }
    _exit(0);
}

bool launch_leave_pid_namespace(void)
{
    int self = pidfd_open(getpid(), 0);
    bool left = setns(self, CLONE_NEWPID) == 0;
    wire_close_fd(&self);
    return left;
}

static bool start_lease_watchdog_process(const struct instance_context *context, int lease_timer,
                                         struct launched_process *launched)
{
    int self = pidfd_open(getpid(), 0);
    if (self < 0) {
        return false;
    }
    launched->has_own_pids = launch_leave_pid_namespace() && unshare(CLONE_NEWPID) == 0;
    pid_t warden = fork();
    if (warden == 0) {
        run_lease_watchdog_process(context, self, lease_timer);
    }
    wire_close_fd(&self);
    launched->group = warden;
    return warden > 0 && setpgid(warden, warden) == 0;
}

void launch_stop_lease_watchdog(const struct launched_process *launched)
{
    if (launched->group > 0 && launched->group != launched->pid) {
        (void)kill(launched->group, SIGNAL_DISMISS);
    }
}

/* ---- in the shim ----------------------------------------------------------------------------- */

bool launch_has_replaced_shell(const struct launched_process *launched)
{
    char path[32];
    char name[8] = "";
    (void)snprintf(path, sizeof(path), "/proc/%d/comm", (int)launched->pid);
    int fd = launched->is_list ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    const bool is_shell =
        fd >= 0 && read(fd, name, sizeof(name) - 1) > 0 && strcmp(name, "sh\n") == 0;
    wire_close_fd(&fd);
    return launched->is_direct && !is_shell;
}

/* The child that has not executed its program yet, and the pipe for its error. */
static struct {
    struct launched_process process;
    int errors;
} volatile awaited;

void launch_cancel_abandoned(void)
{
    struct launched_process process = awaited.process;
    awaited.process.pid = 0;
    if (process.pid > 0) {
        (void)kill(process.pid, SIGKILL);
        (void)close(awaited.errors);
        launch_kill_group(&process);
    }
}

enum err launch_process(const struct instance_context *context, const struct launch_options *launch,
                        struct launched_process *ret_launched, struct err_note *note)
{
    struct buf script;
    buf_init(&script, SHELL_SCRIPT_BYTES(launch->command.len));
    const enum shell_exec_mode mode =
        shell_command_build_script(text_trim(launch->command), &script);
    buf_done(&script);
    struct launched_process launched = {.lifeline = {-1, -1},
                                        .is_direct = mode != SHELL_STAYS,
                                        .is_list = mode == SHELL_MAY_BE_REPLACED,
                                        .has_own_pids = launch->has_own_pids};
    int errors[2] = {-1, -1};
    bool ok = (launch->lease_timer < 0 ||
               start_lease_watchdog_process(context, launch->lease_timer, &launched)) &&
              socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, launched.lifeline) == 0 &&
              pipe2(errors, O_CLOEXEC) == 0;
    launched.pid = ok ? fork() : -1;
    if (launched.pid == 0) {
        struct child_process_setup child = {context, launch, &launched, errors[1]};
        set_up_and_exec_child(&child);
    }
    *note = (struct err_note){{0}};
    if (launched.pid < 0) {
        (void)err_note_set(note, ERR_FULL, "cannot create a process: %s", strerrordesc_np(errno));
    }
    wire_close_fd(&errors[1]);
    awaited.errors = errors[0];
    awaited.process = launched;
    ok = launched.pid > 0 && read(errors[0], note->text, sizeof(note->text) - 1) == 0;
    awaited.process.pid = 0;
    wire_close_fd(&errors[0]);
    if (!ok) {
        launch_kill_group(&launched);
        return ERR_IO;
    }
    launched.group = launched.group > 0 ? launched.group : launched.pid;
    *ret_launched = launched;
    return ERR_OK;
}

void launch_kill_group(struct launched_process *launched)
{
    /* PID 1 of a namespace ignores the SIGKILL from closing `lifeline` */
    if (launched->group > 0) {
        (void)kill(-launched->group, SIGKILL);
    }
    wire_close_fd(&launched->lifeline[0]);
    wire_close_fd(&launched->lifeline[1]);
}

pid_t launch_next_pid(DIR *proc)
{
    const struct dirent *entry = NULL;
    while (proc != NULL && (entry = readdir(proc)) != NULL) {
        uint64_t pid = 0;
        if (text_parse_u64(bytes_of_str(entry->d_name), &pid) == ERR_OK) {
            return (pid_t)pid;
        }
    }
    if (proc != NULL) {
        (void)closedir(proc);
    }
    return 0;
}

void launch_kill_children(bool (*is_spared)(pid_t child))
{
    DIR *proc = opendir("/proc");
    for (pid_t pid = launch_next_pid(proc); pid > 0; pid = launch_next_pid(proc)) {
        siginfo_t info;
        /* A child keeps its PID until it is reaped, so the signal cannot hit an unrelated
         * process. */
        if (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
            (is_spared == NULL || !is_spared(pid))) {
            (void)kill(pid, SIGKILL);
        }
    }
}

static void add_proc_stat_usage(struct bytes stat, clk_ns *cpu, uint64_t *memory)
{
    const uint8_t *name_end = memrchr(stat.data, ')', stat.len);
    struct bytes rest = bytes_from(stat, name_end == NULL ? 0 : (size_t)(name_end - stat.data));
    for (int field = 0; field <= STAT_PAGES && bytes_find(rest, ' ') < rest.len; field++) {
        uint64_t number = 0;
        rest = bytes_from(rest, bytes_find(rest, ' ') + 1);
        if (text_parse_u64(bytes_of(rest.data, bytes_find(rest, ' ')), &number) != ERR_OK) {
            continue;
        }
        if (field >= STAT_TIMES && field < STAT_TIMES_END) {
            *cpu += number * (CLK_S(1) / (uint64_t)sysconf(_SC_CLK_TCK));
        } else if (field == STAT_PAGES) {
            *memory += number * (uint64_t)sysconf(_SC_PAGESIZE);
        }
    }
}

static void add_process_usage(pid_t pid, clk_ns *cpu, uint64_t *memory)
{
    char path[32];
    struct buf stat;
    buf_init(&stat, STAT_BYTES_MAX);
    (void)snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    if (file_read(path, &stat, NULL) == ERR_OK && stat.len > 0) {
        add_proc_stat_usage(buf_bytes(&stat), cpu, memory);
    }
    buf_done(&stat);
}

/* Appends the PIDs of the children of all threads of `pid` to `list`, each followed by a space.
 * Children that do not fit are left out. */
static void list_children(pid_t pid, struct buf *list)
{
    char path[64];
    struct buf children;
    buf_init(&children, list->max);
    (void)snprintf(path, sizeof(path), "/proc/%d/task", (int)pid);
    DIR *threads = opendir(path);
    enum err err = ERR_OK;
    for (pid_t thread = launch_next_pid(threads); thread > 0; thread = launch_next_pid(threads)) {
        (void)snprintf(path, sizeof(path), "/proc/%d/task/%d/children", (int)pid, (int)thread);
        buf_clear(&children);
        if (err == ERR_OK && file_read(path, &children, NULL) == ERR_OK) {
            err = buf_append(list, buf_bytes(&children));
        }
    }
    buf_done(&children);
}

/* Reads the PID at offset `*at` of a list from list_children, and advances the offset. */
static pid_t next_listed_pid(const struct buf *list, size_t *at)
{
    const struct bytes rest = bytes_from(buf_bytes(list), *at);
    const struct bytes word = bytes_of(rest.data, bytes_find(rest, ' '));
    uint64_t pid = 0;
    *at += word.len + 1;
    return text_parse_u64(word, &pid) == ERR_OK ? (pid_t)pid : 0;
}

void launch_list_descendants(struct buf *ret_pids)
{
    buf_init(ret_pids, DESCENDANTS_BYTES_MAX);
    list_children(getpid(), ret_pids);
    for (size_t at = 0; at < ret_pids->len;) {
        list_children(next_listed_pid(ret_pids, &at), ret_pids);
    }
}

static bool are_threads_stopped(pid_t pid)
{
    char text[256];
    bool is_stopped = true;
    (void)snprintf(text, sizeof(text), "/proc/%d/task", (int)pid);
    DIR *tasks = opendir(text);
    for (pid_t task = launch_next_pid(tasks); task > 0; task = launch_next_pid(tasks)) {
        const char *end = strrchr(stall_read_task_file(task, "stat", text, sizeof(text)), ')');
        is_stopped &= end == NULL || end[1] == '\0' || strchr("TtZX", end[2]) != NULL;
    }
    return is_stopped;
}

/* These processes enforce the lease, so they must keep running. */
static bool is_warden_or_monitor(pid_t pid)
{
    char name[32];
    (void)stall_read_task_file(pid, "comm", name, sizeof(name));
    return strcmp(name, WARDEN_NAME "\n") == 0 || strcmp(name, CONTAINER_MONITOR_NAME "\n") == 0;
}

/* Returns true if all of them were stopped already. */
static bool signal_descendants(int signal)
{
    struct buf list;
    bool were_stopped = true;
    launch_list_descendants(&list);
    for (size_t at = 0; at < list.len;) {
        const pid_t pid = next_listed_pid(&list, &at);
        if (!is_warden_or_monitor(pid)) {
            were_stopped &= are_threads_stopped(pid);
            (void)kill(pid, signal);
        }
    }
    were_stopped &= list.len > 0; /* some kernels list no children */
    buf_done(&list);
    return were_stopped;
}

/* A process may fork before its signal arrives, so two rounds in a row must find all stopped. */
bool launch_freeze_descendants(void)
{
    int quiet_rounds = 0;
    for (int i = 0; i < FREEZE_ROUNDS && quiet_rounds < 2; i++) {
        quiet_rounds = signal_descendants(SIGSTOP) ? quiet_rounds + 1 : 0;
        (void)poll(NULL, 0, FREEZE_ROUND_MS);
    }
    return quiet_rounds == 2;
}

void launch_resume_descendants(void)
{
    (void)signal_descendants(SIGCONT);
}

void launch_measure_usage(pid_t group, clk_ns *cpu, uint64_t *memory)
{
    if (access("/proc/thread-self/children", R_OK) != 0) {
        DIR *proc = group > 0 ? opendir("/proc") : NULL;
        for (pid_t pid = launch_next_pid(proc); pid > 0; pid = launch_next_pid(proc)) {
            if (getpgid(pid) == group) {
                add_process_usage(pid, cpu, memory);
            }
        }
        return;
    }
    struct buf list;
    launch_list_descendants(&list);
    for (size_t at = 0; at < list.len;) {
        add_process_usage(next_listed_pid(&list, &at), cpu, memory);
    }
    buf_done(&list);
}
