/* Registry: the bodies of its commands.
 *
 * Place: core; see registry.h. After version u8, which is 1, or 2 where the first level's limits do
 * not do, or 4 where the limits of version 2 do not do, or 5 to register an instance of Nacos:
 *   service register:   node u32 | flags u8 | instance | check count u8 | checks
 *                       flags: 1 replace checks; of version 2 also 2 one machine, 4 only known
 *   service deregister: node u32 | instance id blob
 *   check register:     node u32 | instance id blob | check
 *   check deregister:   node u32 | check id blob
 *   check update:       node u32 | check id blob | owner u32 | epoch u64 | status u8 | output blob
 *   maintenance:        node u32 | instance id blob | enable u8 | reason blob
 *   reassign:           from u32 | to u32
 *   reap:               node u32 | check id blob | owner u32 | epoch u64
 * Those of clients may end with a byte more: registry_node_command.c. */
#include "registry/registry_bridge.h"
#include "registry/registry_priv.h"

static struct writer open_body(struct buf *to, uint8_t version)
{
    struct writer w = writer_of(to);
    write_u8(&w, version);
    return w;
}

static enum err id_limits(struct bytes id, size_t max)
{
    if (id.len > max) {
        return ERR_TOO_LARGE;
    }
    return registry_id_ok(id, max) ? ERR_OK : ERR_BAD_INPUT;
}

/* Returns the lowest body version that can hold a valid check. */
static uint8_t version_of(const struct registry_check *check)
{
    const char *reason = NULL;
    if (!registry_check_says_more(check) &&
        registry_check_check(check, LEVEL_FIRST, &reason) == ERR_OK) {
        return 1;
    }
    return registry_check_check(check, LEVEL_SECOND, &reason) == ERR_OK ? 2 : LEVEL_FOURTH;
}

/* Returns the lowest body version that can hold an instance id. `fits_first` is false if another
 * field of the command rules out version 1. */
static uint8_t version_for_id(struct bytes id, bool fits_first)
{
    if (id.len > REGISTRY_RELEASED_ID_MAX) {
        return LEVEL_FOURTH;
    }
    return fits_first && id.len <= REGISTRY_ID_FIRST ? 1 : 2;
}

/* Like version_for_id, for a check id. */
static uint8_t version_for_check_id(struct bytes id, bool fits_first)
{
    if (id.len > REGISTRY_RELEASED_CHECK_ID_MAX) {
        return LEVEL_FOURTH;
    }
    return fits_first && id.len <= REGISTRY_CHECK_ID_FIRST ? 1 : 2;
}

static enum err validate_registration(const struct registry_register *reg, uint8_t version)
{
    const char *reason = NULL;
    TRY(registry_instance_check(reg->instance, version, &reason));
    for (uint32_t i = 0; i < reg->check_count; i++) {
        TRY(registry_check_check(&reg->checks[i], version, &reason));
    }
    return ERR_OK;
}

enum err registry_register_encode(const struct registry_register *reg, struct buf *to)
{
    uint8_t version = reg->level <= LEVEL_FIRST ? 1 : 2;
    if (reg->instance->origin == REGISTRY_ORIGIN_NACOS && reg->level >= LEVEL_FIFTH) {
        version = LEVEL_FIFTH;
    }
    if (reg->check_count > (version == 1 ? REGISTRY_CHECKS_FIRST : REGISTRY_CHECKS_MAX)) {
        return ERR_TOO_LARGE;
    }
    enum err err = validate_registration(reg, version);
    /* An older version would move another machine's container that has the same address. */
    const bool is_on_bridge = reg->instance->origin == REGISTRY_ORIGIN_CONSUL &&
                              !registry_is_outside(reg->instance->node) &&
                              registry_is_bridge_address(reg->instance->address);
    if ((err == ERR_TOO_LARGE || is_on_bridge) && reg->level >= LEVEL_FOURTH &&
        version < LEVEL_FOURTH) {
        version = LEVEL_FOURTH;
        err = validate_registration(reg, version);
    }
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = open_body(to, version);
    write_u32(&w, reg->instance->node);
    write_u8(&w, (uint8_t)((reg->replace_checks ? REGISTRY_REPLACES : 0) |
                           (version > 1 && reg->one_machine ? REGISTRY_ONE_MACHINE : 0)));
    registry_instance_write(&w, reg->instance);
    write_u8(&w, (uint8_t)reg->check_count);
    for (uint32_t i = 0; i < reg->check_count; i++) {
        registry_check_write(&w, &reg->checks[i], version);
    }
    return w.err;
}

void registry_register_only_known(uint8_t *body)
{
    if (body[0] > 1) {
        body[1 + 4] |= REGISTRY_ONLY_KNOWN;
    }
}

enum err registry_deregister_encode(uint32_t node, struct bytes instance_id, struct buf *to)
{
    enum err err = id_limits(instance_id, REGISTRY_ID_MAX);
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = open_body(to, version_for_id(instance_id, true));
    write_u32(&w, node);
    write_blob(&w, instance_id);
    return w.err;
}

enum err registry_deregister_here_encode(uint32_t node, struct bytes instance_id, struct buf *to)
{
    size_t version_at = to->len;
    enum err err = registry_deregister_encode(node, instance_id, to);
    if (err == ERR_OK) {
        to->data[version_at] = version_for_id(instance_id, false);
        err = buf_append(to, BYTES_LITERAL("\1"));
    }
    return err;
}

enum err registry_check_register_encode(const struct registry_check *check, struct buf *to)
{
    const char *reason = NULL;
    enum err err = registry_check_check(check, LEVEL_NEWEST, &reason);
    if (err == ERR_OK) {
        err = id_limits(check->id, REGISTRY_CHECK_ID_MAX);
    }
    if (err == ERR_OK && check->node == 0) {
        err = ERR_BAD_INPUT;
    }
    if (err != ERR_OK) {
        return err;
    }
    uint8_t version = version_of(check);
    struct writer w = open_body(to, version);
    write_u32(&w, check->node);
    write_blob(&w, check->instance_id);
    registry_check_write(&w, check, version);
    return w.err;
}

enum err registry_check_deregister_encode(uint32_t node, struct bytes check_id, struct buf *to)
{
    enum err err = id_limits(check_id, REGISTRY_CHECK_ID_MAX);
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = open_body(to, version_for_check_id(check_id, true));
    write_u32(&w, node);
    write_blob(&w, check_id);
    return w.err;
}

enum err registry_update_encode(const struct registry_update *update, struct buf *to)
{
    enum err err = id_limits(update->check_id, REGISTRY_CHECK_ID_MAX);
    if (err == ERR_OK && update->output.len > REGISTRY_OUTPUT_MAX) {
        err = ERR_TOO_LARGE;
    }
    if (err == ERR_OK &&
        (update->status < REGISTRY_PASSING || update->status > REGISTRY_CRITICAL)) {
        err = ERR_BAD_INPUT;
    }
    if (err != ERR_OK) {
        return err;
    }
    const bool fits_first = update->output.len <= REGISTRY_OUTPUT_FIRST;
    struct writer w = open_body(to, version_for_check_id(update->check_id, fits_first));
    write_u32(&w, update->node);
    write_blob(&w, update->check_id);
    write_u32(&w, update->owner);
    write_u64(&w, update->epoch);
    write_u8(&w, (uint8_t)update->status);
    write_blob(&w, update->output);
    return w.err;
}

enum err registry_maintenance_encode(const struct registry_maintenance *maintenance, struct buf *to)
{
    if (maintenance->instance_id.len > REGISTRY_ID_MAX ||
        maintenance->reason.len > REGISTRY_NOTES_MAX) {
        return ERR_TOO_LARGE;
    }
    bool id_ok = maintenance->instance_id.len == 0 ||
                 registry_id_ok(maintenance->instance_id, REGISTRY_ID_MAX);
    if (maintenance->node == 0 || !id_ok) {
        return ERR_BAD_INPUT;
    }
    const bool fits_first = maintenance->reason.len <= REGISTRY_NOTES_FIRST;
    struct writer w = open_body(to, version_for_id(maintenance->instance_id, fits_first));
    write_u32(&w, maintenance->node);
    write_blob(&w, maintenance->instance_id);
    write_u8(&w, maintenance->enable ? 1 : 0);
    write_blob(&w, maintenance->reason);
    return w.err;
}

enum err registry_reassign_encode(const struct registry_reassign *reassign, struct buf *to)
{
    if (reassign->from == 0 || reassign->to == 0 || reassign->from == reassign->to) {
        return ERR_BAD_INPUT;
    }
    struct writer w = open_body(to, 1);
    write_u32(&w, reassign->from);
    write_u32(&w, reassign->to);
    return w.err;
}

enum err registry_reap_encode(const struct registry_reap *reap, struct buf *to)
{
    enum err err = id_limits(reap->check_id, REGISTRY_CHECK_ID_MAX);
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = open_body(to, version_for_check_id(reap->check_id, true));
    write_u32(&w, reap->node);
    write_blob(&w, reap->check_id);
    write_u32(&w, reap->owner);
    write_u64(&w, reap->epoch);
    return w.err;
}

enum err registry_subject_of(uint16_t kind, struct bytes body, struct registry_subject *ret_subject)
{
    struct reader r = reader_of(body);
    struct registry_instance instance;
    uint8_t version = read_u8(&r);
    struct registry_subject subject = {.node = read_u32(&r)};
    if (kind == REGISTRY_CMD_SERVICE_REGISTER) {
        (void)read_u8(&r);
        registry_instance_read(&r, version, &instance);
        subject.service = instance.service;
        subject.origin = instance.origin;
        subject.address = instance.address;
        subject.port = instance.port;
        subject.is_persistent = registry_is_persistent(&instance);
        subject.instance_id = instance.id;
    } else if (kind == REGISTRY_CMD_CHECK_DEREGISTER) {
        subject.check_id = read_blob(&r, REGISTRY_CHECK_ID_MAX);
    } else {
        subject.instance_id = read_blob(&r, REGISTRY_ID_MAX);
    }
    if (kind == REGISTRY_CMD_MAINTENANCE) {
        subject.maintenance.node = subject.node;
        subject.maintenance.instance_id = subject.instance_id;
        subject.maintenance.enable = read_u8(&r) != 0;
        subject.maintenance.reason = read_blob(&r, REGISTRY_NOTES_MAX);
    }
    if (!reader_ok(&r) || !registry_is_of_clients(kind)) {
        return ERR_BAD_INPUT;
    }
    *ret_subject = subject;
    return ERR_OK;
}

enum err registry_instance_again_encode(struct bytes row, struct buf *to)
{
    struct registry_instance instance;
    enum err err = registry_instance_row_decode(row, &instance);
    if (err != ERR_OK) {
        return err;
    }
    const char *reason = NULL;
    struct registry_register reg = {.level = LEVEL_FOURTH, .instance = &instance};
    if (!instance.apart && registry_instance_check(&instance, LEVEL_FIRST, &reason) == ERR_OK) {
        reg.level = LEVEL_FIRST;
    } else if (registry_instance_check(&instance, LEVEL_SECOND, &reason) == ERR_OK) {
        reg.level = LEVEL_SECOND;
    } else if (instance.origin == REGISTRY_ORIGIN_NACOS) {
        reg.level = LEVEL_FIFTH;
    }
    return registry_register_encode(&reg, to);
}

enum err registry_check_again_encode(struct bytes key, struct bytes row, struct buf *to)
{
    struct registry_check check;
    enum err err = registry_check_row_decode(key, row, &check);
    if (err == ERR_OK) {
        err = registry_check_register_encode(&check, to);
    }
    return err == ERR_BAD_INPUT || err == ERR_TOO_LARGE ? ERR_CORRUPT : err;
}
