/* Declares the Consul frontend's handlers for events, operator requests and Consul's web UI. */
#ifndef CONSUL_OPERATOR_CONSUL_OPERATOR_H
#define CONSUL_OPERATOR_CONSUL_OPERATOR_H

#include "consul_common/consul_common.h"

/* Defined in consul_event.c. */
void consul_event_fire(const struct web_ask *request);
void consul_event_list(const struct web_ask *request);

/* Defined in consul_operator.c. */
void consul_raft_configuration(const struct web_ask *request);
void consul_raft_peer(const struct web_ask *request);
void consul_raft_transfer(const struct web_ask *request);
void consul_autopilot_configuration(const struct web_ask *request);
void consul_autopilot_health(const struct web_ask *request);
void consul_autopilot_state(const struct web_ask *request);
void consul_keyring(const struct web_ask *request);
void consul_agent_join(const struct web_ask *request);
void consul_agent_leave(const struct web_ask *request);
void consul_agent_force_leave(const struct web_ask *request);
void consul_agent_reload(const struct web_ask *request);
void consul_agent_token(const struct web_ask *request);

/* The health of the cluster's servers, as this node sees it. */
struct consul_autopilot_summary {
    bool is_healthy; /* there is a leader, and every member is alive and not lagging */
    uint32_t servers;
    uint32_t failure_tolerance;
};

ERR_CHECKED enum err consul_autopilot_get(struct node_edge *edge,
                                          struct consul_autopilot_summary *ret_autopilot);

/* Defined in consul_metrics_monitor.c. */
void consul_agent_metrics(const struct web_ask *request);
void consul_agent_monitor(const struct web_ask *request);
void consul_agent_host(const struct web_ask *request);

/* Validates a /v1/operator/keyring request, except for the key in it. Can be used on any listener.
 * Returns true if the request was rejected. */
bool consul_reject_bad_keyring_request(const struct web_ask *request, bool *ret_is_local);

#endif
