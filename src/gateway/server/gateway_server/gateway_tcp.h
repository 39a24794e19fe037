/* Validates --gateway-tcp, the address and the ports on which the gateway may route TCP. */
#ifndef GATEWAY_SERVER_GATEWAY_TCP_H
#define GATEWAY_SERVER_GATEWAY_TCP_H

#include "cluster_server/cluster_settings.h"
#include "proxy_state/ports.h"

/* Parses "HOST:PORTS", where PORTS is a list such as "5432,6000-6099". NULL and "off" allow no
 * port. Call after the addresses of all listeners are planned. Fails with ERR_BAD_INPUT if the text
 * is malformed or includes the port of another listener. */
ERR_CHECKED enum err gateway_plan_tcp(struct planner *p, const char *text,
                                      struct gateway_allowed_tcp_ports *ret_ranges);

#endif
