/* Implements an intrusive hash map with chained buckets. The map node is embedded in the object,
 * and the caller computes hashes and compares keys.
 *
 * Keys from untrusted sources must be hashed with hash_bytes (SipHash-1-3) and a random seed, so
 * that an attacker cannot choose colliding keys. The table doubles when it holds one object per
 * bucket; only growth allocates memory. */
#ifndef MAP_MAP_H
#define MAP_MAP_H

#include "bytes/bytes.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct map_node {
    struct map_node *next;
    uint64_t hash;
};

struct map {
    struct map_node **buckets;
    size_t bucket_count; /* a power of two */
    size_t count;
};

/* Returns whether the object that contains `node` has this key. Called only when the hashes are
 * equal. */
typedef bool map_eq_fn(const struct map_node *node, const void *key);

/* Initializes a map that can hold `expected` objects (may be 0) without growing. A zeroed struct
 * map is also a valid empty map. */
void map_init(struct map *map, size_t expected);
/* Frees only the buckets; the caller owns the objects. Accepts a partially initialized map. */
void map_done(struct map *map);
/* Returns the node with this key, or NULL. If several nodes have the key, returns the one inserted
 * last, but that order is lost when the table grows. */
struct map_node *map_find(const struct map *map, uint64_t hash, map_eq_fn *eq, const void *key);
/* Inserts `node`, which must be zeroed or removed; any other node fails a CHECK. Does not check for
 * duplicate keys. */
void map_insert(struct map *map, struct map_node *node, uint64_t hash);
/* Removes `node`, which must be in this map. */
void map_remove(struct map *map, struct map_node *node);
/* Returns the node that follows `after` in bucket order, or NULL at the end. Pass NULL to get the
 * first node. The map must not change during the iteration. */
struct map_node *map_next(const struct map *map, const struct map_node *after);

#define MAP_FOREACH(node, map)                                                                     \
    for (struct map_node *node = map_next((map), NULL); node != NULL; node = map_next((map), node))

/* The 128-bit seed for hash_bytes. Both halves must be random if the keys come from untrusted
 * sources. */
struct hash_seed {
    uint64_t k0;
    uint64_t k1;
};

/* SipHash-1-3 of the slice under a 128-bit seed (Aumasson and Bernstein, "SipHash: a fast
 * short-input PRF", 2012, with c = 1 and d = 3 rounds). */
uint64_t hash_bytes(struct hash_seed seed, struct bytes slice);
/* Hashes an integer by mixing its bits. Use it only for keys that an attacker cannot choose. */
uint64_t hash_u64(uint64_t value);

#endif
