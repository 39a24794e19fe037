/* Internal declarations of shared configuration: names, row encodings, and the state of a command
 * that is being applied. */
#ifndef SHARED_CONFIG_SHARED_CONFIG_PRIV_H
#define SHARED_CONFIG_SHARED_CONFIG_PRIV_H

#include "apply/undo.h"
#include "level/level.h"
#include "shared_config/shared_config.h"

enum {
    SHARED_CONFIG_ROW_VERSION = 1,
    SHARED_CONFIG_WHO_MAX = 256
};

#define SHARED_CONFIG_PREFIXES_KEY BYTES_LITERAL("p")
#define SHARED_CONFIG_JOIN_KEY     BYTES_LITERAL("j")

/* A key together with its znode path, which is the key with a leading slash. */
struct shared_config_key_and_znode_path {
    size_t len; /* length of the key, without the leading slash */
    uint8_t path[1 + KV_KEY_MAX];
};

/* Builds the znode path for `key`. Returns false if `key` is not a valid key or does not give a
 * valid path. */
bool shared_config_name_from_key(struct bytes key,
                                 struct shared_config_key_and_znode_path *ret_name);

static inline struct bytes shared_config_key(const struct shared_config_key_and_znode_path *name)
{
    return bytes_of(name->path + 1, name->len);
}

static inline struct bytes shared_config_path(const struct shared_config_key_and_znode_path *name)
{
    return bytes_of(name->path, 1 + name->len);
}

static inline bool shared_config_prefixes_overlap(struct bytes a, struct bytes b)
{
    return bytes_has_prefix(a, b) || bytes_has_prefix(b, a);
}

/* Find the length of the prefix that contains `key`, or 0 if there is none.
 * shared_config_prefix_len_in_list searches `list`, and shared_config_prefix_len_of_key searches
 * the shared prefixes. */
size_t shared_config_prefix_len_in_list(struct bytes list, struct bytes key);
ERR_CHECKED enum err shared_config_prefix_len_of_key(struct table_txn *txn, struct bytes key,
                                                     size_t *ret_len);
/* True if the znode can be shown as a key: it is persistent or a container, and world-readable. */
bool shared_config_znode_is_shareable(const struct tree_node *node);

void shared_config_value_write(struct writer *w, const struct shared_config_value *value);
struct shared_config_value shared_config_value_read(struct reader *r);
/* Returns a reader positioned after the row's version byte. If the version is unknown, the reader
 * is in its failed state. */
struct reader shared_config_row_reader(struct bytes row);
enum err shared_config_reject_malformed(struct apply *a);

/* True if only binaries with feature level 5 can restore this row of TABLE_SHARED. */
bool shared_config_row_needs_fifth(struct bytes key, struct bytes row);

/* ---- documents (shared_config_document.c) ---------------------------------------------------- */

/* Sets `*ret_is_document` if `key` is below a root of documents and the feature level is at least
 * 5. */
ERR_CHECKED enum err shared_config_is_document(struct table_txn *txn, struct bytes key,
                                               bool *ret_is_document);
/* Call after a key has changed. Adds or removes the row of its root, if the key is a document. */
ERR_CHECKED enum err shared_config_update_root(struct apply *a, struct bytes key);
/* Calls `visit` for each document whose key begins with `prefix`, without reading other keys. */
ERR_CHECKED enum err shared_config_scan_documents(struct table_txn *txn, struct bytes prefix,
                                                  kv_visit_fn *visit, void *context);
bool shared_config_is_root_row(struct bytes key, struct bytes row);

/* ---- the command being applied (shared_config_sync.c) -------------------------------------- */

/* The state of one command that updates both views, keys and znodes. */
struct shared_config_apply_ctx {
    struct apply *a;
    enum shared_config_change_source origin;
    enum tree_refusal refused; /* why the tree rejected the last write, or TREE_OK */
    bool undoes;               /* `undo` is active */
    struct apply_undo_log undo;
    struct buf before; /* with `after`: copies of values, since a write invalidates borrowed data */
    struct buf after;
    struct buf body;
};

void shared_config_update_begin(struct shared_config_apply_ctx *w, struct apply *a,
                                enum shared_config_change_source origin);
/* Makes the command atomic: from now on, its writes are undone if it is rejected. */
void shared_config_enable_undo(struct shared_config_apply_ctx *w);
ERR_CHECKED enum err shared_config_update_end(struct shared_config_apply_ctx *w, enum err err);

/* Updates the znode to match its key. Sets `w->refused` if the tree rejects the change. */
ERR_CHECKED enum err
shared_config_sync_to_znode(struct shared_config_apply_ctx *w,
                            const struct shared_config_key_and_znode_path *name);
/* Updates the key to match its znode. An empty znode creates a key only if `was_set` is true. */
ERR_CHECKED enum err shared_config_sync_to_key(struct shared_config_apply_ctx *w,
                                               const struct shared_config_key_and_znode_path *name,
                                               bool was_set);
/* Writes all `items` to both views, or rejects the command. `items` must not be borrowed from the
 * transaction. The result value is the latest history version. */
ERR_CHECKED enum err shared_config_apply_key_writes(struct shared_config_apply_ctx *w,
                                                    struct bytes items);

/* ---- history, joins and releases ------------------------------------------------------------- */

/* Records a change of a key in the history. Only `origin`, `key`, `before` and `after` of the event
 * are used, and they must not be borrowed from the transaction. */
ERR_CHECKED enum err shared_config_history_add(struct apply *a,
                                               const struct shared_config_history_entry *event);
/* Starts merging the existing keys and znodes under `prefix`, and runs the first step. */
ERR_CHECKED enum err shared_config_merge_begin(struct apply *a, struct bytes prefix,
                                               enum shared_config_conflict_rule keep);
ERR_CHECKED enum err shared_config_merge_clear(struct apply *a);
/* Sets `*ret_overlaps` if an open release overlaps `prefix`. If `others` is true, a release with
 * exactly this prefix is ignored. */
ERR_CHECKED enum err shared_config_release_overlaps(struct table_txn *txn, struct bytes prefix,
                                                    bool others, bool *ret_overlaps);
ERR_CHECKED enum err shared_config_release_decode(struct bytes prefix, struct bytes row,
                                                  struct shared_config_canary_release *ret_release);
bool shared_config_key_write_find(struct bytes items, struct bytes key,
                                  struct shared_config_key_write *ret_item);

/* Records the last release revision that changed a key's released value or dropped the key. A mark
 * with an empty key stands for all keys whose own marks were discarded. */
struct shared_config_key_revision {
    struct bytes key;
    uint32_t revision;
    uint64_t index;
};

bool shared_config_key_revision_next(struct reader *list,
                                     struct shared_config_key_revision *ret_mark);
bool shared_config_reader_find(struct bytes readers, struct bytes address,
                               struct shared_config_canary_client *ret_reader);
ERR_CHECKED enum err shared_config_release_apply(struct apply *a, uint16_t kind, struct reader *r);

/* Each of these functions restores one row from a backup, or rejects the command. */
ERR_CHECKED enum err shared_config_history_restore_row(struct apply *a, struct bytes key,
                                                       struct bytes row);
ERR_CHECKED enum err shared_config_merge_restore_progress(struct apply *a, struct bytes row);
ERR_CHECKED enum err shared_config_release_restore_row(struct apply *a, struct bytes prefix,
                                                       struct bytes row);

#endif
