/* Implements the controller that pings other nodes to maintain this node's network coordinate, and
 * the lookups of distances. */
#include "coordinate_controller/coordinate_controller.h"

#include "catalog/catalog_coordinates.h"
#include "clk/clk_now.h"
#include "controller/controller.h"
#include "external_node/external_node.h"
#include "lanes/lanes.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#define PING_EVERY       CLK_S(1)
#define PING_EVERY_FIRST CLK_MS(200)
/* A longer round trip indicates a paused process, not network latency. */
#define RTT_MAX CLK_S(10)

enum {
    PING,
    PONG,
    FIRST_ROUNDS = 50,
    /* Samples kept per node. The shortest is used, because a busy thread adds delay unrelated to
     * the network. */
    RTT_SAMPLES = 3,
    WRITTEN_HOLDS_MS = 30000
};

/* This node's coordinate and its measurements, owned by the controller thread. */
struct coordinate_controller {
    struct controller controller;
    struct loop_timer timer;
    struct lanes_handler handler;
    struct coordinate_estimator own;
    struct node_status status;
    uint32_t rounds;
    uint32_t last_pinged; /* position, among the peers, of the node that was pinged last */
    /* recent round-trip times per node, newest first; 0 if there is no sample */
    uint32_t rtts_us[NODE_ID_MAX + 1][RTT_SAMPLES];
};

/* ---- measuring ------------------------------------------------------------------------------- */

static void send_ping_or_pong(struct coordinate_controller *c, raft_node_id to, uint8_t what,
                              clk_ns sent_at)
{
    struct buf body;
    buf_init(&body, 1 + sizeof(sent_at) + COORDINATE_BYTES);
    struct writer w = writer_of(&body);
    write_u8(&w, what);
    write_u64(&w, sent_at);
    coordinate_write(&w, &c->own.now);
    enum err err = lanes_send(node_lanes(c->controller.edge),
                              (struct lanes_node_thread_address){to, LANES_CONTROLLER_THREAD},
                              LANES_PING, buf_bytes(&body));
    (void)err; /* A failed send only loses one sample. */
    buf_done(&body);
}

static void record_rtt_sample(struct coordinate_controller *c, raft_node_id from,
                              const struct coordinate *other, clk_ns trip)
{
    uint32_t *trips = c->rtts_us[from];
    memmove(trips + 1, trips, (RTT_SAMPLES - 1) * sizeof(*trips));
    trips[0] = 1 + (uint32_t)(trip / CLK_US(1));
    uint32_t least_us = trips[0];
    for (size_t i = 1; i < RTT_SAMPLES && trips[i] > 0; i++) {
        least_us = trips[i] < least_us ? trips[i] : least_us;
    }
    coordinate_add_rtt_sample(&c->own, other, least_us / 1e6, loop_rnd(c->controller.loop));
    catalog_coordinate_set(node_catalog(c->controller.node), node_config(c->controller.node)->id,
                           &c->own.now);
}

static void on_ping_or_pong_message(struct lanes_handler *handler,
                                    struct lanes_node_thread_address from, struct bytes body)
{
    struct coordinate_controller *c = CONTAINER_OF(handler, struct coordinate_controller, handler);
    struct reader r = reader_of(body);
    struct coordinate other;
    uint8_t what = read_u8(&r);
    clk_ns sent_at = read_u64(&r);
    clk_ns trip = loop_clock() - sent_at;
    if (!coordinate_read(&r, &other) || from.node > NODE_ID_MAX) {
        return;
    }
    catalog_coordinate_set(node_catalog(c->controller.node), from.node, &other);
    if (what == PING) {
        send_ping_or_pong(c, from.node, PONG, sent_at);
    } else if (trip < RTT_MAX) {
        record_rtt_sample(c, from.node, &other, trip);
    }
}

static void on_ping_round(struct loop_timer *timer)
{
    struct coordinate_controller *c = CONTAINER_OF(timer, struct coordinate_controller, timer);
    struct loop *loop = c->controller.loop;
    node_status_get(c->controller.edge, &c->status);
    for (uint32_t i = 0; i < c->status.peer_count; i++) {
        c->last_pinged = (c->last_pinged + 1) % c->status.peer_count;
        const struct node_peer_status *peer = &c->status.peers[c->last_pinged];
        if (peer->connected && peer->id != c->status.self) {
            send_ping_or_pong(c, peer->id, PING, loop_clock());
            c->rounds += c->rounds < FIRST_ROUNDS ? 1 : 0;
            break;
        }
    }
    bool is_early = c->rounds < FIRST_ROUNDS && c->status.peer_count > 0;
    loop_timer_after(loop, timer, is_early ? PING_EVERY_FIRST : PING_EVERY, on_ping_round);
}

static void open_coordinate_controller(struct controller *controller)
{
    struct coordinate_controller *c =
        CONTAINER_OF(controller, struct coordinate_controller, controller);
    lanes_set_handler(node_lanes(controller->edge), LANES_PING, &c->handler);
    on_ping_round(&c->timer);
}

static void close_coordinate_controller(struct controller *controller)
{
    loop_timer_cancel(controller->loop,
                      &CONTAINER_OF(controller, struct coordinate_controller, controller)->timer);
    lanes_set_handler(node_lanes(controller->edge), LANES_PING, NULL);
    controller_end(controller);
}

enum err coordinate_controller_start(struct node *node,
                                     struct coordinate_controller **ret_coordinates)
{
    static const struct controller_kind kind = {.open = open_coordinate_controller,
                                                .close = close_coordinate_controller};
    struct coordinate_controller *c = mem_alloc(sizeof(*c));
    c->handler.message = on_ping_or_pong_message;
    c->own.now = COORDINATE_ORIGIN;
    catalog_coordinate_set(node_catalog(node), node_config(node)->id, &c->own.now);
    enum err err = controller_start(&c->controller, node, &kind);
    *ret_coordinates = err == ERR_OK ? c : NULL;
    return err;
}

void coordinate_controller_stop(struct coordinate_controller *coordinates,
                                void (*on_stopped)(void *self), void *self)
{
    controller_stop(&coordinates->controller, on_stopped, self);
}

/* ---- distances ------------------------------------------------------------------------------- */

struct stored_coordinate_lookup {
    uint32_t node;
    struct coordinate at;
    clk_ms when_ms;
};

static enum err read_stored_coordinate(void *context, struct table_txn *txn)
{
    struct stored_coordinate_lookup *written = context;
    return coordinate_get(txn, written->node, &written->at, &written->when_ms);
}

bool coordinate_controller_get(struct node_edge *edge, uint32_t node,
                               struct coordinate *ret_coordinate)
{
    struct stored_coordinate_lookup written = {.node = node};
    if (node_peek(edge, 0, read_stored_coordinate, &written) == ERR_OK &&
        (registry_is_outside(node) || clk_meta_ms() < written.when_ms + WRITTEN_HOLDS_MS)) {
        *ret_coordinate = written.at;
        return true;
    }
    return catalog_coordinate_get(node_catalog(node_edge_node(edge)), node, ret_coordinate);
}

struct member_ip_search {
    struct bytes ip;
    uint32_t node;
};

/* Visitor that stops the iteration with ERR_EXISTS at the member that has the wanted IP address. */
static enum err match_member_ip(void *context, const struct member *member)
{
    struct member_ip_search *wanted = context;
    wanted->node = bytes_eq(member_host(member), wanted->ip) ? member->node : 0;
    return wanted->node == 0 ? ERR_OK : ERR_EXISTS;
}

struct rtt_sort_reference_node coordinate_controller_find_origin(struct node_edge *edge,
                                                                 struct table_txn *catalog,
                                                                 struct bytes name, struct bytes ip)
{
    struct rtt_sort_reference_node origin = {.edge = edge};
    struct member_ip_search wanted = {.ip = ip};
    struct member member;
    if (bytes_eq_str(name, "_agent")) {
        origin.node = node_config(node_edge_node(edge))->id;
    } else if (bytes_eq_str(name, "_ip")) {
        /* Search only cluster members, since there may be a million external nodes. */
        bool found = ip.len > 0 && member_each(catalog, match_member_ip, &wanted) == ERR_EXISTS;
        origin.node = found ? wanted.node : 0;
    } else if (name.len > 0 && external_node_any_find(catalog, name, &member) == ERR_OK) {
        origin.node = member.node;
    }
    origin.has_coordinate =
        origin.node != 0 && coordinate_controller_get(edge, origin.node, &origin.at);
    return origin;
}

uint32_t coordinate_controller_rtt_rank(const struct rtt_sort_reference_node *origin, uint32_t node)
{
    struct coordinate there;
    if (node == origin->node) {
        return 0;
    }
    if (!origin->has_coordinate || !coordinate_controller_get(origin->edge, node, &there)) {
        return UINT32_MAX;
    }
    double us = coordinate_distance_s(&origin->at, &there) * 1e6;
    return us < 1 ? 1 : us < UINT32_MAX - 1 ? (uint32_t)us : UINT32_MAX - 1;
}
