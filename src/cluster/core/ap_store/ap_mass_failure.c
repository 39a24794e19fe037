/* Postpones the expiry of leases during a mass failure or the outage of a node (rules 9 and 11 in
 * ap_store.h).
 *
 * Leases of equal length are compared with each other, since their clients are usually of one
 * kind. A lease is a suspect in its last quarter, which healthy clients rarely reach. */
#include "ap_store/ap_store_priv.h"
#include "suspicion/suspicion.h"

#define GRACE_MAX CLK_S(30)
/* For this long after the loss of a member, its clients may still be moving to other members. */
#define FAILOVER_TIME CLK_S(30)
#define HOLD_STEP     CLK_S(1)

enum {
    SUSPECTS_MIN = 5,
    LOST_MEMBERS_MIN = 2,
    SAMPLE_MAX = 4096 /* leases that one count examines */
};

static size_t lease_duration_bucket(const struct ap_stored_record *entry)
{
    return hash_u64(entry->record.lease_ms) % AP_LEASE_CLASSES;
}

/* True if this node is on the majority side, and several members have just become unreachable. */
static bool is_mass_member_failure(const struct ap_store *store)
{
    uint32_t reachable = 1;
    uint32_t lost = 0;
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        const bool is_reachable = store->reachability[peer->node] == AP_REACHABLE;
        reachable += is_reachable;
        lost += !is_reachable && store->now - peer->received_at < FAILOVER_TIME;
    }
    return lost >= LOST_MEMBERS_MIN && 2 * reachable > store->member_count + 1;
}

static void estimate_active_and_suspect_leases(struct ap_store *store)
{
    const struct heap *timers = &store->index.timers;
    struct ap_active_and_suspect_lease_counts *counts = &store->maintenance.lease_counts;
    const uint32_t stride = (uint32_t)(timers->count / SAMPLE_MAX) + 1;
    *counts = (struct ap_active_and_suspect_lease_counts){.valid_until = store->now + AP_ROUND};
    for (size_t i = 0; i < timers->count; i += stride) {
        const struct ap_stored_record *entry =
            CONTAINER_OF(timers->nodes[i], struct ap_stored_record, timer);
        if (!entry->record.lapsed) {
            const clk_ns quarter = ap_lease_ms_to_ns(entry->record.lease_ms) / 4;
            counts->leases[lease_duration_bucket(entry)] += stride;
            counts->suspects[lease_duration_bucket(entry)] +=
                entry->until <= store->lease_now + quarter ? stride : 0;
        }
    }
}

/* Returns how many leases of the entry's length are suspects, if they are a mass failure; otherwise
 * returns 0. */
static uint32_t count_mass_lease_expiry(struct ap_store *store,
                                        const struct ap_stored_record *entry)
{
    const struct ap_active_and_suspect_lease_counts *counts = &store->maintenance.lease_counts;
    const size_t bucket = lease_duration_bucket(entry);
    if (store->now >= counts->valid_until) {
        estimate_active_and_suspect_leases(store);
    }
    return suspicion_is_mass_failure(counts->suspects[bucket], counts->leases[bucket], SUSPECTS_MIN)
               ? counts->suspects[bucket]
               : 0;
}

void ap_track_outage(struct ap_store *store, uint32_t node)
{
    struct ap_outage *outage = &store->outages[node];
    const bool is_open = outage->start != 0 && outage->end == 0;
    if (store->reachability[node] == AP_REACHABLE && is_open) {
        outage->end = store->now;
    } else if (store->reachability[node] >= AP_SILENT && !is_open) {
        *outage = (struct ap_outage){.start = store->now - AP_SILENCE};
    }
}

static bool may_clients_wait_on(const struct ap_store *store, uint32_t node)
{
    const struct ap_outage *outage = &store->outages[node];
    return outage->start != 0 &&
           (outage->end == 0 || store->now - outage->end < outage->end - outage->start);
}

static bool host_postpones(const struct ap_store *store, const struct ap_stored_record *entry,
                           struct ap_postponement reason)
{
    return store->env.may_postpone(store->env.self, &entry->record, &reason);
}

/* Applies rule 11 to an expired lease. `suspects` is the result of count_mass_lease_expiry. */
static bool should_hold_lease(const struct ap_store *store, const struct ap_stored_record *entry,
                              uint32_t suspects)
{
    const uint32_t leases = store->maintenance.lease_counts.leases[lease_duration_bucket(entry)];
    const struct ap_postponement lost = {.cause = AP_LOST_NODE, .node = entry->renewed_through};
    const struct ap_postponement silent = {.cause = AP_SILENT_MAJORITY, .lease_count = suspects};
    return store->lease_now - entry->until < AP_HOLD_MAX &&
           ((may_clients_wait_on(store, lost.node) && host_postpones(store, entry, lost)) ||
            (2 * suspects > leases && host_postpones(store, entry, silent)));
}

clk_ns ap_lease_end_with_grace(struct ap_store *store, struct ap_stored_record *entry)
{
    if (entry->until > store->lease_now || entry->record.lapsed ||
        store->env.may_postpone == NULL) {
        return max_u64(entry->until, entry->grace_end);
    }
    const uint32_t suspects = count_mass_lease_expiry(store, entry);
    if (entry->grace_end <= entry->until && (suspects > 0 || is_mass_member_failure(store)) &&
        host_postpones(store, entry, (struct ap_postponement){.cause = AP_MASS_FAILURE})) {
        const clk_ns least = min_u64(ap_lease_ms_to_ns(entry->record.lease_ms), GRACE_MAX / 2);
        entry->grace_end = entry->until + least + rnd_below(&store->rnd, least + 1);
    }
    return should_hold_lease(store, entry, suspects) ? store->lease_now + HOLD_STEP
                                                     : max_u64(entry->until, entry->grace_end);
}
