/* Declares what the files of the Nacos frontend share: calls, responses, connections and pushes.
 *
 *   HTTP request --+                                       +--> nacos_naming*.c
 *                  +--> struct nacos_call --> web_admit -->+
 *   gRPC call -----+                                       +--> nacos_config*.c
 *                                                                     |
 *   gRPC stream <--> struct nacos_connection <-- struct nacos_push <--+
 *
 * Everything here runs on the frontend's one edge thread. A call of either transport is a struct
 * http_request, so web_op_new, web_read, web_write, web_registration, web_refuse and the checks of
 * web_access.h work for both. On gRPC, web_refuse sends the handler's response type, with the HTTP
 * status as Nacos's error code. */
#ifndef NACOS_NACOS_PRIV_H
#define NACOS_NACOS_PRIV_H

#include "json_in/json_in.h"
#include "nacos/nacos_params.h"
#include "nacos_envelope/nacos_envelope.h"
#include "web/web_access.h"

struct nacos_call;
struct nacos_connection;
struct nacos_naming;
struct nacos_config;

enum {
    /* Limit (bytes): A request of a Nacos client, over gRPC or HTTP. */
    NACOS_REQUEST_MAX = 4 * 1024 * 1024
};

/* Nacos's error codes (NacosException, ConfigQueryResponse and NamingResponseCode). */
enum nacos_code {
    NACOS_CONFIG_NOT_FOUND = 300,
    NACOS_NOT_CONNECTED = 301, /* the client reconnects */
    NACOS_NO_HANDLER = 302,
    NACOS_INVALID_PARAM = 400,
    NACOS_NO_RIGHT = 403, /* the client logs in again */
    NACOS_NOT_FOUND = 404,
    NACOS_CONFLICT = 409,
    NACOS_SERVER_ERROR = 500,
    NACOS_NOT_IMPLEMENTED = 501,
    NACOS_OVER_THRESHOLD = 503
};

/* The codes of versions 2 and 3 of the HTTP API (ErrorCode in Nacos). */
enum nacos_result {
    NACOS_RESULT_OK = 0,
    NACOS_RESULT_DENIED = 10001,
    NACOS_RESULT_INVALID_PARAM = 20002,
    NACOS_RESULT_NOT_FOUND = 20004,
    NACOS_RESULT_CONFLICT = 20005,
    NACOS_RESULT_NO_INSTANCE = 21003,
    NACOS_RESULT_NO_SERVICE = 21008,
    NACOS_RESULT_SERVER_ERROR = 30000
};

struct nacos_stats {
    struct metric_counter requests;
    struct metric_counter errors;
    struct metric_counter pushes;
    struct metric_counter push_retries;
    struct metric_gauge connections;
    struct metric_gauge instances;     /* set by the naming files */
    struct metric_gauge subscriptions; /* likewise */
    struct metric_gauge listeners;     /* set by the configuration files */
};

/* The frontend's state on its edge thread. */
struct nacos {
    struct web web; /* has the edge, the node and the loop */
    struct web_frontend frontend;
    struct nacos_stats stats;
    struct nacos_naming *naming;
    struct nacos_config *config;
    bool is_stopping; /* the node is being stopped or upgraded */

    /* The remaining fields belong to the transport. */
    struct list connections; /* struct nacos_connection */
    size_t connection_count;
    uint64_t last_connection_id;
    struct buf message; /* scratch space for one outgoing message */
    struct buf json;    /* scratch space for the body of one push */
    clk_ns log_after;   /* limits the rate of warnings about clients */
};

/* ---- handlers -------------------------------------------------------------------------------- */

/* One operation. A row may serve a gRPC request type, an HTTP route, or both. */
struct nacos_handler {
    const char *request_type;  /* such as "InstanceRequest"; NULL for HTTP only */
    const char *response_type; /* such as "InstanceResponse" */
    const char *path;          /* exact, such as "/nacos/v1/ns/instance"; NULL for gRPC only */
    /* WEB_GET | ...; several rows may share a path. A gRPC call counts as the lowest of these
     * methods in the audit log and the list of denials, so a gRPC-only row names one too. */
    unsigned methods;
    enum access_resource resource; /* ACCESS_SERVICE or ACCESS_KEY */
    /* WEB_ASKS: `handle` calls web_refuse_access. WEB_LISTS: it filters with web_may. An unknown
     * token has been rejected before `handle` runs. */
    enum web_route_access verb;
    /* Must end the call, now or through a struct web_op. Runs again after web_catch_up. */
    void (*handle)(struct nacos_call *call);
};

struct nacos_handlers {
    const struct nacos_handler *rows;
    size_t count;
};

/* ---- calls (nacos_call.c) -------------------------------------------------------------------- */

/* A request of either transport. It is in the request's arena, and valid until it has ended. */
struct nacos_call {
    struct web_ask ask; /* `ask.http` is the request, and `ask.frontend` is for web_op_new */
    struct nacos *nacos;
    const struct nacos_handler *handler;
    bool is_grpc;
    /* 2 or 3 for those versions of the HTTP API, whose responses are {code, message, data}, and
     * otherwise 0. */
    unsigned open_api;
    enum nacos_result result; /* replaces the code that nacos_fail derives for those versions */
    /* The JSON object of a gRPC call. NULL for HTTP. Use it only during `handle`. */
    const json_t *json;

    /* The remaining fields belong to the transport. */
    struct web_route route;
    struct nacos_envelope envelope; /* of a gRPC call */
    struct nacos_params params;
    uint64_t connection_id; /* 0 if there is none */
    enum nacos_code code;   /* of the error that is being sent; 0 to use the HTTP status */
};

/* Returns the call of a request, for example of `op.request` in an operation's callback. */
static inline struct nacos_call *nacos_call_of(const struct http_request *request)
{
    return request->context;
}

/* Returns a parameter as text: a top-level field of the JSON body, or a parameter of the query or
 * the form. JSON numbers and booleans are spelled out. A parameter that is absent, null, an object
 * or an array gives {NULL, 0}; an empty one has a `data` that is not NULL. The result is valid
 * until the call has ended. */
struct bytes nacos_param(const struct nacos_call *call, const char *name);
/* Returns a header of the gRPC envelope or of the HTTP request, ignoring case, or {NULL, 0}. The
 * result is valid until the call has ended. */
struct bytes nacos_header(const struct nacos_call *call, const char *name);

/* Logs, at a limited rate, that the call or a part of it is not supported. */
void nacos_warn_unsupported(const struct nacos_call *call, struct bytes request);

/* Each of the following functions, except the two that begin a response, ends the call. */

/* Starts a successful JSON response and opens its top-level object. On gRPC, the object already has
 * resultCode, errorCode and requestId. With `open_api`, the object is the response's `data`. */
void nacos_response_begin(struct nacos_call *call, struct json_out *ret_out);
/* Closes the top-level object and sends the response. */
void nacos_response_send(struct nacos_call *call, struct json_out *out);
/* Starts a response with `open_api`, up to the key `data`. Write one value, and then send it. */
void nacos_result_begin(struct nacos_call *call, enum nacos_result code, struct json_out *ret_out);
void nacos_result_send(struct nacos_call *call, struct json_out *out);
/* Sends a success without fields on gRPC, or status 200 with `http_text`, such as "ok". */
void nacos_respond_ok(struct nacos_call *call, const char *http_text);
/* Sends an error. On HTTP, `code` is the status, except that 300 becomes 404. */
void nacos_fail(struct nacos_call *call, enum nacos_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- connections (nacos_connection.c) -------------------------------------------------------- */

enum nacos_close_cause {
    /* The client closed the connection, or did not respond to probes. */
    NACOS_CLIENT_GONE,
    /* This node ended the connection: it is stopping, a token has lost a permission, or pushes were
     * not acknowledged. The client is probably alive, and will register again within seconds. */
    NACOS_CLIENT_RESET
};

/* The head of a gRPC client's connection, from ConnectionSetupRequest until its stream ends. */
struct nacos_connection {
    struct nacos *nacos;
    uint64_t id; /* above 0, and unique within this process */
    struct net_addr peer;
    /* Initially NULL. If a pointer is set when the connection ends, its owner's
     * ..._connection_closed function is called. */
    struct nacos_naming_client *naming;
    struct nacos_config_client *config;
};

/* Returns the connection of a gRPC call. It is never NULL during `handle`. Returns NULL for HTTP,
 * and later if the connection has ended. Connections end only from the event loop, never inside a
 * function of this header. */
struct nacos_connection *nacos_call_connection(const struct nacos_call *call);

/* ---- pushes (nacos_connection.c) ------------------------------------------------------------- */

struct nacos_push;

struct nacos_push_kind {
    const char *request_type;      /* such as "NotifySubscriberRequest" */
    const char *module;            /* "naming" or "config" */
    enum access_resource resource; /* the subscriber needs read permission on `name` */
    /* Writes the request's own fields, from the current state, into an open object that already has
     * requestId, module and headers. Called for each attempt. Returns false to send nothing. It
     * must not cancel or free a push. */
    bool (*write)(struct nacos_push *push, struct json_out *out);
};

/* The notifications of one subscription. Embed it in the subscription. A push holds no message, so
 * changes that a slow client has not received yet are merged and need no memory. */
struct nacos_push {
    const struct nacos_push_kind *kind;
    struct nacos_connection *connection;
    struct bytes name; /* the service or key, as passed to web_refuse_access; borrowed */

    /* The remaining fields belong to the transport. */
    struct list link; /* in the connection's list of due or of unacknowledged pushes */
    struct access_id token;
    uint32_t request_id; /* 0 unless it awaits an acknowledgement */
    uint32_t retry_at_s;
};

/* Binds `push` to the connection and the token of a gRPC call whose connection has not ended. The
 * push must be zeroed or initialized; a repeated subscription may call this again. */
void nacos_push_init(struct nacos_push *push, const struct nacos_call *call,
                     const struct nacos_push_kind *kind, struct bytes name);
/* Makes the push due. `write` runs later in this iteration of the event loop, or when the client
 * has read earlier pushes. The push is repeated until the client acknowledges it. If the token no
 * longer has the permission, the connection is reset instead. */
void nacos_push_send(struct nacos_push *push);
/* Forgets a due or unacknowledged push. Call it before freeing the push, in ..._connection_closed
 * too. */
void nacos_push_cancel(struct nacos_push *push);

/* ---- service discovery (nacos_naming*.c) ----------------------------------------------------- */

extern const struct nacos_handlers NACOS_NAMING_HANDLERS;

/* Called after web_open and before the ports listen. */
struct nacos_naming *nacos_naming_open(struct nacos *nacos);
/* Frees `connection->naming`. The connection is freed afterwards. */
void nacos_naming_connection_closed(struct nacos_connection *connection,
                                    enum nacos_close_cause cause);
/* Called in an orderly stop or an upgrade, after all calls and connections have ended, while the
 * node and the discovery controller still run. Frees `naming`. */
void nacos_naming_close(struct nacos_naming *naming);

/* ---- configuration (nacos_config*.c) --------------------------------------------------------- */

extern const struct nacos_handlers NACOS_CONFIG_HANDLERS;

/* These three are called like those of service discovery. */
struct nacos_config *nacos_config_open(struct nacos *nacos);
void nacos_config_connection_closed(struct nacos_connection *connection);
void nacos_config_close(struct nacos_config *config);

#endif
