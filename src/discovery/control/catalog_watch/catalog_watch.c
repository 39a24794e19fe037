/* Collects the keys of changed catalog instances from the feed, without duplicates, for one
 * reader. */
#include "catalog_watch/catalog_watch.h"

#include "mem/mem.h"
#include "rnd/rnd.h"

static struct catalog_watch_due *add_changed_key_entry(struct bytes key, struct list *into)
{
    struct catalog_watch_due *due = mem_alloc(sizeof(*due) + key.len);
    due->len = key.len;
    memcpy(due->key, key.data, key.len);
    list_push_back(into, &due->link);
    return due;
}

void catalog_watch_queue_service(struct bytes key, struct list *into)
{
    struct catalog_watch_due *due = add_changed_key_entry(key, into);
    due->instance_key.service = bytes_of(due->key, due->len);
}

void catalog_watch_drop(struct list *all)
{
    for (struct list *link; (link = list_pop_front(all)) != NULL;) {
        mem_free(CONTAINER_OF(link, struct catalog_watch_due, link));
    }
}

static bool changed_entry_has_key(const struct map_node *node, const void *key)
{
    const struct catalog_watch_due *due =
        CONTAINER_OF_CONST(node, struct catalog_watch_due, by_key);
    return bytes_eq(bytes_of(due->key, due->len), *(const struct bytes *)key);
}

static void mark_all_instances_changed(struct catalog_watch *catalog_watch)
{
    catalog_watch->all_due = true;
    catalog_watch->due(catalog_watch);
}

static void on_instance_key_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct catalog_watch *catalog_watch =
        CONTAINER_OF(watch, struct catalog_watch, of_instance_keys);
    if (catalog_watch->all_due || change->below ||
        catalog_watch->by_key.count == CATALOG_WATCH_MAX) {
        mark_all_instances_changed(catalog_watch);
        return;
    }
    uint64_t hash = hash_bytes(catalog_watch->seed, change->key);
    if (map_find(&catalog_watch->by_key, hash, changed_entry_has_key, &change->key) == NULL) {
        struct catalog_watch_due *due = add_changed_key_entry(change->key, &catalog_watch->waiting);
        due->instance_key = catalog_instance_key_parse(bytes_of(due->key, due->len));
        map_insert(&catalog_watch->by_key, &due->by_key, hash);
    }
    catalog_watch->due(catalog_watch);
}

static void on_member_changed(struct node_watch *watch, const struct apply_change *change)
{
    if (!external_node_is_changed(change)) {
        mark_all_instances_changed(CONTAINER_OF(watch, struct catalog_watch, of_members));
    }
}

static void on_node_event(struct node_listener *listener, enum node_event event)
{
    if (event == NODE_EVENT_LAGGED) {
        mark_all_instances_changed(CONTAINER_OF(listener, struct catalog_watch, listener));
    }
}

bool catalog_watch_has_changes(const struct catalog_watch *catalog_watch)
{
    return catalog_watch->all_due || !list_empty(&catalog_watch->waiting);
}

bool catalog_watch_take(struct catalog_watch *catalog_watch, struct list *into)
{
    bool all_due = catalog_watch->all_due;
    catalog_watch->all_due = false;
    map_done(&catalog_watch->by_key);
    if (all_due) {
        catalog_watch_drop(&catalog_watch->waiting);
    }
    for (struct list *link; (link = list_pop_front(&catalog_watch->waiting)) != NULL;) {
        list_push_back(into, link);
    }
    return all_due;
}

enum err catalog_watch_open(struct catalog_watch *catalog_watch, struct node_edge *edge)
{
    struct rnd *rnd = loop_rnd(node_edge_loop(edge));
    const struct bytes all = {NULL, 0};
    catalog_watch->edge = edge;
    catalog_watch->all_due = true;
    catalog_watch->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    catalog_watch->of_instance_keys =
        (struct node_watch){.changed = on_instance_key_changed, .group = CATALOG_GROUP};
    catalog_watch->of_members =
        (struct node_watch){.changed = on_member_changed, .group = CATALOG_GROUP};
    catalog_watch->listener.event = on_node_event;
    list_init(&catalog_watch->waiting);
    node_listen(edge, &catalog_watch->listener);
    TRY(node_watch_add(edge, &catalog_watch->of_instance_keys, TABLE_PLACES, all, true));
    return node_watch_add(edge, &catalog_watch->of_members, TABLE_MEMBERS, all, true);
}

void catalog_watch_close(struct catalog_watch *catalog_watch)
{
    node_watch_remove(catalog_watch->edge, &catalog_watch->of_instance_keys);
    node_watch_remove(catalog_watch->edge, &catalog_watch->of_members);
    node_unlisten(catalog_watch->edge, &catalog_watch->listener);
    catalog_watch_drop(&catalog_watch->waiting);
    map_done(&catalog_watch->by_key);
}
