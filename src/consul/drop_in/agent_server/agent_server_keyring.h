/* Implements the server side of `consul keyring`: the HTTP route, and updating a listener's TLS
 * keys when the keyring changes.
 *
 * All functions run on the thread of the HTTP server's loop. */
#ifndef AGENT_SERVER_AGENT_SERVER_KEYRING_H
#define AGENT_SERVER_AGENT_SERVER_KEYRING_H

#include "agent_sync/keyring.h"
#include "web/web_route.h"

/* The TLS keys of one listener, kept in sync with the keyring. */
struct listener_tls_keys {
    struct tls_context *tls; /* NULL if the listener is unencrypted */
    /* The remaining members are private. */
    struct keyring *keyring;
    struct http_server *server;
    struct tls_keys keys;
    struct loop_timer poll_timer;
    clk_ns disconnect_at; /* when to close connections that use a removed key; 0 if not scheduled */
};

/* Initializes `keys` from the keyring. If `rotates` is set, the keyring may change and is polled
 * for updates. */
void listener_keys_open(struct listener_tls_keys *keys, struct keyring *keyring,
                        struct http_server *server, bool rotates);
/* Stops polling the keyring and frees the TLS context. Does nothing if `keys` is zeroed or already
 * closed. */
void listener_keys_close(struct listener_tls_keys *keys);

/* Handles /v1/operator/keyring. `known_from` is the time by which all live servers and agents will
 * have contacted this server; key changes wait until then. */
void agent_server_handle_keyring(const struct web_ask *request, struct keyring *keyring,
                                 clk_ns known_from);

#endif
