/* Rebalances services across nodes. An instance is moved by starting a replacement on a better
 * node; the old instance stops when the replacement has been healthy for rollout.healthy (ADR
 * 0065).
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
    BUSY_AGAIN_MS = 1000,
    FULL_AGAIN_MS = 30000
};

clk_ms rollout_presence_note(struct rollout_presence *presence, clk_ms silent_ms, clk_ms now_ms)
{
    const bool is_heard = silent_ms < OUTAGE_MS;
    if (presence->is_heard && !is_heard) {
        const bool is_forgotten = now_ms >= presence->steady_ms + OUTAGES_FORGOTTEN_MS;
        presence->outages = is_forgotten ? 1 : presence->outages + 1;
    }
    if (!presence->is_heard || !is_heard) {
        const clk_ms hold_ms = presence->outages == 0
                                   ? HOLD_NEW_MS
                                   : (clk_ms)HOLD_RETURNED_MS
                                         << (2 * min_u64(presence->outages - 1, 8));
        presence->steady_ms = now_ms + min_u64(hold_ms, HOLD_LONGEST_MS);
    }
    presence->is_heard = is_heard;
    return presence->steady_ms;
}

bool rollout_is_arriving(const struct fleet_instance *instance, uint32_t state, clk_ms now_ms)
{
    return rollout_is_replacement(instance) && instance->desired != FLEET_GONE &&
           state < FLEET_READY && now_ms < instance->desired_ms + ARRIVAL_MS;
}

bool rollout_is_failed_move(const struct rollout_work *work, const struct rollout_item *item)
{
    if (!rollout_is_replacement(&item->row) || item->row.desired != FLEET_GONE ||
        item->release != work->stable || item->machine == NULL) {
        return false;
    }
    for (const struct rollout_item *newer = work->items; newer != item; newer = newer->next) {
        if (newer->machine == item->machine && newer->row.role == FLEET_SERVER) {
            return false;
        }
    }
    return true;
}

static bool may_rebalance(const struct rollout_work *work, const struct rollout_side *side)
{
    return work->round->input->rebalances && work->candidate == NULL && side->count > 1 &&
           !side->release->manifest->exclusive;
}

/* True if the instance is a live instance of the stable release, and no drain or restart is about
 * to replace it. */
static bool is_in_place(const struct rollout_work *work, const struct rollout_item *item)
{
    return item->release == work->stable && rollout_is_alive(item) && !item->machine->is_draining &&
           item->row.created_index >= work->service.restarted;
}

static bool is_wanted_server(const struct rollout_item *item)
{
    return item->row.role == FLEET_SERVER && item->row.desired != FLEET_GONE;
}

static bool has_settled(struct rollout_work *work, const struct rollout_item *item)
{
    const clk_ms healthy_ms = rollout_ms(item->release->manifest->rollout.healthy);
    return rollout_is_up(item) && rollout_is_past(work, item->report.state_ms + healthy_ms);
}

/* ---- a move in progress ---------------------------------------------------------------------- */

static bool has_move_failed(struct rollout_work *work, const struct rollout_item *item)
{
    const struct manifest *manifest = item->release->manifest;
    const clk_ms since_ms = max_u64(item->row.desired_ms, work->round->input->led_ms);
    return !rollout_is_up(item) &&
           (!rollout_is_alive(item) || rollout_is_to_blame(item) || item->report.restarts > 0 ||
            rollout_is_past(work, since_ms + rollout_ms(manifest->rollout.deadline)));
}

/* Ends a move by turning the replacement into an ordinary instance. */
static void end_move(struct rollout_item *replacement)
{
    replacement->row.task = 0;
    replacement->row.run = 0;
    replacement->is_changed = true;
}

static void follow_replacement(struct rollout_work *work, const struct rollout_side *side,
                               struct rollout_item *replacement)
{
    if (has_move_failed(work, replacement)) {
        rollout_wish(work, replacement, FLEET_GONE);
        return;
    }
    struct rollout_item *old = NULL;
    uint32_t others = 0;
    bool are_in_place = true;
    bool are_up = true;
    for (struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (is_wanted_server(item)) {
            old = item->number == replacement->row.task ? item : old;
            others += item != replacement;
            are_in_place = are_in_place && is_in_place(work, item);
            are_up = are_up && rollout_is_up(item);
        }
    }
    if (!may_rebalance(work, side) || old == NULL || others != side->count || !are_in_place) {
        end_move(replacement);
    } else if (has_settled(work, replacement)) {
        end_move(replacement);
        /* If some instance is not up, keep the old instance: rollout_keep then stops an instance
         * that is not up instead. */
        if (are_up) {
            rollout_wish(work, old, FLEET_GONE);
        }
    }
}

void rollout_follow_move(struct rollout_work *work, const struct rollout_side *side)
{
    for (struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (rollout_is_replacement(&item->row) && item->row.desired != FLEET_GONE) {
            follow_replacement(work, side, item);
        }
    }
}

/* ---- a new move ------------------------------------------------------------------------------ */

/* Returns the failed replacement from the last move to this machine, or NULL if that move did not
 * fail. */
static const struct rollout_item *failed_move_to(const struct rollout_work *work,
                                                 const struct rollout_machine *machine)
{
    const struct rollout_item *item = work->items;
    while (item != NULL && !(item->machine == machine && rollout_is_failed_move(work, item))) {
        item = item->next;
    }
    return item;
}

/* Returns the earliest time at which an instance of this service may be moved to the machine. */
static clk_ms open_from_ms(const struct rollout_work *work, const struct rollout_machine *machine)
{
    const struct rollout_item *failed = failed_move_to(work, machine);
    if (failed == NULL) {
        return machine->steady_ms;
    }
    const clk_ms wait_ms = (clk_ms)RETRY_FIRST_MS << min_u64(failed->row.run - 1, RETRY_DOUBLINGS);
    return max_u64(machine->steady_ms, failed->row.desired_ms + wait_ms);
}

/* Returns whether a move would improve the spread if all nodes had capacity. This cheap check comes
 * before rollout_survey, which reads the instances of all services. */
static bool is_uneven(struct rollout_work *work, const struct manifest *manifest)
{
    struct rollout_round *round = work->round;
    struct place_move move;
    for (size_t i = 0; i < round->machine_count; i++) {
        const struct rollout_machine *machine = &round->machines[i];
        round->nodes[i] =
            (struct place_node){.offer = &machine->offer, .closed = rollout_why_closed(machine)};
        /* poll, because no event signals that the node is reachable again */
        if (machine->is_quiet && !machine->is_lost) {
            rollout_is_past(work, work->now_ms + BUSY_AGAIN_MS);
        }
    }
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (is_wanted_server(item)) {
            round->nodes[item->machine - round->machines].peers++;
        }
    }
    place_evaluate_labels(round->nodes, round->machine_count, manifest);
    if (!place_choose_move(round->nodes, round->machine_count, manifest, &move)) {
        return false;
    }
    for (size_t i = 0; i < round->machine_count; i++) {
        if (round->nodes[i].closed.len == 0 &&
            !rollout_is_past(work, open_from_ms(work, &round->machines[i]))) {
            round->nodes[i].closed = BYTES_LITERAL("temporarily excluded from rebalancing");
        }
    }
    return place_choose_move(round->nodes, round->machine_count, manifest, &move);
}

static void start_replacement(struct rollout_work *work, const struct place_move *move)
{
    struct rollout_round *round = work->round;
    const struct rollout_machine *from = &round->machines[move->from - round->nodes];
    struct rollout_machine *to = &round->machines[move->to - round->nodes];
    const struct rollout_item *failed = failed_move_to(work, to);
    struct fleet_instance like = {.role = FLEET_SERVER,
                                  .run = failed == NULL ? 1 : failed->row.run + 1,
                                  .desired = FLEET_SERVING};
    for (const struct rollout_item *item = work->items; like.task == 0; item = item->next) {
        CHECK(item != NULL);
        like.task = is_wanted_server(item) && item->machine == from ? item->number : 0;
    }
    to->arrivals++;
    rollout_place(work, work->stable, &like, to);
}

/* True if the instance is up. An instance that has crashed before must also have stayed up for a
 * while. */
static bool is_healthy(struct rollout_work *work, const struct rollout_item *item)
{
    return item->report.restarts == 0 ? rollout_is_up(item) : has_settled(work, item);
}

static bool is_at_rest(struct rollout_work *work, const struct rollout_side *side)
{
    uint32_t count = 0;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (is_wanted_server(item) && !(is_in_place(work, item) && is_healthy(work, item))) {
            return false;
        }
        count += is_wanted_server(item);
    }
    return count == side->count;
}

void rollout_start_move(struct rollout_work *work, const struct rollout_side *side)
{
    struct rollout_round *round = work->round;
    if (!may_rebalance(work, side) || !is_at_rest(work, side) ||
        !is_uneven(work, side->release->manifest)) {
        return;
    }
    bool is_any_busy = false;
    rollout_survey(work, side->release, FLEET_SERVER);
    for (size_t i = 0; i < round->machine_count; i++) {
        const bool is_busy = round->machines[i].arrivals >= ARRIVALS_MAX;
        if (is_busy || open_from_ms(work, &round->machines[i]) > work->now_ms) {
            round->nodes[i].closed = BYTES_LITERAL("temporarily excluded from rebalancing");
        }
        is_any_busy = is_any_busy || is_busy;
    }
    struct place_move move;
    if (place_choose_move(round->nodes, round->machine_count, side->release->manifest, &move)) {
        start_replacement(work, &move);
    } else {
        rollout_is_past(work, work->now_ms + (is_any_busy ? BUSY_AGAIN_MS : FULL_AGAIN_MS));
    }
}
