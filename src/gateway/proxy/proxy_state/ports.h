/* Defines the TCP ports that the gateway routes to services (ADR 0080).
 *
 * Each port has one listening socket and belongs to one edge thread: its number modulo the number
 * of threads. Only that thread changes the port, so the port's connection limit is exact. Other
 * threads read the port's status under the lock of struct gateway_ports. */
#ifndef PROXY_STATE_PORTS_H
#define PROXY_STATE_PORTS_H

#include "list/list.h"
#include "loop/tcp.h"
#include "metrics/metrics.h"
#include "route/route.h"

#include <pthread.h>

struct gateway_edge;

enum {
    /* Limit (count): Ports or port ranges in `--gateway-tcp`. */
    GATEWAY_PORT_RANGES_MAX = 256
};

/* The address and the ports that the node's operator allows for TCP routing. */
struct gateway_allowed_tcp_ports {
    struct net_addr addr; /* its port is not used */
    size_t count;

    struct {
        uint16_t first;
        uint16_t last;
    } at[GATEWAY_PORT_RANGES_MAX];
};

/* The ports of all edge threads of a node. */
struct gateway_ports {
    struct gateway_allowed_tcp_ports allowed;
    pthread_mutex_t lock;
    struct list all; /* struct gw_tcp_port */
};

enum gw_port_state {
    GW_PORT_CLOSED,
    GW_PORT_OPEN,
    GW_PORT_CLOSING
};

/* One TCP port. Its socket goes from CLOSED to OPEN while the port is wanted, and back through
 * CLOSING. The port is freed only when it is closed and has no connections. */
struct gw_tcp_port {
    struct gateway_edge *edge;
    struct list link; /* in edge->ports */
    struct tcp_listener listener;
    uint16_t number;
    uint8_t socket; /* enum gw_port_state */
    /* The newest routing table has this port. Otherwise the struct stays only for its open
     * connections. */
    bool wanted;
    bool probes_clients; /* client connections use TCP keep-alive */
    struct metric_gauge connections;
    char addr_text[NET_ADDR_TEXT_MAX];
    /* Changes of the remaining members require the lock. */
    struct list shared; /* in gateway_ports.all */
    char service[ROUTE_SERVICE_MAX + 1];
    bool listens;
    struct err_note failure; /* why the port is not open; empty before the first attempt */
};

static inline bool gateway_port_is_allowed(const struct gateway_allowed_tcp_ports *ranges,
                                           uint32_t port)
{
    for (size_t i = 0; i < ranges->count; i++) {
        if (port >= ranges->at[i].first && port <= ranges->at[i].last) {
            return true;
        }
    }
    return false;
}

/* Opens this edge thread's part of the ports in its routing table. `ports` is borrowed until
 * gateway_edge_free. A port that cannot be opened is logged and tried again every second. */
void gateway_edge_listen_tcp(struct gateway_edge *edge, struct gateway_ports *ports);
/* Opens and closes ports after gateway_edge_set_table. Does nothing before gateway_edge_listen_tcp
 * or after the proxy has begun to stop. */
void gateway_edge_update_ports(struct gateway_edge *edge);

#endif
