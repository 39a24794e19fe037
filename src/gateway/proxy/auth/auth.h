/* Authenticates the requests of guarded routes (ADR 0077).
 *
 * Invariants:
 *   1. A request passes only with an identity that the current version of its route's policy has
 *      verified. Every doubt is a rejection.
 *   2. The edge thread never blocks. A request that needs an issuer's keys, bcrypt or a forward
 *      auth service waits with its body unread, and is then routed again from the start. */
#ifndef AUTH_AUTH_H
#define AUTH_AUTH_H

#include "http1/http1_head.h"
#include "tls/tls_peer.h"

struct gateway_edge;
struct gw_exchange;
struct auth_policy;

/* Applies --gateway-tls-clients to a request that a route would serve: only local callers may use
 * plain HTTP. Returns false if the request was rejected. */
bool gw_auth_admits_connection(struct gw_exchange *ex);
/* Applies the address lists of `ex->guard` and of its policy, as far as `kinds` has
 * ROUTE_GUARD_ALLOW and ROUTE_GUARD_DENY. Returns false if the request was rejected. */
bool gw_auth_admits_address(struct gw_exchange *ex, uint32_t kinds);
/* Applies a client certificate policy without setting `ex->identity`, which another policy
 * provides. Returns false if the request was rejected. */
bool gw_auth_admits_certificate(struct gw_exchange *ex, const struct auth_policy *policy,
                                const struct http1_head *head, const uint8_t *data);
/* Applies the route's policy, and sets `ex->identity`. Returns false if the request was rejected or
 * is waiting. */
bool gw_auth_verify_request(struct gw_exchange *ex, const struct http1_head *head,
                            const uint8_t *data);
/* Makes a request for a service by name wait, once, if its client may be an isolated instance that
 * is not recognized yet. Returns true if the request is waiting or was rejected. */
bool gw_auth_awaits_caller(struct gw_exchange *ex, const struct http1_head *head,
                           const uint8_t *data);
/* Routes the requests again that are waiting in gw_auth_awaits_caller. */
void gw_auth_resume_callers(struct gateway_edge *edge);
/* Releases the identity of an exchange that ends, and cancels its wait. */
void gw_auth_leave(struct gw_exchange *ex);

/* Requests a client certificate if a policy needs one for the host. `self` is the gateway_edge. */
tls_hello_fn gw_auth_on_hello;

/* Starts and stops fetching the keys of issuers to match `edge->auth_set`. */
void gw_auth_follow(struct gateway_edge *edge);
/* Closes the edge thread's authentication state after its last client has gone. `edge->auth`
 * becomes NULL when that is complete, and gw_edge_check_end is called. */
void gw_auth_close(struct gateway_edge *edge);

#endif
