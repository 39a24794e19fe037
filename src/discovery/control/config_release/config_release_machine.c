/* Broadcasts the addresses and the names of this node's machine, and searches those of all
 * nodes. */
#include "config_release/config_release_machine.h"

#include "broadcast/news.h"
#include "map/map.h"
#include "mem/mem.h"
#include "net/net_machine_names.h"
#include "shared_config/shared_config.h"

void config_release_announce_machine(struct node_edge *edge, bool is_needed, struct buf *sent)
{
    struct buf now;
    struct bytes host;
    buf_init(&now, NEWS_BYTES_MAX / 8);
    if (is_needed) {
        net_list_machine_names(&now);
    }
    for (struct reader r = reader_of(buf_bytes(sent)); shared_config_next_name(&r, &host);) {
        if (!shared_config_list_has(buf_bytes(&now), host)) {
            news_drop(edge, BROADCAST_MACHINE_ADDRESS, host);
        }
    }
    for (struct reader r = reader_of(buf_bytes(&now)); shared_config_next_name(&r, &host);) {
        const enum err err = news_put(edge, BROADCAST_MACHINE_ADDRESS, host, bytes_of(NULL, 0));
        (void)err; /* The next call tries again. */
    }
    buf_done(sent);
    *sent = now;
}

static void add_to_digest(void *context, const struct news_fact *fact)
{
    *(uint64_t *)context += hash_bytes((struct hash_seed){fact->node, 0}, fact->key);
}

uint64_t config_release_machines_digest(struct node_edge *edge)
{
    uint64_t digest = 0;
    news_each(edge, BROADCAST_MACHINE_ADDRESS, add_to_digest, &digest);
    return digest;
}

struct machine_search {
    struct bytes host;
    bool *has;
    size_t count;
};

static void match_machine(void *context, const struct news_fact *fact)
{
    struct machine_search *search = context;
    if (fact->node <= MEMBER_COUNT_MAX && !search->has[fact->node] &&
        bytes_eq_nocase(fact->key, search->host)) {
        search->has[fact->node] = true;
        search->count++;
    }
}

size_t config_release_find_machine(struct node_edge *edge, struct bytes host,
                                   bool ret_has[MEMBER_COUNT_MAX + 1])
{
    struct machine_search search = {.host = host, .has = ret_has};
    memset(ret_has, 0, (MEMBER_COUNT_MAX + 1) * sizeof(bool));
    news_each(edge, BROADCAST_MACHINE_ADDRESS, match_machine, &search);
    return search.count;
}
