/* Tables are ordered maps from byte strings to byte strings. They are the only storage that state
 * machines have.
 *
 * State machines (kv, registry, ...) use a struct table_txn. The store module implements it on
 * LMDB, and table_mem.c in memory (for tests and the simulator). Both use the same key encoding
 * (table_key_encode), so both iterate in the same order and give the same digest.
 *
 * Stored key:   group u32 be | table u8 | key                      for keys up to 505 bytes
 *               group u32 be | table u8 | first 474 bytes | 0xff | 31-byte hash   for longer keys
 * Only long keys have a stored form of 511 bytes. Their stored value begins with {length u16, full
 * key}. Callers never see this encoding and always get full keys. Rows are in byte order, except
 * that longer keys with the same first 474 bytes are in hash order, so a scan with a longer prefix
 * must check every key that it finds.
 *
 * Digest: the 128-bit sum, over all rows of a group, of a hash of (table, key, value). Inserting a
 * row adds its hash and deleting subtracts it. These functions maintain the digest in TABLE_META
 * within the same transaction. Replicas at the same index must have the same digest.
 *
 * Sides: each table that a restore replaces exists twice. The active side holds the state. The
 * inactive side is empty, except while a restore fills it or deletes the rows left there. A
 * transaction works on the active side unless table_turn switches it. table_swap exchanges the
 * sides atomically, whatever their size. On side 1, a table's stored number has TABLE_SIDE_BIT set.
 *
 * Ownership: returned slices are borrowed until the transaction's next write or its end. */
#ifndef TABLE_TABLE_H
#define TABLE_TABLE_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"

#include <stdbool.h>
#include <stdint.h>

/* These numbers must never change: they are stored on disk and in snapshots. */
enum table_id {
    TABLE_META = 1, /* applied index, digest, tombstone floor, feature level; not in the digest */
    TABLE_PROPOSERS = 2,  /* node -> incarnation, last sequence */
    TABLE_SETTINGS = 3,   /* name -> value */
    TABLE_MEMBERS = 4,    /* node -> member record */
    TABLE_KV = 5,         /* key -> key-value record */
    TABLE_TOMBSTONES = 6, /* (table, key) -> index of its deletion */
    TABLE_SERVICES = 7,   /* service name (lower case) -> service record with its index */
    TABLE_INSTANCES = 8,  /* (service name, instance id) -> instance record */
    TABLE_CHECKS = 9,     /* (node, check id) -> check record */
    TABLE_ROUTES = 10,    /* route id -> route record; see core/traffic */
    /* Secondary indexes of the other tables. They are derived data, but count in the digest. */
    TABLE_INDEXES = 11,
    TABLE_GROUPS = 12,   /* group id -> desired and actual placement of the data group */
    TABLE_RESTORE = 13,  /* progress of a restore; see the restore module */
    TABLE_SESSIONS = 14, /* ZooKeeper session id -> which client is connected to which node */
    TABLE_ZNODES = 15,   /* (parent path, name) -> znode */
    TABLE_CHILDREN = 16, /* path -> bookkeeping about the znode's children */
    TABLE_POLICIES = 17, /* service name -> the gateway's policy for the service */
    TABLE_TRAFFIC = 18, /* versions of the gateway's routes and policies, with their earlier rows */
    TABLE_ORDERS = 19,  /* (service name, instance id) -> manual override of a circuit breaker */
    TABLE_ACCESS = 20,  /* ACL tokens, policies and roles; see the access module */
    TABLE_MODES = 21,   /* service name (lower case) -> CP or AP mode; see the registry module */
    TABLE_SOURCES = 22, /* catalog only: AP store records, and data derived from znodes */
    TABLE_PLACES = 23,  /* catalog only: where each instance is, and where it is stored */
    /* prefixes visible both as KV keys and as znodes, and their history */
    TABLE_SHARED = 24,
    /* configuration releases: prefix -> alternative values and their readers */
    TABLE_RELEASES = 25,
    TABLE_LOCKS = 26,       /* Consul sessions, and keys under a lock delay; see the lock module */
    TABLE_NODES = 27,       /* external nodes: machines that are not cluster members */
    TABLE_QUERIES = 28,     /* Consul prepared queries */
    TABLE_COORDINATES = 29, /* network coordinates of external nodes; see the coordinate module */
    TABLE_EVENTS = 30,      /* recently fired user events; see the event module */
    /* name -> a stream's id, group and configuration; see the stream module */
    TABLE_STREAM_NAMES = 31,
    TABLE_STREAMS = 32,      /* in data groups: stream id -> the state of the stream */
    TABLE_STREAM_PARTS = 33, /* message ranges, subjects and other per-stream data */
    TABLE_CONSUMERS = 34,    /* (stream id, ...) -> consumers and their pending messages */
    TABLE_TERMS = 35,        /* the last index of each Raft term; see terms.h */
    TABLE_FLEET = 36,        /* releases, instances and their placement; see the fleet module */
    TABLE_SEALED = 37,       /* encrypted secrets of services */
    TABLE_CERTIFICATES = 38, /* name -> a TLS certificate of the gateway, or the ACME account */
};

enum {
    TABLE_LAST = TABLE_CERTIFICATES,
    TABLE_SIDE_BIT = 0x80,      /* set in the stored number of a table on side 1 */
    TABLE_KEY_MAX = UINT16_MAX, /* maximum length of a full key, in bytes */
    TABLE_KEY_ORDERED = 474,    /* leading bytes of a long key that determine its sort order */
    TABLE_STORED_KEY_MAX = 511, /* LMDB's limit */
    TABLE_GROUP_BYTES = 4,      /* size of the group id at the start of a stored key */
    TABLE_VALUE_MAX = 8 * 1024 * 1024 /* in bytes; the same limit as for a command */
};

struct table_digest {
    uint64_t low;
    uint64_t high;
};

static inline bool table_digest_eq(const struct table_digest *a, const struct table_digest *b)
{
    return a->low == b->low && a->high == b->high;
}

/* The operations that a storage backend must implement. Keys and values are in their stored
 * (encoded) form. */
struct table_backend {
    /* Looks up a row. Returns ERR_OK, ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO. */
    enum err (*get)(void *self, struct bytes key, struct bytes *ret_value);
    /* Writes a row. Returns ERR_OK, ERR_NO_SPACE or ERR_IO. NULL in a read-only view. */
    enum err (*put)(void *self, struct bytes key, struct bytes value);
    /* Deletes a row. Returns ERR_OK, ERR_NOT_FOUND or ERR_IO. NULL in a read-only view. */
    enum err (*del)(void *self, struct bytes key);
    /* Finds the first row with a key >= `key`, or returns ERR_NOT_FOUND. Each `slot`
     * (0..TABLE_CURSORS-1) has its own cursor, so that nested scans do not interfere. */
    enum err (*seek)(void *self, int slot, struct bytes key, struct bytes *ret_key,
                     struct bytes *ret_value);
    /* Returns the row after the last row that seek or next returned for this slot. Writes in
     * between are allowed: the backend then seeks again. */
    enum err (*next)(void *self, int slot, struct bytes *ret_key, struct bytes *ret_value);
};

enum {
    TABLE_CURSORS = 4
};

enum {
    TABLE_KEPT_ROWS = 16,
    TABLE_KEPT_KEY_MAX = 96, /* maximum length of a cached row's stored key */
    TABLE_KEPT_VALUE_MAX = 64
};

/* A per-transaction cache of rows that nearly every command reads or changes; see table_keep. */
struct table_kept {
    uint64_t now;     /* logical clock, incremented on each use of the cache */
    uint64_t written; /* `now` at the last write */

    struct table_kept_row {
        uint64_t used; /* value of `now` at the last use; 0 if the slot is free */
        bool dirty;    /* not yet written to the store */
        uint8_t key_len;
        uint8_t value_len;
        uint8_t key[TABLE_KEPT_KEY_MAX];
        uint8_t value[TABLE_KEPT_VALUE_MAX];
    } rows[TABLE_KEPT_ROWS];
};

struct table_mark;
struct buf;

/* A transaction on the tables of one group, or a read-only view of them. */
struct table_txn {
    const struct table_backend *backend;
    void *self;
    uint32_t group;
    uint32_t cursors_in_use;  /* one bit per cursor slot */
    struct table_kept *kept;  /* the row cache, or NULL */
    struct table_mark *mark;  /* borrowed resume position; NULL if scans run to completion */
    struct buf *replaced;     /* borrowed undo log (see table_undo); NULL if writes are final */
    struct bytes missing;     /* the last key that table_get_rare did not find */
    enum table_id missing_in; /* stored table number for `missing`; 0 if there is no such key */
    struct table_digest digest;
    /* Last index passed to table_set_applied; 0 if it was not called in this transaction. */
    uint64_t index;
    clk_ms time_ms;
    uint64_t since;      /* index at which a restore swapped this state in; 0 if never */
    uint64_t seen_empty; /* one bit per table known to be empty; see table_may_have_rows */
    uint64_t seen_filled;
    uint8_t side; /* the active side of the tables, 0 or 1 */
    bool side_known;
    bool other; /* the transaction works on the inactive side */
    bool digest_loaded;
    bool read_only;
};

/* Binds a transaction to a backend's state; nothing is read yet. */
void table_txn_init(struct table_txn *txn, const struct table_backend *backend, void *self,
                    uint32_t group, bool read_only);

/* Enables the row cache. Small rows that nearly every command reads or changes (proposers,
 * sessions, counts) then stay in memory until table_txn_finish and are written only once. This
 * halves the cost of a write by a ZooKeeper client. `kept` is borrowed for the life of the
 * transaction, and no other code may touch its contents. */
void table_keep(struct table_txn *txn, struct table_kept *kept);

/* Looks up a row. Returns ERR_OK, ERR_NOT_FOUND, ERR_TOO_LARGE (key), ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err table_get(struct table_txn *txn, enum table_id table, struct bytes key,
                               struct bytes *ret_value);
/* Like table_get, for a TABLE_META row that every command or read looks up but that rarely exists.
 * The transaction remembers the miss, so the store is searched only once. `key` is borrowed for the
 * life of the transaction. */
ERR_CHECKED enum err table_get_rare(struct table_txn *txn, struct bytes key,
                                    struct bytes *ret_value);
/* Returns false if the table is certainly empty. Only the first call in a transaction queries the
 * store. Intended for tables that most clusters do not use, but that nearly every command or read
 * would have to check. */
bool table_may_have_rows(struct table_txn *txn, enum table_id table);
/* Inserts or replaces a row. Errors: ERR_TOO_LARGE, ERR_NO_SPACE, ERR_IO, ERR_CORRUPT. */
ERR_CHECKED enum err table_put(struct table_txn *txn, enum table_id table, struct bytes key,
                               struct bytes value);
/* Like table_put, but saves a lookup when the caller has just read the row. `old` is the value that
 * table_get returned, with no write since, or NULL if the row was not found. */
ERR_CHECKED enum err table_put_over(struct table_txn *txn, enum table_id table, struct bytes key,
                                    struct bytes value, const struct bytes *old);
/* Deletes a row. Returns ERR_NOT_FOUND if there is no such row. */
ERR_CHECKED enum err table_delete(struct table_txn *txn, enum table_id table, struct bytes key);

/* Starts an undo log in `replaced`, which is needed because the store cannot nest transactions.
 * From now on each write records the row that it replaces. If the buffer is full, the write returns
 * ERR_FULL and changes nothing. Passing NULL stops the recording and keeps all writes. */
static inline void table_set_undo_log(struct table_txn *txn, struct buf *replaced)
{
    txn->replaced = replaced;
}

/* Rolls back all writes since table_set_undo_log and stops recording. Errors: ERR_NO_SPACE,
 * ERR_IO. */
ERR_CHECKED enum err table_undo(struct table_txn *txn);

/* Iterates, in stored order, over the rows of one table whose full key begins with a prefix:
 *   for (err = table_scan(&scan, txn, TABLE_KV, prefix); err == ERR_OK;
 *        err = table_scan_next(&scan))
 * The loop ends with ERR_NOT_FOUND after the last row. table_scan_end must be called in every case.
 * Rows may be deleted or changed during a scan. */
struct table_scan {
    struct table_txn *txn;
    struct bytes prefix;  /* borrowed until table_scan_end */
    enum table_id number; /* the table's stored number, including the side bit */
    int slot;
    struct bytes key; /* full key of the row, without group and table */
    struct bytes value;
};

ERR_CHECKED enum err table_scan(struct table_scan *scan, struct table_txn *txn, enum table_id table,
                                struct bytes prefix);
/* As table_scan, but begins with the first row at or after `from` (a full key). */
ERR_CHECKED enum err table_scan_from(struct table_scan *scan, struct table_txn *txn,
                                     enum table_id table, struct bytes prefix, struct bytes from);
ERR_CHECKED enum err table_scan_next(struct table_scan *scan);
void table_scan_end(struct table_scan *scan);

/* table_each scans a prefix and calls the visitor for each row. If the transaction has a struct
 * table_mark, the scan runs in chunks. Any result other than ERR_OK from the visitor ends the scan
 * and is returned. */
typedef enum err table_visit_fn(void *context, struct bytes key, struct bytes value);
ERR_CHECKED enum err table_each(struct table_txn *txn, enum table_id table, struct bytes prefix,
                                table_visit_fn *visit, void *context);

/* Long scans can run in chunks, so that other clients are served in between. A struct table_mark
 * records where the next chunk starts. If the transaction has a mark, table_each on the mark's
 * table (unless nested in another scan) visits some rows and returns ERR_INCOMPLETE; repeating the
 * call on the same state resumes the scan. A visitor may also return ERR_INCOMPLETE, for any row
 * except the first of a chunk, and is then given that row again. */
enum {
    /* Rows per chunk. This takes well under a millisecond, even with many lookups per row. */
    TABLE_CHUNK_ROWS = 64,
    TABLE_MARK_KEY_MAX = 4096 /* a chunk never ends at a key longer than this */
};

struct table_mark {
    enum table_id table;
    uint32_t rows; /* rows visited so far in the current chunk */
    size_t len;
    uint8_t key[TABLE_MARK_KEY_MAX]; /* the first key that has not been visited */
};

void table_mark_begin(struct table_mark *mark, enum table_id table);
/* For chunked scans that do not use table_each. Call it for each row. Returns true if the chunk
 * ends before this row, in which case the caller calls table_mark_set. */
bool table_mark_is_due(struct table_mark *mark, struct bytes key);
void table_mark_set(struct table_mark *mark, struct bytes key);
/* Returns the transaction's mark if it applies to a scan of `table` that starts now. Returns NULL
 * if the scan must run to completion. */
struct table_mark *table_mark_of(const struct table_txn *txn, enum table_id table);

/* Read the applied index (0 for an empty state) and the timestamp of that entry from TABLE_META.
 * The timestamp is stored so that a leader that has the state but not the log entries never gives
 * the next entry an earlier time. */
ERR_CHECKED enum err table_applied(struct table_txn *txn, uint64_t *ret_index);
ERR_CHECKED enum err table_applied_time(struct table_txn *txn, clk_ms *ret_time_ms);

/* The applied index as stored in TABLE_META, for code that reads whole snapshot files.
 * table_applied_row decodes the row, and returns false for any other row. This row precedes all
 * rows that have a side. */
struct table_applied {
    uint64_t index;
    clk_ms time_ms;
    uint64_t since; /* index at which a restore swapped this state in; 0 if never */
    uint8_t side;
};

bool table_applied_row(struct bytes key, struct bytes value, struct table_applied *ret_applied);
ERR_CHECKED enum err table_set_applied(struct table_txn *txn, uint64_t index, clk_ms time_ms);
ERR_CHECKED enum err table_digest(struct table_txn *txn, struct table_digest *ret_digest);
/* Writes the running digest and the applied index to TABLE_META. Call it before the backend
 * commits. */
ERR_CHECKED enum err table_txn_finish(struct table_txn *txn);

/* ---- the two sides --------------------------------------------------------------------------- */

/* The remaining budget of a command that deletes from an unbounded number of rows. */
struct table_allowance {
    uint32_t rows;
    uint64_t bytes;
};

static inline void table_spend(struct table_allowance *left, uint32_t rows, size_t bytes)
{
    left->rows -= rows < left->rows ? rows : left->rows;
    left->bytes -= bytes < left->bytes ? bytes : left->bytes;
}

static inline bool table_is_spent(const struct table_allowance *left)
{
    return left->rows == 0 || left->bytes == 0;
}

/* Switches the transaction to the inactive side of the tables (`other` is true) or back to the
 * active side. Open scans stay on their side. */
void table_turn(struct table_txn *txn, bool other);
/* Exchanges the active and inactive sides as of the log entry `index`. Readers see the change when
 * the transaction commits. table_set_applied must be called afterwards. */
ERR_CHECKED enum err table_swap(struct table_txn *txn, uint64_t index);
/* Deletes rows from the inactive side, until about `rows` rows or `bytes` bytes have been deleted.
 * Sets *ret_empty if no row is left. */
ERR_CHECKED enum err table_clear_other(struct table_txn *txn, uint32_t rows, uint64_t bytes,
                                       bool *ret_empty);
/* Returns the index to report to clients for a row that was changed at `index`. The result is never
 * lower than the index of the last restore, so that clients never see an index go backwards. Call
 * it only after this transaction has looked up a row, found or not. */
uint64_t table_index_told(const struct table_txn *txn, uint64_t index);
/* Maps a stored table number to its table, given that `side` is the active side. Returns false if
 * the number belongs to the inactive side. */
bool table_in_state(enum table_id stored, uint8_t side, enum table_id *ret_table);

/* Adds one stored row (key with group and table, value as in the backend) to a digest, for code
 * that copies whole groups. Rows of TABLE_META are ignored. Returns ERR_CORRUPT if table_put could
 * not have written the row. */
ERR_CHECKED enum err table_digest_add_stored(struct table_digest *digest, struct bytes key,
                                             struct bytes value);

/* State of an incremental check that the group's rows match their stored digest. Zero-initialize
 * it. Until the check is done, no scan may be open on the view and nothing may be written. */
struct table_check {
    struct table_digest seen;
    bool begun;
};

/* Checks roughly the next `bytes` bytes of rows. Sets *ret_bytes to the amount checked, and
 * *ret_done after the last row. Errors: ERR_CORRUPT (a row was changed by something other than
 * table_put), ERR_IO. */
ERR_CHECKED enum err table_check_some(struct table_txn *view, struct table_check *check,
                                      uint64_t bytes, uint64_t *ret_bytes, bool *ret_done);

/* Decodes a stored row into the stored table number, the full key and the value. The results point
 * into the inputs. Returns ERR_CORRUPT if table_put could not have written the row. */
ERR_CHECKED enum err table_split_stored(struct bytes stored_key, struct bytes stored_value,
                                        enum table_id *ret_table, struct bytes *ret_key,
                                        struct bytes *ret_value);
/* Returns the table's name as a static string ("kv", "instances", ...), or NULL for an unknown
 * number. */
const char *table_name(enum table_id table);

/* Writes the stored form of a key to `dest`, which must hold TABLE_STORED_KEY_MAX bytes.
 * *ret_long_key is true if the key is so long that the stored value must carry the full key. */
ERR_CHECKED enum err table_key_encode(uint32_t group, enum table_id table, struct bytes key,
                                      uint8_t *dest, size_t *ret_len, bool *ret_long_key);

/* The in-memory backend: a sorted map with whole-state copy, for tests and the simulator. Bind it
 * with table_txn_init(&txn, table_mem_backend(), mem, group, read_only). */
struct table_mem;

struct table_mem *table_mem_new(void);
/* Frees the in-memory backend. Accepts NULL. */
void table_mem_free(struct table_mem *mem);
const struct table_backend *table_mem_backend(void);
/* Returns a copy of the whole state, owned by the caller. Must be called outside of any
 * transaction. */
struct table_mem *table_mem_clone(const struct table_mem *mem);
/* Writes after table_mem_begin can be rolled back until table_mem_commit. Without table_mem_begin,
 * writes are final at once. Transactions cannot be nested. */
void table_mem_begin(struct table_mem *mem);
void table_mem_commit(struct table_mem *mem);
void table_mem_abort(struct table_mem *mem);
/* Number of rows of all groups. */
size_t table_mem_count(const struct table_mem *mem);

#endif
