/* Encodes and decodes transaction bodies, and runs all operations of a transaction atomically. */
#include "txn/txn.h"

#include "apply/undo.h"
#include "level/level.h"
#include "lock/lock.h"
#include "txn/txn_priv.h"

/* ---- command bodies -------------------------------------------------------------------------- */

bool txn_op_is_read(const struct txn_op *op)
{
    return op->verb == TXN_GET ||
           (op->verb >= TXN_GET_OR_EMPTY && op->verb <= TXN_CHECK_NOT_EXISTS);
}

enum err txn_encode_header(struct buf *to)
{
    struct writer w = apply_body_begin(to);
    return w.err;
}

/* True if the operation's id is too long for a body of version 1. */
static bool has_long_id(const struct txn_op *op)
{
    return (op->what == TXN_SERVICE && op->key.len > REGISTRY_RELEASED_ID_MAX) ||
           (op->what == TXN_CHECK && op->key.len > REGISTRY_RELEASED_CHECK_ID_MAX);
}

enum err txn_op_add(const struct txn_op *op, struct buf *to)
{
    struct writer w = writer_of(to);
    const bool has_command =
        (op->what == TXN_SERVICE || op->what == TXN_CHECK) && op->value.len > 0;
    if (has_long_id(op) || (has_command && op->value.data[0] == LEVEL_FOURTH)) {
        CHECK(to->len > 0); /* begun */
        to->data[0] = LEVEL_FOURTH;
    }
    write_u8(&w, (uint8_t)op->what);
    write_u8(&w, (uint8_t)op->verb);
    write_blob(&w, op->node);
    write_blob(&w, op->key);
    write_u64(&w, op->index);
    write_u64(&w, op->flags);
    write_blob(&w, op->session);
    write_blob(&w, op->value);
    return w.err;
}

static bool is_known_op(const struct txn_op *op)
{
    bool of_all = op->verb >= TXN_GET && op->verb <= TXN_DELETE_CAS;
    switch (op->what) {
    case TXN_KEY:
        return op->verb >= TXN_GET && op->verb <= TXN_DELETE_TREE &&
               op->value.len <= KV_VALUE_MAX &&
               (op->key.len > 0 || op->verb == TXN_GET_TREE || op->verb == TXN_DELETE_TREE);
    case TXN_NODE:
        return of_all || op->verb == TXN_ENSURE || op->verb == TXN_DRAIN;
    case TXN_SERVICE:
        return of_all && op->key.len <= REGISTRY_ID_MAX;
    case TXN_CHECK:
        return of_all && op->key.len <= REGISTRY_CHECK_ID_MAX;
    default:
        return false;
    }
}

enum err txn_open(struct bytes body, struct reader *ret_reader)
{
    if (body.len == 0 || body.data[0] != LEVEL_FOURTH) {
        return apply_body_open(body, ret_reader);
    }
    *ret_reader = reader_of(bytes_from(body, 1));
    return ERR_OK;
}

bool txn_op_next(struct reader *r, struct txn_op *ret_op)
{
    if (reader_left(r) == 0) {
        return false;
    }
    struct txn_op op = {.what = (enum txn_object_kind)read_u8(r)};
    op.verb = (enum txn_verb)read_u8(r);
    op.node = read_blob(r, EXTERNAL_NODE_NAME_MAX);
    op.key = read_blob(r, op.what == TXN_KEY || op.what == TXN_NODE ? KV_KEY_MAX : reader_left(r));
    op.index = read_u64(r);
    op.flags = read_u64(r);
    op.session = read_blob(r, KV_SESSION_MAX);
    op.value = read_blob(r, reader_left(r));
    if (!is_known_op(&op)) {
        (void)reader_take(r, SIZE_MAX);
    }
    *ret_op = op;
    return reader_ok(r);
}

/* ---- running a transaction ------------------------------------------------------------------- */

static bool are_ops_valid(struct reader r, bool only_reads, bool allows_long_ids)
{
    struct txn_op op;
    for (uint32_t count = 1; txn_op_next(&r, &op); count++) {
        if (count > TXN_OPS_MAX || (only_reads && !txn_op_is_read(&op)) ||
            (!allows_long_ids && has_long_id(&op))) {
            return false;
        }
    }
    return reader_ok(&r);
}

static enum err run_ops(struct txn_execution *run)
{
    struct reader r = run->ops;
    struct txn_op op;
    enum err err = ERR_OK;
    for (; err == ERR_OK && txn_op_next(&r, &op); run->at++) {
        if (run->a.undo != NULL && undo_change_count(run->a.undo) > TXN_CHANGES_MAX) {
            return ERR_FULL;
        }
        run->verdict = (struct apply_result){.err = ERR_OK};
        err = op.what == TXN_KEY    ? txn_run_key_op(run, &op)
              : op.what == TXN_NODE ? txn_run_node_op(run, &op)
                                    : txn_run_service_or_check_op(run, &op);
        if (err == ERR_OK && run->a.undo != NULL) {
            err = run->a.undo->err;
        }
    }
    return err;
}

static enum err end_failed_sessions(struct txn_execution *run)
{
    struct table_allowance left = {LOCK_RELEASE_BATCH, LOCK_RELEASE_BATCH_BYTES};
    for (uint32_t i = 0; i < run->at; i++) {
        if (run->nodes[i] != 0 && (i == 0 || run->nodes[i] != run->nodes[i - 1])) {
            TRY(lock_end_failed_sessions(&run->a, run->nodes[i], &left));
        }
    }
    return ERR_OK;
}

static enum err run_all_or_none(struct txn_execution *run)
{
    struct apply_undo_log undo;
    undo_begin(&undo, &run->a);
    enum err err = run_ops(run);
    bool stays = err == ERR_OK && !run->failed;
    enum err ended = undo_end(&undo, &run->a, stays);
    if (ended != ERR_OK || !stays) {
        return ended != ERR_OK ? ended : err;
    }
    err = end_failed_sessions(run);
    return err == ERR_FULL ? ERR_CORRUPT : err; /* too late to reject the transaction */
}

static enum err run_txn(struct apply *a, struct bytes body, bool only_reads)
{
    struct txn_execution run = {.a = *a, .rows_left = TXN_ROWS_MAX};
    run.a.result = &run.verdict;
    TRY(txn_open(body, &run.ops));
    if (!are_ops_valid(run.ops, only_reads, body.len > 0 && body.data[0] == LEVEL_FOURTH)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the transaction is malformed");
    }
    buf_init(&run.scratch, TABLE_VALUE_MAX);
    enum err err = only_reads ? run_ops(&run) : run_all_or_none(&run);
    buf_done(&run.scratch);
    a->result->value = run.failed ? TXN_FAILED : run.unfinished ? TXN_UNFINISHED : TXN_DONE;
    return err == ERR_FULL
               ? apply_refuse(
                     a, ERR_TOO_LARGE,
                     "the transaction is too large: the limits are 20000 returned keys, 8000 "
                     "changed rows and a response of 16 MiB")
               : err;
}

enum err txn_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    return kind == TXN_CMD_RUN ? run_txn(a, body, false) : ERR_UNSUPPORTED;
}

enum err txn_run_read_only(struct table_txn *txn, struct bytes body, struct buf *reply,
                           struct apply_result *ret_verdict)
{
    *ret_verdict = (struct apply_result){.err = ERR_OK};
    return run_txn(&(struct apply){.txn = txn, .reply = reply, .result = ret_verdict}, body, true);
}
