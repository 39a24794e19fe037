/* Background maintenance of the AP store: expires leases, takes over or reconfirms records, and
 * forgets old removals (rules 1, 3, 4 and 7 in ap_store.h).
 *
 * The work is done in bounded steps with a pause after each, so that it blocks neither the caller's
 * event loop nor the connections to other nodes. */
#include "ap_store/ap_store_priv.h"

#define STEP_REST CLK_MS(2)
/* how long a starting node waits at most to catch up with reachable members */
#define CATCH_UP_FOR   CLK_S(10)
#define REMEMBERED_FOR CLK_S(60)

enum {
    STEP_WORK = SOFT_PAGE_LOOKS, /* work units per step; examining a record costs 1 */
    WRITE_WORK = 32,
    BYTES_PER_WORK = 32
};

struct soft_step {
    struct soft *soft;
    uint64_t work;
};

static bool step_goes_on(struct soft_step *step)
{
    return step->work++ < STEP_WORK;
}

static void step_writes(struct soft_step *step, const struct soft_entry *entry)
{
    step->work += WRITE_WORK + entry->record.value.len / BYTES_PER_WORK;
}

/* ---- leases ---------------------------------------------------------------------------------- */

static void end_lease(struct soft *soft, struct soft_entry *entry)
{
    struct soft_record record = entry->record;
    uint64_t grant_ms = soft->env.due(soft->env.self, &entry->record);
    clk_ns until = grant_ms == SOFT_FOR_EVER ? CLK_NEVER : soft->now + soft_lease_ns(grant_ms);
    if (grant_ms == 0 || !record.lapsed) {
        soft->counts.lapses += !record.lapsed;
        record.lapsed = true;
        record.gone = grant_ms == 0;
        soft_write_kept(soft, entry, record, until);
    } else if (until == CLK_NEVER) {
        heap_remove(&soft->store.timers, &entry->timer);
    } else {
        entry->until = until;
    }
}

/* Expires the leases that are due. Returns when the next lease may expire. */
static clk_ns end_leases(struct soft_step *step)
{
    struct soft *soft = step->soft;
    struct heap_node *timer;
    if (soft->now < soft->keeping.leases_held_until) {
        return soft->keeping.leases_held_until;
    }
    while ((timer = heap_min(&soft->store.timers)) != NULL && timer->key <= soft->now &&
           step_goes_on(step)) {
        struct soft_entry *entry = CONTAINER_OF(timer, struct soft_entry, timer);
        if (entry->until > soft->now) {
            heap_set(&soft->store.timers, timer, entry->until);
        } else {
            step_writes(step, entry);
            end_lease(soft, entry);
        }
    }
    return timer != NULL ? timer->key : CLK_NEVER;
}

/* Confirms this node's confirmed records again after a member became unreachable (rule 3). Skips
 * records whose lease still runs here only because the process was paused, since that lease has
 * expired for all other nodes. */
static void confirm_again(struct soft_step *step)
{
    struct soft *soft = step->soft;
    struct soft_keeping *keeping = &soft->keeping;
    while (keeping->confirmed < keeping->confirm_end && step_goes_on(step)) {
        struct soft_entry *entry = soft_after(soft, &keeping->confirmed);
        if (entry != NULL && entry->arrival <= keeping->confirm_end && entry->record.term == 0 &&
            soft_owns(soft, &entry->record) &&
            soft_alive_until(soft, entry, entry->record.lease_ms) != 0) {
            step_writes(step, entry);
            soft_write_confirmed(soft, entry, entry->record, entry->until);
        }
    }
}

/* ---- taking over ----------------------------------------------------------------------------- */

/* True once a starting node may take over records. The loaded file may be old, so the node must
 * first find out which of its records the other nodes have removed. */
static bool has_caught_up(const struct soft *soft)
{
    if (soft->now - soft->started < SOFT_SILENCE || soft->now - soft->started >= CATCH_UP_FOR) {
        return soft->now - soft->started >= CATCH_UP_FOR;
    }
    for (uint32_t i = 0; i < soft->member_count; i++) {
        const struct soft_peer *peer = soft->peers[soft->members[i]];
        for (uint32_t j = 0; j < soft->vector.count && soft->sights[peer->node] == SOFT_HEARD;
             j++) {
            if (!soft_set_has(&peer->agreed, soft->vector.lines[j].owner)) {
                return false;
            }
        }
    }
    return soft_set_is_empty(&soft->unsure);
}

static void take_record_over(struct soft_step *step, struct soft_entry *entry)
{
    struct soft *soft = step->soft;
    step_writes(step, entry);
    soft->counts.take_overs++;
    soft_write_kept(soft, entry, entry->record, soft->now + soft_lease_ns(entry->record.lease_ms));
}

/* True if this node must take over the record from a dead owner or an earlier incarnation. A record
 * without a lease needs no monitoring. It only needs a new dot before its incarnation is evicted
 * from the vector, at which point every node would rewrite it. */
static bool is_orphan(const struct soft *soft, const struct soft_record *record)
{
    const struct soft_dot *dot = &record->dot;
    if (record->gone || soft_owns(soft, record) ||
        (dot->owner != soft->cfg.node && !soft_set_has(&soft->keeping.wards, dot->owner))) {
        return false;
    }
    const struct soft_line *line = soft_vector_line(&soft->vector, dot->owner);
    return record->lease_ms != 0 || dot->incarnation <= line->floor ||
           (line->count > SOFT_INCARNATIONS / 2 &&
            dot->incarnation < line->spans[line->count - SOFT_INCARNATIONS / 2].incarnation);
}

static void take_orphans_over(struct soft_step *step)
{
    struct soft *soft = step->soft;
    struct soft_entry *entry;
    while (step_goes_on(step) && (entry = soft_after(soft, &soft->keeping.orphans)) != NULL) {
        if (is_orphan(soft, &entry->record)) {
            take_record_over(step, entry);
        }
    }
}

static bool can_be_pulled(const struct soft *soft, struct soft_dot dot)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        const struct soft_peer *peer = soft->peers[soft->members[i]];
        if (soft->sights[peer->node] == SOFT_HEARD && soft_set_has(&peer->hears, soft->cfg.node) &&
            soft_vector_has(&peer->vector, dot)) {
            return true;
        }
    }
    return false;
}

/* Takes over strays: records whose dot this node's vector does not cover. If the writes before a
 * stray were lost with their owner, or the owner receives no pull requests, no vector will ever
 * cover the stray and no node would pull it from here. */
static void adopt_strays(struct soft_step *step)
{
    struct soft *soft = step->soft;
    struct soft_keeping *keeping = &soft->keeping;
    uint64_t cursor = keeping->strays;
    struct soft_entry *entry;
    while (step_goes_on(step) && (entry = soft_after(soft, &cursor)) != NULL) {
        if (!soft_vector_has(&soft->vector, entry->record.dot)) {
            if (cursor > keeping->stray_end) {
                keeping->stray_end = soft->store.arrival;
                keeping->stray_since = soft->now;
            }
            if (soft->now - keeping->stray_since < SOFT_SILENCE ||
                can_be_pulled(soft, entry->record.dot)) {
                keeping->strays = cursor - 1;
                return;
            }
            take_record_over(step, entry);
        }
    }
    keeping->strays = cursor;
}

/* ---- forgetting removals --------------------------------------------------------------------- */

static bool all_have_removals(const struct soft *soft)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        const struct soft_peer *peer = soft->peers[soft->members[i]];
        if (soft->sights[peer->node] != SOFT_HEARD ||
            (soft->keeping.forget_at == 0 &&
             !soft_vector_covers(&peer->vector, &soft->keeping.forget_vector))) {
            return false;
        }
    }
    return true;
}

/* True if this node has every write that any member has from the owner's incarnations before
 * `incarnation`. */
static bool has_all_before(const struct soft *soft, uint32_t owner, uint64_t incarnation)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        struct soft_line line = *soft_vector_line(&soft->peers[soft->members[i]]->vector, owner);
        while (line.count > 0 && line.spans[line.count - 1].incarnation >= incarnation) {
            line.count--;
        }
        if (!soft_line_covers(soft_vector_line(&soft->vector, owner), &line)) {
            return false;
        }
    }
    return true;
}

/* Marks the earlier incarnations of all members as fully covered. A forgotten record is recognised
 * by the vector covering its origin, but the owner of a stray may have left a permanent gap before
 * that origin. All members have been in contact for a long time, so no more writes from earlier
 * incarnations can arrive. */
static void seal_earlier_starts(struct soft *soft)
{
    for (uint32_t i = 0; i <= soft->member_count; i++) {
        const struct soft_peer *peer = i > 0 ? soft->peers[soft->members[i - 1]] : NULL;
        const uint32_t owner = peer != NULL ? peer->node : soft->last.owner;
        const uint64_t incarnation = peer != NULL ? peer->incarnation : soft->last.incarnation;
        if (has_all_before(soft, owner, incarnation)) {
            soft->vector_unsaved |= soft_vector_seal(&soft->vector, owner, incarnation);
        }
    }
}

/* Marks the writes of nodes that have left the cluster as covered, as seal_earlier_starts does for
 * members. The last incarnation of such a node is covered only as far as the members had seen it
 * when the wait to forget began, because the node may still be running and may be readmitted. */
static void seal_former_members(struct soft *soft)
{
    const struct soft_vector *known = &soft->keeping.forget_vector;
    for (uint32_t i = 0; i < known->count; i++) {
        const struct soft_dot last = soft_line_newest(&known->lines[i]);
        if (last.incarnation == 0 || soft_is_member(soft, last.owner) ||
            !has_all_before(soft, last.owner, last.incarnation + 1)) {
            continue;
        }
        soft->vector_unsaved |= soft_vector_seal(&soft->vector, last.owner, last.incarnation) ||
                                !soft_vector_has(&soft->vector, last);
        (void)soft_vector_raise(&soft->vector, last);
    }
}

static void forget_removals(struct soft_step *step)
{
    struct soft *soft = step->soft;
    struct soft_keeping *keeping = &soft->keeping;
    struct list *removals = &soft->store.removals;
    while (!list_empty(removals) && step_goes_on(step)) {
        struct soft_entry *oldest = CONTAINER_OF(removals->next, struct soft_entry, removal);
        if (oldest->arrival > keeping->forget_end) {
            keeping->forget_at = 0;
            if (oldest->arrival > keeping->strays) {
                return;
            }
            /* the vector covers every record up to this arrival number */
            keeping->forget_end = keeping->strays;
            soft_vector_clear(&keeping->forget_vector);
            (void)soft_vector_join(&keeping->forget_vector, &soft->vector);
        }
        if (!all_have_removals(soft)) {
            keeping->forget_at = 0;
            return;
        }
        if (keeping->forget_at == 0) {
            keeping->forget_at = soft->now + REMEMBERED_FOR;
            keeping->is_sealed = false;
            (void)soft_vector_join_names(&keeping->forget_vector, &soft->vector);
        }
        /* Seal halfway through the wait, so that every member covers the origins before any member
         * forgets the removals. */
        if (!keeping->is_sealed && soft->now >= keeping->forget_at - REMEMBERED_FOR / 2) {
            seal_earlier_starts(soft);
            seal_former_members(soft);
            keeping->is_sealed = true;
        }
        if (soft->now < keeping->forget_at) {
            return;
        }
        step->work += WRITE_WORK / 4;
        soft_drop(soft, oldest);
    }
}

void soft_keep_look_again(struct soft *soft)
{
    soft->keeping.orphans = 0;
    soft->keeping.strays = 0;
}

clk_ns soft_keep_turn(struct soft *soft)
{
    struct soft_keeping *keeping = &soft->keeping;
    if (soft->now < keeping->step_at) {
        return keeping->step_at;
    }
    struct soft_step step = {soft, 0};
    confirm_again(&step);
    keeping->may_take_over = keeping->may_take_over || has_caught_up(soft);
    if (keeping->may_take_over) {
        take_orphans_over(&step);
        adopt_strays(&step);
    }
    forget_removals(&step);
    /* Leases get their own work budget, so that they expire on time even during a long scan. */
    struct soft_step leases = {soft, 0};
    clk_ns next = end_leases(&leases);
    if (step.work >= STEP_WORK || leases.work >= STEP_WORK) {
        next = keeping->step_at = soft->now + STEP_REST;
    }
    return next;
}
