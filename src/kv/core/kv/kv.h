/* Implements Consul's KV store as state machine commands on TABLE_KV, and the reads that frontends
 * need.
 *
 * It builds on the tomb module. Source for the semantics: Consul HTTP API, KV store.
 *
 * Keys are 1..KV_KEY_MAX arbitrary bytes. Scans return keys in byte order, with one exception: keys
 * longer than about 500 bytes that share their first 474 bytes come in no particular order (see
 * table.h).
 *
 * A large subtree is logically removed at once, and its rows are deleted incrementally
 * (kv_remove.c). So code that reads rows of TABLE_KV without the functions here must check them
 * with kv_row_is_gone.
 *
 * Record format:
 *   version u8 = 1 | create u64 | modify u64 | lock u64 | flags u64 | session blob | value blob */
#ifndef KV_KV_H
#define KV_KV_H

#include "apply/apply.h"

enum {
    /* Limit (bytes): A key. */
    KV_KEY_MAX = 1024,
    /* Limit (bytes): A value, as in Consul. */
    KV_VALUE_MAX = 512 * 1024,
    KV_SESSION_MAX = 64,
    /* keys that KV_CMD_REMOVE_TREE deletes immediately: a few milliseconds of work */
    KV_AT_ONCE = 250,
    KV_REMOVED_MAX = 64 /* large removed subtrees whose rows may await deletion at the same time */
};

/* The result value of removing a subtree that is too large to delete immediately: the keys are gone
 * but were not counted. */
#define KV_UNCOUNTED UINT64_MAX

/* Command kinds. */
enum {
    KV_CMD_PUT = 0x0101,
    KV_CMD_DELETE = 0x0102,
    KV_CMD_DELETE_TREE = 0x0103,
    KV_CMD_REMOVE_TREE = 0x0104,
    KV_CMD_HOLD = 0x0105
};

/* The stored value and metadata of a key. After a read, the byte slices are borrowed from the
 * transaction. */
struct kv_record {
    uint64_t create_index;
    uint64_t modify_index;
    uint64_t lock_index;  /* how many times the key was locked (see lock.h) */
    uint64_t flags;       /* opaque value set by the client */
    struct bytes session; /* the session that holds the lock; empty if unlocked */
    struct bytes value;
};

/* The arguments of KV_CMD_PUT. The result value is 1 if the key was written or already had this
 * content (its indexes then do not change), and 0 if the CAS index did not match. */
struct kv_put {
    struct bytes key;
    struct bytes value;
    uint64_t flags;
    bool has_cas;
    /* 0: write only if the key does not exist; otherwise only if its modify index matches */
    uint64_t cas;
};

/* The arguments of KV_CMD_DELETE. The result value is 1 if the key was deleted or did not exist,
 * and 0 if the CAS index did not match. */
struct kv_delete {
    struct bytes key;
    bool has_cas;
    uint64_t cas;
};

/* These functions encode command bodies. They fail with ERR_BAD_INPUT (empty key), ERR_TOO_LARGE or
 * ERR_FULL (buffer full). */
ERR_CHECKED enum err kv_put_encode(const struct kv_put *put, struct buf *to);
ERR_CHECKED enum err kv_delete_encode(const struct kv_delete *del, struct buf *to);
/* Encodes a command that deletes every key that begins with `prefix` (all keys if it is empty). Its
 * result value is the number of keys deleted. The command blocks all others for a time proportional
 * to that number, so it is meant for clusters at feature level 1. */
ERR_CHECKED enum err kv_delete_tree_encode(struct bytes prefix, struct buf *to);
/* Like kv_delete_tree_encode, but suitable for any number of keys. If there are more than `at_once`
 * keys, their rows are deleted incrementally and the result value is KV_UNCOUNTED. The command is
 * rejected with ERR_FULL if KV_REMOVED_MAX such removals are pending. */
ERR_CHECKED enum err kv_remove_tree_encode(struct bytes prefix, uint32_t at_once, struct buf *to);

/* Encodes a put that also sets the record's session and lock index, which other puts leave
 * unchanged. The lock module decides which session may hold a key. */
ERR_CHECKED enum err kv_hold_encode(struct bytes key, const struct kv_record *record,
                                    struct buf *to);

/* Encodes the command that recreates a stored row during a restore. Fails with ERR_CORRUPT if no
 * command could have written the row, or ERR_FULL if the buffer is full. */
ERR_CHECKED enum err kv_again_encode(struct bytes key, struct bytes row, struct buf *to,
                                     uint16_t *ret_kind);

/* Extracts the key or prefix from the body of any KV command. Returns false if the body is
 * malformed. */
bool kv_command_key(struct bytes body, struct bytes *ret_key);

/* Applies a KV command, which may be rejected with ERR_BAD_INPUT or ERR_TOO_LARGE. Reports changes
 * on TABLE_KV by key, or by prefix for a large subtree (apply_change.below). */
ERR_CHECKED enum err kv_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Removes one key from the index of keys that `session` holds, and returns it in `*ret_key`, stored
 * in `dest`. Used when a session ends. The key may already have been removed with a subtree.
 * Returns ERR_NOT_FOUND if no key is left. */
ERR_CHECKED enum err kv_pop_locked_key(struct apply *a, struct bytes session,
                                       uint8_t dest[KV_KEY_MAX], struct bytes *ret_key);

/* Hooks for background cleanup (gc.h). kv_needs_gc reports whether removed subtrees still have
 * rows. kv_gc_step deletes such rows within the allowance `left`; any allowance that remains was
 * not needed. */
ERR_CHECKED enum err kv_needs_gc(struct table_txn *txn, bool *ret_untidy);
ERR_CHECKED enum err kv_gc_step(struct apply *a, struct table_allowance *left);

/* The list of removed subtrees whose rows are not all deleted yet; `markers` is empty if there are
 * none. The data is borrowed until the transaction's next write or its end. kv_removed_get can fail
 * with ERR_CORRUPT or ERR_IO. */
struct kv_removed {
    struct bytes markers;
};

ERR_CHECKED enum err kv_removed_get(struct table_txn *txn, struct kv_removed *ret_removed);
/* Decodes the list of removed subtrees from a row of TABLE_META, for code that reads whole snapshot
 * files. Returns false if the row is not that list. */
bool kv_decode_tombstones_row(struct bytes key, struct bytes value, struct kv_removed *ret_removed);
/* Sets `*ret_gone` if a row of TABLE_KV belongs to a removed subtree, in which case the key does
 * not exist. Can fail with ERR_CORRUPT. */
ERR_CHECKED enum err kv_row_is_gone(const struct kv_removed *removed, struct bytes key,
                                    struct bytes row, bool *ret_gone);

/* Reads the record of a key. Fails with ERR_NOT_FOUND, ERR_TOO_LARGE (key too long), ERR_CORRUPT or
 * ERR_IO. */
ERR_CHECKED enum err kv_get(struct table_txn *txn, struct bytes key, struct kv_record *ret_record);

/* The callback of a key scan. The byte slices are borrowed until the transaction's next write or
 * its end. Any result other than ERR_OK stops the scan, which returns that result. kv_scan and
 * kv_keys run incrementally if the transaction has a mark for TABLE_KV (struct table_mark). */
typedef enum err kv_visit_fn(void *context, struct bytes key, const struct kv_record *record);
/* Calls `visit` for every key under `prefix`. */
ERR_CHECKED enum err kv_scan(struct table_txn *txn, struct bytes prefix, kv_visit_fn *visit,
                             void *context);

typedef enum err kv_key_fn(void *context, struct bytes key);
/* Calls `visit` for the keys under `prefix`. If `separator` is not empty, each key is cut after the
 * first separator that follows the prefix, and duplicates are reported once. */
ERR_CHECKED enum err kv_keys(struct table_txn *txn, struct bytes prefix, struct bytes separator,
                             kv_key_fn *visit, void *context);

/* Gets the index that blocking queries on a key compare: the key's modify index or, for a missing
 * key, the index of its deletion. The index is never 0 and never decreases. */
ERR_CHECKED enum err kv_index_of_key(struct table_txn *txn, struct bytes key, uint64_t *ret_index);

/* The state of kv_index_of_prefix, which finds the highest modify or deletion index under a prefix.
 * Zero it before the first call. The function scans all live and deleted keys there incrementally:
 * on ERR_INCOMPLETE, call it again on the same state. */
struct kv_highest {
    uint64_t highest; /* the result, valid after ERR_OK */
    struct table_mark mark;
};

ERR_CHECKED enum err kv_index_of_prefix(struct table_txn *txn, struct bytes prefix,
                                        struct kv_highest *run);

/* Encode and decode a stored record, for tests and tools. Decoding can fail with ERR_CORRUPT. */
ERR_CHECKED enum err kv_record_encode(const struct kv_record *record, struct buf *to);
ERR_CHECKED enum err kv_record_decode(struct bytes from, struct kv_record *ret_record);

#endif
