/* Traffic: reading the rows.
 *
 * Place: core; see traffic.h. */
#include "traffic/traffic_priv.h"

/* ---- routes and policies --------------------------------------------------------------------- */

enum err traffic_row_decode(struct bytes key, struct bytes value, struct traffic_row *ret_row)
{
    struct reader r = reader_of(value);
    uint8_t version = read_u8(&r);
    struct traffic_row row = {.key = key, .created = read_varint(&r), .changed = read_varint(&r)};
    row.fields = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || version != TRAFFIC_ROW_VERSION || row.created == 0) {
        return ERR_CORRUPT;
    }
    *ret_row = row;
    return ERR_OK;
}

enum err traffic_get(struct table_txn *txn, enum table_id table, struct bytes key,
                     struct traffic_row *ret_row)
{
    struct bytes value;
    enum err err = table_get(txn, table, key, &value);
    return err == ERR_OK ? traffic_row_decode(key, value, ret_row) : err;
}

struct each_row {
    traffic_visit_fn *visit;
    void *context;
};

static enum err visit_row(void *context, struct bytes key, struct bytes value)
{
    const struct each_row *each = context;
    struct traffic_row row;
    enum err err = traffic_row_decode(key, value, &row);
    return err == ERR_OK ? each->visit(each->context, &row) : err;
}

enum err traffic_each(struct table_txn *txn, enum table_id table, traffic_visit_fn *visit,
                      void *context)
{
    struct each_row each = {visit, context};
    return table_each(txn, table, (struct bytes){NULL, 0}, visit_row, &each);
}

/* ---- orders ---------------------------------------------------------------------------------- */

struct each_order {
    traffic_order_visit_fn *visit;
    void *context;
};

static enum err visit_order(void *context, struct bytes key, struct bytes value)
{
    const struct each_order *each = context;
    struct traffic_order order;
    enum err err = traffic_order_decode(key, value, &order);
    return err == ERR_OK ? each->visit(each->context, &order) : err;
}

enum err traffic_orders(struct table_txn *txn, traffic_order_visit_fn *visit, void *context)
{
    struct each_order each = {visit, context};
    return table_each(txn, TABLE_ORDERS, (struct bytes){NULL, 0}, visit_order, &each);
}

/* ---- versions -------------------------------------------------------------------------------- */

enum err traffic_state(struct table_txn *txn, struct traffic_state *ret_state)
{
    struct traffic_key key = traffic_key_of(0);
    struct bytes value;
    enum err err = table_get(txn, TABLE_TRAFFIC, traffic_key_bytes(&key), &value);
    if (err == ERR_NOT_FOUND) {
        *ret_state = (struct traffic_state){.version = 0};
        return ERR_OK;
    }
    return err == ERR_OK ? traffic_state_decode(value, ret_state) : err;
}

enum err traffic_index(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_ROUTES, ret_index);
}

enum err traffic_version_decode(struct bytes key, struct bytes value,
                                struct traffic_version *ret_version)
{
    struct reader k = reader_of(key);
    struct reader r = reader_of(value);
    struct traffic_version version = {.number = __builtin_bswap64(read_u64(&k))};
    uint8_t form = read_u8(&r);
    version.time_ms = read_u64(&r);
    version.rows = read_u32(&r);
    version.who = read_blob(&r, TRAFFIC_WHO_MAX);
    version.note = read_blob(&r, TRAFFIC_NOTE_MAX);
    if (!apply_body_whole(&k) || !apply_body_whole(&r) || form != TRAFFIC_ROW_VERSION) {
        return ERR_CORRUPT;
    }
    *ret_version = version;
    return ERR_OK;
}

enum err traffic_versions(struct table_txn *txn, traffic_version_visit_fn *visit, void *context)
{
    struct traffic_state state;
    enum err err = traffic_state(txn, &state);
    for (uint64_t number = state.oldest; err == ERR_OK && number > 0 && number <= state.version;
         number++) {
        struct traffic_key key = traffic_key_of(number);
        struct traffic_version version;
        struct bytes value;
        err = table_get(txn, TABLE_TRAFFIC, traffic_key_bytes(&key), &value);
        if (err == ERR_OK) {
            err = traffic_version_decode(traffic_key_bytes(&key), value, &version);
        }
        if (err == ERR_OK) {
            err = visit(context, &version);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

struct each_before {
    traffic_before_visit_fn *visit;
    void *context;
};

static enum err visit_before(void *context, struct bytes key, struct bytes value)
{
    const struct each_before *each = context;
    if (key.len == TRAFFIC_NUMBER_BYTES) {
        return ERR_OK; /* the version itself */
    }
    const struct traffic_before before = {
        .table = (enum table_id)key.data[TRAFFIC_NUMBER_BYTES],
        .key = bytes_from(key, TRAFFIC_NUMBER_BYTES + 1),
        .row = value,
    };
    return each->visit(each->context, &before);
}

enum err traffic_version_rows(struct table_txn *txn, uint64_t version,
                              traffic_before_visit_fn *visit, void *context)
{
    struct traffic_key key = traffic_key_of(version);
    struct each_before each = {visit, context};
    return table_each(txn, TABLE_TRAFFIC, traffic_key_bytes(&key), visit_before, &each);
}

/* ---- whole rows ------------------------------------------------------------------------------ */

static bool row_ok(enum table_id table, struct bytes key, struct bytes value, uint8_t version)
{
    struct traffic_row row;
    return (table == TABLE_ROUTES || table == TABLE_POLICIES) &&
           key.len <= traffic_key_max(table, version) &&
           traffic_row_decode(key, value, &row) == ERR_OK &&
           traffic_row_fault(table, key, row.fields, version) == NULL;
}

static bool history_ok(struct bytes key, struct bytes value, uint8_t body_version)
{
    struct traffic_state state;
    struct traffic_version version;
    if (key.len < TRAFFIC_NUMBER_BYTES) {
        return false;
    }
    if (key.len > TRAFFIC_NUMBER_BYTES) {
        struct bytes row = bytes_from(key, TRAFFIC_NUMBER_BYTES + 1);
        enum table_id table = (enum table_id)key.data[TRAFFIC_NUMBER_BYTES];
        bool known = table == TABLE_ROUTES || table == TABLE_POLICIES;
        return !traffic_is_fleets(table, row) &&
               (value.len == 0
                    ? known && row.len > 0 && row.len <= traffic_key_max(table, body_version)
                    : row_ok(table, row, value, body_version));
    }
    struct traffic_key zero = traffic_key_of(0);
    return bytes_eq(key, traffic_key_bytes(&zero))
               ? traffic_state_decode(value, &state) == ERR_OK
               : traffic_version_decode(key, value, &version) == ERR_OK;
}

bool traffic_stored_ok(enum table_id table, struct bytes key, struct bytes value, uint8_t version)
{
    struct traffic_order order;
    if (table == TABLE_TRAFFIC) {
        return history_ok(key, value, version);
    }
    return table == TABLE_ORDERS ? traffic_order_decode(key, value, &order) == ERR_OK &&
                                       traffic_order_version(&order) <= version
                                 : row_ok(table, key, value, version);
}
