/* How connections between nodes begin again: dialling with back-off, accepting, losing.
 *
 * Place: node/peers. */
#include "peers/peers_priv.h"

#include "check/check.h"
#include "crc/crc32c.h"
#include "log/log.h"
#include "net/net_error.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void on_peer_connect(struct tcp_conn *tcp, enum err err)
{
    struct peers_conn *conn = CONTAINER_OF(tcp, struct peers_conn, tcp);
    if (conn->closing) {
        return;
    }
    if (err != ERR_OK) {
        peers_conn_drop(conn, net_error_text(err));
        return;
    }
    if (conn->partner != NULL) {
        peers_relay_connected(conn);
        return;
    }
    peers_conn_start(conn);
    if (conn->closing) {
        return;
    }
    if (conn->asker != NULL) {
        peers_join_ask(conn);
    } else if (conn->via != 0) {
        peers_relay_request(conn);
    } else if (conn->probe) {
        peers_hello_send(conn, 0, PEERS_LOG);
        peers_conn_flush(conn);
    } else {
        peers_hello_send(conn, conn->link->peer->id, conn->link->channel);
        peers_conn_flush(conn); /* of lanes no turn's end knows */
    }
}

void peers_conn_dial(struct peers_conn *conn, const struct net_addr *addr)
{
    conn->state = PEERS_CONNECTING;
    conn->dialled = true;
    conn->addr = *addr;
    (void)net_addr_format(addr, conn->from);
    tcp_connect(&conn->tcp, conn->peers->loop, addr, CLK_MS(PEERS_DIAL_TIMEOUT_MS),
                on_peer_connect);
}

void peers_dial(struct peers_link *link, raft_node_id via)
{
    struct peers_peer *peer = link->peer;
    const struct peers_peer *first_hop = via != 0 ? peers_find(peer->peers, via) : peer;
    CHECK(link->conn == NULL);
    if (first_hop == NULL || first_hop->addr.len == 0) {
        peers_dial_again(link);
        return;
    }
    struct peers_conn *conn = peers_conn_new(peer->peers);
    conn->link = link;
    conn->number = link->number;
    link->conn = conn;
    conn->via = via;
    peers_conn_dial(conn, &first_hop->addr);
}

static bool is_beyond_a_cut(const struct peers_peer *peer)
{
    return peers_are_cut(peer->peers->sides, peer->peers->self, peer->id);
}

void peers_dial_lower(struct peers_peer *peer)
{
    struct peers_link *link = &peer->links[PEERS_LOG];
    clk_ns now = loop_now(peer->peers->loop);
    if (peer->up || link->conn != NULL || now < peer->ask_at || peer->addr.len == 0 ||
        is_beyond_a_cut(peer)) {
        return;
    }
    peer->ask_at = link->refusals > 0 ? now + CLK_MS(PEERS_ASK_AFTER_MS) : 0;
    peers_dial(link, 0);
}

static void on_redial(struct loop_timer *timer)
{
    struct peers_link *link = CONTAINER_OF(timer, struct peers_link, redial);
    if (is_beyond_a_cut(link->peer)) {
        peers_dial_again(link);
    } else {
        peers_dial(link, link->peer->status.via); /* BULK and lanes take the path of LOG */
    }
}

void peers_dial_soon(struct peers_link *link, clk_ns delay)
{
    struct loop *loop = link->peer->peers->loop;
    loop_timer_set(loop, &link->redial, loop_now(loop) + delay, on_redial);
}

void peers_dial_again(struct peers_link *link)
{
    if (link->backoff == 0) {
        link->backoff = CLK_MS(PEERS_BACKOFF_MIN_MS);
    }
    /* A quarter more or less: nodes that lost each other together do not come back together. */
    struct rnd *rnd = loop_rnd(link->peer->peers->loop);
    peers_dial_soon(link, rnd_range(rnd, link->backoff / 4 * 3, link->backoff / 4 * 5));
    /* Who is refused again and again is not wanted, and need not be told so twice a second. */
    clk_ns most = link->refusals > PEERS_REFUSALS_MAX ? CLK_MS(PEERS_BACKOFF_REFUSED_MS)
                                                      : CLK_MS(PEERS_BACKOFF_MAX_MS);
    link->backoff = link->backoff * 2 < most ? link->backoff * 2 : most;
}

/* Ends the backoff for all other disconnected peers. One of them may have just restarted, and may
 * now be needed for a quorum: an election must not wait for its next dial. */
static void redial_others(const struct peers_peer *lost)
{
    struct peers *peers = lost->peers;
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        struct peers_peer *peer = &peers->peers[i];
        struct peers_link *link = &peer->links[PEERS_LOG];
        if (peer != lost && peer->id > peers->self && !peer->removed && link->conn == NULL) {
            peers_dial_soon(link, 0);
        }
    }
}

static void peer_down(struct peers_peer *peer, const char *reason)
{
    struct peers *peers = peer->peers;
    peer->up = false;
    peer->trusted = false;
    peer->status.via = 0;
    peer->detour.lost_at = loop_now(peers->loop);
    peer->ask_at = 0;
    loop_timer_cancel(peers->loop, &peer->links[PEERS_BULK].redial);
    if (peer->links[PEERS_BULK].conn != NULL) {
        peers_conn_drop(peer->links[PEERS_BULK].conn, reason);
    }
    peers_lanes_end(peer, reason);
    if (!peers->closing) {
        log_event(LOG_PEER_DOWN, "node=%u reason=%s", peer->id, reason);
        redial_others(peer);
    }
    peers->env.down(peers->env.self, peer->id);
}

void peers_link_lost(struct peers_link *link, const char *reason)
{
    struct peers_peer *peer = link->peer;
    CHECK(link->conn == NULL);
    if (link->channel == PEERS_LOG && peer->up) {
        peer_down(peer, reason);
    }
    bool dials =
        link->channel == PEERS_LOG ? peer->id > peer->peers->self : peer->up && peer->dialled;
    if (dials && link->conn == NULL && !peer->peers->closing && !peer->removed) {
        peers_dial_again(link);
    }
}

/* Who connects and says nothing must not keep peers out. */
static void drop_oldest_stranger(struct peers *peers)
{
    LIST_FOREACH (link, &peers->conns) {
        struct peers_conn *conn = CONTAINER_OF(link, struct peers_conn, link_all);
        if (conn->link == NULL && !conn->closing && conn->state != PEERS_RELAYING) {
            peers_conn_drop(conn, "too many connections without a hello");
            return;
        }
    }
    CHECK_UNREACHABLE();
}

void peers_accept(struct peers *peers, struct tcp_listener *listener, int fd)
{
    if (peers->closing) {
        (void)close(fd);
        return;
    }
    if (peers->stranger_count >= PEERS_STRANGERS_MAX) {
        tcp_listener_count_rejection(listener);
        drop_oldest_stranger(peers);
    }
    struct peers_conn *conn = peers_conn_new(peers);
    peers->stranger_count++;
    struct net_addr addr = {0};
    if (net_peer_addr(fd, &addr) != ERR_OK) {
        addr.len = 0;
    }
    (void)net_addr_format(&addr, conn->from);
    tcp_open(&conn->tcp, peers->loop, fd);
    peers_conn_start(conn);
}

/* Who is refused comes back several times a second, for as long as nobody does anything about it.
 * The same of the same one is logged once in a while. */
static bool is_told(struct peers *peers, struct bytes who, const char *reason)
{
    uint32_t what = crc32c(crc32c(0, who.data, who.len), reason, strlen(reason));
    clk_ns now = loop_now(peers->loop);
    struct peers_told *oldest = &peers->told[0];
    for (size_t i = 0; i < PEERS_TOLD_MAX; i++) {
        struct peers_told *told = &peers->told[i];
        if (told->at != 0 && told->what == what && now - told->at < CLK_S(PEERS_TELL_AGAIN_S)) {
            return true;
        }
        oldest = told->at < oldest->at ? told : oldest;
    }
    *oldest = (struct peers_told){.what = what, .at = now};
    return false;
}

/* Its port is another one each time. */
static struct bytes machine_of(const char *from)
{
    const char *port = strrchr(from, ':');
    return bytes_of(from, port == NULL ? strlen(from) : (size_t)(port - from));
}

void peers_log_stranger(struct peers *peers, const char *from, const char *reason)
{
    clk_ns now = loop_now(peers->loop);
    if (now - peers->log_window >= CLK_S(1)) {
        peers->log_window = now;
        peers->log_lines = 0;
    }
    if (peers->closing || peers->log_lines >= PEERS_LOG_LINES_MAX ||
        is_told(peers, machine_of(from), reason)) {
        return;
    }
    peers->log_lines++;
    log_event(LOG_PEER_REFUSED, "addr=%s reason=%s", from, reason);
}

void peers_note_refusal(struct peers_peer *peer, const char *reason)
{
    char text[ERR_NOTE_MAX];
    peer->detour.rejected_at = loop_now(peer->peers->loop);
    (void)snprintf(text, sizeof(text), "%s", reason);
    if (strcmp(text, peer->status.refused) != 0) {
        memcpy(peer->status.refused, text, sizeof(text));
        /* Where both sides dial, two reasons take turns. */
        if (!is_told(peer->peers, bytes_of(&peer->id, sizeof(peer->id)), text)) {
            log_event(LOG_PEER_REFUSED, "node=%u reason=%s", peer->id, text);
        }
    }
}
