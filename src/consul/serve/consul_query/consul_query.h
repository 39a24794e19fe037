/* Declares the Consul frontend's handlers for prepared queries and network coordinates. */
#ifndef CONSUL_QUERY_CONSUL_QUERY_H
#define CONSUL_QUERY_CONSUL_QUERY_H

#include "consul_common/consul_common.h"
#include "prepared_query/prepared_query.h"

/* Shown in place of a query's token, because only the token's hash is stored. */
#define CONSUL_HIDDEN_TOKEN "<hidden>"

/* Handlers for /v1/query and all paths below it, in consul_prepared_query.c. */
void consul_queries(const struct web_ask *request);
void consul_query(const struct web_ask *request);
/* Updates or deletes the prepared query `id`, or creates a query if `id` is NULL. Defined in
 * consul_prepared_query_change.c. */
void consul_query_change(const struct web_ask *request, const struct access_id *id);

/* Defined in consul_coordinate.c. */
void consul_coordinate_nodes(const struct web_ask *request);
void consul_coordinate_node(const struct web_ask *request);
void consul_coordinate_datacenters(const struct web_ask *request);
void consul_coordinate_update(const struct web_ask *request);
/* Writes the "Coord" field for the node that received the request. */
void consul_write_own_coordinate(const struct web_ask *request, struct json_out *out);

/* Appends the command that restores this object of a Consul snapshot, or sets `note`. */
ERR_CHECKED enum err consul_query_encode_restore(const json_t *root, struct buf *to,
                                                 struct err_note *note);

#endif
