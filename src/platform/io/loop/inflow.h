/* Enforces the memory budget ("inflow") for requests and messages that have arrived only in part.
 *
 * All protocols of a loop share one budget, and the loops of a process divide 2 * INFLOW_BYTES
 * among them. A connection reports what it has buffered after each read. A request that arrives in
 * one read is never reported, so no budget can delay it. ADR 0061 has the reasons.
 *
 *   unreserved --(more than INFLOW_SMALL_BYTES)--> waiting --(budget is available)--> reserved
 *
 * Invariants:
 *   1. Unreserved and waiting requests count with the bytes that they hold. When these bytes exceed
 *      one half of the budget, the oldest requests are evicted.
 *   2. A reserved request counts with its full size against the other half, so it can always
 *      finish. Waiting requests are not read, and the smallest one gets the next reservation.
 *   3. While any request waits, reserved requests slower than INFLOW_RATE are evicted.
 *   4. Callbacks run from the loop, never from inside these functions. */
#ifndef LOOP_INFLOW_H
#define LOOP_INFLOW_H

#include "loop/loop.h"

enum {
    INFLOW_BYTES = 32 * 1024 * 1024,
    INFLOW_SMALL_BYTES = 32 * 1024,
    INFLOW_RATE = 64 * 1024 /* bytes per second */
};

/* How far a reserved request may fall behind INFLOW_RATE. */
#define INFLOW_GRACE CLK_S(2)
/* The usual timeout for stalled requests; see inflow_ops.patience. */
#define INFLOW_PATIENCE CLK_S(30)

struct inflow;

/* The callbacks and the timeout that a protocol provides for its connections. */
struct inflow_ops {
    /* Called when the request has obtained its memory reservation. The protocol resumes reading. */
    void (*resume)(struct inflow *flow);
    /* Called when the request was evicted and its budget released. The protocol drops the buffered
     * bytes and closes the connection. */
    void (*evict)(struct inflow *flow);
    /* A request that receives less than 100 bytes per second for this long is evicted, even if the
     * budget is not exhausted. 0 if the protocol has its own timeout. */
    clk_ns patience;
};

/* One connection's unfinished request. All members are private. */
struct inflow {
    struct list link; /* in the loop's list of unreserved or of reserved requests */
    struct heap_node waiting;
    struct loop *loop;
    const struct inflow_ops *ops;
    size_t held;
    size_t reserved;
    clk_ns fast_until;
    clk_ns window_since; /* start of the window that ops->patience applies to */
    size_t window_held;
};

/* Initializes `flow`. `ops` must stay valid for the lifetime of `flow`. */
void inflow_init(struct inflow *flow, struct loop *loop, const struct inflow_ops *ops);
/* Reports that the current request has buffered `held` bytes, and will have at most `size` bytes
 * when complete. Passing 0 for `held` is the same as inflow_release. Afterwards the caller must
 * stop reading if inflow_waits() is true. */
void inflow_update(struct inflow *flow, size_t held, size_t size);
/* Releases the request's share of the budget. Call this when the request is complete or its
 * connection ends. Does nothing if the request holds no bytes. */
void inflow_release(struct inflow *flow);

static inline bool inflow_waits(const struct inflow *flow)
{
    return heap_linked(&flow->waiting);
}

/* Process-wide statistics on partly received requests. Any thread may call inflow_stats(). */
struct inflow_partial_request_stats {
    uint64_t held_bytes;
    uint64_t evicted;
};

struct inflow_partial_request_stats inflow_stats(void);

#endif
