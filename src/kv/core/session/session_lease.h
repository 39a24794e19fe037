/* Tracks session leases, to detect when a session has had no heartbeat for its whole timeout.
 *
 * Each edge thread has a lease set for its own clients, and the controller thread has one for
 * orphaned sessions. The caller passes in the time, and this module proposes no commands.
 *
 * Invariant: a lease is due one full timeout after it was last put or touched, never earlier.
 * Touching a lease costs one lookup, because the queue is reordered only when a lease reaches its
 * front. */
#ifndef SESSION_SESSION_LEASE_H
#define SESSION_SESSION_LEASE_H

#include "clk/clk.h"
#include "heap/heap.h"
#include "map/map.h"
#include "session/session.h"

/* A set of session leases. One thread owns it. */
struct session_leases {
    struct map by_id;
    struct heap queue;
    uint64_t in_table; /* number of sessions in the table at the last session_leases_adopt */
};

void session_leases_init(struct session_leases *leases);
void session_leases_done(struct session_leases *leases);

/* Starts the session's lease, or replaces it after a change of epoch or timeout. The lease runs for
 * a full timeout from `now`. */
void session_lease_put(struct session_leases *leases, const struct session *session, clk_ns now);
/* Renews a session's lease after contact with its client. Returns false if the session has no lease
 * in this set. */
bool session_lease_touch(struct session_leases *leases, uint64_t id, clk_ns now);
/* Gives every lease a full timeout from `now`. Use it after a period in which no heartbeats could
 * be received. */
void session_leases_renew(struct session_leases *leases, clk_ns now);
/* Drops a session's lease. Does nothing if the session has no lease. */
void session_lease_forget(struct session_leases *leases, uint64_t id);
/* True if the session has a lease with this epoch or a later one. */
bool session_lease_has(const struct session_leases *leases, uint64_t id, uint64_t epoch);

/* A session whose lease has expired, with the arguments for tree_end_session_encode. */
struct session_due {
    uint64_t id;
    uint64_t epoch;
};

/* Gets the next expired lease, or returns false if there is none. Because the command that ends the
 * session may get lost, the lease is returned again after `again`, unless it is touched or dropped
 * first. */
bool session_lease_due(struct session_leases *leases, clk_ns now, clk_ns again,
                       struct session_due *ret_due);
/* True if session_lease_due has returned this lease since it was put, even if it was touched
 * afterwards. */
bool session_lease_was_due(const struct session_leases *leases, uint64_t id);
/* Returns the earliest time at which a lease can expire, or CLK_NEVER if there are no leases. */
clk_ns session_lease_next(struct session_leases *leases);

/* ---- orphaned sessions ----------------------------------------------------------------------- */

/* The information that session_leases_adopt needs to decide which sessions are orphaned. */
struct session_care {
    uint32_t self;
    bool leads; /* the leader also adopts the sessions of unreachable nodes */
    /* Returns whether a frontend of this node tracks the session. If not, the session dates from
     * before a restart, or its command was applied after the frontend had stopped waiting for
     * it. */
    bool (*is_held)(void *context, uint64_t session);
    /* true for unreachable nodes and for former members */
    bool (*is_away)(void *context, uint32_t node);
    void *context; /* passed to both callbacks */
};

/* Synchronizes the leases of orphaned sessions with the session table. Each session that nothing
 * else tracks gets a lease with a full timeout from `now`, and at least 2 s if its node is
 * unreachable. A lease is dropped if its session has ended or moved, or if its node is back.
 *
 * Scans all sessions, which takes 2.5 ms for 10,000. Scanning only the changed sessions would miss
 * a session that its frontend releases later. Can fail with ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err session_leases_adopt(struct session_leases *leases, struct table_txn *txn,
                                          const struct session_care *care, clk_ns now);

#endif
