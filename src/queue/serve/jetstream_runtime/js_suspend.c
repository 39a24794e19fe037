/* Suspends JetStream requests while they wait for a read, a timer, an operation or a command. */
#include "jetstream_runtime/js_suspend.h"

#include "jetstream_runtime/js_home.h"
#include "mem/mem.h"

enum {
    HELD_BYTES_MAX = 32 * 1024 * 1024
};

#define HELD_MOMENT CLK_MS(50)

static const struct node_call JS_CALLER = {.principal = {(const uint8_t *)"system:queue", 12}};

static struct js_held *make_held(struct js_edge *edge, size_t size)
{
    if (edge->closing || edge->held_bytes + size > HELD_BYTES_MAX) {
        return NULL;
    }
    struct js_held *held = mem_alloc(sizeof(*held));
    held->edge = edge;
    held->size = size + sizeof(*held);
    list_init(&held->link);
    list_init(&held->reading.link);
    edge->held_bytes += held->size;
    return held;
}

struct js_held *js_held_new(const struct js_request *request)
{
    struct js_held *held = make_held(request->edge, js_request_size(request));
    if (held == NULL) {
        js_refuse_err(request, ERR_FULL);
        return NULL;
    }
    held->request = js_request_keep(request);
    return held;
}

void js_held_free(struct js_held *held)
{
    list_remove(&held->link);
    held->edge->held_bytes -= held->size;
    mem_free(held->request);
    mem_free(held);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void on_held_read(struct node_reading *reading, enum err err,
                         const struct node_snapshot *snapshot)
{
    struct js_held *held = CONTAINER_OF(reading, struct js_held, reading);
    if (err == ERR_OK && held->is_of_directory) {
        err = js_directory_read(held->edge, snapshot->txn);
    }
    if (err == ERR_OK) {
        held->request->txn = snapshot->txn;
        held->next(held->request);
    } else {
        js_refuse_err(held->request, err);
    }
    js_held_free(held);
}

void js_hold_group(const struct js_request *request, raft_group_id group, js_next_fn *next)
{
    struct js_edge *edge = request->edge;
    struct js_held *held = js_held_new(request);
    if (held == NULL) {
        return;
    }
    struct node_call call = JS_CALLER;
    call.group = group;
    call.deadline = loop_now(edge->loop) + JS_PATIENCE;
    held->next = next;
    held->is_of_directory = group == 0;
    held->reading.done = on_held_read;
    list_push_back(&edge->held, &held->link);
    enum err err = node_read(edge->node_edge, &call, NODE_CONSISTENT, &held->reading);
    if (err != ERR_OK) {
        on_held_read(&held->reading, err, NULL);
    }
}

void js_hold_directory(const struct js_request *request, js_next_fn *next)
{
    js_hold_group(request, 0, next);
}

/* ---- timers and operations ------------------------------------------------------------------- */

static struct js_held *held_of_note(const struct js_outcome *outcome)
{
    return *(struct js_held *const *)(const void *)outcome->note.data;
}

static void on_held_mark(struct js_edge *edge, const struct js_outcome *outcome)
{
    struct js_held *held = held_of_note(outcome);
    if (edge->closing) {
        js_refuse_err(held->request, ERR_STOPPING);
    } else {
        held->next(held->request);
    }
    js_held_free(held);
}

void js_hold_behind(const struct js_request *request, struct js_group *group, js_next_fn *next)
{
    if (list_empty(&group->queue.entries)) {
        next(request);
        return;
    }
    struct js_held *held = js_held_new(request);
    if (held != NULL) {
        held->next = next;
        js_queue_mark(group, on_held_mark, bytes_of(&held, sizeof(void *)));
    }
}

static void on_held_timer(struct loop_timer *timer)
{
    struct js_held *held = CONTAINER_OF(timer, struct js_held, timer);
    held->next(held->request);
    js_held_free(held);
}

bool js_hold_moment(const struct js_request *request, js_next_fn *next)
{
    struct js_edge *edge = request->edge;
    if (loop_now(edge->loop) >= request->until) {
        return false;
    }
    struct js_held *held = js_held_new(request);
    if (held != NULL) {
        held->next = next;
        list_push_back(&edge->held, &held->link);
        loop_timer_after(edge->loop, &held->timer, HELD_MOMENT, on_held_timer);
    }
    return true;
}

struct held_answer {
    struct js_held *held;
    const struct stream_result *result;
};

static enum err answer_in_view(void *context, struct table_txn *txn)
{
    const struct held_answer *call = context;
    call->held->request->txn = txn;
    call->held->answer(call->held->request, call->result);
    return ERR_OK;
}

static void on_held_op(struct js_edge *edge, const struct js_outcome *outcome)
{
    struct js_held *held = held_of_note(outcome);
    struct js_request *request = held->request;
    struct held_answer call = {held, outcome->result};
    if (outcome->err != ERR_OK) {
        js_refuse_err(request, outcome->err);
    } else if ((request->route->flags & JS_AT_HOME) == 0) {
        held->answer(request, outcome->result);
    } else if (js_stream_named(edge, request->stream_name) == NULL) {
        js_refuse(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if (!js_pass_enter(request) ||
               js_home_peek(request->home, answer_in_view, &call) != ERR_OK) {
        /* the operation was applied, but its result cannot be read here */
        js_refuse_err(request, ERR_UNKNOWN);
    }
    js_held_free(held);
}

void js_op_end_for(const struct js_request *request, enum err encoded, js_answer_fn *answer)
{
    struct js_edge *edge = request->edge;
    enum err err = encoded;
    /* Charge the suspended request to the operation queue, whose limit is the only one that can
     * still reject the operation at this point. */
    size_t size = sizeof(struct js_held) + js_request_size(request);
    struct js_held **note = js_op_end_noted(edge, encoded, on_held_op, size, &err);
    if (note == NULL) {
        js_refuse_err(request, err == ERR_TOO_LARGE ? ERR_BAD_INPUT : err);
        return;
    }
    struct js_held *held = mem_alloc(sizeof(*held));
    list_init(&held->link);
    held->edge = edge;
    held->request = js_request_keep(request);
    held->answer = answer;
    *note = held;
}

/* ---- commands -------------------------------------------------------------------------------- */

struct buf *js_command_begin(struct js_edge *edge)
{
    buf_clear(&edge->scratch);
    return &edge->scratch;
}

static void answer_command(struct js_held *held, enum err err, const struct node_result *result)
{
    struct stream_result said;
    struct reader reply = reader_of(err == ERR_OK ? result->reply : bytes_of(NULL, 0));
    if (err != ERR_OK) {
        js_refuse_err(held->request, err);
    } else if (result->verdict.err != ERR_OK) {
        js_refuse(held->request, JS_ERR_BAD_REQUEST, "%s", result->verdict.reason);
    } else if (!stream_result_next(&reply, &said)) {
        js_refuse_err(held->request, ERR_UNKNOWN);
    } else if (said.error != 0) {
        js_refuse_result(held->request, &said);
    } else {
        held->answer(held->request, &said);
    }
}

static void on_held_command(struct node_proposal *proposal, enum err err,
                            const struct node_result *result)
{
    struct js_held *held = CONTAINER_OF(proposal, struct js_held, proposal);
    if (held->request != NULL) {
        answer_command(held, err, result);
    }
    js_held_free(held);
}

static void propose_held(struct js_held *held, uint16_t kind, enum err err)
{
    struct js_edge *edge = held->edge;
    struct node_call call = JS_CALLER;
    call.leaves_room = true;
    call.deadline = loop_now(edge->loop) + 2 * JS_PATIENCE;
    held->proposal.done = on_held_command;
    list_push_back(&edge->held, &held->link);
    if (err == ERR_OK) {
        err =
            node_propose(edge->node_edge, &call, kind, buf_bytes(&edge->scratch), &held->proposal);
    }
    if (err != ERR_OK) {
        on_held_command(&held->proposal, err == ERR_TOO_LARGE ? ERR_BAD_INPUT : err, NULL);
    }
}

void js_hold_command(const struct js_request *request, uint16_t kind, enum err encoded,
                     js_answer_fn *answer)
{
    struct js_held *held = js_held_new(request);
    if (held != NULL) {
        held->answer = answer;
        propose_held(held, kind, encoded);
    }
}

void js_command_end(struct js_edge *edge, uint16_t kind, enum err encoded)
{
    struct js_held *held = make_held(edge, edge->scratch.len);
    if (held != NULL) {
        propose_held(held, kind, encoded);
    }
}

void js_hold_close(struct js_edge *edge)
{
    LIST_DRAIN (struct js_held, held, &edge->held, link) {
        bool is_proposed = held->proposal.done != NULL;
        if (is_proposed) {
            node_propose_cancel(edge->node_edge, &held->proposal);
        }
        node_read_cancel(edge->node_edge, &held->reading);
        loop_timer_cancel(edge->loop, &held->timer);
        if (held->request != NULL) {
            js_refuse_err(held->request, is_proposed ? ERR_UNKNOWN : ERR_STOPPING);
        }
        js_held_free(held);
    }
}
