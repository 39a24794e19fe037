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
struct gateway_ejection_reports {
    /* keyed by a hash of service, host and port; the values themselves are not stored */
    struct map_node by_address;
    uint32_t nodes; /* number of nodes that report the ejection */
    uint32_t last_node;
    bool lasts;
    bool by_operator;
    bool has_majority;
};

static uint64_t hash_host_name_endpoint(const struct discovery_ejections *all,
                                        struct bytes service_key, uint64_t name, uint16_t port)
{
    return hash_u64((name + port) ^ hash_bytes(all->seed, service_key));
}

static uint64_t hash_ip_endpoint(const struct discovery_ejections *all, struct bytes service_key,
                                 const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    uint64_t where = hash_bytes(all->seed, bytes_of_str(net_addr_format(addr, text)));
    return hash_host_name_endpoint(all, service_key, where, 0);
}

static struct gateway_ejection_reports *find_ejection(const struct discovery_ejections *all,
                                                      uint64_t hash)
{
    struct map_node *node = map_find_by_hash_only(&all->by_address, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct gateway_ejection_reports, by_address);
}

static void count_breaker_report(void *context, const struct news_fact *fact)
{
    struct discovery_ejections *all = context;
    const struct bytes service = bytes_of(fact->key.data, bytes_find(fact->key, 0));
    struct breaker_said report;
    struct net_addr addr;
    if (service.len == fact->key.len || breaker_said_decode(fact->value, &report) != ERR_OK ||
        report.state == BREAKER_CLOSED ||
        net_addr_parse(bytes_from(fact->key, service.len + 1), &addr) != ERR_OK) {
        return;
    }
    uint64_t hash = report.name != 0
                        ? hash_host_name_endpoint(all, service, report.name, net_addr_port(&addr))
                        : hash_ip_endpoint(all, service, &addr);
    struct gateway_ejection_reports *one = find_ejection(all, hash);
    if (one == NULL) {
        one = mem_alloc(sizeof(*one));
        map_insert(&all->by_address, &one->by_address, hash);
    }
    one->nodes += one->last_node != fact->node ? 1 : 0;
    one->last_node = fact->node;
    one->lasts = one->lasts || report.state == BREAKER_OPEN || report.wanted;
    one->by_operator = one->by_operator || report.order == BREAKER_FORCED_OPEN;
    if (!one->has_majority && one->lasts && 2 * one->nodes > all->gateways) {
        one->has_majority = true;
        all->found(all, service);
    }
}

void discovery_ejections_clear(struct discovery_ejections *all)
{
    struct map_node *next = map_next(&all->by_address, NULL);
    while (next != NULL) {
        struct gateway_ejection_reports *one =
            CONTAINER_OF(next, struct gateway_ejection_reports, by_address);
        next = map_next(&all->by_address, next);
        map_remove(&all->by_address, &one->by_address);
        mem_free(one);
    }
    map_done(&all->by_address);
}

void discovery_ejections_collect(struct discovery_ejections *all, struct node_edge *edge)
{
    news_each(edge, NEWS_BREAKERS, count_breaker_report, all);
}

enum discovery_ejection_reason discovery_ejection_lookup(const struct discovery_ejections *all,
                                                         struct bytes service_key,
                                                         struct bytes host, uint16_t port)
{
    struct net_addr addr;
    const struct net_addr other = net_addr_other(host, port);
    const struct gateway_ejection_reports *one = find_ejection(
        all, net_addr_make(host, port, &addr) == ERR_OK
                 ? hash_ip_endpoint(all, service_key, &addr)
                 : hash_host_name_endpoint(all, service_key, breaker_name_hash(host), port));
    one = one != NULL ? one : find_ejection(all, hash_ip_endpoint(all, service_key, &other));
    if (one == NULL || !one->has_majority) {
        return DISCOVERY_NOT_EJECTED;
    }
    return one->by_operator ? DISCOVERY_EJECTED_BY_OPERATOR : DISCOVERY_EJECTED_FOR_FAILING;
}
