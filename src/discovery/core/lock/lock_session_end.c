/* Ends sessions, releasing their keys in batches. See invariants 2 and 3 in lock.h. */
#include "check/check.h"
#include "lock/lock_priv.h"
#include "prepared_query/prepared_query.h"

/* The fields of a session that are needed to release its keys, copied out of the transaction. */
struct ending_session {
    char id[ACCESS_ID_TEXT];
    bool deletes;
    clk_ms delay_until_ms;
};

/* Releases or deletes one key of an ending session, and starts the key's lock delay. If ZooKeeper
 * ACLs prevent the deletion, the key is released instead. */
static enum err release_or_delete_held_key(struct apply *a, const struct ending_session *ending,
                                           struct bytes key, struct table_allowance *left)
{
    struct apply_result verdict = {.err = ERR_OK};
    struct apply apart = *a;
    struct kv_record record;
    apart.result = &verdict;
    table_spend(left, 1, key.len);
    enum err err = kv_get(a->txn, key, &record);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err; /* The key was deleted with a subtree. */
    }
    table_spend(left, 0, record.value.len);
    if (ending->deletes) {
        err = lock_put_or_delete_kv_key(&apart, key, NULL);
        if (err == ERR_OK) {
            err = kv_get(a->txn, key, &record);
        }
    }
    if (err == ERR_OK) {
        verdict.err = ERR_OK;
        record.session = bytes_of(NULL, 0);
        err = lock_put_or_delete_kv_key(&apart, key, &record);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return lock_delay_set(a, key, ending->delay_until_ms);
}

static enum err delete_session_rows(struct apply *a, uint64_t number)
{
    struct lock_row_key key;
    uint64_t count = 0;
    TRY(lock_session_count(a->txn, &count));
    TRY(lock_put_u64_row(a, LOCK_ROW_COUNT, count - 1));
    lock_numbered_row_key(&key, LOCK_ROW_ENDING, number);
    TRY(table_delete(a->txn, TABLE_LOCKS, lock_key_bytes(&key)));
    lock_session_row_key(&key, number);
    return table_delete(a->txn, TABLE_LOCKS, lock_key_bytes(&key));
}

static enum err mark_session_ending(struct apply *a, struct bytes row, struct lock_session *session)
{
    struct buf copy;
    buf_init(&copy, TABLE_VALUE_MAX);
    enum err err = buf_append(&copy, row);
    if (err == ERR_OK) {
        struct lock_session ending;
        struct reader r = reader_of(buf_bytes(&copy));
        lock_session_read(&r, &ending);
        ending.ended_ms = a->time_ms > 0 ? a->time_ms : 1;
        session->ended_ms = ending.ended_ms;
        err = lock_session_store(a, &ending);
        if (err == ERR_OK) {
            err = prepared_query_remove_by_session(a, &ending.id);
        }
    }
    buf_done(&copy);
    return err;
}

enum err lock_end_session(struct apply *a, uint64_t number, struct table_allowance *left)
{
    struct lock_session session;
    struct bytes row;
    /* Otherwise a write that the shared_config module rejects would not be rolled back. */
    CHECK(a->undo == NULL);
    enum err err = lock_session_get_by_number(a->txn, number, &session, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    err = session.ended_ms == 0 ? mark_session_ending(a, row, &session) : ERR_OK;
    uint64_t delay_ms = session.delay_ns / CLK_MS(1);
    struct ending_session ending = {
        .deletes = session.deletes,
        .delay_until_ms =
            session.ended_ms + (delay_ms < LOCK_DELAY_MAX_MS ? delay_ms : LOCK_DELAY_MAX_MS)};
    access_id_text(&session.id, ending.id);
    while (err == ERR_OK && !table_is_spent(left)) {
        uint8_t buffer[KV_KEY_MAX];
        struct bytes key;
        err = kv_pop_locked_key(a, bytes_of_str(ending.id), buffer, &key);
        if (err == ERR_NOT_FOUND) {
            return delete_session_rows(a, number);
        }
        if (err == ERR_OK) {
            err = release_or_delete_held_key(a, &ending, key, left);
        }
    }
    return err;
}

struct sessions_with_failed_checks {
    struct table_txn *txn;
    uint32_t seen;
    uint32_t count;
    uint64_t numbers[LOCK_RELEASE_BATCH];
};

static enum err collect_failed_session(void *context, const struct lock_session *session)
{
    struct sessions_with_failed_checks *failed = context;
    struct lock_session_validity verdict;
    enum err err = lock_validate_session(failed->txn, session, &verdict);
    if (err == ERR_OK && verdict.fault != LOCK_SESSION_VALID) {
        failed->numbers[failed->count++] = lock_session_number(&session->id);
    }
    return err == ERR_OK && ++failed->seen == LOCK_RELEASE_BATCH ? ERR_CANCELED : err;
}

enum err lock_end_failed_sessions(struct apply *a, uint32_t node, struct table_allowance *left)
{
    struct sessions_with_failed_checks failed = {.txn = a->txn};
    struct lock_row_key key;
    CHECK(registry_is_outside(node)); /* The health of a member's checks is not in the Raft log. */
    lock_check_binding_prefix(&key, node, bytes_of(NULL, 0));
    enum err err = lock_each_session(a->txn, lock_key_bytes(&key), collect_failed_session, &failed);
    err = err == ERR_CANCELED ? ERR_OK : err;
    for (uint32_t i = 0; err == ERR_OK && i < failed.count && !table_is_spent(left); i++) {
        err = lock_end_session(a, failed.numbers[i], left);
        table_spend(left, 1, 0);
    }
    return err;
}

/* ---- garbage collection ---------------------------------------------------------------------- */

/* Finds the first session that is ending. Returns ERR_NOT_FOUND if there is none. */
static enum err find_first_ending_session(struct table_txn *txn, uint64_t *ret_number)
{
    const uint8_t letter = LOCK_ROW_ENDING;
    struct table_scan scan;
    enum err err = table_scan(&scan, txn, TABLE_LOCKS, bytes_of(&letter, 1));
    if (err == ERR_OK) {
        *ret_number = lock_session_number_from_row_key(scan.key);
    }
    table_scan_end(&scan);
    return err;
}

enum err lock_has_pending_cleanup(struct table_txn *txn, bool *ret_untidy)
{
    uint8_t buffer[KV_KEY_MAX];
    struct bytes key;
    uint64_t number = 0;
    clk_ms now_ms = 0;
    enum err err = find_first_ending_session(txn, &number);
    if (err == ERR_NOT_FOUND) {
        err = table_applied_time(txn, &now_ms);
        if (err == ERR_OK) {
            err = lock_find_expired_delay(txn, now_ms, buffer, &key);
        }
    }
    *ret_untidy = err == ERR_OK;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Continues ending one session, or else removes one expired lock delay. Returns ERR_NOT_FOUND if
 * there is nothing to do. */
static enum err clean_up_one_session_or_delay(struct apply *a, struct table_allowance *left)
{
    uint8_t buffer[KV_KEY_MAX];
    struct bytes key;
    uint64_t number = 0;
    enum err err = find_first_ending_session(a->txn, &number);
    if (err == ERR_OK) {
        err = lock_end_session(a, number, left);
    } else if (err == ERR_NOT_FOUND) {
        err = lock_find_expired_delay(a->txn, a->time_ms, buffer, &key);
        if (err == ERR_OK) {
            err = lock_delay_clear(a, key);
        }
    }
    table_spend(left, err == ERR_OK ? 1 : 0, 0);
    return err;
}

enum err lock_collect_garbage(struct apply *a, struct table_allowance *left)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && !table_is_spent(left)) {
        err = clean_up_one_session_or_delay(a, left);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
