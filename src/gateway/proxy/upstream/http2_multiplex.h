/* Manages HTTP/2 connections to endpoints. Many exchanges share a connection, and each sees its
 * stream as a struct gw_upstream with `is_stream` set.
 *
 * The functions of upstream.h call these for streams. */
#ifndef UPSTREAM_HTTP2_MULTIPLEX_H
#define UPSTREAM_HTTP2_MULTIPLEX_H

#include "proxy_io/out.h"

struct gateway_edge;
struct gw_endpoint;
struct gw_exchange;
struct gw_upstream;

/* Gives the exchange a stream on an established connection that has room. Returns NULL if there is
 * no such connection. */
struct gw_upstream *gw_multiplex_take(struct gw_endpoint *endpoint, struct gw_exchange *exchange);
/* Gives the exchange a stream on a connection that is being opened, or on a new connection.
 * gw_on_connected or gw_on_broken is called with the result. */
void gw_multiplex_connect(struct gw_endpoint *endpoint, struct gw_exchange *exchange);
/* Frees the stream, and resets it if it is still open. */
void gw_multiplex_release(struct gw_upstream *upstream);
/* Closes the endpoint's connections that have no streams. */
void gw_multiplex_close_idle(struct gw_endpoint *endpoint);
void gw_multiplex_close_all_idle(struct gateway_edge *edge);

/* Sends the exchange's request head. Returns false if the head cannot be converted. */
bool gw_multiplex_send_head(struct gw_upstream *upstream);
/* Takes a buffer with a part of the request body, as gw_flow.take. `owner` is the gw_upstream. */
void gw_multiplex_send_body(void *owner, struct gw_out *out);
/* Returns the number of request body bytes that wait for the instance's flow-control window. */
size_t gw_multiplex_unsent(const struct gw_upstream *upstream);
/* Passes on the part of the response that has arrived while the stream was paused. */
void gw_multiplex_resume(struct gw_upstream *upstream);

#endif
