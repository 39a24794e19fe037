/* Applies the acknowledgements that one edge thread receives for one message in the order in which
 * they arrived (ADR 0109).
 *
 * The client's edge proposes ACK, NAK and +WPI itself, and its batches keep them in order. It
 * forwards a TERM, with a reply subject of its own, to the stream's home edge, which puts the
 * reason into the dead letter.
 *
 * Invariants:
 *   1. A TERM is forwarded only when no earlier acknowledgement of its message is in flight, and
 *      later ones wait for the home's response.
 *   2. A TERM is forwarded again if the home fails. A late copy has no effect, because the first
 *      copy that is applied finishes the message.
 *   3. A response to a client can come back as a further acknowledgement, so `is_busy` is set
 *      during every call that may send one.
 *
 * Messages are identified by a hash. A collision only makes two messages wait for each other. */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <inttypes.h>
#include <stdio.h>

/* The ID of the forwarded acknowledgement follows. */
#define REPLY_PREFIX "$FLOTILLA.ACK."

/* The data of a response with which the home says that repeating the TERM cannot help. */
#define FINAL_REJECTION "final"

#define FORWARD_TIMEOUT CLK_S(2)
#define FORWARD_RETRY   CLK_MS(500) /* after the home has responded that it cannot apply it now */

enum {
    FORWARD_ATTEMPTS = 20,                    /* afterwards this edge proposes the TERM itself */
    QUEUED_ACK_PAUSE_BYTES = 8 * 1024 * 1024, /* above this, clients that acknowledge are paused */
    QUEUED_ACK_BYTES_MAX = 64 * 1024 * 1024
};

enum queued_ack_state {
    QUEUED_ACK_UNSENT,
    QUEUED_ACK_FORWARDED,
    QUEUED_ACK_APPLIED,
    QUEUED_ACK_REJECTED
};

/* An acknowledgement that waits for earlier ones, or for the response of the home. */
struct queued_ack {
    struct list link;
    struct per_message_ack_queue *order;
    struct js_request *request; /* owned */
    struct parsed_ack ack;      /* borrows from `request` */
    struct consumer_ref ref;
    /* The remaining fields are used for a TERM. */
    enum queued_ack_state state;
    uint32_t attempts;
    struct pending_request pending; /* all attempts share its ID */
    struct loop_timer timer;
};

/* One message's acknowledgements in flight. It is freed when none is proposed or waiting. */
struct per_message_ack_queue {
    struct map_node by_key;
    struct thread_delivery_state *deliver;
    uint64_t key;
    uint32_t proposed; /* number of this edge's own operations that have not completed */
    bool is_busy;
    struct list waiting; /* a forwarded TERM stays first until it has its response */
};

static bool ack_order_has_key(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct per_message_ack_queue, by_key)->key ==
           *(const uint64_t *)key;
}

static struct per_message_ack_queue *ack_order_find(const struct thread_delivery_state *deliver,
                                                    uint64_t key)
{
    struct map_node *node = map_find(&deliver->orders, key, ack_order_has_key, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct per_message_ack_queue, by_key);
}

static struct per_message_ack_queue *ack_order_find_or_add(struct thread_delivery_state *deliver,
                                                           uint64_t stream,
                                                           const struct parsed_ack *ack)
{
    const uint64_t consumer =
        hash_bytes(deliver->edge->seed, ack->delivery.consumer) ^ hash_u64(stream);
    const uint64_t key = hash_u64(consumer + ack->delivery.seq);
    struct per_message_ack_queue *order = ack_order_find(deliver, key);
    if (order == NULL) {
        order = mem_alloc(sizeof(*order));
        order->deliver = deliver;
        order->key = key;
        list_init(&order->waiting);
        map_insert(&deliver->orders, &order->by_key, key);
    }
    return order;
}

static size_t queued_ack_size(const struct js_request *request)
{
    return sizeof(struct queued_ack) + js_request_copy_size(request);
}

static void queued_ack_free(struct queued_ack *queued)
{
    struct thread_delivery_state *deliver = queued->order->deliver;
    const bool was_pausing = deliver->queued_ack_bytes > QUEUED_ACK_PAUSE_BYTES;
    deliver->queued_ack_bytes -= queued_ack_size(queued->request);
    if (was_pausing && deliver->queued_ack_bytes <= QUEUED_ACK_PAUSE_BYTES) {
        broker_resume_publishers(deliver->edge->broker, &deliver->queued_ack_gate);
    }
    request_table_remove(&deliver->forwarded, &queued->pending);
    loop_timer_cancel(deliver->edge->loop, &queued->timer);
    list_remove(&queued->link);
    mem_free(queued->request);
    mem_free(queued);
}

static void propose_ack_and_pull_next(struct per_message_ack_queue *order,
                                      const struct js_request *request,
                                      const struct parsed_ack *ack, const struct consumer_ref *ref)
{
    order->proposed += ack_propose(request, ack, ref, order);
    if (ack->wants_next) {
        struct js_request pull = *request;
        pull.stream_name = ack->delivery.stream;
        pull.consumer_name = ack->delivery.consumer;
        pull.msg.data = ack->next;
        deliver_on_pull(&pull);
    }
}

static struct queued_ack *first_queued_ack(const struct per_message_ack_queue *order)
{
    return list_empty(&order->waiting) ? NULL
                                       : CONTAINER_OF(order->waiting.next, struct queued_ack, link);
}

/* ---- forwarding ------------------------------------------------------------------------------ */

static void ack_order_advance(struct per_message_ack_queue *order);

static void on_forwarded_term_timeout(struct loop_timer *timer)
{
    struct queued_ack *queued = CONTAINER_OF(timer, struct queued_ack, timer);
    queued->state = QUEUED_ACK_UNSENT;
    ack_order_advance(queued->order);
}

/* Forwards a TERM. The response may arrive before this call returns. */
static void forward_term_ack_to_owner(struct queued_ack *queued,
                                      const struct js_cached_stream *stream)
{
    struct thread_delivery_state *deliver = queued->order->deliver;
    struct loop *loop = deliver->edge->loop;
    char reply[sizeof(REPLY_PREFIX) + TEXT_U64_MAX];
    if (queued->attempts++ == 0) {
        /* The request follows a home that moves, so any node may respond. */
        (void)request_table_add(&deliver->forwarded, &queued->pending, REQUEST_PEER_ANY);
    }
    queued->state = QUEUED_ACK_FORWARDED;
    loop_timer_after(loop, &queued->timer, FORWARD_TIMEOUT, on_forwarded_term_timeout);
    (void)snprintf(reply, sizeof(reply), REPLY_PREFIX "%" PRIu64, queued->pending.id);
    struct js_request forwarded = *queued->request;
    forwarded.msg.reply = bytes_of_str(reply);
    forwarded.until = loop_now(loop) + FORWARD_TIMEOUT - FORWARD_RETRY;
    js_forward_to_group_owner(&forwarded, stream);
}

bool is_forwarded_term_ack(const struct js_request *request)
{
    return bytes_has_prefix(request->msg.reply, BYTES_LITERAL(REPLY_PREFIX));
}

void reject_ack(const struct js_request *request)
{
    js_respond_raw(request, NATSMSG_NO_RESPONDERS,
                   is_forwarded_term_ack(request) ? BYTES_LITERAL(FINAL_REJECTION)
                                                  : (struct bytes){0});
}

bool deliver_on_ack_response(struct js_thread_state *edge, struct bytes to,
                             const struct js_msg *msg)
{
    const struct bytes prefix = BYTES_LITERAL(REPLY_PREFIX);
    if (!bytes_has_prefix(to, prefix)) {
        return false;
    }
    uint64_t id = 0;
    if (text_parse_u64(bytes_from(to, prefix.len), &id) != ERR_OK) {
        return false;
    }
    struct pending_request *pending =
        edge->closing ? NULL : request_table_find(&edge->deliver->forwarded, REQUEST_PEER_ANY, id);
    struct queued_ack *queued =
        pending != NULL ? CONTAINER_OF(pending, struct queued_ack, pending) : NULL;
    if (queued == NULL || queued->state != QUEUED_ACK_FORWARDED) {
        return true;
    }
    if (msg->headers.len == 0 || bytes_eq_str(msg->data, FINAL_REJECTION)) {
        queued->state = msg->headers.len == 0 ? QUEUED_ACK_APPLIED : QUEUED_ACK_REJECTED;
        ack_order_advance(queued->order);
    } else {
        loop_timer_after(edge->loop, &queued->timer, FORWARD_RETRY, on_forwarded_term_timeout);
    }
    return true;
}

/* ---- the queue of one message ---------------------------------------------------------------- */

/* Takes the next step for the first waiting acknowledgement. Returns false if later ones must keep
 * waiting. */
static bool queued_ack_advance(struct queued_ack *queued)
{
    struct per_message_ack_queue *order = queued->order;
    if (queued->ack.kind == CONSUMER_OP_TERM && order->proposed > 0) {
        return false;
    }
    const struct js_cached_stream *stream =
        js_stream_by_id(order->deliver->edge, queued->ref.stream);
    if (queued->ack.kind == CONSUMER_OP_TERM && queued->state == QUEUED_ACK_UNSENT &&
        stream != NULL && queued->attempts < FORWARD_ATTEMPTS) {
        forward_term_ack_to_owner(queued, stream);
    }
    if (queued->state == QUEUED_ACK_UNSENT) {
        propose_ack_and_pull_next(order, queued->request, &queued->ack, &queued->ref);
    } else if (queued->state != QUEUED_ACK_FORWARDED) {
        js_respond_raw(queued->request,
                       queued->state == QUEUED_ACK_REJECTED ? NATSMSG_NO_RESPONDERS
                                                            : (struct bytes){0},
                       (struct bytes){0});
    }
    return queued->state != QUEUED_ACK_FORWARDED;
}

/* Starts the waiting acknowledgements whose turn has come, and frees `order` if it is idle. */
static void ack_order_advance(struct per_message_ack_queue *order)
{
    struct thread_delivery_state *deliver = order->deliver;
    if (order->is_busy || deliver->edge->closing) {
        return;
    }
    order->is_busy = true;
    for (struct queued_ack *queued;
         (queued = first_queued_ack(order)) != NULL && queued_ack_advance(queued);) {
        queued_ack_free(queued);
    }
    order->is_busy = false;
    if (order->proposed == 0 && list_empty(&order->waiting)) {
        map_remove(&deliver->orders, &order->by_key);
        mem_free(order);
    }
}

static void ack_order_enqueue(struct per_message_ack_queue *order, const struct js_request *request,
                              const struct consumer_ref *ref)
{
    struct thread_delivery_state *deliver = order->deliver;
    struct queued_ack *queued = mem_alloc(sizeof(*queued));
    *queued = (struct queued_ack){.order = order, .request = js_request_copy(request), .ref = *ref};
    const bool is_ack = ack_parse(&queued->request->msg, &queued->ack);
    CHECK(is_ack);
    list_push_back(&order->waiting, &queued->link);
    deliver->queued_ack_bytes += queued_ack_size(request);
    if (deliver->queued_ack_bytes > QUEUED_ACK_PAUSE_BYTES) {
        broker_pause_publisher_or_peer(deliver->edge->broker, &deliver->queued_ack_gate);
    }
}

void ack_order_submit(const struct js_request *request, const struct parsed_ack *ack,
                      const struct consumer_ref *ref)
{
    struct thread_delivery_state *deliver = request->edge->deliver;
    struct per_message_ack_queue *order = ack_order_find_or_add(deliver, ref->stream, ack);
    const bool was_busy = order->is_busy;
    order->is_busy = true;
    if (ack->kind != CONSUMER_OP_TERM && list_empty(&order->waiting)) {
        propose_ack_and_pull_next(order, request, ack, ref);
    } else if (deliver->queued_ack_bytes < QUEUED_ACK_BYTES_MAX) {
        ack_order_enqueue(order, request, ref);
    } else {
        js_respond_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
    }
    order->is_busy = was_busy;
    ack_order_advance(order);
}

void ack_order_on_completed(struct per_message_ack_queue *order)
{
    if (order != NULL) {
        order->proposed--;
        ack_order_advance(order);
    }
}

void ack_orders_close(struct thread_delivery_state *deliver)
{
    for (struct map_node *at = map_next(&deliver->orders, NULL), *next = NULL; at != NULL;
         at = next) {
        struct per_message_ack_queue *order =
            CONTAINER_OF(at, struct per_message_ack_queue, by_key);
        next = map_next(&deliver->orders, at);
        LIST_FOREACH_ENTRY_SAFE (struct queued_ack, queued, &order->waiting, link) {
            if (queued->attempts == 0) {
                js_respond_raw(queued->request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
            }
            queued_ack_free(queued);
        }
        map_remove(&deliver->orders, at);
        mem_free(order);
    }
    map_done(&deliver->orders);
    request_table_clear(&deliver->forwarded);
}
