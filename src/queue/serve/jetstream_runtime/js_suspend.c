/* Suspends JetStream requests while they wait for a read, a timer, an operation or a command. */
#include "jetstream_runtime/js_suspend.h"

#include "jetstream_runtime/js_home.h"
#include "mem/mem.h"

enum {
    SUSPENDED_BYTES_MAX = 32 * 1024 * 1024
};

#define REQUEST_RETRY_DELAY CLK_MS(50)

static const struct node_call JS_CALLER = {.principal = {(const uint8_t *)"system:queue", 12}};

static struct js_suspended_request *alloc_suspended(struct js_thread_state *edge, size_t size)
{
    if (edge->closing || edge->suspended_bytes + size > SUSPENDED_BYTES_MAX) {
        return NULL;
    }
    struct js_suspended_request *suspended = mem_alloc(sizeof(*suspended));
    suspended->edge = edge;
    suspended->size = size + sizeof(*suspended);
    list_init(&suspended->link);
    list_init(&suspended->reading.link);
    edge->suspended_bytes += suspended->size;
    return suspended;
}

struct js_suspended_request *js_suspended_request_new(const struct js_request *request)
{
    struct js_suspended_request *suspended =
        alloc_suspended(request->edge, js_request_copy_size(request));
    if (suspended == NULL) {
        js_reject_with_err(request, ERR_FULL);
        return NULL;
    }
    suspended->request = js_request_copy(request);
    return suspended;
}

void js_suspended_request_free(struct js_suspended_request *suspended)
{
    list_remove(&suspended->link);
    suspended->edge->suspended_bytes -= suspended->size;
    mem_free(suspended->request);
    mem_free(suspended);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void on_awaited_read(struct node_reading *reading, enum err err,
                            const struct node_snapshot *snapshot)
{
    struct js_suspended_request *suspended =
        CONTAINER_OF(reading, struct js_suspended_request, reading);
    if (err == ERR_OK && suspended->is_of_directory) {
        err = js_directory_refresh(suspended->edge, snapshot->txn);
    }
    if (err == ERR_OK) {
        suspended->request->txn = snapshot->txn;
        suspended->next(suspended->request);
    } else {
        js_reject_with_err(suspended->request, err);
    }
    js_suspended_request_free(suspended);
}

void js_await_group_read(const struct js_request *request, raft_group_id group, js_resume_fn *next)
{
    struct js_thread_state *edge = request->edge;
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended == NULL) {
        return;
    }
    struct node_call call = JS_CALLER;
    call.group = group;
    call.deadline = loop_now(edge->loop) + JS_REQUEST_TIMEOUT;
    suspended->next = next;
    suspended->is_of_directory = group == 0;
    suspended->reading.done = on_awaited_read;
    list_push_back(&edge->suspended, &suspended->link);
    enum err err = node_read(edge->node_edge, &call, NODE_CONSISTENT, &suspended->reading);
    if (err != ERR_OK) {
        on_awaited_read(&suspended->reading, err, NULL);
    }
}

void js_await_directory_read(const struct js_request *request, js_resume_fn *next)
{
    js_await_group_read(request, 0, next);
}

/* ---- timers and operations ------------------------------------------------------------------- */

static struct js_suspended_request *
suspended_request_of_op_outcome(const struct js_op_outcome *outcome)
{
    return *(struct js_suspended_request *const *)(const void *)outcome->note.data;
}

static void on_queued_ops_done(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    struct js_suspended_request *suspended = suspended_request_of_op_outcome(outcome);
    if (edge->closing) {
        js_reject_with_err(suspended->request, ERR_STOPPING);
    } else {
        suspended->next(suspended->request);
    }
    js_suspended_request_free(suspended);
}

void js_await_queued_ops(const struct js_request *request, struct js_raft_group_state *group,
                         js_resume_fn *next)
{
    if (list_empty(&group->queue.entries)) {
        next(request);
        return;
    }
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended != NULL) {
        suspended->next = next;
        js_queue_add_barrier_callback(group, on_queued_ops_done,
                                      bytes_of(&suspended, sizeof(void *)));
    }
}

static void on_request_retry(struct loop_timer *timer)
{
    struct js_suspended_request *suspended =
        CONTAINER_OF(timer, struct js_suspended_request, timer);
    suspended->next(suspended->request);
    js_suspended_request_free(suspended);
}

bool js_retry_after_delay(const struct js_request *request, js_resume_fn *next)
{
    struct js_thread_state *edge = request->edge;
    if (loop_now(edge->loop) >= request->until) {
        return false;
    }
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended != NULL) {
        suspended->next = next;
        list_push_back(&edge->suspended, &suspended->link);
        loop_timer_after(edge->loop, &suspended->timer, REQUEST_RETRY_DELAY, on_request_retry);
    }
    return true;
}

struct op_response_context {
    struct js_suspended_request *suspended;
    const struct stream_op_result *result;
};

static enum err respond_in_read_txn(void *context, struct table_txn *txn)
{
    const struct op_response_context *call = context;
    call->suspended->request->txn = txn;
    call->suspended->respond(call->suspended->request, call->result);
    return ERR_OK;
}

static void on_awaited_op(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    struct js_suspended_request *suspended = suspended_request_of_op_outcome(outcome);
    struct js_request *request = suspended->request;
    struct op_response_context call = {suspended, outcome->result};
    if (outcome->err != ERR_OK) {
        js_reject_with_err(request, outcome->err);
    } else if ((request->route->flags & JS_AT_HOME) == 0) {
        suspended->respond(request, outcome->result);
    } else if (js_stream_by_name(edge, request->stream_name) == NULL) {
        js_reject(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if (!js_request_resolve_group_owner(request) ||
               js_read_owned_group_tables(request->home, respond_in_read_txn, &call) != ERR_OK) {
        /* the operation was applied, but its result cannot be read here */
        js_reject_with_err(request, ERR_UNKNOWN);
    }
    js_suspended_request_free(suspended);
}

void js_op_end_and_suspend_request(const struct js_request *request, enum err encoded,
                                   js_respond_fn *respond)
{
    struct js_thread_state *edge = request->edge;
    enum err err = encoded;
    /* Charge the suspended request to the operation queue, whose limit is the only one that can
     * still reject the operation at this point. */
    size_t size = sizeof(struct js_suspended_request) + js_request_copy_size(request);
    struct js_suspended_request **note =
        js_op_end_with_context(edge, encoded, on_awaited_op, size, &err);
    if (note == NULL) {
        js_reject_with_err(request, err == ERR_TOO_LARGE ? ERR_BAD_INPUT : err);
        return;
    }
    struct js_suspended_request *suspended = mem_alloc(sizeof(*suspended));
    list_init(&suspended->link);
    suspended->edge = edge;
    suspended->request = js_request_copy(request);
    suspended->respond = respond;
    *note = suspended;
}

/* ---- commands -------------------------------------------------------------------------------- */

struct buf *js_cleared_scratch_buffer(struct js_thread_state *edge)
{
    buf_clear(&edge->scratch);
    return &edge->scratch;
}

static void respond_to_command(struct js_suspended_request *suspended, enum err err,
                               const struct node_result *result)
{
    struct stream_op_result decoded;
    struct reader reply = reader_of(err == ERR_OK ? result->reply : bytes_of(NULL, 0));
    if (err != ERR_OK) {
        js_reject_with_err(suspended->request, err);
    } else if (result->verdict.err != ERR_OK) {
        js_reject(suspended->request, JS_ERR_BAD_REQUEST, "%s", result->verdict.reason);
    } else if (!stream_result_next(&reply, &decoded)) {
        js_reject_with_err(suspended->request, ERR_UNKNOWN);
    } else if (decoded.error != 0) {
        js_reject_with_op_result(suspended->request, &decoded);
    } else {
        suspended->respond(suspended->request, &decoded);
    }
}

static void on_awaited_command(struct node_proposal *proposal, enum err err,
                               const struct node_result *result)
{
    struct js_suspended_request *suspended =
        CONTAINER_OF(proposal, struct js_suspended_request, proposal);
    if (suspended->request != NULL) {
        respond_to_command(suspended, err, result);
    }
    js_suspended_request_free(suspended);
}

static void propose_awaited_command(struct js_suspended_request *suspended, uint16_t kind,
                                    enum err err)
{
    struct js_thread_state *edge = suspended->edge;
    struct node_call call = JS_CALLER;
    call.leaves_room = true;
    call.deadline = loop_now(edge->loop) + 2 * JS_REQUEST_TIMEOUT;
    suspended->proposal.done = on_awaited_command;
    list_push_back(&edge->suspended, &suspended->link);
    if (err == ERR_OK) {
        err = node_propose(edge->node_edge, &call, kind, buf_bytes(&edge->scratch),
                           &suspended->proposal);
    }
    if (err != ERR_OK) {
        on_awaited_command(&suspended->proposal, err == ERR_TOO_LARGE ? ERR_BAD_INPUT : err, NULL);
    }
}

void js_propose_command_and_suspend(const struct js_request *request, uint16_t kind,
                                    enum err encoded, js_respond_fn *respond)
{
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended != NULL) {
        suspended->respond = respond;
        propose_awaited_command(suspended, kind, encoded);
    }
}

void js_command_propose_no_wait(struct js_thread_state *edge, uint16_t kind, enum err encoded)
{
    struct js_suspended_request *suspended = alloc_suspended(edge, edge->scratch.len);
    if (suspended != NULL) {
        propose_awaited_command(suspended, kind, encoded);
    }
}

void js_suspend_close(struct js_thread_state *edge)
{
    LIST_DRAIN (struct js_suspended_request, suspended, &edge->suspended, link) {
        bool is_proposed = suspended->proposal.done != NULL;
        if (is_proposed) {
            node_propose_cancel(edge->node_edge, &suspended->proposal);
        }
        node_read_cancel(edge->node_edge, &suspended->reading);
        loop_timer_cancel(edge->loop, &suspended->timer);
        if (suspended->request != NULL) {
            js_reject_with_err(suspended->request, is_proposed ? ERR_UNKNOWN : ERR_STOPPING);
        }
        js_suspended_request_free(suspended);
    }
}
