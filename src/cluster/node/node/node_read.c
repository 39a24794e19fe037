/* Reads on an edge: stale ones at once, consistent ones after a read index of the leader.
 *
 *   node_read --> reads_new --one CORE_READ per turn--> read_rounds --EDGE_READ_READY--> wait
 *                     ^                                     |                             |
 *                     +-- 10 ms, reads_again <- no leader --+          done <-- applied --+
 *
 * All consistent reads of a turn in one group share one round. A round that fails (no leader,
 * leadership lost) puts its reads back until their deadlines pass. */
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_priv.h"

#define READ_DEADLINE_DEFAULT CLK_S(10)
#define READ_RETRY            CLK_MS(10)
#define EXPIRE_EVERY          CLK_MS(100)

struct read_round {
    struct pending_request request;
    struct list reads;
    raft_group_id group;
    uint64_t index; /* 0: not answered yet */
};

static void fill_contact(const struct node_edge *edge, struct node_snapshot *snapshot)
{
    const struct node *node = edge->node;
    clk_ns heard = atomic_load_explicit(&node->leader_heard, memory_order_relaxed);
    clk_ns now = loop_now(edge->loop);
    snapshot->known_leader = atomic_load_explicit(&node->leader, memory_order_relaxed) != 0;
    snapshot->had_leader = heard != 0;
    if (!atomic_load_explicit(&node->leads, memory_order_relaxed) && now > heard) {
        snapshot->last_contact_ms = (now - heard) / CLK_MS(1);
    }
}

/* A snapshot that is being installed replaces the rows over several transactions; what lies between
 * has index 0 and must not be shown. The flag is up before the first of them and goes down after
 * the index is published, so one of the two tells. */
bool node_read_is_partial(const struct node *node, uint64_t index)
{
    if (index > 0) {
        return false;
    }
    bool installing = atomic_load_explicit(&node->installing, memory_order_acquire);
    return installing || atomic_load_explicit(&node->committed, memory_order_acquire) > 0;
}

static void close_view(struct edge_view *view)
{
    if (view->open) {
        view->open = false;
        view->group = 0;
        store_read_end(view->reader);
    }
}

/* The newest state of the group: what the view shows already, or a new snapshot. */
static enum err open_view(struct edge_view *view, raft_group_id group)
{
    if (!view->open || !store_read_is_newest(view->reader)) {
        close_view(view);
        enum err err = store_read_begin(view->reader);
        if (err != ERR_OK) {
            return err;
        }
        view->open = true;
    }
    if (view->group == group) {
        return ERR_OK;
    }
    view->group = group;
    store_read_tables(view->reader, group, &view->txn);
    return table_applied(&view->txn, &view->index);
}

/* ERR_FULL: the state is being replaced, or reads were started inside of reads too deeply. */
static enum err take_snapshot(struct node_edge *edge, struct edge_view *view, raft_group_id group,
                              struct node_snapshot *snapshot)
{
    enum err err = open_view(view, group);
    if (err != ERR_OK) {
        close_view(view);
        return err;
    }
    /* Of a data group the index alone shows it: every log begins with an entry. */
    bool partial =
        group == META_GROUP ? node_read_is_partial(edge->node, view->index) : view->index == 0;
    if (partial || atomic_load_explicit(&edge->node->diverged, memory_order_acquire)) {
        return ERR_FULL;
    }
    *snapshot = (struct node_snapshot){.txn = &view->txn, .index = view->index};
    return ERR_OK;
}

/* Delivers the changes that the view shows. Returns false if a callback has canceled the read. */
static bool deliver_before_read(struct node_edge *edge, const struct edge_view *view,
                                struct node_reading *reading)
{
    struct list served;
    list_init(&served);
    list_push_back(&served, &reading->link);
    node_edge_tell(edge, store_read_number(view->reader));
    return list_pop_front(&served) != NULL;
}

/* A stale read runs inside its caller, whose state no other callback may change. A consistent read
 * is completed by the loop, with no caller below it. */
static void serve(struct node_edge *edge, struct node_reading *reading,
                  enum node_consistency consistency)
{
    if (edge->view_depth == EDGE_READERS) {
        reading->done(reading, ERR_FULL, NULL);
        return;
    }
    struct edge_view *view = &edge->views[edge->view_depth];
    struct node_snapshot snapshot;
    enum err err = take_snapshot(edge, view, reading->group, &snapshot);
    if (err != ERR_OK) {
        reading->done(reading, err, NULL);
        return;
    }
    edge->view_depth++;
    if (consistency == NODE_STALE || deliver_before_read(edge, view, reading)) {
        fill_contact(edge, &snapshot);
        reading->done(reading, ERR_OK, &snapshot);
    }
    edge->view_depth--;
}

enum err node_read(struct node_edge *edge, const struct node_call *call,
                   enum node_consistency consistency, struct node_reading *reading)
{
    CHECK(reading->done != NULL && list_is_idle(&reading->link));
    list_init(&reading->link);
    reading->group = node_group_of(call);
    if (consistency == NODE_STALE) {
        serve(edge, reading, NODE_STALE);
        return ERR_OK;
    }
    reading->deadline =
        call->deadline != 0 ? call->deadline : loop_now(edge->loop) + READ_DEADLINE_DEFAULT;
    list_push_back(&edge->reads_new, &reading->link);
    return ERR_OK;
}

void node_read_cancel(struct node_edge *edge, struct node_reading *reading)
{
    (void)edge;
    list_remove(&reading->link);
}

void node_deliver_changes(struct node_edge *edge, const struct node_snapshot *snapshot)
{
    struct edge_view *view = &edge->views[0];
    if (edge->resting || edge->view_depth != (snapshot != NULL ? 1 : 0) ||
        atomic_load_explicit(&edge->backlog, memory_order_relaxed) == 0) {
        return;
    }
    if (snapshot == NULL && open_view(view, META_GROUP) != ERR_OK) {
        close_view(view); /* the caller's read reports the error */
        return;
    }
    node_edge_tell(edge, store_read_number(view->reader));
}

struct peeking {
    struct node_reading reading;
    node_peek_fn *fn;
    void *context;
    enum err err;
};

static void on_peek(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct peeking *peek = CONTAINER_OF(reading, struct peeking, reading);
    peek->err = err == ERR_OK ? peek->fn(peek->context, snapshot->txn) : err;
}

enum err node_peek(struct node_edge *edge, raft_group_id group, node_peek_fn *fn, void *context)
{
    struct peeking peek = {.reading = {.done = on_peek}, .fn = fn, .context = context};
    enum err err = node_read(edge, &(struct node_call){.group = group}, NODE_STALE, &peek.reading);
    return err == ERR_OK ? peek.err : err;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void move_all(struct list *from, struct list *to)
{
    struct list *link = NULL;
    while ((link = list_pop_front(from)) != NULL) {
        list_push_back(to, link);
    }
}

static void free_round(struct node_edge *edge, struct read_round *round)
{
    request_table_remove(&edge->read_rounds, &round->request);
    mem_free(round);
}

/* Whose leader is asked. */
static raft_group_id log_of(struct list *link)
{
    raft_group_id group = CONTAINER_OF(link, struct node_reading, link)->group;
    return group == CATALOG_GROUP ? META_GROUP : group;
}

static void move_group(struct list *from, struct list *to, raft_group_id group)
{
    LIST_FOREACH_SAFE (link, after, from) {
        if (log_of(link) == group) {
            list_remove(link);
            list_push_back(to, link);
        }
    }
}

/* For the group of the oldest read. False: the core has no room now. */
static bool start_round(struct node_edge *edge)
{
    raft_group_id group = log_of(edge->reads_new.next);
    struct core_msg *msg = node_core_msg_new(CORE_READ, 0);
    msg->group = group;
    struct read_round *round = mem_alloc(sizeof(*round));
    msg->tag = request_table_add(&edge->read_rounds, &round->request, REQUEST_PEER_LOCAL);
    if (node_edge_to_core(edge, msg) != ERR_OK) {
        free_round(edge, round);
        mem_free(msg);
        return false;
    }
    round->group = group;
    list_init(&round->reads);
    move_group(&edge->reads_new, &round->reads, group);
    return true;
}

/* Trying again would not help. */
static void fail_round(struct node_edge *edge, struct read_round *round, enum err err)
{
    struct list reads;
    list_init(&reads);
    move_all(&round->reads, &reads);
    free_round(edge, round);
    struct list *link = NULL;
    while ((link = list_pop_front(&reads)) != NULL) { /* a callback may cancel any other read */
        struct node_reading *reading = CONTAINER_OF(link, struct node_reading, link);
        reading->done(reading, err, NULL);
    }
}

void node_read_round(struct node_edge *edge, uint64_t id, enum err err, uint64_t index)
{
    struct pending_request *request =
        request_table_find(&edge->read_rounds, REQUEST_PEER_LOCAL, id);
    if (request == NULL) {
        return;
    }
    struct read_round *round = CONTAINER_OF(request, struct read_round, request);
    if (err == ERR_OK) {
        round->index = index;
    } else if (err == ERR_NOT_FOUND) {
        fail_round(edge, round, err);
    } else {
        move_all(&round->reads, &edge->reads_again);
        free_round(edge, round);
        edge->read_retry_at = loop_now(edge->loop) + READ_RETRY;
    }
}

static void serve_rounds(struct node_edge *edge)
{
    if (atomic_load_explicit(&edge->node->installing, memory_order_acquire) ||
        atomic_load_explicit(&edge->node->diverged, memory_order_acquire)) {
        return; /* the store shows no whole state now; its end wakes this edge */
    }
    uint64_t committed = atomic_load_explicit(&edge->node->committed, memory_order_acquire);
    LIST_FOREACH_SAFE (link, after, &edge->read_rounds.entries) {
        struct read_round *round = CONTAINER_OF(link, struct read_round, request.link);
        /* Of data groups the core tells an index when it is applied. */
        if (round->index == 0 || (round->group == META_GROUP && round->index > committed)) {
            continue;
        }
        struct list reads;
        list_init(&reads);
        move_all(&round->reads, &reads);
        free_round(edge, round);
        struct list *read = NULL;
        while ((read = list_pop_front(&reads)) != NULL) {
            serve(edge, CONTAINER_OF(read, struct node_reading, link), NODE_CONSISTENT);
        }
        /* callbacks may have changed the list: look again */
        after = edge->read_rounds.entries.next;
        if (after == &edge->read_rounds.entries) {
            break;
        }
    }
}

static void take_expired(struct list *reads, clk_ns now, struct list *expired)
{
    LIST_FOREACH_SAFE (link, after, reads) {
        if (CONTAINER_OF(link, struct node_reading, link)->deadline <= now) {
            list_remove(link);
            list_push_back(expired, link);
        }
    }
}

static void on_read_timer(struct loop_timer *timer)
{
    struct node_edge *edge = CONTAINER_OF(timer, struct node_edge, read_timer);
    clk_ns now = loop_now(edge->loop);
    struct list expired;
    list_init(&expired);
    take_expired(&edge->reads_new, now, &expired);
    take_expired(&edge->reads_again, now, &expired);
    LIST_FOREACH (link, &edge->read_rounds.entries) {
        take_expired(&CONTAINER_OF(link, struct read_round, request.link)->reads, now, &expired);
    }
    bool leader = atomic_load_explicit(&edge->node->leader, memory_order_relaxed) != 0;
    struct list *link = NULL;
    while ((link = list_pop_front(&expired)) != NULL) { /* a callback may cancel any other read */
        struct node_reading *reading = CONTAINER_OF(link, struct node_reading, link);
        reading->done(reading, leader ? ERR_TIMEOUT : ERR_NO_LEADER, NULL);
    }
}

/* The timer serves both ends: asking again, and passed deadlines. */
static void arm(struct node_edge *edge)
{
    bool again = !list_empty(&edge->reads_again);
    if (list_empty(&edge->reads_new) && request_table_count(&edge->read_rounds) == 0 && !again) {
        return;
    }
    clk_ns at = loop_now(edge->loop) + EXPIRE_EVERY;
    at = again && edge->read_retry_at < at ? edge->read_retry_at : at;
    if (!loop_timer_is_set(&edge->read_timer) || at < edge->read_timer_at) {
        edge->read_timer_at = at;
        loop_timer_set(edge->loop, &edge->read_timer, at, on_read_timer);
    }
}

void node_read_turn(struct node_edge *edge)
{
    serve_rounds(edge);
    if (loop_now(edge->loop) >= edge->read_retry_at) {
        move_all(&edge->reads_again, &edge->reads_new);
    }
    bool room = true;
    while (room && !list_empty(&edge->reads_new)) {
        room = start_round(edge); /* else in the next turn */
    }
    arm(edge);
    /* Not over the loop's sleep: the store cannot reuse the pages of an old snapshot. */
    for (uint32_t i = 0; i < EDGE_READERS; i++) {
        close_view(&edge->views[i]);
    }
}

void node_read_init(struct node_edge *edge)
{
    list_init(&edge->reads_new);
    list_init(&edge->reads_again);
    list_init(&edge->held);
}

void node_read_done(struct node_edge *edge)
{
    CHECK(edge->held_count == 0);
    for (uint32_t i = 0; i < EDGE_READERS; i++) {
        close_view(&edge->views[i]);
        store_reader_free(edge->views[i].reader);
        edge->views[i].reader = NULL;
    }
    loop_timer_cancel(edge->loop, &edge->read_timer);
    LIST_FOREACH_SAFE (link, after, &edge->read_rounds.entries) {
        free_round(edge, CONTAINER_OF(link, struct read_round, request.link));
    }
}
