/* Hands lane connections from the core thread, which establishes them, to the edge threads, and
 * reports closed lanes back (peers.h, lanes.h). Also routes frames over the lanes. */
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_priv.h"

#include <assert.h>
#include <string.h>

static_assert((int)EDGES_MAX <= (int)LANES_EDGES_MAX && (int)EDGES_MAX <= (int)PEERS_LANES_MAX,
              "each edge has a lane");

/* ---- on the core thread ---------------------------------------------------------------------- */

void node_lane_made(struct node *node, const struct peers_lane *lane)
{
    struct edge_msg *msg = node_core_edge_msg_new(EDGE_LANE, sizeof(*lane) + lane->first.len);
    memcpy(msg->body, lane, sizeof(*lane));
    bytes_copy(msg->body + sizeof(*lane), lane->first);
    node_core_to_edge(node, lane->number % node->edge_count, msg);
}

void node_lanes_down(struct node *node, raft_node_id peer)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct edge_msg *msg = node_core_edge_msg_new(EDGE_LANES_DOWN, 0);
        msg->from = peer;
        node_core_to_edge(node, i, msg);
    }
}

/* ---- on an edge thread ----------------------------------------------------------------------- */

static struct peers_lane decode_lane_message(const struct edge_msg *msg)
{
    struct peers_lane lane;
    CHECK(msg->kind == EDGE_LANE);
    memcpy(&lane, msg->body, sizeof(lane));
    lane.first = bytes_of(msg->body + sizeof(lane), msg->body_len - sizeof(lane));
    return lane;
}

void node_lanes_on_msg(struct node_edge *edge, const struct edge_msg *msg)
{
    if (msg->kind == EDGE_LANES_DOWN) {
        lanes_drop(edge->lanes, msg->from);
    } else {
        struct peers_lane lane = decode_lane_message(msg);
        lanes_take(edge->lanes, &lane);
    }
}

void node_lanes_refuse(const struct edge_msg *msg)
{
    if (msg->kind == EDGE_LANE) {
        struct peers_lane lane = decode_lane_message(msg);
        peers_lane_free(&lane);
    }
}

bool node_lane_lost(void *self, raft_node_id peer, uint64_t ticket)
{
    struct node_edge *edge = self;
    struct core_msg *msg = node_core_msg_new(CORE_LANE_LOST, 0);
    msg->to = peer;
    msg->tag = ticket;
    if (node_edge_to_core(edge, msg) != ERR_OK) {
        mem_free(msg);
        return false;
    }
    return true;
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* The frame kind that each lane message kind carries; 0 if it carries no frames. */
static const uint8_t FRAMES[LANES_KINDS] = {[LANES_BROADCAST] = PEERS_FRAME_NEWS,
                                            [LANES_LEASE] = PEERS_FRAME_LEASE,
                                            [LANES_REQUEST] = PEERS_FRAME_ASK,
                                            [LANES_RESPONSE] = PEERS_FRAME_ANSWER,
                                            [LANES_PROPOSE] = PEERS_FRAME_PROPOSE};

/* Returns the destination edge of a frame. A response goes to the edge that sent the request, and
 * all other frames go to the controller thread. */
static uint32_t destination_io_thread(uint8_t kind, struct bytes body)
{
    uint64_t edge = kind == PEERS_FRAME_ANSWER ? get_u64(body.data) >> TAG_EDGE_SHIFT : 0;
    return edge == 0 ? LANES_CONTROLLER_THREAD : (uint32_t)edge - 1;
}

enum err node_frame_send_by_lane(struct node_edge *edge, raft_node_id to, uint8_t kind,
                                 struct bytes body)
{
    for (uint32_t lane = LANES_INTERNAL + 1; lane < LANES_KINDS; lane++) {
        if (FRAMES[lane] == kind) {
            const struct lanes_node_thread_address at = {to, destination_io_thread(kind, body)};
            return lanes_send(edge->lanes, at, (enum lanes_message_kind)lane, body);
        }
    }
    return ERR_CLOSED;
}

static enum err send_frame_via_core_thread(struct node_edge *edge, raft_node_id to, uint8_t kind,
                                           struct bytes body)
{
    struct core_msg *msg = node_core_msg_new(CORE_FRAME, body.len);
    msg->to = to;
    msg->frame_kind = kind;
    msg->body_len = (uint32_t)body.len;
    bytes_copy(msg->bytes, body);
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        mem_free(msg);
    }
    return err;
}

enum err node_frame_send(struct node_edge *edge, raft_node_id to, uint8_t kind, struct bytes body)
{
    enum err err = node_frame_send_by_lane(edge, to, kind, body);
    if (err == ERR_CLOSED) {
        return send_frame_via_core_thread(edge, to, kind, body);
    }
    return err;
}

void node_frame_handler_set(struct node *node, uint8_t kind, struct node_frame_handler *handler)
{
    CHECK(kind < PEERS_FRAME_KINDS);
    atomic_store(&node->frame_handlers[kind], handler);
}

void node_frame_told(struct node *node, raft_node_id from, uint8_t kind, struct bytes body)
{
    struct node_frame_handler *handler =
        kind < PEERS_FRAME_KINDS ? atomic_load(&node->frame_handlers[kind]) : NULL;
    if (handler != NULL) {
        handler->frame(handler, from, body);
    } else if (kind == PEERS_FRAME_ASK) {
        node_remote_reply_busy(node_duties(node), from, body);
    }
}

static void on_lane_frame(struct lanes_handler *handler, struct lanes_node_thread_address from,
                          struct bytes body)
{
    struct node_frame_lane_handler *lane =
        CONTAINER_OF(handler, struct node_frame_lane_handler, handler);
    if (lane->frame != PEERS_FRAME_ANSWER) {
        node_frame_told(lane->edge->node, from.node, lane->frame, body);
    } else if (body.len >= sizeof(uint64_t)) {
        node_ask_told(lane->edge, from.node, get_u64(body.data), ERR_OK,
                      bytes_from(body, sizeof(uint64_t)));
    }
}

static void on_lane_lost(struct lanes_handler *handler, raft_node_id peer)
{
    node_ask_lost(CONTAINER_OF(handler, struct node_frame_lane_handler, handler)->edge, peer);
}

void node_frames_init(struct node_edge *edge)
{
    bool controller_thread = edge == node_duties(edge->node);
    for (uint32_t i = LANES_INTERNAL + 1; i < LANES_KINDS; i++) {
        struct node_frame_lane_handler *lane = &edge->frame_lanes[i];
        bool answers = FRAMES[i] == PEERS_FRAME_ANSWER;
        *lane = (struct node_frame_lane_handler){
            .handler = {.message = on_lane_frame, .lost = answers ? on_lane_lost : NULL},
            .edge = edge,
            .frame = FRAMES[i]};
        /* Every edge handles responses; all other frames are handled only on the controller
         * thread. */
        if (FRAMES[i] != 0 && (controller_thread || answers)) {
            lanes_set_handler(edge->lanes, (enum lanes_message_kind)i, &lane->handler);
        }
    }
}
