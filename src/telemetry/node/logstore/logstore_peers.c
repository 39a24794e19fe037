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

#define SILENCE CLK_S(3)

enum {
    TOLD_PER_MESSAGE = 2048,
    NOTED_MAX = 2 * LOGSTORE_UNITS_MAX
};

struct unit_news {
    struct segment_placement_key key;
    bool asks;
};

static struct logstore_peer *peer_in_place(const struct logstore *store, uint32_t place)
{
    return CONTAINER_OF(store->view.peers[place], struct logstore_peer, is);
}

struct logstore_peer *logstore_peer(const struct logstore *store, raft_node_id node)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        if (store->view.peers[i]->id == node) {
            return peer_in_place(store, i);
        }
    }
    return NULL;
}

static void list_anew(struct logstore *store, struct logstore_peer *peer)
{
    peer->listing = rnd_u64(&store->rnd) | 1;
    peer->sequence = 0;
    peer->cursor = (struct segment_placement_key){0};
    peer->is_told_all = false;
    peer->is_due = true;
    buf_done(&peer->news);
}

static void forget_holdings(struct logstore *store, raft_node_id node)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        unit_set_holder(store, store->units[i], node, (struct copy){0});
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static void free_logstore_peer(struct logstore_peer *peer)
{
    buf_done(&peer->news);
    mem_free(peer);
}

void logstore_peers_free(struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        free_logstore_peer(peer_in_place(store, i));
    }
    mem_free(store->view.peers);
}

static void add_logstore_peer(struct logstore *store, raft_node_id node)
{
    struct segment_placement_view *view = &store->view;
    struct logstore_peer *peer = mem_alloc(sizeof(*peer));
    CHECK(node > 0 && node < SEGMENT_PLACEMENT_NODES && node != store->cfg.node);
    peer->is = (struct segment_placement_node){.id = node, .is_counted = true};
    peer->heard_at = store->now;
    buf_init(&peer->news, NOTED_MAX * sizeof(struct unit_news));
    list_anew(store, peer);
    view->peers =
        mem_resize(view->peers, (view->peer_count + 1) * sizeof(struct segment_placement_node *));
    view->peers[view->peer_count++] = &peer->is;
}

void logstore_set_members(struct logstore *store, const raft_node_id *members, uint32_t count)
{
    bool belongs[SEGMENT_PLACEMENT_NODES] = {0};
    for (uint32_t i = 0; i < count; i++) {
        if (logstore_peer(store, members[i]) == NULL) {
            add_logstore_peer(store, members[i]);
        }
        belongs[members[i]] = true;
    }
    for (uint32_t i = store->view.peer_count; i-- > 0;) {
        struct logstore_peer *peer = peer_in_place(store, i);
        if (!belongs[peer->is.id]) {
            logstore_lost(store, peer->is.id);
            forget_holdings(store, peer->is.id);
            units_look_all(store);
            store->view.peers[i] = store->view.peers[--store->view.peer_count];
            free_logstore_peer(peer);
        }
    }
    store->knows_members = true;
    logstore_wake(store);
}

void logstore_set_leaving(struct logstore *store, const bool *leaves)
{
    if (memcmp(store->leaves, leaves, sizeof(store->leaves)) == 0) {
        return;
    }
    memcpy(store->leaves, leaves, sizeof(store->leaves));
    store->view.leaves = leaves[store->cfg.node];
    store->leaves_since_ms = store->env.cluster_ms(store->env.self);
    store->handed_at = store->now;
    logstore_judge_peers(store, true);
    logstore_wake(store);
}

void logstore_room(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_peer(store, node);
    if (peer != NULL) {
        peer->is_blocked = false;
        logstore_wake(store);
    }
}

void logstore_lost(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_peer(store, node);
    if (peer == NULL) {
        return;
    }
    peer->is_heard = false;
    list_anew(store, peer);
    inlets_lost(store, node);
    for (size_t i = 0; i < LOGSTORE_OUTLETS; i++) {
        if (store->outlets[i].to == node) {
            outlet_end(&store->outlets[i]);
        }
    }
    logstore_wake(store);
}

void logstore_shun(struct logstore *store, raft_node_id node)
{
    struct logstore_peer *peer = logstore_peer(store, node);
    peer->shunned_until = store->now + LOGSTORE_PAUSE;
    peer->is.is_shunned = true;
    units_look_all(store);
}

/* Updates each peer's status: whether it is live, counts as a replica, or is to be avoided. If this
 * node is leaving the cluster, it cannot wait for an unreachable peer to return. It also reports no
 * peer as reachable, so that no node drops a copy in reliance on this node, even a node that does
 * not know yet that this node is leaving. */
void logstore_judge_peers(struct logstore *store, bool is_round)
{
    struct segment_placement_node *self = &store->view.self;
    const bool stays = !store->view.leaves;
    bool has_changed = false;
    memset(self->hears, 0, sizeof(self->hears));
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        struct logstore_peer *peer = peer_in_place(store, i);
        struct segment_placement_node *is = &peer->is;
        const struct segment_placement_node was = *is;
        peer->is_heard = peer->is_heard && store->now < peer->heard_at + SILENCE;
        is->is_live = peer->is_heard && is->is_listed;
        is->is_counted = !store->leaves[is->id] &&
                         (stays ? store->now < peer->heard_at + store->cfg.patience : is->is_live);
        is->is_shunned = store->leaves[is->id] || store->now < peer->shunned_until;
        self->hears[is->id / 8] |= (uint8_t)((stays && is->is_live) << is->id % 8);
        has_changed = has_changed || is->is_live != was.is_live ||
                      is->is_counted != was.is_counted || is->is_shunned != was.is_shunned;
        peer->is_due = peer->is_due || is_round;
        peer->is_blocked = peer->is_blocked && !is_round;
    }
    if (has_changed) {
        units_look_all(store);
    }
}

/* ---- sending inventories --------------------------------------------------------------------- */

static void add_unit_news(struct logstore *store, struct logstore_peer *peer, struct unit_news news)
{
    if (peer->sequence > 0 && buf_append(&peer->news, bytes_of(&news, sizeof(news))) != ERR_OK) {
        list_anew(store, peer);
    }
}

void tell_of(struct logstore *store, struct segment_placement_key key)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        add_unit_news(store, peer_in_place(store, i), (struct unit_news){key, true});
    }
}

static void write_unit_news(const struct logstore *store, struct writer *to, struct unit_news news)
{
    const struct unit *unit = units_find(store, news.key);
    logstore_write_key(to, news.key);
    write_u8(to, news.asks);
    logstore_write_copy(to, unit != NULL ? unit->is.mine : (struct copy){0});
}

static size_t at_most_a_message(size_t count)
{
    return count < TOLD_PER_MESSAGE ? count : TOLD_PER_MESSAGE;
}

/* Sends the next inventory message to a peer. The first message of a listing contains no units,
 * because it is rebuilt repeatedly while the peer is unreachable. */
static void tell_peer(struct logstore *store, struct logstore_peer *peer)
{
    const struct segment_placement_node *self = &store->view.self;
    const size_t from = peer->is_told_all ? store->unit_count : units_place(store, peer->cursor);
    const size_t end =
        from + (peer->sequence > 0 ? at_most_a_message(store->unit_count - from) : 0);
    const size_t news_count = at_most_a_message(peer->news.len / sizeof(struct unit_news));
    struct writer to = logstore_begin(store, LOGSTORE_TELL);
    write_u64(&to, peer->listing);
    write_u64(&to, peer->sequence);
    write_u64(&to, peer->broken);
    write_u64(&to, self->storage);
    write_u64(&to, self->floor);
    write_u64(&to, (uint64_t)self->horizon);
    write_raw(&to, bytes_of(self->hears, sizeof(self->hears)));
    write_u8(&to, end == store->unit_count);
    for (size_t i = from; i < end; i++) {
        write_unit_news(store, &to, (struct unit_news){store->units[i]->is.key, true});
    }
    for (size_t i = 0; i < news_count; i++) {
        struct unit_news news;
        memcpy(&news, peer->news.data + i * sizeof(news), sizeof(news));
        write_unit_news(store, &to, news);
    }
    CHECK(to.err == ERR_OK);
    peer->is_blocked = !logstore_send(store, peer->is.id);
    if (peer->is_blocked) {
        return;
    }
    store->counts.told_bytes += store->message.len;
    peer->sequence++;
    peer->is_due = false;
    peer->is_told_all = end == store->unit_count;
    if (end > from && !peer->is_told_all) {
        peer->cursor = store->units[end]->is.key;
    }
    if (news_count * sizeof(struct unit_news) == peer->news.len) {
        buf_done(&peer->news);
    } else {
        buf_consume(&peer->news, news_count * sizeof(struct unit_news));
    }
}

static bool has_to_be_told(const struct logstore_peer *peer)
{
    return !peer->is_blocked && (peer->is_due || !peer->is_told_all || peer->news.len > 0);
}

void tell_turn(struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count && !store->is_stopping; i++) {
        struct logstore_peer *peer = peer_in_place(store, i);
        if (has_to_be_told(peer)) {
            tell_peer(store, peer);
        }
        if (has_to_be_told(peer)) {
            logstore_wake(store);
        }
    }
}

/* ---- receiving inventories ------------------------------------------------------------------- */

static void hear_of_unit(struct logstore *store, struct logstore_peer *peer, struct reader *from)
{
    const struct segment_placement_key key = logstore_read_key(from);
    const bool asks = read_u8(from) != 0;
    const struct copy copy = logstore_read_copy(from);
    struct unit *unit = units_find(store, key);
    if (!reader_ok(from)) {
        return;
    }
    if (unit == NULL && copy.is_there && key.origin == store->cfg.storage_id) {
        store->is_overrun = store->is_overrun || store->unit_count >= NOTED_MAX;
        unit = store->unit_count < NOTED_MAX ? units_get(store, key) : NULL;
    }
    if (unit != NULL) {
        unit_set_holder(store, unit, peer->is.id, copy);
        if (asks && copy.is_there && unit->is.mine.is_there) {
            add_unit_news(store, peer, (struct unit_news){key, false});
        }
    }
}

/* Returns whether an inventory message is the next in sequence. After a gap, arranges to request a
 * new listing from the peer. */
static bool keep_in_step(struct logstore *store, struct logstore_peer *peer, uint64_t listing,
                         uint64_t sequence)
{
    if (sequence == 0) {
        forget_holdings(store, peer->is.id);
        peer->its_listing = listing;
        peer->its_sequence = 0;
    }
    const bool is_next = listing == peer->its_listing && sequence == peer->its_sequence;
    if (sequence == 0 || (!is_next && peer->broken != listing)) {
        peer->is.is_listed = false;
        peer->broken = is_next ? 0 : listing;
        peer->is_due = true;
        peer->is_blocked = false;
    }
    peer->its_sequence += is_next;
    return is_next;
}

void tell_receive(struct logstore *store, struct logstore_peer *peer, struct reader *from)
{
    struct segment_placement_node *is = &peer->is;
    const uint64_t listing = read_u64(from);
    const uint64_t sequence = read_u64(from);
    const uint64_t broken = read_u64(from);
    const uint64_t storage = read_u64(from);
    const uint64_t floor = read_u64(from);
    const int64_t horizon = (int64_t)read_u64(from);
    const struct bytes hears = read_raw(from, sizeof(is->hears));
    const bool is_complete = read_u8(from) != 0;
    if (!reader_ok(from)) {
        return;
    }
    if (broken == peer->listing) {
        list_anew(store, peer);
    }
    if (!keep_in_step(store, peer, listing, sequence)) {
        return;
    }
    if (floor < is->floor || (is_complete && !is->is_listed) ||
        memcmp(is->hears, hears.data, hears.len) != 0) {
        units_look_all(store);
    }
    is->storage = storage;
    is->floor = floor;
    is->horizon = horizon;
    is->is_listed = is_complete;
    memcpy(is->hears, hears.data, hears.len);
    while (reader_left(from) > 0) {
        hear_of_unit(store, peer, from);
    }
}
