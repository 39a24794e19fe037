/* The part of a server that belongs to the fleet subsystem: artifacts, secrets, the deployer and
 * the supervisor. */
#ifndef FLEET_SERVER_FLEET_SERVER_H
#define FLEET_SERVER_FLEET_SERVER_H

#include "cluster_server/cluster_server.h"
#include "gateway_server/gateway_server.h"
#include "logs_server/logs_server.h"
#include "supervisor/supervisor.h"

/* Settings for the resources that this node offers to deployed services. */
struct fleet_settings {
    const char *on;     /* "on" or "off" */
    const char *labels; /* "NAME=VALUE,..."; NULL if not set */
    const char *ports;  /* port range, as "FIRST-LAST" */
    const char *publish_address;
    const char *firewall;
    const char *firewall_clients;
    uint64_t memory;     /* MiB; 0 to use whatever the machine can spare */
    uint64_t cpu;        /* number of cores; 0 for all cores */
    const char *run_as;  /* comma-separated users that services may run as, or "off" */
    const char *runtime; /* name or absolute path of the container runtime */
};

struct fleet_resolved_config {
    struct supervisor_cfg cfg;
    const char *run_as;  /* users that services may run as, or NULL */
    const char *runtime; /* the container runtime */
};

struct fleet_server {
    /* The application sets the following fields before the first component starts. */
    struct cluster_server *cluster;
    const struct fleet_resolved_config *plan;
    struct gateway_server *gateway;
    const struct logs_server *logs;
    struct supervisor_deps deps; /* only the spawner and the addresses of listeners */

    struct load_report *load_report;
    struct artifact_sync *artifact_sync;
    struct secret_manager *secret_manager;
    struct tunnel_controller *tunnels;
    struct deployer *deployer;
    struct supervisor *supervisor;
    /* why services are not isolated; written by the supervisor, read by the API */
    const char *_Atomic isolation_gap;
    const char *_Atomic container_gap; /* likewise, why the spawner cannot run containers */
    _Atomic bool is_node_removed;      /* written by the supervisor, read by the problem sources */
};

extern const struct subsystem FLEET_SUBSYSTEM;

#endif
