/* Declares the functions that a proxy module calls in a module above it.
 *
 * The modules include each other in one direction only, from top to bottom:
 *
 *   proxy_listener  start, listen and stop
 *   downstream      HTTP/1 and HTTP/2 client connections
 *   exchange        the life of one request: attempts, retries, fallback, bodies, tunnels
 *   access_log, proxy_metrics
 *   routing         route matching, rate limits, redirects, session affinity, mirrors
 *   auth            allow lists and authentication
 *   proxy_headers   the request and response heads, CORS, error responses
 *   upstream        services, load balancing, circuit breakers, connection pools
 *   proxy_io        send buffers, body relay, gzip, the memory budget
 *   proxy_series    storage for the metrics of each service, instance and route
 *   proxy_state     the public interface (edge.h) and the shared structs
 *
 * A lower module sometimes has to end or resume a request. Such calls are direct, not through
 * function pointers, because they are on the data path. They are declared only here and, for
 * network events, in events.h. Keep this list short. */
#ifndef PROXY_STATE_UPCALLS_H
#define PROXY_STATE_UPCALLS_H

#include "bytes/bytes.h"
#include "http1/http1.h"
#include "proxy_state/reason.h"

struct gateway_edge;
struct gateway_word;
struct gw_exchange;
struct gw_service;
struct http1_head;
struct pen;

/* ---- defined in the exchange module ---------------------------------------------------------- */

/* Rejects a malformed request with the HTTP parser's reason code. No part of a response may have
 * been forwarded yet. */
void gw_exchange_refuse_malformed(struct gw_exchange *ex, enum http1_reason reason);
/* Rejects the request with the HTTP status of `reason`, unless the route's fallback applies. If
 * `detail` is NULL, the reason's default text is used. */
void gw_exchange_refuse(struct gw_exchange *ex, enum gateway_reason reason, const char *detail);

/* Returns the reason to report. Until the tables are complete, an unknown route, service or
 * endpoint is reported as `starting`. */
enum gateway_reason gw_reason_as_known(const struct gateway_edge *edge, enum gateway_reason reason);
void gw_exchange_drop_upstream(struct gw_exchange *ex);
/* Aborts the exchange without sending any more of a response. The caller must deal with the client
 * connection. */
void gw_exchange_abort(struct gw_exchange *ex, enum gateway_reason reason);
/* Writes the access log entry, updates the metrics and frees the exchange. The upstream connection
 * must have been released. */
void gw_exchange_free(struct gw_exchange *ex);
/* Passes a request that is not (or no longer) waiting for a first instance through its service's
 * circuit breaker and limits. The request is sent, queued or rejected. */
void gw_exchange_admit(struct gw_exchange *ex);
/* Routes a request again that has waited for authentication. `data` is borrowed until the call
 * returns. */
void gw_exchange_route_again(struct gw_exchange *ex, const struct http1_head *head,
                             const uint8_t *data);
/* Resumes a queued request when its service has capacity for it. */
void gw_exchange_go_on(struct gw_exchange *ex);

/* ---- defined in the routing module ----------------------------------------------------------- */

/* gw_service_link attaches a service to its entry (policy and limits) in the newest routing table;
 * gw_service_unlink detaches it. */
void gw_service_link(struct gw_service *service);
void gw_service_unlink(struct gw_service *service);
/* Broadcasts this edge thread's rate limit usage to the other edge threads. Returns false if
 * nothing is left to broadcast. */
bool gw_rates_tell(struct gateway_edge *edge);
void gw_rate_hear(struct gateway_edge *edge, const struct gateway_word *word);
/* Writes a Set-Cookie header that names the chosen instance, if the service uses sticky cookies and
 * the client's cookie needs to be set or changed. */
void gw_stick_put(const struct gw_exchange *ex, struct pen *pen);

/* ---- defined in the proxy_listener module ---------------------------------------------------- */

/* Returns the current date in HTTP format. The text is formatted at most once per second. */
struct bytes gw_edge_date(struct gateway_edge *edge);
/* Checks whether a shutdown is complete; call after a connection has closed. If so, `on_stopped` is
 * called later in the same loop iteration. */
void gw_edge_check_end(struct gateway_edge *edge);

#endif
