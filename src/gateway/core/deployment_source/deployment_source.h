/* Defines the interface through which the gateway learns about deployed services.
 *
 * The gateway does not know how services are deployed. The fleet implements this interface in
 * fleet_gateway.h. All calls are made on the follower's edge thread. */
#ifndef DEPLOYMENT_SOURCE_DEPLOYMENT_SOURCE_H
#define DEPLOYMENT_SOURCE_DEPLOYMENT_SOURCE_H

#include "bytes/bytes.h"

struct gateway_edge;
struct node_edge;

/* The metadata key under which an instance's registry entry holds its release number. */
#define DEPLOYMENT_META_RELEASE BYTES_LITERAL("flotilla-release")
/* The metadata key of an instance that has declared HTTP. Its value is "h2" or "http". It belongs
 * to the instance, so a rollout can change the protocol. */
#define DEPLOYMENT_META_PROTOCOL BYTES_LITERAL("flotilla-protocol")
/* The metadata key that only containers have. Its value lists their ports, the registered port
 * first: "20001:80,20002:53/udp". */
#define DEPLOYMENT_META_PORTS BYTES_LITERAL("container_ports")
/* The name (see registry_named_id) of the check that fails when an instance's node is silent. */
#define DEPLOYMENT_HEARTBEAT "fleet"

/* One edge thread's proxy, as the gateway presents it to the source. */
struct deployment_follower {
    struct node_edge *edge;
    struct gateway_edge *proxy;
    /* Schedules a re-read of the registry. Call it when a service is no longer deployed. */
    void (*reread)(struct deployment_follower *follower);
    void *state; /* owned by the source; initially NULL */
};

struct deployment_source {
    void *self;
    /* Loads the deployments into the proxy and keeps them current. Returns ERR_FULL if there are
     * too many watches; `leave` and `detach` are called even then. */
    enum err (*follow)(void *self, struct deployment_follower *follower);
    /* Stops updating the proxy, which may still have requests in progress. */
    void (*leave)(struct deployment_follower *follower);
    /* Stops collecting the proxy's load, after `leave`. A second call does nothing. */
    void (*detach)(struct deployment_follower *follower);
};

#endif
