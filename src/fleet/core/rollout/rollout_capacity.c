/* Tracks the free capacity of each node, and places instances on the nodes.
 *
 * Usage is summed over the instances of all services, at most once per plan and only when an
 * instance has to be placed. An instance uses its capacity until its node reports that it has
 * ended. A smoke test uses no capacity: it is only a client, and a full machine must not prevent a
 * release from being tested. */
#include "rollout/rollout_priv.h"

enum {
    QUIET_LEAST_MS = 2000,
    OFFERS_AWAITED_MS = 1000,
    /* retry interval while no node has capacity; other services may free some */
    ROOM_AGAIN_MS = 1000,
    AVOIDED_MS = 30 * 60000, /* how long a node is avoided after an instance has failed on it */
};

struct rollout_machine *rollout_machine_of(const struct rollout_round *round, uint32_t id)
{
    for (size_t i = 0; i < round->machine_count; i++) {
        if (round->machines[i].id == id) {
            return &round->machines[i];
        }
    }
    return NULL;
}

void rollout_load_machines(struct rollout_round *round)
{
    const struct rollout_input *input = round->input;
    size_t count = input->member_count;
    clk_ms quiet_ms = min_u64(input->lost_ms, max_u64(input->lost_ms / 3, QUIET_LEAST_MS));
    round->machine_count = count;
    round->machines = rollout_alloc(&round->lasting, (count + 1) * sizeof(*round->machines));
    round->nodes = rollout_alloc(&round->lasting, (count + 1) * sizeof(*round->nodes));
    for (size_t i = 0; i < count; i++) {
        const struct rollout_member *member = &input->members[i];
        struct fleet_row row = {.node = {.memory = 0}};
        enum err err = fleet_get_row(input->txn, FLEET_NODE, BYTES_LITERAL(""), member->id, &row);
        rollout_note(round, err == ERR_NOT_FOUND ? ERR_OK : err);
        /* The node has not been reachable since this leader's election, as with a previous leader
         * that has died. */
        bool is_unheard =
            member->silent_ms > 0 && input->led_ms + member->silent_ms >= input->now_ms;
        round->machines[i] = (struct rollout_machine){
            .id = member->id,
            .name = member->name,
            .has_offer = err == ERR_OK,
            .offer = row.node,
            .is_lost = member->silent_ms >= input->lost_ms,
            .is_quiet = member->silent_ms >= quiet_ms || is_unheard,
            .is_draining = member->leaving || row.node.draining,
            .steady_ms = member->steady_ms,
        };
    }
}

bool rollout_awaits_offers(struct rollout_work *work, const struct rollout_release *release)
{
    for (size_t i = 0; i < work->round->machine_count; i++) {
        const struct rollout_machine *machine = &work->round->machines[i];
        if (!machine->has_offer && !machine->is_quiet) {
            clk_ms since_ms = min_u64(release->row.created_ms, release->row.phase_ms);
            return !rollout_is_past(work, since_ms + OFFERS_AWAITED_MS);
        }
    }
    return false;
}

/* ---- capacity in use ------------------------------------------------------------------------- */

uint32_t rollout_rooms_of(const struct fleet_instance *instance, uint32_t state, uint32_t stable)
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
struct counting {
    struct rollout_round *round;
    struct arena arena;
    struct bytes name;
    uint32_t stable;

    struct counted_release {
        struct counted_release *next;
        uint32_t number;
        struct place_usage use;
    } * releases;
};

static enum err use_of_release(struct counting *c, uint32_t number, struct place_usage *ret_use)
{
    struct counted_release *known = c->releases;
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
        *known = (struct counted_release){c->releases, number, place_instance_usage(&manifest)};
        c->releases = known;
    }
    *ret_use = known->use;
    return ERR_OK;
}

static enum err count_instance(void *context, const struct fleet_row *row)
{
    struct counting *c = context;
    struct rollout_round *round = c->round;
    struct rollout_machine *machine = rollout_machine_of(round, row->instance.node);
    struct fleet_row report = {.report = {.created_index = 0}};
    enum err err = fleet_get_row(round->input->txn, FLEET_REPORT, c->name, row->number, &report);
    uint32_t rooms = rollout_rooms_of(&row->instance, report.report.state, c->stable);
    struct place_usage use = {0};
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = use_of_release(c, row->instance.release, &use);
    }
    if (err != ERR_OK || machine == NULL) {
        return err;
    }
    for (uint32_t room = 0; room < rooms; room++) {
        place_add_usage(&machine->used[room], use);
    }
    machine->arrivals +=
        rollout_is_arriving(&row->instance, report.report.state, round->input->now_ms);
    if (rooms == PLACE_WITHOUT_STANDBYS) {
        struct rollout_warm *warm = rollout_alloc(&round->lasting, sizeof(*warm));
        *warm = (struct rollout_warm){round->warm, *row, machine, use, false};
        round->warm = warm;
    }
    return ERR_OK;
}

static enum err count_service(void *context, const struct fleet_row *row)
{
    struct counting *c = context;
    arena_reset(&c->arena);
    c->name = row->name;
    c->stable = row->deployment.stable;
    c->releases = NULL;
    return fleet_each_row(c->round->input->txn, FLEET_INSTANCE, row->name, count_instance, c);
}

static void count_round(struct rollout_round *round)
{
    struct counting c = {.round = round};
    arena_init(&c.arena, round->passing.chunk_size, round->passing.max);
    rollout_note(round, fleet_each_row(round->input->txn, FLEET_DEPLOYMENT, BYTES_LITERAL(""),
                                       count_service, &c));
    arena_done(&c.arena);
    round->is_counted = true;
}

/* Updates the machine's usage totals with the changes that this evaluation has made to the
 * instance. */
static void count_anew(const struct rollout_work *work, struct rollout_item *item)
{
    uint32_t rooms = rollout_rooms_of(&item->row, item->report.state, work->deployment.stable);
    struct place_usage use = place_instance_usage(item->release->manifest);
    for (; item->rooms < rooms; item->rooms++) {
        place_add_usage(&item->machine->used[item->rooms], use);
    }
    for (; item->rooms > rooms; item->rooms--) {
        place_subtract_usage(&item->machine->used[item->rooms - 1], use);
    }
}

/* ---- placing instances ----------------------------------------------------------------------- */

struct bytes rollout_why_closed(const struct rollout_machine *machine)
{
    if (machine->is_quiet) {
        return BYTES_LITERAL("unreachable");
    }
    if (machine->is_draining) {
        return BYTES_LITERAL("draining");
    }
    return machine->has_offer ? machine->offer.refusal
                              : BYTES_LITERAL("has not reported its capacity yet");
}

static struct place_node *node_of_item(const struct rollout_work *work,
                                       const struct rollout_item *item)
{
    return &work->round->nodes[item->machine - work->round->machines];
}

static void survey_item(struct rollout_work *work, const struct rollout_item *item)
{
    struct place_node *node = node_of_item(work, item);
    for (uint32_t room = 0; room < item->rooms; room++) {
        node->used[room].same++;
    }
    bool is_restarted = item->was != FLEET_DESIRED_STATES && item->row.role == FLEET_SERVER &&
                        item->row.created_index < work->service.restarted;
    node->peers += item->rooms == PLACE_SCOPES && !is_restarted && !item->machine->is_draining;
    if (rollout_has_ended(item) && item->report.state_ms + AVOIDED_MS > work->now_ms &&
        (item->report.state == FLEET_GIVEN_UP ||
         (item->row.role == FLEET_TASK && !rollout_has_passed(item)))) {
        node->has_failed = true;
    }
}

void rollout_survey(struct rollout_work *work, const struct rollout_release *release,
                    enum fleet_instance_role role)
{
    struct rollout_round *round = work->round;
    if (!round->is_counted) {
        count_round(round);
    }
    for (struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->machine != NULL) {
            count_anew(work, item);
        }
    }
    for (size_t i = 0; i < round->machine_count; i++) {
        const struct rollout_machine *machine = &round->machines[i];
        round->nodes[i] = (struct place_node){
            .name = machine->name,
            .offer = &machine->offer,
            .closed = rollout_why_closed(machine),
        };
        memcpy(round->nodes[i].used, machine->used, sizeof(machine->used));
    }
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->machine != NULL && item->release == release && item->row.role == role) {
            survey_item(work, item);
        }
    }
    if (fleet_uses_volumes(release->manifest, role, 0)) {
        rollout_survey_volumes(work, release->manifest);
    }
    place_evaluate_labels(round->nodes, round->machine_count, release->manifest);
}

void rollout_survey_without(struct rollout_work *work, const struct rollout_release *release,
                            const struct rollout_item *item)
{
    struct place_usage use = place_instance_usage(item->release->manifest);
    use.same = item->release == release;
    for (uint32_t room = PLACE_SOON; item->machine != NULL && room < item->rooms; room++) {
        place_subtract_usage(&node_of_item(work, item)->used[room], use);
    }
}

void rollout_explain(struct rollout_work *work, const struct rollout_release *release)
{
    struct rollout_round *round = work->round;
    rollout_is_past(work, work->now_ms + ROOM_AGAIN_MS);
    if (work->waiting.len > 0) {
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
    work->waiting = rollout_said(work, err);
}

static void squeeze_node(struct rollout_round *round, struct place_node *node,
                         const struct manifest *manifest)
{
    for (struct rollout_warm *warm = round->warm;
         warm != NULL && !place_fits_on_node(node, manifest, PLACE_SOON); warm = warm->next) {
        if (!warm->gives_way && warm->machine == &round->machines[node - round->nodes]) {
            warm->gives_way = true;
            place_subtract_usage(&node->used[PLACE_SOON], warm->use);
        }
    }
}

static struct place_node *node_with_room(struct rollout_round *round,
                                         const struct manifest *manifest,
                                         enum place_usage_scope room,
                                         const struct rollout_machine *only)
{
    if (only == NULL) {
        return place_choose_node(round->nodes, round->machine_count, manifest, room);
    }
    struct place_node *node = &round->nodes[only - round->machines];
    return place_fits_on_node(node, manifest, room) ? node : NULL;
}

enum rollout_placed rollout_place(struct rollout_work *work, struct rollout_release *release,
                                  const struct fleet_instance *like,
                                  const struct rollout_machine *only)
{
    struct rollout_round *round = work->round;
    const struct manifest *manifest = release->manifest;
    struct place_usage use = place_instance_usage(manifest);
    struct place_node *node = node_with_room(round, manifest, PLACE_NOW, only);
    bool fits_now = node != NULL;
    if (fits_now) {
        struct rollout_machine *machine = &round->machines[node - round->nodes];
        rollout_start(work, release, machine, like);
        if (rollout_has_volumes(work->items)) {
            rollout_pin_volumes(work, work->items);
        }
        for (uint32_t room = 0; room < PLACE_SCOPES; room++) {
            place_add_usage(&machine->used[room], use);
        }
    } else {
        rollout_explain(work, release);
        node = node_with_room(round, manifest, PLACE_SOON, only);
        node = node != NULL ? node : node_with_room(round, manifest, PLACE_WITHOUT_STANDBYS, only);
        if (node == NULL) {
            return ROLLOUT_FULL;
        }
        squeeze_node(round, node, manifest);
    }
    use.same = 1;
    node->peers++;
    for (uint32_t room = 0; room < PLACE_SCOPES; room++) {
        place_add_usage(&node->used[room], use);
    }
    return fits_now ? ROLLOUT_PLACED : ROLLOUT_COMING;
}
