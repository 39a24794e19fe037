/* Services and their endpoints as one edge sees them.
 *
 * Place: proxy/service, under names.c, which knows where instances with host names are. A
 * service's list changes instance by instance, and is in no order; an endpoint that stays in it
 * (same instance, same address) keeps its object, its connections and its count of requests.
 *
 * Invariant: an endpoint that is in no list is `gone`: its idle connections are closed, those in
 * use are closed when they are released, and the last reference frees it. */
#include "upstream/service.h"

#include "check/check.h"
#include "mem/mem.h"
#include "proxy_series/series.h"
#include "proxy_state/edge.h"
#include "proxy_state/state.h"
#include "upstream/breaker.h"
#include "upstream/endpoint.h"
#include "upstream/names.h"
#include "upstream/release_meter.h"
#include "upstream/upstream.h"

#include <string.h>

static struct gw_endpoint *endpoint_of(struct balance_node *node)
{
    return CONTAINER_OF(node, struct gw_endpoint, load);
}

static bool service_eq(const struct map_node *node, const void *key)
{
    const struct gw_service *service = CONTAINER_OF_CONST(node, struct gw_service, by_name);
    const struct bytes *name = key;
    return bytes_eq(service->name, *name);
}

struct gw_service *gw_service_find(struct gateway_edge *edge, struct bytes name)
{
    struct map_node *node =
        map_find(&edge->services, hash_bytes(edge->seed, name), service_eq, &name);
    return node != NULL ? CONTAINER_OF(node, struct gw_service, by_name) : NULL;
}

void gw_service_unref(struct gw_service *service)
{
    CHECK(service->refs > 0);
    service->refs--;
    if (service->refs == 0) {
        CHECK(service->bulkhead.in_flight == 0 && service->bulkhead.queued == 0);
        loop_call_cancel(&service->serve);
        gw_meters_free(service);
        mem_free(service->endpoints);
        gw_tally_drop(service->tally);
        gw_callers_drop(service);
        mem_free(service);
    }
}

static struct gw_service *service_new(struct gateway_edge *edge, struct bytes name)
{
    struct gw_service *service = mem_alloc(sizeof(*service) + name.len + 1);
    service->edge = edge;
    service->refs = 1;
    gw_breaker_init(&service->breaker, BREAKER_SERVICE, loop_now(edge->loop));
    bulkhead_init(&service->bulkhead);
    service->budget.edges = edge->edges;
    list_init(&service->serve.link);
    gw_deployed_init(service);
    memcpy(service->name_data, name.data, name.len);
    service->name = bytes_of(service->name_data, name.len);
    map_insert(&edge->services, &service->by_name, hash_bytes(edge->seed, name));
    gw_service_link(service);
    return service;
}

struct gw_service *gw_service_get(struct gateway_edge *edge, struct bytes name)
{
    struct gw_service *service = gw_service_find(edge, name);
    return service != NULL ? service : service_new(edge, name);
}

static struct gw_endpoint *add_endpoint(struct gw_service *service,
                                        const struct gateway_endpoint_def *def)
{
    struct gw_endpoint *endpoint = gw_endpoint_new(service->edge, def);
    if (service->count == service->room) {
        service->room = 2 * service->room + 4;
        service->endpoints =
            mem_resize(service->endpoints, service->room * sizeof(struct balance_node *));
    }
    endpoint->service = service;
    endpoint->at = service->count++;
    service->endpoints[endpoint->at] = &endpoint->load;
    if (!def->down) { /* what has failed says nothing of it */
        breaker_hint(&service->breaker.own, loop_now(service->edge->loop));
    }
    return endpoint;
}

static void drop_endpoint(struct gw_service *service, struct gw_endpoint *endpoint)
{
    service->endpoints[endpoint->at] = service->endpoints[--service->count];
    endpoint_of(service->endpoints[endpoint->at])->at = endpoint->at;
    service->deployed.parted = false;
    endpoint->gone = true;
    gw_service_count(service, endpoint);
    gw_breaker_hush(service, endpoint);
    gw_upstream_close_idle(endpoint);
    gw_endpoint_unref(endpoint);
}

/* Takes it out of the list. */
static struct gw_endpoint *take_same(struct list *old, const struct gateway_endpoint_def *def)
{
    LIST_FOREACH (link, old) {
        struct gw_endpoint *endpoint = CONTAINER_OF(link, struct gw_endpoint, sibling);
        if (gw_endpoint_is_same(endpoint, def)) {
            list_remove(link);
            return endpoint;
        }
    }
    return NULL;
}

void gw_service_place(struct gw_service *service, struct list *own,
                      const struct gateway_endpoint_def *defs, size_t count)
{
    struct list old;
    list_init(&old);
    for (struct list *link; (link = list_pop_front(own)) != NULL;) {
        list_push_back(&old, link);
    }
    for (size_t i = 0; i < count; i++) {
        struct gw_endpoint *endpoint = take_same(&old, &defs[i]);
        if (endpoint == NULL && service->count == GW_ENDPOINTS_MAX) {
            continue;
        }
        endpoint = endpoint != NULL ? endpoint : add_endpoint(service, &defs[i]);
        list_push_back(own, &endpoint->sibling);
        gw_endpoint_set_down(endpoint, defs[i].down);
        endpoint->load.weight = defs[i].weight > 0 ? defs[i].weight : 1;
        endpoint->speaks_h2 = defs[i].speaks_h2;
        endpoint->accepts_grpc = defs[i].accepts_grpc;
        gw_endpoint_set_release(endpoint, &defs[i]);
        gw_service_obey_one(service, endpoint);
    }
    for (struct list *link; (link = list_pop_front(&old)) != NULL;) {
        drop_endpoint(service, CONTAINER_OF(link, struct gw_endpoint, sibling));
    }
}

size_t gateway_edge_unusable(struct gateway_edge *edge, struct bytes name)
{
    const struct gw_service *service = gw_service_find(edge, name);
    return service != NULL ? service->unusable : 0;
}

void gateway_edge_set_last_resort(struct gateway_edge *edge, struct bytes name, bool is_last_resort)
{
    gw_service_get(edge, name)->is_last_resort = is_last_resort;
}

bool gateway_edge_lacks_healthy(struct gateway_edge *edge, struct bytes name)
{
    const struct gw_service *service = gw_service_find(edge, name);
    return service != NULL && service->deployed.is && (service->up == 0 || service->is_last_resort);
}

static void service_drop(struct gateway_edge *edge, struct gw_service *service)
{
    if (service->deployed.is) {
        gw_given_drop_all(service);
        return;
    }
    map_remove(&edge->services, &service->by_name);
    gw_breaker_hush(service, NULL);
    gw_service_unlink(service);
    gw_given_drop_all(service);
    gw_service_unref(service);
}

void gateway_edge_drop_service(struct gateway_edge *edge, struct bytes name)
{
    struct gw_service *service = gw_service_find(edge, name);
    if (service != NULL) {
        service_drop(edge, service);
    }
}

void gateway_edge_sweep_services(struct gateway_edge *edge,
                                 bool (*keep)(void *context, struct bytes name), void *context)
{
    struct map_node *node = map_next(&edge->services, NULL);
    while (node != NULL) {
        struct map_node *after = map_next(&edge->services, node);
        struct gw_service *service = CONTAINER_OF(node, struct gw_service, by_name);
        if (!keep(context, service->name)) {
            service_drop(edge, service);
        }
        node = after;
    }
}

static bool keep_none(void *context, struct bytes name)
{
    (void)context;
    (void)name;
    return false;
}

void gw_services_free(struct gateway_edge *edge)
{
    gateway_edge_sweep_deployments(edge, keep_none, NULL);
    gateway_edge_sweep_services(edge, keep_none, NULL);
    map_done(&edge->services);
}
