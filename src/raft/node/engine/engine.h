/* The engine runs the Raft replicas of one node. It connects the Raft core to the WAL, the peers
 * and the state machines.
 *
 * It is single-threaded and has no clock, socket or thread of its own, so the node's core thread
 * and the simulator run the same code behind struct engine_env. Its inputs are frames from peers,
 * proposals, reads, progress of the disk and the state machines, and time. Its outputs are the
 * callbacks of the environment, which are called only from engine_turn unless documented otherwise.
 *
 * The path of a write:
 *   engine_propose -> proposer stream (numbered) -> [frame to the leader] -> raft_feed(PROPOSE) on
 *   the leader -> entry cache, WAL append and frames to the followers in the same turn -> one
 *   fdatasync -> RAFT_IN_DURABLE -> commit -> env->apply on every node -> on the proposing node,
 *   the entry carries the proposal's tag.
 *
 * Proposer streams: each node numbers its commands 1, 2, 3, ... per group and incarnation (a new
 * incarnation for each lifetime of a replica). The leader appends them in that order, without gaps.
 * It knows which number comes next once the no-op of its own term is applied, because the applied
 * state then holds every proposer's last number. After a leader change or a lost frame, the
 * proposer resends from the number that the leader requests. A proposal that was never sent can be
 * withdrawn; an empty command then uses its number.
 *
 * Invariants:
 *   1. The cache holds every log entry that is not yet applied on this node.
 *   2. An entry that was passed to env->apply stays in memory until engine_applied covers it.
 *   3. Memory is bounded: proposals by ENGINE_PENDING_MAX and pending_bytes_max, the cache by
 *      cache_bytes_max plus the unapplied entries, and unapplied entries by unapplied_bytes_max
 *      (at that limit, proposals get ERR_FULL and appends are dropped until the state machine
 *      catches up).
 *
 * Handled elsewhere: sockets (peers.h), the state machines (the machine module, run by
 * node_apply.c), and the transfer of snapshot files (transfer.h). */
#ifndef ENGINE_ENGINE_H
#define ENGINE_ENGINE_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "raft/raft.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct terms;
struct wal;
struct wal_damage;
struct engine;

enum {
    ENGINE_GROUPS_MAX = 4096,
    ENGINE_PENDING_MAX = 65536, /* maximum pending proposals of this node, per group */
    ENGINE_FRAME_MAX =
        9 * 1024 * 1024, /* maximum frame size, enough for the largest command and its headers */
};

/* The longest time for which a leader delays telling a follower about a commit. */
#define ENGINE_NOTICE_DELAY CLK_MS(1)

/* A committed entry, as passed to the state machine. The payload is borrowed until engine_applied
 * covers the entry. */
struct engine_entry {
    raft_index index;
    raft_term term;
    raft_term ended; /* the previous entry's term if it differs from `term`; otherwise 0 */
    /* Never earlier than the previous entry's time. This is the only clock that commands see. */
    clk_ms time_ms;
    uint64_t tag; /* the proposal's tag if this process proposed the entry; otherwise 0 */
    enum raft_entry_kind kind;
    struct bytes payload;
};

enum {
    /* State machines report their digest at every log index that is a multiple of this. */
    ENGINE_MARK_EVERY = 1024
};

enum engine_divergence_kind {
    ENGINE_DIVERGED, /* a majority has a different state, so this state must not serve requests */
    /* The diverged state can now be rebuilt, by a restart that discards it and uses the snapshot
     * files named in struct engine_divergence. */
    ENGINE_REBUILD,
    /* The voters' states differ and no majority agrees, so it is unknown which state is wrong. */
    ENGINE_UNDECIDED,
};

struct engine_divergence {
    enum engine_divergence_kind kind;
    raft_group_id group;
    raft_index index; /* the log index at which the digests were compared */
    raft_index sound; /* snapshot files up to this index hold a state that a majority confirmed */
    /* For ENGINE_REBUILD: index of a good snapshot file received from a peer; 0 if none is
     * needed. */
    raft_index received;
};

/* The callbacks through which the engine reaches its environment. Slices are borrowed during the
 * call unless stated otherwise. */
struct engine_env {
    void *self;
    /* Queues a frame to a peer. Returns false if there is no connection or its queue is full.
     * Frames may be lost, as happens on a reconnect, but are never reordered. */
    bool (*send)(void *self, raft_node_id to, struct bytes frame);
    /* Passes committed entries to the state machine, in order. Report progress with
     * engine_applied. */
    void (*apply)(void *self, raft_group_id group, const struct engine_entry *entries,
                  size_t count);
    /* Returns the incarnation and sequence of the last command from `node` that the state machine
     * has applied, or 0 and 0 if there is none. Called when this node has just become leader and
     * after a snapshot was installed, for entries that engine_applied has covered. */
    void (*proposer_last)(void *self, raft_group_id group, raft_node_id node,
                          uint64_t *ret_incarnation, uint64_t *ret_sequence);
    /* Returns the timestamp of the last applied entry, or 0 if there is none. Called when this node
     * has just become leader. */
    clk_ms (*applied_time)(void *self, raft_group_id group);
    /* Returns how far the group's time is ahead of cluster time, given that its log has reached the
     * timestamp last_ms. Called for each entry that this node timestamps. May be NULL if no group
     * is ever ahead. */
    clk_ms (*time_lead)(void *self, raft_group_id group, clk_ms last_ms);
    /* Reports that a proposal will get no result through env->apply. ERR_NO_LEADER: it was
     * certainly not applied. ERR_UNKNOWN: its deadline passed after it was sent, or its entry
     * arrived inside a snapshot. */
    void (*proposal_failed)(void *self, uint64_t tag, enum err err);
    /* Completes an engine_read. On ERR_OK, serve the read once `index` is applied. On
     * ERR_NO_LEADER, retry it. */
    void (*read_done)(void *self, uint64_t tag, enum err err, raft_index index);
    /* Reports that a group is closed: neither its state machine nor the WAL uses it any more, so
     * its rows and snapshot files may be deleted. This is not called after a crash, so at startup
     * the data of any group without a replica in the WAL may be deleted too. */
    void (*group_closed)(void *self, raft_group_id group);
    /* Role, term, leader or members of the group changed. */
    void (*role_changed)(void *self, raft_group_id group);
    /* Requests that a snapshot with an index >= at_least be sent to the peer. Report the result
     * with engine_snapshot_sent. */
    void (*snapshot_send)(void *self, raft_group_id group, raft_node_id to, raft_index at_least);
    /* Requests a snapshot file, because the log is long or engine_snapshot_write was called. Report
     * the result with engine_snapshot_written. Until then, this is not called again for the group,
     * and the group is not closed. */
    void (*snapshot_write)(void *self, raft_group_id group);
    /* Reports corruption in the log, found by the scrubber or by a read for a follower. The state
     * machine's data is unaffected, so the engine requests a snapshot (snapshot_write), after which
     * neither this node nor its followers need the corrupt entries. Until then the corruption is
     * reported only once, however often it is found. */
    void (*damage_met)(void *self, const struct wal_damage *damage);
    /* Reports that the state digests of the replicas differ. */
    void (*diverged)(void *self, const struct engine_divergence *what);
    /* Requests that the stream messages which the group has applied be made durable, because a
     * snapshot is about to replace the log. Call engine_messages_synced afterwards, even on
     * failure. Returns false if the sync cannot be started; engine_messages_synced is then not
     * called. */
    bool (*messages_sync)(void *self, raft_group_id group, uint64_t ticket);
    /* Requests that the group's state be replaced by exactly this snapshot, even if a newer one has
     * arrived since. Report completion with engine_applied. */
    void (*snapshot_install)(void *self, raft_group_id group,
                             const struct raft_snapshot_meta *meta);
    /* Called when a bootstrap has assigned this node to a cluster. Must store the cluster id
     * durably in the identity file before returning. */
    enum err (*adopt_cluster)(void *self, uint64_t cluster_id);
    /* Called when `node` trusts this node. Must durably lift the claim toward it
     * (engine_start.claims, see claims.h) before returning. If the claim is not lifted, this is
     * called again some seconds later. */
    void (*lift_claim)(void *self, raft_node_id node);
    /* Called when the log or state starts to contain commands of this feature level, before any of
     * them reaches the disk. Older binaries must no longer start on this data directory, and
     * connections to peers that run them must be closed. */
    void (*level_rose)(void *self, uint32_t level);
    /* Reports, once, that the node must stop: ERR_POISONED, ERR_NO_SPACE, ERR_CORRUPT, or
     * ERR_UNSUPPORTED (the log has commands above this binary's feature level). */
    void (*fatal)(void *self, enum err why, const char *text);
};

struct machine_table;

struct engine_cfg {
    const struct machine_table *machine; /* gives the feature level of each command; borrowed */
    raft_node_id self;
    uint64_t storage_id;
    uint64_t cluster_id; /* 0 if the data directory belongs to no cluster yet */
    uint64_t boot_count;
    uint32_t program_level; /* the feature level of this binary; 0 means LEVEL_NEWEST */
    /* lowest feature level of all binaries that have started on this directory */
    uint32_t lowest_level;
    /* Number of initial voters for bootstrapping a new cluster: 1, 3 or 5, or 0 for no
     * bootstrap. */
    uint32_t voter_count;
    raft_node_id voters[8];
    /* If true, the cluster may bootstrap while one initial voter is absent (ADR 0093). */
    bool tolerates_absence;
    uint64_t seed;
    clk_ns heartbeat; /* 0 selects the defaults: heartbeat 50 ms, election timeout 300 to 600 ms */
    clk_ns election_min;
    clk_ns election_max;
    uint32_t inflight_msgs_max;   /* appends in flight per group and peer; 0 means 256 */
    uint32_t inflight_bytes_max;  /* bytes in flight per group and peer; 0 means 4 MiB */
    uint64_t cache_bytes_max;     /* per group; 0 means 4 MiB */
    uint64_t pending_bytes_max;   /* per group; 0 means 32 MiB */
    uint64_t unapplied_bytes_max; /* per group; 0 means 64 MiB */
    /* Minimum growth of a group's log, in bytes, before a snapshot is due; 0 means 64 MiB. */
    uint64_t snapshot_log_bytes;
    uint32_t reluctance; /* reluctance to become leader, 0..100; see raft_host_cfg */
    /* clock drift bound for lease reads; 0 disables them; see raft_host_cfg */
    uint32_t lease_drift_percent;
    clk_ns quiet_after; /* idle time before a group stops its heartbeats; 0 means never */
};

#define ENGINE_NO_STATE UINT64_MAX

struct claims;

/* The state recovered at startup, from which the engine is opened. */
struct engine_start {
    struct wal *wal; /* the recovered WAL, not yet appended to; borrowed until engine_close */
    /* the claims of this start (claims.h); borrowed until engine_close */
    const struct claims *claims;
    /* Returns the index that the group's state machine has applied. Called during engine_open, for
     * group 1 and every other group that has a log in the WAL. Returns ENGINE_NO_STATE if the state
     * is older than the start of the log and no snapshot file is usable, but other voters have all
     * the data. The log is then discarded, and the replica does not vote until a leader has resent
     * everything. */
    raft_index (*applied)(void *context, raft_group_id group);
    void *context;
    struct raft_position committed; /* an entry of group 1 known to be committed; see raft_boot */
    clk_ns now;
    clk_ms cluster_ms; /* the current cluster time; see engine_turn */
};

/* Whether a state machine's applied index is consistent with the recovered log. */
enum engine_state_verdict {
    ENGINE_STATE_FITS,
    /* The end of the log was lost to corruption. The state must be rebuilt from the log and the
     * peers, or it would never learn what else was lost. */
    ENGINE_STATE_AHEAD,
    /* The log is intact but shorter than the state: it was rolled back, or belongs to another
     * directory. */
    ENGINE_STATE_FOREIGN
};

enum engine_state_verdict engine_judge_state(const struct raft_boot *boot, raft_index applied);
/* Returns ERR_CORRUPT, with details in the note, unless the applied index is consistent with the
 * log. */
ERR_CHECKED enum err engine_check_state(const struct raft_boot *boot, raft_index applied,
                                        struct err_note *note);

/* Opens the engine. `cfg` and `env` are copied. Returns ERR_CORRUPT, with details in the note, if
 * the state and the log contradict each other. */
ERR_CHECKED enum err engine_open(const struct engine_cfg *cfg, const struct engine_env *env,
                                 const struct engine_start *start, struct engine **ret_engine,
                                 struct err_note *note);
/* Frees the engine. The WAL must be idle. Accepts NULL. */
void engine_close(struct engine *engine);

/* ---- groups ---------------------------------------------------------------------------------- */

/* Group 1 always exists; other groups are opened and closed at run time. A call or peer message for
 * a group that is not open gets ERR_NOT_FOUND or is ignored, since the group may have been closed
 * meanwhile. */

/* Opens an empty replica, which other nodes will add as a member. It neither votes nor leads until
 * it has the group's log, which takes at least two election timeouts. Errors: ERR_EXISTS; ERR_FULL
 * (this group is still being closed); ERR_TOO_LARGE (ENGINE_GROUPS_MAX groups exist, or the WAL has
 * no slot for another). */
ERR_CHECKED enum err engine_group_open(struct engine *engine, clk_ns now, raft_group_id group);
/* Founds a group: starts its log with this node as the only voter, which becomes leader at once.
 * The caller must ensure that no other node ever founds this group, and that the group was created
 * after this engine was opened. An older group may have been founded by an earlier run of this node
 * whose disk has lost that fact, and founding it again would create a second history. Errors:
 * ERR_EXISTS, ERR_TOO_LARGE, ERR_CONFLICT (the disk already has the group). */
ERR_CHECKED enum err engine_group_found(struct engine *engine, clk_ns now, raft_group_id group);
/* Closes a replica and deletes its log. Its vote is kept so that it may return, unless `forget` is
 * set for a group that never returns on any node. Requests in progress get their responses. The
 * state machine finishes the work that it was given and reports as usual (engine_applied,
 * engine_snapshot_written), and then env->group_closed is called.
 *
 * Call this only if a committed configuration excludes the replica and the replica knows of no
 * newer configuration; otherwise Raft's guarantees break. Do not call it for group 1 or from inside
 * engine_turn. With `forget`, it also accepts a group that was closed earlier, and then only
 * deletes the vote, without a callback. Errors: ERR_NOT_FOUND, ERR_FULL (retry later),
 * ERR_POISONED. */
ERR_CHECKED enum err engine_group_close(struct engine *engine, clk_ns now, raft_group_id group,
                                        bool forget);
/* Calls `each` for every open group, in no particular order. `each` must not open or close
 * groups. */
void engine_each_group(const struct engine *engine,
                       void (*each)(void *context, raft_group_id group), void *context);

/* Calls `each` for every closed group whose vote is still kept. `each` must not open or close
 * groups. */
void engine_each_closed(const struct engine *engine,
                        void (*each)(void *context, raft_group_id group), void *context);

/* ---- peers ----------------------------------------------------------------------------------- */

/* What a node reports about itself at the start of a connection. Neither WAL sequence exceeds the
 * sender's claim toward the receiver (see claims.h). */
struct engine_hello {
    raft_node_id node;
    uint64_t cluster_id; /* 0 if the node belongs to no cluster yet */
    uint64_t storage_id;
    uint64_t boot_count;
    uint64_t durable_seq; /* last WAL record that the node knows to be durable */
    uint64_t start_seq;   /* last WAL record that the node found when it started */
    uint64_t boot_id;     /* random number that identifies this start; never 0 */
    bool fresh;           /* the node's log is empty */
    uint32_t level;       /* feature level of the node's binary */
    /* lowest feature level of all binaries that have started on its directory */
    uint32_t lowest_level;
};

void engine_hello_get(const struct engine *engine, raft_node_id to, struct engine_hello *ret_hello);
/* Restores what this node learned about a peer's disk from earlier connections. Never pass values
 * that the peer reported to other nodes, because its claim toward this node may be lower. */
void engine_remember(struct engine *engine, raft_node_id node, uint64_t storage_id,
                     uint64_t boot_count, uint64_t durable_seq);
/* Reports a new connection to or from a peer. On an error, close the connection: ERR_MISMATCH (the
 * peer belongs to another cluster, or its version is too old for the log's contents), ERR_BAD_INPUT
 * (its id is invalid or is this node's own), ERR_FULL (RAFT_PEERS_MAX other nodes are members or
 * connected).
 *
 * A peer whose disk was rolled back is accepted but not trusted, and the note says so. The engine
 * notifies it that it has lost acknowledged data. It is trusted again once it has recorded that on
 * disk, after which it neither votes nor leads until a leader has repaired it. */
ERR_CHECKED enum err engine_peer_up(struct engine *engine, clk_ns now,
                                    const struct engine_hello *hello, bool *ret_trusted,
                                    struct err_note *note);
/* Returns what is remembered about a node's disk, to be passed to engine_remember after a restart.
 * Sets storage_id, boot_count and durable_seq. Returns false if nothing is remembered. */
bool engine_remembered(const struct engine *engine, raft_node_id node,
                       struct engine_hello *ret_hello);
/* True if the peer is connected and its votes and acknowledgements currently count. A peer that
 * engine_peer_up did not trust becomes trusted once it has recorded its data loss. */
bool engine_trusts(const struct engine *engine, raft_node_id node);
/* Returns the feature level that the node's binary last reported, or 0 if it never has. */
uint32_t engine_peer_level(const struct engine *engine, raft_node_id node);
/* Returns the node's reluctance to become leader; see raft_reluctance. */
uint32_t engine_reluctance(const struct engine *engine, raft_node_id node);
void engine_peer_down(struct engine *engine, clk_ns now, raft_node_id node);
/* Handles a complete frame from a peer. ERR_BAD_INPUT means that the peer is faulty and the
 * connection must be closed. ERR_CLOSED also closes it, because this node needs a new hello. */
ERR_CHECKED enum err engine_receive(struct engine *engine, clk_ns now, clk_ms cluster_ms,
                                    raft_node_id from, struct bytes frame);

/* ---- requests -------------------------------------------------------------------------------- */

struct engine_proposal {
    raft_group_id group;
    uint16_t kind;
    struct bytes principal;
    const uint8_t *trace_id; /* 16 bytes */
    struct bytes body;
    uint64_t tag; /* identifies the proposal in callbacks; must not be 0 */
    clk_ns deadline;
    bool leaves_room; /* reject with ERR_FULL at half of the limits, leaving capacity for others */
};

/* Proposes a command, which is copied. The result arrives through env->apply (with the tag) or
 * env->proposal_failed. Errors: ERR_FULL, ERR_TOO_LARGE, ERR_NOT_FOUND. */
ERR_CHECKED enum err engine_propose(struct engine *engine, clk_ns now,
                                    const struct engine_proposal *proposal);
/* Requests a read index; the result arrives through env->read_done. Errors: ERR_FULL, ERR_NO_LEADER
 * (no leader is known), ERR_NOT_FOUND. */
ERR_CHECKED enum err engine_read(struct engine *engine, clk_ns now, raft_group_id group,
                                 uint64_t tag);

/* Starts a membership change. The rules for `target` and the return values are those of
 * RAFT_IN_CONFIG, and engine_view shows the outcome. `expected` is the config_index of the view on
 * which `target` is based. */
ERR_CHECKED enum err engine_change_members(struct engine *engine, clk_ns now, raft_group_id group,
                                           const struct raft_config *target, raft_index expected);
/* Transfers leadership of the group to the voter `to`, or to the best voter if `to` is 0. The
 * behavior and return values are those of RAFT_IN_TRANSFER, and engine_view shows the outcome. */
ERR_CHECKED enum err engine_transfer(struct engine *engine, clk_ns now, raft_group_id group,
                                     raft_node_id to);

/* Announces that this node is shutting down, so it no longer becomes leader of any group
 * (RAFT_IN_RETIRE). */
void engine_retire(struct engine *engine, clk_ns now);
/* See raft_set_overloaded. */
void engine_set_overloaded(struct engine *engine, bool is_overloaded);

/* Reports the feature level that is active in the state. Peers whose binaries have a lower level
 * are rejected from now on. */
void engine_rise(struct engine *engine, uint32_t level);

/* ---- progress -------------------------------------------------------------------------------- */

/* Call these from the WAL's callbacks (wal_callbacks.on_durable, on_dropped, on_damage,
 * on_failed). */
void engine_wal_durable(struct engine *engine, uint64_t wal_seq);
void engine_wal_dropped(struct engine *engine, raft_group_id group);
void engine_wal_damaged(struct engine *engine, const struct wal_damage *damage);
void engine_wal_failed(struct engine *engine, enum err why, const struct err_note *note);

/* Reports that the group's state machine has applied up to `index` and committed the result to the
 * store. */
void engine_applied(struct engine *engine, clk_ns now, raft_group_id group, raft_index index);
/* Reports the digest of the state right after the entry at `index`, which is a multiple of
 * ENGINE_MARK_EVERY. */
void engine_digest(struct engine *engine, clk_ns now, raft_group_id group, raft_index index,
                   uint64_t low, uint64_t high);
void engine_snapshot_sent(struct engine *engine, clk_ns now, raft_group_id group, raft_node_id to,
                          bool ok);
/* Requests a snapshot file for a reason outside the engine. Calls env->snapshot_write before
 * returning, unless a snapshot is already being written. Snapshots must not be started in any other
 * way. Returns false if the group is not open on this node. */
bool engine_snapshot_write(struct engine *engine, raft_group_id group);
/* Reports the result of env->snapshot_write. `meta` describes the new file, or is NULL if writing
 * failed. */
void engine_snapshot_written(struct engine *engine, clk_ns now, raft_group_id group,
                             const struct raft_snapshot_meta *meta);
/* Reports the size of the newest snapshot file. The next snapshot is due when the log has grown by
 * that size, and by at least snapshot_log_bytes. */
void engine_snapshot_size(struct engine *engine, raft_group_id group, uint64_t bytes);
/* Sets whether disk space is low. While it is, snapshots are due sooner, and a follower keeps no
 * entries that a snapshot covers. */
void engine_set_disk_low(struct engine *engine, bool is_low);
/* Reports that a verified snapshot file has arrived from the leader. `terms` has the term
 * boundaries read from its rows. */
void engine_snapshot_received(struct engine *engine, clk_ns now, raft_group_id group,
                              const struct raft_snapshot_meta *meta, const struct terms *terms);
/* True while a received snapshot waits for the log's stream messages to be saved; an engine_turn
 * ends the wait. Do not confirm the transfer to the leader until then, or the leader sends the
 * snapshot again. */
bool engine_snapshot_is_held(const struct engine *engine, raft_group_id group);
void engine_messages_synced(struct engine *engine, clk_ns now, raft_group_id group,
                            uint64_t ticket);
/* Returns the index below which snapshot files are no longer needed, either for a restart or for an
 * installation in progress. */
raft_index engine_snapshot_floor(const struct engine *engine, raft_group_id group);
/* Returns the metadata for a snapshot taken at the index `applied`. ERR_NOT_FOUND if that index is
 * outside the log. */
ERR_CHECKED enum err engine_snapshot_meta(const struct engine *engine, raft_group_id group,
                                          raft_index applied, struct raft_snapshot_meta *ret_meta);

/* Does all work that the calls since the last turn have made necessary: drains Raft's effects,
 * starts one WAL write, and sends one frame per peer. Call it after each batch of engine calls (at
 * the end of an event loop turn), and at engine_deadline. cluster_ms is the timestamp for new
 * entries (see clocks.h). While it is 0, the time is unknown and a leader appends no commands; they
 * wait as they do when the leader is busy. */
void engine_turn(struct engine *engine, clk_ns now, clk_ms cluster_ms);
clk_ns engine_deadline(const struct engine *engine);

/* ---- inspection ------------------------------------------------------------------------------ */

ERR_CHECKED enum err engine_view(const struct engine *engine, raft_group_id group,
                                 struct raft_view *ret_view);
/* True if this node leads the group and accepts proposals, which it does once its no-op is applied.
 * For status and tests. */
bool engine_accepts(const struct engine *engine, raft_group_id group);
/* True if a read waits for engine_applied. Other work tolerates a short delay of that call. */
bool engine_has_waiting_reads(const struct engine *engine);
struct raft_host *engine_raft(struct engine *engine);
uint64_t engine_cluster_id(const struct engine *engine);
/* CHECKs the invariants of the engine and the Raft core. */
void engine_check(const struct engine *engine);

#endif
