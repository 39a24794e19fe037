/* The NATS frontend: serves the NATS text protocol, so that NATS clients work unchanged.
 *
 * Every edge thread listens on the same address, and the kernel distributes the connections. The
 * broker module routes the messages; JetStream is another client of the broker. This frontend keeps
 * the per-connection state: identity, subscriptions and pending output. docs/reference/nats.md
 * lists what is supported, and ADR 0042 explains the design. */
#ifndef NATS_NATS_H
#define NATS_NATS_H

#include "nats/nats_settings.h"

struct json_out;
struct nats_frontend;
struct node;
struct tls_context;
struct web;

/* What other components of the node supply to the NATS frontend. All of it is borrowed until
 * nats_free. */
struct nats_dependencies {
    /* one context per edge thread, if the configuration enables TLS */
    struct tls_context *const *tls;
    /* Optional hook (may be NULL) that mounts more handlers on the monitoring port. It runs on that
     * port's edge thread before the port listens. `server_id` is the ID that /varz reports, and is
     * valid until nats_free. */
    void (*mount)(void *self, struct web *web, const char *server_id);
    /* Optional hook (may be NULL) that completes the system account's JSZ or VARZ report and sends
     * it to `reply`. The report is open in its object "data". `options` is the request's body. Runs
     * on the first edge thread. */
    void (*report_jetstream)(void *self, const struct json_out *begun, bool is_varz,
                             struct bytes options, struct bytes reply);
    void *self;
};

/* Starts listening on every edge thread and registers the metrics, so call it before metrics are
 * first exported. Both structs are copied. Blocks until all edge threads have responded, so it must
 * not run on one of them. On failure everything is cleaned up and `note` gives the address and the
 * cause: ERR_IN_USE, ERR_DENIED, ERR_BAD_INPUT, ERR_FULL or ERR_IO. */
ERR_CHECKED enum err nats_start(struct node *node, const struct nats_cfg *cfg,
                                const struct nats_dependencies *dependencies,
                                struct nats_frontend **ret_nats, struct err_note *note);
/* Opens the client ports; cfg.listens_late must be set. Waits up to a second for this node to
 * appear in the connect_urls of its cluster, so the members controller must be running. Blocks and
 * fails like nats_start, but the caller must stop the frontend after a failure. */
ERR_CHECKED enum err nats_open_deferred_listeners(struct nats_frontend *nats,
                                                  struct err_note *note);
/* Reloads the users and reauthorizes the open connections. On failure nothing changes. Blocks like
 * nats_start. */
ERR_CHECKED enum err nats_reload_users(struct nats_frontend *nats, struct err_note *note);
/* True if a configuration file defines users for applications. Call it on the thread of edge number
 * `edge`, before nats_free. */
bool nats_has_users(const struct nats_frontend *nats, uint32_t edge);
/* Enters lame duck mode: stops accepting clients, notifies the connected clients, and disconnects
 * them gradually within limits.lame_duck_ms. `on_empty` is called on an edge thread when the last
 * client has gone, unless nats_stop is called first. A second call does nothing. */
void nats_drain(struct nats_frontend *nats, void (*on_empty)(void *self), void *self);
/* Disconnects all clients like nats_drain but almost immediately, and shuts the frontend down. Call
 * it once. `on_stopped` is called on an edge thread. */
void nats_stop(struct nats_frontend *nats, void (*on_stopped)(void *self), void *self);
/* Frees the frontend. Call it after `on_stopped` and after the node's metrics were last exported.
 * Accepts NULL. */
void nats_free(struct nats_frontend *nats);

#endif
