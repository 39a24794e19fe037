/* Watches the DNS records of hosts whose HTTP-01 validation has failed, and orders again when the
 * records change or a node returns. The backoff alone would delay the certificate for hours
 * (ADR 0180). */
#include "certificate_orders/certificate_orders_priv.h"

#include "node/node_ext.h"

#define LOOKUP_INTERVAL CLK_S(5)
/* Records that keep changing must not use up the CA's limit of failed validations. */
#define EARLY_ORDER_INTERVAL CLK_S(3600)

enum {
    EARLY_ORDERS_AT_ONCE = 3,
    /* The CA may still have the old records in its cache, so the backoff begins again at 125 s. */
    FAILURES_AFTER_CHANGE = 2
};

static uint64_t hash_addresses(uint64_t hash, const struct net_addr *addrs, size_t count)
{
    char ip[NET_IP_TEXT_MAX];
    for (size_t i = 0; i < count; i++) {
        hash = hash_bytes((struct hash_seed){hash, i}, bytes_of_str(net_ip_format(&addrs[i], ip)));
    }
    return hash;
}

static uint32_t count_reachable_peers(const struct node *node)
{
    uint32_t count = 0;
    for (raft_node_id peer = 1; peer <= NODE_ID_MAX; peer++) {
        count += node_peer_silence_ms(node, peer) < NODE_SILENT_MS;
    }
    return count;
}

static void on_host_resolved(struct resolver_lookup *lookup, enum err err,
                             const struct resolver_result *found)
{
    struct watched_host *host = CONTAINER_OF(lookup, struct watched_host, lookup);
    host->is_resolving = false;
    if (err == ERR_OK) {
        const uint64_t addresses = hash_addresses(hash_addresses(0, found->addrs, found->count),
                                                  found->others, found->other_count);
        host->is_changed = host->is_changed || (host->is_known && addresses != host->addresses);
        host->addresses = addresses;
    }
    const uint32_t peers = count_reachable_peers(host->orders->controller.node);
    host->is_changed = host->is_changed || (host->is_known && peers > host->reachable_peers);
    host->reachable_peers = peers;
    host->is_known = true;
    if (host->is_changed) {
        orders_scan_soon(host->orders);
    }
}

static void resolve_host(struct certificate_order_controller *orders, struct watched_host *host)
{
    struct host_watch *watch = &orders->watch;
    if (watch->resolver == NULL) {
        watch->resolver = resolver_new(orders->controller.loop);
    }
    if (!host->is_resolving) {
        host->is_resolving = true;
        resolver_start_lookup(watch->resolver, host->name, &host->lookup, on_host_resolved);
    }
}

static void forget_host(struct watched_host *host)
{
    resolver_cancel(&host->lookup);
    *host = (struct watched_host){0};
}

static void poll_hosts(struct loop_timer *timer)
{
    struct certificate_order_controller *orders =
        CONTAINER_OF(timer, struct certificate_order_controller, watch.timer);
    for (size_t i = 0; i < ORDERS_WATCHED_MAX; i++) {
        struct watched_host *host = &orders->watch.hosts[i];
        if (!node_is_leader(orders->controller.node)) {
            forget_host(host);
        } else if (host->orders != NULL) {
            resolve_host(orders, host);
            loop_timer_after(orders->controller.loop, timer, LOOKUP_INTERVAL, poll_hosts);
        }
    }
}

/* An empty name finds a free entry. */
static struct watched_host *find_watched_host(struct host_watch *watch, struct bytes name)
{
    for (size_t i = 0; i < ORDERS_WATCHED_MAX; i++) {
        if (bytes_eq_str(name, watch->hosts[i].name)) {
            return &watch->hosts[i];
        }
    }
    return NULL;
}

static void order_if_changed(struct watched_host *host, struct certificate row)
{
    const clk_ns now = loop_now(host->orders->controller.loop);
    row.failures = (uint32_t)min_u64(row.failures, FAILURES_AFTER_CHANGE);
    if (host->is_changed &&
        (host->early_orders < EARLY_ORDERS_AT_ONCE ||
         now >= host->ordered_at + EARLY_ORDER_INTERVAL) &&
        orders_attempt_begin(host->orders, &row, false)) {
        host->is_changed = false;
        host->early_orders++;
        host->ordered_at = now;
    }
}

void orders_watch_update(struct certificate_order_controller *orders)
{
    const struct due_certificate_scan *scan = &orders->scan;
    struct host_watch *watch = &orders->watch;
    for (size_t i = 0; i < ORDERS_WATCHED_MAX; i++) {
        size_t at = 0;
        while (at < scan->unvalidated_count &&
               !bytes_eq_str(scan->unvalidated[at].name, watch->hosts[i].name)) {
            at++;
        }
        if (at == scan->unvalidated_count) {
            forget_host(&watch->hosts[i]);
        }
    }
    for (size_t i = 0; i < scan->unvalidated_count; i++) {
        struct watched_host *host = find_watched_host(watch, scan->unvalidated[i].name);
        if (host == NULL) {
            host = find_watched_host(watch, BYTES_LITERAL(""));
            CHECK(host != NULL);
            host->orders = orders;
            CHECK_OK(bytes_to_cstr(scan->unvalidated[i].name, host->name, sizeof(host->name)));
            resolve_host(orders, host);
        }
        order_if_changed(host, scan->unvalidated[i]);
    }
    if (scan->unvalidated_count > 0 && !loop_timer_is_set(&watch->timer)) {
        loop_timer_after(orders->controller.loop, &watch->timer, LOOKUP_INTERVAL, poll_hosts);
    }
}

void orders_watch_stop(struct certificate_order_controller *orders)
{
    loop_timer_cancel(orders->controller.loop, &orders->watch.timer);
    for (size_t i = 0; i < ORDERS_WATCHED_MAX; i++) {
        forget_host(&orders->watch.hosts[i]);
    }
}
