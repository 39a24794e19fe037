/* Tracks the instances of each service, and keeps the addresses of instances with a host name up to
 * date.
 *
 * Each address of a name is an endpoint. When the addresses change, the endpoints of all instances
 * with that name are updated.
 *
 * A name is resolved again when its TTL expires, but at most every PAUSE_MIN and at least every
 * PAUSE_MAX. The upper bound exists because clients are waiting when a container restarts at a new
 * address, and some name servers set a TTL of ten minutes. A name is resolved sooner if an instance
 * is unreachable. If the name no longer exists, its addresses are kept only for KEEP_IF_UNKNOWN,
 * because they may soon be reassigned. If no name server responds, they are kept for
 * KEEP_IF_NO_RESPONSE. */
#include "upstream/names.h"

#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "proxy_state/edge.h"
#include "proxy_state/state.h"
#include "resolver/resolver.h"
#include "upstream/service.h"

enum {
    NAMES_MAX = 16384 /* host names per edge thread; instances with further names are unusable */
};

#define PAUSE_MIN           CLK_S(2)
#define PAUSE_MAX           CLK_S(10)
#define KEEP_IF_UNKNOWN     CLK_S(60)
#define KEEP_IF_NO_RESPONSE CLK_S(3600)

/* The addresses of one endpoint of a host name. */
struct gw_dual_stack_addresses {
    struct net_addr addr;
    /* address of the other IP family, tried if `addr` is unreachable; may be empty */
    struct net_addr other;
};

/* A host name that the edge thread keeps resolved. It is freed with its last user. */
struct gw_resolved_host {
    struct map_node by_host;
    struct gateway_edge *edge;
    struct list users; /* instances with this host name (struct gw_instance) */
    struct resolver_lookup query;
    struct loop_timer refresh_timer;
    clk_ns due;         /* when the refresh timer fires */
    clk_ns resolved_at; /* when the name was last looked up */
    clk_ns found_at;    /* when a lookup last returned addresses */
    bool lost;          /* the lack of addresses has been reported */
    size_t count;
    struct gw_dual_stack_addresses *addresses; /* owned */
    struct bytes host;
    char text[];
};

/* An instance of a service. It has one endpoint, or one for each address of its host name. */
struct gw_instance {
    struct map_node by_id;
    struct gw_service *service;
    struct list endpoints;
    /* NULL if the instance has a fixed address, or no address at all */
    struct gw_resolved_host *name;
    struct list in_host;
    /* `unusable` and `unresolved`: the instance is included in the service's count of that name */
    bool unusable;
    bool unresolved;
    bool seen; /* already seen in the current gateway_edge_set_service call */
    bool down;
    bool speaks_h2;
    bool accepts_grpc;
    bool speaks_tls;
    uint16_t port;
    uint32_t weight;
    uint32_t release;
    uint64_t deployed_key;
    uint32_t apart;
    size_t len;
    uint8_t id[];
};

static void resolve_host(struct gw_resolved_host *name);

/* --- endpoints -------------------------------------------------------------------------------- */

static void set_flag_and_adjust_count(size_t *count, bool *counts, bool is)
{
    *count -= *counts ? 1 : 0;
    *count += is ? 1 : 0;
    *counts = is;
}

static void set_resolved_endpoints(struct gw_instance *instance)
{
    const struct gw_resolved_host *name = instance->name;
    struct gateway_endpoint_def *defs = mem_alloc_array(name->count, sizeof(*defs));
    for (size_t i = 0; i < name->count; i++) {
        defs[i] = (struct gateway_endpoint_def){
            .id = bytes_of(instance->id, instance->len),
            .addr = net_addr_with_port(&name->addresses[i].addr, instance->port),
            .other = net_addr_with_port(&name->addresses[i].other, instance->port),
            .host = name->host,
            .down = instance->down,
            .speaks_h2 = instance->speaks_h2,
            .accepts_grpc = instance->accepts_grpc,
            .speaks_tls = instance->speaks_tls,
            .weight = instance->weight,
            .release = instance->release,
            .deployed_key = instance->deployed_key};
    }
    set_flag_and_adjust_count(&instance->service->unresolved, &instance->unresolved,
                              name->count == 0);
    gw_service_place(instance->service, &instance->endpoints, defs, name->count);
    mem_free(defs);
}

/* ---- resolving host names -------------------------------------------------------------------- */

static void on_refresh_timer(struct loop_timer *timer)
{
    resolve_host(CONTAINER_OF(timer, struct gw_resolved_host, refresh_timer));
}

static void schedule_resolve_at(struct gw_resolved_host *name, clk_ns due)
{
    name->due = due;
    loop_timer_set(name->edge->loop, &name->refresh_timer, due, on_refresh_timer);
}

void gw_names_doubt(struct gw_service *service)
{
    if (service->named == 0) {
        return;
    }
    MAP_FOREACH (node, &service->given) {
        struct gw_resolved_host *name = CONTAINER_OF(node, struct gw_instance, by_id)->name;
        if (name != NULL && loop_timer_is_set(&name->refresh_timer) &&
            name->due > name->resolved_at + PAUSE_MIN) {
            schedule_resolve_at(name, name->resolved_at + PAUSE_MIN);
        }
    }
}

static void schedule_resolve_in(struct gw_resolved_host *name, clk_ns pause)
{
    struct loop *loop = name->edge->loop;
    pause = pause < PAUSE_MIN ? PAUSE_MIN : pause < PAUSE_MAX ? pause : PAUSE_MAX;
    /* Add jitter, because all names may have been added at the same time. */
    schedule_resolve_at(name, loop_now(loop) + pause - rnd_below(loop_rnd(loop), pause / 4));
}

/* Returns the addresses for endpoint `i` of a name. IPv4 and IPv6 addresses are paired so that
 * every address belongs to an endpoint. */
static struct gw_dual_stack_addresses address_pair_at(const struct resolver_result *found, size_t i)
{
    CHECK(found->count > 0);
    if (i >= found->count) {
        return (struct gw_dual_stack_addresses){found->others[i], found->addrs[i % found->count]};
    }
    return found->other_count > 0
               ? (struct gw_dual_stack_addresses){found->addrs[i],
                                                  found->others[i % found->other_count]}
               : (struct gw_dual_stack_addresses){.addr = found->addrs[i]};
}

static void set_host_addresses(struct gw_resolved_host *name, const struct resolver_result *found)
{
    size_t count = found->count > found->other_count ? found->count : found->other_count;
    bool same = name->count == count;
    for (size_t i = 0; same && i < count; i++) {
        const struct gw_dual_stack_addresses place = address_pair_at(found, i);
        same = net_addr_eq(&name->addresses[i].addr, &place.addr) &&
               net_addr_eq(&name->addresses[i].other, &place.other);
    }
    if (same) {
        return;
    }
    mem_free(name->addresses);
    name->addresses = mem_alloc_array(count, sizeof(*name->addresses));
    name->count = count;
    for (size_t i = 0; i < count; i++) {
        name->addresses[i] = address_pair_at(found, i);
    }
    LIST_FOREACH (link, &name->users) {
        set_resolved_endpoints(CONTAINER_OF(link, struct gw_instance, in_host));
    }
}

static void on_resolve_failed(struct gw_resolved_host *name, enum err err)
{
    clk_ns kept = err == ERR_NOT_FOUND ? KEEP_IF_UNKNOWN : KEEP_IF_NO_RESPONSE;
    if (!name->lost) {
        log_event(LOG_NAME_LOST, "name=%s reason=%s kept_s=%llu", name->text,
                  err == ERR_NOT_FOUND ? "unknown" : "no_answer",
                  name->count > 0 ? (unsigned long long)(kept / CLK_S(1)) : 0);
    }
    name->lost = true;
    if (loop_now(name->edge->loop) - name->found_at >= kept) {
        set_host_addresses(name, &(struct resolver_result){.count = 0});
    }
}

static void on_host_resolved(struct resolver_lookup *query, enum err err,
                             const struct resolver_result *found)
{
    struct gw_resolved_host *name = CONTAINER_OF(query, struct gw_resolved_host, query);
    if (err != ERR_OK) {
        schedule_resolve_in(name, PAUSE_MIN);
        if (err != ERR_FULL) {
            on_resolve_failed(name, err);
        }
        return;
    }
    if (name->lost) {
        log_event(LOG_NAME_FOUND, "name=%s addresses=%zu", name->text, found->count);
    }
    name->lost = false;
    name->found_at = loop_now(name->edge->loop);
    schedule_resolve_in(name, found->ttl);
    set_host_addresses(name, found);
}

static void resolve_host(struct gw_resolved_host *name)
{
    struct gateway_edge *edge = name->edge;
    if (edge->stopping) {
        return;
    }
    if (edge->resolver == NULL) {
        edge->resolver = resolver_new(edge->loop);
    }
    name->resolved_at = loop_now(edge->loop);
    resolver_start_lookup(edge->resolver, name->text, &name->query, on_host_resolved);
}

static bool host_eq(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct gw_resolved_host, by_host)->host,
                    *(const struct bytes *)key);
}

/* Returns the entry for `host`, creating it and starting a lookup if necessary. Returns NULL if
 * NAMES_MAX is reached. */
static struct gw_resolved_host *find_or_add_host(struct gateway_edge *edge, struct bytes host)
{
    uint64_t hash = hash_bytes(edge->seed, host);
    struct map_node *node = map_find(&edge->names, hash, host_eq, &host);
    if (node != NULL) {
        return CONTAINER_OF(node, struct gw_resolved_host, by_host);
    }
    if (edge->names.count >= NAMES_MAX) {
        return NULL;
    }
    struct gw_resolved_host *name = mem_alloc(sizeof(*name) + host.len + 1);
    name->edge = edge;
    list_init(&name->users);
    memcpy(name->text, host.data, host.len);
    name->host = bytes_of(name->text, host.len);
    map_insert(&edge->names, &name->by_host, hash);
    resolve_host(name);
    return name;
}

/* Sets the instance's host name, or clears it if `name` is NULL. Frees the previous name if no
 * other instance uses it. */
static void set_instance_host(struct gw_instance *instance, struct gw_resolved_host *name)
{
    struct gw_resolved_host *before = instance->name;
    list_remove(&instance->in_host);
    instance->name = name;
    instance->service->named += name != NULL ? 1 : 0;
    instance->service->named -= before != NULL ? 1 : 0;
    if (name != NULL) {
        list_push_back(&name->users, &instance->in_host);
    } else {
        set_flag_and_adjust_count(&instance->service->unresolved, &instance->unresolved, false);
    }
    if (before != NULL && list_empty(&before->users)) {
        loop_timer_cancel(before->edge->loop, &before->refresh_timer);
        resolver_cancel(&before->query);
        map_remove(&before->edge->names, &before->by_host);
        mem_free(before->addresses);
        mem_free(before);
    }
}

/* ---- adding and removing instances ----------------------------------------------------------- */

static bool instance_eq(const struct map_node *node, const void *key)
{
    const struct gw_instance *instance = CONTAINER_OF_CONST(node, struct gw_instance, by_id);
    const struct gateway_endpoint_def *def = key;
    return instance->apart == def->apart && !instance->seen &&
           bytes_eq(bytes_of(instance->id, instance->len), def->id);
}

/* Finds the instance that `def` describes, or returns NULL. Instances already seen in the current
 * update are skipped, because a list may contain the same address twice. */
static struct gw_instance *find_unvisited_instance(const struct gw_service *service,
                                                   const struct gateway_endpoint_def *def)
{
    struct map_node *node =
        map_find(&service->given, hash_bytes(service->edge->seed, def->id), instance_eq, def);
    return node != NULL ? CONTAINER_OF(node, struct gw_instance, by_id) : NULL;
}

static struct gw_instance *new_instance(struct gw_service *service,
                                        const struct gateway_endpoint_def *def)
{
    struct gw_instance *instance = mem_alloc(sizeof(*instance) + def->id.len);
    instance->service = service;
    instance->apart = def->apart;
    instance->len = def->id.len;
    bytes_copy(instance->id, def->id);
    list_init(&instance->endpoints);
    list_init(&instance->in_host);
    map_insert(&service->given, &instance->by_id, hash_bytes(service->edge->seed, def->id));
    return instance;
}

static struct gw_instance *upsert_instance(struct gw_service *service,
                                           const struct gateway_endpoint_def *def)
{
    struct gw_instance *instance = find_unvisited_instance(service, def);
    instance = instance != NULL ? instance : new_instance(service, def);
    instance->down = def->down;
    instance->speaks_h2 = def->speaks_h2;
    instance->accepts_grpc = def->accepts_grpc;
    instance->speaks_tls = def->speaks_tls;
    instance->port = def->port;
    instance->weight = def->weight;
    instance->release = def->release;
    instance->deployed_key = def->deployed_key;
    set_instance_host(instance,
                      def->host.len > 0 ? find_or_add_host(service->edge, def->host) : NULL);
    set_flag_and_adjust_count(&service->unusable, &instance->unusable,
                              instance->name == NULL && def->addr.len == 0);
    if (instance->name != NULL) {
        set_resolved_endpoints(instance);
    } else {
        gw_service_place(service, &instance->endpoints, def, instance->unusable ? 0 : 1);
    }
    return instance;
}

static void remove_instance(struct gw_instance *instance)
{
    struct gw_service *service = instance->service;
    gw_service_place(service, &instance->endpoints, NULL, 0);
    set_instance_host(instance, NULL);
    set_flag_and_adjust_count(&service->unusable, &instance->unusable, false);
    map_remove(&service->given, &instance->by_id);
    mem_free(instance);
}

static void remove_stale_instances(struct gw_service *service)
{
    for (struct map_node *node = map_next(&service->given, NULL); node != NULL;) {
        struct gw_instance *instance = CONTAINER_OF(node, struct gw_instance, by_id);
        node = map_next(&service->given, node);
        if (instance->seen) {
            instance->seen = false;
        } else {
            remove_instance(instance);
        }
    }
}

void gw_given_drop_all(struct gw_service *service)
{
    remove_stale_instances(service);
    map_done(&service->given);
}

bool gw_service_has_host(const struct gw_service *service, struct bytes host, uint16_t port)
{
    if (service->named == 0) {
        return false;
    }
    MAP_FOREACH (node, &service->given) {
        const struct gw_instance *instance = CONTAINER_OF(node, struct gw_instance, by_id);
        if (instance->name != NULL && instance->port == port &&
            bytes_eq_nocase(instance->name->host, host)) {
            return true;
        }
    }
    return false;
}

void gateway_edge_set_service(struct gateway_edge *edge, struct bytes name,
                              const struct gateway_endpoint_def *endpoints, size_t count)
{
    CHECK(name.len > 0 && (count == 0 || endpoints != NULL));
    struct gw_service *service = gw_service_get(edge, name);
    for (size_t i = 0; i < count; i++) {
        upsert_instance(service, &endpoints[i])->seen = true;
    }
    remove_stale_instances(service);
}

void gateway_edge_set_instance(struct gateway_edge *edge, struct bytes name,
                               const struct gateway_endpoint_def *def)
{
    CHECK(name.len > 0);
    (void)upsert_instance(gw_service_get(edge, name), def);
}

void gateway_edge_drop_instance(struct gateway_edge *edge, struct bytes name, struct bytes id,
                                uint32_t apart)
{
    const struct gateway_endpoint_def def = {.id = id, .apart = apart};
    const struct gw_service *service = gw_service_find(edge, name);
    struct gw_instance *instance = service != NULL ? find_unvisited_instance(service, &def) : NULL;
    if (instance != NULL) {
        remove_instance(instance);
    }
}

/* ---- shutdown -------------------------------------------------------------------------------- */

static void on_resolver_closed(void *self)
{
    struct gateway_edge *edge = self;
    edge->resolver = NULL;
    gw_edge_check_end(edge);
}

void gw_names_stop(struct gateway_edge *edge)
{
    MAP_FOREACH (node, &edge->names) {
        struct gw_resolved_host *name = CONTAINER_OF(node, struct gw_resolved_host, by_host);
        loop_timer_cancel(edge->loop, &name->refresh_timer);
        resolver_cancel(&name->query);
    }
    if (edge->resolver != NULL) {
        resolver_close(edge->resolver, on_resolver_closed, edge);
    }
}
