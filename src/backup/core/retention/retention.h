/* Decides which snapshots of a repository are kept. offsite.h describes the snapshots.
 *
 * A *period* is the time from one scheduled backup to the next. With a retention of N, these stay:
 *
 *   - the newest N complete backups, and the last complete backup of each of N periods, so that
 *     retries and extra backups do not shorten the history;
 *   - the last incomplete backup of each of N periods, unless it is older than all of those;
 *   - the newest N partial backups of each owner, unless they are older than all of those periods;
 *   - the newest backup of each volume that has passed verification;
 *   - for RETENTION_HOLD_MS, the last backup before a dump shrank, and the last dump of a service
 *     that is stopped;
 *   - all backups of other clusters.
 *
 * A time of 0 is unknown, and never counts as old. All slices and arrays are borrowed. */
#ifndef RETENTION_RETENTION_H
#define RETENTION_RETENTION_H

#include "bytes/bytes.h"
#include "clk/clk.h"

/* How long a backup is kept for a dump that has shrunk, or for a volume that is gone. */
#define RETENTION_HOLD_MS (30ULL * 24 * 3600 * 1000)
/* A part that no backup names may belong to a backup in progress until it is this old. */
#define RETENTION_ORPHAN_MS (7ULL * 24 * 3600 * 1000)

/* An empty snapshot that records the result of a verification. A tag on the backup itself would
 * change the backup's ID. */
struct retention_mark {
    struct bytes id;
    struct bytes volume;
    struct bytes backup; /* the one that was verified; incomplete backups may share its data */
    clk_ms time_ms;
    bool has_passed;
};

/* Keeps the backup with a dump from which a later dump has shrunk. Each new backup takes over the
 * active holds, so that they outlast the backup that has noticed the change. */
struct retention_hold {
    struct bytes backup; /* empty for no hold */
    clk_ms since_ms;
};

struct retention_backup {
    struct bytes id;
    clk_ms time_ms;
    struct bytes owner; /* of a partial backup, which is never complete; otherwise empty */
    bool is_own;        /* false for a backup of another cluster */
    bool is_complete;
    bool is_kept; /* the result of retention_select */
    const struct bytes *parts;
    size_t part_count;
    const struct retention_mark *marks; /* those that apply to its data, newest first */
    size_t mark_count;
    const struct retention_hold *holds;
    size_t hold_count;
};

/* An earlier dump, with which later dumps are compared. */
struct retention_dump {
    struct bytes backup; /* empty if there is no such dump */
    uint64_t size;
    clk_ms since_ms; /* when a backup first named it */
};

/* What one backup has of a volume. */
struct retention_volume {
    struct bytes name;
    bool is_dump;
    uint64_t size;
    clk_ms time_ms;
    struct retention_dump earlier;
};

struct retention_index {
    struct bytes backup;
    const struct retention_volume *volumes;
    size_t count;
};

struct retention {
    struct bytes schedule; /* if it is empty, each backup has its own period */
    uint64_t keep;
    uint64_t newest_max; /* lowers the number of newest backups, but not of periods; 0 for none */
    clk_ms now_ms;
    struct retention_backup *backups; /* newest first */
    size_t count;
    /* If the repository gets no more backups: those of the current repository, newest first. */
    const struct retention_backup *successors;
    size_t successor_count;
    struct retention_index current; /* of the cluster's newest backup, which is always kept */
    struct retention_index newest;  /* of the newest backup in this repository */
};

/* Sets `is_kept` of each backup. */
void retention_select(struct retention *retention);
/* These two follow retention_select. The first is for the parts that this cluster has stored. */
bool retention_keeps_part(const struct retention *retention, struct bytes id, clk_ms time_ms);
bool retention_keeps_mark(const struct retention *retention, struct bytes id);

bool retention_is_hold_active(const struct retention_hold *hold, clk_ms now_ms);

struct retention_comparison {
    struct retention_dump earlier;  /* for the index of the new backup */
    bool has_shrunk;                /* the new dump is much smaller than `earlier` */
    struct retention_hold holds[2]; /* for the new backup */
};

/* Compares a volume that has just been stored with its state in the backup `previous_backup`.
 * `previous` is all zeros if that backup lacks the volume. */
struct retention_comparison retention_compare_dumps(const struct retention_volume *volume,
                                                    const struct retention_volume *previous,
                                                    struct bytes previous_backup, clk_ms now_ms);

#endif
