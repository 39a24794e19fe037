/* Rate-limits changes to heartbeat notes, which often contain the time or the free memory and so
 * change constantly. The AP store gets every note. The catalog, where a change wakes all
 * clients that watch the service, gets the first note immediately and then the newest note at
 * intervals. A change of status is never delayed. */
#include "discovery/discovery_priv.h"
#include "mem/mem.h"

struct heartbeat_note_rate_limiter {
    struct map_node by_key;
    clk_ns pause;
    clk_ns until;
    bool has_pending_note; /* there is a newer note that the catalog has not received */
    size_t len;
    uint8_t key[];
};

static bool note_limit_has_key(const struct map_node *node, const void *key)
{
    const struct heartbeat_note_rate_limiter *limit =
        CONTAINER_OF_CONST(node, struct heartbeat_note_rate_limiter, by_key);
    return bytes_eq(bytes_of(limit->key, limit->len), *(const struct bytes *)key);
}

bool discovery_calm_passes(struct discovery *d, const struct soft_record *is,
                           const struct soft_record *was)
{
    struct catalog_check_result now;
    struct catalog_check_result before;
    uint64_t hash = hash_bytes(d->seed, is->key);
    struct map_node *node = map_find(&d->calm, hash, note_limit_has_key, &is->key);
    struct heartbeat_note_rate_limiter *limit =
        node == NULL ? NULL : CONTAINER_OF(node, struct heartbeat_note_rate_limiter, by_key);
    bool is_note = was != NULL && is->lease_ms > 0 && !is->gone && !is->lapsed && !was->lapsed &&
                   catalog_check_result_parse(is->value, &now) &&
                   catalog_check_result_parse(was->value, &before) && now.status == before.status;
    if (limit != NULL && is_note) {
        limit->has_pending_note = true;
        return false;
    }
    if (limit != NULL) {
        map_remove(&d->calm, &limit->by_key);
        mem_free(limit);
    } else if (is_note) {
        limit = mem_alloc(sizeof(*limit) + is->key.len); /* bounded: at most one per record */
        limit->pause = discovery_output_pause(now.status);
        limit->until = loop_now(d->loop) + limit->pause;
        limit->len = is->key.len;
        memcpy(limit->key, is->key.data, is->key.len);
        map_insert(&d->calm, &limit->by_key, hash);
    }
    return true;
}

void discovery_calm_tick(struct discovery *d, clk_ns now)
{
    struct map_node *next = map_next(&d->calm, NULL);
    while (next != NULL) {
        struct heartbeat_note_rate_limiter *limit =
            CONTAINER_OF(next, struct heartbeat_note_rate_limiter, by_key);
        next = map_next(&d->calm, next);
        if (limit->until > now) {
            continue;
        }
        if (limit->has_pending_note && now != CLK_NEVER) {
            gossip_queue_record_for_catalog(d->gossip, bytes_of(limit->key, limit->len));
            limit->has_pending_note = false;
            limit->until = now + limit->pause;
        } else {
            map_remove(&d->calm, &limit->by_key);
            mem_free(limit);
        }
    }
}
