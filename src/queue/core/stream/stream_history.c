/* Keeps and compares the epochs of origin streams (see stream_history.h).
 *
 * A restore into a running cluster ends the epoch when it restores the row. An offline restore or
 * recovery changes no stream, but leaves a command of MACHINE_OFFLINE in each group's log. The row
 * therefore holds the index of the last such command, and its epoch has ended if there is a later
 * command.
 *
 *   row:  index of the last offline command | history */
#include "stream/stream_history.h"

#include "machine/machine.h"
#include "stream/stream_priv.h"

void stream_history_write(struct writer *w, const struct stream_restore_epoch_list *history)
{
    write_varint(w, history->count);
    for (size_t i = 0; i < history->count; i++) {
        write_varint(w, history->epochs[i].id);
        write_varint(w, history->epochs[i].start);
    }
}

void stream_history_read(struct reader *r, struct stream_restore_epoch_list *ret_history)
{
    uint64_t count = read_varint(r);
    if (count > STREAM_EPOCHS_MAX) {
        (void)reader_take(r, SIZE_MAX);
        count = 0;
    }
    ret_history->count = count;
    for (size_t i = 0; i < count; i++) {
        ret_history->epochs[i].id = read_varint(r);
        ret_history->epochs[i].start = read_varint(r);
    }
}

uint64_t stream_current_epoch(const struct stream_restore_epoch_list *history)
{
    return history->count > 0 ? history->epochs[history->count - 1].id : 0;
}

static uint64_t end_of_epoch(const struct stream_restore_epoch_list *history, size_t index)
{
    return index + 1 < history->count ? history->epochs[index + 1].start : UINT64_MAX;
}

uint64_t stream_history_last_common_seq(const struct stream_restore_epoch_list *a,
                                        const struct stream_restore_epoch_list *b)
{
    for (size_t i = a->count; i-- > 0;) {
        for (size_t j = 0; j < b->count; j++) {
            if (a->epochs[i].id == b->epochs[j].id) {
                return min_u64(end_of_epoch(a, i), end_of_epoch(b, j));
            }
        }
    }
    return 0;
}

/* Adds an epoch without an ID, unless the newest epoch has no ID either. */
static void begin_epoch(struct stream_restore_epoch_list *history, uint64_t start)
{
    if (history->count > 0 && stream_current_epoch(history) == 0) {
        return;
    }
    if (history->count == STREAM_EPOCHS_MAX) {
        history->count--;
        memmove(history->epochs, history->epochs + 1, history->count * sizeof(*history->epochs));
    }
    history->epochs[history->count++] = (struct stream_restore_epoch){.start = start};
}

/* ---- the row --------------------------------------------------------------------------------- */

static enum err last_recovery_index(struct table_txn *txn, uint64_t *ret_index)
{
    struct machine_proposer last = {.incarnation = 0};
    TRY(err_ignore(machine_last_of(txn, MACHINE_OFFLINE, &last), ERR_NOT_FOUND));
    *ret_index = last.incarnation;
    return ERR_OK;
}

static bool history_row_decode(struct bytes value, uint64_t *ret_index,
                               struct stream_restore_epoch_list *ret_history)
{
    struct reader r = reader_of(value);
    *ret_index = read_varint(&r);
    stream_history_read(&r, ret_history);
    return apply_body_whole(&r);
}

/* Reads the history as it is stored. *ret_is_outdated is true if its newest epoch has ended. */
static enum err history_row_get(struct table_txn *txn, uint64_t id,
                                struct stream_restore_epoch_list *ret_history,
                                bool *ret_is_outdated)
{
    struct stream_row_key key;
    struct bytes value = {NULL, 0};
    uint64_t stored = 0;
    uint64_t index = 0;
    enum err err = table_get(txn, TABLE_STREAM_PARTS,
                             stream_key_begin_with_id(&key, id, STREAM_OWN_HISTORY), &value);
    ret_history->count = 0;
    *ret_is_outdated = false;
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    if (!history_row_decode(value, &stored, ret_history)) {
        return ERR_CORRUPT;
    }
    TRY(last_recovery_index(txn, &index));
    *ret_is_outdated = stored != index;
    return ERR_OK;
}

static enum err history_row_put(struct stream_opened_for_apply *handle,
                                const struct stream_restore_epoch_list *history)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_row_key key;
    uint64_t index = 0;
    TRY(last_recovery_index(ctx->a->txn, &index));
    struct writer w = writer_of_cleared_buf(&ctx->row);
    write_varint(&w, index);
    stream_history_write(&w, history);
    TRY(w.err);
    return table_put(ctx->a->txn, TABLE_STREAM_PARTS,
                     stream_key_begin_with_id(&key, handle->row.stream.id, STREAM_OWN_HISTORY),
                     buf_bytes(&ctx->row));
}

enum err stream_history_get(struct table_txn *txn, uint64_t id,
                            struct stream_restore_epoch_list *ret_history)
{
    bool is_outdated = false;
    TRY(history_row_get(txn, id, ret_history, &is_outdated));
    ret_history->count = is_outdated ? 0 : ret_history->count;
    return ERR_OK;
}

/* ---- changes --------------------------------------------------------------------------------- */

enum err stream_end_epoch_if_restored(struct stream_opened_for_apply *handle)
{
    struct stream_restore_epoch_list history;
    bool is_outdated = false;
    if (handle->is_history_checked) {
        return ERR_OK;
    }
    handle->is_history_checked = true;
    TRY(history_row_get(handle->ctx->a->txn, handle->row.stream.id, &history, &is_outdated));
    if (!is_outdated) {
        return ERR_OK;
    }
    begin_epoch(&history, handle->row.stream.last);
    return history_row_put(handle, &history);
}

enum err stream_history_restore(struct stream_opened_for_apply *handle, struct bytes value)
{
    struct stream_restore_epoch_list history;
    uint64_t index = 0;
    if (!history_row_decode(value, &index, &history)) {
        return ERR_BAD_INPUT;
    }
    begin_epoch(&history, handle->row.stream.last);
    return history_row_put(handle, &history);
}

enum err stream_set_epoch_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                struct stream_op_result *result)
{
    struct stream_restore_epoch_list history;
    bool is_outdated = false;
    struct reader r = reader_of(body);
    uint64_t epoch = read_varint(&r);
    if (!apply_body_whole(&r) || epoch == 0) {
        return stream_reject_malformed(result);
    }
    TRY(history_row_get(handle->ctx->a->txn, handle->row.stream.id, &history, &is_outdated));
    if (!is_outdated && stream_current_epoch(&history) != 0) {
        return ERR_OK;
    }
    begin_epoch(&history, handle->row.stream.last);
    history.epochs[history.count - 1].id = epoch;
    return history_row_put(handle, &history);
}
