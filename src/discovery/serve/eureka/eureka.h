/* The Eureka frontend: serves Netflix Eureka's REST protocol on its own port, so that Eureka
 * clients, and Eureka servers acting as peers, work unchanged.
 *
 * The frontend reads the catalog and writes through the discovery module; these two modules
 * implement leases and self-preservation. It runs on a single edge thread, so a node has one
 * history for deltas, one copy of the rendered list and one queue per peer
 * (docs/adr/0027-eureka.md). docs/reference/eureka.md lists what is supported.
 *
 *   request --> routes --> lists: rounds over the view --> body of borrowed pieces
 *                  |
 *                  +-----> change <-- batch <-- a real Eureka, `flotilla import eureka`
 *                            +--> discovery
 *                            +--> peers, unless it came in a batch --> a real Eureka */
#ifndef EUREKA_EUREKA_H
#define EUREKA_EUREKA_H

#include "net/net.h"

struct eureka_server;
struct node;
struct tls_context;
struct web;

enum {
    /* Limit (count): The servers in `--eureka-peers`. */
    EUREKA_PEERS_MAX = 32,
    /* Limit (count): The changes in a Eureka replication batch. Eureka sends up to 250. */
    EUREKA_BATCH_MAX = 1000,
    /* Limit (bytes): The URL of a server in `--eureka-peers` or `flotilla import eureka`. */
    EUREKA_URL_TEXT_MAX = 1023,
    EUREKA_URL_MAX = EUREKA_URL_TEXT_MAX + 1 /* with the terminating zero */
};

/* Path on the API port that accepts batches like /eureka/peerreplication/batch. It works even if
 * the Eureka listener is disabled. */
#define EUREKA_IMPORT_PATH "/v1/flotilla/eureka/batch"

/* A parsed Eureka server URL in the form that Eureka clients use:
 * "http://user:password@host:8761/eureka/". */
struct eureka_server_url {
    bool tls;
    uint16_t port;
    char host[EUREKA_URL_MAX];
    char authority[EUREKA_URL_MAX];
    char path[EUREKA_URL_MAX]; /* without a trailing slash; "/eureka" if the URL has no path */
    /* Authorization header value; empty if the URL has no credentials */
    char authorization[2 * EUREKA_URL_MAX];
    char shown[3 * EUREKA_URL_MAX]; /* the URL without its credentials, for display */
};

/* Parses a Eureka server URL. Returns ERR_BAD_INPUT if it is invalid; the note never contains the
 * password. */
ERR_CHECKED enum err eureka_server_parse(struct bytes url, struct eureka_server_url *ret_server,
                                         struct err_note *note);
/* Parses a comma-separated list of up to EUREKA_PEERS_MAX server URLs, as eureka_server_parse does.
 * The caller frees `*ret_servers` with mem_free. */
ERR_CHECKED enum err eureka_servers_parse(struct bytes urls, struct eureka_server_url **ret_servers,
                                          size_t *ret_count, struct err_note *note);

/* Settings of the Eureka frontend. Everything that the struct points to is borrowed until
 * eureka_free. */
struct eureka_cfg {
    struct net_addr addr;           /* plain HTTP listen address; len is 0 if disabled */
    struct net_addr secure;         /* TLS listen address; len is 0 if disabled */
    struct tls_context *const *tls; /* TLS contexts of the secure port, one per edge thread */
    /* TLS contexts for connecting to peers, one per edge thread */
    struct tls_context *const *trust;
    const char *peers; /* peer URLs in the format of eureka_servers_parse; NULL if there are none */
};

/* Starts listening and registers the Eureka metrics; call it before the metrics are first printed.
 * It blocks, so do not call it on an edge thread. On failure everything is released and `note`
 * gives the address and the cause. */
ERR_CHECKED enum err eureka_start(struct node *node, const struct eureka_cfg *cfg,
                                  struct eureka_server **ret_eureka, struct err_note *note);
/* Adds the route EUREKA_IMPORT_PATH to `web`. Call it on the edge thread of `web`, before `web`
 * listens. `web` must be closed before eureka_free. */
void eureka_mount_import_route(struct eureka_server *eureka, struct web *web);
/* Gives requests in progress a short time to finish, then closes the frontend. Call it once, from
 * any thread. `on_stopped` may be called on any thread, even before this function returns. */
void eureka_stop(struct eureka_server *eureka, void (*on_stopped)(void *self), void *self);
/* Frees the Eureka frontend. Call it after `on_stopped` has run and the node's metrics have been
 * printed for the last time. Accepts NULL. */
void eureka_free(struct eureka_server *eureka);

#endif
