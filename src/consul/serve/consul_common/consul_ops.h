/* Builds operations on nodes, services and checks for Consul's /v1/catalog and /v1/txn.
 *
 * Both endpoints convert a request into a transaction body (txn.h), and check the caller's
 * permission for each operation. */
#ifndef CONSUL_COMMON_CONSUL_OPS_H
#define CONSUL_COMMON_CONSUL_OPS_H

#include "consul_common/consul_common.h"
#include "txn/txn.h"

/* A transaction that is being built. */
struct consul_ops {
    const struct web_ask *ask; /* NULL if the transaction is built without a request */
    struct arena *arena;
    uint32_t level;
    struct buf body;
    struct buf value; /* the value of the operation that is being added */
    struct err_note note;
};

void consul_ops_init(struct consul_ops *ops, const struct web_ask *request);
/* Initializes `ops` for use without an HTTP request. `arena` is borrowed. */
void consul_ops_init_standalone(struct consul_ops *ops, struct arena *arena, uint32_t level);
void consul_ops_done(struct consul_ops *ops);
/* Rejects the request with `err`, using the message in `ops->note` if there is any. */
void consul_ops_refuse(const struct consul_ops *ops, enum err err);

/* The functions below put the message of any error into `ops->note`. They return ERR_REFUSED where
 * Consul responds with status 500. Decoded values borrow from the JSON tree and the request. */

/* Decodes a node. `meta_field` is the name of the JSON field that holds the node's metadata. */
ERR_CHECKED enum err consul_ops_decode_node(struct consul_ops *ops, const json_t *object,
                                            const char *meta_field,
                                            struct external_node_node *ret_node);
/* Decodes a service. Modifies `object`. */
ERR_CHECKED enum err consul_ops_decode_service(struct consul_ops *ops, json_t *object,
                                               struct consul_registration *ret_registration);
/* Decodes a catalog check, which only reports a status and is not run by Flotilla. Sets `*ret_node`
 * to the node name in the check, if there is any. */
ERR_CHECKED enum err consul_ops_decode_check(struct consul_ops *ops, const json_t *object,
                                             struct registry_check *ret_check,
                                             struct bytes *ret_node);

/* Each of these functions adds an operation that sets a node, service or check. `op` supplies the
 * verb, the index and the node name. */
ERR_CHECKED enum err consul_ops_set_node(struct consul_ops *ops, struct txn_op op,
                                         const struct external_node_node *node);
ERR_CHECKED enum err consul_ops_set_service(struct consul_ops *ops, struct txn_op op,
                                            struct consul_registration *registration);
ERR_CHECKED enum err consul_ops_set_check(struct consul_ops *ops, struct txn_op op,
                                          struct registry_check *check);

/* A required write permission. `name` is borrowed from the operation or the catalog. */
struct consul_need {
    enum access_resource resource;
    struct bytes name;
};

/* Returns whether the caller may perform `op`, an operation in `ops->body` that changes a node,
 * service or check. If not, sets `*ret_need` to the missing permission. The caller also needs
 * permission for anything that the operation replaces. */
bool consul_ops_may(const struct consul_ops *ops, struct table_txn *catalog,
                    const struct txn_op *op, struct consul_need *ret_need);

#endif
