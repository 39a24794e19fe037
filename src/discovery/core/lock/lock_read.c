/* Encodes and decodes session rows, and implements the reads of lock.h.
 *
 * Format of a session, in its row and in the command that creates it:
 *   version u8 = 1 | id 16 bytes | node u32 | name blob | TTL blob | ttl_ms u64 | delay_ns u64 |
 *   deletes u8 | three lists {count u8 | id blob ...} | create u64 | ended_ms u64
 * A session with a creator has version 5, and ends with: service blob */
#include "check/check.h"
#include "external_node/external_node.h"
#include "level/level.h"
#include "lock/lock_priv.h"

/* ---- keys and rows --------------------------------------------------------------------------- */

void lock_numbered_row_key(struct lock_row_key *key, uint8_t letter, uint64_t number)
{
    key->data[0] = letter;
    put_u64_be(key->data + 1, number);
    key->len = 1 + sizeof(number);
}

void lock_session_row_key(struct lock_row_key *key, uint64_t number)
{
    lock_numbered_row_key(key, LOCK_ROW_SESSION, number);
}

void lock_check_binding_prefix(struct lock_row_key *key, uint32_t node, struct bytes check_id)
{
    CHECK(check_id.len <= REGISTRY_CHECK_ID_MAX);
    key->data[0] = LOCK_ROW_BOUND;
    put_u32_be(key->data + 1, node);
    key->len = 1 + sizeof(node);
    bytes_copy(key->data + key->len, check_id);
    key->len += check_id.len;
    key->data[key->len++] = 0;
}

uint64_t lock_session_number_from_row_key(struct bytes key)
{
    return key.len > sizeof(uint64_t) ? get_u64_be(key.data + key.len - sizeof(uint64_t)) : 0;
}

void lock_session_write(struct writer *w, const struct lock_session *session)
{
    write_u8(w, session->has_creator ? LEVEL_FIFTH : APPLY_BODY_VERSION);
    write_raw(w, bytes_of(session->id.bytes, sizeof(session->id.bytes)));
    write_u32(w, session->node);
    write_blob(w, session->name);
    write_blob(w, session->ttl_text);
    write_u64(w, session->ttl_ms);
    write_u64(w, session->delay_ns);
    write_u8(w, session->deletes ? 1 : 0);
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        write_u8(w, (uint8_t)session->checks[i].count);
        write_raw(w, session->checks[i].items);
    }
    write_u64(w, session->create_index);
    write_u64(w, session->ended_ms);
    if (session->has_creator) {
        write_blob(w, session->service);
    }
}

static bool read_check_ids(struct reader *r, struct registry_list *ret_list)
{
    uint32_t count = read_u8(r);
    struct bytes rest = bytes_of(r->at, reader_left(r));
    bool fits = count <= LOCK_CHECKS_MAX;
    for (uint32_t i = 0; fits && i < count; i++) {
        fits = registry_id_ok(read_blob(r, REGISTRY_CHECK_ID_MAX), REGISTRY_CHECK_ID_MAX);
    }
    *ret_list = (struct registry_list){bytes_of(rest.data, rest.len - reader_left(r)), count};
    return fits;
}

void lock_session_read(struct reader *r, struct lock_session *ret_session)
{
    const uint8_t version = read_u8(r);
    struct lock_session session = {.has_creator = version == LEVEL_FIFTH};
    bool fits = version == APPLY_BODY_VERSION || session.has_creator;
    struct bytes id = read_raw(r, sizeof(session.id.bytes));
    if (reader_ok(r)) {
        memcpy(session.id.bytes, id.data, id.len);
    }
    session.node = read_u32(r);
    session.name = read_blob(r, LOCK_NAME_MAX);
    session.ttl_text = read_blob(r, LOCK_TTL_TEXT_MAX);
    session.ttl_ms = read_u64(r);
    session.delay_ns = read_u64(r);
    session.deletes = read_u8(r) != 0;
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        fits = read_check_ids(r, &session.checks[i]) && fits;
    }
    session.create_index = read_u64(r);
    session.ended_ms = read_u64(r);
    if (session.has_creator) {
        session.service = read_blob(r, ACCESS_NAME_MAX);
    }
    if (!fits || session.node == 0 || lock_session_number(&session.id) == 0 ||
        session.ttl_ms > LOCK_TTL_MAX_MS) {
        (void)reader_take(r, SIZE_MAX);
    }
    *ret_session = session;
}

static enum err decode_session_row(struct table_txn *txn, struct bytes row,
                                   struct lock_session *ret_session)
{
    struct reader r = reader_of(row);
    lock_session_read(&r, ret_session);
    ret_session->create_index = table_index_told(txn, ret_session->create_index);
    return apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

enum err lock_session_get_by_number(struct table_txn *txn, uint64_t number,
                                    struct lock_session *ret_session, struct bytes *ret_row)
{
    struct lock_row_key key;
    struct bytes row;
    lock_session_row_key(&key, number);
    TRY(table_get(txn, TABLE_LOCKS, lock_key_bytes(&key), &row));
    if (ret_row != NULL) {
        *ret_row = row;
    }
    return decode_session_row(txn, row, ret_session);
}

enum err lock_get_u64_row(struct table_txn *txn, struct bytes key, uint64_t *ret_value)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_LOCKS, key, &row);
    if (err == ERR_OK && row.len != sizeof(*ret_value)) {
        return ERR_CORRUPT;
    }
    *ret_value = err == ERR_OK ? get_u64(row.data) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- reads ----------------------------------------------------------------------------------- */

enum err lock_session_get(struct table_txn *txn, const struct access_id *id,
                          struct lock_session *ret_session)
{
    enum err err = lock_session_get_by_number(txn, lock_session_number(id), ret_session, NULL);
    bool is_other =
        err == ERR_OK && (ret_session->ended_ms != 0 || !access_id_eq(&ret_session->id, id));
    return is_other ? ERR_NOT_FOUND : err;
}

struct session_visitor {
    struct table_txn *txn;
    lock_session_fn *visit;
    void *context;
};

static enum err visit_session_row(void *context, struct bytes key, struct bytes row)
{
    const struct session_visitor *walk = context;
    struct lock_session session;
    enum err err = key.data[0] == LOCK_ROW_SESSION
                       ? decode_session_row(walk->txn, row, &session)
                       : lock_session_get_by_number(
                             walk->txn, lock_session_number_from_row_key(key), &session, NULL);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    return session.ended_ms == 0 ? walk->visit(walk->context, &session) : ERR_OK;
}

enum err lock_each_session(struct table_txn *txn, struct bytes selection, lock_session_fn *visit,
                           void *context)
{
    struct session_visitor walk = {txn, visit, context};
    CHECK(selection.len > 0);
    return table_each(txn, TABLE_LOCKS, selection, visit_session_row, &walk);
}

enum err lock_session_count(struct table_txn *txn, uint64_t *ret_count)
{
    return lock_get_u64_row(txn, LOCK_ROW_COUNT, ret_count);
}

enum err lock_sessions_modify_index(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_LOCKS, ret_index);
}

enum err lock_session_expiry_node_get(struct table_txn *txn,
                                      struct lock_session_lease_manager *ret_holder)
{
    struct bytes row = {NULL, 0};
    enum err err = table_get(txn, TABLE_LOCKS, LOCK_OF_LEASE_HOLDER, &row);
    struct reader r = reader_of(row);
    ret_holder->node = read_u32(&r);
    ret_holder->epoch = read_u64(&r);
    if (err == ERR_OK && !apply_body_whole(&r)) {
        return ERR_CORRUPT;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- validating a session -------------------------------------------------------------------- */

static enum err get_invalidating_check_cause(struct table_txn *registry,
                                             const struct member *member, struct bytes check_id,
                                             enum lock_invalid_session_cause *ret_flaw)
{
    struct registry_check check;
    if (!registry_is_outside(member->node) && bytes_eq(check_id, LOCK_NODE_CHECK)) {
        *ret_flaw = member->state == MEMBER_ALIVE ? LOCK_SESSION_VALID : LOCK_NODE_UNREACHABLE;
        return ERR_OK;
    }
    enum err err = registry_check_get(registry, member->node, check_id, &check);
    *ret_flaw = err != ERR_OK                       ? LOCK_NO_CHECK
                : check.status == REGISTRY_CRITICAL ? LOCK_CRITICAL
                                                    : LOCK_SESSION_VALID;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err lock_validate_session(struct table_txn *registry, const struct lock_session *session,
                               struct lock_session_validity *ret_verdict)
{
    struct member member;
    enum err err = external_node_or_member_get(registry, session->node, &member);
    *ret_verdict = (struct lock_session_validity){.fault = LOCK_SESSION_VALID};
    if (err == ERR_NOT_FOUND || (err == ERR_OK && member.state == MEMBER_LEFT)) {
        ret_verdict->fault = LOCK_NO_NODE;
        return ERR_OK;
    }
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        struct registry_list ids = session->checks[i];
        struct lock_session_validity one;
        while (err == ERR_OK && registry_tag_next(&ids, &one.check_id)) {
            err = get_invalidating_check_cause(registry, &member, one.check_id, &one.fault);
            *ret_verdict = one.fault > ret_verdict->fault ? one : *ret_verdict;
        }
    }
    return err;
}
