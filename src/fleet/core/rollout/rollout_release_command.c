/* Runs a release's `release` command, such as a database migration, between its gate test and its
 * first instance.
 *
 * The command changes data, so it differs from a test in three ways:
 *   1. It is never repeated for a release once it may have started. If it is then lost with its
 *      node, the release fails.
 *   2. It is not interrupted when its release is superseded or rolled back.
 *   3. It waits for the command of an earlier release to end. */
#include "rollout/rollout_priv.h"

bool rollout_is_release_command(const struct rollout_instance *instance)
{
    return fleet_is_release_command(instance->row.role, instance->row.task);
}

bool rollout_should_let_command_finish(const struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance)
{
    return rollout_is_release_command(instance) && rollout_is_alive(instance) &&
           !eval->service.stopped && instance->report.state != FLEET_FETCHING;
}

bool rollout_command_is_lost(const struct rollout_instance *instance)
{
    if (!rollout_is_release_command(instance) || rollout_is_unclaimed(instance)) {
        return false;
    }
    if (instance->row.desired == FLEET_GONE) {
        return !rollout_cannot_start(instance); /* a claim has overtaken the withdrawal */
    }
    return rollout_has_ended(instance)
               ? !rollout_exited_by_own_fault(instance) && !rollout_cannot_start(instance)
               : rollout_is_lost(instance);
}

bool rollout_run_release_command(struct rollout_service_evaluation *eval)
{
    const struct fleet_instance prototype = {
        .role = FLEET_GATE, .task = FLEET_GATE_RELEASE, .desired = FLEET_HIDDEN};
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (!rollout_is_release_command(instance) || rollout_is_withdrawn(instance)) {
            continue;
        }
        if (instance->release == eval->candidate &&
            (instance->row.desired != FLEET_GONE || rollout_is_unclaimed(instance))) {
            return rollout_exited_successfully(instance);
        }
        if (rollout_may_be_running(eval, instance)) {
            rollout_set_wait_reason(
                eval, ROLLOUT_FORMAT(eval, "waiting for the release command of release %u to end",
                                     instance->row.release));
            return false;
        }
    }
    if (!rollout_awaits_node_offers(eval, eval->candidate)) {
        /* As for a task, placement admits only the node that has the service's volumes. */
        rollout_prepare_placement(eval, eval->candidate, FLEET_TASK);
        rollout_place_instance(eval, eval->candidate, &prototype, NULL);
    }
    return false;
}
