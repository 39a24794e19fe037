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

static void run_interest_watch_callbacks(struct loop_call *call)
{
    struct broker *broker = CONTAINER_OF(call, struct broker, notify_watches);
    LIST_DRAIN (struct broker_interest_watch, watch, &broker->due, due) {
        watch->changed(watch);
    }
}

static void schedule_watch_callbacks(struct broker *broker, const struct broker_interest *interest)
{
    if (interest->local) {
        return;
    }
    struct subject_match_list found =
        subject_tree_select_by_filter(broker->watches, broker_interest_filter(interest));
    for (size_t i = 0; i < found.count; i++) {
        struct broker_interest_watch *watch =
            CONTAINER_OF(found.entries[i], struct broker_interest_watch, entry);
        if (!list_linked(&watch->due)) {
            list_push_back(&broker->due, &watch->due);
            loop_defer(broker->loop, &broker->notify_watches, run_interest_watch_callbacks);
        }
    }
}

void broker_watch_add(struct broker *broker, struct broker_interest_watch *watch,
                      struct bytes subject)
{
    CHECK(watch->changed != NULL && watch->entry.node == NULL);
    list_init(&watch->due);
    subject_tree_add(broker->watches, &watch->entry, subject);
}

void broker_watch_remove(struct broker *broker, struct broker_interest_watch *watch)
{
    if (watch->entry.node != NULL) {
        list_remove(&watch->due);
        subject_tree_remove(broker->watches, &watch->entry);
    }
}

bool broker_has_exact_interest(struct broker *broker, struct bytes subject)
{
    struct subject_match_list found = subject_tree_match(broker->tree, subject);
    for (size_t i = 0; i < found.count; i++) {
        const struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        if (!interest->local && bytes_eq(subject, broker_interest_filter(interest))) {
            return true;
        }
    }
    return false;
}

bool broker_has_interest(struct broker *broker, struct bytes subject, struct bytes queue)
{
    struct subject_match_list found = subject_tree_match(broker->tree, subject);
    for (size_t i = 0; i < found.count; i++) {
        const struct broker_interest *interest =
            CONTAINER_OF(found.entries[i], struct broker_interest, entry);
        if (!interest->local &&
            (queue.len == 0 || bytes_eq(queue, broker_interest_queue_group(interest)))) {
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
    return interest->local == key->local &&
           bytes_eq(broker_interest_filter(interest), key->filter) &&
           bytes_eq(broker_interest_queue_group(interest), key->queue);
}

/* Finds or creates the interest for `key`. The caller must call remove_interest_if_unused
 * afterwards, in case it was created. */
static struct broker_interest *get_or_create_interest(struct broker *broker,
                                                      struct interest_key key)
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
    list_init(&interest->remotes);
    list_init(&interest->link);
    map_insert(&broker->interests, &interest->by_name, hash);
    subject_tree_add(broker->tree, &interest->entry, key.filter);
    schedule_watch_callbacks(broker, interest);
    return interest;
}

/* Removes the interest if no edge subscribes to it any more. */
static void remove_interest_if_unused(struct broker *broker, struct broker_interest *interest)
{
    if (interest->weight == 0) {
        schedule_watch_callbacks(broker, interest);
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
static size_t interest_memory_cost(const struct broker_interest *interest)
{
    return 128 + 3 * (size_t)interest->filter_len + 4 * (size_t)interest->queue_len +
           subject_tree_memory_cost(broker_interest_filter(interest));
}

/* ---- subscriptions --------------------------------------------------------------------------- */

/* Announces a changed subscription count to other edges and makes the client wait for their
 * confirmation. For plain subscriptions, other edges learn only whether any exist. */
static void announce_sub_change(struct broker *broker, struct broker_sub *sub, bool first_or_last)
{
    const struct broker_interest *interest = sub->interest;
    if (interest->local) {
        return;
    }
    if (first_or_last || interest->queue_len > 0) {
        broker_announce_interest(broker, interest);
    }
    sub->client->change = broker->change;
    sub->client->may_wait = true;
}

enum err broker_subscribe(struct broker *broker, struct broker_sub *sub, struct bytes filter,
                          struct bytes queue)
{
    CHECK(sub->interest == NULL && sub->client != NULL && sub->deliver != NULL);
    if (filter.len > BROKER_SUBJECT_MAX || queue.len > BROKER_SUBJECT_MAX ||
        !subject_is_filter(subject_strip_system_prefix(filter))) {
        return ERR_BAD_INPUT;
    }
    struct broker_interest *interest =
        get_or_create_interest(broker, (struct interest_key){filter, queue, sub->local});
    bool first = interest->sub_count == 0;
    if (first && !interest->local) {
        if (broker->own_cost + interest_memory_cost(interest) > OWN_COST_MAX) {
            remove_interest_if_unused(broker, interest);
            return ERR_FULL;
        }
        broker->own_cost += interest_memory_cost(interest);
        list_push_back(&broker->own, &interest->link);
    }
    /* Insert at the front, which a delivery in progress has already passed. */
    list_push_front(&interest->subs, &sub->link);
    sub->interest = interest;
    interest->sub_count++;
    interest->weight++;
    announce_sub_change(broker, sub, first);
    remove_interest_if_unused(broker, interest);
    return ERR_OK;
}

void broker_unsubscribe(struct broker *broker, struct broker_sub *sub)
{
    struct broker_interest *interest = sub->interest;
    if (interest == NULL) {
        return;
    }
    for (struct broker_sub_cursor *cursor = broker->cursor; cursor != NULL;
         cursor = cursor->outer) {
        if (cursor->next == &sub->link) {
            cursor->next = sub->link.next;
        }
    }
    list_remove(&sub->link);
    interest->sub_count--;
    interest->weight--;
    bool last = interest->sub_count == 0;
    if (last && !interest->local) {
        broker->own_cost -= interest_memory_cost(interest);
        list_remove(&interest->link);
    }
    announce_sub_change(broker, sub, last);
    sub->interest = NULL;
    remove_interest_if_unused(broker, interest);
}

struct bytes broker_sub_filter(const struct broker_sub *sub)
{
    return broker_interest_filter(sub->interest);
}

struct bytes broker_sub_queue_group(const struct broker_sub *sub)
{
    return broker_interest_queue_group(sub->interest);
}

/* ---- remote interests ------------------------------------------------------------------------ */

static void set_remote_sub_count(struct broker *broker, struct broker_remote_interest *remote,
                                 uint32_t count)
{
    struct broker_interest *interest = remote->interest;
    interest->weight = interest->weight - remote->count + count;
    remote->count = count;
    remote->round = remote->peer->round;
    if (count == 0) {
        list_remove(&remote->of_interest);
        list_remove(&remote->of_peer);
        mem_free(remote);
    }
    remove_interest_if_unused(broker, interest);
}

void broker_set_remote_interest(struct broker *broker, struct broker_peer_thread *peer,
                                struct bytes filter, struct bytes queue, uint32_t count)
{
    struct broker_interest *interest =
        get_or_create_interest(broker, (struct interest_key){filter, queue, false});
    LIST_FOREACH_ENTRY (struct broker_remote_interest, remote, &interest->remotes, of_interest) {
        if (remote->peer == peer) {
            set_remote_sub_count(broker, remote, count);
            return;
        }
    }
    struct broker_remote_interest *remote = mem_alloc(sizeof(*remote));
    remote->interest = interest;
    remote->peer = peer;
    list_push_back(&interest->remotes, &remote->of_interest);
    list_push_back(&peer->remotes, &remote->of_peer);
    set_remote_sub_count(broker, remote, count);
}

void broker_drop_stale_interests(struct broker *broker, struct broker_peer_thread *peer)
{
    LIST_FOREACH_ENTRY_SAFE (struct broker_remote_interest, remote, &peer->remotes, of_peer) {
        if (remote->round != peer->round) {
            set_remote_sub_count(broker, remote, 0);
        }
    }
}
