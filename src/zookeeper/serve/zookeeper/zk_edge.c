/* The door on one edge: listening, following the node, sending at the end of a turn, stopping. */
#include "loop/loop_delay.h"
#include "setting/setting.h"
#include "zookeeper/zk_priv.h"

#define PULSE CLK_MS(500)
/* Without an answer of the cluster for so long, clients shall look for another node. */
#define CONTACT_MAX CLK_S(3)

/* ---- zxids ----------------------------------------------------------------------------------- */

enum err zk_snapshot_zxid(struct zk_edge *edge, const struct node_snapshot *snapshot,
                          uint64_t *ret_zxid)
{
    if (snapshot->index != edge->seen_index) {
        uint64_t zxid = 0;
        enum err err = tree_zxid(snapshot->txn, snapshot->index, &zxid);
        if (err != ERR_OK) {
            return err;
        }
        edge->seen_index = snapshot->index;
        edge->seen_zxid = zxid;
    }
    *ret_zxid = edge->seen_zxid;
    return ERR_OK;
}

uint64_t zk_entry_zxid(const struct zk_edge *edge, uint64_t index)
{
    return edge->seen_zxid - edge->seen_index + index;
}

/* ---- following the node ---------------------------------------------------------------------- */

static void on_node_changed(struct node_watch *watch, const struct apply_change *change)
{
    zk_watch_changed(CONTAINER_OF(watch, struct zk_edge, nodes_feed), change);
}

static void on_session_changed(struct node_watch *watch, const struct apply_change *change)
{
    zk_session_changed(CONTAINER_OF(watch, struct zk_edge, sessions_feed), change);
}

struct look {
    struct node_reading reading;
    struct zk_edge *edge;
};

static void on_recheck(struct node_reading *reading, enum err err,
                       const struct node_snapshot *snapshot)
{
    struct zk_edge *edge = CONTAINER_OF(reading, struct look, reading)->edge;
    uint64_t fresh = 0;
    node_deliver_changes(edge->node, snapshot); /* a closed session gets its response first */
    if (err == ERR_OK && setting_u64(snapshot->txn, SETTING_ZOOKEEPER_FRESH, &fresh) == ERR_OK &&
        zk_discovery_roots_read(snapshot->txn, &edge->roots) == ERR_OK) {
        edge->checked = true;
        edge->fresh_reads = fresh != 0;
        zk_sessions_check(edge, snapshot->txn);
    }
}

static void run_recheck(struct loop_call *call)
{
    struct zk_edge *edge = CONTAINER_OF(call, struct zk_edge, recheck);
    const struct node_call who = {.principal = BYTES_LITERAL("system:zookeeper")};
    struct look look = {.reading = {.done = on_recheck}, .edge = edge};
    enum err err = node_read(edge->node, &who, NODE_STALE, &look.reading);
    CHECK(err == ERR_OK); /* a stale one has called back */
}

static void look_again(struct zk_edge *edge)
{
    edge->checked = false;
    loop_defer(edge->loop, &edge->recheck, run_recheck);
}

static void on_setting_changed(struct node_watch *watch, const struct apply_change *change)
{
    (void)change;
    look_again(CONTAINER_OF(watch, struct zk_edge, setting_feed));
}

/* Changes were lost. Clients with watches set them again when they are back, and are told then. */
static void on_lagged(struct zk_edge *edge)
{
    LIST_FOREACH (link, &edge->conns) {
        struct zk_conn *conn = CONTAINER_OF(link, struct zk_conn, link);
        if (conn->watcher.count > 0) {
            zk_conn_fail(conn);
        }
    }
    look_again(edge);
}

static void on_event(struct node_listener *listener, enum node_event event)
{
    struct zk_edge *edge = CONTAINER_OF(listener, struct zk_edge, listener_node);
    switch (event) {
    case NODE_EVENT_LAGGED:
        on_lagged(edge);
        break;
    case NODE_EVENT_LEADER: /* nobody could reach the cluster meanwhile */
        session_leases_renew(&edge->keep.leases, loop_suspicion_now(edge->loop));
        break;
    case NODE_EVENT_STOPPING:
    case NODE_EVENT_SOFT:
        break;
    }
}

/* ---- contact --------------------------------------------------------------------------------- */

/* Closes those that may only read, or the others. */
static void send_away(struct zk_edge *edge, bool readers)
{
    LIST_FOREACH (link, &edge->conns) {
        struct zk_conn *conn = CONTAINER_OF(link, struct zk_conn, link);
        bool reads = conn->read_only || (conn->state == ZK_OPENING && edge->alone);
        bool served = conn->state == ZK_OPENING || conn->state == ZK_SERVING;
        if (served && reads == readers) {
            zk_conn_fail(conn);
        }
    }
}

static void on_probed(struct node_reading *reading, enum err err,
                      const struct node_snapshot *snapshot)
{
    struct zk_edge *edge = CONTAINER_OF(reading, struct zk_edge, probe);
    (void)snapshot;
    edge->probing = false;
    if (err == ERR_OK) {
        edge->contact = edge->probe_at;
        if (edge->alone) {
            send_away(edge, true); /* to come back as full clients */
        }
        edge->alone = false;
    }
}

/* To hear from a leader is not enough: when this node is not heard, the leader ends the sessions of
 * its clients. So what counts is a question that was answered. */
static void probe(struct zk_edge *edge, clk_ns now)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:zookeeper"),
                                   .deadline = now + CONTACT_MAX};
    edge->probe = (struct node_reading){.done = on_probed};
    edge->probe_at = now;
    edge->probing = node_read(edge->node, &call, NODE_CONSISTENT, &edge->probe) == ERR_OK;
}

/* Nobody asks, and there is a leader as far as this node knows: an idle cluster stays at rest. */
static bool may_rest(const struct zk_edge *edge)
{
    struct node_status status;
    if (edge->conn_count > 0 || edge->alone) {
        return false;
    }
    node_status_get(edge->node, &status);
    return status.meta.leader != 0;
}

static void on_pulse(struct loop_timer *timer)
{
    struct zk_edge *edge = CONTAINER_OF(timer, struct zk_edge, pulse);
    clk_ns now = loop_now(edge->loop);
    if (may_rest(edge)) {
        edge->contact = now;
    } else if (!edge->probing) {
        probe(edge, now);
    }
    if (now - edge->contact > CONTACT_MAX) {
        send_away(edge, false);
        edge->alone = true;
    }
    if (!edge->checked) {
        look_again(edge);
    }
    loop_timer_set(edge->loop, timer, now + PULSE, on_pulse);
}

/* ---- turns ----------------------------------------------------------------------------------- */

static void on_retry(struct loop_timer *timer)
{
    struct zk_edge *edge = CONTAINER_OF(timer, struct zk_edge, retry);
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->starved)) != NULL) {
        zk_conn_wake(CONTAINER_OF(link, struct zk_conn, starved));
    }
}

/* After the node's own hook, which tells results: so all answers of a turn leave together. */
static void on_turn_end(struct loop_hook *hook)
{
    struct zk_edge *edge = CONTAINER_OF(hook, struct zk_edge, hook);
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->dirty)) != NULL) {
        zk_conn_flush(CONTAINER_OF(link, struct zk_conn, dirty));
    }
    if (!list_empty(&edge->starved) && !loop_timer_is_set(&edge->retry)) {
        loop_timer_set(edge->loop, &edge->retry, loop_now(edge->loop) + ZK_RETRY, on_retry);
    }
}

/* ---- life ------------------------------------------------------------------------------------ */

static void on_accept(struct tcp_listener *listener, int fd)
{
    zk_conn_open(CONTAINER_OF(listener, struct zk_edge, listener), fd, NULL);
}

static void on_accept_secure(struct tcp_listener *listener, int fd)
{
    struct zk_edge *edge = CONTAINER_OF(listener, struct zk_edge, secure);
    zk_conn_open(edge, fd, zk_config(edge->zookeeper)->tls[edge->number]);
}

static enum err listen_all(struct zk_edge *edge, const struct zookeeper_cfg *cfg)
{
    enum err err =
        tcp_listen(&edge->listener, edge->loop, &cfg->addr, true, on_accept, &edge->note);
    edge->listening += err == ERR_OK ? 1 : 0;
    if (err != ERR_OK || cfg->secure.len == 0) {
        return err;
    }
    err = tcp_listen(&edge->secure, edge->loop, &cfg->secure, true, on_accept_secure, &edge->note);
    edge->listening += err == ERR_OK ? 1 : 0;
    return err;
}

static enum err open_doors(struct zk_edge *edge, const struct zookeeper_cfg *cfg)
{
    enum err err = listen_all(edge, cfg);
    return err == ERR_OK && edge->number == 0 && cfg->commands.len > 0
               ? zk_commands_open(edge, &cfg->commands)
               : err;
}

static enum err follow(struct zk_edge *edge)
{
    const struct bytes all = {NULL, 0};
    edge->nodes_feed.changed = on_node_changed;
    edge->releases_feed.changed = zk_release_changed;
    edge->sessions_feed.changed = on_session_changed;
    edge->setting_feed.changed = on_setting_changed;
    const struct bytes name = BYTES_LITERAL("zookeeper.");
    enum err err = node_watch_add(edge->node, &edge->nodes_feed, TABLE_ZNODES, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(edge->node, &edge->releases_feed, TABLE_RELEASES, all, true);
    }
    if (err == ERR_OK) {
        err = node_watch_add(edge->node, &edge->sessions_feed, TABLE_SESSIONS, all, true);
    }
    return err == ERR_OK
               ? node_watch_add(edge->node, &edge->setting_feed, TABLE_SETTINGS, name, true)
               : err;
}

void zk_edge_open(struct zk_edge *edge, const struct zookeeper_cfg *cfg)
{
    edge->loop = node_edge_loop(edge->node);
    edge->number = node_edge_number(edge->node);
    edge->contact = loop_now(edge->loop);
    edge->seed = (struct hash_seed){rnd_u64(loop_rnd(edge->loop)), rnd_u64(loop_rnd(edge->loop))};
    list_init(&edge->conns);
    list_init(&edge->dirty);
    list_init(&edge->starved);
    list_init(&edge->hellos);
    list_init(&edge->free_outs);
    sessions_keep_open(&edge->keep, edge->node, zk_config(edge->zookeeper)->sessions,
                       zk_session_due);
    pool_init(&edge->conn_pool, sizeof(struct zk_conn), SIZE_MAX, ZK_CACHED_MAX);
    pool_init(&edge->write_pool, sizeof(struct zk_write), SIZE_MAX, ZK_CACHED_MAX);
    zk_watches_init(edge);
    buf_init(&edge->command, TABLE_VALUE_MAX);
    buf_init(&edge->acl, JUTE_FRAME_MAX);
    edge->listener_node.event = on_event;
    node_listen(edge->node, &edge->listener_node);
    loop_hook_add(edge->loop, &edge->hook, on_turn_end);
    loop_timer_set(edge->loop, &edge->pulse, loop_now(edge->loop) + PULSE, on_pulse);
    edge->fresh_reads = true; /* until this edge has seen what is wanted */
    edge->err = follow(edge);
    if (edge->err == ERR_OK) {
        look_again(edge);
        edge->err = open_doors(edge, cfg);
    }
}

static void run_end(struct loop_call *call)
{
    struct zk_edge *edge = CONTAINER_OF(call, struct zk_edge, end);
    loop_timer_cancel(edge->loop, &edge->retry);
    loop_timer_cancel(edge->loop, &edge->pulse);
    if (edge->probing) {
        node_read_cancel(edge->node, &edge->probe);
    }
    loop_call_cancel(&edge->recheck);
    loop_hook_remove(&edge->hook);
    node_unlisten(edge->node, &edge->listener_node);
    node_watch_remove(edge->node, &edge->nodes_feed);
    node_watch_remove(edge->node, &edge->releases_feed);
    node_watch_remove(edge->node, &edge->sessions_feed);
    node_watch_remove(edge->node, &edge->setting_feed);
    zk_hellos_drop(edge);
    sessions_keep_close(&edge->keep);
    map_done(&edge->sessions);
    zk_edge_ended(edge->zookeeper);
}

void zk_edge_check_end(struct zk_edge *edge)
{
    if (edge->stopping && edge->listening == 0 && edge->conn_count == 0 && edge->tours == 0 &&
        edge->port == NULL) {
        loop_defer(edge->loop, &edge->end, run_end);
    }
}

static void on_listener_closed(struct tcp_listener *listener)
{
    struct zk_edge *edge = CONTAINER_OF(listener, struct zk_edge, listener);
    edge->listening--;
    zk_edge_check_end(edge);
}

static void on_secure_closed(struct tcp_listener *listener)
{
    struct zk_edge *edge = CONTAINER_OF(listener, struct zk_edge, secure);
    edge->listening--;
    zk_edge_check_end(edge);
}

void zk_edge_close(struct zk_edge *edge)
{
    uint32_t listening = edge->listening;
    edge->stopping = true;
    LIST_FOREACH (link, &edge->conns) {
        zk_conn_close(CONTAINER_OF(link, struct zk_conn, link));
    }
    if (listening > 0) {
        tcp_listener_close(&edge->listener, on_listener_closed);
    }
    if (listening > 1) {
        tcp_listener_close(&edge->secure, on_secure_closed);
    }
    zk_commands_close(edge);
    zk_edge_check_end(edge);
}

void zk_edge_free(struct zk_edge *edge)
{
    struct list *link = NULL;
    if (edge->loop == NULL) {
        return;
    }
    while ((link = list_pop_front(&edge->free_outs)) != NULL) {
        struct zk_out *out = CONTAINER_OF(link, struct zk_out, link);
        buf_done(&out->bytes);
        mem_free(out);
    }
    buf_done(&edge->command);
    buf_done(&edge->acl);
    watches_done(&edge->watches);
    pool_done(&edge->conn_pool);
    pool_done(&edge->write_pool);
    mem_free(edge->metrics.entries);
}
