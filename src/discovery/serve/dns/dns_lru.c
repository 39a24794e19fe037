/* Implements the LRU cache in which the DNS frontend keeps rendered sets and recursor
 * responses. */
#include "dns/dns_lru.h"

#include "mem/mem.h"
#include "process/process.h"

void dns_shelf_init(struct dns_shelf *shelf, size_t size_max)
{
    *shelf = (struct dns_shelf){.size_max = size_max};
    list_init(&shelf->by_use);
    process_random(&shelf->seed, sizeof(shelf->seed));
}

void dns_shelf_drop(struct dns_shelf *shelf, struct dns_item *item)
{
    map_remove(&shelf->items, &item->by_key);
    list_remove(&item->by_use);
    shelf->size -= item->size;
    mem_free(item);
}

static void drop_oldest_item(struct dns_shelf *shelf)
{
    dns_shelf_drop(shelf, CONTAINER_OF(shelf->by_use.next, struct dns_item, by_use));
}

void dns_shelf_clear(struct dns_shelf *shelf)
{
    while (shelf->items.count > 0) {
        drop_oldest_item(shelf);
    }
    map_done(&shelf->items);
    shelf->items = (struct map){.count = 0};
}

void dns_shelf_trim(struct dns_shelf *shelf)
{
    while (shelf->size > shelf->size_max && shelf->items.count > 1) {
        drop_oldest_item(shelf);
    }
}

static bool item_has_key(const struct map_node *node, const void *key)
{
    const struct bytes *wanted = key;
    return bytes_eq(CONTAINER_OF_CONST(node, struct dns_item, by_key)->key, *wanted);
}

struct dns_item *dns_shelf_find(struct dns_shelf *shelf, struct bytes key)
{
    struct map_node *node =
        map_find(&shelf->items, hash_bytes(shelf->seed, key), item_has_key, &key);
    if (node == NULL) {
        return NULL;
    }
    struct dns_item *item = CONTAINER_OF(node, struct dns_item, by_key);
    list_move_back(&shelf->by_use, &item->by_use);
    return item;
}

void *dns_shelf_add(struct dns_shelf *shelf, struct bytes key, size_t size)
{
    CHECK(size >= sizeof(struct dns_item) && key.len > 0);
    struct dns_item *item = mem_alloc(size + key.len);
    memcpy((uint8_t *)item + size, key.data, key.len);
    item->key = bytes_of((uint8_t *)item + size, key.len);
    item->size = size + key.len;
    shelf->size += item->size;
    map_insert(&shelf->items, &item->by_key, hash_bytes(shelf->seed, key));
    list_push_back(&shelf->by_use, &item->by_use);
    return item;
}
