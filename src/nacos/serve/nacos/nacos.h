/* The Nacos frontend: serves the gRPC and HTTP protocols of Nacos clients on ports of its own.
 *
 * The frontend runs on a single edge thread, so a node has one table of connections and one
 * rendered list per subscribed service (docs/adr/0186-nacos-transport.md). docs/reference/nacos.md
 * lists what is supported. */
#ifndef NACOS_NACOS_H
#define NACOS_NACOS_H

#include "net/net.h"

struct nacos_server;
struct node;
struct tls_context;

enum {
    NACOS_GRPC_PORT_OFFSET = 1000 /* what clients add to the HTTP port */
};

/* The listeners. The len of an address is 0 if it is disabled. */
struct nacos_cfg {
    struct net_addr addr;
    struct net_addr grpc;
    struct net_addr secure;
    struct net_addr secure_grpc;
    bool is_auto; /* `addr` and `grpc` are given up if another program has one of them */
};

/* Starts listening and registers the Nacos metrics; call it before the metrics are first printed.
 * `cfg` and `tls`, one context per edge thread, are borrowed until nacos_free. It blocks, so do not
 * call it on an edge thread. On failure everything is released and `note` gives the cause. */
ERR_CHECKED enum err nacos_start(struct node *node, const struct nacos_cfg *cfg,
                                 struct tls_context *const *tls, struct nacos_server **ret_server,
                                 struct err_note *note);
/* Tells the clients to reconnect, gives requests in progress a short time to finish, and closes the
 * frontend. Call it once, from any thread. `on_stopped` may be called on any thread, even before
 * this function returns. */
void nacos_stop(struct nacos_server *server, void (*on_stopped)(void *self), void *self);
/* Frees the frontend after `on_stopped` and the last printing of the metrics. Accepts NULL. */
void nacos_free(struct nacos_server *server);

#endif
