/* Implements HTTP/2 connections to instances, using nghttp2 (ADR 0023).
 *
 * A connection serves requests after the instance's SETTINGS frame has arrived, so a server that
 * does not speak HTTP/2 never gets a request. An endpoint gets a further connection when the others
 * are at their stream limit. A retired connection takes no new streams and closes after its last.
 *
 * The callbacks of nghttp2 only buffer. Exchanges are called after nghttp2 has returned, so they
 * may release streams and start others freely.
 *
 * Source: RFC 9113. */
#include "upstream/http2_multiplex.h"

#include "check/check.h"
#include "net/fd_share.h"
#include "proxy_io/hold.h"
#include "proxy_state/events.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"
#include "upstream/http2_multiplex_priv.h"
#include "upstream/machine_loss.h"

#define SETTINGS_TIMEOUT CLK_S(10)
/* A connection is retired if a request is given up after this long without a byte from the
 * instance. Otherwise a connection whose peer has vanished would get all further requests too. */
#define SILENCE_MAX CLK_S(1)
#define SWEEP_EVERY CLK_S(1)

enum {
    STREAMS_MAX = 256,          /* per connection, unless the instance allows fewer */
    STREAM_ID_MAX = 1 << 30,    /* a connection is retired well before it runs out of IDs */
    WINDOW = 16 * 1024 * 1024,  /* flow-control window of the connection; each stream has 64 KiB */
    RESPONSE_MAX = 1024 * 1024, /* a full window in 1-byte chunks, and a head */
    REQUEST_MAX = 32 * 1024 * 1024, /* a body that the exchange has buffered arrives at once */
    BUFFER_KEPT_MAX = 2048          /* larger buffers are not kept for the next request */
};

#define NOT_HTTP2 "the instance does not speak HTTP/2; check the service's \"protocol\" and \"tls\""

static struct gw_upstream_http2_stream *stream_of_link(struct list *link)
{
    return CONTAINER_OF(link, struct gw_upstream_http2_stream, upstream.link);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void free_spare_streams(struct gw_upstream_http2_connection *mux)
{
    for (struct list *link; (link = list_pop_front(&mux->spare)) != NULL;) {
        struct gw_upstream_http2_stream *stream = stream_of_link(link);
        gw_let_go(mux->edge, &stream->request);
        gw_let_go(mux->edge, &stream->response);
        mem_free(stream);
    }
}

static void on_connection_closed(struct conn *net)
{
    struct gw_upstream_http2_connection *mux =
        CONTAINER_OF(net, struct gw_upstream_http2_connection, net);
    struct gateway_edge *edge = mux->edge;
    CHECK(mux->stream_count == 0);
    free_spare_streams(mux);
    nghttp2_session_del(mux->session);
    list_remove(&mux->link);
    gw_endpoint_unref(mux->endpoint);
    mem_free(mux);
    edge->upstream_count--;
    gw_upstream_count(edge);
    gw_edge_check_end(edge);
}

static void stop_new_streams(struct gw_upstream_http2_connection *mux)
{
    if (list_linked(&mux->in_endpoint)) {
        list_remove(&mux->in_endpoint);
    }
}

static void close_connection(struct gw_upstream_http2_connection *mux)
{
    if (!mux->is_closing) {
        mux->is_closing = true;
        stop_new_streams(mux);
        loop_call_cancel(&mux->deferred);
        loop_timer_cancel(mux->edge->loop, &mux->timer);
        /* After a normal close, the kernel could still deliver a request that has failed. */
        (mux->is_lost ? conn_abort : conn_close)(&mux->net, on_connection_closed);
    }
}

/* Closes the connection and ends its streams. Before the connection is ready, their exchanges get
 * `detail` as the cause, or else `err`. */
static void fail_connection(struct gw_upstream_http2_connection *mux, enum err err,
                            const char *detail)
{
    const struct tls *tls = conn_tls(&mux->net);
    detail = tls != NULL && tls_reason(tls)[0] != '\0' ? tls_reason(tls) : detail;
    close_connection(mux);
    while (!list_empty(&mux->streams)) {
        struct gw_upstream_http2_stream *stream = stream_of_link(mux->streams.next);
        if (mux->is_lost && stream->is_sent && !stream->is_ended) {
            stream->is_closed = true;
            gw_fail_on_lost_machine(stream->upstream.exchange);
        } else if (mux->is_ready) {
            stream->is_closed = true;
            gw_multiplex_stream_deliver(stream);
        } else if (detail != NULL) {
            gw_on_broken(stream->upstream.exchange, GATEWAY_REASON_CONNECT_FAILED, detail);
        } else {
            gw_on_connected(stream->upstream.exchange, err);
        }
    }
}

void gw_multiplex_close_idle(struct gw_endpoint *endpoint)
{
    LIST_FOREACH_ENTRY_SAFE (struct gw_upstream_http2_connection, mux, &endpoint->multiplexes,
                             in_endpoint) {
        if (mux->stream_count == 0) {
            close_connection(mux);
        }
    }
}

void gw_multiplex_close_all_idle(struct gateway_edge *edge)
{
    LIST_FOREACH_ENTRY (struct gw_upstream_http2_connection, mux, &edge->multiplexes, link) {
        if (mux->stream_count == 0) {
            close_connection(mux);
        }
    }
}

static bool has_waiting_request(struct gw_upstream_http2_connection *mux)
{
    LIST_FOREACH_ENTRY (struct gw_upstream, upstream, &mux->streams, link) {
        if (gw_awaits_instance(upstream->exchange)) {
            return true;
        }
    }
    return false;
}

static void on_connection_timer(struct loop_timer *timer)
{
    struct gw_upstream_http2_connection *mux =
        CONTAINER_OF(timer, struct gw_upstream_http2_connection, timer);
    struct loop *loop = mux->edge->loop;
    if (!mux->is_ready) {
        fail_connection(mux, ERR_TIMEOUT, NULL);
    } else if (mux->stream_count == 0 && loop_now(loop) - mux->idle_since >= mux->idle_timeout) {
        close_connection(mux);
    } else if (has_waiting_request(mux) &&
               gw_machine_is_lost(mux->endpoint, &mux->net, &mux->probed_since)) {
        mux->is_lost = true;
        fail_connection(mux, ERR_TIMEOUT, NULL);
    } else {
        if (mux->probed_since != 0) {
            stop_new_streams(mux);
        }
        free_spare_streams(mux);
        loop_timer_after(loop, timer, SWEEP_EVERY, on_connection_timer);
    }
}

/* ---- sending and receiving ------------------------------------------------------------------- */

static void on_sent(struct tcp_send_req *req, enum err err)
{
    struct gw_out *out = CONTAINER_OF(req, struct gw_out, req);
    struct gw_upstream_http2_connection *mux = out->owner;
    gw_out_sent(out);
    /* After a failed send, the receive side reports the end of the connection. */
    if (err == ERR_OK && nghttp2_session_want_write(mux->session) != 0) {
        gw_multiplex_schedule_io(mux);
    }
}

static bool send_frames(struct gw_upstream_http2_connection *mux)
{
    struct gw_flow flow = {.edge = mux->edge, .to = &mux->net, .owner = mux, .on_sent = on_sent};
    const size_t unsent = conn_unsent(&mux->net);
    const uint8_t *data = NULL;
    ssize_t len = 0;
    while (unsent + flow.bytes <= GW_UNSENT_HIGH &&
           (len = nghttp2_session_mem_send(mux->session, &data)) > 0) {
        gw_flow_put(&flow, bytes_of(data, (size_t)len));
    }
    gw_flow_end(&flow);
    return len >= 0 && !flow.failed;
}

static void deliver_pending_streams(struct gw_upstream_http2_connection *mux)
{
    for (struct list *link; (link = list_pop_front(&mux->due)) != NULL;) {
        gw_multiplex_stream_deliver(CONTAINER_OF(link, struct gw_upstream_http2_stream, due));
    }
}

static void flush_frames_and_deliver_streams(struct loop_call *call)
{
    struct gw_upstream_http2_connection *mux =
        CONTAINER_OF(call, struct gw_upstream_http2_connection, deferred);
    if (!send_frames(mux) || nghttp2_session_want_read(mux->session) == 0) {
        fail_connection(mux, ERR_CLOSED, NOT_HTTP2);
    } else {
        deliver_pending_streams(mux);
    }
}

void gw_multiplex_schedule_io(struct gw_upstream_http2_connection *mux)
{
    if (!mux->is_closing) {
        loop_defer(mux->edge->loop, &mux->deferred, flush_frames_and_deliver_streams);
    }
}

/* Starts the requests that have waited for the connection. Requests beyond the instance's stream
 * limit go to another connection. */
static void start_waiting_streams(struct gw_upstream_http2_connection *mux)
{
    uint32_t started = 0;
    mux->is_ready = true;
    loop_timer_after(mux->edge->loop, &mux->timer, SWEEP_EVERY, on_connection_timer);
    LIST_FOREACH_SAFE (link, after, &mux->streams) {
        struct gw_upstream_http2_stream *stream = stream_of_link(link);
        if (stream->upstream.exchange->phase != GW_CONNECTING) {
            break; /* a failed request has come back at the end of the list */
        }
        if (started++ < mux->streams_max) {
            gw_on_connected(stream->upstream.exchange, ERR_OK);
        } else {
            gw_on_unprocessed(stream->upstream.exchange);
        }
    }
}

static void on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct gw_upstream_http2_connection *mux =
        CONTAINER_OF(net, struct gw_upstream_http2_connection, net);
    mux->last_input_at = loop_now(mux->edge->loop);
    if (err != ERR_OK || data.len == 0) {
        fail_connection(mux, ERR_CLOSED,
                        "the instance closed the connection during the HTTP/2 handshake");
        return;
    }
    if (nghttp2_session_mem_recv(mux->session, data.data, data.len) < 0) {
        fail_connection(mux, ERR_CLOSED, NOT_HTTP2);
        return;
    }
    if (mux->has_settings && !mux->is_ready) {
        start_waiting_streams(mux);
    }
    deliver_pending_streams(mux);
    if (mux->stream_count == 0 && !list_linked(&mux->in_endpoint)) {
        close_connection(mux);
    }
    gw_multiplex_schedule_io(mux);
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    struct gw_upstream_http2_connection *mux = self;
    if (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) {
        gw_multiplex_on_frame(mux, frame);
    } else if (frame->hd.type == NGHTTP2_SETTINGS) {
        const uint32_t limit =
            nghttp2_session_get_remote_settings(session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
        mux->has_settings = true;
        mux->streams_max = (uint32_t)max_u64(1, min_u64(limit, STREAMS_MAX));
        mux->endpoint->streams_max = mux->streams_max;
    } else if (frame->hd.type == NGHTTP2_GOAWAY) {
        stop_new_streams(mux); /* nghttp2 closes the streams that the instance will not process */
    }
    return 0;
}

/* ---- opening --------------------------------------------------------------------------------- */

static void on_connect(struct conn *net, enum err err)
{
    struct gw_upstream_http2_connection *mux =
        CONTAINER_OF(net, struct gw_upstream_http2_connection, net);
    if (mux->is_closing) {
        return;
    }
    if (err != ERR_OK) {
        fail_connection(mux, err, NULL);
        return;
    }
    loop_timer_after(mux->edge->loop, &mux->timer, SETTINGS_TIMEOUT, on_connection_timer);
    gw_upstream_detect_dead_peer(net, mux->endpoint);
    conn_recv_start(net, on_recv);
    gw_multiplex_schedule_io(mux);
}

static void open_session(struct gw_upstream_http2_connection *mux)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HTTP1_FIELD_BLOCK_MAX},
        {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
    };
    nghttp2_session_callbacks *callbacks = NULL;
    check_allocated(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    gw_multiplex_set_callbacks(callbacks);
    mux->session = gw_h2_session_new(mux->edge, false, callbacks, mux);
    check_allocated(
        nghttp2_submit_settings(mux->session, NGHTTP2_FLAG_NONE, settings, COUNT_OF(settings)) ==
            0 &&
        nghttp2_session_set_local_window_size(mux->session, NGHTTP2_FLAG_NONE, 0, WINDOW) == 0);
}

static struct gw_upstream_http2_connection *open_connection(struct gw_endpoint *endpoint,
                                                            const struct net_addr *addr,
                                                            const struct policy *policy)
{
    struct gateway_edge *edge = endpoint->edge;
    struct gw_upstream_http2_connection *mux = mem_alloc(sizeof(*mux));
    mux->edge = edge;
    mux->endpoint = endpoint;
    mux->addr = *addr;
    mux->tls_digest = gw_upstream_tls_digest(endpoint, policy);
    mux->streams_max = endpoint->streams_max != 0 ? endpoint->streams_max : STREAMS_MAX;
    mux->idle_timeout = policy->upstream_keepalive_timeout != 0
                            ? policy->upstream_keepalive_timeout
                            : edge->limits.upstream_idle_timeout;
    list_init(&mux->streams);
    list_init(&mux->due);
    list_init(&mux->spare);
    list_init(&mux->deferred.link);
    list_push_back(&edge->multiplexes, &mux->link);
    list_push_back(&endpoint->multiplexes, &mux->in_endpoint);
    endpoint->refs++;
    edge->upstream_count++;
    metric_add(&edge->metrics.connects, 1);
    gw_upstream_count(edge);
    open_session(mux);
    struct tls *tls = mux->tls_digest == 0
                          ? NULL
                          : gw_upstream_session(endpoint, &policy->tls, BYTES_LITERAL("\x02h2"));
    tcp_charge_next_connect(edge->loop, fd_share_upstream());
    conn_connect(&mux->net, edge->loop, addr, tls, policy->connect_timeout, on_connect);
    return mux;
}

/* ---- streams --------------------------------------------------------------------------------- */

static struct gw_upstream *add_stream(struct gw_upstream_http2_connection *mux,
                                      struct gw_exchange *exchange)
{
    struct gw_upstream_http2_stream *stream = NULL;
    if (list_empty(&mux->spare) || stream_of_link(mux->spare.next) == mux->delivering) {
        stream = mem_alloc(sizeof(*stream));
    } else {
        stream = stream_of_link(list_pop_front(&mux->spare));
    }
    const struct buf request = {stream->request.data, 0, stream->request.cap, REQUEST_MAX};
    const struct buf response = {stream->response.data, 0, stream->response.cap, RESPONSE_MAX};
    *stream = (struct gw_upstream_http2_stream){
        .upstream = {.edge = mux->edge, .exchange = exchange, .is_stream = true},
        .connection = mux,
        .since = loop_now(mux->edge->loop),
        .request = request,
        .response = response};
    list_init(&stream->due);
    list_push_back(&mux->streams, &stream->upstream.link);
    mux->stream_count++;
    exchange->upstream = &stream->upstream;
    return &stream->upstream;
}

/* Finds a connection with room: an established one, or one that is being opened to `opening_to`. */
static struct gw_upstream_http2_connection *
find_connection_with_capacity(struct gw_endpoint *endpoint, const struct gw_exchange *exchange,
                              const struct net_addr *opening_to)
{
    const uint64_t tls_digest = gw_upstream_tls_digest(endpoint, &exchange->traffic->policy);
    LIST_FOREACH_ENTRY (struct gw_upstream_http2_connection, mux, &endpoint->multiplexes,
                        in_endpoint) {
        if (mux->stream_count < mux->streams_max && mux->tls_digest == tls_digest &&
            (opening_to == NULL ? mux->is_ready
                                : !mux->is_ready && net_addr_eq(&mux->addr, opening_to))) {
            return mux;
        }
    }
    return NULL;
}

struct gw_upstream *gw_multiplex_take(struct gw_endpoint *endpoint, struct gw_exchange *exchange)
{
    struct gw_upstream_http2_connection *mux =
        find_connection_with_capacity(endpoint, exchange, NULL);
    if (mux == NULL) {
        return NULL;
    }
    metric_add(&mux->edge->metrics.reuses, 1);
    return add_stream(mux, exchange);
}

void gw_multiplex_connect(struct gw_endpoint *endpoint, struct gw_exchange *exchange)
{
    const struct net_addr *addr = exchange->elsewhere != 0 ? &endpoint->other : &endpoint->addr;
    struct gw_upstream_http2_connection *mux =
        find_connection_with_capacity(endpoint, exchange, addr);
    if (mux == NULL) {
        mux = open_connection(endpoint, addr, &exchange->traffic->policy);
    }
    (void)add_stream(mux, exchange);
}

static void cancel_stream(struct gw_upstream_http2_stream *stream)
{
    struct gw_upstream_http2_connection *mux = stream->connection;
    (void)nghttp2_session_set_stream_user_data(mux->session, stream->id, NULL);
    (void)nghttp2_submit_rst_stream(mux->session, NGHTTP2_FLAG_NONE, stream->id, NGHTTP2_CANCEL);
    gw_multiplex_schedule_io(mux);
    if (mux->last_input_at < stream->since &&
        loop_now(mux->edge->loop) - stream->since >= SILENCE_MAX) {
        stop_new_streams(mux);
    }
}

static void recycle_stream(struct gw_upstream_http2_stream *stream)
{
    struct gw_upstream_http2_connection *mux = stream->connection;
    if (list_linked(&stream->due)) {
        list_remove(&stream->due);
    }
    if (mux->receiving == stream) {
        mux->receiving = NULL;
    }
    list_remove(&stream->upstream.link);
    list_push_back(&mux->spare, &stream->upstream.link);
    if (stream->request.cap > BUFFER_KEPT_MAX) {
        gw_let_go(mux->edge, &stream->request);
    }
    if (stream != mux->delivering && stream->response.cap > BUFFER_KEPT_MAX) {
        gw_let_go(mux->edge, &stream->response);
    }
}

void gw_multiplex_release(struct gw_upstream *upstream)
{
    struct gw_upstream_http2_stream *stream = gw_multiplex_stream_of(upstream);
    struct gw_upstream_http2_connection *mux = stream->connection;
    const struct gateway_edge *edge = mux->edge;
    upstream->exchange = NULL;
    if (stream->id != 0 && !stream->is_closed) {
        cancel_stream(stream);
    }
    if (stream->id > STREAM_ID_MAX) {
        stop_new_streams(mux);
    }
    recycle_stream(stream);
    if (--mux->stream_count > 0) {
        return;
    }
    mux->idle_since = loop_now(edge->loop);
    if (!list_linked(&mux->in_endpoint) || mux->endpoint->gone ||
        (edge->stopping && !edge->patient)) {
        close_connection(mux);
    }
}
