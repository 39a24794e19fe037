/* Implements the WebSocket handshake and framing for NATS clients. */
#include "nats/nats_websocket.h"

#include "http/http_origin.h"
#include "http/http_websocket.h"
#include "text/text.h"

struct nats_websocket *nats_websocket_new(void)
{
    struct nats_websocket *websocket = mem_alloc(sizeof(*websocket));
    websocket->head = mem_alloc(sizeof(*websocket->head));
    http1_head_init_request(websocket->head, &HTTP1_LIMITS_DEFAULT);
    return websocket;
}

void nats_websocket_free(struct nats_websocket *websocket)
{
    if (websocket != NULL) {
        mem_free(websocket->head);
        mem_free(websocket);
    }
}

/* ---- the handshake --------------------------------------------------------------------------- */

static bool is_loopback_authority(struct bytes authority)
{
    struct net_addr addr;
    struct bytes host = http_authority_host(authority);
    return text_is_localhost(host) ||
           (net_addr_make(host, 0, &addr) == ERR_OK && net_addr_is_loopback(&addr));
}

/* True if a web page from `origin` may connect. Browsers let any page open a WebSocket to any
 * address, including loopback, but they report the page's origin. */
static bool is_origin_allowed(const char *origins, struct bytes origin, struct bytes host)
{
    struct bytes authority = http_origin_parse(origin).authority;
    if (origins == NULL) {
        return is_loopback_authority(authority);
    }
    struct bytes list = bytes_of_str(origins);
    for (struct bytes item; text_next_item(&list, &item);) {
        item.len -= item.len > 0 && item.data[item.len - 1] == '/' ? 1 : 0;
        if (bytes_eq_str(item, "*") || bytes_eq_nocase(item, origin) ||
            (bytes_eq_str(item, "same") && authority.len > 0 && bytes_eq_nocase(authority, host))) {
            return true;
        }
    }
    return false;
}

static void reject_upgrade(struct nats_conn *conn, uint16_t status, const char *why)
{
    struct buf *line = &conn->edge->line;
    buf_clear(line);
    CHECK_OK(buf_printf(line,
                        "HTTP/1.1 %u %.*s\r\nSec-WebSocket-Version: 13\r\nConnection: close\r\n"
                        "Content-Type: text/plain\r\nContent-Length: %zu\r\n\r\n%s\n",
                        status, BYTES_PRINT(http1_status_phrase(status)), strlen(why) + 1, why));
    nats_send_without_ws_framing(conn, buf_bytes(line));
    nats_conn_close(conn, status == 403 ? NATS_END_ORIGIN : NATS_END_WEBSOCKET);
}

static void accept_upgrade(struct nats_conn *conn)
{
    struct buf *line = &conn->edge->line;
    buf_clear(line);
    CHECK_OK(http_websocket_accept(conn->websocket->head, conn->in.data, line));
    nats_send_without_ws_framing(conn, buf_bytes(line));
    mem_free(conn->websocket->head);
    conn->websocket->head = NULL;
    buf_clear(&conn->in);
}

void nats_websocket_upgrade(struct nats_conn *conn)
{
    struct http1_head *head = conn->websocket->head;
    const uint8_t *data = conn->in.data;
    enum err err = http1_head_parse(head, data, conn->in.len);
    if (err != ERR_OK) {
        if (err != ERR_INCOMPLETE) {
            reject_upgrade(conn, http1_reason_status(head->reason),
                           http1_reason_text(head->reason));
        }
        return;
    }
    struct bytes origin = http1_head_value(head, data, HTTP1_HEADER_ORIGIN);
    if (!http_websocket_is_upgrade(head, data) || conn->in.len > head->head_len) {
        reject_upgrade(conn, 400, "this port accepts only NATS WebSocket connections");
    } else if (origin.len > 0 && !is_origin_allowed(conn->edge->nats->cfg.origins, origin,
                                                    http1_span_bytes(head->host, data))) {
        reject_upgrade(conn, 403, "this origin is not allowed: see --nats-websocket-origins");
    } else {
        accept_upgrade(conn);
    }
}

/* ---- frames ---------------------------------------------------------------------------------- */

static void send_control_frame(struct nats_conn *conn, enum websocket_opcode opcode,
                               struct bytes payload)
{
    uint8_t frame[WEBSOCKET_CONTROL_FRAME_MAX];
    nats_send_without_ws_framing(conn, websocket_build_control_frame(opcode, payload, frame));
}

enum nats_close_reason nats_websocket_decode_frames(struct nats_conn *conn, struct bytes data,
                                                    struct bytes *ret_plain)
{
    struct websocket_reader *frames = &conn->websocket->frames;
    struct buf *plain = &conn->edge->unmasked;
    buf_clear(plain);
    enum err err = websocket_read(frames, data, plain);
    *ret_plain = buf_bytes(plain);
    if (frames->is_pinged) {
        frames->is_pinged = false;
        send_control_frame(conn, WEBSOCKET_PONG, bytes_of(frames->ping.data, frames->ping.len));
    }
    return err != ERR_OK ? NATS_END_WEBSOCKET : frames->is_closed ? NATS_END_CLIENT : NATS_END_NONE;
}

void nats_websocket_send_close(struct nats_conn *conn, enum nats_close_reason end)
{
    int status = end == NATS_END_WEBSOCKET  ? WEBSOCKET_PROTOCOL_ERROR
                 : end == NATS_END_SHUTDOWN ? WEBSOCKET_GOING_AWAY
                                            : WEBSOCKET_NORMAL;
    const uint8_t code[] = {(uint8_t)(status >> 8), (uint8_t)status};
    send_control_frame(conn, WEBSOCKET_CLOSE, bytes_of(code, sizeof(code)));
}
