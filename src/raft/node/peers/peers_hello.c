/* Hellos: who is on the other side, and whether the two belong together.
 *
 * Place: node/peers. The byte table is in peers.h. The one who was dialled answers a hello with its
 * own, or with a refusal; the one who dialled judges that answer in the same way. */
#include "peers/peers_priv.h"

#include "check/check.h"
#include "level/level.h"
#include "log/log.h"

#include <stdio.h>
#include <string.h>

enum {
    HELLO_MAGIC = 0x50544c46, /* "FLTP" */
    HELLO_VERSION = 1,
    HELLO_BYTES = 74,
    HELLO_BYTES_RELAYED = 78,
    HELLO_BYTES_LEVEL = 72, /* before there were lanes */
    HELLO_BYTES_FIRST = 64, /* of programs of the first level */
    HELLO_FRESH = 1,
    HELLO_DIALS_LOWER = 2,
};

/* Rejects the connection of a node with a higher id, when this node's own takes precedence. */
/* Sent to peers, which compare it: the wording must not change. */
#define LOWER_DIALS "of two nodes the one with the lower id dials"

struct hello {
    uint8_t channel;
    raft_node_id to;
    bool dials_lower; /* it also dials BULK and lanes when its id is the higher one */
    uint8_t lanes;    /* that it wants */
    uint8_t number;   /* of this one */
    raft_node_id via; /* the relay; 0 if the connection is direct */
    struct engine_hello engine;
};

void peers_hello_send(struct peers_conn *conn, raft_node_id to, enum peers_channel channel)
{
    struct peers *peers = conn->peers;
    struct engine_hello mine = {0};
    peers->env.hello(peers->env.self, to, &mine);
    CHECK(mine.node == peers->self);
    uint8_t body[HELLO_BYTES_RELAYED];
    put_u32(body, HELLO_MAGIC);
    put_u16(body + 4, HELLO_VERSION);
    body[6] = (uint8_t)channel;
    body[7] = HELLO_DIALS_LOWER | (mine.fresh ? HELLO_FRESH : 0);
    put_u32(body + 8, to);
    put_u32(body + 12, mine.node);
    put_u64(body + 16, mine.cluster_id);
    put_u64(body + 24, mine.storage_id);
    put_u64(body + 32, mine.boot_count);
    put_u64(body + 40, mine.durable_seq);
    put_u64(body + 48, mine.start_seq);
    put_u64(body + 56, mine.boot_id);
    put_u32(body + 64, mine.level);
    put_u32(body + 68, mine.lowest_level);
    body[72] = (uint8_t)peers->lanes;
    body[73] = conn->number;
    put_u32(body + 74, conn->via);
    size_t len = conn->via != 0 ? HELLO_BYTES_RELAYED : HELLO_BYTES;
    bool queued = peers_conn_queue(conn, PEERS_FRAME_HELLO, bytes_of(body, len));
    CHECK(queued); /* the first frame of a connection */
}

/* ERR_BAD_INPUT: not a hello. ERR_MISMATCH: of another version of the protocol. */
static enum err hello_decode(struct bytes body, struct hello *ret_hello, struct err_note *note)
{
    if (body.len < 6 || get_u32(body.data) != HELLO_MAGIC) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the received data is not the hello of a Flotilla node");
    }
    unsigned version = get_u16(body.data + 4);
    if (version != HELLO_VERSION) {
        return err_note_set(
            note, ERR_MISMATCH,
            "the peer uses version %u of the peer protocol, but this node uses version %u", version,
            (unsigned)HELLO_VERSION);
    }
    const uint8_t *p = body.data;
    bool tells_level = body.len >= HELLO_BYTES_LEVEL;
    bool tells_lanes = body.len >= HELLO_BYTES;
    bool is_lane = body.len > 6 && p[6] == PEERS_LANE;
    if (body.len < HELLO_BYTES_FIRST || p[6] > PEERS_LANE ||
        (tells_lanes && (p[72] > PEERS_LANES_MAX || p[73] >= PEERS_LANES_MAX)) ||
        (is_lane && !tells_lanes)) {
        return err_note_set(note, ERR_BAD_INPUT, "the hello is malformed");
    }
    *ret_hello = (struct hello){
        .channel = p[6],
        .to = get_u32(p + 8),
        .dials_lower = (p[7] & HELLO_DIALS_LOWER) != 0,
        .lanes = tells_lanes ? p[72] : 0,
        .number = tells_lanes ? p[73] : 0,
        .via = body.len >= HELLO_BYTES_RELAYED ? get_u32(p + 74) : 0,
        .engine = {.node = get_u32(p + 12),
                   .cluster_id = get_u64(p + 16),
                   .storage_id = get_u64(p + 24),
                   .boot_count = get_u64(p + 32),
                   .durable_seq = get_u64(p + 40),
                   .start_seq = get_u64(p + 48),
                   .boot_id = get_u64(p + 56),
                   .fresh = (p[7] & HELLO_FRESH) != 0,
                   .level = tells_level ? get_u32(p + 64) : LEVEL_FIRST,
                   .lowest_level = tells_level ? get_u32(p + 68) : LEVEL_FIRST},
    };
    return ERR_OK;
}

/* Is this the node that the address stands for, and the channel that was asked for? */
static enum err judge_dialled(struct peers_conn *conn, const struct hello *hello,
                              struct err_note *note)
{
    const struct peers_link *link = conn->link;
    if (hello->engine.node != link->peer->id) {
        return err_note_set(note, ERR_MISMATCH, "node %u responds at the address of node %u",
                            hello->engine.node, link->peer->id);
    }
    if (hello->to != conn->peers->self || hello->channel != (uint8_t)link->channel ||
        hello->number != conn->number) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the peer's hello is not a response to this node's hello");
    }
    return ERR_OK;
}

/* When both nodes dial at once, both must keep the same connection: the one of the lower id. */
static bool own_dial_wins(const struct peers_peer *peer, const struct hello *hello)
{
    const struct peers_conn *own = peer->links[PEERS_LOG].conn;
    if (hello->channel != PEERS_LOG || own == NULL || !own->dialled) {
        return false;
    }
    if (own->state != PEERS_OPEN) {
        return own->state == PEERS_GREETING && !peer->mute;
    }
    return hello->engine.boot_id == peer->hello.boot_id &&
           loop_now(peer->peers->loop) - own->heard_at < CLK_MS(PEERS_FRESH_MS);
}

/* A probe is routine and is not logged. A node of another cluster does not report its id. */
static void answer_probe(struct peers_conn *conn, const struct hello *hello)
{
    struct peers *peers = conn->peers;
    struct engine_hello mine = {0};
    char reason[ERR_NOTE_MAX] = "this node belongs to another cluster";
    peers->env.hello(peers->env.self, 0, &mine);
    if (mine.cluster_id == 0 || hello->engine.cluster_id == 0 ||
        mine.cluster_id == hello->engine.cluster_id) {
        (void)snprintf(reason, sizeof(reason), PEERS_THIS_IS "%u, not node 0", peers->self);
    }
    peers_conn_refuse(conn, reason);
}

static enum err judge_accepted(struct peers_conn *conn, const struct hello *hello,
                               struct err_note *note)
{
    struct peers *peers = conn->peers;
    raft_node_id from = hello->engine.node;
    if (from == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "node ID 0 is invalid");
    }
    if (from == peers->self) {
        return err_note_set(note, ERR_MISMATCH, "duplicate node ID %u: this node has the same ID",
                            from);
    }
    if (hello->to != peers->self) {
        return err_note_set(note, ERR_MISMATCH, PEERS_THIS_IS "%u, not node %u", peers->self,
                            hello->to);
    }
    const struct peers_peer *peer = peers_find(peers, from);
    if (peer == NULL) {
        return err_note_set(note, ERR_DENIED,
                            "node %u is not a member of the cluster of node %u: it was removed, or "
                            "has not joined yet (flotilla server --join)",
                            from, peers->self);
    }
    if (from > peers->self && (!hello->dials_lower || own_dial_wins(peer, hello))) {
        return err_note_set(note, ERR_DENIED, LOWER_DIALS);
    }
    return ERR_OK;
}

/* A second LOG connection of a peer: the process has lost the first one without our knowing, or it
 * is another process: its machine crashed, or there are two nodes with the same id, or two of the
 * same data, copied. While the first one is heard of, another process is refused. */
static enum err judge_rival(struct peers_conn *conn, struct peers_peer *peer,
                            const struct engine_hello *hello, struct err_note *note)
{
    struct peers_conn *old = peer->links[PEERS_LOG].conn;
    if (old == NULL || old->state != PEERS_OPEN) {
        return ERR_OK; /* at most this node's own dial, which this connection replaces */
    }
    clk_ns now = loop_now(conn->peers->loop);
    bool fresh = now - old->heard_at < CLK_MS(PEERS_FRESH_MS);
    if (fresh && hello->storage_id != peer->hello.storage_id) {
        return err_note_set(note, ERR_EXISTS,
                            "another node %u, with another data directory, is connected", peer->id);
    }
    if (fresh && hello->boot_id != peer->hello.boot_id) {
        return err_note_set(
            note, ERR_EXISTS,
            "another process of node %u is connected: was its data directory copied?", peer->id);
    }
    peers_conn_drop(old, "replaced by a newer connection from the same peer");
    return ERR_OK;
}

/* The LOG connection decides whether the peer is up, BULK follows it. */
static enum err judge_peer(struct peers_conn *conn, struct peers_peer *peer,
                           const struct hello *hello, bool *ret_trusted, struct err_note *note)
{
    const struct peers_env *env = &conn->peers->env;
    if (hello->channel == PEERS_LOG) {
        enum err err = conn->dialled ? ERR_OK : judge_rival(conn, peer, &hello->engine, note);
        if (conn->closing) {
            return ERR_CANCELED; /* by env->down of the old one */
        }
        return err == ERR_OK ? env->up(env->self, &hello->engine, ret_trusted, note) : err;
    }
    if (hello->channel == PEERS_LANE && conn->peers->lanes == 0) {
        return err_note_set(note, ERR_UNSUPPORTED,
                            "this node does not accept I/O thread connections");
    }
    /* Not its cluster: it may have joined one since the other connection was made. */
    const struct engine_hello *log = &peer->hello;
    if (!peer->up || conn->dialled != peer->dialled ||
        hello->engine.storage_id != log->storage_id ||
        hello->engine.boot_count != log->boot_count || hello->engine.boot_id != log->boot_id) {
        return err_note_set(note, ERR_CONFLICT, "the same node has no Raft log connection");
    }
    return ERR_OK;
}

static void opened(struct peers_conn *conn, struct peers_link *link, const struct hello *hello,
                   bool trusted, const struct err_note *note)
{
    struct peers_peer *peer = link->peer;
    struct peers *peers = conn->peers;
    loop_timer_cancel(peers->loop, &conn->timer);
    if (conn->link == NULL) {
        peers->stranger_count--;
    }
    conn->link = link;
    link->refusals = 0;
    conn->state = PEERS_OPEN;
    conn->opened_at = loop_now(peers->loop);
    link->conn = conn;
    if (!conn->dialled) {
        conn->via = hello->via <= RAFT_NODE_ID_MAX ? hello->via : 0;
        peers_hello_send(conn, peer->id, link->channel);
    }
    peer->status.refused[0] = '\0';
    if (link->channel == PEERS_LANE) {
        peers_lane_give(conn, &hello->engine);
    }
    if (link->channel != PEERS_LOG) {
        return;
    }
    loop_timer_cancel(peers->loop, &link->redial);
    peer->dialled = conn->dialled;
    peer->verified = conn->dialled && conn->via == 0;
    peer->addr = peer->verified ? conn->addr : peer->addr;
    peer->mute = false;
    peer->up = true;
    peer->trusted = trusted;
    peer->hello = hello->engine;
    peer->lane_count = hello->lanes;
    log_event(LOG_PEER_UP, "node=%u addr=%s trusted=%s note=%s", peer->id, conn->from,
              trusted ? "yes" : "no", note->text);
    peers_detour_opened(peer, conn->via);
    if (conn->dialled) {
        peers_dial_soon(&peer->links[PEERS_BULK], 0);
        peers_lanes_begin(peer);
    }
}

static void refuse(struct peers_conn *conn, raft_node_id from, const char *reason)
{
    struct peers_peer *peer = from != 0 ? peers_find(conn->peers, from) : NULL;
    if (strcmp(reason, LOWER_DIALS) == 0) {
        peers_conn_refuse(conn, reason); /* the answer to a question, and no news */
        return;
    }
    if (peer != NULL) {
        peers_note_refusal(peer, reason);
    } else {
        peers_log_stranger(conn->peers, conn->from, reason);
    }
    peers_conn_refuse(conn, reason);
}

void peers_hello_receive(struct peers_conn *conn, struct bytes body)
{
    struct peers *peers = conn->peers;
    struct hello hello = {0};
    struct err_note note = {0};
    enum err err = hello_decode(body, &hello, &note);
    if (err == ERR_BAD_INPUT) {
        peers_conn_drop(conn, note.text);
        return;
    }
    if (err == ERR_OK && !conn->dialled && hello.to == 0) {
        answer_probe(conn, &hello);
        return;
    }
    if (err == ERR_OK) {
        err = conn->dialled ? judge_dialled(conn, &hello, &note)
                            : judge_accepted(conn, &hello, &note);
    }
    struct peers_peer *peer = conn->dialled ? conn->link->peer : NULL;
    if (err == ERR_OK && peer == NULL) {
        peer = peers_find(peers, hello.engine.node);
    }
    bool trusted = true;
    if (err == ERR_OK) {
        CHECK(peer != NULL);
        err = judge_peer(conn, peer, &hello, &trusted, &note);
    }
    if (conn->closing) {
        if (err == ERR_OK && hello.channel == PEERS_LOG) {
            peers->env.down(peers->env.self, peer->id); /* env->up has closed it */
        }
        return;
    }
    if (err != ERR_OK) {
        refuse(conn, peer != NULL ? peer->id : 0, note.text[0] != '\0' ? note.text : err_text(err));
        return;
    }
    bool is_lane = hello.channel == PEERS_LANE;
    struct peers_link *link = is_lane ? &peer->lanes[hello.number] : &peer->links[hello.channel];
    conn->number = hello.number;
    if (link->conn != NULL && link->conn != conn) {
        peers_conn_drop(link->conn, "replaced by a newer connection from the same peer");
    }
    opened(conn, link, &hello, trusted, &note);
}

void peers_quote(struct bytes body, char *dest)
{
    char reason[ERR_NOTE_MAX - 16];
    size_t len = body.len < sizeof(reason) - 1 ? body.len : sizeof(reason) - 1;
    for (size_t i = 0; i < len; i++) {
        reason[i] = body.data[i] >= ' ' && body.data[i] < 0x7f ? (char)body.data[i] : '?';
    }
    reason[len] = '\0';
    (void)snprintf(dest, ERR_NOTE_MAX, "peer reports: %s", reason);
}

void peers_refused(struct peers_conn *conn, struct bytes body)
{
    char text[ERR_NOTE_MAX];
    peers_quote(body, text);
    CHECK(conn->link != NULL);
    conn->link->refusals++;
    struct peers_peer *peer = conn->link->peer;
    if (!bytes_eq_str(body, LOWER_DIALS)) {
        peers_note_refusal(peer, text);
    } else if (conn->link->refusals > 2 && peer->status.refused[0] == '\0') {
        /* It was asked before, and has not come since. */
        peers_note_refusal(peer, "the peer cannot reach this node: it has another address for this "
                                 "ID (--peers), or the network is partitioned");
    }
    peers_search_rejected(conn, body);
    peers_conn_drop(conn, text);
}
