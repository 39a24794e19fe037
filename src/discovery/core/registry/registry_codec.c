/* Registry: encodings of instances, checks and services, in commands and in rows.
 *
 * Place: core; see registry.h. Little-endian; "blob" is a varint length and the bytes.
 *
 *   instance: service, id, address blobs | port u16 | weight passing, warning u32 |
 *             tag override u8 | origin u8 | kind blob | tag count varint, blobs |
 *             meta count varint, {key, value} blobs |
 *             tagged count varint, {tag, address blobs, port u16} | document blob
 *             of Eureka's also: state u8 | lease, dirty varints
 *             of Nacos's also: state u8 | lease, grace, holder, weight in hundredths varints
 *             with ORIGIN_WITH_WHO in the origin (level 2) also: who blob
 *             with ORIGIN_WITH_MESH (level 2) also: socket path, proxy blobs | native u8
 *   check:    id, name, notes blobs | type u8 | status u8 | output blob | interval, timeout, ttl,
 *             deregister after, success before passing, failures before critical varints |
 *             http, method, tcp blobs | header count varint, {key, value} blobs
 *             of version 2 also: body blob | stays u8 | failures before warning, output max
 *             varints | TLS, any certificate u8 | server name blob
 *             of the types after TCP also: target blob | argument count varint, blobs |
 *             alias node, alias service blobs; of an alias also: its token's id, blob
 *
 *   instance row: version u8 | node u32 | create u64 | modify u64 | instance
 *                 version 1, or 2 for one that is apart
 *   check row:    version u8 | owner u32 | epoch u64 | critical since u64 | create u64 |
 *                 modify u64 | service, instance id blobs | check
 *                 version 1; or 2: the check has version 2, and behind it stands apart u8
 *   service row:  version u8 = 1 | create u64 | modify u64 | name blob */
#include "check/check.h"
#include "registry/registry_priv.h"

enum {
    ORIGIN_WITH_WHO = 0x80,
    ORIGIN_WITH_MESH = 0x40,
    ROW_VERSION = 1,
    ROW_VERSION_2 = 2
};

static void fail(struct reader *r)
{
    r->failed = true;
    r->at = r->end;
}

static bool read_bool(struct reader *r)
{
    uint8_t value = read_u8(r);
    if (value > 1) {
        fail(r);
    }
    return value == 1;
}

/* A varint that fits a u32. */
static uint32_t read_small(struct reader *r)
{
    uint64_t value = read_varint(r);
    if (value > UINT32_MAX) {
        fail(r);
        return 0;
    }
    return (uint32_t)value;
}

static struct bytes read_any(struct reader *r)
{
    return read_blob(r, reader_left(r));
}

/* ---- lists ----------------------------------------------------------------------------------- */

static bool take(struct registry_list *list, const struct reader *r)
{
    if (list->count == 0 || !reader_ok(r)) {
        return false;
    }
    list->items = bytes_of(r->at, reader_left(r));
    list->count--;
    return true;
}

bool registry_tag_next(struct registry_list *list, struct bytes *ret_tag)
{
    struct reader r = reader_of(list->items);
    *ret_tag = read_any(&r);
    return take(list, &r);
}

bool registry_pair_next(struct registry_list *list, struct registry_pair *ret_pair)
{
    struct reader r = reader_of(list->items);
    ret_pair->key = read_any(&r);
    ret_pair->value = read_any(&r);
    return take(list, &r);
}

bool registry_tagged_next(struct registry_list *list, struct registry_tagged *ret_tagged)
{
    struct reader r = reader_of(list->items);
    ret_tagged->tag = read_any(&r);
    ret_tagged->address = read_any(&r);
    ret_tagged->port = read_u16(&r);
    return take(list, &r);
}

static enum err added(struct registry_list *list, const struct writer *w, const struct buf *to)
{
    list->items = buf_bytes(to);
    list->count++;
    return w->err;
}

enum err registry_tag_add(struct registry_list *list, struct bytes tag, struct buf *to)
{
    struct writer w = writer_of(to);
    write_blob(&w, tag);
    return added(list, &w, to);
}

enum err registry_pair_add(struct registry_list *list, const struct registry_pair *pair,
                           struct buf *to)
{
    struct writer w = writer_of(to);
    write_blob(&w, pair->key);
    write_blob(&w, pair->value);
    return added(list, &w, to);
}

enum err registry_tagged_add(struct registry_list *list, const struct registry_tagged *tagged,
                             struct buf *to)
{
    struct writer w = writer_of(to);
    write_blob(&w, tagged->tag);
    write_blob(&w, tagged->address);
    write_u16(&w, tagged->port);
    return added(list, &w, to);
}

static void write_list(struct writer *w, const struct registry_list *list)
{
    write_varint(w, list->count);
    write_raw(w, list->items);
}

/* blobs: of one item; tail: bytes behind them. */
static struct registry_list read_list(struct reader *r, unsigned blobs, size_t tail)
{
    struct registry_list list = {.count = read_small(r)};
    const uint8_t *begin = r->at;
    for (uint32_t i = 0; i < list.count && reader_ok(r); i++) {
        for (unsigned n = 0; n < blobs; n++) {
            (void)read_any(r);
        }
        (void)read_raw(r, tail);
    }
    list.items = reader_ok(r) ? bytes_of(begin, (size_t)(r->at - begin)) : (struct bytes){NULL, 0};
    return list;
}

/* ---- instances and checks -------------------------------------------------------------------- */

void registry_instance_write(struct writer *w, const struct registry_instance *instance)
{
    write_blob(w, instance->service);
    write_blob(w, instance->id);
    write_blob(w, instance->address);
    write_u16(w, instance->port);
    write_u32(w, instance->weight_passing);
    write_u32(w, instance->weight_warning);
    write_u8(w, instance->enable_tag_override ? 1 : 0);
    write_u8(w, (uint8_t)(instance->origin | (instance->who.len > 0 ? ORIGIN_WITH_WHO : 0) |
                          (registry_says_mesh(instance) ? ORIGIN_WITH_MESH : 0)));
    write_blob(w, instance->kind);
    write_list(w, &instance->tags);
    write_list(w, &instance->meta);
    write_list(w, &instance->tagged);
    write_blob(w, instance->document);
    if (instance->origin == REGISTRY_ORIGIN_EUREKA) {
        write_u8(w, (uint8_t)instance->said);
        write_varint(w, instance->lease_ms);
        write_varint(w, instance->dirty_ms);
    }
    if (instance->origin == REGISTRY_ORIGIN_NACOS) {
        write_u8(w, (uint8_t)instance->said);
        write_varint(w, instance->lease_ms);
        write_varint(w, instance->grace_ms);
        write_varint(w, instance->holder);
        write_varint(w, instance->weight_hundredths);
    }
    if (instance->who.len > 0) {
        write_blob(w, instance->who);
    }
    if (registry_says_mesh(instance)) {
        write_blob(w, instance->socket_path);
        write_blob(w, instance->proxy);
        write_u8(w, instance->is_native ? 1 : 0);
    }
}

void registry_instance_read(struct reader *r, uint8_t version,
                            struct registry_instance *ret_instance)
{
    struct registry_instance *instance = ret_instance;
    instance->service = read_any(r);
    instance->id = read_any(r);
    instance->address = read_any(r);
    instance->port = read_u16(r);
    instance->weight_passing = read_u32(r);
    instance->weight_warning = read_u32(r);
    instance->enable_tag_override = read_bool(r);
    uint8_t origin = read_u8(r);
    bool with_who = version > 1 && (origin & ORIGIN_WITH_WHO) != 0;
    origin = with_who ? (uint8_t)(origin - ORIGIN_WITH_WHO) : origin;
    bool with_mesh = version > 1 && (origin & ORIGIN_WITH_MESH) != 0;
    origin = with_mesh ? (uint8_t)(origin - ORIGIN_WITH_MESH) : origin;
    const bool is_nacos = origin == REGISTRY_ORIGIN_NACOS && version >= LEVEL_FIFTH;
    if (origin == 0 ||
        (!is_nacos && origin > (version > 1 ? REGISTRY_ORIGIN_FLEET : REGISTRY_ORIGIN_CONSUL))) {
        fail(r);
    }
    instance->origin = (enum registry_origin)origin;
    instance->kind = read_any(r);
    instance->tags = read_list(r, 1, 0);
    instance->meta = read_list(r, 2, 0);
    instance->tagged = read_list(r, 2, sizeof(uint16_t));
    instance->document = read_any(r);
    bool leased = origin == REGISTRY_ORIGIN_EUREKA || is_nacos;
    instance->said = leased ? (enum registry_state)read_u8(r) : REGISTRY_UP;
    instance->lease_ms = leased ? read_varint(r) : 0;
    instance->dirty_ms = leased && !is_nacos ? read_varint(r) : 0;
    instance->grace_ms = is_nacos ? read_varint(r) : 0;
    instance->holder = is_nacos ? read_varint(r) : 0;
    instance->weight_hundredths = is_nacos ? read_small(r) : 0;
    instance->who = with_who ? read_any(r) : (struct bytes){NULL, 0};
    instance->socket_path = with_mesh ? read_any(r) : (struct bytes){NULL, 0};
    instance->proxy = with_mesh ? read_any(r) : (struct bytes){NULL, 0};
    instance->is_native = with_mesh && read_bool(r);
}

bool registry_check_says_more(const struct registry_check *check)
{
    const struct registry_check_def *def = &check->def;
    return def->body.len > 0 || def->stays || def->failures_before_warning > 0 ||
           def->output_max > 0 || def->tcp_tls || def->tls_any || def->tls_name.len > 0 ||
           check->type > REGISTRY_CHECK_TCP;
}

void registry_check_write(struct writer *w, const struct registry_check *check, uint8_t version)
{
    write_blob(w, check->id);
    write_blob(w, check->name);
    write_blob(w, check->notes);
    write_u8(w, (uint8_t)check->type);
    write_u8(w, (uint8_t)check->status);
    write_blob(w, check->output);
    write_varint(w, check->def.interval_ms);
    write_varint(w, check->def.timeout_ms);
    write_varint(w, check->def.ttl_ms);
    write_varint(w, check->def.deregister_critical_after_ms);
    write_varint(w, check->def.success_before_passing);
    write_varint(w, check->def.failures_before_critical);
    write_blob(w, check->def.http);
    write_blob(w, check->def.method);
    write_blob(w, check->def.tcp);
    write_list(w, &check->def.headers);
    if (version > 1) {
        write_blob(w, check->def.body);
        write_u8(w, check->def.stays ? 1 : 0);
        write_varint(w, check->def.failures_before_warning);
        write_varint(w, check->def.output_max);
        write_u8(w, check->def.tcp_tls ? 1 : 0);
        write_u8(w, check->def.tls_any ? 1 : 0);
        write_blob(w, check->def.tls_name);
    }
    if (check->type > REGISTRY_CHECK_TCP) {
        write_blob(w, check->def.target);
        write_list(w, &check->def.args);
        write_blob(w, check->def.alias_node);
        write_blob(w, check->def.alias_service);
    }
    if (check->type == REGISTRY_CHECK_ALIAS) {
        write_blob(w, check->def.alias_token);
    }
}

void registry_check_read(struct reader *r, uint8_t version, struct registry_check *ret_check)
{
    struct registry_check *check = ret_check;
    check->id = read_any(r);
    check->name = read_any(r);
    check->notes = read_any(r);
    uint8_t type = read_u8(r);
    uint8_t status = read_u8(r);
    uint8_t last = version > 1 ? REGISTRY_CHECK_ALIAS : REGISTRY_CHECK_TCP;
    if (type < REGISTRY_CHECK_NONE || type > last || status < REGISTRY_PASSING ||
        status > REGISTRY_CRITICAL) {
        fail(r);
    }
    check->type = (enum registry_check_type)type;
    check->status = (enum registry_status)status;
    check->output = read_any(r);
    check->def.interval_ms = read_varint(r);
    check->def.timeout_ms = read_varint(r);
    check->def.ttl_ms = read_varint(r);
    check->def.deregister_critical_after_ms = read_varint(r);
    check->def.success_before_passing = read_small(r);
    check->def.failures_before_critical = read_small(r);
    check->def.http = read_any(r);
    check->def.method = read_any(r);
    check->def.tcp = read_any(r);
    check->def.headers = read_list(r, 2, 0);
    check->def.body = version > 1 ? read_any(r) : (struct bytes){NULL, 0};
    check->def.stays = version > 1 && read_bool(r);
    check->def.failures_before_warning = version > 1 ? read_small(r) : 0;
    check->def.output_max = version > 1 ? read_small(r) : 0;
    check->def.tcp_tls = version > 1 && read_bool(r);
    check->def.tls_any = version > 1 && read_bool(r);
    check->def.tls_name = version > 1 ? read_any(r) : (struct bytes){NULL, 0};
    bool more = type > REGISTRY_CHECK_TCP;
    check->def.target = more ? read_any(r) : (struct bytes){NULL, 0};
    check->def.args = more ? read_list(r, 1, 0) : (struct registry_list){.count = 0};
    check->def.alias_node = more ? read_any(r) : (struct bytes){NULL, 0};
    check->def.alias_service = more ? read_any(r) : (struct bytes){NULL, 0};
    check->def.alias_token = type == REGISTRY_CHECK_ALIAS ? read_any(r) : (struct bytes){NULL, 0};
    check->apart = false;
}

/* ---- rows ------------------------------------------------------------------------------------ */

enum err registry_instance_row(const struct registry_instance *instance, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, instance->apart ? ROW_VERSION_2 : ROW_VERSION);
    write_u32(&w, instance->node);
    write_u64(&w, instance->create_index);
    write_u64(&w, instance->modify_index);
    registry_instance_write(&w, instance);
    return w.err;
}

enum err registry_instance_row_decode(struct bytes row, struct registry_instance *ret_instance)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    ret_instance->node = read_u32(&r);
    ret_instance->create_index = read_u64(&r);
    ret_instance->modify_index = read_u64(&r);
    registry_instance_read(&r, LEVEL_NEWEST, ret_instance);
    ret_instance->apart = version == ROW_VERSION_2;
    const char *reason = NULL;
    bool ok = (version == ROW_VERSION || version == ROW_VERSION_2) && apply_body_whole(&r) &&
              registry_instance_check(ret_instance, LEVEL_NEWEST, &reason) == ERR_OK;
    return ok ? ERR_OK : ERR_CORRUPT;
}

enum err registry_check_row(const struct registry_check *check, struct buf *to)
{
    struct writer w = writer_of(to);
    uint8_t version = check->apart || registry_check_says_more(check) ? ROW_VERSION_2 : ROW_VERSION;
    write_u8(&w, version);
    write_u32(&w, check->owner);
    write_u64(&w, check->epoch);
    write_u64(&w, check->critical_since_ms);
    write_u64(&w, check->create_index);
    write_u64(&w, check->modify_index);
    write_blob(&w, check->service);
    write_blob(&w, check->instance_id);
    registry_check_write(&w, check, version);
    if (version == ROW_VERSION_2) {
        write_u8(&w, check->apart ? 1 : 0);
    }
    return w.err;
}

enum err registry_check_row_decode(struct bytes key, struct bytes row,
                                   struct registry_check *ret_check)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    ret_check->owner = read_u32(&r);
    ret_check->epoch = read_u64(&r);
    ret_check->critical_since_ms = read_u64(&r);
    ret_check->create_index = read_u64(&r);
    ret_check->modify_index = read_u64(&r);
    ret_check->service = read_any(&r);
    ret_check->instance_id = read_any(&r);
    registry_check_read(&r, version, ret_check);
    ret_check->apart = version == ROW_VERSION_2 && read_bool(&r);
    struct bytes id;
    const char *reason = NULL;
    bool ok = (version == ROW_VERSION || version == ROW_VERSION_2) && apply_body_whole(&r) &&
              registry_check_key_parse(key, &ret_check->node, &id) && bytes_eq(id, ret_check->id) &&
              registry_check_check(ret_check, LEVEL_NEWEST, &reason) == ERR_OK;
    return ok ? ERR_OK : ERR_CORRUPT;
}

enum err registry_service_row(const struct registry_service *service, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, ROW_VERSION);
    write_u64(&w, service->create_index);
    write_u64(&w, service->modify_index);
    write_blob(&w, service->name);
    return w.err;
}

enum err registry_service_row_decode(struct bytes key, struct bytes row,
                                     struct registry_service *ret_service)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    struct registry_service service = {.key = key, .create_index = read_u64(&r)};
    service.modify_index = read_u64(&r);
    service.name = read_blob(&r, REGISTRY_NAME_MAX);
    if (version != ROW_VERSION || !apply_body_whole(&r)) {
        return ERR_CORRUPT;
    }
    *ret_service = service;
    return ERR_OK;
}
