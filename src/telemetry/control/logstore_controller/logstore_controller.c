/* Runs the log store and the metric store (logstore.h) on the controller thread's event loop,
 * divides the disk space between them, and publishes their metrics. See logstore_controller.h. */
#include "logstore_controller/logstore_controller.h"

#include "broadcast/news.h"
#include "cluster_clock/cluster_clock.h"
#include "deletion/deletion_row.h"
#include "disk_budget/inode_budget.h"
#include "disk_budget/log_budget.h"
#include "level/level.h"
#include "logstore/logstore_disk.h"
#include "logstore_controller/logstore_controller_evictions.h"
#include "logstore_controller/logstore_controller_priv.h"
#include "mem/mem.h"
#include "member/member.h"
#include "node/node_ext.h"
#include "process/process.h"
#include "segment/segment.h"
#include "segment_placement/segment_placement.h"

#include <assert.h>
#include <stdio.h>
#include <sys/statvfs.h>

#define LOGSTORE_CONTROLLER_ROUND CLK_S(1)
/* shorter update interval while this node's removal from the cluster waits for its logs */
#define LOGSTORE_CONTROLLER_ROUND_AWAITED CLK_MS(200)
#define SEGMENT_CACHE_ROUND               CLK_S(60)
#define METRIC_QUIET_PERIOD               CLK_S(20) /* longer than the default scrape interval */

enum {
    METRIC_BLOCK_BYTES = 1024 * 1024 * 1024,
    LEAST_LOG_PART = 8 /* logs keep at least this part of the disk space */
};

/* ---- metrics and status ---------------------------------------------------------------------- */

static enum metric_id metric_id_at(size_t place)
{
    static_assert(METRIC_STORE_FAILURES - METRIC_LOGS_DISK + 1 == LOGSTORE_CONTROLLER_METRICS,
                  "in one run");
    return (enum metric_id)(METRIC_LOGS_DISK + place);
}

static void add_logs_metrics(struct logstore_controller *logs, struct node *node)
{
    for (size_t i = 0; i < LOGSTORE_CONTROLLER_METRICS; i++) {
        logs->entries[i] = metric_of(metric_id_at(i));
        logs->entries[i].labels = "";
        logs->entries[i].metric = &logs->values[i];
        metrics_add(node_metrics(node), &logs->entries[i]);
    }
}

static void publish_metric(struct logstore_controller *logs, enum metric_id id, uint64_t value)
{
    const size_t place = (size_t)id - METRIC_LOGS_DISK;
    if (metric_of(id).kind == METRIC_GAUGE) {
        metric_gauge_set(&logs->values[place].gauge, (int64_t)value);
    } else {
        metric_add(&logs->values[place].counter, value - metric_get(&logs->values[place].counter));
    }
}

static struct logs_status publish_status(struct hosted_store *hosted)
{
    const struct logs_status status = logstore_status(hosted->store);
    (void)pthread_mutex_lock(&hosted->owner->lock);
    hosted->published = status;
    (void)pthread_mutex_unlock(&hosted->owner->lock);
    hosted->published_alone_puts = logstore_get_counters(hosted->store).alone_puts;
    return status;
}

static struct logs_status read_published_status(const struct hosted_store *hosted)
{
    (void)pthread_mutex_lock(&hosted->owner->lock);
    const struct logs_status status = hosted->published;
    (void)pthread_mutex_unlock(&hosted->owner->lock);
    return status;
}

static void publish_metric_store(struct logstore_controller *logs)
{
    const struct logs_status status = publish_status(&logs->metric_store);
    const struct logstore_counts counts = logstore_get_counters(logs->metric_store.store);
    publish_metric(logs, METRIC_STORE_DISK, status.disk_bytes);
    publish_metric(logs, METRIC_STORE_FILES, status.units);
    publish_metric(logs, METRIC_STORE_UNREPLICATED, status.alone_bytes);
    publish_metric(logs, METRIC_STORE_CORRUPT, status.damaged);
    publish_metric(logs, METRIC_STORE_MERGED_BYTES, counts.merged_bytes);
    publish_metric(logs, METRIC_STORE_EVICTIONS, counts.evictions);
    publish_metric(logs, METRIC_STORE_FAILURES, counts.failures);
}

static void publish_status_and_metrics(struct logstore_controller *logs)
{
    const struct logs_status status = publish_status(&logs->log_store);
    const struct logstore_counts counts = logstore_get_counters(logs->log_store.store);
    publish_metric_store(logs);
    publish_metric(logs, METRIC_LOGS_DISK, status.disk_bytes);
    publish_metric(logs, METRIC_LOGS_UNITS, status.units);
    publish_metric(logs, METRIC_LOGS_UNREPLICATED, status.alone_bytes);
    publish_metric(logs, METRIC_LOGS_DAMAGED, status.damaged);
    publish_metric(logs, METRIC_LOGS_WHOLE, logstore_has_all_own_lines(logs->log_store.store));
    publish_metric(logs, METRIC_LOGS_FOLLOWER, status.follower);
    publish_metric(logs, METRIC_LOGS_SYNCS, counts.syncs);
    publish_metric(logs, METRIC_LOGS_UNREPLICATED_PUTS, counts.alone_puts);
    publish_metric(logs, METRIC_LOGS_SENT, counts.sent_bytes);
    publish_metric(logs, METRIC_LOGS_INVENTORY_BYTES, counts.inventory_bytes);
    publish_metric(logs, METRIC_LOGS_SEALS, counts.seals);
    publish_metric(logs, METRIC_LOGS_EVICTIONS, counts.evictions);
    publish_metric(logs, METRIC_LOGS_FAILURES, counts.failures);
}

/* ---- callbacks for the store ----------------------------------------------------------------- */

static void broadcast_evictions(struct logstore_controller *logs)
{
    logs->broadcast_eviction_count = logstore_get_counters(logs->log_store.store).evictions;
    evictions_broadcast(logs->controller.edge, logstore_evictions(logs->log_store.store),
                        logs->cfg.retention_ms, &logs->evictions);
}

static void close_store(struct hosted_store *hosted)
{
    if (hosted->store != NULL) {
        logstore_free(hosted->store);
    }
    disk_loop_close(hosted->disk);
}

static void end_controller(struct logstore_controller *logs)
{
    struct hosted_store *const both[] = {&logs->log_store, &logs->metric_store};
    segment_cache_free(logs->segment_cache);
    for (size_t i = 0; i < COUNT_OF(both); i++) {
        loop_timer_cancel(logs->controller.loop, &both[i]->timer);
        loop_call_cancel(&both[i]->call);
        close_store(both[i]);
    }
    buf_done(&logs->deletions);
    (void)pthread_mutex_destroy(&logs->lock);
    controller_end(logs);
}

static void run_store(struct hosted_store *hosted);

static void on_store_wakeup(struct loop_call *call)
{
    run_store(CONTAINER_OF(call, struct hosted_store, call));
}

static void on_store_timer(struct loop_timer *timer)
{
    run_store(CONTAINER_OF(timer, struct hosted_store, timer));
}

static void run_store(struct hosted_store *hosted)
{
    struct logstore_controller *logs = hosted->owner;
    loop_timer_set(logs->controller.loop, &hosted->timer, logstore_run_pending_work(hosted->store),
                   on_store_timer);
    if (hosted->published.alone_bytes == 0 &&
        logstore_get_counters(hosted->store).alone_puts != hosted->published_alone_puts) {
        publish_status_and_metrics(logs);
    }
    if (logstore_get_counters(logs->log_store.store).evictions != logs->broadcast_eviction_count) {
        broadcast_evictions(logs);
    }
    if (logstore_has_stopped(logs->log_store.store) &&
        logstore_has_stopped(logs->metric_store.store)) {
        end_controller(logs);
    }
}

static clk_ns env_now(void *self)
{
    (void)self;
    return loop_clock();
}

static clk_ms env_cluster_ms(void *self)
{
    (void)self;
    return clk_cluster_ms();
}

static clk_ms env_wall_ms(void *self)
{
    (void)self;
    return clk_wall_ms();
}

static enum logstore_age_basis env_retention_age_basis(void *self)
{
    const struct hosted_store *hosted = self;
    if (!cluster_clock_is_usable(node_clock(hosted->owner->controller.node))) {
        return LOGSTORE_NO_EXPIRY;
    }
    return clk_cluster_offset_ms() == 0 ? LOGSTORE_BY_LINES : LOGSTORE_BY_ARRIVAL;
}

static void env_wake_store(void *self)
{
    struct hosted_store *hosted = self;
    loop_defer(hosted->owner->controller.loop, &hosted->call, on_store_wakeup);
}

static bool env_send_message(void *self, raft_node_id to, struct bytes message)
{
    const struct hosted_store *hosted = self;
    const struct lanes_node_thread_address at = {to, LANES_CONTROLLER_THREAD};
    return lanes_send(node_lanes(hosted->owner->controller.edge), at, hosted->lane, message) ==
           ERR_OK;
}

static enum err env_run_job(void *self, struct job *job)
{
    const struct hosted_store *hosted = self;
    return jobs_run(node_jobs(hosted->owner->controller.edge), job);
}

static enum err create_directory(struct hosted_store *hosted, struct disk *parent,
                                 struct err_note *note)
{
    if (hosted->disk == NULL) {
        TRY(disk_loop_open(hosted->owner->controller.loop, hosted->path, true, &hosted->disk,
                           note));
    }
    return disk_sync_dir(parent, note);
}

/* The metric store's directory is inside that of the log store. The calls of the two stores do not
 * overlap, because their jobs run on the same worker thread. */
static enum err env_make_directory(void *self, struct disk **ret_disk, struct err_note *note)
{
    struct hosted_store *hosted = self;
    struct hosted_store *log_store = &hosted->owner->log_store;
    TRY(create_directory(log_store, node_disk(hosted->owner->controller.node), note));
    if (hosted != log_store) {
        TRY(create_directory(hosted, disk_loop_base(log_store->disk), note));
    }
    *ret_disk = disk_loop_base(hosted->disk);
    return ERR_OK;
}

/* ---- notifying the stores -------------------------------------------------------------------- */

static void on_peer_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                            struct bytes body)
{
    logstore_on_peer_message(CONTAINER_OF(handler, struct hosted_store, handler)->store, from.node,
                             body);
}

static void on_peer_writable(struct lanes_handler *handler, raft_node_id node)
{
    logstore_peer_writable(CONTAINER_OF(handler, struct hosted_store, handler)->store, node);
}

static void on_peer_lost(struct lanes_handler *handler, raft_node_id node)
{
    logstore_peer_lost(CONTAINER_OF(handler, struct hosted_store, handler)->store, node);
}

static bool is_log_storing_peer(const struct node_status *status, raft_node_id node)
{
    return node != status->self && controller_peer_has_logs(node_status_peer(status, node));
}

/* Passes the other members of the AP store to both stores, except for nodes whose version cannot
 * store logs. */
static void update_store_peers(struct logstore_controller *logs, const struct node_status *status)
{
    struct node_soft_status ap_status;
    raft_node_id members[RAFT_PEERS_MAX];
    uint32_t count = 0;
    node_soft_status_get(logs->controller.edge, &ap_status);
    for (uint32_t i = 0; i < ap_status.member_count; i++) {
        if (is_log_storing_peer(status, ap_status.members[i].id)) {
            members[count++] = ap_status.members[i].id;
        }
    }
    if (ap_status.member_count > 0) {
        logstore_set_members(logs->log_store.store, members, count);
        logstore_set_members(logs->metric_store.store, members, count);
    }
}

/* The share of metrics does not depend on the volume of logs. Logs get what metrics do not use. */
static void update_store_disk_limits(struct logstore_controller *logs,
                                     const struct node_status *status)
{
    struct logstore *metric_store = logs->metric_store.store;
    const uint64_t used =
        logstore_used_bytes(logs->log_store.store) + logstore_used_bytes(metric_store);
    struct statvfs fs = {0};
    /* Try the logs directory first, because it may be on a separate file system. */
    const bool is_known = statvfs(logs->log_store.path, &fs) == 0 ||
                          statvfs(node_config(logs->controller.node)->data_dir, &fs) == 0;
    const uint64_t reserve = status->room.reserve_bytes;
    const uint64_t budget =
        is_known ? budget_limit_for_logs(used + ((uint64_t)fs.f_bavail * fs.f_frsize),
                                         (uint64_t)fs.f_blocks * fs.f_frsize, reserve)
                 : UINT64_MAX;
    const uint64_t total = min_u64(logs->cfg.disk_bytes > 0 ? logs->cfg.disk_bytes : UINT64_MAX,
                                   max_u64(budget, budget_kept_for_logs(reserve)));
    logstore_set_disk_full(logs->log_store.store, budget == 0);
    logstore_set_disk_full(metric_store, budget == 0);
    logstore_set_free_inodes(logs->log_store.store, fs.f_favail, budget_inode_reserve(fs.f_files));
    logstore_set_free_inodes(metric_store, fs.f_favail, budget_inode_reserve(fs.f_files));
    logs->metric_limit = logs->cfg.metric_disk_bytes > 0 ? min_u64(logs->cfg.metric_disk_bytes,
                                                                   total - (total / LEAST_LOG_PART))
                                                         : total / 2;
    logstore_set_disk_limit(metric_store, logs->metric_limit);
    logstore_set_free_bytes(metric_store, total > used ? total - used : 0);
    logstore_set_disk_limit(logs->log_store.store,
                            total -
                                min_u64(logstore_claimed_bytes(metric_store), logs->metric_limit));
}

/* The members that are leaving, read from the member table at a single Raft index. Of two nodes
 * that leave, the later therefore always knows about the earlier. */
struct leaving_members {
    struct node_reading reading;
    const struct node_status *status;
    uint64_t index; /* Raft index of the read; 0 if the table could not be read */
    bool leaves[SEGMENT_PLACEMENT_NODES];
    bool has_successor; /* true if another node that stores logs stays in the cluster */
};

static enum err collect_leaving_member(void *context, const struct member *member)
{
    struct leaving_members *leavers = context;
    if (member->state != MEMBER_LEFT) {
        leavers->has_successor =
            leavers->has_successor || is_log_storing_peer(leavers->status, member->node);
    } else if (member->node < SEGMENT_PLACEMENT_NODES) {
        leavers->leaves[member->node] = true;
    }
    return ERR_OK;
}

static void on_member_table_read(struct node_reading *reading, enum err err,
                                 const struct node_snapshot *snapshot)
{
    struct leaving_members *leavers = CONTAINER_OF(reading, struct leaving_members, reading);
    if (err != ERR_OK ||
        member_each_row(snapshot->txn, collect_leaving_member, leavers) != ERR_OK ||
        member_index(snapshot->txn, &leavers->index) != ERR_OK) {
        leavers->index = 0;
    }
}

static uint64_t bytes_to_hand_over(const struct logstore *store)
{
    const struct logs_status status = logstore_status(store);
    return status.is_handing_over ? status.alone_bytes : 0;
}

/* Passes the set of leaving nodes to the stores. If this node is leaving, also reports its
 * unreplicated bytes to the leader's member controller. Returns whether the leader must still wait
 * before it removes this node. */
static bool update_leaving_members(struct logstore_controller *logs,
                                   const struct node_status *status)
{
    const struct bytes no_key = {NULL, 0};
    const struct node_call call = {.principal = BYTES_LITERAL("system:logs"),
                                   .deadline =
                                       loop_now(logs->controller.loop) + LOGSTORE_CONTROLLER_ROUND};
    struct leaving_members leavers = {.reading = {.done = on_member_table_read}, .status = status};
    if (node_read(logs->controller.edge, &call, NODE_STALE, &leavers.reading) != ERR_OK ||
        leavers.index == 0) {
        return false;
    }
    logstore_set_leaving_nodes(logs->log_store.store, leavers.leaves);
    logstore_set_leaving_nodes(logs->metric_store.store, leavers.leaves);
    if (!leavers.leaves[status->self]) {
        news_drop(logs->controller.edge, NEWS_LEAVING, no_key);
        return false;
    }
    const uint64_t bytes =
        bytes_to_hand_over(logs->log_store.store) + bytes_to_hand_over(logs->metric_store.store);
    const bool is_awaited = bytes > 0 && leavers.has_successor;
    uint8_t value[16];
    put_u64(value, leavers.index);
    put_u64(value + 8, is_awaited ? bytes : 0);
    enum err err =
        news_put(logs->controller.edge, NEWS_LEAVING, no_key, bytes_of(value, sizeof(value)));
    return is_awaited || err != ERR_OK;
}

/* Passes the deletions to the store, and reports the store's progress to all nodes. */
static void update_store_deletions(struct logstore_controller *logs)
{
    const struct bytes no_key = {NULL, 0};
    const struct bytes list = logstore_controller_deletions(logs);
    logstore_set_deletions(logs->log_store.store, list);
    if (list.len == 0) {
        news_drop(logs->controller.edge, BROADCAST_PURGED, no_key);
        return;
    }
    uint8_t value[8];
    put_u64(value, logstore_purged_until(logs->log_store.store));
    CHECK_OK(err_ignore(
        news_put(logs->controller.edge, BROADCAST_PURGED, no_key, bytes_of(value, sizeof(value))),
        ERR_FULL));
}

static void update_metric_store(struct logstore_controller *logs)
{
    const clk_ns now = loop_now(logs->controller.loop);
    if (metric_store_is_active(logs)) {
        logstore_begin_migration(logs->metric_store.store, logs->log_store.store);
    }
    if (now >= logs->cache_expires_at) {
        logs->cache_expires_at = now + SEGMENT_CACHE_ROUND;
        (void)segment_cache_expire(logs->segment_cache);
    }
}

static void on_periodic_update(struct loop_timer *timer)
{
    struct logstore_controller *logs = CONTAINER_OF(timer, struct logstore_controller, round);
    node_status_get(logs->controller.edge, &logs->node_status);
    update_store_peers(logs, &logs->node_status);
    update_store_disk_limits(logs, &logs->node_status);
    logstore_allow_forwarding(logs->log_store.store,
                              node_level(logs->controller.node) >= LEVEL_FOURTH);
    logstore_allow_forwarding(logs->metric_store.store, true);
    if (node_level(logs->controller.node) >= LEVEL_SIXTH) {
        logstore_keep_file_list(logs->log_store.store);
        logstore_keep_file_list(logs->metric_store.store);
    }
    update_metric_store(logs);
    update_store_deletions(logs);
    broadcast_evictions(logs);
    lost_ranges_broadcast(logs->controller.edge, BROADCAST_LOST_LOGS, logs->log_store.store);
    lost_ranges_broadcast(logs->controller.edge, BROADCAST_LOST_METRICS, logs->metric_store.store);
    clk_ns pause = update_leaving_members(logs, &logs->node_status)
                       ? LOGSTORE_CONTROLLER_ROUND_AWAITED
                       : LOGSTORE_CONTROLLER_ROUND;
    publish_status_and_metrics(logs);
    loop_timer_after(logs->controller.loop, timer, pause, on_periodic_update);
}

static void on_logs_members_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct logstore_controller *logs = CONTAINER_OF(watch, struct logstore_controller, watch);
    (void)change;
    loop_timer_set(logs->controller.loop, &logs->round, loop_now(logs->controller.loop),
                   on_periodic_update);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static enum err collect_eviction_problems(struct problem_source *source, struct problem_list *found)
{
    const struct logstore_controller *logs =
        CONTAINER_OF(source, struct logstore_controller, problems);
    evictions_add_problems(logs->controller.edge, found);
    metric_store_add_problems(logs, found);
    return ERR_OK;
}

static void on_controller_open(struct controller *controller)
{
    struct logstore_controller *logs =
        CONTAINER_OF(controller, struct logstore_controller, controller);
    lanes_set_handler(node_lanes(controller->edge), LANES_LOGS, &logs->log_store.handler);
    lanes_set_handler(node_lanes(controller->edge), LANES_METRICS, &logs->metric_store.handler);
    logs->watch.changed = on_logs_members_changed;
    /* Cannot fail, because this is among the first watches of this thread. */
    CHECK_OK(
        node_watch_add(controller->edge, &logs->watch, TABLE_MEMBERS, bytes_of(NULL, 0), true));
    logs->problems =
        (struct problem_source){.name = "log storage", .collect = collect_eviction_problems};
    problem_source_register(controller->node, &logs->problems);
    on_periodic_update(&logs->round);
}

static void on_controller_close(struct controller *controller)
{
    struct logstore_controller *logs =
        CONTAINER_OF(controller, struct logstore_controller, controller);
    lanes_set_handler(node_lanes(controller->edge), LANES_LOGS, NULL);
    lanes_set_handler(node_lanes(controller->edge), LANES_METRICS, NULL);
    problem_source_remove(controller->node, &logs->problems);
    node_watch_remove(controller->edge, &logs->watch);
    loop_timer_cancel(controller->loop, &logs->round);
    logstore_stop(logs->log_store.store);
    logstore_stop(logs->metric_store.store);
}

static const struct controller_kind LOGSTORE_CONTROLLER_CONTROLLER = {.open = on_controller_open,
                                                                      .close = on_controller_close};

static enum err load_store(struct logstore_controller *logs, bool holds_metrics,
                           struct err_note *note)
{
    struct node *node = logs->controller.node;
    const struct node_cfg *of_node = node_config(node);
    struct hosted_store *hosted = holds_metrics ? &logs->metric_store : &logs->log_store;
    hosted->owner = logs;
    hosted->lane = holds_metrics ? LANES_METRICS : LANES_LOGS;
    hosted->handler =
        (struct lanes_handler){on_peer_message, on_peer_writable, on_peer_lost, on_peer_writable};
    (void)snprintf(hosted->path, sizeof(hosted->path), "%s/logs%s", of_node->data_dir,
                   holds_metrics ? "/metrics" : "");
    uint64_t seed;
    process_random(&seed, sizeof(seed));
    const struct logstore_cfg cfg = {.node = of_node->id,
                                     .storage_id = logs->storage_id,
                                     .seed = seed,
                                     .retention_ms = holds_metrics ? logs->cfg.metric_retention_ms
                                                                   : logs->cfg.retention_ms,
                                     .segment_bytes = SEGMENT_FULL_BYTES,
                                     .piece_bytes = LOGSTORE_PIECE_BYTES,
                                     .segment_age = CLK_S(3600),
                                     .repair_delay = CLK_S(300),
                                     .scrub_bytes_per_s = of_node->scrub_bytes_per_s,
                                     .scrub_every = of_node->scrub_every,
                                     .holds_metrics = holds_metrics,
                                     .quiet_period = METRIC_QUIET_PERIOD,
                                     .block_bytes = METRIC_BLOCK_BYTES};
    const struct logstore_env env = {
        hosted,         env_now,          env_cluster_ms, env_retention_age_basis,
        env_wake_store, env_send_message, env_run_job,    env_make_directory,
        env_wall_ms};
    struct loop *loop = node_edge_loop(node_duties(node));
    enum err err = disk_loop_open(loop, hosted->path, false, &hosted->disk, note);
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        note->text[0] = '\0';
        err = logstore_new(&cfg, &env, hosted->disk != NULL ? disk_loop_base(hosted->disk) : NULL,
                           &hosted->store, note);
    }
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "%s", hosted->path);
}

enum err logstore_controller_start(struct node *node, const struct logstore_controller_cfg *cfg,
                                   struct logstore_controller **ret_logs, struct err_note *note)
{
    struct logstore_controller *logs = mem_alloc(sizeof(*logs));
    logs->cfg = *cfg;
    logs->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    /* Set early, because the stores read the time before the controller starts. */
    logs->controller.node = node;
    node_status_get(node_duties(node), &logs->node_status);
    logs->storage_id = logs->node_status.storage_id;
    enum err err = load_store(logs, false, note);
    if (err == ERR_OK) {
        err = load_store(logs, true, note);
    }
    logs->had_metric_store = logs->metric_store.disk != NULL;
    /* A failure of controller_start frees `logs`. */
    struct hosted_store loaded[] = {logs->log_store, logs->metric_store};
    struct segment_cache *cache = logs->segment_cache = segment_cache_new();
    if (err != ERR_OK) {
        mem_free(logs);
    } else {
        err = controller_start(&logs->controller, node, &LOGSTORE_CONTROLLER_CONTROLLER);
    }
    if (err != ERR_OK) {
        segment_cache_free(cache);
        close_store(&loaded[0]);
        close_store(&loaded[1]);
        return err;
    }
    add_logs_metrics(logs, node);
    *ret_logs = logs;
    return ERR_OK;
}

static void prepare_stores_for_stop(void *self)
{
    struct logstore_controller *logs = self;
    logstore_prepare_stop(logs->log_store.store);
    logstore_prepare_stop(logs->metric_store.store);
}

void logstore_controller_prepare_stop(struct logstore_controller *logs)
{
    NODE_EDGE_MUST_POST(logs->controller.edge, prepare_stores_for_stop, logs);
}

void logstore_controller_stop(struct logstore_controller *logs, void (*on_stopped)(void *self),
                              void *self)
{
    controller_stop(&logs->controller, on_stopped, self);
}

const struct logstore_controller_cfg *
logstore_controller_config(const struct logstore_controller *logs)
{
    return &logs->cfg;
}

void logstore_controller_put(struct logstore_controller *logs, struct logstore_put_request *put)
{
    logstore_put(logs->log_store.store, put);
}

void logstore_controller_put_samples(struct logstore_controller *logs,
                                     struct logstore_put_request *put)
{
    logstore_put(logs->metric_store.store, put);
}

struct logstore_file_info *logstore_controller_list_files(struct logstore_controller *logs,
                                                          int64_t from, int64_t to,
                                                          size_t *ret_count)
{
    return logstore_list_files_in_range(logs->log_store.store, from, to, ret_count);
}

bool logstore_controller_has_own_lines(const struct logstore_controller *logs)
{
    return logstore_has_all_own_lines(logs->log_store.store);
}

bool logstore_controller_may_lack_data_of(const struct logstore_controller *logs, raft_node_id node,
                                          const struct logstore_query_scope *scope)
{
    struct logstore_query_scope whole = *scope;
    whole.only_samples = false;
    return logstore_may_lack_data_of(logs->log_store.store, node, scope) ||
           (scope->only_samples &&
            logstore_may_lack_data_of(logs->metric_store.store, node, &whole));
}

bool logstore_controller_report_corrupt(struct logstore_controller *logs,
                                        const struct logstore_file_info *unit)
{
    return logstore_report_corrupt(logs->log_store.store, unit);
}

struct bytes logstore_controller_deletions(struct logstore_controller *logs)
{
    struct buf list;
    buf_init(&list, DELETION_LIST_BYTES_MAX);
    if (node_peek(logs->controller.edge, 0, deletion_list_read, &list) == ERR_OK) {
        buf_done(&logs->deletions);
        logs->deletions = list;
    } else {
        buf_done(&list);
    }
    return buf_bytes(&logs->deletions);
}

struct logs_status logs_status(struct logstore_controller *logs)
{
    return read_published_status(&logs->log_store);
}

struct logs_status metric_store_status(struct logstore_controller *logs)
{
    return read_published_status(&logs->metric_store);
}

enum err logstore_controller_open_file(struct logstore_controller *logs,
                                       const struct logstore_file_info *unit,
                                       struct part_or_segment_file *ret_file, struct err_note *note)
{
    return logstore_open_log_file(logs->log_store.store, unit, ret_file, note);
}
