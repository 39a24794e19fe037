/* The simulator of the fleet: the log, the leader, and the run. See world.h. */
#include "world.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define BEGIN_MS UINT64_C(1800000000000)

enum {
    SKEW_MOST_MS = 90000,
    ENDED_WITHIN_MS = 3600000,
    REST_AFTER_MS = 15 * 60000, /* longer than any back-off */
    LATE_TIMER_MS = 60000,
    STEPS_MOST = 200000
};

static const struct fleet_simulation *under_way;

void sim_describe(char *text, size_t size)
{
    const struct fleet_simulation *w = under_way;
    snprintf(text, size, "seed %" PRIu64 " profile %s at %" PRIu64 " ms", w->seed, w->profile->name,
             w->now_ms - BEGIN_MS);
}

void report_violation(const struct fleet_simulation *w, const char *format, ...)
{
    char where[128];
    va_list arguments;
    CHECK(w == under_way);
    sim_describe(where, sizeof(where));
    printf("VIOLATION %s: ", where);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
    fflush(stdout);
    _Exit(1);
}

void trace(const struct fleet_simulation *w, const char *format, ...)
{
    if (w->verbose > 0) {
        va_list arguments;
        printf("%8" PRIu64 " ", w->now_ms - BEGIN_MS);
        va_start(arguments, format);
        vprintf(format, arguments);
        va_end(arguments);
        printf("\n");
    }
}

uint32_t random_between(struct fleet_simulation *w, uint32_t low, uint32_t high)
{
    return (uint32_t)rnd_range(&w->rnd, low, high);
}

bool with_probability(struct fleet_simulation *w, uint32_t chance)
{
    return rnd_below(&w->rnd, 100) < chance;
}

clk_ms random_delay(struct fleet_simulation *w)
{
    return w->is_storm && with_probability(w, 8) ? random_between(w, 100, 4000)
                                                 : random_between(w, 1, 20);
}

struct sim_node *host_of(struct fleet_simulation *w, const struct sim_instance *proc)
{
    return &w->hosts[proc->row.node - 1];
}

/* ---- the log --------------------------------------------------------------------------------- */

struct pending_command *propose(struct fleet_simulation *w, uint16_t kind)
{
    struct pending_command *command = w->commands;
    while (command->kind != 0) {
        command++;
        CHECK(command < w->commands + COMMANDS);
    }
    *command = (struct pending_command){kind, w->now_ms + random_delay(w), .body = command->body};
    buf_clear(&command->body);
    return command;
}

static void record_changed_row(struct apply_sink *self, const struct apply_change *change)
{
    struct fleet_simulation *w = (struct fleet_simulation *)self;
    struct fleet_row row = {0};
    if (change->table == TABLE_FLEET && fleet_key_decode(change->key, &row)) {
        row.name = row.kind == FLEET_NODE ? BYTES_LITERAL("")
                                          : bytes_of(&"abc"[row.name.data[0] - 'a'], 1);
        MUST(buf_append(&w->changed, bytes_of(&row, sizeof(row))));
    }
}

static void record_deployment(struct fleet_simulation *w, struct sim_service *app,
                              const struct fleet_rollout_state *d)
{
    trace(w, "%.*s: stable %u candidate %u count %u, %u gets %u, waits for: %.*s",
          BYTES_PRINT(app->name), d->stable, d->candidate, d->count, d->weighted, d->share,
          BYTES_PRINT(d->waiting));
    check_step(w, app, d);
    app->deployment = *d;
}

static void apply_changed_row(struct fleet_simulation *w, struct fleet_row row)
{
    bool is_there = fleet_get_row(&w->txn, row.kind, row.name, row.number, &row) == ERR_OK;
    if (row.kind == FLEET_NODE) {
        w->hosts[row.number - 1].has_offered = is_there;
        w->hosts[row.number - 1].is_draining = is_there && row.node.draining;
        host_schedule_sync(w, &w->hosts[row.number - 1]);
        mark_dirty(w, NULL);
        return;
    }
    if (row.kind == FLEET_VOLUME) {
        check_volume(w, (uint32_t)(row.name.data[0] - 'a'), &row.volume);
        mark_dirty(w, NULL);
    }
    if (row.kind == FLEET_VOLUME || row.kind == FLEET_DISCARD) {
        return;
    }
    struct sim_service *app = &w->apps[row.name.data[0] - 'a'];
    mark_dirty(w, app);
    if (row.kind == FLEET_INSTANCE || row.kind == FLEET_REPORT) {
        proc_apply_row(w, app, &row, is_there);
    } else if (row.kind == FLEET_SERVICE && !is_there) {
        trace(w, "%.*s is no more", BYTES_PRINT(app->name));
        *app = (struct sim_service){app->name, app->is_job, app->is_exclusive, app->load,
                                    .verdict = app->verdict};
    } else if (row.kind == FLEET_SERVICE) {
        app->service = row.service;
    } else if (row.kind == FLEET_DEPLOYMENT && is_there) {
        record_deployment(w, app, &row.deployment);
    } else if (row.kind == FLEET_RELEASE && is_there) {
        check_release(w, app, &row);
    } else if (is_there) {
        check_run(w, app, &row);
    }
}

static void apply_command(struct fleet_simulation *w, struct pending_command *command)
{
    struct apply_result result = {0};
    w->evidence = command->evidence;
    clk_ms wall_ms = w->now_ms + w->ahead_ms;
    w->entry_ms = wall_ms > w->entry_ms ? wall_ms : w->entry_ms;
    w->applied_ms = w->now_ms;
    struct apply a = {&w->txn,
                      ++w->index,
                      w->entry_ms,
                      BYTES_LITERAL("sim"),
                      .changes = &w->sink,
                      .record = &w->record,
                      .result = &result};
    uint16_t kind = command->kind;
    buf_clear(&w->changed);
    MUST(fleet_apply(&a, kind, buf_bytes(&command->body)));
    command->kind = 0;
    w->fingerprint = (w->fingerprint ^ command->body.len ^ w->now_ms) * UINT64_C(0x100000001b3);
    if (result.err == ERR_BAD_INPUT) {
        report_violation(w, "command %x is refused: %s", kind, result.reason);
    }
    for (size_t at = 0; at < w->changed.len; at += sizeof(struct fleet_row)) {
        struct fleet_row row;
        memcpy(&row, w->changed.data + at, sizeof(row));
        apply_changed_row(w, row);
    }
    PROCS_FOREACH (w, p) {
        if (p->row.created_index == w->index) {
            check_node_capacity(w, p);
            check_move(w, p);
        }
    }
    if (command->host != NULL) {
        command->host->is_proposing = false;
        host_schedule_sync(w, command->host);
    }
    w->coverage->plans += kind == FLEET_CMD_PLAN;
    w->coverage->plans_refused += kind == FLEET_CMD_PLAN && result.err != ERR_OK;
    if (kind == FLEET_CMD_PLAN && command->leader == w->leader) {
        w->is_planning = false;
        if (result.err == ERR_OK) {
            check_plan(w);
        } else {
            mark_dirty(w, NULL);
        }
    }
}

/* ---- the leader ------------------------------------------------------------------------------ */

void mark_dirty(struct fleet_simulation *w, struct sim_service *app)
{
    for (uint32_t i = 0; i < w->app_count; i++) {
        w->apps[i].is_dirty = w->apps[i].is_dirty || app == NULL || app == &w->apps[i];
    }
    w->evaluate_ms = w->evaluate_ms == NEVER ? w->now_ms + 5 : w->evaluate_ms;
    w->idle_evaluations = 0;
}

/* The date is 40 days ahead, right, or 40 days behind, in turns. */
static void step_wall_clock(struct fleet_simulation *w)
{
    w->date_offset_ms = (1 - (int64_t)(w->leader / 2 % 3)) * 40 * 86400 * 1000;
    for (uint32_t i = 0; i < w->app_count; i++) {
        w->apps[i].date_steps++;
    }
    trace(w, "the date is %" PRId64 " ms off", w->date_offset_ms);
}

/* The plan of the one before is lost, or comes whenever it likes. */
void change_leader(struct fleet_simulation *w)
{
    for (struct pending_command *command = w->commands; command < w->commands + COMMANDS;
         command++) {
        if (command->kind == FLEET_CMD_PLAN && command->leader == w->leader) {
            command->kind = with_probability(w, 25) ? 0 : command->kind;
            command->at_ms += with_probability(w, 50) ? random_between(w, 0, 10000) : 0;
        }
    }
    w->leader++;
    w->ahead_ms = with_probability(w, 50) ? random_between(w, 0, SKEW_MOST_MS) : w->ahead_ms;
    w->led_ms = w->now_ms;
    if (w->leader % 2 == 0 && w->seed % 2 == 0) {
        step_wall_clock(w);
    }
    for (struct sim_node *host = w->hosts; host < w->hosts + HOSTS; host++) {
        host->presence = (struct rollout_outage_history){0};
    }
    w->is_planning = false;
    trace(w, "another leader, %" PRIu64 " ms ahead", w->ahead_ms);
    mark_dirty(w, NULL);
    w->evaluate_ms = w->now_ms; /* as in the deployer: no node has been silent for any time yet */
}

clk_ms unreachable_ms(const struct fleet_simulation *w, const struct sim_node *host)
{
    return host->cut_ms == 0 ? 0
                             : w->now_ms - (host->cut_ms > w->led_ms ? host->cut_ms : w->led_ms);
}

static void get_advice(void *self, const struct rollout_analysis_input *subject,
                       struct rollout_analysis_result *ret_advice)
{
    const struct fleet_simulation *w = self;
    const struct sim_service *app = &w->apps[subject->name.data[0] - 'a'];
    const struct release_spec *spec = app->specs[subject->deployment->candidate];
    *ret_advice = (struct rollout_analysis_result){
        .has_count = true,
        .count = app->load,
        .count_reason = BYTES_LITERAL("the load"),
        .verdict = spec != NULL && spec->flaw == FLAW_ANSWERS ? ROLLOUT_FAIL : app->verdict,
    };
    ret_advice->is_conclusive = ret_advice->verdict == ROLLOUT_PASS && app->is_clear;
    ret_advice->is_unmeasured = ret_advice->is_gateway_idle =
        ret_advice->verdict == ROLLOUT_TOO_FEW && app->is_clear;
    w->evidence[app - w->apps] =
        (struct step_evidence){ret_advice->is_conclusive, ret_advice->is_gateway_idle,
                               w->now_ms + w->ahead_ms, w->led_ms + w->ahead_ms};
}

static void set_service_due(void *self, struct bytes name, clk_ms when_ms)
{
    ((struct fleet_simulation *)self)->apps[name.data[0] - 'a'].due_ms = when_ms;
}

static size_t list_members(struct fleet_simulation *w, struct rollout_member_status *members)
{
    static const char *const names[HOSTS] = {"n1", "n2", "n3", "n4", "n5"};
    size_t count = 0;
    for (uint32_t i = 0; i < HOSTS; i++) {
        clk_ms silent_ms = unreachable_ms(w, &w->hosts[i]);
        if (w->hosts[i].is_member) {
            members[count++] = (struct rollout_member_status){
                i + 1, bytes_of_str(names[i]), silent_ms,
                .steady_ms = rollout_track_outages(&w->hosts[i].presence, silent_ms,
                                                   w->now_ms + w->ahead_ms)};
        }
        if (silent_ms >= LOST_MS && silent_ms - LOST_MS < w->now_ms - w->evaluated_ms) {
            mark_dirty(w, NULL);
        }
    }
    PROCS_FOREACH (w, p) {
        bool is_lost = !host_of(w, p)->is_member || unreachable_ms(w, host_of(w, p)) >= LOST_MS;
        p->is_written_off = p->is_written_off || (is_lost && !p->spec->is_exclusive);
        p->is_abandoned = p->is_abandoned || !host_of(w, p)->is_member;
    }
    return count;
}

/* Evaluates only the services that are dirty or due, as rollout.h allows, so that a missing trigger
 * leaves work undone. Returns whether it has made a plan. */
static bool evaluate_services(struct fleet_simulation *w)
{
    struct rollout_member_status members[HOSTS];
    struct bytes names[APPS];
    struct rollout_planner_input input = {&w->txn,
                                          w->now_ms + w->ahead_ms,
                                          w->led_ms + w->ahead_ms,
                                          LOST_MS,
                                          members,
                                          list_members(w, members),
                                          names,
                                          .self = w,
                                          .analyze = get_advice,
                                          .due = set_service_due,
                                          .rebalances = true,
                                          .date_offset_ms = w->date_offset_ms};
    for (struct sim_service *app = w->apps; app < w->apps + w->app_count; app++) {
        if (app->is_dirty || (app->due_ms != 0 && app->due_ms <= input.now_ms)) {
            names[input.name_count++] = app->name;
            app->is_dirty = false;
            app->due_ms = 0;
        }
    }
    input.names = input.name_count == w->app_count ? NULL : names;
    w->evaluate_ms = NEVER;
    w->evaluated_ms = w->now_ms;
    w->coverage->evaluations++;
    struct pending_command *command = propose(w, FLEET_CMD_PLAN);
    w->evidence = command->evidence;
    MUST(rollout_build_plan(&input, &command->body));
    command->leader = w->leader;
    w->is_planning = command->body.len > 0;
    w->idle_evaluations += !w->is_planning;
    command->kind = w->is_planning ? command->kind : 0;
    if (w->is_planning) {
        record_available_instances(w);
    }
    return w->is_planning;
}

static clk_ms earlier_of(clk_ms a, clk_ms b)
{
    return a < b ? a : b;
}

static clk_ms next_evaluation_ms(const struct fleet_simulation *w)
{
    clk_ms when_ms = NEVER;
    for (uint32_t i = 0; i < w->app_count; i++) {
        when_ms =
            earlier_of(when_ms, w->apps[i].due_ms == 0 ? NEVER : w->apps[i].due_ms - w->ahead_ms);
    }
    /* Evaluations that keep finding nothing cost the simulator most of its time; a timer may be
     * late. */
    if (when_ms != NEVER && w->idle_evaluations > 2 && when_ms < w->evaluated_ms + 2000) {
        when_ms += earlier_of((clk_ms)250 << earlier_of(w->idle_evaluations, 10), LATE_TIMER_MS);
    }
    for (const struct sim_node *host = w->hosts; host < w->hosts + HOSTS; host++) {
        clk_ms lost_ms = w->now_ms - unreachable_ms(w, host) + LOST_MS;
        when_ms =
            earlier_of(when_ms, host->cut_ms != 0 && lost_ms > w->evaluated_ms ? lost_ms : NEVER);
    }
    return w->is_planning ? NEVER : earlier_of(when_ms, w->evaluate_ms);
}

/* ---- the run --------------------------------------------------------------------------------- */

/* The next thing that happens, if it does until then. */
static bool run_next_event(struct fleet_simulation *w, clk_ms until_ms)
{
    clk_ms when_ms = next_evaluation_ms(w);
    struct pending_command *command = NULL;
    struct sim_node *host = NULL;
    struct sim_instance *proc = NULL;
    for (struct pending_command *at = w->commands; at < w->commands + COMMANDS; at++) {
        command = at->kind != 0 && at->at_ms < when_ms ? at : command;
        when_ms = command == at ? at->at_ms : when_ms;
    }
    for (struct sim_node *at = w->hosts; at < w->hosts + HOSTS; at++) {
        host = at->sync_ms < when_ms ? at : host;
        when_ms = earlier_of(when_ms, at->sync_ms);
    }
    PROCS_FOREACH (w, p) {
        proc = earlier_of(p->next_ms, p->lease_ms) < when_ms ? p : proc;
        when_ms = earlier_of(when_ms, earlier_of(p->next_ms, p->lease_ms));
    }
    if (when_ms > until_ms) {
        w->now_ms = until_ms;
        return false;
    }
    w->now_ms = when_ms > w->now_ms ? when_ms : w->now_ms;
    if (proc != NULL) {
        proc_step(w, proc);
    } else if (host != NULL) {
        host_sync(w, host);
    } else if (command != NULL) {
        apply_command(w, command);
        inject_fault_after_entry(w);
    } else {
        evaluate_services(w);
    }
    return true;
}

static void advance_time(struct fleet_simulation *w, clk_ms span_ms)
{
    clk_ms until_ms = w->now_ms + span_ms;
    for (uint32_t steps = 0; run_next_event(w, until_ms); steps++) {
        if (steps == STEPS_MOST) {
            report_violation(w, "there is no end of plans");
        }
    }
}

static void run_fault_phase(struct fleet_simulation *w)
{
    advance_time(w, with_probability(w, 70) ? 12000 : 0);
    w->is_storm = true;
    for (uint32_t left = random_between(w, 4, 24); left > 0; left--) {
        advance_time(w, with_probability(w, 30) ? random_between(w, 0, 60)
                                                : random_between(w, 0, 12000));
        inject_random_event(w);
    }
    advance_time(w, random_between(w, 0, 20000));
    w->is_storm = false;
}

static void run_recovery_phase(struct fleet_simulation *w)
{
    trace(w, "the nodes heal");
    for (struct sim_node *host = w->hosts; host < w->hosts + HOSTS; host++) {
        host_heal(w, host);
    }
    advance_time(w, 15000);
    for (clk_ms since_ms = w->now_ms; !have_all_ended(w); advance_time(w, 5000)) {
        if (w->now_ms > since_ms + ENDED_WITHIN_MS) {
            report_violation(w, "a release or a run has no end");
        }
    }
    trace(w, "the programs heal");
    w->are_flaws_fixed = true;
    PROCS_FOREACH (w, p) {
        p->next_ms = p->is_known ? earlier_of(p->next_ms, w->now_ms) : p->next_ms;
    }
    for (struct sim_service *app = w->apps; app < w->apps + w->app_count; app++) {
        if (app->is_job) {
            MUST(fleet_operation_encode(FLEET_STOP, app->name, 0,
                                        &propose(w, FLEET_CMD_ORDER)->body));
        }
    }
    clk_ms since_ms = w->now_ms;
    do {
        advance_time(w, REST_AFTER_MS / 3);
        if (w->applied_ms > since_ms + ENDED_WITHIN_MS) {
            report_violation(w, "plans are still made");
        }
    } while (w->now_ms < w->applied_ms + REST_AFTER_MS);
    mark_dirty(w, NULL);
    if (evaluate_services(w)) {
        report_violation(w, "there was something to do, and no time was named for it");
    }
    check_steady_state(w);
}

uint64_t sim_run(uint64_t seed, size_t profile, int verbose, struct sim_coverage *coverage)
{
    struct fleet_simulation *w = mem_alloc(sizeof(*w));
    under_way = w;
    w->sink.change = record_changed_row;
    w->seed = seed;
    w->profile = profile_at(profile);
    w->verbose = verbose;
    w->coverage = coverage;
    w->now_ms = BEGIN_MS;
    w->mem = table_mem_new();
    rnd_init(&w->rnd, seed);
    table_txn_init(&w->txn, table_mem_backend(), w->mem, 1, false);
    buf_init(&w->record, TABLE_VALUE_MAX);
    buf_init(&w->changed, TABLE_VALUE_MAX);
    for (size_t i = 0; i < COMMANDS; i++) {
        buf_init(&w->commands[i].body, TABLE_VALUE_MAX);
    }
    set_up_simulation(w);
    run_fault_phase(w);
    run_recovery_phase(w);
    coverage->runs++;
    uint64_t fingerprint = w->fingerprint;
    for (size_t i = 0; i < COMMANDS; i++) {
        buf_done(&w->commands[i].body);
    }
    for (size_t i = 0; i < w->spec_count; i++) {
        buf_done(&w->manifests[i]);
    }
    buf_done(&w->changed);
    buf_done(&w->record);
    table_mem_free(w->mem);
    mem_free(w);
    return fingerprint;
}

void sim_coverage_print(const struct sim_coverage *c, double took)
{
    printf("%" PRIu64 " runs in %.1f s\n", c->runs, took);
    sim_print_counter("looks", c->evaluations);
    sim_print_counter("plans", c->plans);
    sim_print_counter("plans refused as stale", c->plans_refused);
    sim_print_counter("instances", c->instances);
    sim_print_counter("starts of exclusive ones", c->exclusive_starts);
    sim_print_counter("starts with volumes", c->volume_starts);
    sim_print_counter("volumes restored, moved or removed", c->volume_switches);
    sim_print_counter("leases over", c->leases_over);
    sim_print_counter("adopted", c->adopted);
    sim_print_counter("kept warm", c->warmed);
    sim_print_counter("stopped to make room", c->without_surge);
    sim_print_counter("release commands", c->commands);
    sim_print_counter("release commands lost", c->commands_lost);
    sim_print_counter("moves", c->moves);
    sim_print_counter("moves that failed", c->moves_failed);
    sim_print_counter("canary steps that ended early", c->early_steps);
    sim_print_counter("releases that failed verify_route", c->unverified);
    sim_print_counter("runs by a schedule", c->scheduled);
    printf("\nreleases that were\n");
    for (size_t i = 0; i < FLEET_PHASES; i++) {
        sim_print_counter(FLEET_PHASE_NAMES[i], c->phases[i]);
    }
    printf("\nruns that were\n");
    for (size_t i = 0; i < FLEET_RUN_STATES; i++) {
        sim_print_counter(FLEET_RUN_STATE_NAMES[i], c->run_states[i]);
    }
    printf("\n");
}
