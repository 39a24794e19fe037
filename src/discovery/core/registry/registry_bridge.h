/* Recognizes the addresses that containers on different machines have in common. */
#ifndef REGISTRY_REGISTRY_BRIDGE_H
#define REGISTRY_REGISTRY_BRIDGE_H

#include "registry/registry.h"

/* True for the first addresses of the default bridge networks: 172.17.0.x to 172.30.0.x (Docker)
 * and 10.88.0.x (Podman). Like loopback, such an address does not identify a process across
 * machines. The results of commands depend on these ranges, so they must not change. */
bool registry_is_bridge_address(struct bytes address);
/* Modifies the result of registry_instance_again_encode for `row`, so that the command does not
 * move another node's instance at the same bridge address. Requires feature level 4. */
void registry_bridge_keep_apart(struct bytes row, uint8_t *body);

#endif
