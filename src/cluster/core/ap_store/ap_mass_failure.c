/* Postpones the expiry of leases during a mass failure (rule 9 in ap_store.h).
 *
 * Leases of equal length are compared with each other, since their clients are usually of one
 * kind. A lease is a suspect in its last quarter, which healthy clients rarely reach. */
#include "ap_store/ap_store_priv.h"
#include "suspicion/suspicion.h"

#define GRACE_MAX CLK_S(30)
/* For this long after the loss of a member, its clients may still be moving to other members. */
#define FAILOVER_TIME CLK_S(30)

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

static bool is_mass_lease_expiry(struct ap_store *store, const struct ap_stored_record *entry)
{
    const struct ap_active_and_suspect_lease_counts *counts = &store->maintenance.lease_counts;
    if (store->now >= counts->valid_until) {
        estimate_active_and_suspect_leases(store);
    }
    return suspicion_is_mass_failure(counts->suspects[lease_duration_bucket(entry)],
                                     counts->leases[lease_duration_bucket(entry)], SUSPECTS_MIN);
}

clk_ns ap_lease_end_with_grace(struct ap_store *store, struct ap_stored_record *entry)
{
    if (entry->until <= store->lease_now && entry->grace_end <= entry->until &&
        !entry->record.lapsed && store->env.may_postpone != NULL &&
        store->env.may_postpone(store->env.self, &entry->record) &&
        (is_mass_member_failure(store) || is_mass_lease_expiry(store, entry))) {
        const clk_ns least = min_u64(ap_lease_ms_to_ns(entry->record.lease_ms), GRACE_MAX / 2);
        entry->grace_end = entry->until + least + rnd_below(&store->rnd, least + 1);
    }
    return max_u64(entry->until, entry->grace_end);
}
