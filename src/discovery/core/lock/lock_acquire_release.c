/* Acquires and releases the lock on a key, and maintains lock delays. */
#include "check/check.h"
#include "lock/lock_priv.h"
#include "shared_config/shared_config.h"

/* ---- lock delays ----------------------------------------------------------------------------- */

struct lock_delay_row_key {
    uint8_t data[1 + sizeof(clk_ms) + KV_KEY_MAX];
};

static struct bytes build_delay_key(struct lock_delay_row_key *buffer, struct bytes key)
{
    CHECK(key.len > 0 && key.len <= KV_KEY_MAX);
    buffer->data[0] = LOCK_ROW_DELAY;
    memcpy(buffer->data + 1, key.data, key.len);
    return bytes_of(buffer->data, 1 + key.len);
}

static struct bytes build_delay_expiry_key(struct lock_delay_row_key *buffer, struct bytes key,
                                           clk_ms until_ms)
{
    CHECK(key.len > 0 && key.len <= KV_KEY_MAX);
    buffer->data[0] = LOCK_ROW_DELAY_END;
    put_u64_be(buffer->data + 1, until_ms);
    memcpy(buffer->data + 1 + sizeof(until_ms), key.data, key.len);
    return bytes_of(buffer->data, 1 + sizeof(until_ms) + key.len);
}

enum err lock_delay_clear(struct apply *a, struct bytes key)
{
    struct lock_delay_row_key buffer;
    clk_ms until_ms = 0;
    enum err err = lock_get_u64_row(a->txn, build_delay_key(&buffer, key), &until_ms);
    if (err != ERR_OK || until_ms == 0) {
        return err;
    }
    TRY(table_delete(a->txn, TABLE_LOCKS, build_delay_key(&buffer, key)));
    return table_delete(a->txn, TABLE_LOCKS, build_delay_expiry_key(&buffer, key, until_ms));
}

enum err lock_delay_set(struct apply *a, struct bytes key, clk_ms until_ms)
{
    struct lock_delay_row_key buffer;
    if (until_ms <= a->time_ms) {
        return ERR_OK;
    }
    TRY(lock_delay_clear(a, key));
    TRY(lock_put_u64_row(a, build_delay_key(&buffer, key), until_ms));
    return table_put(a->txn, TABLE_LOCKS, build_delay_expiry_key(&buffer, key, until_ms),
                     bytes_of(NULL, 0));
}

enum err lock_find_expired_delay(struct table_txn *txn, clk_ms now_ms, uint8_t dest[KV_KEY_MAX],
                                 struct bytes *ret_key)
{
    const uint8_t letter = LOCK_ROW_DELAY_END;
    const size_t head = 1 + sizeof(now_ms);
    struct table_scan scan;
    enum err err = table_scan(&scan, txn, TABLE_LOCKS, bytes_of(&letter, 1));
    if (err == ERR_OK && (scan.key.len <= head || scan.key.len > head + KV_KEY_MAX)) {
        err = ERR_CORRUPT;
    }
    if (err == ERR_OK && get_u64_be(scan.key.data + 1) > now_ms) {
        err = ERR_NOT_FOUND;
    }
    if (err == ERR_OK) {
        memcpy(dest, scan.key.data + head, scan.key.len - head);
        *ret_key = bytes_of(dest, scan.key.len - head);
    }
    table_scan_end(&scan);
    return err;
}

/* ---- acquiring and releasing ----------------------------------------------------------------- */

enum err lock_put_or_delete_kv_key(struct apply *a, struct bytes key,
                                   const struct kv_record *record)
{
    struct buf body;
    buf_init(&body, LOCK_BODY_MAX);
    enum err err = record != NULL ? kv_hold_encode(key, record, &body)
                                  : kv_delete_encode(&(struct kv_delete){.key = key}, &body);
    if (err == ERR_OK) {
        err = shared_config_kv_apply(a, record != NULL ? KV_CMD_HOLD : KV_CMD_DELETE,
                                     buf_bytes(&body));
    }
    buf_done(&body);
    return err;
}

/* Decides the outcome of an acquire or release, testing the conditions in the same order as Consul.
 * `holder` is the id of the session that holds the key, or empty. */
static enum err decide_lock_outcome(struct apply *a, uint16_t kind, const struct lock_claim *claim,
                                    struct bytes holder, enum lock_outcome *ret_outcome)
{
    struct lock_delay_row_key buffer;
    struct lock_session session;
    struct access_id held_by;
    clk_ms until_ms = 0;
    bool acquires = kind == LOCK_CMD_ACQUIRE;
    enum err err = acquires
                       ? lock_get_u64_row(a->txn, build_delay_key(&buffer, claim->key), &until_ms)
                       : ERR_OK;
    if (err == ERR_OK) {
        err = lock_session_get(a->txn, &claim->session, &session);
    }
    bool holds = access_id_parse(holder, &held_by) && access_id_eq(&held_by, &claim->session);
    if (until_ms > a->time_ms) {
        *ret_outcome = LOCK_DELAYED;
    } else if (err != ERR_OK) {
        *ret_outcome = LOCK_NO_SESSION;
    } else {
        *ret_outcome = holds || (acquires && holder.len == 0) ? LOCK_DONE : LOCK_NOT_YOURS;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err lock_acquire_or_release_key(struct apply *a, uint16_t kind, const struct lock_claim *claim)
{
    char id[ACCESS_ID_TEXT];
    struct kv_record old = {.lock_index = 0};
    enum lock_outcome outcome = LOCK_NOT_YOURS;
    CHECK(kind == LOCK_CMD_ACQUIRE || kind == LOCK_CMD_RELEASE);
    enum err err = kv_get(a->txn, claim->key, &old);
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = decide_lock_outcome(a, kind, claim, old.session, &outcome);
    }
    if (err == ERR_OK && outcome == LOCK_DONE) {
        access_id_text(&claim->session, id);
        const struct kv_record record = {
            .lock_index = old.lock_index + (old.session.len == 0 ? 1 : 0),
            .flags = claim->flags,
            .session = kind == LOCK_CMD_ACQUIRE ? bytes_of_str(id) : bytes_of(NULL, 0),
            .value = claim->value,
        };
        err = lock_put_or_delete_kv_key(a, claim->key, &record);
    }
    a->result->value = a->result->err == ERR_OK ? outcome : LOCK_NOT_YOURS;
    return err;
}
