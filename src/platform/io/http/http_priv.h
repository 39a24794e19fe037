/* Declares the internals of the HTTP server: connections, exchanges (a request with its response),
 * and the functions that its files share.
 *
 * http_server.c listens, accepts and shuts down. http_conn.c handles reading, timeouts and closing.
 * http_respond.c writes responses. http_exchange.c allocates and recycles exchanges and their
 * buffers. http_grpc.c takes over a connection that begins with the HTTP/2 preface (HTTP_GRPC), and
 * keeps the exchanges of that connection itself.
 *
 *   HTTP_READ_HEAD --> HTTP_READ_BODY --> (HTTP_HELD -->) to handler: HTTP_READ_HEAD ...
 *         |                                                      ^
 *         +--> (HTTP_HELD -->) to handler: HTTP_READ_PIECES -----+
 *         |                  |                                |
 *         |                  |                        HTTP_LAST, for the last request
 *         |                  |                                |
 *         +----- rejected ---+--------> HTTP_LAST ------------+--> HTTP_LINGER (response sent)
 *                                                                   --> HTTP_CLOSING
 *
 * The connection's state determines how incoming bytes are handled. A request moves through these
 * places:
 *
 *   current (being read, or held)
 *   --> pending (with the handler, or its response waits for an earlier request)
 *   --> sending (its response is being sent) --> free
 *
 * Invariants:
 *   1. An exchange is in one of these places, and is kept until its sends are complete.
 *      conn->pending is in order of arrival, and only its first exchange may send.
 *   2. exchange->conn is NULL once the connection has been freed.
 *   3. Received bytes that may not be parsed yet are in conn->ahead, and nowhere else.
 *   4. If several requests are pending, they have the same lane (see http_server_lanes), which is
 *      not HTTP_LANE_ALONE. Rejected requests are the exception: they are last in pending, and
 *      already have their response.
 *   5. In HTTP_READ_PIECES and HTTP_SWITCHED, conn->taker is the only pending request. */
#ifndef HTTP_HTTP_PRIV_H
#define HTTP_HTTP_PRIV_H

#include "http/http_request_conn.h"
#include "http/http_server.h"
#include "http1/http1_body.h"
#include "loop/inflow.h"

enum {
    /* receiving pauses when this many unparsed, pipelined bytes are buffered */
    HTTP_AHEAD_STOP = 16 * 1024,
    /* enough for a request head plus one receive chunk */
    HTTP_READ_MAX = HTTP1_HEAD_MAX + 16 * 1024 * 1024,
    /* limit of conn->ahead; never reached, because receiving pauses much earlier */
    HTTP_AHEAD_MAX = 32 * 1024 * 1024,
    HTTP_SENDING_MAX = HTTP_PIPELINE_MAX, /* responses being sent at a time on one connection */
    HTTP_UNSENT_MAX = 256 * 1024,
    /* arena chunk size; one chunk is enough for a read request while it waits */
    HTTP_ARENA_CHUNK = 1536,
    /* total buffer bytes in exchanges that are kept for reuse */
    HTTP_FREE_BYTES_MAX = 8 * 1024 * 1024,
    /* if their total stays above this for a second, they are all freed */
    HTTP_FREE_BYTES_IDLE = 256 * 1024,
    HTTP_FREE_CONNS_MAX = 256,
    /* connections over the limit that are accepted in order to respond with 503 */
    HTTP_BUSY_EXTRA = 64,
};

/* How long the client may keep sending after we have finished with a connection. Closing
 * immediately would reset the connection and could destroy the response (RFC 9112 section 9.6). */
#define HTTP_LINGER_TIMEOUT CLK_S(2)

enum http_conn_state {
    HTTP_READ_HEAD, /* reading a request head, or idle if `current` is NULL */
    HTTP_READ_BODY,
    HTTP_READ_PIECES, /* streaming the request body to the handler */
    HTTP_SWITCHED,    /* switched to another protocol; the handler gets all input */
    HTTP_GRPC,        /* an HTTP/2 connection; `grpc` gets all input */
    HTTP_HELD,        /* `current` is complete and waits until no request is pending */
    /* nothing more is read; the response to the last pending request ends the connection */
    HTTP_LAST,
    HTTP_LINGER,
    HTTP_CLOSING,
};

struct http_conn {
    struct conn net;
    struct list link; /* in server->conns */
    struct http_server *server;
    struct http_grpc_session *grpc; /* NULL unless the connection speaks HTTP/2 */
    struct http_exchange *current;
    struct http_exchange *taker; /* the request whose input is streamed to the handler, or NULL */
    struct list pending;         /* struct http_exchange, oldest first */
    struct list sending;         /* struct http_exchange, oldest first */
    struct buf ahead;
    /* charges the bytes of `current` and `ahead` to the loop's memory budget */
    struct inflow inflow;
    struct loop_call work; /* deferred call that continues reading */
    struct loop_timer timer;
    clk_ns timer_at;
    clk_ns since;       /* when the current state began; used for read timeouts */
    clk_ns write_since; /* when sending a response last made progress */
    size_t unsent_seen;
    uint64_t body_fresh; /* body bytes received after the time `since` */
    clk_ns body_waited;  /* time spent waiting for the body_fresh bytes, in HTTP_READ_PIECES */
    size_t ready_bytes;  /* bytes of finished responses that wait in `pending` */
    size_t expected; /* estimated size of the next response to a GET, based on earlier responses */
    uint32_t request_count;
    uint32_t pending_count;
    uint32_t sending_count;
    enum http_conn_state state;
    /* input is being parsed, so a state change does not need to call http_conn_wake */
    bool feeding;
    bool ended;        /* the client has finished sending */
    bool recv_stopped; /* paused because `ahead` is full or the request waits for memory budget */
    bool draining;     /* this connection, or its whole server, is closing gracefully */
    /* accepted over the connection limit; gets 503 unless other connections close first */
    bool busy;
    _Alignas(uint64_t) uint8_t memo[HTTP_CONN_MEMO_BYTES];
};

struct http_exchange {
    struct http_request request;
    struct list link; /* in conn->sending or server->free_exchanges */
    /* Set while this exchange is the one that took server->free_bytes above HTTP_FREE_BYTES_IDLE.
     * The free list is a stack, so this exchange is reused just when the total falls back. */
    struct loop_timer trim;
    struct http_conn *conn;
    struct http_grpc_call *call; /* set for a gRPC call while its stream is open */
    /* NULL in a recycled exchange whose head had been shrunk (head_is_cut) */
    struct http1_head *head;
    struct http1_body body;
    struct buf head_bytes;
    struct buf long_query; /* the query string, if it did not fit into the request line */
    struct buf content;    /* the request's body */
    /* The response head, plus the body if that was not built in `out`. For a streamed response: the
     * data that is queued behind `out`. */
    struct buf out_head;
    struct buf out;         /* the response body; for a streamed response, the data being sent */
    struct http_loan *loan; /* a borrowed response body that is sent instead of `out`, or NULL */
    struct arena arena;
    size_t arena_peak; /* the most that a request has used of the chunks that `arena` keeps */
    struct tcp_send_req send;
    struct tcp_send_req interim; /* send request for the 100 (Continue) response */
    struct iovec iov[2];
    struct iovec interim_iov;
    void (*on_room)(struct http_request *request);
    void (*on_piece)(struct http_request *request, struct bytes piece);
    int iov_count;
    int lane; /* the result of lane_of; -1 if not computed yet */
    /* on_request got the request with head_only set, and called http_request_read_body */
    bool head_checked;
    bool handed_out; /* the request was passed to on_request */
    /* the connection's last request, because the client said so or our limit is reached */
    bool last;
    bool done; /* ended by the handler, or rejected by the server */
    /* 100 (Continue) is owed; sent after earlier responses, or when the handler reads the body */
    bool wants_continue;
    bool told_gone;
    bool is_in_long_query; /* the next bytes continue `long_query` */
    bool head_is_cut;      /* http_request_rests has shrunk `head` to end after its last field */
    bool streaming;
    bool chunked;
    bool no_body; /* the response has no body (HEAD, 204, 304) */
    bool stream_in_flight;
    bool keep_alive; /* the connection stays open after the response */
};

static inline struct http_exchange *http_exchange_of(struct http_request *request)
{
    return CONTAINER_OF(request, struct http_exchange, request);
}

/* --- http_head.c --- */

/* Feeds the next received bytes to the head parser. `held` accumulates the bytes of the head and
 * nothing else. Returns ERR_OK if the head is complete; its last part is the first *ret_used bytes
 * of `data`. Returns ERR_INCOMPLETE if all of `data` was consumed and more is needed, or
 * ERR_BAD_INPUT if the head is rejected (see head->reason). */
ERR_CHECKED enum err http_head_feed(struct http1_head *head, struct buf *held, struct bytes data,
                                    size_t *ret_used);

/* --- http_long_query.c --- */

/* Like http_head_feed, for a request that may have a long query string. After ERR_INCOMPLETE, only
 * the first *ret_used bytes of `data` were consumed, which may be none. */
ERR_CHECKED enum err http_exchange_feed_head(struct http_exchange *exchange, struct bytes data,
                                             size_t *ret_used);

/* --- http_exchange.c --- */

/* Returns a clean exchange for the connection's next request. */
struct http_exchange *http_exchange_get(struct http_conn *conn);
/* Releases an exchange, possibly keeping it for reuse. All its sends must be complete. */
void http_exchange_put(struct http_server *server, struct http_exchange *exchange);
void http_exchanges_free(struct http_server *server);
/* Sets the members of `exchange->request` that come from its parsed head and its body. */
void http_request_fill(struct http_exchange *exchange);

/* --- http_conn.c --- */

/* Starts serving the accepted socket `fd`. `tls` is NULL for a connection without TLS. */
void http_conn_open(struct http_server *server, int fd, struct tls_context *tls);
/* Closes the connection immediately. Pending requests are notified through on_gone, later from the
 * loop. */
void http_conn_close(struct http_conn *conn);
/* True if the connection has no request that is being read, handled or responded to. */
bool http_conn_is_idle(const struct http_conn *conn);
/* Called when the response for `exchange` is ready. The exchange is a pending request, or the
 * current request if that was rejected. Sends all finished responses at the front of the pending
 * queue. */
void http_conn_ready(struct http_conn *conn, struct http_exchange *exchange);
/* Moves on to the next request. Called after the first pending request was removed from `pending`
 * and its response is being sent or has been sent. */
void http_conn_answered(struct http_conn *conn, bool keep_alive);
/* Switches protocols: all further input goes to `exchange`, which must be the only pending
 * request. */
void http_conn_switch(struct http_conn *conn, struct http_exchange *exchange);
/* Pauses or resumes receiving, closes the connection if it is finished, and sets its timer. Call
 * this after any change of state. */
void http_conn_settle(struct http_conn *conn);
/* Schedules a deferred call that parses the bytes left in conn->ahead and then calls
 * http_conn_settle. */
void http_conn_wake(struct http_conn *conn);

/* --- http_grpc.c --- */

struct http_grpc_session *http_grpc_open(struct http_conn *conn);
/* Frees the session of a closed connection. Its requests are notified through on_gone. */
void http_grpc_free(struct http_grpc_session *grpc);
/* True if the session accepts input now. */
bool http_grpc_reads(const struct http_grpc_session *grpc);
/* http_grpc_feed consumes all of `data`. http_grpc_work runs the handlers and sends the pending
 * frames. Both return false if the connection must be closed. */
bool http_grpc_feed(struct http_grpc_session *grpc, struct bytes data);
bool http_grpc_work(struct http_grpc_session *grpc);
/* Adds the bytes of unfinished messages to `*held`, and their full size to `*size`. */
void http_grpc_add_inflow(const struct http_grpc_session *grpc, size_t *held, size_t *size);
/* These two end an exchange whose `call` is set. */
void http_grpc_respond(struct http_exchange *exchange, const struct http_answer *answer);
void http_grpc_cancel(struct http_exchange *exchange);

/* --- http_respond.c --- */

/* Sends a finished response. The exchange must already be removed from `pending`. */
void http_send_answer(struct http_exchange *exchange);
/* Rejects the current request, which on_request has not seen, with an error response, and closes
 * the connection. */
void http_refuse(struct http_exchange *exchange, uint16_t status, const char *reason,
                 const char *text);
void http_send_continue(struct http_exchange *exchange);
/* Notifies the handler, at most once, that the client has gone or the connection is closed. */
void http_tell_gone(struct http_exchange *exchange);

/* --- http_server.c --- */

/* Call this when a connection, a listener or a request has ended. Resumes accepting if the server
 * is below its connection limit again, and completes a drain or close if nothing is left. */
void http_server_check_end(struct http_server *server);
/* Returns the current time in the format of the Date header. The text is regenerated once per
 * second. */
struct bytes http_server_date(struct http_server *server);

#endif
