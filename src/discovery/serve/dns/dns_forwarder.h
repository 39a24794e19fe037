/* Resolves names through recursors in a process that has no catalog, such as a client agent.
 *
 * The forwarder uses the lookups and the cache of the DNS frontend, with the same limits. It
 * belongs to the thread of its loop. */
#ifndef DNS_DNS_FORWARDER_H
#define DNS_DNS_FORWARDER_H

#include "dns/dns_settings.h"
#include "loop/loop.h"

struct dns_forwarder;

/* A query for the forwarder. The caller allocates it and keeps it until `on_response` is called. */
struct dns_forward_request {
    const struct dnsmsg_query *query; /* must be valid */
    size_t max;                       /* maximum response size in bytes */
    /* Gets the response, which is valid only during the call. */
    void (*on_response)(struct dns_forward_request *forward, struct bytes response);
};

/* Creates a forwarder. `cfg` is borrowed and must have a recursor. */
struct dns_forwarder *dns_forwarder_new(struct loop *loop, const struct dns_cfg *cfg);
/* Responds to all waiting queries and frees the forwarder. Runs the loop until the forwarder's
 * sockets have closed, so do not call it from a callback. Accepts NULL. */
void dns_forwarder_free(struct dns_forwarder *forwarder);

/* Resolves a query whose name is outside the domains, and responds now or later. Returns false,
 * without responding, for a query that must go to a server first. */
bool dns_forwarder_try_forward_query(struct dns_forwarder *forwarder,
                                     struct dns_forward_request *forward);
/* Continues a query from the server's `response`, which is empty if no server responded. The
 * recursors are needed for a name outside the domains, for an address that the catalog does not
 * have, and for an alias of an outside name. Returns false, without responding, in other cases. */
bool dns_forwarder_follow_cname(struct dns_forwarder *forwarder,
                                struct dns_forward_request *forward, struct bytes response);

#endif
