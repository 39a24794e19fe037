/* Lists the application's routes in the HTTP API. */
#include "app_api/app_api.h"

#include "changes/changes.h"

static void serve_landing_page(const struct web_ask *request)
{
    const struct node_cfg *cfg = node_config(request->frontend->web->node);
    if (web_is_stranger(request)) {
        http_respond_text(request->http, 200, "The node is alive.\n");
        return;
    }
    http_respond_text(request->http, 200,
                      "Flotilla, node %s in %s.\n"
                      "\n"
                      "  GET  /ui                     web console\n"
                      "  GET  /v1/flotilla/status     leader, terms, indexes and members\n"
                      "  GET  /v1/flotilla/problems   current problems, with their causes\n"
                      "  GET  /v1/flotilla/members    cluster members and their roles\n"
                      "  GET  /v1/flotilla/groups     data groups and their replicas\n"
                      "  GET  /v1/flotilla/services   services, their instances and health\n"
                      "  GET  /v1/flotilla/routes     gateway routes\n"
                      "  GET  /v1/flotilla/gateway    gateway configuration (?yaml for YAML)\n"
                      "  GET  /v1/fleet/services      deployments and their status\n"
                      "  GET  /v1/kv/KEY              Consul API: key/value, services, checks\n"
                      "  GET  /metrics                Prometheus metrics\n"
                      "\n"
                      "Add ?pretty to indent JSON. `flotilla --help` lists the equivalent "
                      "commands.\n",
                      cfg->name, cfg->datacenter);
}

static const struct web_route ROUTES[] = {
    {"/v1/flotilla/status", WEB_GET | WEB_PUBLIC, ACCESS_OPERATOR, WEB_OPEN, api_status},
    {"/v1/flotilla/problems", WEB_GET, ACCESS_OPERATOR, WEB_LISTS, api_problems},
    {"/v1/flotilla/changes", WEB_GET, ACCESS_OPERATOR, WEB_READS, api_get_change_history},
    {"/v1/flotilla/offsite", WEB_GET, ACCESS_OPERATOR, WEB_READS, api_get_offsite_backup_status},
    {"/v1/flotilla/offsite/*", WEB_PUT, ACCESS_FLEET, WEB_WRITES, api_put_volume_backup_result},
    {"/v1/flotilla/client", WEB_GET, ACCESS_OPERATOR, WEB_OPEN, api_get_static_client},
    {"/v1/flotilla/client/*", WEB_GET | WEB_PUBLIC, ACCESS_OPERATOR, WEB_OPEN,
     api_get_static_client},
    {"/v1/flotilla/feed", WEB_GET, ACCESS_OPERATOR, WEB_LISTS, api_long_poll_changed_topics},
    {"/v1/flotilla/relay/nats", WEB_GET, ACCESS_SUBJECT, WEB_ASKS, api_relay_to_nats},
    {"/v1/flotilla/relay/zookeeper", WEB_GET, ACCESS_ZNODE, WEB_ASKS, api_relay_to_zookeeper},
    {"/", WEB_GET | WEB_PUBLIC, ACCESS_OPERATOR, WEB_OPEN, serve_landing_page},
};

void app_api_mount(struct web *web, struct app_api *app)
{
    api_add(web, ROUTES, COUNT_OF(ROUTES), app);
    web->api->answer_changes = api_respond_changes;
    web->api->summary = changes_service_summary_table;
}
