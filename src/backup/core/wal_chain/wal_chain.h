/* Decides what the archive of one database's write-ahead log can restore and must keep (ADR 0209).
 *
 * A *chain* is the log of one copy of the data on one timeline, from the creation of its
 * replication slot. Positions count the bytes of that log. A *piece* is a range of it; pieces may
 * overlap. A *marker* is a commit that the archiver has made, at which a replay can stop. A *base*
 * is a base backup, which needs the log from `from` to at least `to`.
 *
 * Invariants:
 *   1. A plan has no gap, and ends with a marker after both its base and its target.
 *   2. Retention keeps every time of the last WAL_CHAIN_KEEP_MS that could be restored. */
#ifndef WAL_CHAIN_WAL_CHAIN_H
#define WAL_CHAIN_WAL_CHAIN_H

#include "bytes/bytes.h"
#include "clk/clk.h"

#define WAL_CHAIN_DAY_MS  (24ULL * 3600 * 1000)
#define WAL_CHAIN_KEEP_MS (7 * WAL_CHAIN_DAY_MS)
#define WAL_CHAIN_LATEST  UINT64_MAX
/* Ends the name of a chain whose server is a member of a replica group. */
#define WAL_CHAIN_OF_GROUP "_ha"

struct wal_record {
    bool is_base;
    struct bytes chain;
    uint64_t from;
    uint64_t to;
    uint64_t marker;    /* of a piece; 0 if the piece has none */
    clk_ms time_ms;     /* just before a piece's marker, or just after the end of a base */
    uint64_t size;      /* of a base */
    const void *origin; /* for the caller */
    bool is_kept;       /* the result of wal_chain_retain */
};

/* The records of one database. All functions but the first need them sorted. */
struct wal_catalog {
    struct wal_record *at;
    size_t count;
};

void wal_chain_sort(struct wal_catalog *catalog);

struct wal_plan {
    const struct wal_record *base;
    const struct wal_record *stop; /* the piece with the last marker that the replay needs */
    /* The caller provides space for all records. Each piece begins at or before the end of the
     * previous one, or before the base's `from`. */
    const struct wal_record **pieces;
    size_t count;
};

/* Plans the restore of `time_ms`, or of the last marker for WAL_CHAIN_LATEST. Returns false if the
 * archive does not cover that time. */
bool wal_chain_plan(const struct wal_catalog *catalog, clk_ms time_ms, struct wal_plan *plan);

/* The nearest whole seconds before and after a time that is not covered; 0 if there is none. */
struct wal_neighbors {
    clk_ms before_ms;
    clk_ms after_ms;
};

struct wal_neighbors wal_chain_find_neighbors(const struct wal_catalog *catalog, clk_ms time_ms);

/* Returns the base from which `head`, the newest piece of its chain, is restored. Returns NULL if
 * there is none. */
const struct wal_record *wal_chain_find_base(const struct wal_catalog *catalog,
                                             const struct wal_record *head);
/* True if the replay from `base` to `head` has become so long that a new base is worthwhile. */
bool wal_chain_is_base_due(const struct wal_record *base, const struct wal_record *head);

enum wal_retention {
    WAL_RETAIN_WHILE_USED, /* the newest bases stay whatever their age, as a clock may be wrong */
    WAL_RETAIN_BY_AGE,
    WAL_RETAIN_NEWEST /* the repository is short of space */
};

/* Sets `is_kept` of each record. Any retention drops a piece that a later one contains. */
void wal_chain_retain(struct wal_catalog *catalog, enum wal_retention retention, clk_ms now_ms);

/* Parses "10 minutes ago", "1h30m ago", or a date and a time with a zone, such as
 * "2027-01-03 14:05 UTC" and "2027-01-03T15:05:00+01:00". */
bool wal_time_parse(struct bytes text, clk_ms now_ms, clk_ms *ret_time_ms);

#endif
