/* The Consul frontend: implements Consul's HTTP API on top of the cluster's key-value store,
 * service registry and member table.
 *
 * It is mounted under /v1/ on the node's HTTP port. docs/reference/consul.md lists what is
 * supported. Source: Consul's HTTP API documentation (v1), as Consul clients use it.
 *
 * Deliberate difference from Consul: a single service or check can be read, changed and removed
 * through any node, unless its ID could refer to another host's instance (consul_resolve_node.c).
 * The agent lists show what was registered through the node that receives the request. */
#ifndef CONSUL_CONSUL_H
#define CONSUL_CONSUL_H

#include "consul_common/consul_state.h"

#include <jansson.h>

/* Mounts the Consul API on `web`. The caller owns `consul` and must keep it valid until `web` is
 * closed. */
void consul_mount(struct consul *consul, struct web *web);
/* Validates the form of a service or check registration as /v1/agent would. Returns ERR_BAD_INPUT
 * or ERR_TOO_LARGE with the error message in `note`. */
ERR_CHECKED enum err consul_validate_definition(const json_t *body, bool is_check,
                                                struct err_note *note);

#endif
