/* Opens and closes an edge thread's broker, and routes each message to its subscribers.
 *
 * The interests that match a subject are copied onto a stack before any callback runs. An interest
 * that is removed during delivery is freed only after the outermost message is done. Subscriber
 * callbacks may therefore call any broker function. */
#include "broker/broker.h"

#include "broker/broker_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* How often one edge may fail to deliver the same queue group message. An edge is retried
     * because it may have new members by then. */
    MISSES_MAX = 8,
    TRAIL_STEP = 3
};

static_assert(NODE_ID_MAX <= UINT8_MAX, "a trail has a byte for a node");

/* The state of one message while it is being delivered. */
struct message_delivery {
    const struct broker_msg *msg;
    struct broker_client *from;
    struct broker_client *outer; /* publisher of the enclosing delivery, restored afterwards */
    size_t first;                /* index in broker.matched of its first plain interest */
    size_t queues;               /* index of its first interest with a queue group */
    size_t end;
    /* the no-echo tag that arrived with the message; see struct broker_forwarded_msg_recipients */
    uint64_t no_echo_tag;
};

/* ---- opening and closing --------------------------------------------------------------------- */

static void add_broker_metrics(struct broker *broker, struct metrics_set *set)
{
    const enum metric_id ids[] = {METRIC_BROKER_FILTERS, METRIC_BROKER_PASSED,
                                  METRIC_BROKER_DROPPED};

    const void *const metrics[] = {&broker->filters, &broker->forwarded, &broker->dropped};
    (void)snprintf(broker->labels, sizeof(broker->labels), "edge=\"%u\"", broker->self.edge);
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        broker->entries[i] = metric_of(ids[i]);
        broker->entries[i].labels = broker->labels;
        broker->entries[i].metric = metrics[i];
        metrics_add(set, &broker->entries[i]);
    }
}

void broker_open(struct node_edge *edge)
{
    struct node *node = node_edge_node(edge);
    struct broker *broker = mem_alloc(sizeof(*broker));
    broker->node = node;
    broker->loop = node_edge_loop(edge);
    broker->lanes = node_lanes(edge);
    broker->self =
        (struct lanes_node_thread_address){node_config(node)->id, node_edge_number(edge)};
    broker->edge_count = node_edge_count(node);
    struct rnd *rnd = loop_rnd(broker->loop);
    broker->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    broker->change = broker->first_change = rnd_u64(rnd) / 2;
    broker->tree = subject_tree_new(broker->seed);
    subject_tree_enable_cache(broker->tree);
    broker->watches = subject_tree_new(broker->seed);
    list_init(&broker->own);
    list_init(&broker->due);
    list_init(&broker->dead);
    add_broker_metrics(broker, node_metrics(node));
    node_broker_set(edge, broker);
    broker_peers_open(broker);
}

void broker_close(struct node_edge *edge)
{
    struct broker *broker = node_broker(edge);
    if (broker == NULL) {
        return;
    }
    broker_peers_close(broker);
    CHECK(broker->depth == 0 && broker->interests.count == 0);
    for (size_t i = 0; i < COUNT_OF(broker->entries); i++) {
        list_remove(&broker->entries[i].link);
    }
    loop_call_cancel(&broker->notify_watches);
    subject_tree_free(broker->tree);
    subject_tree_free(broker->watches);
    map_done(&broker->interests);
    mem_free(broker->matched);
    mem_free(broker);
    node_broker_set(edge, NULL);
}

struct broker *broker_of_edge(struct node_edge *edge)
{
    struct broker *broker = node_broker(edge);
    CHECK(broker != NULL);
    return broker;
}

/* ---- the stack of matched interests ---------------------------------------------------------- */

static int compare_queue_names(const void *a, const void *b)
{
    return bytes_cmp(broker_interest_queue_group(*(struct broker_interest *const *)a),
                     broker_interest_queue_group(*(struct broker_interest *const *)b));
}

static inline struct message_delivery
begin_delivery(struct broker *broker, struct broker_client *from, const struct broker_msg *msg)
{
    struct subject_match_list found = subject_tree_match(broker->tree, msg->subject);
    size_t first = broker->matched_count;
    size_t end = first + found.count;
    if (end > broker->matched_cap) {
        broker->matched_cap = 2 * end;
        broker->matched = mem_resize(broker->matched, broker->matched_cap * sizeof(void *));
    }
    size_t plain = first;
    size_t queues = end;
    for (size_t i = 0; i < found.count; i++) {
        struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        broker->matched[interest->queue_len == 0 ? plain++ : --queues] = interest;
    }
    if (end - queues > 1) {
        qsort(broker->matched + queues, end - queues, sizeof(void *), compare_queue_names);
    }
    const struct message_delivery delivery = {msg, from, broker->publisher, first, queues, end, 0};
    broker->matched_count = end;
    broker->publisher = from;
    broker->depth++;
    return delivery;
}

static inline void end_delivery(struct broker *broker, const struct message_delivery *delivery)
{
    broker->matched_count = delivery->first;
    broker->publisher = delivery->outer;
    broker->depth--;
    struct list *link = NULL;
    while (broker->depth == 0 && (link = list_pop_front(&broker->dead)) != NULL) {
        mem_free(CONTAINER_OF(link, struct broker_interest, link));
    }
}

/* ---- subscriptions of this edge -------------------------------------------------------------- */

static inline bool offer_to_sub(struct broker_sub *sub, const struct message_delivery *delivery)
{
    if (delivery->from == NULL || delivery->from->is_answering
            ? sub->local
            : sub->client == delivery->from && sub->client->no_echo) {
        return false;
    }
    bool is_echo = delivery->no_echo_tag != 0 && sub->client->tag == delivery->no_echo_tag;
    return !is_echo && sub->deliver(sub, delivery->msg);
}

static inline bool deliver_to_plain_subs(struct broker *broker,
                                         const struct message_delivery *delivery)
{
    bool taken = false;
    struct broker_sub_cursor cursor = {.outer = broker->cursor};
    broker->cursor = &cursor;
    for (size_t i = delivery->first; i < delivery->queues; i++) {
        struct list *subs = &broker->matched[i]->subs;
        for (struct list *link = subs->next; link != subs; link = cursor.next) {
            cursor.next = link->next;
            taken |= offer_to_sub(CONTAINER_OF(link, struct broker_sub, link), delivery);
        }
    }
    broker->cursor = cursor.outer;
    return taken;
}

/* Offers the message to the group's members on this edge in round-robin order. True if a member
 * accepts it. */
static bool offer_to_local_member(struct broker_interest *interest,
                                  const struct message_delivery *delivery)
{
    for (uint32_t left = interest->sub_count; left > 0 && interest->sub_count > 0; left--) {
        struct list *link = list_pop_front(&interest->subs);
        list_push_back(&interest->subs, link);
        if (offer_to_sub(CONTAINER_OF(link, struct broker_sub, link), delivery)) {
            return true;
        }
    }
    return false;
}

/* ---- queue groups ---------------------------------------------------------------------------- */

/* Returns the stack index just past the queue group that starts at index `first`. */
static size_t queue_group_end_index(const struct broker *broker, size_t first, size_t end)
{
    size_t at = first + 1;
    while (at < end && compare_queue_names(&broker->matched[first], &broker->matched[at]) == 0) {
        at++;
    }
    return at;
}

/* Returns the edge that owns `remote`, to which a message is about to be sent. Pauses the publisher
 * if that edge has asked for backpressure. */
static inline struct broker_peer_thread *
pause_publisher_if_peer_paused(struct broker *broker, const struct broker_remote_interest *remote)
{
    if (remote->hold == remote->peer->hold) {
        broker_pause_local_publisher(broker, &remote->peer->gate);
    }
    return remote->peer;
}

/* Returns the remote interest that contains member number `member`, counting only members on other
 * edges. Returns NULL if there are not that many members. */
static const struct broker_remote_interest *
find_remote_member(const struct broker_interest *interest, uint64_t member)
{
    LIST_FOREACH_ENTRY (const struct broker_remote_interest, remote, &interest->remotes,
                        of_interest) {
        if (member < remote->count) {
            return remote;
        }
        member -= remote->count;
    }
    return NULL;
}

/* The members of a queue group that are candidates for a message. */
struct queue_group_range {
    size_t first; /* start of the group's range in broker.matched */
    size_t end;
    bool here_only;
};

static uint64_t count_candidate_members(const struct queue_group_range *members,
                                        const struct broker_interest *interest)
{
    return members->here_only ? interest->sub_count : interest->weight;
}

/* Returns the publisher's tag if it has no_echo set, else 0. The tag is needed because a queue
 * group message can return to this edge when members elsewhere decline it. */
static uint64_t get_or_assign_no_echo_tag(struct broker *broker, struct broker_client *from)
{
    if (from == NULL || !from->no_echo) {
        return 0;
    }
    if (from->tag == 0) {
        from->tag = rnd_u64(loop_rnd(broker->loop)) | 1;
    }
    return from->tag;
}

/* Offers the message to a random member of the queue group; members on all edges are equally
 * likely. If the members on this edge decline, any other member is tried. */
static bool deliver_to_queue_group(struct broker *broker, const struct message_delivery *delivery,
                                   struct queue_group_range members)
{
    uint64_t total = 0;
    for (size_t i = members.first; i < members.end; i++) {
        total += count_candidate_members(&members, broker->matched[i]);
    }
    if (total == 0) {
        return false;
    }
    uint64_t member = total > 1 ? rnd_below(loop_rnd(broker->loop), total) : 0;
    size_t at = members.first;
    while (member >= count_candidate_members(&members, broker->matched[at])) {
        member -= count_candidate_members(&members, broker->matched[at++]);
    }
    for (size_t left = members.end - members.first; left > 0; left--) {
        struct broker_interest *interest = broker->matched[at];
        bool is_here = member < interest->sub_count;
        member = is_here ? 0 : member - interest->sub_count;
        if (is_here && offer_to_local_member(interest, delivery)) {
            return true;
        }
        const struct broker_remote_interest *remote =
            members.here_only ? NULL : find_remote_member(interest, member);
        if (remote != NULL) {
            const struct broker_forwarded_msg_recipients recipients = {
                .queue = broker_interest_queue_group(interest),
                .no_echo_tag = get_or_assign_no_echo_tag(broker, delivery->from)};
            broker_forward(broker, pause_publisher_if_peer_paused(broker, remote), delivery->msg,
                           recipients);
            return true;
        }
        member = 0;
        at = at + 1 < members.end ? at + 1 : members.first;
    }
    return false;
}

/* Returns the offset of `edge` in the trail of missed edges, or the trail's length if it is
 * absent. */
static size_t find_thread_in_tried_list(struct bytes trail, struct lanes_node_thread_address edge)
{
    size_t at = 0;
    while (at < trail.len && (trail.data[at] != edge.node || trail.data[at + 1] != edge.edge)) {
        at += TRAIL_STEP;
    }
    return at;
}

/* Picks a random member among the edges that have failed to deliver the message least often, so
 * that every edge is tried before any is retried. Returns NULL if all edges have reached
 * MISSES_MAX. */
static const struct broker_remote_interest *
pick_queue_member_for_retry(struct broker *broker, struct queue_group_range members,
                            struct bytes trail)
{
    const struct broker_remote_interest *chosen = NULL;
    uint8_t fewest = MISSES_MAX - 1;
    uint64_t total = 0;
    for (size_t i = members.first; i < members.end; i++) {
        LIST_FOREACH_ENTRY (const struct broker_remote_interest, remote,
                            &broker->matched[i]->remotes, of_interest) {
            size_t at = find_thread_in_tried_list(trail, remote->peer->at);
            uint8_t misses = at < trail.len ? trail.data[at + 2] : 0;
            if (misses <= fewest) {
                total = (misses < fewest ? 0 : total) + remote->count;
                fewest = misses;
                chosen = rnd_below(loop_rnd(broker->loop), total) < remote->count ? remote : chosen;
            }
        }
    }
    return chosen;
}

/* Forwards a queue group message that no member on this edge accepted. If members here declined it,
 * this edge is not tried again, since they would decline again. */
static void retry_queue_msg_on_other_thread(struct broker *broker, const struct broker_msg *msg,
                                            struct queue_group_range members,
                                            struct broker_forwarded_msg_recipients recipients)
{
    if (recipients.trail.len % TRAIL_STEP != 0 || recipients.trail.len + TRAIL_STEP > UINT16_MAX) {
        return; /* malformed: no edge writes such a trail */
    }
    const struct broker_remote_interest *remote =
        pick_queue_member_for_retry(broker, members, recipients.trail);
    if (remote == NULL) {
        return;
    }
    bool is_declined = false;
    for (size_t i = members.first; i < members.end; i++) {
        is_declined = is_declined || broker->matched[i]->sub_count > 0;
    }
    size_t at = find_thread_in_tried_list(recipients.trail, broker->self);
    uint8_t *trail = mem_alloc(recipients.trail.len + TRAIL_STEP);
    memcpy(trail, recipients.trail.data, recipients.trail.len);
    trail[at] = (uint8_t)broker->self.node;
    trail[at + 1] = (uint8_t)broker->self.edge;
    trail[at + 2] = is_declined ? MISSES_MAX : (uint8_t)(trail[at + 2] + 1);
    recipients.trail =
        bytes_of(trail, at < recipients.trail.len ? recipients.trail.len : at + TRAIL_STEP);
    broker_forward(broker, remote->peer, msg, recipients);
    mem_free(trail);
}

/* ---- messages -------------------------------------------------------------------------------- */

static inline bool forward_to_interested_peers(struct broker *broker,
                                               const struct message_delivery *delivery)
{
    bool passed = false;
    broker->stamp++;
    for (size_t i = delivery->first; i < delivery->queues; i++) {
        LIST_FOREACH (link, &broker->matched[i]->remotes) {
            struct broker_peer_thread *peer = pause_publisher_if_peer_paused(
                broker, CONTAINER_OF(link, struct broker_remote_interest, of_interest));
            if (peer->stamp != broker->stamp) {
                peer->stamp = broker->stamp;
                broker_forward(broker, peer, delivery->msg,
                               (struct broker_forwarded_msg_recipients){0});
                passed = true;
            }
        }
    }
    return passed;
}

bool broker_publish(struct broker *broker, struct broker_client *from, const struct broker_msg *msg)
{
    const struct message_delivery delivery = begin_delivery(broker, from, msg);
    bool taken = forward_to_interested_peers(broker, &delivery);
    taken |= deliver_to_plain_subs(broker, &delivery);
    for (size_t first = delivery.queues, end = 0; first < delivery.end; first = end) {
        end = queue_group_end_index(broker, first, delivery.end);
        taken |= deliver_to_queue_group(broker, &delivery,
                                        (struct queue_group_range){.first = first, .end = end});
    }
    end_delivery(broker, &delivery);
    return taken;
}

bool broker_publisher_may_publish(struct broker *broker, struct bytes subject)
{
    struct broker_client *client = broker->publisher;
    CHECK(client != NULL);
    return client->may_publish == NULL || client->may_publish(client, subject);
}

bool broker_publisher_may_claim(struct broker *broker, struct bytes filter)
{
    struct broker_client *client = broker->publisher;
    CHECK(client != NULL);
    return client->may_claim == NULL || client->may_claim(client, filter);
}

bool broker_publisher_is_isolated(struct broker *broker, struct bytes *ret_needs)
{
    struct broker_client *client = broker->publisher;
    return client != NULL && client->is_isolated != NULL && client->is_isolated(client, ret_needs);
}

void broker_report_stream_use(struct broker *broker, uint64_t id, struct bytes stream,
                              bool is_consumer)
{
    struct broker_client *client = broker->publisher;
    if (client != NULL && client->on_stream_use != NULL) {
        client->on_stream_use(client, id, stream, is_consumer);
    }
}

void broker_deliver_forwarded(struct broker *broker, const struct broker_msg *msg,
                              struct broker_forwarded_msg_recipients recipients)
{
    struct bytes queue = recipients.queue;
    struct message_delivery delivery = begin_delivery(broker, NULL, msg);
    delivery.no_echo_tag = recipients.no_echo_tag;
    if (queue.len == 0) {
        (void)deliver_to_plain_subs(broker, &delivery);
    }
    for (size_t first = delivery.queues, end = 0; queue.len > 0 && first < delivery.end;
         first = end) {
        end = queue_group_end_index(broker, first, delivery.end);
        const struct queue_group_range here = {first, end, true};
        if (bytes_eq(broker_interest_queue_group(broker->matched[first]), queue) &&
            !deliver_to_queue_group(broker, &delivery, here)) {
            retry_queue_msg_on_other_thread(broker, msg, here, recipients);
        }
    }
    end_delivery(broker, &delivery);
}

static struct broker_sub *find_client_subscription(const struct broker_interest *interest,
                                                   const struct broker_client *client)
{
    LIST_FOREACH_ENTRY (struct broker_sub, sub, &interest->subs, link) {
        if (sub->client == client) {
            return sub;
        }
    }
    return NULL;
}

void broker_deliver_to_client(struct broker *broker, const struct broker_client *client,
                              const struct broker_msg *msg)
{
    const struct message_delivery delivery = begin_delivery(broker, NULL, msg);
    for (size_t i = delivery.first; i < delivery.end; i++) {
        struct broker_sub *sub = find_client_subscription(broker->matched[i], client);
        if (sub != NULL && sub->deliver(sub, msg)) {
            break;
        }
    }
    end_delivery(broker, &delivery);
}
