/* Declarations shared by the files of the member controller. All of them run on the controller
 * thread.
 *
 *   members.c          this node's record; the timer; detects lost and returning members
 *   api_addresses.c    the URLs of the members' APIs; a controller of its own
 *   members_plan.c     leader: makes the Raft configuration follow the table; writes reports
 *   members_checks.c   leader: gives every health check an owner
 *   members_level.c    leader: raises the cluster's feature level
 *   members_clock.c    leader: records the offset between wall time and cluster time
 *   members_restore.c  leader: cleans up after restores
 *   members_gc.c       leader: deletes the rows that commands have left behind
 *   members_room.c     tracks nodes low on disk space, and whether to reject new data
 *   members_join.c     handles join requests from other nodes
 *   members_peers.c    gives the core thread the list of peers to connect to */
#ifndef MEMBERS_MEMBERS_PRIV_H
#define MEMBERS_MEMBERS_PRIV_H

#include "level/level.h"
#include "loop/loop.h"
#include "member/member.h"
#include "members/members.h"
#include "node/node_ext.h"
#include "restore/restore_run.h"

enum {
    MEMBERS_UNSEEN_AFTER_MS = NODE_SILENT_MS,
    MEMBERS_BACK_WITHIN_MS = 1000,
    MEMBERS_JUDGED_MAX = MEMBER_COUNT_MAX,
    MEMBERS_BODY_MAX = 8192,
    MEMBERS_JOINS_MAX = 16 /* concurrent join requests; further nodes must retry later */
};

/* An action on one member that a scan of the member table found necessary. */
struct judged {
    uint32_t node;
    uint64_t boot_count;
    enum member_state state; /* the state to propose for the member */
    bool reassign;           /* the member's checks need a new owner */
    /* if not 0: the member was removed too early; restore this desired role */
    enum member_wish stays;
    bool is_dead; /* the autopilot removes the member as dead */
};

/* A join request whose command has been proposed and has not completed yet. */
struct members_join {
    struct node_proposal proposal;
    struct members *members;
    uint64_t ticket;
    bool busy;
};

/* The member controller. Each of its proposals has a flag that is set while it is pending. */
struct members {
    struct node *node;
    struct node_edge *edge;
    struct loop *loop;
    const char *version;
    struct bytes meta;
    struct loop_timer timer;
    struct node_proposal put;
    bool putting;
    bool known; /* this node's record is in the member table */
    clk_ns put_at;
    clk_ns hurries_until; /* see members_hurry */
    /* feature level when the record was written; higher levels allow more fields */
    uint32_t put_level;
    struct node_proposal verdict;
    bool judging;
    struct judged judged; /* the action that is being proposed */
    clk_ns leads_since;   /* start of leadership without a process stall; 0 if not the leader */
    clk_ns ticked_at;
    uint32_t alive[MEMBERS_JUDGED_MAX];
    uint32_t alive_count;
    struct judged found[MEMBERS_JUDGED_MAX];
    uint32_t found_count;

    /* State used by members_plan.c. */
    struct node_status status; /* node status for the scan in progress */
    struct node_proposal report;
    bool reporting;
    clk_ns report_lag_at; /* earliest time to report the members' replication lag again */

    /* State used by members_level.c. */
    struct node_proposal raise;
    bool raising;
    struct node_proposal offset;
    bool records_offset;
    struct common_feature_level all_know;
    /* when this node first learned of a leader during its startup wait (node_is_young); 0 if it
     * knows no leader */
    clk_ns led_since;

    /* State used by members_restore.c. */
    struct node_proposal tidy;
    bool tidying;
    enum restore_chore chore;
    struct restore_care care;

    /* State used by members_gc.c. */
    struct node_proposal step;
    struct loop_timer step_pause;
    clk_ns step_at;
    bool stepping;

    /* State used by members_join.c. */
    struct node_frame_handler on_join;
    struct members_join joins[MEMBERS_JOINS_MAX];

    /* State used by members_peers.c. */
    struct node_watch watch;
    struct node_listener listener;
    bool peers_stale; /* the core thread does not have the latest peer list yet */

    /* State used by members_room.c. */
    enum node_lack told_lack;
    bool told_crowded;

    void (*on_stopped)(void *self);
    void *on_stopped_self;
};

/* Returns the principal and deadline for this controller's reads and proposals (members.c). */
struct node_call members_call(const struct members *members);
/* Shortens the controller's period for a moment, so that a joining node is added, and publishes its
 * client addresses, without delay. */
void members_hurry(struct members *members);
/* Call when a leader is known. During the node's first start it runs the next tick immediately, so
 * that a new cluster does not wait for the timer. */
void members_soon(struct members *members);

/* Compares the member table with the Raft configuration. Called on the leader every LOOK_EVERY
 * (members_plan.c). */
void members_plan_look(struct members *members, const struct node_snapshot *snapshot);

/* Defined in members_checks.c. */
/* Adds to `members->found` the nodes whose checks need a new owner. `members->alive` must already
 * be complete. */
void members_checks_look(struct members *members, struct table_txn *txn);
bool members_owns_checks(const struct members *members, struct table_txn *txn, uint32_t node);
/* Encodes the command that reassigns the checks of node `dead` to a live member. */
ERR_CHECKED enum err members_reassign_encode(const struct members *members, struct table_txn *txn,
                                             uint32_t dead, struct buf *to, uint16_t *ret_kind);

/* Checks whether the cluster's feature level can be raised; the leader then raises it. Called every
 * LOOK_EVERY (members_level.c). */
void members_level_tick(struct members *members);

/* On the leader, records the offset between wall time and cluster time (members_clock.c). */
void members_clock_tick(struct members *members);

/* Cleans up after restores. Called on the leader every LOOK_EVERY (members_restore.c). */
void members_restore_look(struct members *members, const struct node_snapshot *snapshot);

/* Starts deleting the rows that commands have left behind. Called on the leader every LOOK_EVERY
 * (members_gc.c). */
void members_tidy_look(struct members *members, const struct node_snapshot *snapshot);

/* Start and stop the handling of join requests (members_join.c). */
void members_join_start(struct members *members);
void members_join_stop(struct members *members);

/* Broadcasts whether this node is low on disk space, and collects the same from the other nodes.
 * Called every LOOK_EVERY (members_room.c). */
void members_room_tick(struct members *members);

/* Start and stop watching the member table for changes to the peer list (members_peers.c). */
void members_peers_start(struct members *members);
void members_peers_stop(struct members *members);
/* Sends the peer list to the core thread if the list has changed. */
void members_peers_tick(struct members *members);

#endif
