/* Renews the lease of a health check for an HTTP request, and retries while the check is new or its
 * owner changes. */
#include "check/check.h"
#include "web_registry/web_registry.h"

enum {
    RENEW_PAUSE_MS = 20,
    RENEW_PAUSES_MAX = 50
};

/* The time limits for one attempt and for all attempts. The second is longer than it takes to
 * reassign a dead owner's checks. */
#define RENEW_ATTEMPT  CLK_S(1)
#define RENEW_DEADLINE CLK_S(10)

static struct web *web_of_renew(const struct web_renew *renew)
{
    return renew->op.frontend->web;
}

static void send_renewal(struct web_renew *renew);

static void on_retry_timer(struct loop_timer *timer)
{
    send_renewal(CONTAINER_OF(timer, struct web_renew, timer));
}

static void end_renewal(struct web_renew *renew, enum err err)
{
    web_op_end(&renew->op);
    /* health status is always AP */
    web_set_consistency_header(renew->op.frontend, renew->op.request, REGISTRY_AP);
    renew->done(renew, err);
}

static void retry_renewal_after_catch_up(struct node_reading *reading, enum err err,
                                         const struct node_snapshot *snapshot)
{
    (void)snapshot;
    struct web_renew *renew = CONTAINER_OF(reading, struct web_renew, reading);
    if (err != ERR_OK) {
        end_renewal(renew, err);
        return;
    }
    /* Retry from a timer, because the renewal may start a read of its own. */
    renew->caught_up = true;
    renew->step = WEB_RENEW_PAUSED;
    struct web *web = web_of_renew(renew);
    loop_timer_set(web->loop, &renew->timer, loop_now(web->loop), on_retry_timer);
}

static void catch_up_with_leader(struct web_renew *renew)
{
    struct web *web = web_of_renew(renew);
    renew->step = WEB_RENEW_READING;
    renew->reading.done = retry_renewal_after_catch_up;
    enum err err = node_read(web->edge, &renew->call, NODE_CONSISTENT, &renew->reading);
    if (err != ERR_OK) {
        end_renewal(renew, err);
    }
}

static void on_renewed(struct node_lease_update *update, enum err err)
{
    struct web_renew *renew = CONTAINER_OF(update, struct web_renew, update);
    struct web *web = web_of_renew(renew);
    if (err == ERR_NOT_FOUND && !renew->caught_up && !node_is_cut_off(web->node)) {
        catch_up_with_leader(renew);
    } else if (err == ERR_TIMEOUT && loop_now(web->loop) < renew->deadline) {
        send_renewal(renew); /* the owner may have died; a repeated renewal is harmless */
    } else if (err == ERR_FULL && renew->pauses < RENEW_PAUSES_MAX) {
        renew->pauses++;
        renew->step = WEB_RENEW_PAUSED;
        loop_timer_after(web->loop, &renew->timer, CLK_MS(RENEW_PAUSE_MS), on_retry_timer);
    } else {
        end_renewal(renew, err);
    }
}

static void send_renewal(struct web_renew *renew)
{
    renew->step = WEB_RENEW_SENT;
    renew->update.done = on_renewed;
    struct web *web = web_of_renew(renew);
    struct node_call call = renew->call;
    call.deadline = loop_now(web->loop) + RENEW_ATTEMPT;
    enum err err = node_lease_renew(web->edge, &call, &renew->lease, &renew->update);
    if (err != ERR_OK) {
        end_renewal(renew, err);
    }
}

static void cancel_renewal(struct web_op *op)
{
    struct web_renew *renew = CONTAINER_OF(op, struct web_renew, op);
    struct web *web = op->frontend->web;
    switch (renew->step) {
    case WEB_RENEW_SENT:
        node_lease_cancel(web->edge, &renew->update);
        break;
    case WEB_RENEW_READING:
        node_read_cancel(web->edge, &renew->reading);
        break;
    case WEB_RENEW_PAUSED:
        loop_timer_cancel(web->loop, &renew->timer);
        break;
    default:
        CHECK(false);
    }
}

void web_renew_start(struct web_renew *renew)
{
    CHECK(renew->done != NULL);
    renew->op.cancel = cancel_renewal;
    web_op_begin(&renew->op);
    renew->call = web_call(renew->op.request);
    renew->deadline = loop_now(renew->op.frontend->web->loop) + RENEW_DEADLINE;
    send_renewal(renew);
}
