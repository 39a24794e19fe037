/* Consul's built-in policy builtin/global-read-only.
 *
 * The policy is part of the binary and has no row, so it needs no command and exists in clusters of
 * every age. Tokens and roles link to it by ID. A restored Consul snapshot can have a row with the
 * same ID, which then takes its place. */
#ifndef ACCESS_ACCESS_READ_ONLY_H
#define ACCESS_ACCESS_READ_ONLY_H

#include "access/access.h"

#define ACCESS_READ_ONLY_NAME "builtin/global-read-only"

extern const struct access_id ACCESS_READ_ONLY;

/* Like access_get and access_find_by_name, but these also find the built-in policy. Commands must
 * not use them, because older versions would apply such a command differently. */
ERR_CHECKED enum err access_get_or_builtin(struct table_txn *txn, enum access_object_kind kind,
                                           const struct access_id *id,
                                           struct access_object *ret_object);
ERR_CHECKED enum err access_find_by_name_or_builtin(struct table_txn *txn,
                                                    enum access_object_kind kind, struct bytes name,
                                                    struct access_object *ret_object);
/* Calls `visit` for the built-in policy, unless a row takes its place. */
ERR_CHECKED enum err access_visit_read_only(struct table_txn *txn, access_visit_fn *visit,
                                            void *context);

#endif
