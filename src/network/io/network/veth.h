/* Connects the network namespace of a container to its node with a veth pair.
 *
 * Each container has one address and a route to the node; there is no bridge. The kernel removes
 * the pair with the namespace, and the router (router.h) removes a pair that lingers. A container
 * is identified by its slot (netplan/netplan.h). */
#ifndef NETWORK_VETH_H
#define NETWORK_VETH_H

#include "bytes/bytes.h"

#include <sys/types.h>

#define VETH_GATEWAY_TEXT "10.213.0.1" /* NETPLAN_GATEWAY */

enum {
    VETH_ADDRESS_MAX = 16 /* with the terminating zero */
};

/* Gives the network namespace of the process `pid` an interface eth0 with the address of `slot`,
 * and a default route. `home` is the shims' directory. Requires root. Fails if the node's firewall
 * table is not loaded, because the container could then reach the node's loopback ports. */
ERR_CHECKED enum err veth_create_container_link(int home, uint32_t slot, pid_t pid,
                                                struct err_note *note);
void veth_address_text(uint32_t slot, char dest[VETH_ADDRESS_MAX]);
/* Appends the contents of a container's /etc/resolv.conf. Errors: ERR_FULL. */
ERR_CHECKED enum err veth_write_resolv_conf(struct buf *to);

#endif
