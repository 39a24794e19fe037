/* Records the last log index of each Raft term in a group's state, and reads these positions back
 * from snapshots. */
#include "terms/terms.h"

#include <string.h>

#define ENDS_KEY BYTES_LITERAL("ends")

enum {
    END_BYTES = 8 + 8
};

/* Returns ERR_OK if the given side of the tables has a stream, and ERR_NOT_FOUND if it has none. */
static enum err check_table_set_has_any_stream(struct table_txn *txn, bool other)
{
    struct table_scan scan;
    table_turn(txn, other);
    enum err err = table_scan(&scan, txn, TABLE_STREAMS, bytes_of(NULL, 0));
    table_scan_end(&scan);
    table_turn(txn, false);
    return err;
}

enum err terms_note(struct table_txn *txn, struct raft_position end)
{
    enum err err = check_table_set_has_any_stream(txn, false);
    err = err == ERR_NOT_FOUND ? check_table_set_has_any_stream(txn, true) : err;
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    uint8_t row[TERMS_MAX * END_BYTES];
    struct bytes old;
    size_t len = 0;
    err = table_get(txn, TABLE_TERMS, ENDS_KEY, &old);
    if (err == ERR_OK) {
        len = old.len < sizeof(row) - END_BYTES ? old.len : sizeof(row) - END_BYTES;
        memcpy(row, old.data + old.len - len, len);
    } else if (err != ERR_NOT_FOUND) {
        return err;
    }
    put_u64(row + len, end.index);
    put_u64(row + len + 8, end.term);
    return table_put(txn, TABLE_TERMS, ENDS_KEY, bytes_of(row, len + END_BYTES));
}

void terms_see_row(struct terms *terms, enum table_id stored, struct bytes key, struct bytes value)
{
    terms->has_streams =
        terms->has_streams || (stored | TABLE_SIDE_BIT) == (TABLE_STREAMS | TABLE_SIDE_BIT);
    if (stored != TABLE_TERMS || !bytes_eq(key, ENDS_KEY)) {
        return;
    }
    for (size_t at = 0; at + END_BYTES <= value.len && terms->count < TERMS_MAX; at += END_BYTES) {
        terms->ends[terms->count++] =
            (struct raft_position){get_u64(value.data + at), get_u64(value.data + at + 8)};
    }
}
