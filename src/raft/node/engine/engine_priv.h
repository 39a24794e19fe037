/* Declares the engine's internal state and functions, shared only by the files of this directory.
 *
 *   engine.c          open, close, turn, deadlines, inspection
 *   engine_effects.c  carries out the effects of the Raft core
 *   engine_send.c     frames to peers: encoding, waiting for durability, reading from the WAL
 *   engine_receive.c  frames from peers: decoding
 *   engine_stream.c   proposer streams: numbering, sending, accepting
 *   engine_damage.c   log corruption found at run time
 *   engine_digest.c   checks that all replicas have the same state
 *   engine_level.c    peers whose version is too old
 *   engine_trust.c    disks that were rolled back or lost writes
 *   engine_reads.c    reads that wait until their index is applied
 *   engine_groups.c   opens the groups of the recovered WAL; opens and closes groups at run time
 *   engine_busy.c     tracks which groups have work and which are idle
 *   engine_keep.c     when a snapshot is due, and how much older log is retained
 *   engine_held_snapshot.c  holds a received snapshot until the log's stream messages are saved
 *   engine_boot.c     the bootstrap of a new cluster
 *   engine_cache.c    the newest entries of a log
 *   engine_fifo.c     memory for payloads */
#ifndef ENGINE_ENGINE_PRIV_H
#define ENGINE_ENGINE_PRIV_H

#include "engine/engine.h"
#include "engine/engine_cache.h"
#include "heap/heap.h"
#include "list/list.h"
#include "map/map.h"
#include "wal/wal.h"

enum {
    NODE_IDS = RAFT_NODE_ID_MAX + 1, /* size of arrays indexed by node id */
    APPLY_BATCH_MAX = 256,           /* entries per call of env->apply */
    FETCH_BUFFER_BYTES = 512 * 1024,
    FETCH_ENTRIES_MAX = 1024,
    FETCHES_MAX = 64, /* maximum appends per peer that wait for a WAL read */
    FRAME_FLUSH_BYTES = 1024 * 1024,
    /* limit per group on reads in progress, and on reads waiting for apply */
    ENGINE_READS_MAX = 4096,
};

/* Kinds of messages in a frame; the numbers are on the wire. */
enum frame_message {
    FRAME_RAFT = 1,
    FRAME_PROPOSE = 2,       /* group, incarnation, first sequence, count, commands */
    FRAME_PROPOSE_STATE = 3, /* group, incarnation, next sequence wanted, busy */
    FRAME_BOOTSTRAP = 4,     /* cluster id, the first configuration */
    /* The receiver's disk was rolled back. Carries the storage id, boot count and durable WAL
     * record that the sender remembers. */
    FRAME_WENT_BACK = 5,
    /* The response to FRAME_WENT_BACK, with the same three values. Sent once the loss is recorded
     * on disk. */
    FRAME_REPAIRING = 6,
    FRAME_DIGEST = 7,          /* group, index, digest of the state at that index, response flag */
    FRAME_SNAPSHOT_PLEASE = 8, /* requests a snapshot: group, index */
};

/* A proposal of this node that is not in the committed log yet. */
struct pending {
    uint64_t tag; /* 0 if no caller waits for the result any more */
    clk_ns deadline;
    const uint8_t *command;
    uint32_t size;
    bool sent;
};

/* This node's numbered proposals in one group. Holds the numbers [first, next). */
struct stream {
    uint64_t incarnation; /* identifies this numbering; higher than any that the node used before */
    /* An incarnation that the leader already knows, so a higher one is needed; 0 if there is
     * none. */
    uint64_t overtaken;
    struct pending *ring;
    size_t ring_size;
    uint64_t first;
    uint64_t next;
    uint64_t to_send;    /* next number to send to the current leader */
    raft_node_id target; /* the leader that proposals are sent to; 0 if none */
    raft_term target_term;
    clk_ns ask_at;    /* when to query the leader's position if there is no progress */
    clk_ns retry_at;  /* earliest time to retry after the leader was busy */
    clk_ns expire_at; /* when to check for expired proposals; CLK_NEVER if none is pending */
    bool news;        /* the term or leader changed, so a turn is due at once */
    uint64_t bytes;
    struct engine_fifo commands;
};

/* The next proposal number that a leader expects from one proposer. */
struct accepted {
    uint64_t incarnation;
    uint64_t next;
    raft_term term; /* the term in which this was determined; invalid in any other term */
};

/* Per-group state that only the leader needs. */
struct leading {
    struct accepted accepted[NODE_IDS];
    /* By node id: the incarnation of a proposer that sent proposals before this leader knew which
     * number to expect, or 0. */
    uint64_t too_early[NODE_IDS];
    bool any_too_early;
};

enum {
    MARKS_OWN = 16,
    MARKS_PEER = 4,
};

/* The digest of a state at a log index. An index of 0 marks an unused slot. */
struct mark {
    raft_index index;
    uint64_t low;
    uint64_t high;
};

struct marks {
    struct mark own[MARKS_OWN]; /* this node's recent digests, unordered */
    struct mark of[NODE_IDS][MARKS_PEER];
    bool diverged;
    raft_index index;        /* the index at which the divergence was found */
    bool is_right[NODE_IDS]; /* by node id: the node had the majority's digest at `index` */
    clk_ns ask_at;
    raft_node_id asked;
    raft_index received;      /* index of the snapshot file that a peer has sent; 0 if none */
    raft_node_id please_node; /* a peer that has requested a snapshot; 0 if none */
    raft_index please_index;
};

/* The engine's state for one Raft group. Large parts are allocated on demand and freed when the
 * group is idle. */
struct engine_group {
    struct map_node by_id;
    struct list busy;       /* in engine.busy if the next turn must process this group */
    struct list proposing;  /* in engine.proposing while this node has pending proposals */
    struct heap_node timer; /* in engine.timers, keyed by the group's next deadline */
    /* When to free the group's memory if it stays idle; CLK_NEVER if that is done or not
     * possible. */
    clk_ns rest_at;
    raft_group_id id;
    uint32_t read_count;
    struct list reads; /* reads waiting for their index to be applied, ordered by index */
    struct engine_cache cache;
    struct stream stream;
    struct leading *leading;
    raft_index handed; /* last entry given to env->apply */
    raft_index applied;
    clk_ms last_time_ms; /* timestamp of the newest entry in the log */
    raft_index snapshot_index;
    clk_ns snapshot_at;   /* when this process wrote the newest snapshot */
    uint64_t log_bytes;   /* appended since the last snapshot */
    uint64_t state_bytes; /* size of the newest snapshot file; 0 if unknown */
    /* A finished snapshot file whose index engine_applied has not reported yet, or NULL. */
    struct raft_snapshot_meta *written;
    bool snapshot_running;
    bool keeps;        /* entries before the newest snapshot are retained for a lagging member */
    bool kept_damaged; /* some entries retained for other members are unreadable */
    bool dropped;      /* the group is being closed, and the WAL has durably dropped it */
    /* Some entries up to this index are unreadable; 0 if no corruption is known. */
    raft_index damaged;
    raft_index installing; /* index of the snapshot passed to env->snapshot_install; 0 if none */
    bool replaced; /* a snapshot was installed, and may contain proposals still pending here */
    /* a received snapshot that waits to be installed, or NULL */
    struct held_snapshot *held_snapshot;
    struct marks *marks;
    struct mark newest; /* this node's newest digest */
    raft_index agreed;  /* the highest index at which a majority had this node's digest */
    raft_index undecided;
};

_Static_assert(sizeof(struct engine_group) <= 480, "a group that rests costs at most 500 bytes");

/* An append whose entries must be read from the WAL first. */
struct fetch {
    struct list link;
    struct raft_msg msg;
    raft_index first;
    raft_index last;
};

/* Decides whether commit notices to a peer wait for the next entries; see engine_send.c. */
struct notices {
    clk_ns last_at;      /* when the newest notice was built */
    bool entries_follow; /* entries followed the previous notice within ENGINE_NOTICE_DELAY */
    clk_ns urgent_until; /* until then the peer probably waits for its own proposals to commit */
    uint64_t token;      /* the highest token in any append to the peer */
    size_t delayed_len;  /* length of the start of the peer's frame that has only notices */
    clk_ns send_at;      /* when the delayed notices are sent, if delayed_len > 0 */
};

struct engine_peer {
    /* NULL until engine_peer_of; the peer is then not up and has no buffers */
    struct engine *engine;
    raft_node_id id;
    bool up;
    bool trusted;
    bool fresh; /* the peer's log was empty when it connected */
    uint64_t cluster_id;
    uint64_t storage_id; /* the remembered storage id; 0 if the peer was never seen */
    uint64_t boot_count;
    uint64_t durable_seq;
    uint64_t boot_id;          /* boot id of the start that boot_count refers to; 0 if unknown */
    struct engine_hello hello; /* the hello of the current connection */
    clk_ns tell_at;            /* when the next frame is due, even if empty; see engine_trust.c */
    clk_ns lift_at;            /* earliest time to retry lifting the claim toward this peer */
    bool told; /* the peer reported that this node's disk was rolled back, and awaits a response */
    uint64_t told_boot_count;
    uint64_t told_durable_seq;
    struct buf frame; /* the frame to send at the end of the turn */
    struct notices notices;
    /* Messages that wait for a WAL write (their gate), as records {gate u64, length u32, message}
     * in order of gates. */
    struct buf gated;
    struct list fetches; /* struct fetch, oldest first; the first one is being read */
    uint32_t fetch_count;
    bool reading;
    bool read_void; /* the fetch that started the current WAL read was canceled */
    struct wal_read read;
    uint8_t *read_buffer; /* allocated only while there are fetches */
    struct wal_entry *read_entries;
};

/* The Raft groups of one node with their log and peer traffic. The core thread owns it. */
struct engine {
    struct engine_cfg cfg;
    struct engine_env env;
    struct wal *wal;
    const struct claims *claims;
    struct raft_host *raft;
    clk_ns now;
    clk_ms cluster_ms;
    uint64_t sync_tickets;
    uint64_t durable; /* newest durable write, as a wal_seq of the Raft core */
    bool failed;
    bool durable_news;
    bool in_turn;
    struct map groups;
    struct map closing; /* groups being closed; they are in no other list or map */
    bool closing_news;
    uint32_t waiting_reads; /* reads of all groups that wait for their index to be applied */
    struct list busy;
    /* Sentinel in `busy` at the end of a turn. Groups queued after it wait for the next turn. */
    struct list busy_end;
    struct list proposing;
    struct heap timers;
    struct engine_peer peers[NODE_IDS];
    raft_node_id peers_seen[NODE_IDS]; /* ids of peers that were ever up, for iteration */
    uint32_t peers_seen_count;
    struct raft_effect held; /* a WAL effect that must be retried because the WAL was full */
    struct raft_snapshot_meta held_snapshot;
    bool has_held;
    struct wal_entry *scratch; /* entries of one WAL effect */
    size_t scratch_size;
    struct engine_entry apply_batch[APPLY_BATCH_MAX];
    struct buf message; /* one message under construction */
    clk_ns release_buffers_at;
    clk_ns bootstrap_at;
    /* Group 1 has a committed entry, so the first configuration no longer needs to be sent to
     * peers. */
    bool is_born;
    uint32_t level;     /* the feature level that the log or the state has reached */
    bool level_changed; /* env->level_rose has not yet been called for `level` */
    /* A peer has reported, since this start, that the local disk was rolled back, and all groups
     * were marked for repair. */
    bool went_back;
    /* wal_seq of the writes that mark the groups for repair; 0 until the WAL accepts them */
    uint64_t marks_seq;
    uint64_t start_seq; /* the WAL's last record at the start */
    uint64_t streams;   /* number of proposer streams started so far */
    uint64_t written;   /* wal_seq of the newest Raft write that the WAL has accepted */
    bool is_disk_low;
};

/* Stops the engine and calls env->fatal. Only the first call has an effect. */
void engine_fail(struct engine *engine, enum err why, const char *text);

/* Returns the record of a peer, initializing its buffers and lists on first use. */
struct engine_peer *engine_peer_of(struct engine *engine, raft_node_id node);

/* Carries out the Raft core's effects until none is left or the WAL is full (engine_effects.c). */
void engine_effects_run(struct engine *engine);
/* Feeds an input to the Raft core. An unexpected error is treated as a bug. */
void engine_feed(struct engine *engine, const struct raft_input *input);
/* Updates the group's entry cache with the log changes that raft_feed reported. entries[i] has the
 * payload for entry i of the input. */
void engine_log_changed(struct engine *engine, struct engine_group *group,
                        const struct raft_fed *fed, const struct cached_entry *entries);

/* Returns the timestamp for an entry that this node appends to the group now. */
clk_ms engine_entry_time(const struct engine *engine, const struct engine_group *group);

/* True if the state machine lags so far behind the entries passed to it that the log must not
 * accept more. Entries not known to be committed do not count: after a restart there can be many,
 * and only new entries can commit them. */
bool engine_is_busy(const struct engine *engine, const struct engine_group *group);

/* Removes the entries from truncated_from onward from the WAL write that waits because the WAL is
 * full. */
void engine_forget_held(struct engine *engine, const struct engine_group *group,
                        raft_index truncated_from);

/* engine_send.c */
void engine_send_msg(struct engine *engine, const struct raft_effect *effect);
/* Moves the messages whose required WAL write is now durable into the peers' frames, then sends the
 * frames. */
void engine_send_frames(struct engine *engine);
/* Returns the time at which a delayed commit notice must be sent, or CLK_NEVER. */
clk_ns engine_send_deadline(const struct engine *engine);
/* Notes that the peer has sent proposals, so that it learns of their commit without delay. */
void engine_send_note_proposals(struct engine *engine, raft_node_id from);
/* Appends a finished message to the peer's frame; drops it when the peer is not up. */
void engine_send_now(struct engine *engine, raft_node_id to, struct bytes message);
/* Appends a message to the peer's frame once all writes up to after_wal_seq are durable. */
void engine_send_gated(struct engine *engine, raft_node_id to, uint64_t after_wal_seq,
                       struct bytes message);
void engine_send_drop(struct engine_peer *peer);
/* Cancels the WAL reads that fetch this group's entries for peers. */
void engine_send_forget(struct engine *engine, raft_group_id group);

/* Handle engine_applied and engine_snapshot_written for a group that is being closed. They return
 * false if `id` is not such a group. */
bool engine_closing_applied(struct engine *engine, raft_group_id id, raft_index index);
bool engine_closing_written(struct engine *engine, raft_group_id id);
void engine_closing_turn(struct engine *engine);

/* engine_busy.c */
/* Marks the group as busy, so that the current or next turn processes it. */
void engine_group_touch(struct engine *engine, struct engine_group *group);
/* Marks all groups whose timers have expired as busy. */
void engine_busy_wake(struct engine *engine);
/* Finishes a turn: removes the processed groups from the busy list and sets their timers. */
void engine_busy_end(struct engine *engine);
/* Returns the earliest time at which any group needs a turn. */
clk_ns engine_busy_deadline(const struct engine *engine);

/* engine_reads.c */
/* True if the group cannot accept more reads for now. */
bool engine_reads_are_full(const struct engine_group *group);
/* Handles the read index from the leader. Completes the read at once, or when that index has been
 * applied. */
void engine_read_known(struct engine *engine, struct engine_group *group, uint64_t tag,
                       raft_index index);
void engine_reads_applied(struct engine *engine, struct engine_group *group);
/* Fails the reads that wait for an index above `after`, so that their callers retry. */
void engine_reads_fail(struct engine *engine, struct engine_group *group, raft_index after);
/* Frees the group's waiting reads without notifying their callers. */
void engine_reads_done(struct engine *engine, struct engine_group *group);

/* engine_keep.c */
/* True if the log has grown enough for a snapshot to be due. */
bool engine_keep_is_long(const struct engine *engine, const struct engine_group *group);
/* Compacts the log after a snapshot was written: up to that snapshot, or only up to the previous
 * one if a member may lag. */
void engine_keep_after(struct engine *engine, struct engine_group *group,
                       const struct raft_snapshot_meta *meta);
/* Releases the entries retained for a lagging member once no member needs them. */
void engine_keep_turn(struct engine *engine, struct engine_group *group);
/* Releases at once the old entries that a follower retains as a precaution, so that WAL segments
 * can be freed. Returns false if the group retains no such entries. */
bool engine_keep_less(struct engine *engine, struct engine_group *group);
clk_ns engine_keep_deadline(const struct engine *engine, const struct engine_group *group);

/* engine_held_snapshot.c */
void engine_arrival_turn(struct engine *engine, struct engine_group *group);
void engine_arrival_forget(struct engine_group *group);

/* engine_damage.c */
/* Handles corruption found while reading an applied entry from the WAL. */
void engine_damage_read(struct engine *engine, const struct wal_damage *damage);
/* True if the log has known corruption and a snapshot taken now would cover all of it. */
bool engine_damage_wants_snapshot(struct engine_group *group);

/* engine_digest.c */
ERR_CHECKED enum err engine_digest_receive(struct engine *engine, raft_node_id from,
                                           struct reader *in);
ERR_CHECKED enum err engine_digest_please(struct engine *engine, raft_node_id from,
                                          struct reader *in);
/* Updates the digest state after a snapshot file has arrived. `installs` is true if the Raft core
 * will install it. */
void engine_digest_received(struct engine_group *group, raft_index index, bool installs);
/* True if a peer has requested a snapshot and the newest local snapshot is too old. */
bool engine_digest_wants_snapshot(const struct engine_group *group);
/* True if this node's state differs from that of the majority. */
bool engine_digest_diverged(const struct engine_group *group);
void engine_digest_turn(struct engine *engine, struct engine_group *group);
clk_ns engine_digest_deadline(const struct engine_group *group);
/* True if there is no divergence and no pending snapshot request from a peer. */
bool engine_digest_rests(const struct engine_group *group);
/* Frees the group's recorded digests. */
void engine_digest_forget(struct engine_group *group);

/* engine_level.c */
/* True if the peer's binary supports the feature level that the log has reached. */
bool engine_level_fits(const struct engine_peer *peer);
void engine_level_turn(struct engine *engine);

/* Raises the engine's feature level if this entry requires it. Call it for each entry that is added
 * to the cache. */
static inline void engine_level_note(struct engine *engine, const struct cached_entry *entry)
{
    if (entry->kind == RAFT_ENTRY_COMMAND && entry->size > 0 && entry->payload[0] > engine->level) {
        engine_rise(engine, entry->payload[0]);
    }
}

/* engine_trust.c */
/* True if the peer's hello reports less than the peer reported earlier. Its disk was then rolled
 * back or lost writes, so it may have forgotten votes and acknowledgements. The note has the
 * details. */
bool engine_trust_lost(const struct engine_peer *peer, const struct engine_hello *hello,
                       struct err_note *note);
/* Returns the WAL sequence to report to node `to` in place of `seq`, limited by the claim toward
 * that node. */
uint64_t engine_trust_claim(const struct engine *engine, raft_node_id to, uint64_t seq);
/* Adds the messages that every frame to this peer must begin with. */
void engine_trust_begin_frame(struct engine_peer *peer);
/* Call after a whole frame from the peer was processed; `doubts` is true if it contained
 * FRAME_WENT_BACK. A frame without that message shows that the peer trusts this node, so the claim
 * toward the peer can be lifted. */
void engine_trust_heard(struct engine *engine, struct engine_peer *peer, bool doubts);
/* Notifies peers whose disks were rolled back. Also responds to peers that reported a rollback of
 * the local disk, once the WAL has accepted the repair marks. */
void engine_trust_turn(struct engine *engine);
clk_ns engine_trust_deadline(const struct engine *engine);
ERR_CHECKED enum err engine_trust_receive(struct engine *engine, raft_node_id from,
                                          struct reader *in);
ERR_CHECKED enum err engine_trust_answer(struct engine *engine, raft_node_id from,
                                         struct reader *in);

/* engine_stream.c */
void engine_stream_init(struct engine *engine, struct stream *stream);
/* Frees the memory of the group's proposer stream. No proposal may be pending, and the whole log
 * must be applied. */
void engine_stream_forget(struct engine_group *group);
/* Fails all pending proposals of a group that is being closed. */
void engine_stream_end(struct engine *engine, struct engine_group *group);
/* Sends, accepts and expires the group's proposals, as far as they are due. */
void engine_stream_turn(struct engine *engine, struct engine_group *group);
clk_ns engine_stream_deadline(const struct engine_group *group);
/* If a committed command is a pending proposal of this node, removes the proposal and returns its
 * tag. Otherwise returns 0. */
uint64_t engine_stream_committed(struct engine *engine, struct engine_group *group,
                                 struct bytes command);
ERR_CHECKED enum err engine_stream_receive(struct engine *engine, raft_node_id from,
                                           struct reader *in);
ERR_CHECKED enum err engine_stream_state(struct engine *engine, raft_node_id from,
                                         struct reader *in);

/* engine_groups.c */
/* Returns the group, or NULL if it is not open on this node. */
struct engine_group *engine_group_of(const struct engine *engine, raft_group_id id);
ERR_CHECKED enum err engine_groups_start(struct engine *engine, const struct engine_start *start,
                                         struct err_note *note);
void engine_groups_done(struct engine *engine);
/* Writes the encoded first configuration to the group's log, provided that the log has always been
 * empty. */
void engine_group_begin(struct engine *engine, struct engine_group *group, struct bytes config);

/* Iterates over all open groups. Use it only for rare events, since there may be thousands of
 * groups. */
#define GROUPS_FOREACH(group, engine)                                                              \
    for (struct engine_group *group = engine_group_next((engine), NULL); group != NULL;            \
         group = engine_group_next((engine), group))

struct engine_group *engine_group_next(const struct engine *engine,
                                       const struct engine_group *after);

/* engine_boot.c */
/* Bootstraps a new cluster once all initial voters are connected with empty disks. Also sends the
 * first configuration to those of its members that lack it. */
void engine_boot_turn(struct engine *engine);
ERR_CHECKED enum err engine_boot_receive(struct engine *engine, struct reader *in);
/* True if this node has a cluster, and `cluster_id` is neither that cluster nor 0. */
bool engine_is_other_cluster(const struct engine *engine, uint64_t cluster_id);
/* Joins the cluster `cluster_id` if this node has none yet. A node adopts the cluster of the first
 * peer whose log it accepts. */
void engine_boot_adopt(struct engine *engine, uint64_t cluster_id);

#endif
