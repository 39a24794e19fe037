/* Declares the internals shared by the files of the payloads module.
 *
 *   payloads.c         lifecycle and metrics
 *   payloads_hooks.c   the table through which the node calls this module
 *   payloads_rows.c    which messages the stream rows still need
 *   payloads_write_buffer.c    the tail: the newest messages in memory, and writing them to block
 *   files payloads_read.c    reads on an edge thread: from the tail, block files or other replicas
 *   payloads_lane.c    requests between replicas
 *   payloads_completeness.c   controller thread: tracks which replicas have all messages
 *   payloads_offload.c   controller thread: which messages a nearly full disk need not store
 *   payloads_repair.c    controller thread: finds and fetches missing messages
 *   payloads_maintenance.c    controller thread: flushes the tail, reclaims space, scrubs
 *   payloads_truncate.c     startup: removes possibly wrong messages from the block files
 *   payloads_backup.c  export to and import from backups */
#ifndef PAYLOADS_PAYLOADS_PRIV_H
#define PAYLOADS_PAYLOADS_PRIV_H

#include "blocks/blocks.h"
#include "group/group.h"
#include "jobs/jobs.h"
#include "lanes/lanes.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "node/node_ext.h"
#include "offload/offload.h"
#include "payloads/payloads.h"
#include "payloads/payloads_node.h"
#include "payloads/payloads_rows.h"
#include "request_table/request_table.h"
#include "store/store.h"
#include "stream/stream.h"

#include <pthread.h>

enum {
    PAYLOADS_METRICS = 8
};

/* Message types on the LANES_PAYLOAD lane, sent as the first byte. */
enum payloads_message_type {
    PAYLOADS_MSG_READ = 1,
    PAYLOADS_MSG_READ_REPLY = 2,
    PAYLOADS_MSG_IS_COMPLETE = 3,
    PAYLOADS_MSG_COMPLETE = 4,
    PAYLOADS_MSG_INCOMPLETE = 5
};

/* Duration of one step of an incremental background job. */
#define PAYLOADS_STEP CLK_MS(20)

/* The payload state that belongs to one edge thread. */
struct payloads_thread_state {
    struct payloads *payloads;
    /* NULL before payloads_register_edge and after payloads_unregister_edge */
    struct node_edge *edge;
    struct lanes_handler lane;
    struct list reads;   /* unfinished reads, except those in `waiting` */
    struct list waiting; /* reads that are queued for a worker thread */
    uint32_t working;
    struct request_table requests; /* reads that wait for another replica */
    /* the node that most recently supplied missing messages */
    raft_node_id last_supplier;
    clk_ns logged_at;
    struct list peer_reads; /* requests from other nodes that are being served */
    uint32_t peer_read_count;
};

/* Marks a local replica that may lack messages and must be compared with its rows. */
struct payloads_repair_request {
    struct list link;
    raft_group_id group;
    uint64_t version; /* increases each time there is a new reason to compare */
    clk_ns due;       /* time of the next comparison */
    uint64_t missing; /* messages still missing after the last comparison */
    /* all other replicas reported that they lack the missing messages too */
    bool is_unrecoverable;
};

/* The payload store of one node. The apply thread, the edge threads, the controller thread and
 * worker threads share it. payloads_node.h lists the invariants. */
struct payloads {
    struct node *node;
    struct store *store;
    struct disk_loop *disk;
    struct block_store *blocks;

    /* held while writing or removing buffered messages; acquire it before `lock` */
    pthread_mutex_t writing;
    struct store_reader *writer_view;

    pthread_mutex_t lock; /* guards the fields up to the next blank line; held only briefly */
    struct map tails;
    struct list tail_list;
    struct stream_write_buffer *last_tail; /* cache of the tail most recently added to, or NULL */
    uint64_t put_bytes;                    /* total bytes ever added to the in-memory buffer */
    uint64_t tail_bytes;
    struct list pending_checks;
    struct list exports;
    struct list offloaded; /* see payloads_offload.c */
    uint64_t check_versions;
    uint64_t blocks_suspicions; /* value of blocks_stats.suspicions that was last handled */

    _Atomic uint32_t export_count;
    _Atomic raft_group_id loading;
    atomic_bool is_disk_low;
    _Atomic uint64_t fetched_bytes;
    _Atomic uint64_t unreadable;
    _Atomic uint64_t scrub_bytes;
    _Atomic uint64_t damages;
    _Atomic uint64_t damaged_files;

    struct payloads_thread_state edges[NODE_EDGES_MAX + 1];
    /* The following fields belong to the controller thread. */
    struct payloads_maintenance *maintenance;
    struct payloads_repair *repair;
    /* requests of payloads_peer_has_all_messages; at most one per member of each group */
    struct map queries;
    struct list query_list;
    /* number of incomplete replicas per node; any thread may read it */
    _Atomic uint32_t incomplete[NODE_ID_MAX + 1];
    /* this node's count of incomplete replicas, as last sent to each node */
    uint32_t announced[NODE_ID_MAX + 1];
    /* each metric uses either its gauge or its counter */
    struct metric_gauge gauges[PAYLOADS_METRICS];
    struct metric_counter counters[PAYLOADS_METRICS];
    struct metric_entry entries[PAYLOADS_METRICS];
};

/* payloads.c */
struct payloads_thread_state *payloads_get_thread_state(struct node_edge *edge);
ERR_CHECKED enum err payloads_dir_open(const char *data_dir, struct disk_loop **ret_disk,
                                       struct err_note *note);
ERR_CHECKED enum err payloads_blocks_open(struct disk_loop *disk, struct block_store **ret_blocks,
                                          struct err_note *note);
/* Updates the metrics, and reports corruption and incomplete replicas. The controller thread calls
 * it periodically. */
void payloads_update_metrics(struct payloads *payloads);

/* payloads_write_buffer.c */
/* Looks up a message in the in-memory buffer (the tail), and copies it into `to` unless `to` is
 * NULL. Returns false if the message is not there. The caller holds payloads->lock. */
bool payloads_get_buffered(struct payloads *payloads, const struct blocks_stream_key *key,
                           uint64_t seq, struct arena *to, struct bytes *ret_message);
/* Clears the bits of all messages that are in the in-memory buffer (the tail), so that only the
 * other messages remain in `spans`. */
void payloads_buffer_find_missing_seqs(struct payloads *payloads,
                                       const struct blocks_stream_key *key,
                                       struct blocks_seq_mask *spans, size_t count);
/* Flushes messages of `group` (0 means every group) from the in-memory buffer to block files.
 * Covers the committed messages that were added before put_bytes reached `upto`. This call blocks,
 * and returns the errors of blocks_append. In an offloaded group, confirmed messages are discarded
 * and the others stay in memory. */
ERR_CHECKED enum err payloads_flush_buffers(struct payloads *payloads, raft_group_id group,
                                            uint64_t upto, struct err_note *note);
/* Discards the buffered messages of `group`, or of all groups if `group` is 0. */
void payloads_drop_buffers(struct payloads *payloads, raft_group_id group);

/* payloads_read.c */
enum payloads_read_purpose {
    PAYLOADS_FOR_CLIENT,
    /* background repair; the caller itself reports messages that no replica has */
    PAYLOADS_FOR_REPAIR,
    /* Reads from this node only. A message that is not here yields ERR_CORRUPT, whether or not it
     * is live. */
    PAYLOADS_FOR_PEER
};

/* One read in progress. It belongs to the edge thread that started it, except that a worker thread
 * uses it while `working` is set. payloads_read.c lists its steps. */
struct payloads_read_state {
    struct list link;
    struct payloads_thread_state *at;
    struct payloads_read *read; /* the caller's request; NULL if the read was cancelled */
    enum payloads_read_purpose purpose;
    struct blocks_stream_key key;
    struct arena bytes;
    struct job job;
    bool working;
    struct blocks_read_request reader;
    struct loop_timer timer;
    /* The following fields are used while requesting messages from other replicas. */
    struct pending_request request;
    raft_node_id others[GROUP_MEMBERS_MAX + GROUP_REPLICAS_MAX];
    uint32_t other_count;
    uint32_t queried;
    bool missed_response; /* a replica that may have the missing messages did not respond */
    struct blocks_message *fetched;
    uint32_t fetched_count;
    /* The items of this read. Items that are not resolved yet have `err` set to ERR_CORRUPT. */
    uint32_t count;
    struct payloads_read_item items[];
};

/* Works like payloads_read. `purpose` selects whether other replicas are queried and whether
 * missing messages are logged. */
bool payloads_read_start(struct payloads_thread_state *at, enum payloads_read_purpose purpose,
                         struct payloads_read *read);
/* Handles another replica's response to the request identified by `ticket`. `response` is
 * positioned just after the ticket. */
void payloads_on_peer_response(struct payloads_thread_state *at, raft_node_id from, uint64_t ticket,
                               struct reader *response);
void payloads_on_peer_lost(struct payloads_thread_state *at, raft_node_id node);
void payloads_reads_stop(struct payloads_thread_state *at);

/* payloads_lane.c */
void payloads_lane_start(struct payloads_thread_state *at);
void payloads_lane_stop(struct payloads_thread_state *at);
/* Requests the read's unresolved items from node `to`. Returns the errors of lanes_send. */
ERR_CHECKED enum err payloads_request_from_peer(const struct payloads_read_state *state,
                                                raft_node_id to);
/* Decodes the next item of a replica's response, and sets *ret_has if that replica has the message.
 * Returns false at the end of the response. */
bool payloads_decode_next_peer_payload(struct reader *response, bool *ret_has,
                                       struct bytes *ret_message);

/* payloads_completeness.c */
/* Handles a message about replica completeness from another node. `what` is the message type (its
 * first byte), and `r` reads the rest. */
void payloads_on_replica_check_msg(struct payloads_thread_state *controller_thread,
                                   raft_node_id from, uint8_t what, struct reader *r);
/* Call this when the connection to `node` has closed. Discards the completeness information
 * exchanged with that node in both directions. */
void payloads_reset_peer_replica_checks(struct payloads *payloads, raft_node_id node);
/* Sends the number of this node's incomplete replicas to every node that does not have the current
 * value. */
void payloads_announce_incomplete(struct payloads *payloads, uint32_t incomplete);
void payloads_free_replica_checks(struct payloads *payloads);
/* Sends a completeness request or response. Send errors are ignored, because the request is
 * repeated. */
void payloads_send_replica_check_msg(struct payloads *payloads, raft_node_id to,
                                     enum payloads_message_type what, raft_group_id group,
                                     struct offload_request request);

/* payloads_offload.c */
void payloads_offload_tick(struct payloads *payloads);
void payloads_offload_stop(struct payloads *payloads);
/* Records that the replica on `from` has confirmed a request. */
void payloads_on_peer_confirmed_index(struct payloads *payloads, raft_node_id from,
                                      raft_group_id group, struct offload_request request);
/* Returns NULL unless this node leaves the group's new messages to the other voters. The caller
 * holds payloads->lock or is the controller thread. */
const struct offload_period *payloads_offload_period(struct payloads *payloads,
                                                     raft_group_id group);

/* payloads_repair.c */
void payloads_repair_start(struct payloads *payloads);
void payloads_repair_tick(struct payloads *payloads);
void payloads_repair_stop(struct payloads *payloads);
/* Works like payloads_schedule_repair for a data group. The caller holds payloads->lock. */
void payloads_schedule_repair_locked(struct payloads *payloads, raft_group_id group);
/* Makes the replicas that lacked messages retry fetching immediately. */
void payloads_retry_repairs_now(struct payloads *payloads);
/* Cancels the scheduled comparison of `group`, or of all groups if `group` is 0. */
void payloads_cancel_repairs(struct payloads *payloads, raft_group_id group);
/* True if the local replica is known to lack no message. With `or_unrecoverable`, also true if it
 * lacks only messages that no replica has. Callable from any thread. */
bool payloads_group_has_all_messages(struct payloads *payloads, raft_group_id group,
                                     bool or_unrecoverable);

/* payloads_truncate.c */
/* Truncates the block files as the "doubted" marker files require, then deletes the markers. Call
 * it before the node's threads start. Returns the errors of blocks_truncate. */
ERR_CHECKED enum err payloads_truncate_diverged(struct payloads *payloads, struct err_note *note);

/* payloads_backup.c */
/* Works like blocks_needed_seq_iterator.next for the messages that running backups need. If `any`
 * is set, merges them with the messages already in *span. */
bool payloads_next_needed_by_backup(struct payloads *payloads, const struct blocks_stream_key *key,
                                    uint64_t from, bool any, struct blocks_seq_mask *span);

/* payloads_maintenance.c */
void payloads_maintenance_start(struct payloads *payloads);
void payloads_maintenance_stop(struct payloads *payloads);

#endif
