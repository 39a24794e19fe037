/* Manages a NATS client connection: its lifecycle, its input and its timer.
 *
 * Operations are executed directly in the loop's receive buffer. Input is copied only for an
 * operation that is incomplete at the end of a chunk, and for the rest of a chunk when the
 * connection has to wait. */
#include "access/access_isolation.h"
#include "clk/clk_now.h"
#include "log/log.h"
#include "nats/nats_priv.h"
#include "nats/nats_websocket.h"

#include <unistd.h>

/* How long a closing connection stays open. Closing a socket while the peer is still sending resets
 * it, and the last bytes sent to the peer may be lost (RFC 9293, section 3.6.1). */
#define LINGER      CLK_S(2)
#define LINGER_STOP CLK_MS(300)
/* Send INFO after this time even if the tokens are not known yet, because clients give up if their
 * first PONG takes two seconds. */
#define GREET_EARLY CLK_S(1)

enum {
    IN_KEPT = 1024,
    /* input space beyond one message, for its control line and one received chunk */
    IN_SLACK = 128 * 1024,
    REFUSED_MAX = 1024, /* most connections kept beyond the limit while they are sent the error */
    LOGS_PER_S = 10,
    TLS_HANDSHAKE = 0x16 /* first byte of a TLS handshake record (RFC 8446, section 5.1) */
};

enum close_reason_category {
    CLOSE_NORMAL,
    CLOSE_SLOW_CONSUMER,
    CLOSE_REJECTED
};

/* Log code, metric, monitoring text and -ERR text for each close reason. Clients stop reconnecting
 * after an -ERR that they do not know, so an -ERR is sent only where nats-server sends it too. */
static const struct {
    const char *code;
    enum close_reason_category metric;
    const char *text;
    const char *error;
} ENDS[] = {
    /* clang-format off */
    [NATS_END_NONE]       = {"", CLOSE_NORMAL, "", NULL},
    [NATS_END_CLIENT]     = {"", CLOSE_NORMAL, "Client Closed", NULL},
    [NATS_END_READ]       = {"", CLOSE_NORMAL, "Read Error", NULL},
    [NATS_END_WRITE]      = {"", CLOSE_NORMAL, "Write Error", NULL},
    [NATS_END_SHUTDOWN]   = {"", CLOSE_NORMAL, "Server Shutdown", NULL},
    [NATS_END_PENDING]    = {"too_much_pending", CLOSE_SLOW_CONSUMER, "Slow Consumer (Pending Bytes)", NULL},
    [NATS_END_MEMORY]     = {"memory_full", CLOSE_SLOW_CONSUMER, "Slow Consumer (Pending Bytes)", NULL},
    [NATS_END_DEADLINE]   = {"write_deadline", CLOSE_SLOW_CONSUMER, "Slow Consumer (Write Deadline)", NULL},
    [NATS_END_INFLOW]     = {"slow_sender", CLOSE_REJECTED, "Read Error", NULL},
    [NATS_END_STALE]      = {"stale", CLOSE_REJECTED, "Stale Connection", "Stale Connection"},
    [NATS_END_CLIENTS]    = {"too_many_clients", CLOSE_REJECTED, "Maximum Connections Exceeded",
                             "maximum connections exceeded"},
    [NATS_END_NO_LEADER]  = {"no_leader", CLOSE_REJECTED, "Authentication Timeout", NULL},
    [NATS_END_BUSY]       = {"busy", CLOSE_REJECTED, "Authentication Timeout", NULL},
    [NATS_END_TLS_NEEDED] = {"tls_needed", CLOSE_REJECTED, "TLS Handshake Failure",
                             "Secure Connection - TLS Required"},
    [NATS_END_TLS]        = {"tls_failed", CLOSE_REJECTED, "TLS Handshake Failure", NULL},
    [NATS_END_HELLO_LATE] = {"no_connect", CLOSE_REJECTED, "Authentication Timeout",
                             "Authentication Timeout"},
    [NATS_END_DENIED]     = {"denied", CLOSE_REJECTED, "Authentication Failure",
                             "Authorization Violation"},
    [NATS_END_REVOKED]    = {"revoked", CLOSE_REJECTED, "Credentials Revoked",
                             "User Authentication Revoked"},
    [NATS_END_EXPIRED]    = {"expired", CLOSE_REJECTED, "Authentication Expired",
                             "User Authentication Expired"},
    [NATS_END_VERB]       = {"unknown_operation", CLOSE_REJECTED, "Protocol Violation",
                             "Unknown Protocol Operation"},
    [NATS_END_ARGUMENTS]  = {"bad_arguments", CLOSE_REJECTED, "Protocol Violation", NULL},
    [NATS_END_LINE]       = {"line_too_long", CLOSE_REJECTED, "Maximum Control Line Exceeded",
                             "maximum control line exceeded"},
    [NATS_END_PAYLOAD]    = {"payload_too_large", CLOSE_REJECTED, "Maximum Message Payload Exceeded",
                             "Maximum Payload Violation"},
    [NATS_END_PROTOCOL]   = {"bad_protocol", CLOSE_REJECTED, "Bad Client Protocol Version",
                             "invalid client protocol"},
    [NATS_END_HEADERS]    = {"headers_not_agreed", CLOSE_REJECTED, "Message Header Violation",
                             "message headers not supported"},
    [NATS_END_RESPONDERS] = {"headers_not_agreed", CLOSE_REJECTED, "No Responders Requires Headers",
                             "no responders requires headers support"},
    [NATS_END_WEBSOCKET]  = {"bad_websocket", CLOSE_REJECTED, "Protocol Violation", NULL},
    [NATS_END_ORIGIN]     = {"foreign_origin", CLOSE_REJECTED, "Protocol Violation", NULL},
    /* clang-format on */
};

const char *nats_close_reason_text(enum nats_close_reason end)
{
    return ENDS[end].text;
}

/* ---- closing --------------------------------------------------------------------------------- */

static void record_close_reason(struct nats_conn *conn, enum nats_close_reason end)
{
    struct nats_thread_state *edge = conn->edge;
    struct nats_conn_stats *stats = &conn->stats;
    if (stats->end != NATS_END_NONE) {
        return;
    }
    stats->end = end;
    stats->stop_ms = loop_wall_ms(edge->loop);
    stats->pending = nats_output_pending_bytes(conn);
    stats->subs = conn->subs_by_sid.count;
    if (ENDS[end].metric == CLOSE_NORMAL) {
        return;
    }
    metric_add(
        ENDS[end].metric == CLOSE_SLOW_CONSUMER ? &edge->metrics.slow : &edge->metrics.refused, 1);
    if (loop_now(edge->loop) >= edge->logs_until) {
        edge->logs_until = loop_now(edge->loop) + CLK_S(1);
        edge->logs = 0;
    }
    if (edge->logs++ < LOGS_PER_S) {
        char peer[NET_ADDR_TEXT_MAX];
        struct reader texts = reader_of(buf_bytes(&stats->texts));
        struct bytes name = read_blob(&texts, stats->texts.len);
        log_event(LOG_NATS_CLIENT_CLOSED, "reason=%s cid=%llu from=%s name=%.*s", ENDS[end].code,
                  (unsigned long long)stats->cid, net_addr_format(&stats->peer, peer),
                  (int)name.len, name.len > 0 ? (const char *)name.data : "");
    }
}

static void on_client_closed(struct conn *net)
{
    struct nats_conn *conn = CONTAINER_OF(net, struct nats_conn, net);
    struct nats_thread_state *edge = conn->edge;
    CHECK(conn->out.sending == 0 && conn->memory == 0);
    nats_unsubscribe_all(conn);
    nats_publish_disconnect_event(conn);
    broker_remove_from_wait_list(&conn->client);
    nats_auth_free_conn_state(conn);
    loop_call_cancel(&conn->resume);
    list_remove(&conn->dirty);
    list_remove(&conn->link);
    if (edge->ended == NULL) {
        edge->ended = mem_alloc_array(NATS_ENDED_KEPT, sizeof(*edge->ended));
    }
    struct nats_conn_stats *kept = &edge->ended[edge->ended_count++ % NATS_ENDED_KEPT];
    buf_done(&kept->texts);
    *kept = conn->stats;
    map_done(&conn->subs_by_sid);
    buf_done(&conn->in);
    nats_websocket_free(conn->websocket);
    mem_free(conn);
    edge->conn_count--;
    atomic_fetch_sub(&edge->nats->clients, 1);
    nats_edge_finish_drain_if_empty(edge);
}

void nats_conn_abort(struct nats_conn *conn, enum nats_close_reason end)
{
    if (conn->state == NATS_CLOSING) {
        return;
    }
    record_close_reason(conn, end);
    conn->state = NATS_CLOSING;
    inflow_release(&conn->inflow);
    loop_timer_cancel(conn->edge->loop, &conn->timer);
    nats_output_stop(conn, true);
    (void)nats_charge_memory_and_evict(conn, 0);
    if (ENDS[end].metric == CLOSE_SLOW_CONSUMER) {
        conn_abort(&conn->net, on_client_closed); /* also discards the kernel's send buffer */
    } else {
        conn_close(&conn->net, on_client_closed);
    }
}

static void on_linger_timeout(struct loop_timer *timer)
{
    nats_conn_abort(CONTAINER_OF(timer, struct nats_conn, timer), NATS_END_WRITE);
}

void nats_conn_close(struct nats_conn *conn, enum nats_close_reason end)
{
    struct nats_thread_state *edge = conn->edge;
    if (conn->state < NATS_LEAVING && ENDS[end].error != NULL) {
        nats_send_error(conn, bytes_of_str(ENDS[end].error));
    }
    if (nats_websocket_is_upgraded(conn)) {
        nats_websocket_send_close(conn, end);
    }
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    record_close_reason(conn, end);
    conn->state = NATS_LEAVING;
    nats_output_stop(conn, false);
    nats_conn_mark_dirty(conn);
    clk_ns linger = edge->is_stopping ? LINGER_STOP : LINGER;
    loop_timer_after(edge->loop, &conn->timer, linger, on_linger_timeout);
}

/* ---- input ----------------------------------------------------------------------------------- */

static void on_client_bytes(struct conn *net, enum err err, struct bytes data);

static void set_receiving(struct nats_conn *conn, bool on)
{
    if (conn->is_stopped != on || conn->has_ended || conn->state == NATS_CLOSING) {
        return;
    }
    conn->is_stopped = !on;
    if (on) {
        conn_recv_start(&conn->net, on_client_bytes);
    } else {
        conn_recv_stop(&conn->net);
    }
}

static void buffer_input(struct nats_conn *conn, struct bytes data)
{
    size_t before = conn->in.cap;
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    /* the parser has already rejected longer input */
    CHECK_OK(buf_append(&conn->in, data));
    if (conn->in.cap > before) {
        (void)nats_charge_memory_and_evict(conn, 1);
    }
}

/* Executes the operations buffered in conn->in. Returns false if the connection has to wait. */
static bool execute_buffered_input(struct nats_conn *conn)
{
    bool waits = conn->is_waiting;
    if (conn->in.len > 0 && conn->in.len >= conn->need) {
        size_t done = nats_execute_operations(conn, buf_bytes(&conn->in), &waits);
        buf_consume(&conn->in, done);
        if (done > 0) {
            inflow_release(&conn->inflow);
        }
    }
    return !waits;
}

static void update_receive_state(struct nats_conn *conn, bool continues)
{
    if (conn->in.len == 0 && conn->in.cap > IN_KEPT) {
        buf_done(&conn->in);
        (void)nats_charge_memory_and_evict(conn, 0);
    }
    if (continues && conn->pending_close != NATS_END_NONE) {
        nats_conn_close(conn, conn->pending_close);
    }
    if (conn->state == NATS_OPEN) {
        inflow_update(&conn->inflow, continues ? conn->in.len : 0, conn->need);
    }
    set_receiving(conn, (continues && !inflow_waits(&conn->inflow)) || conn->state != NATS_OPEN);
}

static void process_input(struct nats_conn *conn, struct bytes data)
{
    bool waits = false;
    size_t received = data.len;
    while (conn->in.len > 0 && data.len > 0 && !waits && conn->state == NATS_OPEN) {
        size_t len = conn->need > 0 ? conn->need - conn->in.len : bytes_find(data, '\n') + 1;
        len = len < data.len ? len : data.len;
        buffer_input(conn, bytes_of(data.data, len));
        data = bytes_from(data, len);
        waits = !execute_buffered_input(conn);
    }
    if (!waits && data.len > 0) {
        data = bytes_from(data, nats_execute_operations(conn, data, &waits));
    }
    buffer_input(conn, data);
    /* The client wrote a small message in pieces, so acknowledge now to avoid a Nagle delay. Larger
     * messages fill whole TCP segments and are not delayed. */
    if (!waits && conn->in.len > 0 && received < IN_KEPT && conn->state == NATS_OPEN) {
        conn_recv_awaits_more(&conn->net);
    }
    update_receive_state(conn, !waits);
}

static void resume_input(struct loop_call *call)
{
    struct nats_conn *conn = CONTAINER_OF(call, struct nats_conn, resume);
    if (conn->state == NATS_OPEN) {
        update_receive_state(conn, execute_buffered_input(conn));
    }
}

void nats_conn_resume(struct nats_conn *conn)
{
    loop_defer(conn->edge->loop, &conn->resume, resume_input);
}

static void on_inflow_resume(struct inflow *inflow)
{
    nats_conn_resume(CONTAINER_OF(inflow, struct nats_conn, inflow));
}

static void on_inflow_evict(struct inflow *inflow)
{
    nats_conn_abort(CONTAINER_OF(inflow, struct nats_conn, inflow), NATS_END_INFLOW);
}

static const struct inflow_ops CLIENT_INFLOW = {
    .resume = on_inflow_resume, .evict = on_inflow_evict, .patience = INFLOW_PATIENCE};

static bool client_may_publish(struct broker_client *client, struct bytes subject)
{
    struct nats_conn *conn = CONTAINER_OF(client, struct nats_conn, client);
    return conn->identity.publishes_all || nats_may_publish(conn, subject);
}

static bool client_is_isolated(struct broker_client *client, struct bytes *ret_needs)
{
    const struct access_holder *holder =
        nats_conn_acl_token(CONTAINER_OF(client, struct nats_conn, client));
    if (!access_is_isolated(holder)) {
        return false;
    }
    *ret_needs = holder->needs;
    return true;
}

static bool client_may_claim(struct broker_client *client, struct bytes filter)
{
    return nats_may_claim(CONTAINER_OF(client, struct nats_conn, client), filter);
}

static void on_broker_resume(struct broker_client *client)
{
    nats_conn_resume(CONTAINER_OF(client, struct nats_conn, client));
}

static struct tls *new_tls_session(const struct nats_thread_state *edge)
{
    return tls_new(edge->nats->dependencies.tls[node_edge_number(edge->node)], false);
}

static void detect_tls_handshake(struct nats_conn *conn, struct bytes data)
{
    conn->may_start_tls = false;
    if (data.data[0] != TLS_HANDSHAKE && conn->tls == NATS_TLS_REQUIRED) {
        nats_conn_close(conn, NATS_END_TLS_NEEDED);
    } else if (data.data[0] != TLS_HANDSHAKE) {
        process_input(conn, data);
    } else {
        conn_start_tls(&conn->net, new_tls_session(conn->edge), data);
    }
}

static void greet_client_or_await_tokens(struct nats_conn *conn);

static void process_websocket_upgrade(struct nats_conn *conn, struct bytes data)
{
    buffer_input(conn, data);
    if (conn->state == NATS_NEW) {
        nats_websocket_upgrade(conn);
    }
    if (conn->state == NATS_NEW && nats_websocket_is_upgraded(conn)) {
        loop_timer_cancel(conn->edge->loop, &conn->timer);
        set_receiving(conn, false);
        greet_client_or_await_tokens(conn);
    }
}

static void process_websocket_frames(struct nats_conn *conn, struct bytes data)
{
    conn->pending_close = nats_websocket_decode_frames(conn, data, &data);
    if (data.len > 0 && conn->state == NATS_OPEN) {
        process_input(conn, data);
    } else {
        update_receive_state(conn, true);
    }
}

static void on_client_bytes(struct conn *net, enum err err, struct bytes data)
{
    struct nats_conn *conn = CONTAINER_OF(net, struct nats_conn, net);
    const struct tls *tls = conn_tls(net);
    if (err != ERR_OK) {
        bool is_established = tls == NULL || conn->has_connected || err == ERR_CLOSED;
        nats_conn_abort(conn, is_established ? NATS_END_READ : NATS_END_TLS);
    } else if (data.len == 0) {
        conn->has_ended = true;
        nats_conn_close(conn, NATS_END_CLIENT);
        nats_conn_mark_dirty(conn);
    } else if (conn->state == NATS_NEW) {
        process_websocket_upgrade(conn, data);
    } else if (conn->state == NATS_OPEN && conn->may_start_tls) {
        detect_tls_handshake(conn, data);
    } else if (conn->state == NATS_OPEN) {
        conn->has_received = true;
        conn->stats.active_ms = loop_wall_ms(conn->edge->loop);
        (conn->websocket != NULL ? process_websocket_frames : process_input)(conn, data);
    }
}

void nats_conn_flush_at_turn_end(struct nats_conn *conn)
{
    if (conn->state == NATS_CLOSING) {
        return;
    }
    nats_output_flush(conn);
    if (conn->may_start_tls && conn->out.sending == 0) {
        set_receiving(conn, true); /* the TLS handshake starts once INFO is sent */
    }
    if (conn->state != NATS_LEAVING) {
        return;
    }
    nats_unsubscribe_all(conn);
    set_receiving(conn, true);
    if (conn->out.sending == 0 && conn->has_ended) {
        nats_conn_abort(conn, NATS_END_CLIENT);
    } else if (conn->out.sending == 0 && !conn->is_shut) {
        conn->is_shut = true;
        conn_shutdown(&conn->net);
    }
}

/* ---- timers ---------------------------------------------------------------------------------- */

static void ping_if_silent(struct nats_conn *conn, clk_ns now)
{
    const struct nats_limits *limits = conn->edge->limits;
    bool is_silent = !conn->has_received && !conn->is_stopped && conn->identity.is_admitted &&
                     !conn->may_start_tls;
    conn->has_received = false;
    conn->ping_at = now + CLK_MS(limits->ping_ms);
    if (is_silent && conn->pings++ >= limits->pings_max) {
        nats_conn_close(conn, NATS_END_STALE);
    } else if (is_silent) {
        conn->pinged_at = now;
        nats_send(conn, BYTES_LITERAL("PING\r\n"));
    }
}

static void on_client_timer(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, timer);
    struct loop *loop = conn->edge->loop;
    if (conn->connect_deadline > 0 && loop_now(loop) >= conn->connect_deadline) {
        nats_conn_close(conn, NATS_END_HELLO_LATE);
    } else if (conn->identity.expires_ms > 0 && clk_cluster_ms() >= conn->identity.expires_ms) {
        nats_reauthorize(conn);
    } else if (loop_now(loop) >= conn->ping_at) {
        ping_if_silent(conn, loop_now(loop));
    }
    nats_conn_set_timer(conn);
}

void nats_conn_set_timer(struct nats_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    clk_ns at = conn->ping_at;
    if (conn->state != NATS_OPEN) {
        return;
    }
    if (conn->connect_deadline > 0 && conn->connect_deadline < at) {
        at = conn->connect_deadline;
    }
    clk_ms now_ms = clk_cluster_ms();
    clk_ms ends_ms = conn->identity.expires_ms;
    if (ends_ms > 0 && ends_ms < now_ms + conn->edge->limits->ping_ms) {
        clk_ns ends = loop_now(loop) + CLK_MS(ends_ms > now_ms ? ends_ms - now_ms : 0);
        at = ends < at ? ends : at;
    }
    loop_timer_set(loop, &conn->timer, at, on_client_timer);
}

/* ---- accepting a connection ------------------------------------------------------------------ */

static void open_conn_and_send_info(struct nats_conn *conn)
{
    struct nats_thread_state *edge = conn->edge;
    conn->state = NATS_OPEN;
    conn->ping_at = loop_now(edge->loop) + CLK_MS(edge->limits->ping_ms);
    nats_auth_begin(conn);
    nats_send_info(conn);
    nats_conn_set_timer(conn);
    set_receiving(conn, !conn->may_start_tls);
}

static void on_token_load_wait_timeout(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, timer);
    conn->is_early = true;
    open_conn_and_send_info(conn);
}

static void on_tokens_loaded(struct token_cache_catch_up_wait *wait, enum err err)
{
    struct nats_conn *conn = CONTAINER_OF(wait, struct nats_conn, wait);
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    if (err != ERR_OK || token_cache_acl_table(conn->edge->node) == NULL) {
        nats_conn_abort(conn, NATS_END_NO_LEADER);
    } else if (conn->is_early) {
        nats_auth_on_tokens_loaded(conn);
    } else {
        open_conn_and_send_info(conn);
    }
}

static void greet_client_or_await_tokens(struct nats_conn *conn)
{
    struct nats_thread_state *edge = conn->edge;
    conn->wait.done = on_tokens_loaded;
    if (conn->is_over_limit) {
        nats_send_info(conn);
        nats_conn_close(conn, NATS_END_CLIENTS);
    } else if (token_cache_acl_table(edge->node) == NULL) {
        loop_timer_after(edge->loop, &conn->timer, GREET_EARLY, on_token_load_wait_timeout);
        token_cache_catch_up_with_leader(edge->node, &conn->wait);
    } else {
        open_conn_and_send_info(conn);
    }
}

static void on_upgrade_timeout(struct loop_timer *timer)
{
    nats_conn_abort(CONTAINER_OF(timer, struct nats_conn, timer), NATS_END_HELLO_LATE);
}

void nats_conn_open(struct nats_thread_state *edge, int fd, bool is_websocket)
{
    struct nats_frontend *nats = edge->nats;
    uint64_t others = atomic_fetch_add(&nats->clients, 1);
    if (others >= edge->limits->clients_max + REFUSED_MAX || edge->is_lame) {
        atomic_fetch_sub(&nats->clients, 1);
        metric_add(&edge->metrics.refused, 1);
        (void)close(fd);
        return;
    }
    struct nats_conn *conn = mem_alloc(sizeof(*conn));
    conn->edge = edge;
    conn->client.resume = on_broker_resume;
    conn->client.may_publish = client_may_publish;
    conn->client.may_claim = client_may_claim;
    conn->client.is_isolated = client_is_isolated;
    conn->client.on_stream_use = nats_on_stream_use;
    conn->verbose = conn->pedantic = conn->is_stopped = true;
    conn->is_over_limit = others >= edge->limits->clients_max;
    conn->tls = !is_websocket             ? nats->cfg.tls
                : nats->cfg.websocket_tls ? NATS_TLS_FIRST
                                          : NATS_TLS_OFF;
    conn->may_start_tls = conn->tls == NATS_TLS_REQUIRED || conn->tls == NATS_TLS_OPTIONAL;
    conn->stats.cid = atomic_fetch_add(&nats->last_cid, 1) + 1;
    conn->stats.start_ms = conn->stats.active_ms = loop_wall_ms(edge->loop);
    if (net_peer_addr(fd, &conn->stats.peer) != ERR_OK) {
        conn->stats.peer.len = 0; /* the client has already disconnected */
    }
    buf_init(&conn->in, edge->limits->payload_max + edge->limits->line_max + IN_SLACK);
    inflow_init(&conn->inflow, edge->loop, &CLIENT_INFLOW);
    list_init(&conn->subs);
    list_init(&conn->dirty);
    list_init(&conn->wait.link);
    list_init(&conn->identity.reply_grants_by_age);
    nats_output_init_conn(conn);
    list_push_back(&edge->conns, &conn->link);
    edge->conn_count++;
    metric_add(&edge->metrics.accepted, 1);
    conn_open(&conn->net, edge->loop, fd,
              conn->tls == NATS_TLS_FIRST ? new_tls_session(edge) : NULL);
    if (is_websocket) {
        conn->websocket = nats_websocket_new();
        conn->stats.is_websocket = true;
        loop_timer_after(edge->loop, &conn->timer, 2 * CLK_MS(edge->limits->hello_ms),
                         on_upgrade_timeout);
        set_receiving(conn, true);
    } else {
        greet_client_or_await_tokens(conn);
    }
}
