/* Internal declarations of the lock module: rows and their keys. */
#ifndef LOCK_LOCK_PRIV_H
#define LOCK_LOCK_PRIV_H

#include "kv/kv.h"
#include "lock/lock.h"

/* The first byte of each kind of key in TABLE_LOCKS. */
enum {
    LOCK_ROW_SESSION = 's',
    LOCK_ROW_BOUND = 'b',
    LOCK_ROW_ENDING = 'x',
    LOCK_ROW_DELAY = 'd',
    LOCK_ROW_DELAY_END = 'e'
};

enum {
    /* largest body of a command that writes one key */
    LOCK_BODY_MAX = KV_KEY_MAX + KV_VALUE_MAX + 256
};

#define LOCK_ROW_COUNT BYTES_LITERAL("n")

/* Defined in lock_read.c. */
void lock_numbered_row_key(struct lock_row_key *key, uint8_t letter, uint64_t number);
void lock_session_write(struct writer *w, const struct lock_session *session);
/* Decodes a session. Marks the reader as failed if a field exceeds its limit. */
void lock_session_read(struct reader *r, struct lock_session *ret_session);
/* Reads a session by number, even if it is ending. The session and `*ret_row` point into the
 * transaction. `ret_row` may be NULL. */
ERR_CHECKED enum err lock_session_get_by_number(struct table_txn *txn, uint64_t number,
                                                struct lock_session *ret_session,
                                                struct bytes *ret_row);
/* Reads a row that holds a single u64. The value is 0 if the row does not exist. */
ERR_CHECKED enum err lock_get_u64_row(struct table_txn *txn, struct bytes key, uint64_t *ret_value);

/* Defined in lock.c. */
ERR_CHECKED enum err lock_put_u64_row(struct apply *a, struct bytes key, uint64_t value);
/* Writes the session's row, and updates the index rows according to whether the session is alive or
 * ending. `session` must not point into the transaction. */
ERR_CHECKED enum err lock_session_store(struct apply *a, const struct lock_session *session);

/* Defined in lock_acquire_release.c. The `key` arguments must not point into the transaction. */
/* Writes the key through the shared_config module, or deletes the key if `record` is NULL. */
ERR_CHECKED enum err lock_put_or_delete_kv_key(struct apply *a, struct bytes key,
                                               const struct kv_record *record);
ERR_CHECKED enum err lock_delay_set(struct apply *a, struct bytes key, clk_ms until_ms);
/* Finds the key whose lock delay ends first, and copies it to `dest` if that delay has expired.
 * Otherwise returns ERR_NOT_FOUND. */
ERR_CHECKED enum err lock_find_expired_delay(struct table_txn *txn, clk_ms now_ms,
                                             uint8_t dest[KV_KEY_MAX], struct bytes *ret_key);
ERR_CHECKED enum err lock_delay_clear(struct apply *a, struct bytes key);

/* Defined in lock_session_end.c. */
ERR_CHECKED enum err lock_end_session(struct apply *a, uint64_t number,
                                      struct table_allowance *left);

#endif
