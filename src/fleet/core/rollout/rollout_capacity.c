/* Tracks the free capacity of each node, and places instances on the nodes.
 *
 * Usage is summed over the instances of all services, at most once per plan and only when an
 * instance has to be placed. An instance uses its capacity until its node reports that it has
 * ended. A smoke test uses no capacity: it is only a client, and a full machine must not prevent a
 * release from being tested. */
#include "rollout/rollout_priv.h"

enum {
    SILENT_MS = 1000,
    UNREACHABLE_MIN_MS = 2000,
    OFFERS_AWAITED_MS = 1000,
    FIRST_CONTACT_MS = 500, /* how long a new leader waits for a message from every node */
    FIRST_CONTACT_POLL_MS = 20,
    /* retry interval while no node has capacity; other services may free some */
    CAPACITY_RETRY_MS = 1000,
    AVOIDED_MS = 30 * 60000, /* how long a node is avoided after an instance has failed on it */
};

struct rollout_node_state *rollout_find_node_state(const struct rollout_planning_round *round,
                                                   uint32_t id)
{
    for (size_t i = 0; i < round->machine_count; i++) {
        if (round->machines[i].id == id) {
            return &round->machines[i];
        }
    }
    return NULL;
}

void rollout_load_node_states(struct rollout_planning_round *round)
{
    const struct rollout_planner_input *input = round->input;
    size_t count = input->member_count;
    clk_ms quiet_ms = min_u64(input->lost_ms, max_u64(input->lost_ms / 3, UNREACHABLE_MIN_MS));
    round->machine_count = count;
    round->machines = rollout_alloc(&round->round_arena, (count + 1) * sizeof(*round->machines));
    round->nodes = rollout_alloc(&round->round_arena, (count + 1) * sizeof(*round->nodes));
    for (size_t i = 0; i < count; i++) {
        const struct rollout_member_status *member = &input->members[i];
        struct fleet_row row = {.node = {.memory = 0}};
        enum err err = fleet_get_row(input->txn, FLEET_NODE, BYTES_LITERAL(""), member->id, &row);
        rollout_record_error(round, err == ERR_NOT_FOUND ? ERR_OK : err);
        /* The node has not been reachable since this leader's election, as with a previous leader
         * that has died. */
        bool was_never_reached = input->led_ms + member->silent_ms >= input->now_ms;
        round->machines[i] = (struct rollout_node_state){
            .id = member->id,
            .name = member->name,
            .has_offer = err == ERR_OK,
            .offer = row.node,
            .is_lost = rollout_member_is_lost(member, input->lost_ms),
            .is_unreachable = rollout_member_silence_ms(member) >= quiet_ms || was_never_reached,
            .is_silent = rollout_member_silence_ms(member) >= SILENT_MS,
            .was_never_reached = was_never_reached,
            .is_draining = member->leaving || row.node.draining,
            .steady_ms = member->steady_ms,
        };
    }
}

bool rollout_awaits_first_contact(struct rollout_service_evaluation *eval)
{
    const struct rollout_planning_round *round = eval->round;
    for (size_t i = 0; i < round->machine_count; i++) {
        if (round->machines[i].was_never_reached &&
            rollout_member_silence_ms(&round->input->members[i]) < FIRST_CONTACT_MS) {
            return !rollout_is_due_else_schedule(eval, eval->now_ms + FIRST_CONTACT_POLL_MS);
        }
    }
    return false;
}

bool rollout_awaits_node_offers(struct rollout_service_evaluation *eval,
                                const struct rollout_release *release)
{
    for (size_t i = 0; i < eval->round->machine_count; i++) {
        const struct rollout_node_state *machine = &eval->round->machines[i];
        if (!machine->has_offer && !machine->is_unreachable) {
            clk_ms since_ms = min_u64(release->row.created_ms, release->row.phase_ms);
            return !rollout_is_due_else_schedule(eval, since_ms + OFFERS_AWAITED_MS);
        }
    }
    return false;
}

/* ---- capacity in use ------------------------------------------------------------------------- */

uint32_t rollout_usage_scopes_of_instance(const struct fleet_instance *instance, uint32_t state,
                                          uint32_t stable)
{
    if (fleet_state_is_final(state) || instance->role == FLEET_SMOKE) {
        return 0;
    }
    if (instance->desired == FLEET_GONE) {
        return PLACE_SOON;
    }
    bool is_warm = instance->role == FLEET_SERVER && instance->desired == FLEET_HIDDEN &&
                   instance->release == stable;
    return is_warm ? PLACE_WITHOUT_STANDBYS : PLACE_SCOPES;
}

/* State for summing the resource usage of one service's instances. */
struct usage_counter {
    struct rollout_planning_round *round;
    struct arena arena;
    struct bytes name;
    uint32_t stable;

    struct release_usage {
        struct release_usage *next;
        uint32_t number;
        struct place_resource_usage use;
    } *releases;
};

static enum err get_release_usage(struct usage_counter *c, uint32_t number,
                                  struct place_resource_usage *ret_use)
{
    struct release_usage *known = c->releases;
    while (known != NULL && known->number != number) {
        known = known->next;
    }
    if (known == NULL) {
        struct fleet_row row;
        struct manifest manifest;
        const char *reason = NULL;
        enum err err = fleet_get_row(c->round->input->txn, FLEET_RELEASE, c->name, number, &row);
        if (err == ERR_OK) {
            err = manifest_load(row.release.manifest, &c->arena, &manifest, &reason);
        }
        if (err != ERR_OK) {
            return err == ERR_IO ? err : ERR_CORRUPT;
        }
        known = rollout_alloc(&c->arena, sizeof(*known));
        *known =
            (struct release_usage){c->releases, number, place_resources_per_instance(&manifest)};
        c->releases = known;
    }
    *ret_use = known->use;
    return ERR_OK;
}

static enum err add_instance_usage(void *context, const struct fleet_row *row)
{
    struct usage_counter *c = context;
    struct rollout_planning_round *round = c->round;
    struct rollout_node_state *machine = rollout_find_node_state(round, row->instance.node);
    struct fleet_row report = {.report = {.created_index = 0}};
    enum err err = fleet_get_row(round->input->txn, FLEET_REPORT, c->name, row->number, &report);
    uint32_t scopes =
        rollout_usage_scopes_of_instance(&row->instance, report.report.state, c->stable);
    struct place_resource_usage use = {0};
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = get_release_usage(c, row->instance.release, &use);
    }
    if (err != ERR_OK || machine == NULL) {
        return err;
    }
    for (uint32_t scope = 0; scope < scopes; scope++) {
        place_add_usage(&machine->used[scope], use);
    }
    machine->arrivals +=
        rollout_is_starting_replacement(&row->instance, report.report.state, round->input->now_ms);
    if (scopes == PLACE_WITHOUT_STANDBYS) {
        struct rollout_warm_standby *warm = rollout_alloc(&round->round_arena, sizeof(*warm));
        *warm = (struct rollout_warm_standby){round->warm, *row, machine, use, false};
        round->warm = warm;
    }
    return ERR_OK;
}

static enum err add_service_usage(void *context, const struct fleet_row *row)
{
    struct usage_counter *c = context;
    arena_reset(&c->arena);
    c->name = row->name;
    c->stable = row->deployment.stable;
    c->releases = NULL;
    return fleet_each_row(c->round->input->txn, FLEET_INSTANCE, row->name, add_instance_usage, c);
}

static void count_cluster_usage(struct rollout_planning_round *round)
{
    struct usage_counter c = {.round = round};
    arena_init(&c.arena, round->service_arena.chunk_size, round->service_arena.max);
    rollout_record_error(round, fleet_each_row(round->input->txn, FLEET_DEPLOYMENT,
                                               BYTES_LITERAL(""), add_service_usage, &c));
    arena_done(&c.arena);
    round->is_counted = true;
}

/* Updates the machine's usage totals with the changes that this evaluation has made to the
 * instance. */
static void sync_node_usage_with_instance(const struct rollout_service_evaluation *eval,
                                          struct rollout_instance *instance)
{
    uint32_t scopes = rollout_usage_scopes_of_instance(&instance->row, instance->report.state,
                                                       eval->deployment.stable);
    struct place_resource_usage use = place_resources_per_instance(instance->release->manifest);
    for (; instance->scopes < scopes; instance->scopes++) {
        place_add_usage(&instance->machine->used[instance->scopes], use);
    }
    for (; instance->scopes > scopes; instance->scopes--) {
        place_subtract_usage(&instance->machine->used[instance->scopes - 1], use);
    }
}

/* ---- placing instances ----------------------------------------------------------------------- */

struct bytes rollout_ineligibility_reason(const struct rollout_node_state *machine)
{
    if (machine->is_unreachable) {
        return BYTES_LITERAL("unreachable");
    }
    if (machine->is_draining) {
        return BYTES_LITERAL("draining");
    }
    return machine->has_offer ? machine->offer.refusal
                              : BYTES_LITERAL("has not reported its capacity yet");
}

static struct place_node *placement_node_of(const struct rollout_service_evaluation *eval,
                                            const struct rollout_instance *instance)
{
    return &eval->round->nodes[instance->machine - eval->round->machines];
}

static void count_placement_peer(struct rollout_service_evaluation *eval,
                                 const struct rollout_instance *instance)
{
    struct place_node *node = placement_node_of(eval, instance);
    for (uint32_t scope = 0; scope < instance->scopes; scope++) {
        node->used[scope].same++;
    }
    bool is_restarted = instance->old_desired != FLEET_DESIRED_STATES &&
                        instance->row.role == FLEET_SERVER &&
                        instance->row.created_index < eval->service.restarted;
    node->peers +=
        instance->scopes == PLACE_SCOPES && !is_restarted && !instance->machine->is_draining;
    if (rollout_has_ended(instance) && instance->report.state_ms + AVOIDED_MS > eval->now_ms &&
        (instance->report.state == FLEET_GIVEN_UP ||
         (instance->row.role == FLEET_TASK && !rollout_exited_successfully(instance)))) {
        node->is_avoided = true;
    }
}

void rollout_prepare_placement(struct rollout_service_evaluation *eval,
                               const struct rollout_release *release, enum fleet_instance_role role)
{
    struct rollout_planning_round *round = eval->round;
    if (!round->is_counted) {
        count_cluster_usage(round);
    }
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->machine != NULL) {
            sync_node_usage_with_instance(eval, instance);
        }
    }
    for (size_t i = 0; i < round->machine_count; i++) {
        const struct rollout_node_state *machine = &round->machines[i];
        round->nodes[i] = (struct place_node){
            .name = machine->name,
            .offer = &machine->offer,
            .closed = rollout_ineligibility_reason(machine),
            /* A server that is lost is replaced, but a command that runs once has then failed. */
            .is_avoided = machine->is_silent && role != FLEET_SERVER,
        };
        memcpy(round->nodes[i].used, machine->used, sizeof(machine->used));
    }
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->machine != NULL && instance->release == release &&
            instance->row.role == role) {
            count_placement_peer(eval, instance);
        }
    }
    if (fleet_role_uses_real_volumes(release->manifest, role, 0)) {
        rollout_restrict_to_volume_node(eval, release->manifest);
    }
    if (role == FLEET_SERVER && manifest_is_container(release->manifest)) {
        rollout_restrict_to_sidecar_volumes(eval, release->manifest);
    }
    place_compute_zones_and_labels(round->nodes, round->machine_count, release->manifest);
    if (role == FLEET_SERVER) {
        rollout_restrict_to_anonymous_data(eval, release);
    }
}

void rollout_subtract_usage(struct rollout_service_evaluation *eval,
                            const struct rollout_release *release,
                            const struct rollout_instance *instance)
{
    struct place_resource_usage use = place_resources_per_instance(instance->release->manifest);
    use.same = instance->release == release;
    for (uint32_t scope = PLACE_SOON; instance->machine != NULL && scope < instance->scopes;
         scope++) {
        place_subtract_usage(&placement_node_of(eval, instance)->used[scope], use);
    }
}

void rollout_explain_rejections(struct rollout_service_evaluation *eval,
                                const struct rollout_release *release)
{
    struct rollout_planning_round *round = eval->round;
    rollout_is_due_else_schedule(eval, eval->now_ms + CAPACITY_RETRY_MS);
    if (eval->waiting.len > 0) {
        return;
    }
    enum err err = ERR_OK;
    for (size_t i = 0; i < round->machine_count && err == ERR_OK; i++) {
        if (!place_fits_on_node(&round->nodes[i], release->manifest, PLACE_NOW)) {
            err = round->text.len > 0 ? buf_append(&round->text, BYTES_LITERAL("\n")) : ERR_OK;
            if (err == ERR_OK) {
                err = place_explain_rejection(&round->nodes[i], release->manifest, &round->text);
            }
        }
    }
    eval->waiting = rollout_copy_formatted_text(eval, err);
}

static void evict_warm_standbys(struct rollout_planning_round *round, struct place_node *node,
                                const struct manifest *manifest)
{
    for (struct rollout_warm_standby *warm = round->warm;
         warm != NULL && !place_fits_on_node(node, manifest, PLACE_SOON); warm = warm->next) {
        if (!warm->is_evicted && warm->machine == &round->machines[node - round->nodes]) {
            warm->is_evicted = true;
            place_subtract_usage(&node->used[PLACE_SOON], warm->use);
        }
    }
}

static struct place_node *find_node_with_capacity(struct rollout_planning_round *round,
                                                  const struct manifest *manifest,
                                                  enum place_counted_instances scope,
                                                  const struct rollout_node_state *only)
{
    if (only == NULL) {
        return place_choose_node(round->nodes, round->machine_count, manifest, scope);
    }
    struct place_node *node = &round->nodes[only - round->machines];
    return place_fits_on_node(node, manifest, scope) ? node : NULL;
}

/* Returns a node that also has capacity for the sidecars of a new instance, and counts them there.
 * Returns NULL if the service has no sidecars, or no node has that capacity. */
static struct place_node *reserve_node_for_sidecars(struct rollout_service_evaluation *eval,
                                                    const struct manifest *manifest,
                                                    const struct rollout_node_state *only)
{
    const struct place_resource_usage use = rollout_sidecar_usage(eval);
    if (use.instances == 0) {
        return NULL;
    }
    struct manifest whole = *manifest;
    whole.limit.memory += use.memory;
    whole.limit.cpu += (uint32_t)use.cpu;
    struct place_node *node = find_node_with_capacity(eval->round, &whole, PLACE_NOW, only);
    for (uint32_t scope = 0; node != NULL && scope < PLACE_SCOPES; scope++) {
        place_add_usage(&node->used[scope], use);
    }
    return node;
}

enum rollout_placement_result rollout_place_instance(struct rollout_service_evaluation *eval,
                                                     struct rollout_release *release,
                                                     const struct fleet_instance *prototype,
                                                     const struct rollout_node_state *only)
{
    struct rollout_planning_round *round = eval->round;
    const struct manifest *manifest = release->manifest;
    struct place_resource_usage use = place_resources_per_instance(manifest);
    struct place_node *node =
        prototype->role == FLEET_SERVER ? reserve_node_for_sidecars(eval, manifest, only) : NULL;
    node = node != NULL ? node : find_node_with_capacity(round, manifest, PLACE_NOW, only);
    bool fits_now = node != NULL;
    if (fits_now) {
        struct rollout_node_state *machine = &round->machines[node - round->nodes];
        rollout_add_instance(eval, release, machine, prototype);
        if (rollout_has_volumes(eval->instances)) {
            rollout_pin_volumes(eval, eval->instances);
        }
        for (uint32_t scope = 0; scope < PLACE_SCOPES; scope++) {
            place_add_usage(&machine->used[scope], use);
        }
    } else {
        rollout_explain_rejections(eval, release);
        node = find_node_with_capacity(round, manifest, PLACE_SOON, only);
        node = node != NULL
                   ? node
                   : find_node_with_capacity(round, manifest, PLACE_WITHOUT_STANDBYS, only);
        if (node == NULL) {
            return ROLLOUT_FULL;
        }
        evict_warm_standbys(round, node, manifest);
    }
    use.same = 1;
    node->peers++;
    for (uint32_t scope = 0; scope < PLACE_SCOPES; scope++) {
        place_add_usage(&node->used[scope], use);
    }
    if (fits_now && prototype->role == FLEET_SERVER) {
        rollout_restrict_to_anonymous_data(eval, release);
    }
    return fits_now ? ROLLOUT_PLACED : ROLLOUT_PENDING;
}
