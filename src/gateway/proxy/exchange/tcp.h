/* Relays a connection to a TCP port as an exchange without a request head or a response head. */
#ifndef EXCHANGE_TCP_H
#define EXCHANGE_TCP_H

#include "http1/http1_head.h"
#include "proxy_state/reason.h"

struct gateway_edge;
struct gw_downstream;
struct gw_exchange;
struct gw_tcp_port;

/* Returns the edge thread's port with this number, or NULL. */
struct gw_tcp_port *gw_port_find(struct gateway_edge *edge, uint16_t number);

/* Starts the exchange of a client that has connected to the TCP port `number`. */
void gw_on_tcp(struct gw_downstream *downstream, uint16_t number);
/* Admits a new exchange to the port and to its service, or rejects it. */
void gw_tcp_begin(struct gw_exchange *ex, uint16_t number);
/* True if the proxy cannot pass this request of a direct call (struct gw_call) as HTTP. */
bool gw_tcp_is_needed_for(const struct http1_head *head, const uint8_t *data);
/* Starts an exchange that relays the rest of a direct call's connection to one instance. */
void gw_on_tcp_call(struct gw_downstream *downstream);
void gw_tcp_begin_call(struct gw_exchange *ex);
/* Starts relaying, after an instance has accepted the connection. */
void gw_tcp_connected(struct gw_exchange *ex);
/* Ends an exchange that has not reached an instance, and resets the client's connection. */
void gw_tcp_refuse(struct gw_exchange *ex, enum gateway_reason reason);
/* Releases what the exchange counts at its port and its instance. Call before
 * gw_endpoint_leave. */
void gw_tcp_end(struct gw_exchange *ex);

#endif
