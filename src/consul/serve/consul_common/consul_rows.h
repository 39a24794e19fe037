/* Selects and orders the rows of Consul list responses by the parameters filter, node-meta and
 * near.
 *
 * Each row is first written as JSON. The filter is then evaluated on that JSON, and the row is
 * removed from the output if it does not match (ADR 0033). */
#ifndef CONSUL_COMMON_CONSUL_ROWS_H
#define CONSUL_COMMON_CONSUL_ROWS_H

#include "consul_common/consul_common.h"
#include "filter/filter.h"

/* The fields that filter selectors can refer to, for each kind of row. Defined in
 * consul_selectors.c. */
extern const struct filter_type CONSUL_ROW_NODE;
extern const struct filter_type CONSUL_ROW_SERVICE;
extern const struct filter_type CONSUL_ROW_CATALOG;
extern const struct filter_type CONSUL_ROW_CHECK;
extern const struct filter_type CONSUL_ROW_HEALTH;
extern const struct filter_type CONSUL_ROW_MEMBER;

/* Flags for the parameters that an endpoint accepts in addition to `filter`. */
enum {
    CONSUL_BY_NODE_META = 1,
    CONSUL_BY_NEAR = 2,  /* `near`; the response must be an array of rows */
    CONSUL_BY_CACHE = 4, /* the `cached` parameter */
    CONSUL_BY_NODES = CONSUL_BY_NODE_META | CONSUL_BY_NEAR
};

/* Parses `filter` and the parameters selected by `by`. If the read has an index, its response is
 * shared between clients from now on, so the response must not change unless the index does.
 * Returns false if `read` is NULL or the request was rejected. */
bool consul_choose(struct consul_read *read, const struct filter_type *row, unsigned by);
/* True if the request restricts the rows with filter or node-meta. */
bool consul_is_choosy(const struct consul_read *read);
/* True if the node's metadata matches the request's node-meta parameters. */
bool consul_node_fits(const struct consul_read *read, const struct member *member);

struct consul_row {
    struct json_out before;
    size_t from;       /* length of the output before the row */
    size_t value_from; /* offset of the row's value, after its key */
};

/* Starts a row of a list. `key` is the row's key if the list is a JSON object, or NULL if it is an
 * array. */
struct consul_row consul_row_begin(struct consul_view *view, const struct bytes *key);
/* Ends a row after its value has been written, and removes the row if it does not match the filter.
 * `member` is the row's node; it may be NULL if the endpoint does not support `near`. Returns
 * ERR_BAD_INPUT if the filter is too expensive. */
ERR_CHECKED enum err consul_row_end(struct consul_read *read, struct consul_view *view,
                                    const struct consul_row *row, const struct member *member);
/* Tests whether an instance, rendered as a row of /catalog/service, matches the request's filters.
 * The row is not added to the response. */
ERR_CHECKED enum err consul_instance_fits(struct consul_read *read, struct consul_view *view,
                                          const struct registry_instance *instance, bool *ret_fits);

#endif
