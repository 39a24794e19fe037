/* Encodes an instance together with its own checks as a single value, called an *entry*. Entries
 * are used to keep registrations outside the tables, in the AP store, and by the catalog
 * to merge several registries into one.
 *
 *   entry: length u32 | instance row | {check id blob | length u32 | check row} for each check */
#ifndef REGISTRY_REGISTRY_ENTRY_H
#define REGISTRY_REGISTRY_ENTRY_H

#include "registry/registry.h"

/* registry_entry_encode_instance empties `to` and starts an entry with the instance;
 * registry_entry_append_check appends a check. Both return ERR_FULL if the buffer is full. */
ERR_CHECKED enum err registry_entry_encode_instance(const struct registry_instance *instance,
                                                    struct buf *to);
ERR_CHECKED enum err registry_entry_append_check(const struct registry_check *check,
                                                 struct buf *to);
/* Writes the complete entry (instance and checks) of the instance with this id on `node` to `to`.
 * Returns ERR_NOT_FOUND if there is no such instance. */
ERR_CHECKED enum err registry_entry_encode_from_table(struct table_txn *txn, uint32_t node,
                                                      struct bytes id, struct buf *to);

/* Reads the service's instance with this id whose `apart` flag is not set, on whichever node it is.
 * `service_key` and `id` must be within the size limits. */
ERR_CHECKED enum err registry_instance_first(struct table_txn *txn, struct bytes service_key,
                                             struct bytes id,
                                             struct registry_instance *ret_instance);

/* A decoded entry. Its slices point into the bytes passed to registry_entry_decode. */
struct registry_instance_with_checks {
    struct registry_instance instance;
    struct reader checks; /* private */
};

/* Decodes an entry and validates all of it, including the checks. Returns ERR_CORRUPT if it is
 * malformed. */
ERR_CHECKED enum err registry_entry_decode(struct bytes from,
                                           struct registry_instance_with_checks *ret_entry);
/* Reads the entry's next check. Returns false if there are no more checks. */
bool registry_entry_next_check(struct registry_instance_with_checks *entry,
                               struct registry_check *ret_check);

/* Reads one check in the format that registry_entry_append_check writes. It may be any check on
 * `node`, including a node check. Returns ERR_CORRUPT if it is malformed. */
ERR_CHECKED enum err registry_entry_read_check(struct reader *from, uint32_t node,
                                               struct registry_check *ret_check);

/* Copies the data that the check borrows into `to`, which is emptied first, and points the check at
 * the copy. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err registry_check_copy_to_buf(struct registry_check *check, struct buf *to);

/* Returns the node of the instance before and after a change of TABLE_INSTANCES. A node is 0 if the
 * instance did not exist at that time. */
void registry_change_nodes(const struct apply_change *change, uint32_t *ret_was, uint32_t *ret_is);
/* Returns a hash of the instance's own address and port, or 0 if it has no address of its own. */
uint64_t registry_address_hash(const struct registry_instance *instance);
/* Returns the registry_address_hash of the instance that a change of TABLE_INSTANCES stored or
 * deleted. */
uint64_t registry_change_address_hash(const struct apply_change *change);

/* The functions below store their argument as given, including indices, owners and epochs, wherever
 * it differs from the stored rows. A check without a modify index gets the current index. They
 * report changes just as commands do. Their arguments must not point into the transaction. */

/* Stores an entry. Afterwards the instance has exactly the checks that the entry lists. */
ERR_CHECKED enum err registry_entry_store(struct apply *a, struct bytes entry);
/* Removes the instance with this id from `node`. Does nothing if there is no such instance. */
ERR_CHECKED enum err registry_entry_remove(struct apply *a, uint32_t node, struct bytes id);
/* Bumps the index of every service with an instance on `node`. Call it when the node has
 * changed. */
ERR_CHECKED enum err registry_touch_node(struct apply *a, uint32_t node);
/* Bumps the indices of an existing service and of the list of services, as a change of an
 * instance's registered data does. */
ERR_CHECKED enum err registry_report_instance_changed(struct apply *a, struct bytes service);
/* These functions store and remove a node check. */
ERR_CHECKED enum err registry_check_set(struct apply *a, const struct registry_check *check);
ERR_CHECKED enum err registry_check_unset(struct apply *a, uint32_t node, struct bytes check_id);

#endif
