/* Failure detection for the AP store. Heartbeats tell which members can reach each other, which are
 * dead, and which dead members' records this node takes over (rules 3, 4 and 6 in ap_store.h). */
#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

/* a member that has sent nothing for this long has missed a heartbeat */
#define LATE_AFTER (2 * AP_ROUND)

void ap_peer_free(struct ap_peer *peer)
{
    ap_vector_clear(&peer->vector);
    buf_done(&peer->touches);
    mem_free(peer);
}

void ap_store_set_members(struct ap_store *store, struct ap_clock_readings now,
                          const uint32_t *nodes, size_t count)
{
    struct ap_node_set wanted = {{0}};
    ap_advance_clocks(store, now);
    for (size_t i = 0; i < count; i++) {
        CHECK(nodes[i] >= 1 && nodes[i] <= AP_NODE_MAX);
        ap_node_set_add(&wanted, nodes[i]);
    }
    store->member_count = 0;
    for (uint32_t node = 1; node <= AP_NODE_MAX; node++) {
        struct ap_peer **peer = &store->peers[node];
        bool belongs = ap_node_set_has(&wanted, node) && node != store->cfg.node;
        if (belongs && *peer == NULL) {
            *peer = mem_alloc(sizeof(**peer));
            **peer =
                (struct ap_peer){.node = node, .since = store->now, .received_real = store->real};
            buf_init(&(*peer)->touches, AP_MESSAGE_MAX);
            store->beat_at = 0;
        } else if (!belongs && *peer != NULL) {
            ap_peer_free(*peer);
            *peer = NULL;
            store->reachability[node] = AP_UNKNOWN;
            /* restart the wait, so that the former member's last writes can spread */
            store->maintenance.forget_at = 0;
        }
        if (belongs) {
            store->members[store->member_count++] = (uint8_t)node;
        }
    }
    store->detect_at = 0;
}

void ap_peer_record_contact(struct ap_store *store, struct ap_peer *peer, uint64_t incarnation)
{
    if (peer->incarnation != incarnation) {
        ap_vector_clear(&peer->vector);
        *peer = (struct ap_peer){.node = peer->node,
                                 .incarnation = incarnation,
                                 .in_touch = peer->in_touch,
                                 .touches = peer->touches};
        store->maintenance.forget_at = 0;
        store->beat_at = 0;
    }
    peer->received_at = store->now;
    peer->received_real = store->real;
    peer->dead_from = store->lease_now + AP_SILENCE;
    if (!ap_node_set_has(&store->reachable, peer->node)) {
        store->detect_at = 0;
    }
}

static bool is_recent_contact(const struct ap_store *store, clk_ns when)
{
    return store->now - when < AP_SILENCE;
}

bool ap_can_reach_owner(const struct ap_store *store, struct ap_write_id dot)
{
    const struct ap_peer *peer = store->peers[dot.owner];
    return peer != NULL && peer->incarnation == dot.incarnation &&
           is_recent_contact(store, peer->received_at) &&
           ap_node_set_has(&peer->reachable, store->cfg.node);
}

/* ---- reachability ---------------------------------------------------------------------------- */

static enum ap_reachability reachability_via_peers(const struct ap_store *store, uint32_t node)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        if (!is_recent_contact(store, peer->received_at)) {
            continue;
        }
        /* A peer that has only just started does not change the result: it neither revives a dead
         * node nor declares a node dead. */
        bool is_unsure = !peer->has_heartbeat || ap_node_set_has(&peer->unsure, node);
        if (ap_node_set_has(&peer->reachable, node) ||
            (is_unsure && store->reachability[node] != AP_DEAD)) {
            return AP_SILENT;
        }
    }
    return AP_DEAD;
}

static void detect_lost_contact(struct ap_store *store, struct ap_peer *peer)
{
    bool is_reachable = is_recent_contact(store, peer->received_at);
    if (is_reachable && ap_node_set_has(&peer->reachable, store->cfg.node)) {
        peer->in_touch = true;
    } else if (peer->in_touch &&
               (!is_reachable ||
                (peer->has_heartbeat && !ap_node_set_has(&peer->unsure, store->cfg.node)))) {
        peer->in_touch = false;
        store->maintenance.confirmed = 0;
        store->maintenance.confirm_end = store->index.arrival;
    }
}

static void schedule_silence_check(struct ap_store *store, clk_ns since)
{
    if (is_recent_contact(store, since) && since + AP_SILENCE < store->detect_at) {
        store->detect_at = since + AP_SILENCE;
    }
}

/* True if `node` may be alive, also according to signs of life relayed by other nodes. A node that
 * looks dead from here may be alive several hops away. Without this check, the two nodes would take
 * over each other's records forever, each time with a new lease. */
static bool may_be_alive(const struct ap_store *store, uint32_t node)
{
    return node == store->cfg.node || is_recent_contact(store, store->liveness[node].rose) ||
           (store->peers[node] != NULL && store->reachability[node] != AP_DEAD);
}

/* Computes the dead owners whose records this node takes over: all node ids between the previous
 * live member and this node, in circular order. */
static void find_dead_owners_to_take_over(struct ap_store *store)
{
    struct ap_node_set dead_owners = {{0}};
    uint32_t node = store->cfg.node;
    while ((node = node > 1 ? node - 1 : AP_NODE_MAX) != store->cfg.node) {
        if (!may_be_alive(store, node)) {
            ap_node_set_add(&dead_owners, node);
        } else if (store->peers[node] != NULL) {
            break;
        }
    }
    if (memcmp(&dead_owners, &store->maintenance.dead_owners, sizeof(dead_owners)) != 0) {
        store->maintenance.dead_owners = dead_owners;
        store->maintenance.orphans = 0;
    }
}

static void update_reachability(struct ap_store *store)
{
    struct ap_node_set reachable = {{0}};
    struct ap_node_set unsure = {{0}};
    store->detect_at = store->now + AP_ROUND;
    for (uint32_t i = 0; i < store->member_count; i++) {
        struct ap_peer *peer = store->peers[store->members[i]];
        enum ap_reachability reachability = AP_REACHABLE;
        if (is_recent_contact(store, peer->received_at)) {
            ap_node_set_add(&reachable, peer->node);
        } else if (is_recent_contact(store, peer->since)) {
            ap_node_set_add(&unsure, peer->node);
            reachability = AP_UNKNOWN;
        } else if (store->lease_now < peer->dead_from) {
            reachability = AP_SILENT;
        } else {
            reachability = reachability_via_peers(store, peer->node);
        }
        store->reachability[peer->node] = (uint8_t)reachability;
        ap_track_outage(store, peer->node);
        detect_lost_contact(store, peer);
        schedule_silence_check(store, peer->received_at);
        schedule_silence_check(store, peer->since);
    }
    if (!ap_was_recently_slow(store) &&
        (memcmp(&reachable, &store->reachable, sizeof(reachable)) != 0 ||
         memcmp(&unsure, &store->unsure, sizeof(unsure)) != 0)) {
        store->beat_at = 0;
    }
    store->reachable = reachable;
    store->unsure = unsure;
    find_dead_owners_to_take_over(store);
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

/* A full heartbeat has a vector line, a digest and a sign of life for every member, so its size
 * grows with the cluster. Two nodes with the same summary would learn nothing from these parts, and
 * omit them (docs/adr/0104-short-heartbeats.md).
 *
 * Returns a hash of the vector, the digests and the set of nodes that have recently sent a message.
 * Returns 0 if a node shows signs of life without such a message, since signs of life must then be
 * relayed. */
static uint64_t hash_of_full_heartbeat(const struct ap_store *store)
{
    uint64_t sum = 0;
    for (uint32_t node = 1; node <= AP_NODE_MAX; node++) {
        const struct ap_peer *peer = store->peers[node];
        if (node == store->cfg.node ||
            (peer != NULL && store->now - peer->received_at < LATE_AFTER)) {
            sum += hash_u64(node);
        } else if (is_recent_contact(store, store->liveness[node].rose)) {
            return 0;
        }
    }
    for (uint32_t i = 0; i < store->vector.count; i++) {
        const struct ap_version_vector_entry *line = &store->vector.lines[i];
        sum += hash_u64(ap_vector_entry_hash(line) ^ store->index.digests[line->owner]);
    }
    return sum;
}

void ap_store_allow_short_heartbeats(struct ap_store *store)
{
    store->has_short_beats = true;
}

/* Sends the message either to the members that have this summary, or to the other members. */
static void send_heartbeat(struct ap_store *store, const struct writer *w, uint64_t summary,
                           bool to_equal)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        const struct ap_peer *peer = store->peers[store->members[i]];
        if ((summary != 0 && peer->summary == summary) == to_equal) {
            ap_message_send(store, peer, w);
        }
    }
}

static void send_heartbeats(struct ap_store *store)
{
    ap_flush_messages(store); /* otherwise peers would pull records that are about to be pushed */
    /* Below feature level 3, heartbeats keep the timing of the released versions. */
    store->beat_at =
        store->now + (store->has_short_beats
                          ? clk_until_next_period(ap_current_write_timestamp(store), AP_ROUND)
                          : AP_ROUND);
    store->liveness[store->cfg.node] =
        (struct ap_node_last_seen){ap_current_write_timestamp(store), store->now};
    const uint64_t summary = store->has_short_beats ? hash_of_full_heartbeat(store) : 0;
    struct writer w = ap_message_begin(store, &store->message,
                                       store->has_short_beats ? AP_MSG_SUMMARY : AP_MSG_HEARTBEAT);
    if (store->has_short_beats) {
        write_u64(&w, summary);
    }
    ap_node_set_write(&w, &store->reachable);
    ap_node_set_write(&w, &store->unsure);
    write_varint(&w, store->mark);
    send_heartbeat(store, &w, summary, true);
    ap_vector_write(&w, &store->vector);
    for (uint32_t i = 0; i < store->vector.count; i++) {
        write_u64(&w, store->index.digests[store->vector.lines[i].owner]);
    }
    for (uint32_t node = 1; node <= AP_NODE_MAX; node++) {
        if (is_recent_contact(store, store->liveness[node].rose)) {
            write_u8(&w, (uint8_t)node);
            write_varint(&w, store->liveness[node].clock);
        }
    }
    send_heartbeat(store, &w, summary, false);
}

static void note_node_clock_advance(struct ap_store *store, uint32_t node, clk_ms clock)
{
    if (clock > store->liveness[node].clock) {
        store->liveness[node] = (struct ap_node_last_seen){clock, store->now};
    }
}

/* Updates the peer's latest mark whose writes this node has. Also checks the previous heartbeat,
 * because under continuous writes a node is always slightly behind the newest heartbeat. */
static void update_peer_synced_position(const struct ap_store *store, struct ap_peer *peer,
                                        uint64_t mark)
{
    if (ap_vector_covers(&store->vector, &store->received_vector)) {
        peer->mark_had = mark;
    } else if (ap_vector_covers(&store->vector, &peer->vector)) {
        peer->mark_had = peer->mark;
    }
    peer->mark = mark;
}

/* A received heartbeat. Its vector is in store->received_vector. */
struct ap_heartbeat {
    struct ap_node_set reachable;
    struct ap_node_set unsure;
    uint64_t mark;
    uint64_t digest;              /* the sum of the digests of all owners */
    struct ap_node_set differing; /* owners whose digests differ from this node's */
};

static struct ap_heartbeat read_heartbeat_head(struct reader *r)
{
    struct ap_heartbeat beat = {.digest = 0};
    ap_node_set_read(r, &beat.reachable);
    ap_node_set_read(r, &beat.unsure);
    beat.mark = read_varint(r);
    return beat;
}

static bool read_heartbeat_vector_and_digests(struct ap_store *store, struct reader *r,
                                              struct ap_heartbeat *beat)
{
    if (!ap_vector_read(r, &store->received_vector)) {
        return false;
    }
    for (uint32_t i = 0; i < store->received_vector.count; i++) {
        uint32_t owner = store->received_vector.lines[i].owner;
        uint64_t digest = read_u64(r);
        beat->digest += digest;
        if (digest != store->index.digests[owner]) {
            ap_node_set_add(&beat->differing, owner);
        }
    }
    while (reader_left(r) > 0) {
        const uint32_t node = read_u8(r);
        note_node_clock_advance(store, node, read_varint(r));
    }
    return reader_ok(r);
}

static void store_reachability_reported_by_peer(struct ap_store *store, struct ap_peer *peer,
                                                const struct ap_heartbeat *beat)
{
    if (!peer->has_heartbeat ||
        memcmp(&beat->reachable, &peer->reachable, sizeof(peer->reachable)) != 0 ||
        memcmp(&beat->unsure, &peer->unsure, sizeof(peer->unsure)) != 0) {
        store->detect_at = 0;
    }
    peer->reachable = beat->reachable;
    peer->unsure = beat->unsure;
}

static void apply_heartbeat(struct ap_store *store, struct ap_peer *peer,
                            const struct ap_heartbeat *beat)
{
    store_reachability_reported_by_peer(store, peer, beat);
    update_peer_synced_position(store, peer, beat->mark);
    const struct ap_version_vector before = peer->vector;
    peer->vector = store->received_vector;
    store->received_vector = before;
    peer->has_heartbeat = true;
    peer->digest = beat->digest;
    ap_new_incarnation_if_vector_ahead(store, &peer->vector);
    store->vector_unsaved |= ap_vector_merge_out_of_order(&store->vector, &peer->vector);
    ap_pull_if_behind(store, peer, &before);
    ap_audit_if_digests_differ(store, peer, &beat->differing);
}

bool ap_receive_heartbeat(struct ap_store *store, struct ap_peer *peer, struct reader *r)
{
    struct ap_heartbeat beat = read_heartbeat_head(r);
    if (!read_heartbeat_vector_and_digests(store, r, &beat)) {
        return false;
    }
    apply_heartbeat(store, peer, &beat);
    return true;
}

bool ap_receive_short_heartbeat(struct ap_store *store, struct ap_peer *peer, clk_ms clock,
                                struct reader *r)
{
    const uint64_t summary = read_u64(r);
    struct ap_heartbeat beat = read_heartbeat_head(r);
    const bool is_full = reader_left(r) > 0;
    if (is_full ? !read_heartbeat_vector_and_digests(store, r, &beat)
                : !reader_ok(r) || summary == 0) {
        return false;
    }
    peer->summary = summary;
    note_node_clock_advance(store, peer->node, clock);
    if (is_full) {
        apply_heartbeat(store, peer, &beat);
    } else if (summary == hash_of_full_heartbeat(store)) {
        ap_vector_copy(&store->received_vector, &store->vector);
        for (uint32_t i = 0; i < store->received_vector.count; i++) {
            beat.digest += store->index.digests[store->received_vector.lines[i].owner];
        }
        apply_heartbeat(store, peer, &beat);
    } else if (peer->has_heartbeat) {
        /* This node has changed since its last heartbeat, so the next heartbeats are full. */
        store_reachability_reported_by_peer(store, peer, &beat);
    }
    return true;
}

void ap_run_failure_detector(struct ap_store *store)
{
    if (store->now >= store->detect_at || store->now >= store->beat_at) {
        update_reachability(store);
    }
    if (store->now >= store->beat_at) {
        send_heartbeats(store);
    }
}

void ap_store_set_own_log_position(struct ap_store *store, uint64_t mark)
{
    store->mark = mark > store->mark ? mark : store->mark;
}

uint32_t ap_store_find_lagging_member(const struct ap_store *store, uint64_t mark)
{
    for (uint32_t i = 0; i < store->member_count; i++) {
        if (store->peers[store->members[i]]->mark_had < mark) {
            return store->members[i];
        }
    }
    return 0;
}

/* ---- inspection ------------------------------------------------------------------------------ */

static const struct ap_peer *peer_if_member(const struct ap_store *store, uint32_t node)
{
    return node <= AP_NODE_MAX ? store->peers[node] : NULL;
}

enum ap_reachability ap_store_reachability(const struct ap_store *store, uint32_t node)
{
    return node <= AP_NODE_MAX ? (enum ap_reachability)store->reachability[node] : AP_UNKNOWN;
}

bool ap_store_is_member(const struct ap_store *store, uint32_t node)
{
    return node == store->cfg.node || peer_if_member(store, node) != NULL;
}

bool ap_store_member_reaches(const struct ap_store *store, uint32_t node, uint32_t other)
{
    const struct ap_peer *peer = peer_if_member(store, node);
    if (node == store->cfg.node) {
        return ap_store_reachability(store, other) == AP_REACHABLE;
    }
    return peer != NULL && peer->has_heartbeat && other <= AP_NODE_MAX &&
           (other == node || ap_node_set_has(&peer->reachable, other));
}

uint64_t ap_store_member_digest(const struct ap_store *store, uint32_t node)
{
    const struct ap_peer *peer = peer_if_member(store, node);
    return node == store->cfg.node ? store->counts.digest : peer != NULL ? peer->digest : 0;
}

clk_ns ap_store_last_contact(const struct ap_store *store, uint32_t node)
{
    const struct ap_peer *peer = peer_if_member(store, node);
    return (peer != NULL ? peer->received_real : store->real) - AP_EPOCH;
}
