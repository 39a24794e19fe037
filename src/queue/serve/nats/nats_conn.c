/* Manages a NATS client connection: its lifecycle, its input and its timer.
 *
 * Operations are executed directly in the loop's receive buffer. Input is copied only for an
 * operation that is incomplete at the end of a chunk, and for the rest of a chunk when the
 * connection has to wait. */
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

enum blame {
    NOBODY,
    SLOW,
    REFUSED
};

/* Log code, metric, monitoring text and -ERR text for each close reason. Clients stop reconnecting
 * after an -ERR that they do not know, so an -ERR is sent only where nats-server sends it too. */
static const struct {
    const char *code;
    enum blame blame;
    const char *text;
    const char *error;
} ENDS[] = {
    /* clang-format off */
    [NATS_END_NONE]       = {"", NOBODY, "", NULL},
    [NATS_END_CLIENT]     = {"", NOBODY, "Client Closed", NULL},
    [NATS_END_READ]       = {"", NOBODY, "Read Error", NULL},
    [NATS_END_WRITE]      = {"", NOBODY, "Write Error", NULL},
    [NATS_END_SHUTDOWN]   = {"", NOBODY, "Server Shutdown", NULL},
    [NATS_END_PENDING]    = {"too_much_pending", SLOW, "Slow Consumer (Pending Bytes)", NULL},
    [NATS_END_MEMORY]     = {"memory_full", SLOW, "Slow Consumer (Pending Bytes)", NULL},
    [NATS_END_DEADLINE]   = {"write_deadline", SLOW, "Slow Consumer (Write Deadline)", NULL},
    [NATS_END_INFLOW]     = {"slow_sender", REFUSED, "Read Error", NULL},
    [NATS_END_STALE]      = {"stale", REFUSED, "Stale Connection", "Stale Connection"},
    [NATS_END_CLIENTS]    = {"too_many_clients", REFUSED, "Maximum Connections Exceeded",
                             "maximum connections exceeded"},
    [NATS_END_NO_LEADER]  = {"no_leader", REFUSED, "Authentication Timeout", NULL},
    [NATS_END_BUSY]       = {"busy", REFUSED, "Authentication Timeout", NULL},
    [NATS_END_TLS_NEEDED] = {"tls_needed", REFUSED, "TLS Handshake Failure",
                             "Secure Connection - TLS Required"},
    [NATS_END_TLS]        = {"tls_failed", REFUSED, "TLS Handshake Failure", NULL},
    [NATS_END_HELLO_LATE] = {"no_connect", REFUSED, "Authentication Timeout",
                             "Authentication Timeout"},
    [NATS_END_DENIED]     = {"denied", REFUSED, "Authentication Failure",
                             "Authorization Violation"},
    [NATS_END_REVOKED]    = {"revoked", REFUSED, "Credentials Revoked",
                             "User Authentication Revoked"},
    [NATS_END_EXPIRED]    = {"expired", REFUSED, "Authentication Expired",
                             "User Authentication Expired"},
    [NATS_END_VERB]       = {"unknown_operation", REFUSED, "Protocol Violation",
                             "Unknown Protocol Operation"},
    [NATS_END_ARGUMENTS]  = {"bad_arguments", REFUSED, "Protocol Violation", NULL},
    [NATS_END_LINE]       = {"line_too_long", REFUSED, "Maximum Control Line Exceeded",
                             "maximum control line exceeded"},
    [NATS_END_PAYLOAD]    = {"payload_too_large", REFUSED, "Maximum Message Payload Exceeded",
                             "Maximum Payload Violation"},
    [NATS_END_PROTOCOL]   = {"bad_protocol", REFUSED, "Bad Client Protocol Version",
                             "invalid client protocol"},
    [NATS_END_HEADERS]    = {"headers_not_agreed", REFUSED, "Message Header Violation",
                             "message headers not supported"},
    [NATS_END_RESPONDERS] = {"headers_not_agreed", REFUSED, "No Responders Requires Headers",
                             "no responders requires headers support"},
    [NATS_END_WEBSOCKET]  = {"bad_websocket", REFUSED, "Protocol Violation", NULL},
    [NATS_END_ORIGIN]     = {"foreign_origin", REFUSED, "Protocol Violation", NULL},
    /* clang-format on */
};

const char *nats_end_text(enum nats_end end)
{
    return ENDS[end].text;
}

/* ---- closing --------------------------------------------------------------------------------- */

static void note_end(struct nats_conn *conn, enum nats_end end)
{
    struct nats_edge *edge = conn->edge;
    struct nats_facts *facts = &conn->facts;
    if (facts->end != NATS_END_NONE) {
        return;
    }
    facts->end = end;
    facts->stop_ms = loop_wall_ms(edge->loop);
    facts->pending = nats_out_pending(conn);
    facts->subs = conn->subs_by_sid.count;
    if (ENDS[end].blame == NOBODY) {
        return;
    }
    metric_add(ENDS[end].blame == SLOW ? &edge->metrics.slow : &edge->metrics.refused, 1);
    if (loop_now(edge->loop) >= edge->logs_until) {
        edge->logs_until = loop_now(edge->loop) + CLK_S(1);
        edge->logs = 0;
    }
    if (edge->logs++ < LOGS_PER_S) {
        char peer[NET_ADDR_TEXT_MAX];
        struct reader texts = reader_of(buf_bytes(&facts->texts));
        struct bytes name = read_blob(&texts, facts->texts.len);
        log_event(LOG_NATS_CLIENT_CLOSED, "reason=%s cid=%llu from=%s name=%.*s", ENDS[end].code,
                  (unsigned long long)facts->cid, net_addr_format(&facts->peer, peer),
                  (int)name.len, name.len > 0 ? (const char *)name.data : "");
    }
}

static void on_client_closed(struct conn *net)
{
    struct nats_conn *conn = CONTAINER_OF(net, struct nats_conn, net);
    struct nats_edge *edge = conn->edge;
    CHECK(conn->out.sending == 0 && conn->memory == 0);
    nats_subs_end(conn);
    broker_detach_client(&conn->client);
    nats_access_end(conn);
    loop_call_cancel(&conn->resume);
    list_remove(&conn->dirty);
    list_remove(&conn->link);
    if (edge->ended == NULL) {
        edge->ended = mem_alloc_array(NATS_ENDED_KEPT, sizeof(*edge->ended));
    }
    struct nats_facts *kept = &edge->ended[edge->ended_count++ % NATS_ENDED_KEPT];
    buf_done(&kept->texts);
    *kept = conn->facts;
    map_done(&conn->subs_by_sid);
    buf_done(&conn->in);
    nats_websocket_free(conn->websocket);
    mem_free(conn);
    edge->conn_count--;
    atomic_fetch_sub(&edge->nats->clients, 1);
    nats_edge_check_end(edge);
}

void nats_conn_cut(struct nats_conn *conn, enum nats_end end)
{
    if (conn->state == NATS_CLOSING) {
        return;
    }
    note_end(conn, end);
    conn->state = NATS_CLOSING;
    inflow_release(&conn->inflow);
    loop_timer_cancel(conn->edge->loop, &conn->timer);
    nats_out_end(conn, true);
    (void)nats_memory_count(conn, 0);
    if (ENDS[end].blame == SLOW) {
        conn_abort(&conn->net, on_client_closed); /* also discards the kernel's send buffer */
    } else {
        conn_close(&conn->net, on_client_closed);
    }
}

static void on_linger_over(struct loop_timer *timer)
{
    nats_conn_cut(CONTAINER_OF(timer, struct nats_conn, timer), NATS_END_WRITE);
}

void nats_conn_leave(struct nats_conn *conn, enum nats_end end)
{
    struct nats_edge *edge = conn->edge;
    if (conn->state < NATS_LEAVING && ENDS[end].error != NULL) {
        nats_say_error(conn, bytes_of_str(ENDS[end].error));
    }
    if (nats_is_framed(conn)) {
        nats_websocket_say_close(conn, end);
    }
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    note_end(conn, end);
    conn->state = NATS_LEAVING;
    nats_out_end(conn, false);
    nats_edge_touch(conn);
    clk_ns linger = edge->is_stopping ? LINGER_STOP : LINGER;
    loop_timer_after(edge->loop, &conn->timer, linger, on_linger_over);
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

static void keep_input(struct nats_conn *conn, struct bytes data)
{
    size_t before = conn->in.cap;
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    /* the parser has already rejected longer input */
    CHECK_OK(buf_append(&conn->in, data));
    if (conn->in.cap > before) {
        (void)nats_memory_count(conn, 1);
    }
}

/* Executes the operations buffered in conn->in. Returns false if the connection has to wait. */
static bool run_kept(struct nats_conn *conn)
{
    bool waits = conn->is_waiting;
    if (conn->in.len > 0 && conn->in.len >= conn->need) {
        size_t done = nats_run(conn, buf_bytes(&conn->in), &waits);
        buf_consume(&conn->in, done);
        if (done > 0) {
            inflow_release(&conn->inflow);
        }
    }
    return !waits;
}

static void rest_or_wait(struct nats_conn *conn, bool goes_on)
{
    if (conn->in.len == 0 && conn->in.cap > IN_KEPT) {
        buf_done(&conn->in);
        (void)nats_memory_count(conn, 0);
    }
    if (goes_on && conn->end_behind != NATS_END_NONE) {
        nats_conn_leave(conn, conn->end_behind);
    }
    if (conn->state == NATS_OPEN) {
        inflow_update(&conn->inflow, goes_on ? conn->in.len : 0, conn->need);
    }
    set_receiving(conn, (goes_on && !inflow_waits(&conn->inflow)) || conn->state != NATS_OPEN);
}

static void take_input(struct nats_conn *conn, struct bytes data)
{
    bool waits = false;
    size_t came = data.len;
    while (conn->in.len > 0 && data.len > 0 && !waits && conn->state == NATS_OPEN) {
        size_t len = conn->need > 0 ? conn->need - conn->in.len : bytes_find(data, '\n') + 1;
        len = len < data.len ? len : data.len;
        keep_input(conn, bytes_of(data.data, len));
        data = bytes_from(data, len);
        waits = !run_kept(conn);
    }
    if (!waits && data.len > 0) {
        data = bytes_from(data, nats_run(conn, data, &waits));
    }
    keep_input(conn, data);
    /* The client wrote a small message in pieces, so acknowledge now to avoid a Nagle delay. Larger
     * messages fill whole TCP segments and are not delayed. */
    if (!waits && conn->in.len > 0 && came < IN_KEPT && conn->state == NATS_OPEN) {
        conn_recv_awaits_more(&conn->net);
    }
    rest_or_wait(conn, !waits);
}

static void go_on_reading(struct loop_call *call)
{
    struct nats_conn *conn = CONTAINER_OF(call, struct nats_conn, resume);
    if (conn->state == NATS_OPEN) {
        rest_or_wait(conn, run_kept(conn));
    }
}

void nats_conn_resume(struct nats_conn *conn)
{
    loop_defer(conn->edge->loop, &conn->resume, go_on_reading);
}

static void on_inflow_resume(struct inflow *inflow)
{
    nats_conn_resume(CONTAINER_OF(inflow, struct nats_conn, inflow));
}

static void on_inflow_evict(struct inflow *inflow)
{
    nats_conn_cut(CONTAINER_OF(inflow, struct nats_conn, inflow), NATS_END_INFLOW);
}

static const struct inflow_ops CLIENT_INFLOW = {
    .resume = on_inflow_resume, .evict = on_inflow_evict, .patience = INFLOW_PATIENCE};

static bool client_may_publish(struct broker_client *client, struct bytes subject)
{
    struct nats_conn *conn = CONTAINER_OF(client, struct nats_conn, client);
    return conn->who.publishes_all || nats_may_publish(conn, subject);
}

static void on_broker_room(struct broker_client *client)
{
    nats_conn_resume(CONTAINER_OF(client, struct nats_conn, client));
}

static struct tls *new_session(const struct nats_edge *edge)
{
    return tls_new(edge->nats->beside.tls[node_edge_number(edge->node)], false);
}

static void take_first_bytes(struct nats_conn *conn, struct bytes data)
{
    conn->may_secure = false;
    if (data.data[0] != TLS_HANDSHAKE && conn->tls == NATS_TLS_REQUIRED) {
        nats_conn_leave(conn, NATS_END_TLS_NEEDED);
    } else if (data.data[0] != TLS_HANDSHAKE) {
        take_input(conn, data);
    } else {
        conn_secure(&conn->net, new_session(conn->edge), data);
    }
}

static void admit_client(struct nats_conn *conn);

static void take_upgrade(struct nats_conn *conn, struct bytes data)
{
    keep_input(conn, data);
    if (conn->state == NATS_NEW) {
        nats_websocket_upgrade(conn);
    }
    if (conn->state == NATS_NEW && nats_is_framed(conn)) {
        loop_timer_cancel(conn->edge->loop, &conn->timer);
        set_receiving(conn, false);
        admit_client(conn);
    }
}

static void take_frames(struct nats_conn *conn, struct bytes data)
{
    conn->end_behind = nats_websocket_open(conn, data, &data);
    if (data.len > 0 && conn->state == NATS_OPEN) {
        take_input(conn, data);
    } else {
        rest_or_wait(conn, true);
    }
}

static void on_client_bytes(struct conn *net, enum err err, struct bytes data)
{
    struct nats_conn *conn = CONTAINER_OF(net, struct nats_conn, net);
    const struct tls *tls = conn_tls(net);
    if (err != ERR_OK) {
        bool shook = tls == NULL || conn->has_connected || err == ERR_CLOSED;
        nats_conn_cut(conn, shook ? NATS_END_READ : NATS_END_TLS);
    } else if (data.len == 0) {
        conn->has_ended = true;
        nats_conn_leave(conn, NATS_END_CLIENT);
        nats_edge_touch(conn);
    } else if (conn->state == NATS_NEW) {
        take_upgrade(conn, data);
    } else if (conn->state == NATS_OPEN && conn->may_secure) {
        take_first_bytes(conn, data);
    } else if (conn->state == NATS_OPEN) {
        conn->is_heard = true;
        conn->facts.active_ms = loop_wall_ms(conn->edge->loop);
        (conn->websocket != NULL ? take_frames : take_input)(conn, data);
    }
}

void nats_conn_settle(struct nats_conn *conn)
{
    if (conn->state == NATS_CLOSING) {
        return;
    }
    nats_out_flush(conn);
    if (conn->may_secure && conn->out.sending == 0) {
        set_receiving(conn, true); /* the TLS handshake starts once INFO is sent */
    }
    if (conn->state != NATS_LEAVING) {
        return;
    }
    nats_subs_end(conn);
    set_receiving(conn, true);
    if (conn->out.sending == 0 && conn->has_ended) {
        nats_conn_cut(conn, NATS_END_CLIENT);
    } else if (conn->out.sending == 0 && !conn->is_shut) {
        conn->is_shut = true;
        conn_shutdown(&conn->net);
    }
}

/* ---- timers ---------------------------------------------------------------------------------- */

static void ping_if_silent(struct nats_conn *conn, clk_ns now)
{
    const struct nats_limits *limits = conn->edge->limits;
    bool is_silent = !conn->is_heard && !conn->is_stopped && conn->who.is_in && !conn->may_secure;
    conn->is_heard = false;
    conn->ping_at = now + CLK_MS(limits->ping_ms);
    if (is_silent && conn->pings++ >= limits->pings_max) {
        nats_conn_leave(conn, NATS_END_STALE);
    } else if (is_silent) {
        conn->pinged_at = now;
        nats_say(conn, BYTES_LITERAL("PING\r\n"));
    }
}

static void on_client_timer(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, timer);
    struct loop *loop = conn->edge->loop;
    if (conn->hello_by > 0 && loop_now(loop) >= conn->hello_by) {
        nats_conn_leave(conn, NATS_END_HELLO_LATE);
    } else if (conn->who.expires_ms > 0 && clk_cluster_ms() >= conn->who.expires_ms) {
        nats_judge_anew(conn);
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
    if (conn->hello_by > 0 && conn->hello_by < at) {
        at = conn->hello_by;
    }
    clk_ms now_ms = clk_cluster_ms();
    clk_ms ends_ms = conn->who.expires_ms;
    if (ends_ms > 0 && ends_ms < now_ms + conn->edge->limits->ping_ms) {
        clk_ns ends = loop_now(loop) + CLK_MS(ends_ms > now_ms ? ends_ms - now_ms : 0);
        at = ends < at ? ends : at;
    }
    loop_timer_set(loop, &conn->timer, at, on_client_timer);
}

/* ---- accepting a connection ------------------------------------------------------------------ */

static void greet_client(struct nats_conn *conn)
{
    struct nats_edge *edge = conn->edge;
    conn->state = NATS_OPEN;
    conn->ping_at = loop_now(edge->loop) + CLK_MS(edge->limits->ping_ms);
    nats_access_begin(conn);
    nats_tell_info(conn);
    nats_conn_set_timer(conn);
    set_receiving(conn, !conn->may_secure);
}

static void on_greeting_due(struct loop_timer *timer)
{
    struct nats_conn *conn = CONTAINER_OF(timer, struct nats_conn, timer);
    conn->is_early = true;
    greet_client(conn);
}

static void on_tokens_believed(struct token_cache_wait *wait, enum err err)
{
    struct nats_conn *conn = CONTAINER_OF(wait, struct nats_conn, wait);
    if (conn->state >= NATS_LEAVING) {
        return;
    }
    if (err != ERR_OK || token_cache_table(conn->edge->node) == NULL) {
        nats_conn_cut(conn, NATS_END_NO_LEADER);
    } else if (conn->is_early) {
        nats_access_catch_up(conn);
    } else {
        greet_client(conn);
    }
}

static void admit_client(struct nats_conn *conn)
{
    struct nats_edge *edge = conn->edge;
    conn->wait.done = on_tokens_believed;
    if (conn->is_surplus) {
        nats_tell_info(conn);
        nats_conn_leave(conn, NATS_END_CLIENTS);
    } else if (token_cache_table(edge->node) == NULL) {
        loop_timer_after(edge->loop, &conn->timer, GREET_EARLY, on_greeting_due);
        token_cache_catch_up(edge->node, &conn->wait);
    } else {
        greet_client(conn);
    }
}

static void on_upgrade_late(struct loop_timer *timer)
{
    nats_conn_cut(CONTAINER_OF(timer, struct nats_conn, timer), NATS_END_HELLO_LATE);
}

void nats_conn_open(struct nats_edge *edge, int fd, bool is_websocket)
{
    struct nats *nats = edge->nats;
    uint64_t others = atomic_fetch_add(&nats->clients, 1);
    if (others >= edge->limits->clients_max + REFUSED_MAX || edge->is_lame) {
        atomic_fetch_sub(&nats->clients, 1);
        metric_add(&edge->metrics.refused, 1);
        (void)close(fd);
        return;
    }
    struct nats_conn *conn = mem_alloc(sizeof(*conn));
    conn->edge = edge;
    conn->client.resume = on_broker_room;
    conn->client.may_publish = client_may_publish;
    conn->verbose = conn->pedantic = conn->is_stopped = true;
    conn->is_surplus = others >= edge->limits->clients_max;
    conn->tls = !is_websocket             ? nats->cfg.tls
                : nats->cfg.websocket_tls ? NATS_TLS_FIRST
                                          : NATS_TLS_OFF;
    conn->may_secure = conn->tls == NATS_TLS_REQUIRED || conn->tls == NATS_TLS_OPTIONAL;
    conn->facts.cid = atomic_fetch_add(&nats->last_cid, 1) + 1;
    conn->facts.start_ms = conn->facts.active_ms = loop_wall_ms(edge->loop);
    if (net_peer_addr(fd, &conn->facts.peer) != ERR_OK) {
        conn->facts.peer.len = 0; /* the client has already disconnected */
    }
    buf_init(&conn->in, edge->limits->payload_max + edge->limits->line_max + IN_SLACK);
    inflow_init(&conn->inflow, edge->loop, &CLIENT_INFLOW);
    list_init(&conn->subs);
    list_init(&conn->dirty);
    list_init(&conn->wait.link);
    list_init(&conn->who.answers_by_age);
    nats_out_init(conn);
    list_push_back(&edge->conns, &conn->link);
    edge->conn_count++;
    metric_add(&edge->metrics.accepted, 1);
    conn_open(&conn->net, edge->loop, fd, conn->tls == NATS_TLS_FIRST ? new_session(edge) : NULL);
    if (is_websocket) {
        conn->websocket = nats_websocket_new();
        conn->facts.is_websocket = true;
        loop_timer_after(edge->loop, &conn->timer, 2 * CLK_MS(edge->limits->hello_ms),
                         on_upgrade_late);
        set_receiving(conn, true);
    } else {
        admit_client(conn);
    }
}
