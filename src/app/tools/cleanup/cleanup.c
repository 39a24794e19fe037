/* Stops the services of nodes that will not run again, and removes directories. */
#include "cleanup/cleanup.h"

#include "mem/mem.h"
#include "shim/shim.h"
#include "shim/spawner.h"

#include <ftw.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/pidfd.h>
#include <unistd.h>

enum {
    SWEEP_POLL_MS = 10,
    SWEEP_GRACE_S = 3,     /* time for services to stop before they are killed */
    SWEEP_PATIENCE_S = 10, /* timeout for all other waits */
    SWEEP_DEPTH = 16
};

struct swept {
    const char *title;
    struct process_lock lock;   /* lock on the node's data directory */
    struct spawner spawner;     /* cleans up after killed shims */
    struct shim_manager *shims; /* NULL if not opened or already closed */
};

enum err sweep_lock(struct process_lock *lock, const char *dir, const char *name,
                    struct err_note *note)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    const clk_ns until = loop_clock() + CLK_S(SWEEP_PATIENCE_S);
    enum err err = process_lock_take(lock, path, note);
    while (err == ERR_IN_USE && loop_clock() < until) {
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

/* Locks the node's data directory and connects to its shims. If the lock cannot be taken, the shims
 * belong to a running server and are not touched. */
static void open_swept(struct swept *swept, struct loop *loop, const char *dir, const char *title)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    (void)snprintf(path, sizeof(path), "%s/shims", dir);
    const struct shim_manager_cfg cfg = {.loop = loop,
                                         .dir = path,
                                         .spawner = &swept->spawner,
                                         .on_change = on_swept_change,
                                         .on_warning = on_swept_warning,
                                         .self = swept};
    *swept = (struct swept){.title = title, .lock = {-1}};
    spawner_init(&swept->spawner, NULL);
    if (sweep_lock(&swept->lock, dir, "flotilla.pid", &note) != ERR_OK ||
        shims_open(&cfg, &swept->shims, &note) != ERR_OK) {
        (void)fprintf(stderr, "%s: some services may still be running: %s\n", title, note.text);
    }
}

static void end_shims_process(uint32_t pid, int signal)
{
    struct pollfd end = {.fd = pidfd_open((pid_t)pid, 0), .events = POLLIN};
    if (end.fd >= 0) {
        /* Only root may signal shims that run as root. If the signal fails, such a shim still exits
         * after shim_remove. */
        if (pidfd_send_signal(end.fd, signal, NULL, 0) == 0) {
            (void)poll(&end, 1, SWEEP_PATIENCE_S * 1000);
        }
        (void)close(end.fd);
    }
}

/* Advances the shutdown of one shim: frees it if it has ended, or kills it if it is still stopping
 * and `is_late` is set. A killed shim is later reported as SHIM_LOST. */
static void sweep_shim(struct shim *shim, bool is_late, const char *title)
{
    const struct shim_status *status = shim_status(shim);
    if (status->state >= SHIM_ENDED) {
        if (status->state != SHIM_LOST) {
            end_shims_process(status->shim_pid, SIGTERM);
        }
        shim_remove(shim);
    } else if (is_late && status->state == SHIM_STOPPING && shim_owner(shim) == NULL) {
        const struct bytes name = shim_name(shim);
        shim_set_owner(shim, shim); /* marks the shim, so that it is killed only once */
        (void)fprintf(stderr, "%s: %.*s did not stop in time and was killed\n", title,
                      BYTES_PRINT(bytes_of(name.data, bytes_find(name, '.'))));
        end_shims_process(status->shim_pid, SIGKILL);
    }
}

/* Advances the shutdown of all shims of one node. Returns true if no shims were left. */
static bool sweep_shims(struct swept *swept, bool is_late)
{
    struct shim *shim = swept->shims != NULL ? shims_next(swept->shims, NULL) : NULL;
    const bool is_clean = shim == NULL;
    while (shim != NULL) {
        struct shim *next = shims_next(swept->shims, shim);
        shim_stop(shim);
        sweep_shim(shim, is_late, swept->title);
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

void sweep_services(const char *title, const char *const *dirs, uint32_t count)
{
    const struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    if (loop_new(&cfg, &loop, &note) != ERR_OK) {
        (void)fprintf(stderr, "%s: some services may still be running: %s\n", title, note.text);
        return;
    }
    struct swept *nodes = mem_alloc_array(count, sizeof(*nodes));
    process_lift_files(); /* each shim needs a file descriptor */
    for (uint32_t i = 0; i < count; i++) {
        open_swept(&nodes[i], loop, dirs[i], title);
    }
    const clk_ns late = loop_clock() + CLK_S(SWEEP_GRACE_S);
    bool is_clean = false;
    while (!is_clean && loop_clock() < late + CLK_S(SWEEP_PATIENCE_S)) {
        loop_turn(loop, CLK_MS(SWEEP_POLL_MS));
        is_clean = true;
        for (uint32_t i = 0; i < count; i++) {
            is_clean = sweep_shims(&nodes[i], loop_clock() > late) && is_clean;
        }
    }
    if (!is_clean) {
        (void)fprintf(stderr,
                      "%s: some services may still be running: their shims are not responding\n",
                      title);
    }
    for (uint32_t i = 0; i < count; i++) {
        close_swept(&nodes[i], loop);
    }
    mem_free(nodes);
    loop_free(loop);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    (void)st;
    (void)type;
    (void)ftw;
    return remove(path);
}

void sweep_directory(const char *path)
{
    (void)nftw(path, remove_one, SWEEP_DEPTH, FTW_DEPTH | FTW_PHYS);
}
