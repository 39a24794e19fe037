/* Declares the handler of Consul's /v1/txn, and the decoder of its operations
 * (consul_txn_decode.c). */
#ifndef CONSUL_KV_CONSUL_TXN_H
#define CONSUL_KV_CONSUL_TXN_H

#include "consul_common/consul_ops.h"

/* A decoded /v1/txn request. */
struct consul_txn {
    struct consul_ops ops;
    /* operations that failed before the transaction ran, in the reply format of txn.h */
    struct buf errors;
    uint32_t count;
    bool writes;
    bool writes_registry;
    bool adds_data;
    bool lacks_session; /* this node must catch up before it can authorize the use of a session */
};

/* Decodes the request body into `txn->ops`, and records errors of individual operations in
 * `txn->errors`. For any other error, the message is in `txn->ops.note`. */
ERR_CHECKED enum err consul_txn_decode(struct consul_txn *txn, struct table_txn *catalog);

void consul_txn(const struct web_ask *web_request);

#endif
