/* The node: starts the threads, stops them in order.
 *
 * Start: the data directory (node_open.c) -> apply, edges, peers.
 * Stop:  edges -> core -> WAL sealed -> apply -> store's clean mark. With node_let_go the edges'
 *        threads stay until the end, at rest: they ask nothing of the others. */
#include "node/node.h"

#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_priv.h"
#include "process/process.h"

#include <string.h>
#include <time.h>
#include <unistd.h>

#define REPLAY_STALL_MAX CLK_S(5)

/* ---- snapshot files over the network --------------------------------------------------------- */

static void on_sent(void *self, raft_group_id group, raft_node_id to, enum err err)
{
    node_snapshot_sent(self, group, to, err);
}

static void on_received(void *self, raft_group_id group, const struct raft_snapshot_meta *meta,
                        const struct terms *terms)
{
    struct node *node = self;
    if (!node->core.stopping) {
        log_event(LOG_SNAPSHOT_INSTALLED, "group=%u index=%llu", group,
                  (unsigned long long)meta->index);
        engine_snapshot_received(node->engine, loop_now(node->core.loop), group, meta, terms);
    }
}

static bool snapshot_is_held(void *self, raft_group_id group)
{
    const struct node *node = self;
    return engine_snapshot_is_held(node->engine, group);
}

static raft_index snapshot_floor(void *self, raft_group_id group)
{
    const struct node *node = self;
    return engine_snapshot_floor(node->engine, group);
}

static bool send_bulk(void *self, raft_node_id to, struct bytes body)
{
    struct node *node = self;
    return peers_send(node->peers, to, PEERS_BULK, PEERS_FRAME_SNAPSHOT, body);
}

/* ---- starting -------------------------------------------------------------------------------- */

static uint32_t default_edges(void)
{
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    if (cores <= 2) {
        return 1;
    }
    return cores - 1 > NODE_EDGES_MAX ? NODE_EDGES_MAX : (uint32_t)cores - 1;
}

static enum err start_threads(struct node *node, struct err_note *note)
{
    enum err err = ERR_OK;
    node->jobs = jobs_new(node->workers, node->core.loop);
    struct transfer_cfg transfer = {.loop = node->core.loop,
                                    .jobs = node->jobs,
                                    .dir = node->snapshots,
                                    .send = send_bulk,
                                    .sent = on_sent,
                                    .floor = snapshot_floor,
                                    .received = on_received,
                                    .is_held = snapshot_is_held,
                                    .self = node};
    node->transfer = transfer_new(&transfer);
    for (uint32_t i = 0; i < node->edge_count && err == ERR_OK; i++) {
        err = node_edge_start(node, i, note);
    }
    if (err == ERR_OK) {
        err = node_apply_start(node, note);
    }
    if (err == ERR_OK) {
        err = node_core_start(node, note);
    }
    if (err == ERR_OK) {
        node_edges_meet(node);
        node_pass_start(node);
        for (uint32_t i = 0; i < node->edge_count; i++) {
            node->cfg.payloads->join(node->payloads, &node->edges[i]);
            node_edge_run(&node->edges[i]);
        }
    }
    return err;
}

/* After a crash, the state is rebuilt from a snapshot and the log. A listener that opened before
 * the entry `commit` is applied again would serve old routes, certificates and tokens. The wait
 * ends early if the node has failed or makes no progress, so that it can report its status. */
static void await_log_replay(struct node *node, raft_index commit)
{
    raft_index applied = atomic_load(&node->committed);
    clk_ns deadline = loop_clock() + REPLAY_STALL_MAX;
    bool has_failed = false;
    while (applied < commit && !has_failed && loop_clock() < deadline) {
        (void)nanosleep(&(struct timespec){.tv_nsec = (long)CLK_MS(1)}, NULL);
        const raft_index before = applied;
        applied = atomic_load(&node->committed);
        deadline = applied > before ? loop_clock() + REPLAY_STALL_MAX : deadline;
        (void)pthread_mutex_lock(&node->status_lock);
        has_failed = node->fatal != ERR_OK;
        (void)pthread_mutex_unlock(&node->status_lock);
    }
}

enum err node_start(const struct node_cfg *cfg, struct node **ret_node, struct err_note *note)
{
    CHECK(cfg->id <= NODE_ID_MAX && cfg->peer_count <= NODE_PEERS_MAX);
    CHECK(cfg->machine != NULL && cfg->catalog != NULL && cfg->payloads != NULL);
    CHECK(cfg->edges_min <= NODE_EDGES_MAX);
    struct node *node = mem_alloc_aligned(64, sizeof(*node));
    process_random(node->key, sizeof(node->key));
    node->cfg = *cfg;
    node->workers = workers_new();
    list_init(&node->backups);
    list_init(&node->snapshot_wants);
    list_init(&node->snapshot_asks);
    list_init(&node->snapshot_drops);
    uint32_t wanted = cfg->edge_count > 0 ? cfg->edge_count : default_edges();
    node->edge_count = (wanted > cfg->edges_min ? wanted : cfg->edges_min) + 1;
    if (node->cfg.wal_segment_bytes == 0) {
        node->cfg.wal_segment_bytes = WAL_SEGMENT_BYTES_DEFAULT;
    }
    node->edges = mem_alloc_aligned(64, node->edge_count * sizeof(*node->edges));
    metrics_init(&node->metrics);
    node_room_init(node);
    (void)pthread_mutex_init(&node->status_lock, NULL);
    struct loop_config loop_cfg = {.backend = (enum loop_backend)cfg->loop_backend};
    enum err err = loop_new(&loop_cfg, &node->core.loop, note);
    if (err == ERR_OK) {
        err = node_sides_open(node, note);
    }
    if (err == ERR_OK) {
        err = node_open(node, note);
    }
    raft_index commit = 0;
    if (err == ERR_OK) {
        CHECK_OK(engine_view(node->engine, META_GROUP, &node->core.status.meta));
        commit = node->core.status.meta.commit;
        log_event(LOG_NODE_STARTED, "id=%u name=%s boot=%llu dir=%s backend=%s", node->cfg.id,
                  node->cfg.name, (unsigned long long)node->identity.boot_count, cfg->data_dir,
                  loop_backend_name(node->core.loop));
        err = start_threads(node, note);
    }
    if (err != ERR_OK) {
        node_stop(node);
        return err;
    }
    await_log_replay(node, commit);
    *ret_node = node;
    return ERR_OK;
}

void node_on_fatal(struct node *node, void (*fn)(void *self, enum err why, const char *text),
                   void *self)
{
    (void)pthread_mutex_lock(&node->status_lock);
    bool late = node->fatal != ERR_OK;
    if (!late) {
        node->on_fatal_self = self;
        node->on_fatal = fn;
    }
    (void)pthread_mutex_unlock(&node->status_lock);
    if (late) {
        fn(self, node->fatal, node->fatal_text); /* written once, before the lock was let go */
    }
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void join_edges(struct node *node)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        loop_stop(node->edges[i].loop);
    }
    for (uint32_t i = 0; i < node->edge_count; i++) {
        (void)pthread_join(node->edges[i].thread, NULL);
        node->cfg.payloads->leave(node->payloads, &node->edges[i]);
    }
}

/* All threads but the edges'. Returns whether everything is written. */
static bool stop_core(struct node *node)
{
    bool ran = node->core.running;
    if (ran) {
        loop_stop(node->core.loop);
        (void)pthread_join(node->core.thread, NULL);
    }
    if (node->transfer != NULL) {
        transfer_stop(node->transfer);
    }
    jobs_free(node->jobs);
    node_apply_stop(node);
    bool clean = ran && !node->apply.dead;
    if (node->core.from_apply.loop != NULL) {
        node_core_stop(node);
    }
    return clean;
}

static void close_data(struct node *node, bool clean)
{
    struct err_note note = {{0}};
    node_backups_free(node);
    node_snapshot_done(node);
    node_peers_free(node);
    commit_file_free(node->commit_file);
    cluster_clock_close(node->clock);
    transfer_free(node->transfer);
    if (node->core.peers_closed && node->peers != NULL) {
        peers_free(node->peers);
    }
    engine_close(node->engine);
    if (node->fatal == ERR_DIVERGED && store_write_begin(node->store, &note) == ERR_OK) {
        store_write_abort(node->store); /* what it was opened with is not to be trusted again */
        clean = false;
    }
    if (node->wal != NULL) {
        clean = clean && wal_status(node->wal, NULL) == ERR_OK && wal_idle(node->wal);
        wal_free(node->wal);
    }
    if (clean && node->cfg.payloads->sync(node->payloads, 0, &note) != ERR_OK) {
        log_event(LOG_NODE_STOPPING, "state=unclean detail=%s", note.text);
        clean = false;
    }
    node->cfg.payloads->close(node->payloads);
    if (store_close(node->store, clean, &note) != ERR_OK) {
        log_event(LOG_NODE_STOPPING, "state=unclean detail=%s", note.text);
    }
    snapshot_dir_close(node->snapshots);
    disk_loop_close(node->disk);
    loop_free(node->core.loop);
}

void node_let_go(struct node *node)
{
    CHECK(node->core.running && !node->let_go);
    log_event(LOG_NODE_STOPPING, "id=%u", node->cfg.id);
    for (uint32_t i = 0; i < node->edge_count; i++) {
        node_edge_rest(&node->edges[i]);
    }
    close_data(node, stop_core(node));
    node->let_go = true;
}

void node_stop(struct node *node)
{
    if (node == NULL) {
        return;
    }
    if (node->core.running) {
        join_edges(node);
    }
    bool clean = false;
    if (!node->let_go) {
        log_event(LOG_NODE_STOPPING, "id=%u", node->cfg.id);
        clean = stop_core(node);
    }
    for (uint32_t i = 0; i < node->edge_count; i++) {
        node_edge_stop(&node->edges[i]);
    }
    if (!node->let_go) {
        close_data(node, clean);
    }
    node->cfg.catalog->destroy(node->apply.catalog);
    node->cfg.payloads->destroy(node->payloads);
    node_sides_free(node);
    workers_free(node->workers);
    (void)pthread_mutex_destroy(&node->status_lock);
    mem_free(node->clock);
    mem_free(node->edges);
    mem_free(node);
}

const uint8_t *node_key(const struct node *node)
{
    return node->key;
}

const struct node_cfg *node_config(const struct node *node)
{
    return &node->cfg;
}

struct jobs *node_jobs(const struct node_edge *edge)
{
    return edge->jobs;
}

struct payloads *node_payloads(const struct node *node)
{
    return node->payloads;
}

struct catalog *node_catalog(const struct node *node)
{
    return node->apply.catalog;
}

struct disk *node_disk(const struct node *node)
{
    return disk_loop_base(node->disk);
}

struct metrics_set *node_metrics(struct node *node)
{
    return &node->metrics;
}

void node_health_set(struct node *node, struct health *health)
{
    atomic_store(&node->health, health);
}

struct health *node_health(const struct node *node)
{
    return atomic_load(&node->health);
}

void node_discovery_set(struct node *node, struct discovery *discovery)
{
    atomic_store(&node->discovery, discovery);
}

struct discovery *node_discovery(const struct node *node)
{
    return atomic_load(&node->discovery);
}

void node_problem_monitor_set(struct node *node, struct problem_monitor *monitor)
{
    atomic_store(&node->problem_monitor, monitor);
}

struct problem_monitor *node_problem_monitor(const struct node *node)
{
    return atomic_load(&node->problem_monitor);
}
