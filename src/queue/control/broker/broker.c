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
struct delivery {
    const struct broker_msg *msg;
    struct broker_client *from;
    struct broker_client *outer; /* publisher of the enclosing delivery, restored afterwards */
    size_t first;                /* index in broker.matched of its first plain interest */
    size_t queues;               /* index of its first interest with a queue group */
    size_t end;
    uint64_t not_to; /* the no-echo tag that arrived with the message; see struct broker_aim */
};

/* ---- opening and closing --------------------------------------------------------------------- */

static void add_broker_metrics(struct broker *broker, struct metrics_set *set)
{
    const enum metric_id ids[] = {METRIC_BROKER_FILTERS, METRIC_BROKER_PASSED,
                                  METRIC_BROKER_DROPPED};

    const void *const metrics[] = {&broker->filters, &broker->passed, &broker->dropped};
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
    broker->self = (struct lanes_at){node_config(node)->id, node_edge_number(edge)};
    broker->edge_count = node_edge_count(node);
    struct rnd *rnd = loop_rnd(broker->loop);
    broker->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    broker->change = broker->first_change = rnd_u64(rnd) / 2;
    broker->tree = subject_tree_new(broker->seed);
    subject_tree_remember(broker->tree);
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
    loop_call_cancel(&broker->tell_watches);
    subject_tree_free(broker->tree);
    subject_tree_free(broker->watches);
    map_done(&broker->interests);
    mem_free(broker->matched);
    mem_free(broker);
    node_broker_set(edge, NULL);
}

struct broker *broker_of(struct node_edge *edge)
{
    struct broker *broker = node_broker(edge);
    CHECK(broker != NULL);
    return broker;
}

/* ---- the stack of matched interests ---------------------------------------------------------- */

static int compare_queues(const void *a, const void *b)
{
    return bytes_cmp(broker_queue_of(*(struct broker_interest *const *)a),
                     broker_queue_of(*(struct broker_interest *const *)b));
}

static inline struct delivery begin_delivery(struct broker *broker, struct broker_client *from,
                                             const struct broker_msg *msg)
{
    struct subject_found found = subject_tree_match(broker->tree, msg->subject);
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
        qsort(broker->matched + queues, end - queues, sizeof(void *), compare_queues);
    }
    const struct delivery delivery = {msg, from, broker->publisher, first, queues, end, 0};
    broker->matched_count = end;
    broker->publisher = from;
    broker->depth++;
    return delivery;
}

static inline void end_delivery(struct broker *broker, const struct delivery *delivery)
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

static inline bool offer(struct broker_sub *sub, const struct delivery *delivery)
{
    if (delivery->from == NULL || delivery->from->is_answering
            ? sub->local
            : sub->client == delivery->from && sub->client->no_echo) {
        return false;
    }
    bool is_echo = delivery->not_to != 0 && sub->client->tag == delivery->not_to;
    return !is_echo && sub->deliver(sub, delivery->msg);
}

static inline bool offer_to_all(struct broker *broker, const struct delivery *delivery)
{
    bool taken = false;
    struct broker_cursor cursor = {.outer = broker->cursor};
    broker->cursor = &cursor;
    for (size_t i = delivery->first; i < delivery->queues; i++) {
        struct list *subs = &broker->matched[i]->subs;
        for (struct list *link = subs->next; link != subs; link = cursor.next) {
            cursor.next = link->next;
            taken |= offer(CONTAINER_OF(link, struct broker_sub, link), delivery);
        }
    }
    broker->cursor = cursor.outer;
    return taken;
}

/* Offers the message to the group's members on this edge in round-robin order. True if a member
 * accepts it. */
static bool offer_to_one(struct broker_interest *interest, const struct delivery *delivery)
{
    for (uint32_t left = interest->sub_count; left > 0 && interest->sub_count > 0; left--) {
        struct list *link = list_pop_front(&interest->subs);
        list_push_back(&interest->subs, link);
        if (offer(CONTAINER_OF(link, struct broker_sub, link), delivery)) {
            return true;
        }
    }
    return false;
}

/* ---- queue groups ---------------------------------------------------------------------------- */

/* Returns the stack index just past the queue group that starts at index `first`. */
static size_t end_of_group(const struct broker *broker, size_t first, size_t end)
{
    size_t at = first + 1;
    while (at < end && compare_queues(&broker->matched[first], &broker->matched[at]) == 0) {
        at++;
    }
    return at;
}

/* Returns the edge that owns `remote`, to which a message is about to be sent. Pauses the publisher
 * if that edge has asked for backpressure. */
static inline struct broker_peer *heed_claim(struct broker *broker,
                                             const struct broker_claim *claim)
{
    if (claim->hold == claim->peer->hold) {
        broker_hold_here(broker, &claim->peer->gate);
    }
    return claim->peer;
}

/* Returns the remote interest that contains member number `member`, counting only members on other
 * edges. Returns NULL if there are not that many members. */
static const struct broker_claim *claim_of_member(const struct broker_interest *interest,
                                                  uint64_t member)
{
    LIST_FOREACH_ENTRY (const struct broker_claim, claim, &interest->claims, of_interest) {
        if (member < claim->count) {
            return claim;
        }
        member -= claim->count;
    }
    return NULL;
}

/* The members of a queue group that are candidates for a message. */
struct members {
    size_t first; /* start of the group's range in broker.matched */
    size_t end;
    bool here_only;
};

static uint64_t weight_in(const struct members *members, const struct broker_interest *interest)
{
    return members->here_only ? interest->sub_count : interest->weight;
}

/* Returns the publisher's tag if it has no_echo set, else 0. The tag is needed because a queue
 * group message can return to this edge when members elsewhere decline it. */
static uint64_t tag_against_echo(struct broker *broker, struct broker_client *from)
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
static bool offer_to_group(struct broker *broker, const struct delivery *delivery,
                           struct members members)
{
    uint64_t total = 0;
    for (size_t i = members.first; i < members.end; i++) {
        total += weight_in(&members, broker->matched[i]);
    }
    if (total == 0) {
        return false;
    }
    uint64_t member = total > 1 ? rnd_below(loop_rnd(broker->loop), total) : 0;
    size_t at = members.first;
    while (member >= weight_in(&members, broker->matched[at])) {
        member -= weight_in(&members, broker->matched[at++]);
    }
    for (size_t left = members.end - members.first; left > 0; left--) {
        struct broker_interest *interest = broker->matched[at];
        bool is_here = member < interest->sub_count;
        member = is_here ? 0 : member - interest->sub_count;
        if (is_here && offer_to_one(interest, delivery)) {
            return true;
        }
        const struct broker_claim *claim =
            members.here_only ? NULL : claim_of_member(interest, member);
        if (claim != NULL) {
            const struct broker_aim aim = {.queue = broker_queue_of(interest),
                                           .not_to = tag_against_echo(broker, delivery->from)};
            broker_pass(broker, heed_claim(broker, claim), delivery->msg, aim);
            return true;
        }
        member = 0;
        at = at + 1 < members.end ? at + 1 : members.first;
    }
    return false;
}

/* Returns the offset of `edge` in the trail of missed edges, or the trail's length if it is
 * absent. */
static size_t place_in_trail(struct bytes trail, struct lanes_at edge)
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
static const struct broker_claim *claim_after_miss(struct broker *broker, struct members members,
                                                   struct bytes trail)
{
    const struct broker_claim *chosen = NULL;
    uint8_t fewest = MISSES_MAX - 1;
    uint64_t total = 0;
    for (size_t i = members.first; i < members.end; i++) {
        LIST_FOREACH_ENTRY (const struct broker_claim, claim, &broker->matched[i]->claims,
                            of_interest) {
            size_t at = place_in_trail(trail, claim->peer->at);
            uint8_t misses = at < trail.len ? trail.data[at + 2] : 0;
            if (misses <= fewest) {
                total = (misses < fewest ? 0 : total) + claim->count;
                fewest = misses;
                chosen = rnd_below(loop_rnd(broker->loop), total) < claim->count ? claim : chosen;
            }
        }
    }
    return chosen;
}

/* Forwards a queue group message that no member on this edge accepted. If members here declined it,
 * this edge is not tried again, since they would decline again. */
static void pass_missed(struct broker *broker, const struct broker_msg *msg, struct members members,
                        struct broker_aim aim)
{
    if (aim.trail.len % TRAIL_STEP != 0 || aim.trail.len + TRAIL_STEP > UINT16_MAX) {
        return; /* malformed: no edge writes such a trail */
    }
    const struct broker_claim *claim = claim_after_miss(broker, members, aim.trail);
    if (claim == NULL) {
        return;
    }
    bool is_declined = false;
    for (size_t i = members.first; i < members.end; i++) {
        is_declined = is_declined || broker->matched[i]->sub_count > 0;
    }
    size_t at = place_in_trail(aim.trail, broker->self);
    uint8_t *trail = mem_alloc(aim.trail.len + TRAIL_STEP);
    memcpy(trail, aim.trail.data, aim.trail.len);
    trail[at] = (uint8_t)broker->self.node;
    trail[at + 1] = (uint8_t)broker->self.edge;
    trail[at + 2] = is_declined ? MISSES_MAX : (uint8_t)(trail[at + 2] + 1);
    aim.trail = bytes_of(trail, at < aim.trail.len ? aim.trail.len : at + TRAIL_STEP);
    broker_pass(broker, claim->peer, msg, aim);
    mem_free(trail);
}

/* ---- messages -------------------------------------------------------------------------------- */

static inline bool pass_to_all(struct broker *broker, const struct delivery *delivery)
{
    bool passed = false;
    broker->stamp++;
    for (size_t i = delivery->first; i < delivery->queues; i++) {
        LIST_FOREACH (link, &broker->matched[i]->claims) {
            struct broker_peer *peer =
                heed_claim(broker, CONTAINER_OF(link, struct broker_claim, of_interest));
            if (peer->stamp != broker->stamp) {
                peer->stamp = broker->stamp;
                broker_pass(broker, peer, delivery->msg, (struct broker_aim){0});
                passed = true;
            }
        }
    }
    return passed;
}

bool broker_publish(struct broker *broker, struct broker_client *from, const struct broker_msg *msg)
{
    const struct delivery delivery = begin_delivery(broker, from, msg);
    bool taken = pass_to_all(broker, &delivery);
    taken |= offer_to_all(broker, &delivery);
    for (size_t first = delivery.queues, end = 0; first < delivery.end; first = end) {
        end = end_of_group(broker, first, delivery.end);
        taken |= offer_to_group(broker, &delivery, (struct members){.first = first, .end = end});
    }
    end_delivery(broker, &delivery);
    return taken;
}

bool broker_publisher_may(struct broker *broker, struct bytes subject)
{
    struct broker_client *client = broker->publisher;
    CHECK(client != NULL);
    return client->may_publish == NULL || client->may_publish(client, subject);
}

void broker_arrived(struct broker *broker, const struct broker_msg *msg, struct broker_aim aim)
{
    struct bytes queue = aim.queue;
    struct delivery delivery = begin_delivery(broker, NULL, msg);
    delivery.not_to = aim.not_to;
    if (queue.len == 0) {
        (void)offer_to_all(broker, &delivery);
    }
    for (size_t first = delivery.queues, end = 0; queue.len > 0 && first < delivery.end;
         first = end) {
        end = end_of_group(broker, first, delivery.end);
        const struct members here = {first, end, true};
        if (bytes_eq(broker_queue_of(broker->matched[first]), queue) &&
            !offer_to_group(broker, &delivery, here)) {
            pass_missed(broker, msg, here, aim);
        }
    }
    end_delivery(broker, &delivery);
}

static struct broker_sub *sub_of_client(const struct broker_interest *interest,
                                        const struct broker_client *client)
{
    LIST_FOREACH_ENTRY (struct broker_sub, sub, &interest->subs, link) {
        if (sub->client == client) {
            return sub;
        }
    }
    return NULL;
}

void broker_tell(struct broker *broker, const struct broker_client *client,
                 const struct broker_msg *msg)
{
    const struct delivery delivery = begin_delivery(broker, NULL, msg);
    for (size_t i = delivery.first; i < delivery.end; i++) {
        struct broker_sub *sub = sub_of_client(broker->matched[i], client);
        if (sub != NULL && sub->deliver(sub, msg)) {
            break;
        }
    }
    end_delivery(broker, &delivery);
}
