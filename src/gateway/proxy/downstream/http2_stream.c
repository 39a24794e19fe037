/* Presents one HTTP/2 stream to the proxy as a request, between http2.c and proxy_state/events.h.
 *
 * Exchanges use HTTP/1 on both sides. The request head is therefore rewritten as HTTP/1 and goes
 * through the same strict parser, and the request body gets HTTP/1 framing. The response is
 * converted back to HTTP/2 when it is sent. Trailers are dropped.
 *
 * Source: RFC 9113 section 8. */
#include "check/check.h"
#include "downstream/client.h"
#include "downstream/http2_priv.h"
#include "http1/http1_write.h"
#include "mem/mem.h"
#include "proxy_io/head.h"
#include "proxy_io/hold.h"
#include "proxy_state/events.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"

/* ---- timeouts -------------------------------------------------------------------------------- */

static void settle(struct gw_stream *stream);

static clk_ns deadline_of(const struct gw_stream *stream)
{
    const struct gateway_edge *edge = stream->http2->edge;
    if (stream->late) {
        return CLK_NEVER; /* already timed out; the connection decides how the stream ends */
    }
    return stream->head != NULL               ? stream->request.since + edge->header_timeout
           : stream->request.exchange != NULL ? gw_exchange_deadline(stream->request.exchange)
                                              : stream->moved + edge->limits.body_timeout;
}

/* Returns whether the response has made progress since the last call. Progress of the whole
 * connection counts too, because data that the stream has handed to the connection may stay queued
 * for a long time. */
static bool is_taken(struct gw_stream *stream)
{
    bool taken = gw_client_has_taken(stream->http2->client, stream->asked) ||
                 stream->taken != stream->taken_seen;
    stream->taken_seen = stream->taken;
    stream->asked = loop_now(stream->http2->edge->loop);
    return taken;
}

static void timed_out(struct gw_stream *stream)
{
    if (stream->request.exchange != NULL) {
        gw_on_time(stream->request.exchange);
    } else if (stream->head != NULL) { /* an unfinished header block blocks the whole connection */
        stream->late = true;
        (void)nghttp2_session_terminate_session(stream->http2->session, NGHTTP2_ENHANCE_YOUR_CALM);
    } else if (is_taken(stream)) {
        stream->moved = stream->asked;
    } else { /* the response is complete, but the client does not read it */
        stream->late = true;
        stream->cut = true;
    }
}

static void on_timer(struct loop_timer *timer)
{
    struct gw_stream *stream = CONTAINER_OF(timer, struct gw_stream, timer);
    if (loop_now(stream->http2->edge->loop) >= deadline_of(stream)) {
        timed_out(stream);
    }
    settle(stream);
    gw_client_wake(stream->http2->client);
}

/* Updates the stream's back-pressure state and timer. As in client.c, the timer is moved only when
 * the deadline becomes earlier. */
static void settle(struct gw_stream *stream)
{
    if (stream->request.exchange != NULL) {
        stream->request.recv_stopped = gw_on_settled(stream->request.exchange);
    }
    clk_ns deadline = deadline_of(stream);
    if (deadline != CLK_NEVER &&
        (!loop_timer_is_set(&stream->timer) || deadline < stream->timer_at)) {
        stream->timer_at = deadline;
        loop_timer_set(stream->http2->edge->loop, &stream->timer, deadline, on_timer);
    }
}

/* ---- the response ---------------------------------------------------------------------------- */

static struct gw_stream *stream_of(struct gw_downstream *request)
{
    return CONTAINER_OF(request, struct gw_stream, request);
}

static void take_out(void *owner, struct gw_out *out)
{
    struct gw_stream *stream = owner;
    out->next = NULL;
    if (stream->last != NULL) {
        stream->last->next = out;
    } else {
        stream->first = out;
    }
    stream->last = out;
    stream->unsent += out->pieces.total;
    gw_client_wake(stream->http2->client);
}

static void drop_first(struct gw_stream *stream)
{
    struct gw_out *out = stream->first;
    stream->first = out->next;
    stream->last = stream->first != NULL ? stream->last : NULL;
    stream->piece = 0;
    stream->offset = 0;
    gw_out_sent(out);
}

/* Returns the unsent part of the next piece of the response, or an empty slice if nothing is
 * queued. */
static struct bytes next_piece(const struct gw_stream *stream)
{
    if (stream->first == NULL) {
        return (struct bytes){NULL, 0};
    }
    const struct iovec *piece = &stream->first->iov[stream->piece];
    return bytes_from(bytes_of(piece->iov_base, piece->iov_len), stream->offset);
}

static void advance(struct gw_stream *stream, size_t len)
{
    stream->offset += len;
    stream->unsent -= len;
    stream->taken += len;
    if (stream->offset == stream->first->iov[stream->piece].iov_len) {
        stream->offset = 0;
        stream->piece++;
    }
    if (stream->piece == stream->first->pieces.count) {
        drop_first(stream);
    }
}

static ssize_t read_answer(nghttp2_session *session, int32_t id, uint8_t *dest, size_t room,
                           uint32_t *flags, nghttp2_data_source *source, void *self)
{
    (void)session;
    (void)id;
    (void)self;
    struct gw_stream *stream = source->ptr;
    size_t len = 0;
    struct bytes piece = next_piece(stream);
    while (len < room && piece.len > 0 && !stream->answer.done) {
        size_t used = 0;
        struct bytes content;
        piece.len = piece.len < room - len ? piece.len : room - len;
        if (http1_body_feed(&stream->answer, piece, &used, &content) != ERR_OK) {
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
        }
        if (content.len > 0) {
            memcpy(dest + len, content.data, content.len);
            len += content.len;
        }
        advance(stream, used);
        piece = next_piece(stream);
    }
    if (stream->answer.done) {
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

/* Returns whether the header may be forwarded over HTTP/2. Connection-specific headers exist only
 * in HTTP/1 (RFC 9113 section 8.2.2). */
static bool is_passed(const struct http1_field *field)
{
    return field->id != HTTP1_HEADER_CONNECTION && field->id != HTTP1_HEADER_TRANSFER_ENCODING &&
           field->id != HTTP1_HEADER_UPGRADE && field->id != HTTP1_HEADER_TRAILER;
}

static nghttp2_nv pair(struct bytes name, struct bytes value)
{
    /* The casts are safe: nghttp2 copies the name and value, although its struct members are not
     * const. */
    return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name.data,
                        .value = (uint8_t *)(uintptr_t)value.data,
                        .namelen = name.len,
                        .valuelen = value.len};
}

/* Parser limits that admit every response head that an exchange forwards, including the headers
 * that the gateway adds. */
static const struct http1_limits own_heads = {.body_max_bytes = UINT64_MAX,
                                              .start_line_max = HTTP1_START_LINE_MAX,
                                              .field_block_max = HTTP1_OWN_BLOCK_MAX,
                                              .field_count_max = HTTP1_OWN_COUNT_MAX,
                                              .trailer_block_max = HTTP1_TRAILER_BLOCK_MAX,
                                              .underscore = HTTP1_UNDERSCORE_KEEP};

/* Parses an HTTP/1 response head and submits it as HTTP/2 headers. Returns false if submitting
 * fails or the head is invalid, although an exchange never forwards an invalid head. */
static bool send_head(struct gw_stream *stream, struct bytes data)
{
    nghttp2_session *session = stream->http2->session;
    struct http1_head *head = &stream->http2->head;
    const struct http1_asked asked = {.head = stream->head_only};
    http1_head_init_response(head, &own_heads, asked);
    if (http1_head_parse(head, data.data, data.len) != ERR_OK) {
        return false;
    }
    nghttp2_nv pairs[HTTP1_OWN_COUNT_MAX + 1];
    size_t count = 0;
    pairs[count++] = pair(BYTES_LITERAL(":status"), bytes_of(data.data + 9, 3));
    for (size_t i = 0; i < head->field_count; i++) {
        if (is_passed(&head->fields[i])) {
            pairs[count++] = pair(http1_span_bytes(head->fields[i].name, data.data),
                                  http1_span_bytes(head->fields[i].value, data.data));
        }
    }
    int rc = 0;
    if (head->interim) {
        rc = nghttp2_submit_headers(session, NGHTTP2_FLAG_NONE, stream->id, NULL, pairs, count,
                                    NULL);
    } else {
        const nghttp2_data_provider body = {.source.ptr = stream, .read_callback = read_answer};
        http1_body_init(&stream->answer, head, &HTTP1_LIMITS_DEFAULT);
        stream->answering = true;
        rc = nghttp2_submit_response(session, stream->id, pairs, count,
                                     stream->answer.done ? NULL : &body);
    }
    advance(stream, head->head_len);
    return rc == 0;
}

static void send_answer(struct gw_stream *stream)
{
    bool good = !stream->cut;
    while (good && !stream->answering && stream->first != NULL) {
        good = send_head(stream, next_piece(stream)); /* heads are written in one piece */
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

/* ---- struct gw_protocol for HTTP/2 ----------------------------------------------------------- */

static struct gw_flow request_flow(struct gw_downstream *request)
{
    struct gw_stream *stream = stream_of(request);
    return (struct gw_flow){.edge = request->edge, .owner = stream, .take = take_out};
}

static void request_answered(struct gw_downstream *request, bool keep_alive)
{
    struct gw_stream *stream = stream_of(request);
    (void)keep_alive; /* the connection stays open for its other streams */
    stream->complete = true;
    stream->moved = loop_now(request->edge->loop);
    if (request->edge->stopping) {
        gw_http2_leave(stream->http2);
    }
    gw_client_wake(stream->http2->client);
}

static void request_abort(struct gw_downstream *request)
{
    struct gw_stream *stream = stream_of(request);
    stream->complete = true;
    stream->cut = true;
    gw_client_wake(stream->http2->client);
}

static void request_wake(struct gw_downstream *request)
{
    gw_client_wake(stream_of(request)->http2->client);
}

static void request_finish(struct gw_downstream *request)
{
    (void)request; /* only tunnels are half-closed, and HTTP/2 tunnels are not supported */
}

static size_t request_unsent(const struct gw_downstream *request)
{
    return CONTAINER_OF_CONST(request, struct gw_stream, request)->unsent;
}

static bool request_is_taken(struct gw_downstream *request)
{
    return is_taken(stream_of(request));
}

static bool request_has_more(const struct gw_downstream *request)
{
    return CONTAINER_OF_CONST(request, struct gw_stream, request)->ahead.len > 0;
}

static const struct gw_protocol HTTP2 = {.flow = request_flow,
                                         .answered = request_answered,
                                         .abort = request_abort,
                                         .wake = request_wake,
                                         .finish = request_finish,
                                         .unsent = request_unsent,
                                         .is_taken = request_is_taken,
                                         .has_more = request_has_more};

/* --- the request's body ----------------------------------------------------------------------- */

/* Passes the buffered request body to the exchange, as much as it accepts. Reopens the stream's
 * flow-control window once the buffer is empty. */
static void feed(struct gw_stream *stream)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct buf *ahead = &stream->ahead;
    if (ahead->cap == 0) {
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
    (void)nghttp2_session_consume_stream(stream->http2->session, stream->id, stream->owed);
    stream->owed = 0;
}

void gw_stream_body(struct gw_stream *stream, struct bytes data)
{
    struct gw_exchange *ex = stream->request.exchange;
    uint8_t line[HTTP1_CHUNK_HEAD_MAX];
    if (!stream->chunked) {
        (void)gw_on_body_ahead(ex, &stream->ahead, data);
    } else if (gw_on_body_ahead(ex, &stream->ahead,
                                bytes_of(line, http1_chunk_head(data.len, line))) &&
               gw_on_body_ahead(ex, &stream->ahead, data)) {
        (void)gw_on_body_ahead(ex, &stream->ahead, HTTP1_CRLF);
    }
    stream->owed += data.len;
    feed(stream);
}

void gw_stream_body_end(struct gw_stream *stream)
{
    if (stream->chunked && stream->request.exchange != NULL) {
        (void)gw_on_body_ahead(stream->request.exchange, &stream->ahead, HTTP1_LAST_CHUNK);
        feed(stream);
    }
}

/* ---- the request's head ---------------------------------------------------------------------- */

/* Returns whether `text` is free of CR, LF and NUL, as RFC 9113 section 8.2.1 requires of header
 * values. nghttp2 checks header names. */
static bool is_line(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '\r' || text.data[i] == '\n' || text.data[i] == 0) {
            return false;
        }
    }
    return true;
}

static void put(struct gw_stream *stream, struct buf *to, struct bytes text)
{
    struct gw_stream_head *head = stream->head;
    head->bad = head->bad || !is_line(text) || gw_hold(stream->http2->edge, to, text) != ERR_OK;
}

static void put_line(struct gw_stream *stream, struct bytes name, struct bytes value)
{
    struct gw_stream_head *head = stream->head;
    put(stream, &head->fields, name);
    put(stream, &head->fields, BYTES_LITERAL(": "));
    put(stream, &head->fields, value);
    head->bad = head->bad || gw_hold(stream->http2->edge, &head->fields, HTTP1_CRLF) != ERR_OK;
}

void gw_stream_field(struct gw_stream *stream, struct bytes name, struct bytes value)
{
    struct gw_stream_head *head = stream->head;
    if (head == NULL) {
        return; /* trailers are dropped */
    }
    enum http1_header id = http1_header_of(name);
    if (bytes_eq_str(name, ":method")) {
        put(stream, &head->method, value);
    } else if (bytes_eq_str(name, ":path")) {
        put(stream, &head->path, value);
    } else if (bytes_eq_str(name, ":authority")) {
        put(stream, &head->authority, value);
    } else if (id == HTTP1_HEADER_HOST) {
        /* RFC 9113 section 8.3.1: a request whose Host differs from :authority is malformed. */
        if (head->authority.len == 0) {
            put(stream, &head->authority, value);
        } else if (!bytes_eq_nocase(buf_bytes(&head->authority), value)) {
            head->reason = HTTP1_REASON_HOST_MISMATCH;
        }
    } else if (bytes_eq_str(name, ":scheme")) {
        if (!bytes_eq_nocase(value, BYTES_LITERAL("http")) &&
            !bytes_eq_nocase(value, BYTES_LITERAL("https"))) {
            head->reason = HTTP1_REASON_SCHEME_UNSUPPORTED;
        }
    } else if (id == HTTP1_HEADER_COOKIE) {
        /* RFC 9113 section 8.2.3: cookies are joined into a single field for HTTP/1. */
        put(stream, &head->cookies,
            head->cookies.len > 0 ? BYTES_LITERAL("; ") : BYTES_LITERAL(""));
        put(stream, &head->cookies, value);
    } else if (name.data[0] != ':' && id != HTTP1_HEADER_TE) {
        head->has_length = head->has_length || id == HTTP1_HEADER_CONTENT_LENGTH;
        put_line(stream, name, value);
    }
}

/* Writes the complete request head to `to` in HTTP/1 format. */
static enum err write_head(struct gw_stream *stream, struct buf *to)
{
    struct gw_stream_head *head = stream->head;
    struct bytes method = buf_bytes(&head->method);
    stream->head_only = bytes_eq_str(method, "HEAD");
    stream->chunked = !stream->whole && !head->has_length;
    if (head->cookies.len > 0) {
        put_line(stream, BYTES_LITERAL("Cookie"), buf_bytes(&head->cookies));
    }
    struct writer w = writer_of(to);
    /* CONNECT has no path. */
    http1_write_request_line(&w, method,
                             buf_bytes(head->path.len > 0 ? &head->path : &head->authority));
    http1_write_header(&w, HTTP1_HEADER_HOST, buf_bytes(&head->authority));
    if (stream->chunked) {
        http1_write_header(&w, HTTP1_HEADER_TRANSFER_ENCODING, BYTES_LITERAL("chunked"));
    }
    enum err err = w.err == ERR_OK ? buf_append(to, buf_bytes(&head->fields)) : w.err;
    err = err == ERR_OK ? buf_append(to, HTTP1_CRLF) : err;
    return head->bad ? ERR_FULL : err;
}

static void free_head(struct gw_stream *stream)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct gw_stream_head *head = stream->head;
    if (head != NULL) {
        gw_let_go(edge, &head->method);
        gw_let_go(edge, &head->path);
        gw_let_go(edge, &head->authority);
        gw_let_go(edge, &head->cookies);
        gw_let_go(edge, &head->fields);
        mem_free(head);
        stream->head = NULL;
    }
}

void gw_stream_begin(struct gw_stream *stream)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct http1_head *head = &edge->head; /* shared scratch space, unused at this point */
    struct buf text;
    buf_init(&text, 2 * HTTP1_HEAD_MAX);
    enum err err = write_head(stream, &text);
    enum http1_reason reason = (enum http1_reason)stream->head->reason;
    free_head(stream);
    http1_head_init_request(head, &edge->limits.http1);
    if (reason != HTTP1_REASON_NONE) {
        gw_on_bad_request(&stream->request, GATEWAY_REASON_MALFORMED, reason);
    } else if (err == ERR_OK && http1_head_parse(head, text.data, text.len) == ERR_OK) {
        gw_on_request(&stream->request, head, text.data);
    } else {
        reason = (enum http1_reason)head->reason;
        gw_on_bad_request(&stream->request, GATEWAY_REASON_MALFORMED,
                          reason != HTTP1_REASON_NONE ? reason : HTTP1_REASON_FIELDS_TOO_LARGE);
    }
    buf_done(&text);
}

/* ---- stream lifecycle ------------------------------------------------------------------------ */

struct gw_stream *gw_stream_new(struct gw_http2 *http2, int32_t id)
{
    struct gateway_edge *edge = http2->edge;
    struct gw_client *client = http2->client;
    if (edge->stream_count >= edge->limits.clients_max) {
        return NULL;
    }
    struct gw_stream *stream = mem_alloc(sizeof(*stream));
    stream->request = (struct gw_downstream){.protocol = &HTTP2,
                                             .edge = edge,
                                             .peer = &client->peer,
                                             .keepalive_timeout = edge->keepalive_timeout};
    stream->http2 = http2;
    stream->id = id;
    stream->request.since = loop_now(edge->loop);
    stream->head = mem_alloc(sizeof(*stream->head));
    buf_init(&stream->head->method, HTTP1_START_LINE_MAX);
    buf_init(&stream->head->path, HTTP1_START_LINE_MAX);
    buf_init(&stream->head->authority, HTTP1_START_LINE_MAX);
    buf_init(&stream->head->cookies, HTTP1_FIELD_BLOCK_MAX);
    buf_init(&stream->head->fields, HTTP1_FIELD_BLOCK_MAX);
    buf_init(&stream->ahead, GW_AHEAD_MAX);
    list_push_back(&http2->streams, &stream->link);
    edge->stream_count++;
    settle(stream);
    return stream;
}

void gw_stream_break(struct gw_stream *stream, enum gateway_reason why)
{
    if (stream->request.exchange != NULL) {
        gw_on_gone(stream->request.exchange, why);
    }
    stream->complete = true;
    stream->cut = true;
}

void gw_stream_free(struct gw_stream *stream, enum gateway_reason why)
{
    struct gateway_edge *edge = stream->http2->edge;
    struct gw_client *client = stream->http2->client;
    gw_stream_break(stream, why);
    while (stream->first != NULL) {
        drop_first(stream);
    }
    loop_timer_cancel(edge->loop, &stream->timer);
    free_head(stream);
    gw_let_go(edge, &stream->ahead);
    gw_partial_free(edge, stream->request.partial);
    list_remove(&stream->link);
    client->since = loop_now(edge->loop);
    client->request.keepalive_timeout = stream->request.keepalive_timeout;
    edge->stream_count--;
    mem_free(stream);
}

void gw_stream_work(struct gw_stream *stream)
{
    if (stream->taken != stream->taken_told) {
        stream->taken_told = stream->taken;
        stream->moved = loop_now(stream->http2->edge->loop);
        if (stream->request.exchange != NULL) {
            gw_on_taken(stream->request.exchange, stream->unsent <= GW_UNSENT_LOW);
        }
    }
    feed(stream);
    send_answer(stream);
    settle(stream);
}
