/* The simulator of the AP store: core/ap_store on up to seven nodes, with a virtual clock and
 * network.
 *
 * Place: tests. Everything follows from the seed. A run alternates between periods with and without
 * faults. After each period of faults everything is healed, and the stores must become equal.
 *
 *   world.c    events, the network, nodes and their files; the run
 *   faults.c   profiles, and what goes wrong
 *   clients.c  instances that renew, die and leave; plain records; records that nodes maintain
 *   checks.c   the invariants */
#ifndef SIM_AP_STORE_WORLD_H
#define SIM_AP_STORE_WORLD_H

#include "ap_store/ap_store.h"
#include "heap/heap.h"
#include "list/list.h"
#include "mem/mem.h"
#include "rnd/rnd.h"
#include "sim_main.h"
#include "suspicion/suspicion.h"

enum {
    HOSTS = 7, /* their ids are 1 to that */
    INSTANCES = 12,
    PLAIN_KEYS = 8,
    KEPT_KEYS = 4,
    KEYS = INSTANCES + PLAIN_KEYS + KEPT_KEYS,
    VERSIONS_MAX = 1 << 15,
    GRANT_MS = 1500,  /* for which a record stays lapsed, where it does */
    ROUNDS_EQUAL = 20 /* after healing */
};

#define HOP_MAX CLK_MS(5)  /* of a sound link */
#define SPREAD  CLK_MS(50) /* in which a write is everywhere when nothing is wrong */

enum fault {
    FAULT_PARTITION,
    FAULT_BRIDGE,
    FAULT_CHAIN,
    FAULT_ONE_WAY,
    FAULT_LOSS,
    FAULT_DELAY,
    FAULT_STALL,
    FAULT_REPAIR,
    FAULT_PAUSE,
    FAULT_BUSY,
    FAULT_CRASH,
    FAULT_CRASH_LOOP,
    FAULT_WIPE,
    FAULT_DAMAGE,
    FAULT_OLD_FILE,
    FAULT_CLOCK,
    FAULT_JOIN,
    FAULT_LEAVE,
    FAULT_FADE,
    FAULTS
};

struct sim_coverage {
    uint64_t runs;
    uint64_t events;
    uint64_t virtual_ms;
    uint64_t faults[FAULTS];
    uint64_t messages;
    uint64_t messages_lost;
    uint64_t writes;
    uint64_t renewals;
    uint64_t lapses;
    uint64_t take_overs;
    uint64_t pulls;
    uint64_t audits;
    uint64_t dropped;
    uint64_t forgotten_early;
    uint64_t refused;
    uint64_t healings;
    uint64_t equal_after[ROUNDS_EQUAL + 1]; /* by rounds */
};

struct world;

struct event {
    struct heap_node node;
    void (*run)(struct world *world, struct event *event);
};

struct link {
    struct event event;
    uint32_t from;
    uint32_t to;
    struct list messages;
    bool is_cut;
    uint32_t loss_ppm;
    clk_ns delay_max;
    clk_ns stalled_until;
};

/* What a node has been told of a key by `changed`, and what it was asked, since its start. */
struct key_view {
    uint32_t version; /* 0: not there */
    bool lapsed;
    uint64_t stamp_max;
    clk_ns renewed;       /* 0: not, or removed since */
    clk_ns taken_over;    /* 0: not, or confirmed since */
    clk_ns missing_since; /* 0: it is not, or may be */
};

struct host {
    struct world *world;
    uint32_t id;
    struct ap_store *store; /* NULL: down */
    bool is_member;
    bool is_loading;
    clk_ns paused_until;
    clk_ns turned;
    clk_ns resumed; /* after a long pause */
    clk_ns busy_until;
    struct suspicion_local_stall_clock suspicion; /* lags during and after a busy period */
    int64_t skew_ms;
    uint32_t crashes_left; /* of a crash loop */
    struct event turn;
    struct event save;
    struct event learn;   /* who the members are */
    struct event restart; /* the next start; in a crash loop also the next crash */
    struct buf file;      /* pieces as blobs */
    struct buf new_file;
    struct buf old_file;
    bool has_file; /* of this start */
    bool is_rewriting;
    uint32_t damaged_piece; /* 1-based */
    struct key_view views[KEYS];
    uint64_t incarnation; /* of its last write that was looked at */
    uint64_t counter;
};

struct client_key {
    struct event event;
    uint32_t number;
    uint64_t lease_ms;
    uint32_t home;     /* of an instance: whom it talks to */
    bool is_alive;     /* likewise */
    uint32_t version;  /* of its last write; 0: a removal */
    clk_ns touched;    /* its last write or renewal */
    bool is_contended; /* that write may not have seen the one before */
    clk_ns evicted;
    uint64_t removal_stamp_max;
};

/* A value, each written once. */
struct value_history {
    struct ap_write_id removed_by; /* counter 0: no client has removed it */
};

struct world {
    uint64_t seed;
    size_t profile;
    int verbose;
    struct rnd rnd;
    struct sim_coverage *coverage;
    uint64_t fingerprint;
    clk_ns now;
    struct heap events;
    struct event next_fault;
    struct event next_check;

    uint32_t fault_set; /* a bit for each */
    uint32_t records_max;
    uint32_t value_bytes_max;
    uint64_t grant_ms;
    bool has_long_quiet_periods; /* in which removals are forgotten */

    struct host hosts[HOSTS + 1];
    struct link links[HOSTS + 1][HOSTS + 1];
    struct client_key keys[KEYS];
    struct value_history *versions;
    uint32_t version_count;
    uint32_t fading;     /* leaves with the next fault; 0: nobody */
    bool clients_rest;   /* they only renew */
    clk_ns parted_since; /* links are sound or cut both ways, as they were then; or CLK_NEVER */
    clk_ns healed_at;    /* CLK_NEVER: a storm */
};

/* world.c */
void world_fail(const struct world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3), noreturn));
void world_trace(const struct world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void world_schedule(struct world *world, struct event *event, clk_ns after);
clk_ns world_random_delay(struct world *world, uint64_t low_ms, uint64_t high_ms);
void world_run_for(struct world *world, clk_ns time);
struct ap_clock_readings host_now(const struct host *host);
bool host_runs(const struct host *host);
/* After calls of its map. */
void host_turn(struct host *host);
void host_start(struct host *host);
void host_crash(struct host *host);

/* faults.c */
extern const char *const FAULT_NAMES[FAULTS];
void faults_init(struct world *world);
void faults_begin(struct world *world);
/* The network is whole, and all members run. */
void faults_heal(struct world *world);
/* One node starts with a file of long ago, cut off, and nothing else is wrong. */
void faults_old_file(struct world *world);

/* clients.c */
void clients_start(struct world *world);
uint32_t key_number(struct bytes key);
uint32_t value_version(struct bytes value);
const struct soft_record *host_get_record(const struct host *host, uint32_t key);

/* checks.c */
void check_change(void *self, const struct soft_record *is, const struct soft_record *was);
uint64_t check_lease_expiry(void *self, const struct soft_record *record);
/* After a crash: a removal that no running node has may be lost. */
void forget_lost_removals(struct world *world);
/* After each turn of a node. */
void record_takeovers(struct host *host);
void run_periodic_checks(struct world *world, struct event *event);
bool stores_are_equal(const struct world *world);
/* The maps are equal, after a storm. */
void check_healed(const struct world *world);
/* All leases of the dead have had their time. */
void check_final_state(const struct world *world);

#endif
