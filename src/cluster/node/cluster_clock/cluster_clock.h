/* A node's view of the cluster's clocks (clocks.h, ADR 0058): the time of each group, and the skew
 * of each machine. node_clock returns a node's instance. clk_now.h has the times that do not depend
 * on a group. */
#ifndef CLUSTER_CLOCK_CLUSTER_CLOCK_H
#define CLUSTER_CLOCK_CLUSTER_CLOCK_H

#include "clk/clk_now.h"
#include "disk/disk.h"
#include "loop/loop.h"
#include "raft/raft.h"

struct cluster_clock;
struct metrics_set;

/* ---- on the core thread, or while that thread is not running --------------------------------- */

/* The parts of the node that the clock uses once it is started. All pointers are borrowed. */
struct cluster_clock_env {
    struct engine *engine;
    struct peers *peers;
    struct jobs *jobs;
    struct store *store;
    const bool *stopping; /* the exchange with peers ends when this flag is set */
    /* Sets votes[id] for each voter. All entries are false before the call. */
    void (*mark_voters)(void *self, bool votes[RAFT_NODE_ID_MAX + 1]);
    /* Returns the time of the group's last applied entry, or 0 if there is none. */
    clk_ms (*applied_time)(void *self, raft_group_id group);
    /* Called when the result of cluster_clock_is_usable has changed. */
    void (*usable_changed)(void *self);
    void *self;
};

/* Resumes the clocks of the node `id` from the `clock` file on `disk`. Call it before the engine is
 * opened. Free the result with mem_free, after cluster_clock_close, when no thread reads it. */
struct cluster_clock *cluster_clock_open(raft_node_id id, struct loop *loop, struct disk *disk,
                                         struct metrics_set *metrics);
/* Starts exchanging clock readings with the peers. `env` is copied. */
void cluster_clock_start(struct cluster_clock *self, const struct cluster_clock_env *env);
/* Saves the clocks if they were started. Accepts NULL. */
void cluster_clock_close(struct cluster_clock *self);
void cluster_clock_peer_up(struct cluster_clock *self, raft_node_id peer, uint32_t level);
void cluster_clock_peer_down(struct cluster_clock *self, raft_node_id peer);
/* Handles a received PEERS_FRAME_CLOCK. Returns ERR_BAD_INPUT if it is malformed. */
ERR_CHECKED enum err cluster_clock_frame(struct cluster_clock *self, raft_node_id from,
                                         struct bytes body);
/* Returns the cluster time for the engine's log entries, or 0 while the clock is not usable. */
clk_ms cluster_clock_entry_ms(struct cluster_clock *self);
/* Returns how far the group's time is ahead of cluster time, after raising that lead if `last_ms`,
 * the time of the group's last entry, requires it. */
clk_ms cluster_clock_update_group_offset(struct cluster_clock *self, raft_group_id group,
                                         clk_ms last_ms);
void cluster_clock_group_closed(struct cluster_clock *self, raft_group_id group);

/* ---- on any thread --------------------------------------------------------------------------- */

/* Returns false for a moment after a reboot, until other nodes have confirmed cluster time. Nothing
 * may be deleted because of its age during that time. */
bool cluster_clock_is_usable(struct cluster_clock *self);
/* Returns the timestamp that a log entry of the group would get now. */
clk_ms cluster_clock_now_ms(struct cluster_clock *self, raft_group_id group);
/* Returns the offset to add to a time stored in the group to convert it to wall clock time. */
int64_t cluster_clock_group_to_wall_ms(struct cluster_clock *self, raft_group_id group);

struct node_skew {
    bool is_known; /* false if the node is not connected, or its version does not exchange clocks */
    bool is_reported; /* the skew has been large for long enough to warn about it */
    int64_t ms;       /* the machine's wall clock minus the majority's */
    clk_ms since_ms;  /* wall clock time at which the skew became large */
};

/* Returns the clock skew of the node `id`, which is this node or a peer. */
struct node_skew cluster_clock_skew(struct cluster_clock *self, raft_node_id id);

#endif
