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
    FORWARD_ATTEMPTS = 20,              /* afterwards this edge proposes the TERM itself */
    KEPT_PAUSE_BYTES = 8 * 1024 * 1024, /* above this, clients that acknowledge are paused */
    KEPT_BYTES_MAX = 64 * 1024 * 1024
};

enum kept_state {
    KEPT_UNSENT,
    KEPT_FORWARDED,
    KEPT_APPLIED,
    KEPT_REJECTED
};

/* An acknowledgement that waits for earlier ones, or for the response of the home. */
struct kept_ack {
    struct list link;
    struct ack_order *order;
    struct js_request *request; /* owned */
    struct ack ack;             /* borrows from `request` */
    struct address address;
    /* The remaining fields are used for a TERM. */
    enum kept_state state;
    uint32_t attempts;
    struct pending_request pending; /* all attempts share its ID */
    struct loop_timer timer;
};

/* One message's acknowledgements in flight. It is freed when none is proposed or waiting. */
struct ack_order {
    struct map_node by_key;
    struct deliver *deliver;
    uint64_t key;
    uint32_t proposed; /* number of this edge's own operations that have not completed */
    bool is_busy;
    struct list waiting; /* a forwarded TERM stays first until it has its response */
};

static bool order_has_key(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct ack_order, by_key)->key == *(const uint64_t *)key;
}

static struct ack_order *order_find(const struct deliver *deliver, uint64_t key)
{
    struct map_node *node = map_find(&deliver->orders, key, order_has_key, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct ack_order, by_key);
}

static struct ack_order *order_ensure(struct deliver *deliver, uint64_t stream,
                                      const struct ack *ack)
{
    const uint64_t consumer = hash_bytes(deliver->edge->seed, ack->of.consumer) ^ hash_u64(stream);
    const uint64_t key = hash_u64(consumer + ack->of.seq);
    struct ack_order *order = order_find(deliver, key);
    if (order == NULL) {
        order = mem_alloc(sizeof(*order));
        order->deliver = deliver;
        order->key = key;
        list_init(&order->waiting);
        map_insert(&deliver->orders, &order->by_key, key);
    }
    return order;
}

static size_t kept_size(const struct js_request *request)
{
    return sizeof(struct kept_ack) + js_request_size(request);
}

static void kept_free(struct kept_ack *kept)
{
    struct deliver *deliver = kept->order->deliver;
    const bool was_pausing = deliver->kept_bytes > KEPT_PAUSE_BYTES;
    deliver->kept_bytes -= kept_size(kept->request);
    if (was_pausing && deliver->kept_bytes <= KEPT_PAUSE_BYTES) {
        broker_resume_publishers(deliver->edge->broker, &deliver->kept_gate);
    }
    request_table_remove(&deliver->forwarded, &kept->pending);
    loop_timer_cancel(deliver->edge->loop, &kept->timer);
    list_remove(&kept->link);
    mem_free(kept->request);
    mem_free(kept);
}

static void order_propose(struct ack_order *order, const struct js_request *request,
                          const struct ack *ack, const struct address *address)
{
    order->proposed += ack_propose(request, ack, address, order);
    if (ack->wants_next) {
        struct js_request pull = *request;
        pull.stream_name = ack->of.stream;
        pull.consumer_name = ack->of.consumer;
        pull.msg.data = ack->next;
        deliver_on_pull(&pull);
    }
}

static struct kept_ack *order_first(const struct ack_order *order)
{
    return list_empty(&order->waiting) ? NULL
                                       : CONTAINER_OF(order->waiting.next, struct kept_ack, link);
}

/* ---- forwarding ------------------------------------------------------------------------------ */

static void order_advance(struct ack_order *order);

static void forward_on_timeout(struct loop_timer *timer)
{
    struct kept_ack *kept = CONTAINER_OF(timer, struct kept_ack, timer);
    kept->state = KEPT_UNSENT;
    order_advance(kept->order);
}

/* Forwards a TERM. The response may arrive before this call returns. */
static void forward(struct kept_ack *kept, const struct js_stream *stream)
{
    struct deliver *deliver = kept->order->deliver;
    struct loop *loop = deliver->edge->loop;
    char reply[sizeof(REPLY_PREFIX) + TEXT_U64_MAX];
    if (kept->attempts++ == 0) {
        /* The request follows a home that moves, so any node may respond. */
        (void)request_table_add(&deliver->forwarded, &kept->pending, REQUEST_PEER_ANY);
    }
    kept->state = KEPT_FORWARDED;
    loop_timer_after(loop, &kept->timer, FORWARD_TIMEOUT, forward_on_timeout);
    (void)snprintf(reply, sizeof(reply), REPLY_PREFIX "%" PRIu64, kept->pending.id);
    struct js_request passed = *kept->request;
    passed.msg.reply = bytes_of_str(reply);
    passed.until = loop_now(loop) + FORWARD_TIMEOUT - FORWARD_RETRY;
    js_home_pass(&passed, stream);
}

bool order_can_repeat(const struct js_request *request)
{
    return bytes_has_prefix(request->msg.reply, BYTES_LITERAL(REPLY_PREFIX));
}

void order_reject(const struct js_request *request)
{
    js_answer_raw(request, NATSMSG_NO_RESPONDERS,
                  order_can_repeat(request) ? BYTES_LITERAL(FINAL_REJECTION) : (struct bytes){0});
}

bool deliver_on_response(struct js_edge *edge, struct bytes to, const struct js_msg *msg)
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
    struct kept_ack *kept =
        pending != NULL ? CONTAINER_OF(pending, struct kept_ack, pending) : NULL;
    if (kept == NULL || kept->state != KEPT_FORWARDED) {
        return true;
    }
    if (msg->headers.len == 0 || bytes_eq_str(msg->data, FINAL_REJECTION)) {
        kept->state = msg->headers.len == 0 ? KEPT_APPLIED : KEPT_REJECTED;
        order_advance(kept->order);
    } else {
        loop_timer_after(edge->loop, &kept->timer, FORWARD_RETRY, forward_on_timeout);
    }
    return true;
}

/* ---- the queue of one message ---------------------------------------------------------------- */

/* Takes the next step for the first waiting acknowledgement. Returns false if later ones must keep
 * waiting. */
static bool kept_advance(struct kept_ack *kept)
{
    struct ack_order *order = kept->order;
    if (kept->ack.kind == CONSUMER_OP_TERM && order->proposed > 0) {
        return false;
    }
    const struct js_stream *stream = js_stream_of(order->deliver->edge, kept->address.stream);
    if (kept->ack.kind == CONSUMER_OP_TERM && kept->state == KEPT_UNSENT && stream != NULL &&
        kept->attempts < FORWARD_ATTEMPTS) {
        forward(kept, stream);
    }
    if (kept->state == KEPT_UNSENT) {
        order_propose(order, kept->request, &kept->ack, &kept->address);
    } else if (kept->state != KEPT_FORWARDED) {
        js_answer_raw(kept->request,
                      kept->state == KEPT_REJECTED ? NATSMSG_NO_RESPONDERS : (struct bytes){0},
                      (struct bytes){0});
    }
    return kept->state != KEPT_FORWARDED;
}

/* Starts the waiting acknowledgements whose turn has come, and frees `order` if it is idle. */
static void order_advance(struct ack_order *order)
{
    struct deliver *deliver = order->deliver;
    if (order->is_busy || deliver->edge->closing) {
        return;
    }
    order->is_busy = true;
    for (struct kept_ack *kept; (kept = order_first(order)) != NULL && kept_advance(kept);) {
        kept_free(kept);
    }
    order->is_busy = false;
    if (order->proposed == 0 && list_empty(&order->waiting)) {
        map_remove(&deliver->orders, &order->by_key);
        mem_free(order);
    }
}

static void order_enqueue(struct ack_order *order, const struct js_request *request,
                          const struct address *address)
{
    struct deliver *deliver = order->deliver;
    struct kept_ack *kept = mem_alloc(sizeof(*kept));
    *kept =
        (struct kept_ack){.order = order, .request = js_request_keep(request), .address = *address};
    const bool is_ack = ack_parse(&kept->request->msg, &kept->ack);
    CHECK(is_ack);
    list_push_back(&order->waiting, &kept->link);
    deliver->kept_bytes += kept_size(request);
    if (deliver->kept_bytes > KEPT_PAUSE_BYTES) {
        broker_pause_publisher(deliver->edge->broker, &deliver->kept_gate);
    }
}

void order_take(const struct js_request *request, const struct ack *ack,
                const struct address *address)
{
    struct deliver *deliver = request->edge->deliver;
    struct ack_order *order = order_ensure(deliver, address->stream, ack);
    const bool was_busy = order->is_busy;
    order->is_busy = true;
    if (ack->kind != CONSUMER_OP_TERM && list_empty(&order->waiting)) {
        order_propose(order, request, ack, address);
    } else if (deliver->kept_bytes < KEPT_BYTES_MAX) {
        order_enqueue(order, request, address);
    } else {
        js_answer_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
    }
    order->is_busy = was_busy;
    order_advance(order);
}

void order_on_completed(struct ack_order *order)
{
    if (order != NULL) {
        order->proposed--;
        order_advance(order);
    }
}

void orders_close(struct deliver *deliver)
{
    for (struct map_node *at = map_next(&deliver->orders, NULL), *next = NULL; at != NULL;
         at = next) {
        struct ack_order *order = CONTAINER_OF(at, struct ack_order, by_key);
        next = map_next(&deliver->orders, at);
        LIST_FOREACH_ENTRY_SAFE (struct kept_ack, kept, &order->waiting, link) {
            if (kept->attempts == 0) {
                js_answer_raw(kept->request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
            }
            kept_free(kept);
        }
        map_remove(&deliver->orders, at);
        mem_free(order);
    }
    map_done(&deliver->orders);
    request_table_clear(&deliver->forwarded);
}
