/* Runs a home edge's background maintenance: reconciles its group with the stream directory,
 * proposes expiry ticks and refreshes gauges. */
#include "jetstream_runtime/js_maintenance.h"

#include "clk/clk_now.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_metrics.h"
#include "jetstream_runtime/js_placement.h"
#include "jetstream_runtime/js_suspend.h"
#include "log/log.h"

enum {
    SETTLED_AT_ONCE = 64,
    /* The pause after a refresh of the consumers' gauges is at least this multiple of its
     * duration. */
    CONSUMER_GAUGES_REST = 20
};

#define TEND_PAUSE    CLK_MS(25) /* minimum time between passes, however many entries are applied */
#define SETTLE_PAUSE  CLK_MS(250)
#define GAUGES_PAUSE  CLK_S(1)
#define SEARCH_DELAY  CLK_S(5)  /* by this age a stream has certainly reached the local directory */
#define TICK_WAIT_MAX CLK_S(60) /* bounded because the wall clock may be adjusted */

static void on_tend_timer(struct loop_timer *timer);

static void tend_by(struct js_home *home, clk_ns at)
{
    struct js_maintenance *tend = &home->tend;
    if (at != CLK_NEVER && (!loop_timer_is_set(&tend->timer) || at < tend->at)) {
        tend->at = at;
        loop_timer_set(home->edge->loop, &tend->timer, at, on_tend_timer);
    }
}

/* Callback data of a maintenance operation. If a stream is dropped, its name follows this
 * struct. */
struct tend_note {
    raft_group_id group;
    uint64_t dropped;
};

static void on_tended(struct js_edge *edge, const struct js_outcome *outcome)
{
    const struct tend_note *note = (const void *)outcome->note.data;
    struct js_home *home = js_home_of(edge, note->group);
    bool is_done = outcome->err == ERR_OK && outcome->result->error == 0;
    js_group_find(edge, note->group)->tended--;
    if (is_done && note->dropped != 0) {
        struct bytes name = bytes_from(outcome->note, sizeof(*note));
        js_command_end(edge, STREAM_CMD_FORGET,
                       stream_forget_encode(name, note->dropped, js_command_begin(edge)));
    }
    if (home != NULL) {
        bool has_more = is_done && outcome->result->flag;
        tend_by(home, loop_now(edge->loop) + (has_more ? 0 : TEND_PAUSE));
    }
}

static void end_tend_op(struct js_home *home, enum err err, const struct js_stream *dropped)
{
    const struct tend_note note = {home->group, dropped != NULL ? dropped->id : 0};
    struct bytes name = dropped != NULL ? dropped->name : bytes_of(NULL, 0);
    uint8_t *at = js_op_end_noted(home->edge, err, on_tended, sizeof(note) + name.len, &err);
    if (at == NULL) {
        tend_by(home, loop_now(home->edge->loop) + SETTLE_PAUSE);
        return;
    }
    (void)js_keep_bytes(&at, bytes_of(&note, sizeof(note)));
    (void)js_keep_bytes(&at, name);
    home->place->tended++;
}

/* ---- reconciling the group with the directory ------------------------------------------------ */

/* Returns true if the group's copy of the stream matches the directory. Otherwise proposes the
 * operation that updates or drops it. */
static bool settle_stream(struct js_home *home, struct table_txn *txn, struct js_stream *stream)
{
    struct stream_entry entry;
    if (stream->deleting) {
        end_tend_op(home, stream_write_drop(js_op_begin(home->edge, home->group), stream->id),
                    stream);
        return false;
    }
    if (stream_get_entry(txn, stream->id, &entry) == ERR_OK && entry.version >= stream->version) {
        stream->settled = stream->version;
        return true;
    }
    entry = (struct stream_entry){.id = stream->id,
                                  .group = stream->group,
                                  .version = stream->version,
                                  .created_ms = stream->created_ms,
                                  .config = stream->config};
    end_tend_op(home, stream_write_configure(js_op_begin(home->edge, home->group), &entry), NULL);
    return false;
}

static void settle_streams(struct js_home *home, struct table_txn *txn)
{
    struct js_edge *edge = home->edge;
    uint32_t asked = 1;
    uint32_t unsettled = 0;
    LIST_FOREACH_ENTRY (struct js_stream, stream, &home->place->streams, in_group) {
        asked = stream->config.replicas > asked ? stream->config.replicas : asked;
        if (stream->settled != stream->version && unsettled < SETTLED_AT_ONCE) {
            unsettled += !settle_stream(home, txn, stream);
        }
    }
    uint32_t size = js_replicas_kept(edge, asked);
    if (size > js_replicas_of(edge, &home->place->row)) {
        js_command_end(edge, GROUP_CMD_SIZE,
                       group_size_encode(home->group, size, js_command_begin(edge)));
        unsettled++;
    }
    home->tend.is_unsettled = unsettled > 0;
    home->tend.settle_at = loop_now(edge->loop) + (unsettled > 0 ? SETTLE_PAUSE : 0);
}

struct unlisted_search {
    struct js_home *home;
    struct table_txn *txn;
};

static enum err report_unlisted(void *context, const struct stream *stream)
{
    const struct unlisted_search *search = context;
    struct js_edge *edge = search->home->edge;
    struct stream_entry entry;
    if (!js_stream_is_listed(edge, stream->id) &&
        stream_get_entry(search->txn, stream->id, &entry) == ERR_OK &&
        entry.created_ms + SEARCH_DELAY / CLK_MS(1) < clk_meta_ms()) {
        log_event(LOG_STREAM_UNLISTED, "group=%u stream=%.*s messages=%llu", search->home->group,
                  BYTES_PRINT(entry.config.name), (unsigned long long)stream->messages);
    }
    return ERR_OK;
}

/* ---- the maintenance pass -------------------------------------------------------------------- */

static enum err tick_if_due(struct js_home *home, struct table_txn *txn)
{
    struct loop *loop = home->edge->loop;
    clk_ms due_ms = 0;
    clk_ms now_ms = js_home_now_ms(home);
    enum err err = stream_due(txn, &due_ms);
    if (err == ERR_OK && due_ms <= now_ms) {
        end_tend_op(home, stream_write_tick(js_op_begin(home->edge, home->group)), NULL);
    } else if (err == ERR_OK && due_ms != UINT64_MAX) {
        bool is_far = due_ms - now_ms > TICK_WAIT_MAX / CLK_MS(1);
        tend_by(home, loop_now(loop) + (is_far ? TICK_WAIT_MAX : CLK_MS(due_ms - now_ms)));
    }
    return err;
}

static enum err tend_group(void *context, struct table_txn *txn)
{
    struct js_home *home = context;
    struct js_maintenance *tend = &home->tend;
    clk_ns now = loop_now(home->edge->loop);
    enum err err = ERR_OK;
    /* otherwise the completion of these operations triggers another pass */
    if (home->place->tended == 0) {
        if (tend->is_unsettled && now >= tend->settle_at) {
            settle_streams(home, txn);
        }
        err = tick_if_due(home, txn);
        tend_by(home, tend->is_unsettled ? tend->settle_at : CLK_NEVER);
    }
    if (err == ERR_OK && tend->has_news && now >= tend->gauges_at) {
        tend->has_news = false;
        tend->gauges_at = now + GAUGES_PAUSE;
        tend->has_consumer_news = true;
        js_gauges_renew(home, txn);
    }
    if (err == ERR_OK && tend->has_consumer_news && now >= tend->consumer_gauges_at) {
        const int64_t began_us = clk_uptime_us();
        js_consumer_gauges_renew(home, txn);
        const clk_ns took = CLK_US((uint64_t)(clk_uptime_us() - began_us));
        tend->consumer_gauges_at = now + max_u64(GAUGES_PAUSE, CONSUMER_GAUGES_REST * took);
    }
    if (err == ERR_OK && now >= tend->search_at) {
        tend->search_at = CLK_NEVER;
        err = stream_each(txn, report_unlisted, &(struct unlisted_search){home, txn});
    }
    tend_by(home, tend->has_news ? tend->gauges_at : CLK_NEVER);
    tend_by(home, tend->has_consumer_news ? tend->consumer_gauges_at : CLK_NEVER);
    tend_by(home, tend->search_at);
    return err;
}

/* Discards what is known about the group's streams, and schedules a full recheck. */
static void doubt_group(struct js_home *home)
{
    LIST_FOREACH (link, &home->place->streams) {
        CONTAINER_OF(link, struct js_stream, in_group)->settled = 0;
    }
    home->tend.search_at = loop_now(home->edge->loop) + SEARCH_DELAY;
    js_relays_doubt(home);
    js_maintenance_directory(home);
}

static void on_group_streams_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_home *home = CONTAINER_OF(watch, struct js_home, tend.watch);
    if (change->below) {
        doubt_group(home);
    }
    home->tend.has_news = true;
    tend_by(home, loop_now(home->edge->loop) + TEND_PAUSE);
}

static void on_group_consumers_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_home *home = CONTAINER_OF(watch, struct js_home, tend.consumer_watch);
    (void)change;
    home->tend.has_consumer_news = true;
    tend_by(home, max_u64(home->tend.consumer_gauges_at, loop_now(home->edge->loop) + TEND_PAUSE));
}

static void on_tend_event(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        doubt_group(CONTAINER_OF(listener, struct js_home, tend.listener));
    }
}

static void on_tend_timer(struct loop_timer *timer)
{
    struct js_home *home = CONTAINER_OF(timer, struct js_home, tend.timer);
    struct js_maintenance *tend = &home->tend;
    struct js_edge *edge = home->edge;
    if (!tend->is_watching) {
        tend->is_watching = node_watch_add(edge->node_edge, &tend->watch, TABLE_STREAMS,
                                           bytes_of(NULL, 0), true) == ERR_OK;
    }
    if (!tend->is_watching_consumers) {
        tend->is_watching_consumers =
            node_watch_add(edge->node_edge, &tend->consumer_watch, TABLE_CONSUMERS,
                           bytes_of(NULL, 0), true) == ERR_OK;
    }
    if (js_home_peek(home, tend_group, home) != ERR_OK || !tend->is_watching ||
        !tend->is_watching_consumers) {
        tend->at = loop_now(edge->loop) + SETTLE_PAUSE;
        loop_timer_set(edge->loop, &tend->timer, tend->at, on_tend_timer);
    }
}

void js_maintenance_directory(struct js_home *home)
{
    js_relays_follow(home);
    home->tend.is_unsettled = true;
    home->tend.has_news = true;
    tend_by(home, loop_now(home->edge->loop));
}

void js_maintenance_open(struct js_home *home)
{
    struct js_maintenance *tend = &home->tend;
    tend->watch.changed = on_group_streams_changed;
    tend->watch.group = home->group;
    tend->consumer_watch.changed = on_group_consumers_changed;
    tend->consumer_watch.group = home->group;
    tend->listener.event = on_tend_event;
    node_listen(home->edge->node_edge, &tend->listener);
    doubt_group(home);
}

void js_maintenance_close(struct js_home *home)
{
    struct js_edge *edge = home->edge;
    node_unlisten(edge->node_edge, &home->tend.listener);
    node_watch_remove(edge->node_edge, &home->tend.watch);
    node_watch_remove(edge->node_edge, &home->tend.consumer_watch);
    loop_timer_cancel(edge->loop, &home->tend.timer);
    js_gauges_renew(home, NULL);
    js_consumer_gauges_renew(home, NULL);
}
