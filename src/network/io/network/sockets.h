/* Lists the listening sockets of this network namespace. The call blocks, but only on the kernel's
 * memory. */
#ifndef NETWORK_SOCKETS_H
#define NETWORK_SOCKETS_H

#include "net/net.h"

struct listening_socket {
    struct net_addr addr;
    bool is_udp;
    uint32_t uid;
    uint64_t cgroup; /* the ID of its creator's cgroup in version 2; 0 before Linux 5.8 */
};

/* Visits the TCP listeners and the unconnected UDP sockets of all processes. */
void sockets_each_listener(void (*visit)(void *context, const struct listening_socket *socket),
                           void *context);

#endif
