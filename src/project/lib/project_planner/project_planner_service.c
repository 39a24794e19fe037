/* Loads the services of a deployment, follows their releases, and prepares commands for them. */
#include "project_planner/project_planner_priv.h"

#include "fleet/fleet_project.h"
#include "fleet/fleet_rollback.h"
#include "lifecycle/lifecycle_worker.h"
#include "manifest/manifest_project.h"
#include "release_values/release_values.h"

enum {
    /* added to a service's own timeouts; covers the rescheduling after a node failure */
    OVERDUE_MARGIN_MS = 180 * 1000
};

bool planner_found(struct project_plan *p, enum err err)
{
    p->err = p->err != ERR_OK ? p->err : err_ignore(err, ERR_NOT_FOUND);
    return err == ERR_OK;
}

struct bytes planner_take_scratch(struct project_plan *p, enum err err)
{
    const struct bytes copy =
        bytes_of(arena_dup(&p->arena, buf_bytes(&p->scratch)), p->scratch.len);
    planner_found(p, err);
    buf_clear(&p->scratch);
    return copy;
}

/* ---- loading --------------------------------------------------------------------------------- */

static enum err count_service(void *context, const struct deployment_service *row)
{
    (void)row;
    ++*(size_t *)context;
    return ERR_OK;
}

static enum err note_instance(void *context, const struct fleet_row *row)
{
    struct project_plan *p = context;
    struct planned_service *s = &p->services[p->count - 1];
    const struct fleet_instance *instance = &row->instance;
    struct fleet_row found;
    planner_found(p, fleet_get_row(p->txn, FLEET_REPORT, row->name, row->number, &found));
    const struct fleet_instance_report *report = &found.report;
    if (instance->role == FLEET_SERVER && instance->release == s->member.live.number) {
        s->has_crashed |= report->restarts > 0;
        s->has_ready_instance |= report->state == FLEET_READY;
    }
    s->has_processes |= !fleet_state_is_final(report->state);
    if (instance->role == FLEET_SERVER && instance->desired == FLEET_SERVING &&
        instance->release == s->member.serving.number) {
        s->has_completed |= lifecycle_has_completed(report) &&
                            instance->created_index > s->member.service.restarted;
        s->can_serve |= s->has_completed || (report->state == FLEET_READY &&
                                             (report->routed || report->address.len == 0));
    }
    return ERR_OK;
}

static enum err load_service(void *context, const struct deployment_service *row)
{
    struct project_plan *p = context;
    struct planned_service *s = &p->services[p->count++];
    struct fleet_row rollout;
    const char *reason = NULL;
    *s =
        (struct planned_service){*row, .next = {row->name, row->action, .progress = row->progress}};
    if (manifest_load(row->manifest, &p->arena, &s->manifest, &reason) != ERR_OK) {
        s->manifest = (struct manifest){0};
    }
    TRY(deployment_get_member(p->txn, p->project.name, row->name, row->adopts, &s->member));
    planner_found(p, fleet_get_row(p->txn, FLEET_DEPLOYMENT, row->name, 0, &rollout));
    /* In the first edition, later services wait for one that a user has scaled to zero. */
    s->can_serve =
        rollout.deployment.count == 0 && (p->next.is_atomic || !s->member.service.pinned);
    return s->member.exists ? fleet_each_row(p->txn, FLEET_INSTANCE, row->name, note_instance, p)
                            : ERR_OK;
}

void planner_load_services(struct project_plan *p)
{
    const struct deployment *d = &p->next;
    size_t count = 0;
    const enum err err =
        deployment_each_service(p->txn, d->project, d->number, count_service, &count);
    p->services = arena_alloc(&p->arena, (count + 1) * sizeof(*p->services));
    if (planner_found(p, err)) {
        planner_found(p, deployment_each_service(p->txn, d->project, d->number, load_service, p));
    }
    SERVICES_FOREACH (p, s) {
        struct bytes list = s->row.after;
        for (struct planned_service *first; (first = planner_next_listed(p, &list)) != NULL;) {
            first->is_awaited |=
                d->kind == DEPLOYMENT_DEPLOY && s->row.action == DEPLOYMENT_RELEASE;
        }
    }
}

struct planned_service *planner_find(const struct project_plan *p, struct bytes name)
{
    for (size_t low = 0, high = p->count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        const int order = bytes_cmp(name, p->services[middle].row.name);
        if (order == 0) {
            return &p->services[middle];
        }
        low = order > 0 ? middle + 1 : low;
        high = order < 0 ? middle : high;
    }
    return NULL;
}

struct planned_service *planner_next_listed(const struct project_plan *p, struct bytes *list)
{
    struct planned_service *found = NULL;
    for (struct bytes name; found == NULL && deployment_next_name(list, &name);) {
        found = planner_find(p, name);
    }
    return found;
}

bool planner_is_unreleased(const struct planned_service *s)
{
    return s->row.action == DEPLOYMENT_RELEASE && s->next.progress.release == 0;
}

bool planner_runs_earlier_proxy(const struct planned_service *s)
{
    const struct fleet_row *live = &s->member.live;
    return live->number > 0 && live->number == s->next.progress.before &&
           s->manifest.volumes.count > 0 &&
           !manifest_row_has(live->release.manifest, offsetof(struct manifest, volumes), NULL);
}

bool planner_is_overdue(const struct project_plan *p, const struct planned_service *s)
{
    const struct manifest *m = &s->manifest;
    const clk_ms own_ms = (m->health.start + m->stop.drain + m->stop.grace) / CLK_MS(1);
    return p->now_ms > p->project.step_ms + own_ms + OVERDUE_MARGIN_MS;
}

/* ---- commands -------------------------------------------------------------------------------- */

void planner_fail(struct planned_service *s, struct bytes reason)
{
    s->next.progress.state = DEPLOYMENT_SERVICE_FAILED;
    s->next.progress.reason = reason;
}

void planner_send_order(struct project_plan *p, struct planned_service *s,
                        enum fleet_operation operation)
{
    s->next.command = operation == FLEET_RUN_JOB ? DEPLOYMENT_RUN : DEPLOYMENT_ORDER;
    s->next.body =
        planner_take_scratch(p, fleet_operation_encode(operation, s->row.name, 0, &p->scratch));
}

bool planner_resolve(struct project_plan *p, struct planned_service *s,
                     struct fleet_release *release)
{
    struct err_note note = {{0}};
    release->secrets = s->member.serving.release.secrets;
    const enum err err = release_values_resolve(p->txn, &p->arena, release, &note);
    if (err != ERR_OK) {
        planner_found(p, err == ERR_IO || err == ERR_CORRUPT ? err : ERR_OK);
        planner_fail(s, PLANNER_FORMAT(p, "%s", note.text[0] != '\0' ? note.text : err_text(err)));
    }
    return err == ERR_OK;
}

/* A project's rollback also marks the releases of healthy services as rolled back, so an atomic
 * deployment must be able to create them again. */
void planner_send_release(struct project_plan *p, struct planned_service *s,
                          enum deployment_command command, const struct fleet_release *release)
{
    const bool force = s->row.force || p->next.is_atomic;
    s->next.command = command;
    if (s->member.exists &&
        !manifest_row_has(release->manifest, offsetof(struct manifest, project), NULL)) {
        /* Only an automatic DEPLOY may repeat a release from before the service's adoption. */
        s->next.body = planner_take_scratch(
            p, fleet_auto_deploy_encode(release, s->member.service.revision, &p->scratch));
        return;
    }
    s->next.body =
        planner_take_scratch(p, s->row.adopts ? fleet_adopt_encode(release, force, &p->scratch)
                                              : fleet_deploy_encode(release, force, &p->scratch));
}

struct bytes planner_protect_route(struct project_plan *p, struct bytes manifest, struct bytes auth)
{
    struct manifest m;
    const char *reason = NULL;
    if (auth.len == 0 || manifest_load(manifest, &p->arena, &m, &reason) != ERR_OK ||
        m.route.count == 0 || m.auth.len > 0) {
        return manifest;
    }
    return planner_take_scratch(
        p,
        release_values_replace_field(manifest, offsetof(struct manifest, auth), auth, &p->scratch));
}

struct bytes planner_keep_private_paths(struct project_plan *p, struct bytes manifest,
                                        struct bytes source)
{
    const size_t field = offsetof(struct manifest, private_paths);
    struct manifest m;
    struct bytes added;
    const char *reason = NULL;
    if (!manifest_row_has(source, field, &added) ||
        manifest_load(manifest, &p->arena, &m, &reason) != ERR_OK || m.route.count == 0) {
        return manifest;
    }
    struct writer w = writer_of(&p->scratch);
    for (uint32_t i = 0; i < m.private_paths.count; i++) {
        write_blob(&w, m.private_paths.at[i].name);
    }
    const size_t own_len = p->scratch.len;
    for (struct reader r = reader_of(added); reader_ok(&r) && reader_left(&r) > 0;) {
        const struct bytes path = read_blob(&r, added.len);
        bool is_listed = false;
        for (uint32_t i = 0; i < m.private_paths.count; i++) {
            is_listed |= bytes_eq(path, m.private_paths.at[i].name);
        }
        if (!is_listed) {
            write_blob(&w, path);
        }
    }
    const struct bytes paths = planner_take_scratch(p, w.err);
    return paths.len == own_len ? manifest
                                : planner_take_scratch(p, release_values_replace_field(
                                                              manifest, field, paths, &p->scratch));
}

bool planner_is_successor(const struct planned_service *s, const struct deployment_service *old)
{
    struct bytes list = s->row.predecessors;
    bool is_named = false;
    for (struct bytes name; deployment_next_name(&list, &name);) {
        is_named |= bytes_eq(name, old->name);
    }
    return s->row.action == DEPLOYMENT_RELEASE &&
           (is_named || (s->next.progress.release > 0 &&
                         fleet_manifests_share_route(s->row.manifest, old->manifest)));
}

struct bytes planner_auth_of_successor(const struct project_plan *p,
                                       const struct deployment_service *old)
{
    SERVICES_FOREACH (p, s) {
        if (s->manifest.auth.len > 0 && planner_is_successor(s, old)) {
            return s->manifest.auth;
        }
    }
    return BYTES_LITERAL("");
}

/* ---- following ------------------------------------------------------------------------------- */

/* Runs a job, or waits for a ready instance: an unchanged release is stable even if its service is
 * down. Returns true when later services may start. */
static bool satisfy_dependents(struct project_plan *p, struct planned_service *s)
{
    struct deployment_progress *progress = &s->next.progress;
    struct fleet_row row;
    if (!s->manifest.job.given) {
        if (!s->can_serve && planner_is_overdue(p, s)) {
            planner_fail(
                s, BYTES_LITERAL("no instance is ready, and other services wait for this one"));
        }
        return s->can_serve;
    }
    if (progress->run == 0) {
        planner_send_order(p, s, FLEET_RUN_JOB);
        return false;
    }
    if (!planner_found(p, fleet_get_row(p->txn, FLEET_RUN, s->row.name, progress->run, &row)) ||
        row.run.state == FLEET_RUN_FAILED) {
        planner_fail(s, PLANNER_FORMAT(p, "run %u failed: %.*s", progress->run,
                                       BYTES_PRINT(row.run.reason)));
    }
    return row.run.state == FLEET_RUN_DONE;
}

/* To its user, a deployment is complete once monitoring begins. A later command for one service is
 * therefore no failure: the record takes over its result, and leaves the service alone. */
static void yield_to_user(struct planned_service *s)
{
    const struct deployment_member *member = &s->member;
    s->next.progress.state = DEPLOYMENT_SERVICE_SERVING;
    if (member->live.number == member->serving.number) {
        s->next.action = member->live.number > 0 ? DEPLOYMENT_KEEP : DEPLOYMENT_REMOVE;
        s->next.progress = (struct deployment_progress){DEPLOYMENT_SERVICE_SUCCEEDED,
                                                        .release = member->live.number};
    }
}

void planner_follow_release(struct project_plan *p, struct planned_service *s)
{
    struct deployment_progress *progress = &s->next.progress;
    const struct fleet_row *live = &s->member.live;
    const bool is_live = live->number > 0 && deployment_has_content(&s->row, &live->release);
    struct fleet_row own;
    if (progress->release == 0 || s->row.action != DEPLOYMENT_RELEASE ||
        progress->state >
            (planner_is_strict(p) ? DEPLOYMENT_SERVICE_SUCCEEDED : DEPLOYMENT_SERVICE_SERVING)) {
        return;
    }
    if (is_live && live->number > progress->release) {
        progress->release = live->number; /* another command has only given it new values */
    }
    const bool exists = planner_found(
        p, fleet_get_row(p->txn, FLEET_RELEASE, s->row.name, progress->release, &own));
    const uint32_t phase = own.release.phase;
    const bool is_awaited = s->is_awaited && progress->state == DEPLOYMENT_SERVICE_ROLLING &&
                            (p->next.state != DEPLOYMENT_ROLLING_BACK || progress->run > 0);
    const bool is_removed = !s->member.exists || s->member.service.removed;
    if (p->next.state == DEPLOYMENT_MONITORING && planner_is_strict(p) &&
        (is_removed || live->number > progress->release)) {
        yield_to_user(s);
    } else if (!exists || is_removed) {
        planner_fail(s, BYTES_LITERAL("the service was removed"));
    } else if (phase > FLEET_STABLE && phase != FLEET_RETIRED) {
        planner_fail(s, own.release.reason);
    } else if (!is_live && planner_is_strict(p)) {
        planner_fail(s, PLANNER_FORMAT(p, "another command has created release %u", live->number));
    } else if (phase < FLEET_WATCHING) {
        progress->state = DEPLOYMENT_SERVICE_ROLLING;
    } else if (!is_awaited || satisfy_dependents(p, s)) {
        progress->state =
            phase == FLEET_WATCHING ? DEPLOYMENT_SERVICE_SERVING : DEPLOYMENT_SERVICE_SUCCEEDED;
    }
}
