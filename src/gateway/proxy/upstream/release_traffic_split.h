/* Defines the extra gateway state of a service that the fleet deploys: the traffic split and the
 * per-release counters. Traffic is split between two sides: the weighted release and all other
 * releases. Held requests are in upstream/held_requests.h. */
#ifndef UPSTREAM_RELEASE_TRAFFIC_SPLIT_H
#define UPSTREAM_RELEASE_TRAFFIC_SPLIT_H

#include "list/list.h"
#include "proxy_state/edge.h"

struct balance_node;
struct gw_endpoint;
struct gw_exchange;
struct gw_service;

struct gw_deployed {
    bool is; /* the service is deployed; if false, `says` is all zeroes */
    /* deployment settings; `says.held` is this edge thread's part */
    struct gateway_deployed_service_settings says;
    /* The endpoint list is partitioned, with the weighted release first, or else the candidate. */
    bool parted;
    size_t front;     /* number of endpoints of that release, if `parted` */
    uint32_t bucket;  /* the bucket that was last given to a browser */
    uint32_t credit;  /* accumulated share of the weighted release, in thousandths of a request */
    uint32_t failed;  /* release whose failure was last reported to the service's breaker */
    struct list held; /* held requests (struct gw_exchange), oldest first */
    uint32_t held_count;
    clk_ns quiet_until;   /* no wake callback is made for this service before this time */
    struct list meters;   /* per-release counters; see release_meter.c */
    struct list counting; /* in edge->counting while `meters` is not empty */
};

/* A slice of a service's endpoint list, valid until the list changes. */
struct gw_side {
    struct balance_node *const *nodes;
    size_t count;
};

void gw_deployed_init(struct gw_service *service);
/* Called when a deployed service goes from no healthy instance to at least one. Closes the
 * service's circuit breaker, unless an operator has forced its state. */
void gw_deployed_is_back(struct gw_service *service);
/* Returns whether requests to the service wait while it has no healthy instance. */
bool gw_deployed_holds(const struct gw_service *service);
/* Returns the endpoints that may get requests. A side of the traffic split whose share is zero is
 * left out, as long as the other side has an instance that is healthy and not ejected. */
struct gw_side gw_deployed_in_play(struct gw_service *service);
/* Returns the endpoints on the side of the traffic split that should get this attempt. The service
 * must have a weighted release, or the request an affinity. */
struct gw_side gw_deployed_turn(const struct gw_exchange *ex);
/* Returns the thousandths of the browsers that belong to the candidate: its share in a canary step,
 * or its share of the healthy instances in a rolling update. Returns 0 unless both the candidate
 * and an older release are serving. */
uint32_t gw_deployed_browser_share(const struct gw_service *service);
/* Returns the bucket, 0 to 999, for a new browser. Consecutive buckets are spread evenly. */
uint16_t gw_deployed_next_bucket(struct gw_service *service);
/* Returns the newest release with a healthy instance, other than that of the current attempt.
 * Returns 0 if there is none, or if the service is not a static site. */
uint32_t gw_deployed_other_release(const struct gw_exchange *ex);
/* Replaces the exchange's timeouts with those that its service's releases set. */
void gw_deployed_set_timeouts(struct gw_exchange *ex);
/* Returns whether the attempt went to the candidate release while another release has a healthy
 * instance. */
bool gw_deployed_is_on_trial(const struct gw_exchange *ex);

/* Sets the endpoint's release. The endpoint must be in its service's list. */
void gw_endpoint_set_release(struct gw_endpoint *endpoint, const struct gateway_endpoint_def *def);

#endif
