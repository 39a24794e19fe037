/* Batches the JetStream operations that one edge thread has for one Raft group in one loop turn
 * into a single log entry.
 *
 * Each edge thread has its own batches, whether or not its node holds a replica of the group.
 *
 * Invariants:
 *   1. Operations are applied in the order in which they were added, even if entries between them
 *      fail, and their callbacks run in that order. An operation that cannot finish within its
 *      entry (stream_op_result.again; never a client's publish) is added again, and its callback
 *      runs when it has finished.
 *   2. Each operation's callback runs exactly once, and never inside the call that added it. At
 *      the latest it runs when the frontend closes, before the homes do. Operations cannot be
 *      cancelled, so callback data (the "note") refers to objects by ID, or points to memory that
 *      the callback frees.
 *   3. The queue is bounded. Publishers are paused long before an operation is rejected. */
#ifndef JETSTREAM_RUNTIME_JS_BATCH_H
#define JETSTREAM_RUNTIME_JS_BATCH_H

#include "broker/broker.h"
#include "bytes/bytes.h"
#include "loop/loop.h"
#include "raft/raft.h"
#include "stream/stream.h"

struct js_thread_state;

struct js_op_outcome {
    /* ERR_OK if the operation was applied; `result` then holds its result. ERR_UNKNOWN if it may
     * have been applied or may still be. Any other error (ERR_NO_LEADER, ERR_FULL, ERR_TOO_LARGE,
     * ERR_STOPPING) means that it was certainly not applied. */
    enum err err;
    const struct stream_op_result *result; /* NULL unless `err` is ERR_OK; borrowed */
    struct bytes note; /* the caller's data from js_op_end; 8-byte aligned; borrowed */
};

/* Completion callback of an operation. On the group's home edge the tables already show the
 * operation, so the callback may call js_read_owned_group_tables. It may also call js_op_begin. */
typedef void js_op_done_fn(struct js_thread_state *edge, const struct js_op_outcome *outcome);

/* Returns the batch to which the caller appends exactly one operation, using an encoder of the
 * stream or consumer module. The caller must call js_op_end immediately afterwards. */
struct stream_op_batch *js_op_begin(struct js_thread_state *edge, raft_group_id group);
/* Finishes adding an operation. `encoded` is the encoder's return value. If it is an error, or the
 * queue is full (ERR_FULL), nothing is added, `done` is not called, and the error is returned.
 * `done` may be NULL. `note` is copied and passed to `done`. */
ERR_CHECKED enum err js_op_end(struct js_thread_state *edge, enum err encoded, js_op_done_fn *done,
                               struct bytes note);
/* Like js_op_end, but returns space for a note of `size` bytes, which the caller fills in
 * immediately. Returns NULL and sets `*ret_err` if nothing was added. */
void *js_op_end_with_context(struct js_thread_state *edge, enum err encoded, js_op_done_fn *done,
                             size_t size, enum err *ret_err);

/* js_op_end_and_suspend_request is like js_op_end, but keeps a copy of `request` and calls
 * `respond` to respond to it. If the operation was not applied, the request is rejected
 * (js_reject_with_err) and `respond` is not called. If the route has JS_AT_HOME, the request's
 * `stream`, `home` and `txn` are set inside `respond`. If the stream is gone by then, the request
 * is rejected; if the home is gone, no response is sent. */
struct js_request;
typedef void js_respond_fn(const struct js_request *request, const struct stream_op_result *result);
void js_op_end_and_suspend_request(const struct js_request *request, enum err encoded,
                                   js_respond_fn *respond);

/* ---- internal to the JetStream frontend ------------------------------------------------------ */

struct js_raft_group_state;

/* The batched log entries of one group whose callbacks have not run yet. */
struct js_batch_queue {
    struct list entries;
    size_t bytes;
    uint32_t sent;     /* number of entries proposed and awaiting a result */
    uint32_t rejected; /* number of entries that the node has rejected */
    raft_node_id via;  /* node through which the sent entries were forwarded; 0 for this node */
    bool pauses_publishers; /* some publisher is paused at `gate` */
    struct broker_paused_publishers gate;
    struct loop_call flush;
    struct loop_timer retry_timer;
};

/* Calls `done` after the callbacks of all operations added so far have run. The queue must not be
 * empty. */
void js_queue_add_barrier_callback(struct js_raft_group_state *group, js_op_done_fn *done,
                                   struct bytes note);
/* Applies backpressure: pauses the publishing client if too many bytes are queued. Call it after
 * adding the client's operation, inside the broker's delivery callback. */
void js_queue_apply_backpressure(struct js_raft_group_state *group);
/* Completes all queued operations; those without a result fail with ERR_UNKNOWN or ERR_STOPPING. */
void js_queue_close(struct js_raft_group_state *group);
/* Frees the entry that the edge caches for reuse. That entry can exist even when the edge has no
 * groups left. */
void js_free_spare_log_entry(struct js_thread_state *edge);

#endif
