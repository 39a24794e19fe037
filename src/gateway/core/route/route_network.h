/* Parses and matches the networks of address allow lists, such as "10.0.0.0/8" or "2001:db8::1". */
#ifndef ROUTE_ROUTE_NETWORK_H
#define ROUTE_ROUTE_NETWORK_H

#include "shape/shape.h"

enum {
    ROUTE_NETWORKS_MAX = 64 /* networks in one list */
};

/* Returns an error message, or NULL if the text is an IP address or a network in CIDR notation. */
shape_fault_fn route_network_fault;
/* True if the IP address `ip`, as text, is in one of `networks`. False if `ip` is no address. */
bool route_networks_have(const struct shape_list *networks, struct bytes ip);

#endif
