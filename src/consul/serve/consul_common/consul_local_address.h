/* Decides which addresses mean a different process on each machine (ADR 0020). */
#ifndef CONSUL_COMMON_CONSUL_LOCAL_ADDRESS_H
#define CONSUL_COMMON_CONSUL_LOCAL_ADDRESS_H

#include "consul_common/consul_common.h"
#include "level/level.h"
#include "registry/registry_bridge.h"

/* True for loopback and, from feature version 4, for the default bridge networks of containers. */
static inline bool consul_is_local_address(const struct web_ask *request, struct bytes address)
{
    return text_is_this_machine(address) ||
           (consul_level(request) >= LEVEL_FOURTH && registry_is_bridge_address(address));
}

/* True if the caller runs on this node's machine, directly or in a container. */
static inline bool consul_is_local_caller(const struct web_ask *request)
{
    char text[NET_IP_TEXT_MAX];
    const struct net_addr peer = http_request_peer(request->http);
    return net_addr_is_loopback(&peer) ||
           (peer.len > 0 &&
            consul_is_local_address(request, bytes_of_str(net_ip_format(&peer, text))));
}

#endif
