/* The supervisor is a controller that runs the service instances which the fleet table (fleet.h)
 * assigns to this node.
 *
 * The state machine in lifecycle.h decides what to do. Shims (shim.h) keep the processes running,
 * even while no server runs.
 *
 *   rows --> files, secrets, ports --> a shim --> probes --> the registry
 *                                        |  '--> log lines --> ingest.h
 *   rows <-- REPORT <--------------------'
 *
 * Invariants:
 *   1. Starting or stopping the supervisor does not affect running instances.
 *   2. Table rows that are older than a shim are not applied to that shim.
 *   3. A registered instance has a TTL check. When its node becomes unreachable, the check turns
 *      critical after five seconds, and the instance is deregistered a minute later.
 *   4. No timer runs on a node without instances, and nothing is proposed while there are no
 *      services. */
#ifndef SUPERVISOR_SUPERVISOR_H
#define SUPERVISOR_SUPERVISOR_H

#include "handover/handover.h"
#include "net/net.h"
#include "perimeter/perimeter.h"
#include "stop_order/stop_order.h"

struct artifact_sync;
struct load_report;
struct ingest;
struct node;
struct secret_manager;
struct spawner;
struct supervisor;
struct tunnel_controller;

enum {
    /* Limit (bytes): The labels of a node, as the flag `--labels` lists them. */
    SUPERVISOR_LABELS_TEXT_MAX = 1024,
    SUPERVISOR_LABELS_MAX = SUPERVISOR_LABELS_TEXT_MAX + sizeof(",")
};

/* The resources that this node offers to service instances. */
struct supervisor_cfg {
    bool is_off; /* true if this node runs no services */
    /* labels to append to the node's built-in labels, such as ",zone=a,disk=ssd" */
    char labels[SUPERVISOR_LABELS_MAX];
    uint64_t memory; /* memory in bytes; 0 means the machine's memory minus a reserve */
    uint32_t cpu;    /* CPU in thousandths of a core; 0 means all cores */
    uint16_t port_first;
    uint16_t port_last;
    uint32_t publish_address; /* IPv4 address for published ports, in host byte order */
    struct perimeter_cfg perimeter;
};

/* The other components that the supervisor uses. They must stay valid until on_stopped is
 * called. */
struct supervisor_deps {
    struct spawner *spawner;
    struct artifact_sync *artifacts;
    struct secret_manager *secrets;
    struct load_report *reporter;
    struct ingest *ingest;
    struct tunnel_controller *tunnels;
    /* listener addresses of this and the following frontends; `len` is 0 if a listener is
     * disabled */
    struct net_addr gateway;
    struct net_addr nats;
    struct net_addr http;
    struct net_addr eureka;
    struct net_addr zookeeper;
    struct net_addr nacos; /* HTTP */
    struct net_addr nacos_grpc;
    struct net_addr otlp; /* OTLP over HTTP */
    /* Where the supervisor publishes the reason why services are not isolated, or "" if they are.
     * Any thread may read the value. */
    const char *_Atomic *isolation_gap;
    /* Likewise, why the spawner cannot run containers. It is published before `isolation_gap`. */
    const char *_Atomic *container_gap;
    /* Likewise, whether the other nodes have said that this node is no longer a member. */
    _Atomic bool *is_node_removed;
    struct handover_sockets call_sockets; /* of the gateway's proxy */
    const char *naming_path; /* path prefix that precedes a service's name in gateway URLs */
};

/* Starts the supervisor. May be called from any thread. Can fail with ERR_FULL. */
ERR_CHECKED enum err supervisor_start(struct node *node, const struct supervisor_cfg *cfg,
                                      const struct supervisor_deps *deps,
                                      struct supervisor **ret_supervisor);
/* Stops the supervisor; the instances keep running. May be called from any thread. `on_stopped` is
 * called on the controller thread, and the supervisor is freed after that. */
void supervisor_stop(struct supervisor *supervisor, void (*on_stopped)(void *self), void *self);

/* While its machine is shutting down, this process starts no instances. The instances that run are
 * still supervised. May be called from a signal handler. */
void supervisor_set_shutting_down(bool is_shutting_down);

/* Returns the encoding of stop_order.h within a shim's metadata; empty if there is none. */
struct bytes supervisor_stop_order_of_memo(struct bytes memo);

#endif
