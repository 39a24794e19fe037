/* Watches this node's gateway traffic for anomalies (anomaly.h), broadcasts those in progress, and
 * serves the anomalies of all gateways.
 *
 * The controller thread reads the per-service metrics once a second, so a request costs nothing
 * more. Nothing is broadcast while all services are healthy. */
#ifndef GATEWAY_GATEWAY_ANOMALIES_H
#define GATEWAY_GATEWAY_ANOMALIES_H

#include "loop/loop.h"
#include "map/map.h"

struct gateway_series;
struct node_edge;
struct web_ask;

struct gateway_anomalies {
    struct node_edge *edge;
    struct gateway_series *series;
    struct loop_timer timer;
    struct hash_seed seed;
    struct map services; /* struct monitored_service, by name; at most GW_SERVICES_MAX + 1 */
};

/* Start and stop watching. Call both on the controller thread, which is `edge`. `*anomalies` must
 * be zeroed, and `series` is borrowed in between. */
void gateway_anomalies_start(struct gateway_anomalies *anomalies, struct node_edge *edge,
                             struct gateway_series *series);
void gateway_anomalies_stop(struct gateway_anomalies *anomalies);

/* Handles GET /v1/flotilla/anomalies. */
void gateway_anomalies_list(const struct web_ask *request);

#endif
