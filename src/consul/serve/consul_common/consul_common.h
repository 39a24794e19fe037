/* Declares what all handlers of the Consul API share: read options, JSON rendering of rows,
 * decoding of registrations, and the lookup of the node that a request is about. */
#ifndef CONSUL_COMMON_CONSUL_COMMON_H
#define CONSUL_COMMON_CONSUL_COMMON_H

#include "catalog/catalog_healthy.h"
#include "consul_common/consul_agents.h"
#include "kv/kv.h"
#include "member/member.h"
#include "registry/registry.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_json.h"
#include "web/web_read.h"
#include "web/web_route.h"
#include "web/web_shared.h"
#include "web/web_stream.h"
#include "web/web_write.h"
#include "web_registry/web_registry.h"
#include "json/json_out.h"

enum {
    CONSUL_NODE_ID_TEXT = 40,
    CONSUL_NAME_MAX = REGISTRY_CHECK_ID_MAX /* longest name in a request path, except for KV keys */
};

/* Counts the request's query parameters that have this name. */
size_t consul_param_count(const struct web_ask *ask, const char *name);

#define CONSUL_UNKNOWN_SERVICE                                                                     \
    "Unknown service ID \"%.*s\". Ensure that the service ID is passed, not the service name."
#define CONSUL_UNKNOWN_CHECK                                                                       \
    "Unknown check ID \"%.*s\". Ensure that the check ID is passed, not the check name."
/* Older clients look for this message, even when the check no longer exists, and then register
 * again. */
#define CONSUL_NOT_TTL "CheckID \"%.*s\" does not have associated TTL"

static inline const struct node_cfg *consul_cfg(const struct web_ask *request)
{
    return node_config(request->frontend->web->node);
}

/* The node number used for an agent whose node does not exist. No real node has this number. 0
 * cannot be used, because leases and commands take 0 to mean "any node". */
#define CONSUL_NO_NODE ((uint32_t)INT32_MAX)

/* Returns the number of the node that the client is connected to: this node, or the agent that
 * forwarded the request. */
uint32_t consul_self(const struct web_ask *request);

/* True if the nodes connect to each other over loopback. */
static inline bool consul_is_one_machine(const struct web_ask *request)
{
    return text_is_this_machine(text_host_of(bytes_of_str(consul_cfg(request)->peer_addr)));
}

static inline uint32_t consul_level(const struct web_ask *request)
{
    return node_level(request->frontend->web->node);
}

/* ---- reads: consul_read.c -------------------------------------------------------------------- */

/* The context for rendering rows: the state to read from and the JSON output to write to. */
struct consul_view {
    struct table_txn *txn;
    const struct node_cfg *cfg;
    struct json_out *out;
    struct arena *arena;
    /* the request, if its caller's permissions may reveal the secrets of checks; otherwise NULL */
    const struct web_ask *request;
    /* the deployed service whose names the rows use (consul_names.h); may be NULL */
    const struct access_holder *caller;
};

/* The standard Consul headers of a response. */
struct consul_headers {
    char index[TEXT_U64_MAX]; /* the index, or the content hash used instead of an index */
    char contact[TEXT_U64_MAX];
    char age[TEXT_U64_MAX];
    /* An array of WEB_SHARED_FIELDS_MAX headers. Thousands of reads may be waiting, but responses
     * are built one at a time, so the frontend owns the array and reuses it for the next response.
     * consul_answer_rendered replaces it with a copy that the request owns. */
    struct http_field *fields;
    size_t count;
};

/* The state of one read request. Allocated by consul_read_new. */
struct consul_read {
    struct web_read read; /* must be first: it starts with the web_op */
    struct web_ask ask;
    /* value of X-Consul-Effective-Consistency; NULL for agent reads, which have no Consul
     * headers */
    const char *label;
    bool passing;
    bool cached;
    bool shows_checks;
    bool is_shared;            /* identical requests share one response body (web_shared.h) */
    bool is_ordered;           /* the rows are sorted by the `near` parameter */
    struct web_shared *shared; /* set while a shared response is being produced */
    /* row filter and order (consul_rows.h); NULL for all rows in any order */
    struct consul_row_filter_and_sort *choice;
    struct bytes hash;  /* content hash of the agent's service, computed by index() */
    struct bytes *tags; /* an instance must have all of these tags */
    size_t tag_count;
    struct bytes service; /* the service that the response describes; empty if there are several */
    uint32_t node;        /* the requested node, or the node of the requested service */
    struct bytes separator; /* KV: the separator for ?keys */
    struct bytes secret;    /* ACL: the token's secret, if the caller presented it */
    enum access_object_kind acl_kind;
    /* KV: the key with redundant slashes removed ("a/b" for "/a//b"), used if no key has the exact
     * name. Its data is NULL if the path has no redundant slashes. */
    struct bytes tidy;
    bool keys;
    bool recurse;
    bool raw;
    bool general; /* KV: ignore the values of configuration releases */
    /* single key: index() found a configuration release that applies to this client */
    bool is_released;
    /* KV: the client's address as configuration releases use it; NULL until looked up */
    struct bytes reader;
    bool begun; /* the first part of the response has been started (consul_begins) */
    bool any;   /* KV: the list has at least one entry */
    /* State of scans that take several steps. For KV lists, `runs` holds the progress of computing
     * the index of the requested prefix and of the `tidy` prefix. */
    enum table_id scans; /* see consul_read_scans */
    uint64_t newest;     /* the highest index found so far while scanning a service */
    void *progress;      /* private state of render(), kept between its calls */
    struct kv_highest *runs;
    bool has_record;         /* KV: index() has already found the row that answer() returns */
    struct kv_record record; /* borrowed from the snapshot that index() and answer() share */
    bool catches_up;         /* if nothing is found, retry after a consistent read */
    enum registry_status state;
    bool any_state;
    bool missing_is_denied; /* respond with 403 instead of 404, as Consul does for tokens */
    /* Writes the JSON of the response. Returns ERR_INCOMPLETE if it must be called again to write
     * the rest. ERR_NOT_FOUND causes a 404 response with the text of `missing`. */
    enum err (*render)(struct consul_read *read, struct consul_view *view);
    /* "not found" message, followed by the rest of the path; NULL if that cannot happen */
    const char *missing;
    struct consul_headers headers;
    struct web_stream stream;
};

/* Creates a read and parses the parameters common to all reads: consistency, index, wait, dc, ns
 * and tag. Returns NULL if the request was rejected. */
struct consul_read *consul_read_new(const struct web_ask *ask);
/* Like consul_read_new, but reads the catalog. If there is no leader, a read with default
 * consistency falls back to this node's local state. */
struct consul_read *consul_services_read_new(const struct web_ask *ask);
/* Like consul_read_new, but reads this node's local catalog, never blocks, and sends no Consul
 * headers. */
struct consul_read *consul_agent_read_new(const struct web_ask *ask);
/* Parses the `index` and `wait` parameters. Returns false if the request was rejected. */
bool consul_read_blocking(struct consul_read *read);
/* Parses the `cached` parameter and the Cache-Control header. Returns false if the request was
 * rejected. */
bool consul_read_cached(struct consul_read *read);
void consul_read_watch(struct consul_read *read, enum table_id table, struct bytes key,
                       bool prefix);
/* Watches the row whose key is `letter` followed by the UUID in `text`. Watches nothing if `text`
 * is not a UUID. */
void consul_read_watch_id(struct consul_read *read, enum table_id table, uint8_t letter,
                          struct bytes text);
/* Looks up the node named in the request path, for use in index(). Sets `read->node`, to 0 if the
 * node does not exist. Sets `*ret_still_missing` if the node was already missing when the read last
 * waited; the read's index must then stay unchanged. */
ERR_CHECKED enum err consul_read_find_node(struct consul_read *read, struct table_txn *txn,
                                           bool *ret_still_missing);
/* Adds two watches to a read of the replicated state, so that the read looks up its node again when
 * that node changes. A node that is removed and registered again gets a new number. */
void consul_read_watch_node(struct consul_read *read);
/* A concerns() callback for tables keyed by node number. Returns whether the change may affect
 * `read->node`. */
bool consul_is_of_found_node(struct web_read *web_read, const struct apply_change *change);
void consul_read_start(struct consul_read *read);
/* Declares that the work of render() and index() grows with the size of `table`, so that scans of
 * that table are split into steps. */
void consul_read_scans(struct consul_read *read, enum table_id table);

/* True only on the first call for a response. render() uses it to write the text that precedes the
 * rows. */
static inline bool consul_begins(struct consul_read *read)
{
    bool first = !read->begun;
    read->begun = true;
    return first;
}

/* Rejects a request for a foreign data center, namespace or partition. Returns true if it was
 * rejected. */
bool consul_refuse_scope(const struct web_ask *ask);

/* Returns ERR_BAD_INPUT with a note if an object of a request body names another namespace or
 * partition, or a peer. Defined in consul_fields.c. */
ERR_CHECKED enum err consul_check_body_scope(const json_t *object, struct err_note *note);
/* Returns ERR_BAD_INPUT with a note if `object` has a value in one of these fields, which Flotilla
 * does not implement. `names` is spelled as in Consul's API, and ends with NULL. */
ERR_CHECKED enum err consul_check_unsupported(const json_t *object, const char *const *names,
                                              struct err_note *note);
/* True for NULL, null, false, 0, "", an empty list, and an object that has only such values. */
bool consul_json_is_zero(const json_t *value);

/* Rejects the request if the name at the end of its path is empty or too long. Returns true if it
 * was rejected. */
bool consul_refuse_name(const struct web_ask *ask, const char *what);

/* Sends the response that render() writes. Call it from the answer() callback of web_read. On an
 * error, such as an error of render(), the caller must still respond to the request. */
ERR_CHECKED enum err consul_answer_rendered(struct consul_read *read,
                                            const struct node_snapshot *snapshot,
                                            struct consul_headers *headers);

/* Returns whether the caller may read the named resource. Lists omit the entries that the caller
 * may not read. */
bool consul_shows(const struct consul_read *read, enum access_resource resource, struct bytes name);

static inline bool consul_shows_service(const struct consul_read *read, struct bytes name)
{
    return consul_shows(read, ACCESS_SERVICE, name);
}

static inline bool consul_shows_node(const struct consul_read *read, const struct member *member)
{
    return consul_shows(read, ACCESS_NODE, member->name);
}

/* Returns whether the caller may read the check. A service check needs read permission on its
 * service, and a node check on its node. */
bool consul_shows_check(const struct consul_read *read, struct table_txn *txn,
                        const struct registry_check *check);

void consul_headers_make(struct consul_headers *headers, const struct consul_read *read,
                         const struct node_snapshot *snapshot, uint64_t index);

/* ---- resolving an ID to its node: consul_resolve_node.c -------------------------------------- */

/* Returns the node of the service or check that a request with this ID refers to. If no node has
 * the ID, returns the node that received the request. Returns 0 if the request was rejected. */
uint32_t consul_node_of(const struct web_ask *request, struct bytes id, bool of_check);
/* True if the request may apply to this service or check ID on any node. False if the request
 * involves an agent or names a node, or if this node had the ID recently. Then only the node that
 * consul_node_of returns counts. */
bool consul_id_is_portable(const struct web_ask *request, struct bytes id, bool of_check);
/* Checks that the caller has access `need` to the service that owns the instance or check with this
 * ID. Returns true if the request was rejected or will be retried later. */
bool consul_refuse_id(const struct web_ask *request, uint32_t node, struct bytes id, bool of_check,
                      enum access_level need);

/* Checks that the caller may write the service of a new instance, and the service of the instance
 * that it replaces. Returns true if the request was rejected. */
bool consul_refuse_registration(const struct web_ask *request,
                                const struct registry_instance *instance);
/* Checks that the caller may register these checks, with an instance or separately. Each check
 * replaces any check with the same ID on the node. Returns true if the request was rejected. */
bool consul_refuse_checks(const struct web_ask *request, uint32_t node, struct bytes instance_id,
                          const struct registry_check *checks, uint32_t count);

/* Attaches the caller's token to the alias checks in `checks`, so that they see only what that
 * token may read. The token ID is borrowed, so encode the checks in the same loop turn. */
void consul_lend_token(const struct web_ask *request, struct registry_check *checks,
                       uint32_t count);

/* ---- agents: consul_agents.c ----------------------------------------------------------------- */

/* Rejects a request that needs an agent's node if that agent has no node. */
bool consul_refuse_agent(const struct web_ask *request);
/* Returns whether `member` is an agent's node. If so, sets `member->state` from the agent's
 * heartbeat check. */
bool consul_agent_is_there(struct table_txn *txn, struct member *member);

enum consul_service_or_check_id_kind {
    CONSUL_ID_OF_SERVICE,
    CONSUL_ID_OF_CHECK,
    CONSUL_ID_OF_TTL
};

/* Like consul_node_of, but for a request from an agent, whose IDs always refer to its own node.
 * Returns 0 if the request was rejected or will be retried later. */
uint32_t consul_agent_node_of(const struct web_ask *request, struct bytes id,
                              enum consul_service_or_check_id_kind kind);
void consul_agent_claim(const struct web_ask *request);
void consul_agent_definitions(const struct web_ask *request);
void consul_agent_report(const struct web_ask *request);

/* ---- rows: consul_render.c ------------------------------------------------------------------- */

/* Looks up a node. A node that has not published its details yet is named "node-N". */
ERR_CHECKED enum err consul_member(struct consul_view *view, uint32_t node,
                                   struct member *ret_member);
/* Returns the port of "HOST:PORT", or 0 if the address has no port. */
uint16_t consul_port_of(struct bytes address);
/* Formats the node's UUID. It is derived from the storage ID and node number, so it stays the same
 * across restarts. */
void consul_node_id_text(const struct member *member, char id[CONSUL_NODE_ID_TEXT]);
void consul_write_node_id(struct json_out *out, const char *key, const struct member *member);
/* Writes a node as a JSON object: {ID, Node, Address, ...}. */
void consul_write_node(struct consul_view *view, const struct member *member);
/* Writes the fields of a node. The caller opens and closes the JSON object. */
void consul_write_node_fields(struct consul_view *view, const struct member *member);
/* Writes an instance as in /agent/services ({ID, Service, ...}). Leaves the object open so that the
 * caller can add fields. */
void consul_write_agent_service(struct consul_view *view, const struct registry_instance *instance);
/* Writes an instance in the format of /health/service. */
void consul_write_service(struct consul_view *view, const struct registry_instance *instance);
/* Writes a node and an instance as one flat object, in the format of /catalog/service. */
void consul_write_catalog_row(struct consul_view *view, const struct member *member,
                              const struct registry_instance *instance);
/* Writes a check as JSON. `instance` is the check's instance, which supplies the tags. If it is
 * NULL, the instance of a service check is looked up. */
ERR_CHECKED enum err consul_write_check(struct consul_view *view,
                                        const struct registry_check *check,
                                        const struct registry_instance *instance);
/* Like consul_write_check, but takes the node's name, because the node may no longer exist.
 * `instance` may be NULL. */
void consul_write_check_on(struct consul_view *view, const struct registry_check *check,
                           struct bytes node_name, const struct registry_instance *instance);
/* Writes the "serfHealth" node check, which Consul derives from gossip and Flotilla from the member
 * table. `watched` is true if other nodes monitor the instance while its own node is down. */
void consul_write_serf(struct consul_view *view, const struct member *member, bool watched);
enum registry_status consul_serf_status(const struct member *member, bool watched);

/* ---- registrations: consul_decode.c ---------------------------------------------------------- */

/* A decoded registration; slices borrow from the JSON tree and the request. */
struct consul_registration {
    struct arena *arena; /* the request's arena; the caller sets this and `level` */
    uint32_t level;      /* the cluster's feature level, which determines the limits */
    struct registry_instance instance;
    struct registry_check *checks; /* allocated in `arena` */
    uint32_t check_count;
};

/* Decodes a service registration. Returns ERR_BAD_INPUT or ERR_TOO_LARGE with a message in `note`.
 * The caller sets `instance.node` afterwards. */
ERR_CHECKED enum err consul_decode_service(const json_t *root,
                                           struct consul_registration *registration,
                                           struct err_note *note);
/* Decodes a JSON object of strings, which may be NULL, into a list allocated in `arena`. `what` is
 * the field name used in error messages. */
ERR_CHECKED enum err consul_decode_pairs(const json_t *object, const char *what,
                                         struct arena *arena, struct registry_list *pairs,
                                         struct err_note *note);
/* Decodes a check. `run` is true for an agent check, which is executed, and false for a catalog
 * check, which only reports a status. */
ERR_CHECKED enum err consul_decode_check(const json_t *object, bool run, struct arena *arena,
                                         struct registry_check *check, struct err_note *note);
/* At the first feature level, clears the check options that this level cannot store. Older versions
 * ignore these options too, so clients that worked before an upgrade keep working during it.
 * Returns ERR_BAD_INPUT with a message if the check cannot run at that level at all. */
ERR_CHECKED enum err consul_fit_level(struct registry_check *check, uint32_t level,
                                      struct err_note *note);

#endif
