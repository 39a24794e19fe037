/* Private declarations of the server's side of shims (a shim is the process that runs one service
 * instance). shim.c manages the shims' files and implements the public calls; shim_link.c manages
 * their sockets. */
#ifndef SHIM_CLIENT_PRIV_H
#define SHIM_CLIENT_PRIV_H

#include "process/stall.h"
#include "shim/spawner.h"
#include "shim/wire.h"

#include <sys/un.h>

enum {
    CLIENT_WARNING_MAX = 1024,
    CLIENT_FILE_MAX = SHIM_NAME_MAX + 8
};

/* Suffixes that are appended to a shim's name to form the names of its files. */
#define CLIENT_METADATA SHIM_METADATA_SUFFIX
#define CLIENT_SPOOL    ".spool"
#define CLIENT_LISTENER ".sock"

struct shim_connection;

/* All shims of one directory, as the server sees them. Used on one event loop. */
struct shim_manager {
    struct shim_manager_cfg cfg;
    char *path;
    int dir; /* descriptor of the shims' directory; -1 if it does not exist yet */
    struct list all;
    size_t links;
    struct shim_connection *spawner; /* connection to the spawner, used only to detect its exit */
    /* enum wire_missing_feature bits: features unavailable to the shims that this server started */
    uint32_t missing_features;
    struct loop_call call; /* deferred call that runs on_warning, or on_closed after shims_close */
    void (*on_closed)(void *self);
    char warning[CLIENT_WARNING_MAX];
};

struct pending_probe_command {
    struct wire_probe_message probe;
    char *command; /* the probe's command; NULL once the result has arrived */
    bool is_sent;  /* true if the probe was sent over the current connection */
};

/* The server's handle to one shim, owned by its struct shim_manager.
 *
 *   connected <-> reconnecting -> cleaning up (`cleanups` > 0) -> cleaned up
 *
 * A shim whose socket refuses a connection is dead. The spawner is then asked to clean up after it,
 * and the state becomes SHIM_LOST unless it was final already. */
struct shim {
    struct list in_all;
    struct shim_manager *shims;
    void *owner;
    char name[SHIM_NAME_MAX + 1];
    struct buf metadata;
    struct shim_status status;
    struct buf text; /* has the texts of `status` */
    bool is_found; /* true if an earlier server started the shim, possibly with other privileges */
    /* enum wire_missing_feature bits: features unavailable to the shim; used only if `is_found` */
    uint32_t missing_features;
    /* connection to the shim, or to the process that cleans up after it; NULL if none */
    struct shim_connection *link;
    uint32_t cleanups; /* number of cleanup attempts started; above 0 means that the shim is dead */
    bool is_cleaned_up;
    /* locked descriptor of the instance's $STATE_DIRECTORY if that is in /var/tmp; otherwise -1 */
    int state_lock;
    /* descriptors of a START or CLEANUP request that has not been sent to the spawner yet */
    struct wire_passed_fds request;
    struct wire_control_request control;
    bool is_control_dirty; /* true if `control` has changes that have not been sent to the shim */
    /* true if the status has a change that on_change has not reported yet */
    bool has_status_change;
    struct pending_probe_command probes[SHIM_PROBES];
    struct buf updated_variables; /* of the last shim_run_update */
    struct loop_timer timer;
    clk_ns pause; /* delay before the next retry */
    struct stall_counter stall;
};

/* Opens the shim's file that has the suffix `ending`. Returns the descriptor, or -1 on failure. */
int shim_open_file_with_suffix(const struct shim *shim, const char *ending, int flags);
void shim_socket_address(const struct shim *shim, struct sockaddr_un *ret_addr);

/* Schedule the shim's pending work (connecting, sending, calling on_change) on the event loop:
 * link_schedule_io in the current iteration, link_schedule_retry after a delay that grows with each
 * retry. */
void link_schedule_io(struct shim *shim);
void link_schedule_retry(struct shim *shim);
/* Connects to the shim's socket. Returns false and sets errno on failure. */
bool link_connect(struct shim *shim);
/* Closes the connection `*link` and sets `*link` to NULL. Does nothing if it is already NULL. */
void link_close(struct shim_connection **link);
/* Starts the spawner if it is not running, and watches for its exit. Errors: ERR_FULL, ERR_IO. */
ERR_CHECKED enum err link_connect_spawner(struct shim_manager *shims, struct err_note *note);
/* Schedules a call of on_warning. After shims_close, the deferred call instead frees `shims` and
 * calls on_closed, provided that no connection is left. */
void link_defer_manager_callback(struct shim_manager *shims);

/* Implemented in spawner.c. Call spawner_handle_exit when the spawner's socket has closed.
 * spawner_lost_root_warning returns a warning for the operator, or "". */
void spawner_handle_exit(struct spawner *spawner);
const char *spawner_lost_root_warning(const struct spawner *spawner);

#endif
