/* Decides what a registration does to the instance that it replaces.
 *
 * Source: Consul's "Anti-Entropy" (EnableTagOverride), and Agent.addServiceInternal. */
#ifndef CONSUL_AGENT_CONSUL_REREGISTER_H
#define CONSUL_AGENT_CONSUL_REREGISTER_H

#include "consul_common/consul_common.h"

/* If the configuration files define the instance with EnableTagOverride, gives it the tags that the
 * catalog has. Returns false if the request was rejected or will be retried later. */
bool consul_keep_overridden_tags(const struct web_ask *request, struct registry_instance *instance);
/* True if the instance `id` is in maintenance mode, and the request ends that mode because it
 * replaces all checks. */
bool consul_registration_ends_maintenance(const struct web_ask *request, struct bytes id);
/* True if the request would deregister an instance of another machine by mistake. Many programs
 * deregister their ID before they register it, and use the same ID on every machine. */
bool consul_is_other_machines_instance(const struct web_ask *request, uint32_t node,
                                       struct bytes id);

#endif
