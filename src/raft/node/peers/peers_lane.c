/* Establishes and validates lane connections, and hands them over to the edge threads.
 *
 * The new owner receives on another thread, so no data may arrive during the handover. Both sides
 * ensure this by not sending until it is safe:
 *
 *   dialling side                           accepting side
 *   sends its hello --------------------->  hands the lane over, with its own hello still unsent;
 *   hands the lane over; the new owner <--  the new owner sends that hello, and waits
 *   sends first ------------------------->  from then on both sides may send */
#include "peers/peers_priv.h"

#include "check/check.h"
#include "mem/mem.h"

#include <unistd.h>

void peers_lane_free(const struct peers_lane *lane)
{
    tls_free(lane->tls);
    if (lane->fd >= 0) {
        (void)close(lane->fd);
    }
}

static struct peers_link *get_lane_link(struct peers_peer *peer, uint32_t number)
{
    CHECK(number < PEERS_LANES_MAX);
    return &peer->lanes[number];
}

void peers_lanes_begin(struct peers_peer *peer)
{
    uint32_t own_count = peer->peers->lanes;
    uint32_t peer_count = peer->lane_count;
    uint32_t count = own_count > peer_count ? own_count : peer_count;
    for (uint32_t i = 0; i < count && own_count > 0 && peer_count > 0; i++) {
        peers_dial_soon(get_lane_link(peer, i), 0);
    }
}

void peers_lanes_end(struct peers_peer *peer, const char *reason)
{
    for (uint32_t i = 0; i < PEERS_LANES_MAX; i++) {
        struct peers_link *link = get_lane_link(peer, i);
        loop_timer_cancel(peer->peers->loop, &link->redial);
        link->ticket = 0;
        link->backoff = 0;
        if (link->conn != NULL) {
            peers_conn_drop(link->conn, reason);
        }
    }
}

/* Passes the lane to its new owner once the core thread's side is fully closed. Discards the lane
 * if the peer has gone or restarted meanwhile. */
static void hand_over_lane_after_close(struct tcp_conn *tcp)
{
    struct peers_conn *conn = CONTAINER_OF(tcp, struct peers_conn, tcp);
    struct peers *peers = conn->peers;
    struct peers_lane *lane = conn->lane;
    const struct peers_peer *peer = peers->closing ? NULL : peers_find(peers, lane->node);
    bool wanted = peer != NULL && peer->up && peer->hello.boot_id == conn->boot_id;
    if (wanted && lane->fd >= 0) {
        peers->env.lane(peers->env.self, lane);
    } else {
        peers_lane_free(lane);
        peers_lane_lost(peers, lane->node, lane->ticket);
    }
    mem_free(lane);
    conn->lane = NULL;
    peers_conn_free(conn);
}

static struct tls *detach_tls(struct peers_conn *conn)
{
    struct tls *tls = conn->tls;
    conn->tls = NULL;
    return tls;
}

/* Any data that is still queued is handed over with the lane, as lane->first. */
void peers_lane_leave(struct peers_conn *conn)
{
    struct peers_lane *lane = conn->lane;
    CHECK(!conn->sending && !conn->closing);
    if (conn->tls != NULL && tls_leave(conn->tls) != ERR_OK) {
        peers_conn_drop(conn, "the peer sent data before the handshake finished");
        return;
    }
    lane->first = buf_bytes(&conn->out[conn->filling]);
    lane->tls = detach_tls(conn);
    lane->fd = tcp_dup(&conn->tcp);
    conn->closing = true;
    conn->link->conn = NULL;
    conn->link = NULL;
    tcp_close(&conn->tcp, hand_over_lane_after_close);
}

void peers_lane_give(struct peers_conn *conn, const struct engine_hello *hello)
{
    struct peers *peers = conn->peers;
    struct peers_link *link = conn->link;
    conn->lane = mem_alloc(sizeof(*conn->lane));
    *conn->lane = (struct peers_lane){.node = hello->node,
                                      .number = conn->number,
                                      .level = hello->level,
                                      .dialled = conn->dialled,
                                      .ticket = ++peers->tickets,
                                      .fd = -1};
    conn->boot_id = hello->boot_id;
    if (conn->dialled) {
        link->ticket = conn->lane->ticket;
        link->given_at = loop_now(peers->loop);
    }
    conn->state = PEERS_LEAVING;
    if (!conn->sending) {
        peers_lane_leave(conn);
    }
}

void peers_lane_lost(struct peers *peers, raft_node_id node, uint64_t ticket)
{
    struct peers_peer *peer = peers->closing ? NULL : peers_find(peers, node);
    for (uint32_t i = 0; i < PEERS_LANES_MAX && peer != NULL; i++) {
        struct peers_link *link = get_lane_link(peer, i);
        if (link->ticket == ticket && ticket != 0) {
            bool lived = loop_now(peers->loop) - link->given_at >= CLK_S(1);
            link->backoff = lived ? 0 : link->backoff;
            link->ticket = 0;
            peers_dial_again(link);
        }
    }
}
