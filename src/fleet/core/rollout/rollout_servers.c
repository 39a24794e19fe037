/* Keeps a group of instances (struct rollout_side) at its desired count. Promotion, rollback,
 * restart, drain and scaling all follow one rule: up-to-date ("fresh") instances start, up to one
 * batch above the count, and one outdated ("stale") instance stops for each fresh instance that has
 * been ready long enough.
 *
 * An instance that is up is therefore never stopped if fewer than the desired count would remain,
 * with two exceptions:
 *   1. An instance that is exclusive or has volumes stops first, because its successor may start
 *      only after it has ended.
 *   2. If no node has capacity for an extra instance, old instances stop one at a time. */
#include "rollout/rollout_priv.h"

#include "text/text.h"

enum {
    /* time to stay ready when no instance is being replaced; enough to detect a crash at startup */
    SETTLE_ALONE_MS = 1000,
    /* delay before rescheduling an instance that used up its restart budget; doubles with each
     * consecutive rescheduling */
    MOVE_SPENT_MS = 30000,
    MOVE_UNSTARTED_MS = 1000,
    MOVE_LONGEST_MS = 10 * 60000
};

enum server_kind {
    SERVER_OTHER, /* stopped, or not part of this group of instances */
    SERVER_FRESH,
    SERVER_STALE,
    SERVER_LOST, /* on a lost node; may keep serving there until a replacement exists */
    SERVER_WARM,
    SERVER_KINDS
};

/* The state of one call of rollout_reconcile_group. */
struct keeping {
    struct rollout_work *work;
    struct rollout_side *side;
    uint32_t of[SERVER_KINDS];
    uint32_t warm_max;
    uint32_t batch;
    bool is_urgent;
    bool is_exclusive; /* true if the release, or a release that it replaces, is single */
};

static uint32_t short_of(uint32_t count, uint32_t there)
{
    return count > there ? count - there : 0;
}

static void set_kind(struct keeping *k, struct rollout_item *item, enum server_kind kind)
{
    k->of[item->kind]--;
    k->of[kind]++;
    item->kind = (uint8_t)kind;
}

static void stop_server(struct keeping *k, struct rollout_item *item)
{
    rollout_wish(k->work, item, FLEET_GONE);
    set_kind(k, item, SERVER_OTHER);
}

static bool predates_restart(const struct rollout_work *work, const struct rollout_item *item)
{
    return item->was != FLEET_DESIRED_STATES && item->row.created_index < work->service.restarted;
}

static bool may_be_warm(const struct keeping *k, const struct rollout_item *item)
{
    return item->release == k->work->stable && k->of[SERVER_WARM] < k->warm_max &&
           rollout_is_alive(item) && !item->machine->is_draining &&
           !predates_restart(k->work, item);
}

/* ---- classifying instances ------------------------------------------------------------------- */

static bool is_of_side(const struct rollout_side *side, const struct rollout_item *item)
{
    return item->row.role == FLEET_SERVER && item->row.desired != FLEET_GONE &&
           !rollout_is_replacement(&item->row) &&
           (side->is_canary ? item->release == side->release : item->release != side->beside);
}

/* Classifies an instance of the group. Returns SERVER_OTHER if the instance is of no further
 * use. */
static enum server_kind kind_of_server(const struct keeping *k, const struct rollout_item *item)
{
    bool is_current = item->release == k->side->release && !predates_restart(k->work, item);
    if (rollout_has_ended(item)) {
        /* A failed instance still counts as fresh: until it is rescheduled, or permanently if it
         * must not be restarted. */
        return is_current && (item->report.state == FLEET_GIVEN_UP || rollout_is_to_blame(item))
                   ? SERVER_FRESH
                   : SERVER_OTHER;
    }
    if (item->machine == NULL) {
        return SERVER_OTHER;
    }
    /* An instance with volumes can run on no other node, so it stays whatever its node does. */
    if (is_current &&
        (rollout_has_volumes(item) || (!rollout_is_lost(item) && !item->machine->is_draining))) {
        return SERVER_FRESH;
    }
    if (item->row.desired == FLEET_HIDDEN) {
        return may_be_warm(k, item) ? SERVER_WARM : SERVER_OTHER;
    }
    return rollout_is_lost(item) && !k->is_exclusive ? SERVER_LOST : SERVER_STALE;
}

/* Reassigns an instance to the group's release if both have the same hash, since the process would
 * be identical. A canary adopts no instances, so that it is evaluated only on its own instances. */
static void adopt_server(const struct keeping *k, struct rollout_item *item)
{
    struct rollout_release *release = k->side->release;
    if (release != NULL && item->release != release && !rollout_has_ended(item) &&
        (release == k->work->stable || k->side->is_urgent) &&
        bytes_eq(item->release->row.hash, release->row.hash)) {
        item->release = release;
        item->row.release = release->number;
        item->is_changed = true;
    }
}

static void sort_servers(struct keeping *k)
{
    struct rollout_side *side = k->side;
    for (struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        item->kind = SERVER_OTHER;
        k->of[SERVER_OTHER]++;
        if (is_of_side(side, item) && !rollout_has_ended(item)) {
            adopt_server(k, item);
            k->is_exclusive =
                k->is_exclusive || manifest_is_single_instance(item->release->manifest);
        }
    }
    for (struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        if (!is_of_side(side, item)) {
            continue;
        }
        set_kind(k, item, kind_of_server(k, item));
        if (item->kind == SERVER_OTHER) {
            stop_server(k, item);
        } else if (item->kind == SERVER_FRESH && side->wish == FLEET_SERVING &&
                   !rollout_has_ended(item)) {
            rollout_wish(k->work, item, FLEET_SERVING);
        } else if (item->kind == SERVER_STALE && side->release != NULL) {
            k->is_urgent = k->is_urgent || item->release->row.phase > FLEET_STABLE;
            if (item->release != side->release || predates_restart(k->work, item)) {
                k->batch = rollout_part(side->count, side->release->manifest->rollout.batch);
            }
        }
    }
    k->batch = (uint32_t)max_u64(k->is_urgent ? side->count : k->batch, 1);
}

static uint32_t count_settled(const struct keeping *k)
{
    const struct rollout_side *side = k->side;
    clk_ms settle_ms = k->is_urgent ? 0 : rollout_ms(side->release->manifest->rollout.healthy);
    if (k->of[SERVER_STALE] == 0 && !side->is_canary) {
        settle_ms = min_u64(settle_ms, SETTLE_ALONE_MS);
    }
    uint32_t settled = 0;
    for (const struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        settled += item->kind == SERVER_FRESH &&
                   (side->wish == FLEET_SERVING ? rollout_is_up(item) : rollout_is_ready(item)) &&
                   (settle_ms == 0 || rollout_is_past(k->work, item->report.state_ms + settle_ms));
    }
    return settled;
}

/* ---- rescheduling failed instances ----------------------------------------------------------- */

static bool is_to_move(const struct rollout_item *item)
{
    return item->kind == SERVER_FRESH && rollout_has_ended(item) &&
           (item->report.state == FLEET_GIVEN_UP ||
            item->release->manifest->restart.when == MANIFEST_ALWAYS);
}

/* Stops a failed instance once its backoff has elapsed, so that it is rescheduled; returns true if
 * it did. `is_trial` means that this instance is retried alone, ahead of the other failed
 * instances. */
static bool move_when_due(struct keeping *k, struct rollout_item *item, bool is_trial)
{
    struct fleet_deployment *deployment = &k->work->deployment;
    clk_ms calm_ms = rollout_ms(item->release->manifest->restart.within) + MOVE_LONGEST_MS;
    uint32_t moves =
        item->report.state_ms > deployment->rescheduled_ms + calm_ms ? 0 : deployment->reschedules;
    /* Instances that already existed at the last rescheduling are part of the same failure, and do
     * not increase the backoff. */
    bool is_next = is_trial || moves == 0 || item->row.desired_ms >= deployment->rescheduled_ms;
    clk_ms first_ms = rollout_cannot_start(item) ? MOVE_UNSTARTED_MS : MOVE_SPENT_MS;
    clk_ms wait_ms = first_ms << min_u64(is_next ? moves : moves - 1, 10);
    clk_ms when_ms = max_u64(item->report.state_ms, is_trial ? deployment->rescheduled_ms : 0) +
                     min_u64(wait_ms, MOVE_LONGEST_MS);
    if (!rollout_is_past(k->work, when_ms)) {
        if (k->work->waiting.len == 0) {
            char when[25];
            text_utc(when_ms + (clk_ms)k->work->round->input->date_offset_ms, when);
            struct bytes what = rollout_describe(k->work, item);
            k->work->waiting =
                ROLLOUT_SAY(k->work, "rescheduling at %s: %.*s", when, BYTES_PRINT(what));
        }
        return false;
    }
    if (is_next) {
        deployment->reschedules = moves + 1;
        deployment->rescheduled_ms = k->work->now_ms;
    }
    stop_server(k, item);
    return true;
}

/* Reschedules failed instances. If most instances have given up, a shared dependency is probably
 * down. In that case one instance is retried at a time, and the others follow once an instance has
 * become ready. */
static void move_failed(struct keeping *k)
{
    uint32_t spent = 0;
    clk_ms ready_ms = 0;
    for (const struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        spent += is_to_move(item) && !rollout_cannot_start(item);
    }
    bool is_storm = spent > 1 && spent * 2 > k->of[SERVER_FRESH];
    for (const struct rollout_item *item = k->work->items; is_storm && item != NULL;
         item = item->next) {
        clk_ms healthy_ms = rollout_ms(item->release->manifest->rollout.healthy);
        if (item->kind == SERVER_FRESH && rollout_is_ready(item) &&
            rollout_is_past(k->work, item->report.state_ms + healthy_ms)) {
            ready_ms = max_u64(ready_ms, item->report.state_ms);
        }
    }
    bool has_trial = false;
    for (struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        bool is_trial = is_storm && item->report.state_ms >= ready_ms;
        if (is_to_move(item) && !(is_trial && has_trial) && move_when_due(k, item, is_trial)) {
            has_trial = has_trial || is_trial;
        }
    }
}

/* ---- removing instances ---------------------------------------------------------------------- */

static void retire_server(struct keeping *k, struct rollout_item *item)
{
    k->side->replaced += item->kind == SERVER_STALE;
    if (item->kind == SERVER_STALE && rollout_is_ready(item) && may_be_warm(k, item)) {
        rollout_wish(k->work, item, FLEET_HIDDEN);
        set_kind(k, item, SERVER_WARM);
    } else {
        stop_server(k, item);
    }
}

/* Removes instances of `kind` from the most crowded nodes until `left` remain, so that the
 * remaining instances are spread as evenly as possible. */
static void shed_by_crowd(struct keeping *k, enum server_kind kind, uint32_t left)
{
    struct rollout_round *round = k->work->round;
    for (size_t i = 0; i < round->machine_count; i++) {
        round->nodes[i] = (struct place_node){.offer = &round->machines[i].offer};
        round->machines[i].cursor = k->work->items;
    }
    for (const struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        if (item->kind == kind) {
            round->nodes[item->machine - round->machines].peers++;
        }
    }
    place_evaluate_labels(round->nodes, round->machine_count, k->side->release->manifest);
    while (k->of[kind] > left) {
        struct place_node *node = place_most_crowded_node(round->nodes, round->machine_count);
        struct rollout_machine *machine = &round->machines[node - round->nodes];
        while (machine->cursor->kind != kind || machine->cursor->machine != machine) {
            machine->cursor = machine->cursor->next;
        }
        retire_server(k, machine->cursor);
        node->peers--;
    }
}

/* Removes instances of `kind` until `left` remain. Instances that are up are removed last. */
static void shed_servers(struct keeping *k, enum server_kind kind, uint32_t left)
{
    for (int pass = 0; pass < 2; pass++) {
        for (struct rollout_item *item = k->work->items; item != NULL && k->of[kind] > left;
             item = item->next) {
            if (item->kind == kind &&
                (left == 0 || !(pass == 0 ? rollout_is_ready(item) : rollout_is_up(item)))) {
                retire_server(k, item);
            }
        }
    }
    if (k->of[kind] > left) {
        shed_by_crowd(k, kind, left);
    }
}

/* Stops the outdated instances of an exclusive service before the successor starts, but only if
 * some node will then have capacity for the successor. */
static void clear_for_exclusive(struct keeping *k)
{
    struct rollout_round *round = k->work->round;
    const struct rollout_release *release = k->side->release;
    rollout_survey(k->work, release, FLEET_SERVER);
    for (const struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        if (item->kind == SERVER_STALE) {
            rollout_survey_without(k->work, release, item);
        }
    }
    if (place_choose_node(round->nodes, round->machine_count, release->manifest,
                          PLACE_WITHOUT_STANDBYS)) {
        shed_servers(k, SERVER_STALE, 0);
    } else {
        rollout_explain(k->work, release);
    }
}

/* ---- adding instances ------------------------------------------------------------------------ */

static bool makes_room(struct keeping *k, const struct rollout_item *item)
{
    struct place_node *node = &k->work->round->nodes[item->machine - k->work->round->machines];
    struct place_node before = *node;
    rollout_survey_without(k->work, k->side->release, item);
    bool fits = place_fits_on_node(node, k->side->release->manifest, PLACE_WITHOUT_STANDBYS);
    *node = before;
    return fits;
}

/* Stops one serving instance to free capacity when no node can take an extra instance. Another
 * service may take the freed capacity. So a service that is already below its count stops no
 * further instance that is up, unless that instance's release has been abandoned. */
static void make_way(struct keeping *k)
{
    bool is_first_canary = k->side->is_canary && k->of[SERVER_FRESH] == 0;
    struct rollout_item *chosen = NULL;
    uint32_t up = 0;
    for (struct rollout_item *item = k->work->items; item != NULL; item = item->next) {
        up += rollout_is_up(item);
        bool serves = item->row.desired == FLEET_SERVING && rollout_is_alive(item);
        if (serves && (item->kind == SERVER_STALE || is_first_canary) &&
            (chosen == NULL || rollout_is_up(chosen)) && makes_room(k, item)) {
            chosen = item;
        }
    }
    if (chosen != NULL && (up >= k->side->promised || !rollout_is_up(chosen) ||
                           chosen->release->row.phase > FLEET_STABLE)) {
        k->side->replaced += chosen->kind == SERVER_STALE;
        k->side->is_full = false;
        stop_server(k, chosen);
    }
}

static void add_servers(struct keeping *k, uint32_t missing)
{
    struct rollout_work *work = k->work;
    struct rollout_side *side = k->side;
    const struct fleet_instance like = {.role = FLEET_SERVER, .desired = side->wish};
    if (rollout_is_excluded(work, side->release) || rollout_awaits_offers(work, side->release)) {
        return;
    }
    bool is_coming = false;
    enum rollout_placed placed = ROLLOUT_PLACED;
    rollout_survey(work, side->release, FLEET_SERVER);
    for (; missing > 0 && placed != ROLLOUT_FULL; missing--) {
        placed = rollout_place(work, side->release, &like, NULL);
        is_coming = is_coming || placed == ROLLOUT_COMING;
        if (placed == ROLLOUT_PLACED) {
            k->of[SERVER_OTHER]++;
            set_kind(k, work->items, SERVER_FRESH);
        }
    }
    side->is_full = placed == ROLLOUT_FULL && !is_coming;
    if (side->is_full && side->settled == k->of[SERVER_FRESH]) {
        make_way(k);
    }
}

static uint32_t warm_wanted(const struct rollout_work *work, const struct rollout_side *side)
{
    if (!side->keeps_warm) {
        return 0;
    }
    /* A service without a port cannot have warm standbys: it would keep working even when hidden
     * from the registry. */
    const struct manifest *old = work->stable->manifest;
    const struct manifest *new = side->release->manifest;
    bool can = old->listen != MANIFEST_LISTEN_NONE && !manifest_is_single_instance(old) &&
               !manifest_is_single_instance(new);
    return can ? rollout_part(side->count, new->rollout.warm) : 0;
}

/* Returns how many canaries to keep. Surplus canaries are kept while the service's other instances
 * are too few. */
static uint32_t least_kept(const struct rollout_work *work, const struct rollout_side *side)
{
    uint32_t others = 0;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        others += item->release != side->release && rollout_is_up(item);
    }
    return (uint32_t)max_u64(side->count, short_of(side->promised, others));
}

void rollout_keep(struct rollout_work *work, struct rollout_side *side)
{
    struct keeping k = {
        .work = work,
        .side = side,
        .warm_max = warm_wanted(work, side),
        .is_urgent = side->is_urgent,
        .is_exclusive =
            side->release != NULL && manifest_is_single_instance(side->release->manifest),
    };
    rollout_follow_move(work, side);
    sort_servers(&k);
    uint32_t least = side->is_canary ? least_kept(work, side) : side->count;
    shed_servers(&k, SERVER_FRESH, least);
    if (side->count > 0) {
        move_failed(&k);
        side->settled = count_settled(&k);
    }
    bool replaces = side->wish == FLEET_SERVING;
    shed_servers(&k, SERVER_STALE, short_of(least, replaces ? side->settled : 0));
    if (k.is_exclusive && k.of[SERVER_STALE] > 0) {
        clear_for_exclusive(&k);
    }
    uint32_t wanted = short_of(side->count, short_of(k.of[SERVER_STALE], k.batch));
    if (wanted > k.of[SERVER_FRESH]) {
        add_servers(&k, wanted - k.of[SERVER_FRESH]);
    }
    shed_servers(&k, SERVER_LOST, short_of(side->count, k.of[SERVER_FRESH] + k.of[SERVER_STALE]));
    side->fresh = k.of[SERVER_FRESH];
    side->stale = k.of[SERVER_STALE];
    rollout_start_move(work, side);
}
