/* Opens and closes the TCP ports of one edge thread, following its routing table.
 *
 * The sockets do not use SO_REUSEPORT, so the kernel reports a port that another program holds. In
 * an upgrade, tcp_listen takes over the previous process's socket. */
#include "proxy_listener/tcp_ports.h"

#include "downstream/client.h"
#include "exchange/tcp.h"
#include "log/log.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "proxy_metrics/metrics.h"
#include "proxy_state/ports.h"
#include "proxy_state/state.h"
#include "traffic/traffic_table.h"

#include <stdio.h>
#include <string.h>

#define RETRY_EVERY CLK_S(1)

enum {
    KEEPALIVE_S = 300
};

static void reconcile_ports(struct gateway_edge *edge);

/* ---- one port -------------------------------------------------------------------------------- */

static struct gw_tcp_port *port_new(struct gateway_edge *edge, uint16_t number)
{
    struct gateway_ports *shared = edge->node_ports;
    struct gw_tcp_port *port = mem_alloc(sizeof(*port));
    port->edge = edge;
    port->number = number;
    if (gateway_port_is_allowed(&shared->allowed, number)) {
        const struct net_addr addr = net_addr_with_port(&shared->allowed.addr, number);
        (void)net_addr_format(&addr, port->addr_text);
    }
    list_push_back(&edge->ports, &port->link);
    mutex_lock(&shared->lock);
    list_push_back(&shared->all, &port->shared);
    mutex_unlock(&shared->lock);
    return port;
}

static void port_free(struct gw_tcp_port *port)
{
    struct gateway_ports *shared = port->edge->node_ports;
    CHECK(port->socket == GW_PORT_CLOSED && metric_gauge_get(&port->connections) == 0);
    mutex_lock(&shared->lock);
    list_remove(&port->shared);
    mutex_unlock(&shared->lock);
    list_remove(&port->link);
    mem_free(port);
}

static void set_port_status(struct gw_tcp_port *port, bool listens, const struct err_note *failure)
{
    mutex_lock(&port->edge->node_ports->lock);
    port->listens = listens;
    port->failure = *failure;
    mutex_unlock(&port->edge->node_ports->lock);
}

static void port_on_accept(struct tcp_listener *listener, int fd)
{
    struct gw_tcp_port *port = CONTAINER_OF(listener, struct gw_tcp_port, listener);
    if (port->probes_clients) {
        net_set_keepalive(fd, KEEPALIVE_S);
    }
    gw_client_open_tcp(port->edge, fd, port->number);
}

/* Returns false if the node allows the port and opening it has failed. */
static bool port_open(struct gw_tcp_port *port)
{
    struct gateway_edge *edge = port->edge;
    const struct gateway_allowed_tcp_ports *allowed = &edge->node_ports->allowed;
    const bool is_allowed = gateway_port_is_allowed(allowed, port->number);
    struct err_note note = {{0}};
    enum err err;
    if (is_allowed) {
        const struct net_addr addr = net_addr_with_port(&allowed->addr, port->number);
        err = tcp_listen(&port->listener, edge->loop, &addr, false, port_on_accept, &note);
    } else {
        err = err_note_set(&note, ERR_DENIED,
                           "the node does not allow port %u: add it to --gateway-tcp, such as "
                           "--gateway-tcp 127.0.0.1:%u",
                           port->number, port->number);
    }
    if (err == ERR_OK) {
        port->socket = GW_PORT_OPEN;
        edge->ports_open++;
        log_event(LOG_TCP_PORT, "addr=%s service=%s state=open", port->addr_text, port->service);
    } else if (strcmp(note.text, port->failure.text) != 0) {
        log_event(LOG_TCP_PORT_FAILED, "port=%u service=%s detail=%s", port->number, port->service,
                  note.text);
    }
    set_port_status(port, err == ERR_OK, &note);
    return err == ERR_OK || !is_allowed;
}

static void port_on_closed(struct tcp_listener *listener)
{
    struct gw_tcp_port *port = CONTAINER_OF(listener, struct gw_tcp_port, listener);
    struct gateway_edge *edge = port->edge;
    port->socket = GW_PORT_CLOSED;
    edge->ports_open--;
    if (edge->stopping) {
        gw_edge_check_end(edge);
    } else {
        reconcile_ports(edge);
    }
}

static void port_close(struct gw_tcp_port *port, bool yields)
{
    port->socket = GW_PORT_CLOSING;
    set_port_status(port, false, &(const struct err_note){{0}});
    (yields ? tcp_listener_yield : tcp_listener_close)(&port->listener, port_on_closed);
}

static void port_configure(struct gw_tcp_port *port, const struct traffic_service *service)
{
    port->wanted = true;
    port->probes_clients = service->policy.tcp.idle_timeout == CLK_NEVER;
    mutex_lock(&port->edge->node_ports->lock);
    (void)snprintf(port->service, sizeof(port->service), "%.*s", BYTES_PRINT(service->name));
    mutex_unlock(&port->edge->node_ports->lock);
}

/* ---- all ports of the edge thread ------------------------------------------------------------ */

static void on_port_retry_timer(struct loop_timer *timer)
{
    reconcile_ports(CONTAINER_OF(timer, struct gateway_edge, ports_retry));
}

/* Opens the wanted ports and closes the others. A closed port that still has connections is freed
 * by a later call. */
static void reconcile_ports(struct gateway_edge *edge)
{
    bool is_complete = true;
    LIST_FOREACH_ENTRY_SAFE (struct gw_tcp_port, port, &edge->ports, link) {
        if (port->wanted) {
            is_complete &= port->socket != GW_PORT_CLOSED || port_open(port);
        } else if (port->socket == GW_PORT_OPEN) {
            log_event(LOG_TCP_PORT, "addr=%s service=%s state=closed", port->addr_text,
                      port->service);
            port_close(port, false);
        } else if (port->socket == GW_PORT_CLOSED && metric_gauge_get(&port->connections) == 0) {
            port_free(port);
        }
    }
    if (!is_complete) {
        loop_timer_after_if_unset(edge->loop, &edge->ports_retry, RETRY_EVERY, on_port_retry_timer);
    }
}

void gateway_edge_update_ports(struct gateway_edge *edge)
{
    if (edge->node_ports == NULL || edge->stopping) {
        return;
    }
    LIST_FOREACH_ENTRY (struct gw_tcp_port, port, &edge->ports, link) {
        port->wanted = false;
    }
    const struct traffic_table *table = gateway_edge_traffic(edge);
    for (uint32_t i = 0; i < traffic_table_services(table); i++) {
        const struct traffic_service *service = traffic_table_service(table, i);
        const uint16_t number = (uint16_t)service->policy.tcp.port;
        if (number != 0 && number % edge->edges == edge->number) {
            struct gw_tcp_port *port = gw_port_find(edge, number);
            port_configure(port != NULL ? port : port_new(edge, number), service);
        }
    }
    reconcile_ports(edge);
}

void gateway_edge_listen_tcp(struct gateway_edge *edge, struct gateway_ports *ports)
{
    CHECK(edge->node_ports == NULL && !edge->stopping);
    edge->node_ports = ports;
    if (ports->allowed.count > 0) {
        gw_metrics_start(edge);
    }
    gateway_edge_update_ports(edge);
}

void gw_ports_stop(struct gateway_edge *edge, bool yields)
{
    loop_timer_cancel(edge->loop, &edge->ports_retry);
    LIST_FOREACH_ENTRY (struct gw_tcp_port, port, &edge->ports, link) {
        if (port->socket == GW_PORT_OPEN) {
            port_close(port, yields);
        }
    }
}

void gw_ports_free(struct gateway_edge *edge)
{
    LIST_FOREACH_ENTRY_SAFE (struct gw_tcp_port, port, &edge->ports, link) {
        port_free(port);
    }
}
