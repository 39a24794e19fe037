/* Implements the gRPC health check and the HTTP/2 PING check of the prober. nghttp2 does the
 * framing.
 *
 * Sources: RFC 9113 (section 6.7: PING; section 3.3: prior knowledge, without upgrade); "gRPC over
 * HTTP2" and "GRPC Health Checking Protocol" of the gRPC project. The server responds to POST
 * /grpc.health.v1.Health/Check with status 200 and the trailer grpc-status: 0. The grpc module
 * encodes the request and decodes the response. */
#include "grpc/grpc_health.h"
#include "http1/http1_trace.h"
#include "mem/mem.h"
#include "prober/prober_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    /* most bytes accepted from a server before its response is complete */
    RECEIVED_MAX = 256 * 1024,
    SEND_BUFFER_MAX = 64 * 1024,
    MESSAGE_MAX = 4096,
    WHY_MAX = 320
};

struct h2_attempt {
    struct probe *probe;
    struct conn conn;
    struct loop_timer timer;
    nghttp2_session *session;
    struct tcp_send_req send;
    struct iovec iov;
    struct buf out;
    struct buf request; /* the part of the request message not yet sent */
    struct buf message; /* the response message */
    size_t received;
    uint64_t http_status;
    uint64_t grpc_status;
    bool has_grpc_status;
    bool is_sending;
    bool has_result; /* the result in `why` is final */
    enum err connect_err;
    char grpc_message[WHY_MAX / 2]; /* value of the grpc-message field */
    char why[WHY_MAX];              /* reason for the failure; "" if the check passes */
};

/* ---- ending an attempt ----------------------------------------------------------------------- */

static void on_h2_closed(struct conn *conn)
{
    struct h2_attempt *h2 = CONTAINER_OF(conn, struct h2_attempt, conn);
    struct probe *probe = h2->probe;
    char text[PROBE_TEXT_MAX];
    nghttp2_session_del(h2->session);
    buf_done(&h2->out);
    buf_done(&h2->request);
    buf_done(&h2->message);
    if (h2->connect_err != ERR_OK) {
        probe_try_next_address_or_fail(probe, h2->connect_err, h2->why);
    } else if (h2->why[0] != '\0') {
        probe_fail(probe, h2->why);
    } else if (probe->kind == &PROBE_H2PING) {
        probe_finish_attempt(probe, REGISTRY_PASSING, BYTES_LITERAL("HTTP2 ping was successful"));
    } else {
        (void)snprintf(text, sizeof(text), "gRPC check %.*s: success",
                       BYTES_PRINT(probe->def.target));
        probe_finish_attempt(probe, REGISTRY_PASSING, bytes_of_str(text));
    }
}

/* Records the result and closes the connection. Only the first call has an effect. */
static void finish_h2_attempt(struct h2_attempt *h2, const char *why)
{
    if (h2->has_result) {
        return;
    }
    h2->has_result = true;
    (void)snprintf(h2->why, sizeof(h2->why), "%s", why);
    loop_timer_cancel(h2->probe->prober->loop, &h2->timer);
    conn_close(&h2->conn, on_h2_closed);
}

static void cancel_h2_attempt(struct probe *probe)
{
    finish_h2_attempt(probe->attempt, "stopped");
}

static void on_h2_timeout(struct loop_timer *timer)
{
    finish_h2_attempt(CONTAINER_OF(timer, struct h2_attempt, timer), probe_error_text(ERR_TIMEOUT));
}

/* ---- the gRPC response ----------------------------------------------------------------------- */

static void evaluate_grpc_response(struct h2_attempt *h2, uint32_t reset)
{
    static const char *const states[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
    static const char *const codes[] = {
        "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
        "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
        "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
        "DataLoss", "Unauthenticated"};
    char why[WHY_MAX] = "";
    uint64_t serving = 0;
    if (h2->has_grpc_status && h2->grpc_status != 0) {
        bool is_known = h2->grpc_status < COUNT_OF(codes);
        (void)snprintf(why, sizeof(why), "rpc error: code = %s desc = %s",
                       is_known ? codes[h2->grpc_status] : "Unknown", h2->grpc_message);
    } else if (!h2->has_grpc_status && reset != NGHTTP2_NO_ERROR) {
        (void)snprintf(why, sizeof(why), "the call was reset: %s", nghttp2_http2_strerror(reset));
    } else if (!h2->has_grpc_status || h2->http_status != 200 ||
               grpc_health_decode_response(buf_bytes(&h2->message), &serving) != ERR_OK) {
        (void)snprintf(why, sizeof(why), "the response (HTTP %u) is not a gRPC health response",
                       (unsigned)h2->http_status);
    } else if (serving != GRPC_SERVING) {
        (void)snprintf(why, sizeof(why), "serving status: %s",
                       states[serving < COUNT_OF(states) ? serving : 0]);
    }
    finish_h2_attempt(h2, why);
}

static void store_grpc_error_message(struct h2_attempt *h2, struct bytes value)
{
    struct buf plain;
    buf_init(&plain, value.len + 1);
    value = text_percent_decode(value, false, &plain) == ERR_OK ? buf_bytes(&plain) : value;
    (void)snprintf(h2->grpc_message, sizeof(h2->grpc_message), "%.*s", BYTES_PRINT(value));
    buf_done(&plain);
}

static int on_h2_header(nghttp2_session *session, const nghttp2_frame *frame, nghttp2_rcbuf *name,
                        nghttp2_rcbuf *value, uint8_t flags, void *self)
{
    struct h2_attempt *h2 = self;
    const nghttp2_vec raw[] = {nghttp2_rcbuf_get_buf(name), nghttp2_rcbuf_get_buf(value)};
    struct bytes key = bytes_of(raw[0].base, raw[0].len);
    struct bytes text = bytes_of(raw[1].base, raw[1].len);
    (void)session;
    (void)frame;
    (void)flags;
    if (bytes_eq_str(key, ":status") && text_parse_u64(text, &h2->http_status) != ERR_OK) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    if (bytes_eq_str(key, "grpc-status")) {
        h2->has_grpc_status = text_parse_u64(text, &h2->grpc_status) == ERR_OK;
    } else if (bytes_eq_str(key, "grpc-message") && text.len > 0) {
        store_grpc_error_message(h2, text);
    }
    return 0;
}

static int on_h2_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *data,
                      size_t len, void *self)
{
    struct h2_attempt *h2 = self;
    (void)session;
    (void)flags;
    (void)stream;
    if (buf_append(&h2->message, bytes_of(data, len)) != ERR_OK) {
        evaluate_grpc_response(h2, NGHTTP2_NO_ERROR);
    }
    return 0;
}

static int on_h2_stream_end(nghttp2_session *session, int32_t stream, uint32_t code, void *self)
{
    (void)session;
    (void)stream;
    evaluate_grpc_response(self, code);
    return 0;
}

static int on_h2_frame(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    struct h2_attempt *h2 = self;
    (void)session;
    if (h2->probe->kind == &PROBE_H2PING && frame->hd.type == NGHTTP2_PING &&
        (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
        finish_h2_attempt(h2, "");
    }
    return 0;
}

/* ---- the connection -------------------------------------------------------------------------- */

static void send_pending_h2_frames(struct h2_attempt *h2);

static void on_h2_sent(struct tcp_send_req *req, enum err err)
{
    struct h2_attempt *h2 = CONTAINER_OF(req, struct h2_attempt, send);
    h2->is_sending = false;
    if (err == ERR_OK) { /* A send error will be noticed when receiving. */
        send_pending_h2_frames(h2);
    }
}

static void send_pending_h2_frames(struct h2_attempt *h2)
{
    if (h2->is_sending || h2->has_result) {
        return;
    }
    const uint8_t *data = NULL;
    ssize_t len;
    buf_clear(&h2->out);
    while ((len = nghttp2_session_mem_send(h2->session, &data)) > 0 &&
           buf_append(&h2->out, bytes_of(data, (size_t)len)) == ERR_OK) {
    }
    if (len != 0 || nghttp2_session_want_read(h2->session) == 0) {
        finish_h2_attempt(h2, "the server does not support HTTP/2 or ended the session");
    }
    if (!h2->has_result && h2->out.len > 0) {
        h2->iov = (struct iovec){h2->out.data, h2->out.len};
        h2->is_sending = true;
        conn_send(&h2->conn, &h2->send, &h2->iov, 1, on_h2_sent);
    }
}

static void on_h2_bytes(struct conn *conn, enum err err, struct bytes data)
{
    struct h2_attempt *h2 = CONTAINER_OF(conn, struct h2_attempt, conn);
    h2->received += data.len;
    if (err != ERR_OK || data.len == 0) {
        const char *refusal = conn_tls(conn) != NULL ? tls_reason(conn_tls(conn)) : "";
        finish_h2_attempt(h2, refusal[0] != '\0'
                                  ? refusal
                                  : "the server closed the connection without a response");
    } else if (h2->received > RECEIVED_MAX ||
               nghttp2_session_mem_recv(h2->session, data.data, data.len) < 0) {
        finish_h2_attempt(h2, "the response is not valid HTTP/2");
    } else {
        send_pending_h2_frames(h2);
    }
}

static ssize_t provide_request_body(nghttp2_session *session, int32_t stream, uint8_t *to,
                                    size_t capacity, uint32_t *flags, nghttp2_data_source *source,
                                    void *self)
{
    struct buf *request = source->ptr;
    size_t len = request->len < capacity ? request->len : capacity;
    (void)session;
    (void)stream;
    (void)self;
    memcpy(to, request->data, len);
    buf_consume(request, len);
    *flags |= request->len == 0 ? (uint32_t)NGHTTP2_DATA_FLAG_EOF : 0;
    return (ssize_t)len;
}

nghttp2_data_provider probe_h2_body_provider(struct buf *body)
{
    return (nghttp2_data_provider){.source.ptr = body, .read_callback = provide_request_body};
}

static nghttp2_nv make_h2_header(const char *name, struct bytes value)
{
    /* nghttp2 copies the name and the value, and modifies neither. */
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value.data, strlen(name),
                        value.len, NGHTTP2_NV_FLAG_NONE};
}

static bool submit_grpc_health_request(struct h2_attempt *h2)
{
    const struct registry_check_def *def = &h2->probe->def;
    struct bytes authority = bytes_of(def->target.data, bytes_find(def->target, '/'));
    struct bytes service = bytes_from(def->target, authority.len);
    CHECK_OK(
        grpc_health_encode_request(bytes_from(service, service.len > 0 ? 1 : 0), &h2->request));
    const nghttp2_nv fields[] = {
        make_h2_header(":method", BYTES_LITERAL("POST")),
        make_h2_header(":scheme", bytes_of_str(def->tcp_tls ? "https" : "http")),
        make_h2_header(":path", BYTES_LITERAL("/grpc.health.v1.Health/Check")),
        make_h2_header(":authority", def->tls_name.len > 0 ? def->tls_name : authority),
        make_h2_header("content-type", BYTES_LITERAL("application/grpc")),
        make_h2_header("te", BYTES_LITERAL("trailers")),
        make_h2_header("user-agent", BYTES_LITERAL(PROBE_USER_AGENT)),
        make_h2_header("traceparent", BYTES_LITERAL(HTTP1_PROBE_TRACEPARENT)),
        make_h2_header("b3", BYTES_LITERAL(HTTP1_PROBE_B3)),
    };
    const nghttp2_data_provider body = probe_h2_body_provider(&h2->request);
    return nghttp2_submit_request(h2->session, NULL, fields, COUNT_OF(fields), &body, NULL) > 0;
}

static bool start_h2_session(struct h2_attempt *h2)
{
    const nghttp2_settings_entry no_push = {NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
    nghttp2_session_callbacks *callbacks = NULL;
    if (nghttp2_session_callbacks_new(&callbacks) != 0) {
        return false;
    }
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_h2_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_h2_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_h2_stream_end);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_h2_frame);
    int rc = nghttp2_session_client_new(&h2->session, callbacks, h2);
    nghttp2_session_callbacks_del(callbacks);
    if (rc != 0 || nghttp2_submit_settings(h2->session, NGHTTP2_FLAG_NONE, &no_push, 1) != 0) {
        return false;
    }
    return h2->probe->kind == &PROBE_GRPC
               ? submit_grpc_health_request(h2)
               : nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, NULL) == 0;
}

static void on_h2_connect(struct conn *conn, enum err err)
{
    struct h2_attempt *h2 = CONTAINER_OF(conn, struct h2_attempt, conn);
    if (h2->has_result) {
        return;
    }
    if (err != ERR_OK) {
        h2->connect_err = err;
        finish_h2_attempt(h2, conn_tls(conn) != NULL ? tls_reason(conn_tls(conn)) : "");
    } else if (!start_h2_session(h2)) {
        finish_h2_attempt(h2, probe_error_text(ERR_FULL));
    } else {
        conn_recv_start(conn, on_h2_bytes);
        send_pending_h2_frames(h2);
    }
}

static void start_h2_attempt(struct probe *probe)
{
    struct loop *loop = probe->prober->loop;
    struct h2_attempt *h2 = mem_alloc(sizeof(*h2));
    probe->attempt = h2;
    h2->probe = probe;
    buf_init(&h2->out, SEND_BUFFER_MAX);
    buf_init(&h2->request, (size_t)REGISTRY_URL_MAX * 2);
    buf_init(&h2->message, MESSAGE_MAX);
    if (probe_connect(probe, &h2->conn, BYTES_LITERAL("\x02h2"), on_h2_connect)) {
        loop_timer_after(loop, &h2->timer, CLK_MS(probe->def.timeout_ms), on_h2_timeout);
    }
}

const struct probe_type_ops PROBE_GRPC = {"gRPC check", start_h2_attempt, cancel_h2_attempt};
const struct probe_type_ops PROBE_H2PING = {"HTTP2 ping", start_h2_attempt, cancel_h2_attempt};
