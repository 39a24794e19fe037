/* Runs a home edge's background maintenance: reconciles its group with the stream directory,
 * proposes expiry ticks and refreshes gauges. */
#include "jetstream_runtime/js_maintenance.h"

#include "clk/clk_now.h"
#include "consumer/consumer.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_metrics.h"
#include "jetstream_runtime/js_suspend.h"
#include "log/log.h"

enum {
    RECONCILED_AT_ONCE = 64,
    /* The pause after a refresh of the consumers' gauges is at least this multiple of its
     * duration. */
    CONSUMER_GAUGES_REST = 20
};

/* minimum time between passes, however many entries are applied */
#define MAINTENANCE_PAUSE CLK_MS(25)
#define RECONCILE_PAUSE   CLK_MS(250)
#define GAUGES_PAUSE      CLK_S(1)
/* by this age a stream has certainly reached the local directory */
#define SEARCH_DELAY  CLK_S(5)
#define RESTORE_STALL CLK_S(30)
/* An archive begins with up to JS_SNAPSHOT_CONSUMERS_MAX bytes of consumers, which are stored last.
 * The stream therefore shows no progress while they arrive. */
#define RESTORE_START_STALL CLK_S(900)
#define TICK_WAIT_MAX       CLK_S(60) /* bounded because the wall clock may be adjusted */

static void on_maintenance_timer(struct loop_timer *timer);

static void schedule_maintenance_by_deadline(struct js_group_owner_state *home, clk_ns at)
{
    struct js_maintenance *maintenance = &home->maintenance;
    if (at != CLK_NEVER && (!loop_timer_is_set(&maintenance->timer) || at < maintenance->at)) {
        maintenance->at = at;
        loop_timer_set(home->edge->loop, &maintenance->timer, at, on_maintenance_timer);
    }
}

/* Callback data of a maintenance operation. If a stream is dropped, its name follows this
 * struct. */
struct maintenance_op_context {
    raft_group_id group;
    uint64_t dropped;
};

static void on_maintenance_op_done(struct js_thread_state *edge,
                                   const struct js_op_outcome *outcome)
{
    const struct maintenance_op_context *note = (const void *)outcome->note.data;
    struct js_group_owner_state *home = js_local_group_owner(edge, note->group);
    bool is_done = outcome->err == ERR_OK && outcome->result->error == 0;
    js_group_find(edge, note->group)->maintenance_ops--;
    if (is_done && note->dropped != 0) {
        struct bytes name = bytes_from(outcome->note, sizeof(*note));
        js_command_propose_no_wait(
            edge, STREAM_CMD_FORGET,
            stream_remove_entry_encode(name, note->dropped, js_cleared_scratch_buffer(edge)));
    }
    if (home != NULL) {
        bool has_more = is_done && outcome->result->flag;
        schedule_maintenance_by_deadline(home,
                                         loop_now(edge->loop) + (has_more ? 0 : MAINTENANCE_PAUSE));
    }
}

static void submit_maintenance_op(struct js_group_owner_state *home, enum err err,
                                  const struct js_cached_stream *dropped)
{
    const struct maintenance_op_context note = {home->group, dropped != NULL ? dropped->id : 0};
    struct bytes name = dropped != NULL ? dropped->name : bytes_of(NULL, 0);
    uint8_t *at = js_op_end_with_context(home->edge, err, on_maintenance_op_done,
                                         sizeof(note) + name.len, &err);
    if (at == NULL) {
        schedule_maintenance_by_deadline(home, loop_now(home->edge->loop) + RECONCILE_PAUSE);
        return;
    }
    (void)js_append_bytes(&at, bytes_of(&note, sizeof(note)));
    (void)js_append_bytes(&at, name);
    home->group_state->maintenance_ops++;
}

/* ---- reconciling the group with the directory ------------------------------------------------ */

/* Deletes a stream whose restore has stopped adding messages and consumers. The node that ran the
 * restore has probably failed. */
static void delete_if_restore_stalled(struct js_group_owner_state *home, struct table_txn *txn,
                                      struct js_cached_stream *stream)
{
    const clk_ns now = loop_now(home->edge->loop);
    struct stream state;
    uint64_t consumers = 0;
    if (stream_get(txn, stream->id, &state) != ERR_OK ||
        consumer_count_in_stream(txn, stream->id, &consumers) != ERR_OK) {
        return;
    }
    if (stream->restore_deadline == 0 || stream->restore_progress != state.last + consumers) {
        stream->restore_progress = state.last + consumers;
        stream->restore_deadline =
            now + (stream->restore_progress > 0 ? RESTORE_STALL : RESTORE_START_STALL);
    } else if (now >= stream->restore_deadline) {
        js_delete_unfinished_restore(home->edge, stream->name, stream->id);
    }
}

/* Returns true if the group's copy of the stream matches the directory. Otherwise proposes the
 * operation that updates or drops it. A stream that is being restored is checked repeatedly. */
static bool reconcile_stream(struct js_group_owner_state *home, struct table_txn *txn,
                             struct js_cached_stream *stream)
{
    struct stream_dir_entry entry;
    if (stream->deleting) {
        submit_maintenance_op(
            home, stream_batch_add_drop(js_op_begin(home->edge, home->group), stream->id), stream);
        return false;
    }
    if (stream_get_dir_entry(txn, stream->id, &entry) == ERR_OK &&
        entry.version >= stream->version) {
        if (stream->extra.is_restoring) {
            delete_if_restore_stalled(home, txn, stream);
            return false;
        }
        stream->reconciled_version = stream->version;
        return true;
    }
    entry = (struct stream_dir_entry){.id = stream->id,
                                      .group = stream->group,
                                      .version = stream->version,
                                      .created_ms = stream->created_ms,
                                      .config = stream->config};
    submit_maintenance_op(
        home, stream_batch_add_configure(js_op_begin(home->edge, home->group), &entry), NULL);
    return false;
}

static void reconcile_streams(struct js_group_owner_state *home, struct table_txn *txn)
{
    struct js_thread_state *edge = home->edge;
    uint32_t requested = 1;
    uint32_t unreconciled = 0;
    LIST_FOREACH_ENTRY (struct js_cached_stream, stream, &home->group_state->streams, in_group) {
        requested = stream->config.replicas > requested ? stream->config.replicas : requested;
        if (stream->reconciled_version != stream->version && unreconciled < RECONCILED_AT_ONCE) {
            unreconciled += !reconcile_stream(home, txn, stream);
        }
    }
    uint32_t size = js_effective_replicas(edge, requested);
    if (size > js_group_target_replicas(edge, &home->group_state->row)) {
        js_command_propose_no_wait(
            edge, GROUP_CMD_SIZE,
            group_size_encode(home->group, size, js_cleared_scratch_buffer(edge)));
        unreconciled++;
    }
    home->maintenance.needs_reconcile = unreconciled > 0;
    home->maintenance.reconcile_at =
        loop_now(edge->loop) + (unreconciled > 0 ? RECONCILE_PAUSE : 0);
}

struct orphaned_stream_search {
    struct js_group_owner_state *home;
    struct table_txn *txn;
};

static enum err log_stream_missing_in_directory(void *context, const struct stream *stream)
{
    const struct orphaned_stream_search *search = context;
    struct js_thread_state *edge = search->home->edge;
    struct stream_dir_entry entry;
    if (!js_stream_is_in_directory(edge, stream->id) &&
        stream_get_dir_entry(search->txn, stream->id, &entry) == ERR_OK &&
        entry.created_ms + SEARCH_DELAY / CLK_MS(1) < clk_meta_ms()) {
        log_event(LOG_STREAM_UNLISTED, "group=%u stream=%.*s messages=%llu", search->home->group,
                  BYTES_PRINT(entry.config.name), (unsigned long long)stream->messages);
    }
    return ERR_OK;
}

/* ---- the maintenance pass -------------------------------------------------------------------- */

static enum err propose_maintenance_if_due(struct js_group_owner_state *home, struct table_txn *txn)
{
    struct loop *loop = home->edge->loop;
    clk_ms due_ms = 0;
    clk_ms now_ms = js_group_cluster_time_ms(home);
    enum err err = stream_next_tick_time(txn, &due_ms);
    if (err == ERR_OK && due_ms <= now_ms) {
        submit_maintenance_op(
            home, stream_batch_add_maintenance(js_op_begin(home->edge, home->group)), NULL);
    } else if (err == ERR_OK && due_ms != UINT64_MAX) {
        bool is_far = due_ms - now_ms > TICK_WAIT_MAX / CLK_MS(1);
        schedule_maintenance_by_deadline(
            home, loop_now(loop) + (is_far ? TICK_WAIT_MAX : CLK_MS(due_ms - now_ms)));
    }
    return err;
}

static enum err run_maintenance_pass(void *context, struct table_txn *txn)
{
    struct js_group_owner_state *home = context;
    struct js_maintenance *maintenance = &home->maintenance;
    clk_ns now = loop_now(home->edge->loop);
    enum err err = ERR_OK;
    /* otherwise the completion of these operations triggers another pass */
    if (home->group_state->maintenance_ops == 0) {
        if (maintenance->needs_reconcile && now >= maintenance->reconcile_at) {
            reconcile_streams(home, txn);
        }
        err = propose_maintenance_if_due(home, txn);
        schedule_maintenance_by_deadline(
            home, maintenance->needs_reconcile ? maintenance->reconcile_at : CLK_NEVER);
    }
    if (err == ERR_OK && maintenance->has_stale_gauges && now >= maintenance->gauges_at) {
        maintenance->has_stale_gauges = false;
        maintenance->gauges_at = now + GAUGES_PAUSE;
        maintenance->has_stale_consumer_gauges = true;
        js_stream_gauges_refresh(home, txn);
        maintenance->has_stale_gauges = js_remove_obsolete_holds(home, txn) != ERR_OK;
    }
    if (err == ERR_OK && maintenance->has_stale_consumer_gauges &&
        now >= maintenance->consumer_gauges_at) {
        const int64_t began_us = clk_uptime_us();
        js_consumer_gauges_refresh(home, txn);
        const clk_ns took = CLK_US((uint64_t)(clk_uptime_us() - began_us));
        maintenance->consumer_gauges_at = now + max_u64(GAUGES_PAUSE, CONSUMER_GAUGES_REST * took);
    }
    if (err == ERR_OK && now >= maintenance->search_at) {
        maintenance->search_at = CLK_NEVER;
        err = stream_each(txn, log_stream_missing_in_directory,
                          &(struct orphaned_stream_search){home, txn});
    }
    schedule_maintenance_by_deadline(home, maintenance->has_stale_gauges ? maintenance->gauges_at
                                                                         : CLK_NEVER);
    schedule_maintenance_by_deadline(
        home, maintenance->has_stale_consumer_gauges ? maintenance->consumer_gauges_at : CLK_NEVER);
    schedule_maintenance_by_deadline(home, maintenance->search_at);
    return err;
}

/* Discards what is known about the group's streams, and schedules a full recheck. */
static void schedule_full_recheck(struct js_group_owner_state *home)
{
    LIST_FOREACH (link, &home->group_state->streams) {
        CONTAINER_OF(link, struct js_cached_stream, in_group)->reconciled_version = 0;
    }
    home->maintenance.search_at = loop_now(home->edge->loop) + SEARCH_DELAY;
    js_relays_reset_lag_and_wake(home);
    js_maintenance_schedule(home);
}

static void on_group_streams_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(watch, struct js_group_owner_state, maintenance.watch);
    if (change->below) {
        schedule_full_recheck(home);
    }
    home->maintenance.has_stale_gauges = true;
    schedule_maintenance_by_deadline(home, loop_now(home->edge->loop) + MAINTENANCE_PAUSE);
}

static void on_group_consumers_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(watch, struct js_group_owner_state, maintenance.consumer_watch);
    (void)change;
    home->maintenance.has_stale_consumer_gauges = true;
    schedule_maintenance_by_deadline(home, max_u64(home->maintenance.consumer_gauges_at,
                                                   loop_now(home->edge->loop) + MAINTENANCE_PAUSE));
}

static void recheck_streams_if_watch_lagged(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        schedule_full_recheck(
            CONTAINER_OF(listener, struct js_group_owner_state, maintenance.listener));
    }
}

static void on_maintenance_timer(struct loop_timer *timer)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(timer, struct js_group_owner_state, maintenance.timer);
    struct js_maintenance *maintenance = &home->maintenance;
    struct js_thread_state *edge = home->edge;
    if (!maintenance->is_watching) {
        maintenance->is_watching = node_watch_add(edge->node_edge, &maintenance->watch,
                                                  TABLE_STREAMS, bytes_of(NULL, 0), true) == ERR_OK;
    }
    if (!maintenance->is_watching_consumers) {
        maintenance->is_watching_consumers =
            node_watch_add(edge->node_edge, &maintenance->consumer_watch, TABLE_CONSUMERS,
                           bytes_of(NULL, 0), true) == ERR_OK;
    }
    if (js_read_owned_group_tables(home, run_maintenance_pass, home) != ERR_OK ||
        !maintenance->is_watching || !maintenance->is_watching_consumers) {
        maintenance->at = loop_now(edge->loop) + RECONCILE_PAUSE;
        loop_timer_set(edge->loop, &maintenance->timer, maintenance->at, on_maintenance_timer);
    }
}

void js_maintenance_schedule(struct js_group_owner_state *home)
{
    js_relays_schedule_sync(home);
    home->maintenance.needs_reconcile = true;
    home->maintenance.has_stale_gauges = true;
    schedule_maintenance_by_deadline(home, loop_now(home->edge->loop));
}

void js_maintenance_open(struct js_group_owner_state *home)
{
    struct js_maintenance *maintenance = &home->maintenance;
    maintenance->watch.changed = on_group_streams_changed;
    maintenance->watch.group = home->group;
    maintenance->consumer_watch.changed = on_group_consumers_changed;
    maintenance->consumer_watch.group = home->group;
    maintenance->listener.event = recheck_streams_if_watch_lagged;
    node_listen(home->edge->node_edge, &maintenance->listener);
    schedule_full_recheck(home);
}

void js_maintenance_close(struct js_group_owner_state *home)
{
    struct js_thread_state *edge = home->edge;
    node_unlisten(edge->node_edge, &home->maintenance.listener);
    node_watch_remove(edge->node_edge, &home->maintenance.watch);
    node_watch_remove(edge->node_edge, &home->maintenance.consumer_watch);
    loop_timer_cancel(edge->loop, &home->maintenance.timer);
    js_stream_gauges_refresh(home, NULL);
    js_consumer_gauges_refresh(home, NULL);
}
