/* Handles an HTTP/2 client connection, which carries many requests at a time.
 *
 * client.c owns the connection itself and calls these functions. All calls run on the connection's
 * loop and are never nested. */
#ifndef DOWNSTREAM_HTTP2_H
#define DOWNSTREAM_HTTP2_H

#include "bytes/bytes.h"
#include "proxy_state/reason.h"

struct gw_client;
struct gw_http2_session;

/* Returns whether these bytes, which the HTTP/1 parser has rejected, are the start of the HTTP/2
 * connection preface (RFC 9113 section 3.4). */
bool gw_http2_is_preface(struct bytes data);

struct gw_http2_session *gw_http2_new(struct gw_client *client);
/* Frees the session and aborts the requests in progress with the reason `why`. */
void gw_http2_free(struct gw_http2_session *http2, enum gateway_reason why);

/* Passes received bytes to the session, starting with the connection's first byte. */
void gw_http2_feed(struct gw_http2_session *http2, struct bytes data);
/* Sends pending output, as much as the client accepts. Call after any event that may allow
 * progress. Returns false if the connection is no longer usable. */
bool gw_http2_flush(struct gw_http2_session *http2);
/* Handles the end of input from the client. Completely received requests still get their
 * responses. */
void gw_http2_on_eof(struct gw_http2_session *http2);
/* Rejects new requests from now on (GOAWAY), so that the client sends them elsewhere. */
void gw_http2_send_goaway(struct gw_http2_session *http2);

/* True if no request is in progress. */
bool gw_http2_is_idle(const struct gw_http2_session *http2);
/* True if the session has ended, so that no more frames will be exchanged. */
bool gw_http2_is_finished(const struct gw_http2_session *http2);

#endif
