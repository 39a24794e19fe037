/* The opening of a WebSocket, as a server answers it (RFC 6455 section 4.2).
 *
 * Place: io/http; the frames behind it are proto/websocket's. Whose pages may open one is the
 * door's matter. */
#ifndef HTTP_HTTP_WEBSOCKET_H
#define HTTP_HTTP_WEBSOCKET_H

#include "http1/http1_head.h"

/* Whether the request asks for one, in the version that we speak. data: what its spans lie in. */
bool http_websocket_is_asked(const struct http1_head *head, const uint8_t *data);
/* Appends the whole head of the answer to such a request. ERR_FULL. */
ERR_CHECKED enum err http_websocket_accept(const struct http1_head *head, const uint8_t *data,
                                           struct buf *to);

#endif
