/* Registry: the reads.
 *
 * Place: core; see registry.h. */
#include "registry/registry_priv.h"
#include "tombstone/tomb.h"

static const struct bytes no_bytes = {NULL, 0};

/* ---- rows of the state ----------------------------------------------------------------------- */

static enum err read_service(const struct table_txn *txn, struct bytes key, struct bytes row,
                             struct registry_service *ret_service)
{
    enum err err = registry_service_row_decode(key, row, ret_service);
    if (err == ERR_OK) {
        ret_service->modify_index = table_index_told(txn, ret_service->modify_index);
    }
    return err;
}

static enum err read_instance(const struct table_txn *txn, struct bytes row,
                              struct registry_instance *ret_instance)
{
    enum err err = registry_instance_row_decode(row, ret_instance);
    if (err == ERR_OK) {
        ret_instance->modify_index = table_index_told(txn, ret_instance->modify_index);
    }
    return err;
}

static enum err read_check(const struct table_txn *txn, struct bytes key, struct bytes row,
                           struct registry_check *ret_check)
{
    enum err err = registry_check_row_decode(key, row, ret_check);
    if (err == ERR_OK) {
        ret_check->modify_index = table_index_told(txn, ret_check->modify_index);
    }
    return err;
}

/* ---- services -------------------------------------------------------------------------------- */

enum err registry_service_get(struct table_txn *txn, struct bytes name,
                              struct registry_service *ret_service)
{
    struct registry_part key;
    if (!registry_service_key(name, &key)) {
        return ERR_NOT_FOUND;
    }
    /* Seeks the row, so that the key comes from the transaction and outlives this call. */
    struct table_scan scan;
    enum err err = table_scan(&scan, txn, TABLE_SERVICES, registry_part_bytes(&key));
    /* A long key is not always the first of those that begin with it. */
    while (err == ERR_OK && scan.key.len != key.len && key.len >= TABLE_KEY_ORDERED) {
        err = table_scan_next(&scan);
    }
    if (err == ERR_OK && scan.key.len != key.len) {
        err = ERR_NOT_FOUND;
    }
    if (err == ERR_OK) {
        err = read_service(txn, scan.key, scan.value, ret_service);
    }
    table_scan_end(&scan);
    return err;
}

struct each_service {
    const struct table_txn *txn;
    registry_service_fn *visit;
    void *context;
};

static enum err visit_service(void *context, struct bytes key, struct bytes value)
{
    const struct each_service *each = context;
    struct registry_service service;
    enum err err = read_service(each->txn, key, value, &service);
    return err == ERR_OK ? each->visit(each->context, &service) : err;
}

enum err registry_services(struct table_txn *txn, registry_service_fn *visit, void *context)
{
    struct each_service each = {.txn = txn, .visit = visit, .context = context};
    return table_each(txn, TABLE_SERVICES, no_bytes, visit_service, &each);
}

/* ---- checks ---------------------------------------------------------------------------------- */

enum err registry_check_get(struct table_txn *txn, uint32_t node, struct bytes check_id,
                            struct registry_check *ret_check)
{
    if (check_id.len > REGISTRY_CHECK_ID_MAX) {
        return ERR_NOT_FOUND;
    }
    struct registry_key key;
    struct bytes row;
    registry_key_check(&key, node, check_id);
    enum err err = table_get(txn, TABLE_CHECKS, registry_key_bytes(&key), &row);
    return err == ERR_OK ? read_check(txn, registry_key_bytes(&key), row, ret_check) : err;
}

enum err registry_check_find(struct table_txn *txn, uint32_t node, struct bytes check_id,
                             struct registry_check *ret_check)
{
    uint32_t where = 0;
    enum err err = registry_check_locate(txn, node, check_id, &where);
    if (err != ERR_OK) {
        return err;
    }
    err = registry_check_get(txn, where, check_id, ret_check);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* A scan of rows or of an index that gives checks. */
struct each_check {
    struct table_txn *txn;
    registry_check_fn *visit;
    void *context;
    size_t skip; /* bytes of an index key before (node, check id) */
};

static enum err visit_check_row(void *context, struct bytes key, struct bytes value)
{
    const struct each_check *each = context;
    struct registry_check check;
    enum err err = read_check(each->txn, key, value, &check);
    return err == ERR_OK ? each->visit(each->context, &check) : err;
}

static enum err give_check(const struct each_check *each, uint32_t node, struct bytes check_id)
{
    struct registry_check check;
    enum err err = registry_check_get(each->txn, node, check_id, &check);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    return each->visit(each->context, &check);
}

/* An index key that ends in a check row's key. */
static enum err visit_check_key(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    const struct each_check *each = context;
    uint32_t node = 0;
    struct bytes check_id;
    if (key.len <= each->skip ||
        !registry_check_key_parse(bytes_from(key, each->skip), &node, &check_id)) {
        return ERR_CORRUPT;
    }
    return give_check(each, node, check_id);
}

/* An 's' index row: the key ends in a check id, the value is the node. */
static enum err visit_instance_index(void *context, struct bytes key, struct bytes value)
{
    const struct each_check *each = context;
    struct bytes rest = bytes_from(key, 1);
    struct bytes after_service = bytes_from(rest, bytes_find(rest, 0));
    if (after_service.len < 2 || value.len != sizeof(uint32_t)) {
        return ERR_CORRUPT;
    }
    struct bytes id_on = bytes_from(after_service, 1);
    size_t zero = bytes_find(id_on, 0);
    if (zero + 1 >= id_on.len) {
        return ERR_CORRUPT;
    }
    return give_check(each, get_u32_be(value.data), bytes_from(id_on, zero + 1));
}

enum err registry_service_checks(struct table_txn *txn, struct bytes service,
                                 registry_check_fn *visit, void *context)
{
    struct registry_part key;
    struct registry_key prefix;
    if (!registry_service_key(service, &key)) {
        return ERR_OK;
    }
    struct each_check each = {.txn = txn, .visit = visit, .context = context};
    registry_key_by_service_prefix(&prefix, registry_part_bytes(&key));
    return table_each(txn, TABLE_INDEXES, registry_key_bytes(&prefix), visit_instance_index, &each);
}

/* The node's own checks, without those of its instances. */
static enum err own_node_checks(struct table_txn *txn, uint32_t node, registry_check_fn *visit,
                                void *context)
{
    struct registry_key prefix;
    struct each_check each = {.txn = txn, .visit = visit, .context = context, .skip = 1};
    registry_key_by_node(&prefix, APPLY_INDEX_CHECK_OF_NODE, node, no_bytes);
    return table_each(txn, TABLE_INDEXES, registry_key_bytes(&prefix), visit_check_key, &each);
}

enum err registry_instance_checks(struct table_txn *txn, const struct registry_instance *instance,
                                  registry_check_fn *visit, void *context)
{
    struct registry_part key;
    struct registry_key prefix;
    struct registry_part seat;
    if (!registry_service_key(instance->service, &key) || instance->id.len > REGISTRY_ID_MAX) {
        return ERR_OK;
    }
    registry_key_seat(&seat, instance->id, instance->node, instance->apart);
    enum err err = own_node_checks(txn, instance->node, visit, context);
    if (err != ERR_OK) {
        return err;
    }
    struct each_check each = {.txn = txn, .visit = visit, .context = context};
    registry_key_by_instance(&prefix, registry_part_bytes(&key), registry_part_bytes(&seat),
                             no_bytes);
    return table_each(txn, TABLE_INDEXES, registry_key_bytes(&prefix), visit_instance_index, &each);
}

enum err registry_node_checks(struct table_txn *txn, uint32_t node, registry_check_fn *visit,
                              void *context)
{
    struct registry_key prefix;
    struct each_check each = {.txn = txn, .visit = visit, .context = context};
    registry_key_check(&prefix, node, no_bytes);
    return table_each(txn, TABLE_CHECKS, registry_key_bytes(&prefix), visit_check_row, &each);
}

enum err registry_owner_checks(struct table_txn *txn, uint32_t owner, registry_check_fn *visit,
                               void *context)
{
    struct registry_key prefix;
    registry_key_by_owner_prefix(&prefix, owner);
    struct each_check each = {
        .txn = txn,
        .visit = visit,
        .context = context,
        .skip = prefix.len,
    };
    return table_each(txn, TABLE_INDEXES, registry_key_bytes(&prefix), visit_check_key, &each);
}

/* The u32 behind `skip` bytes of the first key of an index that is not before `from`; the key
 * begins with the same `skip` bytes. */
static enum err next_number(struct table_txn *txn, const struct registry_key *from, size_t skip,
                            uint32_t *ret_number)
{
    struct table_scan scan;
    enum err err = table_scan_from(&scan, txn, TABLE_INDEXES, bytes_of(from->data, skip),
                                   registry_key_bytes(from));
    if (err == ERR_OK && scan.key.len < skip + sizeof(*ret_number)) {
        err = ERR_CORRUPT;
    }
    if (err == ERR_OK) {
        *ret_number = get_u32_be(scan.key.data + skip);
    }
    table_scan_end(&scan);
    return err;
}

enum err registry_owner_after(struct table_txn *txn, uint32_t node, uint32_t *ret_owner)
{
    struct registry_key from;
    if (node == UINT32_MAX) {
        return ERR_NOT_FOUND;
    }
    registry_key_by_owner_prefix(&from, node + 1);
    return next_number(txn, &from, 1, ret_owner);
}

enum err registry_checks(struct table_txn *txn, registry_check_fn *visit, void *context)
{
    struct each_check each = {.txn = txn, .visit = visit, .context = context};
    return table_each(txn, TABLE_CHECKS, no_bytes, visit_check_row, &each);
}

/* ---- instances ------------------------------------------------------------------------------- */

/* The row in this seat. */
static enum err instance_at(struct table_txn *txn, struct bytes service_key,
                            const struct registry_part *seat,
                            struct registry_instance *ret_instance)
{
    struct registry_key key;
    struct bytes row;
    registry_key_instance(&key, service_key, registry_part_bytes(seat));
    enum err err = table_get(txn, TABLE_INSTANCES, registry_key_bytes(&key), &row);
    return err == ERR_OK ? read_instance(txn, row, ret_instance) : err;
}

enum err registry_instance_first(struct table_txn *txn, struct bytes service_key, struct bytes id,
                                 struct registry_instance *ret_instance)
{
    struct registry_part seat;
    registry_key_seat(&seat, id, 0, false);
    return instance_at(txn, service_key, &seat, ret_instance);
}

enum err registry_instance_get(struct table_txn *txn, struct bytes service, uint32_t node,
                               struct bytes id, struct registry_instance *ret_instance)
{
    struct registry_part key;
    struct registry_part seat;
    if (!registry_service_key(service, &key) || id.len > REGISTRY_ID_MAX) {
        return ERR_NOT_FOUND;
    }
    enum err err = registry_instance_first(txn, registry_part_bytes(&key), id, ret_instance);
    if (err != ERR_NOT_FOUND && (err != ERR_OK || ret_instance->node == node)) {
        return err;
    }
    registry_key_seat(&seat, id, node, true);
    return instance_at(txn, registry_part_bytes(&key), &seat, ret_instance);
}

enum err registry_instance_on(struct table_txn *txn, uint32_t node, struct bytes id,
                              struct registry_instance *ret_instance)
{
    struct registry_key key;
    struct bytes service;
    if (id.len > REGISTRY_ID_MAX) {
        return ERR_NOT_FOUND;
    }
    registry_key_by_node(&key, APPLY_INDEX_INSTANCE_BY_NODE, node, id);
    enum err err = table_get(txn, TABLE_INDEXES, registry_key_bytes(&key), &service);
    if (err != ERR_OK) {
        return err;
    }
    err = registry_instance_get(txn, service, node, id, ret_instance);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

struct lowest_above {
    uint32_t above;
    uint32_t found; /* 0: none */
};

/* The rows of a long id are in no order. */
static enum err keep_lowest_node(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    struct lowest_above *lowest = context;
    uint32_t node = 0;
    enum err err = registry_key_node(key, &node);
    if (err == ERR_OK && node > lowest->above && (lowest->found == 0 || node < lowest->found)) {
        lowest->found = node;
    }
    return err;
}

enum err registry_id_node_after(struct table_txn *txn, struct bytes id, uint32_t node,
                                uint32_t *ret_node)
{
    struct registry_key key;
    struct lowest_above lowest = {.above = node};
    if (id.len > REGISTRY_ID_MAX || node == UINT32_MAX) {
        return ERR_NOT_FOUND;
    }
    registry_key_by_id(&key, APPLY_INDEX_INSTANCE_BY_ID, id, node + 1);
    if (key.len <= TABLE_KEY_ORDERED) {
        return next_number(txn, &key, key.len - sizeof(node), ret_node);
    }
    registry_key_by_id_prefix(&key, APPLY_INDEX_INSTANCE_BY_ID, id);
    enum err err =
        table_each(txn, TABLE_INDEXES, registry_key_bytes(&key), keep_lowest_node, &lowest);
    if (err == ERR_OK && lowest.found != 0) {
        *ret_node = lowest.found;
    }
    return err == ERR_OK && lowest.found == 0 ? ERR_NOT_FOUND : err;
}

enum err registry_instance_find(struct table_txn *txn, uint32_t node, struct bytes id,
                                struct registry_instance *ret_instance)
{
    struct registry_part service_key;
    uint32_t where = 0;
    enum err err = registry_instance_locate(txn, node, id, &service_key, &where);
    if (err != ERR_OK) {
        return err;
    }
    err = registry_instance_get(txn, registry_part_bytes(&service_key), where, id, ret_instance);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static enum err visit_worst(void *context, const struct registry_check *check)
{
    enum registry_status *worst = context;
    *worst = check->status > *worst ? check->status : *worst;
    return ERR_OK;
}

enum err registry_instance_status(struct table_txn *txn, const struct registry_instance *instance,
                                  enum registry_status *ret_status)
{
    enum registry_status worst = REGISTRY_PASSING;
    enum err err = registry_instance_checks(txn, instance, visit_worst, &worst);
    if (err == ERR_OK) {
        *ret_status = worst;
    }
    return err;
}

struct each_instance {
    struct table_txn *txn;
    bool passing_only;
    registry_instance_fn *visit;
    void *context;
    uint32_t node; /* whose index is scanned */
    size_t skip;   /* bytes of an index key before the id */
};

static enum err give_instance(const struct each_instance *each,
                              const struct registry_instance *instance)
{
    enum registry_status status = REGISTRY_CRITICAL;
    enum err err = registry_instance_status(each->txn, instance, &status);
    if (err != ERR_OK || (each->passing_only && status != REGISTRY_PASSING)) {
        return err;
    }
    return each->visit(each->context, instance, status);
}

static enum err visit_instance_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    struct registry_instance instance;
    const struct each_instance *each = context;
    enum err err = read_instance(each->txn, value, &instance);
    return err == ERR_OK ? give_instance(each, &instance) : err;
}

static enum err visit_node_index(void *context, struct bytes key, struct bytes value)
{
    const struct each_instance *each = context;
    struct registry_instance instance;
    enum err err =
        registry_instance_get(each->txn, value, each->node, bytes_from(key, each->skip), &instance);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    return give_instance(each, &instance);
}

enum err registry_service_instances(struct table_txn *txn, struct bytes service, bool passing_only,
                                    registry_instance_fn *visit, void *context)
{
    struct registry_part key;
    struct registry_key prefix;
    if (!registry_service_key(service, &key)) {
        return ERR_OK;
    }
    struct each_instance each = {
        .txn = txn,
        .passing_only = passing_only,
        .visit = visit,
        .context = context,
    };
    registry_key_instance(&prefix, registry_part_bytes(&key), no_bytes);
    return table_each(txn, TABLE_INSTANCES, registry_key_bytes(&prefix), visit_instance_row, &each);
}

enum err registry_node_instances(struct table_txn *txn, uint32_t node, registry_instance_fn *visit,
                                 void *context)
{
    struct registry_key prefix;
    registry_key_by_node(&prefix, APPLY_INDEX_INSTANCE_BY_NODE, node, no_bytes);
    struct each_instance each = {
        .txn = txn,
        .visit = visit,
        .context = context,
        .node = node,
        .skip = prefix.len,
    };
    return table_each(txn, TABLE_INDEXES, registry_key_bytes(&prefix), visit_node_index, &each);
}

enum err registry_instances(struct table_txn *txn, registry_instance_fn *visit, void *context)
{
    struct each_instance each = {.txn = txn, .visit = visit, .context = context};
    return table_each(txn, TABLE_INSTANCES, no_bytes, visit_instance_row, &each);
}

struct each_definition {
    struct table_txn *txn;
    registry_definition_fn *visit;
    void *context;
};

static enum err visit_definition_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    struct registry_instance instance;
    const struct each_definition *each = context;
    TRY(read_instance(each->txn, value, &instance));
    return each->visit(each->context, &instance);
}

enum err registry_definitions(struct table_txn *txn, registry_definition_fn *visit, void *context)
{
    struct each_definition each = {.txn = txn, .visit = visit, .context = context};
    return table_each(txn, TABLE_INSTANCES, no_bytes, visit_definition_row, &each);
}

/* ---- indices --------------------------------------------------------------------------------- */

enum err registry_index_of_service(struct table_txn *txn, struct bytes service, uint64_t *ret_index)
{
    struct registry_part key;
    struct registry_service found;
    if (!registry_service_key(service, &key)) {
        return tomb_index(txn, TABLE_SERVICES, no_bytes, ret_index);
    }
    enum err err = registry_service_get(txn, registry_part_bytes(&key), &found);
    if (err == ERR_NOT_FOUND) {
        return tomb_index(txn, TABLE_SERVICES, registry_part_bytes(&key), ret_index);
    }
    if (err == ERR_OK) {
        *ret_index = found.modify_index;
    }
    return err;
}

enum err registry_index_of_all_services(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_SERVICES, ret_index);
}

enum err registry_index_of_checks(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_CHECKS, ret_index);
}
