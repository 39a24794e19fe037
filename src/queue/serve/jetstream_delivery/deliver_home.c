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

struct consumer_ref consumer_ref_from_name(raft_group_id group, uint64_t stream, struct bytes name)
{
    struct consumer_ref ref = {
        .stream = stream,
        .group = group,
        .name_len = (uint8_t)(name.len < STREAM_NAME_MAX ? name.len : STREAM_NAME_MAX)};
    memcpy(ref.name, name.data, ref.name_len);
    return ref;
}

struct consumer_ref dispatcher_consumer_ref(const struct consumer_dispatcher *dispatcher)
{
    struct consumer_ref ref =
        consumer_ref_from_name(dispatcher->watcher->home->home->group, dispatcher->watcher->id,
                               dispatcher_name(dispatcher));
    ref.id = dispatcher->id;
    return ref;
}

enum err write_consumer_op(struct js_thread_state *edge, const struct consumer_ref *ref,
                           struct consumer_op op)
{
    op.name = bytes_of(ref->name, ref->name_len);
    op.id = ref->id;
    return consumer_write_batch_op(js_op_begin(edge, ref->group), ref->stream, &op);
}

enum err propose_consumer_op(struct js_thread_state *edge, const struct consumer_ref *ref,
                             struct consumer_op op, js_op_done_fn *done, struct bytes note)
{
    return js_op_end(edge, write_consumer_op(edge, ref, op), done, note);
}

void propose_without_callback(struct js_thread_state *edge, const struct consumer_ref *ref,
                              struct consumer_op op)
{
    enum err err = propose_consumer_op(edge, ref, op, NULL, (struct bytes){0});
    (void)err;
}

enum err decode_consumer_result(const struct js_op_outcome *outcome,
                                struct consumer_op_result *ret_result)
{
    if (outcome->err != ERR_OK) {
        return outcome->err;
    }
    if (outcome->result->error == STREAM_E_NOT_FOUND) {
        *ret_result = (struct consumer_op_result){.verdict = CONSUMER_NOT_FOUND};
        return ERR_OK;
    }
    return outcome->result->error == 0 ? consumer_result_decode(outcome->result->more, ret_result)
                                       : ERR_CONFLICT;
}

/* ---- waking ---------------------------------------------------------------------------------- */

static void dispatchers_run(struct thread_delivery_state *deliver);

static void dispatchers_run_deferred(struct loop_call *call)
{
    dispatchers_run(CONTAINER_OF(call, struct thread_delivery_state, run));
}

static void dispatchers_run_on_timer(struct loop_timer *timer)
{
    dispatchers_run(CONTAINER_OF(timer, struct thread_delivery_state, run_timer));
}

/* Steps the woken dispatchers for up to RUN_TIME. The remaining dispatchers run in the next loop
 * turn, after the connections have been served. */
static void dispatchers_run(struct thread_delivery_state *deliver)
{
    struct loop *loop = deliver->edge->loop;
    clk_ns until = loop_clock() + RUN_TIME;
    do {
        struct list *link = list_pop_front(&deliver->ready);
        if (link == NULL) {
            return;
        }
        dispatcher_step(CONTAINER_OF(link, struct consumer_dispatcher, ready));
    } while (loop_clock() < until);
    loop_call_cancel(&deliver->run);
    loop_timer_after(loop, &deliver->run_timer, 1, dispatchers_run_on_timer);
}

void dispatcher_wake(struct consumer_dispatcher *dispatcher)
{
    struct thread_delivery_state *deliver = dispatcher_delivery_state(dispatcher);
    if (!list_linked(&dispatcher->ready)) {
        list_push_back(&deliver->ready, &dispatcher->ready);
    }
    if (!loop_timer_is_set(&deliver->run_timer)) {
        loop_defer(deliver->edge->loop, &deliver->run, dispatchers_run_deferred);
    }
}

static void dispatcher_on_timer(struct loop_timer *timer)
{
    dispatcher_wake(CONTAINER_OF(timer, struct consumer_dispatcher, timer));
}

void dispatcher_wake_at(struct consumer_dispatcher *dispatcher, clk_ns at)
{
    if (at != CLK_NEVER &&
        (!loop_timer_is_set(&dispatcher->timer) || at < dispatcher->timer.node.key)) {
        loop_timer_set(dispatcher_edge(dispatcher)->loop, &dispatcher->timer, at,
                       dispatcher_on_timer);
    }
}

/* A dispatcher can be on only one wait list. If it is moved off another list, a timer makes it
 * retry later what it was waiting for there. */
void dispatcher_join_wait_list(struct consumer_dispatcher *dispatcher, struct list *waiting)
{
    if (list_linked(&dispatcher->waits) && dispatcher->waits_in != waiting) {
        dispatcher_wake_at(dispatcher, loop_now(dispatcher_edge(dispatcher)->loop) + DELIVER_RETRY);
        list_remove(&dispatcher->waits);
    }
    if (!list_linked(&dispatcher->waits)) {
        list_push_back(waiting, &dispatcher->waits);
        dispatcher->waits_in = waiting;
    }
}

void dispatchers_wake_all(struct list *waiting)
{
    for (struct list *link = NULL; (link = list_pop_front(waiting)) != NULL;) {
        dispatcher_wake(CONTAINER_OF(link, struct consumer_dispatcher, waits));
    }
}

/* ---- fences ---------------------------------------------------------------------------------- */

/* Handles a failed read. Resets the inactivity time of the waiting dispatchers, so that no consumer
 * is deleted as inactive while the cluster is unavailable. */
static void fence_on_read_failed(struct shared_linearizable_reads *fence)
{
    clk_ns now = loop_now(fence->deliver->edge->loop);
    for (struct list *link = NULL; (link = list_pop_front(&fence->waiting)) != NULL;) {
        struct consumer_dispatcher *dispatcher =
            CONTAINER_OF(link, struct consumer_dispatcher, waits);
        dispatcher->active_at = now;
        dispatcher_wake_at(dispatcher, now + DELIVER_RETRY);
    }
}

static void fence_on_linearizable_read(struct node_reading *reading, enum err err,
                                       const struct node_snapshot *snapshot)
{
    struct shared_linearizable_reads *fence =
        CONTAINER_OF(reading, struct shared_linearizable_reads, reading);
    (void)snapshot;
    fence->is_reading = false;
    if (err != ERR_OK) {
        fence_on_read_failed(fence);
        return;
    }
    fence->passed = fence->begun;
    dispatchers_wake_all(&fence->waiting);
}

bool fence_check_or_await_read(struct shared_linearizable_reads *fence, uint64_t number,
                               struct consumer_dispatcher *dispatcher)
{
    if (fence->passed >= number) {
        return true;
    }
    dispatcher_join_wait_list(dispatcher, &fence->waiting);
    if (!fence->is_reading) {
        const struct node_call call = {.principal = BYTES_LITERAL("system:jetstream"),
                                       .group = fence->group};
        fence->begun++;
        fence->is_reading = true;
        if (node_read(fence->deliver->edge->node_edge, &call, NODE_CONSISTENT, &fence->reading) !=
            ERR_OK) {
            fence->is_reading = false;
            fence_on_read_failed(fence);
        }
    }
    return false;
}

static void fence_init(struct shared_linearizable_reads *fence,
                       struct thread_delivery_state *deliver, raft_group_id group)
{
    *fence = (struct shared_linearizable_reads){
        .deliver = deliver, .group = group, .reading.done = fence_on_linearizable_read};
    list_init(&fence->waiting);
}

static void fence_done(struct shared_linearizable_reads *fence)
{
    if (fence->is_reading) {
        node_read_cancel(fence->deliver->edge->node_edge, &fence->reading);
    }
}

/* ---- stream watchers ------------------------------------------------------------------------- */

static bool stream_watcher_has_id(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct stream_change_watcher, by_id)->id ==
           *(const uint64_t *)key;
}

static struct stream_change_watcher *
stream_watcher_find(const struct raft_group_delivery_state *home, uint64_t id)
{
    struct map_node *node = map_find(&home->watchers, hash_u64(id), stream_watcher_has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct stream_change_watcher, by_id);
}

static struct stream_change_watcher *
stream_watcher_find_or_add(struct raft_group_delivery_state *home, uint64_t id)
{
    struct stream_change_watcher *watcher = stream_watcher_find(home, id);
    if (watcher == NULL) {
        watcher = mem_alloc(sizeof(*watcher));
        watcher->home = home;
        watcher->id = id;
        list_init(&watcher->dispatchers);
        list_init(&watcher->in_changed);
        list_init(&watcher->unfiltered);
        heap_init(&watcher->blocked);
        map_insert(&home->watchers, &watcher->by_id, hash_u64(id));
    }
    return watcher;
}

static void stream_watcher_free(struct stream_change_watcher *watcher)
{
    map_remove(&watcher->home->watchers, &watcher->by_id);
    list_remove(&watcher->in_changed);
    subject_tree_free(watcher->filters);
    heap_done(&watcher->blocked);
    mem_free(watcher);
}

static void stream_watcher_wake_all(struct stream_change_watcher *watcher)
{
    LIST_FOREACH (link, &watcher->dispatchers) {
        dispatcher_wake(CONTAINER_OF(link, struct consumer_dispatcher, in_watcher));
    }
}

/* Sets the dispatcher's gap (sequences known not to match) to end at `upto`. If the position is at
 * the end of the old gap, the gap is extended rather than restarted, because the position in the
 * row lags behind and needs the whole range. */
static void dispatcher_set_unmatched_range(struct consumer_dispatcher *dispatcher, uint64_t upto)
{
    struct consumer_unmatched_seq_range *gap = &dispatcher->gap;
    if (gap->version != dispatcher->version || gap->upto != dispatcher->position.seq) {
        gap->after = dispatcher->position.seq;
    }
    gap->version = dispatcher->version;
    gap->upto = upto;
    dispatcher->last_match = 0;
}

void dispatcher_await_message(struct consumer_dispatcher *dispatcher, struct bytes filters,
                              uint64_t last)
{
    struct stream_change_watcher *watcher = dispatcher->watcher;
    struct bytes filter;
    dispatcher->is_awaiting = true;
    if (filters.len == 0) {
        list_push_back(&watcher->unfiltered, &dispatcher->unfiltered_link);
        return;
    }
    dispatcher_set_unmatched_range(dispatcher, last);
    if (dispatcher->filter_count > 0) {
        return;
    }
    if (watcher->filters == NULL) {
        watcher->filters = subject_tree_new(dispatcher_edge(dispatcher)->seed);
    }
    if (watcher->filter_count == 0 || last < watcher->seen) {
        watcher->seen = last;
    }
    size_t count = 0;
    for (struct bytes rest = filters; stream_filters_next(&rest, &filter);) {
        count++;
    }
    dispatcher->filters = mem_alloc_array(count, sizeof(*dispatcher->filters));
    while (stream_filters_next(&filters, &filter)) {
        struct dispatcher_filter *indexed = &dispatcher->filters[dispatcher->filter_count++];
        indexed->dispatcher = dispatcher;
        subject_tree_add(watcher->filters, &indexed->entry, filter);
    }
    watcher->filter_count += count;
}

void dispatcher_await_message_removal(struct consumer_dispatcher *dispatcher, uint64_t first)
{
    heap_set(&dispatcher->watcher->blocked, &dispatcher->blocked, first);
}

void dispatcher_stop_awaiting(struct consumer_dispatcher *dispatcher)
{
    dispatcher->is_awaiting = false;
    list_remove(&dispatcher->unfiltered_link);
    heap_remove(&dispatcher->watcher->blocked, &dispatcher->blocked);
}

void dispatcher_remove_filters(struct consumer_dispatcher *dispatcher)
{
    struct stream_change_watcher *watcher = dispatcher->watcher;
    for (uint32_t i = 0; i < dispatcher->filter_count; i++) {
        subject_tree_remove(watcher->filters, &dispatcher->filters[i].entry);
    }
    watcher->filter_count -= dispatcher->filter_count;
    dispatcher->filter_count = 0;
    mem_free(dispatcher->filters);
    dispatcher->filters = NULL;
}

static void dispatcher_on_filter_match(struct consumer_dispatcher *dispatcher, uint64_t seq)
{
    if (seq <= dispatcher->gap.upto) {
        return; /* the dispatcher saw this message before it began to wait */
    }
    if (dispatcher->last_match == 0) {
        dispatcher->gap.upto = seq - 1;
    }
    dispatcher->last_match = seq;
    if (dispatcher->is_awaiting) {
        dispatcher_wake(dispatcher);
    }
}

/* Matches new messages against the waiting dispatchers' filters. Returns ERR_INCOMPLETE if more
 * messages remain. */
static enum err stream_watcher_match_filters(struct stream_change_watcher *watcher,
                                             struct table_txn *txn, const struct stream *stream)
{
    struct stream_cursor cursor;
    struct subject_match_list found = {0};
    uint64_t matched = UINT64_MAX; /* ID of the subject that `found` was computed for */
    stream_cursor_init(&cursor, txn, stream,
                       &(struct stream_message_filter){.from = watcher->seen + 1});
    for (uint32_t i = 0; i < MATCHES_AT_ONCE; i++) {
        struct stream_msg_meta item;
        enum err err = stream_cursor_next(&cursor, &item);
        if (err != ERR_OK) {
            watcher->seen = err == ERR_NOT_FOUND ? stream->last : watcher->seen;
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (item.subject != matched) {
            struct bytes subject;
            TRY(stream_subject_name(txn, stream, item.subject, &subject));
            found = subject_tree_match(watcher->filters, subject);
            matched = item.subject;
        }
        watcher->seen = item.sequence;
        for (size_t k = 0; k < found.count; k++) {
            dispatcher_on_filter_match(
                CONTAINER_OF(found.entries[k], struct dispatcher_filter, entry)->dispatcher,
                item.sequence);
        }
    }
    return ERR_INCOMPLETE;
}

uint64_t dispatcher_update_unmatched_range(struct consumer_dispatcher *dispatcher,
                                           const struct stream_and_consumer_snapshot *snapshot)
{
    struct stream_change_watcher *watcher = dispatcher->watcher;
    if (dispatcher->filter_count == 0) {
        return 0;
    }
    bool is_whole =
        watcher->seen >= snapshot->stream.last ||
        stream_watcher_match_filters(watcher, snapshot->txn, &snapshot->stream) == ERR_OK;
    if (dispatcher->last_match == 0 && watcher->seen > dispatcher->gap.upto) {
        dispatcher->gap.upto = watcher->seen;
    } else if (dispatcher->last_match != 0 && dispatcher->position.seq >= dispatcher->last_match) {
        dispatcher_set_unmatched_range(dispatcher, watcher->seen > dispatcher->position.seq
                                                       ? watcher->seen
                                                       : dispatcher->position.seq);
    }
    return is_whole ? dispatcher->last_match : 0;
}

static enum err stream_watcher_wake_affected(struct stream_change_watcher *watcher,
                                             struct table_txn *txn)
{
    struct stream stream;
    TRY(stream_get(txn, watcher->id, &stream));
    for (struct heap_node *first = NULL;
         (first = heap_min(&watcher->blocked)) != NULL &&
         (first->key < stream.first || stream.interior_removals != watcher->erased);) {
        heap_remove(&watcher->blocked, first);
        dispatcher_wake(CONTAINER_OF(first, struct consumer_dispatcher, blocked));
    }
    watcher->erased = stream.interior_removals;
    return watcher->filter_count > 0 && stream.last > watcher->seen
               ? stream_watcher_match_filters(watcher, txn, &stream)
               : ERR_OK;
}

/* ---- dispatchers ----------------------------------------------------------------------------- */

struct dispatcher_key {
    uint64_t stream;
    struct bytes name;
};

static bool dispatcher_has_key(const struct map_node *node, const void *key)
{
    const struct consumer_dispatcher *dispatcher =
        CONTAINER_OF_CONST(node, struct consumer_dispatcher, by_name);
    const struct dispatcher_key *wanted = key;
    return dispatcher->watcher->id == wanted->stream &&
           bytes_eq(dispatcher_name(dispatcher), wanted->name);
}

static uint64_t dispatcher_hash(const struct raft_group_delivery_state *home,
                                const struct dispatcher_key *key)
{
    return hash_bytes(home->deliver->edge->seed, key->name) ^ hash_u64(key->stream);
}

static struct consumer_dispatcher *dispatcher_find(const struct raft_group_delivery_state *home,
                                                   const struct dispatcher_key *key)
{
    struct map_node *node =
        map_find(&home->dispatchers, dispatcher_hash(home, key), dispatcher_has_key, key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct consumer_dispatcher, by_name);
}

struct consumer_dispatcher *dispatcher_find_by_ref(struct js_thread_state *edge,
                                                   const struct consumer_ref *ref)
{
    const struct js_group_owner_state *home = js_local_group_owner(edge, ref->group);
    const struct dispatcher_key key = {ref->stream, bytes_of(ref->name, ref->name_len)};
    return home == NULL || home->deliver == NULL ? NULL : dispatcher_find(home->deliver, &key);
}

struct consumer_dispatcher *dispatcher_find_or_add(struct raft_group_delivery_state *home,
                                                   uint64_t stream, struct bytes name)
{
    CHECK(name.len > 0 && name.len <= STREAM_NAME_MAX);
    const struct dispatcher_key key = {stream, name};
    struct consumer_dispatcher *dispatcher = dispatcher_find(home, &key);
    if (dispatcher != NULL) {
        return dispatcher;
    }
    dispatcher = mem_alloc(sizeof(*dispatcher) + name.len);
    dispatcher->watcher = stream_watcher_find_or_add(home, stream);
    dispatcher->name_len = (uint8_t)name.len;
    memcpy(dispatcher->name, name.data, name.len);
    list_init(&dispatcher->ready);
    list_init(&dispatcher->waits);
    list_init(&dispatcher->unfiltered_link);
    list_init(&dispatcher->arrived);
    list_init(&dispatcher->pulls);
    list_push_back(&dispatcher->watcher->dispatchers, &dispatcher->in_watcher);
    map_insert(&home->dispatchers, &dispatcher->by_name, dispatcher_hash(home, &key));
    dispatcher_wake(dispatcher);
    return dispatcher;
}

struct consumer_dispatcher *dispatcher_find_by_subject(const struct raft_group_delivery_state *home,
                                                       uint64_t stream, struct bytes subject)
{
    struct stream_change_watcher *watcher = stream_watcher_find(home, stream);
    if (watcher == NULL) {
        return NULL;
    }
    LIST_FOREACH_ENTRY (struct consumer_dispatcher, dispatcher, &watcher->dispatchers, in_watcher) {
        if (dispatcher->push != NULL && bytes_eq_str(subject, dispatcher->push->subject)) {
            return dispatcher;
        }
    }
    return NULL;
}

void dispatcher_free(struct consumer_dispatcher *dispatcher)
{
    struct stream_change_watcher *watcher = dispatcher->watcher;
    CHECK(list_empty(&dispatcher->arrived) && dispatcher->id == 0);
    loop_timer_cancel(dispatcher_edge(dispatcher)->loop, &dispatcher->timer);
    list_remove(&dispatcher->ready);
    list_remove(&dispatcher->waits);
    list_remove(&dispatcher->in_watcher);
    map_remove(&watcher->home->dispatchers, &dispatcher->by_name);
    mem_free(dispatcher->tally);
    mem_free(dispatcher);
    if (list_empty(&watcher->dispatchers)) {
        stream_watcher_free(watcher);
    }
}

/* ---- watching the group's tables ------------------------------------------------------------- */

struct consumer_load_context {
    struct raft_group_delivery_state *home;
    struct table_txn *txn;
    uint64_t stream;
};

static enum err create_dispatcher_for_consumer(void *context, struct bytes name)
{
    const struct consumer_load_context *loading = context;
    (void)dispatcher_find_or_add(loading->home, loading->stream, name);
    return ERR_OK;
}

static enum err create_dispatchers_for_stream(void *context, const struct stream *stream)
{
    struct consumer_load_context *loading = context;
    loading->stream = stream->id;
    return consumer_each(loading->txn, stream->id, create_dispatcher_for_consumer, loading);
}

static void group_schedule_change_scan(struct raft_group_delivery_state *home);

static enum err group_scan_changed_streams(void *context, struct table_txn *txn)
{
    struct raft_group_delivery_state *home = context;
    if (home->must_load) {
        TRY(stream_each(txn, create_dispatchers_for_stream,
                        &(struct consumer_load_context){home, txn, 0}));
        home->must_load = false;
        MAP_FOREACH (node, &home->watchers) {
            stream_watcher_wake_all(CONTAINER_OF(node, struct stream_change_watcher, by_id));
        }
    }
    LIST_FOREACH_SAFE (link, after, &home->changed) {
        struct stream_change_watcher *watcher =
            CONTAINER_OF(link, struct stream_change_watcher, in_changed);
        enum err err = stream_watcher_wake_affected(watcher, txn);
        if (err == ERR_INCOMPLETE) {
            group_schedule_change_scan(home);
            continue;
        }
        if (err != ERR_OK) {
            /* each dispatcher then checks the stream on its own */
            stream_watcher_wake_all(watcher);
        }
        list_remove(link);
    }
    return ERR_OK;
}

static void group_on_change_scan_retry(struct loop_timer *timer)
{
    group_schedule_change_scan(CONTAINER_OF(timer, struct raft_group_delivery_state, scan_retry));
}

static void group_run_change_scan(struct loop_call *call)
{
    struct raft_group_delivery_state *home =
        CONTAINER_OF(call, struct raft_group_delivery_state, scan);
    struct loop *loop = home->deliver->edge->loop;
    if (js_read_owned_group_tables(home->home, group_scan_changed_streams, home) != ERR_OK) {
        loop_timer_after(loop, &home->scan_retry, DELIVER_RETRY, group_on_change_scan_retry);
    }
}

static void group_schedule_change_scan(struct raft_group_delivery_state *home)
{
    loop_defer(home->deliver->edge->loop, &home->scan, group_run_change_scan);
}

static void group_reload_consumers(struct raft_group_delivery_state *home)
{
    home->must_load = true;
    group_schedule_change_scan(home);
}

static void group_on_stream_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct raft_group_delivery_state *home =
        CONTAINER_OF(watch, struct raft_group_delivery_state, streams);
    if (change->key.len != sizeof(uint64_t)) {
        group_reload_consumers(home);
        return;
    }
    struct stream_change_watcher *watcher = stream_watcher_find(home, get_u64_be(change->key.data));
    if (watcher == NULL) {
        return;
    }
    if (change->deleted) {
        stream_watcher_wake_all(watcher);
        return;
    }
    bool stored = (change->what & STREAM_CHANGE_STORED) != 0;
    bool removed = (change->what & STREAM_CHANGE_REMOVED) != 0;
    for (struct list *link = NULL;
         stored && (link = list_pop_front(&watcher->unfiltered)) != NULL;) {
        dispatcher_wake(CONTAINER_OF(link, struct consumer_dispatcher, unfiltered_link));
    }
    if (((stored && watcher->filter_count > 0) || (removed && watcher->blocked.count > 0)) &&
        !list_linked(&watcher->in_changed)) {
        list_push_back(&home->changed, &watcher->in_changed);
        group_schedule_change_scan(home);
    }
}

static void group_on_consumer_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct raft_group_delivery_state *home =
        CONTAINER_OF(watch, struct raft_group_delivery_state, consumers);
    uint64_t stream = 0;
    struct bytes name;
    if (change->below) {
        group_reload_consumers(home);
    } else if (consumer_parse_change_key(change->key, &stream, &name)) {
        struct consumer_dispatcher *dispatcher = dispatcher_find_or_add(home, stream, name);
        if (!dispatcher->settings.is_cursor && dispatcher->push == NULL) {
            /* a changed row means that a client has responded */
            dispatcher->active_at = loop_now(home->deliver->edge->loop);
        }
        dispatcher_wake(dispatcher);
    }
}

static void reload_consumers_if_watch_lagged(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        group_reload_consumers(CONTAINER_OF(listener, struct raft_group_delivery_state, listener));
    }
}

enum err deliver_group_state_open(struct js_group_owner_state *js_home)
{
    struct js_thread_state *edge = js_home->edge;
    struct raft_group_delivery_state *home = mem_alloc(sizeof(*home));
    *home = (struct raft_group_delivery_state){
        .deliver = edge->deliver,
        .home = js_home,
        .streams = {.changed = group_on_stream_changed, .group = js_home->group},
        .consumers = {.changed = group_on_consumer_changed, .group = js_home->group},
        .listener.event = reload_consumers_if_watch_lagged};
    js_home->deliver = home;
    list_init(&home->changed);
    fence_init(&home->data_fence, edge->deliver, js_home->group);
    fence_init(&home->meta_fence, edge->deliver, 0);
    node_listen(edge->node_edge, &home->listener);
    group_reload_consumers(home);
    const struct bytes all = {0};
    enum err err = node_watch_add(edge->node_edge, &home->streams, TABLE_STREAMS, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(edge->node_edge, &home->consumers, TABLE_CONSUMERS, all, true);
    }
    if (err != ERR_OK) {
        deliver_group_state_close(js_home);
    }
    return err;
}

void deliver_group_state_close(struct js_group_owner_state *js_home)
{
    struct raft_group_delivery_state *home = js_home->deliver;
    struct js_thread_state *edge = js_home->edge;
    node_watch_remove(edge->node_edge, &home->streams);
    node_watch_remove(edge->node_edge, &home->consumers);
    node_unlisten(edge->node_edge, &home->listener);
    for (struct map_node *node = map_next(&home->dispatchers, NULL), *next = NULL; node != NULL;
         node = next) {
        struct consumer_dispatcher *dispatcher =
            CONTAINER_OF(node, struct consumer_dispatcher, by_name);
        next = map_next(&home->dispatchers, node);
        dispatcher_clear(dispatcher, PULL_NOT_HOME);
        pulls_end_all(&dispatcher->arrived, PULL_NOT_HOME);
        dispatcher_free(dispatcher);
    }
    fence_done(&home->data_fence);
    fence_done(&home->meta_fence);
    loop_call_cancel(&home->scan);
    loop_timer_cancel(edge->loop, &home->scan_retry);
    map_done(&home->dispatchers);
    map_done(&home->watchers);
    mem_free(home);
    js_home->deliver = NULL;
}

void deliver_open(struct js_thread_state *edge)
{
    struct thread_delivery_state *deliver = mem_alloc(sizeof(*deliver));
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
    list_init(&deliver->lane_waiters);
    list_init(&deliver->read_slot_waiters);
    pulls_register_lane_handler(deliver);
    barriers_open(deliver);
}

void deliver_close(struct js_thread_state *edge)
{
    struct thread_delivery_state *deliver = edge->deliver;
    ack_orders_close(deliver);
    barriers_close(deliver);
    client_pulls_close(deliver);
    pulls_close(deliver);
    loop_call_cancel(&deliver->run);
    loop_timer_cancel(edge->loop, &deliver->run_timer);
    buf_done(&deliver->frame);
    buf_done(&deliver->headers);
    mem_free(deliver);
    edge->deliver = NULL;
}
