/* Declares the catalog of the archive, and the work that the archiver does in child processes. */
#ifndef WAL_ARCHIVE_WAL_ARCHIVE_PRIV_H
#define WAL_ARCHIVE_WAL_ARCHIVE_PRIV_H

#include "wal_archive/wal_archive.h"

#define WAL_PIECE_TAG "wal-piece"
#define WAL_DATA_TAG  "wal-data"
#define WAL_BASE_TAG  "wal-base"

enum {
    WAL_PIECE_MAX = 64 * 1024 * 1024,
    WAL_WORD_MAX = 64, /* a chain, or a snapshot of transactions that counts as idle */
    WAL_ERROR_MAX = 256
};

/* ---- wal_archive_catalog.c ------------------------------------------------------------------- */

/* Returns the number in the snapshot's tag that begins with `prefix`, or 0. */
uint64_t wal_archive_number_tag(const json_t *snapshot, const char *prefix);
/* Returns an object with the IDs of `cluster` and its predecessors as keys. After a failure, it
 * has only `cluster`. */
json_t *wal_archive_list_lineage(struct offsite_command_context *o, const char *cluster);
/* Appends the snapshots of the repository of `o` that have the tag, which may be NULL. Each gets
 * the field "repository". In an off-site repository, they must be of a cluster in `lineage`. */
int wal_archive_list_snapshots(struct offsite_command_context *o, const char *tag,
                               const json_t *lineage, json_t *to);
/* Returns the sorted records of the volume among `snapshots`. Each record's `origin` is its
 * snapshot. The result lasts until the command ends. */
struct wal_catalog wal_archive_read_catalog(struct offsite_command_context *o,
                                            const json_t *snapshots, const char *volume);
/* Applies the retention to all reachable repositories, and records whether they are empty. May end
 * the process. `completed_ms` is the time of the last expiry that was not interrupted. */
int wal_archive_expire(struct offsite_command_context *o, clk_ms completed_ms);

/* An expiry that has not recorded its end. Its machine may be dead, and restic honors the lock of
 * another machine for 30 minutes. */
struct wal_interrupted_expiry {
    char machine[WAL_WORD_MAX]; /* the host name; "" if there is no such expiry */
    clk_ms start_ms;
    clk_ms noticed_ms;
};

/* Removes the lock that the expiry has left in the repository of `o`, if any. */
void wal_archive_remove_lock(struct offsite_command_context *o,
                             const struct wal_interrupted_expiry *expiry);

/* ---- wal_archive_parts.c --------------------------------------------------------------------- */

/* Returns a new array of the running servers that may have the log of `volume`: its own, and those
 * of its replica group. Each has the fields "service", "directory" and "node_id". */
json_t *wal_archive_list_servers(const json_t *listing, const json_t *volume);

/* ---- wal_archive_workers.c ------------------------------------------------------------------- */

/* What the archiver knows of one database. It has no pointers, so a worker can pass it back. */
struct wal_progress {
    bool has_target;
    uint32_t host;    /* the node with the repository; 0 for the off-site one */
    uint32_t primary; /* the node of the server that has returned the last piece */
    char chain[WAL_WORD_MAX];
    char idle_snapshot[WAL_WORD_MAX]; /* see read_log in the recipe */
    uint64_t closed;                  /* the log before this position is never read again */
    uint64_t stored;                  /* the end of the last piece */
    clk_ms stored_ms;
    bool has_backlog;
    uint64_t base_end; /* of the target's base for `stored`; 0 if none is known */
    clk_ms first_ms;   /* as in struct fleet_backup_result */
    clk_ms last_ms;
    uint64_t last_end;        /* `stored` as of `last_ms` */
    uint32_t last_host;       /* `host` as of `last_ms` */
    struct wal_neighbors gap; /* the newest one in the target; all 0 if there is none */
    char base_error[WAL_ERROR_MAX];
    struct wal_interrupted_expiry expiry;
    bool lacks_new_bases; /* the newest base is two days old */
};

/* `volume` is a row of the list of volumes, with the result of wal_archive_list_servers as its
 * field "servers". These print their errors. */
typedef int wal_worker_fn(struct offsite_command_context *o, const json_t *volume,
                          struct wal_progress *progress);
/* Stores the newest piece. */
wal_worker_fn wal_archive_store_piece;
/* Finds the base of the last piece, and takes a new one if that is missing or old. Sets
 * `base_end`, `first_ms` and `gap`. */
wal_worker_fn wal_archive_renew_base;
/* Lets each former primary delete the log that it has kept for the archive. */
wal_worker_fn wal_archive_release_logs;

/* Tells the cluster what is archived. `error` may be "". */
void wal_archive_record(struct offsite_command_context *o, const char *volume,
                        const struct wal_progress *progress, const char *error);

#endif
