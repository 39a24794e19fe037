/* Keeps the hashes of the wanted keys in a set-associative table. */
#include "wanted_documents/wanted_documents.h"

#include "map/map.h"

enum {
    BUCKETS = 4096,
    WAYS = 8
};

static _Atomic uint64_t hashes[BUCKETS][WAYS]; /* 0 is a free slot */

/* Returns the slot that has the key, or else the slot that it would get. */
static _Atomic uint64_t *find_slot(struct bytes key, uint64_t *ret_hash)
{
    const uint64_t hash = hash_bytes((struct hash_seed){0, 0}, key) | UINT64_C(1) << 63;
    _Atomic uint64_t *bucket = hashes[hash % BUCKETS];
    size_t way = 0;
    while (way < WAYS - 1 && bucket[way] != 0 && bucket[way] != hash) {
        way++;
    }
    *ret_hash = hash;
    return &bucket[way];
}

void wanted_documents_add(struct bytes key)
{
    uint64_t hash = 0;
    _Atomic uint64_t *slot = find_slot(key, &hash);
    *slot = hash;
}

bool wanted_documents_have(struct bytes key)
{
    uint64_t hash = 0;
    const _Atomic uint64_t *slot = find_slot(key, &hash);
    return *slot == hash;
}
