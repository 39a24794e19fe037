/* Maintains the index of the KV keys that each session holds.
 *
 * Every write or deletion of a row with a session updates the index, so that a session that locks
 * and deletes keys for years leaves no stale rows.
 *
 * Rows: TABLE_INDEXES 'h' | length u8 | session | key -> empty. */
#include "kv/kv_lock_index.h"

#include "check/check.h"
#include "kv/kv_priv.h"

void kv_held_of(struct bytes session, struct bytes key, struct kv_held *ret_held)
{
    CHECK(session.len <= KV_SESSION_MAX && key.len <= KV_KEY_MAX);
    ret_held->len = 0;
    if (session.len == 0) {
        return;
    }
    ret_held->data[0] = APPLY_INDEX_HELD;
    ret_held->data[1] = (uint8_t)session.len;
    memcpy(ret_held->data + 2, session.data, session.len);
    bytes_copy(ret_held->data + 2 + session.len, key);
    ret_held->len = 2 + session.len + key.len;
}

enum err kv_held_of_row(struct bytes key, struct bytes row, struct kv_held *ret_held)
{
    struct kv_record record;
    TRY(kv_record_decode(row, &record));
    kv_held_of(record.session, key, ret_held);
    return ERR_OK;
}

enum err kv_held_add(struct apply *a, const struct kv_held *held)
{
    return held->len == 0 ? ERR_OK
                          : table_put(a->txn, TABLE_INDEXES, bytes_of(held->data, held->len),
                                      bytes_of(NULL, 0));
}

enum err kv_held_remove(struct apply *a, const struct kv_held *held)
{
    enum err err = held->len == 0
                       ? ERR_OK
                       : table_delete(a->txn, TABLE_INDEXES, bytes_of(held->data, held->len));
    return err == ERR_NOT_FOUND ? ERR_OK : err; /* kv_pop_locked_key has already deleted the row */
}

enum err kv_each_locked_key(struct table_txn *txn, struct bytes session, kv_locked_key_fn *visit,
                            void *context)
{
    struct kv_held held;
    struct table_scan scan;
    CHECK(session.len > 0);
    kv_held_of(session, bytes_of(NULL, 0), &held);
    enum err err = table_scan(&scan, txn, TABLE_INDEXES, bytes_of(held.data, held.len));
    while (err == ERR_OK && (err = visit(context, bytes_from(scan.key, held.len))) == ERR_OK) {
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return err_ignore(err, ERR_NOT_FOUND);
}

enum err kv_pop_locked_key(struct apply *a, struct bytes session, uint8_t dest[KV_KEY_MAX],
                           struct bytes *ret_key)
{
    struct kv_held held;
    struct table_scan scan;
    size_t len = 0;
    CHECK(session.len > 0);
    kv_held_of(session, bytes_of(NULL, 0), &held);
    enum err err = table_scan(&scan, a->txn, TABLE_INDEXES, bytes_of(held.data, held.len));
    if (err == ERR_OK) {
        len = scan.key.len - held.len;
        err = len > KV_KEY_MAX ? ERR_CORRUPT : ERR_OK;
    }
    if (err == ERR_OK) {
        memcpy(dest, scan.key.data + held.len, len);
    }
    table_scan_end(&scan);
    TRY(err);
    *ret_key = bytes_of(dest, len);
    kv_held_of(session, *ret_key, &held);
    return kv_held_remove(a, &held);
}
