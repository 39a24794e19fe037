/* Implements the parts of the lanes within one node: the table of message kinds, the rings between
 * edge threads, and the work at the end of each loop turn. */
#include "lanes/lanes.h"

#include "lanes/lanes_priv.h"

#include "check/check.h"
#include "mem/mem.h"

/* clang-format off */
static const struct lanes_message_kind_limits ROWS[LANES_KINDS] = {
    /* Columns: name, feature level, maximum message size, window. */
    [LANES_INTERNAL]    = {"own",    2,    64,              0},
    [LANES_BROADCAST]   = {"news",   2,    1024 * 1024,     2 * 1024 * 1024},
    [LANES_LEASE]  = {"lease",  2,    16 * 1024,       1024 * 1024},
    [LANES_REQUEST]    = {"ask",    2,    8 * 1024,        512 * 1024},
    [LANES_RESPONSE] = {"answer", 2,    5 * 1024 * 1024, 16 * 1024 * 1024},
    [LANES_PROPOSE] = {"propose", 2,  9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_AP]   = {"soft",   2,    3 * 1024 * 1024, 8 * 1024 * 1024},
    [LANES_AP_WAIT] = {"soft-wait", 2, 64,           64 * 1024},
    [LANES_RENEW]  = {"renew",  2,    4096,            64 * 1024},
    [LANES_LOCK_RENEW]   = {"keep",   2,    64,              256 * 1024},
    [LANES_LOCK_RENEWED]   = {"kept",   2,    64,              512 * 1024},
    [LANES_PING]   = {"ping",   2,    256,             16 * 1024},
    [LANES_BROKER] = {"broker", 2,    9 * 1024 * 1024, 20 * 1024 * 1024},
    [LANES_STREAM] = {"stream", 2,    9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_PAYLOAD] = {"payload", 2,  9 * 1024 * 1024, 20 * 1024 * 1024},
    [LANES_PULL]   = {"pull",   2,    9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_LOGS]   = {"logs",   2,    1024 * 1024 + 256, 8 * 1024 * 1024},
    [LANES_SEARCH] = {"search", 2,    2 * 1024 * 1024,   4 * 1024 * 1024},
    [LANES_TAIL]   = {"tail",   2,    1024 * 1024 + 256, 4 * 1024 * 1024},
    [LANES_GAUGES] = {"gauges", 2,    4 * 1024 * 1024, 8 * 1024 * 1024},
    [LANES_ARTIFACT] = {"artifact", 2, 1024 * 1024 + 256, 4 * 1024 * 1024},
    [LANES_BACKLOG] = {"backlog", 2,  1024,            256 * 1024},
    [LANES_TUNNEL] = {"tunnel", 3,    512 * 1024,      4 * 1024 * 1024},
    [LANES_MISSED_LOOKUP] = {"missed_lookup", 4, 4096, 64 * 1024},
    [LANES_SPAN_SUMMARIES] = {"span_summaries", 4, 64 * 1024, 4 * 1024 * 1024},
    [LANES_METRICS] = {"metrics", 4,  1024 * 1024 + 256, 8 * 1024 * 1024},
};

/* clang-format on */

const struct lanes_message_kind_limits *lanes_limits_of_message_kind(enum lanes_message_kind kind)
{
    CHECK(kind < LANES_KINDS);
    return &ROWS[kind];
}

static void noop_to_force_loop_turn(struct loop_call *call)
{
    (void)call; /* only forces a loop turn; on_turn_end does the work */
}

void lanes_schedule_turn(struct lanes *lanes)
{
    loop_defer(lanes->cfg.loop, &lanes->again, noop_to_force_loop_turn);
}

static void deliver_to_handler(struct lanes *lanes, const struct lanes_record_header *head,
                               struct bytes body)
{
    struct lanes_handler *handler = lanes->handlers[head->kind];
    if (handler != NULL) {
        handler->message(handler, (struct lanes_node_thread_address){head->node, head->from}, body);
    }
}

static uint32_t resolve_destination_edge(const struct lanes *lanes, uint32_t edge)
{
    if (edge == LANES_CONTROLLER_THREAD) {
        return lanes->cfg.controller_thread;
    }
    /* The controller thread has the last edge number, so its number is also the number of client
     * edge threads. */
    return edge >= LANES_SPREAD && lanes->cfg.controller_thread > 0
               ? (edge - LANES_SPREAD) % lanes->cfg.controller_thread
               : edge;
}

/* ---- writing to an edge ---------------------------------------------------------------------- */

static struct lanes_inter_thread_ring *get_or_create_ring(struct lanes *lanes, uint32_t edge)
{
    struct lanes_inter_thread_ring *_Atomic *place = &lanes->all[edge]->in[lanes->cfg.edge];
    struct lanes_inter_thread_ring *to = atomic_load_explicit(place, memory_order_relaxed);
    if (to == NULL) {
        to = mem_alloc_aligned(64, sizeof(*to));
        ring_init(&to->ring, LANES_RING_BYTES);
        atomic_store_explicit(place, to, memory_order_release);
    }
    return to;
}

/* Reserves a record in the ring to `edge` and writes its header. Returns where to write the `len`
 * bytes of the body, or NULL if the ring is full. */
static uint8_t *reserve_ring_record(struct lanes *lanes, uint32_t edge,
                                    const struct lanes_record_header *head, size_t len)
{
    uint8_t *at = ring_reserve(&get_or_create_ring(lanes, edge)->ring, sizeof(*head) + len);
    if (at == NULL) {
        return NULL;
    }
    memcpy(at, head, sizeof(*head));
    lanes->written |= 1u << edge;
    lanes_schedule_turn(lanes);
    return at + sizeof(*head);
}

/* Copies a large message to the heap, and puts a pointer to the copy into the ring. */
static enum err send_large_message_by_pointer(struct lanes *lanes, uint32_t edge,
                                              struct lanes_record_header head, struct bytes body)
{
    struct lanes_inter_thread_ring *to = get_or_create_ring(lanes, edge);
    if (atomic_load(&to->heap_bytes) > LANES_HEAP_BYTES_MAX) {
        ring_mark_producer_blocked(&to->ring);
        if (atomic_load(&to->heap_bytes) > LANES_HEAP_BYTES_MAX) {
            return ERR_FULL;
        }
    }
    struct lanes_large_message_pointer heap_body = {.len = body.len};
    head.is_on_heap = true;
    uint8_t *at = reserve_ring_record(lanes, edge, &head, sizeof(heap_body));
    if (at == NULL) {
        return ERR_FULL;
    }
    heap_body.data = mem_resize(NULL, body.len);
    memcpy(heap_body.data, body.data, body.len);
    memcpy(at, &heap_body, sizeof(heap_body));
    (void)atomic_fetch_add(&to->heap_bytes, body.len);
    return ERR_OK;
}

/* Writes a message to the ring to `edge`. After ERR_FULL, that edge thread wakes this thread once
 * it has read some messages. */
static enum err write_message_to_ring(struct lanes *lanes, uint32_t edge,
                                      const struct lanes_record_header *head, struct bytes body)
{
    if (body.len > LANES_INLINE_MAX) {
        return send_large_message_by_pointer(lanes, edge, *head, body);
    }
    uint8_t *at = reserve_ring_record(lanes, edge, head, body.len);
    if (at != NULL && body.len > 0) {
        memcpy(at, body.data, body.len);
    }
    return at != NULL ? ERR_OK : ERR_FULL;
}

enum err lanes_call(struct lanes *lanes, uint32_t edge, void (*fn)(void *self), void *self)
{
    CHECK(edge < lanes->edge_count && fn != NULL);
    const struct lanes_cross_thread_call run = {fn, self};
    const struct lanes_record_header head = {.node = lanes->cfg.node,
                                             .from = (uint8_t)lanes->cfg.edge};
    return write_message_to_ring(lanes, edge, &head, bytes_of(&run, sizeof(run)));
}

enum err lanes_send(struct lanes *lanes, struct lanes_node_thread_address to,
                    enum lanes_message_kind kind, struct bytes body)
{
    CHECK(kind > LANES_INTERNAL && kind < LANES_KINDS);
    if (body.len > ROWS[kind].max) {
        return ERR_TOO_LARGE;
    }
    if (to.node != lanes->cfg.node) {
        struct lanes_conn *conn = to.node <= RAFT_NODE_ID_MAX ? lanes->to[to.node] : NULL;
        return conn != NULL ? lanes_conn_send(conn, to.edge, kind, body) : ERR_CLOSED;
    }
    uint32_t edge = resolve_destination_edge(lanes, to.edge);
    CHECK(edge < lanes->edge_count);
    const struct lanes_record_header head = {
        .node = to.node, .from = (uint8_t)lanes->cfg.edge, .kind = (uint8_t)kind};
    enum err err = write_message_to_ring(lanes, edge, &head, body);
    if (err != ERR_OK) {
        lanes->refused[edge] |= 1u << kind;
    }
    return err;
}

/* ---- delivering messages from other nodes ---------------------------------------------------- */

void lanes_route_received(struct lanes *lanes, uint32_t edge,
                          const struct lanes_record_header *head, struct bytes body)
{
    edge = resolve_destination_edge(lanes, edge);
    if (edge >= lanes->edge_count) {
        return; /* this node has no edge thread with that number */
    }
    if (edge == lanes->cfg.edge) {
        deliver_to_handler(lanes, head, body);
        return;
    }
    if (list_empty(&lanes->queued[edge]) &&
        write_message_to_ring(lanes, edge, head, body) == ERR_OK) {
        return;
    }
    struct lanes_ring_overflow_message *queued = mem_resize(NULL, sizeof(*queued) + body.len);
    *queued = (struct lanes_ring_overflow_message){.head = *head, .len = body.len};
    bytes_copy(queued->data, body);
    list_push_back(&lanes->queued[edge], &queued->link);
    lanes->queued_count++;
}

bool lanes_have_queued_messages(const struct lanes *lanes)
{
    return lanes->queued_count > 0;
}

static void flush_queued_messages(struct lanes *lanes, uint32_t edge)
{
    while (!list_empty(&lanes->queued[edge])) {
        struct lanes_ring_overflow_message *queued =
            CONTAINER_OF(lanes->queued[edge].next, struct lanes_ring_overflow_message, link);
        struct bytes body = bytes_of(queued->data, queued->len);
        if (write_message_to_ring(lanes, edge, &queued->head, body) != ERR_OK) {
            return;
        }
        list_remove(&queued->link);
        mem_free(queued);
        lanes->queued_count--;
    }
}

/* ---- reading --------------------------------------------------------------------------------- */

void lanes_set_handler(struct lanes *lanes, enum lanes_message_kind kind,
                       struct lanes_handler *handler)
{
    CHECK(kind > LANES_INTERNAL && kind < LANES_KINDS);
    CHECK(handler == NULL || handler->message != NULL);
    lanes->handlers[kind] = handler;
}

static void dispatch_ring_message(struct lanes *lanes, struct lanes_inter_thread_ring *ring,
                                  struct bytes record)
{
    struct lanes_record_header head;
    memcpy(&head, record.data, sizeof(head));
    struct bytes body = bytes_from(record, sizeof(head));
    struct lanes_large_message_pointer heap_body = {0};
    if (head.is_on_heap) {
        memcpy(&heap_body, body.data, sizeof(heap_body));
        body = bytes_of(heap_body.data, heap_body.len);
    }
    if (head.kind == LANES_INTERNAL) {
        struct lanes_cross_thread_call run;
        memcpy(&run, body.data, sizeof(run));
        run.fn(run.self);
    } else {
        deliver_to_handler(lanes, &head, body);
    }
    if (head.is_on_heap) {
        mem_free(heap_body.data);
        (void)atomic_fetch_sub(&ring->heap_bytes, heap_body.len);
    }
}

static void read_ring(struct lanes *lanes, struct lanes_inter_thread_ring *from,
                      const struct lanes *sender)
{
    struct bytes record;
    uint32_t count = 0;
    while (count < LANES_READ_MAX && ring_next(&from->ring, &record)) {
        dispatch_ring_message(lanes, from, record);
        count++;
    }
    if (count == LANES_READ_MAX) {
        lanes_schedule_turn(lanes);
    }
    if (ring_release_consumed_records(&from->ring)) {
        loop_wake(sender->cfg.loop);
    }
}

void lanes_read(struct lanes *lanes)
{
    for (uint32_t i = 0; i < lanes->edge_count; i++) {
        struct lanes_inter_thread_ring *from =
            atomic_load_explicit(&lanes->in[i], memory_order_acquire);
        if (from != NULL) {
            read_ring(lanes, from, lanes->all[i]);
        }
    }
}

/* ---- the turn -------------------------------------------------------------------------------- */

void lanes_notify_writable(struct lanes *lanes, raft_node_id node, uint32_t kinds)
{
    for (uint32_t kind = LANES_INTERNAL + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if ((kinds >> kind & 1) != 0 && handler != NULL && handler->writable != NULL) {
            handler->writable(handler, node);
        }
    }
}

void lanes_notify_lost(struct lanes *lanes, raft_node_id node)
{
    for (uint32_t kind = LANES_INTERNAL + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if (handler != NULL && handler->lost != NULL) {
            handler->lost(handler, node);
        }
    }
}

void lanes_notify_connected(struct lanes *lanes, raft_node_id node)
{
    for (uint32_t kind = LANES_INTERNAL + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if (handler != NULL && handler->connected != NULL) {
            handler->connected(handler, node);
        }
    }
}

static void notify_if_writable(struct lanes *lanes, uint32_t edge)
{
    uint32_t kinds = lanes->refused[edge];
    if (kinds != 0 && !ring_is_producer_blocked(&get_or_create_ring(lanes, edge)->ring)) {
        lanes->refused[edge] = 0;
        lanes_notify_writable(lanes, lanes->cfg.node, kinds);
    }
}

static void publish_ring_and_wake_reader(struct lanes *lanes, uint32_t edge)
{
    if ((lanes->written >> edge & 1) != 0 && ring_publish(&get_or_create_ring(lanes, edge)->ring)) {
        loop_wake(lanes->all[edge]->cfg.loop);
    }
}

static void on_turn_end(struct loop_hook *hook)
{
    struct lanes *lanes = CONTAINER_OF(hook, struct lanes, hook);
    lanes_read(lanes);
    for (uint32_t i = 0; i < lanes->edge_count; i++) {
        flush_queued_messages(lanes, i);
        notify_if_writable(lanes, i);
    }
    for (uint32_t i = 0; lanes->written != 0 && i < lanes->edge_count; i++) {
        publish_ring_and_wake_reader(lanes, i);
    }
    lanes->written = 0;
    lanes_conns_flush(lanes);
}

static void on_tick(struct loop_timer *timer)
{
    struct lanes *lanes = CONTAINER_OF(timer, struct lanes, tick);
    lanes_conns_tick(lanes);
    loop_timer_round(lanes->cfg.loop, timer, CLK_S(1), on_tick);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct lanes *lanes_new(const struct lanes_cfg *cfg)
{
    CHECK(cfg->edge < LANES_EDGES_MAX && cfg->controller_thread < LANES_EDGES_MAX);
    struct lanes *lanes = mem_alloc(sizeof(*lanes));
    lanes->cfg = *cfg;
    list_init(&lanes->conns);
    list_init(&lanes->busy);
    for (uint32_t i = 0; i < LANES_EDGES_MAX; i++) {
        list_init(&lanes->queued[i]);
    }
    loop_hook_add(cfg->loop, &lanes->hook, on_turn_end);
    loop_timer_after(cfg->loop, &lanes->tick, CLK_S(1), on_tick);
    return lanes;
}

void lanes_meet(struct lanes *const *all, uint32_t count)
{
    CHECK(count <= LANES_EDGES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        CHECK(all[i]->cfg.edge == i && all[i]->cfg.controller_thread < count);
        memcpy(all[i]->all, all, count * sizeof(struct lanes *));
        all[i]->edge_count = count;
    }
}

void lanes_finish_close_if_idle(struct lanes *lanes)
{
    if (lanes->closing && list_empty(&lanes->conns) && lanes->on_closed != NULL) {
        void (*on_closed)(void *self) = lanes->on_closed;
        lanes->on_closed = NULL;
        on_closed(lanes->on_closed_self);
    }
}

void lanes_close(struct lanes *lanes, void (*on_closed)(void *self), void *self)
{
    CHECK(!lanes->closing);
    lanes->closing = true;
    lanes->on_closed = on_closed;
    lanes->on_closed_self = self;
    lanes_conns_close(lanes);
    lanes_finish_close_if_idle(lanes);
}

static void free_ring(struct lanes_inter_thread_ring *ring)
{
    struct bytes record;
    (void)ring_publish(&ring->ring);
    while (ring_next(&ring->ring, &record)) {
        struct lanes_record_header head;
        struct lanes_large_message_pointer heap_body;
        memcpy(&head, record.data, sizeof(head));
        if (head.is_on_heap) {
            memcpy(&heap_body, record.data + sizeof(head), sizeof(heap_body));
            mem_free(heap_body.data);
        }
    }
    ring_free_buffer(&ring->ring);
    mem_free(ring);
}

void lanes_free(struct lanes *lanes)
{
    if (lanes == NULL) {
        return;
    }
    CHECK(list_empty(&lanes->conns));
    loop_hook_remove(&lanes->hook);
    loop_call_cancel(&lanes->again);
    loop_timer_cancel(lanes->cfg.loop, &lanes->tick);
    for (uint32_t i = 0; i < LANES_EDGES_MAX; i++) {
        struct list *link = NULL;
        while ((link = list_pop_front(&lanes->queued[i])) != NULL) {
            mem_free(CONTAINER_OF(link, struct lanes_ring_overflow_message, link));
        }
        struct lanes_inter_thread_ring *ring =
            atomic_load_explicit(&lanes->in[i], memory_order_relaxed);
        if (ring != NULL) {
            free_ring(ring);
        }
    }
    mem_free(lanes);
}
