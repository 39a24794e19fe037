/* The gossip controller runs this node's AP store (ap_store.h).
 *
 * It carries the store's messages over the lanes, passes changed records to the catalog
 * (ap_queue_add_record), reports to the catalog which members are reachable, and saves the store in
 * the file GOSSIP_FILE.
 *
 * All functions except the first three must be called on the controller thread. */
#ifndef GOSSIP_GOSSIP_H
#define GOSSIP_GOSSIP_H

#include "ap_store/ap_store.h"
#include "node/node.h"

#define GOSSIP_FILE "soft"

struct disk;
struct gossip;

/* Clears the cluster ID in the header of the AP store's file, so that whichever cluster next starts
 * on this data directory accepts the file. Call offline, before a directory of cluster `cluster_id`
 * is reused for another cluster. Does nothing if the file is missing or its header is invalid. Can
 * fail with ERR_IO. */
ERR_CHECKED enum err gossip_file_bequeath(struct disk *disk, uint64_t cluster_id,
                                          struct err_note *note);

/* Starts gossip, and returns once the contents of the AP store's file are in the catalog. If the
 * file is corrupt, logs that and loads the intact parts. The caller owns `*ret_gossip`. */
ERR_CHECKED enum err gossip_start(struct node *node, struct gossip **ret_gossip);
/* Saves the AP store and frees the controller, then calls `on_stopped` on the controller thread. */
void gossip_stop(struct gossip *gossip, void (*on_stopped)(void *self), void *self);

/* Returns the AP store for reading and writing. Writes made during an event loop iteration are sent
 * to the other nodes at its end. */
struct ap_store *gossip_ap_store(struct gossip *gossip);
struct ap_clock_readings gossip_read_clocks(const struct gossip *gossip);

/* Callbacks of the module that interprets the AP store's records; they correspond to those of
 * struct ap_host_callbacks. If none are set, every lease that expires is extended by one second. */
struct gossip_keeper {
    /* Called when a record has changed. Returns false if the catalog does not need the change now;
     * gossip_queue_record_for_catalog can pass it on later. */
    bool (*changed)(struct gossip_keeper *hooks, const struct soft_record *is,
                    const struct soft_record *was);
    uint64_t (*due)(struct gossip_keeper *hooks, const struct soft_record *record);
    /* May be NULL. */
    bool (*may_postpone)(struct gossip_keeper *hooks, const struct soft_record *record,
                         const struct ap_postponement *reason);
};

/* Sets the callbacks for the AP store's records. NULL removes them. */
void gossip_keep(struct gossip *gossip, struct gossip_keeper *hooks);
/* Passes the current value of the record with this key to the catalog. */
void gossip_queue_record_for_catalog(struct gossip *gossip, struct bytes key);

/* A wait until all of this node's writes so far are visible in its own catalog and in the catalog
 * of every reachable member. A member that takes longer than half a second is skipped, by this wait
 * and by later ones, until it has caught up. */
struct gossip_wait {
    /* never called from inside gossip_wait; also called when gossip stops */
    void (*done)(struct gossip_wait *wait);
    /* The remaining fields are private. */
    struct list link;
    uint64_t number; /* counter of the last write before the wait began */
    uint64_t queued; /* ap_queue_added_count when the wait began */
    clk_ns deadline;
};

void gossip_wait_for_write_acks(struct gossip *gossip, struct gossip_wait *wait);

#endif
