/* Presents one HTTP/2 stream to the proxy as a request, between http2.c and proxy_state/events.h.
 *
 * Exchanges use HTTP/1 on both sides. The request head is therefore rewritten as HTTP/1 and goes
 * through the same strict parser, and the request body gets HTTP/1 framing. The response is
 * converted back to HTTP/2 when it is sent. Trailers pass in both directions, as those of a chunked
 * body.
 *
 * Source: RFC 9113 section 8. */
#include "check/check.h"
#include "downstream/client.h"
#include "downstream/http2_priv.h"
#include "grpc/grpc_call.h"
#include "http1/http1_write.h"
#include "proxy_io/head.h"
#include "proxy_io/hold.h"
#include "proxy_state/events.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"

enum {
    LINES_EXTRA = 128 /* enough for the method and the fixed text of a request head */
};

/* ---- timeouts -------------------------------------------------------------------------------- */

static void update_backpressure_and_timer(struct gw_http2_stream *stream);

static clk_ns stream_deadline(const struct gw_http2_stream *stream)
{
    const struct gateway_edge *edge = stream->http2->edge;
    if (stream->timed_out) {
        return CLK_NEVER; /* already timed out; the connection decides how the stream ends */
    }
    if (stream->request.exchange == NULL && gw_peer_calls_directly(stream->request.peer)) {
        return CLK_NEVER;
    }
    clk_ns timeout = stream->request.grpc ? edge->limits.tunnel_timeout : edge->limits.body_timeout;
    return stream->head != NULL               ? stream->request.since + edge->header_timeout
           : stream->request.exchange != NULL ? gw_exchange_deadline(stream->request.exchange)
                                              : stream->progress_at + timeout;
}

/* Returns whether the response has made progress since the last call. Progress of the whole
 * connection counts too, because data that the stream has handed to the connection may stay queued
 * for a long time. */
static bool has_response_progressed(struct gw_http2_stream *stream)
{
    bool taken = gw_client_has_read_since(stream->http2->client, stream->progress_checked_at) ||
                 stream->taken != stream->taken_seen;
    stream->taken_seen = stream->taken;
    stream->progress_checked_at = loop_now(stream->http2->edge->loop);
    return taken;
}

static void on_stream_timeout(struct gw_http2_stream *stream)
{
    if (stream->request.exchange != NULL) {
        gw_on_time(stream->request.exchange);
    } else if (stream->head != NULL) { /* an unfinished header block blocks the whole connection */
        stream->timed_out = true;
        (void)nghttp2_session_terminate_session(stream->http2->session, NGHTTP2_ENHANCE_YOUR_CALM);
    } else if (has_response_progressed(stream)) {
        stream->progress_at = stream->progress_checked_at;
    } else { /* the response is complete, but the client does not read it */
        stream->timed_out = true;
        stream->needs_reset = true;
    }
}

static void on_stream_timer(struct loop_timer *timer)
{
    struct gw_http2_stream *stream = CONTAINER_OF(timer, struct gw_http2_stream, timer);
    if (loop_now(stream->http2->edge->loop) >= stream_deadline(stream)) {
        on_stream_timeout(stream);
    }
    update_backpressure_and_timer(stream);
    gw_client_schedule_io(stream->http2->client);
}

/* Updates the stream's back-pressure state and timer. As in client.c, the timer is moved only when
 * the deadline becomes earlier. */
static void update_backpressure_and_timer(struct gw_http2_stream *stream)
{
    if (stream->request.exchange != NULL) {
        stream->request.recv_stopped = gw_update_body_backpressure(stream->request.exchange);
    }
    clk_ns deadline = stream_deadline(stream);
    if (deadline != CLK_NEVER &&
        (!loop_timer_is_set(&stream->timer) || deadline < stream->timer_at)) {
        stream->timer_at = deadline;
        loop_timer_set(stream->http2->edge->loop, &stream->timer, deadline, on_stream_timer);
    }
}

/* ---- the response ---------------------------------------------------------------------------- */

static struct gw_http2_stream *stream_of_request(struct gw_downstream *request)
{
    return CONTAINER_OF(request, struct gw_http2_stream, request);
}

/* Copies a small buffer into the last queued buffer, if it fits. Otherwise a stream of small
 * messages that the client does not read would take one buffer for each message. */
static bool merge_send_buffer(struct gw_out *last, struct gw_out *out)
{
    if (last == NULL || out->pieces.count != 1 || out->pieces.total > last->cap - last->len ||
        last->pieces.count == GW_IOV_MAX) {
        return false;
    }
    memcpy(last->data + last->len, out->iov[0].iov_base, out->pieces.total);
    http1_pieces_add(&last->pieces, bytes_of(last->data + last->len, out->pieces.total));
    last->len += out->pieces.total;
    gw_out_sent(out);
    return true;
}

static void queue_send_buffer(void *owner, struct gw_out *out)
{
    struct gw_http2_stream *stream = owner;
    CHECK(out->next == NULL && out != stream->last);
    stream->unsent += out->pieces.total;
    gw_client_schedule_io(stream->http2->client);
    if (merge_send_buffer(stream->last, out)) {
        return;
    }
    if (stream->last != NULL) {
        stream->last->next = out;
    } else {
        stream->first = out;
    }
    stream->last = out;
}

static void drop_first_buffer(struct gw_http2_stream *stream)
{
    struct gw_out *out = stream->first;
    stream->first = out->next;
    out->next = NULL;
    stream->last = stream->first != NULL ? stream->last : NULL;
    stream->piece = 0;
    stream->offset = 0;
    gw_out_sent(out);
}

/* Returns the unsent part of the next piece of the response, or an empty slice if nothing is
 * queued. */
static struct bytes peek_response_bytes(const struct gw_http2_stream *stream)
{
    if (stream->first == NULL) {
        return (struct bytes){NULL, 0};
    }
    const struct iovec *piece = &stream->first->iov[stream->piece];
    return bytes_from(bytes_of(piece->iov_base, piece->iov_len), stream->offset);
}

static void consume_response_bytes(struct gw_http2_stream *stream, size_t len)
{
    stream->offset += len;
    stream->unsent -= len;
    stream->taken += len;
    if (stream->offset == stream->first->iov[stream->piece].iov_len) {
        stream->offset = 0;
        stream->piece++;
    }
    if (stream->piece == stream->first->pieces.count) {
        drop_first_buffer(stream);
    }
}

/* Reads the queued trailer section, and ends the body if the section is complete. */
static bool send_trailers(struct gw_http2_stream *stream, uint32_t *flags)
{
    bool good = true;
    while (good && stream->first != NULL && (*flags & NGHTTP2_DATA_FLAG_EOF) == 0) {
        const struct bytes piece = peek_response_bytes(stream);
        struct bytes section = piece;
        if (stream->trailers.len > 0 || !gw_h2_trailers_complete(piece)) {
            good = gw_hold(stream->http2->edge, &stream->trailers, piece) == ERR_OK;
            section = buf_bytes(&stream->trailers);
        }
        if (good && gw_h2_trailers_complete(section)) {
            good = gw_h2_end_body(stream->http2->session, stream->id, section, flags);
        }
        consume_response_bytes(stream, piece.len);
    }
    return good;
}

static ssize_t read_response_body(nghttp2_session *session, int32_t id, uint8_t *dest,
                                  size_t capacity, uint32_t *flags, nghttp2_data_source *source,
                                  void *self)
{
    (void)session;
    (void)id;
    (void)self;
    struct gw_http2_stream *stream = source->ptr;
    size_t len = 0;
    struct bytes piece = peek_response_bytes(stream);
    while (len < capacity && piece.len > 0 && !stream->response_body.done &&
           !stream->response_body.at_trailers) {
        size_t used = 0;
        struct bytes content;
        piece.len = piece.len < capacity - len ? piece.len : capacity - len;
        if (http1_body_feed(&stream->response_body, piece, &used, &content) != ERR_OK) {
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
        }
        if (content.len > 0) {
            memcpy(dest + len, content.data, content.len);
            len += content.len;
        }
        consume_response_bytes(stream, used);
        piece = peek_response_bytes(stream);
    }
    if (stream->response_body.at_trailers && !send_trailers(stream, flags)) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (stream->response_body.done || (*flags & NGHTTP2_DATA_FLAG_EOF) != 0) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    } else if (len == 0 && stream->complete) {
        /* the response is truncated, so reset the stream */
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    } else if (len == 0) {
        stream->waiting = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    return (ssize_t)len;
}

/* Submits an HTTP/1 response head that the exchange has written as HTTP/2 headers. Returns false if
 * submitting fails. */
static bool submit_response_head(struct gw_http2_stream *stream, struct bytes data)
{
    nghttp2_session *session = stream->http2->session;
    const size_t line_len = bytes_find(data, '\n') + 1;
    struct gw_h2_fields fields;
    if (line_len > data.len || !gw_h2_read_fields(bytes_from(data, line_len), 1, &fields)) {
        return false;
    }
    const struct bytes status = bytes_of(data.data + strlen("HTTP/1.1 "), 3);
    fields.pairs[0] = gw_h2_header_pair(BYTES_LITERAL(":status"), status);
    int rc = 0;
    if (status.data[0] == '1') {
        rc = nghttp2_submit_headers(session, NGHTTP2_FLAG_NONE, stream->id, NULL, fields.pairs,
                                    fields.count, NULL);
    } else {
        const nghttp2_data_provider body = {.source.ptr = stream,
                                            .read_callback = read_response_body};
        const bool is_bodiless = stream->head_only || memcmp(status.data, "204", 3) == 0 ||
                                 memcmp(status.data, "304", 3) == 0;
        http1_body_init_framing(&stream->response_body,
                                is_bodiless ? HTTP1_FRAMING_NONE : fields.framing,
                                fields.content_length, &HTTP1_LIMITS_DEFAULT);
        if (fields.framing == HTTP1_FRAMING_CHUNKED) {
            http1_body_keep_trailers(&stream->response_body);
        }
        stream->head_submitted = true;
        rc = nghttp2_submit_response(session, stream->id, fields.pairs, fields.count,
                                     stream->response_body.done ? NULL : &body);
    }
    gw_h2_fields_done(&fields);
    consume_response_bytes(stream, line_len + fields.len);
    return rc == 0;
}

static void submit_or_resume_response(struct gw_http2_stream *stream)
{
    bool good = !stream->needs_reset;
    while (good && !stream->head_submitted && stream->first != NULL) {
        /* heads are written in one piece */
        good = submit_response_head(stream, peek_response_bytes(stream));
    }
    if (!good && !stream->reset) {
        stream->reset = true;
        (void)nghttp2_submit_rst_stream(stream->http2->session, NGHTTP2_FLAG_NONE, stream->id,
                                        NGHTTP2_INTERNAL_ERROR);
    } else if (good && stream->waiting && (stream->first != NULL || stream->complete)) {
        stream->waiting = false;
        (void)nghttp2_session_resume_data(stream->http2->session, stream->id);
    }
}

/* ---- struct gw_client_protocol_ops for HTTP/2 ------------------------------------------------ */

static struct gw_flow request_response_writer(struct gw_downstream *request)
{
    struct gw_http2_stream *stream = stream_of_request(request);
    /* A stream queues at most one small buffer, because no limit of their own bounds them. */
    return (struct gw_flow){.edge = request->edge,
                            .owner = stream,
                            .take = queue_send_buffer,
                            .starts_small = stream->first == NULL};
}

static void request_on_response_done(struct gw_downstream *request, bool keep_alive)
{
    struct gw_http2_stream *stream = stream_of_request(request);
    (void)keep_alive; /* the connection stays open for its other streams */
    stream->complete = true;
    stream->progress_at = loop_now(request->edge->loop);
    if (request->edge->stopping) {
        gw_http2_send_goaway(stream->http2);
    }
    gw_client_schedule_io(stream->http2->client);
}

static void request_abort(struct gw_downstream *request)
{
    struct gw_http2_stream *stream = stream_of_request(request);
    stream->complete = true;
    stream->needs_reset = true;
    gw_client_schedule_io(stream->http2->client);
}

static void request_schedule_client_io(struct gw_downstream *request)
{
    gw_client_schedule_io(stream_of_request(request)->http2->client);
}

static void request_half_close(struct gw_downstream *request)
{
    (void)request; /* only tunnels are half-closed, and HTTP/2 tunnels are not supported */
}

static size_t request_unsent_bytes(const struct gw_downstream *request)
{
    return CONTAINER_OF_CONST(request, struct gw_http2_stream, request)->unsent;
}

static bool request_client_made_read_progress(struct gw_downstream *request)
{
    return has_response_progressed(stream_of_request(request));
}

static bool request_has_buffered_body(const struct gw_downstream *request)
{
    return CONTAINER_OF_CONST(request, struct gw_http2_stream, request)->ahead.len > 0;
}

static const struct gw_client_protocol_ops HTTP2 = {.flow = request_response_writer,
                                                    .answered = request_on_response_done,
                                                    .abort = request_abort,
                                                    .wake = request_schedule_client_io,
                                                    .finish = request_half_close,
                                                    .unsent = request_unsent_bytes,
                                                    .is_taken = request_client_made_read_progress,
                                                    .has_more = request_has_buffered_body};

/* --- the request's body ----------------------------------------------------------------------- */

/* Passes the buffered request body to the exchange, as much as it accepts. Reopens the stream's
 * flow-control window once the buffer is empty. */
static void feed_buffered_body(struct gw_http2_stream *stream)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct buf *ahead = &stream->ahead;
    if (ahead->cap == 0 && stream->window_credit == 0) {
        return;
    }
    while (ahead->len > 0 && stream->request.exchange != NULL &&
           gw_wants_body(stream->request.exchange)) {
        size_t used = gw_on_body(stream->request.exchange, buf_bytes(ahead), NULL);
        buf_consume(ahead, used < ahead->len ? used : ahead->len);
    }
    if (ahead->len > 0 && stream->request.exchange != NULL) {
        return;
    }
    gw_let_go(edge, ahead);
    buf_init(ahead, GW_AHEAD_MAX);
    (void)nghttp2_session_consume_stream(stream->http2->session, stream->id, stream->window_credit);
    stream->window_credit = 0;
}

/* Passes bytes of the body, with their HTTP/1 framing, to the exchange, or else buffers them. */
static void forward_body_bytes(struct gw_http2_stream *stream, struct bytes data)
{
    struct gw_exchange *ex = stream->request.exchange;
    if (ex != NULL && stream->ahead.len == 0 && gw_wants_body(ex)) {
        data = bytes_from(data, gw_on_body(ex, data, NULL));
    }
    if (data.len > 0 && stream->request.exchange != NULL) {
        (void)gw_buffer_pending_body(stream->request.exchange, &stream->ahead, data);
    }
}

void gw_stream_on_body(struct gw_http2_stream *stream, struct bytes data)
{
    uint8_t line[HTTP1_CHUNK_HEAD_MAX];
    if (stream->chunked) {
        forward_body_bytes(stream, bytes_of(line, http1_chunk_head(data.len, line)));
    }
    forward_body_bytes(stream, data);
    if (stream->chunked) {
        forward_body_bytes(stream, HTTP1_CRLF);
    }
    stream->window_credit += data.len;
    feed_buffered_body(stream);
}

void gw_stream_on_body_end(struct gw_http2_stream *stream)
{
    if (stream->chunked) {
        forward_body_bytes(stream, stream->in_trailers ? HTTP1_CRLF : HTTP1_LAST_CHUNK);
        feed_buffered_body(stream);
    }
}

/* ---- the request's head ---------------------------------------------------------------------- */

/* nghttp2 has rejected names and values with CR, LF or NUL (RFC 9113 section 8.2.1). */
static void append_to_head(struct gw_http2_stream *stream, struct buf *to, struct bytes text)
{
    struct gw_http2_request_head *head = stream->head;
    head->bad = head->bad || gw_hold(stream->http2->edge, to, text) != ERR_OK;
}

static void append_header_line(struct gw_http2_stream *stream, struct bytes name,
                               struct bytes value)
{
    struct gw_http2_request_head *head = stream->head;
    head->bad = head->bad || gw_h2_write_field(stream->http2->edge, &head->fields, name, value,
                                               GW_HOLD_LARGE) != ERR_OK;
}

/* Appends a trailer to the request body. A body with a Content-Length cannot carry trailers. */
static void append_trailer(struct gw_http2_stream *stream, struct bytes name, struct bytes value)
{
    const struct bytes parts[] = {bytes_of("0\r\n", stream->in_trailers ? 0 : 3), name,
                                  BYTES_LITERAL(": "), value, HTTP1_CRLF};
    stream->in_trailers = true;
    for (size_t i = 0; i < COUNT_OF(parts) && stream->chunked && stream->request.exchange != NULL;
         i++) {
        (void)gw_buffer_pending_body(stream->request.exchange, &stream->ahead, parts[i]);
    }
}

/* True if `name` is a well-known header spelled with underscores, which a CGI-like application
 * cannot tell from the real header. */
static bool is_known_header_with_underscores(struct bytes name)
{
    uint8_t plain[32];
    if (name.len > sizeof(plain) || bytes_find(name, '_') == name.len) {
        return false;
    }
    for (size_t i = 0; i < name.len; i++) {
        plain[i] = name.data[i] == '_' ? '-' : name.data[i];
    }
    return http1_header_of(bytes_of(plain, name.len)) != HTTP1_HEADER_OTHER;
}

/* nghttp2 admits only the four pseudo-headers of a request, which differ in their first letter. */
static void append_pseudo_header(struct gw_http2_stream *stream, uint8_t initial,
                                 struct bytes value)
{
    struct gw_http2_request_head *head = stream->head;
    if (initial != 's') {
        append_to_head(stream,
                       initial == 'm'   ? &head->method
                       : initial == 'p' ? &head->path
                                        : &head->authority,
                       value);
    } else if (!bytes_eq_nocase(value, BYTES_LITERAL("http")) &&
               !bytes_eq_nocase(value, BYTES_LITERAL("https"))) {
        head->reason = HTTP1_REASON_SCHEME_UNSUPPORTED;
    }
}

void gw_stream_on_header(struct gw_http2_stream *stream, struct bytes name, struct bytes value)
{
    struct gw_http2_request_head *head = stream->head;
    if (head == NULL) {
        append_trailer(stream, name, value);
        return;
    }
    if (name.data[0] == ':') {
        append_pseudo_header(stream, name.data[1], value);
        return;
    }
    enum http1_header id = http1_header_of(name);
    if (id == HTTP1_HEADER_HOST) {
        /* RFC 9113 section 8.3.1: a request whose Host differs from :authority is malformed. */
        if (head->authority.len == 0) {
            append_to_head(stream, &head->authority, value);
        } else if (!bytes_eq_nocase(buf_bytes(&head->authority), value)) {
            head->reason = HTTP1_REASON_HOST_MISMATCH;
        }
    } else if (id == HTTP1_HEADER_COOKIE) {
        /* RFC 9113 section 8.2.3: cookies are joined into a single field for HTTP/1. */
        append_to_head(stream, &head->cookies,
                       head->cookies.len > 0 ? BYTES_LITERAL("; ") : BYTES_LITERAL(""));
        append_to_head(stream, &head->cookies, value);
    } else if (id == HTTP1_HEADER_TE) {
        head->takes_trailers = true; /* nghttp2 allows no other value */
    } else if (id != HTTP1_HEADER_OTHER || !is_known_header_with_underscores(name)) {
        head->takes_encoding = head->takes_encoding || id == HTTP1_HEADER_ACCEPT_ENCODING;
        stream->request.grpc |= id == HTTP1_HEADER_CONTENT_TYPE && grpc_is_content_type(value);
        head->has_length = head->has_length || id == HTTP1_HEADER_CONTENT_LENGTH;
        append_header_line(stream, name, value);
    }
}

/* Writes the complete request head to `to` in HTTP/1 format. */
static enum err write_http1_head(struct gw_http2_stream *stream, struct buf *to)
{
    struct gw_http2_request_head *head = stream->head;
    struct bytes method = buf_bytes(&head->method);
    stream->head_only = bytes_eq_str(method, "HEAD");
    stream->chunked = !stream->request_complete && !head->has_length;
    if (head->cookies.len > 0) {
        append_header_line(stream, BYTES_LITERAL("Cookie"), buf_bytes(&head->cookies));
    }
    /* A response with trailers is never compressed, and Firefox offers both in every request. */
    if (stream->request.grpc || (head->takes_trailers && !head->takes_encoding)) {
        append_to_head(stream, &head->fields, BYTES_LITERAL("te: trailers\r\n"));
    }
    TRY(buf_reserve(to, head->path.len + head->authority.len + head->fields.len + LINES_EXTRA));
    struct writer w = writer_of(to);
    /* CONNECT has no path. */
    http1_write_request_line(&w, method,
                             buf_bytes(head->path.len > 0 ? &head->path : &head->authority));
    http1_write_header(&w, HTTP1_HEADER_HOST, buf_bytes(&head->authority));
    if (stream->chunked) {
        http1_write_header(&w, HTTP1_HEADER_TRANSFER_ENCODING, BYTES_LITERAL("chunked"));
    }
    enum err err = w.err;
    if (err == ERR_OK) {
        err = buf_append(to, buf_bytes(&head->fields));
    }
    if (err == ERR_OK) {
        err = buf_append(to, HTTP1_CRLF);
    }
    return head->bad ? ERR_FULL : err;
}

static struct gw_http2_request_head *new_head(struct gateway_edge *edge)
{
    struct gw_http2_request_head *head = edge->h2_spare_head;
    edge->h2_spare_head = NULL;
    if (head == NULL) {
        head = gw_h2_alloc(edge, sizeof(*head));
        buf_init(&head->method, HTTP1_START_LINE_MAX);
        buf_init(&head->path, HTTP1_START_LINE_MAX);
        buf_init(&head->authority, HTTP1_START_LINE_MAX);
        buf_init(&head->cookies, HTTP1_FIELD_BLOCK_MAX);
        buf_init(&head->fields, HTTP1_FIELD_BLOCK_MAX);
        buf_init(&head->text, 2 * HTTP1_HEAD_MAX);
    }
    *head = (struct gw_http2_request_head){.method = head->method,
                                           .path = head->path,
                                           .authority = head->authority,
                                           .cookies = head->cookies,
                                           .fields = head->fields,
                                           .text = head->text};
    head->method.len = head->path.len = head->authority.len = 0;
    head->cookies.len = head->fields.len = head->text.len = 0;
    return head;
}

void gw_stream_free_spare_head(struct gateway_edge *edge)
{
    struct gw_http2_request_head *head = edge->h2_spare_head;
    if (head != NULL) {
        gw_let_go(edge, &head->method);
        gw_let_go(edge, &head->path);
        gw_let_go(edge, &head->authority);
        gw_let_go(edge, &head->cookies);
        gw_let_go(edge, &head->fields);
        buf_done(&head->text);
        gw_h2_free(edge, head);
        edge->h2_spare_head = NULL;
    }
}

static void recycle_head(struct gateway_edge *edge, struct gw_http2_request_head *head)
{
    if (head != NULL) {
        gw_stream_free_spare_head(edge);
        edge->h2_spare_head = head;
    }
}

void gw_stream_start_exchange(struct gw_http2_stream *stream)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct http1_head *head = &edge->head; /* shared scratch space, unused at this point */
    struct gw_http2_request_head *parts = stream->head;
    struct buf *text = &parts->text;
    enum err err = write_http1_head(stream, text);
    enum http1_reason reason = (enum http1_reason)parts->reason;
    stream->head = NULL;
    http1_head_init_request(head,
                            stream->request.grpc || gw_peer_calls_directly(stream->request.peer)
                                ? &edge->grpc_limits
                                : &edge->limits.http1);
    if (reason != HTTP1_REASON_NONE) {
        gw_on_bad_request(&stream->request, GATEWAY_REASON_MALFORMED, reason);
    } else if (err == ERR_OK && http1_head_parse(head, text->data, text->len) == ERR_OK) {
        gw_on_request(&stream->request, head, text->data);
    } else {
        reason = (enum http1_reason)head->reason;
        gw_on_bad_request(&stream->request, GATEWAY_REASON_MALFORMED,
                          reason != HTTP1_REASON_NONE ? reason : HTTP1_REASON_FIELDS_TOO_LARGE);
    }
    recycle_head(edge, parts);
}

/* ---- stream lifecycle ------------------------------------------------------------------------ */

struct gw_http2_stream *gw_stream_new(struct gw_http2_session *http2, int32_t id)
{
    struct gateway_edge *edge = http2->edge;
    struct gw_client *client = http2->client;
    /* Public clients cannot use up the streams of calls between services. */
    if (edge->stream_count >=
        (size_t)edge->limits.clients_max * (client->peer.call != NULL ? 2 : 1)) {
        return NULL;
    }
    struct gw_http2_stream *stream = gw_h2_alloc(edge, sizeof(*stream));
    stream->request = (struct gw_downstream){.protocol = &HTTP2,
                                             .edge = edge,
                                             .peer = &client->peer,
                                             .keepalive_timeout = edge->keepalive_timeout};
    stream->http2 = http2;
    stream->id = id;
    stream->request.since = loop_now(edge->loop);
    stream->head = new_head(edge);
    buf_init(&stream->trailers, 2 * HTTP1_TRAILER_BLOCK_MAX);
    buf_init(&stream->ahead, GW_AHEAD_MAX);
    list_push_back(&http2->streams, &stream->link);
    edge->stream_count++;
    return stream;
}

void gw_stream_abort(struct gw_http2_stream *stream, enum gateway_reason why)
{
    if (stream->request.exchange != NULL) {
        gw_on_gone(stream->request.exchange, why);
    }
    stream->complete = true;
    stream->needs_reset = true;
}

void gw_stream_free(struct gw_http2_stream *stream, enum gateway_reason why)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct gw_client *client = stream->http2->client;
    gw_stream_abort(stream, why);
    while (stream->first != NULL) {
        drop_first_buffer(stream);
    }
    loop_timer_cancel(edge->loop, &stream->timer);
    if (stream->http2->receiving == stream) {
        stream->http2->receiving = NULL;
    }
    recycle_head(edge, stream->head);
    gw_let_go(edge, &stream->ahead);
    gw_let_go(edge, &stream->trailers);
    gw_partial_free(edge, stream->request.partial);
    list_remove(&stream->link);
    client->since = loop_now(edge->loop);
    client->request.keepalive_timeout = stream->request.keepalive_timeout;
    edge->stream_count--;
    gw_h2_free(edge, stream);
}

void gw_stream_update_io(struct gw_http2_stream *stream)
{
    if (stream->taken != stream->taken_reported) {
        stream->taken_reported = stream->taken;
        stream->progress_at = loop_now(stream->http2->edge->loop);
        if (stream->request.exchange != NULL) {
            gw_on_taken(stream->request.exchange, stream->unsent <= GW_UNSENT_LOW);
        }
    }
    feed_buffered_body(stream);
    submit_or_resume_response(stream);
    update_backpressure_and_timer(stream);
}
