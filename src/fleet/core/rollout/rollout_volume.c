/* Keeps instances on the node that has their volumes, and pins new volumes to the node of the first
 * instance that uses them (fleet_volume.h). */
#include "rollout/rollout_priv.h"

/* A volume of an instance that this plan starts. Its row may not exist yet. */
struct rollout_planned_volume_location {
    struct rollout_planned_volume_location *next;
    struct bytes name;
    uint32_t node;
};

bool rollout_has_volumes(const struct rollout_instance *instance)
{
    return fleet_role_uses_real_volumes(instance->release->manifest, instance->row.role,
                                        instance->row.task);
}

/* Returns the ID of the volume's node, or 0 for a new volume. */
static uint32_t node_of_volume(struct rollout_planning_round *round,
                               const struct manifest *manifest, struct bytes name)
{
    struct fleet_row row;
    for (const struct rollout_planned_volume_location *pin = round->pins; pin != NULL;
         pin = pin->next) {
        if (bytes_eq(pin->name, name)) {
            return pin->node;
        }
    }
    enum err err = fleet_get_row(round->input->txn, FLEET_VOLUME, name, 0, &row);
    rollout_record_error(round, err_ignore(err, ERR_NOT_FOUND));
    return fleet_volume_directory_for(manifest, name, &row.volume).node;
}

static void explain_volume_node_wait(struct rollout_service_evaluation *eval, struct bytes volume,
                                     const struct rollout_node_state *machine)
{
    if (machine == NULL) {
        rollout_set_wait_reason(
            eval,
            ROLLOUT_FORMAT(eval,
                           "volume %.*s is on a node that was removed: use `flotilla volume "
                           "move` if its machine has joined again, or `flotilla volume restore`",
                           BYTES_PRINT(volume)));
    } else if (machine->is_unreachable) {
        rollout_set_wait_reason(
            eval, ROLLOUT_FORMAT(eval,
                                 "volume %.*s is on %.*s, which is unreachable: waiting for "
                                 "that node to return",
                                 BYTES_PRINT(volume), BYTES_PRINT(machine->name)));
    }
}

void rollout_restrict_to_volume_node(struct rollout_service_evaluation *eval,
                                     const struct manifest *manifest)
{
    struct rollout_planning_round *round = eval->round;
    struct bytes first = {NULL, 0};
    uint32_t home = 0;
    bool is_split = false;
    for (uint32_t i = 0; i < manifest->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(manifest, i).name;
        const uint32_t node = node_of_volume(round, manifest, name);
        if (home == 0) {
            home = node;
            first = name;
        } else if (node != 0 && node != home) {
            is_split = true;
            rollout_set_wait_reason(
                eval, ROLLOUT_FORMAT(eval,
                                     "volumes %.*s and %.*s are on different nodes: use "
                                     "`flotilla volume move`",
                                     BYTES_PRINT(first), BYTES_PRINT(name)));
        }
    }
    if (home == 0) {
        return;
    }
    explain_volume_node_wait(eval, first, rollout_find_node_state(round, home));
    for (size_t i = 0; i < round->machine_count; i++) {
        struct rollout_node_state machine = round->machines[i];
        /* A draining node stays open, because the service can run nowhere else. */
        machine.is_draining = false;
        round->nodes[i].closed = machine.id == home && !is_split
                                     ? rollout_ineligibility_reason(&machine)
                                     : BYTES_LITERAL("does not have the service's volumes");
    }
}

void rollout_pin_volumes(struct rollout_service_evaluation *eval,
                         const struct rollout_instance *instance)
{
    struct rollout_planning_round *round = eval->round;
    const struct manifest *manifest = instance->release->manifest;
    for (uint32_t i = 0; i < manifest->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(manifest, i).name;
        if (!manifest_is_volume_staged(manifest, name)) {
            struct rollout_planned_volume_location *pin =
                rollout_alloc(&round->round_arena, sizeof(*pin));
            *pin = (struct rollout_planned_volume_location){round->pins, name, instance->row.node};
            round->pins = pin;
        }
    }
    rollout_restrict_to_volume_node(eval, manifest);
}

void rollout_explain_lost_volumes(struct rollout_service_evaluation *eval,
                                  const struct rollout_instance *instance)
{
    if (rollout_has_volumes(instance) && !rollout_has_ended(instance) &&
        instance->machine != NULL && instance->machine->is_lost) {
        explain_volume_node_wait(eval, manifest_volume_at(instance->release->manifest, 0).name,
                                 instance->machine);
    }
}

enum err rollout_append_volume_assignments(const struct rollout_instance *instance, struct buf *to)
{
    const struct manifest *manifest = instance->release->manifest;
    const bool is_new =
        instance->old_desired == FLEET_DESIRED_STATES && rollout_has_volumes(instance);
    for (uint32_t i = 0; is_new && i < manifest->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(manifest, i).name;
        if (!manifest_is_volume_staged(manifest, name)) { /* an assignment cancels the copy */
            TRY(fleet_plan_add_volume_assignment(name, instance->row.node, to));
        }
    }
    return ERR_OK;
}
