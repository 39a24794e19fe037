/* Waits until this node's writes to the AP store are visible on the other nodes.
 *
 * Once per event loop iteration, for all waits together, the node sends the ID of its last write to
 * each member. The member echoes the ID when its store contains that write and its catalog has
 * applied everything that the store had passed to it by then.
 *
 * Message format: type u8 (WAIT_ACK_REQUEST or WAIT_ACK) | incarnation u64 | counter u64. */
#include "gossip/gossip_priv.h"
#include "mem/mem.h"

#define WAIT_FOR_PEERS CLK_MS(500)

enum {
    WAIT_ACK_REQUEST = 1,
    WAIT_ACK = 2,
    WAIT_MESSAGE_BYTES = 17
};

static struct gossip_peer_ack_state *get_or_create_peer(struct gossip *gossip, uint32_t node)
{
    if (gossip->peers[node] == NULL) {
        gossip->peers[node] = mem_alloc(sizeof(struct gossip_peer_ack_state));
    }
    return gossip->peers[node];
}

static bool send_ack_protocol_message(struct gossip *gossip, uint32_t to, uint8_t type,
                                      struct ap_write_id dot)
{
    uint8_t message[WAIT_MESSAGE_BYTES] = {type};
    put_u64(message + 1, dot.incarnation);
    put_u64(message + 9, dot.counter);
    return lanes_send(node_lanes(gossip->controller.edge),
                      (struct lanes_node_thread_address){to, LANES_CONTROLLER_THREAD},
                      LANES_AP_WAIT, bytes_of(message, sizeof(message))) == ERR_OK;
}

/* ---- acknowledging the writes of peers ------------------------------------------------------- */

static void acknowledge_peer_writes(struct gossip *gossip, uint32_t node,
                                    struct gossip_peer_ack_state *peer)
{
    if (peer->wanted.counter != 0 && ap_store_has_write(gossip->store, peer->wanted)) {
        /* if the array is full, the newer write replaces the last entry */
        peer->pending_ack_count += peer->pending_ack_count < GOSSIP_PENDING_ACKS_MAX;
        peer->pending_acks[peer->pending_ack_count - 1] =
            (struct gossip_pending_ack){peer->wanted, ap_queue_added_count(gossip->queue)};
        peer->wanted.counter = 0;
    }
    uint32_t shown = 0;
    while (shown < peer->pending_ack_count &&
           peer->pending_acks[shown].queued <= ap_queue_applied_count(gossip->queue)) {
        shown++;
    }
    if (shown > 0) {
        /* if this is lost, the peer repeats its request */
        (void)send_ack_protocol_message(gossip, node, WAIT_ACK, peer->pending_acks[shown - 1].dot);
        peer->pending_ack_count -= shown;
        memmove(peer->pending_acks, peer->pending_acks + shown,
                peer->pending_ack_count * sizeof(peer->pending_acks[0]));
    }
}

/* ---- waiting for this node's writes ---------------------------------------------------------- */

static void mark_peer_behind(struct gossip *gossip, struct gossip_peer_ack_state *peer)
{
    peer->behind_at = peer->requested;
    peer->behind_since = loop_now(gossip->controller.loop);
}

static void record_peer_ack(struct gossip *gossip, struct gossip_peer_ack_state *peer,
                            uint64_t counter)
{
    peer->acknowledged = counter > peer->acknowledged ? counter : peer->acknowledged;
    if (peer->behind_at == 0 || counter < peer->behind_at) {
        return;
    }
    if (counter >= peer->requested ||
        loop_now(gossip->controller.loop) - peer->behind_since < WAIT_FOR_PEERS) {
        peer->behind_at = 0;
    } else {
        mark_peer_behind(gossip, peer);
    }
}

static void on_ack_request_or_response(struct lanes_handler *handler,
                                       struct lanes_node_thread_address from, struct bytes body)
{
    struct gossip *gossip = CONTAINER_OF(handler, struct gossip, waits_handler);
    if (body.len != WAIT_MESSAGE_BYTES || !ap_store_is_member(gossip->store, from.node)) {
        return;
    }
    struct gossip_peer_ack_state *peer = get_or_create_peer(gossip, from.node);
    const struct ap_write_id dot = {from.node, get_u64(body.data + 1), get_u64(body.data + 9)};
    if (body.data[0] == WAIT_ACK_REQUEST) {
        /* the previously requested write may have arrived by now */
        acknowledge_peer_writes(gossip, from.node, peer);
        peer->wanted = dot;
    } else if (body.data[0] == WAIT_ACK && dot.incarnation == gossip->incarnation) {
        record_peer_ack(gossip, peer, dot.counter);
    }
}

static void on_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct gossip *gossip = CONTAINER_OF(handler, struct gossip, waits_handler);
    struct gossip_peer_ack_state *peer = node <= NODE_ID_MAX ? gossip->peers[node] : NULL;
    if (peer != NULL && peer->acknowledged < peer->requested) {
        mark_peer_behind(gossip, peer);
    }
}

/* Resets the counters of all peers and waits if the AP store has a new incarnation. The store has
 * then rewritten all its records, and its write counter has restarted. */
static void reset_on_new_incarnation(struct gossip *gossip)
{
    const struct ap_write_id last = ap_store_last_local_write_id(gossip->store);
    if (last.incarnation == gossip->incarnation) {
        return;
    }
    gossip->incarnation = last.incarnation;
    for (uint32_t node = 1; node <= NODE_ID_MAX; node++) {
        struct gossip_peer_ack_state *peer = gossip->peers[node];
        if (peer != NULL) {
            peer->requested = peer->acknowledged = peer->behind_at = 0;
        }
    }
    LIST_FOREACH (link, &gossip->waits) {
        CONTAINER_OF(link, struct gossip_wait, link)->number = last.counter;
    }
}

static void request_peer_ack(struct gossip *gossip, uint32_t node,
                             struct gossip_peer_ack_state *peer, bool again)
{
    struct ap_write_id dot = {0, gossip->incarnation, peer->requested};
    if (!list_empty(&gossip->waits)) {
        dot.counter = CONTAINER_OF(gossip->waits.prev, struct gossip_wait, link)->number;
    }
    if (dot.counter > peer->requested || (again && dot.counter > peer->acknowledged)) {
        peer->requested = dot.counter;
        if (!send_ack_protocol_message(gossip, node, WAIT_ACK_REQUEST, dot)) {
            mark_peer_behind(gossip, peer);
        }
    }
}

static bool peers_have_acknowledged(struct gossip *gossip, const struct gossip_wait *wait)
{
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        struct gossip_peer_ack_state *peer = gossip->peers[gossip->members[i]];
        if (peer == NULL || peer->acknowledged >= wait->number || peer->behind_at != 0 ||
            ap_store_reachability(gossip->store, gossip->members[i]) != AP_REACHABLE) {
            continue;
        }
        if (loop_now(gossip->controller.loop) < wait->deadline) {
            return false;
        }
        gossip->late_waits++;
        mark_peer_behind(gossip, peer);
    }
    return true;
}

static void on_wait_timer(struct loop_timer *timer)
{
    (void)timer; /* the timer only wakes the loop, which then calls gossip_process_ack_waits */
}

static void arm_wait_timer(struct gossip *gossip, clk_ns at)
{
    if (!loop_timer_is_set(&gossip->wait_timer) || at < gossip->wait_timer.node.key) {
        loop_timer_set(gossip->controller.loop, &gossip->wait_timer, at, on_wait_timer);
    }
}

void gossip_process_ack_waits(struct gossip *gossip, bool again)
{
    reset_on_new_incarnation(gossip);
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        uint32_t node = gossip->members[i];
        if (node != node_config(gossip->controller.node)->id) {
            acknowledge_peer_writes(gossip, node, get_or_create_peer(gossip, node));
            request_peer_ack(gossip, node, gossip->peers[node], again);
        }
    }
    /* Stop at the current last wait. For waits that a done() callback adds, no request has been
     * sent to the peers yet. */
    const struct list *last = gossip->waits.prev;
    for (bool more = !list_empty(&gossip->waits); more;) {
        struct gossip_wait *wait = CONTAINER_OF(gossip->waits.next, struct gossip_wait, link);
        if (!peers_have_acknowledged(gossip, wait)) {
            arm_wait_timer(gossip, wait->deadline);
            return;
        }
        if (ap_queue_applied_count(gossip->queue) < wait->queued) {
            return;
        }
        more = &wait->link != last;
        list_remove(&wait->link);
        wait->done(wait);
    }
}

void gossip_wait_for_write_acks(struct gossip *gossip, struct gossip_wait *wait)
{
    reset_on_new_incarnation(gossip);
    wait->number = ap_store_last_local_write_id(gossip->store).counter;
    wait->queued = ap_queue_added_count(gossip->queue);
    wait->deadline = loop_now(gossip->controller.loop) + WAIT_FOR_PEERS;
    list_push_back(&gossip->waits, &wait->link);
    /* gossip_process_ack_waits may already have run in this loop iteration */
    arm_wait_timer(gossip, loop_now(gossip->controller.loop));
}

void gossip_ack_waits_start(struct gossip *gossip)
{
    list_init(&gossip->waits);
    gossip->waits_handler =
        (struct lanes_handler){.message = on_ack_request_or_response, .lost = on_lane_lost};
    lanes_set_handler(node_lanes(gossip->controller.edge), LANES_AP_WAIT, &gossip->waits_handler);
}

void gossip_ack_waits_stop(struct gossip *gossip)
{
    LIST_DRAIN (struct gossip_wait, wait, &gossip->waits, link) {
        wait->done(wait);
    }
    lanes_set_handler(node_lanes(gossip->controller.edge), LANES_AP_WAIT, NULL);
    loop_timer_cancel(gossip->controller.loop, &gossip->wait_timer);
    for (uint32_t node = 1; node <= NODE_ID_MAX; node++) {
        mem_free(gossip->peers[node]);
    }
}
