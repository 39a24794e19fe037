/* Declares the Consul frontend's support for agents (the agent module), which are not cluster
 * members.
 *
 * An agent is an external node (external_node.h) with the TTL check "serfHealth". If a request
 * names an agent, the agent's node takes the place of the local node: /v1/agent registers and lists
 * services there, and sessions belong to that node. Checks that probe a target are stored in the
 * cluster and run by the agent. The agent name in a request is trusted only from local callers and
 * on the agents' listener. ACL tokens apply as usual.
 *
 *   GET CLAIM + ADDRESS          200 if the name is free or belongs to the agent at ADDRESS,
 *                                otherwise 409
 *   GET CHECKS ?known=ETAG       304 if unchanged; otherwise the names of the node's entries
 *                                ("service/ID", "check/ID") as blobs, then an empty blob, then
 *                                the node's checks as registry_entry_append_check encodes them
 *   PUT REPORT + ID ?status=     the body is the check's output; needs node:write, like CHECKS */
#ifndef CONSUL_COMMON_CONSUL_AGENTS_H
#define CONSUL_COMMON_CONSUL_AGENTS_H

#include "web/web_access.h"

/* The Consul version that the API reports. Clients compare it with the version that they need. */
#define CONSUL_API_VERSION "1.15.0"
/* The start of the member tag "build". Nomad and the consul command expect VERSION:REVISION. */
#define CONSUL_BUILD_TAG CONSUL_API_VERSION ":flotilla"

#define CONSUL_AGENT_NAME WEB_BY_AGENT
/* header: the agent is willing to run this script */
#define CONSUL_AGENT_SCRIPTS "X-Flotilla-Scripts"
/* rejection reason: the agent has no node in the catalog */
#define CONSUL_AGENT_UNKNOWN "unknown_agent"
#define CONSUL_AGENT_BEAT    "serfHealth"

/* parameter of a registration: it repeats a definition of the configuration files, so it keeps
 * maintenance mode and overridden tags */
#define CONSUL_FROM_FILES "from-files"

#define CONSUL_AGENT_CLAIM  "/v1/agent/flotilla/claim/"
#define CONSUL_AGENT_CHECKS "/v1/agent/flotilla/checks"
#define CONSUL_AGENT_REPORT "/v1/agent/flotilla/report/"

enum {
    CONSUL_AGENT_HASH_MAX = 17, /* size of an ETag, including the NUL */
    CONSUL_AGENT_CHECKS_BYTES_MAX = 32 * 1024 * 1024
};

/* Returns the name of the agent that forwarded this request, or an empty slice if no agent did. The
 * name is borrowed from the request. */
struct bytes consul_agent_of(struct http_request *request);
/* Returns the name of the agent that forwarded the request, or this node's name if no agent did. */
struct bytes consul_self_name(const struct web_ask *request);

#endif
