/* Internal declarations of the catalog, shared only by the files in this directory.
 *
 *   catalog_builder.c        queued changes and passes: what is rebuilt when
 *   catalog_instance.c       builds an instance or a node check from its source and the AP store
 *   catalog_eureka.c         assigns pseudo node numbers to Eureka instances
 *   catalog_znode.c          converts znodes to source entries
 *   instance_access.c        checks whether a token may change a znode that is an instance
 *   catalog_address_index.c  indexes instances by address and by source, and counts them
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
 *                'z' | id                                       -> entry of a znode instance
 *                'p' | id | 0 | interface | 0 | hash of its URL -> empty: a Dubbo provider
 *                'k' | layout u8 | key of a znode               -> empty: znode was processed
 *                'd' | id | 0 -> who, principal, URL blobs: a Dubbo instance to be rebuilt
 * TABLE_PLACES   'w' | node u32 be | id -> source, in both, lease u8 | service blob |
 *                                          its 's' key, a blob | its 'p' key
 *                'p' | service key | 0 | address | 0 | port u16 | origin u8 |
 *                      ~create index u64 be | node u32 be | id  -> empty; preferred one first
 *                's' | service key | 0 | shared IP address | 0 | port u16 |
 *                      node u32 be | id                         -> empty (catalog_eureka_marks.h)
 *                'c' | service key, or empty for all services   -> available, consistent u64
 *
 * Any write invalidates data read from either group, so code must copy what it needs before
 * writing. */
#ifndef CATALOG_CATALOG_PRIV_H
#define CATALOG_CATALOG_PRIV_H

#include "catalog/catalog_builder.h"
#include "catalog/catalog_record.h"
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
    CATALOG_WHERE = 'w',
    CATALOG_PLACE = 'p',
    CATALOG_SHARED = 's',
    CATALOG_COUNT = 'c',
    CATALOG_RECENT = 256,
    CATALOG_PLACE_NAME_MAX = 128, /* a longer service name is hashed in 'p' and 's' keys */
    CATALOG_PLACE_MAX = 32 + CATALOG_PLACE_NAME_MAX + REGISTRY_ADDRESS_MAX + REGISTRY_ID_MAX
};

/* The name of the critical check that is added to an instance without checks when no live node is
 * on the instance's machine. */
#define CATALOG_NODE_CHECK BYTES_LITERAL("node")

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

    /* queued changes, each: kind u8 | index u64 | key blob | principal blob */
    struct buf queued_changes;
    clk_ms time_ms; /* time of the newest queued change */
    bool settings_due;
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
/* Builds in `dest` the TABLE_SOURCES key for the entry of an instance stored in znodes. */
struct bytes catalog_znode_entry_key(struct bytes id, uint8_t dest[1 + REGISTRY_ID_MAX]);

/* Defined in catalog_address_index.c. */
/* Makes a struct buf that uses the caller's array as storage. The array must be large enough. */
#define CATALOG_FIXED_BUF(array)                                                                   \
    ((struct buf){.data = (array), .cap = sizeof(array), .max = sizeof(array)})
void catalog_write_lowercase(struct writer *w, struct bytes text);
/* Records the instance's address and where it is stored, in TABLE_PLACES. `instance` must not point
 * into the transaction. */
ERR_CHECKED enum err catalog_index_instance(struct catalog *c,
                                            const struct registry_instance *instance,
                                            struct catalog_where where);
ERR_CHECKED enum err catalog_unindex_instance(struct catalog *c, uint32_t node, struct bytes id);

/* Identifies one of the instances that share a service, address and port. */
struct catalog_instance_at_address {
    enum registry_origin origin;
    uint32_t node;
    struct bytes id;
};

typedef enum err catalog_address_entry_fn(void *context,
                                          const struct catalog_instance_at_address *placed);
/* Visits all instances with the same service, address and port as `instance`, in order of
 * preference. Visits only `instance` if it has no port. */
ERR_CHECKED enum err catalog_each_at_same_address(struct table_txn *txn,
                                                  const struct registry_instance *instance,
                                                  catalog_address_entry_fn *visit, void *context);
/* Visits the instances at `place`, which is a 'p' key of TABLE_PLACES up to and including the
 * port. */
ERR_CHECKED enum err catalog_each_at_address_key(struct table_txn *txn, struct bytes place,
                                                 catalog_address_entry_fn *visit, void *context);

/* Defined in catalog_instance_key.c. Each of these functions reports changed instance keys to the
 * feed. */
/* Reports this instance as changed, if it exists. If `id` is empty, reports all instances on the
 * node. */
ERR_CHECKED enum err catalog_notify_instance_changed(struct catalog *c, uint32_t node,
                                                     struct bytes id);
/* Reports the duplicate registrations that may have become visible or hidden because an instance
 * was added at `place` (service, address and port) or removed from it. Does nothing if `place` is
 * empty. */
ERR_CHECKED enum err catalog_notify_duplicates_changed(struct catalog *c, struct bytes place);
/* Reports the instance whose TABLE_INSTANCES row with this key was deleted. */
void catalog_notify_instance_removed(const struct catalog *c, struct bytes key);

#endif
