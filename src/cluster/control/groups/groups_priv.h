/* Declarations shared by the files of the group controller. All of them run on the controller
 * thread.
 *
 *   groups.c          schedules and runs the passes that compare rows with local replicas
 *   groups_follow.c   opens and closes replicas according to the rows
 *   groups_lead.c     tasks for the groups that this node leads
 *   groups_plan.c     tasks of the meta leader */
#ifndef GROUPS_GROUPS_PRIV_H
#define GROUPS_GROUPS_PRIV_H

#include "controller/controller.h"
#include "group/group_lead.h"
#include "group/group_plan.h"
#include "groups/groups.h"
#include "loop/loop.h"
#include "member/member.h"
#include "node/node_ext.h"

enum {
    GROUPS_STEPS_MAX = 32,     /* plan steps proposed at the same time */
    GROUPS_TRANSFERS_MAX = 16, /* concurrent leadership transfers */
    GROUPS_FOUNDING_MAX = 64,  /* groups to bootstrap that one read can confirm */
    GROUPS_BODY_MAX = 32 * 1024
};

struct groups_step {
    struct node_proposal proposal;
    struct groups *groups;
    bool busy;
};

struct groups_transfer {
    struct node_transfer transfer;
    bool busy;
};

/* The group controller: its schedule of passes, and its proposals and transfers in progress. */
struct groups {
    struct controller controller;

    /* State used by groups.c. */
    struct loop_timer timer;
    struct node_groups_ask ask;
    bool asking;
    bool stale;       /* a table has changed since the last pass */
    uint64_t version; /* node_groups_version at the last pass */
    clk_ns look_at;   /* time of the next pass if nothing changes */
    clk_ns pause;     /* backoff before the next pass if a mismatch remains */
    struct node_status status;

    /* State used by groups_follow.c. */
    struct node_reading confirm;
    bool confirming;
    /* index of the replicated state at the first linearizable read after startup; 0 before that
     * read */
    uint64_t told;
    struct node_proposal give_up;
    bool giving_up;
    uint32_t founding_count;
    raft_group_id founding[GROUPS_FOUNDING_MAX];

    /* State used by groups_lead.c. */
    struct node_proposal report;
    bool reporting;
    struct groups_transfer transfers[GROUPS_TRANSFERS_MAX];
    uint32_t report_count;
    struct group_observed reports[GROUP_REPORTS_MAX];

    /* State used by groups_plan.c. */
    struct groups_step steps[GROUPS_STEPS_MAX];
};

/* The state of one reconciliation pass over all groups. */
struct groups_look {
    struct node_reading reading;
    struct groups *groups;
    const struct node_snapshot *snapshot;
    bool fresh; /* the local tables are not much older than the leader's */
    bool again; /* a mismatch was found, so another pass is needed soon */
    uint32_t peer_count;
    struct group_peer peers[MEMBER_COUNT_MAX];
};

/* Returns the principal and deadline for this controller's reads and proposals (groups.c). */
struct node_call groups_call(const struct groups *groups);

/* Opens, bootstraps or closes the local replica of a group so that it matches `row`. `replica` is
 * NULL if this node has none (groups_follow.c). */
void groups_follow(struct groups_look *look, const struct group *row,
                   const struct node_group_status *replica);
/* Handles a local replica that has no row in the group table. `next` is the next unassigned group
 * ID, so a group with a lower ID has been deleted. */
void groups_follow_none(struct groups_look *look, raft_group_id next,
                        const struct node_group_status *replica);
/* Finishes a pass after groups_follow was called for every row: starts the linearizable read that
 * must precede bootstrapping. */
void groups_follow_end(struct groups_look *look);
void groups_follow_stop(struct groups *groups);

/* Performs the leader's tasks for a group whose local replica is the leader (groups_lead.c). */
void groups_lead(struct groups_look *look, const struct group *row,
                 const struct node_group_status *replica);
/* Handles a local replica that has lost log entries: reports the loss if no other replica can have
 * them. */
void groups_lead_none(struct groups_look *look, const struct group *row);
void groups_lead_end(struct groups_look *look);
void groups_lead_stop(struct groups *groups);

/* On the meta leader, proposes the changes that the group table needs (groups_plan.c). */
void groups_plan(struct groups_look *look);
void groups_plan_stop(struct groups *groups);

#endif
