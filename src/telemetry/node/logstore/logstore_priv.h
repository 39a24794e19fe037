/* Declarations shared by the files of the log store.
 *
 *   logstore.c         lifecycle, the processing step, functions for readers
 *   logstore_units.c   the table of units, the plans of segment_placement.h, disk space
 *   logstore_files.c   all blocking I/O: loading at startup, and the work of background tasks
 *   logstore_tasks.c   background tasks, one at a time: seal, install, check, remove
 *   logstore_purge.c   which parts to check for deleted lines
 *   logstore_evict.c   what to delete when disk space is short
 *   logstore_evict_blocks.c  the same for the metric store
 *   logstore_compact.c merging the blocks of the metric store
 *   logstore_migrate.c moving samples from the log store to the metric store
 *   logstore_senders.c blocking work on senders: measuring a part, and the list of evictions
 *   logstore_losses.c  the lists of intact and corrupt files, and the data of missing ones
 *   logstore_put.c     the open segment, and the puts that wait for it
 *   logstore_forward.c puts that another node stores, because this node has no disk space
 *   logstore_peers.c   inventories and heartbeats; the status of each member
 *   logstore_copies.c  reports of where each member's data has its copies
 *   logstore_send.c    outgoing file transfers
 *   logstore_receive.c incoming file transfers
 *
 * Message handlers and completion callbacks only record what has happened;
 * logstore_run_pending_work acts on it.
 *
 * Messages between nodes:
 *   inventory = 1 | listing u64 | sequence u64 | broken u64 | storage u64 | floor u64 |
 *               horizon i64 | live peers 32 | is complete u8 | { key | wants reply u8 | copy }
 *   offer     = 2 | stream u64 | slot u8 | key | copy | bytes of a part u64
 *   piece     = 3 | stream u64 | offset u64 | bytes
 *   ack       = 4 | stream u64 | status u8 | acknowledged bytes u64 | copy
 *   end       = 5 | stream u64
 *   forward   = 6 | ticket u64 | total bytes u32 | offset u32 | a piece of the records
 *   forwarded = 7 | ticket u64 | are stored u8
 *   copies    = 8 | node u8 | report; versions that do not know this message ignore it
 *   report    = cluster time u64 | storage u64 |
 *               { partner u8 | its storage u64 | has samples u8 | oldest i64 | newest i64 }
 *   key       = number u64 | origin u64
 *   copy      = flags u8 | covers u32 | newest i64
 *   flags     = present 1, sealed 2, open 4, corrupt 8, retired 16 */
#ifndef LOGSTORE_LOGSTORE_PRIV_H
#define LOGSTORE_LOGSTORE_PRIV_H

#include "deletion/deletion.h"
#include "logstore/logstore_disk.h"
#include "map/map.h"
#include "rnd/rnd.h"
#include "segment/segment.h"
#include "segment_placement/block_merge.h"

#define LOGSTORE_ROUND   CLK_S(1)
#define LOGSTORE_PAUSE   CLK_S(5)  /* backoff after a disk error or a peer's failure */
#define LOGSTORE_RETRY   CLK_S(60) /* how long a part is passed over after a failed rewrite */
#define LOGSTORE_TIMEOUT CLK_S(30) /* timeout for a part transfer that makes no progress */

enum {
    /* Every record of a single write starts within this many bytes of the start of that write. This
     * bounds the region of a segment that a crash can leave partly written. */
    LOGSTORE_WRITE_BYTES = 4 * 1024 * 1024,
    LOGSTORE_WRITE_PUTS = 256,
    /* attempts to reread an unreadable part; after that only the scrub retries */
    LOGSTORE_CHECKS = 5,
    LOGSTORE_WINDOW_PIECES = 8,
    /* concurrent outgoing transfers; the first is reserved for the open segment */
    LOGSTORE_SEND_SLOTS = 3,
    /* a unit's number is its creation time in ms since 1970, followed by this many random bits */
    LOGSTORE_TIME_SHIFT = 22
};

enum logstore_message_kind {
    LOGSTORE_INVENTORY = 1,
    LOGSTORE_OFFER,
    LOGSTORE_PIECE,
    LOGSTORE_ACK,
    LOGSTORE_END,
    LOGSTORE_FORWARD, /* from feature version 4 */
    LOGSTORE_FORWARDED,
    LOGSTORE_COPIES
};

enum transfer_status {
    TRANSFER_CONTINUE,
    /* the receiver wants no more data in this transfer; the response's `copy` describes what it
     * has */
    TRANSFER_DONE,
    TRANSFER_REJECTED, /* the receiver cannot accept the file at present */
    TRANSFER_CORRUPT   /* the received data is corrupt */
};

enum log_file_task_kind {
    UNIT_TASK_NONE,
    UNIT_TASK_CREATE_DIR,
    UNIT_TASK_MARK_MIGRATED,
    UNIT_TASK_SAVE_LOSSES,
    UNIT_TASK_SAVE_FILE_LIST,
    UNIT_TASK_SEAL,
    UNIT_TASK_INSTALL, /* verifies and installs a part received from another node */
    UNIT_TASK_CHECK,
    UNIT_TASK_PURGE,         /* rewrites a part if it has deleted lines */
    UNIT_TASK_MEASURE,       /* finds out how much of a part each sender uses */
    UNIT_TASK_EVICT,         /* rewrites a part without some senders */
    UNIT_TASK_STRIP,         /* rewrites a part without its metric samples */
    UNIT_TASK_MERGE,         /* writes a block from other files; not in the queue of tasks */
    UNIT_TASK_DISCARD_DRAFT, /* deletes an incompletely received part */
    UNIT_TASK_REMOVE
};

enum log_file_kind {
    FILE_OF_SEGMENT,
    FILE_OF_PART,
    FILE_OF_DRAFT, /* temporary file of a part that is being written */
    FILES_OF_UNIT
};

/* Whether a file of the log store has metric samples. */
enum log_file_samples {
    SAMPLES_NONE,
    SAMPLES_PRESENT, /* or not known to be absent */
    SAMPLES_COPIED,  /* the metric store has them too */
    SAMPLES_STATES
};

/* Summary of the contents of a segment or part file. */
struct log_file_content_summary {
    struct log_file_replica copy;
    int64_t oldest;
    uint64_t bytes;
    bool has_samples; /* set only when a segment is read */
};

/* The disk space that one sender uses in one part. */
struct sender_part_disk_usage {
    uint32_t id; /* from sender_id; 0 stands for all senders that the list does not name */
    uint32_t bytes;
};

struct part_disk_usage_by_sender {
    struct sender_part_disk_usage *list; /* sorted by id; NULL if the part is not measured */
    uint32_t count;
};

/* A unit (a log segment or part) that is stored on this node or is being received, or that
 * originated on this node and now exists only on other nodes. */
struct stored_log_file {
    struct log_file_replica_set placement;
    int64_t oldest;         /* for a block: 0 if corruption has made its time range unknown */
    uint64_t bytes;         /* size of the segment or part file */
    uint64_t draft_bytes;   /* bytes written so far of a part that is being received */
    struct disk_file *file; /* the file that is being written, if any */
    struct list link;       /* in the store's `to_evaluate`, `to_send` or `tasks`, or in none */
    enum log_file_task_kind task; /* background job that is queued or running for this unit */
    enum err installed;           /* result of the last UNIT_TASK_INSTALL */
    uint32_t offers;              /* number of incoming transfers for this unit */
    /* generation of the deletions against which the part was checked, or the segment was begun */
    uint32_t purged;
    struct part_disk_usage_by_sender shares;
    clk_ns retry_at;      /* after a failed rewrite or merge, the part is passed over until then */
    clk_ns recent_until;  /* see `is_recent` in struct merge_candidate */
    uint64_t merged_into; /* number of this node's block that includes this block, or 0 */
    uint32_t readers;     /* queries and merges for which the file must stay on disk */
    enum log_file_samples samples;
    bool has_sources; /* some unit's `merged_into` names this block */
    bool is_streamed; /* true if this is the open segment, or an incoming transfer writes to it */
    bool has_tried_seal; /* eviction has tried to seal this corrupt segment */
    uint8_t checks_left; /* remaining attempts to reread the part */
    bool has_draft;      /* true if `file` is the temporary file of an incoming part */
};

/* The blocking operation on a unit that a worker thread runs. The store runs one at a time. */
struct log_file_task {
    struct job job;
    struct logstore *store;
    enum log_file_task_kind kind; /* UNIT_TASK_NONE if no job is in progress */
    /* must not be accessed by the worker thread, which uses the fields below */
    struct stored_log_file *unit;
    struct disk *disk;
    struct log_file_id key;
    struct disk_file *file;
    struct log_file_content_summary info; /* the file's state before the job; the job updates it */
    struct buf deletions; /* for UNIT_TASK_PURGE: a copy of the list, and its generation */
    uint32_t generation;
    struct buf losses;    /* the content that UNIT_TASK_SAVE_LOSSES writes */
    struct buf file_list; /* likewise for UNIT_TASK_SAVE_FILE_LIST, and maybe UNIT_TASK_REMOVE */
    /* UNIT_TASK_MEASURE returns `shares`. UNIT_TASK_EVICT gets a copy, in which the senders to be
     * evicted have 0 bytes, and updates `evictions`, a copy of the store's list. */
    struct part_disk_usage_by_sender shares;
    struct logstore_evictions *evictions;
    clk_ms started_ms;  /* cluster time */
    bool salvages;      /* UNIT_TASK_EVICT leaves out the lines that it cannot read */
    bool has_replica;   /* another node has a copy of the part of UNIT_TASK_EVICT */
    bool removes_first; /* UNIT_TASK_EVICT deletes the old part before it writes the new one */
    bool is_unreadable; /* UNIT_TASK_EVICT has failed while reading */
    bool is_removed;    /* UNIT_TASK_EVICT has deleted the old part */
    bool adds_samples;  /* UNIT_TASK_SEAL or UNIT_TASK_INSTALL adds a log part with samples */
    bool is_renamed;    /* true once the new part has its final name, even if a later step failed */
    enum err err;
    struct err_note note;
};

/* Another member's log store, and the exchange of inventories with it. */
struct logstore_peer {
    struct segment_placement_node placement;
    clk_ns last_contact_at; /* time of the peer's last message, or else when it became a member */
    clk_ns avoided_until;
    bool is_reachable;
    /* State of the inventory (list of stored units) that is received from this peer. */
    uint64_t peer_listing;
    uint64_t peer_sequence; /* next sequence number expected from the peer */
    uint64_t broken;        /* id of a listing from the peer in which a message was missed */
    /* State of the inventory that is sent to this peer: first all units from `cursor` on, then the
     * units that have changed. */
    uint64_t listing;
    uint64_t sequence;
    struct log_file_id cursor;
    bool is_listing_sent;
    struct buf updates; /* queued changes, as an array of struct inventory_update */
    bool is_due;        /* true if a message must be sent even if nothing has changed */
    bool is_blocked;
    struct buf copy_report;  /* the peer's last report, encoded; empty if none is known */
    bool sends_copy_reports; /* true if one has arrived on the current connection */
    clk_ms added_wall_ms;    /* when this store learned that the peer is a member */
};

/* The time range of a node's data that has its other copy on the node `partner`. */
struct copied_range {
    raft_node_id partner; /* 0 if the data has no other copy */
    uint64_t partner_storage;
    bool has_samples; /* only in the log store */
    int64_t oldest;
    int64_t newest;
};

/* This node's report of where its data has its copies. */
struct own_copy_report {
    clk_ms made_ms;
    struct buf closed;        /* the encoded ranges of all units but the open segment */
    bool is_outdated;         /* true if a unit has changed since `closed` was made */
    struct copied_range open; /* all zeroes if the open segment has no completed put */
};

/* A slot for sending one unit's file to a peer: free --> offered --> accepted --> free. */
struct outgoing_transfer {
    struct logstore *store;
    raft_node_id to; /* destination node; 0 if no transfer is in progress */
    uint64_t stream;
    struct log_file_id key;
    struct log_file_replica copy;
    struct disk_file *file;
    uint64_t size;
    uint64_t sent;
    uint64_t acked;
    uint64_t synced; /* for a segment: bytes that the receiver has synced */
    bool is_offered;
    bool is_accepted;
    bool is_reading;
    clk_ns progress_at;
    struct buf message; /* non-empty while a piece of the file is being read or waits to be sent */
    struct disk_op op;
    struct iovec iov;
};

/* An asynchronous write to a unit's file. Writes to a segment are synced, and the first write to a
 * segment also syncs the directory. */
struct log_file_append {
    struct disk_op op;
    struct logstore *store;
    bool is_first;
    bool is_in_flight;
    bool has_ended;
    bool has_samples;
    enum err err;
    uint64_t bytes;
    int64_t oldest;
    int64_t newest;
};

/* The segment to which this node appends, and the puts that wait for it (see logstore_put.c). */
struct open_segment {
    struct stored_log_file *unit; /* NULL if no segment is open */
    clk_ns since;
    clk_ns measured_at; /* start of the current quiet period, and the segment's size then */
    uint64_t measured_bytes;
    bool is_ending; /* true if the segment accepts no more writes */
    uint64_t done;  /* end offset of the last put that has completed */
    uint64_t last_number;
    uint64_t salt; /* random value used to choose the segment's follower */
    clk_ns follower_since;
    bool is_alone;
    clk_ns give_up_at; /* when the queued puts fail; 0 before logstore_prepare_stop */
    struct list queued;
    struct list written;
    struct list synced; /* puts that are synced locally and wait for the follower */
    struct log_file_append append;
    struct iovec iov[LOGSTORE_WRITE_PUTS];
};

/* The puts that this node forwards, one group at a time, and those that it stores for others. */
struct put_forwarding_state {
    bool is_allowed;
    struct list puts;
    raft_node_id to; /* 0 if no group is in flight */
    uint64_t ticket;
    uint32_t total_bytes;
    uint32_t sent_bytes;
    clk_ns deadline;
    struct list received; /* struct forwarded_records */
};

/* The removal of deleted lines from the files. */
struct purge_state {
    struct buf list;     /* see deletion.h */
    uint32_t generation; /* counts the changes of `list` */
    clk_ms newest;       /* latest creation time in `list` */
    clk_ms done_until;   /* `newest` at the last pass that left nothing to do */
    /* The fields below describe the current pass. */
    clk_ns pass_at;
    struct log_file_id cursor; /* the last unit that got a task */
    bool is_incomplete;
    bool has_failed;
};

/* The disk space of each sender, and the eviction of the largest. */
struct eviction_state {
    /* struct sender_total_disk_usage by id, summed over the measured parts */
    struct map senders;
    size_t unmeasured;         /* number of parts without shares */
    uint64_t sealed_bytes;     /* size of all parts */
    struct log_file_id cursor; /* the last unit that was queued for measuring */
    bool has_task;             /* a UNIT_TASK_MEASURE or UNIT_TASK_EVICT is pending */
    uint32_t largest;          /* the sender because of which UNIT_TASK_EVICT runs */
    uint64_t largest_bytes;
    uint32_t failed_measurements;    /* consecutive failures to read the current part */
    uint32_t rewrites_without_space; /* consecutive rewrites that found the disk full */
    bool salvages;                   /* the pending UNIT_TASK_EVICT is for a corrupt part */
    uint32_t failed_salvages;        /* consecutive failures to read any of a corrupt part */
    clk_ns salvage_at;
    int64_t lost_until; /* newest line of the files that were deleted whole during a task, or 0 */
    struct logstore_evictions list;
    bool is_unsaved; /* UNIT_TASK_REMOVE must first store `list` */
};

struct corrupt_file {
    struct log_file_id key;
    struct logstore_time_range times;
    uint32_t covers; /* an intact copy of this length has all of the file's data */
    bool is_deleted; /* by someone other than the store */
};

struct loss_state {
    struct corrupt_file *files; /* sorted by key */
    size_t count;
    bool is_unsaved;
    clk_ns save_at;
};

/* The stored list of intact files. */
struct file_list_state {
    bool is_kept;
    bool is_outdated;
    bool names_removed_file; /* UNIT_TASK_REMOVE must first replace the list */
    clk_ns save_at;
};

struct merge_source {
    struct log_file_id key;
    uint32_t covers;
};

/* The job of the metric store that writes a block from other files. */
struct compaction_state {
    struct log_file_task task;
    struct logstore *owner; /* the store that has the sources */
    struct merge_source sources[BLOCK_MERGE_SOURCES_MAX];
    size_t count;
    size_t failed;              /* index of the source that the job could not read, or `count` */
    struct logstore *log_store; /* NULL until the migration begins */
    uint64_t wanted_bytes;      /* disk space for the job that is running or waiting */
    uint64_t free_bytes;
    clk_ns resume_at;
    bool is_due; /* choose a job without waiting for the next round */
};

/* The log store's side of the migration of metric samples. */
struct migration_state {
    bool is_on;
    bool is_marked;                /* the marker file exists */
    size_t counts[SAMPLES_STATES]; /* of units; not kept for SAMPLES_NONE */
    struct log_file_id copy_cursor;
    struct log_file_id strip_cursor;
    clk_ns strip_at;
    clk_ns mark_at;
};

/* One node's log store. It belongs to the thread that calls logstore_run_pending_work. */
struct logstore {
    struct logstore_cfg cfg;
    struct logstore_env env;
    /* NULL until the directory exists; atomic because reader threads also access it */
    struct disk *_Atomic disk;
    struct rnd rnd;
    struct logstore_counts counts;
    bool is_stopping;

    /* The times below use a clock that stops while this process is paused, so that a local pause
     * does not make the peers seem unreachable. */
    clk_ns now;
    clk_ns paused;
    clk_ns started_at;
    clk_ns round_at;
    clk_ns sweep_at;

    /* each element of `view.peers` is embedded in a struct logstore_peer */
    struct segment_placement_cluster view;
    bool knows_members;
    bool leaves[SEGMENT_PLACEMENT_NODES];
    clk_ms leaves_since_ms; /* cluster time at which `leaves` last changed */
    /* when `leaves` last changed, or when another node last accepted a part that was started before
     * that change */
    clk_ns handed_at;

    struct stored_log_file **units; /* sorted by key */
    size_t unit_count;
    size_t unit_cap;
    /* true if peers have reported more of this node's units than the table can hold */
    bool is_overrun;
    size_t held;     /* number of units stored on this node */
    size_t unsealed; /* number of this node's own intact segments that are not sealed yet */
    uint64_t used;
    uint64_t segment_bytes; /* bytes of `used` that belong to segments */
    uint64_t leaving;       /* bytes of `used` that belong to files being deleted */
    uint64_t limit;
    uint64_t largest_evicted;
    size_t files_max; /* limit for `held` */
    bool lacks_inodes;
    bool is_disk_full;
    struct list to_evaluate; /* units to evaluate, because they may need an action */
    struct list to_send;

    enum err refuses;
    clk_ns refuses_until;
    clk_ns next_error_log_at;

    struct list tasks;
    struct log_file_task task;
    /* The buffer into which UNIT_TASK_SEAL reads a segment. The worker thread owns it during a
     * task. */
    struct buf seal_memory;
    clk_ns sealed_at;
    bool wants_disk;
    clk_ns tasks_resume_at;
    struct log_file_id scrubbed;
    clk_ns scrub_at;
    struct purge_state purging;
    struct eviction_state eviction;
    struct loss_state losses;
    struct file_list_state file_list;
    struct compaction_state compaction;
    struct migration_state migration;

    struct own_copy_report copies;
    struct open_segment open;
    struct put_forwarding_state forwarding;
    struct outgoing_transfer outgoing[LOGSTORE_SEND_SLOTS];
    struct list incoming;
    struct buf message;
};

/* ---- logstore.c ------------------------------------------------------------------------------ */
void logstore_wake(struct logstore *store);
/* Counts a disk failure, and logs it at most once a minute. */
void logstore_report_disk_error(struct logstore *store, const struct err_note *note);
/* Reports a disk failure like logstore_report_disk_error, and also rejects all writes for
 * LOGSTORE_PAUSE. */
void logstore_suspend_writes(struct logstore *store, enum err err, const struct err_note *note);
/* Starts a new message of type `kind`, to be sent with logstore_send_message. */
struct writer logstore_begin_message(struct logstore *store, enum logstore_message_kind kind);
bool logstore_send_message(struct logstore *store, raft_node_id to);
void logstore_encode_file_id(struct writer *to, struct log_file_id key);
struct log_file_id logstore_decode_file_id(struct reader *from);
void logstore_encode_replica_state(struct writer *to, struct log_file_replica copy);
struct log_file_replica logstore_decode_replica_state(struct reader *from);
struct logstore_file_info log_file_info_for_readers(const struct logstore *store,
                                                    const struct stored_log_file *unit);

/* ---- logstore_units.c ------------------------------------------------------------------------ */
/* Returns the index of the first unit whose key is greater than or equal to `key`. */
size_t log_files_lower_bound(const struct logstore *store, struct log_file_id key);
struct stored_log_file *log_files_find(const struct logstore *store, struct log_file_id key);
/* Returns the unit with this key, creating it if it does not exist. */
struct stored_log_file *log_files_get_or_create(struct logstore *store, struct log_file_id key);
void log_files_free(struct logstore *store);
bool log_file_is_busy(const struct stored_log_file *unit);
struct log_file_content_summary log_file_get_summary(const struct stored_log_file *unit);
/* Records a change of the unit's local file: updates the store's totals and, where needed, notifies
 * the peers and queues the unit for evaluation. */
void log_file_set_summary(struct logstore *store, struct stored_log_file *unit,
                          struct log_file_content_summary info);
void log_file_set_temp_file_bytes(struct logstore *store, struct stored_log_file *unit,
                                  uint64_t bytes);
void log_file_set_remote_replica(struct logstore *store, struct stored_log_file *unit,
                                 raft_node_id node, struct log_file_replica copy);
/* Reports that the unit's file seems corrupt. A part is queued for verification; a segment is
 * marked as corrupt. */
void log_file_suspect_corruption(struct logstore *store, struct stored_log_file *unit);
/* Deletes the unit. Its file stays on disk until it has no readers. */
void log_file_queue_removal(struct logstore *store, struct stored_log_file *unit);
/* Decrements the unit's `readers`. */
void log_file_unpin(struct logstore *store, struct stored_log_file *unit);
/* Deletes the unit for lack of disk space, and raises the floor so that it is not sent back. Its
 * senders must be in the list of evictions. */
void log_file_evict_listed(struct logstore *store, struct stored_log_file *unit);
/* Like log_file_evict_listed, but first records that any sender may have lost data. */
void log_file_evict(struct logstore *store, struct stored_log_file *unit);
/* Releases a unit that is no longer written to, because the open segment was closed or an incoming
 * transfer has ended. */
void log_file_end_writing(struct logstore *store, struct stored_log_file *unit);
void log_file_queue_placement_check(struct logstore *store, struct stored_log_file *unit);
void log_files_recheck_all_placements(struct logstore *store);
/* Raises the floor (the unit number up to which this node has no disk space) as if a unit with this
 * number and size had been evicted. */
void log_files_raise_eviction_floor(struct logstore *store, uint64_t number, uint64_t bytes);
/* Returns ERR_OK if the store may write now, ERR_FULL if disk space is expected to be freed soon,
 * or else the error that prevents writing. */
enum err logstore_check_writable(const struct logstore *store);
/* True if there is no space even to seal or rewrite a file. */
bool logstore_has_no_space(const struct logstore *store);
void log_files_run_eviction_and_placement(struct logstore *store);

/* ---- logstore_files.c ------------------------------------------------------------------------ */
/* Reads a file that ends with a CRC-32C into `content`, and returns a reader of the bytes before
 * the checksum. A missing or corrupt file reads as empty. */
struct reader files_read_checksummed(struct disk *disk, const char *name, struct buf *content);
ERR_CHECKED enum err files_open(struct disk *disk, struct log_file_id key, enum log_file_kind which,
                                struct disk_file **ret_file, struct err_note *note);
/* Creates a file of a unit, replacing any file of that name that an earlier failure left behind. */
ERR_CHECKED enum err files_create(struct disk *disk, struct log_file_id key,
                                  enum log_file_kind which, struct disk_file **ret_file,
                                  struct err_note *note);
/* Durably replaces the part of a task by an empty file, and sets `task->is_removed`. That file
 * counts as a corrupt part, so a crash cannot hide the loss. */
ERR_CHECKED enum err files_empty_part(struct log_file_task *task);
ERR_CHECKED enum err files_load_directory(struct logstore *store, struct err_note *note);
/* Scans all times of a part for a task. Returns the errors of part_scan. */
ERR_CHECKED enum err files_scan_part(struct log_file_task *task, struct disk_file *part,
                                     struct part_scan *scan);
/* Makes the draft `task->file` the unit's durable part, and describes it in `task->info`. */
ERR_CHECKED enum err files_publish_draft(struct log_file_task *task);
/* Closes `task->file`, and deletes the draft if the task has failed. */
void files_close_draft(struct log_file_task *task);
void files_run_task(struct job *job);

/* ---- logstore_tasks.c ------------------------------------------------------------------------ */
void log_file_queue_task(struct logstore *store, struct stored_log_file *unit,
                         enum log_file_task_kind kind);
void log_file_tasks_start_next(struct logstore *store);

/* ---- logstore_purge.c ------------------------------------------------------------------------ */
/* Returns whether the unit may have deleted lines that it has not been checked for. */
bool log_file_awaits_purge(const struct logstore *store, const struct stored_log_file *unit);
/* Queues UNIT_TASK_PURGE for the next part that needs it, if any. */
void purge_next_part(struct logstore *store);
void purge_mark_pass_failed(struct logstore *store);

/* ---- logstore_evict.c ------------------------------------------------------------------------ */
/* Updates the accounts of the senders. Call it before the unit's file info becomes `info`. */
void eviction_track_log_file_change(struct logstore *store, struct stored_log_file *unit,
                                    struct log_file_content_summary info);
/* Takes the next step towards keeping the files within the disk limit. */
void eviction_free_space_if_needed(struct logstore *store);
/* Fill in the input of a UNIT_TASK_EVICT, and apply the result of that or a UNIT_TASK_MEASURE. */
void eviction_choose_senders_for_part(struct logstore *store, struct log_file_task *task);
void eviction_finish_task(struct logstore *store, struct log_file_task *task);
/* Adds a unit of the log store that is about to be deleted whole to the list of evictions. */
void eviction_record_lost_lines(struct logstore *store, const struct stored_log_file *unit);
/* Turns segments into parts, even if they are other nodes' segments. Returns false if that is not
 * possible. */
bool eviction_seal_segments(struct logstore *store);
/* Deletes the first unit from the index `*from` on. Returns false if none can be deleted now. */
bool eviction_remove_oldest_file(struct logstore *store, size_t *from);
void eviction_free(struct logstore *store);

/* ---- logstore_evict_blocks.c ----------------------------------------------------------------- */
void eviction_free_block_space(struct logstore *store);
/* Adds a unit of the metric store that is about to be evicted to the list of evictions. */
void eviction_record_lost_samples(struct logstore *store, const struct stored_log_file *unit);

/* ---- logstore_compact.c ---------------------------------------------------------------------- */
uint64_t compaction_block_bytes_max(const struct logstore *store);
/* Returns the `recent_until` of a block that is added now. */
clk_ns compaction_recent_until(const struct logstore *store);
/* Sets `merged_into` in the units that have been loaded; blocks. */
void compaction_load_links(struct logstore *store);
/* Returns the intact block into which this node has merged `source`, or NULL. */
struct stored_log_file *compaction_find_merged_block(const struct logstore *store,
                                                     const struct stored_log_file *source);
void compaction_advance(struct logstore *store, bool is_round);

/* ---- logstore_migrate.c; `store` is the log store -------------------------------------------- */
void migration_set_samples(struct logstore *store, struct stored_log_file *unit,
                           enum log_file_samples samples);
bool migration_marker_exists(struct disk *disk);
bool migration_wants_marker(const struct logstore *store);
ERR_CHECKED enum err migration_create_marker(struct log_file_task *task);
ERR_CHECKED enum err migration_remove_marker(struct log_file_task *task);
ERR_CHECKED enum err migration_part_has_samples(struct log_file_task *task, struct disk_file *part,
                                                bool *ret_has);
/* Writes the part without its samples to a draft, `task->file`. */
ERR_CHECKED enum err migration_strip_part(struct log_file_task *task, struct disk_file *part);
/* Returns a part whose samples the metric store should copy now, or NULL. */
const struct stored_log_file *migration_next_part_to_copy(struct logstore *store);
/* Records that the metric store has all samples of a part. */
void migration_finish_copy(struct logstore *store, struct merge_source part, bool had_samples);
/* Queues UNIT_TASK_STRIP for the next part that needs it, if any. */
void migration_strip_next_part(struct logstore *store);
void migration_finish_strip(struct logstore *store, const struct log_file_task *task);

/* ---- logstore_losses.c ----------------------------------------------------------------------- */
/* Reads the stored lists. Call it after the units are loaded. */
void losses_load(struct logstore *store);
/* Updates the list after the unit's local copy has changed from `was`. */
void losses_track_local_file(struct logstore *store, const struct stored_log_file *unit,
                             struct log_file_replica was);
/* Forgets the loss of the unit `key` if `copy`, on any node, has its data. */
void losses_track_replica(struct logstore *store, struct log_file_id key,
                          struct log_file_replica copy);
void losses_expire(struct logstore *store);
void losses_encode(const struct loss_state *losses, struct buf *ret_content);
ERR_CHECKED enum err losses_save(struct log_file_task *task);
bool file_list_is_due(const struct logstore *store);
/* Fills in `task->file_list` if the task must save the list. */
void file_list_begin_task(struct logstore *store, struct log_file_task *task);
void file_list_fail_task(struct logstore *store, const struct log_file_task *task);
ERR_CHECKED enum err file_list_save(struct log_file_task *task);

/* ---- logstore_senders.c ---------------------------------------------------------------------- */
/* Returns the share of the sender `id`, or NULL. */
struct sender_part_disk_usage *sender_usage_find(struct part_disk_usage_by_sender shares,
                                                 uint32_t id);
struct logstore_sender_eviction *evictions_find(struct logstore_evictions *list, uint32_t id);
/* Records that the stream's sender has lost its lines up to the time `until`. */
void evictions_add(struct logstore_evictions *list, struct bytes labels, int64_t until,
                   clk_ms at_ms);
/* Reads the stored list of evictions. A missing or corrupt file yields an empty list. */
void evictions_load(struct disk *disk, struct logstore_evictions *ret_list);
/* Durably stores `task->evictions`. If `reused` is not NULL, that file is overwritten and renamed,
 * and no file is created. */
ERR_CHECKED enum err evictions_save(struct log_file_task *task, struct disk_file *reused);
/* Sets `task->shares` from the task's part. Returns the errors of part_scan. */
ERR_CHECKED enum err senders_measure_usage_in_part(struct log_file_task *task,
                                                   struct disk_file *part);
/* Adds the senders to be evicted to `task->evictions`, and stores that list. If the part has other
 * senders, replaces it by a part with their lines. Returns the errors of part_purge. */
ERR_CHECKED enum err senders_evict_from_part(struct log_file_task *task);

/* ---- logstore_put.c -------------------------------------------------------------------------- */
void append_init(struct log_file_append *append, struct logstore *store);
/* Adds a record to the totals of the next write. `record->batch` must be set. */
void append_add_record(struct log_file_append *append, const struct segment_record *record);
void append_start(struct log_file_append *append, struct stored_log_file *unit, struct iovec *iov,
                  int count);
/* Processes a completed write: extends the unit on success, or puts the store into the failed
 * state. Resets `append` for the next write. */
enum err append_finish(struct log_file_append *append, struct stored_log_file *unit);
void put_queue_init(struct logstore *store);
void advance_puts_and_open_segment(struct logstore *store);
raft_node_id replica_node_of_open_segment(const struct logstore *store);

/* ---- logstore_forward.c ---------------------------------------------------------------------- */
/* Forwards the queued puts, or fails those that cannot be forwarded with ERR_NO_SPACE. */
void forward_or_reject_queued_puts(struct logstore *store);
/* Returns a node that may be able to store this node's puts, or 0. */
raft_node_id forwarding_choose_peer(const struct logstore *store);
void forwarding_on_piece(struct logstore *store, raft_node_id node, struct reader *from);
void forwarding_on_result(struct logstore *store, raft_node_id node, struct reader *from);
void forwarding_send_puts_and_acks(struct logstore *store);
void forwarding_free(struct logstore *store);

/* ---- logstore_peers.c ------------------------------------------------------------------------ */
struct logstore_peer *logstore_find_peer(const struct logstore *store, raft_node_id node);
void logstore_peers_free(struct logstore *store);
void logstore_avoid_peer(struct logstore *store, raft_node_id node);
void logstore_update_peer_status(struct logstore *store, bool is_round);
void inventory_announce_change(struct logstore *store, struct log_file_id key);
void inventory_receive(struct logstore *store, struct logstore_peer *peer, struct reader *from);
void inventory_send_pending(struct logstore *store);

/* ---- logstore_copies.c ----------------------------------------------------------------------- */
void copy_report_init(struct buf *report);
/* Renews this node's report if it has changed, and then schedules a heartbeat to each peer. */
void copy_report_update(struct logstore *store, bool is_round);
/* Sends this node's report, and those of the members that the peer cannot reach. Returns false if
 * a message was not accepted for sending. */
bool copy_reports_send(struct logstore *store, const struct logstore_peer *peer);
void copy_report_receive(struct logstore *store, struct logstore_peer *sender, struct reader *from);
/* Records that a peer which sends no reports may have the only copy of any data up to now. */
void copy_report_assume_no_copies(struct logstore *store, struct logstore_peer *peer);

/* ---- logstore_send.c ------------------------------------------------------------------------- */
void outgoing_transfers_init(struct logstore *store);
bool outgoing_transfer_slot_is_free(const struct outgoing_transfer *transfer);
void outgoing_transfer_begin(struct outgoing_transfer *transfer, struct stored_log_file *unit,
                             raft_node_id to);
void outgoing_transfer_end(struct outgoing_transfer *transfer);
void outgoing_transfers_on_ack(struct logstore *store, raft_node_id node, struct reader *from);
void outgoing_transfers_process(struct logstore *store);

/* ---- logstore_receive.c ---------------------------------------------------------------------- */
void incoming_transfers_on_offer(struct logstore *store, raft_node_id node, struct reader *from);
void incoming_transfers_on_piece(struct logstore *store, raft_node_id node, struct reader *from);
void incoming_transfers_on_end(struct logstore *store, raft_node_id node, struct reader *from);
void incoming_transfers_drop_peer(struct logstore *store, raft_node_id node);
/* Rejects the open segments that are being received. Returns false if there are none. */
bool incoming_transfers_reject_segments(struct logstore *store);
void incoming_transfers_process(struct logstore *store);
void incoming_transfers_free(struct logstore *store);

#endif
