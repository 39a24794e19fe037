/* Lists the kv subsystem's routes in the HTTP API. */
#include "kv_api/kv_api.h"

static const struct web_route ROUTES[] = {
    {"/v1/flotilla/sessions/*", WEB_GET, ACCESS_OPERATOR, WEB_READS, api_session},
    {"/v1/flotilla/config", WEB_GET, ACCESS_KEY, WEB_LISTS, api_config_get_overview},
    {"/v1/flotilla/config/shares/*", WEB_GET | WEB_PUT | WEB_DELETE, ACCESS_KEY, WEB_BY_METHOD,
     api_config_share},
    {"/v1/flotilla/config/values/*", WEB_PUT, ACCESS_KEY, WEB_WRITES, api_config_set_values},
    {"/v1/flotilla/config/history/*", WEB_GET, ACCESS_KEY, WEB_READS, api_config_history},
    {"/v1/flotilla/config/diff/*", WEB_GET, ACCESS_KEY, WEB_READS, api_config_diff},
    {"/v1/flotilla/config/rollback/*", WEB_PUT, ACCESS_KEY, WEB_WRITES, api_config_rollback},
    {"/v1/flotilla/config/releases/*", WEB_PUT | WEB_DELETE, ACCESS_KEY, WEB_WRITES,
     api_config_open_or_withdraw_release},
    {"/v1/flotilla/config/promote/*", WEB_PUT, ACCESS_KEY, WEB_WRITES, api_config_promote},
    {"/v1/flotilla/keys", WEB_GET, ACCESS_KEY, WEB_LISTS, api_list_keys},
    {"/v1/flotilla/keys/*", WEB_GET, ACCESS_KEY, WEB_ASKS, api_get_kv_entry},
    {"/v1/flotilla/znodes", WEB_GET | WEB_PUT, ACCESS_ZNODE, WEB_BY_METHOD, api_znodes},
};

void kv_api_mount(struct web *web)
{
    api_add(web, ROUTES, COUNT_OF(ROUTES), NULL);
    web->api->group_kv = api_group_kv;
    web->api->frontend.lane_of = api_lane;
}
