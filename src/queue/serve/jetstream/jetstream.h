/* The JetStream frontend: streams and consumers for NATS clients. It has no sockets of its own.
 *
 * On each edge thread it is a client of the broker, with local subscriptions to the API subjects
 * and to the streams' subjects. A published message is therefore handled once, by the publisher's
 * own edge. It runs on every node, because any node may lead a Raft group that holds streams (ADR
 * 0044).
 *
 *   jetstream_http      the HTTP queue API and /jsz
 *   jetstream_api       routes and handlers of the $JS.API subjects
 *   jetstream_delivery  pull and push consumers, acknowledgements, dead letters
 *   jetstream_runtime   per-edge state: directory, publishing, batching, homes, forwarding
 *   jetstream_protocol  error codes and subject mappings
 *
 * While no streams exist, the frontend sets no timer and wakes no thread. */
#ifndef JETSTREAM_JETSTREAM_H
#define JETSTREAM_JETSTREAM_H

#include "bytes/bytes.h"
#include "jetstream_runtime/js_settings.h"

struct jetstream;
struct json_out;
struct node;
struct web;

/* Starts JetStream on all edge threads, whose brokers must be open. Blocks, so it must not run on
 * one of the node's threads. `cfg` is copied, and its strings are borrowed. */
struct jetstream *jetstream_start(struct node *node, const struct jetstream_cfg *cfg);
/* Mounts /jsz on `web`. Call it on the edge thread of `web`, and close `web` before jetstream_stop.
 * `server_id` is borrowed. */
void jetstream_mount_monitoring(struct jetstream *jetstream, struct web *web,
                                const char *server_id);
/* Completes a report for the system account with the content of /jsz, or with JetStream's part of
 * /varz, and publishes it to `reply`. `begun` is open in its object "data", and is copied. Call it
 * on the first edge thread. */
void jetstream_report(struct jetstream *jetstream, const struct json_out *begun, bool is_varz,
                      struct bytes options, struct bytes reply);

/* Mounts /v1/flotilla/queues on `web`. Call it on the edge thread of `web`, and close `web` before
 * jetstream_free. `port` is copied. */
void jetstream_mount_queues_http_api(struct jetstream *jetstream, struct web *web,
                                     const struct jetstream_http_nats_settings *port);
/* Stops JetStream. Call it after the NATS frontend has closed. Blocks like jetstream_start. */
void jetstream_stop(struct jetstream *jetstream);
/* Frees the frontend. Call it after the node's metrics were last exported. Accepts NULL. */
void jetstream_free(struct jetstream *jetstream);

#endif
