/* Finds this node's peer address when the configuration contains a host name, or an address that
 * the machine no longer has.
 *
 * These functions block: they read the data directory and resolve names.
 *
 * Source: docs/adr/0060-members-are-found-by-identity.md. */
#ifndef CLUSTER_SERVER_CONFIG_ADDRESS_H
#define CLUSTER_SERVER_CONFIG_ADDRESS_H

#include "net/net.h"

/* Returns the node ID stored in the data directory `data`, or 0 if the directory belongs to no
 * cluster. `data` may be NULL. */
uint32_t config_member_id(const char *data);

/* Resolves `host` to an address of this machine, preferring a non-loopback address. Fails like
 * resolver_resolve, and also with ERR_NOT_FOUND if the name belongs to another machine. */
ERR_CHECKED enum err config_resolve_to_local_address(const char *host, uint16_t port,
                                                     struct net_addr *ret_addr,
                                                     struct err_note *note);

/* Finds an address for a member whose configured address is unusable. Tries the stored address if
 * the machine still has it, then the local address on the route to the other members, then the
 * address of an interface. A private address is never replaced by a public address. `others` is
 * "[ID=]HOST:PORT,..." or NULL. Returns false if the directory `data` belongs to no cluster or no
 * address is found. */
bool config_member_address(const char *data, const char *others, uint16_t port,
                           struct net_addr *ret_addr);

#endif
