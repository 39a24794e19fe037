/* Encodes and applies a garbage collection step (gc.h). */
#include "gc/gc.h"

#include "machine_hooks/machine_hooks.h"

enum err gc_step_encode(uint32_t rows, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, rows);
    return w.err;
}

enum err gc_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    if (kind != GC_CMD_STEP) {
        return ERR_UNSUPPORTED;
    }
    TRY(apply_body_open(body, &r));
    struct table_allowance left = {read_u32(&r), GC_BYTES};
    if (!apply_body_whole(&r) || left.rows == 0 || left.rows > GC_ROWS) {
        return apply_refuse(a, ERR_BAD_INPUT, "the garbage collection command is malformed");
    }
    for (size_t rank = 0; rank < MACHINE_GC_RANKS; rank++) {
        MACHINE_HOOKS_FOREACH (hooks, a->machine, gc[rank].collect) {
            if (!table_is_spent(&left)) {
                TRY(hooks->gc[rank].collect(a, &left));
            }
        }
    }
    a->result->value = table_is_spent(&left) ? 1 : 0;
    return ERR_OK;
}

enum err gc_is_wanted(const struct machine_table *machine, struct table_txn *txn, bool *ret_wanted)
{
    *ret_wanted = false;
    for (size_t rank = 0; rank < MACHINE_GC_RANKS; rank++) {
        MACHINE_HOOKS_FOREACH (hooks, machine, gc[rank].is_wanted) {
            if (!*ret_wanted) {
                TRY(hooks->gc[rank].is_wanted(txn, ret_wanted));
            }
        }
    }
    return ERR_OK;
}
