/* Broadcasts small facts (key-value pairs by topic) from every edge thread of every node to all
 * others. Only the latest value counts, and nothing is persisted.
 *
 * Use it for short-lived data that must be available without a quorum, such as circuit breaker
 * states and rate counters. Data that must be correct belongs in the Raft log.
 *
 *   edge --all its facts--> controller thread --one frame--> controller thread of each peer
 *                                  |                                    |
 *                                  +--> this node's edges               +--> that peer's edges
 *
 * A frame contains all current facts of its node and replaces the previous frame. Nothing is ever
 * retransmitted, merged or explicitly deleted, so a lost frame only causes a delay. A frame is sent
 * when something has changed, at most every 100 ms, and also every second while the node has any
 * facts. A node's facts are discarded after 3 s without a frame from it.
 *
 * Call all functions on the thread of the edge that is passed to them. */
#ifndef BROADCAST_NEWS_H
#define BROADCAST_NEWS_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "list/list.h"

#include <stdint.h>

struct node_edge;

enum news_topic {
    NEWS_BREAKERS = 1, /* circuit breaker states, sent by the gateway */
    NEWS_RATES = 2,
    /* The node is low on space. Sent by the member controller. No key; the value is an enum
     * node_lack (u8) that says which space. */
    NEWS_ROOM = 3,
    /* The node has no disk space for queue messages. Sent by the member controller. No key and no
     * value. */
    NEWS_CROWDED = 4,
    /* The node is leaving the cluster. Sent by the log store's controller. No key. Value: index of
     * the member table on which this report is based (u64) | bytes of log entries that the node
     * must still hand over before it is removed (u64). */
    NEWS_LEAVING = 5,
    /* A stream's limit recently rejected a publish. Sent by JetStream. The key is the stream, and
     * the value is the error description. */
    BROADCAST_STREAM_FULL = 6,
    /* The progress of log deletion. Sent by the log store's controller while deletions exist. No
     * key; the value is the result of logstore_purged_until (u64). */
    BROADCAST_PURGED = 7,
    /* A sender's oldest telemetry was deleted for lack of disk space. Sent by the log store's
     * controller; see logstore_controller_evictions.h. */
    BROADCAST_EVICTED = 15,
    /* Telemetry was lost with a corrupt file; see logstore_controller_evictions.h. */
    BROADCAST_LOST_LOGS = 16,
    BROADCAST_LOST_METRICS = 17,
    /* An alerting rule is firing. Sent by the nodes that evaluate it. The key is the rule's name,
     * and there is no value. */
    NEWS_ALERTS = 20,
    /* A service has a high error rate or latency. Sent by the gateway; see anomaly.h. */
    NEWS_ANOMALIES = 21,
    /* An address or the host name of the node's machine, as the key. Sent while a configuration
     * release is open; see config_release.h. */
    BROADCAST_MACHINE_ADDRESS = 22
};

enum {
    /* Fits a service name with an address. Nodes that do not support feature level 4 discard a
     * frame that has a key above 255 bytes. */
    NEWS_KEY_MAX = 1088,
    NEWS_VALUE_MAX = 64,
    NEWS_BYTES_MAX = 32 * 1024 /* approximate size limit for all facts of one edge thread */
};

/* Sets up broadcasting on an edge. Open the edges one at a time, the controller thread's first.
 * They may be closed in any order, after the frontends are closed. */
void news_open(struct node_edge *edge);
/* Ends broadcasting on an edge. Does nothing if news_open was not called for the edge. */
void news_close(struct node_edge *edge);

/* Starts broadcasting `value` under `key`, replacing the previous value. Returns ERR_FULL if
 * NEWS_BYTES_MAX would be exceeded; the previous value is then dropped too. Nothing is broadcast if
 * news_open was not called. */
ERR_CHECKED enum err news_put(struct node_edge *edge, enum news_topic topic, struct bytes key,
                              struct bytes value);
/* Stops broadcasting this key. */
void news_drop(struct node_edge *edge, enum news_topic topic, struct bytes key);

struct news_fact {
    uint32_t node;
    uint32_t edge;
    struct bytes key; /* borrowed during the call */
    struct bytes value;
    /* time since news_put, not counting time in transit; unknown for a controller thread's facts */
    clk_ns age;
};

typedef void news_visit_fn(void *context, const struct news_fact *fact);

/* Calls `visit` for every fact of a topic, including this edge's own. The facts of one node are
 * visited consecutively. */
void news_each(struct node_edge *edge, enum news_topic topic, news_visit_fn *visit, void *context);
/* Like news_each, but gives the view that all edges of this node share: this edge's own facts
 * appear as last broadcast, so slightly delayed. */
void news_each_told(struct node_edge *edge, enum news_topic topic, news_visit_fn *visit,
                    void *context);

struct news_listener {
    /* Called when the facts of other edges or nodes have changed, on any topic, or when a silent
     * node's facts have expired. */
    void (*changed)(struct news_listener *listener);
    struct list link;
};

void news_listen(struct node_edge *edge, struct news_listener *listener);
void news_unlisten(struct node_edge *edge, struct news_listener *listener);

#endif
