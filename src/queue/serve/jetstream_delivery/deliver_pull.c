/* Handles JetStream pull requests on the consumer's home edge, and the lane on which they arrive.
 *
 *   arrived --pulls_validate_and_enqueue_new--> waiting <--> in a round
 *       \--------------------->\--pull_finish--> ended --client's edge notified--> (freed)
 *
 * The status messages for the client are built on the client's edge (deliver_client_pull.c). */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"

bool pull_deduct_message_from_limits(struct pull_remaining_limits *remaining,
                                     const struct js_msg *msg)
{
    uint64_t size = delivery_size(msg);
    remaining->flags |= PULL_SERVED;
    remaining->count -= remaining->count > 0;
    remaining->bytes -= size < remaining->bytes ? size : remaining->bytes;
    return remaining->count == 0 ||
           ((remaining->flags & PULL_HAS_BYTES) != 0 && remaining->bytes == 0);
}

struct writer pull_frame_begin(struct thread_delivery_state *deliver, enum pull_frame_kind kind,
                               uint64_t id)
{
    buf_recycle(&deliver->frame, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(&deliver->frame);
    write_u8(&w, (uint8_t)kind);
    write_u64(&w, id);
    return w;
}

enum err pull_frame_send(struct thread_delivery_state *deliver, struct lanes_node_thread_address to,
                         const struct writer *frame)
{
    if (frame->err != ERR_OK) {
        return ERR_TOO_LARGE;
    }
    return lanes_send(deliver->lanes, to, LANES_PULL, buf_bytes(frame->to));
}

/* ---- ending ---------------------------------------------------------------------------------- */

static void pull_free(struct waiting_pull *pull)
{
    map_remove(&pull->deliver->pulls, &pull->by_id);
    list_remove(&pull->link);
    mem_free(pull);
}

/* Notifies the client's edge that the pull has ended. Returns false if the lane is full. */
static bool pull_send_end(struct waiting_pull *pull)
{
    struct writer w = pull_frame_begin(pull->deliver, PULL_END, pull->id);
    write_u8(&w, (uint8_t)pull->end);
    write_varint(&w, pull->limit);
    return pull->is_over || pull_frame_send(pull->deliver, pull->from, &w) != ERR_FULL;
}

void pull_finish(struct waiting_pull *pull, enum pull_end_reason why, uint64_t limit)
{
    struct thread_delivery_state *deliver = pull->deliver;
    struct consumer_dispatcher *dispatcher = pull->dispatcher;
    CHECK(!pull->in_round);
    loop_timer_cancel(deliver->edge->loop, &pull->timer);
    list_remove(&pull->link);
    if (dispatcher != NULL && pull->is_waiting) {
        dispatcher->active_at = loop_now(deliver->edge->loop);
        if (--dispatcher->pull_count == 0 && dispatcher->settings.inactive_ns != 0) {
            dispatcher_wake_at(dispatcher, clk_add_saturating(dispatcher->active_at,
                                                              dispatcher->settings.inactive_ns));
        }
    }
    pull->dispatcher = NULL;
    pull->end =
        why == PULL_NO_CONSUMER && (pull->remaining.flags & PULL_RESENT) != 0 ? PULL_DELETED : why;
    pull->limit = limit;
    if (pull_send_end(pull)) {
        pull_free(pull);
    } else {
        list_push_back(&deliver->ended, &pull->link);
    }
}

void pulls_end_all(struct list *pulls, enum pull_end_reason why)
{
    LIST_FOREACH_SAFE (link, after, pulls) {
        pull_finish(CONTAINER_OF(link, struct waiting_pull, link), why, 0);
    }
}

/* Ends a pull that its client no longer waits for. */
static void pull_abandon(struct waiting_pull *pull)
{
    pull->is_over = true;
    if (pull->in_round) {
        dispatcher_wake(pull->dispatcher); /* the round may be blocked on this pull's full lane */
    } else {
        pull_finish(pull, PULL_NOT_HOME, 0);
    }
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void pull_on_timer(struct loop_timer *timer);

static void pull_set_timer(struct waiting_pull *pull)
{
    clk_ns expires_at = pull->in_round ? CLK_NEVER : pull->expires_at;
    clk_ns at = expires_at < pull->heartbeat_at ? expires_at : pull->heartbeat_at;
    if (at != CLK_NEVER) {
        loop_timer_set(pull->deliver->edge->loop, &pull->timer, at, pull_on_timer);
    }
}

static void pull_reset_heartbeat(struct waiting_pull *pull)
{
    if (pull->remaining.heartbeat_ns != 0) {
        pull->heartbeat_at =
            clk_add_saturating(loop_now(pull->deliver->edge->loop), pull->remaining.heartbeat_ns);
    }
}

static void pull_on_timer(struct loop_timer *timer)
{
    struct waiting_pull *pull = CONTAINER_OF(timer, struct waiting_pull, timer);
    clk_ns now = loop_now(pull->deliver->edge->loop);
    if (now >= pull->expires_at && !pull->in_round) {
        pull_finish(pull, PULL_TIMEOUT, 0);
        return;
    }
    if (now >= pull->heartbeat_at) {
        struct consumer_position sent_position = pull->dispatcher->sent_position;
        struct writer w = pull_frame_begin(pull->deliver, PULL_HEARTBEAT, pull->id);
        write_varint(&w, sent_position.consumer_seq);
        write_varint(&w, sent_position.seq);
        enum err err = pull_frame_send(pull->deliver, pull->from, &w);
        (void)err; /* a heartbeat is unnecessary if the lane is full */
        pull_reset_heartbeat(pull);
    }
    pull_set_timer(pull);
}

static void pull_validate_and_enqueue(struct consumer_dispatcher *dispatcher,
                                      const struct consumer_config *config,
                                      struct waiting_pull *pull)
{
    enum pull_end_reason why;
    const struct dispatcher_settings *settings = &dispatcher->settings;
    const struct pull_remaining_limits *remaining = &pull->remaining;
    dispatcher->active_at = dispatcher->push == NULL ? loop_now(dispatcher_edge(dispatcher)->loop)
                                                     : dispatcher->active_at;
    if (dispatcher->push != NULL) {
        pull_finish(pull, PULL_IS_PUSH, 0);
    } else if (settings->max_batch != 0 && remaining->count > settings->max_batch) {
        pull_finish(pull, PULL_MAX_BATCH, settings->max_batch);
    } else if (settings->max_expires_ns != 0 && remaining->expires_ns > settings->max_expires_ns) {
        pull_finish(pull, PULL_MAX_EXPIRES, settings->max_expires_ns);
    } else if (settings->max_bytes != 0 && remaining->bytes > settings->max_bytes) {
        pull_finish(pull, PULL_MAX_BYTES, settings->max_bytes);
    } else if (!priority_admit_pull(dispatcher, config, &remaining->priority, &why)) {
        pull_finish(pull, why, 0);
    } else if (settings->max_waiting != 0 && dispatcher->pull_count >= settings->max_waiting) {
        pull_finish(pull, PULL_MAX_WAITING, 0);
    } else {
        list_move_to_tail(&dispatcher->pulls, &pull->link);
        dispatcher->pull_count++;
        pull->is_waiting = true;
        pull_reset_heartbeat(pull);
        pull_set_timer(pull);
    }
}

void pulls_validate_and_enqueue_new(struct consumer_dispatcher *dispatcher,
                                    const struct consumer_config *config)
{
    LIST_FOREACH_SAFE (link, after, &dispatcher->arrived) {
        pull_validate_and_enqueue(dispatcher, config,
                                  CONTAINER_OF(link, struct waiting_pull, link));
    }
}

/* "No messages" is reported only after a read that shows every write acknowledged before the pull
 * arrived. */
void pulls_end_unserved_no_wait(struct consumer_dispatcher *dispatcher,
                                const struct stream_and_consumer_snapshot *snapshot)
{
    bool is_held_up = snapshot->status.is_full && snapshot->pending > 0;
    uint64_t wanted = 0; /* messages requested by the pulls ahead in the list */
    LIST_FOREACH_ENTRY_SAFE (struct waiting_pull, pull, &dispatcher->pulls, link) {
        uint8_t flags = pull->remaining.flags;
        bool waits = (flags & PULL_NO_WAIT) == 0;
        if (waits || is_held_up) {
            if (!waits && (flags & PULL_SERVED) == 0 && snapshot->pending < wanted) {
                pull_finish(pull, PULL_REQUESTS_PENDING, 0);
            } else {
                wanted = clk_add_saturating(wanted, pull->remaining.count);
            }
        } else if ((flags & PULL_SERVED) != 0) {
            pull_finish(pull, PULL_TIMEOUT, 0);
        } else if (pull->expires_at == CLK_NEVER && dispatcher->naks_in_flight == 0 &&
                   fence_check_or_await_read(&dispatcher->watcher->home->data_fence, pull->fence,
                                             dispatcher)) {
            pull_finish(pull, PULL_NO_MESSAGES, 0);
        }
    }
}

/* ---- in a round ------------------------------------------------------------------------------ */

enum send_result pull_send_message(struct waiting_pull *pull, const struct js_msg *msg)
{
    if (pull->is_over) {
        return SEND_REJECTED;
    }
    struct writer w = pull_frame_begin(pull->deliver, PULL_MESSAGE, pull->id);
    write_blob(&w, msg->subject);
    write_blob(&w, msg->reply);
    write_blob(&w, msg->headers);
    write_raw(&w, msg->data);
    enum err err = pull_frame_send(pull->deliver, pull->from, &w);
    if (err == ERR_FULL) {
        dispatcher_join_wait_list(pull->dispatcher, &pull->deliver->lane_waiters);
        return SEND_RETRY_LATER;
    }
    pull->is_over = err != ERR_OK || pull_deduct_message_from_limits(&pull->remaining, msg);
    pull_reset_heartbeat(pull);
    return err == ERR_OK ? SEND_DONE : SEND_REJECTED;
}

void pull_leave_round(struct waiting_pull *pull, bool is_too_small)
{
    pull->in_round = false;
    if (pull->is_over || is_too_small) {
        pull_finish(pull, PULL_TOO_LARGE, 0);
    } else {
        pull_set_timer(pull);
    }
}

/* ---- the lane -------------------------------------------------------------------------------- */

static bool pull_has_id(const struct map_node *node, const void *key)
{
    const struct waiting_pull *pull = CONTAINER_OF_CONST(node, struct waiting_pull, by_id);
    const struct waiting_pull *wanted = key;
    return pull->id == wanted->id && pull->from.node == wanted->from.node &&
           pull->from.edge == wanted->from.edge;
}

static void pull_on_request_frame(struct thread_delivery_state *deliver,
                                  struct lanes_node_thread_address from, uint64_t id,
                                  struct reader *r)
{
    raft_group_id group = (raft_group_id)read_varint(r);
    uint64_t stream = read_varint(r);
    struct bytes name = read_blob(r, STREAM_NAME_MAX);
    struct pull_remaining_limits remaining = {0};
    remaining.count = read_varint(r);
    remaining.bytes = read_varint(r);
    remaining.expires_ns = read_varint(r);
    remaining.heartbeat_ns = read_varint(r);
    remaining.flags = read_u8(r);
    if (reader_left(r) > 0) {
        bytes_copy((uint8_t *)remaining.priority.group, read_blob(r, PRIORITY_GROUP_MAX));
        bytes_copy((uint8_t *)remaining.priority.pin_id, read_blob(r, PIN_ID_MAX));
        remaining.priority.min_pending = read_varint(r);
        remaining.priority.min_ack_pending = read_varint(r);
    }
    if (!reader_ok(r) || name.len == 0 || remaining.count == 0) {
        return;
    }
    struct waiting_pull *pull = mem_alloc(sizeof(*pull));
    clk_ns now = loop_now(deliver->edge->loop);
    *pull = (struct waiting_pull){.deliver = deliver,
                                  .from = from,
                                  .id = id,
                                  .remaining = remaining,
                                  .expires_at = remaining.expires_ns != 0
                                                    ? clk_add_saturating(now, remaining.expires_ns)
                                                    : CLK_NEVER,
                                  .heartbeat_at = CLK_NEVER};
    list_init(&pull->link);
    map_insert(&deliver->pulls, &pull->by_id, hash_u64(id));
    struct js_group_owner_state *home = js_local_group_owner(deliver->edge, group);
    if (home == NULL || home->deliver == NULL) {
        pull_finish(pull, PULL_NOT_HOME, 0);
        return;
    }
    pull->dispatcher = dispatcher_find_or_add(home->deliver, stream, name);
    pull->fence = fence_next_read_number(&home->deliver->data_fence);
    list_push_back(&pull->dispatcher->arrived, &pull->link);
    dispatcher_wake(pull->dispatcher);
}

static void pulls_on_frame(struct lanes_handler *handler, struct lanes_node_thread_address from,
                           struct bytes body)
{
    struct thread_delivery_state *deliver =
        CONTAINER_OF(handler, struct thread_delivery_state, handler);
    struct reader r = reader_of(body);
    enum pull_frame_kind kind = read_u8(&r);
    uint64_t id = read_u64(&r);
    if (kind == PULL_REQUEST) {
        pull_on_request_frame(deliver, from, id, &r);
    } else if (kind == PULL_CANCEL) {
        const struct waiting_pull wanted = {.from = from, .id = id};
        struct map_node *node = map_find(&deliver->pulls, hash_u64(id), pull_has_id, &wanted);
        if (node != NULL) {
            pull_abandon(CONTAINER_OF(node, struct waiting_pull, by_id));
        }
    } else if (kind == PULL_BARRIER) {
        barrier_on_request(deliver, from, id, &r);
    } else if (kind == PULL_BARRIER_PASSED) {
        barrier_on_passed(deliver, from.node, id);
    } else {
        client_pull_on_frame(deliver, from, kind, id, &r);
    }
}

static void pulls_on_lane_writable(struct lanes_handler *handler, raft_node_id node)
{
    struct thread_delivery_state *deliver =
        CONTAINER_OF(handler, struct thread_delivery_state, handler);
    LIST_FOREACH_ENTRY_SAFE (struct waiting_pull, pull, &deliver->ended, link) {
        if (pull->from.node == node && pull_send_end(pull)) {
            pull_free(pull);
        }
    }
    dispatchers_wake_all(&deliver->lane_waiters);
}

static void pulls_on_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct thread_delivery_state *deliver =
        CONTAINER_OF(handler, struct thread_delivery_state, handler);
    for (struct map_node *at = map_next(&deliver->pulls, NULL), *next = NULL; at != NULL;
         at = next) {
        struct waiting_pull *pull = CONTAINER_OF(at, struct waiting_pull, by_id);
        next = map_next(&deliver->pulls, at);
        if (pull->from.node == node) {
            pull_abandon(pull);
        }
    }
    client_pulls_on_lane_lost(deliver, node);
}

void pulls_register_lane_handler(struct thread_delivery_state *deliver)
{
    deliver->handler = (struct lanes_handler){
        .message = pulls_on_frame, .writable = pulls_on_lane_writable, .lost = pulls_on_lane_lost};
    lanes_set_handler(deliver->lanes, LANES_PULL, &deliver->handler);
}

void pulls_close(struct thread_delivery_state *deliver)
{
    lanes_set_handler(deliver->lanes, LANES_PULL, NULL);
    LIST_FOREACH_SAFE (link, after, &deliver->ended) {
        pull_free(CONTAINER_OF(link, struct waiting_pull, link));
    }
    map_done(&deliver->pulls);
}
