/* Implements GET /loki/api/v1/tail, which streams a live tail (tails.h) over a WebSocket.
 *
 *   parameters --> tail_open --> begun: 101 --> messages, as fast as the client reads them
 *
 * The handshake is completed only after the tail has begun. Errors are therefore reported as HTTP
 * responses, and every line pushed after the 101 is delivered. A node that stops closes the
 * connection without a close frame, because that makes logcli reconnect. */
#include "http/http_websocket.h"
#include "loki_api/loki_api_priv.h"
#include "tails/tails.h"
#include "telemetry_http/scope.h"
#include "text/text.h"
#include "websocket/websocket.h"

/* ping interval: proxies close idle connections, and the client may have disappeared */
#define TAIL_PING CLK_S(25)

enum {
    TAIL_LIMIT_DEFAULT = 100,
    TAIL_LIMIT_MAX = 5000,
    /* bytes written per round; the backlog stays in the tail's queue, where readers share it */
    TAIL_ROUND_BYTES = 32 * 1024,
    TAIL_NOTICES_MAX = 1024 * 1024,
    TAIL_CLOSE_POLICY = 1008
};

/* State of one tail connection. Allocated by web_op_new. */
struct loki_tail_connection {
    struct web_op op; /* must be the first member */
    struct web_ask request;
    struct telemetry_scope scope;
    struct live_tail tail;
    struct websocket_reader frames;
    struct loop_timer ping;
    bool waits; /* true while waiting for the client to read the data already written */
};

/* ---- messages, each sent as one WebSocket frame ---------------------------------------------- */

/* Starts a JSON message, reserving space for the WebSocket frame header. Returns the offset of that
 * space in `to`. */
static size_t begin_tail_message(struct json_out *out, struct buf *to)
{
    static const uint8_t scratch[WEBSOCKET_HEAD_MAX];
    size_t at = to->len;
    json_out_init(out, to, false);
    out->err = buf_append(to, bytes_of(scratch, sizeof(scratch)));
    json_out_object(out);
    json_out_key(out, "streams");
    return at;
}

static enum err end_tail_message(struct json_out *out, size_t at)
{
    json_out_object_end(out);
    if (out->err == ERR_OK) {
        uint8_t *frame = out->to->data + at;
        size_t len = out->to->len - at - WEBSOCKET_HEAD_MAX;
        size_t head = websocket_write_head(WEBSOCKET_TEXT, len, frame);
        memmove(frame + head, frame + WEBSOCKET_HEAD_MAX, len);
        out->to->len = at + head + len;
    }
    return out->err;
}

static enum err encode_plain_tail_message(const struct search_line *lines, size_t count,
                                          struct buf *to)
{
    struct json_out out;
    size_t at = begin_tail_message(&out, to);
    loki_write_lines(&out, lines, count, false);
    return end_tail_message(&out, at);
}

static enum err encode_categorized_tail_message(const struct search_line *lines, size_t count,
                                                struct buf *to)
{
    struct json_out out;
    size_t at = begin_tail_message(&out, to);
    loki_write_lines(&out, lines, count, true);
    json_out_field_raw(&out, "encodingFlags", BYTES_LITERAL("[\"categorize-labels\"]"));
    return end_tail_message(&out, at);
}

static void write_dropped_entries(struct json_out *out, struct bytes dropped)
{
    json_out_field_array(out, "dropped_entries");
    for (struct reader from = reader_of(dropped); reader_left(&from) > 0;) {
        char digits[TEXT_U64_MAX];
        json_out_object(out);
        json_out_field_bytes(out, "timestamp", text_u64(read_u64(&from), digits));
        json_out_key(out, "labels");
        telemetry_write_label_set(out, read_blob(&from, dropped.len));
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void encode_drop_report_or_warnings(const struct live_tail_item *item, struct buf *to)
{
    struct json_out out;
    size_t at = begin_tail_message(&out, to);
    json_out_raw(&out, BYTES_LITERAL("[]"));
    if (item->dropped_count > 0) {
        write_dropped_entries(&out, item->dropped);
        json_out_field_u64(&out, "dropped_lines", item->dropped_count);
    } else {
        json_out_field_array(&out, "warnings");
        for (struct reader from = reader_of(item->warnings); reader_left(&from) > 0;) {
            json_out_bytes(&out, read_blob(&from, item->warnings.len));
        }
        json_out_array_end(&out);
    }
    CHECK_OK(end_tail_message(&out, at));
}

/* ---- the connection -------------------------------------------------------------------------- */

static void cancel_tail(struct web_op *op)
{
    struct loki_tail_connection *tail = CONTAINER_OF(op, struct loki_tail_connection, op);
    loop_timer_cancel(op->frontend->web->loop, &tail->ping);
    tail_close(&tail->tail);
    telemetry_scope_done(&tail->scope);
}

/* Sends a WebSocket control frame. The frame is dropped if the client has too much unread data. */
static void send_control_frame(struct loki_tail_connection *tail, enum websocket_opcode opcode,
                               struct bytes payload)
{
    uint8_t frame[WEBSOCKET_CONTROL_FRAME_MAX];
    enum err err =
        http_respond_write(tail->op.request, websocket_build_control_frame(opcode, payload, frame));
    (void)err;
}

static void close_tail_connection(struct loki_tail_connection *tail, unsigned status,
                                  const char *why)
{
    struct http_request *request = tail->op.request;
    uint8_t payload[WEBSOCKET_CONTROL_MAX] = {(uint8_t)(status >> 8), (uint8_t)status};
    memcpy(payload + 2, why, strlen(why));
    send_control_frame(tail, WEBSOCKET_CLOSE, bytes_of(payload, 2 + strlen(why)));
    cancel_tail(&tail->op);
    web_op_end(&tail->op);
    http_respond_end(request);
}

static void send_pending_tail_items(struct loki_tail_connection *tail);

static void on_tail_writable(struct http_request *request)
{
    struct loki_tail_connection *tail = request->user;
    tail->waits = false;
    send_pending_tail_items(tail);
}

static void send_pending_tail_items(struct loki_tail_connection *tail)
{
    if (!telemetry_scope_is_readable(&tail->scope, &tail->request)) {
        close_tail_connection(tail, TAIL_CLOSE_POLICY,
                              "denied: the token no longer has permission to read logs");
        return;
    }
    struct buf notices;
    buf_init(&notices, TAIL_NOTICES_MAX);
    enum err err = ERR_OK;
    size_t written = 0;
    for (struct live_tail_item item;
         err == ERR_OK && written < TAIL_ROUND_BYTES && tail_next(&tail->tail, &item);) {
        if (item.message.len == 0) {
            buf_clear(&notices);
            encode_drop_report_or_warnings(&item, &notices);
            item.message = buf_bytes(&notices);
        }
        err = http_respond_write(tail->op.request, item.message);
        written += item.message.len;
    }
    buf_done(&notices);
    /* The client has disconnected, or sends thousands of pings without reading the pongs. */
    if (err != ERR_OK) {
        close_tail_connection(tail, TAIL_CLOSE_POLICY, "full: the client is not reading");
    } else if (written > 0) {
        tail->waits = true;
        http_respond_on_room(tail->op.request, on_tail_writable);
    }
}

static void on_tail_items_available(struct live_tail *more)
{
    struct loki_tail_connection *tail = CONTAINER_OF(more, struct loki_tail_connection, tail);
    if (!tail->waits) {
        send_pending_tail_items(tail);
    }
}

/* Handles data from the client. Everything except ping and close frames is ignored. */
static void on_tail_client_data(struct http_request *request, struct bytes data)
{
    struct loki_tail_connection *tail = request->user;
    struct buf payload;
    buf_init(&payload, data.len);
    enum err err = websocket_read(&tail->frames, data, &payload);
    buf_done(&payload);
    if (tail->frames.is_pinged) {
        tail->frames.is_pinged = false;
        send_control_frame(tail, WEBSOCKET_PONG,
                           bytes_of(tail->frames.ping.data, tail->frames.ping.len));
    }
    if (err != ERR_OK || tail->frames.is_closed) {
        close_tail_connection(tail, err != ERR_OK ? WEBSOCKET_PROTOCOL_ERROR : WEBSOCKET_NORMAL,
                              "");
    }
}

static void on_tail_ping_timer(struct loop_timer *timer)
{
    struct loki_tail_connection *tail = CONTAINER_OF(timer, struct loki_tail_connection, ping);
    struct loop *loop = tail->op.frontend->web->loop;
    send_control_frame(tail, WEBSOCKET_PING, bytes_of(NULL, 0));
    loop_timer_after(loop, timer, TAIL_PING, on_tail_ping_timer);
}

static void on_tail_begun(struct live_tail *begun, enum err err, const char *why)
{
    struct loki_tail_connection *tail = CONTAINER_OF(begun, struct loki_tail_connection, tail);
    struct loop *loop = tail->op.frontend->web->loop;
    if (err != ERR_OK) {
        cancel_tail(&tail->op);
        web_op_end(&tail->op);
        telemetry_reject_query(tail->op.frontend, tail->op.request, err, why);
        return;
    }
    http_respond_websocket(tail->op.request, on_tail_client_data);
    http_request_rests(tail->op.request);
    loop_timer_after(loop, &tail->ping, TAIL_PING, on_tail_ping_timer);
    send_pending_tail_items(tail);
}

void loki_handle_tail(const struct web_ask *request)
{
    struct telemetry_param_parser params = telemetry_params_of(request);
    int64_t since = telemetry_param_duration(&params, "since", 3600 * TELEMETRY_SECOND);
    const struct live_tail requested = {
        .query = telemetry_param(&params, "query"),
        .start =
            telemetry_param_time(&params, "start", since < params.now ? params.now - since : 0),
        .limit = telemetry_param_bounded_uint(&params, "limit", TAIL_LIMIT_DEFAULT, TAIL_LIMIT_MAX),
        .write = loki_wants_categorized_labels(request->http) ? encode_categorized_tail_message
                                                              : encode_plain_tail_message,
        .begun = on_tail_begun,
        .more = on_tail_items_available};
    if (!http_websocket_is_upgrade(request->http->head, request->http->head_data)) {
        telemetry_params_fail(
            &params, "tail requires a WebSocket connection: open one, or use flotilla logs -f");
    }
    if (params.err != ERR_OK) {
        telemetry_reject_query(request->frontend, request->http, params.err, params.note.text);
        return;
    }
    struct loki_tail_connection *tail = web_op_new(request->frontend, request->http, sizeof(*tail));
    if (tail == NULL) {
        return;
    }
    tail->request = *request;
    tail->tail = requested;
    telemetry_scope_init(&tail->scope, request);
    enum err err = telemetry_scope_confine(&tail->scope, SEARCH_QUERY, QL_DIALECT_LOGQL,
                                           &tail->tail.query, &params.note);
    if (err == ERR_OK) {
        err = tail_open(telemetry_frontend_of(request)->cfg->tails, request->frontend->web->edge,
                        &tail->tail, &params.note);
    }
    if (err != ERR_OK) {
        telemetry_scope_done(&tail->scope);
        telemetry_reject_query(request->frontend, request->http, err, params.note.text);
        return;
    }
    tail->op.cancel = cancel_tail;
    tail->op.for_client_only = true;
    tail->op.is_endless = true;
    web_op_begin(&tail->op);
}
