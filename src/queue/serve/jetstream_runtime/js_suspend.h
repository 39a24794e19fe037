/* Suspends a JetStream request between two steps of its handler, while it waits for the node.
 *
 * Each function copies the request and later calls `next` with the copy. The request is rejected
 * instead if too many requests are waiting, if the node operation fails, or if the frontend closes.
 * In the copy, `stream` and `home` are NULL. */
#ifndef JETSTREAM_RUNTIME_JS_SUSPEND_H
#define JETSTREAM_RUNTIME_JS_SUSPEND_H

#include "jetstream_runtime/js_edge.h"

/* How long a request may wait. Shorter than the 5 s after which most clients time out. */
#define JS_REQUEST_TIMEOUT CLK_S(4)

typedef void js_resume_fn(const struct js_request *request);

/* A copy of a request that waits, with the function that continues it. */
struct js_suspended_request {
    struct list link; /* in edge->suspended or group->waiting */
    struct js_thread_state *edge;
    struct js_request *request; /* NULL if no request waits for the command's result */
    size_t size;
    js_resume_fn *next;
    js_respond_fn *respond;
    bool is_of_directory;
    struct node_reading reading;
    struct node_proposal proposal;
    struct loop_timer timer;
};

/* Allocates a suspended copy of the request, not yet in any list. Returns NULL after rejecting the
 * request. */
struct js_suspended_request *js_suspended_request_new(const struct js_request *request);
void js_suspended_request_free(struct js_suspended_request *suspended);

/* Calls `next` after a linearizable read of the replicated state. The request's `txn` and the
 * edge's stream directory then reflect that read. */
void js_await_directory_read(const struct js_request *request, js_resume_fn *next);
/* Calls `next` after a linearizable read of the local replica of `group`. The request's `txn` is
 * the resulting snapshot. */
void js_await_group_read(const struct js_request *request, raft_group_id group, js_resume_fn *next);
/* Calls `next` once all operations that this edge has queued for `group` have completed, which may
 * be immediately. */
void js_await_queued_ops(const struct js_request *request, struct js_raft_group_state *group,
                         js_resume_fn *next);
/* Calls `next` after a short delay. Returns false, without doing anything, if the request's
 * deadline has passed. */
bool js_retry_after_delay(const struct js_request *request, js_resume_fn *next);

/* Returns the buffer in which to encode a command for the replicated state. Call
 * js_propose_command_and_suspend or js_command_propose_no_wait next. */
struct buf *js_cleared_scratch_buffer(struct js_thread_state *edge);
/* Proposes the encoded stream directory command and calls `respond` on success. If the command is
 * rejected, this function sends the error response. */
void js_propose_command_and_suspend(const struct js_request *request, uint16_t kind,
                                    enum err encoded, js_respond_fn *respond);
/* Proposes the encoded command without reporting its result. A caller that depends on it checks the
 * state again later. */
void js_command_propose_no_wait(struct js_thread_state *edge, uint16_t kind, enum err encoded);

void js_suspend_close(struct js_thread_state *edge);

#endif
