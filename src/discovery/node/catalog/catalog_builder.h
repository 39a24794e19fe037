/* The interface through which the store's writer builds the catalog (catalog.h) from its sources.
 *
 * This code uses no threads and no clock. In each write transaction:
 *
 *   commands are applied ------catalog_queue_change--+
 *   AP store records arrive ---catalog_apply_ap_record--+--> catalog_update --> rows, changes for
 *   the feed
 *
 * A change that can affect everything (a member, the ZooKeeper root paths, or an overflow of the
 * noted changes) starts a *pass* over all sources. The pass continues in steps in later
 * transactions. */
#ifndef CATALOG_CATALOG_BUILDER_H
#define CATALOG_CATALOG_BUILDER_H

#include "catalog/catalog.h"
#include "node_hooks/catalog_hooks.h"

/* Creates a catalog builder for empty tables, with a full pass over the sources pending. `metrics`
 * must outlive the catalog. */
struct catalog *catalog_new(uint32_t self, struct metrics_set *metrics);
/* Frees the catalog builder. Accepts NULL. */
void catalog_free(struct catalog *catalog);

/* Queues a change of the replicated state for the next catalog_update. `time_ms` is the time of the
 * change's log entry. */
void catalog_queue_change(struct catalog *catalog, const struct apply_change *change,
                          clk_ms time_ms);
/* Call when the replicated state was replaced; the next catalog_update does a full pass over all
 * sources. */
void catalog_queue_full_rebuild(struct catalog *catalog);
/* Stores a record of the AP store as a source, and queues it for the next catalog_update. Ignores
 * keys that do not belong to the registry. Returns only errors of the store. */
ERR_CHECKED enum err catalog_apply_ap_record(struct catalog *catalog,
                                             const struct catalog_work *work,
                                             const struct catalog_ap_record *record);
/* Sets this node's view of which members are alive. `liveness` holds an enum catalog_liveness for
 * each node id. */
void catalog_set_member_liveness(struct catalog *catalog,
                                 const uint8_t liveness[MEMBER_COUNT_MAX + 1]);

/* True if catalog_update has work to do. */
bool catalog_has_pending_changes(const struct catalog *catalog);
/* Updates the catalog for all queued changes and, if a pass over the sources is in progress,
 * advances it by a few milliseconds of work. Returns only errors of the store. */
ERR_CHECKED enum err catalog_update(struct catalog *catalog, const struct catalog_work *work);

/* The node's hooks into the catalog, for node_cfg.catalog. */
extern const struct catalog_hooks CATALOG_HOOKS;

#endif
