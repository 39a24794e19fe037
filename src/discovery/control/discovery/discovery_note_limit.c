/* Rate-limits changes to heartbeat notes, which often contain the time or the free memory and so
 * change constantly. The AP store gets every note. The catalog, where a change wakes all
 * clients that watch the service, gets the first note immediately and then the newest note at
 * intervals. A change of status is never delayed. */
#include "discovery/discovery_priv.h"
#include "mem/mem.h"

struct calm {
    struct map_node by_key;
    clk_ns pause;
    clk_ns until;
    bool waits; /* there is a newer note that the catalog has not received */
    size_t len;
    uint8_t key[];
};

static bool calm_has_key(const struct map_node *node, const void *key)
{
    const struct calm *calm = CONTAINER_OF_CONST(node, struct calm, by_key);
    return bytes_eq(bytes_of(calm->key, calm->len), *(const struct bytes *)key);
}

bool discovery_calm_passes(struct discovery *d, const struct soft_record *is,
                           const struct soft_record *was)
{
    struct catalog_check_result now;
    struct catalog_check_result before;
    uint64_t hash = hash_bytes(d->seed, is->key);
    struct map_node *node = map_find(&d->calm, hash, calm_has_key, &is->key);
    struct calm *calm = node == NULL ? NULL : CONTAINER_OF(node, struct calm, by_key);
    bool is_note = was != NULL && is->lease_ms > 0 && !is->gone && !is->lapsed && !was->lapsed &&
                   catalog_check_result_parse(is->value, &now) &&
                   catalog_check_result_parse(was->value, &before) && now.status == before.status;
    if (calm != NULL && is_note) {
        calm->waits = true;
        return false;
    }
    if (calm != NULL) {
        map_remove(&d->calm, &calm->by_key);
        mem_free(calm);
    } else if (is_note) {
        calm = mem_alloc(sizeof(*calm) + is->key.len); /* bounded: at most one per record */
        calm->pause = discovery_output_pause(now.status);
        calm->until = loop_now(d->loop) + calm->pause;
        calm->len = is->key.len;
        memcpy(calm->key, is->key.data, is->key.len);
        map_insert(&d->calm, &calm->by_key, hash);
    }
    return true;
}

void discovery_calm_tick(struct discovery *d, clk_ns now)
{
    struct map_node *next = map_next(&d->calm, NULL);
    while (next != NULL) {
        struct calm *calm = CONTAINER_OF(next, struct calm, by_key);
        next = map_next(&d->calm, next);
        if (calm->until > now) {
            continue;
        }
        if (calm->waits && now != CLK_NEVER) {
            gossip_publish_record(d->gossip, bytes_of(calm->key, calm->len));
            calm->waits = false;
            calm->until = now + calm->pause;
        } else {
            map_remove(&d->calm, &calm->by_key);
            mem_free(calm);
        }
    }
}
