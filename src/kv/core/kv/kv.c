/* Key-values: encodings and commands.
 *
 * Place: core; see kv.h. Bodies (after version u8 = 1):
 *   put:         key blob | flags u64 | has_cas u8 | cas u64 | value blob
 *   delete:      key blob | has_cas u8 | cas u64
 *   delete tree: prefix blob
 *   remove tree: prefix blob | at once u32
 *   hold:        key blob | a record (kv.h), of which the first two indices say nothing */
#include "kv/kv.h"

#include "check/check.h"
#include "kv/kv_priv.h"
#include "tombstone/tomb.h"

enum {
    ROW_VERSION = 1
};

_Static_assert((int)KV_KEY_MAX <= (int)TOMB_KEY_MAX, "every key can have a tombstone");

/* ---- encodings ------------------------------------------------------------------------------- */

enum err kv_record_encode(const struct kv_record *record, struct buf *to)
{
    CHECK(record->value.len <= KV_VALUE_MAX);
    CHECK(record->session.len <= KV_SESSION_MAX);
    struct writer w = writer_of(to);
    write_u8(&w, ROW_VERSION);
    write_u64(&w, record->create_index);
    write_u64(&w, record->modify_index);
    write_u64(&w, record->lock_index);
    write_u64(&w, record->flags);
    write_blob(&w, record->session);
    write_blob(&w, record->value);
    return w.err;
}

enum err kv_record_decode(struct bytes from, struct kv_record *ret_record)
{
    struct reader r = reader_of(from);
    uint8_t version = read_u8(&r);
    struct kv_record record = {.create_index = read_u64(&r)};
    record.modify_index = read_u64(&r);
    record.lock_index = read_u64(&r);
    record.flags = read_u64(&r);
    record.session = read_blob(&r, KV_SESSION_MAX);
    record.value = read_blob(&r, KV_VALUE_MAX);
    if (version != ROW_VERSION || !apply_body_whole(&r)) {
        return ERR_CORRUPT;
    }
    *ret_record = record;
    return ERR_OK;
}

static enum err key_limits(struct bytes key)
{
    if (key.len == 0) {
        return ERR_BAD_INPUT;
    }
    return key.len > KV_KEY_MAX ? ERR_TOO_LARGE : ERR_OK;
}

static enum err put_limits(const struct kv_put *put)
{
    enum err err = key_limits(put->key);
    return err == ERR_OK && put->value.len > KV_VALUE_MAX ? ERR_TOO_LARGE : err;
}

enum err kv_put_encode(const struct kv_put *put, struct buf *to)
{
    enum err err = put_limits(put);
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, put->key);
    write_u64(&w, put->flags);
    write_u8(&w, put->has_cas ? 1 : 0);
    write_u64(&w, put->cas);
    write_blob(&w, put->value);
    return w.err;
}

enum err kv_delete_encode(const struct kv_delete *del, struct buf *to)
{
    enum err err = key_limits(del->key);
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, del->key);
    write_u8(&w, del->has_cas ? 1 : 0);
    write_u64(&w, del->cas);
    return w.err;
}

enum err kv_delete_tree_encode(struct bytes prefix, struct buf *to)
{
    if (prefix.len > KV_KEY_MAX) {
        return ERR_TOO_LARGE;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, prefix);
    return w.err;
}

enum err kv_remove_tree_encode(struct bytes prefix, uint32_t at_once, struct buf *to)
{
    enum err err = kv_delete_tree_encode(prefix, to);
    struct writer w = writer_of(to);
    write_u32(&w, at_once);
    return err == ERR_OK ? w.err : err;
}

enum err kv_hold_encode(struct bytes key, const struct kv_record *record, struct buf *to)
{
    enum err err = put_limits(&(struct kv_put){.key = key, .value = record->value});
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, key);
    return w.err == ERR_OK ? kv_record_encode(record, to) : w.err;
}

enum err kv_again_encode(struct bytes key, struct bytes row, struct buf *to, uint16_t *ret_kind)
{
    struct kv_record record;
    enum err err = kv_record_decode(row, &record);
    if (err != ERR_OK || key_limits(key) != ERR_OK) {
        return ERR_CORRUPT;
    }
    struct kv_put put = {.key = key, .value = record.value, .flags = record.flags};
    *ret_kind = record.lock_index == 0 && record.session.len == 0 ? KV_CMD_PUT : KV_CMD_HOLD;
    return *ret_kind == KV_CMD_PUT ? kv_put_encode(&put, to) : kv_hold_encode(key, &record, to);
}

bool kv_command_key(struct bytes body, struct bytes *ret_key)
{
    struct reader r;
    enum err err = apply_body_open(body, &r);
    *ret_key = read_blob(&r, KV_KEY_MAX);
    return err == ERR_OK && reader_ok(&r);
}

/* ---- commands -------------------------------------------------------------------------------- */

static enum err refuse_malformed(struct apply *a)
{
    return apply_refuse(a, ERR_BAD_INPUT, "the key-value command is malformed");
}

static enum err refuse_limits(struct apply *a, enum err why)
{
    return apply_refuse(
        a, why, why == ERR_TOO_LARGE ? "the key or the value is too large" : "the key is empty");
}

/* What a command finds under a key. */
struct found {
    bool stored; /* there is a row, if only of a key that is gone with its subtree */
    bool exists;
    struct bytes row;
    struct kv_record record;
};

static enum err look_up(struct apply *a, struct bytes key, struct found *ret_found)
{
    enum err err = table_get(a->txn, TABLE_KV, key, &ret_found->row);
    ret_found->stored = err == ERR_OK;
    if (err == ERR_OK) {
        err = kv_of_row(a->txn, key, ret_found->row, &ret_found->record);
    }
    ret_found->exists = err == ERR_OK;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Nothing was written since `old` was found. */
static enum err store(struct apply *a, struct bytes key, const struct kv_record *record,
                      const struct found *old)
{
    struct kv_held was;
    struct kv_held is;
    enum err err = ERR_OK;
    bool holder_stays = old->exists && bytes_eq(old->record.session, record->session);
    was.len = 0;
    kv_held_of(holder_stays ? bytes_of(NULL, 0) : record->session, key, &is);
    if (old->stored && !holder_stays) {
        err = kv_held_of_row(key, old->row, &was);
    }
    buf_clear(a->record);
    err = err == ERR_OK ? kv_record_encode(record, a->record) : err;
    if (err == ERR_OK) {
        err = table_put_over(a->txn, TABLE_KV, key, buf_bytes(a->record),
                             old->stored ? &old->row : NULL);
    }
    if (err == ERR_OK) {
        apply_report(a, &(struct apply_change){.table = TABLE_KV, .key = key});
    }
    if (err == ERR_OK && was.len + is.len > 0) {
        err = kv_held_remove(a, &was);
        err = err == ERR_OK ? kv_held_add(a, &is) : err;
    }
    return err;
}

/* Gives the record its indices, and writes it unless the key says the same. */
static enum err write_record(struct apply *a, struct bytes key, struct kv_record *record,
                             const struct found *old)
{
    a->result->value = 1;
    if (old->exists && old->record.flags == record->flags &&
        bytes_eq(old->record.value, record->value) &&
        old->record.lock_index == record->lock_index &&
        bytes_eq(old->record.session, record->session)) {
        return ERR_OK;
    }
    record->create_index = old->exists ? old->record.create_index : a->index;
    record->modify_index = a->index;
    enum err err = store(a, key, record, old);
    if (err == ERR_OK && !old->exists) {
        err = tomb_remove(a, TABLE_KV, key);
        err = err == ERR_OK ? kv_note_written(a, key) : err;
    }
    return err;
}

static enum err do_put(struct apply *a, const struct kv_put *put)
{
    struct found old;
    enum err err = look_up(a, put->key, &old);
    if (err != ERR_OK) {
        return err;
    }
    if (put->has_cas && put->cas != (old.exists ? old.record.modify_index : 0)) {
        return ERR_OK;
    }
    struct kv_record record = {.flags = put->flags, .value = put->value};
    if (old.exists) {
        record.lock_index = old.record.lock_index;
        record.session = old.record.session;
    }
    return write_record(a, put->key, &record, &old);
}

static enum err apply_kv_hold(struct apply *a, struct reader *r)
{
    struct kv_record record;
    struct found old;
    struct bytes key = read_blob(r, KV_KEY_MAX);
    if (kv_record_decode(read_raw(r, reader_left(r)), &record) != ERR_OK || key.len == 0) {
        return refuse_malformed(a);
    }
    enum err err = look_up(a, key, &old);
    return err == ERR_OK ? write_record(a, key, &record, &old) : err;
}

/* The row may be borrowed from the transaction, the key not. */
static enum err delete_row(struct apply *a, struct bytes key, struct bytes row)
{
    struct kv_held held;
    enum err err = kv_held_of_row(key, row, &held);
    err = err == ERR_OK ? apply_delete(a, TABLE_KV, key) : err;
    err = err == ERR_OK ? kv_held_remove(a, &held) : err;
    return err == ERR_OK ? tomb_add(a, TABLE_KV, key) : err;
}

static enum err apply_kv_put(struct apply *a, struct reader *r)
{
    size_t most = reader_left(r);
    struct kv_put put = {.key = read_blob(r, most)};
    put.flags = read_u64(r);
    uint8_t has_cas = read_u8(r);
    put.has_cas = has_cas != 0;
    put.cas = read_u64(r);
    put.value = read_blob(r, most);
    if (!apply_body_whole(r) || has_cas > 1) {
        return refuse_malformed(a);
    }
    enum err err = put_limits(&put);
    return err == ERR_OK ? do_put(a, &put) : refuse_limits(a, err);
}

static enum err do_delete(struct apply *a, const struct kv_delete *del)
{
    struct found old;
    enum err err = look_up(a, del->key, &old);
    if (err != ERR_OK) {
        return err;
    }
    if (old.exists && del->has_cas && del->cas != old.record.modify_index) {
        return ERR_OK;
    }
    a->result->value = 1;
    if (!old.exists) {
        return ERR_OK;
    }
    err = delete_row(a, del->key, old.row);
    return err == ERR_OK ? tomb_reap(a) : err;
}

static enum err apply_kv_delete(struct apply *a, struct reader *r)
{
    struct kv_delete del = {.key = read_blob(r, reader_left(r))};
    uint8_t has_cas = read_u8(r);
    del.has_cas = has_cas != 0;
    del.cas = read_u64(r);
    if (!apply_body_whole(r) || has_cas > 1) {
        return refuse_malformed(a);
    }
    enum err err = key_limits(del.key);
    return err == ERR_OK ? do_delete(a, &del) : refuse_limits(a, err);
}

/* Deletes the row under the scan, whose slices the deletion takes away, unless there is no such
 * key. */
static enum err delete_scanned(struct apply *a, const struct table_scan *scan, uint64_t *count)
{
    uint8_t copy[KV_KEY_MAX];
    struct kv_removed removed;
    bool is_gone = false;
    if (scan->key.len > sizeof(copy)) {
        return ERR_CORRUPT;
    }
    enum err err = kv_removed_get(a->txn, &removed);
    if (err == ERR_OK) {
        err = kv_row_is_gone(&removed, scan->key, scan->value, &is_gone);
    }
    if (err != ERR_OK || is_gone) {
        return err;
    }
    memcpy(copy, scan->key.data, scan->key.len);
    ++*count;
    return delete_row(a, bytes_of(copy, scan->key.len), scan->value);
}

enum err kv_delete_rows(struct apply *a, struct bytes prefix)
{
    uint64_t count = 0;
    struct table_scan scan;
    enum err err = table_scan(&scan, a->txn, TABLE_KV, prefix);
    while (err == ERR_OK) {
        err = delete_scanned(a, &scan, &count);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    a->result->value = count;
    return count > 0 ? tomb_reap(a) : ERR_OK;
}

static enum err apply_kv_delete_tree(struct apply *a, struct reader *r, bool any_number)
{
    struct bytes prefix = read_blob(r, reader_left(r));
    uint32_t at_once = any_number ? read_u32(r) : 0;
    if (!apply_body_whole(r)) {
        return refuse_malformed(a);
    }
    if (prefix.len > KV_KEY_MAX) {
        return refuse_limits(a, ERR_TOO_LARGE);
    }
    return any_number ? kv_apply_remove_tree(a, prefix, at_once) : kv_delete_rows(a, prefix);
}

enum err kv_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    enum err err = apply_body_open(body, &r);
    if (err != ERR_OK) {
        return err;
    }
    switch (kind) {
    case KV_CMD_PUT:
        return apply_kv_put(a, &r);
    case KV_CMD_DELETE:
        return apply_kv_delete(a, &r);
    case KV_CMD_DELETE_TREE:
        return apply_kv_delete_tree(a, &r, false);
    case KV_CMD_REMOVE_TREE:
        return apply_kv_delete_tree(a, &r, true);
    case KV_CMD_HOLD:
        return apply_kv_hold(a, &r);
    default:
        return ERR_UNSUPPORTED;
    }
}
