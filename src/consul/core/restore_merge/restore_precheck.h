/* Read-only checks for a merge (restore_merge.h): that the existing state is small enough to remove
 * in one entry, and that roles and tokens have all the policies and roles that restrict them.
 * Private to the restore_merge module. */
#ifndef RESTORE_MERGE_RESTORE_PRECHECK_H
#define RESTORE_MERGE_RESTORE_PRECHECK_H

#include "access/access.h"

enum {
    /* if more ids are missing, every link to a missing object counts as required */
    RESTORE_MISSING_MAX = 256
};

/* Required policies and roles that were not restored. Initialize with zeroes. */
struct restore_missing_acls {
    uint64_t count;
    struct access_id ids[RESTORE_MISSING_MAX];
};

/* Adds `id` to `missing` if no such policy or role exists in the state. */
ERR_CHECKED enum err restore_record_acl_if_missing(struct restore_missing_acls *missing,
                                                   struct table_txn *txn,
                                                   enum access_object_kind kind,
                                                   const struct access_id *id);
/* Appends to `ids` the ids of the roles or tokens (selected by `kind`) that link to an object in
 * `missing`. */
ERR_CHECKED enum err restore_find_users_of_missing_acls(const struct restore_missing_acls *missing,
                                                        struct table_txn *txn,
                                                        enum access_object_kind kind,
                                                        struct buf *ids);

/* Counts the external nodes, services and checks that a merge would remove. Stops and returns
 * ERR_TOO_LARGE once there are more than RESTORE_REPLACED_MAX. */
ERR_CHECKED enum err restore_check_removal_limit(struct table_txn *txn);

#endif
