/* The Loki frontend: ingests the Loki push protocol, OTLP, Zipkin and remote write, and serves log
 * queries through the Loki API and metric queries through the Prometheus API.
 *
 * It is built on the web module and has its own listener. Its unambiguous paths are also served on
 * the node's HTTP port. Edge threads only move bytes: worker threads decompress and decode request
 * bodies, and encode responses.
 *
 *   push  --> body --> queue --> worker: decompress, decode --> ingestion --> 204
 *   query --> search --> worker: JSON --> 200
 *   tail  --> tails --> 101, then a WebSocket
 *
 * Invariants:
 *   1. Memory for request bodies being received or queued, and for responses not yet read by their
 *      clients, is bounded per node. A portion is reserved for small bodies and responses.
 *   2. Errors that are worth retrying get status 429 or 503, and no other errors do.
 *
 * Sources: Loki 3 "HTTP API", OTLP 1.x "OTLP/HTTP", Prometheus 2 "HTTP API". docs/reference/loki.md
 * lists what is not supported. */
#ifndef LOKI_LISTENER_LOKI_LISTENER_H
#define LOKI_LISTENER_LOKI_LISTENER_H

#include "telemetry_http/telemetry_http.h"

struct alert_rules_controller;
struct loki_listener;

/* Starts the frontend, and blocks until it is listening. Returns ERR_IN_USE or a similar error,
 * with the reason in `note`. */
ERR_CHECKED enum err loki_start(struct node *node, const struct telemetry_http_cfg *cfg,
                                struct alert_rules_controller *rules,
                                struct loki_listener **ret_loki, struct err_note *note);
/* Serves /loki/, /otlp/, /zipkin/ and /prometheus/ on the node's HTTP port. Call on the edge thread
 * that runs `web`. */
void loki_mount(struct loki_listener *loki, struct web *web);
/* Closes the frontend's own listeners and then calls `on_stopped`. May be called on any thread. */
void loki_stop(struct loki_listener *loki, void (*on_stopped)(void *self), void *self);
/* Frees `loki`, which may be NULL. Call after every web server on which it is mounted has been
 * closed. */
void loki_free(struct loki_listener *loki);

#endif
