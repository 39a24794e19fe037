/* Runs a further command in a container. See container.h.
 *
 * Joining the namespaces directly takes a tenth of the CPU time of `runc exec`, which matters for
 * probes. Until its exec the new process is not dumpable, so the container cannot read its memory
 * or descriptors. Sources: setns(2), user_namespaces(7), capabilities(7). */
#include "container/container_priv.h"

#include "process/crash.h"
#include "process/descriptors.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Exit codes, as in the shell. */
enum {
    EXIT_CANNOT_RUN = 126,
    EXIT_NOT_FOUND = 127,
    EXIT_SIGNALED = 128
};

static void exit_unless(bool ok, const char *what)
{
    if (!ok) {
        (void)dprintf(STDERR_FILENO, "cannot %s: %s\n", what, strerrordesc_np(errno));
        _exit(EXIT_CANNOT_RUN);
    }
}

static void exit_on_error(enum err err, const struct err_note *note)
{
    if (err != ERR_OK) {
        (void)dprintf(STDERR_FILENO, "%s\n", note->text);
        _exit(EXIT_CANNOT_RUN);
    }
}

/* Only the bounding set needs to shrink, because exec derives the other sets from it. The raw
 * system calls change this thread alone, which is the only one, whatever the C library believes. */
static bool drop_privileges(const struct container *container, const struct container_user *user)
{
    for (unsigned long i = 0; prctl(PR_CAPBSET_READ, i) >= 0; i++) {
        const bool stays = i < MANIFEST_CAPABILITIES && MANIFEST_CAPABILITY_NAMES[i] != NULL &&
                           (container->spec->capabilities >> i & 1) != 0;
        if (!stays && prctl(PR_CAPBSET_DROP, i) != 0) {
            return false;
        }
    }
    /* Without no_new_privs, only a process that still has its capabilities may load a filter. */
    return (container_may_gain_privileges(container) ||
            prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0) &&
           container_seccomp_apply() &&
           syscall(SYS_setgroups, user->group_count, user->groups) == 0 &&
           syscall(SYS_setresgid, user->gid, user->gid, user->gid) == 0 &&
           syscall(SYS_setresuid, user->uid, user->uid, user->uid) == 0;
}

static bool replace_environment(const struct container *container, const char *home)
{
    const char *terminal = getenv("TERM");
    terminal = terminal != NULL ? mem_strdup(terminal) : NULL;
    environ = container->variables;
    return setenv("HOME", home, 0) == 0 && (terminal == NULL || setenv("TERM", terminal, 1) == 0);
}

static _Noreturn void exec_in_container(const struct container *container, int init,
                                        struct bytes wanted_user, char *const *argv)
{
    const int spaces =
        CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWIPC | CLONE_NEWUTS | CLONE_NEWCGROUP | CLONE_NEWNET;
    struct container_rlimit limits[MANIFEST_ULIMITS];
    struct container_user user;
    struct err_note note = {{0}};
    sigset_t none;
    exit_on_error(container_resolve_rlimits(container, limits, &note), &note);
    /* A shell cannot give the terminal back to a process group outside its PID namespace. */
    exit_unless(!isatty(STDIN_FILENO) ||
                    (setpgid(0, 0) == 0 && tcsetpgrp(STDIN_FILENO, getpid()) == 0),
                "attach the terminal");
    /* The node's root must not open files that the container controls. */
    exit_unless(setns(init, spaces) == 0 && descriptors_close_from(STDERR_FILENO + 1) &&
                    syscall(SYS_setgroups, 0, NULL) == 0 && syscall(SYS_setresgid, 0, 0, 0) == 0 &&
                    syscall(SYS_setresuid, 0, 0, 0) == 0,
                "enter the container");
    const int root = open("/", O_PATH | O_CLOEXEC);
    exit_on_error(container_user_resolve(root, wanted_user, &user, &note), &note);
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        /* Lets the container's user open /dev/stdout. The call fails for a probe's streams, but
         * every user can open those anyway. */
        const int rc = fchown(fd, user.uid, (gid_t)-1);
        (void)rc;
    }
    exit_unless(container->spec->workdir.len == 0 ||
                    chdir(mem_dup_bytes(container->spec->workdir)) == 0,
                "enter the working directory");
    exit_unless(replace_environment(container, user.home), "set up the environment");
    exit_unless(drop_privileges(container, &user), "switch to the container's user");
    for (int i = 0; i < MANIFEST_ULIMITS; i++) {
        exit_unless(!limits[i].is_set || setrlimit((__rlimit_resource_t)i, &limits[i].value) == 0,
                    "set resource limits");
    }
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)execvp(argv[0], argv);
    const int cause = errno;
    (void)dprintf(STDERR_FILENO, "cannot run %s in the container: %s\n", argv[0],
                  strerrordesc_np(cause));
    _exit(cause == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN);
}

void container_exec(const struct container *container, int init, struct bytes user,
                    char *const *argv)
{
    sigset_t all;
    int status = 0;
    crash_fill_blockable_signals(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    exit_unless(prctl(PR_SET_DUMPABLE, 0) == 0 && setns(init, CLONE_NEWPID) == 0,
                "enter the container");
    /* Only a child enters the PID namespace. It must have one thread to enter the user namespace,
     * and ThreadSanitizer would start a second one after fork. */
    const pid_t child = _Fork();
    if (child == 0) {
        exec_in_container(container, init, user.len > 0 ? user : container->spec->user, argv);
    }
    exit_unless(child > 0, "create a process");
    (void)descriptors_close_from(0);
    (void)waitpid(child, &status, 0);
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALED + WTERMSIG(status));
}
