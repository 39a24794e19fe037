/* Stops the services of nodes that will not run again. */
#include "cleanup/cleanup.h"

#include "mem/mem.h"
#include "shim/shim.h"
#include "shim/spawner.h"

#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/pidfd.h>
#include <unistd.h>

enum {
    CLEANUP_POLL_MS = 10,
    CLEANUP_GRACE_S = 3,    /* time for services to stop before they are killed */
    CLEANUP_TIMEOUT_S = 10, /* timeout for all other waits */
    CLEANUP_DEPTH = 16
};

struct node_cleanup {
    const char *title;
    struct process_lock lock;   /* lock on the node's data directory */
    struct spawner spawner;     /* cleans up after killed shims */
    struct shim_manager *shims; /* NULL if not opened or already closed */
};

enum err cleanup_lock_directory(struct process_lock *lock, const char *dir, const char *name,
                                struct err_note *note)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    const clk_ns until = loop_clock() + CLK_S(CLEANUP_TIMEOUT_S);
    enum err err = process_lock_take(lock, path, note);
    while (err == ERR_IN_USE && loop_clock() < until) {
        (void)poll(NULL, 0, CLEANUP_POLL_MS);
        err = process_lock_take(lock, path, note);
    }
    return err;
}

/* ---- shims ----------------------------------------------------------------------------------- */

static void ignore_shim_change(void *self, struct shim *shim)
{
    (void)self;
    (void)shim;
}

static void ignore_shim_warning(void *self)
{
    (void)self;
}

static void on_shims_closed(void *self)
{
    ((struct node_cleanup *)self)->shims = NULL;
}

/* Locks the node's data directory and connects to its shims. If the lock cannot be taken, the shims
 * belong to a running server and are not touched. */
static void lock_node_and_connect_shims(struct node_cleanup *cleanup, struct loop *loop,
                                        const char *dir, const char *title)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    (void)snprintf(path, sizeof(path), "%s/shims", dir);
    const struct shim_manager_cfg cfg = {.loop = loop,
                                         .dir = path,
                                         .spawner = &cleanup->spawner,
                                         .on_change = ignore_shim_change,
                                         .on_warning = ignore_shim_warning,
                                         .self = cleanup};
    *cleanup = (struct node_cleanup){.title = title, .lock = {-1}};
    spawner_init(&cleanup->spawner, NULL);
    if (cleanup_lock_directory(&cleanup->lock, dir, "flotilla.pid", &note) != ERR_OK ||
        shims_open(&cfg, &cleanup->shims, &note) != ERR_OK) {
        (void)fprintf(stderr, "%s: some services may still be running: %s\n", title, note.text);
    }
}

static void signal_shim_and_wait(uint32_t pid, int signal)
{
    struct pollfd end = {.fd = pidfd_open((pid_t)pid, 0), .events = POLLIN};
    if (end.fd >= 0) {
        /* Only root may signal shims that run as root. If the signal fails, such a shim still exits
         * after shim_remove. */
        if (pidfd_send_signal(end.fd, signal, NULL, 0) == 0) {
            (void)poll(&end, 1, CLEANUP_TIMEOUT_S * 1000);
        }
        (void)close(end.fd);
    }
}

/* Advances the shutdown of one shim: frees it if it has ended, or kills it if it is still stopping
 * and `is_late` is set. A killed shim is later reported as SHIM_LOST. */
static void advance_shim_shutdown(struct shim *shim, bool is_late, const char *title)
{
    const struct shim_status *status = shim_status(shim);
    if (status->state >= SHIM_ENDED) {
        if (status->state != SHIM_LOST) {
            signal_shim_and_wait(status->shim_pid, SIGTERM);
        }
        shim_remove(shim);
    } else if (is_late && status->state == SHIM_STOPPING && shim_user_data(shim) == NULL) {
        const struct bytes name = shim_name(shim);
        shim_set_user_data(shim, shim); /* marks the shim, so that it is killed only once */
        (void)fprintf(stderr, "%s: %.*s did not stop in time and was killed\n", title,
                      BYTES_PRINT(bytes_of(name.data, bytes_find(name, '.'))));
        signal_shim_and_wait(status->shim_pid, SIGKILL);
    }
}

/* Advances the shutdown of all shims of one node. Returns true if no shims were left. */
static bool advance_shutdown_of_all_shims(struct node_cleanup *cleanup, bool is_late)
{
    struct shim *shim = cleanup->shims != NULL ? shims_next(cleanup->shims, NULL) : NULL;
    const bool is_clean = shim == NULL;
    while (shim != NULL) {
        struct shim *next = shims_next(cleanup->shims, shim);
        shim_stop(shim);
        advance_shim_shutdown(shim, is_late, cleanup->title);
        shim = next;
    }
    return is_clean;
}

static void end_node_cleanup(struct node_cleanup *cleanup, struct loop *loop)
{
    if (cleanup->shims != NULL) {
        shims_close(cleanup->shims, on_shims_closed);
    }
    while (cleanup->shims != NULL) {
        loop_turn(loop, CLK_MS(CLEANUP_POLL_MS));
    }
    spawner_done(&cleanup->spawner);
    process_lock_release(&cleanup->lock);
}

void cleanup_stop_services(const char *title, const char *const *dirs, uint32_t count)
{
    const struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    if (loop_new(&cfg, &loop, &note) != ERR_OK) {
        (void)fprintf(stderr, "%s: some services may still be running: %s\n", title, note.text);
        return;
    }
    struct node_cleanup *nodes = mem_alloc_array(count, sizeof(*nodes));
    process_lift_files(); /* each shim needs a file descriptor */
    for (uint32_t i = 0; i < count; i++) {
        lock_node_and_connect_shims(&nodes[i], loop, dirs[i], title);
    }
    const clk_ns late = loop_clock() + CLK_S(CLEANUP_GRACE_S);
    bool is_clean = false;
    while (!is_clean && loop_clock() < late + CLK_S(CLEANUP_TIMEOUT_S)) {
        loop_turn(loop, CLK_MS(CLEANUP_POLL_MS));
        is_clean = true;
        for (uint32_t i = 0; i < count; i++) {
            is_clean = advance_shutdown_of_all_shims(&nodes[i], loop_clock() > late) && is_clean;
        }
    }
    if (!is_clean) {
        (void)fprintf(stderr,
                      "%s: some services may still be running: their shims are not responding\n",
                      title);
    }
    for (uint32_t i = 0; i < count; i++) {
        end_node_cleanup(&nodes[i], loop);
    }
    mem_free(nodes);
    loop_free(loop);
}
