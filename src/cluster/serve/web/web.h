/* The infrastructure shared by the HTTP frontends of one port: the server, dispatch by path, the
 * node operations that a request waits for, and error responses.
 *
 * This is the only module of its layer that frontends may include, and it depends on no frontend.
 * Each struct web belongs to one edge thread, on which all its calls and callbacks run.
 *
 *   http_server --> web: longest mounted prefix --> frontend: route --> web_read  (web_read.h)
 *                                                                   --> web_write (web_write.h)
 *
 * Invariants:
 *   1. Every operation (struct web_op) is allocated in its request's arena and ends before the
 *      request does: through its callback, because the client has disconnected, or through
 *      web_close.
 *   2. At most `waiting_max` requests wait for a change; further ones are rejected with ERR_FULL. A
 *      waiting request is dropped as soon as its client disconnects.
 *   3. Every rejection carries a reason code in X-Flotilla-Reason, and also in the body if the
 *      frontend formats errors as JSON. */
#ifndef WEB_WEB_H
#define WEB_WEB_H

#include "access/access.h"
#include "err/err.h"
#include "http/http_server.h"
#include "list/list.h"
#include "map/map.h"
#include "node/node.h"

struct api;
struct web;
struct web_ask;
struct web_route;
struct web_change;
struct access_holder;

enum {
    WEB_MOUNTS_MAX = 32,
    WEB_WAITING_MAX = 16384 /* the default of web_config.waiting_max */
};

/* The format of a frontend's error responses. */
enum web_errors {
    WEB_ERRORS_PLAIN, /* a text/plain message, with Consul's status codes */
    WEB_ERRORS_JSON,  /* {"error": sentence, "reason": code} */
};

/* A frontend: one protocol served on the HTTP port. Embed it in the frontend's own object, which
 * must stay valid until web_close has finished. */
struct web_frontend {
    enum web_errors errors;
    const struct web_route *routes; /* see web_route.h */
    size_t route_count;
    /* Handles requests that match no route. If NULL, they get a 404 response. */
    void (*on_request)(struct web_frontend *frontend, struct http_request *request);
    /* Decides which pipelined requests may run concurrently; see http_server_lanes. If NULL, the
     * requests of a connection run one at a time. */
    uint8_t (*lane_of)(const struct http_request *request);
    /* Selects the requests whose body is streamed to the handler; see http_server_pieces. If NULL,
     * bodies are buffered completely, up to a size limit. */
    bool (*wants_pieces)(const struct http_request *request);
    bool allows_long_queries; /* see http_server_long_queries */
    /* Returns an extra header for each error response, allocated in the request's memory. May be
     * NULL. */
    struct http_field (*refusal_field)(const struct web_frontend *frontend,
                                       struct http_request *request);
    /* Writes the body of an error response to `request->out` and returns its content type. If NULL,
     * `errors` selects the format. */
    const char *(*word_refusal)(struct http_request *request, uint16_t status, const char *text);
    /* Called before each error response is sent. `reason` is its reason code. May be NULL. */
    void (*on_error)(struct web_frontend *frontend, struct http_request *request, uint16_t status,
                     const char *reason, const char *text);
    /* An optional check that runs before authentication. Returns true if it has ended the request
     * or will end it. */
    bool (*refuses)(const struct web_ask *request);
    struct web *web; /* set by web_mount */
};

/* An operation in progress for a request. Embedded in web_read, web_write and similar structs. */
struct web_op {
    struct web_frontend *frontend;
    struct http_request *request;
    void (*cancel)(struct web_op *op); /* cancels the operation; no callback follows */
    bool for_client_only;              /* cancel the operation if the client disconnects */
    bool is_endless;                   /* web_drain does not wait for this operation */
    struct list link;
};

struct web_config {
    struct http_limits http;
    size_t waiting_max; /* limit on requests that wait for a change */
    /* how long a response may hold its snapshot before the client counts as too slow */
    clk_ns held_max;
    /* time budget per event loop iteration for all sliced work; rechecking blocked reads gets the
     * same again */
    clk_ns turn_time;
    bool passwords; /* accept a token as the Basic authentication password (see web_access.h) */
};

/* The default configuration. Its body limit is large enough for a KV value of 512 KB. */
extern const struct web_config WEB_CONFIG_DEFAULT;

struct web_mount {
    struct bytes prefix;
    struct web_frontend *frontend;
};

/* The HTTP port on one edge thread: its server, frontends and operations in progress. */
struct web {
    struct http_server server;
    struct node_edge *edge; /* frontends may only read this field and those below */
    struct node *node;
    struct loop *loop;
    struct api *api;           /* Flotilla's own API (api.h); NULL if this port does not serve it */
    struct tls_context *trust; /* for web_url_cache.h; borrowed; NULL for the system's CAs */
    struct metric_gauge waiting; /* number of requests that wait for a change */
    struct metric_counter woken; /* counts how often waiting requests were rechecked */

    /* The discovery subsystem sets these two hooks on the port that serves the registry. */
    /* Called before a consistent read of the catalog is rejected. May be NULL. */
    void (*on_catalog_failure)(struct web_op *op);
    /* Implements web_check_instance_acls. If NULL, that check denies every change. */
    enum err (*check_instances)(struct table_txn *txn, const struct access_holder *who,
                                const struct web_change *change, struct err_note *note);

    /* The remaining fields are private. */
    struct web_config config;
    struct web_mount mounts[WEB_MOUNTS_MAX];
    size_t mount_count;
    uint32_t mounts_by_byte[UINT8_MAX + 1]; /* a bit for each mount that a path's byte allows */
    struct list ops;                        /* struct web_op */
    struct list waits;                      /* struct web_read that wait for a change */
    struct list due;                        /* the waiting reads that must be rechecked */
    size_t wait_count;
    uint64_t losses;     /* how often change notifications were lost */
    struct list slices;  /* struct web_slice entries that are ready to do more work */
    uint32_t long_count; /* number of unfinished slices, including paused ones */
    struct loop_timer next_slice;
    /* the event loop iteration to which `turn_until`, the deadline for sliced work, applies */
    clk_ns turn;
    clk_ns turn_until;
    struct loop_timer patience; /* timeout of web_drain */
    bool closing;

    /* The cache of shared response bodies (web_shared.c). */
    struct map bodies;
    struct list kept;
    size_t kept_bytes;
    size_t body_bytes; /* `kept_bytes` plus uncached bodies that are being built or sent */
    struct buf body_key;
    struct hash_seed body_seed;
    struct loop_timer sweep;

    /* Caches the last token lookup: the request and its token ID (web_access.c). */
    const struct http_request *caller_of;
    struct access_id caller;

    struct web_url_cache *url_cache; /* state of web_url_cache.c; NULL before the first URL fetch */

    struct loop_call look;
    struct loop_timer look_later;
    struct node_listener listener;
    void (*on_closed)(struct web *web);
    struct metric_entry entries[8];
    char labels[32];
};

/* Initializes `web`, which the caller allocates and must not move until `on_closed`. Call on the
 * edge's thread. To start serving, mount the frontends and then call
 * http_server_listen(&web->server, ...). */
void web_open(struct web *web, struct node_edge *edge, const struct web_config *config);
/* Routes requests whose path begins with `prefix` to the frontend; the longest matching prefix
 * wins. `prefix` is borrowed for the lifetime of `web`. A frontend may be mounted several times. */
void web_mount(struct web *web, struct bytes prefix, struct web_frontend *frontend);
/* Registers this edge thread's metrics in `set`. Call before any thread prints the set. */
void web_metrics(struct web *web, struct metrics_set *set);
/* Cancels all operations in progress and closes all connections. The event loop then calls
 * `on_closed`, after which `web` may be freed. Call only once. */
void web_close(struct web *web, void (*on_closed)(struct web *web));
/* Stops listening, gives requests in progress a short time to finish, and then does the same as
 * web_close. */
void web_drain(struct web *web, void (*on_closed)(struct web *web));

/* Returns the caller's identity for node calls: the principal (the token ID or "anonymous") and the
 * trace ID from the "traceparent" header (W3C Trace Context). The result borrows from the
 * request. */
struct node_call web_call(const struct http_request *request);
/* Like web_call, for changes to the service registry, which records the principal behind each
 * change. A caller without a token is named "anonymous@ADDRESS". */
struct node_call web_registrar(struct http_request *request);

/* ---- operations ------------------------------------------------------------------------------ */

/* Allocates a zeroed object of `size` bytes in the request's arena. The object must begin with a
 * struct web_op, whose `frontend` and `request` are set. On failure, rejects the request and
 * returns NULL. */
void *web_op_new(struct web_frontend *frontend, struct http_request *request, size_t size);
/* Registers an operation as in progress; the caller must respond to the request later. `op->cancel`
 * must be set. */
void web_op_begin(struct web_op *op);
/* Unregisters an operation. The caller must still respond to the request. */
void web_op_end(struct web_op *op);

/* ---- error responses ------------------------------------------------------------------------- */

/* Each web_refuse function ends the request. The message is truncated to 1023 bytes. */

/* Rejects the request with the status code for `err` in the frontend's protocol. If `format` is
 * NULL, uses the standard message for `err`. `err` must not be ERR_OK. */
void web_refuse(struct web_frontend *frontend, struct http_request *request, enum err err,
                const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Like web_refuse, when the cause is a rule of the operation and not a missing ACL permission. Adds
 * the header "X-Flotilla-Denied-By: rule" to ERR_DENIED, so that clients do not suggest a token. */
void web_refuse_by_rule(struct web_frontend *frontend, struct http_request *request, enum err err,
                        const char *text);
/* Rejects the request with a protocol-specific status code and a snake_case reason code. */
void web_refuse_status(struct web_frontend *frontend, struct http_request *request, uint16_t status,
                       const char *reason, const char *format, ...)
    __attribute__((format(printf, 5, 6)));
/* Responds with 404 because the frontend has no such path. */
void web_refuse_path(struct web_frontend *frontend, struct http_request *request);
/* Responds with 405 and an Allow header with the value `allow`, for example "GET, PUT". */
void web_refuse_method(struct web_frontend *frontend, struct http_request *request,
                       const char *allow);
/* Returns the HTTP status code for `err`, without sending a response. */
uint16_t web_error_status(enum web_errors errors, enum err err);

#endif
