/* Implements barriers, with which a client waits until a push consumer has sent what it can send
 * now (ADR 0043). The client's edge sends PULL_BARRIER to the stream's home edge, which:
 *
 *   1. makes a linearizable read, so that the tables show every acknowledged publish,
 *   2. waits until the consumer is idle, or until a round that began after the read has ended,
 *   3. waits until the other edges have confirmed the messages, which travel on another lane,
 *
 * and then responds with PULL_BARRIER_PASSED. A barrier affects only the order of operations, so a
 * lost frame is not repeated: the client continues at its deadline. */
#include "jetstream_delivery/deliver_priv.h"
#include "level/level.h"
#include "mem/mem.h"

enum {
    BARRIERS_MAX = 4096 /* per edge, in each of the two roles; further clients do not wait */
};

/* ---- on the client's edge -------------------------------------------------------------------- */

struct client_delivery_barrier {
    struct pending_request request;
    struct thread_delivery_state *deliver;
    struct broker_paused_publishers gate;
    struct loop_timer deadline;
};

static void barrier_end(struct client_delivery_barrier *barrier)
{
    struct thread_delivery_state *deliver = barrier->deliver;
    loop_timer_cancel(deliver->edge->loop, &barrier->deadline);
    broker_resume_publishers(deliver->edge->broker, &barrier->gate);
    request_table_remove(&deliver->barriers, &barrier->request);
    mem_free(barrier);
}

static void barrier_on_deadline(struct loop_timer *timer)
{
    barrier_end(CONTAINER_OF(timer, struct client_delivery_barrier, deadline));
}

static struct broker_paused_publishers *barrier_begin(struct broker_delivery_barrier_hook *source,
                                                      uint64_t stream_id, struct bytes subject,
                                                      clk_ns until)
{
    struct thread_delivery_state *deliver =
        CONTAINER_OF(source, struct thread_delivery_state, source);
    struct js_thread_state *edge = deliver->edge;
    const struct js_cached_stream *stream = js_stream_by_id(edge, stream_id);
    struct lanes_node_thread_address home;
    if (stream == NULL || request_table_count(&deliver->barriers) >= BARRIERS_MAX ||
        !js_locate_group_owner(edge, stream->group, &home) ||
        (home.node != edge->self.node && node_level(edge->node) < LEVEL_THIRD)) {
        return NULL;
    }
    struct client_delivery_barrier *barrier = mem_alloc(sizeof(*barrier));
    const uint64_t id = request_table_add(&deliver->barriers, &barrier->request, home.node);
    struct writer w = pull_frame_begin(deliver, PULL_BARRIER, id);
    write_varint(&w, stream->group);
    write_varint(&w, stream->id);
    write_blob(&w, subject);
    if (pull_frame_send(deliver, home, &w) != ERR_OK) {
        request_table_remove(&deliver->barriers, &barrier->request);
        mem_free(barrier);
        return NULL;
    }
    barrier->deliver = deliver;
    loop_timer_set(edge->loop, &barrier->deadline, until, barrier_on_deadline);
    return &barrier->gate;
}

void barrier_on_passed(struct thread_delivery_state *deliver, raft_node_id from, uint64_t id)
{
    struct pending_request *request = request_table_find(&deliver->barriers, from, id);
    if (request != NULL) {
        barrier_end(CONTAINER_OF(request, struct client_delivery_barrier, request));
    }
}

void barriers_open(struct thread_delivery_state *deliver)
{
    request_table_init(&deliver->barriers, loop_rnd(deliver->edge->loop));
    deliver->source.begin_barrier = barrier_begin;
    broker_set_barrier_hook(deliver->edge->broker, &deliver->source);
}

void barriers_close(struct thread_delivery_state *deliver)
{
    broker_set_barrier_hook(deliver->edge->broker, NULL);
    LIST_FOREACH_ENTRY_SAFE (struct client_delivery_barrier, barrier, &deliver->barriers.entries,
                             request.link) {
        barrier_end(barrier);
    }
    request_table_clear(&deliver->barriers);
}

/* ---- on the home edge ------------------------------------------------------------------------ */

struct delivery_barrier_request {
    struct list link; /* in push->barriers */
    struct lanes_node_thread_address from;
    uint64_t id;
    uint64_t fence;  /* number of the home->data_fence read that must succeed first */
    uint64_t rounds; /* the value of dispatcher->rounds_ended to wait for; 0 before that read */
    bool is_sent;    /* the deliveries were sent, and only their confirmation is missing */
};

static void send_barrier_passed(struct thread_delivery_state *deliver,
                                struct lanes_node_thread_address to, uint64_t id)
{
    const struct writer w = pull_frame_begin(deliver, PULL_BARRIER_PASSED, id);
    enum err err = pull_frame_send(deliver, to, &w);
    (void)err; /* the client continues at its deadline */
}

static void reply_and_free_barrier_request(struct thread_delivery_state *deliver,
                                           struct delivery_barrier_request *barrier)
{
    send_barrier_passed(deliver, barrier->from, barrier->id);
    list_remove(&barrier->link);
    deliver->home_barriers--;
    mem_free(barrier);
}

void barrier_on_request(struct thread_delivery_state *deliver,
                        struct lanes_node_thread_address from, uint64_t id, struct reader *r)
{
    const struct js_group_owner_state *home =
        js_local_group_owner(deliver->edge, (raft_group_id)read_varint(r));
    const uint64_t stream = read_varint(r);
    const struct bytes subject = read_blob(r, BROKER_SUBJECT_MAX);
    struct consumer_dispatcher *dispatcher =
        reader_ok(r) && home != NULL && home->deliver != NULL
            ? dispatcher_find_by_subject(home->deliver, stream, subject)
            : NULL;
    if (dispatcher == NULL || deliver->home_barriers >= BARRIERS_MAX) {
        send_barrier_passed(deliver, from, id);
        return;
    }
    struct delivery_barrier_request *barrier = mem_alloc(sizeof(*barrier));
    *barrier = (struct delivery_barrier_request){
        .from = from,
        .id = id,
        .fence = fence_next_read_number(&dispatcher->watcher->home->data_fence)};
    list_push_back(&dispatcher->push->barriers, &barrier->link);
    deliver->home_barriers++;
    dispatcher_wake(dispatcher);
}

void barriers_await_linearizable_read(struct consumer_dispatcher *dispatcher)
{
    if (dispatcher->push == NULL) {
        return;
    }
    LIST_FOREACH_ENTRY (struct delivery_barrier_request, barrier, &dispatcher->push->barriers,
                        link) {
        if (!fence_check_or_await_read(&dispatcher->watcher->home->data_fence, barrier->fence,
                                       dispatcher)) {
            return;
        }
        if (barrier->rounds == 0) {
            /* a round in progress may have chosen its messages before the read */
            barrier->rounds = dispatcher->rounds_ended + (dispatcher->round != NULL ? 2 : 1);
        }
    }
}

void barriers_release_delivered(struct consumer_dispatcher *dispatcher)
{
    struct push_consumer *push = dispatcher->push;
    struct broker *broker = dispatcher_edge(dispatcher)->broker;
    if (push == NULL) {
        return;
    }
    LIST_FOREACH_ENTRY_SAFE (struct delivery_barrier_request, barrier, &push->barriers, link) {
        /* A consumer that waits for the broker is not idle: it could not begin a round. */
        bool is_idle =
            dispatcher->round == NULL && !broker_client_must_pause(broker, &push->client);
        if (!barrier->is_sent && barrier->rounds != 0 &&
            (is_idle || dispatcher->rounds_ended >= barrier->rounds)) {
            barrier->is_sent = true;
            broker_request_forward_acks(broker, &push->client);
        }
        if (barrier->is_sent && !broker_client_must_pause(broker, &push->client)) {
            reply_and_free_barrier_request(dispatcher_delivery_state(dispatcher), barrier);
        }
    }
}

void barriers_release_all(struct push_consumer *push)
{
    LIST_FOREACH_ENTRY_SAFE (struct delivery_barrier_request, barrier, &push->barriers, link) {
        reply_and_free_barrier_request(dispatcher_delivery_state(push->dispatcher), barrier);
    }
}
