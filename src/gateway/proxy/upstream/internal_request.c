/* Chooses the instance for a request of the gateway's own: a mirrored copy, or forward auth. */
#include "upstream/internal_request.h"

#include "proxy_state/state.h"
#include "traffic/traffic_table.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"
#include "upstream/upstream.h"

static const struct gw_endpoint *pick_healthy_endpoint(struct gateway_edge *edge,
                                                       const struct gw_service *service)
{
    size_t first = service->count > 0 ? rnd_below(loop_rnd(edge->loop), service->count) : 0;
    for (size_t i = 0; i < service->count; i++) {
        const struct gw_endpoint *endpoint = CONTAINER_OF_CONST(
            service->endpoints[(first + i) % service->count], struct gw_endpoint, load);
        if (!endpoint->down) {
            return endpoint;
        }
    }
    return NULL;
}

bool gw_side_call_aim(struct gateway_edge *edge, struct bytes name, struct http_fetch *fetch)
{
    const struct gw_service *service = gw_service_find(edge, name);
    const struct gw_endpoint *endpoint =
        service != NULL ? pick_healthy_endpoint(edge, service) : NULL;
    if (endpoint == NULL || endpoint->speaks_h2 ||
        service->traffic->policy.protocol != POLICY_HTTP1) {
        return false;
    }
    const struct policy *policy = &service->traffic->policy;
    fetch->addr = endpoint->addr;
    fetch->fresh = gw_upstream_tls_digest(endpoint, policy) != 0;
    fetch->tls = fetch->fresh ? edge->trust : NULL;
    fetch->server_name = policy->tls.name.len > 0 ? policy->tls.name : gw_endpoint_name(endpoint);
    fetch->unverified = policy->tls.any;
    fetch->authorities = policy->tls.authorities;
    return true;
}
