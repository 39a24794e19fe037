/* The service registry: stores services, their instances, and their health checks.
 *
 * Commands change the registry. The frontends, the health checker and the gateway read it. It
 * builds on the tomb module.
 *
 * Model:
 *   1. A service is a name; its key is the name in lower case (ASCII). A service exists while it
 *      has instances.
 *   2. An instance id is scoped to its node, as in Consul. The same id registered through another
 *      node is a different instance, unless address and port are also the same; in that case the
 *      instance moves to the new node with its checks. Registering the same id under another
 *      service name on the same node replaces the old instance. (At feature level 1 an id is unique
 *      per service name, and the instance always moves: ADR 0020.) Instances never move to or from
 *      an external node.
 *   3. A check belongs to an instance or to a node. A node check applies to every instance on that
 *      node. Check ids are unique per node. An instance has the status of its worst check.
 *   4. A check has one owner, the node that runs it, and an epoch (the index of that assignment).
 *      Reports from a former owner are rejected. From feature level 2 on, the catalog determines
 *      the owner.
 *   5. Registering a check again keeps its status and output (Consul issue 868). From command
 *      version 2 on, checks that no node runs are an exception. A command that changes nothing
 *      bumps no index.
 *   6. Every change to a service's instances or their checks bumps the service's index. A change to
 *      a *node* check bumps every service with an instance on that node, at one small write each.
 *   7. Heartbeats never reach the registry: only changes of status or output do.
 *
 * Reads without a node argument cover the whole cluster. Listing checks by status scans every
 * check; the cost of all other reads is proportional to their result. registry_key.c describes the
 * keys. */
#ifndef REGISTRY_REGISTRY_H
#define REGISTRY_REGISTRY_H

#include "apply/apply.h"

enum {
    /* Size limits. Each limit exceeds what Consul and Eureka users need (see the table in
     * docs/reference/consul.md). The limits of lower feature levels are in registry_limits.c. */
    /* Limit (bytes): The name of a service in the registry. DNS can resolve only names of up to 63
     * bytes. */
    REGISTRY_NAME_MAX = 1024,
    /* Limit (bytes): The ID of an instance. It fits the longest service name with a suffix. */
    REGISTRY_ID_MAX = 1280,
    /* Limit (bytes): The ID of a health check. It fits every ID that is generated from an instance
     * ID. */
    REGISTRY_CHECK_ID_MAX = 1408,
    /* The same three limits at feature levels 2 and 3. */
    REGISTRY_RELEASED_NAME_MAX = 128,
    REGISTRY_RELEASED_ID_MAX = 512,
    REGISTRY_RELEASED_CHECK_ID_MAX = 640,
    /* Limit (bytes): The address of an instance or of an external node. */
    REGISTRY_ADDRESS_MAX = 255,
    /* Limit (count): The tags of an instance. */
    REGISTRY_TAGS_MAX = 1024,
    /* Limit (bytes): A tag of an instance. */
    REGISTRY_TAG_MAX = 8 * 1024,
    /* Limit (count): The metadata pairs of an instance. Each interface of a Dubbo provider is one
     * pair. */
    REGISTRY_META_MAX = 4096,
    /* Limit (bytes): A metadata key of an instance. */
    REGISTRY_META_KEY_MAX = 4096,
    /* Limit (bytes): A metadata value of an instance. */
    REGISTRY_META_VALUE_MAX = 128 * 1024,
    /* Limit (count): The tagged addresses of an instance or of an external node. */
    REGISTRY_TAGGED_MAX = 64,
    REGISTRY_KIND_MAX = 32,
    REGISTRY_WHO_MAX = 256,
    /* Limit (bytes): A registration through Consul's or Eureka's API. */
    REGISTRY_DOCUMENT_MAX = 256 * 1024,
    /* Limit (count): The health checks in one registration. More checks can be registered
     * separately. */
    REGISTRY_CHECKS_MAX = 64,
    REGISTRY_CHECKS_FIRST = 16, /* checks in one registration at feature level 1 */
    /* Limit (bytes): The name of a health check. */
    REGISTRY_NAMES_MAX = 1280,
    /* Limit (bytes): The notes of a health check, or the reason for maintenance. */
    REGISTRY_NOTES_MAX = 4096,
    REGISTRY_OUTPUT_KEPT = 4096,
    /* Limit (bytes): The output of a health check. A longer output keeps its first 4 KiB, and ends
     * with a note that gives its length. */
    REGISTRY_OUTPUT_MAX = REGISTRY_OUTPUT_KEPT + 64,
    /* Limit (bytes): The URL of a health check. */
    REGISTRY_URL_MAX = 2048,
    /* Limit (bytes): The method of an HTTP health check. */
    REGISTRY_METHOD_MAX = 16,
    /* Limit (bytes): The request body of an HTTP health check. */
    REGISTRY_BODY_MAX = 64 * 1024,
    /* Limit (count): The request headers of an HTTP health check. */
    REGISTRY_HEADERS_MAX = 64,
    /* Limit (bytes): The name of a health check's request header. */
    REGISTRY_HEADER_NAME_MAX = 128,
    /* Limit (bytes): The value of a health check's request header. */
    REGISTRY_HEADER_VALUE_MAX = 8 * 1024,
    REGISTRY_ARGS_BYTES_MAX = 64 * 1024, /* a script's command line */
    /* Limit (count): The weight of an instance, as in Consul. */
    REGISTRY_WEIGHT_MAX = 65535,
    /* Limit (count): The services for which a consistency mode (AP or CP) is set explicitly. */
    REGISTRY_MODES_MAX = 65536,
};

/* Command kinds. The version of a command body is the feature level that it requires (level.h).
 * Version 2 uses the registration model described at the top of this file. Version 4 has the same
 * layout, and allows longer names and ids and more metadata. Version 5 registers an instance of
 * Nacos. */
enum {
    REGISTRY_CMD_SERVICE_REGISTER = 0x0201,
    REGISTRY_CMD_SERVICE_DEREGISTER = 0x0202,
    REGISTRY_CMD_CHECK_REGISTER = 0x0203,
    REGISTRY_CMD_CHECK_DEREGISTER = 0x0204,
    REGISTRY_CMD_CHECK_UPDATE = 0x0205,
    REGISTRY_CMD_MAINTENANCE = 0x0206,
    REGISTRY_CMD_CHECKS_REASSIGN = 0x0207,
    REGISTRY_CMD_REAP = 0x0208,
    REGISTRY_CMD_MODE = 0x0209
};

enum {
    REGISTRY_OUTSIDE_FIRST = 0x10000
};

/* True if the node number denotes an external node: a machine outside the cluster
 * (external_node.h). */
static inline bool registry_is_outside(uint32_t node)
{
    return node >= REGISTRY_OUTSIDE_FIRST && node <= INT32_MAX;
}

enum registry_status {
    REGISTRY_PASSING = 1,
    REGISTRY_WARNING = 2,
    REGISTRY_CRITICAL = 3
};

enum registry_check_type {
    /* not run; the status is set manually or by the system (maintenance) */
    REGISTRY_CHECK_NONE = 1,
    REGISTRY_CHECK_TTL = 2,
    REGISTRY_CHECK_HTTP = 3,
    REGISTRY_CHECK_TCP = 4,
    REGISTRY_CHECK_UDP = 5, /* This type and those below require feature level 2. */
    REGISTRY_CHECK_GRPC = 6,
    REGISTRY_CHECK_H2PING = 7,
    REGISTRY_CHECK_SCRIPT = 8,
    /* takes the worst status of the checks of another instance or of a node */
    REGISTRY_CHECK_ALIAS = 9
};

/* The protocol through which an instance was registered, and so the format of its `document`. */
enum registry_origin {
    REGISTRY_ORIGIN_CONSUL = 1,
    REGISTRY_ORIGIN_EUREKA = 2, /* This origin and those below require feature level 2. */
    REGISTRY_ORIGIN_ZOOKEEPER = 3,
    /* deployed by Flotilla; the supervisor on its node runs the instance */
    REGISTRY_ORIGIN_FLEET = 4,
    REGISTRY_ORIGIN_NACOS = 5, /* requires feature level 5 */
    REGISTRY_ORIGIN_LAST = REGISTRY_ORIGIN_NACOS
};

/* Eureka's five instance states, reported by the instance itself or set by an operator. */
enum registry_state {
    REGISTRY_UP = 1,
    REGISTRY_DOWN = 2,
    REGISTRY_STARTING = 3,
    REGISTRY_OUT_OF_SERVICE = 4,
    REGISTRY_UNKNOWN = 5
};

/* Selects where a service's registrations, removals and status overrides are stored. */
enum registry_mode {
    REGISTRY_MODE_NONE = 0, /* no mode is set for the service: each protocol uses its default */
    REGISTRY_CP = 1,        /* in the Raft log: consistent, and writes need a quorum */
    REGISTRY_AP = 2         /* in the AP store: any node accepts writes */
};

/* Returns "consul", "eureka", "zookeeper", "fleet" or "nacos" as a static string. */
const char *registry_origin_name(enum registry_origin origin);
/* Returns the state's name ("UP", "OUT_OF_SERVICE", ...) as a static string. */
const char *registry_state_name(enum registry_state state);
/* Parses a state name such as "UP", ignoring case. Returns false if the name is unknown. */
bool registry_state_parse(struct bytes name, enum registry_state *ret_state);
/* Returns "CP", "AP" or "" as a static string. */
const char *registry_mode_name(enum registry_mode mode);

/* Returns "passing", "warning" or "critical" as a static string. */
const char *registry_status_name(enum registry_status status);
/* Parses "passing", "warning" or "critical". Returns false for any other name. */
bool registry_status_parse(struct bytes name, enum registry_status *ret_status);
/* Returns the value of Consul's Type field ("", "ttl", "http", ...) as a static string. */
const char *registry_check_type_name(enum registry_check_type type);

struct registry_check;

/* Returns the host that a check probes, without IPv6 brackets. Empty if the check has no host. */
struct bytes registry_probed_host(const struct registry_check *check);
/* True if a header or query parameter with this name is likely to hold a secret, so that its value
 * must not be displayed. */
bool registry_name_is_secret(struct bytes name);
/* Returns a check's URL for display, without credentials and without the values of secret
 * parameters. The result is `url` itself if there is nothing to hide, and otherwise a text in `to`.
 * `to` is emptied first, and its size limit must be at least 8 times the URL's length. */
struct bytes registry_url_shown(struct bytes url, struct buf *to);

struct registry_pair {
    struct bytes key;
    struct bytes value;
};

struct registry_tagged {
    struct bytes tag;
    struct bytes address;
    uint16_t port;
};

/* A list of tags, key-value pairs or tagged addresses, encoded as in rows and commands. The bytes
 * are borrowed. Iterating consumes the list, so iterate over a copy of this struct. */
struct registry_list {
    struct bytes items;
    uint32_t count;
};

/* These functions take the next item off the list. They return false at the end of the list. */
bool registry_tag_next(struct registry_list *list, struct bytes *ret_tag);
bool registry_pair_next(struct registry_list *list, struct registry_pair *ret_pair);
bool registry_tagged_next(struct registry_list *list, struct registry_tagged *ret_tagged);
/* These functions append an item to `to` and point the list at the whole content of `to`, which may
 * have been reallocated. They return ERR_FULL if the buffer is full. */
ERR_CHECKED enum err registry_tag_add(struct registry_list *list, struct bytes tag, struct buf *to);
ERR_CHECKED enum err registry_pair_add(struct registry_list *list, const struct registry_pair *pair,
                                       struct buf *to);
ERR_CHECKED enum err registry_tagged_add(struct registry_list *list,
                                         const struct registry_tagged *tagged, struct buf *to);

/* A service. All slices are borrowed; after a read they point into the transaction. */
struct registry_service {
    struct bytes key;  /* the name in lower case */
    struct bytes name; /* the name as it was first registered */
    uint64_t create_index;
    uint64_t modify_index;
};

struct registry_instance {
    struct bytes service; /* service name as registered; the service key is its lower-case form */
    struct bytes id;
    uint32_t node;        /* the node through which the instance was registered */
    struct bytes address; /* empty means the node's address */
    uint16_t port;        /* 0 if the instance has no port */
    struct registry_list tags;
    struct registry_list meta;   /* key-value pairs */
    struct registry_list tagged; /* tagged addresses */
    uint32_t weight_passing;     /* 0..REGISTRY_WEIGHT_MAX */
    uint32_t weight_warning;
    bool enable_tag_override;
    struct bytes kind;
    enum registry_origin origin;
    struct bytes document; /* the registration exactly as the client sent it */
    /* The principal that registered the instance in its current form. Empty if unknown, and at
     * feature level 1. If the command leaves this field empty, apply uses the command's
     * principal. */
    struct bytes who;
    /* Service mesh settings that Consul clients write and read back. Flotilla only stores them.
     * They require feature level 2. */
    struct bytes socket_path;
    struct bytes proxy; /* a JSON object; empty if there is none */
    bool is_native;
    /* Fields used only by Eureka and Nacos instances. `said` is the state that the instance itself
     * reported. */
    enum registry_state said;
    /* The instance expires after this long without a heartbeat. 0 only for a persistent Nacos
     * instance. */
    uint64_t lease_ms;
    uint64_t dirty_ms; /* Eureka: time of the instance's last change, by the instance's own clock */
    /* Fields used only by Nacos instances. */
    uint64_t grace_ms; /* how long the instance stays, as unhealthy, after its lease has expired */
    uint64_t holder;   /* identifies the registration that a connection holds; 0 if none does */
    uint32_t weight_hundredths; /* `weight_passing` is this weight, rounded */
    /* Set by apply. True if the service already had an instance with this id on another node when
     * this instance was registered. The instance's keys then include its node number. */
    bool apart;
    uint64_t create_index; /* set by apply, like modify_index */
    uint64_t modify_index;
};

/* True for a Nacos instance that stays until it is deregistered. It is always stored as CP. */
static inline bool registry_is_persistent(const struct registry_instance *instance)
{
    return instance->origin == REGISTRY_ORIGIN_NACOS && instance->lease_ms == 0;
}

static inline bool registry_says_mesh(const struct registry_instance *instance)
{
    return instance->socket_path.len > 0 || instance->proxy.len > 0 || instance->is_native;
}

/* Defines how a check is run. A field that is 0 or empty was not specified. */
struct registry_check_def {
    uint64_t interval_ms;
    uint64_t timeout_ms;
    uint64_t ttl_ms;
    struct bytes http; /* URL */
    struct bytes method;
    /* name-value pairs; a header with several values has one pair per value */
    struct registry_list headers;
    struct bytes tcp;                      /* "host:port" */
    uint64_t deregister_critical_after_ms; /* 0 means never */
    uint32_t success_before_passing;
    uint32_t failures_before_critical;
    /* The fields below require feature level 2. */
    struct bytes body;                /* body of the HTTP request */
    bool stays;                       /* HTTP: do not follow redirects */
    uint32_t failures_before_warning; /* 0 means no warning stage before critical */
    uint32_t output_max;              /* in bytes; 0 means 4096 */
    bool tcp_tls;                     /* TCP, gRPC, H2PING: connect with TLS */
    bool tls_any;                     /* accept any server certificate */
    struct bytes tls_name; /* name that the certificate must match; empty means the probed host */
    struct bytes target;   /* UDP, H2PING: "host:port"; gRPC: "host:port[/service]" */
    /* script command line, encoded like tags; the first item is the program */
    struct registry_list args;
    struct bytes alias_node;    /* name of the aliased node; empty means the check's own node */
    struct bytes alias_service; /* id of the aliased instance; empty to alias the node itself */
    /* id of the token that registered the alias; empty if no token was required */
    struct bytes alias_token;
};

struct registry_check {
    uint32_t node;
    struct bytes id; /* may be empty in a service registration; an id is then generated */
    struct bytes name;
    struct bytes notes;
    enum registry_check_type type;
    struct bytes service;     /* service name of the check's instance; empty for a node check */
    struct bytes instance_id; /* empty for a node check */
    enum registry_status status;
    struct bytes output;
    struct registry_check_def def;
    /* Copy of the instance's `apart` flag. This field and those below are set by apply. */
    bool apart;
    uint32_t owner; /* the node that runs the check; 0 while the check waits for its own node */
    uint64_t epoch; /* index at which the check was assigned to its owner */
    clk_ms critical_since_ms; /* 0 unless critical */
    uint64_t create_index;
    uint64_t modify_index;
};

/* ---- encoding commands ----------------------------------------------------------------------- */

/* All encoders can return ERR_BAD_INPUT, ERR_TOO_LARGE (a size limit above is exceeded) or ERR_FULL
 * (the buffer is full). */

/* True if `id` is a valid id or name of at most `max` bytes. Control characters are not allowed,
 * because the 0 byte separates the parts of keys. */
bool registry_id_ok(struct bytes id, size_t max);
/* These functions validate an instance or a check for commands of the given feature level. On
 * ERR_BAD_INPUT or ERR_TOO_LARGE, `*ret_reason` is a static string that names the violated rule. */
ERR_CHECKED enum err registry_instance_check(const struct registry_instance *instance,
                                             uint32_t level, const char **ret_reason);
ERR_CHECKED enum err registry_check_check(const struct registry_check *check, uint32_t level,
                                          const char **ret_reason);

/* These functions return NULL if a service name, an instance id or a check id of this length is
 * allowed at the feature level, and otherwise a static string that names the limit. Level 1 is
 * treated like level 2. */
const char *registry_name_length_fault(size_t len, uint32_t level);
const char *registry_id_length_fault(size_t len, uint32_t level);
const char *registry_check_id_length_fault(size_t len, uint32_t level);

/* The number of metadata pairs that an instance can have, and the bytes of each key and value. */
struct registry_meta_limits {
    size_t pairs;
    size_t key;
    size_t value;
};

struct registry_meta_limits registry_meta_limits_at(uint32_t level);

/* Writes the first `kept` bytes of a check's output to `dest`, followed by Consul's note on the
 * original length. `kept` is at most REGISTRY_OUTPUT_KEPT, and less than output.len. */
struct bytes registry_output_shorten(struct bytes output, size_t kept,
                                     char dest[REGISTRY_OUTPUT_MAX + 1]);

/* The command that registers `instance` on instance->node, which also becomes the owner of the
 * checks. The node, service and instance_id fields of the checks are ignored and taken from the
 * instance. A check without an id gets "service:<ID>", or "service:<ID>:<n>" (n from 1) if the
 * command has several checks. A check without a name gets "Service '<name>' check". The command's
 * result value is 1 if anything changed. */
struct registry_register {
    /* Current feature level, which determines the scope of instance ids. 0 means level 1. */
    uint32_t level;
    const struct registry_instance *instance;
    const struct registry_check *checks;
    uint32_t check_count;
    /* Remove the instance's checks that are not in `checks`, except for maintenance. */
    bool replace_checks;
    /* True if the nodes reach each other over loopback, so that a loopback address means the same
     * machine on all nodes. Requires feature level 2. */
    bool one_machine;
};

ERR_CHECKED enum err registry_register_encode(const struct registry_register *reg, struct buf *to);
/* Modifies an encoded registration (feature level 2) so that it is rejected with ERR_NOT_FOUND
 * unless its node already has an instance with that id. */
void registry_register_only_known(uint8_t *body);
/* Generates the id for a check that was registered without an id. `number` (from 1) is the check's
 * position among the `count` checks of the registration. The result points into `dest`. */
struct bytes registry_generated_id(struct bytes instance_id, uint32_t number, uint32_t count,
                                   uint8_t dest[REGISTRY_CHECK_ID_MAX]);

/* The encoders below use the lowest body version that can represent the command. */

/* Encodes a command that removes the instance with this id on `node` or, if `node` has none, the
 * only instance with this id in the cluster. Apply rejects it with ERR_NOT_FOUND, or with
 * ERR_CONFLICT if several instances on other nodes have this id. */
ERR_CHECKED enum err registry_deregister_encode(uint32_t node, struct bytes instance_id,
                                                struct buf *to);

/* Like registry_deregister_encode, but matches only an instance on `node`. Requires feature level
 * 2. */
ERR_CHECKED enum err registry_deregister_here_encode(uint32_t node, struct bytes instance_id,
                                                     struct buf *to);

/* Encodes a command that registers one check. With an instance_id, the check belongs to that
 * instance, which is looked up as for registry_deregister_encode; otherwise it belongs to
 * check->node. check->node becomes the owner. The check's id must not be empty. Apply can reject
 * the command with ERR_NOT_FOUND (no such instance) or ERR_CONFLICT. */
ERR_CHECKED enum err registry_check_register_encode(const struct registry_check *check,
                                                    struct buf *to);
/* Encodes a command that removes the check with this id on `node` or, if `node` has none, the only
 * check with this id in the cluster. Apply can reject it with ERR_NOT_FOUND or ERR_CONFLICT. */
ERR_CHECKED enum err registry_check_deregister_encode(uint32_t node, struct bytes check_id,
                                                      struct buf *to);

/* The command that sets the status and output of the check (node, check_id). `owner` and `epoch`
 * identify the reporting node; owner 0 matches any owner. The result value is 1 if anything
 * changed. Apply rejects the command with ERR_NOT_FOUND, or with ERR_CONFLICT if the check's owner
 * or epoch has changed. */
struct registry_update {
    uint32_t node;
    struct bytes check_id;
    uint32_t owner;
    uint64_t epoch;
    enum registry_status status;
    struct bytes output;
};

ERR_CHECKED enum err registry_update_encode(const struct registry_update *update, struct buf *to);

/* The command that turns maintenance mode on or off for an instance (looked up as for
 * registry_deregister_encode) or, if instance_id is empty, for the node. It adds or removes the
 * critical check "_service_maintenance:<ID>" or "_node_maintenance". */
struct registry_maintenance {
    uint32_t node;
    struct bytes instance_id;
    bool enable;
    /* Stored as the check's notes. A state name such as "DOWN" overrides the instance's state with
     * that state. */
    struct bytes reason;
};

ERR_CHECKED enum err registry_maintenance_encode(const struct registry_maintenance *maintenance,
                                                 struct buf *to);

#define REGISTRY_SERVICE_MAINTENANCE BYTES_LITERAL("_service_maintenance")
#define REGISTRY_NODE_MAINTENANCE    BYTES_LITERAL("_node_maintenance")

/* Formats "<name>:<instance id>" into `dest`. `name` has at most 127 bytes. */
struct bytes registry_named_id(struct bytes name, struct bytes instance_id,
                               uint8_t dest[REGISTRY_CHECK_ID_MAX]);
/* Fills `check` as the maintenance check of an instance, or of the node if instance_id is empty.
 * `id` is storage for the check's id. Does not set the check's node, service or owner. */
void registry_maintenance_check(struct registry_check *check, struct bytes instance_id,
                                struct bytes reason, uint8_t id[REGISTRY_CHECK_ID_MAX]);

/* True if `check_id` is the id of an instance's maintenance check. */
static inline bool registry_is_maintenance(struct bytes check_id)
{
    return bytes_has_prefix(check_id, BYTES_LITERAL("_service_maintenance:"));
}

/* The command that transfers all checks owned by node `from` to node `to`, with a new epoch. It
 * bumps no index, since clients do not see owners, but it reports every such check as changed. The
 * result value is the number of checks. Used only at feature level 1. */
struct registry_reassign {
    uint32_t from;
    uint32_t to;
};

ERR_CHECKED enum err registry_reassign_encode(const struct registry_reassign *reassign,
                                              struct buf *to);

/* The command that a check's owner proposes when the check has been critical for longer than its
 * deregister_critical_after_ms. It deregisters the check's instance if that is still true at the
 * log entry's time. The result value is 1 if the instance was deregistered. Apply rejects the
 * command with ERR_NOT_FOUND, or with ERR_CONFLICT if owner or epoch differ or the check has not
 * been critical for long enough. */
struct registry_reap {
    uint32_t node;
    struct bytes check_id;
    uint32_t owner;
    uint64_t epoch;
};

ERR_CHECKED enum err registry_reap_encode(const struct registry_reap *reap, struct buf *to);

/* Encodes a command that sets a service's mode, even if the service has no instances.
 * REGISTRY_MODE_NONE clears the mode. Requires feature level 2. Apply rejects the command with
 * ERR_FULL beyond REGISTRY_MODES_MAX, and reports a change of TABLE_MODES with the service key. */
ERR_CHECKED enum err registry_mode_encode(struct bytes service, enum registry_mode mode,
                                          struct buf *to);

/* True for the command kinds that clients send: registering or deregistering a service or a check,
 * and maintenance. */
static inline bool registry_is_of_clients(uint16_t kind)
{
    return (kind >= REGISTRY_CMD_SERVICE_REGISTER && kind <= REGISTRY_CMD_CHECK_DEREGISTER) ||
           kind == REGISTRY_CMD_MAINTENANCE;
}

/* What a client command refers to. It is decoded before the command is applied, in order to decide
 * where to send the command. */
struct registry_subject {
    uint32_t node;
    struct bytes service;        /* set for a service registration; otherwise empty */
    enum registry_origin origin; /* set for a service registration only */
    struct bytes address;        /* set for a service registration only */
    uint16_t port;               /* set for a service registration only */
    bool is_persistent;          /* set for a service registration only */
    struct bytes instance_id;    /* empty if the command refers to a check or to the node */
    struct bytes check_id;       /* set for a check deregistration; otherwise empty */
    struct registry_maintenance maintenance; /* set for a maintenance command only */
};

/* Decodes what a client command refers to. The result's slices point into `body`. Returns
 * ERR_BAD_INPUT if the body is malformed. */
ERR_CHECKED enum err registry_subject_of(uint16_t kind, struct bytes body,
                                         struct registry_subject *ret_subject);

/* These functions encode the command that recreates a stored row during a restore: an instance
 * (without its checks), a check, or a mode. Restore instances before checks. The fields that apply
 * sets get new values: owner, epoch and critical_since_ms. They return ERR_CORRUPT for a row that
 * no command could have written, and ERR_FULL if the buffer is full. */
ERR_CHECKED enum err registry_instance_again_encode(struct bytes row, struct buf *to);
ERR_CHECKED enum err registry_check_again_encode(struct bytes key, struct bytes row,
                                                 struct buf *to);

ERR_CHECKED enum err registry_mode_restore_encode(struct bytes key, struct bytes row,
                                                  struct buf *to);

/* Applies a registry command. Reports changes of TABLE_INSTANCES, of TABLE_CHECKS (see
 * registry_check_key_parse), and of TABLE_SERVICES (by service key, once per command for each
 * service whose index is bumped). */
ERR_CHECKED enum err registry_apply(struct apply *a, uint16_t kind, struct bytes body);

/* ---- reads ----------------------------------------------------------------------------------- */

/* Reads can return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO. Service names are case-insensitive. The
 * slices passed to a visitor callback are valid until the transaction's next write or its end. If a
 * visitor returns anything but ERR_OK, the iteration stops and returns that value. A visitor may
 * call other reads, nested up to two scans deep. */

typedef enum err registry_service_fn(void *context, const struct registry_service *service);
/* Visitor for instances. `status` is the worst status among the instance's own checks and its
 * node's checks. */
typedef enum err registry_instance_fn(void *context, const struct registry_instance *instance,
                                      enum registry_status status);
typedef enum err registry_check_fn(void *context, const struct registry_check *check);

ERR_CHECKED enum err registry_service_get(struct table_txn *txn, struct bytes name,
                                          struct registry_service *ret_service);
/* Visits all services in key order. */
ERR_CHECKED enum err registry_services(struct table_txn *txn, registry_service_fn *visit,
                                       void *context);

ERR_CHECKED enum err registry_instance_get(struct table_txn *txn, struct bytes service,
                                           uint32_t node, struct bytes id,
                                           struct registry_instance *ret_instance);
/* Reads the instance with this id on `node`. Other nodes are not searched. */
ERR_CHECKED enum err registry_instance_on(struct table_txn *txn, uint32_t node, struct bytes id,
                                          struct registry_instance *ret_instance);
/* Finds the lowest node number above `node` that has an instance with this id. Returns
 * ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err registry_id_node_after(struct table_txn *txn, struct bytes id, uint32_t node,
                                            uint32_t *ret_node);
/* Finds an instance by id alone: the instance on `node` if it exists, otherwise the only instance
 * with this id in the cluster. Returns ERR_CONFLICT if there are several. */
ERR_CHECKED enum err registry_instance_find(struct table_txn *txn, uint32_t node, struct bytes id,
                                            struct registry_instance *ret_instance);
ERR_CHECKED enum err registry_instance_status(struct table_txn *txn,
                                              const struct registry_instance *instance,
                                              enum registry_status *ret_status);
/* Visits the instances of a service in the order of their table keys (table.h). Returns ERR_OK even
 * if there are none. */
ERR_CHECKED enum err registry_service_instances(struct table_txn *txn, struct bytes service,
                                                bool passing_only, registry_instance_fn *visit,
                                                void *context);
ERR_CHECKED enum err registry_node_instances(struct table_txn *txn, uint32_t node,
                                             registry_instance_fn *visit, void *context);
/* Visits all instances, grouped by service. Instances of services whose names share their first
 * TABLE_KEY_ORDERED bytes are interleaved. */
ERR_CHECKED enum err registry_instances(struct table_txn *txn, registry_instance_fn *visit,
                                        void *context);
typedef enum err registry_definition_fn(void *context, const struct registry_instance *instance);
/* Like registry_instances, but without the statuses, which cost several lookups per instance. */
ERR_CHECKED enum err registry_definitions(struct table_txn *txn, registry_definition_fn *visit,
                                          void *context);

ERR_CHECKED enum err registry_check_get(struct table_txn *txn, uint32_t node, struct bytes check_id,
                                        struct registry_check *ret_check);
/* Finds a check by id alone, in the same way as registry_instance_find. */
ERR_CHECKED enum err registry_check_find(struct table_txn *txn, uint32_t node,
                                         struct bytes check_id, struct registry_check *ret_check);
/* Visits the checks that affect an instance: first its node's checks, then its own. */
ERR_CHECKED enum err registry_instance_checks(struct table_txn *txn,
                                              const struct registry_instance *instance,
                                              registry_check_fn *visit, void *context);
/* Visits the checks of a service's instances, without node checks. */
ERR_CHECKED enum err registry_service_checks(struct table_txn *txn, struct bytes service,
                                             registry_check_fn *visit, void *context);
/* Visits all checks on a node: the node checks and the checks of the node's instances. */
ERR_CHECKED enum err registry_node_checks(struct table_txn *txn, uint32_t node,
                                          registry_check_fn *visit, void *context);
ERR_CHECKED enum err registry_owner_checks(struct table_txn *txn, uint32_t owner,
                                           registry_check_fn *visit, void *context);
/* Finds the lowest node number above `node` that owns a check. Returns ERR_NOT_FOUND if there is
 * none. */
ERR_CHECKED enum err registry_owner_after(struct table_txn *txn, uint32_t node,
                                          uint32_t *ret_owner);
/* Visits all checks. To list checks by status, filter in the visitor. */
ERR_CHECKED enum err registry_checks(struct table_txn *txn, registry_check_fn *visit,
                                     void *context);

/* Reads the mode that was set for a service; REGISTRY_MODE_NONE if no mode is set. */
ERR_CHECKED enum err registry_mode_get(struct table_txn *txn, struct bytes service,
                                       enum registry_mode *ret_mode);

/* Reads the index of a service that blocking queries compare. It is never 0 and never decreases.
 * For a service that no longer exists, it is the index at which the service disappeared. */
ERR_CHECKED enum err registry_index_of_service(struct table_txn *txn, struct bytes service,
                                               uint64_t *ret_index);
/* Reads the index of the last change to the set of services or instances, or to an instance's
 * registered data. */
ERR_CHECKED enum err registry_index_of_all_services(struct table_txn *txn, uint64_t *ret_index);
/* Reads the index of the last change to any check. */
ERR_CHECKED enum err registry_index_of_checks(struct table_txn *txn, uint64_t *ret_index);

/* Returns the instance id within a TABLE_INSTANCES key. The result points into `key`. */
struct bytes registry_instance_key_id(struct bytes key);
/* True if a change of TABLE_INSTANCES or TABLE_CHECKS may concern an instance or check that is, or
 * was, on `node`. */
bool registry_change_is_on(const struct apply_change *change, uint32_t node);
/* Splits the key of a TABLE_CHECKS change into node and check id. Returns false if the key is
 * malformed. The id points into `key`. */
bool registry_check_key_parse(struct bytes key, uint32_t *ret_node, struct bytes *ret_check_id);

/* The ID of the check that tells whether a node is reachable. */
#define REGISTRY_NODE_CHECK BYTES_LITERAL("serfHealth")

#endif
