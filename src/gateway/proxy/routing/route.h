/* Matches a request to a routing rule and a service. */
#ifndef ROUTING_ROUTE_H
#define ROUTING_ROUTE_H

#include "clk/clk.h"
#include "http1/http1_head.h"
#include "traffic/traffic_table.h"

struct gateway_edge;
struct gateway_table;
struct gw_asked;
struct gw_exchange;
struct gw_service;
struct gw_tally;
struct traffic_table;

/* One edge thread's handle on the shared routing table, with thread-local data for its routes and
 * services. */
struct gw_table {
    uint32_t refs; /* held by the edge thread and by exchanges */
    bool has_error_pages;
    const struct traffic_guard_index *guards; /* NULL if no route is protected */
    struct gateway_table *shared;
    const struct traffic_table *traffic;
    const struct gateway_tls_hosts *hosts; /* may be NULL */
    /* Metrics per route, indexed by rule number. An entry is NULL until the route's first request
     * has ended. */
    struct gw_tally **routes;
    /* Services, indexed by their number in the routing table; NULL if a service is not registered.
     * Valid only while this table is the newest: requests that hold an older table look services up
     * by name. */
    struct gw_service *services[];
};

/* Accepts NULL. */
void gw_table_unref(struct gw_table *table);
/* Returns how long a client connection may stay idle after a response from a service with this
 * policy. */
clk_ns gw_keepalive_of(const struct gateway_edge *edge, const struct policy *policy);

enum gw_service_match_source {
    GW_BY_NOTHING,   /* no route matches */
    GW_BY_X_SERVICE, /* the X-Service header names the service */
    GW_BY_HOST,      /* the host name is the service's name */
    GW_BY_PATH,      /* the service's name follows `naming_path` in the path */
    GW_BY_ROUTE
};

struct gw_decision {
    enum gw_service_match_source by;
    struct bytes name;          /* the requested service name */
    struct bytes caller;        /* for GW_BY_PATH: the name that the client gives itself, if any */
    struct gw_service *service; /* the service called `name`; NULL if not registered */
    struct traffic_match match; /* the matched route, for GW_BY_ROUTE */
};

/* Converts the request to the form that traffic_table_match takes. The result borrows `asked`. */
struct traffic_ask gw_traffic_ask(const struct gw_asked *asked);
/* Returns where the newest routing table sends the request, without side effects. If `inside` is
 * true, the client may address services by name; otherwise only routes apply. */
struct gw_decision gw_decide(struct gateway_edge *edge, const struct gw_asked *asked, bool inside);
/* Finds the request's rule and service, and takes a reference to the service. `ex->path` must be
 * the normalized path. Returns false if the gateway has handled the request here, for example with
 * a redirect or a rejection. */
bool gw_route(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* Likewise for a call between services. Nothing in its request can lead it to another service than
 * that of its connection. */
bool gw_route_call(struct gw_exchange *ex);
/* Returns the service whose circuit breaker guards the requests that `rule` sends to `service`.
 * `rule` belongs to the newest routing table, or is NULL. */
struct gw_service *gw_judge_of(const struct gateway_edge *edge, const struct traffic_rule *rule,
                               struct gw_service *service);
/* Assigns the request to `service`. Takes a reference to that service and to the service whose
 * circuit breaker guards it. `traffic` is the service's entry in `ex->table`: its policy applies,
 * except where the route overrides it. */
void gw_route_to(struct gw_exchange *ex, struct gw_service *service,
                 const struct traffic_service *traffic);

#endif
