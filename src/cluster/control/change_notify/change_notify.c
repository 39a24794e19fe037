/* Watches the tables that each topic depends on, and wakes the requests that wait for a change. */
#include "change_notify/change_notify.h"

#include "broadcast/news.h"
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <stdatomic.h>

/* How long an edge keeps watching a topic after the last request. It exceeds the usual wait time,
 * so that a client that moves between edge threads finds each still watching. */
#define WATCH_IDLE_TIME CLK_S(120)

struct topic_table_watch {
    struct node_watch watch;
    struct topics *topics;
    topic_set topic;
};

/* One edge thread's change notification: the watched topics, and the requests that wait. */
struct topics {
    struct node_edge *edge;
    const struct change_notify_sources *table;
    struct loop *loop;
    topic_set watched;
    topic_set changed_now; /* topics that changed in this event loop iteration */

    struct {
        clk_ns changed;
        clk_ns requested_at;
        uint32_t waits;
    } of[TOPIC_COUNT];

    struct list waits;
    uint32_t wait_count;
    struct node_listener events;
    struct news_listener broadcasts;
    uint64_t digest; /* the last result of table->digest */
    struct loop_call record_changes;
    struct loop_timer idle_timer;
    struct topic_table_watch watches[]; /* one for each source */
};

/* The number of edge threads that watch each topic. While it is 0, change_notify_publish wakes no
 * edge. */
static _Atomic uint32_t topic_watchers[TOPIC_COUNT];

/* ---- waits ----------------------------------------------------------------------------------- */

static void adjust_wait_counts(struct topics *t, const struct change_notify_wait *wait, int by)
{
    t->wait_count += (uint32_t)by;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        t->of[i].waits += (wait->wanted & TOPIC_BIT(i)) != 0 ? (uint32_t)by : 0;
    }
}

enum err change_notify_wait(struct node_edge *edge, struct change_notify_wait *wait)
{
    struct topics *t = node_topics(edge);
    CHECK((wait->wanted & ~t->watched) == 0);
    if (t->wait_count == CHANGE_NOTIFY_WAITS_MAX) {
        return ERR_FULL;
    }
    adjust_wait_counts(t, wait, 1);
    list_push_back(&t->waits, &wait->link);
    return ERR_OK;
}

void change_notify_cancel(struct node_edge *edge, struct change_notify_wait *wait)
{
    adjust_wait_counts(node_topics(edge), wait, -1);
    list_remove(&wait->link);
}

/* ---- changes --------------------------------------------------------------------------------- */

static void wake_topic_waiters(struct loop_call *call)
{
    struct topics *t = CONTAINER_OF(call, struct topics, record_changes);
    const clk_ns now = loop_clock();
    topic_set awaited = 0;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->changed_now & TOPIC_BIT(i)) != 0) {
            t->of[i].changed = now;
            awaited |= t->of[i].waits > 0 ? TOPIC_BIT(i) : 0;
        }
    }
    t->changed_now = 0;
    if (awaited == 0) {
        return;
    }
    /* a separate list, since a response may start the connection's next request */
    struct list woken;
    list_init(&woken);
    LIST_FOREACH_SAFE (link, after, &t->waits) {
        if ((CONTAINER_OF(link, struct change_notify_wait, link)->wanted & awaited) != 0) {
            list_move_to_tail(&woken, link);
        }
    }
    while (!list_empty(&woken)) {
        struct change_notify_wait *wait = CONTAINER_OF(woken.next, struct change_notify_wait, link);
        change_notify_cancel(t->edge, wait);
        wait->changed(wait);
    }
}

static void mark_topics_changed(struct topics *t, topic_set topics)
{
    if ((topics & t->watched & ~t->changed_now) != 0) {
        t->changed_now |= topics;
        loop_defer(t->loop, &t->record_changes, wake_topic_waiters);
    }
}

static void on_topic_row_changed(struct node_watch *watch, const struct apply_change *change)
{
    const struct topic_table_watch *topic_watch =
        CONTAINER_OF(watch, struct topic_table_watch, watch);
    (void)change;
    mark_topics_changed(topic_watch->topics, topic_watch->topic);
}

static void on_node_event(struct node_listener *listener, enum node_event event)
{
    struct topics *t = CONTAINER_OF(listener, struct topics, events);
    mark_topics_changed(t, event == NODE_EVENT_LEADER ? TOPIC_BIT(TOPIC_CLUSTER) : t->watched);
}

static void on_broadcast_changed(struct news_listener *listener)
{
    struct topics *t = CONTAINER_OF(listener, struct topics, broadcasts);
    if ((t->watched & TOPIC_BIT(t->table->digest_topic)) != 0) {
        const uint64_t before = t->digest;
        t->digest = t->table->digest(t->edge);
        mark_topics_changed(t, t->digest != before ? TOPIC_BIT(t->table->digest_topic) : 0);
    }
}

struct topic_notification {
    struct node_edge *edge;
    enum change_topic topic;
};

static void on_topic_notification(void *self)
{
    struct topic_notification *notification = self;
    struct topics *t = node_topics(notification->edge);
    if (t != NULL) {
        mark_topics_changed(t, TOPIC_BIT(notification->topic));
    }
    mem_free(notification);
}

void change_notify_publish(struct node *node, enum change_topic topic)
{
    if (atomic_load(&topic_watchers[topic]) == 0) {
        return;
    }
    for (uint32_t i = 0; i < node_edge_count(node); i++) {
        struct topic_notification *notification = mem_alloc(sizeof(*notification));
        *notification = (struct topic_notification){node_edge_at(node, i), topic};
        NODE_EDGE_MUST_POST(notification->edge, on_topic_notification, notification);
    }
}

/* ---- watching topics ------------------------------------------------------------------------- */

static void unwatch_topic(struct topics *t, enum change_topic topic)
{
    for (size_t i = 0; i < t->table->source_count; i++) {
        if (t->table->sources[i].topic == topic) {
            node_watch_remove(t->edge, &t->watches[i].watch);
        }
    }
    t->watched &= ~TOPIC_BIT(topic);
    (void)atomic_fetch_sub(&topic_watchers[topic], 1);
}

static enum err watch_topic(struct topics *t, enum change_topic topic)
{
    enum err err = ERR_OK;
    t->watched |= TOPIC_BIT(topic);
    (void)atomic_fetch_add(&topic_watchers[topic], 1);
    for (size_t i = 0; i < t->table->source_count && err == ERR_OK; i++) {
        const struct change_topic_source_table *source = &t->table->sources[i];
        if (source->topic == topic) {
            t->watches[i] = (struct topic_table_watch){
                {.changed = on_topic_row_changed, .group = source->group}, t, TOPIC_BIT(topic)};
            err = node_watch_add(t->edge, &t->watches[i].watch, source->table,
                                 bytes_of_str(source->prefix != NULL ? source->prefix : ""), true);
        }
    }
    if (err != ERR_OK) {
        unwatch_topic(t, topic);
        return err;
    }
    t->digest = topic == t->table->digest_topic ? t->table->digest(t->edge) : t->digest;
    t->of[topic].changed = loop_clock();
    return ERR_OK;
}

static void unwatch_idle_topics(struct loop_timer *timer)
{
    struct topics *t = CONTAINER_OF(timer, struct topics, idle_timer);
    const clk_ns now = loop_now(t->loop);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->watched & TOPIC_BIT(i)) != 0 && t->of[i].waits == 0 &&
            now - t->of[i].requested_at >= WATCH_IDLE_TIME) {
            unwatch_topic(t, (enum change_topic)i);
        }
    }
    if (t->watched != 0) {
        loop_timer_set(t->loop, timer, now + WATCH_IDLE_TIME / 4, unwatch_idle_topics);
    }
}

enum err change_notify_watch_and_poll(struct node_edge *edge, topic_set wanted,
                                      struct change_notify_cursor *cursor, topic_set *ret_changed)
{
    struct topics *t = node_topics(edge);
    loop_timer_after_if_unset(t->loop, &t->idle_timer, WATCH_IDLE_TIME, unwatch_idle_topics);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((wanted & ~t->watched & TOPIC_BIT(i)) != 0) {
            TRY(watch_topic(t, (enum change_topic)i));
        }
        t->of[i].requested_at =
            (wanted & TOPIC_BIT(i)) != 0 ? loop_now(t->loop) : t->of[i].requested_at;
    }
    const clk_ns now = loop_clock();
    *ret_changed = 0;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        /* Advance the cursor only for changed topics: another edge thread may already have recorded
         * a change that this edge has not seen yet. */
        const bool is_known = cursor->reported[i] > t->of[i].changed && cursor->reported[i] <= now;
        if ((wanted & TOPIC_BIT(i)) != 0 && !is_known) {
            *ret_changed |= TOPIC_BIT(i);
            cursor->reported[i] = now;
        }
    }
    return ERR_OK;
}

/* ---- open and close -------------------------------------------------------------------------- */

void change_notify_open(struct node_edge *edge, const struct change_notify_sources *table)
{
    struct topics *t = mem_alloc(sizeof(*t) + table->source_count * sizeof(t->watches[0]));
    t->table = table;
    t->edge = edge;
    t->loop = node_edge_loop(edge);
    t->events.event = on_node_event;
    t->broadcasts.changed = on_broadcast_changed;
    list_init(&t->waits);
    node_listen(edge, &t->events);
    news_listen(edge, &t->broadcasts);
    node_topics_set(edge, t);
}

void change_notify_close(struct node_edge *edge)
{
    struct topics *t = node_topics(edge);
    CHECK(t->wait_count == 0);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->watched & TOPIC_BIT(i)) != 0) {
            unwatch_topic(t, (enum change_topic)i);
        }
    }
    node_topics_set(edge, NULL);
    news_unlisten(edge, &t->broadcasts);
    node_unlisten(edge, &t->events);
    loop_call_cancel(&t->record_changes);
    loop_timer_cancel(t->loop, &t->idle_timer);
    mem_free(t);
}
