/* Implements the LRU cache in which the DNS frontend keeps rendered sets and recursor
 * responses. */
#include "dns/dns_lru.h"

#include "mem/mem.h"
#include "process/process.h"

void dns_lru_init(struct dns_lru *lru, size_t size_max)
{
    *lru = (struct dns_lru){.size_max = size_max};
    list_init(&lru->by_use);
    process_random(&lru->seed, sizeof(lru->seed));
}

void dns_lru_remove(struct dns_lru *lru, struct dns_lru_item *item)
{
    map_remove(&lru->items, &item->by_key);
    list_remove(&item->by_use);
    lru->size -= item->size;
    mem_free(item);
}

static void drop_oldest_item(struct dns_lru *lru)
{
    dns_lru_remove(lru, CONTAINER_OF(lru->by_use.next, struct dns_lru_item, by_use));
}

void dns_lru_clear(struct dns_lru *lru)
{
    while (lru->items.count > 0) {
        drop_oldest_item(lru);
    }
    map_done(&lru->items);
    lru->items = (struct map){.count = 0};
}

void dns_lru_trim(struct dns_lru *lru)
{
    while (lru->size > lru->size_max && lru->items.count > 1) {
        drop_oldest_item(lru);
    }
}

static bool item_has_key(const struct map_node *node, const void *key)
{
    const struct bytes *wanted = key;
    return bytes_eq(CONTAINER_OF_CONST(node, struct dns_lru_item, by_key)->key, *wanted);
}

struct dns_lru_item *dns_lru_find(struct dns_lru *lru, struct bytes key)
{
    struct map_node *node = map_find(&lru->items, hash_bytes(lru->seed, key), item_has_key, &key);
    if (node == NULL) {
        return NULL;
    }
    struct dns_lru_item *item = CONTAINER_OF(node, struct dns_lru_item, by_key);
    list_move_to_tail(&lru->by_use, &item->by_use);
    return item;
}

void *dns_lru_add(struct dns_lru *lru, struct bytes key, size_t size)
{
    CHECK(size >= sizeof(struct dns_lru_item) && key.len > 0);
    struct dns_lru_item *item = mem_alloc(size + key.len);
    memcpy((uint8_t *)item + size, key.data, key.len);
    item->key = bytes_of((uint8_t *)item + size, key.len);
    item->size = size + key.len;
    lru->size += item->size;
    map_insert(&lru->items, &item->by_key, hash_bytes(lru->seed, key));
    list_push_back(&lru->by_use, &item->by_use);
    return item;
}
