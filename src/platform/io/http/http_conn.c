/* Connections of the HTTP server: reading requests, times, closing. */
#include "http/http_priv.h"

#include <stdio.h>
#include <unistd.h>

static void conn_on_recv(struct conn *net, enum err err, struct bytes data);
static void conn_on_timer(struct loop_timer *timer);

/* --- states --- */

static void conn_enter(struct http_conn *conn, enum http_conn_state state)
{
    conn->state = state;
    conn->since = loop_now(conn->server->loop);
}

bool http_conn_is_idle(const struct http_conn *conn)
{
    return conn->state == HTTP_READ_HEAD && conn->current == NULL && conn->ahead.len == 0 &&
           conn->pending_count == 0 && conn->sending_count == 0;
}

static int lane_of(struct http_exchange *exchange)
{
    struct http_request *request = &exchange->request;
    if (exchange->lane < 0) {
        exchange->lane =
            request->server->lane_of == NULL ? HTTP_LANE_ALONE : request->server->lane_of(request);
    }
    return exchange->lane;
}

static struct http_exchange *newest_pending(const struct http_conn *conn)
{
    return CONTAINER_OF(conn->pending.prev, struct http_exchange, link);
}

/* Reads that wait together are answered together, when it is too late to hold any of them back. So
 * their answers count beforehand. */
static size_t expected_bytes(const struct http_conn *conn)
{
    bool reads = newest_pending(conn)->head->method == HTTP1_METHOD_GET;
    return reads ? conn->pending_count * conn->expected : 0;
}

/* Whether a further request may be read now. */
static bool conn_may_begin(const struct http_conn *conn)
{
    if (conn->sending_count >= HTTP_SENDING_MAX ||
        conn_unsent(&conn->net) + conn->ready_bytes > HTTP_UNSENT_MAX) {
        return false;
    }
    return conn->pending_count == 0 ||
           (conn->pending_count < HTTP_PIPELINE_MAX && !conn->draining &&
            lane_of(newest_pending(conn)) != HTTP_LANE_ALONE &&
            expected_bytes(conn) <= HTTP_UNSENT_MAX);
}

/* Whether the next bytes may be looked at now. */
static bool conn_reads(const struct http_conn *conn)
{
    if (conn->state == HTTP_READ_HEAD && conn->current == NULL) {
        return conn_may_begin(conn);
    }
    if (conn->state == HTTP_GRPC) {
        return http_grpc_reads(conn->grpc);
    }
    return conn->state == HTTP_READ_HEAD || conn->state == HTTP_READ_BODY ||
           conn->state == HTTP_LINGER || conn->state == HTTP_SWITCHED ||
           (conn->state == HTTP_READ_PIECES && conn->taker->on_piece != NULL);
}

static size_t answer_bytes(const struct http_exchange *exchange)
{
    return exchange->out_head.len + exchange->out.len;
}

void http_conn_ready(struct http_conn *conn, struct http_exchange *exchange)
{
    if (conn->current == exchange) { /* a refusal */
        conn->current = NULL;
        buf_recycle(&exchange->content, HTTP_KEEP_BYTES);
        buf_recycle(&exchange->long_query, 0);
        inflow_release(&conn->inflow);
        list_push_back(&conn->pending, &exchange->link);
        conn->pending_count++;
        conn_enter(conn, HTTP_LAST);
    }
    size_t made = answer_bytes(exchange);
    size_t faded = conn->expected - conn->expected / 4;
    conn->expected = made > faded ? made : faded;
    conn->ready_bytes += made;
    while (!list_empty(&conn->pending)) {
        struct http_exchange *first = CONTAINER_OF(conn->pending.next, struct http_exchange, link);
        if (!first->done) {
            break;
        }
        CHECK(!first->streaming);
        list_remove(&first->link);
        conn->pending_count--;
        conn->ready_bytes -= answer_bytes(first);
        http_send_answer(first);
        http_conn_answered(conn, first->keep_alive);
    }
}

/* Nothing is pending any more. */
static void conn_all_answered(struct http_conn *conn)
{
    if (conn->current == NULL) {
        conn->since = loop_now(conn->server->loop); /* it idles from now on */
    } else if (conn->current->wants_continue) {
        conn->current->wants_continue = false;
        conn->since = loop_now(conn->server->loop);
        http_send_continue(conn->current);
    }
}

void http_conn_answered(struct http_conn *conn, bool keep_alive)
{
    if (conn->state == HTTP_CLOSING) {
        return;
    }
    if (!keep_alive) {
        CHECK(conn->current == NULL && conn->pending_count == 0);
        conn->taker = NULL;
        conn_enter(conn, HTTP_LINGER);
        conn_shutdown(&conn->net);
        buf_clear(&conn->ahead);
    } else if (conn->pending_count == 0) {
        conn_all_answered(conn);
    }
    if (!conn->feeding) {
        http_conn_wake(conn);
    }
}

/* --- time --- */

static clk_ns after(clk_ns start, clk_ns span)
{
    return span > CLK_NEVER - start ? CLK_NEVER : start + span;
}

static clk_ns read_deadline(const struct http_conn *conn)
{
    const struct http_limits *limits = &conn->server->limits;
    switch (conn->state) {
    case HTTP_READ_HEAD:
        if (conn->current != NULL) {
            return after(conn->since, limits->header_timeout);
        }
        return conn->pending_count + conn->sending_count > 0
                   ? CLK_NEVER
                   : after(conn->since, limits->idle_timeout);
    case HTTP_READ_BODY:
        return conn->current->wants_continue ? CLK_NEVER : after(conn->since, limits->body_timeout);
    case HTTP_READ_PIECES:
        return conn->taker->on_piece != NULL ? after(conn->since, limits->body_timeout) : CLK_NEVER;
    case HTTP_LINGER:
        return conn_unsent(&conn->net) > 0 ? CLK_NEVER : after(conn->since, HTTP_LINGER_TIMEOUT);
    case HTTP_GRPC:
        return after(conn->since, limits->idle_timeout);
    case HTTP_SWITCHED:
    case HTTP_HELD:
    case HTTP_LAST:
    case HTTP_CLOSING:
        break;
    }
    return CLK_NEVER;
}

static clk_ns conn_deadline(const struct http_conn *conn)
{
    clk_ns deadline = read_deadline(conn);
    if (conn_unsent(&conn->net) > 0) {
        clk_ns write = after(conn->write_since, conn->server->limits.write_timeout);
        deadline = write < deadline ? write : deadline;
    }
    return deadline;
}

/* The timer is moved only when the deadline comes nearer: a busy connection costs no heap
 * operation per request, and a timer that fires too early is set again. */
static void conn_arm(struct http_conn *conn)
{
    size_t unsent = conn_unsent(&conn->net);
    if (conn->unsent_seen == 0 || unsent < conn->unsent_seen) {
        conn->write_since = loop_now(conn->server->loop);
    }
    conn->unsent_seen = unsent;
    clk_ns deadline = conn_deadline(conn);
    if (deadline == CLK_NEVER || (loop_timer_is_set(&conn->timer) && conn->timer_at <= deadline)) {
        return;
    }
    conn->timer_at = deadline;
    loop_timer_set(conn->server->loop, &conn->timer, deadline, conn_on_timer);
}

static void conn_timed_out(struct http_conn *conn)
{
    if (conn->state != HTTP_LINGER) {
        metric_add(&conn->server->stats.timeouts, 1);
    }
    if (conn_unsent(&conn->net) > 0 || conn->current == NULL) {
        http_conn_close(conn);
    } else if (conn->state == HTTP_READ_HEAD) {
        http_refuse(conn->current, 408, "header_timeout", "timed out reading the request headers");
    } else {
        http_refuse(conn->current, 408, "body_timeout", "timed out reading the request body");
    }
}

static void conn_on_timer(struct loop_timer *timer)
{
    struct http_conn *conn = CONTAINER_OF(timer, struct http_conn, timer);
    clk_ns now = loop_now(conn->server->loop);
    if (conn_unsent(&conn->net) < conn->unsent_seen) {
        conn->unsent_seen = conn_unsent(&conn->net);
        conn->write_since = now;
    }
    if (now >= after(conn->write_since, conn->server->limits.write_timeout) &&
        conn_is_taken(&conn->net)) {
        conn->write_since = now; /* slowly, but it reads */
    }
    if (now >= conn_deadline(conn)) {
        conn_timed_out(conn);
    } else {
        conn_arm(conn);
    }
}

/* --- closing --- */

/* Requests that the handler still has outlive the connection. */
static void conn_leave_requests(struct http_conn *conn)
{
    struct list *link;
    if (conn->current != NULL) {
        http_exchange_put(conn->server, conn->current);
        conn->current = NULL;
    }
    while ((link = list_pop_front(&conn->pending)) != NULL) {
        struct http_exchange *exchange = CONTAINER_OF(link, struct http_exchange, link);
        exchange->conn = NULL;
        if (exchange->done) {
            http_exchange_put(conn->server, exchange);
        } else {
            http_tell_gone(exchange);
        }
    }
}

static void conn_on_closed(struct conn *net)
{
    struct http_conn *conn = CONTAINER_OF(net, struct http_conn, net);
    struct http_server *server = conn->server;
    CHECK(conn->sending_count == 0);
    conn_leave_requests(conn);
    if (conn->grpc != NULL) {
        http_grpc_free(conn->grpc);
    }
    buf_done(&conn->ahead);
    list_remove(&conn->link);
    pool_put(&server->conn_pool, conn);
    server->conn_count--;
    metric_gauge_set(&server->stats.open, (int64_t)server->conn_count);
    http_server_check_end(server);
}

void http_conn_close(struct http_conn *conn)
{
    if (conn->state == HTTP_CLOSING) {
        return;
    }
    conn_enter(conn, HTTP_CLOSING);
    loop_timer_cancel(conn->server->loop, &conn->timer);
    loop_call_cancel(&conn->work);
    inflow_release(&conn->inflow);
    conn_close(&conn->net, conn_on_closed);
}

/* --- reading --- */

static void refuse_by_reason(struct http_exchange *exchange, enum http1_reason reason)
{
    const struct http_server *server = exchange->request.server;
    metric_add(&exchange->request.server->stats.refused[reason], 1);
    char text[128];
    const char *sentence = http1_reason_text(reason);
    if (reason == HTTP1_REASON_BODY_TOO_LARGE) {
        (void)snprintf(text, sizeof(text), "%s: the limit is %llu bytes", sentence,
                       (unsigned long long)server->limits.http1.body_max_bytes);
        sentence = text;
    }
    http_refuse(exchange, http1_reason_status(reason), http1_reason_name(reason), sentence);
}

/* The handler's turn. */
static void conn_hand_out(struct http_conn *conn)
{
    struct http_server *server = conn->server;
    struct http_exchange *exchange = conn->current;
    conn->current = NULL;
    inflow_release(&conn->inflow);
    list_push_back(&conn->pending, &exchange->link);
    conn->pending_count++;
    exchange->last =
        !exchange->head->keep_alive || conn->request_count >= server->limits.requests_max;
    if (exchange->request.in_pieces) {
        conn->taker = exchange;
        conn->body_fresh = 0;
        conn->body_waited = 0;
        conn_enter(conn, HTTP_READ_PIECES);
    } else {
        conn_enter(conn, exchange->last ? HTTP_LAST : HTTP_READ_HEAD);
    }
    exchange->request.since = loop_now(server->loop);
    exchange->request.gone = conn->ended;
    metric_add(&server->stats.requests, exchange->head_checked ? 0 : 1);
    exchange->handed_out = true;
    server->on_request(&exchange->request);
    /* The client had left before the handler could say where to tell it. */
    if (conn->ended && conn->state != HTTP_CLOSING && conn->pending.prev == &exchange->link) {
        http_tell_gone(exchange);
    }
}

/* The request is complete. Those before it may still be with the handler: in another lane it waits
 * for them. */
static void conn_dispatch(struct http_conn *conn)
{
    http_request_fill(conn->current);
    if (conn->pending_count > 0 && lane_of(conn->current) != lane_of(newest_pending(conn))) {
        conn_enter(conn, HTTP_HELD);
    } else {
        conn_hand_out(conn);
    }
}

static bool conn_wants_pieces(struct http_exchange *exchange)
{
    bool (*wants)(const struct http_request *) = exchange->request.server->wants_pieces;
    if (wants == NULL) {
        return false;
    }
    http_request_fill(exchange);
    return wants(&exchange->request);
}

static void conn_begin_body(struct http_conn *conn)
{
    struct http_exchange *exchange = conn->current;
    conn_enter(conn, HTTP_READ_BODY);
    conn->body_fresh = 0;
    if (exchange->wants_continue && conn->pending_count == 0) { /* else behind their answers */
        exchange->wants_continue = false;
        http_send_continue(exchange);
    }
}

/* The head is complete, in head_bytes: may the body come? more: bytes that came behind the head. */
static void conn_head_done(struct http_conn *conn, size_t more)
{
    struct http_exchange *exchange = conn->current;
    conn->request_count++;
    conn->busy = conn->busy && conn->server->conn_count > conn->server->limits.connections_max;
    if (conn->busy) {
        metric_add(&conn->server->stats.busy, 1);
        http_refuse(exchange, 503, "busy", "there are too many connections; try again later");
        return;
    }
    if (exchange->head->method == HTTP1_METHOD_CONNECT) {
        http_refuse(exchange, 501, "connect_unsupported", "CONNECT tunnels are not supported");
        return;
    }
    http1_body_init(&exchange->body, exchange->head, &conn->server->limits.http1);
    if (exchange->body.done) {
        conn_dispatch(conn);
        return;
    }
    exchange->wants_continue =
        exchange->head->expect_continue && exchange->head->minor_version > 0 && more == 0;
    if (conn_wants_pieces(exchange)) {
        http1_body_init(&exchange->body, exchange->head, &conn->server->unlimited);
        exchange->request.in_pieces = true;
        conn_dispatch(conn);
        return;
    }
    bool has_length = exchange->head->framing == HTTP1_FRAMING_LENGTH;
    if (has_length && exchange->head->content_length > conn->server->limits.http1.body_max_bytes) {
        refuse_by_reason(exchange, HTTP1_REASON_BODY_TOO_LARGE);
        return;
    }
    bool has_arrived = has_length && exchange->head->content_length <= more;
    if (conn->server->checks_heads && !has_arrived && conn->pending_count == 0) {
        exchange->request.in_pieces = true;
        exchange->request.head_only = true;
        conn_dispatch(conn);
    } else {
        conn_begin_body(conn);
    }
}

void http_request_read_body(struct http_request *request)
{
    struct http_exchange *exchange = http_exchange_of(request);
    struct http_conn *conn = exchange->conn;
    CHECK(request->head_only);
    if (conn == NULL || conn->state == HTTP_CLOSING) {
        http_request_cancel(request);
        return;
    }
    list_remove(&exchange->link);
    conn->pending_count--;
    conn->taker = NULL;
    conn->current = exchange;
    exchange->handed_out = false;
    exchange->head_checked = true;
    exchange->told_gone = false;
    request->in_pieces = false;
    request->head_only = false;
    request->on_gone = NULL;
    conn_begin_body(conn);
    if (!conn->feeding) {
        http_conn_wake(conn);
    }
}

/* RFC 9113 section 3.4: an HTTP/2 connection begins with the reserved method PRI. */
static bool conn_begins_http2(const struct http_conn *conn, struct bytes data)
{
    return conn->server->grpc_prefix.len > 0 && conn->request_count == 0 && conn->current == NULL &&
           !conn->busy && bytes_has_prefix(data, BYTES_LITERAL("PRI "));
}

/* Returns how many bytes of data belong to the head. */
static size_t conn_read_head(struct http_conn *conn, struct bytes data)
{
    if (conn_begins_http2(conn, data)) {
        conn->grpc = http_grpc_open(conn);
        conn_enter(conn, HTTP_GRPC);
        return 0;
    }
    if (conn->current == NULL) {
        conn->current = http_exchange_get(conn);
        conn->since = loop_now(conn->server->loop);
    }
    struct http_exchange *exchange = conn->current;
    size_t used = data.len;
    enum err err = http_exchange_feed_head(exchange, data, &used);
    if (err == ERR_BAD_INPUT) {
        refuse_by_reason(exchange, (enum http1_reason)exchange->head->reason);
    } else if (err == ERR_OK) {
        conn_head_done(conn, data.len - used);
    }
    return used;
}

/* Some bytes are no progress: who sends one a second would hold a connection for ever. */
static void conn_note_body(struct http_conn *conn, size_t used)
{
    const struct http_limits *limits = &conn->server->limits;
    conn->body_fresh += used;
    if (conn->body_fresh >= limits->body_rate * (limits->body_timeout / CLK_MS(1)) / 1000) {
        conn->since = loop_now(conn->server->loop);
        conn->body_fresh = 0;
    }
}

/* Returns how many bytes of data belong to the body. */
static size_t conn_read_body(struct http_conn *conn, struct bytes data)
{
    struct http_exchange *exchange = conn->current;
    size_t used = 0;
    struct bytes content = {NULL, 0};
    enum err err = http1_body_feed(&exchange->body, data, &used, &content);
    if (err == ERR_OK) {
        err = buf_append(&exchange->content, content);
    }
    if (err != ERR_OK) {
        refuse_by_reason(exchange, err == ERR_FULL ? HTTP1_REASON_BODY_TOO_LARGE
                                                   : (enum http1_reason)exchange->body.reason);
        return data.len;
    }
    if (!exchange->body.done) {
        conn_note_body(conn, used);
        return used;
    }
    /* No handler reads the body of a GET, and a blocking query would keep it for minutes. */
    if (exchange->content.len > HTTP_KEEP_BYTES && (exchange->head->method == HTTP1_METHOD_GET ||
                                                    exchange->head->method == HTTP1_METHOD_HEAD)) {
        buf_recycle(&exchange->content, 0);
    }
    conn_dispatch(conn);
    return used;
}

/* Hands the next bytes to whoever takes the body in pieces; returns how many that were. */
static size_t conn_read_piece(struct http_conn *conn, struct bytes data)
{
    struct http_exchange *exchange = conn->taker;
    size_t used = 0;
    struct bytes content = {NULL, 0};
    if (http1_body_feed(&exchange->body, data, &used, &content) != ERR_OK) {
        http_conn_close(conn);
        return data.len;
    }
    if (content.len == 0 && !exchange->body.done) {
        return used;
    }
    void (*on_piece)(struct http_request *, struct bytes) = exchange->on_piece;
    exchange->on_piece = NULL;
    conn_note_body(conn, used);
    conn->body_waited = loop_now(conn->server->loop) - conn->since;
    if (exchange->body.done) {
        exchange->request.in_pieces = false;
        conn->taker = NULL;
        conn_enter(conn, exchange->last ? HTTP_LAST : HTTP_READ_HEAD);
    }
    on_piece(&exchange->request, content);
    return used;
}

void http_request_take(struct http_request *request,
                       void (*on_piece)(struct http_request *request, struct bytes piece))
{
    struct http_exchange *exchange = http_exchange_of(request);
    struct http_conn *conn = exchange->conn;
    CHECK(request->in_pieces && !request->head_only && exchange->on_piece == NULL);
    if (conn == NULL || conn->state == HTTP_CLOSING) {
        return; /* on_gone tells */
    }
    exchange->on_piece = on_piece;
    if (exchange->call != NULL) {
        http_conn_wake(conn);
        return;
    }
    CHECK(conn->taker == exchange);
    conn->since = loop_now(conn->server->loop) - conn->body_waited; /* not the handler's time */
    if (exchange->wants_continue) {
        exchange->wants_continue = false;
        http_send_continue(exchange);
    }
    http_conn_wake(conn);
}

void http_conn_switch(struct http_conn *conn, struct http_exchange *exchange)
{
    CHECK(conn->pending_count == 1 && conn->current == NULL);
    conn->taker = exchange;
    conn_enter(conn, HTTP_SWITCHED);
}

/* Reads as far as allowed; returns how many bytes were used up. */
static size_t conn_feed(struct http_conn *conn, struct bytes data)
{
    size_t used = 0;
    conn->feeding = true;
    while (used < data.len && conn_reads(conn)) {
        struct bytes rest = bytes_from(data, used);
        if (conn->state == HTTP_READ_HEAD) {
            used += conn_read_head(conn, rest);
        } else if (conn->state == HTTP_READ_BODY) {
            used += conn_read_body(conn, rest);
        } else if (conn->state == HTTP_READ_PIECES) {
            used += conn_read_piece(conn, rest);
        } else if (conn->state == HTTP_GRPC) {
            used = data.len;
            if (!http_grpc_feed(conn->grpc, rest)) {
                http_conn_close(conn);
            }
        } else if (conn->state == HTTP_SWITCHED && !conn->taker->done) {
            used = data.len;
            conn->taker->on_piece(&conn->taker->request, rest);
        } else {
            used = data.len; /* lingering: what comes now is thrown away */
        }
    }
    conn->feeding = false;
    return used;
}

static void conn_feed_ahead(struct http_conn *conn)
{
    if (conn->ahead.len == 0 || conn->state == HTTP_CLOSING) {
        return;
    }
    size_t used = conn_feed(conn, buf_bytes(&conn->ahead));
    /* A refusal has emptied it. */
    buf_consume(&conn->ahead, used < conn->ahead.len ? used : conn->ahead.len);
    if (conn->ahead.len == 0) {
        buf_recycle(&conn->ahead, HTTP_KEEP_BYTES);
    }
}

/* A handler that is told may end this request and others: each step looks anew. */
static void conn_tell_gone(struct http_conn *conn)
{
    struct http_exchange *next;
    do {
        next = NULL;
        LIST_FOREACH (link, &conn->pending) {
            struct http_exchange *exchange = CONTAINER_OF(link, struct http_exchange, link);
            if (!exchange->done && !exchange->request.gone) {
                next = exchange;
                break;
            }
        }
        if (next != NULL) {
            http_tell_gone(next);
        }
    } while (next != NULL && conn->state != HTTP_CLOSING);
}

/* The client has finished sending: what it has sent is still answered. */
static void conn_on_end(struct http_conn *conn)
{
    conn->ended = true;
    conn_tell_gone(conn);
    if (conn->state == HTTP_READ_BODY) {
        refuse_by_reason(conn->current, HTTP1_REASON_BODY_TRUNCATED);
    }
}

/* A request has begun to come, and not come to its end. */
static bool conn_is_inside(const struct http_conn *conn)
{
    return conn->state == HTTP_READ_BODY || conn->state == HTTP_READ_PIECES ||
           (conn->state == HTTP_READ_HEAD && conn->current != NULL);
}

static void conn_on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct http_conn *conn = CONTAINER_OF(net, struct http_conn, net);
    if (err != ERR_OK) {
        http_conn_close(conn);
        return;
    }
    if (data.len == 0) {
        conn_on_end(conn);
    } else if (conn->ahead.len > 0) {
        err = buf_append(&conn->ahead, data);
        conn_feed_ahead(conn);
    } else {
        size_t used = conn_feed(conn, data);
        if (used < data.len && conn->state != HTTP_CLOSING) {
            err = buf_append(&conn->ahead, bytes_from(data, used));
        }
    }
    if (err != ERR_OK) {
        http_conn_close(conn);
        return;
    }
    if (data.len > 0 && conn_is_inside(conn)) {
        conn_recv_awaits_more(net);
    }
    http_conn_settle(conn);
}

/* --- going on --- */

static bool conn_is_over(const struct http_conn *conn)
{
    if (conn->state == HTTP_READ_PIECES) {
        return conn->ended && conn->ahead.len == 0; /* the rest of the body will not come */
    }
    if (conn->sending_count > 0 || conn->pending_count > 0 || conn->state == HTTP_HELD) {
        return false;
    }
    if (conn->ended) {
        /* Nobody will complete what is not complete, and nobody listens for FIN. */
        return conn->ahead.len == 0;
    }
    /* Clients repeat a request that meets the end of a kept connection, but not of a new one. */
    bool is_awaited = conn->server->draining && conn->request_count == 0;
    return conn->draining && http_conn_is_idle(conn) && !is_awaited;
}

static void conn_report_inflow(struct http_conn *conn)
{
    const struct http_exchange *exchange = conn->current;
    size_t held = conn->ahead.len;
    size_t size = 0;
    if (exchange != NULL) {
        held += exchange->head_bytes.len + exchange->long_query.len + exchange->content.len;
        size = exchange->long_query.len > 0 ? HTTP_LONG_QUERY_MAX + HTTP1_HEAD_MAX : 0;
    }
    if (exchange != NULL && conn->state == HTTP_READ_BODY) {
        size += exchange->head_bytes.len + (exchange->head->framing == HTTP1_FRAMING_LENGTH
                                                ? exchange->head->content_length
                                                : conn->server->limits.http1.body_max_bytes);
    }
    if (conn->grpc != NULL) {
        http_grpc_add_inflow(conn->grpc, &held, &size);
    }
    inflow_update(&conn->inflow, held, size);
}

static void conn_on_resume(struct inflow *inflow)
{
    struct http_conn *conn = CONTAINER_OF(inflow, struct http_conn, inflow);
    conn->since = loop_now(conn->server->loop);
    http_conn_wake(conn);
}

static void conn_on_evict(struct inflow *inflow)
{
    struct http_conn *conn = CONTAINER_OF(inflow, struct http_conn, inflow);
    if (conn->current == NULL) {
        http_conn_close(conn);
        return;
    }
    buf_recycle(&conn->ahead, 0);
    http_refuse(conn->current, 503, "busy",
                "the request arrived too slowly while the node was short of memory for unfinished "
                "requests; send it again");
    http_conn_wake(conn);
}

static const struct inflow_ops CONN_INFLOW = {.resume = conn_on_resume, .evict = conn_on_evict};

void http_conn_settle(struct http_conn *conn)
{
    if (conn->state == HTTP_CLOSING) {
        return;
    }
    if (conn->state == HTTP_GRPC ? !http_grpc_work(conn->grpc) : conn_is_over(conn)) {
        http_conn_close(conn);
        return;
    }
    conn_report_inflow(conn);
    bool stop = conn->ahead.len >= HTTP_AHEAD_STOP || inflow_waits(&conn->inflow);
    if (stop != conn->recv_stopped) {
        conn->recv_stopped = stop;
        if (stop) {
            conn_recv_stop(&conn->net);
        } else {
            conn_recv_start(&conn->net, conn_on_recv);
        }
    }
    conn_arm(conn);
}

static void conn_work(struct loop_call *call)
{
    struct http_conn *conn = CONTAINER_OF(call, struct http_conn, work);
    if (conn->state == HTTP_HELD && conn->pending_count == 0) {
        conn_hand_out(conn);
    }
    conn_feed_ahead(conn);
    http_conn_settle(conn);
}

void http_conn_wake(struct http_conn *conn)
{
    if (conn->state != HTTP_CLOSING) {
        loop_defer(conn->server->loop, &conn->work, conn_work);
    }
}

void http_conn_open(struct http_server *server, int fd, struct tls_context *tls)
{
    struct http_conn *conn = pool_get(&server->conn_pool);
    CHECK(conn != NULL);
    *conn = (struct http_conn){.server = server,
                               .expected = server->limits.answer_guess_bytes,
                               .draining = server->draining};
    list_init(&conn->work.link);
    list_init(&conn->pending);
    list_init(&conn->sending);
    buf_init(&conn->ahead, HTTP_AHEAD_MAX);
    inflow_init(&conn->inflow, server->loop, &CONN_INFLOW);
    list_push_back(&server->conns, &conn->link);
    conn->busy = server->conn_count >= server->limits.connections_max;
    server->conn_count++;
    metric_add(&server->stats.connections, 1);
    metric_gauge_set(&server->stats.open, (int64_t)server->conn_count);
    conn_enter(conn, HTTP_READ_HEAD);
    struct tls *session = NULL;
    if (tls != NULL) {
        session = tls_new(tls, false);
        tls_offer(session, server->grpc_prefix.len > 0 ? BYTES_LITERAL("\x08http/1.1\x02h2")
                                                       : BYTES_LITERAL("\x08http/1.1"));
    }
    conn_open(&conn->net, server->loop, fd, session);
    conn_recv_start(&conn->net, conn_on_recv);
    conn_arm(conn);
}
