/* Relays a connection between two nodes that cannot reach each other.
 *
 *   dialling node                  relay                        destination
 *   RELAY (request) -------------> connects ------------------> accepts
 *   discards its TLS session <---- RELAY (empty)
 *   TLS handshake, hello, ... <--> copies bytes unchanged <---> TLS handshake, hello, ...
 *
 * Body of the request: id of the dialling node u32 | its boot id u64 | id of the destination u32.
 *
 * Invariants:
 *   1. The two ends authenticate each other as on a direct connection. With a secret, the relay
 *      copies only encrypted bytes.
 *   2. A node relays only between two peers to which it is directly connected, and dials only the
 *      address that it has for the destination. A path therefore has at most one relay.
 *   3. Reading from one side pauses while BUFFER_BYTES are waiting for the other side. */
#include "peers/peers_priv.h"

enum {
    REQUEST_BYTES = 16,
    BUFFER_BYTES = 128 * 1024
};

/* The ends close a silent connection earlier. This timeout applies if both have vanished. */
#define IDLE_TIMEOUT CLK_S(60)

/* ---- on the dialling node -------------------------------------------------------------------- */

void peers_relay_request(struct peers_conn *conn)
{
    struct peers *peers = conn->peers;
    struct engine_hello mine = {0};
    uint8_t body[REQUEST_BYTES];
    peers->env.hello(peers->env.self, conn->via, &mine);
    put_u32(body, peers->self);
    put_u64(body + 4, mine.boot_id);
    put_u32(body + 12, conn->link->peer->id);
    conn->awaits_relay = true;
    (void)peers_conn_queue(conn, PEERS_FRAME_RELAY, bytes_of(body, sizeof(body)));
    peers_conn_flush(conn);
}

static void discard_tls(struct peers_conn *conn)
{
    tls_free(conn->tls);
    conn->tls = NULL;
}

static void send_hello_through_relay(struct loop_timer *timer)
{
    struct peers_conn *conn = CONTAINER_OF(timer, struct peers_conn, timer);
    conn->awaits_relay = false;
    discard_tls(conn);
    peers_conn_start(conn);
    if (!conn->closing) {
        peers_hello_send(conn, conn->link->peer->id, conn->link->channel);
        peers_conn_flush(conn);
    }
}

void peers_relay_response(struct peers_conn *conn, uint8_t kind)
{
    if (kind != PEERS_FRAME_RELAY) {
        peers_conn_drop(conn, "the relay rejected the connection");
        return;
    }
    /* The TLS session is still in use while it delivers this frame. */
    loop_timer_after(conn->peers->loop, &conn->timer, 0, send_hello_through_relay);
}

/* ---- on the relay ---------------------------------------------------------------------------- */

void peers_relay_accept(struct peers_conn *conn, struct bytes body)
{
    struct peers *peers = conn->peers;
    struct reader r = reader_of(body);
    const raft_node_id from = read_u32(&r);
    const uint64_t boot_id = read_u64(&r);
    const raft_node_id to = read_u32(&r);
    const bool is_valid = reader_ok(&r) && from != 0 && to != 0 && from != to;
    const struct peers_peer *source = is_valid ? peers_find(peers, from) : NULL;
    const struct peers_peer *destination = is_valid ? peers_find(peers, to) : NULL;
    if (source == NULL || destination == NULL || !peers_is_direct(source) ||
        source->hello.boot_id != boot_id || !peers_is_direct(destination) ||
        peers->relay_count == PEERS_RELAYS_MAX) {
        peers_conn_refuse(conn, "this node cannot relay the connection");
        return;
    }
    struct peers_conn *onward = peers_conn_new(peers);
    peers->stranger_count++;
    peers->relay_count++;
    conn->state = PEERS_RELAY_PENDING;
    conn->partner = onward;
    onward->partner = conn;
    peers_conn_dial(onward, &destination->addr);
}

static void on_idle_check(struct loop_timer *timer)
{
    struct peers_conn *conn = CONTAINER_OF(timer, struct peers_conn, timer);
    struct loop *loop = conn->peers->loop;
    if (loop_now(loop) - conn->heard_at >= IDLE_TIMEOUT) {
        peers_conn_drop(conn, "the relayed connection is idle");
    } else {
        loop_timer_set(loop, timer, conn->heard_at + IDLE_TIMEOUT, on_idle_check);
    }
}

static void on_relayed_bytes(struct tcp_conn *tcp, enum err err, struct bytes data)
{
    struct peers_conn *conn = CONTAINER_OF(tcp, struct peers_conn, tcp);
    struct peers_conn *partner = conn->partner;
    if (err != ERR_OK || data.len == 0) {
        peers_conn_drop(conn, "the peer closed the connection");
        return;
    }
    if (partner == NULL) {
        return;
    }
    conn->heard_at = loop_now(conn->peers->loop);
    if (buf_append(&partner->out[partner->filling], data) != ERR_OK) {
        peers_conn_drop(conn, "the relay's buffer is full");
        return;
    }
    peers_conn_flush(partner);
    if (partner->out[partner->filling].len >= BUFFER_BYTES) {
        tcp_recv_stop(tcp);
    }
}

static void start_relaying_bytes(struct peers_conn *conn)
{
    struct loop *loop = conn->peers->loop;
    conn->peers->stranger_count--;
    conn->state = PEERS_RELAYING;
    conn->heard_at = loop_now(loop);
    loop_timer_after(loop, &conn->timer, IDLE_TIMEOUT, on_idle_check);
    tcp_recv_start(&conn->tcp, on_relayed_bytes);
}

void peers_relay_connected(struct peers_conn *onward)
{
    struct peers_conn *conn = onward->partner;
    (void)peers_conn_queue(conn, PEERS_FRAME_RELAY, (struct bytes){0});
    peers_conn_flush(conn);
    if (conn->closing || conn->out[conn->filling].len > 0) {
        peers_conn_drop(conn, "the response cannot be sent");
        return;
    }
    discard_tls(conn);
    start_relaying_bytes(conn);
    start_relaying_bytes(onward);
}

void peers_relay_sent(struct peers_conn *conn)
{
    peers_conn_flush(conn);
    if (conn->partner != NULL) {
        tcp_recv_start(&conn->partner->tcp, on_relayed_bytes);
    } else if (!conn->sending) {
        peers_conn_drop(conn, "the other side has closed");
    }
}

void peers_relay_unpair(struct peers_conn *conn)
{
    struct peers_conn *partner = conn->partner;
    conn->partner = NULL;
    partner->partner = NULL;
    conn->peers->relay_count--;
    /* The last bytes may be the reason for a rejection, so they are still sent. */
    if (partner->state != PEERS_RELAYING || !partner->sending) {
        peers_conn_drop(partner, "the other side has closed");
    }
}
