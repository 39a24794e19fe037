/* Determines from the stream rows which payloads are still needed. */
#include "payloads/payloads_rows.h"

#include "payloads/payloads_priv.h"
#include "restore/restore.h"

/* Returns the mask of the sequence numbers greater than `last` in the span that starts at
 * `first`. */
static uint64_t mask_sequences_after(uint64_t last, uint64_t first)
{
    if (last < first) {
        return UINT64_MAX;
    }
    return last - first < BLOCKS_SPAN - 1 ? UINT64_MAX << (last - first + 1) : 0;
}

static bool next_needed_seq_mask(struct blocks_needed_seq_iterator *liveness, uint64_t from,
                                 struct blocks_seq_mask *ret_span)
{
    struct payloads_needed_seq_iterator *rows =
        CONTAINER_OF(liveness, struct payloads_needed_seq_iterator, liveness);
    struct blocks_seq_mask span = {from, UINT64_MAX};
    if (rows->status == PAYLOADS_PRESENT && from <= rows->stream.last) {
        enum err err =
            stream_next_live_mask(rows->txn, &rows->stream, from, &span.first, &span.mask);
        if (err != ERR_OK) {
            span.first = err == ERR_NOT_FOUND ? rows->stream.last + 1 : from;
            span.mask = UINT64_MAX;
        }
        span.mask |= mask_sequences_after(rows->stream.last, span.first);
    }
    *ret_span = span;
    bool any = rows->status != PAYLOADS_GONE;
    return rows->backups != NULL
               ? payloads_next_needed_by_backup(rows->backups, &rows->key, from, any, ret_span)
               : any;
}

enum err payloads_restore_is_running(struct table_txn *txn)
{
    struct restore restore;
    TRY(restore_get(txn, &restore));
    return restore.id == 0 || restore.phase != RESTORE_FILLING ? ERR_NOT_FOUND : ERR_OK;
}

enum err payloads_rows_any(struct table_txn *txn)
{
    struct stream any;
    enum err err = stream_get_next_by_id(txn, 0, &any);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = payloads_restore_is_running(txn);
    table_turn(txn, true);
    if (err == ERR_OK) {
        err = stream_get_next_by_id(txn, 0, &any);
    }
    table_turn(txn, false);
    return err;
}

/* Returns ERR_OK if a running restore has created the stream `key`, and ERR_NOT_FOUND if not. */
static enum err find_restored_stream(struct table_txn *txn, const struct blocks_stream_key *key)
{
    struct stream stream;
    TRY(payloads_restore_is_running(txn));
    table_turn(txn, true);
    enum err err = stream_get(txn, key->stream, &stream);
    table_turn(txn, false);
    return err == ERR_OK && stream.born != key->born ? ERR_NOT_FOUND : err;
}

void payloads_needed_seqs_init(struct payloads_needed_seq_iterator *rows, struct table_txn *txn,
                               const struct blocks_stream_key *key)
{
    uint64_t applied = 0;
    *rows = (struct payloads_needed_seq_iterator){
        .liveness.next = next_needed_seq_mask, .txn = txn, .status = PAYLOADS_UNKNOWN, .key = *key};
    if (table_applied(txn, &applied) != ERR_OK || applied < key->born) {
        return;
    }
    enum err err = stream_get(txn, key->stream, &rows->stream);
    if (err == ERR_OK && rows->stream.born == key->born) {
        rows->status = PAYLOADS_PRESENT;
    } else if ((err == ERR_OK || err == ERR_NOT_FOUND) &&
               find_restored_stream(txn, key) == ERR_NOT_FOUND) {
        rows->status = PAYLOADS_GONE;
    }
}

void payloads_retain_for_backups(struct payloads_needed_seq_iterator *rows,
                                 struct payloads *payloads)
{
    rows->backups = payloads->export_count > 0 ? payloads : NULL;
}

bool payloads_seq_is_needed(struct payloads_needed_seq_iterator *rows,
                            struct blocks_seq_mask *known, uint64_t seq)
{
    if (known->first == 0 || seq < known->first || seq - known->first >= BLOCKS_SPAN) {
        struct blocks_seq_mask next;
        known->first = seq;
        known->mask = rows->liveness.next(&rows->liveness, seq, &next)
                          ? blocks_seq_mask_rebase(next, seq)
                          : 0;
    }
    return (blocks_seq_mask_rebase(*known, seq) & 1) != 0;
}
