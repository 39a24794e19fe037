/* Manages child processes, and this process's signals, random numbers, privileges and lock file.
 *
 * The module runs on the event loop: child exits arrive through pidfds and signals through a
 * signalfd, so nothing polls and no signal handler runs. See loop.h for the ownership and
 * completion rules. */
#ifndef PROCESS_PROCESS_H
#define PROCESS_PROCESS_H

#include "loop/loop.h"

#include <stdint.h>
#include <sys/types.h>

/* --- children --- */

struct process_spec {
    /* NULL-terminated argument list. argv[0] is the program, which is searched in PATH if it has no
     * slash. */
    const char *const *argv;
    /* NULL-terminated environment, or NULL to inherit this process's environment. */
    const char *const *envp;
    /* Working directory, or NULL to inherit this process's. */
    const char *work_dir;
    /* File to which standard output and standard error are appended (created with mode 0600). If
     * NULL, they are inherited. */
    const char *output_path;
    /* If above 0, standard output and standard error go to this descriptor instead of
     * `output_path`. The caller still owns the descriptor. */
    int output_fd;
    /* If above 0, the child reads this descriptor as standard input instead of /dev/null. The
     * caller still owns the descriptor. */
    int input_fd;
    /* If true, the child gets SIGKILL when the thread that started it ends (PR_SET_PDEATHSIG). */
    bool die_with_parent;
    /* If true, the new process becomes a child of this process's parent (CLONE_PARENT). That parent
     * may be a supervisor that must be notified when the new process exits after this one has. The
     * exit status is then not available here. Must not be used by PID 1. */
    bool beside;
    /* If true, the child gets its own process group, so that process_signal_group also reaches its
     * children. */
    bool own_group;
};

struct process {
    /* All members except `pid` are private to this module. */
    struct loop_watch watch;
    struct loop *loop;
    pid_t pid; /* valid until on_exit returns */
    int pidfd;
    int status;
    bool exited;
    void (*on_exit)(struct process *process, int exit_code, int signal);
};

/* Starts a child process. `spec` is needed only during the call. In the child, standard input is
 * /dev/null, descriptors other than 0-2 are closed, and the signal mask is empty. Fails with
 * ERR_NOT_FOUND, ERR_DENIED, ERR_FULL or ERR_IO. A program that cannot be executed makes this call
 * fail, and `note` names the program.
 *
 * `on_exit` is called once. After a normal exit, exit_code is >= 0 and signal is 0. Otherwise
 * exit_code is -1 and signal is the signal that killed the child, or 0 if that is unknown. From
 * then on the caller may reuse or free `process`. */
ERR_CHECKED enum err
process_spawn(struct process *process, struct loop *loop, const struct process_spec *spec,
              void (*on_exit)(struct process *process, int exit_code, int signal),
              struct err_note *note);
/* Sends a signal to the child. This uses the pidfd, so it cannot hit an unrelated process that has
 * reused the PID. Does nothing once the child has exited. */
void process_signal(struct process *process, int signal);
/* Stops waiting for the child and lets it keep running. on_exit is called with exit code -1 and
 * signal 0, unless the child has already exited. */
void process_forget(struct process *process);
/* Signals the whole group of a child that was started with own_group. */
void process_signal_group(struct process *process, int signal);

/* --- resource usage of this process --- */

struct process_usage {
    uint64_t resident_bytes; /* includes file-backed pages, which the kernel can reclaim */
    uint64_t private_bytes;  /* resident memory that is not file-backed (RssAnon + RssShmem) */
    uint64_t cpu_ms;
    uint64_t start_ms; /* start time of the process, by the wall clock */
};

/* Fills `*ret_usage` with this process's resource usage. Unknown values are 0. */
void process_usage_get(struct process_usage *ret_usage);

/* --- signals to this process --- */

struct process_signals {
    /* Private to this module. */
    struct loop_watch watch;
    int fd;
    void (*on_signal)(struct process_signals *signals, int signal);
    void (*on_closed)(struct process_signals *signals);
};

/* Blocks SIGINT, SIGTERM, SIGHUP, SIGUSR1 and SIGUSR2 in the calling thread, and ignores SIGPIPE.
 * Call this in main before creating any thread, so that all threads inherit the signal mask. */
void process_signals_block(void);
/* True if a blocked SIGINT or SIGTERM is pending. For long-running work before
 * process_signals_start is called. */
bool process_is_told_to_stop(void);
/* Trigger the same handling as an external SIGTERM (stop) or SIGHUP (reload) to this process. */
void process_tell_stop(void);
void process_tell_reload(void);
/* Calls `on_signal` on the loop's thread for each blocked signal that arrives. Fails with ERR_FULL
 * or ERR_IO. */
ERR_CHECKED enum err process_signals_start(struct process_signals *signals, struct loop *loop,
                                           void (*on_signal)(struct process_signals *signals,
                                                             int signal));
/* Stops delivering signals. `on_closed` is the last callback. */
void process_signals_stop(struct process_signals *signals,
                          void (*on_closed)(struct process_signals *signals));

/* --- randomness from the system, for secrets and identities --- */

/* Fills dest from getrandom(2); never fails (it waits for the pool at boot). */
void process_random(void *dest, size_t size);

/* --- privileges --- */

/* The capability that the process keeps when it drops root privileges. */
enum process_keep {
    PROCESS_KEEP_NOTHING,
    /* listen on ports below 1024; inherited by programs that the process executes */
    PROCESS_KEEP_PORTS,
    /* read all files; no extra write access, since the owner could redirect a write to another
     * file */
    PROCESS_KEEP_READING,
    /* write all files; kept only if root alone can modify the directories leading to the path */
    PROCESS_KEEP_WRITING,
};

/* Drops root privileges by switching to the user and groups of the owner of `path`. Does nothing if
 * the process is not root, if root owns `path`, or if `path` does not exist. Call this before
 * creating any thread. Fails with ERR_DENIED, ERR_FULL or ERR_IO. */
ERR_CHECKED enum err process_become_owner(const char *path, enum process_keep keep,
                                          struct err_note *note);

/* --- lock files --- */

struct process_lock {
    int fd; /* -1 if the lock is not held */
};

/* Creates or opens `path` (mode 0600), locks it with flock(2) and writes this process's PID into
 * it. Returns ERR_IN_USE if another process holds the lock; `note` then names the file and the
 * holder's PID. Other errors are ERR_DENIED, ERR_NOT_FOUND, ERR_NO_SPACE and ERR_IO. */
ERR_CHECKED enum err process_lock_take(struct process_lock *lock, const char *path,
                                       struct err_note *note);
/* Returns the PID that holds the lock file `name` in the directory `dir_fd`, according to the
 * kernel's list of locks. Returns 0 if no holder is visible to this process. Does not take the
 * lock, so a process that starts at the same time finds it free. */
long process_lock_holder(int dir_fd, const char *name);
/* Releases the lock. The file is emptied but not removed, because removing it would race with the
 * next holder. Does nothing if the lock is not held. */
void process_lock_release(struct process_lock *lock);

/* Raises this process's limit on open files to the maximum that the system allows. The initial
 * limit, usually 1024, is meant for programs that use select(2), and would cap the total number of
 * connections. */
void process_lift_files(void);

/* Permanently lowers the scheduling priority of the calling thread, so that other threads run first
 * when the machine is busy. For work that is not sensitive to latency. */
void process_thread_is_patient(void);

#endif
