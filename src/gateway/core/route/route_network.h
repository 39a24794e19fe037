/* Parses and matches the networks of allow and deny lists, such as "10.0.0.0/8" or
 * "2001:db8::1". */
#ifndef ROUTE_ROUTE_NETWORK_H
#define ROUTE_ROUTE_NETWORK_H

#include "map/ip_set.h"
#include "shape/shape.h"

enum {
    /* Limit (count): Networks in one `allow` or `deny` list of a route, a policy or a TCP port. */
    ROUTE_NETWORKS_MAX = 16384,
    ROUTE_NETWORKS_WAS_MAX = 64 /* below feature level 4 */
};

/* Returns an error message, or NULL if the text is an IP address or a network in CIDR notation. */
shape_fault_fn route_network_fault;
/* Builds a set in `arena` from a list of valid networks. Returns ERR_FULL if the arena is full. */
ERR_CHECKED enum err route_networks_compile(const struct shape_list *networks, struct arena *arena,
                                            struct ip_set *ret_set);
/* True if the IP address `ip`, as text, is in `networks`. False if `ip` is no address. */
bool route_networks_contain(const struct ip_set *networks, struct bytes ip);

#endif
