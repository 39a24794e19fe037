/* Encodes and applies the session and lock commands, and stores sessions.
 *
 * Command bodies, after version u8 = 1 (4 for a session with a check id that needs that level,
 * and 5 for a session with a creator):
 *   create:            the session (lock_read.c)
 *   end:               number u64 | epoch u64
 *   keep:              node u32
 *   acquire, release:  session 16 bytes | key blob | flags u64 | value blob
 *   again (restore):   key blob | row */
#include "lock/lock.h"

#include "level/level.h"
#include "lock/lock_priv.h"
#include "prepared_query/prepared_query.h"

/* ---- command bodies -------------------------------------------------------------------------- */

/* Returns the lowest body version that can hold the session. */
static uint8_t required_body_version(const struct lock_session *session)
{
    if (session->has_creator) {
        return LEVEL_FIFTH;
    }
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        struct registry_list ids = session->checks[i];
        struct bytes id;
        while (registry_tag_next(&ids, &id)) {
            if (id.len > REGISTRY_RELEASED_CHECK_ID_MAX) {
                return LEVEL_FOURTH;
            }
        }
    }
    return APPLY_BODY_VERSION;
}

/* Opens the body of a command that can hold a session. */
static enum err open_session_body(struct bytes body, struct reader *ret_reader,
                                  uint8_t *ret_version)
{
    TRY(apply_body_open_up_to(LEVEL_FIFTH, body, ret_reader, ret_version));
    return *ret_version == LEVEL_SECOND || *ret_version == LEVEL_THIRD ? ERR_UNSUPPORTED : ERR_OK;
}

enum err lock_create_encode(const struct lock_session *session, struct buf *to)
{
    struct lock_session same;
    bool fits = session->name.len <= LOCK_NAME_MAX && session->ttl_text.len <= LOCK_TTL_TEXT_MAX;
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        fits = fits && session->checks[i].count <= LOCK_CHECKS_MAX;
    }
    if (!fits) {
        return ERR_TOO_LARGE;
    }
    struct writer w = writer_of(to);
    write_u8(&w, required_body_version(session));
    size_t begin = to->len;
    lock_session_write(&w, session);
    TRY(w.err);
    struct reader r = reader_of(bytes_from(buf_bytes(to), begin));
    lock_session_read(&r, &same);
    return apply_body_whole(&r) ? ERR_OK : ERR_BAD_INPUT;
}

enum err lock_reencode_create_for_node(uint32_t node, struct bytes body, struct buf *to)
{
    struct reader r;
    struct lock_session session;
    uint8_t version = 0;
    if (open_session_body(body, &r, &version) != ERR_OK) {
        return ERR_BAD_INPUT;
    }
    lock_session_read(&r, &session);
    session.node = node;
    return apply_body_whole(&r) ? lock_create_encode(&session, to) : ERR_BAD_INPUT;
}

enum err lock_end_encode(uint64_t number, uint64_t epoch, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u64(&w, number);
    write_u64(&w, epoch);
    return w.err;
}

enum err lock_set_expiry_node_encode(uint32_t node, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, node);
    return w.err;
}

enum err lock_claim_encode(const struct lock_claim *claim, struct buf *to)
{
    if (claim->key.len == 0) {
        return ERR_BAD_INPUT;
    }
    if (claim->key.len > KV_KEY_MAX || claim->value.len > KV_VALUE_MAX) {
        return ERR_TOO_LARGE;
    }
    struct writer w = apply_body_begin(to);
    write_raw(&w, bytes_of(claim->session.bytes, sizeof(claim->session.bytes)));
    write_blob(&w, claim->key);
    write_u64(&w, claim->flags);
    write_blob(&w, claim->value);
    return w.err;
}

enum err lock_restore_encode(struct bytes key, struct bytes row, struct buf *to)
{
    if (key.len == 0 || (key.data[0] != LOCK_ROW_SESSION && key.data[0] != LOCK_ROW_DELAY)) {
        return ERR_OK;
    }
    struct reader r = reader_of(row);
    struct lock_session session = {.node = 0};
    if (key.data[0] == LOCK_ROW_SESSION) {
        lock_session_read(&r, &session);
    }
    struct writer w = writer_of(to);
    write_u8(&w, required_body_version(&session));
    write_blob(&w, key);
    write_raw(&w, row);
    return w.err;
}

/* ---- storing --------------------------------------------------------------------------------- */

enum err lock_put_u64_row(struct apply *a, struct bytes key, uint64_t value)
{
    uint8_t row[sizeof(value)];
    put_u64(row, value);
    return table_put(a->txn, TABLE_LOCKS, key, bytes_of(row, sizeof(row)));
}

/* Writes the row that binds a live session to a check, or deletes that row if the session is
 * ending. The row may already be gone, because a check can appear in several lists. */
static enum err store_session_check_binding(struct apply *a, const struct lock_session *session,
                                            struct bytes check_id)
{
    struct lock_row_key key;
    lock_check_binding_prefix(&key, session->node, check_id);
    put_u64_be(key.data + key.len, lock_session_number(&session->id));
    key.len += sizeof(uint64_t);
    enum err err = session->ended_ms == 0
                       ? table_put(a->txn, TABLE_LOCKS, lock_key_bytes(&key), bytes_of(NULL, 0))
                       : table_delete(a->txn, TABLE_LOCKS, lock_key_bytes(&key));
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err lock_session_store(struct apply *a, const struct lock_session *session)
{
    struct lock_row_key key;
    struct bytes check_id = {NULL, 0};
    bool ends = session->ended_ms != 0;
    uint8_t node[sizeof(session->node)];
    put_u32(node, session->node);
    enum err err = store_session_check_binding(a, session, check_id);
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        struct registry_list ids = session->checks[i];
        while (err == ERR_OK && registry_tag_next(&ids, &check_id)) {
            err = store_session_check_binding(a, session, check_id);
        }
    }
    if (err == ERR_OK && ends) {
        lock_numbered_row_key(&key, LOCK_ROW_ENDING, lock_session_number(&session->id));
        err = table_put(a->txn, TABLE_LOCKS, lock_key_bytes(&key), bytes_of(NULL, 0));
    }
    struct writer w = writer_of_cleared_buf(a->record);
    lock_session_write(&w, session);
    lock_session_row_key(&key, lock_session_number(&session->id));
    TRY(err);
    TRY(w.err);
    TRY(table_put(a->txn, TABLE_LOCKS, lock_key_bytes(&key), buf_bytes(a->record)));
    apply_report(a, &(struct apply_change){.table = TABLE_LOCKS,
                                           .deleted = ends,
                                           .key = lock_key_bytes(&key),
                                           .more = bytes_of(node, sizeof(node))});
    return apply_area_bump(a, APPLY_AREA_LOCKS);
}

/* ---- applying commands ----------------------------------------------------------------------- */

static enum err reject_malformed_command(struct apply *a)
{
    return apply_refuse(a, ERR_BAD_INPUT, "the command about a session is malformed");
}

/* Decodes and stores a session. `is_new` is true for a newly created session, and false for a
 * session from a backup, which may already be ending. */
static enum err add_session(struct apply *a, struct reader *r, uint8_t version, bool is_new)
{
    struct lock_session session;
    struct lock_session other;
    uint64_t count = 0;
    lock_session_read(r, &session);
    if (!apply_body_whole(r) || (is_new && session.ended_ms != 0) ||
        required_body_version(&session) > version) {
        return reject_malformed_command(a);
    }
    enum err err =
        lock_session_get_by_number(a->txn, lock_session_number(&session.id), &other, NULL);
    if (err != ERR_NOT_FOUND) {
        TRY(err);
        return apply_refuse(a, ERR_EXISTS, "another session has this id");
    }
    err = lock_session_count(a->txn, &count);
    if (err == ERR_OK && count >= LOCK_SESSIONS_MAX) {
        return apply_refuse(
            a, ERR_FULL,
            "the cluster has reached the limit of 100000 sessions: destroy unused sessions");
    }
    session.create_index = a->index;
    session.ended_ms = session.ended_ms > a->time_ms ? a->time_ms : session.ended_ms;
    TRY(err);
    TRY(lock_put_u64_row(a, LOCK_ROW_COUNT, count + 1));
    return lock_session_store(a, &session);
}

static enum err apply_session_end(struct apply *a, struct reader *r)
{
    struct table_allowance left = {LOCK_RELEASE_BATCH, LOCK_RELEASE_BATCH_BYTES};
    struct lock_session_lease_manager holder;
    uint64_t number = read_u64(r);
    uint64_t epoch = read_u64(r);
    if (!apply_body_whole(r)) {
        return reject_malformed_command(a);
    }
    enum err err = lock_session_expiry_node_get(a->txn, &holder);
    if (err == ERR_OK && epoch != 0 && epoch != holder.epoch) {
        return apply_refuse(a, ERR_CONFLICT, "another node now manages the sessions");
    }
    if (err == ERR_OK) {
        err = lock_end_session(a, number, &left);
    }
    a->result->value = table_is_spent(&left) ? LOCK_UNFINISHED : 0;
    return err;
}

static enum err apply_set_session_expiry_node(struct apply *a, struct reader *r)
{
    uint8_t row[sizeof(uint32_t) + sizeof(uint64_t)];
    uint32_t node = read_u32(r);
    if (!apply_body_whole(r) || node == 0) {
        return reject_malformed_command(a);
    }
    put_u32(row, node);
    put_u64(row + sizeof(node), a->index);
    a->result->value = a->index;
    return apply_put(a, TABLE_LOCKS, LOCK_OF_LEASE_HOLDER, bytes_of(row, sizeof(row)));
}

static enum err apply_acquire_or_release(struct apply *a, uint16_t kind, struct reader *r)
{
    struct bytes id = read_raw(r, ACCESS_ID_BYTES);
    struct lock_claim claim = {.key = read_blob(r, KV_KEY_MAX)};
    claim.flags = read_u64(r);
    claim.value = read_blob(r, KV_VALUE_MAX);
    if (!apply_body_whole(r) || claim.key.len == 0) {
        return reject_malformed_command(a);
    }
    memcpy(claim.session.bytes, id.data, id.len);
    return lock_acquire_or_release_key(a, kind, &claim);
}

/* Restores a session or a lock delay from a backup. Times are capped, because the clock of the
 * cluster that made the backup may have been ahead. */
static enum err apply_restore_session_or_delay(struct apply *a, struct reader *r, uint8_t version)
{
    struct bytes key = read_blob(r, 1 + KV_KEY_MAX);
    if (key.len > 1 && key.data[0] == LOCK_ROW_SESSION) {
        return add_session(a, r, version, false);
    }
    clk_ms until_ms = read_u64(r);
    clk_ms latest_ms = a->time_ms + LOCK_DELAY_MAX_MS;
    if (!apply_body_whole(r) || key.len < 2 || key.data[0] != LOCK_ROW_DELAY) {
        return reject_malformed_command(a);
    }
    return lock_delay_set(a, bytes_from(key, 1), until_ms < latest_ms ? until_ms : latest_ms);
}

enum err lock_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    uint8_t version = APPLY_BODY_VERSION;
    if (kind == LOCK_CMD_CREATE || kind == LOCK_CMD_AGAIN) {
        TRY(open_session_body(body, &r, &version));
    } else {
        TRY(apply_body_open(body, &r));
    }
    switch (kind) {
    case LOCK_CMD_CREATE:
        return add_session(a, &r, version, true);
    case LOCK_CMD_END:
        return apply_session_end(a, &r);
    case LOCK_CMD_KEEP:
        return apply_set_session_expiry_node(a, &r);
    case LOCK_CMD_ACQUIRE:
    case LOCK_CMD_RELEASE:
        return apply_acquire_or_release(a, kind, &r);
    case LOCK_CMD_AGAIN:
        return apply_restore_session_or_delay(a, &r, version);
    default:
        return ERR_UNSUPPORTED;
    }
}

static enum err check_session_exists(struct table_txn *txn, const struct access_id *id)
{
    struct lock_session session;
    return lock_session_get(txn, id, &session);
}

enum err lock_apply_prepared_query(struct apply *a, uint16_t kind, struct bytes body)
{
    return prepared_query_apply(a, kind, body, check_session_exists);
}
