/* Declares the HTTP/2 session and stream structures that these files share:
 *
 *   http2.c          frame handling, with nghttp2
 *   http2_stream.c   presents each stream to the proxy as one request */
#ifndef DOWNSTREAM_HTTP2_PRIV_H
#define DOWNSTREAM_HTTP2_PRIV_H

#include "downstream/http2.h"
#include "list/list.h"
#include "loop/loop.h"
#include "proxy_io/downstream.h"
#include "proxy_io/h2.h"

/* The HTTP/2 session of a client connection. The client owns it, and it owns its streams. */
struct gw_http2_session {
    struct gw_client *client;
    struct gateway_edge *edge;
    nghttp2_session *session;
    struct list streams;
    struct gw_http2_stream *receiving; /* owner of the header block that arrives, or NULL */
    uint32_t client_errors;            /* client errors that caused a stream reset */
    uint32_t streams_max;              /* the concurrent stream limit last advertised */
    bool leaving;
    bool failed; /* the session had a fatal error and can send nothing more */
};

/* Collects the headers of a request until its head is complete. */
struct gw_http2_request_head {
    struct buf method;
    struct buf path;
    struct buf authority;
    struct buf cookies; /* all cookies joined into one field, as in HTTP/1 */
    struct buf fields;  /* the other headers, as HTTP/1 lines */
    struct buf text;    /* the complete head in HTTP/1 format */
    bool has_length;
    bool takes_trailers;
    bool takes_encoding; /* the request has Accept-Encoding */
    bool bad;
    uint8_t reason; /* enum http1_reason: why the pseudo-headers are rejected */
};

/* One request of a client and its response. A stream first collects `head`, then has an exchange,
 * and stays after the exchange until the client has read the response or the stream is reset. */
struct gw_http2_stream {
    struct gw_downstream request;
    struct gw_http2_session *http2;
    struct list link;
    int32_t id;
    struct loop_timer timer;
    clk_ns timer_at;
    struct gw_http2_request_head *head; /* NULL once the request head is complete */
    struct buf ahead;                   /* buffered request body, with HTTP/1 framing */
    /* bytes to add to the stream's window once `ahead` is empty */
    size_t window_credit;
    bool head_only;
    bool chunked;          /* the request body gets chunked framing */
    bool in_trailers;      /* the request's trailers have begun */
    bool request_complete; /* the client has sent the whole request */
    /* Queue of response buffers. The response keeps its HTTP/1 framing until it is sent. */
    struct gw_out *first;
    struct gw_out *last;
    size_t piece;  /* index of the first piece of `first` that is not fully sent */
    size_t offset; /* bytes of `piece` already sent */
    size_t unsent;
    uint64_t taken;
    /* value of `taken` at the last gw_client_protocol_ops.is_taken call */
    uint64_t taken_seen;
    clk_ns progress_checked_at; /* when gw_client_protocol_ops.is_taken was last called */
    uint64_t taken_reported;    /* value of `taken` last reported through gw_on_taken */
    struct http1_body response_body;
    struct buf trailers; /* the response's trailer section, if it was queued in pieces */
    bool head_submitted; /* the response head has been submitted */
    bool waiting;        /* the session waits for more of the response body */
    bool complete;       /* the exchange has ended */
    bool needs_reset;    /* the response is unusable, so the stream will be reset */
    bool reset;
    bool timed_out;     /* the stream has timed out */
    clk_ns progress_at; /* when the client last read response data, or the response was completed */
};

/* --- http2_stream.c --- */

struct gw_http2_stream *gw_stream_new(struct gw_http2_session *http2, int32_t id);
/* Aborts the stream's exchange, if it still has one, and marks the stream for reset. */
void gw_stream_abort(struct gw_http2_stream *stream, enum gateway_reason why);
/* Aborts the stream's exchange, if it still has one, and frees the stream. Call when the nghttp2
 * session has dropped the stream or is about to. */
void gw_stream_free(struct gw_http2_stream *stream, enum gateway_reason why);
/* Frees the edge thread's spare head. Every connection calls this when it ends. */
void gw_stream_free_spare_head(struct gateway_edge *edge);
void gw_stream_on_header(struct gw_http2_stream *stream, struct bytes name, struct bytes value);
/* Starts the exchange. Call when the request head is complete. */
void gw_stream_start_exchange(struct gw_http2_stream *stream);
/* Takes bytes of the request body. The request is rejected if they cannot be buffered. */
void gw_stream_on_body(struct gw_http2_stream *stream, struct bytes data);
void gw_stream_on_body_end(struct gw_http2_stream *stream);
/* Moves pending data: the request body to the exchange, and the response to the nghttp2 session. */
void gw_stream_update_io(struct gw_http2_stream *stream);

#endif
