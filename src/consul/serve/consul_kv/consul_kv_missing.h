/* Decides how a read of a prefix without keys blocks.
 *
 * Consul gives such a prefix the index of the whole store, and wakes its readers for changes of
 * nearby keys. Spring Cloud Consul depends on both: one thread blocks on each of its contexts in
 * turn, most of them are missing, and it never updates the index of a missing context. */
#ifndef CONSUL_KV_CONSUL_KV_MISSING_H
#define CONSUL_KV_CONSUL_KV_MISSING_H

#include "consul_common/consul_common.h"

/* If the read's prefix has no keys, raises `*index` to the last applied index. */
ERR_CHECKED enum err consul_kv_raise_index_if_missing(const struct consul_read *read,
                                                      struct table_txn *txn, uint64_t *index);
/* If the prefix of a blocking read has no keys, widens its watches to the parent folder, or delays
 * the response briefly if the client's index is already outdated. Call this after the prefix is
 * watched, and before the read starts. */
void consul_kv_watch_parent_if_missing(struct consul_read *read);

#endif
