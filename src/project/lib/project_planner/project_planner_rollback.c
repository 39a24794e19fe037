/* Undoes a deployment that has failed: each service that it has changed returns to the content that
 * it had before, callers first. What remains to be done follows from the releases alone.
 *
 * All reasons to halt are checked before any service is changed. A partial rollback would not be
 * safer, because a service without a migration may share the schema of one that has migrated. */
#include "project_planner/project_planner_priv.h"

#include "manifest/manifest_project.h"
#include "route/route.h"

static void halt(struct project_plan *p, const struct planned_service *s, const char *why,
                 struct bytes detail)
{
    if (p->next.state != DEPLOYMENT_HALTED) {
        p->next.state = DEPLOYMENT_HALTED;
        p->next.reason = PLANNER_FORMAT(p, "%.*s %s%.*s; the rollback began because %.*s",
                                        BYTES_PRINT(s->row.name), why, BYTES_PRINT(detail),
                                        BYTES_PRINT(p->next.reason));
    }
}

/* Describes what the service ran before the deployment. The manifest is empty if it ran nothing. */
static struct deployment_service describe_before(struct project_plan *p,
                                                 const struct planned_service *s)
{
    struct deployment_service before = {.name = s->row.name};
    struct fleet_row row;
    if (s->row.action != DEPLOYMENT_RELEASE) {
        return s->row;
    }
    if (planner_found(
            p, fleet_get_row(p->txn, FLEET_RELEASE, s->row.name, s->row.progress.before, &row))) {
        planner_found(p, deployment_describe_release(p->txn, p->project.name, &row, &before));
    }
    return before;
}

/* Describes what the service returns to. Only a user can confirm that a route loses protection. */
static struct deployment_service describe_target(struct project_plan *p,
                                                 const struct planned_service *s)
{
    struct deployment_service target = describe_before(p, s);
    const struct bytes auth =
        s->manifest.auth.len > 0 ? s->manifest.auth : planner_auth_of_successor(p, &target);
    if (!bytes_eq(p->next.reason, DEPLOYMENT_ON_REQUEST)) {
        target.manifest = planner_protect_route(p, target.manifest, auth);
        SERVICES_FOREACH (p, other) {
            if (other->manifest.private_paths.count > 0 &&
                (other == s || planner_is_successor(other, &target))) {
                target.manifest =
                    planner_keep_private_paths(p, target.manifest, other->row.manifest);
            }
        }
    }
    return target;
}

bool planner_serves_new_release(const struct planned_service *s)
{
    const struct deployment_progress *progress = &s->next.progress;
    return s->next.action == DEPLOYMENT_RELEASE && progress->release != progress->before &&
           progress->reverted == 0 &&
           (progress->state == DEPLOYMENT_SERVICE_SERVING ||
            progress->state == DEPLOYMENT_SERVICE_SUCCEEDED);
}

/* Checks the service's own `release` command, and the jobs that ran before the service. */
static bool has_moved_to_new_schema(struct project_plan *p, struct planned_service *s)
{
    struct bytes list = s->row.after;
    if (!planner_serves_new_release(s) || s->manifest.job.given || s->row.progress.before == 0) {
        return false;
    }
    for (const struct planned_service *at = s; at != NULL; at = planner_next_listed(p, &list)) {
        if (at == s || (at->manifest.job.given && planner_serves_new_release(at))) {
            const struct deployment_service before = describe_before(p, at);
            if (deployment_changes_schema(&before, &at->row)) {
                return true;
            }
        }
    }
    return false;
}

static void mark_reverted(struct planned_service *s)
{
    if (s->next.progress.state == DEPLOYMENT_SERVICE_REVERTING) {
        s->next.progress.state = DEPLOYMENT_SERVICE_REVERTED;
    }
}

/* A first release that has failed runs nothing, and stays for `flotilla why`. */
static void assess_added(struct project_plan *p, struct planned_service *s)
{
    const struct deployment_member *member = &s->member;
    const bool is_successor = s->row.predecessors.len > 0;
    s->is_leaving = true;
    s->wants_turn =
        member->live.number > 0 || (is_successor && member->exists && !member->service.removed);
    s->is_busy = member->service.removed && !planner_is_overdue(p, s);
    if (!s->wants_turn && !s->is_busy) {
        mark_reverted(s);
    }
}

/* A service is back when its earlier content has a ready instance. */
static void assess_changed(struct project_plan *p, struct planned_service *s,
                           const struct deployment_service *before)
{
    const struct deployment_member *member = &s->member;
    const struct deployment_progress *progress = &s->next.progress;
    struct fleet_row attempt;
    s->is_returning = s->row.action != DEPLOYMENT_RELEASE;
    const bool is_back =
        member->live.number > 0 && deployment_has_content(before, &member->live.release);
    if (!is_back && progress->reverted > 0) {
        const bool exists = planner_found(
            p, fleet_get_row(p->txn, FLEET_RELEASE, s->row.name, progress->reverted, &attempt));
        planner_fail(s, exists ? attempt.release.reason : progress->reason);
        halt(p, s, "could not be rolled back: ", progress->reason);
    } else if (!is_back || (s->is_returning && member->service.stopped && !progress->was_stopped &&
                            progress->state < DEPLOYMENT_SERVICE_REVERTING)) {
        s->wants_turn = true;
    } else if (member->live.number != member->serving.number) {
        s->is_busy = true;
    } else if (s->can_serve || member->service.stopped || progress->release == progress->before) {
        mark_reverted(s);
    } else if (planner_is_overdue(p, s)) {
        halt(p, s, "could not be rolled back: ", BYTES_LITERAL("no instance is ready"));
    } else {
        s->is_busy = true;
    }
}

/* A run that has begun continues with its own release, but one that still waits would use the old
 * migration. The removal of an added job ends its run, which only a user may decide. */
static bool must_await_run(struct project_plan *p, const struct planned_service *s)
{
    const struct deployment_progress *progress = &s->next.progress;
    struct fleet_row row;
    return planner_found(p, fleet_get_row(p->txn, FLEET_RUN, s->row.name, progress->run, &row)) &&
           (progress->before > 0 ? row.run.state == FLEET_RUN_WAITING
                                 : !bytes_eq(p->next.reason, DEPLOYMENT_ON_REQUEST));
}

static void assess_service(struct project_plan *p, struct planned_service *s)
{
    const struct deployment_progress *progress = &s->next.progress;
    const struct fleet_row *live = &s->member.live;
    const bool is_released = s->next.action == DEPLOYMENT_RELEASE;
    const bool is_rolling = progress->state == DEPLOYMENT_SERVICE_ROLLING;
    if (s->next.action == DEPLOYMENT_KEEP ||
        (is_released ? progress->release : progress->before) == 0) {
        return;
    }
    const struct deployment_service before = describe_before(p, s);
    const struct deployment_service target = describe_target(p, s);
    const bool is_foreign = live->number > 0 && !deployment_has_content(&target, &live->release) &&
                            !deployment_has_content(&s->row, &live->release) &&
                            !deployment_has_content(&before, &live->release);
    if (!p->next.is_forced && has_moved_to_new_schema(p, s)) {
        halt(p, s, "has moved to a new schema, so its older code may not work", BYTES_LITERAL(""));
    } else if (is_released && s->row.is_database && (live->number > 0 || progress->before > 0)) {
        s->is_busy = is_rolling;
        s->is_leaving = s->row.predecessors.len > 0; /* if it fails */
        if (s->is_leaving && !is_rolling && !planner_runs_earlier_proxy(s) &&
            !planner_can_finish_conversion(p, s)) {
            halt(p, s, "is a database, and has replaced another service", BYTES_LITERAL(""));
        }
    } else if (is_foreign || (is_released && progress->before > 0 &&
                              (live->number == 0 || before.manifest.len == 0))) {
        halt(p, s, "was changed by another command", BYTES_LITERAL(""));
    } else if (is_rolling && must_await_run(p, s)) {
        s->is_busy = true;
    } else if (progress->before == 0) {
        assess_added(p, s);
    } else {
        assess_changed(p, s, &target);
    }
}

/* A submission is checked against what ran then, which a queued deployment may not find. */
static bool has_too_many_private_paths(struct bytes manifest)
{
    struct bytes paths;
    size_t count = 0;
    if (manifest_row_has(manifest, offsetof(struct manifest, private_paths), &paths)) {
        for (struct reader r = reader_of(paths); reader_ok(&r) && reader_left(&r) > 0; count++) {
            (void)read_blob(&r, paths.len);
        }
    }
    return count > ROUTE_PRIVATE_PATHS_MAX;
}

static void revert_service(struct project_plan *p, struct planned_service *s)
{
    struct deployment_progress *progress = &s->next.progress;
    const struct deployment_service target = describe_target(p, s);
    struct fleet_release release = {.manifest = target.manifest, .artifact = target.artifact};
    if (progress->state != DEPLOYMENT_SERVICE_FAILED || s->is_returning) {
        progress->state = DEPLOYMENT_SERVICE_REVERTING;
    }
    if (s->is_leaving) {
        planner_send_order(p, s, FLEET_REMOVE);
    } else if (s->is_returning && s->member.live.number > 0 &&
               deployment_has_content(&target, &s->member.live.release)) {
        planner_send_order(p, s, FLEET_START);
    } else {
        progress->reverted = s->member.service.last_release + 1; /* stays if the attempt fails */
        s->next.repeats = progress->before;
        s->next.stays_stopped =
            progress->was_stopped || (!s->is_returning && s->member.service.stopped);
        if (has_too_many_private_paths(release.manifest)) {
            planner_fail(
                s, PLANNER_FORMAT(p, "its old and new \"private_paths\" exceed the limit of %d",
                                  ROUTE_PRIVATE_PATHS_MAX));
        } else if (planner_resolve(p, s, &release)) {
            planner_send_release(p, s, DEPLOYMENT_REVERT, &release);
        }
    }
}

/* Starts the predecessors that were stopped ahead of their own release. Their successors must have
 * ended. Returns false if there is none. */
static bool resume_unreleased_predecessors(struct project_plan *p)
{
    bool has_started = false;
    SERVICES_FOREACH (p, s) {
        struct bytes list = s->row.predecessors;
        for (struct planned_service *old; (old = planner_next_listed(p, &list)) != NULL;) {
            if (planner_is_unreleased(old) && old->member.service.stopped &&
                !old->member.service.removed) {
                planner_send_order(p, old, FLEET_START);
                has_started = true;
            }
        }
    }
    return has_started;
}

void planner_roll_back(struct project_plan *p)
{
    const struct bytes reason = p->next.reason;
    bool is_done = true;
    bool is_converting = false;
    SERVICES_FOREACH (p, s) {
        s->next.command = DEPLOYMENT_NO_COMMAND; /* no job starts any more */
        assess_service(p, s);
        is_done = is_done && !s->wants_turn && !s->is_busy;
        is_converting |=
            s->is_busy && s->row.is_database && s->manifest.place.replica_group.len > 0;
    }
    /* A halt waits for the database too, because nothing is released afterwards. */
    if (planner_continue_conversions(p) || (p->next.state == DEPLOYMENT_HALTED && is_converting)) {
        p->next.state = DEPLOYMENT_ROLLING_BACK;
        p->next.reason = reason;
        return;
    }
    if (p->next.state == DEPLOYMENT_HALTED) {
        return;
    }
    planner_order(p, true);
    SERVICES_FOREACH (p, s) {
        /* An unfinished rollout has no callers yet, and must not go on to its migration. */
        const bool is_unfinished = s->member.live.number != s->member.serving.number;
        if (s->wants_turn && (!s->is_blocked || is_unfinished)) {
            revert_service(p, s);
        }
    }
    is_done = is_done && !resume_unreleased_predecessors(p);
    p->next.state = is_done ? DEPLOYMENT_ROLLED_BACK : p->next.state;
}
