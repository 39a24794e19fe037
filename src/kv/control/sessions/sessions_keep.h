/* Tracks session leases, and proposes the end of each session whose lease expires.
 *
 * It runs on an edge's thread. Each frontend uses it for the sessions of its clients, and the
 * session controller uses it for orphaned sessions. The leases themselves are in the core session
 * module; this file adds the timer and the proposals. The leases use loop_suspicion_now.
 *
 * The session table is authoritative, so the owner of a tracker must pass the table's changes to
 * sessions_keep_changed. */
#ifndef SESSIONS_SESSIONS_KEEP_H
#define SESSIONS_SESSIONS_KEEP_H

#include "loop/loop.h"
#include "node/node.h"
#include "session/session_lease.h"

struct sessions_held;

/* A tracker of session leases, allocated by the caller. All members except `leases` and
 * `encode_end` are private. */
struct sessions_keep {
    struct session_leases leases;
    struct sessions_held *held; /* NULL in the tracker of orphaned sessions */
    struct node_edge *edge;
    struct loop_timer timer;
    clk_ns timer_at;
    uint32_t late;    /* consecutive times that the timer fired late and was set again */
    struct list ends; /* pending proposals to end a session */
    uint32_t end_count;
    struct buf command;
    /* Called before the end of a session is proposed. Returns false to keep the session alive. */
    bool (*on_due)(struct sessions_keep *keep, uint64_t session);
    /* Encodes the command that ends a session. The default is sessions_end_encode; replace it for
     * other kinds of sessions. The command is proposed again while its result is
     * TREE_UNFINISHED. */
    enum err (*encode_end)(const struct node *node, uint64_t session, uint64_t epoch,
                           struct buf *to, uint16_t *ret_kind);
};

/* Initializes a lease tracker. `held` is the node's set of sessions that frontends track; it is
 * borrowed. */
void sessions_keep_open(struct sessions_keep *keep, struct node_edge *edge,
                        struct sessions_held *held,
                        bool (*on_due)(struct sessions_keep *keep, uint64_t session));
void sessions_keep_close(struct sessions_keep *keep);
/* Starts or restarts the session's lease, with a full timeout from now. */
void sessions_keep_put(struct sessions_keep *keep, const struct session *session);
void sessions_keep_heard(struct sessions_keep *keep, uint64_t session);
/* Call when a row of TABLE_SESSIONS has changed. Drops the lease if the session has ended, or has
 * moved since the lease was created. */
void sessions_keep_changed(struct sessions_keep *keep, const struct apply_change *change);
/* Updates the expiry timer. Call after changing `keep->leases` directly. */
void sessions_keep_arm(struct sessions_keep *keep);

/* Encodes the command that ends a session, using the newest command kind that the cluster allows.
 * Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err sessions_end_encode(const struct node *node, uint64_t session, uint64_t epoch,
                                         struct buf *to, uint16_t *ret_kind);

/* Creates the set of sessions that all frontends of a node track. The set may be used from any
 * thread. */
struct sessions_held *sessions_held_new(void);
void sessions_held_free(struct sessions_held *held);
bool sessions_held_has(struct sessions_held *held, uint64_t session);
/* Get and set the number of sessions in the whole cluster. The session controller recounts them
 * after changes, at most once a second, and sets the number. Frontends only read it. */
uint64_t sessions_held_everywhere(const struct sessions_held *held);
void sessions_held_tell_everywhere(struct sessions_held *held, uint64_t count);

#endif
