/* Handles JetStream pull requests on the consumer's home edge, and the lane on which they arrive.
 *
 *   arrived --pulls_admit--> waiting <--> in a round
 *       \--------------------->\--pull_finish--> ended --client's edge notified--> (freed)
 *
 * The status messages for the client are built on the client's edge (deliver_client_pull.c). */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"

bool wish_take(struct wish *wish, const struct js_msg *msg)
{
    uint64_t size = wish_size(msg);
    wish->flags |= PULL_SERVED;
    wish->count -= wish->count > 0;
    wish->bytes -= size < wish->bytes ? size : wish->bytes;
    return wish->count == 0 || ((wish->flags & PULL_HAS_BYTES) != 0 && wish->bytes == 0);
}

struct writer pull_frame_begin(struct deliver *deliver, enum pull_frame kind, uint64_t ticket)
{
    buf_recycle(&deliver->frame, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(&deliver->frame);
    write_u8(&w, (uint8_t)kind);
    write_u64(&w, ticket);
    return w;
}

enum err pull_frame_send(struct deliver *deliver, struct lanes_at to, const struct writer *frame)
{
    if (frame->err != ERR_OK) {
        return ERR_TOO_LARGE;
    }
    return lanes_send(deliver->lanes, to, LANES_PULL, buf_bytes(frame->to));
}

/* ---- ending ---------------------------------------------------------------------------------- */

static void pull_free(struct pull *pull)
{
    map_remove(&pull->deliver->pulls, &pull->by_ticket);
    list_remove(&pull->link);
    mem_free(pull);
}

/* Notifies the client's edge that the pull has ended. Returns false if the lane is full. */
static bool pull_tell_end(struct pull *pull)
{
    struct writer w = pull_frame_begin(pull->deliver, PULL_END, pull->ticket);
    write_u8(&w, (uint8_t)pull->end);
    write_varint(&w, pull->limit);
    return pull->is_over || pull_frame_send(pull->deliver, pull->from, &w) != ERR_FULL;
}

static void pull_finish(struct pull *pull, enum pull_end why, uint64_t limit)
{
    struct deliver *deliver = pull->deliver;
    struct outlet *outlet = pull->outlet;
    CHECK(!pull->in_round);
    loop_timer_cancel(deliver->edge->loop, &pull->timer);
    list_remove(&pull->link);
    if (outlet != NULL && pull->is_waiting) {
        outlet->active_at = loop_now(deliver->edge->loop);
        if (--outlet->pull_count == 0 && outlet->rules.inactive_ns != 0) {
            outlet_wake_at(outlet, clk_after(outlet->active_at, outlet->rules.inactive_ns));
        }
    }
    pull->outlet = NULL;
    pull->end =
        why == PULL_NO_CONSUMER && (pull->wish.flags & PULL_AGAIN) != 0 ? PULL_DELETED : why;
    pull->limit = limit;
    if (pull_tell_end(pull)) {
        pull_free(pull);
    } else {
        list_push_back(&deliver->ended, &pull->link);
    }
}

void pulls_end_all(struct list *pulls, enum pull_end why)
{
    LIST_FOREACH_SAFE (link, after, pulls) {
        pull_finish(CONTAINER_OF(link, struct pull, link), why, 0);
    }
}

/* Ends a pull that its client no longer waits for. */
static void pull_abandon(struct pull *pull)
{
    pull->is_over = true;
    if (pull->in_round) {
        outlet_wake(pull->outlet); /* the round may be blocked on this pull's full lane */
    } else {
        pull_finish(pull, PULL_AWAY, 0);
    }
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void pull_on_time(struct loop_timer *timer);

static void pull_set_timer(struct pull *pull)
{
    clk_ns expires_at = pull->in_round ? CLK_NEVER : pull->expires_at;
    clk_ns at = expires_at < pull->beat_at ? expires_at : pull->beat_at;
    if (at != CLK_NEVER) {
        loop_timer_set(pull->deliver->edge->loop, &pull->timer, at, pull_on_time);
    }
}

static void pull_note_sent(struct pull *pull)
{
    if (pull->wish.heartbeat_ns != 0) {
        pull->beat_at = clk_after(loop_now(pull->deliver->edge->loop), pull->wish.heartbeat_ns);
    }
}

static void pull_on_time(struct loop_timer *timer)
{
    struct pull *pull = CONTAINER_OF(timer, struct pull, timer);
    clk_ns now = loop_now(pull->deliver->edge->loop);
    if (now >= pull->expires_at && !pull->in_round) {
        pull_finish(pull, PULL_TIMEOUT, 0);
        return;
    }
    if (now >= pull->beat_at) {
        struct consumer_position told = pull->outlet->told;
        struct writer w = pull_frame_begin(pull->deliver, PULL_IDLE, pull->ticket);
        write_varint(&w, told.consumer_seq);
        write_varint(&w, told.seq);
        enum err err = pull_frame_send(pull->deliver, pull->from, &w);
        (void)err; /* a heartbeat is unnecessary if the lane is full */
        pull_note_sent(pull);
    }
    pull_set_timer(pull);
}

static void pull_admit(struct outlet *outlet, struct pull *pull)
{
    const struct outlet_rules *rules = &outlet->rules;
    const struct wish *wish = &pull->wish;
    outlet->active_at =
        outlet->push == NULL ? loop_now(outlet_edge(outlet)->loop) : outlet->active_at;
    if (outlet->push != NULL) {
        pull_finish(pull, PULL_IS_PUSH, 0);
    } else if (rules->max_batch != 0 && wish->count > rules->max_batch) {
        pull_finish(pull, PULL_MAX_BATCH, rules->max_batch);
    } else if (rules->max_expires_ns != 0 && wish->expires_ns > rules->max_expires_ns) {
        pull_finish(pull, PULL_MAX_EXPIRES, rules->max_expires_ns);
    } else if (rules->max_bytes != 0 && wish->bytes > rules->max_bytes) {
        pull_finish(pull, PULL_MAX_BYTES, rules->max_bytes);
    } else if (rules->max_waiting != 0 && outlet->pull_count >= rules->max_waiting) {
        pull_finish(pull, PULL_MAX_WAITING, 0);
    } else {
        list_move_back(&outlet->pulls, &pull->link);
        outlet->pull_count++;
        pull->is_waiting = true;
        pull_note_sent(pull);
        pull_set_timer(pull);
    }
}

void pulls_admit(struct outlet *outlet)
{
    LIST_FOREACH_SAFE (link, after, &outlet->arrived) {
        pull_admit(outlet, CONTAINER_OF(link, struct pull, link));
    }
}

/* "No messages" is reported only after a read that shows every write acknowledged before the pull
 * arrived. */
void pulls_settle(struct outlet *outlet, const struct sight *sight)
{
    bool is_held_up = sight->outlook.is_full && sight->pending > 0;
    uint64_t wanted = 0; /* messages requested by the pulls ahead in the list */
    LIST_FOREACH_ENTRY_SAFE (struct pull, pull, &outlet->pulls, link) {
        uint8_t flags = pull->wish.flags;
        bool waits = (flags & PULL_NO_WAIT) == 0;
        if (waits || is_held_up) {
            if (!waits && (flags & PULL_SERVED) == 0 && sight->pending < wanted) {
                pull_finish(pull, PULL_OTHERS_FIRST, 0);
            } else {
                wanted = clk_after(wanted, pull->wish.count);
            }
        } else if ((flags & PULL_SERVED) != 0) {
            pull_finish(pull, PULL_TIMEOUT, 0);
        } else if (pull->expires_at == CLK_NEVER && outlet->refusals == 0 &&
                   fence_has_passed(&outlet->feed->home->fresh, pull->fence, outlet)) {
            pull_finish(pull, PULL_NO_MESSAGES, 0);
        }
    }
}

/* ---- in a round ------------------------------------------------------------------------------ */

enum handed pull_hand(struct pull *pull, const struct js_msg *msg)
{
    if (pull->is_over) {
        return HANDED_BACK;
    }
    struct writer w = pull_frame_begin(pull->deliver, PULL_MESSAGE, pull->ticket);
    write_blob(&w, msg->subject);
    write_blob(&w, msg->reply);
    write_blob(&w, msg->headers);
    write_raw(&w, msg->data);
    enum err err = pull_frame_send(pull->deliver, pull->from, &w);
    if (err == ERR_FULL) {
        outlet_wait_in(pull->outlet, &pull->deliver->choked);
        return HANDED_LATER;
    }
    pull->is_over = err != ERR_OK || wish_take(&pull->wish, msg);
    pull_note_sent(pull);
    return err == ERR_OK ? HANDED_OVER : HANDED_BACK;
}

void pull_leave_round(struct pull *pull, bool is_too_small)
{
    pull->in_round = false;
    if (pull->is_over || is_too_small) {
        pull_finish(pull, PULL_TOO_LARGE, 0);
    } else {
        pull_set_timer(pull);
    }
}

/* ---- the lane -------------------------------------------------------------------------------- */

static bool pull_has_ticket(const struct map_node *node, const void *key)
{
    const struct pull *pull = CONTAINER_OF_CONST(node, struct pull, by_ticket);
    const struct pull *wanted = key;
    return pull->ticket == wanted->ticket && pull->from.node == wanted->from.node &&
           pull->from.edge == wanted->from.edge;
}

static void pull_on_ask(struct deliver *deliver, struct lanes_at from, uint64_t ticket,
                        struct reader *r)
{
    raft_group_id group = (raft_group_id)read_varint(r);
    uint64_t stream = read_varint(r);
    struct bytes name = read_blob(r, STREAM_NAME_MAX);
    struct wish wish;
    wish.count = read_varint(r);
    wish.bytes = read_varint(r);
    wish.expires_ns = read_varint(r);
    wish.heartbeat_ns = read_varint(r);
    wish.flags = read_u8(r);
    if (!reader_ok(r) || name.len == 0 || wish.count == 0) {
        return;
    }
    struct pull *pull = mem_alloc(sizeof(*pull));
    clk_ns now = loop_now(deliver->edge->loop);
    *pull = (struct pull){.deliver = deliver,
                          .from = from,
                          .ticket = ticket,
                          .wish = wish,
                          .expires_at =
                              wish.expires_ns != 0 ? clk_after(now, wish.expires_ns) : CLK_NEVER,
                          .beat_at = CLK_NEVER};
    list_init(&pull->link);
    map_insert(&deliver->pulls, &pull->by_ticket, hash_u64(ticket));
    struct js_home *home = js_home_of(deliver->edge, group);
    if (home == NULL || home->deliver == NULL) {
        pull_finish(pull, PULL_AWAY, 0);
        return;
    }
    pull->outlet = outlet_ensure(home->deliver, stream, name);
    pull->fence = fence_next(&home->deliver->fresh);
    list_push_back(&pull->outlet->arrived, &pull->link);
    outlet_wake(pull->outlet);
}

static void pulls_on_frame(struct lanes_handler *handler, struct lanes_at from, struct bytes body)
{
    struct deliver *deliver = CONTAINER_OF(handler, struct deliver, handler);
    struct reader r = reader_of(body);
    enum pull_frame kind = read_u8(&r);
    uint64_t ticket = read_u64(&r);
    if (kind == PULL_ASK) {
        pull_on_ask(deliver, from, ticket, &r);
    } else if (kind == PULL_CANCEL) {
        const struct pull wanted = {.from = from, .ticket = ticket};
        struct map_node *node =
            map_find(&deliver->pulls, hash_u64(ticket), pull_has_ticket, &wanted);
        if (node != NULL) {
            pull_abandon(CONTAINER_OF(node, struct pull, by_ticket));
        }
    } else if (kind == PULL_BARRIER) {
        barrier_on_request(deliver, from, ticket, &r);
    } else if (kind == PULL_BARRIER_PASSED) {
        barrier_on_passed(deliver, from.node, ticket);
    } else {
        ticket_on_frame(deliver, from, kind, ticket, &r);
    }
}

static void pulls_on_room(struct lanes_handler *handler, raft_node_id node)
{
    struct deliver *deliver = CONTAINER_OF(handler, struct deliver, handler);
    LIST_FOREACH_ENTRY_SAFE (struct pull, pull, &deliver->ended, link) {
        if (pull->from.node == node && pull_tell_end(pull)) {
            pull_free(pull);
        }
    }
    outlets_wake(&deliver->choked);
}

static void pulls_on_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct deliver *deliver = CONTAINER_OF(handler, struct deliver, handler);
    for (struct map_node *at = map_next(&deliver->pulls, NULL), *next = NULL; at != NULL;
         at = next) {
        struct pull *pull = CONTAINER_OF(at, struct pull, by_ticket);
        next = map_next(&deliver->pulls, at);
        if (pull->from.node == node) {
            pull_abandon(pull);
        }
    }
    tickets_lost(deliver, node);
}

void pulls_open(struct deliver *deliver)
{
    deliver->handler = (struct lanes_handler){
        .message = pulls_on_frame, .room = pulls_on_room, .lost = pulls_on_lost};
    lanes_handle(deliver->lanes, LANES_PULL, &deliver->handler);
}

void pulls_close(struct deliver *deliver)
{
    lanes_handle(deliver->lanes, LANES_PULL, NULL);
    LIST_FOREACH_SAFE (link, after, &deliver->ended) {
        pull_free(CONTAINER_OF(link, struct pull, link));
    }
    map_done(&deliver->pulls);
}
