/* Maintains TABLE_PLACES: the address of each catalog instance, where it is stored, and the
 * instance counts. catalog_priv.h describes the rows. */
#include "catalog/catalog_eureka_marks.h"
#include "catalog/catalog_priv.h"

enum {
    WHERE_KEY_MAX = 1 + 4 + REGISTRY_ID_MAX,
    WHERE_ROW_MAX = 32 + REGISTRY_NAME_MAX + 3 * CATALOG_PLACE_MAX,
    PLACE_HEAD = 1 + 2,     /* bytes in a 'p' key before the address */
    PLACE_TAIL = 1 + 8 + 4, /* bytes in a 'p' key between the place and the id */
    HASHED_NAME_BYTES = 1 + 2 * 8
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
    struct catalog_process_match process;
    struct bytes service;
    struct bytes alias;  /* the instance's 'a' key; empty if it has none */
    struct bytes shared; /* the instance's 's' key; empty if it has none */
    struct bytes place;  /* the instance's 'p' key; empty if it has none */
};

static enum err parse_location_row(struct bytes value, struct instance_location_row *ret_row)
{
    struct reader r = reader_of(value);
    ret_row->where.source = (enum catalog_backing_store)read_u8(&r);
    ret_row->where.in_both = read_u8(&r) != 0;
    ret_row->where.lease = (enum catalog_lease_state)read_u8(&r);
    ret_row->process.node = read_u32(&r);
    ret_row->process.first_port = read_u16(&r);
    ret_row->process.host_port = read_u16(&r);
    ret_row->process.is_in_container = read_u8(&r) != 0;
    ret_row->where.is_deployed = ret_row->process.node != 0;
    ret_row->service = read_blob(&r, REGISTRY_NAME_MAX);
    ret_row->shared = read_blob(&r, CATALOG_PLACE_MAX);
    ret_row->alias = read_blob(&r, CATALOG_PLACE_MAX);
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

/* Returns a 'p' or 'a' key without the suffix that distinguishes the instances at one place. */
static struct bytes place_of_key(struct bytes key, struct bytes id)
{
    size_t tail = PLACE_TAIL + id.len;
    return bytes_of(key.data, key.len > tail ? key.len - tail : 0);
}

enum err catalog_location_get(struct table_txn *txn, uint32_t node, struct bytes id,
                              struct catalog_location *ret_location)
{
    struct instance_location_row row;
    TRY(get_location_row(txn, node, id, &row));
    *ret_location = (struct catalog_location){row.process, place_of_key(row.place, id)};
    return ERR_OK;
}

static enum err count_up_to_two(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    size_t *count = context;
    return ++*count == 2 ? ERR_EXISTS : ERR_OK;
}

/* Counts the rows with this prefix, and stops at 2. */
static enum err count_rows(struct table_txn *txn, struct bytes prefix, size_t *ret_count)
{
    *ret_count = 0;
    return err_ignore(table_each(txn, TABLE_PLACES, prefix, count_up_to_two, ret_count),
                      ERR_EXISTS);
}

enum err catalog_has_place_rows(struct table_txn *txn, struct bytes prefix, bool *ret_any)
{
    size_t count = 0;
    TRY(count_rows(txn, prefix, &count));
    *ret_any = count > 0;
    return ERR_OK;
}

/* Adds a 'q' row for the prefix of 'p' keys that `place` and `origin` make, if at least `least`
 * keys have it. `place` may be part of an 'a' key, and may point into the transaction. `origin` is
 * 0 for all protocols. */
static enum err schedule_place(struct catalog *c, enum catalog_due_extent extent,
                               struct bytes place, uint8_t origin, size_t least)
{
    uint8_t buffer[2 + CATALOG_PLACE_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    size_t count = 0;
    write_u8(&w, CATALOG_DUE);
    write_u8(&w, (uint8_t)extent);
    write_u8(&w, CATALOG_PLACE);
    write_raw(&w, bytes_from(place, 1));
    write_raw(&w, bytes_of(&origin, origin != 0 ? 1 : 0));
    CHECK(w.err == ERR_OK);
    TRY(count_rows(c->a.txn, bytes_from(buf_bytes(&key), 2), &count));
    if (count < least) {
        return ERR_OK;
    }
    struct bytes scheduled;
    const enum err err = table_get(c->a.txn, TABLE_PLACES, buf_bytes(&key), &scheduled);
    c->places_due = true;
    return err == ERR_NOT_FOUND
               ? table_put(c->a.txn, TABLE_PLACES, buf_bytes(&key), bytes_of(&c->round, 1))
               : err;
}

/* Schedules the registrations that depend on the one with this 'w' row. `least` is 2 if that one is
 * in the index, and otherwise 1. */
static enum err schedule_dependents(struct catalog *c, const struct instance_location_row *row,
                                    struct bytes id, size_t least)
{
    struct bytes place = place_of_key(row->place, id);
    if (place.len == 0) {
        return ERR_OK;
    }
    if (row->place.data[place.len] != REGISTRY_ORIGIN_FLEET) {
        return schedule_place(c, CATALOG_DUE_NEWEST, place, 0, least);
    }
    /* A deployed instance concerns its process's registrations under all service names. */
    place.len = PLACE_HEAD + bytes_find(bytes_from(place, PLACE_HEAD), 0) + 1;
    return schedule_place(c, CATALOG_DUE_ALL, place, 0, least);
}

static enum err list_instance_id(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    (void)status;
    struct writer *ids = context;
    write_blob(ids, instance->id);
    return ids->err;
}

static enum err schedule_dependents_of_instance(struct catalog *c, uint32_t node, struct bytes id)
{
    struct instance_location_row row;
    const enum err err = get_location_row(c->a.txn, node, id, &row);
    return err == ERR_OK ? schedule_dependents(c, &row, id, 2) : err_ignore(err, ERR_NOT_FOUND);
}

enum err catalog_schedule_dependents(struct catalog *c, uint32_t node, struct bytes id)
{
    if (id.len > 0) {
        return schedule_dependents_of_instance(c, node, id);
    }
    struct buf ids;
    buf_init(&ids, SIZE_MAX); /* bounded by the catalog */
    struct writer w = writer_of(&ids);
    enum err err = registry_node_instances(c->a.txn, node, list_instance_id, &w);
    for (struct reader r = reader_of(buf_bytes(&ids)); err == ERR_OK && reader_left(&r) > 0;) {
        err = schedule_dependents_of_instance(c, node, read_blob(&r, REGISTRY_ID_MAX));
    }
    buf_done(&ids);
    return err;
}

/* Schedules the registrations that an alias moves from its own place to that of its instance. */
static enum err schedule_aliased(struct catalog *c, const struct instance_location_row *row,
                                 struct bytes id, bool is_present)
{
    const struct bytes place = place_of_key(is_present ? row->alias : row->place, id);
    TRY(schedule_place(c, CATALOG_DUE_ALL, place, REGISTRY_ORIGIN_CONSUL, 1));
    TRY(schedule_place(c, CATALOG_DUE_ALL, place, REGISTRY_ORIGIN_NACOS, 1));
    return schedule_place(c, CATALOG_DUE_ALL, place, REGISTRY_ORIGIN_ZOOKEEPER, 1);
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
    if (row.alias.len > 0) {
        TRY(put_or_delete_index_row(txn, row.alias, more));
        TRY(schedule_aliased(c, &row, id, more));
    }
    TRY(put_or_delete_index_row(txn, row.place, more));
    return more ? ERR_OK : schedule_dependents(c, &row, id, 1);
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

/* Writes the part of a place that all services share, or only the port if `address` is empty. */
static void write_port_and_address(struct writer *w, uint8_t kind, uint16_t port,
                                   struct bytes address)
{
    write_u8(w, kind);
    write_u16(w, port);
    if (address.len > 0) {
        catalog_write_lowercase(w, address);
        write_u8(w, 0);
    }
}

/* Writes a 'p', 's' or 'a' key up to the end of its place. */
static void write_address_key(struct writer *w, uint8_t kind, struct bytes service, uint16_t port,
                              struct bytes address)
{
    write_port_and_address(w, kind, port, address);
    write_service_key_part(w, service);
    write_u8(w, 0);
}

enum err catalog_schedule_address(struct catalog *c, uint16_t port, struct bytes address)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_port_and_address(&w, CATALOG_PLACE, port, address);
    CHECK(w.err == ERR_OK);
    return schedule_place(c, CATALOG_DUE_ALL, buf_bytes(&prefix), 0, 1);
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

enum err catalog_ip_is_shared(struct table_txn *txn, const struct registry_instance *instance,
                              bool *ret_shared)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_address_key(&w, CATALOG_SHARED, instance->service, instance->port, instance->address);
    *ret_shared = false;
    /* An address that is too long for a key is not in the index. */
    return w.err == ERR_OK ? catalog_has_place_rows(txn, buf_bytes(&prefix), ret_shared) : ERR_OK;
}

/* Writes the instance's 's' key as a blob, which is empty if its IP address is not shared. */
static void write_shared_ip_key(struct writer *row, const struct registry_instance *instance)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    const struct bytes ip = catalog_shared_ip(instance);
    if (ip.len > 0) {
        write_address_key(&w, CATALOG_SHARED, instance->service, instance->port, ip);
        write_u32(&w, __builtin_bswap32(instance->node));
        write_raw(&w, instance->id);
    }
    CHECK(w.err == ERR_OK);
    write_blob(row, buf_bytes(&key));
}

/* Writes the rest of a 'p' or 'a' key. Keys with a lower `rank` sort first. */
static void write_place_tail(struct writer *w, const struct registry_instance *instance,
                             uint64_t rank)
{
    write_u8(w, (uint8_t)instance->origin);
    write_u64(w, __builtin_bswap64(rank));
    write_u32(w, __builtin_bswap32(instance->node));
    write_raw(w, instance->id);
}

/* Writes the instance's 'a' key as a blob, which is empty if it has no other name. An IP address
 * that several hosts share is no name of the instance. */
static void write_alias_key(struct writer *row, const struct registry_instance *instance,
                            struct catalog_host_names names)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    const struct bytes other =
        bytes_eq_nocase(instance->address, names.name) ? names.address : names.name;
    if (instance->origin == REGISTRY_ORIGIN_EUREKA && instance->port != 0 && other.len > 0 &&
        !bytes_eq_nocase(other, instance->address) && catalog_shared_ip(instance).len == 0) {
        write_address_key(&w, CATALOG_ALIAS, instance->service, instance->port, other);
        write_place_tail(&w, instance, instance->create_index);
    }
    CHECK(w.err == ERR_OK);
    write_blob(row, buf_bytes(&key));
}

static enum err take_first_registration(void *context,
                                        const struct catalog_instance_at_address *placed)
{
    *(struct catalog_instance_at_address *)context = *placed;
    return ERR_EXISTS;
}

/* Finds the oldest Eureka instance of the same service and port that has `address` as its other
 * name. Returns ERR_NOT_FOUND if there is none. */
static enum err find_by_alias(struct table_txn *txn, const struct registry_instance *instance,
                              struct bytes address, struct registry_instance *ret_eureka)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    struct catalog_instance_at_address first;
    write_address_key(&w, CATALOG_ALIAS, instance->service, instance->port, address);
    CHECK(w.err == ERR_OK);
    const enum err err =
        catalog_each_at_address_key(txn, buf_bytes(&prefix), take_first_registration, &first);
    if (err != ERR_EXISTS) {
        return err == ERR_OK ? ERR_NOT_FOUND : err;
    }
    return registry_instance_on(txn, first.node, first.id, ret_eureka);
}

enum err catalog_find_eureka_peer(struct table_txn *txn, const struct registry_instance *instance,
                                  struct registry_instance *ret_eureka)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf place = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&place);
    struct catalog_instance_at_address newest;
    struct bytes address;
    TRY(catalog_address(txn, instance, &address));
    if (instance->port == 0 || address.len == 0 || address.len > REGISTRY_ADDRESS_MAX ||
        instance->service.len > REGISTRY_NAME_MAX) {
        return ERR_NOT_FOUND;
    }
    write_address_key(&w, CATALOG_PLACE, instance->service, instance->port, address);
    CHECK(w.err == ERR_OK);
    const enum err err = catalog_each_of_protocol(txn, buf_bytes(&place), REGISTRY_ORIGIN_EUREKA,
                                                  take_first_registration, &newest);
    if (err == ERR_EXISTS) {
        return registry_instance_on(txn, newest.node, newest.id, ret_eureka);
    }
    TRY(err);
    return find_by_alias(txn, instance, address, ret_eureka);
}

struct instance_place_choice {
    struct catalog_host_names names;
    struct catalog_process_match process;
    struct bytes address; /* empty if the instance has no place */
    uint16_t port;
};

static enum err choose_place(struct catalog *c, const struct registry_instance *instance,
                             struct instance_place_choice *choice)
{
    struct registry_instance eureka = *instance;
    struct catalog_stored_process stored;
    *choice = (struct instance_place_choice){.port = instance->port};
    if (instance->port != 0) {
        TRY(catalog_address(c->a.txn, instance, &choice->address));
    }
    if (choice->address.len == 0) {
        return ERR_OK;
    }
    if (instance->origin != REGISTRY_ORIGIN_EUREKA && instance->origin != REGISTRY_ORIGIN_FLEET) {
        TRY(err_ignore(find_by_alias(c->a.txn, instance, choice->address, &eureka), ERR_NOT_FOUND));
    }
    if (eureka.origin == REGISTRY_ORIGIN_EUREKA && eureka.address.len > 0) {
        choice->names = catalog_eureka_host_names(eureka.document);
        choice->address = eureka.address;
    }
    if (choice->names.address.len == 0) {
        choice->names.address = choice->address;
    }
    TRY(catalog_process_find(c, instance, choice->names, &choice->process));
    if (choice->process.node != 0) {
        TRY(catalog_process_get(c->a.txn, choice->process.node, choice->process.first_port,
                                &stored));
        choice->address = stored.process.address;
        choice->port = choice->process.first_port;
    }
    return ERR_OK;
}

enum err catalog_index_instance(struct catalog *c, const struct registry_instance *instance,
                                struct catalog_where where, bool *ret_merged)
{
    uint8_t buffer[WHERE_ROW_MAX];
    struct buf row = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&row);
    struct instance_place_choice choice;
    size_t count = 0;
    TRY(choose_place(c, instance, &choice));
    write_u8(&w, (uint8_t)where.source);
    write_u8(&w, where.in_both ? 1 : 0);
    write_u8(&w, (uint8_t)where.lease);
    write_u32(&w, choice.process.node);
    write_u16(&w, choice.process.first_port);
    write_u16(&w, choice.process.host_port);
    write_u8(&w, choice.process.is_in_container ? 1 : 0);
    write_blob(&w, instance->service);
    write_shared_ip_key(&w, instance);
    write_alias_key(&w, instance, choice.names);
    const size_t key_at = row.len;
    if (choice.address.len > 0) {
        write_address_key(&w, CATALOG_PLACE, instance->service, choice.port, choice.address);
        write_place_tail(&w, instance, ~instance->create_index);
    }
    CHECK(w.err == ERR_OK);
    TRY(replace_location_row(c, instance->node, instance->id, buf_bytes(&row)));
    const struct bytes place = place_of_key(bytes_from(buf_bytes(&row), key_at), instance->id);
    if (place.len > 0) {
        TRY(count_rows(c->a.txn, place, &count));
    }
    *ret_merged = count > 1 || choice.process.node != 0;
    return ERR_OK;
}

enum err catalog_unindex_instance(struct catalog *c, uint32_t node, struct bytes id)
{
    TRY(catalog_remove_view(c, node, id));
    return replace_location_row(c, node, id, (struct bytes){NULL, 0});
}

/* ---- scanning the index ---------------------------------------------------------------------- */

struct address_index_scan {
    catalog_address_entry_fn *visit;
    void *context;
};

static enum err visit_address_row(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    const struct address_index_scan *walk = context;
    struct reader r = reader_of(key);
    (void)read_raw(&r, PLACE_HEAD);
    struct bytes rest = read_raw(&r, reader_left(&r));
    const size_t service_at = bytes_find(rest, 0) + 1;
    if (service_at >= rest.len) {
        return ERR_CORRUPT;
    }
    rest = bytes_from(rest, service_at);
    r = reader_of(rest);
    (void)read_raw(&r, (rest.data[0] == 1 ? HASHED_NAME_BYTES : bytes_find(rest, 0)) + 1);
    const uint8_t origin = read_u8(&r);
    (void)read_u64(&r);
    struct catalog_instance_at_address placed = {.origin = (enum registry_origin)origin,
                                                 .node = __builtin_bswap32(read_u32(&r))};
    placed.id = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && origin <= REGISTRY_ORIGIN_LAST ? walk->visit(walk->context, &placed)
                                                           : ERR_CORRUPT;
}

enum err catalog_each_at_address_key(struct table_txn *txn, struct bytes prefix,
                                     catalog_address_entry_fn *visit, void *context)
{
    struct address_index_scan walk = {visit, context};
    return table_each(txn, TABLE_PLACES, prefix, visit_address_row, &walk);
}

enum err catalog_each_of_protocol(struct table_txn *txn, struct bytes place,
                                  enum registry_origin origin, catalog_address_entry_fn *visit,
                                  void *context)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_raw(&w, place);
    write_u8(&w, (uint8_t)origin);
    CHECK(w.err == ERR_OK);
    return catalog_each_at_address_key(txn, buf_bytes(&prefix), visit, context);
}

struct registration_visitor {
    struct table_txn *txn;
    registry_instance_fn *visit;
    void *context;
};

static enum err visit_registration(void *context, const struct catalog_instance_at_address *placed)
{
    const struct registration_visitor *visitor = context;
    struct registry_instance instance;
    enum registry_status status = REGISTRY_CRITICAL;
    TRY(registry_instance_on(visitor->txn, placed->node, placed->id, &instance));
    TRY(registry_instance_status(visitor->txn, &instance, &status));
    return visitor->visit(visitor->context, &instance, status);
}

enum err catalog_registrations_at(struct table_txn *txn, uint16_t port, struct bytes address,
                                  registry_instance_fn *visit, void *context)
{
    uint8_t buffer[CATALOG_PLACE_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    struct registration_visitor visitor = {txn, visit, context};
    write_port_and_address(&w, CATALOG_PLACE, port, address);
    CHECK(w.err == ERR_OK);
    return catalog_each_at_address_key(txn, buf_bytes(&prefix), visit_registration, &visitor);
}

enum err catalog_doubles(struct table_txn *txn, const struct registry_instance *instance,
                         registry_instance_fn *visit, void *context)
{
    struct registration_visitor visitor = {txn, visit, context};
    struct catalog_location location = {.place = {NULL, 0}};
    TRY(err_ignore(catalog_location_get(txn, instance->node, instance->id, &location),
                   ERR_NOT_FOUND));
    if (location.place.len == 0) {
        const struct catalog_instance_at_address itself = {instance->origin, instance->node,
                                                           instance->id};
        return visit_registration(&visitor, &itself);
    }
    return catalog_each_at_address_key(txn, location.place, visit_registration, &visitor);
}
