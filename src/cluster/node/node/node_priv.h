/* Private data structures and functions of the node, shared only by the files of this directory.
 *
 *   node.c              starts and stops the threads
 *   node_open.c         opens the data directory and the engine
 *   node_core.c         the core thread: engine and peers on one loop; requests from edges
 *   node_apply.c        the apply thread: the store's only writer; fills the rings
 *   node_aside.c        sets aside a state that is ahead of a corrupt log
 *   node_remote_request.c  requests to other nodes
 *   node_backup.c       delivers the state as a file, in pieces
 *   node_edge.c         the edge threads: proposals, reading the ring, posts, events
 *   node_read.c         stale and consistent reads
 *   node_feed.c         watches
 *   node_held_snapshot.c  snapshots that are held for several iterations of an edge's loop
 *   node_lanes.c        connections between edges of different nodes, and frames sent over them
 *   node_cluster.c      the cluster's feature level, time and AP store, as seen by this node
 *   node_look.c         snapshots for long reads on another thread
 *   node_restore.c      replaces the whole cluster's state with a backup
 *   node_scrub.c        rereads snapshot files to find corruption
 *   node_snapshot.c     writes and installs snapshot files
 *   node_groups.c       opens, closes and lists replicas of data groups
 *   node_forward.c      data groups without a replica here: chooses a node, forwards writes
 *   node_hand_over.c    transfers leadership before the node stops
 *   node_members.c      requests from other threads about peers and the Raft configuration
 *   node_peers.c        the other nodes' addresses: from flags, the `peers` file, the table
 *   node_others.c       checks whether other nodes have what this disk has lost
 *   node_join.c         joins a running cluster when the data directory is empty
 *   node_room.c         monitors free disk space and acts before it runs out
 *   node_status.c       the status that the core thread publishes to all threads
 *
 *   edge --core_msg--> core --apply_work--> apply --batch--> edge
 *     ^------------------edge_msg-|   ^----applied---| */
#ifndef NODE_NODE_PRIV_H
#define NODE_NODE_PRIV_H

#include "ap_store_queue/ap_store_queue.h"
#include "cluster_clock/cluster_clock.h"
#include "commit_file/commit_file.h"
#include "disk/claims.h"
#include "disk/disk.h"
#include "disk/identity.h"
#include "jobs/jobs.h"
#include "lanes/lanes.h"
#include "level/level.h"
#include "loop/inbox.h"
#include "machine/machine.h"
#include "metrics/metrics.h"
#include "node/node.h"
#include "node/node_ext.h"
#include "peers/peers.h"
#include "secret/secret.h"
#include "store/snapshot_file.h"
#include "store/store.h"
#include "transfer/transfer.h"
#include "wal/wal.h"

#include <pthread.h>
#include <semaphore.h>

enum {
    META_GROUP = 1,
    EDGES_MAX = NODE_EDGES_MAX + 1, /* including the controller thread */
    INBOX_ITEMS = 8192,
    /* smaller: the controller thread has few messages, and slots cost memory */
    CONTROLLER_THREAD_INBOX_ITEMS = 1024,
    EDGE_PENDING_MAX = 32768,
    EDGE_READERS = 4,
    EDGE_WATCHES_MAX = 200000,
    /* Maximum number of batches waiting for an edge. Beyond it the edge counts as lagging and
     * receives only proposal results, not changes. */
    EDGE_BACKLOG_MAX = 4096,
    APPLY_ENTRIES_PER_TXN = 8192,
    /* A tag is the ID of an edge's request. Its prefix is the edge's number plus 1. Released nodes
     * route their responses by that prefix. */
    TAG_EDGE_SHIFT = REQUEST_PREFIX_SHIFT,
};

static inline raft_group_id node_group_of(const struct node_call *call)
{
    return call->group != 0 ? call->group : META_GROUP;
}

/* ---- messages between threads; allocated on the heap, freed by the receiver ------------------ */

enum core_msg_kind {
    CORE_PROPOSE,
    CORE_READ,
    CORE_FRAME,
    CORE_APPLIED,
    CORE_ASK,
    CORE_DIGEST,
    CORE_LEVEL,
    CORE_FATAL,
    CORE_BACKUP,
    CORE_BACKUP_NEXT,
    CORE_BACKUP_END,
    CORE_PEERS,
    CORE_JOINED,
    CORE_CHANGE,
    CORE_TRANSFER,
    CORE_GROUP,
    CORE_GROUPS,
    CORE_TIDY,
    CORE_LANE_LOST,
};

struct core_msg {
    enum core_msg_kind kind;
    raft_group_id group;
    uint16_t command_kind; /* for CORE_PROPOSE */
    uint8_t frame_kind;    /* for CORE_FRAME */
    raft_node_id to;       /* for CORE_FRAME, CORE_TRANSFER and CORE_LANE_LOST */
    /* Identifies the request for CORE_PROPOSE, CORE_READ, the CORE_BACKUP kinds, CORE_TRANSFER and
     * CORE_GROUPS. Holds the ticket for CORE_JOINED and CORE_LANE_LOST, and an enum
     * node_group_order for CORE_GROUP. */
    uint64_t tag;
    /* A log index for CORE_APPLIED, CORE_DIGEST and CORE_BACKUP; the expected configuration index
     * for CORE_CHANGE; the feature level for CORE_LEVEL. */
    uint64_t index;
    struct table_digest digest; /* for CORE_DIGEST */
    clk_ns deadline;            /* for CORE_PROPOSE */
    enum err err;               /* for CORE_FATAL */
    uint32_t principal_len;     /* for CORE_PROPOSE */
    /* Length of the body for CORE_PROPOSE, CORE_FRAME, CORE_PEERS, CORE_JOINED and CORE_CHANGE, or
     * of the message text for CORE_FATAL. */
    uint32_t body_len;
    uint8_t trace_id[16]; /* for CORE_PROPOSE */
    bool leaves_room;     /* for CORE_PROPOSE; see struct node_call */
    /* The principal, followed by the body. The body is a struct node_peers for CORE_PEERS and a
     * struct raft_config for CORE_CHANGE. */
    uint8_t bytes[];
};

enum edge_msg_kind {
    EDGE_PROPOSAL_FAILED,
    EDGE_READ_READY,
    EDGE_EVENT,
    EDGE_FRAME,
    EDGE_ANSWER,
    EDGE_PEER_DOWN,
    EDGE_BACKUP,
    EDGE_TRANSFER,
    EDGE_GROUPS,
    EDGE_LANE,       /* a new lane; the body is a struct peers_lane followed by its `first` bytes */
    EDGE_LANES_DOWN, /* all lanes to the node `from` are down */
};

struct edge_msg {
    struct list link; /* queues the message while the edge's inbox is full */
    enum edge_msg_kind kind;
    enum err err;
    enum node_event event;
    raft_node_id from;
    uint8_t frame_kind;
    uint64_t tag;
    uint64_t index;
    uint64_t size; /* size of a backup's file */
    uint32_t body_len;
    _Alignas(8) uint8_t body[];
};

enum apply_job_kind {
    APPLY_ENTRIES,
    APPLY_INSTALL, /* load the snapshot file for `index` instead of applying entries */
    APPLY_DROP,    /* the replica was closed: delete its rows */
};

struct apply_work {
    struct list link; /* queues the work while the apply thread's inbox is full */
    enum apply_job_kind kind;
    raft_group_id group;
    raft_index index;
    uint32_t count;
    struct engine_entry entries[];
};

struct group_index {
    raft_group_id group;
    raft_index index;
};

/* The changes and results that one transaction of the apply thread sends to one edge. */
struct batch {
    struct list link;
    uint64_t number; /* the transaction's number */
    bool lost_changes;
    bool is_urgent;   /* has a result, or a change that a watch other than a lazy one may want */
    struct buf items; /* encoded as described in node_feed.c */
};

/* ---- per-thread state ------------------------------------------------------------------------ */

/* The core thread's sending side of an edge's inbox. */
struct edge_out {
    struct list waiting;
    bool wake;
};

/* A snapshot that all reads of one loop iteration share until something newer is committed. */
struct edge_view {
    struct store_reader *reader;
    bool open;
    raft_group_id group; /* the group whose tables `txn` shows; 0 if none yet */
    struct table_txn txn;
    uint64_t index; /* applied index of the snapshot */
};

/* The distinct lengths of a table's watched prefixes, shortest first. */
struct watch_lengths {
    struct watch_length {
        size_t len;
        uint32_t sets; /* number of watch sets with a prefix of this length */
    } *at;

    size_t count;
};

/* An edge thread or the controller thread: its loop, inboxes, and pending requests and watches. */
struct node_edge {
    struct node *node;
    uint32_t number;
    struct loop *loop;
    pthread_t thread;
    struct loop_hook hook;
    struct loop_inbox to_core; /* consumed by the core thread */
    struct loop_inbox from_core;
    struct loop_inbox from_apply;
    bool wake_core;
    struct request_table proposals; /* of struct node_proposal */
    /* The receiving end of the ring from the apply thread. */
    struct list batches; /* taken from the inbox but not yet delivered */
    _Atomic uint64_t backlog;
    bool telling;
    atomic_bool waits; /* the edge must be woken after every commit, whatever it changed */
    /* Controller thread only: the number of a transaction whose changes may be incomplete because a
     * table was first watched while it ran; 0 if there is none. */
    uint64_t missed;
    /* Reads. */
    /* a read started inside another read uses the next view */
    struct edge_view views[EDGE_READERS];
    uint32_t view_depth;
    struct list reads_new;            /* reads for which no read index has been requested yet */
    struct request_table read_rounds; /* of struct read_round */
    struct list reads_again;          /* reads that found no leader; retried at `read_retry_at` */
    struct list held;                 /* list of struct node_held */
    uint32_t held_count;
    struct loop_timer read_timer;
    clk_ns read_timer_at;
    clk_ns read_retry_at;
    /* Watches. */
    /* struct watch_set by table and key, for both exact and prefix watches */
    struct map watch_sets;
    struct watch_lengths prefix_lengths[TABLE_LAST + 1];
    uint64_t changes_told;
    uint32_t watch_count;
    /* by table: the number of watches that are not lazy; the apply thread reads it */
    atomic_int urgent_watches[TABLE_LAST + 1];
    struct hash_seed seed;
    struct list listeners;
    struct changes *changes;
    struct news *news;
    struct topics *topics;
    struct token_cache *callers;
    struct broker *broker;
    struct lanes *lanes;
    struct request_table backups;   /* of struct node_backup */
    struct request_table transfers; /* of struct node_transfer */
    struct request_table asks;      /* of struct node_ask */

    struct node_frame_lane_handler {
        struct lanes_handler handler;
        struct node_edge *edge;
        uint8_t frame; /* enum peers_frame_kind */
    } frame_lanes[LANES_KINDS];

    struct list passes; /* list of struct pass: pending writes forwarded to other nodes */
    struct list guests; /* list of the pending struct write_forwarded_from_peer */
    /* struct group_forward_target: the node used for each group without a replica here */
    struct map group_vias;
    clk_ns down_at[NODE_ID_MAX + 1]; /* when the connection to each peer last closed */
    struct request_table group_asks; /* of struct node_groups_ask */
    struct list restores;            /* list of struct node_restore_run */
    struct jobs *jobs;
    bool resting; /* the edge no longer uses the core thread or the store; see node_edge_rest */
    /* Callbacks posted by other threads. */
    pthread_mutex_t post_lock;
    struct list posts;
    _Atomic bool has_posts;
};

/* The state of the core thread, which runs Raft and the peer connections. */
struct node_core {
    struct loop *loop;
    pthread_t thread;
    struct loop_hook hook;
    struct loop_timer timer;
    struct loop_inbox from_apply;
    struct edge_out outs[EDGES_MAX];
    struct list works; /* work queued for the apply thread while its inbox is full */
    struct store_reader *reader;
    bool wake_apply;
    bool running; /* the threads have been started */
    bool stopping;
    bool peers_closed;
    atomic_bool hand_over;  /* set while node_hand_over waits for `handed_over` */
    clk_ns hand_over_until; /* deadline of the leadership transfer; 0 if it has not started */
    sem_t handed_over;
    clk_ns published_at;
    struct node_digest digests[NODE_DIGESTS]; /* as in struct node_status */
    struct node_status status;                /* the status that is being built for publication */
};

/* The state of the apply thread, including the write transaction in progress. */
struct node_apply {
    struct loop *loop;
    pthread_t thread;
    struct loop_inbox from_core;
    struct machine machine;
    struct catalog *catalog;
    struct apply_sink sink;
    clk_ms time_ms;                /* time of the entry that is being applied */
    struct batch *open[EDGES_MAX]; /* each edge's batch for the current transaction */
    struct list waiting[EDGES_MAX];
    bool told[EDGES_MAX]; /* the edge has been sent something urgent since it was last woken */
    bool told_lazily[EDGES_MAX]; /* the edge has been sent anything since it was last woken */
    struct loop_timer retry;     /* set while messages are waiting to be sent */
    struct apply_work *work;     /* the work item that is partly applied */
    uint32_t work_at;
    struct table_txn tables; /* the current transaction's view of the group `bound` */
    raft_group_id bound;
    struct group_index *done; /* the groups and indices that the current transaction has applied */
    size_t done_count;
    size_t done_size;
    clk_ns until;           /* after this time the current transaction takes no more entries */
    raft_group_id dropping; /* the group whose rows are being deleted; 0 if none */
    bool replaced;          /* a restore replaced the state of a group in `done` */
    bool level_stale;       /* the feature level must be reread after the next commit */
    bool running;           /* the apply thread has been started */
    bool dead;
};

/* State of the disk space monitor (node_room.c). It belongs to the controller thread, except for
 * the field protected by status_lock. */
struct node_disk_room {
    struct node_room seen; /* written under status_lock */
    clk_ns tidy_at;     /* earliest time at which to request another early snapshot to free space */
    uint64_t most_free; /* the most free bytes that were seen since that request */
    struct metric_gauge free;
    struct metric_gauge reserve;
    struct metric_gauge state;
    struct metric_gauge state_limit;
    struct metric_entry entries[4];
};

/* node_remote_request.c */
/* Sends a request frame of any kind to another node. ask->to and ask->time must be set. Error:
 * ERR_FULL. */
ERR_CHECKED enum err node_remote_send(struct node_ask *request, struct node_edge *edge,
                                      uint8_t frame_kind, const struct buf *question);
/* Fails all pending requests to `peer` after the connection to it has closed. */
void node_ask_lost(struct node_edge *edge, raft_node_id peer);
/* Responds "busy" to a request that arrives while no handler is registered. Runs on the controller
 * thread. */
void node_remote_reply_busy(struct node_edge *edge, raft_node_id from, struct bytes question);
/* Responds "busy" to a request because the controller thread is overloaded. Runs on the core
 * thread. */
void node_ask_refuse(struct node *node, raft_node_id from, struct bytes question);
/* Handles a PEERS_FRAME_TRANSFER. Returns ERR_BAD_INPUT if the frame is malformed. */
ERR_CHECKED enum err node_transfer_receive(struct node *node, raft_node_id from,
                                           struct bytes frame);
void node_ask_on_msg(struct node *node, const struct core_msg *msg);
/* Routes a response frame to the edge that sent the request. Returns ERR_BAD_INPUT if the frame is
 * malformed. */
ERR_CHECKED enum err node_ask_answered(struct node *node, raft_node_id from, struct bytes frame);
/* Completes the request `tag` if it is pending and was sent to the node `from`. */
void node_ask_told(struct node_edge *edge, raft_node_id from, uint64_t tag, enum err err,
                   struct bytes answer);

/* node_forward.c */
/* Starts accepting writes that other nodes forward to this node's groups. They are handled on the
 * controller thread. */
void node_pass_start(struct node *node);
/* Frees the edge's state for forwarded writes. Call it after the edge's loop has stopped. */
void node_pass_done(struct node_edge *edge);
/* Finds the node through which to write to the group, and stores it in *ret_via as for
 * node_call.via. Errors: ERR_NOT_FOUND (no such group), ERR_NO_LEADER (no replica is reachable
 * now). */
ERR_CHECKED enum err node_group_place(struct node_edge *edge, raft_group_id group,
                                      raft_node_id *ret_via);
/* Implements node_propose for a group without a replica here, by forwarding the write to
 * call->via. */
ERR_CHECKED enum err node_pass(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                               struct bytes body, uint64_t id);
/* Completes the proposal identified by `tag`, if its caller is still waiting. */
void node_proposal_end(struct node_edge *edge, uint64_t tag, enum err err,
                       const struct node_result *result);

/* node_aside.c */
struct node_repair_leftover_cleanup {
    struct loop_timer timer;
    struct job job;
    bool wanted;  /* a log is being repaired, so the state that was set aside is still needed */
    bool removed; /* result of `job`: the state that was set aside has been removed */
    bool over;    /* nothing is left to do */
};

/* Bit flags that say which part of the node's state has diverged. */
enum node_divergence {
    WRONG_META = 1, /* the meta group's rows; installing a snapshot of that group repairs them */
    WRONG_UNTIL_START = 2 /* any other part; only a restart repairs it */
};

/* A running node. node_start creates it, node_let_go ends all threads but the edges, and node_stop
 * frees it. */
struct node {
    struct node_cfg cfg;
    uint8_t key[NODE_KEY_BYTES];
    struct metrics_set metrics;
    struct disk_loop *disk;
    struct identity identity;
    struct claims claims;
    struct wal *wal;
    struct store *store;
    struct snapshot_dir *snapshots;
    struct payloads *payloads;
    bool lacks_state; /* At startup, a group that no other node holds had no usable snapshot. */
    struct engine *engine;
    struct peers *peers;
    uint8_t *sides; /* node_cfg.cuts_file mapped into memory, or NULL */
    struct workers *workers;
    struct jobs *jobs; /* the core thread's queue for blocking work */
    struct transfer *transfer;
    struct node_core core;
    struct node_apply apply;
    struct node_edge *edges; /* the last edge is the controller thread */
    uint32_t edge_count;
    /* One bit for each table that the controller thread watches. That thread is not notified of
     * other tables, so that client writes do not wake it. */
    _Atomic uint64_t followed;
    bool let_go; /* node_let_go has run: only the edge threads remain */
    struct node_frame_handler *_Atomic frame_handlers[PEERS_FRAME_KINDS];
    struct node_frame_handler pass_handler;
    struct node_peers_file *peers_file; /* NULL until node_peers_start has run */
    struct commit_file *commit_file;    /* NULL if the `commit` file could not be opened */
    struct cluster_clock *clock;        /* the edge threads read it until the node is freed */
    struct health *_Atomic health;
    struct discovery *_Atomic discovery;
    struct problem_monitor *_Atomic problem_monitor;
    struct soft_queue soft;
    uint64_t ap_notified_count; /* ap_queue_applied_count at the last NODE_EVENT_SOFT */
    _Atomic uint64_t side; /* node_side.heard in the high 32 bits, node_side.members in the low */
    _Atomic uint64_t whole_until;
    _Atomic uint64_t restore_bytes[NODE_RESTORE_STAGES];
    void (*on_fatal)(void *self, enum err why, const char *text);
    void *on_fatal_self;
    /* ERR_OK, or the error that stopped the node. Protected by status_lock, as is on_fatal. */
    enum err fatal;
    char fatal_text[ERR_NOTE_MAX + 64];
    struct node_snapshot_job *snapshot_job;
    /* list of struct snapshot_want: groups waiting to write a snapshot */
    struct list snapshot_wants;
    struct list snapshot_asks;  /* list of struct snapshot_ask: peers that need a snapshot file */
    struct list snapshot_drops; /* list of struct drop_job: snapshot files that are being removed */
    struct node_repair_leftover_cleanup aside;
    struct write_back *write_back; /* belongs to the core thread; may be NULL */
    uint64_t counted_entries;      /* for `write_back`: the sum of all groups' applied indexes */
    uint64_t counted_commits;      /* the store's commits when that sum was computed */
    struct node_scrub *scrub;      /* NULL if scrubbing is disabled */
    _Atomic uint64_t scrub_added_bytes; /* these three are the sums of node_add_scrub_stats */
    _Atomic uint64_t scrub_added_found;
    _Atomic uint64_t scrub_added_repaired;
    struct list backups; /* list of struct node_backup_job; used by the core thread */
    /* pending for a short time after writing a snapshot has failed */
    struct loop_timer snapshot_retry;
    atomic_uint diverged; /* enum node_divergence bits; while any is set, no reads are served */
    /* the apply thread is replacing the store's rows from a snapshot file */
    atomic_bool installing;
    _Atomic uint64_t committed; /* the meta group's index that is visible in the store */
    _Atomic uint64_t shown;     /* number of the newest transaction that is visible in the store */
    _Atomic uint32_t level;     /* the feature level in the visible state */
    _Atomic bool young;         /* see node_is_young */
    bool is_restarted;          /* this is not the directory's first start */
    uint32_t awaited_level;     /* the feature level that ends `young`; constant after the start */
    _Atomic uint64_t groups_version;
    /* The last attempt to open a replica found no free slot. Used by the core thread. */
    bool groups_full;
    _Atomic uint32_t leader; /* 0 if no leader is known */
    _Atomic bool leads;
    _Atomic uint64_t leader_heard; /* time of the last contact with the leader, as clk_ns */
    /* Since when no leader can be elected, as clk_ns; 0 if there is a leader or may soon be one. */
    _Atomic uint64_t cut_off_since;
    _Atomic uint64_t peer_heard[NODE_ID_MAX + 1];
    _Atomic uint64_t suspicion_contact[NODE_ID_MAX + 1]; /* the same on the suspicion clock */
    pthread_mutex_t status_lock;
    struct node_status status;
    char members_wait[NODE_REFUSED_MAX]; /* protected by status_lock */
    struct node_rise rise;               /* protected by status_lock */
    struct node_soft_status soft_status; /* protected by status_lock */
    struct node_disk_room disk_room;
    _Atomic uint8_t refuses_data;           /* enum node_lack */
    _Atomic uint8_t rooms[NODE_ID_MAX + 1]; /* enum node_storage_space_status, by node id */
    atomic_bool crowded[NODE_ID_MAX + 1];   /* see node_note_crowded */
    struct secret_ring new_secret;          /* protected by status_lock */
    atomic_bool has_new_secret;             /* set until the core thread has taken `new_secret` */
};

/* node_open.c */
/* Opens the identity, WAL, state and engine. Call it before the threads start. The errors are those
 * of node_start. */
ERR_CHECKED enum err node_open(struct node *node, struct err_note *note);

/* node_core.c */
ERR_CHECKED enum err node_core_start(struct node *node, struct err_note *note);
/* Releases the core thread's resources. Call it after the threads have ended. */
void node_core_stop(struct node *node);
struct engine_env node_core_env(struct node *node);
void node_core_fatal(struct node *node, enum err why, const char *text);
/* Sends a response to the edge that issued `tag`. */
void node_core_answer(struct node *node, enum edge_msg_kind kind, uint64_t tag, enum err err,
                      uint64_t index);
/* Passes a received frame to the controller thread's handler for that kind. The frame may be
 * dropped. */
void node_core_frame(struct node *node, raft_node_id from, uint8_t kind, struct bytes body);
void node_core_to_edge(struct node *node, uint32_t edge, struct edge_msg *msg);
/* Allocates a message for an edge, with space for a body of `size` bytes. */
struct edge_msg *node_core_edge_msg_new(enum edge_msg_kind kind, size_t size);
void node_core_backup_piece(struct node *node, uint64_t tag, enum err err, raft_index index,
                            uint64_t size, struct bytes piece);
struct core_msg *node_core_msg_new(enum core_msg_kind kind, size_t extra);

/* Returns the time of the group's last applied entry, or 0 if there is none. */
clk_ms node_core_applied_time(void *self, raft_group_id group);

/* node_members.c */
void node_members_on_msg(struct node *node, const struct core_msg *msg);
void node_members_on_join(struct node *node, uint64_t ticket, struct bytes body);
void node_members_transferred(struct node_edge *edge, uint64_t tag, enum err err);

/* node_aside.c */
/* Closes the store and moves its state aside, so that the next open creates an empty store. Called
 * while the node opens. */
ERR_CHECKED enum err node_aside_keep(struct node *node, struct err_note *note);
/* Schedules the removal of the state that was set aside, if no log is being repaired. The core
 * thread calls it when a replica has changed. */
void node_aside_changed(struct node *node);

/* node_others.c */
/* True if the group has another voter, which has the data that this disk lacks. Called while the
 * node opens, once the store is open. */
bool node_others_have(struct node *node, const struct raft_boot *boot);

/* node_peers.c */
/* True if the configuration or the `peers` file names any other node. */
bool node_peers_named(const struct node *node);
/* Maps node_cfg.cuts_file into memory, if it is set. The mapping lasts until the edge threads have
 * ended. Error: ERR_BAD_INPUT. */
ERR_CHECKED enum err node_sides_open(struct node *node, struct err_note *note);
void node_sides_free(struct node *node);
/* Reads the `peers` file. Call it before the threads start. Returns ERR_CORRUPT if the file is
 * malformed. */
ERR_CHECKED enum err node_peers_open(struct node *node, struct err_note *note);
/* Writes the `peers` file synchronously. Used by a starting node that has just learned the list of
 * members. */
ERR_CHECKED enum err node_peers_write(struct node *node, const struct node_peer_cfg *list,
                                      uint32_t count, struct err_note *note);
/* Opens the peer port and dials the nodes listed in the flags and in the `peers` file. */
ERR_CHECKED enum err node_peers_start(struct node *node, const struct peers_env *env,
                                      struct err_note *note);
/* Updates the known peers from the member table. Runs on the core thread. */
void node_peers_set(struct node *node, const struct node_peers *peers);
/* Periodically sends the known node addresses to the peers. The core thread calls it in each loop
 * iteration. */
void node_peers_turn(struct node *node, clk_ns now);
/* Handles a peer's list of node addresses. Returns ERR_BAD_INPUT if it is malformed. */
ERR_CHECKED enum err node_peers_book(struct node *node, struct bytes body);
void node_peers_free(struct node *node);

/* Announces this node's peer address to the other members if it has changed. Called at startup if
 * the data directory belongs to a cluster. `known` holds the addresses last seen in the member
 * table. */
void node_tell_address(struct node *node, const struct node_peers *known);
/* Announces this node's peer address to the other members while the node is running. Runs on the
 * core thread and does not block. */
void node_tell_address_again(struct node *node);
/* Asks a peer to add this initial member, in case the cluster has bootstrapped without it. Runs on
 * the core thread, and does not block. */
void node_ask_admission(struct node *node);

/* node_cluster.c */
/* Starts the cluster clock. Call it after the first status has been published. */
void node_clock_start(struct node *node);
/* Implements engine_env.time_lead. `context` is the node. */
clk_ms node_clock_lead_ms(void *context, raft_group_id group, clk_ms last_ms);
/* Emits NODE_EVENT_SOFT if it is due, and sends the queued AP store updates to the apply thread.
 * The controller thread calls it at the end of each loop iteration. */
void node_soft_turn(struct node *node);
/* Reads the cluster's feature level from the store. Returns ERR_MISMATCH if the level is higher
 * than this binary supports. */
ERR_CHECKED enum err node_level_look(struct node *node, struct err_note *note);
/* Implements engine_env.level_rose: records the new feature level on disk and disconnects peers
 * that do not support it. Runs on the core thread. */
void node_level_rose(struct node *node, uint32_t level);

/* node_lanes.c */
/* Hands a new lane connection to the edge that it is for. Runs on the core thread. */
void node_lane_made(struct node *node, const struct peers_lane *lane);
void node_lanes_down(struct node *node, raft_node_id peer);
/* Handles an EDGE_LANE or EDGE_LANES_DOWN message on the edge thread. */
void node_lanes_on_msg(struct node_edge *edge, const struct edge_msg *msg);
/* Releases the lane in an EDGE_LANE message that no edge will handle. Call it instead of
 * node_lanes_on_msg. */
void node_lanes_refuse(const struct edge_msg *msg);
/* Registers the edge's lane handlers, so that frames received over lanes reach their frame
 * handlers. */
void node_frames_init(struct node_edge *edge);
/* Dispatches a frame to its handler, whether it arrived over a lane or through the core thread. */
void node_frame_told(struct node *node, raft_node_id from, uint8_t kind, struct bytes body);
/* Sends a frame like node_frame_send, but only over a lane. Returns ERR_CLOSED if there is no
 * suitable lane. */
ERR_CHECKED enum err node_frame_send_by_lane(struct node_edge *edge, raft_node_id to, uint8_t kind,
                                             struct bytes body);
/* Implements lanes_cfg.lost: reports a closed lane to the core thread. Returns false if the call
 * must be repeated later. */
bool node_lane_lost(void *edge, raft_node_id peer, uint64_t ticket);

/* node_join.c */
/* Joins a cluster if the data directory belongs to none and the configuration says to join. Call it
 * before the identity is opened. After a join, want->node_id, want->new_storage_id and *ret_cluster
 * are set. */
ERR_CHECKED enum err node_join(struct node *node, struct identity_want *want, uint64_t *ret_cluster,
                               struct err_note *note);

/* Advances the leadership transfer before shutdown (node_hand_over.c). The core thread calls it
 * before engine_turn. */
void node_hand_over_turn(struct node *node, clk_ns now);

/* node_room.c */
/* Initializes the disk space monitor. Call it before the edge threads and frontends start. */
void node_room_init(struct node *node);
/* Takes a snapshot early so that the log and old files can be deleted. Runs on the core thread when
 * disk space is low. */
void node_room_tidy(struct node *node);

/* node_apply.c */
ERR_CHECKED enum err node_apply_start(struct node *node, struct err_note *note);
void node_apply_stop(struct node *node);
/* Passes work from the core thread to the apply thread. Returns false if the inbox is full; retry
 * in the next loop iteration. */
bool node_apply_submit(struct node *node, struct apply_work *work);

/* node_edge.c */
ERR_CHECKED enum err node_edge_start(struct node *node, uint32_t number, struct err_note *note);
/* Connects the edges to each other with lanes. Call it after node_edge_start for all edges and
 * before any node_edge_run. */
void node_edges_meet(struct node *node);
void node_edge_run(struct node_edge *edge);
/* Returns the capacity of the edge's inboxes: the most messages that can be queued to or from
 * it. */
size_t node_edge_inbox_items(const struct node_edge *edge);
/* Detaches the edge from the core thread and the store; its loop keeps running. Call it from
 * another thread. It blocks until the edge thread has detached. */
void node_edge_rest(struct node_edge *edge);
void node_edge_stop(struct node_edge *edge);
ERR_CHECKED enum err node_edge_to_core(struct node_edge *edge, struct core_msg *msg);
/* Delivers the edge's pending changes and results up to transaction `upto`, the newest that the
 * caller can see. */
void node_edge_tell(struct node_edge *edge, uint64_t upto);
void node_edge_event(struct node_edge *edge, enum node_event event);

/* node_feed.c */
void node_feed_put_change(struct batch *batch, raft_group_id group,
                          const struct apply_change *change);
/* True if the edge must be woken at once for this change. A watch that is being added meanwhile may
 * be missed; its callback is then at most INBOX_POLL_EVERY late. */
bool node_feed_is_awaited(const struct node_edge *edge, const struct apply_change *change);
/* Adds to the batch a notice that all rows of a data group were replaced or removed. */
void node_feed_put_replaced(struct batch *batch, raft_group_id group, uint64_t index);
void node_feed_put_result(struct batch *batch, uint64_t tag, uint64_t index,
                          const struct machine_result *result);
/* Delivers all items of a batch to the edge's watches and pending proposals. */
void node_feed_tell(struct node_edge *edge, const struct batch *batch);
void node_feed_result(struct node_edge *edge, uint64_t tag, const struct node_result *result);
/* Frees the edge's watch state, once no watches are in use. */
void node_watch_done(struct node_edge *edge);

/* node_read.c */
/* True if a view of the meta group with this applied index shows an incomplete state, because a
 * snapshot is being installed. */
bool node_read_is_partial(const struct node *node, uint64_t index);
void node_read_init(struct node_edge *edge);
void node_read_done(struct node_edge *edge);
/* Handles the core thread's response to one round of read index requests. */
void node_read_round(struct node_edge *edge, uint64_t round, enum err err, uint64_t index);
/* Requests a read index for the new reads, and completes the reads whose index has been applied. */
void node_read_turn(struct node_edge *edge);

/* node_snapshot.c */
/* Requests a snapshot file of the group's state, to be written now or after those of other groups.
 * Returns false if writing a snapshot has just failed, or if the group no longer has a replica
 * here. */
bool node_snapshot_write(struct node *node, raft_group_id group);
/* Starts writing the group's snapshot file. Only the engine may call this; other code uses
 * node_snapshot_write. */
void node_snapshot_begin(struct node *node, raft_group_id group);
/* Implements engine_env.messages_sync: makes the group's applied messages durable before a snapshot
 * replaces the log. */
bool node_snapshot_sync(struct node *node, raft_group_id group, uint64_t ticket);
void node_snapshot_send(struct node *node, raft_group_id group, raft_node_id to,
                        raft_index at_least);
void node_snapshot_sent(struct node *node, raft_group_id group, raft_node_id to, enum err err);
/* Deletes the group's snapshot files, after its replica was closed. */
void node_snapshot_drop(struct node *node, raft_group_id group);
/* True while the group's snapshot files are being deleted. No new replica of the group may be
 * opened meanwhile, or its files would be deleted too. */
bool node_snapshot_is_dropping(struct node *node, raft_group_id group);
/* Frees the snapshot state. Call it when no job is in progress any more. */
void node_snapshot_done(struct node *node);

/* Selects the snapshot files from which a group's state may be loaded. */
struct node_state_file {
    raft_group_id group;
    bool (*fits)(const struct raft_snapshot_meta *meta, const void *context);
    const void *context;
};

/* Replaces the group's rows with the newest intact snapshot file for which file->fits is true. Call
 * it on the apply thread, or before that thread starts. */
ERR_CHECKED enum err node_snapshot_load(struct node *node, const struct node_state_file *file,
                                        raft_index *ret_index, struct err_note *note);

/* Arguments of node_snapshot_rebuild, which the core thread calls when a group's state is wrong.
 * The node stops, and the next start rebuilds the state from the log and the snapshot files. Files
 * up to index `sound` and the file with index `received` are kept; the group's other files are
 * deleted. */
struct node_rebuild {
    raft_group_id group;
    raft_index sound;
    raft_index received; /* 0 if there is no such file */
    const char *text;    /* message for the operator */
};

void node_snapshot_rebuild(struct node *node, const struct node_rebuild *what);

/* node_groups.c */
void node_groups_on_msg(struct node *node, const struct core_msg *msg);
void node_groups_told(struct node_edge *edge, const struct edge_msg *msg);
/* Call when a group's role, leader, term or members have changed, or when a replica was opened or
 * closed. */
void node_groups_changed(struct node *node);

/* node_room.c. Returns the result of write_back_start for the node's store and core thread. */
struct write_back *node_start_write_back(struct node *node);

/* node_scrub.c. These functions run on the core thread. */
void node_scrub_start(struct node *node);
/* Frees the scrubber. Call it when no job is in progress any more. */
void node_scrub_stop(struct node *node);
/* Notifies the scrubber that a snapshot file was written. */
void node_scrub_written(struct node *node, const struct snapshot_info *info);
/* True if a snapshot file of the group was found corrupt and no newer intact file exists yet. */
bool node_scrub_distrusts(const struct node *node, raft_group_id group);
/* Notifies the scrubber that the group's snapshot files were deleted. */
void node_scrub_dropped(struct node *node, raft_group_id group);
/* Fills in the scrubber's statistics. Leaves them zero if scrubbing is disabled. */
void node_scrub_status(struct node *node, struct node_scrub_status *ret_status);

/* node_backup.c. These functions run on the core thread, except node_backup_piece, which runs on an
 * edge thread. */
void node_backup_begin(struct node *node, const struct core_msg *msg);
void node_backup_more(struct node *node, uint64_t tag);
void node_backup_end(struct node *node, uint64_t tag);
/* Notifies waiting backups that a snapshot file up to `index` was written or, if `ok` is false,
 * that writing it failed. */
void node_backups_written(struct node *node, raft_group_id group, bool ok, raft_index index);
/* Frees all backups. Call it when no job is in progress any more. */
void node_backups_free(struct node *node);
void node_backup_piece(struct node_edge *edge, const struct edge_msg *msg);

/* node_restore.c */
/* Frees the edge's restores. Call it after the edge's thread has ended. */
void node_restores_free(struct node_edge *edge);

/* node_status.c */
void node_status_publish(struct node *node);

#endif
