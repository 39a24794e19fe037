/* Internal declarations shared by the files of the Eureka frontend.
 *
 * Everything runs on the frontend's edge thread, except changes and batches. These can run on any
 * edge thread, so they also serve the API port. */
#ifndef EUREKA_EUREKA_PRIV_H
#define EUREKA_EUREKA_PRIV_H

#include "discovery/discovery.h"
#include "eureka/eureka.h"
#include "eureka/eureka_view.h"
#include "web/web_route.h"

struct eureka_registry_fetch_server;
struct eureka_peers;

struct eureka_stats {
    struct metric_counter heartbeats;
    struct metric_counter unknown;
    struct metric_counter registrations;
    struct metric_counter left_out;
    struct metric_counter lists;
    struct metric_counter deltas;
    struct metric_counter rendered;
    struct metric_counter cut_off;
    struct metric_counter taken;
    struct metric_counter sent;
    struct metric_counter dropped;
    struct metric_gauge waiting;
};

/* State of the Eureka frontend on its own port, or of its single import route on the API port. */
struct eureka_frontend {
    struct web_frontend frontend;
    struct eureka_stats stats;                  /* exported as metrics only for the Eureka port */
    struct eureka_registry_fetch_server *lists; /* NULL on the API's port */
    struct eureka_peers *peers;                 /* NULL if no peers are configured */
    const char *peer_names;                     /* the peers' URLs, for display */
};

static inline struct eureka_frontend *eureka_frontend_of(const struct web_ask *request)
{
    return CONTAINER_OF(request->frontend, struct eureka_frontend, frontend);
}

/* ---- eureka_routes.c ------------------------------------------------------------------------- */

void eureka_frontend_mount(struct eureka_frontend *frontend, struct web *web);

/* ---- eureka_http.c --------------------------------------------------------------------------- */

/* An HTTP response other than a list of instances. */
struct eureka_response {
    uint16_t status;
    const char *reason; /* reason code of an error response; otherwise NULL */
    const char *type;   /* Content-Type of the body; NULL for plain text */
    struct bytes body;  /* empty if there is no body */
    /* consistency header value; empty to report this node's current state */
    struct bytes consistency;
};

void eureka_respond(const struct web_ask *request, const struct eureka_response *answer);
/* Sends an error response for `err` with a printf-style message. If `format` is NULL, uses the
 * standard message of `err`. */
void eureka_respond_error(const struct web_ask *request, enum err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Maps an error to an HTTP status. Eureka clients fail over to another server only after a 5xx
 * status. */
uint16_t eureka_http_status_for_error(enum err err);
/* Chooses the response format as Eureka does: XML, unless the Accept header contains "json". */
enum eureka_format eureka_negotiate_format(const struct http_request *request);
/* Renders a single instance into `web_request->http->out` and makes it the body of `answer`.
 * Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err eureka_set_instance_body(const struct web_ask *request,
                                              const struct eureka_instance *instance,
                                              struct eureka_response *answer);
/* Gets the request body, decompressed if it is gzip-encoded; the result may be stored in
 * `web_request->http->out`. Returns false if decoding failed and an error response has been
 * sent. */
bool eureka_decompressed_request_body(const struct web_ask *web_request, struct bytes *ret_body);
/* Returns the first of the instance's virtual addresses (VIPs) for which the caller lacks write
 * access, or an empty slice if there is none. An instance is listed under each of its VIPs, so it
 * needs write access to the services with these names. */
struct bytes eureka_find_denied_vip(const struct web_ask *request,
                                    const struct eureka_instance *instance);
extern const char *const EUREKA_TYPES[EUREKA_FORMS];

/* ---- eureka_full_delta_fetch.c --------------------------------------------------------------- */

enum eureka_fetch_endpoint {
    EUREKA_LIST,
    EUREKA_DELTA,
    EUREKA_VIPS,
    EUREKA_SECURE_VIPS,
    EUREKA_PAGE,
    EUREKA_ONE_APP,
    EUREKA_ONE_INSTANCE
};

/* Allocates the state that serves read requests. The caller owns it. */
struct eureka_registry_fetch_server *eureka_fetch_server_new(struct eureka_frontend *frontend);
/* Frees the state that serves read requests. Call it after the frontend's web server has closed. */
void eureka_fetch_server_free(struct eureka_registry_fetch_server *lists);
/* Responds to a read request, now or later. `app` is the app's key, or empty for all apps. `name`
 * is a virtual address or an instance ID. Both must be stored in the request's memory. */
void eureka_handle_read(const struct web_ask *request, enum eureka_fetch_endpoint read_kind,
                        struct bytes app, struct bytes name);

/* ---- eureka_address.c ------------------------------------------------------------------------ */

/* Sets `*ret_needs` if `instance`, whose address is still its IP address, must be listed at its
 * host name `host`. `has_renewed` means that the instance is in the catalog and has just sent a
 * heartbeat. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err eureka_must_list_by_host_name(struct table_txn *txn,
                                                   const struct registry_instance *instance,
                                                   struct bytes host, bool has_renewed,
                                                   bool *ret_needs);

/* ---- eureka_register_renew_cancel.c ---------------------------------------------------------- */

/* The operations on an instance. The operations that a replication batch can contain come first. */
enum eureka_instance_op_kind {
    EUREKA_HEARTBEAT,
    EUREKA_REGISTER,
    EUREKA_CANCEL,
    EUREKA_OVERRIDE,
    EUREKA_RELEASE, /* removes a status override */
    EUREKA_METADATA
};

/* The action names used in replication batches. */
extern const char *const EUREKA_ACTION_NAMES[EUREKA_METADATA];

/* An operation on one instance, requested by a client or replicated by a peer. Zero-initialize the
 * struct. Its slices are borrowed until the operation ends. */
struct eureka_instance_operation {
    struct eureka_frontend *frontend;
    const struct node_call *call;
    const struct web_ask *request; /* the caller's permissions; NULL in a peer's batch */
    enum eureka_instance_op_kind action;
    struct bytes app; /* the app's service key */
    struct bytes id;
    bool replicated; /* true if the change came from a peer; it is then not replicated further */
    /* lastDirtyTimestamp of a heartbeat, a status change or the instance to cancel; 0 if not
     * given */
    uint64_t dirty_ms;
    /* the status that an override sets, or the status after its removal; 0 if not given */
    enum registry_state state;
    /* `instance` and `metadata` are borrowed only during eureka_change_start. */
    const struct eureka_instance *instance; /* the instance to register */
    struct registry_list metadata;          /* the metadata pairs to set */
    void (*done)(struct eureka_instance_operation *change);

    /* The result, valid once the change has ended. */
    /* For a peer's heartbeat, ERR_CONFLICT means that our copy of the instance is newer;
     * eureka_get_native_instance returns that copy. */
    enum err err;
    const char *text; /* error message; a static string */
    enum registry_mode mode;

    /* The remaining fields are private. */
    struct discovery_pending_write write;
    bool writes;
    bool then_overrides; /* the override `state` must be written after the current command */
    uint32_t node;       /* ID of the instance's node */
};

/* Starts the change. Returns true if it has already ended; otherwise `done` is called later. */
bool eureka_change_start(struct eureka_instance_operation *change);
/* Cancels the wait for a change, so that `done` is not called. Does nothing if the change has ended
 * or has not started. */
void eureka_change_cancel(struct eureka_instance_operation *change);
/* Reads the current state of an instance that was registered through the Eureka protocol. The
 * result borrows from the transaction. Returns ERR_NOT_FOUND if there is no such instance. */
ERR_CHECKED enum err eureka_get_native_instance(struct table_txn *txn, struct bytes app,
                                                struct bytes id,
                                                struct eureka_instance *ret_instance);

/* ---- eureka_batch.c -------------------------------------------------------------------------- */

void eureka_handle_batch(const struct web_ask *request);

/* ---- eureka_peer_replication.c --------------------------------------------------------------- */

/* Allocates the state for replicating to peers; the caller owns it. `servers` is copied, and
 * `count` must be > 0. */
struct eureka_peers *eureka_peers_new(struct eureka_frontend *frontend,
                                      const struct eureka_server_url *servers, size_t count,
                                      struct tls_context *trust);
/* Queues a change for replication to every peer. A peer receives the instance's state at the time
 * of sending. */
void eureka_peers_queue_change(struct eureka_peers *peers, enum eureka_instance_op_kind action,
                               struct bytes app, struct bytes id);
/* Stops replication and drops the queued changes. The event loop calls `on_closed` after `peers`
 * has been freed. */
void eureka_peers_close(struct eureka_peers *peers, void (*on_closed)(void *self), void *self);

/* ---- eureka_merged.c ------------------------------------------------------------------------- */

/* Returns the document to list for a Eureka instance that catalog_instances has visited. The result
 * may point into `scratch`. */
struct bytes eureka_merged_document(struct table_txn *txn, const struct registry_instance *merged,
                                    struct eureka_scratch_buffers *scratch);

#endif
