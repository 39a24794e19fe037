/* Reads the index of the KV keys that each session holds. */
#ifndef KV_KV_LOCK_INDEX_H
#define KV_KV_LOCK_INDEX_H

#include "kv/kv.h"

/* Any result other than ERR_OK ends the iteration, which returns that result. */
typedef enum err kv_locked_key_fn(void *context, struct bytes key);
/* Visits the keys that `session` holds. A key may already have been removed with a subtree. */
ERR_CHECKED enum err kv_each_locked_key(struct table_txn *txn, struct bytes session,
                                        kv_locked_key_fn *visit, void *context);

#endif
