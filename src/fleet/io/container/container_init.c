/* Decides which program is process 1 of a container, and passes signals on to it.
 *
 * The kernel discards a signal for process 1 unless that process handles it or waits for it.
 * Sources: pid_namespaces(7), proc(5). */
#include "container/container_priv.h"

#include "file/file.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>

/* s6-overlay's /init, and the init programs of whole systems, run only as process 1. */
bool container_has_init(const struct container *container,
                        const struct container_start_options *run)
{
    const char *slash = strrchr(run->argv[0], '/');
    const char *name = slash != NULL ? slash + 1 : run->argv[0];
    return !container->spec->has_no_init && strcmp(name, "init") != 0 &&
           strcmp(name, "s6-init") != 0;
}

const char *container_read_proc_file(pid_t pid, const char *name, struct buf *to)
{
    char path[96];
    (void)snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, name);
    buf_clear(to);
    return file_read(path, to, NULL) == ERR_OK && buf_append(to, bytes_of("", 1)) == ERR_OK
               ? (const char *)to->data
               : "";
}

/* Returns the number of the system call in which the process sleeps, or -1. */
static long find_current_system_call(pid_t pid, struct buf *scratch)
{
    const char *text = container_read_proc_file(pid, "syscall", scratch);
    char *end = NULL;
    const long number = strtol(text, &end, 10);
    return end != text ? number : -1;
}

/* True if the signal would certainly end the process if that were not process 1. A process in
 * sigtimedwait(2) does not show the signals that it waits for as blocked. */
static bool would_end_by_default(pid_t pid, int signal)
{
    static const char *const MASKS[] = {"\nSigBlk:", "\nSigIgn:", "\nSigCgt:"};
    struct buf scratch;
    buf_init(&scratch, CONTAINER_PROC_FILE_MAX);
    const long call = find_current_system_call(pid, &scratch);
    const char *status = container_read_proc_file(pid, "status", &scratch);
    bool ends = call >= 0 && call != SYS_rt_sigtimedwait;
    for (size_t i = 0; i < COUNT_OF(MASKS) && ends; i++) {
        const char *mask = strstr(status, MASKS[i]);
        ends =
            mask != NULL && (strtoull(mask + strlen(MASKS[i]), NULL, 16) >> (signal - 1) & 1) == 0;
    }
    ends = ends && find_current_system_call(pid, &scratch) == call;
    buf_done(&scratch);
    return ends;
}

/* A program without a handler for SIGTERM would only be killed after the grace period. */
void container_signal(const struct container *container, const struct container_start_options *run,
                      pid_t init, int signal)
{
    if (container_has_init(container, run)) {
        (void)kill(init, signal);
    } else if (signal == SIGTERM && would_end_by_default(init, signal)) {
        (void)kill(init, SIGKILL);
    } else {
        (void)kill(run->signals_group ? -init : init, signal);
    }
}
