/* Caches which identity a credential proves, so that a known token costs no signature check.
 *
 * An entry holds the credential itself, because comparing it is several times cheaper than hashing
 * it with SHA-256. Only successes are cached. The policy's digest is part of the key, so an entry
 * is never found again after its policy or one of the policy's secrets has changed. */
#include "auth/auth_priv.h"

#include <openssl/crypto.h>

enum {
    SLOTS = 16384,
    WAYS = 4,                     /* neighbouring slots in which a credential may be */
    BYTES_MAX = 16 * 1024 * 1024, /* per edge thread */
    HASHED_MAX = 32 /* bytes at the end of a credential, where a token has its signature */
};

struct gw_auth_cache_entry {
    uint64_t hash;
    clk_ms until_ms;
    struct gw_identity *identity;
    size_t len;
    uint8_t credential[];
};

static uint64_t hash_credential(const struct gw_auth_request *request)
{
    const struct hash_seed seed = request->ex->edge->seed;
    const struct bytes text = request->credential;
    return hash_bytes((struct hash_seed){seed.k0 ^ request->policy->digest, seed.k1},
                      bytes_from(text, text.len > HASHED_MAX ? text.len - HASHED_MAX : 0));
}

static size_t cache_entry_size(const struct gw_auth_cache_entry *entry)
{
    return sizeof(*entry) + entry->len + sizeof(*entry->identity) + entry->identity->subject.len +
           entry->identity->lines.len;
}

static void evict_slot(struct gw_auth_cache *cache, size_t slot)
{
    struct gw_auth_cache_entry *entry = cache->slots[slot];
    if (entry != NULL) {
        cache->bytes -= cache_entry_size(entry);
        cache->slots[slot] = NULL;
        gw_identity_unref(entry->identity);
        OPENSSL_cleanse(entry->credential, entry->len);
        mem_free(entry);
    }
}

struct gw_identity *gw_auth_cache_find(const struct gw_auth_request *request)
{
    struct gateway_edge *edge = request->ex->edge;
    struct gw_auth_cache *cache = &edge->auth->cache;
    const uint64_t hash = hash_credential(request);
    for (size_t i = 0; i < WAYS && cache->slots != NULL; i++) {
        const size_t slot = (hash + i) % SLOTS;
        const struct gw_auth_cache_entry *entry = cache->slots[slot];
        if (entry == NULL || entry->hash != hash ||
            entry->identity->policy != request->policy->digest ||
            !gw_auth_constant_time_eq(bytes_of(entry->credential, entry->len),
                                      request->credential)) {
            continue;
        }
        if (loop_wall_ms(edge->loop) < entry->until_ms) {
            entry->identity->refs++;
            return entry->identity;
        }
        evict_slot(cache, slot);
    }
    return NULL;
}

void gw_auth_cache_add(const struct gw_auth_request *request, struct gw_identity *identity,
                       clk_ms until_ms)
{
    struct gateway_edge *edge = request->ex->edge;
    struct gw_auth_cache *cache = &edge->auth->cache;
    struct gw_auth_cache_entry *entry = mem_alloc(sizeof(*entry) + request->credential.len);
    *entry = (struct gw_auth_cache_entry){hash_credential(request), until_ms, identity,
                                          request->credential.len};
    bytes_copy(entry->credential, request->credential);
    identity->refs++;
    if (cache->slots == NULL) {
        cache->slots = mem_alloc_array(SLOTS, sizeof(struct gw_auth_cache_entry *));
    }
    size_t slot = (entry->hash + rnd_below(loop_rnd(edge->loop), WAYS)) % SLOTS;
    for (size_t i = 0; i < WAYS && cache->slots[slot] != NULL; i++) {
        const size_t other = (entry->hash + i) % SLOTS;
        slot = cache->slots[other] == NULL ? other : slot;
    }
    evict_slot(cache, slot);
    while (cache->bytes + cache_entry_size(entry) > BYTES_MAX) {
        evict_slot(cache, cache->hand++ % SLOTS);
    }
    cache->slots[slot] = entry;
    cache->bytes += cache_entry_size(entry);
}

void gw_auth_cache_clear(struct gw_auth_cache *cache)
{
    for (size_t slot = 0; slot < SLOTS && cache->slots != NULL; slot++) {
        evict_slot(cache, slot);
    }
    mem_free(cache->slots);
    cache->slots = NULL;
}
