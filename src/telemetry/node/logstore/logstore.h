/* The log store: keeps one node's log files, replicates them to other nodes, and applies retention
 * (ADR 0047). Log lines are appended to a segment, which is later sealed into a sorted, compressed
 * part. A "unit" is one segment, or the part made from that segment.
 *
 * A node's metric store is a second instance (ADR 0137). Its parts are blocks (series_block.h),
 * which it merges into longer ones.
 *
 * The store has no thread, clock or socket of its own: logstore_controller.c supplies those of the
 * node, and tests/sim/logs supplies simulated ones. segment_placement.h decides what to do with
 * each unit.
 *
 *   put --> local segment, synced --> follower's segment, synced --> done()
 *                |  full, old, or from an earlier run                  |
 *              part -----------> verified on the follower, where it replaces the segment
 *
 * Invariants:
 *   1. A segment is appended to only during the run of the node that created it, and never
 *      after a write has failed. Only synced data is sent to other nodes.
 *   2. A node reports a file to other nodes only when its data and directory entry are synced.
 *   3. No file is created, and nothing is synced, before the first log line arrives.
 *
 * All functions must be called on the same thread, unless their comment says otherwise. */
#ifndef LOGSTORE_LOGSTORE_H
#define LOGSTORE_LOGSTORE_H

#include "jobs/jobs.h"
#include "lines/sender.h"
#include "part/part.h"
#include "raft/raft.h"

struct logstore;

enum {
    /* segments and parts per node; above this the oldest are evicted */
    LOGSTORE_UNITS_MAX = 200000,
    LOGSTORE_PIECE_BYTES = 256 * 1024,
    /* Limit (count): The senders with evicted data that a node remembers for query warnings. The
     * most recently evicted senders are kept. */
    LOGSTORE_EVICTIONS_MAX = 16
};

struct logstore_cfg {
    raft_node_id node;
    uint64_t storage_id;
    uint64_t seed; /* random seed; must differ at each start */
    uint64_t retention_ms;
    uint32_t segment_bytes; /* size at which a segment is full; at most SEGMENT_FULL_BYTES */
    uint32_t piece_bytes;   /* file bytes sent per message; at most LOGSTORE_PIECE_BYTES */
    clk_ns segment_age;
    /* how long a member may be unreachable before its copies are recreated elsewhere */
    clk_ns repair_delay;
    /* rate at which parts are reread to detect corruption; 0 disables scrubbing */
    uint64_t scrub_bytes_per_s;
    clk_ns scrub_every; /* pause before each scrub pass */
    /* The remaining fields are only for the metric store. */
    bool holds_metrics;
    clk_ns quiet_period;  /* a segment that has hardly grown for this long is sealed */
    uint64_t block_bytes; /* size up to which blocks are merged */
};

/* How retention determines the age of a unit (a log segment or part). */
enum logstore_age_basis {
    LOGSTORE_BY_LINES, /* by the timestamp of its newest line */
    /* by creation time: the wall clock has jumped, so line timestamps do not give the age */
    LOGSTORE_BY_ARRIVAL,
    LOGSTORE_NO_EXPIRY /* cluster time is not confirmed, so nothing expires */
};

struct logstore_env {
    void *self;
    clk_ns (*now)(void *self);
    clk_ms (*cluster_ms)(void *self);
    enum logstore_age_basis (*aging)(void *self);
    /* Requests that logstore_run_pending_work be called soon, but not from inside this callback. */
    void (*wake)(void *self);
    /* Sends a copy of `message` to node `to`. Messages arrive in order, and any loss is reported
     * with logstore_peer_lost. Returns false if the message was not accepted for sending. */
    bool (*send)(void *self, raft_node_id to, struct bytes message);
    /* Runs `job` on a worker thread, like jobs_run. The store runs one job of each rank at a
     * time. */
    enum err (*run)(void *self, struct job *job);
    /* Creates the store's directory and syncs it. Called inside a job. The store borrows
     * `*ret_disk` for its whole lifetime. */
    enum err (*make_disk)(void *self, struct disk **ret_disk, struct err_note *note);
    /* Returns the wall-clock time, which the timestamps of new log lines follow. */
    clk_ms (*wall_ms)(void *self);
};

struct logstore_put_request {
    struct bytes record; /* a record in the format of segment.h; borrowed until done() is called */
    /* Completion callback; never called from inside the call that submits the put. ERR_OK means
     * that the record is synced on this node, and on one more node unless no other node is
     * available; a node without disk space has another node store the record in the same
     * way. After ERR_NO_SPACE, ERR_IO or ERR_STOPPING the record may or may not be stored.
     * ERR_STOPPING is also reported when this node is leaving the cluster and has the only copy. */
    void (*done)(struct logstore_put_request *put, enum err err);
    /* The remaining fields are private to the log store. */
    struct list link;
    uint64_t end;
    clk_ns synced_at;
};

/* A unit: a log segment, or the part sealed from it, stored on this node. A node keeps only one
 * version of each unit, the most complete. */
struct logstore_file_info {
    uint64_t origin; /* storage id of the node that ingested the unit's log lines */
    uint64_t number;
    int64_t oldest; /* timestamp of the oldest log line */
    int64_t newest;
    bool is_sealed;
    uint64_t size; /* file size in bytes; for a segment, the length of the valid prefix */
};

struct logs_status {
    uint64_t disk_bytes;
    uint64_t units;
    int64_t oldest;        /* timestamp of the oldest log line; 0 if there are no lines */
    raft_node_id follower; /* node that receives the copy of new log lines; 0 if there is none */
    uint64_t alone_bytes;  /* bytes of files that no other node is known to have */
    uint64_t damaged;      /* number of corrupt segments and parts */
    /* True while this node is leaving the cluster and still tries to transfer its `alone_bytes` to
     * other nodes. Becomes false after `cfg.repair_delay` without progress. */
    bool is_handing_over;
    enum err refuses; /* error with which puts currently fail; ERR_OK if puts are accepted */
};

/* Records that a node has deleted a sender's oldest data for lack of disk space. The metric store
 * has one such record for all senders, without labels. */
struct logstore_sender_eviction {
    int64_t until; /* timestamp of the newest deleted line */
    clk_ms at_ms;  /* cluster time of the last deletion */
    uint8_t labels_len;
    uint8_t labels[SENDER_LABELS_BYTES_MAX]; /* abridged labels of one of the sender's streams */
};

struct logstore_evictions {
    uint32_t count;
    struct logstore_sender_eviction senders[LOGSTORE_EVICTIONS_MAX];
};

struct logstore_time_range {
    int64_t oldest; /* 0 if unknown */
    int64_t newest;
};

/* The data that a query needs, and the nodes whose files it has read. */
struct logstore_query_scope {
    int64_t from; /* timestamps, both inclusive */
    int64_t to;
    bool only_samples; /* for the log store: only samples that are not in the metric store yet */
    bool has_responded[RAFT_NODE_ID_MAX + 1];
};

/* Counters of the log store since it was started. */
struct logstore_counts {
    uint64_t syncs; /* syncs of this node's own segments */
    uint64_t alone_puts;
    uint64_t sent_bytes; /* bytes of file data sent to other nodes */
    /* bytes of inventory messages (lists of stored files) sent to other nodes */
    uint64_t inventory_bytes;
    uint64_t seals;
    uint64_t evictions; /* segments and parts deleted or trimmed for lack of disk space */
    uint64_t failures;  /* disk errors */
    uint64_t merges;
    uint64_t merged_bytes; /* bytes that merges have written */
};

/* Creates the store and loads the existing files, blocking while it reads them. May be called on
 * any thread; it calls only the clock callbacks of `env`. `disk` is borrowed, and is NULL if the
 * directory does not exist yet. Returns ERR_IO on failure. */
ERR_CHECKED enum err logstore_new(const struct logstore_cfg *cfg, const struct logstore_env *env,
                                  struct disk *disk, struct logstore **ret_store,
                                  struct err_note *note);
/* Announces the shutdown. After a few seconds, the puts that still wait to be written fail with
 * ERR_STOPPING, so that their senders can stop although a background task is slow. */
void logstore_prepare_stop(struct logstore *store);
/* Begins the shutdown: subsequent calls of logstore_run_pending_work end the operations in
 * progress. */
void logstore_stop(struct logstore *store);
bool logstore_has_stopped(const struct logstore *store);
/* Frees the store. Call only after the store has stopped, or when none of the operations that it
 * started will ever complete. */
void logstore_free(struct logstore *store);

/* Does all pending work, and returns the latest time at which it must be called again. */
clk_ns logstore_run_pending_work(struct logstore *store);

/* Sets the list of the other cluster members that store logs. Until the first call,
 * logstore_has_all_own_lines returns false. */
void logstore_set_members(struct logstore *store, const raft_node_id *members, uint32_t count);
/* Sets which nodes have been asked to leave the cluster or have left it. `leaves` has
 * SEGMENT_PLACEMENT_NODES entries, indexed by node id, and includes this node. Leaving nodes
 * receive no files, and their copies do not count as replicas. */
void logstore_set_leaving_nodes(struct logstore *store, const bool *leaves);
/* Sets how many bytes of disk space the store's files may use. Initially there is no limit. */
void logstore_set_disk_limit(struct logstore *store, uint64_t bytes);
/* Reports the free inodes of the store's file system, and their reserve (inode_budget.h). While too
 * few are free, the store acts as on a full disk. */
void logstore_set_free_inodes(struct logstore *store, uint64_t free_inodes, uint64_t reserve);
/* Sets whether puts go to another node while this node has no disk space. All members must support
 * feature version 4. Initially off. */
void logstore_allow_forwarding(struct logstore *store, bool is_allowed);
/* Sets the list of deletions (deletion.h) whose lines the store removes from its files. */
void logstore_set_deletions(struct logstore *store, struct bytes list);
/* Returns a cluster time. The lines of all deletions created up to that time are gone from the
 * store's files. */
clk_ms logstore_purged_until(const struct logstore *store);
/* Returns how many bytes of disk space the store's files use. */
uint64_t logstore_used_bytes(const struct logstore *store);
/* Like logstore_used_bytes, but includes the space for a merge that is running or waiting. */
uint64_t logstore_claimed_bytes(const struct logstore *store);
/* Sets how much of the disk space that both stores share is free. A merge waits until that is
 * enough. Initially there is no limit. */
void logstore_set_free_bytes(struct logstore *store, uint64_t bytes);
/* Starts moving the samples in the files of `log_store` to `metric_store`. May be called again.
 * Neither store may be freed until both have stopped. */
void logstore_begin_migration(struct logstore *metric_store, struct logstore *log_store);

/* Handles a message from another node's log store. Malformed messages are dropped. */
void logstore_on_peer_message(struct logstore *store, raft_node_id from, struct bytes message);
/* Notifies the store that send() to `node` is worth retrying. */
void logstore_peer_writable(struct logstore *store, raft_node_id node);
void logstore_peer_lost(struct logstore *store, raft_node_id node);

/* The next four functions are documented in logstore_controller.h, as logstore_put_request,
 * logstore_controller_list_files, logstore_controller_has_own_lines and logs_damaged. */
void logstore_put(struct logstore *store, struct logstore_put_request *put);
struct logstore_file_info *logstore_list_files_in_range(const struct logstore *store, int64_t from,
                                                        int64_t to, size_t *ret_count);
bool logstore_has_all_own_lines(const struct logstore *store);
bool logstore_report_corrupt(struct logstore *store, const struct logstore_file_info *unit);
/* Like logstore_list_files_in_range, but lists only files that may have metric samples, and keeps
 * each of them on disk until logstore_unpin_file. */
struct logstore_file_info *logstore_pin_sample_files(struct logstore *store, int64_t from,
                                                     int64_t to, size_t *ret_count);
void logstore_unpin_file(struct logstore *store, const struct logstore_file_info *unit);
/* True if another node has one of this node's units with data from the time `from` on, and this
 * node does not, whatever the reason. */
bool logstore_lacks_own_unit_since(const struct logstore *store, int64_t from);
/* Returns whether `node`, which has not responded to the query, may have data in the query's scope
 * of which the responding nodes have no copy. The result cannot include data that `node` has
 * accepted since its last contact with a reachable member. */
bool logstore_may_lack_data_of(const struct logstore *store, raft_node_id node,
                               const struct logstore_query_scope *scope);
/* Opens the file of a segment or part for reading, as described at logstore_controller_open_file.
 * May be called on any thread. */
ERR_CHECKED enum err logstore_open_log_file(const struct logstore *store,
                                            const struct logstore_file_info *unit,
                                            struct part_or_segment_file *ret_file,
                                            struct err_note *note);
/* Returns the senders whose data this node has evicted. The list survives a restart. */
const struct logstore_evictions *logstore_evictions(const struct logstore *store);
/* Lists the time ranges of the corrupt files that were deleted from this node's disk and have no
 * known replica, and returns their number. Beyond `capacity` (> 0), the oldest are joined. */
size_t logstore_lost_ranges(const struct logstore *store, struct logstore_time_range *ret_ranges,
                            size_t capacity);
struct logs_status logstore_status(const struct logstore *store);
struct logstore_counts logstore_get_counters(const struct logstore *store);

#endif
