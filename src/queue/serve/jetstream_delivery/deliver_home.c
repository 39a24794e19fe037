/* Manages the dispatchers (in-memory consumer states) of a home edge and the events that wake them.
 *
 * A publish costs one lookup of its stream if some dispatcher waits for that stream, one subject
 * match if the waiting dispatchers have filters, and one step of each dispatcher that matches.
 * Other dispatchers are not touched. */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#define RUN_TIME CLK_MS(1) /* time budget per loop turn for all dispatchers together */

enum {
    MATCHES_AT_ONCE = 4096
};

/* ---- operations ------------------------------------------------------------------------------ */

struct address address_named(raft_group_id group, uint64_t stream, struct bytes name)
{
    struct address address = {
        .stream = stream,
        .group = group,
        .name_len = (uint8_t)(name.len < STREAM_NAME_MAX ? name.len : STREAM_NAME_MAX)};
    memcpy(address.name, name.data, address.name_len);
    return address;
}

struct address address_of(const struct outlet *outlet)
{
    struct address address =
        address_named(outlet->feed->home->home->group, outlet->feed->id, outlet_name(outlet));
    address.id = outlet->id;
    return address;
}

enum err address_write(struct js_edge *edge, const struct address *address, struct consumer_op op)
{
    op.name = bytes_of(address->name, address->name_len);
    op.id = address->id;
    return consumer_write_batch_op(js_op_begin(edge, address->group), address->stream, &op);
}

enum err address_propose(struct js_edge *edge, const struct address *address, struct consumer_op op,
                         js_done_fn *done, struct bytes note)
{
    return js_op_end(edge, address_write(edge, address, op), done, note);
}

void address_tell(struct js_edge *edge, const struct address *address, struct consumer_op op)
{
    enum err err = address_propose(edge, address, op, NULL, (struct bytes){0});
    (void)err;
}

enum err outcome_result(const struct js_outcome *outcome, struct consumer_result *ret_result)
{
    if (outcome->err != ERR_OK) {
        return outcome->err;
    }
    if (outcome->result->error == STREAM_E_NOT_FOUND) {
        *ret_result = (struct consumer_result){.verdict = CONSUMER_NOT_FOUND};
        return ERR_OK;
    }
    return outcome->result->error == 0 ? consumer_result_decode(outcome->result->more, ret_result)
                                       : ERR_CONFLICT;
}

/* ---- waking ---------------------------------------------------------------------------------- */

static void outlets_run(struct deliver *deliver);

static void outlets_run_deferred(struct loop_call *call)
{
    outlets_run(CONTAINER_OF(call, struct deliver, run));
}

static void outlets_run_timed(struct loop_timer *timer)
{
    outlets_run(CONTAINER_OF(timer, struct deliver, run_on));
}

/* Steps the woken dispatchers for up to RUN_TIME. The remaining dispatchers run in the next loop
 * turn, after the connections have been served. */
static void outlets_run(struct deliver *deliver)
{
    struct loop *loop = deliver->edge->loop;
    clk_ns until = loop_clock() + RUN_TIME;
    do {
        struct list *link = list_pop_front(&deliver->ready);
        if (link == NULL) {
            return;
        }
        outlet_step(CONTAINER_OF(link, struct outlet, ready));
    } while (loop_clock() < until);
    loop_call_cancel(&deliver->run);
    loop_timer_after(loop, &deliver->run_on, 1, outlets_run_timed);
}

void outlet_wake(struct outlet *outlet)
{
    struct deliver *deliver = outlet_deliver(outlet);
    if (!list_linked(&outlet->ready)) {
        list_push_back(&deliver->ready, &outlet->ready);
    }
    if (!loop_timer_is_set(&deliver->run_on)) {
        loop_defer(deliver->edge->loop, &deliver->run, outlets_run_deferred);
    }
}

static void outlet_on_time(struct loop_timer *timer)
{
    outlet_wake(CONTAINER_OF(timer, struct outlet, timer));
}

void outlet_wake_at(struct outlet *outlet, clk_ns at)
{
    if (at != CLK_NEVER && (!loop_timer_is_set(&outlet->timer) || at < outlet->timer.node.key)) {
        loop_timer_set(outlet_edge(outlet)->loop, &outlet->timer, at, outlet_on_time);
    }
}

/* A dispatcher can be on only one wait list. If it is moved off another list, a timer makes it
 * retry later what it was waiting for there. */
void outlet_wait_in(struct outlet *outlet, struct list *waiting)
{
    if (list_linked(&outlet->waits) && outlet->waits_in != waiting) {
        outlet_wake_at(outlet, loop_now(outlet_edge(outlet)->loop) + DELIVER_RETRY);
        list_remove(&outlet->waits);
    }
    if (!list_linked(&outlet->waits)) {
        list_push_back(waiting, &outlet->waits);
        outlet->waits_in = waiting;
    }
}

void outlets_wake(struct list *waiting)
{
    for (struct list *link = NULL; (link = list_pop_front(waiting)) != NULL;) {
        outlet_wake(CONTAINER_OF(link, struct outlet, waits));
    }
}

/* ---- fences ---------------------------------------------------------------------------------- */

/* Handles a failed read. Resets the inactivity time of the waiting dispatchers, so that no consumer
 * is deleted as inactive while the cluster is unavailable. */
static void fence_fail(struct fence *fence)
{
    clk_ns now = loop_now(fence->deliver->edge->loop);
    for (struct list *link = NULL; (link = list_pop_front(&fence->waiting)) != NULL;) {
        struct outlet *outlet = CONTAINER_OF(link, struct outlet, waits);
        outlet->active_at = now;
        outlet_wake_at(outlet, now + DELIVER_RETRY);
    }
}

static void fence_on_read(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct fence *fence = CONTAINER_OF(reading, struct fence, reading);
    (void)snapshot;
    fence->is_reading = false;
    if (err != ERR_OK) {
        fence_fail(fence);
        return;
    }
    fence->passed = fence->begun;
    outlets_wake(&fence->waiting);
}

bool fence_has_passed(struct fence *fence, uint64_t number, struct outlet *outlet)
{
    if (fence->passed >= number) {
        return true;
    }
    outlet_wait_in(outlet, &fence->waiting);
    if (!fence->is_reading) {
        const struct node_call call = {.principal = BYTES_LITERAL("system:jetstream"),
                                       .group = fence->group};
        fence->begun++;
        fence->is_reading = true;
        if (node_read(fence->deliver->edge->node_edge, &call, NODE_CONSISTENT, &fence->reading) !=
            ERR_OK) {
            fence->is_reading = false;
            fence_fail(fence);
        }
    }
    return false;
}

static void fence_init(struct fence *fence, struct deliver *deliver, raft_group_id group)
{
    *fence = (struct fence){.deliver = deliver, .group = group, .reading.done = fence_on_read};
    list_init(&fence->waiting);
}

static void fence_done(struct fence *fence)
{
    if (fence->is_reading) {
        node_read_cancel(fence->deliver->edge->node_edge, &fence->reading);
    }
}

/* ---- stream watchers ------------------------------------------------------------------------- */

static bool feed_has_id(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct feed, by_id)->id == *(const uint64_t *)key;
}

static struct feed *feed_find(const struct deliver_home *home, uint64_t id)
{
    struct map_node *node = map_find(&home->feeds, hash_u64(id), feed_has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct feed, by_id);
}

static struct feed *feed_ensure(struct deliver_home *home, uint64_t id)
{
    struct feed *feed = feed_find(home, id);
    if (feed == NULL) {
        feed = mem_alloc(sizeof(*feed));
        feed->home = home;
        feed->id = id;
        list_init(&feed->outlets);
        list_init(&feed->moved);
        list_init(&feed->hungry);
        heap_init(&feed->blocked);
        map_insert(&home->feeds, &feed->by_id, hash_u64(id));
    }
    return feed;
}

static void feed_free(struct feed *feed)
{
    map_remove(&feed->home->feeds, &feed->by_id);
    list_remove(&feed->moved);
    subject_tree_free(feed->filters);
    heap_done(&feed->blocked);
    mem_free(feed);
}

static void feed_wake_all(struct feed *feed)
{
    LIST_FOREACH (link, &feed->outlets) {
        outlet_wake(CONTAINER_OF(link, struct outlet, of_feed));
    }
}

/* Sets the dispatcher's gap (sequences known not to match) to end at `upto`. If the position is at
 * the end of the old gap, the gap is extended rather than restarted, because the position in the
 * row lags behind and needs the whole range. */
static void feed_begin_gap(struct outlet *outlet, uint64_t upto)
{
    struct consumer_filter_gap *gap = &outlet->gap;
    if (gap->version != outlet->version || gap->upto != outlet->position.seq) {
        gap->after = outlet->position.seq;
    }
    gap->version = outlet->version;
    gap->upto = upto;
    outlet->last_match = 0;
}

void feed_await(struct outlet *outlet, struct bytes filters, uint64_t last)
{
    struct feed *feed = outlet->feed;
    struct bytes filter;
    outlet->is_awaiting = true;
    if (filters.len == 0) {
        list_push_back(&feed->hungry, &outlet->hungry);
        return;
    }
    feed_begin_gap(outlet, last);
    if (outlet->filter_count > 0) {
        return;
    }
    if (feed->filters == NULL) {
        feed->filters = subject_tree_new(outlet_edge(outlet)->seed);
    }
    if (feed->filter_count == 0 || last < feed->seen) {
        feed->seen = last;
    }
    size_t count = 0;
    for (struct bytes rest = filters; stream_list_next(&rest, &filter);) {
        count++;
    }
    outlet->filters = mem_alloc_array(count, sizeof(*outlet->filters));
    while (stream_list_next(&filters, &filter)) {
        struct hunger *hunger = &outlet->filters[outlet->filter_count++];
        hunger->outlet = outlet;
        subject_tree_add(feed->filters, &hunger->entry, filter);
    }
    feed->filter_count += count;
}

void feed_await_removal(struct outlet *outlet, uint64_t first)
{
    heap_set(&outlet->feed->blocked, &outlet->blocked, first);
}

void feed_stop_awaiting(struct outlet *outlet)
{
    outlet->is_awaiting = false;
    list_remove(&outlet->hungry);
    heap_remove(&outlet->feed->blocked, &outlet->blocked);
}

void feed_forget(struct outlet *outlet)
{
    struct feed *feed = outlet->feed;
    for (uint32_t i = 0; i < outlet->filter_count; i++) {
        subject_tree_remove(feed->filters, &outlet->filters[i].entry);
    }
    feed->filter_count -= outlet->filter_count;
    outlet->filter_count = 0;
    mem_free(outlet->filters);
    outlet->filters = NULL;
}

static void feed_serve(struct outlet *outlet, uint64_t seq)
{
    if (seq <= outlet->gap.upto) {
        return; /* the dispatcher saw this message before it began to wait */
    }
    if (outlet->last_match == 0) {
        outlet->gap.upto = seq - 1;
    }
    outlet->last_match = seq;
    if (outlet->is_awaiting) {
        outlet_wake(outlet);
    }
}

/* Matches new messages against the waiting dispatchers' filters. Returns ERR_INCOMPLETE if more
 * messages remain. */
static enum err feed_match(struct feed *feed, struct table_txn *txn, const struct stream *stream)
{
    struct stream_cursor cursor;
    struct subject_found found = {0};
    uint64_t matched = UINT64_MAX; /* ID of the subject that `found` was computed for */
    stream_cursor_init(&cursor, txn, stream, &(struct stream_choice){.from = feed->seen + 1});
    for (uint32_t i = 0; i < MATCHES_AT_ONCE; i++) {
        struct stream_item item;
        enum err err = stream_cursor_next(&cursor, &item);
        if (err != ERR_OK) {
            feed->seen = err == ERR_NOT_FOUND ? stream->last : feed->seen;
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (item.subject != matched) {
            struct bytes subject;
            TRY(stream_subject_name(txn, stream, item.subject, &subject));
            found = subject_tree_match(feed->filters, subject);
            matched = item.subject;
        }
        feed->seen = item.sequence;
        for (size_t k = 0; k < found.count; k++) {
            feed_serve(CONTAINER_OF(found.entries[k], struct hunger, entry)->outlet, item.sequence);
        }
    }
    return ERR_INCOMPLETE;
}

uint64_t feed_update_gap(struct outlet *outlet, const struct sight *sight)
{
    struct feed *feed = outlet->feed;
    if (outlet->filter_count == 0) {
        return 0;
    }
    bool is_whole =
        feed->seen >= sight->stream.last || feed_match(feed, sight->txn, &sight->stream) == ERR_OK;
    if (outlet->last_match == 0 && feed->seen > outlet->gap.upto) {
        outlet->gap.upto = feed->seen;
    } else if (outlet->last_match != 0 && outlet->position.seq >= outlet->last_match) {
        feed_begin_gap(outlet,
                       feed->seen > outlet->position.seq ? feed->seen : outlet->position.seq);
    }
    return is_whole ? outlet->last_match : 0;
}

static enum err feed_look(struct feed *feed, struct table_txn *txn)
{
    struct stream stream;
    TRY(stream_get(txn, feed->id, &stream));
    for (struct heap_node *first = NULL;
         (first = heap_min(&feed->blocked)) != NULL &&
         (first->key < stream.first || stream.erased != feed->erased);) {
        heap_remove(&feed->blocked, first);
        outlet_wake(CONTAINER_OF(first, struct outlet, blocked));
    }
    feed->erased = stream.erased;
    return feed->filter_count > 0 && stream.last > feed->seen ? feed_match(feed, txn, &stream)
                                                              : ERR_OK;
}

/* ---- dispatchers ----------------------------------------------------------------------------- */

struct outlet_key {
    uint64_t stream;
    struct bytes name;
};

static bool outlet_has_key(const struct map_node *node, const void *key)
{
    const struct outlet *outlet = CONTAINER_OF_CONST(node, struct outlet, by_name);
    const struct outlet_key *wanted = key;
    return outlet->feed->id == wanted->stream && bytes_eq(outlet_name(outlet), wanted->name);
}

static uint64_t outlet_hash(const struct deliver_home *home, const struct outlet_key *key)
{
    return hash_bytes(home->deliver->edge->seed, key->name) ^ hash_u64(key->stream);
}

static struct outlet *outlet_find(const struct deliver_home *home, const struct outlet_key *key)
{
    struct map_node *node = map_find(&home->outlets, outlet_hash(home, key), outlet_has_key, key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct outlet, by_name);
}

struct outlet *outlet_at(struct js_edge *edge, const struct address *address)
{
    const struct js_home *home = js_home_of(edge, address->group);
    const struct outlet_key key = {address->stream, bytes_of(address->name, address->name_len)};
    return home == NULL || home->deliver == NULL ? NULL : outlet_find(home->deliver, &key);
}

struct outlet *outlet_ensure(struct deliver_home *home, uint64_t stream, struct bytes name)
{
    CHECK(name.len > 0 && name.len <= STREAM_NAME_MAX);
    const struct outlet_key key = {stream, name};
    struct outlet *outlet = outlet_find(home, &key);
    if (outlet != NULL) {
        return outlet;
    }
    outlet = mem_alloc(sizeof(*outlet) + name.len);
    outlet->feed = feed_ensure(home, stream);
    outlet->name_len = (uint8_t)name.len;
    memcpy(outlet->name, name.data, name.len);
    list_init(&outlet->ready);
    list_init(&outlet->waits);
    list_init(&outlet->hungry);
    list_init(&outlet->arrived);
    list_init(&outlet->pulls);
    list_push_back(&outlet->feed->outlets, &outlet->of_feed);
    map_insert(&home->outlets, &outlet->by_name, outlet_hash(home, &key));
    outlet_wake(outlet);
    return outlet;
}

struct outlet *outlet_pushing_to(const struct deliver_home *home, uint64_t stream,
                                 struct bytes subject)
{
    struct feed *feed = feed_find(home, stream);
    if (feed == NULL) {
        return NULL;
    }
    LIST_FOREACH_ENTRY (struct outlet, outlet, &feed->outlets, of_feed) {
        if (outlet->push != NULL && bytes_eq_str(subject, outlet->push->subject)) {
            return outlet;
        }
    }
    return NULL;
}

void outlet_free(struct outlet *outlet)
{
    struct feed *feed = outlet->feed;
    CHECK(list_empty(&outlet->arrived) && outlet->id == 0);
    loop_timer_cancel(outlet_edge(outlet)->loop, &outlet->timer);
    list_remove(&outlet->ready);
    list_remove(&outlet->waits);
    list_remove(&outlet->of_feed);
    map_remove(&feed->home->outlets, &outlet->by_name);
    mem_free(outlet->tally);
    mem_free(outlet);
    if (list_empty(&feed->outlets)) {
        feed_free(feed);
    }
}

/* ---- watching the group's tables ------------------------------------------------------------- */

struct loading {
    struct deliver_home *home;
    struct table_txn *txn;
    uint64_t stream;
};

static enum err home_load_consumer(void *context, struct bytes name)
{
    const struct loading *loading = context;
    (void)outlet_ensure(loading->home, loading->stream, name);
    return ERR_OK;
}

static enum err home_load_stream(void *context, const struct stream *stream)
{
    struct loading *loading = context;
    loading->stream = stream->id;
    return consumer_each(loading->txn, stream->id, home_load_consumer, loading);
}

static void home_look_soon(struct deliver_home *home);

static enum err home_see(void *context, struct table_txn *txn)
{
    struct deliver_home *home = context;
    if (home->must_load) {
        TRY(stream_each(txn, home_load_stream, &(struct loading){home, txn, 0}));
        home->must_load = false;
        MAP_FOREACH (node, &home->feeds) {
            feed_wake_all(CONTAINER_OF(node, struct feed, by_id));
        }
    }
    LIST_FOREACH_SAFE (link, after, &home->moved) {
        struct feed *feed = CONTAINER_OF(link, struct feed, moved);
        enum err err = feed_look(feed, txn);
        if (err == ERR_INCOMPLETE) {
            home_look_soon(home);
            continue;
        }
        if (err != ERR_OK) {
            feed_wake_all(feed); /* each dispatcher then checks the stream on its own */
        }
        list_remove(link);
    }
    return ERR_OK;
}

static void home_look_later(struct loop_timer *timer)
{
    home_look_soon(CONTAINER_OF(timer, struct deliver_home, look_again));
}

static void home_look(struct loop_call *call)
{
    struct deliver_home *home = CONTAINER_OF(call, struct deliver_home, look);
    struct loop *loop = home->deliver->edge->loop;
    if (js_home_peek(home->home, home_see, home) != ERR_OK) {
        loop_timer_after(loop, &home->look_again, DELIVER_RETRY, home_look_later);
    }
}

static void home_look_soon(struct deliver_home *home)
{
    loop_defer(home->deliver->edge->loop, &home->look, home_look);
}

static void home_reload(struct deliver_home *home)
{
    home->must_load = true;
    home_look_soon(home);
}

static void home_on_stream(struct node_watch *watch, const struct apply_change *change)
{
    struct deliver_home *home = CONTAINER_OF(watch, struct deliver_home, streams);
    if (change->key.len != sizeof(uint64_t)) {
        home_reload(home);
        return;
    }
    struct feed *feed = feed_find(home, get_u64_be(change->key.data));
    if (feed == NULL) {
        return;
    }
    if (change->deleted) {
        feed_wake_all(feed);
        return;
    }
    bool stored = (change->what & STREAM_CHANGE_STORED) != 0;
    bool removed = (change->what & STREAM_CHANGE_REMOVED) != 0;
    for (struct list *link = NULL; stored && (link = list_pop_front(&feed->hungry)) != NULL;) {
        outlet_wake(CONTAINER_OF(link, struct outlet, hungry));
    }
    if (((stored && feed->filter_count > 0) || (removed && feed->blocked.count > 0)) &&
        !list_linked(&feed->moved)) {
        list_push_back(&home->moved, &feed->moved);
        home_look_soon(home);
    }
}

static void home_on_consumer(struct node_watch *watch, const struct apply_change *change)
{
    struct deliver_home *home = CONTAINER_OF(watch, struct deliver_home, consumers);
    uint64_t stream = 0;
    struct bytes name;
    if (change->below) {
        home_reload(home);
    } else if (consumer_parse_change_key(change->key, &stream, &name)) {
        struct outlet *outlet = outlet_ensure(home, stream, name);
        if (!outlet->rules.is_cursor && outlet->push == NULL) {
            /* a changed row means that a client has responded */
            outlet->active_at = loop_now(home->deliver->edge->loop);
        }
        outlet_wake(outlet);
    }
}

static void home_on_event(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        home_reload(CONTAINER_OF(listener, struct deliver_home, listener));
    }
}

enum err deliver_home_open(struct js_home *js_home)
{
    struct js_edge *edge = js_home->edge;
    struct deliver_home *home = mem_alloc(sizeof(*home));
    *home =
        (struct deliver_home){.deliver = edge->deliver,
                              .home = js_home,
                              .streams = {.changed = home_on_stream, .group = js_home->group},
                              .consumers = {.changed = home_on_consumer, .group = js_home->group},
                              .listener.event = home_on_event};
    js_home->deliver = home;
    list_init(&home->moved);
    fence_init(&home->fresh, edge->deliver, js_home->group);
    fence_init(&home->here, edge->deliver, 0);
    node_listen(edge->node_edge, &home->listener);
    home_reload(home);
    const struct bytes all = {0};
    enum err err = node_watch_add(edge->node_edge, &home->streams, TABLE_STREAMS, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(edge->node_edge, &home->consumers, TABLE_CONSUMERS, all, true);
    }
    if (err != ERR_OK) {
        deliver_home_close(js_home);
    }
    return err;
}

void deliver_home_close(struct js_home *js_home)
{
    struct deliver_home *home = js_home->deliver;
    struct js_edge *edge = js_home->edge;
    node_watch_remove(edge->node_edge, &home->streams);
    node_watch_remove(edge->node_edge, &home->consumers);
    node_unlisten(edge->node_edge, &home->listener);
    for (struct map_node *node = map_next(&home->outlets, NULL), *next = NULL; node != NULL;
         node = next) {
        struct outlet *outlet = CONTAINER_OF(node, struct outlet, by_name);
        next = map_next(&home->outlets, node);
        outlet_clear(outlet, PULL_AWAY);
        pulls_end_all(&outlet->arrived, PULL_AWAY);
        outlet_free(outlet);
    }
    fence_done(&home->fresh);
    fence_done(&home->here);
    loop_call_cancel(&home->look);
    loop_timer_cancel(edge->loop, &home->look_again);
    map_done(&home->outlets);
    map_done(&home->feeds);
    mem_free(home);
    js_home->deliver = NULL;
}

void deliver_open(struct js_edge *edge)
{
    struct deliver *deliver = mem_alloc(sizeof(*deliver));
    edge->deliver = deliver;
    deliver->edge = edge;
    deliver->lanes = node_lanes(edge->node_edge);
    buf_init(&deliver->frame, DELIVER_SCRATCH_MAX);
    buf_init(&deliver->headers, DELIVER_SCRATCH_MAX);
    request_table_init(&deliver->forwarded, loop_rnd(edge->loop));
    request_table_init(&deliver->sent, loop_rnd(edge->loop));
    list_init(&deliver->unsent);
    list_init(&deliver->parked);
    list_init(&deliver->ended);
    list_init(&deliver->ready);
    list_init(&deliver->choked);
    list_init(&deliver->unread);
    pulls_open(deliver);
    barriers_open(deliver);
}

void deliver_close(struct js_edge *edge)
{
    struct deliver *deliver = edge->deliver;
    orders_close(deliver);
    barriers_close(deliver);
    tickets_close(deliver);
    pulls_close(deliver);
    loop_call_cancel(&deliver->run);
    loop_timer_cancel(edge->loop, &deliver->run_on);
    buf_done(&deliver->frame);
    buf_done(&deliver->headers);
    mem_free(deliver);
    edge->deliver = NULL;
}
