/* Notifies waiting requests that something of a given kind (a topic) has changed, without saying
 * what. It is for clients that display the cluster and reload their data on a change.
 *
 * Each edge thread that serves clients has its own instance. The edges share only the clock: each
 * records when it last saw a change of a topic, and a client's cursor holds the time at which each
 * topic was last reported to that client.
 *
 *   feed, broadcasts, controllers --> the edge records the time --> waits with older cursors wake
 *
 * Invariants:
 *   1. A change is recorded only after reads can see it. So a client that reads after a report sees
 *      everything that its cursor covers. Any later change gets a later time on every edge, so it
 *      is reported whichever edge the client uses next. A change may be reported twice.
 *   2. An edge watches a topic while a request waits for it, and for two minutes after the last
 *      request for it. The edge knows nothing about earlier changes, so starting to watch counts as
 *      a change.
 *   3. A topic that is not watched adds no cost to a write. A watched topic adds one function call.
 *
 * Call all functions except change_notify_publish on the edge's thread. */
#ifndef CHANGE_NOTIFY_CHANGE_NOTIFY_H
#define CHANGE_NOTIFY_CHANGE_NOTIFY_H

#include "node/node.h"

enum change_topic {
    TOPIC_CLUSTER,
    TOPIC_SERVICES,
    TOPIC_ROUTES,
    TOPIC_BREAKERS,
    TOPIC_FLEET,
    TOPIC_QUEUES,
    TOPIC_KEYS,
    TOPIC_TREE,
    TOPIC_CHANGES,
    TOPIC_RULES,
    TOPIC_COUNT
};

typedef uint32_t topic_set;
#define TOPIC_BIT(topic) ((topic_set)1 << (topic))

enum {
    CHANGE_NOTIFY_WAITS_MAX = 1024 /* per edge thread */
};

/* When each topic was last reported to a client, by this process's clock. All zeros if nothing was
 * reported yet. */
struct change_notify_cursor {
    clk_ns reported[TOPIC_COUNT];
};

/* Rows whose changes count as a change of `topic`. */
struct change_topic_source_table {
    enum change_topic topic;
    enum table_id table;
    raft_group_id group; /* 0 for the replicated state, or CATALOG_GROUP */
    const char *prefix;  /* only keys with this prefix; NULL for all */
};

/* Describes where the topics' changes come from. */
struct change_notify_sources {
    const struct change_topic_source_table *sources;
    size_t source_count;
    /* After each broadcast, `digest_topic` has changed if `digest` returns a new value. */
    enum change_topic digest_topic;
    uint64_t (*digest)(struct node_edge *edge);
};

/* Set up and tear down change notification on an edge. Open it after news_open. Close it before
 * news_close, when no wait is left. `table` is borrowed until then. */
void change_notify_open(struct node_edge *edge, const struct change_notify_sources *table);
void change_notify_close(struct node_edge *edge);

/* Starts watching the topics in `wanted`, and returns in `*ret_changed` the topics that have
 * changed since `cursor`. Advances the cursor for the changed topics only. Returns ERR_FULL if the
 * edge has too many watches. */
ERR_CHECKED enum err change_notify_watch_and_poll(struct node_edge *edge, topic_set wanted,
                                                  struct change_notify_cursor *cursor,
                                                  topic_set *ret_changed);

struct change_notify_wait {
    topic_set wanted;
    /* Called when one of the wanted topics has changed; the wait has then ended. The callback may
     * read the state. */
    void (*changed)(struct change_notify_wait *wait);
    struct list link; /* private */
};

/* Starts waiting for a change. Call immediately after change_notify_watch_and_poll found none of
 * the wanted topics changed. Returns ERR_FULL if the edge already has CHANGE_NOTIFY_WAITS_MAX
 * waits. */
ERR_CHECKED enum err change_notify_wait(struct node_edge *edge, struct change_notify_wait *wait);
/* Cancels a wait that has not ended yet. */
void change_notify_cancel(struct node_edge *edge, struct change_notify_wait *wait);

/* Reports a change of a topic whose data a controller keeps in memory. The change must already be
 * visible to readers. May be called from any thread. */
void change_notify_publish(struct node *node, enum change_topic topic);

#endif
