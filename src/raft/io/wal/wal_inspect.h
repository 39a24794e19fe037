/* Inspects a WAL without opening it for writing, and reports every record and every verdict. Used
 * by tools.
 *
 * The verdicts come from recovery itself: the same scan (wal_recover.c) runs with callbacks that
 * observe it, and stops before anything would be repaired (wal_open.c). So the report for a stopped
 * node is exactly what its next start will find.
 *
 * Nothing is written, removed or locked; a read-only disk (disk_look_open) is enough. On a running
 * node, the newest records may be missing or appear torn because they are being written. If the
 * node deletes a segment before it has been read, the scan starts again at the oldest segment that
 * remains.
 *
 * Memory use: one segment, plus the log index that a start would build. */
#ifndef WAL_WAL_INSPECT_H
#define WAL_WAL_INSPECT_H

#include "wal/wal.h"
#include "wal/wal_format.h"

enum {
    WAL_INSPECT_GROUPS_MAX = 4096
};

enum wal_seen_state {
    WAL_SEEN_WHOLE,
    WAL_SEEN_DAMAGED, /* the header is intact but the payload is corrupt; on_damage follows */
    WAL_SEEN_TORN,    /* part of a write that was never acknowledged; a start cuts it off */
};

/* A record found by the inspection. Its header is intact. */
struct wal_seen {
    uint32_t segment;
    uint64_t offset;
    enum wal_seen_state state;
    struct wal_record record;
    struct bytes payload; /* borrowed during the call; the raw bytes from disk, even if corrupt */
};

/* Describes leftover bytes after the end of the log. If `certain` is true, they belong to an
 * unfinished write. Otherwise they may also be old contents of a recycled segment. A start treats
 * both cases alike. */
struct wal_torn {
    bool certain;
    uint32_t segment;
    uint64_t offset;
    uint64_t bytes;    /* number of bytes that a start would overwrite with zeros */
    uint64_t sequence; /* sequence of the incomplete record */
    const char *why;   /* a static string with the reason */
};

/* A group as a start would find it. */
struct wal_group_seen {
    raft_group_id group;
    raft_index first; /* equals last + 1 if there are no entries */
    raft_index last;
    raft_term last_term;
    struct raft_hard_state hard;
    raft_index snapshot; /* index of the newest snapshot mark; 0 if there is none */
    raft_term snapshot_term;
    bool dropped; /* only the hard state remains (see wal_drop) */
    bool damaged; /* data that may have been acknowledged is lost, and no snapshot covers it */
};

/* The callbacks of an inspection, all of which must be set. Records and corruptions are reported in
 * log order, then the torn tail, then the groups in ascending order. */
struct wal_inspector {
    void (*on_record)(void *context, const struct wal_seen *seen);
    void (*on_damage)(void *context, const struct wal_damage *damage);
    void (*on_torn)(void *context, const struct wal_torn *torn);
    void (*on_group)(void *context, const struct wal_group_seen *group);
    void *context;
};

struct wal_report {
    uint64_t storage_id;
    uint32_t first_segment;
    uint32_t last_segment; /* the last segment that has a header or records of its own */
    size_t segments;
    size_t prepared; /* segments after last_segment that are prepared but still unused */
    uint64_t records;
    uint64_t bytes_read;
    uint64_t damages;
    size_t damaged_groups;
    bool torn;         /* the log certainly ends in an unfinished write */
    uint32_t restarts; /* how often the scan started again; the other fields cover the last scan */
};

/* Scans the WAL and calls the inspector's callbacks. Blocks. A storage_id of 0 accepts the id found
 * in the segments. Corruption is not an error; it appears in the report. Errors: ERR_NOT_FOUND (no
 * segments), ERR_MISMATCH (a newer format or another storage id), ERR_FULL (more than
 * WAL_INSPECT_GROUPS_MAX groups), ERR_CONFLICT (segments keep disappearing), ERR_DENIED,
 * ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err wal_inspect(struct disk *disk, uint64_t storage_id,
                                 const struct wal_inspector *inspector,
                                 struct wal_report *ret_report, struct err_note *note);

/* Returns the name of a record kind as a static string: "entry", "hard_state", ... */
const char *wal_kind_name(enum wal_kind kind);

#endif
