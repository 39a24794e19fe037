/* Implements the parts of the lanes within one node: the table of message kinds, the rings between
 * edge threads, and the work at the end of each loop turn. */
#include "lanes/lanes.h"

#include "lanes/lanes_priv.h"

#include "check/check.h"
#include "mem/mem.h"

/* clang-format off */
static const struct lanes_row ROWS[LANES_KINDS] = {
    /* Columns: name, feature level, maximum message size, window. */
    [LANES_OWN]    = {"own",    2,    64,              0},
    [LANES_NEWS]   = {"news",   2,    1024 * 1024,     2 * 1024 * 1024},
    [LANES_LEASE]  = {"lease",  2,    16 * 1024,       1024 * 1024},
    [LANES_ASK]    = {"ask",    2,    8 * 1024,        512 * 1024},
    [LANES_ANSWER] = {"answer", 2,    5 * 1024 * 1024, 16 * 1024 * 1024},
    [LANES_PROPOSE] = {"propose", 2,  9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_SOFT]   = {"soft",   2,    3 * 1024 * 1024, 8 * 1024 * 1024},
    [LANES_SOFT_WAIT] = {"soft-wait", 2, 64,           64 * 1024},
    [LANES_RENEW]  = {"renew",  2,    4096,            64 * 1024},
    [LANES_KEEP]   = {"keep",   2,    64,              256 * 1024},
    [LANES_KEPT]   = {"kept",   2,    64,              512 * 1024},
    [LANES_PING]   = {"ping",   2,    256,             16 * 1024},
    [LANES_BROKER] = {"broker", 2,    9 * 1024 * 1024, 20 * 1024 * 1024},
    [LANES_STREAM] = {"stream", 2,    9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_PAYLOAD] = {"payload", 2,  9 * 1024 * 1024, 20 * 1024 * 1024},
    [LANES_PULL]   = {"pull",   2,    9 * 1024 * 1024, 24 * 1024 * 1024},
    [LANES_LOGS]   = {"logs",   2,    1024 * 1024 + 256, 8 * 1024 * 1024},
    [LANES_SEARCH] = {"search", 2,    1024 * 1024 + 256, 4 * 1024 * 1024},
    [LANES_TAIL]   = {"tail",   2,    1024 * 1024 + 256, 4 * 1024 * 1024},
    [LANES_GAUGES] = {"gauges", 2,    4 * 1024 * 1024, 8 * 1024 * 1024},
    [LANES_ARTIFACT] = {"artifact", 2, 1024 * 1024 + 256, 4 * 1024 * 1024},
    [LANES_BACKLOG] = {"backlog", 2,  1024,            256 * 1024},
    [LANES_TUNNEL] = {"tunnel", 3,    512 * 1024,      4 * 1024 * 1024},
};

/* clang-format on */

const struct lanes_row *lanes_row(enum lanes_kind kind)
{
    CHECK(kind < LANES_KINDS);
    return &ROWS[kind];
}

static void nothing(struct loop_call *call)
{
    (void)call; /* only forces a loop turn; on_turn_end does the work */
}

void lanes_turn_again(struct lanes *lanes)
{
    loop_defer(lanes->cfg.loop, &lanes->again, nothing);
}

static void tell(struct lanes *lanes, const struct lanes_head *head, struct bytes body)
{
    struct lanes_handler *handler = lanes->handlers[head->kind];
    if (handler != NULL) {
        handler->message(handler, (struct lanes_at){head->node, head->from}, body);
    }
}

static uint32_t edge_meant(const struct lanes *lanes, uint32_t edge)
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

static struct lanes_ring *ring_to(struct lanes *lanes, uint32_t edge)
{
    struct lanes_ring *_Atomic *place = &lanes->all[edge]->in[lanes->cfg.edge];
    struct lanes_ring *to = atomic_load_explicit(place, memory_order_relaxed);
    if (to == NULL) {
        to = mem_alloc_aligned(64, sizeof(*to));
        ring_init(&to->ring, LANES_RING_BYTES);
        atomic_store_explicit(place, to, memory_order_release);
    }
    return to;
}

/* Reserves a record in the ring to `edge` and writes its header. Returns where to write the `len`
 * bytes of the body, or NULL if the ring is full. */
static uint8_t *put(struct lanes *lanes, uint32_t edge, const struct lanes_head *head, size_t len)
{
    uint8_t *at = ring_reserve(&ring_to(lanes, edge)->ring, sizeof(*head) + len);
    if (at == NULL) {
        return NULL;
    }
    memcpy(at, head, sizeof(*head));
    lanes->written |= 1u << edge;
    lanes_turn_again(lanes);
    return at + sizeof(*head);
}

/* Copies a large message to the heap, and puts a pointer to the copy into the ring. */
static enum err put_beside(struct lanes *lanes, uint32_t edge, struct lanes_head head,
                           struct bytes body)
{
    struct lanes_ring *to = ring_to(lanes, edge);
    if (atomic_load(&to->beside) > LANES_BESIDE_MAX) {
        ring_mark_blocked(&to->ring);
        if (atomic_load(&to->beside) > LANES_BESIDE_MAX) {
            return ERR_FULL;
        }
    }
    struct lanes_beside beside = {.len = body.len};
    head.beside = true;
    uint8_t *at = put(lanes, edge, &head, sizeof(beside));
    if (at == NULL) {
        return ERR_FULL;
    }
    beside.data = mem_resize(NULL, body.len);
    memcpy(beside.data, body.data, body.len);
    memcpy(at, &beside, sizeof(beside));
    (void)atomic_fetch_add(&to->beside, body.len);
    return ERR_OK;
}

/* Writes a message to the ring to `edge`. After ERR_FULL, that edge thread wakes this thread once
 * it has read some messages. */
static enum err put_message(struct lanes *lanes, uint32_t edge, const struct lanes_head *head,
                            struct bytes body)
{
    if (body.len > LANES_INLINE_MAX) {
        return put_beside(lanes, edge, *head, body);
    }
    uint8_t *at = put(lanes, edge, head, body.len);
    if (at != NULL && body.len > 0) {
        memcpy(at, body.data, body.len);
    }
    return at != NULL ? ERR_OK : ERR_FULL;
}

enum err lanes_call(struct lanes *lanes, uint32_t edge, void (*fn)(void *self), void *self)
{
    CHECK(edge < lanes->edge_count && fn != NULL);
    const struct lanes_run run = {fn, self};
    const struct lanes_head head = {.node = lanes->cfg.node, .from = (uint8_t)lanes->cfg.edge};
    return put_message(lanes, edge, &head, bytes_of(&run, sizeof(run)));
}

enum err lanes_send(struct lanes *lanes, struct lanes_at to, enum lanes_kind kind,
                    struct bytes body)
{
    CHECK(kind > LANES_OWN && kind < LANES_KINDS);
    if (body.len > ROWS[kind].max) {
        return ERR_TOO_LARGE;
    }
    if (to.node != lanes->cfg.node) {
        struct lanes_conn *conn = to.node <= RAFT_NODE_ID_MAX ? lanes->to[to.node] : NULL;
        return conn != NULL ? lanes_conn_send(conn, to.edge, kind, body) : ERR_CLOSED;
    }
    uint32_t edge = edge_meant(lanes, to.edge);
    CHECK(edge < lanes->edge_count);
    const struct lanes_head head = {
        .node = to.node, .from = (uint8_t)lanes->cfg.edge, .kind = (uint8_t)kind};
    enum err err = put_message(lanes, edge, &head, body);
    if (err != ERR_OK) {
        lanes->refused[edge] |= 1u << kind;
    }
    return err;
}

/* ---- delivering messages from other nodes ---------------------------------------------------- */

void lanes_arrived(struct lanes *lanes, uint32_t edge, const struct lanes_head *head,
                   struct bytes body)
{
    edge = edge_meant(lanes, edge);
    if (edge >= lanes->edge_count) {
        return; /* this node has no edge thread with that number */
    }
    if (edge == lanes->cfg.edge) {
        tell(lanes, head, body);
        return;
    }
    if (list_empty(&lanes->behind[edge]) && put_message(lanes, edge, head, body) == ERR_OK) {
        return;
    }
    struct lanes_behind *behind = mem_resize(NULL, sizeof(*behind) + body.len);
    *behind = (struct lanes_behind){.head = *head, .len = body.len};
    bytes_copy(behind->data, body);
    list_push_back(&lanes->behind[edge], &behind->link);
    lanes->behind_count++;
}

bool lanes_are_behind(const struct lanes *lanes)
{
    return lanes->behind_count > 0;
}

static void catch_up(struct lanes *lanes, uint32_t edge)
{
    while (!list_empty(&lanes->behind[edge])) {
        struct lanes_behind *behind =
            CONTAINER_OF(lanes->behind[edge].next, struct lanes_behind, link);
        struct bytes body = bytes_of(behind->data, behind->len);
        if (put_message(lanes, edge, &behind->head, body) != ERR_OK) {
            return;
        }
        list_remove(&behind->link);
        mem_free(behind);
        lanes->behind_count--;
    }
}

/* ---- reading --------------------------------------------------------------------------------- */

void lanes_handle(struct lanes *lanes, enum lanes_kind kind, struct lanes_handler *handler)
{
    CHECK(kind > LANES_OWN && kind < LANES_KINDS);
    CHECK(handler == NULL || handler->message != NULL);
    lanes->handlers[kind] = handler;
}

static void read_record(struct lanes *lanes, struct lanes_ring *ring, struct bytes record)
{
    struct lanes_head head;
    memcpy(&head, record.data, sizeof(head));
    struct bytes body = bytes_from(record, sizeof(head));
    struct lanes_beside beside = {0};
    if (head.beside) {
        memcpy(&beside, body.data, sizeof(beside));
        body = bytes_of(beside.data, beside.len);
    }
    if (head.kind == LANES_OWN) {
        struct lanes_run run;
        memcpy(&run, body.data, sizeof(run));
        run.fn(run.self);
    } else {
        tell(lanes, &head, body);
    }
    if (head.beside) {
        mem_free(beside.data);
        (void)atomic_fetch_sub(&ring->beside, beside.len);
    }
}

static void read_ring(struct lanes *lanes, struct lanes_ring *from, const struct lanes *sender)
{
    struct bytes record;
    uint32_t count = 0;
    while (count < LANES_TAKE_MAX && ring_next(&from->ring, &record)) {
        read_record(lanes, from, record);
        count++;
    }
    if (count == LANES_TAKE_MAX) {
        lanes_turn_again(lanes);
    }
    if (ring_release(&from->ring)) {
        loop_wake(sender->cfg.loop);
    }
}

void lanes_read(struct lanes *lanes)
{
    for (uint32_t i = 0; i < lanes->edge_count; i++) {
        struct lanes_ring *from = atomic_load_explicit(&lanes->in[i], memory_order_acquire);
        if (from != NULL) {
            read_ring(lanes, from, lanes->all[i]);
        }
    }
}

/* ---- the turn -------------------------------------------------------------------------------- */

void lanes_tell_room(struct lanes *lanes, raft_node_id node, uint32_t kinds)
{
    for (uint32_t kind = LANES_OWN + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if ((kinds >> kind & 1) != 0 && handler != NULL && handler->room != NULL) {
            handler->room(handler, node);
        }
    }
}

void lanes_tell_lost(struct lanes *lanes, raft_node_id node)
{
    for (uint32_t kind = LANES_OWN + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if (handler != NULL && handler->lost != NULL) {
            handler->lost(handler, node);
        }
    }
}

void lanes_tell_found(struct lanes *lanes, raft_node_id node)
{
    for (uint32_t kind = LANES_OWN + 1; kind < LANES_KINDS; kind++) {
        struct lanes_handler *handler = lanes->handlers[kind];
        if (handler != NULL && handler->found != NULL) {
            handler->found(handler, node);
        }
    }
}

static void look_for_room(struct lanes *lanes, uint32_t edge)
{
    uint32_t kinds = lanes->refused[edge];
    if (kinds != 0 && !ring_is_blocked(&ring_to(lanes, edge)->ring)) {
        lanes->refused[edge] = 0;
        lanes_tell_room(lanes, lanes->cfg.node, kinds);
    }
}

static void show(struct lanes *lanes, uint32_t edge)
{
    if ((lanes->written >> edge & 1) != 0 && ring_publish(&ring_to(lanes, edge)->ring)) {
        loop_wake(lanes->all[edge]->cfg.loop);
    }
}

static void on_turn_end(struct loop_hook *hook)
{
    struct lanes *lanes = CONTAINER_OF(hook, struct lanes, hook);
    lanes_read(lanes);
    for (uint32_t i = 0; i < lanes->edge_count; i++) {
        catch_up(lanes, i);
        look_for_room(lanes, i);
    }
    for (uint32_t i = 0; lanes->written != 0 && i < lanes->edge_count; i++) {
        show(lanes, i);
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
        list_init(&lanes->behind[i]);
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

void lanes_maybe_closed(struct lanes *lanes)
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
    lanes_maybe_closed(lanes);
}

static void free_ring(struct lanes_ring *ring)
{
    struct bytes record;
    (void)ring_publish(&ring->ring);
    while (ring_next(&ring->ring, &record)) {
        struct lanes_head head;
        struct lanes_beside beside;
        memcpy(&head, record.data, sizeof(head));
        if (head.beside) {
            memcpy(&beside, record.data + sizeof(head), sizeof(beside));
            mem_free(beside.data);
        }
    }
    ring_done(&ring->ring);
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
        while ((link = list_pop_front(&lanes->behind[i])) != NULL) {
            mem_free(CONTAINER_OF(link, struct lanes_behind, link));
        }
        struct lanes_ring *ring = atomic_load_explicit(&lanes->in[i], memory_order_relaxed);
        if (ring != NULL) {
            free_ring(ring);
        }
    }
    mem_free(lanes);
}
