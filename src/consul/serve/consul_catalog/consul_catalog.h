/* Declares the handlers of /v1/catalog, /v1/health and the health summaries, and their helpers. */
#ifndef CONSUL_CATALOG_CONSUL_CATALOG_H
#define CONSUL_CATALOG_CONSUL_CATALOG_H

#include "consul_common/consul_common.h"

void consul_catalog_datacenters(const struct web_ask *ask);
void consul_catalog_nodes(const struct web_ask *ask);
void consul_catalog_services(const struct web_ask *ask);
void consul_catalog_service(const struct web_ask *ask);
void consul_catalog_node(const struct web_ask *ask);
void consul_catalog_node_services(const struct web_ask *ask);
void consul_catalog_register(const struct web_ask *ask);
void consul_catalog_deregister(const struct web_ask *ask);
void consul_empty_list(const struct web_ask *ask);

void consul_health_service(const struct web_ask *ask);
void consul_health_checks(const struct web_ask *ask);
void consul_health_node(const struct web_ask *ask);
void consul_health_state(const struct web_ask *ask);

/* Defined in consul_ui_and_local_health.c. */
void consul_agent_health_by_id(const struct web_ask *request);
void consul_agent_health_by_name(const struct web_ask *request);
void consul_ui_services(const struct web_ask *request);
void consul_ui_nodes(const struct web_ask *request);
void consul_ui_node(const struct web_ask *request);
void consul_usage(const struct web_ask *request);

/* Computes the blocking-query index of a response about one service. Several handlers share this
 * function and the helpers below. */
enum err consul_index_of_service(struct web_read *read, struct table_txn *txn, uint64_t *ret_index);
/* Makes the read wait for changes of the requested service and of the cluster's members. */
void consul_watch_service(struct consul_read *read);
/* Records that a client lists the instances of `service` (discovery_list_reads.h). */
void consul_record_list_read(const struct web_ask *request, struct bytes service);
/* Starts a read that watches the whole registry or, if `of_node` is set, only the entries of the
 * requested node. */
void consul_start_on_all(struct consul_read *read, bool of_node);
bool consul_tags_fit(const struct consul_read *read, const struct registry_instance *instance);
/* Writes one row of /health/service. `watched` is passed to consul_write_serf. */
ERR_CHECKED enum err consul_write_health(struct consul_view *view, const struct member *member,
                                         const struct registry_instance *instance, bool watched);
/* Calls `visit` for each instance of the requested service. Unless a service named "consul" is
 * registered, that name lists the cluster's members. */
ERR_CHECKED enum err consul_each_instance(struct consul_read *read, struct consul_view *view,
                                          registry_instance_fn *visit, void *context);

#endif
