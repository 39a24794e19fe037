/* Converts service names and IDs between an isolated project and the cluster (ADR 0177).
 *
 * IDs are unique on a node, and two environments of one application choose the same ones. The IDs
 * of a service that was renamed are therefore stored with its project's prefix:
 *
 *   orders-8080            shop-staging-orders-8080
 *   service:orders-8080    service:shop-staging-orders-8080 */
#ifndef CONSUL_COMMON_CONSUL_NAMES_H
#define CONSUL_COMMON_CONSUL_NAMES_H

#include "access/access_isolation.h"
#include "consul_common/consul_common.h"

/* These return the cluster's form of a service name, or of the ID of an instance or a check. A
 * changed text is in the request's memory, and is empty if that is full. */
struct bytes consul_cluster_name(const struct web_ask *request, struct bytes name);
struct bytes consul_cluster_id(const struct web_ask *request, struct bytes id);

/* Returns the ID as the caller `who` knows it, which may be in `dest`. */
struct bytes consul_id_in_project(const struct access_holder *who, struct bytes id,
                                  uint8_t dest[REGISTRY_CHECK_ID_MAX]);

#endif
