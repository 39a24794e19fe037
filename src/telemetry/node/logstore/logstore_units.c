/* Maintains the table of units (log segments and parts), carries out the plans that
 * segment_placement.h makes for them, and accounts for their disk space.
 *
 * A unit is evaluated whenever something about it changes. All units are evaluated when a member's
 * status changes, and once a minute to check their age. */
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

enum {
    LOOKS_PER_TURN = 1024,
    /* Eviction keeps 1/HEADROOM_PART of the disk limit free, up to HEADROOM_BYTES_MAX, so that
     * writes do not have to wait for deletions. */
    HEADROOM_PART = 8,
    HEADROOM_BYTES_MAX = 128 * 1024 * 1024
};

size_t units_place(const struct logstore *store, struct segment_placement_key key)
{
    size_t low = 0;
    size_t high = store->unit_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (segment_placement_key_cmp(store->units[middle]->is.key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct unit *units_find(const struct logstore *store, struct segment_placement_key key)
{
    size_t at = units_place(store, key);
    bool is_it =
        at < store->unit_count && segment_placement_key_cmp(store->units[at]->is.key, key) == 0;
    return is_it ? store->units[at] : NULL;
}

struct unit *units_get(struct logstore *store, struct segment_placement_key key)
{
    struct unit *unit = units_find(store, key);
    if (unit != NULL) {
        return unit;
    }
    if (store->unit_count == store->unit_cap) {
        store->unit_cap = store->unit_cap * 2 + 16;
        store->units = mem_resize(store->units, store->unit_cap * sizeof(struct unit *));
    }
    size_t at = units_place(store, key);
    memmove(store->units + at + 1, store->units + at,
            (store->unit_count++ - at) * sizeof(struct unit *));
    unit = store->units[at] = mem_alloc(sizeof(*unit));
    unit->is.key = key;
    list_push_back(&store->looks, &unit->link);
    return unit;
}

static void free_unit(struct unit *unit)
{
    disk_close(unit->file);
    mem_free(unit->is.holders);
    mem_free(unit);
}

static void forget_unit(struct logstore *store, struct unit *unit)
{
    size_t at = units_place(store, unit->is.key);
    memmove(store->units + at, store->units + at + 1,
            (--store->unit_count - at) * sizeof(struct unit *));
    free_unit(unit);
}

void units_free(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        free_unit(store->units[i]);
    }
    mem_free(store->units);
}

/* ---- changes --------------------------------------------------------------------------------- */

bool unit_is_busy(const struct unit *unit)
{
    return unit->is_streamed || unit->chore != CHORE_NONE;
}

struct unit_facts unit_facts(const struct unit *unit)
{
    return (struct unit_facts){unit->is.mine, unit->oldest, unit->bytes};
}

static bool is_in_same_state(struct copy a, struct copy b)
{
    return a.is_there == b.is_there && a.is_sealed == b.is_sealed && a.is_open == b.is_open &&
           a.is_damaged == b.is_damaged;
}

static bool waits_for_seal(const struct logstore *store, const struct unit *unit)
{
    const struct copy mine = unit->is.mine;
    return unit->is.key.origin == store->cfg.storage_id && mine.is_there && !mine.is_sealed &&
           !mine.is_damaged;
}

void unit_set(struct logstore *store, struct unit *unit, struct unit_facts facts)
{
    const struct copy was = unit->is.mine;
    store->unsealed -= waits_for_seal(store, unit);
    store->held = store->held - was.is_there + facts.copy.is_there;
    store->used = store->used - unit->bytes + facts.bytes;
    unit->is.mine = facts.copy;
    unit->oldest = facts.oldest;
    unit->bytes = facts.bytes;
    store->unsealed += waits_for_seal(store, unit);
    if (facts.copy.is_damaged && !was.is_damaged) {
        log_event(LOG_LOGS_DAMAGED, "unit=%016llx-%016llx", (unsigned long long)unit->is.key.number,
                  (unsigned long long)unit->is.key.origin);
    }
    /* A segment's growth is not reported here: the peers are notified when writing to the segment
     * ends. */
    if (!is_in_same_state(was, facts.copy) ||
        (was.covers != facts.copy.covers && facts.copy.is_sealed)) {
        tell_of(store, unit->is.key);
        unit_look(store, unit);
    }
}

void unit_set_draft(struct logstore *store, struct unit *unit, uint64_t bytes)
{
    store->used = store->used - unit->draft_bytes + bytes;
    unit->draft_bytes = bytes;
}

void unit_set_holder(struct logstore *store, struct unit *unit, raft_node_id node, struct copy copy)
{
    struct segment_placement_unit *is = &unit->is;
    const struct copy was = segment_placement_at(is, node);
    if (is_in_same_state(was, copy) && was.covers == copy.covers) {
        return;
    }
    uint32_t at = 0;
    while (at < is->holder_count && is->holders[at].node != node) {
        at++;
    }
    if (copy.is_there && at == is->holder_count) {
        is->holders = mem_resize(is->holders, ++is->holder_count * sizeof(*is->holders));
    }
    if (copy.is_there) {
        is->holders[at] = (struct segment_placement_holder){node, copy};
    } else if (at < is->holder_count) {
        is->holders[at] = is->holders[--is->holder_count];
    }
    unit_look(store, unit);
}

void unit_doubt(struct logstore *store, struct unit *unit)
{
    struct unit_facts facts = unit_facts(unit);
    if (!facts.copy.is_there || facts.copy.is_damaged) {
        return;
    }
    if (facts.copy.is_sealed) {
        unit->checks_left = 1;
        unit_look(store, unit);
    } else { /* Sealing the segment will show whether it is really corrupt. */
        facts.copy.is_damaged = true;
        unit_set(store, unit, facts);
    }
}

static void remove_unit(struct logstore *store, struct unit *unit)
{
    unit_set(store, unit, (struct unit_facts){.bytes = unit->bytes});
    store->leaving += unit->bytes;
    chores_add(store, unit, CHORE_REMOVE);
}

void unit_release(struct logstore *store, struct unit *unit)
{
    struct unit_facts facts = unit_facts(unit);
    unit->is_streamed = false;
    facts.copy.is_open = false;
    unit_set(store, unit, facts);
    tell_of(store, unit->is.key);
    unit_look(store, unit);
    if (unit->file == NULL || unit->chore != CHORE_NONE) {
        return;
    }
    if (!facts.copy.is_there) {
        remove_unit(store, unit);
    } else if (unit->has_draft) {
        chores_add(store, unit, CHORE_SCRAP);
    } else {
        disk_close(unit->file);
        unit->file = NULL;
    }
}

/* ---- disk space ------------------------------------------------------------------------------ */

void units_raise_floor(struct logstore *store, uint64_t number, uint64_t bytes)
{
    struct segment_placement_node *self = &store->view.self;
    if (self->floor == 0) {
        log_event(LOG_LOGS_CROWDED, "used_mib=%llu limit_mib=%llu",
                  (unsigned long long)(store->used >> 20),
                  (unsigned long long)(store->limit >> 20));
    }
    self->floor = number > self->floor ? number : self->floor;
    store->largest_evicted = bytes > store->largest_evicted ? bytes : store->largest_evicted;
}

static bool is_crowded_by_lines(const struct logstore *store)
{
    uint64_t headroom = store->limit / HEADROOM_PART;
    headroom = headroom < HEADROOM_BYTES_MAX ? headroom : HEADROOM_BYTES_MAX;
    return store->used - store->leaving > store->limit - headroom ||
           store->held > LOGSTORE_UNITS_MAX;
}

static void evict_oldest_units(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count && is_crowded_by_lines(store); i++) {
        struct unit *unit = store->units[i];
        if (!unit->is.mine.is_there || unit->is_streamed) {
            continue;
        }
        if (unit->chore != CHORE_NONE) {
            return; /* Wait for this unit's background job instead of evicting a newer unit. */
        }
        units_raise_floor(store, unit->is.key.number, unit->bytes);
        store->counts.evictions++;
        remove_unit(store, unit);
    }
    /* Resetting the floor lets other nodes send evicted units back. Do so only with enough free
     * space that the units are not evicted again immediately. */
    if (store->used + store->largest_evicted < store->limit / 2 &&
        store->held < LOGSTORE_UNITS_MAX / 2) {
        store->view.self.floor = 0;
        store->largest_evicted = 0;
    }
}

enum err units_room(const struct logstore *store)
{
    if (store->is_stopping) {
        return ERR_STOPPING;
    }
    if (store->refuses != ERR_OK || store->used < store->limit) {
        return store->refuses;
    }
    bool is_made = store->chore.kind != CHORE_NONE || !list_empty(&store->chores);
    return is_made && store->limit > 0 ? ERR_FULL : ERR_NO_SPACE;
}

/* ---- evaluating units ------------------------------------------------------------------------ */

void unit_look(struct logstore *store, struct unit *unit)
{
    /* Otherwise the unit is queued when its background job ends. */
    if (unit->chore == CHORE_NONE) {
        list_move_back(&store->looks, &unit->link);
    }
}

void units_look_all(struct logstore *store)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        unit_look(store, store->units[i]);
    }
}

static void follow_plan_of(struct logstore *store, struct unit *unit)
{
    if (unit_is_busy(unit)) {
        return;
    }
    if (!unit->is.mine.is_there) {
        if (unit->offers == 0 &&
            (unit->is.key.origin != store->cfg.storage_id || unit->is.holder_count == 0)) {
            forget_unit(store, unit);
        }
        return;
    }
    enum segment_placement_act act = segment_placement_plan(&store->view, &unit->is).act;
    if (act == SEGMENT_PLACEMENT_DROP) {
        remove_unit(store, unit);
    } else if (act == SEGMENT_PLACEMENT_SEAL) {
        chores_add(store, unit, CHORE_SEAL);
    } else if (unit->checks_left > 0) {
        chores_add(store, unit, CHORE_CHECK);
    } else if (act == SEGMENT_PLACEMENT_SEND && unit->is.is_fresh) {
        /* A newly sealed part goes first, because the follower keeps the segment until the part
         * arrives. */
        list_push_front(&store->sends, &unit->link);
    } else if (act == SEGMENT_PLACEMENT_SEND) {
        list_push_back(&store->sends, &unit->link);
    }
}

void units_turn(struct logstore *store)
{
    evict_oldest_units(store);
    for (int i = 0; i < LOOKS_PER_TURN && !list_empty(&store->looks); i++) {
        follow_plan_of(store, CONTAINER_OF(list_pop_front(&store->looks), struct unit, link));
    }
}
