/* Provides access to single catalog instances by instance key, for readers that keep a copy of the
 * catalog.
 *
 * A TABLE_PLACES change in the catalog's feed carries an instance key. It is reported whenever a
 * reader of any protocol would see something different for that instance: after a change to its
 * row, its checks, its node's checks or where it is stored, and when a duplicate registration
 * starts or stops hiding it. Only the effects of TABLE_MEMBERS changes are not reported this way.
 * `catalog_watch.h` collects these changes. */
#ifndef CATALOG_CATALOG_INSTANCE_KEY_H
#define CATALOG_CATALOG_INSTANCE_KEY_H

#include "catalog/catalog.h"

/* An instance key: identifies an instance in the catalog. The key stays the same when the instance
 * moves to another node. */
struct catalog_instance_key {
    struct bytes service; /* the service key */
    struct bytes id;
    uint32_t apart; /* the instance's node if another instance had this id first; otherwise 0 */
};

static inline uint32_t catalog_apart(const struct registry_instance *instance)
{
    return instance->apart ? instance->node : 0;
}

/* Decodes the instance key from the key of a TABLE_PLACES change. The result's slices point into
 * `key`. */
struct catalog_instance_key catalog_instance_key_parse(struct bytes key);
/* Visits the instance with this instance key. Returns ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err catalog_visit_instance_by_key(struct table_txn *txn,
                                                   const struct catalog_instance_key *instance_key,
                                                   registry_instance_fn *visit, void *context);
/* Like catalog_visit_instance_by_key, but filters as catalog_instances does: also returns
 * ERR_NOT_FOUND for a duplicate registration that is hidden. */
ERR_CHECKED enum err catalog_instance_key_shown(struct table_txn *txn,
                                                const struct catalog_instance_key *instance_key,
                                                const struct catalog_ask *query);

#endif
