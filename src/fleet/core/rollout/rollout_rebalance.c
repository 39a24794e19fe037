/* Rebalances services across nodes. An instance is moved by starting a replacement on a better
 * node; the old instance stops when the replacement has been healthy for rollout.healthy (ADR
 * 0065). If the service stops first, the move only stops the old instance, and ordinary placement
 * starts the replacement.
 *
 * A move is recorded in the replacement's row: `task` is the number of the instance that it
 * replaces, and `run` counts the attempts on its node. The row of a failed replacement is kept, and
 * delays the next attempt on that node. A leader that runs an older version ignores both fields,
 * and stops the extra instance as it does after scaling down.
 *
 * Invariants:
 *   1. A service has at most one move in progress.
 *   2. Each move improves the spread (place_choose_move), so rebalancing terminates.
 *   3. Everything else takes priority: a move ends as soon as the service has other work to do. */
#include "rollout/rollout_priv.h"

enum {
    OUTAGE_MS = 2000,   /* a node that is unreachable for this long has had an outage */
    HOLD_NEW_MS = 3000, /* delay before instances are moved to a node that has had no outage */
    /* delay before instances are moved to a node after its first outage; quadruples with each
     * further outage */
    HOLD_RETURNED_MS = 10000,
    HOLD_LONGEST_MS = 30 * 60000,
    OUTAGES_FORGOTTEN_MS = 60 * 60000,
    /* delay before retrying a failed move to a node; doubles with each failure */
    RETRY_FIRST_MS = 10 * 60000,
    RETRY_DOUBLINGS = 7,
    /* maximum replacements, over all services, that may be starting on one node at a time */
    ARRIVALS_MAX = 4,
    /* a replacement that takes longer than this to start no longer counts against ARRIVALS_MAX */
    ARRIVAL_MS = 30000,
    BUSY_RETRY_MS = 1000,
    FULL_RETRY_MS = 30000
};

clk_ms rollout_track_outages(struct rollout_outage_history *history, clk_ms silent_ms,
                             clk_ms now_ms)
{
    const bool is_reachable = silent_ms < OUTAGE_MS;
    if (history->is_reachable && !is_reachable) {
        const bool is_forgotten = now_ms >= history->steady_ms + OUTAGES_FORGOTTEN_MS;
        history->outages = is_forgotten ? 1 : history->outages + 1;
    }
    if (!history->is_reachable || !is_reachable) {
        const clk_ms hold_ms = history->outages == 0
                                   ? HOLD_NEW_MS
                                   : (clk_ms)HOLD_RETURNED_MS
                                         << (2 * min_u64(history->outages - 1, 8));
        history->steady_ms = now_ms + min_u64(hold_ms, HOLD_LONGEST_MS);
    }
    history->is_reachable = is_reachable;
    return history->steady_ms;
}

bool rollout_is_starting_replacement(const struct fleet_instance *instance, uint32_t state,
                                     clk_ms now_ms)
{
    return rollout_is_rebalance_replacement(instance) && instance->desired != FLEET_GONE &&
           state < FLEET_READY && now_ms < instance->desired_ms + ARRIVAL_MS;
}

bool rollout_is_failed_move(const struct rollout_service_evaluation *eval,
                            const struct rollout_instance *instance)
{
    if (!rollout_is_rebalance_replacement(&instance->row) || instance->row.desired != FLEET_GONE ||
        instance->release != eval->stable || instance->machine == NULL) {
        return false;
    }
    for (const struct rollout_instance *newer = eval->instances; newer != instance;
         newer = newer->next) {
        if (newer->machine == instance->machine && newer->row.role == FLEET_SERVER) {
            return false;
        }
    }
    return true;
}

static bool may_rebalance(const struct rollout_service_evaluation *eval,
                          const struct rollout_instance_group *group)
{
    return eval->round->input->rebalances && !rollout_is_sidecar(group->release) &&
           eval->candidate == NULL && group->count > 1 && !rollout_has_anonymous_data(eval) &&
           rollout_count_protected_instances(eval) == 0 && !group->release->manifest->exclusive &&
           group->release->manifest->volumes.count == 0;
}

/* True if the instance is a live instance of the stable release, and no drain or restart is about
 * to replace it. */
static bool is_stable_instance_staying(const struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance)
{
    return instance->release == eval->stable && rollout_is_alive(instance) &&
           !instance->machine->is_draining &&
           instance->row.created_index >= eval->service.restarted;
}

static bool is_server_not_marked_for_stop(const struct rollout_instance *instance)
{
    return instance->row.role == FLEET_SERVER && instance->row.desired != FLEET_GONE;
}

static bool has_stayed_healthy(struct rollout_service_evaluation *eval,
                               const struct rollout_instance *instance)
{
    const clk_ms healthy_ms = rollout_ns_to_ms(instance->release->manifest->rollout.healthy);
    return rollout_is_serving(instance) &&
           rollout_is_due_else_schedule(eval, instance->report.state_ms + healthy_ms);
}

/* ---- a move in progress ---------------------------------------------------------------------- */

static bool has_move_failed(struct rollout_service_evaluation *eval,
                            const struct rollout_instance *instance)
{
    const struct manifest *manifest = instance->release->manifest;
    const clk_ms since_ms = max_u64(instance->row.desired_ms, eval->round->input->led_ms);
    return !rollout_is_serving(instance) &&
           (!rollout_is_alive(instance) || rollout_exited_by_own_fault(instance) ||
            instance->report.restarts > 0 ||
            rollout_is_due_else_schedule(eval,
                                         since_ms + rollout_ns_to_ms(manifest->rollout.deadline)));
}

/* Ends a move by turning the replacement into an ordinary instance. */
static void clear_replacement_mark(struct rollout_instance *replacement)
{
    replacement->row.task = 0;
    replacement->row.run = 0;
    replacement->is_changed = true;
}

static void advance_replacement(struct rollout_service_evaluation *eval,
                                const struct rollout_instance_group *group,
                                struct rollout_instance *replacement)
{
    if (has_move_failed(eval, replacement)) {
        rollout_set_desired(eval, replacement, FLEET_GONE);
        return;
    }
    struct rollout_instance *old = NULL;
    uint32_t others = 0;
    bool are_in_place = true;
    bool are_up = true;
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (is_server_not_marked_for_stop(instance)) {
            old = instance->number == replacement->row.task ? instance : old;
            others += instance != replacement;
            are_in_place = are_in_place && is_stable_instance_staying(eval, instance);
            are_up = are_up && rollout_is_serving(instance);
        }
    }
    if (!may_rebalance(eval, group) || old == NULL || others != group->count || !are_in_place) {
        clear_replacement_mark(replacement);
    } else if (has_stayed_healthy(eval, replacement)) {
        clear_replacement_mark(replacement);
        /* If some instance is not up, keep the old instance: rollout_reconcile_group then stops an
         * instance that is not up instead. */
        if (are_up) {
            rollout_set_desired(eval, old, FLEET_GONE);
        }
    }
}

void rollout_advance_move(struct rollout_service_evaluation *eval,
                          const struct rollout_instance_group *group)
{
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (rollout_is_rebalance_replacement(&instance->row) &&
            instance->row.desired != FLEET_GONE) {
            advance_replacement(eval, group, instance);
        }
    }
}

/* ---- a new move ------------------------------------------------------------------------------ */

/* Returns the failed replacement from the last move to this machine, or NULL if that move did not
 * fail. */
static const struct rollout_instance *
find_failed_move(const struct rollout_service_evaluation *eval,
                 const struct rollout_node_state *machine)
{
    const struct rollout_instance *instance = eval->instances;
    while (instance != NULL &&
           !(instance->machine == machine && rollout_is_failed_move(eval, instance))) {
        instance = instance->next;
    }
    return instance;
}

/* Returns the earliest time at which an instance of this service may be moved to the machine. */
static clk_ms earliest_move_ms(const struct rollout_service_evaluation *eval,
                               const struct rollout_node_state *machine)
{
    const struct rollout_instance *failed = find_failed_move(eval, machine);
    if (failed == NULL) {
        return machine->steady_ms;
    }
    const clk_ms wait_ms = (clk_ms)RETRY_FIRST_MS << min_u64(failed->row.run - 1, RETRY_DOUBLINGS);
    return max_u64(machine->steady_ms, failed->row.desired_ms + wait_ms);
}

/* Returns whether a move would improve the spread if all nodes had capacity. This cheap check comes
 * before rollout_prepare_placement, which reads the instances of all services. */
static bool is_spread_uneven(struct rollout_service_evaluation *eval,
                             const struct manifest *manifest)
{
    struct rollout_planning_round *round = eval->round;
    struct place_move move;
    for (size_t i = 0; i < round->machine_count; i++) {
        const struct rollout_node_state *machine = &round->machines[i];
        round->nodes[i] = (struct place_node){.offer = &machine->offer,
                                              .closed = rollout_ineligibility_reason(machine)};
        /* poll, because no event signals that the node is reachable again */
        if (machine->is_unreachable && !machine->is_lost) {
            rollout_is_due_else_schedule(eval, eval->now_ms + BUSY_RETRY_MS);
        }
    }
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (is_server_not_marked_for_stop(instance)) {
            round->nodes[instance->machine - round->machines].peers++;
        }
    }
    place_compute_zones_and_labels(round->nodes, round->machine_count, manifest);
    if (!place_choose_move(round->nodes, round->machine_count, manifest, &move)) {
        return false;
    }
    for (size_t i = 0; i < round->machine_count; i++) {
        if (round->nodes[i].closed.len == 0 &&
            !rollout_is_due_else_schedule(eval, earliest_move_ms(eval, &round->machines[i]))) {
            round->nodes[i].closed = BYTES_LITERAL("temporarily excluded from rebalancing");
        }
    }
    return place_choose_move(round->nodes, round->machine_count, manifest, &move);
}

static void start_replacement(struct rollout_service_evaluation *eval,
                              const struct place_move *move)
{
    struct rollout_planning_round *round = eval->round;
    const struct rollout_node_state *from = &round->machines[move->from - round->nodes];
    struct rollout_node_state *to = &round->machines[move->to - round->nodes];
    const struct rollout_instance *failed = find_failed_move(eval, to);
    struct fleet_instance prototype = {.role = FLEET_SERVER,
                                       .run = failed == NULL ? 1 : failed->row.run + 1,
                                       .desired = FLEET_SERVING};
    struct rollout_instance *old = eval->instances;
    while (!is_server_not_marked_for_stop(old) || old->machine != from) {
        old = old->next;
        CHECK(old != NULL);
    }
    if (manifest_stops_first(eval->stable->manifest)) {
        rollout_set_desired(eval, old, FLEET_GONE);
        return;
    }
    prototype.task = old->number;
    to->arrivals++;
    rollout_place_instance(eval, eval->stable, &prototype, to);
}

/* True if the instance is up. An instance that has crashed before, or whose service stops first,
 * must also have stayed up for a while. */
static bool is_healthy(struct rollout_service_evaluation *eval,
                       const struct rollout_instance *instance)
{
    return instance->report.restarts == 0 && !manifest_stops_first(instance->release->manifest)
               ? rollout_is_serving(instance)
               : has_stayed_healthy(eval, instance);
}

static bool is_service_steady(struct rollout_service_evaluation *eval,
                              const struct rollout_instance_group *group)
{
    uint32_t count = 0;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (is_server_not_marked_for_stop(instance) &&
            !(is_stable_instance_staying(eval, instance) && is_healthy(eval, instance))) {
            return false;
        }
        count += is_server_not_marked_for_stop(instance);
    }
    return count == group->count;
}

void rollout_start_move(struct rollout_service_evaluation *eval,
                        const struct rollout_instance_group *group)
{
    struct rollout_planning_round *round = eval->round;
    if (!may_rebalance(eval, group) || !is_service_steady(eval, group) ||
        !is_spread_uneven(eval, group->release->manifest)) {
        return;
    }
    bool is_any_busy = false;
    rollout_prepare_placement(eval, group->release, FLEET_SERVER);
    for (size_t i = 0; i < round->machine_count; i++) {
        const bool is_busy = round->machines[i].arrivals >= ARRIVALS_MAX;
        /* Placement avoids a node on which an instance has failed, and would undo the move. */
        const bool is_avoided =
            round->nodes[i].is_avoided && manifest_stops_first(group->release->manifest);
        if (is_busy || is_avoided || earliest_move_ms(eval, &round->machines[i]) > eval->now_ms) {
            round->nodes[i].closed = BYTES_LITERAL("temporarily excluded from rebalancing");
        }
        is_any_busy = is_any_busy || is_busy;
    }
    struct place_move move;
    if (place_choose_move(round->nodes, round->machine_count, group->release->manifest, &move)) {
        start_replacement(eval, &move);
    } else {
        rollout_is_due_else_schedule(eval,
                                     eval->now_ms + (is_any_busy ? BUSY_RETRY_MS : FULL_RETRY_MS));
    }
}
