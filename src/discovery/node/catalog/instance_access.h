/* Checks whether a token may change znodes that represent service instances (instance.h). This
 * requires write access to the service, in addition to access to the znode.
 *
 * In all functions, `txn` is a transaction on the replicated state, from which the root paths of
 * the two layouts are read. */
#ifndef CATALOG_INSTANCE_ACCESS_H
#define CATALOG_INSTANCE_ACCESS_H

#include "access/access_table.h"
#include "err/err.h"
#include "tree/tree.h"

/* Checks that the token may write the service whose instance znode `op` changes. Uses only the
 * kind, path, data and sequential fields of `op`. Returns ERR_DENIED with the service's name in
 * `note`, ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err instance_access_check_znode_op(struct table_txn *txn,
                                                    const struct access_holder *who,
                                                    const struct tree_op *op,
                                                    struct err_note *note);
/* Checks a change to all znodes whose paths begin with `prefix`. If these can include instances,
 * the token must be allowed to write all services. Returns the same errors as
 * instance_access_check_znode_op. */
ERR_CHECKED enum err instance_access_check_subtree(struct table_txn *txn,
                                                   const struct access_holder *who,
                                                   struct bytes prefix, struct err_note *note);

/* Like instance_access_check_znode_op, but for writing or deleting one KV key. Keys under a shared
 * prefix are also znodes (shared_config.h). `value` is empty for a deletion. */
ERR_CHECKED enum err instance_access_check_key(struct table_txn *txn,
                                               const struct access_holder *who, struct bytes key,
                                               struct bytes value, struct err_note *note);
/* Like instance_access_check_key, but for each key in an encoded list of
 * shared_config_key_write. */
ERR_CHECKED enum err instance_access_check_key_batch(struct table_txn *txn,
                                                     const struct access_holder *who,
                                                     struct bytes items, struct err_note *note);
/* Like instance_access_check_key, but for deleting all keys that begin with `prefix`. */
ERR_CHECKED enum err instance_access_check_keys_below(struct table_txn *txn,
                                                      const struct access_holder *who,
                                                      struct bytes prefix, struct err_note *note);

#endif
