/* Tombstones record the log index at which a key was deleted. The kv and registry modules use them.
 *
 * A client that waits for a key's index to change must see the index rise when the key is deleted,
 * and must never see it decrease. Tombstones are replicated rows, so this holds on every node.
 *
 * The number of tombstones is bounded. Every command that adds tombstones calls tomb_reap, which
 * drops the oldest in two cases:
 *   - There are more than SETTING_TOMBSTONES_MAX. It then drops down to three quarters of the
 *     limit, so that reaping happens in rare batches.
 *   - The oldest is twice SETTING_TOMBSTONES_AGE_MS old. It then drops all that are older than
 *     that setting.
 *
 * Dropping a tombstone raises the *floor*: the minimum index that is reported for any missing key.
 * So indices never decrease. The cost is that reaping raises the index of missing keys, and of
 * prefixes, once although nothing has changed.
 *
 * Rows:
 *   TABLE_TOMBSTONES (table u8, key) -> version u8, index u64, time_ms u64
 *   TABLE_INDEXES 't', index u64 be, table u8, key -> empty
 *   TABLE_META holds the count and the floor. */
#ifndef TOMBSTONE_TOMB_H
#define TOMBSTONE_TOMB_H

#include "apply/apply.h"

enum {
    TOMB_KEY_MAX = 1024
};

/* Marks (table, key) as deleted at a->index. The key must not be borrowed from the transaction. */
ERR_CHECKED enum err tomb_add(struct apply *a, enum table_id table, struct bytes key);
/* Removes the key's tombstone, if any. Call it when the key is created again. */
ERR_CHECKED enum err tomb_remove(struct apply *a, enum table_id table, struct bytes key);
ERR_CHECKED enum err tomb_reap(struct apply *a);

/* Raises the minimum index that is reported for missing keys to `index`. Call it when keys may have
 * been deleted at that index without tombstones. */
ERR_CHECKED enum err tomb_raise_floor(struct apply *a, uint64_t index);
/* Let the background garbage collector (gc.h) drop old tombstones in small steps, before the limits
 * of tomb_reap are reached. tomb_is_untidy reports whether there is work, and tomb_tidy does one
 * step. */
ERR_CHECKED enum err tomb_is_untidy(struct table_txn *txn, bool *ret_untidy);
ERR_CHECKED enum err tomb_tidy(struct apply *a, struct table_allowance *left);

/* Returns the index to report for a missing key: the index of its tombstone, but at least the
 * floor. Never 0. */
ERR_CHECKED enum err tomb_index(struct table_txn *txn, enum table_id table, struct bytes key,
                                uint64_t *ret_index);
/* Raises *index to the highest index of the tombstones under `prefix`, and to at least the floor,
 * so the result is never 0. If the transaction has a table_mark for TABLE_TOMBSTONES, the scan is
 * incremental: call again after ERR_INCOMPLETE. */
ERR_CHECKED enum err tomb_index_under(struct table_txn *txn, enum table_id table,
                                      struct bytes prefix, uint64_t *index);
/* Returns the number of tombstones. */
ERR_CHECKED enum err tomb_count(struct table_txn *txn, uint64_t *ret_count);

#endif
