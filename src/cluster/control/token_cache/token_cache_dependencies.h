/* Remembers which streams and services the clients of this process have used recently, and exports
 * them as the metric flotilla_dependency_info for the service map (ADR 0086).
 *
 * Any thread may call these functions. They take a lock, so do not call them for each message. */
#ifndef TOKEN_CACHE_TOKEN_CACHE_DEPENDENCIES_H
#define TOKEN_CACHE_TOKEN_CACHE_DEPENDENCIES_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "map/map.h"

/* How long a dependency is exported after its last use. A blocking query can take ten minutes. */
#define DEPENDENCY_RETENTION CLK_S(15 * 60)

enum {
    /* Limit (count): The series of `flotilla_dependency_info` on one node. A further one replaces
     * the least recently used. */
    DEPENDENCIES_MAX = 8192,
    /* Limit (count): The series of `flotilla_dependency_info` on one node whose client is the name
     * of a NATS connection. Further connections appear as the client `(other)`. */
    DEPENDENCIES_SELF_NAMED_MAX = 1024,
    DEPENDENCY_NAME_MAX = 255,
    RECENT_USES_EXACT = 8,
    RECENT_USES_BITS = 256
};

enum dependency_relation {
    DEPENDENCY_PUBLISH, /* the target is a stream */
    DEPENDENCY_CONSUME, /* the target is a stream */
    DEPENDENCY_LOOKUP   /* the target is a service whose instances the client has listed */
};

/* The uses that one connection has recorded in one period. */
struct recent_uses {
    uint32_t period;
    uint32_t count;
    uint64_t keys[RECENT_USES_EXACT];        /* the first uses */
    uint64_t further[RECENT_USES_BITS / 64]; /* a bit for the hash of each further use */
};

/* Returns true if `key` is new in this period, and must be recorded. A further key whose bit is
 * taken waits for a later period, in which the hashes differ. */
static inline bool recent_uses_add(struct recent_uses *uses, uint32_t period, uint64_t key)
{
    if (uses->period != period) {
        *uses = (struct recent_uses){.period = period};
    }
    for (uint32_t i = 0; i < uses->count; i++) {
        if (uses->keys[i] == key) {
            return false;
        }
    }
    if (uses->count < RECENT_USES_EXACT) {
        uses->keys[uses->count++] = key;
        return true;
    }
    const uint64_t index = hash_u64(key ^ hash_u64(period)) % RECENT_USES_BITS;
    const uint64_t bit = UINT64_C(1) << (index % 64);
    const bool is_new = (uses->further[index / 64] & bit) == 0;
    uses->further[index / 64] |= bit;
    return is_new;
}

/* Records a use by a deployed service. Does nothing if a name is empty or longer than
 * DEPENDENCY_NAME_MAX. */
void dependencies_record(struct bytes client, enum dependency_relation relation,
                         struct bytes target, clk_ns now);
/* Records a use by a client that has chosen its own name. Such a name can differ for each
 * connection, so these series have a limit of their own. */
void dependencies_record_self_named(struct bytes client, enum dependency_relation relation,
                                    struct bytes target, clk_ns now);
/* Appends the metric in the Prometheus text format, and forgets the expired dependencies. */
ERR_CHECKED enum err dependencies_print(struct buf *to, clk_ns now);

#endif
