/* Resolves host names asynchronously, using /etc/hosts and this machine's name servers.
 *
 * The c-ares library sends the queries and parses the responses (docs/adr/0019). Each loop has one
 * resolver for all its lookups. A change to /etc/resolv.conf takes effect with the next lookup.
 * Sources in nsswitch.conf other than "files" and "dns" are ignored. */
#ifndef RESOLVER_RESOLVER_H
#define RESOLVER_RESOLVER_H

#include "loop/loop.h"
#include "net/net.h"

enum {
    RESOLVER_HOST_MAX = 253,   /* characters in a name (RFC 1035 section 2.3.4) */
    RESOLVER_ADDRS_MAX = 4096, /* addresses per name and family; a DNS message holds fewer */
    /* addresses per name that a client tries in order to get one connection */
    RESOLVER_TRIED_MAX = 16,
    RESOLVER_LOOKUPS_MAX = 512 /* concurrent lookups */
};

struct resolver;

/* True if `text` is a syntactically valid host name. False for IP addresses, including malformed
 * ones such as "10.0.0". */
bool resolver_is_host(struct bytes text);

/* The result of a lookup, valid only during the callback. `addrs` holds the IPv4 addresses, or the
 * IPv6 addresses if there are no IPv4 ones, because a server that listens on only one family nearly
 * always uses IPv4. The addresses are sorted and unique, and their port is 0. */
struct resolver_result {
    const struct net_addr *addrs;
    size_t count;
    clk_ns ttl; /* the shortest TTL; 0 if the result is from /etc/hosts or must not be cached */
    /* The IPv6 addresses of a name that also has IPv4 ones. */
    const struct net_addr *others;
    size_t other_count;
};

/* Fills `ret_addrs` with the addresses of both families, with the given port, in the order in which
 * to try them: the families alternate (RFC 8305 section 4). Returns the count. */
size_t resolver_interleave_addr_families(const struct resolver_result *found, uint16_t port,
                                         struct net_addr ret_addrs[RESOLVER_TRIED_MAX]);

/* The caller's handle of one lookup. Zero-initialize it before its first use. */
struct resolver_lookup {
    /* Private. */
    struct resolver_query *query;
    void (*on_found)(struct resolver_lookup *lookup, enum err err,
                     const struct resolver_result *found);
};

/* Creates a resolver for `loop`. The caller owns it. */
struct resolver *resolver_new(struct loop *loop);
/* Closes and frees the resolver. No caller may still be waiting for a lookup. `on_closed` is called
 * last. */
void resolver_close(struct resolver *resolver, void (*on_closed)(void *self), void *self);

/* Starts resolving `host`. `on_found` is called once, later, with ERR_OK (at least one address),
 * ERR_NOT_FOUND (the name does not exist or has no address), ERR_TIMEOUT (no name server can
 * respond at present) or ERR_FULL (too many lookups are in progress). */
void resolver_start_lookup(struct resolver *resolver, const char *host,
                           struct resolver_lookup *lookup,
                           void (*on_found)(struct resolver_lookup *lookup, enum err err,
                                            const struct resolver_result *found));
/* Like net_resolve, but fails with ERR_TIMEOUT after a few seconds if the name servers do not
 * respond. `host` may also be an IP address. BLOCKS, so use it only at start-up and on background
 * threads. */
ERR_CHECKED enum err resolver_resolve(const char *host, uint16_t port,
                                      struct net_addr ret_addrs[RESOLVER_TRIED_MAX],
                                      size_t *ret_count, struct err_note *note);
/* Cancels all lookups in progress. Their callbacks get ERR_CANCELED later in the current loop
 * iteration. */
void resolver_cancel_all(struct resolver *resolver);
/* Cancels one lookup without calling its on_found. Does nothing if the lookup is not in
 * progress. */
void resolver_cancel(struct resolver_lookup *lookup);

#endif
