/* Registry: the writes that keep rows and their secondary indexes in step.
 *
 * Place: core; see registry_priv.h.
 *
 * Invariants:
 *   1. Every check row has one row each in 'c' and 'o', and one in 's' (of an instance) or 'l' (of
 *      a node). Every instance row has one row each in 'i' and 'n'.
 *   2. A service row exists exactly while TABLE_INSTANCES has a row under its key. */
#include "check/check.h"
#include "map/map.h"
#include "registry/registry_entry.h"
#include "registry/registry_priv.h"
#include "tombstone/tomb.h"

static enum err put_index(struct apply *a, const struct registry_key *key, struct bytes value)
{
    return apply_put(a, TABLE_INDEXES, registry_key_bytes(key), value);
}

static enum err delete_index(struct apply *a, const struct registry_key *key)
{
    return apply_delete(a, TABLE_INDEXES, registry_key_bytes(key));
}

/* ---- services -------------------------------------------------------------------------------- */

static enum err store_service(struct apply *a, const struct registry_service *service)
{
    buf_clear(a->record);
    enum err err = registry_service_row(service, a->record);
    return err == ERR_OK ? apply_put(a, TABLE_SERVICES, service->key, buf_bytes(a->record)) : err;
}

enum err registry_touch_service(struct apply *a, const struct registry_part *service_key,
                                struct bytes name)
{
    struct bytes key = registry_part_bytes(service_key);
    struct registry_service service;
    enum err err = registry_service_get(a->txn, key, &service);
    if (err == ERR_OK) {
        if (service.modify_index == a->index) {
            return ERR_OK;
        }
        service.key = key;
        service.modify_index = a->index;
        return store_service(a, &service);
    }
    if (err != ERR_NOT_FOUND || name.len == 0) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    service = (struct registry_service){
        .key = key,
        .name = name,
        .create_index = a->index,
        .modify_index = a->index,
    };
    err = store_service(a, &service);
    return err == ERR_OK ? tomb_remove(a, TABLE_SERVICES, key) : err;
}

enum err registry_touch_node(struct apply *a, uint32_t node)
{
    static const struct bytes none = {NULL, 0};
    struct registry_key prefix;
    registry_key_by_node(&prefix, APPLY_INDEX_INSTANCE_BY_NODE, node, none);
    struct table_scan scan;
    enum err err = table_scan(&scan, a->txn, TABLE_INDEXES, registry_key_bytes(&prefix));
    while (err == ERR_OK) {
        struct registry_part service_key;
        if (scan.value.len > REGISTRY_NAME_MAX) {
            err = ERR_CORRUPT;
            break;
        }
        registry_part_set(&service_key, scan.value);
        err = registry_touch_service(a, &service_key, none);
        /* Only the end of the scan may look like "not found". */
        CHECK(err != ERR_NOT_FOUND);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err registry_touch_check(struct apply *a, const struct registry_place *place)
{
    if (place->service_key.len == 0) {
        bool tells = a->is_derived && !registry_is_outside(place->node);
        enum err err = tells ? apply_area_bump(a, APPLY_AREA_MEMBER_CHECKS) : ERR_OK;
        return err == ERR_OK ? registry_touch_node(a, place->node) : err;
    }
    return registry_touch_service(a, &place->service_key, (struct bytes){NULL, 0});
}

/* ---- checks ---------------------------------------------------------------------------------- */

void registry_place_of(struct registry_place *place, const struct registry_check *check)
{
    place->node = check->node;
    place->owner = check->owner;
    registry_part_set(&place->check_id, check->id);
    bool fits = registry_service_key(check->service, &place->service_key);
    CHECK(fits);
    registry_part_set(&place->instance_id, check->instance_id);
    place->apart = check->apart;
}

static void instance_index_key(const struct registry_place *place, struct registry_key *key)
{
    struct bytes check_id = registry_part_bytes(&place->check_id);
    if (place->service_key.len == 0) {
        registry_key_by_node(key, APPLY_INDEX_CHECK_OF_NODE, place->node, check_id);
    } else {
        struct registry_part seat;
        registry_key_seat(&seat, registry_part_bytes(&place->instance_id), place->node,
                          place->apart);
        registry_key_by_instance(key, registry_part_bytes(&place->service_key),
                                 registry_part_bytes(&seat), check_id);
    }
}

static enum err put_place(struct apply *a, const struct registry_place *place)
{
    static const struct bytes none = {NULL, 0};
    struct bytes check_id = registry_part_bytes(&place->check_id);
    struct registry_key key;
    uint8_t node[sizeof(place->node)];
    put_u32_be(node, place->node);
    instance_index_key(place, &key);
    enum err err =
        put_index(a, &key, place->service_key.len == 0 ? none : bytes_of(node, sizeof(node)));
    if (err == ERR_OK) {
        registry_key_by_id(&key, APPLY_INDEX_CHECK_BY_ID, check_id, place->node);
        err = put_index(a, &key, none);
    }
    if (err == ERR_OK) {
        registry_key_by_owner(&key, place->owner, place->node, check_id);
        err = put_index(a, &key, none);
    }
    return err;
}

static enum err delete_place(struct apply *a, const struct registry_place *place)
{
    struct bytes check_id = registry_part_bytes(&place->check_id);
    struct registry_key key;
    instance_index_key(place, &key);
    enum err err = delete_index(a, &key);
    if (err == ERR_OK) {
        registry_key_by_id(&key, APPLY_INDEX_CHECK_BY_ID, check_id, place->node);
        err = delete_index(a, &key);
    }
    if (err == ERR_OK) {
        registry_key_by_owner(&key, place->owner, place->node, check_id);
        err = delete_index(a, &key);
    }
    return err;
}

static bool key_eq(const struct registry_part *a, const struct registry_part *b)
{
    return bytes_eq(registry_part_bytes(a), registry_part_bytes(b));
}

static bool place_eq(const struct registry_place *a, const struct registry_place *b)
{
    return a->node == b->node && a->owner == b->owner && key_eq(&a->check_id, &b->check_id) &&
           a->apart == b->apart && key_eq(&a->service_key, &b->service_key) &&
           key_eq(&a->instance_id, &b->instance_id);
}

static enum err delete_row(struct apply *a, const struct registry_place *place)
{
    struct registry_key key;
    registry_key_check(&key, place->node, registry_part_bytes(&place->check_id));
    return apply_delete(a, TABLE_CHECKS, registry_key_bytes(&key));
}

enum err registry_check_store(struct apply *a, const struct registry_check *check,
                              const struct registry_place *old)
{
    struct registry_place place;
    struct registry_key key;
    registry_place_of(&place, check);
    registry_key_check(&key, check->node, check->id);
    buf_clear(a->record);
    enum err err = registry_check_row(check, a->record);
    /* From here on the check's slices may be gone. */
    bool moved = old == NULL || !place_eq(old, &place);
    if (err == ERR_OK && old != NULL && moved) {
        err = delete_place(a, old);
        if (err == ERR_OK && old->node != place.node) {
            err = delete_row(a, old);
        }
    }
    if (err == ERR_OK) {
        err = apply_put(a, TABLE_CHECKS, registry_key_bytes(&key), buf_bytes(a->record));
    }
    if (err == ERR_OK && moved) {
        err = put_place(a, &place);
    }
    return err;
}

enum err registry_check_remove(struct apply *a, const struct registry_place *place)
{
    enum err err = delete_row(a, place);
    if (err == ERR_OK) {
        err = delete_place(a, place);
    }
    a->result->value = 1;
    return err == ERR_OK ? apply_area_bump(a, APPLY_AREA_CHECKS) : err;
}

/* ---- instances ------------------------------------------------------------------------------- */

static enum err put_instance_places(struct apply *a, const struct registry_part *service_key,
                                    const struct registry_part *id, uint32_t node)
{
    struct registry_key key;
    registry_key_by_id(&key, APPLY_INDEX_INSTANCE_BY_ID, registry_part_bytes(id), node);
    enum err err = put_index(a, &key, registry_part_bytes(service_key));
    if (err == ERR_OK) {
        registry_key_by_node(&key, APPLY_INDEX_INSTANCE_BY_NODE, node, registry_part_bytes(id));
        err = put_index(a, &key, registry_part_bytes(service_key));
    }
    return err;
}

static enum err delete_instance_places(struct apply *a, struct bytes id, uint32_t node)
{
    struct registry_key key;
    registry_key_by_id(&key, APPLY_INDEX_INSTANCE_BY_ID, id, node);
    enum err err = delete_index(a, &key);
    if (err == ERR_OK) {
        registry_key_by_node(&key, APPLY_INDEX_INSTANCE_BY_NODE, node, id);
        err = delete_index(a, &key);
    }
    return err;
}

uint64_t registry_address_hash(const struct registry_instance *instance)
{
    uint64_t hash = hash_u64(instance->port);
    for (size_t i = 0; i < instance->address.len; i++) {
        uint8_t c = instance->address.data[i];
        hash = hash_u64(hash ^ (c >= 'A' && c <= 'Z' ? c | 0x20U : c));
    }
    return instance->address.len > 0 ? hash | 1U : 0;
}

/* With the nodes that it is and was on; 0: none. */
static void report_instance(struct apply *a, const struct registry_key *key, uint32_t is,
                            uint32_t was, uint64_t address_hash)
{
    uint8_t more[(2 * sizeof(uint32_t)) + sizeof(uint64_t)];
    put_u32(more, is);
    put_u32(more + sizeof(uint32_t), was);
    put_u64(more + (2 * sizeof(uint32_t)), address_hash);
    apply_report(a, &(struct apply_change){.table = TABLE_INSTANCES,
                                           .deleted = is == 0,
                                           .key = registry_key_bytes(key),
                                           .more = bytes_of(more, sizeof(more))});
}

void registry_change_nodes(const struct apply_change *change, uint32_t *ret_was, uint32_t *ret_is)
{
    struct reader more = reader_of(change->more);
    *ret_is = read_u32(&more);
    *ret_was = read_u32(&more);
    CHECK(reader_ok(&more));
}

uint64_t registry_change_address_hash(const struct apply_change *change)
{
    struct reader more = reader_of(bytes_from(change->more, 2 * sizeof(uint32_t)));
    return read_u64(&more);
}

bool registry_change_is_on(const struct apply_change *change, uint32_t node)
{
    struct reader more = reader_of(change->more);
    uint32_t is = read_u32(&more);
    uint32_t was = read_u32(&more);
    struct bytes id;
    if (change->table == TABLE_CHECKS) {
        return change->below || !registry_check_key_parse(change->key, &is, &id) || is == node;
    }
    return !reader_ok(&more) || is == node || was == node;
}

static enum err delete_instance_row(struct apply *a, struct bytes service_key, struct bytes id,
                                    const struct registry_was *was, uint64_t address_hash)
{
    struct registry_part seat;
    struct registry_key key;
    registry_key_seat(&seat, id, was->node, was->apart);
    registry_key_instance(&key, service_key, registry_part_bytes(&seat));
    enum err err = table_delete(a->txn, TABLE_INSTANCES, registry_key_bytes(&key));
    if (err == ERR_OK) {
        report_instance(a, &key, 0, was->node, address_hash);
    }
    return err;
}

enum err registry_instance_store(struct apply *a, const struct registry_instance *instance,
                                 const struct registry_was *was)
{
    struct registry_part service_key;
    struct registry_part id;
    struct registry_part seat;
    struct registry_key key;
    bool fits = registry_service_key(instance->service, &service_key);
    CHECK(fits);
    registry_part_set(&id, instance->id);
    uint32_t node = instance->node;
    const uint64_t address_hash = registry_address_hash(instance);
    registry_key_seat(&seat, instance->id, node, instance->apart);
    registry_key_instance(&key, registry_part_bytes(&service_key), registry_part_bytes(&seat));
    buf_clear(a->record);
    enum err err = registry_instance_row(instance, a->record);
    if (err == ERR_OK) {
        err = table_put(a->txn, TABLE_INSTANCES, registry_key_bytes(&key), buf_bytes(a->record));
    }
    if (err == ERR_OK) {
        report_instance(a, &key, node, was->node, address_hash);
    }
    bool moved = was->node != 0 && was->node != node;
    if (err == ERR_OK && moved && was->apart) {
        err = delete_instance_row(a, registry_part_bytes(&service_key), registry_part_bytes(&id),
                                  was, address_hash);
    }
    if (err == ERR_OK && moved) {
        err = delete_instance_places(a, registry_part_bytes(&id), was->node);
    }
    if (err == ERR_OK && was->node != node) {
        err = put_instance_places(a, &service_key, &id, node);
    }
    a->result->value = 1;
    return err == ERR_OK ? apply_area_bump(a, APPLY_AREA_SERVICES) : err;
}

/* A copied place of the check that an 's' index row names. */
static enum err load_place(struct apply *a, struct bytes index_key, struct bytes index_value,
                           size_t prefix_len, struct registry_place *ret_place)
{
    if (index_value.len != sizeof(uint32_t) || index_key.len <= prefix_len) {
        return ERR_CORRUPT;
    }
    struct registry_check check;
    struct bytes check_id = bytes_from(index_key, prefix_len);
    enum err err = registry_check_get(a->txn, get_u32_be(index_value.data), check_id, &check);
    if (err == ERR_OK) {
        registry_place_of(ret_place, &check);
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

enum err registry_instance_places(struct apply *a, const struct registry_part *service_key,
                                  struct bytes seat, registry_place_fn *visit, void *context)
{
    struct registry_key prefix;
    registry_key_by_instance(&prefix, registry_part_bytes(service_key), seat,
                             (struct bytes){NULL, 0});
    struct table_scan scan;
    enum err err = table_scan(&scan, a->txn, TABLE_INDEXES, registry_key_bytes(&prefix));
    while (err == ERR_OK) {
        struct registry_place place;
        err = load_place(a, scan.key, scan.value, prefix.len, &place);
        if (err == ERR_OK) {
            err = visit(a, &place, context);
        }
        CHECK(err != ERR_NOT_FOUND);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err remove_place(struct apply *a, const struct registry_place *place, void *context)
{
    (void)context;
    return registry_check_remove(a, place);
}

/* The service lost an instance: touches it, or takes it away when that was the last one. */
static enum err service_shrank(struct apply *a, const struct registry_part *service_key)
{
    struct bytes key = registry_part_bytes(service_key);
    struct registry_key prefix;
    registry_key_instance(&prefix, key, (struct bytes){NULL, 0});
    struct table_scan scan;
    enum err err = table_scan(&scan, a->txn, TABLE_INSTANCES, registry_key_bytes(&prefix));
    table_scan_end(&scan);
    if (err == ERR_OK) {
        return registry_touch_service(a, service_key, (struct bytes){NULL, 0});
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = apply_delete(a, TABLE_SERVICES, key);
    if (err == ERR_OK) {
        err = tomb_add(a, TABLE_SERVICES, key);
    }
    return err == ERR_OK ? tomb_reap(a) : err;
}

enum err registry_instance_remove(struct apply *a, const struct registry_part *service_key,
                                  struct bytes id, uint32_t node)
{
    struct registry_instance instance;
    struct registry_part seat;
    enum err err =
        registry_instance_get(a->txn, registry_part_bytes(service_key), node, id, &instance);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    const struct registry_was was = {.node = node, .apart = instance.apart};
    const uint64_t address_hash = registry_address_hash(&instance);
    registry_key_seat(&seat, id, node, was.apart);
    err = registry_instance_places(a, service_key, registry_part_bytes(&seat), remove_place, NULL);
    if (err == ERR_OK) {
        err = delete_instance_row(a, registry_part_bytes(service_key), id, &was, address_hash);
    }
    if (err == ERR_OK) {
        err = delete_instance_places(a, id, node);
    }
    if (err == ERR_OK) {
        err = apply_area_bump(a, APPLY_AREA_SERVICES);
    }
    a->result->value = 1;
    return err == ERR_OK ? service_shrank(a, service_key) : err;
}
