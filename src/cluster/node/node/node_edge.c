/* Edges: proposals and their results, the ring's other end, posts from other threads, events. */
#include "check/check.h"
#include "log/log_queue.h"
#include "loop/loop_delay.h"
#include "loop/loop_progress.h"
#include "mem/mem.h"
#include "node/node_priv.h"
#include "process/process.h"

#include <errno.h>
#include <string.h>

#define DEADLINE_DEFAULT CLK_S(10)

enum {
    DUTIES_CHUNKS = 16 /* answers of health checks come one by one */
};

struct post {
    struct list link;
    void (*fn)(void *self);
    void *self;
};

/* ---- proposals ------------------------------------------------------------------------------- */

enum err node_edge_to_core(struct node_edge *edge, struct core_msg *msg)
{
    enum err err = inbox_push(&edge->to_core, msg);
    if (err == ERR_OK) {
        edge->wake_core = true;
    }
    return err;
}

static clk_ns deadline_of(const struct node_edge *edge, const struct node_call *call)
{
    return call->deadline != 0 ? call->deadline : loop_now(edge->loop) + DEADLINE_DEFAULT;
}

static enum err propose_here(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                             struct bytes body, uint64_t id)
{
    struct core_msg *msg = node_core_msg_new(CORE_PROPOSE, call->principal.len + body.len);
    msg->tag = id;
    msg->group = node_group_of(call);
    msg->command_kind = kind;
    msg->deadline = deadline_of(edge, call);
    msg->principal_len = (uint32_t)call->principal.len;
    msg->body_len = (uint32_t)body.len;
    msg->leaves_room = call->leaves_room;
    memcpy(msg->trace_id, call->trace_id, sizeof(msg->trace_id));
    if (call->principal.len > 0) {
        memcpy(msg->bytes, call->principal.data, call->principal.len);
    }
    if (body.len > 0) {
        memcpy(msg->bytes + call->principal.len, body.data, body.len);
    }
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        mem_free(msg);
    }
    return err;
}

enum err node_propose(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                      struct bytes body, struct node_proposal *proposal)
{
    CHECK(proposal->done != NULL);
    if (body.len > MACHINE_COMMAND_MAX || call->principal.len > MACHINE_PRINCIPAL_MAX) {
        return ERR_TOO_LARGE;
    }
    if (machine_level(edge->node->cfg.machine, kind, body) > node_level(edge->node)) {
        return ERR_UNSUPPORTED;
    }
    if (request_table_count(&edge->proposals) >= EDGE_PENDING_MAX) {
        return ERR_FULL;
    }
    uint64_t id = request_table_add(&edge->proposals, &proposal->request, REQUEST_PEER_LOCAL);
    enum err err = call->via != 0 ? node_pass(edge, call, kind, body, id)
                                  : propose_here(edge, call, kind, body, id);
    if (err != ERR_OK) {
        node_propose_cancel(edge, proposal);
    }
    return err;
}

void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal)
{
    request_table_remove(&edge->proposals, &proposal->request);
}

void node_proposal_end(struct node_edge *edge, uint64_t tag, enum err err,
                       const struct node_result *result)
{
    struct pending_request *request = request_table_take(&edge->proposals, REQUEST_PEER_LOCAL, tag);
    if (request != NULL) {
        struct node_proposal *proposal = CONTAINER_OF(request, struct node_proposal, request);
        proposal->done(proposal, err, result);
    }
}

void node_feed_result(struct node_edge *edge, uint64_t tag, const struct node_result *result)
{
    node_proposal_end(edge, tag, ERR_OK, result);
}

/* ---- the ring -------------------------------------------------------------------------------- */

static void take_batches(struct node_edge *edge)
{
    struct batch *batch = NULL;
    while ((batch = inbox_pop(&edge->from_apply)) != NULL) {
        list_push_back(&edge->batches, &batch->link);
    }
}

static void free_batch(struct node_edge *edge, struct batch *batch)
{
    (void)atomic_fetch_sub_explicit(&edge->backlog, 1, memory_order_relaxed);
    buf_done(&batch->items);
    mem_free(batch);
}

/* Tells all batches up to a transaction that the store shows. If a callback comes back here
 * (node_deliver_changes), the inner call delivers nothing. */
void node_edge_tell(struct node_edge *edge, uint64_t upto)
{
    take_batches(edge);
    if (edge->telling) {
        return;
    }
    edge->telling = true;
    bool lost = false;
    while (!list_empty(&edge->batches)) {
        struct batch *batch = CONTAINER_OF(edge->batches.next, struct batch, link);
        if (batch->number > upto) {
            break;
        }
        list_remove(&batch->link);
        lost = lost || batch->lost_changes;
        node_feed_tell(edge, batch);
        free_batch(edge, batch);
    }
    edge->telling = false;
    if (edge->missed != 0 && upto >= edge->missed) {
        edge->missed = 0;
        lost = true;
    }
    if (lost) {
        node_edge_event(edge, NODE_EVENT_LAGGED);
    }
}

/* ---- events, posts, messages from core ------------------------------------------------------- */

void node_listen(struct node_edge *edge, struct node_listener *listener)
{
    CHECK(listener->event != NULL);
    list_push_back(&edge->listeners, &listener->link);
}

void node_unlisten(struct node_edge *edge, struct node_listener *listener)
{
    (void)edge;
    list_remove(&listener->link);
}

void node_edge_event(struct node_edge *edge, enum node_event event)
{
    struct list told;
    list_init(&told);
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->listeners)) != NULL) { /* a callback may unlisten any */
        list_push_back(&told, link);
        struct node_listener *listener = CONTAINER_OF(link, struct node_listener, link);
        listener->event(listener, event);
    }
    while ((link = list_pop_front(&told)) != NULL) {
        list_push_back(&edge->listeners, link);
    }
}

enum err node_edge_post(struct node_edge *edge, void (*fn)(void *self), void *self)
{
    struct post *post = mem_alloc(sizeof(*post));
    post->fn = fn;
    post->self = self;
    (void)pthread_mutex_lock(&edge->post_lock);
    list_push_back(&edge->posts, &post->link);
    (void)pthread_mutex_unlock(&edge->post_lock);
    atomic_store_explicit(&edge->has_posts, true, memory_order_release);
    loop_wake(edge->loop);
    return ERR_OK;
}

/* What other edges had sent before somebody posted comes first: the post may end what it is for. */
static void run_posts(struct node_edge *edge)
{
    while (atomic_exchange_explicit(&edge->has_posts, false, memory_order_acquire)) {
        struct list posts;
        struct list *link = NULL;
        list_init(&posts);
        (void)pthread_mutex_lock(&edge->post_lock);
        while ((link = list_pop_front(&edge->posts)) != NULL) {
            list_push_back(&posts, link);
        }
        (void)pthread_mutex_unlock(&edge->post_lock);
        lanes_read(edge->lanes);
        while ((link = list_pop_front(&posts)) != NULL) {
            struct post *post = CONTAINER_OF(link, struct post, link);
            post->fn(post->self);
            mem_free(post);
        }
    }
}

static void on_core_msg(struct node_edge *edge, const struct edge_msg *msg)
{
    switch (msg->kind) {
    case EDGE_PROPOSAL_FAILED:
        node_proposal_end(edge, msg->tag, msg->err, NULL);
        break;
    case EDGE_READ_READY:
        node_read_round(edge, msg->tag, msg->err, msg->index);
        break;
    case EDGE_EVENT:
        node_edge_event(edge, msg->event);
        break;
    case EDGE_ANSWER:
        node_ask_told(edge, msg->from, msg->tag, msg->err, bytes_of(msg->body, msg->body_len));
        break;
    case EDGE_PEER_DOWN:
        edge->down_at[msg->from] = loop_now(edge->loop);
        node_ask_lost(edge, msg->from);
        break;
    case EDGE_BACKUP:
        node_backup_piece(edge, msg);
        break;
    case EDGE_FRAME:
        node_frame_told(edge->node, msg->from, msg->frame_kind, bytes_of(msg->body, msg->body_len));
        break;
    case EDGE_TRANSFER:
        node_members_transferred(edge, msg->tag, msg->err);
        break;
    case EDGE_GROUPS:
        node_groups_told(edge, msg);
        break;
    case EDGE_LANE:
    case EDGE_LANES_DOWN:
        node_lanes_on_msg(edge, msg);
        break;
    }
}

static void on_from_core(struct loop_inbox *inbox)
{
    struct node_edge *edge = CONTAINER_OF(inbox, struct node_edge, from_core);
    struct edge_msg *msg = NULL;
    while ((msg = inbox_pop(inbox)) != NULL) {
        on_core_msg(edge, msg);
        mem_free(msg);
    }
}

static void on_from_apply(struct loop_inbox *inbox)
{
    take_batches(CONTAINER_OF(inbox, struct node_edge, from_apply));
}

static void on_turn_end(struct loop_hook *hook)
{
    struct node_edge *edge = CONTAINER_OF(hook, struct node_edge, hook);
    run_posts(edge);
    if (edge->resting) {
        return;
    }
    bool waits = request_table_count(&edge->read_rounds) > 0 || edge->missed != 0;
    atomic_store_explicit(&edge->waits, waits, memory_order_relaxed);
    if (waits) {
        atomic_thread_fence(memory_order_seq_cst); /* what is shown is seen now, or wakes this */
    }
    node_edge_tell(edge, atomic_load_explicit(&edge->node->shown, memory_order_acquire));
    node_read_turn(edge);
    if (edge == node_duties(edge->node)) {
        node_soft_turn(edge->node);
    }
    if (edge->wake_core) {
        edge->wake_core = false;
        inbox_wake(&edge->to_core);
    }
}

/* ---- life ------------------------------------------------------------------------------------ */

static void on_lanes_closed(void *self)
{
    *(bool *)self = true;
}

static void *thread_main(void *arg)
{
    struct node_edge *edge = arg;
    const bool is_controller = edge == node_duties(edge->node);
    if (!is_controller) {
        log_queue_use();
    }
    loop_progress_name_thread(is_controller ? "controller thread" : "I/O thread", is_controller);
    loop_run(edge->loop);
    bool closed = edge->resting;
    if (!closed) {
        lanes_close(edge->lanes, on_lanes_closed, &closed);
    }
    while (!closed) {
        loop_turn(edge->loop, CLK_MS(10));
    }
    return NULL;
}

size_t node_edge_inbox_items(const struct node_edge *edge)
{
    return edge == node_duties(edge->node) ? CONTROLLER_THREAD_INBOX_ITEMS : INBOX_ITEMS;
}

static void init_request_table(struct node_edge *edge, struct request_table *table)
{
    request_table_init_prefixed(table, loop_rnd(edge->loop), (uint16_t)(edge->number + 1));
}

static void clear_request_table(struct node_edge *edge, struct request_table *table)
{
    (void)edge;
    request_table_clear(table);
}

static void each_request_table(struct node_edge *edge,
                               void (*visit)(struct node_edge *edge, struct request_table *table))
{
    struct request_table *const tables[] = {&edge->proposals, &edge->read_rounds,
                                            &edge->backups,   &edge->transfers,
                                            &edge->asks,      &edge->group_asks};
    for (size_t i = 0; i < COUNT_OF(tables); i++) {
        visit(edge, tables[i]);
    }
}

enum err node_edge_start(struct node *node, uint32_t number, struct err_note *note)
{
    struct node_edge *edge = &node->edges[number];
    edge->node = node;
    edge->number = number;
    struct loop_config cfg = {.backend = (enum loop_backend)node->cfg.loop_backend,
                              .recv_chunks = edge == node_duties(node) ? DUTIES_CHUNKS : 0};
    process_random(&cfg.seed, sizeof(cfg.seed));
    process_random(&edge->seed, sizeof(edge->seed));
    enum err err = loop_new(&cfg, &edge->loop, note);
    if (err != ERR_OK) {
        return err;
    }
    loop_share_delays(edge->loop, node->core.loop);
    each_request_table(edge, init_request_table);
    map_init(&edge->watch_sets, 256);
    list_init(&edge->batches);
    list_init(&edge->listeners);
    list_init(&edge->passes);
    list_init(&edge->guests);
    map_init(&edge->group_vias, 16);
    list_init(&edge->restores);
    list_init(&edge->posts);
    (void)pthread_mutex_init(&edge->post_lock, NULL);
    edge->jobs = jobs_new(node->workers, edge->loop);
    inbox_init(&edge->from_core, edge->loop, node_edge_inbox_items(edge), on_from_core);
    inbox_init(&edge->from_apply, edge->loop, node_edge_inbox_items(edge), on_from_apply);
    /* Their hook first: reads that other edges' messages begin leave in the same turn. */
    const struct lanes_cfg lanes = {.loop = edge->loop,
                                    .node = node->cfg.id,
                                    .edge = number,
                                    .controller_thread = node->edge_count - 1,
                                    .sides = node->sides,
                                    .self = edge,
                                    .lost = node_lane_lost};
    edge->lanes = lanes_new(&lanes);
    loop_hook_add(edge->loop, &edge->hook, on_turn_end);
    node_frames_init(edge);
    node_read_init(edge);
    for (uint32_t i = 0; i < EDGE_READERS && err == ERR_OK; i++) {
        err = store_reader_new(node->store, &edge->views[i].reader);
    }
    return err;
}

void node_edges_meet(struct node *node)
{
    struct lanes *all[EDGES_MAX];
    for (uint32_t i = 0; i < node->edge_count; i++) {
        all[i] = node->edges[i].lanes;
    }
    lanes_meet(all, node->edge_count);
}

void node_edge_run(struct node_edge *edge)
{
    check_resource(pthread_create(&edge->thread, NULL, thread_main, edge), "create a thread");
}

struct rest {
    struct node_edge *edge;
    sem_t done;
};

static void on_rest(void *self)
{
    struct rest *call = self;
    int rc = sem_post(&call->done);
    CHECK(rc == 0);
}

static void rest(void *self)
{
    struct rest *call = self;
    call->edge->resting = true;
    call->edge->node->cfg.payloads->leave(call->edge->node->payloads, call->edge);
    node_read_done(call->edge);
    lanes_close(call->edge->lanes, on_rest, call);
}

void node_edge_rest(struct node_edge *edge)
{
    struct rest call = {.edge = edge};
    int rc = sem_init(&call.done, 0, 0);
    CHECK(rc == 0);
    enum err err = node_edge_post(edge, rest, &call);
    CHECK(err == ERR_OK);
    while (sem_wait(&call.done) != 0) {
        CHECK(errno == EINTR);
    }
    (void)sem_destroy(&call.done);
}

static void drop_all(struct node_edge *edge)
{
    struct edge_msg *msg = NULL;
    while ((msg = inbox_pop(&edge->from_core)) != NULL) {
        node_lanes_refuse(msg);
        mem_free(msg);
    }
    take_batches(edge);
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->batches)) != NULL) {
        free_batch(edge, CONTAINER_OF(link, struct batch, link));
    }
    while ((link = list_pop_front(&edge->posts)) != NULL) {
        mem_free(CONTAINER_OF(link, struct post, link));
    }
}

void node_edge_stop(struct node_edge *edge)
{
    if (edge->loop == NULL) {
        return;
    }
    node_restores_free(edge);
    jobs_free(edge->jobs);
    node_pass_done(edge);
    node_read_done(edge);
    drop_all(edge);
    loop_hook_remove(&edge->hook);
    lanes_free(edge->lanes);
    inbox_done(&edge->from_core);
    inbox_done(&edge->from_apply);
    each_request_table(edge, clear_request_table);
    node_watch_done(edge);
    (void)pthread_mutex_destroy(&edge->post_lock);
    loop_free(edge->loop);
    edge->loop = NULL;
}

uint32_t node_edge_count(const struct node *node)
{
    return node->edge_count - 1;
}

struct node_edge *node_edge_at(struct node *node, uint32_t number)
{
    CHECK(number < node->edge_count);
    return &node->edges[number];
}

struct node_edge *node_duties(struct node *node)
{
    return &node->edges[node->edge_count - 1];
}

struct loop *node_edge_loop(struct node_edge *edge)
{
    return edge->loop;
}

uint32_t node_edge_number(const struct node_edge *edge)
{
    return edge->number;
}

struct node *node_edge_node(struct node_edge *edge)
{
    return edge->node;
}

void node_changes_set(struct node_edge *edge, struct changes *changes)
{
    edge->changes = changes;
}

struct changes *node_changes(const struct node_edge *edge)
{
    return edge->changes;
}

void node_news_set(struct node_edge *edge, struct news *news)
{
    edge->news = news;
}

struct news *node_news(const struct node_edge *edge)
{
    return edge->news;
}

void node_topics_set(struct node_edge *edge, struct topics *topics)
{
    edge->topics = topics;
}

struct topics *node_topics(const struct node_edge *edge)
{
    return edge->topics;
}

void node_callers_set(struct node_edge *edge, struct token_cache *callers)
{
    edge->callers = callers;
}

struct token_cache *node_callers(const struct node_edge *edge)
{
    return edge->callers;
}

void node_broker_set(struct node_edge *edge, struct broker *broker)
{
    edge->broker = broker;
}

struct broker *node_broker(const struct node_edge *edge)
{
    return edge->broker;
}

struct lanes *node_lanes(const struct node_edge *edge)
{
    return edge->lanes;
}
