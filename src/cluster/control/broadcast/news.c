/* What one edge says, and what it has heard.
 *
 * Place: control/news; see news.h. */
#include "broadcast/news.h"

#include "broadcast/news_priv.h"
#include "mem/mem.h"

#include <string.h>

enum {
    FACT_OVERHEAD = 1 + 2 + 1 /* topic, lengths of key and value */
};

struct fact {
    struct map_node by_key;
    clk_ns put;
    uint8_t topic;
    uint8_t value_len;
    uint8_t value[NEWS_VALUE_MAX];
    size_t key_len;
    uint8_t key[];
};

/* --- saying --- */

/* On the duties' thread, for any edge. */
struct saying {
    struct node_edge *hub;
    uint32_t edge;
    struct buf facts;
};

static void said(void *self)
{
    struct saying *saying = self;
    struct news *news = node_news(saying->hub);
    if (news != NULL) {
        news_hub_take(news->hub, saying->edge, buf_bytes(&saying->facts));
    }
    buf_done(&saying->facts);
    mem_free(saying);
}

static void tell_hub(struct loop_timer *timer)
{
    struct news *news = CONTAINER_OF(timer, struct news, timer);
    struct saying *saying = mem_alloc(sizeof(*saying));
    saying->hub = node_duties(node_edge_node(news->edge));
    saying->edge = node_edge_number(news->edge);
    buf_init(&saying->facts, NEWS_BYTES_MAX);
    struct writer w = writer_of(&saying->facts);
    MAP_FOREACH (node, &news->facts) {
        const struct fact *fact = CONTAINER_OF_CONST(node, struct fact, by_key);
        write_u8(&w, fact->topic);
        write_blob(&w, bytes_of(fact->key, fact->key_len));
        write_blob(&w, bytes_of(fact->value, fact->value_len));
    }
    CHECK(w.err == ERR_OK); /* news->bytes is bounded */
    news->told = loop_now(node_edge_loop(news->edge));
    enum err err = node_edge_post(saying->hub, said, saying);
    CHECK(err == ERR_OK);
}

static void tell_soon(struct news *news)
{
    if (!loop_timer_is_set(&news->timer)) {
        loop_timer_set(node_edge_loop(news->edge), &news->timer, news->told + NEWS_PAUSE, tell_hub);
    }
}

struct fact_key {
    uint8_t topic;
    struct bytes key;
};

static bool fact_eq(const struct map_node *node, const void *key)
{
    const struct fact *fact = CONTAINER_OF_CONST(node, struct fact, by_key);
    const struct fact_key *wanted = key;
    return fact->topic == wanted->topic &&
           bytes_eq(bytes_of(fact->key, fact->key_len), wanted->key);
}

static struct fact *find_fact(const struct news *news, enum news_topic topic, struct bytes key)
{
    const struct fact_key wanted = {(uint8_t)topic, key};
    struct map_node *node =
        map_find(&news->facts, hash_bytes(news->seed, key) + topic, fact_eq, &wanted);
    return node != NULL ? CONTAINER_OF(node, struct fact, by_key) : NULL;
}

static size_t size_of(size_t key_len, size_t value_len)
{
    return FACT_OVERHEAD + key_len + value_len;
}

static void drop_fact(struct news *news, struct fact *fact)
{
    news->bytes -= size_of(fact->key_len, fact->value_len);
    map_remove(&news->facts, &fact->by_key);
    mem_free(fact);
}

enum err news_put(struct node_edge *edge, enum news_topic topic, struct bytes key,
                  struct bytes value)
{
    struct news *news = node_news(edge);
    CHECK(key.len <= NEWS_KEY_MAX && value.len <= NEWS_VALUE_MAX);
    if (news == NULL) {
        return ERR_OK;
    }
    struct fact *fact = find_fact(news, topic, key);
    size_t before = fact != NULL ? size_of(fact->key_len, fact->value_len) : 0;
    size_t bytes = news->bytes - before + size_of(key.len, value.len);
    const bool is_diagnostic =
        topic == NEWS_ALERTS || topic == NEWS_ANOMALIES || topic == BROADCAST_EVICTED;
    const size_t own_max = NEWS_OWN_MAX - (is_diagnostic ? NEWS_OWN_RESERVED : 0);
    if (bytes > (news->hub != NULL ? own_max : NEWS_BYTES_MAX - NEWS_OWN_MAX)) {
        news_drop(edge, topic, key);
        return ERR_FULL;
    }
    news->bytes = bytes;
    if (fact == NULL) {
        fact = mem_alloc(sizeof(*fact) + key.len + 1);
        fact->topic = (uint8_t)topic;
        fact->key_len = key.len;
        if (key.len > 0) {
            memcpy(fact->key, key.data, key.len);
        }
        map_insert(&news->facts, &fact->by_key, hash_bytes(news->seed, key) + topic);
    }
    fact->put = loop_now(node_edge_loop(edge));
    fact->value_len = (uint8_t)value.len;
    if (value.len > 0) {
        memcpy(fact->value, value.data, value.len);
    }
    tell_soon(news);
    return ERR_OK;
}

void news_drop(struct node_edge *edge, enum news_topic topic, struct bytes key)
{
    struct news *news = node_news(edge);
    struct fact *fact = news != NULL ? find_fact(news, topic, key) : NULL;
    if (fact != NULL) {
        drop_fact(news, fact);
        tell_soon(news);
    }
}

/* --- hearing --- */

static void tell_listeners(struct news *news)
{
    LIST_FOREACH_SAFE (link, after, &news->listeners) {
        struct news_listener *listener = CONTAINER_OF(link, struct news_listener, link);
        listener->changed(listener);
    }
}

/* Forgets those who were silent for too long. */
static void on_silence(struct loop_timer *timer)
{
    struct news *news = CONTAINER_OF(timer, struct news, silence);
    struct loop *loop = node_edge_loop(news->edge);
    clk_ns now = loop_now(loop);
    clk_ns first = CLK_NEVER;
    bool forgot = false;
    for (uint32_t i = 0; i <= NODE_ID_MAX; i++) {
        struct news_heard *heard = news->heard[i];
        if (heard != NULL && now - heard->at >= NEWS_SILENCE) {
            mem_free(heard);
            news->heard[i] = NULL;
            forgot = true;
        } else if (heard != NULL && heard->at < first) {
            first = heard->at;
        }
    }
    if (first != CLK_NEVER) {
        loop_timer_set(loop, timer, first + NEWS_SILENCE, on_silence);
    }
    if (forgot) {
        tell_listeners(news);
    }
}

void news_hear(struct news *news, uint32_t node, struct bytes frame)
{
    struct loop *loop = node_edge_loop(news->edge);
    struct news_heard *heard = mem_alloc(sizeof(*heard) + frame.len);
    heard->at = loop_now(loop);
    heard->len = frame.len;
    memcpy(heard->frame, frame.data, frame.len);
    mem_free(news->heard[node]);
    news->heard[node] = heard;
    if (!loop_timer_is_set(&news->silence)) {
        loop_timer_set(loop, &news->silence, heard->at + NEWS_SILENCE, on_silence);
    }
    tell_listeners(news);
}

static void visit_own(const struct news *news, const struct news_look *look)
{
    MAP_FOREACH (node, &news->facts) {
        const struct fact *fact = CONTAINER_OF_CONST(node, struct fact, by_key);
        if (fact->topic == look->topic) {
            const struct news_fact seen = {.node = look->node,
                                           .edge = look->skipped,
                                           .key = bytes_of(fact->key, fact->key_len),
                                           .value = bytes_of(fact->value, fact->value_len),
                                           .age = loop_now(node_edge_loop(news->edge)) - fact->put};
            look->visit(look->context, &seen);
        }
    }
}

static void visit_facts(struct node_edge *edge, bool as_told, enum news_topic topic,
                        news_visit_fn *visit, void *context)
{
    const struct news *news = node_news(edge);
    if (news == NULL) {
        return;
    }
    uint32_t self = node_config(node_edge_node(edge))->id;
    for (uint32_t i = 0; i <= NODE_ID_MAX; i++) {
        const struct news_heard *heard = news->heard[i];
        const bool is_own = i == self && !as_told;
        struct news_look look = {.topic = topic,
                                 .skipped = is_own ? node_edge_number(edge) : UINT32_MAX,
                                 .visit = visit,
                                 .context = context,
                                 .node = i};
        if (is_own && news->hub == NULL) { /* the duties hear of themselves as others do */
            visit_own(news, &look);
        }
        if (heard != NULL) {
            look.age = loop_now(node_edge_loop(edge)) - heard->at;
            enum err err = news_frame_read(bytes_of(heard->frame, heard->len), &look);
            CHECK(err == ERR_OK); /* the hub has looked through it */
        }
    }
}

void news_each(struct node_edge *edge, enum news_topic topic, news_visit_fn *visit, void *context)
{
    visit_facts(edge, false, topic, visit, context);
}

void news_each_told(struct node_edge *edge, enum news_topic topic, news_visit_fn *visit,
                    void *context)
{
    visit_facts(edge, true, topic, visit, context);
}

/* --- life --- */

void news_listen(struct node_edge *edge, struct news_listener *listener)
{
    struct news *news = node_news(edge);
    CHECK(list_is_idle(&listener->link));
    list_init(&listener->link);
    if (news != NULL) {
        list_push_back(&news->listeners, &listener->link);
    }
}

void news_unlisten(struct node_edge *edge, struct news_listener *listener)
{
    (void)edge;
    list_remove(&listener->link);
}

void news_open(struct node_edge *edge)
{
    struct news *news = mem_alloc(sizeof(*news));
    struct rnd *rnd = loop_rnd(node_edge_loop(edge));
    news->edge = edge;
    news->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    list_init(&news->listeners);
    if (edge == node_duties(node_edge_node(edge))) {
        news->hub = news_hub_new(edge);
    }
    node_news_set(edge, news);
}

void news_close(struct node_edge *edge)
{
    struct news *news = node_news(edge);
    if (news == NULL) {
        return;
    }
    CHECK(list_empty(&news->listeners));
    node_news_set(edge, NULL);
    news_hub_free(news->hub);
    loop_timer_cancel(node_edge_loop(edge), &news->timer);
    loop_timer_cancel(node_edge_loop(edge), &news->silence);
    struct map_node *node;
    while ((node = map_next(&news->facts, NULL)) != NULL) {
        drop_fact(news, CONTAINER_OF(node, struct fact, by_key));
    }
    map_done(&news->facts);
    for (uint32_t i = 0; i <= NODE_ID_MAX; i++) {
        mem_free(news->heard[i]);
    }
    mem_free(news);
}
