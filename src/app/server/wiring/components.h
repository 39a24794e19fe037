/* Starts and stops the components of all subsystems in the order of their tables (see
 * subsystem/subsystem.h). The functions are called on the main thread and block. */
#ifndef WIRING_COMPONENTS_H
#define WIRING_COMPONENTS_H

#include "config/config.h"

struct components;

struct components_cfg {
    const struct server_plan *plan; /* copied; its strings are borrowed until the server stops */
    int access_log_fd;       /* borrowed until the server stops; -1 if there is no access log */
    struct journal *journal; /* not yet started; borrowed until the server stops */
    struct spawner *spawner; /* borrowed until components_let_go or components_stop */
    /* Called once, on the core thread, if the node stops because of a fatal error (see
     * node_on_fatal). */
    void (*on_fatal)(void *self, enum err why, const char *text);
    void *self;
};

/* Starts all components and opens the listeners last. If sockets were inherited from a previous
 * process (net_hand), first waits up to a few seconds for the node to catch up with that process's
 * state. On failure nothing is left running and `note` says why. */
ERR_CHECKED enum err components_start(const struct components_cfg *cfg,
                                      struct components **ret_parts, struct err_note *note);
/* Stops and frees all components. Set `failed` if the node stopped because of a fatal error; it
 * then hands nothing over to other nodes. */
void components_stop(struct components *components, bool failed);

/* Stops all components except the gateway and closes the data directory, so that another process
 * can take over. The gateway keeps serving its connections from the state that it has in memory. */
void components_let_go(struct components *components);
/* Waits until the last gateway client has disconnected or `patience` has passed, and then frees all
 * components. Call it after components_let_go, once another process serves the same addresses.
 * With `awaits_calls`, the calls between services that are in progress have no time limit. */
void components_retire(struct components *components, clk_ns patience, bool awaits_calls);

/* Reloads the cluster secret and the TLS certificates. An invalid or unreadable file changes
 * nothing. */
void components_reload(struct components *components);
/* Disconnects NATS clients gradually, and then calls `on_empty`, on any thread. */
void components_drain(struct components *components, void (*on_empty)(void *self), void *self);

#endif
