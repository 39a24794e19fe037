/* Watches the tables that each topic depends on, and wakes the requests that wait for a change. */
#include "change_notify/change_notify.h"

#include "broadcast/news.h"
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <stdatomic.h>

/* How long an edge keeps watching a topic after the last request. It exceeds the usual wait time,
 * so that a client that moves between edge threads finds each still watching. */
#define FOLLOW_FOR CLK_S(120)

struct topic_watch {
    struct node_watch watch;
    struct topics *topics;
    topic_set topic;
};

/* One edge thread's change notification: the watched topics, and the requests that wait. */
struct topics {
    struct node_edge *edge;
    const struct change_notify_table *table;
    struct loop *loop;
    topic_set followed;
    topic_set touched; /* topics that changed in this event loop iteration */

    struct {
        clk_ns changed;
        clk_ns asked;
        uint32_t waits;
    } of[TOPIC_COUNT];

    struct list waits;
    uint32_t wait_count;
    struct node_listener events;
    struct news_listener news;
    uint64_t digest; /* the last result of table->digest */
    struct loop_call note;
    struct loop_timer tidy;
    struct topic_watch watches[]; /* one for each source */
};

/* The number of edge threads that watch each topic. While it is 0, change_notify_tell wakes no
 * edge. */
static _Atomic uint32_t topic_followers[TOPIC_COUNT];

/* ---- waits ----------------------------------------------------------------------------------- */

static void count_wait(struct topics *t, const struct change_notify_wait *wait, int by)
{
    t->wait_count += (uint32_t)by;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        t->of[i].waits += (wait->wanted & TOPIC_BIT(i)) != 0 ? (uint32_t)by : 0;
    }
}

enum err change_notify_wait(struct node_edge *edge, struct change_notify_wait *wait)
{
    struct topics *t = node_topics(edge);
    CHECK((wait->wanted & ~t->followed) == 0);
    if (t->wait_count == CHANGE_NOTIFY_WAITS_MAX) {
        return ERR_FULL;
    }
    count_wait(t, wait, 1);
    list_push_back(&t->waits, &wait->link);
    return ERR_OK;
}

void change_notify_cancel(struct node_edge *edge, struct change_notify_wait *wait)
{
    count_wait(node_topics(edge), wait, -1);
    list_remove(&wait->link);
}

/* ---- changes --------------------------------------------------------------------------------- */

static void note_touched(struct loop_call *call)
{
    struct topics *t = CONTAINER_OF(call, struct topics, note);
    const clk_ns now = loop_clock();
    topic_set awaited = 0;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->touched & TOPIC_BIT(i)) != 0) {
            t->of[i].changed = now;
            awaited |= t->of[i].waits > 0 ? TOPIC_BIT(i) : 0;
        }
    }
    t->touched = 0;
    if (awaited == 0) {
        return;
    }
    /* a separate list, since a response may start the connection's next request */
    struct list woken;
    list_init(&woken);
    LIST_FOREACH_SAFE (link, after, &t->waits) {
        if ((CONTAINER_OF(link, struct change_notify_wait, link)->wanted & awaited) != 0) {
            list_move_back(&woken, link);
        }
    }
    while (!list_empty(&woken)) {
        struct change_notify_wait *wait = CONTAINER_OF(woken.next, struct change_notify_wait, link);
        change_notify_cancel(t->edge, wait);
        wait->changed(wait);
    }
}

static void touch_topics(struct topics *t, topic_set topics)
{
    if ((topics & t->followed & ~t->touched) != 0) {
        t->touched |= topics;
        loop_defer(t->loop, &t->note, note_touched);
    }
}

static void on_topic_row(struct node_watch *watch, const struct apply_change *change)
{
    const struct topic_watch *mine = CONTAINER_OF(watch, struct topic_watch, watch);
    (void)change;
    touch_topics(mine->topics, mine->topic);
}

static void on_topics_event(struct node_listener *listener, enum node_event event)
{
    struct topics *t = CONTAINER_OF(listener, struct topics, events);
    touch_topics(t, event == NODE_EVENT_LEADER ? TOPIC_BIT(TOPIC_CLUSTER) : t->followed);
}

static void on_topics_news(struct news_listener *listener)
{
    struct topics *t = CONTAINER_OF(listener, struct topics, news);
    if ((t->followed & TOPIC_BIT(t->table->digest_topic)) != 0) {
        const uint64_t before = t->digest;
        t->digest = t->table->digest(t->edge);
        touch_topics(t, t->digest != before ? TOPIC_BIT(t->table->digest_topic) : 0);
    }
}

struct topic_telling {
    struct node_edge *edge;
    enum topic topic;
};

static void on_topic_told(void *self)
{
    struct topic_telling *telling = self;
    struct topics *t = node_topics(telling->edge);
    if (t != NULL) {
        touch_topics(t, TOPIC_BIT(telling->topic));
    }
    mem_free(telling);
}

void change_notify_tell(struct node *node, enum topic topic)
{
    if (atomic_load(&topic_followers[topic]) == 0) {
        return;
    }
    for (uint32_t i = 0; i < node_edge_count(node); i++) {
        struct topic_telling *telling = mem_alloc(sizeof(*telling));
        *telling = (struct topic_telling){node_edge_at(node, i), topic};
        NODE_EDGE_MUST_POST(telling->edge, on_topic_told, telling);
    }
}

/* ---- watching topics ------------------------------------------------------------------------- */

static void leave_topic(struct topics *t, enum topic topic)
{
    for (size_t i = 0; i < t->table->source_count; i++) {
        if (t->table->sources[i].topic == topic) {
            node_watch_remove(t->edge, &t->watches[i].watch);
        }
    }
    t->followed &= ~TOPIC_BIT(topic);
    (void)atomic_fetch_sub(&topic_followers[topic], 1);
}

static enum err follow_topic(struct topics *t, enum topic topic)
{
    enum err err = ERR_OK;
    t->followed |= TOPIC_BIT(topic);
    (void)atomic_fetch_add(&topic_followers[topic], 1);
    for (size_t i = 0; i < t->table->source_count && err == ERR_OK; i++) {
        const struct topic_source *source = &t->table->sources[i];
        if (source->topic == topic) {
            t->watches[i] = (struct topic_watch){
                {.changed = on_topic_row, .group = source->group}, t, TOPIC_BIT(topic)};
            err = node_watch_add(t->edge, &t->watches[i].watch, source->table,
                                 bytes_of_str(source->prefix != NULL ? source->prefix : ""), true);
        }
    }
    if (err != ERR_OK) {
        leave_topic(t, topic);
        return err;
    }
    t->digest = topic == t->table->digest_topic ? t->table->digest(t->edge) : t->digest;
    t->of[topic].changed = loop_clock();
    return ERR_OK;
}

static void leave_idle_topics(struct loop_timer *timer)
{
    struct topics *t = CONTAINER_OF(timer, struct topics, tidy);
    const clk_ns now = loop_now(t->loop);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->followed & TOPIC_BIT(i)) != 0 && t->of[i].waits == 0 &&
            now - t->of[i].asked >= FOLLOW_FOR) {
            leave_topic(t, (enum topic)i);
        }
    }
    if (t->followed != 0) {
        loop_timer_set(t->loop, timer, now + FOLLOW_FOR / 4, leave_idle_topics);
    }
}

enum err change_notify_take(struct node_edge *edge, topic_set wanted,
                            struct change_notify_cursor *cursor, topic_set *ret_changed)
{
    struct topics *t = node_topics(edge);
    loop_timer_ensure(t->loop, &t->tidy, FOLLOW_FOR, leave_idle_topics);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((wanted & ~t->followed & TOPIC_BIT(i)) != 0) {
            TRY(follow_topic(t, (enum topic)i));
        }
        t->of[i].asked = (wanted & TOPIC_BIT(i)) != 0 ? loop_now(t->loop) : t->of[i].asked;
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

void change_notify_open(struct node_edge *edge, const struct change_notify_table *table)
{
    struct topics *t = mem_alloc(sizeof(*t) + table->source_count * sizeof(t->watches[0]));
    t->table = table;
    t->edge = edge;
    t->loop = node_edge_loop(edge);
    t->events.event = on_topics_event;
    t->news.changed = on_topics_news;
    list_init(&t->waits);
    node_listen(edge, &t->events);
    news_listen(edge, &t->news);
    node_topics_set(edge, t);
}

void change_notify_close(struct node_edge *edge)
{
    struct topics *t = node_topics(edge);
    CHECK(t->wait_count == 0);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((t->followed & TOPIC_BIT(i)) != 0) {
            leave_topic(t, (enum topic)i);
        }
    }
    node_topics_set(edge, NULL);
    news_unlisten(edge, &t->news);
    node_unlisten(edge, &t->events);
    loop_call_cancel(&t->note);
    loop_timer_cancel(t->loop, &t->tidy);
    mem_free(t);
}
