/* Executes prepared queries: resolves a name to a query, and selects the query's instances.
 *
 * The Consul and DNS frontends call these functions on their edge threads. */
#ifndef QUERY_CONTROLLER_QUERY_CONTROLLER_H
#define QUERY_CONTROLLER_QUERY_CONTROLLER_H

#include "catalog/catalog_healthy.h"
#include "node/node.h"
#include "prepared_query/prepared_query.h"

/* Expands a template for the name `requested_name`, which begins with the template's name. Returns
 * ERR_BAD_INPUT with a message in `note` if the regular expression or a variable is invalid,
 * ERR_FULL if the arena is full, or ERR_TOO_LARGE if matching takes too many steps. */
ERR_CHECKED enum err query_controller_expand_template(struct prepared_query *query,
                                                      struct bytes requested_name,
                                                      struct arena *arena, struct err_note *note);
/* Looks up a query with prepared_query_find in this node's state, and expands it if it is a
 * template. The result is allocated entirely in `arena`. Returns ERR_NOT_FOUND, the errors of
 * query_controller_expand_template (with a message in `note`), or those of node_peek. */
ERR_CHECKED enum err query_controller_resolve(struct node_edge *edge, struct bytes requested_name,
                                              struct arena *arena, struct prepared_query *ret_query,
                                              struct err_note *note);
/* Visits the healthy instances of the query's service that match its filters, in no particular
 * order. The scan runs in resumable batches if the transaction has a table_mark for
 * TABLE_INSTANCES. */
ERR_CHECKED enum err query_controller_run(struct table_txn *catalog,
                                          const struct prepared_query *query,
                                          catalog_healthy_fn *visit, void *context);

#endif
