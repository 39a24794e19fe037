/* Handles the HTTP/2 frames of one client connection, using nghttp2 (ADR 0023).
 *
 * Each stream is converted to an HTTP/1 request and goes through the same strict parser
 * (http2_stream.c).
 *
 * Only a stream's own window applies back-pressure: it opens when the instance has taken the bytes.
 * The connection's window opens on receipt, so a waiting stream never blocks another stream; the
 * node's memory budget (proxy_io/hold.h) bounds the sum. Responses wait in their streams until the
 * connection accepts them.
 *
 * Source: RFC 9113. */
#include "downstream/http2.h"

#include "check/check.h"
#include "downstream/client.h"
#include "downstream/http2_priv.h"
#include "mem/mem.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"

enum {
    REQUESTS_MAX = 100,      /* concurrent streams, not counting long-lived responses */
    STREAMS_MAX = 8192,      /* concurrent streams, including long-lived responses */
    CLIENT_ERRORS_MAX = 100, /* protocol errors before a client must reconnect */
    WINDOW = 1024 * 1024     /* flow-control window of the connection; each stream has 64 KiB */
};

bool gw_http2_is_preface(struct bytes data)
{
    return bytes_has_prefix(data, BYTES_LITERAL("PRI * HTTP/2.0\r\n"));
}

/* ---- nghttp2 frame callbacks ----------------------------------------------------------------- */

static struct gw_http2_stream *find_stream(nghttp2_session *session, int32_t id)
{
    return nghttp2_session_get_stream_user_data(session, id);
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    struct gw_http2_session *http2 = self;
    if (frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST) {
        http2->receiving = find_stream(session, frame->hd.stream_id);
        return 0;
    }
    /* Accept no stream after GOAWAY, even if that frame is still queued: it promises the client
     * that later streams were not processed. */
    struct gw_http2_stream *stream =
        http2->leaving ? NULL : gw_stream_new(http2, frame->hd.stream_id);
    http2->receiving = stream;
    if (stream == NULL) { /* the client may retry, here or elsewhere */
        return nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                         NGHTTP2_REFUSED_STREAM);
    }
    return nghttp2_session_set_stream_user_data(session, frame->hd.stream_id, stream);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *self)
{
    (void)session;
    (void)frame;
    (void)flags;
    struct gw_http2_stream *stream = ((struct gw_http2_session *)self)->receiving;
    if (stream != NULL) {
        gw_stream_on_header(stream, bytes_of(name, name_len), bytes_of(value, value_len));
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    (void)self;
    struct gw_http2_stream *stream = find_stream(session, frame->hd.stream_id);
    bool headers = frame->hd.type == NGHTTP2_HEADERS;
    if (stream == NULL || (!headers && frame->hd.type != NGHTTP2_DATA)) {
        return 0;
    }
    bool end = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    stream->request_complete = stream->request_complete || end;
    if (headers && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        gw_stream_start_exchange(stream);
    } else if (end) {
        gw_stream_on_body_end(stream);
    }
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data,
                   size_t len, void *self)
{
    (void)flags;
    (void)self;
    struct gw_http2_stream *stream = find_stream(session, id);
    if (stream == NULL || stream->request.exchange == NULL) {
        return nghttp2_session_consume(session, id, len); /* discard the data */
    }
    gw_stream_on_body(stream, bytes_of(data, len));
    return nghttp2_session_consume_connection(session, len);
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *self)
{
    (void)error;
    (void)self;
    struct gw_http2_stream *stream = find_stream(session, id);
    if (stream != NULL) {
        gw_stream_free(stream, GATEWAY_REASON_CLIENT_CLOSED);
    }
    return 0;
}

/* Counts stream resets caused by client errors, and sends GOAWAY at CLIENT_ERRORS_MAX. Each reset
 * frees a stream slot although an instance may already be working on the request, so deliberate
 * errors would let a client start unlimited concurrent requests. */
static void enforce_client_error_limit(struct gw_http2_session *http2, uint32_t error)
{
    bool by_client = error == NGHTTP2_PROTOCOL_ERROR || error == NGHTTP2_FLOW_CONTROL_ERROR ||
                     error == NGHTTP2_STREAM_CLOSED;
    http2->client_errors += by_client ? 1 : 0;
    if (http2->client_errors >= CLIENT_ERRORS_MAX) {
        gw_http2_send_goaway(http2);
    }
}

/* Resets a stream with NO_ERROR once its whole response is sent, because the rest of the request is
 * not needed (RFC 9113 section 8.1). Also counts the resets that were sent. */
static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame, void *self)
{
    if (frame->hd.type == NGHTTP2_RST_STREAM) {
        enforce_client_error_limit(self, frame->rst_stream.error_code);
    }
    struct gw_http2_stream *stream = find_stream(session, frame->hd.stream_id);
    bool ends = (frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS) &&
                (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (stream == NULL || !ends || stream->request_complete) {
        return 0;
    }
    return nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream->id, NGHTTP2_NO_ERROR);
}

/* ---- session lifecycle ----------------------------------------------------------------------- */

static nghttp2_session *open_session(struct gw_http2_session *http2)
{
    nghttp2_session_callbacks *callbacks = NULL;
    check_allocated(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
    return gw_h2_session_new(http2->edge, true, callbacks, http2);
}

struct gw_http2_session *gw_http2_new(struct gw_client *client)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, REQUESTS_MAX},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HTTP1_HEAD_MAX},
    };

    struct gw_http2_session *http2 = mem_alloc(sizeof(*http2));
    http2->client = client;
    http2->edge = client->edge;
    http2->streams_max = REQUESTS_MAX;
    list_init(&http2->streams);
    http2->session = open_session(http2);
    int rc =
        nghttp2_submit_settings(http2->session, NGHTTP2_FLAG_NONE, settings, COUNT_OF(settings));
    rc = rc == 0
             ? nghttp2_session_set_local_window_size(http2->session, NGHTTP2_FLAG_NONE, 0, WINDOW)
             : rc;
    check_allocated(rc == 0);
    return http2;
}

void gw_http2_free(struct gw_http2_session *http2, enum gateway_reason why)
{
    LIST_FOREACH_SAFE (link, after, &http2->streams) {
        gw_stream_free(CONTAINER_OF(link, struct gw_http2_stream, link), why);
    }
    gw_stream_free_spare_head(http2->edge);
    nghttp2_session_del(http2->session);
    mem_free(http2);
}

void gw_http2_feed(struct gw_http2_session *http2, struct bytes data)
{
    http2->failed =
        http2->failed || nghttp2_session_mem_recv(http2->session, data.data, data.len) < 0;
}

/* Keeps REQUESTS_MAX streams available beside the long-lived responses. The limit rises in steps,
 * because clients limit the rate of SETTINGS frames, and never falls, because that would reject
 * requests that are already on the wire. */
static void raise_stream_limit(struct gw_http2_session *http2, uint32_t long_lived)
{
    if (long_lived + REQUESTS_MAX <= http2->streams_max || http2->streams_max == STREAMS_MAX) {
        return;
    }
    uint32_t wanted = 2 * long_lived + REQUESTS_MAX;
    http2->streams_max = wanted < STREAMS_MAX ? wanted : STREAMS_MAX;
    const nghttp2_settings_entry entry = {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
                                          http2->streams_max};
    (void)nghttp2_submit_settings(http2->session, NGHTTP2_FLAG_NONE, &entry, 1);
}

bool gw_http2_flush(struct gw_http2_session *http2)
{
    struct gw_client *client = http2->client;
    if (http2->failed) {
        return false;
    }
    uint32_t long_lived = 0;
    LIST_FOREACH_ENTRY_SAFE (struct gw_http2_stream, stream, &http2->streams, link) {
        gw_stream_update_io(stream);
        const struct gw_exchange *ex = stream->request.exchange;
        long_lived += ex != NULL && ex->long_lived;
    }
    raise_stream_limit(http2, long_lived);
    if (gw_buffers_are_scarce(http2->edge) && conn_unsent(&client->net) > GW_COPY_MAX) {
        return true; /* completion of the pending send calls this function again */
    }
    struct gw_flow flow = gw_client_response_writer(client);
    const uint8_t *data = NULL;
    ssize_t len = 1;
    while (len > 0 && conn_unsent(&client->net) + flow.bytes <= GW_UNSENT_HIGH) {
        len = nghttp2_session_mem_send(http2->session, &data);
        if (len > 0) {
            gw_flow_put(&flow, bytes_of(data, (size_t)len));
        }
    }
    gw_flow_end(&flow);
    return len >= 0 && !flow.failed;
}

void gw_http2_on_eof(struct gw_http2_session *http2)
{
    http2->leaving = true;
    LIST_FOREACH_ENTRY (struct gw_http2_stream, stream, &http2->streams, link) {
        stream->request.ended = true;
        if (!stream->request_complete) {
            gw_stream_abort(stream, GATEWAY_REASON_CLIENT_CLOSED);
        }
    }
}

void gw_http2_send_goaway(struct gw_http2_session *http2)
{
    if (!http2->leaving) {
        http2->leaving = true;
        (void)nghttp2_submit_goaway(http2->session, NGHTTP2_FLAG_NONE,
                                    nghttp2_session_get_last_proc_stream_id(http2->session),
                                    NGHTTP2_NO_ERROR, NULL, 0);
    }
}

bool gw_http2_is_idle(const struct gw_http2_session *http2)
{
    return list_empty(&http2->streams);
}

bool gw_http2_is_finished(const struct gw_http2_session *http2)
{
    bool silent = nghttp2_session_want_read(http2->session) == 0 &&
                  nghttp2_session_want_write(http2->session) == 0;
    return silent || (http2->leaving && list_empty(&http2->streams) &&
                      nghttp2_session_want_write(http2->session) == 0);
}
