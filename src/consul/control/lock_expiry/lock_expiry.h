/* Tracks the leases of Consul sessions, and ends the sessions whose lease expires or whose checks
 * or node fail.
 *
 * This is a controller. lock.h owns the session rows, and sessions.h runs the leases. As soon as
 * sessions exist, the leader of the meta group proposes a command that makes it the *lease
 * manager*: the node that holds all leases. A new lease manager gives each session a full lease of
 * twice its TTL, so no session ends only because the previous lease manager died.
 *
 *   edge thread --LANES_LOCK_RENEW: number--> the lease manager, which restarts the lease
 *               <--LANES_LOCK_RENEWED: epoch--
 *
 * Invariant: a renewal is successful only if a consistent read, started after the lease manager's
 * response, shows the session and a lease manager with the same epoch. Any later lease manager
 * starts its leases after that read, and proposals of an earlier lease manager are rejected. So
 * after each successful renewal a session lives for at least its TTL, measured on the renewing
 * client's clock, regardless of which node is the leader or believes that it is. */
#ifndef LOCK_EXPIRY_LOCK_EXPIRY_H
#define LOCK_EXPIRY_LOCK_EXPIRY_H

#include "lanes/lanes.h"
#include "loop/loop.h"
#include "node/node.h"
#include "request_table/request_table.h"

struct session_expiry_controller;

/* Starts the controller. It runs on the controller thread. */
ERR_CHECKED enum err lock_expiry_start(struct node *node,
                                       struct session_expiry_controller **ret_locks);
/* Stops the controller. `on_stopped` is called on the controller thread; by then `locks` is
 * freed. */
void lock_expiry_stop(struct session_expiry_controller *locks, void (*on_stopped)(void *self),
                      void *self);

/* ---- renewing sessions from an edge thread --------------------------------------------------- */

/* The session renewals in progress on one edge thread. The frontend embeds one such struct per edge
 * thread. All fields are private. */
struct pending_session_renewals {
    struct node_edge *edge;
    struct lanes_handler handler;
    struct request_table waiting;
};

/* Initializes `renewals`. No cleanup is needed once all renewals have finished. */
void lock_expiry_renewals_init(struct pending_session_renewals *renewals, struct node_edge *edge);

struct session_renewal_request {
    /* Called when the renewal finishes, never before lock_expiry_renew_session has returned.
     * `epoch` is the epoch of the lease manager that responded, or 0 if no lease manager responded,
     * in which case a short delay has already passed. `is_ending` is true if the lease manager has
     * already proposed to end the session. */
    void (*done)(struct session_renewal_request *renewal, uint64_t epoch, bool is_ending);
    /* The remaining fields are private. */
    struct pending_session_renewals *renewals;
    struct pending_request request;
    struct loop_timer timer;
};

/* Requests a renewal of the lease of session `number`. `manager` is the node that holds the leases
 * according to the table, and may be 0. */
void lock_expiry_renew_session(struct pending_session_renewals *renewals, uint32_t manager,
                               uint64_t number, struct session_renewal_request *renewal);
/* Cancels a renewal whose done() has not been called yet. done() will not be called. */
void lock_expiry_renew_cancel(struct session_renewal_request *renewal);

#endif
