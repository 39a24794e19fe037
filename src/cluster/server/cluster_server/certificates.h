/* Holds the node's TLS contexts: one set of certificates that all listeners present to clients, and
 * the CAs that the node trusts in outgoing connections.
 *
 * Each thread has its own contexts, which other modules borrow. Reloading the files updates the
 * contexts in place. */
#ifndef CLUSTER_SERVER_CERTIFICATES_H
#define CLUSTER_SERVER_CERTIFICATES_H

#include "node/node.h"
#include "tls/tls.h"

struct server_tls_contexts {
    const struct tls_files *files; /* NULL if no listener uses TLS; borrowed */
    /* files for the gateway's TLS listener, or NULL; borrowed */
    const struct tls_files *gateway_files;
    struct tls_trust trust;
    struct node *node;
    /* TLS contexts, indexed by edge thread number. */
    /* for incoming connections; NULL without `files` */
    struct tls_context *serving[NODE_EDGES_MAX];
    /* for gateway connections; NULL without `gateway_files` */
    struct tls_context *gateway[NODE_EDGES_MAX];
    /* for outgoing connections; one extra for the controller thread */
    struct tls_context *outgoing[NODE_EDGES_MAX + 1];
};

/* Creates the TLS contexts from the fields `files`, `trust` and `node`, which the caller must have
 * set. Fails like tls_context_open, and then leaves nothing allocated. */
ERR_CHECKED enum err certificates_open(struct server_tls_contexts *certificates,
                                       struct err_note *note);
/* Reloads the certificate files while the edge threads are running. Only new connections are
 * affected. On failure nothing changes. */
ERR_CHECKED enum err certificates_reload(struct server_tls_contexts *certificates,
                                         struct err_note *note);
/* Frees the TLS contexts. Call it after the listeners have closed. Safe to call without
 * certificates_open. */
void certificates_free(struct server_tls_contexts *certificates);

#endif
