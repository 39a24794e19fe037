/* Implements the memory budget for partly received requests. All decisions that invoke a
 * connection's callbacks are made by one timer per loop. */
#include "loop/inflow.h"

#include "loop/loop_priv.h"
#include "mem/mem.h"

#define REVIEW_CONTENDED   CLK_MS(100)
#define REVIEW_UNCONTENDED CLK_S(1)

enum {
    LOOP_BYTES_MIN = 2 * 1024 * 1024,
    SLOWEST_RATE = 100, /* bytes per second: see inflow_ops.patience */
    /* assumed memory use of a request in addition to its buffered bytes */
    OVERHEAD_BYTES = 4 * 1024
};

/* The unfinished requests of one loop, which owns this struct. */
struct request_memory_budget {
    struct loop *loop;
    /* requests without a reservation, oldest first; includes waiting requests */
    struct list unreserved;
    struct list reserved;
    struct heap waiting; /* requests that wait for a reservation, smallest first */
    size_t unreserved_bytes;
    size_t reserved_bytes;
    struct loop_timer review;
    clk_ns review_at;
    clk_ns next_stall_check;
};

static _Atomic size_t budget_count;
static _Atomic uint64_t held_bytes;
static _Atomic uint64_t evicted;

/* Returns the size of each half (reserved and unreserved) of one loop's budget. */
static size_t half_loop_budget_bytes(void)
{
    size_t bytes = INFLOW_BYTES / budget_count;
    return bytes > LOOP_BYTES_MIN ? bytes : LOOP_BYTES_MIN;
}

static struct request_memory_budget *get_or_create_budget(struct loop *loop)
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

void inflow_budget_free(struct request_memory_budget *budget)
{
    if (budget != NULL) {
        loop_timer_cancel(budget->loop, &budget->review);
        heap_done(&budget->waiting);
        mem_free(budget);
        budget_count--;
    }
}

static void on_eviction_check_timer(struct loop_timer *timer);

static void schedule_eviction_check(struct request_memory_budget *budget, clk_ns delay)
{
    clk_ns at = loop_now(budget->loop) + delay;
    if (!loop_timer_is_set(&budget->review) || at < budget->review_at) {
        budget->review_at = at;
        loop_timer_set(budget->loop, &budget->review, at, on_eviction_check_timer);
    }
}

/* ---- reservations ---------------------------------------------------------------------------- */

/* True if `size` more bytes can be reserved. A request that is larger than the whole budget is
 * allowed if no other request has a reservation. */
static bool can_reserve_memory(const struct request_memory_budget *budget, size_t size)
{
    return budget->reserved_bytes == 0 || budget->reserved_bytes + size <= half_loop_budget_bytes();
}

static void restart_stall_window(struct inflow *flow)
{
    flow->window_since = loop_now(flow->loop);
    flow->window_held = flow->held;
}

static void grant_reservation(struct request_memory_budget *budget, struct inflow *flow,
                              size_t size)
{
    heap_remove(&budget->waiting, &flow->waiting);
    list_move_to_tail(&budget->reserved, &flow->link);
    budget->unreserved_bytes -= flow->held + OVERHEAD_BYTES;
    budget->reserved_bytes += size;
    flow->reserved = size;
    flow->fast_until = loop_now(flow->loop) + INFLOW_GRACE;
    restart_stall_window(flow);
}

static void request_reservation(struct request_memory_budget *budget, struct inflow *flow,
                                size_t size)
{
    const struct heap_node *first = heap_min(&budget->waiting);
    if (can_reserve_memory(budget, size) && (first == NULL || size < first->key)) {
        grant_reservation(budget, flow, size);
    } else {
        heap_set(&budget->waiting, &flow->waiting, size);
        schedule_eviction_check(budget, REVIEW_CONTENDED);
    }
}

static void extend_min_rate_deadline(struct inflow *flow, size_t received)
{
    clk_ns now = loop_now(flow->loop);
    if (flow->fast_until + INFLOW_GRACE < now) {
        flow->fast_until = now - INFLOW_GRACE; /* a request can recover from an old stall */
    }
    clk_ns earned = flow->fast_until + CLK_S(received) / INFLOW_RATE;
    flow->fast_until = earned < now + INFLOW_GRACE ? earned : now + INFLOW_GRACE;
    if (flow->held >= flow->window_held + SLOWEST_RATE * flow->ops->patience / CLK_S(1)) {
        restart_stall_window(flow);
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
    struct request_memory_budget *budget = get_or_create_budget(flow->loop);
    size_t received = held - flow->held;
    if (flow->held == 0) {
        list_push_back(&budget->unreserved, &flow->link);
        budget->unreserved_bytes += OVERHEAD_BYTES;
        restart_stall_window(flow);
    }
    flow->held = held;
    held_bytes += received;
    extend_min_rate_deadline(flow, received);
    if (flow->reserved == 0) {
        budget->unreserved_bytes += received;
        if (held > INFLOW_SMALL_BYTES && size > held && !inflow_waits(flow)) {
            request_reservation(budget, flow, size);
        }
    }
    schedule_eviction_check(
        budget, budget->unreserved_bytes > half_loop_budget_bytes() ? 0 : REVIEW_UNCONTENDED);
}

void inflow_release(struct inflow *flow)
{
    if (flow->held == 0) {
        return;
    }
    struct request_memory_budget *budget = flow->loop->inflow;
    heap_remove(&budget->waiting, &flow->waiting);
    list_remove(&flow->link);
    if (flow->reserved == 0) {
        budget->unreserved_bytes -= flow->held + OVERHEAD_BYTES;
    } else if (budget->waiting.count > 0) {
        schedule_eviction_check(budget, 0);
    }
    budget->reserved_bytes -= flow->reserved;
    held_bytes -= flow->held;
    flow->held = 0;
    flow->reserved = 0;
}

/* ---- periodic review and eviction ------------------------------------------------------------ */

static void evict_request(struct inflow *flow)
{
    inflow_release(flow);
    evicted++;
    flow->ops->evict(flow);
}

static bool is_below_min_rate(const struct inflow *flow)
{
    return flow->fast_until < loop_now(flow->loop);
}

static bool is_stalled(const struct inflow *flow)
{
    return flow->ops->patience > 0 && !inflow_waits(flow) &&
           flow->window_since + flow->ops->patience < loop_now(flow->loop);
}

/* Evicts the requests for which `is_victim` is true. They are all moved out of `flows` first,
 * because an eviction callback may release other requests. */
static void evict_matching_requests(struct list *flows,
                                    bool (*is_victim)(const struct inflow *flow))
{
    struct list victims;
    list_init(&victims);
    LIST_FOREACH_SAFE (link, next, flows) {
        if (is_victim(CONTAINER_OF(link, struct inflow, link))) {
            list_move_to_tail(&victims, link);
        }
    }
    while (!list_empty(&victims)) {
        evict_request(CONTAINER_OF(victims.next, struct inflow, link));
    }
}

static void resume_waiting_requests(struct request_memory_budget *budget)
{
    struct heap_node *first;
    while ((first = heap_min(&budget->waiting)) != NULL && can_reserve_memory(budget, first->key)) {
        struct inflow *flow = CONTAINER_OF(first, struct inflow, waiting);
        grant_reservation(budget, flow, first->key);
        flow->ops->resume(flow);
    }
}

static void on_eviction_check_timer(struct loop_timer *timer)
{
    struct request_memory_budget *budget =
        CONTAINER_OF(timer, struct request_memory_budget, review);
    if (loop_now(budget->loop) >= budget->next_stall_check) {
        budget->next_stall_check = loop_now(budget->loop) + REVIEW_UNCONTENDED;
        evict_matching_requests(&budget->unreserved, is_stalled);
        evict_matching_requests(&budget->reserved, is_stalled);
    }
    resume_waiting_requests(budget);
    if (budget->waiting.count > 0) {
        evict_matching_requests(&budget->reserved, is_below_min_rate);
        resume_waiting_requests(budget);
    }
    while (budget->unreserved_bytes > half_loop_budget_bytes()) {
        evict_request(CONTAINER_OF(budget->unreserved.next, struct inflow, link));
    }
    if (budget->unreserved_bytes + budget->reserved_bytes > 0) {
        schedule_eviction_check(budget,
                                budget->waiting.count > 0 ? REVIEW_CONTENDED : REVIEW_UNCONTENDED);
    }
}

struct inflow_partial_request_stats inflow_stats(void)
{
    return (struct inflow_partial_request_stats){.held_bytes = held_bytes, .evicted = evicted};
}
