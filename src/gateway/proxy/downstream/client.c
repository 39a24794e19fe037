/* Implements client connections: reading request heads, keeping requests in order, timeouts and
 * closing. client.h describes the states.
 *
 * Received bytes that cannot be processed yet (a pipelined request, or a body whose upstream
 * connection is not ready) wait in `ahead`. Receiving is paused while `ahead` is not empty, so it
 * holds at most one receive chunk. */
#include "downstream/client.h"

#include "check/check.h"
#include "downstream/http2.h"
#include "exchange/interim.h"
#include "exchange/tcp.h"
#include "exchange/tunnel.h"
#include "handover/handover.h"
#include "mem/mem.h"
#include "net/fd_share.h"
#include "net/net_set.h"
#include "net/proxy.h"
#include "proxy_headers/forwarded.h"
#include "proxy_headers/identity.h"
#include "proxy_io/head.h"
#include "proxy_io/hold.h"
#include "proxy_io/out.h"
#include "proxy_state/events.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "tls/tls_peer.h"
#include "upstream/upstream.h"

#include <unistd.h>

static void client_on_recv(struct conn *net, enum err err, struct bytes data);
static void client_on_timer(struct loop_timer *timer);
static void client_update_io(struct gw_client *client);

static void client_set_state(struct gw_client *client, enum gw_client_state state)
{
    client->state = (uint8_t)state;
    client->since = loop_now(client->edge->loop);
}

static bool client_is_idle(const struct gw_client *client)
{
    if (client->http2 != NULL) {
        return gw_http2_is_idle(client->http2) && conn_unsent(&client->net) == 0;
    }
    return client->state <= GW_HEAD && client->request.partial == NULL && client->ahead.len == 0 &&
           conn_unsent(&client->net) == 0;
}

/* --- closing --- */

static void client_on_closed(struct conn *net)
{
    struct gw_client *client = CONTAINER_OF(net, struct gw_client, net);
    struct gateway_edge *edge = client->edge;
    CHECK(client->request.exchange == NULL && client->request.partial == NULL);
    gw_let_go(edge, &client->ahead);
    list_remove(&client->link);
    gw_identity_unref(client->peer.certificate);
    edge->call_count -= client->peer.call != NULL;
    mem_free(client->peer.call);
    pool_put(&edge->client_pool, client);
    edge->client_count--;
    metric_gauge_set(&edge->metrics.clients, (int64_t)edge->client_count);
    gw_edge_check_end(edge);
}

static bool client_begin_close(struct gw_client *client)
{
    CHECK(client->request.exchange == NULL);
    if (client->state == GW_CLOSING) {
        return false;
    }
    client_set_state(client, GW_CLOSING);
    loop_timer_cancel(client->edge->loop, &client->timer);
    loop_call_cancel(&client->deferred);
    gw_partial_free(client->edge, client->request.partial);
    client->request.partial = NULL;
    return true;
}

static void client_close(struct gw_client *client)
{
    if (client_begin_close(client)) {
        conn_close(&client->net, client_on_closed);
    }
}

static void client_abort(struct gw_client *client)
{
    if (client_begin_close(client)) {
        conn_abort(&client->net, client_on_closed);
    }
}

static void abort_requests(struct gw_client *client, enum gateway_reason why)
{
    if (client->request.exchange != NULL) {
        gw_on_gone(client->request.exchange, why);
    }
    if (client->http2 != NULL) {
        gw_http2_free(client->http2, why);
        client->http2 = NULL;
    }
}

/* Ends the connection's requests as closed by the client, and closes the connection. */
static void client_disconnect(struct gw_client *client)
{
    abort_requests(client, GATEWAY_REASON_CLIENT_CLOSED);
    client_close(client);
}

/* Closes the connection. An HTTP/2 client gets GOAWAY first, so that it can retry elsewhere the
 * requests that it sends in the meantime (RFC 9113 section 6.8). */
static void client_close_gracefully(struct gw_client *client)
{
    if (client->http2 != NULL) {
        gw_http2_send_goaway(client->http2);
        gw_client_schedule_io(client);
    } else {
        client_disconnect(client);
    }
}

void gw_client_close_idle(struct gw_client *client)
{
    if (client->http2 != NULL || client_is_idle(client)) {
        client_close_gracefully(client);
    }
}

void gw_client_stop(struct gw_client *client)
{
    if (client_is_idle(client)) {
        client_close_gracefully(client);
        return;
    }
    abort_requests(client, GATEWAY_REASON_STOPPED);
    client_abort(client);
}

/* --- sending --- */

static void client_on_sent(struct tcp_send_req *req, enum err err)
{
    struct gw_out *out = CONTAINER_OF(req, struct gw_out, req);
    struct gw_client *client = out->owner;
    struct gw_exchange *ex = client->request.exchange;
    gw_out_sent(out);
    if (client->state == GW_CLOSING) {
        return;
    }
    if (err != ERR_OK) {
        client_disconnect(client);
        return;
    }
    bool low = conn_unsent(&client->net) <= GW_UNSENT_LOW;
    if (ex != NULL) {
        gw_on_taken(ex, low);
    } else if (low && client->ahead.len > 0) {
        gw_client_schedule_io(client);
    }
    client_update_io(client);
}

/* ---- struct gw_client_protocol_ops for HTTP/1 ------------------------------------------------ */

static struct gw_client *client_of_request(struct gw_downstream *request)
{
    return CONTAINER_OF(request, struct gw_client, request);
}

struct gw_flow gw_client_response_writer(struct gw_client *client)
{
    return (struct gw_flow){
        .edge = client->edge, .to = &client->net, .owner = client, .on_sent = client_on_sent};
}

static struct gw_flow request_response_writer(struct gw_downstream *request)
{
    return gw_client_response_writer(client_of_request(request));
}

static void request_on_response_done(struct gw_downstream *request, bool keep_alive)
{
    struct gw_client *client = client_of_request(request);
    CHECK(client->request.exchange == NULL);
    if (client->state == GW_CLOSING) {
        return;
    }
    if (keep_alive) {
        client_set_state(client, client->request.body.done ? GW_HEAD : GW_DRAIN);
    } else {
        client_set_state(client, GW_LINGER);
        client->last_input_at = client->since;
        conn_shutdown(&client->net);
        buf_clear(&client->ahead);
    }
    if (client->feeding) {
        return;
    }
    if (client->ahead.len > 0) {
        gw_client_schedule_io(client);
    } else {
        client_update_io(client);
    }
}

static void request_abort(struct gw_downstream *request)
{
    client_abort(client_of_request(request));
}

static void request_schedule_client_io(struct gw_downstream *request)
{
    gw_client_schedule_io(client_of_request(request));
}

static void request_half_close(struct gw_downstream *request)
{
    conn_shutdown(&client_of_request(request)->net);
}

static size_t request_unsent_bytes(const struct gw_downstream *request)
{
    return conn_unsent(&CONTAINER_OF_CONST(request, struct gw_client, request)->net);
}

static bool request_client_made_read_progress(struct gw_downstream *request)
{
    return conn_is_taken(&client_of_request(request)->net);
}

static bool request_has_buffered_body(const struct gw_downstream *request)
{
    return CONTAINER_OF_CONST(request, struct gw_client, request)->ahead.len > 0;
}

static const struct gw_client_protocol_ops HTTP1 = {.flow = request_response_writer,
                                                    .answered = request_on_response_done,
                                                    .abort = request_abort,
                                                    .wake = request_schedule_client_io,
                                                    .finish = request_half_close,
                                                    .unsent = request_unsent_bytes,
                                                    .is_taken = request_client_made_read_progress,
                                                    .has_more = request_has_buffered_body};

/* ---- timeouts -------------------------------------------------------------------------------- */

/* Returns when a lingering connection is closed. Closing while bytes still arrive would cause a TCP
 * reset, and the client might never read its response. */
static clk_ns linger_deadline(const struct gw_client *client)
{
    const struct gateway_limits *limits = &client->edge->limits;
    clk_ns silent = client->last_input_at + limits->linger_timeout;
    clk_ns whole = client->since + limits->linger_max;
    return silent < whole ? silent : whole;
}

static clk_ns idle_deadline(const struct gw_client *client)
{
    clk_ns timeout = client->request.keepalive_timeout;
    return timeout == CLK_NEVER ? CLK_NEVER : client->since + timeout;
}

static clk_ns read_deadline(const struct gw_client *client)
{
    const struct gateway_edge *edge = client->edge;
    switch ((enum gw_client_state)client->state) {
    case GW_PREFACE:
        return client->since + edge->header_timeout;
    case GW_HEAD:
        if (client->request.partial != NULL) {
            return client->since + edge->header_timeout;
        }
        return conn_unsent(&client->net) > 0 ? CLK_NEVER : idle_deadline(client);
    case GW_PROXY:
        return gw_exchange_deadline(client->request.exchange);
    case GW_DRAIN:
        return client->since + edge->header_timeout;
    case GW_LINGER:
        return conn_unsent(&client->net) > 0 ? CLK_NEVER : linger_deadline(client);
    case GW_HTTP2:
        return client_is_idle(client) ? idle_deadline(client) : CLK_NEVER;
    case GW_CLOSING:
        break;
    }
    return CLK_NEVER;
}

/* Returns the deadline by which the client must read pending output while no exchange is active, or
 * CLK_NEVER. */
static clk_ns write_deadline(const struct gw_client *client)
{
    return client->state != GW_PROXY && conn_unsent(&client->net) > 0
               ? client->write_since + client->edge->limits.body_timeout
               : CLK_NEVER;
}

static clk_ns client_deadline(const struct gw_client *client)
{
    if (gw_peer_calls_directly(&client->peer) && client->state != GW_PROXY &&
        client->state != GW_LINGER) {
        return CLK_NEVER;
    }
    clk_ns read = read_deadline(client);
    clk_ns write = write_deadline(client);
    return write < read ? write : read;
}

static void record_write_progress(struct gw_client *client)
{
    size_t unsent = conn_unsent(&client->net);
    if (client->unsent_seen == 0 || unsent < client->unsent_seen) {
        client->write_since = loop_now(client->edge->loop);
    }
    client->unsent_seen = unsent;
}

/* Sets the connection's timer. The timer is moved only when the deadline becomes earlier, so a busy
 * connection costs no timer heap operation per request. A timer that fires too early is set
 * again. */
static void client_arm_timer(struct gw_client *client)
{
    record_write_progress(client);
    clk_ns deadline = client_deadline(client);
    if (deadline == CLK_NEVER ||
        (loop_timer_is_set(&client->timer) && client->timer_at <= deadline)) {
        return;
    }
    client->timer_at = deadline;
    loop_timer_set(client->edge->loop, &client->timer, deadline, client_on_timer);
}

static struct gw_downstream *enter_proxy_state(struct gw_client *client)
{
    client->state = GW_PROXY;
    client->has_http1_request = true;
    client->request.since = client->since;
    return &client->request;
}

static void client_handle_timeout(struct gw_client *client)
{
    if (client->state == GW_PROXY) {
        gw_on_time(client->request.exchange);
    } else if (client->state == GW_HEAD && client->request.partial != NULL) {
        gw_partial_free(client->edge, client->request.partial);
        client->request.partial = NULL;
        gw_on_bad_request(enter_proxy_state(client), GATEWAY_REASON_HEADER_TIMEOUT,
                          HTTP1_REASON_NONE);
    } else if (client_is_idle(client)) {
        client_close_gracefully(client);
    } else {
        client_disconnect(client);
    }
}

bool gw_client_has_read_since(struct gw_client *client, clk_ns since)
{
    if (conn_is_taken(&client->net)) {
        client->last_read_at = loop_now(client->edge->loop);
    }
    return client->last_read_at > since;
}

static void client_on_timer(struct loop_timer *timer)
{
    struct gw_client *client = CONTAINER_OF(timer, struct gw_client, timer);
    clk_ns now = loop_now(client->edge->loop);
    record_write_progress(client);
    if (now >= write_deadline(client) && gw_client_has_read_since(client, client->write_since)) {
        client->write_since = now;
    }
    if (now >= client_deadline(client)) {
        client_handle_timeout(client);
    }
    client_update_io(client);
}

/* --- reading --- */

/* Returns whether the connection can process more input now. */
static bool client_accepts_input(const struct gw_client *client)
{
    switch ((enum gw_client_state)client->state) {
    case GW_HEAD:
        return conn_unsent(&client->net) <= GW_UNSENT_HIGH;
    case GW_PROXY:
        return gw_wants_body(client->request.exchange);
    case GW_PREFACE:
    case GW_DRAIN:
    case GW_LINGER:
    case GW_HTTP2:
    case GW_CLOSING:
        break;
    }
    return true;
}

/* Records the peer's address and what the peer is trusted to do. A proxy forwards requests of other
 * clients, so it does not count as local even on loopback. */
static void set_peer_address_and_trust(struct gw_client *client, const struct net_addr *addr)
{
    const struct gateway_edge *edge = client->edge;
    client->peer.trusted = net_set_has(&edge->trusted, addr);
    client->peer.hides_client = client->peer.trusted || net_set_has(&edge->tls_proxies, addr);
    bool local = net_addr_is_loopback(addr) && !client->is_public && !client->peer.hides_client;
    (void)net_ip_format(addr, client->peer.ip);
    client->peer.inside = local || net_set_has(&edge->callers, addr);
}

static struct tls *new_tls_session(const struct gateway_edge *edge)
{
    struct tls *tls = tls_new(edge->tls, false);
    tls_offer(tls, BYTES_LITERAL("\x02h2\x08http/1.1"));
    return tls;
}

/* Reads the PROXY protocol header, which a load balancer sends first, and returns the number of
 * bytes consumed. Invalid input closes the connection without a response, because the peer is not
 * speaking HTTP at this point. */
static size_t read_proxy_protocol(struct gw_client *client, struct bytes data)
{
    struct gw_partial *partial = client->request.partial;
    if (partial == NULL) {
        partial = gw_partial_new();
        client->request.partial = partial;
    }
    size_t before = partial->bytes.len;
    size_t capacity = NET_PROXY_HEAD_MAX - before;
    size_t taken = data.len < capacity ? data.len : capacity;
    size_t len = 0;
    struct net_addr addr;
    enum err err = gw_hold(client->edge, &partial->bytes, bytes_of(data.data, taken));
    if (err == ERR_OK) {
        err = net_proxy_parse(buf_bytes(&partial->bytes), &len, &addr);
    }
    if (err == ERR_INCOMPLETE) {
        return taken;
    }
    if (err != ERR_OK) {
        client_close(client);
        return data.len;
    }
    /* the load balancer may not know the client's address */
    client->peer.inside = client->peer.trusted = false;
    client->peer.hides_client = client->peer.from_proxy_protocol = true;
    if (addr.len > 0) {
        set_peer_address_and_trust(client, &addr);
        client->peer.hides_client = gw_forwarded_is_trusted_proxy(client->edge, &addr);
    }
    client->request.partial = NULL;
    gw_partial_free(client->edge, partial);
    client_set_state(client, GW_HEAD);
    if (client->tcp_port != 0) {
        gw_on_tcp(enter_proxy_state(client), client->tcp_port);
    } else if (client->peer.by_tls) {
        conn_start_tls(&client->net, new_tls_session(client->edge), bytes_from(data, len - before));
        return data.len;
    }
    return len - before;
}

/* Returns how many bytes of data belong to the head. */
static size_t read_head(struct gw_client *client, struct bytes data)
{
    struct gateway_edge *edge = client->edge;
    if (client->request.partial == NULL) {
        client->since = loop_now(edge->loop);
        http1_head_init_request(&edge->head, gw_peer_calls_directly(&client->peer)
                                                 ? &edge->grpc_limits
                                                 : &edge->limits.http1);
    }
    struct gw_found found;
    enum err err = gw_head_next(edge, &client->request.partial, data, &found);
    if (err == ERR_INCOMPLETE) {
        return data.len;
    }
    struct gw_partial *partial = client->request.partial;
    client->request.partial = NULL;
    size_t used = data.len;
    struct bytes all = partial != NULL ? buf_bytes(&partial->bytes) : data;
    if (err == ERR_BAD_INPUT && !client->has_http1_request && gw_http2_is_preface(all)) {
        client_set_state(client, GW_HTTP2);
        if (client->peer.call != NULL) {
            client->peer.call->is_http2 = true;
        }
        client->http2 = gw_http2_new(client);
        gw_http2_feed(client->http2, all);
    } else if (gw_peer_calls_directly(&client->peer) &&
               (err == ERR_OK ? gw_tcp_is_needed_for(found.head, found.data)
                              : err == ERR_BAD_INPUT) &&
               (partial == NULL ||
                (client->ahead.len == 0 && gw_hold(edge, &client->ahead, all) == ERR_OK))) {
        /* The service may accept what the proxy does not, so it gets the same bytes. */
        used = partial != NULL ? data.len : 0;
        gw_on_tcp_call(enter_proxy_state(client));
    } else if (err == ERR_OK) {
        used = found.used;
        gw_on_request(enter_proxy_state(client), found.head, found.data);
    } else {
        gw_on_bad_request(enter_proxy_state(client),
                          err == ERR_FULL ? GATEWAY_REASON_OVERLOAD : GATEWAY_REASON_MALFORMED,
                          (enum http1_reason)found.head->reason);
    }
    gw_partial_free(client->edge, partial);
    return used;
}

/* Discards the remaining body of a request that already has its response. Returns the number of
 * bytes consumed. */
static size_t discard_body(struct gw_client *client, struct bytes data)
{
    size_t used = 0;
    struct bytes content;
    if (http1_body_feed(&client->request.body, data, &used, &content) != ERR_OK) {
        client_close(client);
        return data.len;
    }
    if (client->request.body.done) {
        client_set_state(client, GW_HEAD);
    }
    return used;
}

/* Processes as much input as the state allows, and returns the number of bytes consumed. `from` is
 * the connection whose receive callback lends `data`, or NULL. */
static size_t client_feed(struct gw_client *client, struct bytes data, struct conn *from)
{
    size_t used = 0;
    client->feeding = true;
    while (used < data.len && client_accepts_input(client)) {
        struct bytes rest = bytes_from(data, used);
        switch ((enum gw_client_state)client->state) {
        case GW_PREFACE:
            used += read_proxy_protocol(client, rest);
            break;
        case GW_HEAD:
            used += read_head(client, rest);
            break;
        case GW_PROXY:
            used += gw_on_body(client->request.exchange, rest, from);
            break;
        case GW_DRAIN:
            used += discard_body(client, rest);
            break;
        case GW_LINGER:
            client->last_input_at = loop_now(client->edge->loop);
            used = data.len;
            break;
        case GW_HTTP2:
            gw_http2_feed(client->http2, rest);
            used = data.len;
            break;
        case GW_CLOSING:
            used = data.len;
            break;
        }
    }
    client->feeding = false;
    return used;
}

static void feed_buffered_input(struct gw_client *client)
{
    if (client->ahead.len == 0) {
        return;
    }
    size_t used = client_feed(client, buf_bytes(&client->ahead), NULL);
    /* Rejecting a request may have emptied `ahead` in the meantime. */
    buf_consume(&client->ahead, used < client->ahead.len ? used : client->ahead.len);
    if (client->ahead.len == 0) {
        gw_let_go(client->edge, &client->ahead);
    }
}

/* Handles the end of input from the client. Completely received requests still get their
 * responses. */
static void client_on_eof(struct gw_client *client)
{
    client->request.ended = true;
    bool whole = client->state == GW_PROXY
                     ? gw_body_on_client_eof(client->request.exchange)
                     : client->state != GW_PREFACE && client->state != GW_DRAIN;
    if (client->http2 != NULL) {
        gw_http2_on_eof(client->http2);
    }
    if (!whole) {
        client_disconnect(client);
    }
}

/* Buffers bytes that cannot be processed yet. If they do not fit and belong to a request body, that
 * request is rejected. Any other error ends the connection. */
static enum err buffer_input(struct gw_client *client, struct bytes data)
{
    if (client->state == GW_PROXY && !client->request.body.done) {
        (void)gw_buffer_pending_body(client->request.exchange, &client->ahead, data);
        return ERR_OK;
    }
    return gw_hold(client->edge, &client->ahead, data);
}

static void client_on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct gw_client *client = CONTAINER_OF(net, struct gw_client, net);
    if (err != ERR_OK) {
        client_disconnect(client);
        return;
    }
    if (client->peer.by_tls && !client->peer.identified && conn_tls(net) != NULL) {
        client->peer.identified = true;
        client->peer.session = conn_tls(net);
        client->peer.certificate = tls_peer_is_unverified(conn_tls(net))
                                       ? NULL
                                       : gw_identity_from_client_cert(conn_tls(net));
    }
    if (data.len == 0) {
        client_on_eof(client);
    } else {
        size_t used = client->ahead.len == 0 ? client_feed(client, data, net) : 0;
        if (used < data.len && client->state != GW_CLOSING) {
            err = buffer_input(client, bytes_from(data, used));
        } else if (client->request.partial != NULL ||
                   (client->state == GW_PROXY && !client->request.body.done)) {
            conn_recv_awaits_more(net);
        }
    }
    if (err != ERR_OK) {
        client_disconnect(client);
    } else {
        client_update_io(client);
    }
}

/* ---- advancing the connection ---------------------------------------------------------------- */

static bool client_is_finished(const struct gw_client *client)
{
    if (client->http2 != NULL && conn_unsent(&client->net) == 0 &&
        gw_http2_is_finished(client->http2)) {
        return true;
    }
    if (conn_unsent(&client->net) > 0 || client->ahead.len > 0 ||
        (client->state != GW_HEAD && client->state != GW_LINGER)) {
        return false;
    }
    /* If the client has finished sending, a partial request can never be completed, and there is no
     * point in lingering after our FIN. */
    const struct gateway_edge *edge = client->edge;
    return client->request.ended || (edge->stopping && !edge->patient && client_is_idle(client));
}

static void client_update_io(struct gw_client *client)
{
    if (client->state == GW_CLOSING) {
        return;
    }
    if ((client->http2 != NULL && !gw_http2_flush(client->http2)) || client_is_finished(client)) {
        client_disconnect(client);
        return;
    }
    /* Keep receiving while the client waits for its response, to notice if it disconnects. */
    bool full = client->state == GW_PROXY && gw_update_body_backpressure(client->request.exchange);
    bool stop = full || client->ahead.len > 0;
    if (stop != client->request.recv_stopped) {
        client->request.recv_stopped = stop;
        if (stop) {
            conn_recv_stop(&client->net);
        } else {
            conn_recv_start(&client->net, client_on_recv);
        }
    }
    client_arm_timer(client);
}

static void on_client_wake(struct loop_call *call)
{
    struct gw_client *client = CONTAINER_OF(call, struct gw_client, deferred);
    feed_buffered_input(client);
    client_update_io(client);
}

void gw_client_schedule_io(struct gw_client *client)
{
    if (client->state != GW_CLOSING && !client->feeding) {
        loop_defer(client->edge->loop, &client->deferred, on_client_wake);
    }
}

/* Returns NULL if the connection was closed because there are too many. */
static struct gw_client *client_alloc(struct gateway_edge *edge, int fd, bool is_call)
{
    const size_t max = edge->limits.clients_max;
    const size_t count = is_call ? edge->call_count : edge->client_count - edge->call_count;
    struct gw_client *client = count < max + GW_OVER_CLIENTS ? pool_get(&edge->client_pool) : NULL;
    if (client == NULL) {
        (void)close(fd);
        return NULL;
    }
    *client = (struct gw_client){.edge = edge,
                                 .peer = {.busy = count >= max, .conn = &client->net},
                                 .request = {.protocol = &HTTP1,
                                             .edge = edge,
                                             .peer = &client->peer,
                                             .keepalive_timeout = edge->keepalive_timeout}};
    list_init(&client->deferred.link);
    buf_init(&client->ahead, GW_AHEAD_MAX);
    list_push_back(&edge->clients, &client->link);
    edge->client_count++;
    edge->call_count += is_call;
    metric_gauge_set(&edge->metrics.clients, (int64_t)edge->client_count);
    return client;
}

static void client_start(struct gw_client *client, enum gw_client_state state)
{
    client_set_state(client, state);
    conn_recv_start(&client->net, client_on_recv);
    client_arm_timer(client);
}

static struct gw_client *client_new(struct gateway_edge *edge, int fd, bool by_tls, bool is_public)
{
    struct gw_client *client = client_alloc(edge, fd, false);
    if (client == NULL) {
        return NULL;
    }
    client->is_public = is_public;
    client->peer.by_tls = by_tls;
    struct net_addr addr = {0};
    bool known = net_peer_addr(fd, &addr) == ERR_OK;
    bool has_preface = known && net_set_has(&edge->proxies, &addr);
    conn_open(&client->net, edge->loop, fd, by_tls && !has_preface ? new_tls_session(edge) : NULL);
    if (known) {
        set_peer_address_and_trust(client, &addr);
    } else {
        memcpy(client->peer.ip, "unknown", sizeof("unknown"));
        client->peer.hides_client = true;
    }
    client->peer.ends_tls = net_set_has(&edge->tls_proxies, &addr);
    client_start(client, has_preface ? GW_PREFACE : GW_HEAD);
    return client;
}

void gateway_edge_accept_call(struct gateway_edge *edge, const struct handover *handover)
{
    struct net_addr addr;
    CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &addr));
    if (edge->call_count >= edge->limits.clients_max + GW_OVER_CLIENTS ||
        !tcp_charge_next_open(edge->loop, fd_share_of(&addr), handover->fd)) {
        (void)close(handover->fd);
        return;
    }
    struct gw_client *client = client_alloc(edge, handover->fd, true);
    CHECK(client != NULL);
    struct gw_call *call = mem_alloc(sizeof(*call) + handover->service.len + handover->caller.len);
    call->is_direct = !handover->is_by_url;
    call->service = bytes_of(call->names, handover->service.len);
    call->caller = bytes_of(call->names + handover->service.len, handover->caller.len);
    bytes_copy(call->names, handover->service);
    bytes_copy(call->names + handover->service.len, handover->caller);
    client->peer.call = call;
    client->peer.inside = true;
    (void)net_ip_format(&addr, client->peer.ip);
    conn_open(&client->net, edge->loop, handover->fd, NULL);
    client_start(client, GW_HEAD);
}

void gw_client_open(struct gateway_edge *edge, int fd, bool by_tls, bool is_public)
{
    (void)client_new(edge, fd, by_tls, is_public);
}

void gw_client_open_tcp(struct gateway_edge *edge, int fd, uint16_t port)
{
    struct gw_client *client = client_new(edge, fd, false, true);
    if (client == NULL) {
        return;
    }
    client->tcp_port = port;
    if (client->state != GW_PREFACE) {
        gw_on_tcp(enter_proxy_state(client), port);
        client_update_io(client);
    }
}
