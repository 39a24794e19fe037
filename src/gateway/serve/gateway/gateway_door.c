/* What the gateway answers about itself on the API's port. Each edge speaks of itself: the truth
 * that its requests meet.
 *
 *   GET, PUT /v1/flotilla/breakers: gateway_breakers.c
 *   POST /v1/flotilla/explain   body: the head of a request; what would happen to it, and why;
 *                               ?https: the request arrives over TLS
 *   GET  /v1/flotilla/ports     the TCP ports of this node
 *   GET  /v1/flotilla/top       what goes through, of all edges; ?brief: only how much
 *
 * Place: serve/gateway. */
#include "gateway/gateway_anomalies.h"
#include "gateway/gateway_mount.h"
#include "web/web_route.h"

static const struct web_route routes[] = {
    {"/v1/flotilla/anomalies", WEB_GET, ACCESS_GATEWAY, WEB_READS, gateway_anomalies_list},
    {"/v1/flotilla/breakers", WEB_GET | WEB_PUT, ACCESS_GATEWAY, WEB_BY_METHOD, gateway_breakers},
    {"/v1/flotilla/explain", WEB_POST, ACCESS_GATEWAY, WEB_READS, gateway_explain},
    {"/v1/flotilla/ports", WEB_GET, ACCESS_GATEWAY, WEB_READS, gateway_list_ports},
    {"/v1/flotilla/top", WEB_GET, ACCESS_GATEWAY, WEB_READS, gateway_top},
};

void gateway_mount_door(struct gateway_mount *mount, struct web *web)
{
    mount->frontend = (struct web_frontend){.errors = WEB_ERRORS_JSON,
                                            .routes = routes,
                                            .route_count = sizeof(routes) / sizeof(routes[0])};
    for (size_t i = 0; i < sizeof(routes) / sizeof(routes[0]); i++) {
        web_mount(web, bytes_of_str(routes[i].path), &mount->frontend);
    }
}
