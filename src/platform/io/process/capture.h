/* Runs an operator's program with a timeout, and keeps the end of its output.
 *
 * The program is started directly, without a shell. On timeout, it is killed with all its children.
 * It inherits this process's environment, except for the FLOTILLA_ variables, which may hold the
 * cluster secret. */
#ifndef PROCESS_CAPTURE_H
#define PROCESS_CAPTURE_H

#include "process/process.h"

enum {
    CAPTURE_OUTPUT_KEPT = 4096
};

struct capture_process_options {
    const char *const *argv;      /* NULL-terminated */
    const char *const *variables; /* NULL, or NULL-terminated NAME=VALUE texts to add */
    clk_ns timeout;
    /* Called once, when the program has ended. It may free or restart the capture. */
    void (*done)(void *self);
    void *self;
};

struct captured_process {
    /* The results. `exit_code` and `signal` are those of process_spawn. */
    int exit_code;
    int signal;
    bool timed_out;
    uint64_t written; /* total bytes of standard output and standard error */
    /* The remaining fields are private. */
    void (*done)(void *self);
    void *self;
    struct loop *loop;
    struct process process;
    struct loop_watch watch;
    struct loop_timer timeout;
    struct loop_timer read_on;
    int fd;
    bool is_watched;
    bool has_exited;
    size_t len;
    char tail[2 * CAPTURE_OUTPUT_KEPT];
};

/* Returns the environment of such a program. The caller frees the array, but not the strings. */
const char **capture_build_environment(const char *const *variables);
/* Starts the program. `spec` is needed only during the call. Errors are those of process_spawn. */
ERR_CHECKED enum err capture_start(struct captured_process *capture, struct loop *loop,
                                   const struct capture_process_options *spec,
                                   struct err_note *note);
/* Replaces the timeout of a running program; the new one counts from now. */
void capture_set_timeout(struct captured_process *capture, clk_ns timeout);
/* Kills a running program and its children. `done` is still called. */
void capture_kill(struct captured_process *capture);
/* Returns the last `max` bytes of the output, or fewer. `max` is at most CAPTURE_OUTPUT_KEPT. */
struct bytes capture_output(const struct captured_process *capture, size_t max);

#endif
