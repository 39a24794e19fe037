/* Declarations shared by the files of the ZooKeeper session controller. */
#ifndef SESSIONS_SESSIONS_PRIV_H
#define SESSIONS_SESSIONS_PRIV_H

#include "node/node_ext.h"
#include "sessions/sessions_keep.h"

/* Deletes empty container znodes and znodes with an expired TTL, one at a time. */
struct sessions_reap {
    struct node_edge *edge;
    struct buf paths; /* the paths to delete, encoded as blobs */
    size_t at;        /* offset of the next path in `paths` */
    struct buf from;  /* path at which the next scan resumes; empty if the last scan was complete */
    struct buf command;
    struct node_proposal proposal;
    bool busy;
    clk_ns next;
};

void sessions_reap_open(struct sessions_reap *reap, struct node_edge *edge);
void sessions_reap_close(struct sessions_reap *reap);
/* Finds and deletes znodes that are due for removal. Call periodically on the leader. */
void sessions_reap_tick(struct sessions_reap *reap);

/* Maintains the znode /zookeeper/config, which lists the members' addresses for ZooKeeper
 * clients. */
struct sessions_config {
    struct node_edge *edge;
    struct node_proposal proposal;
    bool busy;
};

/* Updates /zookeeper/config if it is out of date. Call periodically on the leader. */
void sessions_config_tick(struct sessions_config *config);
void sessions_config_close(struct sessions_config *config);

/* Raises the cluster's zxids once, so that clients that have seen zxids of an earlier cluster can
 * connect. */
struct sessions_zxid_raiser {
    struct node_edge *edge;
    struct node_proposal proposal;
    bool busy;
    bool done;
};

/* Proposes raising the zxids unless that has been done. Call periodically on the leader. */
void sessions_zxid_tick(struct sessions_zxid_raiser *zxid);
void sessions_zxid_close(struct sessions_zxid_raiser *zxid);

/* The nodes that the leader considers unreachable, as a bitmap by node ID. */
struct sessions_view {
    bool leads;
    uint8_t away[(NODE_ID_MAX + 1) / 8];
};

/* The session controller of one node. It runs on the controller thread. */
struct sessions {
    struct node *node;
    struct node_edge *edge;
    struct loop *loop;
    struct loop_timer timer;
    struct node_watch watch;
    struct node_listener listener;
    struct sessions_keep keep;
    struct sessions_reap reap;
    struct sessions_config config;
    struct sessions_zxid_raiser zxid;
    struct sessions_view view;
    bool stale; /* session rows have changed or have not been read yet */
    struct sessions_held *held;
    void (*on_stopped)(void *self);
    void *on_stopped_self;
};

#endif
