/* Applies the acknowledgements that one edge thread receives for one message in the order in which
 * they arrived (ADR 0109).
 *
 * An acknowledgement takes one of two paths to the log. The client's edge proposes ACK and +WPI
 * itself, and its batches keep them in order. NAK and TERM are forwarded to the stream's home edge,
 * with a reply subject of this edge.
 *
 * Invariants:
 *   1. A NAK or TERM is forwarded only when no earlier acknowledgement of its message is in flight,
 *      and later ones wait for the home's response.
 *   2. If the home fails or does not respond in time, this edge proposes the NAK or TERM itself.
 *      The forwarded copy may still be applied, so whatever that copy could undo keeps waiting
 *      until the home responds or the copy has expired.
 *
 * Messages are identified by a hash. A collision only makes two messages wait for each other. */
#include "clk/clk_now.h"
#include "jetstream_delivery/deliver_priv.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <inttypes.h>
#include <stdio.h>

/* The ID of the forwarded acknowledgement follows. */
#define REPLY_PREFIX "$FLOTILLA.ACK."

#define FORWARD_TIMEOUT CLK_S(2)
/* A home accepts a forwarded acknowledgement for JS_PATIENCE, and then gives its entry 10 s. */
#define FORWARD_EXPIRY (JS_PATIENCE + CLK_S(11))

enum {
    KEPT_PAUSE_BYTES = 8 * 1024 * 1024, /* above this, clients that acknowledge are paused */
    KEPT_BYTES_MAX = 64 * 1024 * 1024
};

/* An acknowledgement that waits for earlier ones, or for the response of the home. */
struct kept_ack {
    struct list link;
    struct ack_order *order;
    struct js_request *request; /* owned */
    struct ack ack;             /* borrows from `request` */
    struct address address;
    /* The remaining fields are used once the acknowledgement is forwarded. */
    struct pending_request pending;
    raft_node_id home; /* 0 if no home was known */
    bool is_proposed;  /* this edge has also proposed the acknowledgement itself */
    struct loop_timer timer;
};

struct ack_order {
    struct map_node by_key;
    struct deliver *deliver;
    uint64_t key;
    uint32_t proposed; /* number of this edge's own operations that have not completed */
    bool is_advancing;
    struct kept_ack *forwarded;
    struct list waiting;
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
        broker_release(deliver->edge->broker, &deliver->kept_gate);
    }
    if (kept->order->forwarded == kept) {
        kept->order->forwarded = NULL;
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
        ticket_take(request, js_stream_of(request->edge, address->stream), ack->of.consumer,
                    ack->next);
    }
}

/* True if `ack` can take its path now without overtaking an earlier acknowledgement. */
static bool order_allows(const struct ack_order *order, const struct ack *ack)
{
    const struct kept_ack *forwarded = order->forwarded;
    if (ack_is_for_home(ack) && order->proposed > 0) {
        return false;
    }
    if (forwarded == NULL) {
        return true;
    }
    /* A late NAK has no effect on a finished message or on a later delivery. */
    const bool can_be_undone =
        forwarded->ack.kind == CONSUMER_OP_NAK &&
        (ack->kind == CONSUMER_OP_NAK || ack->kind == CONSUMER_OP_PROGRESS) &&
        ack->of.consumer_seq <= forwarded->ack.of.consumer_seq;
    return forwarded->is_proposed && !can_be_undone;
}

/* ---- forwarding ------------------------------------------------------------------------------ */

static void order_advance(struct ack_order *order);

static void forward_on_expiry(struct loop_timer *timer)
{
    struct kept_ack *kept = CONTAINER_OF(timer, struct kept_ack, timer);
    struct ack_order *order = kept->order;
    kept_free(kept);
    order_advance(order);
}

static void forward_on_timeout(struct loop_timer *timer)
{
    struct kept_ack *kept = CONTAINER_OF(timer, struct kept_ack, timer);
    kept->is_proposed = true;
    loop_timer_after(kept->request->edge->loop, timer, FORWARD_EXPIRY, forward_on_expiry);
    order_propose(kept->order, kept->request, &kept->ack, &kept->address);
    order_advance(kept->order);
}

/* Forwards a NAK or TERM. The response may arrive, and free `kept`, before this call returns. */
static void forward(struct kept_ack *kept, const struct js_stream *stream)
{
    struct ack_order *order = kept->order;
    struct js_edge *edge = order->deliver->edge;
    char reply[sizeof(REPLY_PREFIX) + TEXT_U64_MAX];
    struct lanes_at home = {0};
    if (order->forwarded != NULL) {
        kept_free(order->forwarded);
    }
    order->forwarded = kept;
    /* The request follows a home that moves, so any node may respond. */
    const uint64_t id =
        request_table_add(&order->deliver->forwarded, &kept->pending, REQUEST_PEER_ANY);
    kept->home = js_home_where(edge, stream->group, &home) ? home.node : 0;
    loop_timer_after(edge->loop, &kept->timer, FORWARD_TIMEOUT, forward_on_timeout);
    (void)snprintf(reply, sizeof(reply), REPLY_PREFIX "%" PRIu64, id);
    struct js_request passed = *kept->request;
    passed.msg.reply = bytes_of_str(reply);
    passed.until = loop_now(edge->loop) + JS_PATIENCE;
    passed.memo = clk_cluster_ms() + JS_PATIENCE / CLK_MS(1);
    js_home_pass(&passed, stream);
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
        edge->closing ? NULL : request_table_take(&edge->deliver->forwarded, REQUEST_PEER_ANY, id);
    if (pending == NULL) {
        return true;
    }
    struct kept_ack *kept = CONTAINER_OF(pending, struct kept_ack, pending);
    struct ack_order *order = kept->order;
    order->forwarded = NULL;
    if (!kept->is_proposed && msg->headers.len == 0) {
        js_answer_raw(kept->request, (struct bytes){0}, (struct bytes){0});
    } else if (!kept->is_proposed) {
        /* the home has certainly not applied the acknowledgement */
        order_propose(order, kept->request, &kept->ack, &kept->address);
    }
    kept_free(kept);
    order_advance(order);
    return true;
}

void orders_lost(struct deliver *deliver, raft_node_id node)
{
    LIST_FOREACH_ENTRY (struct kept_ack, kept, &deliver->forwarded.entries, pending.link) {
        if (kept->home == node && !kept->is_proposed) {
            loop_timer_after(deliver->edge->loop, &kept->timer, 0, forward_on_timeout);
        }
    }
}

/* ---- the queue of one message ---------------------------------------------------------------- */

/* Starts the waiting acknowledgements whose turn has come, and frees `order` if it is idle. */
static void order_advance(struct ack_order *order)
{
    struct deliver *deliver = order->deliver;
    if (order->is_advancing || deliver->edge->closing) {
        return;
    }
    order->is_advancing = true;
    while (!list_empty(&order->waiting)) {
        struct kept_ack *kept = CONTAINER_OF(order->waiting.next, struct kept_ack, link);
        if (!order_allows(order, &kept->ack)) {
            break;
        }
        list_remove(&kept->link);
        deliver->acks_waiting--;
        const struct js_stream *stream = js_stream_of(deliver->edge, kept->address.stream);
        if (stream != NULL && ack_is_for_home(&kept->ack)) {
            forward(kept, stream);
        } else {
            order_propose(order, kept->request, &kept->ack, &kept->address);
            kept_free(kept);
        }
    }
    order->is_advancing = false;
    if (order->proposed == 0 && order->forwarded == NULL) {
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
    deliver->acks_waiting++;
    deliver->kept_bytes += kept_size(request);
    if (deliver->kept_bytes > KEPT_PAUSE_BYTES) {
        broker_hold(deliver->edge->broker, &deliver->kept_gate);
    }
}

void order_take(const struct js_request *request, const struct ack *ack,
                const struct address *address)
{
    struct deliver *deliver = request->edge->deliver;
    struct ack_order *order = order_ensure(deliver, address->stream, ack);
    if (!ack_is_for_home(ack) && list_empty(&order->waiting) && order_allows(order, ack)) {
        order_propose(order, request, ack, address);
    } else if (deliver->kept_bytes < KEPT_BYTES_MAX) {
        order_enqueue(order, request, address);
    } else {
        js_answer_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
    }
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
            js_answer_raw(kept->request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
            kept_free(kept);
        }
        if (order->forwarded != NULL) {
            kept_free(order->forwarded);
        }
        map_remove(&deliver->orders, at);
        mem_free(order);
    }
    map_done(&deliver->orders);
    request_table_clear(&deliver->forwarded);
}
