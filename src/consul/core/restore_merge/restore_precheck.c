/* Implements the read-only checks of a merge: missing policies and roles, and the amount of data to
 * remove (restore_precheck.h). */
#include "restore_merge/restore_precheck.h"

#include "external_node/external_node_departed.h"
#include "restore_merge/restore_priv.h"

enum err restore_need(struct restore_lacked *lacked, struct table_txn *txn, enum access_kind kind,
                      const struct access_id *id)
{
    struct access_object object;
    enum err err = access_get(txn, kind, id, &object);
    if (err == ERR_NOT_FOUND && lacked->count++ < RESTORE_LACKED_MAX) {
        lacked->ids[lacked->count - 1] = *id;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct needs_search {
    const struct restore_lacked *lacked;
    struct table_txn *txn;
    struct buf *ids;
};

static bool needs_is_lacked(const struct restore_lacked *lacked, const struct access_id *id)
{
    bool is = lacked->count > RESTORE_LACKED_MAX;
    for (uint64_t i = 0; i < lacked->count && !is; i++) {
        is = access_id_eq(&lacked->ids[i], id);
    }
    return is;
}

static enum err needs_visit_holder(void *context, const struct access_object *holder)
{
    const struct needs_search *search = context;
    struct access_grant grant;
    bool lacks = false;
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
        lacks = lacks || (err == ERR_NOT_FOUND && needs_is_lacked(search->lacked, &id));
    }
    return lacks ? buf_append(search->ids, bytes_of(holder->id.bytes, ACCESS_ID_BYTES)) : ERR_OK;
}

enum err restore_lacking(const struct restore_lacked *lacked, struct table_txn *txn,
                         enum access_kind kind, struct buf *ids)
{
    struct needs_search search = {lacked, txn, ids};
    return lacked->count > 0 ? access_each(txn, kind, needs_visit_holder, &search) : ERR_OK;
}

static enum err needs_count(uint32_t *count)
{
    return ++*count > RESTORE_REPLACED_MAX ? ERR_TOO_LARGE : ERR_OK;
}

static enum err needs_count_instance(void *count, const struct registry_instance *instance,
                                     enum registry_status status)
{
    (void)instance;
    (void)status;
    return needs_count(count);
}

static enum err needs_count_check(void *count, const struct registry_check *check)
{
    (void)check;
    return needs_count(count);
}

enum err restore_weigh_replaced(struct table_txn *txn)
{
    uint32_t count = 0;
    enum err err = ERR_OK;
    for (uint32_t node = 0; err == ERR_OK;) {
        bool is_agent = false;
        err = restore_node_after(txn, node, &node);
        if (err == ERR_OK) {
            err = external_node_is_agent(txn, node, &is_agent);
        }
        if (err == ERR_OK && !is_agent) {
            err = needs_count(&count);
            if (err == ERR_OK) {
                err = registry_node_instances(txn, node, needs_count_instance, &count);
            }
            if (err == ERR_OK) {
                err = registry_node_checks(txn, node, needs_count_check, &count);
            }
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
