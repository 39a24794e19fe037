/* Ends the TCP ports of an edge thread. proxy_state/ports.h has the functions that open them. */
#ifndef PROXY_LISTENER_TCP_PORTS_H
#define PROXY_LISTENER_TCP_PORTS_H

#include <stdbool.h>

struct gateway_edge;

/* Closes all listening sockets. `yields` means that another process has taken them over. */
void gw_ports_stop(struct gateway_edge *edge, bool yields);
/* Frees the ports. Their sockets and connections must be closed. */
void gw_ports_free(struct gateway_edge *edge);

#endif
