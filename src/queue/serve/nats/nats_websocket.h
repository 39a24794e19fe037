/* NATS over WebSocket, which browsers need: the opening handshake (RFC 6455 section 4.2), and the
 * framing around the bytes that the rest of the NATS frontend reads and writes. */
#ifndef NATS_NATS_WEBSOCKET_H
#define NATS_NATS_WEBSOCKET_H

#include "http1/http1_head.h"
#include "nats/nats_priv.h"
#include "websocket/websocket.h"

struct nats_websocket {
    struct http1_head *head; /* the HTTP upgrade request; NULL after the upgrade */
    struct websocket_reader frames;
};

struct nats_websocket *nats_websocket_new(void);
/* Frees the WebSocket state. Accepts NULL. */
void nats_websocket_free(struct nats_websocket *websocket);

static inline bool nats_websocket_is_upgraded(const struct nats_conn *conn)
{
    return conn->websocket != NULL && conn->websocket->head == NULL;
}

/* Parses the HTTP upgrade request in conn->in and responds once it is complete. Afterwards the
 * connection may be upgraded (nats_websocket_is_upgraded) or closing. */
void nats_websocket_upgrade(struct nats_conn *conn);
/* Extracts the NATS bytes from the WebSocket frames in `data`. `*ret_plain` is valid until the next
 * call on this edge thread. Returns the reason to close the connection after these bytes, or
 * NATS_END_NONE. */
enum nats_close_reason nats_websocket_decode_frames(struct nats_conn *conn, struct bytes data,
                                                    struct bytes *ret_plain);
void nats_websocket_send_close(struct nats_conn *conn, enum nats_close_reason end);

#endif
