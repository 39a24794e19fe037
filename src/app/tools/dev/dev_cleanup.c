/* Cleans up after the nodes of `flotilla dev` have exited: stops their services and removes a
 * temporary directory.
 *
 * Normally the main process does this with the cleanup module. If the main process is killed, its
 * nodes die with it and the "janitor" cleans up instead. The janitor is a process that only waits
 * for a pipe to close. It shares the lock DIR/dev.pid, so the next run on the same data starts only
 * after the cleanup. */
#include "cleanup/cleanup.h"
#include "dev/dev_priv.h"
#include "file_tree/file_tree.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static void stop_all_services(const struct dev *dev)
{
    const char *dirs[DEV_NODES_MAX] = {NULL};
    for (uint32_t i = 0; i < dev->node_count; i++) {
        dirs[i] = dev->places[i].dir;
    }
    cleanup_stop_services("flotilla dev", dirs, dev->node_count);
}

static void remove_if_temporary(const struct dev *dev)
{
    struct err_note note = {{0}};
    if (dev->dir_is_temporary && file_tree_remove(dev->dir, &note) != ERR_OK) {
        (void)fprintf(stderr, "flotilla dev: %s\n", note.text);
    }
}

/* Waits until the pipe `lifeline` closes, cleans up and exits. Runs in its own session, so that
 * signals to the main process group do not kill it. */
static _Noreturn void run_janitor_process(const struct dev *dev, int lifeline)
{
    struct pollfd end = {.fd = lifeline, .events = POLLIN};
    (void)setsid();
    (void)prctl(PR_SET_NAME, "flotilla-sweep");
    while (poll(&end, 1, -1) < 0) {
        /* Retry after an interruption. */
    }
    stop_all_services(dev);
    remove_if_temporary(dev);
    _exit(0);
}

enum err dev_sweep_arm(struct dev *dev, struct err_note *note)
{
    int ends[2] = {-1, -1};
    TRY(cleanup_lock_directory(&dev->lock, dev->dir, "dev.pid", note));
    const pid_t janitor = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (janitor == 0) {
        (void)close(ends[1]);
        run_janitor_process(dev, ends[0]);
    }
    enum err err = ERR_OK;
    if (janitor < 0) {
        err = err_note_set(note, ERR_FULL, "cannot start a process: %s", strerrordesc_np(errno));
        (void)close(ends[1]);
        process_lock_release(&dev->lock);
    } else {
        dev->janitor = janitor;
        dev->lifeline = ends[1];
    }
    (void)close(ends[0]);
    return err;
}

void dev_sweep(struct dev *dev)
{
    if (dev->janitor == 0) { /* no node was started */
        remove_if_temporary(dev);
        return;
    }
    stop_all_services(dev);
    remove_if_temporary(dev);
    (void)kill(dev->janitor, SIGKILL);
    (void)waitpid(dev->janitor, NULL, 0);
    (void)close(dev->lifeline);
    process_lock_release(&dev->lock);
}
