/* An LRU cache: stores objects by key, and evicts the least recently used objects when it
 * exceeds its size limit.
 *
 * Each object is a single allocation from the mem module that starts with a struct dns_lru_item.
 * Eviction happens only in dns_lru_trim, so an object stays valid while the response that looked
 * it up is being written. */
#ifndef DNS_DNS_LRU_H
#define DNS_DNS_LRU_H

#include "list/list.h"
#include "map/map.h"

struct dns_lru_item {
    struct map_node by_key;
    struct list by_use;
    struct bytes key; /* points into the object's own memory */
    size_t size;      /* size of the whole object in bytes */
};

struct dns_lru {
    struct map items;
    struct list by_use; /* items, least recently used first */
    struct hash_seed seed;
    size_t size;
    size_t size_max;
};

void dns_lru_init(struct dns_lru *lru, size_t size_max);
/* Frees all objects. The cache remains usable. */
void dns_lru_clear(struct dns_lru *lru);
/* Returns the item with this key and marks it as recently used, or returns NULL if there is no such
 * item. */
struct dns_lru_item *dns_lru_find(struct dns_lru *lru, struct bytes key);
/* Allocates and inserts a zeroed object of `size` bytes, with a copy of `key`. The key must not be
 * in the cache yet. */
void *dns_lru_add(struct dns_lru *lru, struct bytes key, size_t size);
/* Removes the item from the cache and frees its object. */
void dns_lru_remove(struct dns_lru *lru, struct dns_lru_item *item);
/* Evicts least recently used objects until the cache is within its size limit. The most recently
 * used object always stays, however large it is. */
void dns_lru_trim(struct dns_lru *lru);

#endif
