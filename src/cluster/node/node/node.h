/* The node's API, through which every frontend accesses the cluster's state: propose, read, watch
 * and renew.
 *
 * Frontends run on edge threads and call these functions there. Callbacks run on the same edge
 * thread, and never inside the call that started them unless stated otherwise. Behind this header
 * are the core thread (engine: Raft groups, WAL, peers), the apply thread (the store's only
 * writer), the edge threads, and one ring (a queue) from the apply thread to each edge.
 *
 * Ordering guarantees (docs/architecture.md, "Ordering of the change feed"):
 *   1. Results of proposals and changes of tables reach an edge in index order.
 *   2. An edge's ring is filled up to index M before a snapshot that shows M can be opened, and
 *      a read that follows a change or a result shows it. The edge drains the ring at the end of a
 *      loop iteration, before it completes consistent reads. A stale read runs no callback but its
 *      own, so it can show a change before the change's callback; see node_deliver_changes.
 *   3. An edge whose ring overflows gets NODE_EVENT_LAGGED. The frontend then closes the
 *      connections that depend on the feed, and the clients resynchronise as their protocol
 *      defines. The apply thread never waits for an edge.
 *
 * Ownership: the caller owns the request structs and embeds them in its connection or request. They
 * must stay valid until their callback runs or the matching cancel function returns. Slices passed
 * to a callback are borrowed until it returns. All queues are bounded: when a queue is full, the
 * call returns ERR_FULL immediately and the frontend responds with "busy". */
#ifndef NODE_NODE_H
#define NODE_NODE_H

#include "apply/apply.h"
#include "bytes/bytes.h"
#include "check/check.h"
#include "clk/clk.h"
#include "disk_budget/disk_budget.h"
#include "err/err.h"
#include "list/list.h"
#include "loop/loop.h"
#include "map/map.h"
#include "node_hooks/catalog_hooks.h"
#include "node_hooks/payloads_hooks.h"
#include "raft/raft.h"
#include "request_table/request_table.h"
#include "table/table.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_edge;
struct metrics_set;
struct watch_set;
struct renewal;
struct group;
struct http_field;
struct net_addr;
struct secret_ring;
struct job_view;

enum {
    /* Limit (count): The highest node ID. */
    NODE_ID_MAX = 255,
    NODE_NAME_MAX = 64,
    NODE_ADDR_MAX = 64,
    NODE_HOST_PORT_MAX = 256,
    /* Limit (count): The I/O threads of a node. */
    NODE_EDGES_MAX = 16,
    NODE_PEERS_MAX = 8, /* maximum number of initial members */
    /* Limit (bytes): All addresses in `--join`, with their ports and commas. */
    NODE_JOIN_TEXT_MAX = 2047,
    NODE_JOINS_MAX = 8, /* addresses in a --join that is derived from another system's settings */
    NODE_FRONTENDS_MAX = 16, /* maximum number of listeners in node_cfg.left_out */
    NODE_REFUSED_MAX = 144,
    NODE_DIGESTS = 16
};

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct node_listener_address {
    const char *name;         /* the listener's name, for example "gateway" */
    char addr[NODE_ADDR_MAX]; /* HOST:PORT */
};

struct node_peer_cfg {
    raft_node_id id;
    char peer_addr[NODE_ADDR_MAX]; /* IP:PORT of its peer port */
};

struct node_founder {
    raft_node_id id;
    char peer_addr[NODE_HOST_PORT_MAX]; /* IP:PORT or NAME:PORT */
};

struct node_cfg {
    /* The commands and hooks of the replicated state machine (machine_table.h). Borrowed. */
    const struct machine_table *machine;
    /* The node id, 1..NODE_ID_MAX. If 0, the id comes from the data directory; with an empty
     * directory it is assigned by the cluster being joined, or else is 1. */
    raft_node_id id;
    /* Unique in the cluster, and shown as Consul's Node. If empty, the name is n<id>. */
    char name[NODE_NAME_MAX];
    char data_dir[256];
    char peer_addr[NODE_ADDR_MAX]; /* address at which the other nodes reach this node */
    /* File that simulates network partitions (see peers_are_cut), or NULL. Borrowed. */
    const char *cuts_file;
    bool peer_everywhere;          /* listen for peers on all addresses, not only on `peer_addr` */
    char http_addr[NODE_ADDR_MAX]; /* advertised address of the HTTP API, including Consul's */
    /* Comma-separated host names that browsers may use to reach the HTTP API, or NULL. Borrowed for
     * the node's lifetime. */
    const char *http_names;
    /* If `http_closed` is set and tokens are not required yet, remote callers of the HTTP API are
     * rejected unless they prove that they have the cluster secret. `secret_file` is the file with
     * that secret, or NULL if there is none. Borrowed. */
    bool http_closed;
    const char *secret_file;
    char gateway_addr[NODE_ADDR_MAX];   /* advertised address of the gateway */
    char zookeeper_addr[NODE_ADDR_MAX]; /* address for ZooKeeper clients; empty if there is none */
    /* HOST:PORT at which all ZooKeeper clients can reach this node; HOST may be a name. Empty if
     * not configured. */
    char zookeeper_advertised[NODE_HOST_PORT_MAX];
    char eureka_addr[NODE_ADDR_MAX]; /* address for Eureka clients; empty if there is none */
    char nacos_addr[NODE_ADDR_MAX];  /* address for Nacos clients; empty if there is none */
    char nats_addr[NODE_ADDR_MAX];   /* address for NATS clients; empty if there is none */
    /* address announced to NATS clients; empty to announce none */
    char nats_advertised[NODE_HOST_PORT_MAX];
    /* Listeners that are disabled because another process uses their ports. Shown in the status. */
    struct node_listener_address left_out[NODE_FRONTENDS_MAX];
    uint32_t left_out_count;
    /* Name or address at which other machines reach this machine. If empty, the node's own address
     * is used. */
    char advertised[NODE_HOST_PORT_MAX];
    char datacenter[NODE_NAME_MAX]; /* for example "dc1" */
    uint32_t peer_count;            /* number of initial members, including this node: 1, 3 or 5 */
    struct node_founder peers[NODE_PEERS_MAX];
    bool tolerates_absence; /* the cluster may bootstrap without one of the initial members */
    /* Peer addresses of existing members. If the data directory is empty, the node joins their
     * cluster; there are then no initial members (peer_count is 0). */
    uint32_t join_count;
    char joins[NODE_JOIN_TEXT_MAX + 1]; /* "HOST:PORT,..." */
    /* Additional addresses, as "HOST[:PORT],...", at which to search for members that have moved;
     * or NULL. Borrowed during node_start. */
    const char *seeds;
    bool script_checks; /* registered health checks may run programs on this node */
    /* restricts `script_checks` to checks that this process registers itself */
    bool scripts_of_files;
    bool worker;         /* join as a worker, which never votes */
    bool tended;         /* the members controller runs on this node; see node_is_young */
    uint32_t edge_count; /* number of edge threads; 0 means cores - 1, at least 1 */
    uint32_t edges_min;  /* minimum number of edge threads; overrides `edge_count` */
    int loop_backend;    /* enum loop_backend */
    uint64_t wal_segment_bytes;
    /* Size of the tables above which new data is rejected. If 0, only the disk limits the size. */
    uint64_t state_limit_bytes;
    /* The cluster secret, borrowed during node_start. If NULL, connections between nodes are not
     * encrypted. */
    const struct secret_ring *secret;
    uint64_t snapshot_log_bytes; /* log growth that triggers a snapshot; 0 means 64 MiB */
    uint32_t reluctance;         /* reluctance to become leader, 0..100; see raft_host_cfg */
    /* clock drift allowed for lease reads, 0 to disable them; see raft_host_cfg */
    uint32_t lease_drift_percent;
    /* Read rate of the corruption checks; 0 disables them. The WAL and the snapshots get half each.
     * The log store and the queue's block files each get the full rate. */
    uint64_t scrub_bytes_per_s;
    clk_ns scrub_every; /* pause between two scrub passes */
    /* The hooks of discovery and of the queue: &CATALOG_HOOKS and &PAYLOADS_HOOKS. Required. */
    const struct catalog_hooks *catalog;
    const struct payloads_hooks *payloads;
};

/* Returns the address on which the node listens for peers. Error: ERR_BAD_INPUT. */
ERR_CHECKED enum err node_peer_listen(const struct node_cfg *cfg, struct net_addr *ret_addr);
/* Opens the data directory (lock, identity, WAL, store), replays the log and starts the threads. On
 * failure, the note says what failed and where. Errors: ERR_IN_USE (the directory is locked or the
 * port is taken), ERR_MISMATCH (another cluster or node, or a newer format), ERR_CORRUPT,
 * ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err node_start(const struct node_cfg *cfg, struct node **ret_node,
                                struct err_note *note);
/* Registers `fn` to be called once, on the core thread, when a fatal error stops the node: a failed
 * WAL (ERR_POISONED), a full disk (ERR_NO_SPACE) or an unknown command (ERR_UNSUPPORTED). `text` is
 * a message for the operator. If the error has already occurred, `fn` is called immediately, inside
 * this call. */
void node_on_fatal(struct node *node, void (*fn)(void *self, enum err why, const char *text),
                   void *self);
/* Transfers leadership to another voter before shutdown, if a suitable voter exists. Returns when
 * another node leads or nothing is left to try: within 600 ms, and immediately on a follower. Call
 * it once, before closing the frontends, so that requests in progress complete normally through the
 * new leader. Do not call it on one of the node's threads. */
void node_hand_over(struct node *node);
/* Replaces the cluster secret after its file has changed; `ring` is copied. From the core thread's
 * next iteration on, new connections between nodes use `ring`, and connections made with a secret
 * that is no longer in `ring` are closed. The node must have been started with a secret. Callable
 * from any thread. */
void node_set_secret(struct node *node, const struct secret_ring *ring);
/* Stops everything except the edge threads: flushes the WAL, marks the store as cleanly closed, and
 * closes the data directory so that another process can open it. The edge loops keep running for
 * connections that do not need the node. Afterwards only node_edge_post, node_edge_loop and
 * node_stop may be called. Do not call it on one of the node's threads. */
void node_let_go(struct node *node);
/* Calls node_let_go if that has not been done, then joins the edge threads and frees the node. The
 * frontends must be closed first: nothing may be open on the edge loops. Do not call it on one of
 * the node's threads. Accepts NULL. */
void node_stop(struct node *node);
const struct node_cfg *node_config(const struct node *node);
struct metrics_set *node_metrics(struct node *node);
/* Returns the node's view of the cluster's clocks (cluster_clock.h). */
struct cluster_clock *node_clock(const struct node *node);
/* True if there has been no leader for a while and none can be elected, because most voters are
 * unreachable. Writes then fail, and reads return this node's local state. Callable from any
 * thread. */
bool node_is_cut_off(const struct node *node);

/* How many members this node can reach (`heard`) out of all `members`. Both counts include the node
 * itself. */
struct node_side {
    uint32_t heard;
    uint32_t members;
    /* Time of the last message from the member that has been unreachable longest; 0 if all members
     * are reachable. */
    clk_ns whole_until;
};

/* Returns how many members this node can reach. Callable from any thread. */
struct node_side node_side(const struct node *node);

/* True after the node's start, while a new cluster or a replay may be about to raise its feature
 * level. Frontends delay client writes meanwhile, because such writes would permanently follow the
 * older level's rules. Becomes false within 2 s after the node learns of a leader. Callable from
 * any thread. */
bool node_is_young(const struct node *node);

enum node_lack {
    NODE_LACKS_NOTHING = 0,
    NODE_LACKS_DISK, /* too little disk space is free */
    NODE_LACKS_STATE /* the state has reached its size limit */
};

/* Returns the resource that most voters are short of, or NODE_LACKS_NOTHING. During a shortage,
 * frontends reject writes that add data with ERR_NO_SPACE. Callable from any thread. */
enum node_lack node_refuses_data(const struct node *node);
/* Returns the resource that most of the reachable nodes among `voters` are short of, or
 * NODE_LACKS_NOTHING. Use it for writes that add data to a data group, whose voters differ from
 * those of the meta group. Callable from any thread. */
enum node_lack node_lacks_room(const struct node *node, const raft_node_id *voters, uint32_t count);
/* True if the node `id` reports that it has no disk space for messages (disk_budget.h). Callable
 * from any thread. */
bool node_is_full_for_messages(const struct node *node, raft_node_id id);
/* True if the node `id` is connected, has disk space for messages, and has no incomplete replica.
 * Callable from any thread. */
bool node_stores_messages(const struct node *node, raft_node_id id);
/* True if publishes to a group with these voters must be rejected: a voter's disk has no space for
 * messages and the voters that store messages are no quorum, or node_lacks_room reports a shortage.
 * Callable from any thread. */
bool node_refuses_messages(const struct node *node, const raft_node_id *voters, uint32_t count);
/* Returns a static message for users that says why a write was rejected and what would help. */
const char *node_lack_text(enum node_lack lack);

/* ---- edge threads ---------------------------------------------------------------------------- */

/* Returns the number of edge threads that serve clients. Frontends listen on each of them and
 * divide the node's limits among them. */
uint32_t node_edge_count(const struct node *node);
struct node_edge *node_edge_at(struct node *node, uint32_t number);
/* Returns the controller thread, an additional edge that runs the node's background work. No
 * frontend listens on it, so clients never wait for that work. Its number, also for node_edge_at,
 * is node_edge_count(). */
struct node_edge *node_duties(struct node *node);
/* Runs `fn` on the edge's thread. Callable from any thread, before or after the edge threads have
 * started. */
ERR_CHECKED enum err node_edge_post(struct node_edge *edge, void (*fn)(void *self), void *self);

/* Calls node_edge_post and asserts that it succeeded. */
#define NODE_EDGE_MUST_POST(edge, fn, self) CHECK_OK(node_edge_post(edge, fn, self))

struct loop *node_edge_loop(struct node_edge *edge);
uint32_t node_edge_number(const struct node_edge *edge);
struct node *node_edge_node(struct node_edge *edge);

/* ---- request context ------------------------------------------------------------------------- */

/* The pseudo-group that holds the catalog: this node's merged view of the replicated state and the
 * AP store. */
#define CATALOG_GROUP UINT32_C(0xffffff00)

/* Context passed with every call. It is used for permissions, for abandoning work after the
 * caller's deadline, and for tracing a request through the logs of all nodes. */
struct node_call {
    /* The caller: "anonymous", a token's accessor id, or a name such as "system:health". At most
     * 128 bytes. */
    struct bytes principal;
    clk_ns deadline; /* in loop time; 0 selects the node's default of 10 s */
    /* The Raft group whose tables are accessed; 0 means group 1, the replicated state. A consistent
     * read of CATALOG_GROUP is as up to date as a consistent read of group 1. */
    raft_group_id group;
    /* For a write: the node to forward it to, as returned by node_group_forward_target; 0 to
     * propose on this node. */
    raft_node_id via;
    uint8_t trace_id[16]; /* W3C trace id; all zero if there is none */
    /* If true, the write may use only the first half of the capacity for pending proposals. Set by
     * frontends that accept any number of writers and can respond with "busy". They must not take
     * capacity from frontends that have no such response, or from the node's controllers. */
    bool leaves_room;
};

/* ---- propose --------------------------------------------------------------------------------- */

/* The state machine's result for a command. */
struct node_result {
    uint64_t index; /* log index of the command's entry */
    bool duplicate; /* the command had been applied before, so its verdict is no longer known */
    struct apply_result verdict;
    struct bytes reply; /* as in struct machine_result; borrowed during the callback */
};

/* A pending write, completed by this node's own apply thread. If `done` is called with ERR_OK, the
 * command was committed (durable on a quorum) and applied on this node, and `result` holds the
 * state machine's verdict. If call.via was set, the command was applied on that node instead.
 *
 * On any error `result` is NULL. The command was certainly not applied after ERR_FULL,
 * ERR_NO_LEADER, ERR_TOO_LARGE or ERR_NOT_FOUND (the node has no replica of the group). After
 * ERR_UNKNOWN the deadline has passed, but the command may still be applied. The remaining error is
 * ERR_STOPPING. */
struct node_proposal {
    void (*done)(struct node_proposal *proposal, enum err err, const struct node_result *result);
    /* private: */
    struct pending_request request;
};

/* Returns the cluster's feature level (level.h) as applied on this node. Commands of a higher level
 * are not proposed. The level never decreases. Callable from any thread. */
uint32_t node_level(const struct node *node);
/* Chooses between two command kinds with the same effect: returns `newer` if the cluster's feature
 * level allows it, else `older`. */
uint16_t node_kind(const struct node *node, uint16_t newer, uint16_t older);

/* Proposes a command; the outcome goes to proposal->done. `kind` is the command kind, and `body`,
 * which is copied, is the body as encoded by its core module. Returns ERR_UNSUPPORTED if the
 * command is above the cluster's feature level. */
ERR_CHECKED enum err node_propose(struct node_edge *edge, const struct node_call *call,
                                  uint16_t kind, struct bytes body, struct node_proposal *proposal);
/* Cancels the proposal's callback. The command may still be applied. */
void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal);

/* Returns the node that this edge should use for a data group that has no replica on this node, or
 * 0 if no replica is reachable now. Pass the result to node_ask_start or as call.via.
 *
 * The edge keeps using the same node as long as possible, because there every read, even a stale
 * read, sees the earlier writes. *ret_other is set if the node has changed; the first read there
 * must then be a consistent read. */
raft_node_id node_group_forward_target(struct node_edge *edge, const struct group *group,
                                       bool *ret_other);
/* Reports that a consistent read of `group` through the node `via` has completed, so that
 * node_group_forward_target stops setting *ret_other. */
void node_confirm_forward_target(struct node_edge *edge, raft_group_id group, raft_node_id via);

/* ---- read ------------------------------------------------------------------------------------ */

enum node_consistency {
    NODE_STALE,      /* reads this node's applied state immediately; works without a leader */
    NODE_CONSISTENT, /* linearizable; uses one batched ReadIndex round */
};

struct node_snapshot {
    struct table_txn *txn; /* read-only; valid until the callback returns */
    uint64_t index;        /* the group's applied index in this snapshot */
    /* The following fields describe the leader of group 1. */
    bool known_leader;
    bool had_leader; /* a leader has been known at some time since this node started */
    /* Time since the last contact with the leader: 0 on the leader, very large if there was
     * none. */
    uint64_t last_contact_ms;
};

struct node_reading {
    /* Called with ERR_OK and a snapshot, or with NULL and an error: ERR_NO_LEADER, ERR_TIMEOUT,
     * ERR_FULL (also if a Raft snapshot is being installed, or four reads are already nested),
     * ERR_NOT_FOUND (this node has no replica of the group) or ERR_STOPPING. */
    void (*done)(struct node_reading *reading, enum err err, const struct node_snapshot *snapshot);
    /* private: */
    struct list link;
    clk_ns deadline;
    raft_group_id group;
};

/* Starts a read; the snapshot goes to reading->done. With NODE_STALE the callback runs before this
 * function returns. Do not call it inside node_watch.changed: note the change there and read from a
 * deferred call (loop_defer), once for all changes of the loop iteration. */
ERR_CHECKED enum err node_read(struct node_edge *edge, const struct node_call *call,
                               enum node_consistency consistency, struct node_reading *reading);
void node_read_cancel(struct node_edge *edge, struct node_reading *reading);

/* node_peek does a synchronous stale read: it calls `fn` with the group's tables. It returns the
 * result of `fn`, or the error that prevented the read. */
typedef enum err node_peek_fn(void *context, struct table_txn *txn);
ERR_CHECKED enum err node_peek(struct node_edge *edge, raft_group_id group, node_peek_fn *fn,
                               void *context);

/* Runs the pending callbacks of watches, proposals and NODE_EVENT_LAGGED now. Call it before a
 * response combines the tables with state that a watch maintains. Any component's callback may run,
 * so call it first in a request, a timer or a deferred call, before relying on any state.
 *
 * With NULL, it delivers everything that this node has applied, but does nothing inside a read.
 * With the snapshot of the running node_reading.done, it delivers exactly what that snapshot shows,
 * but does nothing inside a nested read. It also does nothing inside a callback of the feed. */
void node_deliver_changes(struct node_edge *edge, const struct node_snapshot *snapshot);

struct node_held;

/* Keeps a snapshot valid after its callback returns, for a response that takes several loop
 * iterations. Call it only inside node_reading.done. The store cannot reuse the snapshot's pages
 * until node_unhold, so hold it for a minute or two at most. Callers that hold the same state share
 * one snapshot. Returns ERR_FULL if this edge holds too many different states. */
ERR_CHECKED enum err node_hold(struct node_edge *edge, const struct node_snapshot *snapshot,
                               struct node_held **ret_held);
/* Returns the held snapshot, which is valid until node_unhold. */
const struct node_snapshot *node_held_snapshot(const struct node_held *held);
/* Releases a held snapshot. Must be called before the edge is detached from the node (node_let_go)
 * or stopped. */
void node_unhold(struct node_edge *edge, struct node_held *held);

/* ---- long reads on a worker thread ----------------------------------------------------------- */

struct node_look_run;

/* A read of the replicated state that runs on another thread, because it would block an edge thread
 * for too long. */
struct node_look {
    raft_group_id group; /* 0 for the replicated state, or CATALOG_GROUP */
    /* Runs on the other thread, with a snapshot that includes every change that the edge has been
     * notified of. */
    void (*look)(struct node_look *scan, struct table_txn *txn);
    /* Runs on the edge thread. With ERR_OK, `look` has run. With ERR_FULL (the state is being
     * replaced, or there are too many such reads) or ERR_IO, it has not. */
    void (*done)(struct node_look *scan, enum err err);
    /* private: */
    struct node_look_run *run;
};

/* Starts the background read. Call it on the edge's thread. The same `look` may be started again
 * only once done() is called; done() itself may do so. */
void node_look_start(struct node_edge *edge, struct node_look *look);
/* Cancels the background read: waits for look() if it is running, and suppresses done(). Do not
 * call it inside done(). Does nothing if the read was never started. */
void node_look_stop(struct node_look *look);

/* ---- backup ---------------------------------------------------------------------------------- */

enum {
    NODE_BACKUP_PIECE = 128 * 1024
};

/* A backup in progress, which delivers this node's state in pieces as a verified snapshot file
 * (docs/internals/disk-format.md). */
struct node_backup {
    /* the group whose local replica is backed up; 0 for the replicated state */
    raft_group_id group;
    /* To resume an earlier backup, set these to its file's index and the offset to continue from;
     * otherwise set them to 0. Inside piece(), `index` identifies the file. */
    uint64_t index;
    uint64_t offset;
    uint64_t size; /* size of the whole file; valid inside piece() */
    /* Called with ERR_OK and the next piece, which is empty at the end of the file. Then call
     * node_backup_next or node_backup_cancel; cancel is also required after the end.
     *
     * After an error no more pieces follow, and the backup must still be cancelled. Errors:
     * ERR_FULL (too many backups, or a snapshot could not be written a moment ago; retry later),
     * ERR_IO, ERR_CORRUPT, ERR_TIMEOUT (the next piece was not requested in time), ERR_STOPPING. */
    void (*piece)(struct node_backup *backup, enum err err, struct bytes piece);
    /* private: */
    struct pending_request request;
};

/* Starts a backup of a state whose applied index is at least `at_least`; the first piece follows by
 * callback. Pass the index of a node_snapshot to give the backup the same consistency as that read.
 * Returns ERR_FULL if nothing was started. */
ERR_CHECKED enum err node_backup_start(struct node_edge *edge, uint64_t at_least,
                                       struct node_backup *backup);
/* Requests the next piece. Call it inside piece() or later. On ERR_FULL, retry or cancel. */
ERR_CHECKED enum err node_backup_next(struct node_edge *edge, struct node_backup *backup);
/* Ends the backup. No further piece is delivered. */
void node_backup_cancel(struct node_edge *edge, struct node_backup *backup);

/* ---- restore --------------------------------------------------------------------------------- */

struct node_restore_run;

/* A restore in progress, which replaces the whole cluster's state with a backup. Nothing changes
 * until the whole file has arrived and been verified. Then everything changes atomically, at the
 * same log entry on every node. The members are kept, and indices keep increasing. */
struct node_restore {
    /* Called when the next piece may be written, after node_restore_write has returned false. */
    void (*room)(struct node_restore *restore);
    /* Called when the restore ends. With ERR_OK, the backup became the state at log entry `index`.
     * With ERR_UNKNOWN, the restore may still take effect. With any other error the state is
     * unchanged, and `why` describes the problem or is empty. Errors: ERR_CORRUPT, ERR_MISMATCH
     * (another format), ERR_NO_SPACE, ERR_EXISTS (another restore is in progress), ERR_FULL (the
     * previous restore is still being cleared), ERR_NO_LEADER, ERR_CONFLICT (the leader saw no
     * progress and aborted the restore), ERR_IO, ERR_STOPPING. */
    void (*done)(struct node_restore *restore, enum err err, uint64_t index, const char *why);
    /* private: */
    struct node_restore_run *run;
};

/* Starts a restore. Returns ERR_FULL if this edge has too many restores in progress. */
ERR_CHECKED enum err node_restore_start(struct node_edge *edge, struct node_restore *restore);
/* Copies the next piece of the backup file, at most 16 MiB. If it returns false, wait for the
 * room() or done() callback before writing more. */
bool node_restore_write(struct node_restore *restore, struct bytes piece);
/* Marks the end of the backup file. done() follows, which can take minutes for a large file. */
void node_restore_end(struct node_restore *restore);
/* Cancels a restore whose done() has not been called. The state is unchanged, unless the commit was
 * already in progress. */
void node_restore_cancel(struct node_restore *restore);

enum node_restore_stage {
    NODE_RESTORE_RECEIVED,
    NODE_RESTORE_VERIFIED,
    NODE_RESTORE_APPLIED,
    NODE_RESTORE_STAGES
};

/* Returns about how many bytes of the backup have passed a stage, in the latest restore through
 * this node. May be called on any thread. */
uint64_t node_restore_bytes(const struct node *node, enum node_restore_stage stage);

/* ---- watch ----------------------------------------------------------------------------------- */

/* A persistent subscription to the changes of one table: for one key, for a prefix, or for all keys
 * (an empty prefix). */
struct node_watch {
    /* Called on the edge thread once per change, in index order, and never by a stale read.
     * The callback may remove the watch. If a data group's whole state is replaced or leaves this
     * node, every watch on the group is notified of a change to everything under the empty key. */
    void (*changed)(struct node_watch *watch, const struct apply_change *change);
    /* the group to watch, which must have a replica here; 0 for the replicated state */
    raft_group_id group;
    /* private: */
    struct list link;
    struct watch_set *set; /* NULL if the watch is not registered */
    uint64_t told;
};

/* Registers a watch and copies `key`. Only changes after this call are reported, so register first
 * and then read. Returns ERR_FULL if the edge has reached its limit of watches. */
ERR_CHECKED enum err node_watch_add(struct node_edge *edge, struct node_watch *watch,
                                    enum table_id table, struct bytes key, bool prefix);
/* Unregisters the watch. Does nothing if it is not registered. */
void node_watch_remove(struct node_edge *edge, struct node_watch *watch);

/* Events that concern a whole edge thread. */
enum node_event {
    /* This edge missed changes. Reread everything that depends on change notifications. */
    NODE_EVENT_LAGGED,
    NODE_EVENT_LEADER, /* the leader has changed, or there is no leader */
    NODE_EVENT_STOPPING,
    NODE_EVENT_SOFT, /* sent only to the controller thread; see ap_queue_applied_count */
};

struct node_listener {
    void (*event)(struct node_listener *listener, enum node_event event);
    struct list link;
};

void node_listen(struct node_edge *edge, struct node_listener *listener);
void node_unlisten(struct node_edge *edge, struct node_listener *listener);

/* ---- leases ---------------------------------------------------------------------------------- */

/* A pending heartbeat or status update for a health check. It is forwarded to the node that owns
 * the check, and is written to the log only if it changes the check's status. */
struct node_lease_update {
    /* Called with ERR_OK, ERR_NOT_FOUND (no such check; the client should register again),
     * ERR_CONFLICT (several nodes have a check with this id), ERR_DENIED (not a TTL check),
     * ERR_TIMEOUT or ERR_FULL. */
    void (*done)(struct node_lease_update *update, enum err err);
    /* private: */
    struct list link;
    struct renewal *renewal;
};

struct node_lease {
    uint32_t node; /* The check's node. 0 means this node if it has such a check, else any node. */
    struct bytes check_id;
    int status;          /* enum registry_status */
    struct bytes output; /* truncated to 4 KiB */
};

/* Renews a TTL check; `lease` is copied. The callback follows unless this returns an error
 * (ERR_STOPPING or ERR_FULL). */
ERR_CHECKED enum err node_lease_renew(struct node_edge *edge, const struct node_call *call,
                                      const struct node_lease *lease,
                                      struct node_lease_update *update);
void node_lease_cancel(struct node_edge *edge, struct node_lease_update *update);
/* Schedules the instance's critical health checks to run again soon. Call it when the instance was
 * registered through this node, even if nothing changed. `instance_id` is copied. */
void node_checks_again(struct node_edge *edge, struct bytes instance_id);

/* ---- leadership ------------------------------------------------------------------------------ */

/* A pending request to transfer a group's leadership to another voter. */
struct node_transfer {
    /* Called with ERR_OK if the transfer has started; the node's status shows the outcome. Errors:
     * ERR_NOT_LEADER (send the request to the leader), ERR_NOT_FOUND (no such member),
     * ERR_BAD_INPUT (the target already leads or is not a voter), ERR_CONFLICT (the target is
     * unhealthy or too far behind), ERR_FULL (a transfer or membership change is in progress). */
    void (*done)(struct node_transfer *transfer, enum err err);
    /* private: */
    struct pending_request request;
};

/* Starts a leadership transfer to the node `to`, or to the best candidate if `to` is 0. Returns
 * ERR_FULL if nothing was started. */
ERR_CHECKED enum err node_transfer_start(struct node_edge *edge, raft_group_id group,
                                         raft_node_id to, struct node_transfer *transfer);
/* Cancels the transfer's callback. */
void node_transfer_cancel(struct node_edge *edge, struct node_transfer *transfer);

/* ---- requests to other nodes ----------------------------------------------------------------- */

enum {
    /* Limit (bytes): The path and query of an API read that a node relays to another node. */
    NODE_RELAY_TARGET_MAX = 4096,
    /* Limit (bytes): The response to an API read that a node relays to another node. */
    NODE_RELAY_RESPONSE_MAX = 4 * 1024 * 1024,
    NODE_RELAY_FIELDS_MAX = 8
};

#define NODE_ASK_TIME CLK_S(2)

/* A pending GET request to another node's HTTP API, sent over the peer connection. */
struct node_ask {
    /* Called with ERR_OK and the response, which is borrowed. A `status` of 0 means that the remote
     * API did not respond, and `body` says why. Errors: ERR_NOT_FOUND (no such node), ERR_CLOSED
     * (no connection to the node), ERR_UNSUPPORTED (the node's binary supports only feature level
     * 1), ERR_TIMEOUT, ERR_FULL. */
    void (*done)(struct node_ask *request, enum err err, uint16_t status, struct bytes body);
    clk_ns time; /* timeout; 0 means NODE_ASK_TIME */
    /* The relevant header fields of the response. Borrowed, and valid only inside `done`. */
    const struct http_field *fields;
    size_t field_count;
    /* private: */
    raft_node_id to;
    struct node_edge *edge;
    struct loop_timer timer;
    struct pending_request request;
};

/* Sends a GET request to the node `to`. `target` is the path and query, and is copied. If this
 * returns ERR_TOO_LARGE or ERR_FULL, nothing was sent. */
ERR_CHECKED enum err node_ask_start(struct node_edge *edge, raft_node_id to, struct bytes target,
                                    struct node_ask *request);
/* Requests that the node `leader` transfers the leadership of group 1, as by node_transfer_start.
 * The `status` of the response is the enum err of the transfer. The request fails with
 * ERR_UNSUPPORTED if that node's binary is below feature level 4. */
ERR_CHECKED enum err node_forward_leadership_transfer(struct node_edge *edge, raft_node_id leader,
                                                      raft_node_id to, struct node_ask *request);
/* Cancels the request's callback. */
void node_remote_cancel(struct node_ask *request);

/* ---- status ---------------------------------------------------------------------------------- */

/* This node's current view of the cluster. node_status_get copies it cheaply on any edge thread. */
struct node_status {
    raft_node_id self;
    uint64_t cluster_id;
    uint64_t storage_id;
    uint64_t boot_count;
    /* lowest feature level of all binaries that have started on this data directory */
    uint32_t lowest_level;
    bool wal_has_pending;  /* records after `wal_durable_seq` wait for the disk */
    struct raft_view meta; /* the engine's latest view of group 1, at most 50 ms old */
    uint64_t applied;      /* index that the store has applied */
    uint64_t wal_bytes;
    uint64_t wal_syncs;
    uint64_t wal_durable_seq;
    uint64_t snapshot_index;
    const char *backend; /* "io_uring" or "epoll" */
    /* On the leader, a sentence that says what a membership change is waiting for; otherwise
     * empty. */
    char members_wait[NODE_REFUSED_MAX];

    /* Why the cluster's feature level (level.h) has not been raised, while it is below
     * LEVEL_NEWEST. */
    struct node_rise {
        /* Highest level that the binaries of all members support; 0 until all members have
         * reported. */
        uint32_t known;
        char wait[NODE_REFUSED_MAX]; /* a sentence that says what the raise is waiting for */
    } rise;

    /* Space used and available on the data directory's file system, and the size of the tables. */
    struct node_room {
        uint64_t free_bytes;    /* 0 if not measured yet */
        uint64_t reserve_bytes; /* space reserved for the Raft log and the state */
        /* how much each use of the disk must free, given the two fields above */
        struct disk_budget_bytes_to_free budget;
        uint64_t state_bytes;
        uint64_t state_limit_bytes;
        bool disk_is_short; /* less than `reserve_bytes` is free */
        bool state_is_full; /* `state_bytes` has reached `state_limit_bytes` */
    } room;

    /* Digests of this node's state, each taken right after an entry of group 1 at which all nodes
     * take a digest. The newest is last; an index of 0 marks an unused slot. */
    struct node_digest {
        uint64_t index;
        struct table_digest digest;
    } digests[NODE_DIGESTS];

    /* Statistics of the scrubber, which rereads log and snapshot files, since the node started. */
    struct node_scrub_status {
        uint64_t bytes;
        uint64_t passes;      /* completed passes over all files */
        clk_ms last_pass_ms;  /* wall clock time at which the last pass ended; 0 if none has */
        uint64_t damages;     /* corruptions found */
        uint64_t damaged_now; /* corrupt segments and files that are not repaired yet */
    } scrub;

    uint32_t peer_count;

    struct node_peer_status {
        raft_node_id id;
        raft_node_id via; /* the node that relays the connection; 0 if there is none */
        bool connected;
        bool trusted;
        bool reluctant; /* the peer has reported that it is more reluctant to lead than this node */
        /* Feature level of the peer's binary as last reported; 0 if not reported since this node
         * started. */
        uint32_t level;
        /* Lowest feature level of all binaries that have started on the peer's data directory; 0 if
         * not reported. */
        uint32_t lowest_level;
        uint32_t round_trip_ms;         /* as TCP has measured it; valid only while connected */
        uint64_t storage_id;            /* valid only while connected */
        char refused[NODE_REFUSED_MAX]; /* why the peer's last connection was rejected, or empty */
        /* time since the peer's last message; UINT64_MAX if there was none */
        uint64_t last_heard_ms;
        uint64_t match; /* the peer's Raft match index; set only on the leader */
    } peers[RAFT_PEERS_MAX];
};

/* Status of the AP store as of this node's last gossip round. */
struct node_soft_status {
    uint64_t records;
    uint64_t bytes;
    uint64_t removals;
    uint64_t leases; /* leases that this node monitors */
    uint64_t digest; /* digest of the records; equal on nodes with equal contents */
    uint32_t member_count;

    struct node_soft_member {
        raft_node_id id;
        /* reachability as a static string: "heard", "silent", "dead" or "unknown" */
        const char *sight;
        /* The member is reachable, and its records matched this node's at its last heartbeat. */
        bool is_equal;
        /* The nodes that the member last reported as reachable, one bit per index in `members`. */
        uint64_t hears;
    } members[RAFT_PEERS_MAX];
};

void node_soft_status_get(struct node_edge *edge, struct node_soft_status *ret_status);
void node_status_get(struct node_edge *edge, struct node_status *ret_status);
/* Copies at most `max` long-running jobs in progress to `views`, oldest first, and returns their
 * number. Callable from any thread. */
size_t node_jobs_look(const struct node *node, struct job_view *views, size_t max);
/* Returns the status of the peer `node`, or NULL if there is no such peer. */
const struct node_peer_status *node_status_peer(const struct node_status *status,
                                                raft_node_id node);

#endif
