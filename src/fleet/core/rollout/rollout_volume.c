/* Keeps instances on the node that has their volumes, and pins new volumes to the node of the first
 * instance that uses them (fleet_volume.h). */
#include "rollout/rollout_priv.h"

/* A volume of an instance that this plan starts. Its row may not exist yet. */
struct rollout_pin {
    struct rollout_pin *next;
    struct bytes name;
    uint32_t node;
};

bool rollout_has_volumes(const struct rollout_item *item)
{
    return fleet_uses_volumes(item->release->manifest, item->row.role, item->row.task);
}

/* Returns the ID of the volume's node, or 0 for a new volume. */
static uint32_t node_of_volume(struct rollout_round *round, struct bytes name)
{
    struct fleet_row row;
    for (const struct rollout_pin *pin = round->pins; pin != NULL; pin = pin->next) {
        if (bytes_eq(pin->name, name)) {
            return pin->node;
        }
    }
    enum err err = fleet_get_row(round->input->txn, FLEET_VOLUME, name, 0, &row);
    rollout_note(round, err_ignore(err, ERR_NOT_FOUND));
    return row.volume.home.node;
}

static void wait_for_node(struct rollout_work *work, struct bytes volume,
                          const struct rollout_machine *machine)
{
    if (machine == NULL) {
        rollout_wait_for(
            work, ROLLOUT_SAY(work,
                              "volume %.*s is on a node that was removed: use `flotilla volume "
                              "move` if its machine has joined again, or `flotilla volume restore`",
                              BYTES_PRINT(volume)));
    } else if (machine->is_quiet) {
        rollout_wait_for(work,
                         ROLLOUT_SAY(work,
                                     "volume %.*s is on %.*s, which is unreachable: waiting for "
                                     "that node to return",
                                     BYTES_PRINT(volume), BYTES_PRINT(machine->name)));
    }
}

void rollout_survey_volumes(struct rollout_work *work, const struct manifest *manifest)
{
    struct rollout_round *round = work->round;
    struct bytes first = {NULL, 0};
    uint32_t home = 0;
    bool is_split = false;
    for (uint32_t i = 0; i < manifest->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(manifest, i).name;
        const uint32_t node = node_of_volume(round, name);
        if (home == 0) {
            home = node;
            first = name;
        } else if (node != 0 && node != home) {
            is_split = true;
            rollout_wait_for(work, ROLLOUT_SAY(work,
                                               "volumes %.*s and %.*s are on different nodes: use "
                                               "`flotilla volume move`",
                                               BYTES_PRINT(first), BYTES_PRINT(name)));
        }
    }
    if (home == 0) {
        return;
    }
    wait_for_node(work, first, rollout_machine_of(round, home));
    for (size_t i = 0; i < round->machine_count; i++) {
        struct rollout_machine machine = round->machines[i];
        /* A draining node stays open, because the service can run nowhere else. */
        machine.is_draining = false;
        round->nodes[i].closed = machine.id == home && !is_split
                                     ? rollout_why_closed(&machine)
                                     : BYTES_LITERAL("does not have the service's volumes");
    }
}

void rollout_pin_volumes(struct rollout_work *work, const struct rollout_item *item)
{
    struct rollout_round *round = work->round;
    const struct manifest *manifest = item->release->manifest;
    for (uint32_t i = 0; i < manifest->volumes.count; i++) {
        struct rollout_pin *pin = rollout_alloc(&round->lasting, sizeof(*pin));
        *pin =
            (struct rollout_pin){round->pins, manifest_volume_at(manifest, i).name, item->row.node};
        round->pins = pin;
    }
    rollout_survey_volumes(work, manifest);
}

void rollout_explain_volumes(struct rollout_work *work, const struct rollout_item *item)
{
    if (rollout_has_volumes(item) && !rollout_has_ended(item) && item->machine != NULL &&
        item->machine->is_lost) {
        wait_for_node(work, manifest_volume_at(item->release->manifest, 0).name, item->machine);
    }
}

enum err rollout_put_volumes(const struct rollout_item *item, struct buf *to)
{
    const struct manifest *manifest = item->release->manifest;
    const bool is_new = item->was == FLEET_DESIRED_STATES && rollout_has_volumes(item);
    for (uint32_t i = 0; is_new && i < manifest->volumes.count; i++) {
        TRY(fleet_plan_volume(manifest_volume_at(manifest, i).name, item->row.node, to));
    }
    return ERR_OK;
}
