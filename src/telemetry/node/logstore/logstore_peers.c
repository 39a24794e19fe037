/* Exchanges inventories (lists of stored units) and heartbeats with the other members, and tracks
 * each member's status.
 *
 * On each new connection a node lists all its units, and afterwards sends only changes. From the
 * inventories that it receives, a node keeps only the entries for units that it stores or that
 * originated on it, so memory use does not grow with the cluster. A node that also has a reported
 * unit replies with the state of its own copy, because the sender may have ignored that entry
 * earlier. A node that misses a message requests a new listing. */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

#define PEER_TIMEOUT CLK_S(3)

enum {
    ENTRIES_PER_MESSAGE = 2048,
    TRACKED_UNITS_MAX = 2 * LOGSTORE_UNITS_MAX
};

struct inventory_update {
    struct log_file_id key;
    bool wants_reply;
};

static struct logstore_peer *peer_at_index(const struct logstore *store, uint32_t place)
{
    return CONTAINER_OF(store->view.peers[place], struct logstore_peer, placement);
}

struct logstore_peer *logstore_find_peer(const struct logstore *store, raft_node_id node)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        if (store->view.peers[i]->id == node) {
            return peer_at_index(store, i);
        }
    }
    return NULL;
}

static void resend_inventory_from_start(struct logstore *store, struct logstore_peer *peer)
{
    peer->listing = rnd_u64(&store->rnd) | 1;
    peer->sequence = 0;
    peer->cursor = (struct log_file_id){0};
    peer->is_listing_sent = false;
    peer->is_due = true;
    buf_done(&peer->updates);
}

static void forget_peer_replicas(struct logstore *store, raft_node_id node)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        log_file_set_remote_replica(store, store->units[i], node, (struct log_file_replica){0});
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static void free_logstore_peer(struct logstore_peer *peer)
{
    buf_done(&peer->updates);
    buf_done(&peer->copy_report);
    mem_free(peer);
}

void logstore_peers_free(struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        free_logstore_peer(peer_at_index(store, i));
    }
    mem_free(store->view.peers);
}

static void add_logstore_peer(struct logstore *store, raft_node_id node)
{
    struct segment_placement_cluster *view = &store->view;
    struct logstore_peer *peer = mem_alloc(sizeof(*peer));
    CHECK(node > 0 && node < SEGMENT_PLACEMENT_NODES && node != store->cfg.node);
    peer->placement = (struct segment_placement_node){.id = node, .is_counted = true};
    peer->last_contact_at = store->now;
    peer->added_wall_ms = store->env.wall_ms(store->env.self);
    copy_report_init(&peer->copy_report);
    buf_init(&peer->updates, TRACKED_UNITS_MAX * sizeof(struct inventory_update));
    resend_inventory_from_start(store, peer);
    view->peers =
        mem_resize(view->peers, (view->peer_count + 1) * sizeof(struct segment_placement_node *));
    view->peers[view->peer_count++] = &peer->placement;
}

void logstore_set_members(struct logstore *store, const raft_node_id *members, uint32_t count)
{
    bool belongs[SEGMENT_PLACEMENT_NODES] = {0};
    for (uint32_t i = 0; i < count; i++) {
        if (logstore_find_peer(store, members[i]) == NULL) {
            add_logstore_peer(store, members[i]);
        }
        belongs[members[i]] = true;
    }
    for (uint32_t i = store->view.peer_count; i-- > 0;) {
        struct logstore_peer *peer = peer_at_index(store, i);
        if (!belongs[peer->placement.id]) {
            logstore_peer_lost(store, peer->placement.id);
            forget_peer_replicas(store, peer->placement.id);
            log_files_recheck_all_placements(store);
            store->view.peers[i] = store->view.peers[--store->view.peer_count];
            free_logstore_peer(peer);
        }
    }
    store->knows_members = true;
    logstore_wake(store);
}

void logstore_set_leaving_nodes(struct logstore *store, const bool *leaves)
{
    if (memcmp(store->leaves, leaves, sizeof(store->leaves)) == 0) {
        return;
    }
    memcpy(store->leaves, leaves, sizeof(store->leaves));
    store->view.is_leaving = leaves[store->cfg.node];
    store->leaves_since_ms = store->env.cluster_ms(store->env.self);
    store->handed_at = store->now;
    logstore_update_peer_status(store, true);
    logstore_wake(store);
}

void logstore_peer_writable(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_find_peer(store, node);
    if (peer != NULL) {
        peer->is_blocked = false;
        logstore_wake(store);
    }
}

void logstore_peer_lost(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_find_peer(store, node);
    if (peer == NULL) {
        return;
    }
    peer->is_reachable = peer->sends_copy_reports = false;
    resend_inventory_from_start(store, peer);
    incoming_transfers_drop_peer(store, node);
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        if (store->outgoing[i].to == node) {
            outgoing_transfer_end(&store->outgoing[i]);
        }
    }
    logstore_wake(store);
}

void logstore_avoid_peer(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_find_peer(store, node);
    peer->avoided_until = store->now + LOGSTORE_PAUSE;
    peer->placement.is_avoided = true;
    log_files_recheck_all_placements(store);
}

/* Updates each peer's status: whether it is live, counts as a replica, or is to be avoided. If this
 * node is leaving the cluster, it cannot wait for an unreachable peer to return. It also reports no
 * peer as reachable, so that no node drops a copy in reliance on this node, even a node that does
 * not know yet that this node is leaving. */
void logstore_update_peer_status(struct logstore *store, bool is_round)
{
    struct segment_placement_node *self = &store->view.self;
    const bool stays = !store->view.is_leaving;
    bool has_changed = false;
    memset(self->live_peers, 0, sizeof(self->live_peers));
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        struct logstore_peer *peer = peer_at_index(store, i);
        struct segment_placement_node *placement = &peer->placement;
        const struct segment_placement_node was = *placement;
        peer->is_reachable =
            peer->is_reachable && store->now < peer->last_contact_at + PEER_TIMEOUT;
        placement->is_live = peer->is_reachable && placement->is_listed;
        placement->is_counted =
            !store->leaves[placement->id] &&
            (stays ? store->now < peer->last_contact_at + store->cfg.repair_delay
                   : placement->is_live);
        placement->is_avoided = store->leaves[placement->id] || store->now < peer->avoided_until;
        self->live_peers[placement->id / 8] |=
            (uint8_t)((stays && placement->is_live) << placement->id % 8);
        has_changed = has_changed || placement->is_live != was.is_live ||
                      placement->is_counted != was.is_counted ||
                      placement->is_avoided != was.is_avoided;
        peer->is_due = peer->is_due || is_round;
        peer->is_blocked = peer->is_blocked && !is_round;
    }
    if (has_changed) {
        log_files_recheck_all_placements(store);
    }
}

/* ---- sending inventories --------------------------------------------------------------------- */

static void queue_inventory_update(struct logstore *store, struct logstore_peer *peer,
                                   struct inventory_update update)
{
    if (peer->sequence > 0 &&
        buf_append(&peer->updates, bytes_of(&update, sizeof(update))) != ERR_OK) {
        resend_inventory_from_start(store, peer);
    }
}

void inventory_announce_change(struct logstore *store, struct log_file_id key)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        queue_inventory_update(store, peer_at_index(store, i),
                               (struct inventory_update){key, true});
    }
}

static void write_local_replica_state(const struct logstore *store, struct writer *to,
                                      struct inventory_update update)
{
    const struct stored_log_file *unit = log_files_find(store, update.key);
    logstore_encode_file_id(to, update.key);
    write_u8(to, update.wants_reply);
    logstore_encode_replica_state(to, unit != NULL ? unit->placement.local
                                                   : (struct log_file_replica){0});
}

static size_t cap_entries_per_message(size_t count)
{
    return count < ENTRIES_PER_MESSAGE ? count : ENTRIES_PER_MESSAGE;
}

/* Sends the next inventory message to a peer. The first message of a listing contains no units,
 * because it is rebuilt repeatedly while the peer is unreachable. */
static void send_inventory_message(struct logstore *store, struct logstore_peer *peer)
{
    const struct segment_placement_node *self = &store->view.self;
    const size_t from =
        peer->is_listing_sent ? store->unit_count : log_files_lower_bound(store, peer->cursor);
    const size_t end =
        from + (peer->sequence > 0 ? cap_entries_per_message(store->unit_count - from) : 0);
    const size_t update_count =
        cap_entries_per_message(peer->updates.len / sizeof(struct inventory_update));
    struct writer to = logstore_begin_message(store, LOGSTORE_INVENTORY);
    write_u64(&to, peer->listing);
    write_u64(&to, peer->sequence);
    write_u64(&to, peer->broken);
    write_u64(&to, self->storage);
    write_u64(&to, self->floor);
    write_u64(&to, (uint64_t)self->horizon);
    write_raw(&to, bytes_of(self->live_peers, sizeof(self->live_peers)));
    write_u8(&to, end == store->unit_count);
    for (size_t i = from; i < end; i++) {
        write_local_replica_state(store, &to,
                                  (struct inventory_update){store->units[i]->placement.key, true});
    }
    for (size_t i = 0; i < update_count; i++) {
        struct inventory_update update;
        memcpy(&update, peer->updates.data + i * sizeof(update), sizeof(update));
        write_local_replica_state(store, &to, update);
    }
    CHECK(to.err == ERR_OK);
    peer->is_blocked = !logstore_send_message(store, peer->placement.id);
    if (peer->is_blocked) {
        return;
    }
    store->counts.inventory_bytes += store->message.len;
    peer->sequence++;
    peer->is_due = false;
    peer->is_listing_sent = end == store->unit_count;
    if (end > from && !peer->is_listing_sent) {
        peer->cursor = store->units[end]->placement.key;
    }
    if (update_count * sizeof(struct inventory_update) == peer->updates.len) {
        buf_done(&peer->updates);
    } else {
        buf_consume(&peer->updates, update_count * sizeof(struct inventory_update));
    }
}

static bool inventory_is_due(const struct logstore_peer *peer)
{
    return !peer->is_blocked && (peer->is_due || !peer->is_listing_sent || peer->updates.len > 0);
}

void inventory_send_pending(struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count && !store->is_stopping; i++) {
        struct logstore_peer *peer = peer_at_index(store, i);
        if (peer->is_due && !peer->is_blocked) {
            peer->is_blocked = !copy_reports_send(store, peer);
        }
        if (inventory_is_due(peer)) {
            send_inventory_message(store, peer);
        }
        if (inventory_is_due(peer)) {
            logstore_wake(store);
        }
    }
}

/* ---- receiving inventories ------------------------------------------------------------------- */

static void apply_peer_replica_state(struct logstore *store, struct logstore_peer *peer,
                                     struct reader *from)
{
    const struct log_file_id key = logstore_decode_file_id(from);
    const bool wants_reply = read_u8(from) != 0;
    const struct log_file_replica copy = logstore_decode_replica_state(from);
    struct stored_log_file *unit = log_files_find(store, key);
    if (!reader_ok(from)) {
        return;
    }
    losses_track_replica(store, key, copy);
    if (unit == NULL && copy.is_present && key.origin == store->cfg.storage_id) {
        store->is_overrun = store->is_overrun || store->unit_count >= TRACKED_UNITS_MAX;
        unit = store->unit_count < TRACKED_UNITS_MAX ? log_files_get_or_create(store, key) : NULL;
    }
    if (unit != NULL) {
        log_file_set_remote_replica(store, unit, peer->placement.id, copy);
        if (wants_reply && copy.is_present && unit->placement.local.is_present) {
            queue_inventory_update(store, peer, (struct inventory_update){key, false});
        }
    }
}

/* Returns whether an inventory message is the next in sequence. After a gap, arranges to request a
 * new listing from the peer. */
static bool check_inventory_sequence(struct logstore *store, struct logstore_peer *peer,
                                     uint64_t listing, uint64_t sequence)
{
    if (sequence == 0) {
        forget_peer_replicas(store, peer->placement.id);
        peer->peer_listing = listing;
        peer->peer_sequence = 0;
    }
    const bool is_next = listing == peer->peer_listing && sequence == peer->peer_sequence;
    if (sequence == 0 || (!is_next && peer->broken != listing)) {
        peer->placement.is_listed = false;
        peer->broken = is_next ? 0 : listing;
        peer->is_due = true;
        peer->is_blocked = false;
    }
    peer->peer_sequence += is_next;
    return is_next;
}

void inventory_receive(struct logstore *store, struct logstore_peer *peer, struct reader *from)
{
    struct segment_placement_node *placement = &peer->placement;
    const uint64_t listing = read_u64(from);
    const uint64_t sequence = read_u64(from);
    const uint64_t broken = read_u64(from);
    const uint64_t storage = read_u64(from);
    const uint64_t floor = read_u64(from);
    const int64_t horizon = (int64_t)read_u64(from);
    const struct bytes live_peers = read_raw(from, sizeof(placement->live_peers));
    const bool is_complete = read_u8(from) != 0;
    if (!reader_ok(from)) {
        return;
    }
    if (broken == peer->listing) {
        resend_inventory_from_start(store, peer);
    }
    if (!check_inventory_sequence(store, peer, listing, sequence)) {
        return;
    }
    const bool has_new_peers = memcmp(placement->live_peers, live_peers.data, live_peers.len) != 0;
    if (floor < placement->floor || (is_complete && !placement->is_listed) || has_new_peers) {
        log_files_recheck_all_placements(store);
    }
    peer->is_due |= has_new_peers; /* it may need the report of a member that it has lost */
    placement->storage = storage;
    placement->floor = floor;
    placement->horizon = horizon;
    placement->is_listed = is_complete;
    memcpy(placement->live_peers, live_peers.data, live_peers.len);
    if (!peer->sends_copy_reports) {
        copy_report_assume_no_copies(store, peer);
    }
    while (reader_left(from) > 0) {
        apply_peer_replica_state(store, peer, from);
    }
}
