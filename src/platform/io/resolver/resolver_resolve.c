/* Implements a blocking host name lookup with a time limit.
 *
 * getaddrinfo cannot be interrupted, so c-ares is tried first. If c-ares fails quickly, the name
 * servers are not hanging, and getaddrinfo is tried next, because it also knows the other sources
 * in nsswitch.conf, such as mDNS. */
#include "resolver/resolver.h"

/* allows for one retry: c-ares repeats a lost query after 2 s */
#define RESOLVE_TIMEOUT CLK_MS(2500)

struct blocking_lookup {
    struct resolver_lookup lookup;
    uint16_t port;
    struct net_addr *addrs;
    size_t count;
    bool answered;
    bool closed;
};

static void on_resolved(struct resolver_lookup *lookup, enum err err,
                        const struct resolver_result *found)
{
    struct blocking_lookup *resolving = CONTAINER_OF(lookup, struct blocking_lookup, lookup);
    resolving->answered = true;
    resolving->count =
        err == ERR_OK ? resolver_interleave_addr_families(found, resolving->port, resolving->addrs)
                      : 0;
}

static void on_resolver_closed(void *self)
{
    ((struct blocking_lookup *)self)->closed = true;
}

enum err resolver_resolve(const char *host, uint16_t port,
                          struct net_addr ret_addrs[RESOLVER_TRIED_MAX], size_t *ret_count,
                          struct err_note *note)
{
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    struct blocking_lookup resolving = {.port = port, .addrs = ret_addrs};
    struct loop *loop = NULL;
    if (net_addr_make(bytes_of_str(host), port, &ret_addrs[0]) == ERR_OK) {
        *ret_count = 1;
        return ERR_OK;
    }
    TRY(loop_new(&config, &loop, note));
    struct resolver *resolver = resolver_new(loop);
    clk_ns until = loop_now(loop) + RESOLVE_TIMEOUT;
    resolver_start_lookup(resolver, host, &resolving.lookup, on_resolved);
    while (!resolving.answered && loop_now(loop) < until) {
        loop_turn(loop, until - loop_now(loop));
    }
    resolver_cancel(&resolving.lookup);
    resolver_close(resolver, on_resolver_closed, &resolving);
    while (!resolving.closed) {
        loop_turn(loop, CLK_NEVER);
    }
    loop_free(loop);
    if (!resolving.answered) {
        return err_note_set(note, ERR_TIMEOUT, "cannot look up %s: the name servers do not respond",
                            host);
    }
    if (resolving.count == 0) {
        return net_resolve(host, port, ret_addrs, RESOLVER_TRIED_MAX, ret_count, note);
    }
    *ret_count = resolving.count;
    return ERR_OK;
}
