/* Registry: commands on instances, and the dispatch.
 *
 * Place: core; see registry.h. */
#include "check/check.h"
#include "level/level.h"
#include "registry/registry_bridge.h"
#include "registry/registry_priv.h"
#include "text/text.h"

enum err registry_malformed(struct apply *a)
{
    return apply_refuse(a, ERR_BAD_INPUT, "the registry command is malformed");
}

/* ---- registering ----------------------------------------------------------------------------- */

/* A registration while it is applied. */
struct registration {
    uint8_t version; /* of the command */
    struct registry_instance instance;
    struct registry_part service_key;
    bool replace;
    bool one_machine;
    bool only_known;
    uint32_t check_count;
    struct reader checks; /* stands before the first check */
};

/* One check of a registration, with room for what is generated. */
struct named_check {
    struct registry_check check;
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    uint8_t name[REGISTRY_NAME_MAX + 32];
};

static size_t add_text(uint8_t *dest, size_t used, size_t size, struct bytes text)
{
    CHECK(text.len <= size - used);
    if (text.len > 0) {
        memcpy(dest + used, text.data, text.len);
    }
    return used + text.len;
}

/* "service:<ID>", and ":<n>" when there are several; n < 100. */
struct bytes registry_generated_id(struct bytes instance_id, uint32_t number, uint32_t count,
                                   uint8_t dest[REGISTRY_CHECK_ID_MAX])
{
    size_t len = add_text(dest, 0, REGISTRY_CHECK_ID_MAX, BYTES_LITERAL("service:"));
    len = add_text(dest, len, REGISTRY_CHECK_ID_MAX, instance_id);
    if (count > 1) {
        uint8_t digits[3] = {':', (uint8_t)('0' + number / 10), (uint8_t)('0' + number % 10)};
        if (number < 10) {
            digits[1] = digits[2];
        }
        len = add_text(dest, len, REGISTRY_CHECK_ID_MAX, bytes_of(digits, number < 10 ? 2 : 3));
    }
    return bytes_of(dest, len);
}

static void generate_name(struct named_check *named)
{
    size_t len = add_text(named->name, 0, sizeof(named->name), BYTES_LITERAL("Service '"));
    len = add_text(named->name, len, sizeof(named->name), named->check.service);
    len = add_text(named->name, len, sizeof(named->name), BYTES_LITERAL("' check"));
    named->check.name = bytes_of(named->name, len);
}

/* Reads the check with this number (from 1) and makes it one of the instance. */
static void next_check(const struct registration *reg, struct reader *r, uint32_t number,
                       struct named_check *ret_named)
{
    struct registry_check *check = &ret_named->check;
    registry_check_read(r, reg->version, check);
    check->apart = reg->instance.apart;
    check->node = reg->instance.node;
    check->owner = reg->instance.node;
    check->service = reg->instance.service;
    check->instance_id = reg->instance.id;
    if (check->id.len == 0) {
        check->id =
            registry_generated_id(check->instance_id, number, reg->check_count, ret_named->id);
    }
    if (check->name.len == 0) {
        generate_name(ret_named);
    }
}

/* Reads and judges everything, so that nothing is refused after the first write. */
static enum err read_registration(struct reader *r, struct registration *reg,
                                  const char **ret_reason)
{
    reg->instance.node = read_u32(r);
    uint8_t flags = read_u8(r);
    reg->replace = (flags & REGISTRY_REPLACES) != 0;
    reg->one_machine = (flags & REGISTRY_ONE_MACHINE) != 0;
    reg->only_known = (flags & REGISTRY_ONLY_KNOWN) != 0;
    registry_instance_read(r, reg->version, &reg->instance);
    reg->instance.apart = false;
    reg->check_count = read_u8(r);
    reg->checks = *r;
    *ret_reason = "the registry command is malformed";
    if (!reader_ok(r) || flags > (reg->version > 1 ? 7 : 1) ||
        reg->check_count > REGISTRY_CHECKS_MAX) {
        return ERR_BAD_INPUT;
    }
    enum err err = registry_instance_check(&reg->instance, reg->version, ret_reason);
    for (uint32_t i = 0; err == ERR_OK && i < reg->check_count; i++) {
        struct named_check named;
        next_check(reg, r, i + 1, &named);
        err = reader_ok(r) ? registry_check_check(&named.check, reg->version, ret_reason)
                           : ERR_BAD_INPUT;
    }
    if (err == ERR_OK && !apply_body_whole(r)) {
        *ret_reason = "the registry command is malformed";
        err = ERR_BAD_INPUT;
    }
    return err;
}

/* The same id under another service name on this node: that instance is replaced (registry.h,
 * 2). */
static enum err evict_namesake(struct apply *a, const struct registration *reg)
{
    struct registry_key key;
    struct bytes value;
    registry_key_by_node(&key, APPLY_INDEX_INSTANCE_BY_NODE, reg->instance.node, reg->instance.id);
    enum err err = table_get(a->txn, TABLE_INDEXES, registry_key_bytes(&key), &value);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (bytes_eq(value, registry_part_bytes(&reg->service_key))) {
        return ERR_OK;
    }
    if (value.len > REGISTRY_NAME_MAX) {
        return ERR_CORRUPT;
    }
    struct registry_part other;
    registry_part_set(&other, value);
    return registry_instance_remove(a, &other, reg->instance.id, reg->instance.node);
}

/* The same instance on another node: of the same id in the service, and reached at the same place.
 * ERR_NOT_FOUND: there is none. */
static enum err find_twin(struct apply *a, const struct registration *reg,
                          struct registry_instance *ret_twin)
{
    const struct registry_instance *instance = &reg->instance;
    struct registry_key prefix;
    struct table_scan scan;
    const bool is_local =
        text_is_this_machine(instance->address) ||
        (reg->version >= LEVEL_FOURTH && registry_is_bridge_address(instance->address));
    if (instance->address.len == 0 || registry_is_outside(instance->node) ||
        (!reg->one_machine && is_local)) {
        return ERR_NOT_FOUND;
    }
    registry_key_by_id_prefix(&prefix, APPLY_INDEX_INSTANCE_BY_ID, instance->id);
    enum err err = table_scan(&scan, a->txn, TABLE_INDEXES, registry_key_bytes(&prefix));
    for (; err == ERR_OK; err = table_scan_next(&scan)) {
        uint32_t node = 0;
        err = registry_key_node(scan.key, &node);
        if (err == ERR_OK && node != instance->node && !registry_is_outside(node) &&
            bytes_eq(scan.value, registry_part_bytes(&reg->service_key))) {
            err = registry_instance_get(a->txn, scan.value, node, instance->id, ret_twin);
            err = err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
            if (err == ERR_OK && ret_twin->port == instance->port &&
                bytes_eq_nocase(ret_twin->address, instance->address)) {
                break;
            }
        }
        if (err != ERR_OK) {
            break;
        }
    }
    table_scan_end(&scan);
    return err;
}

/* What the registration is about, as it is now. ERR_NOT_FOUND: something new. */
static enum err find_old(struct apply *a, const struct registration *reg,
                         struct registry_instance *ret_old)
{
    struct bytes service = registry_part_bytes(&reg->service_key);
    enum err err =
        registry_instance_get(a->txn, service, reg->instance.node, reg->instance.id, ret_old);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    return reg->version == 1 ? registry_instance_first(a->txn, service, reg->instance.id, ret_old)
                             : find_twin(a, reg, ret_old);
}

enum err registry_instance_is_stored(struct apply *a, const struct registry_instance *instance,
                                     bool *ret_same)
{
    struct registry_part service_key;
    struct registry_part seat;
    struct registry_key key;
    registry_key_seat(&seat, instance->id, instance->node, instance->apart);
    bool fits = registry_service_key(instance->service, &service_key);
    CHECK(fits);
    registry_key_instance(&key, registry_part_bytes(&service_key), registry_part_bytes(&seat));
    buf_clear(a->record);
    enum err err = registry_instance_row(instance, a->record);
    return err == ERR_OK ? apply_unchanged(a, TABLE_INSTANCES, registry_key_bytes(&key),
                                           REGISTRY_INSTANCE_MODIFY_AT, ret_same)
                         : err;
}

/* Whether an instance that comes to its node has to be apart. */
static enum err find_seat(struct apply *a, struct registration *reg, const struct registry_was *was)
{
    struct registry_instance other;
    if (was->node != 0 && !was->apart) {
        return ERR_OK; /* it takes its seat along */
    }
    enum err err = registry_instance_first(a->txn, registry_part_bytes(&reg->service_key),
                                           reg->instance.id, &other);
    reg->instance.apart = err == ERR_OK;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* What the system registers it takes from somewhere else. */
static struct bytes registrar_of(const struct apply *a, const struct registration *reg)
{
    bool is_kept = reg->version > 1 && reg->instance.who.len == 0 &&
                   a->principal.len <= REGISTRY_WHO_MAX &&
                   !bytes_has_prefix(a->principal, BYTES_LITERAL("system:"));
    return is_kept ? a->principal : reg->instance.who;
}

/* Writes the instance unless nothing changes, whoever says it again. */
static enum err store_instance(struct apply *a, struct registration *reg,
                               struct registry_was *ret_was)
{
    struct registry_instance old;
    bool same = false;
    const struct bytes who = registrar_of(a, reg);
    *ret_was = (struct registry_was){.node = 0};
    enum err err = find_old(a, reg, &old);
    if (err == ERR_OK) {
        *ret_was = (struct registry_was){.node = old.node, .apart = old.apart};
        reg->instance.create_index = old.create_index;
        reg->instance.modify_index = old.modify_index;
    } else if (err == ERR_NOT_FOUND) {
        reg->instance.create_index = a->index;
        err = ERR_OK;
    }
    if (err == ERR_OK && ret_was->node == reg->instance.node) {
        reg->instance.apart = ret_was->apart;
        reg->instance.who = old.who;
        err = registry_instance_is_stored(a, &reg->instance, &same);
    } else if (err == ERR_OK) {
        err = find_seat(a, reg, ret_was);
    }
    reg->instance.who = who;
    if (err != ERR_OK || same) {
        return err;
    }
    reg->instance.modify_index = a->index;
    err = registry_instance_store(a, &reg->instance, ret_was);
    return err == ERR_OK ? registry_touch_service(a, &reg->service_key, reg->instance.service)
                         : err;
}

/* One that is at the place of another node's has taken over from it. */
static enum err remove_twin(struct apply *a, const struct registration *reg)
{
    struct registry_instance twin;
    enum err err = reg->version == 1 ? ERR_NOT_FOUND : find_twin(a, reg, &twin);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return registry_instance_remove(a, &reg->service_key, reg->instance.id, twin.node);
}

/* Takes a check of a moved instance along to its new node; context: the instance. */
static enum err move_check(struct apply *a, const struct registry_place *place, void *context)
{
    const struct registry_instance *instance = context;
    struct bytes id = registry_part_bytes(&place->check_id);
    struct registry_place there;
    struct registry_check check;
    /* A check of this id that is there already belongs to something else: it gives way. */
    enum err err = registry_check_get(a->txn, instance->node, id, &check);
    if (err == ERR_OK) {
        registry_place_of(&there, &check);
        err = registry_check_remove(a, &there);
        if (err == ERR_OK) {
            err = registry_touch_check(a, &there);
        }
    } else if (err == ERR_NOT_FOUND) {
        err = ERR_OK;
    }
    if (err == ERR_OK) {
        err = registry_check_get(a->txn, place->node, id, &check);
    }
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    check.node = instance->node;
    check.apart = instance->apart;
    check.owner = instance->node;
    check.epoch = a->index;
    check.modify_index = a->index;
    err = registry_check_store(a, &check, place);
    return err == ERR_OK ? apply_area_bump(a, APPLY_AREA_CHECKS) : err;
}

static enum err upsert_checks(struct apply *a, const struct registration *reg)
{
    struct reader r = reg->checks;
    enum err err = ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < reg->check_count; i++) {
        struct named_check named;
        next_check(reg, &r, i + 1, &named);
        err = registry_check_upsert(a, &named.check,
                                    registry_keeps_status(&named.check, reg->version));
    }
    return err;
}

/* Removes a check that the registration does not name; context: the registration. */
static enum err drop_unnamed(struct apply *a, const struct registry_place *place, void *context)
{
    const struct registration *reg = context;
    struct bytes id = registry_part_bytes(&place->check_id);
    if (registry_is_maintenance(id)) {
        return ERR_OK;
    }
    struct reader r = reg->checks;
    for (uint32_t i = 0; i < reg->check_count; i++) {
        struct named_check named;
        next_check(reg, &r, i + 1, &named);
        if (bytes_eq(named.check.id, id)) {
            return ERR_OK;
        }
    }
    enum err err = registry_check_remove(a, place);
    return err == ERR_OK ? registry_touch_check(a, place) : err;
}

/* Calls visit for the checks of the instance, which is or was on this node. */
static enum err each_check(struct apply *a, const struct registration *reg,
                           const struct registry_was *was, registry_place_fn *visit, void *context)
{
    struct registry_part seat;
    registry_key_seat(&seat, reg->instance.id, was->node, was->apart);
    return registry_instance_places(a, &reg->service_key, registry_part_bytes(&seat), visit,
                                    context);
}

enum err registry_apply_service_register(struct apply *a, struct reader *r, uint8_t version)
{
    struct registration reg = {.version = version};
    struct registry_was was;
    const char *reason = NULL;
    enum err err = read_registration(r, &reg, &reason);
    if (err != ERR_OK) {
        return apply_refuse(a, err, reason);
    }
    bool fits = registry_service_key(reg.instance.service, &reg.service_key);
    CHECK(fits);
    struct registry_instance known;
    if (reg.only_known) {
        err = registry_instance_on(a->txn, reg.instance.node, reg.instance.id, &known);
    }
    if (err == ERR_NOT_FOUND) {
        return apply_refuse_about(a, err, "no service has this id", reg.instance.id);
    }
    if (err == ERR_OK && reg.instance.origin == REGISTRY_ORIGIN_EUREKA &&
        registry_instance_on(a->txn, reg.instance.node, reg.instance.id, &known) == ERR_OK &&
        !bytes_eq_nocase(known.service, reg.instance.service)) {
        return apply_refuse(a, ERR_CONFLICT, "another service has just taken this id: try again");
    }
    err = err == ERR_OK ? evict_namesake(a, &reg) : err;
    if (err == ERR_OK) {
        err = store_instance(a, &reg, &was);
    }
    if (err == ERR_OK && was.node != 0 && was.node != reg.instance.node) {
        err = each_check(a, &reg, &was, move_check, &reg.instance);
    }
    if (err == ERR_OK) {
        err = remove_twin(a, &reg);
    }
    if (err == ERR_OK) {
        err = upsert_checks(a, &reg);
    }
    was = (struct registry_was){.node = reg.instance.node, .apart = reg.instance.apart};
    return err == ERR_OK && reg.replace ? each_check(a, &reg, &was, drop_unnamed, &reg) : err;
}

/* ---- the rest -------------------------------------------------------------------------------- */

enum err registry_apply_service_deregister(struct apply *a, struct reader *r, uint8_t version)
{
    uint32_t node = read_u32(r);
    struct bytes id = read_blob(r, reader_left(r));
    uint32_t only = registry_aim_read(r, version) ? node : 0;
    if (!apply_body_whole(r)) {
        return registry_malformed(a);
    }
    struct registry_part service_key;
    enum err err = registry_instance_locate(a->txn, node, id, &service_key, &node);
    if (err == ERR_NOT_FOUND || (only != 0 && node != only)) {
        err = ERR_NOT_FOUND;
        return apply_refuse_about(a, err, "no service has this id", id);
    }
    if (err == ERR_CONFLICT) {
        return apply_refuse_about(a, err, "services on several nodes have this id", id);
    }
    return err == ERR_OK ? registry_instance_remove(a, &service_key, id, node) : err;
}

enum err registry_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r = reader_of(body);
    uint8_t version = read_u8(&r);
    const bool is_known = version == 1 || version == 2 ||
                          (version == LEVEL_FOURTH && kind != REGISTRY_CMD_CHECKS_REASSIGN) ||
                          (version == LEVEL_FIFTH && kind == REGISTRY_CMD_SERVICE_REGISTER);
    if (reader_ok(&r) && !is_known) {
        return ERR_UNSUPPORTED;
    }
    switch (kind) {
    case REGISTRY_CMD_SERVICE_REGISTER:
        return registry_apply_service_register(a, &r, version);
    case REGISTRY_CMD_SERVICE_DEREGISTER:
        return registry_apply_service_deregister(a, &r, version);
    case REGISTRY_CMD_CHECK_REGISTER:
        return registry_apply_check_register(a, &r, version);
    case REGISTRY_CMD_CHECK_DEREGISTER:
        return registry_apply_check_deregister(a, &r, version);
    case REGISTRY_CMD_CHECK_UPDATE:
        return registry_apply_check_update(a, &r, version);
    case REGISTRY_CMD_MAINTENANCE:
        return registry_apply_maintenance(a, &r, version);
    case REGISTRY_CMD_CHECKS_REASSIGN:
        return registry_apply_reassign(a, &r);
    case REGISTRY_CMD_MODE:
        return registry_apply_mode(a, &r, version);
    case REGISTRY_CMD_REAP:
        return registry_apply_reap(a, &r);
    default:
        return ERR_UNSUPPORTED;
    }
}
