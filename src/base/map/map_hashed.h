/* Provides lookup for maps in which the hash itself is the key. This suits integers that are hashed
 * one-to-one, and objects for which a 64-bit hash collision is unlikely enough. Extends map.h. */
#ifndef MAP_MAP_HASHED_H
#define MAP_MAP_HASHED_H

#include "map/map.h"

static inline bool map_match_any_key(const struct map_node *node, const void *key)
{
    (void)node;
    (void)key;
    return true;
}

/* Returns the node with this hash, or NULL. */
static inline struct map_node *map_find_by_hash_only(const struct map *map, uint64_t hash)
{
    return map_find(map, hash, map_match_any_key, NULL);
}

#endif
