/* Runs long work in slices, spread over iterations of the event loop. */
#include "web/web_slice.h"

#include "check/check.h"

enum {
    LONG_MAX = 512 /* concurrent slices; each may hold a few hundred kilobytes of a response */
};

/* True if this event loop iteration has time left for sliced work. */
static bool has_time_budget(struct web *web)
{
    clk_ns now = loop_clock();
    if (web->turn != loop_now(web->loop)) {
        web->turn = loop_now(web->loop);
        web->turn_until = now + web->config.turn_time;
    }
    return now < web->turn_until;
}

static enum err run_slice_until_time_is_up(struct web_slice *slice,
                                           const struct node_snapshot *snapshot)
{
    enum err err = ERR_INCOMPLETE;
    do {
        err = slice->part(slice, snapshot);
    } while (err == ERR_INCOMPLETE && list_linked(&slice->link) && has_time_budget(slice->web));
    return err;
}

static void run_ready_slices(struct loop_timer *timer);

/* Schedules more work if any slice is ready. A timer that is set from a timer callback fires in the
 * next event loop iteration. */
static void schedule_slices(struct web *web)
{
    if (!list_empty(&web->slices) && !loop_timer_is_set(&web->next_slice)) {
        loop_timer_set(web->loop, &web->next_slice, loop_now(web->loop), run_ready_slices);
    }
}

static void finish_slice(struct web_slice *slice, enum err err)
{
    struct web *web = slice->web;
    struct node_held *held = slice->held;
    slice->held = NULL;
    web->long_count--;
    list_remove(&slice->link);
    loop_timer_cancel(web->loop, &slice->limit);
    slice->done(slice, err, node_held_snapshot(held));
    node_unhold(web->edge, held);
}

/* Ends a slice that has held its snapshot for too long. This also applies while it is paused for a
 * slow client. */
static void on_snapshot_hold_timeout(struct loop_timer *timer)
{
    finish_slice(CONTAINER_OF(timer, struct web_slice, limit), ERR_TIMEOUT);
}

static void run_ready_slices(struct loop_timer *timer)
{
    struct web *web = CONTAINER_OF(timer, struct web, next_slice);
    bool more = true;
    while (more && !list_empty(&web->slices)) { /* slices may have been cancelled meanwhile */
        struct web_slice *slice = CONTAINER_OF(web->slices.next, struct web_slice, link);
        enum err err = run_slice_until_time_is_up(slice, node_held_snapshot(slice->held));
        if (err != ERR_INCOMPLETE) {
            finish_slice(slice, err);
        } else if (list_linked(&slice->link)) {
            list_remove(&slice->link); /* move to the back, so that the other slices run first */
            list_push_back(&web->slices, &slice->link);
        }
        more = has_time_budget(web);
    }
    schedule_slices(web);
}

enum err web_slice_start(struct web *web, struct web_slice *slice,
                         const struct node_snapshot *snapshot)
{
    CHECK(slice->part != NULL && slice->done != NULL && slice->held == NULL);
    if (web->closing) {
        return ERR_STOPPING;
    }
    slice->web = web;
    list_push_back(&web->slices, &slice->link);
    enum err err = run_slice_until_time_is_up(slice, snapshot);
    if (err == ERR_INCOMPLETE) {
        err = web->long_count == LONG_MAX ? ERR_FULL : node_hold(web->edge, snapshot, &slice->held);
        if (err == ERR_OK) {
            err = ERR_INCOMPLETE;
        }
    }
    if (err == ERR_INCOMPLETE) {
        web->long_count++;
        loop_timer_after(web->loop, &slice->limit, web->config.held_max, on_snapshot_hold_timeout);
        schedule_slices(web);
    } else {
        list_remove(&slice->link);
    }
    return err;
}

void web_slice_rest(struct web_slice *slice)
{
    list_remove(&slice->link);
}

void web_slice_resume(struct web_slice *slice)
{
    CHECK(slice->held != NULL && !list_linked(&slice->link));
    list_push_back(&slice->web->slices, &slice->link);
    schedule_slices(slice->web);
}

void web_slice_cancel(struct web_slice *slice)
{
    if (slice->held != NULL) {
        list_remove(&slice->link);
        loop_timer_cancel(slice->web->loop, &slice->limit);
        slice->web->long_count--;
        node_unhold(slice->web->edge, slice->held);
        slice->held = NULL;
    }
}
