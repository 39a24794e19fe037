/* Decides when a peer is dialled through a third node, and when it is dialled directly again.
 *
 * Once a second, a node sends the ids of the peers that it misses to all others (RELAY_QUERY). A
 * node that has a working direct connection to some of them responds with their ids (RELAY_OFFER),
 * and the first offer is taken. No node offers a peer that is dead or isolated, so such a peer is
 * detected exactly as without relays. Both bodies are lists of node ids (u32).
 *
 * While a peer is relayed, peers_address_search.c probes its address once a second. The relayed
 * connection is closed when the probes have succeeded for the hold time, which doubles whenever the
 * direct connection fails again soon afterwards.
 *
 * Source: docs/adr/0118-relayed-peer-connections.md. */
#include "peers/peers_priv.h"

#include "level/level.h"
#include "log/log.h"

enum {
    ID_BYTES = 4
};

/* A direct dial gets this much time before a relay is considered. */
#define DIRECT_HEAD_START CLK_MS(750)
/* The node with the higher id waits this much longer, so that the two do not dial at once. */
#define HIGHER_ID_DELAY CLK_S(2)
/* A node that has just started, or has just been reconnected, is still dialling its peers. Only
 * connections of this age are therefore used for relaying. */
#define SETTLED_AGE CLK_S(3)
/* A peer is offered only if it has sent data within this time, which is below PEERS_FRESH_MS. */
#define OFFER_SILENCE_MAX CLK_MS(1500)
/* A peer that rejects this node would reject it through a relay, too. */
#define REJECTION_PAUSE CLK_S(15)
/* After a failed attempt, direct dials get their turn, and then other relays before the same. */
#define ATTEMPT_PAUSE    CLK_S(4)
#define SAME_RELAY_PAUSE CLK_S(2)
#define PROBE_GAP_MAX    CLK_S(3)
#define HOLD_MIN         CLK_S(5)
#define HOLD_MAX         CLK_S(320)
#define HOLD_RESET_AFTER CLK_S(600)

struct encoded_node_id_list {
    uint8_t bytes[RAFT_PEERS_MAX * ID_BYTES];
    size_t len;
};

static void id_list_add(struct encoded_node_id_list *list, raft_node_id id)
{
    put_u32(list->bytes + list->len, id);
    list->len += ID_BYTES;
}

bool peers_is_direct(const struct peers_peer *peer)
{
    return peer->up && peer->status.via == 0 && peer->addr.len > 0 &&
           peer->hello.level >= LEVEL_FOURTH &&
           !peers_are_cut(peer->peers->sides, peer->peers->self, peer->id);
}

static bool has_stable_direct_link(const struct peers_peer *peer, clk_ns now)
{
    return peers_is_direct(peer) && now - peer->links[PEERS_LOG].conn->opened_at >= SETTLED_AGE;
}

static bool needs_relay(const struct peers_peer *peer, clk_ns now)
{
    const struct peers *peers = peer->peers;
    clk_ns due = peer->up ? peer->links[PEERS_LOG].conn->heard_at + CLK_MS(PEERS_FRESH_MS)
                          : peer->detour.lost_at + DIRECT_HEAD_START;
    due += peer->id < peers->self ? HIGHER_ID_DELAY : 0;
    return now >= due && now >= peer->detour.attempt_at &&
           (peer->detour.rejected_at == 0 || now - peer->detour.rejected_at >= REJECTION_PAUSE) &&
           !peers_are_cut(peers->sides, peers->self, peer->id);
}

void peers_detour_tick(struct peers *peers)
{
    const clk_ns now = loop_now(peers->loop);
    struct encoded_node_id_list missing = {.len = 0};
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id != 0 && needs_relay(&peers->peers[i], now)) {
            id_list_add(&missing, peers->peers[i].id);
        }
    }
    for (uint32_t i = 0; i < RAFT_PEERS_MAX && missing.len > 0; i++) {
        if (has_stable_direct_link(&peers->peers[i], now)) {
            /* If the queue is full, the next tick repeats the query. */
            (void)peers_conn_queue(peers->peers[i].links[PEERS_LOG].conn, PEERS_FRAME_RELAY_QUERY,
                                   bytes_of(missing.bytes, missing.len));
        }
    }
}

static bool can_offer_relay(const struct peers_peer *peer, clk_ns now)
{
    return has_stable_direct_link(peer, now) &&
           now - peer->links[PEERS_LOG].conn->heard_at < OFFER_SILENCE_MAX &&
           peer->peers->relay_count + PEERS_CHANNEL_COUNT + PEERS_LANES_MAX <= PEERS_RELAYS_MAX;
}

static void accept_relay_offer(struct peers_peer *peer, raft_node_id via, clk_ns now)
{
    struct peers_direct_or_relay_state *detour = &peer->detour;
    struct peers_link *link = &peer->links[PEERS_LOG];
    if (!needs_relay(peer, now) ||
        (via == detour->attempted_via && now < detour->attempt_at + SAME_RELAY_PAUSE)) {
        return;
    }
    detour->attempt_at = now + ATTEMPT_PAUSE;
    detour->attempted_via = via;
    if (link->conn != NULL) {
        peers_conn_drop(link->conn, "no heartbeat, although another node still reaches the peer");
    }
    loop_timer_cancel(peer->peers->loop, &link->redial);
    peer->mute = false;
    peers_dial(link, via);
}

void peers_detour_frame(struct peers_conn *conn, uint8_t kind, struct bytes body)
{
    struct peers *peers = conn->peers;
    const clk_ns now = loop_now(peers->loop);
    const struct peers_peer *sender = conn->link->peer;
    struct encoded_node_id_list offer = {.len = 0};
    if (body.len % ID_BYTES != 0 || body.len > sizeof(offer.bytes)) {
        peers_conn_drop(conn, "received a malformed frame");
        return;
    }
    for (size_t at = 0; at < body.len && peers_is_direct(sender); at += ID_BYTES) {
        raft_node_id id = get_u32(body.data + at);
        struct peers_peer *peer = id != 0 && id != sender->id ? peers_find(peers, id) : NULL;
        if (peer != NULL && kind == PEERS_FRAME_RELAY_OFFER) {
            accept_relay_offer(peer, sender->id, now);
        } else if (peer != NULL && can_offer_relay(peer, now)) {
            id_list_add(&offer, id);
        }
    }
    if (offer.len > 0) {
        (void)peers_conn_queue(conn, PEERS_FRAME_RELAY_OFFER, bytes_of(offer.bytes, offer.len));
    }
}

void peers_detour_opened(struct peers_peer *peer, raft_node_id via)
{
    struct peers_direct_or_relay_state *detour = &peer->detour;
    const clk_ns now = loop_now(peer->peers->loop);
    peer->status.via = via;
    detour->attempt_at = 0;
    detour->attempted_via = 0;
    detour->rejected_at = 0;
    if (via == 0) {
        detour->direct_at = detour->is_active ? now : detour->direct_at;
    } else if (!detour->is_active) {
        bool relapsed = detour->direct_at != 0 && now - detour->direct_at < HOLD_RESET_AFTER;
        detour->hold = relapsed ? min_u64(2 * detour->hold, HOLD_MAX) : HOLD_MIN;
    }
    detour->is_active = via != 0;
    detour->probed_at = 0;
    if (via != 0) {
        log_event(LOG_PEER_RELAYED, "node=%u via=%u", peer->id, via);
    }
}

void peers_on_direct_probe(struct peers_peer *peer)
{
    struct peers_direct_or_relay_state *detour = &peer->detour;
    const clk_ns now = loop_now(peer->peers->loop);
    if (detour->probed_at == 0 || now - detour->probed_at > PROBE_GAP_MAX) {
        detour->reachable_since = now;
    }
    detour->probed_at = now;
    if (now - detour->reachable_since < detour->hold) {
        return;
    }
    detour->is_active = false;
    detour->direct_at = now;
    peer->links[PEERS_LOG].backoff = 0;
    peers_conn_drop(peer->links[PEERS_LOG].conn, "switching back to the direct connection");
    if (peer->id < peer->peers->self) {
        peers_dial_lower(peer);
    }
}
