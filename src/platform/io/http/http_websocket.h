/* Implements the server side of the WebSocket opening handshake (RFC 6455 section 4.2).
 *
 * The websocket module handles the frames that follow. Each frontend decides which origins may open
 * a WebSocket. */
#ifndef HTTP_HTTP_WEBSOCKET_H
#define HTTP_HTTP_WEBSOCKET_H

#include "http1/http1_head.h"

/* True if the request is a WebSocket upgrade with the supported protocol version (13). `data` is
 * the buffer from which `head` was parsed. */
bool http_websocket_is_upgrade(const struct http1_head *head, const uint8_t *data);
/* Finds the first offered subprotocol that starts with `prefix`, and returns its text after the
 * prefix. Returns an empty slice if there is none. */
struct bytes http_websocket_find_protocol(const struct http1_head *head, const uint8_t *data,
                                          struct bytes prefix);
/* Appends the complete 101 response to a WebSocket upgrade request. Selects the subprotocol
 * "flotilla" if it is offered. That subprotocol has no effect, but a browser that offers
 * subprotocols requires the server to select one. Returns ERR_FULL if the response does not fit. */
ERR_CHECKED enum err http_websocket_accept(const struct http1_head *head, const uint8_t *data,
                                           struct buf *to);

#endif
