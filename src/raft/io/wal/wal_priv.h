/* Declares the internal state of the WAL, shared by the code for opening, recovery, appending,
 * segment management and reading.
 *
 *   wal.c          appends records and writes them
 *   wal_open.c     finds, creates and closes segments at startup
 *   wal_recover.c  rebuilds the groups from the segments' bytes
 *   wal_boot.c     turns recovered groups into the input for raft_group_open
 *   wal_inspect.c  runs recovery for tools, without changing anything
 *   wal_group.c    keeps the per-group state
 *   wal_segment.c  prepares, recycles and drops segments
 *   wal_carry.c    copies forward the entries that pin old segments
 *   wal_read.c     reads entries back
 *   wal_scrub.c    re-reads everything to verify it
 *
 * wal_log.c and wal_format.c depend on neither the disk nor struct wal. */
#ifndef WAL_WAL_PRIV_H
#define WAL_WAL_PRIV_H

#include "disk/disk.h"
#include "heap/heap.h"
#include "list/list.h"
#include "map/map.h"
#include "wal/wal.h"
#include "wal/wal_format.h"
#include "wal/wal_inspect.h"
#include "wal/wal_log.h"

enum {
    WAL_ZERO_BYTES = 64 * 1024,
    WAL_FILL_PIECES = 4, /* blocks of zeros per write when a segment is filled */
    WAL_BATCHES_CACHED = 4,
    WAL_BATCH_KEEP = 256 * 1024, /* batch buffers larger than this are not cached */
};

#define WAL_NEW_NAME "wal-new.tmp" /* a segment that is being zero-filled */

/* Raft configurations, in the order of their log entries. */
struct wal_configs {
    struct raft_boot_config *items;
    size_t count;
    size_t cap;
};

/* What recovery has found for a group, and the data that the group starts with. Freed by
 * wal_boot_done. */
struct wal_found_group {
    /* `suspect` means that lost records may have belonged to this group; its next record or the
     * next segment header decides. hard_lost and log_lost mean that lost records did belong to it,
     * so its hard state or its log is in doubt. */
    uint32_t listed; /* the last segment whose header listed this group */
    bool suspect;
    bool hard_lost;
    bool log_lost;
    enum raft_boot_verdict verdict;
    struct wal_configs configs; /* all configurations in the group's log */
    size_t config_from; /* items of `configs` before this position are covered by the snapshot */
    struct raft_term_run *runs;
    size_t run_count;
};

/* The WAL's state for one Raft group. There may be thousands of groups, most of them idle, so this
 * should take at most 300 bytes including its allocations. */
struct wal_group {
    raft_group_id id;
    bool dropped;   /* the group was dropped, and only its hard state remains */
    bool carry_all; /* copy the group's entries forward, however many there are */
    struct raft_hard_state hard;
    /* node in wal->needs, keyed by the first segment with an entry still needed */
    struct heap_node need;
    /* the newest snapshot mark; its configuration is stored in wal->members */
    struct wal_mark snapshot;
    uint64_t snapshot_sequence; /* sequence of the snapshot mark's record */
    /* Index of the newest snapshot mark that was already durable when `snapshot` was appended. */
    raft_index snapshot_before;
    raft_index released;
    uint64_t last_sequence; /* sequence of the group's last record */
    struct wal_log log;
    struct wal_found_group *found; /* recovery data; NULL once startup is complete */
};

struct wal_segment {
    struct disk_file *file;
    uint32_t number;
    uint32_t size;
    uint32_t reads; /* number of reads in progress */
    uint32_t end;   /* offset at which the records end; 0 if unknown or still being written */
    bool damaged;   /* corruption in this segment has been reported */
};

struct wal_batch {
    struct list link;
    uint8_t *data;
    size_t len;
    size_t cap;
    uint32_t segment;
    uint32_t offset;
    uint32_t records;
    uint64_t last_sequence;
    /* This batch completes all writes up to this wal_seq; 0 if it completes no new write. */
    uint64_t wal_seq;
};

/* Prevents segments from being dropped too early. The segments from `segment` onward hold entries
 * that are no longer needed, but the record that makes them obsolete is not durable yet. */
struct wal_hold {
    uint32_t segment;
    uint64_t sequence; /* the record that must become durable; 0 if there is no hold */
};

/* A dropped group that waits for its last record to become durable. */
struct wal_leaving {
    struct list link;
    raft_group_id group;
    uint64_t sequence;
};

/* The current step of the background operation on segments. Only one such operation runs at a
 * time. */
enum wal_prepare_step {
    WAL_PREPARE_IDLE,
    WAL_PREPARE_FILL,   /* writing zeros */
    WAL_PREPARE_SYNC,   /* syncing the zeros */
    WAL_PREPARE_NAME,   /* renamed the segment; it is ready once the directory is synced */
    WAL_PREPARE_REMOVE, /* removed a segment; syncing the directory */
};

struct wal_prepare {
    enum wal_prepare_step step;
    struct disk_op op;
    struct iovec iov[WAL_FILL_PIECES];
    struct disk_file *file;
    uint32_t filled;
    bool low;        /* the last attempt failed because the disk was full */
    clk_ns retry_at; /* CLK_NEVER if no retry is scheduled */
};

struct wal_read_state {
    struct wal_read *read; /* NULL if this slot is free */
    struct wal *wal;
    struct disk_op op;
    struct iovec iov;
    struct wal_segment *segment;
    uint32_t offset;
    raft_index reach; /* entries below this index can be found by scanning from `offset` */
};

/* The state and position of the scrubber, which re-reads the log to verify it. */
struct wal_scrub {
    struct disk_op op;
    struct iovec iov;
    uint8_t *piece; /* read buffer; NULL before the first read */
    bool reading;
    clk_ns next_at;    /* time of the next read; CLK_NEVER during a read, or if there is no work */
    clk_ns started_at; /* when the read in progress started */
    uint32_t number;   /* number of the segment being scrubbed */
    bool inside;       /* true within a segment; false if the next segment must be started */
    uint32_t offset;   /* offset of the next byte to verify */
    uint32_t end;      /* offset at which verification of this segment ends */
    uint64_t expected; /* sequence of the next record */
    /* The record whose payload starts or continues at `offset`. */
    bool in_payload;
    struct wal_record record;
    uint32_t record_at;
    uint32_t payload_left;
    uint32_t crc;
    struct wal_scrub_stats stats;
};

/* The state of copying a group's entries forward to the end of the log; see wal_carry.c. */
struct wal_carry {
    raft_group_id group; /* the group being copied; 0 if none */
    struct wal_log log;  /* the new locations of the entries copied so far */
    struct wal_read read;
    struct wal_entry *entries;
    bool reading;
    uint64_t credit; /* number of bytes that may be copied now */
};

/* The open write-ahead log, which all Raft groups of a node share. */
struct wal {
    struct wal_config config;
    struct wal_callbacks callbacks;
    struct disk *disk;
    enum err failed; /* ERR_OK, or the fatal error that stopped the WAL */
    struct err_note failed_note;

    struct wal_group **groups; /* ascending by id */
    size_t group_count;
    struct wal_group *group_last; /* caches the result of the last lookup */
    struct heap needs;  /* groups that still need entries, ordered by their first needed segment */
    struct map members; /* encoded configurations of snapshots, deduplicated */
    bool booted;        /* startup is complete, so groups added now were not found by recovery */
    /* New holds are merged into the second slot while the first waits for its record to become
     * durable, so that a waiting hold is never extended. */
    struct wal_hold holds[2];
    struct list leaving; /* dropped groups awaiting durability, in order of sequence */

    /* ascending by number; segments after tail_segment are prepared and unused */
    struct wal_segment **segments;
    size_t segment_count;
    size_t segment_cap;

    /* The position of the next record. */
    uint32_t tail_segment;
    uint32_t first_tail; /* the value of tail_segment at startup */
    uint32_t tail_offset;
    uint32_t tail_size; /* size of the tail segment */
    uint32_t tail_salt;
    uint64_t next_sequence;

    /* The position up to which the log is durable. */
    uint32_t durable_segment;
    uint32_t durable_offset;
    uint64_t durable_sequence;
    /* The newest segment whose header is durable and intact, or 0 if there is none. Earlier
     * segments are needed only for their entries. */
    uint32_t head_segment;

    struct list pending; /* batches waiting to be written; the last still accepts records */
    struct list batches_free;
    size_t batches_cached;
    struct wal_batch *writing; /* the batch being written; NULL if no write is in progress */
    bool waits;                /* the first pending batch waits for its segment */
    struct disk_op write_op;
    struct iovec write_iov;
    uint64_t pending_bytes; /* includes the batch being written */
    struct buf scratch;

    bool unsealed; /* something was written after the last seal */
    bool seal_due; /* a seal is due, but a write is in progress */
    clk_ns seal_at;
    clk_ns now;

    struct wal_prepare prepare;
    uint8_t *zeros;
    struct wal_read_state reads[WAL_READS_MAX];
    struct wal_scrub scrub;
    struct wal_carry carry;

    struct wal_recovery recovery;
    bool unknown_loss; /* groups that have no records here may have been lost */
    struct wal_stats stats;
};

/* ---- wal_group.c ----------------------------------------------------------------------------- */

struct wal_group *wal_group_find(const struct wal *wal, raft_group_id id);
/* Finds or creates a group. Returns NULL if it is new and groups_max groups already exist. */
struct wal_group *wal_group_get(struct wal *wal, raft_group_id id);
void wal_groups_free(struct wal *wal);
/* Drops the group's log, as recorded by the record with this sequence. Without `keep`, also removes
 * the group itself. */
void wal_group_drop(struct wal *wal, struct wal_group *group, bool keep, uint64_t sequence);
/* Returns the memory used by the group, including its allocations. */
size_t wal_group_bytes(const struct wal_group *group);
/* Returns the group's current state in the form that a segment header stores. */
struct wal_group_state wal_group_state(const struct wal_group *group);
/* Update the in-memory state for a truncation or a snapshot mark whose record has this sequence. */
void wal_group_truncate(struct wal *wal, struct wal_group *group, raft_index from,
                        uint64_t sequence);
void wal_group_snapshot(struct wal *wal, struct wal_group *group, const struct wal_mark *mark,
                        bool replaced, uint64_t sequence);
/* Switches the group to the new locations in `log`, after its entries were copied forward.
 * `sequence` is the record that completes the copy. */
void wal_group_moved(struct wal *wal, struct wal_group *group, struct wal_log *log,
                     uint64_t sequence);
/* Copies `mark` into the group as its newest snapshot mark. */
void wal_group_mark(struct wal *wal, struct wal_group *group, const struct wal_mark *mark);
/* Drops the entries that are no longer needed from the group's index, and records the first segment
 * that it still needs. Call it after the log or the released index has changed. */
void wal_group_needs(struct wal *wal, struct wal_group *group);
/* Returns the index up to which the group's entries are no longer needed. */
raft_index wal_group_floor(const struct wal_group *group);
/* Ends the holds on segments whose records are now durable. Call it after durable_sequence has
 * grown. Returns true if a hold ended. */
bool wal_holds_end(struct wal *wal);
/* Returns the first segment that any group needs, with that group in *ret_group. If no group needs
 * a segment, returns the head segment and group 0. */
uint32_t wal_first_needed(const struct wal *wal, raft_group_id *ret_group);

/* ---- wal_boot.c ------------------------------------------------------------------------------ */

/* Finalizes the verdict, log and boot arrays of every group after the recovery scan. */
void wal_groups_settle(struct wal *wal);
void wal_found_free(struct wal_found_group *found);
void wal_configs_add(struct wal_configs *configs, raft_index index,
                     const struct raft_config *config);
/* Removes the configurations at index `from` and later. */
void wal_configs_truncate(struct wal_configs *configs, raft_index from);

/* ---- wal_segment.c --------------------------------------------------------------------------- */

struct wal_segment *wal_segment_find(const struct wal *wal, uint32_t number);
/* Adds a segment and takes ownership of `file`. Segments must be added in ascending order of
 * number. */
void wal_segment_add(struct wal *wal, struct disk_file *file, uint32_t number, uint32_t size);
/* Returns the number of the highest segment that is ready to be written. */
uint32_t wal_segment_ready(const struct wal *wal);
/* Starts the next background operation on segments, if any is due. */
void wal_tidy(struct wal *wal);

/* ---- wal.c ----------------------------------------------------------------------------------- */

/* Records a fatal error, after which the WAL stops all work. */
void wal_fail(struct wal *wal, enum err err, const char *what, const char *name, int os_errno);
/* Like wal_fail, for a disk call that has already described the error in `why`. */
void wal_fail_as_noted(struct wal *wal, enum err err, const struct err_note *why);
/* Call when a segment has become ready, so that a batch waiting for it can be written. */
void wal_segment_came(struct wal *wal);
/* wal_put appends a record, moving to the next segment if the current one is full, and returns its
 * location. `group` is NULL for a record that belongs to no group. After the last record, call
 * wal_appended, with wal_seq 0 if no caller waits for these records. */
struct wal_place wal_put(struct wal *wal, struct wal_group *group, struct wal_record *record,
                         struct bytes payload);
void wal_appended(struct wal *wal, uint64_t wal_seq);

/* ---- wal_carry.c ----------------------------------------------------------------------------- */

/* Adds credit for copying entries forward, after `bytes` bytes of regular group records were
 * appended. */
void wal_carry_earn(struct wal *wal, uint32_t bytes);
/* Continues copying entries forward, if needed. Called after each write. */
void wal_carry_on(struct wal *wal);
/* Discards the group's unfinished forward copy, because its log has changed other than by
 * appending. */
void wal_carry_void(struct wal *wal, raft_group_id group);
void wal_carry_free(struct wal *wal);

/* ---- wal_scrub.c ----------------------------------------------------------------------------- */

/* Starts the scrubber's next read if it is due. */
void wal_scrub_wake(struct wal *wal);
/* Handles corruption found in a segment. Only the first corruption in each segment is reported. */
void wal_condemn(struct wal *wal, const struct wal_damage *damage);

/* ---- wal_recover.c --------------------------------------------------------------------------- */

/* A segment file found at startup, and where recovery found its records to end. Used by
 * wal_open.c. */
struct wal_found {
    struct disk_file *file;
    uint32_t number;
    uint64_t size;
    bool has_head; /* has an intact header with the right segment number */
    bool used;     /* has a header, or at least one record, that belongs to this segment */
    bool damaged;
    uint32_t end; /* offset at which the records end; 0 if unknown */
    struct wal_segment_head head;
    struct wal_record head_record;
    struct buf head_payload;
};

struct wal_scan {
    struct wal *wal;
    struct wal_found *found;
    size_t found_count;
    size_t used_count; /* only found[0..used_count) are scanned */
    bool unfinished;   /* the directory has a segment that was still being zero-filled */
    /* Callbacks that are notified of everything the scan finds; NULL during a normal start. */
    const struct wal_inspector *inspector;
    /* Only in an inspection: the running node has deleted or recycled a segment of `found`. */
    bool outdated;

    size_t at; /* position in `found` of the segment being scanned */
    uint8_t *image;
    size_t image_cap;
    size_t image_len;
    bool lacking; /* the file is shorter than it was created, or is partly unreadable */

    bool end_lacks; /* the previous segment had missing data where its last records should be */

    uint64_t expected; /* sequence of the next record */
    uint64_t limit;    /* sequence of the next segment's header */
    bool highest_known;
    uint64_t highest; /* the highest sequence that any record in the log proves to be durable */

    /* The group whose log was being copied forward, and the new locations of the entries seen so
     * far. */
    raft_group_id carried_group;
    struct wal_log carried;
    struct wal_configs carried_configs;

    bool ended; /* the end of the log was found, in found[at] at end_offset */
    size_t end_offset;
    size_t write_offset; /* offset in the final segment at which the last write begins */
};

/* Reads a segment into scan->image. Unreadable parts are filled with zeros, and scan->lacking is
 * set. */
void wal_scan_load(struct wal_scan *scan, size_t at);
/* Scans all used segments and rebuilds the WAL's groups. Returns ERR_FULL if there are too many
 * groups. */
ERR_CHECKED enum err wal_scan_run(struct wal_scan *scan, struct err_note *note);
/* Searches the image from offset `from` for an intact record header that belongs to this segment
 * and has a sequence >= `least`. Returns its offset and fills *ret_record, or returns image_len if
 * there is none. */
size_t wal_scan_next(const struct wal_scan *scan, size_t from, uint64_t least,
                     struct wal_record *ret_record);
/* Reports a record of the current segment to the inspector, if there is one. */
void wal_scan_tell(const struct wal_scan *scan, const struct wal_record *record, size_t offset,
                   enum wal_seen_state state);

/* Handles a CARRIED record of the group during recovery (called by wal_recover.c). `place` is NULL
 * if the record's content is lost. `config` is NULL unless the entry is a configuration. */
void wal_carry_found(struct wal_scan *scan, struct wal_group *group,
                     const struct wal_record *record, const struct wal_place *place,
                     const struct raft_config *config);

/* ---- wal_open.c, for wal_inspect.c too ------------------------------------------------------- */

/* Allocates a WAL without segments; free it with wal_free. `config` is copied without
 * validation. */
struct wal *wal_make(struct disk *disk, const struct wal_config *config);
/* Opens all segments and reads their headers. scan->wal must be set. If the storage id in the WAL's
 * configuration is 0, it is taken from the first intact header. Call wal_scan_done in every case.
 * Errors: ERR_NOT_FOUND, ERR_MISMATCH, ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err wal_scan_find(struct wal_scan *scan, struct err_note *note);
void wal_scan_done(struct wal_scan *scan);
/* Returns the offset at which the leftovers of a torn write end, or scan->end_offset if there are
 * none. Records in the recovery summary whether a write was torn. Call it after a scan that found
 * the end of the log. */
size_t wal_scan_torn(struct wal_scan *scan);

#endif
