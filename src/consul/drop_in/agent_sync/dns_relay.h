/* Relays a DNS query that a client agent sent over HTTP to this node's own DNS port. The relay uses
 * UDP, or TCP if the URL has ?tcp, so that the response follows the rules of the client's original
 * transport.
 *
 * The query and the response are the bodies of a GET, which an agent may retry. */
#ifndef AGENT_SYNC_DNS_RELAY_H
#define AGENT_SYNC_DNS_RELAY_H

#include "dnsmsg/dnsmsg.h"
#include "web/web_route.h"

#define DNS_RELAY_PATH "/v1/flotilla/dns"

/* Relays the DNS query in the request, and responds immediately or later. `frontend` is the address
 * of this node's DNS listener, with len 0 if DNS is disabled. */
void dns_relay_start(const struct web_ask *request, const struct net_addr *frontend);
/* Builds a DNS response without records in `dest`, and returns its bytes. */
struct bytes dns_relay_empty_response(const struct dnsmsg_query *query, enum dnsmsg_rcode code,
                                      uint16_t flags, uint8_t dest[DNSMSG_PLAIN_MAX]);
/* Appends a DNS message with its length prefix for TCP. `to` must have space for a message of the
 * maximum size. */
void dns_relay_frame_for_tcp(struct bytes message, struct buf *to);

#endif
