/* Decides which nodes keep, seal, send or drop their copies of log segments and parts. */
#include "segment_placement/segment_placement.h"

#include "map/map.h"

int segment_placement_key_cmp(struct segment_placement_key a, struct segment_placement_key b)
{
    if (a.number != b.number) {
        return a.number < b.number ? -1 : 1;
    }
    return (a.origin > b.origin) - (a.origin < b.origin);
}

bool copy_includes(struct copy a, struct copy b)
{
    /* The reported size of an open segment may be stale, but no node has more of it than the origin
     * that is writing it. */
    return a.is_there && !a.is_damaged && (a.is_open || a.covers >= b.covers);
}

bool copy_replaces(struct copy part, struct copy old)
{
    return !old.is_open && copy_includes(part, old) &&
           (!old.is_sealed || !copy_includes(old, part));
}

struct copy segment_placement_at(const struct segment_placement_unit *unit, uint32_t node)
{
    for (uint32_t i = 0; i < unit->holder_count; i++) {
        if (unit->holders[i].node == node) {
            return unit->holders[i].copy;
        }
    }
    return (struct copy){0};
}

static bool is_expired(const struct segment_placement_node *node, struct segment_placement_key key,
                       struct copy copy)
{
    return copy.newest < node->horizon || key.number < node->first_kept;
}

bool segment_placement_is_wanted(const struct segment_placement_node *node,
                                 struct segment_placement_key key, struct copy copy)
{
    return key.number > node->floor && (copy.is_open || !is_expired(node, key, copy));
}

/* ---- other nodes ----------------------------------------------------------------------------- */

static uint64_t lot_of(uint64_t salt, const struct segment_placement_node *node)
{
    return hash_u64(hash_u64(salt) + node->id);
}

/* Returns the peer that is the unit's origin. Returns NULL if the origin is the local node, is
 * gone, or has not listed its copies yet. */
static const struct segment_placement_node *origin_among(const struct segment_placement_view *view,
                                                         const struct segment_placement_unit *unit)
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
static bool somebody_is_unlisted(const struct segment_placement_view *view)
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
static bool keeps_before_me(const struct segment_placement_view *view,
                            const struct segment_placement_unit *unit,
                            const struct segment_placement_node *peer)
{
    const struct copy theirs = segment_placement_at(unit, peer->id);
    if (!peer->is_live || !theirs.is_sealed || !copy_includes(theirs, unit->mine)) {
        return false;
    }
    return copy_replaces(theirs, unit->mine) || peer->storage == unit->key.origin ||
           lot_of(unit->key.number, peer) > lot_of(unit->key.number, &view->self);
}

static bool node_hears_node(const struct segment_placement_node *node,
                            const struct segment_placement_node *other)
{
    return (node->hears[other->id / 8] >> other->id % 8 & 1) != 0;
}

/* True if two peers rank before this node as holders of the unit, so the local copy is not needed.
 * The two must be able to reach each other; otherwise they would send the unit here again. */
static bool copy_is_surplus(const struct segment_placement_view *view,
                            const struct segment_placement_unit *unit)
{
    for (uint32_t i = 0; unit->holder_count >= 2 && i < view->peer_count; i++) {
        const struct segment_placement_node *one = view->peers[i];
        for (uint32_t j = 0; j < i && keeps_before_me(view, unit, one); j++) {
            const struct segment_placement_node *other = view->peers[j];
            if (keeps_before_me(view, unit, other) && node_hears_node(one, other) &&
                node_hears_node(other, one)) {
                return true;
            }
        }
    }
    return false;
}

static bool would_take(const struct segment_placement_node *peer,
                       const struct segment_placement_unit *unit)
{
    const struct copy theirs = segment_placement_at(unit, peer->id);
    bool fits = unit->mine.is_sealed ? copy_replaces(unit->mine, theirs)
                                     : !theirs.is_sealed && !theirs.is_damaged;
    return fits && peer->is_live && !peer->is_shunned &&
           segment_placement_is_wanted(peer, unit->key, unit->mine);
}

uint32_t segment_placement_follower(const struct segment_placement_view *view,
                                    const struct segment_placement_unit *unit, uint64_t salt)
{
    const struct segment_placement_node *best = NULL;
    uint64_t most = 0;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        const struct copy theirs = segment_placement_at(unit, peer->id);
        uint64_t has = (uint64_t)theirs.covers + theirs.is_there;
        if (would_take(peer, unit) && (best == NULL || has > most ||
                                       (has == most && lot_of(salt, peer) > lot_of(salt, best)))) {
            best = peer;
            most = has;
        }
    }
    return best != NULL ? best->id : 0;
}

/* ---- plans ----------------------------------------------------------------------------------- */

static bool is_first_keeper(const struct segment_placement_view *view,
                            const struct segment_placement_unit *unit)
{
    for (uint32_t i = 0; i < view->peer_count; i++) {
        if (keeps_before_me(view, unit, view->peers[i])) {
            return false;
        }
    }
    return true;
}

/* Returns the node that should receive this node's part so that two copies exist, or 0 if nothing
 * should be sent now. */
static uint32_t second_keeper(const struct segment_placement_view *view,
                              const struct segment_placement_unit *unit)
{
    bool can_wait = !unit->is_fresh && somebody_is_unlisted(view);
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct segment_placement_node *peer = view->peers[i];
        const struct copy theirs = segment_placement_at(unit, peer->id);
        if (!peer->is_counted || !copy_includes(theirs, unit->mine)) {
            continue;
        }
        if (!copy_replaces(unit->mine, theirs) || peer->storage == unit->key.origin) {
            return 0; /* the peer has the part already, or will seal its own copy */
        }
        can_wait = true;
    }
    uint32_t to = segment_placement_follower(view, unit, unit->key.number);
    return can_wait && !segment_placement_at(unit, to).is_there ? 0 : to;
}

static uint32_t receiver_of_part(const struct segment_placement_view *view,
                                 const struct segment_placement_unit *unit)
{
    const struct segment_placement_node *origin = origin_among(view, unit);
    if (origin != NULL && !copy_includes(segment_placement_at(unit, origin->id), unit->mine)) {
        if (!segment_placement_is_wanted(origin, unit->key, unit->mine) && !view->leaves) {
            return 0;
        }
        if (would_take(origin, unit) && is_first_keeper(view, unit)) {
            return origin->id;
        }
    }
    return second_keeper(view, unit);
}

/* True if this node should seal its own copy of another node's segment. Only sealed parts are
 * forwarded, so a copy that the origin will not replace with a part must be sealed where it is. */
static bool is_left_to_me(const struct segment_placement_view *view,
                          const struct segment_placement_unit *unit)
{
    const struct segment_placement_node *origin = origin_among(view, unit);
    if (origin == NULL) {
        return !somebody_is_unlisted(view);
    }
    const struct copy theirs = segment_placement_at(unit, origin->id);
    return !copy_includes(theirs, unit->mine) ||
           !segment_placement_is_wanted(&view->self, unit->key, theirs);
}

struct segment_placement_step segment_placement_plan(const struct segment_placement_view *view,
                                                     const struct segment_placement_unit *unit)
{
    const struct copy mine = unit->mine;
    const bool is_own = unit->key.origin == view->self.storage;
    if (!mine.is_there || mine.is_open) {
        return (struct segment_placement_step){SEGMENT_PLACEMENT_KEEP, 0};
    }
    if ((mine.is_sealed && is_expired(&view->self, unit->key, mine)) ||
        (!is_own && copy_is_surplus(view, unit))) {
        return (struct segment_placement_step){SEGMENT_PLACEMENT_DROP, 0};
    }
    if (!mine.is_sealed) {
        return (struct segment_placement_step){
            is_own || is_left_to_me(view, unit) ? SEGMENT_PLACEMENT_SEAL : SEGMENT_PLACEMENT_KEEP,
            0};
    }
    uint32_t to = mine.is_damaged ? 0 : receiver_of_part(view, unit);
    return (struct segment_placement_step){
        to != 0 ? SEGMENT_PLACEMENT_SEND : SEGMENT_PLACEMENT_KEEP, to};
}

uint32_t segment_placement_elsewhere(const struct segment_placement_view *view,
                                     const struct segment_placement_unit *unit)
{
    uint32_t most = 0;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        const struct copy theirs = segment_placement_at(unit, view->peers[i]->id);
        if (view->peers[i]->is_counted && !theirs.is_damaged) {
            uint32_t covers = theirs.is_open ? unit->mine.covers : theirs.covers;
            most = covers > most ? covers : most;
        }
    }
    return most;
}

bool segment_placement_is_lacking(const struct segment_placement_view *view,
                                  const struct segment_placement_unit *unit)
{
    for (uint32_t i = 0; unit->key.origin == view->self.storage && i < unit->holder_count; i++) {
        const struct copy theirs = unit->holders[i].copy;
        if (!copy_includes(unit->mine, theirs) &&
            (unit->mine.is_there || segment_placement_is_wanted(&view->self, unit->key, theirs))) {
            return true;
        }
    }
    return false;
}
