/* Places instances where their predecessors have left anonymous volumes, and detaches the volumes
 * that no instance will get (fleet_anonymous.h). The nodes assign the volumes to instances. */
#include "fleet/fleet_anonymous.h"
#include "rollout/rollout_priv.h"

/* The reason for which this file closes a node. Its address tells it from all other reasons. */
static const char ELSEWHERE[] = "does not have the service's anonymous volumes";

/* A working copy of a set that is not detached. */
struct rollout_anonymous_set {
    struct rollout_anonymous_set *next;
    struct fleet_row row;
    const struct rollout_instance *holder; /* NULL if the instance has no row any more */
    const struct rollout_node_state *machine;
    bool has_data;
    bool is_detached;
};

static enum err load_set(void *context, const struct fleet_row *row)
{
    struct rollout_service_evaluation *eval = context;
    const struct rollout_node_state *machine =
        rollout_find_node_state(eval->round, row->anonymous.node);
    if (row->anonymous.detached_ms != 0 || machine == NULL) {
        return ERR_OK;
    }
    struct rollout_instance *holder = eval->instances;
    while (holder != NULL &&
           (holder->number != row->anonymous.holder || holder->machine != machine)) {
        holder = holder->next;
    }
    struct rollout_anonymous_set *set = rollout_alloc(&eval->round->service_arena, sizeof(*set));
    *set = (struct rollout_anonymous_set){.next = eval->anonymous,
                                          .row = *row,
                                          .holder = holder,
                                          .machine = machine,
                                          .has_data = fleet_anonymous_has_data(&row->anonymous)};
    eval->anonymous = set;
    if (holder != NULL) {
        holder->anonymous = set;
    }
    return ERR_OK;
}

enum err rollout_load_anonymous(struct rollout_service_evaluation *eval)
{
    return fleet_each_row(eval->round->input->txn, FLEET_ANONYMOUS, eval->name, load_set, eval);
}

bool rollout_has_anonymous_data(const struct rollout_service_evaluation *eval)
{
    const struct rollout_anonymous_set *set = eval->anonymous;
    while (set != NULL && !set->has_data) {
        set = set->next;
    }
    return set != NULL;
}

struct rollout_instance *rollout_find_newest_data(const struct rollout_service_evaluation *eval,
                                                  uint8_t kind)
{
    struct rollout_instance *newest = NULL;
    uint32_t newest_host = 0;
    bool is_ordered = false;
    for (struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        const uint32_t host =
            at->anonymous != NULL ? at->anonymous->row.anonymous.host : UINT32_MAX;
        is_ordered =
            is_ordered || (at->kind == kind && at->anonymous != NULL && at->anonymous->has_data &&
                           at->release->manifest->rollout.order == MANIFEST_STOP_FIRST);
        if (at->kind == kind && host > newest_host) {
            newest = at;
            newest_host = host;
        }
    }
    return is_ordered ? newest : NULL;
}

static bool is_vacant(const struct rollout_anonymous_set *set)
{
    return set->holder == NULL || set->holder->row.desired == FLEET_GONE;
}

bool rollout_is_pinned_by_data(const struct rollout_service_evaluation *eval,
                               const struct rollout_instance *instance)
{
    /* A new instance has yet to claim the set that it was placed for. */
    const struct rollout_anonymous_set *set = instance->anonymous;
    for (const struct rollout_anonymous_set *at = eval->anonymous; set == NULL && at != NULL;
         at = at->next) {
        set = at->has_data && at->machine == instance->machine && is_vacant(at) ? at : NULL;
    }
    return set != NULL && set->has_data &&
           fleet_anonymous_pins_instance(instance->release->manifest, eval->deployment.count);
}

/* True if the service has all its instances without the vacant sets, either now or before this
 * evaluation. An instance without a set counts only outside a rollout, because the rollback of a
 * release that needs no set would need the set again. */
static bool has_enough_holders(const struct rollout_service_evaluation *eval, bool before)
{
    uint32_t count = 0;
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        const bool needs_none = eval->candidate == NULL && at->release == eval->stable &&
                                at->report.state == FLEET_READY;
        count += at->row.role == FLEET_SERVER &&
                 (before ? at->old_desired : at->row.desired) == FLEET_SERVING &&
                 (at->anonymous != NULL || needs_none);
    }
    return count >= max_u64(eval->deployment.count, 1);
}

/* ---- placement ------------------------------------------------------------------------------- */

static void explain_unreachable_node(struct rollout_service_evaluation *eval,
                                     const struct rollout_node_state *machine)
{
    rollout_set_wait_reason(
        eval, ROLLOUT_FORMAT(eval,
                             "its anonymous volumes are on %.*s, which is unreachable: waiting for "
                             "that node to return. To start without their data, stop the service, "
                             "delete them with `flotilla volume rm`, and start it",
                             BYTES_PRINT(machine->name)));
}

/* True if the machine has data that is left for an instance that has not been placed yet. With
 * `counts_outdated`, that includes the data of instances that `release` is about to replace. */
static bool has_unclaimed_data(const struct rollout_service_evaluation *eval,
                               const struct rollout_release *release,
                               const struct rollout_node_state *machine, bool counts_outdated)
{
    uint32_t sets = 0;
    uint32_t claimants = 0;
    for (const struct rollout_anonymous_set *set = eval->anonymous; set != NULL; set = set->next) {
        sets += set->has_data && set->machine == machine &&
                (is_vacant(set) ||
                 (counts_outdated && (set->holder->release != release ||
                                      set->holder->row.created_index < eval->service.restarted)));
    }
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        claimants += at->machine == machine && at->row.role == FLEET_SERVER &&
                     at->row.desired != FLEET_GONE && at->anonymous == NULL &&
                     at->report.state == FLEET_FETCHING;
    }
    return sets > claimants;
}

static bool can_run_on(const struct rollout_service_evaluation *eval,
                       const struct rollout_release *release, size_t index)
{
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        if (at->machine == &eval->round->machines[index] && at->release == release &&
            rollout_cannot_start(at)) {
            return false;
        }
    }
    return place_fits_on_node(&eval->round->nodes[index], release->manifest,
                              PLACE_WITHOUT_STANDBYS);
}

/* Closes all nodes but those with unclaimed data. Returns false if there is no such node. */
static bool close_nodes_without_data(struct rollout_service_evaluation *eval,
                                     const struct rollout_release *release, bool is_pinned,
                                     bool counts_outdated)
{
    struct rollout_planning_round *round = eval->round;
    bool *has_data = rollout_alloc(&round->service_arena, round->machine_count + 1);
    bool is_found = false;
    for (size_t i = 0; i < round->machine_count; i++) {
        has_data[i] = has_unclaimed_data(eval, release, &round->machines[i], counts_outdated) &&
                      (is_pinned || can_run_on(eval, release, i));
        is_found = is_found || has_data[i];
    }
    for (size_t i = 0; is_found && i < round->machine_count; i++) {
        struct rollout_node_state machine = round->machines[i];
        machine.is_draining = false;
        if (has_data[i] && is_pinned) {
            round->nodes[i].closed = rollout_ineligibility_reason(&machine);
        } else if (!has_data[i] && round->nodes[i].closed.len == 0) {
            round->nodes[i].closed = bytes_of_str(ELSEWHERE);
        }
        if (has_data[i] && machine.is_unreachable) {
            explain_unreachable_node(eval, &machine);
        }
    }
    return is_found;
}

void rollout_restrict_to_anonymous_data(struct rollout_service_evaluation *eval,
                                        const struct rollout_release *release)
{
    struct rollout_planning_round *round = eval->round;
    const struct manifest *manifest = release->manifest;
    if (!rollout_has_anonymous_data(eval) || !manifest_is_container(manifest) ||
        manifest->sidecar_of.len > 0) {
        return;
    }
    /* Named volumes decide the node, also after `flotilla volume move`. */
    const bool is_pinned = fleet_anonymous_pins_instance(manifest, eval->deployment.count) &&
                           manifest->volumes.count == 0;
    for (size_t i = 0; i < round->machine_count; i++) {
        const bool is_reopened = is_pinned && round->machines[i].is_draining;
        if (is_reopened || round->nodes[i].closed.data == (const uint8_t *)ELSEWHERE) {
            round->nodes[i].closed = rollout_ineligibility_reason(&round->machines[i]);
        }
    }
    const bool is_found = !has_enough_holders(eval, false) &&
                          close_nodes_without_data(eval, release, is_pinned, false);
    if (!is_found && is_pinned) {
        (void)close_nodes_without_data(eval, release, true, true);
    }
}

/* ---- detaching ------------------------------------------------------------------------------- */

/* True if the set's data should have passed to a successor, but a newer set took its place. */
static bool was_passed_over(const struct rollout_service_evaluation *eval,
                            const struct rollout_anonymous_set *set)
{
    if (set->machine->is_draining || (set->holder != NULL && !rollout_has_ended(set->holder))) {
        return false;
    }
    for (const struct rollout_anonymous_set *at = eval->anonymous; at != NULL; at = at->next) {
        if (!is_vacant(at) && at->row.anonymous.host >= set->row.anonymous.host &&
            at->machine != set->machine && !rollout_is_sidecar(at->holder->release) &&
            manifest_stops_first(at->holder->release->manifest)) {
            return true;
        }
    }
    return false;
}

void rollout_detach_anonymous(struct rollout_service_evaluation *eval)
{
    if (eval->anonymous == NULL) {
        return;
    }
    const bool is_complete = has_enough_holders(eval, false);
    const bool was_complete = has_enough_holders(eval, true);
    for (struct rollout_anonymous_set *set = eval->anonymous; set != NULL; set = set->next) {
        /* A standby that stops together with the serving instances has outdated data. */
        const bool was_serving = set->holder != NULL && set->holder->old_desired == FLEET_SERVING;
        set->is_detached = is_vacant(set) && (is_complete || (was_complete && !was_serving));
        set->row.anonymous.is_stranded =
            set->is_detached && (set->machine->is_unreachable || was_passed_over(eval, set));
        if (!is_vacant(set) && set->machine->is_lost &&
            rollout_is_pinned_by_data(eval, set->holder)) {
            explain_unreachable_node(eval, set->machine);
        }
    }
}

/* An instance that started before feature version 4 has no set. When it is stopped, it leaves an
 * empty one, from which its successor gets its host name. */
static enum err append_set_for_host_name(const struct rollout_service_evaluation *eval,
                                         const struct rollout_instance *instance, struct buf *to)
{
    if (instance->row.role != FLEET_SERVER || instance->anonymous != NULL ||
        instance->old_desired != FLEET_SERVING || instance->row.desired != FLEET_GONE ||
        instance->machine == NULL || instance->report.state == FLEET_FETCHING ||
        rollout_cannot_start(instance) ||
        !fleet_needs_lasting_host_name(instance->release->manifest)) {
        return ERR_OK;
    }
    /* Leaves space for the IDs of volumes, and differs from the IDs that other clusters make. */
    const uint64_t id = (eval->now_ms << 20) + ((uint64_t)instance->number << 12) + 1;
    return fleet_append_row(&(struct fleet_row){FLEET_ANONYMOUS, eval->name,
                                                fleet_anonymous_row_number(id),
                                                .anonymous = {.node = instance->row.node,
                                                              .id = id,
                                                              .holder = instance->number,
                                                              .host = instance->number}},
                            to);
}

enum err rollout_append_changed_sets(const struct rollout_service_evaluation *eval, struct buf *to)
{
    for (const struct rollout_instance *at = eval->instances;
         at != NULL && eval->round->input->has_anonymous_volumes; at = at->next) {
        TRY(append_set_for_host_name(eval, at, to));
    }
    for (const struct rollout_anonymous_set *set = eval->anonymous; set != NULL; set = set->next) {
        if (set->is_detached) {
            struct fleet_row row = set->row;
            row.anonymous.detached_ms = max_u64(eval->now_ms, 1);
            row.anonymous.paths.len = 0;
            TRY(fleet_append_row(&row, to));
        }
    }
    return ERR_OK;
}
