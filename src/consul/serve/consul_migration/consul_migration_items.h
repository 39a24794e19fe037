/* Converts a Consul snapshot into the item list of a merging restore (restore_merge.h). Each object
 * is decoded like the request that would create it, and keeps its ID.
 *
 * Can be used on any thread. */
#ifndef CONSUL_MIGRATION_CONSUL_MIGRATION_ITEMS_H
#define CONSUL_MIGRATION_CONSUL_MIGRATION_ITEMS_H

#include "access/access.h"
#include "consul_migration/consul_migration.h"

struct migration_items;

/* Creates a converter, which the caller owns. `datacenter` is copied. `report` is borrowed and is
 * notified of objects that cannot be restored. `caller` is the ID of a token that the restore must
 * keep, or NULL. `level` is the cluster's feature level. */
struct migration_items *migration_items_new(const char *datacenter, const struct access_id *caller,
                                            uint32_t level, struct migration_report *report);
/* Parses the next piece of state.bin and appends the completed items to `list`. An empty piece
 * marks the end of the input. Returns the same errors as migration_reader_feed. */
ERR_CHECKED enum err migration_items_feed(struct migration_items *items, struct bytes piece,
                                          struct buf *list, struct err_note *note);
void migration_items_free(struct migration_items *items);

#endif
