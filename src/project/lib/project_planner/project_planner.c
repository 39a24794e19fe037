/* Chooses the deployment that gets the next step, and moves that deployment forward. */
#include "project_planner/project_planner.h"

#include "fleet/fleet_release.h"
#include "fleet/fleet_rollback.h"
#include "manifest/manifest_project.h"
#include "project_planner/project_planner_priv.h"

enum {
    STEP_ENOUGH_BYTES = 1024 * 1024, /* further services then wait for the next step */
    /* the records of a project without services are deleted this long after its last step */
    ABANDONED_MS = 10 * 60 * 1000
};

/* ---- starting a service ---------------------------------------------------------------------- */

static void begin_change(struct planned_service *s)
{
    struct deployment_progress *progress = &s->next.progress;
    if (progress->state == DEPLOYMENT_SERVICE_WAITING) {
        progress->state = DEPLOYMENT_SERVICE_ROLLING;
        progress->before = s->member.serving.number;
        progress->was_stopped = s->member.service.stopped && !s->member.service.removed;
    }
}

/* Returns true once no predecessor can use the service's volumes. */
static bool end_predecessors(struct project_plan *p, struct planned_service *s)
{
    struct bytes list = s->row.predecessors;
    bool have_ended = true;
    for (struct planned_service *old; (old = planner_next_listed(p, &list)) != NULL;) {
        const bool removes = old->row.action == DEPLOYMENT_REMOVE_FIRST;
        const bool is_removed = removes || old->row.action == DEPLOYMENT_REMOVE;
        if (!old->member.exists || !(is_removed || planner_is_unreleased(old))) {
            continue;
        }
        if (is_removed) {
            begin_change(old);
        }
        if (removes ? !old->member.service.removed : !old->member.service.stopped) {
            planner_send_order(p, old, removes ? FLEET_REMOVE : FLEET_STOP);
        } else if (!removes && !old->has_processes) {
            continue;
        } else if (planner_is_overdue(p, old)) {
            planner_fail(s, PLANNER_FORMAT(p, "%.*s uses the same volume, and did not stop",
                                           BYTES_PRINT(old->row.name)));
        }
        have_ended = false;
    }
    return have_ended;
}

/* A failed release protects the route only until a newer release is promoted. */
static void reconfigure(struct project_plan *p, struct planned_service *s,
                        struct fleet_release *release)
{
    struct fleet_route_protection protection;
    if (planner_found(p, fleet_get_route_protection(p->txn, s->row.name, &protection))) {
        release->manifest = planner_protect_route(p, release->manifest, protection.auth);
        release->manifest = planner_keep_private_paths(p, release->manifest, protection.unpromoted);
    }
    if (planner_resolve(p, s, release)) {
        planner_send_release(p, s, DEPLOYMENT_RECONFIGURE, release);
    }
}

void planner_start_release(struct project_plan *p, struct planned_service *s)
{
    const struct deployment *d = &p->next;
    const struct deployment_member *member = &s->member;
    struct fleet_release release = {.manifest = s->row.manifest, .artifact = s->row.artifact};
    struct deployment_service target;
    release = d->kind == DEPLOYMENT_CONFIGURATION ? member->serving.release : release;
    if (!planner_resolve(p, s, &release) || !end_predecessors(p, s)) {
        return;
    }
    begin_change(s);
    const bool is_newest =
        member->live.number == member->service.last_release && !member->service.stopped;
    s->next.stays_stopped = d->kind != DEPLOYMENT_DEPLOY && s->next.progress.was_stopped;
    if (bytes_eq(member->live.release.hash, release.hash) &&
        (is_newest || d->kind != DEPLOYMENT_DEPLOY)) {
        s->next.progress.release = member->live.number;
        if (d->kind == DEPLOYMENT_DEPLOY && s->has_completed) {
            planner_send_order(p, s, FLEET_RESTART); /* as `docker compose up` does */
        } else if (s->is_returning) {
            planner_send_order(p, s, FLEET_START);
        }
    } else if (d->kind == DEPLOYMENT_CONFIGURATION) {
        reconfigure(p, s, &release);
    } else {
        planner_found(p,
                      deployment_get_service(p->txn, d->project, d->target, s->row.name, &target));
        s->next.repeats = (uint32_t)max_u64(target.progress.release, d->target > 0);
        s->next.stays_stopped &= !s->is_returning;
        planner_send_release(p, s, DEPLOYMENT_CREATE, &release);
    }
}

/* A node that is down can delay a removal, but cannot undo it. */
static void remove_service(struct project_plan *p, struct planned_service *s)
{
    begin_change(s);
    if (s->member.exists && !s->member.service.removed) {
        planner_send_order(p, s, FLEET_REMOVE);
    } else if (!s->member.exists || planner_is_overdue(p, s)) {
        s->next.progress.state = DEPLOYMENT_SERVICE_SUCCEEDED;
    }
}

struct record_search {
    const struct project_plan *plan;
    struct bytes name;
    uint32_t superseded_by;
    bool was_stopped; /* by the last deployment that changed the service, to remove it */
};

static enum err search_record(void *context, const struct deployment *d)
{
    struct record_search *search = context;
    const struct deployment *own = &search->plan->next;
    struct deployment_service row;
    const enum err err =
        deployment_get_service(search->plan->txn, d->project, d->number, search->name, &row);
    if (err != ERR_OK || row.action == DEPLOYMENT_KEEP || d->kind != DEPLOYMENT_DEPLOY) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    if (d->number > own->number && d->state != DEPLOYMENT_QUEUED && !d->is_atomic &&
        !own->is_atomic) {
        search->superseded_by = d->number;
    } else if (d->number < own->number && row.progress.before > 0) {
        search->was_stopped = row.action == DEPLOYMENT_REMOVE && !row.progress.was_stopped &&
                              row.progress.state == DEPLOYMENT_SERVICE_ROLLING;
    }
    return ERR_OK;
}

static struct record_search search_other_deployments(struct project_plan *p,
                                                     const struct planned_service *s)
{
    struct record_search search = {p, .name = s->row.name};
    planner_found(p, deployment_each(p->txn, p->project.name, search_record, &search));
    return search;
}

static bool has_failed(const struct planned_service *s)
{
    return s != NULL && s->row.action == DEPLOYMENT_RELEASE &&
           s->next.progress.state >= DEPLOYMENT_SERVICE_FAILED;
}

/* Returns true if it has skipped the service. */
static bool skip_if_pointless(struct project_plan *p, struct planned_service *s)
{
    struct deployment_progress *progress = &s->next.progress;
    struct bytes list = s->row.after;
    const struct planned_service *first = planner_find(p, s->manifest.sidecar_of);
    for (struct bytes name; !has_failed(first) && deployment_next_name(&list, &name);) {
        first = planner_find(p, name);
    }
    const uint32_t newer =
        p->next.number < p->project.last ? search_other_deployments(p, s).superseded_by : 0;
    if (newer > 0) {
        progress->reason = PLANNER_FORMAT(p, "deployment %u has superseded this one", newer);
    } else if (has_failed(first)) {
        progress->reason = PLANNER_FORMAT(p, "%.*s %s", BYTES_PRINT(first->row.name),
                                          first->next.progress.state == DEPLOYMENT_SERVICE_FAILED
                                              ? "failed"
                                              : "was not deployed");
    } else {
        return false;
    }
    progress->state = DEPLOYMENT_SERVICE_SKIPPED;
    return true;
}

static void prepare_turn(struct project_plan *p, struct planned_service *s)
{
    const struct deployment_member *member = &s->member;
    const bool is_released = s->row.action == DEPLOYMENT_RELEASE;
    const bool is_rollback = p->next.kind == DEPLOYMENT_ROLLBACK;
    struct deployment_progress *progress = &s->next.progress;
    s->wants_turn = progress->state == DEPLOYMENT_SERVICE_WAITING && (is_released || is_rollback);
    s->is_busy = progress->state == DEPLOYMENT_SERVICE_ROLLING && (is_released || is_rollback);
    s->is_leaving = is_rollback && s->row.action == DEPLOYMENT_REMOVE;
    s->is_returning = is_rollback && is_released &&
                      (member->serving.number == 0 ||
                       (member->service.stopped && search_other_deployments(p, s).was_stopped));
    if (s->wants_turn && p->next.kind == DEPLOYMENT_CONFIGURATION) {
        /* New values must not supersede another command's rollout, or skip its migration. */
        s->is_busy =
            member->live.number != member->serving.number &&
            !fleet_releases_have_same_content(&member->live.release, &member->serving.release);
        s->wants_turn = !s->is_busy && member->live.number > 0;
        progress->state = member->live.number > 0 ? progress->state : DEPLOYMENT_SERVICE_SUCCEEDED;
    }
}

static void start_services(struct project_plan *p)
{
    for (bool has_skipped = true; has_skipped;) {
        has_skipped = false;
        SERVICES_FOREACH (p, s) {
            has_skipped |=
                s->next.progress.state == DEPLOYMENT_SERVICE_WAITING && skip_if_pointless(p, s);
        }
    }
    SERVICES_FOREACH (p, s) {
        prepare_turn(p, s);
    }
    planner_order(p, p->next.kind == DEPLOYMENT_ROLLBACK);
    SERVICES_FOREACH (p, s) {
        const bool starts = s->wants_turn && !s->is_blocked;
        if (s->is_leaving && (starts || s->is_busy)) {
            remove_service(p, s);
        } else if (starts) {
            planner_start_release(p, s);
        }
    }
}

/* ---- ending a deployment --------------------------------------------------------------------- */

/* Stops a successor that has no working release, and then starts its predecessors again. Returns
 * true while that is in progress. */
static bool resume_predecessors(struct project_plan *p, struct planned_service *s)
{
    struct bytes list = s->row.predecessors;
    const struct deployment_member *member = &s->member;
    const bool stays = planner_runs_earlier_proxy(s);
    if (list.len == 0 || (!stays && member->live.number > 0 && !member->service.stopped)) {
        return false;
    }
    if (!stays && member->exists && !member->service.stopped) {
        planner_send_order(p, s, FLEET_STOP);
        return true;
    }
    if (!stays && s->has_processes) {
        return !planner_is_overdue(p, s);
    }
    for (struct planned_service *old; (old = planner_next_listed(p, &list)) != NULL;) {
        if (old->row.action == DEPLOYMENT_REMOVE &&
            old->next.progress.state == DEPLOYMENT_SERVICE_ROLLING) {
            old->next.progress.state = DEPLOYMENT_SERVICE_REVERTED;
            planner_send_order(p, old, FLEET_START);
        } else if (planner_is_unreleased(old) && old->member.service.stopped) {
            planner_send_order(p, old, FLEET_START);
        }
    }
    return false;
}

/* The stable release of such a caller has lost its server, so a canary would prolong the outage. */
static bool calls_renamed(const struct project_plan *p, const struct planned_service *s)
{
    struct bytes list = s->row.after;
    for (const struct planned_service *callee; (callee = planner_next_listed(p, &list)) != NULL;) {
        if (callee->row.is_renamed && callee->row.predecessors.len > 0) {
            return true;
        }
    }
    return false;
}

/* The old secret may be revoked or leaked. A canary would keep it in use, and a failure during
 * monitoring would bring it back. */
static bool replaces_secret(const struct project_plan *p, const struct planned_service *s)
{
    return p->next.kind == DEPLOYMENT_CONFIGURATION &&
           !bytes_eq(s->member.live.release.secrets, s->member.serving.release.secrets);
}

/* As a newer release does for one service, a queued deployment ends the monitoring period. */
static void promote_services(struct project_plan *p, bool ends_monitoring)
{
    SERVICES_FOREACH (p, s) {
        const struct fleet_row *live = &s->member.live;
        if (s->row.action == DEPLOYMENT_RELEASE && s->next.command == DEPLOYMENT_NO_COMMAND &&
            live->number > 0 && live->number == s->next.progress.release &&
            live->number == s->member.service.last_release &&
            live->number != s->member.service.promoted_release &&
            !fleet_phase_is_final(live->release.phase) &&
            (ends_monitoring || calls_renamed(p, s) || replaces_secret(p, s))) {
            planner_send_order(p, s, FLEET_PROMOTE);
        }
    }
}

/* Returns true if a service has failed or was skipped, and makes that the deployment's reason. */
static bool explain_failure(struct project_plan *p)
{
    const struct planned_service *cause = NULL;
    SERVICES_FOREACH (p, s) {
        if (has_failed(s) &&
            (cause == NULL || s->next.progress.state < cause->next.progress.state)) {
            cause = s;
        }
    }
    if (cause != NULL) {
        p->next.reason = PLANNER_FORMAT(
            p, "%.*s %s: %.*s", BYTES_PRINT(cause->row.name),
            cause->next.progress.state == DEPLOYMENT_SERVICE_FAILED ? "failed" : "was not deployed",
            BYTES_PRINT(cause->next.progress.reason));
    }
    return cause != NULL;
}

static bool lacks_protection_of_successor(struct project_plan *p, const struct planned_service *s)
{
    const struct bytes own = s->row.manifest;
    SERVICES_FOREACH (p, other) {
        if (other->manifest.private_paths.count > 0 && planner_is_successor(other, &s->row) &&
            !bytes_eq(planner_keep_private_paths(p, own, other->row.manifest), own)) {
            return true;
        }
    }
    return s->manifest.auth.len == 0 && planner_auth_of_successor(p, &s->row).len > 0;
}

/* A renamed worker or job must not run twice during monitoring. A stopped service would keep its
 * routes and ports, and fail their requests, so a public service runs until its removal. That
 * removal cannot wait if the service's open route hides the protected route of its successor. */
static void stop_until_removal(struct project_plan *p, struct planned_service *s)
{
    if (s->member.exists && s->manifest.route.count + s->manifest.publish.count == 0) {
        begin_change(s);
        planner_send_order(p, s, FLEET_STOP);
    } else if (s->member.exists && lacks_protection_of_successor(p, s)) {
        remove_service(p, s);
    }
}

/* Removes services when their time has come, and returns the deployment's next state. */
static enum deployment_state conclude(struct project_plan *p)
{
    const bool is_failed = explain_failure(p);
    bool is_deploying = is_failed && planner_is_strict(p); /* the next step reacts */
    bool is_monitoring = false;
    bool may_remove = !is_failed;
    SERVICES_FOREACH (p, s) {
        const uint32_t state = s->next.progress.state;
        if (has_failed(s)) {
            is_deploying |= !planner_is_strict(p) && resume_predecessors(p, s);
        } else if (state == DEPLOYMENT_SERVICE_SERVING) {
            is_monitoring = true;
            may_remove &= !p->next.is_atomic && s->manifest.rollout.adaptive;
        } else {
            is_deploying |=
                s->row.action == DEPLOYMENT_RELEASE && state < DEPLOYMENT_SERVICE_SERVING;
        }
    }
    promote_services(p, p->has_successor && !is_deploying);
    may_remove &= !is_deploying;
    const bool may_stop = planner_is_strict(p) && !is_deploying;
    SERVICES_FOREACH (p, s) {
        if (may_remove && s->next.progress.state < DEPLOYMENT_SERVICE_SERVING) {
            remove_service(p, s);
            is_deploying |= s->next.progress.state < DEPLOYMENT_SERVICE_SERVING;
        } else if (may_stop && s->next.progress.state == DEPLOYMENT_SERVICE_WAITING) {
            stop_until_removal(p, s);
        }
    }
    if (is_deploying || is_monitoring) {
        return is_deploying ? p->next.state : DEPLOYMENT_MONITORING;
    }
    return is_failed ? DEPLOYMENT_FAILED : DEPLOYMENT_SUCCEEDED;
}

static void advance_deployment(struct project_plan *p)
{
    struct deployment *d = &p->next;
    if (d->state == DEPLOYMENT_QUEUED) {
        const bool is_locked = p->project.is_locked && d->kind == DEPLOYMENT_DEPLOY;
        d->state = is_locked ? DEPLOYMENT_FAILED : DEPLOYMENT_DEPLOYING;
        d->reason = bytes_of_str(is_locked ? "canceled, because the project was locked" : "");
        return;
    }
    planner_load_services(p);
    SERVICES_FOREACH (p, s) {
        planner_follow_release(p, s);
    }
    planner_yield_to_queue(p);
    if (d->state != DEPLOYMENT_ROLLING_BACK && planner_is_strict(p) && explain_failure(p)) {
        d->state = d->kind == DEPLOYMENT_ROLLBACK ? DEPLOYMENT_HALTED : DEPLOYMENT_ROLLING_BACK;
        p->project.step_ms = p->now_ms;
    }
    if (d->state == DEPLOYMENT_ROLLING_BACK) {
        planner_roll_back(p);
    } else if (d->state != DEPLOYMENT_HALTED) {
        start_services(p);
        d->state = conclude(p);
    }
}

/* ---- steps ----------------------------------------------------------------------------------- */

static bool has_item(const struct planned_service *s)
{
    const struct deployment_progress *was = &s->row.progress;
    const struct deployment_progress *next = &s->next.progress;
    return s->next.command != DEPLOYMENT_NO_COMMAND || next->state != was->state ||
           s->next.action != s->row.action || next->release != was->release ||
           next->reverted != was->reverted;
}

/* Returns ERR_EXISTS if there is a step. */
static enum err write_step(struct project_plan *p, const struct deployment *was, struct buf *to)
{
    TRY(p->err);
    for (size_t i = 0; i < p->count; i++) {
        if (has_item(&p->services[i]) && p->scratch.len < STEP_ENOUGH_BYTES) {
            TRY(deployment_step_add(&p->services[i].next, &p->scratch));
        } else if (has_item(&p->services[i]) && deployment_has_ended(p->next.state)) {
            p->next = *was;
        }
    }
    if (p->scratch.len == 0 && p->next.state == was->state) {
        return ERR_OK;
    }
    TRY(deployment_step_begin(p->txn, &p->next, to));
    TRY(buf_append(to, buf_bytes(&p->scratch)));
    return ERR_EXISTS;
}

/* The search for a step, which the visitors end with ERR_EXISTS. */
struct step_search {
    struct table_txn *txn;
    clk_ms now_ms;
    struct buf *to;
    bool is_busy;
    /* Of the visited project: */
    struct deployment_project project;
    uint32_t oldest; /* of its unfinished deployments, or 0 */
    uint32_t queued; /* the first deployment that must wait for an earlier one, or 0 */
    bool is_exclusive;
    bool has_services;
};

static enum err note_service(void *context, const struct deployment_service *service)
{
    struct step_search *search = context;
    struct deployment_member member;
    TRY(deployment_get_member(search->txn, search->project.name, service->name, false, &member));
    search->has_services = member.exists;
    return member.exists ? ERR_EXISTS : ERR_OK;
}

/* Deployments that are not atomic run side by side, but none overtakes an atomic one. */
static enum err survey_deployment(void *context, const struct deployment *d)
{
    struct step_search *search = context;
    if (!deployment_has_ended(d->state)) {
        search->is_exclusive |= d->is_atomic;
        if (search->oldest > 0 && search->is_exclusive && search->queued == 0) {
            search->queued = d->number;
        }
        search->oldest = search->oldest > 0 ? search->oldest : d->number;
    }
    return search->has_services
               ? ERR_OK
               : err_ignore(deployment_each_service(search->txn, d->project, d->number,
                                                    note_service, search),
                            ERR_EXISTS);
}

static enum err plan_deployment(struct step_search *search, uint32_t number)
{
    struct deployment d;
    const enum err found = deployment_get(search->txn, search->project.name, number, &d);
    if (found != ERR_OK || deployment_has_ended(d.state)) {
        return err_ignore(found, ERR_NOT_FOUND);
    }
    struct project_plan p = {search->txn, search->now_ms, search->project, d,
                             .has_successor = search->queued > 0};
    manifest_arena_init(&p.arena);
    buf_init(&p.scratch, TABLE_VALUE_MAX);
    advance_deployment(&p);
    const enum err err = write_step(&p, &d, search->to);
    buf_done(&p.scratch);
    arena_done(&p.arena);
    return err;
}

static enum err plan_project(void *context, const struct deployment_project *project)
{
    struct step_search *search = context;
    *search = (struct step_search){search->txn, search->now_ms, search->to, search->is_busy,
                                   .project = *project};
    TRY(deployment_each(search->txn, project->name, survey_deployment, search));
    const uint32_t last = search->queued > 0 ? search->queued - 1 : project->last;
    for (uint32_t number = search->oldest; number > 0 && number <= last; number++) {
        search->is_busy = true;
        TRY(plan_deployment(search, number));
    }
    if (search->oldest > 0 || search->has_services || project->is_locked ||
        search->now_ms < project->step_ms + ABANDONED_MS) {
        return ERR_OK;
    }
    TRY(deployment_step_begin(search->txn, &(struct deployment){.project = project->name},
                              search->to));
    return ERR_EXISTS;
}

enum err project_plan_step(struct table_txn *txn, clk_ms now_ms, struct buf *to, bool *ret_is_busy)
{
    struct step_search search = {txn, now_ms, .to = to};
    TRY(err_ignore(deployment_each_project(txn, plan_project, &search), ERR_EXISTS));
    *ret_is_busy = search.is_busy;
    return ERR_OK;
}
