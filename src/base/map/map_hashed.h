/* For maps in which the hash is the key: numbers that are hashed one to one, or things that 64 bits
 * tell apart well enough.
 *
 * Place: base, beside map/map.h. */
#ifndef MAP_MAP_HASHED_H
#define MAP_MAP_HASHED_H

#include "map/map.h"

static inline bool map_hash_says_all(const struct map_node *node, const void *key)
{
    (void)node;
    (void)key;
    return true;
}

/* The node with this hash, or NULL. */
static inline struct map_node *map_find_hashed(const struct map *map, uint64_t hash)
{
    return map_find(map, hash, map_hash_says_all, NULL);
}

#endif
