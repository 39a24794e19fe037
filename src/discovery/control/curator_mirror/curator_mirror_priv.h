/* Internal declarations of the mirror: the content of an instance's znode, and the planning of a
 * step that brings a service's znodes up to date. */
#ifndef CURATOR_MIRROR_CURATOR_MIRROR_PRIV_H
#define CURATOR_MIRROR_CURATOR_MIRROR_PRIV_H

#include "catalog/catalog_healthy.h"
#include "tree/tree.h"

/* The payload format of a mirrored znode. Clients deserialize the payload into the Java class that
 * it names, and fail if they do not have that class. */
enum curator_mirror_payload_format {
    CURATOR_MIRROR_SPRING,
    CURATOR_MIRROR_DUBBO,
    CURATOR_MIRROR_PLAIN,
    CURATOR_MIRROR_DIALECTS
};

enum {
    CURATOR_MIRROR_STEP_NODES = 250, /* znode operations per step: a few milliseconds of work */
    CURATOR_MIRROR_STEP_BYTES = 512 * 1024,
    CURATOR_MIRROR_COMMAND_MAX = CURATOR_MIRROR_STEP_BYTES + TREE_DATA_MAX
};

/* The configured root paths. The slices point into the transaction. */
struct curator_mirror_roots {
    /* the root for each dialect; empty if that dialect is not mirrored */
    struct bytes of[CURATOR_MIRROR_DIALECTS];
    struct bytes native; /* the root from which the instances of ZooKeeper clients are read */
    bool any;
};

/* Reads the root paths from the settings. A root that is configured for two dialects is used for
 * the first only. */
ERR_CHECKED enum err curator_mirror_roots_get(struct table_txn *replicated,
                                              struct curator_mirror_roots *ret_roots);

struct curator_mirror_document {
    enum curator_mirror_payload_format dialect;
    const struct registry_instance *instance;
    struct bytes service; /* the service name as spelled in the znode's path */
    struct bytes id;
    struct bytes address;
    struct catalog_management management;
};

/* True if clients of this dialect can use the instance. */
bool curator_mirror_can_write_instance(enum curator_mirror_payload_format dialect,
                                       const struct registry_instance *instance);
/* Writes the JSON document for an instance's znode. The output is deterministic, so every leader
 * writes the same document. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err curator_mirror_document_write(const struct curator_mirror_document *document,
                                                   struct buf *to);

/* Returns the owner id of a service's mirrored znodes. `key` is the service name in lower case. */
uint64_t curator_mirror_service_owner_id(struct bytes key);

struct curator_mirror_service_sync_plan {
    struct table_txn *replicated;
    struct table_txn *catalog;
    const struct curator_mirror_roots *roots;
    uint64_t owner;
    struct bytes key;   /* the service key; empty if no service has this owner id */
    bool skips_deletes; /* if true, the step deletes no znodes */
    /* The fields below are outputs of curator_mirror_plan_step. */
    uint32_t count;          /* number of operations; 0 if there is nothing to do */
    bool has_skipped_delete; /* an obsolete znode was kept only because of `skips_deletes` */
    struct buf *command;     /* the body of a TREE_CMD_CHANGE */
};

ERR_CHECKED enum err curator_mirror_plan_step(struct curator_mirror_service_sync_plan *plan);

#endif
