/* Internal declarations of the catalog, shared only by the files in this directory.
 *
 *   catalog_builder.c        queued changes and passes: what is rebuilt when
 *   catalog_instance.c       builds an instance or a node check from its source and the AP store
 *   catalog_eureka.c         assigns pseudo node numbers to Eureka instances
 *   catalog_znode.c          converts znodes to source entries
 *   instance_access.c        checks whether a token may change a znode that is an instance
 *   catalog_address_index.c  indexes instances by address and by source, and counts them
 *   catalog_process.c        finds the deployed process that a registration belongs to
 *   catalog_merge.c          merges the registrations of one process
 *   catalog_read.c           reads
 *   catalog_healthy.c        lists healthy instances
 *   catalog_with_state.c     reads the catalog and the replicated state together
 *   catalog_instance_key.c   reports which instances a change affects
 *   catalog_record.c         keys and values in the AP store
 *   catalog_hooks.c          the table through which the node calls the catalog
 *   catalog_metrics.c        counts instances for the node's metrics
 *   catalog_coordinates.c    stores the members' network coordinates
 *
 * TABLE_SOURCES  a key of catalog_record.h -> lapsed u8 | value
 *                CATALOG_PATHS_KEY                              -> its value
 *                'z' | id                                       -> entry of a znode instance
 *                'p' | id | 0 | interface | 0 | hash of its URL -> uses TLS u8 | protocol
 *                'k' | layout u8 | key of a znode               -> empty: znode was processed
 *                'd' | id | 0 -> who, principal, URL blobs: a Dubbo instance to be rebuilt
 *                'b' | hash of host and application u64 | speaks HTTP u8 | port u16
 *                                                               -> empty: a Dubbo instance's port
 * TABLE_PLACES   'w' | node u32 be | id -> source, in both, lease u8 | its process match |
 *                                          service blob | its 's' and 'a' keys, blobs | its 'p' key
 *                'p' | place | origin u8 | ~create index u64 be | node u32 be | id -> empty
 *                's' | place at the shared IP address | node u32 be | id
 *                                                               -> empty (catalog_eureka_marks.h)
 *                'a' | place at a Eureka instance's other host name or IP address |
 *                      origin u8 | create index u64 be | node u32 be | id -> empty
 *                'o' | port u16 | container's host, or empty | 0 | node u32 | first port u16
 *                                                               -> host port u16: a claim
 *                'm' | node u32 be | id -> readers u8 | port u16 | address blob | tags | metadata:
 *                                          the view of a merged registration
 *                'q' | extent u8 | prefix of 'p' keys           -> round u8: to be rebuilt
 *                'c' | service key, or empty for all services   -> available, consistent u64
 *
 * A *place* is port u16 | address | 0 | service key | 0. All registrations of a deployed process
 * have the port and address of its deployed instance there.
 *
 * Any write invalidates data read from either group, so code must copy what it needs before
 * writing. */
#ifndef CATALOG_CATALOG_PRIV_H
#define CATALOG_CATALOG_PRIV_H

#include "catalog/catalog_builder.h"
#include "catalog/catalog_paths.h"
#include "catalog/catalog_process.h"
#include "coordinate/coordinate.h"
#include "map/map.h"
#include "metrics/metrics.h"
#include "setting/setting.h"

#include <pthread.h>

enum {
    CATALOG_ZNODE_ENTRY = 'z',
    CATALOG_ZNODE_PROVIDER = 'p',
    CATALOG_ZNODE_KNOWN = 'k',
    CATALOG_ZNODE_DUE = 'd',
    CATALOG_ZNODE_PORT = 'b',
    CATALOG_WHERE = 'w',
    CATALOG_PLACE = 'p',
    CATALOG_SHARED = 's',
    CATALOG_ALIAS = 'a',
    CATALOG_CLAIM = 'o',
    CATALOG_VIEW = 'm',
    CATALOG_DUE = 'q',
    CATALOG_COUNT = 'c',
    CATALOG_RECENT = 256,
    CATALOG_PLACE_NAME_MAX = 128, /* a longer service name is hashed in 'p' and 's' keys */
    CATALOG_PLACE_MAX = 32 + CATALOG_PLACE_NAME_MAX + REGISTRY_ADDRESS_MAX + REGISTRY_ID_MAX
};

/* The name of the critical check that is added to an instance without checks when no live node is
 * on the instance's machine. */
#define CATALOG_NODE_CHECK BYTES_LITERAL("node")

/* The beginning of the output of a TTL check that has expired. */
#define CATALOG_TTL_EXPIRED "TTL expired"

/* Which of the registrations under a prefix a 'q' row stands for. */
enum catalog_due_extent {
    CATALOG_DUE_ALL,
    CATALOG_DUE_NEWEST /* those that take part in merging; the prefix is a whole place */
};

/* The two znode layouts in which instances are stored. Each layout has its own root path. */
enum catalog_znode_layout {
    CATALOG_CURATOR,
    CATALOG_DUBBO,
    CATALOG_LAYOUTS
};

struct catalog_znode_root {
    size_t len; /* 0 if no root is configured */
    /* the root path, followed by a slash that `len` does not count */
    uint8_t path[SETTING_VALUE_MAX + 1];
};

/* The state of the catalog builder. The thread that writes the store owns it, except for the
 * coordinates at the end. */
struct catalog {
    uint32_t self;
    uint32_t level;
    struct catalog_znode_root roots[CATALOG_LAYOUTS];
    uint8_t liveness[MEMBER_COUNT_MAX + 1];
    /* liveness by node id, according to the catalog's own member table */
    bool alive[MEMBER_COUNT_MAX + 1];
    bool has_unusual_path; /* a path is not MEMBER_PATH_NORMAL */

    /* queued changes, each: kind u8 | index u64 | key blob | principal blob */
    struct buf queued_changes;
    clk_ms time_ms; /* time of the newest queued change */
    bool settings_due;
    bool has_tokens; /* ACLs are enabled, so the ACLs of znodes hide no instances */
    bool members_due;
    bool all_at_once;
    bool is_new_level; /* the feature level has changed; cleared at the end of catalog_update */
    size_t phase;      /* current phase of the pass over the sources */
    struct buf cursor; /* the last key that the pass has processed */

    /* The fields below are used during catalog_update. */
    struct table_txn *replicated;
    struct apply a; /* apply context for the catalog's own tables */
    struct apply_result result;
    struct apply_sink sink;
    struct apply_sink *changes;
    uint64_t change_count; /* counts row changes */
    bool changed;
    struct hash_seed seed; /* changed for each catalog_update, which invalidates `recent` */
    /* hashes of the instances already rebuilt in this catalog_update */
    uint64_t recent[CATALOG_RECENT];

    struct buf record;
    struct buf source; /* the source entry of the instance being rebuilt */
    struct buf entry;  /* the catalog entry built from `source` */
    struct buf text;
    struct buf key;
    uint64_t znodes;    /* number of tracked znodes */
    bool providers_due; /* TABLE_SOURCES has 'd' rows */
    bool places_due;    /* TABLE_PLACES has 'q' rows */
    uint8_t round;      /* how many 'q' rows have led to the rebuilding that is in progress */
    uint64_t processes; /* number of valid records of deployed processes */

    struct metric_counter unreadable;
    struct metric_counter refused;
    struct metric_entry metrics[2];

    /* Only the fields below are shared with other threads (catalog_coordinates.h). */
    pthread_mutex_t coordinates_lock;
    struct coordinate coordinates[MEMBER_COUNT_MAX + 1];
    bool has_coordinate[MEMBER_COUNT_MAX + 1];
};

/* Implements catalog_hooks.print_metrics. Defined in catalog_metrics.c. */
ERR_CHECKED enum err catalog_print_metrics(struct table_txn *txn, struct buf *to);

/* Rebuilds one instance of the catalog from its sources. Defined in catalog_instance.c. */
ERR_CHECKED enum err catalog_rebuild_instance(struct catalog *c, uint32_t node, struct bytes id);
/* Rebuilds the instance that has or had this check. For a node check, rebuilds only the check. */
ERR_CHECKED enum err catalog_rebuild_check(struct catalog *c, uint32_t node, struct bytes check_id);

/* Returns the common fields of a synthetic check: one that the catalog itself adds to an
 * instance. */
struct registry_check catalog_synthetic_check(const struct registry_instance *instance);

/* The names under which a registration knows its machine. */
struct catalog_host_names {
    struct bytes address;
    struct bytes name; /* empty except for Eureka, which has both an IP address and a host name */
};

/* Reads `ipAddr` and `hostName` from a Eureka instance's document. They are empty if the document
 * is malformed. Defined in catalog_eureka.c. */
struct catalog_host_names catalog_eureka_host_names(struct bytes document);

/* Defined in catalog_process.c. */
/* The deployed process that a registration belongs to. */
struct catalog_process_match {
    uint32_t node;        /* 0 if there is none */
    uint16_t first_port;  /* the port of the deployed instance */
    uint16_t host_port;   /* the host port that leads to the registered port */
    bool is_in_container; /* the registration names the container's own address and port */
};

struct catalog_stored_process {
    struct catalog_process process;
    bool has_ended; /* the record's lease has expired */
};

/* Reads the record of a process. Returns ERR_NOT_FOUND if it is missing or malformed. */
ERR_CHECKED enum err catalog_process_get(struct table_txn *txn, uint32_t node, uint16_t port,
                                         struct catalog_stored_process *ret_stored);
/* Adds or removes the claims of the stored record, if there is one. Call it with false before the
 * record changes, and with true afterwards. */
ERR_CHECKED enum err catalog_process_update_claims(struct catalog *c,
                                                   const struct catalog_about *record_id,
                                                   bool is_present);
ERR_CHECKED enum err catalog_process_find(struct catalog *c,
                                          const struct registry_instance *instance,
                                          struct catalog_host_names names,
                                          struct catalog_process_match *ret_match);
/* If `pair` is a health URL or a management port of the process's container, gives it a value in
 * `to` that names the host port. */
ERR_CHECKED enum err catalog_process_redirect_pair(const struct catalog_process *process,
                                                   struct registry_pair *pair, struct buf *to);
/* If a check of `instance` probes its container's name or address, which other machines cannot
 * reach, points the check at the host port instead. The new target is in c->record. */
ERR_CHECKED enum err catalog_process_redirect_probe(struct catalog *c,
                                                    const struct registry_instance *instance,
                                                    struct registry_check *check);
bool catalog_process_has_nacos_mark(const struct catalog_process *process);
/* True if `host` is an IP address of the process's machine at which it does not listen on
 * `port`. */
bool catalog_process_is_wrong_address(const struct catalog_process *process, struct bytes host,
                                      uint16_t port);

/* Defined in catalog_merge.c. The instance must be indexed, and not point into the transaction. */
/* Appends to c->entry the checks that the instance inherits from its process and from the other
 * registrations of that process. `has_maintenance` is true if the entry has a maintenance check. */
ERR_CHECKED enum err catalog_inherit_checks(struct catalog *c,
                                            const struct registry_instance *instance,
                                            bool has_maintenance);
/* Updates the view of a stored instance, which has one only if `is_merged` or if it is a shadowed
 * Dubbo port. Uses c->entry. */
ERR_CHECKED enum err catalog_store_view(struct catalog *c, const struct registry_instance *instance,
                                        bool is_merged);
ERR_CHECKED enum err catalog_remove_view(struct catalog *c, uint32_t node, struct bytes id);
/* Rebuilds the registrations that the 'q' rows stand for, until there are no such rows. */
ERR_CHECKED enum err catalog_rebuild_scheduled(struct catalog *c);

/* For one Eureka instance id, records which service uses each pseudo node number of a block
 * (catalog_eureka.c). `at[i]` describes the block's first number plus i. Slices are valid until the
 * next write. */
struct catalog_eureka_pseudo_node_range {
    uint32_t low; /* all numbers below `low`, and from `high` on, are free */
    uint32_t high;

    struct catalog_eureka_node_slot {
        struct bytes service; /* empty if the number is free */
        /* the row in TABLE_SOURCES; empty if the instance is only in the replicated state */
        struct bytes row;
    } at[CATALOG_EUREKA_BLOCK];
};

/* Fills `block` from the current sources, for the block that starts at `first` and the instance id
 * `id`. */
ERR_CHECKED enum err catalog_assign_eureka_nodes(struct catalog *c, uint32_t first, struct bytes id,
                                                 struct catalog_eureka_pseudo_node_range *block);
/* Finds a number in the block under which the catalog still has an instance of a different service
 * than `block` assigns to it. Returns ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err
catalog_find_renumbered_node(struct catalog *c, uint32_t first, struct bytes id,
                             const struct catalog_eureka_pseudo_node_range *block,
                             uint32_t *ret_node);

/* Updates the catalog after the znode with this key has changed or may have changed. Defined in
 * catalog_znode.c. */
ERR_CHECKED enum err catalog_sync_znode(struct catalog *c, enum catalog_znode_layout layout,
                                        struct bytes key);
/* Rebuilds each Dubbo instance whose providers catalog_sync_znode has changed. */
ERR_CHECKED enum err catalog_rebuild_dubbo_instances(struct catalog *c);
/* Sets `*ret_shadowed` if `instance` is a binary port of an interface-level Dubbo provider whose
 * application also has an HTTP port on that host. */
ERR_CHECKED enum err catalog_is_shadowed_dubbo_port(struct table_txn *txn,
                                                    const struct registry_instance *instance,
                                                    bool *ret_shadowed);
/* Builds in `dest` the TABLE_SOURCES key for the entry of an instance stored in znodes. */
struct bytes catalog_znode_entry_key(struct bytes id, uint8_t dest[1 + REGISTRY_ID_MAX]);

/* Defined in catalog_address_index.c. */
/* Makes a struct buf that uses the caller's array as storage. The array must be large enough. */
#define CATALOG_FIXED_BUF(array)                                                                   \
    ((struct buf){.data = (array), .cap = sizeof(array), .max = sizeof(array)})
void catalog_write_lowercase(struct writer *w, struct bytes text);
/* Records the instance's address and where it is stored, in TABLE_PLACES. `instance` must not point
 * into the transaction. Sets `*ret_merged` if it belongs to a deployed process or shares its
 * place. */
ERR_CHECKED enum err catalog_index_instance(struct catalog *c,
                                            const struct registry_instance *instance,
                                            struct catalog_where where, bool *ret_merged);
ERR_CHECKED enum err catalog_unindex_instance(struct catalog *c, uint32_t node, struct bytes id);

/* Schedules the rebuilding of all registrations with this port and address, or with this port if
 * `address` is empty. */
ERR_CHECKED enum err catalog_schedule_address(struct catalog *c, uint16_t port,
                                              struct bytes address);
/* Schedules the rebuilding of the registrations that depend on this one. If `id` is empty, does so
 * for all registrations on the node. */
ERR_CHECKED enum err catalog_schedule_dependents(struct catalog *c, uint32_t node, struct bytes id);

/* What TABLE_PLACES records about a registration. */
struct catalog_location {
    struct catalog_process_match process;
    struct bytes place; /* its 'p' key up to the origin; empty if it has no port or no address */
};

/* Returns ERR_NOT_FOUND if the registration is not indexed. */
ERR_CHECKED enum err catalog_location_get(struct table_txn *txn, uint32_t node, struct bytes id,
                                          struct catalog_location *ret_location);

/* Identifies one of the instances that share a service, address and port. */
struct catalog_instance_at_address {
    enum registry_origin origin;
    uint32_t node;
    struct bytes id;
};

typedef enum err catalog_address_entry_fn(void *context,
                                          const struct catalog_instance_at_address *placed);
/* Visits the registrations whose 'p' keys begin with `prefix`. */
ERR_CHECKED enum err catalog_each_at_address_key(struct table_txn *txn, struct bytes prefix,
                                                 catalog_address_entry_fn *visit, void *context);
/* Visits the registrations of one protocol at a catalog_location.place, the newest first. */
ERR_CHECKED enum err catalog_each_of_protocol(struct table_txn *txn, struct bytes place,
                                              enum registry_origin origin,
                                              catalog_address_entry_fn *visit, void *context);
/* Visits the registrations of all services whose place has this port and address. */
ERR_CHECKED enum err catalog_registrations_at(struct table_txn *txn, uint16_t port,
                                              struct bytes address, registry_instance_fn *visit,
                                              void *context);
/* Sets `*ret_any` if TABLE_PLACES has a key with this prefix. */
ERR_CHECKED enum err catalog_has_place_rows(struct table_txn *txn, struct bytes prefix,
                                            bool *ret_any);

/* Defined in catalog_instance_key.c. Each of these functions reports changed instance keys to the
 * feed. */
/* Reports this instance as changed, if it exists. If `id` is empty, reports all instances on the
 * node. */
ERR_CHECKED enum err catalog_notify_instance_changed(struct catalog *c, uint32_t node,
                                                     struct bytes id);
/* Reports the instance whose TABLE_INSTANCES row with this key was deleted. */
void catalog_notify_instance_removed(const struct catalog *c, struct bytes key);

/* True for the check that holds the state that a Eureka or Nacos instance has reported. */
bool catalog_is_reported_state(const struct registry_instance *instance,
                               const struct registry_check *check);

#endif
