/* Runs the cluster clock algorithm (clocks.h) on the core thread: reads the machine's clocks,
 * exchanges them with the peers, publishes the result to the process, reports skew, and maintains
 * the `clock` file.
 *
 * Only the core thread changes the state. It holds the lock while writing, and reads without the
 * lock. */
#include "cluster_clock/cluster_clock.h"

#include "clocks/clocks.h"
#include "engine/engine.h"
#include "file/file.h"
#include "jobs/jobs.h"
#include "level/level.h"
#include "log/log.h"
#include "map/map.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "mutex/mutex.h"
#include "peers/peers.h"
#include "store/store.h"

#include <stdlib.h>

#define CLOCK_FILE   "clock"
#define BOOT_ID_FILE "/proc/sys/kernel/random/boot_id"
#define SAVE_EVERY   CLK_S(60)
#define SAVE_AGAIN   CLK_S(2) /* retry delay after a failed save */
/* Delay before skew is reported: when all clocks step, each node sees its own step first. */
#define REPORT_AFTER CLK_S(1)

enum {
    META_GROUP = 1,
    BOOT_ID_BYTES_MAX = 64,
    READ_TRIES = 3,
    READ_GAP_MAX_US = 100,
    SAVE_STEP_US = 500000
};

struct clock_skew_alarm {
    clk_ns large_since; /* when the skew became large; 0 while it is small */
    clk_ms since_ms;
    bool is_reported;
};

/* A node's clock state, with the timer that updates it and the job that saves it. */
struct cluster_clock {
    struct loop *loop;
    struct disk *disk;
    struct cluster_clock_env env; /* zero until the clock is started */
    pthread_mutex_t lock;
    struct cluster_clock_sync clocks;
    struct clock_skew_alarm skews[CLOCKS_NODES];
    bool is_connected[CLOCKS_NODES]; /* the peer is connected and exchanges clock readings */
    atomic_bool is_usable;
    atomic_bool has_leads;
    struct loop_timer timer;
    uint64_t ticks;
    int64_t reported_offset_ms;

    bool is_from_file;
    struct job job;
    bool is_saving;
    bool has_failed; /* saving the file has failed; used to report that only once */
    clk_ns save_at;
    int64_t saved_machine_base;
    int64_t saved_cluster_base;
    struct buf file;
    enum err save_err;
    struct err_note save_note;

    struct metric_gauge skew_gauge;
    struct metric_gauge offset_gauge;
    struct metric_entry metrics[2];
};

/* Reads the machine's uptime and wall clock together. If the thread is preempted between the two
 * reads, it retries to get a closer pair. */
static struct clocks_uptime_and_wall_time read_machine_clocks(void)
{
    struct clocks_uptime_and_wall_time now = {0};
    for (int tries = 0; tries < READ_TRIES; tries++) {
        now.uptime_us = clk_uptime_us();
        now.wall_us = clk_machine_us();
        if (clk_uptime_us() - now.uptime_us <= READ_GAP_MAX_US) {
            break;
        }
    }
    return now;
}

/* ---- the `clock` file ------------------------------------------------------------------------ */

static void write_clock_file(struct job *job)
{
    struct cluster_clock *self = CONTAINER_OF(job, struct cluster_clock, job);
    self->save_err = disk_replace(self->disk, CLOCK_FILE, buf_bytes(&self->file), &self->save_note);
}

static void on_clock_saved(struct job *job)
{
    struct cluster_clock *self = CONTAINER_OF(job, struct cluster_clock, job);
    self->is_saving = false;
    if (self->save_err != ERR_OK && !self->has_failed) {
        log_event(LOG_CLOCK_FILE_FAILED, "detail=%s", self->save_note.text);
    }
    self->has_failed = self->save_err != ERR_OK;
    if (self->has_failed) {
        self->save_at = loop_clock() + SAVE_AGAIN;
    }
}

static bool encode_clock_file(struct cluster_clock *self, struct clocks_uptime_and_wall_time now)
{
    buf_clear(&self->file);
    return self->clocks.is_confirmed &&
           clocks_encode_state_file(&self->clocks, now, &self->file) == ERR_OK;
}

/* Saves the `clock` file periodically, and also whenever a clock has stepped. After a reboot, a
 * step that the file does not record would be mistaken for downtime. */
static void save_if_due(struct cluster_clock *self, struct clocks_uptime_and_wall_time now)
{
    const clk_ns turn = loop_now(self->loop);
    const int64_t machine_base = now.wall_us - now.uptime_us;
    const bool is_due = turn >= self->save_at ||
                        llabs(machine_base - self->saved_machine_base) > SAVE_STEP_US ||
                        llabs(self->clocks.cluster_base - self->saved_cluster_base) > SAVE_STEP_US;
    if (!is_due || self->is_saving || !encode_clock_file(self, now)) {
        return;
    }
    self->job = (struct job){.work = write_clock_file, .done = on_clock_saved};
    self->is_saving = jobs_run(self->env.jobs, &self->job) == ERR_OK;
    if (self->is_saving) {
        self->save_at = turn + SAVE_EVERY;
        self->saved_machine_base = machine_base;
        self->saved_cluster_base = self->clocks.cluster_base;
    }
}

/* Returns a hash of the kernel's boot id. Returns 0 if the id is unavailable, in which case every
 * start counts as a reboot. */
static uint64_t read_boot_id(void)
{
    struct buf text;
    struct err_note note;
    buf_init(&text, BOOT_ID_BYTES_MAX);
    const bool is_known = file_read(BOOT_ID_FILE, &text, &note) == ERR_OK && text.len > 0;
    const uint64_t id = is_known ? hash_bytes((struct hash_seed){0, 0}, buf_bytes(&text)) : 0;
    buf_done(&text);
    return id;
}

static void load_clock_file(struct cluster_clock *self, struct clocks_uptime_and_wall_time now)
{
    struct err_note note = {{0}};
    enum err err = disk_read_all(self->disk, CLOCK_FILE, &self->file, &note);
    if (err == ERR_OK &&
        clocks_restore_from_state_file(&self->clocks, now, buf_bytes(&self->file)) != ERR_OK) {
        err = err_note_set(&note, ERR_CORRUPT, "the file " CLOCK_FILE " is corrupt");
    }
    self->is_from_file = err == ERR_OK;
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        log_event(LOG_CLOCK_FILE_FAILED, "detail=%s", note.text);
    }
}

/* ---- publishing ------------------------------------------------------------------------------ */

static void publish_clocks(struct cluster_clock *self)
{
    const struct cluster_clock_sync *clocks = &self->clocks;
    clk_publish_cluster_offsets(&(struct clk_cluster_clock_offsets){
        .wall_base = clocks->wall_base,
        .cluster_base = clocks->cluster_base,
        .offset_ms = clocks->offset_ms,
        .meta_lead_ms = clocks_group_time_ahead_ms(clocks, META_GROUP)});
    atomic_store(&self->has_leads, clocks->lead_count > 0);
    atomic_store(&self->is_usable, clocks_are_usable(clocks));
}

static void set_group_time_offset(struct cluster_clock *self, raft_group_id group, clk_ms lead_ms)
{
    mutex_lock(&self->lock);
    clocks_set_group_time_ahead(&self->clocks, group, lead_ms);
    mutex_unlock(&self->lock);
    self->save_at = 0;
    publish_clocks(self);
}

static void update_skew_alarm(struct cluster_clock *self, raft_node_id id, clk_ns turn)
{
    struct clock_skew_alarm watched = self->skews[id];
    int64_t skew_ms = 0;
    if (!clocks_skew_ms(&self->clocks, id, &skew_ms)) {
        return;
    }
    if (llabs(skew_ms) < (watched.is_reported ? CLOCKS_SKEW_MS / 2 : CLOCKS_SKEW_MS)) {
        if (watched.is_reported) {
            log_event(LOG_CLOCK_AGREES, "node=%u", id);
        }
        watched = (struct clock_skew_alarm){0};
    } else if (watched.large_since == 0) {
        watched = (struct clock_skew_alarm){.large_since = turn, .since_ms = clk_wall_ms()};
    } else if (!watched.is_reported && turn - watched.large_since >= REPORT_AFTER) {
        watched.is_reported = true;
        log_event(LOG_CLOCK_SKEWED, "node=%u skew_ms=%lld", id, (long long)skew_ms);
    }
    mutex_lock(&self->lock);
    self->skews[id] = watched;
    mutex_unlock(&self->lock);
    if (id == self->clocks.self) {
        metric_gauge_set(&self->skew_gauge, skew_ms);
    }
}

static void log_clock_skew_and_offset(struct cluster_clock *self)
{
    const int64_t offset_ms = self->clocks.offset_ms;
    for (raft_node_id id = 1; id < CLOCKS_NODES; id++) {
        update_skew_alarm(self, id, loop_now(self->loop));
    }
    if (offset_ms != self->reported_offset_ms) {
        log_event(LOG_CLOCK_STEPPED, "step_ms=%lld offset_ms=%lld",
                  (long long)(offset_ms - self->reported_offset_ms), (long long)offset_ms);
        self->reported_offset_ms = offset_ms;
        self->save_at = 0;
    }
    metric_gauge_set(&self->offset_gauge, offset_ms);
}

/* ---- updating -------------------------------------------------------------------------------- */

static void init_group_offset_from_applied_time(void *context, raft_group_id group)
{
    struct cluster_clock *self = context;
    (void)cluster_clock_update_group_offset(self, group,
                                            self->env.applied_time(self->env.self, group));
}

static void update_clocks(struct cluster_clock *self, struct clocks_uptime_and_wall_time now)
{
    const bool was_confirmed = self->clocks.is_confirmed;
    const bool was_usable = atomic_load(&self->is_usable);
    bool votes[RAFT_NODE_ID_MAX + 1] = {false};
    self->env.mark_voters(self->env.self, votes);
    mutex_lock(&self->lock);
    for (raft_node_id id = 1; id < CLOCKS_NODES; id++) {
        self->clocks.nodes[id].is_voter = votes[id];
    }
    clocks_update(&self->clocks, now);
    mutex_unlock(&self->lock);
    publish_clocks(self);
    if (self->clocks.is_confirmed && !was_confirmed) {
        engine_each_group(self->env.engine, init_group_offset_from_applied_time, self);
    }
    if (clocks_are_usable(&self->clocks) != was_usable) {
        self->env.usable_changed(self->env.self);
    }
}

static void request_peer_clocks(struct cluster_clock *self, raft_node_id peer)
{
    uint8_t request[CLOCKS_MESSAGE_BYTES];
    clocks_encode_request(read_machine_clocks(), request);
    /* if sending fails, the next tick retries */
    (void)peers_send(self->env.peers, peer, PEERS_LOG, PEERS_FRAME_CLOCK,
                     bytes_of(request, sizeof(request)));
}

static void on_clock_tick(struct loop_timer *timer)
{
    struct cluster_clock *self = CONTAINER_OF(timer, struct cluster_clock, timer);
    struct loop *loop = self->loop;
    if (*self->env.stopping) {
        return;
    }
    const struct clocks_uptime_and_wall_time now = read_machine_clocks();
    update_clocks(self, now);
    log_clock_skew_and_offset(self);
    save_if_due(self, now);
    const bool samples_all = self->ticks++ % CLOCKS_SLOW_POLL_TICKS == 0;
    for (raft_node_id id = 1; id < CLOCKS_NODES; id++) {
        if (self->is_connected[id] && (samples_all || clocks_need_sample(&self->clocks, id))) {
            request_peer_clocks(self, id);
        }
    }
    const clk_ms pause_ms = clocks_are_usable(&self->clocks) ? CLOCKS_TICK_MS : CLOCKS_FAST_POLL_MS;
    loop_timer_after(loop, timer, CLK_MS(pause_ms), on_clock_tick);
}

/* ---- for the core thread --------------------------------------------------------------------- */

struct cluster_clock *cluster_clock_open(raft_node_id id, struct loop *loop, struct disk *disk,
                                         struct metrics_set *metrics)
{
    struct cluster_clock *self = mem_alloc(sizeof(*self));
    const struct clocks_uptime_and_wall_time now = read_machine_clocks();
    self->loop = loop;
    self->disk = disk;
    self->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    buf_init(&self->file, CLOCKS_FILE_BYTES_MAX);
    clocks_init(&self->clocks, id, read_boot_id(), now);
    load_clock_file(self, now);
    clocks_update(&self->clocks, now);
    self->reported_offset_ms = self->clocks.offset_ms;
    self->metrics[0] = metric_of(METRIC_CLOCK_SKEW);
    self->metrics[0].metric = &self->skew_gauge;
    self->metrics[1] = metric_of(METRIC_CLOCK_OFFSET);
    self->metrics[1].metric = &self->offset_gauge;
    metrics_add(metrics, &self->metrics[0]);
    metrics_add(metrics, &self->metrics[1]);
    publish_clocks(self);
    return self;
}

void cluster_clock_start(struct cluster_clock *self, const struct cluster_clock_env *env)
{
    self->env = *env;
    int64_t offset_ms = 0;
    if (!self->is_from_file &&
        store_look(self->env.store, META_GROUP, clocks_offset_read, &offset_ms) == ERR_OK) {
        mutex_lock(&self->lock);
        clocks_set_initial_wall_offset(&self->clocks, offset_ms);
        mutex_unlock(&self->lock);
        self->reported_offset_ms = offset_ms;
    }
    engine_each_group(self->env.engine, init_group_offset_from_applied_time, self);
    update_clocks(self, read_machine_clocks());
    loop_timer_set(self->loop, &self->timer, loop_now(self->loop), on_clock_tick);
}

void cluster_clock_close(struct cluster_clock *self)
{
    if (self == NULL) {
        return;
    }
    loop_timer_cancel(self->loop, &self->timer);
    if (self->env.engine != NULL && encode_clock_file(self, read_machine_clocks())) {
        write_clock_file(&self->job);
        on_clock_saved(&self->job);
    }
    buf_done(&self->file);
}

void cluster_clock_peer_up(struct cluster_clock *self, raft_node_id peer, uint32_t level)
{
    mutex_lock(&self->lock);
    clocks_forget_peer(&self->clocks, peer);
    self->clocks.nodes[peer].is_silent = level < LEVEL_THIRD;
    mutex_unlock(&self->lock);
    self->is_connected[peer] = level >= LEVEL_THIRD;
    /* Send the first request from the timer, since the connection accepts frames only after its
     * hello has been accepted. */
    loop_timer_set(self->loop, &self->timer, loop_now(self->loop), on_clock_tick);
}

void cluster_clock_peer_down(struct cluster_clock *self, raft_node_id peer)
{
    mutex_lock(&self->lock);
    clocks_forget_peer(&self->clocks, peer);
    mutex_unlock(&self->lock);
    self->is_connected[peer] = false;
}

enum err cluster_clock_frame(struct cluster_clock *self, raft_node_id from, struct bytes body)
{
    const struct clocks_uptime_and_wall_time now = read_machine_clocks();
    uint8_t response[CLOCKS_MESSAGE_BYTES];
    bool responds = false;
    mutex_lock(&self->lock);
    const enum err err = clocks_handle_message(&self->clocks, now, from, body, response, &responds);
    mutex_unlock(&self->lock);
    if (err == ERR_OK && responds) {
        /* if sending fails, the peer repeats its request */
        (void)peers_send(self->env.peers, from, PEERS_LOG, PEERS_FRAME_CLOCK,
                         bytes_of(response, sizeof(response)));
    } else if (err == ERR_OK) {
        update_clocks(self, now);
    }
    return err;
}

clk_ms cluster_clock_entry_ms(struct cluster_clock *self)
{
    const struct cluster_clock_sync *clocks = &self->clocks;
    return cluster_clock_is_usable(self) ? clocks_cluster_ms(clocks, clk_uptime_us()) : 0;
}

clk_ms cluster_clock_update_group_offset(struct cluster_clock *self, raft_group_id group,
                                         clk_ms last_ms)
{
    const clk_ms now_ms = clocks_cluster_ms(&self->clocks, clk_uptime_us());
    const clk_ms lead_ms =
        clocks_next_group_time_ahead_ms(&self->clocks, group, (int64_t)(last_ms - now_ms));
    if (lead_ms != clocks_group_time_ahead_ms(&self->clocks, group)) {
        log_event(LOG_CLOCK_GROUP_AHEAD, "group=%u lead_ms=%llu", group,
                  (unsigned long long)lead_ms);
        set_group_time_offset(self, group, lead_ms);
    }
    return lead_ms;
}

void cluster_clock_group_closed(struct cluster_clock *self, raft_group_id group)
{
    if (clocks_group_time_ahead_ms(&self->clocks, group) > 0) {
        set_group_time_offset(self, group, 0);
    }
}

/* ---- for any thread -------------------------------------------------------------------------- */

static clk_ms group_ms_ahead_of_cluster_time(struct cluster_clock *self, raft_group_id group)
{
    if (!atomic_load(&self->has_leads)) {
        return 0;
    }
    mutex_lock(&self->lock);
    const clk_ms lead_ms = clocks_group_time_ahead_ms(&self->clocks, group);
    mutex_unlock(&self->lock);
    return lead_ms;
}

bool cluster_clock_is_usable(struct cluster_clock *self)
{
    return atomic_load(&self->is_usable);
}

clk_ms cluster_clock_now_ms(struct cluster_clock *self, raft_group_id group)
{
    return clk_cluster_ms() + group_ms_ahead_of_cluster_time(self, group);
}

int64_t cluster_clock_group_to_wall_ms(struct cluster_clock *self, raft_group_id group)
{
    return clk_cluster_offset_ms() - (int64_t)group_ms_ahead_of_cluster_time(self, group);
}

struct node_skew cluster_clock_skew(struct cluster_clock *self, raft_node_id id)
{
    struct node_skew skew = {0};
    mutex_lock(&self->lock);
    skew.is_known = id < CLOCKS_NODES && clocks_skew_ms(&self->clocks, id, &skew.ms);
    if (skew.is_known) {
        skew.is_reported = self->skews[id].is_reported;
        skew.since_ms = self->skews[id].since_ms;
    }
    mutex_unlock(&self->lock);
    return skew;
}
