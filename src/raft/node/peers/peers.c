/* Peers: see peers.h. The module's life, its turn hook and its second hand. */
#include "peers/peers.h"

#include "peers/peers_priv.h"

#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"

static const uint64_t QUEUE_BYTES_DEFAULT = 64ull * 1024 * 1024;
static const uint32_t FRAME_BYTES_DEFAULT = 18u * 1024 * 1024;

struct peers_peer *peers_find(struct peers *peers, raft_node_id id)
{
    CHECK(id != 0);
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id == id) {
            return &peers->peers[i];
        }
    }
    return NULL;
}

/* Everything that was queued in this turn leaves now. */
static void on_turn_end(struct loop_hook *hook)
{
    peers_flush_busy(CONTAINER_OF(hook, struct peers, hook));
}

static void look_after(struct peers_conn *conn, clk_ns now)
{
    if (conn->state != PEERS_OPEN || conn->closing) {
        return;
    }
    if (now - conn->heard_at >= CLK_MS(PEERS_SILENCE_MS)) {
        peers_conn_drop(conn, "no heartbeat for 5 s");
        return;
    }
    /* Three quarters: the tick must not miss a whole second by a hair. */
    if (now - conn->sent_at >= CLK_MS(PEERS_ALIVE_MS) / 4 * 3) {
        (void)peers_conn_queue(conn, PEERS_FRAME_ALIVE, (struct bytes){0});
    }
    /* An idle node must not keep the buffers of its last burst of writes. */
    buf_release_if_empty(&conn->out[0]);
    buf_release_if_empty(&conn->out[1]);
    buf_release_if_empty(&conn->in);
}

static void measure_round_trip(struct peers_peer *peer, clk_ns now)
{
    struct peers_conn *conn = peer->links[PEERS_LOG].conn;
    if (peer->up && conn != NULL && now >= peer->measure_at) {
        peer->measure_at = now + CLK_S(5);
        peer->status.round_trip_ms = tcp_round_trip_ms(&conn->tcp);
    }
}

static void on_tick(struct loop_timer *timer)
{
    struct peers *peers = CONTAINER_OF(timer, struct peers, tick);
    clk_ns now = loop_now(peers->loop);
    loop_timer_round(peers->loop, &peers->tick, CLK_MS(PEERS_ALIVE_MS), on_tick);
    peers_detour_tick(peers);
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id != 0 && peers->peers[i].id < peers->self) {
            peers_dial_lower(&peers->peers[i]);
        }
        measure_round_trip(&peers->peers[i], now);
        for (int c = 0; c < PEERS_CHANNEL_COUNT; c++) {
            struct peers_link *link = &peers->peers[i].links[c];
            if (link->conn != NULL) {
                look_after(link->conn, now);
            }
            bool lived = link->conn != NULL && link->conn->state == PEERS_OPEN &&
                         now - link->conn->opened_at >= CLK_S(1);
            if (lived) {
                link->backoff = 0;
            }
        }
    }
}

/* A place for one more; NULL: none is left. */
static struct peers_peer *add_peer(struct peers *peers, raft_node_id id)
{
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        struct peers_peer *peer = &peers->peers[i];
        if (peer->id != 0) {
            continue;
        }
        *peer = (struct peers_peer){.peers = peers, .id = id};
        for (int c = 0; c < PEERS_CHANNEL_COUNT; c++) {
            peer->links[c].peer = peer;
            peer->links[c].channel = (enum peers_channel)c;
        }
        for (uint8_t n = 0; n < PEERS_LANES_MAX; n++) {
            peer->lanes[n] = (struct peers_link){.peer = peer, .channel = PEERS_LANE, .number = n};
        }
        return peer;
    }
    return NULL;
}

static enum err add_peers(struct peers *peers, const struct peers_cfg *cfg, struct err_note *note)
{
    for (uint32_t i = 0; i < cfg->peer_count; i++) {
        raft_node_id id = cfg->peers[i].id;
        if (id == 0 || id == cfg->self || peers_find(peers, id) != NULL) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "peer ID %u is 0, this node's own ID or a duplicate", id);
        }
        if (id > cfg->self && cfg->peers[i].addr.len == 0) {
            return err_note_set(note, ERR_BAD_INPUT, "the address of node %u is missing", id);
        }
        struct peers_peer *peer = add_peer(peers, id);
        CHECK(peer != NULL);
        peer->configured = cfg->peers[i].addr;
        peer->addr = peer->configured;
    }
    return ERR_OK;
}

struct peers *peers_alloc(struct loop *loop, const struct peers_cfg *cfg)
{
    struct peers *peers = mem_alloc_sparse(sizeof(*peers));
    peers->loop = loop;
    peers->self = cfg->self;
    peers->queue_bytes_max = cfg->queue_bytes_max != 0 ? cfg->queue_bytes_max : QUEUE_BYTES_DEFAULT;
    peers->frame_bytes_max = cfg->frame_bytes_max != 0 ? cfg->frame_bytes_max : FRAME_BYTES_DEFAULT;
    CHECK(peers->frame_bytes_max >= PEERS_JOINED_BYTES_MAX);
    CHECK(peers->frame_bytes_max <= peers->queue_bytes_max / 2);
    list_init(&peers->conns);
    list_init(&peers->busy);
    list_init(&peers->seeds);
    peers_secure_init(peers, cfg->secret);
    return peers;
}

static void peers_on_accept(struct tcp_listener *listener, int fd)
{
    peers_accept(CONTAINER_OF(listener, struct peers, listener), listener, fd);
}

enum err peers_new(struct loop *loop, const struct peers_cfg *cfg, const struct peers_env *env,
                   struct peers **ret_peers, struct err_note *note)
{
    CHECK(cfg->peer_count <= (cfg->self != 0 ? RAFT_PEERS_MAX : 0));
    CHECK(cfg->lanes <= PEERS_LANES_MAX && (cfg->lanes == 0 || env->lane != NULL));
    CHECK(cfg->self == 0 ||
          (env->hello != NULL && env->up != NULL && env->down != NULL && env->frame != NULL));
    struct peers *peers = peers_alloc(loop, cfg);
    peers->env = *env;
    peers->lanes = cfg->lanes;
    peers->sides = cfg->sides;
    enum err err = add_peers(peers, cfg, note);
    if (err == ERR_OK) {
        err = tcp_listen(&peers->listener, loop, &cfg->listen, false, peers_on_accept, note);
    }
    if (err != ERR_OK) {
        tls_context_free(peers->tls);
        mem_free(peers);
        return err;
    }
    tcp_listener_use_reserve(&peers->listener);
    loop_hook_add(loop, &peers->hook, on_turn_end);
    loop_timer_set(loop, &peers->tick, loop_now(loop) + CLK_MS(PEERS_ALIVE_MS), on_tick);
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id > peers->self) {
            peers_dial_soon(&peers->peers[i].links[PEERS_LOG], 0);
        }
    }
    peers_search_start(peers);
    *ret_peers = peers;
    return ERR_OK;
}

/* ---- who they are ---------------------------------------------------------------------------- */

static void remove_peer(struct peers_peer *peer, const char *farewell)
{
    struct peers *peers = peer->peers;
    struct peers_conn *log = peer->links[PEERS_LOG].conn;
    peer->removed = true; /* nobody dials it from here on */
    if (log != NULL && log->state == PEERS_OPEN) {
        peers_conn_refuse(log, farewell); /* ends BULK too */
    }
    for (int c = 0; c < PEERS_CHANNEL_COUNT; c++) {
        struct peers_link *link = &peer->links[c];
        if (link->conn != NULL) {
            peers_conn_drop(link->conn, farewell);
        }
        loop_timer_cancel(peers->loop, &link->redial);
    }
    *peer = (struct peers_peer){.id = 0};
}

void peers_put(struct peers *peers, const struct peers_addr *wanted)
{
    if (peers->closing || wanted->id == 0 || wanted->id == peers->self) {
        return;
    }
    struct peers_peer *peer = peers_find(peers, wanted->id);
    if (peer == NULL) {
        peer = add_peer(peers, wanted->id);
    }
    if (peer == NULL) {
        peers_log_stranger(peers, "", "this node has reached its peer limit");
        return;
    }
    if (wanted->addr.len > 0 && !net_addr_eq(&wanted->addr, &peer->stored)) {
        peer->stored = wanted->addr;
        peers_suggest(peers, wanted);
    }
}

bool peers_has(const struct peers *peers, raft_node_id node)
{
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id == node && node != 0) {
            return true;
        }
    }
    return false;
}

void peers_remove(struct peers *peers, raft_node_id node, const char *reason)
{
    struct peers_peer *peer = node == 0 || peers->closing ? NULL : peers_find(peers, node);
    if (peer != NULL) {
        remove_peer(peer, reason);
    }
}

struct net_addr peers_listen_addr(const struct peers *peers)
{
    return tcp_listener_addr(&peers->listener);
}

void peers_maybe_closed(struct peers *peers)
{
    if (!peers->closing || !peers->listener_closed || !list_empty(&peers->conns) ||
        peers->names != NULL || peers->moved_count > 0 || peers->close_reported) {
        return;
    }
    peers->close_reported = true;
    peers->on_closed(peers->on_closed_self);
}

static void on_listener_closed(struct tcp_listener *listener)
{
    struct peers *peers = CONTAINER_OF(listener, struct peers, listener);
    peers->listener_closed = true;
    peers_maybe_closed(peers);
}

void peers_close(struct peers *peers, void (*on_closed)(void *self), void *self)
{
    CHECK(!peers->closing && on_closed != NULL);
    peers->closing = true;
    peers->on_closed = on_closed;
    peers->on_closed_self = self;
    loop_hook_remove(&peers->hook);
    loop_timer_cancel(peers->loop, &peers->tick);
    peers_search_stop(peers);
    peers_move_end(peers);
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        for (int c = 0; c < PEERS_CHANNEL_COUNT; c++) {
            loop_timer_cancel(peers->loop, &peers->peers[i].links[c].redial);
        }
    }
    /* Connections leave the list later, when they are closed (loop.h, invariant 3). */
    LIST_FOREACH (link, &peers->conns) {
        peers_conn_drop(CONTAINER_OF(link, struct peers_conn, link_all), "this node is stopping");
    }
    tcp_listener_close(&peers->listener, on_listener_closed);
}

void peers_free(struct peers *peers)
{
    CHECK(peers == NULL || peers->close_reported);
    if (peers != NULL) {
        peers_teller_free(peers->teller);
        tls_context_free(peers->tls);
    }
    mem_free(peers);
}

bool peers_send(struct peers *peers, raft_node_id to, enum peers_channel channel, uint8_t kind,
                struct bytes body)
{
    CHECK(channel < PEERS_CHANNEL_COUNT && kind != PEERS_FRAME_HELLO);
    struct peers_peer *peer = peers_find(peers, to);
    if (peer == NULL) {
        return false;
    }
    struct peers_conn *conn = peer->links[channel].conn;
    bool queued = conn != NULL && conn->state == PEERS_OPEN && peers_conn_queue(conn, kind, body);
    if (!queued) {
        peer->status.dropped_frames++;
    }
    return queued;
}

void peers_reset(struct peers *peers, raft_node_id node)
{
    struct peers_peer *peer = peers_find(peers, node);
    if (peer != NULL && peer->links[PEERS_LOG].conn != NULL) {
        peers_conn_drop(peer->links[PEERS_LOG].conn, "the connection was reset by this node");
    }
}

uint32_t peers_list(const struct peers *peers, raft_node_id *ids)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        if (peers->peers[i].id != 0) {
            ids[count++] = peers->peers[i].id;
        }
    }
    return count;
}

enum err peers_status_get(const struct peers *peers, raft_node_id node,
                          struct peers_status *ret_status)
{
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        const struct peers_peer *peer = &peers->peers[i];
        if (peer->id == node && node != 0) {
            *ret_status = peer->status;
            ret_status->connected = peer->up;
            ret_status->trusted = peer->trusted;
            ret_status->storage_id = peer->up ? peer->hello.storage_id : 0;
            ret_status->level = peer->hello.level;
            ret_status->lowest_level = peer->hello.lowest_level;
            ret_status->addr = peer->addr;
            return ERR_OK;
        }
    }
    return ERR_NOT_FOUND;
}
