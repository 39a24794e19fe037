/* Declares the kv subsystem's part of the HTTP API: keys, znodes, sessions and shared
 * configuration. */
#ifndef KV_API_KV_API_H
#define KV_API_KV_API_H

#include "api/api_read.h"

/* Adds the routes to the API on `web`. */
void kv_api_mount(struct web *web);

/* The handlers of the routes. */
void api_session(const struct web_ask *ask);
void api_config_get_overview(const struct web_ask *request);
void api_config_share(const struct web_ask *request);
void api_config_set_values(const struct web_ask *request);
void api_config_history(const struct web_ask *request);
void api_config_diff(const struct web_ask *request);
void api_config_rollback(const struct web_ask *request);
void api_config_open_or_withdraw_release(const struct web_ask *request);
void api_config_promote(const struct web_ask *request);
void api_list_keys(const struct web_ask *request);
void api_get_kv_entry(const struct web_ask *request);
void api_znodes(const struct web_ask *ask);
/* Implements `api.group_kv`. */
void api_group_kv(const struct web_ask *ask, raft_group_id group);
/* Implements `web_frontend.lane_of`, so that pipelined requests for keys of data groups overlap. */
uint8_t api_lane(const struct http_request *request);

#endif
