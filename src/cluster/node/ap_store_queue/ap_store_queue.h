/* The queue that passes AP store updates from the controller thread to the apply thread,
 * which writes them to the catalog.
 *
 *   ap_queue_add_record, ap_queue_add_reachability --ap_queue_flush_to_apply_thread-->
 *   soft_queue_take --> catalog_hooks ap_queue_applied_count <-----------soft_queue_publish-----
 *   the transaction has been committed */
#ifndef AP_STORE_QUEUE_AP_STORE_QUEUE_H
#define AP_STORE_QUEUE_AP_STORE_QUEUE_H

#include "ap_store/ap_store.h"
#include "loop/inbox.h"
#include "member/member.h"
#include "node_hooks/catalog_hooks.h"

/* Batches of updates on their way to the apply thread. The counts of updates that were added, taken
 * and made visible only rise, and each is at most the previous one. */
struct soft_queue {
    struct loop_inbox to_apply;
    struct ap_update_batch *open; /* this and the next field belong to the controller thread */
    uint64_t added;
    struct ap_update_batch *taking; /* this and the next field belong to the apply thread */
    uint64_t taken;
    _Atomic uint64_t visible;
};

/* Initializes a zeroed queue. `loop` belongs to the apply thread, and runs `on_items`. */
void soft_queue_init(struct soft_queue *queue, struct loop *loop,
                     void (*on_items)(struct loop_inbox *inbox));
/* Frees the queue's contents. Call it when neither thread uses the queue any more. */
void soft_queue_done(struct soft_queue *queue);

/* ---- on the controller thread ---------------------------------------------------------------- */

/* Queues a copy of a changed AP store record. */
void ap_queue_add_record(struct soft_queue *queue, const struct soft_record *record);
/* Queues the current reachability of all nodes: one enum ap_reachability per node id. */
void ap_queue_add_reachability(struct soft_queue *queue,
                               const uint8_t reachability[MEMBER_COUNT_MAX + 1]);
/* Sends the queued updates to the apply thread. The node calls it after each loop iteration. */
void ap_queue_flush_to_apply_thread(struct soft_queue *queue);
/* Returns the total number of calls to ap_queue_add_record and ap_queue_add_reachability. */
uint64_t ap_queue_added_count(const struct soft_queue *queue);
/* Returns how many of the updates counted by ap_queue_added_count are visible in the catalog. */
uint64_t ap_queue_applied_count(const struct soft_queue *queue);
/* True if so many updates are waiting that the AP store should accept no more for now. */
bool ap_queue_is_behind(const struct soft_queue *queue);

/* ---- on the apply thread --------------------------------------------------------------------- */

/* True if updates are pending. */
bool soft_queue_waits(struct soft_queue *queue);
/* Passes some of the pending updates to the catalog. Returns the errors of hooks->take. */
ERR_CHECKED enum err soft_queue_take(struct soft_queue *queue, const struct catalog_hooks *hooks,
                                     struct catalog *catalog, const struct catalog_work *work);
/* Reports that the updates taken so far are committed. Returns true if ap_queue_applied_count
 * rose. */
bool soft_queue_publish(struct soft_queue *queue);
/* Discards the pending updates, after the apply thread has failed. */
void soft_queue_discard(struct soft_queue *queue);

#endif
