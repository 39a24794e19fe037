/* Tracks the broker's interests: the subscriptions of this edge, those announced by other edges
 * (remote interests), and watches on them.
 *
 * Each edge limits its own interests, which also limits the memory that other edges spend on it. */
#include "broker/broker_priv.h"

#include "mem/mem.h"

enum {
    OWN_COST_MAX = 128 * 1024 * 1024
};

struct interest_key {
    struct bytes filter;
    struct bytes queue;
    bool local;
};

/* ---- watches --------------------------------------------------------------------------------- */

static void on_watches_due(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, tell_watches);
    LIST_DRAIN (struct broker_watch, watch, &broker->due, due) {
        watch->changed(watch);
    }
}

static void stir_watches(struct broker *broker, const struct broker_interest *interest)
{
    if (interest->local) {
        return;
    }
    struct subject_found found = subject_tree_under(broker->watches, broker_filter_of(interest));
    for (size_t i = 0; i < found.count; i++) {
        struct broker_watch *watch = CONTAINER_OF(found.entries[i], struct broker_watch, entry);
        if (!list_linked(&watch->due)) {
            list_push_back(&broker->due, &watch->due);
            loop_defer(broker->loop, &broker->tell_watches, on_watches_due);
        }
    }
}

void broker_watch_add(struct broker *broker, struct broker_watch *watch, struct bytes subject)
{
    CHECK(watch->changed != NULL && watch->entry.node == NULL);
    list_init(&watch->due);
    subject_tree_add(broker->watches, &watch->entry, subject);
}

void broker_watch_remove(struct broker *broker, struct broker_watch *watch)
{
    if (watch->entry.node != NULL) {
        list_remove(&watch->due);
        subject_tree_remove(broker->watches, &watch->entry);
    }
}

bool broker_has_interest(struct broker *broker, struct bytes subject, struct bytes queue)
{
    struct subject_found found = subject_tree_match(broker->tree, subject);
    for (size_t i = 0; i < found.count; i++) {
        const struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        if (!interest->local && (queue.len == 0 || bytes_eq(queue, broker_queue_of(interest)))) {
            return true;
        }
    }
    return false;
}

/* ---- interests ------------------------------------------------------------------------------- */

static bool has_interest_key(const struct map_node *node, const void *wanted)
{
    const struct broker_interest *interest =
        CONTAINER_OF_CONST(node, struct broker_interest, by_name);
    const struct interest_key *key = wanted;
    return interest->local == key->local && bytes_eq(broker_filter_of(interest), key->filter) &&
           bytes_eq(broker_queue_of(interest), key->queue);
}

/* Finds or creates the interest for `key`. The caller must call settle_interest afterwards, in case
 * it was created. */
static struct broker_interest *obtain_interest(struct broker *broker, struct interest_key key)
{
    uint64_t hash = hash_bytes(broker->seed, key.filter) + 3 * hash_bytes(broker->seed, key.queue);
    struct map_node *node = map_find(&broker->interests, hash, has_interest_key, &key);
    if (node != NULL) {
        return CONTAINER_OF(node, struct broker_interest, by_name);
    }
    struct broker_interest *interest =
        mem_alloc(sizeof(*interest) + key.filter.len + key.queue.len);
    interest->filter_len = (uint16_t)key.filter.len;
    interest->queue_len = (uint16_t)key.queue.len;
    interest->local = key.local;
    memcpy(interest->text, key.filter.data, key.filter.len);
    bytes_copy(interest->text + key.filter.len, key.queue);
    list_init(&interest->subs);
    list_init(&interest->claims);
    list_init(&interest->link);
    map_insert(&broker->interests, &interest->by_name, hash);
    subject_tree_add(broker->tree, &interest->entry, key.filter);
    stir_watches(broker, interest);
    return interest;
}

/* Removes the interest if no edge subscribes to it any more. */
static void settle_interest(struct broker *broker, struct broker_interest *interest)
{
    if (interest->weight == 0) {
        stir_watches(broker, interest);
        subject_tree_remove(broker->tree, &interest->entry);
        map_remove(&broker->interests, &interest->by_name);
        if (broker->depth > 0) {
            list_push_back(&broker->dead, &interest->link);
        } else {
            mem_free(interest);
        }
    }
    metric_gauge_set(&broker->filters, (int64_t)broker->interests.count);
}

/* Returns an upper bound on the bytes that the interest uses on each edge. Its text is weighted
 * more heavily, so that the full list sent with HELLO stays small. */
static size_t cost_of_interest(const struct broker_interest *interest)
{
    return 128 + 3 * (size_t)interest->filter_len + 4 * (size_t)interest->queue_len +
           subject_tree_weight(broker_filter_of(interest));
}

/* ---- subscriptions --------------------------------------------------------------------------- */

/* Announces a changed subscription count to other edges and makes the client wait for their
 * confirmation. For plain subscriptions, other edges learn only whether any exist. */
static void note_sub_change(struct broker *broker, struct broker_sub *sub, bool first_or_last)
{
    const struct broker_interest *interest = sub->interest;
    if (interest->local) {
        return;
    }
    if (first_or_last || interest->queue_len > 0) {
        broker_announce(broker, interest);
    }
    sub->client->change = broker->change;
    sub->client->may_wait = true;
}

enum err broker_subscribe(struct broker *broker, struct broker_sub *sub, struct bytes filter,
                          struct bytes queue)
{
    CHECK(sub->interest == NULL && sub->client != NULL && sub->deliver != NULL);
    if (filter.len > BROKER_SUBJECT_MAX || queue.len > BROKER_SUBJECT_MAX ||
        !subject_is_filter(filter)) {
        return ERR_BAD_INPUT;
    }
    struct broker_interest *interest =
        obtain_interest(broker, (struct interest_key){filter, queue, sub->local});
    bool first = interest->sub_count == 0;
    if (first && !interest->local) {
        if (broker->own_cost + cost_of_interest(interest) > OWN_COST_MAX) {
            settle_interest(broker, interest);
            return ERR_FULL;
        }
        broker->own_cost += cost_of_interest(interest);
        list_push_back(&broker->own, &interest->link);
    }
    /* Insert at the front, which a delivery in progress has already passed. */
    list_push_front(&interest->subs, &sub->link);
    sub->interest = interest;
    interest->sub_count++;
    interest->weight++;
    note_sub_change(broker, sub, first);
    settle_interest(broker, interest);
    return ERR_OK;
}

void broker_unsubscribe(struct broker *broker, struct broker_sub *sub)
{
    struct broker_interest *interest = sub->interest;
    if (interest == NULL) {
        return;
    }
    for (struct broker_cursor *cursor = broker->cursor; cursor != NULL; cursor = cursor->outer) {
        if (cursor->next == &sub->link) {
            cursor->next = sub->link.next;
        }
    }
    list_remove(&sub->link);
    interest->sub_count--;
    interest->weight--;
    bool last = interest->sub_count == 0;
    if (last && !interest->local) {
        broker->own_cost -= cost_of_interest(interest);
        list_remove(&interest->link);
    }
    note_sub_change(broker, sub, last);
    sub->interest = NULL;
    settle_interest(broker, interest);
}

struct bytes broker_sub_filter(const struct broker_sub *sub)
{
    return broker_filter_of(sub->interest);
}

struct bytes broker_sub_queue(const struct broker_sub *sub)
{
    return broker_queue_of(sub->interest);
}

/* ---- remote interests ------------------------------------------------------------------------ */

static void count_claim(struct broker *broker, struct broker_claim *claim, uint32_t count)
{
    struct broker_interest *interest = claim->interest;
    interest->weight = interest->weight - claim->count + count;
    claim->count = count;
    claim->round = claim->peer->round;
    if (count == 0) {
        list_remove(&claim->of_interest);
        list_remove(&claim->of_peer);
        mem_free(claim);
    }
    settle_interest(broker, interest);
}

void broker_claim_set(struct broker *broker, struct broker_peer *peer, struct bytes filter,
                      struct bytes queue, uint32_t count)
{
    struct broker_interest *interest =
        obtain_interest(broker, (struct interest_key){filter, queue, false});
    LIST_FOREACH_ENTRY (struct broker_claim, claim, &interest->claims, of_interest) {
        if (claim->peer == peer) {
            count_claim(broker, claim, count);
            return;
        }
    }
    struct broker_claim *claim = mem_alloc(sizeof(*claim));
    claim->interest = interest;
    claim->peer = peer;
    list_push_back(&interest->claims, &claim->of_interest);
    list_push_back(&peer->claims, &claim->of_peer);
    count_claim(broker, claim, count);
}

void broker_claims_sweep(struct broker *broker, struct broker_peer *peer)
{
    LIST_FOREACH_ENTRY_SAFE (struct broker_claim, claim, &peer->claims, of_peer) {
        if (claim->round != peer->round) {
            count_claim(broker, claim, 0);
        }
    }
}
