/* Connects a sandbox to the outside (ADR 0221). The relay runs in the session, in threads that end
 * with the process.
 *
 * It resolves names with the machine's own resolver, and opens TCP connections, as far as
 * build_egress.h allows. A request to the sandbox's API port reaches the node only if it has the
 * build's key, which the relay replaces with the token of the person who has pushed. */
#ifndef BUILD_RELAY_BUILD_RELAY_H
#define BUILD_RELAY_BUILD_RELAY_H

#include "build_egress/build_egress.h"
#include "build_sandbox/build_sandbox.h"
#include "net/net.h"

#include <stdatomic.h>

/* The caller sets the fields up to `output`. All must stay valid until the process exits. */
struct build_relay {
    struct wire_passed_fds listeners; /* from sandbox_start */
    struct build_egress egress;
    struct net_addr api;
    const char *key;
    const char *token;
    char record[2 * PUSH_NAME_SIZE]; /* the path of the build in the API */
    int output; /* gets a line for each of the first connections that are denied */
    /* Set when the builder submits its deployment, after which it runs no further step. */
    atomic_bool is_submitted;
    atomic_uint connections;
    atomic_uint denials;
};

bool build_relay_start(struct build_relay *relay);
/* Reads a request's head from `client` into `data`, and sends what it has read to the node. Returns
 * that connection, which the caller closes, or -1. Only the first request gets the token, because
 * the CLI sends one request on each connection. */
int build_relay_open_api_connection(struct build_relay *relay, int client, uint8_t *data,
                                    size_t size);
/* Appends a struct build_destination for each IPv4 address of `host`. */
void build_relay_resolve(const char *host, uint16_t port, struct buf *to);
/* Likewise, for the addresses of this machine. Returns false if they cannot be listed. */
bool build_relay_list_own_addresses(struct buf *to);

#endif
