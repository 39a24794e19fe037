/* Serves gRPC calls on a connection of the HTTP server, with nghttp2.
 *
 * Each call becomes an exchange with an HTTP/1.1 head and a streamed body, so that handlers route
 * and authorize it like any other request. The handler's response becomes the call's result. A
 * server with a struct http_grpc_service gets whole messages instead, and a bidirectional stream.
 *
 * Invariants:
 *   1. Handlers get requests and their pieces only from http_grpc_work, and calls are freed only
 *      inside nghttp2. A handler may therefore end any request at any time.
 *   2. Flow-control windows reopen only for data that a handler has taken, so a connection buffers
 *      at most HTTP/2's initial window of 64 KiB. Whole messages are the exception: they are
 *      collected up to COLLECTED_MESSAGES times the body limit, and reported to the inflow budget.
 *   3. Nothing is read while output is being sent, so responses cannot pile up. Nor is a whole
 *      message handed out while SEND_MAX bytes of earlier responses wait for the client.
 *
 * Sources: RFC 9113; "gRPC over HTTP2" of the gRPC project. */
#include "http/http_grpc.h"

#include "grpc/grpc_call.h"
#include "grpc/grpc_message.h"
#include "http/http_priv.h"
#include "text/text.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>

enum {
    CALLS_MAX = 16, /* concurrent calls on one connection */
    SERVICE_CALLS_MAX =
        64, /* likewise, for a service: all threads of a client share a connection */
    COLLECTED_MESSAGES = 4,
    CALL_HEAD_MAX = 16 * 1024,
    CALL_DATA_MAX = 128 * 1024, /* not reached by a client that obeys flow control */
    SEND_ENOUGH = 64 * 1024,
    SEND_MAX = 256 * 1024,
    STATUS_TEXT_MAX = 1024
};

/* The HTTP/2 session of one server connection, with its calls and its output. */
struct http_grpc_session {
    struct http_conn *conn;
    nghttp2_session *session;
    struct list calls;
    struct http_grpc_call *stream; /* the open bidirectional stream, or NULL */
    void *stream_owner;
    size_t collected;     /* bytes of the calls that are not handed out yet */
    size_t announced;     /* their size when they are complete */
    size_t waiting_bytes; /* of responses, as far as http_grpc_work has gone through the calls */
    struct buf out;
    struct tcp_send_req send;
    struct iovec iov;
    bool is_sending;
    bool sent_goaway;
};

struct http_grpc_call {
    struct list link;
    struct http_grpc_session *grpc;
    int32_t id;
    struct http_exchange *exchange; /* NULL once the call has its result */
    struct buf data;                /* received, and not yet taken by the handler */
    struct buf response;            /* framed messages */
    size_t sent;                    /* the part of `response` that nghttp2 has taken */
    bool has_head;
    bool has_ended; /* the client has finished sending */
};

/* ---- results --------------------------------------------------------------------------------- */

static nghttp2_nv make_header_field(const char *name, struct bytes value)
{
    /* The casts are safe: nghttp2 copies the name and the value. */
    return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name,
                        .value = (uint8_t *)(uintptr_t)value.data,
                        .namelen = strlen(name),
                        .valuelen = value.len};
}

/* Drops the received data, and lets the client send as much again. */
static void release_received_data(struct http_grpc_call *call)
{
    if (call->data.len > 0) {
        check_allocated(nghttp2_session_consume(call->grpc->session, call->id, call->data.len) ==
                        0);
        buf_clear(&call->data);
    }
}

/* Frees the exchange of a call that has its result. */
static void free_call_http_exchange(struct http_grpc_call *call)
{
    struct http_conn *conn = call->grpc->conn;
    call->exchange->call = NULL;
    http_exchange_put(conn->server, call->exchange);
    call->exchange = NULL;
    http_conn_wake(conn);
}

static ssize_t supply_response_to_nghttp2(nghttp2_session *session, int32_t id, uint8_t *dest,
                                          size_t size, uint32_t *flags, nghttp2_data_source *source,
                                          void *self)
{
    struct http_grpc_call *call = source->ptr;
    const bool goes_on = call == ((struct http_grpc_session *)self)->stream;
    size = min_u64(size, call->response.len - call->sent);
    if (size == 0 && goes_on) {
        return NGHTTP2_ERR_DEFERRED;
    }
    bytes_copy(dest, bytes_of(bytes_from(buf_bytes(&call->response), call->sent).data, size));
    call->sent += size;
    if (call->sent == call->response.len) {
        buf_done(&call->response);
        call->sent = 0;
    }
    if (call->response.len == 0 && !goes_on) {
        const nghttp2_nv status = make_header_field("grpc-status", BYTES_LITERAL("0"));
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        check_allocated(nghttp2_submit_trailer(session, id, &status, 1) == 0);
    }
    return (ssize_t)size;
}

/* Begins a successful response, whose messages are `call->response`, or ends the call with a
 * failure and its text. */
static void submit_response(struct http_grpc_call *call, enum grpc_status status, struct bytes text)
{
    uint8_t scratch[3 * STATUS_TEXT_MAX];
    struct buf encoded = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    char digits[TEXT_U64_MAX];
    text.len = min_u64(text.len, STATUS_TEXT_MAX);
    CHECK_OK(text_percent_encode(text_trim(text), " !\"'(),/:;=", &encoded));
    const nghttp2_nv fields[] = {
        make_header_field(":status", BYTES_LITERAL("200")),
        make_header_field("content-type", BYTES_LITERAL(HTTP_GRPC_CONTENT_TYPE)),
        make_header_field("grpc-status", text_u64(status, digits)),
        make_header_field("grpc-message", buf_bytes(&encoded))};
    const nghttp2_data_provider body = {{.ptr = call}, supply_response_to_nghttp2};
    check_allocated(nghttp2_submit_response(call->grpc->session, call->id, fields,
                                            status == GRPC_OK ? 2 : COUNT_OF(fields),
                                            status == GRPC_OK ? &body : NULL) == 0);
    free_call_http_exchange(call);
}

static void append_message(struct http_grpc_call *call, struct bytes message)
{
    struct writer out = writer_of(&call->response);
    grpc_message_write(&out, message);
    CHECK(out.err == ERR_OK);
}

/* Ends a call with `status`. `content` is the response message, or the text of a failure. */
static void respond_to_call(struct http_grpc_call *call, enum grpc_status status,
                            struct bytes content)
{
    if (status == GRPC_OK) {
        append_message(call, content);
    }
    submit_response(call, status, status == GRPC_OK ? BYTES_LITERAL("") : content);
}

void http_grpc_respond(struct http_exchange *exchange, const struct http_answer *answer)
{
    const bool is_message =
        answer->status == 200 || bytes_eq_str(answer->content_type, HTTP_GRPC_CONTENT_TYPE);
    /* Clients retry after UNAVAILABLE, but not after the RESOURCE_EXHAUSTED that 429 maps to. */
    const enum grpc_status status = is_message              ? GRPC_OK
                                    : answer->status == 429 ? GRPC_UNAVAILABLE
                                                            : grpc_status_from_http(answer->status);
    respond_to_call(exchange->call, status, answer->body);
}

void http_grpc_cancel(struct http_exchange *exchange)
{
    respond_to_call(exchange->call, GRPC_UNAVAILABLE,
                    BYTES_LITERAL("the call was canceled: retry it"));
}

static void end_stream(struct http_grpc_session *grpc)
{
    void *owner = grpc->stream_owner;
    grpc->stream = NULL;
    grpc->stream_owner = NULL;
    grpc->conn->server->grpc_service->on_end(owner);
}

static void free_call(struct http_grpc_call *call)
{
    struct http_exchange *exchange = call->exchange;
    if (call == call->grpc->stream) {
        end_stream(call->grpc);
    }
    if (exchange != NULL && !exchange->handed_out) {
        free_call_http_exchange(call);
    } else if (exchange != NULL) {
        exchange->call = NULL;
        exchange->conn = NULL;
        http_tell_gone(exchange);
    }
    list_remove(&call->link);
    buf_done(&call->data);
    buf_done(&call->response);
    mem_free(call);
}

/* ---- callbacks of nghttp2 -------------------------------------------------------------------- */

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    struct http_grpc_session *grpc = self;
    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST) {
        return 0;
    }
    struct http_grpc_call *call = mem_alloc(sizeof(*call));
    call->grpc = grpc;
    call->id = frame->hd.stream_id;
    call->exchange = http_exchange_get(grpc->conn);
    call->exchange->call = call;
    buf_init(&call->data, CALL_DATA_MAX);
    buf_init(&call->response, SIZE_MAX / 2);
    list_push_back(&grpc->calls, &call->link);
    return nghttp2_session_set_stream_user_data(session, call->id, call);
}

/* Appends a field to the call's HTTP/1.1 head. nghttp2 has checked its characters, and that the
 * pseudo-headers come first. */
static int on_header(nghttp2_session *session, const nghttp2_frame *frame, nghttp2_rcbuf *name_buf,
                     nghttp2_rcbuf *value_buf, uint8_t flags, void *self)
{
    (void)flags;
    (void)self;
    struct http_grpc_call *call =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    const nghttp2_vec name_vec = nghttp2_rcbuf_get_buf(name_buf);
    const nghttp2_vec value_vec = nghttp2_rcbuf_get_buf(value_buf);
    const struct bytes name = bytes_of(name_vec.base, name_vec.len);
    const struct bytes value = bytes_of(value_vec.base, value_vec.len);
    if (call == NULL || call->has_head) {
        return 0;
    }
    struct writer head = writer_of(&call->exchange->head_bytes);
    if (head.to->len + name.len + value.len > CALL_HEAD_MAX) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    if (bytes_eq_str(name, ":path")) {
        write_raw(&head, BYTES_LITERAL("POST "));
        write_raw(&head, value);
        write_raw(&head,
                  BYTES_LITERAL(" HTTP/1.1\r\nHost: grpc\r\nTransfer-Encoding: chunked\r\n"));
    } else if (!bytes_has_prefix(name, BYTES_LITERAL(":")) && !bytes_eq_str(name, "host") &&
               !bytes_eq_str(name, "content-length")) {
        write_raw(&head, name);
        write_raw(&head, BYTES_LITERAL(": "));
        write_raw(&head, value);
        write_raw(&head, BYTES_LITERAL("\r\n"));
    }
    CHECK(head.err == ERR_OK);
    return 0;
}

static int on_frame_received(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    (void)self;
    struct http_grpc_call *call =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    if (call != NULL && (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA)) {
        call->has_head = true;
        call->has_ended |= (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    }
    return 0;
}

static int on_data_chunk(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data,
                         size_t size, void *self)
{
    (void)flags;
    struct http_conn *conn = ((struct http_grpc_session *)self)->conn;
    struct http_grpc_call *call = nghttp2_session_get_stream_user_data(session, id);
    conn->since = loop_now(conn->server->loop);
    const bool is_kept = call != NULL ? buf_append(&call->data, bytes_of(data, size)) == ERR_OK
                                      : nghttp2_session_consume_connection(session, size) == 0;
    return is_kept ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* RFC 9113 section 8.1: after an early result, a reset without error stops the request's body. */
static int reset_stream_after_early_reply(nghttp2_session *session, const nghttp2_frame *frame,
                                          void *self)
{
    (void)self;
    const int32_t id = frame->hd.stream_id;
    const bool is_early = frame->hd.type == NGHTTP2_HEADERS &&
                          (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
                          nghttp2_session_get_stream_remote_close(session, id) == 0;
    return is_early ? nghttp2_submit_rst_stream(session, 0, id, NGHTTP2_NO_ERROR) : 0;
}

static int on_stream_closed(nghttp2_session *session, int32_t id, uint32_t code, void *self)
{
    (void)code;
    struct http_grpc_call *call = nghttp2_session_get_stream_user_data(session, id);
    if (call != NULL) {
        check_allocated(nghttp2_session_consume_connection(session, call->data.len) == 0);
        free_call(call);
        http_conn_wake(((struct http_grpc_session *)self)->conn);
    }
    return 0;
}

/* ---- handing calls to the handler ------------------------------------------------------------ */

/* Returns false if it has ended the call. */
static bool parse_call_head(struct http_grpc_call *call)
{
    struct http_exchange *exchange = call->exchange;
    struct buf *head = &exchange->head_bytes;
    CHECK_OK(buf_append(head, BYTES_LITERAL("\r\n")));
    if (http1_head_parse(exchange->head, head->data, head->len) != ERR_OK) {
        respond_to_call(call, GRPC_INVALID_ARGUMENT,
                        BYTES_LITERAL("the call's metadata is malformed"));
        return false;
    }
    http_request_fill(exchange);
    exchange->request.is_grpc = true;
    if (!bytes_has_prefix(exchange->request.path, exchange->request.server->grpc_prefix)) {
        respond_to_call(call, GRPC_UNIMPLEMENTED,
                        BYTES_LITERAL("this port has no such gRPC service"));
        return false;
    }
    return true;
}

static void hand_out_call(struct http_grpc_call *call)
{
    struct http_request *request = &call->exchange->request;
    struct http_server *server = request->server;
    call->exchange->handed_out = true;
    request->since = call->grpc->conn->since = loop_now(server->loop);
    metric_add(&server->stats.requests, 1);
    server->on_request(request);
}

static void dispatch_call_and_deliver_body(struct http_grpc_call *call)
{
    if (call->has_head && call->exchange != NULL && !call->exchange->handed_out &&
        parse_call_head(call)) {
        call->exchange->request.in_pieces = true;
        hand_out_call(call);
    }
    struct http_exchange *exchange = call->exchange;
    if (exchange == NULL) {
        release_received_data(call);
    } else if (exchange->on_piece != NULL && (call->data.len > 0 || call->has_ended)) {
        void (*on_piece)(struct http_request *, struct bytes) = exchange->on_piece;
        exchange->on_piece = NULL;
        exchange->request.in_pieces = !call->has_ended;
        on_piece(&exchange->request, buf_bytes(&call->data));
        release_received_data(call);
    }
}

/* ---- services: whole messages and the bidirectional stream ----------------------------------- */

/* Returns the size of the framed message that `data` begins with, as far as it is known. */
static size_t announced_size(struct bytes data)
{
    return GRPC_MESSAGE_HEAD +
           (data.len < GRPC_MESSAGE_HEAD ? 0 : (size_t)get_u32_be(data.data + 1));
}

static void open_stream(struct http_grpc_call *call)
{
    struct http_grpc_session *grpc = call->grpc;
    if (grpc->stream != NULL) {
        respond_to_call(call, GRPC_INVALID_ARGUMENT,
                        BYTES_LITERAL("this connection already has a stream"));
        return;
    }
    grpc->stream = call;
    grpc->stream_owner = grpc->conn->server->grpc_service->on_open(&call->exchange->request, call);
    submit_response(call, GRPC_OK, BYTES_LITERAL(""));
}

/* Passes on the complete messages. The rest stays within half of the flow-control window, above
 * which nghttp2 would never reopen it. Returns false for a compressed or oversized message. */
static bool receive_stream_messages(struct http_grpc_call *call)
{
    struct http_grpc_session *grpc = call->grpc;
    struct bytes rest = buf_bytes(&call->data);
    for (size_t size; (size = announced_size(rest)) <= rest.len; rest = bytes_from(rest, size)) {
        if (rest.data[0] != 0 || size > GRPC_MESSAGE_HEAD + HTTP_GRPC_STREAM_MESSAGE_MAX) {
            return false;
        }
        grpc->conn->server->grpc_service->on_message(
            grpc->stream_owner, bytes_from(bytes_of(rest.data, size), GRPC_MESSAGE_HEAD));
    }
    const bool fits = announced_size(rest) <= GRPC_MESSAGE_HEAD + HTTP_GRPC_STREAM_MESSAGE_MAX;
    const size_t used = call->data.len - rest.len;
    if (used > 0) {
        check_allocated(nghttp2_session_consume(grpc->session, call->id, used) == 0);
        buf_consume(&call->data, used);
    }
    if (call->data.len == 0) {
        buf_done(&call->data);
    }
    return fits;
}

static void serve_stream(struct http_grpc_call *call)
{
    struct http_grpc_session *grpc = call->grpc;
    if (!receive_stream_messages(call)) {
        check_allocated(
            nghttp2_submit_rst_stream(grpc->session, 0, call->id, NGHTTP2_ENHANCE_YOUR_CALM) == 0);
        end_stream(grpc);
        return;
    }
    if (call->has_ended) {
        end_stream(grpc);
    }
    /* `response` is freed only once all of it is taken, which bounds its size. */
    while (call == grpc->stream && call->response.len < SEND_ENOUGH) {
        const struct bytes message =
            grpc->conn->server->grpc_service->next_message(grpc->stream_owner);
        if (message.len == 0) {
            break;
        }
        append_message(call, message);
    }
    if (call->response.len > 0 || call != grpc->stream) {
        /* The other error says that the stream was not waiting for data. */
        check_allocated(nghttp2_session_resume_data(grpc->session, call->id) != NGHTTP2_ERR_NOMEM);
    }
}

/* Moves the received data to the request's body. Returns false if it has ended the call. */
static bool collect_message(struct http_grpc_call *call)
{
    struct buf *content = &call->exchange->content;
    const uint64_t limit = call->grpc->conn->server->limits.http1.body_max_bytes;
    const bool fits = buf_append(content, buf_bytes(&call->data)) == ERR_OK;
    release_received_data(call);
    if (!fits || announced_size(buf_bytes(content)) > limit) {
        char text[96];
        (void)snprintf(text, sizeof(text), "the request is too large: the limit is %llu bytes",
                       (unsigned long long)limit);
        respond_to_call(call, GRPC_RESOURCE_EXHAUSTED, bytes_of_str(text));
        return false;
    }
    if (call->grpc->collected + content->len > COLLECTED_MESSAGES * limit) {
        respond_to_call(call, GRPC_UNAVAILABLE,
                        BYTES_LITERAL("too many large requests at the same time: retry this one"));
        return false;
    }
    return true;
}

static void hand_out_message(struct http_grpc_call *call)
{
    struct grpc_message message;
    if (!grpc_message_read(buf_bytes(&call->exchange->content), &message)) {
        respond_to_call(call, GRPC_INVALID_ARGUMENT,
                        BYTES_LITERAL("a unary call must have exactly one message"));
    } else if (message.is_compressed) {
        respond_to_call(call, GRPC_UNIMPLEMENTED,
                        BYTES_LITERAL("compressed messages are not supported on this port"));
    } else {
        call->exchange->request.body = message.bytes;
        hand_out_call(call);
    }
}

static bool is_with_server(const struct http_grpc_call *call)
{
    return call->exchange != NULL && !call->exchange->handed_out;
}

static void serve_call_of_service(struct http_grpc_call *call)
{
    struct http_grpc_session *grpc = call->grpc;
    if (is_with_server(call) && call->has_head && !call->exchange->request.is_grpc &&
        parse_call_head(call) &&
        bytes_eq_str(call->exchange->request.path, grpc->conn->server->grpc_service->stream_path)) {
        open_stream(call);
    }
    if (call == grpc->stream) {
        serve_stream(call);
        return;
    }
    if (is_with_server(call) && collect_message(call) && call->has_ended &&
        grpc->waiting_bytes < SEND_MAX) {
        hand_out_message(call);
    }
    release_received_data(call);
    grpc->waiting_bytes += call->response.len;
    if (is_with_server(call)) {
        const struct http_exchange *exchange = call->exchange;
        const size_t head = sizeof(*exchange) + sizeof(*exchange->head) + exchange->head_bytes.len;
        grpc->collected += head + exchange->content.len;
        grpc->announced +=
            head + max_u64(announced_size(buf_bytes(&exchange->content)), exchange->content.len);
    }
}

static void serve_calls_of_service(struct http_grpc_session *grpc)
{
    const size_t announced = grpc->announced;
    grpc->collected = grpc->announced = grpc->waiting_bytes = 0;
    LIST_FOREACH_ENTRY (struct http_grpc_call, call, &grpc->calls, link) {
        serve_call_of_service(call);
    }
    if (grpc->announced > announced) {
        inflow_release(&grpc->conn->inflow); /* its reservation does not cover the new message */
    }
}

void http_grpc_add_inflow(const struct http_grpc_session *grpc, size_t *held, size_t *size)
{
    *held += grpc->collected;
    *size += grpc->announced;
}

void http_server_grpc_service(struct http_server *server, const struct http_grpc_service *service)
{
    http_server_grpc(server, BYTES_LITERAL("/"));
    server->grpc_service = service;
}

void *http_grpc_stream_owner(const struct http_request *request)
{
    const struct http_grpc_call *call =
        CONTAINER_OF_CONST(request, struct http_exchange, request)->call;
    return call == NULL ? NULL : call->grpc->stream_owner;
}

void http_grpc_stream_wake(struct http_grpc_call *stream)
{
    http_conn_wake(stream->grpc->conn);
}

void http_grpc_stream_abort(struct http_grpc_call *stream)
{
    http_conn_close(stream->grpc->conn);
}

/* ---- the connection -------------------------------------------------------------------------- */

static void on_frames_written(struct tcp_send_req *req, enum err err)
{
    struct http_grpc_session *grpc = CONTAINER_OF(req, struct http_grpc_session, send);
    grpc->is_sending = false;
    /* Most connections of a service are idle. */
    buf_recycle(&grpc->out, grpc->conn->server->grpc_service != NULL ? 0 : SEND_MAX);
    if (err != ERR_OK) {
        http_conn_close(grpc->conn);
    }
    http_conn_wake(grpc->conn);
}

/* Returns false if the session has failed. */
static bool send_frames(struct http_grpc_session *grpc)
{
    for (ssize_t size = 1; size > 0 && grpc->out.len < SEND_ENOUGH;) {
        const uint8_t *frames = NULL;
        size = nghttp2_session_mem_send(grpc->session, &frames);
        if (size < 0 || buf_append(&grpc->out, bytes_of(frames, (size_t)size)) != ERR_OK) {
            return false;
        }
    }
    if (grpc->out.len > 0) {
        grpc->is_sending = true;
        grpc->iov = (struct iovec){grpc->out.data, grpc->out.len};
        conn_send(&grpc->conn->net, &grpc->send, &grpc->iov, 1, on_frames_written);
    }
    return true;
}

bool http_grpc_work(struct http_grpc_session *grpc)
{
    nghttp2_session *session = grpc->session;
    if (grpc->conn->server->grpc_service != NULL) {
        serve_calls_of_service(grpc);
    } else {
        LIST_FOREACH_ENTRY (struct http_grpc_call, call, &grpc->calls, link) {
            dispatch_call_and_deliver_body(call);
        }
    }
    if (grpc->conn->state == HTTP_CLOSING) {
        return false; /* a callback has aborted the stream */
    }
    if (grpc->conn->draining && !grpc->sent_goaway) {
        const int32_t last = nghttp2_session_get_last_proc_stream_id(session);
        check_allocated(nghttp2_submit_goaway(session, 0, last, NGHTTP2_NO_ERROR, NULL, 0) == 0);
        grpc->sent_goaway = true;
    }
    if (!grpc->is_sending && !send_frames(grpc)) {
        return false;
    }
    const bool is_over = grpc->conn->ended || nghttp2_session_want_read(session) == 0;
    return grpc->is_sending || !is_over;
}

bool http_grpc_reads(const struct http_grpc_session *grpc)
{
    return !grpc->is_sending;
}

bool http_grpc_feed(struct http_grpc_session *grpc, struct bytes data)
{
    return nghttp2_session_mem_recv(grpc->session, data.data, data.len) >= 0;
}

struct http_grpc_session *http_grpc_open(struct http_conn *conn)
{
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
         conn->server->grpc_service != NULL ? SERVICE_CALLS_MAX : CALLS_MAX},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, CALL_HEAD_MAX}};
    struct http_grpc_session *grpc = mem_alloc(sizeof(*grpc));
    grpc->conn = conn;
    list_init(&grpc->calls);
    buf_init(&grpc->out, SEND_MAX);

    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *option = NULL;
    check_allocated(nghttp2_session_callbacks_new(&callbacks) == 0 &&
                    nghttp2_option_new(&option) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_received);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data_chunk);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, reset_stream_after_early_reply);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_closed_streams(option, 1);
    check_allocated(nghttp2_session_server_new2(&grpc->session, callbacks, grpc, option) == 0 &&
                    nghttp2_submit_settings(grpc->session, 0, settings, COUNT_OF(settings)) == 0);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    return grpc;
}

void http_grpc_free(struct http_grpc_session *grpc)
{
    while (!list_empty(&grpc->calls)) {
        free_call(CONTAINER_OF(grpc->calls.next, struct http_grpc_call, link));
    }
    nghttp2_session_del(grpc->session);
    buf_done(&grpc->out);
    mem_free(grpc);
}
