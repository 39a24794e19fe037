/* Declares the fleet subsystem's part of the HTTP API: deployments, nodes, artifacts and
 * secrets. */
#ifndef FLEET_API_FLEET_API_H
#define FLEET_API_FLEET_API_H

#include "api/api_read.h"
#include "lanes/lanes.h"
#include "request_table/request_table.h"

/* The components that the handlers use. */
struct fleet_api {
    struct artifact_sync *artifacts;
    struct secret_manager *secrets;
    struct load_report *usage;

    /* This I/O thread's tunnel requests that wait for another node. Private to api_tunnel.c. */
    struct {
        struct lanes_handler lane;
        struct request_table table;
    } tunnel_requests;
};

/* Adds the routes to the API on `web`. `fleet` is borrowed until `web` is closed. */
void fleet_api_mount(struct web *web, struct fleet_api *fleet);

#endif
