/* Implements one request of a check, over HTTP/1.1 (RFC 9112) or HTTP/2 (RFC 9113). */
#include "prober/prober_exchange.h"

#include "http1/http1_write.h"
#include "mem/mem.h"
#include "text/text.h"
#include "tls/tls_legacy.h"

#include <stdio.h>

/* The status decides, so a body that is slow or endless delays the result by this much at most. */
#define BODY_TIMEOUT CLK_S(1)

enum {
    REQUEST_BYTES_MAX = 1024 * 1024,
    PSEUDO_HEADERS = 4
};

static void on_exchange_closed(struct conn *conn)
{
    struct probe_exchange *exchange = CONTAINER_OF(conn, struct probe_exchange, conn);
    nghttp2_session_del(exchange->session);
    buf_done(&exchange->out);
    exchange->on_done(exchange);
}

void probe_exchange_end(struct probe_exchange *exchange, enum err err)
{
    if (exchange->is_ending) {
        return;
    }
    const struct tls *tls = conn_tls(&exchange->conn);
    exchange->is_ending = true;
    exchange->err = err;
    (void)snprintf(exchange->refusal, sizeof(exchange->refusal), "%s",
                   tls != NULL ? tls_reason(tls) : "");
    loop_timer_cancel(exchange->probe->prober->loop, &exchange->timer);
    conn_close(&exchange->conn, on_exchange_closed);
}

static void on_exchange_timeout(struct loop_timer *timer)
{
    probe_exchange_end(CONTAINER_OF(timer, struct probe_exchange, timer), ERR_TIMEOUT);
}

/* RFC 9110 section 8.6: these methods declare the length even of an empty body. */
static bool declares_length(const struct probe_http_request *request)
{
    const enum http1_method method = http1_method_of(request->method);
    return request->body.len > 0 || method == HTTP1_METHOD_PUT || method == HTTP1_METHOD_POST ||
           method == HTTP1_METHOD_PATCH;
}

static enum err write_http1_request(const struct probe_http_request *request, struct buf *to)
{
    struct writer w = writer_of(to);
    http1_write_request_line(&w, request->method, request->target);
    http1_write_header(&w, HTTP1_HEADER_HOST, request->host);
    for (size_t i = 0; i < request->field_count; i++) {
        http1_write_field(&w, request->fields[i].name, request->fields[i].value);
    }
    if (declares_length(request)) {
        http1_write_header_u64(&w, HTTP1_HEADER_CONTENT_LENGTH, request->body.len);
    }
    http1_write_header(&w, HTTP1_HEADER_CONNECTION, BYTES_LITERAL("close"));
    http1_write_end(&w);
    write_raw(&w, request->body);
    return w.err;
}

/* ---- HTTP/2 ---------------------------------------------------------------------------------- */

static int on_response_header(nghttp2_session *session, const nghttp2_frame *frame,
                              nghttp2_rcbuf *name, nghttp2_rcbuf *value, uint8_t flags, void *self)
{
    struct probe_exchange *exchange = self;
    struct probe_response *response = &exchange->response;
    const nghttp2_vec raw[] = {nghttp2_rcbuf_get_buf(name), nghttp2_rcbuf_get_buf(value)};
    const struct bytes key = bytes_of(raw[0].base, raw[0].len);
    const struct bytes text = bytes_of(raw[1].base, raw[1].len);
    uint64_t status = 0;
    (void)session;
    (void)frame;
    (void)flags;
    if (bytes_eq_str(key, ":status") && text_parse_u64(text, &status) == ERR_OK && status < 1000) {
        response->status = (uint16_t)status;
    } else if (exchange->request->on_field != NULL) {
        exchange->request->on_field(exchange, key, text);
    } else if (!response->has_head) { /* not a trailer */
        probe_response_add_header(response, key, text);
    }
    return 0;
}

static int on_response_frame(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    struct probe_exchange *exchange = self;
    (void)session;
    if (frame->hd.type == NGHTTP2_HEADERS && !exchange->response.has_head) {
        probe_response_end_head(&exchange->response);
    } else if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0 &&
               exchange->request->kind == PROBE_REQUEST_PING) {
        exchange->response.is_done = true;
    }
    return 0;
}

static int on_response_data(nghttp2_session *session, uint8_t flags, int32_t stream,
                            const uint8_t *data, size_t len, void *self)
{
    (void)session;
    (void)flags;
    (void)stream;
    probe_response_add_content(&((struct probe_exchange *)self)->response, bytes_of(data, len));
    return 0;
}

static int on_response_end(nghttp2_session *session, int32_t stream, uint32_t code, void *self)
{
    struct probe_exchange *exchange = self;
    (void)session;
    (void)stream;
    exchange->reset_code = code;
    exchange->response.is_done = true;
    return 0;
}

static ssize_t provide_request_body(nghttp2_session *session, int32_t stream, uint8_t *to,
                                    size_t capacity, uint32_t *flags, nghttp2_data_source *source,
                                    void *self)
{
    struct bytes *unsent = &((struct probe_exchange *)self)->unsent;
    const size_t len = min_u64(unsent->len, capacity);
    (void)session;
    (void)stream;
    (void)source;
    memcpy(to, unsent->data, len);
    *unsent = bytes_from(*unsent, len);
    *flags |= unsent->len == 0 ? (uint32_t)NGHTTP2_DATA_FLAG_EOF : 0;
    return (ssize_t)len;
}

/* nghttp2 copies the name and the value, and writes the name in lower case. */
static nghttp2_nv h2_field(struct bytes name, struct bytes value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name.data, (uint8_t *)(uintptr_t)value.data, name.len,
                        value.len, NGHTTP2_NV_FLAG_NONE};
}

static enum err submit_h2_request(struct probe_exchange *exchange)
{
    const struct probe_http_request *request = exchange->request;
    const nghttp2_data_provider body = {.read_callback = provide_request_body};
    exchange->unsent = request->body;
    char length[TEXT_U64_MAX];
    nghttp2_nv *fields =
        mem_alloc_array(PSEUDO_HEADERS + request->field_count + 1, sizeof(*fields));
    size_t count = 0;
    fields[count++] = h2_field(BYTES_LITERAL(":method"), request->method);
    fields[count++] =
        h2_field(BYTES_LITERAL(":scheme"), bytes_of_str(request->tls ? "https" : "http"));
    fields[count++] = h2_field(BYTES_LITERAL(":path"), request->target);
    fields[count++] = h2_field(BYTES_LITERAL(":authority"), request->host);
    for (size_t i = 0; i < request->field_count; i++) {
        fields[count++] = h2_field(request->fields[i].name, request->fields[i].value);
    }
    if (request->kind == PROBE_REQUEST_HTTP && declares_length(request)) {
        fields[count++] =
            h2_field(BYTES_LITERAL("content-length"), text_u64(request->body.len, length));
    }
    const int32_t stream = nghttp2_submit_request(exchange->session, NULL, fields, count,
                                                  request->body.len > 0 ? &body : NULL, NULL);
    mem_free(fields);
    return stream > 0 ? ERR_OK : ERR_FULL;
}

static enum err begin_h2_session(struct probe_exchange *exchange)
{
    const nghttp2_settings_entry no_push = {NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
    nghttp2_session_callbacks *callbacks = NULL;
    if (nghttp2_session_callbacks_new(&callbacks) != 0) {
        return ERR_FULL;
    }
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_response_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_response_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_response_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_response_end);
    const int rc = nghttp2_session_client_new(&exchange->session, callbacks, exchange);
    nghttp2_session_callbacks_del(callbacks);
    if (rc != 0 ||
        nghttp2_submit_settings(exchange->session, NGHTTP2_FLAG_NONE, &no_push, 1) != 0) {
        return ERR_FULL;
    }
    if (exchange->request->kind == PROBE_REQUEST_PING) {
        return nghttp2_submit_ping(exchange->session, NGHTTP2_FLAG_NONE, NULL) == 0 ? ERR_OK
                                                                                    : ERR_FULL;
    }
    return submit_h2_request(exchange);
}

static enum err write_h2_frames(struct probe_exchange *exchange)
{
    const uint8_t *data = NULL;
    ssize_t len = 0;
    while ((len = nghttp2_session_mem_send(exchange->session, &data)) > 0) {
        TRY(buf_append(&exchange->out, bytes_of(data, (size_t)len)));
    }
    exchange->is_session_over = len != 0 || nghttp2_session_want_read(exchange->session) == 0;
    return exchange->is_session_over ? ERR_CLOSED : ERR_OK;
}

/* ---- the connection -------------------------------------------------------------------------- */

static void send_pending_bytes(struct probe_exchange *exchange);

static void on_request_sent(struct tcp_send_req *req, enum err err)
{
    struct probe_exchange *exchange = CONTAINER_OF(req, struct probe_exchange, send);
    /* After an error nothing more is sent, but the response may still arrive. */
    if (err == ERR_OK) {
        exchange->is_sending = false;
        buf_clear(&exchange->out);
        send_pending_bytes(exchange);
    }
}

static void send_pending_bytes(struct probe_exchange *exchange)
{
    if (exchange->is_sending || exchange->is_ending) {
        return;
    }
    const enum err err = exchange->session != NULL ? write_h2_frames(exchange) : ERR_OK;
    if (err != ERR_OK) {
        probe_exchange_end(exchange, err);
    } else if (exchange->out.len > 0) {
        exchange->iov = (struct iovec){exchange->out.data, exchange->out.len};
        exchange->is_sending = true;
        conn_send(&exchange->conn, &exchange->send, &exchange->iov, 1, on_request_sent);
    }
}

/* Feeds received bytes to the protocol's reader, and ends the exchange when the response is
 * complete.
 *
 * nghttp2's callbacks only record what they see. Ending the exchange here, after nghttp2 has
 * returned, gives HTTP/1.1 and HTTP/2 the same path. The HTTP status decides an HTTP check, so its
 * body gets only BODY_TIMEOUT. gRPC puts its result last, and keeps the whole deadline. */
static void on_response_bytes(struct conn *conn, enum err err, struct bytes data)
{
    struct probe_exchange *exchange = CONTAINER_OF(conn, struct probe_exchange, conn);
    struct loop *loop = exchange->probe->prober->loop;
    const bool had_head = exchange->response.has_head;
    if (err != ERR_OK || data.len == 0) {
        probe_exchange_end(exchange, err != ERR_OK ? err : ERR_CLOSED);
        return;
    }
    if (exchange->session == NULL) {
        err = probe_response_feed(&exchange->response, data);
    } else if (nghttp2_session_mem_recv(exchange->session, data.data, data.len) < 0) {
        err = ERR_BAD_INPUT;
    }
    if (err != ERR_OK || exchange->response.is_done) {
        probe_exchange_end(exchange, err != ERR_OK ? err : ERR_CLOSED);
        return;
    }
    if (!had_head && exchange->response.has_head && exchange->request->kind == PROBE_REQUEST_HTTP &&
        loop_now(loop) + BODY_TIMEOUT < exchange->request->deadline) {
        loop_timer_after(loop, &exchange->timer, BODY_TIMEOUT, on_exchange_timeout);
    }
    conn_recv_awaits_more(conn);
    send_pending_bytes(exchange);
}

static void on_exchange_connect(struct conn *conn, enum err err)
{
    struct probe_exchange *exchange = CONTAINER_OF(conn, struct probe_exchange, conn);
    if (exchange->is_ending) {
        return;
    }
    exchange->connected = err == ERR_OK;
    if (err == ERR_OK &&
        (exchange->request->kind != PROBE_REQUEST_HTTP ||
         (conn_tls(conn) != NULL && bytes_eq_str(tls_alpn_protocol(conn_tls(conn)), "h2")))) {
        err = begin_h2_session(exchange);
    } else if (err == ERR_OK && write_http1_request(exchange->request, &exchange->out) != ERR_OK) {
        err = ERR_UNSUPPORTED;
    }
    if (err != ERR_OK) {
        probe_exchange_end(exchange, err);
        return;
    }
    conn_recv_start(conn, on_response_bytes);
    send_pending_bytes(exchange);
}

bool probe_exchange_start(struct probe_exchange *exchange, struct probe *probe,
                          const struct probe_http_request *request,
                          void (*on_done)(struct probe_exchange *exchange))
{
    struct prober *prober = probe->prober;
    struct tls *tls = NULL;
    if (request->tls) {
        if (tls_dial(prober->trust, request->tls_name, probe->def.tls_any, &tls) != ERR_OK) {
            return false;
        }
        tls_allow_legacy_server(tls);
        tls_offer(tls, request->kind == PROBE_REQUEST_HTTP ? BYTES_LITERAL("\x08http/1.1\x02h2")
                                                           : BYTES_LITERAL("\x02h2"));
    }
    *exchange = (struct probe_exchange){.probe = probe, .request = request, .on_done = on_done};
    probe_response_init(&exchange->response, request->response_max,
                        bytes_eq_str(request->method, "HEAD"));
    buf_init(&exchange->out, REQUEST_BYTES_MAX);
    loop_timer_set(prober->loop, &exchange->timer, request->deadline, on_exchange_timeout);
    conn_connect(&exchange->conn, prober->loop, &request->addr, tls, request->connect_timeout,
                 on_exchange_connect);
    return true;
}
