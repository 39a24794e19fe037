/* Chooses a reachable address of a host, for blocking clients such as the command line.
 *
 * reach_find must not be called on a thread that runs an event loop. */
#ifndef RESOLVER_REACH_H
#define RESOLVER_REACH_H

#include "clk/clk.h"
#include "net/net.h"

/* The private address ranges of RFC 1918, RFC 6598 and RFC 4193. */
#define REACH_PRIVATE_NETWORKS "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,100.64.0.0/10,fc00::/7"

enum {
    REACH_ADDRS_MAX = 16
};

struct reach {
    struct net_addr addrs[REACH_ADDRS_MAX];
    size_t count; /* at least 1 */
};

/* Lists the IPv4 and IPv6 addresses of `host`, a name or an address. If there are several, the
 * first address that accepts a TCP connection within `timeout` is moved to the front. Errors are as
 * for net_resolve. It is not an error if no address accepts. */
ERR_CHECKED enum err reach_find(const char *host, uint16_t port, clk_ns timeout,
                                struct reach *ret_reach, struct err_note *note);

/* True if `addr` is an address of this machine, or is 0.0.0.0 or ::. Does not block. */
bool reach_is_local_addr(const struct net_addr *addr);
/* True for a loopback address, or one in REACH_PRIVATE_NETWORKS. */
bool reach_is_private_addr(const struct net_addr *addr);
/* True if a node that has lost the address `former` (which may be empty) may use `addr` instead. A
 * VPN outage must not move the node from a private address to a public one. */
bool reach_is_not_private_to_public(const struct net_addr *former, const struct net_addr *addr);

#endif
