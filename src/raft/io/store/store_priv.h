/* Declares what the store's source files share: its structures, disk space accounting, and small
 * file helpers. See store.h for the invariants. */
#ifndef STORE_STORE_PRIV_H
#define STORE_STORE_PRIV_H

#include "store/store.h"

#include <lmdb.h>
#include <stdatomic.h>

/* LMDB's files */
#define DATA_NAME "data.mdb"
#define LOCK_NAME "lock.mdb"

enum {
    STORE_MAGIC = 0x53544f52,
    STORE_READER_MAGIC = 0x53545244
};

/* ---- disk space (store_space.c) -------------------------------------------------------------- */

/* Tracks an upper bound on the pages that the running write transaction has used, and how many
 * pages have disk blocks.
 *
 * LMDB takes a page either from its free list or from the end of the file, and does not reveal
 * which. So every page that the transaction may have used counts as taken from the end:
 *   - A clean page is copied once, when first touched. Each operation touches at most one leaf
 *     (three for a delete, which may merge with neighbors) and one path of branches, and the total
 *     never exceeds the pages that existed at the beginning.
 *   - The growth of the tree is read from LMDB's own counters after each operation.
 *   - Values larger than half a page get pages of their own.
 *   - The free list is written back at commit. Page numbers take 8 bytes each, so it needs 1/512
 *     of the pages that it lists. This is counted twice, plus a constant for its tree. */
struct store_space {
    int fd;
    uint64_t page_bytes;
    uint64_t step_pages;
    uint64_t map_pages;
    /* Pages with disk blocks, from the start of the file; 0 until the first write after opening. */
    uint64_t allocated_pages;
    /* Page counts for the running transaction. */
    uint64_t base; /* pages in use when the transaction began */
    uint64_t branches_before;
    uint64_t leaves_before;
    uint64_t tree_pages; /* branches and leaves after the last operation */
    uint64_t branches_touched;
    uint64_t leaves_touched;
    uint64_t grown;
    uint64_t large;
};

void space_begin(struct store_space *space, const MDB_stat *stat, uint64_t pages_in_use);
/* Call before a put or delete. Ensures that every page the operation could use has a disk block.
 * Errors: ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err space_reserve_put(struct store_space *space, const MDB_stat *stat,
                                       size_t value_len);
ERR_CHECKED enum err space_reserve_del(struct store_space *space, const MDB_stat *stat);
/* Call after a put or delete. Records how much the tree has grown. */
void space_note_growth(struct store_space *space, const MDB_stat *stat);

/* ---- the store ------------------------------------------------------------------------------- */

struct store_cursor {
    MDB_cursor *cursor;
    bool bound;      /* belongs to the running transaction */
    uint64_t writes; /* the view's write count when the cursor was positioned */
    size_t key_len;  /* length of `key`, the cursor's position; only for writing views */
    uint8_t key[TABLE_STORED_KEY_MAX];
};

/* The `self` behind a struct table_txn: a transaction with its cursors. */
struct store_view {
    struct store *store;
    MDB_txn *txn;
    bool open;
    bool writing;
    /* Number of puts and deletes so far. A cursor positioned at a lower count must seek again. */
    uint64_t writes;
    struct store_cursor cursors[TABLE_CURSORS];
};

/* The writer's cursor for single rows. Nearly every put follows a get of the same key, and then
 * needs no search of its own. */
struct store_point {
    MDB_cursor *cursor;
    struct bytes key; /* the cursor's row, inside its page; empty after a miss or any write */
};

/* The tree of the last committed transaction, as store_prefetch.c sees it. */
struct store_prefetch {
    const uint8_t *map;  /* the address of page 0; NULL until it is needed */
    uint64_t root;       /* a page number */
    uint32_t depth;      /* 0 if the running transaction does not prefetch */
    const uint8_t *leaf; /* the leaf whose header was requested last, or NULL */
};

struct store_reader_slot {
    /* 1 + the commit count when the open snapshot was taken; 0 if none is open */
    _Atomic uint64_t began;
    atomic_bool taken;
    uint8_t apart[55]; /* padding, so that no two slots share a cache line */
};

/* The open LMDB environment with its writer and readers. store.h has the invariants. */
struct store {
    uint32_t magic;
    struct store_cfg cfg;
    char *dir;
    int lock_memory_fd; /* the file in memory behind LOCK_NAME, while store_open runs */
    int dir_fd;
    MDB_env *env;
    MDB_dbi dbi;
    bool marked;            /* the clean mark exists on disk */
    bool incomplete;        /* set by store_set_incomplete */
    atomic_bool unreliable; /* LMDB reported corruption or an I/O error, so write no clean mark */
    struct store_space space;
    struct store_view writer;
    struct store_point point;
    struct store_prefetch prefetch;
    enum err failed; /* first failure of the running write transaction */
    struct err_note failed_note;
    struct store_reader_slot *slots; /* an array of cfg.readers_max slots */
    _Atomic uint64_t commits;
    _Atomic uint64_t used_bytes;
    _Atomic uint64_t row_bytes;
    _Atomic uint64_t allocated_bytes;
};

struct store_reader {
    uint32_t magic;
    uint32_t slot;
    struct store_view view;
};

extern const struct table_backend store_read_backend;
extern const struct table_backend store_write_backend;

/* Returns the size in bytes of the pages that hold rows. */
static inline uint64_t store_row_bytes(const MDB_stat *stat)
{
    uint64_t pages = stat->ms_branch_pages + stat->ms_leaf_pages + stat->ms_overflow_pages;
    return pages * stat->ms_psize;
}

/* Orders stored keys exactly as LMDB's default function does. It compares eight bytes at a time,
 * which for short keys is faster than a call of memcmp. */
static inline int store_key_cmp(struct bytes a, struct bytes b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    if (common < sizeof(uint64_t)) {
        return bytes_cmp(a, b);
    }
    size_t last = common - sizeof(uint64_t); /* this word may overlap the one before it */
    size_t at = 0;
    while (at < last && get_u64(a.data + at) == get_u64(b.data + at)) {
        at += sizeof(uint64_t);
    }
    at = at < last ? at : last;
    uint64_t x = get_u64_be(a.data + at);
    uint64_t y = get_u64_be(b.data + at);
    return x != y ? (x > y) - (x < y) : (a.len > b.len) - (a.len < b.len);
}

/* Converts an LMDB return code to an enum err. Corruption and I/O errors also mark the store as
 * unreliable. */
enum err store_err(struct store *store, int rc);
/* Returns a static message for an LMDB return code or an errno. */
const char *store_err_text(int rc);

/* ---- prefetching (store_prefetch.c) ---------------------------------------------------------- */

/* Call when a write transaction has begun, after space_begin and before any write. */
void prefetch_begin(struct store *store, const MDB_stat *stat);

/* ---- large changes (store_bulk.c) ------------------------------------------------------------ */

/* A change to all rows of one group, spread over several transactions. The caller sets `store`,
 * `group` and `note`. */
struct store_bulk {
    struct store *store;
    uint32_t group;
    struct err_note *note;
    struct table_txn txn; /* valid while `open` is true */
    bool open;            /* a write transaction is open */
    size_t bytes;         /* bytes changed in the open transaction */
};

ERR_CHECKED enum err bulk_begin(struct store_bulk *bulk);
ERR_CHECKED enum err bulk_commit(struct store_bulk *bulk);
/* Commits if `err` is ERR_OK. Otherwise aborts the open transaction and returns the error. */
ERR_CHECKED enum err bulk_end(struct store_bulk *bulk, enum err err);
/* Writes a row whose key and value are already in stored form. */
ERR_CHECKED enum err bulk_put(struct store_bulk *bulk, struct bytes key, struct bytes value);
/* Deletes every row of the group. */
ERR_CHECKED enum err bulk_clear(struct store_bulk *bulk);

/* ---- the clean mark (store_mark.c) ----------------------------------------------------------- */

/* The contents of the clean mark. They repeat LMDB's own metadata, so that a mark that belongs to
 * different data is detected. */
struct store_mark {
    uint64_t last_txn;
    uint64_t last_page;
    uint32_t page_bytes;
};

/* Reads the clean mark. Errors: ERR_NOT_FOUND (no mark), ERR_CORRUPT, ERR_MISMATCH (newer version),
 * ERR_IO. */
ERR_CHECKED enum err mark_read(int dir_fd, struct store_mark *ret_mark);
/* Writes the clean mark durably. */
ERR_CHECKED enum err mark_write(int dir_fd, const struct store_mark *mark);
/* Removes the clean mark durably. A missing mark is not an error. */
ERR_CHECKED enum err mark_remove(int dir_fd);

/* ---- files (store_fs.c) ---------------------------------------------------------------------- */

/* Reads up to len bytes at the offset; less only at the end of the file. */
ERR_CHECKED enum err fs_read_at(int fd, void *dest, size_t len, uint64_t offset, size_t *ret_len);
ERR_CHECKED enum err fs_sync(int fd);
/* Allocates disk blocks for bytes [from, to) of the file, and extends the file to at least `to`.
 * The contents of [from, keep) are preserved; bytes after `keep` must never have been written. */
ERR_CHECKED enum err fs_allocate(int fd, uint64_t from, uint64_t to, uint64_t keep);
/* Opens a directory, creating it (mode 0700) when missing. */
ERR_CHECKED enum err fs_open_dir(const char *path, int *ret_fd);
/* Removes a file. A missing file is not an error. */
ERR_CHECKED enum err fs_remove(int dir_fd, const char *name);

#endif
