/* Internal state of broadcasting: the facts that each edge thread sends and has received, and the
 * hub on the controller thread that combines the facts of the whole node. */
#ifndef BROADCAST_NEWS_PRIV_H
#define BROADCAST_NEWS_PRIV_H

#include "broadcast/news.h"
#include "broadcast/news_frame.h"
#include "loop/loop.h"
#include "map/map.h"
#include "node/node_ext.h"

enum {
    NEWS_FRAMES_MAX = 100, /* frames accepted from one node per second */
    NEWS_FRAME_MAX = 1 + NODE_EDGES_MAX * (NEWS_BYTES_MAX + 16),
    /* bytes for the controller thread's facts, which are sent with those of the first edge */
    NEWS_OWN_MAX = 4096,
    /* the part of NEWS_OWN_MAX that alerts and anomalies leave for facts that controllers act on */
    NEWS_OWN_RESERVED = 64
};

#define NEWS_PAUSE   CLK_MS(100) /* minimum interval between frames */
#define NEWS_REFRESH CLK_S(1)
#define NEWS_SILENCE CLK_S(3)

/* The last frame received from a node. */
struct news_heard {
    clk_ns at;
    size_t len;
    uint8_t frame[];
};

/* Collects the facts of this node's edge threads and broadcasts them. Runs on the controller
 * thread. */
struct news_hub {
    struct news_flood {
        clk_ns since;
        uint32_t frames;
    } floods[NODE_ID_MAX + 1]; /* rate limit for incoming frames, indexed by node ID */

    struct node_edge *edge;
    struct buf facts[NODE_EDGES_MAX]; /* the latest facts of each edge thread that serves clients */
    clk_ns said[NODE_EDGES_MAX];
    struct buf own; /* the controller thread's facts */
    struct node_frame_handler frames;
    struct loop_timer timer;
    clk_ns sent;
    bool empty; /* the last frame had no facts */
    struct buf frame;
};

/* One edge thread's broadcast state: its own facts, and the last frame of each node. */
struct news {
    struct node_edge *edge;
    struct hash_seed seed;
    struct map facts; /* the facts that this edge broadcasts */
    size_t bytes;     /* upper bound of the size of `facts` in a frame */
    clk_ns told;
    struct loop_timer timer;                   /* sends this edge's facts to the hub */
    struct loop_timer silence;                 /* expires the facts of silent nodes */
    struct news_heard *heard[NODE_ID_MAX + 1]; /* last frame by node ID, including this node */
    struct list listeners;
    struct news_hub *hub; /* NULL except on the controller thread */
};

/* Encodes the hub's current facts into `hub->frame`. */
void news_frame_write(struct news_hub *hub, clk_ns now);

struct news_hub *news_hub_new(struct node_edge *edge);
/* Accepts NULL. */
void news_hub_free(struct news_hub *hub);
/* Replaces the facts that the hub holds for one of this node's edge threads. */
void news_hub_take(struct news_hub *hub, uint32_t edge, struct bytes facts);
/* Sends a copy of a node's frame to every edge thread of this node. */
void news_deliver(struct node_edge *hub, uint32_t node, struct bytes frame);
/* Stores `frame` as the latest frame from `node`. Call on the edge's thread. */
void news_hear(struct news *news, uint32_t node, struct bytes frame);

#endif
