/* Implements ZooKeeper's znode tree as commands on the replicated state, and the reads that
 * frontends need.
 *
 * It builds on the session module, and the state machine dispatches commands to it. The semantics
 * follow the ZooKeeper 3.8 programmer's guide or, where that is silent, the observed behavior of a
 * real server.
 *
 * Rows (ADR 0011):
 *   TABLE_ZNODES     path with its last "/" replaced by 0 -> the znode. A path takes one lookup,
 *                    and siblings are adjacent. tree_path_of_key recovers the path.
 *   TABLE_CHILDREN   path -> current and all-time number of children, and the zxid of their last
 *                    change. It is a separate row so that a new child does not rewrite the
 *                    parent's data, and it exists only if the znode ever had children.
 *   TABLE_INDEXES    'e' session path -> ephemeral znodes by session
 *                    'w' path         -> containers and znodes with a TTL
 *                    'p' session      -> the session is ending (tree_session_end.c)
 *                    'q' session      -> the session has ended, and its rows await deletion
 *                    'z'              -> the totals and the zxid base
 * "/", "/zookeeper", "/zookeeper/quota" and "/zookeeper/config" always exist, but have rows only
 * once they have been changed.
 *
 * Zxids: the zxid of a log entry is its index plus a base that only grows. A restore or an import
 * of a ZooKeeper ensemble's tree raises the base, so that a client that has seen a higher zxid
 * elsewhere is not locked out forever. All operations of a command have the same zxid.
 *
 * Atomicity: the operations of a command run in order, each seeing the effects of the earlier ones.
 * If one operation is rejected, the earlier ones are undone (undo.h). */
#ifndef TREE_TREE_H
#define TREE_TREE_H

#include "apply/apply.h"
#include "session/session.h"

/* Command kinds. */
enum {
    TREE_CMD_CHANGE = 0x0901,
    TREE_CMD_END_SESSION = 0x0902,
    TREE_CMD_REAP = 0x0903,
    TREE_CMD_AGAIN = 0x0904,
    TREE_CMD_CHILDREN_AGAIN = 0x0905,
    TREE_CMD_SEEN = 0x0906,
    TREE_CMD_CLOSE_SESSION = 0x0907
};

enum {
    TREE_BODY_NEWEST = 2, /* newest body version; requires the feature level of the same number */
    /* Limit (bytes): The path of a znode, which is stored as a table key. */
    TREE_PATH_MAX = 65000,
    TREE_PATH_FIRST_MAX = 4000,      /* the path limit in command bodies of version 1 */
    TREE_DATA_MAX = 1024 * 1024 - 1, /* ZooKeeper's jute.maxbuffer */
    /* Limit (count): The entries of a znode's ACL. */
    TREE_ACLS_MAX = 256,
    /* Every event of a znode that is not world-readable carries its ACL and its parent's to all
     * threads. */
    /* Limit (bytes): All entries of a znode's ACL, each with its scheme, its identity and about 4
     * more bytes. */
    TREE_ACL_BYTES_MAX = 16 * 1024,
    TREE_IDS_MAX = 32,    /* identities per client */
    TREE_SCHEME_MAX = 32, /* bytes */
    /* Limit (bytes): An identity in a znode's ACL. */
    TREE_ID_MAX = 1024,
    /* Limit (count): The components of a znode's path that has a quota. A deeper quota is not
     * enforced, and the node logs `zookeeper_limit_exceeded`. */
    TREE_QUOTA_DEPTH_MAX = 32, /* each costs a lookup in every change below the path */
    TREE_TEXT_SMALL = 256,     /* bytes */
    TREE_AT_ONCE = 2000        /* znodes marked in each step of ending a session */
};

/* ---- path and key buffers -------------------------------------------------------------------- */

/* A buffer for an assembled path or table key. Short values are stored inline, and long values on
 * the heap. Declare it with TREE_TEXT, which frees that memory at the end of the scope. */
struct tree_text {
    size_t len;
    uint8_t *own; /* heap storage; NULL if the value is in `small` */
    uint8_t small[TREE_TEXT_SMALL];
};

void tree_text_done(struct tree_text *text);
#define TREE_TEXT(name)                                                                            \
    __attribute__((cleanup(tree_text_done))) struct tree_text name = {.len = 0, .own = NULL}
/* Sets the length of `text` to `len`, and returns its storage for the caller to fill. */
uint8_t *tree_text_room(struct tree_text *text, size_t len);

static inline struct bytes tree_text_bytes(const struct tree_text *text)
{
    return bytes_of(text->own != NULL ? text->own : text->small, text->len);
}

/* ---- access control -------------------------------------------------------------------------- */

enum tree_perm {
    TREE_READ = 1,
    TREE_WRITE = 2,
    TREE_CREATE = 4,
    TREE_DELETE = 8,
    TREE_ADMIN = 16,
    TREE_ALL = 31
};

/* A ZooKeeper identity, of a client or in an ACL entry. Examples: {"digest", "user:hash"}, {"ip",
 * "10.0.0.1"}, {"world", "anyone"}, and {"super", ""}, which has all permissions. */
struct tree_id {
    struct bytes scheme;
    struct bytes id;
};

/* Appends an entry to an encoded ACL, a sequence of {perms varint, scheme blob, id blob}. Fails
 * with ERR_TOO_LARGE or ERR_FULL (buffer full). */
ERR_CHECKED enum err tree_acl_add(struct buf *acl, uint32_t perms, const struct tree_id *id);
/* Returns the encoded ACL that grants all permissions to "world:anyone", which most znodes have. It
 * stays valid forever. */
struct bytes tree_acl_open(void);
/* Reads the next entry of an encoded ACL. Returns false at the end. */
bool tree_acl_next(struct reader *acl, uint32_t *ret_perms, struct tree_id *ret_id);

/* A client's session and identities, as established by the frontend. */
struct tree_client {
    uint64_t session; /* 0 if none (CLI, import); such a client cannot create ephemeral znodes */
    uint64_t epoch;
    uint32_t id_count;
    const struct tree_id *ids; /* world:anyone is implied */
};

/* Marks the owner IDs of the ephemeral znodes that the cluster maintains itself (mirror.h). No
 * session has such an ID. These owners never expire, and no other client can change or delete their
 * znodes, whatever the ACLs say. In command bodies of version 2, such an ID takes the place of the
 * session ID. */
#define TREE_MIRROR_BIT (UINT64_C(1) << 55)

static inline uint64_t tree_mirror_owner(uint64_t number)
{
    return TREE_MIRROR_BIT | (number & (TREE_MIRROR_BIT - 1));
}

static inline bool tree_is_mirrored(uint64_t owner)
{
    return owner / TREE_MIRROR_BIT == 1;
}

/* True if `acl` grants the client at least one of `perms`, a bit mask of enum tree_perm. An
 * empty ACL allows everything, and a superuser always passes. */
bool tree_may(struct bytes acl, const struct tree_client *client, uint32_t perms);
/* True if the stored form of the ACL that `client` has given would exceed TREE_ACL_BYTES_MAX. */
bool tree_acl_is_too_large(struct bytes given, const struct tree_client *client);

/* ---- changes --------------------------------------------------------------------------------- */

struct tree_node;

enum tree_op_kind {
    TREE_OP_CREATE = 1,
    TREE_OP_DELETE = 2,
    TREE_OP_SET = 3,
    TREE_OP_SET_ACL = 4,
    TREE_OP_CHECK = 5
};

enum tree_node_kind {
    TREE_PERSISTENT = 0,
    TREE_EPHEMERAL = 1,
    TREE_CONTAINER = 2, /* deleted after its last child is deleted */
    TREE_TTL = 3        /* deleted when it has no children and is unchanged for `ttl_ms` */
};

struct tree_op {
    enum tree_op_kind kind;
    struct bytes path;
    /* for CREATE and SET; a NULL pointer means null, which clients distinguish from empty */
    struct bytes data;
    struct bytes acl; /* encoded ACL for CREATE and SET_ACL; an empty ACL is rejected */
    int32_t version;  /* expected version for DELETE, SET, SET_ACL and CHECK; -1 matches any */
    enum tree_node_kind node_kind; /* for CREATE */
    bool sequential; /* for CREATE: append the parent's counter to the name, as "%010d" */
    uint64_t ttl_ms; /* for CREATE with TREE_TTL */
};

/* Why an operation was rejected. Each frontend translates these codes for its protocol. */
enum tree_refusal {
    TREE_OK = 0,
    TREE_BAD_ARGUMENTS, /* an invalid path, a TTL out of range, or deleting "/zookeeper" */
    TREE_NO_NODE,
    TREE_NODE_EXISTS,
    TREE_NOT_EMPTY,
    TREE_BAD_VERSION,
    TREE_NO_AUTH,
    TREE_INVALID_ACL,
    TREE_NO_CHILDREN_FOR_EPHEMERALS,
    TREE_SESSION_EXPIRED,
    TREE_SESSION_MOVED,
    TREE_QUOTA_EXCEEDED,
    TREE_TOO_LARGE
};

/* A znode's metadata, with all fields as ZooKeeper clients receive them. */
struct tree_stat {
    uint64_t czxid;
    uint64_t mzxid;
    uint64_t pzxid;
    clk_ms ctime_ms;
    clk_ms mtime_ms;
    int32_t version;
    int32_t cversion; /* counts creations and deletions of children */
    int32_t aversion;
    uint64_t owner; /* session that owns an ephemeral znode; otherwise 0 */
    uint32_t data_length;
    uint32_t children;
};

/* Builds the body of TREE_CMD_CHANGE: one operation, or several that are applied atomically.
 *
 * A body that creates a znode with a path longer than TREE_PATH_FIRST_MAX has version 2 (see
 * level.h). With version 1, the command computes the stats of a new quota completely, however long
 * that takes.
 *
 * If the command succeeds, verdict.reply holds one tree_done per operation. If it is rejected,
 * verdict.err has a generic error, and verdict.value is tree_refused_value(reason, number of the
 * operation). Encoding can fail with ERR_BAD_INPUT, ERR_TOO_LARGE or ERR_FULL (buffer full). */
struct tree_change_writer {
    struct writer w;
    size_t begin; /* offset of the body in the buffer */
};

void tree_change_begin(struct tree_change_writer *change, const struct tree_client *client,
                       struct buf *to);
/* Selects the newest body version. Call before adding the first operation, and only if the
 * cluster's feature level is at least TREE_BODY_NEWEST. */
void tree_change_newest(struct tree_change_writer *change);
void tree_change_add(struct tree_change_writer *change, const struct tree_op *op);
/* Finishes the command body. Returns ERR_OK, or the error that occurred since tree_change_begin. */
ERR_CHECKED enum err tree_change_end(struct tree_change_writer *change);

static inline uint64_t tree_refused_value(enum tree_refusal why, uint32_t op)
{
    return (uint64_t)op << 8 | (uint64_t)why;
}

static inline enum tree_refusal tree_refused_why(uint64_t value)
{
    return (enum tree_refusal)(value & 0xff);
}

static inline uint32_t tree_refused_op(uint64_t value)
{
    return (uint32_t)(value >> 8);
}

/* True if a TREE_CMD_CHANGE body, from this version of Flotilla or another, contains only deletions
 * and has no session. */
bool tree_change_only_deletes(struct bytes body);

/* The result of one operation. */
struct tree_done {
    enum tree_op_kind kind;
    /* for CREATE: the new path, including any sequence number; otherwise empty */
    struct bytes path;
    struct tree_stat stat; /* for CREATE, SET and SET_ACL */
    uint64_t zxid;
    enum tree_node_kind node_kind; /* for CREATE */
};

/* Reads the next operation result from a reader over verdict.reply. Returns false at the end. */
bool tree_done_next(struct reader *reply, struct tree_done *ret_done);

/* Encodes a command that ends a session and deletes all its ephemeral znodes. Returns ERR_FULL if
 * the buffer is full.
 *
 * The command's result value is the number of znodes deleted. It can be rejected, in the same form
 * as TREE_CMD_CHANGE, with TREE_SESSION_MOVED (different epoch) or TREE_SESSION_EXPIRED. It deletes
 * all rows at once and blocks other commands meanwhile, so it is meant for clusters at feature
 * level 1. */
ERR_CHECKED enum err tree_end_session_encode(uint64_t session, uint64_t epoch, struct buf *to);
/* tree_close_session_encode is like tree_end_session_encode, but handles any number of znodes in
 * short steps. While the result value is TREE_UNFINISHED, the command must be proposed again, by
 * any node. All znodes disappear with the last step. Each step marks `at_once` znodes
 * (tree_session_end.c), which takes a few milliseconds. */
#define TREE_UNFINISHED UINT64_MAX
ERR_CHECKED enum err tree_close_session_encode(uint64_t session, uint64_t epoch, uint32_t at_once,
                                               struct buf *to);

/* Encodes a command that deletes an empty container or a znode whose TTL has passed, if that still
 * holds when the command is applied. Its result value is 1 if the znode is gone. Encoding fails
 * with ERR_TOO_LARGE or ERR_FULL (buffer full). */
ERR_CHECKED enum err tree_reap_encode(struct bytes path, struct buf *to);

/* A znode to import from a backup or from another ZooKeeper ensemble (TREE_CMD_AGAIN).
 *
 * It replaces an existing znode, unless that znode is of a different kind. The zxids, times and
 * versions of `stat` are used, but not its fields about children. The command is rejected if the
 * parent is missing, so import parents first. In this command and the following import commands, a
 * zxid above that of the current log entry raises the zxid base. Encoding returns ERR_FULL if the
 * buffer is full. */
struct tree_again {
    struct bytes path;
    struct bytes data;
    struct bytes acl;
    struct tree_stat stat;
    enum tree_node_kind node_kind; /* must not be TREE_EPHEMERAL */
    uint64_t ttl_ms;
};

ERR_CHECKED enum err tree_again_encode(const struct tree_again *again, struct buf *to);
/* Appends a copy of an imported TREE_CMD_AGAIN body to `to`, with its timestamps mapped by
 * `convert`. ZooKeeper's protocol does not reveal containers and TTL znodes, so the copy takes the
 * type of the znode that exists in `txn`, unless that type could delete other data than that znode
 * has. Fails with ERR_BAD_INPUT (malformed body) or ERR_FULL. */
ERR_CHECKED enum err tree_again_adapt(struct table_txn *txn, struct bytes body,
                                      clk_ms (*convert)(clk_ms time_ms), struct buf *to);
/* Encodes a command that restores how many children an imported znode ever had, so that sequential
 * names continue, and when its children last changed. It is needed only if these values differ from
 * what importing the children with TREE_CMD_AGAIN produces. */
ERR_CHECKED enum err tree_children_again_encode(struct bytes path, const struct tree_stat *stat,
                                                struct buf *to);
/* Encodes a command that raises the cluster's zxids to at least `zxid`, which clients have seen
 * elsewhere. */
ERR_CHECKED enum err tree_seen_encode(uint64_t zxid, struct buf *to);
/* Encodes the command that recreates a row from a backup; `applied` is the backup's applied index.
 * Sets `*ret_kind` to 0 if the row is not restored or does not belong to the znode tree. Fails with
 * ERR_CORRUPT if no command could have written the row, or with ERR_FULL. */
ERR_CHECKED enum err tree_row_again_encode(enum table_id table, struct bytes key,
                                           struct bytes value, uint64_t applied, struct buf *to,
                                           uint16_t *ret_kind);
/* Decodes a row of TABLE_ZNODES, for code that reads whole snapshot files. The stat lacks the
 * fields about children. Use tree_path_of_key to get the path. Can fail with ERR_CORRUPT. */
ERR_CHECKED enum err tree_row_read(struct bytes value, struct tree_node *ret_node);
/* Carries the current zxid base over into the restored tables if it is higher, so that zxids never
 * decrease. Call just before a restore switches to those tables. */
ERR_CHECKED enum err tree_keep_zxid(struct apply *a);

/* Applies a znode command; enum tree_refusal lists the reasons for rejection. Reports changes on
 * TABLE_ZNODES in the order of the operations, with an enum tree_event in apply_change.what. */
ERR_CHECKED enum err tree_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Hooks for background cleanup (gc.h). tree_needs_gc reports whether there is work. tree_gc_step
 * deletes the rows that ended sessions left behind, within the allowance `left`; any allowance that
 * remains was not needed. */
ERR_CHECKED enum err tree_needs_gc(struct table_txn *txn, bool *ret_untidy);
ERR_CHECKED enum err tree_gc_step(struct apply *a, struct table_allowance *left);

/* Runs one znode operation as part of another module's command, without changing that command's
 * result or reply. The tree_twin is not notified. `op->data` must not be borrowed from the
 * transaction. */
ERR_CHECKED enum err tree_do(const struct apply *a, const struct tree_client *client,
                             const struct tree_op *op, enum tree_refusal *ret_refusal);

/* The ACLs that decide which clients may be notified of a znode's change and of the change to its
 * parent's children (see tree_may). Decoded from apply_change.more. */
struct tree_audience {
    struct bytes node; /* the znode's ACL; for a deleted znode, its last ACL */
    struct bytes parent;
};

struct tree_audience tree_audience(struct bytes more);

/* What happened to a znode, for watches (apply_change.what). CREATED and DELETED imply that the
 * parent's children have changed. */
enum tree_event {
    TREE_EVENT_CREATED = 1,
    TREE_EVENT_DELETED = 2,
    TREE_EVENT_DATA = 3,
    TREE_EVENT_ACL = 4
};

/* A second view of some znodes that is updated in the same command. Shared configuration
 * (shared_config.h) installs it as apply.twin. For the paths that it covers, its limits on path and
 * data size apply. Setting a persistent or container znode there to the data it already has changes
 * nothing: the version stays the same and no watch fires. */
struct tree_twin {
    size_t path_max;
    size_t data_max;
    bool (*covers)(const struct tree_twin *twin, struct bytes path);
    /* Called after a znode's rows have been written, for covered and uncovered paths alike. `path`
     * is not borrowed from the transaction. */
    enum err (*follow)(struct tree_twin *twin, enum tree_event event, struct bytes path);
};

/* True for the kinds of znode that are deleted neither by the end of a session nor by a TTL. */
static inline bool tree_kind_lasts(enum tree_node_kind kind)
{
    return kind == TREE_PERSISTENT || kind == TREE_CONTAINER;
}

/* ---- reads ----------------------------------------------------------------------------------- */

/* A znode as returned by a read. The byte slices are borrowed until the transaction's next write or
 * its end. */
struct tree_node {
    struct tree_stat stat;
    struct bytes data; /* a NULL pointer means null data */
    struct bytes acl;
    enum tree_node_kind kind;
    uint64_t ttl_ms;
};

/* Reads a znode. Fails with ERR_NOT_FOUND, ERR_TOO_LARGE (path too long), ERR_CORRUPT or ERR_IO.
 * "/", "/zookeeper", "/zookeeper/quota" and "/zookeeper/config" always exist. */
ERR_CHECKED enum err tree_get(struct table_txn *txn, struct bytes path, struct tree_node *ret_node);

/* The callback for iterating over znode names or paths. `name` is borrowed until the transaction's
 * next write or its end. */
typedef enum err tree_name_fn(void *context, struct bytes name);
/* Calls `visit` with the name of each child of `path`, in byte order. Does not check that `path`
 * exists. */
ERR_CHECKED enum err tree_children(struct table_txn *txn, struct bytes path, tree_name_fn *visit,
                                   void *context);
/* Like tree_children, but starts at the name `from`. */
ERR_CHECKED enum err tree_children_from(struct table_txn *txn, struct bytes path, struct bytes from,
                                        tree_name_fn *visit, void *context);
/* Counts the descendants of `path` at any depth, by scanning them all. */
ERR_CHECKED enum err tree_descendants(struct table_txn *txn, struct bytes path,
                                      uint64_t *ret_count);
/* Calls `visit` with the path of each ephemeral znode of `session`, or of all sessions if `session`
 * is UINT64_MAX. */
ERR_CHECKED enum err tree_ephemerals(struct table_txn *txn, uint64_t session, tree_name_fn *visit,
                                     void *context);
/* Calls `visit` with the path of each ephemeral znode whose owner satisfies tree_is_mirrored. */
ERR_CHECKED enum err tree_mirrored(struct table_txn *txn, tree_name_fn *visit, void *context);

/* A cursor for a scan in batches of `most` znodes. tree_reapable examines the next batch of
 * containers and TTL znodes, and calls `visit` with the paths of those that can be deleted at
 * `now_ms`. */
struct tree_stretch {
    /* On input, the path at which to start; empty for the beginning. On output, the path at which
     * to resume, or empty at the end; it is borrowed until the transaction's next write or its
     * end. */
    struct bytes at;
    uint32_t most;
};

ERR_CHECKED enum err tree_reapable(struct table_txn *txn, clk_ms now_ms,
                                   struct tree_stretch *stretch, tree_name_fn *visit,
                                   void *context);

/* Scans the next `stretch->most` znodes, and calls `visit` with the paths of those that are not
 * ephemeral. It may scan a few more, so that the resume path `stretch->at`, stored in `next`, is
 * never a long path. */
ERR_CHECKED enum err tree_nodes(struct table_txn *txn, struct tree_stretch *stretch,
                                struct tree_text *next, tree_name_fn *visit, void *context);

/* Computes the zxid of the log entry `index`, using the current zxid base. */
ERR_CHECKED enum err tree_zxid(struct table_txn *txn, uint64_t index, uint64_t *ret_zxid);

/* Totals for the whole tree, kept up to date by the commands. */
struct tree_counts {
    uint64_t nodes;
    uint64_t ephemerals;
    uint64_t bytes; /* total size of paths and data */
};

ERR_CHECKED enum err tree_counts(struct table_txn *txn, struct tree_counts *ret_counts);

/* ---- paths ----------------------------------------------------------------------------------- */

/* True if `path` is a valid znode path: absolute, UTF-8, not too long, without control characters,
 * and without empty, "." or ".." components. If `sequential` is true, a number will be appended, so
 * the last component may be empty. */
bool tree_path_is_valid(struct bytes path, bool sequential);
/* True for "/", "/zookeeper", "/zookeeper/quota" and "/zookeeper/config", which always exist on
 * every server. */
bool tree_path_is_fixed(struct bytes path);
/* Converts a key of TABLE_ZNODES back to its path. The result is stored in `text`. */
struct bytes tree_path_of_key(struct bytes key, struct tree_text *text);
/* Returns the parent path: "/a" for "/a/b", and "/" for "/a". The result may borrow from `path`,
 * which must not be "/". */
struct bytes tree_parent(struct bytes path);

#endif
