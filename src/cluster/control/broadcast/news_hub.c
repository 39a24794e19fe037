/* The hub: what a node's edges say becomes one frame, for the peers and for the edges themselves.
 *
 * Place: control/news, a duty. */
#include "broadcast/news_priv.h"
#include "lanes/lanes.h"
#include "mem/mem.h"
#include "peers/peers.h"

struct delivery {
    struct node_edge *to;
    uint32_t node;
    size_t len;
    uint8_t frame[];
};

static void delivered(void *self)
{
    struct delivery *delivery = self;
    struct news *news = node_news(delivery->to);
    if (news != NULL) {
        news_hear(news, delivery->node, bytes_of(delivery->frame, delivery->len));
    }
    mem_free(delivery);
}

void news_deliver(struct node_edge *hub, uint32_t node, struct bytes frame)
{
    struct node *own = node_edge_node(hub);
    for (uint32_t i = 0; i <= node_edge_count(own); i++) { /* the duties listen, too */
        struct delivery *delivery = mem_alloc(sizeof(*delivery) + frame.len);
        delivery->to = node_edge_at(own, i);
        delivery->node = node;
        delivery->len = frame.len;
        memcpy(delivery->frame, frame.data, frame.len);
        if (lanes_call(node_lanes(hub), i, delivered, delivery) != ERR_OK) {
            mem_free(delivery); /* it is far behind; there will be newer ones */
        }
    }
}

/* --- saying --- */

static void tell_peers(const struct news_hub *hub)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(hub->edge, status);
    enum err err = ERR_OK; /* ERR_FULL: the next one will make it good */
    for (uint32_t i = 0; i < status->peer_count && err == ERR_OK; i++) {
        if (status->peers[i].connected) {
            err = node_frame_send(hub->edge, status->peers[i].id, PEERS_FRAME_NEWS,
                                  buf_bytes(&hub->frame));
        }
    }
    mem_free(status);
}

static void on_timer(struct loop_timer *timer)
{
    struct news_hub *hub = CONTAINER_OF(timer, struct news_hub, timer);
    struct loop *loop = node_edge_loop(hub->edge);
    bool was_empty = hub->empty;
    hub->sent = loop_now(loop);
    news_frame_write(hub, hub->sent);
    if (hub->empty && was_empty) {
        return; /* all know */
    }
    tell_peers(hub);
    news_deliver(hub->edge, node_config(node_edge_node(hub->edge))->id, buf_bytes(&hub->frame));
    loop_timer_set(loop, &hub->timer, hub->sent + NEWS_REFRESH, on_timer);
}

void news_hub_take(struct news_hub *hub, uint32_t edge, struct bytes facts)
{
    struct loop *loop = node_edge_loop(hub->edge);
    bool own = edge == node_edge_number(hub->edge);
    struct buf *to = own ? &hub->own : &hub->facts[edge];
    buf_clear(to);
    enum err err = buf_append(to, facts);
    CHECK(err == ERR_OK);
    if (!own) {
        hub->said[edge] = loop_now(loop);
    }
    loop_timer_set(loop, &hub->timer, hub->sent + NEWS_PAUSE, on_timer);
}

/* --- hearing --- */

/* Each frame costs every edge something. A node has ten to say in a second. */
static bool is_too_much(struct news_hub *hub, raft_node_id from)
{
    struct news_flood *flood = &hub->floods[from];
    clk_ns now = loop_now(node_edge_loop(hub->edge));
    if (now - flood->since >= CLK_S(1)) {
        *flood = (struct news_flood){.since = now};
    }
    return ++flood->frames > NEWS_FRAMES_MAX;
}

static void on_frame(struct node_frame_handler *handler, raft_node_id from, struct bytes body)
{
    struct news_hub *hub = CONTAINER_OF(handler, struct news_hub, frames);
    const struct news_look look = {.visit = NULL};
    if (from <= NODE_ID_MAX && !is_too_much(hub, from) && news_frame_read(body, &look) == ERR_OK) {
        news_deliver(hub->edge, from, body);
    }
}

struct news_hub *news_hub_new(struct node_edge *edge)
{
    struct news_hub *hub = mem_alloc(sizeof(*hub));
    hub->edge = edge;
    hub->empty = true;
    for (uint32_t i = 0; i < NODE_EDGES_MAX; i++) {
        buf_init(&hub->facts[i], NEWS_BYTES_MAX);
    }
    buf_init(&hub->own, NEWS_OWN_MAX);
    buf_init(&hub->frame, NEWS_FRAME_MAX);
    hub->frames.frame = on_frame;
    node_frame_handler_set(node_edge_node(edge), PEERS_FRAME_NEWS, &hub->frames);
    return hub;
}

void news_hub_free(struct news_hub *hub)
{
    if (hub == NULL) {
        return;
    }
    node_frame_handler_set(node_edge_node(hub->edge), PEERS_FRAME_NEWS, NULL);
    loop_timer_cancel(node_edge_loop(hub->edge), &hub->timer);
    for (uint32_t i = 0; i < NODE_EDGES_MAX; i++) {
        buf_done(&hub->facts[i]);
    }
    buf_done(&hub->own);
    buf_done(&hub->frame);
    mem_free(hub);
}
