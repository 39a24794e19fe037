/* Implements the transaction operations on keys. Writes go through shared_config.h, so that the
 * znodes that mirror these keys are updated too. */
#include "lock/lock.h"
#include "shared_config/shared_config.h"
#include "txn/txn_priv.h"

#include <inttypes.h>

/* Applies the KV command whose body is in `run->scratch`. `err` is the result of encoding that
 * body. */
static enum err run_key_command(struct txn_execution *run, enum err err, uint16_t kind)
{
    TRY(err);
    TRY(shared_config_kv_apply(&run->a, kind, buf_bytes(&run->scratch)));
    if (run->verdict.err != ERR_OK) {

        return TXN_FAIL(run, "%s", run->verdict.reason);
    }
    return ERR_OK;
}

/* Adds the key's record to the reply without its value. Only get operations return values. */
static enum err reply_without_value(struct txn_execution *run, struct bytes key)
{
    struct kv_record record;
    enum err err = kv_get(run->a.txn, key, &record);
    record.value = bytes_of(NULL, 0);
    TRY(err);
    return txn_reply_add_key(run, key, &record);
}

/* ---- reading --------------------------------------------------------------------------------- */

static enum err reply_with_scanned_key(void *context, struct bytes key,
                                       const struct kv_record *record)
{
    struct txn_execution *run = context;
    return run->keys_given++ < TXN_KEYS_MAX ? txn_reply_add_key(run, key, record) : ERR_FULL;
}

/* Adds all keys under `prefix` to the reply. Scans in steps, so that rows that yield no key also
 * count toward the limit. */
static enum err reply_with_subtree(struct txn_execution *run, struct bytes prefix)
{
    struct table_txn *txn = run->a.txn;
    struct table_mark *others = txn->mark;
    struct table_mark mark;
    enum err err = ERR_INCOMPLETE;
    table_mark_begin(&mark, TABLE_KV);
    txn->mark = &mark;
    while (err == ERR_INCOMPLETE && run->parts_scanned < TXN_SCAN_PARTS_MAX) {
        err = kv_scan(txn, prefix, reply_with_scanned_key, run);
        run->parts_scanned++;
    }
    txn->mark = others;
    return err == ERR_INCOMPLETE ? ERR_FULL : err;
}

static enum err handle_missing_key(struct txn_execution *run, const struct txn_op *op)
{
    if (op->verb == TXN_GET_OR_EMPTY) {
        return txn_reply_add_key(run, op->key, &(struct kv_record){.flags = 0});
    }
    return op->verb == TXN_CHECK_NOT_EXISTS
               ? ERR_OK
               : TXN_FAIL(run, "%skey \"%.*s\" doesn't exist",
                          op->verb == TXN_CHECK_INDEX     ? "failed to check index, "
                          : op->verb == TXN_CHECK_SESSION ? "failed to check session, "
                                                          : "",
                          BYTES_PRINT(op->key));
}

/* Fails the operation unless its session holds the key. A session that is ending counts as holding
 * no key, even if the key has not been released yet. */
static enum err check_lock_holder(struct txn_execution *run, const struct txn_op *op,
                                  struct bytes holder)
{
    struct access_id id;
    struct lock_session session;
    enum err err =
        access_id_parse(holder, &id) ? lock_session_get(run->a.txn, &id, &session) : ERR_NOT_FOUND;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    holder = err == ERR_OK ? holder : BYTES_LITERAL("");
    return bytes_eq_nocase(holder, op->session)
               ? reply_without_value(run, op->key)
               : TXN_FAIL(run,
                          "failed session check for key \"%.*s\", current session \"%.*s\" != "
                          "\"%.*s\"",
                          BYTES_PRINT(op->key), BYTES_PRINT(holder), BYTES_PRINT(op->session));
}

static enum err get_or_check_key(struct txn_execution *run, const struct txn_op *op)
{
    struct kv_record record;
    enum err err = kv_get(run->a.txn, op->key, &record);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? handle_missing_key(run, op) : err;
    }
    if (op->verb == TXN_CHECK_NOT_EXISTS) {
        return TXN_FAIL(run, "key \"%.*s\" exists", BYTES_PRINT(op->key));
    }
    if (op->verb == TXN_CHECK_SESSION) {
        return check_lock_holder(run, op, record.session);
    }
    if (op->verb != TXN_CHECK_INDEX) {
        return txn_reply_add_key(run, op->key, &record);
    }
    return record.modify_index == op->index
               ? reply_without_value(run, op->key)
               : TXN_FAIL(run,
                          "failed index check for key \"%.*s\", current modify index %" PRIu64
                          " != %" PRIu64,
                          BYTES_PRINT(op->key), record.modify_index, op->index);
}

/* ---- writing --------------------------------------------------------------------------------- */

static enum err set_or_delete_key(struct txn_execution *run, const struct txn_op *op)
{
    bool sets = txn_op_is_set_cas_or_ensure(op);
    bool has_cas = op->verb == TXN_CAS || op->verb == TXN_DELETE_CAS;
    const struct kv_put put = {op->key, op->value, op->flags, has_cas, op->index};
    const struct kv_delete del = {op->key, has_cas, op->index};
    buf_clear(&run->scratch);
    enum err err =
        sets ? kv_put_encode(&put, &run->scratch) : kv_delete_encode(&del, &run->scratch);
    err = run_key_command(run, err, sets ? KV_CMD_PUT : KV_CMD_DELETE);
    if (err != ERR_OK || run->verdict.err != ERR_OK) {
        return err;
    }
    if (run->verdict.value == 0) {
        return TXN_FAIL(run, "failed to %s key \"%.*s\", index is stale", sets ? "set" : "delete",
                        BYTES_PRINT(op->key));
    }
    return sets ? reply_without_value(run, op->key) : ERR_OK;
}

static enum err lock_or_unlock_key(struct txn_execution *run, const struct txn_op *op)
{
    struct lock_claim claim = {.key = op->key, .value = op->value, .flags = op->flags};
    bool locks = op->verb == TXN_LOCK;
    if (op->session.len == 0) {
        return TXN_FAIL(run, "missing session");
    }
    run->verdict.value = LOCK_NO_SESSION;
    if (access_id_parse(op->session, &claim.session)) {
        TRY(lock_acquire_or_release_key(&run->a, locks ? LOCK_CMD_ACQUIRE : LOCK_CMD_RELEASE,
                                        &claim));
    }
    if (run->verdict.err != ERR_OK) {
        return TXN_FAIL(run, "%s", run->verdict.reason);
    }
    if (run->verdict.value == LOCK_DONE) {
        return reply_without_value(run, op->key);
    }
    if (locks && run->verdict.value == LOCK_NO_SESSION) {
        return TXN_FAIL(run, "invalid session \"%.*s\"", BYTES_PRINT(op->session));
    }
    return TXN_FAIL(run, "failed to %s key \"%.*s\"%s", locks ? "lock" : "unlock",
                    BYTES_PRINT(op->key),
                    !locks ? ", lock isn't held, or is held by another session"
                    : run->verdict.value == LOCK_DELAYED ? " due to lock delay"
                                                         : ", lock is already held");
}

/* Deletes, one by one, the keys under `prefix` that this transaction has written so far. Deleting a
 * large subtree only hides keys older than the transaction's index, and these keys have that same
 * index. */
static enum err delete_keys_written_in_txn(struct txn_execution *run, struct bytes prefix)
{
    struct reader r = run->ops;
    struct txn_op op;
    for (uint32_t i = 0; i < run->at && txn_op_next(&r, &op); i++) {
        bool writes =
            txn_op_is_set_cas_or_ensure(&op) || op.verb == TXN_LOCK || op.verb == TXN_UNLOCK;
        if (op.what == TXN_KEY && writes && bytes_has_prefix(op.key, prefix)) {
            TRY(set_or_delete_key(run, &(struct txn_op){TXN_KEY, TXN_DELETE, .key = op.key}));
        }
    }
    return ERR_OK;
}

static enum err delete_subtree(struct txn_execution *run, struct bytes prefix)
{
    uint32_t at_once = run->rows_left < KV_AT_ONCE ? run->rows_left : KV_AT_ONCE;
    enum err err = delete_keys_written_in_txn(run, prefix);
    if (err != ERR_OK || run->verdict.err != ERR_OK) {
        return err;
    }
    buf_clear(&run->scratch);
    err = kv_remove_tree_encode(prefix, at_once, &run->scratch);
    err = run_key_command(run, err, KV_CMD_REMOVE_TREE);
    uint64_t count = run->verdict.value;
    if (err == ERR_OK && count == SHARED_CONFIG_UNFINISHED) {
        return TXN_FAIL(run, "\"%.*s\" has more shared keys than a transaction can delete",
                        BYTES_PRINT(prefix));
    }
    run->rows_left -= count < at_once ? (uint32_t)count : at_once;
    return err;
}

enum err txn_run_key_op(struct txn_execution *run, const struct txn_op *op)
{
    if (op->verb == TXN_GET_TREE) {
        return run->failed ? ERR_OK : reply_with_subtree(run, op->key);
    }
    if (txn_op_is_read(op)) {
        return get_or_check_key(run, op);
    }
    if (op->verb == TXN_LOCK || op->verb == TXN_UNLOCK) {
        return lock_or_unlock_key(run, op);
    }
    return op->verb == TXN_DELETE_TREE ? delete_subtree(run, op->key) : set_or_delete_key(run, op);
}
