/* Provides the HTTP/1.1 server of an event loop. It passes complete requests to a handler, which
 * may respond at any later time.
 *
 * The API, the Consul frontend and the console use this server. The gateway streams bodies, and
 * uses the loop and http1 modules directly. A server belongs to one loop; several loops can listen
 * on one address with reuse_port.
 *
 *   connection:  idle --> head --> body --> on_request --> response --> sent --> idle ...
 *                  |        |        |          |                        |
 *                  +--------+--------+----------+---- closed, timed out -+--> closed
 *
 * Invariants:
 *   1. on_request is called only for complete requests (but see http_server_pieces and
 *      http_server_check_heads), in order of arrival. Responses are sent in the same order. A
 *      connection has one request in progress at a time or, with http_server_lanes, up to
 *      HTTP_PIPELINE_MAX requests of the same lane. Further pipelined data is buffered, and beyond
 *      a limit it is left in the kernel.
 *   2. Every request passed to on_request must be ended exactly once, by http_respond,
 *      http_respond_end or http_request_cancel. This may happen during on_request or at any later
 *      time, even after on_gone. Until then, the request and everything it points to stay valid.
 *   3. All limits are hard: connections, bytes, requests and timeouts. Partly received requests
 *      count against the loop's memory budget (inflow.h); an evicted request gets 503 "busy".
 *   4. After warm-up, the server allocates nothing for a request whose buffers each stay within
 *      HTTP_KEEP_BYTES.
 *
 * Source: RFC 9110, RFC 9112. Deliberately unsupported: content codings, ranges, CONNECT. */
#ifndef HTTP_HTTP_SERVER_H
#define HTTP_HTTP_SERVER_H

#include "conn/conn.h"
#include "http/http_query.h"
#include "http1/http1_head.h"
#include "mem/mem.h"
#include "metrics/metrics.h"

struct http_grpc_service;
struct http_server;

enum {
    HTTP_LISTENERS_MAX = 40,     /* per server */
    HTTP_KEEP_BYTES = 32 * 1024, /* buffers that grew beyond this size are not kept for reuse */
    HTTP_PIPELINE_MAX = 64,      /* concurrent requests on one connection */
    /* lane for requests that must not run concurrently with others on their connection */
    HTTP_LANE_ALONE = 0,
    /* Limit (bytes): The query string in the URL of a request to the Loki or Prometheus API. */
    HTTP_LONG_QUERY_MAX = 1024 * 1024,
};

struct http_limits {
    struct http1_limits http1; /* parser limits for request heads, and body_max_bytes */
    size_t answer_max_bytes;   /* maximum size of a response body */
    /* assumed size of a GET response until real sizes are known; see http_server_lanes */
    size_t answer_guess_bytes;
    size_t arena_max_bytes;   /* maximum size of http_request.arena */
    uint32_t connections_max; /* a few connections beyond this are accepted and get 503 "busy" */
    uint32_t requests_max;    /* a connection is closed after this many requests */
    clk_ns idle_timeout;      /* between requests, and before the first byte */
    clk_ns header_timeout;    /* from the first to the last byte of a request head */
    clk_ns body_timeout;  /* applies to a request body that arrives more slowly than body_rate */
    uint64_t body_rate;   /* minimum bytes per second; 0 allows any rate */
    clk_ns write_timeout; /* longest time that sending a response may make no progress */
};

/* Default limits: request body 1 MiB, response body 64 MiB, arena 4 MiB, 4096 connections, 1
 * million requests per connection. Default timeouts: idle 120 s, header 15 s, body 30 s at 100
 * bytes per second, write 30 s. */
extern const struct http_limits HTTP_LIMITS_DEFAULT;

/* One header field of a request or response. The name must be a token, and the value must not
 * contain CR, LF or NUL. */
struct http_field {
    struct bytes name;
    struct bytes value;
};

/* Learns how a request ends. */
struct http_observer {
    /* Called once, before the response is sent. `status` is 0 if there is no response. */
    void (*on_response)(struct http_observer *observer, uint16_t status);
};

/* A complete request. The handler may set only the fields from `also` on. The slices are valid
 * until the request is ended. */
struct http_request {
    struct http_server *server;
    /* The parsed head; its spans are offsets into head_data. Handle HEAD requests like GET. */
    const struct http1_head *head;
    const uint8_t *head_data;
    enum http1_method method;
    struct bytes method_name;
    struct bytes path; /* as sent, not decoded; begins with '/' or is "*" */
    struct http_query query;
    struct bytes body; /* the whole body, without framing */
    bool in_pieces;    /* the body has not been read yet; read it with http_request_take */
    bool is_grpc;      /* the request is a gRPC call; see http_server_grpc */
    /* only the head was read, and in_pieces is also set; see http_server_check_heads */
    bool head_only;
    struct arena *arena; /* scratch memory for the handler; released when the request is ended */
    struct buf *out;     /* initially empty; a response body built here is sent without copying */
    clk_ns since;        /* when the request was complete, in the loop's clock */
    bool gone;           /* the client has stopped sending, and may no longer read the response */

    /* a header that the handler wants added to any response; unused if the name is empty */
    struct http_field also;
    struct http_observer *observer; /* may be NULL */
    void *user;                     /* for the handler's use; initially NULL */
    void *context;                  /* likewise, for a handler that lends `user` to other code */
    /* a token's secret that the handler found in a place specific to its protocol */
    struct bytes secret;
    /* A handler that responds later sets this callback during on_request. It is called once, from
     * the loop, when the client has reset the connection or finished sending, or when the server is
     * closed. A half-closed client still receives the response. The handler must still end the
     * request, in the callback or later. */
    void (*on_gone)(struct http_request *request);
};

/* Counters, written by the loop's thread. */
struct http_server_stats {
    struct metric_counter connections; /* connections accepted */
    struct metric_counter requests;    /* requests passed to on_request */
    struct metric_counter refused[HTTP1_REASON_COUNT];
    struct metric_counter timeouts; /* idle, header, body and write timeouts */
    struct metric_counter busy;     /* requests rejected because there were too many connections */
    struct metric_counter gone;     /* clients that disconnected before their response */
    struct metric_gauge open;       /* currently open connections */
};

/* Private to the server. */
struct http_listener {
    struct tcp_listener tcp;
    struct tls_context *tls; /* NULL for plain HTTP */
    struct http_server *server;
};

/* An HTTP server. The caller embeds it in its own object, which a handler can find with
 * CONTAINER_OF(request->server, ...). */
struct http_server {
    struct http_server_stats stats; /* read-only */
    struct loop *loop;              /* read-only */

    /* All remaining members are private. */
    struct http_limits limits;
    void (*on_request)(struct http_request *request);
    uint8_t (*lane_of)(const struct http_request *request);
    bool (*wants_pieces)(const struct http_request *request);
    bool (*allows_long_query)(const struct http_server *server, struct bytes path);
    struct bytes grpc_prefix;      /* empty if gRPC is not served */
    struct http1_limits unlimited; /* a copy of limits.http1 without the limit on body size */
    const struct http_grpc_service *grpc_service; /* see http_grpc.h; may be NULL */
    void (*on_drained)(struct http_server *server);
    void (*on_closed)(struct http_server *server);
    struct http_listener listeners[HTTP_LISTENERS_MAX];
    size_t listener_count;  /* entries in use */
    size_t listeners_alive; /* listeners that are not closed yet */
    struct list conns;      /* struct http_conn */
    size_t conn_count;
    struct pool conn_pool;
    struct list free_exchanges; /* struct http_exchange kept for reuse, with their buffers */
    size_t free_exchange_count;
    size_t free_bytes;     /* total buffer bytes in free_exchanges */
    size_t exchange_count; /* exchanges in use */
    struct loop_call ended;
    uint64_t date_s; /* the second for which `date` was formatted */
    uint8_t date[32];
    bool checks_heads;
    bool paused;
    bool draining;
    bool closing;
};

/* Initializes a server, which does not listen yet. The caller allocates `server`, and must not move
 * it until on_closed. `limits` is copied. `on_request` must not be NULL. */
void http_server_init(struct http_server *server, struct loop *loop,
                      const struct http_limits *limits,
                      void (*on_request)(struct http_request *request));
/* Enables concurrent handling of pipelined requests. `lane_of` assigns each request a class, called
 * its lane. Requests on one connection that have the same lane may be in progress together.
 * Requests of different lanes, or of HTTP_LANE_ALONE, wait for each other. `lane_of` is called only
 * for complete requests, and only if the client has pipelined more data. Call this function before
 * the first connection.
 *
 * RFC 9112 section 9.3.2 allows concurrency for safe methods. For other methods, the handler must
 * apply the effects in the order of the on_request calls. Requests with a streamed response must
 * use HTTP_LANE_ALONE. Fewer GETs run concurrently if large responses are expected. */
void http_server_lanes(struct http_server *server,
                       uint8_t (*lane_of)(const struct http_request *request));
/* Enables streamed request bodies. A request for which `wants_pieces` returns true is passed to
 * on_request before its body has arrived, has no limit on its body size, and runs alone on its
 * connection. Call this before the first connection. */
void http_server_pieces(struct http_server *server,
                        bool (*wants_pieces)(const struct http_request *request));
/* Accepts query strings of up to HTTP_LONG_QUERY_MAX bytes for the paths that `allows` selects.
 * Such a query string is only in http_request.query, not in the parsed head. Call this before the
 * first connection. */
void http_server_long_queries(struct http_server *server,
                              bool (*allows)(const struct http_server *server, struct bytes path));
/* Lets the handler reject a request before its body is read. When a body does not arrive together
 * with its head and no earlier request is pending, on_request is first called with head_only set.
 * The handler then ends the request, which also ends the connection, or calls
 * http_request_read_body. Call this before the first connection. */
void http_server_check_heads(struct http_server *server);
/* Also accepts HTTP/2 connections, for unary gRPC calls whose path begins with `prefix`, which is
 * borrowed. A call reaches on_request as a POST with `is_grpc` set, whose streamed body still has
 * gRPC's framing. The handler must end it with http_respond or http_request_cancel. With status
 * 200, the response body is the response message; otherwise it is the text of the gRPC status. Call
 * this before the first connection. */
void http_server_grpc(struct http_server *server, struct bytes prefix);
/* Listens on one more address. Returns ERR_FULL if there are already HTTP_LISTENERS_MAX listeners;
 * other errors and `note` are as for tcp_listen. `tls` is the listener's TLS context, which must
 * stay valid as long as the server, or NULL for plain HTTP. */
ERR_CHECKED enum err http_server_listen(struct http_server *server, const struct net_addr *addr,
                                        struct tls_context *tls, bool reuse_port,
                                        struct err_note *note);
/* Returns the bound address of listener number `index`, including the actual port. */
struct net_addr http_server_addr(const struct http_server *server, size_t index);

/* Shuts the server down gracefully: stops listening and closes idle connections. Other connections
 * are closed after the response to their current request, or to their first request if they are
 * new. `on_drained` is called from the loop when the last connection has closed, but not after
 * http_server_close. Call this only once. */
void http_server_drain(struct http_server *server, void (*on_drained)(struct http_server *server));
/* Closes all listeners and connections immediately. Requests in progress get on_gone, and the
 * handler must still end them. `on_closed` is called from the loop when all connections, requests
 * and memory have been released. Call this only once. */
void http_server_close(struct http_server *server, void (*on_closed)(struct http_server *server));

/* Requests the next piece of a streamed request body (see http_server_pieces). `on_piece` is called
 * once, soon, with a piece that may be empty and is valid only during the callback. If the body has
 * ended, request->in_pieces is false by then. The body is not read from the client until this
 * function is called.
 *
 * Responding before the end of the body closes the connection after the response. on_gone is called
 * if the body is truncated or malformed, or makes no progress within body_timeout. */
void http_request_take(struct http_request *request,
                       void (*on_piece)(struct http_request *request, struct bytes piece));

/* Returns a head_only request to the server, which reads the body and calls on_request again. The
 * handler must not use the request until then. */
void http_request_read_body(struct http_request *request);

/* Reduces the memory of a request that may wait for a long time by about a third, by freeing its
 * unused header field slots. This changes the pointer request->head. */
void http_request_rests(struct http_request *request);

/* --- responses --- */

/* A response to send. The server adds the Date, Content-Length and Connection headers, so `fields`
 * must not contain them. */
struct http_answer {
    uint16_t status;           /* 200..999 */
    struct bytes content_type; /* if empty, no Content-Type header is sent */
    const struct http_field *fields;
    size_t field_count;
    /* either the entire contents of request->out, or any other bytes, which are copied */
    struct bytes body;
    bool closes; /* http_respond closes the connection after this response */
};

/* Sends the response and ends the request, which is invalid afterwards. `answer` is needed only
 * during the call. If the body exceeds answer_max_bytes or a header field is malformed, a 500
 * response is sent instead. Responses to HEAD, and 204 and 304 responses, never include the body.
 * Nothing is sent if the client has gone. */
void http_respond(struct http_request *request, const struct http_answer *answer);
/* Sends a text/plain response with a printf-style body, truncated to 1023 bytes. */
void http_respond_text(struct http_request *request, uint16_t status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Ends the request without a response and closes the connection. */
void http_request_cancel(struct http_request *request);

/* A response body that is lent to the server as a list of slices and sent without copying. Many
 * responses may share the same bytes. */
struct http_loan {
    /* no slice may be empty; the server modifies the array, but never the bytes */
    struct iovec *pieces;
    size_t count;
    /* Called when the server no longer needs the loan or its bytes. May be called from inside
     * http_respond_lent. */
    void (*returned)(struct http_loan *loan);
    /* Private. */
    struct http_request *request;
    struct tcp_send_req *sends;
};

/* Like http_respond, but sends `loan` as the body, without a size limit. answer->body must be
 * empty, and the header fields must be well formed. */
void http_respond_lent(struct http_request *request, const struct http_answer *answer,
                       struct http_loan *loan);
/* Takes a lent body back early, by closing the connection of the client that has not received all
 * of it yet. loan->returned is called later from the loop. */
void http_loan_recall(struct http_loan *loan);

/* Starts a streamed response with a body of unknown length. Follow it with any number of
 * http_respond_write calls, then http_respond_end. answer->body must be empty. After on_gone,
 * writes are accepted and discarded. */
void http_respond_begin(struct http_request *request, const struct http_answer *answer);
/* Accepts a WebSocket upgrade. Call this instead of http_respond_begin, for a request for which
 * http_websocket_is_upgrade is true. Afterwards, written data is sent unchanged, and all data from
 * the client is passed to `on_bytes` (valid only during the callback). Ending the request closes
 * the connection. */
void http_respond_websocket(struct http_request *request,
                            void (*on_bytes)(struct http_request *request, struct bytes data));
/* Copies `piece` to the body of a streamed response. Returns ERR_FULL and copies nothing if
 * HTTP_STREAM_AHEAD bytes are still waiting for the client; on_room then signals when to retry.
 * Returns ERR_CLOSED if the client has gone. */
ERR_CHECKED enum err http_respond_write(struct http_request *request, struct bytes piece);
/* Sets a callback that is called once, from the loop, when the client has received more of a
 * streamed response and there is buffer space again. It is also called when the connection is
 * closed, if the request has no on_gone. */
void http_respond_on_room(struct http_request *request,
                          void (*on_room)(struct http_request *request));
/* Finishes a streamed response and ends the request. */
void http_respond_end(struct http_request *request);

enum {
    HTTP_STREAM_AHEAD = 256 * 1024
};

/* Returns the value of the first request header called `name` (ignoring case), or {NULL, 0} if
 * there is none. */
struct bytes http_request_header(const struct http_request *request, struct bytes name);
/* Returns the client's TLS session, which gives access to the names in its certificate. Returns
 * NULL if the connection does not use TLS or the client has gone. */
const struct tls *http_request_tls(const struct http_request *request);
/* Returns the client's address, or an empty address (len 0) if it is no longer known. */
struct net_addr http_request_peer(struct http_request *request);
/* True if the client is on another machine: its address is neither a loopback address nor the
 * address that it connected to. */
bool http_request_is_from_afar(struct http_request *request);

/* Ends the connections that authenticated with a pre-shared key that is not in `keys`. They are
 * closed immediately if `at_once` is true, and otherwise drained as by http_server_drain.
 * Connections without a pre-shared key stay open. */
void http_server_keep_keys(struct http_server *server, const struct tls_keys *keys, bool at_once);

#endif
