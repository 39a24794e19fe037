/* Maintains TABLE_PLACES: the address of each catalog instance, where it is stored, and the
 * instance counts. catalog_priv.h describes the rows. */
#include "catalog/catalog_eureka_marks.h"
#include "catalog/catalog_priv.h"

enum {
    WHERE_KEY_MAX = 1 + 4 + REGISTRY_ID_MAX,
    WHERE_ROW_MAX = 8 + REGISTRY_NAME_MAX + 2 * CATALOG_PLACE_MAX,
    PLACE_TAIL = 1 + 8 + 4 /* bytes in a 'p' key between the port and the id */
};

void catalog_write_lowercase(struct writer *w, struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        write_u8(w, c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c);
    }
}

static struct bytes location_row_key(uint32_t node, struct bytes id, uint8_t dest[WHERE_KEY_MAX])
{
    CHECK(id.len > 0 && id.len <= REGISTRY_ID_MAX);
    dest[0] = CATALOG_WHERE;
    put_u32_be(dest + 1, node);
    memcpy(dest + 1 + sizeof(node), id.data, id.len);
    return bytes_of(dest, 1 + sizeof(node) + id.len);
}

struct instance_location_row {
    struct catalog_where where;
    struct bytes service;
    struct bytes shared; /* the instance's 's' key; empty if it has none */
    struct bytes place;  /* the instance's 'p' key; empty if it has none */
};

static enum err parse_location_row(struct bytes value, struct instance_location_row *ret_row)
{
    struct reader r = reader_of(value);
    ret_row->where.source = (enum catalog_backing_store)read_u8(&r);
    ret_row->where.in_both = read_u8(&r) != 0;
    ret_row->where.lease = (enum catalog_lease_state)read_u8(&r);
    ret_row->service = read_blob(&r, REGISTRY_NAME_MAX);
    ret_row->shared = read_blob(&r, CATALOG_PLACE_MAX);
    ret_row->place = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && value.len <= WHERE_ROW_MAX ? ERR_OK : ERR_CORRUPT;
}

static enum err get_location_row(struct table_txn *txn, uint32_t node, struct bytes id,
                                 struct instance_location_row *ret_row)
{
    uint8_t key[WHERE_KEY_MAX];
    struct bytes value;
    if (id.len == 0 || id.len > REGISTRY_ID_MAX) {
        return ERR_NOT_FOUND;
    }
    TRY(table_get(txn, TABLE_PLACES, location_row_key(node, id, key), &value));
    return parse_location_row(value, ret_row);
}

enum err catalog_where_get(struct table_txn *txn, uint32_t node, struct bytes id,
                           struct catalog_where *ret_where)
{
    struct instance_location_row row;
    TRY(get_location_row(txn, node, id, &row));
    *ret_where = row.where;
    return ERR_OK;
}

/* ---- counts ---------------------------------------------------------------------------------- */

static struct bytes instance_count_key(struct bytes service, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, CATALOG_COUNT);
    catalog_write_lowercase(&w, service);
    return buf_bytes(to);
}

enum err catalog_count_instances(struct table_txn *txn, struct bytes service,
                                 struct catalog_ap_cp_instance_counts *ret_count)
{
    uint8_t buffer[1 + REGISTRY_NAME_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct bytes value = {NULL, 0};
    enum err err = service.len > REGISTRY_NAME_MAX
                       ? ERR_NOT_FOUND
                       : table_get(txn, TABLE_PLACES, instance_count_key(service, &key), &value);
    struct reader r = reader_of(value);
    ret_count->available = read_u64(&r);
    ret_count->consistent = read_u64(&r);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err adjust_instance_count(struct table_txn *txn, struct bytes service,
                                      enum catalog_backing_store source, bool more)
{
    uint8_t buffer[1 + REGISTRY_NAME_MAX];
    uint8_t value[2 * sizeof(uint64_t)];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct catalog_ap_cp_instance_counts count;
    TRY(catalog_count_instances(txn, service, &count));
    uint64_t *which = source == CATALOG_SOFT ? &count.available : &count.consistent;
    *which = more ? *which + 1 : *which - 1;
    put_u64(value, count.available);
    put_u64(value + sizeof(uint64_t), count.consistent);
    return count.available + count.consistent == 0
               ? table_delete(txn, TABLE_PLACES, instance_count_key(service, &key))
               : table_put(txn, TABLE_PLACES, instance_count_key(service, &key),
                           bytes_of(value, sizeof(value)));
}

/* ---- the index by address -------------------------------------------------------------------- */

/* Returns the row's 'p' key up to the port, without the suffix that distinguishes instances at the
 * same address. */
static struct bytes address_key_prefix(const struct instance_location_row *row, struct bytes id)
{
    size_t tail = PLACE_TAIL + id.len;
    return bytes_of(row->place.data, row->place.len > tail ? row->place.len - tail : 0);
}

static enum err put_or_delete_index_row(struct table_txn *txn, struct bytes key, bool is_present)
{
    if (is_present) {
        return table_put(txn, TABLE_PLACES, key, bytes_of(NULL, 0));
    }
    return table_delete(txn, TABLE_PLACES, key);
}

/* Adds (if `more`) or removes the counts and the address index rows that derive from a 'w' row.
 * `value` is that row, and must not point into the transaction. */
static enum err update_counts_and_address_index(struct catalog *c, struct bytes id,
                                                struct bytes value, bool more)
{
    static const struct bytes nothing = {NULL, 0};
    struct table_txn *txn = c->a.txn;
    struct instance_location_row row;
    TRY(parse_location_row(value, &row));
    TRY(adjust_instance_count(txn, row.service, row.where.source, more));
    TRY(adjust_instance_count(txn, nothing, row.where.source, more));
    if (row.shared.len > 0) {
        TRY(put_or_delete_index_row(txn, row.shared, more));
    }
    if (row.place.len == 0) {
        return ERR_OK;
    }
    TRY(put_or_delete_index_row(txn, row.place, more));
    return catalog_notify_duplicates_changed(c, address_key_prefix(&row, id));
}

/* Replaces an instance's 'w' row with `value`, and updates the derived rows. An empty `value`
 * deletes the row. */
static enum err replace_location_row(struct catalog *c, uint32_t node, struct bytes id,
                                     struct bytes value)
{
    uint8_t buffer[WHERE_KEY_MAX];
    uint8_t copy[WHERE_ROW_MAX];
    struct table_txn *txn = c->a.txn;
    const struct bytes key = location_row_key(node, id, buffer);
    struct bytes old = {NULL, 0};
    enum err err = table_get(txn, TABLE_PLACES, key, &old);
    if ((err != ERR_OK && err != ERR_NOT_FOUND) || old.len > sizeof(copy)) {
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    if (bytes_eq(old, value)) {
        return ERR_OK;
    }
    err = ERR_OK;
    c->change_count++;
    if (old.len > 0) {
        memcpy(copy, old.data, old.len);
        err = update_counts_and_address_index(c, id, bytes_of(copy, old.len), false);
    }
    TRY(err);
    if (value.len == 0) {
        return table_delete(txn, TABLE_PLACES, key);
    }
    TRY(update_counts_and_address_index(c, id, value, true));
    return table_put(txn, TABLE_PLACES, key, value);
}

/* Writes the service's part of a 'p' or 's' key. A long name is replaced by the byte 1 and a
 * 128-bit hash, because the instances at one address must sort within the first TABLE_KEY_ORDERED
 * bytes. */
static void write_service_key_part(struct writer *w, struct bytes service)
{
    if (service.len <= CATALOG_PLACE_NAME_MAX) {
        catalog_write_lowercase(w, service);
        return;
    }
    uint8_t storage[REGISTRY_NAME_MAX];
    struct buf key = CATALOG_FIXED_BUF(storage);
    struct writer lower = writer_of(&key);
    catalog_write_lowercase(&lower, service);
    write_u8(w, 1);
    write_u64(w, hash_bytes((struct hash_seed){0, 1}, buf_bytes(&key)));
    write_u64(w, hash_bytes((struct hash_seed){0, 2}, buf_bytes(&key)));
}

/* Writes a 'p' or 's' key up to and including the port. */
static void write_address_key(struct writer *w, uint8_t kind,
                              const struct registry_instance *instance, struct bytes address)
{
    write_u8(w, kind);
    write_service_key_part(w, instance->service);
    write_u8(w, 0);
    catalog_write_lowercase(w, address);
    write_u8(w, 0);
    write_u16(w, instance->port);
}

struct bytes catalog_shared_ip(const struct registry_instance *instance)
{
    struct registry_list list = instance->tagged;
    struct registry_tagged tagged;
    while (instance->origin == REGISTRY_ORIGIN_EUREKA && registry_tagged_next(&list, &tagged)) {
        if (bytes_eq(tagged.tag, CATALOG_SHARED_IP) && tagged.address.len <= REGISTRY_ADDRESS_MAX) {
            return tagged.address;
        }
    }
    return bytes_of(NULL, 0);
}

static enum err stop_at_first_row(void *context, struct bytes key, struct bytes value)
{
    (void)context;
    (void)key;
    (void)value;
    return ERR_EXISTS;
}

enum err catalog_ip_is_shared(struct table_txn *txn, const struct registry_instance *instance,
                              bool *ret_shared)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_address_key(&w, CATALOG_SHARED, instance, instance->address);
    /* An address that is too long for a key is not in the index. */
    enum err err = ERR_OK;
    if (w.err == ERR_OK) {
        err = table_each(txn, TABLE_PLACES, buf_bytes(&prefix), stop_at_first_row, NULL);
    }
    TRY(err_ignore(err, ERR_EXISTS));
    *ret_shared = err == ERR_EXISTS;
    return ERR_OK;
}

/* Writes the instance's 's' key as a blob, which is empty if its IP address is not shared. */
static void write_shared_ip_key(struct writer *row, const struct registry_instance *instance)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    const struct bytes ip = catalog_shared_ip(instance);
    if (ip.len > 0) {
        write_address_key(&w, CATALOG_SHARED, instance, ip);
        write_u32(&w, __builtin_bswap32(instance->node));
        write_raw(&w, instance->id);
    }
    CHECK(w.err == ERR_OK);
    write_blob(row, buf_bytes(&key));
}

enum err catalog_index_instance(struct catalog *c, const struct registry_instance *instance,
                                struct catalog_where where)
{
    uint8_t buffer[WHERE_ROW_MAX];
    struct buf row = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&row);
    struct bytes address;
    TRY(catalog_address(c->a.txn, instance, &address));
    write_u8(&w, (uint8_t)where.source);
    write_u8(&w, where.in_both ? 1 : 0);
    write_u8(&w, (uint8_t)where.lease);
    write_blob(&w, instance->service);
    write_shared_ip_key(&w, instance);
    if (instance->port != 0 && address.len > 0) {
        write_address_key(&w, CATALOG_PLACE, instance, address);
        write_u8(&w, (uint8_t)instance->origin);
        write_u64(&w, __builtin_bswap64(~instance->create_index));
        write_u32(&w, __builtin_bswap32(instance->node));
        write_raw(&w, instance->id);
    }
    CHECK(w.err == ERR_OK);
    return replace_location_row(c, instance->node, instance->id, buf_bytes(&row));
}

enum err catalog_unindex_instance(struct catalog *c, uint32_t node, struct bytes id)
{
    return replace_location_row(c, node, id, (struct bytes){NULL, 0});
}

struct address_index_scan {
    size_t skip; /* length of the key prefix up to and including the port */
    catalog_address_entry_fn *visit;
    void *context;
};

static enum err visit_address_row(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    const struct address_index_scan *walk = context;
    if (key.len <= walk->skip + PLACE_TAIL) {
        return ERR_CORRUPT;
    }
    const struct catalog_instance_at_address placed = {
        .origin = (enum registry_origin)key.data[walk->skip],
        .node = get_u32_be(key.data + walk->skip + PLACE_TAIL - sizeof(uint32_t)),
        .id = bytes_from(key, walk->skip + PLACE_TAIL)};
    return walk->visit(walk->context, &placed);
}

enum err catalog_each_at_address_key(struct table_txn *txn, struct bytes place,
                                     catalog_address_entry_fn *visit, void *context)
{
    struct address_index_scan walk = {place.len, visit, context};
    return table_each(txn, TABLE_PLACES, place, visit_address_row, &walk);
}

enum err catalog_each_at_same_address(struct table_txn *txn,
                                      const struct registry_instance *instance,
                                      catalog_address_entry_fn *visit, void *context)
{
    struct instance_location_row row;
    enum err err = get_location_row(txn, instance->node, instance->id, &row);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_NOT_FOUND || address_key_prefix(&row, instance->id).len == 0) {
        return visit(context, &(struct catalog_instance_at_address){instance->origin,
                                                                    instance->node, instance->id});
    }
    return catalog_each_at_address_key(txn, address_key_prefix(&row, instance->id), visit, context);
}
