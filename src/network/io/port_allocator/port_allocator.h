/* Allocates the ports of a node's service instances.
 *
 * Invariants:
 *   1. An allocated port is free, and no other node on this machine allocates it. Each port is
 *      claimed by a socket in the abstract namespace (unix(7)), which disappears when its process
 *      exits.
 *   2. A released port stays claimed for PORTS_COOLING, so that clients that still have the old
 *      address do not reach a different instance. */
#ifndef PORT_ALLOCATOR_PORT_ALLOCATOR_H
#define PORT_ALLOCATOR_PORT_ALLOCATOR_H

#include "loop/loop.h"
#include "net/net.h"

#define PORTS_COOLING CLK_S(60)

struct port_allocator {
    struct loop *loop;
    uint16_t first;
    uint16_t last;
    uint16_t next;
    struct list cooling; /* released ports that are still claimed, oldest first */
    struct loop_timer timer;
};

struct allocated_port {
    uint16_t number; /* 0 if no port is allocated */
    int claim; /* socket that reserves the port; -1 if another process holds the reservation */
};

void ports_init(struct port_allocator *ports, struct loop *loop, uint16_t first, uint16_t last);
void ports_done(struct port_allocator *ports);
/* Allocates a port that can be bound at `host`. Returns ERR_IN_USE if none of the ports tried was
 * free (the next call tries others), ERR_FULL if no descriptors are left, or an error of
 * net_listen. */
ERR_CHECKED enum err ports_allocate(struct port_allocator *ports, const struct net_addr *host,
                                    struct allocated_port *ret_port, struct err_note *note);
/* Likewise, but tries only the ports for which `is_wanted` returns true. */
ERR_CHECKED enum err
ports_allocate_matching(struct port_allocator *ports, const struct net_addr *host,
                        bool (*is_wanted)(const void *context, uint16_t number),
                        const void *context, struct allocated_port *ret_port,
                        struct err_note *note);
/* Claims port `number` again for an instance that is already running. */
struct allocated_port ports_reserve_after_restart(uint16_t number);
bool port_is_free(const struct allocated_port *port, const struct net_addr *host);
/* Releases `port`, which stays claimed for PORTS_COOLING. Does nothing if no port is allocated. */
void ports_release(struct port_allocator *ports, struct allocated_port *port);

#endif
