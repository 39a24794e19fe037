/* Manages live tail subscriptions in both directions: this node's subscription to the other nodes'
 * log lines, and their subscriptions to this node's lines. The messages are described in
 * tails_priv.h. */
#include "node/node_ext.h"
#include "search/search_members.h"
#include "tails/tails_priv.h"

enum {
    SILENT_TICKS = 10, /* after this many ticks without a message, a node counts as unresponsive */
    UNRENEWED_TICKS = 60, /* after this many ticks without renewal, a peer's subscription expires */
    SUBSCRIPTION_HEAD = 1 + 8
};

static struct tails_peer *find_or_add_peer(struct live_tail_service *tails, raft_node_id node)
{
    if (tails->peers[node] == NULL) {
        struct tails_peer *peer = tails->peers[node] = mem_alloc(sizeof(*peer));
        peer->node = node;
        buf_init(&peer->subscription, TAILS_WIRE_MAX);
        buf_init(&peer->forwarder.subscription, TAILS_WIRE_MAX);
        list_init(&peer->outgoing);
        list_init(&peer->forwarder.selected);
    }
    return tails->peers[node];
}

static enum err send_to_peer(struct live_tail_service *tails, const struct tails_peer *peer,
                             struct bytes message)
{
    return lanes_send(tails->lanes,
                      (struct lanes_node_thread_address){peer->node, LANES_CONTROLLER_THREAD},
                      LANES_TAIL, message);
}

/* ---- subscribing to other nodes -------------------------------------------------------------- */

static void format_peer_warning(struct live_tail_service *tails, raft_node_id node,
                                const char *what, struct err_note *ret_warning)
{
    (void)err_note_set(ret_warning, ERR_OK, "node %s %s",
                       search_get_node_name(tails->controller.edge, node).text, what);
}

void tails_format_unresponsive_warning(struct live_tail_service *tails, raft_node_id node,
                                       struct err_note *ret_warning)
{
    format_peer_warning(
        tails, node,
        "is not responding: logs that it receives are not shown until it responds; see "
        "flotilla status",
        ret_warning);
}

static void warn_readers_about_peer(struct live_tail_service *tails, const struct tails_peer *peer,
                                    const char *what)
{
    struct err_note warning;
    format_peer_warning(tails, peer->node, what, &warning);
    tail_query_warn(tails, NULL, warning.text);
}

static void mark_peer_unresponsive(struct live_tail_service *tails, struct tails_peer *peer)
{
    if (peer->is_member && !peer->is_unresponsive) {
        struct err_note warning;
        tails_format_unresponsive_warning(tails, peer->node, &warning);
        tail_query_warn(tails, NULL, warning.text);
        peer->is_unresponsive = true;
    }
}

/* Refreshes the set of members to subscribe to. A member that joins while tails are open may
 * already have ingested lines, so readers are warned as for an unresponsive node. */
static void refresh_members(struct live_tail_service *tails)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    struct node_soft_status ap_status;
    struct queried_members members;
    node_status_get(tails->controller.edge, status);
    node_soft_status_get(tails->controller.edge, &ap_status);
    search_select_members(status, &ap_status, node_level(tails->controller.node), &members);
    mem_free(status);
    bool belongs[NODE_ID_MAX + 1] = {false};
    for (size_t i = 1; i < members.count; i++) {
        struct tails_peer *peer = find_or_add_peer(tails, members.holders[i].node);
        belongs[peer->node] = true;
        if (!peer->is_member) {
            peer->is_unresponsive = tails->is_subscribed;
            peer->awaits_ack = false;
            peer->acked_version = peer->silent_ticks = 0;
            if (peer->is_unresponsive) {
                warn_readers_about_peer(tails, peer,
                                        "has joined: its logs are not shown until it responds");
            }
        }
    }
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL) {
            tails->peers[node]->is_member = belongs[node];
        }
    }
}

static void encode_subscription(const struct live_tail_service *tails, struct buf *to)
{
    struct writer w = writer_of(to);
    uint32_t count = 0;
    write_u8(&w, TAILS_SUBSCRIPTION);
    write_u64(&w, tails->version);
    write_u32(&w, count);
    LIST_FOREACH_ENTRY (const struct tail_shared_query, query, &tails->queries, link) {
        if (query->users > 0) {
            write_blob(&w, buf_bytes(&query->selector));
            count++;
        }
    }
    CHECK(w.err == ERR_OK);
    put_u32(to->data + SUBSCRIPTION_HEAD, count);
}

/* Sends this node's subscription to the members that need it. If `renews` is true, also sends it to
 * members that already have it or have not responded yet. */
static void send_subscription(struct live_tail_service *tails, bool renews)
{
    struct buf subscription;
    buf_init(&subscription, TAILS_WIRE_MAX);
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer == NULL || !peer->is_member ||
            (!renews && (peer->awaits_ack || peer->acked_version == tails->version))) {
            continue;
        }
        if (subscription.len == 0) {
            encode_subscription(tails, &subscription);
        }
        size_t len = peer->acked_version == tails->version ? SUBSCRIPTION_HEAD : subscription.len;
        enum err err = send_to_peer(tails, peer, bytes_of(subscription.data, len));
        peer->awaits_ack = true;
        if (err != ERR_OK && err != ERR_FULL) {
            mark_peer_unresponsive(tails, peer);
        }
    }
    buf_done(&subscription);
}

void tails_peers_subscribe(struct live_tail_service *tails)
{
    bool has_queries = !list_empty(&tails->queries);
    if (has_queries && !tails->is_subscribed) {
        refresh_members(tails);
    }
    send_subscription(tails, tails->is_subscribed && !has_queries);
    for (raft_node_id node = 1; tails->is_subscribed && !has_queries && node <= NODE_ID_MAX;
         node++) {
        if (tails->peers[node] != NULL) {
            tails->peers[node]->is_member = false;
        }
    }
    tails->is_subscribed = has_queries;
}

bool tails_peers_have_acked(const struct live_tail_service *tails, uint64_t version)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        const struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && peer->is_member && !peer->is_unresponsive &&
            (peer->acked_version < version || peer->acked_version > tails->version)) {
            return false;
        }
    }
    return true;
}

static void handle_subscription_ack(struct live_tail_service *tails, struct tails_peer *peer,
                                    struct reader *from)
{
    uint64_t acked = read_u64(from);
    bool has_lost = read_u8(from) != 0;
    if (!peer->is_member || !reader_ok(from)) {
        return;
    }
    if (acked == 0) {
        mark_peer_unresponsive(tails, peer); /* The peer no longer has this node's subscription. */
    } else if (peer->is_unresponsive && acked == tails->version) {
        peer->is_unresponsive = false;
        warn_readers_about_peer(
            tails, peer,
            "is now included in the tail: run a query to see the logs that it received earlier");
    }
    if (has_lost) {
        warn_readers_about_peer(
            tails, peer,
            "receives logs faster than it can forward them, so some entries were skipped: "
            "select fewer streams, or run a query to see them");
    }
    peer->acked_version = acked;
    peer->awaits_ack = false;
}

/* ---- serving other nodes' subscriptions ------------------------------------------------------ */

void tails_peer_flush_outgoing(struct live_tail_service *tails, struct tails_peer *peer)
{
    LIST_FOREACH_ENTRY_SAFE (struct tails_unfiltered_log_batch, message, &peer->outgoing, link) {
        if (peer->subscription.len > 0 &&
            send_to_peer(tails, peer, bytes_of(message->bytes, message->size)) == ERR_FULL) {
            return;
        }
        list_remove(&message->link);
        peer->outgoing_bytes -= message->size + TAILS_ITEM_COST;
        tails->outgoing_bytes -= message->size + TAILS_ITEM_COST;
        mem_free(message);
    }
}

/* Replaces a peer's subscription with the encoded selectors in `list`. An empty `list` removes the
 * subscription. */
static void set_peer_subscription(struct live_tail_service *tails, struct tails_peer *peer,
                                  uint64_t version, struct bytes list)
{
    tails->subscriber_count -= peer->subscription.len > 0;
    buf_done(&peer->subscription);
    peer->version = buf_append(&peer->subscription, list) == ERR_OK ? version : 0;
    tails->subscriber_count += peer->subscription.len > 0;
    peer->has_new_subscription = true;
    peer->has_lost &= peer->subscription.len > 0;
    tails_peer_flush_outgoing(tails, peer);
}

static void handle_peer_subscription(struct live_tail_service *tails, struct tails_peer *peer,
                                     struct reader *from)
{
    uint64_t version = read_u64(from);
    struct bytes list = read_raw(from, reader_left(from));
    if (list.len >= sizeof(uint32_t) && version != peer->version) {
        set_peer_subscription(tails, peer, version,
                              bytes_of(list.data, get_u32(list.data) > 0 ? list.len : 0));
    }
    peer->unrenewed_ticks = 0;
    uint8_t ack[1 + 8 + 1] = {TAILS_ACK};
    put_u64(ack + 1, peer->version);
    ack[1 + 8] = peer->has_lost;
    peer->has_lost &= send_to_peer(tails, peer, bytes_of(ack, sizeof(ack))) != ERR_OK;
}

/* ---- events for both directions -------------------------------------------------------------- */

void tails_peers_tick(struct live_tail_service *tails)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && ++peer->silent_ticks > SILENT_TICKS) {
            mark_peer_unresponsive(tails, peer);
        }
        if (peer != NULL && peer->version != 0 && ++peer->unrenewed_ticks > UNRENEWED_TICKS) {
            set_peer_subscription(tails, peer, 0, bytes_of(NULL, 0));
        }
    }
    if (tails->is_subscribed) {
        refresh_members(tails);
        send_subscription(tails, true);
    }
}

static void on_peer_message(struct lanes_handler *handler, struct lanes_node_thread_address at,
                            struct bytes body)
{
    struct live_tail_service *tails = CONTAINER_OF(handler, struct live_tail_service, handler);
    struct tails_peer *peer = find_or_add_peer(tails, at.node);
    struct reader from = reader_of(body);
    uint8_t kind = read_u8(&from);
    if (kind == TAILS_SUBSCRIPTION) {
        handle_peer_subscription(tails, peer, &from);
    } else if (kind == TAILS_ACK) {
        peer->silent_ticks = 0;
        handle_subscription_ack(tails, peer, &from);
    } else if (kind == TAILS_BATCH && body.len > TAILS_BATCH_HEAD && tails->is_subscribed) {
        peer->silent_ticks = 0;
        tails_enqueue_batch(tails, at.node, bytes_of(body.data, TAILS_BATCH_HEAD),
                            bytes_from(body, TAILS_BATCH_HEAD));
    }
    tails_schedule_update(tails);
}

static void on_peer_writable(struct lanes_handler *handler, raft_node_id node)
{
    struct live_tail_service *tails = CONTAINER_OF(handler, struct live_tail_service, handler);
    if (tails->peers[node] != NULL) {
        tails_peer_flush_outgoing(tails, tails->peers[node]);
    }
}

static void on_peer_disconnected(struct lanes_handler *handler, raft_node_id node)
{
    struct live_tail_service *tails = CONTAINER_OF(handler, struct live_tail_service, handler);
    struct tails_peer *peer = tails->peers[node];
    if (peer != NULL) {
        mark_peer_unresponsive(tails, peer);
        peer->acked_version = 0;
        set_peer_subscription(tails, peer, 0, bytes_of(NULL, 0));
        tails_schedule_update(tails);
    }
}

void tails_peers_open(struct live_tail_service *tails)
{
    tails->lanes = node_lanes(tails->controller.edge);
    tails->handler = (struct lanes_handler){
        .message = on_peer_message, .writable = on_peer_writable, .lost = on_peer_disconnected};
    lanes_set_handler(tails->lanes, LANES_TAIL, &tails->handler);
}

void tails_peers_close(struct live_tail_service *tails)
{
    lanes_set_handler(tails->lanes, LANES_TAIL, NULL);
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL) {
            set_peer_subscription(tails, tails->peers[node], 0, bytes_of(NULL, 0));
        }
    }
}

void tails_peers_free(struct live_tail_service *tails)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        mem_free(tails->peers[node]);
    }
}
