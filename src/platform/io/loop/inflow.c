/* Implements the memory budget for partly received requests. All decisions that invoke a
 * connection's callbacks are made by one timer per loop. */
#include "loop/inflow.h"

#include "loop/loop_priv.h"
#include "mem/mem.h"

#define REVIEW_CONTENDED CLK_MS(100)
#define REVIEW_CALM      CLK_S(1)

enum {
    LOOP_BYTES_MIN = 2 * 1024 * 1024,
    SLOWEST_RATE = 100, /* bytes per second: see inflow_ops.patience */
    /* assumed memory use of a request in addition to its buffered bytes */
    OVERHEAD_BYTES = 4 * 1024
};

/* The unfinished requests of one loop, which owns this struct. */
struct inflow_budget {
    struct loop *loop;
    /* requests without a reservation, oldest first; includes waiting requests */
    struct list unreserved;
    struct list reserved;
    struct heap waiting; /* requests that wait for a reservation, smallest first */
    size_t unreserved_bytes;
    size_t reserved_bytes;
    struct loop_timer review;
    clk_ns review_at;
    clk_ns next_patience_check;
};

static _Atomic size_t budget_count;
static _Atomic uint64_t held_bytes;
static _Atomic uint64_t evicted;

/* Returns the size of each half (reserved and unreserved) of one loop's budget. */
static size_t budget_bytes(void)
{
    size_t bytes = INFLOW_BYTES / budget_count;
    return bytes > LOOP_BYTES_MIN ? bytes : LOOP_BYTES_MIN;
}

static struct inflow_budget *budget_of(struct loop *loop)
{
    if (loop->inflow == NULL) {
        loop->inflow = mem_alloc(sizeof(*loop->inflow));
        loop->inflow->loop = loop;
        list_init(&loop->inflow->unreserved);
        list_init(&loop->inflow->reserved);
        heap_init(&loop->inflow->waiting);
        budget_count++;
    }
    return loop->inflow;
}

void inflow_budget_free(struct inflow_budget *budget)
{
    if (budget != NULL) {
        loop_timer_cancel(budget->loop, &budget->review);
        heap_done(&budget->waiting);
        mem_free(budget);
        budget_count--;
    }
}

static void on_review(struct loop_timer *timer);

static void review_within(struct inflow_budget *budget, clk_ns delay)
{
    clk_ns at = loop_now(budget->loop) + delay;
    if (!loop_timer_is_set(&budget->review) || at < budget->review_at) {
        budget->review_at = at;
        loop_timer_set(budget->loop, &budget->review, at, on_review);
    }
}

/* ---- reservations ---------------------------------------------------------------------------- */

/* True if `size` more bytes can be reserved. A request that is larger than the whole budget is
 * allowed if no other request has a reservation. */
static bool has_room(const struct inflow_budget *budget, size_t size)
{
    return budget->reserved_bytes == 0 || budget->reserved_bytes + size <= budget_bytes();
}

static void restart_window(struct inflow *flow)
{
    flow->window_since = loop_now(flow->loop);
    flow->window_held = flow->held;
}

static void reserve(struct inflow_budget *budget, struct inflow *flow, size_t size)
{
    heap_remove(&budget->waiting, &flow->waiting);
    list_move_back(&budget->reserved, &flow->link);
    budget->unreserved_bytes -= flow->held + OVERHEAD_BYTES;
    budget->reserved_bytes += size;
    flow->reserved = size;
    flow->fast_until = loop_now(flow->loop) + INFLOW_GRACE;
    restart_window(flow);
}

static void request_reservation(struct inflow_budget *budget, struct inflow *flow, size_t size)
{
    const struct heap_node *first = heap_min(&budget->waiting);
    if (has_room(budget, size) && (first == NULL || size < first->key)) {
        reserve(budget, flow, size);
    } else {
        heap_set(&budget->waiting, &flow->waiting, size);
        review_within(budget, REVIEW_CONTENDED);
    }
}

static void note_progress(struct inflow *flow, size_t came)
{
    clk_ns now = loop_now(flow->loop);
    if (flow->fast_until + INFLOW_GRACE < now) {
        flow->fast_until = now - INFLOW_GRACE; /* a request can recover from an old stall */
    }
    clk_ns earned = flow->fast_until + CLK_S(came) / INFLOW_RATE;
    flow->fast_until = earned < now + INFLOW_GRACE ? earned : now + INFLOW_GRACE;
    if (flow->held >= flow->window_held + SLOWEST_RATE * flow->ops->patience / CLK_S(1)) {
        restart_window(flow);
    }
}

void inflow_init(struct inflow *flow, struct loop *loop, const struct inflow_ops *ops)
{
    *flow = (struct inflow){.loop = loop, .ops = ops};
    list_init(&flow->link);
}

void inflow_update(struct inflow *flow, size_t held, size_t size)
{
    if (held < flow->held) {
        inflow_release(flow);
    }
    if (held == 0) {
        return;
    }
    struct inflow_budget *budget = budget_of(flow->loop);
    size_t came = held - flow->held;
    if (flow->held == 0) {
        list_push_back(&budget->unreserved, &flow->link);
        budget->unreserved_bytes += OVERHEAD_BYTES;
        restart_window(flow);
    }
    flow->held = held;
    held_bytes += came;
    note_progress(flow, came);
    if (flow->reserved == 0) {
        budget->unreserved_bytes += came;
        if (held > INFLOW_SMALL_BYTES && size > held && !inflow_waits(flow)) {
            request_reservation(budget, flow, size);
        }
    }
    review_within(budget, budget->unreserved_bytes > budget_bytes() ? 0 : REVIEW_CALM);
}

void inflow_release(struct inflow *flow)
{
    if (flow->held == 0) {
        return;
    }
    struct inflow_budget *budget = flow->loop->inflow;
    heap_remove(&budget->waiting, &flow->waiting);
    list_remove(&flow->link);
    if (flow->reserved == 0) {
        budget->unreserved_bytes -= flow->held + OVERHEAD_BYTES;
    } else if (budget->waiting.count > 0) {
        review_within(budget, 0);
    }
    budget->reserved_bytes -= flow->reserved;
    held_bytes -= flow->held;
    flow->held = 0;
    flow->reserved = 0;
}

/* ---- periodic review and eviction ------------------------------------------------------------ */

static void evict(struct inflow *flow)
{
    inflow_release(flow);
    evicted++;
    flow->ops->evict(flow);
}

static bool is_below_rate(const struct inflow *flow)
{
    return flow->fast_until < loop_now(flow->loop);
}

static bool is_out_of_patience(const struct inflow *flow)
{
    return flow->ops->patience > 0 && !inflow_waits(flow) &&
           flow->window_since + flow->ops->patience < loop_now(flow->loop);
}

/* Evicts the requests for which `is_victim` is true. They are all moved out of `flows` first,
 * because an eviction callback may release other requests. */
static void evict_if(struct list *flows, bool (*is_victim)(const struct inflow *flow))
{
    struct list victims;
    list_init(&victims);
    LIST_FOREACH_SAFE (link, next, flows) {
        if (is_victim(CONTAINER_OF(link, struct inflow, link))) {
            list_move_back(&victims, link);
        }
    }
    while (!list_empty(&victims)) {
        evict(CONTAINER_OF(victims.next, struct inflow, link));
    }
}

static void serve_waiting(struct inflow_budget *budget)
{
    struct heap_node *first;
    while ((first = heap_min(&budget->waiting)) != NULL && has_room(budget, first->key)) {
        struct inflow *flow = CONTAINER_OF(first, struct inflow, waiting);
        reserve(budget, flow, first->key);
        flow->ops->resume(flow);
    }
}

static void on_review(struct loop_timer *timer)
{
    struct inflow_budget *budget = CONTAINER_OF(timer, struct inflow_budget, review);
    if (loop_now(budget->loop) >= budget->next_patience_check) {
        budget->next_patience_check = loop_now(budget->loop) + REVIEW_CALM;
        evict_if(&budget->unreserved, is_out_of_patience);
        evict_if(&budget->reserved, is_out_of_patience);
    }
    serve_waiting(budget);
    if (budget->waiting.count > 0) {
        evict_if(&budget->reserved, is_below_rate);
        serve_waiting(budget);
    }
    while (budget->unreserved_bytes > budget_bytes()) {
        evict(CONTAINER_OF(budget->unreserved.next, struct inflow, link));
    }
    if (budget->unreserved_bytes + budget->reserved_bytes > 0) {
        review_within(budget, budget->waiting.count > 0 ? REVIEW_CONTENDED : REVIEW_CALM);
    }
}

struct inflow_stats inflow_stats(void)
{
    return (struct inflow_stats){.held_bytes = held_bytes, .evicted = evicted};
}
