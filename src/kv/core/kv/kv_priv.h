/* Internal declarations of the KV store: removed subtrees (kv_remove.c) and the index of locked
 * keys (kv_lock_index.c). */
#ifndef KV_KV_PRIV_H
#define KV_KV_PRIV_H

#include "kv/kv.h"

/* Decodes the stored row of a key. Returns ERR_NOT_FOUND if the key was removed with a subtree. */
ERR_CHECKED enum err kv_of_row(struct table_txn *txn, struct bytes key, struct bytes row,
                               struct kv_record *ret_record);

/* Returns the index of the last pending subtree removal that covers `key`, or 0 if there is
 * none. */
uint64_t kv_removed_at(const struct kv_removed *removed, struct bytes key);
/* Returns the index of the last pending subtree removal that overlaps `prefix`, or 0 if there is
 * none. */
uint64_t kv_removed_under(const struct kv_removed *removed, struct bytes prefix);

/* True if `key` is under a removed prefix that has had no writes since, so that a scan can skip the
 * whole prefix. Only prefixes short enough for their rows to be contiguous qualify. `*ret_prefix`
 * is borrowed from `removed`. */
bool kv_removed_whole(const struct kv_removed *removed, struct bytes key, struct bytes *ret_prefix);
/* Records that a new key was written, in each pending subtree removal that covers the key. */
ERR_CHECKED enum err kv_note_written(struct apply *a, struct bytes key);

/* The key of the index row that records which session holds a KV key (kv_lock_index.c). `len` is 0
 * if no session holds it. */
struct kv_held {
    size_t len;
    uint8_t data[2 + KV_SESSION_MAX + KV_KEY_MAX];
};

void kv_held_of(struct bytes session, struct bytes key, struct kv_held *ret_held);
ERR_CHECKED enum err kv_held_of_row(struct bytes key, struct bytes row, struct kv_held *ret_held);
ERR_CHECKED enum err kv_held_add(struct apply *a, const struct kv_held *held);
ERR_CHECKED enum err kv_held_remove(struct apply *a, const struct kv_held *held);

/* Deletes all rows under `prefix`, leaving a tombstone for each. */
ERR_CHECKED enum err kv_delete_rows(struct apply *a, struct bytes prefix);
ERR_CHECKED enum err kv_apply_remove_tree(struct apply *a, struct bytes prefix, uint32_t at_once);

#endif
