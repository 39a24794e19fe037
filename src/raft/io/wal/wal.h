/* The write-ahead log (WAL). Each node has one, shared by all its Raft groups. Whatever the WAL
 * reports as durable survives a crash.
 *
 * The engine drives it on the core thread, both in the server and in the simulator. It accesses the
 * disk only through disk.h, gets the time only from its arguments, and never blocks after wal_open.
 *
 *   wal_append --copy--> pending batches --one write + fdatasync at a time--> on_durable(wal_seq)
 *
 * Invariants:
 *   1. Records are numbered without gaps across all restarts (their `sequence`). Only one write is
 *      in progress at a time, so a record on disk proves that all earlier writes were durable.
 *      Each record stores how many records of its own write precede it, which gives the last
 *      sequence of those earlier writes: the record's "watermark".
 *   2. When the log is idle, a seal record is written 10 ms after the last append. The watermark
 *      then covers everything that was acknowledged.
 *   3. Recovery: a bad record at or below the highest watermark found anywhere may have been
 *      acknowledged, so the log is DAMAGED. A bad record above that watermark is the end of a
 *      write that was never acknowledged: it is TORN, it is cut off, and the log counts as clean.
 *   4. Each segment begins with the state of every group, so earlier segments are needed only for
 *      their entries. Segments are dropped oldest first, once no group needs an entry in them. The
 *      few entries of an idle group are carried forward (copied to the end of the log), so that
 *      the group does not pin a segment (wal_carry.c).
 *   5. The first failed write or sync is fatal: nothing is written after it (ERR_POISONED).
 *   6. Record checksums are seeded with the storage id and the segment number. So leftovers in a
 *      recycled segment, another disk's log, or bytes that a client put into a payload are never
 *      mistaken for records.
 *
 * Byte layouts: docs/internals/disk-format.md. Sources: raft.h (the rules of the WAL's consumer);
 * "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018) for distinguishing torn from
 * corrupt records; "Can Applications Recover from fsync Failures?" (ATC 2020) for invariant 5.
 *
 * Deliberately absent: compression. */
#ifndef WAL_WAL_H
#define WAL_WAL_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "raft/raft.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct disk;
struct iovec;
struct wal;
struct wal_damage;

enum {
    WAL_SEGMENT_BYTES_DEFAULT = 16 * 1024 * 1024,
    WAL_BATCH_BYTES_DEFAULT = 1024 * 1024,
    WAL_PENDING_BYTES_DEFAULT = 32 * 1024 * 1024,
    WAL_RECORD_BYTES_DEFAULT = 9 * 1024 * 1024,
    WAL_GROUPS_DEFAULT = 4096,
    WAL_CARRY_ABOVE_DEFAULT = 8,
    /* Size of a record without its payload and its padding to 8 bytes. */
    WAL_RECORD_HEADER_BYTES = 64,
};

struct wal_config {
    uint64_t storage_id; /* from the identity; not 0 */
    /* a multiple of 4096 that fits a segment header and the largest record */
    uint32_t segment_bytes;
    /* approximate maximum size of one write; a larger record is written alone */
    uint32_t batch_bytes;
    /* Limit on bytes accepted but not yet durable; above it, wal_append returns ERR_FULL. */
    uint32_t pending_bytes_max;
    uint32_t record_bytes_max; /* largest entry payload */
    uint32_t groups_max;
    uint32_t spare_segments; /* unneeded segments kept for recycling */
    /* With more segments than this in use, entries are copied forward to free the oldest segment. 0
     * disables this. */
    uint32_t carry_above;
    clk_ns seal_after; /* idle time before a seal record is written; 10 ms by default */
    /* rate limit for re-reading and verifying the log; 0 disables scrubbing */
    uint64_t scrub_bytes_per_s;
    clk_ns scrub_every; /* pause between the end of one scrub pass and the start of the next */
};

/* Returns the default configuration with the given storage id. */
struct wal_config wal_config_default(uint64_t storage_id);

struct wal_callbacks {
    /* Called when everything appended with a wal_seq up to this value is on disk. The value
     * increases with each call. */
    void (*on_durable)(void *context, uint64_t wal_seq);
    /* Called at most once, on a fatal error: a write or sync failed, or no disk space became
     * available in time (ERR_NO_SPACE). The note names the file and the errno. The node then
     * stops. */
    void (*on_failed)(void *context, enum err err, const struct err_note *note);
    /* Called with `low` true when the next segment could not be prepared; the note says why. Writes
     * continue into the rest of the current segment, and the preparation is retried every second.
     * Called with `low` false once the segment is ready. May be NULL. */
    void (*on_space)(void *context, bool low, const struct err_note *note);
    /* Called when the scrubber finds corruption, once per segment. May be NULL. */
    void (*on_damage)(void *context, const struct wal_damage *damage);
    /* Called when a corrupt segment is no longer needed and has been removed. May be NULL. */
    void (*on_mended)(void *context, uint32_t segment);
    /* Called when a wal_drop of the group is durable, once per wal_drop and in the same order. May
     * be NULL. */
    void (*on_dropped)(void *context, raft_group_id group);
    void *context;
};

/* ---- start ----------------------------------------------------------------------------------- */

/* Sets *ret_present if the directory has WAL segments, even corrupt ones. Errors: ERR_IO. */
ERR_CHECKED enum err wal_present(struct disk *disk, bool *ret_present, struct err_note *note);

/* Durably creates the first segment in an empty directory. Errors: ERR_EXISTS (there is already a
 * segment), ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err wal_create(struct disk *disk, const struct wal_config *config,
                                struct err_note *note);

/* Opens the WAL: reads and verifies every segment, cuts off a torn tail, makes the rest durable,
 * and prepares for appending. Blocks. `config` and `callbacks` are copied, `disk` is borrowed until
 * wal_free, and the caller owns the result. A corrupt log still opens with ERR_OK; wal_boot reports
 * the verdict for each group. Errors: ERR_NOT_FOUND (no segments), ERR_MISMATCH (a newer format or
 * another storage id), ERR_FULL (more than groups_max groups), ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err wal_open(struct disk *disk, const struct wal_config *config,
                              const struct wal_callbacks *callbacks, struct wal **ret_wal,
                              struct err_note *note);

/* Frees the WAL. No operation may be in progress (see wal_idle), unless the disk discards it before
 * anything else happens, as in a simulated crash. Accepts NULL. */
void wal_free(struct wal *wal);

/* The location of corruption found in the log. */
struct wal_damage {
    raft_group_id
        group; /* 0 if unknown; all groups that may be affected then get the verdict DAMAGED. */
    uint64_t segment;
    uint64_t
        offset; /* bytes from the segment's start; 0 for a segment that is missing or unreadable */
    uint64_t sequence; /* first record that is lost */
    raft_index index;  /* first entry that is lost; 0 if unknown or if the record is not an entry */
    const char *why;   /* a static string with the reason; may be NULL */
};

/* A summary of what recovery found in the log. */
struct wal_recovery {
    size_t segments;
    uint64_t records;
    uint64_t bytes_read;
    bool torn; /* an unfinished write was cut off */
    uint64_t torn_segment;
    uint64_t torn_offset;
    size_t damage_count; /* may exceed the number of items that fit in `damages` */
    struct wal_damage damages[8];
};

/* Returns the summary of recovery, which is borrowed until wal_free. */
const struct wal_recovery *wal_recovery(const struct wal *wal);
/* Describes the corruption in `note`, for example: "segment 3, offset 4096, record 17: group 2,
 * entry 88 is damaged: its payload does not have its checksum". */
void wal_damage_text(const struct wal_damage *damage, struct err_note *note);

/* Enumerate the groups that have a replica in this WAL, in ascending order. Dropped groups are not
 * included. */
size_t wal_group_count(const struct wal *wal);
raft_group_id wal_group_at(const struct wal *wal, size_t position);
/* True if the group has a replica in this WAL and has not been dropped. */
bool wal_has_replica(const struct wal *wal, raft_group_id group);
/* Calls `each` for every dropped group, and every group for which nothing has been written yet.
 * `each` must not write to the WAL. */
void wal_each_dropped(const struct wal *wal, void (*each)(void *context, raft_group_id group),
                      void *context);

/* Returns the group as recovery found it, ready for raft_group_open except for `applied`, which the
 * caller sets. A group without any record gives an empty result, whose verdict is DAMAGED if
 * corruption was found that may have affected the group. A dropped group gives only its hard state.
 * The verdict reflects corruption found at this start; hard_state.repairing also reflects earlier
 * corruption. The arrays are borrowed until wal_boot_done. After wal_boot_done, call this only for
 * groups that have no entries and no snapshot. */
void wal_boot(const struct wal *wal, raft_group_id group, struct raft_boot *ret_boot);
/* Frees the data that is needed only during startup. */
void wal_boot_done(struct wal *wal);

/* One log entry. When writing, wal_append copies the payload; when reading, the payload is
 * borrowed. */
struct wal_entry {
    raft_index index;
    raft_term term;
    enum raft_entry_kind kind;
    clk_ms time_ms;
    struct bytes payload;
};

/* Called by wal_replay for each entry, in order; the payload is borrowed during the call. Any
 * result other than ERR_OK ends the replay, and wal_replay returns it. */
typedef enum err wal_replay_fn(void *context, const struct wal_entry *entry);

/* The range of entries to replay, and the callback that receives them. */
struct wal_replay {
    raft_group_id group;
    raft_index first; /* > 0 */
    raft_index last;
    wal_replay_fn *each;
    void *context;
};

/* Replays entries first..last of a group, to rebuild the state machine at startup. Blocks. Errors:
 * ERR_NOT_FOUND (an entry is not in the log), ERR_CORRUPT (the note says where), ERR_IO. */
ERR_CHECKED enum err wal_replay(struct wal *wal, const struct wal_replay *what,
                                struct err_note *note);

/* ---- writing --------------------------------------------------------------------------------- */

/* The write that one RAFT_FX_WAL effect requests: either a snapshot mark alone, or hard state,
 * truncation and entries, in this order. After a crash in the middle, a prefix of the write
 * remains. */
struct wal_write {
    uint64_t wal_seq; /* increases with each call, starting at 1 in each process */
    raft_group_id group;
    const struct raft_hard_state *hard_state; /* NULL if unchanged */
    raft_index truncate_from;        /* removes the entries from this index on; 0 removes nothing */
    const struct wal_entry *entries; /* consecutive entries that continue the group's log */
    size_t entry_count;
    /* If not NULL, this snapshot replaces the log and no entry remains. The snapshot file must
     * already be durable. */
    const struct raft_snapshot_meta *snapshot;
};

/* Reserves one of the groups_max slots before a group's first write, which would otherwise be
 * rejected forever if no slot is free. Writes nothing. Returns ERR_FULL if all slots are taken;
 * dropped groups count too. */
ERR_CHECKED enum err wal_take_group(struct wal *wal, raft_group_id group);

/* Copies a write into the pending batch. on_durable(wal_seq) follows, never from inside this call.
 * Calls in the same turn of the event loop share one disk write, which starts at wal_flush or when
 * the previous write completes. Errors: ERR_FULL (too much is pending and nothing was accepted; an
 * idle log accepts any write), ERR_TOO_LARGE (a payload exceeds record_bytes_max), ERR_POISONED.
 * CHECKs that the entries continue the log, which the caller must ensure. */
ERR_CHECKED enum err wal_append(struct wal *wal, clk_ns now, const struct wal_write *write);

/* Starts a disk write if data is pending and no write is in progress. Call it once per turn of the
 * event loop, after the appends. */
void wal_flush(struct wal *wal);

/* Writes a mark which records that a durable snapshot of the group exists, while the log continues.
 * Entries up to meta->index may be released once the mark is durable; wal_release waits for that
 * automatically. Does nothing if there is a newer mark. Errors are as for wal_append. */
ERR_CHECKED enum err wal_compact(struct wal *wal, clk_ns now, raft_group_id group,
                                 const struct raft_snapshot_meta *meta);

/* Removes the group's replica: its entries, configuration and snapshot mark. The hard state stays,
 * so that the node cannot vote twice in one term if the group returns (with entries from index 1
 * again). With `forget` nothing stays; use that for groups that never return. on_dropped follows
 * once the drop is durable, even for a group without records, and never from inside this call.
 * Errors are as for wal_append. */
ERR_CHECKED enum err wal_drop(struct wal *wal, clk_ns now, raft_group_id group, bool forget);

/* Declares that the group's entries up to `index` are no longer needed by peers or for replay.
 * Entries above the newest durable snapshot mark are still kept. Segments that no group needs are
 * recycled or removed. The released index never decreases, and `index` may be beyond the end of the
 * log. */
void wal_release(struct wal *wal, raft_group_id group, raft_index index);

/* Returns the group that should be snapshotted so that the oldest segment can be freed, or 0 if
 * there is none. This applies when more than carry_above segments are in use, the group that pins
 * the oldest segment has too many entries to copy forward, and most of the pinned data belongs to
 * other groups. *ret_kept is the size in bytes of the pinned segments. */
raft_group_id wal_heavy(const struct wal *wal, uint64_t *ret_kept);
/* Makes the WAL copy the group's entries forward, however many there are. Used when a snapshot
 * would not free the old segments. */
void wal_carry_all(struct wal *wal, raft_group_id group);

/* Returns the latest time at which to call wal_wake, or CLK_NEVER if no timer is set. */
clk_ns wal_deadline(const struct wal *wal);
/* Runs the timers that are due: seals an idle log, and retries the preparation of a segment. */
void wal_wake(struct wal *wal, clk_ns now);
/* Writes a seal record at once if anything is unsealed. For a clean shutdown, call this and then
 * wait for wal_idle. */
void wal_seal(struct wal *wal);
/* Stops all background reads (scrubbing, and copying entries forward), in preparation for
 * shutdown. */
void wal_scrub_stop(struct wal *wal);
/* True if nothing is pending and no disk operation is in progress. */
bool wal_idle(const struct wal *wal);

/* ---- reading back ---------------------------------------------------------------------------- */

/* One asynchronous read of entries first..last of a group. The caller owns the memory. */
struct wal_read {
    /* Set by the caller. */
    raft_group_id group;
    raft_index first;
    raft_index last;
    uint8_t *buffer; /* the payloads point into this buffer; at least WAL_READ_BUFFER_MIN bytes */
    size_t buffer_bytes;
    struct wal_entry *entries; /* receives the results; has entries_max slots */
    size_t entries_max;
    /* Completion callback. ERR_OK: `count` >= 1 entries were read, starting at `first`, as many as
     * fit. ERR_TOO_LARGE: the first entry needs a buffer of `needed` bytes. ERR_INCOMPLETE: the
     * entry is not on disk yet. ERR_CORRUPT: the entry is corrupt or unreadable, and `damage` says
     * where. */
    void (*on_done)(struct wal_read *read, enum err err);

    size_t count;
    size_t needed;
    struct wal_damage damage;

    /* Private. */
    struct wal *wal;
    struct wal_read_state *state;
};

enum {
    /* Large enough for the records between two points of the sparse in-memory index (see
     * wal_log.h). */
    WAL_READ_BUFFER_MIN = 64 * 1024,
    WAL_READS_MAX = 32
};

/* Starts an asynchronous read. On success on_done follows, never from inside this call. Errors:
 * ERR_NOT_FOUND (`first` is no longer, or not yet, in the log); ERR_INCOMPLETE (the entry is not on
 * disk yet, so the caller still has it in memory, or it is just being copied forward); ERR_FULL
 * (WAL_READS_MAX reads are in progress). Truncation during a read is safe: the read returns what
 * was there when it started, or less. */
ERR_CHECKED enum err wal_read_start(struct wal *wal, struct wal_read *read);

/* ---- scrubbing ------------------------------------------------------------------------------- */

/* Statistics of the scrubber. If scrub_bytes_per_s is set, the scrubber re-reads all durable data
 * that is still needed, segment by segment, and verifies checksums, sequence numbers and lengths as
 * recovery would. wal_wake starts the reads, which are small and run one at a time. Corruption is
 * reported and counted, and is harmless once the segment is removed. If the current segment is
 * corrupt, writing moves to the next segment at once, so a snapshot of all entries up to
 * wal_last_in is enough for the repair. */
struct wal_scrub_stats {
    uint64_t bytes;
    uint64_t passes;
    clk_ns last_pass; /* when the last pass ended; 0 if none has */
    uint64_t damages; /* number of corruptions found */
    uint64_t damaged; /* number of corrupt segments that still exist */
};

struct wal_scrub_stats wal_scrub_stats(const struct wal *wal);
/* Returns the index of the group's last entry in `segment` or an older segment, or 0 if there is
 * none. */
raft_index wal_last_in(const struct wal *wal, raft_group_id group, uint64_t segment);
/* Like wal_last_in, over all corrupt segments, including those found at startup. */
raft_index wal_last_in_damaged(const struct wal *wal, raft_group_id group);

/* ---- inspection ------------------------------------------------------------------------------ */

/* Returns the first and last index of the group's log; last = first - 1 if it is empty.
 * ERR_NOT_FOUND if there is no such group. */
ERR_CHECKED enum err wal_log_range(const struct wal *wal, raft_group_id group,
                                   raft_index *ret_first, raft_index *ret_last);
/* Returns the index of the group's newest durable snapshot mark, or 0 if there is none. A restart
 * needs the snapshot file with this index. */
raft_index wal_snapshot_durable(const struct wal *wal, raft_group_id group);
/* Returns the group whose entries pin the oldest segment, or 0 if only the current segment is
 * needed. *ret_segments is the number of segments in use. */
raft_group_id wal_pinned(const struct wal *wal, size_t *ret_segments);
/* Returns the sequence of the last durable record, which continues across restarts. Peers remember
 * this number to detect that this node has lost data. */
uint64_t wal_durable_sequence(const struct wal *wal);
/* True if appended records are not durable yet. */
bool wal_has_pending(const struct wal *wal);
/* Returns ERR_OK, or the fatal error that stopped the WAL. On an error it fills `note`, which may
 * be NULL. */
ERR_CHECKED enum err wal_status(const struct wal *wal, struct err_note *note);

/* Changes wal_config.spare_segments at run time. */
void wal_set_spares(struct wal *wal, uint32_t segments);

struct wal_stats {
    uint64_t appends; /* calls of wal_append */
    uint64_t records;
    uint64_t writes; /* write + sync pairs */
    uint64_t bytes;  /* total bytes written */
    uint64_t seals;
    uint64_t segments_made;
    uint64_t segments_recycled;
    uint64_t segments_removed;
    uint64_t rotation_waits; /* times that a batch had to wait for its segment to be prepared */
    uint64_t pending_bytes;
    uint64_t segments;
    uint64_t carried_bytes;
    uint64_t index_bytes; /* memory used by all groups */
};

struct wal_stats wal_stats(const struct wal *wal);

#endif
