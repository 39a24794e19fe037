/* On the leader, deletes the rows that commands have left behind, one step at a time (see gc.h).
 * Each step is followed by a pause as long as the step took, so that other writes get at least half
 * of the time, even on a busy machine. */
#include "members/members_priv.h"

#include "gc/gc.h"

static void on_gc_step_done(struct node_proposal *proposal, enum err err,
                            const struct node_result *result);

static void propose_gc_step(struct members *members)
{
    struct node_call call = members_call(members);
    struct buf body;
    buf_init(&body, MEMBERS_BODY_MAX);
    members->step_at = loop_now(members->loop);
    members->step.done = on_gc_step_done;
    members->stepping =
        gc_step_encode(GC_ROWS, &body) == ERR_OK &&
        node_propose(members->edge, &call, GC_CMD_STEP, buf_bytes(&body), &members->step) == ERR_OK;
    buf_done(&body);
}

static void on_gc_pause_over(struct loop_timer *timer)
{
    struct members *members = CONTAINER_OF(timer, struct members, step_pause);
    if (node_is_leader(members->node)) {
        propose_gc_step(members);
    }
}

/* Schedules the next cleanup step if there is more to do. After a failure, the next periodic scan
 * finds the remaining work. */
static void on_gc_step_done(struct node_proposal *proposal, enum err err,
                            const struct node_result *result)
{
    struct members *members = CONTAINER_OF(proposal, struct members, step);
    members->stepping = false;
    if (err == ERR_OK && !result->duplicate && result->verdict.value > 0) {
        clk_ns now = loop_now(members->loop);
        loop_timer_set(members->loop, &members->step_pause, now + (now - members->step_at),
                       on_gc_pause_over);
    }
}

void members_tidy_look(struct members *members, const struct node_snapshot *snapshot)
{
    bool wanted = false;
    bool busy = members->stepping || loop_timer_is_set(&members->step_pause);
    if (!busy &&
        gc_is_wanted(node_config(members->node)->machine, snapshot->txn, &wanted) == ERR_OK &&
        wanted) {
        propose_gc_step(members);
    }
}
