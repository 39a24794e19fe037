/* Lists the healthy instances of a service, as Consul clients see them, for DNS and prepared
 * queries.
 *
 * An instance with checks of its own is judged by those checks, on whichever node they run. If it
 * has no checks, or has a check that only its own node can run, its node must also be alive
 * (catalog_is_watched). Unless a service named "consul" is registered, that name lists the
 * cluster's nodes.
 *
 * Also finds the URL at which an instance reports its health. */
#ifndef CATALOG_CATALOG_HEALTHY_H
#define CATALOG_CATALOG_HEALTHY_H

#include "catalog/catalog.h"

struct catalog_healthy_instance {
    const struct registry_instance *instance;
    const struct member *member;
    enum registry_status status; /* passing or warning */
    /* The instance's node may be down, because other nodes cover for it (catalog_is_watched). */
    bool watched;
};

/* Visitor for healthy instances. The rules for visitors in registry.h apply. */
typedef enum err catalog_healthy_fn(void *context, const struct catalog_healthy_instance *healthy);

struct catalog_healthy_query {
    struct bytes service;
    bool only_passing;
    struct registry_list ignored; /* ids of checks to ignore, encoded like tags */
    catalog_healthy_fn *visit;
    void *context;
};

/* Visits the healthy instances that `choice` selects. The scan runs in resumable batches if the
 * transaction has a table_mark for TABLE_INSTANCES. */
ERR_CHECKED enum err catalog_each_healthy(struct table_txn *txn,
                                          const struct catalog_healthy_query *choice);
/* Presents a cluster node as an instance of the service "consul". */
struct registry_instance catalog_member_as_instance(const struct member *member);

/* Where monitoring tools find an instance's health and management endpoints. */
struct catalog_management {
    struct bytes health_url; /* without credentials; empty if unknown */
    uint16_t port;           /* the port of Spring's actuator; 0 if unknown */
};

enum {
    CATALOG_HEALTH_URL_MAX = 8 * REGISTRY_URL_MAX
};

/* Reads these from the instance's metadata, or else from its first HTTP check. The result may point
 * into `text`, whose size limit must be at least CATALOG_HEALTH_URL_MAX. */
ERR_CHECKED enum err catalog_management_get(struct table_txn *txn,
                                            const struct registry_instance *instance,
                                            struct buf *text,
                                            struct catalog_management *ret_management);

#endif
