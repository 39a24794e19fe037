/* Provides the asynchronous HTTP/1.1 client of an event loop. It reads whole responses of bounded
 * size, and reuses keep-alive connections.
 *
 * Health checks, the CLI (through http_call.h) and tests use it. The gateway manages its upstream
 * connections separately.
 *
 *   http_fetch_start --> idle or new connection --> sent --> head --> body --> on_done
 *
 * Invariants:
 *   1. A fetch belongs to the client from its start until on_done. on_done is called exactly once,
 *      from the loop, even after cancellation (with ERR_CANCELED, unless the fetch had already
 *      finished).
 *   2. Idempotent requests may reuse an idle connection. If that connection turns out to be closed
 *      before any byte of the response arrives, the request is retried once on a new connection.
 *      Other requests always get a new connection, because it would be impossible to know whether
 *      they were executed (RFC 9110 section 9.2.2).
 *   3. Redirects are not followed; they are returned like any other response.
 *   4. Whatever its timeout, a fetch fails if the server's machine is silent for two minutes.
 *
 * Source: RFC 9110, RFC 9112. */
#ifndef HTTP_HTTP_CLIENT_H
#define HTTP_HTTP_CLIENT_H

#include "http/http_server.h"

struct http_client;
struct http_client_conn;

struct http_client_limits {
    uint32_t fetches_max; /* concurrent requests; further requests fail with ERR_FULL */
    uint32_t kept_max;    /* total idle keep-alive connections */
    clk_ns kept_timeout;  /* how long an idle connection stays open */
};

/* Default limits: 1024 concurrent requests, 256 idle connections, and an idle timeout of 60 s. */
extern const struct http_client_limits HTTP_CLIENT_LIMITS_DEFAULT;

enum {
    HTTP_CLIENT_BUCKETS = 256
};

/* An HTTP client, allocated by the caller. All members are private. */
struct http_client {
    struct loop *loop;
    struct http_client_limits limits;
    struct list conns; /* all connections (struct http_client_conn) */
    struct list kept;  /* the idle connections, longest idle first */
    /* the idle connections hashed by address, most recently used first */
    struct list kept_by[HTTP_CLIENT_BUCKETS];
    size_t conn_count;
    size_t kept_count;
    size_t fetch_count;      /* requests in progress */
    struct loop_timer timer; /* expires the connection that has been idle longest */
    struct loop_call ended;
    bool closing;
    void (*on_closed)(struct http_client *client);
};

/* Initializes the client. `limits` is copied. */
void http_client_init(struct http_client *client, struct loop *loop,
                      const struct http_client_limits *limits);
/* Closes the client and its idle connections; `on_closed` is called later from the loop. No request
 * may be in progress. Call this only once. */
void http_client_close(struct http_client *client, void (*on_closed)(struct http_client *client));

/* One HTTP request and its response, allocated by the caller. Zero the struct before setting its
 * members. */
struct http_fetch {
    /* The caller sets the members from here to on_done. The slices must stay valid until
     * on_done. */
    struct net_addr addr;
    /* Further addresses of the same host, tried in order until a connection succeeds. The client
     * updates `addr` to the address being tried. If there are any, `server_name` and `authorities`
     * must stay valid until on_done. */
    const struct net_addr *others;
    size_t other_count;
    enum http1_method method; /* must not be HTTP1_METHOD_OTHER or HTTP1_METHOD_CONNECT */
    struct bytes target;      /* path and query as sent, begins with '/' */
    struct bytes host;        /* value of the Host header; if empty, `addr` is used */
    const struct http_field *fields;
    size_t field_count;
    struct bytes body;
    clk_ns connect_timeout; /* 0 means the same as `timeout` */
    clk_ns timeout;         /* for the whole request; must be above 0; CLK_NEVER for none */
    size_t body_max;        /* maximum bytes of the response body to keep */
    bool cut_body; /* truncate a longer body to body_max instead of failing with ERR_TOO_LARGE */
    /* Optional callback that receives the body of a 2xx response piece by piece. Each piece is
     * valid only during the callback. `answer` then stays empty, and body_max applies only to other
     * responses. Returning anything but ERR_OK ends the request with that error. Requires `fresh`,
     * so that no retry delivers a piece twice. */
    enum err (*take)(struct http_fetch *fetch, struct bytes piece);
    bool fresh; /* always use a new connection, and close it afterwards */
    /* do not retry if a reused connection turns out to be closed, since the request may have been
     * executed */
    bool once;
    /* For HTTPS, a context from tls_context_trust; this requires `fresh`. NULL for plain HTTP. */
    struct tls_context *tls;
    /* True if `tls` is instead a context with pre-shared keys (tls_context_new). Its connections
     * are pooled like plain connections, so this client must not also contact the same address in
     * another way. */
    bool keyed;
    /* The name that the server's certificate must match. If empty, the certificate must match the
     * address. The slice is needed only during http_fetch_start, unless `others` is set. */
    struct bytes server_name;
    bool unverified;      /* accept any server certificate */
    bool adds_system_cas; /* see tls_add_system_cas */
    /* CA certificates (PEM) to trust, as for tls_believe; must stay valid as long as
     * `server_name` */
    struct bytes authorities;
    /* If not empty, `addr` is an HTTP proxy, and this is the server's "HOST:PORT". With `tls`, the
     * request passes through a tunnel (RFC 9110 section 9.3.6). Requires `fresh`, `host` and
     * `server_name`, which must stay valid until on_done, like `authorities`. */
    struct bytes proxied_server;
    struct bytes proxy_login; /* value of the Proxy-Authorization header; empty for none */
    /* Completion callback. With ERR_OK, the response members below are set. Errors are ERR_REFUSED,
     * ERR_TIMEOUT, ERR_CLOSED (the server closed the connection before or during the response),
     * ERR_BAD_INPUT (the request cannot be encoded, or the response is not valid HTTP; see
     * `reason`), ERR_TOO_LARGE, ERR_FULL, ERR_CANCELED and ERR_IO. With TLS, ERR_DENIED and
     * ERR_MISMATCH are also possible; see `refusal`. */
    void (*on_done)(struct http_fetch *fetch, enum err err);

    /* The members from here on describe the response. They are valid until on_done returns. */
    uint16_t status;
    const struct http1_head *head; /* the parsed head; its spans are offsets into head_data */
    const uint8_t *head_data;
    struct bytes answer; /* the response body, without framing */
    bool answer_was_cut; /* the body was truncated to body_max */
    /* a connection was established; distinguishes connect timeouts from response timeouts */
    bool connected;
    /* why the response was rejected with ERR_BAD_INPUT; otherwise HTTP1_REASON_NONE */
    enum http1_reason reason;

    char refusal[TLS_REASON_MAX]; /* why the TLS session could not be established; otherwise "" */

    /* Private. */
    struct http_client *client;
    struct http_client_conn *conn;
    struct loop_timer timer;
    struct loop_call failed;
    clk_ns deadline;
    enum err result;
    bool retried;
};

/* Returns the connect timeout for one address, if `others` more addresses must also be tried within
 * the remaining time `left`. */
clk_ns http_connect_share(clk_ns left, size_t others);

/* Starts the request. on_done is called later, never from inside this function. */
void http_fetch_start(struct http_client *client, struct http_fetch *fetch);
/* Cancels the request, so that on_done is called soon. Allowed only between http_fetch_start and
 * on_done. */
void http_fetch_cancel(struct http_fetch *fetch);

/* Appends the Basic Authorization header value for `login`, the percent-encoded "USER[:PASSWORD]"
 * part of a URL (RFC 7617 section 2). Fails with ERR_BAD_INPUT or ERR_FULL. */
ERR_CHECKED enum err http_basic_of(struct bytes login, struct buf *to);

/* Returns the value of the first response header called `name` (ignoring case), or {NULL, 0} if
 * there is none. Call this only inside on_done. */
struct bytes http_fetch_header(const struct http_fetch *fetch, struct bytes name);

#endif
