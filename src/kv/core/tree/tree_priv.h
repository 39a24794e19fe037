/* Internal declarations of the znode tree: row formats, the state of a command that is being
 * applied, and quotas. */
#ifndef TREE_TREE_PRIV_H
#define TREE_TREE_PRIV_H

#include "apply/undo.h"
#include "tree/tree.h"

/* ---- paths ----------------------------------------------------------------------------------- */

#define PATH_ROOT   BYTES_LITERAL("/")
#define PATH_ZK     BYTES_LITERAL("/zookeeper")
#define PATH_QUOTA  BYTES_LITERAL("/zookeeper/quota")
#define PATH_CONFIG BYTES_LITERAL("/zookeeper/config")

/* Returns the part of `path` after the last "/", or all of `path` if it has no slash. */
struct bytes path_name(struct bytes path);

/* Builds the TABLE_ZNODES key for `path`. The key is empty if no znode can have that path. */
void key_of_node(struct bytes path, struct tree_text *ret_key);
/* These functions build keys of TABLE_INDEXES: a prefix byte, the session ID (for ephemeral znodes
 * only), and the path. */
void key_of_ephemeral(uint64_t session, struct bytes path, struct tree_text *ret_key);
void key_of_reapable(struct bytes path, struct tree_text *ret_key);
void key_of_count(struct bytes path, struct tree_text *ret_key);
/* Builds the common key prefix of the znodes below `path`: the path followed by `slash`. Pass 0 for
 * direct children and '/' for deeper descendants. */
void key_below(struct bytes path, uint8_t slash, struct tree_text *ret_key);

/* The offset of the path in a key built by key_of_ephemeral. */
enum {
    EPHEMERAL_HEAD = 1 + 8
};

/* ---- ACLs ------------------------------------------------------------------------------------ */

/* Converts a client's ACL to its stored form: validated, without duplicates, with "auth" replaced
 * by the client's own identities, and empty if it equals tree_acl_open. Sets `*ret_good` to false
 * if the ACL is invalid. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err acl_to_store(struct bytes given, const struct tree_client *client,
                                  struct buf *to, bool *ret_good);

/* ---- rows ------------------------------------------------------------------------------------ */

/* A decoded row of TABLE_ZNODES. An empty ACL means tree_acl_open. Stored format:
 *   version u8 = 1 | kind u8, with 0x80 set if the data is null | czxid u64 | mzxid u64 |
 *   ctime u64 | mtime u64 | version u32 | aversion u32 | owner u64 (EPHEMERAL) or ttl u64 (TTL) |
 *   acl blob | data (the rest) */
struct node_row {
    enum tree_node_kind kind;
    uint64_t czxid;
    uint64_t mzxid;
    clk_ms ctime_ms;
    clk_ms mtime_ms;
    uint32_t version; /* all counters wrap around, and clients read them as signed */
    uint32_t aversion;
    uint64_t owner;
    bool ending; /* the owning session is ending; not stored in the row */
    uint64_t ttl_ms;
    struct bytes acl;
    struct bytes data;
    struct bytes raw; /* the encoded row as read; a NULL pointer if no row was read */
};

/* The format of a TABLE_CHILDREN row: version u8 = 1 | count u32 | made u32 | pzxid u64. While
 * ending sessions have marked some of the children (tree_session_end.c), the version is 2, and each
 * such session appends: session u64 | number of marked children u32. */
enum {
    CHILDREN_BYTES = 17,
    CHILDREN_MARKED = 2
};

struct children_row {
    uint32_t count;
    uint32_t made;  /* children ever created; the next sequence number */
    uint64_t pzxid; /* zxid of the last change of the children; 0 if there never was a child */
    struct bytes marked;
    struct bytes raw;
};

/* The number of a znode's children that one ending session has marked for deletion. */
struct marks {
    uint64_t session;
    uint32_t count;
};

/* The format of the totals row, TABLE_INDEXES 'z': version u8 = 1 | zxid_base u64 | nodes u64 |
 * ephemerals u64 | bytes u64 | quotas u64. While quota usage is being counted incrementally, the
 * version is 2 and the row ends with one more u64: the number of unfinished counts. */
enum {
    TOTALS_COUNTING = 2
};

struct totals_row {
    uint64_t zxid_base;
    uint64_t nodes; /* includes the znodes that always exist */
    uint64_t ephemerals;
    uint64_t bytes;
    uint64_t quotas; /* number of znodes that have quota limits */
    uint64_t counts; /* incremental quota counts in progress (tree_quota_count.c) */
};

ERR_CHECKED enum err node_row_encode(const struct node_row *row, struct buf *to);
/* Decodes a row of TABLE_ZNODES; the byte slices in the result point into `from`. Can fail with
 * ERR_CORRUPT. */
ERR_CHECKED enum err node_row_decode(struct bytes from, struct node_row *ret_row);
/* Reads a znode's row. For a znode that always exists (tree_path_is_fixed), returns a default row
 * if none is stored. Fails with ERR_NOT_FOUND or the errors of table_get. */
ERR_CHECKED enum err node_row_get(struct table_txn *txn, struct bytes path,
                                  struct node_row *ret_row);
/* Like node_row_get, for a caller that will overwrite the row. Sets `*ret_left` if the znode does
 * not exist but an ended session has left its row behind (see work_bury). */
ERR_CHECKED enum err node_row_find(struct table_txn *txn, struct bytes path,
                                   struct node_row *ret_row, bool *ret_left);

/* A helper for scans that must skip the rows left behind by ended sessions (tree_session_end.c).
 * Usually there are no such rows, and then no lookup per row is needed. */
struct leavings {
    struct table_txn *txn;
    bool any;
    uint64_t owner; /* the session that was looked up last */
    bool has_left;
};

ERR_CHECKED enum err leavings_look(struct leavings *leavings, struct table_txn *txn);
/* Sets `*ret_left` if the session `owner` has ended, so that its rows must be skipped. `owner` is 0
 * for a znode without a session. The transaction must not have been written since leavings_look. */
ERR_CHECKED enum err leavings_has(struct leavings *leavings, uint64_t owner, bool *ret_left);
/* Reads the children counters of a znode. If there is no row, they are all 0, except that "/" and
 * "/zookeeper" count their built-in children. */
ERR_CHECKED enum err children_row_get(struct table_txn *txn, struct bytes path,
                                      struct children_row *ret_row);
ERR_CHECKED enum err children_row_decode(struct bytes from, struct children_row *ret_row);
void children_row_encode(const struct children_row *row, uint8_t dest[CHILDREN_BYTES]);
/* Adjusts the counters in `row` to exclude marked children whose session has ended, which the
 * stored row still includes. */
ERR_CHECKED enum err marked_leave_out(struct table_txn *txn, struct children_row *row);
/* Writes the entries of `marked` whose sessions have not ended, with `change` added. `change.count`
 * may represent a negative number. */
ERR_CHECKED enum err marked_write(struct table_txn *txn, struct bytes marked, struct marks change,
                                  struct writer *w);

#define TOTALS_KEY bytes_of(&(uint8_t){APPLY_INDEX_TREE}, 1)

ERR_CHECKED enum err totals_decode(struct bytes from, struct totals_row *ret_row);
ERR_CHECKED enum err totals_get(struct table_txn *txn, struct totals_row *ret_row);
ERR_CHECKED enum err totals_put(struct table_txn *txn, const struct totals_row *row);

/* True if the znode is due for automatic deletion: a container that had children and is now empty,
 * or a znode whose TTL has passed. */
bool is_reapable(const struct node_row *row, const struct children_row *children, clk_ms now_ms);

void stat_of(const struct node_row *row, const struct children_row *children,
             struct tree_stat *ret_stat);

enum {
    /* digits in the suffix of a sequential name, until the counter overflows */
    TREE_NUMBER_LEN = 10
};

/* ---- command bodies and replies (tree_command.c) --------------------------------------------- */

/* Decode the client and one operation from a command body; the resulting byte slices point into the
 * body. Return false if the body is malformed. */
bool client_read(struct reader *r, struct tree_client *ret_client,
                 struct tree_id ids[TREE_IDS_MAX]);
bool op_read(struct reader *r, struct tree_op *ret_op);
ERR_CHECKED enum err done_write(const struct tree_done *done, struct buf *to);

/* ---- the command being applied --------------------------------------------------------------- */

/* The state of one znode command, from work_begin to work_end. */
struct tree_work {
    struct apply *a;
    const struct tree_client *client;
    size_t path_max; /* length limit for the paths of new znodes */
    uint64_t zxid;
    struct totals_row totals;
    bool totals_changed;
    enum tree_refusal refused; /* TREE_OK unless the command has been rejected */
    bool many;                 /* the command has several operations, which must be atomic */
    struct apply_undo_log undo;
    bool counted; /* this command has already counted a subtree for a quota */
    /* count only the first znodes of a quota now, and the rest in background steps */
    bool counts_later;
    uint64_t left_by; /* the ended session that left a row at the path being created; 0 if none */
    struct buf acl;   /* scratch buffer */
    struct buf audience; /* ACLs that restrict the next event; empty if any client may see it */
};

ERR_CHECKED enum err work_begin(struct tree_work *w, struct apply *a,
                                const struct tree_client *client);
/* Finishes applying a command. If the command was rejected, `op` is the number of the operation
 * that failed. */
ERR_CHECKED enum err work_end(struct tree_work *w, enum err err, uint32_t op);

/* Rejects the command. Returns ERR_OK, so that callers can write `return work_refuse(...)`. */
enum err work_refuse(struct tree_work *w, enum tree_refusal why);
/* Writes a row. `old` is the row's current value, read with no write since, or has a NULL pointer
 * if there was no row. */
ERR_CHECKED enum err work_put(struct tree_work *w, enum table_id table, struct bytes key,
                              struct bytes value, struct bytes old);
/* Sets the ACLs that decide which clients may see the next event. Call before writing the rows.
 * `parent` is the parent's ACL, or empty if the event does not affect the parent. */
ERR_CHECKED enum err work_audience(struct tree_work *w, struct bytes acl, struct bytes parent);
/* Like work_audience, but reads the ACL of the parent of `path` itself. */
ERR_CHECKED enum err work_audience_of(struct tree_work *w, struct bytes path, struct bytes acl);
/* Records an event for a znode. Watchers are notified once the command has succeeded. */
ERR_CHECKED enum err work_tell(struct tree_work *w, enum tree_event event, struct bytes path);
/* Stores a znode and updates its indexes and the totals. `old` is the row being replaced, read with
 * no write since, or NULL for a new znode. */
ERR_CHECKED enum err work_put_node(struct tree_work *w, struct bytes path,
                                   const struct node_row *row, const struct node_row *old);
/* Stores the children row of `parent`, adding `change` to the number of children that one session
 * has marked. */
ERR_CHECKED enum err work_put_children(struct tree_work *w, struct bytes parent,
                                       const struct children_row *row, struct marks change);
/* Updates the children row of `parent` for one child that this log entry created (`made`) or
 * deleted. `marked_by` is the ending session that had marked the deleted child, or 0. */
ERR_CHECKED enum err work_child(struct tree_work *w, struct bytes parent, bool made,
                                uint64_t marked_by);
/* Deletes a znode that has no children. `children` is its children row, read with no write since,
 * or NULL if that was not read. */
ERR_CHECKED enum err work_delete_node(struct tree_work *w, struct bytes path,
                                      const struct node_row *row,
                                      const struct children_row *children);

/* Deletes a session and all its ephemeral znodes in one step. */
ERR_CHECKED enum err work_end_session(struct tree_work *w, uint64_t session);
/* Ends a session with any number of ephemeral znodes, or runs one step of that (see
 * TREE_UNFINISHED). */
ERR_CHECKED enum err work_close_session(struct tree_work *w, const struct session *session,
                                        uint32_t at_once);
/* Sets `*ret_marked` if the ephemeral znode with this TABLE_INDEXES key has been marked for
 * deletion by its ending session. */
ERR_CHECKED enum err work_is_marked(struct tree_work *w, struct bytes index_key, bool *ret_marked);
/* Deletes a znode row that an ended session left behind. Sets `*ret_bytes` to the row's size. */
ERR_CHECKED enum err work_bury(struct tree_work *w, struct bytes path, uint64_t session,
                               size_t *ret_bytes);

/* Applies one client operation and appends its result to the reply, or rejects the command. */
ERR_CHECKED enum err op_apply(struct tree_work *w, const struct tree_op *op);

/* ---- quotas ---------------------------------------------------------------------------------- */

/* Rejects the command if adding `nodes` znodes and `bytes` bytes at `path` would exceed a hard
 * quota limit. */
ERR_CHECKED enum err quota_check(struct tree_work *w, struct bytes path, int64_t nodes,
                                 int64_t bytes);
/* Adds a completed change at `path` to the usage stats of its quota. */
ERR_CHECKED enum err quota_count(struct tree_work *w, struct bytes path, int64_t nodes,
                                 int64_t bytes);
/* Call after a znode was created or deleted. These functions update the quota state if the znode is
 * a quota's limits or stats znode. */
ERR_CHECKED enum err quota_node_made(struct tree_work *w, struct bytes path);
ERR_CHECKED enum err quota_node_deleted(struct tree_work *w, struct bytes path);
/* Call after a client has set a znode's data. If that is a quota's stats znode, the client's
 * numbers apply from now on, and any count in progress is dropped. */
ERR_CHECKED enum err quota_node_set(struct tree_work *w, struct bytes path);
/* Returns the leading components of `path`, up to the maximum depth at which a quota can be set. */
struct bytes quota_parts(struct bytes path);

struct quota_sum {
    int64_t nodes;
    int64_t bytes;
};

/* Writes `sum` to the stats znode of the quota on `path`, if that znode exists. */
ERR_CHECKED enum err quota_store(struct tree_work *w, struct bytes path,
                                 const struct quota_sum *sum);

/* ---- counting a subtree for a quota's stats (tree_quota_count.c) ----------------------------- */

ERR_CHECKED enum err count_begin(struct tree_work *w, struct bytes path);
/* Cancels the incremental count for `path`. Does nothing if none is in progress. */
ERR_CHECKED enum err count_drop(struct tree_work *w, struct bytes path);
ERR_CHECKED enum err continue_quota_counts(struct tree_work *w, struct table_allowance *left);
/* Applies a change of the znode `path` to the incremental counts in progress. `quota` is the path
 * of the innermost quota that covers the znode, or empty. Sets `*ret_taken` if that quota is being
 * counted, in which case the caller need not update its stats. */
ERR_CHECKED enum err count_change(struct tree_work *w, struct bytes path, struct bytes quota,
                                  const struct quota_sum *change, bool *ret_taken);

#endif
