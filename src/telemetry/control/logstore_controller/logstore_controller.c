/* Runs the log store (logstore.h) on the controller thread's event loop, and publishes its metrics.
 * See logstore_controller.h. */
#include "logstore_controller/logstore_controller.h"

#include "broadcast/news.h"
#include "cluster_clock/cluster_clock.h"
#include "controller/controller.h"
#include "deletion/deletion_row.h"
#include "lanes/lanes.h"
#include "level/level.h"
#include "logstore_controller/logstore_controller_evictions.h"
#include "mem/mem.h"
#include "member/member.h"
#include "metrics/metrics.h"
#include "node/node_ext.h"
#include "problem_monitor/problem_monitor.h"
#include "process/process.h"
#include "segment/segment.h"
#include "segment_placement/segment_placement.h"

#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/statvfs.h>

#define LOGSTORE_CONTROLLER_ROUND CLK_S(1)
/* shorter update interval while this node's removal from the cluster waits for its logs */
#define LOGSTORE_CONTROLLER_ROUND_AWAITED CLK_MS(200)

enum {
    LOGSTORE_CONTROLLER_METRICS = 13
};

/* The node's log store and its event sources. It belongs to the controller thread. */
struct logstore_controller {
    struct controller controller;
    struct logstore_controller_cfg cfg;
    char path[sizeof(((struct node_cfg *)NULL)->data_dir) + 8];
    struct disk_loop *disk; /* NULL until the logs directory exists */
    struct logstore *store;
    struct buf deletions;
    struct logstore_evictions evictions; /* as last broadcast */
    uint64_t broadcast_eviction_count;
    struct problem_source problems;
    struct lanes_handler handler;
    struct loop_call call;
    struct loop_timer timer;
    struct loop_timer round;
    struct node_watch watch;        /* watches the member table */
    struct node_status node_status; /* kept here because it is too large for the stack */
    /* guards `published`, which threads other than the controller thread read */
    pthread_mutex_t lock;
    struct logs_status published;
    uint64_t published_alone_puts;
    struct metric_entry entries[LOGSTORE_CONTROLLER_METRICS];

    union {
        struct metric_counter counter;
        struct metric_gauge gauge;
    } values[LOGSTORE_CONTROLLER_METRICS];
};

/* ---- metrics and status ---------------------------------------------------------------------- */

static enum metric_id metric_id_at(size_t place)
{
    static_assert(METRIC_LOGS_FAILURES - METRIC_LOGS_DISK + 1 == LOGSTORE_CONTROLLER_METRICS,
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

static void publish_status_and_metrics(struct logstore_controller *logs)
{
    const struct logs_status status = logstore_status(logs->store);
    const struct logstore_counts counts = logstore_get_counters(logs->store);
    (void)pthread_mutex_lock(&logs->lock);
    logs->published = status;
    (void)pthread_mutex_unlock(&logs->lock);
    logs->published_alone_puts = counts.alone_puts;
    publish_metric(logs, METRIC_LOGS_DISK, status.disk_bytes);
    publish_metric(logs, METRIC_LOGS_UNITS, status.units);
    publish_metric(logs, METRIC_LOGS_UNREPLICATED, status.alone_bytes);
    publish_metric(logs, METRIC_LOGS_DAMAGED, status.damaged);
    publish_metric(logs, METRIC_LOGS_WHOLE, logstore_has_all_own_lines(logs->store));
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
    logs->broadcast_eviction_count = logstore_get_counters(logs->store).evictions;
    evictions_broadcast(logs->controller.edge, logstore_evictions(logs->store),
                        logs->cfg.retention_ms, &logs->evictions);
}

static void run_logstore_and_publish_status(struct logstore_controller *logs);

static void on_store_wakeup(struct loop_call *call)
{
    run_logstore_and_publish_status(CONTAINER_OF(call, struct logstore_controller, call));
}

static void on_store_timer(struct loop_timer *timer)
{
    run_logstore_and_publish_status(CONTAINER_OF(timer, struct logstore_controller, timer));
}

static void run_logstore_and_publish_status(struct logstore_controller *logs)
{
    struct loop *loop = logs->controller.loop;
    loop_timer_set(loop, &logs->timer, logstore_run_pending_work(logs->store), on_store_timer);
    if (logs->published.alone_bytes == 0 &&
        logstore_get_counters(logs->store).alone_puts != logs->published_alone_puts) {
        publish_status_and_metrics(logs);
    }
    if (logstore_get_counters(logs->store).evictions != logs->broadcast_eviction_count) {
        broadcast_evictions(logs);
    }
    if (logstore_has_stopped(logs->store)) {
        loop_timer_cancel(loop, &logs->timer);
        loop_call_cancel(&logs->call);
        logstore_free(logs->store);
        buf_done(&logs->deletions);
        disk_loop_close(logs->disk);
        (void)pthread_mutex_destroy(&logs->lock);
        controller_end(logs);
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

static enum logstore_age_basis env_retention_age_basis(void *self)
{
    const struct logstore_controller *logs = self;
    if (!cluster_clock_is_usable(node_clock(logs->controller.node))) {
        return LOGSTORE_NO_EXPIRY;
    }
    return clk_cluster_offset_ms() == 0 ? LOGSTORE_BY_LINES : LOGSTORE_BY_ARRIVAL;
}

static void env_wake_store(void *self)
{
    struct logstore_controller *logs = self;
    loop_defer(logs->controller.loop, &logs->call, on_store_wakeup);
}

static bool env_send_message(void *self, raft_node_id to, struct bytes message)
{
    const struct logstore_controller *logs = self;
    const struct lanes_node_thread_address at = {to, LANES_CONTROLLER_THREAD};
    return lanes_send(node_lanes(logs->controller.edge), at, LANES_LOGS, message) == ERR_OK;
}

static enum err env_run_job(void *self, struct job *job)
{
    const struct logstore_controller *logs = self;
    return jobs_run(node_jobs(logs->controller.edge), job);
}

static enum err make_logs_directory(void *self, struct disk **ret_disk, struct err_note *note)
{
    struct logstore_controller *logs = self;
    if (logs->disk == NULL) {
        TRY(disk_loop_open(logs->controller.loop, logs->path, true, &logs->disk, note));
    }
    TRY(disk_sync_dir(node_disk(logs->controller.node), note));
    *ret_disk = disk_loop_base(logs->disk);
    return ERR_OK;
}

/* ---- notifying the store --------------------------------------------------------------------- */

static void on_logs_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                            struct bytes body)
{
    logstore_on_peer_message(CONTAINER_OF(handler, struct logstore_controller, handler)->store,
                             from.node, body);
}

static void on_peer_writable(struct lanes_handler *handler, raft_node_id node)
{
    logstore_peer_writable(CONTAINER_OF(handler, struct logstore_controller, handler)->store, node);
}

static void on_peer_lost(struct lanes_handler *handler, raft_node_id node)
{
    logstore_peer_lost(CONTAINER_OF(handler, struct logstore_controller, handler)->store, node);
}

static bool is_log_storing_peer(const struct node_status *status, raft_node_id node)
{
    return node != status->self && controller_peer_has_logs(node_status_peer(status, node));
}

/* Passes the other members of the AP store to the log store, except for nodes whose version cannot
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
        logstore_set_members(logs->store, members, count);
    }
}

static void update_store_disk_limit(struct logstore_controller *logs,
                                    const struct node_status *status)
{
    uint64_t limit = logs->cfg.disk_bytes > 0 ? logs->cfg.disk_bytes : UINT64_MAX;
    struct statvfs fs;
    /* Try the logs directory first, because it may be on a separate file system. */
    if (statvfs(logs->path, &fs) == 0 ||
        statvfs(node_config(logs->controller.node)->data_dir, &fs) == 0) {
        /* On a full disk, the budget's deficit (`owes`) equals the space that must stay free. */
        struct disk_budget_bytes_to_free of_full_disk = {0};
        budget_see(&of_full_disk, 0, status->room.reserve_bytes);
        const uint64_t stays = of_full_disk.owes[BUDGET_LOGS];
        const uint64_t all = logstore_used_bytes(logs->store) + (uint64_t)fs.f_bavail * fs.f_frsize;
        const uint64_t available = all > stays ? all - stays : 0;
        limit = available < limit ? available : limit;
    }
    logstore_set_disk_limit(logs->store, limit);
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

/* Passes the set of leaving nodes to the store. If this node is leaving, also reports its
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
    logstore_set_leaving_nodes(logs->store, leavers.leaves);
    if (!leavers.leaves[status->self]) {
        news_drop(logs->controller.edge, NEWS_LEAVING, no_key);
        return false;
    }
    const struct logs_status lines = logstore_status(logs->store);
    const bool is_awaited = lines.is_handing_over && leavers.has_successor;
    uint8_t value[16];
    put_u64(value, leavers.index);
    put_u64(value + 8, is_awaited ? lines.alone_bytes : 0);
    enum err err =
        news_put(logs->controller.edge, NEWS_LEAVING, no_key, bytes_of(value, sizeof(value)));
    return is_awaited || err != ERR_OK;
}

/* Passes the deletions to the store, and reports the store's progress to all nodes. */
static void update_store_deletions(struct logstore_controller *logs)
{
    const struct bytes no_key = {NULL, 0};
    const struct bytes list = logstore_controller_deletions(logs);
    logstore_set_deletions(logs->store, list);
    if (list.len == 0) {
        news_drop(logs->controller.edge, BROADCAST_PURGED, no_key);
        return;
    }
    uint8_t value[8];
    put_u64(value, logstore_purged_until(logs->store));
    CHECK_OK(err_ignore(
        news_put(logs->controller.edge, BROADCAST_PURGED, no_key, bytes_of(value, sizeof(value))),
        ERR_FULL));
}

static void on_periodic_update(struct loop_timer *timer)
{
    struct logstore_controller *logs = CONTAINER_OF(timer, struct logstore_controller, round);
    node_status_get(logs->controller.edge, &logs->node_status);
    update_store_peers(logs, &logs->node_status);
    update_store_disk_limit(logs, &logs->node_status);
    logstore_allow_forwarding(logs->store, node_level(logs->controller.node) >= LEVEL_FOURTH);
    update_store_deletions(logs);
    broadcast_evictions(logs);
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
    evictions_add_problems(
        CONTAINER_OF(source, struct logstore_controller, problems)->controller.edge, found);
    return ERR_OK;
}

static void on_controller_open(struct controller *controller)
{
    struct logstore_controller *logs =
        CONTAINER_OF(controller, struct logstore_controller, controller);
    logs->handler =
        (struct lanes_handler){on_logs_message, on_peer_writable, on_peer_lost, on_peer_writable};
    lanes_set_handler(node_lanes(controller->edge), LANES_LOGS, &logs->handler);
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
    problem_source_remove(controller->node, &logs->problems);
    node_watch_remove(controller->edge, &logs->watch);
    loop_timer_cancel(controller->loop, &logs->round);
    logstore_stop(logs->store);
}

static const struct controller_kind LOGSTORE_CONTROLLER_CONTROLLER = {.open = on_controller_open,
                                                                      .close = on_controller_close};

static enum err load_store(struct logstore_controller *logs, struct node *node,
                           struct err_note *note)
{
    const struct node_cfg *of_node = node_config(node);
    /* Set early, because the store reads the time before the controller starts. */
    logs->controller.node = node;
    node_status_get(node_duties(node), &logs->node_status);
    uint64_t seed;
    process_random(&seed, sizeof(seed));
    const struct logstore_cfg cfg = {.node = of_node->id,
                                     .storage_id = logs->node_status.storage_id,
                                     .seed = seed,
                                     .retention_ms = logs->cfg.retention_ms,
                                     .segment_bytes = SEGMENT_FULL_BYTES,
                                     .piece_bytes = LOGSTORE_PIECE_BYTES,
                                     .segment_age = CLK_S(3600),
                                     .repair_delay = CLK_S(300),
                                     .scrub_bytes_per_s = of_node->scrub_bytes_per_s,
                                     .scrub_every = of_node->scrub_every};
    const struct logstore_env env = {
        logs,           env_now,          env_cluster_ms, env_retention_age_basis,
        env_wake_store, env_send_message, env_run_job,    make_logs_directory};
    struct loop *loop = node_edge_loop(node_duties(node));
    enum err err = disk_loop_open(loop, logs->path, false, &logs->disk, note);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    note->text[0] = '\0';
    return logstore_new(&cfg, &env, logs->disk != NULL ? disk_loop_base(logs->disk) : NULL,
                        &logs->store, note);
}

enum err logstore_controller_start(struct node *node, const struct logstore_controller_cfg *cfg,
                                   struct logstore_controller **ret_logs, struct err_note *note)
{
    struct logstore_controller *logs = mem_alloc(sizeof(*logs));
    logs->cfg = *cfg;
    logs->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    (void)snprintf(logs->path, sizeof(logs->path), "%s/logs", node_config(node)->data_dir);
    enum err err = load_store(logs, node, note);
    struct logstore *store = logs->store;
    struct disk_loop *disk = logs->disk;
    if (err != ERR_OK) {
        err = err_note_wrap(note, err, "%s", logs->path);
        mem_free(logs);
    } else if ((err = controller_start(&logs->controller, node, &LOGSTORE_CONTROLLER_CONTROLLER)) !=
               ERR_OK) {
        logstore_free(store);
    } else {
        add_logs_metrics(logs, node);
        *ret_logs = logs;
        return ERR_OK;
    }
    disk_loop_close(disk);
    return err;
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
    logstore_put(logs->store, put);
}

struct logstore_file_info *logstore_controller_list_files(struct logstore_controller *logs,
                                                          int64_t from, int64_t to,
                                                          size_t *ret_count)
{
    return logstore_list_files_in_range(logs->store, from, to, ret_count);
}

bool logstore_controller_has_own_lines(const struct logstore_controller *logs)
{
    return logstore_has_all_own_lines(logs->store);
}

bool logstore_controller_report_corrupt(struct logstore_controller *logs,
                                        const struct logstore_file_info *unit)
{
    return logstore_report_corrupt(logs->store, unit);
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
    (void)pthread_mutex_lock(&logs->lock);
    const struct logs_status status = logs->published;
    (void)pthread_mutex_unlock(&logs->lock);
    return status;
}

enum err logstore_controller_open_file(struct logstore_controller *logs,
                                       const struct logstore_file_info *unit,
                                       struct part_or_segment_file *ret_file, struct err_note *note)
{
    return logstore_open_log_file(logs->store, unit, ret_file, note);
}
