/* Lists the fleet subsystem's routes in the HTTP API. */
#include "fleet_api/fleet_api.h"

#include "fleet_api/api_fleet.h"

static const struct web_route ROUTES[] = {
    {"/v1/fleet/deploy", WEB_POST, ACCESS_FLEET, WEB_WRITES, api_fleet_deploy},
    {"/v1/fleet/services", WEB_GET, ACCESS_FLEET, WEB_READS, api_fleet_services},
    {"/v1/fleet/services/*", WEB_GET | WEB_POST | WEB_DELETE, ACCESS_FLEET, WEB_BY_METHOD,
     api_fleet_service},
    {"/v1/fleet/nodes", WEB_GET, ACCESS_FLEET, WEB_READS, api_fleet_nodes},
    {"/v1/fleet/nodes/*", WEB_PUT | WEB_DELETE, ACCESS_FLEET, WEB_WRITES, api_fleet_node},
    {"/v1/fleet/key", WEB_GET, ACCESS_FLEET, WEB_OPEN, api_fleet_key},
    {"/v1/fleet/artifacts/*", WEB_PUT | WEB_STREAMED | WEB_POST, ACCESS_FLEET, WEB_WRITES,
     api_artifact},
    {"/v1/fleet/frames/*", WEB_GET, ACCESS_FLEET, WEB_WRITES, api_artifact_frames},
    {"/v1/fleet/tunnels/*", WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE, ACCESS_FLEET, WEB_WRITES,
     api_tunnel},
    {"/v1/fleet/volumes", WEB_GET, ACCESS_FLEET, WEB_READS, api_volumes},
    {"/v1/fleet/volumes/*", WEB_POST | WEB_DELETE, ACCESS_FLEET, WEB_WRITES, api_volume},
    {"/v1/fleet/secrets", WEB_GET, ACCESS_FLEET, WEB_READS, api_secrets},
    {"/v1/fleet/secrets/*", WEB_PUT | WEB_DELETE, ACCESS_FLEET, WEB_WRITES, api_secret},
};

void fleet_api_mount(struct web *web, struct fleet_api *fleet)
{
    request_table_init(&fleet->tunnel_asks.table, loop_rnd(web->loop));
    api_add(web, ROUTES, COUNT_OF(ROUTES), fleet);
}
