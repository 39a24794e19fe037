/* Decides which nodes keep, seal, send or drop their copies of log segments and parts. */
#include "segment_placement/segment_placement.h"

#include "map/map.h"

int segment_placement_key_cmp(struct log_file_id a, struct log_file_id b)
{
    if (a.number != b.number) {
        return a.number < b.number ? -1 : 1;
    }
    return (a.origin > b.origin) - (a.origin < b.origin);
}

bool replica_covers_other_replica(struct log_file_replica a, struct log_file_replica b)
{
    /* The reported size of an open segment may be stale, but no node has more of it than the origin
     * that is writing it. */
    return a.is_present && !a.is_damaged && (a.is_open || a.covers >= b.covers);
}

bool replica_supersedes_old_replica(struct log_file_replica part, struct log_file_replica old)
{
    return !old.is_open && replica_covers_other_replica(part, old) &&
           (!old.is_sealed || !replica_covers_other_replica(old, part));
}

struct log_file_replica segment_placement_replica_on_node(const struct log_file_replica_set *unit,
                                                          uint32_t node)
{
    for (uint32_t i = 0; i < unit->holder_count; i++) {
        if (unit->holders[i].node == node) {
            return unit->holders[i].copy;
        }
    }
    return (struct log_file_replica){0};
}

static bool copy_is_expired(const struct segment_placement_node *node, struct log_file_id key,
                            struct log_file_replica copy)
{
    return copy.newest < node->horizon || key.number < node->first_kept;
}

bool segment_placement_node_would_keep(const struct segment_placement_node *node,
                                       struct log_file_id key, struct log_file_replica copy)
{
    return key.number > node->floor && (copy.is_open || !copy_is_expired(node, key, copy));
}

/* ---- other nodes ----------------------------------------------------------------------------- */

static uint64_t rendezvous_score(uint64_t salt, const struct segment_placement_node *node)
{
    return hash_u64(hash_u64(salt) + node->id);
}

/* Returns the peer that is the unit's origin. Returns NULL if the origin is the local node, is
 * gone, or has not listed its copies yet. */
static const struct segment_placement_node *
find_origin_peer(const struct segment_placement_cluster *view,
                 const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        if (peer->storage == unit->key.origin && peer->is_listed && peer->is_counted) {
            return peer;
        }
    }
    return NULL;
}

/* True if a peer whose copies count has not sent its complete list yet. That peer might hold any
 * unit, so it is worth waiting for. */
static bool has_pending_inventory(const struct segment_placement_cluster *view)
{
    for (uint32_t i = 0; i < view->peer_count; i++) {
        if (view->peers[i]->is_counted && !view->peers[i]->is_listed) {
            return true;
        }
    }
    return false;
}

/* True if `peer` is live and holds a sealed copy of the unit that ranks before this node's copy
 * (invariant 1 in segment_placement.h). */
static bool peer_outranks_self(const struct segment_placement_cluster *view,
                               const struct log_file_replica_set *unit,
                               const struct segment_placement_node *peer)
{
    const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, peer->id);
    if (!peer->is_live || !peer_copy.is_sealed ||
        !replica_covers_other_replica(peer_copy, unit->local)) {
        return false;
    }
    return replica_supersedes_old_replica(peer_copy, unit->local) ||
           peer->storage == unit->key.origin ||
           rendezvous_score(unit->key.number, peer) >
               rendezvous_score(unit->key.number, &view->self);
}

bool segment_placement_node_reaches(const struct segment_placement_node *node,
                                    const struct segment_placement_node *other)
{
    return (node->live_peers[other->id / 8] >> other->id % 8 & 1) != 0;
}

/* True if two peers rank before this node as holders of the unit, so the local copy is not needed.
 * The two must be able to reach each other; otherwise they would send the unit here again. */
static bool local_replica_is_redundant(const struct segment_placement_cluster *view,
                                       const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; unit->holder_count >= 2 && i < view->peer_count; i++) {
        const struct segment_placement_node *one = view->peers[i];
        for (uint32_t j = 0; j < i && peer_outranks_self(view, unit, one); j++) {
            const struct segment_placement_node *other = view->peers[j];
            if (peer_outranks_self(view, unit, other) &&
                segment_placement_node_reaches(one, other) &&
                segment_placement_node_reaches(other, one)) {
                return true;
            }
        }
    }
    return false;
}

static bool peer_would_accept_copy(const struct segment_placement_node *peer,
                                   const struct log_file_replica_set *unit)
{
    const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, peer->id);
    bool fits = unit->local.is_sealed ? replica_supersedes_old_replica(unit->local, peer_copy)
                                      : !peer_copy.is_sealed && !peer_copy.is_damaged;
    return fits && peer->is_live && !peer->is_avoided &&
           segment_placement_node_would_keep(peer, unit->key, unit->local);
}

uint32_t segment_placement_pick_replica_node(const struct segment_placement_cluster *view,
                                             const struct log_file_replica_set *unit, uint64_t salt)
{
    const struct segment_placement_node *best = NULL;
    uint64_t most = 0;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, peer->id);
        uint64_t has = (uint64_t)peer_copy.covers + peer_copy.is_present;
        if (peer_would_accept_copy(peer, unit) &&
            (best == NULL || has > most ||
             (has == most && rendezvous_score(salt, peer) > rendezvous_score(salt, best)))) {
            best = peer;
            most = has;
        }
    }
    return best != NULL ? best->id : 0;
}

/* ---- plans ----------------------------------------------------------------------------------- */

static bool is_top_ranked_holder(const struct segment_placement_cluster *view,
                                 const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; i < view->peer_count; i++) {
        if (peer_outranks_self(view, unit, view->peers[i])) {
            return false;
        }
    }
    return true;
}

/* Returns the node that should receive this node's part so that two copies exist, or 0 if nothing
 * should be sent now. */
static uint32_t choose_second_replica_node(const struct segment_placement_cluster *view,
                                           const struct log_file_replica_set *unit)
{
    bool can_wait = !unit->is_fresh && has_pending_inventory(view);
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, peer->id);
        if (!peer->is_counted || !replica_covers_other_replica(peer_copy, unit->local)) {
            continue;
        }
        if (!replica_supersedes_old_replica(unit->local, peer_copy) ||
            peer->storage == unit->key.origin) {
            return 0; /* the peer has the part already, or will seal its own copy */
        }
        can_wait = true;
    }
    uint32_t to = segment_placement_pick_replica_node(view, unit, unit->key.number);
    return can_wait && !segment_placement_replica_on_node(unit, to).is_present ? 0 : to;
}

static uint32_t choose_part_receiver(const struct segment_placement_cluster *view,
                                     const struct log_file_replica_set *unit)
{
    const struct segment_placement_node *origin = find_origin_peer(view, unit);
    if (origin != NULL && !replica_covers_other_replica(
                              segment_placement_replica_on_node(unit, origin->id), unit->local)) {
        if (!segment_placement_node_would_keep(origin, unit->key, unit->local) &&
            !view->is_leaving) {
            return 0;
        }
        if (peer_would_accept_copy(origin, unit) && is_top_ranked_holder(view, unit)) {
            return origin->id;
        }
    }
    return choose_second_replica_node(view, unit);
}

/* True if this node should seal its own copy of another node's segment. Only sealed parts are
 * forwarded, so a copy that the origin will not replace with a part must be sealed where it is. */
static bool must_seal_foreign_segment(const struct segment_placement_cluster *view,
                                      const struct log_file_replica_set *unit)
{
    const struct segment_placement_node *origin = find_origin_peer(view, unit);
    if (origin == NULL) {
        return !has_pending_inventory(view);
    }
    const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, origin->id);
    return !replica_covers_other_replica(peer_copy, unit->local) ||
           !segment_placement_node_would_keep(&view->self, unit->key, peer_copy);
}

static bool is_retired_elsewhere(const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; i < unit->holder_count; i++) {
        const struct log_file_replica peer_copy = unit->holders[i].copy;
        if (peer_copy.is_retired && peer_copy.covers >= unit->local.covers) {
            return true;
        }
    }
    return false;
}

struct segment_placement_decision
segment_placement_plan(const struct segment_placement_cluster *view,
                       const struct log_file_replica_set *unit)
{
    const struct log_file_replica local_copy = unit->local;
    const bool is_own = unit->key.origin == view->self.storage;
    if (!local_copy.is_present || local_copy.is_open) {
        return (struct segment_placement_decision){SEGMENT_PLACEMENT_KEEP, 0};
    }
    if ((local_copy.is_sealed && copy_is_expired(&view->self, unit->key, local_copy)) ||
        (!is_own && local_replica_is_redundant(view, unit)) || is_retired_elsewhere(unit)) {
        return (struct segment_placement_decision){SEGMENT_PLACEMENT_DROP, 0};
    }
    if (!local_copy.is_sealed) {
        return (struct segment_placement_decision){is_own || must_seal_foreign_segment(view, unit)
                                                       ? SEGMENT_PLACEMENT_SEAL
                                                       : SEGMENT_PLACEMENT_KEEP,
                                                   0};
    }
    uint32_t to = local_copy.is_damaged ? 0 : choose_part_receiver(view, unit);
    return (struct segment_placement_decision){
        to != 0 ? SEGMENT_PLACEMENT_SEND : SEGMENT_PLACEMENT_KEEP, to};
}

/* True if the block has a copy that counts, or if no node that counts would keep one. */
static bool has_all_possible_copies(const struct segment_placement_cluster *view,
                                    const struct log_file_replica_set *block)
{
    bool is_wanted = false;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        if (!peer->is_counted) {
            continue;
        }
        if (replica_covers_other_replica(segment_placement_replica_on_node(block, peer->id),
                                         block->local)) {
            return true;
        }
        is_wanted = is_wanted || segment_placement_node_would_keep(peer, block->key, block->local);
    }
    return !is_wanted;
}

/* The merging node drops its copy last, because the other holders would send the unit back. */
enum segment_placement_action
segment_placement_plan_merged(const struct segment_placement_cluster *view,
                              const struct log_file_replica_set *unit,
                              const struct log_file_replica_set *block)
{
    bool has_other_holder = false;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        const struct log_file_replica peer_copy = segment_placement_replica_on_node(unit, peer->id);
        has_other_holder =
            has_other_holder || ((peer->is_counted || peer->is_live) && peer_copy.is_present &&
                                 peer_copy.covers <= unit->local.covers);
    }
    if (has_pending_inventory(view)) {
        return SEGMENT_PLACEMENT_KEEP;
    }
    if (!has_other_holder || is_retired_elsewhere(unit)) {
        return SEGMENT_PLACEMENT_DROP;
    }
    return !unit->local.is_retired && has_all_possible_copies(view, block)
               ? SEGMENT_PLACEMENT_RETIRE
               : SEGMENT_PLACEMENT_KEEP;
}

bool segment_placement_may_merge(const struct segment_placement_cluster *view,
                                 const struct log_file_replica_set *unit)
{
    const struct log_file_replica copy = unit->local;
    if (!copy.is_sealed || copy.is_damaged || copy.is_retired || view->is_leaving ||
        copy_is_expired(&view->self, unit->key, copy)) {
        return false;
    }
    if (unit->key.origin == view->self.storage) {
        return true;
    }
    for (uint32_t i = 0; i < view->peer_count; i++) {
        if (!view->peers[i]->is_listed || view->peers[i]->storage == unit->key.origin) {
            return false;
        }
    }
    return is_top_ranked_holder(view, unit);
}

bool segment_placement_may_replace_a_copy(const struct segment_placement_cluster *view,
                                          const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; i < unit->holder_count; i++) {
        const struct log_file_replica peer_copy = unit->holders[i].copy;
        if (!peer_copy.is_sealed || replica_supersedes_old_replica(unit->local, peer_copy)) {
            return true;
        }
    }
    return has_pending_inventory(view);
}

uint32_t segment_placement_replicated_bytes(const struct segment_placement_cluster *view,
                                            const struct log_file_replica_set *unit)
{
    uint32_t most = 0;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct log_file_replica peer_copy =
            segment_placement_replica_on_node(unit, view->peers[i]->id);
        if (view->peers[i]->is_counted && !peer_copy.is_damaged) {
            uint32_t covers = peer_copy.is_open ? unit->local.covers : peer_copy.covers;
            most = covers > most ? covers : most;
        }
    }
    return most;
}

bool segment_placement_lacks_own_lines(const struct segment_placement_cluster *view,
                                       const struct log_file_replica_set *unit)
{
    for (uint32_t i = 0; unit->key.origin == view->self.storage && i < unit->holder_count; i++) {
        const struct log_file_replica peer_copy = unit->holders[i].copy;
        if (!replica_covers_other_replica(unit->local, peer_copy) &&
            (unit->local.is_present ||
             segment_placement_node_would_keep(&view->self, unit->key, peer_copy))) {
            return true;
        }
    }
    return false;
}
