/* The simulator of the fleet: profiles, what people do, and what goes wrong. */
#include "world.h"

#include "manifest_text.h"

enum fault {
    FAULT_CUT,
    FAULT_REBOOT,
    FAULT_LEADER,
    FAULT_DRAIN,
    FAULT_MEMBERS,
    FAULT_FLAP,
    FAULT_CRASH,
    FAULT_OUTAGE, /* of what all instances of a service need */
    FAULT_FLAWS,
    FAULT_LOAD,
    FAULT_ORDERS,
    FAULTS
};

#define OF(fault) (1U << FAULT_##fault)
#define NODES     (OF(CUT) | OF(REBOOT) | OF(LEADER) | OF(DRAIN) | OF(MEMBERS))
#define PROGRAMS  (OF(FLAP) | OF(CRASH) | OF(OUTAGE) | OF(FLAWS))
#define ALL       ((1U << FAULTS) - 1)

static const struct fault_profile PROFILES[] = {
    {"nodes", NODES, false, false, 0, false, false, false},
    {"programs", PROGRAMS | OF(LOAD), false, false, 0, false, false, false},
    {"people", OF(ORDERS) | OF(LOAD) | OF(FLAWS) | OF(LEADER), false, false, 10, false, false,
     false},
    {"exclusive", NODES | OF(ORDERS) | OF(FLAWS), false, false, 100, false, false, false},
    {"full", ALL, true, false, 10, false, false, false},
    {"jobs", ALL, false, true, 0, false, false, false},
    {"everything", ALL, false, false, 20, false, false, false},
    {"crowded", ALL, true, true, 20, false, false, false},
    {"volumes", ALL, false, false, 20, true, false, false},
    {"stop-first", ALL, false, false, 10, false, true, false},
    {"shared-volumes", ALL, false, false, 10, true, true, false},
    {"adaptive", ALL, false, false, 0, false, false, true},
    {"uploads", ALL, false, false, 0, true, false, true},
    {"databases", ALL, false, false, 0, true, false, false},
};

size_t sim_profile_count(void)
{
    return sizeof(PROFILES) / sizeof(PROFILES[0]);
}

const char *sim_profile_name(size_t profile)
{
    return PROFILES[profile].name;
}

size_t sim_profile_by_seed(uint64_t seed)
{
    /* The last five profiles each take half of the seeds of an earlier one. */
    static const uint8_t PLACES[] = {0, 1, 11, 3, 4, 5, 6, 7, 9, 10, 2, 3, 4, 5, 8, 12};
    return PLACES[seed % COUNT_OF(PLACES)];
}

const struct fault_profile *profile_at(size_t place)
{
    return &PROFILES[place];
}

static bool is_fault_enabled(const struct fleet_simulation *w, enum fault fault)
{
    return (w->profile->faults >> fault & 1) != 0;
}

/* ---- people ---------------------------------------------------------------------------------- */

static void describe_job(struct fleet_simulation *w, struct release_spec *spec, struct buf *to)
{
    spec->parallel = random_between(w, 1, TASKS);
    spec->retries = random_between(w, 0, 2);
    MUST(buf_printf(to, "job.parallel=%u;job.retries=%u;job.timeout=20s;", spec->parallel,
                    spec->retries));
    if (with_probability(w, 30) && spec->volumes == 0) {
        spec->is_on_each_node = true;
        MUST(buf_printf(to, "job.each_node=true;"));
    } else {
        MUST(buf_printf(to, "job.count=%u;", random_between(w, 1, TASKS)));
    }
    MUST(buf_printf(to, "%s", with_probability(w, 60) ? "job.schedule=* * * * *;" : ""));
}

static void describe_rollout(struct fleet_simulation *w, struct buf *to)
{
    static const char *const steps[] = {"100%", "10% for 3s", "5% for 1s,50% for 4s",
                                        "100% for 2s"};
    static const char *const low_traffic[] = {"promote", "wait", "rollback"};
    MUST(buf_printf(to, "rollout.steps=%s;rollout.hold_max=8s;", steps[random_between(w, 0, 3)]));
    MUST(buf_printf(to, "rollout.low_traffic=%s;", low_traffic[random_between(w, 0, 2)]));
    MUST(buf_printf(to, "rollout.healthy=%us;", random_between(w, 0, 2)));
    MUST(buf_printf(to, "rollout.batch=%u%%;", random_between(w, 1, 4) * 25));
    MUST(buf_printf(to, "rollout.watch=%us;", random_between(w, 0, 2) * 10));
    MUST(buf_printf(to, "rollout.warm=%u%%;", random_between(w, 0, 2) * 50));
    MUST(buf_printf(to, "rollout.fail.restarts=%u;", with_probability(w, 30) ? 5U : 0U));
}

static void describe_adaptive_rollout(struct fleet_simulation *w, struct release_spec *spec,
                                      struct buf *to)
{
    spec->is_adaptive = true;
    spec->promotes_idle = with_probability(w, 70);
    spec->step_ms = 20000;
    spec->reports_page = spec->flaw == FLAW_HANG && with_probability(w, 70);
    MUST(buf_printf(to, "adaptive_rollout=true;rollout.watch=10s;rollout.low_traffic=%s;",
                    spec->promotes_idle ? "promote" : "wait"));
}

static void describe_service(struct fleet_simulation *w, const struct sim_service *app,
                             struct release_spec *spec, struct buf *to)
{
    spec->is_exclusive = app->is_exclusive && with_probability(w, 80);
    spec->is_portless = spec->flaw != FLAW_SMOKE && with_probability(w, 10);
    spec->lease_ms = (clk_ms)random_between(w, 2, 25) * 1000;
    const bool has_order = w->profile->has_orders && !spec->is_exclusive && with_probability(w, 80);
    const bool shares =
        w->profile->is_adaptive && spec->volumes % 2 == 1 && with_probability(w, 70);
    const bool is_single =
        !has_order && (spec->is_exclusive || (spec->volumes & (shares ? ~1U : ~0U)) != 0);
    MUST(buf_printf(to, "%s", shares ? "shareable_volumes=a;" : ""));
    spec->is_single = is_single;
    spec->is_database = strcmp(w->profile->name, "databases") == 0 && spec->volumes == 1;
    MUST(buf_printf(to, "%s", spec->is_database ? "run=postgres;" : ""));
    spec->stops_first = has_order && with_probability(w, 70);
    if (has_order) {
        MUST(buf_printf(to, "rollout.order=%s;", spec->stops_first ? "stop-first" : "start-first"));
    }
    uint32_t min = random_between(w, spec->is_portless, is_single ? 1 : 3);
    MUST(buf_printf(to, "scale.min=%u;scale.max=%u;stop.grace=1s;lease=%ums;", min,
                    is_single ? 1 : random_between(w, 3, 5), (unsigned)spec->lease_ms));
    MUST(buf_printf(to, "exclusive=%s;listen=%s;", spec->is_exclusive ? "true" : "false",
                    spec->is_portless ? "none" : "port"));
    if (!spec->is_portless && (spec->flaw == FLAW_SMOKE || with_probability(w, 25))) {
        MUST(buf_printf(to, "test.smoke=x;"));
    }
    if (w->profile->is_adaptive && with_probability(w, 80)) {
        describe_adaptive_rollout(w, spec, to);
    } else {
        describe_rollout(w, to);
    }
}

static uint32_t new_spec(struct fleet_simulation *w, struct sim_service *app)
{
    struct buf text;
    struct release_spec *spec = &w->specs[w->spec_count];
    bool is_flawed = is_fault_enabled(w, FAULT_FLAWS) &&
                     with_probability(w, app->deployment.stable == 0 ? 15 : 40);
    spec->flaw = is_flawed ? (enum release_flaw)random_between(w, FLAW_GATE, FLAWS - 1) : FLAW_NONE;
    spec->flaw = app->is_job && spec->flaw == FLAW_SMOKE ? FLAW_CRASH : spec->flaw;
    spec->mib = with_probability(w, 75) ? 100 : 200;
    spec->per_node = w->profile->is_tight && with_probability(w, 25) ? random_between(w, 1, 2) : 0;
    buf_init(&text, 1024);
    MUST(buf_printf(&text,
                    "name=%.*s;run=x;limit.memory=%uM;rollout.deadline=40s;test.timeout=10s;",
                    BYTES_PRINT(app->name), spec->mib));
    MUST(buf_printf(&text, "%s",
                    spec->flaw == FLAW_GATE || with_probability(w, 25) ? "test.gate=x;" : ""));
    spec->has_command = spec->flaw == FLAW_COMMAND || with_probability(w, 25);
    MUST(buf_printf(&text, "%s", spec->has_command ? "release=x;" : ""));
    spec->is_spread_by_zone = with_probability(w, 30);
    MUST(buf_printf(&text, "%s", spec->is_spread_by_zone ? "place.spread=zone;" : ""));
    if (spec->per_node > 0) {
        MUST(buf_printf(&text, "place.per_node=%u;", spec->per_node));
    }
    if (w->profile->has_volumes && with_probability(w, 85)) {
        static const char *const lists[] = {NULL, "a", "b", "a,b"};
        spec->volumes = with_probability(w, 70) ? 1 : random_between(w, 2, 3);
        MUST(buf_printf(&text, "volumes=%s;", lists[spec->volumes]));
    }
    if (app->is_job) {
        describe_job(w, spec, &text);
    } else {
        describe_service(w, app, spec, &text);
    }
    MUST(buf_append(&text, bytes_of("", 1)));
    trace(w, "hash %u has flaw %u: %s", w->spec_count, spec->flaw, (const char *)text.data);
    buf_init(&w->manifests[w->spec_count], 1024);
    manifest_text((const char *)text.data, &w->manifests[w->spec_count]);
    buf_done(&text);
    w->owners[w->spec_count] = app;
    return w->spec_count++;
}

/* Now and then one that was deployed before. */
static void deploy(struct fleet_simulation *w, struct sim_service *app)
{
    uint32_t place = random_between(w, 0, w->spec_count);
    place = w->owners[place] == app && with_probability(w, 30) ? place : new_spec(w, app);
    const uint8_t hash[FLEET_HASH_BYTES] = {(uint8_t)place};
    const struct fleet_release release = {{hash, sizeof(hash)},
                                          .manifest = buf_bytes(&w->manifests[place]),
                                          .artifact = {hash, sizeof(hash)}};
    struct pending_command *command = propose(w, fleet_deploy_command_kind(release.manifest));
    MUST(fleet_deploy_encode(&release, with_probability(w, 50), &command->body));
}

static void propose_random_action(struct fleet_simulation *w, struct sim_service *app)
{
    static const enum fleet_operation verbs[] = {
        FLEET_PIN,      FLEET_UNPIN,    FLEET_STOP,     FLEET_START,   FLEET_RESTART, FLEET_RESTART,
        FLEET_ROLLBACK, FLEET_ROLLBACK, FLEET_ROLLBACK, FLEET_PROMOTE, FLEET_REMOVE};
    enum fleet_operation verb =
        app->is_job && with_probability(w, 70)
            ? FLEET_RUN_JOB
            : verbs[random_between(w, 0, sizeof(verbs) / sizeof(verbs[0]) - 1)];
    uint32_t number =
        verb == FLEET_ROLLBACK && with_probability(w, 70) ? 0 : random_between(w, 0, 5);
    trace(w, "%.*s: order %u, %u", BYTES_PRINT(app->name), verb, number);
    MUST(fleet_operation_encode(verb, app->name, number, &propose(w, FLEET_CMD_ORDER)->body));
}

/* Takes one step of a restore, a move or a removal, whether or not the services are stopped. */
static void propose_volume_step(struct fleet_simulation *w)
{
    const uint32_t place = random_between(w, 0, VOLUMES - 1);
    struct fleet_volume_directory next = w->volumes[place].next;
    enum fleet_volume_operation verb =
        with_probability(w, 80) ? FLEET_VOLUME_COMMIT : FLEET_VOLUME_ABORT;
    if (next.id == 0) {
        next = (struct fleet_volume_directory){random_between(w, 1, HOSTS), w->now_ms + 1};
        verb = with_probability(w, 80) ? FLEET_VOLUME_BEGIN : FLEET_VOLUME_REMOVE;
    }
    for (uint32_t i = 0; i < w->app_count; i++) {
        if (with_probability(w, 40)) {
            MUST(fleet_operation_encode(FLEET_STOP, w->apps[i].name, 0,
                                        &propose(w, FLEET_CMD_ORDER)->body));
        }
    }
    trace(w, "volume %u: verb %u, n%u", place, verb, next.node);
    MUST(fleet_volume_encode(verb, bytes_of(&"ab"[place], 1), next,
                             &propose(w, FLEET_CMD_VOLUME)->body));
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* The first stays a member. One that has left runs on, and receives nothing. */
static void change_members(struct fleet_simulation *w, struct sim_node *host)
{
    if (host->is_member && host != w->hosts) {
        host->is_member = false;
        host_partition(w, host);
    } else if (host->cut_ms == 0) {
        host->is_member = true;
        host_schedule_sync(w, host);
    }
    mark_dirty(w, NULL);
}

static void inject_node_fault(struct fleet_simulation *w, enum fault fault)
{
    uint32_t id = random_between(w, 1, HOSTS);
    if (w->proc_count > 0 && with_probability(w, 50)) {
        id = w->procs[random_between(w, 0, w->proc_count - 1)].row.node;
    }
    struct sim_node *host = &w->hosts[id - 1];
    trace(w, "n%u: fault %u", id, fault);
    if (fault == FAULT_MEMBERS) {
        change_members(w, host);
    } else if (fault == FAULT_DRAIN) {
        MUST(fleet_drain_encode(id, !host->is_draining, &propose(w, FLEET_CMD_DRAIN)->body));
    } else if (fault == FAULT_REBOOT) {
        host_reboot(w, host);
    } else if (host->cut_ms != 0) {
        host_heal(w, host);
    } else if (host->is_member) {
        host_partition(w, host);
    }
}

static void inject_instance_faults(struct fleet_simulation *w, const struct sim_service *app,
                                   enum fault fault)
{
    PROCS_FOREACH (w, p) {
        if (p->app != app || (fault != FAULT_OUTAGE && !with_probability(w, 35))) {
            continue;
        }
        if (fault == FAULT_FLAP) {
            proc_flap(w, p);
        } else {
            proc_crash(w, p, fault == FAULT_OUTAGE || with_probability(w, 30));
        }
    }
}

void inject_random_event(struct fleet_simulation *w)
{
    struct sim_service *app = &w->apps[random_between(w, 0, w->app_count - 1)];
    enum fault fault = FAULT_FLAWS;
    if (!with_probability(w, 18)) {
        do {
            fault = with_probability(w, 30) ? (with_probability(w, 50) ? FAULT_CUT : FAULT_ORDERS)
                                            : (enum fault)random_between(w, 0, FAULTS - 1);
        } while (!is_fault_enabled(w, fault));
    }
    if (fault == FAULT_FLAWS) {
        deploy(w, app);
    } else if (w->profile->has_volumes && with_probability(w, 25)) {
        propose_volume_step(w);
    } else if (fault == FAULT_ORDERS) {
        propose_random_action(w, app);
    } else if (fault == FAULT_LOAD) {
        app->load = random_between(w, 0, 6);
        app->verdict = with_probability(w, 60)
                           ? ROLLOUT_PASS
                           : (enum rollout_canary_verdict)random_between(w, 0, 1);
        app->is_clear = app->load % 3 != 0;
        mark_dirty(w, app);
    } else if (fault == FAULT_LEADER) {
        change_leader(w);
    } else if (fault >= FAULT_FLAP) {
        inject_instance_faults(w, app, fault);
    } else {
        inject_node_fault(w, fault);
    }
}

void inject_fault_after_entry(struct fleet_simulation *w)
{
    if (w->lease_ended_on != NULL && w->is_storm && is_fault_enabled(w, FAULT_CUT) &&
        with_probability(w, 30)) {
        trace(w, "n%td is cut off", w->lease_ended_on - w->hosts + 1);
        host_partition(w, w->lease_ended_on);
    }
    if (w->has_revoked_lease && w->is_storm && is_fault_enabled(w, FAULT_LEADER) &&
        with_probability(w, 30)) {
        change_leader(w);
    }
    w->lease_ended_on = NULL;
    w->has_revoked_lease = false;
}

void set_up_simulation(struct fleet_simulation *w)
{
    static const char *const names[APPS] = {"a", "b", "c"};
    uint32_t members = random_between(w, 2, HOSTS - 1);
    w->evaluate_ms = NEVER;
    w->app_count = random_between(w, 1, w->profile->is_tight ? APPS : 2);
    change_leader(w);
    for (uint32_t i = 0; i < HOSTS; i++) {
        w->hosts[i] = (struct sim_node){.is_member = i < members, .sync_ms = NEVER};
        w->hosts[i].mib = w->profile->is_tight ? random_between(w, 1, 4) * 100 : 1000000;
        w->hosts[i].is_broken = is_fault_enabled(w, FAULT_MEMBERS) && with_probability(w, 20);
        host_schedule_sync(w, &w->hosts[i]);
    }
    for (uint32_t i = 0; i < w->app_count; i++) {
        struct sim_service *app = &w->apps[i];
        app->name = bytes_of_str(names[i]);
        app->is_job = w->profile->has_jobs && (i == 0 || with_probability(w, 20));
        app->is_job = app->is_job || (w->profile->has_volumes && with_probability(w, 25));
        app->is_exclusive = with_probability(w, w->profile->exclusive_percent);
        app->load = random_between(w, 0, 5);
        app->verdict = ROLLOUT_PASS;
        app->is_clear = app->load % 3 != 0;
        deploy(w, app);
    }
}
