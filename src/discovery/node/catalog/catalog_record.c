/* Encodes and decodes the keys and values of the registry's records in the AP store. */
#include "catalog/catalog_record.h"

#include "ap_store/ap_store.h"
#include "catalog/catalog_priv.h"
#include "machine/machine.h"

#include <assert.h>

static_assert(CATALOG_KEY_MAX >= 1 + 4 + 8 + REGISTRY_CHECK_ID_MAX, "the key of health fits, too");
static_assert((int)CATALOG_KEY_MAX <= (int)AP_KEY_MAX, "the AP store accepts every key");

static bool has_life(enum catalog_record_kind kind)
{
    return kind == CATALOG_RECORD_LEASE || kind == CATALOG_RECORD_HEALTH;
}

static bool has_service(const struct catalog_about *about)
{
    return !has_life(about->kind) && about->node >= CATALOG_EUREKA_NODES;
}

struct bytes catalog_key(const struct catalog_about *about, uint8_t dest[CATALOG_KEY_MAX])
{
    struct buf key = {.data = dest, .cap = CATALOG_KEY_MAX, .max = CATALOG_KEY_MAX};
    struct writer w = writer_of(&key);
    const uint32_t node = has_service(about) ? catalog_eureka_block(about->node) : about->node;
    write_u8(&w, (uint8_t)about->kind);
    write_u32(&w, __builtin_bswap32(node));
    if (has_life(about->kind)) {
        write_u64(&w, about->life);
    }
    write_raw(&w, about->id);
    if (has_service(about)) {
        write_u8(&w, 0);
        catalog_write_lower(&w, about->service);
    }
    if (about->kind == CATALOG_RECORD_REMARK) {
        write_u8(&w, 0);
        write_raw(&w, about->name);
    }
    CHECK(w.err == ERR_OK);
    return buf_bytes(&key);
}

/* Removes the last component and the 0 byte before it from `parts`, and returns that component.
 * Returns an empty slice if there is only one component. */
static struct bytes take_last_part(struct bytes *parts)
{
    size_t begin = parts->len;
    while (begin > 0 && parts->data[begin - 1] != 0) {
        begin--;
    }
    const struct bytes last = bytes_from(*parts, begin > 0 ? begin : parts->len);
    parts->len = begin > 0 ? begin - 1 : parts->len;
    return last;
}

bool catalog_key_parse(struct bytes key, struct catalog_about *ret_about)
{
    struct reader r = reader_of(key);
    uint8_t kind = read_u8(&r);
    if (kind != CATALOG_RECORD_INSTANCE && kind != CATALOG_RECORD_LEASE &&
        kind != CATALOG_RECORD_HEALTH && kind != CATALOG_RECORD_REMARK) {
        return false;
    }
    struct catalog_about about = {.kind = (enum catalog_record_kind)kind};
    about.node = __builtin_bswap32(read_u32(&r));
    about.life = has_life(about.kind) ? read_u64(&r) : 0;
    about.id = read_raw(&r, reader_left(&r));
    bool is_sound = reader_ok(&r) && about.node != 0;
    if (is_sound && kind == CATALOG_RECORD_REMARK) {
        about.name = take_last_part(&about.id);
        is_sound = registry_id_ok(about.name, CATALOG_REMARK_NAME_MAX);
    }
    if (is_sound && has_service(&about)) {
        const uint32_t block = about.node;
        about.service = take_last_part(&about.id);
        about.node = catalog_eureka_node(about.service);
        is_sound = registry_id_ok(about.service, REGISTRY_NAME_MAX) &&
                   catalog_eureka_block(about.node) == block;
    }
    size_t most = kind == CATALOG_RECORD_HEALTH ? REGISTRY_CHECK_ID_MAX : REGISTRY_ID_MAX;
    *ret_about = about;
    return is_sound && registry_id_ok(about.id, most);
}

struct bytes catalog_verdict_value(const struct catalog_verdict *verdict,
                                   uint8_t dest[CATALOG_VERDICT_MAX])
{
    CHECK(verdict->output.len <= REGISTRY_OUTPUT_MAX);
    dest[0] = (uint8_t)verdict->status;
    bytes_copy(dest + 1, verdict->output);
    return bytes_of(dest, 1 + verdict->output.len);
}

bool catalog_verdict_parse(struct bytes value, struct catalog_verdict *ret_verdict)
{
    if (value.len == 0 || value.len > CATALOG_VERDICT_MAX || value.data[0] < REGISTRY_PASSING ||
        value.data[0] > REGISTRY_CRITICAL) {
        return false;
    }
    *ret_verdict =
        (struct catalog_verdict){(enum registry_status)value.data[0], bytes_from(value, 1)};
    return true;
}

enum err catalog_held_value(const struct catalog_held *held, struct buf *to)
{
    struct writer w = writer_from_start(to);
    write_blob(&w, held->who);
    write_raw(&w, held->entry);
    return w.err;
}

struct catalog_held catalog_held_parse(struct bytes value)
{
    struct reader r = reader_of(value);
    struct catalog_held held = {.who = read_blob(&r, MACHINE_PRINCIPAL_MAX)};
    held.entry = read_raw(&r, reader_left(&r));
    return held;
}
