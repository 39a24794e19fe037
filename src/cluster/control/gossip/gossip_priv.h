/* Declarations shared by the files of the gossip controller.
 *
 * gossip.c runs the AP store. gossip_members.c tracks its members and their reachability.
 * gossip_wait.c waits for writes to reach other nodes. gossip_file.c loads and saves the store's
 * file.
 *
 * States, all on the controller thread:
 *
 *   loading    the file is read, no faster than the catalog consumes the records; gossip_start
 *              blocks, and no messages are received
 *   running    the store runs after each loop iteration; a periodic round updates the members,
 *              saves changes and updates the metrics
 *   stopping   waits are completed and the last changes are saved; then the controller is freed
 *
 * At most one job writes the file at a time. */
#ifndef GOSSIP_GOSSIP_PRIV_H
#define GOSSIP_GOSSIP_PRIV_H

#include "controller/controller.h"
#include "gossip/gossip.h"
#include "problem_monitor/problem_monitor.h"

#include "ap_store_queue/ap_store_queue.h"
#include "disk/disk.h"
#include "jobs/jobs.h"
#include "lanes/lanes.h"
#include "metrics/metrics.h"
#include "node/node_ext.h"

#include <semaphore.h>

enum {
    GOSSIP_PENDING_ACKS_MAX = 16,
    GOSSIP_METRICS = 16
};

/* The state of write acknowledgements between this node and one peer, in both directions. */
struct gossip_peer_ack_state {
    /* Counters of this node's writes: the last that the peer was requested to acknowledge, and the
     * last that it did acknowledge. */
    uint64_t requested;
    uint64_t acknowledged;
    /* if not 0: waits skip this peer until it acknowledges this counter in time */
    uint64_t behind_at;
    clk_ns behind_since;

    /* The peer's writes that this node has to acknowledge. */
    struct ap_write_id wanted; /* a write that has not arrived here yet; counter 0 if none */
    uint32_t pending_ack_count;

    struct gossip_pending_ack {
        struct ap_write_id dot;
        /* the write is in the catalog once ap_queue_applied_count reaches this count */
        uint64_t queued;
    } pending_acks[GOSSIP_PENDING_ACKS_MAX];
};

/* The state of loading and saving the AP store's file. */
struct gossip_store_file_state {
    struct disk_file *file; /* NULL if the next save must start a new file */
    uint64_t cluster_id;    /* the cluster ID in the file header */
    uint64_t size;
    bool is_new; /* the file still has its temporary name */
    bool after_gap;
    bool has_failed;
    clk_ns save_at;
    /* While `is_busy` is set, the write job owns the fields below, and also `file` and `size`. */
    bool is_busy;
    bool is_complete;
    struct job job;
    struct buf pieces;
    enum err err;
    struct err_note note;
};

/* The gossip controller. It owns the node's AP store. */
struct gossip {
    struct controller controller;
    struct ap_store *store;
    struct soft_queue *queue; /* to the catalog */
    struct gossip_keeper *hooks;
    struct lanes_handler messages;
    struct lanes_handler waits_handler;
    struct node_listener listener;
    struct loop_hook hook;
    struct problem_source overload;
    struct loop_timer timer; /* the AP store's timer; during loading, the timeout for the catalog */
    struct loop_timer round;
    clk_ns timer_at;
    clk_ns token_uses_at; /* when to publish the uses of tokens again */
    bool is_loaded;
    bool skips_catalog_wait; /* loading no longer waits for the catalog */
    bool is_stopping;
    sem_t started;

    clk_ns members_at; /* when to read the member list again */
    uint32_t members[NODE_ID_MAX];
    uint32_t member_count;
    clk_ns level_1_until; /* until this time, ignore the AP store's reports of dead members */
    uint8_t reachability[NODE_ID_MAX + 1];

    struct gossip_peer_ack_state *peers[NODE_ID_MAX + 1];
    struct list waits;
    struct loop_timer wait_timer;
    uint64_t incarnation; /* the incarnation to which the counters in `peers` and `waits` belong */

    struct gossip_store_file_state file;
    uint64_t cluster_id;

    struct ap_store_stats last_counts; /* the store's counters at the last round */
    clk_ns next_warning_at;
    uint64_t late_waits;
    uint64_t unsent;
    struct metric_entry entries[GOSSIP_METRICS];

    union {
        struct metric_counter counter;
        struct metric_gauge gauge;
    } values[GOSSIP_METRICS];
};

/* Defined in gossip.c. */
/* Frees the controller and calls `on_stopped`. Called when the final save has finished. */
void gossip_finish_stop(struct gossip *gossip);

/* Defined in gossip_members.c. */
void gossip_watch_member_table(struct gossip *gossip);
void gossip_publish_member_status(struct gossip *gossip, const struct ap_store_stats *counts);
/* Reports changes in the members' reachability to the catalog. Called after each
 * ap_store_run_due_work. */
void gossip_members_refresh(struct gossip *gossip);

/* Returns false if the changed record is not about the use of a token (gossip_token_use.c). */
bool gossip_take_token_use(const struct soft_record *record);
/* Publishes recent uses of tokens, and removes the records of deleted tokens, if that is due. */
void gossip_sync_token_uses(struct gossip *gossip);

/* Defined in gossip_wait.c. */
void gossip_ack_waits_start(struct gossip *gossip);
/* Exchanges acknowledgements with the peers and completes the waits that are satisfied. If `again`
 * is true, also resends requests that have no response yet. */
void gossip_process_ack_waits(struct gossip *gossip, bool again);
void gossip_ack_waits_stop(struct gossip *gossip);

/* Opens the AP store's file for loading (gossip_file.c). */
void gossip_file_open(struct gossip *gossip);
/* Loads the next few megabytes of the AP store's file. Returns true when nothing is left to
 * load. */
bool gossip_file_load(struct gossip *gossip);
/* Saves the AP store's changes if a save is due. While gossip is stopping, saves everything and
 * then calls gossip_finish_stop. */
void gossip_file_save(struct gossip *gossip);
void gossip_file_close(struct gossip_store_file_state *file);

#endif
