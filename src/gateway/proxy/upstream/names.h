/* Tracks the instances of each service, and resolves the host names of instances that have one. */
#ifndef UPSTREAM_NAMES_H
#define UPSTREAM_NAMES_H

#include "bytes/bytes.h"

struct gateway_edge;
struct gw_service;

/* Removes all instances of the service, with their endpoints. */
void gw_given_drop_all(struct gw_service *service);
/* Returns whether the service has an instance with this host name and port. */
bool gw_service_has_host(const struct gw_service *service, struct bytes host, uint16_t port);
/* Resolves the service's host names again soon. Called when an instance was unreachable, because
 * its address may have changed. */
void gw_names_doubt(struct gw_service *service);
/* Stops resolving host names. If a resolver was open, gw_edge_check_end is called once it has
 * closed. */
void gw_names_stop(struct gateway_edge *edge);

#endif
