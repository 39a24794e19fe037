/* The simulator: whole nodes in one process on a virtual clock, network and disk.
 *
 * Place: tests. A node here is node/engine (with core/raft inside), io/wal and io/disk/identity on
 * a disk in memory (tests/lib/mem_disk), and core/machine over a table in memory for each group:
 * the program's own code from proposals to bytes on the disk. Around it everything is played:
 * clock, connections, the apply thread, snapshot files and their transfer, clients, faults.
 *
 * Everything that happens follows from the seed: no real clock, no addresses, no other randomness.
 * Every event goes into a fingerprint; two runs of a seed must have the same.
 *
 *   sim_main.c     arguments, many seeds
 *   sim_coverage.c what they have covered
 *   sim_profile.c  which faults a profile has; what a seed draws from it
 *   sim_run.c      one run: the event loop and its phases (birth, faults, healing, judgement)
 *   sim_net.c      connections and frames
 *   sim_node.c     start, crash and restart of a node; its turns
 *   sim_clock.c    the machines' clocks, and the time that the nodes agree on
 *   sim_state.c    the state machines: apply, snapshots
 *   sim_client.c   proposals and reads, and what they were answered
 *   sim_request.c  requests between nodes, and their responses
 *   sim_fault.c    what goes wrong
 *   sim_damage.c   what disks do to the log behind the node's back
 *   sim_votes.c    a disk loses its node's newest vote
 *   sim_churn.c    members come and go: what is asked for, and who is told to do it
 *   sim_restore.c  backups become the state
 *   sim_session.c  sessions of ZooKeeper clients: moves, silence, ends
 *   sim_watch.c    what these clients watch
 *   sim_lock.c     sessions of Consul's clients, and who holds a key
 *   sim_stream.c   publishers and consumers of streams; sim_stream_model.c judges them
 *   sim_payload.c  the bytes of their messages, in blocks
 *   sim_groups.c   data groups come, move and go, as their table says
 *   sim_level.c    programs of different levels
 *   sim_check.c    the invariants, after every step
 *   sim_member.c   those that are about configurations
 *   sim_quiet.c    quiet groups rely on nobody who does not know
 *   sim_linear.c   linearizability of a key's history */
#ifndef SIM_H
#define SIM_H

#include "check/check.h"
#include "clk/clk.h"
#include "clocks/clocks.h"
#include "disk/claims.h"
#include "disk/identity.h"
#include "engine/engine.h"
#include "group/group.h"
#include "heap/heap.h"
#include "kv/kv.h"
#include "linear.h"
#include "list/list.h"
#include "machine/machine.h"
#include "mem/mem.h"
#include "mem_disk.h"
#include "member/member_plan.h"
#include "request_table/request_table.h"
#include "restore/restore_run.h"
#include "rnd/rnd.h"
#include "session/session_lease.h"
#include "sim_main.h"
#include "stream/stream.h"
#include "tree/tree.h"
#include "wal/wal.h"

enum {
    SIM_NODES_MAX = 9,
    SIM_ALIVE_MAX = 7,   /* nodes that are asked for at once */
    SIM_GROUPS_MAX = 16, /* that there ever are in a run */
    SIM_KEYS_MAX = 8,
    SIM_CLIENTS_MAX = 6, /* per node; the last ones insist */
    SIM_SNAPSHOTS_MAX = 16,
    SIM_SNAPSHOTS_KEPT = 2,    /* and those that the log may need */
    SIM_VALUE_MAX = 1500,      /* bytes of a value */
    SIM_WRITE_MAX = 64 * 1024, /* of what one append may add to a log that is not full */
    SIM_STREAMS = 30,          /* the highest id in a data group */
    SIM_MESSAGE_MAX = 256,     /* bytes of a stream's, as it is stored */
    SIM_BACKUPS_MAX = 256,
    SIM_ZK_MAX = 8,
    SIM_SESSIONS_MAX = 1024,
    SIM_LATE_MAX = 61, /* times the highest delay: frames on a wild network */
};

/* ---- what a seed decides --------------------------------------------------------------------- */

enum sim_fault {
    SIM_CUT,      /* a partition: one node, a random split, or one direction only */
    SIM_LAG,      /* what a node is sent is late, and soon nobody hears it any more */
    SIM_RESET,    /* one connection is reset */
    SIM_CRASH,    /* a node's process or machine dies */
    SIM_DOOM,     /* a node dies, or is cut off, at a chosen moment */
    SIM_STOP,     /* a clean stop: the state is kept */
    SIM_PAUSE,    /* a node does nothing for a while */
    SIM_SLOW,     /* a node's disk is slow for a while */
    SIM_STALL,    /* a node's disk hangs for a while */
    SIM_CLOCK,    /* the wall clock of a node, or of all, steps */
    SIM_IO_ERROR, /* a write, a sync or a change of names fails: the node must stop */
    SIM_FULL,     /* a node's disk is full for a while: it may stop */
    /* SIM_FLIP to SIM_UNREADABLE are damage of a stopped node's log */
    SIM_FLIP,        /* a bit is another one */
    SIM_MISDIRECTED, /* a block landed in the place of another */
    SIM_STALE_BLOCK, /* a block is what it was before its last write */
    SIM_SHORT,       /* a file ends early */
    SIM_LOST,        /* a file is gone */
    SIM_UNREADABLE,  /* the disk has lost a block, and says so */
    SIM_NO_FILE,     /* no snapshot file of a group can be used any more */
    SIM_TRANSFER,    /* a leader is asked to hand over, to anybody or to the best voter */
    SIM_WIPE,        /* a node comes back with an empty directory */
    SIM_ROLLBACK,    /* a node comes back with an old copy of its directory */
    SIM_ORPHAN,      /* a leader is cut off just when the others are told that it is gone */
    SIM_RUSH,        /* a leader is cut off while much is written, there and elsewhere */
    SIM_ROT,         /* the same, any of it, under a running node, in the cold part of its log */
    SIM_WARP,        /* a running node's state changes by itself */
    SIM_SPLIT,       /* an old leader repairs a disk that has lost a vote */
    SIM_BLOCKS_FAIL, /* the disk of the blocks is full, or has an I/O error */
    SIM_BLOCKS_ROT,  /* a block has a wrong bit, ends early, cannot be read or is gone */
    SIM_FAULTS
};

struct sim_params {
    uint32_t founders; /* 1, 3 or 5 */
    uint32_t nodes;    /* ids 1..nodes may ever be: more than the founders with churn */
    bool churn;        /* members come and go */
    bool growth;       /* 1 -> 3 -> 5 -> 3 nodes under load, and nothing goes wrong */
    clk_ns churn_every;
    uint32_t groups; /* that are there from the beginning, on all founders */
    bool moves;      /* others come, move over the nodes and go */
    clk_ns moves_every;
    uint32_t clients; /* per node */
    uint32_t keys;    /* per group */
    clk_ns chaos;     /* how long things go wrong */
    clk_ns think;     /* a client's longest wait between two operations */
    clk_ns delay_low; /* of a frame */
    clk_ns delay_high;
    clk_ns disk_low;
    clk_ns disk_high;
    clk_ns apply_high;
    clk_ns transfer_high; /* of a snapshot file */
    bool files_late;      /* each takes until there is a newer one, or so long */
    bool wild; /* frames are really lost, doubled and reordered; else connections are like TCP */
    uint32_t drop_ppm;
    uint32_t double_ppm;
    uint32_t reorder_ppm;
    uint32_t snapshot_loss_ppm;
    bool early;               /* faults begin before the cluster is born */
    clk_ns every[SIM_FAULTS]; /* mean time between two; 0: never */
    uint32_t moments;         /* of SIM_DOOM: a bit for each enum sim_moment that it may choose */
    bool relay;               /* who is cut off at its doom lets the one before it return */
    uint32_t reluctance[SIM_NODES_MAX + 1];          /* to lead, by node id */
    uint32_t lease_drift_percent[SIM_NODES_MAX + 1]; /* 0: no lease reads */
    int32_t clock_ppm[SIM_NODES_MAX + 1];            /* how much faster its clock runs */
    clk_ns quiet_after;                              /* 0: groups are never quiet */
    clk_ns turn; /* clients are busy with one group for so long, then with the next; 0: with all */
    uint32_t segment_bytes;
    uint32_t wal_pending_bytes;
    uint32_t inflight_msgs; /* 0: the engine's own limits */
    uint32_t inflight_bytes;
    uint64_t cache_bytes;
    uint64_t unapplied_bytes;
    uint64_t snapshot_log_bytes;
    uint32_t mark_every;  /* entries between two digests that are compared; 0: none are */
    uint64_t scrub_rate;  /* bytes per second of the log; 0: nobody looks */
    clk_ns restore_every; /* mean time between two that a node begins; 0: never */
    uint32_t sessions;    /* clients that have one */
    bool streams;         /* data groups have some */
    bool levels;          /* nodes run programs of two levels */
    bool state_checked;   /* by itself, row by row; else only against the others */
};

void sim_params_draw(struct sim_params *params, size_t profile, struct rnd *rnd);

/* ---- counters -------------------------------------------------------------------------------- */

struct sim_coverage {
    uint64_t runs;
    uint64_t steps;
    uint64_t faults[SIM_FAULTS];
    uint64_t dooms; /* met */
    uint64_t frames;
    uint64_t frames_lost;
    uint64_t frames_doubled;
    uint64_t frames_reordered;
    uint64_t connections;
    uint64_t elections;
    uint64_t starts;
    uint64_t torn;    /* starts that cut a torn tail */
    uint64_t damaged; /* groups that found damage */
    uint64_t repairs;
    uint64_t logs_given_up; /* no snapshot file fitted them */
    uint64_t gave_way;      /* leaders whose disk hung */
    uint64_t caught_up;     /* connections to an old copy that has written as much as it has lost */
    uint64_t distrusted;    /* connections to a node whose disk went back */
    uint64_t snapshots_written;
    uint64_t snapshots_sent;
    uint64_t snapshots_installed;
    uint64_t carried; /* bytes of logs that were written again, to free old segments */
    uint64_t entries; /* committed */
    uint64_t writes_ok;
    uint64_t writes_refused; /* certainly not done */
    uint64_t writes_unknown;
    uint64_t reads_ok;
    uint64_t reads_in_lease; /* begun at a leader that had one */
    uint64_t reads_failed;
    uint64_t stale_reads;
    uint64_t responses;          /* to requests between nodes */
    uint64_t responses_outdated; /* they reached a later process of the requesting node */
    uint64_t restores;           /* done */
    uint64_t raises;             /* of the level, asked for */
    uint64_t refused;            /* connections, for an old program */
    uint64_t sessions;           /* opened */
    uint64_t session_moves;
    uint64_t locks; /* acquired */
    uint64_t lock_renewals;
    uint64_t messages; /* stored */
    uint64_t duplicates;
    uint64_t deliveries;
    uint64_t redeliveries;
    uint64_t dead_letters;
    uint64_t replays;
    uint64_t purges;
    uint64_t streams_deleted;
    uint64_t messages_fetched;
    uint64_t messages_skipped;
    uint64_t messages_saved; /* from a log that a snapshot replaced */
    uint64_t watch_events;
    uint64_t watches_missed; /* events of clients that came back */
    uint64_t undecided;      /* histories that were too wide for the checker */
    uint64_t joins;          /* these are counted per group, when they are committed */
    uint64_t leaves;
    uint64_t promotions;
    uint64_t demotions;
    uint64_t replaced; /* joins of a node that was a member on another disk */
    uint64_t joints;
    uint64_t leaders_removed;
    uint64_t returns;  /* a removed node is started again */
    uint64_t quiet_ms; /* of groups on nodes, summed */
    uint64_t groups_founded;
    uint64_t wishes; /* of persons, for the table of groups */
    uint64_t moves;
    uint64_t leads_moved;
    uint64_t replicas_opened;
    uint64_t replicas_closed;
    uint64_t plans_done;
    uint64_t plans_ms; /* from healing to their end, the sum */
    uint64_t virtual_ms;
};

/* ---- operations of clients ------------------------------------------------------------------- */

enum sim_op_kind {
    SIM_PUT,
    SIM_CAS,
    SIM_DELETE,
    SIM_READ,
    SIM_STALE
};

enum sim_outcome {
    SIM_PENDING,
    SIM_OK,
    SIM_FAILED, /* certainly not done */
    SIM_UNKNOWN
};

/* Values are the numbers of the operations that wrote them; 0: the key is not there. */
struct sim_op {
    enum sim_op_kind kind;
    enum sim_outcome outcome;
    uint32_t node;
    uint32_t client;
    uint32_t group;
    uint32_t key;
    uint64_t expect;       /* CAS: the value that it replaces */
    uint64_t expect_index; /* CAS: its modify index */
    clk_ns invoked;
    clk_ns returned;
    clk_ns deadline;
    bool done; /* CAS: it was written */
    uint64_t value;
    uint64_t modify_index;
    raft_index floor;  /* what was known to be done in the group before it began */
    raft_index index;  /* of its entry; of a read: what was applied when it read */
    uint32_t applied;  /* how often */
    uint32_t life;     /* of the node */
    raft_index wanted; /* a read waits for it */
};

struct sim_client {
    uint64_t op; /* number of the one under way, 0: none */
    uint64_t seen_value[SIM_GROUPS_MAX][SIM_KEYS_MAX];
    uint64_t seen_index[SIM_GROUPS_MAX][SIM_KEYS_MAX];
};

/* A made-up backup: the operations whose values it has, by key. */
struct sim_backup {
    uint32_t group;
    uint64_t ops[SIM_KEYS_MAX];
    const struct sim_stream_backup *streams; /* NULL: the run has none */
};

/* The restore that a node sends. */
struct sim_restore {
    struct restore_run run; /* its id: number of the backup */
    uint32_t group;
    bool busy;
};

/* ---- sessions -------------------------------------------------------------------------------- */

enum sim_zk_state {
    SIM_ZK_AWAY,
    SIM_ZK_ASKING, /* to open a session, or to go on with it here */
    SIM_ZK_UP
};

/* A client that has a session, or wants one. */
struct sim_zk {
    enum sim_zk_state state;
    uint32_t node; /* that it is connected to */
    uint32_t life;
    uint64_t session; /* 0: none */
    uint64_t epoch;
    uint32_t timeout_ms;
    clk_ns heard; /* by the node */
    bool ping;    /* waits to be heard */
    uint64_t asks;
};

/* What the log says of a session. */
struct sim_session {
    uint64_t id;
    uint64_t epoch;
    bool ending;
    bool ended;
};

/* ---- what is known of a group as a whole ----------------------------------------------------- */

struct sim_entry {
    raft_term term;         /* 0: not committed yet */
    raft_term committed_in; /* the leader's that committed it, which may be a later one */
    bool applied;           /* somewhere: then the rest is known */
    enum raft_entry_kind kind;
    uint64_t hash;
    struct table_digest digest; /* after it, when it is known */
    bool digest_known;
};

/* A message, and the entry that brought it. */
struct sim_stored_message {
    raft_index index;
    uint64_t stream;
    uint64_t born;
    uint64_t seq;
    /* One bit for each node that has skipped the message because its disk was nearly full: */
    uint32_t skipped_by;
    uint32_t lacking_on; /* the node has not applied the message again or been repaired since */
};

struct sim_version {
    raft_index index;
    uint64_t value;
    uint64_t modify_index;
};

struct sim_history {
    struct sim_version *versions;
    size_t count;
    size_t cap;
};

/* A configuration that was committed. */
struct sim_config {
    raft_index index;
    raft_term committed_in;
    struct raft_config config;
};

struct sim_group {
    struct sim_config *configs; /* in order */
    size_t config_count;
    size_t config_cap;
    struct sim_entry *entries; /* by index */
    size_t cap;
    struct sim_stored_message *brought; /* in order */
    size_t brought_count;
    size_t brought_cap;
    raft_index committed; /* highest index that any node knew to be committed */
    raft_index applied;
    clk_ms time_ms;    /* of the entry at `applied` */
    uint32_t *leaders; /* by term */
    size_t terms;
    raft_index floor; /* highest index that a client has seen the effect of */
    struct sim_history keys[SIM_KEYS_MAX];
};

/* ---- nodes ----------------------------------------------------------------------------------- */

struct sim_snapshot {
    uint32_t refs;
    struct raft_snapshot_meta meta;
    struct table_mem *state;
    bool warped; /* it is not what the log makes */
};

/* A data directory: what a crash leaves, and what can be copied. */
struct sim_dir {
    struct mem_disk *disk;
    struct mem_disk *blocks; /* NULL: there never were any */
    bool blocks_rotten;      /* until the scrubber finds that nothing lacks */
    bool blocks_poisoned;    /* a sync has failed */
    struct sim_snapshot *snapshots[SIM_GROUPS_MAX][SIM_SNAPSHOTS_MAX]; /* newest first */
};

/* One group's state machine. */
struct sim_state {
    struct table_mem *mem;
    raft_index applied;
    bool open; /* the node has a replica of the group */
    bool snapshot_running;
    bool warped;
};

/* Something for the apply thread. */
struct sim_work {
    struct list link;
    clk_ns due;
    uint32_t group;
    struct sim_snapshot *install; /* else entries */
    size_t count;
    struct engine_entry entries[];
};

struct sim_seen {
    raft_term term;
    raft_node_id vote;
    uint64_t voted_at; /* what the disk had then: up to this WAL record */
    raft_index commit;
    raft_index last;
    raft_index durable;
    raft_index config_index;
    raft_term config_term;
    bool durable_is_floor;
    bool leader;
    bool repairing;
    bool closed;         /* term and vote are what was left */
    bool removed;        /* with the whole group: nothing is promised any more */
    clk_ns at;           /* when this was seen */
    uint64_t wal_seq;    /* what the disk had then */
    clk_ns behind_since; /* leads, and its disk stands still behind a majority's; 0: not so */
};

struct sim_memory {
    uint64_t storage_id;
    uint64_t boot_count;
    uint64_t durable_seq;
};

/* The most that the disks that a node had before may have promised. */
struct sim_grave {
    raft_term term;  /* none voted in a later one */
    raft_index last; /* none had a later entry */
};

/* When a doomed node meets its doom. */
enum sim_moment {
    SIM_NO_MOMENT,
    SIM_UNSYNCED, /* it has sent something, and its disk is at work */
    SIM_NEW_TERM, /* in the turn in which it entered a term */
    SIM_ELECTED,  /* in the turn in which it became a leader */
    SIM_HEIR,     /* it leads, and others have its predecessor's entries, but none of its own */
    SIM_GIVEN_UP, /* its log has just given up an old segment, and its disk is at work */
    SIM_MOMENTS
};

/* What a disk has lost of what it may have promised. */
enum sim_harm {
    SIM_SOUND,
    SIM_FLIPPED, /* until it is found undamaged, or repaired */
    SIM_ROTTEN,  /* while it runs, until the scrubber has been over it and nothing is damaged */
    SIM_OLD,     /* until it was told, and repaired */
    SIM_WIPED    /* for ever: it is another disk */
};

/* A machine's clocks, and what its node makes of them. */
struct sim_clock {
    int64_t skew_ms; /* of its wall clock */
    bool has_stepped;
    uint64_t boots;
    clk_ns booted;
    clk_ns tick_at;
    struct cluster_clock_sync *clocks; /* NULL before the first start */
    struct buf file;
    uint64_t file_directory; /* the node's count of directories when the file was written */
};

struct sim_node {
    struct sim *sim;
    uint32_t id;
    bool running;
    bool off;      /* it is not there yet, or has left: nobody starts it */
    uint32_t life; /* counts starts */
    struct sim_dir dir;
    struct sim_dir saved;           /* an old copy; disk NULL: none */
    struct raft_position committed; /* of group 1, for the next start; outlives directories */
    bool clean;                     /* state below is of a clean stop */
    enum sim_harm harm;
    bool mended;        /* since the harm some group was repaired */
    bool harmed;        /* ever */
    uint64_t saved_seq; /* WAL record up to which `saved` goes */
    uint64_t saved_boot;
    uint32_t deceived;    /* a bit for each node that had no way to know this old copy */
    bool fault_expected;  /* an I/O error was put in: it may stop */
    bool full;            /* its disk is, or was when something failed: likewise */
    bool rebuilds;        /* it stops, to build its state anew, or for its blocks */
    uint64_t rot_passes;  /* of the scrubber, when the last bit flipped under it */
    uint64_t directories; /* how many it had: part of the next storage id */
    struct identity identity;
    struct claims claims;
    uint32_t program; /* its level */
    struct wal *wal;
    struct engine *engine;
    struct sim_state states[SIM_GROUPS_MAX];
    struct list work;
    struct machine machine;
    struct sim_payloads *payloads; /* NULL: it does not run, or there are no streams */
    struct sim_client clients[SIM_CLIENTS_MAX];
    struct request_table requests; /* to other nodes; valid while the node runs */
    struct sim_restore restore;
    struct restore_care care[SIM_GROUPS_MAX];
    bool caring;                   /* a command of its care is under way */
    struct session_leases held;    /* of clients that are or were connected here */
    struct session_leases adopted; /* of those that nobody else looks after */
    clk_ns contact;                /* on its clock: then the leader could be reached */
    clk_ns contact_asked;          /* 0: no read is under way */
    struct sim_seen seen[SIM_GROUPS_MAX];
    struct sim_grave graves[SIM_GROUPS_MAX];
    struct raft_config active[SIM_GROUPS_MAX]; /* when that was seen */
    clk_ns voter_since[SIM_GROUPS_MAX];
    clk_ns outstays_since[SIM_GROUPS_MAX]; /* it leads, and knows that it was removed; 0: no */
    /* By group and other node. 0: awake, or it does not need that one, or that knows of it. */
    clk_ns quiet_alone_since[SIM_GROUPS_MAX][SIM_NODES_MAX + 1];
    clk_ns refused_since[SIM_GROUPS_MAX]; /* growth: no operation was done since; 0: none */
    clk_ns refused_until[SIM_GROUPS_MAX]; /* the last of those that were not */
    enum sim_moment doom;
    bool doom_is_cut;                            /* it is cut off then; else it crashes */
    uint64_t frames;                             /* sent in this life */
    struct sim_memory memory[SIM_NODES_MAX + 1]; /* of the peers' disks, over its starts */
    raft_index stale_floor[SIM_GROUPS_MAX];
    /* What group 1's leader had when it was asked: before this node follows the table at all, and
     * before it founds the group at this place. 0: it was not. */
    raft_index told[SIM_GROUPS_MAX];
    struct group late_row; /* a row that the node acts on only at `late_until`; id 0: none */
    clk_ns late_until;
    uint32_t asks;               /* commands for the table that are not answered yet */
    bool serves[SIM_GROUPS_MAX]; /* at the end */
    clk_ns wake;
    clk_ns turn_at;
    clk_ns paused_until;
    clk_ns slow_until;
    struct sim_clock clock;
    bool fatal;
    struct err_note fatal_note;
};

/* ---- network --------------------------------------------------------------------------------- */

/* The connection of two nodes, a < b; side 0 is a. */
struct sim_link {
    uint32_t ends[2];
    uint64_t epoch; /* of the newest connection */
    bool open;
    bool breaking;       /* its end is scheduled */
    uint64_t sent[2];    /* frames so far */
    uint64_t up[2];      /* epoch that the side believes in, 0: none */
    uint64_t storage[2]; /* of the other side, as that side knows it */
    clk_ns last_due[2];  /* arrival of the newest frame from that side */
    struct list held[2]; /* frames from that side that a cut holds back */
    size_t held_count[2];
};

struct sim_event {
    struct heap_node due;
    struct list link;
    void (*run)(struct sim *sim, struct sim_event *event);
    uint32_t node;
    uint32_t peer;
    uint32_t life; /* of the node; 0: whatever */
    uint32_t peer_life;
    uint32_t group;
    uint64_t number;
    uint64_t order; /* of a frame: among those of its connection and side */
    struct sim_snapshot *snapshot;
    bool ok;
    struct engine_hello hello;
    clk_ns every;
    size_t size;
    uint8_t *bytes;
};

/* What is asked of a node: a row of the program's member table. */
struct sim_wish {
    uint64_t storage_id; /* 0: no row, it never joined */
    bool leaves;
    bool votes;
};

/* ---- the whole ------------------------------------------------------------------------------- */

enum sim_phase {
    SIM_CHAOS,
    SIM_HEALED
};

struct sim {
    uint64_t seed;
    size_t profile;
    int verbose;
    struct rnd rnd;
    struct sim_params params;
    clk_ns now;
    uint64_t steps;
    uint64_t isolations; /* so far */
    enum sim_phase phase;
    struct heap events;
    struct sim_node nodes[SIM_NODES_MAX + 1];                    /* by id */
    struct sim_link links[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1]; /* [a][b], a < b */
    bool cut[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];              /* from, to */
    clk_ns lag[SIM_NODES_MAX + 1];                               /* of what is sent to it */
    struct sim_group groups[SIM_GROUPS_MAX];
    uint32_t group_count; /* so far; group 1 is at 0, and no place is used twice */
    struct sim_wish wishes[SIM_NODES_MAX + 1]; /* by node */
    uint64_t cluster_id;                       /* 0: not born yet */
    bool time_may_lag; /* wrong clocks have decided cluster time after a cold start */
    bool time_may_lead;
    uint32_t growth_stage;
    clk_ns growth_since;
    struct sim_backup backups[SIM_BACKUPS_MAX]; /* id - 1 */
    size_t backup_count;
    struct sim_zk zks[SIM_ZK_MAX];
    struct sim_session sessions[SIM_SESSIONS_MAX];
    size_t session_count;
    struct sim_watch *watch;     /* NULL: nobody watches */
    struct sim_locks *locks;     /* NULL: nobody contends */
    struct sim_streams *streams; /* NULL: there are none */
    struct stream_model *stream_model;
    struct sim_split *split; /* NULL: there was none */
    struct sim_op *ops;      /* number - 1 */
    size_t op_count;
    size_t op_cap;
    struct rnd request_rnd;
    uint64_t request_count;
    uint64_t fingerprint;
    struct buf scratch;
    struct buf body;
    struct sim_coverage *coverage;
};

void sim_violation(struct sim *sim, const char *format, ...)
    __attribute__((format(printf, 2, 3), noreturn));
/* Goes into the fingerprint, and with -v to the screen. */
void sim_note(struct sim *sim, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Only into the fingerprint (and with -vv to the screen). */
void sim_mark(struct sim *sim, const char *what, uint64_t a, uint64_t b, uint64_t c);

/* ---- sim_run.c ------------------------------------------------------------------------------- */

/* A zeroed event that runs at `at`; the caller fills it. */
struct sim_event *sim_at(struct sim *sim, clk_ns at,
                         void (*run)(struct sim *sim, struct sim_event *event));
void sim_event_free(struct sim_event *event);
clk_ns sim_between(struct sim *sim, clk_ns low, clk_ns high);
bool sim_chance(struct sim *sim, uint32_t percent);

/* ---- sim_net.c ------------------------------------------------------------------------------- */

void sim_net_init(struct sim *sim);
void sim_net_done(struct sim *sim);
/* engine_env.send */
bool sim_net_send(struct sim_node *from, raft_node_id to, struct bytes frame);
/* Ends the connection; each side hears of it after at most `news`. */
void sim_net_break(struct sim *sim, struct sim_link *link, clk_ns news);
/* The node is gone; polite: its system tells the peers. */
void sim_net_node_gone(struct sim *sim, uint32_t node, bool polite);
void sim_net_cut(struct sim *sim, uint32_t from, uint32_t to);
/* From all others, both ways, for a while. */
void sim_net_isolate(struct sim *sim, uint32_t node);
void sim_net_heal(struct sim *sim);
/* Nothing is cut. */
bool sim_net_whole(const struct sim *sim);
struct sim_link *sim_net_link(struct sim *sim, uint32_t a, uint32_t b);

/* ---- sim_node.c ------------------------------------------------------------------------------ */

void sim_node_init(struct sim *sim, uint32_t id);
void sim_node_done(struct sim_node *node);
/* From what the directory has. False: a fault that was put in prevented it. */
bool sim_node_start(struct sim_node *node);
void sim_node_crash(struct sim_node *node, enum mem_disk_crash_kind kind);
/* A clean stop: seals the log, keeps the state. */
void sim_node_stop(struct sim_node *node);
/* Some time after a crash. */
clk_ns sim_downtime(struct sim *sim);
void sim_node_restart_at(struct sim_node *node, clk_ns at);
void sim_node_wake(struct sim_node *node);
/* Something was fed: a turn follows soon. */
void sim_node_touch(struct sim_node *node);
/* What the node's monotonic clock says; it may run faster or slower than the simulator's. */
clk_ns sim_node_clock(const struct sim_node *node);
bool sim_node_paused(const struct sim_node *node);
/* All of it is repaired, running and trusted: the next misfortune may strike. */
bool sim_node_whole(const struct sim_node *node);
/* A crash-consistent copy of the directory. */
void sim_dir_copy(struct sim_dir *to, const struct sim_dir *from, uint64_t seed);
void sim_dir_done(struct sim_dir *dir);

/* ---- sim_request.c --------------------------------------------------------------------------- */

void sim_requests_start(struct sim_node *node);
void sim_requests_peer_down(struct sim_node *node, uint32_t peer);
void sim_requests_stop(struct sim_node *node);

/* ---- sim_state.c ----------------------------------------------------------------------------- */

void sim_state_apply(void *self, raft_group_id group, const struct engine_entry *entries,
                     size_t count);
void sim_state_install(void *self, raft_group_id group, const struct raft_snapshot_meta *meta);
void sim_state_snapshot_write(void *self, raft_group_id group);
void sim_state_snapshot_send(void *self, raft_group_id group, raft_node_id to, raft_index at_least);
void sim_state_last(void *self, raft_group_id group, raft_node_id node, uint64_t *ret_incarnation,
                    uint64_t *ret_sequence);
clk_ms sim_state_time(void *self, raft_group_id group);
/* Does what is due of the apply thread's work; true when there was any. */
bool sim_state_work(struct sim_node *node);
void sim_state_drop_work(struct sim_node *node);
struct sim_snapshot *sim_snapshot_ref(struct sim_snapshot *snapshot);
void sim_snapshot_unref(struct sim_snapshot *snapshot);
/* Adds a file, and removes those that are old and that the log does not need. */
void sim_node_add_snapshot(struct sim_node *node, uint32_t group, struct sim_snapshot *snapshot);
/* Replaces a state by a snapshot's; NULL: by the empty one. */
void sim_state_load(struct sim_state *state, const struct sim_snapshot *snapshot);
/* Changes a row, or the digest that is kept, behind everybody's back; false: there is nothing. */
bool sim_state_warp(struct sim_node *node, uint32_t group);
/* Looks at all rows; what is wrong is built anew. */
void sim_state_check(struct sim_node *node, uint32_t group);
struct table_txn sim_state_txn(struct sim_node *node, uint32_t group, bool read_only);
/* Nothing is left of the group: neither rows nor files. */
void sim_state_forget(struct sim_node *node, uint32_t group);
/* engine_env.diverged */
void sim_state_diverged(void *self, const struct engine_divergence *what);
void sim_state_free(struct sim_state *state);
/* How far a restore of the group is, as this node has it. */
void sim_state_restore(struct sim_node *node, uint32_t group, struct restore *ret_restore);
/* Whether commands have left something lying there (core/gc). */
bool sim_state_is_untidy(struct sim_node *node, uint32_t group);
/* What the table says of a key. */
void sim_state_get(struct sim_node *node, uint32_t group, uint32_t key, uint64_t *ret_value,
                   uint64_t *ret_index);

/* ---- sim_client.c ---------------------------------------------------------------------------- */

void sim_clients_start(struct sim *sim);
/* The node died: nobody will be told. */
void sim_clients_lost(struct sim_node *node);
/* Reads that have become answerable. */
void sim_clients_applied(struct sim_node *node, uint32_t group);
/* The origin has applied its own command. */
void sim_client_answer(struct sim_node *node, uint64_t op, const struct machine_result *result,
                       raft_index index);
void sim_client_failed(void *self, uint64_t tag, enum err err);
void sim_client_read_done(void *self, uint64_t tag, enum err err, raft_index index);
/* Proposes one write now; its number, or 0. */
uint64_t sim_client_write(struct sim_node *node, uint32_t group, clk_ns patience);
/* Proposes a write of `size` bytes that no client waits for, to a key of its own. */
/* Proposes sim->body; nobody asks what becomes of it. */
void sim_client_say(struct sim_node *node, uint32_t group, uint16_t kind);
void sim_client_rush(struct sim_node *node, uint32_t group, size_t size);
/* A client that asks again as soon as it is answered: it reads if it does not wait already. */
void sim_client_insist(struct sim_node *node, uint32_t group);
/* Copies the operation; its number. */
uint64_t sim_op_new(struct sim *sim, const struct sim_op *op);
struct sim_op *sim_op_of(struct sim *sim, uint64_t number);
/* Nothing happens when its node has died: then it has ended already. */
void sim_op_end(struct sim *sim, uint64_t number, enum sim_outcome outcome);
void sim_key_name(uint32_t key, char *dest, size_t size);
/* No operation has waited longer than it may. */
void sim_clients_check(struct sim *sim);

/* ---- sim_fault.c ----------------------------------------------------------------------------- */

void sim_faults_start(struct sim *sim);
/* Ends all that is wrong: restarts, reconnects. */
void sim_faults_end(struct sim *sim);
const char *sim_fault_name(enum sim_fault fault);

/* ---- sim_clock.c ----------------------------------------------------------------------------- */

void sim_clock_start(struct sim_node *node);
void sim_clock_done(struct sim_node *node);
/* Before each turn of the engine. */
void sim_clock_turn(struct sim_node *node);
/* SIM_CLOCK. */
void sim_clock_step(struct sim *sim, struct sim_node *node);
void sim_clock_reboot(struct sim_node *node);
/* As the engine takes it; 0: not usable yet. */
clk_ms sim_clock_cluster_ms(const struct sim_node *node);
clk_ms sim_clock_group_ms(const struct sim_node *node, uint32_t group);
/* engine_env.time_lead */
clk_ms sim_clock_lead_ms(void *self, raft_group_id group, clk_ms last_ms);

/* ---- sim_damage.c ---------------------------------------------------------------------------- */

/* Does the damage, one of SIM_FLIP to SIM_UNREADABLE, somewhere in the node's log, or only in
 * segments that are not written any more; the record `newest` stays. False: nothing was hit. */
bool sim_damage(struct sim_node *node, enum sim_fault what, uint64_t newest, bool cold);
/* All records after `sequence` are lost, but for the newest. False: there were none. */
bool sim_damage_since(struct sim_node *node, uint64_t sequence, uint64_t newest);
/* Nothing is unsealed: what is bad afterwards was good before, and the log can tell. */
bool sim_sealed(const struct sim_node *node);
/* Its disk has lost something that it had promised. */
void sim_harm(struct sim_node *node, enum sim_harm what);

/* ---- sim_votes.c ----------------------------------------------------------------------------- */

/* False: not all are well, or one is under way. */
bool sim_votes_split(struct sim *sim);
/* After each turn of a node. */
void sim_votes_turn(struct sim_node *node);

/* ---- sim_restore.c --------------------------------------------------------------------------- */

/* Tags of proposals that are no clients' operations. */
#define SIM_RESTORE_TAG (UINT64_C(1) << 61)

void sim_restores_start(struct sim *sim);
/* A proposal with such a tag has ended; result NULL: by err. */
void sim_restore_told(struct sim_node *node, uint64_t tag, enum err err,
                      const struct machine_result *result);
/* A restore command was applied for the first time. */
void sim_restore_applied(struct sim_node *node, uint32_t group, const struct engine_entry *entry,
                         const struct machine_command *command,
                         const struct machine_result *result);
/* None is under way or to be cleared, as this node sees it. */
bool sim_restores_rest(struct sim_node *node);

/* ---- sim_session.c --------------------------------------------------------------------------- */

/* Tags of proposals and reads that belong to sessions. */
#define SIM_SESSION_TAG (UINT64_C(1) << 60)

void sim_sessions_start(struct sim *sim);
/* The body is in sim->scratch. False: there is no room for it. */
bool sim_session_propose(struct sim_node *node, uint16_t kind, uint64_t tag);
/* A proposal or read with such a tag has ended; result NULL: by err, or it was a read. False: the
 * tag is none. */
bool sim_session_told(struct sim_node *node, uint64_t tag, enum err err,
                      const struct machine_result *result, raft_index index);
/* A session's or the tree's command was applied for the first time. */
void sim_session_applied(struct sim *sim, const struct engine_entry *entry,
                         const struct machine_command *command,
                         const struct machine_result *result);
/* Every ephemeral node has its session, as this node sees it. */
void sim_sessions_check(struct sim_node *node, raft_index index);
/* The node's process is gone, and what it knew of its clients. */
void sim_sessions_lost(struct sim_node *node);
/* The state of a group is another one: clients that watch it are sent away, and come back. */
void sim_sessions_lagged(struct sim_node *node, uint32_t group);
/* A restore has ended all sessions: the state that has them is gone. */
void sim_sessions_replaced(struct sim *sim);
/* After healing, the sessions of silent clients end in time. */
void sim_sessions_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until));

/* ---- sim_lock.c: wherever there are sessions of ZooKeeper's ---------------------------------- */

void sim_locks_start(struct sim *sim);
void sim_locks_done(struct sim *sim);
/* As sim_session_told, of a tag with SIM_SESSION_TAG. */
bool sim_lock_told(struct sim_node *node, uint64_t tag, enum err err,
                   const struct machine_result *result, raft_index index);
/* A command of core/lock was applied for the first time. */
void sim_lock_applied(struct sim *sim, const struct machine_command *command,
                      const struct machine_result *result);
void sim_locks_replaced(struct sim *sim);
bool sim_locks_are_left(struct sim *sim);

/* ---- sim_watch.c ----------------------------------------------------------------------------- */

void sim_watches_start(struct sim *sim);
void sim_watches_end(struct sim *sim);
/* Where a node reports its changes; NULL: nobody watches. */
struct apply_sink *sim_watch_sink(struct sim_node *node, uint32_t group);
/* The client's session is attached, and its node has applied that. */
void sim_watch_came(struct sim *sim, const struct sim_zk *zk);
/* Its node has just applied a write of this client. */
void sim_watch_written(struct sim *sim, const struct sim_zk *zk);
/* The node has changes that it could not report, or is gone. */
void sim_watch_lost(struct sim_node *node);
/* Some nodes are changed in place of being made. */
void sim_watch_vary(struct sim *sim, struct tree_op *op);

/* ---- sim_stream.c, sim_stream_model.c -------------------------------------------------------- */

/* Tags of batches. */
#define SIM_STREAM_TAG (UINT64_C(1) << 58)

void sim_streams_start(struct sim *sim);
void sim_streams_done(struct sim *sim);
/* A proposal has ended; result NULL: by err. False: the tag is no batch's. */
bool sim_stream_told(struct sim_node *node, uint64_t tag, enum err err,
                     const struct machine_result *result);
/* A batch was applied for the first time. */
void sim_stream_applied(struct sim_node *node, const struct engine_entry *entry,
                        const struct machine_command *command, const struct machine_result *result);
/* The node has stored a message, or has read one: these must be its bytes. */
void sim_stream_stored(struct sim_node *node, uint32_t group, const struct apply_message *message);
/* A backup of the group's streams as they are, or an older one; it lasts as long as the run. NULL:
 * the node is behind, and there is none yet. */
const struct sim_stream_backup *sim_streams_back_up(struct sim_node *node, uint32_t group);
/* Its commands, in parts; empty: there are no more. Accepts NULL. */
struct bytes sim_streams_part(const struct sim_stream_backup *backup, uint64_t number);
/* The node is the first to have applied the commit of its restore. */
void sim_streams_restored(struct sim_node *node, uint32_t group,
                          const struct sim_stream_backup *backup);
/* After healing, consumers get all that is left. */
void sim_streams_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until));
/* At rest, each replica has just the messages that it should, with their bytes. */
void sim_streams_check(struct sim *sim);

/* ---- sim_payload.c: without streams nothing happens, and all is well ------------------------- */

void sim_payloads_open(struct sim_node *node);
void sim_payloads_close(struct sim_node *node);
/* After the close. */
void sim_payloads_crash(struct sim_node *node, enum mem_disk_crash_kind kind);
/* For one entry; there are streams. */
struct apply_sink *sim_payloads_sink(struct sim_node *node, uint32_t group);
/* group SIM_GROUPS_MAX: all. False: not now. */
bool sim_payloads_sync(struct sim_node *node, uint32_t group);
/* As engine_env.messages_sync. */
bool sim_payloads_save(void *self, raft_group_id group, uint64_t ticket);
/* A snapshot of this index has come, and later it has replaced the log: what that had of its live
 * messages must be on the disk still. */
void sim_payloads_log_may_go(struct sim_node *node, uint32_t group, raft_index index);
void sim_payloads_log_gone(struct sim_node *node, uint32_t group,
                           const struct sim_snapshot *snapshot);
/* The group's rows are other ones. */
void sim_payloads_compare(struct sim_node *node, uint32_t group);
/* The replica has ended. */
void sim_payloads_drop(struct sim_node *node, uint32_t group);
/* Whether the message could be had; there are streams. */
bool sim_payloads_read(struct sim_node *node, uint32_t group, const struct stream *stream,
                       uint64_t seq, bool from_others);
/* The replica has applied the entry, and lacks nothing; there are streams. */
bool sim_payloads_are_at(struct sim_node *node, uint32_t group, raft_index index);
/* No replica lacks anything: one disk may lose its copies. */
bool sim_payloads_are_whole(struct sim *sim);
/* SIM_BLOCKS_FAIL and SIM_BLOCKS_ROT. False: nothing was hit. */
bool sim_payloads_trouble(struct sim_node *node);
bool sim_payloads_rot(struct sim_node *node);

/* ---- sim_churn.c ----------------------------------------------------------------------------- */

void sim_churn_start(struct sim *sim);
/* The node has started, on whatever disk: that is the one that is asked for now. */
void sim_churn_started(struct sim_node *node);
/* It is asked for, and so has to serve at the end. Without churn: every node. */
bool sim_churn_serves(const struct sim_node *node);
/* An empty directory, with another storage id; the node does not run. */
void sim_churn_new_disk(struct sim_node *node);
/* How many founders its settings name; 0: it joins. */
uint32_t sim_churn_founders(const struct sim_node *node);
/* The leader hears the node on this disk, and counts its word. */
bool sim_churn_hears(const struct sim_node *leader, const struct raft_view *view, uint32_t id,
                     uint64_t storage_id);
/* Nothing is left to change in any group, and what they are is what is asked for. */
bool sim_churn_done(struct sim *sim);
/* Why not, for the screen. */
void sim_churn_explain(struct sim *sim);
/* Removed nodes come back, and must disturb nobody. */
void sim_churn_haunt(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until));
/* Whether the disk of this node may lose what it promised: the rest of every configuration that a
 * node has is whole. */
bool sim_churn_may_damage(struct sim *sim, const struct sim_node *node);
/* It has or had a disk in the cluster: it may come back, and say what it remembers. */
bool sim_churn_was_member(const struct sim_node *node);
/* With churn: some group needs nobody else. An old copy of such a disk would elect itself, and
 * nobody could warn it. */
bool sim_churn_alone(const struct sim_node *node);
/* growth: an operation of the node came to its end. */
void sim_churn_told(struct sim_node *node, const struct sim_op *op);

/* ---- sim_groups.c ---------------------------------------------------------------------------- */

void sim_groups_start(struct sim *sim);
/* The node takes operations on the group, as far as it knows. */
bool sim_groups_takes(struct sim_node *node, uint32_t group);
/* An answer that is no client's, to a command or a read on group 1; false: it is a client's. */
bool sim_groups_answer(struct sim_node *node, uint64_t tag, enum err err, raft_index index);
/* Every group is what the table says, and the table is as it should be. */
bool sim_groups_done(struct sim *sim);
/* Nothing is being founded or moved, so each group has all its replicas. */
bool sim_groups_settled(struct sim *sim);
/* Why not, for the screen. */
void sim_groups_explain(struct sim *sim);
/* The node has to serve the group at the end. */
bool sim_groups_serves(const struct sim_node *node, uint32_t group);

/* ---- sim_member.c ---------------------------------------------------------------------------- */

/* How many voters of a half satisfy the test. */
typedef bool sim_member_test(const struct sim *sim, const struct raft_member *member,
                             const void *context);
/* Those who fail it are no majority that could be missing: a quorum of each half may pass. */
bool sim_member_quorum(const struct sim *sim, const struct raft_config *config,
                       sim_member_test *fails, const void *context);
/* An entry of kind CONFIG was applied for the first time. */
void sim_member_committed(struct sim *sim, uint32_t group, const struct engine_entry *entry);
/* The node's active configuration, after a step. */
void sim_member_check(struct sim_node *node, uint32_t group, const struct raft_view *view);
void sim_member_check_elected(struct sim_node *node, uint32_t group, const struct raft_view *view);
/* A commit is on the disks of a majority (the design's meaning of "done"). */
void sim_member_check_commit(struct sim_node *node, uint32_t group, const struct raft_view *view);

/* ---- sim_level.c ----------------------------------------------------------------------------- */

void sim_levels_start(struct sim *sim);
/* From now on all nodes have the newest program. */
void sim_levels_end(struct sim *sim);
/* Which program starts on the node's directory. */
uint32_t sim_level_program(struct sim_node *node);
/* Whether the node may propose commands of this level. */
bool sim_level_allows(struct sim_node *node, uint32_t level);
/* The engine does not talk to older programs any more. */
void sim_level_rose(struct sim_node *node, uint32_t level);

/* ---- sim_quiet.c ----------------------------------------------------------------------------- */

void sim_quiet_start(struct sim *sim);
/* All is healed and nobody asks for anything: groups become quiet, where nothing is in the way. */
void sim_quiet_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until));

/* ---- sim_check.c ----------------------------------------------------------------------------- */

/* After each step of a node. */
void sim_check_node(struct sim_node *node);
/* The node has a replica of the group from now on, after a start or because it opened one. */
void sim_check_opened(struct sim_node *node, uint32_t group);
/* The node has judged a hello; before that it remembered this much of the peer's log. */
void sim_check_trust(struct sim_node *node, const struct engine_hello *hello, uint64_t known_seq,
                     bool trusted);
/* Whether the node's disk lacks the entry for certain. */
bool sim_check_lacks(const struct sim_node *node, uint32_t group, raft_index index, raft_term term);
/* An entry was applied by a node. */
void sim_check_applied(struct sim_node *node, uint32_t group, const struct engine_entry *entry,
                       const struct machine_result *result, struct table_digest digest);
/* When all has come to rest. */
void sim_check_final(struct sim *sim);
/* The version of a key after an entry; never NULL. */
const struct sim_version *sim_version_at(const struct sim_group *group, uint32_t key,
                                         raft_index index);
void sim_version_add(struct sim_group *group, uint32_t key, raft_index index, uint64_t value);
void sim_group_done(struct sim_group *group);
uint64_t sim_hash(uint64_t hash, struct bytes bytes);

/* ---- sim_linear.c ---------------------------------------------------------------------------- */

/* Of what the clients have done with a key and been told of it. */
enum linear_verdict sim_linear_check(const struct sim *sim, uint32_t group, uint32_t key);

#endif
