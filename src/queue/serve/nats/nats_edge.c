/* Runs the NATS frontend on one edge thread: listeners, reacting to token and member changes, the
 * work at the end of each loop turn, and lame duck mode. */
#include "member/member.h"
#include "nats/nats_priv.h"
#include "json/json_out.h"

/* Minimum time for which clients are still served after the lame duck notice, so that replies in
 * flight arrive. */
#define GRACE             CLK_MS(50)
#define GRACE_MAX         CLK_S(10)
#define LAME_STEP         CLK_MS(20)
#define URL_REFRESH_DELAY CLK_MS(100)

enum {
    LINE_BYTES_MAX = 128 * 1024,
    UNMASKED_BYTES_MAX = 1024 * 1024, /* larger than any single read */
    URLS_BYTES_MAX = MEMBER_COUNT_MAX * (MEMBER_ADDRESS_MAX + 3) + 2
};

static void send_info_to_all_clients(struct nats_thread_state *edge)
{
    edge->info_version++;
    LIST_FOREACH (link, &edge->conns) {
        nats_send_info_if_changed(CONTAINER_OF(link, struct nats_conn, link));
    }
}

/* ---- addresses of other servers -------------------------------------------------------------- */

struct connect_url_list {
    const struct nats_thread_state *edge;
    struct json_out out;
    bool has_others;
    bool has_self;     /* the member table has this node's current address */
    bool is_connected; /* to at least one other member */
};

static enum err add_member_url(void *context, const struct member *member)
{
    struct connect_url_list *listing = context;
    const struct nats_thread_state *edge = listing->edge;
    const struct node_cfg *cfg = node_config(edge->nats->node);
    bool is_self = member->node == cfg->id;
    enum broker_node_connection_state reach = broker_node_link_state(edge->broker, member->node);
    bool is_alive = member->state == MEMBER_ALIVE;
    if (is_self) {
        listing->has_self = is_alive && bytes_eq_str(member->nats_address, cfg->nats_advertised);
    } else if (reach == BROKER_CONNECTED) {
        listing->is_connected = true;
    }
    /* A joining member has no address yet, and must not cause an update that adds nothing. */
    listing->has_others = listing->has_others || (!is_self && member->nats_address.len > 0);
    if (member->nats_address.len > 0 &&
        (is_self ? !edge->is_lame : is_alive && reach != BROKER_LOST)) {
        json_out_bytes(&listing->out, member->nats_address);
    }
    return ERR_OK;
}

static enum err add_member_urls(void *context, struct table_txn *txn)
{
    return member_each(txn, add_member_url, context);
}

static void on_url_refresh_timer(struct loop_timer *timer);

/* Rebuilds edge->urls from the member table, without the members whose connection has ended.
 * Returns true if the list changed. */
static bool rebuild_connect_urls(struct nats_thread_state *edge)
{
    struct connect_url_list listing = {.edge = edge};
    struct buf urls;
    buf_init(&urls, URLS_BYTES_MAX);
    json_out_init(&listing.out, &urls, false);
    json_out_array(&listing.out);
    enum err err = node_peek(edge->node, 0, add_member_urls, &listing);
    json_out_array_end(&listing.out);
    if (err != ERR_OK) {
        loop_timer_after(edge->loop, &edge->refresh_urls_timer, URL_REFRESH_DELAY,
                         on_url_refresh_timer);
    }
    edge->is_announced = listing.has_self && listing.is_connected;
    if (!listing.has_others || bytes_eq_str(buf_bytes(&urls), "[]") || listing.out.err != ERR_OK) {
        buf_clear(&urls);
    }
    if (err != ERR_OK || bytes_eq(buf_bytes(&urls), buf_bytes(&edge->urls))) {
        buf_done(&urls);
        return false;
    }
    buf_done(&edge->urls);
    edge->urls = urls;
    return true;
}

static void on_url_refresh_timer(struct loop_timer *timer)
{
    struct nats_thread_state *edge =
        CONTAINER_OF(timer, struct nats_thread_state, refresh_urls_timer);
    if (rebuild_connect_urls(edge)) {
        send_info_to_all_clients(edge);
    }
}

/* Refreshes the server list now and again shortly afterwards, because a change can be notified just
 * before a snapshot shows it. */
static void refresh_connect_urls(struct loop_call *call)
{
    struct nats_thread_state *edge = CONTAINER_OF(call, struct nats_thread_state, refresh_urls);
    on_url_refresh_timer(&edge->refresh_urls_timer);
    loop_timer_after(edge->loop, &edge->refresh_urls_timer, URL_REFRESH_DELAY,
                     on_url_refresh_timer);
}

static void schedule_url_refresh(void *self)
{
    struct nats_thread_state *edge = self;
    loop_defer(edge->loop, &edge->refresh_urls, refresh_connect_urls);
}

static void on_members_changed(struct node_watch *watch, const struct apply_change *change)
{
    (void)change;
    schedule_url_refresh(CONTAINER_OF(watch, struct nats_thread_state, members));
}

static void refresh_urls_if_watch_lagged(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        schedule_url_refresh(CONTAINER_OF(listener, struct nats_thread_state, events));
    }
}

/* ---- end of a loop turn ---------------------------------------------------------------------- */

/* Does nothing. Scheduling this call forces a loop turn, and the end-of-turn hook does the work. */
static void force_loop_turn(struct loop_call *call)
{
    (void)call;
}

void nats_conn_mark_dirty(struct nats_conn *conn)
{
    struct nats_thread_state *edge = conn->edge;
    if (!list_linked(&conn->dirty)) {
        list_push_back(&edge->dirty, &conn->dirty);
        /* forces another turn, since end-of-turn hooks that run after ours also deliver messages */
        loop_defer(edge->loop, &edge->awake, force_loop_turn);
    }
}

static void on_loop_turn_end(struct loop_hook *hook)
{
    struct nats_thread_state *edge = CONTAINER_OF(hook, struct nats_thread_state, hook);
    uint64_t generation = token_cache_generation(edge->node);
    struct list *link = NULL;
    if (generation != edge->generation) {
        edge->generation = generation;
        LIST_FOREACH (each, &edge->conns) {
            nats_reauthorize(CONTAINER_OF(each, struct nats_conn, link));
        }
    }
    while ((link = list_pop_front(&edge->dirty)) != NULL) {
        nats_conn_flush_at_turn_end(CONTAINER_OF(link, struct nats_conn, dirty));
    }
    loop_call_cancel(&edge->awake);
    metric_gauge_set(&edge->metrics.connections, (int64_t)edge->conn_count);
    metric_gauge_set(&edge->metrics.subscriptions, (int64_t)edge->sub_count);
    metric_gauge_set(&edge->metrics.memory, (int64_t)(edge->memory + edge->subs_bytes));
}

/* ---- starting and stopping ------------------------------------------------------------------- */

static void on_nats_accept(struct tcp_listener *tcp, int fd)
{
    const struct nats_listener *listener = CONTAINER_OF(tcp, struct nats_listener, tcp);
    nats_conn_open(listener->edge, fd, listener->is_websocket);
}

static void listen_for_clients(struct nats_thread_state *edge, bool is_websocket)
{
    struct nats_frontend *nats = edge->nats;
    const struct net_addr *addr = is_websocket ? &nats->cfg.websocket : &nats->cfg.addr;
    struct nats_listener *listener = &edge->listeners[edge->listening];
    if (nats->err == ERR_OK && addr->len > 0) {
        *listener = (struct nats_listener){.edge = edge, .is_websocket = is_websocket};
        nats->err = tcp_listen(&listener->tcp, edge->loop, addr, true, on_nats_accept, &nats->note);
        edge->listening += nats->err == ERR_OK ? 1 : 0;
    }
}

void nats_edge_listen(struct nats_thread_state *edge)
{
    listen_for_clients(edge, false);
    listen_for_clients(edge, true);
}

void nats_edge_open(struct nats_thread_state *edge)
{
    struct nats_frontend *nats = edge->nats;
    const struct nats_limits *limits = &nats->cfg.limits;
    edge->loop = node_edge_loop(edge->node);
    edge->broker = broker_of_edge(edge->node);
    edge->limits = limits;
    edge->parsing = (struct natsmsg_limits){limits->line_max, limits->payload_max};
    edge->users = nats->users;
    edge->users_ms = nats->start_ms;
    edge->seed = (struct hash_seed){rnd_u64(loop_rnd(edge->loop)), rnd_u64(loop_rnd(edge->loop))};
    edge->generation = token_cache_generation(edge->node);
    list_init(&edge->conns);
    list_init(&edge->dirty);
    buf_init(&edge->line, LINE_BYTES_MAX);
    buf_init(&edge->subject, LINE_BYTES_MAX);
    buf_init(&edge->unmasked, UNMASKED_BYTES_MAX);
    nats_output_init_edge(edge);
    edge->events.event = refresh_urls_if_watch_lagged;
    node_listen(edge->node, &edge->events);
    loop_hook_add(edge->loop, &edge->hook, on_loop_turn_end);
    edge->members.changed = on_members_changed;
    if (nats->err == ERR_OK) {
        nats->err =
            node_watch_add(edge->node, &edge->members, TABLE_MEMBERS, bytes_of(NULL, 0), true);
    }
    if (nats->err == ERR_OK) {
        broker_watch_node_links(edge->broker, schedule_url_refresh, edge);
        refresh_connect_urls(&edge->refresh_urls);
    }
    if (edge == &nats->edges[0]) {
        nats_system_open(nats);
    }
    if (!nats->cfg.listens_late) {
        nats_edge_listen(edge);
    }
}

static void finish_edge_stop(struct loop_call *call)
{
    struct nats_thread_state *edge = CONTAINER_OF(call, struct nats_thread_state, end);
    struct nats_frontend *nats = edge->nats;
    loop_timer_cancel(edge->loop, &edge->lame);
    loop_timer_cancel(edge->loop, &edge->refresh_urls_timer);
    loop_call_cancel(&edge->refresh_urls);
    loop_call_cancel(&edge->awake);
    loop_hook_remove(&edge->hook);
    nats_bcrypt_verifier_free(edge);
    broker_watch_node_links(edge->broker, NULL, NULL);
    node_unlisten(edge->node, &edge->events);
    node_watch_remove(edge->node, &edge->members);
    if (atomic_fetch_sub(&nats->running, 1) == 1) {
        nats->on_stopped(nats->on_stopped_self);
    }
}

void nats_edge_finish_drain_if_empty(struct nats_thread_state *edge)
{
    struct nats_frontend *nats = edge->nats;
    if (!edge->is_lame || edge->listening > 0 || edge->conn_count > 0) {
        return;
    }
    if (!edge->is_stopping && !edge->is_empty) {
        edge->is_empty = true;
        if (atomic_fetch_sub(&nats->draining, 1) == 1) {
            nats->on_empty(nats->on_empty_self);
        }
    }
    bool monitors = edge == &nats->edges[0] && (nats->monitor.is_open || nats->monitor.scans > 0);
    if (edge->is_stopping && !monitors) {
        loop_defer(edge->loop, &edge->end, finish_edge_stop);
    }
}

static void on_nats_listener_closed(struct tcp_listener *tcp)
{
    struct nats_thread_state *edge = CONTAINER_OF(tcp, struct nats_listener, tcp)->edge;
    edge->listening--;
    nats_edge_finish_drain_if_empty(edge);
}

/* Disconnects the clients evenly over the remaining lame duck time, so that they do not all
 * reconnect to other nodes at once. */
static void disconnect_lame_duck_batch(struct loop_timer *timer)
{
    struct nats_thread_state *edge = CONTAINER_OF(timer, struct nats_thread_state, lame);
    clk_ns now = loop_now(edge->loop);
    clk_ns left = edge->lame_until > now ? edge->lame_until - now : 0;
    size_t steps = left / LAME_STEP + 1;
    size_t count = (edge->conn_count + steps - 1) / steps;
    LIST_FOREACH_ENTRY (struct nats_conn, conn, &edge->conns, link) {
        if (count == 0) {
            break;
        }
        count -= conn->state < NATS_LEAVING ? 1 : 0;
        nats_conn_close(conn, NATS_END_SHUTDOWN);
    }
    if (edge->conn_count > 0) {
        clk_ns pause = left / edge->conn_count;
        pause = pause < LAME_STEP ? LAME_STEP : pause > CLK_S(1) ? CLK_S(1) : pause;
        loop_timer_set(edge->loop, timer, now + pause, disconnect_lame_duck_batch);
    }
}

void nats_edge_drain(struct nats_thread_state *edge, clk_ns within)
{
    clk_ns now = loop_now(edge->loop);
    clk_ns grace = within / 10 < GRACE ? GRACE : within / 10 > GRACE_MAX ? GRACE_MAX : within / 10;
    edge->lame_until = now + within;
    loop_timer_set(edge->loop, &edge->lame, now + grace, disconnect_lame_duck_batch);
    if (!edge->is_lame) {
        edge->is_lame = true;
        (void)rebuild_connect_urls(edge);
        send_info_to_all_clients(edge);
        for (size_t i = edge->listening; i > 0; i--) {
            tcp_listener_close(&edge->listeners[i - 1].tcp, on_nats_listener_closed);
        }
    }
    nats_edge_finish_drain_if_empty(edge);
}

void nats_edge_stop(struct nats_thread_state *edge)
{
    edge->is_stopping = true;
    if (edge == &edge->nats->edges[0]) {
        nats_monitor_close(edge->nats);
        nats_system_close(edge->nats);
    }
    nats_edge_drain(edge, 0);
}
