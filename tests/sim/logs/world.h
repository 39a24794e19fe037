/* The simulator of the log store: some logstores over virtual clocks, disks and links.
 *
 * Place: tests. A run is some epochs. In each, senders push under faults, and at most one node, the
 * victim, loses what was on its disk; then all heals, and must come to rest. Each profile exists a
 * second time for the metric store, in which a batch is the samples of one series. */
#ifndef LOGS_WORLD_H
#define LOGS_WORLD_H

#include "logstore/logstore.h"
#include "mem_disk.h"
#include "rnd/rnd.h"

#define PATIENCE    CLK_S(8)
#define SEGMENT_AGE CLK_S(9)

enum {
    NODES_MAX = 5,
    BATCHES_MAX = 400,
    SEGMENT_BYTES = 6000,
    RECORD_BYTES_MAX = 9000
};

struct profile {
    const char *name;
    uint32_t nodes;
    bool has_errors; /* of the disks */
    bool has_victim;
    bool has_rot; /* of the victim's files */
    uint64_t retention_ms;
    uint64_t limit; /* of the smallest disk; 0: none */
    bool holds_metrics;
};

/* clang-format off */
#define COUNTERS(X) \
    X(acknowledged) X(alone) X(refused) X(retried) X(crashes) X(crashes_in_jobs) X(stops) \
    X(pauses) X(cuts) X(stalls) X(disk_errors) X(wipes) X(rollbacks) X(removals) X(flips) \
    X(searches) X(not_whole) X(second_rounds) X(seals) X(evictions) X(units_at_rest) \
    X(damaged_at_rest) X(merges) X(pinned_files) X(complete_without_nodes) \
    X(partial_for_missing_data)

/* clang-format on */

struct sim_coverage {
#define X(name) uint64_t name;
    COUNTERS(X)
#undef X
};

struct batch {
    struct logstore_put_request put;
    struct buf record;
    int64_t time;
    int64_t date; /* of its first line */
    uint32_t lines;
    struct node *at; /* where it is under way; NULL: nowhere */
    uint32_t safe;   /* a bit for each node that has acknowledged it and cannot have lost it */
    clk_ns acknowledged_at; /* for the last time */
    bool is_doubled;        /* with a copy, or the cluster has come to rest since */
};

/* One direction of a connection. */
struct link {
    struct list messages;
    size_t bytes;
    bool was_full;
    bool is_up;
    clk_ns silent_until;
    clk_ns breaks_at;   /* CLK_NEVER: it does not */
    clk_ns connects_at; /* not before */
};

struct heartbeat {
    clk_ns sent_at;
    clk_ns informed_at; /* its sender had a heartbeat at least this new from every other member */
};

struct running_job {
    struct job *job; /* NULL if there is none */
    clk_ns ends_at;
};

struct node {
    raft_node_id id;
    uint64_t storage;
    struct mem_disk *disk;
    struct mem_disk *backup;
    struct logstore *store; /* NULL: it is down */
    bool is_member;
    bool is_woken;
    bool is_stopping;
    bool dies_in_job;
    uint64_t limit;
    uint64_t alone_puts; /* that have been seen */
    int64_t skew_ms;
    clk_ns due;
    clk_ns starts_at;
    clk_ns paused_until;
    clk_ns learns_at;                  /* of the members */
    struct running_job jobs[2];        /* a task and a merge */
    struct logstore_file_info *pinned; /* the files of a query that is running */
    size_t pinned_count;
    struct heartbeat heartbeats[NODES_MAX]; /* the last from each node since this node's start */
    uint64_t units;                         /* after its last step */
    struct link to[NODES_MAX];
};

struct world {
    uint64_t seed;
    const struct profile *profile;
    struct sim_coverage *seen;
    int verbose;
    struct rnd rnd;
    clk_ns now;
    uint64_t fingerprint;
    uint64_t file_messages; /* all but those of inventories */
    clk_ns dropped_at;      /* when any node last dropped a unit */
    struct node nodes[NODES_MAX];
    struct node *end;    /* of those that the profile has */
    struct node *victim; /* NULL: nobody has lost anything in this epoch */
    struct batch batches[BATCHES_MAX];
    uint32_t batch_count;
};

extern struct world world;

/* world.c */
void trace(const char *format, ...) __attribute__((format(printf, 1, 2)));
_Noreturn void violated(const char *format, ...) __attribute__((format(printf, 1, 2)));
uint64_t draw(uint64_t low, uint64_t high);
bool one_in(uint64_t count);
struct node *some_node(void);
/* The true time. */
int64_t wall_ns(void);
/* How far the date is from the true time: in two of three seeds it steps by 40 days. */
int64_t date_step_ns(void);
void node_new_disk(struct node *node);
void node_crash(struct node *node, enum mem_disk_crash_kind kind);
void link_break(struct node *one, struct node *other);
void run_for(clk_ns time);

/* faults.c */
void push_batch(struct node *node);
void run_with_faults(void);
void disarm_disk(struct node *node);
void heal(void);

/* checks.c */
void batch_text(uint32_t batch, uint32_t line, struct buf *to);
void check_budget(const struct node *node);
void check_searches(void);
/* Checks that the files of the node's running query still exist, and ends the query. */
void end_query(struct node *node);
void check_quiescent_state(void);

#endif
