/* Keeps a group of instances (struct rollout_instance_group) at its desired count. Promotion,
 * rollback, restart, drain and scaling all follow one rule: up-to-date ("fresh") instances start,
 * up to one batch above the count, and one outdated ("stale") instance stops for each fresh
 * instance that has been ready long enough.
 *
 * An instance that is up is therefore never stopped if fewer than the desired count would remain,
 * with three exceptions:
 *   1. An instance that is exclusive or the sole writer of volumes stops first, because its
 *      successor may start only after it has ended.
 *   2. With `rollout.order: stop-first` in the old or the new release, one batch stops first, and
 *      no more instances than the count run on nodes that are not lost.
 *   3. If no node has capacity for an extra instance, old instances stop one at a time. */
#include "rollout/rollout_priv.h"

#include "lifecycle/lifecycle_worker.h"
#include "text/text.h"

enum {
    /* time to stay ready when no instance is being replaced; enough to detect a crash at startup */
    SETTLE_ALONE_MS = 1000,
    /* delay before rescheduling an instance that used up its restart budget; doubles with each
     * consecutive rescheduling */
    RESCHEDULE_CRASHED_MS = 30000,
    RESCHEDULE_UNSTARTED_MS = 1000,
    RESCHEDULE_MAX_MS = 10 * 60000
};

enum instance_reconcile_class {
    SERVER_OTHER, /* stopped, or not part of this group of instances */
    SERVER_FRESH,
    SERVER_STALE,
    SERVER_LOST, /* on a lost node; may keep serving there until a replacement exists */
    SERVER_WARM,
    SERVER_SPARED, /* fresh, but set aside while others are chosen to stop */
    SERVER_KINDS
};

/* The state of one call of rollout_reconcile_group. */
struct group_reconciliation {
    struct rollout_service_evaluation *eval;
    struct rollout_instance_group *group;
    uint32_t counts[SERVER_KINDS];
    uint32_t warm_max;
    uint32_t batch;
    bool is_urgent;
    bool is_exclusive;   /* true if the release, or a release that it replaces, is single */
    bool stops_first;    /* true if the release, or a release that it replaces, stops first */
    bool awaits_vacancy; /* true if an instance that stops first has not ended yet */
};

static uint32_t missing_instance_count(uint32_t count, uint32_t there)
{
    return count > there ? count - there : 0;
}

static void set_instance_class(struct group_reconciliation *k, struct rollout_instance *instance,
                               enum instance_reconcile_class kind)
{
    k->counts[instance->kind]--;
    k->counts[kind]++;
    instance->kind = (uint8_t)kind;
}

static void stop_instance(struct group_reconciliation *k, struct rollout_instance *instance)
{
    rollout_set_desired(k->eval, instance, FLEET_GONE);
    set_instance_class(k, instance, SERVER_OTHER);
}

static bool predates_restart_command(const struct rollout_service_evaluation *eval,
                                     const struct rollout_instance *instance)
{
    return instance->old_desired != FLEET_DESIRED_STATES &&
           instance->row.created_index < eval->service.restarted;
}

static bool can_be_warm_standby(const struct group_reconciliation *k,
                                const struct rollout_instance *instance)
{
    return instance->release == k->eval->stable && k->counts[SERVER_WARM] < k->warm_max &&
           rollout_is_alive(instance) && !instance->machine->is_draining &&
           !predates_restart_command(k->eval, instance) && !rollout_has_own_znode(instance);
}

/* True if the instance is a server that is starting, running or stopping on a node that is not
 * lost. */
static bool is_present_server(const struct rollout_instance *instance)
{
    return instance->row.role == FLEET_SERVER && !rollout_has_ended(instance) &&
           !rollout_is_lost(instance);
}

/* ---- classifying instances ------------------------------------------------------------------- */

static bool belongs_to_group(const struct rollout_instance_group *group,
                             const struct rollout_instance *instance)
{
    return instance->row.role == FLEET_SERVER && instance->row.desired != FLEET_GONE &&
           !rollout_is_rebalance_replacement(&instance->row) &&
           (group->is_canary ? instance->release == group->release
                             : instance->release != group->other_release);
}

/* Classifies an instance of the group. Returns SERVER_OTHER if the instance is of no further
 * use. */
static enum instance_reconcile_class classify_instance(const struct group_reconciliation *k,
                                                       const struct rollout_instance *instance)
{
    bool is_current =
        instance->release == k->group->release && !predates_restart_command(k->eval, instance);
    if (rollout_has_ended(instance)) {
        /* A failed instance still counts as fresh: until it is rescheduled, or permanently if it
         * must not be restarted. */
        return is_current && (instance->report.state == FLEET_GIVEN_UP ||
                              rollout_exited_by_own_fault(instance))
                   ? SERVER_FRESH
                   : SERVER_OTHER;
    }
    if (instance->machine == NULL) {
        return SERVER_OTHER;
    }
    /* A sidecar or an instance with volumes can run on no other node, so it stays whatever its node
     * does. */
    if (is_current && (rollout_has_volumes(instance) || rollout_is_sidecar(instance->release) ||
                       rollout_is_pinned_by_data(k->eval, instance) ||
                       (!rollout_is_lost(instance) && !instance->machine->is_draining))) {
        return SERVER_FRESH;
    }
    if (instance->row.desired == FLEET_HIDDEN) {
        return can_be_warm_standby(k, instance) ? SERVER_WARM : SERVER_OTHER;
    }
    return rollout_is_lost(instance) && !k->is_exclusive ? SERVER_LOST : SERVER_STALE;
}

/* Reassigns an instance to the group's release if the process would be identical. A canary adopts
 * no instances, so that it is evaluated only on its own instances. */
static void adopt_identical_instance(const struct group_reconciliation *k,
                                     struct rollout_instance *instance)
{
    struct rollout_release *release = k->group->release;
    if (release != NULL && instance->release != release && !rollout_has_ended(instance) &&
        (release == k->eval->stable || k->group->is_urgent) &&
        fleet_releases_share_instances(&instance->release->row, &release->row)) {
        instance->release = release;
        instance->row.release = release->number;
        instance->is_changed = true;
    }
}

static void classify_instances(struct group_reconciliation *k)
{
    struct rollout_instance_group *group = k->group;
    for (struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        instance->kind = SERVER_OTHER;
        k->counts[SERVER_OTHER]++;
        if (belongs_to_group(group, instance) && !rollout_has_ended(instance)) {
            adopt_identical_instance(k, instance);
            k->is_exclusive =
                k->is_exclusive || manifest_is_single_instance(instance->release->manifest);
        }
        if (!group->is_canary && is_present_server(instance) &&
            manifest_stops_first(instance->release->manifest)) {
            k->stops_first = k->stops_first || belongs_to_group(group, instance);
            k->awaits_vacancy = true;
        }
    }
    for (struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        if (!belongs_to_group(group, instance)) {
            continue;
        }
        set_instance_class(k, instance, classify_instance(k, instance));
        if (instance->kind == SERVER_OTHER) {
            stop_instance(k, instance);
        } else if (instance->kind == SERVER_FRESH && group->desired == FLEET_SERVING &&
                   !rollout_has_ended(instance)) {
            rollout_set_desired(k->eval, instance, FLEET_SERVING);
        } else if (instance->kind == SERVER_STALE && group->release != NULL) {
            k->is_urgent = k->is_urgent || instance->release->row.phase > FLEET_STABLE;
            if (instance->release != group->release ||
                predates_restart_command(k->eval, instance)) {
                k->batch = rollout_permille_rounded_up(group->count,
                                                       group->release->manifest->rollout.batch);
            }
        }
    }
    k->batch = (uint32_t)max_u64(k->is_urgent && !k->stops_first ? group->count : k->batch, 1);
}

/* An adopted instance is ready before it has the new password, which its clients are about to
 * get. */
static bool accepts_its_password(const struct rollout_instance *instance)
{
    const struct rollout_release *release = instance->release;
    const struct bytes prefix = BYTES_LITERAL(FLEET_ACCEPTS_PASSWORD " ");
    const uint32_t version = release->manifest->password.given
                                 ? fleet_release_password_version(&release->row, release->manifest)
                                 : 0;
    if (version <= 1 || !bytes_has_prefix(instance->report.text, prefix)) {
        return version <= 1;
    }
    struct bytes list = bytes_from(instance->report.text, prefix.len);
    uint64_t accepted = 0;
    for (struct bytes item; accepted != version && text_next_item(&list, &item);) {
        accepted = text_parse_u64(item, &accepted) == ERR_OK ? accepted : 0;
    }
    return accepted == version;
}

static uint32_t count_instances_ready_long_enough(const struct group_reconciliation *k)
{
    const struct rollout_instance_group *group = k->group;
    clk_ms settle_ms =
        k->is_urgent ? 0 : rollout_ns_to_ms(group->release->manifest->rollout.healthy);
    /* A scratch copy is removed when its rollout ends, so it needs all of rollout.healthy. */
    if (k->counts[SERVER_STALE] == 0 && !group->is_canary &&
        !group->release->manifest->backup.scratch) {
        settle_ms = min_u64(settle_ms, SETTLE_ALONE_MS);
    }
    uint32_t settled = 0;
    for (const struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        settled += instance->kind == SERVER_FRESH && lifecycle_has_completed(&instance->report);
        settled += instance->kind == SERVER_FRESH && accepts_its_password(instance) &&
                   (group->desired == FLEET_SERVING ? rollout_is_serving(instance)
                                                    : rollout_is_ready(instance)) &&
                   (settle_ms == 0 ||
                    rollout_is_due_else_schedule(k->eval, instance->report.state_ms + settle_ms));
    }
    return settled;
}

/* ---- rescheduling failed instances ----------------------------------------------------------- */

static bool needs_rescheduling(const struct rollout_instance *instance)
{
    return instance->kind == SERVER_FRESH && rollout_has_ended(instance) &&
           (instance->report.state == FLEET_GIVEN_UP ||
            instance->release->manifest->restart.when == MANIFEST_ALWAYS);
}

/* Stops a failed instance once its backoff has elapsed, so that it is rescheduled; returns true if
 * it did. `is_trial` means that this instance is retried alone, ahead of the other failed
 * instances. */
static bool reschedule_when_due(struct group_reconciliation *k, struct rollout_instance *instance,
                                bool is_trial)
{
    struct fleet_rollout_state *deployment = &k->eval->deployment;
    clk_ms reset_ms =
        rollout_ns_to_ms(instance->release->manifest->restart.within) + RESCHEDULE_MAX_MS;
    uint32_t moves = instance->report.state_ms > deployment->rescheduled_ms + reset_ms
                         ? 0
                         : deployment->reschedules;
    /* Instances that already existed at the last rescheduling are part of the same failure, and do
     * not increase the backoff. */
    bool is_next = is_trial || moves == 0 || instance->row.desired_ms >= deployment->rescheduled_ms;
    clk_ms first_ms =
        rollout_cannot_start(instance) ? RESCHEDULE_UNSTARTED_MS : RESCHEDULE_CRASHED_MS;
    clk_ms wait_ms = first_ms << min_u64(is_next ? moves : moves - 1, 10);
    clk_ms when_ms = max_u64(instance->report.state_ms, is_trial ? deployment->rescheduled_ms : 0) +
                     min_u64(wait_ms, RESCHEDULE_MAX_MS);
    if (!rollout_is_due_else_schedule(k->eval, when_ms)) {
        if (k->eval->waiting.len == 0) {
            char when[25];
            text_utc(when_ms + (clk_ms)k->eval->round->input->date_offset_ms, when);
            struct bytes what = rollout_describe_instance(k->eval, instance);
            k->eval->waiting =
                ROLLOUT_FORMAT(k->eval, "rescheduling at %s: %.*s", when, BYTES_PRINT(what));
        }
        return false;
    }
    if (is_next) {
        deployment->reschedules = moves + 1;
        deployment->rescheduled_ms = k->eval->now_ms;
    }
    stop_instance(k, instance);
    return true;
}

/* Reschedules failed instances. If most instances have given up, a shared dependency is probably
 * down. In that case one instance is retried at a time, and the others follow once an instance has
 * become ready. */
static void reschedule_failed_instances(struct group_reconciliation *k)
{
    uint32_t spent = 0;
    clk_ms ready_ms = 0;
    for (const struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        spent += needs_rescheduling(instance) && !rollout_cannot_start(instance);
    }
    bool is_storm = spent > 1 && spent * 2 > k->counts[SERVER_FRESH];
    for (const struct rollout_instance *instance = k->eval->instances; is_storm && instance != NULL;
         instance = instance->next) {
        clk_ms healthy_ms = rollout_ns_to_ms(instance->release->manifest->rollout.healthy);
        if (instance->kind == SERVER_FRESH && rollout_is_ready(instance) &&
            rollout_is_due_else_schedule(k->eval, instance->report.state_ms + healthy_ms)) {
            ready_ms = max_u64(ready_ms, instance->report.state_ms);
        }
    }
    bool has_trial = false;
    for (struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        bool is_trial = is_storm && instance->report.state_ms >= ready_ms;
        if (needs_rescheduling(instance) && !(is_trial && has_trial) &&
            reschedule_when_due(k, instance, is_trial)) {
            has_trial = has_trial || is_trial;
        }
    }
}

/* ---- removing instances ---------------------------------------------------------------------- */

static void stop_or_keep_as_warm_standby(struct group_reconciliation *k,
                                         struct rollout_instance *instance)
{
    k->group->replaced += instance->kind == SERVER_STALE;
    if (instance->kind == SERVER_STALE && rollout_is_ready(instance) &&
        can_be_warm_standby(k, instance)) {
        rollout_set_desired(k->eval, instance, FLEET_HIDDEN);
        set_instance_class(k, instance, SERVER_WARM);
    } else {
        stop_instance(k, instance);
    }
}

/* Removes instances of `kind` from the most crowded nodes until `left` remain, so that the
 * remaining instances are spread as evenly as possible. */
static void remove_from_crowded_nodes(struct group_reconciliation *k,
                                      enum instance_reconcile_class kind, uint32_t left)
{
    struct rollout_planning_round *round = k->eval->round;
    for (size_t i = 0; i < round->machine_count; i++) {
        round->nodes[i] = (struct place_node){.offer = &round->machines[i].offer};
        round->machines[i].cursor = k->eval->instances;
    }
    for (const struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->kind == kind) {
            round->nodes[instance->machine - round->machines].peers++;
        }
    }
    place_compute_zones_and_labels(round->nodes, round->machine_count, k->group->release->manifest);
    while (k->counts[kind] > left) {
        struct place_node *node = place_most_crowded_node(round->nodes, round->machine_count);
        struct rollout_node_state *machine = &round->machines[node - round->nodes];
        while (machine->cursor->kind != kind || machine->cursor->machine != machine) {
            machine->cursor = machine->cursor->next;
        }
        stop_or_keep_as_warm_standby(k, machine->cursor);
        node->peers--;
    }
}

/* Scales down a service with anonymous volumes that stops first, so that its oldest data
 * remains. */
static void remove_instances_with_newest_data(struct group_reconciliation *k, uint32_t left)
{
    for (struct rollout_instance *newest = NULL;
         k->counts[SERVER_FRESH] > left &&
         (newest = rollout_find_newest_data(k->eval, SERVER_FRESH)) != NULL;) {
        stop_instance(k, newest);
    }
}

/* Removes instances of `kind` until `left` remain. Instances that are up are removed last. */
static void remove_excess_instances(struct group_reconciliation *k,
                                    enum instance_reconcile_class kind, uint32_t left)
{
    for (int pass = 0; pass < 2; pass++) {
        for (struct rollout_instance *instance = k->eval->instances;
             instance != NULL && k->counts[kind] > left; instance = instance->next) {
            if (instance->kind == kind &&
                (left == 0 ||
                 !(pass == 0 ? rollout_is_ready(instance) : rollout_is_serving(instance)))) {
                stop_or_keep_as_warm_standby(k, instance);
            }
        }
    }
    if (k->counts[kind] > left) {
        remove_from_crowded_nodes(k, kind, left);
    }
}

/* Scales down to `left` fresh instances. Those with protected data are removed last. */
static void scale_down(struct group_reconciliation *k, uint32_t left)
{
    for (struct rollout_instance *at = k->eval->instances; at != NULL; at = at->next) {
        if (at->kind == SERVER_FRESH && rollout_has_protected_data(at)) {
            set_instance_class(k, at, SERVER_SPARED);
        }
    }
    const uint32_t others = missing_instance_count(left, k->counts[SERVER_SPARED]);
    remove_instances_with_newest_data(k, others);
    remove_excess_instances(k, SERVER_FRESH, others);
    for (struct rollout_instance *at = k->eval->instances; at != NULL; at = at->next) {
        if (at->kind == SERVER_SPARED) {
            set_instance_class(k, at, SERVER_FRESH);
        }
    }
    remove_instances_with_newest_data(k, left);
    remove_excess_instances(k, SERVER_FRESH, left);
}

/* Stops all but `left` outdated instances before their successors start, but only if some node will
 * then have capacity for a successor. */
static void stop_predecessors(struct group_reconciliation *k, uint32_t left)
{
    struct rollout_planning_round *round = k->eval->round;
    const struct rollout_release *release = k->group->release;
    rollout_prepare_placement(k->eval, release, FLEET_SERVER);
    for (const struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->kind == SERVER_STALE) {
            rollout_subtract_usage(k->eval, release, instance);
        }
    }
    if (place_choose_node(round->nodes, round->machine_count, release->manifest,
                          PLACE_WITHOUT_STANDBYS)) {
        remove_excess_instances(k, SERVER_STALE, left);
    } else {
        rollout_explain_rejections(k->eval, release);
    }
}

/* ---- adding instances ------------------------------------------------------------------------ */

static bool would_free_capacity(struct group_reconciliation *k,
                                const struct rollout_instance *instance)
{
    struct place_node *node = &k->eval->round->nodes[instance->machine - k->eval->round->machines];
    struct place_node before = *node;
    rollout_subtract_usage(k->eval, k->group->release, instance);
    bool fits = place_fits_on_node(node, k->group->release->manifest, PLACE_WITHOUT_STANDBYS);
    *node = before;
    return fits;
}

/* Stops one serving instance to free capacity when no node can take an extra instance. Another
 * service may take the freed capacity. So a service that is already below its count stops no
 * further instance that is up, unless that instance's release has been abandoned. */
static void stop_one_to_free_capacity(struct group_reconciliation *k)
{
    bool is_first_canary = k->group->is_canary && k->counts[SERVER_FRESH] == 0;
    struct rollout_instance *chosen = NULL;
    uint32_t up = 0;
    for (struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        up += rollout_is_serving(instance);
        bool serves = instance->row.desired == FLEET_SERVING && rollout_is_alive(instance);
        if (serves && (instance->kind == SERVER_STALE || is_first_canary) &&
            (chosen == NULL || rollout_is_serving(chosen)) && would_free_capacity(k, instance)) {
            chosen = instance;
        }
    }
    if (chosen != NULL && (up >= k->group->service_count || !rollout_is_serving(chosen) ||
                           chosen->release->row.phase > FLEET_STABLE)) {
        k->group->replaced += chosen->kind == SERVER_STALE;
        k->group->is_full = false;
        stop_instance(k, chosen);
    }
}

/* Returns how many of `missing` instances can start without exceeding the group's count. If that is
 * not all, records the instance that has to end first. */
static uint32_t limit_to_vacancies(const struct group_reconciliation *k, uint32_t missing)
{
    const struct rollout_instance *stopping = NULL;
    uint32_t present = 0;
    for (const struct rollout_instance *instance = k->eval->instances; instance != NULL;
         instance = instance->next) {
        if (is_present_server(instance)) {
            present++;
            stopping = instance->row.desired == FLEET_GONE ? instance : stopping;
        }
    }
    const uint32_t vacancies = missing_instance_count(k->group->count, present);
    if (vacancies < missing && stopping != NULL) {
        rollout_explain_awaited_exit(k->eval, "stop-first", stopping);
    }
    return (uint32_t)min_u64(missing, vacancies);
}

static void add_instances(struct group_reconciliation *k, uint32_t missing)
{
    struct rollout_service_evaluation *eval = k->eval;
    struct rollout_instance_group *group = k->group;
    const struct fleet_instance prototype = {.role = FLEET_SERVER, .desired = group->desired};
    if (rollout_awaits_old_instance_exit(eval, group->release) ||
        rollout_awaits_node_offers(eval, group->release)) {
        return;
    }
    const uint32_t allowed =
        k->stops_first || k->awaits_vacancy ? limit_to_vacancies(k, missing) : missing;
    bool is_coming = allowed < missing;
    missing = allowed;
    enum rollout_placement_result placed = ROLLOUT_PLACED;
    rollout_prepare_placement(eval, group->release, FLEET_SERVER);
    for (; missing > 0 && placed != ROLLOUT_FULL; missing--) {
        placed = rollout_place_instance(eval, group->release, &prototype, NULL);
        is_coming = is_coming || placed == ROLLOUT_PENDING;
        if (placed == ROLLOUT_PLACED) {
            k->counts[SERVER_OTHER]++;
            set_instance_class(k, eval->instances, SERVER_FRESH);
        }
    }
    group->is_full = placed == ROLLOUT_FULL && !is_coming;
    if (group->is_full && group->settled == k->counts[SERVER_FRESH]) {
        stop_one_to_free_capacity(k);
    }
}

static uint32_t desired_standby_count(const struct rollout_service_evaluation *eval,
                                      const struct rollout_instance_group *group)
{
    if (!group->keeps_warm) {
        return 0;
    }
    /* A service without a port cannot have warm standbys: it would keep working even when hidden
     * from the registry. */
    const struct manifest *old = eval->stable->manifest;
    const struct manifest *new = group->release->manifest;
    bool can = old->listen != MANIFEST_LISTEN_NONE && !manifest_stops_first(old) &&
               !manifest_stops_first(new);
    return can ? rollout_permille_rounded_up(group->count, new->rollout.warm) : 0;
}

/* Returns how many canaries to keep. Surplus canaries are kept while the service's other instances
 * are too few. */
static uint32_t canary_count_to_keep(const struct rollout_service_evaluation *eval,
                                     const struct rollout_instance_group *group)
{
    uint32_t others = 0;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        others += instance->release != group->release && rollout_is_serving(instance);
    }
    return (uint32_t)max_u64(group->count, missing_instance_count(group->service_count, others));
}

void rollout_reconcile_group(struct rollout_service_evaluation *eval,
                             struct rollout_instance_group *group)
{
    struct group_reconciliation k = {
        .eval = eval,
        .group = group,
        .warm_max = desired_standby_count(eval, group),
        .is_urgent = group->is_urgent,
        .is_exclusive =
            group->release != NULL && manifest_is_single_instance(group->release->manifest),
        .stops_first = group->release != NULL && manifest_stops_first(group->release->manifest),
    };
    rollout_advance_move(eval, group);
    classify_instances(&k);
    uint32_t min = group->is_canary ? canary_count_to_keep(eval, group) : group->count;
    scale_down(&k, min);
    if (group->count > 0) {
        reschedule_failed_instances(&k);
        group->settled = count_instances_ready_long_enough(&k);
    }
    bool replaces = group->desired == FLEET_SERVING;
    remove_excess_instances(&k, SERVER_STALE,
                            missing_instance_count(min, replaces ? group->settled : 0));
    const uint32_t kept =
        k.is_exclusive ? 0 : missing_instance_count(min, (replaces ? group->settled : 0) + k.batch);
    if ((k.is_exclusive || k.stops_first) && k.counts[SERVER_STALE] > kept) {
        stop_predecessors(&k, kept);
    }
    uint32_t wanted = missing_instance_count(
        group->count, missing_instance_count(k.counts[SERVER_STALE], k.batch));
    if (group->count > 0 && rollout_is_sidecar(group->release)) {
        rollout_add_sidecars(eval, group->release);
    } else if (wanted > k.counts[SERVER_FRESH]) {
        add_instances(&k, wanted - k.counts[SERVER_FRESH]);
    }
    remove_excess_instances(
        &k, SERVER_LOST,
        missing_instance_count(group->count, k.counts[SERVER_FRESH] + k.counts[SERVER_STALE]));
    group->fresh = k.counts[SERVER_FRESH];
    group->stale = k.counts[SERVER_STALE];
    rollout_start_move(eval, group);
}
