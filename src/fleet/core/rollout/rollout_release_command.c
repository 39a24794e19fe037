/* Runs a release's `release` command, such as a database migration, between its gate test and its
 * first instance.
 *
 * The command changes data, so it differs from a test in three ways:
 *   1. It is never repeated for a release once it may have started. If it is lost with its node,
 *      the release fails.
 *   2. It is not interrupted when its release is superseded or rolled back.
 *   3. It waits for the command of an earlier release to end. */
#include "rollout/rollout_priv.h"

bool rollout_is_command(const struct rollout_item *item)
{
    return fleet_is_release_command(item->row.role, item->row.task);
}

bool rollout_command_may_finish(const struct rollout_work *work, const struct rollout_item *item)
{
    return rollout_is_command(item) && rollout_is_alive(item) && !work->service.stopped &&
           item->report.state != FLEET_FETCHING;
}

bool rollout_command_is_lost(const struct rollout_item *item)
{
    if (!rollout_is_command(item) || item->row.desired == FLEET_GONE) {
        return false;
    }
    return rollout_has_ended(item) ? !rollout_is_to_blame(item) && !rollout_cannot_start(item)
                                   : rollout_is_lost(item);
}

bool rollout_follow_command(struct rollout_work *work)
{
    const struct fleet_instance like = {
        .role = FLEET_GATE, .task = FLEET_GATE_RELEASE, .desired = FLEET_HIDDEN};
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (!rollout_is_command(item)) {
            continue;
        }
        if (item->release == work->candidate && item->row.desired != FLEET_GONE) {
            return rollout_has_passed(item);
        }
        if (rollout_may_run(work, item)) {
            rollout_wait_for(
                work, ROLLOUT_SAY(work, "waiting for the release command of release %u to end",
                                  item->row.release));
            return false;
        }
    }
    if (!rollout_awaits_offers(work, work->candidate)) {
        /* As for a task, placement admits only the node that has the service's volumes. */
        rollout_survey(work, work->candidate, FLEET_TASK);
        rollout_place(work, work->candidate, &like, NULL);
    }
    return false;
}
