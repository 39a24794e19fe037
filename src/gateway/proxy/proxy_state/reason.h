/* Lists the reasons for which the gateway rejects or aborts a request. The same codes appear in
 * response bodies, headers, logs and metrics.
 *
 * A malformed request is rejected with a code of the HTTP/1 parser instead (http1_reason_name).
 * docs/reference/gateway.md lists both sets. */
#ifndef PROXY_STATE_REASON_H
#define PROXY_STATE_REASON_H

#include <stdint.h>

/* Each row is X(enum name, stable name, HTTP status, message). Status 0 means that the response had
 * already begun or the client is gone; the code then appears only in the log and the metrics. */
/* clang-format off */
#define GATEWAY_REASONS(X)                                                                         \
    X(NONE, "none", 0, "the request was not rejected")                                             \
    X(MALFORMED, "malformed", 0,                                                                   \
      "the request is malformed; the parser's reason code has the details")                        \
    X(NO_ROUTE, "no_route", 404, "no route matches this host and path")                            \
    X(ROUTE_REFUSED, "route_refused", 503,                                                         \
      "this version of the gateway cannot use the stored route; upgrade this node")                \
    X(SECRET_UNAVAILABLE, "secret_unavailable", 503,                                               \
      "a secret that the route refers to cannot be used")                                          \
    X(NO_SERVICE, "no_service", 404, "no service with this name is registered")                    \
    X(NO_ENDPOINT, "no_endpoint", 503, "the service has no healthy instance")                      \
    X(HOLD_FULL, "hold_full", 503,                                                                 \
      "the service is starting, and too many requests are waiting; try again later")               \
    X(HOLD_TIMEOUT, "hold_timeout", 503,                                                           \
      "no instance of the service became ready in time; flotilla why shows the cause")             \
    X(STARTING, "starting", 503,                                                                   \
      "the node is still loading its routes and services; try again later")                        \
    X(BREAKER_OPEN, "breaker_open", 503,                                                           \
      "the circuit breaker is open, because the service failed too often; try again later")        \
    X(OVERFLOW, "overflow", 503,                                                                   \
      "the service is at its limit of concurrent requests; try again later")                       \
    X(RATE_LIMITED, "rate_limited", 429, "the route's rate limit is exceeded; try again later")    \
    X(ADDRESS_DENIED, "address_denied", 403, "an allow or deny list rejects the client's address") \
    X(ADDRESS_UNKNOWN, "address_unknown", 403,                                                     \
      "a proxy hides the client's address; list only proxies in --gateway-trusted-proxies, and "   \
      "make them send X-Forwarded-For")                                                            \
    X(CERTIFICATE_REQUIRED, "certificate_required", 403,                                           \
      "this route requires HTTPS with a client certificate")                                       \
    X(CERTIFICATE_INVALID, "certificate_invalid", 403,                                             \
      "the client certificate is not valid for this route")                                        \
    X(MISDIRECTED, "misdirected", 421,                                                             \
      "this host requires a client certificate; open a new connection with its name (SNI)")        \
    X(RETRIES_SPENT, "retries_spent", 503,                                                         \
      "the attempt failed, and the retry budget of the service is exhausted")                      \
    X(CONNECT_FAILED, "connect_failed", 502, "the instance does not accept connections")           \
    X(CONNECT_TIMEOUT, "connect_timeout", 504, "connecting to the instance took too long")         \
    X(UPSTREAM_CLOSED, "upstream_closed", 502,                                                     \
      "the instance closed the connection before it responded")                                    \
    X(UPSTREAM_BAD_RESPONSE, "upstream_bad_response", 502,                                         \
      "the instance's response is not valid HTTP/1.1")                                             \
    X(RESPONSE_TIMEOUT, "response_timeout", 504, "the instance did not respond in time")           \
    X(DEADLINE_EXCEEDED, "deadline_exceeded", 504, "the deadline of the gRPC call has passed")     \
    X(UPSTREAM_CANCELLED, "upstream_cancelled", 502, "the instance cancelled the gRPC call")       \
    X(GRPC_NEEDS_H2, "grpc_needs_h2", 501,                                                         \
      "the service is not configured for gRPC; set \"protocol: h2\" for it")                       \
    X(OVERLOAD, "overload", 503, "the gateway is at one of its limits; try again later")           \
    X(HEADER_TIMEOUT, "header_timeout", 408, "the request headers did not arrive in time")         \
    X(BODY_TIMEOUT, "body_timeout", 408, "the request body did not arrive in time")                \
    X(CONNECT_UNSUPPORTED, "connect_unsupported", 501,                                             \
      "the gateway does not support CONNECT tunnels")                                              \
    X(CREDENTIALS_MISSING, "credentials_missing", 401,                                             \
      "this route requires credentials, and the request has none")                                 \
    X(CREDENTIALS_INVALID, "credentials_invalid", 401,                                             \
      "the API key, or the user name or password, is wrong")                                       \
    X(TOKEN_MALFORMED, "token_malformed", 401,                                                     \
      "the bearer token is not a JWT")                                                             \
    X(TOKEN_EXPIRED, "token_expired", 401,                                                         \
      "the token has expired; get a new token")                                                    \
    X(TOKEN_INVALID, "token_invalid", 401,                                                         \
      "the token's signature or claims are not valid for this route")                              \
    X(SCOPE_MISSING, "scope_missing", 403,                                                         \
      "the token lacks a scope that this route requires")                                          \
    X(AUTH_DENIED, "auth_denied", 403,                                                             \
      "the authentication service denied the request")                                             \
    X(AUTH_UNAVAILABLE, "auth_unavailable", 503,                                                   \
      "the credentials cannot be verified now; try again later")                                   \
    X(AUTH_MISCONFIGURED, "auth_misconfigured", 503,                                               \
      "the route's authentication policy is undefined, unusable or conflicts with another one")    \
    X(PATH_AMBIGUOUS, "path_ambiguous", 400,                                                       \
      "a service could read this path as a protected path, or two policies protect it")            \
    X(HTTPS_REQUIRED, "https_required", 403,                                                       \
      "this path is protected and is served only over HTTPS")                                      \
    X(CLIENT_CLOSED, "client_closed", 0,                                                           \
      "the client disconnected before the response was complete")                                  \
    X(CLIENT_STALLED, "client_stalled", 0, "the client did not read the response in time")         \
    X(UPSTREAM_BROKEN, "upstream_broken", 0,                                                       \
      "the instance closed the connection during its response")                                    \
    X(UPSTREAM_STALLED, "upstream_stalled", 0, "the instance stalled during its response")         \
    X(TUNNEL_IDLE, "tunnel_idle", 0, "the tunnel was idle for too long")                           \
    X(STOPPED, "stopped", 0, "the gateway stopped before the response was complete")

/* clang-format on */

enum gateway_reason {
#define X(name, text, status, sentence) GATEWAY_REASON_##name,
    GATEWAY_REASONS(X)
#undef X
    GATEWAY_REASON_COUNT
};

/* Returns the reason's stable snake_case name, a static string. */
const char *gateway_reason_name(enum gateway_reason reason);
/* Returns a human-readable message for the reason, a static string. */
const char *gateway_reason_text(enum gateway_reason reason);
/* Returns the HTTP status for the reason, or 0 if it has none. */
uint16_t gateway_reason_status(enum gateway_reason reason);

#endif
