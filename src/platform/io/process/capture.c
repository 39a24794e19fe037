/* Runs a program and reads its output from a pipe. */
#include "process/capture.h"

#include "mem/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

enum {
    /* Enough reads to drain a full pipe; after that, yield to other work on the loop. */
    READS_AT_ONCE = 32
};

#define FLOOD_PAUSE CLK_MS(5)

static void finish_capture(struct captured_process *capture)
{
    loop_timer_cancel(capture->loop, &capture->read_on);
    (void)close(capture->fd);
    capture->done(capture->self);
}

static void read_output(struct loop_timer *timer)
{
    struct captured_process *capture = CONTAINER_OF(timer, struct captured_process, read_on);
    for (int i = 0; i < READS_AT_ONCE; i++) {
        if (capture->len > CAPTURE_OUTPUT_KEPT) {
            memmove(capture->tail, capture->tail + capture->len - CAPTURE_OUTPUT_KEPT,
                    CAPTURE_OUTPUT_KEPT);
            capture->len = CAPTURE_OUTPUT_KEPT;
        }
        ssize_t got = read(capture->fd, capture->tail + capture->len, CAPTURE_OUTPUT_KEPT);
        if (got <= 0) {
            return;
        }
        capture->len += (size_t)got;
        capture->written += (uint64_t)got;
    }
    loop_timer_after(capture->loop, &capture->read_on, FLOOD_PAUSE, read_output);
}

static void on_output_readable(struct loop_watch *watch, enum err err)
{
    struct captured_process *capture = CONTAINER_OF(watch, struct captured_process, watch);
    if (err != ERR_OK) {
        capture->is_watched = false;
        if (capture->has_exited) {
            finish_capture(capture);
        }
    } else if (!loop_timer_is_set(&capture->read_on)) {
        read_output(&capture->read_on);
    }
}

static void on_program_exit(struct process *process, int exit_code, int signal)
{
    struct captured_process *capture = CONTAINER_OF(process, struct captured_process, process);
    capture->exit_code = exit_code;
    capture->signal = signal;
    capture->has_exited = true;
    loop_timer_cancel(capture->loop, &capture->timeout);
    read_output(&capture->read_on);
    if (capture->is_watched) {
        loop_watch_stop(&capture->watch);
    } else {
        finish_capture(capture);
    }
}

void capture_kill(struct captured_process *capture)
{
    process_signal_group(&capture->process, SIGKILL);
    process_signal(&capture->process, SIGKILL); /* The process may have left its process group. */
}

static void on_capture_timeout(struct loop_timer *timer)
{
    struct captured_process *capture = CONTAINER_OF(timer, struct captured_process, timeout);
    capture->timed_out = true;
    capture_kill(capture);
}

void capture_set_timeout(struct captured_process *capture, clk_ns timeout)
{
    if (!capture->has_exited) {
        loop_timer_after(capture->loop, &capture->timeout, timeout, on_capture_timeout);
    }
}

const char **capture_build_environment(const char *const *variables)
{
    size_t inherited = 0;
    size_t added = 0;
    size_t count = 0;
    while (environ[inherited] != NULL) {
        inherited++;
    }
    while (variables != NULL && variables[added] != NULL) {
        added++;
    }
    const char **envp = mem_alloc_array(inherited + added + 1, sizeof(*envp));
    for (size_t i = 0; i < inherited; i++) {
        if (!bytes_has_prefix(bytes_of_str(environ[i]), BYTES_LITERAL("FLOTILLA_"))) {
            envp[count++] = environ[i];
        }
    }
    for (size_t i = 0; i < added; i++) {
        envp[count++] = variables[i];
    }
    return envp;
}

enum err capture_start(struct captured_process *capture, struct loop *loop,
                       const struct capture_process_options *spec, struct err_note *note)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return err_note_set(note, ERR_FULL, "cannot create a pipe: %s", strerrordesc_np(errno));
    }
    *capture = (struct captured_process){
        .done = spec->done, .self = spec->self, .loop = loop, .fd = ends[0]};
    const char **envp = capture_build_environment(spec->variables);
    const struct process_spec child = {.argv = spec->argv,
                                       .envp = envp,
                                       .output_fd = ends[1],
                                       .die_with_parent = true,
                                       .own_group = true};
    const enum err err = process_spawn(&capture->process, loop, &child, on_program_exit, note);
    mem_free(envp);
    (void)close(ends[1]);
    if (err != ERR_OK) {
        (void)close(ends[0]);
        return err;
    }
    (void)fcntl(capture->fd, F_SETFL, O_NONBLOCK);
    capture->is_watched = true;
    loop_watch_start(loop, &capture->watch, capture->fd, on_output_readable);
    capture_set_timeout(capture, spec->timeout);
    return ERR_OK;
}

struct bytes capture_output(const struct captured_process *capture, size_t max)
{
    const size_t kept = min_u64(capture->len, max);
    return bytes_of(capture->tail + capture->len - kept, kept);
}
