/* Encodes and decodes the values, lists and command bodies of shared configuration, and reads the
 * list of shared prefixes.
 *
 * Command bodies, after version u8 = 1:
 *   begin:                   prefix blob | keep u8
 *   end, promote, withdraw:  prefix blob
 *   change:                  way u8 | items
 *   item:                    key blob | bits u8 (1 keeps flags, 2 has cas) | cas u64 | value
 *   again (restore):         table u8 | key blob | row
 * A change by Nacos, and a row that only level 5 knows, have version 5 and the same fields. */
#include "shared_config/shared_config_priv.h"

enum {
    KEEPS_FLAGS = 1,
    HAS_CAS = 2
};

/* ---- values, names, lists -------------------------------------------------------------------- */

bool shared_config_value_eq(const struct shared_config_value *a,
                            const struct shared_config_value *b)
{
    return a->exists == b->exists && a->flags == b->flags && bytes_eq(a->data, b->data);
}

enum err shared_config_value_get(struct table_txn *txn, struct bytes key,
                                 struct shared_config_value *ret_value, uint64_t *ret_index)
{
    struct kv_record record = {0};
    enum err err = kv_get(txn, key, &record);
    *ret_value = (struct shared_config_value){err == ERR_OK, record.flags, record.value};
    *ret_index = record.modify_index;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

void shared_config_value_write(struct writer *w, const struct shared_config_value *value)
{
    write_u8(w, value->exists ? 1 : 0);
    if (value->exists) {
        write_u64(w, value->flags);
        write_blob(w, value->data);
    }
}

struct shared_config_value shared_config_value_read(struct reader *r)
{
    struct shared_config_value value = {.exists = read_u8(r) != 0};
    if (value.exists) {
        value.flags = read_u64(r);
        value.data = read_blob(r, KV_VALUE_MAX);
    }
    return value;
}

struct reader shared_config_row_reader(struct bytes row)
{
    struct reader r = reader_of(row);
    if (read_u8(&r) != SHARED_CONFIG_ROW_VERSION) {
        (void)read_raw(&r, row.len + 1);
    }
    return r;
}

bool shared_config_next_name(struct reader *list, struct bytes *ret_name)
{
    if (reader_left(list) == 0) {
        return false;
    }
    *ret_name = read_blob(list, reader_left(list));
    return reader_ok(list);
}

bool shared_config_list_has(struct bytes list, struct bytes name)
{
    struct reader r = reader_of(list);
    struct bytes other;
    while (shared_config_next_name(&r, &other)) {
        if (bytes_eq(other, name)) {
            return true;
        }
    }
    return false;
}

bool shared_config_name_from_key(struct bytes key,
                                 struct shared_config_key_and_znode_path *ret_name)
{
    if (key.len == 0 || key.len > KV_KEY_MAX) {
        return false;
    }
    ret_name->len = key.len;
    ret_name->path[0] = '/';
    memcpy(ret_name->path + 1, key.data, key.len);
    return tree_path_is_valid(shared_config_path(ret_name), false);
}

enum err shared_config_key_write_append(const struct shared_config_key_write *item,
                                        struct buf *list)
{
    struct writer w = writer_of(list);
    size_t before = list->len;
    write_blob(&w, item->key);
    write_u8(&w, (item->keeps_flags ? KEEPS_FLAGS : 0) | (item->has_cas ? HAS_CAS : 0));
    write_u64(&w, item->cas);
    shared_config_value_write(&w, &item->value);
    list->len = w.err == ERR_OK ? list->len : before;
    return w.err;
}

bool shared_config_key_write_next(struct reader *list, struct shared_config_key_write *ret_item)
{
    if (reader_left(list) == 0) {
        return false;
    }
    ret_item->key = read_blob(list, KV_KEY_MAX);
    uint8_t how = read_u8(list);
    ret_item->keeps_flags = (how & KEEPS_FLAGS) != 0;
    ret_item->has_cas = (how & HAS_CAS) != 0;
    ret_item->cas = read_u64(list);
    ret_item->value = shared_config_value_read(list);
    return reader_ok(list);
}

/* ---- command bodies -------------------------------------------------------------------------- */

enum err shared_config_prefix_encode(struct bytes prefix, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_blob(&w, prefix);
    return w.err;
}

enum err shared_config_begin_encode(struct bytes prefix, enum shared_config_conflict_rule keep,
                                    struct buf *to)
{
    TRY(shared_config_prefix_encode(prefix, to));
    return buf_append(to, bytes_of(&(uint8_t){(uint8_t)keep}, 1));
}

enum err shared_config_key_writes_encode(enum shared_config_change_source origin,
                                         struct bytes items, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, origin == SHARED_CONFIG_BY_NACOS ? LEVEL_FIFTH : APPLY_BODY_VERSION);
    write_u8(&w, (uint8_t)origin);
    write_raw(&w, items);
    return w.err;
}

enum err shared_config_restore_row_encode(enum table_id table, struct bytes key, struct bytes row,
                                          struct buf *to)
{
    const bool needs_fifth = table == TABLE_SHARED && shared_config_row_needs_fifth(key, row);
    struct writer w = writer_of(to);
    write_u8(&w, needs_fifth ? LEVEL_FIFTH : APPLY_BODY_VERSION);
    write_u8(&w, (uint8_t)table);
    write_blob(&w, key);
    write_raw(&w, row);
    return w.err;
}

enum err shared_config_reject_malformed(struct apply *a)
{
    return apply_refuse(a, ERR_BAD_INPUT, "the command about shared configuration is malformed");
}

/* ---- prefixes -------------------------------------------------------------------------------- */

bool shared_config_prefix_is_valid(struct bytes prefix)
{
    struct shared_config_key_and_znode_path name;
    return prefix.len > 1 && prefix.len <= SHARED_CONFIG_PREFIX_MAX &&
           prefix.data[prefix.len - 1] == '/' &&
           shared_config_name_from_key(bytes_of(prefix.data, prefix.len - 1), &name) &&
           !bytes_has_prefix(prefix, BYTES_LITERAL("zookeeper/"));
}

enum err shared_config_get_prefixes(struct table_txn *txn, struct bytes *ret_list)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_SHARED, SHARED_CONFIG_PREFIXES_KEY, &row);
    *ret_list = (struct bytes){NULL, 0};
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    struct reader r = shared_config_row_reader(row);
    *ret_list = read_raw(&r, reader_left(&r));
    return reader_ok(&r) ? ERR_OK : ERR_CORRUPT;
}

size_t shared_config_prefix_len_in_list(struct bytes list, struct bytes key)
{
    struct bytes prefix;
    for (struct reader r = reader_of(list); shared_config_next_name(&r, &prefix);) {
        if (bytes_has_prefix(key, prefix)) {
            return prefix.len;
        }
    }
    return 0;
}

enum err shared_config_prefix_len_of_key(struct table_txn *txn, struct bytes key, size_t *ret_len)
{
    struct bytes list;
    enum err err = shared_config_get_prefixes(txn, &list);
    *ret_len = shared_config_prefix_len_in_list(list, key);
    return err;
}
