/* The simulator of the fleet: the invariants. */
#include "world.h"

#include <stdio.h>

enum {
    FAILURES_SHOWN = 5,
    CONCLUSIVE_MS = 5000,
    IDLE_MS = 10000,
    MOVE_RETRY_MS = 10 * 60000
};

#define NAMED(p) BYTES_PRINT((p)->app->name), (p)->number

static bool begins_with(struct bytes text, const char *prefix)
{
    return bytes_has_prefix(text, bytes_of_str(prefix));
}

static bool is_desired(const struct sim_instance *p)
{
    return p->has_row && p->row.desired != FLEET_GONE && !fleet_state_is_final(p->reported.state);
}

/* ---- the promise ----------------------------------------------------------------------------- */

/* As far as the leader can know. */
void record_available_instances(struct fleet_simulation *w)
{
    PROCS_FOREACH (w, p) {
        const struct sim_node *host = host_of(w, p);
        clk_ms silent_ms = unreachable_ms(w, host);
        bool is_reachable = silent_ms == 0 || (silent_ms < LOST_MS / 3 && host->cut_ms > w->led_ms);
        p->was_up = is_desired(p) && p->row.desired == FLEET_SERVING && host->is_member &&
                    is_reachable && p->reported.state == FLEET_READY &&
                    (p->reported.routed || p->spec->is_portless);
    }
}

static bool is_single_instance(const struct release_spec *spec)
{
    return spec->is_single;
}

static bool is_exclusive_release(const struct sim_service *app, uint32_t release)
{
    return release != 0 &&
           (is_single_instance(app->specs[release]) || app->specs[release]->stops_first);
}

static void check_availability(struct fleet_simulation *w, const struct sim_service *app)
{
    const struct fleet_rollout_state *d = &app->deployment;
    bool is_free = app->service.stopped || d->stable + d->candidate == 0 ||
                   is_exclusive_release(app, d->stable) || is_exclusive_release(app, d->candidate);
    uint32_t before = 0;
    uint32_t after = 0;
    PROCS_FOREACH (w, p) {
        if (p->app == app && p->was_up) {
            bool stays = p->has_row && p->row.desired == FLEET_SERVING;
            /* With nothing to go back to, or no capacity for that, what was turned down goes
             * first. */
            bool is_unwanted = app->phases[p->row.release] > FLEET_STABLE &&
                               (w->profile->is_tight || d->stable == 0);
            is_free = is_free || is_single_instance(p->spec) || (!stays && is_unwanted);
            before++;
            after += stays;
        }
        is_free = is_free || (p->app == app && p->has_row && p->spec->stops_first);
    }
    if (!is_free && after < before && after < d->count) {
        w->coverage->without_surge++;
        if (!w->profile->is_tight || after + 1 < d->count) {
            report_violation(w, "%.*s shall have %u up, and a plan has left %u of %u",
                             BYTES_PRINT(app->name), d->count, after, before);
        }
    }
}

void check_plan(struct fleet_simulation *w)
{
    for (const struct sim_service *app = w->apps; app < w->apps + w->app_count; app++) {
        check_availability(w, app);
    }
    PROCS_FOREACH (w, p) {
        const clk_ms cut_ms = host_of(w, p)->cut_ms;
        if (p->row.created_index == w->index && cut_ms != 0 && cut_ms < w->led_ms) {
            report_violation(w, "%.*s-%u is on a node that the leader never reached", NAMED(p));
        }
    }
}

/* ---- instances ------------------------------------------------------------------------------- */

void check_node_capacity(struct fleet_simulation *w, const struct sim_instance *placed)
{
    const struct release_spec *spec = placed->spec;
    uint32_t mib = 0;
    uint32_t same = 0;
    uint32_t running = 0;
    uint32_t tries = 0;
    PROCS_FOREACH (w, p) {
        bool is_kin = p->has_row && p->app == placed->app && p->row.role == placed->row.role;
        if (p->has_row && p->row.node == placed->row.node && p->row.role != FLEET_SMOKE &&
            !fleet_state_is_final(p->reported.state)) {
            mib += p->spec->mib;
            same += is_kin && p->row.release == placed->row.release;
        }
        running += is_kin && is_desired(p);
        const bool was_erased = !p->has_row && p->has_started && p->app == placed->app &&
                                p->row.created_index > p->app->run_index;
        tries += (is_kin || was_erased) && p->row.run == placed->row.run &&
                 p->row.task == placed->row.task;
    }
    if (mib > host_of(w, placed)->mib || (spec->per_node > 0 && same > spec->per_node)) {
        report_violation(w, "%.*s-%u is one too many on n%u", NAMED(placed), placed->row.node);
    }
    if (placed->row.role == FLEET_TASK && (running > spec->parallel || tries > spec->retries + 1)) {
        report_violation(w, "%.*s-%u is try %u, and one of %u at once", NAMED(placed), tries,
                         running);
    }
}

static bool is_release_command(const struct sim_instance *p)
{
    return fleet_is_release_command(p->row.role, p->row.task);
}

/* A release command starts at most once, never for a rollback, and not beside another one that is
 * still wanted. */
static void check_command_start(struct fleet_simulation *w, const struct sim_instance *proc)
{
    if (!proc->has_row) {
        return; /* its node is cut off, and the release's number may be in use again */
    }
    w->coverage->commands++;
    if (!proc->app->may_migrate[proc->row.release]) {
        report_violation(w, "%.*s-%u repeats a release command", NAMED(proc));
    }
    proc->app->may_migrate[proc->row.release] = false;
    PROCS_FOREACH (w, p) {
        if (p->app == proc->app && p->runs && is_release_command(p) && is_desired(p) &&
            is_desired(proc)) {
            report_violation(w, "%.*s-%u migrates while %.*s-%u does", NAMED(proc), NAMED(p));
        }
    }
}

/* The volumes that the instance may write to, as bits. */
static uint32_t volumes_of(const struct sim_instance *p)
{
    const bool has_any = p->row.role == FLEET_SERVER || p->row.role == FLEET_TASK ||
                         fleet_is_release_command(p->row.role, p->row.task);
    return has_any && !p->is_abandoned ? p->spec->volumes : 0;
}

static void check_volumes_at_start(struct fleet_simulation *w, const struct sim_instance *proc)
{
    w->coverage->volume_starts += volumes_of(proc) != 0;
    for (uint32_t i = 0; i < VOLUMES; i++) {
        const struct fleet_volume *volume = &w->volumes[i];
        if ((volumes_of(proc) >> i & 1) != 0 &&
            (volume->home.node != proc->row.node || volume->next.id != 0)) {
            report_violation(w, "%.*s-%u starts away from volume %u, or during a copy", NAMED(proc),
                             i);
        }
    }
    PROCS_FOREACH (w, p) {
        const bool must_exclude =
            p->app == proc->app || (p->spec->is_database && proc->spec->is_database);
        if (p != proc && must_exclude && p->runs && p->row.role == FLEET_SERVER &&
            proc->row.role == FLEET_SERVER && (volumes_of(p) & volumes_of(proc)) != 0 &&
            (p->spec->is_single || proc->spec->is_single)) {
            report_violation(w, "%.*s-%u starts while %.*s-%u writes", NAMED(proc), NAMED(p));
        }
    }
}

void check_volume(struct fleet_simulation *w, uint32_t place, const struct fleet_volume *volume)
{
    const struct fleet_volume_directory was = w->volumes[place].home;
    const bool is_switched =
        was.node != 0 && (was.node != volume->home.node || was.id != volume->home.id);
    trace(w, "volume %u is on n%u, next n%u", place, volume->home.node, volume->next.node);
    w->volumes[place] = *volume;
    w->coverage->volume_switches += is_switched;
    PROCS_FOREACH (w, p) {
        if (is_switched && p->runs && (volumes_of(p) >> place & 1) != 0) {
            report_violation(w, "volume %u is replaced while %.*s-%u writes", place, NAMED(p));
        }
    }
}

void check_start(struct fleet_simulation *w, const struct sim_instance *proc)
{
    check_volumes_at_start(w, proc);
    if (is_release_command(proc)) {
        check_command_start(w, proc);
    }
    if (proc->row.role != FLEET_SERVER || proc->is_written_off) {
        return;
    }
    w->coverage->exclusive_starts += proc->spec->is_exclusive;
    PROCS_FOREACH (w, p) {
        if (p != proc && p->app == proc->app && p->runs && p->row.role == FLEET_SERVER &&
            (p->spec->is_exclusive || proc->spec->is_exclusive) && !p->is_written_off) {
            report_violation(w, "%.*s-%u starts while %.*s-%u runs", NAMED(proc), NAMED(p));
        }
    }
}

/* A new instance of a release that stops first takes the place of an instance that has ended. */
static void check_vacancy(struct fleet_simulation *w, const struct sim_instance *placed)
{
    const uint32_t count = placed->app->deployment.count;
    uint32_t others = 0;
    PROCS_FOREACH (w, p) {
        others += p != placed && p->app == placed->app && p->runs && p->row.role == FLEET_SERVER &&
                  !p->is_written_off && !p->is_abandoned;
    }
    if (others > 0 && others >= count) {
        report_violation(w, "%.*s-%u is placed beside %u of %u", NAMED(placed), others, count);
    }
}

void check_move(struct fleet_simulation *w, const struct sim_instance *placed)
{
    const struct sim_service *app = placed->app;
    if (placed->spec->stops_first && placed->row.role == FLEET_SERVER) {
        check_vacancy(w, placed);
    }
    if (!rollout_is_rebalance_replacement(&placed->row)) {
        return;
    }
    uint32_t others = 0;
    w->coverage->moves++;
    PROCS_FOREACH (w, p) {
        others += p != placed && p->app == app && p->has_row && p->row.desired != FLEET_GONE &&
                  !is_release_command(p);
    }
    if (app->is_job || is_single_instance(placed->spec) || app->deployment.candidate != 0 ||
        others < 2 || others != app->deployment.count) {
        report_violation(w, "%.*s-%u moves a service that must stay as it is", NAMED(placed));
    }
    const clk_ms failed_ms = app->move_failed_ms[placed->row.node - 1];
    if (failed_ms != 0 && placed->row.desired_ms < failed_ms + MOVE_RETRY_MS) {
        report_violation(w, "%.*s-%u repeats a move that has just failed", NAMED(placed));
    }
}

/* A failed move counts until the service runs on that node anyway, or has another release. */
static void note_failed_moves(struct fleet_simulation *w, const struct sim_instance *p,
                              const struct fleet_instance *row)
{
    clk_ms *failed_ms = &p->app->move_failed_ms[row->node - 1];
    if (!rollout_is_rebalance_replacement(row)) {
        *failed_ms = 0;
    } else if (row->desired == FLEET_GONE && p->row.desired != FLEET_GONE) {
        *failed_ms = row->desired_ms;
        w->coverage->moves_failed++;
    }
}

void check_desired_state(struct fleet_simulation *w, const struct sim_instance *p,
                         const struct fleet_instance *row)
{
    if (p->app->specs[row->release] != p->spec || row->node != p->row.node ||
        (p->row.desired == FLEET_GONE && row->desired != FLEET_GONE)) {
        report_violation(w, "%.*s-%u has become another one", NAMED(p));
    }
    note_failed_moves(w, p, row);
    bool is_untried =
        (p->spec->flaw == FLAW_GATE && (row->role != FLEET_GATE || is_release_command(p))) ||
        (p->spec->has_command && !p->spec->has_migrated && row->role != FLEET_GATE) ||
        (p->spec->flaw == FLAW_SMOKE && row->desired == FLEET_SERVING);
    if (is_untried) {
        report_violation(w, "%.*s-%u has not passed its tests", NAMED(p));
    }
}

/* ---- releases and runs ----------------------------------------------------------------------- */

/* An adaptive step ends early only on evidence that one leader has seen for a while. */
void check_step(struct fleet_simulation *w, const struct sim_service *app,
                const struct fleet_rollout_state *next)
{
    const struct fleet_rollout_state *now = &app->deployment;
    const struct release_spec *spec = app->specs[now->candidate];
    const struct step_evidence *seen = &w->evidence[app - w->apps];
    if (spec == NULL || !spec->is_adaptive || next->candidate != now->candidate ||
        now->step_ms == 0 || next->step <= now->step ||
        seen->now_ms >= now->step_ms + spec->step_ms) {
        return;
    }
    w->coverage->early_steps++;
    const clk_ms since_ms = max_u64(now->step_ms, seen->led_ms);
    const bool is_idle = seen->is_idle && spec->promotes_idle && !spec->is_portless;
    if (!(seen->is_conclusive && seen->now_ms >= since_ms + CONCLUSIVE_MS) &&
        !(is_idle && seen->now_ms >= since_ms + IDLE_MS)) {
        report_violation(w, "a step of release %u has ended without evidence", now->candidate);
    }
}

void check_release(struct fleet_simulation *w, struct sim_service *app, const struct fleet_row *row)
{
    const struct fleet_release *release = &row->release;
    struct release_spec *spec = &w->specs[release->hash.data[0]];
    uint32_t was = app->phases[row->number];
    trace(w, "%.*s: release %u (hash %u) is %s: %.*s", BYTES_PRINT(app->name), row->number,
          release->hash.data[0], FLEET_PHASE_NAMES[release->phase], BYTES_PRINT(release->reason));
    app->specs[row->number] = spec;
    app->phases[row->number] = release->phase;
    if (release->phase == FLEET_SUBMITTED) {
        app->may_migrate[row->number] = release->repeats == 0;
    }
    memset(app->move_failed_ms, 0, sizeof(app->move_failed_ms));
    w->coverage->phases[release->phase]++;
    if (release->phase < was || was > FLEET_STABLE) {
        report_violation(w, "release %u goes on from %s", row->number, FLEET_PHASE_NAMES[was]);
    }
    bool cannot_serve = spec->flaw >= FLAW_SMOKE && spec->flaw <= FLAW_UNUSABLE && !app->is_job;
    if (release->phase == FLEET_STABLE &&
        (spec->flaw == FLAW_GATE || spec->flaw == FLAW_COMMAND || cannot_serve)) {
        report_violation(w, "release %u is stable with flaw %u", row->number, spec->flaw);
    }
    bool has_failed = release->phase == FLEET_FAILED || release->phase == FLEET_ROLLED_BACK;
    bool is_by_people = begins_with(release->reason, "sim rolled back") ||
                        begins_with(release->reason, "the service was stopped") ||
                        begins_with(release->reason, "too few requests");
    const bool is_command_lost =
        begins_with(release->reason, "the release command failed") &&
        memmem(release->reason.data, release->reason.len, "was lost", 8) != NULL;
    w->coverage->commands_lost += is_command_lost;
    w->coverage->unverified +=
        has_failed && memmem(release->reason.data, release->reason.len, FLEET_NOT_VERIFIED,
                             strlen(FLEET_NOT_VERIFIED)) != NULL;
    if (has_failed && spec->flaw == FLAW_NONE && !spec->was_hurt && !is_by_people &&
        !is_command_lost && !begins_with(release->reason, "no progress")) {
        report_violation(w, "release %u is sound, and has failed: %.*s", row->number,
                         BYTES_PRINT(release->reason));
    }
}

static void check_task_results(struct fleet_simulation *w, const struct sim_service *app,
                               const struct fleet_row *row)
{
    uint32_t passed = 0;
    PROCS_FOREACH (w, p) {
        if (p->app == app && p->has_row && p->row.role == FLEET_TASK && p->row.run == row->number &&
            p->row.desired != FLEET_GONE && p->is.cause == FLEET_EXITED && p->is.exit_code == 0) {
            passed |= 1U << p->row.task;
        }
    }
    if (row->run.tasks == 0 || passed != (1U << row->run.tasks) - 1) {
        report_violation(w, "run %u is done, and not all of its tasks are", row->number);
    }
}

/* An attempt that its node never claimed does not fail a run that other nodes can take. */
static void check_blamed_attempt(struct fleet_simulation *w, const struct sim_service *app,
                                 const struct fleet_row *row)
{
    PROCS_FOREACH (w, p) {
        char blame[64];
        (void)snprintf(blame, sizeof(blame), "-%u on n%u was lost", p->number, p->row.node);
        if (p->app == app && p->has_row && p->reported.state == FLEET_FETCHING &&
            !p->spec->is_on_each_node &&
            memmem(row->run.reason.data, row->run.reason.len, blame, strlen(blame)) != NULL) {
            report_violation(w, "%.*s-%u never started, and fails its run", NAMED(p));
        }
    }
}

void check_run(struct fleet_simulation *w, struct sim_service *app, const struct fleet_row *row)
{
    const struct fleet_job_run *run = &row->run;
    trace(w, "%.*s: run %u is %s: %.*s", BYTES_PRINT(app->name), row->number,
          FLEET_RUN_STATE_NAMES[run->state], BYTES_PRINT(run->reason));
    w->coverage->run_states[run->state]++;
    if (row->number > app->last_run && run->who.len == 0) {
        w->coverage->scheduled++;
        const bool is_repeated = run->created_ms / 60000 <= app->scheduled_minute;
        if ((is_repeated && app->date_steps-- == 0) || app->open_runs > 0) {
            report_violation(w, "run %u is one too many of its schedule", row->number);
        }
        app->scheduled_minute = run->created_ms / 60000;
    }
    app->open_runs += row->number > app->last_run;
    app->open_runs -= run->state >= FLEET_RUN_DONE;
    app->last_run = row->number > app->last_run ? row->number : app->last_run;
    if (run->state == FLEET_RUN_DONE) {
        check_task_results(w, app, row);
    } else if (run->state == FLEET_RUN_RUNNING) {
        app->run_index = w->index - 1;
    } else if (run->state == FLEET_RUN_FAILED) {
        check_blamed_attempt(w, app, row);
    }
}

bool have_all_ended(struct fleet_simulation *w)
{
    bool have = true;
    for (struct sim_service *app = w->apps; app < w->apps + w->app_count; app++) {
        for (uint32_t i = 1; i <= app->service.last_release; i++) {
            have = have && fleet_phase_is_final(app->phases[i]);
        }
        /* A schedule makes more: the runs of the storm count, and they end in their order. */
        app->stormy_runs = app->stormy_runs == 0 ? app->last_run : app->stormy_runs;
        have = have && app->last_run - app->open_runs >= app->stormy_runs;
    }
    return have;
}

/* ---- at rest --------------------------------------------------------------------------------- */

static bool has_capacity(struct fleet_simulation *w, const struct sim_service *app,
                         const struct sim_node *host)
{
    const struct release_spec *spec = app->specs[app->deployment.stable];
    uint32_t mib = spec->mib;
    uint32_t same = 0;
    PROCS_FOREACH (w, p) {
        mib += host_of(w, p) == host && p->runs ? p->spec->mib : 0;
        same += host_of(w, p) == host && p->runs && p->app == app && p->spec == spec;
        if (p->runs && p->app != app && p->spec->is_database && spec->is_database) {
            return false;
        }
    }
    bool is_open = !host->is_draining;
    for (uint32_t i = 0; i < VOLUMES; i++) {
        const uint32_t home = (spec->volumes >> i & 1) != 0 ? w->volumes[i].home.node : 0;
        if (home != 0 && &w->hosts[home - 1] != host) {
            return false;
        }
        is_open = is_open || home != 0;
    }
    return host->is_member && is_open && mib <= host->mib &&
           (spec->per_node == 0 || same < spec->per_node);
}

/* Of a service that has its count. Nodes with even and odd ids are the two zones. */
static void check_spread(struct fleet_simulation *w, const struct sim_service *app)
{
    const bool by_zone = app->specs[app->deployment.stable]->is_spread_by_zone;
    uint32_t on[HOSTS] = {0};
    uint32_t in[2] = {0};
    PROCS_FOREACH (w, p) {
        const bool counts = p->app == app && p->runs && host_of(w, p)->is_member;
        on[p->row.node - 1] += counts;
        in[by_zone ? (p->row.node - 1) % 2 : 0] += counts;
    }
    for (uint32_t pair = 0; pair < HOSTS * HOSTS; pair++) {
        const uint32_t from = pair / HOSTS;
        const uint32_t to = pair % HOSTS;
        const bool is_uneven = by_zone && from % 2 != to % 2
                                   ? on[from] > 0 && in[from % 2] > in[to % 2] + 1
                                   : on[from] > on[to] + 1;
        if (is_uneven && has_capacity(w, app, &w->hosts[to])) {
            report_violation(w, "%.*s has %u on n%u and %u on n%u", BYTES_PRINT(app->name),
                             on[from], from + 1, on[to], to + 1);
        }
    }
}

static void check_service_steady_state(struct fleet_simulation *w, const struct sim_service *app)
{
    const struct fleet_rollout_state *d = &app->deployment;
    uint32_t count = app->service.stopped || app->is_job || d->stable == 0 ? 0 : d->count;
    uint32_t rows = 0;
    uint32_t running = 0;
    uint32_t fresh = 0;
    bool has_space = false;
    for (const struct sim_node *host = w->hosts; count > 0 && host < w->hosts + HOSTS; host++) {
        has_space = has_space || has_capacity(w, app, host);
    }
    PROCS_FOREACH (w, p) {
        rows += p->app == app && p->has_row && p->row.role != FLEET_TASK &&
                !(rollout_is_rebalance_replacement(&p->row) && p->row.release == d->stable);
        if (p->app == app && p->runs && host_of(w, p)->is_member) {
            running++;
            fresh += p->row.release == d->stable && p->row.desired == FLEET_SERVING &&
                     p->row.created_index > app->service.restarted &&
                     (!host_of(w, p)->is_draining || p->spec->volumes != 0);
        }
    }
    bool is_met = fresh == count && d->weighted == 0 && d->waiting.len == 0;
    if (running > count || (!is_met && (has_space || count == 0 || d->waiting.len == 0))) {
        report_violation(w, "%.*s shall have %u: %u run, %u as they should", BYTES_PRINT(app->name),
                         count, running, fresh);
    }
    /* A service that stops first is not moved to a node on which it has failed. */
    if (is_met && count > 1 && !(app->specs[d->stable]->stops_first && rows > running)) {
        check_spread(w, app);
    }
    if (rows > running + FAILURES_SHOWN || app->service.removed || app->open_runs > 0) {
        report_violation(w, "%.*s keeps what is of no use", BYTES_PRINT(app->name));
    }
}

void check_steady_state(struct fleet_simulation *w)
{
    for (const struct sim_service *app = w->apps; app < w->apps + w->app_count; app++) {
        check_service_steady_state(w, app);
    }
    for (const struct sim_node *host = w->hosts; host < w->hosts + HOSTS; host++) {
        if (host->has_offered && !host->is_member) {
            report_violation(w, "a node that has left keeps its row");
        }
    }
}
