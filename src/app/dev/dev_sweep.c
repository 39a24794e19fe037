/* What is left when the nodes of a dev run have ended: their services, and a temporary directory.
 *
 * Shims outlive their node, and no signal tells them of the end of the run. So the run takes each
 * node's place, stops its shims as the node would, and forgets them. If the run is killed its nodes
 * die with it, and the janitor does that: a process that waits for nothing but the end of a pipe.
 * It shares the lock DIR/dev.pid, so that the next run on the same data begins when it is done. */
#include "dev/dev_priv.h"
#include "shim/shim.h"
#include "shim/spawner.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    SWEEP_POLL_MS = 10,
    SWEEP_GRACE_S = 3,     /* of services; then they are killed */
    SWEEP_PATIENCE_S = 10, /* with all else */
    SWEEP_DEPTH = 16
};

struct swept {
    struct process_lock lock; /* the node's */
    struct spawner spawner;   /* removes what a killed shim has left */
    struct shims *shims;      /* NULL: there are none, or they are closed */
};

/* Waits for a holder that is about to end. */
static enum err take_lock_soon(struct process_lock *lock, const char *dir, const char *name,
                               struct err_note *note)
{
    char path[DEV_PATH_MAX + 16];
    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    const clk_ns until = dev_now() + CLK_S(SWEEP_PATIENCE_S);
    enum err err = process_lock_take(lock, path, note);
    while (err == ERR_IN_USE && dev_now() < until) {
        (void)poll(NULL, 0, SWEEP_POLL_MS);
        err = process_lock_take(lock, path, note);
    }
    return err;
}

/* ---- shims ----------------------------------------------------------------------------------- */

static void on_swept_change(void *self, struct shim *shim)
{
    (void)self;
    (void)shim;
}

static void on_swept_warning(void *self)
{
    (void)self;
}

static void on_swept_closed(void *self)
{
    ((struct swept *)self)->shims = NULL;
}

/* Without the node's lock its shims are those of some other server. */
static void open_swept(struct swept *swept, struct loop *loop, const char *dir)
{
    char path[DEV_PATH_MAX + 8];
    struct err_note note = {{0}};
    (void)snprintf(path, sizeof(path), "%s/shims", dir);
    const struct shims_cfg cfg = {.loop = loop,
                                  .dir = path,
                                  .spawner = &swept->spawner,
                                  .on_change = on_swept_change,
                                  .on_warning = on_swept_warning,
                                  .self = swept};
    *swept = (struct swept){.lock = {-1}};
    spawner_init(&swept->spawner, NULL);
    if (take_lock_soon(&swept->lock, dir, "flotilla.pid", &note) != ERR_OK ||
        shims_open(&cfg, &swept->shims, &note) != ERR_OK) {
        (void)fprintf(stderr, "flotilla dev: services may be left: %s\n", note.text);
    }
}

static void end_shims_process(uint32_t pid, int signal)
{
    struct pollfd end = {.fd = pidfd_open((pid_t)pid, 0), .events = POLLIN};
    if (end.fd >= 0) {
        (void)pidfd_send_signal(end.fd, signal, NULL, 0);
        (void)poll(&end, 1, SWEEP_PATIENCE_S * 1000);
        (void)close(end.fd);
    }
}

/* One step towards its end, where it is freed. One that is killed comes back as lost. */
static void sweep_shim(struct shim *shim, bool is_late)
{
    const struct shim_status *status = shim_status(shim);
    if (status->state >= SHIM_ENDED) {
        if (status->state != SHIM_LOST) {
            end_shims_process(status->shim_pid, SIGTERM);
        }
        shim_forget(shim);
    } else if (is_late && status->state == SHIM_STOPPING && shim_owner(shim) == NULL) {
        const struct bytes name = shim_name(shim);
        shim_set_owner(shim, shim); /* once */
        (void)fprintf(stderr, "flotilla dev: %.*s does not stop: killed\n",
                      BYTES_PRINT(bytes_of(name.data, bytes_find(name, '.'))));
        end_shims_process(status->shim_pid, SIGKILL);
    }
}

/* True: there was none. */
static bool sweep_shims(struct swept *swept, bool is_late)
{
    struct shim *shim = swept->shims != NULL ? shims_next(swept->shims, NULL) : NULL;
    const bool is_clean = shim == NULL;
    while (shim != NULL) {
        struct shim *next = shims_next(swept->shims, shim);
        shim_stop(shim);
        sweep_shim(shim, is_late);
        shim = next;
    }
    return is_clean;
}

static void close_swept(struct swept *swept, struct loop *loop)
{
    if (swept->shims != NULL) {
        shims_close(swept->shims, on_swept_closed);
    }
    while (swept->shims != NULL) {
        loop_turn(loop, CLK_MS(SWEEP_POLL_MS));
    }
    spawner_done(&swept->spawner);
    process_lock_release(&swept->lock);
}

static void end_services(const struct dev *dev)
{
    const struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    struct swept nodes[DEV_NODES_MAX];
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    if (loop_new(&cfg, &loop, &note) != ERR_OK) {
        (void)fprintf(stderr, "flotilla dev: services may be left: %s\n", note.text);
        return;
    }
    process_lift_files(); /* one for each shim */
    for (uint32_t i = 0; i < dev->node_count; i++) {
        open_swept(&nodes[i], loop, dev->places[i].dir);
    }
    const clk_ns late = dev_now() + CLK_S(SWEEP_GRACE_S);
    bool is_clean = false;
    while (!is_clean && dev_now() < late + CLK_S(SWEEP_PATIENCE_S)) {
        loop_turn(loop, CLK_MS(SWEEP_POLL_MS));
        is_clean = true;
        for (uint32_t i = 0; i < dev->node_count; i++) {
            is_clean = sweep_shims(&nodes[i], dev_now() > late) && is_clean;
        }
    }
    if (!is_clean) {
        (void)fprintf(stderr, "flotilla dev: services may be left: their shims do not answer\n");
    }
    for (uint32_t i = 0; i < dev->node_count; i++) {
        close_swept(&nodes[i], loop);
    }
    loop_free(loop);
}

/* ---- the run's end --------------------------------------------------------------------------- */

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    (void)st;
    (void)type;
    (void)ftw;
    return remove(path);
}

static void remove_if_temporary(const struct dev *dev)
{
    if (dev->dir_is_temporary) {
        (void)nftw(dev->dir, remove_one, SWEEP_DEPTH, FTW_DEPTH | FTW_PHYS);
    }
}

/* In a session of its own: what ends the run's process group must not end it. */
static _Noreturn void be_janitor(const struct dev *dev, int lifeline)
{
    struct pollfd end = {.fd = lifeline, .events = POLLIN};
    (void)setsid();
    (void)prctl(PR_SET_NAME, "flotilla-sweep");
    while (poll(&end, 1, -1) < 0) {
        /* asked again */
    }
    end_services(dev);
    remove_if_temporary(dev);
    _exit(0);
}

enum err dev_sweep_arm(struct dev *dev, struct err_note *note)
{
    int ends[2] = {-1, -1};
    enum err err = take_lock_soon(&dev->lock, dev->dir, "dev.pid", note);
    if (err != ERR_OK) {
        return err;
    }
    const pid_t janitor = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (janitor == 0) {
        (void)close(ends[1]);
        be_janitor(dev, ends[0]);
    }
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
    end_services(dev);
    remove_if_temporary(dev);
    (void)kill(dev->janitor, SIGKILL);
    (void)waitpid(dev->janitor, NULL, 0);
    (void)close(dev->lifeline);
    process_lock_release(&dev->lock);
}
