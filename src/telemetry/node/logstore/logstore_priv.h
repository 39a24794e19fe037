/* Declarations shared by the files of the log store.
 *
 *   logstore.c         lifecycle, the processing step (logstore_turn), functions for readers
 *   logstore_units.c   the table of units, the plans that segment_placement.h makes for them, disk
 *                      space
 *   logstore_files.c   all blocking I/O: loading at startup, and the work of background tasks
 *   logstore_tasks.c   background tasks, one at a time: seal, install, check, remove
 *   logstore_purge.c   which parts to check for deleted lines
 *   logstore_put.c     the open segment, and the puts that wait for it
 *   logstore_peers.c   inventories and heartbeats; the status of each member
 *   logstore_send.c    outgoing file transfers
 *   logstore_receive.c incoming file transfers
 *
 * Message handlers and completion callbacks only record what has happened; logstore_turn acts on
 * it.
 *
 * Messages between nodes:
 *   inventory = 1 | listing u64 | sequence u64 | broken u64 | storage u64 | floor u64 |
 *               horizon i64 | live peers 32 | is complete u8 | { key | wants reply u8 | copy }
 *   offer     = 2 | stream u64 | slot u8 | key | copy | bytes of a part u64
 *   piece     = 3 | stream u64 | offset u64 | bytes
 *   ack       = 4 | stream u64 | status u8 | acknowledged bytes u64 | copy
 *   end       = 5 | stream u64
 *   key       = number u64 | origin u64
 *   copy      = flags u8 (present 1, sealed 2, open 4, corrupt 8) | covers u32 | newest i64 */
#ifndef LOGSTORE_LOGSTORE_PRIV_H
#define LOGSTORE_LOGSTORE_PRIV_H

#include "deletion/deletion.h"
#include "logstore/logstore.h"
#include "rnd/rnd.h"
#include "segment_placement/segment_placement.h"

#define LOGSTORE_ROUND   CLK_S(1)
#define LOGSTORE_PAUSE   CLK_S(5)  /* backoff after a disk error or a peer's failure */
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
    LOGSTORE_OUTLETS = 3,
    /* a unit's number is its creation time in ms since 1970, followed by this many random bits */
    LOGSTORE_TIME_SHIFT = 22
};

enum logstore_message {
    LOGSTORE_TELL = 1,
    LOGSTORE_OFFER,
    LOGSTORE_PIECE,
    LOGSTORE_ANSWER,
    LOGSTORE_END
};

enum logstore_verdict {
    VERDICT_GO_ON,
    /* the receiver wants no more data in this transfer; the response's `copy` describes what it
     * has */
    VERDICT_OVER,
    VERDICT_REFUSED, /* the receiver cannot accept the file at present */
    VERDICT_SPOILED  /* the received data is corrupt */
};

enum chore_kind {
    CHORE_NONE,
    CHORE_MAKE_DISK,
    CHORE_SEAL,
    CHORE_INSTALL, /* verifies and installs a part received from another node */
    CHORE_CHECK,
    CHORE_PURGE, /* rewrites a part if it has deleted lines */
    CHORE_SCRAP, /* deletes an incompletely received part */
    CHORE_REMOVE
};

enum unit_file {
    FILE_OF_SEGMENT,
    FILE_OF_PART,
    FILE_OF_DRAFT, /* temporary file of a part that is being written */
    FILES_OF_UNIT
};

/* Summary of the contents of a segment or part file. */
struct unit_facts {
    struct copy copy;
    int64_t oldest;
    uint64_t bytes;
};

/* A unit (a log segment or part) that is stored on this node or is being received, or that
 * originated on this node and now exists only on other nodes. */
struct unit {
    struct segment_placement_unit is;
    int64_t oldest;
    uint64_t bytes;         /* size of the segment or part file */
    uint64_t draft_bytes;   /* bytes written so far of a part that is being received */
    struct disk_file *file; /* the file that is being written, if any */
    struct list link;       /* in the store's `to_evaluate`, `to_send` or `tasks`, or in none */
    enum chore_kind chore;  /* background job that is queued or running for this unit */
    enum err installed;     /* result of the last CHORE_INSTALL */
    uint32_t offers;        /* number of incoming transfers for this unit */
    /* generation of the deletions against which the part was checked, or the segment was begun */
    uint32_t purged;
    bool is_streamed; /* true if this is the open segment, or an incoming transfer writes to it */
    uint8_t checks_left; /* remaining attempts to reread the part */
    bool has_draft;      /* true if `file` is the temporary file of an incoming part */
};

/* The blocking operation on a unit that a worker thread runs. The store runs one at a time. */
struct chore {
    struct job job;
    struct logstore *store;
    enum chore_kind kind; /* CHORE_NONE if no job is in progress */
    struct unit *unit; /* must not be accessed by the worker thread, which uses the fields below */
    struct disk *disk;
    struct segment_placement_key key;
    struct disk_file *file;
    struct unit_facts facts; /* the file's state before the job; the job updates it */
    struct buf deletions;    /* for CHORE_PURGE: a copy of the list, and its generation */
    uint32_t generation;
    bool is_renamed; /* true once the new part has its final name, even if a later step failed */
    enum err err;
    struct err_note note;
};

/* Another member's log store, and the exchange of inventories with it. */
struct logstore_peer {
    struct segment_placement_node is;
    clk_ns heard_at; /* time of the peer's last message, or else when it became a member */
    clk_ns shunned_until;
    bool is_heard;
    /* State of the inventory (list of stored units) that is received from this peer. */
    uint64_t its_listing;
    uint64_t its_sequence; /* next sequence number expected from the peer */
    uint64_t broken;       /* id of a listing from the peer in which a message was missed */
    /* State of the inventory that is sent to this peer: first all units from `cursor` on, then the
     * units that have changed. */
    uint64_t listing;
    uint64_t sequence;
    struct segment_placement_key cursor;
    bool is_told_all;
    struct buf news; /* queued changes, as an array of struct unit_news */
    bool is_due;     /* true if a message must be sent even if nothing has changed */
    bool is_blocked;
};

/* A slot for sending one unit's file to a peer: free --> offered --> accepted --> free. */
struct outlet {
    struct logstore *store;
    raft_node_id to; /* destination node; 0 if no transfer is in progress */
    uint64_t stream;
    struct segment_placement_key key;
    struct copy copy;
    struct disk_file *file;
    uint64_t size;
    uint64_t sent;
    uint64_t taken;
    uint64_t kept; /* for a segment: bytes that the receiver has synced */
    bool is_offered;
    bool is_accepted;
    bool is_reading;
    clk_ns moved_at;
    struct buf message; /* non-empty while a piece of the file is being read or waits to be sent */
    struct disk_op op;
    struct iovec iov;
};

/* An asynchronous write to a unit's file. Writes to a segment are synced, and the first write to a
 * segment also syncs the directory. */
struct append {
    struct disk_op op;
    struct logstore *store;
    bool is_first;
    bool is_under_way;
    bool has_ended;
    enum err err;
    uint64_t bytes;
    int64_t oldest;
    int64_t newest;
};

/* The segment to which this node appends, and the puts that wait for it (see logstore_put.c). */
struct open_segment {
    struct unit *unit; /* NULL if no segment is open */
    clk_ns since;
    bool is_ending; /* true if the segment accepts no more writes */
    uint64_t done;  /* end offset of the last put that has completed */
    uint64_t last_number;
    uint64_t salt; /* random value used to choose the segment's follower */
    clk_ns follower_since;
    bool is_alone;
    struct list queued;
    struct list written;
    struct list synced; /* puts that are synced locally and wait for the follower */
    struct append append;
    struct iovec iov[LOGSTORE_WRITE_PUTS];
};

/* The removal of deleted lines from the files. */
struct purging {
    struct buf list;     /* see deletion.h */
    uint32_t generation; /* counts the changes of `list` */
    clk_ms newest;       /* latest creation time in `list` */
    clk_ms done_until;   /* `newest` at the last pass that left nothing to do */
    /* The fields below describe the current pass. */
    clk_ns pass_at;
    struct segment_placement_key cursor; /* the last unit that got a task */
    bool is_incomplete;
    bool has_failed;
};

/* One node's log store. It belongs to the thread that calls logstore_turn. */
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
    struct segment_placement_view view;
    bool knows_members;
    bool leaves[SEGMENT_PLACEMENT_NODES];
    clk_ms leaves_since_ms; /* cluster time at which `leaves` last changed */
    /* when `leaves` last changed, or when another node last accepted a part that was started before
     * that change */
    clk_ns handed_at;

    struct unit **units; /* sorted by key */
    size_t unit_count;
    size_t unit_cap;
    /* true if peers have reported more of this node's units than the table can hold */
    bool is_overrun;
    size_t held;     /* number of units stored on this node */
    size_t unsealed; /* number of this node's own intact segments that are not sealed yet */
    uint64_t used;
    uint64_t leaving; /* bytes of `used` that belong to files being deleted */
    uint64_t limit;
    uint64_t largest_evicted;
    struct list looks; /* units to evaluate, because they may need an action */
    struct list sends;

    enum err refuses;
    clk_ns refuses_until;
    clk_ns complain_at;

    struct list chores;
    struct chore chore;
    /* The buffer into which CHORE_SEAL reads a segment. The worker thread owns it during a
     * task. */
    struct buf seal_memory;
    clk_ns sealed_at;
    bool wants_disk;
    clk_ns chores_from;
    struct segment_placement_key scrubbed;
    clk_ns scrub_at;
    struct purging purging;

    struct open_segment open;
    struct outlet outlets[LOGSTORE_OUTLETS];
    struct list inlets;
    struct buf message;
};

/* ---- logstore.c ------------------------------------------------------------------------------ */
void logstore_wake(struct logstore *store);
/* Counts a disk failure, and logs it at most once a minute. */
void logstore_complain(struct logstore *store, const struct err_note *note);
/* Reports a disk failure like logstore_complain, and also rejects all writes for LOGSTORE_PAUSE. */
void logstore_fail(struct logstore *store, enum err err, const struct err_note *note);
/* Starts a new message of type `kind`, to be sent with logstore_send. */
struct writer logstore_begin(struct logstore *store, enum logstore_message kind);
bool logstore_send(struct logstore *store, raft_node_id to);
void logstore_write_key(struct writer *to, struct segment_placement_key key);
struct segment_placement_key logstore_read_key(struct reader *from);
void logstore_write_copy(struct writer *to, struct copy copy);
struct copy logstore_read_copy(struct reader *from);

/* ---- logstore_units.c ------------------------------------------------------------------------ */
/* Returns the index of the first unit whose key is greater than or equal to `key`. */
size_t units_place(const struct logstore *store, struct segment_placement_key key);
struct unit *units_find(const struct logstore *store, struct segment_placement_key key);
/* Returns the unit with this key, creating it if it does not exist. */
struct unit *units_get(struct logstore *store, struct segment_placement_key key);
void units_free(struct logstore *store);
bool unit_is_busy(const struct unit *unit);
struct unit_facts unit_facts(const struct unit *unit);
/* Records a change of the unit's local file: updates the store's totals and, where needed, notifies
 * the peers and queues the unit for evaluation. */
void unit_set(struct logstore *store, struct unit *unit, struct unit_facts facts);
void unit_set_draft(struct logstore *store, struct unit *unit, uint64_t bytes);
void unit_set_holder(struct logstore *store, struct unit *unit, raft_node_id node,
                     struct copy copy);
/* Reports that the unit's file seems corrupt. A part is queued for verification; a segment is
 * marked as corrupt. */
void unit_doubt(struct logstore *store, struct unit *unit);
/* Releases a unit that is no longer written to, because the open segment was closed or an incoming
 * transfer has ended. */
void unit_release(struct logstore *store, struct unit *unit);
void unit_look(struct logstore *store, struct unit *unit);
void units_look_all(struct logstore *store);
/* Raises the floor (the unit number up to which this node has no disk space) as if a unit with this
 * number and size had been evicted. */
void units_raise_floor(struct logstore *store, uint64_t number, uint64_t bytes);
/* Returns ERR_OK if the store may write now, ERR_FULL if disk space is expected to be freed soon,
 * or else the error that prevents writing. */
enum err units_room(const struct logstore *store);
void units_turn(struct logstore *store);

/* ---- logstore_files.c ------------------------------------------------------------------------ */
ERR_CHECKED enum err files_open(struct disk *disk, struct segment_placement_key key,
                                enum unit_file which, struct disk_file **ret_file,
                                struct err_note *note);
/* Creates a file of a unit, replacing any file of that name that an earlier failure left behind. */
ERR_CHECKED enum err files_create(struct disk *disk, struct segment_placement_key key,
                                  enum unit_file which, struct disk_file **ret_file,
                                  struct err_note *note);
ERR_CHECKED enum err files_load(struct logstore *store, struct err_note *note);
void files_work(struct job *job);

/* ---- logstore_tasks.c ------------------------------------------------------------------------ */
void chores_add(struct logstore *store, struct unit *unit, enum chore_kind kind);
void chores_turn(struct logstore *store);

/* ---- logstore_purge.c ------------------------------------------------------------------------ */
/* Returns whether the unit may have deleted lines that it has not been checked for. */
bool unit_awaits_purge(const struct logstore *store, const struct unit *unit);
/* Queues CHORE_PURGE for the next part that needs it, if any. */
void purge_next_part(struct logstore *store);
void purge_failed(struct logstore *store);

/* ---- logstore_put.c -------------------------------------------------------------------------- */
void append_init(struct append *append, struct logstore *store);
/* Adds a record's size and time range to the totals of the next write. */
void append_add(struct append *append, size_t bytes, int64_t oldest, int64_t newest);
void append_start(struct append *append, struct unit *unit, struct iovec *iov, int count);
/* Processes a completed write: extends the unit on success, or puts the store into the failed
 * state. Resets `append` for the next write. */
enum err append_finish(struct append *append, struct unit *unit);
void puts_init(struct logstore *store);
void puts_turn(struct logstore *store);
raft_node_id puts_follower(const struct logstore *store);

/* ---- logstore_peers.c ------------------------------------------------------------------------ */
struct logstore_peer *logstore_peer(const struct logstore *store, raft_node_id node);
void logstore_peers_free(struct logstore *store);
void logstore_shun(struct logstore *store, raft_node_id node);
void logstore_judge_peers(struct logstore *store, bool is_round);
void tell_of(struct logstore *store, struct segment_placement_key key);
void tell_receive(struct logstore *store, struct logstore_peer *peer, struct reader *from);
void tell_turn(struct logstore *store);

/* ---- logstore_send.c ------------------------------------------------------------------------- */
void outlets_init(struct logstore *store);
bool outlet_is_free(const struct outlet *outlet);
void outlet_begin(struct outlet *outlet, struct unit *unit, raft_node_id to);
void outlet_end(struct outlet *outlet);
void outlets_receive(struct logstore *store, raft_node_id node, struct reader *from);
void outlets_turn(struct logstore *store);

/* ---- logstore_receive.c ---------------------------------------------------------------------- */
void inlets_offer(struct logstore *store, raft_node_id node, struct reader *from);
void inlets_piece(struct logstore *store, raft_node_id node, struct reader *from);
void inlets_end(struct logstore *store, raft_node_id node, struct reader *from);
void inlets_lost(struct logstore *store, raft_node_id node);
void inlets_turn(struct logstore *store);
void inlets_free(struct logstore *store);

#endif
