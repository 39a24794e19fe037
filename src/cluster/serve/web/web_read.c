/* Reads for a request: watching, waiting, answering. */
#include "web/web_read.h"

#include "check/check.h"
#include "clk/clk_now.h"
#include "web/web_access.h"

enum {
    /* A change can be told a moment before a snapshot shows it (node/node.h, promise 2). */
    LOOK_LATER_MS = 1,
    FOREIGN_WAIT_MS = 5000,
    FALL_BACK_MS = 1000, /* an election is over by then */
    CATCH_UP_TRIES = 2   /* each twice as long as the one before */
};

static struct web *web_of(const struct web_read *read)
{
    return read->op.frontend->web;
}

/* ---- the end of a read ----------------------------------------------------------------------- */

/* Takes the read out of everything but node_read; the request can be ended. */
static void detach(struct web_read *read)
{
    struct web *web = web_of(read);
    for (size_t i = 0; i < read->watch_count; i++) {
        node_watch_remove(web->edge, &read->watches[i].watch);
    }
    read->watch_count = 0;
    web_slice_cancel(&read->slice);
    loop_timer_cancel(web->loop, &read->timer);
    list_remove(&read->due_link);
    list_remove(&read->wait_link);
    if (read->waits) {
        read->waits = false;
        web_waits_count(web, -1);
    }
}

static void cancel(struct web_op *op)
{
    struct web_read *read = CONTAINER_OF(op, struct web_read, op);
    if (!read->waits) {
        node_read_cancel(web_of(read)->edge, &read->reading);
    }
    detach(read);
}

static void fail(struct web_read *read, enum err err)
{
    detach(read);
    web_op_end(&read->op);
    if (read->group == CATALOG_GROUP && read->consistency != NODE_STALE &&
        web_of(read)->on_catalog_failure != NULL) {
        web_of(read)->on_catalog_failure(&read->op);
    }
    web_refuse(read->op.frontend, read->op.request, err, NULL);
}

static void finish(struct web_read *read, const struct node_snapshot *snapshot, uint64_t index)
{
    const struct web_ask *ask = read->waits ? read->ask : NULL;
    detach(read);
    web_op_end(&read->op);
    if (ask != NULL && web_refuse_anew(ask)) {
        return;
    }
    if (ask == NULL || !read->of_key ||
        !web_refuse_access(ask, ACCESS_KEY, ACCESS_READ, ask->rest)) {
        read->answer(read, snapshot, index);
    }
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void look(struct loop_call *call);
static void on_look_later(struct loop_timer *timer);

/* To be looked at at the end of this turn, together with all others. */
static void make_due(struct web_read *read)
{
    struct web *web = web_of(read);
    if (!list_linked(&read->due_link)) {
        list_push_back(&web->due, &read->due_link);
    }
    loop_defer(web->loop, &web->look, look);
}

/* The same a moment later: what it was told of is not in a snapshot yet. */
static void make_due_later(struct web_read *read)
{
    struct web *web = web_of(read);
    if (!list_linked(&read->due_link)) {
        list_push_back(&web->due, &read->due_link);
    }
    if (!loop_timer_is_set(&web->look_later)) {
        loop_timer_set(web->loop, &web->look_later, loop_now(web->loop) + CLK_MS(LOOK_LATER_MS),
                       on_look_later);
    }
}

static void on_time_over(struct loop_timer *timer)
{
    struct web_read *read = CONTAINER_OF(timer, struct web_read, timer);
    read->expired = true;
    make_due(read);
}

static void on_changed(struct node_watch *watch, const struct apply_change *change)
{
    const struct web_topic_watch *mine = CONTAINER_OF(watch, struct web_topic_watch, watch);
    struct web_read *read = mine->read;
    const struct web_topic *topic = &read->topics[mine - read->watches];
    if (topic->concerns != NULL && !topic->concerns(read, change)) {
        return;
    }
    read->told = change->index;
    read->told_first = read->told_first == 0 ? change->index : read->told_first;
    if (read->waits) {
        make_due(read);
    }
}

static void wait_on(struct web_read *read)
{
    struct web *web = web_of(read);
    if (!read->waits) {
        read->waits = true;
        read->op.for_client_only = true;
        web_waits_count(web, 1);
        list_push_back(&web->waits, &read->wait_link);
        loop_timer_set(web->loop, &read->timer, loop_now(web->loop) + CLK_MS(read->wait_ms),
                       on_time_over);
    }
}

/* The client's index is from another life of the cluster, which has begun anew: a read that asked
 * the leader sees a state as new as any that an index was told of. To wait for more would take as
 * long as the old life did, so the client soon hears where the new one is. Or it is another
 * node's number for the catalog, which may have shown less than this one does. */
static void limit_foreign_wait(struct web_read *read, const struct node_snapshot *snapshot)
{
    bool is_foreign = read->group == CATALOG_GROUP ? read->min_index > read->found
                                                   : read->consistency == NODE_CONSISTENT &&
                                                         read->min_index > snapshot->index;
    if (is_foreign && !read->waits && read->wait_ms > FOREIGN_WAIT_MS) {
        read->wait_ms = FOREIGN_WAIT_MS;
    }
}

/* The catalog's indices are times: this node has not told one that lies ahead of its clock. */
static bool is_ahead(const struct web_read *read, const struct node_snapshot *snapshot)
{
    return read->group == CATALOG_GROUP && read->min_index > snapshot->index &&
           read->min_index > clk_meta_ms();
}

/* Answers, or waits (on). */
static void decide(struct web_read *read, enum err err, const struct node_snapshot *snapshot)
{
    if (err != ERR_OK) {
        fail(read, err);
        return;
    }
    bool enough = read->min_index == 0 || read->index == NULL || read->found > read->min_index;
    if (enough || read->expired || is_ahead(read, snapshot)) {
        finish(read, snapshot, read->found);
        return;
    }
    if (read->op.request->gone) {
        /* It left while the first read was under way; on_gone does not come twice. */
        struct http_request *request = read->op.request;
        detach(read);
        web_op_end(&read->op);
        http_request_cancel(request);
        return;
    }
    limit_foreign_wait(read, snapshot);
    wait_on(read);
    if (read->told > snapshot->index || read->losses != web_of(read)->losses) {
        make_due_later(read);
    }
}

static enum err find_index(struct web_slice *slice, const struct node_snapshot *snapshot)
{
    struct web_read *read = CONTAINER_OF(slice, struct web_read, slice);
    return read->index == NULL ? ERR_OK : read->index(read, snapshot->txn, &read->found);
}

static void on_index(struct web_slice *slice, enum err err, const struct node_snapshot *snapshot)
{
    decide(CONTAINER_OF(slice, struct web_read, slice), err, snapshot);
}

/* The newest change that it was told of and the snapshot shows. While changes come without a pause,
 * the last one may never be shown in time: then the first, so that the wait ends. */
static uint64_t newest_shown(const struct web_read *read, const struct node_snapshot *snapshot)
{
    if (read->told <= snapshot->index) {
        return read->told;
    }
    return read->told_first <= snapshot->index ? read->told_first : 0;
}

static void judge(struct web_read *read, const struct node_snapshot *snapshot)
{
    if (read->told_by_topics && read->waits && read->losses == web_of(read)->losses) {
        uint64_t shown = newest_shown(read, snapshot);
        read->found = shown > read->found ? shown : read->found;
        decide(read, ERR_OK, snapshot);
        return;
    }
    read->losses = web_of(read)->losses;
    read->slice.part = find_index;
    read->slice.done = on_index;
    enum err err = web_slice_start(web_of(read), &read->slice, snapshot);
    if (err != ERR_INCOMPLETE) {
        decide(read, err, snapshot);
    }
}

static void on_read(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct web_read *read = CONTAINER_OF(reading, struct web_read, reading);
    bool is_behind = err == ERR_TIMEOUT && read->falls_back && !node_is_cut_off(web_of(read)->node);
    if (is_behind && read->tries < CATCH_UP_TRIES) {
        /* There is a leader, and what this node has may be nothing yet. */
        read->tries++;
        read->call.deadline = loop_now(web_of(read)->loop) + (CLK_MS(FALL_BACK_MS) << read->tries);
        err = node_read(web_of(read)->edge, &read->call, NODE_CONSISTENT, &read->reading);
        CHECK(err == ERR_OK);
        return;
    }
    if (read->falls_back && !is_behind && (err == ERR_NO_LEADER || err == ERR_TIMEOUT)) {
        read->consistency = NODE_STALE;
        err = node_read(web_of(read)->edge, &read->call, NODE_STALE, &read->reading);
        CHECK(err == ERR_OK); /* it has called back */
        return;
    }
    if (err != ERR_OK) {
        fail(read, err == ERR_NOT_FOUND ? ERR_NO_LEADER : err); /* the replica is not open now */
        return;
    }
    if (read->stale_max_ms > 0 && snapshot->last_contact_ms > read->stale_max_ms) {
        read->stale_max_ms = 0;
        read->falls_back = false;
        read->consistency = NODE_CONSISTENT;
        err = node_read(web_of(read)->edge, &read->call, NODE_CONSISTENT, &read->reading);
        CHECK(err == ERR_OK); /* it has called back */
        return;
    }
    judge(read, snapshot);
}

/* ---- one look per turn and group for all that are due ---------------------------------------- */

struct look {
    struct node_reading reading;
    struct web *web;
    struct list now; /* struct web_read that are looked at */
    clk_ns until;
};

static struct web_read *first_of(const struct look *look)
{
    return CONTAINER_OF(look->now.next, struct web_read, due_link);
}

/* To the end of the other list, in one step however many they are. */
static void move_all_due(struct list *from, struct list *to)
{
    if (!list_empty(from)) {
        from->next->prev = to->prev;
        from->prev->next = to;
        to->prev->next = from->next;
        to->prev = from->prev;
        list_init(from);
    }
}

/* Many were woken at once: others are served before the rest of them is. */
static void look_next_turn(struct look *look)
{
    struct web *web = look->web;
    move_all_due(&look->now, &web->due);
    loop_timer_set(web->loop, &web->look_later, loop_now(web->loop), on_look_later);
}

/* With the state of one group: those of it that come next. */
static void on_look(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct look *look = CONTAINER_OF(reading, struct look, reading);
    raft_group_id group = first_of(look)->group;
    node_deliver_changes(look->web->edge, snapshot); /* for newest_shown */
    while (!list_empty(&look->now) && first_of(look)->group == group) {
        struct web_read *read = first_of(look);
        list_remove(&read->due_link);
        metric_add(&look->web->woken, 1);
        if (err != ERR_OK) {
            fail(read, err);
        } else if (read->slice.held == NULL) {
            judge(read, snapshot);
        } /* else it looks already, and what it was told meanwhile makes it look again */
        if (!list_empty(&look->now) && loop_clock() >= look->until) {
            look_next_turn(look);
        }
    }
}

static void look(struct loop_call *call)
{
    struct web *web = CONTAINER_OF(call, struct web, look);
    struct look now = {
        .reading = {.done = on_look}, .web = web, .until = loop_clock() + web->config.turn_time};
    list_init(&now.now);
    move_all_due(&web->due, &now.now);
    while (!list_empty(&now.now)) {
        struct node_call who = {.principal = BYTES_LITERAL("anonymous"),
                                .group = first_of(&now)->group};
        enum err err = node_read(web->edge, &who, NODE_STALE, &now.reading);
        if (err != ERR_OK) {
            on_look(&now.reading, err, NULL);
        }
    }
}

static void on_look_later(struct loop_timer *timer)
{
    struct web *web = CONTAINER_OF(timer, struct web, look_later);
    look(&web->look);
}

static void on_event(struct node_listener *listener, enum node_event event)
{
    struct web *web = CONTAINER_OF(listener, struct web, listener);
    if (event == NODE_EVENT_LEADER) {
        return;
    }
    web->losses++;
    LIST_FOREACH (link, &web->waits) {
        struct web_read *read = CONTAINER_OF(link, struct web_read, wait_link);
        read->expired = read->expired || event == NODE_EVENT_STOPPING;
        make_due(read);
    }
}

void web_waits_count(struct web *web, int by)
{
    web->wait_count += (size_t)by;
    metric_gauge_set(&web->waiting, (int64_t)web->wait_count);
}

void web_waits_init(struct web *web)
{
    list_init(&web->waits);
    list_init(&web->due);
    list_init(&web->slices);
    web->listener.event = on_event;
    node_listen(web->edge, &web->listener);
}

void web_waits_done(struct web *web)
{
    CHECK(list_empty(&web->waits));
    while (!list_empty(&web->slices)) { /* a door's own: those of requests have gone with them */
        web_slice_cancel(CONTAINER_OF(web->slices.next, struct web_slice, link));
    }
    node_unlisten(web->edge, &web->listener);
    loop_call_cancel(&web->look);
    loop_timer_cancel(web->loop, &web->look_later);
    loop_timer_cancel(web->loop, &web->next_slice);
}

/* ---- the beginning --------------------------------------------------------------------------- */

/* Before the first read, so that no change falls between the two. */
static enum err watch_topics(struct web_read *read)
{
    struct web *web = web_of(read);
    if (web->wait_count >= web->config.waiting_max) {
        return ERR_FULL;
    }
    enum err err = ERR_OK;
    for (size_t i = 0; err == ERR_OK && i < read->topic_count; i++) {
        const struct web_topic *topic = &read->topics[i];
        struct web_topic_watch *watch = &read->watches[i];
        watch->read = read;
        watch->watch.changed = on_changed;
        watch->watch.group = read->group;
        err = node_watch_add(web->edge, &watch->watch, topic->table, topic->key, topic->prefix);
        read->watch_count += err == ERR_OK ? 1 : 0;
    }
    return err;
}

void web_read_start(struct web_read *read)
{
    CHECK(read->answer != NULL);
    CHECK(read->topic_count <= WEB_TOPICS_MAX);
    struct web *web = web_of(read);
    list_init(&read->wait_link);
    list_init(&read->due_link);
    read->op.cancel = cancel;
    web_op_begin(&read->op);
    read->call = web_call(read->op.request);
    read->call.group = read->group;
    if (read->falls_back) {
        read->call.deadline = loop_now(web->loop) + CLK_MS(FALL_BACK_MS);
        read->consistency = node_is_cut_off(web->node) ? NODE_STALE : read->consistency;
    }
    read->reading.done = on_read;
    enum err err = ERR_OK;
    if (read->min_index > 0 && read->index != NULL) {
        http_request_rests(read->op.request);
        err = watch_topics(read);
    }
    if (err == ERR_OK) {
        err = node_read(web->edge, &read->call, read->consistency, &read->reading);
    }
    if (err != ERR_OK) {
        fail(read, err);
    }
}
