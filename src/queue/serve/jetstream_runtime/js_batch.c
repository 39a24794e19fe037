/* Batches JetStream operations into one log entry per Raft group and loop turn. The states of an
 * entry:
 *
 *   WAITING --proposed--> SENT --result--> ENDED --first in the queue--> callbacks, freed
 *      ^                    |                ^
 *      +------ retry --- REJECTED -- fail ---+
 *
 * The node preserves the order of the entries that it accepts, as long as they are forwarded
 * through the same node. But it may reject one entry and accept the next. So sending stops as soon
 * as an entry is rejected. When all entries in flight have completed, the rejected entries are
 * resent if no later entry may have been applied; otherwise they fail. The forwarding node is
 * changed only while nothing is in flight. */
#include "jetstream_runtime/js_batch.h"

#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"

enum {
    ENTRY_FULL_BYTES = 256 * 1024, /* an entry of this size accepts no more operations */
    ENTRY_KEPT_BYTES = 512 * 1024,
    /* Publishers are paused above the two HOLD limits, which are well below what the node accepts
     * from all edges together. */
    QUEUE_HOLD_BYTES = 4 * 1024 * 1024,
    EDGE_HOLD_BYTES = 32 * 1024 * 1024,
    QUEUE_BYTES_MAX = 48 * 1024 * 1024,
    EDGE_BYTES_MAX = 128 * 1024 * 1024
};

#define ENTRY_TIMEOUT           CLK_S(10) /* after this time an entry's outcome counts as unknown */
#define ENTRY_NO_LEADER_TIMEOUT CLK_S(2)  /* how long an entry waits for an unavailable group */
#define QUEUE_RETRY             CLK_MS(20)

enum batch_entry_state {
    ENTRY_WAITING,
    ENTRY_SENT,
    ENTRY_REJECTED,
    ENTRY_ENDED
};

/* The callback of one operation. Its note of `size` bytes follows, padded to a multiple of 8. */
struct op_callback {
    js_op_done_fn *done;
    uint32_t size;
    bool is_marker;
};

/* One Raft log entry with a batch of operations and their callbacks. */
struct js_batched_log_entry {
    struct list link;
    struct js_raft_group_state *group;
    enum batch_entry_state state;
    bool is_sealed; /* accepts no more operations */
    enum err err;
    clk_ns since;
    size_t bytes;   /* bytes counted against the queue's limit */
    size_t before;  /* the body's length at js_op_begin */
    uint32_t count; /* number of operations completed with js_op_end */
    struct stream_op_batch batch;
    struct buf ops;
    struct buf reply; /* saved reply, if this entry completed before the entries ahead of it */
    struct node_proposal proposal;
};

static struct js_batched_log_entry *entry_from_link(struct list *link)
{
    return CONTAINER_OF(link, struct js_batched_log_entry, link);
}

static size_t padded_context_size(size_t size)
{
    return (size + 7) & ~(size_t)7;
}

static void free_js_entry(struct js_batched_log_entry *entry)
{
    stream_batch_done(&entry->batch);
    buf_done(&entry->ops);
    mem_free(entry);
}

/* ---- running callbacks ----------------------------------------------------------------------- */

/* Queues an unfinished operation again. Returns false if that fails, with the error in
 * `outcome`. */
static bool requeue_unfinished_op(const struct js_batched_log_entry *entry,
                                  const struct stream_operation *operation, js_op_done_fn *done,
                                  struct js_op_outcome *outcome)
{
    struct js_thread_state *edge = entry->group->edge;
    enum err encoded = stream_batch_add_continuation(js_op_begin(edge, entry->group->id), operation,
                                                     outcome->result);
    outcome->err = js_op_end(edge, encoded, done, outcome->note);
    outcome->result = NULL;
    return outcome->err == ERR_OK;
}

static void run_op_callbacks(struct js_thread_state *edge, const struct js_batched_log_entry *entry,
                             struct bytes reply)
{
    struct reader results = reader_of(reply);
    struct reader operations = stream_batch_reader(&entry->batch);
    for (size_t at = 0; at < entry->ops.len;) {
        const struct op_callback *op = (const void *)(entry->ops.data + at);
        struct stream_op_result result;
        struct js_op_outcome outcome = {.err = entry->err, .note = bytes_of(op + 1, op->size)};
        bool continues = false;
        if (entry->err == ERR_OK && !op->is_marker) {
            struct stream_operation operation = stream_operation_read(&operations);
            outcome.result = stream_result_next(&results, &result) ? &result : NULL;
            outcome.err = outcome.result != NULL ? ERR_OK : ERR_UNKNOWN;
            continues = outcome.result != NULL && result.again &&
                        requeue_unfinished_op(entry, &operation, op->done, &outcome);
        }
        if (op->done != NULL && !continues) {
            op->done(edge, &outcome);
        }
        at += sizeof(*op) + padded_context_size(op->size);
    }
}

static void run_callbacks_and_release_entry(struct js_batched_log_entry *entry, struct bytes reply)
{
    struct js_raft_group_state *group = entry->group;
    struct js_thread_state *edge = group->edge;
    struct js_batch_queue *queue = &group->queue;
    list_remove(&entry->link);
    queue->bytes -= entry->bytes;
    edge->queued_bytes -= entry->bytes;
    run_op_callbacks(edge, entry, reply);
    buf_done(&entry->reply);
    if (edge->spare == NULL && !edge->closing &&
        entry->batch.body.cap + entry->ops.cap <= ENTRY_KEPT_BYTES) {
        edge->spare = entry;
    } else {
        free_js_entry(entry);
    }
    if (queue->pauses_publishers && queue->bytes <= QUEUE_HOLD_BYTES * 3 / 4) {
        queue->pauses_publishers = false;
        broker_resume_publishers(edge->broker, &queue->gate);
    }
}

static void on_queue_retry(struct loop_timer *timer);

static void schedule_queue_retry(struct js_raft_group_state *group)
{
    struct loop *loop = group->edge->loop;
    loop_timer_after(loop, &group->queue.retry_timer, QUEUE_RETRY, on_queue_retry);
}

/* Handles a rejected entry at the head of the queue. Returns true if it has failed for good, and
 * false if it stays queued for a retry. */
static bool retry_or_fail_rejected(struct js_raft_group_state *group,
                                   struct js_batched_log_entry *first)
{
    struct js_batch_queue *queue = &group->queue;
    bool is_over = loop_now(group->edge->loop) >= first->since + ENTRY_TIMEOUT;
    LIST_FOREACH (link, &queue->entries) {
        const struct js_batched_log_entry *entry = entry_from_link(link);
        is_over = is_over || (entry->state == ENTRY_ENDED &&
                              (entry->err == ERR_OK || entry->err == ERR_UNKNOWN));
    }
    if (is_over) {
        queue->rejected--;
        first->state = ENTRY_ENDED;
    } else if (queue->sent == 0) {
        LIST_FOREACH (link, &queue->entries) {
            struct js_batched_log_entry *entry = entry_from_link(link);
            entry->state = entry->state == ENTRY_REJECTED ? ENTRY_WAITING : entry->state;
        }
        queue->rejected = 0;
        schedule_queue_retry(group);
    }
    return is_over;
}

static void on_queue_flush(struct loop_call *call);

static void complete_finished_log_entries(struct js_raft_group_state *group)
{
    struct js_batch_queue *queue = &group->queue;
    while (!list_empty(&queue->entries)) {
        struct js_batched_log_entry *first = entry_from_link(queue->entries.next);
        if (first->state != ENTRY_ENDED &&
            (first->state != ENTRY_REJECTED || !retry_or_fail_rejected(group, first))) {
            return;
        }
        run_callbacks_and_release_entry(first, buf_bytes(&first->reply));
    }
}

static void on_entry_proposal_done(struct node_proposal *proposal, enum err err,
                                   const struct node_result *result)
{
    struct js_batched_log_entry *entry =
        CONTAINER_OF(proposal, struct js_batched_log_entry, proposal);
    struct js_raft_group_state *group = entry->group;
    struct js_batch_queue *queue = &group->queue;
    queue->sent--;
    entry->state = ENTRY_ENDED;
    entry->err = err == ERR_STOPPING ? ERR_UNKNOWN : err;
    if (err == ERR_OK) {
        entry->err = result->duplicate ? ERR_UNKNOWN : result->verdict.err;
    } else if (err == ERR_FULL || err == ERR_NO_LEADER || err == ERR_NOT_FOUND) {
        entry->err = err == ERR_FULL ? err : ERR_NO_LEADER;
        entry->state = ENTRY_REJECTED;
        queue->rejected++;
    }
    if (err == ERR_OK && queue->entries.next == &entry->link) {
        run_callbacks_and_release_entry(entry, result->reply);
    } else if (err == ERR_OK && buf_append(&entry->reply, result->reply) != ERR_OK) {
        entry->err = ERR_UNKNOWN;
    }
    complete_finished_log_entries(group);
    if (!list_empty(&queue->entries) &&
        entry_from_link(queue->entries.prev)->state == ENTRY_WAITING) {
        loop_defer(group->edge->loop, &queue->flush, on_queue_flush);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Chooses the node through which to propose to the group; 0 means this node. Returns false if the
 * group is unreachable now. */
static bool choose_forwarding_node(struct js_raft_group_state *group, raft_node_id *ret_via)
{
    struct js_thread_state *edge = group->edge;
    bool other = false;
    bool is_here = group_role_seen(&group->row, edge->self.node) == RAFT_VOTER;
    if (!js_group_has_reachable_quorum(edge, &group->row)) {
        return false;
    }
    *ret_via = is_here ? 0 : node_group_forward_target(edge->node_edge, &group->row, &other);
    return is_here || *ret_via != 0;
}

/* Proposes the entry. Returns false if it has to wait, and with it all later entries. */
static bool propose_entry(struct js_raft_group_state *group, struct js_batched_log_entry *entry)
{
    struct js_thread_state *edge = group->edge;
    struct js_batch_queue *queue = &group->queue;
    clk_ns now = loop_now(edge->loop);
    struct node_call call = {.group = group->id, .deadline = now + ENTRY_TIMEOUT};
    enum err err = choose_forwarding_node(group, &call.via) ? ERR_OK : ERR_NO_LEADER;
    if (err == ERR_OK && queue->sent > 0 && call.via != queue->via) {
        return false;
    }
    if (err == ERR_OK) {
        entry->proposal.done = on_entry_proposal_done;
        err = node_propose(edge->node_edge, &call, STREAM_CMD_BATCH, buf_bytes(&entry->batch.body),
                           &entry->proposal);
    }
    bool is_transient = err == ERR_FULL || err == ERR_NO_LEADER;
    if (is_transient &&
        now < entry->since + (err == ERR_FULL ? ENTRY_TIMEOUT : ENTRY_NO_LEADER_TIMEOUT)) {
        entry->is_sealed = entry->is_sealed || now >= entry->since + ENTRY_NO_LEADER_TIMEOUT / 4;
        schedule_queue_retry(group);
        return false;
    }
    entry->is_sealed = true;
    entry->err = err;
    entry->state = err == ERR_OK ? ENTRY_SENT : ENTRY_ENDED;
    if (err == ERR_OK) {
        queue->sent++;
        queue->via = call.via;
        metric_add(&edge->counts.entries, 1);
    }
    return true;
}

static void propose_waiting_entries(struct js_raft_group_state *group)
{
    struct js_batch_queue *queue = &group->queue;
    if (queue->rejected > 0 || loop_timer_is_set(&queue->retry_timer)) {
        return;
    }
    /* Search from the tail, because usually only the last entry is unsent, behind hundreds of sent
     * entries. */
    struct list *link = &queue->entries;
    while (link->prev != &queue->entries && entry_from_link(link->prev)->state != ENTRY_SENT) {
        link = link->prev;
    }
    for (; link != &queue->entries; link = link->next) {
        if (entry_from_link(link)->state == ENTRY_WAITING &&
            !propose_entry(group, entry_from_link(link))) {
            break;
        }
    }
    complete_finished_log_entries(group);
}

static void on_queue_flush(struct loop_call *call)
{
    propose_waiting_entries(CONTAINER_OF(call, struct js_raft_group_state, queue.flush));
}

static void on_queue_retry(struct loop_timer *timer)
{
    propose_waiting_entries(CONTAINER_OF(timer, struct js_raft_group_state, queue.retry_timer));
}

/* ---- adding ---------------------------------------------------------------------------------- */

static struct js_batched_log_entry *new_js_entry(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    struct js_batched_log_entry *entry = edge->spare;
    edge->spare = NULL;
    if (entry == NULL) {
        entry = mem_alloc(sizeof(*entry));
        stream_batch_init(&entry->batch);
        buf_init(&entry->ops, SIZE_MAX);
        buf_init(&entry->reply, SIZE_MAX);
    }
    stream_batch_clear(&entry->batch);
    buf_clear(&entry->ops);
    list_init(&entry->link);
    entry->group = group;
    entry->state = ENTRY_WAITING;
    entry->is_sealed = false;
    entry->since = loop_now(edge->loop);
    entry->bytes = 0;
    entry->count = 0;
    return entry;
}

struct stream_op_batch *js_op_begin(struct js_thread_state *edge, raft_group_id group)
{
    struct js_raft_group_state *js_group = js_group_find_or_add(edge, group);
    struct list *entries = &js_group->queue.entries;
    struct js_batched_log_entry *entry =
        list_empty(entries) ? NULL : entry_from_link(entries->prev);
    CHECK(edge->adding == NULL);
    if (entry == NULL || entry->is_sealed || entry->batch.count == STREAM_BATCH_OPS ||
        entry->batch.body.len >= ENTRY_FULL_BYTES) {
        entry = new_js_entry(js_group);
    }
    entry->before = entry->batch.body.len;
    edge->adding = entry;
    return &entry->batch;
}

static void *add_op_callback(struct js_batched_log_entry *entry, struct op_callback op, size_t more)
{
    size_t size = sizeof(op) + padded_context_size(op.size);
    struct writer w = writer_of(&entry->ops);
    struct op_callback *added = (void *)writer_take(&w, size);
    CHECK(added != NULL);
    *added = op;
    entry->bytes += size + more;
    entry->group->queue.bytes += size + more;
    entry->group->edge->queued_bytes += size + more;
    return added + 1;
}

void *js_op_end_with_context(struct js_thread_state *edge, enum err encoded, js_op_done_fn *done,
                             size_t size, enum err *ret_err)
{
    struct js_batched_log_entry *entry = edge->adding;
    struct js_batch_queue *queue = &entry->group->queue;
    bool is_new = !list_linked(&entry->link);
    bool is_full = queue->bytes > QUEUE_BYTES_MAX || edge->queued_bytes > EDGE_BYTES_MAX;
    edge->adding = NULL;
    *ret_err = encoded;
    if (encoded == ERR_OK && edge->closing) {
        *ret_err = ERR_STOPPING;
    } else if (encoded == ERR_OK && is_full) {
        *ret_err = ERR_FULL;
    }
    if (*ret_err != ERR_OK) {
        entry->batch.body.len = entry->before;
        entry->batch.count = entry->count;
        if (is_new) {
            free_js_entry(entry);
        }
        return NULL;
    }
    entry->count++;
    CHECK(entry->batch.count == entry->count);
    size_t more = entry->batch.body.len - entry->before;
    if (is_new) {
        list_push_back(&queue->entries, &entry->link);
        loop_defer(edge->loop, &queue->flush, on_queue_flush);
        more += sizeof(*entry) + entry->batch.body.cap + entry->ops.cap;
    }
    return add_op_callback(entry, (struct op_callback){.done = done, .size = (uint32_t)size}, more);
}

enum err js_op_end(struct js_thread_state *edge, enum err encoded, js_op_done_fn *done,
                   struct bytes note)
{
    enum err err = ERR_OK;
    void *copy = js_op_end_with_context(edge, encoded, done, note.len, &err);
    if (copy != NULL && note.len > 0) {
        memcpy(copy, note.data, note.len);
    }
    return err;
}

void js_queue_add_barrier_callback(struct js_raft_group_state *group, js_op_done_fn *done,
                                   struct bytes note)
{
    CHECK(!list_empty(&group->queue.entries) && note.len > 0);
    const struct op_callback op = {.done = done, .size = (uint32_t)note.len, .is_marker = true};
    memcpy(add_op_callback(entry_from_link(group->queue.entries.prev), op, 0), note.data, note.len);
}

void js_queue_apply_backpressure(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    if (group->queue.bytes > QUEUE_HOLD_BYTES ||
        (edge->queued_bytes > EDGE_HOLD_BYTES && group->queue.bytes > 0)) {
        group->queue.pauses_publishers = true;
        metric_add(&edge->counts.held, 1);
        broker_pause_publisher_or_peer(edge->broker, &group->queue.gate);
    }
}

void js_queue_close(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    struct js_batch_queue *queue = &group->queue;
    CHECK(edge->closing);
    while (!list_empty(&queue->entries)) {
        struct js_batched_log_entry *entry = entry_from_link(queue->entries.next);
        if (entry->state == ENTRY_SENT) {
            node_propose_cancel(edge->node_edge, &entry->proposal);
        }
        if (entry->state != ENTRY_ENDED) {
            entry->err = entry->state == ENTRY_SENT ? ERR_UNKNOWN : ERR_STOPPING;
        }
        run_callbacks_and_release_entry(entry, buf_bytes(&entry->reply));
    }
    loop_call_cancel(&queue->flush);
    loop_timer_cancel(edge->loop, &queue->retry_timer);
}

void js_free_spare_log_entry(struct js_thread_state *edge)
{
    if (edge->spare != NULL) {
        free_js_entry(edge->spare);
        edge->spare = NULL;
    }
}
