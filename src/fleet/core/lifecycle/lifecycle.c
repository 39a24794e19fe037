/* Implements the lifecycle state machine of an instance, and the timing of its health probes. */
#include "lifecycle/lifecycle.h"

#define ASK_SOONEST CLK_MS(2)
/* minimum interval for command probes, each of which starts a process */
#define RUN_SOONEST CLK_MS(20)
/* drain timeout for an instance whose rows were deleted while the server was down */
#define DRAIN_UNKNOWN CLK_S(30)

enum {
    /* During startup, the probe interval is the elapsed time divided by this, which bounds the
     * delay in detecting readiness. */
    ASK_SHARE = 64,
    RUN_SHARE = 8
};

/* ---- the next step --------------------------------------------------------------------------- */

static struct lifecycle_step lifecycle_step_of(enum lifecycle_action action,
                                               enum fleet_instance_state state)
{
    return (struct lifecycle_step){.action = action, .state = state, .due = CLK_NEVER};
}

static struct lifecycle_step step_to_stop(const struct lifecycle *life, clk_ns now)
{
    const clk_ns drain = life->manifest != NULL ? life->manifest->stop.drain : DRAIN_UNKNOWN;
    const clk_ns until =
        clk_after(life->gone_at,
                  life->is_listed && drain < LIFECYCLE_UNLISTING ? LIFECYCLE_UNLISTING : drain);
    const bool may_serve = life->process == LIFECYCLE_RUNS || life->process == LIFECYCLE_FOUND;
    struct lifecycle_step step =
        lifecycle_step_of(life->is_stopped ? LIFECYCLE_WAIT : LIFECYCLE_STOP, FLEET_STOPPING);
    if (life->process == LIFECYCLE_NO_SHIM) {
        step.action = LIFECYCLE_END;
        step.cause =
            life->runs_once && life->was_begun && !life->is_claimed ? FLEET_LOST : FLEET_NOT_ENDED;
    } else if (!life->is_stopped && may_serve && now < until &&
               (life->is_listed || life->is_used)) {
        step.action = life->is_listed ? LIFECYCLE_WAIT : LIFECYCLE_DRAIN;
        step.due = until;
    }
    return step;
}

static struct lifecycle_step step_to_start(const struct lifecycle *life)
{
    struct lifecycle_step step = lifecycle_step_of(LIFECYCLE_WAIT, FLEET_FETCHING);
    if (life->manifest == NULL ||
        life->trust < (life->runs_once ? LIFECYCLE_CONFIRMED : LIFECYCLE_ALONE)) {
        return step;
    }
    if (life->runs_once && life->was_begun && !life->is_claimed) {
        step = lifecycle_step_of(LIFECYCLE_END, FLEET_ENDED);
        step.cause = FLEET_LOST;
    } else if (!life->is_equipped) {
        step.action = LIFECYCLE_EQUIP;
    } else if (life->runs_once) {
        step.state = FLEET_STARTING;
        step.action = !life->is_claimed ? LIFECYCLE_CLAIM
                      : life->was_begun ? LIFECYCLE_START
                                        : LIFECYCLE_WAIT;
    } else {
        step = lifecycle_step_of(LIFECYCLE_START, FLEET_STARTING);
    }
    return step;
}

static struct lifecycle_step step_while_it_runs(const struct lifecycle *life, clk_ns now)
{
    const struct manifest *manifest = life->manifest;
    struct lifecycle_step step =
        lifecycle_step_of(LIFECYCLE_WAIT, life->is_ready    ? FLEET_READY
                                          : life->was_ready ? FLEET_UNREADY
                                                            : FLEET_STARTING);
    if (manifest != NULL && !life->was_ready) {
        step.due = clk_after(life->process_at, manifest->health.start);
        step.cause = now >= step.due ? FLEET_TIMED_OUT : FLEET_NOT_ENDED;
    } else if (manifest != NULL && life->live_fails > 0 &&
               life->live_fails >= manifest->health.live.fails) {
        step.cause = FLEET_NOT_ALIVE;
    }
    step.action = step.cause != FLEET_NOT_ENDED ? LIFECYCLE_RESTART : LIFECYCLE_WAIT;
    step.is_listed =
        step.action == LIFECYCLE_WAIT && life->is_ready && life->wish == FLEET_SERVING &&
        !life->runs_once &&
        (manifest != NULL ? manifest->listen != MANIFEST_LISTEN_NONE : life->is_listed);
    return step;
}

struct lifecycle_step lifecycle_next(const struct lifecycle *life, clk_ns now)
{
    /* An instance that listens on an obsolete address is unreachable, so restart it without
     * draining. */
    if (life->is_astray && life->manifest != NULL && life->wish != FLEET_GONE &&
        !life->is_settled && !life->runs_once && life->process != LIFECYCLE_FOUND &&
        life->process != LIFECYCLE_SPENT) {
        return lifecycle_step_of(life->process == LIFECYCLE_OVER ? LIFECYCLE_RENEW
                                 : life->is_stopped              ? LIFECYCLE_WAIT
                                                                 : LIFECYCLE_STOP,
                                 FLEET_STARTING);
    }
    if (life->process == LIFECYCLE_OVER || life->process == LIFECYCLE_SPENT) {
        return lifecycle_step_of(life->is_settled && !life->is_listed ? LIFECYCLE_FORGET
                                                                      : LIFECYCLE_WAIT,
                                 life->process == LIFECYCLE_SPENT ? FLEET_GIVEN_UP : FLEET_ENDED);
    }
    if (life->wish == FLEET_GONE) {
        return step_to_stop(life, now);
    }
    if (life->process == LIFECYCLE_NO_SHIM) {
        return step_to_start(life);
    }
    if (life->process == LIFECYCLE_RUNS) {
        return step_while_it_runs(life, now);
    }
    const bool has_failed = life->process == LIFECYCLE_DIES || life->process == LIFECYCLE_RESTS;
    struct lifecycle_step step =
        lifecycle_step_of(LIFECYCLE_WAIT, has_failed                            ? FLEET_BACKING_OFF
                                          : life->process == LIFECYCLE_UNLEASED ? FLEET_FETCHING
                                                                                : FLEET_STARTING);
    step.is_listed = life->process == LIFECYCLE_FOUND && life->is_listed;
    return step;
}

/* ---- the process and its probes -------------------------------------------------------------- */

void lifecycle_see(struct lifecycle *life, enum lifecycle_process process, bool is_new, clk_ns now)
{
    if (process == life->process && !is_new) {
        return;
    }
    life->process = process;
    life->process_at = now;
    life->was_ready = life->is_ready = process == LIFECYCLE_RUNS && life->runs_once;
    life->ready_fails = life->live_fails = 0;
}

void lifecycle_resume(struct lifecycle *life, bool is_ready)
{
    if (life->process == LIFECYCLE_RUNS && !life->was_ready) {
        life->was_ready = true;
        life->is_ready = is_ready;
    }
}

static const struct manifest_probe *probe_in_manifest(const struct lifecycle *life,
                                                      enum lifecycle_probe probe)
{
    return probe == LIFECYCLE_READY ? &life->manifest->health.ready : &life->manifest->health.live;
}

enum lifecycle_asking lifecycle_asking(const struct lifecycle *life, enum lifecycle_probe probe)
{
    const struct manifest_probe *given = probe_in_manifest(life, probe);
    if (given->notify) {
        return LIFECYCLE_ASK_NOTICE;
    }
    if (given->grpc) {
        return LIFECYCLE_ASK_GRPC;
    }
    if (given->get.len > 0 || given->run.len > 0) {
        return given->get.len > 0 ? LIFECYCLE_ASK_GET : LIFECYCLE_ASK_RUN;
    }
    /* An inherited socket accepts connections before the process is ready, so connecting alone
     * proves nothing. */
    return life->manifest->listen == MANIFEST_LISTEN_INHERIT ? LIFECYCLE_ASK_ACCEPT
           : life->manifest->listen == MANIFEST_LISTEN_PORT  ? LIFECYCLE_ASK_CONNECT
                                                             : LIFECYCLE_ASK_NOTHING;
}

clk_ns lifecycle_pause(const struct lifecycle *life, enum lifecycle_probe probe, clk_ns now)
{
    if (life->manifest == NULL || life->process != LIFECYCLE_RUNS || life->wish == FLEET_GONE ||
        life->runs_once) {
        return CLK_NEVER;
    }
    const struct manifest_probe *given = probe_in_manifest(life, probe);
    const enum lifecycle_asking asking = lifecycle_asking(life, probe);
    if (asking == LIFECYCLE_ASK_NOTHING || asking == LIFECYCLE_ASK_NOTICE) {
        return CLK_NEVER;
    }
    /* Once the instance has been ready, only configured probes run. Without them, the gateways'
     * circuit breakers and the shim monitor the instance. */
    if (life->was_ready || probe == LIFECYCLE_LIVE) {
        return life->was_ready && given->given ? given->every : CLK_NEVER;
    }
    const clk_ns soonest = asking == LIFECYCLE_ASK_RUN ? RUN_SOONEST : ASK_SOONEST;
    const clk_ns pause =
        (now - life->process_at) / (asking == LIFECYCLE_ASK_RUN ? RUN_SHARE : ASK_SHARE);
    return pause < soonest ? soonest : pause < given->every ? pause : given->every;
}

void lifecycle_probed(struct lifecycle *life, enum lifecycle_probe probe, bool passes)
{
    if (probe == LIFECYCLE_LIVE) {
        life->live_fails = passes ? 0 : life->live_fails + 1;
        return;
    }
    life->ready_fails = passes ? 0 : life->ready_fails + 1;
    life->was_ready = life->was_ready || passes;
    life->is_ready =
        passes || (life->is_ready && life->ready_fails < life->manifest->health.ready.fails);
}
