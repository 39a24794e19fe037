/* Starts, reloads and stops the NATS frontend on all edge threads of a node. */
#include "nats/nats.h"

#include "mutex/mutex.h"
#include "nats/nats_priv.h"

#include <poll.h>
#include <stdio.h>

#define ANNOUNCE_WAIT     CLK_S(1)
#define ANNOUNCE_PAUSE_MS 5

#define DAY_MS (86400 * 1000ULL)
#define TIB    (1ULL << 40)

const struct nats_limits NATS_LIMITS_MIN = {
    .payload_max = 1,
    .line_max = 32,
    .pending_max = 1,
    .memory_max = 1 << 20,
    .clients_max = 1,
    .ping_ms = 10,
    .pings_max = 1,
    .write_ms = 10,
    .hello_ms = 10,
};

const struct nats_limits NATS_LIMITS_MAX = {
    .payload_max = 64 << 20,
    .line_max = 32 << 10,
    .pending_max = TIB,
    .memory_max = TIB,
    .clients_max = 1 << 24,
    .subscriptions_max = UINT64_MAX,
    .ping_ms = DAY_MS,
    .pings_max = 1 << 20,
    .write_ms = DAY_MS,
    .hello_ms = DAY_MS,
    .lame_duck_ms = DAY_MS,
};

const struct nats_limits NATS_LIMITS_DEFAULT = {
    .payload_max = NATSMSG_PAYLOAD_MAX,
    .line_max = NATSMSG_LINE_MAX,
    .pending_max = 64 << 20,
    .memory_max = 512 << 20,
    .clients_max = 65536,
    .ping_ms = 120000,
    .pings_max = 2,
    .write_ms = 10000,
    .hello_ms = 2000,
    .lame_duck_ms = 120000,
};

static const struct {
    enum metric_id id;
    size_t offset;
} COUNTED[NATS_METRICS] = {
    {METRIC_NATS_ACCEPTED, offsetof(struct nats_metrics, accepted)},
    {METRIC_NATS_REFUSED, offsetof(struct nats_metrics, refused)},
    {METRIC_NATS_SLOW, offsetof(struct nats_metrics, slow)},
    {METRIC_NATS_DENIED, offsetof(struct nats_metrics, denied)},
    {METRIC_NATS_IN_MSGS, offsetof(struct nats_metrics, in_msgs)},
    {METRIC_NATS_IN_BYTES, offsetof(struct nats_metrics, in_bytes)},
    {METRIC_NATS_OUT_MSGS, offsetof(struct nats_metrics, out_msgs)},
    {METRIC_NATS_OUT_BYTES, offsetof(struct nats_metrics, out_bytes)},
    {METRIC_NATS_CONNECTIONS, offsetof(struct nats_metrics, connections)},
    {METRIC_NATS_SUBSCRIPTIONS, offsetof(struct nats_metrics, subscriptions)},
    {METRIC_NATS_MEMORY, offsetof(struct nats_metrics, memory)},
};

void nats_users_free(struct nats_users *users)
{
    if (users != NULL) {
        arena_done(&users->arena);
        mem_free(users);
    }
}

static void post_to_edge(struct nats_thread_state *edge, void (*fn)(void *self))
{
    /* cannot fail: the node's few internal posts have no limit */
    NODE_EDGE_MUST_POST(edge->node, fn, edge);
}

static void signal_edge_done(void *self)
{
    (void)sem_post(&((struct nats_frontend *)self)->edge_done);
}

/* Runs `fn` on each edge thread in turn and waits for it. `fn` must end by calling
 * signal_edge_done. */
static void run_on_edges(struct nats_frontend *nats, void (*fn)(void *self))
{
    for (uint32_t i = 0; i < nats->count; i++) {
        post_to_edge(&nats->edges[i], fn);
        semaphore_wait(&nats->edge_done);
    }
}

/* ---- start ----------------------------------------------------------------------------------- */

static void open_on_edge(void *self)
{
    struct nats_thread_state *edge = self;
    struct nats_frontend *nats = edge->nats;
    if (edge == &nats->edges[0]) {
        uint64_t random = rnd_u64(loop_rnd(node_edge_loop(edge->node)));
        nats->start_ms = loop_wall_clock();
        (void)snprintf(nats->id, sizeof(nats->id), "N%011llX%016llX",
                       (unsigned long long)nats->start_ms, (unsigned long long)random);
    }
    nats_edge_open(edge);
    signal_edge_done(nats);
}

/* Opens the monitoring port. Runs after all edge threads have started, because the port queries
 * them. */
static void open_monitor(void *self)
{
    struct nats_frontend *nats = ((struct nats_thread_state *)self)->nats;
    nats->err = nats_monitor_open(nats, &nats->note);
    signal_edge_done(nats);
}

static void register_metrics(struct nats_thread_state *edge, struct metrics_set *set)
{
    (void)snprintf(edge->label, sizeof(edge->label), "edge=\"%u\"", node_edge_number(edge->node));
    for (size_t i = 0; i < NATS_METRICS; i++) {
        edge->entries[i] = metric_of(COUNTED[i].id);
        edge->entries[i].labels = edge->label;
        edge->entries[i].metric = (char *)&edge->metrics + COUNTED[i].offset;
        metrics_add(set, &edge->entries[i]);
    }
}

enum err nats_start(struct node *node, const struct nats_cfg *cfg,
                    const struct nats_dependencies *dependencies, struct nats_frontend **ret_nats,
                    struct err_note *note)
{
    struct nats_frontend *nats = mem_alloc_aligned(64, sizeof(*nats));
    CHECK(sem_init(&nats->edge_done, 0, 0) == 0);
    nats->node = node;
    nats->cfg = *cfg;
    nats->dependencies = *dependencies;
    enum err err = net_settle(&nats->cfg.addr, note);
    if (err == ERR_OK && cfg->websocket.len > 0) {
        err = net_settle(&nats->cfg.websocket, note);
    }
    if (err == ERR_OK && cfg->users != NULL) {
        err = cfg->users->read(cfg->users, &nats->users, note);
    }
    if (err != ERR_OK) {
        nats_free(nats);
        return err_note_wrap(note, err, "nats");
    }
    nats->count = node_edge_count(node);
    atomic_store(&nats->running, nats->count);
    atomic_store(&nats->draining, nats->count);
    for (uint32_t i = 0; i < nats->count; i++) {
        nats->edges[i].nats = nats;
        nats->edges[i].node = node_edge_at(node, i);
    }
    run_on_edges(nats, open_on_edge);
    if (nats->err == ERR_OK && cfg->monitor.len > 0) {
        post_to_edge(&nats->edges[0], open_monitor);
        semaphore_wait(&nats->edge_done);
    }
    err = nats->err;
    if (err != ERR_OK) {
        *note = nats->note;
        nats_stop(nats, signal_edge_done, nats);
        semaphore_wait(&nats->edge_done);
        nats_free(nats);
        return err_note_wrap(note, err, "nats");
    }
    for (uint32_t i = 0; i < nats->count; i++) {
        register_metrics(&nats->edges[i], node_metrics(node));
    }
    *ret_nats = nats;
    return ERR_OK;
}

static void collect_edge_announced_flag(void *self)
{
    struct nats_thread_state *edge = self;
    edge->nats->is_announced = edge->nats->is_announced && edge->is_announced;
    signal_edge_done(edge->nats);
}

static void listen_on_edge(void *self)
{
    struct nats_thread_state *edge = self;
    nats_edge_listen(edge);
    signal_edge_done(edge->nats);
}

enum err nats_open_deferred_listeners(struct nats_frontend *nats, struct err_note *note)
{
    CHECK(nats->cfg.listens_late);
    clk_ns until = loop_clock() + ANNOUNCE_WAIT;
    while (!nats->is_announced && loop_clock() < until) {
        (void)poll(NULL, 0, ANNOUNCE_PAUSE_MS);
        nats->is_announced = true;
        run_on_edges(nats, collect_edge_announced_flag);
    }
    run_on_edges(nats, listen_on_edge);
    if (nats->err != ERR_OK) {
        *note = nats->note;
        return err_note_wrap(note, nats->err, "nats");
    }
    return ERR_OK;
}

/* ---- reloading users ------------------------------------------------------------------------- */

static void apply_reloaded_users(void *self)
{
    struct nats_thread_state *edge = self;
    edge->users = edge->nats->users;
    edge->users_ms = loop_wall_ms(edge->loop);
    LIST_FOREACH (link, &edge->conns) {
        nats_reauthorize(CONTAINER_OF(link, struct nats_conn, link));
    }
    signal_edge_done(edge->nats);
}

enum err nats_reload_users(struct nats_frontend *nats, struct err_note *note)
{
    struct nats_users_loader *source = nats->cfg.users;
    struct nats_users *before = nats->users;
    enum err err = source == NULL ? ERR_OK : source->read(source, &nats->users, note);
    if (nats->users != before) {
        run_on_edges(nats, apply_reloaded_users);
        nats_users_free(before);
    }
    return err;
}

/* ---- stop ------------------------------------------------------------------------------------ */

static void drain_on_edge(void *self)
{
    struct nats_thread_state *edge = self;
    nats_edge_drain(edge, CLK_MS(edge->limits->lame_duck_ms));
}

void nats_drain(struct nats_frontend *nats, void (*on_empty)(void *self), void *self)
{
    if (nats->on_empty != NULL || nats->on_stopped != NULL) {
        return;
    }
    nats->on_empty = on_empty;
    nats->on_empty_self = self;
    for (uint32_t i = 0; i < nats->count; i++) {
        post_to_edge(&nats->edges[i], drain_on_edge);
    }
}

static void stop_on_edge(void *self)
{
    nats_edge_stop(self);
}

void nats_stop(struct nats_frontend *nats, void (*on_stopped)(void *self), void *self)
{
    CHECK(on_stopped != NULL && nats->on_stopped == NULL);
    nats->on_stopped = on_stopped;
    nats->on_stopped_self = self;
    for (uint32_t i = 0; i < nats->count; i++) {
        post_to_edge(&nats->edges[i], stop_on_edge);
    }
}

void nats_free(struct nats_frontend *nats)
{
    if (nats == NULL) {
        return;
    }
    for (uint32_t i = 0; i < nats->count; i++) {
        struct nats_thread_state *edge = &nats->edges[i];
        for (size_t k = 0; k < NATS_BLOCK_SIZES; k++) {
            pool_done(&edge->blocks[k]);
        }
        for (size_t k = 0; edge->ended != NULL && k < NATS_ENDED_KEPT; k++) {
            buf_done(&edge->ended[k].texts);
        }
        mem_free(edge->ended);
        buf_done(&edge->line);
        buf_done(&edge->subject);
        buf_done(&edge->unmasked);
        buf_done(&edge->urls);
    }
    buf_done(&nats->system.response);
    nats_users_free(nats->users);
    (void)sem_destroy(&nats->edge_done);
    mem_free(nats);
}
