/* Identifies the client of a request, and writes the forwarding headers that describe it to the
 * instance. */
#ifndef PROXY_HEADERS_FORWARDED_H
#define PROXY_HEADERS_FORWARDED_H

#include "http1/http1_hop.h"
#include "route/route.h"

struct gateway_edge;
struct gw_exchange;
struct net_addr;
struct pen;

/* True if `addr`, which a proxy has reported as its client, is itself known to be a proxy. */
bool gw_forwarded_is_trusted_proxy(const struct gateway_edge *edge, const struct net_addr *addr);
/* Identifies the client, and sets `ip`, `ip_unknown`, `inside`, `named_host` and `by_tls` in the
 * exchange. */
void gw_forwarded_note(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* gw_forwarded_drop adds the received forwarding headers (X-Forwarded-For and others) to `drop`,
 * and gw_forwarded_put writes their replacements. `changes` holds the route's header changes. */
void gw_forwarded_drop(const struct gw_exchange *ex, const struct http1_head *head,
                       struct http1_field_set *drop);
void gw_forwarded_put(const struct gw_exchange *ex, struct pen *pen, const struct http1_head *head,
                      const uint8_t *data, const struct route_fields *changes);

#endif
