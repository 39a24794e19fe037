/* Encodes and decodes the commands for prepared queries, and reads stored queries.
 *
 * Command body: version u8 = 1 | id | session id | token hash | flags u8 | nearest u32 | name,
 * expression, service, near, ttl blobs | each list: count u16 | items blob */
#include "prepared_query/prepared_query.h"

#include "prepared_query/prepared_query_priv.h"

enum {
    FLAG_SESSION = 1,
    FLAG_TOKEN = 2,
    FLAG_TEMPLATE = 4,
    FLAG_NO_EMPTY_TAGS = 8,
    FLAG_PASSING = 16,
    FLAG_CONNECT = 32,
    FLAGS_END = 64
};

void prepared_query_key_of_ids(struct prepared_query_row_key *key, uint8_t letter,
                               const struct access_id *id, const struct access_id *second)
{
    key->data[0] = letter;
    memcpy(key->data + 1, id->bytes, ACCESS_ID_BYTES);
    key->len = 1 + ACCESS_ID_BYTES;
    if (second != NULL) {
        memcpy(key->data + key->len, second->bytes, ACCESS_ID_BYTES);
        key->len += ACCESS_ID_BYTES;
    }
}

void prepared_query_key_of_name(struct prepared_query_row_key *key, struct bytes name)
{
    key->data[0] = PREPARED_QUERY_ROW_NAME;
    for (key->len = 1; key->len <= name.len && key->len < sizeof(key->data); key->len++) {
        uint8_t c = name.data[key->len - 1];
        key->data[key->len] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
}

/* ---- command bodies -------------------------------------------------------------------------- */

enum err prepared_query_put_encode(const struct prepared_query *query, struct buf *to)
{
    const struct bytes texts[] = {query->name, query->expression, query->service, query->near,
                                  query->ttl};
    size_t begin = to->len;
    struct writer w = apply_body_begin(to);
    write_raw(&w, bytes_of(query->id.bytes, ACCESS_ID_BYTES));
    write_raw(&w, bytes_of(query->session.bytes, ACCESS_ID_BYTES));
    write_raw(&w, bytes_of(query->token, ACCESS_HASH_BYTES));
    write_u8(
        &w,
        (uint8_t)((query->has_session ? FLAG_SESSION : 0) | (query->has_token ? FLAG_TOKEN : 0) |
                  (query->is_template ? FLAG_TEMPLATE : 0) |
                  (query->removes_empty_tags ? FLAG_NO_EMPTY_TAGS : 0) |
                  (query->only_passing ? FLAG_PASSING : 0) | (query->connect ? FLAG_CONNECT : 0)));
    write_u32(&w, query->nearest_datacenters);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        write_blob(&w, texts[i]);
    }
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        /* a longer list would not fit into a body */
        write_u16(&w, (uint16_t)query->lists[i].count);
        write_blob(&w, query->lists[i].items);
    }
    bool fits =
        query->name.len <= PREPARED_QUERY_NAME_MAX && to->len - begin <= PREPARED_QUERY_BODY_MAX;
    return w.err == ERR_OK && !fits ? ERR_TOO_LARGE : w.err;
}

enum err prepared_query_remove_encode(const struct access_id *id, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_raw(&w, bytes_of(id->bytes, ACCESS_ID_BYTES));
    return w.err;
}

static void read_fixed_size_field(struct reader *r, uint8_t *dest, size_t len)
{
    const uint8_t *p = reader_take(r, len);
    if (p != NULL) {
        memcpy(dest, p, len);
    }
}

static bool is_list_well_formed(struct registry_list list, size_t texts_each)
{
    struct bytes text;
    list.count *= (uint32_t)texts_each;
    while (registry_tag_next(&list, &text)) {
        /* Skip to the end of the list. */
    }
    return list.count == 0 && list.items.len == 0;
}

bool prepared_query_body_read(struct bytes body, struct prepared_query *ret_query)
{
    struct prepared_query query = {.create_index = 0};
    struct reader r = reader_of(body);
    bool is_whole = read_u8(&r) == APPLY_BODY_VERSION && body.len <= PREPARED_QUERY_BODY_MAX;
    read_fixed_size_field(&r, query.id.bytes, ACCESS_ID_BYTES);
    read_fixed_size_field(&r, query.session.bytes, ACCESS_ID_BYTES);
    read_fixed_size_field(&r, query.token, ACCESS_HASH_BYTES);
    uint8_t flags = read_u8(&r);
    query.has_session = (flags & FLAG_SESSION) != 0;
    query.has_token = (flags & FLAG_TOKEN) != 0;
    query.is_template = (flags & FLAG_TEMPLATE) != 0;
    query.removes_empty_tags = (flags & FLAG_NO_EMPTY_TAGS) != 0;
    query.only_passing = (flags & FLAG_PASSING) != 0;
    query.connect = (flags & FLAG_CONNECT) != 0;
    query.nearest_datacenters = read_u32(&r);
    query.name = read_blob(&r, PREPARED_QUERY_NAME_MAX);
    query.expression = read_blob(&r, body.len);
    query.service = read_blob(&r, body.len);
    query.near = read_blob(&r, body.len);
    query.ttl = read_blob(&r, body.len);
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        query.lists[i].count = read_u16(&r);
        query.lists[i].items = read_blob(&r, body.len);
        is_whole =
            is_whole && is_list_well_formed(query.lists[i], i < PREPARED_QUERY_NODE_META ? 1 : 2);
    }
    *ret_query = query;
    return is_whole && flags < FLAGS_END && apply_body_whole(&r);
}

static enum err decode_query_row(struct bytes row, struct prepared_query *ret_query)
{
    if (row.len < PREPARED_QUERY_ROW_HEAD ||
        !prepared_query_body_read(bytes_from(row, PREPARED_QUERY_ROW_HEAD), ret_query)) {
        return ERR_CORRUPT;
    }
    ret_query->create_index = get_u64(row.data);
    ret_query->modify_index = get_u64(row.data + sizeof(uint64_t));
    return ERR_OK;
}

enum err prepared_query_restore_encode(struct bytes key, struct bytes row, struct buf *to)
{
    struct prepared_query query;
    if (key.len == 0 || key.data[0] != PREPARED_QUERY_ROW_QUERY) {
        return ERR_OK;
    }
    TRY(decode_query_row(row, &query));
    return buf_append(to, bytes_from(row, PREPARED_QUERY_ROW_HEAD));
}

/* ---- reads ----------------------------------------------------------------------------------- */

enum err prepared_query_get(struct table_txn *txn, const struct access_id *id,
                            struct prepared_query *ret_query)
{
    struct prepared_query_row_key key;
    struct bytes row;
    prepared_query_key_of_ids(&key, PREPARED_QUERY_ROW_QUERY, id, NULL);
    TRY(table_get(txn, TABLE_QUERIES, prepared_query_key_bytes(&key), &row));
    return decode_query_row(row, ret_query);
}

static enum err get_query_by_name_key(struct table_txn *txn,
                                      const struct prepared_query_row_key *key,
                                      struct prepared_query *ret_query)
{
    struct access_id id;
    struct bytes row;
    enum err err = table_get(txn, TABLE_QUERIES, prepared_query_key_bytes(key), &row);
    if (err != ERR_OK || row.len != ACCESS_ID_BYTES) {
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    memcpy(id.bytes, row.data, row.len);
    return prepared_query_get(txn, &id, ret_query);
}

enum err prepared_query_find(struct table_txn *txn, struct bytes requested_name,
                             struct prepared_query *ret_query)
{
    struct access_id id;
    struct prepared_query_row_key key;
    if (requested_name.len == 0 || !table_may_have_rows(txn, TABLE_QUERIES)) {
        return ERR_NOT_FOUND;
    }
    enum err err = access_id_parse(requested_name, &id) ? prepared_query_get(txn, &id, ret_query)
                                                        : ERR_NOT_FOUND;
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK && ret_query->is_template ? ERR_BAD_INPUT : err;
    }
    for (prepared_query_key_of_name(&key, requested_name); key.len > 0 && err == ERR_NOT_FOUND;
         key.len--) {
        err = get_query_by_name_key(txn, &key, ret_query);
        if (err == ERR_OK && !ret_query->is_template && ret_query->name.len != requested_name.len) {
            err = ERR_NOT_FOUND;
        }
    }
    return err;
}

struct prepared_query_visitor {
    prepared_query_fn *visit;
    void *context;
};

static enum err visit_query_row(void *context, struct bytes key, struct bytes row)
{
    (void)key;
    const struct prepared_query_visitor *visit = context;
    struct prepared_query query;
    TRY(decode_query_row(row, &query));
    return visit->visit(visit->context, &query);
}

enum err prepared_query_each(struct table_txn *txn, prepared_query_fn *visit, void *context)
{
    static const uint8_t letter = PREPARED_QUERY_ROW_QUERY;
    struct prepared_query_visitor each = {visit, context};
    return table_each(txn, TABLE_QUERIES, bytes_of(&letter, 1), visit_query_row, &each);
}

enum err prepared_query_modify_index(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_QUERIES, ret_index);
}
