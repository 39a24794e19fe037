/* Forwards JetStream requests to the home edge of their stream, and carries messages back.
 *
 * A request that cannot be forwarded (no home is known, the lane is closed or full, or the home is
 * not open yet) waits in its group's queue, and later requests wait behind it. If nodes briefly
 * disagree about the home, a request is forwarded only a few times.
 *
 * LANES_STREAM frames end with a message as four blobs (subject, reply, headers, data):
 *   request: 1 | origin node u32 | origin edge u8 | hops u8 | memo u64 | stream blob | message
 *   publish: 2 | to blob | message */
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_state_query.h"
#include "jetstream_runtime/js_suspend.h"
#include "node/node_ext.h"

enum {
    FORWARD_FRAME_REQUEST = 1,
    FORWARD_FRAME_PUBLISH = 2,
    FORWARD_HOPS_MAX = 4,
    FORWARD_KEPT_BYTES = 256 * 1024
};

#define FORWARD_RETRY_DELAY CLK_MS(20)

static bool is_this_edge(const struct js_thread_state *edge, struct lanes_node_thread_address at)
{
    return at.node == edge->self.node && at.edge == edge->self.edge;
}

/* ---- sending --------------------------------------------------------------------------------- */

static enum err send_forward_frame(struct js_thread_state *edge,
                                   struct lanes_node_thread_address to, struct writer *w,
                                   const struct js_msg *msg)
{
    write_blob(w, msg->subject);
    write_blob(w, msg->reply);
    write_blob(w, msg->headers);
    write_blob(w, msg->data);
    enum err err = w->err;
    if (err == ERR_OK) {
        err =
            lanes_send(node_lanes(edge->node_edge), to, LANES_STREAM, buf_bytes(&edge->lane_frame));
    }
    buf_recycle(&edge->lane_frame, FORWARD_KEPT_BYTES);
    return err;
}

void js_publish_to_subscribers(struct js_thread_state *edge, struct bytes to,
                               const struct js_msg *msg)
{
    const struct broker_msg out = {.subject = to,
                                   .shown = msg->subject,
                                   .reply = msg->reply,
                                   .headers = msg->headers,
                                   .data = msg->data};
    if (!js_state_query_on_response(edge, to, msg->data) &&
        !edge->hooks->on_response(edge, to, msg)) {
        (void)broker_publish(edge->broker, NULL, &out);
    }
}

enum err js_publish_via_edge(struct js_thread_state *edge, struct lanes_node_thread_address via,
                             struct bytes to, const struct js_msg *msg)
{
    if (is_this_edge(edge, via)) {
        js_publish_to_subscribers(edge, to, msg);
        return ERR_OK;
    }
    struct writer w = writer_of(&edge->lane_frame);
    write_u8(&w, FORWARD_FRAME_PUBLISH);
    write_blob(&w, to);
    return send_forward_frame(edge, via, &w, msg);
}

bool js_forward_to_edge(const struct js_request *request, struct lanes_node_thread_address to)
{
    struct js_thread_state *edge = request->edge;
    if (is_this_edge(edge, to)) {
        return false;
    }
    struct writer w = writer_of(&edge->lane_frame);
    write_u8(&w, FORWARD_FRAME_REQUEST);
    write_u32(&w, request->from.node);
    write_u8(&w, (uint8_t)request->from.edge);
    write_u8(&w, (uint8_t)(request->hops + 1));
    write_u64(&w, request->memo);
    write_blob(&w, request->stream_name);
    return send_forward_frame(edge, to, &w, &request->msg) == ERR_OK;
}

static bool send_to_remote_group_owner(const struct js_request *request,
                                       const struct js_raft_group_state *group)
{
    struct lanes_node_thread_address to;
    return request->hops < FORWARD_HOPS_MAX &&
           js_locate_group_owner(request->edge, group->id, &to) && js_forward_to_edge(request, to);
}

/* ---- on the home edge ------------------------------------------------------------------------ */

bool js_request_resolve_group_owner(struct js_request *request)
{
    request->stream = js_stream_by_name(request->edge, request->stream_name);
    request->home = request->stream != NULL
                        ? js_local_group_owner(request->edge, request->stream->group)
                        : NULL;
    return request->home != NULL;
}

static void handle_on_group_owner(const struct js_request *request)
{
    struct js_request entered = *request;
    if (js_request_resolve_group_owner(&entered)) {
        entered.route->handle(&entered);
    } else if (loop_now(request->edge->loop) < request->until) {
        entered.txn = NULL;
        js_forward_by_stream_name(&entered);
    } else {
        js_reject_with_err(request, ERR_NO_LEADER);
    }
}

static void handle_after_group_read(const struct js_request *request)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    if (stream == NULL) {
        js_reject(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        js_await_group_read(request, stream->group, handle_on_group_owner);
    }
}

/* Handles the request if this edge is the group's home, and otherwise forwards it if `may_forward`
 * is true. Returns false if the request has to wait. */
static bool handle_or_forward(const struct js_request *request, struct js_raft_group_state *group,
                              bool may_forward)
{
    if (js_local_group_owner(group->edge, group->id) == NULL) {
        return may_forward && send_to_remote_group_owner(request, group);
    }
    if ((request->route->flags & JS_LINEARIZABLE) == 0) {
        handle_on_group_owner(request);
    } else if (is_this_edge(group->edge, request->from)) {
        handle_after_group_read(request);
    } else {
        /* wait for the operations forwarded here before this request */
        js_await_queued_ops(request, group, handle_after_group_read);
    }
    return true;
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void on_forward_retry(struct loop_timer *timer)
{
    js_forward_retry_waiting(CONTAINER_OF(timer, struct js_raft_group_state, forward_retry));
}

void js_forward_retry_waiting(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    clk_ns now = loop_now(edge->loop);
    struct list *link = NULL;
    while ((link = list_pop_front(&group->waiting)) != NULL) {
        struct js_suspended_request *suspended =
            CONTAINER_OF(link, struct js_suspended_request, link);
        const struct js_cached_stream *stream =
            js_stream_by_name(edge, suspended->request->stream_name);
        if (stream == NULL) {
            js_forward_by_stream_name(suspended->request);
        } else if (edge->closing || now >= suspended->request->until) {
            js_reject_with_err(suspended->request, ERR_NO_LEADER);
        } else if (!handle_or_forward(suspended->request, stream->group_state, true)) {
            list_push_front(&group->waiting, link);
            loop_timer_set(edge->loop, &group->forward_retry, now + FORWARD_RETRY_DELAY,
                           on_forward_retry);
            return;
        }
        js_suspended_request_free(suspended);
    }
    loop_timer_cancel(edge->loop, &group->forward_retry);
}

static void forward_or_wait(const struct js_request *request, struct js_raft_group_state *group)
{
    struct loop *loop = group->edge->loop;
    /* A request that was already forwarded more than once waits first, so that it does not bounce
     * rapidly between nodes. */
    if (list_empty(&group->waiting) && handle_or_forward(request, group, request->hops <= 1)) {
        return;
    }
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended != NULL) {
        list_push_back(&group->waiting, &suspended->link);
    }
    if (suspended != NULL && !loop_timer_is_set(&group->forward_retry)) {
        loop_timer_after(loop, &group->forward_retry, FORWARD_RETRY_DELAY, on_forward_retry);
    }
}

static void resume_forwarding(const struct js_request *request)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    if (stream == NULL) {
        js_reject(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        forward_or_wait(request, stream->group_state);
    }
}

void js_forward_to_group_owner(const struct js_request *request,
                               const struct js_cached_stream *stream)
{
    struct js_request forwarded = *request;
    forwarded.stream_name = stream->name;
    forwarded.txn = NULL;
    if ((request->route->flags & JS_LINEARIZABLE) != 0 && request->hops == 0) {
        js_await_queued_ops(&forwarded, stream->group_state, resume_forwarding);
    } else {
        forward_or_wait(&forwarded, stream->group_state);
    }
}

static void forward_if_stream_exists(const struct js_request *request)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    if (stream == NULL) {
        js_reject(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        js_forward_to_group_owner(request, stream);
    }
}

void js_forward_by_stream_name(const struct js_request *request)
{
    if (js_stream_by_name(request->edge, request->stream_name) == NULL) {
        js_await_directory_read(request, forward_if_stream_exists);
    } else {
        forward_if_stream_exists(request);
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

static bool decode_forwarded_message(struct reader *r, struct js_msg *ret_msg)
{
    ret_msg->subject = read_blob(r, reader_left(r));
    ret_msg->reply = read_blob(r, BROKER_SUBJECT_MAX);
    ret_msg->headers = read_blob(r, reader_left(r));
    ret_msg->data = read_blob(r, reader_left(r));
    return reader_ok(r);
}

static void handle_forwarded_request(struct js_thread_state *edge, struct reader *r)
{
    struct lanes_node_thread_address from = {.node = read_u32(r)};
    from.edge = read_u8(r);
    uint8_t hops = read_u8(r);
    uint64_t memo = read_u64(r);
    struct bytes stream_name = read_blob(r, STREAM_NAME_MAX);
    struct js_msg msg;
    struct js_request request;
    uint32_t edges = from.node == edge->self.node ? node_edge_count(edge->node) : NODE_EDGES_MAX;
    if (decode_forwarded_message(r, &msg) && from.node > 0 && from.node <= NODE_ID_MAX &&
        from.edge < edges && edge->hooks->read_request(edge, &msg, &request)) {
        request.from = from;
        request.hops = hops;
        request.memo = memo;
        request.stream_name = stream_name;
        if (stream_name.len > 0) {
            js_forward_by_stream_name(&request);
        } else if (request.route->flags == JS_INTERNAL) {
            request.route->handle(&request);
        }
    }
}

static void on_forward_frame(struct lanes_handler *handler, struct lanes_node_thread_address from,
                             struct bytes body)
{
    struct js_thread_state *edge = CONTAINER_OF(handler, struct js_thread_state, lane);
    struct reader r = reader_of(body);
    uint8_t kind = read_u8(&r);
    (void)from;
    if (kind == FORWARD_FRAME_REQUEST) {
        handle_forwarded_request(edge, &r);
        return;
    }
    struct js_msg msg;
    struct bytes to = read_blob(&r, BROKER_SUBJECT_MAX);
    if (kind == FORWARD_FRAME_PUBLISH && decode_forwarded_message(&r, &msg)) {
        js_publish_to_subscribers(edge, to, &msg);
    }
}

void js_forward_open(struct js_thread_state *edge)
{
    edge->lane.message = on_forward_frame;
    lanes_set_handler(node_lanes(edge->node_edge), LANES_STREAM, &edge->lane);
}

void js_forward_close(struct js_thread_state *edge)
{
    lanes_set_handler(node_lanes(edge->node_edge), LANES_STREAM, NULL);
}
