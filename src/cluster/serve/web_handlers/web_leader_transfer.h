/* Handles HTTP requests to transfer Raft leadership to another node. */
#ifndef WEB_HANDLERS_WEB_LEADER_TRANSFER_H
#define WEB_HANDLERS_WEB_LEADER_TRANSFER_H

#include "web/web_route.h"

/* Transfers leadership to node `to`, or to the best voter if `to` is 0. A follower forwards the
 * request to the leader. Once the transfer has begun, responds with a JSON object in which the
 * field named by `field_name` is true. `field_name` must stay valid forever. */
void web_lead(const struct web_ask *request, raft_node_id to, const char *field_name);

#endif
