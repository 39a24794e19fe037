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
    PASS_REQUEST = 1,
    PASS_TELL = 2,
    PASS_HOPS_MAX = 4,
    PASS_KEPT_BYTES = 256 * 1024
};

#define PASS_RETRY CLK_MS(20)

static bool is_this_edge(const struct js_edge *edge, struct lanes_at at)
{
    return at.node == edge->self.node && at.edge == edge->self.edge;
}

/* ---- sending --------------------------------------------------------------------------------- */

static enum err send_passed(struct js_edge *edge, struct lanes_at to, struct writer *w,
                            const struct js_msg *msg)
{
    write_blob(w, msg->subject);
    write_blob(w, msg->reply);
    write_blob(w, msg->headers);
    write_blob(w, msg->data);
    enum err err = w->err;
    if (err == ERR_OK) {
        err = lanes_send(node_lanes(edge->node_edge), to, LANES_STREAM, buf_bytes(&edge->letter));
    }
    buf_recycle(&edge->letter, PASS_KEPT_BYTES);
    return err;
}

void js_tell(struct js_edge *edge, struct bytes to, const struct js_msg *msg)
{
    const struct broker_msg out = {.subject = to,
                                   .shown = msg->subject,
                                   .reply = msg->reply,
                                   .headers = msg->headers,
                                   .data = msg->data};
    if (!js_survey_hear(edge, to, msg->data) && !edge->hooks->on_response(edge, to, msg)) {
        (void)broker_publish(edge->broker, NULL, &out);
    }
}

enum err js_send(struct js_edge *edge, struct lanes_at via, struct bytes to,
                 const struct js_msg *msg)
{
    if (is_this_edge(edge, via)) {
        js_tell(edge, to, msg);
        return ERR_OK;
    }
    struct writer w = writer_of(&edge->letter);
    write_u8(&w, PASS_TELL);
    write_blob(&w, to);
    return send_passed(edge, via, &w, msg);
}

bool js_pass_to(const struct js_request *request, struct lanes_at to)
{
    struct js_edge *edge = request->edge;
    if (is_this_edge(edge, to)) {
        return false;
    }
    struct writer w = writer_of(&edge->letter);
    write_u8(&w, PASS_REQUEST);
    write_u32(&w, request->from.node);
    write_u8(&w, (uint8_t)request->from.edge);
    write_u8(&w, (uint8_t)(request->hops + 1));
    write_u64(&w, request->memo);
    write_blob(&w, request->stream_name);
    return send_passed(edge, to, &w, &request->msg) == ERR_OK;
}

static bool send_request(const struct js_request *request, const struct js_group *group)
{
    struct lanes_at to;
    return request->hops < PASS_HOPS_MAX && js_home_where(request->edge, group->id, &to) &&
           js_pass_to(request, to);
}

/* ---- on the home edge ------------------------------------------------------------------------ */

bool js_pass_enter(struct js_request *request)
{
    request->stream = js_stream_named(request->edge, request->stream_name);
    request->home =
        request->stream != NULL ? js_home_of(request->edge, request->stream->group) : NULL;
    return request->home != NULL;
}

static void handle_at_home(const struct js_request *request)
{
    struct js_request entered = *request;
    if (js_pass_enter(&entered)) {
        entered.route->handle(&entered);
    } else if (loop_now(request->edge->loop) < request->until) {
        entered.txn = NULL;
        js_pass_named(&entered);
    } else {
        js_refuse_err(request, ERR_NO_LEADER);
    }
}

static void read_at_home(const struct js_request *request)
{
    const struct js_stream *stream = js_stream_named(request->edge, request->stream_name);
    if (stream == NULL) {
        js_refuse(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        js_hold_group(request, stream->group, handle_at_home);
    }
}

/* Handles the request if this edge is the group's home, and otherwise forwards it if `may_leave` is
 * true. Returns false if the request has to wait. */
static bool move_request(const struct js_request *request, struct js_group *group, bool may_leave)
{
    if (js_home_of(group->edge, group->id) == NULL) {
        return may_leave && send_request(request, group);
    }
    if ((request->route->flags & JS_FRESH) == 0) {
        handle_at_home(request);
    } else if (is_this_edge(group->edge, request->from)) {
        read_at_home(request);
    } else {
        /* wait for the operations forwarded here before this request */
        js_hold_behind(request, group, read_at_home);
    }
    return true;
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void on_pass_patience(struct loop_timer *timer)
{
    js_pass_waiting(CONTAINER_OF(timer, struct js_group, patience));
}

void js_pass_waiting(struct js_group *group)
{
    struct js_edge *edge = group->edge;
    clk_ns now = loop_now(edge->loop);
    struct list *link = NULL;
    while ((link = list_pop_front(&group->waiting)) != NULL) {
        struct js_held *held = CONTAINER_OF(link, struct js_held, link);
        const struct js_stream *stream = js_stream_named(edge, held->request->stream_name);
        if (stream == NULL) {
            js_pass_named(held->request);
        } else if (edge->closing || now >= held->request->until) {
            js_refuse_err(held->request, ERR_NO_LEADER);
        } else if (!move_request(held->request, stream->place, true)) {
            list_push_front(&group->waiting, link);
            loop_timer_set(edge->loop, &group->patience, now + PASS_RETRY, on_pass_patience);
            return;
        }
        js_held_free(held);
    }
    loop_timer_cancel(edge->loop, &group->patience);
}

static void move_or_wait(const struct js_request *request, struct js_group *group)
{
    struct loop *loop = group->edge->loop;
    /* A request that was already forwarded more than once waits first, so that it does not bounce
     * rapidly between nodes. */
    if (list_empty(&group->waiting) && move_request(request, group, request->hops <= 1)) {
        return;
    }
    struct js_held *held = js_held_new(request);
    if (held != NULL) {
        list_push_back(&group->waiting, &held->link);
    }
    if (held != NULL && !loop_timer_is_set(&group->patience)) {
        loop_timer_after(loop, &group->patience, PASS_RETRY, on_pass_patience);
    }
}

static void move_named(const struct js_request *request)
{
    const struct js_stream *stream = js_stream_named(request->edge, request->stream_name);
    if (stream == NULL) {
        js_refuse(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        move_or_wait(request, stream->place);
    }
}

void js_home_pass(const struct js_request *request, const struct js_stream *stream)
{
    struct js_request passed = *request;
    passed.stream_name = stream->name;
    passed.txn = NULL;
    if ((request->route->flags & JS_FRESH) != 0 && request->hops == 0) {
        js_hold_behind(&passed, stream->place, move_named);
    } else {
        move_or_wait(&passed, stream->place);
    }
}

static void pass_if_named(const struct js_request *request)
{
    const struct js_stream *stream = js_stream_named(request->edge, request->stream_name);
    if (stream == NULL) {
        js_refuse(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else {
        js_home_pass(request, stream);
    }
}

void js_pass_named(const struct js_request *request)
{
    if (js_stream_named(request->edge, request->stream_name) == NULL) {
        js_hold_directory(request, pass_if_named);
    } else {
        pass_if_named(request);
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

static bool read_passed(struct reader *r, struct js_msg *ret_msg)
{
    ret_msg->subject = read_blob(r, reader_left(r));
    ret_msg->reply = read_blob(r, BROKER_SUBJECT_MAX);
    ret_msg->headers = read_blob(r, reader_left(r));
    ret_msg->data = read_blob(r, reader_left(r));
    return reader_ok(r);
}

static void take_passed_request(struct js_edge *edge, struct reader *r)
{
    struct lanes_at from = {.node = read_u32(r)};
    from.edge = read_u8(r);
    uint8_t hops = read_u8(r);
    uint64_t memo = read_u64(r);
    struct bytes stream_name = read_blob(r, STREAM_NAME_MAX);
    struct js_msg msg;
    struct js_request request;
    uint32_t edges = from.node == edge->self.node ? node_edge_count(edge->node) : NODE_EDGES_MAX;
    if (read_passed(r, &msg) && from.node > 0 && from.node <= NODE_ID_MAX && from.edge < edges &&
        edge->hooks->read_request(edge, &msg, &request)) {
        request.from = from;
        request.hops = hops;
        request.memo = memo;
        request.stream_name = stream_name;
        if (stream_name.len > 0) {
            js_pass_named(&request);
        } else if (request.route->flags == JS_OF_EDGES) {
            request.route->handle(&request);
        }
    }
}

static void on_passed(struct lanes_handler *handler, struct lanes_at from, struct bytes body)
{
    struct js_edge *edge = CONTAINER_OF(handler, struct js_edge, lane);
    struct reader r = reader_of(body);
    uint8_t kind = read_u8(&r);
    (void)from;
    if (kind == PASS_REQUEST) {
        take_passed_request(edge, &r);
        return;
    }
    struct js_msg msg;
    struct bytes to = read_blob(&r, BROKER_SUBJECT_MAX);
    if (kind == PASS_TELL && read_passed(&r, &msg)) {
        js_tell(edge, to, &msg);
    }
}

void js_pass_open(struct js_edge *edge)
{
    edge->lane.message = on_passed;
    lanes_handle(node_lanes(edge->node_edge), LANES_STREAM, &edge->lane);
}

void js_pass_close(struct js_edge *edge)
{
    lanes_handle(node_lanes(edge->node_edge), LANES_STREAM, NULL);
}
