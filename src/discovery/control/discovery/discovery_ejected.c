/* Determines which instances the gateways have ejected, from the circuit breaker states that they
 * broadcast.
 *
 * An ejection counts only if a majority of the gateways agree, because a gateway with a bad link
 * ejects an instance only for itself. It lasts while the breaker is open, or half-open with
 * requests available for probing. A half-open breaker without traffic stays half-open forever, and
 * would otherwise hide the instance from clients that call it directly. */
#include "breaker_report/breaker_report.h"
#include "broadcast/news.h"
#include "discovery/discovery_priv.h"
#include "map/map_hashed.h"
#include "mem/mem.h"
#include "net/net.h"

/* The gateways' reports about one instance address. There is at most one per broadcast breaker
 * state. */
struct ejection {
    /* keyed by a hash of service, host and port; the values themselves are not stored */
    struct map_node by_place;
    uint32_t nodes; /* number of nodes that report the ejection */
    uint32_t last_node;
    bool lasts;
    bool by_order;
    bool counts;
};

static uint64_t hash_by_name(const struct discovery_ejections *all, struct bytes service_key,
                             uint64_t name, uint16_t port)
{
    return hash_u64((name + port) ^ hash_bytes(all->seed, service_key));
}

static uint64_t hash_by_addr(const struct discovery_ejections *all, struct bytes service_key,
                             const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    uint64_t where = hash_bytes(all->seed, bytes_of_str(net_addr_format(addr, text)));
    return hash_by_name(all, service_key, where, 0);
}

static struct ejection *find_ejection(const struct discovery_ejections *all, uint64_t hash)
{
    struct map_node *node = map_find_hashed(&all->places, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct ejection, by_place);
}

static void hear_of_breaker(void *context, const struct news_fact *fact)
{
    struct discovery_ejections *all = context;
    const struct bytes service = bytes_of(fact->key.data, bytes_find(fact->key, 0));
    struct breaker_said said;
    struct net_addr addr;
    if (service.len == fact->key.len || breaker_said_decode(fact->value, &said) != ERR_OK ||
        said.state == BREAKER_CLOSED ||
        net_addr_parse(bytes_from(fact->key, service.len + 1), &addr) != ERR_OK) {
        return;
    }
    uint64_t hash = said.name != 0 ? hash_by_name(all, service, said.name, net_addr_port(&addr))
                                   : hash_by_addr(all, service, &addr);
    struct ejection *one = find_ejection(all, hash);
    if (one == NULL) {
        one = mem_alloc(sizeof(*one));
        map_insert(&all->places, &one->by_place, hash);
    }
    one->nodes += one->last_node != fact->node ? 1 : 0;
    one->last_node = fact->node;
    one->lasts = one->lasts || said.state == BREAKER_OPEN || said.wanted;
    one->by_order = one->by_order || said.order == BREAKER_FORCED_OPEN;
    if (!one->counts && one->lasts && 2 * one->nodes > all->gateways) {
        one->counts = true;
        all->found(all, service);
    }
}

void discovery_ejections_forget(struct discovery_ejections *all)
{
    struct map_node *next = map_next(&all->places, NULL);
    while (next != NULL) {
        struct ejection *one = CONTAINER_OF(next, struct ejection, by_place);
        next = map_next(&all->places, next);
        map_remove(&all->places, &one->by_place);
        mem_free(one);
    }
    map_done(&all->places);
}

void discovery_ejections_hear(struct discovery_ejections *all, struct node_edge *edge)
{
    news_each(edge, NEWS_BREAKERS, hear_of_breaker, all);
}

enum discovery_ejected discovery_ejected_at(const struct discovery_ejections *all,
                                            struct bytes service_key, struct bytes host,
                                            uint16_t port)
{
    struct net_addr addr;
    const struct net_addr other = net_addr_other(host, port);
    const struct ejection *one =
        find_ejection(all, net_addr_make(host, port, &addr) == ERR_OK
                               ? hash_by_addr(all, service_key, &addr)
                               : hash_by_name(all, service_key, breaker_name_hash(host), port));
    one = one != NULL ? one : find_ejection(all, hash_by_addr(all, service_key, &other));
    if (one == NULL || !one->counts) {
        return DISCOVERY_NOT_EJECTED;
    }
    return one->by_order ? DISCOVERY_EJECTED_BY_ORDER : DISCOVERY_EJECTED_FOR_FAILING;
}
