/* Implements the read-only checks of a merge: missing policies and roles, and the amount of data to
 * remove (restore_precheck.h). */
#include "restore_merge/restore_precheck.h"

#include "external_node/external_node_departed.h"
#include "restore_merge/restore_priv.h"

enum err restore_record_acl_if_missing(struct restore_missing_acls *missing, struct table_txn *txn,
                                       enum access_object_kind kind, const struct access_id *id)
{
    struct access_object object;
    enum err err = access_get(txn, kind, id, &object);
    if (err == ERR_NOT_FOUND && missing->count++ < RESTORE_MISSING_MAX) {
        missing->ids[missing->count - 1] = *id;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct dependent_acl_search {
    const struct restore_missing_acls *missing;
    struct table_txn *txn;
    struct buf *ids;
};

static bool is_id_missing(const struct restore_missing_acls *missing, const struct access_id *id)
{
    bool is = missing->count > RESTORE_MISSING_MAX;
    for (uint64_t i = 0; i < missing->count && !is; i++) {
        is = access_id_eq(&missing->ids[i], id);
    }
    return is;
}

static enum err collect_if_linked_to_missing_acl(void *context, const struct access_object *holder)
{
    const struct dependent_acl_search *search = context;
    struct access_grant grant;
    bool links_missing = false;
    for (struct bytes left = holder->grants; access_grant_next(&left, &grant);) {
        bool is_role = grant.kind == ACCESS_GRANT_ROLE;
        struct access_object linked;
        struct access_id id;
        if ((!is_role && grant.kind != ACCESS_GRANT_POLICY) || grant.text.len != sizeof(id.bytes)) {
            continue;
        }
        memcpy(id.bytes, grant.text.data, sizeof(id.bytes));
        enum err err = access_get(search->txn, is_role ? ACCESS_ROLE : ACCESS_POLICY, &id, &linked);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        links_missing =
            links_missing || (err == ERR_NOT_FOUND && is_id_missing(search->missing, &id));
    }
    return links_missing ? buf_append(search->ids, bytes_of(holder->id.bytes, ACCESS_ID_BYTES))
                         : ERR_OK;
}

enum err restore_find_users_of_missing_acls(const struct restore_missing_acls *missing,
                                            struct table_txn *txn, enum access_object_kind kind,
                                            struct buf *ids)
{
    struct dependent_acl_search search = {missing, txn, ids};
    return missing->count > 0 ? access_each(txn, kind, collect_if_linked_to_missing_acl, &search)
                              : ERR_OK;
}

static enum err count_removal(uint32_t *count)
{
    return ++*count > RESTORE_REPLACED_MAX ? ERR_TOO_LARGE : ERR_OK;
}

static enum err count_removed_instance(void *count, const struct registry_instance *instance,
                                       enum registry_status status)
{
    (void)instance;
    (void)status;
    return count_removal(count);
}

static enum err count_removed_check(void *count, const struct registry_check *check)
{
    (void)check;
    return count_removal(count);
}

enum err restore_check_removal_limit(struct table_txn *txn)
{
    uint32_t count = 0;
    enum err err = ERR_OK;
    for (uint32_t node = 0; err == ERR_OK;) {
        bool is_agent = false;
        err = restore_next_external_node(txn, node, &node);
        if (err == ERR_OK) {
            err = external_node_is_agent(txn, node, &is_agent);
        }
        if (err == ERR_OK && !is_agent) {
            err = count_removal(&count);
            if (err == ERR_OK) {
                err = registry_node_instances(txn, node, count_removed_instance, &count);
            }
            if (err == ERR_OK) {
                err = registry_node_checks(txn, node, count_removed_check, &count);
            }
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
