/* Serves unary gRPC calls on a connection of the HTTP server, with nghttp2.
 *
 * Each call becomes an exchange with an HTTP/1.1 head and a streamed body, so that handlers route
 * and authorize it like any other request. The handler's response becomes the call's result.
 *
 * Invariants:
 *   1. Handlers get requests and their pieces only from http_grpc_work, and calls are freed only
 *      inside nghttp2. A handler may therefore end any request at any time.
 *   2. Flow-control windows reopen only for data that a handler has taken, so a connection buffers
 *      at most HTTP/2's initial window of 64 KiB.
 *   3. Nothing is read while output is being sent, so responses cannot pile up.
 *
 * Sources: RFC 9113; "gRPC over HTTP2" of the gRPC project. */
#include "http/http_priv.h"

#include "grpc/grpc_call.h"
#include "grpc/grpc_message.h"
#include "text/text.h"

#include <nghttp2/nghttp2.h>

enum {
    CALLS_MAX = 16, /* concurrent calls on one connection */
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
    struct buf response;            /* the part of the response message that is not yet sent */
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
    (void)self;
    struct buf *response = source->ptr;
    size = size < response->len ? size : response->len;
    memcpy(dest, response->data, size);
    buf_consume(response, size);
    if (response->len == 0) {
        const nghttp2_nv status = make_header_field("grpc-status", BYTES_LITERAL("0"));
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        check_allocated(nghttp2_submit_trailer(session, id, &status, 1) == 0);
    }
    return (ssize_t)size;
}

/* Ends a call with `status`. `content` is the response message, or the text of a failure. */
static void respond_to_call(struct http_grpc_call *call, enum grpc_status status,
                            struct bytes content)
{
    uint8_t scratch[3 * STATUS_TEXT_MAX];
    struct buf text = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    char digits[TEXT_U64_MAX];
    if (status == GRPC_OK) {
        struct writer out = writer_of(&call->response);
        grpc_message_write(&out, content);
        CHECK(out.err == ERR_OK);
    } else {
        content.len = content.len < STATUS_TEXT_MAX ? content.len : STATUS_TEXT_MAX;
        CHECK_OK(text_percent_encode(text_trim(content), " !\"'(),/:;=", &text));
    }
    const nghttp2_nv fields[] = {
        make_header_field(":status", BYTES_LITERAL("200")),
        make_header_field("content-type", BYTES_LITERAL("application/grpc")),
        make_header_field("grpc-status", text_u64(status, digits)),
        make_header_field("grpc-message", buf_bytes(&text))};
    const nghttp2_data_provider body = {{.ptr = &call->response}, supply_response_to_nghttp2};
    check_allocated(nghttp2_submit_response(call->grpc->session, call->id, fields,
                                            status == GRPC_OK ? 2 : COUNT_OF(fields),
                                            status == GRPC_OK ? &body : NULL) == 0);
    free_call_http_exchange(call);
}

void http_grpc_respond(struct http_exchange *exchange, const struct http_answer *answer)
{
    /* Clients retry after UNAVAILABLE, but not after the RESOURCE_EXHAUSTED that 429 maps to. */
    const enum grpc_status status = answer->status == 200   ? GRPC_OK
                                    : answer->status == 429 ? GRPC_UNAVAILABLE
                                                            : grpc_status_from_http(answer->status);
    respond_to_call(exchange->call, status, answer->body);
}

void http_grpc_cancel(struct http_exchange *exchange)
{
    respond_to_call(exchange->call, GRPC_UNAVAILABLE,
                    BYTES_LITERAL("the call was canceled: retry it"));
}

static void free_call(struct http_grpc_call *call)
{
    struct http_exchange *exchange = call->exchange;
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

static void dispatch_call(struct http_grpc_call *call)
{
    struct http_exchange *exchange = call->exchange;
    struct http_request *request = &exchange->request;
    struct http_server *server = request->server;
    struct buf *head = &exchange->head_bytes;
    CHECK_OK(buf_append(head, BYTES_LITERAL("\r\n")));
    if (http1_head_parse(exchange->head, head->data, head->len) != ERR_OK) {
        respond_to_call(call, GRPC_INVALID_ARGUMENT,
                        BYTES_LITERAL("the call's metadata is malformed"));
        return;
    }
    http_request_fill(exchange);
    if (!bytes_has_prefix(request->path, server->grpc_prefix)) {
        respond_to_call(call, GRPC_UNIMPLEMENTED,
                        BYTES_LITERAL("this port has no such gRPC service"));
        return;
    }
    request->is_grpc = request->in_pieces = exchange->handed_out = true;
    request->since = call->grpc->conn->since = loop_now(server->loop);
    metric_add(&server->stats.requests, 1);
    server->on_request(request);
}

static void dispatch_call_and_deliver_body(struct http_grpc_call *call)
{
    if (call->has_head && call->exchange != NULL && !call->exchange->handed_out) {
        dispatch_call(call);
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

/* ---- the connection -------------------------------------------------------------------------- */

static void on_frames_written(struct tcp_send_req *req, enum err err)
{
    struct http_grpc_session *grpc = CONTAINER_OF(req, struct http_grpc_session, send);
    grpc->is_sending = false;
    buf_clear(&grpc->out);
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
    LIST_FOREACH_ENTRY (struct http_grpc_call, call, &grpc->calls, link) {
        dispatch_call_and_deliver_body(call);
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
    static const nghttp2_settings_entry SETTINGS[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, CALLS_MAX},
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
                    nghttp2_submit_settings(grpc->session, 0, SETTINGS, COUNT_OF(SETTINGS)) == 0);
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
