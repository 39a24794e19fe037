/* Lists the healthy instances of a service, as Consul clients see them, for DNS and prepared
 * queries.
 *
 * An instance with checks of its own is judged by those checks, on whichever node they run. If it
 * has no checks, or has a check that only its own node can run, its node must also be alive
 * (catalog_is_watched). Unless a service named "consul" is registered, that name lists the
 * cluster's nodes. */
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

#endif
