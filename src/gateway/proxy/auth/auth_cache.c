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

struct gw_verdict {
    uint64_t hash;
    clk_ms until_ms;
    struct gw_identity *identity;
    size_t len;
    uint8_t credential[];
};

static uint64_t hash_of(const struct gw_auth_ask *ask)
{
    const struct hash_seed seed = ask->ex->edge->seed;
    const struct bytes text = ask->credential;
    return hash_bytes((struct hash_seed){seed.k0 ^ ask->policy->digest, seed.k1},
                      bytes_from(text, text.len > HASHED_MAX ? text.len - HASHED_MAX : 0));
}

static size_t size_of(const struct gw_verdict *verdict)
{
    return sizeof(*verdict) + verdict->len + sizeof(*verdict->identity) +
           verdict->identity->subject.len + verdict->identity->lines.len;
}

static void evict(struct gw_verdicts *verdicts, size_t slot)
{
    struct gw_verdict *verdict = verdicts->slots[slot];
    if (verdict != NULL) {
        verdicts->bytes -= size_of(verdict);
        verdicts->slots[slot] = NULL;
        gw_identity_unref(verdict->identity);
        OPENSSL_cleanse(verdict->credential, verdict->len);
        mem_free(verdict);
    }
}

struct gw_identity *gw_verdicts_find(const struct gw_auth_ask *ask)
{
    struct gateway_edge *edge = ask->ex->edge;
    struct gw_verdicts *verdicts = &edge->auth->verdicts;
    const uint64_t hash = hash_of(ask);
    for (size_t i = 0; i < WAYS && verdicts->slots != NULL; i++) {
        const size_t slot = (hash + i) % SLOTS;
        const struct gw_verdict *verdict = verdicts->slots[slot];
        if (verdict == NULL || verdict->hash != hash ||
            verdict->identity->policy != ask->policy->digest ||
            !gw_auth_is_same(bytes_of(verdict->credential, verdict->len), ask->credential)) {
            continue;
        }
        if (loop_wall_ms(edge->loop) < verdict->until_ms) {
            verdict->identity->refs++;
            return verdict->identity;
        }
        evict(verdicts, slot);
    }
    return NULL;
}

void gw_verdicts_add(const struct gw_auth_ask *ask, struct gw_identity *identity, clk_ms until_ms)
{
    struct gateway_edge *edge = ask->ex->edge;
    struct gw_verdicts *verdicts = &edge->auth->verdicts;
    struct gw_verdict *verdict = mem_alloc(sizeof(*verdict) + ask->credential.len);
    *verdict = (struct gw_verdict){hash_of(ask), until_ms, identity, ask->credential.len};
    bytes_copy(verdict->credential, ask->credential);
    identity->refs++;
    if (verdicts->slots == NULL) {
        verdicts->slots = mem_alloc_array(SLOTS, sizeof(struct gw_verdict *));
    }
    size_t slot = (verdict->hash + rnd_below(loop_rnd(edge->loop), WAYS)) % SLOTS;
    for (size_t i = 0; i < WAYS && verdicts->slots[slot] != NULL; i++) {
        const size_t other = (verdict->hash + i) % SLOTS;
        slot = verdicts->slots[other] == NULL ? other : slot;
    }
    evict(verdicts, slot);
    while (verdicts->bytes + size_of(verdict) > BYTES_MAX) {
        evict(verdicts, verdicts->hand++ % SLOTS);
    }
    verdicts->slots[slot] = verdict;
    verdicts->bytes += size_of(verdict);
}

void gw_verdicts_clear(struct gw_verdicts *verdicts)
{
    for (size_t slot = 0; slot < SLOTS && verdicts->slots != NULL; slot++) {
        evict(verdicts, slot);
    }
    mem_free(verdicts->slots);
    verdicts->slots = NULL;
}
