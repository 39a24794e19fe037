/* The registry's records in the soft map. See catalog_record.h. */
#include "catalog/catalog_record.h"

#include "machine/machine.h"

static bool has_life(enum catalog_record_kind kind)
{
    return kind == CATALOG_RECORD_LEASE || kind == CATALOG_RECORD_HEALTH;
}

static size_t add_to_key(uint8_t dest[CATALOG_KEY_MAX], size_t len, struct bytes part)
{
    CHECK(part.len <= CATALOG_KEY_MAX - len);
    if (part.len > 0) {
        memcpy(dest + len, part.data, part.len);
    }
    return len + part.len;
}

struct bytes catalog_key(const struct catalog_about *about, uint8_t dest[CATALOG_KEY_MAX])
{
    size_t len = 1 + sizeof(about->node);
    dest[0] = (uint8_t)about->kind;
    put_u32_be(dest + 1, about->node);
    if (has_life(about->kind)) {
        put_u64(dest + len, about->life);
        len += sizeof(about->life);
    }
    len = add_to_key(dest, len, about->id);
    if (about->kind == CATALOG_RECORD_REMARK) {
        len = add_to_key(dest, len, bytes_of("", 1));
        len = add_to_key(dest, len, about->name);
    }
    return bytes_of(dest, len);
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
    size_t zero = bytes_find(about.id, 0);
    if (kind == CATALOG_RECORD_REMARK && zero < about.id.len) {
        about.name = bytes_from(about.id, zero + 1);
        about.id.len = zero;
    }
    size_t most = kind == CATALOG_RECORD_HEALTH ? REGISTRY_CHECK_ID_MAX : REGISTRY_ID_MAX;
    bool named = registry_id_ok(about.name, CATALOG_REMARK_NAME_MAX);
    *ret_about = about;
    return reader_ok(&r) && about.node != 0 && registry_id_ok(about.id, most) &&
           named == (kind == CATALOG_RECORD_REMARK);
}

struct bytes catalog_verdict_value(const struct catalog_verdict *verdict,
                                   uint8_t dest[CATALOG_VERDICT_MAX])
{
    CHECK(verdict->output.len <= REGISTRY_OUTPUT_MAX);
    dest[0] = (uint8_t)verdict->status;
    if (verdict->output.len > 0) {
        memcpy(dest + 1, verdict->output.data, verdict->output.len);
    }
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
    buf_clear(to);
    struct writer w = writer_of(to);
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
