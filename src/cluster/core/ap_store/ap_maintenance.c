/* Background maintenance of the AP store: expires leases, takes over or reconfirms records, and
 * forgets old removals (rules 1, 3, 4 and 7 in ap_store.h).
 *
 * The work is done in bounded steps with a pause after each, so that it blocks neither the caller's
 * event loop nor the connections to other nodes. */
#include "ap_store/ap_store_priv.h"

#define STEP_PAUSE CLK_MS(2)
/* how long a starting node waits at most to catch up with reachable members */
#define CATCH_UP_FOR   CLK_S(10)
#define REMEMBERED_FOR CLK_S(60)

enum {
    STEP_WORK = AP_PAGE_SCAN_MAX, /* work units per step; examining a record costs 1 */
    WRITE_WORK = 32,
    BYTES_PER_WORK = 32
};

struct maintenance_work_budget {
    struct ap_store *store;
    uint64_t work;
};

static bool step_has_budget(struct maintenance_work_budget *step)
{
    return step->work++ < STEP_WORK;
}

static void step_charge_write(struct maintenance_work_budget *step,
                              const struct ap_stored_record *entry)
{
    step->work += WRITE_WORK + entry->record.value.len / BYTES_PER_WORK;
}

/* ---- leases ---------------------------------------------------------------------------------- */

static void expire_lease(struct ap_store *store, struct ap_stored_record *entry)
{
    struct soft_record record = entry->record;
    uint64_t grant_ms = store->env.due(store->env.self, &entry->record);
    clk_ns until =
        grant_ms == SOFT_FOR_EVER ? CLK_NEVER : store->lease_now + ap_lease_ms_to_ns(grant_ms);
    if (grant_ms == 0 || !record.lapsed) {
        store->counts.lapses += !record.lapsed;
        record.lapsed = true;
        record.gone = grant_ms == 0;
        ap_rewrite_record_with_next_term(store, entry, record, until);
    } else if (until == CLK_NEVER) {
        heap_remove(&store->index.timers, &entry->timer);
    } else {
        entry->until = until;
    }
}

/* Expires the leases that are due. Returns when the next lease may expire. */
static clk_ns expire_due_leases(struct maintenance_work_budget *step)
{
    struct ap_store *store = step->store;
    struct heap_node *timer;
    if (store->now < store->maintenance.leases_held_until) {
        return store->maintenance.leases_held_until;
    }
    while ((timer = heap_min(&store->index.timers)) != NULL && timer->key <= store->lease_now &&
           step_has_budget(step)) {
        struct ap_stored_record *entry = CONTAINER_OF(timer, struct ap_stored_record, timer);
        const clk_ns end = ap_lease_end_with_grace(store, entry);
        if (end > store->lease_now) {
            heap_set(&store->index.timers, timer, end);
        } else {
            step_charge_write(step, entry);
            expire_lease(store, entry);
        }
    }
    return timer != NULL ? timer->key + (store->now - store->lease_now) : CLK_NEVER;
}

/* Confirms this node's confirmed records again after a member became unreachable (rule 3). Skips
 * records whose lease still runs here only because the process was paused, since that lease has
 * expired for all other nodes. */
static void reconfirm_own_records(struct maintenance_work_budget *step)
{
    struct ap_store *store = step->store;
    struct ap_maintenance *maintenance = &store->maintenance;
    if (maintenance->confirmed == 0 && maintenance->confirm_end > 0 &&
        !ap_try_start_repair(store, &maintenance->confirm_after)) {
        return;
    }
    while (maintenance->confirmed < maintenance->confirm_end && step_has_budget(step)) {
        struct ap_stored_record *entry = ap_index_next(store, &maintenance->confirmed);
        if (entry != NULL && entry->arrival <= maintenance->confirm_end &&
            entry->record.term == 0 && ap_owns_record(store, &entry->record) &&
            ap_lease_expiry_time(store, entry, entry->record.lease_ms) != 0) {
            step_charge_write(step, entry);
            ap_rewrite_record_as_alive(store, entry, entry->record, entry->until);
        }
    }
}

/* ---- taking over ----------------------------------------------------------------------------- */

/* True once a starting node may take over records. The loaded file may be old, so the node must
 * first find out which of its records the other nodes have removed. */
static bool may_take_over_after_startup(const struct ap_store *store)
{
    if (store->now - store->started < AP_SILENCE || store->now - store->started >= CATCH_UP_FOR) {
        return store->now - store->started >= CATCH_UP_FOR;
    }
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        for (uint32_t j = 0;
             j < store->vector.count && store->reachability[peer->node] == AP_REACHABLE; j++) {
            if (!ap_node_set_has(&peer->agreed, store->vector.lines[j].owner)) {
                return false;
            }
        }
    }
    return ap_node_set_is_empty(&store->unsure);
}

static void take_record_over(struct maintenance_work_budget *step, struct ap_stored_record *entry)
{
    struct ap_store *store = step->store;
    step_charge_write(step, entry);
    store->counts.take_overs++;
    ap_rewrite_record_with_next_term(store, entry, entry->record,
                                     store->lease_now + ap_lease_ms_to_ns(entry->record.lease_ms));
}

/* True if this node must take over the record from a dead owner or an earlier incarnation. A record
 * without a lease needs no monitoring. It only needs a new dot before its incarnation is evicted
 * from the vector, at which point every node would rewrite it. */
static bool is_orphan(const struct ap_store *store, const struct soft_record *record)
{
    const struct ap_write_id *dot = &record->dot;
    if (record->gone || ap_owns_record(store, record) ||
        (dot->owner != store->cfg.node &&
         !ap_node_set_has(&store->maintenance.dead_owners, dot->owner))) {
        return false;
    }
    const struct ap_version_vector_entry *line =
        ap_vector_entry_of_owner(&store->vector, dot->owner);
    return record->lease_ms != 0 || dot->incarnation <= line->floor ||
           (line->count > AP_INCARNATIONS / 2 &&
            dot->incarnation < line->spans[line->count - AP_INCARNATIONS / 2].incarnation);
}

static void take_orphans_over(struct maintenance_work_budget *step)
{
    struct ap_store *store = step->store;
    struct ap_stored_record *entry;
    while (step_has_budget(step) &&
           (entry = ap_index_next(store, &store->maintenance.orphans)) != NULL) {
        if (is_orphan(store, &entry->record)) {
            take_record_over(step, entry);
        }
    }
}

static bool reachable_peer_has_write(const struct ap_store *store, struct ap_write_id dot)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        if (store->reachability[peer->node] == AP_REACHABLE &&
            ap_node_set_has(&peer->reachable, store->cfg.node) &&
            ap_vector_has_write(&peer->vector, dot)) {
            return true;
        }
    }
    return false;
}

/* Takes over strays: records whose dot this node's vector does not cover. If the writes before a
 * stray were lost with their owner, or the owner receives no pull requests, no vector will ever
 * cover the stray and no node would pull it from here. */
static void adopt_uncovered_records(struct maintenance_work_budget *step)
{
    struct ap_store *store = step->store;
    struct ap_maintenance *maintenance = &store->maintenance;
    uint64_t cursor = maintenance->strays;
    struct ap_stored_record *entry;
    while (step_has_budget(step) && (entry = ap_index_next(store, &cursor)) != NULL) {
        if (!ap_vector_has_write(&store->vector, entry->record.dot)) {
            if (cursor > maintenance->stray_end) {
                maintenance->stray_end = store->index.arrival;
                maintenance->stray_since = store->now;
            }
            if (store->now - maintenance->stray_since < AP_SILENCE ||
                reachable_peer_has_write(store, entry->record.dot)) {
                maintenance->strays = cursor - 1;
                return;
            }
            take_record_over(step, entry);
        }
    }
    maintenance->strays = cursor;
}

/* ---- forgetting removals --------------------------------------------------------------------- */

static bool all_members_have_tombstones(const struct ap_store *store)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        if (store->reachability[peer->node] != AP_REACHABLE ||
            (store->maintenance.forget_at == 0 &&
             !ap_vector_covers(&peer->vector, &store->maintenance.forget_vector))) {
            return false;
        }
    }
    return true;
}

/* True if this node has every write that any member has from the owner's incarnations before
 * `incarnation`. */
static bool has_all_earlier_writes(const struct ap_store *store, uint32_t owner,
                                   uint64_t incarnation)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        struct ap_version_vector_entry line =
            *ap_vector_entry_of_owner(&store->peers[store->members[i]]->vector, owner);
        while (line.count > 0 && line.spans[line.count - 1].incarnation >= incarnation) {
            line.count--;
        }
        if (!ap_vector_entry_covers(ap_vector_entry_of_owner(&store->vector, owner), &line)) {
            return false;
        }
    }
    return true;
}

/* Marks the earlier incarnations of all members as fully covered. A forgotten record is recognised
 * by the vector covering its origin, but the owner of a stray may have left a permanent gap before
 * that origin. All members have been in contact for a long time, so no more writes from earlier
 * incarnations can arrive. */
static void mark_old_incarnations_covered(struct ap_store *store)
{
    for (uint32_t i = 0; i <= store->member_count; i++) {
        const struct ap_peer *peer = i > 0 ? store->peers[store->members[i - 1]] : NULL;
        const uint32_t owner = peer != NULL ? peer->node : store->last.owner;
        const uint64_t incarnation = peer != NULL ? peer->incarnation : store->last.incarnation;
        if (has_all_earlier_writes(store, owner, incarnation)) {
            store->vector_unsaved |=
                ap_vector_cover_older_incarnations(&store->vector, owner, incarnation);
        }
    }
}

/* Marks the writes of nodes that have left the cluster as covered, as mark_old_incarnations_covered
 * does for members. The last incarnation of such a node is covered only as far as the members had
 * seen it when the wait to forget began, because the node may still be running and may be
 * readmitted. */
static void mark_former_members_covered(struct ap_store *store)
{
    const struct ap_version_vector *known = &store->maintenance.forget_vector;
    for (uint32_t i = 0; i < known->count; i++) {
        const struct ap_write_id last = ap_owner_newest_write(&known->lines[i]);
        if (last.incarnation == 0 || ap_store_is_member(store, last.owner) ||
            !has_all_earlier_writes(store, last.owner, last.incarnation + 1)) {
            continue;
        }
        store->vector_unsaved |=
            ap_vector_cover_older_incarnations(&store->vector, last.owner, last.incarnation) ||
            !ap_vector_has_write(&store->vector, last);
        (void)ap_vector_add_write(&store->vector, last);
    }
}

static void purge_old_tombstones(struct maintenance_work_budget *step)
{
    struct ap_store *store = step->store;
    struct ap_maintenance *maintenance = &store->maintenance;
    struct list *removals = &store->index.removals;
    while (!list_empty(removals) && step_has_budget(step)) {
        struct ap_stored_record *oldest =
            CONTAINER_OF(removals->next, struct ap_stored_record, removal);
        if (oldest->arrival > maintenance->forget_end) {
            maintenance->forget_at = 0;
            if (oldest->arrival > maintenance->strays) {
                return;
            }
            /* the vector covers every record up to this arrival number */
            maintenance->forget_end = maintenance->strays;
            ap_vector_clear(&maintenance->forget_vector);
            (void)ap_vector_merge(&maintenance->forget_vector, &store->vector);
        }
        if (!all_members_have_tombstones(store)) {
            maintenance->forget_at = 0;
            return;
        }
        if (maintenance->forget_at == 0) {
            maintenance->forget_at = store->now + REMEMBERED_FOR;
            maintenance->is_sealed = false;
            (void)ap_vector_merge_out_of_order(&maintenance->forget_vector, &store->vector);
        }
        /* Seal halfway through the wait, so that every member covers the origins before any member
         * forgets the removals. */
        if (!maintenance->is_sealed && store->now >= maintenance->forget_at - REMEMBERED_FOR / 2) {
            mark_old_incarnations_covered(store);
            mark_former_members_covered(store);
            maintenance->is_sealed = true;
        }
        if (store->now < maintenance->forget_at) {
            return;
        }
        step->work += WRITE_WORK / 4;
        ap_index_drop(store, oldest);
    }
}

void ap_restart_takeover_scans(struct ap_store *store)
{
    store->maintenance.orphans = 0;
    store->maintenance.strays = 0;
}

clk_ns ap_run_maintenance(struct ap_store *store)
{
    struct ap_maintenance *maintenance = &store->maintenance;
    if (store->now < maintenance->step_at) {
        return maintenance->step_at;
    }
    struct maintenance_work_budget step = {store, 0};
    reconfirm_own_records(&step);
    maintenance->may_take_over = maintenance->may_take_over || may_take_over_after_startup(store);
    if (maintenance->may_take_over) {
        take_orphans_over(&step);
        adopt_uncovered_records(&step);
    }
    purge_old_tombstones(&step);
    /* Leases get their own work budget, so that they expire on time even during a long scan. */
    struct maintenance_work_budget leases = {store, 0};
    clk_ns next = expire_due_leases(&leases);
    if (step.work >= STEP_WORK || leases.work >= STEP_WORK) {
        next = maintenance->step_at = store->now + STEP_PAUSE;
    }
    return next;
}
