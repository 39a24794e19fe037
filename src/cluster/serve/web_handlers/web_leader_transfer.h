/* Handles HTTP requests to transfer Raft leadership to another node. */
#ifndef WEB_HANDLERS_WEB_LEADER_TRANSFER_H
#define WEB_HANDLERS_WEB_LEADER_TRANSFER_H

#include "web/web_route.h"

/* Transfers leadership to node `to`, or to the best voter if `to` is 0. Fails unless this node is
 * the leader. Once the transfer has begun, responds with a JSON object in which the field named by
 * `word` is true. `word` must stay valid forever. */
void web_lead(const struct web_ask *request, raft_node_id to, const char *field_name);

#endif
