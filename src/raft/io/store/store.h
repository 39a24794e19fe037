/* The store keeps the tables of all groups of a node in one LMDB environment, and implements the
 * backend interface of the table module.
 *
 * The apply thread writes, and every thread reads its own snapshots. The store is a disposable
 * cache of the log: the WAL makes writes durable, while the store does not sync (MDB_NOSYNC), so a
 * commit never waits for the disk.
 *
 * Invariants:
 *   1. Trust. The environment is trusted only if its directory has a clean mark. store_close
 *      writes the mark after everything is on disk. The first write after opening removes the mark
 *      and syncs the directory before anything changes. Without a mark, store_open replaces the
 *      environment with an empty one, which the caller fills from the newest snapshot and the WAL.
 *   2. Space. The file is written through a memory map that is larger than the file
 *      (MDB_WRITEMAP), so touching a page without a disk block would raise SIGBUS. Blocks are
 *      therefore allocated in steps, always beyond the highest page that the running transaction
 *      could touch. If that fails, the write returns ERR_NO_SPACE, the transaction is unusable,
 *      and readers continue.
 *   3. One writer. Write transactions belong to one thread at a time and never overlap.
 *   4. A reader is used by one thread at a time. It may move to another thread, even during a
 *      read.
 *   5. A read snapshot never changes, and the pages that it needs are not reused. A read that is
 *      never ended makes the file grow with every commit; store_stats counts such readers.
 *
 * Files in the directory: data.mdb (LMDB's own), and clean (the mark, see
 * docs/internals/disk-format.md). LMDB's lock.mdb is in memory where the system allows it, so that
 * reads never write to the disk. The directory itself is locked (flock) while the store is open.
 *
 * Limits: the map is only an address range, using neither memory nor disk, and it cannot grow while
 * any thread reads. So it is twice as large as the disk from the start, and the disk fills up first
 * even if it is enlarged. If less address space is available, a write beyond the map returns
 * ERR_NO_SPACE. Reads then continue, and node_room.c rejects new data before that point.
 *
 * Source: lmdb.h of LMDB 0.9. Deliberately absent: deciding when to write, handling corruption, and
 * any knowledge of what the tables mean. */
#ifndef STORE_STORE_H
#define STORE_STORE_H

#include "err/err.h"
#include "table/table.h"

#include <stdbool.h>
#include <stdint.h>

struct store;
struct store_reader;

struct store_cfg {
    /* address range to reserve, a multiple of 1 MiB; 0 derives it from the disk size */
    uint64_t map_bytes;
    uint64_t step_bytes; /* disk space is allocated in steps of this size; a multiple of 4 KiB */
    /* a snapshot older than this many commits counts as stale in the stats */
    uint64_t stale_commits;
    uint32_t readers_max; /* maximum number of readers that can exist at once */
};

/* Sets the defaults: a map sized by the disk, steps of 16 MiB, stale after 10000 commits, and 1200
 * readers. */
void store_cfg_init(struct store_cfg *cfg);

/* Opens the LMDB environment in `dir`, which is created with mode 0700 if missing. *ret_trusted is
 * true if the content comes from a clean shutdown; otherwise the store has been emptied. The caller
 * owns the store. Errors: ERR_IN_USE (another process has it open), ERR_NO_SPACE, ERR_DENIED,
 * ERR_IO. The note says what failed and where. */
ERR_CHECKED enum err store_open(const char *dir, const struct store_cfg *cfg,
                                struct store **ret_store, bool *ret_trusted, struct err_note *note);

/* Closes and frees the store. All readers must have been freed, and no write transaction may be
 * open. With `clean`, syncs the data and then writes the clean mark, unless the content cannot be
 * trusted (a snapshot load did not finish, or LMDB reported corruption). An error (ERR_IO,
 * ERR_NO_SPACE) says why the mark could not be written; the store is closed anyway. Accepts
 * NULL. */
ERR_CHECKED enum err store_close(struct store *store, bool clean, struct err_note *note);

/* ---- directories of stores that are not open ------------------------------------------------- */

/* True if the directory has the clean mark, which a clean shutdown writes. */
bool store_is_marked(const char *dir);
/* Renames the store's directory to `to`, removing anything that already has that name. The caller
 * must sync their parent directory. Errors: ERR_IO, ERR_DENIED; the note names both paths. */
ERR_CHECKED enum err store_rename(const char *dir, const char *to, struct err_note *note);
/* Removes the store and its directory, starting with the clean mark. Errors: ERR_NOT_FOUND, ERR_IO,
 * ERR_DENIED. */
ERR_CHECKED enum err store_remove(const char *dir, struct err_note *note);

/* ---- writing: one thread --------------------------------------------------------------------- */

/* Begins the write transaction. Errors: ERR_IO (the clean mark could not be removed), ERR_NO_SPACE,
 * ERR_CORRUPT. */
ERR_CHECKED enum err store_write_begin(struct store *store, struct err_note *note);
/* Binds *ret_txn to one group's tables in the open write transaction; it is valid until commit or
 * abort. Several groups may be bound, but only one of them may have scans open at a time. */
void store_write_tables(struct store *store, uint32_t group, struct table_txn *ret_txn);
/* Announces that the open write transaction will soon change this row of `txn`, so that its page is
 * loaded into the processor's cache meanwhile. Each call completes the prefetch that the previous
 * call began, so announce a row two changes ahead. `table` must be a table that has sides. Returns
 * the address of the page, or NULL if nothing is prefetched, as for a small state. */
const void *store_write_prefetch(struct store *store, const struct table_txn *txn,
                                 enum table_id table, struct bytes key);
/* Commits the write transaction, making it visible to reads that begin from now on. If a put or
 * delete has failed, aborts instead and returns that error with its note. The caller must first
 * call table_txn_finish on every table_txn that it bound. */
ERR_CHECKED enum err store_write_commit(struct store *store, struct err_note *note);
/* Drops the open write transaction. */
void store_write_abort(struct store *store);
/* Returns the number of the open write transaction, which is higher than that of every committed
 * transaction. */
uint64_t store_write_number(const struct store *store);
/* Returns the number of the newest committed transaction. Call it on the writing thread, with no
 * write transaction open. */
uint64_t store_number(const struct store *store);
/* Removes up to `rows` rows of a group, in transactions of bounded size. No write transaction may
 * be open. Sets *ret_empty if no row is left. Errors are as for store_write_begin and
 * store_write_commit. After an error, and until the last row is removed, the store does not get its
 * clean mark. */
ERR_CHECKED enum err store_drop_rows(struct store *store, uint32_t group, uint64_t rows,
                                     bool *ret_empty, struct err_note *note);
/* While `incomplete` is true, store_close does not write the clean mark. Use this for changes that
 * span several transactions. */
void store_set_incomplete(struct store *store, bool incomplete);

/* ---- reading: any thread --------------------------------------------------------------------- */

/* Creates a reusable reader. Use one per thread, or one per long read. Errors: ERR_FULL
 * (readers_max reached), ERR_IO. */
ERR_CHECKED enum err store_reader_new(struct store *store, struct store_reader **ret_reader);
/* Frees the reader, ending its snapshot if one is open. Accepts NULL. */
void store_reader_free(struct store_reader *reader);
/* Opens a snapshot of the newest committed state. Needs no lock or allocation, and takes a few
 * hundred nanoseconds. */
ERR_CHECKED enum err store_read_begin(struct store_reader *reader);
/* Binds a read-only view of one group's tables to the snapshot; it is valid until store_read_end.
 * table_applied returns the log index that the view reflects. */
void store_read_tables(struct store_reader *reader, uint32_t group, struct table_txn *ret_txn);
/* Returns the number of the newest write transaction that is visible in the snapshot. */
uint64_t store_read_number(const struct store_reader *reader);
/* Finds the first group above `after` that has rows. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err store_next_group(struct store_reader *reader, uint32_t after,
                                      uint32_t *ret_group);
/* True if the open snapshot shows the newest committed state, so that a new snapshot would be
 * identical. Costs only a few memory loads. */
bool store_read_is_newest(const struct store_reader *reader);
/* Releases the reader's snapshot. */
void store_read_end(struct store_reader *reader);
/* Calls `fn` with a current view of a group's tables, using a temporary reader. Intended for
 * startup and other rare uses. Returns an error of store_reader_new or store_read_begin, or the
 * result of `fn`. */
ERR_CHECKED enum err store_look(struct store *store, uint32_t group,
                                enum err (*fn)(void *context, struct table_txn *txn),
                                void *context);

/* ---- statistics ------------------------------------------------------------------------------ */

struct store_stats {
    uint64_t map_bytes;       /* size of the memory map, which limits the size of the state */
    uint64_t allocated_bytes; /* space allocated on disk */
    uint64_t used_bytes;      /* up to the highest page in use; free pages below it are reused */
    uint64_t row_bytes;       /* size of the pages that hold rows */
    uint64_t commits;         /* commits since the store was opened */
    uint64_t oldest_commits;  /* commits since the oldest open snapshot was taken */
    uint32_t readers_open;    /* readers that exist */
    uint32_t readers_active;  /* readers with an open snapshot */
    uint32_t readers_stale;   /* readers with a snapshot older than cfg.stale_commits */
};

/* Returns the store's current statistics. May be called from any thread. */
void store_stats(struct store *store, struct store_stats *ret_stats);

#endif
