/* Declares the network events that drive an exchange (one request and its response). They are its
 * only input, whichever protocol the client or the instance uses.
 *
 *   client --> gw_on_request --> gw_on_body .. --> gw_body_on_client_eof      gw_on_taken,
 *   gw_on_gone
 *                                                                      gw_on_time
 *   instance --> gw_on_connected --> gw_on_answer .. --> gw_on_answer_end      gw_on_sent
 *
 * The downstream and upstream modules call these functions. Each call may end the exchange, which
 * sets `downstream->exchange` and `upstream->exchange` to NULL. Output to the client goes through
 * proxy_io/downstream.h. */
#ifndef PROXY_STATE_EVENTS_H
#define PROXY_STATE_EVENTS_H

#include "clk/clk.h"
#include "http1/http1.h"
#include "proxy_state/reason.h"

struct buf;
struct gw_downstream;
struct gw_exchange;
struct gw_out;
struct http1_head;
struct conn;

/* --- from a client --- */

/* Starts an exchange for a parsed request head. `data` is borrowed until the call returns. */
void gw_on_request(struct gw_downstream *downstream, const struct http1_head *head,
                   const uint8_t *data);
/* Rejects a request whose head was invalid or did not arrive in time. `http1_reason` is used only
 * with GATEWAY_REASON_MALFORMED. */
void gw_on_bad_request(struct gw_downstream *downstream, enum gateway_reason reason,
                       enum http1_reason http1_reason);
/* Forwards bytes of the request body, and returns how many were consumed. `from` is the connection
 * whose receive callback lends `data`, or NULL. */
size_t gw_on_body(struct gw_exchange *ex, struct bytes data, struct conn *from);
/* Returns whether the exchange can accept request body bytes now. */
bool gw_wants_body(const struct gw_exchange *ex);
/* Appends request body bytes to `ahead`, where they wait for gw_on_body. If the node's memory
 * budget is exhausted, rejects the request and returns false. */
bool gw_buffer_pending_body(struct gw_exchange *ex, struct buf *ahead, struct bytes data);
/* Handles the end of input from the client. Returns false if the request is incomplete and will get
 * no response. */
bool gw_body_on_client_eof(struct gw_exchange *ex);
/* Reports that the client has read part of the response. `low` is true if the send queue is short
 * enough to resume reading from the upstream. */
void gw_on_taken(struct gw_exchange *ex, bool low);
/* Aborts the exchange because the client has disconnected or the gateway is stopping. */
void gw_on_gone(struct gw_exchange *ex, enum gateway_reason why);
/* Does follow-up work; call after any event from the client. Returns true if the request body
 * arrives faster than it can be forwarded, so that receiving should pause. */
bool gw_update_body_backpressure(struct gw_exchange *ex);

/* Returns the time by which the exchange must make progress, or CLK_NEVER. */
clk_ns gw_exchange_deadline(const struct gw_exchange *ex);
/* Handles the expiry of the deadline from gw_exchange_deadline. */
void gw_on_time(struct gw_exchange *ex);

/* --- from an instance --- */

/* Handles the result of connecting to the upstream. */
void gw_on_connected(struct gw_exchange *ex, enum err err);
/* Handles the completion of a send to the upstream. `out` is NULL for an HTTP/2 stream. */
void gw_on_sent(struct gw_exchange *ex, const struct gw_out *out, enum err err);
/* Processes response bytes. `data` is borrowed from the upstream connection. */
void gw_on_answer(struct gw_exchange *ex, struct bytes data);
/* Handles the end or failure of the upstream connection. */
void gw_on_answer_end(struct gw_exchange *ex, enum err err);
/* Handles the failure of an HTTP/2 stream or connection. `detail` may be NULL. */
void gw_on_broken(struct gw_exchange *ex, enum gateway_reason reason, const char *detail);
/* Handles an HTTP/2 stream that the instance has certainly not processed. */
void gw_on_unprocessed(struct gw_exchange *ex);

#endif
